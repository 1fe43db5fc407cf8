//! Follows the rows whose keys change, while records are staged. A staged delete has only its key,
//! so the delivery could not tell whose row it deletes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use gear_connectors::internal::{KeyCollisions, KeyedRow};

#[derive(Default)]
pub(crate) struct MovedRows {
    collisions: Mutex<KeyCollisions>,
    /// Most jobs never change a key, and so take no lock.
    is_following: AtomicBool,
    has_warned: AtomicBool,
}

impl MovedRows {
    fn collisions(&self) -> MutexGuard<'_, KeyCollisions> {
        self.collisions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if changes that keep their keys have to be noted too.
    #[inline]
    pub(crate) fn is_following(&self) -> bool {
        self.is_following.load(Ordering::Relaxed)
    }

    pub(crate) fn note(&self, old: KeyedRow<'_>, new: KeyedRow<'_>) {
        let collisions = &mut *self.collisions();
        collisions.note(old, new);
        self.is_following.store(!collisions.is_idle(), Ordering::Relaxed);
    }

    /// Forgets the moves so far. True if they have lost a row, and no earlier ones have.
    pub(crate) fn take_first_loss(&self) -> bool {
        let collisions = std::mem::take(&mut *self.collisions());
        collisions.lost_key().is_some() && !self.has_warned.swap(true, Ordering::Relaxed)
    }
}
