//! Links: a byte stream between two roles, with a handshake followed by frames in both directions.
//!
//! The stream is a TLS socket, or memory within a process. Messages without a link, or that exceed
//! the capacity of a slow link, are dropped; roles repeat messages that are not acknowledged.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::{Class, NodeId, Role};
use hyperscale_wire::{
    DecodeError, EncodeError, FrameDecoder, FrameError, Hello, HelloError, Message, decode_message,
    decode_value, encode_frame, encode_message,
};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc};

use crate::roles::drive::deliver;
use crate::security::tls::PeerIdentity;
use crate::transport::clones::{CloneGuard, LinkedProcess};

/// Maximum number of queued frames per link, not counting control frames.
const WAITING_MAX: usize = 500;
const CONTROL_WAITING_MAX: usize = 10_000;
const READ_BYTES: usize = 64 << 10;

/// The reason why a link ended or was not established.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum LinkError {
    #[error("the connection failed")]
    Io(#[from] io::Error),
    #[error("the peer closed the connection")]
    Closed,
    #[error("the peer sent a frame that is too large")]
    Frame(#[from] FrameError),
    #[error("the peer sent an invalid frame")]
    Decode(#[from] DecodeError),
    /// An outgoing message does not fit into a frame.
    #[error("cannot send the message")]
    Encode(#[from] EncodeError),
    #[error("the peer stopped responding")]
    Silent,
    #[error("the peer expects a {0}, which does not run here")]
    NoRole(Role),
    #[error("this node rejected the peer: {0}")]
    Refused(HelloError),
    #[error("the peer rejected this node: {0}")]
    RefusedByPeer(HelloError),
    #[error("the peer's certificate was revoked")]
    Revoked,
    /// The address that this node sent in its hello is outdated.
    #[error("the address of this node changed")]
    Moved,
    #[error("a {from} must not send `{name}` to a {to}")]
    Forbidden { from: Role, to: Role, name: &'static str },
}

/// Maximum time for the handshake, which includes the check for a clone.
const HANDSHAKE: Duration = Duration::from_secs(5);
/// Idle timeout at the dialing end, and between managers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Idle timeout at the accepting end. It is less urgent, because that end does not redial.
const ACCEPTOR_IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Idle time after which an end sends an empty frame.
const KEEPALIVE: Duration = Duration::from_secs(1);
const EMPTY_FRAME: [u8; 4] = [0; 4];

/// Selects the local role for an incoming link, and returns its hello and its event channel.
pub(crate) type SelectRole<'a> = &'a dyn Fn(&Hello) -> Option<SelectedRole>;
pub(crate) type SelectedRole = (Hello, mpsc::Sender<LinkEvent>);

/// Which end of a link this is.
pub(crate) enum End<'a> {
    /// Sends its hello first.
    Dialer(&'a Hello, ExpectedPeer),
    /// Selects one of its roles by the peer's hello.
    Acceptor(SelectRole<'a>),
}

/// The peer that the dialing end accepts.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ExpectedPeer {
    Any,
    Node(NodeId),
    /// Any but this one, which runs in the same process.
    AnyBut(NodeId),
}

impl LinkError {
    /// Whether both ends are in this process.
    pub(crate) const fn is_itself(&self) -> bool {
        matches!(self, Self::Refused(HelloError::Itself) | Self::RefusedByPeer(HelloError::Itself))
    }

    /// Whether the handshake had succeeded.
    pub(crate) const fn was_up(&self) -> bool {
        matches!(
            self,
            Self::Io(_) | Self::Closed | Self::Silent | Self::Moved | Self::Forbidden { .. }
        )
    }

    /// Whether the handshake only determined that the other peer should dial.
    pub(crate) const fn dials_back(&self) -> bool {
        matches!(
            self,
            Self::Refused(HelloError::Callback) | Self::RefusedByPeer(HelloError::Callback)
        )
    }
}

/// An event that a link sends to its role.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    Up {
        peer: Box<Hello>,
        certificate: Option<String>,
        /// `None` within a process.
        address: Option<IpAddr>,
        outbox: Outbox,
    },
    Message {
        from: NodeId,
        outbox: Outbox,
        message: Box<Message>,
    },
    /// A message was skipped, because only another version can decode it.
    Unknown {
        from: NodeId,
        error: DecodeError,
    },
    Down {
        peer: NodeId,
        outbox: Outbox,
    },
    /// A peer with a lower ID has dialed, and waits for this node to dial back.
    DialBackRequested {
        peer: Box<Hello>,
        certificate: Option<String>,
    },
    /// An address in the list of voters has led to this node.
    Itself,
}

/// Reports a link as down, even if its task is cancelled.
struct DownGuard {
    events: mpsc::Sender<LinkEvent>,
    down: Option<LinkEvent>,
}

impl Drop for DownGuard {
    fn drop(&mut self) {
        let Some(down) = self.down.take() else { return };
        match self.events.try_send(down) {
            Ok(()) | Err(TrySendError::Closed(_)) => {}
            Err(TrySendError::Full(down)) => {
                let events = self.events.clone();
                tokio::task::spawn_local(async move { deliver(&events, down).await });
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PushOutcome {
    Fits,
    /// The queue was full.
    OldestDropped {
        is_control: bool,
    },
}

/// The send queue of a link.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outbox(Rc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    queue: RefCell<Queue>,
    ready: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    control: VecDeque<Vec<u8>>,
    other: VecDeque<Vec<u8>>,
    is_closed: bool,
}

impl Outbox {
    /// Queues a message. Control frames are sent first; a full queue drops its oldest frame.
    pub(crate) fn push(&self, message: &Message) -> Result<PushOutcome, EncodeError> {
        let frame = encode_message(message)?;
        let mut queue = self.0.queue.borrow_mut();
        let Queue { control, other, .. } = &mut *queue;
        let is_control = match message.class() {
            Class::Control => true,
            Class::Dispatch | Class::Progress | Class::Bulk => false,
        };
        let (frames, max) =
            if is_control { (control, CONTROL_WAITING_MAX) } else { (other, WAITING_MAX) };
        let mut pushed = PushOutcome::Fits;
        if frames.len() >= max {
            frames.pop_front();
            pushed = PushOutcome::OldestDropped { is_control };
        }
        frames.push_back(frame);
        self.0.ready.notify_one();
        Ok(pushed)
    }

    /// Ends the link once what is queued has been written.
    pub(crate) fn close(&self) {
        self.0.queue.borrow_mut().is_closed = true;
        self.0.ready.notify_one();
    }

    /// The numbers of queued control frames and other frames.
    #[cfg(test)]
    pub(crate) fn waiting(&self) -> (usize, usize) {
        let queue = self.0.queue.borrow();
        (queue.control.len(), queue.other.len())
    }

    /// Whether both are the same link.
    pub(crate) fn is(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }

    /// All queued frames, concatenated; `None` once the outbox is closed and empty.
    async fn next(&self) -> Option<Vec<u8>> {
        loop {
            {
                let mut queue = self.0.queue.borrow_mut();
                let frames = queue.control.len() + queue.other.len();
                if frames > 0 {
                    let Queue { control, other, .. } = &mut *queue;
                    return Some(control.drain(..).chain(other.drain(..)).flatten().collect());
                }
                if queue.is_closed {
                    return None;
                }
            }
            self.0.ready.notified().await;
        }
    }
}

/// Runs a link from its handshake to its end. The dialing end reports to `events`, the accepting
/// end to the role that it selects.
pub(crate) async fn run<S>(
    stream: S,
    end: End<'_>,
    certified: Option<&PeerIdentity>,
    clones: &CloneGuard,
    events: Option<mpsc::Sender<LinkEvent>>,
) -> LinkError
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (mut reader, mut writer) = tokio::io::split(stream);
    let mut frames = Frames { decoder: FrameDecoder::default(), reader: &mut reader };
    let is_dialer = matches!(end, End::Dialer(..));
    let greeting = handshake(&mut frames, &mut writer, end, certified, clones);
    let Greeting { our_role, theirs, picked, process } =
        match tokio::time::timeout(HANDSHAKE, greeting).await {
            Ok(Ok(greeting)) => greeting,
            Ok(Err(error)) => return error,
            Err(_) => return LinkError::Silent,
        };
    let Some(events) = picked.or(events) else { return LinkError::Closed };
    let Hello { node: peer, role, .. } = theirs;
    // In-process links lose nothing, so they need no idle timeout.
    let is_over_network = certified.is_some();
    let has_short_timeout = is_dialer || (role, our_role) == (Role::Manager, Role::Manager);
    let idle_timeout = if has_short_timeout { IDLE_TIMEOUT } else { ACCEPTOR_IDLE_TIMEOUT };
    let outbox = Outbox::default();
    let certificate = certified.map(|certified| certified.fingerprint().to_owned());
    let address = certified.and_then(|certified| certified.address);
    let up = LinkEvent::Up { peer: Box::new(theirs), certificate, address, outbox: outbox.clone() };
    if events.send(up).await.is_err() {
        return LinkError::Closed;
    }
    let down = Some(LinkEvent::Down { peer, outbox: outbox.clone() });
    let mut guard = DownGuard { events: events.clone(), down };
    let reading = async {
        loop {
            // The timeout covers the whole frame, because a partial frame holds memory.
            let body = if is_over_network {
                match tokio::time::timeout(idle_timeout, frames.next()).await {
                    Ok(body) => body,
                    Err(_) => return LinkError::Silent,
                }
            } else {
                frames.next().await
            };
            if let Some(process) = &process {
                process.note_frame();
            }
            if body.as_ref().is_ok_and(Vec::is_empty) {
                continue; // A keepalive.
            }
            let message = match body.map(|body| decode_message(&body)) {
                Ok(Ok(message)) => Box::new(message),
                Ok(Err(error @ DecodeError::Unknown(_))) => {
                    if events.send(LinkEvent::Unknown { from: peer, error }).await.is_err() {
                        return LinkError::Closed;
                    }
                    continue;
                }
                Ok(Err(error)) => return error.into(),
                Err(error) => return error,
            };
            if !message.may_pass(role, our_role) {
                return LinkError::Forbidden { from: role, to: our_role, name: message.name() };
            }
            let event = LinkEvent::Message { from: peer, outbox: outbox.clone(), message };
            if events.send(event).await.is_err() {
                return LinkError::Closed;
            }
        }
    };
    let writing = async {
        // A timeout means that a keepalive is due.
        while let Some(bytes) = tokio::time::timeout(KEEPALIVE, outbox.next())
            .await
            .unwrap_or_else(|_| Some(EMPTY_FRAME.to_vec()))
        {
            if let Err(error) = writer.write_all(&bytes).await {
                return LinkError::Io(error);
            }
            if let Err(error) = writer.flush().await {
                return LinkError::Io(error);
            }
        }
        match writer.shutdown().await {
            Ok(()) => LinkError::Closed,
            Err(error) => LinkError::Io(error),
        }
    };
    let revoked = async {
        match certified {
            Some(certified) => match certified.until_revoked().await {
                Ok(()) => LinkError::Revoked,
                Err(error) => LinkError::Io(error),
            },
            None => std::future::pending().await,
        }
    };
    let error = tokio::select! {
        error = reading => error,
        error = writing => error,
        error = revoked => error,
    };
    drop(process);
    deliver(&events, LinkEvent::Down { peer, outbox }).await;
    guard.down = None;
    error
}

struct Frames<'a, R> {
    decoder: FrameDecoder,
    reader: &'a mut R,
}

impl<R: AsyncRead + Unpin> Frames<'_, R> {
    async fn next(&mut self) -> Result<Vec<u8>, LinkError> {
        loop {
            if let Some(body) = self.decoder.next_frame()? {
                return Ok(body);
            }
            let mut bytes = Vec::with_capacity(READ_BYTES);
            if self.reader.read_buf(&mut bytes).await? == 0 {
                return Err(LinkError::Closed);
            }
            self.decoder.feed(&bytes);
        }
    }

    async fn value<T: DeserializeOwned>(&mut self) -> Result<T, LinkError> {
        Ok(decode_value(&self.next().await?)?)
    }
}

/// The result of a handshake.
struct Greeting {
    our_role: Role,
    theirs: Hello,
    /// The event channel of the role that the accepting end has selected.
    picked: Option<mpsc::Sender<LinkEvent>>,
    process: Option<Rc<LinkedProcess>>,
}

/// The dialing end sends its hello, then the accepting end; then each sends its verdict.
async fn handshake<R, W>(
    frames: &mut Frames<'_, R>,
    writer: &mut W,
    end: End<'_>,
    certified: Option<&PeerIdentity>,
    clones: &CloneGuard,
) -> Result<Greeting, LinkError>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let (ours, theirs, expected, picked) = match end {
        End::Dialer(ours, expected) => {
            let ours = clones.stamped(ours.clone());
            send(writer, &ours).await?;
            (ours, frames.value::<Hello>().await?, expected, None)
        }
        End::Acceptor(pick) => {
            let theirs: Hello = frames.value().await?;
            let Some((ours, events)) = pick(&theirs) else {
                return Err(LinkError::NoRole(theirs.to));
            };
            let ours = clones.stamped(ours);
            send(writer, &ours).await?;
            (ours, theirs, ExpectedPeer::Any, Some(events))
        }
    };

    let verdict = ours.check(&theirs);
    let mut verdict = verdict.and_then(|()| certified.map_or(Ok(()), |is| is.check(&theirs)));
    let mut process = None;
    if verdict.is_ok() {
        verdict = clones.admit(&ours, &theirs).await.map(|admitted| process = admitted);
    }
    let verdict = verdict.and_then(|()| match expected {
        ExpectedPeer::Node(expected) if expected != theirs.node => {
            Err(HelloError::Expected { expected, found: theirs.node })
        }
        ExpectedPeer::AnyBut(own) if own == theirs.node => Err(HelloError::Itself),
        ExpectedPeer::Any | ExpectedPeer::Node(_) | ExpectedPeer::AnyBut(_) => Ok(()),
    });
    let verdict = verdict.and_then(|()| match picked {
        Some(_) => ours.check_caller(&theirs),
        None => Ok(()),
    });
    if let (Err(HelloError::Callback), Some(events)) = (&verdict, &picked) {
        let certificate = certified.map(|certified| certified.fingerprint().to_owned());
        deliver(
            events,
            LinkEvent::DialBackRequested { peer: Box::new(theirs.clone()), certificate },
        )
        .await;
    }

    send(writer, &verdict).await?;
    verdict.map_err(LinkError::Refused)?;
    let verdict: Result<(), HelloError> = frames.value().await?;
    if verdict == Err(HelloError::Cloned) {
        clones.on_refused(&ours, &theirs);
    }
    verdict.map_err(LinkError::RefusedByPeer)?;
    Ok(Greeting { our_role: ours.role, theirs, picked, process })
}

async fn send<W: AsyncWrite + Unpin>(
    writer: &mut W,
    value: &impl serde::Serialize,
) -> Result<(), LinkError> {
    writer.write_all(&encode_frame(value)?).await?;
    Ok(writer.flush().await?)
}

#[cfg(test)]
pub(super) mod tests {
    use hyperscale_model::{DatacenterId, Incarnation};
    use hyperscale_wire::{PROTOCOL_MAX, PROTOCOL_MIN};

    use super::*;

    pub(crate) fn hello(node: u64, role: Role, to: Role) -> Hello {
        Hello {
            cluster: "c".to_owned(),
            environment: "e".to_owned(),
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            node: NodeId(node),
            role,
            to,
            datacenter: DatacenterId::from("eu"),
            incarnation: Incarnation(1),
            address: None,
            ports: Vec::new(),
            process: None,
        }
    }

    #[tokio::test]
    async fn a_link_whose_task_is_cancelled_is_reported_as_down() {
        let (acceptor, mut dialer) = tokio::io::duplex(1 << 16);
        let (to_role, mut events) = mpsc::channel(8);
        let clones = CloneGuard::new(1);
        let pick = |_: &Hello| Some((hello(1, Role::Manager, Role::Gate), to_role.clone()));
        send(&mut dialer, &hello(2, Role::Gate, Role::Manager)).await.unwrap();
        send(&mut dialer, &Ok::<(), HelloError>(())).await.unwrap();

        tokio::select! {
            error = run(acceptor, End::Acceptor(&pick), None, &clones, None) => panic!("ended: {error}"),
            up = events.recv() => assert!(matches!(up, Some(LinkEvent::Up { .. }))),
        }

        assert!(matches!(events.try_recv(), Ok(LinkEvent::Down { peer: NodeId(2), .. })));
    }

    #[tokio::test]
    async fn pro_04_a_link_survives_messages_that_this_version_does_not_know() {
        #[derive(serde::Serialize)]
        enum Later {
            Greeting { words: &'static str },
        }
        let (acceptor, mut dialer) = tokio::io::duplex(1 << 16);
        let (to_role, mut events) = mpsc::channel(8);
        let clones = CloneGuard::new(1);
        let pick = |_: &Hello| Some((hello(1, Role::Manager, Role::Gate), to_role.clone()));
        let known = Message::Drain { node: NodeId(3) };
        let sending = async {
            send(&mut dialer, &hello(2, Role::Gate, Role::Manager)).await.unwrap();
            send(&mut dialer, &Ok::<(), HelloError>(())).await.unwrap();
            send(&mut dialer, &Later::Greeting { words: "hello" }).await.unwrap();
            send(&mut dialer, &known).await.unwrap();
            dialer.write_all(&[0, 0, 0, 1, 0xc1]).await.unwrap(); // Invalid MessagePack.
        };

        let (error, ()) =
            tokio::join!(run(acceptor, End::Acceptor(&pick), None, &clones, None), sending);

        assert!(matches!(events.recv().await, Some(LinkEvent::Up { .. })));
        let skipped = events.recv().await;
        assert!(matches!(skipped, Some(LinkEvent::Unknown { from: NodeId(2), .. })), "{skipped:?}");
        match events.recv().await {
            Some(LinkEvent::Message { message, .. }) => assert_eq!(*message, known),
            other => panic!("the next message is not heard: {other:?}"),
        }
        assert!(matches!(error, LinkError::Decode(DecodeError::Malformed(_))), "{error:?}");
    }
}
