//! A few lines of HTTP, so that tests can ask nodes without a library.

use std::io::{Error, ErrorKind, Read as _, Result, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

/// How long to wait for a node's answer.
const PATIENCE: Duration = Duration::from_secs(15);

/// Sends a request to a node as its owner, and returns the status and the body.
///
/// # Errors
/// If it does not answer.
pub fn ask(at: SocketAddr, method: &str, path: &str) -> Result<(u16, String)> {
    ask_with(at, method, path, &crate::owner::authorization(at))
}

/// The same with other headers than that of the token, each of which ends with a line break.
///
/// # Errors
/// If the node does not answer.
pub fn ask_with(at: SocketAddr, method: &str, path: &str, headers: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect_timeout(&at, PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let head = format!(
        "{method} {path} HTTP/1.0\r\nhost: {at}\r\ncontent-type: application/json\r\n\
         content-length: 2\r\n{headers}\r\n{{}}"
    );
    stream.write_all(head.as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let wrong = || Error::new(ErrorKind::InvalidData, "the answer is not HTTP");
    let (head, body) = answer.split_once("\r\n\r\n").ok_or_else(wrong)?;
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok()).ok_or_else(wrong)?;
    Ok((status, body.to_owned()))
}

/// The JSON at a path of a node, or `None` if there is none.
#[must_use]
pub fn get(at: SocketAddr, path: &str) -> Option<Value> {
    let (status, body) = ask(at, "GET", path).ok()?;
    (status == 200).then(|| serde_json::from_str(&body).ok()).flatten()
}

/// The sum of a node's metric over all its labels, or 0 if the metric does not exist.
///
/// # Panics
/// If the node does not answer.
#[must_use]
pub fn metric(at: SocketAddr, name: &str) -> f64 {
    let (status, text) = ask(at, "GET", "/metrics").expect("the node answers");
    assert_eq!(status, 200, "{text}");
    let value = |line: &str| {
        let (series, value) = line.rsplit_once(' ')?;
        let is_it = series.split('{').next() == Some(name);
        is_it.then(|| value.parse::<f64>().ok()).flatten()
    };
    text.lines().filter_map(value).sum()
}
