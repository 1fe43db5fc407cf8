//! Names of programs and editors that keep one old file, such as `app.log.old` beside `app.log`.
//!
//! Each rotation gives this name to another file, which was the log before. So a partition that
//! began with such a file ends with it. It would otherwise read the lines of the log once more.

use super::rotation::numbered;
use crate::files::source::patterns::Patterns;

/// What stands behind the name of the log, or before its extension.
const WORDS: [&str; 3] = ["old", "prev", "bak"];

/// True if a file has the name of the only old file of a log that the source follows too.
pub(crate) fn is_only_old(patterns: &Patterns, path: &str) -> bool {
    // Other old files can have such names too: `app1.old` counts as one of `app.old`.
    log_of(path).is_some_and(|log| patterns.stand_for(&log)) && numbered(path).is_none()
}

/// The log of which a file is the only old one, by its name.
fn log_of(path: &str) -> Option<String> {
    if let Some(log) = path.strip_suffix('~').or_else(|| before_word(path)) {
        return Some(log.to_owned());
    }
    let (stem, extension) = path.rsplit_once('.').filter(|(_, last)| !last.contains('/'))?;
    Some(format!("{}.{extension}", before_word(stem)?))
}

fn before_word(name: &str) -> Option<&str> {
    let log = WORDS.iter().find_map(|word| name.strip_suffix(word))?;
    log.strip_suffix(['.', '-', '_'])
}

#[cfg(test)]
mod tests {
    use crate::files::follow::tests::rotation::{LOG, lines, sorted, start};
    use crate::files::source;
    use crate::files::source::tests::reading::saved;
    use crate::model::ModelDisk;

    use super::*;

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
            assert_eq!(log_of(path).as_deref(), log, "{path}");
        }
    }

    #[test]
    fn a_log_that_gets_the_name_of_an_old_file_is_read_once() {
        for (old, is_stopped) in [
            ("logs/app.log.old", false),
            ("logs/app.log.old", true),
            ("logs/app-prev.log", false),
            ("logs/app.log~", true),
        ] {
            let mut disk = ModelDisk::new(0);
            disk.put(old, "zero\n");
            disk.put(LOG, "one\n");
            let connector = source([LOG, old]).follow();
            let mut reader = start(&connector, &[], &mut disk);
            assert_eq!(sorted(&mut reader, &mut disk), lines("one zero"));
            for text in ["two\n", "three\n"] {
                let positions = saved(&reader);
                disk.rename(LOG, old);
                disk.put(LOG, text);
                if is_stopped {
                    reader = start(&connector, &positions, &mut disk);
                }
                assert_eq!(sorted(&mut reader, &mut disk), lines(text), "{old}");
            }
            // Another file of this name is read.
            disk.put(old, "other\n");
            assert_eq!(sorted(&mut reader, &mut disk), lines("other"), "{old}");
        }
    }
}
