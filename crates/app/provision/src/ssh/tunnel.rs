//! Carries several byte streams over the standard input and output of one SSH session.
//!
//! Only the host opens streams. Each stream may have [`WINDOW_CHUNKS`] unacknowledged chunks in each
//! direction. That bounds all buffers, and the tunnel never waits for the reader of one stream. So a
//! paused terminal, which stops the test's log, does not stop the worker's link to its manager.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf,
};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

/// Time without a frame after which an end gives up. It exceeds a worker's execution lease, so an
/// outage that the lease covers does not end the worker.
pub const SILENCE_LIMIT: Duration = Duration::from_secs(15);
/// Idle time after which an end sends a heartbeat. Any other frame has the same effect.
const HEARTBEAT_AFTER: Duration = Duration::from_secs(1);

const CHUNK_BYTES: u16 = 32 << 10;
const WINDOW_CHUNKS: usize = 16;
const STREAMS_MAX: usize = 64;
/// Streams take turns at the outgoing queue. It is short, so that none waits long for the others.
const QUEUED_FRAMES_MAX: usize = 4;

/// What a stream carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Messages between the client and the supervisor.
    Control,
    /// A TLS connection from the worker to its manager.
    Link,
    /// The worker's standard output, which has the test's log.
    Transcript,
    /// The worker's standard error.
    Warnings,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FrameKind {
    Heartbeat,
    Data,
    /// The receiver has passed on one chunk.
    Ack,
    /// Ends both directions of a stream, after the data that precedes it.
    Close,
    Open(Purpose),
}

/// The start of a frame: its kind, its stream, and the length of its payload, in network order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameHeader {
    kind: FrameKind,
    stream: u32,
    length: u16,
}

impl FrameHeader {
    /// Decodes a header, or returns `None` if it is invalid.
    pub fn decode(bytes: [u8; 7]) -> Option<Self> {
        let [kind, stream @ .., length_high, length_low] = bytes;
        let kind = match kind {
            0 => FrameKind::Heartbeat,
            1 => FrameKind::Data,
            2 => FrameKind::Ack,
            3 => FrameKind::Close,
            4 => FrameKind::Open(Purpose::Control),
            5 => FrameKind::Open(Purpose::Link),
            6 => FrameKind::Open(Purpose::Transcript),
            7 => FrameKind::Open(Purpose::Warnings),
            _ => return None,
        };

        let length = u16::from_be_bytes([length_high, length_low]);
        let length_max = if kind == FrameKind::Data { CHUNK_BYTES } else { 0 };
        (length <= length_max).then_some(Self { kind, stream: u32::from_be_bytes(stream), length })
    }

    /// Encodes the header.
    pub fn encode(self) -> Vec<u8> {
        let kind: u8 = match self.kind {
            FrameKind::Heartbeat => 0,
            FrameKind::Data => 1,
            FrameKind::Ack => 2,
            FrameKind::Close => 3,
            FrameKind::Open(Purpose::Control) => 4,
            FrameKind::Open(Purpose::Link) => 5,
            FrameKind::Open(Purpose::Transcript) => 6,
            FrameKind::Open(Purpose::Warnings) => 7,
        };

        let mut bytes = vec![kind];
        bytes.extend(self.stream.to_be_bytes());
        bytes.extend(self.length.to_be_bytes());
        bytes
    }
}

/// The reason why a tunnel has ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum TunnelError {
    #[error("the connection was closed")]
    Closed(#[from] io::Error),
    #[error("no response for {} s", SILENCE_LIMIT.as_secs())]
    Silent,
    #[error("received invalid data; check that no background program writes to the SSH session")]
    Invalid,
}

/// A stream that the other end has opened.
pub(super) struct IncomingStream {
    pub(super) purpose: Purpose,
    pub(super) stream: DuplexStream,
}

