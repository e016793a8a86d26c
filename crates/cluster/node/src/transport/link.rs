//! Links: a byte stream between two roles, with a handshake followed by frames in both directions.
//!
//! The stream is a TLS socket, or memory within a process. Messages without a link, or that exceed
//! the capacity of a slow link, are dropped; roles repeat messages that are not acknowledged.
//!
//! | State | What happens | Ends when |
//! |---|---|---|
//! | hellos | the dialing end sends its [`Hello`], then the accepting end | both have arrived |
//! | verdicts | each end checks the other, and sends the result | both accept, or one refuses |
//! | up | the role gets [`LinkEvent::Up`], then messages | a [`LinkError`] occurs |
//! | down | the role gets [`LinkEvent::Down`] | |
//!
//! A *clone* is the younger of two running processes with the same gate or manager ID, which
//! happens when a data directory is copied. It must stop, or the node could vote twice. Each hello
//! has a *stamp* (a random token and the uptime of its process), by which `CloneGuard` recognizes a
//! clone.

use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::{NodeId, Role};
use hyperscale_wire::{
    DecodeError, EncodeError, FrameDecoder, FrameError, Hello, HelloError, Message, decode_message,
    decode_value, encode_frame,
};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::time::timeout;

use crate::roles::drive::deliver;
use crate::security::tls::PeerIdentity;
use crate::transport::clones::{CloneGuard, LinkedProcess};
use crate::transport::outbox::Outbox;

/// Size of the buffer for one read from the stream.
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
    /// The connection failed, closed, or fell silent before the link was up.
    #[error(transparent)]
    HandshakeInterrupted(Box<Self>),
    #[error("the peer expects a {0}, which does not run here")]
    NoRole(Role),
    /// What the dialing end sees of [`Self::NoRole`].
    #[error("the peer does not run a {0}")]
    PeerLacksRole(Role),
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
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Idle timeout at the dialing end, and between managers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Idle timeout at the accepting end. It is less urgent, because that end does not redial.
const ACCEPTOR_IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Idle time after which an end sends an empty frame.
const KEEPALIVE: Duration = Duration::from_secs(1);
/// A keepalive: the length prefix of a frame without a body.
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

    /// Whether a working link has ended, so that the dialer may reset its backoff.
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
///
/// A peer may reconnect before its old link is down, so the outbox tells the two links apart.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    /// The handshake has succeeded.
    Up {
        peer: Box<Hello>,
        /// The fingerprint of the peer's certificate; `None` within a process.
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

/// Runs a link from its handshake to its end. The dialing end reports to `events`, the accepting
/// end to the role that it selects.
///
/// `peer_identity` comes from the peer's certificate, and is `None` within a process.
pub(crate) async fn run<S>(
    stream: S,
    end: End<'_>,
    peer_identity: Option<&PeerIdentity>,
    clones: &CloneGuard,
    events: Option<mpsc::Sender<LinkEvent>>,
) -> LinkError
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (mut reader, mut writer) = tokio::io::split(stream);
    let mut frames = Frames { decoder: FrameDecoder::default(), reader: &mut reader };
    let is_dialer = matches!(end, End::Dialer(..));

    let handshake = handshake(&mut frames, &mut writer, end, peer_identity, clones);
    let Established { our_role, theirs, selected_events, process } =
        match timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(established)) => established,
            Ok(Err(error @ (LinkError::Io(_) | LinkError::Closed))) => {
                return LinkError::HandshakeInterrupted(Box::new(error));
            }
            Ok(Err(error)) => return error,
            Err(_) => return LinkError::HandshakeInterrupted(Box::new(LinkError::Silent)),
        };
    let Some(events) = selected_events.or(events) else { return LinkError::Closed };
    let Hello { node: peer, role: peer_role, .. } = theirs;

    // The outbox is the send queue, which the role fills and `write_frames` empties.
    let outbox = Outbox::default();
    let certificate = peer_identity.map(|identity| identity.key_hash().to_owned());
    let address = peer_identity.and_then(|identity| identity.address);
    let up = LinkEvent::Up { peer: Box::new(theirs), certificate, address, outbox: outbox.clone() };
    if events.send(up).await.is_err() {
        return LinkError::Closed;
    }

    let down = Some(LinkEvent::Down { peer, outbox: outbox.clone() });
    let mut guard = DownGuard { events: events.clone(), down };

    // In-process links lose nothing, so they need no idle timeout.
    let is_over_network = peer_identity.is_some();
    let receiver = Receiver {
        peer,
        peer_role,
        our_role,
        idle_timeout: is_over_network.then(|| idle_timeout(is_dialer, our_role, peer_role)),
        process: process.as_deref(),
        outbox: &outbox,
        events: &events,
    };
    let error = tokio::select! {
        error = receiver.read_messages(&mut frames) => error,
        error = write_frames(&mut writer, &outbox) => error,
        error = until_revoked(peer_identity) => error,
    };

    // The role's queue may be full. A restarted peer must not count as a clone during that wait.
    drop(process);
    deliver(&events, LinkEvent::Down { peer, outbox }).await;
    guard.down = None;
    error
}

