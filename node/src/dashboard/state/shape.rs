//! What the entries of each kind of operator consist of, and how they are shown.
//!
//! These are stored formats, so they do not change. The tests read the state of each operator.

use std::collections::HashSet;

use gear_core::api::record::take_len;
use gear_core::api::{Record, Ref};
use gear_core::dataplane::lookup::{Entry, EntryLengths, Stored};
use gear_core::time::EventTime;
use serde_json::value::RawValue;

use super::{StateEntry, StateError, key};
use crate::runtime::quarantine::hex;
use crate::runtime::quarantine::layout::{Layout, array, decode, object, plain};

/// Bits of the first byte of a window's value.
const HAS_VALUE: u8 = 2;
const HAS_UNSEEN: u8 = 8;
const IS_GROWTH: u8 = 16;
/// The flag of what is not a record in the list of a join.
const MARK: u8 = 2;
/// The first byte of the field of a map's value. The other fields are bookkeeping.
const MAP_KEY: u8 = 1;

/// The types of an operator's state.
pub(super) struct Shape<'a> {
    operator: &'a str,
    /// What stands in front of the key in an entry of the operator's own section.
    scope: Option<Layout<'a>>,
    key: Layout<'a>,
    kind: Kind<'a>,
    /// Its windows have sets, whose parts can have the same element.
    has_sets: bool,
}

