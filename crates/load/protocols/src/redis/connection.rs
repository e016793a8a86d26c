//! A connection to one Redis node, which follows the state that the server keeps for it.
//!
//! The server replies to commands in order. On a subscribed connection, it also sends *notices*:
//! published messages, and confirmations of changed subscriptions. RESP3 marks them as pushes. In
//! RESP2, they are ordinary arrays, which only their first word distinguishes from replies.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Stream, SweptStream, clock};
use hyperscale_protocol::contract::Status;
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{KEPT_BYTES_MAX, Shared, Trace};

use crate::redis::command::{Command, Kind, SUBSCRIPTION_COMMANDS};
use crate::redis::listener::Listener;
use crate::redis::notice::Notice;
use crate::redis::reply::{self, ReplyError, Scan};

/// A connection that was used more recently is assumed to be open, which saves a system call.
/// Redis's shortest idle timeout is one second.
const IDLE_MIN: Duration = Duration::from_millis(900);

/// The server closes the connection after this error.
pub(super) const TOO_MANY_CLIENTS: &str = "ERR max number of clients";
/// The errors that the official Go client, which k6 uses, also retries.
const TEMPORARY_ERRORS: [&str; 7] = [
    "CLUSTERDOWN ",
    "LOADING ",
    "MASTERDOWN ",
    "NOREPLICAS ",
    "READONLY ",
    "TRYAGAIN ",
    TOO_MANY_CLIENTS,
];

/// Channels and patterns, each with the command that subscribes to it.
pub(super) type Subscriptions = BTreeSet<(&'static str, Vec<u8>)>;

#[derive(Default)]
pub(super) struct Reply {
    pub(super) bytes: Vec<u8>,
    /// The first error in the reply, at any depth.
    pub(super) error: Option<String>,
    /// Whether the command only became a part of a transaction.
    pub(super) is_queued: bool,
}

impl Reply {
    /// Whether the whole reply is an error, as opposed to a list that contains one.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(self.bytes.first(), Some(b'-' | b'!'))
    }

    pub(super) fn has_error(&self, prefix: &str) -> bool {
        self.error.as_ref().is_some_and(|error| error.starts_with(prefix))
    }

    /// Whether the server has refused the command for a reason that usually passes.
    pub(super) fn is_temporary_refusal(&self) -> bool {
        self.is_refusal() && TEMPORARY_ERRORS.iter().any(|prefix| self.has_error(prefix))
    }

    /// Whether the reply is the null array of RESP2, or the null of RESP3.
    pub(super) fn is_null(&self) -> bool {
        matches!(&self.bytes[..], b"*-1\r\n" | b"_\r\n")
    }
}

/// What the server has queued since `MULTI`.
#[derive(Default)]
struct Queue {
    has_commands: bool,
    /// Whether a command was refused, so that `EXEC` will fail.
    has_failed: bool,
    /// Settings that take effect only if `EXEC` succeeds.
    settings: Vec<Command>,
}

pub(super) struct Connection {
    pub(super) stream: SweptStream,
    pub(super) last_reply: Instant,
    /// Bytes that were read, of which those before `consumed` belong to earlier replies.
    received: Vec<u8>,
    consumed: usize,
    /// Has the received bytes between the commands of a subscriber.
    listener: Option<Listener>,
    /// Whether `HELLO 3` has switched the connection to RESP3.
    is_resp3: bool,
    /// Present between `MULTI` and the end of the transaction.
    queue: Option<Queue>,
    /// Whether a `WATCH` is active.
    is_watching: bool,
    /// `DISCARD` or `UNWATCH`, to be sent in front of the next commands.
    pending_rollback: Vec<Command>,
    /// Settings that have taken effect. The client collects them for its other connections.
    pub(super) new_settings: Vec<Command>,
    /// The version of the client's settings that this connection has.
    pub(super) settings_version: u64,
}

impl Connection {
    pub(super) fn new(stream: Stream) -> Self {
        Self {
            stream: SweptStream::new(stream),
            last_reply: clock::now(),
            received: Vec::new(),
            consumed: 0,
            listener: None,
            is_resp3: false,
            queue: None,
            is_watching: false,
            pending_rollback: Vec::new(),
            new_settings: Vec::new(),
            settings_version: 0,
        }
    }

    /// Returns false if the server has closed the idle connection, so that a command would be lost.
    pub(super) fn is_usable(&self, is_subscribed: bool) -> bool {
        if self.last_reply.elapsed() < IDLE_MIN {
            return true;
        }

        // `is_closed` takes any unread data for a sign of closing, which is wrong if the server
        // may send notices or other pushes.
        if is_subscribed || self.is_resp3 {
            !self.stream.get().has_ended()
        } else {
            !self.stream.get().is_closed()
        }
    }

