//! Asynchronous operations that a script has started, and whose results it has not received yet.
//!
//! Each runs on a helper of its VU, in the VU's own task: whenever the VU waits for anything, they
//! are polled too.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Instant;

use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use hyperscale_engine::{Run, Vu};
use hyperscale_net::clock;
use hyperscale_protocol::{Feed, FeedPart, connection_of};
use hyperscale_script::{CallTags, Operation, ProtocolAsk, Reply, StreamAsk, StreamPart, Wait};

use crate::host::VuHost;
use crate::http::{Origin, TagSource, send_requests};
use crate::op::ScriptOp;
use crate::protocol_call::call_protocol;

/// Maximum number of concurrent operations per VU. Further ones are queued.
const RUNNING_MAX: usize = 1_000;
/// Memory limit for the requests and responses of operations whose results the script has not
/// received.
const BYTES_MAX: usize = 256 << 20;
/// Memory overhead of an operation beyond its request and response.
const BYTES_EACH: usize = 512;

struct PendingOperation {
    id: u64,
    operation: Operation,
    tags: CallTags,
}

/// The name of a protocol, and the number that the script gave a connection of it.
type Connection = (&'static str, u64);

struct OperationOutput {
    id: u64,
    request_bytes: usize,
    reply: Reply,
    helper: Box<Vu>,
    connection: Option<Connection>,
}

struct Completion {
    id: u64,
    at: Instant,
    reply: Reply,
    /// The helper that holds the operation's connection, which moves to the VU with the result.
    holder: Option<(Box<Vu>, Connection)>,
}

fn connection(run: &Run, operation: &Operation) -> Option<Connection> {
    match operation {
        Operation::Http(_) => None,
        Operation::Call(request) => name_of(run, request).zip(connection_of(&request.keys)),
    }
}

/// Dropping this cancels all open operations.
pub(crate) struct Operations<'a> {
    op: &'a ScriptOp,
    host: Rc<VuHost>,
    running: FuturesUnordered<LocalBoxFuture<'a, OperationOutput>>,
    queued: VecDeque<PendingOperation>,
    /// In order of completion.
    ended: VecDeque<Completion>,
    /// The responses that the script reads while they arrive.
    feeds: Vec<(u64, Rc<Feed>)>,
    /// Helpers that have not gone back to the VU yet.
    idle: Vec<Vu>,
    bytes: usize,
}

impl<'a> Operations<'a> {
    pub(crate) fn new(op: &'a ScriptOp, host: &Rc<VuHost>) -> Self {
        let (running, queued, ended, feeds) = Default::default();
        Self {
            op,
            host: Rc::clone(host),
            running,
            queued,
            ended,
            feeds,
            idle: Vec::new(),
            bytes: 0,
        }
    }

