//! A connection to one node, and the state that the server keeps for it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Stream, clock};
use hyperscale_protocol::contract::Status;
use hyperscale_protocol::{KEPT_BYTES_MAX, Shared, Trace};

use crate::redis::command::{CONFIRMED, Command, Kind};
use crate::redis::reply::{self, Piece, Scan};

/// Redis's shortest idle timeout is one second.
const IDLE_MIN: Duration = Duration::from_millis(900);

/// Channels and patterns, each with the command that subscribes to it.
pub(super) type Subscriptions = BTreeSet<(&'static str, Vec<u8>)>;

#[derive(Default)]
pub(super) struct Reply {
    pub(super) bytes: Vec<u8>,
    /// The first error in it, at any depth.
    pub(super) error: Option<String>,
    /// Whether the command only became a part of a transaction.
    pub(super) is_queued: bool,
}

impl Reply {
    /// Whether it is an error as a whole.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(self.bytes.first(), Some(b'-' | b'!'))
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(&self.bytes[..], b"*-1\r\n" | b"_\r\n")
    }
}

/// The commands since `MULTI`.
#[derive(Default)]
struct Queue {
    has_commands: bool,
    has_failed: bool,
    settings: Vec<Command>,
}

pub(super) struct Connection {
    pub(super) stream: Stream,
    last_reply: Instant,
    /// Bytes that were read, of which those before `taken` belong to earlier replies.
    received: Vec<u8>,
    taken: usize,
    /// In RESP3, only pushes can be messages and confirmations.
    is_resp3: bool,
    queue: Option<Queue>,
    is_watching: bool,
    /// Commands that precede the next ones, and whose replies do not matter.
    prelude: Vec<Command>,
    /// Settings that have taken effect, until the client takes them.
    pub(super) settings: Vec<Command>,
    /// The version of the client's settings that it has.
    pub(super) version: u64,
}

fn lost(error: &std::io::Error) -> Failure {
    Failure::new(Outcome::Reset, error.to_string())
}

/// The first word of a published message or of a confirmation, and its channel.
fn notice(bytes: &[u8]) -> Option<(&'static str, &[u8])> {
    let mut pieces = reply::pieces(bytes);
    let (Piece::Several(..), Piece::Text(first)) = (pieces.next()?, pieces.next()?) else {
        return None;
    };
    let mut words = CONFIRMED.into_iter().chain(["message", "pmessage", "smessage"]);
    let word = words.find(|word| word.as_bytes() == first)?;
    Some((word, if let Piece::Text(channel) = pieces.next()? { channel } else { &[] }))
}

impl Connection {
    pub(super) fn new(stream: Stream) -> Self {
        Self {
            stream,
            last_reply: clock::now(),
            received: Vec::new(),
            taken: 0,
            is_resp3: false,
            queue: None,
            is_watching: false,
            prelude: Vec::new(),
            settings: Vec::new(),
            version: 0,
        }
    }

    /// Servers close connections that are idle for long; a command would be lost.
    pub(super) fn is_usable(&self, is_subscribed: bool) -> bool {
        self.last_reply.elapsed() < IDLE_MIN
            || !(if is_subscribed || self.is_resp3 {
                self.stream.has_ended()
            } else {
                self.stream.is_closed()
            })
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
    pub(super) fn is_just_begun(&self) -> bool {
        !self.is_watching && self.queue.as_ref().is_some_and(|it| !it.has_commands)
    }

    /// A transaction holds no locks, so it can end with the next command.
    pub(super) fn roll_back(&mut self) {
        match (self.queue.take(), std::mem::take(&mut self.is_watching)) {
            (Some(_), _) => self.prelude.push(Command::new(&["DISCARD"])),
            (None, true) => self.prelude.push(Command::new(&["UNWATCH"])),
            (None, false) => {}
        }
    }

    /// Sends commands at once. [`Self::reply`] must then be called for each.
    pub(super) async fn send<'a>(
        &mut self,
        commands: impl Iterator<Item = &'a Command>,
        trace: &Trace,
    ) -> Result<(), Failure> {
        let mut bytes: Vec<u8> = self.prelude.iter().flat_map(|it| &it.bytes).copied().collect();
        commands.for_each(|command| bytes.extend_from_slice(&command.bytes));
        self.stream.write(&bytes).await.map_err(|error| lost(&error))?;
        trace.sent(bytes.len());
        Ok(())
    }

    /// The reply to the next command that was sent.
    pub(super) async fn reply(
        &mut self,
        command: &Command,
        subscriptions: &mut Subscriptions,
        (shared, trace): (&Shared, &Trace),
    ) -> Result<Reply, Failure> {
        for earlier in std::mem::take(&mut self.prelude) {
            if let Some(error) =
                self.next_reply(&earlier, subscriptions, (shared, trace)).await?.error
            {
                return Err(Failure::new(
                    Outcome::Protocol,
                    format!("cannot discard a transaction: {error}"),
                ));
            }
        }
        let mut reply = self.next_reply(command, subscriptions, (shared, trace)).await?;
        self.note(command, &mut reply);
        if command.kind == Kind::Reset && !reply.is_refusal() {
            subscriptions.clear();
        }
        Ok(reply)
    }

