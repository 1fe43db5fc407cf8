//! The jobs as a loop in each of two threads. The threads exchange no records, take no checkpoints,
//! and do not wait for the disk. They keep all counts until the end of the input.

use std::borrow::Cow;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::UNIX_EPOCH;

use rustc_hash::FxHashMap;
use serde::Deserialize;

use crate::records::Whole;
use crate::{BUFFER_BYTES, Fallible, in_threads, lines};

/// The fields that a count reads. A text is copied only if it has an escape.
#[derive(Deserialize)]
struct View<'a> {
    #[serde(borrow)]
    at: Cow<'a, str>,
    #[expect(dead_code, reason = "the engines decode it too")]
    user: u64,
    #[serde(borrow)]
    page: Cow<'a, str>,
    bytes: u64,
}

/// The views and the bytes, by minute and page.
#[derive(Default)]
struct Sums(FxHashMap<u64, FxHashMap<String, (u64, u64)>>);

impl Sums {
    fn count(&mut self, view: &View<'_>) -> Fallible {
        let second = humantime::parse_rfc3339(&view.at)?.duration_since(UNIX_EPOCH)?.as_secs();
        self.add(second - second % 60, &view.page, 1, view.bytes);
        Ok(())
    }

    fn add(&mut self, minute: u64, page: &str, views: u64, bytes: u64) {
        let pages = self.0.entry(minute).or_default();
        match pages.get_mut(page) {
            Some(sum) => *sum = (sum.0 + views, sum.1 + bytes),
            None => drop(pages.insert(page.to_owned(), (views, bytes))),
        }
    }

    fn iter(&self) -> impl Iterator<Item = (u64, &str, u64, u64)> {
        self.0.iter().flat_map(|(minute, pages)| {
            pages.iter().map(|(page, (views, bytes))| (*minute, page.as_str(), *views, *bytes))
        })
    }
}

/// Counts by page and minute, from JSON lines.
pub fn count_json(input: &Path, output: &Path) -> Fallible {
    count(input, output, |file, sums| lines(file, |line| sums.count(&serde_json::from_str(line)?)))
}

/// Counts by page and minute, from CSV with a header.
pub fn count_csv(input: &Path, output: &Path) -> Fallible {
    count(input, output, |file, sums| {
        let mut rows = csv::ReaderBuilder::new().buffer_capacity(BUFFER_BYTES).from_path(file)?;
        let header = rows.headers()?.clone();
        let mut row = csv::StringRecord::new();
        while rows.read_record(&mut row)? {
            sums.count(&row.deserialize(Some(&header))?)?;
        }
        Ok(())
    })
}

fn count(
    input: &Path,
    output: &Path,
    read: impl Fn(&Path, &mut Sums) -> Fallible + Sync,
) -> Fallible {
    let mut parts = in_threads(input, |_, files| {
        let mut sums = Sums::default();
        for file in files {
            read(file, &mut sums)?;
        }
        Ok(sums)
    })?;
    let mut all = parts.pop().unwrap_or_default();
    for (minute, page, views, bytes) in parts.iter().flat_map(Sums::iter) {
        all.add(minute, page, views, bytes);
    }
    let mut out = create(output, 0)?;
    for (minute, page, views, bytes) in all.iter() {
        writeln!(out, "{minute},{page},{views},{bytes}")?;
    }
    // The process ends next, which frees the memory at once.
    std::mem::forget((all, parts));
    Ok(out.flush()?)
}

/// Decodes each view, and encodes those that succeeded.
pub fn filter<T: Whole>(input: &Path, output: &Path) -> Fallible {
    in_threads(input, |thread, files| {
        let mut out = create(output, thread)?;
        for file in files {
            lines(file, |line| {
                let view: T = serde_json::from_str(line)?;
                if view.has_succeeded() {
                    serde_json::to_writer(&mut out, &view)?;
                    out.write_all(b"\n")?;
                }
                Ok(())
            })?;
        }
        Ok(out.flush()?)
    })?;
    Ok(())
}

fn create(folder: &Path, part: usize) -> Fallible<BufWriter<File>> {
    fs::create_dir_all(folder)?;
    Ok(BufWriter::with_capacity(BUFFER_BYTES, File::create(folder.join(format!("part-{part}")))?))
}
