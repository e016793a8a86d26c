//! Requests to the gates of a cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, Response, StatusCode};
use hyperscale_api::{
    Directive, GATE_DNS_NAME, GATES_HEADER, JobView, Note, OUTDATED_HEADER, PLAN_FORMAT_HEADER,
    Problem,
};
use hyperscale_model::JobId;
use hyperscale_net::tls_files::TlsFile;
use hyperscale_net::{Stream, control};
use hyperscale_plan::Tls;
use hyperscale_resilience::{Backoff, Retry, RetryDecision};
use hyperscale_results::{ClientVerdict, JobResult};
use hyperscale_system::files::read_input;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cause::{USE_API_ADDRESS, UnreachableCause, parse_address};
use crate::error::{ApiError, parse_json};
use crate::events::Events;
use crate::local_token::local_token;

/// Default address of the gate.
pub const DEFAULT_GATE: &str = "127.0.0.1:7780";

/// Maximum number of retries after responses with `Retry-After`.
const RETRIES_MAX: u32 = 4;

/// Base of the jitter that is added to `Retry-After`, because other clients got the same delay.
const JITTER: Duration = Duration::from_millis(200);

/// A pause of this length before a retry is logged as a warning, because the user will notice it.
const NOTICEABLE_PAUSE: Duration = Duration::from_secs(3);

/// Default time for which a client keeps reconnecting while no gate serves its job.
const RECONNECT_FOR: Duration = Duration::from_secs(30);

/// A gate responds within a minute, if only with an error. One that takes longer is frozen or cut
/// off, although its system may still accept connections.
const RESPONSE_WAIT: Duration = Duration::from_secs(90);

/// Uploads get more time, which is enough at this many bytes per second.
const UPLOAD_RATE_MIN: u64 = 8 << 10;

/// A machine that is switched off never refuses a connection, so the next gate is tried after this
/// time, while the first attempt continues.
const NEXT_GATE_AFTER: Duration = Duration::from_millis(250);

const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// The start of the tokens that a cluster creates, for machines as well as for clients.
const JOIN_TOKEN_PREFIX: &str = "hsj1_";

/// A client for one or several gates of a cluster, each of which can serve every request.
#[derive(Debug, Clone)]
pub struct Api {
    /// `host:port` of each gate, with the prefix `https://` for TLS.
    addresses: Vec<String>,
    /// Index of the gate that responded last.
    current: Arc<AtomicUsize>,
    token: Option<String>,
    /// The file with the CAs that are trusted instead of the system's.
    authority: Option<PathBuf>,
    /// Whether the user has given the addresses.
    is_chosen_by_user: bool,
    /// How long the client keeps reconnecting while no gate serves its job.
    reconnect_for: Duration,
    /// The local ends of the addresses that are port forwards.
    tunnels: BTreeMap<String, Tunnel>,
    connected: Option<Arc<dyn ConnectedCluster>>,
    /// The user has been told that a gate's data is outdated.
    has_warned: Arc<AtomicBool>,
}

/// A cluster whose gates serve this client on their ports for nodes.
pub trait ConnectedCluster: std::fmt::Debug + Send + Sync {
    /// The certificate of the cluster's CA, in PEM.
    fn ca(&self) -> &str;

    /// Receives the current addresses of the gates, with each response.
    fn on_gates(&self, addresses: &[&str]);
}

/// The value of `--gate` for the cluster that this machine has connected to.
pub const CONNECTED_GATE: &str = "connected";

/// An open connection to a gate.
struct GateConnection {
    /// The gate's address, or the local end of its port forward.
    address: String,
    stream: Stream,
}

/// A port forward that leads to a gate.
pub type Tunnel = watch::Receiver<TunnelState>;

/// The state of a port forward.
#[derive(Debug, Clone)]
pub enum TunnelState {
    /// The port forward has neither opened nor failed yet.
    Starting,
    /// The port forward accepts connections.
    Open {
        /// Its port on the loopback.
        port: u16,
    },
    /// The port forward has failed, and may open again later.
    Down {
        /// The explanation for the user, usually the output of the forwarding program.
        reason: String,
    },
}

