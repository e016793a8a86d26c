//! Streams that stay open between the steps of a VU.
//!
//! A step that opens a stream does not wait for the server, so a later step may be the first to see
//! that the server has refused it unprocessed. That step reopens it and replays what was sent.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::{Answer, EventKind, Watch};
use serde_json::Value;

use crate::grpc::call::{Method, Server, StreamOp};
use crate::grpc::channel::Core;
use crate::grpc::limits::framed_length;
use crate::grpc::messages;
use crate::grpc::messages::{MethodTypes, frame};
use crate::grpc::status::Status;
use crate::http::resend::Resend;
use crate::http2::Duplex;

/// Maximum number of streams per VU.
const STREAMS_MAX: usize = 1_000;
/// A stream that has sent more than this without a response is not reopened.
const REPLAY_BYTES_MAX: usize = 256 << 10;
/// Maximum number of skipped messages that a stream keeps. Older ones are dropped.
const KEPT_MAX: usize = 1_000;

pub(crate) struct Session {
    pub(super) core: Rc<Core>,
    streams: BTreeMap<u64, Stream>,
}

struct Stream {
    duplex: Duplex,
    typed: MethodTypes,
    server: Rc<Server>,
    due: Option<Instant>,
    /// What was sent, as long as it may have to be sent again.
    replay: Option<Vec<u8>>,
    is_finished: bool,
    resend: Resend,
    /// Set when a message was too large.
    exceeded: Option<Status>,
    watch: Watch,
    /// The JSON of the messages that steps have skipped, if it keeps them.
    kept: Option<VecDeque<String>>,
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.watch.finish(|| self.abnormal_end());
    }
}

impl Session {
    pub(super) fn new(core: &Rc<Core>) -> Self {
        Self { core: Rc::clone(core), streams: BTreeMap::new() }
    }

    pub(super) fn end_iteration(&self) {
        self.streams.values().for_each(|it| it.watch.end_iteration(|| it.abnormal_end()));
    }

    pub(super) async fn part(
        &mut self,
        number: u64,
        part: &StreamOp,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let core = &self.core;
        match part {
            StreamOp::Open(method) => {
                if self.streams.len() >= STREAMS_MAX {
                    let message = format!("a VU can have {STREAMS_MAX} gRPC streams");
                    return Err(Failure::new(Outcome::Connect, message));
                }
                let stream = Stream::open(core, method, answer).await?;
                self.streams.insert(number, stream);
                // A test file's stream has the number 0. A script's request lasts until its end.
                answer.trace.is_one_way.set(number == 0);
            }
            StreamOp::Send(message) => {
                if let Some(stream) = self.streams.get_mut(&number) {
                    stream.reopen(core, answer).await?;
                    stream.send(message, answer).await?;
                }
            }
            StreamOp::RoundTrip(message, text) => {
                let stream = self.streams.get_mut(&number).ok_or_else(no_stream)?;
                let result =
                    stream.round_trip(core, message.as_ref(), text.as_deref(), answer).await;
                if !matches!(result, Ok(Outcome::Ok)) && stream.duplex.is_over() {
                    stream.watch.turn_off();
                }
                return result;
            }
            StreamOp::End => {
                let mut stream = self.streams.remove(&number).ok_or_else(no_stream)?;
                if stream.watch.has_reported() {
                    return Ok(Outcome::Ok);
                }
                stream.watch.turn_off();
                stream.duplex.set_pace(answer.trace.pace());
                stream.send_default(answer).await?;
                stream.finish();
                // Discard unread messages.
                while stream.next(core, answer).await?.is_some() {}
                return stream.outcome(answer).unwrap_or_else(|| Err(no_stream()));
            }
            StreamOp::Finish => self.streams.get_mut(&number).into_iter().for_each(Stream::finish),
            StreamOp::Listen(numbers) => self.listen(numbers, answer).await?,
            StreamOp::Close { is_late } => {
                let Some(mut stream) = self.streams.remove(&number) else { return Ok(Outcome::Ok) };
                if let Some(status) = stream.exceeded.take() {
                    return Ok(status.report(answer));
                }
                return stream.outcome(answer).unwrap_or_else(|| match is_late {
                    true => Err(Failure::new(Outcome::Timeout, "request timeout")),
                    false => Ok(Outcome::Ok),
                });
            }
        }
        Ok(Outcome::Ok)
    }

