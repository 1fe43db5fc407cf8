//! Logs that programs write while a job follows them. They are rotated as `logrotate` does it, by
//! renaming or by copying and truncating; new ones appear, and old ones are removed.

use std::collections::BTreeMap;

use gear_connectors::common::faults::Faults;
use gear_connectors::files;
use gear_connectors::model::ModelDisk;
use gear_core::clock::Watermarks;
use gear_core::dsl::{App, FromInput, Stream};
use gear_core::time::{Duration, Time};

use super::folders::{folder, line, parse};
use super::source::{Entry, PartitionData, Rows};
use super::topics::{as_bytes, decoder};
use super::{Row, encode, event_time};
use crate::oracle::quarantine::cut;
use crate::random::{Part, Random};

type Plain = Stream<Row, FromInput<Row>>;

/// How a job follows logs.
#[derive(Clone, Copy, Debug)]
pub struct Logs {
    /// The source follows a pattern and not a folder.
    pattern: bool,
    read: fn(&Self, &mut App<()>, usize, Watermarks) -> Plain,
}

impl Logs {
    /// Draws how the job names its logs. The connectors have the bugs `F`.
    #[must_use]
    pub fn draw<F: Faults>(random: &mut Random) -> Self {
        Self { pattern: random.permille(300), read: read::<F> }
    }

    /// The rows of the source with this number.
    pub(super) fn read(&self, app: &mut App<()>, number: usize, watermarks: Watermarks) -> Plain {
        (self.read)(self, app, number, watermarks)
    }
}

fn read<F: Faults>(logs: &Logs, app: &mut App<()>, number: usize, watermarks: Watermarks) -> Plain {
    let pattern = format!("{}{}", folder(number), if logs.pattern { "*" } else { "" });
    let source = files::bytes_source([pattern]).follow();
    app.source(&format!("source-{number}"), source.with_faults::<F>())
        .try_map::<Row, _, _>(&decoder(number), |line| parse(line))
        .event_time(&format!("time-{number}"), event_time)
        .watermarks(watermarks)
        .fork()
}

/// How a log is rotated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rotation {
    /// It becomes `.1`, and the older ones move up.
    Rename,
    /// It gets a date at its end.
    RenameToDate,
    /// Its first file gets a name that does not say to which log it belongs. Later ones become
    /// `.1`: a file has to be seen under its first name to be known again under any other.
    RenameToAny,
    /// It is copied to `.1` at the end of a line, and then truncated. A copy is known by its
    /// beginning, so each file has to begin with another line.
    CopyAndTruncate,
    /// It becomes `app.1.log`, or has this mark before the number, and the older ones move up. The
    /// program does this itself, between two lines, and opens the next file at once.
    Renumber(char),
}

/// Of 1,000 programs, those whose old files have a number before their extension.
const RENUMBERED: u64 = 300;
/// Of 1,000 steps of a program, those that are a part of a rotation.
const ROTATIONS: u64 = 250;
/// Of 1,000 rotations, those in which the oldest file is removed, if the job has read it.
const REMOVALS: u64 = 500;
/// A log is rotated when it is at least this old. New files are looked for every second.
const AGE_MIN: Duration = Duration::from_secs(3);
/// A job that has been started looks at all of its logs within this time.
/// `docs/connectors/following-logs.md` says what can happen if the first rotation of one whose old
/// files have a number before their extension falls between the looks of two tasks.
const FIRST_LOOKS: Duration = Duration::from_secs(2);
/// The programs write everything within about this time, in nanoseconds. Long lines in small bursts
/// would otherwise take longer than a run may last.
const WRITING_MAX: u64 = 200_000_000_000;
/// Lines are on the disk after this time, although no program syncs its log.
const WRITTEN_BACK: Duration = Duration::from_secs(30);
/// A power cut takes at most this many lines of a log.
const LOST_LINES_MAX: u64 = 8;
/// It leaves at least this many bytes, and half of the file: less could be a banner.
const KEPT_MIN: usize = 64;
/// At least this many rotated files stay.
const ROTATED_MIN: usize = 1;

