//! HTTP/1.1 connection pools that the VUs of a core share.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use hyperscale_net::Origin;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::http::connection::Connection;
use crate::http::settings::Connections;

/// A pool for each origin; none if VUs have their own connections.
#[derive(Debug)]
pub(crate) struct Pools {
    size: Option<usize>,
    /// By host, port, and whether TLS is used.
    pools: RefCell<BTreeMap<(String, u16, bool), Rc<Pool>>>,
}

#[derive(Debug)]
struct Pool {
    idle: RefCell<Vec<Connection>>,
    permits: Arc<Semaphore>,
}

/// The right to use a connection of a pool.
#[derive(Debug)]
pub(crate) struct Permit {
    pool: Rc<Pool>,
    _permit: OwnedSemaphorePermit,
}

impl Pools {
    pub(crate) fn new(connections: Connections) -> Self {
        let size = match connections {
            Connections::PerVu => None,
            Connections::Pool { size } => Some(usize::try_from(size).unwrap_or(1).max(1)),
        };
        Self { size, pools: RefCell::default() }
    }

    /// Waits for the right to use a connection; `None` if nothing is shared.
    pub(crate) async fn permit(&self, origin: &Origin) -> Option<Permit> {
        let size = self.size?;
        let key = (origin.host.clone(), origin.port, origin.is_tls);
        let pool = {
            let mut pools = self.pools.borrow_mut();
            let pool = pools.entry(key).or_insert_with(|| {
                Rc::new(Pool { idle: RefCell::default(), permits: Arc::new(Semaphore::new(size)) })
            });
            Rc::clone(pool)
        };
        // The semaphore is never closed.
        let permit = Arc::clone(&pool.permits).acquire_owned().await.ok()?;
        Some(Permit { pool, _permit: permit })
    }
}

impl Permit {
    /// An idle connection, if there is one.
    pub(crate) fn take_idle(&self) -> Option<Connection> {
        self.pool.idle.borrow_mut().pop()
    }

    /// Returns a connection to the pool, if it is reusable.
    pub(crate) fn put_back(&self, connection: Connection) {
        if connection.is_reusable() {
            self.pool.idle.borrow_mut().push(connection);
        }
    }
}
