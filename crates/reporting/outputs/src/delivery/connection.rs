//! Sends messages over a transport, and retries while the backend is unavailable.

use std::io;
use std::path::Path;
use std::time::Duration;

use hyperscale_net::Dialer;
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::delivery::failure::Failure;
use crate::delivery::stats::DeliveryStats;
#[cfg(any(feature = "kafka", feature = "sql"))]
use crate::delivery::transport::LocalClient;
use crate::delivery::transport::Transport;
use crate::delivery::{grpc, udp};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Bounds of the exponential backoff.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// A transport, and whatever it keeps open between messages.
pub(crate) struct Connection {
    transport: Transport,
    dialer: Dialer,
    tcp: Option<TcpStream>,
    file: Option<File>,
    #[cfg(any(feature = "kafka", feature = "sql"))]
    local_client: Option<Box<dyn LocalClient>>,
}

impl Connection {
    pub(crate) const fn new(transport: Transport, dialer: Dialer) -> Self {
        Self {
            transport,
            dialer,
            tcp: None,
            file: None,
            #[cfg(any(feature = "kafka", feature = "sql"))]
            local_client: None,
        }
    }

    /// Returns whether the backend accepted the message, and records the error if it did not.
    ///
    /// Retries have no time limit. The caller cancels them some time after the test has ended.
    pub(crate) async fn deliver(&mut self, message: &[u8], stats: &DeliveryStats) -> bool {
        let result = self.send_with_retries(message, stats, None).await;
        if let Err(failure) = &result {
            stats.record_error(&failure.to_string());
        }
        result.is_ok()
    }

    /// Retries until the backend accepts or rejects a message.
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
            let failure = match timeout(ATTEMPT_TIMEOUT, self.send_once(message)).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(failure)) => failure,
                Err(_elapsed) => Failure::transient("the receiver does not respond"),
            };

            // `Busy` is a response with a retryable status, and `wait` is its `retry-after`.
            // `Transient` is another temporary error, such as a broken connection. `record_error`
            // logs the reason and marks the output as failing.
            let mut retry_after = Duration::ZERO;
            match &failure {
                Failure::Permanent(_) => return Err(failure),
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
        match &mut self.transport {
            Transport::Http(endpoint) => endpoint.send(&self.dialer, message).await,
            Transport::Grpc { url, headers } => {
                grpc::call(&self.dialer, url, headers, message).await
            }
            Transport::Udp(address) => udp::send(address, message).await,
            Transport::Tcp(address) => {
                write_to_stream(&mut self.tcp, address, message).await.map_err(Failure::transient)
            }
            Transport::File(path) => {
                append_to_file(&mut self.file, path, message).await.map_err(Failure::transient)
            }
            Transport::Stdout => write_to_stdout(message).await.map_err(Failure::transient),
            Transport::Custom(client) => client.send(message, &self.dialer).await,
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

async fn write_to_stream(
    cached: &mut Option<TcpStream>,
    address: &str,
    message: &[u8],
) -> io::Result<()> {
    let stream = match cached {
        Some(stream) => stream,
        None => cached.insert(TcpStream::connect(address).await?),
    };
    stream.write_all(message).await
}

async fn append_to_file(cached: &mut Option<File>, path: &Path, message: &[u8]) -> io::Result<()> {
    let file = match cached {
        Some(file) => file,
        None => cached.insert(File::options().create(true).append(true).open(path).await?),
    };
    file.write_all(message).await?;
    file.flush().await
}

async fn write_to_stdout(message: &[u8]) -> io::Result<()> {
    let mut stdout = tokio::io::stdout();
    stdout.write_all(message).await?;
    stdout.flush().await
}