/// How often each line has arrived in the output, or was written. A line that a rotation has cut in
/// two leaves pieces that other files have too.
pub type Counts = BTreeMap<Vec<u8>, usize>;

/// A file that a program has written, or is writing.
#[derive(Clone, Debug)]
struct Written {
    path: String,
    text: Vec<u8>,
}

/// A program that writes one log.
#[derive(Clone, Debug)]
struct Program {
    /// The name of its log.
    log: String,
    rotation: Rotation,
    /// It writes this many bytes at a time, at most.
    burst: u64,
    /// What it will write.
    rest: Vec<u8>,
    /// All files that it has written, the present one last.
    files: Vec<Written>,
    /// The first files of this number are gone.
    removed: usize,
    /// The last file has been renamed or copied, and is still being written to, or still to be
    /// truncated.
    is_rotating: bool,
    /// When it began to write the last file.
    since: Time,
    /// When it wrote last, and how many bytes of the last file no power cut can take.
    written_at: Time,
    durable: usize,
}

/// The programs whose logs a job follows.
#[derive(Clone, Debug)]
pub(crate) struct Programs {
    /// The present time.
    pub now: Time,
    random: Random,
    /// Draws what a power cut takes.
    losses: Random,
    /// The programs by source.
    programs: Vec<Vec<Program>>,
    /// The time between two steps, in nanoseconds, at most.
    pause: u64,
    /// Of 1,000 requests of a source, those before which something happens.
    interferes: u64,
    /// The job does not run. So logs can be rotated several times before it looks again.
    is_down: bool,
    /// When the job first looked for old files since it was started.
    first_look: Option<Time>,
}

impl Programs {
    /// The programs that write the entries of these sources, each partition to a log of its own.
    #[must_use]
    pub(crate) fn new(seed: u64, sources: &[Rows]) -> Self {
        let mut random = Part::LogWriters.random(seed);
        let mut later = Part::LaterLogWriters.random(seed);
        let mut program = |folder: &str, data: &PartitionData| {
            let rotation = random.pick(&[
                Rotation::Rename,
                Rotation::RenameToDate,
                Rotation::RenameToAny,
                Rotation::CopyAndTruncate,
            ]);
            let is_renumbered = later.permille(RENUMBERED);
            let mark = if data.entries.len().is_multiple_of(2) { '.' } else { '_' };
            let lines = data.entries.iter().flat_map(|it| [line(it), b"\n".to_vec()].concat());
            Program {
                log: format!("{folder}{}.log", data.name),
                rotation: if is_renumbered { Rotation::Renumber(mark) } else { rotation },
                burst: random.pick(&[30, 300, 5_000]),
                rest: lines.collect(),
                files: Vec::new(),
                removed: 0,
                is_rotating: false,
                since: Time::ZERO,
                written_at: Time::ZERO,
                durable: 0,
            }
        };
        let programs = sources.iter().enumerate().map(|(number, rows)| {
            rows.partitions.iter().map(|data| program(&folder(number), data)).collect()
        });
        let programs: Vec<Vec<Program>> = programs.collect();
        // On average, a program writes half of its burst, after half of the longest pause.
        let bursts = programs.iter().flatten().map(|it| it.rest.len() as u64 / it.burst);
        let pause_max = WRITING_MAX / (1 + bursts.sum::<u64>());
        let pause = pause_max.min(random.pick(&[100_000_000, 1_000_000_000]));
        let interferes = random.pick(&[0, 10, 100]);
        let (now, losses) = (Time::ZERO, Part::LostLogEnds.random(seed));
        Self { now, programs, pause, interferes, is_down: false, first_look: None, random, losses }
    }

    /// The job is stopped, or started again.
    pub(crate) fn set_down(&mut self, is_down: bool) {
        (self.is_down, self.first_look) = (is_down, None);
    }

