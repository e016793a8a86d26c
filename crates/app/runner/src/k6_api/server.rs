//! The HTTP server of the API. Connections are polled on the session's own task, because a script
//! cannot leave its thread.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyperscale_api::check_web_origin;
use tokio::net::{TcpListener, TcpStream};

use super::routes;
use super::session::Session;

/// Further clients wait until a connection closes, so that they cannot use up the VUs' descriptors.
const CONNECTIONS_MAX: usize = 128;
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failure to accept, such as a lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn serve(listener: TcpListener, session: &Session<'_>) -> Infallible {
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(()) = connections.next() => {}
            stream = accept(&listener), if connections.len() < CONNECTIONS_MAX => {
                connections.push(serve_connection(stream, session));
            }
        }
    }
}

async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(error) => tracing::warn!(%error, "the REST API cannot accept a connection"),
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}

async fn serve_connection(stream: TcpStream, session: &Session<'_>) {
    // A connection without an address is already closed.
    let Ok(local_address) = stream.local_addr() else { return };
    let service = service_fn(|request: Request<Incoming>| async move {
        Ok::<_, Infallible>(match check_web_origin(request.headers(), local_address.ip()) {
            Ok(()) => Box::pin(routes::respond(session, request)).await,
            Err(foreign) => routes::forbidden(&foreign),
        })
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .title_case_headers(true)
        .serve_connection(TokioIo::new(stream), service);

    if let Err(error) = connection.await {
        tracing::debug!(%error, "a connection to the REST API failed");
    }
}
