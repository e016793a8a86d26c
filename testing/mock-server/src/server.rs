//! The listener and the threads that serve its connections.

use std::io::ErrorKind::{ConnectionAborted, ConnectionReset};
use std::io::{self, BufReader};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::{Request, Response, discard_input};

/// The connection that stops the listener can time out while the backlog is full.
const STOP_ATTEMPTS: usize = 10;
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// A server on a free loopback port. Dropping it closes the port and its HTTP connections.
///
/// An I/O error ends only its own connection, because tests often interrupt or kill their clients.
#[must_use = "the server stops when it is dropped"]
pub struct MockServer {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
    acceptor: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct State {
    requests: Vec<Arc<Request>>,
    connection_count: usize,
    /// These references are weak so that a connection closes as soon as its thread ends.
    http_connections: Vec<Weak<TcpStream>>,
    /// The client address of the connection that tells the listener to stop.
    stop_signal: Option<SocketAddr>,
    is_dropped: bool,
}

impl MockServer {
    /// Starts an HTTP/1.1 server, which records each request before it calls `respond`.
    pub fn http(respond: impl Fn(&Request) -> Response + Send + Sync + 'static) -> Self {
        let state = Arc::<Mutex<State>>::default();
        Self::start(Arc::clone(&state), move |stream| serve_http(stream, &state, &respond))
    }

    /// Starts a server that calls `serve` for each connection, and records no requests.
    ///
    /// The handler owns the only handle of the socket, so it alone decides when to close or reset
    /// the connection, even after the server is dropped.
    pub fn raw(serve: impl Fn(TcpStream) -> io::Result<()> + Send + Sync + 'static) -> Self {
        Self::start(Arc::default(), serve)
    }

    /// Starts a server that accepts connections of any protocol and never sends anything.
    pub fn silent() -> Self {
        Self::raw(|stream| discard_input(&stream))
    }

    fn start(
        state: Arc<Mutex<State>>,
        serve: impl Fn(TcpStream) -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        let listener =
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("no loopback port is free");
        let address = listener.local_addr().unwrap();

        let shared = Arc::clone(&state);
        let serve: Arc<Handler> = Arc::new(serve);
        let acceptor = thread::spawn(move || accept_connections(&listener, &shared, &serve));
        Self { address, state, acceptor: Some(acceptor) }
    }

    /// The address on which the server listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The server's `http://` URL, without a trailing slash.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The HTTP requests so far, in the order in which they were recorded.
    pub fn requests(&self) -> Vec<Arc<Request>> {
        self.state.lock().unwrap().requests.clone()
    }

    /// The number of connections that the server has accepted so far.
    pub fn connection_count(&self) -> usize {
        self.state.lock().unwrap().connection_count
    }

    /// Closes the port. Clients that have already connected are still served.
    pub fn stop_accepting(&mut self) {
        let Some(acceptor) = self.acceptor.take() else { return };

        let signal = (0..STOP_ATTEMPTS).find_map(|_| self.send_stop_signal().ok());
        let has_stopped = signal.is_some() && acceptor.join().is_ok();
        assert!(has_stopped || thread::panicking(), "the listener on {} failed", self.address);
    }

    /// Wakes the listener with a connection, which queues behind those of all earlier clients.
    fn send_stop_signal(&self) -> io::Result<TcpStream> {
        // The lock keeps the listener from looking at this connection before its address is known.
        let mut state = self.state.lock().unwrap();
        let signal = TcpStream::connect_timeout(&self.address, STOP_TIMEOUT)?;
        state.stop_signal = Some(signal.local_addr()?);
        Ok(signal)
    }
}

impl Drop for MockServer {
    fn drop(&mut self) {
        self.stop_accepting();

        let mut state = self.state.lock().unwrap();
        state.is_dropped = true;
        for stream in state.http_connections.iter().filter_map(Weak::upgrade) {
            // This fails only if the client has already disconnected.
            drop(stream.shutdown(Shutdown::Both));
        }
    }
}

type Handler = dyn Fn(TcpStream) -> io::Result<()> + Send + Sync;

fn accept_connections(listener: &TcpListener, state: &Mutex<State>, serve: &Arc<Handler>) {
    loop {
        let (stream, client) = match listener.accept() {
            // The client has left the backlog, which Windows reports as a reset.
            Err(error) if matches!(error.kind(), ConnectionAborted | ConnectionReset) => continue,
            accepted => accepted.expect("the mock server cannot accept a connection"),
        };

        let mut state = state.lock().unwrap();
        if state.stop_signal == Some(client) {
            return;
        }
        state.connection_count += 1;
        drop(state);

        let serve = Arc::clone(serve);
        thread::spawn(move || {
            stream.set_nodelay(true)?;
            serve(stream)
        });
    }
}

fn serve_http(
    stream: TcpStream,
    state: &Mutex<State>,
    respond: &dyn Fn(&Request) -> Response,
) -> io::Result<()> {
    let stream = Arc::new(stream);
    {
        let mut state = state.lock().unwrap();
        if state.is_dropped {
            return Ok(());
        }
        state.http_connections.push(Arc::downgrade(&stream));
    }

    let mut reader = BufReader::new(&*stream);
    let mut reuses_connection = false;
    while let Some(mut request) = Request::read_head(&mut reader)? {
        request.read_body(&mut reader)?;

        let mut state = state.lock().unwrap();
        let request =
            Arc::new(Request { index: state.requests.len(), reuses_connection, ..request });
        state.requests.push(Arc::clone(&request));
        drop(state);

        if respond(&request).send(&stream)?.is_break() {
            break;
        }
        reuses_connection = true;
    }
    Ok(())
}
