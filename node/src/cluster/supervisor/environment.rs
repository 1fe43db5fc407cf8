//! Which of a node's environment variables the programs of jobs get.

use std::ffi::OsString;

use gear_connectors::objects::{WITHHELD_VARIABLES, is_of_cloud};

/// The environment variables that a job's process gets from its node: paths, language and time
/// zone, backtraces of Rust, and the settings of EC2's metadata service, HDFS and Kerberos. None
/// holds a secret of the node. The process also gets those with which the checkpoint store opens.
const ENVIRONMENT: &[&str] = &[
    "PATH",
    "HOME",
    "USER",
    "LANG",
    "LC_ALL",
    "TZ",
    "TMPDIR",
    "RUST_BACKTRACE",
    "AWS_ALLOW_HTTP",
    "AWS_EC2_METADATA_DISABLED",
    "AWS_EC2_METADATA_SERVICE_ENDPOINT",
    "HADOOP_CONF_DIR",
    "HADOOP_HOME",
    "HADOOP_USER_NAME",
    "HADOOP_PROXY_USER",
    "HADOOP_TOKEN_FILE_LOCATION",
    "KRB5_CONFIG",
    "KRB5CCNAME",
    "KRB5_CLIENT_KTNAME",
    "GEAR_HDFS_CALL_SECONDS",
    "GEAR_HDFS_WAIT_SECONDS",
    HUGE_PAGES.0,
];
/// Lets the memory of a job's process have huge pages, on machines whose kernel leaves that to
/// programs. State is read in random order. With pages of 4 KiB, the processor often has to search
/// for the page first, which takes most time on a virtual machine.
const HUGE_PAGES: (&str, &str) = ("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1");

/// The variables of [`ENVIRONMENT`] that are set.
pub(super) fn environment() -> impl Iterator<Item = (&'static str, OsString)> {
    ENVIRONMENT.iter().filter_map(|name| Some((*name, std::env::var_os(name)?)))
}

/// The variables of a process whose checkpoint store has this URL. A later one replaces an earlier
/// one. The last names the variables of clouds that the process does not get, for its errors.
pub(super) fn of_process(checkpoints: &str) -> Vec<(OsString, OsString)> {
    let mut given = vec![(HUGE_PAGES.0.into(), HUGE_PAGES.1.into())];
    given.extend(environment().map(|(name, value)| (name.into(), value)));
    given.extend(crate::job::drivers::store::environment(checkpoints));
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let is_given = |name: &str| given.iter().any(|(given, _)| given == name);
    let withheld: Vec<String> = names.filter(|it| is_of_cloud(it) && !is_given(it)).collect();
    given.extend(
        (!withheld.is_empty()).then(|| (WITHHELD_VARIABLES.into(), withheld.join(",").into())),
    );
    given
}
