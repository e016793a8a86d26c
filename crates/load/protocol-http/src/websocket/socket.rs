//! The non-blocking I/O of a connection: buffers outgoing frames, parses incoming frames, and
//! answers pings, heartbeats, and close frames.
//!
//! Each connection has an I/O task that calls [`Socket::poll`]. Steps write directly, and the task
//! finishes any write that would have blocked.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

use hyperscale_model::Outcome;
use hyperscale_net::Stream;
use hyperscale_protocol::Shared;
use hyperscale_protocol::websocket::{self as frames, Deflate, Kind, Message, Reader, Violation};
use tokio::io::AsyncWrite as _;

use crate::liveness::Liveness;
use crate::websocket::inbox::{End, Inbox, LOST};
use crate::websocket::layer::{Layer, Reaction};

/// Maximum number of unsent frames that no step waits for, such as pongs and heartbeats. Without a
/// limit, a server that sends pings but does not read would exhaust the memory.
const BACKGROUND_FRAMES_MAX: u32 = 100;
/// The capacity that an empty send buffer retains.
const IDLE_BUFFER_BYTES: usize = 1 << 10;
/// The payload of a close frame is empty, or begins with a code of this size.
const CLOSE_CODE_BYTES: usize = 2;

/// State that all VUs on one CPU core share.
#[derive(Debug)]
pub(crate) struct Core {
    pub(super) shared: Shared,
    /// Compression needs much memory, so no connection has its own.
    deflate: RefCell<Deflate>,
}

impl Core {
    pub(crate) fn new(shared: &Shared) -> Self {
        Self { shared: shared.clone(), deflate: RefCell::new(Deflate::new()) }
    }
}

#[derive(Debug)]
pub(super) struct Socket {
    /// `None` once the connection has ended.
    stream: Option<Stream>,
    reader: Reader,
    pub(super) inbox: Inbox,
    outbox: Outbox,
    /// The protocol on top of WebSocket, if there is one.
    pub(super) layer: Option<Rc<RefCell<dyn Layer>>>,
    /// Whether pings and pongs are also put in the inbox.
    pub(super) delivers_pings: bool,
    pub(super) liveness: Liveness,
    /// Wakes the I/O task.
    waker: Waker,
}

impl Socket {
    pub(super) fn new(
        stream: Stream,
        reader: Reader,
        layer: Option<Rc<RefCell<dyn Layer>>>,
    ) -> Self {
        Self {
            stream: Some(stream),
            reader,
            inbox: Inbox::new(),
            outbox: Outbox::default(),
            layer,
            delivers_pings: false,
            liveness: Liveness::default(),
            waker: Waker::noop().clone(),
        }
    }

    /// Queues a frame for [`Self::flush`], with compression if that was negotiated.
    pub(super) fn queue(&mut self, core: &Core, kind: Kind, data: &[u8]) {
        let mut deflate = core.deflate.borrow_mut();
        let deflate = self.reader.may_compress.then_some(&mut *deflate);
        frames::write(&mut self.outbox.bytes, kind, data, deflate);
    }

    /// Sends a frame without waiting. The frame is dropped if the connection has ended, or if too
    /// many frames are still unsent.
    pub(super) fn send_in_background(&mut self, kind: Kind, data: &[u8]) {
        if self.inbox.end.is_none() && self.outbox.has_room() {
            self.outbox.push_background(kind, data);
            // The I/O task repeats an incomplete write, and reports its error.
            let _left_to_io_task = self.flush();
        }
    }

    /// Writes the queued frames. If that would block, the I/O task is woken when there is room.
    pub(super) fn flush(&mut self) -> Poll<io::Result<()>> {
        let mut cx = Context::from_waker(&self.waker);
        let stream = self.stream.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        while self.outbox.written < self.outbox.bytes.len() {
            let rest = &self.outbox.bytes[self.outbox.written..];
            match ready!(Pin::new(&mut *stream).poll_write(&mut cx, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.outbox.written += written,
            }
        }

        self.outbox.clear();
        Pin::new(stream).poll_flush(&mut cx)
    }

    /// Processes received bytes, and sends the replies that they require. Returns `None` if the
    /// connection is still open.
    pub(super) fn receive(&mut self, core: &Core, bytes: &[u8]) -> Option<End> {
        self.liveness.note_input();

        let mut dispatcher = Dispatcher {
            inbox: &mut self.inbox,
            outbox: &mut self.outbox,
            layer: self.layer.as_ref(),
            delivers_pings: self.delivers_pings,
            end: None,
        };
        let parsed = self
            .reader
            .take(bytes, &mut core.deflate.borrow_mut(), |message| dispatcher.dispatch(message));
        // Malformed bytes do not matter if an earlier message has ended the connection.
        if let Err(violation) = parsed
            && dispatcher.end.is_none()
        {
            dispatcher.on_violation(violation);
        }

        let end = dispatcher.end;
        match self.flush() {
            Poll::Ready(Err(error)) if end.is_none() => Some(End::lost(error)),
            _ => end,
        }
    }

    /// Writes and reads as much as possible. Becomes ready when the connection ends.
    pub(super) fn poll(&mut self, core: &Core, cx: &mut Context<'_>) -> Poll<End> {
        if !self.waker.will_wake(cx.waker()) {
            self.waker = cx.waker().clone();
        }
        if let Poll::Ready(Err(error)) = self.flush() {
            return Poll::Ready(End::lost(error));
        }

        while let Some(stream) = &mut self.stream {
            match ready!(stream.poll_read_shared(cx, &core.shared.scratch)) {
                Ok(0) => break,
                Ok(read) => {
                    self.inbox.arrived_at = stream.arrived_at();
                    let bytes = core.shared.scratch.borrow();
                    if let Some(end) = self.receive(core, &bytes[..read]) {
                        return Poll::Ready(end);
                    }
                }
                Err(error) => return Poll::Ready(End::lost(error)),
            }
        }
        Poll::Ready(End::lost("the connection was closed"))
    }

    /// Records the end of the connection, and closes it. Steps can still take its messages.
    pub(super) fn end(&mut self, end: End) {
        self.inbox.end = Some(end);
        self.stream = None;
    }
}

/// The outgoing frames of both the steps and the I/O task. Sharing one buffer ensures that the
/// bytes of two frames are never interleaved.
#[derive(Debug, Default)]
struct Outbox {
    bytes: Vec<u8>,
    /// The length of the prefix of `bytes` that has been sent.
    written: usize,
    /// The number of frames in `bytes` that no step waits for.
    background_frames: u32,
}

impl Outbox {
    const fn has_room(&self) -> bool {
        self.background_frames < BACKGROUND_FRAMES_MAX
    }