impl Api {
    /// Creates a client for the gates at `addresses`, with an optional API token. Without one, each
    /// request carries the [`local_token`] of the address that it reaches, if there is one.
    pub fn new(addresses: Vec<String>, token: Option<String>) -> Self {
        Self {
            addresses,
            current: Arc::default(),
            token,
            authority: None,
            is_chosen_by_user: false,
            reconnect_for: RECONNECT_FOR,
            tunnels: BTreeMap::new(),
            connected: None,
            has_warned: Arc::default(),
        }
    }

    /// Sets how long the client keeps reconnecting while no gate serves its job.
    #[must_use]
    pub fn reconnecting_for(self, reconnect_for: Duration) -> Self {
        Self { reconnect_for, ..self }
    }

    /// How long the client keeps reconnecting while no gate serves its job.
    pub const fn reconnect_for(&self) -> Duration {
        self.reconnect_for
    }

    /// Reaches one of the addresses through a port forward. The connection uses TLS if the client
    /// has a CA file.
    #[must_use]
    pub fn with_tunnel(mut self, address: String, tunnel: Tunnel) -> Self {
        self.tunnels.insert(address, tunnel);
        self
    }

    /// The address to connect to, which differs for a port forward.
    async fn resolve(&self, address: &str) -> Result<String, ApiError> {
        let Some(mut tunnel) = self.tunnels.get(address).cloned() else {
            return Ok(address.to_owned());
        };

        let state = tunnel.wait_for(|state| !matches!(state, TunnelState::Starting)).await;
        match state.as_deref() {
            Ok(TunnelState::Open { port }) if self.authority.is_some() => {
                Ok(format!("https://localhost:{port}"))
            }
            Ok(TunnelState::Open { port }) => Ok(format!("127.0.0.1:{port}")),
            Ok(TunnelState::Down { reason }) => Err(ApiError::unreachable(address, reason)),
            Ok(TunnelState::Starting) | Err(_) => {
                Err(ApiError::unreachable(address, "its port forward has ended"))
            }
        }
    }

    /// Trusts the certificate authorities in a file, if one is given, instead of the system's.
    #[must_use]
    pub fn with_ca_file(self, authority: Option<PathBuf>) -> Self {
        Self { authority, ..self }
    }

    /// Trusts only the gates of this cluster, at whichever addresses they are reached.
    #[must_use]
    pub fn connected_to(self, cluster: Arc<dyn ConnectedCluster>) -> Self {
        Self { connected: Some(cluster), ..self }
    }

    /// Makes suggested commands name the gate, even if it has the default address.
    #[must_use]
    pub fn chosen_by_user(self) -> Self {
        Self { is_chosen_by_user: true, ..self }
    }

    /// The base URL of the first gate, for a browser.
    pub fn origin(&self) -> String {
        let address = self.addresses.first().map_or(DEFAULT_GATE, String::as_str);
        if address.contains("://") { address.to_owned() } else { format!("http://{address}") }
    }

    /// The flags that select these gates, for suggested commands; empty if the gate is implied.
    pub fn as_flag(&self) -> String {
        if self.connected.is_some() {
            return format!(" --gate {CONNECTED_GATE}");
        }

        let gates = self.addresses.join(",");
        let authority =
            self.authority.as_ref().map(|path| format!(" --gate-ca {}", path.display()));
        if gates == DEFAULT_GATE && !self.is_chosen_by_user {
            return String::new();
        }
        format!(" --gate {gates}{}", authority.unwrap_or_default())
    }

