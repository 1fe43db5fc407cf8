//! Rules of the house that a reader of the source can check, and neither rustc nor clippy does.

use std::fs;
use std::path::{Path, PathBuf};

use gear_tidy::assert_none;

const FILE_LINES_MAX: usize = 700;
const FUNCTION_LINES_MAX: usize = 100;
const COLUMNS_MAX: usize = 100;
/// The README is for the first run. Everything else is on the pages that it leads to.
const README_LINES_MAX: usize = 120;
/// Words of a page without its blocks of code. A longer page has more than one topic.
const PAGE_WORDS_MAX: usize = 1_800;
/// The same for the pages that teach by example. Rare cases belong into the API documentation.
const LESSON_WORDS_MAX: usize = 800;
const LESSONS: &[&str] = &["docs/connectors", "docs/guide"];
/// Pages, and folders of pages, in which readers look for one row, and do not read the others.
const LOOK_UP_PAGES: &[&str] =
    &["docs/benchmarks", "docs/operate/troubleshooting.md", "docs/reference"];

/// The files in which `unsafe` may stand, each of which says above every use why it is sound.
///
/// A counting allocator is an unsafe trait, a thread's processor time is a call of libc, the
/// processor's hints are instructions, memory that processes share has to be mapped, only in C does
/// librdkafka take records by their topic's handle and give many at once, a text that has been
/// checked need not be checked again, texts and records are copied without calls, and io_uring uses
/// memory after its call has returned.
const UNSAFE_FILES: &[&str] = &[
    "connectors/src/files/text/utf8.rs",
    "connectors/src/kafka/driver/fetched.rs",
    "connectors/src/kafka/driver/outlet.rs",
    "core/src/api/text.rs",
    "core/src/protocol/batch/inlined.rs",
    "core/src/protocol/batch/prefetch.rs",
    "net/src/shared/memory.rs",
    "net/src/uring/operation.rs",
    "net/src/uring/ring.rs",
    "node/src/runtime/drivers/allocator.rs",
    "tests/benches/figures/allocations.rs",
    "tests/benches/figures/jobs.rs",
];

/// Marks of unfinished work. `concat!` hides them from this test.
const LEFT_OVERS: &[&str] = &[
    concat!("FIX", "ME"),
    concat!("TO", "DO"),
    concat!("XX", "X"),
    concat!("to", "do!("),
    concat!("unimplemented", "!("),
    concat!("dbg", "!("),
];

/// Macros that panic if the text cannot be written. `concat!` hides them from this test.
const PANICKING_PRINTS: &[&str] = &[concat!("print", "!("), concat!("println", "!(")];

/// Texts of these macros appear only if the program has a defect.
const DEFECTS: &[&str] = &["panic", "unreachable", "assert", "assert_eq", "assert_ne"];

/// The files that may write values with Rust's debug syntax.
///
/// An error of Kafka has its name there. A text that is compared with saved state has to stay as it
/// is, and so has the one that identifies a job's options. And the conformance suite speaks to
/// authors of drivers. The position of a user's reader has no other text, and neither has a record.
const DEBUG_FILES: &[&str] = &[
    "connectors/src/kafka/driver/producer/mod.rs",
    "connectors/src/kit/source/task.rs",
    "core/src/dataplane/flow/operators/window/spans.rs",
    "core/src/dataplane/flow/outputs/observer.rs",
    "core/src/dataplane/flow/outputs/refused.rs",
    "core/src/dataplane/stand_in/mod.rs",
    "core/src/protocol/tail.rs",
    "net/src/conformance.rs",
    "node/src/job/command.rs",
];

/// What runs inside a job's program.
const JOB_FOLDERS: &[&str] = &["connectors", "core/src", "net/src", "node/src", "node/examples"];

/// Wordings that readers had to decode, each with what to write. `CONTRIBUTING.md` has the rules.
const RIDDLES: &[(&str, &str)] = &[
    (concat!("no", "body"), "say who does not do it"),
    (concat!("who", "ever"), "name the actor"),
    (concat!("an", "ew"), "again"),
    (concat!("so ", "many"), "this many, or the number's name"),
    (concat!("put ", "aside"), "quarantined"),
    (concat!("is ", "none"), "say what is missing or wrong"),
    (concat!("are ", "none"), "say what is missing or wrong"),
    (concat!("is ", "no"), "is not a"),
    (concat!("are ", "no"), "are not"),
    (concat!("can be", "\""), "say what is possible, in a whole sentence"),
];

