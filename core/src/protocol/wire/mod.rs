//! The bytes that executors and masters send to each other. They have versions and checksums, and
//! decoders never trust them.
//!
//! [`frame`] carries the items of channels, and [`message`] everything else. [`item`] turns frames
//! into the items that tasks see. [`stream`] finds frames and messages in the bytes of a
//! connection, and [`follower`] tells its driver where long payloads begin. Numbers are little
//! endian. Checksums are CRC32C.

pub mod follower;
pub mod frame;
pub mod item;
pub mod message;
pub mod stream;

pub use frame::{FrameError, FrameHeader, FrameKind};
pub use item::{encode_item, item_of};
pub use message::{decode_message, encode_message, message_kind};
pub use stream::{Decoder, StreamError, WireEntry};