    /// Sends a request, with failover to the other gates and retries after `Retry-After`. A request
    /// may therefore arrive twice. Submissions have keys, and a second stop has no effect, but a
    /// repeated note is stored again.
    ///
    /// `path` is below `/api/v1`. `last_event` is the ID after which an event stream resumes.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        last_event: Option<u64>,
        body: Option<Vec<u8>>,
    ) -> Result<Response<Incoming>, ApiError> {
        let body = Bytes::from(body.unwrap_or_default());
        // The seed only spreads retries over time, so a fixed one is an acceptable fallback.
        let seed = getrandom::u64().unwrap_or(0);
        let mut retry = Retry::new(Backoff::seeded(JITTER, seed), RETRIES_MAX);

        loop {
            let error = match self.send_with_failover(&method, path, last_event, &body).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            // Only a refusal with a short enough `Retry-After` is retried here. All other errors go
            // to the caller, even transient ones.
            match retry.decide(error.retry_class()) {
                RetryDecision::After(pause) => {
                    if pause >= NOTICEABLE_PAUSE {
                        tracing::warn!(?pause, %error, "request refused, waiting to retry");
                    } else {
                        tracing::debug!(path, ?pause, %error, "request refused, waiting to retry");
                    }
                    tokio::time::sleep(pause).await;
                }
                RetryDecision::GiveUp(_) => return Err(error),
            }
        }
    }

    /// Tries the gates in turn until one responds with current data, and without a transient error.
    /// An error is transient if the request may succeed later or at another gate, as after a failed
    /// connection. The next request starts with the gate that responded.
    async fn send_with_failover(
        &self,
        method: &Method,
        path: &str,
        last_event: Option<u64>,
        body: &Bytes,
    ) -> Result<Response<Incoming>, ApiError> {
        let count = self.addresses.len();
        let first = self.current.load(Ordering::Relaxed);
        let mut untried: Vec<usize> = (first..first + count).map(|index| index % count).collect();
        let mut failure: Option<ApiError> = None;
        let mut outdated = None;

        while let Some((index, connection)) = self.connect_to_any(&untried).await {
            untried.retain(|other| *other != index);
            let outcome = match connection {
                Ok(connection) => {
                    self.exchange(connection, method.clone(), path, last_event, body.clone()).await
                }
                Err(error) => Err(error),
            };

            match outcome {
                Ok(response) if response.headers().contains_key(OUTDATED_HEADER) => {
                    outdated = Some(response);
                }
                Err(error) if error.is_transient() => {
                    tracing::debug!(address = self.addresses[index], path, %error, "gate failed");
                    // An error with `Retry-After` is more useful than that of an unreachable gate.
                    if failure.as_ref().is_none_or(|known| !known.has_retry_after()) {
                        failure = Some(error);
                    }
                }
                outcome => {
                    self.current.store(index, Ordering::Relaxed);
                    return outcome;
                }
            }
        }

        if let Some(response) = outdated {
            self.warn_of_outdated(&response);
            return Ok(response);
        }
        Err(failure.unwrap_or_else(|| ApiError::Unreadable("no gate was named".to_owned())))
    }

    /// Returns the first attempt to connect that ends, with the index of its gate. The attempts start
    /// in the order of `gates`, each a moment after the one before.
    async fn connect_to_any(
        &self,
        gates: &[usize],
    ) -> Option<(usize, Result<GateConnection, ApiError>)> {
        if let [only] = *gates {
            return Some((only, self.connect(only).await));
        }

        let mut attempts = JoinSet::new();
        for (&index, position) in gates.iter().zip(0..) {
            let api = self.clone();
            attempts.spawn(async move {
                if position > 0 {
                    tokio::time::sleep(NEXT_GATE_AFTER * position).await;
                }
                (index, api.connect(index).await)
            });
        }
        let ended = attempts.join_next().await?;
        Some(ended.unwrap_or_else(|error| (gates[0], Err(ApiError::Unreadable(error.to_string())))))
    }

    fn warn_of_outdated(&self, response: &Response<Incoming>) {
        if let Some(why) = response.headers().get(OUTDATED_HEADER)
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            let why = String::from_utf8_lossy(why.as_bytes());
            tracing::warn!(%why, "the gate's data may be outdated");
        }
    }

    /// Sends JSON to the gate that responded last, without failover or retries.
    pub(crate) async fn post_to_current_gate<T: DeserializeOwned>(
        &self,
        path: &str,
        body: Bytes,
    ) -> Result<T, ApiError> {
        let index = self.current.load(Ordering::Relaxed).checked_rem(self.addresses.len());
        let index = index.ok_or_else(|| ApiError::Unreadable("no gate was named".to_owned()))?;

        let connection = self.connect(index).await?;
        let response = self.exchange(connection, Method::POST, path, None, body).await?;
        parse_json(&read_body(response).await?)
    }

    /// Makes the next request start with another gate, if there is one.
    pub(crate) fn switch_gate(&self) {
        self.current.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) const fn gate_count(&self) -> usize {
        self.addresses.len()
    }

    /// Sends a request to one gate. Any status other than 2xx is an error.
    async fn exchange(
        &self,
        GateConnection { address, stream }: GateConnection,
        method: Method,
        path: &str,
        last_event: Option<u64>,
        body: Bytes,
    ) -> Result<Response<Incoming>, ApiError> {
        let host = address.strip_prefix("https://").unwrap_or(&address);
        let wait = RESPONSE_WAIT + Duration::from_secs(body.len() as u64 / UPLOAD_RATE_MIN);

        let mut request = Request::builder()
            .method(method)
            .uri(format!("/api/v1{path}"))
            .header(HOST, host)
            .header(CONTENT_TYPE, "application/json")
            .header(PLAN_FORMAT_HEADER, hyperscale_plan::PLAN_FORMAT);
        // The address is that of the connection, because `localhost` can lead to another server. The
        // file is read each time, because a gate creates a new token when it restarts.
        let peer = stream.peer().address;
        let current_token = || self.token.clone().or_else(|| local_token(peer?));
        let token = current_token();
        if let Some(token) = &token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        if let Some(last_event) = last_event {
            request = request.header("last-event-id", last_event);
        }
        let request =
            request.body(body).map_err(|error| ApiError::Unreadable(error.to_string()))?;

        let response = tokio::time::timeout(wait, control::send(stream, request))
            .await
            .map_err(|_elapsed| ApiError::NoResponse(wait))?
            .map_err(|error| ApiError::of_exchange(&address, error))?;
        if let Some(cluster) = &self.connected
            && let Some(Ok(gates)) =
                response.headers().get(GATES_HEADER).map(|gates| gates.to_str())
            && !gates.is_empty()
        {
            cluster.on_gates(&gates.split(',').collect::<Vec<_>>());
        }
        if response.status().is_success() {
            return Ok(response);
        }

        // A starting gate accepts connections a moment before it has written its token.
        if response.status() == StatusCode::UNAUTHORIZED && current_token() != token {
            let message = "the gate has just started";
            let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", message);
            return Err(ApiError::Refused(problem.retry_after(1)));
        }

        let mut problem = read_problem(response).await?;
        let has_join_token =
            self.token.as_ref().is_some_and(|token| token.starts_with(JOIN_TOKEN_PREFIX));
        if has_join_token && problem.detail.ends_with("unknown token") {
            problem.detail.push_str(
                "; if this is a join token, pass it to a node's --join-token, and set HYPERSCALE_TOKEN \
                 to a token from `hyperscale cluster token create --client NAME`",
            );
        }
        Err(ApiError::Refused(problem))
    }

    async fn connect(&self, gate: usize) -> Result<GateConnection, ApiError> {
        let address = self.resolve(&self.addresses[gate]).await?;
        let unreachable = |source| ApiError::Unreachable { address: address.clone(), source };
        let origin = parse_address(&address).map_err(unreachable)?;

        let mut tls = Tls::default();
        if let Some(cluster) = &self.connected {
            tls.ca = Some(cluster.ca().to_owned());
            tls.server_name = Some(GATE_DNS_NAME.to_owned());
        } else if let Some(path) = self.authority.as_ref().filter(|_| origin.is_tls) {
            tls.ca = Some(read_authority(path)?);
        }

        let failure = match control::connect(&origin, &tls).await {
            Ok(stream) => return Ok(GateConnection { address, stream }),
            Err(failure) => failure,
        };
        let is_implied = address == DEFAULT_GATE && !self.is_chosen_by_user;
        let cause = UnreachableCause::of_failure(failure, &origin, is_implied).await;
        Err(unreachable(if self.connected.is_some() {
            cause.for_connected_cluster()
        } else {
            cause
        }))
    }

    /// Reads a path below `/api/v1`.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ApiError> {
        parse_json(&read_body(self.send(Method::GET, path, None, None).await?).await?)
    }

    /// Sends JSON to a path below `/api/v1`.
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, ApiError> {
        parse_json(&read_body(self.send_json(path, body).await?).await?)
    }

    /// Sends a command to a directed job. It is safe to send the same command again.
    pub async fn direct(&self, job: JobId, directive: &Directive) -> Result<JobView, ApiError> {
        self.post(&format!("/jobs/{job}/direct"), directive).await
    }

    async fn send_json(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<Response<Incoming>, ApiError> {
        let body =
            serde_json::to_vec(body).map_err(|error| ApiError::Unreadable(error.to_string()))?;
        self.send(Method::POST, path, None, Some(body)).await
    }

    /// Adds a note to a run.
    pub async fn note(&self, job: JobId, note: &Note) -> Result<(), ApiError> {
        self.send_json(&format!("/jobs/{job}/notes"), note).await.map(drop)
    }

    /// Adds this client's part to the verdict of a run that it has submitted.
    pub async fn add_verdict(&self, job: JobId, verdict: &ClientVerdict) -> Result<(), ApiError> {
        self.send_json(&format!("/jobs/{job}/verdicts"), verdict).await.map(drop)
    }

    /// The result of a job that has ended.
    pub async fn results(&self, job: JobId) -> Result<JobResult, ApiError> {
        self.result_at(&format!("/jobs/{job}/results")).await
    }

    /// Like [`Self::results`], but also works for a running job: it returns the result that the job
    /// would have if its gate were lost now.
    pub async fn results_so_far(&self, job: JobId) -> Result<JobResult, ApiError> {
        self.result_at(&format!("/jobs/{job}/results?interim")).await
    }

    /// Like [`Self::results`], with later notes among the events.
    pub async fn results_with_notes(&self, job: JobId) -> Result<JobResult, ApiError> {
        self.result_at(&format!("/jobs/{job}/results?notes")).await
    }

    async fn result_at(&self, path: &str) -> Result<JobResult, ApiError> {
        let response = self.send(Method::GET, path, None, None).await?;
        let result = hyperscale_migrate::result_from_json(&read_body(response).await?);
        result.map_err(|error| ApiError::Unreadable(error.to_string()))
    }

    /// Streams the events of a job, starting after the event with the ID `after`.
    pub async fn events(&self, job: JobId, after: u64) -> Result<Events, ApiError> {
        self.stream(&format!("/jobs/{job}/events"), after).await
    }

    /// Streams all events of a job, with the windows and custom metrics that outputs need.
    pub async fn charts(&self, job: JobId) -> Result<Events, ApiError> {
        self.stream(&format!("/jobs/{job}/events?charts&metrics"), 0).await
    }

    async fn stream(&self, path: &str, after: u64) -> Result<Events, ApiError> {
        let body = self.send(Method::GET, path, Some(after), None).await?.into_body();
        Ok(Events::new(body))
    }
}

