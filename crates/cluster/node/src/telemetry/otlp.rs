//! Export of spans to a collector, as OTLP over HTTP in JSON.
//!
//! <https://opentelemetry.io/docs/specs/otlp/#otlphttp>. Roles put spans into a queue without
//! waiting; if it is full, the oldest one is dropped and counted. A separate task sends them in
//! batches. A slow, unavailable, or faulty collector can cause the loss of spans, but never affects
//! load. A batch without a response is sent again, so a collector may receive a span twice, with
//! the same ID.

mod encode;

use std::collections::VecDeque;
use std::str::FromStr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, Request, StatusCode, Uri};
use hyperscale_net::{Origin, control};
use hyperscale_plan::Tls;
use hyperscale_resilience::Backoff;
use hyperscale_wire::SOFTWARE;
use serde::Deserialize;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use crate::error::chain;
use crate::random::random;
use crate::telemetry::observe::{Component, Count, Observer};
use crate::telemetry::span::Span;

/// Enough for a job with a few thousand attempts during a collector restart; a few MiB.
const QUEUE_MAX: usize = 4_096;
/// Spans per request: about 200 kB, which the node's thread encodes in about a millisecond.
const BATCH_MAX: usize = 256;
/// Maximum time to wait for a batch to fill.
const LINGER: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Initial and maximum delay between retries.
const RETRY_BASE: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Time to export the remaining spans at shutdown.
const FLUSH_LIMIT: Duration = Duration::from_secs(2);
/// Valid responses are almost empty.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// Maximum length of the part of an error response that the log quotes.
const QUOTED_CHARS_MAX: usize = 200;

/// An OTLP endpoint over HTTP, such as `http://localhost:4318`. `/v1/traces` is appended, as the
/// specification requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtlpEndpoint {
    origin: Origin,
    /// Value of the `Host` header.
    host: String,
    path: String,
}

/// An invalid OTLP endpoint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseOtlpEndpointError {
    /// Not the URL of a host.
    #[error("invalid URL; expected a URL such as http://localhost:4318")]
    NotUrl,
    /// TLS is left to the collector.
    #[error(
        "only `http` URLs are supported; for TLS, send to a local collector that forwards the \
         traces"
    )]
    NotHttp,
    /// The URL contains credentials or a query.
    #[error("the URL must not contain credentials or a query")]
    HasCredentialsOrQuery,
}

impl FromStr for OtlpEndpoint {
    type Err = ParseOtlpEndpointError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let uri: Uri = text.parse().map_err(|_no_uri| ParseOtlpEndpointError::NotUrl)?;
        match uri.scheme_str() {
            Some("http") => {}
            Some("https") => return Err(ParseOtlpEndpointError::NotHttp),
            Some(_) | None => return Err(ParseOtlpEndpointError::NotUrl),
        }

        let authority = uri.authority().ok_or(ParseOtlpEndpointError::NotUrl)?;
        if authority.as_str().contains('@') || uri.query().is_some() {
            return Err(ParseOtlpEndpointError::HasCredentialsOrQuery);
        }

        Ok(Self {
            origin: Origin {
                is_tls: false,
                host: authority.host().trim_matches(['[', ']']).to_owned(),
                port: authority.port_u16().unwrap_or(80),
            },
            host: authority.to_string(),
            path: format!("{}/v1/traces", uri.path().trim_end_matches('/')),
        })
    }
}

/// Spans that wait for the collector, the oldest first.
#[derive(Debug)]
pub(crate) struct SpanQueue {
    waiting: Mutex<VecDeque<Span>>,
    pushed: Notify,
    observer: Arc<Observer>,
}

impl SpanQueue {
    pub(crate) fn new(observer: Arc<Observer>) -> Arc<Self> {
        Arc::new(Self { waiting: Mutex::default(), pushed: Notify::new(), observer })
    }

    /// Queues a span without waiting. A full queue drops its oldest span.
    pub(crate) fn push(&self, span: Span) {
        let mut waiting = self.waiting();
        waiting.push_back(span);
        self.drop_excess(&mut waiting);
        drop(waiting);
        self.pushed.notify_one();
    }

    /// Removes and returns the next batch.
    pub(crate) fn take(&self) -> Vec<Span> {
        let mut waiting = self.waiting();
        let count = waiting.len().min(BATCH_MAX);
        waiting.drain(..count).collect()
    }

