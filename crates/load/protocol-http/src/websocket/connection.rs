//! An open connection, as steps use it. An I/O task keeps reading between steps, so pings and
//! heartbeats are answered, and messages are timestamped on arrival.
//!
//! A connection can therefore break while no step uses it. That failure is counted once: by the
//! first step that notices it, or else through a [`Watch`], against the step that connected.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use hyperscale_net::{Failure, clock};
use hyperscale_protocol::spec::MetricSpec;
use hyperscale_protocol::websocket::{self as frames, Kind, Message};
use hyperscale_protocol::{Answer, BackgroundTask, VuContext, Watch};
use tokio::sync::Notify;

use crate::websocket::GOING_AWAY;
use crate::websocket::handshake::{Handshake, Upgraded};
use crate::websocket::inbox::{Arrival, End};
use crate::websocket::layer::Layer;
use crate::websocket::socket::{Core, Socket};

/// The sequence number that makes [`WebSocketConnection::wait_for`] search all unread messages.
pub(crate) const OLDEST_MESSAGE: u64 = 0;

/// Determines how a new connection treats incoming messages.
#[derive(Default)]
pub(crate) struct Settings {
    pub(crate) layer: Option<Rc<RefCell<dyn Layer>>>,
    /// Whether pings and pongs are queued as messages.
    pub(crate) delivers_pings: bool,
    /// Whether waiting for a message leaves the others in the queue.
    pub(crate) keeps_skipped: bool,
    /// The metrics of its protocol, if that measures deliveries.
    pub(crate) metrics: &'static [MetricSpec],
}

pub(crate) struct WebSocketConnection {
    core: Rc<Core>,
    shared: Rc<SharedSocket>,
    watch: Watch,
    keeps_skipped: bool,
    has_sent_close: bool,
    /// The I/O task, followed by one task per periodic heartbeat. Dropping a task stops it.
    tasks: Vec<BackgroundTask>,
}

impl Drop for WebSocketConnection {
    fn drop(&mut self) {
        self.finish_watch();

        // As a browser does when it leaves a page, this says goodbye without waiting for a reply.
        if !self.has_sent_close {
            self.send_in_background(Kind::Close, &GOING_AWAY.to_be_bytes());
        }
    }
}

