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
pub struct CloseNotify<Tls: AsyncRead + AsyncWrite + Unpin>(Option<Box<Tls>>);

const IS_PRESENT: &str = "only `into_inner` takes the stream, and that consumes its owner";

#[expect(clippy::expect_used, reason = "see the message")]
impl<Tls: AsyncRead + AsyncWrite + Unpin> CloseNotify<Tls> {
    pub(crate) const fn new(stream: Box<Tls>) -> Self {
        Self(Some(stream))
    }

    /// Unwraps the stream, for a library that ends the session itself.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "it cannot panic")]
    pub fn into_inner(mut self) -> Tls {
        *self.0.take().expect(IS_PRESENT)
    }
}

#[expect(clippy::expect_used, reason = "see the message")]
impl<Tls: AsyncRead + AsyncWrite + Unpin> Deref for CloseNotify<Tls> {
    type Target = Tls;

    fn deref(&self) -> &Tls {
        self.0.as_deref().expect(IS_PRESENT)
    }
}

#[expect(clippy::expect_used, reason = "see the message")]
impl<Tls: AsyncRead + AsyncWrite + Unpin> DerefMut for CloseNotify<Tls> {
    fn deref_mut(&mut self) -> &mut Tls {
        self.0.as_deref_mut().expect(IS_PRESENT)
    }
}

impl<Tls: AsyncRead + AsyncWrite + Unpin> Drop for CloseNotify<Tls> {
    fn drop(&mut self) {
        // A bandwidth limit sets timers, which need a runtime.
        let (Some(stream), Ok(_)) = (&mut self.0, tokio::runtime::Handle::try_current()) else {
            return;
        };
        // Nothing can wait here, and the connection closes whether these calls succeed or not.
        let cx = &mut Context::from_waker(Waker::noop());

        // The server's own alert must be read, because unread bytes turn a close into a reset.
        let _read = Pin::new(&mut **stream).poll_read(cx, &mut ReadBuf::new(&mut [0]));
        let _sent = Pin::new(&mut **stream).poll_shutdown(cx);
    }
}
