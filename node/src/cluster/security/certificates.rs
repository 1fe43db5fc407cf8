//! Creates a certificate authority for a cluster, and certificates for its nodes.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use gear_connectors::internal::durable::{self, SHARED_FILE};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SerialNumber,
};

use super::random;
use super::tokens::{TokenError, read_secret, write_secret};

/// Days for which a certificate is valid: a year for a node, ten for an authority. That is long
/// enough to plan the renewal, and short enough that a lost certificate expires.
pub(crate) const NODE_DAYS: u64 = 365;
/// See [`NODE_DAYS`].
pub(crate) const AUTHORITY_DAYS: u64 = 3_650;
/// New certificates are valid from this long before their creation, so that machines whose clocks
/// are behind accept them at once. A day also covers a wrong time zone.
const BACKDATED: Duration = Duration::from_secs(24 * 3_600);
/// A name that the certificate of every node contains, besides the node's own: a process that
/// connects to an address may not know which node listens there.
pub(crate) const NODE_NAME: &str = "gear-node";
/// Maximum number of hosts in a certificate.
const HOSTS_MAX: usize = 64;

/// Why a certificate could not be created.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// The file exists already, and may be in use.
    #[error("{} exists already: {}", .0.display(), instead(.0))]
    Exists(PathBuf),
    /// The authority is missing or damaged.
    #[error(
        "the authority in {} cannot be used: {reason}; give --dir the folder in which `gear-node \
         cert init-ca` has created the authority of the cluster. Create another authority only for \
         a new cluster", folder.display()
    )]
    NoAuthority {
        /// Where it was looked for.
        folder: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The name or a host is not valid.
    #[error("{0}")]
    BadName(String),
    /// The library failed to create it.
    #[error("the certificate cannot be created: {0}")]
    Failed(#[from] rcgen::Error),
    /// A file cannot be written.
    #[error(transparent)]
    File(#[from] TokenError),
}

/// What to do if a file exists.
fn instead(path: &Path) -> &'static str {
    match path.file_stem() {
        Some(stem) if stem == "ca" => {
            "it belongs to the authority of a cluster; choose another folder for another authority"
        }
        Some(stem) if stem == "cluster" => {
            "the nodes of a cluster share this key; choose another folder for another authority"
        }
        _ => "choose another name, or add --replace to replace the certificate and its key",
    }
}

/// The files of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertificateFiles {
    /// The certificate, in PEM format.
    pub certificate: PathBuf,
    /// Its private key, in PEM format, readable only by its owner.
    pub key: PathBuf,
}

impl CertificateFiles {
    /// The files of a node's certificate.
    fn of_node(folder: &Path, name: &str) -> Result<Self, CertificateError> {
        let fits = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        // `ca.key` and `cluster.key` are secrets of the whole cluster.
        if name.is_empty()
            || name.len() > 64
            || !name.chars().all(fits)
            || name.starts_with('.')
            || ["ca", "cluster"].contains(&name)
        {
            return Err(CertificateError::BadName(format!(
                "`{name}` cannot be the name of a node: use 1 to 64 letters, digits and any of \
                 -_., and neither `ca` nor `cluster`"
            )));
        }
        Ok(Self {
            certificate: folder.join(format!("{name}.pem")),
            key: folder.join(format!("{name}.key")),
        })
    }

    fn check_new(&self) -> Result<(), CertificateError> {
        match [&self.certificate, &self.key].into_iter().find(|it| it.exists()) {
            Some(there) => Err(CertificateError::Exists(there.clone())),
            None => Ok(()),
        }
    }
}

/// Creates an authority: `ca.pem`, which every node and client needs, and `ca.key`, which is only
/// needed to create certificates and should not be stored on any node.
///
/// # Errors
/// If it exists already, or the files cannot be written.
pub(crate) fn init_authority(
    folder: &Path,
    days: u64,
) -> Result<CertificateFiles, CertificateError> {
    let made = CertificateFiles { certificate: folder.join("ca.pem"), key: folder.join("ca.key") };
    made.check_new()?;
    let mut params = parameters("Gear cluster authority", &[], days)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = new_key()?;
    let certificate = params.self_signed(&key)?;
    write(made, &certificate.pem(), &key)
}

