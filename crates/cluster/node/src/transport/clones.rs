//! Keeps two processes from acting as one gate or manager.
//!
//! These roles vote, so they cannot take a new ID as a cloned worker does. Their directories may
//! also move to another machine, so a copy can only be recognized while the original runs. The rule
//! is the same at every node: of two running processes with one ID, the younger one is refused, and
//! stops. The check is part of the handshake, so no role receives a message from that process.
//!
//! The younger process is called a *clone*. To tell processes apart, each handshake message (hello)
//! has a *stamp*: the uptime of the process, and a random token that it draws at its start.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use hyperscale_model::{NodeId, Role};
use hyperscale_wire::{Hello, HelloError, ProcessStamp};
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep};

use crate::error::NodeError;

/// A link without a frame for this long has missed two keepalives, so its peer has probably died.
const SILENT_AFTER: Duration = Duration::from_millis(2_500);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of polls for which the older process must stay audible. They take longer than
/// `SILENT_AFTER`, because the last frames of a dead process may still be on their way.
const POLLS: u32 = 70;
/// A node of another role can stop this process only while it is this young. A compromised manager
/// could otherwise stop all gates.
const STARTUP: Duration = Duration::from_secs(60);

/// The process at the other end of an open link. The link owns this value, so it ends with the
/// link.
#[derive(Debug)]
pub(crate) struct LinkedProcess {
    node: NodeId,
    role: Role,
    stamp: ProcessStamp,
    linked_at: Instant,
    heard_at: Cell<Instant>,
}

impl LinkedProcess {
    /// Records that the process has sent a frame.
    pub(crate) fn note_frame(&self) {
        self.heard_at.set(Instant::now());
    }

    /// The stamp of the handshake, with the uptime that the process has by now.
    fn current_stamp(&self) -> ProcessStamp {
        let uptime = self.stamp.uptime.saturating_add(self.linked_at.elapsed());
        ProcessStamp { uptime, ..self.stamp }
    }
}

/// Checks the handshakes of all links of this process.
#[derive(Debug)]
pub(crate) struct CloneGuard {
    token: u64,
    started: Instant,
    linked: RefCell<Vec<Weak<LinkedProcess>>>,
    /// The role of this process that has turned out to be a clone.
    cloned: SetOnce<(Role, NodeId)>,
}

impl CloneGuard {
    /// `token` must be random.
    pub(crate) fn new(token: u64) -> Self {
        Self { token, started: Instant::now(), linked: RefCell::default(), cloned: SetOnce::new() }
    }

    /// Adds the stamp of this process to a hello that is about to be sent.
    pub(crate) fn stamped(&self, hello: Hello) -> Hello {
        let stamp = ProcessStamp { token: self.token, uptime: self.started.elapsed() };
        Hello { process: Some(stamp), ..hello }
    }

