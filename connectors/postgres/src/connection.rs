//! A connection to the server. The crate `postgres-protocol` knows the logins and the quoting. The
//! client that is built on it has no replication, so this one connection serves sinks too.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use gear_connectors::internal::secret_in;
use gear_connectors::kit::Failure;
use postgres_protocol::IsNull;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::frontend;
use rustix::net::sockopt;
use rustls::pki_types::ServerName;
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf,
};
use tokio::net::TcpStream;

use super::address::{ServerAddress, authority_setting, password_setting};
use super::error::{Error, Result, again, stop, unexpected};
use super::silence::{SILENCE_MAX, SILENCE_STEP, SilenceWatch};
use super::table::number;
use super::{Database, tls};

/// After this silence, and between further probes, the kernel asks whether the server is there.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// The bytes that one read can take, and that one message of `COPY` gets.
const CHUNK_BYTES: usize = 256 * 1_024;
/// The server's own limit for a message.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
/// The text of values must not depend on the settings of a server or a role. Notices could fill the
/// socket while rows are sent. A snapshot can take hours, and a large batch minutes.
const SETTINGS: &str = "('DateStyle', 'ISO'), ('TimeZone', 'UTC'), ('IntervalStyle', 'postgres'), \
    ('extra_float_digits', '3'), ('bytea_output', 'hex'), ('client_min_messages', 'error'), \
    ('statement_timeout', '0'), ('transaction_timeout', '0'), ('idle_session_timeout', '0')";

/// How long settings last.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SettingScope {
    /// Behind PgBouncer, another client gets the same session next.
    Transaction,
    Session,
}

/// The statement that makes Gear's settings, as far as the server knows them. It returns no row.
pub(crate) fn settings(scope: SettingScope) -> String {
    format!(
        "SELECT FROM (VALUES {SETTINGS}) s (name, value) WHERE CASE \
         WHEN current_setting(name, true) IS NOT NULL THEN set_config(name, value, {}) IS NULL END",
        scope == SettingScope::Transaction
    )
}

pub(crate) trait PgSocket: AsyncRead + AsyncWrite + Unpin + Send + Sync {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> PgSocket for S {}

/// The rows of a query. Null is an empty text.
pub(crate) type QueryRows = Vec<Vec<String>>;

pub(crate) struct PgConnection {
    pub(crate) incoming: MessageReader,
    pub(crate) outgoing: WriteHalf<Box<dyn PgSocket>>,
    /// The number of the server's process, as the login has named it.
    announced_process: u32,
}

pub(crate) struct MessageReader {
    stream: ReadHalf<Box<dyn PgSocket>>,
    buffer: BytesMut,
    silence: Option<SilenceWatch>,
}

impl MessageReader {
    /// The kind and the body of the next message, if all of it has arrived.
    #[inline]
    pub(crate) fn buffered(&mut self) -> Result<Option<(u8, Bytes)>> {
        let Some([kind, len @ ..]) = self.buffer.first_chunk::<5>().copied() else {
            return Ok(None);
        };
        let len = (u32::from_be_bytes(len) as usize).checked_sub(4);
        let len = len.filter(|len| *len <= MESSAGE_BYTES_MAX).ok_or_else(unexpected)?;
        if self.buffer.len() < 5 + len {
            return Ok(None);
        }
        self.buffer.advance(5);
        Ok(Some((kind, self.buffer.split_to(len).freeze())))
    }

    /// Waits for the next message. Nothing is lost if the wait is given up.
    pub(crate) async fn next(&mut self) -> Result<(u8, Bytes)> {
        loop {
            if let Some(message) = self.next_within(SILENCE_STEP).await? {
                return Ok(message);
            }
        }
    }

    /// The next message, if it arrives within this time.
    pub(crate) async fn next_within(&mut self, time: Duration) -> Result<Option<(u8, Bytes)>> {
        if let Ok(message) = tokio::time::timeout(time, self.receive()).await {
            return message.map(Some);
        }
        if let Some(silence) = &mut self.silence {
            silence.add(time).await?;
        }
        Ok(None)
    }

    async fn receive(&mut self) -> Result<(u8, Bytes)> {
        loop {
            if let Some(message) = self.buffered()? {
                return Ok(message);
            }
            // Memory follows what has arrived, and not what a message claims.
            if self.buffer.capacity() - self.buffer.len() < CHUNK_BYTES / 4 {
                self.buffer.reserve(CHUNK_BYTES.max(self.buffer.len()));
            }
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(Error::Other(Failure::again("the server has closed the connection")));
            }
            self.silence.iter_mut().for_each(SilenceWatch::end);
        }
    }
}

