//! The connections that all VUs of a core share, if the test asks for a pool.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use hyperscale_net::Origin;
use hyperscale_protocol::Trace;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::http::connection_set::ConnectionSet;

/// A set with a limited number of connections to each origin.
#[derive(Debug)]
pub(crate) struct Pool {
    pub(crate) connections: Rc<ConnectionSet>,
    pub(super) size: usize,
    /// An HTTP/1.1 request holds a permit of its origin for as long as it has a connection.
    permits: RefCell<Vec<(Rc<Origin>, Arc<Semaphore>)>>,
}

impl Pool {
    pub(crate) fn new(size: u32) -> Self {
        let size = usize::try_from(size).unwrap_or(1).max(1);
        Self { connections: Rc::default(), size, permits: RefCell::default() }
    }

    /// Waits for the right to use an HTTP/1.1 connection. The semaphores are never closed, so the
    /// result is never `None`.
    pub(super) async fn permit(
        &self,
        origin: &Rc<Origin>,
        trace: &Trace,
    ) -> Option<OwnedSemaphorePermit> {
        let permits = self.permits_of(origin);
        // A connection becomes free only when the thread has read its response.
        trace.depends_on_others.set(permits.available_permits() == 0);
        permits.acquire_owned().await.ok()
    }

    fn permits_of(&self, origin: &Rc<Origin>) -> Arc<Semaphore> {
        let mut all = self.permits.borrow_mut();
        if let Some((_, permits)) = all.iter().find(|(known, _)| known == origin) {
            return Arc::clone(permits);
        }

        let permits = Arc::new(Semaphore::new(self.size));
        all.push((Rc::clone(origin), Arc::clone(&permits)));
        permits
    }
}
