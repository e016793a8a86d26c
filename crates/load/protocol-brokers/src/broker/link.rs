//! A connection on which the broker may send at any time. A background task reads it. A step writes
//! directly, and leaves to that task what the kernel does not take at once.
//!
//! Only one request is outstanding at a time. The protocol's parser stores the response in the
//! [`ConnectionState`], where the step waits for it.

mod transport;

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::contract::Effect;
use hyperscale_protocol::{BackgroundTask, Trace};

use crate::broker::delivery::Delivery;
pub(crate) use crate::broker::link::transport::{Heartbeat, Transport};
use crate::broker::state::{ConnectionState, SharedState};

pub(crate) struct Link {
    pub(crate) state: SharedState,
    /// `None` once the connection has ended.
    transport: Rc<RefCell<Option<Transport>>>,
    /// Dropping this stops the background task.
    _reader_task: BackgroundTask,
}

impl Link {
    /// Takes over a connection that has logged in.
    pub(crate) fn new(transport: Transport, state: &SharedState) -> Self {
        let transport = Rc::new(RefCell::new(Some(transport)));
        let reader_task = spawn_reader(Rc::clone(&transport), Rc::clone(state));
        Self { state: Rc::clone(state), transport, _reader_task: reader_task }
    }

    /// Appends to the send buffer, which stays unchanged if `encode` fails. The bytes are sent by
    /// [`Self::complete_request`], or once the background task is woken.
    pub(crate) fn write(
        &self,
        encode: impl FnOnce(&mut BytesMut) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let state = &mut *self.state.borrow_mut();
        let old_length = state.send_buffer.len();
        encode(&mut state.send_buffer).inspect_err(|_| state.send_buffer.truncate(old_length))?;
        state.has_response = false;
        Ok(())
    }

    /// Like [`Self::complete_request`], and records in `trace` whether the broker has the message.
    pub(crate) async fn complete_publish(
        &self,
        needs_response: bool,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure> {
        // This effect remains after a timeout or a lost connection.
        trace.effect.set(Some(Effect::Unknown));
        trace.is_one_way.set(!needs_response);

        let result = self.complete_request(needs_response).await;
        match &result {
            Ok(_) => trace.effect.set(Some(Effect::Done)),
            Err(failure) if failure.outcome == Outcome::Rejected => {
                trace.effect.set(Some(Effect::Refused))
            }
            Err(_) => {}
        }
        result
    }

    /// Waits until the send buffer is written and, if required, the broker has responded. Returns
    /// the reply message, if any. The outcome `rejected` means that the broker has refused this
    /// request.
    pub(crate) async fn complete_request(
        &self,
        needs_response: bool,
    ) -> Result<Option<Delivery>, Failure> {
        let mut guard = CancelGuard { state: Some(&self.state) };
        self.flush();

        // A VU that never waits for the broker would starve the other VUs of its core.
        let mut must_yield = !needs_response;
        let result = poll_fn(|cx| {
            if std::mem::take(&mut must_yield) {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            poll_completion(&mut self.state.borrow_mut(), needs_response, cx)
        })
        .await;

        guard.state = None;
        result
    }

    fn flush(&self) {
        let transport = &mut *self.transport.borrow_mut();
        let state = &mut *self.state.borrow_mut();
        if let Some(open) = transport
            && let Err(failure) = open.flush_from_step(state)
        {
            end_connection(transport, state, failure);
        }
    }
}

fn spawn_reader(transport: Rc<RefCell<Option<Transport>>>, state: SharedState) -> BackgroundTask {
    BackgroundTask::new(poll_fn(move |cx| {
        let transport = &mut *transport.borrow_mut();
        let state = &mut *state.borrow_mut();

        // The step is on the same thread, so it runs after this poll and sees its results.
        state.wake_step();
        // A step has given up the connection, which must not get any more of the broker's messages.
        if state.has_ended {
            *transport = None;
        }
        if let Some(open) = transport
            && let Err(failure) = open.drive(state, cx)
        {
            end_connection(transport, state, failure);
        }

        if transport.is_some() { Poll::Pending } else { Poll::Ready(()) }
    }))
}

fn end_connection(
    transport: &mut Option<Transport>,
    state: &mut ConnectionState,
    failure: Failure,
) {
    // A step that has given up the connection, as after a timeout, has already failed for it.
    if !state.is_end_expected && !state.has_ended {
        state.pending_failure.get_or_insert(failure);
    }
    state.has_ended = true;
    *transport = None;
}

/// Checks whether the outstanding request has completed, or can no longer complete. Without
/// `needs_response`, a request is complete once it is written.
#[inline]
fn poll_completion(
    state: &mut ConnectionState,
    needs_response: bool,
    cx: &Context<'_>,
) -> Poll<Result<Option<Delivery>, Failure>> {
    let is_complete = if state.has_response {
        // A broker can refuse a large message and disconnect before all of it is written.
        state.send_buffer.is_empty() || state.has_ended
    } else {
        !needs_response && state.send_buffer.is_empty()
    };
    if is_complete {
        let reply = state.reply.take();
        return Poll::Ready(state.refusal.take().map_or(Ok(reply), Err));
    }

    // While the inboxes are full, nothing is read, so the response cannot arrive. An inbox holds a
    // subscription's messages until a step takes them, which cannot happen while this step waits.
    state.waiting_step = Some(cx.waker().clone());
    if !state.has_ended && !state.is_full() {
        return Poll::Pending;
    }

    // Full inboxes end the connection too. `poll_failure` is now always ready with the reason.
    state.give_up();
    state.poll_failure(cx).map(|failure| match failure.outcome {
        // The broker has refused something else, and may well have processed this request.
        Outcome::Rejected => Err(Failure { outcome: Outcome::Reset, ..failure }),
        _ => Err(failure),
    })
}

/// Ends the connection if its step is cancelled while it waits: the next step must not get that
/// response.
struct CancelGuard<'a> {
    /// `None` once the wait is over.
    state: Option<&'a SharedState>,
}

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if let Some(state) = self.state {
            state.borrow_mut().give_up();
        }
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_protocol::wire::closed;

    use super::*;

    #[test]
    fn a_connection_that_has_timed_out_fails_no_second_step() {
        let state = SharedState::default();
        drop(CancelGuard { state: Some(&state) });

        end_connection(&mut None, &mut state.borrow_mut(), closed());

        assert!(state.borrow_mut().reset().is_none());
    }
}
