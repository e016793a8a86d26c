//! An open connection. A task reads between the steps, so pings and heartbeats are answered, and
//! messages are timestamped on arrival.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Stream, clock};
use hyperscale_protocol::spec::MetricSpec;
use hyperscale_protocol::{Answer, Pump, Shared, VuContext, Watch};
use tokio::io::AsyncWrite as _;
use tokio::sync::Notify;

use crate::websocket::handshake::Handshake;
use crate::websocket::inbox::{Arrival, End, Inbox, LOST};
use hyperscale_protocol::websocket::{self as frames, Deflate, Kind, Message, Reader, Violation};

/// Maximum number of queued pongs, against a server that sends but does not read.
const PONGS_WAITING_MAX: u32 = 100;
/// Capacity that the send buffer retains.
const OUT_BYTES_KEPT: usize = 1 << 10;

/// What the VUs of a core share.
#[derive(Debug)]
pub(crate) struct Core {
    shared: Shared,
    /// Compression needs much memory, so no connection has its own.
    deflate: RefCell<Deflate>,
}

impl Core {
    pub(crate) fn new(shared: &Shared) -> Self {
        Self { shared: shared.clone(), deflate: RefCell::new(Deflate::new()) }
    }
}

/// A protocol on top of WebSocket, which sees each message when it arrives.
pub(crate) trait Layer: std::fmt::Debug {
    fn on_message(&mut self, message: &Message) -> Reaction;

    /// Why the connection is dead although it is open, if it is.
    fn lapse(&self) -> Option<String> {
        None
    }

    /// Whether a server may end the connection with a normal closure.
    fn allows_closure(&self) -> bool {
        true
    }
}

/// What becomes of a message. By default, nothing.
#[derive(Debug, Default)]
pub(crate) struct Reaction {
    /// It counts as a message of the application.
    pub(crate) counts: bool,
    /// Steps can wait for it.
    pub(crate) is_queued: bool,
    /// A text that is sent at once.
    pub(crate) reply: Option<String>,
    /// The reason, if it ends the connection.
    pub(crate) end: Option<String>,
}

impl Reaction {
    pub(crate) const DELIVER: Self = Self { counts: true, is_queued: true, reply: None, end: None };
}

/// A connection, shared by the steps and the reader task.
#[derive(Debug)]
struct Link {
    socket: RefCell<Socket>,
    /// Signals new input, or progress in writing.
    changed: Notify,
}

#[derive(Debug)]
struct Socket {
    stream: Stream,
    reader: Reader,
    inbox: Inbox,
    layer: Option<Rc<RefCell<dyn Layer>>>,
    /// Whether pings and pongs are queued too.
    delivers_pings: bool,
    /// Outgoing frames of both the steps and the reader task, which are never interleaved.
    out: Vec<u8>,
    written: usize,
    /// The number of pongs and heartbeats in `out`.
    pongs: u32,
    /// Wakes the task that reads, which also writes what a step could not.
    waker: Waker,
}

impl Socket {
    fn new(stream: Stream, reader: Reader, layer: Option<Rc<RefCell<dyn Layer>>>) -> Self {
        let (inbox, out, waker) = (Inbox::new(), Vec::new(), Waker::noop().clone());
        Self {
            stream,
            reader,
            inbox,
            layer,
            delivers_pings: false,
            out,
            written: 0,
            pongs: 0,
            waker,
        }
    }