    /// Requeues an unsent batch at the front.
    fn put_back(&self, batch: Vec<Span>) {
        let mut waiting = self.waiting();
        for span in batch.into_iter().rev() {
            waiting.push_front(span);
        }
        self.drop_excess(&mut waiting);
    }

    fn len(&self) -> usize {
        self.waiting().len()
    }

    fn drop_excess(&self, waiting: &mut VecDeque<Span>) {
        let excess = waiting.len().saturating_sub(QUEUE_MAX);
        waiting.drain(..excess);
        self.observer.add(Count::SpanDropped, excess as u64);
    }

    fn waiting(&self) -> MutexGuard<'_, VecDeque<Span>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, thiserror::Error)]
enum ExportError {
    #[error("cannot connect to the collector")]
    Unreachable(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("the connection to the collector failed")]
    Broken(#[from] hyper::Error),
    #[error("the collector did not respond in time")]
    Timeout,
    #[error("the collector responded with status {status}")]
    Busy { status: StatusCode, retry_after: Option<Duration> },
    #[error("the collector rejected the spans with status {status}: {response}")]
    Refused { status: StatusCode, response: String },
    #[error("cannot encode the spans")]
    Unwritable(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl ExportError {
    /// Whether the same batch would fail again.
    const fn is_permanent(&self) -> bool {
        match self {
            Self::Refused { .. } | Self::Unwritable(_) => true,
            Self::Unreachable(_) | Self::Broken(_) | Self::Timeout | Self::Busy { .. } => false,
        }
    }

    /// The delay from the collector's `Retry-After` header.
    const fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Busy { retry_after, .. } => *retry_after,
            Self::Unreachable(_)
            | Self::Broken(_)
            | Self::Timeout
            | Self::Refused { .. }
            | Self::Unwritable(_) => None,
        }
    }
}

/// Handle of the export task.
#[derive(Debug)]
pub(crate) struct Export {
    queue: Arc<SpanQueue>,
    leaving: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Export {
    /// Must be called within a [`tokio::task::LocalSet`].
    pub(crate) fn start(endpoint: OtlpEndpoint, queue: Arc<SpanQueue>) -> Self {
        let (leaving, is_leaving) = watch::channel(false);
        let task = tokio::task::spawn_local(run(endpoint, Arc::clone(&queue), is_leaving));
        Self { queue, leaving, task }
    }

    /// Exports the remaining spans, within [`FLUSH_LIMIT`].
    pub(crate) async fn finish(self) {
        self.leaving.send_replace(true);
        let ended = self.task.await;
        let left = self.queue.len();
        if left > 0 {
            self.queue.observer.add(Count::SpanDropped, left as u64);
            tracing::warn!(left, ?ended, "some spans not exported");
        }
    }
}

/// Sends batches until the node leaves, and retries those that fail temporarily.
async fn run(endpoint: OtlpEndpoint, queue: Arc<SpanQueue>, mut is_leaving: watch::Receiver<bool>) {
    let seed = random().unwrap_or(0); // The seed only spreads retries.
    let mut backoff = Backoff::seeded(RETRY_BASE, seed).with_cap(RETRY_MAX);
    let mut flush_deadline = std::pin::pin!(until_flush_deadline(is_leaving.clone()));

    while let Some(batch) = next_batch(&queue, &mut is_leaving).await {
        let sent = tokio::select! {
            sent = send(&endpoint, &queue.observer, &batch) => sent,
            () = &mut flush_deadline => Err(ExportError::Timeout),
        };
        let Err(error) = sent else {
            backoff.reset();
            continue;
        };

        // Repeated errors are throttled; `held_back` counts the suppressed lines.
        if let Some(held_back) =
            queue.observer.record_error(Component::Traces, "export", &endpoint.host)
        {
            let spans = batch.len();
            tracing::warn!(error = chain(&error), spans, held_back, "failed to export spans");
        }
        if error.is_permanent() {
            queue.observer.add(Count::SpanRefused, batch.len() as u64);
            continue;
        }

        // A node that leaves does not retry. `Export::finish` counts the spans that remain.
        queue.put_back(batch);
        if *is_leaving.borrow() {
            return;
        }

        let requested_delay = error.retry_after().unwrap_or_default().min(RETRY_MAX);
        pause(backoff.next_delay().max(requested_delay), &mut is_leaving).await;
    }
}

/// Waits for a span, and then briefly for more. `None` if the node leaves and the queue is empty.
async fn next_batch(
    queue: &SpanQueue,
    is_leaving: &mut watch::Receiver<bool>,
) -> Option<Vec<Span>> {
    loop {
        if queue.len() == 0 {
            tokio::select! {
                () = queue.pushed.notified() => {}
                () = until_leaving(is_leaving) => {}
            }
        }
        if queue.len() < BATCH_MAX {
            pause(LINGER, is_leaving).await;
        }

        let batch = queue.take();
        if !batch.is_empty() {
            return Some(batch);
        }
        if *is_leaving.borrow() {
            return None;
        }
    }
}

async fn until_flush_deadline(mut is_leaving: watch::Receiver<bool>) {
    until_leaving(&mut is_leaving).await;
    tokio::time::sleep(FLUSH_LIMIT).await;
}

/// Waits until the node leaves.
async fn until_leaving(is_leaving: &mut watch::Receiver<bool>) {
    // A dropped sender also means shutdown.
    drop(is_leaving.wait_for(|is_leaving| *is_leaving).await);
}

/// Sleeps, but returns early at shutdown.
async fn pause(length: Duration, is_leaving: &mut watch::Receiver<bool>) {
    tokio::select! {
        () = tokio::time::sleep(length) => {}
        () = until_leaving(is_leaving) => {}
    }
}

/// Sends a batch, and counts the spans that the collector accepts and rejects.
async fn send(
    endpoint: &OtlpEndpoint,
    observer: &Observer,
    batch: &[Span],
) -> Result<(), ExportError> {
    let body = serde_json::to_vec(&encode::request(batch));
    let body = body.map_err(|error| ExportError::Unwritable(error.into()))?;
    let result = tokio::time::timeout(RESPONSE_TIMEOUT, post(endpoint, body)).await;
    let response = result.map_err(|_late| ExportError::Timeout)??;

    let partial = response.partial_success.unwrap_or_default();
    let refused = partial.rejected_spans.as_u64().min(batch.len() as u64);
    observer.add(Count::SpanExported, batch.len() as u64 - refused);
    observer.add(Count::SpanRefused, refused);

    if refused > 0
        && let Some(held_back) = observer.record_error(Component::Traces, "refused spans", "")
    {
        let why = partial.error_message;
        tracing::warn!(refused, why, held_back, "some spans rejected by the collector");
    }
    Ok(())
}

/// The body of a successful response.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ExportResponse {
    partial_success: Option<PartialSuccess>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PartialSuccess {
    rejected_spans: Count64,
    error_message: String,
}

/// OTLP encodes 64-bit integers as JSON strings, but numbers are accepted too.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Count64 {
    Number(u64),
    Text(String),
}

impl Default for Count64 {
    fn default() -> Self {
        Self::Number(0)
    }
}

impl Count64 {
    fn as_u64(&self) -> u64 {
        match self {
            Self::Number(number) => *number,
            Self::Text(text) => text.parse().unwrap_or(0),
        }
    }
}

/// Posts a request on a new connection, and classifies the response by its status.
async fn post(endpoint: &OtlpEndpoint, body: Vec<u8>) -> Result<ExportResponse, ExportError> {
    let stream = control::connect(&endpoint.origin, &Tls::default()).await;
    let stream = stream.map_err(|failure| ExportError::Unreachable(failure.message.into()))?;

    let request = Request::builder()
        .method(Method::POST)
        .uri(&endpoint.path)
        .header(HOST, &endpoint.host)
        .header(CONTENT_TYPE, "application/json")
        .header(USER_AGENT, format!("hyperscale/{SOFTWARE}"))
        .body(Bytes::from(body))
        .map_err(|error| ExportError::Unwritable(error.into()))?;

    let (head, body) = control::send(stream, request).await?.into_parts();
    // If the body is unreadable, the status alone decides.
    let body = control::read(body, RESPONSE_BYTES_MAX).await.unwrap_or_default();
    let status = head.status;
    if status.is_success() {
        return Ok(serde_json::from_slice(&body).unwrap_or_default());
    }

    // The statuses that the specification defines as retryable.
    if matches!(status.as_u16(), 429 | 502 | 503 | 504) {
        let retry_after = control::retry_after(&head.headers);
        return Err(ExportError::Busy { status, retry_after });
    }

    let response: String =
        String::from_utf8_lossy(&body).trim().chars().take(QUOTED_CHARS_MAX).collect();
    Err(ExportError::Refused { status, response })
}

#[cfg(test)]
mod tests;
