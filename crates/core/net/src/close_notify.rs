//! Ends a TLS session properly when its connection is dropped (RFC 8446, section 6.1).
//!
//! Without `close_notify`, a server takes the close for a truncation. Many then log an error, and
//! remove the session from their cache.

use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::task::{Context, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A TLS stream that sends `close_notify` when it is dropped.
#[derive(Debug)]
pub struct CloseNotify<Tls: AsyncRead + AsyncWrite + Unpin>(Box<Tls>);

impl<Tls: AsyncRead + AsyncWrite + Unpin> CloseNotify<Tls> {
    pub(crate) const fn new(stream: Box<Tls>) -> Self {
        Self(stream)
    }
}

impl<Tls: AsyncRead + AsyncWrite + Unpin> Deref for CloseNotify<Tls> {
    type Target = Tls;

    fn deref(&self) -> &Tls {
        &self.0
    }
}

impl<Tls: AsyncRead + AsyncWrite + Unpin> DerefMut for CloseNotify<Tls> {
    fn deref_mut(&mut self) -> &mut Tls {
        &mut self.0
    }
}

impl<Tls: AsyncRead + AsyncWrite + Unpin> Drop for CloseNotify<Tls> {
    fn drop(&mut self) {
        // A bandwidth limit sets timers, which need a runtime.
        if tokio::runtime::Handle::try_current().is_err() {
            return;
        }
        // Nothing can wait here, and the connection closes whether these calls succeed or not.
        let cx = &mut Context::from_waker(Waker::noop());

        // The server's own alert must be read, because unread bytes turn a close into a reset.
        let _read = Pin::new(&mut *self.0).poll_read(cx, &mut ReadBuf::new(&mut [0]));
        let _sent = Pin::new(&mut *self.0).poll_shutdown(cx);
    }
}