/// Reads an error response, which may come from the gate or from a proxy in front of it.
async fn read_problem(response: Response<Incoming>) -> Result<Problem, ApiError> {
    let status = response.status();
    // A proxy may send the header too, with a body in another format.
    let retry_after = control::retry_after(response.headers())
        .map(|delay| delay.as_secs().saturating_add(u64::from(delay.subsec_nanos() > 0)));

    let bytes = read_body(response).await?;
    let mut problem: Problem = serde_json::from_slice(&bytes).unwrap_or_else(|_not_ours| {
        // A gate describes even an unknown path with a problem.
        if status == StatusCode::NOT_FOUND {
            let detail =
                format!("the server responded with {status}, and is not a gate; {USE_API_ADDRESS}");
            return Problem::foreign(status, &detail);
        }

        let text = String::from_utf8_lossy(&bytes).trim().to_owned();
        Problem::foreign(status, &format!("the gate answered {status}: {text}"))
    });
    problem.retry_after_seconds = retry_after.or(problem.retry_after_seconds);
    Ok(problem)
}

/// Reads a file with CA certificates, and returns them as PEM.
fn read_authority(path: &Path) -> Result<String, ApiError> {
    let unusable = |why| ApiError::Authority { path: path.to_owned(), why };
    let bytes = read_input(path).map_err(|error| unusable(error.to_string()))?;
    TlsFile::read(&bytes, None)
        .and_then(|file| file.certificates())
        .map_err(|error| unusable(error.to_string()))
}