fn files(extension: &str) -> Vec<(PathBuf, String)> {
    let files = gear_tidy::repository_files();
    let chosen =
        files.into_iter().filter(|file| file.extension().is_some_and(|it| it == extension));
    chosen
        .map(|file| {
            let text = fs::read_to_string(gear_tidy::root().join(&file));
            let text = text.unwrap_or_else(|error| panic!("{}: {error}", file.display()));
            (file, text)
        })
        .collect()
}

/// The part of a line in front of a comment.
fn code(line: &str) -> &str {
    line.split("//").next().unwrap_or_default()
}

/// True if the word stands in the text, not as a part of a longer one.
fn has_word(text: &str, word: &str) -> bool {
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(is_part) && !text[at + word.len()..].starts_with(is_part)
    })
}

/// The breaches of a rule about single lines of Rust.
fn lines_that(breaks: impl Fn(&Path, &str) -> Option<String>) -> Vec<String> {
    let mut breaches = Vec::new();
    for (file, text) in files("rs") {
        for (index, line) in text.lines().enumerate() {
            if let Some(breach) = breaks(&file, line) {
                breaches.push(format!("{}:{}: {breach}", file.display(), index + 1));
            }
        }
    }
    breaches
}

#[test]
fn files_are_about_one_thing() {
    let mut breaches = Vec::new();
    for (file, text) in files("rs") {
        let count = text.lines().count();
        if count > FILE_LINES_MAX {
            breaches.push(format!("{}: {count} lines of {FILE_LINES_MAX}", file.display()));
        }
    }
    assert_none(&breaches);
}

#[test]
fn functions_fit_on_a_screen_or_two() {
    let mut breaches = Vec::new();
    for (file, text) in files("rs") {
        let lines: Vec<_> = text.lines().collect();
        for (first, line) in lines.iter().enumerate() {
            let indent = &line[..line.len() - line.trim_start().len()];
            let head = code(line).split('(').next().unwrap_or_default();
            // A field whose type is a function is not a function.
            let is_field = line.ends_with(',');
            if !has_word(head, "fn") || is_field || line.ends_with(';') || line.ends_with('}') {
                continue;
            }
            // rustfmt puts the last brace of an item below its first letter, and the end of a long
            // signature that has no body.
            let ends = |it: &&&str| {
                it.strip_prefix(indent).is_some_and(|rest| {
                    rest == "}" || (rest.starts_with(')') && rest.ends_with(';'))
                })
            };
            let count = lines[first..].iter().take_while(|it| !ends(it)).count() + 1;
            let is_body = lines[first..].iter().any(|it| ends(&it));
            if is_body && count > FUNCTION_LINES_MAX {
                let place = format!("{}:{}", file.display(), first + 1);
                breaches.push(format!("{place}: {count} lines of {FUNCTION_LINES_MAX}"));
            }
        }
    }
    assert_none(&breaches);
}

#[test]
fn lines_fit_side_by_side() {
    assert_none(&lines_that(|_, line| {
        let columns = line.chars().count();
        (columns > COLUMNS_MAX).then(|| format!("{columns} columns of {COLUMNS_MAX}"))
    }));
}

#[test]
fn nothing_is_left_over() {
    assert_none(&lines_that(|_, line| {
        let found = LEFT_OVERS.iter().find(|it| line.contains(**it))?;
        Some(format!("`{found}`: do it, or open an issue"))
    }));
}

/// The riddle in a line, if there is one. "There is no" and "is no longer" are plain English.
fn riddle(line: &str) -> Option<&'static (&'static str, &'static str)> {
    let line = line.to_lowercase().replace("there is no", "").replace("there are no", "");
    let line = line.replace("is no longer", "").replace("are no longer", "");
    RIDDLES.iter().find(|(wording, _)| has_word(&line, wording))
}

