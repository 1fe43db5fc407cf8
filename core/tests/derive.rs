//! Types with derived `Record` and `Key`, as an author writes them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;

use gear_core::api::conversion::StoredType;
use gear_core::api::key::KeyArena;
use gear_core::api::record::type_name;
use gear_core::api::{Either, Key, Malformed, Owned, Record, Ref};

#[derive(Clone, Copy, Debug, PartialEq, Record, Key)]
struct UserId(u64);

#[derive(Clone, Copy, Debug, PartialEq, Record, Key)]
struct Everything;

#[derive(Clone, Copy, Debug, PartialEq, Record, Key)]
struct Parent(Option<u64>);

#[derive(Clone, Debug, PartialEq, Record)]
#[record(name = "visit", version = 3)]
struct Visit {
    user: UserId,
    r#type: String,
    pages: Vec<(u32, Option<String>)>,
    seconds: f64,
}

#[derive(Clone, Debug, PartialEq, Record)]
enum Change {
    Nothing,
    Set(i32, String),
    Add { by: u8, to: UserId },
}

#[derive(Clone, Copy, Debug, PartialEq, Record, Key)]
struct Header<'h> {
    host: &'h str,
    port: u16,
}

#[derive(Clone, Debug, PartialEq, Record)]
struct Event<'a> {
    header: Header<'a>,
    body: &'a [u8],
    pair: (&'a str, u64),
    tags: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Record)]
enum Line<'a> {
    Blank,
    Text(&'a str),
    Framed { header: Header<'a>, checksum: u32 },
}

#[derive(Clone, Copy, Debug, PartialEq, Record, Key)]
enum Side {
    Buy,
    Sell,
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Record, Key)]
#[rustfmt::skip]
struct Wide(u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u16, bool);

fn bytes_of<R: Record>(view: &R::View<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    R::encode(view, &mut bytes);
    bytes
}

/// Asserts that a record can be decoded, that the bytes after it stay, and that a shorter input is
/// refused.
fn assert_comes_back<'a, R: Record>(view: &R::View<'_>, bytes: &'a mut Vec<u8>) -> R::View<'a>
where
    for<'v> R::View<'v>: PartialEq<R::View<'v>>,
{
    *bytes = bytes_of::<R>(view);
    assert!(!bytes.is_empty());
    for end in 0..bytes.len() {
        assert!(R::decode(&mut &bytes[..end]).is_err(), "{end} of {} bytes", bytes.len());
    }
    bytes.push(0xff);
    let mut rest = bytes.as_slice();
    let decoded = R::decode(&mut rest).expect("a record was encoded");
    assert_eq!(rest, [0xff]);
    decoded
}

fn assert_owned<R: Owned + PartialEq>(value: R) {
    assert_eq!(assert_comes_back::<R>(&value, &mut Vec::new()), value);
}

fn visit() -> Visit {
    Visit {
        user: UserId(9),
        r#type: "browser".into(),
        pages: vec![(1, None), (2, Some("über".into()))],
        seconds: 0.5,
    }
}