    /// Waits for the first message or end of any of these streams.
    async fn listen(&mut self, numbers: &[u64], answer: &mut Answer<'_>) -> Result<(), Failure> {
        loop {
            let (number, part) = poll_fn(|cx| self.poll_any(cx, numbers)).await;
            let stream = self.streams.get_mut(&number).ok_or_else(no_stream)?;
            let limits = stream.typed.limits;
            stream.exceeded = part.as_ref().and_then(|part| limits.refuses_to_receive(part));
            let (kind, message) = match part {
                Some(_) if stream.exceeded.is_some() => (EventKind::End(None), String::new()),
                Some(part) => (EventKind::Text, stream.message(&part)?),
                // If it cannot be opened again, it has ended, and closing it reports why.
                None if matches!(stream.reopen(&self.core, answer).await, Ok(true)) => continue,
                None => (EventKind::End(None), String::new()),
            };
            answer.keep_event(number, kind, message.as_bytes());
            return Ok(());
        }
    }

    fn poll_any(&mut self, cx: &Context<'_>, numbers: &[u64]) -> Poll<(u64, Option<Vec<u8>>)> {
        for number in numbers {
            let Some(stream) = self.streams.get_mut(number) else { continue };
            if let Poll::Ready(part) = stream.duplex.poll_part(cx, framed_length) {
                return Poll::Ready((*number, part));
            }
        }
        Poll::Pending
    }
}

impl Stream {
    async fn open(
        core: &Rc<Core>,
        method: &Method,
        answer: &mut Answer<'_>,
    ) -> Result<Self, Failure> {
        let typed = core.types(method, answer).await?.clone();
        let due = method.deadline.map(|deadline| clock::now() + deadline);
        let (server, mut resend) = (Rc::clone(&method.server), Resend::default());
        let duplex = begin(core, &server, &typed, &mut resend, answer).await?;
        // For scripts, the request lasts as long as the stream.
        duplex.set_pace(answer.trace.pace());
        let (replay, watch) = (Some(Vec::new()), answer.trace.watch());
        let mut stream = Self {
            duplex,
            typed,
            server,
            due,
            replay,
            is_finished: false,
            resend,
            exceeded: None,
            watch,
            kept: method.keeps.then(VecDeque::new),
        };
        match &method.message {
            Some(message) => stream.send(message, answer).await?,
            None if method.sends_later => {}
            None => stream.send_default(answer).await?,
        }
        Ok(stream)
    }

    /// Sends an empty message to a method that takes exactly one, unless it has got that. Servers
    /// call their handler only then.
    async fn send_default(&mut self, answer: &Answer<'_>) -> Result<(), Failure> {
        if self.typed.takes_stream || self.is_finished {
            return Ok(());
        }
        self.send(&serde_json::json!({}), answer).await
    }

    fn keep(&mut self, message: String) {
        if let Some(kept) = &mut self.kept {
            kept.drain(..(kept.len() + 1).saturating_sub(KEPT_MAX));
            kept.push_back(message);
        }
    }

    /// Reopens the stream if the server refused it unprocessed; false otherwise.
    async fn reopen(&mut self, core: &Core, answer: &mut Answer<'_>) -> Result<bool, Failure> {
        let (Some(replay), Some(failure)) = (&self.replay, self.duplex.failure()) else {
            return Ok(false);
        };
        let Some(pause) = self.resend.after(&failure, answer.trace) else { return Ok(false) };
        Resend::wait(pause).await;
        self.duplex = begin(core, &self.server, &self.typed, &mut self.resend, answer).await?;
        answer.trace.sent(replay.len());
        self.duplex.send(replay).await;
        if self.is_finished {
            self.duplex.finish();
        }
        Ok(true)
    }

    async fn send(&mut self, message: &Value, answer: &Answer<'_>) -> Result<(), Failure> {
        let mut bytes = Vec::new();
        frame(&self.typed.input, message, &mut bytes)
            .map_err(|why| Failure::new(Outcome::Protocol, why))?;
        if let Some(status) = self.typed.limits.refuses_to_send(&bytes) {
            let failure = status.failure(answer);
            self.exceeded = Some(status);
            return Err(failure);
        }
        answer.trace.sent(bytes.len());
        self.duplex.send(&bytes).await;
        let has_response = self.duplex.has_response();
        self.replay.take_if(|replay| has_response || replay.len() + bytes.len() > REPLAY_BYTES_MAX);
        if let Some(replay) = self.replay.as_mut().filter(|_| !self.is_finished) {
            replay.append(&mut bytes);
        }
        if !self.typed.takes_stream {
            self.finish(); // Many servers wait for this before they respond.
        }
        Ok(())
    }