#[test]
fn texts_are_plain_english() {
    // Tests may contain such words as data, and the rules quote them.
    let is_read = |file: &Path| {
        let is_test = |part: &std::ffi::OsStr| part.to_string_lossy().contains("tests");
        !file.iter().any(is_test) && file != Path::new("CONTRIBUTING.md")
    };
    let mut breaches = Vec::new();
    let extensions = ["html", "js", "md", "rs", "toml", "yaml"];
    for (file, text) in extensions.into_iter().flat_map(files) {
        for (index, line) in text.lines().enumerate().filter(|_| is_read(&file)) {
            if let Some((wording, instead)) = riddle(line) {
                let place = format!("{}:{}", file.display(), index + 1);
                breaches.push(format!("{place}: `{wording}`: {instead}"));
            }
        }
    }
    assert_none(&breaches);
}

#[test]
fn a_riddle_is_found_where_it_is_one() {
    assert!(riddle(concat!("x is", " no file")).is_some());
    assert!(riddle("There is no file, and it is no longer needed").is_none());
}

#[test]
fn a_failed_print_ends_no_job() {
    assert_none(&lines_that(|file, line| {
        let is_test = |part: &std::ffi::OsStr| part.to_string_lossy().contains("tests");
        let is_job = JOB_FOLDERS.iter().any(|folder| file.starts_with(folder));
        let is_found = PANICKING_PRINTS.iter().any(|it| code(line).contains(it));
        (is_job && is_found && !file.iter().any(is_test)).then(|| {
            "this panics if the text cannot be written: use `print::tell`, or write".into()
        })
    }));
}

/// The numbers of the lines that write a value with Rust's debug syntax, which shows escapes,
/// `Some(..)` and the names of types. Comments, texts about defects, and the tests at the end of a
/// file are left out.
fn debug_lines(text: &str) -> Vec<usize> {
    let text = text.split("mod tests {").next().unwrap_or_default();
    let found = [":?}", ":#?}"].into_iter().flat_map(|syntax| text.match_indices(syntax));
    let shown = found.map(|(at, _)| &text[..at]).filter(|before| {
        let line = before.rsplit('\n').next().unwrap_or_default();
        let opened = before.rfind("!(").max(before.rfind("#[error("));
        let name = &before[..opened.unwrap_or_default()];
        code(line) == line && !DEFECTS.iter().any(|it| name.ends_with(it))
    });
    shown.map(|before| before.lines().count()).collect()
}

#[test]
fn users_see_no_debug_syntax() {
    let mut breaches = Vec::new();
    for (file, text) in files("rs") {
        let is_test = |part: &std::ffi::OsStr| part.to_string_lossy().contains("tests");
        let is_product = JOB_FOLDERS.iter().any(|it| file.starts_with(it) && it.ends_with("src"));
        let is_allowed = DEBUG_FILES.iter().any(|it| file == Path::new(it));
        if !is_product || is_allowed || file.iter().any(is_test) {
            continue;
        }
        for line in debug_lines(&text) {
            let place = format!("{}:{line}", file.display());
            breaches.push(format!("{place}: write the value with `Display`, or a name as `{{}}`"));
        }
    }
    assert_none(&breaches);
}

#[test]
fn debug_syntax_is_found_where_a_user_sees_it() {
    let text = r#"
        #[error("the name {name:?} is taken")]
        /// This is how `{name:?}` looks.
        assert!(is_right, "{name:?}");
        let text = format!(
            "{} {:#?}", one, other
        );
        mod tests { format!("{name:?}") }
    "#;
    assert_eq!(debug_lines(text), [2, 6]);
}

#[test]
fn no_test_is_switched_off() {
    assert_none(&lines_that(|_, line| {
        let ignored = code(line).contains("#[ignore");
        (ignored && !line.contains('"')).then(|| "a test that does not run proves nothing".into())
    }));
}

#[test]
fn every_manifest_describes_its_package() {
    let mut breaches = Vec::new();
    for package in gear_tidy::metadata().workspace_packages() {
        let fields = [
            ("license", package.license.is_some()),
            ("description", package.description.is_some()),
            ("readme", package.readme.is_some()),
            ("keywords", !package.keywords.is_empty()),
        ];
        for (field, _) in fields.into_iter().filter(|(_, is_there)| !is_there) {
            breaches.push(format!("{}: `{field}` is missing", package.manifest_path));
        }
    }
    assert_none(&breaches);
}