    /// The job looks for old files.
    pub(crate) fn look(&mut self) {
        self.first_look.get_or_insert(self.now);
    }

    /// How long it takes until one of them does something.
    pub(crate) fn pause(&mut self) -> Duration {
        Duration::from_nanos(1 + self.random.below(self.pause))
    }

    /// One of the programs writes, or its log is rotated. `read` is what has arrived in the output.
    /// Returns what happened; `None` if all have written everything.
    pub(crate) fn step(
        &mut self,
        disk: &mut ModelDisk,
        read: impl FnOnce() -> Counts,
    ) -> Option<&'static str> {
        let is_down = self.is_down;
        let is_looking = self.first_look.is_some_and(|first| self.now < first + FIRST_LOOKS);
        let mut programs: Vec<&mut Program> = self.programs.iter_mut().flatten().collect();
        let is_busy = |index: &usize| !programs[*index].is_through();
        let busy: Vec<usize> = (0..programs.len()).filter(is_busy).collect();
        if busy.is_empty() {
            return None;
        }
        let program = programs.swap_remove(busy[self.random.place(busy.len())]);
        let was_read = |own: &[Written], file: &Written| {
            let others = programs.iter().flat_map(|program| program.files.iter());
            have_arrived(file.lines(), &count(own.iter().chain(others)), &read())
        };
        Some(program.step(self.now, is_down, is_looking, disk, &mut self.random, was_read))
    }

    /// The power goes, and logs lose their last lines. True if one has. Only logs whose lines have
    /// all `arrived` do: the model could not say whether another line has to count.
    pub(crate) fn lose_power(&mut self, disk: &mut ModelDisk, arrived: &Counts) -> bool {
        let written = count(self.programs.iter().flatten().flat_map(|it| it.files.iter()));
        let mut has_lost = false;
        for program in self.programs.iter_mut().flatten() {
            let is_read = |file: &Written| have_arrived(file.lines(), &written, arrived);
            if program.files.last().is_some_and(is_read) {
                let lines = self.losses.between(1, LOST_LINES_MAX);
                has_lost |= program.lose_end(self.now, lines as usize, disk);
            }
        }
        has_lost
    }

    /// Sometimes one of the programs does something, between two requests of a source.
    pub(crate) fn interfere(&mut self, disk: &mut ModelDisk) {
        if self.interferes > 0 && self.random.permille(self.interferes) {
            self.step(disk, Counts::new);
        }
    }

    /// What a reader of each line would have read, for the model.
    #[must_use]
    pub(crate) fn written(&self, sources: &[Rows]) -> Vec<Rows> {
        let lines = |program: &Program| PartitionData {
            name: program.log.clone(),
            entries: program.files.iter().flat_map(Written::lines).map(Entry::Malformed).collect(),
        };
        let rows = sources.iter().zip(&self.programs).map(|(rows, programs)| Rows {
            partitions: programs.iter().map(lines).collect::<Vec<_>>().into(),
            ..rows.clone()
        });
        rows.collect()
    }

    /// True if everything has been written, and has arrived in the output. `arrived` looks there,
    /// which takes long.
    #[must_use]
    pub(crate) fn are_through(&self, arrived: impl FnOnce() -> Counts) -> bool {
        let programs = || self.programs.iter().flatten();
        let files = || programs().flat_map(|program| program.files.iter());
        programs().all(Program::is_through)
            && have_arrived(files().flat_map(Written::lines), &count(files()), &arrived())
    }
}

/// How often these files have each line.
fn count<'a>(files: impl Iterator<Item = &'a Written>) -> Counts {
    let mut counts = Counts::new();
    for line in files.flat_map(Written::lines) {
        *counts.entry(arrives_as(&line)).or_default() += 1;
    }
    counts
}

