//! Starts the Python process of a job on a core, reads from it, and ends it if it crashes, blocks,
//! or has no lease.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, PipeReader};
use std::os::unix::process::ExitStatusExt as _;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_engine::Run;
use hyperscale_locust::{Launch, PRIVATE_SETTINGS, Place, Process, Spawn, take_offered};
use hyperscale_model::JobId;
use hyperscale_net::clock;
use hyperscale_plan::LocustStep;
use hyperscale_system::memory::CountedChild;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, pipe};
use tokio::task::spawn_local;

use crate::class::Class;
use crate::frames;
use crate::host::{Host, Phase};
use crate::link::BUFFER_BYTES;

const BEAT: Duration = Duration::from_millis(100);
/// After this many beats without a frame, a task blocks the process, and its load is missing.
const BLOCKED_BEATS: u32 = 10;
/// After this many, the process is killed: during the load, and once that has ended.
const HUNG_BEATS: (u32, u32) = (300, 50);
const LOG_LINE_BYTES_MAX: u64 = 16 << 10;
const SIGKILL: i32 = 9;

thread_local! {
    static HOSTS: RefCell<BTreeMap<JobId, Weak<Host>>> = const { RefCell::new(BTreeMap::new()) };
}

/// The process of the run's job on this core. The first class starts it.
pub(crate) fn host_for(run: &Rc<Run>, task: &LocustStep) -> Result<Rc<Host>, String> {
    HOSTS.with_borrow_mut(|hosts| {
        hosts.retain(|_, host| host.upgrade().is_some_and(|it| it.phase() < Phase::Ending));
        let job = run.work.attempt.shard.job;
        let host = hosts.get(&job).and_then(Weak::upgrade).map_or_else(|| start(run, task), Ok)?;
        hosts.insert(job, Rc::downgrade(&host));
        Ok(host)
    })
}

fn start(run: &Rc<Run>, task: &LocustStep) -> Result<Rc<Host>, String> {
    let blob =
        |hash| run.work.blobs.get(&hash).map(|it| &it[..]).ok_or("a file of the test is missing");
    let invalid = |error| format!("invalid settings of the locustfile: {error}");
    let unlinked = |error: io::Error| format!("cannot talk to Python: {error}");
    let Launch { place, shares_output, mut settings } =
        serde_json::from_slice(blob(task.launch)?).map_err(invalid)?;
    let (process, socket) = if place == Place::FirstProcess {
        take_offered().ok_or("this plan ran in the process of its client; submit its locustfile")?
    } else {
        let private = run.work.secrets.0.get(PRIVATE_SETTINGS).map_or("", String::as_str);
        let private: Value = serde_json::from_str(private).map_err(invalid)?;
        let all = settings.as_object_mut().ok_or("the locustfile has no settings")?;
        all.extend(private.as_object().cloned().unwrap_or_default());
        let (log, output) = (!shares_output).then(io::pipe).transpose().map_err(unlinked)?.unzip();
        let (interpreter, archive) =
            (private["interpreter"].as_str(), task.archive.map(blob).transpose()?);
        let (process, [socket]) =
            Process::spawn(Spawn { interpreter, settings, archive, output, ..Spawn::default() })?;
        log.map(|log| copy_to_log(Rc::clone(run), log)).transpose().map_err(unlinked)?;
        (Arc::new(process), socket)
    };
    let socket = socket.set_nonblocking(true).and_then(|()| UnixStream::from_std(socket));
    let host = Rc::new(Host::new(process, place));
    spawn_local(supervise(Rc::clone(&host), socket.map_err(unlinked)?));
    Ok(host)
}

fn copy_to_log(run: Rc<Run>, output: PipeReader) -> io::Result<()> {
    let mut output = BufReader::new(pipe::Receiver::from_owned_fd(output.into())?);
    spawn_local(async move {
        let mut line = Vec::new();
        while let Ok(1..) =
            (&mut output).take(LOG_LINE_BYTES_MAX).read_until(b'\n', &mut line).await
        {
            run.log(String::from_utf8_lossy(&line).trim_end());
            line.clear();
        }
    });
    Ok(())
}

async fn supervise(host: Rc<Host>, socket: UnixStream) {
    let _memory = CountedChild::new(host.process.id());
    let (from, to) = socket.into_split();
    let (requests, silent_beats) = (Rc::clone(&host.requests), Rc::new(Cell::new(0)));
    let writer = spawn_local(async move { requests.link.write_to(to).await });
    let reader = spawn_local(read(Rc::clone(&host), from, Rc::clone(&silent_beats)));
    let mut watch = Watch { host: &host, silent_beats, lapsed: None, place: String::new() };
    while host.phase() < Phase::Ended {
        clock::sleep_until(clock::now() + BEAT).await;
        watch.beat().await;
        host.wake();
    }
    reader.abort();
    writer.abort();
}

