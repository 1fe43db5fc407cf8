//! Decides which names a node answers to, and which web pages may send it requests.
//!
//! A browser sends a page's requests to whatever address the page's name has at that moment. So the
//! owner of a name can point it to a node that only the browser's machine reaches, and both `Host`
//! and `Origin` then have the page's name. An IP address cannot be pointed elsewhere, and neither
//! can the names that the operator has given.

use std::net::IpAddr;

use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use reqwest::Url;

use crate::cluster::api::Api;
use crate::cluster::types::errors::{Code, Problem};

/// Says where a request comes from, as seen by the browser. Pages cannot change it.
const FETCH_SITE: &str = "sec-fetch-site";
/// Seconds for which a browser remembers that a page may read the answers.
const SHARED_SECONDS: &str = "600";

/// The names and origins that an operator has given to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WebOrigins {
    /// Host names, as [`plain`] writes them.
    names: Vec<String>,
    /// Origins as browsers write them, such as `https://gear.example.org`.
    origins: Vec<String>,
    /// The same, for pages that may show the dashboard in a frame.
    frames: Vec<String>,
}

impl WebOrigins {
    /// Adds a web origin: its pages may send requests, and the node answers to its name.
    ///
    /// # Errors
    /// If the text is not an origin: a sentence for the user.
    pub(crate) fn add_origin(&mut self, text: &str) -> Result<(), String> {
        let url = parse(text)?;
        self.add_name(url.host_str().unwrap_or_default());
        self.origins.push(url.origin().ascii_serialization());
        Ok(())
    }

    /// Adds a web origin whose pages may show the dashboard in a frame. They can neither read nor
    /// use it.
    ///
    /// # Errors
    /// If the text is not an origin: a sentence for the user.
    pub(crate) fn add_frame(&mut self, text: &str) -> Result<(), String> {
        self.frames.push(parse(text)?.origin().ascii_serialization());
        Ok(())
    }

    /// The origins whose pages may show the dashboard in a frame.
    pub(super) fn frames(&self) -> &[String] {
        &self.frames
    }

    /// Adds a host name to which the node answers.
    pub(crate) fn add_name(&mut self, name: &str) {
        self.names.push(plain(name));
    }

    /// The host name of a request that may have been pointed to this node by a stranger; none if
    /// the request names an address, this machine or a known name. Browsers always name a host.
    pub(crate) fn unknown_host(&self, uri: &Uri, headers: &HeaderMap) -> Option<String> {
        let named = headers.get_all(header::HOST).iter();
        let named = named.map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned());
        let mut hosts = named.chain(uri.authority().map(ToString::to_string));
        hosts.find(|host| !self.knows(host))
    }

    fn knows(&self, host: &str) -> bool {
        let Ok(authority) = host.parse::<Authority>() else { return false };
        let name = plain(authority.host());
        let address = name.trim_start_matches('[').trim_end_matches(']');
        address.parse::<IpAddr>().is_ok() || name == "localhost" || self.names.contains(&name)
    }

    /// Rejects requests from web pages of other origins. Without this check, any page that is open
    /// in a browser on this machine could submit a job.
    pub(super) fn check_page(&self, method: &Method, headers: &HeaderMap) -> Result<(), Problem> {
        let text = |name: &str| headers.get(name).map(|it| it.to_str().unwrap_or_default());
        let own_page = text("origin").is_none_or(|origin| {
            let authority = origin.split_once("://").map(|(_, it)| it);
            let same = authority.is_some() && authority == text("host");
            same || self.origins.iter().any(|it| it == origin)
        });
        let changes_something = !method.is_safe();
        let own_site = text(FETCH_SITE).is_none_or(|it| it == "same-origin");
        if own_page && (own_site || !changes_something) {
            return Ok(());
        }
        Err(Problem::new(
            Code::ForeignOrigin,
            "web pages of other origins may not send requests to this cluster: use `gear-node`, or \
             start the node with --http-origin and the origin of the page",
        ))
    }
}

/// Lets pages of the named origins read the answers: without these headers, the browser keeps them
/// from pages of other origins. Such pages cannot change anything, which [`WebOrigins::check_page`]
/// sees to.
pub(crate) async fn share(State(api): State<Api>, request: Request, next: Next) -> Response {
    let origin = request.headers().get(header::ORIGIN).cloned();
    let is_named = |it: &HeaderValue| api.origins().origins.iter().any(|known| it == known);
    let Some(origin) = origin.filter(is_named) else { return next.run(request).await };
    // A browser asks first whether the page may send a token.
    let asks = request.method() == Method::OPTIONS
        && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
    let mut response =
        if asks { StatusCode::NO_CONTENT.into_response() } else { next.run(request).await };
    let headers = response.headers_mut();
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    if asks {
        let allowed = HeaderValue::from_static("authorization");
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, allowed);
        let seconds = HeaderValue::from_static(SHARED_SECONDS);
        headers.insert(header::ACCESS_CONTROL_MAX_AGE, seconds);
    }
    response
}