/// Creates the certificate of a node, for incoming and outgoing connections: `NAME.pem`,
/// `NAME.key`.
///
/// # Errors
/// If the folder has no authority, the name or a host is not valid, or the certificate exists
/// already.
pub(crate) fn node(
    folder: &Path,
    name: &str,
    hosts: &[String],
    days: u64,
) -> Result<CertificateFiles, CertificateError> {
    CertificateFiles::of_node(folder, name)?.check_new()?;
    replace_node(folder, name, hosts, days)
}

/// Creates the certificate of a node like [`node`]. If it exists already, it is replaced.
///
/// # Errors
/// If the folder has no authority, or the name or a host is not valid. The old files then remain.
pub(crate) fn replace_node(
    folder: &Path,
    name: &str,
    hosts: &[String],
    days: u64,
) -> Result<CertificateFiles, CertificateError> {
    let made = CertificateFiles::of_node(folder, name)?;
    check_hosts(hosts)?;
    let issuer = authority(folder)?;
    let mut names = hosts.to_vec();
    names.push(NODE_NAME.into());
    let mut params = parameters(name, &names, days)?;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = new_key()?;
    let certificate = params.signed_by(&key, &issuer)?;
    write(made, &certificate.pem(), &key)
}

fn authority(folder: &Path) -> Result<Issuer<'static, KeyPair>, CertificateError> {
    let bad = |reason: String| CertificateError::NoAuthority { folder: folder.into(), reason };
    let path = folder.join("ca.pem");
    let certificate = fs::read_to_string(&path);
    let certificate = certificate.map_err(|error| bad(format!("{}: {error}", path.display())))?;
    let key = read_secret(&folder.join("ca.key")).map_err(|error| bad(error.to_string()))?;
    let key = KeyPair::from_pem(&key).map_err(|error| bad(format!("ca.key: {error}")))?;
    Issuer::from_ca_cert_pem(&certificate, key).map_err(|error| bad(format!("ca.pem: {error}")))
}

fn check_hosts(hosts: &[String]) -> Result<(), CertificateError> {
    let bad = |what: String| Err(CertificateError::BadName(what));
    if hosts.is_empty() || hosts.len() > HOSTS_MAX {
        return bad(format!(
            "a node's certificate names 1 to {HOSTS_MAX} hosts: give --host for each name and \
             address by which others reach the node"
        ));
    }
    for host in hosts {
        let is_name = host.len() <= 253
            && host.split('.').all(|part| {
                let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
                !part.is_empty() && part.len() <= 63 && (part == "*" || part.chars().all(fits))
            });
        if !is_name && host.parse::<IpAddr>().is_err() {
            return bad(format!("`{host}` is neither a host name nor an IP address"));
        }
    }
    Ok(())
}

fn parameters(
    name: &str,
    hosts: &[String],
    days: u64,
) -> Result<CertificateParams, CertificateError> {
    let mut params = CertificateParams::new(hosts)?;
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished.push(DnType::OrganizationName, "Gear");
    params.distinguished_name = distinguished;
    params.serial_number = Some(SerialNumber::from_slice(&random::<16>()));
    let now = SystemTime::now();
    params.not_before = (now - BACKDATED).into();
    params.not_after = (now + Duration::from_secs(days.min(36_500) * 24 * 3_600)).into();
    Ok(params)
}

fn write(
    made: CertificateFiles,
    certificate: &str,
    key: &KeyPair,
) -> Result<CertificateFiles, CertificateError> {
    write_secret(&made.key, key.serialize_pem().as_bytes())?;
    let error = |error| TokenError::Unusable { path: made.certificate.clone(), error };
    durable::write(&made.certificate, certificate.as_bytes(), SHARED_FILE).map_err(error)?;
    Ok(made)
}

