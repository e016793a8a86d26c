//! The rarer kinds of connection: those with a bandwidth limit, and those of OpenSSL. They share one
//! variant of `Stream`, so that they cost the common kinds nothing.
//!
//! A bandwidth limit is below TLS, so it also applies to the handshake and the overhead of records.

use std::pin::Pin;
use std::time::Instant;

use tokio::io::{AsyncRead, AsyncWrite};
#[cfg(feature = "openssl")]
use tokio_openssl::SslStream;

use crate::close_notify::CloseNotify;
use crate::negotiated::Negotiated;
use crate::rustls_stream::RustlsStream;
use crate::throttle::Throttled;
use crate::timed_socket::TimedSocket;

/// The most that TLS adds to a short message: a header, a nonce, and an authentication tag.
const TLS_RECORD_OVERHEAD: usize = 5 + 8 + 16;
/// The same for CBC: a header, an initialization vector, a MAC, and padding.
#[cfg(feature = "openssl")]
const CBC_RECORD_OVERHEAD: usize = 5 + 16 + 48 + 16;

/// A TCP connection with limited bandwidth, with OpenSSL, or with both.
#[derive(Debug)]
pub struct LayeredStream(pub(crate) Layers);

#[derive(Debug)]
pub(crate) enum Layers {
    Limited(Box<Throttled<TimedSocket>>),
    LimitedRustls(CloseNotify<RustlsStream<Throttled<TimedSocket>>>),
    #[cfg(feature = "openssl")]
    LimitedOpenSsl(CloseNotify<SslStream<Throttled<TimedSocket>>>),
    #[cfg(feature = "openssl")]
    OpenSsl(CloseNotify<SslStream<TimedSocket>>),
}

impl LayeredStream {
    #[cold]
    pub(crate) fn socket(&self) -> &TimedSocket {
        match &self.0 {
            Layers::Limited(stream) => stream.socket(),
            Layers::LimitedRustls(stream) => stream.socket().socket(),
            #[cfg(feature = "openssl")]
            Layers::LimitedOpenSsl(stream) => stream.get_ref().socket(),
            #[cfg(feature = "openssl")]
            Layers::OpenSsl(stream) => stream.get_ref(),
        }
    }

    /// Behind a bandwidth limit, bytes arrive when the limit lets them pass.
    #[cold]
    pub(crate) fn arrived_at(&self) -> Option<Instant> {
        match &self.0 {
            #[cfg(feature = "openssl")]
            Layers::OpenSsl(stream) => stream.get_ref().arrived_at(),
            _ => None,
        }
    }

    /// Whether the bandwidth limit holds back bytes that have left the socket.
    pub(crate) fn has_undelivered_bytes(&self) -> bool {
        match &self.0 {
            Layers::Limited(stream) => stream.has_undelivered_bytes(),
            Layers::LimitedRustls(stream) => stream.socket().has_undelivered_bytes(),
            #[cfg(feature = "openssl")]
            Layers::LimitedOpenSsl(stream) => stream.get_ref().has_undelivered_bytes(),
            #[cfg(feature = "openssl")]
            Layers::OpenSsl(_) => false,
        }
    }

    #[cold]
    pub(crate) fn tls(&self) -> Option<Negotiated<'_>> {
        match &self.0 {
            Layers::Limited(_) => None,
            Layers::LimitedRustls(stream) => {
                Some(Negotiated::Rustls(stream.connection(), &stream.choice))
            }
            #[cfg(feature = "openssl")]
            Layers::LimitedOpenSsl(stream) => Some(Negotiated::OpenSsl(stream.ssl())),
            #[cfg(feature = "openssl")]
            Layers::OpenSsl(stream) => Some(Negotiated::OpenSsl(stream.ssl())),
        }
    }

    pub(crate) fn expedite_write(&mut self, bytes: usize) {
        match &mut self.0 {
            Layers::Limited(stream) => stream.expedite_write(bytes),
            Layers::LimitedRustls(stream) => {
                stream.inner.get_mut().0.expedite_write(bytes + TLS_RECORD_OVERHEAD);
            }
            #[cfg(feature = "openssl")]
            Layers::LimitedOpenSsl(stream) => {
                stream.get_mut().expedite_write(bytes + CBC_RECORD_OVERHEAD);
            }
            #[cfg(feature = "openssl")]
            Layers::OpenSsl(_) => {}
        }
    }

    #[cold]
    pub(crate) fn reader(&mut self) -> Pin<&mut (dyn AsyncRead + Send + Unpin)> {
        let reader: &mut (dyn AsyncRead + Send + Unpin) = match &mut self.0 {
            Layers::Limited(stream) => stream,
            Layers::LimitedRustls(stream) => &mut **stream,
            #[cfg(feature = "openssl")]
            Layers::LimitedOpenSsl(stream) => &mut **stream,
            #[cfg(feature = "openssl")]
            Layers::OpenSsl(stream) => &mut **stream,
        };
        Pin::new(reader)
    }

    #[cold]
    pub(crate) fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Send + Unpin)> {
        let writer: &mut (dyn AsyncWrite + Send + Unpin) = match &mut self.0 {
            Layers::Limited(stream) => stream,
            Layers::LimitedRustls(stream) => &mut **stream,
            #[cfg(feature = "openssl")]
            Layers::LimitedOpenSsl(stream) => &mut **stream,
            #[cfg(feature = "openssl")]
            Layers::OpenSsl(stream) => &mut **stream,
        };
        Pin::new(writer)
    }
}