impl PgConnection {
    /// Logs in. A connection for replication takes queries too.
    pub(crate) async fn open(database: &Database, is_for_replication: bool) -> Result<Self> {
        let address = database.address.as_ref().or_else(|it| stop(it.explain(database.used_by)))?;
        let opened = async {
            let (stream, outgoing) = tokio::io::split(dial(address, database).await?);
            let incoming = MessageReader { stream, buffer: BytesMut::new(), silence: None };
            let mut connection = Self { incoming, outgoing, announced_process: 0 };
            let mut settings = vec![("user", &*address.user), ("database", &*address.database)];
            settings.extend([
                ("client_encoding", "UTF8"),
                ("application_name", &*address.application_name),
            ]);
            settings.extend(address.options.as_deref().map(|it| ("options", it)));
            settings.extend(is_for_replication.then_some(("replication", "database")));
            connection.send(|out| frontend::startup_message(settings, out)).await?;
            connection.log_in(&address.user, database).await?;
            connection.finish().await?;
            Ok(connection)
        };
        let (most, seconds) = (address.connect_timeout, address.connect_timeout.as_secs());
        let late = || again(format!("the server has not answered within {seconds} s"));
        tokio::time::timeout(most, opened).await.unwrap_or_else(|_| late())
    }

    /// Logs in for a source, which waits for its answers as long as the server works on them.
    pub(crate) async fn open_watched(
        database: &Database,
        is_for_replication: bool,
    ) -> Result<Self> {
        let mut connection = Self::open(database, is_for_replication).await?;
        let most = SILENCE_MAX.as_secs();
        let begun = tokio::time::timeout(SILENCE_MAX, async {
            let row = connection.row("SELECT pg_backend_pid()").await?;
            let [process] = row.ok_or_else(unexpected)?;
            let process = number(&process)?;
            // A pooler announces a number of its own, and gives the session to others too.
            if is_for_replication || process == connection.announced_process {
                connection.query(&settings(SettingScope::Session)).await?;
            }
            Ok(process)
        });
        let late = |_| again(format!("the server has not answered within {most} s"));
        let process = begun.await.unwrap_or_else(late)?;
        connection.incoming.silence = Some(SilenceWatch::new(database.clone(), process));
        Ok(connection)
    }

    async fn log_in(&mut self, user: &str, database: &Database) -> Result<()> {
        let password = || match &database.password {
            Some(path) => secret_in(path).or_else(stop),
            None => stop(format_args!(
                "the server wants a password; give it with `{}`",
                password_setting(database.used_by)
            )),
        };
        let mut scram = None;
        loop {
            let body = match self.incoming.next().await? {
                (b'R', body) => body,
                (b'E', body) => return Err(Error::of(&body)),
                _ => return Err(unexpected()),
            };
            let (step, rest) = body.split_first_chunk().ok_or_else(unexpected)?;
            match (u32::from_be_bytes(*step), &mut scram) {
                (0, None) => return Ok(()),
                (step @ (3 | 5), None) => {
                    let mut word = password()?;
                    if step == 5 {
                        let salt = rest.try_into().map_err(|_| unexpected())?;
                        word = md5_hash(user.as_bytes(), word.as_bytes(), salt);
                    }
                    self.send(|out| frontend::password_message(word.as_bytes(), out)).await?;
                }
                (10, None) => {
                    let it =
                        ScramSha256::new(password()?.as_bytes(), ChannelBinding::unsupported());
                    let first = scram.insert(it).message();
                    self.send(|out| frontend::sasl_initial_response(SCRAM_SHA_256, first, out))
                        .await?;
                }
                (11, Some(it)) => {
                    it.update(rest)?;
                    self.send(|out| frontend::sasl_response(it.message(), out)).await?;
                }
                (12, Some(it)) => {
                    it.finish(rest)?;
                    scram = None;
                }
                _ => {
                    return stop(
                        "the server wants another login than a password; change pg_hba.conf",
                    );
                }
            }
        }
    }

    async fn send(
        &mut self,
        write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>,
    ) -> Result<()> {
        let mut message = BytesMut::new();
        write(&mut message).or_else(|_| stop("a name or a password contains a zero byte"))?;
        self.outgoing.write_all(&message).await?;
        Ok(self.outgoing.flush().await?)
    }

    /// Runs statements, and returns the rows of all of them.
    pub(crate) async fn query(&mut self, sql: &str) -> Result<QueryRows> {
        self.send(|out| frontend::query(sql, out)).await?;
        self.finish().await
    }

    /// The first row of a query, if it has one.
    pub(crate) async fn row<const N: usize>(&mut self, sql: &str) -> Result<Option<[String; N]>> {
        self.query(sql).await?.into_iter().next().map(columns).transpose()
    }

