//! The ways in which encoded messages can leave the process.

use std::path::PathBuf;
use std::pin::Pin;

use hyper::HeaderMap;
use hyperscale_net::Dialer;
use url::Url;

use crate::delivery::failure::Failure;
use crate::delivery::http::HttpEndpoint;

/// How messages reach a backend. Nothing is connected until the first message is sent.
pub(crate) enum Transport {
    /// One request per message.
    Http(HttpEndpoint),
    /// One unary call per message.
    Grpc {
        url: Url,
        headers: HeaderMap,
    },
    /// One datagram per message, to `HOST:PORT`.
    Udp(String),
    /// One stream for all messages, to `HOST:PORT`.
    Tcp(String),
    /// Messages are appended to the file.
    File(PathBuf),
    Stdout,
    Custom(Box<dyn Client>),
    /// Creates a client on the sending thread, because the client cannot move between threads.
    #[cfg(any(feature = "kafka", feature = "sql"))]
    Local(Box<dyn Fn() -> Box<dyn LocalClient> + Send>),
}

impl Transport {
    /// Writes to a file, or to standard output for `-`.
    pub(crate) fn file(destination: &str) -> Self {
        if destination == "-" { Self::Stdout } else { Self::File(PathBuf::from(destination)) }
    }
}

pub(crate) type SendFuture<'a> = Pin<Box<dyn Future<Output = Result<(), Failure>> + 'a>>;

/// A client for a backend with its own protocol. It gets the rows of the `jsonl` output.
pub(crate) trait Client: Send {
    /// Number of one-second batches to collect before they are sent together.
    fn batches_per_send(&self) -> usize {
        1
    }

    /// Whether the destination is a file.
    fn is_file(&self) -> bool {
        false
    }

    /// Whether the client limits the time of each of its requests, instead of that of a whole send.
    fn has_own_timeouts(&self) -> bool {
        false
    }

    /// Sends JSON lines. The call may be a retry, and a timeout may cancel it.
    fn send<'a>(&'a mut self, lines: &'a [u8], dialer: &'a Dialer) -> SendFuture<'a>;
}

/// Like [`Client`], for the clients of the protocol crates, which are not `Send`.
#[cfg(any(feature = "kafka", feature = "sql"))]
pub(crate) trait LocalClient {
    /// Sends JSON lines. That can take many round trips, so the client sets a timeout for each of
    /// its requests. After an error, the client is replaced by a new one.
    fn send<'a>(&'a mut self, lines: &'a [u8]) -> SendFuture<'a>;
}
