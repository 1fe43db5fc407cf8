//! Where a new job finds Gear.

use std::fs;
use std::path::{Path, PathBuf};

use toml::{Table, Value};

/// The source of Gear's packages.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The folder of a clone.
    Clone(PathBuf),
    /// A repository, and one of its commits unless the newest is meant.
    Git { url: String, commit: Option<String> },
    /// The registry, in the version of this program.
    Registry,
}

impl Origin {
    /// The folder or the URL that the user has given.
    pub(super) fn named(gear: &str) -> Result<Self, String> {
        if gear.contains("://") {
            return Ok(Self::Git { url: gear.to_owned(), commit: None });
        }
        Self::clone_at(Path::new(gear)).ok_or_else(|| {
            let gear = gear.escape_debug();
            format!("--gear: `{gear}` is neither a clone of Gear nor a URL such as https://...")
        })
    }

    /// What `cargo install` has noted beside this program, or else the clone that it was built in.
    pub(super) fn of_this_program() -> Result<Self, String> {
        let program = std::env::current_exe().unwrap_or_default();
        let noted = program.parent().map(|bin| bin.with_file_name(".crates.toml"));
        let noted = noted.and_then(|it| fs::read_to_string(it).ok()).unwrap_or_default();
        let built = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let package = if program.ends_with("gear-new") { "gear-new" } else { "gear-node" };
        Self::installed(&noted, package).or_else(|| Self::clone_at(&built)).ok_or_else(|| {
            "the clone from which this program was built is not on this machine: name a clone or \
             the git URL of Gear with --gear"
                .to_owned()
        })
    }

    fn clone_at(folder: &Path) -> Option<Self> {
        let folder = folder.canonicalize().ok().filter(|it| it.to_str().is_some())?;
        folder.join("sim/gear-sim/Cargo.toml").is_file().then_some(Self::Clone(folder))
    }

    /// Cargo's list has keys such as `gear-node 0.1.0 (git+URL?branch=main#COMMIT)`. None for a
    /// program from a folder.
    fn installed(list: &str, package_name: &str) -> Option<Self> {
        let list: Table = list.parse().ok()?;
        let source = list.get("v1")?.as_table()?.keys().find_map(|package| {
            package
                .strip_prefix(package_name)?
                .strip_prefix(' ')?
                .split_once(" (")?
                .1
                .strip_suffix(')')
        })?;
        match source.split_once('+')? {
            ("git", source) => {
                let (url, commit) = source.rsplit_once('#')?;
                let url = url.split_once('?').map_or(url, |(url, _)| url);
                Some(Self::Git { url: url.to_owned(), commit: Some(commit.to_owned()) })
            }
            ("registry" | "sparse", _) => Some(Self::Registry),
            _ => None,
        }
    }

    /// The keys of the dependency on the package in this folder of the repository.
    pub(super) fn dependency(&self, package: &str) -> String {
        match self {
            Self::Clone(folder) => {
                format!("path = {}", Value::from(&*folder.join(package).to_string_lossy()))
            }
            Self::Git { url, commit } => {
                let commit = commit.as_deref().map(|it| format!(", rev = {}", Value::from(it)));
                format!("git = {}{}", Value::from(url.as_str()), commit.unwrap_or_default())
            }
            Self::Registry => concat!("version = \"", env!("CARGO_PKG_VERSION"), "\"").to_owned(),
        }
    }

    /// The line of a Dockerfile that puts a clone where the manifest looks for it.
    pub(super) fn copy_into_image(&self) -> Option<String> {
        let Self::Clone(folder) = self else { return None };
        // Docker reads the text as JSON, and then as a word of a shell.
        let escaped = |it: char| match it {
            '"' | '\\' => format!(r"\\\{it}"),
            '$' | '\'' => format!(r"\\{it}"),
            _ if it.is_control() => format!(r"\u{:04x}", u32::from(it)),
            _ => it.into(),
        };
        let folder: String = folder.to_string_lossy().chars().map(escaped).collect();
        Some(format!("COPY --from=gear [\".\", \"{folder}\"]\n"))
    }

    /// The versions of libraries with which a clone is tested. Cargo removes those not needed.
    pub(super) fn lock_file(&self) -> Option<Vec<u8>> {
        let Self::Clone(folder) = self else { return None };
        fs::read(folder.join("Cargo.lock")).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_gets_the_commit_that_was_installed() {
        let installed = |source: &str| {
            let other = "\"gear-nodes 1.0.0 (git+https://other#1)\" = [\"gear-nodes\"]";
            let list = format!("[v1]\n{other}\n\"gear-node 0.1.0 ({source})\" = [\"gear-node\"]");
            Origin::installed(&list, "gear-node").map(|it| it.dependency("node"))
        };
        assert_eq!(
            installed("git+ssh://git@example.org/gear?branch=main#ab12").as_deref(),
            Some(r#"git = "ssh://git@example.org/gear", rev = "ab12""#)
        );
        assert_eq!(installed("registry+https://index").as_deref(), Some(r#"version = "0.2.0""#));
        assert_eq!(installed("path+file:///src/gear/node"), None);
        assert_eq!(Origin::installed("not a list", "gear-node"), None);
    }

    #[test]
    fn any_path_stays_a_text_in_the_manifest() {
        let folder = "/a \"b\" \\ 'c'\n[d]";
        let keys = Origin::Clone(folder.into()).dependency("node");
        let manifest: Table = format!("gear = {{ {keys} }}").parse().expect("it is TOML");
        assert_eq!(manifest["gear"]["path"].as_str(), Some(&*format!("{folder}/node")));
        let line = Origin::Clone("/$a \"b\"\n".into()).copy_into_image().expect("it is a clone");
        assert_eq!(line.trim_end(), r#"COPY --from=gear [".", "/\\$a \\\"b\\\"\u000a"]"#);
        assert!(Origin::named("/").is_err_and(|it| it.contains("neither a clone")));
    }
}