    /// Writes the queued frames; pending if the socket is full.
    fn flush(&mut self) -> Poll<io::Result<()>> {
        let mut cx = Context::from_waker(&self.waker);
        while self.written < self.out.len() {
            let rest = &self.out[self.written..];
            match ready!(Pin::new(&mut self.stream).poll_write(&mut cx, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
        }
        (self.written, self.pongs) = (0, 0);
        self.out.clear();
        // An idle connection keeps no memory for a large message.
        self.out.shrink_to(OUT_BYTES_KEPT);
        Pin::new(&mut self.stream).poll_flush(&mut cx)
    }

    /// Processes received bytes, and returns the end of the connection if they contain it.
    fn receive(&mut self, core: &Core, bytes: &[u8]) -> Option<End> {
        let Self { reader, inbox, out, pongs, layer, delivers_pings, .. } = self;
        let mut end = None;
        let result = reader.take(bytes, &mut core.deflate.borrow_mut(), |message| {
            let mut reply = |kind, data: &[u8]| {
                if *pongs < PONGS_WAITING_MAX || kind == Kind::Close {
                    *pongs += 1;
                    frames::write(out, kind, data, None);
                }
            };
            let data = &message.data;
            match message.kind {
                _ if end.is_some() => {}
                // Echo the server's close code.
                Kind::Close => {
                    end = Some(
                        End::closed(data)
                            .inspect(|_| reply(Kind::Close, &data[..data.len().min(2)])),
                    );
                }
                Kind::Ping | Kind::Pong => {
                    if message.kind == Kind::Ping {
                        reply(Kind::Pong, data);
                    }
                    if *delivers_pings {
                        inbox.add(message);
                    }
                }
                Kind::Text | Kind::Binary => {
                    let of_layer = layer.as_ref().map(|it| it.borrow_mut().on_message(&message));
                    let reaction = of_layer.unwrap_or(Reaction::DELIVER);
                    inbox.received_bytes += data.len();
                    reaction.reply.iter().for_each(|text| reply(Kind::Text, text.as_bytes()));
                    if let Some(why) = reaction.end {
                        reply(Kind::Close, &frames::NORMAL.to_be_bytes());
                        end = Some(Ok(End::lost(why)));
                    }
                    if reaction.counts {
                        inbox.count(data);
                    }
                    if reaction.is_queued {
                        inbox.add(message);
                    }
                }
            }
        });
        let end = end.or_else(|| result.err().map(Err));
        let end = end.map(|end| {
            end.unwrap_or_else(|Violation(code, why)| {
                frames::write(out, Kind::Close, &code.to_be_bytes(), None);
                End { code: LOST, outcome: Outcome::Protocol, why }
            })
        });
        // The reader task writes the rest when the socket has room.
        match self.flush() {
            Poll::Ready(Err(error)) if end.is_none() => Some(End::lost(error)),
            _ => end,
        }
    }

    /// Sends what steps could not, and reads until nothing is there or the connection has ended.
    fn poll(&mut self, core: &Core, cx: &mut Context<'_>) -> Poll<End> {
        if !self.waker.will_wake(cx.waker()) {
            self.waker = cx.waker().clone();
        }
        if let Poll::Ready(Err(error)) = self.flush() {
            return Poll::Ready(End::lost(error));
        }
        loop {
            match ready!(self.stream.poll_read_shared(cx, &core.shared.scratch)) {
                Ok(0) => return Poll::Ready(End::lost("the connection was closed")),
                Ok(read) => {
                    let bytes = core.shared.scratch.borrow();
                    if let Some(end) = self.receive(core, &bytes[..read]) {
                        return Poll::Ready(end);
                    }
                }
                Err(error) => return Poll::Ready(End::lost(error)),
            }
        }
    }
}

impl Link {
    /// Sends a message without waiting. The reader task writes what the socket does not take, and
    /// notices if that fails.
    fn post(&self, kind: Kind, data: &[u8]) {
        let socket = &mut *self.socket.borrow_mut();
        if socket.inbox.end.is_none() && socket.pongs < PONGS_WAITING_MAX {
            socket.pongs += 1;
            frames::write(&mut socket.out, kind, data, None);
            let _noticed_by_the_reader = socket.flush();
        }
    }
}

/// The use of a new connection.
#[derive(Default)]
pub(crate) struct Settings {
    pub(crate) layer: Option<Rc<RefCell<dyn Layer>>>,
    /// Whether pings and pongs are queued as messages.
    pub(crate) delivers_pings: bool,
    /// Whether waiting for a message leaves the others in the queue.
    pub(crate) keeps: bool,
    /// The metrics of its protocol, if that measures deliveries.
    pub(crate) metrics: &'static [MetricSpec],
}

pub(crate) struct Open {
    core: Rc<Core>,
    link: Rc<Link>,
    watch: Watch,
    keeps: bool,
    /// The reader, and the senders of heartbeats.
    tasks: Vec<Pump>,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.finish_watch();
    }
}

impl Open {
    /// Opens a connection, with a task that reads until it ends.
    pub(crate) async fn connect(
        core: &Rc<Core>,
        handshake: &Handshake,
        Settings { layer, delivers_pings, keeps, metrics }: Settings,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Self, Failure> {
        // On the heap: steps that only send or wait need none of it.
        let (stream, reader, rest) = Box::pin(handshake.open(&core.shared, vu, answer)).await?;
        let mut socket = Socket { delivers_pings, ..Socket::new(stream, reader, layer) };
        socket.inbox.listen_for_stamps(metrics, &core.shared.late, answer.trace.step());
        socket.inbox.end = socket.receive(core, &rest);
        let link = Rc::new(Link { socket: RefCell::new(socket), changed: Notify::new() });
        let (read, of_reader) = (Rc::clone(&link), Rc::clone(core));
        let reader = Pump::new(std::future::poll_fn(move |cx| {
            let mut socket = read.socket.borrow_mut();
            let end = match socket.inbox.end {
                Some(_) => return Poll::Ready(()),
                None => socket.poll(&of_reader, cx),
            };
            read.changed.notify_one();
            end.map(|end| socket.inbox.end = Some(end))
        }));
        Ok(Self {
            core: Rc::clone(core),
            link,
            watch: answer.trace.watch(),
            keeps,
            tasks: vec![reader],
        })
    }

    /// Sends a text at an interval, as long as the connection is open.
    pub(super) fn send_every(&mut self, interval: Duration, text: String) {
        let link = Rc::clone(&self.link);
        self.tasks.push(Pump::new(async move {
            while link.socket.borrow().inbox.end.is_none() {
                clock::sleep_until(clock::now() + interval).await;
                link.post(Kind::Text, text.as_bytes());
            }
        }));
    }

    /// The end of the connection, if it has ended or is known to be dead.
    fn end(&self) -> Option<End> {
        let socket = self.link.socket.borrow();
        let lapse = || socket.layer.as_ref()?.borrow().lapse().map(End::lost);
        socket.inbox.end.clone().or_else(lapse)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.end().is_some()
    }

    /// The end of the connection, unless the server has closed it normally. Call it before the
    /// client closes: servers respond to that in many ways.
    fn abnormal_end(&self) -> Option<Failure> {
        let end = self.end()?;
        let socket = self.link.socket.borrow();
        let is_normal = end.code == frames::NORMAL
            && socket.layer.as_ref().is_none_or(|layer| layer.borrow().allows_closure());
        (!is_normal).then(|| Failure::new(end.outcome, end.why))
    }

    /// The failure of a step that finds the connection ended.
    fn noticed(&self, end: End) -> Failure {
        self.watch.turn_off();
        Failure::new(end.outcome, end.why)
    }

    /// Fails if the connection has ended.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.end().map_or(Ok(()), |end| Err(self.noticed(end)))
    }