fn idle_timeout(is_dialer: bool, our_role: Role, peer_role: Role) -> Duration {
    let is_between_managers = our_role == Role::Manager && peer_role == Role::Manager;
    if is_dialer || is_between_managers { IDLE_TIMEOUT } else { ACCEPTOR_IDLE_TIMEOUT }
}

/// The receiving half of an established link.
struct Receiver<'a> {
    peer: NodeId,
    peer_role: Role,
    our_role: Role,
    idle_timeout: Option<Duration>,
    process: Option<&'a LinkedProcess>,
    outbox: &'a Outbox,
    events: &'a mpsc::Sender<LinkEvent>,
}

impl Receiver<'_> {
    /// Passes the peer's messages to the role, and returns the error that ends the link.
    async fn read_messages<R: AsyncRead + Unpin>(&self, frames: &mut Frames<'_, R>) -> LinkError {
        loop {
            if let Err(error) = self.read_frame(frames).await {
                return error;
            }
        }
    }

    async fn read_frame<R: AsyncRead + Unpin>(
        &self,
        frames: &mut Frames<'_, R>,
    ) -> Result<(), LinkError> {
        // The timeout covers the whole frame, because a partial frame holds memory.
        let body = match self.idle_timeout {
            Some(limit) => {
                timeout(limit, frames.next()).await.map_err(|_elapsed| LinkError::Silent)?
            }
            None => frames.next().await,
        };
        if let Some(process) = self.process {
            process.note_frame();
        }

        let body = body?;
        if body.is_empty() {
            return Ok(()); // A keepalive.
        }

        let event = self.decode(body)?;
        self.events.send(event).await.map_err(|_role_ended| LinkError::Closed)
    }

    /// Decodes a frame. A message of another version is skipped, so that releases can be mixed.
    /// A malformed message ends the link, as does one that the peer's role must not send.
    fn decode(&self, body: Vec<u8>) -> Result<LinkEvent, LinkError> {
        let message = match decode_message(&body) {
            Ok(message) => Box::new(message),
            Err(error @ DecodeError::Unknown(_)) => {
                return Ok(LinkEvent::Unknown { from: self.peer, error });
            }
            Err(error) => return Err(error.into()),
        };

        if !message.is_allowed(self.peer_role, self.our_role) {
            return Err(LinkError::Forbidden {
                from: self.peer_role,
                to: self.our_role,
                name: message.name(),
            });
        }
        Ok(LinkEvent::Message { from: self.peer, outbox: self.outbox.clone(), message })
    }
}

