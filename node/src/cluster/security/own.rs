//! Checks whether other nodes will accept a node's own certificate, and until when. So the operator
//! learns of a problem at the start, or before the certificate expires, and not only when peers
//! reject the node.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use rustls::client::danger::ServerCertVerifier as _;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error, InconsistentKeys};

use super::certificates::NODE_NAME;
use super::tls::{self, Files, TlsError};
use std::sync::{Arc, Mutex, PoisonError};

/// The node warns of its certificate this long before it expires, which leaves time to create a new
/// one.
pub(crate) const WARN_BEFORE: Duration = Duration::from_secs(14 * 24 * 3_600);
/// The same for the certificate of the authority: replacing it takes longer, because all nodes then
/// need new certificates too.
pub(crate) const AUTHORITY_WARN_BEFORE: Duration = Duration::from_secs(60 * 24 * 3_600);
/// The last second of the year 9999, in seconds since 1970: no certificate lasts longer.
const LAST: Duration = Duration::from_secs(253_402_300_799);

/// Why other nodes would reject a node's certificate.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OwnError {
    /// A file is missing or damaged.
    #[error(transparent)]
    Files(#[from] TlsError),
    /// The key does not belong to the certificate.
    #[error(
        "the key {} does not belong to the certificate {}: give --cert and --key the two files \
         that one run of `gear-node cert node` has created", key.display(), certificate.display()
    )]
    OtherKey {
        /// The certificate.
        certificate: PathBuf,
        /// The key.
        key: PathBuf,
    },
    /// It has expired.
    #[error(
        "the certificate {} expired on {}: create a new one with `gear-node cert node NAME --host \
         HOST --replace` and give it with --cert and --key; or correct this machine's clock, which \
         says {}", certificate.display(), date(*since), date(*now)
    )]
    Expired {
        /// The file of the certificate.
        certificate: PathBuf,
        /// When it expired.
        since: SystemTime,
        /// What this machine's clock says.
        now: SystemTime,
    },
    /// It is not valid yet.
    #[error(
        "the certificate {} is not valid before {}: correct this machine's clock, which says {}; \
         or create a new certificate with `gear-node cert node NAME --host HOST` and give it with \
         --cert and --key", certificate.display(), date(*from), date(*now)
    )]
    NotYet {
        /// The file of the certificate.
        certificate: PathBuf,
        /// From when it is valid.
        from: SystemTime,
        /// What this machine's clock says.
        now: SystemTime,
    },
    /// Another authority has signed it.
    #[error(
        "the certificate {} is not signed by the authority {}: give --ca, --cert and --key files \
         of the same cluster, as `gear-node cert` creates them", certificate.display(),
        authority.display()
    )]
    Foreign {
        /// The certificate.
        certificate: PathBuf,
        /// The authority that is trusted.
        authority: PathBuf,
    },
    /// It is not the certificate of a node.
    #[error(
        "other nodes would reject the certificate {}: {reason}; create one with `gear-node cert \
         node NAME --host HOST`", certificate.display()
    )]
    NotOfNode {
        /// The certificate.
        certificate: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
}

/// A time as text, in UTC.
pub(crate) fn date(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time).to_string()
}

fn unix(time: SystemTime) -> UnixTime {
    UnixTime::since_unix_epoch(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}

fn system(time: UnixTime) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(time.as_secs())
}

/// When a node's own certificate and that of its authority expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CertificateExpiry {
    /// When the node's own certificate expires.
    pub node: SystemTime,
    /// When the certificate of the authority expires; if the node trusts several, the last one.
    pub authority: SystemTime,
}

