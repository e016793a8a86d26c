//! A virtual user: a task that runs iterations, one after the other, over its own connections.

mod checks;
mod exchange;
mod request;
mod steps;
mod timers;
mod tokens;
mod visit;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_expr::{EvalError, Scope};
use hyperscale_metrics::{LoadCause, OwnLimit, SeriesIndex};
use hyperscale_model::SplitMix;
use hyperscale_net::clock;
use hyperscale_plan::LocalIndex;
use hyperscale_plan::expr::Value;
use hyperscale_protocols::{KeptResponse, Notes, Sessions};

use crate::captured::CapturedMemory;
use crate::control::Control;
use crate::flight::Flight;
use crate::run::Run;
use crate::scope::{Place, UserScope};
use crate::script::ScriptVu;
use crate::watchdog::Watchdog;
pub(crate) use checks::limit_behind;
pub(crate) use exchange::{Caller, Judged, Role, Terms, Tried};
pub(crate) use tokens::Tokens;
use visit::Visit;

/// Pause of a VU after a request that could not be made.
const UNSENT_PAUSE: Duration = Duration::from_millis(10);

/// What follows a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    Next,
    EndIteration,
    EndVu,
}

/// The kind of step that has failed an iteration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailedBy {
    /// `assert`, `fail`, or `on_max: fail`.
    Rule,
    Request,
}

/// What a user has of its protocols.
#[derive(Debug)]
pub(crate) struct Net {
    pub(crate) sessions: Sessions,
    /// The last response.
    pub(crate) kept: KeptResponse,
    /// For a transcript with requests.
    pub(crate) notes: Option<Box<Notes>>,
    /// See [`hyperscale_protocols::Provisional`].
    #[expect(clippy::box_collection, reason = "most VUs have none, and there are millions")]
    pub(crate) provisional: Option<Box<BTreeMap<u64, (hyperscale_metrics::SeriesIndex, f64)>>>,
}

/// A user's own state.
pub(crate) struct User {
    pub(crate) run: Rc<Run>,
    pub(crate) control: Rc<Control>,
    /// Its number within the slice.
    pub(crate) number: u64,
    /// Iterations that it has begun.
    pub(crate) begun: u64,
    pub(crate) place: Place,
    /// Its variables; those without a value yet are `None`.
    pub(crate) locals: Vec<Option<Value>>,
    captured: CapturedMemory,
    pub(crate) net: Net,
    pub(crate) watchdog: Watchdog,
    random: SplitMix,
    /// The next request counts from here instead of from its own start.
    pub(crate) intended: Option<Instant>,
    /// Whether the iteration has come to a request.
    pub(crate) has_requested: bool,
    /// A limit of Hyperscale that the iteration has reached.
    pub(crate) limit: Option<OwnLimit>,
    /// When the first request of the iteration was due.
    pub(crate) first_due: Option<Instant>,
    /// Why the generator could not send a request of the iteration.
    pub(crate) unsent: Option<LoadCause>,
    /// The iteration and the groups whose durations are being measured, the innermost last.
    #[expect(
        clippy::box_collection,
        reason = "the fastest tests have none, and each task must stay small"
    )]
    timers: Option<Box<Vec<(SeriesIndex, Instant)>>>,
    /// Set if `stop: vu` ended it, not a failure.
    pub(crate) has_stopped: bool,
    /// What has failed the iteration, the setup or the teardown.
    failed_by: Option<FailedBy>,
    /// Total time that it has waited for the lease.
    unleased: Duration,
    /// Requests that last as long as a stream of its script, by the stream's number.
    #[expect(clippy::box_collection, reason = "few VUs have any, and each task must stay small")]
    streams: Option<Box<BTreeMap<u64, Flight>>>,
    /// Those who run the branches of `parallel` for it.
    helpers: Vec<User>,
    /// Its page, cache, and tokens, since it first needed any.
    visit: Option<Box<Visit>>,
    /// Its script, since the first call.
    pub(crate) script: Option<Box<ScriptVu>>,
}