    /// Call after the last reply.
    pub(super) fn finish(&mut self, is_subscribed: bool) -> Result<(), Failure> {
        self.received = self.received.split_off(std::mem::take(&mut self.taken));
        self.last_reply = clock::now();
        match self.received.is_empty() || is_subscribed || self.received.starts_with(reply::PUSH) {
            true => Ok(()),
            false => Err(Failure::new(Outcome::Protocol, "unexpected data after the reply")),
        }
    }

    /// Follows the state of the server.
    fn note(&mut self, command: &Command, reply: &mut Reply) {
        let is_done = !reply.is_refusal();
        match (&command.kind, &mut self.queue) {
            (Kind::Exec, Some(queue)) => {
                self.settings
                    .extend(queue.settings.drain(..).filter(|_| is_done && !reply.is_null()));
                (self.queue, self.is_watching) = (None, false);
            }
            (Kind::Discard | Kind::Reset, _) if is_done => {
                (self.queue, self.is_watching) = (None, false);
                if command.kind == Kind::Reset {
                    self.is_resp3 = false;
                    self.settings.push(command.clone());
                }
            }
            (kind, Some(queue)) => {
                // These two are refused without harm to the transaction.
                queue.has_failed |= !is_done && !matches!(kind, Kind::Multi | Kind::Watch);
                (queue.has_commands, reply.is_queued) = (true, is_done);
                queue.settings.extend(matches!(kind, Kind::Setting(_)).then(|| command.clone()));
            }
            (Kind::Multi, None) if is_done => self.queue = Some(Queue::default()),
            (Kind::Watch, None) => self.is_watching |= is_done,
            (Kind::Unwatch, None) => self.is_watching &= !is_done,
            (Kind::Setting(name), None) if is_done => {
                if name == "hello" {
                    self.is_resp3 = reply.bytes.starts_with(b"%");
                }
                self.settings.push(command.clone());
            }
            (_, None) => {}
        }
    }

    /// Skips messages and other pushes.
    async fn next_reply(
        &mut self,
        command: &Command,
        subscriptions: &mut Subscriptions,
        (shared, trace): (&Shared, &Trace),
    ) -> Result<Reply, Failure> {
        let (wanted, mut missing) = match command.kind {
            Kind::Confirmed(word, 0) => {
                let undone = word.replace("un", "");
                (word, subscriptions.iter().filter(|(kind, _)| *kind == undone).count())
            }
            Kind::Confirmed(word, channels) => (word, channels),
            _ => ("", 0),
        };
        loop {
            let reply = self.read(shared, trace).await?;
            let is_push = reply.bytes.starts_with(reply::PUSH);
            let may_be_notice =
                is_push || !self.is_resp3 && (!subscriptions.is_empty() || !wanted.is_empty());
            let Some((word, channel)) = may_be_notice.then(|| notice(&reply.bytes)).flatten()
            else {
                if is_push {
                    continue;
                }
                return Ok(reply);
            };
            match CONFIRMED.iter().position(|known| *known == word) {
                Some(0..3) => drop(subscriptions.insert((word, channel.to_vec()))),
                Some(at) => drop(subscriptions.remove(&(CONFIRMED[at - 3], channel.to_vec()))),
                None => {}
            }
            if word == wanted && missing <= 1 {
                return Ok(reply);
            }
            missing -= usize::from(word == wanted);
        }
    }

    /// The next whole value.
    async fn read(&mut self, shared: &Shared, trace: &Trace) -> Result<Reply, Failure> {
        let mut scan = Scan::new();
        while !scan
            .is_whole(&self.received[self.taken..])
            .map_err(|why| Failure::new(Outcome::Protocol, why))?
        {
            self.received.drain(..std::mem::take(&mut self.taken));
            if self.received.len() > KEPT_BYTES_MAX {
                let message = format!("the reply has more than {KEPT_BYTES_MAX} bytes");
                return Err(Failure::new(Outcome::Protocol, message));
            }
            let read = self.stream.read(&shared.scratch).await.map_err(|error| lost(&error))?;
            if read == 0 {
                let message = "the connection was closed before the end of the reply";
                return Err(Failure::new(Outcome::Reset, message));
            }
            trace.received(read);
            self.received.extend_from_slice(&shared.scratch.borrow()[..read]);
        }
        let bytes = match self.taken == 0 && scan.at == self.received.len() {
            true => std::mem::take(&mut self.received),
            false => {
                self.taken += scan.at;
                self.received[self.taken - scan.at..self.taken].to_vec()
            }
        };
        Ok(Reply { bytes, error: scan.error, is_queued: false })
    }
}
