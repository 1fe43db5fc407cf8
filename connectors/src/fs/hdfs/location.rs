//! Locations on HDFS: the cluster and the path on it.

use gear_core::effect::{IoError, IoErrorKind};

use crate::fs::io_error;

pub(super) const SCHEME: &str = "hdfs://";

/// True if a path is on HDFS.
#[doc(hidden)]
#[must_use]
pub fn is_hdfs(path: &str) -> bool {
    path.starts_with(SCHEME)
}

/// An HDFS URL, split into its parts.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The cluster, as `hdfs://host:port`; `hdfs://` is the default one of Hadoop's configuration.
    pub authority: String,
    /// The absolute path, without a `/` at its end.
    pub path: String,
}

impl Location {
    /// Parses `hdfs://host:port/path`.
    ///
    /// # Errors
    /// [`IoError`] if it is not such a URL, or has a part that is not supported.
    pub fn parse(url: &str) -> Result<Self, IoError> {
        let wrong = |reason: String| io_error(url, reason, IoErrorKind::Other);
        let Some(rest) = url.strip_prefix(SCHEME) else {
            return Err(wrong("the URL does not begin with hdfs://".to_owned()));
        };
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if host.contains('@') {
            return Err(wrong(
                "the URL cannot name a user; set HADOOP_USER_NAME, or log in with Kerberos"
                    .to_owned(),
            ));
        }
        if let Some(option) = host.find(['?', '#']) {
            return Err(wrong(format!(
                "the option `{}` is unknown; set options of HDFS in the configuration files in \
                 HADOOP_CONF_DIR",
                &host[option..]
            )));
        }
        // An IPv6 address contains colons itself.
        let port = host.rsplit_once(']').map_or(host, |(_, after)| after).rsplit_once(':');
        if let Some((_, port)) = port
            && port.parse::<u16>().is_err()
        {
            return Err(wrong(format!("`{port}` is not a port; write hdfs://host:port/path")));
        }
        if host.starts_with(':') {
            return Err(wrong("the host is missing; write hdfs://host:port/path".to_owned()));
        }
        if path.split('/').any(|part| part == "." || part == "..") {
            return Err(wrong(
                "HDFS does not know `.` and `..` in paths; write the whole path".to_owned(),
            ));
        }
        // Users may write two slashes for one, but a name node rejects that.
        let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
        let path = format!("/{}", parts.join("/"));
        Ok(Self { authority: format!("{SCHEME}{host}"), path })
    }

    /// Like [`Self::parse`], for a folder instead of a pattern: it also rejects options, and names
    /// them.
    ///
    /// # Errors
    /// The errors of [`Self::parse`].
    #[cfg(any(test, feature = "hdfs"))]
    pub(crate) fn parse_folder(url: &str) -> Result<Self, IoError> {
        if let Some((path, options)) = url.split_once('?') {
            let reason = format!(
                "the option `{options}` is unknown; set options of HDFS in the configuration files \
                 in HADOOP_CONF_DIR"
            );
            return Err(io_error(path, reason, IoErrorKind::Other));
        }
        Self::parse(url)
    }

    /// The URL of another path on the same cluster.
    #[must_use]
    pub fn url(&self, path: &str) -> String {
        format!("{}{path}", self.authority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(url: &str) -> (String, String) {
        let location = Location::parse(url).expect(url);
        (location.authority, location.path)
    }

    #[test]
    fn a_url_is_an_hdfs_and_a_path() {
        for (url, authority, path) in [
            ("hdfs://h:9000/in/*.txt", "hdfs://h:9000", "/in/*.txt"),
            ("hdfs://h:9000", "hdfs://h:9000", "/"),
            ("hdfs://service/a//b/", "hdfs://service", "/a/b"),
            ("hdfs:///a", "hdfs://", "/a"),
            ("hdfs://[::1]:9000/a?", "hdfs://[::1]:9000", "/a?"),
        ] {
            assert_eq!(parts(url), (authority.to_owned(), path.to_owned()));
        }
        assert_eq!(Location::parse("hdfs://h:1/a").unwrap().url("/b"), "hdfs://h:1/b");
    }

    #[test]
    fn what_it_may_not_say_is_refused_by_name() {
        for (url, says) in [
            ("/a", "does not begin"),
            ("hdfs://user@h:9000/a", "HADOOP_USER_NAME"),
            ("hdfs://h:nine/a", "`nine` is not a port"),
            ("hdfs://h:/a", "is not a port"),
            ("hdfs://:9000/a", "host is missing"),
            ("hdfs://h:9000/a/../b", "whole path"),
            ("hdfs://h:9000?replication=2", "?replication=2"),
        ] {
            let error = Location::parse(url).expect_err(url).to_string();
            assert!(error.contains(says) && error.contains(url), "{error}");
        }
        let error = Location::parse_folder("hdfs://h:9000/a?replication=2").expect_err("unknown");
        assert!(error.to_string().contains("`replication=2`"), "{error}");
    }
}