impl User {
    pub(crate) fn new(run: Rc<Run>, control: Rc<Control>, number: u64) -> Self {
        let user = run.slice.global(number).unwrap_or(number);
        let random = SplitMix::new(run.seed_of(user, 0));
        let locals = vec![None; run.workflow().locals.len()];
        let kept = KeptResponse::new(&run.bodies);
        let is_noted = run.transcript.as_ref().is_some_and(|transcript| transcript.has_requests);
        let notes = is_noted.then(Box::default);
        let net = Net { sessions: Sessions::default(), kept, notes, provisional: None };
        Self {
            captured: CapturedMemory::new(&run.bodies),
            run,
            control,
            number,
            begun: 0,
            place: Place { user, ..Place::default() },
            locals,
            net,
            watchdog: Watchdog::default(),
            random,
            intended: None,
            has_requested: false,
            limit: None,
            has_stopped: false,
            failed_by: None,
            first_due: None,
            unsent: None,
            timers: None,
            unleased: Duration::ZERO,
            streams: None,
            helpers: Vec::new(),
            visit: None,
            script: None,
        }
    }

    /// Resets what belongs to one iteration. `row` is its number over the whole load.
    pub(crate) fn prepare_iteration(&mut self, row: u64, draw: Option<u64>) {
        let run = Rc::clone(&self.run);
        (self.has_requested, self.failed_by) = (false, None);
        (self.first_due, self.unsent) = (None, None);
        self.place.is_in_iteration = true;
        self.place.iteration = self.begun;
        self.place.row = row;
        self.place.draw = draw;
        self.random = SplitMix::new(run.seed_of(row, 1));
        for &local in &run.program.iteration_locals {
            self.locals[local.get()] = None;
        }
        self.captured.update(&self.locals);
        if run.renews_cookies {
            self.net.sessions.renew_cookies();
        }
        self.visit.iter_mut().for_each(|visit| visit.begin_iteration(run.renews_cookies));
    }

