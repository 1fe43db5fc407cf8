//! The little of HTTP/1.1 that a browser on the same machine needs. Each connection has one
//! request.

use std::borrow::Cow;
use std::io::{Error, ErrorKind, Result};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::Serialize;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite,
    AsyncWriteExt as _, BufReader, copy, sink,
};
use tokio::time::timeout;
use url::form_urlencoded;

use crate::dashboard::query::json;

/// Maximum size of a request in bytes: a browser sends less than 1 KiB.
const REQUEST_BYTES_MAX: u64 = 64 * 1_024;
/// Time within which a client has to take what was written.
const WRITE_TIME_MAX: Duration = Duration::from_secs(30);

/// A request without its body, because no endpoint needs one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) method: String,
    pub(super) path: String,
    query: String,
    /// Their names are in lower case.
    headers: Vec<(String, String)>,
}

impl Request {
    /// Reads a request.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidData`] if it is not one, or another error of the connection.
    pub(super) async fn read(from: impl AsyncRead + Unpin) -> Result<Self> {
        let mut from = BufReader::new(from.take(REQUEST_BYTES_MAX));
        let mut first = String::new();
        // Empty lines may come before a request (RFC 9112, 2.2).
        while first.is_empty() {
            first = next_line(&mut from).await?;
        }
        let mut words = first.split(' ');
        let (Some(method), Some(target)) = (words.next(), words.next()) else {
            return Err(malformed());
        };
        let (target, query) = target.split_once('?').unwrap_or((target, ""));
        let (host, path) = split_target(target);
        let mut headers: Vec<(String, String)> =
            host.map(|host| ("host".into(), host.into())).into_iter().collect();
        loop {
            let line = next_line(&mut from).await?;
            if line.is_empty() {
                break;
            }
            let (name, value) = line.split_once(':').ok_or_else(malformed)?;
            headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
        }
        let (method, path, query) = (method.into(), path.into(), query.into());
        let request = Self { method, path, query, headers };
        // If a part of a request is unread when its connection is closed, the answer can be lost.
        let length = request.headers("content-length").next().and_then(|it| it.parse().ok());
        copy(&mut from.take(length.unwrap_or(0)), &mut sink()).await?;
        Ok(request)
    }

    /// True if it asks for the head of an answer without the body.
    pub(super) fn is_for_head(&self) -> bool {
        self.method == "HEAD"
    }

    /// True if it reads something, or asks for the head of what it would read.
    pub(super) fn reads(&self) -> bool {
        self.method == "GET" || self.is_for_head()
    }