async fn read_body(response: Response<Incoming>) -> Result<Bytes, ApiError> {
    let read = control::read(response.into_body(), RESPONSE_BYTES_MAX).await;
    read.map_err(|error| match error.downcast() {
        Ok(broken) => ApiError::Broken(*broken),
        Err(error) => ApiError::Unreadable(error.to_string()),
    })
}

#[cfg(test)]
mod tests {
    use hyperscale_mock_server::{MockServer, Response};

    use super::*;

    /// A gate that responds with 429 `refusals` times, and then with an empty list.
    fn busy_gate(refusals: usize, pause: u64) -> (Api, MockServer) {
        let server = MockServer::http(move |request| {
            if request.index < refusals {
                Response::status("429 Too Many Requests").header("retry-after", pause).then_close()
            } else {
                Response::ok().body("[]").then_close()
            }
        });
        (Api::new(vec![server.address().to_string()], None), server)
    }

    #[tokio::test]
    async fn lim_05_a_client_honors_retry_after() {
        let (api, server) = busy_gate(3, 0);

        let jobs: Vec<String> = api.get("/jobs").await.unwrap();

        assert_eq!((jobs.len(), server.requests().len()), (0, 3 + 1));
    }

    #[tokio::test]
    async fn a_port_for_nodes_is_named_and_another_gate_is_worth_a_try() {
        const TLS_ALERT: [u8; 7] = [0x15, 3, 3, 0, 2, 2, 0x32];
        let node = MockServer::http(|_| Response::raw(TLS_ALERT).then_close());
        let api = Api::new(vec![node.address().to_string()], None);

        let error = api.get::<Vec<String>>("/jobs").await.unwrap_err();

        assert!(error.to_string().contains("a port for nodes"), "{error}");
        assert!(error.is_transient());
    }