/// The address of an origin: a scheme and a host alone.
fn parse(text: &str) -> Result<Url, String> {
    let wrong = || "write SCHEME://HOST or SCHEME://HOST:PORT".to_owned();
    let url = Url::parse(text).map_err(|_| wrong())?;
    let bare = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
    let is_web = url.host_str().is_some() && matches!(url.scheme(), "http" | "https");
    if bare && is_web { Ok(url) } else { Err(wrong()) }
}

/// The problem of a request without a token that names an unknown host.
pub(crate) fn unknown_host(host: &str) -> Problem {
    Problem::new(
        Code::UnknownHost,
        format!(
            "this node requires no token, so it serves only requests to its IP address, to \
             `localhost` and to names that it was started with; the request was sent to `{host}`: \
             use the address of the node, or start it with `--http-origin http://{host}`"
        ),
    )
}

/// A host name in lower case, without the dot that may end it.
fn plain(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    fn headers(of: &[(&'static str, &str)]) -> HeaderMap {
        let value = |it: &str| HeaderValue::from_bytes(it.as_bytes()).expect("it is one");
        of.iter().map(|(name, it)| (HeaderName::from_static(name), value(it))).collect()
    }

    fn known(origins: &[&str]) -> WebOrigins {
        let mut known = WebOrigins::default();
        for origin in origins {
            known.add_origin(origin).expect("it is an origin");
        }
        known
    }

    #[test]
    fn only_names_that_cannot_be_pointed_elsewhere_are_known() {
        let known = known(&["https://Gear.example.org:8443"]);
        let unknown =
            |host| known.unknown_host(&Uri::from_static("/"), &headers(&[("host", host)]));
        for host in [
            "127.0.0.1:7480",
            "10.1.2.3",
            "[::1]:7480",
            "[::1]",
            "localhost:7480",
            "LOCALHOST.",
            "gear.example.org",
            "gear.example.org.:443",
        ] {
            assert_eq!(unknown(host), None, "{host}");
        }
        for host in [
            "evil.example:7480",
            "127.0.0.1.evil.example",
            "localhost.evil.example",
            "evil.localhost",
            "x.gear.example.org",
            "",
            "a b",
        ] {
            assert_eq!(unknown(host).as_deref(), Some(host));
        }
        assert_eq!(known.unknown_host(&Uri::from_static("/"), &HeaderMap::new()), None);
        let whole = Uri::from_static("http://evil.example/api/v1/apps");
        let local = headers(&[("host", "127.0.0.1")]);
        assert_eq!(known.unknown_host(&whole, &local).as_deref(), Some("evil.example"));
        let mut two = local;
        two.append(header::HOST, HeaderValue::from_static("evil.example"));
        assert!(known.unknown_host(&Uri::from_static("/"), &two).is_some());
    }

    #[test]
    fn pages_of_other_origins_are_kept_out() {
        let known = known(&["https://gear.example.org"]);
        let check = |method, of: &[(&'static str, &str)]| known.check_page(&method, &headers(of));
        let host = ("host", "127.0.0.1:7480");
        let own = ("origin", "http://127.0.0.1:7480");
        assert!(check(Method::POST, &[own, host]).is_ok());
        assert!(check(Method::POST, &[("origin", "https://gear.example.org"), host]).is_ok());
        for origin in ["http://evil.example", "null", "http://gear.example.org", "\u{e4}"] {
            assert!(check(Method::GET, &[("origin", origin), host]).is_err(), "{origin}");
        }
        assert!(check(Method::POST, &[host]).is_ok());
        // A page that lets the browser send a form without an origin.
        let elsewhere = (FETCH_SITE, "cross-site");
        assert!(check(Method::POST, &[host, elsewhere]).is_err());
        assert!(check(Method::GET, &[host, elsewhere]).is_ok());
        assert!(check(Method::DELETE, &[own, host, (FETCH_SITE, "same-origin")]).is_ok());
    }

    #[test]
    fn an_origin_is_a_scheme_and_a_host() {
        for text in ["gear.example.org", "http://", "ftp://a", "https://a/b", "https://a?b", "*"] {
            assert!(WebOrigins::default().add_origin(text).is_err(), "{text}");
            assert!(WebOrigins::default().add_frame(text).is_err(), "{text}");
        }
        assert_eq!(known(&["https://A:443/"]), known(&["https://a"]));
    }
}
