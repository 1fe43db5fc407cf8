//! An app as its user declares it, with `gear-node apply`.
//!
//! A declaration has the options of a submission. What it leaves out gets its default, so an
//! earlier `scale` or `update` is undone. The exceptions are defaults that follow from the machines
//! or from the load: they stay, or the same declaration could change the app each time.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::request::inherited;
use super::{ChangeRequest, Versions};
use crate::common::collect::CollectMap;
use crate::common::dag::Graph;
use crate::protocol::control::{AppOutcome, AppSpec, AppStatus, DesiredState, JobArguments};

/// What a user declares.
#[derive(Clone, Debug, Default)]
pub struct Declaration {
    /// The app that would be submitted, with the arguments of [`Self::arguments`].
    pub spec: AppSpec,
    /// True if the user has given the number of executors.
    pub sets_executors: bool,
    /// True if the user has given the memory of an executor.
    pub sets_memory: bool,
}

/// The next step that brings an app to its declared version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reconciliation {
    /// The app is as declared.
    Nothing,
    /// Another change of the app has to end first.
    Wait,
    /// This request changes the app, and each line has one difference in words.
    Change(DeclaredChange, ChangeRequest, Vec<String>),
}

/// What a declaration does to an app that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeclaredChange {
    /// The app has ended, and continues from its state.
    Resume,
    /// The app gets another program, or other arguments or options.
    Update,
    /// The app only gets other numbers of tasks or executors.
    Scale,
}

/// In what a declared version differs from the present one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct VersionDiff {
    /// Each difference in words; empty if the app is as declared.
    lines: Vec<String>,
    /// True if more differs than the numbers of tasks and executors.
    is_update: bool,
}

impl Declaration {
    /// The declared arguments, with the parallelism of the present version unless they set it.
    #[must_use]
    pub fn arguments(declared: &[String], present: &AppSpec) -> Vec<String> {
        let present = JobArguments::parse(&present.arguments);
        JobArguments::parse(declared).or_parallelism_of(present).into_words()
    }

    /// The version that is to run in place of the present one.
    #[must_use]
    pub fn version(&self, present: &AppSpec) -> AppSpec {
        let (present, mut next) = (inherited(present), self.spec.clone());
        let parallelism = |of: &AppSpec| JobArguments::parse(&of.arguments).parallelism();
        if let Some(range) = next.range() {
            next = next.resized(present.executors, Some(range));
        } else if !self.sets_executors && parallelism(&next) == parallelism(&present) {
            next.executors = present.executors;
        }
        if !self.sets_memory && next.executor.slots == present.executor.slots {
            next.executor = present.executor;
        }
        let AppSpec { name, app_master, state, from, .. } = present;
        AppSpec { name, app_master, state, from, ..next }
    }
}

impl Reconciliation {
    /// Decides how `app`, one of `all` apps, becomes the version `next`. `graphs` are those of the
    /// present and of the next job, if both are known.
    #[must_use]
    #[inline]
    pub fn of(
        app: &AppStatus,
        all: &[AppStatus],
        next: AppSpec,
        graphs: Option<(&Graph, &Graph)>,
    ) -> Self {
        let VersionDiff { lines, is_update } = VersionDiff::between(&app.spec, &next);
        // A scale in place leaves other arguments than were declared, so the graphs decide.
        let in_place = graphs.filter(|_| !is_update && keeps_size(&app.spec, &next));
        let tasks = in_place.map(|(old, new)| {
            let changed = new.processors.iter().filter(|it| {
                let before = old.find(&it.uid).and_then(|id| old.processor(id));
                before.is_none_or(|before| before.parallelism != it.parallelism)
            });
            changed.map(|it| (it.uid.clone(), it.parallelism)).collect_map()
        });
        let is_same = lines.is_empty() || tasks.as_ref().is_some_and(|it| it.is_empty());
        let change = match (&app.outcome, app.wish) {
            (None, DesiredState::Run) if is_same => return Self::Nothing,
            // Its size means nothing any more.
            (Some(AppOutcome::Finished), _) if !is_update => return Self::Nothing,
            _ if Versions::of(app, all).is_changing() => return Self::Wait,
            (Some(_), _) => DeclaredChange::Resume,
            (None, _) if is_update => DeclaredChange::Update,
            (None, _) => DeclaredChange::Scale,
        };
        let request = match tasks.filter(|_| change == DeclaredChange::Scale) {
            Some(tasks) => ChangeRequest::Scale { tasks, executors: None },
            None => ChangeRequest::Declared(Box::new(next)),
        };
        Self::Change(change, request, lines)
    }
}

