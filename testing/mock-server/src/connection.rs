//! Building blocks for tests that script raw connections.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use crate::MockServer;

/// Turns a client that never connects into a failure, and leaves enough time for a busy machine.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(60);

/// A server that runs a script on one connection, and closes any further connections at once.
#[must_use = "the server stops when it is dropped"]
pub struct SingleConnection<T> {
    server: MockServer,
    result: mpsc::Receiver<io::Result<T>>,
}

impl<T: Send + 'static> SingleConnection<T> {
    /// Starts the server. A script can return its stream to keep the connection open.
    pub fn start(script: impl FnOnce(TcpStream) -> io::Result<T> + Send + 'static) -> Self {
        let (sender, result) = mpsc::sync_channel(1);
        let pending = Mutex::new(Some((script, sender)));

        let server = MockServer::raw(move |stream| {
            let Some((script, sender)) = pending.lock().unwrap().take() else { return Ok(()) };
            // Sending fails only if the test has dropped the server and needs no result.
            drop(sender.send(script(stream)));
            Ok(())
        });
        Self { server, result }
    }

    /// The address on which the server listens.
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// The server's `http://` URL, without a trailing slash.
    pub fn url(&self) -> String {
        self.server.url()
    }

    /// Blocks until the script ends, and returns its result. Panics if the script fails.
    #[track_caller]
    pub fn finish(self) -> T {
        let result = self.result.recv_timeout(SCRIPT_TIMEOUT);
        result.expect("the server's script did not finish").expect("the server's script failed")
    }
}

/// Reads and ignores everything until the client closes the connection.
///
/// # Errors
///
/// If the connection breaks.
pub fn discard_input(mut stream: &TcpStream) -> io::Result<()> {
    io::copy(&mut stream, &mut io::sink()).map(drop)
}

/// Copies bytes in both directions, as a proxy does, until the server closes its connection.
///
/// # Errors
///
/// If a connection breaks while the server's bytes are being copied.
pub fn relay(mut client: &TcpStream, mut server: &TcpStream) -> io::Result<()> {
    let mut from_client = client.try_clone()?;
    let mut to_server = server.try_clone()?;
    std::thread::spawn(move || {
        // The server must also see the end of a client that has reset its connection.
        let copied = io::copy(&mut from_client, &mut to_server);
        to_server.shutdown(Shutdown::Write).and(copied)
    });

    io::copy(&mut server, &mut client)?;
    client.shutdown(Shutdown::Write)
}
