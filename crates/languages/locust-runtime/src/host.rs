//! The Python process of one job on one core, with its classes and users.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use hyperscale_engine::{DeclaredWait, Stop};
use hyperscale_locust::{Place, Process};
use hyperscale_model::Abort;
use hyperscale_net::clock;
use hyperscale_plan::{Load, Slice, Workflow};
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::class::UserClass;
use crate::frames::{FromPython, Request, Sample, ToPython, UserExit};
use crate::pulse::{ClockReading, PingTracker};
use crate::requests::{Requests, count_sample};
use crate::user::{TaskEnd, User};

/// The search for a core's first VU covers this many VUs. It matters only for local processes.
const FIRST_VU_MAX: u64 = 1_024;

/// The phases of a process, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// It installs packages, imports the file, or runs the listeners of the start.
    Starting,
    Ready,
    /// A user has started.
    Running,
    /// It runs the listeners of the stop.
    Ending,
    Ended,
}

pub(crate) struct PythonHost {
    pub(crate) process: Arc<Process>,
    pub(crate) place: Place,
    pub(crate) requests: Rc<Requests>,
    pub(crate) pings: RefCell<PingTracker>,
    /// The reason why the test cannot run on this worker.
    pub(crate) unfit_reason: RefCell<Option<String>>,
    /// The number of classes that have joined so far.
    pub(crate) joined: Cell<usize>,
    phase: Cell<Phase>,
    classes: RefCell<Vec<Rc<UserClass>>>,
    users: RefCell<HashMap<u32, Rc<User>>>,
    last_user: Cell<u32>,
    changed: Notify,
}

impl PythonHost {
    pub(crate) fn new(process: Arc<Process>, place: Place) -> Self {
        Self {
            process,
            place,
            requests: Rc::default(),
            pings: RefCell::default(),
            unfit_reason: RefCell::default(),
            joined: Cell::new(0),
            phase: Cell::new(Phase::Starting),
            classes: RefCell::default(),
            users: RefCell::default(),
            last_user: Cell::new(0),
            changed: Notify::new(),
        }
    }

    pub(crate) const fn phase(&self) -> Phase {
        self.phase.get()
    }

    /// Moves on to a later phase. A process never returns to an earlier one.
    pub(crate) fn advance(&self, to: Phase) {
        self.phase.set(self.phase().max(to));
        self.changed.notify_waiters();
    }

    /// Waits until the condition is true, or the process has ended. It is checked on each change of
    /// the phase, when a user ends, and on each tick of the supervisor.
    pub(crate) async fn wait_until(&self, condition: impl Fn() -> bool) {
        loop {
            let changed = pin!(self.changed.notified());
            if self.phase() == Phase::Ended || condition() {
                return;
            }
            changed.await;
        }
    }

    pub(crate) fn wake(&self) {
        self.changed.notify_waiters();
    }

    /// Sends a frame about the user with this `number`, or about the whole process if it is 0.
    pub(crate) fn send(&self, kind: ToPython, number: u32, payload: &[u8]) {
        self.requests.link.send(kind, number, &[payload]);
    }

    pub(crate) fn classes(&self) -> Vec<Rc<UserClass>> {
        self.classes.borrow().clone()
    }

    /// The class that counts what belongs to no user, and carries the coordinator's messages.
    pub(crate) fn first_class(&self) -> Option<Rc<UserClass>> {
        self.classes.borrow().first().cloned()
    }

    pub(crate) fn join(&self, class: &Rc<UserClass>) {
        self.classes.borrow_mut().push(Rc::clone(class));
        self.joined.update(|joined| joined + 1);

        let workflows = class.run.plan().workflows.iter();
        let vu_counts = workflows.filter_map(|workflow| share_of(workflow, class)).collect();
        self.send(ToPython::Join, 0, Value::Array(vu_counts).to_string().as_bytes());
    }

    pub(crate) fn leave(&self, class: &Rc<UserClass>) {
        self.classes.borrow_mut().retain(|other| !Rc::ptr_eq(other, class));
        self.users.borrow_mut().retain(|_, user| !Rc::ptr_eq(&user.class, class));
    }

    pub(crate) fn start_user(&self, class: &Rc<UserClass>, wait: DeclaredWait) -> Rc<User> {
        self.advance(Phase::Running);
        self.last_user.update(|last| last.checked_add(1).unwrap_or(1));
        let user = Rc::new(User::new(self.last_user.get(), Rc::clone(class), wait));
        self.users.borrow_mut().insert(user.number, Rc::clone(&user));
        class.users.update(|users| users + 1);
        self.send(ToPython::Start, user.number, class.name.as_bytes());
        user
    }

    /// Asks how far the process is behind, and tells it the time of the load.
    pub(crate) fn ping(&self, class: &UserClass) {
        let now = clock::now();
        self.pings.borrow_mut().on_ping(now);
        self.send(ToPython::Ping, 0, &class.run.clock.load_time(now).as_secs_f64().to_le_bytes());
    }

    /// Kills the process, and fails the job.
    pub(crate) fn fail(&self, message: &str) {
        self.abort(Abort::InitFailed, message, Stop::Now);
        self.process.kill();
        self.advance(Phase::Ended);
    }

    fn abort(&self, abort: Abort, message: &str, stop: Stop) {
        self.classes().iter().for_each(|class| class.run.abort(abort, message.to_owned(), stop));
    }

