//! What the clients of a schema registry and of a catalog have in common.

use std::fs;
use std::path::Path;
use std::time::Duration;

use reqwest::redirect::{Attempt, Policy};
use reqwest::{Certificate, Client, Response, StatusCode, Url};

use crate::kit::Failure;

/// A client for the server at `url` that trusts the authorities of a PEM file, or else those of the
/// machine.
pub fn client(
    url: &str,
    authority: Option<&Path>,
    limit: Duration,
    redirects: Policy,
) -> Result<Client, String> {
    crate::common::tls::install_provider();
    let mut builder = Client::builder().timeout(limit).redirect(redirects);
    if let Some(path) = authority {
        let found = fs::read(path).map_err(|error| error.to_string());
        let found =
            found.and_then(|pem| Certificate::from_pem_bundle(&pem).map_err(|it| it.to_string()));
        builder = builder.tls_certs_only(found.map_err(|it| format!("{}: {it}", path.display()))?);
    } else if url.starts_with("http:") {
        // The machine may have no authorities at all.
        builder = builder.tls_certs_only([]);
    }
    builder.build().map_err(|error| Failure::from(error).to_string())
}

/// The redirects that a client may follow if it posts. After all others, it would repeat a POST as
/// a GET, whose answer can look like a success.
#[must_use]
pub fn keeping_the_method() -> Policy {
    Policy::custom(|attempt: Attempt<'_>| match attempt.status() {
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT => {
            Policy::default().redirect(attempt)
        }
        _ => attempt.stop(),
    })
}

/// The URL with further parts of its path, each of which is escaped.
pub fn below(url: &str, path: &[&str]) -> Result<Url, &'static str> {
    let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let mut url = url.ok_or("its URL must begin with https:// or http://")?;
    url.path_segments_mut().expect("a URL of HTTP has a path").pop_if_empty().extend(path);
    Ok(url)
}

/// The URL for messages: without a user and a password, which it should not have.
pub fn shown(url: &str) -> &str {
    url.rsplit_once('@').map_or(url, |(_, host)| host)
}

/// The body of an answer; `None` if it has more than this many bytes.
pub async fn body(mut response: Response, most: usize) -> reqwest::Result<Option<Vec<u8>>> {
    let mut text = Vec::new();
    while let Some(more) = response.chunk().await? {
        text.extend_from_slice(&more);
        if text.len() > most {
            return Ok(None);
        }
    }
    Ok(Some(text))
}
