//! Creates the package of a job that runs, with sample data and tests. The programs `gear-new` and
//! `gear-node new` call this.

mod connectors;
mod origin;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use clap::Args;

use self::connectors::{JobOption, Sink, Source};
use self::origin::Origin;

/// Cargo refuses these names, or they would clash with a dependency of the job.
const TAKEN: &str =
    "build clap deps examples gear-node gear-sim incremental self serde super test crate";
/// What belongs neither in a repository nor in an image.
const IGNORED: &str = "/gear-state\n/out\n/password\n/target\n";
/// PostgreSQL's limit for the name of a replication slot, in bytes. A job's slot has its name.
const NAME_BYTES_MAX: usize = 63;

/// Creates a job.
#[derive(Args, Debug)]
#[non_exhaustive]
pub struct New {
    /// Folder of the new package. Its last part is the name of the job
    #[arg(value_name = "NAME")]
    folder: PathBuf,

    /// What the job reads
    #[arg(long, value_enum, default_value = "json")]
    from: Source,

    /// What the job writes
    #[arg(long, value_enum, default_value = "json")]
    to: Sink,

    /// Clone or git URL of the Gear that the job depends on [default: the one from which this
    /// program was built]
    #[arg(long, value_name = "DIR|URL")]
    gear: Option<String>,
}

/// Why a job was not created.
#[derive(Debug)]
#[non_exhaustive]
pub enum NewError {
    /// The arguments are not valid.
    Usage(String),
    /// The folder is in use, or cannot be written.
    Folder(String),
}

impl fmt::Display for NewError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Usage(text) | Self::Folder(text)) = self;
        f.write_str(text)
    }
}

impl std::error::Error for NewError {}

impl New {
    /// Writes the package, and returns lines that tell the user what to do next.
    ///
    /// # Errors
    /// [`NewError`], for the user.
    pub fn create(&self) -> Result<String, NewError> {
        let folder = &self.folder;
        let name = name_of(folder).map_err(NewError::Usage)?;
        let origin = match &self.gear {
            Some(gear) => Origin::named(gear),
            None => Origin::of_this_program(),
        };
        let origin = origin.map_err(NewError::Usage)?;
        let shown = folder.to_string_lossy().replace(char::is_control, "\u{fffd}");
        if fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(NewError::Folder(format!("{shown} is not empty: choose another name")));
        }
        for (path, content) in files(name, self, &origin) {
            write_new(&folder.join(path), &content).map_err(|error| {
                NewError::Folder(format!("{shown}/{path} cannot be written: {error}"))
            })?;
        }
        let mut steps = format!("created the job `{name}` in {shown}. In that folder:\n");
        for step in [self.from.part().first, self.to.part().first].into_iter().flatten() {
            steps.extend(["  first ", step, "\n"]);
        }
        steps += "  cargo run --release    runs it; the first build takes some minutes\n";
        Ok(steps + "  cargo test             tests it, also on a simulated cluster that fails\n")
    }
}

fn write_new(path: &Path, content: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::File::create_new(path)?.write_all(content)
}

/// The name of the job in this folder. It needs no quoting in Rust, TOML or SQL.
fn name_of(folder: &Path) -> Result<&str, String> {
    let name = folder.file_name().and_then(|it| it.to_str()).unwrap_or_default();
    let is_plain = name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'))
        && name.len() <= NAME_BYTES_MAX;
    if !is_plain {
        return Err(format!(
            "`{}` does not end with the name of a job: write a small letter, and then at most 62 \
             small letters, digits, `-` and `_`",
            folder.display().to_string().escape_debug()
        ));
    }
    if TAKEN.split(' ').any(|taken| taken == name.replace('_', "-")) {
        return Err(format!("Rust or a library of the job has the name `{name}`: choose another"));
    }
    Ok(name)
}

