//! Learns the keys of the objects that structs read, and predicts them.
//!
//! Most programs write the keys of all objects in the same order. So a plan knows what has followed
//! each key the last time, such as `,"page":`, and one comparison takes the place of a comma, a
//! string and a colon. It also knows which keys the struct ignores, and skips their values itself.
//! A plan only saves time: no result depends on the objects that came before.

use std::cell::Cell;
use std::num::NonZeroUsize;

use hashbrown::HashTable;

use super::template::Template;
use super::tokens::{LITERAL_BYTES_MAX, Literal, Text, Tokens};
use crate::codecs::names::{field_of, is_derived};
use crate::codecs::scan::block_at;
use crate::common::random::mix;

/// The most keys that are learnt for a struct. Objects can have data as their keys.
const KEYS_MAX: usize = 1_000;
/// A larger buffer for texts is not kept for the next value.
const BUFFER_BYTES_MAX: usize = 64 * 1_024;

const NO_KEY: usize = usize::MAX;

type Fields = &'static [&'static str];

thread_local! {
    /// A function that decodes one message has no other place for them.
    static PLANS: Cell<Option<Box<Plans>>> = const { Cell::new(None) };
}

/// The plans of the structs that a thread has read.
#[derive(Default)]
pub(super) struct Plans {
    structs: Vec<Struct>,
    keys: Vec<Key>,
    /// The indexes of keys, by their struct and their name.
    index: HashTable<usize>,
    /// For the open objects: the values whose keys are only like the name of a field. They wait for
    /// the end of their object, because a key with the exact name can follow.
    deferred: Vec<(Field, usize)>,
    /// The last string that had escapes.
    pub(super) buffer: String,
}

struct Struct {
    /// The addresses of its visitor's name and of its fields.
    identity: (usize, usize),
    /// The index of a key that stands for the beginning of an object. The next one stands for all
    /// keys that are not learnt.
    begin: usize,
    learnt: usize,
    is_derived: bool,
}

#[derive(Clone, Copy)]
struct Field {
    name: &'static str,
    /// Its bit in [`Object::seen`]. Serde notices a second value for a field without one.
    bit: u64,
}

/// What a key is to its struct.
#[derive(Clone, Copy)]
enum Role {
    Field(Field),
    /// The struct has skipped its value. It may be like the name of a field.
    Ignored(Option<Field>),
    /// The struct has to see it, for example because it denies unknown fields.
    Shown(Option<Field>),
}

struct Key {
    /// What has followed its value the last time, and the index and the role of the key in that.
    literal: Literal,
    next: usize,
    next_role: Role,
    role: Role,
    /// That of an object that was skipped as its value.
    template: Template,
    name: Box<str>,
    owner: usize,
}

/// An object that a struct is reading.
pub(super) struct Object {
    plan: usize,
    fields: Fields,
    takes_alike_keys: bool,
    /// The index of the key that was read last.
    last: usize,
    seen: u64,
    /// How many deferred values belong to the objects around it.
    outer: usize,
    /// True if it has no such values of its own.
    is_plain: bool,
    /// The offset of its closing brace, once that has been reached.
    end: Option<usize>,
}

/// What a struct gets next.
pub(super) enum Entry {
    /// The value of this field comes next.
    Field(&'static str),
    /// A key comes next, which is not the name of a field.
    Shown,
    /// The closing brace comes next.
    End,
}

impl Object {
    /// True if a field has got the value of a key that is only like its name.
    #[inline]
    pub(super) const fn has_deferred(&self) -> bool {
        self.end.is_some()
    }
}

impl Key {
    fn new(owner: usize, name: &str, role: Role) -> Self {
        let (literal, template) = (Literal::never(), Template::default());
        Self { literal, next: 0, next_role: role, role, template, name: name.into(), owner }
    }
}

fn hash(owner: usize, name: &str) -> u64 {
    let bytes = name.as_bytes();
    let ends = block_at(bytes, 0) ^ block_at(bytes, bytes.len().saturating_sub(16)).rotate_left(29);
    mix(ends as u64 ^ mix((ends >> 64) as u64 ^ owner as u64))
}

fn role(name: &str, fields: Fields) -> Role {
    let field = field_of(name, fields, |_| false).map(|name| {
        let index = fields.iter().take_while(|it| **it != name).count();
        Field { name, bit: 1_u64.checked_shl(index as u32).unwrap_or(0) }
    });
    field.filter(|field| field.name == name).map_or(Role::Shown(field), Role::Field)
}

impl Plans {
    /// Takes the plans of this thread. A type that decodes JSON in its own decoder gets new ones.
    #[inline]
    pub(super) fn take() -> Box<Self> {
        PLANS.try_with(|plans| plans.replace(None)).ok().flatten().unwrap_or_default()
    }

