//! The declarations of an operator's states, and how they are compared with saved ones.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::marker::PhantomData;

use super::{KeyLifetime, ListState, MAP_GONE, MAP_KEYS, MAP_REMOVED, MapState, ValueState};
use crate::api::conversion::{CompareFn, Conversion, KnownType, SkipFn, StoredType, skip};
use crate::api::record::{Malformed, Owned, Record, encoded};

/// The states that an operator declares.
#[derive(Clone, Debug, Default)]
pub struct States {
    /// Their names, each with its kind and its type.
    pub(crate) declared: Vec<(String, String)>,
    types: Vec<DeclaredType>,
    pub(crate) lifetime: Option<KeyLifetime>,
}

const LIST: &str = "list";
/// The kind of a state that an operator had in an earlier version.
const REMOVED: &str = "removed";
/// The kind of a state with records of the input that wait for the watermark.
const WAITING: &str = "waiting";

/// The type of a declared state.
#[derive(Clone, Debug)]
struct DeclaredType {
    /// Value, list, map or removed.
    kind: &'static str,
    values: KnownType,
    /// Checks a key of a map.
    keys: Option<SkipFn>,
    /// Takes an element of a list, or a value of a map; none for a single value.
    element: Option<SkipFn>,
}

impl States {
    fn declare<T: Record>(&mut self, name: &str, kind: &'static str, compare: CompareFn) -> u16 {
        assert!(
            self.declared.iter().all(|(other, _)| other != name),
            "two states are named {name}: give each its own name"
        );
        let values = KnownType::new::<T>(compare);
        self.declared.push((name.to_string(), [kind, " ", &values.name].concat()));
        let element = [LIST, WAITING].contains(&kind).then_some(skip::<T> as SkipFn);
        self.types.push(DeclaredType { kind, values, keys: None, element });
        (self.declared.len() - 1) as u16
    }

    /// One value for each key.
    pub fn value<T: Owned>(&mut self, name: &str) -> ValueState<T> {
        ValueState { id: self.declare::<T>(name, "value", T::stored_type), types: PhantomData }
    }

    /// A list for each key.
    pub fn list<T: Owned>(&mut self, name: &str) -> ListState<T> {
        ListState { id: self.declare::<T>(name, LIST, T::stored_type), types: PhantomData }
    }

    /// A map for each key.
    pub fn map<K: Owned, V: Owned>(&mut self, name: &str) -> MapState<K, V> {
        let id = self.declare::<(K, V)>(name, "map", values_of_map::<K, V>);
        self.types[usize::from(id)].keys = Some(skip_same_key::<K>);
        self.types[usize::from(id)].element = Some(skip::<V>);
        MapState { id, types: PhantomData }
    }

    /// Takes the place of a state that an earlier version of the operator has declared. What was
    /// saved of it is removed when the job starts.
    ///
    /// Saved states are found by their order. So leave this call where the state was declared.
    pub fn removed(&mut self, name: &str) {
        self.declare::<()>(name, REMOVED, <()>::stored_type);
    }

    /// The numbers of the states that are removed.
    pub(crate) fn all_removed(&self) -> Vec<u16> {
        let states = self.types.iter().zip(0..);
        states.filter(|(it, _)| it.kind == REMOVED).map(|(_, number)| number).collect()
    }

    /// Declares lists of records that wait for the watermark, and returns the number of the state.
    pub(crate) fn waiting<T: Record>(&mut self, name: &str) -> u16 {
        self.declare::<T>(name, WAITING, T::stored_type)
    }

    /// The number of that state, if there is one.
    pub(crate) fn of_waiting(&self) -> Option<u16> {
        self.types.iter().zip(0..).find(|(it, _)| it.kind == WAITING).map(|(_, number)| number)
    }

    /// Appends the declarations, as snapshots contain them. `is_followed` says that other bytes
    /// come behind them.
    pub(crate) fn save(&self, is_followed: bool, out: &mut Vec<u8>) {
        Vec::encode(&self.declared, out);
        if is_followed || self.has_fields() {
            let fields = self.types.iter().map(|it| it.values.fields.clone());
            Vec::encode(&fields.collect::<Vec<_>>(), out);
        }
    }