/// Writes queued frames, or keepalives while there are none, until the outbox is closed.
async fn write_frames<W: AsyncWrite + Unpin>(writer: &mut W, outbox: &Outbox) -> LinkError {
    loop {
        let bytes = match timeout(KEEPALIVE, outbox.next()).await {
            Ok(Some(frames)) => frames,
            Ok(None) => break,
            Err(_idle) => EMPTY_FRAME.to_vec(),
        };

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
}

/// Waits until the peer's certificate is revoked. Never returns for an in-process link.
async fn until_revoked(peer_identity: Option<&PeerIdentity>) -> LinkError {
    let Some(peer_identity) = peer_identity else { return std::future::pending().await };
    match peer_identity.until_revoked().await {
        Ok(()) => LinkError::Revoked,
        Err(error) => LinkError::Io(error),
    }
}

/// Splits a byte stream into frames.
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

    /// Reads the peer's hello, which can have another shape in another protocol version.
    async fn hello(&mut self) -> Result<Hello, LinkError> {
        let frame = self.next().await?;
        decode_value(&frame).map_err(|error| {
            HelloError::of_unreadable_hello(&frame).map_or_else(|| error.into(), LinkError::Refused)
        })
    }
}

/// The result of a handshake.
struct Established {
    our_role: Role,
    theirs: Hello,
    /// The event channel of the role that the accepting end has selected.
    selected_events: Option<mpsc::Sender<LinkEvent>>,
    /// Lets the check for clones see that the peer's process is still linked.
    process: Option<Rc<LinkedProcess>>,
}

/// The dialing end sends its hello, then the accepting end; then each sends its verdict.
async fn handshake<R, W>(
    frames: &mut Frames<'_, R>,
    writer: &mut W,
    end: End<'_>,
    peer_identity: Option<&PeerIdentity>,
    clones: &CloneGuard,
) -> Result<Established, LinkError>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let hellos = exchange_hellos(frames, writer, end, clones).await?;
    let admitted = admit_peer(&hellos, peer_identity, clones).await;
    let (process, our_verdict) = match admitted {
        Ok(process) => (process, hellos.check_pairing()),
        Err(error) => (None, Err(error)),
    };
    let Hellos { ours, theirs, selected_events, .. } = hellos;

    // Of two peers, the one with the higher ID opens their link. A call from the other one is
    // refused, but gives our role the address to dial.
    if our_verdict == Err(HelloError::Callback)
        && let Some(events) = &selected_events
    {
        let certificate = peer_identity.map(|identity| identity.key_hash().to_owned());
        let request = LinkEvent::DialBackRequested { peer: Box::new(theirs.clone()), certificate };
        deliver(events, request).await;
    }

    // A refusal is sent too, so that the peer can log the reason. A peer that refuses this node
    // may have closed the connection already, and that error must not hide our own reason.
    let sent = send(writer, &our_verdict).await;
    our_verdict.map_err(LinkError::Refused)?;
    sent?;

    let their_verdict: Result<(), HelloError> = frames.value().await?;
    if their_verdict == Err(HelloError::Cloned) {
        // The peer knows an older process with our ID. If the guard trusts that peer, it stops this
        // node.
        clones.on_refused(&ours, &theirs);
    }
    their_verdict.map_err(LinkError::RefusedByPeer)?;

    Ok(Established { our_role: ours.role, theirs, selected_events, process })
}

/// The state of a handshake after both ends have introduced themselves.
struct Hellos {
    ours: Hello,
    theirs: Hello,
    expected: ExpectedPeer,
    /// The event channel of the selected role; `None` at the dialing end.
    selected_events: Option<mpsc::Sender<LinkEvent>>,
}

impl Hellos {
    /// Checks that the dialing end has reached the node that it wanted, and was the one to dial.
    fn check_pairing(&self) -> Result<(), HelloError> {
        let Self { ours, theirs, .. } = self;
        let is_acceptor = self.selected_events.is_some();
        if is_acceptor {
            return ours.check_caller(theirs);
        }

        match self.expected {
            ExpectedPeer::Node(expected) if expected != theirs.node => {
                Err(HelloError::Expected { expected, found: theirs.node })
            }
            ExpectedPeer::AnyBut(own) if own == theirs.node => Err(HelloError::Itself),
            ExpectedPeer::Any | ExpectedPeer::Node(_) | ExpectedPeer::AnyBut(_) => Ok(()),
        }
    }
}

