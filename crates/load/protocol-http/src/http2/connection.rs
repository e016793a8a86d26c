//! An HTTP/2 connection as requests see it, and the background task that does its I/O.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Peer, Stream as Transport};
use hyperscale_protocol::{Answer, BackgroundTask, Keep};
use tokio::io::{AsyncRead as _, ReadBuf};

use crate::http::lifetime::Lifetime;
use crate::http2::end_reason::EndReason;
use crate::http2::exchange::{Exchange, QueueSlot};
use crate::http2::frames::ID_MAX;
use crate::http2::message::{Reply, Request};
use crate::http2::state::{StartedStream, State, StreamLimit};

/// A connection that VUs of a core share.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(super) state: Rc<RefCell<State>>,
    /// The server's address and TLS details, which k6 scripts can read from each response.
    peer: Rc<Peer>,
    pub(crate) lifetime: Lifetime,
    /// Aborts the I/O task when the connection is dropped.
    _io_task: BackgroundTask,
}

impl Connection {
    /// Starts HTTP/2 on a transport that was just opened. `scratch` is the core's read buffer.
    /// `limit` is the number of streams that the server last allowed. It applies until this
    /// connection receives its own settings.
    pub(crate) fn new(
        transport: Transport,
        scratch: &Rc<RefCell<Box<[u8]>>>,
        limit: &StreamLimit,
        lifetime: Lifetime,
    ) -> Self {
        // The new state already has the connection preface and the client's settings queued.
        let state = Rc::new(RefCell::new(State::new(limit.clone())));
        let peer = Rc::new(transport.peer());

        let task_state = Rc::clone(&state);
        let scratch = Rc::clone(scratch);
        let io_task = BackgroundTask::new(async move {
            let mut transport = transport;
            let reason = poll_fn(|cx| drive_io(&task_state, cx, &mut transport, &scratch)).await;
            // The 0 is the last stream that may continue, so all unfinished streams fail.
            task_state.borrow_mut().shut_down(0, &reason);
        });

        Self { state, peer, lifetime, _io_task: io_task }
    }

    /// Whether the connection accepts new requests.
    pub(crate) fn is_usable(&self) -> bool {
        let state = self.state.borrow();
        state.end_reason.is_none()
            && state.next_id < ID_MAX
            && !state.liveness.is_unresponsive()
            && !self.lifetime.is_over(state.streams.is_empty())
    }

