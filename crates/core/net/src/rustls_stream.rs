//! A rustls connection that notices when the server asks to renegotiate.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustls::{ClientConnection, ProtocolVersion};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::client::TlsStream;

use crate::backend_choice::BackendChoice;
use crate::close_notify::CloseNotify;
use crate::failure::RenegotiationRequest;

/// A TLS connection of the default backend.
#[derive(Debug)]
pub struct RustlsStream<Socket> {
    pub(crate) inner: TlsStream<Socket>,
    pub(crate) choice: BackendChoice,
    /// Whether the server has yet to react to a refused renegotiation.
    has_refused: bool,
}

impl<Socket> RustlsStream<Socket> {
    /// The connection that carries the encrypted data.
    #[must_use]
    pub fn socket(&self) -> &Socket {
        self.inner.get_ref().0
    }

    pub(crate) fn connection(&self) -> &ClientConnection {
        self.inner.get_ref().1
    }
}

impl<Socket: AsyncRead + AsyncWrite + Unpin> RustlsStream<Socket> {
    pub(crate) fn wrap(inner: TlsStream<Socket>, choice: &BackendChoice) -> CloseNotify<Self> {
        CloseNotify::new(Box::new(Self { inner, choice: choice.clone(), has_refused: false }))
    }

    /// Handles a read that has produced output instead of data.
    ///
    /// rustls does not report a request to renegotiate. It only queues a refusal for the next
    /// write, so both sides would wait for each other. In TLS 1.2, no other message has that effect.
    #[cold]
    fn refuse_if_renegotiating(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.connection().protocol_version() != Some(ProtocolVersion::TLSv1_2) {
            return Poll::Pending;
        }
        self.choice.fall_back("the server renegotiates");
        self.has_refused = true;
        self.poll_reaction(cx, buffer)
    }

    /// Sends the refusal, and fails only if the server then ends the connection.
    ///
    /// Just closing the connection would make a resend unsafe. If the client certificate is
    /// optional, Apache would go on to process the request.
    #[cold]
    fn poll_reaction(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.inner).poll_flush(cx))?;

        let filled_before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.inner).poll_read(cx, buffer));
        if read.is_err() || buffer.filled().len() == filled_before {
            return Poll::Ready(Err(io::Error::other(RenegotiationRequest)));
        }

        self.has_refused = false;
        Poll::Ready(Ok(()))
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
        if self.has_refused {
            return self.poll_reaction(cx, buffer);
        }

        let had_output = self.connection().wants_write();
        let read = Pin::new(&mut self.inner).poll_read(cx, buffer);
        if read.is_pending() && self.connection().wants_write() && !had_output {
            return self.refuse_if_renegotiating(cx, buffer);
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
