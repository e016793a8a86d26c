//! Asynchronous operations that a script has started, and whose results it has not received yet.
//!
//! A [`Vu`] makes one call at a time, so each operation runs on a helper: a further `Vu` that the
//! script's VU lends. Operations have no tasks of their own. Whenever the VU waits for anything,
//! they are polled too.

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
use hyperscale_script::{
    CallResponse, CallTags, Operation, ProtocolAsk, Reply, StreamAsk, StreamPart, Wait,
};

use crate::host::VuHost;
use crate::http::{Requester, TagSource, send_requests};
use crate::op::ScriptOp;
use crate::protocol_call::call_protocol;

/// Maximum number of concurrent operations per VU. Further ones are queued.
const RUNNING_MAX: usize = 1_000;
/// Memory limit for the requests and responses of operations whose results the script has not
/// received.
const BYTES_MAX: usize = 256 << 20;
/// Memory overhead of an operation beyond its request and response.
const OVERHEAD_BYTES: usize = 512;

struct PendingOperation {
    id: u64,
    operation: Operation,
    tags: CallTags,
}

/// A connection that the script holds open, such as a WebSocket.
#[derive(Clone, Copy)]
struct Connection {
    protocol: &'static str,
    /// The ID that the script gave the connection.
    id: u64,
}

impl Connection {
    /// The connection that an operation uses, if it names one.
    fn of(run: &Run, operation: &Operation) -> Option<Self> {
        let Operation::Call(request) = operation else { return None };
        Some(Self { protocol: protocol_name(run, request)?, id: connection_of(&request.keys)? })
    }

    fn hand_over(self, from: &mut Vu, to: &mut Vu) {
        from.net.sessions.others.hand_over(self.protocol, self.id, &mut to.net.sessions.others);
    }
}

/// What the future of an operation returns.
struct OperationOutput {
    id: u64,
    request_bytes: usize,
    reply: Reply,
    helper: Box<Vu>,
    connection: Option<Connection>,
}

/// A result that the script has not received yet.
struct Completion {
    id: u64,
    at: Instant,
    reply: Reply,
    /// The helper that holds the operation's connection, which moves to the VU with the result.
    holder: Option<(Box<Vu>, Connection)>,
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
    /// The memory in use, which [`BYTES_MAX`] limits.
    bytes: usize,
}

impl<'a> Operations<'a> {
    pub(crate) fn new(op: &'a ScriptOp, host: &Rc<VuHost>) -> Self {
        Self {
            op,
            host: Rc::clone(host),
            running: FuturesUnordered::new(),
            queued: VecDeque::new(),
            ended: VecDeque::new(),
            feeds: Vec::new(),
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
            let limit_mib = BYTES_MAX >> 20;
            return Reply::Refused(format!(
                "out of memory: calls that were not awaited hold more than {limit_mib} MiB"
            ));
        }
        self.bytes += OVERHEAD_BYTES + operation.bytes();
        self.run_or_queue(vu, PendingOperation { id, operation, tags });

        poll_fn(|cx| {
            self.poll(cx);
            Poll::Ready(())
        })
        .await;
        Reply::Done
    }

    fn run_or_queue(&mut self, vu: &mut Vu, pending: PendingOperation) {
        let connection = Connection::of(&self.host.run, &pending.operation);
        let is_stream = match &pending.operation {
            Operation::Http(request) => {
                request.options.as_ref().is_some_and(|params| params.is_stream)
            }
            Operation::Call(_) => false,
        };

        // A queued operation gets the next free helper as it is, without a connection or a feed.
        let can_queue = connection.is_none() && !is_stream;
        if can_queue && self.running.len() >= RUNNING_MAX {
            self.queued.push_back(pending);
            return;
        }

        // A lent helper takes the VU's HTTP connections. Idle helpers go back first, so that their
        // connections are reused.
        self.return_idle_helpers(vu);
        let mut helper = Box::new(vu.lend_helper());
        if let Some(connection) = connection {
            connection.hand_over(vu, &mut helper);
        }
        // The feed passes server-sent events to the script while the response is still arriving.
        if is_stream {
            let feed = Rc::<Feed>::default();
            self.feeds.push((pending.id, Rc::clone(&feed)));
            helper.net.kept.feed = Some(feed);
        }
        self.run(helper, pending);
    }

    fn run(&self, mut helper: Box<Vu>, PendingOperation { id, operation, tags }: PendingOperation) {
        let op = self.op;
        let host = Rc::clone(&self.host);
        let request_bytes = operation.bytes();
        let connection = Connection::of(&self.host.run, &operation);

        self.running.push(Box::pin(async move {
            let reply = match operation {
                Operation::Http(request) => {
                    let requester = Requester { host: &host, tags: TagSource::Call(&tags) };
                    send_requests(&mut helper, vec![request], &requester, op).await
                }
                Operation::Call(request) => {
                    Reply::Call(Box::new(call_protocol(&mut helper, request, op).await))
                }
            };
            helper.net.kept.feed = None;
            OperationOutput { id, request_bytes, reply, helper, connection }
        }));
    }

    /// Polls the running operations, and keeps the results of those that have finished.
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

    /// Uses a free helper for the next queued operation, if there is one.
    fn release(&mut self, helper: Box<Vu>) {
        match self.queued.pop_front() {
            Some(next) => self.run(helper, next),
            None => self.idle.push(*helper),
        }
    }

    /// Returns the helpers that have finished, and with them their connections.
    pub(crate) fn return_idle_helpers(&mut self, vu: &mut Vu) {
        self.idle.drain(..).for_each(|helper| vu.take_helper(helper));
    }

