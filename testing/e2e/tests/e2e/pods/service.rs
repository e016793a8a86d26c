//! One address in front of several gates, as a proxy offers it.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use hyperscale_testkit::try_http;

/// Forwards connections to the first gate that is ready. When that gate changes, it first responds
/// with 502 and 503, like a proxy that has not noticed yet.
pub(super) struct Service {
    pub(super) address: String,
    refusals: Arc<AtomicUsize>,
    is_over: Arc<AtomicBool>,
}

impl Service {
    pub(super) fn start(gates: Vec<String>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let service = Self { address, refusals: Arc::default(), is_over: Arc::default() };
        let (refusals, is_over) = (Arc::clone(&service.refusals), Arc::clone(&service.is_over));
        std::thread::spawn(move || {
            let is_ready = |gate: &&String| {
                try_http(gate, "GET", "/readyz", &[], "").is_ok_and(|(status, _)| status == 200)
            };
            let (mut last, mut due) = (gates.first(), Vec::new());
            for client in listener.incoming().take_while(|_| !is_over.load(Ordering::Relaxed)) {
                let (client, ready) = (client.unwrap(), gates.iter().find(is_ready));
                if std::mem::replace(&mut last, ready) != ready {
                    due = vec![503, 502];
                }
                let gate = ready.and_then(|gate| TcpStream::connect(gate).ok());
                match (due.pop(), gate) {
                    (None, Some(gate)) => {
                        pass(client.try_clone().unwrap(), gate.try_clone().unwrap());
                        pass(gate, client);
                    }
                    (status, _) => {
                        refusals.fetch_add(1, Ordering::Relaxed);
                        // A client that has left needs no response.
                        drop(refuse(client, status.unwrap_or(503)));
                    }
                }
            }
        });
        service
    }

    pub(super) fn refusals(&self) -> usize {
        self.refusals.load(Ordering::Relaxed)
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        drop(TcpStream::connect(&self.address)); // It wakes the thread.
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
