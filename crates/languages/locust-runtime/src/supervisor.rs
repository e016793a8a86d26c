//! Reads from the Python process of a core, and ends the process if it crashes, blocks, or has no
//! lease.
//!
//! The lease is a worker's permission to send load, which its manager keeps renewing. Once the lease
//! has lapsed, another worker may take over the load.

use std::cell::Cell;
use std::process::ExitStatus;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_locust::Place;
use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;
use hyperscale_system::local_socket::{AsyncReceiver, LocalStream};
use hyperscale_system::memory::CountedChild;
use hyperscale_system::process::{Signal, ending_signal};
use tokio::io::AsyncReadExt as _;
use tokio::task::spawn_local;

use crate::class::UserClass;
use crate::frames;
use crate::host::{Phase, PythonHost};
use crate::link::{BUFFER_BYTES, LinkSocket};

/// The interval at which the process is checked and pinged.
const TICK: Duration = Duration::from_millis(100);
/// After this many ticks without a frame, a task blocks the process, and its load is missing.
const BLOCKED_TICKS: u32 = 10;
/// After this many ticks, a process that does not even handle signals is replaced.
const FROZEN_TICKS: u32 = 100;
/// After this many ticks without a frame, the process is killed.
const HUNG_TICKS: u32 = 300;
/// The same limit once the load has ended.
const HUNG_TICKS_WHILE_CLOSING: u32 = 50;

/// Exchanges frames with a process and watches it, until it has ended.
pub(crate) async fn supervise(host: Rc<PythonHost>, socket: LinkSocket) {
    let _memory = CountedChild::new(host.process.id());
    let silent_ticks = Rc::new(Cell::new(0));
    let writer = spawn_local(write_frames(Rc::clone(&host), socket.writer));
    let reader =
        spawn_local(read_frames(Rc::clone(&host), socket.reader, Rc::clone(&silent_ticks)));

    let mut watchdog =
        Watchdog { host: &host, silent_ticks, lapsed_at_start: None, blocked_at: None };
    while host.phase() < Phase::Ended {
        clock::sleep_until(clock::now() + TICK).await;
        watchdog.tick().await;
        host.wake();
    }

    reader.abort();
    writer.abort();
}

async fn write_frames(host: Rc<PythonHost>, socket: LocalStream) {
    if let Err(error) = host.requests.link.write_to(socket).await {
        host.fail(&format!("cannot write to the Python process: {error}"));
    }
}

async fn read_frames(host: Rc<PythonHost>, mut socket: AsyncReceiver, silent_ticks: Rc<Cell<u32>>) {
    let mut bytes = Vec::with_capacity(BUFFER_BYTES);
    // If the socket closes, the process has ended or stays silent. The watchdog notices both.
    while let Ok(1..) = socket.read_buf(&mut bytes).await {
        silent_ticks.set(0);

        let mut consumed = 0;
        while let Some((size, number, frame)) = frames::read(&bytes[consumed..]) {
            let Some(frame) = frame else { return host.fail("Python has sent an invalid frame") };
            host.on_frame(number, frame);
            consumed += size;
        }

        bytes.drain(..consumed);
        // The buffer must keep growing while a large frame is incomplete.
        if consumed > 0 {
            bytes.shrink_to(BUFFER_BYTES);
        }
    }
}

struct Watchdog<'a> {
    host: &'a PythonHost,
    /// Counted in ticks and not in time, so that a frozen worker does not blame Python.
    silent_ticks: Rc<Cell<u32>>,
    /// The core's total time without a lease when the first user started.
    lapsed_at_start: Option<Duration>,
    /// The line at which the process is blocked, as ` at FILE:LINE`; empty if that is in a
    /// library. `None` until the process has written its stack, which a frozen one cannot do.
    blocked_at: Option<String>,
}

