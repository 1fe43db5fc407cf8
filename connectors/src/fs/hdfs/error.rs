//! Errors of HDFS: whether a retry may help, which kind they are, and what the user can do.

use std::io::ErrorKind;
use std::time::Duration;

use gear_core::effect::{IoError, IoErrorKind};

/// The class of a refusal that passes by itself.
#[cfg(feature = "hdfs")]
const RETRIABLE: &str = "org.apache.hadoop.ipc.RetriableException";

/// What name nodes say if no data node accepts a block: those of Hadoop 3, and of Hadoop 2.
const NO_BLOCK: [&str; 2] = ["could only be written to", "could only be replicated to"];

/// Why a call failed.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The connection to a name node or a data node failed.
    Connection {
        /// The kind of the I/O error.
        kind: ErrorKind,
        /// The message of the error.
        said: String,
    },
    /// The name node rejected the call.
    Refused {
        /// The class of the Java exception.
        class: String,
        /// The message of the exception.
        said: String,
    },
    /// The file exists, or another client has its lease.
    Exists(String),
    /// The file does not exist.
    Missing,
    /// The data nodes did not accept or send the data.
    Transfer(String),
    /// The data does not match its checksum.
    Checksum,
    /// The call timed out.
    Late {
        /// What HDFS did not do in time, such as `open the file`.
        what: &'static str,
        /// The timeout.
        limit: Duration,
    },
    /// The login failed.
    Login(String),
    /// A login could not begin, as happens without the library of Kerberos.
    NoMechanism,
    /// Anything else.
    Other(String),
}

/// An error in terms of the user.
struct Meaning {
    kind: IoErrorKind,
    reason: String,
}

impl Fault {
    /// True if a retry may succeed.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        self.meaning().kind == IoErrorKind::Unavailable
    }

    /// True if the writer that met this error can still be used, because only the name node was
    /// unreachable or not ready.
    #[must_use]
    #[cfg(any(test, feature = "hdfs"))]
    pub(crate) fn spares_the_writer(&self) -> bool {
        !matches!(self, Self::Late { .. } | Self::Transfer(_)) && self.may_pass()
    }

    /// A refusal that passes by itself.
    #[cfg(feature = "hdfs")]
    pub(crate) fn passing(said: String) -> Self {
        Self::Refused { class: RETRIABLE.to_owned(), said }
    }

    /// The fault of a call that recovers a lease. Where such a call says that the file exists, its
    /// last blocks still wait for data nodes, or another client recovers it. Both pass.
    #[cfg(feature = "hdfs")]
    pub(crate) fn in_recovery(self) -> Self {
        match self {
            Self::Exists(said) => Self::passing(format!("the file cannot be closed yet: {said}")),
            other => other,
        }
    }

    /// The fault of a call to a cluster that has worked before. Its hosts exist, but Kubernetes
    /// hides the name of one that is being replaced. And this user can log in, once the ticket or
    /// the token is renewed.
    #[cfg(feature = "hdfs")]
    pub(crate) fn after_success(self) -> Self {
        let passes = match &self {
            Self::Connection { said, .. } => is_unknown_host(said),
            Self::Refused { class, .. } => is_login(name_of(class)),
            Self::Login(_) => true,
            _ => false,
        };
        if passes { Self::passing(self.meaning().reason) } else { self }
    }

    /// The error for the user.
    #[must_use]
    pub fn error(&self, path: &str) -> IoError {
        let Meaning { kind, reason } = self.meaning();
        IoError { path: path.to_owned(), reason, kind }
    }

    fn meaning(&self) -> Meaning {
        let meaning = |kind, reason: String| Meaning { kind, reason };
        let passing = |reason| meaning(IoErrorKind::Unavailable, reason);
        match self {
            Self::Connection { kind, said } => connection(*kind, said),
            Self::Refused { class, said } => refused(class, first_line(said)),
            // The client library reports both cases as an existing file.
            Self::Exists(said)
                if said.contains("lease is currently owned")
                    || said.contains("already being created") =>
            {
                passing(format!("another client holds the file's lease: {}", first_line(said)))
            }
            Self::Exists(_) => meaning(IoErrorKind::Other, "a file of this name exists".to_owned()),
            Self::Missing => meaning(IoErrorKind::NotFound, "there is no such file".to_owned()),
            Self::Transfer(said) => passing(format!("the data nodes failed: {}", first_line(said))),
            Self::Checksum => meaning(
                IoErrorKind::Damaged,
                "the content does not match the checksum that was stored with it".to_owned(),
            ),
            Self::Late { what, limit } => {
                passing(format!("HDFS did not {what} within {} s", limit.as_secs_f32()))
            }
            Self::Login(said) => login(said),
            Self::NoMechanism => meaning(
                IoErrorKind::Denied,
                "logging in with Kerberos could not begin; install the library libgssapi_krb5 \
                 (package libgssapi-krb5-2 on Debian, krb5-libs on Red Hat), and check that the \
                 name node offers Kerberos"
                    .to_owned(),
            ),
            Self::Other(said) => meaning(IoErrorKind::Other, said.clone()),
        }
    }
}

