//! What Hadoop's configuration says about new files. Hadoop's own client applies these properties,
//! and neither the client library nor the name node does.

use hdfs_native::WriteOptions;

use super::configuration::Configuration;

const UMASK: &str = "fs.permissions.umask-mode";
const REPLICATION: &str = "dfs.replication";
const BLOCK_SIZE: &str = "dfs.blocksize";
/// Hadoop's default umask.
const UMASK_DEFAULT: u32 = 0o022;
/// The suffixes of sizes. Each stands for 1,024 times the one before.
const SUFFIXES: &str = "kmgtpe";

/// How new files and folders are created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NewFiles {
    umask: u32,
    /// `None` leaves it to the name node.
    replication: Option<u32>,
    /// `None` leaves it to the name node.
    block_size: Option<u64>,
}

impl NewFiles {
    /// # Errors
    /// Which property has a value that is not valid.
    pub(crate) fn of(configuration: &Configuration) -> Result<Self, String> {
        // A reference can name what only a Java program knows. Then the name node decides. An
        // unknown umask is refused, because the default could show private files to others.
        let known = |name| configuration.get(name).filter(|value| !value.contains("${"));
        let count = |value: &str| value.parse().ok().filter(|count| *count > 0);
        let advice = "set an octal number such as 027";
        Ok(Self {
            umask: parsed(UMASK, configuration.get(UMASK), advice, umask)?.unwrap_or(UMASK_DEFAULT),
            replication: parsed(REPLICATION, known(REPLICATION), "set a number such as 3", count)?,
            block_size: parsed(BLOCK_SIZE, known(BLOCK_SIZE), "set a size such as 128m", size)?,
        })
    }

    /// The options of a new file.
    pub(crate) fn options(self) -> WriteOptions {
        let Self { umask, replication, block_size } = self;
        WriteOptions { permission: 0o666 & !umask, replication, block_size, ..Default::default() }
    }

    /// The permissions of a new folder.
    pub(crate) const fn folder_permission(self) -> u32 {
        0o777 & !self.umask
    }
}

/// Parses the value of a property; `None` if it has no value.
fn parsed<T>(
    name: &str,
    value: Option<&str>,
    advice: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, String> {
    let Some(value) = value else { return Ok(None) };
    let wrong = || format!("the property {name} has the value `{value}`; {advice}");
    parse(value).map(Some).ok_or_else(wrong)
}

/// Parses a umask: an octal number, or the permissions that it leaves, such as `u=rwx,g=rx,o=`.
fn umask(value: &str) -> Option<u32> {
    if let Ok(umask) = u32::from_str_radix(value, 8) {
        return (umask <= 0o777).then_some(umask);
    }
    let mut left = 0;
    for clause in value.split(',').map(str::trim) {
        let at = clause.find(['=', '+', '-'])?;
        let (who, change) = clause.split_at(at);
        let (operation, what) = change.split_at(1);
        let mut digit = 0;
        for permission in what.chars() {
            digit |= match permission {
                'r' => 4,
                'w' => 2,
                'x' => 1,
                _ => return None,
            };
        }
        let who = if who.is_empty() { "a" } else { who };
        for who in who.chars() {
            let digits = match who {
                'u' => 0o100,
                'g' => 0o010,
                'o' => 0o001,
                'a' => 0o111,
                _ => return None,
            };
            left = match operation {
                "=" => left & !(digits * 7) | (digits * digit),
                "+" => left | (digits * digit),
                _ => left & !(digits * digit),
            };
        }
    }
    Some(0o777 & !left)
}

/// Parses a size such as `134217728` or `128m`.
fn size(value: &str) -> Option<u64> {
    let suffix = value.chars().next_back()?.to_ascii_lowercase();
    let (number, power) = match SUFFIXES.find(suffix) {
        Some(place) => (&value[..value.len() - 1], place as u32 + 1),
        None => (value, 0),
    };
    let bytes = number.trim().parse::<u64>().ok()?.checked_mul(1_024_u64.checked_pow(power)?)?;
    (bytes > 0).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(name: &str, value: &str) -> Result<NewFiles, String> {
        let text = format!(
            "<configuration><property><name>{name}</name><value>{value}</value></property>\
             </configuration>"
        );
        NewFiles::of(&Configuration::parse("/etc/hadoop".into(), &[text]))
    }

    #[test]
    fn the_umask_is_applied_as_hadoop_does() {
        for (value, file, folder) in [
            ("022", 0o644, 0o755),
            ("0027", 0o640, 0o750),
            ("077", 0o600, 0o700),
            ("u=rwx,g=rx,o=", 0o640, 0o750),
            ("u=rwx", 0o600, 0o700),
            ("a=rwx,o-w", 0o664, 0o775),
            ("${env.UNSET_UMASK:-077}", 0o600, 0o700),
        ] {
            let new = of(UMASK, value).unwrap();
            assert_eq!((new.options().permission, new.folder_permission()), (file, folder));
        }
        let unnamed = NewFiles::of(&Configuration::Unnamed).unwrap();
        assert_eq!((unnamed.options().permission, unnamed.folder_permission()), (0o644, 0o755));
    }

    #[test]
    fn copies_and_blocks_are_those_of_the_configuration_or_of_the_name_node() {
        assert_eq!(of(REPLICATION, "2").unwrap().options().replication, Some(2));
        for (value, bytes) in [("1048576", 1 << 20), ("1m", 1 << 20), ("2G", 2 << 30)] {
            assert_eq!(of(BLOCK_SIZE, value).unwrap().options().block_size, Some(bytes));
        }
        let left = of("other", "1").unwrap().options();
        assert_eq!((left.replication, left.block_size), (None, None));
    }

    #[test]
    fn the_name_node_decides_on_copies_and_blocks_if_a_reference_is_unknown() {
        assert_eq!(of(REPLICATION, "${of.java}").unwrap().options().replication, None);
        assert_eq!(of(BLOCK_SIZE, "${env.UNSET_SIZE}m").unwrap().options().block_size, None);
    }

    #[test]
    fn a_value_that_is_not_valid_is_refused_with_its_property() {
        for (name, value) in [
            (UMASK, "rwx"),
            (UMASK, "1777"),
            (UMASK, "u=rws"),
            (UMASK, "${unknown}"),
            (REPLICATION, "0"),
            (BLOCK_SIZE, "m"),
            (BLOCK_SIZE, "99999999e"),
        ] {
            let error = of(name, value).unwrap_err();
            assert!(error.contains(name) && error.contains(value), "{error}");
        }
    }
}
