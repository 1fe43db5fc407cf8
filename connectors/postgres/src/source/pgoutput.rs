//! The messages of logical replication with the plugin `pgoutput`, in version 1 of its protocol.

use bytes::Buf as _;

use super::columns::SentColumn;
use super::position::Lsn;
use super::row::ABSENT;
use crate::copy::TextRow;

/// Microseconds from 1970 to 2000, where PostgreSQL's clock begins.
const EPOCH: i64 = 946_684_800_000_000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum PgOutputMessage<'a> {
    /// All transactions that have committed before this LSN were sent.
    KeepAlive(Lsn),
    /// A transaction begins that has committed at this LSN and time.
    Begin {
        commit: Lsn,
        at: i64,
    },
    /// The transaction is complete, and the next one commits at this LSN or later.
    Commit(Lsn),
    /// The columns of the rows that follow for a table. A partition is described behind its root.
    Relation {
        oid: u32,
        name: &'a str,
        columns: Vec<SentColumn>,
        /// The names of the columns outside its replica identity.
        unkeyed: Vec<&'a str>,
    },
    /// An insert, an update or a delete.
    Row {
        oid: u32,
        old: Option<TextRow<'a>>,
        new: Option<TextRow<'a>>,
        /// True for an update or delete of a table without `REPLICA IDENTITY FULL`. It has at most
        /// the key of its old row.
        is_partial: bool,
    },
    Truncate(Vec<u32>),
    Other,
}

/// Decodes the body of a `CopyData`. `None` if it is malformed.
pub(super) fn decode(mut body: &[u8]) -> Option<PgOutputMessage<'_>> {
    let input = &mut body;
    match input.try_get_u8().ok()? {
        b'k' => return Some(PgOutputMessage::KeepAlive(lsn(input)?)),
        // Where the record is, where the log ends, and the server's time.
        b'w' => input.split_off(..24)?,
        _ => return None,
    };
    Some(match input.try_get_u8().ok()? {
        b'B' => {
            let commit = lsn(input)?;
            PgOutputMessage::Begin { commit, at: input.try_get_i64().ok()?.saturating_add(EPOCH) }
        }
        b'C' => PgOutputMessage::Commit(input.split_off(..9).and_then(|_| lsn(input))?),
        b'R' => relation(input)?,
        kind @ (b'I' | b'U' | b'D') => {
            let oid = input.try_get_u32().ok()?;
            let marker = *input.first()?;
            let is_partial = kind != b'I' && marker != b'O';
            let old = if marker == b'N' { None } else { Some(values(input, None)?) };
            let new = if kind == b'D' { None } else { Some(values(input, old.as_ref())?) };
            PgOutputMessage::Row { oid, old, new, is_partial }
        }
        b'T' => {
            let (count, _options) = (input.try_get_u32().ok()?, input.try_get_u8().ok()?);
            PgOutputMessage::Truncate(
                (0..count).map(|_| input.try_get_u32().ok()).collect::<Option<_>>()?,
            )
        }
        _ => PgOutputMessage::Other,
    })
}

fn lsn(input: &mut &[u8]) -> Option<Lsn> {
    input.try_get_u64().ok().map(Lsn)
}

fn name<'a>(input: &mut &'a [u8]) -> Option<&'a str> {
    let name = input.split_off(..=memchr::memchr(0, input)?)?;
    str::from_utf8(name.split_last()?.1).ok()
}

fn relation<'a>(input: &mut &'a [u8]) -> Option<PgOutputMessage<'a>> {
    let oid = input.try_get_u32().ok()?;
    let (_schema, table, _identity) = (name(input)?, name(input)?, input.try_get_u8().ok()?);
    let (count, mut unkeyed) = (input.try_get_u16().ok()?, Vec::new());
    let column = |_| {
        let (flags, name) = (input.try_get_u8().ok()?, name(input)?);
        unkeyed.extend((flags & 1 == 0).then_some(name));
        let (type_oid, modifier) = (input.try_get_u32().ok()?, input.try_get_i32().ok()?);
        Some(SentColumn { name: name.to_owned(), type_oid, modifier })
    };
    let columns = (0..count).map(column).collect::<Option<_>>()?;
    Some(PgOutputMessage::Relation { oid, name: table, columns, unkeyed })
}

/// A large value (TOAST) that an update has not changed is only in the old row, if that has it.
#[inline]
fn values<'a>(input: &mut &'a [u8], old: Option<&TextRow<'a>>) -> Option<TextRow<'a>> {
    let (_kind, count) = (input.try_get_u8().ok()?, usize::from(input.try_get_u16().ok()?));
    let mut values = Vec::with_capacity(count.min(input.len()));
    for index in 0..count {
        values.push(match input.try_get_u8().ok()? {
            b'n' => None,
            b'u' => old.and_then(|old| old.get(index)?.clone()).or(ABSENT),
            b't' => {
                let len = input.try_get_u32().ok()? as usize;
                Some(str::from_utf8(input.split_off(..len)?).ok()?.into())
            }
            _ => return None,
        });
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const UPDATE: &[u8] = b"U\0\0\0\x07O\0\x02t\0\0\0\x01at\0\0\0\x03bigN\0\x02nu";

    fn framed(message: &[u8]) -> Vec<u8> {
        [&b"w"[..], &[0; 24], message].concat()
    }

    #[test]
    fn an_unchanged_large_value_comes_from_the_old_row_and_a_cut_message_is_refused() {
        let (message, text) = (framed(UPDATE), |text: &'static str| Some(text.into()));
        let (old, new) = (Some(vec![text("a"), text("big")]), Some(vec![None, text("big")]));
        assert_eq!(
            decode(&message),
            Some(PgOutputMessage::Row { oid: 7, old, new, is_partial: false })
        );
        assert!((0..message.len()).all(|len| decode(&message[..len]).is_none()));
        let partial =
            PgOutputMessage::Row { oid: 7, old: None, new: Some(vec![ABSENT]), is_partial: true };
        assert_eq!(decode(&framed(b"U\0\0\0\x07N\0\x01u")), Some(partial));
    }

    proptest! {
        #[test]
        fn no_message_makes_it_panic(kind in "[BCRIUDT]", at in 1..UPDATE.len(), byte: u8) {
            let mut message = UPDATE.to_vec();
            (message[0], message[at]) = (kind.as_bytes()[0], byte);
            let _ = decode(&framed(&message));
        }
    }
}