/// The first line of a Java exception; the stack trace follows.
fn first_line(said: &str) -> &str {
    said.lines().next().unwrap_or_default()
}

fn login(said: &str) -> Meaning {
    let (kind, advice) = if said.contains("Cannot contact any KDC") {
        (IoErrorKind::Unavailable, "check the KDC's address in the file that KRB5_CONFIG names")
    } else {
        let advice = "get a ticket with kinit (set KRB5CCNAME if its cache is not the default \
                      one), or set KRB5_CLIENT_KTNAME to a keytab";
        // A running job continues when its user or another program renews the ticket.
        let may_pass = said.contains("expired");
        (if may_pass { IoErrorKind::Unavailable } else { IoErrorKind::Denied }, advice)
    };
    Meaning { kind, reason: format!("logging in with Kerberos failed: {said}; {advice}") }
}

/// An unknown host has no error kind of its own.
fn is_unknown_host(said: &str) -> bool {
    said.contains("lookup") && !said.contains("Temporary failure")
}

fn connection(kind: ErrorKind, said: &str) -> Meaning {
    let (kind, reason) = match kind {
        _ if is_unknown_host(said) => (
            IoErrorKind::Other,
            format!("the host is unknown ({said}); check the URL and HADOOP_CONF_DIR"),
        ),
        ErrorKind::PermissionDenied => (IoErrorKind::Denied, said.to_owned()),
        ErrorKind::ConnectionAborted if said.contains("RPC listener") => (
            IoErrorKind::Unavailable,
            "the name node closed the connection, as it does when it stops".to_owned(),
        ),
        _ => (IoErrorKind::Unavailable, format!("HDFS cannot be reached: {said}")),
    };
    Meaning { kind, reason }
}

/// The name of a Java class without its package.
fn name_of(class: &str) -> &str {
    class.rsplit(['.', '$']).next().unwrap_or(class)
}

/// True for the classes of exceptions that refuse a login.
fn is_login(name: &str) -> bool {
    matches!(name, "InvalidToken" | "SaslException" | "GSSException")
}

fn refused(class: &str, said: &str) -> Meaning {
    let name = name_of(class);
    let meaning = |kind, reason: String| Meaning { kind, reason };
    match name {
        "SafeModeException" => {
            meaning(IoErrorKind::Unavailable, "the name node is in safe mode".to_owned())
        }
        "StandbyException" => meaning(
            IoErrorKind::Unavailable,
            "no name node is active; check with `hdfs haadmin -getAllServiceState`".to_owned(),
        ),
        "RetriableException"
        | "RecoveryInProgressException"
        | "NotReplicatedYetException"
        | "ObserverRetryOnActiveException"
        | "RpcNoSuchProtocolException"
        | "BlockMissingException" => meaning(IoErrorKind::Unavailable, said.to_owned()),
        // No right on a file would help, so this is not `Denied`.
        "AccessControlException" if said.contains("SIMPLE authentication") => meaning(
            IoErrorKind::Other,
            "the name node wants Kerberos; set HADOOP_CONF_DIR to a configuration with \
             `hadoop.security.authentication=kerberos`"
                .to_owned(),
        ),
        "AccessControlException" | "AuthorizationException" => {
            meaning(IoErrorKind::Denied, said.to_owned())
        }
        "InvalidToken" => meaning(
            IoErrorKind::Denied,
            format!(
                "logging in with a delegation token failed: {said}; put a new token into the file \
                 that HADOOP_TOKEN_FILE_LOCATION names"
            ),
        ),
        name if is_login(name) => login(said),
        "DSQuotaExceededException"
        | "NSQuotaExceededException"
        | "QuotaExceededException"
        | "QuotaByStorageTypeExceededException" => {
            meaning(IoErrorKind::Full, format!("the quota is used up: {said}"))
        }
        "MaxDirectoryItemsExceededException" => meaning(
            IoErrorKind::Full,
            format!("the folder has as many files as HDFS allows: {said}"),
        ),
        "ParentNotDirectoryException" => meaning(
            IoErrorKind::Other,
            format!("{said}; a folder of this name is needed: move the file away and start again"),
        ),
        "FileNotFoundException" => meaning(IoErrorKind::NotFound, said.to_owned()),
        "LeaseExpiredException" => {
            meaning(IoErrorKind::Other, format!("another client has taken the file over: {said}"))
        }
        // Data nodes that are down cannot be distinguished from full ones.
        "IOException" if NO_BLOCK.iter().any(|it| said.contains(it)) => meaning(
            IoErrorKind::Unavailable,
            format!("no data node accepts a block, because they are down or full: {said}"),
        ),
        _ => meaning(IoErrorKind::Other, format!("{name}: {said}")),
    }
}

