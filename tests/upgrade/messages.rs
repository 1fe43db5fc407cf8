//! Prints handshakes and states of the masters as a release writes them, for the files
//! `messages.txt` in `tests/fixtures/released`.
//!
//! Each line has the name of a type and the bytes of a value. The values are drawn: random bytes
//! are decoded, and those that are a value are kept if they reach a variant that no line before
//! them has.

use std::collections::BTreeSet;
use std::fmt::Debug;

use gear_node::core::link::handshake::{Hello, Refusal, Welcome};
use gear_node::core::master::state::State;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// How many random values are drawn for each type.
const DRAWS: u32 = 200_000;
/// Up to this many bytes are drawn for a value.
const BYTES: usize = 160;

fn main() {
    print::<Hello>("Hello");
    print::<Welcome>("Welcome");
    print::<Refusal>("Refusal");
    print::<State>("State");
}

fn print<T: Serialize + DeserializeOwned + Debug>(name: &str) {
    let mut random = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = move || {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        random
    };
    let mut known = BTreeSet::new();
    for _ in 0..DRAWS {
        // Low numbers are frequent, because they are variants, flags and lengths.
        let bytes: Vec<u8> = (0..BYTES)
            .map(|_| match next() % 16 {
                0 => (next() % 128) as u8,
                1..4 => (next() % 14) as u8,
                _ => (next() % 3) as u8,
            })
            .collect();
        let Ok((value, _)) = postcard::take_from_bytes::<T>(&bytes) else { continue };
        // The names of types, variants and fields in the value. Short words are parts of texts.
        let text = format!("{value:?}");
        let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
        let names = words.filter(|it| it.len() > 3 && it.is_ascii()).map(str::to_owned);
        let count = known.len();
        known.extend(names);
        if known.len() == count {
            continue;
        }
        let bytes = postcard::to_allocvec(&value).expect("it was decoded");
        let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        println!("{name} {digits}");
    }
}