/// Sends and receives the hellos. The accepting end reads first, because the peer's hello names the
/// local role that must respond.
///
/// If that role does not run there, the accepting end closes the stream in an orderly way instead of
/// sending a hello. TLS tells this from a crash or a lost connection, which are I/O errors.
async fn exchange_hellos<R, W>(
    frames: &mut Frames<'_, R>,
    writer: &mut W,
    end: End<'_>,
    clones: &CloneGuard,
) -> Result<Hellos, LinkError>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    match end {
        End::Dialer(ours, expected) => {
            let ours = clones.stamped(ours.clone());
            send(writer, &ours).await?;
            let theirs = match frames.hello().await {
                Err(LinkError::Closed) => return Err(LinkError::PeerLacksRole(ours.to)),
                received => received?,
            };
            Ok(Hellos { ours, theirs, expected, selected_events: None })
        }
        End::Acceptor(select_role) => {
            let theirs = frames.hello().await?;
            let Some((ours, events)) = select_role(&theirs) else {
                writer.shutdown().await?;
                return Err(LinkError::NoRole(theirs.to));
            };

            let ours = clones.stamped(ours);
            send(writer, &ours).await?;
            Ok(Hellos { ours, theirs, expected: ExpectedPeer::Any, selected_events: Some(events) })
        }
    }
}

