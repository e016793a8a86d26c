//! Sends messages over a transport, and retries while the backend is unavailable.

use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_net::Dialer;
use hyperscale_net::control::ReusableConnection;
use hyperscale_system::files::OutputFile;
use hyperscale_system::socket;
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::delivery::failure::Failure;
use crate::delivery::idle::IdleSlot;
use crate::delivery::stats::DeliveryStats;
#[cfg(any(feature = "kafka", feature = "sql"))]
use crate::delivery::transport::LocalClient;
use crate::delivery::transport::Transport;
use crate::delivery::{grpc, udp};

/// Time limit for a request, for each [`BYTES_PER_TIMEOUT`] of its size.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const BYTES_PER_TIMEOUT: usize = 1 << 20;
/// Bounds of the exponential backoff.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// What a backend does if it gets a message twice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Duplicates {
    /// The values have keys or are totals, so the second copy replaces the first.
    Replace,
    CountTwice,
}

impl Duplicates {
    /// How long a connection may be idle and still be reused.
    const fn idle_max(self) -> Duration {
        match self {
            // Firewalls forget idle connections without telling either side.
            Self::Replace => Duration::from_secs(50),
            // Many servers close after five seconds, which looks like a lost response.
            Self::CountTwice => Duration::from_secs(3),
        }
    }
}

/// A transport, and whatever it keeps open between messages.
pub(crate) struct Connection {
    transport: Transport,
    dialer: Rc<Dialer>,
    duplicates: Duplicates,
    http: IdleSlot<ReusableConnection>,
    grpc: IdleSlot<grpc::Channel>,
    udp: Option<udp::AgentSocket>,
    tcp: Option<TcpStream>,
    file: Option<File>,
    #[cfg(any(feature = "kafka", feature = "sql"))]
    local_client: Option<Box<dyn LocalClient>>,
}

impl Connection {
    pub(crate) fn new(transport: Transport, dialer: Rc<Dialer>, duplicates: Duplicates) -> Self {
        Self {
            transport,
            dialer,
            duplicates,
            http: IdleSlot::new(duplicates.idle_max()),
            grpc: IdleSlot::new(duplicates.idle_max()),
            udp: None,
            tcp: None,
            file: None,
            #[cfg(any(feature = "kafka", feature = "sql"))]
            local_client: None,
        }
    }

    /// Returns another connection to the same backend, if that backend uses HTTP.
    pub(crate) fn parallel_connection(&self) -> Option<Self> {
        let Transport::Http(endpoint) = &self.transport else { return None };
        let transport = Transport::Http(endpoint.clone());
        Some(Self::new(transport, Rc::clone(&self.dialer), self.duplicates))
    }