impl CertificateExpiry {
    /// Warnings for the operator about certificates that expire soon or have expired.
    #[must_use]
    pub(crate) fn warnings(&self, files: &Files, now: SystemTime) -> Vec<String> {
        let expires = |end: SystemTime| if end > now { "expires" } else { "expired" };
        let mut warnings = Vec::new();
        if self.node < now + WARN_BEFORE {
            warnings.push(format!(
                "the certificate {} {} on {}; after that, other nodes reject this one: create a \
                 new certificate with `gear-node cert node NAME --host HOST --replace`, and \
                 replace the files of the old one and its key; new connections then use it, \
                 without a restart",
                files.certificate.display(),
                expires(self.node),
                date(self.node)
            ));
        }
        if self.authority < now + AUTHORITY_WARN_BEFORE {
            warnings.push(format!(
                "the certificate {} of the cluster's authority {} on {}: create a new authority \
                 with `gear-node cert init-ca`, add its certificate to this file on every node and \
                 client, then replace the certificates of the nodes with ones of the new \
                 authority, and remove the old authority from the file",
                files.authority.display(),
                expires(self.authority),
                date(self.authority)
            ));
        }
        warnings
    }
}

/// Checks a node's certificate like the peers of its outgoing and incoming connections do. Returns
/// when it and the certificate of the authority expire. Peers do not check the latter, so only this
/// warns the operator.
///
/// # Errors
/// If peers would reject it, or a file cannot be used.
pub(crate) fn check(files: &Files, now: SystemTime) -> Result<CertificateExpiry, OwnError> {
    let (chain, trusted) = tls::own(files).map_err(|error| match error {
        TlsError::Unfit {
            error: Error::InconsistentKeys(InconsistentKeys::KeyMismatch), ..
        } => {
            let (certificate, key) = (files.certificate.clone(), files.key.clone());
            OwnError::OtherKey { certificate, key }
        }
        other => OwnError::Files(other),
    })?;
    let certificate = files.certificate.clone();
    let wrong = match verify(&chain, trusted.clone(), now) {
        Ok(()) => {
            let end = |it: &CertificateDer<'static>| end(it, &trusted);
            let authorities = tls::authorities(files)?;
            let authority = authorities.iter().map(end).max().expect("one has signed it");
            return Ok(CertificateExpiry { node: end(&chain[0]), authority });
        }
        Err(wrong) => wrong,
    };
    Err(match wrong {
        CertificateError::ExpiredContext { not_after, .. } => {
            OwnError::Expired { certificate, since: system(not_after), now }
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            OwnError::NotYet { certificate, from: system(not_before), now }
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            OwnError::Foreign { certificate, authority: files.authority.clone() }
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            let reason = format!("it does not have the name {NODE_NAME}");
            OwnError::NotOfNode { certificate, reason }
        }
        other => OwnError::NotOfNode { certificate, reason: other.to_string() },
    })
}

/// A warning if a node's certificate lacks the host by which other nodes reach the node's REST API;
/// none if it has it. Only REST needs that: for all other connections, nodes check the name that
/// the certificates of all nodes contain.
pub(crate) fn missing_host(files: &Files, host: &str) -> Option<String> {
    let chain = tls::shown(files).ok()?;
    let certificate = ParsedCertificate::try_from(chain.first()?).ok()?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let has_host = ServerName::try_from(host)
        .is_ok_and(|name| verify_server_name(&certificate, &name).is_ok());
    (!has_host).then(|| {
        format!(
            "the certificate {} does not contain the host {host}, by which other nodes send \
             requests to this one, so these requests fail: create a new certificate with \
             `gear-node cert node NAME --host {host} --replace`, and replace the files of the old \
             one and its key",
            files.certificate.display()
        )
    })
}

/// When a certificate expires. The library does not tell directly, but it checks the validity
/// first, and its error contains the date: so the certificate is verified at a time when it must
/// have expired.
fn end(certificate: &CertificateDer<'static>, trusted: &Arc<rustls::RootCertStore>) -> SystemTime {
    let last = SystemTime::UNIX_EPOCH + LAST;
    match verify(std::slice::from_ref(certificate), trusted.clone(), last) {
        Err(CertificateError::ExpiredContext { not_after, .. }) => system(not_after),
        _ => last,
    }
}

