//! The top-level modules of `core`, `connectors` and `node` form a stack: no import leads back to
//! where it came from. So do those within each folder of `node`, and each group of `core`.
//!
//! A module that is part of a circle can only be understood, moved or compiled together with all
//! others of the circle.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use gear_tidy::{repository_files, root};

/// What each module imports, with a file that does it.
type Imports = BTreeMap<String, BTreeMap<String, PathBuf>>;

/// The code of a file without comments and without items that only tests compile, and the names of
/// the modules among these items that have files of their own.
fn without_tests(text: &str) -> (String, Vec<String>) {
    let mut code = String::new();
    let mut test_modules = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let Some(indent) = line.strip_suffix("#[cfg(test)]") else {
            code.push_str(line.split("//").next().unwrap_or_default());
            code.push('\n');
            continue;
        };
        // rustfmt puts the end of an item below its first letter.
        for line in lines.by_ref() {
            let Some(line) = line.strip_prefix(indent) else { continue };
            let name = line.split_once("mod ").and_then(|it| it.1.strip_suffix(';'));
            test_modules.extend(name.map(str::to_owned));
            if !line.starts_with([' ', '#', '/']) && line.ends_with([';', '}', ',']) {
                break;
            }
        }
    }
    (code, test_modules)
}

/// The first names of the paths that begin at the root of the crate. `supers` is how many times
/// `super` leads there from this file.
fn imported(code: &str, supers: usize, own_name: &str) -> BTreeSet<String> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let up = "super::".repeat(supers);
    let mut names = BTreeSet::new();
    for start in ["crate::", own_name, &up] {
        for (at, _) in code.match_indices(start) {
            if code[..at].ends_with(is_word) || code[..at].ends_with("super::") {
                continue;
            }
            let rest = &code[at + start.len()..];
            let Some(tree) = rest.strip_prefix('{') else {
                names.extend(rest.split(|c| !is_word(c)).next().map(str::to_owned));
                continue;
            };
            let mut depth = 1;
            let mut outermost = String::new();
            for c in tree.chars() {
                depth += i32::from(c == '{') - i32::from(c == '}');
                match depth {
                    0 => break,
                    1 => outermost.push(c),
                    _ => {}
                }
            }
            let first = |path: &str| path.trim().split("::").next().map(str::to_owned);
            names.extend(outermost.split(',').filter_map(first));
        }
    }
    names.retain(|name| !name.is_empty() && name != "super");
    names
}

/// The imports between the top-level modules of the crate with this folder.
fn imports(source: &str, own_name: &str) -> Imports {
    let source = Path::new(source);
    let in_crate = |file: PathBuf| file.strip_prefix(source).ok().map(Path::to_owned);
    let files: Vec<PathBuf> = repository_files().into_iter().filter_map(in_crate).collect();
    let mut sources = Vec::new();
    let mut only_tests = Vec::new();
    for file in files.iter().filter(|file| file.extension().is_some_and(|it| it == "rs")) {
        let text = fs::read_to_string(root().join(source).join(file)).expect("it is text");
        let (code, test_modules) = without_tests(&text);
        let is_folder = ["mod.rs", "lib.rs"].iter().any(|name| file.ends_with(name));
        let folder = if is_folder { file.with_file_name("") } else { file.with_extension("") };
        only_tests.extend(test_modules.iter().map(|name| folder.join(name)));
        sources.push((file, code));
    }
    let mut imports = Imports::new();
    for (file, code) in sources {
        let is_test = |test: &PathBuf| file.starts_with(test) || file.with_extension("") == *test;
        let top = file.iter().next().expect("a file has a name").to_string_lossy();
        let top = top.trim_end_matches(".rs").to_owned();
        if top == "lib" || only_tests.iter().any(is_test) {
            continue;
        }
        let supers = file.iter().count() - usize::from(file.ends_with("mod.rs"));
        let of_module = imports.entry(top.clone()).or_default();
        for name in imported(&code, supers, own_name).into_iter().filter(|name| *name != top) {
            of_module.entry(name).or_insert_with(|| source.join(file));
        }
    }
    // The root of the crate also has names that are not modules.
    let modules: BTreeSet<String> = imports.keys().cloned().collect();
    imports.values_mut().for_each(|of_module| of_module.retain(|name, _| modules.contains(name)));
    imports
}

