//! The keeper without a server. A seed draws a history, and the task goes back to an epoch at any
//! step. Each old row must be the one that the job got last, and the copy must end as the table.

use std::task::Poll;

use gear_connectors::kit::{self, Failure, KitReader, Output, Reader};
use gear_core::api::files::NoFiles;
use gear_core::api::source::{Advance, Partition, Source, SourceConnector, SourceContext};
use gear_core::dataplane::flow::state::SourceState;
use gear_core::time::{EventTime, Time, WallTime};
use proptest::prelude::*;

use super::*;
use crate::Change;
use crate::copy::TextRow;
use crate::error::Result;
use crate::source::position::{Position, PositionOrigin};
use crate::source::row::ABSENT;
use crate::source::slot::ReplicationSlot;
use crate::source::{Changes, SourceTable};

/// A number above 255 does not decode. Messages leave the second value out unless it changes.
type Table = BTreeMap<u8, (u16, u8)>;
type Out = Change<(u8, (u8, u8))>;

#[derive(Deserialize)]
struct Row {
    id: u8,
    n: u8,
    large: u8,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Write(u8, u16, Option<u8>),
    Delete(u8),
    Move(u8, u8),
    Truncate,
    /// A change that sends no message. The source hears of it at the next `Notice`.
    Unseen(u8, Option<(u16, u8)>),
    Notice,
    /// A resync may take this many steps.
    Turn(u16),
    /// The same without consent.
    CarefulTurn(u16),
}

fn action() -> impl Strategy<Value = Action> {
    let (id, n, large) = (|| 0..8_u8, || 200..270_u16, any::<u8>);
    prop_oneof![
        12 => (id(), n(), prop::option::weighted(0.2, large()))
            .prop_map(|(id, n, large)| Action::Write(id, n, large)),
        2 => id().prop_map(Action::Delete),
        5 => (id(), id()).prop_map(|(from, to)| Action::Move(from, to)),
        1 => Just(Action::Truncate),
        3 => (id(), prop::option::of((n(), large()))).prop_map(|(id, row)| Action::Unseen(id, row)),
        2 => Just(Action::Notice),
        8 => prop_oneof![1..4_u16, 100..262_u16].prop_map(Action::Turn),
    ]
}

fn sent(id: u8, n: u16, large: Option<u8>) -> TextRow<'static> {
    let text = |value: u16| Some(value.to_string().into());
    vec![text(id.into()), text(n), large.map_or(ABSENT, |it| text(it.into()))]
}

/// Changes the table, and returns what the stream says about that.
fn perform(
    action: Action,
    table: &mut Table,
) -> Vec<(Change<TextRow<'static>>, Option<KeyChange<'static>>)> {
    let key = |id| sent(id, 0, None);
    match action {
        Action::Write(id, n, large) => {
            let before = table.get(&id).map(|it| it.1);
            table.insert(id, (n, large.or(before).unwrap_or(id)));
            let update = |_| Change::Update { old: None, new: sent(id, n, large) };
            return vec![(
                before.map_or(Change::Insert(sent(id, n, Some(table[&id].1))), update),
                None,
            )];
        }
        Action::Delete(id) if table.remove(&id).is_some() => {
            return vec![(Change::Delete(key(id)), None)];
        }
        Action::Move(from, to)
            if !table.contains_key(&to)
                && let Some(row) = table.remove(&from) =>
        {
            table.insert(to, row);
            let insert = (Change::Insert(sent(to, row.0, None)), Some(KeyChange::From(key(from))));
            return vec![(Change::Delete(key(from)), Some(KeyChange::Away)), insert];
        }
        Action::Truncate => table.clear(),
        Action::Unseen(id, Some(row)) => _ = table.insert(id, row),
        Action::Unseen(id, None) => _ = table.remove(&id),
        _ => {}
    }
    Vec::new()
}

fn wanted<T: serde::de::DeserializeOwned + 'static>(
    fields: fn(T) -> (u8, (u8, u8)),
) -> SourceTable<Out> {
    let changes: Changes<Out> = crate::connect("postgres://nowhere").changes("");
    changes.table("t", move |it: Change<T>, _| it.map(fields)).tables.remove(0)
}

