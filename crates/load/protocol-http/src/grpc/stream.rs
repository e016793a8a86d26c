//! A stream that stays open between the steps of a VU.
//!
//! A step that opens a stream does not wait for the server, so a later step may be the first to see
//! that the server has refused it unprocessed. That step reopens it and replays what was sent.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{Answer, Watch, contains_text};
use serde_json::Value;

use crate::grpc::channel::Server;
use crate::grpc::client::Client;
use crate::grpc::errors::ResponseError;
use crate::grpc::framing::{PREFIX_BYTES, framed_length};
use crate::grpc::invoke::body_bytes_max;
use crate::grpc::messages::encode_message;
use crate::grpc::method::{Method, ResolvedMethod};
use crate::grpc::reflection::resolve_method;
use crate::grpc::status::Status;
use crate::http::resend::Resend;
use crate::http2::{Duplex, Reply};

/// A stream that has sent more than this without a response is not reopened.
const REPLAY_BYTES_MAX: usize = 256 << 10;
/// Maximum number of skipped messages that a stream keeps. Older ones are dropped.
const SKIPPED_MAX: usize = 1_000;

pub(super) struct Stream {
    /// The underlying HTTP/2 stream, which is replaced when this stream is reopened.
    pub(super) duplex: Duplex,
    pub(super) method: ResolvedMethod,
    server: Rc<Server>,
    deadline: Option<Instant>,
    /// The messages sent so far. `None` once the stream can no longer be reopened.
    replay: Option<Vec<u8>>,
    /// Whether the client has finished sending.
    is_half_closed: bool,
    /// Whether the response has ended within a message.
    is_truncated: bool,
    resend: Resend,
    /// The status to report because the client has refused a message.
    pub(super) aborted: Option<Status>,
    /// The response of a method that has only one. A script gets it once the call has succeeded.
    pub(super) only_response: Option<String>,
    /// Counts a failure of the stream if no step notices it.
    pub(super) watch: Watch,
    /// The JSON of the messages that `expect` has skipped. `None` without `keep: true`.
    skipped: Option<VecDeque<String>>,
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.watch.finish(|| self.abnormal_end());
    }
}

impl Stream {
    /// Starts a call, and sends the step's message if it has one. Does not wait for a response.
    pub(super) async fn open(
        client: &Client,
        method: &Method,
        answer: &mut Answer<'_>,
    ) -> Result<Self, Failure> {
        // If the message types are not known yet, this asks the server through reflection.
        let resolved = resolve_method(client, method, answer).await?.clone();
        // The server enforces the deadline. Here, it only decides whether a stream that the server
        // cancels gets the status `DEADLINE_EXCEEDED` or `CANCELLED`.
        let deadline = method.deadline.map(|timeout| clock::now() + timeout);

        // `Resend` decides whether to try again after a refusal, and how long to pause first.
        let mut resend = Resend::default();
        let duplex = open_duplex(client, &method.server, &resolved, &mut resend, answer).await?;
        // A script's request lasts as long as the stream, so its trace tracks when data arrives.
        duplex.set_pace(answer.trace.pace());

        let mut stream = Self {
            duplex,
            method: resolved,
            server: Rc::clone(&method.server),
            deadline,
            replay: Some(Vec::new()),
            is_half_closed: false,
            is_truncated: false,
            resend,
            aborted: None,
            only_response: None,
            watch: answer.trace.watch(),
            skipped: method.keeps_skipped.then(VecDeque::new),
        };

        match &method.message {
            Some(message) => stream.send(message, answer).await?,
            // A later step may send the method's only message, so an empty one must not take its
            // place.
            None if method.sends_later => {}
            None => stream.send_required_message(answer).await?,
        }
        Ok(stream)
    }

    /// Sends an empty message if the method takes exactly one message and none has been sent.
    /// Servers do not call their handler before that message arrives.
    pub(super) async fn send_required_message(
        &mut self,
        answer: &Answer<'_>,
    ) -> Result<(), Failure> {
        if self.method.is_client_streaming || self.is_half_closed {
            return Ok(());
        }
        self.send(&serde_json::json!({}), answer).await
    }