    /// Builds the reply that delivers an operation's result to the script.
    fn deliver(&mut self, vu: &mut Vu, Completion { id, reply, holder, .. }: Completion) -> Reply {
        if let Some((mut helper, connection)) = holder {
            connection.hand_over(&mut helper, vu);
            self.release(helper);
        }
        self.feeds.retain(|(known, _)| *known != id);
        self.bytes -= OVERHEAD_BYTES + reply.bytes();
        self.return_idle_helpers(vu);
        Reply::Ended(id, Box::new(reply))
    }

    /// Waits for the next part of a stream, or else its end.
    async fn next_part(&mut self, vu: &mut Vu, stream: StreamAsk) -> Reply {
        let id = stream.id;
        let Some((_, feed)) = self.feeds.iter().find(|(known, _)| *known == id).cloned() else {
            return Reply::Ended(id, Reply::Refused("the stream has ended".to_owned()).into());
        };

        poll_fn(|cx| {
            if !stream.keeps_open {
                feed.close();
            }
            self.poll(cx);

            // The script gets all parts that have arrived before it gets the end.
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
pub(crate) type OpenOperations<'a> = Option<Box<Operations<'a>>>;

/// Waits for `work`, and polls the open operations meanwhile.
pub(crate) fn poll_alongside<'w, T>(
    open: &'w mut OpenOperations<'_>,
    mut work: impl Future<Output = T> + Unpin + 'w,
) -> impl Future<Output = T> {
    poll_fn(move |cx| {
        if let Some(operations) = open {
            operations.poll(cx);
        }
        Pin::new(&mut work).poll(cx)
    })
}

/// Waits on behalf of a script's idle event loop, until an operation ends, a message arrives on a
/// connection, or the script's next timer is due. [`Reply::Done`] means the timer.
pub(crate) async fn wait_for_event(
    vu: &mut Vu,
    open: &mut OpenOperations<'_>,
    wait: Wait,
    op: &ScriptOp,
) -> Reply {
    let Wait { timeout: until_timer, overdue, mut listens, stream } = wait;
    // A script that reads an event stream waits for nothing else.
    if let (Some(operations), Some(stream)) = (open.as_mut(), stream) {
        return operations.next_part(vu, stream).await;
    }

    let now = clock::now();
    // `overdue` is how long the timer has already been due, so this time can be in the past.
    let timer_due = (now + until_timer).checked_sub(overdue).unwrap_or(now);
    for listen in &mut listens {
        listen.timeout = until_timer;
    }

    // `listens` has one call for each protocol, which waits for a message on any of its
    // connections. The VU makes the first of these calls, and helpers make the others.
    let protocols: Vec<Option<&str>> =
        listens.iter().skip(1).map(|listen| protocol_name(&vu.run, listen)).collect();
    // A spare helper has none of the VU's state or connections. `keep_helper` gives it back.
    let mut helpers: Vec<Vu> = protocols.iter().map(|_| vu.spare_helper()).collect();
    swap_connections(vu, &mut helpers, &protocols);

    let mut completion = None;
    let reply = {
        let vus = std::iter::once(&mut *vu).chain(&mut helpers);
        let mut listening: Vec<_> =
            vus.zip(listens).map(|(vu, listen)| Box::pin(call_protocol(vu, listen, op))).collect();
        let mut timer = pin!(clock::sleep_until(timer_due));
        poll_fn(|cx| {
            if let Some(operations) = open {
                operations.poll(cx);
                // Events keep their order, so an overdue timer precedes later results.
                completion = operations.ended.pop_front_if(|ended| ended.at <= timer_due);
                if completion.is_some() {
                    // Delivery needs the VU, so this reply is replaced once the VU is free.
                    return Poll::Ready(Reply::Done);
                }
            }

            // Listening calls time out when the timer is due, so they replace it.
            if listening.is_empty() {
                timer.as_mut().poll(cx).map(|()| Reply::Done)
            } else {
                poll_listening(&mut listening, cx)
            }
        })
        .await
    };

    swap_connections(vu, &mut helpers, &protocols);
    for helper in helpers {
        vu.keep_helper(helper);
    }

    let Some(operations) = open else { return reply };
    operations.return_idle_helpers(vu);
    match completion {
        Some(completion) => operations.deliver(vu, completion),
        None => reply,
    }
}

/// Returns the reply for the first listening call that has ended. The others can be dropped,
/// because a call takes no message before its end.
fn poll_listening(
    calls: &mut [Pin<Box<impl Future<Output = CallResponse>>>],
    cx: &mut Context<'_>,
) -> Poll<Reply> {
    for call in calls {
        if let Poll::Ready(response) = call.as_mut().poll(cx) {
            let reply =
                if response.timed_out { Reply::Done } else { Reply::Received(Box::new(response)) };
            return Poll::Ready(reply);
        }
    }
    Poll::Pending
}

/// Swaps all connections of each protocol between the VU and that protocol's helper.
fn swap_connections(vu: &mut Vu, helpers: &mut [Vu], protocols: &[Option<&'static str>]) {
    for (helper, protocol) in helpers.iter_mut().zip(protocols) {
        if let Some(protocol) = protocol {
            vu.net.sessions.others.swap(protocol, &mut helper.net.sessions.others);
        }
    }
}

/// The registered name of a call's protocol; `None` if this worker lacks the protocol.
fn protocol_name(run: &Run, request: &ProtocolAsk) -> Option<&'static str> {
    Some(run.context().protocols.find(&request.protocol)?.name())
}