/// One end of a tunnel. Data flows only while its [`Driver`] runs.
pub(super) struct Tunnel {
    outgoing: mpsc::Sender<Vec<u8>>,
    routes: Mutex<BTreeMap<u32, Route>>,
    next_stream: AtomicU32,
}

/// Where the incoming frames of one stream go.
struct Route {
    chunks: mpsc::Sender<Vec<u8>>,
    /// One permit for each chunk that this end may still send.
    credit: Arc<Semaphore>,
}

/// Reads and writes the frames of a tunnel. Dropping it ends all streams.
pub(super) struct Driver {
    tunnel: Arc<Tunnel>,
    outgoing: mpsc::Receiver<Vec<u8>>,
    accepted: mpsc::Sender<IncomingStream>,
}

impl Driver {
    /// Returns a driver, and the streams that the other end opens.
    pub(super) fn new() -> (Self, mpsc::Receiver<IncomingStream>) {
        let (to_writer, outgoing) = mpsc::channel(QUEUED_FRAMES_MAX);
        let (accepted, incoming) = mpsc::channel(STREAMS_MAX);
        let tunnel = Tunnel {
            outgoing: to_writer,
            routes: Mutex::default(),
            next_stream: AtomicU32::new(0),
        };
        (Self { tunnel: Arc::new(tunnel), outgoing, accepted }, incoming)
    }

    pub(super) fn tunnel(&self) -> Arc<Tunnel> {
        Arc::clone(&self.tunnel)
    }

    /// Runs until the connection ends.
    pub(super) async fn run(
        mut self,
        reader: impl AsyncRead + Unpin,
        writer: impl AsyncWrite + Unpin,
    ) -> TunnelError {
        let Err(error) = tokio::select! {
            ended = self.tunnel.read_frames(reader, &self.accepted) => ended,
            ended = write_frames(writer, &mut self.outgoing) => ended,
        };
        error
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.tunnel.routes().clear();
    }
}

impl Tunnel {
    /// Opens a stream. Dropping it closes the stream, after its data is delivered.
    pub(super) async fn open(self: &Arc<Self>, purpose: Purpose) -> DuplexStream {
        let id = self.next_stream.fetch_add(1, Ordering::Relaxed);
        let stream = self.add_stream(id);
        self.send(FrameKind::Open(purpose), id, &[]).await;
        stream
    }

