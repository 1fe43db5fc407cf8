//! Goes through all kept rows of a mirror, once for all tables that a resync has marked. It deletes
//! their other rows, and frees those of tables that were cleared or have ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use gear_connectors::internal::mirror::MirrorRecord;
use gear_connectors::kit::Output;

use super::CopyPhase;
use crate::error::Result;
use crate::source::ChangeReader;
use crate::source::kept::{KeptTables, RowBuffers, RowKeeper};
use crate::source::position::Position;
use crate::source::server::SourceServer;

impl KeptTables {
    pub(super) fn next_page(&self) -> Option<u64> {
        self.optional.mirror.as_ref()?.sweep
    }

    pub(super) fn has_marked(&self) -> bool {
        self.mirrored().iter().any(|it| it.phase == CopyPhase::Marked)
    }

    fn move_on(self: &mut Arc<Self>, from: CopyPhase, to: CopyPhase) {
        let tables = self.mirror_mut().tables.iter_mut();
        tables.filter(|it| it.phase == from).for_each(|it| it.phase = to);
    }

    pub(super) fn begin_sweep(self: &mut Arc<Self>) {
        self.move_on(CopyPhase::Marked, CopyPhase::Sweeping);
        self.mirror_mut().sweep = Some(0);
        Arc::make_mut(self).has_orphans = false;
    }
}

/// The number at the front of a key or a kept row: the id of its table, or its generation.
fn first_number(bytes: &[u8]) -> Option<u32> {
    postcard::from_bytes(bytes).ok()
}

/// Sweeps until it is done, or until `end`.
pub(super) async fn sweep(
    server: &SourceServer<'_, MirrorRecord>,
    position: &mut Position,
    end: Instant,
    out: &mut Output<impl ChangeReader<MirrorRecord>>,
) -> Result<()> {
    let indexes = BTreeMap::from_iter(position.kept.tables.iter().map(|it| it.id).zip(0_usize..));
    let (mut layouts, buffers) = (BTreeMap::new(), &mut RowBuffers::default());
    while let Some(first) = position.kept.next_page().filter(|_| Instant::now() < end) {
        let page = out.state_page(first).await;
        for (key, bytes) in page.entries {
            let (kept, generation) = (&position.kept, first_number(&bytes));
            let index = first_number(&key).and_then(|id| indexes.get(&id).copied());
            let Some(index) = index.filter(|it| generation >= Some(kept.first_generation(*it)))
            else {
                out.set_state(&key, None);
                out.advance(position.clone()).await;
                continue;
            };
            let is_marked = generation == Some(kept.tables[index].generation);
            if !is_marked && kept.mirrored()[index].phase == CopyPhase::Sweeping {
                let (wanted, at) = (&server.changes.tables[index], position.at);
                let layout = layouts
                    .entry(index)
                    .or_insert_with(|| server.tables[index].layout(wanted, position));
                RowKeeper { wanted, layout, position, out, buffers, at }
                    .remove_entry(key, &bytes)
                    .await?;
            }
        }
        position.kept.mirror_mut().sweep = page.next;
        if page.next.is_none() {
            position.kept.move_on(CopyPhase::Sweeping, CopyPhase::Following);
        }
        out.advance(position.clone()).await;
    }
    Ok(())
}