/// A layout is missing where only the job can decode the values.
enum Kind<'a> {
    /// An aggregate, `distinct` or a table.
    Values(Layout<'a>),
    /// The length of the windows in microseconds is 0 for those of a calendar.
    Windows(Layout<'a>, u64),
    Sessions(Layout<'a>),
    /// The name of each state, its kind, and its values.
    Process(Vec<(String, &'a str, Option<Layout<'a>>)>),
    InOrder(Option<Layout<'a>>),
    /// The records are those of the left and the right side.
    Join([Option<Layout<'a>>; 2]),
    AsOf([Option<Layout<'a>>; 2]),
}

/// A state, which part of it, and its value as JSON.
type Shown = (String, Option<String>, String);

/// The layout of an aggregate's value.
fn value_of(fields: &str) -> Option<Layout<'_>> {
    match fields.strip_prefix("set ") {
        Some(element) => Some(Layout::List(Box::new(Layout::parse(element)?))),
        None => Layout::parse(fields),
    }
}

/// The meta data behind the clocks of the key groups.
fn behind_clocks(mut meta: &[u8]) -> &[u8] {
    decode::<Vec<(u32, u32, EventTime)>>(&mut meta).map_or(&[], |_| meta)
}

/// The records that rows hold as bytes.
fn records_of(meta: &[u8]) -> Option<Layout<'_>> {
    let (_, described) = decode::<Ref<str>>(&mut behind_clocks(meta))?.split_once(", of type ")?;
    Layout::parse(described.split_once(" with the fields ").map_or(described, |it| it.1))
}

fn sides_of(meta: &[u8]) -> [Option<Layout<'_>>; 2] {
    let Some(Layout::Enum(variants)) = records_of(meta) else { return [None, None] };
    let mut sides = variants.into_iter().map(|(_, mut fields)| fields.pop().map(|it| it.1));
    [sides.next().flatten(), sides.next().flatten()]
}

/// A `Vec` whose elements borrow from the input.
fn list<'b, T: Record>(input: &mut &'b [u8]) -> Option<Vec<T::View<'b>>> {
    (0..take_len(input, "list").ok()?).map(|_| decode::<T>(input)).collect()
}

fn states_of(mut meta: &[u8]) -> Option<Vec<(String, &str, Option<Layout<'_>>)>> {
    decode::<EventTime>(&mut meta)?;
    let declared = list::<(Ref<str>, Ref<str>)>(&mut meta)?;
    let fields = list::<Ref<str>>(&mut meta).unwrap_or_default();
    let states = declared.into_iter().enumerate().map(|(index, (name, declared))| {
        let (kind, type_name) = declared.split_once(' ').unwrap_or((declared, ""));
        (name.to_owned(), kind, Layout::parse(fields.get(index).copied().unwrap_or(type_name)))
    });
    Some(states.collect())
}

impl<'a> Shape<'a> {
    pub(super) fn of(operator: &'a str, stored: &'a Stored) -> Result<Self, StateError> {
        Self::known(operator, stored).ok_or_else(|| {
            let Stored { key, value, .. } = stored;
            StateError::Refused(format!(
                "the state of `{operator}` has the key type `{key}` and the value type `{value}`, \
                 which this version of Gear cannot show"
            ))
        })
    }

    fn known(
        operator: &'a str,
        Stored { section, key, value, meta, .. }: &'a Stored,
    ) -> Option<Self> {
        let kind = match (section.as_str(), value.as_str()) {
            ("states", _) => Kind::Process(states_of(meta)?),
            ("windows", _) => {
                let length = decode::<u64>(&mut behind_clocks(meta)).unwrap_or(0);
                Kind::Windows(value_of(value.strip_prefix("pane ")?)?, length)
            }
            ("rows", "together") => Kind::InOrder(records_of(meta)),
            ("rows", "waiting") => Kind::Join(sides_of(meta)),
            ("rows", "moment") => Kind::AsOf(sides_of(meta)),
            ("rows", _) => Kind::Sessions(value_of(value.strip_prefix("sessions ")?)?),
            _ => Kind::Values(value_of(value)?),
        };
        let (scope, key) = match (&kind, Layout::parse(key)?) {
            (Kind::Values(_) | Kind::Sessions(_), key) => (None, key),
            (_, Layout::Tuple(parts)) => {
                let [scope, key] = <[_; 2]>::try_from(parts).ok()?;
                (Some(scope), key)
            }
            _ => return None,
        };
        Some(Self { operator, scope, key, kind, has_sets: value.starts_with("pane set ") })
    }

    /// What stands in front of the key of an entry, and the rest.
    pub(super) fn split<'b>(
        &self,
        is_timer: bool,
        bytes: &'b [u8],
    ) -> Option<(&'b [u8], &'b [u8])> {
        let mut rest = bytes;
        if is_timer {
            decode::<(i64, bool)>(&mut rest)?;
        } else if let Some(scope) = &self.scope {
            scope.read(&mut rest)?;
        }
        Some(bytes.split_at(bytes.len() - rest.len()))
    }

    /// The hash of the key of an entry.
    pub(super) fn hash(&self, is_timer: bool, bytes: &[u8]) -> Option<u64> {
        key::hash(&self.key, &mut self.split(is_timer, bytes)?.1, 0)
    }

    /// Puts the entries of a key next to each other, in the order of their times.
    pub(super) fn order<'b>(&self, entry: &'b Entry) -> impl Ord + use<'b> {
        let (mut scope, key) = self.split(entry.is_timer, &entry.key).unwrap_or_default();
        let at = match self.kind {
            Kind::Process(_) if !entry.is_timer => None,
            Kind::Join(_) | Kind::AsOf(_) if !entry.is_timer => {
                decode::<(bool, i64)>(&mut scope).map(|(_, at)| at)
            }
            _ => decode::<i64>(&mut scope),
        };
        (key, entry.is_timer, at)
    }

    /// The bytes and the hash of a key that a user has written.
    pub(super) fn encode_key(&self, text: &str) -> Result<(Vec<u8>, u64), StateError> {
        let example = key::example(&self.key);
        let Some(bytes) = key::encode(&self.key, text) else {
            key::encode(&self.key, &example).ok_or_else(|| self.own_key())?;
            let operator = self.operator;
            let what =
                format!("`{text}` is not a key of `{operator}`, whose keys look like `{example}`");
            return Err(StateError::BadKey(what));
        };
        let hash = key::hash(&self.key, &mut &bytes[..], 0).ok_or_else(|| self.own_key())?;
        Ok((bytes, hash))
    }

    pub(super) fn own_key(&self) -> StateError {
        StateError::Refused(format!(
            "`{}` has keys whose trait `Key` or `Record` is written by hand, so only the job can \
             find one of them: read all of its state, or derive these traits",
            self.operator
        ))
    }

    /// What a user sees of an entry. One entry can hold several sessions or records.
    pub(super) fn show(&self, entry: &Entry) -> Vec<StateEntry> {
        let (scope, key) = self.split(entry.is_timer, &entry.key).unwrap_or((&[], &entry.key));
        let shown = if entry.is_timer { timer(scope) } else { self.parts(scope, &entry.value) };
        let shown = shown.unwrap_or_else(|| vec![("value".into(), None, bytes(&entry.value))]);
        let raw = |json: String| RawValue::from_string(json).expect("a layout writes JSON");
        let key = raw(whole(Some(&self.key), key));
        let entry = |(state, of, value): Shown| StateEntry {
            key: key.clone(),
            state,
            of: of.map(raw),
            value: raw(value),
        };
        shown.into_iter().map(entry).collect()
    }

    fn parts(&self, mut scope: &[u8], input: &[u8]) -> Option<Vec<Shown>> {
        Some(match &self.kind {
            Kind::Values(layout) => {
                vec![("value".into(), None, grown(each(input, |it| layout.read(it))?)?)]
            }
            Kind::Windows(layout, length) => {
                let start = decode::<EventTime>(&mut scope)?;
                let end =
                    (*length > 0).then(|| EventTime(start.0.saturating_add_unsigned(*length)));
                let bounds = [("start", Some(start)), ("end", end)].into_iter();
                let window = object(bounds.filter_map(|(name, at)| Some((name, time(at?)))));
                let value = grown(each(input, |it| pane(layout, it))?)?;
                vec![(
                    "window".into(),
                    window,
                    if self.has_sets { distinct(&value)? } else { value },
                )]
            }
            Kind::Sessions(layout) => {
                let mut versions = each(input, |it| sessions(layout, it))?.into_iter();
                let first = versions.next()?;
                versions
                    .try_fold(first, grow_sessions)?
                    .into_iter()
                    .filter_map(Session::show)
                    .collect()
            }
            Kind::Process(states) => {
                let (number, field) = decode::<(u16, Ref<[u8]>)>(&mut scope)?;
                let (name, kind, layout) = states.get(usize::from(number))?;
                let value = of_process(kind, layout.as_ref(), field, &content(input)?);
                value.map(|(of, value)| (name.clone(), of, value)).into_iter().collect()
            }
            Kind::InOrder(layout) => records(
                "record",
                decode::<EventTime>(&mut scope)?,
                layout.as_ref(),
                &content(input)?,
            )?,
            Kind::Join(sides) => {
                let side = usize::from(decode::<bool>(&mut scope)?);
                let waiting = each(&content(input)?, |input| {
                    let (at, flag) = decode::<(EventTime, u8)>(input)?;
                    let record =
                        if flag == MARK { None } else { Some(decode::<Ref<[u8]>>(input)?) };
                    let name = ["left", "right"][side];
                    Some(record.map(|it| (name.into(), time(at), whole(sides[side].as_ref(), it))))
                });
                waiting?.into_iter().flatten().collect()
            }
            Kind::AsOf([left, right]) => {
                let (_, at) = decode::<(bool, EventTime)>(&mut scope)?;
                let versions = each(input, moment)?;
                let lefts: Vec<u8> = versions.iter().flat_map(|it| it.1).copied().collect();
                let row = versions.iter().rev().find_map(|it| it.0).map(|(at, row)| {
                    let row = row.map_or_else(|| "null".into(), |row| whole(right.as_ref(), row));
                    ("right".into(), time(at), row)
                });
                row.into_iter().chain(records("left", at, left.as_ref(), &lefts)?).collect()
            }
        })
    }
}

