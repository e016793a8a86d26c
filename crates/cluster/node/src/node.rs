//! The handle with which a program starts, observes, and stops the thread of a node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};

use tokio::sync::{mpsc, watch};
use tokio::task::LocalSet;

use crate::config::NodeConfig;
use crate::error::{NodeError, chain, io_error};
use crate::roles::gate::handle::GateHandle;
use crate::startup::Roles;
use crate::supervisor::{self, LeaveMode, ROLE_QUEUE_CAPACITY};
use crate::telemetry::observe::Observer;

const LEAVE_REQUESTS_MAX: usize = 8;

/// A running node. Dropping the handle stops the node at once.
#[derive(Debug)]
pub struct Node {
    gate: Option<GateHandle>,
    observer: Arc<Observer>,
    leave_requests: mpsc::Sender<LeaveMode>,
    listening: Option<SocketAddr>,
    thread: Option<JoinHandle<Result<(), NodeError>>>,
    has_left: watch::Receiver<bool>,
}

/// What the node's thread reports once its roles are open.
struct Started {
    listening: Option<SocketAddr>,
    gate: Option<GateHandle>,
}

impl Node {
    /// Starts the roles of a node.
    ///
    /// # Errors
    ///
    /// If the data directory, the address, a thread, or a ledger is unusable.
    pub fn start(config: NodeConfig) -> Result<Self, NodeError> {
        let observer = Observer::start();
        let (leave_requests, leave_receiver) = mpsc::channel(LEAVE_REQUESTS_MAX);
        let (started_sender, started) = sync_channel(1);
        let (has_left_sender, has_left) = watch::channel(false);

        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(io_error("cannot start the node's runtime"))?;
        let thread_observer = Arc::clone(&observer);
        let thread = Builder::new()
            .name("node".to_owned())
            .spawn(move || {
                let roles = open_and_run(config, thread_observer, started_sender, leave_receiver);
                let result = LocalSet::new().block_on(&runtime, roles);
                has_left_sender.send_replace(true);
                result
            })
            .map_err(io_error("cannot start the node's thread"))?;

        let Started { listening, gate } =
            started.recv().map_err(|_thread_ended| NodeError::Stopped)??;
        Ok(Self { gate, observer, leave_requests, listening, thread: Some(thread), has_left })
    }

    /// The handle for requests to this node's gate, or `None` if the node has no gate.
    #[must_use]
    pub fn gate(&self) -> Option<GateHandle> {
        self.gate.clone()
    }

    /// The metrics and health of this process.
    #[must_use]
    pub const fn observer(&self) -> &Arc<Observer> {
        &self.observer
    }

    /// The bound address of the listener for links, if there is one.
    #[must_use]
    pub const fn listening(&self) -> Option<SocketAddr> {
        self.listening
    }

    /// Waits until all roles have ended, normally or with an error.
    pub async fn wait_until_left(&self) {
        let mut has_left = self.has_left.clone();
        // A dropped sender means that the thread has ended.
        drop(has_left.wait_for(|has_left| *has_left).await);
    }

    /// Rejects new work, finishes running work within the drain limit, and then leaves. Use
    /// [`Self::wait_until_left`] to wait for the end.
    pub fn drain(&self) {
        self.observer.reports().note_draining();
        self.request_leave(LeaveMode::Drain);
    }

    /// Shortens a drain: the worker interrupts its load, and leaves once it has reported that load.
    pub fn shorten_drain(&self) {
        self.request_leave(LeaveMode::ShortenDrain);
    }

    /// Stops the node and waits until it has left.
    ///
    /// # Errors
    ///
    /// The error with which the node failed earlier, if any.
    pub fn stop(mut self) -> Result<(), NodeError> {
        self.stop_and_join()
    }

    fn request_leave(&self, mode: LeaveMode) {
        if self.leave_requests.try_send(mode).is_err() {
            tracing::debug!("node already stopped");
        }
    }

    fn stop_and_join(&mut self) -> Result<(), NodeError> {
        self.request_leave(LeaveMode::Now);
        match self.thread.take().map(JoinHandle::join) {
            Some(Ok(result)) => result,
            Some(Err(_)) => {
                Err(NodeError::Config("the node's thread panicked; see the log".to_owned()))
            }
            None => Ok(()),
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Err(error) = self.stop_and_join() {
            tracing::error!(error = chain(&error), "node failed");
        }
    }
}

/// The main function of the node's thread. An error during startup goes to `started`, so that
/// [`Node::start`] returns it. Only later errors are the result of the thread.
async fn open_and_run(
    config: NodeConfig,
    observer: Arc<Observer>,
    started: SyncSender<Result<Started, NodeError>>,
    leave_requests: mpsc::Receiver<LeaveMode>,
) -> Result<(), NodeError> {
    let report_start = |outcome| {
        let sent = started.send(outcome);
        debug_assert!(sent.is_ok(), "the starting thread waits for this message");
    };

    let (to_gate, gate_commands) = mpsc::channel(ROLE_QUEUE_CAPACITY);
    let roles = match Roles::open(config, observer, to_gate.clone()).await {
        Ok(roles) => roles,
        Err(error) => {
            report_start(Err(error));
            return Ok(());
        }
    };

    report_start(Ok(Started { listening: roles.listening(), gate: roles.gate_handle() }));
    Box::pin(supervisor::run(roles, gate_commands, to_gate, leave_requests)).await
}