fn first_position() -> Position {
    let tables = Arc::new(vec![KeptTable { name: "t".into(), id: 1, ..KeptTable::default() }]);
    let kept = Arc::new(KeptTables {
        tables,
        ids: 1,
        counts_after: Some(Lsn(0)),
        ..KeptTables::default()
    });
    Position { kept, ..Position::new(Lsn(0), PositionOrigin::default()) }
}

fn layout(position: &mut Position, wanted: &SourceTable<Out>, names: &[&str]) -> KeptLayout {
    let sent: Vec<_> =
        names.iter().map(|it| SentColumn { name: (*it).into(), ..SentColumn::default() }).collect();
    let unique = UniqueColumns { columns: vec![("n".into(), false)], is_deferrable: true };
    KeptLayout::new(&mut position.kept, wanted, &sent, vec![0], &[unique])
}

struct History(Vec<Action>);

impl RowKeeper<'_, History> {
    async fn resync_step(&mut self, table: &Table, has_consent: bool) -> Result<()> {
        let Some(index) = self.position.kept.next_stale() else { return Ok(()) };
        if self.phase().is_none() {
            self.position.kept.begin_resync(index);
            self.position.kept.table_mut(index).has_consent = has_consent;
        }
        let after = self.position.kept.resync_mut().key.as_deref().and_then(|it| it.parse().ok());
        let next = table.iter().find(|(id, _)| Some(**id) > after);
        match (self.phase(), next.map(|(id, row)| (sent(*id, row.0, Some(row.1)), id.to_string())))
        {
            (Some(ResyncPhase::Mark), Some((row, key))) => self.mark(&row, key.into()).await,
            (Some(ResyncPhase::Compare), Some((row, key))) => {
                self.compare(&row, key.into(), &[]).await
            }
            _ => self.continue_resync(true, false).await,
        }
    }

    async fn play(&mut self, actions: &[Action]) -> Result<()> {
        let (mut table, mut has_unseen) = (Table::new(), false);
        for (lsn, action) in (1..).map(Lsn).zip(actions) {
            let changes = perform(*action, &mut table);
            let is_sign = matches!(action, Action::Notice) && std::mem::take(&mut has_unseen);
            has_unseen |= matches!(action, Action::Unseen(..));
            if lsn <= self.position.lsn {
                continue;
            }
            for (half, (change, moved)) in (1..).zip(changes) {
                if (lsn, half) > self.position.open {
                    self.apply(&change, moved.as_ref(), (lsn, half), &[]).await?;
                }
            }
            match action {
                Action::Truncate => _ = self.truncate().await?,
                Action::Turn(steps) | Action::CarefulTurn(steps) => {
                    for _ in 0..*steps {
                        self.resync_step(&table, matches!(action, Action::Turn(_))).await?;
                    }
                }
                _ if is_sign => self.position.kept.set_stale("t", "", self.out.reporter()),
                _ => {}
            }
            self.position.lsn = lsn;
            self.out.advance(self.position.clone()).await;
        }
        Ok(())
    }
}

impl Reader for History {
    type Out = Out;
    type Position = Position;

    fn keeps_state(&self) -> bool {
        true
    }

    async fn read(
        &self,
        _: &str,
        after: Option<Position>,
        out: &mut Output<Self>,
    ) -> Result<(), Failure> {
        let (position, wanted) = (
            &mut after.unwrap_or_else(first_position),
            &wanted(|it: Row| (it.id, (it.n, it.large))),
        );
        let (layout, buffers) =
            (&layout(position, wanted, &["id", "n", "large"]), &mut RowBuffers::default());
        let mut keeper = RowKeeper { wanted, layout, position, out, buffers, at: 0 };
        keeper.repeat_rows().await;
        keeper.play(&self.0).await.map_err(|it| it.failure(false))
    }
}

