//! Nexmark: eight questions about the events of an auction house.
//!
//! `tests/peers/run nexmark gear` generates events and measures each query.
//! `tests/peers/nexmark.md` defines the events and the queries.
//!
//! ```sh
//! printf '%s\n' 'A,1000,1000,1001,10,2000,' 'B,1500,1000,1002,950,' > events.csv
//! cargo run --release -p gear-node --example nexmark -- q7 events.csv
//! cat out/nexmark/part-*
//! ```

use std::mem;
use std::process::ExitCode;

use gear_node::prelude::*;

/// The options of the job.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// The query
    #[arg(value_enum)]
    pub query: Query,

    /// File, folder or glob with events; the times of a file must not fall
    #[arg(value_name = "PATH")]
    pub events: String,

    /// Folder for the answers
    #[arg(value_name = "DIR", default_value = "out/nexmark")]
    pub out: String,
}

/// A query of Nexmark.
#[derive(clap::ValueEnum, Clone, Copy, Debug)]
pub enum Query {
    /// Passes on all bids
    Q0,
    /// Converts their prices to euro
    Q1,
    /// Chooses the bids of some auctions
    Q2,
    /// Who sells items of one category in three states?
    Q3,
    /// What is the average price of the items of each category?
    Q4,
    /// Which auctions had the most bids in the last ten seconds?
    Q5,
    /// What was the highest bid of each ten seconds?
    Q7,
    /// Who opened an auction within the ten seconds in which they came?
    Q8,
}

/// A new person.
#[derive(Clone, Debug, Record)]
struct Person {
    at: EventTime,
    id: u64,
    name: String,
    city: String,
    state: String,
}

/// A new auction. Bids count until it expires.
#[derive(Clone, Debug, Record)]
struct Auction {
    at: EventTime,
    id: u64,
    seller: u64,
    category: u64,
    expires: EventTime,
}

/// A bid, with its price in cents.
#[derive(Clone, Copy, Debug, Record)]
struct Bid {
    at: EventTime,
    auction: u64,
    bidder: u64,
    price: u64,
}

type Answers = files::FilesSink<String>;

fn main() -> ExitCode {
    gear_node::main("nexmark", job)
}

/// Answers one query.
pub fn job(app: &mut App<Options>) -> Result<()> {
    let Options { query, out, .. } = app.options().clone();
    let answers = files::lines_sink(out);
    match query {
        Query::Q0 => all_bids(app, answers),
        Query::Q1 => prices_in_euro(app, answers),
        Query::Q2 => chosen_auctions(app, answers),
        Query::Q3 => local_sellers(app, answers),
        Query::Q4 => average_prices(app, answers),
        Query::Q5 => hot_items(app, answers),
        Query::Q7 => highest_bids(app, answers),
        Query::Q8 => new_sellers(app, answers),
    }
    Ok(())
}

fn all_bids(app: &mut App<Options>, answers: Answers) {
    let bids = bids(app);
    tally(app, bids, answers);
}

fn prices_in_euro(app: &mut App<Options>, answers: Answers) {
    let bids = bids(app).map("euro", |bid| Bid { price: bid.price * 908 / 1_000, ..bid });
    tally(app, bids, answers);
}

fn chosen_auctions(app: &mut App<Options>, answers: Answers) {
    bids(app)
        .filter("chosen", |bid| bid.auction.is_multiple_of(123))
        .map("line", |bid| format!("{} {}", bid.auction, bid.price))
        .sink("answers", answers);
}

/// What is known of a person who may sell.
#[derive(Clone, Debug, Default, Record)]
struct Seller {
    /// Name, city and state; none before the person has come.
    person: Option<String>,
    /// Auctions that came before the person.
    early: Vec<u64>,
}

impl Seller {
    /// Adds an event, and returns the rows that are complete now.
    fn add(&mut self, event: Either<Person, Auction>) -> Vec<String> {
        let row = |auction: u64, person: &str| format!("{auction} {person}");
        match event {
            Either::Left(Person { name, city, state, .. }) => {
                let person = self.person.insert(format!("{name} {city} {state}"));
                mem::take(&mut self.early).into_iter().map(|it| row(it, person)).collect()
            }
            Either::Right(auction) => {
                if let Some(person) = &self.person {
                    return vec![row(auction.id, person)];
                }
                self.early.push(auction.id);
                Vec::new()
            }
        }
    }
}

fn local_sellers(app: &mut App<Options>, answers: Answers) {
    people_and_auctions(app)
        .filter("local", |event| match event {
            Either::Left(person) => ["OR", "ID", "CA"].contains(&person.state.as_str()),
            Either::Right(auction) => auction.category == 10,
        })
        .key_by(person_of)
        .scan("sellers", Seller::default(), Seller::add)
        .sink("answers", answers);
}

/// What is known of an auction.
#[derive(Clone, Debug, Default, Record)]
struct Lot {
    /// Its category, its begin and its end; none before its event has come.
    auction: Option<(u64, EventTime, EventTime)>,
    /// The times and prices of bids that came before that event.
    early: Vec<(EventTime, u64)>,
    /// The highest price; 0 without a bid.
    highest: u64,
}

