//! An HTTP/3 connection of a client (RFC 9114), which VUs of a core can share.

use std::cell::Cell;
use std::future::poll_fn;
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes};
use h3::client::SendRequest;
use h3::error::{Code, StreamError};
use h3_quinn::OpenStreams;
use hyperscale_model::Outcome;
use hyperscale_net::{ConnectTimings, Dialer, Failure, FailureKind, Origin, clock};
use hyperscale_protocol::{Answer, Pump};

use crate::http::settings::HttpSettings;
use crate::http2::head::{HEAD_BYTES_MAX, Head};
use crate::http2::{Reply, Request};

/// Above this, a pool opens another connection. If the server allows fewer streams, quinn waits.
const REQUESTS_MAX: usize = 100;

pub(crate) struct Connection {
    quic: h3_quinn::quinn::Connection,
    requests: SendRequest<OpenStreams, Bytes>,
    opened: Instant,
    last_used: Cell<Instant>,
    sent: Cell<u64>,
    in_flight: Cell<usize>,
    /// Whether the server has sent GOAWAY.
    is_closing: Cell<bool>,
    _driver: Pump,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("quic", &self.quic).finish_non_exhaustive()
    }
}

/// Counts a request as in flight until it is dropped.
struct InFlight<'a>(&'a Cell<usize>);

impl<'a> InFlight<'a> {
    fn new(count: &'a Cell<usize>) -> Self {
        count.set(count.get() + 1);
        Self(count)
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl Connection {
    pub(crate) async fn open(
        dialer: &Dialer,
        origin: &Origin,
    ) -> Result<(Self, ConnectTimings), Failure> {
        let (quic, opened) = dialer.quic(origin).await?;
        let lost = |error: h3::error::ConnectionError| {
            Failure::new(Outcome::Protocol, format!("invalid HTTP/3: {error}"))
        };
        let carried = h3_quinn::Connection::new(quic.clone());
        let mut builder = h3::client::builder();
        builder.max_field_section_size(HEAD_BYTES_MAX as u64);
        let (mut driver, requests) = builder.build(carried).await.map_err(lost)?;
        let driver = Pump::new(async move {
            // Each request gets the error from its own stream.
            let _end = poll_fn(|cx| driver.poll_close(cx)).await;
        });
        let now = clock::now();
        let connection = Self {
            quic,
            requests,
            opened: now,
            last_used: Cell::new(now),
            sent: Cell::new(0),
            in_flight: Cell::new(0),
            is_closing: Cell::new(false),
            _driver: driver,
        };
        Ok((connection, opened))
    }

    /// Whether it accepts new requests, also under the limits of the plan.
    pub(crate) fn is_usable(&self, settings: &HttpSettings) -> bool {
        let is_within = |since: Instant, max: Option<Duration>| {
            max.is_none_or(|max| clock::now().saturating_duration_since(since) < max)
        };
        self.quic.close_reason().is_none()
            && !self.is_closing.get()
            && settings.max_requests.is_none_or(|max| self.sent.get() < max)
            && is_within(self.opened, settings.max_age)
            && (self.in_flight.get() > 0 || is_within(self.last_used.get(), settings.idle))
    }

    /// Requests in flight, and their limit.
    pub(crate) const fn load(&self) -> (usize, usize) {
        (self.in_flight.get(), REQUESTS_MAX)
    }

    /// Sends a request and waits for the end of its response.
    pub(crate) async fn exchange(
        &self,
        request: &Request,
        answer: &mut Answer<'_>,
    ) -> Result<Reply, Failure> {
        let _in_flight = InFlight::new(&self.in_flight);
        self.sent.set(self.sent.get() + 1);
        answer.kept.clear();
        let invalid = |why: String| Failure::new(Outcome::Protocol, why);
        let head = head_of(request).map_err(invalid)?;
        let mut stream = self.requests.clone().send_request(head).await.map_err(|error| {
            let is_closing = matches!(error, StreamError::RemoteClosing { .. });
            self.is_closing.update(|was_closing| was_closing || is_closing);
            let kind = if is_closing { FailureKind::Declined } else { FailureKind::Other };
            // The request was not sent, or the connection was idle for too long.
            Failure { kind, is_stale: self.sent.get() > 1, ..lost(error) }
        })?;
        let upload = async {
            for part in request.body.parts().iter().filter(|part| !part.is_empty()) {
                stream.send_data(part.clone()).await?;
            }
            stream.finish().await
        };
        match upload.await {
            // A server that stops the upload may still have responded (section 4.1).
            Ok(()) | Err(StreamError::RemoteTerminate { .. }) => {}
            Err(error) => return Err(lost(error)),
        }
        // Headers are counted uncompressed.
        let fields = request.fields.iter().map(|(name, value)| name.len() + value.len());
        answer.trace.sent(fields.sum::<usize>() + request.body.len());
        let response = loop {
            let response = stream.recv_response().await.map_err(lost)?;
            if !response.status().is_informational() {
                break response;
            }
        };
        let status = response.status();
        let mut head = Head::new(answer.keep);
        head.take(b":status", status.as_str().as_bytes());
        for (name, value) in response.headers() {
            head.take(name.as_str().as_bytes(), value.as_bytes());
        }
        answer.trace.received(head.bytes);
        let limit = answer.keep.limit(status.as_u16());
        if limit.is_some() {
            answer
                .kept
                .head
                .extend_from_slice(format!("HTTP/3 {}\r\n", status.as_str()).as_bytes());
            answer.kept.head.extend_from_slice(&head.text);
        }
        answer.kept.begin_body(head.response.status, head.response.codings);
        while let Some(mut data) = stream.recv_data().await.map_err(lost)? {
            answer.trace.received(data.remaining());
            while data.has_remaining() {
                let piece = data.chunk();
                answer.kept.add(limit, piece);
                let length = piece.len();
                data.advance(length);
            }
            if answer.kept.is_over() {
                break;
            }
        }
        self.last_used.set(clock::now());
        answer.trace.status.set(Some(status.as_u16()));
        Ok(Reply { response: head.response, grpc: None, has_body: answer.kept.size > 0 })
    }
}

fn lost(error: StreamError) -> Failure {
    // The server has not processed a request that it rejects (section 4.1.1).
    let kind = match error {
        StreamError::RemoteTerminate { code, .. } if code == Code::H3_REQUEST_REJECTED => {
            FailureKind::Declined
        }
        _ => FailureKind::Other,
    };
    Failure { kind, ..Failure::new(Outcome::Reset, error.to_string()) }
}

fn head_of(request: &Request) -> Result<http::Request<()>, String> {
    let invalid = |error: http::Error| format!("HTTP/3 cannot carry this request: {error}");
    let field = |name: &[u8]| {
        let mut fields = request.fields.iter();
        fields.find_map(|(known, value)| (known == name).then_some(&value[..])).unwrap_or_default()
    };
    let uri = http::Uri::builder()
        .scheme(field(b":scheme"))
        .authority(field(b":authority"))
        .path_and_query(field(b":path"))
        .build()
        .map_err(invalid)?;
    let mut head = http::Request::builder().method(field(b":method")).uri(uri);
    for (name, value) in &request.fields {
        if !name.starts_with(b":") {
            head = head.header(&name[..], &value[..]);
        }
    }
    head.body(()).map_err(invalid)
}
