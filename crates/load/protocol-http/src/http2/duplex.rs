//! Streams that send and receive one message at a time, over several steps, for streaming gRPC.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use hyperscale_net::Failure;
use hyperscale_protocol::{Answer, Keep, Pace};

use crate::http::response::Response;
use crate::http2::connection::Connection;
use crate::http2::end_reason::{CANCEL, EndReason};
use crate::http2::exchange::Exchange;
use crate::http2::frames::{RECEIVE_WINDOW, put_window_update};
use crate::http2::message::{Reply, Request};
use crate::http2::state::State;
use crate::http2::stream::Stream;

/// A stream whose request and response bodies are transferred incrementally.
pub(crate) struct Duplex {
    exchange: Exchange<Rc<RefCell<State>>>,
    /// Bytes at the start of the response buffer that have already been read.
    read_offset: usize,
    /// The largest message that the stream waits for.
    message_bytes_max: usize,
    /// Keeps the I/O task alive.
    connection: Rc<Connection>,
}

impl Drop for Duplex {
    fn drop(&mut self) {
        self.connection.lifetime.start_idle_time();
    }
}

impl Connection {
    /// Sends the first part of a request, and returns its stream without waiting for a response.
    pub(crate) async fn open(
        self: &Rc<Self>,
        request: &Request,
        message_bytes_max: usize,
        answer: &mut Answer<'_>,
    ) -> Result<Duplex, Failure> {
        // Later steps read the response, even if this one does not. The buffer holds a message and
        // a window of further data, and up to half of the buffer has already been read.
        let buffer_bytes = 2 * (message_bytes_max + RECEIVE_WINDOW as usize);
        answer.keep = Keep::All(buffer_bytes);
        let started = self.start_stream(request, answer).await;
        answer.keep = Keep::All(message_bytes_max);

        let id = started?;
        let exchange = Exchange { state: Rc::clone(&self.state), id };
        Ok(Duplex { exchange, read_offset: 0, message_bytes_max, connection: Rc::clone(self) })
    }
}

impl Duplex {
    /// Sends more of the body, once flow control has let the previous part out.
    pub(crate) async fn send(&self, bytes: &[u8]) {
        poll_fn(|cx| {
            let mut state = self.exchange.state.borrow_mut();
            match state.streams.get_mut(&self.exchange.id) {
                Some(stream) if stream.body.is_some() && stream.result.is_none() => {
                    stream.waker = Some(cx.waker().clone());
                    Poll::Pending
                }
                _ => Poll::Ready(()),
            }
        })
        .await;
        self.exchange.state.borrow_mut().extend_body(self.exchange.id, bytes, false);
    }

    /// Whether the server or the network has ended the stream.
    pub(crate) fn is_over(&self) -> bool {
        let state = self.exchange.state.borrow();
        state.streams.get(&self.exchange.id).is_none_or(|stream| stream.result.is_some())
    }

    /// Whether the response headers have arrived.
    pub(crate) fn has_response(&self) -> bool {
        self.with_stream(|stream| stream.has_head.then_some(())).is_some()
    }

    /// Whether bytes have arrived that [`Self::poll_part`] has not returned.
    pub(crate) fn has_unread_bytes(&self) -> bool {
        self.with_stream(|stream| Some(stream.kept.body.len() > self.read_offset)) == Some(true)
    }

    /// The kernel's time for the latest bytes of the response.
    pub(crate) fn arrived_at(&self) -> Option<Instant> {
        self.with_stream(|stream| stream.arrived_at)
    }

