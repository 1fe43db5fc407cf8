//! What the quarantined records of a task consist of, so that a program without their types can
//! show their fields.

use alloc::collections::BTreeMap;
use alloc::string::String;

use crate::dataplane::flow::chain::push::Quarantined;

/// The fields of record types, as [`Record::type_fields`] writes them. Two types of a job can have
/// the same name, so each operator has its own.
///
/// [`Record::type_fields`]: crate::api::Record::type_fields
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layouts {
    /// By operator, and by the name of the type.
    pub(crate) fields: BTreeMap<String, BTreeMap<String, String>>,
}

impl Layouts {
    /// The fields of a record. `None` if the name of its type says as much, as `(str,u64)` does, or
    /// if an earlier release has quarantined it.
    #[must_use]
    pub fn of(&self, record: &Quarantined) -> Option<&str> {
        self.fields.get(&record.operator)?.get(&record.record).map(String::as_str)
    }

    /// Notes the type of a record that an operator has refused.
    pub(crate) fn note(&mut self, operator: &str, name: &str, type_fields: fn(&mut String)) {
        let mut fields = String::new();
        type_fields(&mut fields);
        if fields != name {
            self.fields.entry(operator.into()).or_default().insert(name.into(), fields);
        }
    }

    /// Adds the types that are not known here.
    pub(crate) fn adopt(&mut self, other: &Self) {
        for (operator, types) in &other.fields {
            let known = self.fields.entry(operator.clone()).or_default();
            for (name, fields) in types {
                known.entry(name.clone()).or_insert_with(|| fields.clone());
            }
        }
    }
}
