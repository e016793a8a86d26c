//! One address in front of several gates, as a proxy offers it.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex};

use hyperscale_mock_server::MockServer;
use hyperscale_testkit::try_http;

/// Forwards connections to the first gate that is ready. When that gate changes, it first responds
/// with 502 and 503, like a proxy that has not noticed yet.
pub(super) struct Service {
    pub(super) address: String,
    routing: Arc<Mutex<Routing>>,
    _server: MockServer,
}

impl Service {
    pub(super) fn start(gates: Vec<String>) -> Self {
        let routing = Arc::new(Mutex::new(Routing {
            last_gate: gates.first().cloned(),
            gates,
            due_statuses: Vec::new(),
            refusals: 0,
        }));

        let shared = Arc::clone(&routing);
        let server = MockServer::raw(move |client| shared.lock().unwrap().route_client(client));
        Self { address: server.address().to_string(), routing, _server: server }
    }

    pub(super) fn refusals(&self) -> usize {
        self.routing.lock().unwrap().refusals
    }
}

struct Routing {
    gates: Vec<String>,
    last_gate: Option<String>,
    /// The statuses with which the next clients are refused, in reverse order.
    due_statuses: Vec<u16>,
    refusals: usize,
}

impl Routing {
    fn route_client(&mut self, client: TcpStream) -> io::Result<()> {
        let ready = self.gates.iter().find(|gate| {
            try_http(gate, "GET", "/readyz", &[], "").is_ok_and(|(status, _)| status == 200)
        });
        if self.last_gate.as_ref() != ready {
            self.last_gate = ready.cloned();
            self.due_statuses = vec![503, 502];
        }

        let gate = ready.and_then(|gate| TcpStream::connect(gate).ok());
        match (self.due_statuses.pop(), gate) {
            (None, Some(gate)) => {
                pass(client.try_clone()?, gate.try_clone()?);
                pass(gate, client);
            }
            (status, _) => {
                self.refusals += 1;
                refuse(client, status.unwrap_or(503))?;
            }
        }
        Ok(())
    }
}

fn pass(mut from: TcpStream, mut to: TcpStream) {
    std::thread::spawn(move || {
        // Either end may disconnect at any time.
        drop(io::copy(&mut from, &mut to));
        drop(to.shutdown(Shutdown::Both));
    });
}

fn refuse(mut client: TcpStream, status: u16) -> io::Result<usize> {
    let read = client.read(&mut [0; 8_192])?;
    let response = format!("HTTP/1.1 {status} No Gate\r\ncontent-length: 7\r\n\r\nno gate");
    client.write_all(response.as_bytes()).map(|()| read)
}