    /// Retries until the backend accepts or rejects a message. Retries have no time limit. The
    /// caller cancels them some time after the test has ended.
    ///
    /// `refusals_max` is for optional messages, which a backend may refuse every time with a
    /// retryable status such as 500. That number of such responses without `retry-after` counts as
    /// a rejection, and they do not mark the output as failing.
    pub(crate) async fn send_with_retries(
        &mut self,
        message: &[u8],
        stats: &DeliveryStats,
        refusals_max: Option<u32>,
    ) -> Result<(), Failure> {
        let mut backoff = BACKOFF_MIN;
        let mut refusals = 0;

        loop {
            let started = Instant::now();
            let Err(failure) = self.send_once(message).await else { return Ok(()) };

            // `Busy` is a response with a retryable status, and `wait` is its `retry-after`.
            // `Transient` is another temporary error, such as a broken connection. `record_error`
            // logs the reason and marks the output as failing.
            let mut retry_after = Duration::ZERO;
            let is_reused = self.http.is_reused || self.grpc.is_reused;
            match &failure {
                Failure::Permanent(_) | Failure::TooLarge(_) => return Err(failure),
                Failure::Transient(reason)
                    if is_reused && self.duplicates == Duplicates::CountTwice =>
                {
                    // A server that reloads or restarts closes its idle connections without reading
                    // the request. That is far more common than a lost response.
                    stats.record_error(&format!(
                        "{reason}; sending the metrics again, so the backend counts them twice if \
                         it had stored them"
                    ));
                }
                Failure::Transient(reason) if is_reused => {
                    // A healthy server may close an idle connection, so only the failure of a new
                    // connection marks the output as failing.
                    let why = reason.as_str();
                    tracing::debug!(
                        output = stats.output_name,
                        why,
                        "resending on a new connection"
                    );
                    continue;
                }
                Failure::Busy { wait: None, .. } if refusals_max.is_some() => {
                    refusals += 1;
                    if Some(refusals) == refusals_max {
                        return Err(failure);
                    }
                }
                Failure::Busy { reason, wait } => {
                    stats.record_error(reason);
                    retry_after = wait.unwrap_or_default();
                }
                Failure::Transient(reason) => stats.record_error(reason),
            }

            // The stream or file may be broken, so the next attempt opens it again.
            self.tcp = None;
            self.file = None;

            tracing::debug!(
                output = stats.output_name,
                took = ?started.elapsed(),
                pause = ?backoff,
                asked = ?retry_after,
                "trying again"
            );
            sleep(backoff.max(retry_after)).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    async fn send_once(&mut self, message: &[u8]) -> Result<(), Failure> {
        let dialer = &*self.dialer;
        let bytes = message.len();

        match &mut self.transport {
            Transport::Http(endpoint) => {
                with_timeout(bytes, endpoint.send(dialer, &mut self.http, message)).await?
            }
            Transport::Grpc { url, headers } => {
                with_timeout(bytes, grpc::call(dialer, &mut self.grpc, url, headers, message))
                    .await?
            }
            Transport::Udp(address) => {
                with_timeout(bytes, udp::send(&mut self.udp, address, message)).await?
            }
            Transport::Tcp(address) => {
                let write = write_to_stream(&mut self.tcp, address, message);
                with_timeout(bytes, write).await?.map_err(Failure::transient)
            }
            Transport::File(path) => {
                let write = append_to_file(&mut self.file, path, message);
                with_timeout(bytes, write).await?.map_err(Failure::transient)
            }
            Transport::Stdout => {
                with_timeout(bytes, write_to_stdout(message)).await?.map_err(Failure::transient)
            }
            Transport::Custom(client) if client.has_own_timeouts() => {
                client.send(message, dialer).await
            }
            Transport::Custom(client) => with_timeout(bytes, client.send(message, dialer)).await?,
            #[cfg(any(feature = "kafka", feature = "sql"))]
            Transport::Local(create_client) => {
                // The client is put back only on success, so an error or a timeout drops it.
                let mut client = self.local_client.take().unwrap_or_else(create_client);
                client.send(message).await?;
                self.local_client = Some(client);
                Ok(())
            }
        }
    }
}

/// Limits the time of a request that sends this number of bytes.
pub(crate) fn with_timeout<T>(
    bytes: usize,
    request: impl Future<Output = T>,
) -> impl Future<Output = Result<T, Failure>> {
    let factor = u32::try_from(bytes / BYTES_PER_TIMEOUT).unwrap_or(u32::MAX).max(1);
    // Boxed: otherwise the returned future would have room for the request twice.
    let limited = timeout(REQUEST_TIMEOUT * factor, Box::pin(request));
    async move { limited.await.map_err(|_elapsed| Failure::transient("the receiver does not respond")) }
}

/// Whether a server that never responds, such as Graphite, has closed its connection.
fn has_closed(stream: &TcpStream) -> bool {
    match stream.try_read(&mut [0]) {
        Ok(length) => length == 0,
        Err(error) => error.kind() != io::ErrorKind::WouldBlock,
    }
}

async fn write_to_stream(
    cached: &mut Option<TcpStream>,
    address: &str,
    message: &[u8],
) -> io::Result<()> {
    // The first write to a closed connection would succeed, and its data would be lost.
    if cached.as_ref().is_some_and(has_closed) {
        *cached = None;
    }

    let stream = match cached {
        Some(stream) => stream,
        None => cached.insert(socket::connect(address).await?),
    };
    stream.write_all(message).await
}

async fn append_to_file(cached: &mut Option<File>, path: &Path, message: &[u8]) -> io::Result<()> {
    let file = match cached {
        Some(file) => file,
        None => {
            // Opening a pipe blocks until it has a reader.
            let path = path.to_owned();
            let opened =
                tokio::task::spawn_blocking(move || OutputFile::claimed(&path)?.append()).await?;
            cached.insert(File::from_std(opened?))
        }
    };
    file.write_all(message).await?;
    file.flush().await
}

async fn write_to_stdout(message: &[u8]) -> io::Result<()> {
    let mut stdout = tokio::io::stdout();
    stdout.write_all(message).await?;
    stdout.flush().await
}
