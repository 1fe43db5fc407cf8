//! Builds programs of this package that another program of it runs.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds programs with these features, and in the same profile as this program. Returns `None` if
/// the build fails; cargo has then printed why. `GEAR_PROGRAMS` can name a folder that has them.
#[must_use]
pub fn programs(features: &[&str], names: &[&str]) -> Option<Vec<PathBuf>> {
    if let Some(folder) = std::env::var_os("GEAR_PROGRAMS") {
        return built_in(folder.as_ref(), names);
    }
    let folder = std::env::current_exe().ok()?.parent()?.to_owned();
    // Cargo names the folder after the profile, except for this one.
    let profile = match folder.file_name()?.to_str()? {
        "debug" => "dev",
        other => other,
    };
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut build = Command::new(cargo);
    build.args(["build", "--quiet", "--package", "gear-tests"]).current_dir(crate::root());
    build.args(["--profile", profile]);
    // `cargo run` sets these. The build script of `ring` watches them, so cargo would compile it
    // and all that uses it again, here and in the next `cargo run`.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            build.env_remove(&name);
        }
    }
    build.args(["--features", &features.join(",")]);
    build.args(names.iter().flat_map(|name| ["--bin", name]));
    let built = build.status().is_ok_and(|status| status.success());
    built_in(&folder, names).filter(|_| built)
}

/// The paths of programs that are in this folder already.
#[must_use]
pub fn built_in(folder: &Path, names: &[&str]) -> Option<Vec<PathBuf>> {
    let folder = std::path::absolute(folder).ok()?;
    Some(names.iter().map(|name| folder.join(name)).collect())
}

/// Makes a path that lasts as long as the process.
#[must_use]
pub fn kept(path: &Path) -> &'static str {
    Box::leak(path.display().to_string().into_boxed_str())
}
