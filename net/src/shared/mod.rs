//! Shared memory for the processes of one machine, beside another transport.
//!
//! A process that listens has a socket in a [`Folder`] that only its user can enter. A process that
//! dials looks for the address there. If it finds the socket, both share memory, with a ring for
//! each direction. Otherwise it uses the other transport at once: the peer is on another machine,
//! in another container, or does not share memory.
//!
//! A connection in shared memory behaves like any other one. If the peer dies, or writes something
//! into the memory that does not make sense, the connection ends, and the process dials again.

mod folder;
mod halves;
mod meeting;
mod memory;
mod ring;
mod system;

use std::io;

use gear_core::protocol::control::Address;

pub use folder::Folder;
pub use halves::{SharedRead, SharedWrite};
use meeting::{Door, MeetingPlace};

use crate::driver::{Connection, Listener, Transport};
use crate::either::Either;
use crate::tls::Credentials;

/// Adds shared memory to another transport.
#[derive(Clone, Debug)]
pub struct Shared<T> {
    inner: T,
    /// Where processes of this machine meet; none if this process does not share memory.
    place: Option<MeetingPlace>,
}

impl<T: Transport> Shared<T> {
    /// Shares memory with processes that use the same folder. With `credentials`, each of them has
    /// to prove that it belongs to the cluster.
    #[must_use]
    pub const fn new(inner: T, folder: Folder, credentials: Option<Credentials>) -> Self {
        Self { inner, place: Some(MeetingPlace { folder, credentials }) }
    }

    /// Uses only the other transport.
    #[must_use]
    pub const fn off(inner: T) -> Self {
        Self { inner, place: None }
    }
}

impl<T: Transport> Transport for Shared<T> {
    type Listener = SharedAccepting<T>;
    type Read = Either<T::Read, SharedRead>;
    type Write = Either<T::Write, SharedWrite>;

    async fn listen(&self, at: &Address) -> io::Result<SharedAccepting<T>> {
        let inner = self.inner.listen(at).await?;
        // Without this socket, all processes use the other transport.
        let door = self.place.as_ref().and_then(|place| place.listen(&inner.address()).ok());
        Ok(SharedAccepting { inner, door })
    }

    async fn dial(&self, to: &Address) -> io::Result<Connection<Self>> {
        if let Some(place) = &self.place
            && let Ok((read, write)) = place.dial(to).await
        {
            return Ok((Either::B(read), Either::B(write)));
        }
        let (read, write) = self.inner.dial(to).await?;
        Ok((Either::A(read), Either::A(write)))
    }
}

/// Accepts connections in shared memory, and those of another transport.
pub struct SharedAccepting<T: Transport> {
    /// It is dropped first, and removes its socket. Later, another process may have the address,
    /// and a socket with the same name.
    door: Option<Door>,
    inner: T::Listener,
}

impl<T: Transport> Listener<Shared<T>> for SharedAccepting<T> {
    fn address(&self) -> Address {
        self.inner.address()
    }

    async fn accept(&mut self) -> io::Result<Connection<Shared<T>>> {
        let Self { inner, door } = self;
        let near = async {
            match door {
                Some(door) => door.accept().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            halves = near => halves.map(|(read, write)| (Either::B(read), Either::B(write))),
            halves = inner.accept() => {
                halves.map(|(read, write)| (Either::A(read), Either::A(write)))
            }
        }
    }
}
