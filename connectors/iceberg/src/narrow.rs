//! Leaves out the fields of staged rows that neither the table nor the job's type has any more.
//! Otherwise a dropped column would block every later version of the job.

use gear_connectors::internal::avro::{Typed, take_bytes, take_long};

use super::schema::{Field, Type};
use super::staged::{self, Action};

/// The staged type without these fields. Adds their names to `dropped`.
pub(crate) fn narrowed(
    staged: &Typed,
    column: &Type,
    present: Option<&Typed>,
    dropped: &mut Vec<String>,
) -> Typed {
    let present = present.map(Typed::required);
    let content = match present {
        Some(Typed::List(inner) | Typed::Map(inner)) => Some(&**inner),
        _ => None,
    };
    match (staged, column) {
        (Typed::Optional(it), _) => Typed::Optional(narrowed(it, column, present, dropped).into()),
        (Typed::List(it), Type::List { element, .. }) => {
            Typed::List(narrowed(it, element, content, dropped).into())
        }
        (Typed::Map(it), Type::Map { value, .. }) => {
            Typed::Map(narrowed(it, value, content, dropped).into())
        }
        (Typed::Record(name, own), Type::Struct { fields }) => {
            let field = |(name, typed): &(String, Typed)| {
                let present = match present {
                    Some(Typed::Record(_, all)) => all.iter().find(|it| it.0 == *name),
                    _ => None,
                };
                let kept = match Field::find(fields, name, own) {
                    Some(it) => Some(narrowed(typed, &it.kind, present.map(|it| &it.1), dropped)),
                    None => present.map(|_| typed.clone()),
                };
                dropped.extend(kept.is_none().then(|| name.clone()));
                Some((name.clone(), kept?))
            };
            Typed::Record(name.clone(), own.iter().filter_map(field).collect())
        }
        _ => staged.clone(),
    }
}

/// Staged rows of the type `from` as rows of its narrowed type; `None` if they are damaged.
pub(crate) fn rows(from: &Typed, to: &Typed, mut staged: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(staged.len());
    while !staged.is_empty() {
        let (action, mut row) = staged::take(&mut staged)?;
        let begin = staged::begin(&mut out);
        match action {
            Action::Write => copy(from, to, &mut row, &mut out)?,
            Action::Delete => out.extend(row),
        }
        staged::end(action, begin, &mut out).ok()?;
    }
    Some(out)
}

/// Moves one value from the front of a row to `out`.
fn copy(from: &Typed, to: &Typed, row: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    match (from, to) {
        (Typed::Record(_, all), Typed::Record(_, kept)) => {
            for (name, typed) in all {
                match kept.iter().find(|it| it.0 == *name) {
                    Some((_, to)) => copy(typed, to, row, out)?,
                    None => typed.skip(row)?,
                }
            }
        }
        (Typed::Optional(from), Typed::Optional(to)) => {
            if keep(row, out, take_long)? != 0 {
                copy(from, to, row, out)?;
            }
        }
        (Typed::List(items), Typed::List(to)) | (Typed::Map(items), Typed::Map(to)) => {
            while let count @ 1.. = keep(row, out, take_long)? {
                for _ in 0..count {
                    if let Typed::Map(_) = from {
                        keep(row, out, take_bytes)?;
                    }
                    copy(items, to, row, out)?;
                }
            }
        }
        _ => keep(row, out, |row| from.skip(row))?,
    }
    Some(())
}

/// Appends the bytes that `read` takes from a row.
fn keep<'a, T>(
    row: &mut &'a [u8],
    out: &mut Vec<u8>,
    read: impl FnOnce(&mut &'a [u8]) -> Option<T>,
) -> Option<T> {
    let before = *row;
    let value = read(row)?;
    out.extend_from_slice(&before[..before.len() - row.len()]);
    Some(value)
}

#[cfg(test)]
mod tests {
    use gear_connectors::internal::avro::encode;
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Old {
        gone: Option<String>,
        lines: Vec<Option<OldLine>>,
        id: i64,
    }

    #[derive(Serialize, Deserialize)]
    struct OldLine {
        price: f64,
        count: i32,
    }

    #[derive(Serialize, Deserialize)]
    struct New {
        lines: Vec<Option<NewLine>>,
        id: i64,
    }

    #[derive(Serialize, Deserialize)]
    struct NewLine {
        count: i32,
    }

    fn staged(typed: &Typed, value: &impl Serialize) -> Vec<u8> {
        let mut row = Vec::new();
        encode(&typed.plan(), value, &mut row);
        [&(row.len() as u32).to_le_bytes()[..], &row].concat().repeat(2)
    }

    #[test]
    fn a_field_goes_at_any_depth_but_only_if_the_present_type_lacks_it_too() {
        let (old, new) = (Typed::of::<Old>().unwrap(), Typed::of::<New>().unwrap());
        let table =
            Type::deserialize(&crate::schema::of(&new, &[], &[]).unwrap()["schema"]).unwrap();
        let mut dropped = Vec::new();
        assert_eq!(narrowed(&old, &table, Some(&old), &mut dropped), old);
        let narrow = narrowed(&old, &table, Some(&new), &mut dropped);
        assert_eq!(dropped, ["gone", "price"]);
        let lines = vec![None, Some(OldLine { price: 1.5, count: 3 })];
        let before = staged(&old, &Old { gone: Some("x".into()), lines, id: 7 });
        let after = staged(&new, &New { lines: vec![None, Some(NewLine { count: 3 })], id: 7 });
        assert_eq!(rows(&old, &narrow, &before), Some(after));
    }
}
