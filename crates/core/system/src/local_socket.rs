//! Unix sockets between the processes of one machine, and passing descriptors over them.
//!
//! On Unix, the sockets are those of the standard library and of Tokio. Windows has types with the
//! same methods but without values, whose constructors fail. Code that uses these sockets therefore
//! compiles everywhere. It should call [`require_unix`](crate::require_unix) first, so that the
//! error names the feature that the user has asked for.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io::{self, PipeReader, PipeWriter};

#[cfg(unix)]
use self::unix as platform;
#[cfg(windows)]
use self::windows as platform;

pub use self::platform::{
    AsyncLocalListener, AsyncLocalStream, AsyncReceiver, InheritableSocket, LocalReadHalf,
    LocalStream, LocalWriteHalf,
};

/// A descriptor of which [`send_descriptors`] gives another process a copy.
#[derive(Debug, Clone, Copy)]
pub enum Descriptor<'a> {
    /// One end of a socket pair.
    Socket(&'a LocalStream),
    /// The writing end of a pipe.
    Pipe(&'a PipeWriter),
}

/// Sends one byte with descriptors. This needs no lock, because a byte cannot be interleaved.
///
/// # Errors
///
/// If the peer has closed the socket, or the descriptors do not fit into one message.
pub fn send_descriptors(socket: &LocalStream, descriptors: &[Descriptor<'_>]) -> io::Result<()> {
    platform::send_descriptors(socket, descriptors)
}

/// Reads from a nonblocking socket in the event loop.
///
/// A Unix socket reports free space whenever its peer has read from it. An [`AsyncLocalStream`]
/// always subscribes to that event, while this receiver subscribes only to incoming data.
///
/// # Errors
///
/// If the event loop cannot watch the socket.
pub fn socket_receiver(socket: LocalStream) -> io::Result<AsyncReceiver> {
    platform::socket_receiver(socket)
}

/// Reads from a pipe in the event loop.
///
/// # Errors
///
/// If the event loop cannot watch the pipe, which is always the case on Windows.
pub fn pipe_receiver(pipe: PipeReader) -> io::Result<AsyncReceiver> {
    platform::pipe_receiver(pipe)
}
