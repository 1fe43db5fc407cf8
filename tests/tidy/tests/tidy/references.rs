//! What the documents name exists in the source, and what the source offers stands in the
//! documents.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use gear_tidy::assert_none;
use gear_tidy::documents::{self, Page, codes, rows};

fn page(path: &str) -> Page {
    Page::read(path).unwrap_or_else(|error| panic!("{error}"))
}

/// All documents of the repository.
fn all_documents() -> BTreeMap<PathBuf, String> {
    let files = gear_tidy::repository_files().into_iter();
    let documents = files.filter(|file| file.extension().is_some_and(|it| it == "md"));
    let read = |file: PathBuf| {
        let text = fs::read_to_string(gear_tidy::root().join(&file)).expect("it is a text");
        (file, text)
    };
    documents.map(read).collect()
}

/// The strings in a source, as the program has them, without those of its unit tests.
fn strings(source: &str) -> Vec<String> {
    let source = source.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let mut found = Vec::new();
    let mut rest = source;
    while let Some(at) = rest.find(['"', '/', '\'']) {
        let (before, here) = rest.split_at(at);
        if here.starts_with("//") {
            rest = here.split_once('\n').map_or("", |it| it.1);
        } else if here.starts_with("'\"'") || here.starts_with("'\\") {
            rest = &here[3..];
        } else if !here.starts_with('"') {
            rest = &here[1..];
        } else if let Some(hashes) = raw_hashes(before) {
            let end = format!("\"{}", "#".repeat(hashes));
            let (text, behind) = here[1..].split_once(&end).unwrap_or_default();
            found.push(text.to_owned());
            rest = behind;
        } else {
            let (text, length) = unescape(&here[1..]);
            found.push(text);
            rest = &here[1 + length..];
        }
    }
    found
}

/// How many `#` a raw string has whose first quotation mark is behind this.
fn raw_hashes(before: &str) -> Option<usize> {
    let head = before.trim_end_matches('#');
    let is_raw = head.strip_suffix('r').is_some_and(|it| !it.ends_with(char::is_alphanumeric));
    is_raw.then(|| before.len() - head.len())
}

/// A string up to its last quotation mark, and how long it is in the source with that.
fn unescape(text: &str) -> (String, usize) {
    let mut found = String::new();
    let mut characters = text.char_indices().peekable();
    while let Some((at, c)) = characters.next() {
        match c {
            '"' => return (found, at + 1),
            '\\' => match characters.next() {
                Some((_, '\n')) => while characters.next_if(|it| it.1.is_whitespace()).is_some() {},
                Some((_, 'n')) => found.push('\n'),
                Some((_, 't')) => found.push('\t'),
                Some((_, other)) => found.push(other),
                None => {}
            },
            _ => found.push(c),
        }
    }
    (found, text.len())
}

/// The strings of all sources below these folders, but for those of tests.
fn strings_below(folders: &[&str]) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for file in gear_tidy::repository_files() {
        let is_source = file.extension().is_some_and(|it| it == "rs");
        let is_test = file.iter().any(|part| part == "tests" || part == "tests.rs");
        if is_source && !is_test && folders.iter().any(|folder| file.starts_with(folder)) {
            let text = fs::read_to_string(gear_tidy::root().join(file)).expect("it is a text");
            all.extend(strings(&text));
        }
    }
    all
}

/// The metrics that nodes serve.
fn metrics() -> BTreeSet<String> {
    let is_metric = |text: &String| {
        let name = text.strip_prefix("gear_").or_else(|| text.strip_prefix("process_"));
        let is_plain = |it: &str| it.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        name.is_some_and(is_plain)
    };
    strings_below(&["node/src/dashboard", "node/src/cluster/metrics"])
        .into_iter()
        .filter(is_metric)
        .collect()
}

