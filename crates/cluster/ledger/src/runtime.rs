//! A deterministic runtime for the consensus library, which only makes progress when it is called.
//!
//! Tasks run on the calling thread, in the order in which they became ready, until none is ready.
//! The driver provides the time, and randomness is seeded. A ledger is therefore a state machine
//! like all others: equal inputs lead to equal outputs. Only channels and locks of tokio are used,
//! which need no runtime.

mod channels;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::future::Future;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex as StdMutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use hyperscale_model::{SplitMix, Time};
use openraft::async_runtime::{self, AsyncRuntime};
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::channels::{Mpsc, Mutex, Oneshot, Watch};

thread_local! {
    /// The executor that is being driven on this thread.
    static CURRENT: RefCell<Option<Rc<ExecutorState>>> = const { RefCell::new(None) };
}

/// Timers within this distance of the driver's time fire immediately.
const TIMER_SLACK: Duration = Duration::from_micros(50);

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// The state of an executor, which its tasks and timers also use.
struct ExecutorState {
    now: Cell<Time>,
    random: RefCell<SplitMix>,
    /// IDs of the tasks to poll. It has a lock only because a `Waker` must be thread-safe.
    ready: Arc<StdMutex<VecDeque<u64>>>,
    tasks: RefCell<BTreeMap<u64, Task>>,
    next_task_id: Cell<u64>,
    timers: RefCell<BTreeMap<TimerKey, Waker>>,
    next_timer_id: Cell<u64>,
}

/// Orders timers by deadline, and those with the same deadline by registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TimerKey {
    deadline: Time,
    id: u64,
}

/// Runs the tasks of one ledger node.
pub(crate) struct Executor(Rc<ExecutorState>);

struct TaskWaker {
    task: u64,
    ready: Arc<StdMutex<VecDeque<u64>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        // A poisoned queue means that a task panicked, so there is nothing left to wake.
        if let Ok(mut ready) = self.ready.lock()
            && !ready.contains(&self.task)
        {
            ready.push_back(self.task);
        }
    }
}

impl fmt::Debug for Executor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Executor").field("now", &self.0.now.get()).finish_non_exhaustive()
    }
}

impl Executor {
    pub(crate) fn new(seed: u64, now: Time) -> Self {
        Self(Rc::new(ExecutorState {
            now: Cell::new(now),
            random: RefCell::new(SplitMix::new(seed)),
            ready: Arc::default(),
            tasks: RefCell::default(),
            next_task_id: Cell::new(0),
            timers: RefCell::default(),
            next_timer_id: Cell::new(0),
        }))
    }

    /// Runs `work`, and then all tasks until none is ready.
    pub(crate) fn drive<T>(&self, now: Time, work: impl FnOnce() -> T) -> T {
        let before = CURRENT.replace(Some(Rc::clone(&self.0)));
        self.0.now.set(self.0.now.get().max(now));
        let result = work();

        loop {
            self.0.fire_timers();
            self.0.run_ready();
            // The library yields by sleeping for a microsecond: no driver's clock is that fine.
            match self.next_deadline().filter(|&next| next <= now + TIMER_SLACK) {
                Some(next) => self.0.now.set(self.0.now.get().max(next)),
                None => break,
            }
        }

        CURRENT.set(before);
        result
    }

    /// Whether [`Self::drive`] would find neither a ready task nor a due timer.
    pub(crate) fn is_idle(&self, now: Time) -> bool {
        self.0.ready.lock().is_ok_and(|ready| ready.is_empty())
            && self.next_deadline().is_none_or(|next| next > now + TIMER_SLACK)
    }

    /// Time of the next timer.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.0.timers.borrow().keys().next().map(|timer| timer.deadline)
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        // Tasks may use the runtime while they are dropped.
        let before = CURRENT.replace(Some(Rc::clone(&self.0)));
        let tasks = std::mem::take(&mut *self.0.tasks.borrow_mut());
        drop(tasks);
        CURRENT.set(before);
    }
}

impl ExecutorState {
    #[expect(clippy::expect_used, reason = "the consensus library runs only while it is driven")]
    fn current() -> Rc<Self> {
        CURRENT.with_borrow(|current| current.clone()).expect("a ledger is being driven")
    }

    /// Wakes the tasks whose timers are due.
    fn fire_timers(&self) {
        loop {
            let mut timers = self.timers.borrow_mut();
            let Some(entry) = timers.first_entry() else { return };
            if entry.key().deadline > self.now.get() {
                return;
            }

            let waker = entry.remove();
            drop(timers);
            waker.wake();
        }
    }