async fn read(host: Rc<Host>, mut socket: OwnedReadHalf, silent_beats: Rc<Cell<u32>>) {
    let mut bytes = Vec::with_capacity(BUFFER_BYTES);
    // The end of the socket is the end of the process, or else silence: `Watch` sees both.
    while let Ok(1..) = socket.read_buf(&mut bytes).await {
        silent_beats.set(0);
        let mut at = 0;
        while let Some((size, number, frame)) = frames::read(&bytes[at..]) {
            let Some(frame) = frame else { return host.fail("Python has sent an invalid frame") };
            host.on_frame(number, frame);
            at += size;
        }
        bytes.drain(..at);
        if at > 0 {
            bytes.shrink_to(BUFFER_BYTES);
        }
    }
}

struct Watch<'a> {
    host: &'a Host,
    /// Counted in beats and not in time, so that a frozen worker does not blame Python.
    silent_beats: Rc<Cell<u32>>,
    /// The core's total time without a lease when the first user started.
    lapsed: Option<Duration>,
    /// The line at which the process is blocked.
    place: String,
}

impl Watch<'_> {
    async fn beat(&mut self) {
        let host = self.host;
        let Some(class) = host.first_class().filter(|_| host.phase() < Phase::Ended) else {
            return;
        };
        // No other worker can continue a local test, so there its process only waits for the lease.
        if host.place == Place::Cluster && host.phase() >= Phase::Running && !self.has_lease(&class)
        {
            return self.give_back(&class).await;
        }
        if let Some(status) = host.process.status() {
            tokio::task::yield_now().await; // Its last frames may say why.
            return self.on_exit(status);
        }
        match host.phase() {
            Phase::Starting => host.classes().iter().for_each(|class| class.run.note_progress()),
            Phase::Ready => host.ping(&class),
            Phase::Running => {
                host.ping(&class);
                self.check_silence(&class);
            }
            Phase::Ending | Phase::Ended => {}
        }
    }

    fn has_lease(&mut self, class: &Class) -> bool {
        let (left, lapsed) = class.run.lease_times(clock::now());
        self.host.process.limit_life(left);
        !left.is_zero() && *self.lapsed.get_or_insert(lapsed) == lapsed
    }

    /// Kills the process, whose own clients would go on. Until the lease returns, the attempts stay
    /// to count their load as missing.
    async fn give_back(&self, class: &Class) {
        self.host.process.kill();
        self.host.advance(Phase::Ended);
        for class in self.host.classes() {
            self.host.requests.abandon(&class).await;
        }
        while self.host.first_class().is_some() && class.run.lease_times(clock::now()).0.is_zero() {
            clock::sleep_until(clock::now() + BEAT).await;
        }
        self.host.classes().iter().for_each(|class| class.run.release_load(None));
    }

    fn on_exit(&self, status: std::process::ExitStatus) {
        let host = self.host;
        // That is how a worker's process ends, so that it can flush the files of the test.
        if host.phase() == Phase::Ended
            || (host.phase() == Phase::Ending && status.code().is_some())
        {
            return host.advance(Phase::Ended);
        }
        let message = format!("Python ended{} ({status})", host.process.take_place());
        // It was killed from outside, as for lack of memory, so another process may succeed.
        if status.signal() == Some(SIGKILL)
            && host.place != Place::FirstProcess
            && host.phase() == Phase::Running
        {
            host.classes().iter().for_each(|class| class.run.release_load(Some(message.clone())));
            host.process.kill();
            return host.advance(Phase::Ended);
        }
        host.fail(&message);
    }

    fn check_silence(&mut self, class: &Class) {
        let (host, beats) = (self.host, self.silent_beats.get() + 1);
        self.silent_beats.set(beats);
        if beats == BLOCKED_BEATS - 1 {
            host.process.take_place(); // Discards an earlier one.
            host.process.ask_for_stack();
        }
        if beats < BLOCKED_BEATS {
            return;
        }
        let frozen = if beats == BLOCKED_BEATS { BEAT * beats } else { BEAT };
        host.classes().iter().for_each(|class| class.run.count_frozen(frozen));
        if beats == BLOCKED_BEATS {
            self.place = host.process.take_place();
        }
        let blocked = |time: Duration| {
            format!(
                "the locustfile blocked all users of its process for over {time:?}{}; move long \
                 computations and calls that gevent cannot patch to a thread pool",
                self.place
            )
        };
        if beats == BLOCKED_BEATS {
            class.warn(&blocked(BEAT * beats));
        } else if beats >= if class.is_closing.get() { HUNG_BEATS.1 } else { HUNG_BEATS.0 } {
            host.fail(&blocked(BEAT * beats));
        }
    }
}