impl WebSocketConnection {
    /// Opens a connection, with a task that reads until it ends.
    pub(crate) async fn connect(
        core: &Rc<Core>,
        handshake: &Handshake,
        Settings { layer, delivers_pings, keeps_skipped, metrics }: Settings,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Self, Failure> {
        // Boxing keeps the handshake's large future out of steps that only send or wait.
        let Upgraded { stream, reader, first_bytes } =
            Box::pin(handshake.open(&core.shared, vu, answer)).await?;

        // `reader` parses frames. A `layer`, such as Socket.IO or the step's heartbeats, sees each
        // text or binary message on arrival, and may answer or discard it.
        let mut socket = Socket::new(stream, reader, layer);
        socket.delivers_pings = delivers_pings;
        // A stamp is an ID and a time that the sending VU embeds in a message. Receivers use it to
        // measure the delivery time. Times that no step has reported when the connection is dropped
        // go to the queue `late`.
        socket.inbox.listen_for_stamps(metrics, &core.shared.late, answer.trace.step());
        // The first frames may have arrived together with the handshake response.
        // The result is `Some` only if those frames end the connection.
        if let Some(end) = socket.receive(core, &first_bytes) {
            socket.end(end);
        }

        let shared = Rc::new(SharedSocket { socket: RefCell::new(socket), changed: Notify::new() });
        let io_task = spawn_io_task(Rc::clone(&shared), Rc::clone(core));
        Ok(Self {
            core: Rc::clone(core),
            shared,
            // The watch starts turned off. For a step of a test file, the engine takes it from the
            // trace, and makes it report to that step.
            watch: answer.trace.watch(),
            keeps_skipped,
            has_sent_close: false,
            tasks: vec![io_task],
        })
    }

    /// Sends a text at an interval, as long as the connection is open.
    pub(super) fn send_every(&mut self, interval: Duration, text: String) {
        let shared = Rc::clone(&self.shared);
        self.tasks.push(BackgroundTask::new(async move {
            while shared.socket.borrow().inbox.end.is_none() {
                clock::sleep_until(clock::now() + interval).await;
                shared.socket.borrow_mut().send_in_background(Kind::Text, text.as_bytes());
            }
        }));
    }

    /// The end of the connection, if it has ended or is known to be dead.
    pub(super) fn end(&self) -> Option<End> {
        let socket = self.shared.socket.borrow();
        if let Some(end) = &socket.inbox.end {
            return Some(end.clone());
        }
        socket.layer.as_ref()?.borrow().timeout_reason().map(End::lost)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.end().is_some()
    }

    /// Asks the server for a sign of life.
    pub(crate) fn send_probe(&self) {
        let mut socket = self.shared.socket.borrow_mut();
        if socket.liveness.start_probe() {
            socket.send_in_background(Kind::Ping, &[]);
        }
    }

    /// Whether the server has stayed silent after [`Self::send_probe`].
    pub(crate) fn is_unresponsive(&self) -> bool {
        self.shared.socket.borrow().liveness.is_unresponsive()
    }

    /// Whether the connection has ended, and that has been counted as a failure.
    pub(crate) fn has_counted_end(&self) -> bool {
        self.watch.is_settled()
    }

    /// Returns a failure if the connection has ended other than by a normal closure. Call this
    /// before sending a close frame, because servers answer that frame with all kinds of codes.
    fn abnormal_end(&self) -> Option<Failure> {
        let end = self.end()?;
        let socket = self.shared.socket.borrow();
        let is_normal = end.code == frames::NORMAL
            && socket.layer.as_ref().is_none_or(|layer| layer.borrow().allows_closure());
        (!is_normal).then(|| Failure::new(end.outcome, end.reason))
    }

    /// Turns the end into the current step's failure, so that the watch does not count it again.
    fn fail_step(&self, end: End) -> Failure {
        self.watch.turn_off();
        Failure::new(end.outcome, end.reason)
    }

    /// Fails if the connection has ended.
    pub(crate) fn ensure_open(&self) -> Result<(), Failure> {
        self.end().map_or(Ok(()), |end| Err(self.fail_step(end)))
    }

    /// Takes an abnormal end that has not been counted, for a step that closes the connection.
    pub(crate) fn take_abnormal_end(&self) -> Option<Failure> {
        self.watch.hand_to_step(|| self.abnormal_end())
    }

    /// Counts an abnormal end that has gone unnoticed for an iteration.
    pub(crate) fn end_iteration(&self) {
        self.watch.end_iteration(|| self.abnormal_end());
    }

    /// Counts an abnormal end, because no step will use the connection again.
    fn finish_watch(&self) {
        self.watch.finish(|| self.abnormal_end());
    }

    /// Takes the oldest unread message. The end of the connection follows the last message.
    pub(super) fn next_event(&self) -> Option<Result<Arrival, End>> {
        let inbox = &mut self.shared.socket.borrow_mut().inbox;
        inbox.pop().map(Ok).or_else(|| inbox.end.clone().map(Err))
    }

    /// Waits for new input, or for progress in writing.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> {
        self.shared.changed.notified()
    }

    /// The kernel's time for the latest input.
    pub(crate) fn arrived_at(&self) -> Option<Instant> {
        self.shared.socket.borrow().inbox.arrived_at
    }

    /// The sequence number that the next incoming message will get.
    pub(crate) fn next_sequence(&self) -> u64 {
        self.shared.socket.borrow().inbox.next_sequence
    }

    /// Adds the metrics for messages that have arrived since the last report to a step's result.
    pub(crate) fn report_arrivals(&self, answer: &mut Answer<'_>) {
        self.shared.socket.borrow_mut().inbox.report(answer);
    }