/// Converts the errors of the client library.
#[cfg(feature = "hdfs")]
pub(crate) fn of(error: hdfs_native::HdfsError) -> Fault {
    use hdfs_native::HdfsError as E;

    match error {
        E::IOError(error) => Fault::Connection { kind: error.kind(), said: error.to_string() },
        E::RPCError(class, said) | E::FatalRPCError(class, said)
            if class == "java.io.FileNotFoundException" =>
        {
            let _ = said;
            Fault::Missing
        }
        E::RPCError(class, said) | E::FatalRPCError(class, said) => Fault::Refused { class, said },
        E::AlreadyExists(said) => Fault::Exists(said),
        E::FileNotFound(_) => Fault::Missing,
        E::DataTransferError(said) => Fault::Transfer(said),
        E::BlocksNotFound(said) => Fault::Transfer(format!("there is no replica of {said}")),
        E::OperationFailed(said) if said.contains("erasure-coded") => Fault::Other(
            "the folder is erasure-coded, and HDFS cannot make written data durable there before a \
             file is closed; choose a folder whose files are replicated, or make it one with `hdfs \
             ec -setPolicy -replicate -path FOLDER`"
                .to_owned(),
        ),
        E::UnsupportedFeature(said) if said.contains("encryption zone") => Fault::Other(
            "the file is in an encryption zone, which Gear does not support; choose a folder \
             outside of it"
                .to_owned(),
        ),
        // At the end of a file this means that the name node has not heard of its blocks yet.
        E::OperationFailed(said) => Fault::Transfer(said),
        E::ChecksumError => Fault::Checksum,
        // Without `dfs.namenode.kerberos.principal`, the library is needed before the login.
        E::SASLError(said) if said.contains("libgssapi") => Fault::NoMechanism,
        E::GSSAPIError(_, _, said) | E::SASLError(said) => Fault::Login(said),
        E::NoSASLMechanism => Fault::NoMechanism,
        error => Fault::Other(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(class: &str, said: &str) -> Fault {
        Fault::Refused { class: class.to_owned(), said: said.to_owned() }
    }

    fn connection(kind: ErrorKind, said: &str) -> Fault {
        Fault::Connection { kind, said: said.to_owned() }
    }

    #[test]
    fn each_fault_has_its_kind() {
        use IoErrorKind::{Damaged, Denied, Full, NotFound, Other, Unavailable};
        let late = Fault::Late { what: "sync the file", limit: Duration::from_secs(20) };
        for (fault, kind, says) in [
            (
                refusal("org.apache.hadoop.hdfs.server.namenode.SafeModeException", "x"),
                Unavailable,
                "safe mode",
            ),
            (refusal("org.apache.hadoop.ipc.StandbyException", "x"), Unavailable, "active"),
            (
                refusal("org.apache.hadoop.ipc.RetriableException", "later\n at"),
                Unavailable,
                "later",
            ),
            (
                refusal("org.apache.hadoop.hdfs.protocol.RecoveryInProgressException", "r"),
                Unavailable,
                "r",
            ),
            (refusal("org.apache.hadoop.security.AccessControlException", "no"), Denied, "no"),
            (refusal("a.SecretManager$InvalidToken", "old"), Denied, "HADOOP_TOKEN_FILE_LOCATION"),
            (
                refusal("org.apache.hadoop.hdfs.protocol.DSQuotaExceededException", "q"),
                Full,
                "quota",
            ),
            (
                refusal("a.FSLimitException$MaxDirectoryItemsExceededException", "limit=9"),
                Full,
                "as many files as HDFS allows: limit=9",
            ),
            (refusal("java.io.FileNotFoundException", "File does not exist: /a"), NotFound, "/a"),
            (
                refusal("org.apache.hadoop.hdfs.server.namenode.LeaseExpiredException", "gone"),
                Other,
                "taken the file over",
            ),
            (
                refusal("java.io.IOException", "File /a could only be written to 0 of the 1"),
                Unavailable,
                "down or full",
            ),
            (
                refusal("java.io.IOException", "File /a could only be replicated to 0 nodes"),
                Unavailable,
                "down or full",
            ),
            (refusal("java.io.IOException", "File exists"), Other, "IOException: File exists"),
            (connection(ErrorKind::ConnectionRefused, "refused"), Unavailable, "reached"),
            (connection(ErrorKind::UnexpectedEof, "eof"), Unavailable, "reached"),
            (connection(ErrorKind::Other, "failed to lookup address"), Other, "host is unknown"),
            (
                Fault::Exists("because this file lease is currently owned by x".to_owned()),
                Unavailable,
                "lease",
            ),
            (Fault::Exists("/a".to_owned()), Other, "exists"),
            (Fault::Missing, NotFound, "no such file"),
            (Fault::Transfer("All nodes failed for write".to_owned()), Unavailable, "All nodes"),
            (Fault::Checksum, Damaged, "checksum"),
            (late, Unavailable, "within 20 s"),
            (Fault::Login("no ticket".to_owned()), Denied, "kinit"),
            (Fault::Login("Ticket expired".to_owned()), Unavailable, "kinit"),
            (Fault::NoMechanism, Denied, "install"),
            (Fault::Login("Cannot contact any KDC".to_owned()), Unavailable, "KRB5_CONFIG"),
            (refusal("javax.security.sasl.SaslException", "GSS initiate"), Denied, "keytab"),
            (
                connection(ErrorKind::ConnectionAborted, "RPC listener disconnected"),
                Unavailable,
                "closed the connection",
            ),
            (
                refusal("a.AccessControlException", "SIMPLE authentication is not enabled."),
                Other,
                "wants Kerberos",
            ),
        ] {
            let error = fault.error("hdfs://h:1/f");
            assert_eq!((error.kind, fault.may_pass()), (kind, kind == Unavailable), "{fault:?}");
            assert!(error.reason.contains(says), "{error}");
            assert!(error.path == "hdfs://h:1/f" && !error.reason.contains('\n'), "{error}");
        }
    }

    #[cfg(feature = "hdfs")]
    #[test]
    fn a_login_and_a_host_name_come_back_on_a_cluster_that_has_worked() {
        for (fault, says) in [
            (connection(ErrorKind::Other, "failed to lookup address"), "the host is unknown"),
            (refusal("a.SecretManager$InvalidToken", "old"), "put a new token into the file"),
            (Fault::Login("no ticket".to_owned()), "kinit"),
        ] {
            assert!(!fault.may_pass(), "{fault:?}");
            let later = fault.after_success();
            assert!(later.may_pass() && later.error("/a").reason.contains(says), "{later:?}");
        }
        let denied = refusal("org.apache.hadoop.security.AccessControlException", "no");
        assert!(!denied.after_success().may_pass());
    }

    #[cfg(feature = "hdfs")]
    #[test]
    fn what_keeps_a_lease_from_being_recovered_passes() {
        for said in [
            "Failed to RECOVER_LEASE /a for x because this file lease is currently owned by y",
            "File /a has not been closed. Lease recovery is in progress. Try again later.",
            "Committed blocks are waiting to be minimally replicated. Try again later.",
        ] {
            let fault = Fault::Exists(said.to_owned()).in_recovery();
            let error = fault.error("hdfs://h:1/a");
            assert!(fault.may_pass() && error.reason.contains(said), "{error}");
        }
        assert!(!Fault::Missing.in_recovery().may_pass());
    }

    #[cfg(feature = "hdfs")]
    #[test]
    fn a_folder_that_cannot_work_is_final_and_says_what_to_do() {
        use hdfs_native::HdfsError as E;

        for (error, says) in [
            (
                E::OperationFailed("hsync is not supported for erasure-coded files".to_owned()),
                "-replicate",
            ),
            (
                E::UnsupportedFeature("file is in an HDFS encryption zone; x".to_owned()),
                "outside of it",
            ),
        ] {
            let fault = of(error);
            assert!(!fault.may_pass() && fault.error("/a").reason.contains(says), "{fault:?}");
        }
    }

    #[test]
    fn a_writer_outlives_a_name_node_and_nothing_else() {
        assert!(connection(ErrorKind::ConnectionRefused, "x").spares_the_writer());
        assert!(refusal("a.SafeModeException", "x").spares_the_writer());
        for fault in [
            Fault::Late { what: "sync the file", limit: Duration::from_secs(1) },
            Fault::Transfer("All nodes failed for write".to_owned()),
            refusal("a.LeaseExpiredException", "x"),
            Fault::Missing,
        ] {
            assert!(!fault.spares_the_writer(), "{fault:?}");
        }
    }
}
