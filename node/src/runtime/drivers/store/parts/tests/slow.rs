//! Tests with the real client of S3, and a server on the loopback address whose line is slow.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gear_connectors::objects::clients::{RETRY_TIME_MAX, retries};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStoreExt as _};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::runtime::drivers::store::parts::{InParts, Line};

const PART: usize = 1_000;
/// The client library does not repeat a request that has taken this long.
const TIMEOUT: Duration = RETRY_TIME_MAX.saturating_add(Duration::from_secs(1));

/// Each request with its content, by its method and what it is about.
type Seen = Arc<Mutex<BTreeMap<String, Vec<Vec<u8>>>>>;

/// Answers one request. The first try of those in `stalled` gets no end.
async fn answer(stream: TcpStream, seen: Seen, stalled: &[&str]) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while stream.read_line(&mut head).await? > 2 {}
    let head = head.to_lowercase();
    let number = |before: &str| -> Option<usize> {
        let (_, rest) = head.split_once(before)?;
        rest.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
    };
    let mut content = vec![0; number("\ncontent-length: ").unwrap_or(0)];
    stream.read_exact(&mut content).await?;
    let method = head.split(' ').next().unwrap_or_default();
    let from = number("\nrange: bytes=");
    let name = match number("partnumber=").or(from) {
        Some(number) => format!("{method} {number}"),
        None => method.to_owned(),
    };
    let is_first = {
        let mut seen = seen.lock().expect("not poisoned");
        let tries = seen.entry(name.clone()).or_default();
        tries.push(content);
        tries.len() == 1
    };
    let (status, body) = match (method, from) {
        ("get", Some(at)) => {
            let range = format!("content-range: bytes {at}-{}/{}", at + PART - 1, 3 * PART);
            (format!("206 Partial Content\r\n{range}"), (at / PART).to_string().repeat(PART))
        }
        ("get", None) => ("200 OK".to_owned(), "x".repeat(3 * PART)),
        _ => ("200 OK".to_owned(), "<R><UploadId>7</UploadId><ETag>e</ETag></R>".to_owned()),
    };
    let answer = format!(
        "HTTP/1.1 {status}\r\nconnection: close\r\netag: e\r\ncontent-length: {}\r\n\
         last-modified: Mon, 01 Jan 2024 00:00:00 GMT\r\n\r\n{body}",
        body.len()
    );
    if is_first && stalled.contains(&name.as_str()) {
        // A download stalls in its content, and an upload before its answer.
        let sent = if method == "get" { answer.len() - 1 } else { 0 };
        stream.write_all(&answer.as_bytes()[..sent]).await?;
        return stream.read_to_end(&mut Vec::new()).await.map(drop);
    }
    stream.write_all(answer.as_bytes()).await
}

async fn start(line: &'static Line, stalled: &'static [&'static str]) -> (InParts<AmazonS3>, Seen) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a port");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    let seen = Seen::default();
    let noted = Arc::clone(&seen);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(answer(stream, Arc::clone(&noted), stalled));
        }
    });
    // If this fails, another test has done it.
    let _ = gear_net::tls::provider().install_default();
    // As the proxy, the server gets the requests whatever proxy the environment names.
    let client = ClientOptions::new().with_allow_http(true).with_proxy_url(&url);
    let store = AmazonS3Builder::new()
        .with_client_options(client.with_timeout(TIMEOUT))
        .with_endpoint(url)
        .with_bucket_name("bucket")
        .with_access_key_id("key")
        .with_secret_access_key("secret")
        .with_retry(retries())
        .build();
    (InParts::new(store.expect("the options are sound"), line), seen)
}

/// Three parts, each of its own digit.
fn content() -> Vec<u8> {
    [[b'0'; PART], [b'1'; PART], [b'2'; PART]].concat()
}

fn tries(seen: &Seen, name: &str) -> Vec<Vec<u8>> {
    seen.lock().expect("not poisoned").get(name).cloned().unwrap_or_default()
}

#[tokio::test]
async fn an_upload_repeats_only_the_parts_that_timed_out() {
    static LINE: Line = Line::new("AWS_TIMEOUT", PART);
    let (store, seen) = start(&LINE, &["put 1", "put 3"]).await;
    store.put(&Path::from("state"), content().into()).await.expect("the second tries arrive");
    assert!(LINE.has_warned());
    for (name, digit, count) in [("put 1", b'0', 2), ("put 2", b'1', 1), ("put 3", b'2', 2)] {
        assert_eq!(tries(&seen, name), vec![vec![digit; PART]; count], "{name}");
    }
    let posts = tries(&seen, "post");
    assert_eq!(posts.len(), 2, "one upload begins and ends");
    let list = String::from_utf8_lossy(&posts[1]);
    assert_eq!(list.matches("<PartNumber>").count(), 3, "{list}");
}

#[tokio::test]
async fn a_download_repeats_only_the_part_that_timed_out() {
    static LINE: Line = Line::new("AWS_TIMEOUT", PART);
    let (store, seen) = start(&LINE, &["get 1000"]).await;
    let found = store.get(&Path::from("state")).await.expect("it is there");
    assert_eq!(found.bytes().await.expect("the second try arrives"), content());
    assert!(LINE.has_warned());
    assert_eq!(["get 0", "get 1000", "get 2000"].map(|it| tries(&seen, it).len()), [1, 2, 1]);
}