    fn push_background(&mut self, kind: Kind, data: &[u8]) {
        self.background_frames += 1;
        frames::write(&mut self.bytes, kind, data, None);
    }

    /// Queues an automatic reply if there is room. A close frame is never dropped.
    fn reply(&mut self, kind: Kind, data: &[u8]) {
        if self.has_room() || kind == Kind::Close {
            self.push_background(kind, data);
        }
    }

    fn clear(&mut self) {
        self.written = 0;
        self.background_frames = 0;
        self.bytes.clear();
        // An idle connection must not hold on to the memory of one large message.
        self.bytes.shrink_to(IDLE_BUFFER_BYTES);
    }
}

/// Handles the messages from one read.
struct Dispatcher<'a> {
    inbox: &'a mut Inbox,
    outbox: &'a mut Outbox,
    layer: Option<&'a Rc<RefCell<dyn Layer>>>,
    delivers_pings: bool,
    /// Set by the message that ends the connection. Later messages are ignored.
    end: Option<End>,
}

impl Dispatcher<'_> {
    fn dispatch(&mut self, message: Message) {
        if self.end.is_some() {
            return;
        }

        match message.kind {
            Kind::Text | Kind::Binary => self.on_data(message),
            Kind::Close => self.on_close(&message.data),
            Kind::Ping | Kind::Pong => {
                if message.kind == Kind::Ping {
                    self.outbox.reply(Kind::Pong, &message.data);
                }
                if self.delivers_pings {
                    self.inbox.push(message);
                }
            }
        }
    }

    fn on_data(&mut self, message: Message) {
        let reaction = match self.layer {
            Some(layer) => layer.borrow_mut().on_message(&message),
            None => Reaction::DELIVER,
        };

        if let Some(text) = &reaction.reply {
            self.outbox.reply(Kind::Text, text.as_bytes());
        }
        if let Some(reason) = reaction.close_reason {
            self.outbox.reply(Kind::Close, &frames::NORMAL.to_be_bytes());
            self.end = Some(End::lost(reason));
        }

        self.inbox.received_bytes += message.data.len();
        if reaction.is_counted {
            self.inbox.count(&message.data);
        }
        if reaction.is_queued {
            self.inbox.push(message);
        }
    }

    /// Answers the server's close frame by echoing its code.
    fn on_close(&mut self, payload: &[u8]) {
        match End::closed(payload) {
            Ok(end) => {
                self.outbox.reply(Kind::Close, &payload[..payload.len().min(CLOSE_CODE_BYTES)]);
                self.end = Some(end);
            }
            Err(violation) => self.on_violation(violation),
        }
    }

    /// Closes the connection with a code that tells the server which rule it has broken.
    fn on_violation(&mut self, Violation(code, reason): Violation) {
        self.outbox.reply(Kind::Close, &code.to_be_bytes());
        self.end = Some(End { code: LOST, outcome: Outcome::Protocol, reason });
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use hyperscale_mock_server::SingleConnection;
    use hyperscale_net::{Dialer, SCRATCH_BYTES, Targets};
    use hyperscale_plan::{NetSettings, Secrets};
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn a_server_that_pings_and_does_not_read_takes_no_memory() {
        let server = SingleConnection::start(|mut stream| {
            let ping = [&[0x89, 125][..], &[b'p'; 125]].concat().repeat(1_000);
            (0..400).try_for_each(|_| stream.write_all(&ping))?;
            stream.shutdown(std::net::Shutdown::Write)?;
            Ok(stream)
        });
        let stream = TcpStream::connect(server.address()).await.unwrap();
        let settings = NetSettings::default();
        let dialer = Dialer::new(
            "test".into(),
            &settings,
            &Secrets::default(),
            &Rc::new(Targets::default()),
        );
        let scratch = Rc::new(RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice()));
        let core = Core::new(&Shared {
            run: 0,
            dialer: Rc::new(dialer),
            scratch,
            late: Default::default(),
        });
        let mut socket = Socket::new(Stream::Tcp(stream.into()), Reader::default(), None);

        let end = std::future::poll_fn(|cx| socket.poll(&core, cx)).await;

        assert_eq!(end.code, LOST, "{end:?}");
        let unsent = socket.outbox.bytes.len();
        assert!(unsent <= 100 * 131, "{unsent} bytes wait");
        drop(server.finish());
    }
}