impl Watchdog<'_> {
    /// Checks the lease, then whether the process has exited, and then whether it responds.
    async fn tick(&mut self) {
        let host = self.host;
        if host.phase() == Phase::Ended {
            return;
        }
        // All classes run on this core, so any of them knows its lease.
        let Some(class) = host.first_class() else { return };

        // No other worker can continue a local test, so there its process only waits for the lease.
        if host.place == Place::Cluster
            && host.phase() >= Phase::Running
            && !self.forward_lease(&class)
        {
            return self.on_lease_lost(&class).await;
        }

        if let Some(status) = host.process.status() {
            // The reader runs first, because the last frames may say why the process has ended.
            tokio::task::yield_now().await;
            return self.on_exit(status);
        }

        match host.phase() {
            // Installing packages can take long, and must not look like a stalled preparation.
            Phase::Starting => host.classes().iter().for_each(|class| class.run.note_progress()),
            // The file is loaded, but no user has started yet.
            Phase::Ready => host.ping(&class),
            Phase::Running => {
                host.ping(&class);
                self.check_silence(&class);
            }
            Phase::Ending | Phase::Ended => {}
        }
    }

    /// Passes the rest of the lease to the process, which kills itself after that time. Returns
    /// false if the lease has lapsed, even briefly, since the first user started.
    fn forward_lease(&mut self, class: &UserClass) -> bool {
        let (remaining, lapsed) = class.run.lease_times(clock::now());
        self.host.process.renew_lease(remaining);
        !remaining.is_zero() && *self.lapsed_at_start.get_or_insert(lapsed) == lapsed
    }

    /// Kills the process, whose custom clients would keep sending. Until the lease returns, the
    /// attempts stay to count their load as missing. Then other attempts continue that load.
    async fn on_lease_lost(&self, class: &UserClass) {
        self.host.process.kill();
        self.host.advance(Phase::Ended);
        for class in self.host.classes() {
            self.host.requests.abandon(&class).await;
        }

        while self.host.first_class().is_some() {
            let (remaining, _) = class.run.lease_times(clock::now());
            if !remaining.is_zero() {
                break;
            }
            clock::sleep_until(clock::now() + TICK).await;
        }
        for class in self.host.classes() {
            class.run.release_load(None);
        }
    }

    fn on_exit(&self, status: ExitStatus) {
        let host = self.host;
        // A worker's process exits by itself after the stop, so that it can flush the test's files.
        let is_normal_exit = host.phase() == Phase::Ending && status.code().is_some();
        if is_normal_exit || host.phase() == Phase::Ended {
            return host.advance(Phase::Ended);
        }

        let message = format!("Python ended{} ({status})", host.process.take_stack_location());
        // If it was killed from outside, as for lack of memory, another process may succeed.
        if ending_signal(status) == Some(Signal::Kill.number()) && self.is_replaceable() {
            self.replace_process(&message);
        } else {
            host.fail(&message);
        }
    }

    /// Only the client's own process cannot be replaced.
    fn is_replaceable(&self) -> bool {
        self.host.place != Place::FirstProcess && self.host.phase() == Phase::Running
    }

    /// Ends the attempts of the process, so that other attempts continue their load.
    fn replace_process(&self, reason: &str) {
        for class in self.host.classes() {
            class.run.release_load(Some(reason.to_owned()));
        }
        // Its child processes may still be running.
        self.host.process.kill();
        self.host.advance(Phase::Ended);
    }

    /// Notices a process that does not respond to pings, whose load is then missing. If the test has
    /// blocked it, the job fails in the end. If it is frozen, another process continues.
    fn check_silence(&mut self, class: &UserClass) {
        let host = self.host;
        // `read_frames` resets the counter whenever bytes arrive.
        let ticks = self.silent_ticks.get() + 1;
        self.silent_ticks.set(ticks);

        // The process gets one tick to write its stack. Any earlier stack is discarded first.
        if ticks == BLOCKED_TICKS - 1 {
            host.process.take_stack_location();
            host.process.ask_for_stack();
            self.blocked_at = None;
        }
        if ticks < BLOCKED_TICKS {
            return;
        }

        let silence = TICK * ticks;
        if self.blocked_at.is_none() && host.process.has_stack() {
            self.blocked_at = Some(host.process.take_stack_location());
            class.warn(&self.silence_message(silence));
        }

        // The first tick that finds the process blocked counts the whole silence so far.
        let lost_time = if ticks == BLOCKED_TICKS { silence } else { TICK };
        let is_frozen = self.blocked_at.is_none();
        let cause = if is_frozen { LoadCause::CoreLost } else { LoadCause::GeneratorLate };
        for class in host.classes() {
            class.run.count_frozen(lost_time, cause);
        }

        // A class is closing once its VUs have ended, while it waits for `on_stop`.
        let ticks_max = if class.is_closing.get() { HUNG_TICKS_WHILE_CLOSING } else { HUNG_TICKS };
        if ticks >= ticks_max {
            host.fail(&self.silence_message(silence));
        } else if ticks >= FROZEN_TICKS && is_frozen && self.is_replaceable() {
            self.replace_process(&self.silence_message(silence));
        }
    }

    fn silence_message(&self, silence: Duration) -> String {
        match &self.blocked_at {
            Some(location) => format!(
                "the locustfile blocked all users of its process for over {silence:?}{location}; \
                 move long computations and calls that gevent cannot patch to a thread pool"
            ),
            None => format!("a Python process was frozen for {silence:?}"),
        }
    }
}
