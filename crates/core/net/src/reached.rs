//! What the connections of an attempt have reached, for its report.

use std::cell::{Cell, RefCell};

use hyperscale_model::ORIGINS_MAX;

use crate::stream::Origin;

/// The connections that a core has opened, and their servers.
#[derive(Debug, Default)]
pub(crate) struct Reached {
    connections: Cell<u64>,
    /// One more than a report lists, which shows that there are more.
    origins: RefCell<Vec<Origin>>,
    unreported: RefCell<Vec<String>>,
}

impl Reached {
    pub(crate) fn count_connection(&self) {
        self.connections.set(self.connections.get() + 1);
    }

    /// Notes a server. That of a web protocol is named by a URL, and any other by its host and port.
    pub(crate) fn note_origin(&self, origin: &Origin, is_web: bool) {
        let mut origins = self.origins.borrow_mut();
        if origins.len() > ORIGINS_MAX || origins.contains(origin) {
            return;
        }
        origins.push(origin.clone());

        let Origin { is_tls, host, port } = origin;
        let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        self.unreported.borrow_mut().push(match (is_web, is_tls, port) {
            (true, true, 443) => format!("https://{host}"),
            (true, true, _) => format!("https://{host}:{port}"),
            (true, false, 80) => format!("http://{host}"),
            (true, false, _) => format!("http://{host}:{port}"),
            (false, ..) => format!("{host}:{port}"),
        });
    }

    pub(crate) fn take_connections(&self) -> u64 {
        self.connections.take()
    }

    pub(crate) fn take_new_origins(&self) -> Vec<String> {
        self.unreported.take()
    }
}
