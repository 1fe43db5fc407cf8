//! A mirror's table without a key is a log: its inserts are appended, and none of its rows is kept.
//! Any other change needs a new copy.

use gear_connectors::kit::Reader;
use gear_core::api::Owned;

use super::CopyPhase;
use crate::connection::PgConnection;
use crate::copy::{TextRow, TextValue};
use crate::error::{Result, unexpected};
use crate::source::kept::RowKeeper;
use crate::source::keyless::{self, LastRow};
use crate::source::position::{Lsn, Position};
use crate::source::publication::PublishedTable;
use crate::source::row::MappedColumn;
use crate::source::snapshot;
use crate::table::number;
use crate::{Change, copy};

impl<R: Reader<Position = Position, Out: Owned>> RowKeeper<'_, R> {
    /// True if the changes of the table are for [`Self::append`].
    #[inline]
    pub(crate) fn ignores_key(&self) -> bool {
        let table = self.position.kept.mirrored().get(self.layout.table);
        table.is_some_and(|it| it.key.is_empty() || it.phase == CopyPhase::Waiting)
    }

    /// Takes a change of the stream, unless the copy of its table has yet to read that row.
    pub(crate) async fn append(
        &mut self,
        change: &Change<TextRow<'_>>,
        columns: &[MappedColumn],
        index: (Lsn, u64),
    ) {
        self.position.open = index;
        let kept = &self.position.kept;
        let is_ahead = match (kept.mirrored()[self.layout.table].phase, change) {
            (CopyPhase::Waiting, _) => return,
            (CopyPhase::Copying, Change::Insert(row)) => {
                let last = kept.resync.as_ref().and_then(|it| LastRow::parse(it.key.as_deref()?));
                last.map_or(Some(true), |it| it.is_before(columns, row))
            }
            (_, Change::Insert(_)) => Some(false),
            _ => None,
        };
        match is_ahead {
            Some(true) => {}
            Some(false) => self.push_row(change.row()).await,
            None => {
                if !kept.mirrored()[self.layout.table].has_changed_rows {
                    self.position.kept.mirror_mut().tables[self.layout.table].has_changed_rows =
                        true;
                }
                let cause = "a row has changed in a table without a usable key, which is copied \
                    again after a pause of up to an hour";
                self.position.kept.set_stale(&self.wanted.name, cause, self.out.reporter());
            }
        }
    }

    async fn push_row(&mut self, sent: &[TextValue<'_>]) {
        let values = self.layout.merge(sent, &[]);
        let insert = Change::Insert(self.layout.row(&values));
        if let Err(reason) = self.wanted.push(insert, self.at, self.position, self.out).await {
            self.position.kept.set_stale(&self.wanted.name, reason, self.out.reporter());
        }
    }

    async fn push_equal_rows(&mut self, row: LastRow<'_>) {
        let values = copy::values(row.line, 0);
        for left in (0..row.left).rev() {
            let resync = self.position.kept.resync_mut();
            (resync.key, resync.rows) = (Some(LastRow { left, ..row }.key()), resync.rows + 1);
            self.push_row(&values).await;
        }
    }

    /// Reads the rest of the table. The server sorts it for that, so one turn reads it all, unless
    /// `check` fails.
    pub(super) async fn read_keyless(
        &mut self,
        connection: &mut PgConnection,
        published: &PublishedTable,
        mut check: impl FnMut() -> Result<()>,
    ) -> Result<()> {
        let (columns, after) = (published.columns(), self.position.kept.resync_mut().key.clone());
        let (names, last) = (&keyless::names(&columns), after.as_deref().and_then(LastRow::parse));
        if let Some(last) = last {
            self.push_equal_rows(last).await;
        }
        connection.begin_copy(&keyless::statement(published, &columns, last)).await?;
        let (mut lines, mut has_more) = (Vec::new(), true);
        while has_more {
            has_more = snapshot::receive(connection, &mut lines).await?;
            for bytes in &lines {
                let (count, line) =
                    snapshot::text(bytes)?.split_once('\t').ok_or_else(unexpected)?;
                self.push_equal_rows(LastRow { left: number(count)?, names, line }).await;
            }
            check()?;
        }
        Ok(())
    }
}
