//! An HTTP/3 connection of a client (RFC 9114), which VUs of a core can share.

use std::cell::Cell;
use std::future::poll_fn;

use bytes::{Buf as _, Bytes};
use h3::client::SendRequest;
use h3::error::{Code, StreamError};
use h3_quinn::OpenStreams;
use hyperscale_model::{Outcome, Refusal};
use hyperscale_net::{ConnectTimings, Dialer, Failure, FailureKind, Origin};
use hyperscale_protocol::{Answer, BackgroundTask};

use crate::http::lifetime::Lifetime;
use crate::http::settings::HttpSettings;
use crate::http2::head::{HEAD_BYTES_MAX, Head};
use crate::http2::{Reply, Request};

/// Above this, a pool opens another connection. If the server allows fewer streams, quinn waits.
const REQUESTS_MAX: usize = 100;

pub(crate) struct Connection {
    quic: h3_quinn::quinn::Connection,
    requests: SendRequest<OpenStreams, Bytes>,
    pub(crate) lifetime: Lifetime,
    request_count: Cell<u64>,
    in_flight: Cell<usize>,
    /// Whether the server has sent GOAWAY.
    is_closing: Cell<bool>,
    /// The background task that handles the server's control stream. It is aborted on drop.
    _driver: BackgroundTask,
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
    /// Opens a QUIC connection, and starts HTTP/3 on it.
    pub(crate) async fn open(
        dialer: &Dialer,
        origin: &Origin,
        settings: &HttpSettings,
    ) -> Result<(Self, ConnectTimings), Failure> {
        let (quic, timings) = dialer.quic(origin).await?;

        let protocol_failure = |error: h3::error::ConnectionError| {
            Failure::new(Outcome::Protocol, format!("invalid HTTP/3: {error}"))
        };
        let transport = h3_quinn::Connection::new(quic.clone());
        let mut builder = h3::client::builder();
        builder.max_field_section_size(HEAD_BYTES_MAX as u64);
        let (mut driver, requests) = builder.build(transport).await.map_err(protocol_failure)?;

        let driver = BackgroundTask::new(async move {
            // Each request gets the error from its own stream.
            let _end = poll_fn(|cx| driver.poll_close(cx)).await;
        });

        let connection = Self {
            quic,
            requests,
            lifetime: Lifetime::new(settings),
            request_count: Cell::new(0),
            in_flight: Cell::new(0),
            is_closing: Cell::new(false),
            _driver: driver,
        };
        Ok((connection, timings))
    }

    /// Whether the connection accepts new requests.
    pub(crate) fn is_usable(&self) -> bool {
        self.quic.close_reason().is_none()
            && !self.is_closing.get()
            && !self.lifetime.is_over(self.in_flight.get() == 0)
    }

    /// Requests in flight, and their limit.
    pub(crate) const fn load(&self) -> (usize, usize) {
        (self.in_flight.get(), REQUESTS_MAX)
    }

