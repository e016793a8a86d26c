//! A target that records the path of each request. Each login gets a new token.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Instant;

use hyperscale_mock_server::{MockServer, Response};

use crate::{WITHIN, until};

const LOGIN: &str = "/login";

pub struct Recorder {
    pub url: String,
    server: MockServer,
    stall: Arc<Stall>,
}

#[derive(Default)]
struct Stall {
    is_active: Mutex<bool>,
    changed: Condvar,
}

impl Recorder {
    /// Serves until it is dropped.
    pub fn start() -> Self {
        let stall = Arc::<Stall>::default();
        let shared = Arc::clone(&stall);
        let logins = AtomicUsize::new(0);

        let server = MockServer::http(move |request| {
            let body = if request.target == LOGIN {
                let number = logins.fetch_add(1, Ordering::Relaxed) + 1;
                format!("{{\"token\": \"token-{number}\"}}")
            } else {
                "ok".to_owned()
            };

            let is_active = shared.is_active.lock().unwrap();
            drop(shared.changed.wait_while(is_active, |is_active| *is_active).unwrap());
            Response::ok().body(body)
        });
        Self { url: server.url(), server, stall }
    }

    pub fn paths(&self) -> Vec<String> {
        self.requests().into_iter().map(|(_, path)| path).collect()
    }

    /// Each path with the time of its arrival, earliest first.
    pub fn requests(&self) -> Vec<(Instant, String)> {
        let mut requests = self.server.requests();
        requests.sort_by_key(|request| request.arrived);
        requests.iter().map(|request| (request.arrived, request.target.clone())).collect()
    }

    /// The number of paths with a prefix.
    pub fn count(&self, prefix: &str) -> usize {
        self.server.requests().iter().filter(|request| request.target.starts_with(prefix)).count()
    }

    #[track_caller]
    pub fn until_count(&self, prefix: &str, count: usize) {
        until(&format!("{count} × {prefix}"), WITHIN, || {
            (self.count(prefix) >= count).then_some(())
        });
    }

    /// While stalled, it reads requests but does not respond.
    pub fn stall(&self, is_stalled: bool) {
        *self.stall.is_active.lock().unwrap() = is_stalled;
        self.stall.changed.notify_all();
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        // The threads of stalled requests would otherwise never end.
        self.stall(false);
    }
}
