//! Notices the folder of a table. Its files also hold the rows that were updated or deleted, and
//! those of writes that have failed; only its log says which count.

use std::collections::BTreeSet;

use gear_connectors::internal::{Arrivals, io_error};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};

/// The formats of tables, and what their folders have.
const LOGS: [(&str, &str); 4] = [
    ("Delta", "_delta_log/*.json"),
    ("Iceberg", "metadata/*.metadata.json"),
    ("Hudi", ".hoodie/hoodie.properties"),
    ("Spark's streaming file sink", "_spark_metadata/*"),
];
/// The most folders that are looked at for one pattern.
const FOLDERS_MAX: usize = 16;

/// The folder of the table to which a file would belong.
fn root(path: &str) -> &str {
    let mut folder = path.rsplit_once('/').map_or(".", |it| it.0);
    while let Some((above, name)) = folder.rsplit_once('/')
        && (name.contains('=') || ["data", "metadata"].contains(&name))
    {
        folder = above;
    }
    folder
}

/// Refuses the files of a pattern if they are those of a table, unless it names one by itself.
pub(crate) fn refuse(
    pattern: &str,
    found: &[FileInfo],
    files: &mut dyn Files,
) -> Result<(), IoError> {
    if found.iter().all(|file| file.path == pattern) {
        return Ok(());
    }
    refuse_roots(&[pattern], found.iter().map(|file| &*file.path), files)
}

/// The same for the partitions of followed files.
pub(crate) fn refuse_followed<'a>(
    patterns: &[String],
    names: impl Iterator<Item = &'a str>,
    files: &mut dyn Files,
) -> Result<(), IoError> {
    refuse_roots(patterns, names.filter_map(Arrivals::path_of), files)
}

/// Looks for a log in the folders that the patterns name, and in those above the files.
fn refuse_roots<'a>(
    patterns: &[impl AsRef<str>],
    paths: impl Iterator<Item = &'a str>,
    files: &mut dyn Files,
) -> Result<(), IoError> {
    let roots: BTreeSet<_> = paths.map(root).collect();
    let own = patterns.iter().map(|it| it.as_ref().trim_end_matches('/'));
    let own = own.filter(|it| !roots.contains(it) && !it.contains('*'));
    for folder in own.chain(roots.iter().map(|it| &**it)).take(FOLDERS_MAX * patterns.len()) {
        for (format, log) in LOGS {
            let has_log = match files.list(&format!("{folder}/{log}")) {
                Err(error) if error.kind == IoErrorKind::Unavailable => return Err(error),
                found => found.is_ok_and(|found| !found.is_empty()),
            };
            if has_log {
                let reason = format!(
                    "it is a table of {format}, whose files can also hold rows that were updated, \
                     deleted or never committed; export the table, or call `.as_plain_files()` of \
                     the source if rows were only added, and no write has failed"
                );
                return Err(io_error(folder, reason, IoErrorKind::Other));
            }
        }
    }
    Ok(())
}