/// The files of the package, by their paths in it.
fn files(name: &str, what: &New, origin: &Origin) -> Vec<(&'static str, Vec<u8>)> {
    let (source, sink) = (what.from.part(), what.to.part());
    let features: BTreeSet<_> = source.features.iter().chain(sink.features).collect();
    let mut node = origin.dependency("node");
    if !features.is_empty() {
        let features: Vec<_> = features.iter().map(|it| format!("\"{it}\"")).collect();
        node = format!("{node}, features = [{}]", features.join(", "));
    }
    let added = sink.options.iter().filter(|it| !source.options.contains(it));
    let options: String = source.options.iter().chain(added).map(field).collect();
    let (minute_type, minute) = match what.to.has_times() {
        true => ("EventTime", "window.start"),
        false => ("String", "window.start.to_string()"),
    };
    let (slot, clone) = (name.replace('-', "_"), origin.copy_into_image());
    let value = |word: &str| match word {
        "name" => name.to_owned(),
        "rust" => env!("CARGO_PKG_RUST_VERSION").to_owned(),
        "node" => node.clone(),
        "sim" => origin.dependency("sim/gear-sim"),
        "context" => clone.as_ref().map_or("", |_| "--build-context gear=CLONE_OF_GEAR ").into(),
        "clone" => clone.clone().unwrap_or_default(),
        "options" => options.clone(),
        "minute_type" => minute_type.to_owned(),
        "minute" => minute.to_owned(),
        "slot" => slot.clone(),
        "source" => indented(&source.code.replace("@slot@", &slot)),
        "input" => indented(&what.from.test_input()),
        "sink" => indented(sink.code),
        _ => unreachable!("the templates have no other word between two `@`"),
    };
    // In one pass, so that a path with an `@` stays as it is.
    let filled = |template: &str| {
        let parts = template.split('@').enumerate();
        let parts = parts.map(|(at, part)| if at % 2 == 0 { part.to_owned() } else { value(part) });
        parts.collect::<String>().into_bytes()
    };
    let (main, tests) = match (what.from, what.to) {
        (Source::Postgres, Sink::Iceberg) => {
            (include_str!("template/copy.rs.in"), include_str!("template/copy_tests.rs.in"))
        }
        _ => (include_str!("template/main.rs.in"), include_str!("template/tests.rs.in")),
    };
    let mut files = vec![
        ("Cargo.toml", filled(include_str!("template/Cargo.toml.in"))),
        ("src/main.rs", filled(main)),
        ("src/tests.rs", filled(tests)),
        ("Dockerfile", filled(include_str!("template/Dockerfile.in"))),
        (".gitignore", IGNORED.into()),
        (".dockerignore", format!("/.git\n{IGNORED}").into()),
    ];
    files.extend(origin.lock_file().map(|lock| ("Cargo.lock", lock)));
    let data = source.file.into_iter().chain(sink.file);
    files.extend(data.map(|(path, content)| (path, content.to_vec())));
    files
}

fn field(JobOption { name, help, default }: &JobOption) -> String {
    indented(&format!("/// {help}\n#[arg(long, default_value = \"{default}\")]\n{name}: String,"))
        + "\n"
}

fn indented(code: &str) -> String {
    code.lines().map(|line| format!("    {line}")).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum as _;
    use tempfile::TempDir;

    use super::*;

    fn new(folder: PathBuf, from: Source, to: Sink) -> Result<String, NewError> {
        New { folder, from, to, gear: None }.create()
    }

    #[test]
    fn each_pair_of_connectors_has_its_features_and_each_option_once() {
        let parent = TempDir::new().expect("there is room");
        let own: toml::Table = include_str!("../../Cargo.toml").parse().expect("it is TOML");
        let pairs = Source::value_variants()
            .iter()
            .flat_map(|from| Sink::value_variants().iter().map(move |to| (*from, *to)));
        for (number, (from, to)) in pairs.enumerate() {
            let folder = parent.path().join(format!("job-{number}"));
            new(folder.clone(), from, to).expect("the folder is new");
            let read = |path| fs::read_to_string(folder.join(path)).expect("it was written");
            let manifest: toml::Table = read("Cargo.toml").parse().expect("it is TOML");
            let features = manifest["dependencies"]["gear-node"].get("features");
            for feature in features.and_then(|it| it.as_array()).into_iter().flatten() {
                let name = feature.as_str().expect("it is a name");
                assert!(own["features"].get(name).is_some(), "there is no feature {name}");
            }
            let main = read("src/main.rs");
            for JobOption { name, .. } in from.part().options.iter().chain(to.part().options) {
                assert_eq!(main.matches(&format!("    {name}: String,")).count(), 1, "{main}");
                assert!(main.contains(&format!("options.{name}")), "{main}");
            }
        }
    }

    #[test]
    fn a_folder_with_a_file_stays_as_it_is() {
        let parent = TempDir::new().expect("there is room");
        let folder = parent.path().join("mine");
        write_new(&folder.join("notes"), b"keep").expect("there is room");
        let error = new(folder.clone(), Source::Json, Sink::Json).expect_err("it has a file");
        assert!(error.to_string().ends_with("mine is not empty: choose another name"), "{error}");
        assert_eq!(fs::read_dir(folder).expect("it is there").count(), 1);
    }

    #[test]
    fn a_name_that_would_not_compile_is_refused() {
        assert_eq!(name_of(Path::new("../My Jobs/page-views_2/")), Ok("page-views_2"));
        for name in
            ["", ".", "a/..", "2nd", "a b", "a\"b", "é", "test", "gear_node", &"a".repeat(64)]
        {
            assert!(name_of(Path::new(name)).is_err(), "{name}");
        }
    }
}
