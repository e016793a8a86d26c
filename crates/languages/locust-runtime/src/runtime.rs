//! A user class as a program of the engine.

use std::cell::{Cell, OnceCell};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_engine::{
    ExternalProcess, Lifecycle, MoveEffects, Policy, Program, Run, Runtime, RuntimeError, SavedVu,
    Spawner, Vu,
};
use hyperscale_locust::Place;
use hyperscale_net::clock;
use hyperscale_plan::{LocustStep, RuntimeName, Workflow};
use hyperscale_protocol_http::{HttpSettings, HttpVersion};

use crate::class::UserClass;
use crate::error::WorkflowError;
use crate::frames::ToPython;
use crate::host::{Phase, PythonHost};
use crate::launch::host_for;
use crate::pulse::ClockReading;
use crate::vu::UserVu;

/// Maximum time for `on_stop` and the listeners of the stop.
const CLOSE_MAX: Duration = Duration::from_secs(25);
/// A stop must leave this time for sending the last metrics.
const CLOSE_MARGIN: Duration = Duration::from_millis(500);
/// Without any new reading, a process counts as fully busy once a ping has waited this long.
const BUSY_BACKLOG: Duration = Duration::from_millis(100);

/// The runtime for workflows that were compiled from a locustfile.
#[derive(Debug)]
pub struct PythonRuntime {
    /// Python is not confined, so the operator of a worker has to allow it.
    pub is_allowed: bool,
}

impl Runtime for PythonRuntime {
    fn name(&self) -> RuntimeName {
        RuntimeName::Locust
    }

    fn policy(&self, _workflow: &Workflow) -> Policy {
        Policy { assigns_vus_round_robin: true, has_external_vus: true, ..Policy::default() }
    }

    fn load(&self, run: &Run) -> Result<Rc<dyn Program>, RuntimeError> {
        if !self.is_allowed {
            return Err(WorkflowError::PythonNotAllowed.into());
        }
        if HttpSettings::read(&run.plan().protocols)?.version != HttpVersion::V1 {
            return Err(WorkflowError::HttpVersion.into());
        }

        let task = run.workflow().locust().ok_or(WorkflowError::NoUserClass)?.clone();
        Ok(Rc::new(ClassProgram { task, open: OnceCell::new(), last_reading: Cell::default() }))
    }
}

struct ClassProgram {
    task: LocustStep,
    /// Set once the class has joined a process.
    open: OnceCell<(Rc<PythonHost>, Rc<UserClass>)>,
    /// The reading at the end of the last window.
    last_reading: Cell<ClockReading>,
}

impl Program for ClassProgram {
    fn spawn(self: Rc<Self>, vu: Vu, _saved: Option<SavedVu>, spawner: Spawner<'_>) {
        // The engine starts no load of an external process that is not open.
        if let Some((host, class)) = self.open.get().cloned() {
            spawner.spawn(UserVu::new(vu, host, class));
        }
    }

    fn lifecycle(&self) -> Lifecycle {
        Lifecycle { has_start: true, has_close: true, has_requests: true, ..Lifecycle::default() }
    }

    fn move_effects(&self, _run: &Run) -> MoveEffects {
        let warnings = vec!["Python's variables do not move, so they may have repeated data"];
        MoveEffects { warnings, ..MoveEffects::default() }
    }

    fn external_process(&self) -> Option<&dyn ExternalProcess> {
        Some(self)
    }
}

impl ExternalProcess for ClassProgram {
    fn open<'a>(
        &'a self,
        run: &'a Rc<Run>,
    ) -> Pin<Box<dyn Future<Output = Result<(), RuntimeError>> + 'a>> {
        Box::pin(async move {
            if run.is_stopping() {
                return Ok(());
            }

            let host = host_for(run, &self.task)?;
            let (host, class) =
                self.open.get_or_init(|| (host, UserClass::new(run, &self.task).into()));
            host.join(class);

            host.wait_until(|| host.phase() > Phase::Starting || run.is_stopping()).await;
            match host.unfit_reason.borrow().clone() {
                Some(reason) => Err(WorkflowError::Unfit { reason }.into()),
                None => Ok(()),
            }
        })
    }

    fn close(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(async move {
            if let Some((host, class)) = self.open.get() {
                close_class(host, class).await;
            }
        })
    }

    fn take_busy(&self) -> u16 {
        let Some((host, _)) = self.open.get() else { return 0 };
        if host.phase() != Phase::Running {
            return 0;
        }

        let latest = host.pings.borrow().latest;
        let without_reply = if self.backlog() > BUSY_BACKLOG { 1_000 } else { 0 };
        latest.busy_since(self.last_reading.replace(latest)).unwrap_or(without_reply)
    }

    fn backlog(&self) -> Duration {
        self.open
            .get()
            .map_or(Duration::ZERO, |(host, _)| host.pings.borrow().backlog(clock::now()))
    }

    fn deliver(&self, message: &[u8]) {
        // The engine delivers a message to every class, but their process needs it only once.
        if let Some((host, class)) = self.open.get()
            && host.first_class().is_some_and(|first| Rc::ptr_eq(&first, class))
        {
            host.send(ToPython::CoordinatorMessage, 0, message);
        }
    }
}

/// Waits for `on_stop` of the class's users. The last class then ends the process.
async fn close_class(host: &PythonHost, class: &Rc<UserClass>) {
    let run = &class.run;
    let own_deadline = clock::now() + CLOSE_MAX;
    // A stop with an earlier deadline can arrive during the waits below.
    let is_out_of_time = || {
        let now = clock::now();
        let deadline = run.stop_deadline().map_or(own_deadline, |stop| stop.min(own_deadline));
        now + CLOSE_MARGIN >= deadline
    };

    // If the process of another core is killed, for example, all cores of the attempt stop at
    // once. The locustfile is then not to blame for what it cannot finish.
    let has_no_time = is_out_of_time();

    // This makes the supervisor give up sooner on a blocked process.
    class.is_closing.set(true);
    host.wait_until(|| class.users.get() == 0 || is_out_of_time()).await;
    // Count the requests that are still open, and record the time at which the class's load ended.
    host.requests.abandon(class).await;
    class.note_end();
    let has_unfinished_users = class.users.get() > 0;

    // The first process is the one in which the client has read the locustfile. It cannot be
    // started again, so it must stay for classes that have not joined yet.
    let is_first_process = host.place == Place::FirstProcess;
    let expects_more_classes =
        is_first_process && host.joined.get() < run.plan().workflows.len() && !run.is_stopping();
    let is_last_class = host.classes().len() == 1 && !expects_more_classes;
    if is_last_class {
        // Python now runs the listeners of `test_stop`. The wait also ends when they have finished.
        host.advance(Phase::Ending);
        // The number 0 addresses the whole process, and not a user.
        host.send(ToPython::End, 0, &[]);
        host.wait_until(is_out_of_time).await;
    }

    if host.phase() < Phase::Ended {
        let problem = if has_no_time {
            "may not have run, because the load had to stop at once"
        } else {
            "did not finish in time"
        };
        if has_unfinished_users {
            class.warn(&format!("`on_stop` of some users {problem}"));
        } else if is_last_class {
            class.warn(&format!("a listener of the stop {problem}"));
        }
    }

    if is_last_class {
        // The first process still has to write Locust's results. Its client ends it.
        if !is_first_process {
            // This kills the process, and removes its files.
            host.process.end();
        }
        host.advance(Phase::Ended);
    }
    host.leave(class);
}
