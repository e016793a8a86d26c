//! A user class as a program of the engine.

use std::cell::{Cell, OnceCell};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_engine::{
    ExternalProcess, Lifecycle, Policy, Program, Run, Runtime, RuntimeError, SavedVu, Spawner, Vu,
};
use hyperscale_locust::Place;
use hyperscale_net::clock;
use hyperscale_plan::{LocustStep, RuntimeName, Workflow};
use hyperscale_protocol_http::{HttpSettings, HttpVersion};

use crate::class::Class;
use crate::frames::Down;
use crate::host::{Host, Phase};
use crate::pulse::Reading;
use crate::supervisor::host_for;
use crate::vu::UserVu;

/// Maximum time for `on_stop` and the listeners of the stop.
const CLOSE_MAX: Duration = Duration::from_secs(25);
/// A stop must leave this time for the last window.
const CLOSE_MARGIN: Duration = Duration::from_millis(500);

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
        Policy { assigns_vus_round_robin: true, ..Policy::default() }
    }

    fn load(&self, run: &Run) -> Result<Rc<dyn Program>, RuntimeError> {
        if !self.is_allowed {
            return Err(
                "workers run locustfiles only if their operator allows it: --allow-python".into()
            );
        }
        if HttpSettings::read(&run.plan().protocols).map_err(|error| error.to_string())?.version
            != HttpVersion::V1
        {
            return Err("the requests of a locustfile use HTTP/1.1".into());
        }
        let task = run.workflow().locust().ok_or("the workflow has no user class")?.clone();
        Ok(Rc::new(ClassProgram { task, open: OnceCell::new(), measured: Cell::default() }))
    }
}

struct ClassProgram {
    task: LocustStep,
    open: OnceCell<(Rc<Host>, Rc<Class>)>,
    /// The reading at the end of the last window.
    measured: Cell<Reading>,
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
                self.open.get_or_init(|| (host, Class::new(run, &self.task).into()));
            host.join(class);
            host.until(|| host.phase() > Phase::Starting || run.is_stopping()).await;
            host.unfit.borrow().clone().map_or(Ok(()), |reason| Err(reason.into()))
        })
    }

    fn close(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(async move {
            if let Some((host, class)) = self.open.get() {
                close(host, class).await;
            }
        })
    }

    fn take_busy(&self) -> u16 {
        let Some((host, _)) = self.open.get().filter(|it| it.0.phase() == Phase::Running) else {
            return 0;
        };
        let latest = host.pulse.borrow().latest;
        let without_reply = if self.backlog() > Duration::from_millis(100) { 1_000 } else { 0 };
        latest.busy_since(self.measured.replace(latest)).unwrap_or(without_reply)
    }

    fn backlog(&self) -> Duration {
        self.open
            .get()
            .map_or(Duration::ZERO, |(host, _)| host.pulse.borrow().backlog(clock::now()))
    }

    fn deliver(&self, letter: &[u8]) {
        // All classes of the process get it.
        if let Some((host, class)) = self.open.get()
            && host.first_class().is_some_and(|first| Rc::ptr_eq(&first, class))
        {
            host.send(Down::Letter, 0, letter);
        }
    }
}

/// Waits for `on_stop` of the class's users. The last class then ends the process.
async fn close(host: &Host, class: &Rc<Class>) {
    let (run, limit) = (&class.run, clock::now() + CLOSE_MAX);
    let is_late =
        || clock::now() + CLOSE_MARGIN >= run.stop_deadline().map_or(limit, |it| it.min(limit));
    class.is_closing.set(true);
    host.until(|| class.users.get() == 0 || is_late()).await;
    host.requests.abandon(class).await;
    class.note_end();
    let has_users = class.users.get() > 0;
    let is_first_process = host.place == Place::FirstProcess;
    let expects_more =
        is_first_process && host.joined.get() < run.plan().workflows.len() && !run.is_stopping();
    let is_last = host.classes().len() == 1 && !expects_more;
    if is_last {
        host.advance(Phase::Ending);
        host.send(Down::End, 0, &[]);
        host.until(is_late).await;
    }
    if host.phase() < Phase::Ended && (has_users || is_last) {
        let what = if has_users { "`on_stop` of some users" } else { "a listener of the stop" };
        class.warn(&format!("{what} did not finish in time"));
    }
    if is_last {
        // The first process still has to write Locust's results. Its client ends it.
        if !is_first_process {
            host.process.end();
        }
        host.advance(Phase::Ended);
    }
    host.leave(class);
}
