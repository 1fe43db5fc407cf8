//! The requests and answers of a job's dashboard, in the types of hyper.

use std::io;
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use http_body_util::{Either, Full, StreamBody};
use hyper::Method;
use hyper::body::Frame;
use hyper::header::{AUTHORIZATION, HOST};
use hyper::http::request::Parts;
use url::form_urlencoded;

/// A request without its body, because no endpoint needs one.
#[derive(Debug)]
pub(super) struct Request(pub(super) Parts);

impl Request {
    pub(super) fn method(&self) -> &str {
        self.0.method.as_str()
    }

    pub(super) fn path(&self) -> &str {
        self.0.uri.path()
    }

    /// True if it reads something, or asks for the head of what it would read.
    pub(super) fn reads(&self) -> bool {
        [Method::GET, Method::HEAD].contains(&self.0.method)
    }

    /// The token with which it was sent.
    pub(super) fn token(&self) -> Option<&str> {
        let (scheme, token) = self.0.headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
    }

    /// The host to which it was sent, if a stranger may have pointed that name to this machine. A
    /// browser then takes the stranger's page for one of this program.
    pub(super) fn foreign_host(&self) -> Option<&str> {
        let headers = self.0.headers.get_all(HOST).iter().map(|it| it.to_str().unwrap_or_default());
        let target = self.0.uri.authority().map(|it| it.as_str());
        target.into_iter().chain(headers).find(|host| !is_own(host))
    }

    /// A parameter behind the question mark.
    pub(super) fn parameter(&self, name: &str) -> Option<String> {
        let mut all = form_urlencoded::parse(self.0.uri.query()?.as_bytes());
        all.find(|(known, _)| known == name).map(|(_, value)| value.into_owned())
    }
}

/// True if a host is an address or `localhost`, with or without a port: these names cannot be
/// pointed elsewhere.
fn is_own(host: &str) -> bool {
    let (name, port) = host.split_once(':').unwrap_or((host, ""));
    let is_port = port.bytes().all(|digit| digit.is_ascii_digit());
    let in_brackets = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    (name.eq_ignore_ascii_case("localhost") && is_port)
        || host.parse::<SocketAddr>().is_ok()
        || in_brackets.unwrap_or(host).parse::<IpAddr>().is_ok()
}

type Body = Either<Full<Bytes>, StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>>;
/// It is boxed, because refusals travel as errors.
pub(super) type Response = Box<hyper::Response<Body>>;

/// An answer that is known as a whole.
pub(super) fn whole(status: u16, headers: Vec<(&'static str, String)>, body: Bytes) -> Response {
    response(status, headers, Either::Left(Full::new(body)))
}

/// A success that is read while it is sent. After an error, the client sees that it is cut off.
pub(super) fn streamed(kind: &str, pieces: BoxStream<'static, Result<Bytes, String>>) -> Response {
    let frames = pieces.map_ok(Frame::data).map_err(io::Error::other).boxed();
    response(200, vec![("content-type", kind.into())], Either::Right(StreamBody::new(frames)))
}

fn response(status: u16, headers: Vec<(&'static str, String)>, body: Body) -> Response {
    let head = hyper::Response::builder().status(status);
    let head = headers.into_iter().fold(head, |head, (name, value)| head.header(name, value));
    Box::new(head.body(body).expect("no header has text of a user"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(target: &str) -> Request {
        let head = hyper::Request::get(target).header(HOST, "localhost:80");
        let request = head.header(AUTHORIZATION, "bearer  abc ").body(());
        Request(request.expect("it is a request").into_parts().0)
    }

    #[test]
    fn a_request_has_its_token_and_parameters() {
        let request = request("/api/v1/apps/1/view?tasks=a%20b&x");
        assert_eq!((request.method(), request.path()), ("GET", "/api/v1/apps/1/view"));
        assert_eq!(request.parameter("tasks").as_deref(), Some("a b"));
        assert_eq!(request.parameter("limit"), None);
        assert_eq!((request.token(), request.foreign_host()), (Some("abc"), None));
    }

    #[test]
    fn the_host_of_a_whole_url_counts_too() {
        assert_eq!(request("http://localhost:7490/health").foreign_host(), None);
        assert_eq!(request("http://other.example/health").foreign_host(), Some("other.example"));
    }

    #[test]
    fn only_names_that_cannot_be_pointed_elsewhere_are_own() {
        for host in ["127.0.0.1:7490", "127.0.0.1", "[::1]:80", "[::1]", "localhost", "LocalHost:1"]
        {
            assert!(is_own(host), "{host}");
        }
        for host in
            ["", "evil.example", "localhost.evil.example:80", "127.0.0.1.evil.example", "a:b"]
        {
            assert!(!is_own(host), "{host}");
        }
    }
}
