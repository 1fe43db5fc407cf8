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
    /// A row has moved since the last delivery.
    has_moved: AtomicBool,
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
        self.has_moved.fetch_or(old.key != new.key, Ordering::Relaxed);
        self.is_following.store(!collisions.is_idle(), Ordering::Relaxed);
    }

    /// True if the moves so far have lost a row, and no earlier ones have. A delivery can come in
    /// the middle of an exchange, so only one without new moves forgets them.
    pub(crate) fn take_first_loss(&self) -> bool {
        let collisions = &mut *self.collisions();
        let has_lost = collisions.lost_key().is_some();
        if !self.has_moved.swap(false, Ordering::Relaxed) {
            *collisions = KeyCollisions::default();
        }
        has_lost && !self.has_warned.swap(true, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_in_the_middle_of_an_exchange_does_not_hide_it() {
        let moves = MovedRows::default();
        let row = |row: &'static [u8]| KeyedRow { key: &row[..1], row };
        let losses = [(b"a1", b"b1"), (b"b2", b"a2"), (b"c3", b"c3")].map(|(old, new)| {
            moves.note(row(old), row(new));
            moves.take_first_loss()
        });
        assert_eq!(losses, [false, false, true]);
        assert!(moves.collisions().is_idle());
    }
}
