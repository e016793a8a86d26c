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
use serde_json::json;
use tokio::sync::Notify;

use crate::class::Class;
use crate::frames::{Down, Up};
use crate::pulse::{Pulse, Reading};
use crate::requests::{Requests, count_sample};
use crate::user::{TaskEnd, User};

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

pub(crate) struct Host {
    pub(crate) process: Arc<Process>,
    pub(crate) place: Place,
    pub(crate) requests: Rc<Requests>,
    pub(crate) pulse: RefCell<Pulse>,
    /// The reason why the test cannot run on this worker.
    pub(crate) unfit: RefCell<Option<String>>,
    /// The number of classes that have joined so far.
    pub(crate) joined: Cell<usize>,
    phase: Cell<Phase>,
    classes: RefCell<Vec<Rc<Class>>>,
    users: RefCell<HashMap<u32, Rc<User>>>,
    last_user: Cell<u32>,
    changed: Notify,
}

impl Host {
    pub(crate) fn new(process: Arc<Process>, place: Place) -> Self {
        let (requests, pulse, unfit, joined, classes, users, last_user, changed) =
            Default::default();
        let phase = Cell::new(Phase::Starting);
        Self {
            process,
            place,
            requests,
            pulse,
            unfit,
            joined,
            phase,
            classes,
            users,
            last_user,
            changed,
        }
    }

    pub(crate) const fn phase(&self) -> Phase {
        self.phase.get()
    }

    pub(crate) fn advance(&self, to: Phase) {
        self.phase.set(self.phase().max(to));
        self.changed.notify_waiters();
    }

    /// Waits until the condition holds, or the process has ended. It is checked on each change of
    /// the phase, when a user ends, and on each beat of the supervisor.
    pub(crate) async fn until(&self, condition: impl Fn() -> bool) {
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

    pub(crate) fn send(&self, kind: Down, number: u32, payload: &[u8]) {
        self.requests.link.send(kind, number, &[payload]);
    }

    pub(crate) fn classes(&self) -> Vec<Rc<Class>> {
        self.classes.borrow().clone()
    }

    /// The class that counts what belongs to no user, and carries the letters.
    pub(crate) fn first_class(&self) -> Option<Rc<Class>> {
        self.classes.borrow().first().cloned()
    }

    pub(crate) fn join(&self, class: &Rc<Class>) {
        self.classes.borrow_mut().push(Rc::clone(class));
        self.joined.update(|joined| joined + 1);
        let run = &class.run;
        // The coordinator knows from these that all processes have come.
        let shares = run.plan().workflows.iter().filter_map(|workflow| {
            let (name, vus) = (&workflow.locust()?.class, u64::from(workflow.load.vus_max()));
            Some(json!([name, if *name == class.name { run.slice.count(vus) } else { 0 }, vus]))
        });
        self.send(Down::Join, 0, shares.collect::<serde_json::Value>().to_string().as_bytes());
    }

    pub(crate) fn leave(&self, class: &Rc<Class>) {
        self.classes.borrow_mut().retain(|other| !Rc::ptr_eq(other, class));
        self.users.borrow_mut().retain(|_, user| !Rc::ptr_eq(&user.class, class));
    }

    pub(crate) fn start_user(&self, class: &Rc<Class>, wait: DeclaredWait) -> Rc<User> {
        self.advance(Phase::Running);
        self.last_user.update(|last| last.checked_add(1).unwrap_or(1));
        let user = Rc::new(User::new(self.last_user.get(), Rc::clone(class), wait));
        self.users.borrow_mut().insert(user.number, Rc::clone(&user));
        class.users.update(|users| users + 1);
        self.send(Down::Start, user.number, class.name.as_bytes());
        user
    }

    /// Asks how far the process is behind, and tells it the time of the load.
    pub(crate) fn ping(&self, class: &Class) {
        let now = clock::now();
        self.pulse.borrow_mut().on_ping(now);
        self.send(Down::Ping, 0, &class.run.clock.load_time(now).as_secs_f64().to_le_bytes());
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

    pub(crate) fn on_frame(&self, number: u32, frame: Up<'_>) {
        let user = |number| self.users.borrow().get(&number).cloned();
        let class = || user(number).map(|it| Rc::clone(&it.class)).or_else(|| self.first_class());
        match frame {
            Up::Request(request) => {
                // A user is unknown if its class has given up on it. It then sends nothing more.
                user(request.user)
                    .into_iter()
                    .for_each(|it| self.requests.send(number, it, &request));
            }
            Up::Verdict(verdict) => self.requests.settle(number, verdict),
            Up::Sample(sample) => {
                user(number).iter().for_each(|it| it.has_requested.set(true));
                if let Some(class) = class() {
                    count_sample(&class, user(number).as_deref(), sample);
                }
            }
            Up::Done(wait) => user(number).iter().for_each(|it| it.on_end(TaskEnd::Done(wait))),
            Up::Gone(leaving) => {
                let Some(user) = self.users.borrow_mut().remove(&number) else { return };
                user.class.users.update(|users| users - 1);
                user.on_end(TaskEnd::Gone(leaving));
                self.wake();
            }
            Up::Exception(text) => {
                user(number).iter().for_each(|it| it.troubles.borrow_mut().has_raised = true);
                class().iter().for_each(|class| class.count_exception(&text));
            }
            Up::Close(pool) => user(number).iter().for_each(|user| user.close_pool(pool)),
            Up::Pong { now, idle } => {
                let lag = self.pulse.borrow_mut().on_pong(clock::now(), Reading { now, idle });
                if let Some(class) = class().filter(|_| self.phase() == Phase::Running) {
                    class.run.recorder.borrow_mut().lag(lag);
                }
            }
            Up::Trust(pem) => {
                class().iter().for_each(|it| self.requests.add_trust(number, it, &pem))
            }
            Up::Letter(bytes) => {
                class().iter().for_each(|it| it.run.send_to_coordinator(bytes.to_vec()))
            }
            Up::Warning(text) => class().iter().for_each(|class| class.warn(&text)),
            Up::Stuck(time, text) => {
                class().iter().for_each(|class| class.count_stuck(time, &text))
            }
            Up::Quit(why) => self.abort(Abort::Script, &why, Stop::Graceful),
            Up::Failed(why) => self.abort(Abort::InitFailed, &why, Stop::Graceful),
            Up::Unfit(why) => {
                self.unfit.replace(Some(why.into()));
                self.advance(Phase::Ended);
            }
            Up::Ready => self.advance(Phase::Ready),
            Up::Ended => self.advance(Phase::Ended),
        }
    }
}