    #[inline(always)]
    pub(super) fn put_back(mut self: Box<Self>) {
        self.deferred.clear();
        if self.buffer.capacity() > BUFFER_BYTES_MAX {
            self.buffer = String::new();
        }
        let _ = PLANS.try_with(|plans| plans.set(Some(self)));
    }

    /// Begins an object behind its opening brace. `visitor` is the name of the struct's visitor.
    #[inline(always)]
    pub(super) fn begin(
        &mut self,
        visitor: &'static str,
        fields: Fields,
        takes_alike_keys: bool,
    ) -> Object {
        let identity = (visitor.as_ptr().addr(), fields.as_ptr().addr());
        let known = self.structs.iter().position(|it| it.identity == identity);
        let plan = known.unwrap_or_else(|| self.add(identity, visitor));
        let (last, outer) = (self.structs[plan].begin, self.deferred.len());
        Object { plan, fields, takes_alike_keys, last, seen: 0, outer, is_plain: true, end: None }
    }

    #[cold]
    fn add(&mut self, identity: (usize, usize), visitor: &str) -> usize {
        let plan = self.structs.len();
        self.structs.push(Struct {
            identity,
            begin: self.keys.len(),
            learnt: 0,
            is_derived: is_derived(visitor),
        });
        self.keys.extend([(); 2].map(|()| Key::new(plan, "", Role::Shown(None))));
        plan
    }

    /// Passes the entries that the struct ignores. `None` means invalid JSON.
    #[inline(always)]
    pub(super) fn next(&mut self, object: &mut Object, tokens: &mut Tokens<'_>) -> Option<Entry> {
        while let Some(last) = self.keys.get(object.last) {
            match last.next_role {
                Role::Field(field) if tokens.literal(&last.literal) => {
                    (object.last, object.seen) = (last.next, object.seen | field.bit);
                    return Some(Entry::Field(field.name));
                }
                Role::Ignored(None) if tokens.literal(&last.literal) => {
                    let (text, at) = (tokens.whole_text(), tokens.offset());
                    let (key, end) = self.skip_predicted(last.next, text, at)?;
                    object.last = key;
                    tokens.seek(end.get());
                }
                _ if tokens.byte() == Some(b'}') && object.is_plain => return Some(Entry::End),
                _ => break,
            }
        }
        self.next_unusual(object, tokens)
    }

    /// Skips the value of an ignored key, and the ignored entries that follow as predicted. Returns
    /// the last of their keys, and the offset behind its value. With these types, the arguments and
    /// the result fit into registers.
    fn skip_predicted(
        &self,
        mut key: usize,
        text: &str,
        at: usize,
    ) -> Option<(usize, NonZeroUsize)> {
        let mut tokens = Tokens::new(text);
        tokens.seek(at);
        loop {
            let last = self.keys.get(key)?;
            if last.template.is_empty() {
                tokens.skip()?;
            } else {
                tokens.seek(last.template.end_of_value(text, tokens.offset())?);
            }
            if !matches!(last.next_role, Role::Ignored(None)) || !tokens.literal(&last.literal) {
                return Some((key, NonZeroUsize::new(tokens.offset())?));
            }
            key = last.next;
        }
    }

