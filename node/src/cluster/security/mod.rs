//! Access control: tokens, certificates, and the rules for when they are required.

pub(crate) mod certificates;
pub(crate) mod exposure;
pub(crate) mod local;
pub(crate) mod own;
pub(crate) mod tls;
pub(crate) mod tokens;

pub(crate) use crate::runtime::quarantine::hex;
pub(crate) use exposure::{Exposure, ExposureError, Listening};
pub(crate) use local::{LocalSecrets, LocalSecretsError, OwnerToken};
pub(crate) use own::{CertificateExpiry, OwnError};
pub(crate) use tokens::{Access, ClusterKey, NodeToken, Principal, Role, TokenError, TokenFile};

/// The bytes of a hexadecimal text; none if it is not valid.
pub(crate) fn unhex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text).ok()
}

/// Random bytes that cannot be guessed.
///
/// # Panics
/// If the operating system provides no entropy: without it, no secret can be created.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system gives entropy");
    bytes
}

/// A random id, never 0, that no other node or process has.
///
/// # Panics
/// If the operating system provides no entropy: without it, ids would not be unique.
pub(crate) fn draw() -> u64 {
    u64::from_le_bytes(random()).max(1)
}
