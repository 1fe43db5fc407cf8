//! Replaces all rows of a table by write-audit-publish. The first copy goes to a branch that begins
//! without rows, and its last commit moves `main` there. So readers see all old rows, and then all
//! new ones.

use std::time::Duration;

use gear_connectors::internal::{BatchLink, Replacement};
use gear_connectors::kit::Failure;
use serde_json::Value;

use super::commit::Transactions;
use super::metadata::{Branches, Metadata};
use super::storage::Storage;

/// A table whose commits read and write these branches.
pub(crate) struct BranchView<'a, T> {
    pub(crate) catalog: &'a T,
    pub(crate) branches: Branches,
}

impl<'a, T> BranchView<'a, T> {
    /// The view for a batch.
    pub(crate) fn of(catalog: &'a T, link: BatchLink) -> Self {
        let reads_replacement = link.replacement == Some(Replacement::Continues);
        let writes_replacement = link.replacement.is_some() && link.is_backlog;
        Self { catalog, branches: Branches { reads_replacement, writes_replacement } }
    }

    /// The view of one branch: that of a replacement, or `main`.
    pub(crate) const fn only(catalog: &'a T, is_replacement: bool) -> Self {
        let (reads_replacement, writes_replacement) = (is_replacement, is_replacement);
        Self { catalog, branches: Branches { reads_replacement, writes_replacement } }
    }

    /// The view of the branch to which this one writes.
    pub(crate) const fn written(&self) -> Self {
        Self::only(self.catalog, self.branches.writes_replacement)
    }
}

impl<T: Transactions> Transactions for BranchView<'_, T> {
    async fn find(&self) -> Result<Option<Metadata>, Failure> {
        Ok(self.catalog.find().await?.map(|it| it.on(self.branches)))
    }

    async fn find_with_history(&self) -> Result<Option<Metadata>, Failure> {
        Ok(self.catalog.find_with_history().await?.map(|it| it.on(self.branches)))
    }

    async fn commit(&self, change: &Value) -> Result<bool, Failure> {
        self.catalog.commit(change).await
    }

    fn storage(&self) -> Storage {
        self.catalog.storage()
    }

    async fn back_off(&self, time: Duration) {
        self.catalog.back_off(time).await;
    }
}
