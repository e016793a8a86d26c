//! Finds the connection for a call. gRPC uses the same [`ConnectionSet`] as HTTP requests do, so a
//! load balancer sees the same number of clients.

use std::rc::Rc;

use hyperscale_net::Failure;
use hyperscale_protocol::{Answer, Shared};
use tokio::sync::Mutex;

use crate::grpc::channel::Server;
use crate::grpc::reflected::ReflectedSchemas;
use crate::http::connection_set::ConnectionSet;
use crate::http2::Connection;

/// State that all VUs on one CPU core share.
pub(crate) struct Core {
    shared: Shared,
    pub(super) reflected: Mutex<ReflectedSchemas>,
}

impl Core {
    pub(super) fn new(shared: &Shared) -> Self {
        Self { shared: shared.clone(), reflected: Mutex::default() }
    }
}

/// All that a VU needs to reach servers.
pub(super) struct Client {
    pub(super) core: Rc<Core>,
    /// The set that the VU had at its latest call.
    pub(super) connections: Rc<ConnectionSet>,
}

impl Client {
    /// Returns a connection with room for another call, and opens one if all are full.
    pub(super) async fn connection(
        &self,
        server: &Rc<Server>,
        answer: &Answer<'_>,
    ) -> Result<Rc<Connection>, Failure> {
        let channel = self.connections.grpc.to(server);
        if let Some(connection) = channel.least_loaded() {
            return Ok(connection);
        }

        let connection = Box::pin(channel.open(&self.core.shared, server, answer)).await?;
        self.connections.sweep_from_now();
        Ok(connection)
    }

    /// Makes the next call to a server open a new connection.
    pub(super) fn disconnect(&self, server: &Server) {
        self.connections.grpc.disconnect(server);
    }
}
