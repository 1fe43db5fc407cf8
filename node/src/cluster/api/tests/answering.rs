//! A server that is not a node of this version.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

/// The status and the body of an answer.
pub(crate) type Answer = (&'static str, &'static str);

/// Starts a server that answers each request by its first line, and returns its address.
pub(crate) async fn answering(answer: fn(&str) -> Answer) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a port");
    let at = listener.local_addr().expect("it is bound").to_string();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut request = [0; 4_096];
            let read = client.read(&mut request).await.unwrap_or_default();
            let request = String::from_utf8_lossy(&request[..read]);
            let (status, body) = answer(request.lines().next().unwrap_or_default());
            let length = body.len();
            let head = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n");
            let answer = format!("{head}connection: close\r\n\r\n{body}");
            // The client may have gone.
            let _ = client.write_all(answer.as_bytes()).await;
        }
    });
    at
}