impl Lot {
    fn add(&mut self, event: Either<Auction, Bid>) {
        match event {
            Either::Left(auction) => {
                self.auction = Some((auction.category, auction.at, auction.expires));
                mem::take(&mut self.early).into_iter().for_each(|(at, price)| self.bid(at, price));
            }
            Either::Right(bid) => self.bid(bid.at, bid.price),
        }
    }

    fn bid(&mut self, at: EventTime, price: u64) {
        match self.auction {
            None => self.early.push((at, price)),
            Some((_, from, until)) if (from..=until).contains(&at) => {
                self.highest = self.highest.max(price);
            }
            Some(_) => {}
        }
    }
}

fn average_prices(app: &mut App<Options>, answers: Answers) {
    events(app)
        .filter("no-people", |line| !line.starts_with(b"P,"))
        .parse("parse", |line| {
            let auction = || Auction::read(line).map(Either::Left);
            let event = Bid::read(line).map(Either::Right).or_else(auction);
            event.ok_or("neither an auction nor a bid")
        })
        .key_by(|event| match event {
            Either::Left(auction) => auction.id,
            Either::Right(bid) => bid.auction,
        })
        .fold("lots", Lot::default(), Lot::add)
        .filter_map("sold", |(_, lot)| Some((lot.auction?.0, lot.highest)))
        .filter("with-bids", |(_, price)| *price > 0)
        .key_by(|(category, _)| *category)
        .fold("prices", (0, 0), |(sum, lots): &mut (u64, u64), (_, price)| {
            (*sum, *lots) = (*sum + price, *lots + 1);
        })
        .map("line", |(category, (sum, lots))| format!("{category} {}", sum / lots))
        .sink("answers", answers);
}

fn hot_items(app: &mut App<Options>, answers: Answers) {
    bids(app)
        .timed("time", Watermarks::monotonic(), |bid| bid.at)
        .key_by(|bid| bid.auction)
        .window(Sliding::of(seconds(10), seconds(2)))
        .combined_count("bids-of-auction")
        .key_by(|(_, window, _)| *window)
        // The counts of a window have the time of its end, so these two seconds have no others.
        .window(Tumbling::of(seconds(2)))
        .fold("hottest", (0, Vec::new()), |hottest: &mut (u64, Vec<u64>), (auction, _, bids)| {
            let (most, auctions) = hottest;
            if bids > *most {
                *most = bids;
                auctions.clear();
            }
            if bids == *most {
                auctions.push(auction);
            }
        })
        .flat_map_iter("lines", |(window, _, (bids, auctions))| {
            let end = window.end.as_millis();
            auctions.into_iter().map(move |auction| format!("{end} {auction} {bids}"))
        })
        .sink("answers", answers);
}

/// The bids are divided among this many keys, so that all tasks look for the highest one. Most bids
/// are for every hundredth auction: a prime number spreads these too.
const SHARES: u64 = 127;

/// Adds a bid to those with the highest price, if it is one of them.
fn keep_highest(highest: &mut Vec<Bid>, bid: Bid) {
    let price = highest.first().map_or(0, |first| first.price);
    if bid.price > price {
        highest.clear();
    }
    if bid.price >= price {
        highest.push(bid);
    }
}

fn highest_bids(app: &mut App<Options>, answers: Answers) {
    bids(app)
        .timed("time", Watermarks::monotonic(), |bid| bid.at)
        .key_by(|bid| bid.auction % SHARES)
        .window(Tumbling::of(seconds(10)))
        .fold("highest-of-share", Vec::new(), keep_highest)
        .flat_map_iter("bids", |(_, _, bids)| bids)
        .key_by(|_| ())
        .window(Tumbling::of(seconds(10)))
        .fold("highest", Vec::new(), keep_highest)
        .flat_map_iter("lines", |(_, _, bids)| {
            let line = |bid: Bid| {
                format!("{} {} {} {}", bid.at.as_millis(), bid.auction, bid.bidder, bid.price)
            };
            bids.into_iter().map(line)
        })
        .sink("answers", answers);
}

fn new_sellers(app: &mut App<Options>, answers: Answers) {
    people_and_auctions(app)
        .timed("time", Watermarks::monotonic(), |event| match event {
            Either::Left(person) => person.at,
            Either::Right(auction) => auction.at,
        })
        .key_by(person_of)
        .window(Tumbling::of(seconds(10)))
        .fold("sellers", (None, false), |seller: &mut (Option<String>, bool), event| match event {
            Either::Left(person) => seller.0 = Some(person.name),
            Either::Right(_) => seller.1 = true,
        })
        .filter_map("line", |(id, _, (name, sells))| {
            name.filter(|_| sells).map(|name| format!("{id} {name}"))
        })
        .sink("answers", answers);
}

/// The lines of all events.
fn events(app: &mut App<Options>) -> Stream<Ref<[u8]>, impl Flow<Out = Ref<[u8]>> + use<>> {
    // One task reads a whole file, so that the times in a partition never fall.
    let files = files::bytes_source([app.options().events.clone()]).split_bytes(u64::MAX);
    app.source("events", files)
}