impl EntryLengths for Shape<'_> {
    fn key(&self, is_timer: bool, bytes: &[u8]) -> Option<usize> {
        let (_, mut rest) = self.split(is_timer, bytes)?;
        self.key.read(&mut rest).map(|_| bytes.len() - rest.len())
    }

    fn value(&self, is_timer: bool, bytes: &[u8]) -> Option<usize> {
        let input = &mut &*bytes;
        match &self.kind {
            _ if is_timer => decode::<bool>(input).map(drop),
            Kind::Values(layout) => layout.read(input).map(drop),
            Kind::Windows(layout, _) => pane(layout, input).map(drop),
            Kind::Sessions(layout) => sessions(layout, input).map(drop),
            Kind::AsOf(_) => moment(input).map(drop),
            Kind::Process(_) | Kind::InOrder(_) | Kind::Join(_) => {
                decode::<Ref<[u8]>>(input).map(drop)
            }
        }?;
        Some(bytes.len() - input.len())
    }
}

/// Reads one thing after the other, to the end of the bytes.
fn each<'b, T>(mut input: &'b [u8], read: impl Fn(&mut &'b [u8]) -> Option<T>) -> Option<Vec<T>> {
    let mut all = Vec::new();
    while !input.is_empty() {
        all.push(read(&mut input)?);
    }
    Some(all)
}

/// A value with what was added to it. Only lists grow.
fn grown(mut parts: Vec<String>) -> Option<String> {
    if parts.len() == 1 {
        return parts.pop();
    }
    let elements = parts.iter().map(|list| list.strip_prefix('[')?.strip_suffix(']'));
    array(elements.filter(|it| *it != Some("")).map(|it| it.map(str::to_owned)))
}

/// An array of JSON with each of its elements once.
fn distinct(all: &str) -> Option<String> {
    let (elements, mut seen) = (serde_json::from_str::<Vec<&RawValue>>(all).ok()?, HashSet::new());
    array(elements.iter().filter(|it| seen.insert(it.get())).map(|it| Some(it.get().to_owned())))
}

/// The bytes of an encoded state, with what was added to them.
fn content(input: &[u8]) -> Option<Vec<u8>> {
    Some(each(input, decode::<Ref<[u8]>>)?.concat())
}

fn bytes(of: &[u8]) -> String {
    format!("{{\"bytes\":\"{}\"}}", hex(of))
}