    fn routes(&self) -> MutexGuard<'_, BTreeMap<u32, Route>> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn send(&self, kind: FrameKind, stream: u32, payload: &[u8]) {
        // This fails only after the driver has ended, which reports the reason.
        drop(self.outgoing.send(encode_frame(kind, stream, payload)).await);
    }

    async fn read_frames(
        self: &Arc<Self>,
        mut reader: impl AsyncRead + Unpin,
        accepted: &mpsc::Sender<IncomingStream>,
    ) -> Result<Infallible, TunnelError> {
        loop {
            let mut header = [0; 7];
            read_in_time(&mut reader, &mut header).await?;
            let header = FrameHeader::decode(header).ok_or(TunnelError::Invalid)?;

            let mut payload = vec![0; usize::from(header.length)];
            read_in_time(&mut reader, &mut payload).await?;
            self.handle_frame(header, payload, accepted)?;
        }
    }

    /// Frames for an unknown stream are ignored, because they can cross this end's `Close`.
    fn handle_frame(
        self: &Arc<Self>,
        header: FrameHeader,
        payload: Vec<u8>,
        accepted: &mpsc::Sender<IncomingStream>,
    ) -> Result<(), TunnelError> {
        let id = header.stream;
        match header.kind {
            FrameKind::Heartbeat => {}
            FrameKind::Open(purpose) => {
                if self.routes().len() >= STREAMS_MAX {
                    return Err(TunnelError::Invalid);
                }
                let incoming = IncomingStream { purpose, stream: self.add_stream(id) };
                accepted.try_send(incoming).map_err(|_unwanted| TunnelError::Invalid)?;
            }
            FrameKind::Data => {
                if let Some(route) = self.routes().get(&id) {
                    route.chunks.try_send(payload).map_err(|_over_window| TunnelError::Invalid)?;
                }
            }
            FrameKind::Ack => {
                if let Some(route) = self.routes().get(&id) {
                    route.credit.add_permits(1);
                }
            }
            FrameKind::Close => drop(self.routes().remove(&id)),
        }
        Ok(())
    }

    /// Starts the task that moves the data of a stream, and returns the end for its user.
    fn add_stream(self: &Arc<Self>, id: u32) -> DuplexStream {
        let (to_stream, mut chunks) = mpsc::channel(WINDOW_CHUNKS);
        let credit = Arc::new(Semaphore::new(WINDOW_CHUNKS));
        self.routes().insert(id, Route { chunks: to_stream, credit: Arc::clone(&credit) });

        let (ours, theirs) = tokio::io::duplex(CHUNK_BYTES.into());
        let tunnel = Arc::clone(self);
        tokio::spawn(async move {
            let (reader, writer) = tokio::io::split(ours);
            tokio::select! {
                () = tunnel.send_chunks(id, reader, &credit) => {}
                () = tunnel.deliver_chunks(id, writer, &mut chunks) => {}
            }
            tunnel.routes().remove(&id);
            tunnel.send(FrameKind::Close, id, &[]).await;
        });
        theirs
    }

    async fn send_chunks(&self, id: u32, mut reader: ReadHalf<DuplexStream>, credit: &Semaphore) {
        let mut buffer = vec![0; usize::from(CHUNK_BYTES)];
        while let Ok(length @ 1..) = reader.read(&mut buffer).await {
            let Ok(permit) = credit.acquire().await else { return };
            permit.forget();
            self.send(FrameKind::Data, id, &buffer[..length]).await;
        }
    }

    async fn deliver_chunks(
        &self,
        id: u32,
        mut writer: WriteHalf<DuplexStream>,
        chunks: &mut mpsc::Receiver<Vec<u8>>,
    ) {
        while let Some(chunk) = chunks.recv().await {
            // If the user has dropped the stream, `send_chunks` ends it after the last bytes.
            drop(writer.write_all(&chunk).await);
            self.send(FrameKind::Ack, id, &[]).await;
        }
    }
}

/// Connects a stream to a socket until either ends. The nodes at both ends report a broken link.
pub(super) async fn relay_link(mut stream: DuplexStream, mut socket: TcpStream) {
    let relay = async {
        socket.set_nodelay(true)?;
        tokio::io::copy_bidirectional(&mut stream, &mut socket).await
    };
    if let Err(error) = relay.await {
        tracing::debug!(%error, "tunneled link ended");
    }
}

async fn read_in_time(
    reader: &mut (impl AsyncRead + Unpin),
    buffer: &mut [u8],
) -> Result<(), TunnelError> {
    timeout(SILENCE_LIMIT, reader.read_exact(buffer))
        .await
        .map_err(|_late| TunnelError::Silent)??;
    Ok(())
}

async fn write_frames(
    mut writer: impl AsyncWrite + Unpin,
    frames: &mut mpsc::Receiver<Vec<u8>>,
) -> Result<Infallible, TunnelError> {
    loop {
        // The queue never closes, because the driver's own tunnel has a sender.
        let queued = timeout(HEARTBEAT_AFTER, frames.recv()).await.ok().flatten();
        let frame = queued.unwrap_or_else(|| encode_frame(FrameKind::Heartbeat, 0, &[]));
        writer.write_all(&frame).await?;
    }
}

#[expect(clippy::cast_possible_truncation, reason = "a payload is at most one chunk")]
fn encode_frame(kind: FrameKind, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut frame = FrameHeader { kind, stream, length: payload.len() as u16 }.encode();
    frame.extend_from_slice(payload);
    frame
}

#[cfg(test)]
mod tests;
