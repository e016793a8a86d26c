//! A fast target server for load tests that counts its traffic and misbehaves on request.
//!
//! [`Target`] binds an address and serves it, and its [`Handle`] reads the [`Stats`]. The server
//! shares no code with the load generator, so its counts are an independent check of the results.
//!
//! | path | response |
//! |---|---|
//! | `/` | `200`, two bytes |
//! | `/bytes/N` | `200`, N bytes (at most 64 MiB) |
//! | `/delay/MS` | `200` after MS milliseconds |
//! | `/status/CODE` | that status |
//! | `/json` | `200`, a small JSON document |
//! | `/graphql` | `200`, a small GraphQL response |
//! | `/events/N` | `200`, N server-sent events (at most 10,000), and then `[DONE]` |
//! | `/v1/chat/completions` | `200`, a stream of two tokens in OpenAI's format |
//! | `/echo` | `200`, the request's body |
//! | `/headers` | `200`, the request's head |
//! | `/cookie/VALUE` | `200`, and sets the cookie `target` |
//! | `/redirect/N` | `302` to `/redirect/N-1`, or to `/` |
//! | `POST /shop/login` | `200`, a `token` for `{"user": NAME, "password": "demo"}`, else `401` |
//! | `/shop/products`, `/shop/products/ID` | `200`, all or one; `401` without the login's token |
//! | `POST /shop/orders` | `201`, the order `{"product": ID, "quantity": N}`; needs the token |
//! | `/stall` | none, ever |
//! | `/reset` | none; the connection is reset |
//! | `/_target/stats` | the counts since the start or the last reset; not counted |
//! | `POST /_target/reset` | counts from zero |
//!
//! Other protocols are echoed: request bodies over HTTP/2 without TLS, including gRPC; WebSocket
//! messages, on any path that does not simulate a failure; TCP lines that are not HTTP; and UDP
//! datagrams.

mod clock;
mod connection;
mod count;
mod echo;
mod request;
mod response;
mod shop;
mod tls;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, UdpSocket};
use tokio_rustls::TlsAcceptor;

pub use crate::count::Stats;
pub use crate::tls::{TlsError, acceptor};

use crate::count::Counters;

/// Listen backlog: thousands of VUs connect at once, and one that finds the queue full retries only
/// after a second. The system may allow fewer.
const BACKLOG: u16 = 16 << 10;
/// Minimum free space in a buffer before each read.
const READ_BYTES: usize = 16 << 10;

/// A bound target.
pub struct Target {
    listener: TcpListener,
    /// The UDP socket at the listener's port, unless another program has bound it.
    datagrams: Option<UdpSocket>,
    counters: Arc<Counters>,
    tls: Option<TlsAcceptor>,
    /// Whether unknown paths, and those of the shop, get the response of `/json`.
    pub any_path: bool,
}

/// Reads what a target has counted.
#[derive(Debug, Clone)]
pub struct Handle(Arc<Counters>);

impl Handle {
    /// The current counts.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.0.stats()
    }
}

impl Target {
    /// Binds an address; with an acceptor, the target uses TLS.
    ///
    /// # Errors
    ///
    /// If the address cannot be bound.
    pub async fn bind(address: SocketAddr, tls: Option<TlsAcceptor>) -> io::Result<Self> {
        let listener = hyperscale_system::socket::listen(address, BACKLOG)?;
        let datagrams = UdpSocket::bind(listener.local_addr()?).await.ok();
        Ok(Self { listener, datagrams, counters: Arc::new(Counters::new()), tls, any_path: false })
    }

    /// The address that was bound.
    ///
    /// # Errors
    ///
    /// If the system does not know it.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// A handle for reading the counters while the target serves.
    #[must_use]
    pub fn handle(&self) -> Handle {
        Handle(Arc::clone(&self.counters))
    }

    /// Serves until it is dropped.
    ///
    /// The future is boxed so that it is compiled in this crate, which is optimized for speed. The
    /// body of an `async fn` is compiled in the crate that awaits it.
    pub fn serve(self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            tokio::join!(self.accept(), echo::datagrams(self.datagrams.as_ref(), &self.counters));
        })
    }

    async fn accept(&self) {
        loop {
            let stream = match self.listener.accept().await {
                Ok((stream, _)) => stream,
                Err(_) => {
                    // Out of descriptors, most likely: connections must end before others begin.
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    continue;
                }
            };

            let counters = Arc::clone(&self.counters);
            let tls = self.tls.clone();
            let any_path = self.any_path;
            tokio::spawn(async move {
                counters.count_connection();
                // A client that disconnects is not the target's failure, so errors are ignored.
                drop(connection::serve(stream, tls, &counters, any_path).await);
            });
        }
    }
}
