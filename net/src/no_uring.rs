//! Stands for io_uring on systems other than Linux: no ring can be created, so TCP is used.

use std::convert::Infallible;
use std::io;
use std::rc::Rc;

pub use crate::tcp::Tcp as Uring;

/// The modes of the ring on Linux.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode {
    Deferred,
    Interrupting,
}

/// A ring that cannot exist.
pub(crate) enum Ring {}

impl Ring {
    pub(crate) fn new(_: Mode) -> io::Result<Rc<Self>> {
        Err(io::Error::other("only Linux has it"))
    }

    pub(crate) const fn is_urgent(&self) -> bool {
        match *self {}
    }

    pub(crate) const fn serve(&self) {
        match *self {}
    }

    pub(crate) async fn drive(self: Rc<Self>) -> Infallible {
        match *self {}
    }
}
