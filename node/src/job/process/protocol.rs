//! The protocol between a worker and a child process, over a socket that is the child's standard
//! input.
//!
//! Each message is its length in four bytes, little endian, followed by its content in the postcard
//! format. The worker first sends its [`VERSIONS`]. A child that has another protocol exits with
//! [`NO_WORKER`] and says nothing. Programs of all versions of Gear do that, so these two things
//! must never change.
//!
//! [`VERSIONS`]: gear_core::protocol::link::handshake::VERSIONS

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;

use gear_core::cluster::host::process::{Answer, Command};
use gear_core::common::limits::MESSAGE_BYTES_MAX;
use gear_core::id::{Incarnation, NodeId};
use gear_core::protocol::control::{Address, LaunchOrder, Reason};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::ports::JobPorts;
use crate::runtime::drivers::transport::TransportConfig;

/// The exit code of a child that cannot read what its worker sends, or whose worker is gone.
pub(crate) const NO_WORKER: i32 = 3;

/// Messages from a worker to its child.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ToChild {
    /// The first message after the versions, which comes once: what the process is to run.
    Launch(Box<Launch>),
    /// A command, which the child answers.
    Command {
        /// Identifies the command in the answer.
        id: u64,
        /// The command.
        command: Command,
    },
}

/// Messages from a child to its worker.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum FromChild {
    /// The child has begun to listen.
    Running {
        /// Its address.
        address: Address,
    },
    /// The answer to a command.
    Answer {
        /// The id of the command.
        id: u64,
        /// The answer.
        answer: Box<Answer>,
    },
    /// The child ends, or cannot start.
    Ended {
        /// The reason, for the user.
        reason: Reason,
    },
}

/// Everything that a child needs to run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Launch {
    /// The order that its worker got.
    pub(crate) order: LaunchOrder,
    /// The cluster.
    pub(crate) cluster: u64,
    /// Identifies this start of the process.
    pub(crate) incarnation: Incarnation,
    /// The masters, with their addresses.
    pub(crate) masters: BTreeMap<NodeId, Address>,
    /// The URL of the checkpoint store.
    pub(crate) checkpoints: String,
    /// Where it listens.
    pub(crate) ports: JobPorts,
    /// False if an executor must not share memory.
    pub(crate) shared_memory: bool,
    /// The folder in which it keeps copies of its state. A path need not be text.
    pub(crate) cache: OsString,
    /// Its transport configuration.
    pub(crate) wiring: TransportConfig,
    /// The filter for its log.
    pub(crate) log: String,
}

/// Writes a message.
pub(crate) async fn write<M: Serialize>(
    to: &mut (impl AsyncWrite + Unpin),
    message: &M,
) -> io::Result<()> {
    let mut bytes = vec![0; 4];
    postcard::to_extend(message, &mut bytes).map_err(io::Error::other)?;
    let length = bytes.len() - 4;
    if length > MESSAGE_BYTES_MAX {
        let text = format!("a message of {length} bytes is longer than {MESSAGE_BYTES_MAX}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    bytes[..4].copy_from_slice(&(length as u32).to_le_bytes());
    to.write_all(&bytes).await
}

/// Reads a message; none if the connection was closed between two messages.
pub(crate) async fn read<M: DeserializeOwned>(
    from: &mut (impl AsyncRead + Unpin),
) -> io::Result<Option<M>> {
    let mut length = [0; 4];
    match from.read_exact(&mut length).await {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }
    let length = u32::from_le_bytes(length) as usize;
    let invalid = |text: String| io::Error::new(io::ErrorKind::InvalidData, text);
    if length > MESSAGE_BYTES_MAX {
        let text = format!("a message of {length} bytes is longer than {MESSAGE_BYTES_MAX}");
        return Err(invalid(text));
    }
    let mut bytes = vec![0; length];
    from.read_exact(&mut bytes).await?;
    let message = postcard::from_bytes_exact(&bytes);
    message.map(Some).map_err(|_| invalid("a message cannot be decoded".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said() -> FromChild {
        FromChild::Running { address: Address("127.0.0.1:1".into()) }
    }

    #[tokio::test]
    async fn messages_come_whole_and_in_order() {
        let (mut here, mut there) = tokio::io::duplex(7);
        let writing = tokio::spawn(async move {
            write(&mut here, &said()).await.expect("it is heard");
            let ended = FromChild::Ended { reason: "x".repeat(10_000).into() };
            write(&mut here, &ended).await.expect("it is heard");
        });
        let first: Option<FromChild> = read(&mut there).await.expect("it is sound");
        assert!(matches!(first, Some(FromChild::Running { .. })));
        let second: Option<FromChild> = read(&mut there).await.expect("it is sound");
        assert!(matches!(second, Some(FromChild::Ended { reason }) if reason.text.len() == 10_000));
        writing.await.expect("it has no reason to fail");
        assert!(read::<FromChild>(&mut there).await.expect("it is over").is_none());
    }

    #[tokio::test]
    async fn what_is_no_message_is_refused() {
        let mut sound = Vec::new();
        write(&mut sound, &said()).await.expect("a vector takes all");
        let mut longer = sound.clone();
        longer[0] += 1;
        longer.push(0);
        let cut = sound[..sound.len() - 1].to_vec();
        let huge = u32::MAX.to_le_bytes().to_vec();
        for bytes in [longer, cut, huge, vec![1, 0, 0, 0, 99]] {
            read::<FromChild>(&mut bytes.as_slice()).await.expect_err("it is not a message");
        }
    }
}