/// True if the executors and `--parallelism` stay, which only another version can change.
fn keeps_size(present: &AppSpec, next: &AppSpec) -> bool {
    let size = |of: &AppSpec| (of.executors, JobArguments::parse(&of.arguments).parallelism());
    let present = inherited(present);
    present.range().is_none() && next.range().is_none() && size(&present) == size(next)
}

impl VersionDiff {
    /// Compares the present version with the next one. Consents such as `--drop-state` do not
    /// count, because they only allow a change.
    fn between(present: &AppSpec, next: &AppSpec) -> Self {
        let (present, next) = (inherited(present), inherited(next));
        let mut found = Self::default();
        if present.binary != next.binary {
            found.lines.push("another program".into());
        }
        let mut compare = |what: &str, of: fn(&AppSpec) -> String| {
            let (old, new) = (of(&present), of(&next));
            let shown = |text: String| if text.is_empty() { "none".into() } else { text };
            if old != new {
                found.lines.push(format!("{what}: {} -> {}", shown(old), shown(new)));
            }
            found.lines.len()
        };
        compare("arguments", |it| words(JobArguments::parse(&it.arguments).without_size()));
        compare("slots", |it| it.executor.slots.to_string());
        compare("bytes of memory", |it| it.executor.memory.to_string());
        compare("labels", |it| {
            words(it.labels.iter().map(|(key, value)| format!("{key}={value}")).collect())
        });
        compare("strategy", |it| it.strategy.clone());
        let updates = compare("priority", |it| it.priority.to_string());
        compare("tasks", |it| words(JobArguments::parse(&it.arguments).numbers_of_tasks()));
        compare("executors", |it| {
            it.range().map_or_else(|| it.executors.to_string(), |range| range.to_string())
        });
        Self { is_update: updates > 0, ..found }
    }
}

