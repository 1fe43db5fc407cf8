//! What the [random administrator](super::administrator) does.

use gear_tests::process::Dice;

use super::items::COPY;

/// Enough for back-pressure in the snapshot.
pub(super) const ROWS: u64 = 6_000;
/// Rows up to this id are never deleted, so the rows that refer to their copies must stay.
pub(super) const LASTING: u64 = 20;
pub(super) const LOW: &str = "CREATE TABLE low PARTITION OF second FOR VALUES FROM (0) TO (3000)";

pub(super) enum Action {
    Sql(String),
    Wait(u64),
    Kill,
    /// Kills the job as soon as it has got some changes of a second read.
    KillInResync,
    /// Drops the slot and writes, while the job is stopped.
    DropSlot,
    Crash,
    /// The server begins a new timeline, as a promoted standby does.
    Promote,
    /// The server goes back to a copy of its disk, while the job is stopped.
    Restore,
    /// Another program appends to the table of Iceberg, and expires its snapshots.
    Meddle,
    /// The catalog carries out the next commit, and its answer is lost.
    LoseAnswer,
    /// The copy goes back to a backup.
    RestoreCopy,
    /// The second copy is dropped and created again.
    RecreateCopy,
    /// The copy in Iceberg loses its last commit.
    RollBack,
    /// The job goes back to earlier state, as to a savepoint.
    OlderState,
}

fn harmless(dice: &mut Dice, has_lake: bool) -> Action {
    let table = ["items", "second"][dice.below(2) as usize];
    let (id, other) = (LASTING + 1 + dice.below(ROWS - LASTING), ROWS + dice.below(1 << 40));
    let (one, two) = (1 + dice.below(LASTING), id);
    Action::Sql(match dice.below(if has_lake { 34 } else { 28 }) {
        0..3 => format!("UPDATE {table} SET user_id = user_id + 1 WHERE id % 50 = {}", id % 50),
        3 => format!("DELETE FROM {table} WHERE id BETWEEN {id} AND {id} + 30"),
        4 => format!(
            "INSERT INTO {table} (id, name, user_id)
             SELECT i, i, 0 FROM generate_series({other}, {other} + 99) i"
        ),
        5 => format!("UPDATE {table} SET id = {other} WHERE id = {id}"),
        6..9 => format!(
            "DO $$ DECLARE a text := (SELECT name FROM items WHERE id = {one});
               b text := (SELECT name FROM items WHERE id = {two}); BEGIN
               UPDATE items SET name = NULL WHERE id = {one};
               UPDATE items SET name = a WHERE id = {two};
               UPDATE items SET name = b WHERE id = {one}; END $$"
        ),
        9 => format!("VACUUM FULL {table}"),
        10..13 => format!("ALTER TABLE {table} ADD c{other} float DEFAULT random()"),
        // A second time, it would leave the same catalog with `VACUUM FULL` as `USING` does.
        13 => format!(
            "SELECT 'ALTER TABLE {table} ALTER user_id TYPE bigint' FROM pg_attribute
             WHERE (attrelid, attname, atttypid) = ('{table}'::regclass, 'user_id', 'int'::regtype)
             \\gexec"
        ),
        14 => format!("ALTER TABLE {table} ALTER user_id SET DEFAULT {id}"),
        15 => format!("BEGIN; LOCK {COPY}; SELECT pg_sleep(0.4); COMMIT"),
        16 => "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
               WHERE application_name ~ '^gear'"
            .into(),
        17..22 => return Action::Wait(dice.below(600)),
        22..26 => return Action::Kill,
        26 => return Action::Crash,
        27 => return Action::Promote,
        28..30 => return Action::Meddle,
        _ => return Action::LoseAnswer,
    })
}

/// An action that the job cannot follow, and what the job has to say then.
fn harmful(dice: &mut Dice) -> (Action, &'static [&'static str]) {
    let (sql, says): (&str, &[&str]) = match dice.below(8) {
        0 => (
            "ALTER TABLE items ADD next bigint; UPDATE items SET next = user_id + 1; BEGIN;
             ALTER TABLE items DROP user_id; ALTER TABLE items RENAME next TO user_id; COMMIT",
            &["`user_id`"],
        ),
        1 => ("ALTER TABLE items ALTER user_id TYPE bigint USING user_id + 1", &["USING"]),
        2 => (
            "BEGIN; ALTER TABLE items RENAME user_id TO x; UPDATE items SET x = x + 1;
             ALTER TABLE items RENAME x TO user_id; COMMIT",
            &["`user_id`"],
        ),
        3 => ("TRUNCATE second", &["`.ignore_truncate()`"]),
        4 => (
            "ALTER PUBLICATION PUB DROP TABLE second; UPDATE second SET user_id = -1;
             ALTER PUBLICATION PUB ADD TABLE second",
            &["publication"],
        ),
        5 => ("UPDATE items SET user_id = -99 WHERE id % 7 = 0 AND id < 99", &["check constraint"]),
        _ => return (Action::Restore, &["backup that lacks changes", "has lost rows"]),
    };
    (Action::Sql(sql.into()), says)
}