fn bids(app: &mut App<Options>) -> Stream<Bid, impl Flow<Out = Bid> + use<>> {
    events(app)
        .filter("only-bids", |line| line.starts_with(b"B,"))
        .parse("parse", |line| Bid::read(line).ok_or("not a bid"))
}

fn people_and_auctions(
    app: &mut App<Options>,
) -> Stream<Either<Person, Auction>, impl Flow<Out = Either<Person, Auction>> + use<>> {
    events(app).filter("no-bids", |line| !line.starts_with(b"B,")).parse("parse", |line| {
        let person = || Person::read(line).map(Either::Left);
        let event = Auction::read(line).map(Either::Right).or_else(person);
        event.ok_or("neither a person nor an auction")
    })
}

/// The person who came, or who sells.
fn person_of(event: &Either<Person, Auction>) -> u64 {
    match event {
        Either::Left(person) => person.id,
        Either::Right(auction) => auction.seller,
    }
}

/// Takes columns from the front of a line. Each ends with a comma.
struct Columns<'a>(&'a [u8]);

impl Columns<'_> {
    fn number(&mut self) -> Option<u64> {
        let mut number = 0_u64;
        loop {
            let (byte, rest) = self.0.split_first()?;
            self.0 = rest;
            match byte {
                b',' => return Some(number),
                b'0'..=b'9' => {
                    number = number.checked_mul(10)?.checked_add(u64::from(byte - b'0'))?;
                }
                _ => return None,
            }
        }
    }

    fn time(&mut self) -> Option<EventTime> {
        Some(EventTime::from_millis(i64::try_from(self.number()?).ok()?))
    }

    fn text(&mut self) -> Option<String> {
        let end = self.0.iter().position(|byte| *byte == b',')?;
        let text = str::from_utf8(&self.0[..end]).ok()?.to_owned();
        self.0 = &self.0[end + 1..];
        Some(text)
    }
}

impl Person {
    fn read(line: &[u8]) -> Option<Self> {
        let mut columns = Columns(line.strip_prefix(b"P,")?);
        Some(Self {
            at: columns.time()?,
            id: columns.number()?,
            name: columns.text()?,
            city: columns.text()?,
            state: columns.text()?,
        })
    }
}

impl Auction {
    fn read(line: &[u8]) -> Option<Self> {
        let mut columns = Columns(line.strip_prefix(b"A,")?);
        Some(Self {
            at: columns.time()?,
            id: columns.number()?,
            seller: columns.number()?,
            category: columns.number()?,
            expires: columns.time()?,
        })
    }
}

impl Bid {
    fn read(line: &[u8]) -> Option<Self> {
        let mut columns = Columns(line.strip_prefix(b"B,")?);
        Some(Self {
            at: columns.time()?,
            auction: columns.number()?,
            bidder: columns.number()?,
            price: columns.number()?,
        })
    }

    /// A number that is different for different bids.
    fn digest(self) -> u64 {
        /// An odd number whose bits are evenly distributed.
        const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
        let columns = [self.auction, self.bidder, self.price, self.at.as_millis() as u64];
        let mix = |digest: u64, column: u64| (digest ^ column).wrapping_mul(FACTOR);
        let digest = columns.into_iter().fold(0, mix);
        digest ^ (digest >> 32)
    }
}

/// Writes how many bids there are, and the sum of their digests. The bids themselves are as long as
/// the input: a measurement would be that of the disk.
fn tally<C: Flow<Out = Bid>>(app: &App<Options>, bids: Stream<Bid, C>, answers: Answers) {
    let digests = bids.map("digest", Bid::digest);
    GraphBuilder::of(app)
        .processor("tally", Tally::default(), digests, Partitioner::Forward)
        .key_by(|_| ())
        .reduce("total", |(bids, digests), (more, others)| {
            (bids + more, digests.wrapping_add(others))
        })
        .map("line", |((), (bids, digests))| format!("{bids} {digests}"))
        .sink("answers", answers);
}

/// The number of bids of a task, and the sum of their digests.
#[derive(Clone, Default)]
struct Tally(u64, u64);

type TallyContext<'a> = OperatorContext<'a, (u64, u64)>;

impl Operator for Tally {
    type In = u64;
    type Out = (u64, u64);

    const STATE_SCOPE: StateScope = StateScope::OneTask;

    fn on_record(&mut self, digest: u64, _: &mut TallyContext<'_>) {
        self.0 += 1;
        self.1 = self.1.wrapping_add(digest);
    }

    fn on_stop(&mut self, cx: &mut TallyContext<'_>) {
        cx.emit((self.0, self.1));
    }

    fn snapshot(&self, out: &mut Vec<u8>) {
        <(u64, u64)>::encode(&(self.0, self.1), out);
    }

    fn restore(&mut self, mut state: &[u8]) -> Result<(), String> {
        let (bids, digests) =
            <(u64, u64)>::decode(&mut state).map_err(|malformed| malformed.to_string())?;
        self.0 += bids;
        self.1 = self.1.wrapping_add(digests);
        Ok(())
    }
}