/// Words as a shell takes them, so that two lists have the same text only if they are the same.
fn words(all: Vec<String>) -> String {
    let quoted = all.iter().map(|word| crate::request::ShellWord(word).to_string());
    quoted.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::dag::{Kind, Processor};
    use crate::id::AppId;
    use crate::protocol::control::Resources;

    fn spec(arguments: &str, executors: u32, memory: u64) -> AppSpec {
        let arguments = arguments.split(' ').map(String::from).collect();
        let executor = Resources { slots: 1, memory };
        AppSpec { arguments, executors, executor, ..AppSpec::default() }
    }

    /// What changes if a node with other defaults gets this declaration.
    fn changes(present: &AppSpec, arguments: &str, executors: Option<u32>) -> (String, bool) {
        let mut spec = spec(arguments, executors.unwrap_or(7), 999);
        spec.arguments = Declaration::arguments(&spec.arguments, present);
        let declared =
            Declaration { spec, sets_executors: executors.is_some(), sets_memory: false };
        let next = declared.version(present);
        assert_eq!(VersionDiff::between(&next, &declared.version(&next)), VersionDiff::default());
        let VersionDiff { lines, is_update } = VersionDiff::between(present, &next);
        (lines.join("; "), is_update)
    }

    #[test]
    fn defaults_of_other_machines_and_consents_change_nothing() {
        let present = spec("--parallelism=4 --fast --drop-state", 2, 100);
        for same in ["--fast", "--fast --parallelism 4", "--fall-back --fast"] {
            assert_eq!(changes(&present, same, None), (String::new(), false), "{same}");
        }
    }

    #[test]
    fn what_is_declared_replaces_what_commands_have_set() {
        let present = spec("--parallelism=4 --parallelism-of=count=8 --fast", 2, 100);
        let scaled = |lines: &str| (String::from(lines), false);
        assert_eq!(changes(&present, "--fast", None), scaled("tasks: 4 count=8 -> 4"));
        let same = "--fast --parallelism-of count=8";
        assert_eq!(changes(&present, same, Some(3)), scaled("executors: 2 -> 3"));
        let more = changes(&present, "--fast --parallelism 7", None);
        assert_eq!(more, scaled("tasks: 4 count=8 -> 7; executors: 2 -> 7"));
        let other = changes(&present, "--parallelism-of=count=8 --slow", None);
        assert_eq!(other, ("arguments: --fast -> --slow".into(), true));
    }

    fn running(arguments: &str) -> AppStatus {
        let (app, name, term, committed, executors, waiting) = Default::default();
        let (spec, wish) = (spec(arguments, 2, 100), DesiredState::Run);
        let (outcome, app_master, restarts) = (None, None, 0);
        AppStatus {
            is_on_probation: false,
            is_in_trouble: false,
            app,
            name,
            term,
            wish,
            outcome,
            committed,
            executors,
            waiting,
            spec,
            app_master,
            restarts,
        }
    }

    /// What becomes of an app whose operator `count` has and is to have these numbers of tasks.
    fn step(app: &AppStatus, all: &[AppStatus], arguments: &str, tasks: [u32; 2]) -> String {
        let [old, new] = tasks.map(|parallelism| {
            let (uid, kind) = ("count".into(), Kind::Operator);
            let (operators, inputs, outputs) = Default::default();
            let count = Processor { uid, kind, operators, parallelism, inputs, outputs };
            Graph { processors: alloc::vec![count], ..Graph::default() }
        });
        match Reconciliation::of(app, all, spec(arguments, 2, 100), Some((&old, &new))) {
            Reconciliation::Nothing => "nothing".into(),
            Reconciliation::Wait => "wait".into(),
            Reconciliation::Change(_, ChangeRequest::Scale { tasks, .. }, _) => {
                format!("{} in place", tasks["count"])
            }
            Reconciliation::Change(change, ..) => format!("{change:?}"),
        }
    }

    #[test]
    fn single_operators_are_scaled_in_place_and_only_once() {
        let app = running("--parallelism=4 --parallelism-of=count=4");
        let step = |arguments, tasks| step(&app, core::slice::from_ref(&app), arguments, tasks);
        assert_eq!(step("--parallelism=4", [4, 4]), "nothing");
        assert_eq!(step("--parallelism=4 --parallelism-of=count=8", [4, 8]), "8 in place");
        assert_eq!(step("--parallelism=8", [4, 8]), "Scale");
        assert_eq!(step("--parallelism=4 --parallelism-of=count=8 --fast", [4, 8]), "Update");
    }

    #[test]
    fn an_app_that_ends_is_waited_for_and_then_resumed_unless_it_has_finished() {
        let app = |wish, outcome| AppStatus { wish, outcome, ..running("--fast") };
        let alone = |app: AppStatus| step(&app, core::slice::from_ref(&app), "--fast", [4, 4]);
        assert_eq!(alone(app(DesiredState::Stop, None)), "wait");
        assert_eq!(alone(app(DesiredState::Stop, Some(AppOutcome::Stopped))), "Resume");
        assert_eq!(alone(app(DesiredState::Run, Some(AppOutcome::Finished))), "nothing");
        let both = [
            app(DesiredState::Run, None),
            AppStatus { app: AppId(9), ..app(DesiredState::Run, None) },
        ];
        assert_eq!(step(&both[1], &both, "--slow", [4, 4]), "wait");
        assert_eq!(step(&both[1], &both, "--fast", [4, 4]), "nothing");
    }

    #[test]
    fn an_app_with_a_range_keeps_the_size_that_it_has_chosen() {
        let present = spec("--parallelism=5 --autoscale-executors=2..8 --fast", 5, 100);
        let (same, _) =
            changes(&present, "--autoscale-executors=2..8 --parallelism 2 --fast", None);
        assert_eq!(same, "");
        let (fixed, _) = changes(&present, "--fast", Some(5));
        assert_eq!(fixed, "tasks: none -> 5; executors: 2..8 -> 5");
    }
}