/// True if each of these lines has arrived as often as it was written.
fn have_arrived(
    mut lines: impl Iterator<Item = Vec<u8>>,
    written: &Counts,
    arrived: &Counts,
) -> bool {
    lines.all(|line| {
        let line = arrives_as(&line);
        arrived.get(&line) >= written.get(&line)
    })
}

/// The bytes of a line in the output of a job that copies its input: a row, or a record in the
/// quarantine.
fn arrives_as(line: &[u8]) -> Vec<u8> {
    let refused = || cut(&as_bytes(line));
    parse(line).map_or_else(|_| refused(), |row| encode(&row))
}

impl Written {
    fn lines(&self) -> impl Iterator<Item = Vec<u8>> + use<> {
        let mut lines: Vec<_> =
            self.text.split(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect();
        lines.pop_if(|last| last.is_empty());
        lines.into_iter()
    }
}

impl Program {
    /// True if it has written everything, and no rotation is half done.
    fn is_through(&self) -> bool {
        self.rest.is_empty() && !self.is_rotating
    }

    fn step(
        &mut self,
        now: Time,
        is_down: bool,
        is_looking: bool,
        disk: &mut ModelDisk,
        random: &mut Random,
        was_read: impl FnOnce(&[Written], &Written) -> bool,
    ) -> &'static str {
        let is_renumbered = matches!(self.rotation, Rotation::Renumber(_));
        if self.files.is_empty() {
            self.begin(now, disk);
            return "a log appeared";
        }
        // What is written between the copy and the truncation is lost for every reader.
        let is_copied = self.is_rotating && self.rotation == Rotation::CopyAndTruncate;
        let is_whole = self.files.last().is_none_or(|file| file.text.ends_with(b"\n"));
        let is_old = self.is_rotating || is_down && is_renumbered || now >= self.since + AGE_MIN;
        // If the first file gets any other name before it is seen, nothing tells that its
        // unfinished last line is a line.
        let is_cut = match self.rotation {
            Rotation::CopyAndTruncate | Rotation::Renumber(_) => !is_whole,
            Rotation::RenameToAny => !is_whole && self.files.len() == 1,
            Rotation::Rename | Rotation::RenameToDate => false,
        };
        let may_rotate = is_old && !is_cut;
        let is_held = is_renumbered && is_looking;
        if !(is_copied || may_rotate && random.permille(ROTATIONS) && !is_held) {
            let mut len = random.between(1, self.burst).min(self.rest.len() as u64) as usize;
            if is_renumbered && len > 0 {
                let rest = self.rest[len - 1..].iter().position(|byte| *byte == b'\n');
                len += rest.unwrap_or_default();
            }
            let file = self.files.last_mut().expect("one was begun above");
            if now >= self.written_at + WRITTEN_BACK {
                self.durable = disk.content(&file.path).map_or(0, <[u8]>::len);
            }
            self.written_at = now;
            disk.append(&file.path, &self.rest[..len]);
            file.text.extend(self.rest.drain(..len));
            return "a log has grown";
        }
        if self.is_rotating {
            self.is_rotating = false;
            if self.rotation == Rotation::CopyAndTruncate {
                disk.truncate(&self.log, 0);
                self.files.push(Written { path: self.log.clone(), text: Vec::new() });
                (self.since, self.durable) = (now, 0);
                return "a log was truncated";
            }
            self.begin(now, disk);
            return "a log was begun again";
        }
        if random.permille(REMOVALS) {
            // A younger file that begins with the whole text of a removed one looks like its copy.
            let has_twin = |file: &Written| {
                let mut younger = self.files[self.removed + 1..].iter();
                !file.text.is_empty() && younger.any(|it| it.text.starts_with(&file.text))
            };
            let done = self
                .files
                .get(self.removed)
                .filter(|_| self.removed + ROTATED_MIN + 1 < self.files.len())
                .filter(|file| !has_twin(file));
            let is_read = done.is_some_and(|file| was_read(&self.files, file));
            if let Some(file) = done.filter(|_| is_read) {
                disk.remove(&file.path);
                self.removed += 1;
                return "a rotated log was removed";
            }
        }
        self.is_rotating = !is_renumbered;
        self.rotate(disk);
        if is_renumbered {
            self.begin(now, disk);
        }
        "a log was rotated"
    }