    /// Reopens the stream if the server refused it without processing it. Returns whether it did.
    pub(super) async fn reopen_if_refused(
        &mut self,
        client: &Client,
        answer: &mut Answer<'_>,
    ) -> Result<bool, Failure> {
        let (Some(replay), Some(failure)) = (&self.replay, self.duplex.failure()) else {
            return Ok(false);
        };
        let Some(pause) = self.resend.after(&failure, answer.trace) else { return Ok(false) };

        Resend::wait(pause).await;
        self.duplex =
            open_duplex(client, &self.server, &self.method, &mut self.resend, answer).await?;

        answer.trace.sent(replay.len());
        self.duplex.send(replay).await;
        if self.is_half_closed {
            self.duplex.finish();
        }
        Ok(true)
    }

    pub(super) async fn send(
        &mut self,
        message: &Value,
        answer: &Answer<'_>,
    ) -> Result<(), Failure> {
        let mut bytes = Vec::new();
        encode_message(&self.method.input, message, &mut bytes).map_err(protocol_violation)?;
        if let Some(status) = self.method.output.limits.refuses_to_send(&bytes) {
            let failure = status.failure(answer);
            self.aborted = Some(status);
            return Err(failure);
        }

        answer.trace.sent(bytes.len());
        self.duplex.send(&bytes).await;
        self.record_for_replay(&bytes);

        if !self.method.is_client_streaming {
            // Many servers respond only after the end of the request.
            self.half_close();
        }
        Ok(())
    }

    fn record_for_replay(&mut self, sent: &[u8]) {
        let Some(replay) = &mut self.replay else { return };

        // A response proves that the server has accepted the stream.
        if self.duplex.has_response() || replay.len() + sent.len() > REPLAY_BYTES_MAX {
            self.replay = None;
        } else if !self.is_half_closed {
            replay.extend_from_slice(sent);
        }
    }

    /// Tells the server that no more messages follow.
    pub(super) fn half_close(&mut self) {
        self.is_half_closed = true;
        self.duplex.finish();
    }

    /// Sends a message, waits for a message whose JSON contains `expect`, or does both. The
    /// matching message becomes the response body for checks and captures, without headers.
    pub(super) async fn round_trip(
        &mut self,
        client: &Client,
        send: Option<&Value>,
        expect: Option<&str>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        if let Some(message) = send {
            if self.duplex.is_over() && !self.reopen_if_refused(client, answer).await? {
                return self.ended_early(answer);
            }
            if expect.is_some() {
                // Messages that arrived before the step sends its own cannot be the reply.
                self.skip_unread_messages()?;
            }
            self.send(message, answer).await?;
        }

        // A step that only sends is one-way: its duration says nothing about the target.
        answer.trace.is_one_way.set(expect.is_none());
        let Some(text) = expect else { return Ok(Outcome::Ok) };
        self.send_required_message(answer).await?;

        // A step that only waits also accepts a message that an earlier step has skipped.
        if send.is_none()
            && let Some(message) = self.take_skipped(text)
        {
            answer.keep_message("", message.as_bytes());
            return Ok(Outcome::Ok);
        }

        while let Some(framed) = self.next_message(client, answer).await? {
            let message = self.decode(&framed).map_err(protocol_violation)?;
            if contains_text(message.as_bytes(), text) {
                answer.reason.clear();
                answer.trace.received_at(framed.len(), self.duplex.arrived_at());
                answer.trace.depends_on_others.set(true);
                answer.keep_message("", message.as_bytes());
                return Ok(Outcome::Ok);
            }

            // This sets `answer.reason`, so that a timeout shows the last message that did not
            // match.
            answer.skip(message.as_bytes());
            self.keep_skipped(message);
        }
        self.ended_early(answer)
    }

    /// Consumes the messages that have already arrived. They are decoded only if they are kept.
    fn skip_unread_messages(&mut self) -> Result<(), Failure> {
        let cx = Context::from_waker(Waker::noop());
        let mut messages = Vec::new();
        while let Poll::Ready(Some(framed)) = self.poll_message(&cx) {
            if self.skipped.is_some() {
                messages.push(self.decode(&framed).map_err(protocol_violation)?);
            }
        }

        for message in messages {
            self.keep_skipped(message);
        }
        Ok(())
    }