    #[tokio::test]
    async fn a_join_token_in_place_of_an_api_token_is_named_but_not_shown() {
        let gate = MockServer::http(|_| Response::status("401 Unauthorized").body("unknown token"));

        for (token, expected) in
            [("hsj1_secret", "this is a join token"), ("secret", "unknown token")]
        {
            let api = Api::new(vec![gate.address().to_string()], Some(token.to_owned()));

            let message = api.get::<Vec<String>>("/jobs").await.unwrap_err().to_string();

            assert!(message.contains(expected) && !message.contains("secret"), "{message}");
        }
    }

    #[tokio::test]
    async fn another_web_server_is_not_called_a_gate() {
        let server = MockServer::http(|_| Response::status("404 Not Found").body("<html>"));
        let api = Api::new(vec![server.address().to_string()], None);

        let error = api.get::<Vec<String>>("/jobs").await.unwrap_err();

        assert!(error.to_string().contains("is not a gate"), "{error}");
    }

    #[tokio::test]
    async fn a_request_to_a_frozen_gate_ends() {
        let (arrival, mut has_arrived) = watch::channel(());
        let gate = MockServer::http(move |_| {
            arrival.send_replace(());
            Response::raw("").then_hang()
        });
        let api = Api::new(vec![gate.address().to_string()], None);
        // With a clock that is paused any earlier, the connection itself would time out.
        let skip_the_wait = async {
            has_arrived.changed().await.unwrap();
            tokio::time::pause();
        };

        let (jobs, ()) = tokio::join!(api.get::<Vec<String>>("/jobs"), skip_the_wait);

        assert_eq!(jobs.unwrap_err().to_string(), "the gate has not responded for 90 s");
    }

    #[tokio::test]
    async fn orp_07_a_client_asks_the_next_gate_when_one_is_gone() {
        let (gate, server) = busy_gate(0, 0);
        let api = Api::new(vec!["127.0.0.1:1".to_owned(), gate.addresses[0].clone()], None);

        let jobs: Vec<String> = api.get("/jobs").await.unwrap();

        assert_eq!((jobs.len(), server.requests().len()), (0, 1));
        assert_eq!(api.current.load(Ordering::Relaxed), 1, "the next request goes there too");
    }

    #[test]
    fn a_gate_that_stops_and_a_proxy_without_one_are_tried_again() {
        const FOREIGN: &str = "unknown";
        let rows = [(503, "stopped", true), (502, FOREIGN, true), (503, FOREIGN, true)];
        let permanent = [(404, FOREIGN, false), (503, "no-datacenter", false)];
        for (status, kind, is_transient) in rows.into_iter().chain(permanent) {
            let problem = Problem::new(hyper::StatusCode::from_u16(status).unwrap(), kind, "");

            assert_eq!(ApiError::Refused(problem).is_transient(), is_transient, "{status} {kind}");
        }
    }

    #[tokio::test]
    async fn lim_05_a_client_does_not_wait_for_hours() {
        let (api, _server) = busy_gate(1, 3_600);

        let error = api.get::<Vec<String>>("/jobs").await.unwrap_err();

        assert!(matches!(error, ApiError::Refused(problem) if problem.status == 429));
    }
}