    fn finish(&mut self) {
        self.is_finished = true;
        self.duplex.finish();
    }

    /// Sends a message, waits for one that contains a text, or both.
    async fn round_trip(
        &mut self,
        core: &Core,
        message: Option<&Value>,
        text: Option<&str>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        if let Some(message) = message {
            if self.duplex.is_over() && !self.reopen(core, answer).await? {
                return self.ended_early(answer);
            }
            if text.is_some() {
                // Messages that arrived earlier cannot be the reply.
                let cx = Context::from_waker(Waker::noop());
                let mut earlier = Vec::new();
                while let Poll::Ready(Some(part)) = self.duplex.poll_part(&cx, framed_length) {
                    earlier.extend(self.kept.is_some().then(|| self.message(&part)).transpose()?);
                }
                earlier.into_iter().for_each(|message| self.keep(message));
            }
            self.send(message, answer).await?;
        }
        answer.trace.is_one_way.set(text.is_none());
        let Some(text) = text else { return Ok(Outcome::Ok) };
        self.send_default(answer).await?;
        if let Some(kept) = self.kept.as_mut().filter(|_| message.is_none())
            && let Some(found) =
                kept.iter().position(|it| it.contains(text)).and_then(|at| kept.remove(at))
        {
            answer.keep_message("", found.as_bytes());
            return Ok(Outcome::Ok);
        }
        while let Some(part) = self.next(core, answer).await? {
            let message = self.message(&part)?;
            if message.contains(text) {
                answer.reason.clear();
                answer.trace.received(part.len());
                answer.keep_message("", message.as_bytes());
                return Ok(Outcome::Ok);
            }
            answer.skip(message.as_bytes());
            self.keep(message);
        }
        self.ended_early(answer)
    }

    /// The next message, still framed; `None` at the end.
    async fn next(
        &mut self,
        core: &Core,
        answer: &mut Answer<'_>,
    ) -> Result<Option<Vec<u8>>, Failure> {
        loop {
            let part = poll_fn(|cx| self.duplex.poll_part(cx, framed_length)).await;
            if part.is_some() || !self.reopen(core, answer).await? {
                return Ok(part);
            }
        }
    }

    fn message(&self, part: &[u8]) -> Result<String, Failure> {
        let encoding = self.duplex.header("grpc-encoding");
        let message = messages::message(&self.typed, part, encoding.as_deref());
        message.map(|json| json.to_string()).map_err(|why| Failure::new(Outcome::Protocol, why))
    }

    /// `None` if the stream is still open.
    fn outcome(&self, answer: &mut Answer<'_>) -> Option<Result<Outcome, Failure>> {
        let status = Status::of(self.duplex.end(answer)?, self.due);
        Some(status.map(|status| status.report(answer)))
    }

    fn abnormal_end(&self) -> Option<Failure> {
        Status::of(self.duplex.peek_end()?, self.due).map_or_else(Some, |status| status.error())
    }

    /// The outcome of a step that needed the stream after its end.
    fn ended_early(&self, answer: &mut Answer<'_>) -> Result<Outcome, Failure> {
        match self.outcome(answer).ok_or_else(no_stream)?? {
            Outcome::Ok => Err(Failure::new(Outcome::Reset, "the server ended the stream")),
            other => Ok(other),
        }
    }
}

async fn begin(
    core: &Core,
    server: &Rc<Server>,
    typed: &MethodTypes,
    resend: &mut Resend,
    answer: &mut Answer<'_>,
) -> Result<Duplex, Failure> {
    loop {
        let connection = core.connection(server, answer).await?;
        let pause = match connection.open(&typed.request, answer).await {
            Ok(duplex) => return Ok(duplex),
            Err(failure) => resend.after(&failure, answer.trace).ok_or(failure)?,
        };
        Resend::wait(pause).await;
    }
}

fn no_stream() -> Failure {
    let message = "there is no open stream; a step with `open: true` comes first";
    Failure::new(Outcome::Connect, message)
}
