//! The repository as tests read it: its files, packages and documents.
//!
//! This package depends on no other one of the workspace, so its checks run before the engine is
//! compiled.

pub mod documents;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::{env, fs, str};

use cargo_metadata::{Metadata, MetadataCommand};

/// The folders of `core/src` that only group other modules.
pub const GROUPS_OF_CORE: [&str; 4] = ["cluster", "common", "dataplane", "protocol"];

/// The root of the repository.
///
/// # Panics
/// If the package has been moved.
#[must_use]
pub fn root() -> &'static Path {
    let mut folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    folders.nth(2).expect("the package is in a folder of the root")
}

/// The workspace's packages and their dependencies on this machine. Cargo is asked once, because it
/// takes a second of processor time.
///
/// # Panics
/// If cargo or rustc cannot be asked.
#[must_use]
pub fn metadata() -> &'static Metadata {
    static METADATA: OnceLock<Metadata> = OnceLock::new();
    METADATA.get_or_init(|| {
        // Other platforms' packages need not have been downloaded.
        let host = rustc_host();
        MetadataCommand::new()
            .manifest_path(root().join("Cargo.toml"))
            .other_options(["--locked".into(), "--filter-platform".into(), host])
            .exec()
            .expect("cargo describes the workspace")
    })
}

fn rustc_host() -> String {
    let rustc = env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(rustc).arg("-vV").output().expect("rustc says its version");
    let text = str::from_utf8(&output.stdout).expect("rustc answers in UTF-8");
    let host = text.lines().find_map(|line| line.strip_prefix("host: "));
    host.expect("rustc says its host").to_owned()
}

/// The repository's files relative to [`root`], in order: those that git tracks and the new ones
/// that it does not ignore; without git, all that are not hidden nor built.
///
/// # Panics
/// If a folder cannot be read.
#[must_use]
pub fn repository_files() -> Vec<PathBuf> {
    let git = Command::new("git")
        .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .current_dir(root())
        .output();
    let mut files: Vec<PathBuf> = match git {
        Ok(output) if output.status.success() => {
            let names = str::from_utf8(&output.stdout).expect("names of files are UTF-8");
            names.split_terminator('\0').map(PathBuf::from).collect()
        }
        _ => {
            let mut found = Vec::new();
            walk(root(), &mut found);
            found
        }
    };
    // A file may be deleted and git not yet told.
    files.retain(|file| root().join(file).is_file());
    files.sort();
    files.dedup();
    files
}

fn walk(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("the folder is readable") {
        let path = entry.expect("the folder is readable").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let built = path.parent() == Some(root()) && ["target", "out"].contains(&name.as_str());
        if name.starts_with('.') || built {
            continue;
        }
        if path.is_dir() {
            walk(&path, found);
        } else {
            found.push(path.strip_prefix(root()).expect("it is below the root").to_owned());
        }
    }
}

/// Reports every breach of a rule at once.
///
/// # Panics
/// If there is one.
#[track_caller]
pub fn assert_none(breaches: &[String]) {
    assert!(breaches.is_empty(), "\n{}\n", breaches.join("\n"));
}