#[test]
fn every_metric_stands_on_its_page() {
    const PAGE: &str = "docs/reference/metrics.md";
    let page = page(PAGE);
    let known = metrics();
    let rows = rows(&page);
    let told: BTreeSet<String> = rows
        .iter()
        .filter_map(|row| codes(row.cells.get("Metric")?).next())
        .map(str::to_owned)
        .collect();
    let missing = known.difference(&told).map(|it| format!("{PAGE} does not have `{it}`"));
    let unknown = told.difference(&known).map(|it| format!("{PAGE}: there is no metric `{it}`"));
    assert_none(&missing.chain(unknown).collect::<Vec<_>>());
}

#[test]
fn every_metric_that_a_page_names_exists() {
    let known = metrics();
    let packages = gear_tidy::metadata();
    let packages: BTreeSet<_> =
        packages.workspace_packages().iter().map(|it| it.name.replace('-', "_")).collect();
    let mut breaches = Vec::new();
    for page in documents::pages().unwrap_or_else(|error| panic!("{error}")) {
        for (line, text) in documents::prose(&page.text) {
            let words =
                codes(text).flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && c != '_'));
            for word in words.filter(|it| it.starts_with("gear_") && !packages.contains(*it)) {
                let endings = ["", "_bucket", "_sum", "_count"];
                let is_known =
                    |ending: &&str| word.strip_suffix(*ending).is_some_and(|it| known.contains(it));
                // Jobs name the first kind, and sinks keep the others in their targets.
                let is_other = word.starts_with("gear_job_")
                    || matches!(
                        word,
                        "gear_marks" | "gear_waiting" | "gear_stale_" | "gear_replacement"
                    );
                if !endings.iter().any(is_known) && !is_other {
                    breaches.push(format!("{}:{line}: there is no metric `{word}`", page.path));
                }
            }
        }
    }
    assert_none(&breaches);
}

/// True if a string of the source, with `{}` for what varies, can be this message, in which `...`
/// stands for it: all its fixed parts stand in the string, in their order.
fn can_be(string: &str, message: &str) -> bool {
    let mut rest = string;
    message.split("...").map(str::trim).filter(|it| !it.is_empty()).all(|part| {
        let found = rest.split_once(part).map(|it| it.1);
        rest = found.unwrap_or_default();
        found.is_some()
    })
}

#[test]
fn every_message_of_the_troubleshooting_exists() {
    const PAGE: &str = "docs/operate/troubleshooting.md";
    let page = page(PAGE);
    let strings = strings_below(&["connectors", "core/src", "net/src", "node/src"]);
    let mut breaches = Vec::new();
    for row in rows(&page) {
        for message in row.cells.get("Message").into_iter().flat_map(|it| codes(it)) {
            if !strings.iter().any(|string| can_be(string, message)) {
                breaches.push(format!("{PAGE}:{}: no code says `{message}`", row.line));
            }
        }
    }
    assert_none(&breaches);
}

/// The anchors of a document's titles, as GitHub makes them.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in documents::prose(text).filter(|(_, line)| line.starts_with('#')) {
        let title = line.trim_start_matches('#').trim().to_lowercase();
        // Of a link, the text counts.
        let title = title.split("](").map(|it| it.split_once(')').map_or(it, |it| it.1));
        let kept = |c: &char| c.is_alphanumeric() || [' ', '-', '_'].contains(c);
        let anchor: String = title.collect::<String>().chars().filter(kept).collect();
        let anchor = anchor.replace(' ', "-");
        let mut numbered = anchor.clone();
        for number in 1.. {
            if anchors.insert(numbered) {
                break;
            }
            numbered = format!("{anchor}-{number}");
        }
    }
    anchors
}

#[test]
fn every_link_leads_somewhere() {
    let all = all_documents();
    let mut breaches = Vec::new();
    for (file, text) in &all {
        for (line, target) in documents::links(text) {
            if target.contains("://") || target.starts_with("mailto:") {
                continue;
            }
            let (path, anchor) = target.split_once('#').unwrap_or((&target, ""));
            let folder = file.parent().unwrap_or(Path::new(""));
            let to = if path.is_empty() { file.clone() } else { plain(&folder.join(path)) };
            let place = format!("{}:{line}: {target}", file.display());
            if !gear_tidy::root().join(&to).exists() {
                breaches.push(format!("{place}: there is no {}", to.display()));
            } else if !anchor.is_empty()
                && all.get(&to).is_some_and(|text| !anchors(text).contains(anchor))
            {
                breaches.push(format!("{place}: {} has no such title", to.display()));
            }
        }
    }
    assert_none(&breaches);
}