    #[inline(never)]
    fn next_unusual(&mut self, object: &mut Object, tokens: &mut Tokens<'_>) -> Option<Entry> {
        while object.end.is_none() {
            let last = self.keys.get(object.last)?;
            let role = if tokens.literal(&last.literal) {
                object.last = last.next;
                last.next_role
            } else {
                let Some(role) = self.read_key(object, tokens)? else { break };
                role
            };
            match role {
                Role::Field(field) => {
                    object.seen |= field.bit;
                    return Some(Entry::Field(field.name));
                }
                Role::Ignored(alike) => {
                    self.defer(alike, object, tokens.offset());
                    tokens.skip()?;
                }
                Role::Shown(_) => return Some(Entry::Shown),
            }
        }
        Some(self.next_deferred(object, tokens))
    }

    fn defer(&mut self, alike: Option<Field>, object: &mut Object, value: usize) {
        if let Some(field) = alike.filter(|_| object.takes_alike_keys) {
            self.deferred.push((field, value));
            object.is_plain = false;
        }
    }

    /// Of several values for one field, the first counts.
    fn next_deferred(&mut self, object: &mut Object, tokens: &mut Tokens<'_>) -> Entry {
        let end = object.end.unwrap_or_else(|| tokens.offset());
        while self.deferred.len() > object.outer {
            let (field, value) = self.deferred.remove(object.outer);
            if object.seen & field.bit == 0 {
                (object.seen, object.end) = (object.seen | field.bit, Some(end));
                // Nothing is predicted behind a deferred value.
                object.last = NO_KEY;
                tokens.seek(value);
                return Entry::Field(field.name);
            }
        }
        tokens.seek(end);
        Entry::End
    }

    /// Reads a key that was not predicted, if the object has a further one. It stops in front of
    /// the value, or in front of a key that is shown.
    #[inline(never)]
    #[expect(clippy::option_option, reason = "the outer one is that of all tokens")]
    fn read_key(&mut self, object: &mut Object, tokens: &mut Tokens<'_>) -> Option<Option<Role>> {
        let (from, before, plan) = (tokens.offset(), object.last, object.plan);
        let Struct { begin, learnt, .. } = &mut self.structs[plan];
        if tokens.peek()? == b'}' {
            return Some(None);
        } else if before != *begin {
            tokens.mark(b',')?;
        }
        let key_at = tokens.offset();
        let (Text::Borrowed(name) | Text::Unescaped(name)) = tokens.string(&mut self.buffer)?;
        tokens.mark(b':')?;
        tokens.peek()?;
        let keys = &mut self.keys;
        let is_it = |at: &usize| keys[*at].owner == plan && *keys[*at].name == *name;
        object.last = match self.index.find(hash(plan, name), is_it) {
            Some(known) => *known,
            None if *learnt < KEYS_MAX && name.len() <= LITERAL_BYTES_MAX => {
                *learnt += 1;
                keys.push(Key::new(plan, name, role(name, object.fields)));
                let rehash = |at: &usize| hash(keys[*at].owner, &keys[*at].name);
                *self.index.insert_unique(hash(plan, name), keys.len() - 1, rehash).get()
            }
            None => {
                keys[*begin + 1].role = role(name, object.fields);
                *begin + 1
            }
        };
        let (role, literal) = (keys[object.last].role, tokens.text(from..tokens.offset())?);
        if let Role::Shown(alike) = role {
            self.defer(alike, object, tokens.offset());
            tokens.seek(key_at);
        } else if object.last != *begin + 1 && literal.len() <= LITERAL_BYTES_MAX {
            keys[before].literal.set(literal.as_bytes());
            (keys[before].next, keys[before].next_role) = (object.last, role);
            if matches!(role, Role::Ignored(None)) && keys[object.last].template.is_empty() {
                keys[object.last].template = Template::of(*tokens);
            }
        }
        Some(Some(role))
    }

    /// Ends an object, also if its struct has not read it to its end.
    #[inline(always)]
    pub(super) fn end(&mut self, object: &Object) {
        if !object.is_plain {
            self.deferred.truncate(object.outer);
        }
    }

    /// The struct has skipped the value of the key that it was shown.
    pub(super) fn ignore(&mut self, object: &Object) {
        let role = &mut self.keys[object.last].role;
        if let Role::Shown(alike) = *role
            && self.structs[object.plan].is_derived
        {
            *role = Role::Ignored(alike);
        }
    }
}