/// Verifies a certificate as a client and as a server would.
fn verify(
    chain: &[CertificateDer<'static>],
    trusted: Arc<rustls::RootCertStore>,
    at: SystemTime,
) -> Result<(), CertificateError> {
    let (first, between) = chain.split_first().expect("a chain is never empty");
    let unbuilt = |error: &dyn std::fmt::Display| {
        CertificateError::Other(rustls::OtherError(Arc::new(std::io::Error::other(
            error.to_string(),
        ))))
    };
    let refused = |error: Error| match error {
        Error::InvalidCertificate(wrong) => wrong,
        other => unbuilt(&other),
    };
    let provider = tls::provider();
    let who_dials =
        WebPkiServerVerifier::builder_with_provider(trusted.clone(), provider.clone()).build();
    let who_dials = who_dials.map_err(|error| unbuilt(&error))?;
    let name = ServerName::try_from(NODE_NAME).expect("it is a name");
    let _ = who_dials.verify_server_cert(first, between, &name, &[], unix(at)).map_err(refused)?;
    let who_is_dialled = WebPkiClientVerifier::builder_with_provider(trusted, provider).build();
    let who_is_dialled = who_is_dialled.map_err(|error| unbuilt(&error))?;
    let _ = who_is_dialled.verify_client_cert(first, between, unix(at)).map_err(refused)?;
    Ok(())
}

/// When the certificates of a node expire, as last checked; none if it has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownExpiry(Arc<Mutex<Option<CertificateExpiry>>>);

impl KnownExpiry {
    /// The dates.
    pub(crate) fn get(&self) -> Option<CertificateExpiry> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set(&self, ends: CertificateExpiry) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(ends);
    }

    /// Why processes must not start on this node; none if its certificate is valid, or it has none.
    pub(crate) fn expired(&self, now: SystemTime) -> Option<String> {
        let end = self.get()?.node;
        (end <= now).then(|| {
            format!(
                "its certificate expired on {}, so no process would accept a connection from one \
                 that starts here: create a new certificate with `gear-node cert node NAME --host \
                 HOST --replace`, or correct this machine's clock, which says {}",
                date(end),
                date(now)
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tempfile::TempDir;

    use super::super::certificates::{init_authority, node};
    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3_600);

    fn made(folder: &Path, days: u64) -> Files {
        let authority = init_authority(folder, 100).expect("it is made").certificate;
        let made = node(folder, "one", &["localhost".into()], days).expect("it is made");
        Files { authority, certificate: made.certificate, key: made.key }
    }

    fn folder() -> TempDir {
        TempDir::new().expect("there is a folder")
    }

    #[test]
    fn one_that_lasts_is_taken_and_one_that_ends_soon_is_warned_of() {
        let place = folder();
        let files = made(place.path(), 30);
        let now = SystemTime::now();
        let ends = check(&files, now).expect("it is sound");
        for (end, days) in [(ends.node, 30), (ends.authority, 100)] {
            let after = end.duration_since(now + (days - 1) * DAY).expect("it lasts");
            assert!(after <= DAY + Duration::from_secs(60), "{after:?}");
        }
        assert_eq!(check(&files, now + 17 * DAY).expect("it is sound"), ends);
        let warnings = |days: u32| ends.warnings(&files, now + days * DAY);
        assert!(warnings(15).is_empty(), "{:?}", warnings(15));
        let [soon] = &warnings(17)[..] else { panic!("{:?}", warnings(17)) };
        for part in ["one.pem expires on", &date(ends.node), "without a restart"] {
            assert!(soon.contains(part), "{soon}");
        }
        let [over, authority] = &warnings(45)[..] else { panic!("{:?}", warnings(45)) };
        assert!(over.contains("one.pem expired on"), "{over}");
        assert!(authority.contains("authority expires on"), "{authority}");
        assert!(warnings(101)[1].contains("authority expired on"), "{:?}", warnings(101));
    }

    #[test]
    fn one_without_the_host_of_the_node_is_warned_of() {
        let place = folder();
        let files = made(place.path(), 30);
        assert_eq!(missing_host(&files, "localhost"), None);
        for host in ["gear-1", "127.0.0.1"] {
            let warning = missing_host(&files, host).expect("the certificate has another host");
            assert!(warning.contains("one.pem does not contain the host"), "{warning}");
            assert!(warning.contains(&format!("--host {host} --replace`")), "{warning}");
        }
        let hosts = ["127.0.0.1".into(), "::1".into()];
        let made = node(place.path(), "two", &hosts, 30).expect("it is made");
        let files = Files { certificate: made.certificate, key: made.key, ..files };
        assert_eq!(missing_host(&files, "127.0.0.1"), None);
        assert_eq!(missing_host(&files, "[::1]"), None);
    }

    #[test]
    fn an_authority_that_has_expired_is_noticed_and_one_beside_it_is_enough() {
        let (place, elsewhere) = (folder(), folder());
        // The node's certificate is valid longer than that of its authority.
        let authority = init_authority(place.path(), 10).expect("it is made").certificate;
        let made = node(place.path(), "one", &["localhost".into()], 100).expect("it is made");
        let files = Files { authority, certificate: made.certificate, key: made.key };
        let later = SystemTime::now() + 20 * DAY;
        let ends = check(&files, later).expect("peers take it still");
        let [warning] = &ends.warnings(&files, later)[..] else { panic!("{ends:?}") };
        for part in ["ca.pem", "authority expired on", &date(ends.authority), "init-ca"] {
            assert!(warning.contains(part), "{warning}");
        }
        let next = init_authority(elsewhere.path(), 1_000).expect("it is made").certificate;
        let read = |path| std::fs::read_to_string(path).expect("it is there");
        let both = read(&files.authority) + &read(&next);
        std::fs::write(&files.authority, both).expect("it is ours");
        let ends = check(&files, later).expect("peers take it");
        assert!(ends.warnings(&files, later).is_empty(), "{ends:?}");
    }

    #[test]
    fn one_of_another_time_is_named_with_its_days() {
        let place = folder();
        let files = made(place.path(), 30);
        let now = SystemTime::now();
        let error = check(&files, now + 31 * DAY).expect_err("it is over");
        let OwnError::Expired { since, .. } = &error else { panic!("{error}") };
        let text = error.to_string();
        for part in ["one.pem", &date(*since), &date(now + 31 * DAY), "gear-node cert node"] {
            assert!(text.contains(part), "{text}");
        }
        let error = check(&files, now - 2 * DAY).expect_err("it has not begun");
        let OwnError::NotYet { from, .. } = &error else { panic!("{error}") };
        let text = error.to_string();
        for part in ["one.pem", &date(*from), &date(now - 2 * DAY), "clock"] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn clocks_an_hour_apart_agree_on_a_certificate_that_was_just_made() {
        let place = folder();
        let files = made(place.path(), 30);
        let hour = Duration::from_secs(3_600);
        for behind in [hour, hour + Duration::from_secs(600), 14 * hour] {
            let clock = SystemTime::now() - behind;
            let ends = check(&files, clock).expect("it has begun");
            assert!(ends.warnings(&files, clock).is_empty(), "{behind:?} behind");
        }
    }

    #[test]
    fn one_that_does_not_fit_its_key_or_its_authority_is_told_from_one_that_does() {
        let (place, elsewhere) = (folder(), folder());
        let (ours, theirs) = (made(place.path(), 30), made(elsewhere.path(), 30));
        let now = SystemTime::now();
        let mixed = Files { key: theirs.key.clone(), ..ours.clone() };
        let error = check(&mixed, now).expect_err("the key is another's");
        assert!(matches!(error, OwnError::OtherKey { .. }), "{error}");
        let text = error.to_string();
        for file in [&mixed.certificate, &mixed.key] {
            assert!(text.contains(&file.display().to_string()), "{text}");
        }
        let foreign = Files { authority: theirs.authority.clone(), ..ours.clone() };
        let error = check(&foreign, now).expect_err("another authority has signed it");
        assert!(matches!(error, OwnError::Foreign { .. }), "{error}");
        // The certificate of the authority itself is only for signing.
        let key = place.path().join("ca.key");
        let own = Files { certificate: ours.authority.clone(), key, ..ours };
        let error = check(&own, now).expect_err("it is not that of a node");
        assert!(matches!(error, OwnError::NotOfNode { .. }), "{error}");
        let missing = Files { certificate: place.path().join("none.pem"), ..theirs };
        assert!(matches!(check(&missing, now), Err(OwnError::Files(_))));
    }
}