    /// Handles a frame from Python. `number` identifies the request in `Request` and `Verdict`, the
    /// CAs in `Trust`, and the user in other frames.
    pub(crate) fn on_frame(&self, number: u32, frame: FromPython<'_>) {
        match frame {
            FromPython::Request(request) => self.on_request(number, &request),
            // A verdict is the final result of a request that the engine has sent. A sample reports
            // a request that Python has sent itself.
            FromPython::Verdict(verdict) => self.requests.apply_verdict(number, verdict),
            FromPython::Sample(sample) => self.on_sample(number, sample),
            FromPython::Trust(ca_pem) => {
                // The CAs belong to the whole process, so any class can supply the base client.
                self.with_class(number, |class| self.requests.add_trust(number, class, &ca_pem));
            }
            FromPython::Close(pool) => self.with_user(number, |user| user.close_pool(pool)),

            // `Done` ends a task or `on_start`, and has the time that the user wants to wait next.
            // `Gone` means that the user itself has ended.
            FromPython::Done(wait) => {
                self.with_user(number, |user| user.on_end(TaskEnd::Done(wait)))
            }
            FromPython::Gone(exit) => self.on_user_gone(number, exit),
            FromPython::Exception(text) => {
                self.with_user(number, |user| user.problems.borrow_mut().has_raised = true);
                self.with_class(number, |class| class.count_exception(&text));
            }
            // A task had been waiting for `time`, outside any request, when its user was stopped.
            FromPython::Stuck(time, text) => {
                self.with_class(number, |class| class.count_stuck(time, &text))
            }
            FromPython::Delayed(time, text) => {
                self.with_class(number, |class| class.count_delay(time, &text))
            }
            FromPython::Warning(text) => self.with_class(number, |class| class.warn(&text)),

            FromPython::Pong { now, idle } => self.on_pong(number, ClockReading { now, idle }),
            // The coordinator is the process that acts as Locust's master.
            FromPython::CoordinatorMessage(bytes) => {
                self.with_class(number, |class| class.run.send_to_coordinator(bytes.to_vec()));
            }

            // These two frames follow the listeners of `test_start` and of `test_stop`.
            FromPython::Ready => self.advance(Phase::Ready),
            FromPython::Ended => self.advance(Phase::Ended),
            FromPython::Quit(reason) => self.abort(Abort::Script, &reason, Stop::Graceful),
            FromPython::Failed(reason) => self.abort(Abort::InitFailed, &reason, Stop::Graceful),
            // This does not abort the job, because another worker may be able to run it.
            FromPython::Unfit(reason) => {
                self.unfit_reason.replace(Some(reason.into()));
                self.advance(Phase::Ended);
            }
        }
    }

    fn on_request(&self, number: u32, request: &Request<'_>) {
        // A user is unknown if its class has given up on it. It then sends nothing more.
        if let Some(user) = self.user(request.user) {
            self.requests.send(number, user, request);
        }
    }

    /// Counts a request that Python has sent with a client of its own.
    fn on_sample(&self, number: u32, sample: Sample<'_>) {
        if let Some(user) = self.user(number) {
            user.has_requested.set(true);
            count_sample(&user.class, Some(&user), sample);
        } else if let Some(class) = self.first_class() {
            count_sample(&class, None, sample);
        }
    }

    fn on_user_gone(&self, number: u32, exit: UserExit) {
        let Some(user) = self.users.borrow_mut().remove(&number) else { return };
        user.class.users.update(|users| users - 1);
        user.on_end(TaskEnd::Gone(exit));
        self.wake();
    }

    /// During the load, the time for which a ping has waited is the lag of the load generator.
    fn on_pong(&self, number: u32, reading: ClockReading) {
        let lag = self.pings.borrow_mut().on_pong(clock::now(), reading);
        if self.phase() == Phase::Running {
            self.with_class(number, |class| class.run.recorder.borrow_mut().lag(lag));
        }
    }

    fn user(&self, number: u32) -> Option<Rc<User>> {
        self.users.borrow().get(&number).cloned()
    }

    fn with_user(&self, number: u32, action: impl FnOnce(&User)) {
        if let Some(user) = self.user(number) {
            action(&user);
        }
    }

    /// Acts on the class of a user, or on the first class if there is no such user.
    fn with_class(&self, number: u32, action: impl FnOnce(&UserClass)) {
        if let Some(user) = self.user(number) {
            action(&user.class);
        } else if let Some(class) = self.first_class() {
            action(&class);
        }
    }
}

/// Describes the part of a workflow that joins a process with `class`, as a `Share` in `worker.py`.
fn share_of(workflow: &Workflow, class: &UserClass) -> Option<Value> {
    let name = &workflow.locust()?.class;
    let slice = (*name == class.name).then_some(&class.run.slice);

    let awaits_users = matches!(workflow.load, Load::ExternallyControlled { vus: 0, .. });
    let vus_max = u64::from(workflow.load.vus_max());
    let users = if awaits_users { 0 } else { vus_max };
    // The coordinator adds up the slots to know when all processes have started. In a directed job,
    // a process without planned users has slots too.
    let slots = if workflow.is_directed { workflow.cores_max(&Slice::whole()) } else { vus_max };

    Some(json!({
        "name": name,
        "users": slice.map_or(0, |slice| slice.count(users)),
        "all_users": users,
        "slots": slice.map_or(0, |slice| slice.count(slots)),
        "all_slots": slots,
        "first_vu": slice.and_then(|slice| (0..FIRST_VU_MAX).find(|vu| slice.count(vu + 1) > 0)),
    }))
}
