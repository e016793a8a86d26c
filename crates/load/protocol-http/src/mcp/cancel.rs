//! Tells the server about calls that the VU has abandoned. In a session, a disconnect does not stop a tool.
//!
//! A timeout drops the future of its call, which cannot send anything after that. A separate task
//! therefore sends the notification, even while the VU pauses.

use std::rc::Rc;
use std::time::Duration;

use futures_util::StreamExt as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::http::session::HttpClient;
use crate::mcp::client::{Client, ServerSession};

/// Maximum number of a VU's notifications that are being sent. As many again can wait.
const NOTIFICATIONS_MAX: usize = 8;
/// The time that the server has to accept a notification.
pub(super) const SEND_TIME_MAX: Duration = Duration::from_secs(5);

/// Sends the cancellations of one VU.
pub(super) struct Canceller {
    queue: mpsc::Sender<Box<Cancellation>>,
    /// Closes when the latest cancellation is finished.
    latest: Option<oneshot::Receiver<()>>,
}

impl Canceller {
    /// Starts the task in advance, because a call can be dropped while the runtime shuts down. The
    /// task ends when the canceller is dropped and its queue is empty.
    pub(super) fn start(http: Rc<HttpClient>) -> Self {
        let (queue, mut receiver) = mpsc::channel::<Box<Cancellation>>(NOTIFICATIONS_MAX);
        tokio::task::spawn_local(async move {
            futures_util::stream::poll_fn(|cx| receiver.poll_recv(cx))
                .for_each_concurrent(NOTIFICATIONS_MAX, |cancellation| (*cancellation).send(&http))
                .await;
        });
        Self { queue, latest: None }
    }

    /// Returns a guard that cancels a request unless it is disarmed.
    pub(super) fn guard<'a>(
        &'a mut self,
        server: &'a ServerSession,
        request_id: u64,
    ) -> CancelGuard<'a> {
        CancelGuard { canceller: self, server, request_id: Some(request_id) }
    }

    pub(super) const fn may_be_sending(&self) -> bool {
        self.latest.is_some()
    }

    /// Waits for the latest cancellation. After `limit`, that continues in the background.
    pub(super) async fn wait(&mut self, limit: Duration) {
        if let Some(latest) = self.latest.take() {
            let _finished_or_late = timeout(limit, latest).await;
        }
    }
}

pub(super) struct CancelGuard<'a> {
    canceller: &'a mut Canceller,
    server: &'a ServerSession,
    request_id: Option<u64>,
}

impl CancelGuard<'_> {
    pub(super) fn disarm(mut self) {
        self.request_id.take();
    }
}

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        let Some(request_id) = self.request_id else { return };

        let (finished, latest) = oneshot::channel();
        let cancellation = Cancellation { server: self.server.clone(), request_id, finished };
        match self.canceller.queue.try_send(Box::new(cancellation)) {
            Ok(()) => self.canceller.latest = Some(latest),
            Err(error) => tracing::debug!(%error, "failed to queue an MCP cancellation"),
        }
    }
}

struct Cancellation {
    server: ServerSession,
    request_id: u64,
    finished: oneshot::Sender<()>,
}

impl Cancellation {
    /// A failure is only logged, because the abandoned call has already been counted.
    async fn send(self, http: &HttpClient) {
        let mut client = Client::default();
        let sending = Box::pin(client.cancel_request(http, &self.server, self.request_id));
        if !matches!(timeout(SEND_TIME_MAX, sending).await, Ok(Ok(()))) {
            tracing::debug!(request_id = self.request_id, "failed to cancel an MCP call");
        }
        drop(self.finished);
    }
}