    fn keep_skipped(&mut self, message: String) {
        let Some(skipped) = &mut self.skipped else { return };
        if skipped.len() >= SKIPPED_MAX {
            skipped.pop_front();
        }
        skipped.push_back(message);
    }

    /// Takes the oldest skipped message that contains `text`.
    fn take_skipped(&mut self, text: &str) -> Option<String> {
        let skipped = self.skipped.as_mut()?;
        let index = skipped.iter().position(|message| contains_text(message.as_bytes(), text))?;
        skipped.remove(index)
    }

    /// Waits for the next length-prefixed message. Returns `None` once the stream has ended for
    /// good.
    pub(super) async fn next_message(
        &mut self,
        client: &Client,
        answer: &mut Answer<'_>,
    ) -> Result<Option<Vec<u8>>, Failure> {
        loop {
            let framed = poll_fn(|cx| self.poll_message(cx)).await;
            if framed.is_some() || !self.reopen_if_refused(client, answer).await? {
                return Ok(framed);
            }
        }
    }

    /// Like [`Self::next_message`], but does not reopen a refused stream.
    pub(super) fn poll_message(&mut self, cx: &Context<'_>) -> Poll<Option<Vec<u8>>> {
        // The prefix is enough to refuse a message that exceeds the receive limit.
        let limits = self.method.output.limits;
        let polled = self.duplex.poll_part(cx, |bytes| match limits.check_prefix(bytes) {
            Ok(()) => framed_length(bytes),
            Err(_too_large) => Some(PREFIX_BYTES),
        });

        if matches!(polled, Poll::Ready(None)) {
            self.is_truncated = self.duplex.has_unread_bytes();
        }
        polled
    }

    /// Converts a length-prefixed message to JSON.
    pub(super) fn decode(&self, framed: &[u8]) -> Result<String, ResponseError> {
        let encoding = self.duplex.header("grpc-encoding");
        let message = self.method.output.unframe(framed, encoding.as_deref())?;
        Ok(self.method.output.decode_message(&message)?.to_string())
    }

    /// Records the final status in `answer`. Returns `None` if the stream is still open.
    pub(super) fn outcome(&self, answer: &mut Answer<'_>) -> Option<Result<Outcome, Failure>> {
        let status = self.status_of(self.duplex.end(answer)?);
        Some(status.map(|status| status.report(answer)))
    }

    fn status_of(&self, end: Result<Reply, Failure>) -> Result<Status, Failure> {
        let status = Status::of(end, self.deadline)?;
        if self.is_truncated && status.error().is_none() {
            return Ok(Status::for_response(&ResponseError::Truncated));
        }
        Ok(status)
    }

    /// Counts a failure of the stream that has gone unnoticed for a whole iteration.
    pub(super) fn end_iteration(&self) {
        self.watch.end_iteration(|| self.abnormal_end());
    }

    pub(super) fn abnormal_end(&self) -> Option<Failure> {
        match self.status_of(self.duplex.peek_end()?) {
            Ok(status) => status.error(),
            Err(failure) => Some(failure),
        }
    }

    /// The outcome of a step that needed the stream after its end.
    fn ended_early(&self, answer: &mut Answer<'_>) -> Result<Outcome, Failure> {
        match self.outcome(answer).ok_or_else(no_stream)?? {
            Outcome::Ok => Err(Failure::new(Outcome::Reset, "the server ended the stream")),
            other => Ok(other),
        }
    }
}

/// Opens an HTTP/2 stream, and tries again after failures that leave the request unprocessed.
async fn open_duplex(
    client: &Client,
    server: &Rc<Server>,
    method: &ResolvedMethod,
    resend: &mut Resend,
    answer: &mut Answer<'_>,
) -> Result<Duplex, Failure> {
    loop {
        let connection = client.connection(server, answer).await?;
        let pause = match connection.open(&method.request, body_bytes_max(answer), answer).await {
            Ok(duplex) => return Ok(duplex),
            Err(failure) => resend.after(&failure, answer.trace).ok_or(failure)?,
        };
        Resend::wait(pause).await;
    }
}

pub(super) fn no_stream() -> Failure {
    let message = "there is no open stream; a step with `open: true` comes first";
    Failure::new(Outcome::Connect, message)
}