    /// Takes an abnormal end that has not been counted, for a step that gives the connection up.
    pub(crate) fn take_abnormal_end(&self) -> Option<Failure> {
        self.watch.hand_to_step(|| self.abnormal_end())
    }

    /// Counts an abnormal end that has gone unnoticed for an iteration.
    pub(crate) fn end_iteration(&self) {
        self.watch.end_iteration(|| self.abnormal_end());
    }

    /// Counts an abnormal end, because no step will use the connection again.
    pub(crate) fn finish_watch(&self) {
        self.watch.finish(|| self.abnormal_end());
    }

    /// The next message, or the end after the last one.
    pub(super) fn next(&self) -> Option<Result<Arrival, End>> {
        let inbox = &mut self.link.socket.borrow_mut().inbox;
        inbox.pop().map(Ok).or_else(|| inbox.end.clone().map(Err))
    }

    /// Waits for new input, or for progress in writing.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> {
        self.link.changed.notified()
    }

    /// The number that the next message will have.
    pub(crate) fn next_number(&self) -> u64 {
        self.link.socket.borrow().inbox.next_number
    }

    /// Counts what has arrived since the last step.
    pub(crate) fn count(&self, answer: &mut Answer<'_>) {
        self.link.socket.borrow_mut().inbox.report(answer);
    }

