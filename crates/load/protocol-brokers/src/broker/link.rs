//! A connection on which the broker may send at any time. A dedicated task reads it. A step writes
//! itself, and leaves to that task what the kernel does not take at once.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::contract::Effect;
use hyperscale_protocol::wire::{Wire, closed, lost, too_large};
use hyperscale_protocol::{KEPT_BYTES_MAX, Pump, Shared, Trace};
use tokio::time::{Instant, Sleep, sleep};

use crate::broker::state::{Delivery, Mail, Mailbox};
use crate::broker::tunnel::Tunnel;

/// The interval and the bytes of a heartbeat.
pub(crate) type Heartbeat = Option<(Duration, &'static [u8])>;

/// Consumes the complete frames of the input.
type Reader = Box<dyn FnMut(&mut BytesMut, &mut Mail) -> Result<(), Failure>>;

pub(crate) struct Link {
    pub(crate) mail: Mailbox,
    /// `None` once the connection has ended.
    task: Rc<RefCell<Option<Task>>>,
    _pump: Pump,
}

struct Task {
    wire: Wire,
    tunnel: Option<Box<Tunnel>>,
    shared: Shared,
    read: Reader,
    heartbeat: Heartbeat,
    next_heartbeat: Pin<Box<Sleep>>,
    is_flushed: bool,
}

impl Task {
    /// Returns the number of bytes that the connection has taken.
    fn send(
        wire: &mut Wire,
        is_flushed: &mut bool,
        bytes: &[u8],
        cx: &mut Context<'_>,
    ) -> Result<usize, Failure> {
        let mut rest = bytes;
        *is_flushed = wire.stream.poll_send(cx, &mut rest).map_err(lost)?.is_ready();
        Ok(bytes.len() - rest.len())
    }

    fn flush(&mut self, mail: &mut Mail, cx: &mut Context<'_>) -> Result<(), Failure> {
        if !mail.out.is_empty() || !self.is_flushed {
            let written = Self::send(&mut self.wire, &mut self.is_flushed, &mail.out, cx)?;
            mail.traffic[0] += written;
            mail.out.advance(written);
        }
        Ok(())
    }

    /// Ends the connection if `work` fails.
    fn run(
        task: &mut Option<Self>,
        mail: &mut Mail,
        work: impl FnOnce(&mut Self, &mut Mail) -> Result<(), Failure>,
    ) {
        let Some(Err(failure)) = task.as_mut().map(|task| work(task, mail)) else { return };
        if !mail.is_excused {
            mail.pending_failure.get_or_insert(failure);
        }
        (mail.has_ended, *task) = (true, None);
    }

    /// Reads and writes within a WebSocket. Bytes stay in the send buffer until their frame is sent.
    fn exchange_frames(&mut self, mail: &mut Mail, cx: &mut Context<'_>) -> Result<(), Failure> {
        let Some(tunnel) = &mut self.tunnel else { return Ok(()) };
        tunnel.read(&mut self.wire.input)?;
        (self.read)(&mut tunnel.input, mail)?;
        if tunnel.is_closed() {
            return Err(closed());
        }
        if tunnel.input.len().max(tunnel.out.len()) > 3 * KEPT_BYTES_MAX {
            return Err(too_large());
        }
        loop {
            if tunnel.holds == 0 && !mail.out.is_empty() {
                tunnel.write(&mail.out);
                tunnel.holds = mail.out.len();
            }
            let written = Self::send(&mut self.wire, &mut self.is_flushed, &tunnel.out, cx)?;
            mail.traffic[0] += written;
            tunnel.out.drain(..written);
            if !tunnel.out.is_empty() || tunnel.holds == 0 {
                return Ok(());
            }
            mail.out.advance(std::mem::take(&mut tunnel.holds));
        }
    }

    /// Pending for as long as the connection lasts.
    fn poll(&mut self, mail: &mut Mail, cx: &mut Context<'_>) -> Result<(), Failure> {
        mail.wait_as_reader(cx);
        while let Some((every, bytes)) = self.heartbeat
            && self.next_heartbeat.as_mut().poll(cx).is_ready()
        {
            mail.out.extend_from_slice(bytes);
            self.next_heartbeat.as_mut().reset(Instant::now() + every);
        }
        loop {
            if self.tunnel.is_some() {
                self.exchange_frames(mail, cx)?;
            } else {
                (self.read)(&mut self.wire.input, mail)?;
                self.flush(mail, cx)?;
            }
            if self.wire.input.len() > KEPT_BYTES_MAX + (64 << 10) {
                return Err(too_large());
            }
            // Stop reading, so that replies cannot pile up for a broker that does not read.
            if mail.is_full() || mail.out.len() > 2 * KEPT_BYTES_MAX {
                return Ok(());
            }
            match self.wire.stream.poll_read_shared(cx, &self.shared.scratch).map_err(lost)? {
                Poll::Pending => return Ok(()),
                Poll::Ready(0) => return Err(closed()),
                Poll::Ready(read) => {
                    mail.traffic[1] += read;
                    self.wire.input.extend_from_slice(&self.shared.scratch.borrow()[..read]);
                }
            }
        }
    }
}

/// Ends the connection if its step is cancelled while it waits: the next step must not get that
/// response.
struct CancelGuard<'a>(Option<&'a Mailbox>);

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        self.0.iter().for_each(|mail| mail.borrow_mut().has_ended = true);
    }
}

