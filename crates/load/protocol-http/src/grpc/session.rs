//! The streams that a VU keeps open between steps.
//!
//! A test file has one stream, and each of its steps counts as a request. A script can have several
//! streams, and each stream counts as one request, whose outcome is reported when it is closed.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll};

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::{Answer, EventKind, StreamToken};

use crate::grpc::call::{StreamOp, TEST_FILE_STREAM};
use crate::grpc::client::{Client, Core};
use crate::grpc::errors::ResponseError;
use crate::grpc::method::Method;
use crate::grpc::status::Status;
use crate::grpc::stream::{Stream, no_stream};
use crate::reconnect::Reconnect;

/// Maximum number of streams per VU.
const STREAMS_MAX: usize = 1_000;

pub(crate) struct Session {
    pub(super) client: Client,
    streams: BTreeMap<u64, Stream>,
    /// Applies to the stream of a test file.
    pub(super) reconnect: Reconnect<Method>,
}

/// Input on one of a script's streams.
struct StreamEvent {
    id: u64,
    /// A length-prefixed message, or `None` if the stream has ended.
    framed: Option<Vec<u8>>,
}

impl Session {
    pub(super) fn new(core: &Rc<Core>) -> Self {
        let client = Client { core: Rc::clone(core), connections: Rc::default() };
        Self { client, streams: BTreeMap::new(), reconnect: Reconnect::never() }
    }

    pub(super) fn end_iteration(&self) {
        self.streams.values().for_each(Stream::end_iteration);
    }

    /// Returns the token for reopening a stream, if the stream is broken.
    pub(super) fn reopening_token(&self, id: u64) -> Option<Rc<StreamToken>> {
        let token = self.reconnect.opening()?.token.as_ref()?;
        self.streams.get(&id)?.watch.is_settled().then(|| Rc::clone(token))
    }

    /// Performs a step's operation on the stream with this ID.
    pub(super) async fn run(
        &mut self,
        id: u64,
        operation: &StreamOp,
        token: Option<&str>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let client = &self.client;
        match operation {
            StreamOp::Open(method) => {
                if self.streams.len() >= STREAMS_MAX {
                    let message = format!("a VU can have {STREAMS_MAX} gRPC streams");
                    return Err(Failure::new(Outcome::Connect, message));
                }

                let authorized = method.with_token(token);
                let stream =
                    Stream::open(client, authorized.as_deref().unwrap_or(&**method), answer)
                        .await?;
                // This drops, and so cancels, an earlier stream with the same ID.
                self.streams.insert(id, stream);
                if id == TEST_FILE_STREAM {
                    self.reconnect = Reconnect::new(method, token.filter(|_| authorized.is_some()));
                }
                // A test file's step ends here without a response. Its duration is recorded, but
                // the combined latency of several steps normally leaves it out.
                answer.trace.is_one_way.set(id == TEST_FILE_STREAM);
            }

            // In a test file, a missing stream is an error.
            StreamOp::RoundTrip { send, expect } => {
                let stream = self.streams.get_mut(&id).ok_or_else(no_stream)?;
                if stream.watch.is_settled()
                    && let Some(opening) = self.reconnect.opening()
                {
                    let authorized = opening.step.with_token(opening.authorization().as_deref());
                    let step = authorized.as_deref().unwrap_or(&*opening.step);
                    *stream = Box::pin(Stream::open(client, step, answer)).await?;
                    if step.message.is_some() {
                        answer.trace.count_resend();
                    }
                }
                if send.is_some() {
                    self.reconnect.note_message();
                }

                let result =
                    stream.round_trip(client, send.as_ref(), expect.as_deref(), answer).await;
                if let Some(opening) = self.reconnect.opening() {
                    opening.note_status(answer.trace);
                }

                // This step reports the stream's end, so the watch must not count it again.
                // A watch counts the failure of a stream if no step notices it.
                if !matches!(result, Ok(Outcome::Ok)) && stream.duplex.is_over() {
                    stream.watch.turn_off();
                }
                return result;
            }
            // This is `close: true`. A half-close tells the server that no more messages follow.
            StreamOp::HalfCloseAndWait => {
                let mut stream = self.streams.remove(&id).ok_or_else(no_stream)?;
                // The stream may have failed between steps, and that failure counts only once.
                if stream.watch.is_settled() {
                    // Checks can still read the status.
                    let _already_counted = stream.outcome(answer);
                    answer.reason.clear();
                    return Ok(Outcome::Ok);
                }
                stream.watch.turn_off();

                // The pace records when data arrives, to detect a stalled stream.
                stream.duplex.set_pace(answer.trace.pace());
                // A method that takes exactly one message gets an empty one if none was sent.
                stream.send_required_message(answer).await?;
                stream.half_close();

                // The status follows the last message, so discard the unread messages.
                while stream.next_message(client, answer).await?.is_some() {}
                return stream.outcome(answer).unwrap_or_else(|| Err(no_stream()));
            }

            // A script learns from an event that a stream has ended, so a missing stream is
            // ignored.
            StreamOp::Send(message) => {
                if let Some(stream) = self.streams.get_mut(&id) {
                    // A stream that the server refused unprocessed is reopened, and its messages
                    // are resent.
                    stream.reopen_if_refused(client, answer).await?;
                    stream.send(message, answer).await?;
                }
            }
            StreamOp::HalfClose => {
                if let Some(stream) = self.streams.get_mut(&id) {
                    stream.half_close();
                }
            }
            // This operation has its own list of streams, and ignores `id`.
            StreamOp::Listen(ids) => self.listen(ids, answer).await?,
            StreamOp::Close { has_timed_out } => return self.close(id, *has_timed_out, answer),
        }
        Ok(Outcome::Ok)
    }