    /// Waits for a wanted message from the number `from` on.
    pub(crate) async fn wait_for(
        &self,
        mut from: u64,
        is_wanted: impl Fn(&Message) -> bool,
        answer: &mut Answer<'_>,
    ) -> Result<Message, Failure> {
        loop {
            // A step that times out has counted what came until then.
            self.count(answer);
            let found =
                self.link.socket.borrow_mut().inbox.take((from, self.keeps), &is_wanted, answer);
            if let Some(Arrival { at, message, .. }) = found {
                answer.reason.clear();
                answer.trace.set_first_byte(Some(at));
                return Ok(message);
            }
            self.check().map_err(|failure| match answer.reason.as_str() {
                "" => failure,
                last => Failure { message: format!("{}; {last}", failure.message), ..failure },
            })?;
            from = self.next_number();
            self.changed().await;
        }
    }

    /// Sends a message without waiting for the socket.
    pub(crate) fn post(&self, kind: Kind, data: &[u8]) {
        self.link.post(kind, data);
    }

    /// Sends a message of a step, and waits until it is written.
    pub(crate) async fn send(
        &self,
        kind: Kind,
        data: &[u8],
        answer: &Answer<'_>,
    ) -> Result<(), Failure> {
        answer.trace.sent(data.len());
        self.link.socket.borrow_mut().inbox.note_sent(data);
        self.write(kind, data).await.map_err(|error| self.noticed(End::lost(error)))
    }

    async fn write(&self, kind: Kind, data: &[u8]) -> io::Result<()> {
        let write = |socket: &mut Socket| {
            let mut deflate = self.core.deflate.borrow_mut();
            let deflate = socket.reader.may_compress.then_some(&mut *deflate);
            frames::write(&mut socket.out, kind, data, deflate);
        };
        write(&mut self.link.socket.borrow_mut());
        loop {
            let flushed = self.link.socket.borrow_mut().flush();
            match flushed {
                Poll::Ready(result) => return result,
                Poll::Pending => self.changed().await,
            }
        }
    }

    /// Sends a close frame with this payload, and waits for that of the server, so that it reads
    /// everything sent before.
    pub(crate) async fn close(&mut self, data: &[u8]) {
        self.finish_watch();
        self.tasks.truncate(1);
        if !self.has_ended() && self.write(Kind::Close, data).await.is_ok() {
            while self.link.socket.borrow().inbox.end.is_none() {
                self.changed().await;
            }
        }
    }

    /// Closes it with the code of a normal closure.
    pub(crate) async fn close_normally(&mut self) {
        self.close(&frames::NORMAL.to_be_bytes()).await;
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
        let mut socket = Socket::new(Stream::Tcp(stream), Reader::default(), None);

        let end = std::future::poll_fn(|cx| socket.poll(&core, cx)).await;

        assert_eq!(end.code, LOST, "{end:?}");
        assert!(socket.out.len() <= 100 * 131, "{} bytes wait", socket.out.len());
        drop(server.finish());
    }
}