/// Copies the state of a task that has crashed right after an epoch.
fn copy_state(from: &mut KitReader<History>, to: &mut KitReader<History>) {
    let (mut next, to) = (Some(0), SourceState::of_mut(to).expect("it has state"));
    while let Some(Poll::Ready(page)) =
        next.and_then(|it| Some(SourceState::of_mut(from)?.page(it)))
    {
        for (key, value) in &page.entries {
            assert!(to.set(SourceState::hash(key), key, Some(value)).is_ready());
        }
        next = page.next;
    }
}

/// What a job has at the end of a history.
#[derive(Default)]
struct Outcome {
    copy: BTreeMap<u8, (u8, u8)>,
    /// A copy whose key is `n`.
    by_number: BTreeMap<u8, u8>,
    error: Option<String>,
    resyncs: usize,
}

/// Checks each old row. The task crashes after a record if the next two bits of `crashes` are 0.
fn run(actions: Vec<Action>, mut crashes: u64) -> Outcome {
    let (source, mut outcome) = (kit::source(History(actions)), Outcome::default());
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut NoFiles };
    let mut task = source.source();
    task.keyed_state_mut();
    task.open(&[Partition::new("all")], cx).expect("it opens");
    loop {
        let advance = task.advance(cx);
        let warnings = std::iter::from_fn(|| task.notice());
        outcome.resyncs += warnings.filter(|it| it.contains("was read again")).count();
        match advance {
            Ok(Advance::End) => return outcome,
            Ok(Advance::Record) => {
                let change = task.current().1;
                assert_eq!(outcome.copy.remove(&change.row().0), change.before().map(|it| it.1));
                outcome.copy.extend(change.after().copied());
                change.before().inspect(|(_, (n, _))| _ = outcome.by_number.remove(n));
                outcome.by_number.extend(change.after().map(|(id, (n, _))| (*n, *id)));
            }
            Ok(_) => continue,
            Err(error) => return Outcome { error: Some(error), ..outcome },
        }
        crashes = crashes.rotate_left(1);
        if crashes & 3 == 0 {
            let mut old = std::mem::replace(&mut task, source.source());
            copy_state(&mut old, &mut task);
            task.open(&old.positions(), cx).expect("it opens");
        }
    }
}

proptest! {
    #[test]
    fn each_old_row_is_the_last_one_and_the_copy_ends_as_the_table(
        mut actions in prop::collection::vec(action(), 0..60),
        crashes: u64,
    ) {
        actions.extend([Action::Notice, Action::Turn(1_000)]);
        let mut table = Table::new();
        actions.iter().for_each(|action| _ = perform(*action, &mut table));
        let good = table.iter().filter_map(|(id, it)| Some((*id, (it.0.try_into().ok()?, it.1))));
        let Outcome { copy, error, by_number, .. } = run(actions, crashes);
        prop_assert!(copy.values().all(|(n, _)| by_number.contains_key(n)));
        prop_assert!(by_number.iter().all(|(n, id)| copy[id].0 == *n));
        prop_assert_eq!((copy, error), (good.collect::<BTreeMap<_, _>>(), None));
    }
}

/// Gives eight rows this number, without a message.
fn migration(n: u16) -> Vec<Action> {
    (0..8).map(|id| Action::Unseen(id, Some((n, n as u8)))).chain([Action::Notice]).collect()
}

#[test]
fn a_migration_that_spoils_all_rows_stops_the_job_in_each_phase_of_a_resync() {
    // The sweep takes 256 steps.
    for (steps, rows_left) in [(0, 8), (7, 7), (100, 8), (266, 8)] {
        let turn = |steps| vec![Action::CarefulTurn(steps)];
        let actions =
            [migration(1), turn(999), migration(2), turn(steps), migration(300), turn(999)];
        let Outcome { copy, error, .. } = run(actions.concat(), u64::MAX);
        assert_eq!(copy.len(), rows_left, "{steps}");
        assert!(error.unwrap().contains("of the 8 rows"), "{steps}");
    }
}

#[test]
fn resyncs_end_although_a_row_with_a_large_value_keeps_changing_its_key() {
    let moves = [Action::Move(3, 9), Action::Move(9, 3), Action::Turn(1)].repeat(1_500);
    let actions = [migration(1), vec![Action::Turn(999)], migration(2), moves];
    let Outcome { copy, resyncs, .. } = run(actions.concat(), u64::MAX);
    assert_eq!((copy, resyncs), ((0..8).map(|id| (id, (2, 2))).collect(), 3));
}

