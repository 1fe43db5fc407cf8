//! Reads the rows that the tables have.

use std::sync::Arc;

use gear_connectors::kit::{Failure, Output};
use gear_core::api::Owned;
use tokio::task::AbortHandle;

use super::position::{Lsn, Position, Snapshot};
use super::publication::Published;
use super::row::{Mapped, Row};
use super::server::{Server, WAITS_FOR_WRITERS, literal};
use super::{Changes, stream};
use crate::connection::Connection;
use crate::error::{Error, Result, stop, unexpected};
use crate::table::{list, number};
use crate::{Change, copy};

/// After this many rows, the snapshot looks whether the watch has failed.
const ROWS_BETWEEN_LOOKS: u32 = 1_024;

/// Reads what is left of the table that was begun, and then the tables that were not.
pub(super) async fn read<Out: Owned>(
    server: &mut Server<'_, Out>,
    position: &mut Position,
    watch: &AbortHandle,
    out: &mut Output<Changes<Out>>,
) -> Result<()> {
    let (wanted, known) = (&server.changes.tables, &position.origin.tables);
    let begun = known.last().filter(|_| position.key.is_some());
    let begun = begun.and_then(|table| wanted.iter().position(|it| it.name == table.name));
    let is_new = |place: &usize| known.iter().all(|table| table.name != wanted[*place].name);
    let places: Vec<_> = begun.into_iter().chain((0..wanted.len()).filter(is_new)).collect();
    if places.is_empty() {
        return Ok(());
    }
    let mut connection = server.replication().await?;
    let (cut, at) = begin(&mut connection).await?;
    server.check_timeline().await?;
    for place in places {
        lock(server, &mut connection, place).await?;
        if let Some(key) = position.key.clone() {
            let begun =
                Arc::make_mut(&mut position.origin).tables.last_mut().ok_or_else(unexpected)?;
            if begun.bounds.pop_if(|last| *last == key).is_some() {
                begun.cuts.pop();
            }
            begun.bounds.push(key);
            begun.cuts.push(cut);
            // The rows that were read first catch up with the others. Otherwise two rows could have
            // the same unique value, which has passed from one to the other meanwhile.
            match stream::read(server, position, Some(cut), watch.clone(), out).await {
                // A paused process has the slot. The changes then come behind the snapshot.
                Err(error) if error.is(&["55006"]) => {}
                read => read?,
            }
        }
        let published @ Published { table, filter, membership, .. } = &server.tables[place];
        let (wanted, sent) = (&wanted[place], published.columns());
        let columns = Mapped::all(&sent, wanted.shape);
        let names: Vec<_> = table.columns.iter().map(|column| column.name.clone()).collect();
        let (key_len, keys) = (table.key_len, list("", &names[..table.key_len]));
        let (tables, mut rest) = (&mut Arc::make_mut(&mut position.origin).tables, String::new());
        match &position.key {
            Some(key) => rest = format!("AND ({keys}) > {}", literal(table.key(), key)),
            None => tables.push(Snapshot {
                name: wanted.name.clone(),
                oid: table.oid,
                membership: membership.clone(),
                columns: sent,
                cuts: vec![cut],
                bounds: Vec::new(),
            }),
        }
        let only = if table.is_partitioned { "" } else { "ONLY" };
        let sql = format!(
            "COPY (SELECT {} FROM {only} {} WHERE ({filter}) {rest} ORDER BY {keys}) TO STDOUT",
            list("", &names),
            table.sql
        );
        server.compare_altered(&mut position.origin).await?;
        connection.begin_copy(&sql).await?;
        for count in (0..ROWS_BETWEEN_LOOKS).cycle() {
            let bytes = match connection.incoming.next().await? {
                (b'd', bytes) => bytes,
                (b'c', _) => break,
                (b'E', body) => return Err(Error::of(&body)),
                _ => continue,
            };
            let Ok(line) = simdutf8::basic::from_utf8(&bytes) else {
                return stop("a row is not UTF-8, although the server was asked for that");
            };
            let line = line.strip_suffix('\n').ok_or_else(unexpected)?;
            let end =
                memchr::memchr_iter(b'\t', line.as_bytes()).nth(key_len - 1).unwrap_or(line.len());
            position.key = Some(line[..end].into());
            let row = Row { columns: &columns, values: &copy::values(line, columns.len()) };
            if let Err(reason) = wanted.push(Change::Insert(row), at, position, out).await {
                out.malformed(position.clone(), &bytes, &reason).await;
            }
            if count == 0 {
                server.check_watch()?;
            }
        }
        connection.finish().await?;
        position.key = None;
        out.advance(position.clone()).await;
    }
    Ok(())
}

/// Keeps others from altering a table. One that was rewritten since the transaction began would
/// seem to be empty, and another one may have its name by now. So after any change, the read begins
/// again.
async fn lock<Out: Owned>(
    server: &mut Server<'_, Out>,
    connection: &mut Connection,
    place: usize,
) -> Result<()> {
    let name = server.tables[place].table.sql.clone();
    connection.query(&format!("SELECT FROM {name} LIMIT 0")).await?;
    if !server.has_changed(place).await? {
        return Ok(());
    }
    let reason = format_args!("the table {name} was altered before its snapshot");
    Err(Error::Other(Failure::again(reason)))
}

/// Begins a transaction that sees exactly what has committed before a place in the log. Only a new
/// slot gives that. Returns the place and the server's time.
async fn begin(connection: &mut Connection) -> Result<(Lsn, i64)> {
    let sql = "SELECT pg_backend_pid(), (extract(epoch FROM now()) * 1000000)::bigint";
    let [process, at] = connection.row(sql).await?.ok_or_else(unexpected)?;
    connection.query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ").await?;
    let sql = format!(
        "CREATE_REPLICATION_SLOT gear_snapshot_{} TEMPORARY LOGICAL pgoutput (SNAPSHOT 'use')",
        number::<u32>(&process)?
    );
    let created = connection.row(&sql).await.map_err(|it| it.advise_on_lock(WAITS_FOR_WRITERS))?;
    let [_, cut, _, _] = created.ok_or_else(unexpected)?;
    Ok((number(&cut)?, number(&at)?))
}