    /// `None` unless the stream has failed.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.with_stream(|stream| stream.result.as_ref()?.as_ref().err().map(EndReason::failure))
    }

    /// Like [`Self::end`], but consumes nothing, and returns only the statuses of the reply.
    pub(crate) fn peek_end(&self) -> Option<Result<Reply, Failure>> {
        self.with_stream(|stream| {
            let response = Response { status: stream.reply.response.status, ..Response::default() };
            Some(match stream.result.as_ref()? {
                Ok(()) => Ok(Reply { response, grpc: stream.reply.grpc.clone(), ..stream.reply }),
                Err(reason) => Err(reason.failure()),
            })
        })
    }

    /// Records the arrivals of response data in `pace`.
    pub(crate) fn set_pace(&self, pace: &Rc<Pace>) {
        self.exchange.state.borrow_mut().set_pace(self.exchange.id, pace);
    }

    /// A header of the response.
    pub(crate) fn header(&self, name: &str) -> Option<Vec<u8>> {
        self.with_stream(|stream| {
            crate::http::head::values(&stream.kept.head, name).next().map(<[u8]>::to_vec)
        })
    }

    fn with_stream<T>(&self, inspect: impl FnOnce(&Stream) -> Option<T>) -> Option<T> {
        self.exchange.state.borrow().streams.get(&self.exchange.id).and_then(inspect)
    }

    /// Half-closes the stream.
    pub(crate) fn finish(&self) {
        self.exchange.state.borrow_mut().extend_body(self.exchange.id, &[], true);
    }

    /// Returns the next message of the response, or `None` at the end of the stream.
    /// `message_length` returns the length of the first message in its input, if that is known. The
    /// length and the returned bytes include gRPC's message prefix. A failed stream also gives
    /// `None`, and `end` then returns the failure.
    pub(crate) fn poll_part(
        &mut self,
        cx: &Context<'_>,
        message_length: impl Fn(&[u8]) -> Option<usize>,
    ) -> Poll<Option<Vec<u8>>> {
        let id = self.exchange.id;
        let mut state = self.exchange.state.borrow_mut();
        let Some(stream) = state.streams.get_mut(&id) else {
            return Poll::Ready(None);
        };

        let message = take_message(&mut stream.kept.body, &mut self.read_offset, message_length);
        // A stream has a result once it has ended, and then needs no more window updates.
        if stream.result.is_some() {
            return Poll::Ready(message);
        }
        if message.is_none() {
            stream.waker = Some(cx.waker().clone());
        }

        // The window is replenished only for consumed bytes, so unread data and data in transit
        // together never exceed it. Updates are batched, unless the next message needs the room.
        // `receive_window_used` counts the received bytes that no update has covered yet.
        let unread = u32::try_from(stream.kept.body.len() - self.read_offset).unwrap_or(u32::MAX);
        let is_blocked = stream.receive_window_used >= RECEIVE_WINDOW && message.is_none();
        let consumed = if is_blocked && (unread as usize) < self.message_bytes_max {
            // A message that exceeds the window can arrive only if the window opens early.
            stream.receive_window_used
        } else {
            stream.receive_window_used.saturating_sub(unread)
        };
        if !stream.kept.is_dropped
            && (consumed >= RECEIVE_WINDOW / 4 || (is_blocked && consumed > 0))
        {
            stream.receive_window_used -= consumed;
            put_window_update(&mut state.out, id, consumed);
            state.wake_io_task();
        } else if is_blocked || stream.kept.is_dropped {
            // The message is too large, or the worker has no memory left for it.
            state.send_reset(id, CANCEL);
            state.end_stream(id, Err(EndReason::ProtocolError("there is no room for a message")));
            return Poll::Ready(None);
        }

        if message.is_some() { Poll::Ready(message) } else { Poll::Pending }
    }

    /// The result; `None` if the stream is still open.
    pub(crate) fn end(&self, answer: &mut Answer<'_>) -> Option<Result<Reply, Failure>> {
        match self.exchange.poll(&Context::from_waker(Waker::noop()), answer) {
            Poll::Ready(end) => Some(end),
            Poll::Pending => None,
        }
    }
}

/// Copies the message at `offset` out of `buffer` if it is complete, and advances `offset`.
fn take_message(
    buffer: &mut Vec<u8>,
    offset: &mut usize,
    message_length: impl Fn(&[u8]) -> Option<usize>,
) -> Option<Vec<u8>> {
    // The buffer may have been dropped for lack of memory.
    *offset = (*offset).min(buffer.len());
    let unread = &buffer[*offset..];
    let message =
        message_length(unread).and_then(|length| unread.get(..length)).map(<[u8]>::to_vec);
    *offset += message.as_ref().map_or(0, Vec::len);

    // Compacting after every message would move the unread bytes again and again.
    if *offset * 2 > buffer.len() {
        buffer.drain(..std::mem::take(offset));
    }
    message
}