/// The shortest way of imports from a module back to itself.
fn circle(imports: &Imports, start: &str) -> Option<Vec<String>> {
    let mut ways = VecDeque::from([vec![start.to_owned()]]);
    let mut seen = BTreeSet::new();
    while let Some(way) = ways.pop_front() {
        let last = way.last().expect("a way has a start");
        for next in imports.get(last).into_iter().flat_map(BTreeMap::keys) {
            let mut way = way.clone();
            way.push(next.clone());
            if next == start {
                return Some(way);
            }
            if seen.insert(next.clone()) {
                ways.push_back(way);
            }
        }
    }
    None
}

#[test]
fn no_circle_of_imports_crosses_modules_of_the_core() {
    let top = imports("core/src", "gear_core::");
    assert!(top["app"].contains_key("dataplane"), "imports are not found any more");
    assert_no_circle(&top);
    for group in gear_tidy::GROUPS_OF_CORE {
        let inner = imports(&format!("core/src/{group}"), &format!("crate::{group}::"));
        assert!(inner.values().any(|it| !it.is_empty()), "imports are not found in `{group}`");
        assert_no_circle(&inner);
    }
}

#[test]
fn no_circle_of_imports_crosses_modules_of_the_connectors() {
    let imports = imports("connectors/src", "gear_connectors::");
    assert!(["fs", "kit"].iter().all(|lower| imports["files"].contains_key(*lower)));
    assert_no_circle(&imports);
}

#[test]
fn the_code_of_a_job_knows_no_server_and_node_has_no_circle() {
    let top = imports("node/src", "gear_node::");
    assert!(top["cluster"].contains_key("job"), "imports are not found any more");
    assert_no_circle(&top);
    for folder in top.keys().filter(|it| root().join("node/src").join(it).is_dir()) {
        assert_no_circle(&imports(&format!("node/src/{folder}"), &format!("crate::{folder}::")));
    }
}

#[track_caller]
fn assert_no_circle(imports: &Imports) {
    let circles = imports.keys().filter_map(|module| circle(imports, module));
    let Some(circle) = circles.min_by_key(Vec::len) else { return };
    let arrow = |pair: &[String]| {
        let file = imports[&pair[0]][&pair[1]].display();
        format!("`{}` imports `{}` in {file}", pair[0], pair[1])
    };
    let arrows: Vec<String> = circle.windows(2).map(arrow).collect();
    panic!(
        "modules import each other in a circle:\n{}\nMove what the lower module needs \
         down, and re-export it where it was",
        arrows.join("\n")
    );
}

#[test]
fn imports_are_found_in_all_their_forms() {
    let text = "use crate::id::Epoch;\nuse crate::{time::Time, flow::{self, push}, wire};\n\
                // crate::comment\nfn of(it: &crate::task::Task) { super::super::link::open() }\n\
                use super::sibling;\n#[cfg(test)]\nuse crate::only_a_test;\n\
                #[cfg(test)]\nmod checks;\n#[cfg(test)]\nmod tests {\n    use crate::a_test;\n}\n\
                pub use gear_core::control::Peer;\n";
    let (code, test_modules) = without_tests(text);
    assert_eq!(test_modules, ["checks"]);
    let names: Vec<String> = imported(&code, 2, "gear_core::").into_iter().collect();
    assert_eq!(names, ["control", "flow", "id", "link", "task", "time", "wire"]);
}

#[test]
fn the_shortest_circle_is_found() {
    let import = |from: &str, to: &[&str]| {
        let to = to.iter().map(|to| ((*to).to_owned(), PathBuf::new())).collect();
        (from.to_owned(), to)
    };
    let imports = Imports::from([
        import("top", &["left", "right"]),
        import("left", &["right", "low"]),
        import("right", &["low", "left"]),
        import("low", &[]),
    ]);
    assert_eq!(circle(&imports, "top"), None);
    let expected = ["left", "right", "left"].map(str::to_owned).to_vec();
    assert_eq!(circle(&imports, "left"), Some(expected));
}