    /// Polls tasks until none is ready, including those that become ready meanwhile.
    fn run_ready(&self) {
        loop {
            let next = self.ready.lock().ok().and_then(|mut ready| ready.pop_front());
            let Some(id) = next else { return };

            // The task leaves the map while it runs, because it may spawn other tasks. It is
            // missing if it was woken after it had completed.
            let Some(mut task) = self.tasks.borrow_mut().remove(&id) else { continue };
            let waker =
                Waker::from(Arc::new(TaskWaker { task: id, ready: Arc::clone(&self.ready) }));
            if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                self.tasks.borrow_mut().insert(id, task);
            }
        }
    }

    fn spawn(&self, task: Task) {
        let id = self.next_task_id.get();
        self.next_task_id.set(id + 1);
        self.tasks.borrow_mut().insert(id, task);
        if let Ok(mut ready) = self.ready.lock() {
            ready.push_back(id);
        }
    }
}

/// Spawns a task on the executor that is being driven.
pub(crate) fn spawn(task: impl Future<Output = ()> + 'static) {
    ExecutorState::current().spawn(Box::pin(task));
}

/// The runtime as the consensus library sees it.
#[derive(Debug, Default)]
pub(crate) struct VirtualRuntime;

/// An instant of the driver's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Instant(pub(crate) Time);

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        self.0 += duration;
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration))
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0 - earlier.0
    }
}

impl async_runtime::Instant for Instant {
    fn now() -> Self {
        Self(now())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        let nanos = self.0.as_nanos().checked_add(u64::try_from(duration.as_nanos()).ok()?)?;
        Some(Self(Time::from_nanos(nanos)))
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        let nanos = self.0.as_nanos().checked_sub(u64::try_from(duration.as_nanos()).ok()?)?;
        Some(Self(Time::from_nanos(nanos)))
    }
}

/// The time of the executor that is being driven.
pub(crate) fn now() -> Time {
    ExecutorState::current().now.get()
}

/// A future that completes at `until`.
pub(crate) struct Sleep {
    until: Time,
    registered: Option<TimerKey>,
    shared: Rc<ExecutorState>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.shared.now.get() >= self.until {
            return Poll::Ready(());
        }

        let key = match self.registered {
            Some(key) => key,
            None => {
                let id = self.shared.next_timer_id.get();
                self.shared.next_timer_id.set(id + 1);
                TimerKey { deadline: self.until, id }
            }
        };
        self.shared.timers.borrow_mut().insert(key, cx.waker().clone());
        self.registered = Some(key);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(key) = self.registered {
            self.shared.timers.borrow_mut().remove(&key);
        }
    }
}

fn sleep_until(until: Time) -> Sleep {
    Sleep { until, registered: None, shared: ExecutorState::current() }
}

/// A future with a deadline.
pub(crate) struct Timeout<F> {
    future: Pin<Box<F>>,
    sleep: Sleep,
}

/// The deadline passed before the future completed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("timed out")]
pub(crate) struct TimeoutError;

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, TimeoutError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(cx) {
            return Poll::Ready(Ok(output));
        }
        Pin::new(&mut self.sleep).poll(cx).map(|()| Err(TimeoutError))
    }
}

/// The result of a spawned task.
pub(crate) struct JoinHandle<T>(tokio::sync::oneshot::Receiver<T>);

/// The task was dropped before it completed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the task ended")]
pub(crate) struct JoinError;

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map(|result| result.map_err(|_gone| JoinError))
    }
}

impl AsyncRuntime for VirtualRuntime {
    type JoinError = JoinError;
    type JoinHandle<T: 'static> = JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = Instant;
    type TimeoutError = TimeoutError;
    type Timeout<R, T: Future<Output = R>> = Timeout<T>;
    type ThreadLocalRng = StdRng;
    type Mpsc = Mpsc;
    type Watch = Watch;
    type Oneshot = Oneshot;
    type Mutex<T: 'static> = Mutex<T>;

    fn spawn<T>(future: T) -> JoinHandle<T::Output>
    where
        T: Future + 'static,
        T::Output: 'static,
    {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        spawn(async move {
            // The handle may have been dropped, which detaches the task.
            drop(sender.send(future.await));
        });
        JoinHandle(receiver)
    }

    fn sleep(duration: Duration) -> Sleep {
        sleep_until(now() + duration)
    }

    fn sleep_until(deadline: Instant) -> Sleep {
        sleep_until(deadline.0)
    }

    fn timeout<R, F: Future<Output = R>>(duration: Duration, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), sleep: Self::sleep(duration) }
    }

    fn timeout_at<R, F: Future<Output = R>>(deadline: Instant, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), sleep: sleep_until(deadline.0) }
    }

    fn is_panic(_: &JoinError) -> bool {
        false
    }

    fn thread_rng() -> StdRng {
        StdRng::seed_from_u64(ExecutorState::current().random.borrow_mut().next_u64())
    }

    fn new(_: usize) -> Self {
        Self
    }

    #[expect(clippy::panic, reason = "nothing may block: there is no thread that could go on")]
    fn block_on<F, T>(&mut self, _: F) -> T
    where
        F: Future<Output = T>,
    {
        panic!("a driven runtime cannot block");
    }
}
