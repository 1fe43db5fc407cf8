//! Shows that the simulator finds a bug that was put into the code.

use std::io::Write as _;
use std::ops::Range;

use gear_sim::report::{Options, Report};
use gear_sim::scenario;
use gear_sim::seeded::{Bug, with};
use gear_sim::sweep::{Limits, sweep};

/// The rule `output`, by the words with which it reports a row.
pub(crate) const OUTPUT: &str = "lost:|phantom:|duplicate:|sum:|conservation:";

/// Creates a test for each bug, with the seed that is known to find it, and the rule it breaks.
macro_rules! bugs {
    ($fault:path, $found:ident; $($test:ident: $name:ident, $known:expr, $rule:expr;)+) => {
        $(
            #[test]
            fn $test() {
                use $fault as Fault;
                $found(Fault::$name.into(), $known, $rule);
            }
        )+
    };
}

/// Does the same as [`found`] with the scenario of this name.
pub(crate) fn found_in(name: &str, bug: Bug, known: u64, rule: &str, seeds: Range<u64>) {
    found(bug, known, rule, seeds, |seed| scenario::run(name, seed, &Options::default()));
}

/// Shows that a seed finds the bug, and that the same seed passes without it. A report has to have
/// the words of `rule`, in which `|` separates alternatives. Otherwise a rule could go blind while
/// another one still fails by chance.
///
/// The known seed is tried first. If it does not find the bug, because runs have changed, all seeds
/// are searched. The test then prints the seed that should replace the known one.
pub(crate) fn found(
    bug: Bug,
    known: u64,
    rule: &str,
    seeds: Range<u64>,
    run: impl Fn(u64) -> Report + Sync,
) {
    let name = match bug {
        Bug::Engine(fault) => format!("{fault:?}"),
        Bug::Connectors(fault) => format!("{fault:?}"),
    };
    let limits = Limits { threads: 1, failures: 1, ..Limits::default() };
    let with_bug = |seed| {
        let mut report = with(Some(bug), || run(seed));
        report.violations.retain(|said| rule.split('|').any(|words| said.contains(words)));
        report
    };
    let search = |seeds| sweep(seeds, &limits, with_bug, |_| {});
    let mut all = search(known..known + 1);
    if all.failures.is_empty() {
        println!("{name}: seed {known} does not find it");
        all = search(seeds.clone());
    }
    let (seed, failure) = all
        .failures
        .first_key_value()
        .unwrap_or_else(|| panic!("{name} was not found by `{rule}` in seeds {seeds:?}"));
    if *seed != known {
        // A test that passes does not show what it prints with a macro.
        let text = format!("\n{name}: write {seed} in place of the known seed {known}\n");
        let _ = std::io::stderr().write_all(text.as_bytes());
    }
    let first = failure.violations[0].lines().next().unwrap_or_default();
    println!("| `{name}` | {seed} | {first} |");
    let violations = with(None, || run(*seed)).violations;
    assert!(violations.is_empty(), "{name}: seed {seed} is wrong without it: {violations:?}");
}
