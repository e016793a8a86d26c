//! Types without values in the place of Unix sockets. No constructor succeeds, and the compiler
//! checks that no other method can be reached.

#![expect(missing_docs, clippy::missing_errors_doc, reason = "the items mirror those for Unix")]

use std::convert::Infallible;
use std::io::{self, PipeReader, Read, Write};
use std::net::Shutdown;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Descriptor;
use crate::UnixOnly;

#[derive(Debug)]
pub struct LocalStream(Infallible);

impl LocalStream {
    pub fn pair() -> io::Result<(Self, Self)> {
        Err(unsupported())
    }

    pub fn try_clone(&self) -> io::Result<Self> {
        match self.0 {}
    }

    pub fn set_nonblocking(&self, _is_nonblocking: bool) -> io::Result<()> {
        match self.0 {}
    }

    pub fn set_read_timeout(&self, _timeout: Option<Duration>) -> io::Result<()> {
        match self.0 {}
    }

    pub fn set_write_timeout(&self, _timeout: Option<Duration>) -> io::Result<()> {
        match self.0 {}
    }

    pub fn shutdown(&self, _direction: Shutdown) -> io::Result<()> {
        match self.0 {}
    }
}

impl Read for LocalStream {
    fn read(&mut self, _buffer: &mut [u8]) -> io::Result<usize> {
        match self.0 {}
    }
}

impl Write for LocalStream {
    fn write(&mut self, _bytes: &[u8]) -> io::Result<usize> {
        match self.0 {}
    }

    fn flush(&mut self) -> io::Result<()> {
        match self.0 {}
    }
}

impl Read for &LocalStream {
    fn read(&mut self, _buffer: &mut [u8]) -> io::Result<usize> {
        match self.0 {}
    }
}

impl Write for &LocalStream {
    fn write(&mut self, _bytes: &[u8]) -> io::Result<usize> {
        match self.0 {}
    }

    fn flush(&mut self) -> io::Result<()> {
        match self.0 {}
    }
}

#[derive(Debug)]
pub struct AsyncLocalStream(Infallible);

pub type AsyncReceiver = AsyncLocalStream;
pub type LocalReadHalf = AsyncLocalStream;
pub type LocalWriteHalf = AsyncLocalStream;

impl AsyncLocalStream {
    pub fn pair() -> io::Result<(Self, Self)> {
        Err(unsupported())
    }

    pub async fn connect(_path: impl AsRef<Path>) -> io::Result<Self> {
        Err(unsupported())
    }

    pub fn from_std(socket: LocalStream) -> io::Result<Self> {
        match socket.0 {}
    }

    pub fn into_std(self) -> io::Result<LocalStream> {
        match self.0 {}
    }

    pub fn into_split(self) -> (LocalReadHalf, LocalWriteHalf) {
        match self.0 {}
    }
}

impl AsyncRead for AsyncLocalStream {
    fn poll_read(
        self: Pin<&mut Self>,
        _context: &mut Context<'_>,
        _buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.0 {}
    }
}

impl AsyncWrite for AsyncLocalStream {
    fn poll_write(
        self: Pin<&mut Self>,
        _context: &mut Context<'_>,
        _bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.0 {}
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.0 {}
    }

    fn poll_shutdown(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.0 {}
    }
}

#[derive(Debug)]
pub struct AsyncLocalListener(Infallible);

impl AsyncLocalListener {
    pub fn bind(_path: impl AsRef<Path>) -> io::Result<Self> {
        Err(unsupported())
    }

    pub async fn accept(&self) -> io::Result<(AsyncLocalStream, ())> {
        match self.0 {}
    }
}

#[derive(Debug)]
pub struct InheritableSocket(Infallible);

impl InheritableSocket {
    pub fn new(socket: LocalStream) -> io::Result<Self> {
        match socket.0 {}
    }

    pub fn number(&self) -> i32 {
        match self.0 {}
    }
}

pub(super) fn send_descriptors(
    socket: &LocalStream,
    _descriptors: &[Descriptor<'_>],
) -> io::Result<()> {
    match socket.0 {}
}

pub(super) fn socket_receiver(socket: LocalStream) -> io::Result<AsyncReceiver> {
    match socket.0 {}
}

pub(super) fn pipe_receiver(_pipe: PipeReader) -> io::Result<AsyncReceiver> {
    Err(UnixOnly::new("nonblocking pipes").into())
}

fn unsupported() -> io::Error {
    UnixOnly::new("Unix sockets").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_constructor_says_that_unix_sockets_are_not_supported() {
        let errors = [
            LocalStream::pair().unwrap_err(),
            AsyncLocalStream::pair().unwrap_err(),
            AsyncLocalStream::connect("control").await.unwrap_err(),
            AsyncLocalListener::bind("control").unwrap_err(),
        ];

        for error in errors {
            assert_eq!(error.kind(), io::ErrorKind::Unsupported);
            assert!(error.to_string().contains("Unix sockets"), "{error}");
        }
    }
}