/// Checks that the peer fits this cluster, matches its certificate, and is not a clone. The check
/// for clones can stop this process, so only an authenticated peer reaches it.
async fn admit_peer(
    Hellos { ours, theirs, .. }: &Hellos,
    peer_identity: Option<&PeerIdentity>,
    clones: &CloneGuard,
) -> Result<Option<Rc<LinkedProcess>>, HelloError> {
    ours.check(theirs)?;
    if let Some(peer_identity) = peer_identity {
        peer_identity.check(theirs)?;
    }
    clones.admit(ours, theirs).await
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
    use crate::transport::cause::ConnectionCause;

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
        let select_role = |_: &Hello| Some((hello(1, Role::Manager, Role::Gate), to_role.clone()));
        send(&mut dialer, &hello(2, Role::Gate, Role::Manager)).await.unwrap();
        send(&mut dialer, &Ok::<(), HelloError>(())).await.unwrap();

        tokio::select! {
            error = run(acceptor, End::Acceptor(&select_role), None, &clones, None) => {
                panic!("ended: {error}")
            }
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
        let select_role = |_: &Hello| Some((hello(1, Role::Manager, Role::Gate), to_role.clone()));
        let known = Message::Drain { node: NodeId(3) };
        let sending = async {
            send(&mut dialer, &hello(2, Role::Gate, Role::Manager)).await.unwrap();
            send(&mut dialer, &Ok::<(), HelloError>(())).await.unwrap();
            send(&mut dialer, &Later::Greeting { words: "hello" }).await.unwrap();
            send(&mut dialer, &known).await.unwrap();
            dialer.write_all(&[0, 0, 0, 1, 0xc1]).await.unwrap(); // Invalid MessagePack.
        };

        let (error, ()) =
            tokio::join!(run(acceptor, End::Acceptor(&select_role), None, &clones, None), sending);

        assert!(matches!(events.recv().await, Some(LinkEvent::Up { .. })));
        let skipped = events.recv().await;
        assert!(matches!(skipped, Some(LinkEvent::Unknown { from: NodeId(2), .. })), "{skipped:?}");
        match events.recv().await {
            Some(LinkEvent::Message { message, .. }) => assert_eq!(*message, known),
            other => panic!("the next message is not heard: {other:?}"),
        }
        assert!(matches!(error, LinkError::Decode(DecodeError::Malformed(_))), "{error:?}");
    }

    /// Runs one end of a link against a peer that sends `theirs`, and hangs up as soon as it has
    /// our hello. Returns the error that this node logs.
    async fn logged_error(ours: &Hello, is_dialer: bool, theirs: &impl serde::Serialize) -> String {
        let (stream, mut peer) = tokio::io::duplex(1 << 16);
        let (to_role, _events) = mpsc::channel(8);
        let clones = CloneGuard::new(1);
        let select_role = |_: &Hello| Some((ours.clone(), to_role.clone()));
        let end = if is_dialer {
            End::Dialer(ours, ExpectedPeer::Any)
        } else {
            End::Acceptor(&select_role)
        };
        let hanging_up = async move {
            let mut bytes = Vec::with_capacity(READ_BYTES);
            if is_dialer {
                peer.read_buf(&mut bytes).await.unwrap();
            }
            send(&mut peer, theirs).await.unwrap();
            if !is_dialer {
                peer.read_buf(&mut bytes).await.unwrap();
            }
        };

        let (error, ()) =
            tokio::join!(run(stream, end, None, &clones, Some(to_role.clone())), hanging_up);

        ConnectionCause::of_link(error).to_string()
    }

    #[tokio::test]
    async fn pro_04_each_end_of_each_link_names_the_upgrade_for_an_earlier_protocol() {
        let links = [
            (Role::Worker, Role::Manager),
            (Role::Manager, Role::Manager),
            (Role::Gate, Role::Manager),
            (Role::Gate, Role::Gate),
        ];
        for (dialer, acceptor) in links {
            for (role, peer_role, is_dialer) in
                [(dialer, acceptor, true), (acceptor, dialer, false)]
            {
                let old = Hello { protocol_min: 3, protocol_max: 3, ..hello(2, peer_role, role) };

                let error = logged_error(&hello(1, role, peer_role), is_dialer, &old).await;

                assert_eq!(
                    error,
                    "no common protocol version: the other node runs an earlier release, which \
                     supports version 3, and this node supports version 5; stop all nodes and \
                     upgrade them together (see docs/clusters/maintenance.md)",
                    "{dialer} dials {acceptor}, and the {role} is new"
                );
            }
        }
    }

    #[tokio::test]
    async fn pro_04_an_unreadable_hello_names_the_upgrade_only_if_it_has_another_protocol() {
        #[derive(serde::Serialize)]
        struct OtherHello {
            protocol_min: u32,
            protocol_max: u32,
            address: &'static str,
        }
        let ours = hello(1, Role::Manager, Role::Manager);

        for (version, expected) in [(1, "upgrade them together"), (PROTOCOL_MAX, "invalid frame")] {
            let theirs =
                OtherHello { protocol_min: version, protocol_max: version, address: "eu-0:7700" };

            for is_dialer in [true, false] {
                let error = logged_error(&ours, is_dialer, &theirs).await;

                assert!(error.contains(expected), "{error}");
            }
        }
    }

    #[tokio::test]
    async fn a_closed_link_was_up_only_if_its_handshake_had_succeeded() {
        for completes_handshake in [true, false] {
            let (dialer, mut acceptor) = tokio::io::duplex(1 << 16);
            let (to_role, _events) = mpsc::channel(8);
            let ours = hello(2, Role::Gate, Role::Manager);
            send(&mut acceptor, &hello(1, Role::Manager, Role::Gate)).await.unwrap();
            if completes_handshake {
                send(&mut acceptor, &Ok::<(), HelloError>(())).await.unwrap();
            }
            acceptor.shutdown().await.unwrap();

            let end = End::Dialer(&ours, ExpectedPeer::Any);
            let error = run(dialer, end, None, &CloneGuard::new(1), Some(to_role)).await;

            assert_eq!(error.to_string(), "the peer closed the connection");
            assert_eq!(error.was_up(), completes_handshake);
        }
    }
}