#[test]
fn the_core_is_without_std() {
    let mut breaches = lines_that(|file, line| {
        if !file.starts_with("core/src") {
            return None;
        }
        let code = code(line);
        let std = has_word(code, "std") && (code.contains("std::") || code.contains("crate std"));
        std.then(|| "the core is pure: `core` and `alloc`, and what happens is an effect".into())
    });
    let root = fs::read_to_string(gear_tidy::root().join("core/src/lib.rs"));
    if !root.expect("the core has a root").lines().any(|line| line == "#![no_std]") {
        breaches.push("core/src/lib.rs: `#![no_std]` without a condition is missing".into());
    }
    assert_none(&breaches);
}

#[test]
fn unsafe_stands_only_where_it_is_allowed() {
    assert_none(&lines_that(|file, line| {
        let allowed = UNSAFE_FILES.iter().any(|it| file == Path::new(it));
        let code = code(line);
        let found = ["unsafe {", "unsafe fn", "unsafe impl", "unsafe trait", "unsafe extern"]
            .iter()
            .any(|it| code.contains(it) && !code.contains('"'));
        (found && !allowed).then(|| "`unsafe` in a file that is not on the list".into())
    }));
}

#[test]
fn documents_have_one_title() {
    let mut breaches = Vec::new();
    for (file, text) in files("md") {
        let mut in_code = false;
        let mut titles = 0;
        for line in text.lines() {
            in_code ^= line.trim_start().starts_with("```");
            titles += usize::from(!in_code && line.starts_with("# "));
        }
        if titles != 1 {
            breaches.push(format!("{}: {titles} titles of 1", file.display()));
        }
    }
    assert_none(&breaches);
}

#[test]
fn documents_are_about_one_topic() {
    let mut breaches = Vec::new();
    for (file, text) in files("md") {
        let lines = text.lines().count();
        if file == Path::new("README.md") && lines > README_LINES_MAX {
            breaches.push(format!("README.md: {lines} lines of {README_LINES_MAX}"));
        }
        let words = gear_tidy::documents::prose(&text)
            .flat_map(|(_, line)| line.split_whitespace())
            .filter(|word| word.contains(char::is_alphanumeric))
            .count();
        let is_read = !LOOK_UP_PAGES.iter().any(|it| file.starts_with(it));
        let is_lesson = LESSONS.iter().any(|it| file.starts_with(it));
        let most = if is_lesson { LESSON_WORDS_MAX } else { PAGE_WORDS_MAX };
        if gear_tidy::documents::is_page(&file) && is_read && words > most {
            let place = file.display();
            breaches.push(format!("{place}: {words} words of {most}: split the page"));
        }
    }
    assert_none(&breaches);
}

#[test]
fn the_map_shows_every_room() {
    const MAP: &str = "core/docs/code.md";
    let map = fs::read_to_string(gear_tidy::root().join(MAP)).expect("there is a map");
    let metadata = gear_tidy::metadata();
    let mut breaches = Vec::new();
    for package in metadata.workspace_packages() {
        let folder = package.manifest_path.parent().expect("a manifest is in a folder");
        let folder = folder.strip_prefix(&metadata.workspace_root).expect("it is in the workspace");
        if !map.contains(&format!("`{folder}/`")) {
            breaches.push(format!("{MAP} does not say what `{folder}/` is"));
        }
    }
    let rooms = gear_tidy::repository_files().into_iter().filter_map(|file| {
        let mut parts = file.strip_prefix("core/src").ok()?.iter();
        let mut room = parts.next()?.to_str()?;
        if gear_tidy::GROUPS_OF_CORE.contains(&room) {
            room = parts.next()?.to_str().filter(|it| *it != "mod.rs").unwrap_or(room);
        }
        Some(room.strip_suffix(".rs").unwrap_or(room).to_owned())
    });
    for room in rooms.filter(|room| room != "lib") {
        if !map.contains(&format!("`{room}`")) {
            breaches.push(format!("{MAP} does not say what the core's `{room}` is"));
        }
    }
    breaches.dedup();
    assert_none(&breaches);
}