/// A value that takes all of these bytes.
fn whole(layout: Option<&Layout<'_>>, all: &[u8]) -> String {
    let mut input = all;
    let json = layout.and_then(|layout| layout.read(&mut input));
    json.filter(|_| input.is_empty()).unwrap_or_else(|| bytes(all))
}

fn time(at: EventTime) -> Option<String> {
    plain(at.to_string())
}

fn timer(mut scope: &[u8]) -> Option<Vec<Shown>> {
    let (at, is_wall) = decode::<(i64, bool)>(&mut scope)?;
    let name = if is_wall { "wall timer" } else { "event timer" };
    Some(vec![(name.into(), None, time(EventTime(at))?)])
}

/// Takes what a window has emitted from the front of its value, and returns the bits of that.
fn emission(input: &mut &[u8]) -> Option<u8> {
    let bits = decode::<u8>(input)?;
    if bits & HAS_UNSEEN != 0 {
        decode::<u32>(input)?;
    }
    Some(bits)
}

fn pane(layout: &Layout<'_>, input: &mut &[u8]) -> Option<String> {
    emission(input)?;
    layout.read(input)
}

struct Session {
    first: EventTime,
    last: EventTime,
    records: u64,
    /// The value has only what was added to that of an earlier session.
    is_growth: bool,
    /// None if the session is over.
    value: Option<String>,
}

impl Session {
    fn show(self) -> Option<Shown> {
        let Self { first, last, records, value, .. } = self;
        let of =
            object([("first", time(first)), ("last", time(last)), ("records", plain(records))]);
        Some(("session".into(), of, value?))
    }
}

fn sessions(layout: &Layout<'_>, input: &mut &[u8]) -> Option<Vec<Session>> {
    let count = decode::<u64>(input)?;
    let session = |_| {
        let (first, last, records) = decode::<(EventTime, EventTime, u64)>(input)?;
        let bits = emission(input)?;
        let value = if bits & HAS_VALUE != 0 { Some(layout.read(input)?) } else { None };
        Some(Session { first, last, records, is_growth: bits & IS_GROWTH != 0, value })
    };
    (0..count).map(session).collect()
}

/// A session that has grown continues with the value of the first earlier one that lies in it.
fn grow_sessions(mut before: Vec<Session>, mut now: Vec<Session>) -> Option<Vec<Session>> {
    for session in now.iter_mut().filter(|session| session.is_growth) {
        let earlier = before.iter_mut().find(|earlier| earlier.first >= session.first)?;
        session.value = Some(grown(vec![earlier.value.take()?, session.value.take()?])?);
    }
    Some(now)
}

/// The key in a map, and the value of a process's state; none for what is not shown.
fn of_process(
    kind: &str,
    layout: Option<&Layout<'_>>,
    field: &[u8],
    content: &[u8],
) -> Option<(Option<String>, String)> {
    let list = |layout: Option<&Layout<'_>>| {
        let elements = layout.and_then(|layout| each(content, |it| layout.read(it)));
        elements.and_then(|all| array(all.into_iter().map(Some))).unwrap_or_else(|| bytes(content))
    };
    match kind {
        "removed" => None,
        "value" => Some((None, whole(layout, content))),
        "map" => {
            let key = field.strip_prefix(&[MAP_KEY])?;
            let (keys, values) = match layout {
                Some(Layout::Tuple(pair)) => (pair.first(), pair.get(1)),
                _ => (None, None),
            };
            // Some maps of Gear's own operators have a list for each key.
            let mut rest = content;
            let only = values.and_then(|it| it.read(&mut rest)).filter(|_| rest.is_empty());
            Some((Some(whole(keys, key)), only.unwrap_or_else(|| list(values))))
        }
        _ => Some(((!field.is_empty()).then(|| bytes(field)), list(layout))),
    }
}

/// The records of one time, each behind its length.
fn records(
    name: &str,
    at: EventTime,
    layout: Option<&Layout<'_>>,
    all: &[u8],
) -> Option<Vec<Shown>> {
    each(all, |input| Some((name.into(), time(at), whole(layout, decode::<Ref<[u8]>>(input)?))))
}

/// The right record of a join as of a time, with its time; without bytes if it deletes its key.
type Right<'b> = Option<(EventTime, Option<&'b [u8]>)>;

/// What a join as of a time has at one time: a right record, and the left ones.
fn moment<'b>(input: &mut &'b [u8]) -> Option<(Right<'b>, &'b [u8])> {
    let right = match decode::<u8>(input)? {
        0 => None,
        1 => decode::<(EventTime, Ref<[u8]>)>(input).map(|(at, row)| Some((at, Some(row))))?,
        _ => decode::<(EventTime, EventTime)>(input).map(|(at, _)| Some((at, None)))?,
    };
    Some((right, Ref::<[u8]>::decode(input).ok()?))
}
