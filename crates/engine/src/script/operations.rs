//! The operations that a script has started and not yet been told the end of.
//!
//! Each runs on a helper of its VU, in the VU's own task: whenever the VU waits for anything, they are polled too.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Instant;

use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use hyperscale_net::clock;
use hyperscale_protocols::find;
use hyperscale_script::{CallTags, Operation, ProtocolAsk, Reply, Wait};

use super::ScriptOp;
use super::host::VuHost;
use super::http::{Origin, TagSource};
use crate::user::User;

/// Operations of a VU that run at once. Further ones wait for their turn.
const RUNNING_MAX: usize = 1_000;
/// Memory for the requests and responses of operations whose end the script has not seen.
const BYTES_MAX: usize = 256 << 20;
/// What an operation takes beside its request and response.
const BYTES_EACH: usize = 512;

struct Started {
    id: u64,
    operation: Operation,
    tags: CallTags,
}

/// An operation that has ended, the bytes of its request, and the helper that it ran on.
type Finished = (u64, usize, Reply, Box<User>);

/// Dropping this cancels all that is open.
pub(super) struct Operations<'a> {
    op: &'a ScriptOp,
    host: Rc<VuHost>,
    running: FuturesUnordered<LocalBoxFuture<'a, Finished>>,
    queued: VecDeque<Started>,
    /// In the order of their ends, each with that time.
    ended: VecDeque<(u64, Instant, Reply)>,
    /// Helpers that have not gone back to the VU yet.
    idle: Vec<User>,
    bytes: usize,
}

impl<'a> Operations<'a> {
    pub(super) fn new(op: &'a ScriptOp, host: &Rc<VuHost>) -> Self {
        let (running, queued, ended) = Default::default();
        Self { op, host: Rc::clone(host), running, queued, ended, idle: Vec::new(), bytes: 0 }
    }

    /// Starts an operation, and lets it go as far as it can without waiting.
    pub(super) async fn start(
        &mut self,
        vu: &mut User,
        id: u64,
        operation: Operation,
        tags: CallTags,
    ) -> Reply {
        if self.bytes > BYTES_MAX {
            let most = BYTES_MAX >> 20;
            return Reply::Refused(format!(
                "out of memory: calls that were not awaited hold more than {most} MiB"
            ));
        }
        self.bytes += BYTES_EACH + operation.bytes();
        let started = Started { id, operation, tags };
        if self.running.len() < RUNNING_MAX {
            self.give_back(vu);
            self.run(vu.lend_helper().into(), started);
        } else {
            self.queued.push_back(started);
        }
        poll_fn(|cx| {
            self.poll(cx);
            Poll::Ready(())
        })
        .await;
        Reply::Done
    }

    fn run(&self, mut helper: Box<User>, Started { id, operation, tags }: Started) {
        let (op, host, bytes) = (self.op, Rc::clone(&self.host), operation.bytes());
        self.running.push(Box::pin(async move {
            let reply = match operation {
                Operation::Http(request) => {
                    let origin = Origin { host: &host, tags: TagSource::Call(&tags) };
                    helper.requests(vec![request], &origin, op).await
                }
                Operation::Call(asked) => Reply::Call(Box::new(helper.talk(asked, op).await)),
            };
            (id, bytes, reply, helper)
        }));
    }

    fn poll(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some((id, bytes, reply, helper))) = self.running.poll_next_unpin(cx) {
            self.bytes = self.bytes - bytes + reply.bytes();
            self.ended.push_back((id, clock::now(), reply));
            match self.queued.pop_front() {
                Some(next) => self.run(helper, next),
                None => self.idle.push(*helper),
            }
        }
    }

    /// Returns the helpers that have finished, and with them their connections.
    pub(super) fn give_back(&mut self, vu: &mut User) {
        self.idle.drain(..).for_each(|helper| vu.take_helper(helper));
    }

    /// The first operation that has ended, if that was not after `until`.
    fn next_ended(&mut self, until: Instant) -> Option<Reply> {
        let (id, _, reply) = self.ended.pop_front_if(|(_, at, _)| *at <= until)?;
        self.bytes -= BYTES_EACH + reply.bytes();
        Some(Reply::Ended(id, Box::new(reply)))
    }

    /// Lets all end, though the script is told nothing more.
    pub(super) async fn finish(&mut self) {
        poll_fn(|cx| {
            self.poll(cx);
            self.ended.clear();
            if self.running.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// Those of a call of the script, from the first one on. Most calls have none.
pub(super) type Open<'a> = Option<Box<Operations<'a>>>;

/// Waits for `work`, while the open operations go on.
pub(super) fn beside<'w, T>(
    open: &'w mut Open<'_>,
    mut work: impl Future<Output = T> + Unpin + 'w,
) -> impl Future<Output = T> {
    poll_fn(move |cx| {
        if let Some(operations) = open {
            operations.poll(cx);
        }
        Pin::new(&mut work).poll(cx)
    })
}

impl User {
    /// Waits for the first end of an operation, message on a connection, or the time.
    pub(super) async fn wait(&mut self, open: &mut Open<'_>, wait: Wait, op: &ScriptOp) -> Reply {
        let Wait { within, overdue, mut listens } = wait;
        let now = clock::now();
        let until = (now + within).checked_sub(overdue).unwrap_or(now);
        listens.iter_mut().for_each(|listen| listen.timeout = within);
        // One VU waits for one call, so each further protocol lends its connections to a helper.
        let slot = |listen: &ProtocolAsk| find(&listen.protocol);
        let slots: Vec<Option<usize>> = listens.iter().skip(1).map(slot).collect();
        let mut helpers: Vec<Self> = slots.iter().map(|_| self.spare_helper()).collect();
        let exchange = |vu: &mut Self, helpers: &mut [Self]| {
            for (helper, slot) in helpers.iter_mut().zip(&slots) {
                slot.iter().for_each(|slot| {
                    vu.net.sessions.swap_protocol(*slot, &mut helper.net.sessions)
                });
            }
        };
        exchange(self, &mut helpers);
        let reply = {
            let users = std::iter::once(&mut *self).chain(&mut helpers);
            let mut listening: Vec<_> =
                users.zip(listens).map(|(user, listen)| Box::pin(user.talk(listen, op))).collect();
            let mut time = pin!(clock::sleep_until(until));
            poll_fn(|cx| {
                if let Some(operations) = open {
                    operations.poll(cx);
                    if let Some(ended) = operations.next_ended(until) {
                        return Poll::Ready(ended);
                    }
                }
                // A listen that is dropped before its end has taken no message.
                for (place, listen) in listening.iter_mut().enumerate() {
                    if let Poll::Ready(answer) = listen.as_mut().poll(cx) {
                        return Poll::Ready(if answer.is_late {
                            Reply::Done
                        } else {
                            Reply::Heard(place, Box::new(answer))
                        });
                    }
                }
                // Listens have the same limit, without a timer for each.
                if listening.is_empty() {
                    time.as_mut().poll(cx).map(|()| Reply::Done)
                } else {
                    Poll::Pending
                }
            })
            .await
        };
        exchange(self, &mut helpers);
        helpers.into_iter().for_each(|helper| self.keep_helper(helper));
        open.iter_mut().for_each(|operations| operations.give_back(self));
        reply
    }
}