    /// Starts an operation, and polls it once.
    pub(crate) async fn start(
        &mut self,
        vu: &mut Vu,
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
        let connection = connection(&self.host.run, &operation);
        let is_stream = matches!(&operation, Operation::Http(it) if it.more.as_ref().is_some_and(|it| it.is_stream));
        let started = PendingOperation { id, operation, tags };
        if self.running.len() < RUNNING_MAX || connection.is_some() || is_stream {
            self.give_back(vu);
            let mut helper = Box::new(vu.lend_helper());
            if let Some((protocol, number)) = connection {
                vu.net.sessions.others.hand_over(protocol, number, &mut helper.net.sessions.others);
            }
            if is_stream {
                helper.net.kept.feed = Some(Rc::clone(&self.feeds.push_mut((id, Rc::default())).1));
            }
            self.run(helper, started);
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

    fn run(&self, mut helper: Box<Vu>, PendingOperation { id, operation, tags }: PendingOperation) {
        let (op, host) = (self.op, Rc::clone(&self.host));
        let (request_bytes, connection) =
            (operation.bytes(), connection(&self.host.run, &operation));
        self.running.push(Box::pin(async move {
            let reply = match operation {
                Operation::Http(request) => {
                    let origin = Origin { host: &host, tags: TagSource::Call(&tags) };
                    send_requests(&mut helper, vec![request], &origin, op).await
                }
                Operation::Call(request) => {
                    Reply::Call(Box::new(call_protocol(&mut helper, request, op).await))
                }
            };
            helper.net.kept.feed = None;
            OperationOutput { id, request_bytes, reply, helper, connection }
        }));
    }

    fn poll(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(finished)) = self.running.poll_next_unpin(cx) {
            let OperationOutput { id, request_bytes, reply, helper, connection } = finished;
            self.bytes = self.bytes - request_bytes + reply.bytes();
            let holder = match connection {
                Some(connection) => Some((helper, connection)),
                None => {
                    self.release(helper);
                    None
                }
            };
            self.ended.push_back(Completion { id, at: clock::now(), reply, holder });
        }
    }

    fn release(&mut self, helper: Box<Vu>) {
        match self.queued.pop_front() {
            Some(next) => self.run(helper, next),
            None => self.idle.push(*helper),
        }
    }

    /// Returns the helpers that have finished, and with them their connections.
    pub(crate) fn give_back(&mut self, vu: &mut Vu) {
        self.idle.drain(..).for_each(|helper| vu.take_helper(helper));
    }

    /// Builds the reply that delivers an operation's result to the script.
    fn deliver(&mut self, vu: &mut Vu, Completion { id, reply, holder, .. }: Completion) -> Reply {
        if let Some((mut helper, (protocol, number))) = holder {
            helper.net.sessions.others.hand_over(protocol, number, &mut vu.net.sessions.others);
            self.release(helper);
        }
        self.feeds.retain(|(known, _)| *known != id);
        self.bytes -= BYTES_EACH + reply.bytes();
        self.give_back(vu);
        Reply::Ended(id, Box::new(reply))
    }

    /// Waits for the next part of a stream, or else its end.
    async fn next_part(&mut self, vu: &mut Vu, StreamAsk { id, goes_on }: StreamAsk) -> Reply {
        let Some((_, feed)) = self.feeds.iter().find(|(known, _)| *known == id).cloned() else {
            return Reply::Ended(id, Reply::Refused("the stream has ended".to_owned()).into());
        };
        poll_fn(|cx| {
            if !goes_on {
                feed.close();
            }
            self.poll(cx);
            let ended = self.ended.iter().position(|ended| ended.id == id);
            match feed.next() {
                Some(FeedPart::Head) => Poll::Ready(Reply::Part(StreamPart::Head)),
                Some(FeedPart::Event(lines)) => Poll::Ready(Reply::Part(StreamPart::Event(lines))),
                None => match ended.and_then(|at| self.ended.remove(at)) {
                    Some(ended) => Poll::Ready(self.deliver(vu, ended)),
                    None => Poll::Pending,
                },
            }
        })
        .await
    }
}

/// The operations of one script call. Allocated on first use, because most calls have none.
pub(crate) type Open<'a> = Option<Box<Operations<'a>>>;

/// Waits for `work`, and polls the open operations meanwhile.
pub(crate) fn poll_alongside<'w, T>(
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

/// Waits until an operation ends, a message arrives on a connection, or the time is up.
pub(crate) async fn wait_for_event(
    vu: &mut Vu,
    open: &mut Open<'_>,
    wait: Wait,
    op: &ScriptOp,
) -> Reply {
    let Wait { within, overdue, mut listens, stream } = wait;
    if let (Some(operations), Some(stream)) = (open.as_mut(), stream) {
        return operations.next_part(vu, stream).await;
    }
    let now = clock::now();
    let until = (now + within).checked_sub(overdue).unwrap_or(now);
    listens.iter_mut().for_each(|listen| listen.timeout = within);
    // One VU waits for one call, so each further protocol lends its connections to a helper.
    let protocol = |listen: &ProtocolAsk| name_of(&vu.run, listen);
    let protocols: Vec<Option<&str>> = listens.iter().skip(1).map(protocol).collect();
    let mut helpers: Vec<Vu> = protocols.iter().map(|_| vu.spare_helper()).collect();
    let swap = |vu: &mut Vu, helpers: &mut [Vu]| {
        for (helper, protocol) in helpers.iter_mut().zip(&protocols) {
            protocol.iter().for_each(|protocol| {
                vu.net.sessions.others.swap(protocol, &mut helper.net.sessions.others)
            });
        }
    };
    swap(vu, &mut helpers);
    let mut ended = None;
    let reply = {
        let vus = std::iter::once(&mut *vu).chain(&mut helpers);
        let mut listening: Vec<_> =
            vus.zip(listens).map(|(vu, listen)| Box::pin(call_protocol(vu, listen, op))).collect();
        let mut time = pin!(clock::sleep_until(until));
        poll_fn(|cx| {
            if let Some(operations) = open {
                operations.poll(cx);
                ended = operations.ended.pop_front_if(|ended| ended.at <= until);
                if ended.is_some() {
                    return Poll::Ready(Reply::Done);
                }
            }
            // A listen that is dropped before its end has taken no message.
            for listen in &mut listening {
                if let Poll::Ready(response) = listen.as_mut().poll(cx) {
                    return Poll::Ready(if response.is_late {
                        Reply::Done
                    } else {
                        Reply::Heard(Box::new(response))
                    });
                }
            }
            // Listens time out at the same moment, so they need no extra timer.
            if listening.is_empty() {
                time.as_mut().poll(cx).map(|()| Reply::Done)
            } else {
                Poll::Pending
            }
        })
        .await
    };
    swap(vu, &mut helpers);
    helpers.into_iter().for_each(|helper| vu.keep_helper(helper));
    let Some(operations) = open else { return reply };
    operations.give_back(vu);
    ended.map_or(reply, |ended| operations.deliver(vu, ended))
}

fn name_of(run: &Run, request: &ProtocolAsk) -> Option<&'static str> {
    Some(run.context().protocols.find(&request.protocol)?.name())
}