/// A path without `..`.
fn plain(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path {
        if part == ".." {
            plain.pop();
        } else if part != "." {
            plain.push(part);
        }
    }
    plain
}

#[test]
fn every_page_is_in_the_readme_of_its_folder() {
    let pages = documents::pages().unwrap_or_else(|error| panic!("{error}"));
    let mut breaches = Vec::new();
    let architecture = page("docs/architecture.md");
    for page in &pages[1..] {
        if !page.path.starts_with("docs/") {
            if !architecture.text.contains(&format!("(../{})", page.path)) {
                breaches.push(format!("{} has no link to {}", architecture.path, page.path));
            }
            continue;
        }
        let (folder, name) = page.path.rsplit_once('/').expect("a page is in a folder");
        // The main README lists those of the folders, and the pages beside the folders.
        let is_top = folder == "docs" || name == "README.md";
        let readme = if is_top { "README.md".to_owned() } else { format!("{folder}/README.md") };
        if !documents::listed(&readme).contains(&page.path) {
            breaches.push(format!("{readme} has no link to {}", page.path));
        }
    }
    assert_none(&breaches);
}

#[test]
fn every_rust_block_is_tested() {
    let library = fs::read_to_string(gear_tidy::root().join("tests/src/lib.rs"));
    let library = library.expect("it is a text");
    let mut breaches = Vec::new();
    for page in documents::pages().unwrap_or_else(|error| panic!("{error}")) {
        let mut blocks = page.blocks.iter().filter(|it| it.language == "rust").peekable();
        let include = format!("include_str!(\"../../{}\")", page.path);
        // The test `tutorial` builds those of the tutorial in a package.
        if blocks.peek().is_some() && !page.is_tutorial() && !library.contains(&include) {
            breaches.push(format!("tests/src/lib.rs does not test {}: add {include}", page.path));
        }
        let ignored = blocks.filter(|it| it.attributes.contains("ignore"));
        let breach = |line| format!("{}:{line}: a block that is ignored is not tested", page.path);
        breaches.extend(ignored.map(|it| breach(it.line)));
    }
    assert_none(&breaches);
}

#[test]
fn strings_are_read_as_the_compiler_does() {
    let source =
        "let a = \"b \\\n      {c} \\\"d\\\"\"; // \"e\"\n'\"' r#\"f\"g\"# '\\'' fn h<'i>(\"j\")\n";
    assert_eq!(strings(source), ["b {c} \"d\"", "f\"g", "j"]);
    assert!(can_be(
        "the folder {} is in use by {holder}: end it",
        "folder ... is in use by ...: end"
    ));
    assert!(!can_be("the folder {} is in use", "is in use ... folder"));
}

/// Cargo gives a test the path of a program even if it does not build that.
#[test]
fn the_tests_of_the_readme_start_no_program_that_needs_a_feature() {
    let packages = gear_tidy::metadata().packages.iter().filter(|it| *it.name == "gear-tests");
    let targets = packages.flat_map(|it| &it.targets).filter(|it| !it.required_features.is_empty());
    let variables: Vec<_> = targets.map(|it| format!("\"CARGO_BIN_EXE_{}\"", it.name)).collect();
    assert!(!variables.is_empty());
    for entry in fs::read_dir(gear_tidy::root().join("tests/tests/local")).unwrap() {
        let path = entry.unwrap().path();
        let text = fs::read_to_string(&path).unwrap_or_default();
        assert_eq!(variables.iter().find(|it| text.contains(*it)), None, "in {}", path.display());
    }
}
