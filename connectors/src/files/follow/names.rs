//! What the name of a file says about the log to which the file may belong.
//!
//! A name is only a guess: other programs can write to `app.1.log` too. So names choose the
//! candidates for the files of a log and order them, and identities and contents decide.

use std::cmp::Reverse;

/// A counter in the name of a rotated file has at most this many digits.
const COUNTER_DIGITS: usize = 4;
/// A number before an extension has at most this many digits. The port of a server has more.
const NUMBER_DIGITS: usize = 3;
/// What can be between the name of a log and the number or date of an old file; `0` stands for
/// nothing. Each program always writes the same mark.
pub(crate) const MARKS: [char; 4] = ['.', '-', '_', '0'];
/// One of the numbers before an extension is at least this high if they are a date. Those of an
/// address are lower.
const YEAR_MIN: u64 = 1_900;
/// A date in the name of a rotated file has at least this many digits.
const DATE_DIGITS: usize = 8;
/// What compressors add to the name of a rotated file.
const COMPRESSED: [&str; 6] = [".gz", ".zst", ".bz2", ".xz", ".lz4", ".Z"];

/// What stands behind the name of the log, or before its extension.
const WORDS: [&str; 3] = ["old", "prev", "bak"];

/// How the name of an old file differs from that of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    /// A counter or a date at the end: `app.log.1`, `app.log-20240102`.
    Suffix,
    /// One of the [`MARKS`] and a number or a date before the extension: `app.1.log`, `app1.log`,
    /// `app-2024-01-02.1.log`.
    Numbered(char),
    /// The only old file that a program or an editor keeps: `app.log.old`, `app-prev.log`. Each
    /// rotation gives this name to another file, which was the log before.
    OnlyOld,
}

/// The name of a file that can be an old one of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogName {
    /// The path that the file had while it was written.
    pub(crate) log: String,
    pub(crate) age: Age,
    pub(crate) style: Style,
    pub(crate) is_compressed: bool,
}

impl LogName {
    /// `None` unless the path looks like that of an old file.
    pub(crate) fn parse(path: &str) -> Option<Self> {
        let expanded = uncompressed(path).unwrap_or(path);
        let is_compressed = expanded.len() < path.len();
        let name = |log, age, style| Some(Self { log, age, style, is_compressed });
        if let Some((log, age)) = before_suffix(expanded) {
            return name(log.to_owned(), age, Style::Suffix);
        }
        if let Some((stem, extension)) = split_extension(expanded)
            && extension.starts_with(|first: char| first.is_ascii_alphabetic())
            && let dated = before_suffix(stem).filter(|(_, age)| age.has_year())
            && let Some((log, age)) = dated.or_else(|| before_number(stem))
        {
            let mark = stem[log.len()..].chars().next().filter(|mark| !mark.is_ascii_digit());
            return name(format!("{log}.{extension}"), age, Style::Numbered(mark.unwrap_or('0')));
        }
        let log = path.strip_suffix('~').or_else(|| before_word(path)).map(str::to_owned);
        let log = log.or_else(|| {
            let (stem, extension) = split_extension(path)?;
            Some(format!("{}.{extension}", before_word(stem)?))
        });
        name(log?, Age::Counter(Reverse(1)), Style::OnlyOld)
    }

    /// `None` unless the path has the style of `app.log.1`.
    pub(crate) fn suffixed(path: &str) -> Option<Self> {
        Self::parse(path).filter(|name| name.style == Style::Suffix)
    }

    /// `None` unless the path has the style of `app.1.log`.
    pub(crate) fn numbered(path: &str) -> Option<Self> {
        Self::parse(path).filter(|name| name.mark().is_some())
    }

    /// The mark in front of a number before the extension.
    pub(crate) const fn mark(&self) -> Option<char> {
        if let Style::Numbered(mark) = self.style { Some(mark) } else { None }
    }
}

/// The order of rotated files; the oldest is the lowest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Age {
    /// `app.log-20240102` or `app.log.2024-01-02.10`: its numbers, and the text that has them.
    Date(Vec<u64>, String),
    /// `app.log.1`, which is younger than `app.log.2` unless their times say otherwise.
    Counter(Reverse<u32>),
}

impl Age {
    fn has_year(&self) -> bool {
        matches!(self, Self::Date(numbers, _) if numbers.iter().any(|it| *it >= YEAR_MIN))
    }

    /// True if one file was written before another one, and their names show that.
    pub(crate) fn is_older(&self, than: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(than) && self < than
    }
}

/// The names that a file can have when it is compressed.
pub(crate) fn compressed(path: &str) -> impl Iterator<Item = String> {
    COMPRESSED.iter().map(move |suffix| format!("{path}{suffix}"))
}

/// The name that a file had before it was compressed. `None` if it is not compressed.
pub(crate) fn uncompressed(path: &str) -> Option<&str> {
    COMPRESSED.iter().find_map(|suffix| path.strip_suffix(suffix))
}

/// The folder of a path, with its `/`.
pub(crate) fn above(path: &str) -> &str {
    path.rfind('/').map_or("", |end| &path[..=end])
}

/// The path without `./`, which a list of files may leave out.
pub(crate) fn plain(path: &str) -> &str {
    path.trim_start_matches("./").trim_end_matches('/')
}

