//! Reads the partitions of a source in the order of their names, for the changes of a table.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::api::source::{ReadOrder, Source};

/// What a task keeps for that.
#[derive(Debug)]
pub(super) struct SequenceCheck {
    /// The source does not know the order of its present partitions.
    pub(super) is_stale: bool,
    /// What the user should know, and does not yet.
    pub(super) notice: Option<String>,
}

impl SequenceCheck {
    /// For a source with this many tasks. It has several only if a user has scaled it.
    pub(super) fn new(tasks: u32) -> Self {
        let notice = (tasks > 1).then(|| {
            format!(
                "{tasks} tasks read the changes of a table, so changes of a key with the same \
                 event time can overtake each other; scale the source to 1 task"
            )
        });
        Self { is_stale: true, notice }
    }

    /// Tells the source the order of the partitions with these names, unless it knows that.
    pub(super) fn tell(&mut self, names: &[String], source: &mut impl Source) {
        if core::mem::take(&mut self.is_stale) {
            let mut order: Vec<u32> = (0..names.len() as u32).collect();
            order.sort_by_cached_key(|partition| natural(&names[*partition as usize]));
            source.set_order(ReadOrder { is_strict: true, ..ReadOrder::first(&order) });
        }
    }
}

/// The key of a name for a natural sort: numbers count by their value, so `9` is before `10`.
fn natural(name: &str) -> Vec<(u8, usize, &[u8])> {
    let pieces =
        name.as_bytes().chunk_by(|one, next| one.is_ascii_digit() && next.is_ascii_digit());
    let key = pieces.map(|piece| {
        let digits = &piece[piece.iter().take_while(|digit| **digit == b'0').count()..];
        (if piece[0].is_ascii_digit() { b'0' } else { piece[0] }, digits.len(), digits)
    });
    key.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_names_count_by_their_value() {
        let names =
            ["9#0-9", "010#0-", "a#0-99", "a#99-100", "a#100-200", "a.1#0-", "a1#0-", "b#0-"];
        assert!(names.is_sorted_by(|one, next| natural(one) < natural(next)));
    }
}