    /// Waits until the server has shown that it supports HTTP/2; false if the connection ends
    /// first.
    pub(crate) async fn wait_for_settings(&self) -> bool {
        poll_fn(|cx| {
            let state = &mut *self.state.borrow_mut();
            match &mut state.settings_waiters {
                None => Poll::Ready(true),
                Some(_) if state.end_reason.is_some() => Poll::Ready(false),
                Some(waiting) => {
                    if !waiting.iter().any(|known| known.will_wake(cx.waker())) {
                        waiting.push(cx.waker().clone());
                    }
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// Requests in flight or queued, and the server's limit of concurrent streams.
    pub(crate) fn load(&self) -> (usize, usize) {
        let state = self.state.borrow();
        (state.streams.len() + state.waiting.len(), state.max_streams)
    }

    /// Sends a request and waits for the end of its response.
    pub(crate) async fn exchange(
        &self,
        request: &Request,
        answer: &mut Answer<'_>,
    ) -> Result<Reply, Failure> {
        let _busy = self.lifetime.busy_until_dropped();
        let was_idle = self.state.borrow().streams.is_empty();
        let id = self.start_stream(request, answer).await?;
        let exchange = Exchange { state: &*self.state, id };
        let reply = poll_fn(|cx| exchange.poll(cx, answer)).await;
        drop(exchange);

        let state = self.state.borrow();
        answer.trace.depends_on_others.set(!was_idle || !state.streams.is_empty());
        let is_lost = reply.is_err() && matches!(state.end_reason, Some(EndReason::Closed(_)));
        if is_lost && was_idle && answer.trace.first_byte.get().is_none() {
            self.lifetime.note_loss(answer.trace);
        }
        reply
    }

    /// Waits until the server allows another stream, sends the request, and returns the stream ID.
    pub(super) async fn start_stream(
        &self,
        request: &Request,
        answer: &mut Answer<'_>,
    ) -> Result<u32, Failure> {
        // Requests wait in order of arrival. The wait also ends if the connection does.
        let mut slot = QueueSlot::new(&self.state);
        poll_fn(move |cx| slot.poll(cx)).await;
        let mut state = self.state.borrow_mut();
        if let Some(reason) = &state.end_reason {
            // The server has not seen the request, so this failure usually allows a resend.
            return Err(reason.failure_before_sending());
        }

        // The I/O task cannot borrow the VU's response buffer, so the stream gets its own.
        // Both buffers share any event parser, which therefore sees the data as it arrives.
        let kept = match answer.keep {
            // An example of a failure is too small to be charged to the memory budget.
            Keep::Nothing | Keep::Failed(_) => answer.kept.empty_like_unbudgeted(),
            Keep::All(_) => answer.kept.empty_like(),
        };
        // This only queues the frames, which the I/O task writes.
        let StartedStream { id, header_bytes } = state.send(request, answer.keep, kept);

        // A streaming call records when its data arrives, to detect a stall. For server-sent
        // events, their parser does that instead, because it knows where each event ends.
        if let Some(pace) = answer.trace.known_pace()
            && answer.kept.events.is_none()
        {
            state.set_pace(id, pace);
        }

        answer.trace.peer.replace(Some(Rc::clone(&self.peer)));
        answer.trace.sent(header_bytes + request.body.len());
        Ok(id)
    }
}

/// Writes pending frames and handles received ones, until the transport has nothing more to read.
/// Ready when the connection has ended.
fn drive_io(
    state: &RefCell<State>,
    cx: &mut Context<'_>,
    transport: &mut Transport,
    scratch: &RefCell<Box<[u8]>>,
) -> Poll<EndReason> {
    let mut state = state.borrow_mut();
    loop {
        // Each read can cause new output, such as acknowledgements.
        write_frames(&mut state, cx, transport);

        // Connections can share this buffer, because `receive` copies any incomplete frame.
        let mut scratch = scratch.borrow_mut();
        let mut buffer = ReadBuf::new(&mut scratch);
        match Pin::new(&mut *transport).poll_read(cx, &mut buffer) {
            Poll::Pending => {
                // Requests wake this task when they add frames.
                state.io_task = Some(cx.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(Err(error)) => return Poll::Ready(end_reason_of(&error)),
            Poll::Ready(Ok(())) if buffer.filled().is_empty() => {
                return Poll::Ready(EndReason::Closed(
                    "the server closed the connection".to_owned(),
                ));
            }
            Poll::Ready(Ok(())) => {
                state.liveness.note_input();
                state.arrived_at = transport.arrived_at();
                // This passes the frames to their streams, and wakes the VUs that can continue.
                if let Err(reason) = state.receive(buffer.filled()) {
                    return Poll::Ready(reason);
                }
            }
        }
    }
}

/// Writes as much of the pending output as the transport accepts.
fn write_frames(state: &mut State, cx: &mut Context<'_>, transport: &mut Transport) {
    if !state.has_write_error {
        state.note_writing();
        // This is needed even without new frames: TLS may still hold the end of earlier ones.
        let mut unwritten = &state.out[state.written..];
        let sent = transport.poll_send(cx, &mut unwritten);
        state.written = state.out.len() - unwritten.len();

        if let Poll::Ready(Err(error)) = sent {
            // Keep reading: the remaining input shows which requests the server has processed.
            state.has_write_error = true;
            state.end_reason.get_or_insert_with(|| EndReason::Closed(error.to_string()));
        }
    }

    if state.written == state.out.len() {
        state.out.clear();
        state.written = 0;
        state.ack_bytes = 0;
    }
}

fn end_reason_of(read_error: &io::Error) -> EndReason {
    match Failure::of_io(read_error) {
        Failure { outcome: Outcome::Tls, message, .. } => EndReason::TlsRefused(message),
        Failure { message, .. } => EndReason::Closed(message),
    }
}