#[test]
fn a_reused_record_keeps_nothing_of_the_one_before() {
    let short = Visit { r#type: String::new(), pages: vec![(3, Some("a".into()))], ..visit() };
    let long = Visit { r#type: "é".repeat(99), pages: vec![(4, None); 5], ..visit() };
    let mut reused = (visit(), Everything);
    for next in [short.clone(), long, visit(), short].map(|it| (it, Everything)) {
        let mut rest = &bytes_of::<(Visit, Everything)>(&next)[..];
        Visit::decode_into(&mut reused.0, &mut rest).expect("it was encoded");
        Everything::decode_into(&mut reused.1, &mut rest).expect("it was encoded");
        assert_eq!((&reused, rest.len()), (&next, 0));
    }
    assert!(reused.0.r#type.capacity() >= 198);
}

#[test]
fn arrays_and_queues_are_stored_as_lists() {
    assert_owned([7_u32; 60]);
    assert_owned::<[u8; 0]>([]);
    let mut queue = VecDeque::from([1_u8, 2]);
    queue.push_front(0);
    assert_eq!(bytes_of::<VecDeque<u8>>(&queue), [3, 0, 1, 2]);
    assert_owned(queue);
    assert_eq!([type_name::<VecDeque<u8>>(), type_name::<[u8; 2]>()], ["[u8]", "[u8]2"]);
    assert!(<[u8; 3]>::stored_type(&mut StoredType::new("[u8]2")).is_none());
    for mut other_length in [&[1, 9][..], &[3, 9, 9, 9]] {
        assert_eq!(<[u8; 2]>::decode(&mut other_length), Err(Malformed::new("array")));
    }
}

#[test]
fn structs_come_back() {
    assert_owned(UserId(u64::MAX));
    assert_owned(Everything);
    assert_owned(visit());
}

#[test]
fn a_value_in_reverse_order_comes_back() {
    assert_owned(Reverse((7_u8, String::from("a"))));
    assert_eq!(convert::<Reverse<u8>>("Reverse(u8)", &[7]), Some(vec![7]));
    assert_eq!(convert::<Reverse<u8>>("u8", &[7]), None);
}

#[test]
fn maps_and_sets_come_back_and_read_lists() {
    let map = BTreeMap::from([(2_u16, String::from("b")), (1, "a".into())]);
    let set = BTreeSet::from([7_u8, 3]);
    assert_owned(map.clone());
    assert_owned(set.clone());

    let pairs = bytes_of::<Vec<(u16, String)>>(&vec![(1, "a".into()), (2, "b".into())]);
    assert_eq!(bytes_of::<BTreeMap<u16, String>>(&map), pairs);
    assert_eq!(convert::<BTreeMap<u16, String>>("[(u16,str)]", &pairs), Some(pairs));
    assert_eq!(convert::<BTreeSet<u8>>("[u8]", &[2, 3, 7]), Some(bytes_of::<BTreeSet<u8>>(&set)));
    assert_eq!(type_name::<BTreeMap<u16, String>>(), "[(u16,str)]");
}

#[test]
fn enums_come_back() {
    assert_owned(Change::Nothing);
    assert_owned(Change::Set(-1, "x".into()));
    assert_owned(Change::Add { by: 3, to: UserId(4) });
}

#[test]
fn views_come_back_and_borrow_from_the_batch() {
    let header = Header { host: "example.org", port: 80 };
    let event =
        Event { header, body: &[1, 2, 3], pair: ("a", 7), tags: vec!["t".into(), String::new()] };
    let mut bytes = Vec::new();
    let decoded = assert_comes_back::<Event<'static>>(&event, &mut bytes);
    assert_eq!(decoded, event);
    let host = decoded.header.host.as_ptr();
    assert!(bytes.as_ptr_range().contains(&host));

    for line in [Line::Blank, Line::Text("héllo"), Line::Framed { header, checksum: 1 }] {
        assert_eq!(assert_comes_back::<Line<'static>>(&line, &mut Vec::new()), line);
    }
}

#[test]
fn an_encoding_is_that_of_the_fields() {
    assert_eq!(bytes_of::<UserId>(&UserId(5)), bytes_of::<u64>(&5));
    assert_eq!(bytes_of::<Everything>(&Everything), [0]);
    assert_eq!(bytes_of::<Change>(&Change::Nothing), [0]);
    assert_eq!(bytes_of::<Change>(&Change::Add { by: 3, to: UserId(0) })[..2], [2, 3]);
    let header = Header { host: "h", port: 0x0102 };
    assert_eq!(bytes_of::<Header<'static>>(&header), [1, b'h', 2, 1]);
}

#[test]
fn an_unknown_variant_is_refused_by_the_name_of_its_type() {
    assert_eq!(Change::decode(&mut &[3_u8, 0][..]), Err(Malformed::new("Change")));
}

#[test]
fn names_have_the_version_unless_it_is_the_first() {
    assert_eq!(type_name::<UserId>(), "UserId");
    assert_eq!(type_name::<Visit>(), "visit@v3");
    assert_eq!(type_name::<(Event<'static>, Option<UserId>)>(), "(Event,UserId?)");
}

/// Three versions of a type. The last one has its name.
mod click {
    use gear_core::api::Record;

    #[derive(Clone, Copy, Debug, Record)]
    pub(crate) struct ClickV1<'a>(pub(crate) &'a str);

    #[derive(Clone, Copy, Debug, Record)]
    #[record(version = 2, was = ClickV1<'a>)]
    pub(crate) struct ClickV2<'a>(pub(crate) u8, pub(crate) &'a str);

    #[derive(Clone, Copy, Debug, PartialEq, Record)]
    #[record(version = 3, was = ClickV2<'a>)]
    pub(crate) struct Click<'a> {
        pub(crate) page: &'a str,
        pub(crate) version: u8,
    }

    impl<'a> From<ClickV1<'a>> for ClickV2<'a> {
        fn from(before: ClickV1<'a>) -> Self {
            Self(1, before.0)
        }
    }

    impl<'a> From<ClickV2<'a>> for Click<'a> {
        fn from(before: ClickV2<'a>) -> Self {
            Self { page: before.1, version: before.0 + 1 }
        }
    }
}

/// Reads stored bytes as records of the type `R`, if that can read the type of this name.
fn convert<R: Record>(name: &str, mut stored: &[u8]) -> Option<Vec<u8>> {
    let mut converted = Vec::new();
    let conversion = R::stored_type(&mut StoredType::new(name))?;
    conversion.apply(&mut stored, &mut converted).expect("they are of this type");
    assert!(stored.is_empty());
    Some(converted)
}

#[test]
fn each_version_reads_those_before_it_alone_and_inside_of_others() {
    use click::{Click, ClickV1, ClickV2};

    type Clicks = (u8, Click<'static>);
    let (first, second) = ((7, ClickV1("/a")), (7, ClickV2(5, "/a")));
    let converted = [
        convert::<Clicks>("(u8,Click)", &bytes_of::<(u8, ClickV1<'static>)>(&first)),
        convert::<Clicks>("(u8,Click@v2)", &bytes_of::<(u8, ClickV2<'static>)>(&second)),
    ];
    let click = |version| Some(bytes_of::<Clicks>(&(7, Click { page: "/a", version })));
    assert_eq!(converted, [click(2), click(6)]);
    for other in ["(u8,Click@v4)", "(u8,Clock)", "(u16,Click)", "Click"] {
        assert_eq!(convert::<Clicks>(other, &[]), None, "{other}");
    }

    let visits = vec![Some(visit()), None];
    let bytes = bytes_of::<Vec<Option<Visit>>>(&visits);
    assert_eq!(convert::<Vec<Option<Visit>>>("[visit@v3?]", &bytes), Some(bytes));
}

#[test]
fn each_side_of_an_either_reads_its_own_versions() {
    use click::{Click, ClickV1};

    type Before = Either<ClickV1<'static>, u8>;
    type Both = Either<Click<'static>, u8>;
    let left = convert::<Both>("Click|u8", &bytes_of::<Before>(&Either::Left(ClickV1("/a"))));
    let click = Click { page: "/a", version: 2 };
    assert_eq!(left, Some(bytes_of::<Both>(&Either::Left(click))));
    let right = bytes_of::<Before>(&Either::Right(7));
    assert_eq!(convert::<Both>("Click|u8", &right), Some(right.clone()));
    assert_eq!(convert::<Both>("Click|u16", &right), None);
    assert_eq!(convert::<Both>("Click", &right), None);
}

#[test]
fn fields_are_told_with_those_of_their_types() {
    let fields = |write: fn(&mut String)| {
        let mut fields = String::new();
        write(&mut fields);
        fields
    };
    assert_eq!(
        fields(Visit::type_fields),
        "{user:{0:u64},type:str,pages:[(u32,str?)],seconds:f64}"
    );
    assert_eq!(fields(Change::type_fields), "<Nothing{}|Set{0:i32,1:str}|Add{by:u8,to:{0:u64}}>");
    assert_eq!(fields(<(Everything, u8)>::type_fields), "({},u8)");
    assert_eq!(fields(<Either<UserId, u8>>::type_fields), "UserId|u8=<{0:u64}|u8>");
    assert_eq!(fields(<Either<u8, u16>>::type_fields), "u8|u16");
}

fn assert_key<K: Key>(view: &K::View<'_>, other: &K::View<'_>)
where
    for<'v> K::View<'v>: Debug,
{
    let mut arena = KeyArena::default();
    let stored = K::store(view, &mut arena);
    assert_eq!(bytes_of::<K>(&K::load(&stored, &arena)), bytes_of::<K>(view));
    assert!(K::matches(&stored, view, &arena));
    assert!(!K::matches(&stored, other, &arena));
    assert_ne!(K::hash(view, 0), K::hash(other, 0));
}

#[test]
fn keys_come_back_from_a_table() {
    assert_key::<UserId>(&UserId(1), &UserId(2));
    let header = Header { host: "a host with a long name", port: 1 };
    assert_key::<Header<'static>>(&header, &Header { port: 2, ..header });
    assert_key::<Header<'static>>(&header, &Header { host: "another with a long name", ..header });
    assert_key::<Side>(&Side::Buy, &Side::Sell);
    assert_key::<Side>(&Side::Other, &Side::Buy);
    assert_key::<(u64, Side)>(&(1, Side::Sell), &(1, Side::Other));
    assert_key::<Parent>(&Parent(None), &Parent(Some(0)));
    let host = |name: &str| Some(name.to_owned());
    assert_key::<Option<String>>(&None, &host(""));
    assert_key::<Option<String>>(&host("a host with a long name"), &None);
    assert_key::<Option<String>>(&host("a host with a long name"), &host("a host"));
    let wide = Wide(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, true);
    assert_key::<Wide>(&wide, &Wide(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, false));
    assert_key::<Wide>(&wide, &Wide(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 0, 13, true));
}

#[test]
fn a_key_hashes_as_the_tuple_of_its_fields() {
    assert_eq!(UserId::hash(&UserId(5), 0), u64::hash(&5, 0));
    assert_eq!(UserId::hash(&UserId(5), 9), u64::hash(&5, 9));
    let header = Header { host: "h", port: 2 };
    assert_eq!(Header::hash(&header, 0), <(Ref<str>, u16)>::hash(&("h", 2), 0));
    assert_eq!(Everything::hash(&Everything, 4), 4);
    assert_eq!(Side::hash(&Side::Sell, 4), u8::hash(&1, 4));
}
