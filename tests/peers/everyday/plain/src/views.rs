//! Makes page views from a seed. The same seed gives the same views on every machine.

use std::time::{Duration, UNIX_EPOCH};

use crate::records::{Client, Flat, Nested, Place, Seconds};

/// The numbers of different pages.
const FLAT_PAGES: u64 = 10_000;
const NESTED_PAGES: u64 = 60;

const STATUSES: [u16; 5] = [200, 200, 200, 304, 404];
const PLACES: [(&str, &str); 6] = [
    ("br", "São Paulo"),
    ("de", "Köln"),
    ("fr", "L'Haÿ-les-Roses"),
    ("jp", "東京"),
    ("ua", "Київ"),
    ("us", "Washington, D.C."),
];
/// A page has neither a comma nor a quote, so that a line of counts needs no quotes.
const SECTIONS: [&str; 4] = ["books", "küche", "garden", "家電"];
const TITLES: [&str; 5] = [
    "Monitor, 27\" wide",
    "Crème brûlée: a set of four",
    "The \"best\" of the year, part",
    "Garden chair",
    "電気ケトル 1,2 L",
];
const TAGS: [&str; 5] = ["new", "sale", "eco", "gift, wrapped", "größer"];
/// The second line of the first one looks like a row, if a reader of CSV ignores the quotes.
const COMMENTS: [&str; 4] = [
    "Copied from the log:\n2026-11-20T08:00:00.000Z,1,a,de,b,/shop/never,c,d,e,200,1,0.1\nWhy?",
    "She said \"too small\", and sent it back.\r\nTwo stars.",
    "Saved to C:\\Users\\zoë\\orders\tthanks 👍",
    "Fast delivery; would buy again",
];

/// SplitMix64 (Steele, Lea and Flood, 2014).
pub struct Random(pub u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number from 0 to `end - 1`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize]
    }

    /// The number of a page. Half of the views are for the first quarter of the pages.
    fn page(&mut self, pages: u64) -> u64 {
        const STEPS: u64 = 10_000;
        self.below(STEPS).pow(2) * pages / STEPS.pow(2)
    }

    fn seconds(&mut self) -> Seconds {
        Seconds(self.below(3_000) as f64 / 1e3)
    }
}

fn time(millis: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(millis)).to_string()
}

/// A view in ASCII without escapes, at this millisecond since 1970.
pub fn flat(random: &mut Random, millis: u64) -> Flat {
    Flat {
        at: time(millis),
        user: random.below(1_000_000),
        session: format!("{:016x}", random.next()),
        page: format!("/shop/item/{}", random.page(FLAT_PAGES)),
        referrer: format!("https://portal.example/?q={}", random.below(5_000)),
        agent: format!("Mozilla/5.0 (X11; Linux x86_64) Firefox/{}", 110 + random.below(30)),
        country: random.one_of(&PLACES).0.to_owned(),
        status: random.one_of(&STATUSES),
        bytes: random.below(90_000),
        seconds: random.seconds(),
    }
}

/// A view with objects, a list, and texts that need escapes or quotes.
pub fn nested(random: &mut Random, millis: u64) -> Nested {
    let (country, city) = random.one_of(&PLACES);
    let page = random.page(NESTED_PAGES) as usize;
    let version = 120 + random.below(30);
    Nested {
        at: time(millis),
        user: random.below(1_000_000),
        client: Client {
            agent: format!("Mozilla/5.0 AppleWebKit/537.36 (KHTML, like Gecko) Chrome/{version}.0"),
            place: Place { country: country.to_owned(), city: city.to_owned() },
        },
        page: format!("/shop/{}/{page}", SECTIONS[page % SECTIONS.len()]),
        title: format!("{} {page}", TITLES[page % TITLES.len()]),
        tags: (0..random.below(4)).map(|_| random.one_of(&TAGS).to_owned()).collect(),
        comment: (random.below(4) == 0).then(|| random.one_of(&COMMENTS).to_owned()),
        status: random.one_of(&STATUSES),
        bytes: random.below(90_000),
        seconds: random.seconds(),
    }
}
