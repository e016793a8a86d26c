//! Closes the connections that end while they are idle.
//!
//! A pausing VU reads none of its connections, so it would notice the server's close, or the end of
//! an idle limit, only at its next request. Until then, the connection may occupy one of the
//! server's workers. Each thread therefore has one task that looks at its idle connections in turn.
//!
//! A task for each connection would react sooner, but every request would have to hand the
//! connection over to that task, and take it back.
//!
//! A visit loads the state of a connection into the CPU's caches. With a thousand pausing VUs, that
//! would take about 6% of the CPU time, so an owner can suspend its [`Visits`].

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use crate::stream::Stream;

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

/// Lets an owner suspend the visits of the sweep. Dropping it resumes them.
#[derive(Debug)]
pub struct Visits(Arc<IsSuspended>);

/// The sweep reads this instead of the owner. As a waker, it resumes the visits.
#[derive(Debug, Default)]
struct IsSuspended(AtomicBool);

impl Wake for IsSuspended {
    fn wake(self: Arc<Self>) {
        self.0.store(false, Ordering::Relaxed);
    }
}

impl Visits {
    /// Suspends the visits until data or a close arrives on one of the streams. No task may be
    /// waiting to read them, because a socket wakes only its latest reader.
    pub fn suspend_until_input<'a>(&self, streams: impl IntoIterator<Item = &'a Stream>) {
        let waker = Waker::from(Arc::clone(&self.0));
        let mut cx = Context::from_waker(&waker);

        self.0.0.store(true, Ordering::Relaxed);
        if streams.into_iter().any(|stream| stream.poll_input(&mut cx).is_ready()) {
            self.resume();
        }
    }

    /// Resumes the visits, for example because the owner has another connection.
    #[inline]
    pub fn resume(&self) {
        self.0.0.store(false, Ordering::Relaxed);
    }
}

impl Drop for Visits {
    fn drop(&mut self) {
        self.resume(); // Only a visit finds out that an owner is gone.
    }
}

struct Entry {
    owner: Weak<dyn Sweep>,
    is_suspended: Arc<IsSuspended>,
}

impl Entry {
    /// Visits the owner unless it has suspended that, and returns whether it stays in the queue.
    fn visit(&self) -> bool {
        self.is_suspended.0.load(Ordering::Relaxed)
            || self.owner.upgrade().is_some_and(|owner| owner.close_ended())
    }
}

/// The owners of a thread, the one that has waited longest for its visit first.
#[derive(Default)]
struct Queue {
    owners: VecDeque<Entry>,
    /// The number of owners that were added since the last sweep.
    added: usize,
}

/// Sweeps an owner until it is dropped, or has no more connections. This needs a runtime that can
/// spawn local tasks.
pub fn start_sweeping(owner: Weak<dyn Sweep>) -> Visits {
    let queue = QUEUE.with_borrow(Weak::upgrade).unwrap_or_else(|| {
        let queue = Rc::default();
        QUEUE.set(Rc::downgrade(&queue));
        tokio::task::spawn_local(sweep_until_empty(Rc::clone(&queue)));
        queue
    });

    let is_suspended = Arc::<IsSuspended>::default();
    let mut queue = queue.borrow_mut();
    queue.owners.push_back(Entry { owner, is_suspended: Arc::clone(&is_suspended) });
    queue.added += 1;
    Visits(is_suspended)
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
            if let Some(entry) = self.owners.pop_front()
                && entry.visit()
            {
                self.owners.push_back(entry);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::net::{TcpListener, TcpStream};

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

    #[tokio::test(flavor = "local")]
    async fn suspended_visits_resume_when_the_server_closes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        let stream = Stream::Tcp(client.into());
        let suspended = Rc::<Owner>::default();
        let visits = start_sweeping(Rc::<Owner>::downgrade(&suspended));

        visits.suspend_until_input([&stream]);
        until_visited(&swept_owner()).await;
        assert_eq!(suspended.visits.get(), 0);

        drop(server);
        until_visited(&suspended).await;
    }

    async fn until_visited(owner: &Owner) {
        let visited = async {
            while owner.visits.get() == 0 {
                tokio::time::sleep(INTERVAL).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), visited).await.unwrap();
    }

    #[tokio::test(flavor = "local", start_paused = true)]
    async fn an_owner_that_is_dropped_while_suspended_leaves_the_queue() {
        let owner = Rc::<Owner>::default();
        let visits = start_sweeping(Rc::<Owner>::downgrade(&owner));
        visits.suspend_until_input([]);

        drop((owner, visits));
        tokio::time::sleep(INTERVAL * 2).await;

        assert!(QUEUE.with_borrow(Weak::upgrade).is_none());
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
