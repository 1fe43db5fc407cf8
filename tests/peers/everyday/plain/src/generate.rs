//! Writes the input: the same views in `FOLDER/json` and in `FOLDER/csv`.
//!
//! The digests of the right answers go to `FOLDER/counts` and `FOLDER/filter`. They come from the
//! views before these are written, so they depend on no parser.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;

use rustc_hash::FxHashMap;
use serde::Serialize;

use crate::digest::Digest;
use crate::records::{Count, Nested, Seconds, Whole};
use crate::views::{self, Random};
use crate::{BUFFER_BYTES, Fallible};

/// The time of the first view, in milliseconds since 1970: 2026-11-20T08:00:00Z.
const BEGIN: u64 = 1_795_161_600_000;
/// The number of files of the shape `flat`, and the milliseconds between two of its views.
const FLAT_FILES: u64 = 2;
const FLAT_STEP: u64 = 2;
/// The number of files of the shape `nested`. Each has the views of an hour.
const NESTED_FILES: u64 = 240;
const HOUR: u64 = 3_600_000;
/// A view of the shape `nested` is up to this many milliseconds older than its place says. The
/// watermarks of the jobs permit 5 seconds.
const DISORDER: u64 = 3_000;

/// Two files that cover the same time, as two servers write them.
pub fn flat(folder: &Path, rows: u64, seed: u64) -> Fallible {
    let (mut random, mut answers) = (Random(seed), Answers::default());
    for file in 0..FLAT_FILES {
        let mut files = Files::create(folder, file)?;
        for row in (file..rows).step_by(FLAT_FILES as usize) {
            let millis = BEGIN + row * FLAT_STEP;
            let view = views::flat(&mut random, millis);
            files.write(&serde_json::to_string(&view)?, &view)?;
            answers.add(&view, millis, &view.page, view.bytes);
        }
        files.close()?;
    }
    answers.write(folder)
}

/// A file for each hour.
pub fn nested(folder: &Path, rows: u64, seed: u64) -> Fallible {
    let (mut random, mut answers) = (Random(seed), Answers::default());
    for file in 0..NESTED_FILES {
        let mut files = Files::create(folder, file)?;
        for row in (file * rows).div_ceil(NESTED_FILES)..((file + 1) * rows).div_ceil(NESTED_FILES)
        {
            let millis = BEGIN + row * NESTED_FILES * HOUR / rows - random.below(DISORDER);
            let view = views::nested(&mut random, millis);
            let line = serde_json::to_string(&view)?;
            // Some programs write UTF-8, and others, such as Python, write escapes.
            let line = if random.below(2) == 0 { line } else { in_ascii(&line) };
            files.write(&line, &Row::of(&view))?;
            answers.add(&view, millis, &view.page, view.bytes);
        }
        files.close()?;
    }
    answers.write(folder)
}

/// The same JSON with an escape for each character that ASCII does not have.
fn in_ascii(json: &str) -> String {
    let mut ascii = String::with_capacity(2 * json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.push(char::from(byte)),
            _ => ascii.push_str(&format!("\\u{unit:04x}")),
        }
    }
    ascii
}

/// A nested view as a row of CSV.
#[derive(Serialize)]
struct Row<'a> {
    at: &'a str,
    user: u64,
    agent: &'a str,
    country: &'a str,
    city: &'a str,
    page: &'a str,
    title: &'a str,
    tags: String,
    comment: Option<&'a str>,
    status: u16,
    bytes: u64,
    seconds: Seconds,
}

impl<'a> Row<'a> {
    fn of(view: &'a Nested) -> Self {
        Self {
            at: &view.at,
            user: view.user,
            agent: &view.client.agent,
            country: &view.client.place.country,
            city: &view.client.place.city,
            page: &view.page,
            title: &view.title,
            tags: view.tags.join(";"),
            comment: view.comment.as_deref(),
            status: view.status,
            bytes: view.bytes,
            seconds: view.seconds,
        }
    }
}

/// A file of JSON, and the file of CSV with the same views.
struct Files {
    json: BufWriter<File>,
    csv: csv::Writer<File>,
}

impl Files {
    fn create(folder: &Path, number: u64) -> Fallible<Self> {
        let create = |format: &str| {
            fs::create_dir_all(folder.join(format))?;
            File::create(folder.join(format).join(format!("{number:03}.{format}")))
        };
        Ok(Self {
            json: BufWriter::with_capacity(BUFFER_BYTES, create("json")?),
            csv: csv::WriterBuilder::new()
                .buffer_capacity(BUFFER_BYTES)
                .from_writer(create("csv")?),
        })
    }

    fn write(&mut self, line: &str, row: &impl Serialize) -> Fallible {
        writeln!(self.json, "{line}")?;
        Ok(self.csv.serialize(row)?)
    }

    fn close(mut self) -> Fallible {
        self.json.flush()?;
        Ok(self.csv.flush()?)
    }
}

/// The right answers for the views so far.
#[derive(Default)]
struct Answers {
    sums: FxHashMap<(u64, String), (u64, u64)>,
    succeeded: Digest,
}

impl Answers {
    fn add(&mut self, view: &impl Whole, millis: u64, page: &str, bytes: u64) {
        let sum = self.sums.entry((millis / 60_000 * 60, page.to_owned())).or_default();
        *sum = (sum.0 + 1, sum.1 + bytes);
        if view.has_succeeded() {
            self.succeeded.add(view);
        }
    }

    fn write(self, folder: &Path) -> Fallible {
        let mut counts = Digest::default();
        for ((minute, page), (views, bytes)) in self.sums {
            counts.add(&Count { minute, page, views, bytes });
        }
        fs::write(folder.join("counts"), format!("{counts}\n"))?;
        Ok(fs::write(folder.join("filter"), format!("{}\n", self.succeeded))?)
    }
}