#[test]
fn a_resync_that_has_to_wait_backs_off_and_repeats_its_warning() {
    let mut turns = ResyncTurns::default();
    let (pauses, warns): (Vec<_>, Vec<_>) = (0..60).map(|_| turns.back_off()).unzip();
    assert_eq!([0, 1, 2, 3, 59].map(|it| pauses[it].as_secs()), [2, 4, 8, 16, 16]);
    assert_eq!((0..60).filter(|it| warns[*it]).collect::<Vec<_>>(), [1, 25, 49]);
}

#[test]
fn only_a_slot_that_is_lost_for_the_first_time_heals_without_consent() {
    use SlotState::{Intact, Lost, Replaced};
    let at = |lsn, is_lost: bool| {
        Some(ReplicationSlot {
            confirmed: Lsn(lsn),
            kept_bytes: 0,
            invalidation: is_lost.then_some(""),
        })
    };
    for (state, slot, keeps_all, heals) in [
        (Intact, None, true, true),
        (Intact, at(5, true), true, true),
        (Intact, None, false, false),
        (Intact, at(6, false), true, false),
        (Lost, at(6, false), false, true),
        (Replaced, None, true, false),
    ] {
        let kept = KeptTables { slot: state, ..KeptTables::clone(&first_position().kept) };
        let gap = |slot, label| kept.gap_of_slot(slot, Lsn(5), keeps_all, label).ok();
        assert_eq!(gap(slot, None).map(|it| it.is_some()), heals.then_some(true), "{slot:?}");
        assert!(gap(slot, Some("new")).flatten().is_some());
        assert_eq!(gap(at(5, false), None), Some(None));
    }
}

#[test]
fn a_stored_row_is_an_old_row_for_a_type_with_other_fields() {
    #[derive(Debug, PartialEq, Deserialize)]
    enum Mood {
        Sad,
        Glad,
    }
    #[derive(Debug, PartialEq, Deserialize)]
    struct Later {
        #[serde(alias = "id")]
        key: u8,
        n: Option<bool>,
        cents: i64,
        text: String,
        mood: Mood,
        at: EventTime,
        address: std::net::Ipv4Addr,
    }
    let (position, later) = (&mut first_position(), &wanted(|_: Later| Default::default()));
    layout(position, &wanted(|_: Row| Default::default()), &["id", "n", "large"]);
    let layout = layout(position, later, &["key", "n", "cents", "text", "mood", "at", "address"]);
    let old = layout.decode(b"\x00\x01\x00\x03\x01\x017\x01\x0242\x00").unwrap();
    let new = ["7", "t", "5", "a", "Glad", "2026-01-01", "1.2.3.4"].map(|it| Some(it.into()));
    let fitted = layout.fitted(&old.values, &layout.merge(&new, &[]), later).unwrap();
    let (text, at, address) = (String::new(), EventTime(0), [1, 2, 3, 4].into());
    let zeros = Later { key: 7, n: None, cents: 0, text, mood: Mood::Sad, at, address };
    assert_eq!(layout.row(&fitted).decode(), Ok(zeros));
}

#[test]
fn a_position_in_a_resync_keeps_its_encoding() {
    let mut position = first_position();
    layout(&mut position, &wanted(|_: Row| Default::default()), &["n"]);
    position.kept.begin_resync(0);
    (position.at, position.kept.resync_mut().phase) = (0, ResyncPhase::Sweep(9));
    let stored = b"\0\0\0\0\0\0\0\0\x01\0\x01\x01\x01t\x01\0\x01\x01n\0\0\0\0\x01\0\0\0\
        \x01\0\x01\0\0\0\x01\x01\x01\x09\0\0\0\0\0\0\0";
    assert_eq!(postcard::to_vec(&position).unwrap(), stored);
    assert_eq!(postcard::from_bytes::<Position>(stored).unwrap().kept, position.kept);
}
