//! The addresses of a cluster, and the search for a server that responds.

use std::cell::RefCell;
use std::pin::pin;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, clock};
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::wire::closed;
use hyperscale_protocol::{Keys, PrepareError, Trace, host_and_port};
use tokio::time::timeout;

const ADVERTISED_MAX: usize = 256;
/// If a server is silent for this long, the next one is tried in parallel.
const HEAD_START: Duration = Duration::from_millis(500);
/// Clusters often advertise internal addresses. Waiting longer for one would hide that a given
/// address has recovered.
const ADVERTISED_TIMEOUT: Duration = Duration::from_secs(2);
const AVOIDANCE_PERIOD: Duration = Duration::from_secs(10);

/// The VUs of a core share a pool, so that a new VU finds the cluster even if the given servers are
/// down. A pool has no connections or credentials.
#[derive(Debug, Default)]
pub(crate) struct ServerPool {
    /// The servers that the test names.
    pub(super) given: Vec<Origin>,
    advertised: RefCell<Vec<Origin>>,
    /// The servers to try last, each until an instant.
    avoided: RefCell<Vec<(Origin, Instant)>>,
}

impl ServerPool {
    pub(crate) fn new(first: &Origin, others: &[Origin]) -> Self {
        Self { given: [first].into_iter().chain(others).cloned().collect(), ..Self::default() }
    }

    /// Replaces the advertised servers. An empty list, as from a starting server, changes nothing.
    pub(crate) fn set_advertised(&self, mut servers: Vec<Origin>) {
        if servers.is_empty() {
            return;
        }
        servers.retain(|server| !self.is_given(server));
        servers.truncate(ADVERTISED_MAX);
        self.advertised.replace(servers);
    }

    pub(crate) fn is_given(&self, server: &Origin) -> bool {
        self.given.iter().any(|given| given.host == server.host && given.port == server.port)
    }

    /// Makes a server the last choice for a while.
    pub(crate) fn avoid(&self, server: &Origin) {
        let now = clock::now();
        let mut avoided = self.avoided.borrow_mut();
        avoided.retain(|(other, until)| other != server && now < *until);
        avoided.push((server.clone(), now + AVOIDANCE_PERIOD));
    }

    /// Returns all servers, in the order in which to try them.
    pub(crate) fn candidates(&self) -> Vec<Origin> {
        // The shuffle spreads the VUs of a lost server over the rest of the cluster.
        let mut servers = self.given.clone();
        servers.extend_from_slice(&self.advertised.borrow());
        fastrand::shuffle(&mut servers[self.given.len()..]);

        let now = clock::now();
        let avoided = self.avoided.borrow();
        servers.sort_by_key(|server| {
            avoided.iter().any(|(other, until)| other == server && now < *until)
        });
        servers
    }

    /// Returns the first connection that opens, with its index in `candidates`. Each server that
    /// was passed over counts as a retry.
    pub(crate) async fn connect_to_any<'a, T, F>(
        &self,
        candidates: &'a [Origin],
        trace: &Trace,
        connect: impl Fn(&'a Origin) -> F,
    ) -> Result<(usize, T), Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let mut untried = candidates.iter().enumerate();
        let mut attempts = FuturesUnordered::new();
        let mut given_failure = None;
        let mut advertised_failure = None;

        loop {
            if let Some((index, server)) = untried.next() {
                let connect = &connect;
                attempts.push(async move {
                    let connecting = pin!(connect(server));
                    (index, self.limit_attempt(server, connecting).await)
                });
            }

            match timeout(HEAD_START, attempts.next()).await {
                Ok(Some((index, Ok(connection)))) => {
                    for skipped in &candidates[..index] {
                        self.avoid(skipped);
                        trace.count_resend_after(Outcome::Connect, None);
                    }
                    return Ok((index, connection));
                }
                Ok(Some((index, Err(failure)))) if self.is_given(&candidates[index]) => {
                    given_failure = Some(Failure::or_earlier(failure, given_failure));
                }
                Ok(Some((_, Err(failure)))) => advertised_failure = Some(failure),
                // An advertised address may be unreachable or forbidden, which is not the cause of
                // the outage.
                Ok(None) => {
                    return Err(given_failure.or(advertised_failure).unwrap_or_else(closed));
                }
                Err(_elapsed) => {}
            }
        }
    }

    async fn limit_attempt<T>(
        &self,
        server: &Origin,
        connecting: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        if self.is_given(server) {
            return connecting.await;
        }
        timeout(ADVERTISED_TIMEOUT, connecting).await.unwrap_or_else(|_elapsed| {
            let Origin { host, port, .. } = server;
            Err(Failure::new(Outcome::Connect, format!("{host}:{port} does not respond")))
        })
    }
}

/// Reads a list of `host:port`. The servers use TLS if the URL does.
pub(crate) fn read_addresses(
    keys: &Keys<'_>,
    key: &str,
    url: &ServerUrl,
) -> Result<Vec<Origin>, PrepareError> {
    let mut servers = Vec::new();
    for address in keys.0[key].as_array().into_iter().flatten() {
        let (host, port) = host_and_port(address.as_str().unwrap_or_default())?;
        servers.push(Origin { is_tls: url.origin.is_tls, host, port });
    }
    Ok(servers)
}