/// The name before a counter or a date at its end, and the age that this gives.
fn before_suffix(path: &str) -> Option<(&str, Age)> {
    let is_suffix = |byte: u8| byte.is_ascii_digit() || b"-._:T".contains(&byte);
    let digits = |text: &str| text.bytes().filter(u8::is_ascii_digit).count();
    if let Some((base, counter)) = path.rsplit_once('.')
        && (1..=COUNTER_DIGITS).contains(&counter.len())
        && digits(counter) == counter.len()
        && !base.is_empty()
        && !base.ends_with(|last: char| last.is_ascii_digit() || last == '/')
    {
        return Some((base, Age::Counter(Reverse(counter.parse().ok()?))));
    }
    let from = path.len() - path.bytes().rev().take_while(|byte| is_suffix(*byte)).count();
    let (base, date) = path.split_at(from);
    let is_date = date.starts_with(['-', '.', '_']) && digits(date) >= DATE_DIGITS;
    let is_name = !base.is_empty() && !base.ends_with('/');
    let numbers = date.split(|c: char| !c.is_ascii_digit());
    let numbers = numbers.filter_map(|number| number.parse::<u64>().ok());
    (is_date && is_name && date.ends_with(|last: char| last.is_ascii_digit()))
        .then(|| (base, Age::Date(numbers.collect(), date.to_owned())))
}

/// The name before a number, and the age that the number gives.
fn before_number(name: &str) -> Option<(&str, Age)> {
    let log = name.trim_end_matches(|c: char| c.is_ascii_digit());
    let number = &name[log.len()..];
    let mark = log.chars().next_back().filter(|last| MARKS.contains(last));
    let log = mark.and_then(|mark| log.strip_suffix(mark)).unwrap_or(log);
    // `app.1.2.log` has a version in its name.
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let parts = mark.and_then(|mark| log.rsplit_once(mark));
    let has_version = parts.is_some_and(|(_, last)| is_number(last));
    let is_name = !log.is_empty() && !log.ends_with('/') && !has_version;
    let is_short = (1..=NUMBER_DIGITS).contains(&number.len());
    (is_name && is_short).then_some((log, Age::Counter(Reverse(number.parse().ok()?))))
}

fn before_word(name: &str) -> Option<&str> {
    let log = WORDS.iter().find_map(|word| name.strip_suffix(word))?;
    log.strip_suffix(['.', '-', '_'])
}

fn split_extension(path: &str) -> Option<(&str, &str)> {
    path.rsplit_once('.').filter(|(_, extension)| !extension.contains('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_rotated_files() {
        for (path, base) in [
            ("a/app.log.1", Some("a/app.log")),
            ("a/app.log.12", Some("a/app.log")),
            ("app.log-20240102", Some("app.log")),
            ("app.log.2024-01-02", Some("app.log")),
            ("app.log-20240102-1704153600", Some("app.log")),
            ("app.log", None),
            ("app.log.1.gz", Some("app.log")),
            ("app.log-20240102.zst", Some("app.log")),
            ("app.log.gz", None),
            ("data-1", None),
            ("2024-01-02", None),
            ("a/2024-01-02", None),
            ("a/.1", None),
            (".1", None),
        ] {
            assert_eq!(LogName::suffixed(path).map(|name| name.log).as_deref(), base, "{path}");
        }
        let age = |path| LogName::suffixed(path).unwrap().age;
        assert!(age("a.10") < age("a.2") && age("a.2") < age("a.1"));
        assert!(age("a-20240102") < age("a-20240103.gz"));
        // Programs that rotate a log by its size number the files of a day.
        assert!(age("a.2024-01-02.9.gz") < age("a.2024-01-02.10.gz"));
        assert!(age("a.2024-01-02.10") < age("a.2024-01-03.0"));
    }

    #[test]
    fn names_with_a_number_before_their_extension() {
        for (path, log) in [
            ("logs/app.1.log", Some("logs/app.log")),
            ("app.12.log.gz", Some("app.log")),
            ("app.log.1", None),
            ("app.1", None),
            ("web1.2.log", Some("web1.log")),
            ("app.1.2", None),
            ("app.1.2.log", None),
            ("app-1.log", Some("app.log")),
            ("app_12.log.gz", Some("app.log")),
            ("logs/app1.log", Some("logs/app.log")),
            ("app-1-2.log", None),
            ("app-2024-01-02.1.log", Some("app.log")),
            ("app.2024-01-02.log.gz", Some("app.log")),
            ("app-20240102.log", Some("app.log")),
            ("node.1.log-20240102", None),
            ("10.0.0.1.log", None),
            ("host-192-168-10-12.log", None),
            ("redis.7000.log", None),
            ("logs/1.log", None),
            ("a/.1.log", None),
            ("logs.1.d/app", None),
        ] {
            assert_eq!(LogName::numbered(path).map(|name| name.log).as_deref(), log, "{path}");
        }
        let marks = ["a/app.1.log", "app-20240102.log.gz", "app_1.log", "app12.log", "app.log"];
        assert_eq!(
            marks.map(|path| LogName::parse(path)?.mark()),
            [Some('.'), Some('-'), Some('_'), Some('0'), None]
        );
        let age = |path| LogName::numbered(path).unwrap().age;
        assert!(age("a.10.log") < age("a.2.log.gz") && age("a.2.log") < age("a1.log"));
        assert!(age("a-2024-01-02.9.log") < age("a-2024-01-02.10.log.gz"));
    }

    #[test]
    fn names_of_only_old_files() {
        for (path, log) in [
            ("logs/LOG.old", Some("logs/LOG")),
            ("logs/app-prev.log", Some("logs/app.log")),
            ("notes.txt~", Some("notes.txt")),
            ("logs/gold", None),
            ("logs-old.d/app", None),
            ("app.log.1", None),
        ] {
            let name = LogName::parse(path).filter(|name| name.style == Style::OnlyOld);
            assert_eq!(name.map(|name| name.log).as_deref(), log, "{path}");
        }
    }
}