    /// Takes up to this many whole lines from the end of the log. False if it can lose none.
    fn lose_end(&mut self, now: Time, lines: usize, disk: &mut ModelDisk) -> bool {
        let text = disk.content(&self.log).unwrap_or_default();
        let Some((b'\n', before)) = text.split_last() else { return false };
        let least = self.durable.max(KEPT_MIN).max(text.len() / 2);
        let ends = (least..=before.len()).rev().filter(|end| before[end - 1] == b'\n');
        let may_lose = !self.is_rotating && now < self.written_at + WRITTEN_BACK;
        let Some(kept) = ends.take(lines).last().filter(|_| may_lose) else { return false };
        disk.truncate(&self.log, kept);
        self.durable = kept;
        true
    }

    fn begin(&mut self, now: Time, disk: &mut ModelDisk) {
        (self.since, self.durable) = (now, 0);
        disk.append(&self.log, b"");
        self.files.push(Written { path: self.log.clone(), text: Vec::new() });
    }

    /// Renames or copies the log. The program still writes to the same file.
    fn rotate(&mut self, disk: &mut ModelDisk) {
        let count = self.files.len();
        let last = count - 1;
        let log = self.log.clone();
        let rotation = self.rotation;
        let old = |number: usize| match (rotation, log.strip_suffix(".log")) {
            (Rotation::Renumber(mark), Some(log)) => format!("{log}{mark}{number}.log"),
            _ => format!("{log}.{number}"),
        };
        let to = match self.rotation {
            Rotation::RenameToDate => format!("{log}-{}", 20_240_101 + count),
            Rotation::RenameToAny if last == 0 => log.replace(".log", ".old"),
            _ => {
                // The youngest one is `.1`, so all others get the next number.
                let from = match self.rotation {
                    Rotation::RenameToAny => self.removed.max(1),
                    _ => self.removed,
                };
                for (index, file) in self.files[..last].iter_mut().enumerate().skip(from) {
                    let to = old(count - index);
                    disk.rename(&file.path, &to);
                    file.path = to;
                }
                old(1)
            }
        };
        if self.rotation == Rotation::CopyAndTruncate {
            let copy = disk.content(&log).unwrap_or_default().to_vec();
            disk.put(&to, copy);
        } else {
            disk.rename(&log, &to);
        }
        self.files[last].path = to;
    }
}

#[cfg(test)]
mod tests {
    use super::super::source::{Gate, Pace};
    use super::*;

    #[test]
    fn a_piece_of_a_line_has_arrived_only_if_that_of_each_file_has() {
        let file = |text: &str| Written { path: String::new(), text: text.as_bytes().to_vec() };
        let files = [file("bad 1\n000"), file("000")];
        let written = count(files.iter());
        assert!(!have_arrived(files[1].lines(), &written, &count(files[..1].iter())));
        assert!(have_arrived(files[1].lines(), &written, &written));
    }

    #[test]
    fn long_lines_are_written_before_a_run_has_to_end() {
        let row = |id| Entry::Row((id, 1, 1, "x".repeat(5_000)));
        let data = PartitionData { name: "part-0".to_owned(), entries: (0..20).map(row).collect() };
        let pace = Pace { burst: 1, gap: Duration::ZERO };
        let rows =
            [Rows { partitions: vec![data].into(), pace, gate: Gate::default(), pauses: None }];
        for seed in 0..10 {
            let mut programs = Programs::new(seed, &rows);
            let mut disk = ModelDisk::new(seed);
            while programs.step(&mut disk, Counts::new).is_some() {
                programs.now = programs.now + programs.pause();
            }
            assert!(programs.now < Time(2 * WRITING_MAX), "seed {seed}: {}", programs.now);
        }
    }
}