/// Actions that send no changes, for kept tables. `second` has the partitions `low` and `high`.
fn unseen(dice: &mut Dice) -> Vec<Action> {
    let (table, id) = (["items", "second"][dice.below(2) as usize], dice.below(1 << 40));
    let fill = "INSERT INTO second (id, user_id) SELECT i, 1 FROM generate_series(1, 900) i";
    let sql = match dice.below(10) {
        0 => format!(
            "ALTER TABLE {table} ADD next bigint; UPDATE {table} SET next = user_id + 1;
             ALTER TABLE {table} DROP user_id; ALTER TABLE {table} RENAME next TO user_id"
        ),
        1 | 2 => format!("ALTER TABLE {table} ALTER user_id TYPE bigint USING user_id + 1"),
        3 => format!(
            "ALTER TABLE {table} RENAME user_id TO x; UPDATE {table} SET x = x + 1;
             ALTER TABLE {table} RENAME x TO user_id"
        ),
        4 => format!("TRUNCATE {}; {fill}", ["second", "low"][dice.below(2) as usize]),
        5 => format!("DROP TABLE low; {LOW}; {fill}"),
        6 => "ALTER TABLE second DETACH PARTITION high; UPDATE high SET user_id = user_id + 1;
              ALTER TABLE second ATTACH PARTITION high DEFAULT"
            .into(),
        7 => format!(
            "ALTER PUBLICATION PUB DROP TABLE {table}; DELETE FROM {table} WHERE id % 99 = 77;
             UPDATE {table} SET user_id = user_id + 1; ALTER PUBLICATION PUB ADD TABLE {table}"
        ),
        8 => format!(
            "CREATE TABLE t{id} (LIKE items INCLUDING ALL); ALTER PUBLICATION PUB ADD TABLE t{id};
             INSERT INTO t{id} SELECT id, name FROM items WHERE id % 99 <> 88;
             UPDATE t{id} SET user_id = {}; DROP TABLE items; ALTER TABLE t{id} RENAME TO items",
            id % 99
        ),
        _ => return vec![Action::DropSlot, Action::KillInResync],
    };
    let kill = (dice.below(2) == 0).then_some(Action::KillInResync);
    [Action::Sql(sql)].into_iter().chain(kill).collect()
}

/// An action after which a target is not as the job has left it, and what the job has to say then.
fn on_target(dice: &mut Dice, has_lake: bool) -> (Action, &'static [&'static str]) {
    match dice.below(if has_lake { 6 } else { 3 }) {
        0 => (Action::RestoreCopy, &["has lost rows"]),
        1 => (Action::RecreateCopy, &["dropped and created again"]),
        2 => (Action::OlderState, &["is ahead of the job", "older than the slot"]),
        _ => (Action::RollBack, &["was rolled back"]),
    }
}

pub(super) struct Schedule {
    pub(super) actions: Vec<Action>,
    /// The job says one of these unless its copies are right.
    pub(super) reasons: &'static [&'static str],
    pub(super) has_lake: bool,
    /// Microseconds for each record.
    pub(super) cost: u64,
}

impl Schedule {
    pub(super) fn of(seed: u64, is_kept: bool) -> Self {
        let mut dice = Dice::of(seed);
        let (has_lake, cost) = (seed % 10 == 3, dice.below(3).min(1) * 150);
        let mut actions: Vec<_> =
            (0..6 + dice.below(10)).map(|_| harmless(&mut dice, has_lake)).collect();
        let mut reasons: &[&str] = &[];
        if is_kept {
            let mut has_lost_slot = false;
            for _ in 0..1 + dice.below(3) {
                let (more, at) = (unseen(&mut dice), dice.below(actions.len() as u64) as usize);
                // A second loss may come during the second read, which stops the job.
                if !matches!(more[0], Action::DropSlot)
                    || !std::mem::replace(&mut has_lost_slot, true)
                {
                    actions.splice(at..at, more);
                }
            }
        } else if dice.below(5) < 2 {
            let harm;
            (harm, reasons) = harmful(&mut dice);
            actions.insert(dice.below(actions.len() as u64) as usize, harm);
        }
        if reasons.is_empty() && dice.below(if has_lake { 3 } else { 5 }) < 2 {
            let harm;
            (harm, reasons) = on_target(&mut dice, has_lake);
            actions.insert(dice.below(actions.len() as u64) as usize, harm);
        }
        Self { actions, reasons, has_lake, cost }
    }
}