    /// Takes an element of a field that can be split into pages; none for any other field.
    pub(crate) fn element_of(&self, state: u16, field: &[u8]) -> Option<SkipFn> {
        self.types.get(usize::from(state)).and_then(|it| match field {
            MAP_KEYS | MAP_GONE => it.keys,
            MAP_REMOVED => None,
            _ => it.element,
        })
    }

    /// True if [`Self::check_field`] decodes any field.
    pub(crate) fn checks_fields(&self) -> bool {
        self.types.iter().any(|it| it.values.check.is_some())
    }

    /// Decodes a restored field of a state, if its type needs a [`KnownType::check`].
    pub(crate) fn check_field(
        &self,
        state: u16,
        field: &[u8],
        mut bytes: &[u8],
    ) -> Result<(), Malformed> {
        let check = self.types.get(usize::from(state)).and_then(|it| match field {
            MAP_KEYS | MAP_GONE => it.values.check.and(it.keys),
            MAP_REMOVED => None,
            _ => it.values.check,
        });
        while let Some(check) = check.filter(|_| !bytes.is_empty()) {
            check(&mut bytes)?;
        }
        Ok(())
    }

    /// True if the type of a state has fields. Most types have none, and earlier releases did not
    /// save them.
    pub(crate) fn has_fields(&self) -> bool {
        self.types.iter().any(|it| it.values.fields != it.values.name)
    }

    /// How to read what was saved under the declarations `before`, which have the same names. Takes
    /// their fields from the rest of what [`Self::save`] has written.
    ///
    /// # Errors
    /// The message for the user, if a type cannot be read.
    pub(crate) fn conversions(
        &self,
        operator: &str,
        before: &[(String, String)],
        rest: &mut &[u8],
    ) -> Result<Vec<Conversion>, String> {
        let mut saved = Vec::new();
        if !rest.is_empty() {
            saved = Vec::<String>::decode(rest).map_err(|error| error.to_string())?;
        }
        let mut conversions = Vec::new();
        for (index, ((name, was), state)) in before.iter().zip(&self.types).enumerate() {
            let saved = saved.get(index).map(String::as_str);
            let Some(conversion) = state.conversion(was, saved) else {
                let with = |fields: &str| [" with the fields ", fields].concat();
                let saved = saved.map(with).unwrap_or_default();
                let DeclaredType { kind, values: KnownType { name: is, fields, .. }, .. } = state;
                return Err(format!(
                    "{operator}: state {name} was saved as {was}{saved}, and is now declared as \
                     {kind} {is}{}; declare it as it was, or keep the earlier type under another \
                     name and convert it, as in `#[record(version = 2, was = OrderV1)]`, or give \
                     the operator another name, and add the argument --drop-state",
                    with(fields)
                ));
            };
            conversions.push(conversion);
        }
        Ok(conversions)
    }
}

impl DeclaredType {
    /// How to read values that were saved as `was`; none if that type cannot be read, or has other
    /// fields than those that were saved.
    fn conversion(&self, was: &str, saved: Option<&str>) -> Option<Conversion> {
        if was.starts_with(REMOVED) {
            // It has no values.
            return Some(Conversion::same::<()>());
        }
        // As for all values that are converted, no later snapshot builds on this one.
        let emptied = || {
            Conversion::Other(Box::new(|input, _| {
                *input = &[];
                Ok(())
            }))
        };
        if self.kind == REMOVED {
            return Some(emptied());
        }
        let values = self.values.conversion(was.strip_prefix(self.kind)?.strip_prefix(' ')?, saved);
        // The type of the input may change in any way if no record waits. That is known only after
        // the last object, so the operator looks for empty lists when it starts.
        values.or_else(|| (self.kind == WAITING).then(emptied))
    }
}

/// Compares the type of a map. Its keys say where the values are, so they cannot be converted.
fn values_of_map<K: Owned, V: Owned>(stored: &mut StoredType<'_>) -> Option<Conversion> {
    stored.take("(")?;
    K::stored_type(stored).filter(Conversion::is_same)?;
    stored.take(",")?;
    let values = V::stored_type(stored)?;
    stored.take(")")?;
    Some(values)
}

/// Takes a key of a map. With another encoding than the saved one, it would not find its value.
fn skip_same_key<K: Owned>(input: &mut &[u8]) -> Result<(), Malformed> {
    let before = *input;
    let is_same = encoded::<K>(&K::decode(input)?) == before[..before.len() - input.len()];
    is_same.then_some(()).ok_or(Malformed::new("key of a map, as the program writes it"))
}