    /// Waits for a wanted message whose sequence number is at least `from`. Fails if the connection
    /// ends first. While it waits, `answer.reason` explains a timeout, usually by quoting the last
    /// message that did not match.
    pub(crate) async fn wait_for(
        &self,
        mut from: u64,
        is_wanted: impl Fn(&Message) -> bool,
        answer: &mut Answer<'_>,
    ) -> Result<Message, Failure> {
        loop {
            // A timeout drops this future, so the metrics must be up to date before each wait.
            self.report_arrivals(answer);

            // This also sets `answer.reason`. Unless `keeps_skipped` is set, it drops all messages
            // before the match, or the whole queue if none matches.
            let found = self.shared.socket.borrow_mut().inbox.take_matching(
                from,
                self.keeps_skipped,
                &is_wanted,
                answer,
            );
            if let Some(Arrival { at, message, .. }) = found {
                answer.reason.clear();
                // If the message arrived before the step began, the engine uses the start instead.
                answer.trace.set_first_byte(Some(at));
                answer.trace.received_message_at(Some(at));
                return Ok(message);
            }

            if let Err(mut failure) = self.ensure_open() {
                if !answer.reason.is_empty() {
                    failure.message = format!("{}; {}", failure.message, answer.reason);
                }
                return Err(failure);
            }

            // Messages that have been examined need not be examined again.
            from = self.next_sequence();
            let _waiting = WaitingStep::new(&self.shared.socket, from);
            self.changed().await;
        }
    }

    /// Sends a message without waiting for the socket.
    pub(crate) fn send_in_background(&self, kind: Kind, data: &[u8]) {
        self.shared.socket.borrow_mut().send_in_background(kind, data);
    }

    /// Sends a message of a step, and waits until it is written.
    pub(crate) async fn send(
        &self,
        kind: Kind,
        data: &[u8],
        answer: &Answer<'_>,
    ) -> Result<(), Failure> {
        answer.trace.sent(data.len());
        self.shared.socket.borrow_mut().inbox.note_sent(data);
        self.write(kind, data).await.map_err(|error| self.fail_step(End::lost(error)))
    }

    async fn write(&self, kind: Kind, data: &[u8]) -> io::Result<()> {
        self.shared.socket.borrow_mut().queue(&self.core, kind, data);

        loop {
            let flushed = self.shared.socket.borrow_mut().flush();
            match flushed {
                Poll::Ready(result) => return result,
                Poll::Pending => self.changed().await,
            }
        }
    }

    /// Sends a close frame with this payload. Then waits for the server's close frame, so that the
    /// server gets to read everything that was sent before.
    pub(crate) async fn close(&mut self, data: &[u8]) {
        self.finish_watch();
        // Stop the heartbeats, but keep the I/O task to read the server's reply.
        self.tasks.truncate(1);
        self.has_sent_close = true;

        if !self.has_ended()
            && !self.is_unresponsive()
            && self.write(Kind::Close, data).await.is_ok()
        {
            while self.shared.socket.borrow().inbox.end.is_none() {
                self.changed().await;
            }
        }
    }

    /// Closes the connection with the code of a normal closure.
    pub(crate) async fn close_normally(&mut self) {
        self.close(&frames::NORMAL.to_be_bytes()).await;
    }
}

/// Keeps new messages in the queue until the step that waits for them wakes up or times out.
struct WaitingStep<'a>(&'a RefCell<Socket>);

impl<'a> WaitingStep<'a> {
    fn new(socket: &'a RefCell<Socket>, from: u64) -> Self {
        socket.borrow_mut().inbox.awaited_from = Some(from);
        Self(socket)
    }
}

impl Drop for WaitingStep<'_> {
    fn drop(&mut self) {
        self.0.borrow_mut().inbox.awaited_from = None;
    }
}

/// The state that the steps share with the background tasks.
#[derive(Debug)]
struct SharedSocket {
    socket: RefCell<Socket>,
    /// Signals new input, or progress in writing.
    changed: Notify,
}

impl SharedSocket {
    /// Drives the I/O, and wakes the step that waits for it. Becomes ready when the connection
    /// ends.
    fn poll(&self, core: &Core, cx: &mut Context<'_>) -> Poll<()> {
        let mut socket = self.socket.borrow_mut();
        if socket.inbox.end.is_some() {
            return Poll::Ready(());
        }

        let end = socket.poll(core, cx);
        self.changed.notify_one();
        socket.end(ready!(end));
        Poll::Ready(())
    }
}

fn spawn_io_task(shared: Rc<SharedSocket>, core: Rc<Core>) -> BackgroundTask {
    BackgroundTask::new(std::future::poll_fn(move |cx| shared.poll(&core, cx)))
}