    pub(crate) fn setup<'a>(&'a mut self, run: &'a Run) -> impl Future<Output = Flow> {
        (self.place.is_in_iteration, self.failed_by, self.unsent) = (false, None, None);
        self.steps(&run.program.setup)
    }

    #[expect(clippy::manual_async_fn, reason = "an async function would store its arguments twice")]
    pub(crate) fn iteration<'a>(&'a mut self, run: &'a Run) -> impl Future<Output = Flow> {
        async move {
            self.start_timer(run.program.iteration_duration);
            let flow = self.steps(&run.program.steps).await;
            self.stop_timer(run.program.iteration_duration);
            if run.plan().net.renews_connections {
                self.drop_connections();
            }
            flow
        }
    }

    /// Counts the end of an iteration, at the time at which its first request was due.
    pub(crate) fn count_iteration(&mut self, was_cut: bool) {
        let (run, due) = (&self.run, self.first_due.unwrap_or_else(clock::now));
        let (has_failed, unsent) = (self.failed_by.is_some(), self.unsent.filter(|_| !was_cut));
        run.as_due_at(due, || {
            run.end_iteration(self.number, was_cut);
            if has_failed || (!was_cut && unsent.is_none()) {
                run.record(
                    run.program.failed_iterations(self.failed_by),
                    f64::from(u8::from(has_failed)),
                );
            }
        });
        match (unsent, self.limit.take().filter(|_| !was_cut)) {
            (Some(cause), _) => run.take_back(cause, due),
            (None, Some(limit)) => run.tally.borrow_mut().counts.limit(limit),
            (None, None) => {}
        }
        if was_cut {
            self.cut_timers();
        }
    }

    /// Closes the connections of its requests, also those of its helpers. Cookies and sockets stay.
    fn drop_connections(&mut self) {
        let (sessions, mut none) = (&mut self.net.sessions, Sessions::default());
        // Lending replaces the shared connections, and the jar with them.
        *none.jar() = sessions.jar().clone();
        none.lend_to(sessions);
        none.swap_connections(sessions);
        self.helpers.iter_mut().for_each(Self::drop_connections);
    }

    pub(crate) fn teardown<'a>(&'a mut self, run: &'a Run) -> impl Future<Output = Flow> {
        (self.place.is_in_iteration, self.failed_by, self.unsent) = (false, None, None);
        self.steps(&run.program.teardown)
    }

    pub(crate) fn evaluate<T>(
        &mut self,
        work: impl FnOnce(&mut dyn Scope) -> Result<T, EvalError>,
    ) -> Result<T, EvalError> {
        let Self { run, place, locals, random, net, .. } = self;
        let sessions = &net.sessions;
        work(&mut UserScope { run, place: *place, locals, random, sessions, response: None })
    }

    /// At least so many others who work for this VU, with all that it has.
    pub(crate) fn lend_helpers(&mut self, count: usize) -> Vec<Self> {
        while self.helpers.len() < count {
            let helper = Self::new(Rc::clone(&self.run), Rc::clone(&self.control), self.number);
            self.helpers.push(helper);
        }
        let mut helpers = std::mem::take(&mut self.helpers);
        let intended = self.intended.take();
        helpers[..count].iter_mut().for_each(|helper| self.brief(helper, intended));
        helpers
    }

    /// Tells the protocols, also those of the helpers that take parallel steps.
    pub(crate) fn end_iteration(&mut self, is_whole: bool) {
        self.net.sessions.end_iteration(is_whole);
        if let Some(values) = self.net.provisional.take() {
            values.values().for_each(|&(series, value)| self.run.record_now(series, value));
        }
        self.helpers.iter_mut().for_each(|helper| helper.end_iteration(is_whole));
    }

    /// The first ones of them have worked.
    pub(crate) fn take_helpers(&mut self, mut helpers: Vec<Self>, count: usize) {
        helpers[..count].iter_mut().for_each(|helper| self.debrief(helper));
        self.helpers = helpers;
    }

    /// One who works for this VU while that goes on. It gets the VU's connections in exchange for its own, and
    /// [`Self::take_helper`] exchanges them again. So the VU always has the last ones that became idle.
    pub(crate) fn lend_helper(&mut self) -> Self {
        let (mut helper, intended) = (self.spare_helper(), self.intended.take());
        self.brief(&mut helper, intended);
        self.net.sessions.swap_connections(&mut helper.net.sessions);
        helper
    }

    pub(crate) fn take_helper(&mut self, mut helper: Self) {
        self.debrief(&mut helper);
        self.net.sessions.swap_connections(&mut helper.net.sessions);
        self.keep_helper(helper);
    }

    /// A helper that has nothing of this VU.
    pub(crate) fn spare_helper(&mut self) -> Self {
        let new = || Self::new(Rc::clone(&self.run), Rc::clone(&self.control), self.number);
        self.helpers.pop().unwrap_or_else(new)
    }

    pub(crate) fn keep_helper(&mut self, helper: Self) {
        self.helpers.push(helper);
    }

    fn brief(&mut self, helper: &mut Self, intended: Option<Instant>) {
        (helper.place, helper.intended) = (self.place, intended);
        (helper.has_requested, helper.unleased) = (false, self.unleased);
        (helper.first_due, helper.failed_by, helper.unsent) = (None, self.failed_by, None);
        helper.locals.clone_from(&self.locals);
        helper.random = self.random.fork();
        if self.run.program.has_visits {
            helper.visit = Some(self.visit.get_or_insert_default().clone());
        }
        self.net.sessions.lend_to(&mut helper.net.sessions);
    }

    fn debrief(&mut self, helper: &mut Self) {
        self.has_requested |= helper.has_requested;
        self.first_due = self.first_due.or(helper.first_due);
        self.failed_by = self.failed_by.or(helper.failed_by);
        self.unsent = self.unsent.or(helper.unsent.take());
        self.limit = self.limit.or(helper.limit.take());
        self.unleased = self.unleased.max(helper.unleased);
    }

    pub(crate) fn set(&mut self, local: LocalIndex, value: Value) {
        if let Some(slot) = self.locals.get_mut(local.get()) {
            *slot = Some(value);
        }
    }
}

impl Run {
    /// Counts a value of a metric that is no gauge, if the test records the metric.
    fn record(&self, series: Option<SeriesIndex>, value: f64) {
        if let Some(series) = series {
            self.recorder.borrow_mut().record(series, Duration::ZERO, value);
        }
    }
}