impl Link {
    /// Takes over a connection that has logged in.
    pub(crate) fn new(
        (wire, tunnel): (Wire, Option<Box<Tunnel>>),
        (shared, mailbox): (&Shared, &Mailbox),
        heartbeat: Heartbeat,
        read: impl FnMut(&mut BytesMut, &mut Mail) -> Result<(), Failure> + 'static,
    ) -> Self {
        let next_heartbeat = Box::pin(sleep(heartbeat.map_or(Duration::ZERO, |(every, _)| every)));
        let task = Task {
            wire,
            tunnel,
            shared: shared.clone(),
            read: Box::new(read),
            heartbeat,
            next_heartbeat,
            is_flushed: true,
        };
        let task = Rc::new(RefCell::new(Some(task)));
        let own = (Rc::clone(&task), Rc::clone(mailbox));
        let pump = Pump::new(poll_fn(move |cx| {
            let (task, mail) = (&mut *own.0.borrow_mut(), &mut *own.1.borrow_mut());
            mail.wake_caller();
            Task::run(task, mail, |task, mail| task.poll(mail, cx));
            if task.is_some() { Poll::Pending } else { Poll::Ready(()) }
        }));
        Self { mail: Rc::clone(mailbox), task, _pump: pump }
    }

    /// Appends to the send buffer. It is sent by [`Self::settle`], or once the reader is woken.
    pub(crate) fn write(
        &self,
        write: impl FnOnce(&mut BytesMut) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mail = &mut *self.mail.borrow_mut();
        let before = mail.out.len();
        write(&mut mail.out).inspect_err(|_| mail.out.truncate(before))?;
        mail.is_answered = false;
        Ok(())
    }

    fn flush(&self) {
        let (task, mail) = (&mut *self.task.borrow_mut(), &mut *self.mail.borrow_mut());
        Task::run(task, mail, |task, mail| {
            if task.tunnel.is_none() {
                task.flush(mail, &mut Context::from_waker(Waker::noop()))?;
            }
            if !mail.out.is_empty() || !task.is_flushed {
                mail.wake_readers();
            }
            Ok(())
        });
    }

    /// Like [`Self::settle`] for a message, and keeps the effect of its call true.
    pub(crate) async fn settle_message(
        &self,
        needs_answer: bool,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure> {
        trace.effect.set(Some(Effect::Unknown));
        trace.is_one_way.set(!needs_answer);
        let settled = self.settle(needs_answer).await;
        match &settled {
            Ok(_) => trace.effect.set(Some(Effect::Done)),
            Err(failure) if failure.outcome == Outcome::Rejected => {
                trace.effect.set(Some(Effect::Refused))
            }
            Err(_) => {}
        }
        settled
    }

    /// Waits until everything is written and, if required, answered. The outcome `rejected` means
    /// that the broker has refused this request.
    pub(crate) async fn settle(&self, needs_answer: bool) -> Result<Option<Delivery>, Failure> {
        let mut guard = CancelGuard(Some(&self.mail));
        self.flush();
        // A VU that never waits must let the others have their turns.
        let mut yields = !needs_answer;
        let settled = poll_fn(|cx| {
            if std::mem::take(&mut yields) {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let mail = &mut *self.mail.borrow_mut();
            if (mail.is_answered || !needs_answer)
                && (mail.out.is_empty() || mail.is_answered && mail.has_ended)
            {
                let reply = mail.reply.take();
                return Poll::Ready(mail.refusal.take().map_or(Ok(reply), Err));
            }
            mail.caller = Some(cx.waker().clone());
            if !mail.has_ended && !mail.is_full() {
                return Poll::Pending;
            }
            mail.has_ended = true;
            mail.poll_failure(cx).map(|failure| match failure.outcome {
                Outcome::Rejected => Err(Failure { outcome: Outcome::Reset, ..failure }),
                _ => Err(failure),
            })
        });
        let settled = settled.await;
        guard.0 = None;
        settled
    }
}
