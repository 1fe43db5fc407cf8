//! The files of the file source form a stack: no import leads back to where it came from.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// The folders, the lowest first.
const FOLDERS: [&str; 3] = ["text", "follow", "source"];

/// The modules that each one imports, by names such as `follow::plan`.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// The code of each module, without its comments and its tests.
fn modules() -> BTreeMap<String, String> {
    let mut modules = BTreeMap::new();
    for folder in FOLDERS {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/files").join(folder);
        for file in fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()) {
            let Some(name) = file.to_str().and_then(|file| file.strip_suffix(".rs")) else {
                continue;
            };
            let text = fs::read_to_string(&file).unwrap();
            let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap().lines();
            let code: Vec<&str> = code.map(|line| line.split("//").next().unwrap()).collect();
            modules
                .insert(format!("{folder}::{}", name.rsplit('/').next().unwrap()), code.join("\n"));
        }
    }
    modules
}

fn first_word(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap()
}

/// The modules that the code of a file in this folder names.
fn imported(folder: &str, code: &str) -> BTreeSet<String> {
    let starts = FOLDERS.map(|other| (other, format!("files::{other}::")));
    let mut names = BTreeSet::new();
    for (folder, start) in starts.into_iter().chain([(folder, "super::".to_owned())]) {
        let found = code.split(&start).skip(1).map(first_word);
        names.extend(found.map(|name| format!("{folder}::{name}")));
    }
    names
}

/// The modules that are part of a circle, or import one.
fn in_circles(mut imports: Imports) -> Vec<String> {
    loop {
        let left: BTreeSet<String> = imports.keys().cloned().collect();
        imports.retain(|_, imported| !imported.is_disjoint(&left));
        if imports.len() == left.len() {
            return left.into_iter().collect();
        }
    }
}

#[test]
fn no_files_import_each_other_in_a_circle() {
    let (modules, mut imports) = (modules(), Imports::new());
    let level = |module: &str| FOLDERS.iter().position(|it| *it == first_word(module));
    for (module, code) in &modules {
        let names = imported(first_word(module), code);
        for name in &names {
            assert!(modules.contains_key(name), "`{module}` has to name a file, and not `{name}`");
            assert!(level(name) <= level(module), "`{module}` imports `{name}` from above");
        }
        imports.insert(module.clone(), names);
    }
    assert!(imports["source::fill"].contains("follow::following"), "imports are not found");
    assert_eq!(in_circles(imports), [""; 0], "these modules are in a circle, or import one");
}

/// A method in another file would be a dependency that no import shows.
#[test]
fn the_methods_of_a_type_are_in_its_file() {
    for (module, code) in modules() {
        for line in code.lines().filter(|line| line.starts_with("impl") && !line.contains(" for "))
        {
            let name = first_word(
                line.strip_prefix("impl ").or_else(|| Some(line.split_once("> ")?.1)).unwrap(),
            );
            let is_here =
                ["struct", "enum"].iter().any(|it| code.contains(&format!("{it} {name}")));
            assert!(is_here, "`{module}` has methods of `{name}`");
        }
    }
}

#[test]
fn a_circle_is_found() {
    let files = [("a", "use super::b::B;"), ("b", "use crate::files::text::a::{A, B};"), ("c", "")];
    let imports = files.map(|(name, code)| (format!("text::{name}"), imported("text", code)));
    assert_eq!(in_circles(Imports::from(imports)), ["text::a", "text::b"]);
}