    /// Sends a request and waits for the end of its response. Timings and byte counts are recorded
    /// in `answer`, as is the response if the step keeps it.
    pub(crate) async fn exchange(
        &self,
        request: &Request,
        answer: &mut Answer<'_>,
    ) -> Result<Reply, Failure> {
        let _in_flight = InFlight::new(&self.in_flight);
        let _busy = self.lifetime.busy_until_dropped();
        self.request_count.set(self.request_count.get() + 1);
        // This discards any earlier response, such as a redirect, but keeps the event parser.
        answer.kept.clear();

        let head = request_head(request).map_err(|error| {
            Failure::new(Outcome::Protocol, format!("HTTP/3 cannot carry this request: {error}"))
        })?;
        let mut stream = self
            .requests
            .clone()
            .send_request(head)
            .await
            .map_err(|error| self.on_send_error(error))?;

        let upload = async {
            for part in request.body.parts().iter().filter(|part| !part.is_empty()) {
                stream.send_data(part.clone()).await?;
            }
            stream.finish().await
        };
        match upload.await {
            // A server that stops the upload may still have responded (section 4.1).
            Ok(()) | Err(StreamError::RemoteTerminate { .. }) => {}
            Err(error) => return Err(stream_failure(error)),
        }
        // Headers are counted uncompressed.
        let fields = request.fields.iter().map(|(name, value)| name.len() + value.len());
        answer.trace.sent(fields.sum::<usize>() + request.body.len());

        // Interim (1xx) responses are skipped.
        let response = loop {
            let response = stream.recv_response().await.map_err(stream_failure)?;
            if !response.status().is_informational() {
                break response;
            }
        };
        let status = response.status();
        // The time to first byte ends here, so an interim response does not count for it.
        let head = record_head(&response, answer);

        // Without a limit, the body is not stored. `add` still counts it, and passes it to any
        // event parser.
        let limit = answer.keep.limit(status.as_u16());
        while let Some(mut data) = stream.recv_data().await.map_err(stream_failure)? {
            answer.trace.received(data.remaining());
            while data.has_remaining() {
                let piece = data.chunk();
                answer.kept.add(limit, piece);
                let length = piece.len();
                data.advance(length);
            }
            // The step has all the server-sent events that it wants.
            if answer.kept.has_reached_event_limit() {
                break;
            }
        }

        answer.trace.status.set(Some(status.as_u16()));
        // The type is shared with HTTP/2, where `grpc` has the status of a gRPC call.
        Ok(Reply { response: head.response, grpc: None, has_body: answer.kept.size > 0 })
    }

    /// Converts the error of a request that could not start, and notes if the server is closing.
    fn on_send_error(&self, error: StreamError) -> Failure {
        let is_closing = matches!(error, StreamError::RemoteClosing { .. });
        self.is_closing.update(|was_closing| was_closing || is_closing);

        // A declined request is resent. So is one on a reused connection, which may have been idle
        // for too long.
        let kind = if is_closing { FailureKind::Declined } else { FailureKind::Other };
        let refusal = is_closing.then_some(Refusal::GoAway);
        Failure { kind, refusal, is_stale: self.request_count.get() > 1, ..stream_failure(error) }
    }
}

/// Reads the headers of the final response, and stores them in `answer` if the step keeps them.
#[inline]
fn record_head(response: &http::Response<()>, answer: &mut Answer<'_>) -> Head {
    let status = response.status();
    let mut head = Head::new(answer.keep);
    head.add_field(b":status", status.as_str().as_bytes());
    for (name, value) in response.headers() {
        head.add_field(name.as_str().as_bytes(), value.as_bytes());
    }
    answer.trace.received(head.bytes);

    if answer.keep.limit(status.as_u16()).is_some() {
        let status_line = format!("HTTP/3 {}\r\n", status.as_str());
        answer.kept.head.extend_from_slice(status_line.as_bytes());
        answer.kept.head.extend_from_slice(&head.text);
    }
    answer.kept.begin_body(head.response.status, head.response.codings);
    head
}

fn stream_failure(error: StreamError) -> Failure {
    // The server has not processed a request that it rejects (section 4.1.1).
    let kind = match error {
        StreamError::RemoteTerminate { code, .. } if code == Code::H3_REQUEST_REJECTED => {
            FailureKind::Declined
        }
        _ => FailureKind::Other,
    };
    let refusal = (kind == FailureKind::Declined).then_some(Refusal::RefusedStream);
    Failure { kind, refusal, ..Failure::new(Outcome::Reset, error.to_string()) }
}

/// Converts the fields of a request to the type that `h3` sends.
fn request_head(request: &Request) -> Result<http::Request<()>, http::Error> {
    let field = |name: &[u8]| {
        let mut fields = request.fields.iter();
        fields.find_map(|(known, value)| (known == name).then_some(&value[..])).unwrap_or_default()
    };
    let uri = http::Uri::builder()
        .scheme(field(b":scheme"))
        .authority(field(b":authority"))
        .path_and_query(field(b":path"))
        .build()?;

    let mut head = http::Request::builder().method(field(b":method")).uri(uri);
    for (name, value) in &request.fields {
        if !name.starts_with(b":") {
            head = head.header(&name[..], &value[..]);
        }
    }
    head.body(())
}