    /// Refuses an authenticated peer if it is a clone, or if this process is a clone of the peer.
    ///
    /// The link must keep the returned value while it is open. Workers and peers without a process
    /// stamp are not tracked, and yield `None`.
    pub(crate) async fn admit(
        &self,
        ours: &Hello,
        theirs: &Hello,
    ) -> Result<Option<Rc<LinkedProcess>>, HelloError> {
        let Some(stamp) = theirs.process else { return Ok(None) };
        if theirs.role == Role::Worker {
            return Ok(None);
        }

        // With the same token, this process has merely dialed itself, which a later check handles.
        let claims_our_identity = theirs.node == ours.node && theirs.role == ours.role;
        if claims_our_identity && stamp.token != self.token {
            if ours.process.is_some_and(|own| own.is_younger_than(stamp)) {
                self.on_refused(ours, theirs);
            }
            return Err(HelloError::Cloned);
        }

        let now = Instant::now();
        let peer = Rc::new(LinkedProcess {
            node: theirs.node,
            role: theirs.role,
            stamp,
            linked_at: now,
            heard_at: Cell::new(now),
        });

        // After a restart, the link of the previous process closes or falls silent. Polls are
        // counted instead of time, so that a pause of this process cannot cut the wait short.
        for _ in 0..POLLS {
            if !self.hears_older_process(&peer) {
                let mut linked = self.linked.borrow_mut();
                linked.retain(|process| process.strong_count() > 0);
                linked.push(Rc::downgrade(&peer));
                return Ok(Some(peer));
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(HelloError::Cloned)
    }

    /// Whether an older process with the peer's identity has recently sent a frame.
    fn hears_older_process(&self, peer: &LinkedProcess) -> bool {
        self.linked.borrow().iter().filter_map(Weak::upgrade).any(|other| {
            (other.node, other.role) == (peer.node, peer.role)
                && other.heard_at.get().elapsed() < SILENT_AFTER
                && peer.current_stamp().is_younger_than(other.current_stamp())
        })
    }

    /// Handles a peer's claim that this process is a clone. Workers run the code of tests, so their
    /// claim only ends the link.
    pub(crate) fn on_refused(&self, ours: &Hello, theirs: &Hello) {
        let is_trusted = theirs.role == ours.role
            || (theirs.role != Role::Worker && self.started.elapsed() < STARTUP);
        if is_trusted {
            // Several peers may report it, and the first report is enough.
            let _already_known = self.cloned.set((ours.role, ours.node));
        }
    }

    /// Whether this process has turned out to be a clone.
    pub(crate) fn is_clone(&self) -> bool {
        self.cloned.initialized()
    }

    /// Waits until this process turns out to be a clone.
    pub(crate) async fn until_refused(&self) -> NodeError {
        let &(role, node) = self.cloned.wait().await;
        NodeError::Cloned { role, node }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::link::tests::hello;

    fn manager(node: u64, token: u64, uptime_seconds: u64) -> Hello {
        let stamp = ProcessStamp { token, uptime: Duration::from_secs(uptime_seconds) };
        Hello { process: Some(stamp), ..hello(node, Role::Manager, Role::Manager) }
    }

    /// Admits `second` while the link of `first` sends this many more keepalives.
    async fn admit_beside(
        first: &Hello,
        keepalives: u32,
        second: &Hello,
    ) -> Result<(), HelloError> {
        let guard = CloneGuard::new(1);
        let ours = manager(1, 1, 0);
        let link = guard.admit(&ours, first).await.unwrap().unwrap();
        let keep_alive = async {
            for _ in 0..keepalives {
                sleep(Duration::from_millis(900)).await;
                link.note_frame();
            }
        };
        tokio::join!(guard.admit(&ours, second), keep_alive).0.map(drop)
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_younger_of_two_running_processes_is_refused() {
        let original = manager(2, 20, 600);
        let clone = manager(2, 21, 0);

        assert_eq!(admit_beside(&original, 9, &clone).await, Err(HelloError::Cloned));
        assert_eq!(admit_beside(&clone, 9, &original).await, Ok(()));
        assert_eq!(admit_beside(&original, 9, &manager(2, 20, 599)).await, Ok(()), "a reconnect");
    }

    #[tokio::test(start_paused = true)]
    async fn a_restart_is_admitted_although_the_old_link_is_open_and_delivers_a_late_frame() {
        assert_eq!(admit_beside(&manager(2, 20, 600), 1, &manager(2, 21, 0)).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_peer_of_the_same_role_can_stop_an_established_node() {
        let guard = CloneGuard::new(1);
        let ours = manager(1, 1, 0);

        guard.on_refused(&ours, &hello(2, Role::Worker, Role::Manager));
        sleep(STARTUP).await;
        guard.on_refused(&ours, &hello(3, Role::Gate, Role::Manager));
        assert!(!guard.is_clone());

        guard.on_refused(&ours, &manager(4, 40, 0));
        assert!(guard.is_clone());
    }
}
