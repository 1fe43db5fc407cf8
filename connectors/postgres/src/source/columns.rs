//! The columns of a table as the server sends them, and which changes of them a job can pass.

use gear_connectors::internal::Shape;
use serde::{Deserialize, Serialize};

const NUMERIC: u32 = 1_700;
/// The bits of the modifier of a `numeric` that have its scale.
const SCALE_BITS: i32 = 0x7ff;
/// The modifier of a type without a length or a precision.
const UNLIMITED: i32 = -1;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sent {
    pub(super) name: String,
    pub(super) type_oid: u32,
    /// The length, or the precision and the scale.
    pub(super) modifier: i32,
}

impl Sent {
    /// True if a column that was `self` has kept its values when it became `new`.
    fn keeps_values_as(&self, new: &Self) -> bool {
        let scale = |it: &Self| if it.type_oid == NUMERIC { it.modifier & SCALE_BITS } else { 0 };
        let is_wider = self.modifier != UNLIMITED
            && new.modifier >= self.modifier
            && scale(new) >= scale(self);
        self.type_oid == new.type_oid && (new.modifier == UNLIMITED || is_wider)
    }
}

/// True if a type of this shape takes the column.
pub(super) fn is_read(shape: Shape, name: &str) -> bool {
    !matches!(shape, Shape::Struct(fields) if !fields.contains(&name))
}

/// Says how a column that `matters` has changed its values without a change of any row.
pub(super) fn breaking_change(
    old: &[Sent],
    new: &[Sent],
    matters: impl Fn(&str) -> bool,
) -> Option<String> {
    let broken = |was: &Sent| match new.iter().find(|it| it.name == was.name) {
        None => Some(format!("has lost the column `{}`, or it has another name", was.name)),
        Some(now) if was.keeps_values_as(now) => None,
        Some(_) => Some(format!(
            "has another type for `{}`, and no change says how the values were converted",
            was.name
        )),
    };
    old.iter().filter(|was| matters(&was.name)).find_map(broken)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wider_column_passes_and_one_that_is_narrower_or_gone_only_if_it_is_not_read() {
        const VARCHAR: u32 = 1_043;
        let sent = |(type_oid, modifier)| [Sent { name: "a".into(), type_oid, modifier }];
        let numeric = |precision: i32, scale: i32| (NUMERIC, (precision << 16 | scale) + 4);
        for (old, new, passes) in [
            ((VARCHAR, 14), (VARCHAR, 24), true),
            ((VARCHAR, 14), (VARCHAR, UNLIMITED), true),
            ((VARCHAR, UNLIMITED), (VARCHAR, 14), false),
            (numeric(10, 2), numeric(12, 3), true),
            (numeric(10, 2), numeric(12, 1), false),
            ((NUMERIC, UNLIMITED), (VARCHAR, UNLIMITED), false),
        ] {
            let (old, new) = (sent(old), sent(new));
            assert_eq!(breaking_change(&old, &new, |_| true).is_none(), passes, "{old:?} {new:?}");
            assert_eq!(breaking_change(&old, &new, |_| false), None);
        }
        let gone = breaking_change(&sent((VARCHAR, 14)), &[], |it| is_read(Shape::Map, it));
        assert!(gone.unwrap().contains("has lost the column `a`"));
    }
}