    /// Runs statements, one of which is `COPY .. FROM STDIN` and takes these rows.
    pub(crate) async fn copy_in(&mut self, sql: &str, rows: &[u8]) -> Result<()> {
        // If a statement fails, the server drops the rows that follow.
        self.send(|out| frontend::query(sql, out)).await?;
        for chunk in rows.chunks(CHUNK_BYTES) {
            self.outgoing.write_all(&copy_data(chunk)).await?;
        }
        self.send(|out| {
            frontend::copy_done(out);
            Ok(())
        })
        .await?;
        self.finish().await.map(drop)
    }

    /// Runs one statement with parameters in the binary format. It is not named, so it also works
    /// behind PgBouncer.
    pub(crate) async fn execute(&mut self, sql: &str, parameters: &[Vec<u8>]) -> Result<QueryRows> {
        const BINARY: i16 = 1;
        let put = |value: &Vec<u8>, out: &mut BytesMut| {
            out.put_slice(value);
            Ok(IsNull::No)
        };
        self.send(|out| {
            frontend::parse("", sql, [], out)?;
            frontend::bind("", "", [BINARY], parameters, put, [], out)
                .map_err(|_| std::io::ErrorKind::InvalidInput)?;
            frontend::execute("", 0, out)?;
            frontend::sync(out);
            Ok(())
        })
        .await?;
        self.finish().await
    }

    /// Begins `COPY .. TO STDOUT` or a replication. Its data follow as messages of the kind `d`.
    pub(crate) async fn begin_copy(&mut self, sql: &str) -> Result<()> {
        self.send(|out| frontend::query(sql, out)).await?;
        loop {
            match self.incoming.next().await? {
                (b'H' | b'W', _) => return Ok(()),
                (b'E', body) => return Err(Error::of(&body)),
                (b'Z', _) => return Err(unexpected()),
                _ => {}
            }
        }
    }

    /// Reads until the server is ready for the next query.
    pub(crate) async fn finish(&mut self) -> Result<QueryRows> {
        let (mut rows, mut error) = (Vec::new(), None);
        loop {
            match self.incoming.next().await {
                Ok((b'D', body)) => rows.push(values(&body).ok_or_else(unexpected)?),
                Ok((b'E', body)) => error = error.or_else(|| Some(Error::of(&body))),
                Ok((b'K', mut body)) => self.announced_process = body.try_get_u32().unwrap_or(0),
                Ok((b'Z', _)) => return error.map_or(Ok(rows), Err),
                Ok(_) => {}
                Err(closed) => return Err(error.unwrap_or(closed)),
            }
        }
    }
}

/// A row that must have this many columns.
pub(crate) fn columns<const N: usize>(row: Vec<String>) -> Result<[String; N]> {
    row.try_into().map_err(|_| unexpected())
}

/// The message `CopyData`.
pub(crate) fn copy_data(body: &[u8]) -> BytesMut {
    let mut message = BytesMut::with_capacity(5 + body.len());
    message.put_u8(b'd');
    message.put_u32(4 + body.len() as u32);
    message.put_slice(body);
    message
}

/// Decodes the message `DataRow`.
fn values(mut body: &[u8]) -> Option<Vec<String>> {
    let count = body.try_get_u16().ok()?;
    let value = |_| {
        let len = usize::try_from(body.try_get_i32().ok()?).unwrap_or(0);
        Some(String::from_utf8_lossy(body.split_off(..len)?).into_owned())
    };
    (0..count).map(value).collect()
}

async fn dial(address: &ServerAddress, database: &Database) -> Result<Box<dyn PgSocket>> {
    let mut stream = TcpStream::connect((address.bare_host(), address.port)).await?;
    stream.set_nodelay(true)?;
    // Statements have no time limit, so only this notices a server that has vanished.
    let _ = sockopt::set_socket_keepalive(&stream, true)
        .and_then(|()| sockopt::set_tcp_keepidle(&stream, KEEP_ALIVE))
        .and_then(|()| sockopt::set_tcp_keepintvl(&stream, KEEP_ALIVE));
    let by_default = database.authority.is_some() || !address.is_this_machine();
    if !address.is_encrypted.unwrap_or(by_default) {
        return Ok(Box::new(stream));
    }
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    stream.write_all(&request).await?;
    match stream.read_u8().await? {
        b'S' => {}
        b'N' => {
            return stop(
                "the server has no TLS; switch it on, or add `?sslmode=disable` to the URL",
            );
        }
        _ => return Err(unexpected()),
    }
    let name = ServerName::try_from(address.bare_host().to_owned()).or_else(stop)?;
    let config = tls::config(database.authority.as_deref(), address.takes_any_name)?;
    let connector = tokio_rustls::TlsConnector::from(config);
    match connector.connect(name, stream).await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(error) => match error.get_ref().and_then(|it| it.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(why)) => stop(format_args!(
                "the server's certificate is not trusted ({why}); give its authority with \
                 `{}`, and use the name of the host that it has, or `?sslmode=verify-ca`",
                authority_setting(database.used_by)
            )),
            _ => Err(error.into()),
        },
    }
}
