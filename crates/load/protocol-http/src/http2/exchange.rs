//! A request's claims on a connection: first a place in the queue, then a stream. Both are released
//! on drop, because a timeout cancels a request by dropping its future.

use std::cell::RefCell;
use std::ops::Deref;
use std::task::{Context, Poll};

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::{Answer, Keep};

use crate::http2::end_reason::CANCEL;
use crate::http2::message::Reply;
use crate::http2::state::State;

/// The handle of a stream. Dropping it before the stream's end resets the stream.
///
/// `S` is a reference for a single request, and an `Rc` for a stream that outlives its step.
pub(super) struct Exchange<S: Deref<Target = RefCell<State>>> {
    pub(super) state: S,
    pub(super) id: u32,
}

impl<S: Deref<Target = RefCell<State>>> Exchange<S> {
    /// Ready when the stream has ended. Its timings, byte counts, and stored response are then
    /// moved to `answer`, even if the stream has failed.
    pub(super) fn poll(
        &self,
        cx: &Context<'_>,
        answer: &mut Answer<'_>,
    ) -> Poll<Result<Reply, Failure>> {
        let mut state = self.state.borrow_mut();
        let Some(stream) = state.streams.get_mut(&self.id) else {
            let message = "the stream is gone";
            return Poll::Ready(Err(Failure::new(Outcome::Reset, message)));
        };

        // Other VUs may have run before the I/O task had its turn. A duplex stream gets here only
        // at its end, in a later call.
        if let Some(written_at) = stream.written_at.take()
            && !stream.is_duplex
        {
            answer.trace.exclude(written_at - stream.queued_at);
            answer.trace.begin_sending(|| written_at);
        }
        // This is recorded before the end, so that a request that times out has it too.
        if let Some(at) = stream.first_byte {
            answer.trace.set_first_byte(Some(at));
        }
        let Some(result) = &stream.result else {
            stream.waker = Some(cx.waker().clone());
            return Poll::Pending;
        };

        let bytes = usize::try_from(std::mem::take(&mut stream.bytes_in)).unwrap_or(usize::MAX);
        if bytes > 0 {
            answer.trace.received_at(bytes, stream.arrived_at);
        }
        // The whole body was counted as sent when the stream started. Bytes that still waited for
        // flow control at its end never left, so they are subtracted.
        let abandoned = std::mem::take(&mut stream.abandoned_bytes) as u64;
        answer.trace.bytes_out.set(answer.trace.bytes_out.get().saturating_sub(abandoned));
        // This time is known only if flow control has delayed the body.
        answer.trace.sent_at.set(stream.sent_at);

        // The verifier checks that a compressed body can be decoded. The caller needs it even if
        // the step does not keep the response.
        let has_body = stream.kept.size > 0;
        let verifier = stream.kept.verifier.take();
        match answer.keep {
            Keep::Nothing => {}
            // The stream's buffer has no memory budget, so it must not replace the VU's.
            // In this mode, only error responses are stored, as examples of failures.
            Keep::Failed(_) => answer.kept.copy(&stream.kept),
            Keep::All(_) => std::mem::swap(answer.kept, &mut stream.kept),
        }
        answer.kept.verifier = verifier;

        if let Err(reason) = result {
            return Poll::Ready(Err(reason.failure()));
        }
        answer.trace.status.set(Some(stream.reply.response.status));
        // gRPC calls read their status and message from `grpc`, and use `has_body` to see whether a
        // message has arrived, even if it was not stored.
        let reply = Reply {
            response: std::mem::take(&mut stream.reply.response),
            grpc: stream.reply.grpc.clone(),
            has_body,
        };
        Poll::Ready(Ok(reply))
    }
}

impl<S: Deref<Target = RefCell<State>>> Drop for Exchange<S> {
    fn drop(&mut self) {
        let mut state = self.state.borrow_mut();
        let Some(stream) = state.streams.remove(&self.id) else { return };
        if stream.result.is_none() {
            state.send_reset(self.id, CANCEL);
            state.send_probe();
        }
        state.waiting.wake_first();
    }
}

/// A request's place in the queue for a stream.
pub(super) struct QueueSlot<'a> {
    state: &'a RefCell<State>,
    /// `None` until the request has had to wait.
    ticket: Option<u64>,
}

impl<'a> QueueSlot<'a> {
    pub(super) const fn new(state: &'a RefCell<State>) -> Self {
        Self { state, ticket: None }
    }

    /// Ready if the request may begin, or never will on this connection.
    pub(super) fn poll(&mut self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.state.borrow_mut();
        // A request without a ticket is first only if the queue is empty.
        let is_first = state.waiting.first_ticket() == self.ticket;
        if state.end_reason.is_some() || (is_first && state.streams.len() < state.max_streams) {
            return Poll::Ready(());
        }

        let ticket = *self.ticket.get_or_insert_with(|| state.waiting.next_ticket());
        state.waiting.register(ticket, cx.waker());
        Poll::Pending
    }
}

impl Drop for QueueSlot<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.state.borrow_mut().waiting.leave(ticket);
        }
    }
}