    /// The values of a header, whose name is given in lower case.
    fn headers<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let found = self.headers.iter().filter(move |(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    /// The token with which it was sent.
    pub(super) fn token(&self) -> Option<&str> {
        let (scheme, token) = self.headers("authorization").next()?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
    }

    /// The host to which it was sent, if a stranger may have pointed that name to this machine. A
    /// browser then takes the stranger's page for one of this program.
    pub(super) fn foreign_host(&self) -> Option<&str> {
        self.headers("host").find(|host| !is_own(host))
    }

    /// A parameter behind the question mark.
    pub(super) fn parameter(&self, name: &str) -> Option<String> {
        let mut all = form_urlencoded::parse(self.query.as_bytes());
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

/// The host and the path of a target without its query. It has a host if it is a whole URL, which a
/// server must accept (RFC 9112, 3.2.2).
fn split_target(target: &str) -> (Option<&str>, &str) {
    match target.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => {
            let (host, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
            (Some(host), path)
        }
        _ => (None, target),
    }
}

/// The next line of a request's head. Bytes that are not UTF-8 are replaced: headers may have them
/// (RFC 9110, 5.5), such as the cookies of other programs on `localhost`.
async fn next_line(from: &mut (impl AsyncBufRead + Unpin)) -> Result<String> {
    let mut line = Vec::new();
    from.read_until(b'\n', &mut line).await?;
    let line = line.strip_suffix(b"\n").ok_or_else(malformed)?;
    Ok(String::from_utf8_lossy(line.strip_suffix(b"\r").unwrap_or(line)).into_owned())
}

fn malformed() -> Error {
    Error::new(ErrorKind::InvalidData, "this is not a request of HTTP/1.1")
}

/// An answer that is known as a whole.
#[derive(Debug)]
pub(super) struct Response {
    status: u16,
    headers: Vec<(&'static str, String)>,
    body: Cow<'static, [u8]>,
}

impl Response {
    pub(super) const fn new(
        status: u16,
        headers: Vec<(&'static str, String)>,
        body: Cow<'static, [u8]>,
    ) -> Self {
        Self { status, headers, body }
    }

    /// A success with this value.
    pub(super) fn json(value: &impl Serialize) -> Self {
        Self::encoded(json(value))
    }

    /// A success with this JSON.
    pub(super) fn encoded(body: Vec<u8>) -> Self {
        Self::new(200, vec![("content-type", "application/json".into())], body.into())
    }

    pub(super) async fn send_head(&self, to: &mut (impl AsyncWrite + Unpin)) -> Result<()> {
        let mut head = head(self.status, &self.headers);
        head.push_str(&format!("content-length: {}\r\n\r\n", self.body.len()));
        write(to, head.as_bytes()).await
    }

    pub(super) async fn send(self, to: &mut (impl AsyncWrite + Unpin)) -> Result<()> {
        self.send_head(to).await?;
        write(to, &self.body).await
    }
}

/// An answer that is written piece by piece.
pub(super) struct Chunks<'a, W>(&'a mut W);

impl<'a, W: AsyncWrite + Unpin> Chunks<'a, W> {
    pub(super) async fn begin(to: &'a mut W, kind: &str) -> Result<Self> {
        let mut head = head(200, &[("content-type", kind.into())]);
        head.push_str("transfer-encoding: chunked\r\n\r\n");
        write(to, head.as_bytes()).await?;
        Ok(Self(to))
    }

    pub(super) async fn send(&mut self, piece: &[u8]) -> Result<()> {
        if piece.is_empty() {
            // It would mean the end.
            return Ok(());
        }
        let length = format!("{:x}\r\n", piece.len());
        write(self.0, &[length.as_bytes(), piece, b"\r\n"].concat()).await
    }

    /// Ends the answer. A client that does not get this knows that the answer is not complete.
    pub(super) async fn end(self) -> Result<()> {
        write(self.0, b"0\r\n\r\n").await
    }
}

/// The begin of an answer; the header with its length is missing.
fn head(status: u16, headers: &[(&'static str, String)]) -> String {
    let mut head = format!("HTTP/1.1 {status} \r\nconnection: close\r\n");
    for (name, value) in headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    head
}

async fn write(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<()> {
    timeout(WRITE_TIME_MAX, to.write_all(bytes)).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(text: &str) -> Result<Request> {
        Request::read(text.as_bytes()).await
    }

    #[tokio::test]
    async fn a_request_is_read_with_its_token_and_parameters() {
        let text = "GET /api/v1/apps/1/view?tasks=a%20b&x HTTP/1.1\r\nHost: localhost:80\r\n\
                    Authorization: bearer  abc \r\ncontent-length: 2\r\n\r\n{}";
        let request = read(text).await.expect("it is a request");
        assert_eq!((&*request.method, &*request.path), ("GET", "/api/v1/apps/1/view"));
        assert_eq!(request.parameter("tasks").as_deref(), Some("a b"));
        assert_eq!(request.parameter("limit"), None);
        assert_eq!((request.token(), request.foreign_host()), (Some("abc"), None));
    }

    #[tokio::test]
    async fn a_target_may_be_a_whole_url() {
        for (target, path, foreign) in [
            ("http://localhost:7490/health?a=b", "/health", None),
            ("HTTP://[::1]?a=b", "/", None),
            ("http://other.example/health?a=b", "/health", Some("other.example")),
            ("/ui/http://x?a=b", "/ui/http://x", None),
        ] {
            let text = format!("\r\nGET {target} HTTP/1.1\r\nhost: localhost\r\n\r\n");
            let request = read(&text).await.expect("it is a request");
            assert_eq!((&*request.path, request.foreign_host()), (path, foreign), "{target}");
            assert_eq!(request.parameter("a").as_deref(), Some("b"), "{target}");
        }
    }

    #[tokio::test]
    async fn what_is_not_a_request_is_an_error() {
        let endless = "GET / HTTP/1.1\r\n".to_owned() + &"a: b\r\n".repeat(20_000);
        for text in
            ["", "GET\r\n\r\n", "GET / HTTP/1.1\r\n", "GET / HTTP/1.1\r\na\r\n\r\n", &*endless]
        {
            let error = read(text).await.expect_err("it is not a request");
            assert_eq!(error.kind(), ErrorKind::InvalidData, "{text:.40}");
        }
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

    #[tokio::test]
    async fn an_answer_has_its_length_or_comes_in_pieces() {
        let mut out = Vec::new();
        Response::json(&[1]).send(&mut out).await.expect("there is room");
        let text = String::from_utf8(out).expect("it is text");
        assert!(text.starts_with("HTTP/1.1 200 ") && text.contains("content-length: 3\r\n"));
        assert!(text.ends_with("\r\n\r\n[1]"), "{text}");

        let mut out = Vec::new();
        let mut pieces = Chunks::begin(&mut out, "text/plain").await.expect("there is room");
        for piece in ["sixteen letters!", "", "a"] {
            pieces.send(piece.as_bytes()).await.expect("there is room");
        }
        pieces.end().await.expect("there is room");
        let text = String::from_utf8(out).expect("it is text");
        let end = "\r\n\r\n10\r\nsixteen letters!\r\n1\r\na\r\n0\r\n\r\n";
        assert!(text.ends_with(end), "{text}");
    }
}
