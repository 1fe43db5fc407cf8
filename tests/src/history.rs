//! Input for jobs that read history: lines with a time in seconds, a key and a text.

use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::path::Path;

/// The first time of all lines.
pub const BEGIN: u64 = 1_700_000_000;

/// Every `step`th of these lines. Each has a key of its own and about 100 bytes, and a hundred of
/// them have the same second.
#[must_use]
pub fn rows(numbers: Range<u64>, step: usize) -> String {
    let (mut lines, text) = (String::new(), "x".repeat(80));
    for number in numbers.step_by(step) {
        let _ = writeln!(lines, "{}\tk{number}\t{text}", BEGIN + number / 100);
    }
    lines
}

/// Writes a log for each day, in which each user has two lines in a row. Returns the number of all
/// users: none of them comes again.
///
/// # Panics
/// If the files cannot be written.
#[must_use]
pub fn daily_logs(folder: &Path, days: u64, users: u64) -> u64 {
    fs::create_dir_all(folder).expect("the folder can be made");
    for day in 0..days {
        let mut lines = String::new();
        for line in 0..2 * users {
            let at = BEGIN + day * 86_400 + line * 86_400 / (2 * users);
            let _ = writeln!(lines, "{at}\tuser-{day}-{}", line / 2);
        }
        fs::write(folder.join(format!("{day:03}.log")), lines).expect("the file can be written");
    }
    days * users
}