    pub(super) const fn status(&self) -> Status {
        match &self.queue {
            Some(Queue { has_failed: true, .. }) => Status::Failed,
            Some(_) => Status::Open,
            None if self.is_watching => Status::Empty,
            None => Status::None,
        }
    }

    /// Whether its transaction is only a `MULTI`, so that it can still begin on another node.
    pub(super) fn has_only_multi(&self) -> bool {
        !self.is_watching && self.queue.as_ref().is_some_and(|queue| !queue.has_commands)
    }

    /// Discards the transaction. It holds no locks, so the server need not learn of that until the
    /// next command is sent.
    pub(super) fn roll_back(&mut self) {
        match (self.queue.take(), std::mem::take(&mut self.is_watching)) {
            (Some(_), _) => self.pending_rollback.push(Command::new(&["DISCARD"])),
            (None, true) => self.pending_rollback.push(Command::new(&["UNWATCH"])),
            (None, false) => {}
        }
    }

    /// Sends commands at once. [`Self::reply`] must then be called for each.
    pub(super) async fn send<'a>(
        &mut self,
        commands: impl Iterator<Item = &'a Command>,
        trace: &Trace,
    ) -> Result<(), Failure> {
        if let Some(listener) = self.listener.take() {
            self.received = listener.stop();
        }

        let mut bytes: Vec<u8> =
            self.pending_rollback.iter().flat_map(|command| &command.bytes).copied().collect();
        commands.for_each(|command| bytes.extend_from_slice(&command.bytes));
        self.stream.write(&bytes).await.map_err(io_failure)?;
        trace.sent(bytes.len());
        Ok(())
    }

    /// Reads the reply to `command`, which must be the oldest command without a reply. Updates the
    /// state of the connection and `subscriptions` accordingly.
    pub(super) async fn reply(
        &mut self,
        command: &Command,
        subscriptions: &mut Subscriptions,
        shared: &Shared,
        trace: &Trace,
    ) -> Result<Reply, Failure> {
        for rollback in std::mem::take(&mut self.pending_rollback) {
            let reply = self.next_reply(&rollback, subscriptions, shared, trace).await?;
            if let Some(error) = reply.error {
                return Err(protocol_violation(format!("cannot discard a transaction: {error}")));
            }
        }

        let mut reply = self.next_reply(command, subscriptions, shared, trace).await?;
        self.track_state(command, &mut reply);
        if command.kind == Kind::Reset && !reply.is_refusal() {
            subscriptions.clear();
        }
        Ok(reply)
    }

    /// Frees the consumed input after the last reply, and verifies that no surplus reply follows.
    pub(super) fn finish_exchange(&mut self, is_subscribed: bool) -> Result<(), Failure> {
        self.received = self.received.split_off(std::mem::take(&mut self.consumed));
        self.last_reply = clock::now();

        if self.received.is_empty() || is_subscribed || self.received.starts_with(reply::PUSH) {
            Ok(())
        } else {
            Err(protocol_violation("unexpected data after the reply"))
        }
    }

    /// Keeps reading a subscribed connection after [`Self::finish_exchange`].
    pub(super) fn discard_messages_until_next_command(&mut self, shared: &Shared) {
        let unread = std::mem::take(&mut self.received);
        self.listener = Some(Listener::start(&self.stream, unread, shared));
    }

    /// Mirrors what a command has done to the transaction and the settings on the server. Marks the
    /// reply if the command was only queued.
    fn track_state(&mut self, command: &Command, reply: &mut Reply) {
        let is_accepted = !reply.is_refusal();
        match (&command.kind, &mut self.queue) {
            // `EXEC` ends the transaction even if it is refused, or aborted with a null reply.
            (Kind::Exec, Some(queue)) => {
                if is_accepted && !reply.is_null() {
                    self.new_settings.append(&mut queue.settings);
                }
                self.end_transaction();
            }
            (Kind::Discard, _) if is_accepted => self.end_transaction(),
            (Kind::Reset, _) if is_accepted => {
                self.end_transaction();
                self.is_resp3 = false;
                // This entry makes the client forget its earlier settings.
                self.new_settings.push(command.clone());
            }

            // After `MULTI`, the server queues all other commands instead of running them.
            (kind, Some(queue)) => {
                // A nested `MULTI` or `WATCH` is refused without harm to the transaction.
                queue.has_failed |= !is_accepted && !matches!(kind, Kind::Multi | Kind::Watch);
                queue.has_commands = true;
                // A queued command has not run, which matters for whether a call may be resent.
                reply.is_queued = is_accepted;
                if matches!(kind, Kind::Setting(_)) {
                    queue.settings.push(command.clone());
                }
            }

            (Kind::Multi, None) if is_accepted => self.queue = Some(Queue::default()),
            (Kind::Watch, None) if is_accepted => self.is_watching = true,
            (Kind::Unwatch, None) if is_accepted => self.is_watching = false,
            (Kind::Setting(name), None) if is_accepted => {
                if name == "hello" {
                    // The reply is already in the new format, and only RESP3 has maps (`%`).
                    self.is_resp3 = reply.bytes.starts_with(b"%");
                }
                self.new_settings.push(command.clone());
            }
            (_, None) => {}
        }
    }

    fn end_transaction(&mut self) {
        self.queue = None;
        self.is_watching = false;
    }

    /// Reads up to the reply to `command`, and skips published messages and other pushes. If the
    /// command changes subscriptions, its last confirmation counts as the reply. Every confirmation
    /// updates `subscriptions`, which the client renews on a new connection.
    async fn next_reply(
        &mut self,
        command: &Command,
        subscriptions: &mut Subscriptions,
        shared: &Shared,
        trace: &Trace,
    ) -> Result<Reply, Failure> {
        let (awaited_name, mut unconfirmed) = match command.kind {
            // Without channels, an unsubscribe command ends all subscriptions of its kind.
            Kind::Subscription { name, channels: 0 } => {
                (Some(name), count_undone(name, subscriptions))
            }
            Kind::Subscription { name, channels } => (Some(name), channels),
            _ => (None, 0),
        };

        loop {
            let reply = self.read_value(shared, trace).await?;

            // Without subscriptions, an array that begins with "message" is the user's own data.
            let is_push = reply.bytes.starts_with(reply::PUSH);
            let may_be_notice = is_push
                || (!self.is_resp3 && (!subscriptions.is_empty() || awaited_name.is_some()));
            let notice = if may_be_notice { Notice::parse(&reply.bytes) } else { None };

            match notice {
                Some(Notice::Confirmation { name, channel }) => {
                    apply_confirmation(name, channel, subscriptions);
                    if awaited_name == Some(name) {
                        // The server sends one confirmation even if there was nothing to undo.
                        if unconfirmed <= 1 {
                            return Ok(reply);
                        }
                        unconfirmed -= 1;
                    }
                }
                Some(Notice::Message) => {}
                None if is_push => {}
                None => return Ok(reply),
            }
        }
    }

    /// Reads the next complete value, which is a reply or a notice.
    async fn read_value(&mut self, shared: &Shared, trace: &Trace) -> Result<Reply, Failure> {
        let mut scan = Scan::new();
        while !scan.is_complete(&self.received[self.consumed..]).map_err(protocol_violation)? {
            // Earlier values are removed first, so that the limit applies to this value alone.
            self.received.drain(..std::mem::take(&mut self.consumed));
            if self.received.len() > KEPT_BYTES_MAX {
                return Err(protocol_violation(ReplyError::TooLarge));
            }

            let length = self.stream.read(&shared.scratch).await.map_err(io_failure)?;
            if length == 0 {
                let message = "the connection was closed before the end of the reply";
                return Err(Failure::new(Outcome::Reset, message));
            }
            trace.received_at(length, self.stream.arrived_at());
            self.received.extend_from_slice(&shared.scratch.borrow()[..length]);
        }

        Ok(Reply { bytes: self.consume(scan.length), error: scan.error, is_queued: false })
    }

    /// Takes the next `length` bytes of the input.
    fn consume(&mut self, length: usize) -> Vec<u8> {
        // Usually the input is exactly one reply, which needs no copy.
        if self.consumed == 0 && length == self.received.len() {
            return std::mem::take(&mut self.received);
        }

        let start = self.consumed;
        self.consumed += length;
        self.received[start..self.consumed].to_vec()
    }
}

/// Counts the subscriptions that a command such as `punsubscribe` can undo.
fn count_undone(unsubscribe: &str, subscriptions: &Subscriptions) -> usize {
    let subscribe = unsubscribe.replace("un", "");
    subscriptions.iter().filter(|(name, _)| *name == subscribe).count()
}

fn apply_confirmation(name: &str, channel: &[u8], subscriptions: &mut Subscriptions) {
    for (subscribe, unsubscribe) in SUBSCRIPTION_COMMANDS {
        if name == subscribe {
            subscriptions.insert((subscribe, channel.to_vec()));
        } else if name == unsubscribe {
            subscriptions.remove(&(subscribe, channel.to_vec()));
        }
    }
}

fn io_failure(error: std::io::Error) -> Failure {
    Failure::new(Outcome::Reset, error.to_string())
}