    /// Removes a script's stream, which cancels it if it is still open, and returns its outcome.
    fn close(
        &mut self,
        id: u64,
        has_timed_out: bool,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let Some(mut stream) = self.streams.remove(&id) else { return Ok(Outcome::Ok) };
        if let Some(status) = stream.aborted.take() {
            return Ok(status.report(answer));
        }

        match stream.outcome(answer) {
            Some(outcome) => {
                // The script has read the messages one by one, and now needs only the trailers.
                let head = String::from_utf8_lossy(&answer.kept.head).into_owned();
                answer.keep_message(&head, &[]);
                outcome
            }
            None if has_timed_out => Err(Failure::new(Outcome::Timeout, "request timeout")),
            None => Ok(Outcome::Ok),
        }
    }

    /// Waits until one of these streams receives a message or ends, and stores that event in
    /// `answer`.
    async fn listen(&mut self, ids: &[u64], answer: &mut Answer<'_>) -> Result<(), Failure> {
        loop {
            let StreamEvent { id, framed } = poll_fn(|cx| self.poll_any(cx, ids)).await;
            let stream = self.streams.get_mut(&id).ok_or_else(no_stream)?;

            match framed.map(|framed| stream.decode(&framed)) {
                Some(Ok(json)) if stream.method.output.is_stream => {
                    answer.keep_event(id, EventKind::Text, json.as_bytes());
                }
                Some(Ok(json)) if stream.only_response.is_none() => {
                    stream.only_response = Some(json);
                    continue;
                }
                Some(second_or_invalid) => {
                    let error = second_or_invalid
                        .err()
                        .unwrap_or(ResponseError::TooManyMessages { count: 2 });
                    stream.aborted = Some(Status::for_response(&error));
                    answer.keep_event(id, EventKind::End(None), &[]);
                }
                None if matches!(
                    stream.reopen_if_refused(&self.client, answer).await,
                    Ok(true)
                ) =>
                {
                    continue;
                }
                // The stream has ended for good. Closing it reports why.
                None => match stream.only_response.take() {
                    Some(json) if stream.abnormal_end().is_none() => {
                        answer.keep_event(id, EventKind::Text, json.as_bytes());
                    }
                    _ => answer.keep_event(id, EventKind::End(None), &[]),
                },
            }
            return Ok(());
        }
    }

    fn poll_any(&mut self, cx: &Context<'_>, ids: &[u64]) -> Poll<StreamEvent> {
        for &id in ids {
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            if let Poll::Ready(framed) = stream.poll_message(cx) {
                return Poll::Ready(StreamEvent { id, framed });
            }
        }
        Poll::Pending
    }
}
