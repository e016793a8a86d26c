//! A network link between a worker and its manager, which a test can break.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Condvar, Mutex};

use hyperscale_mock_server::MockServer;

pub struct Link {
    relay: MockServer,
    shared: Arc<Shared>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LinkState {
    #[default]
    Up,
    /// Connections are closed, as by a tunnel that has ended.
    Closed,
    /// Data waits until the link is up again, as in a partition.
    Silent,
}

#[derive(Default)]
struct Shared {
    state: Mutex<LinkState>,
    changed: Condvar,
    connections: Mutex<Vec<TcpStream>>,
}

impl Link {
    pub fn to(server: &str) -> Self {
        let server = server.to_owned();
        let shared = Arc::<Shared>::default();
        let for_relay = Arc::clone(&shared);

        let relay = MockServer::raw(move |client| {
            for_relay.connections.lock().unwrap().push(client.try_clone()?);
            let upstream = TcpStream::connect(&server)?;
            std::thread::scope(|scope| {
                scope.spawn(|| for_relay.forward(&client, &upstream));
                for_relay.forward(&upstream, &client)
            })
        });
        Self { relay, shared }
    }

    pub fn address(&self) -> String {
        self.relay.address().to_string()
    }

    pub fn set(&self, state: LinkState) {
        *self.shared.state.lock().unwrap() = state;
        self.shared.changed.notify_all();

        if state == LinkState::Closed {
            for connection in self.shared.connections.lock().unwrap().drain(..) {
                let _already_closed = connection.shutdown(Shutdown::Both);
            }
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.set(LinkState::Closed);
    }
}

impl Shared {
    fn forward(&self, mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
        to.set_nodelay(true)?;
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            if self.state_after_silence() == LinkState::Closed
                || to.write_all(&buffer[..length]).is_err()
            {
                break;
            }
        }

        self.state_after_silence();
        to.shutdown(Shutdown::Both)
    }

    fn state_after_silence(&self) -> LinkState {
        let state = self.state.lock().unwrap();
        *self.changed.wait_while(state, |state| *state == LinkState::Silent).unwrap()
    }
}
