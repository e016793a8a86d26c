//! A rustls connection that notices when the server asks to renegotiate.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::{ClientConnection, ProtocolVersion};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::client::TlsStream;

use crate::backend_choice::BackendChoice;
use crate::failure::RenegotiationRequest;

/// A TLS connection of the default backend.
#[derive(Debug)]
pub struct RustlsStream<Socket> {
    pub(crate) inner: TlsStream<Socket>,
    pub(crate) choice: BackendChoice,
}

impl<Socket> RustlsStream<Socket> {
    /// Unwraps the stream, for a library that accepts no other type.
    #[must_use]
    pub fn into_inner(self) -> TlsStream<Socket> {
        self.inner
    }

    /// The connection that carries the encrypted data.
    #[must_use]
    pub fn socket(&self) -> &Socket {
        self.inner.get_ref().0
    }

    pub(crate) fn connection(&self) -> &ClientConnection {
        self.inner.get_ref().1
    }

    /// Handles a read that has produced output instead of data.
    ///
    /// rustls does not report a request to renegotiate. It only queues a refusal for the next
    /// write, so both sides would wait for each other. In TLS 1.2, no other message has that effect.
    #[cold]
    fn fail_if_renegotiating(&self) -> Poll<io::Result<()>> {
        if self.connection().protocol_version() != Some(ProtocolVersion::TLSv1_2) {
            return Poll::Pending;
        }
        self.choice.fall_back("the server renegotiates");
        Poll::Ready(Err(io::Error::other(RenegotiationRequest)))
    }
}

impl<Socket: AsyncRead + AsyncWrite + Unpin> AsyncRead for RustlsStream<Socket> {
    // Inlined, this would make the reads of plaintext connections save more registers.
    #[inline(never)]
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let had_output = self.connection().wants_write();
        let read = Pin::new(&mut self.inner).poll_read(cx, buffer);
        if read.is_pending() && self.connection().wants_write() && !had_output {
            return self.fail_if_renegotiating();
        }
        read
    }
}

impl<Socket: AsyncRead + AsyncWrite + Unpin> AsyncWrite for RustlsStream<Socket> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
