//! The cryptography of the clients that speak HTTPS.

/// Makes `ring` the provider of TLS for this process, unless the program has chosen another.
pub(crate) fn install_provider() {
    #[expect(deprecated, reason = "`ring` lacks post-quantum TLS, but builds soonest")]
    let _ = rustls::crypto::ring::default_provider().install_default();
}
