//! Closes the connections that end while they are idle.
//!
//! A pausing VU reads none of its connections, so it would notice the server's close, or the end of
//! an idle limit, only at its next request. Until then, the connection may occupy one of the
//! server's workers. Each thread therefore has one task that looks at its idle connections in turn.
//!
//! A task for each connection would react sooner, but every request would have to hand the
//! connection over to that task, and take it back.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// Servers wait at least a second for a client to close, so this delay adds little to their load.
const INTERVAL: Duration = Duration::from_millis(50);

/// Keeps a sweep from delaying responses by more than a fraction of a millisecond. With more owners
/// than this on a core, each of them is visited less often.
const VISITS_MAX: usize = 5_000;

thread_local! {
    /// The task owns the queue, so the queue cannot outlive the runtime of the task.
    static QUEUE: RefCell<Weak<RefCell<Queue>>> = const { RefCell::new(Weak::new()) };
}

/// An owner of connections that can end while they are idle.
pub trait Sweep {
    /// Closes the connections that have ended, and returns whether any others remain to be swept.
    /// This must make no system call for a connection that the server has left alone.
    fn close_ended(&self) -> bool;
}

/// The owners of a thread, the one that has waited longest for its visit first.
#[derive(Default)]
struct Queue {
    owners: VecDeque<Weak<dyn Sweep>>,
    /// The number of owners that were added since the last sweep.
    added: usize,
}

/// Sweeps an owner until it is dropped, or has no more connections. This needs a runtime that can
/// spawn local tasks.
pub fn start_sweeping(owner: Weak<dyn Sweep>) {
    let queue = QUEUE.with_borrow(Weak::upgrade).unwrap_or_else(|| {
        let queue = Rc::default();
        QUEUE.set(Rc::downgrade(&queue));
        tokio::task::spawn_local(sweep_until_empty(Rc::clone(&queue)));
        queue
    });

    let mut queue = queue.borrow_mut();
    queue.owners.push_back(owner);
    queue.added += 1;
}

async fn sweep_until_empty(queue: Rc<RefCell<Queue>>) {
    while !queue.borrow().owners.is_empty() {
        tokio::time::sleep(INTERVAL).await;
        queue.borrow_mut().sweep();
    }
}

impl Queue {
    fn sweep(&mut self) {
        // Without visits for the new owners, short-lived ones could pile up in the queue.
        let visits = self.owners.len().min(VISITS_MAX + std::mem::take(&mut self.added));

        for _ in 0..visits {
            if let Some(owner) = self.owners.pop_front()
                && owner.upgrade().is_some_and(|owner| owner.close_ended())
            {
                self.owners.push_back(owner);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// An owner whose connections end at its third visit.
    #[derive(Default)]
    struct Owner {
        visits: Cell<u32>,
    }

    impl Sweep for Owner {
        fn close_ended(&self) -> bool {
            self.visits.set(self.visits.get() + 1);
            self.visits.get() < 3
        }
    }

    fn swept_owner() -> Rc<Owner> {
        let owner = Rc::<Owner>::default();
        start_sweeping(Rc::<Owner>::downgrade(&owner));
        owner
    }

    #[tokio::test(flavor = "local", start_paused = true)]
    async fn sweeping_ends_with_the_last_connection_and_starts_again() {
        for _ in 0..2 {
            let owner = swept_owner();

            tokio::time::sleep(INTERVAL * 10).await;

            assert_eq!(owner.visits.get(), 3);
            assert!(QUEUE.with_borrow(Weak::upgrade).is_none());
        }
    }

    #[tokio::test(flavor = "local", start_paused = true)]
    async fn many_owners_take_turns() {
        let owners: Vec<_> = (0..VISITS_MAX * 2).map(|_| swept_owner()).collect();
        let has_visits = |visits| owners.iter().filter(|it| it.visits.get() == visits).count();

        tokio::time::sleep(INTERVAL * 5 / 2).await;
        assert_eq!((has_visits(1), has_visits(2)), (VISITS_MAX, VISITS_MAX));

        tokio::time::sleep(INTERVAL).await;
        assert_eq!(has_visits(2), owners.len());
    }
}