/// A key on the curve P-256. With `rcgen`'s default of P-384, a handshake of an unoptimized job is
/// so slow that the executors of a new app on a busy machine lose each other.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use tempfile::TempDir;

    use super::super::own;
    use super::super::tls::Files;
    use super::*;

    fn hosts(hosts: &[&str]) -> Vec<String> {
        hosts.iter().map(|&host| host.to_owned()).collect()
    }

    #[test]
    fn an_authority_and_its_keys_are_for_their_owner() {
        let folder = TempDir::new().expect("there is a folder");
        let made = init_authority(folder.path(), AUTHORITY_DAYS).expect("it is made");
        let mode = fs::metadata(&made.key).expect("it is there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let again = init_authority(folder.path(), AUTHORITY_DAYS).expect_err("it is there");
        assert!(matches!(again, CertificateError::Exists(_)), "{again}");
    }

    /// A renewal needs the authority that the other nodes trust: one more would lock the node out.
    #[test]
    fn a_certificate_is_renewed_by_the_same_authority() {
        let (folder, elsewhere) = (TempDir::new(), TempDir::new());
        let folder = folder.as_ref().expect("there is a folder").path();
        let elsewhere = elsewhere.as_ref().expect("there is a folder").path();
        let authority = init_authority(folder, AUTHORITY_DAYS).expect("it is made").certificate;
        let old = node(folder, "one", &hosts(&["localhost"]), 1).expect("it is made");
        let files = Files { authority, certificate: old.certificate, key: old.key };
        let now = SystemTime::now();
        let old = own::check(&files, now).expect("it is valid");
        for wrong in [hosts(&["a b"]), hosts(&[])] {
            replace_node(folder, "one", &wrong, 9).expect_err("it has no valid host");
        }
        assert_eq!(own::check(&files, now).expect("nothing has changed"), old);
        replace_node(folder, "one", &hosts(&["localhost"]), 9).expect("it is replaced");
        let new = own::check(&files, now).expect("the authority has signed it");
        assert!(new.node > old.node && new.authority == old.authority, "{new:?}, before {old:?}");
        let error = replace_node(elsewhere, "one", &hosts(&["localhost"]), 9);
        let error = error.expect_err("this folder has no authority").to_string();
        assert!(error.contains("only for a new cluster"), "{error}");
    }

    #[test]
    fn a_node_needs_an_authority_a_name_and_hosts() {
        let folder = TempDir::new().expect("there is a folder");
        let make = |name: &str, of: &[&str]| node(folder.path(), name, &hosts(of), NODE_DAYS);
        let error = make("one", &["localhost"]).expect_err("there is no authority");
        assert!(error.to_string().contains("init-ca"), "{error}");
        init_authority(folder.path(), AUTHORITY_DAYS).expect("it is made");
        for name in ["", "ca", "cluster", "../one", "two words", ".hidden"] {
            let replaced = replace_node(folder.path(), name, &hosts(&["localhost"]), NODE_DAYS);
            for error in [make(name, &["localhost"]), replaced] {
                let error = error.expect_err("it is not a name for a node");
                assert!(matches!(error, CertificateError::BadName(_)), "{name}: {error}");
            }
        }
        for bad in [&[] as &[&str], &["a b"], &["a..b"], &["10.0.0.1:80"]] {
            assert!(make("one", bad).is_err(), "{bad:?}");
        }
        let made = make("one", &["localhost", "10.0.0.1", "fe80::1", "*.gear.svc"]);
        assert_eq!(made.expect("it is made").certificate, folder.path().join("one.pem"));
        let error = make("one", &["localhost"]).expect_err("it is there");
        assert!(matches!(error, CertificateError::Exists(_)), "{error}");
        assert!(error.to_string().contains("--replace"), "{error}");
    }
}
