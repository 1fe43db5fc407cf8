//! Notices a table that has lost one of the sink's commits.
//!
//! A rollback moves a branch and leaves the properties alone. So the property of a lineage has its
//! last stamp and the snapshot of that batch, which must be an ancestor of the present one.

use gear_connectors::internal::{BatchLink, LineagePoint, REPAIR};
use gear_connectors::kit::Failure;

use super::commit::Transactions;
use super::metadata::Metadata;

/// Begins the names of the properties of all lineages.
pub(crate) const PREFIX: &str = "gear.lineage-";

fn name(point: LineagePoint) -> String {
    format!("gear.{}", point.name())
}

/// The name and the value of the property, after a batch in this snapshot.
pub(crate) fn property(link: BatchLink, snapshot: i64, sequence: i64) -> (String, String) {
    (name(link.previous), format!("{} {snapshot} {sequence}", link.stamp))
}

/// What a table has noted of a lineage.
pub(crate) struct LastCommit {
    pub(crate) stamp: u64,
    /// Its id and its sequence number. A person who sets the property leaves them out.
    pub(crate) snapshot: Option<(i64, i64)>,
    /// What the table has to have.
    expected: LineagePoint,
}

impl LastCommit {
    pub(crate) fn of(table: &Metadata, expected: LineagePoint) -> Self {
        let words = table.properties.get(&name(expected)).into_iter().flat_map(|it| it.split(' '));
        let mut numbers = words.map_while(|word| word.parse::<i64>().ok());
        let stamp = numbers.next().map_or(0, i64::unsigned_abs);
        Self { stamp, snapshot: numbers.next().zip(numbers.next()), expected }
    }

    /// Says how the table has lost a batch, if it has.
    pub(crate) async fn loss(
        &self,
        catalog: &impl Transactions,
        table: &Metadata,
    ) -> Result<Option<String>, Failure> {
        if self.stamp < self.expected.stamp {
            return Ok(Some(format!(
                "lacks the job's commit of {}: it was restored or replaced, or has lost its \
                 property `{}`",
                self.expected.time(),
                name(self.expected)
            )));
        }
        let Some((id, sequence)) = self.snapshot else { return Ok(None) };
        let is_ancestor = match has_ancestor(table, id, sequence) {
            None => {
                catalog.find_with_history().await?.and_then(|it| has_ancestor(&it, id, sequence))
            }
            known => known,
        };
        Ok((is_ancestor == Some(false)).then(|| {
            format!("was rolled back or replaced, which has undone the job's snapshot {id}")
        }))
    }

    /// Stops a copy that has lost a batch.
    pub(crate) async fn check(
        &self,
        catalog: &impl Transactions,
        table: &Metadata,
    ) -> Result<(), Failure> {
        let Some(loss) = self.loss(catalog, table).await? else { return Ok(()) };
        Err(Failure::stop(format_args!(
            "the table {loss}. To repair it, {REPAIR}. To go on without those changes, set the \
             table's property `{}` to {}",
            name(self.expected),
            self.stamp.max(self.expected.stamp)
        )))
    }
}

/// `None` if the snapshots in between have expired, or were not loaded.
fn has_ancestor(table: &Metadata, id: i64, sequence: i64) -> Option<bool> {
    if table.ancestors().any(|it| it.snapshot_id == id || it.parent_snapshot_id == Some(id)) {
        return Some(true);
    }
    let Some(oldest) = table.ancestors().last() else { return Some(false) };
    let is_beside = match oldest.parent_snapshot_id {
        Some(_) => oldest.sequence_number <= sequence.saturating_add(1),
        // Some catalogs forget a parent that has expired.
        None => oldest.sequence_number <= sequence || table.snapshot(id).is_some(),
    };
    is_beside.then_some(false)
}
