//! Mock servers for protocols whose libraries need an async runtime.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hyperscale_mock_server::MockServer;
use tokio::net::TcpStream;

use super::World;

pub(super) type Http2Request = http::Request<h2::RecvStream>;
pub(super) type Responder = h2::server::SendResponse<bytes::Bytes>;

/// Starts a server that runs `serve` for each connection, on the world's runtime.
pub(super) fn async_server<F>(
    world: &World,
    serve: impl Fn(TcpStream) -> F + Send + Sync + 'static,
) -> MockServer
where
    F: Future<Output = ()> + Send + 'static,
{
    let runtime = world.runtime.handle().clone();
    MockServer::raw(move |stream| {
        stream.set_nonblocking(true)?;
        let _context = runtime.enter();
        runtime.spawn(serve(TcpStream::from_std(stream)?));
        Ok(())
    })
}

/// How an [`Http2Server`] keeps its clients from using a connection. By default, it does not.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Http2Faults {
    /// The server refuses this many streams before it serves any.
    pub(super) refused_streams: u64,
    /// The server closes each connection gracefully after this many streams.
    pub(super) streams_per_connection: Option<u64>,
}

/// An HTTP/2 server without TLS. It uses an independent implementation, the `h2` crate.
pub(super) struct Http2Server {
    server: MockServer,
    stream_count: Arc<AtomicU64>,
}

impl Http2Server {
    /// Starts a server that runs `respond` as a task for each stream that it does not refuse.
    pub(super) fn start<F>(
        world: &World,
        faults: Http2Faults,
        respond: fn(Http2Request, Responder) -> F,
    ) -> Self
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let stream_count = Arc::<AtomicU64>::default();
        let counter = Arc::clone(&stream_count);
        let server = async_server(world, move |stream| {
            serve_http2(stream, faults, Arc::clone(&counter), respond)
        });
        Self { server, stream_count }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.server.address()
    }

    pub(super) fn url(&self) -> String {
        self.server.url()
    }

    pub(super) fn connection_count(&self) -> u64 {
        self.server.connection_count() as u64
    }

    /// The streams of all connections so far, including the refused ones.
    pub(super) fn stream_count(&self) -> u64 {
        self.stream_count.load(Ordering::SeqCst)
    }
}

async fn serve_http2<F>(
    stream: TcpStream,
    faults: Http2Faults,
    stream_count: Arc<AtomicU64>,
    respond: fn(Http2Request, Responder) -> F,
) where
    F: Future<Output: Send> + Send + 'static,
{
    let mut connection = h2::server::handshake(stream).await.unwrap();
    let mut own_streams = 0;

    while let Some(Ok((request, mut responder))) = connection.accept().await {
        own_streams += 1;
        if faults.streams_per_connection == Some(own_streams) {
            connection.graceful_shutdown();
        }

        if stream_count.fetch_add(1, Ordering::SeqCst) < faults.refused_streams {
            responder.send_reset(h2::Reason::REFUSED_STREAM);
        } else {
            tokio::spawn(respond(request, responder));
        }
    }
}
