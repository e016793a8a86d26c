//! Types without values, so that code for Unix pipes compiles on Windows. Their boxes give them a
//! destructor, without which Clippy would object to closing a pipe with `drop`.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::process::Child;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::ChildPipes;
use crate::unix_only::UnixOnly;

const UNSUPPORTED: UnixOnly = UnixOnly::new("asynchronous pipes");

/// The reading end of a pipe.
#[derive(Debug)]
pub struct Receiver(Box<Infallible>);

impl AsyncRead for Receiver {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match *self.0 {}
    }
}

/// The writing end of a pipe.
#[derive(Debug)]
pub struct Sender(Box<Infallible>);

impl AsyncWrite for Sender {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, _: &[u8]) -> Poll<io::Result<usize>> {
        match *self.0 {}
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        match *self.0 {}
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        match *self.0 {}
    }
}

pub(super) fn take_pipes(_child: &mut Child) -> io::Result<ChildPipes> {
    Err(UNSUPPORTED.into())
}

pub(super) fn standard_streams() -> io::Result<(Receiver, Sender)> {
    Err(UNSUPPORTED.into())
}
