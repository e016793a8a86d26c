//! The state of an attempt on one core.

mod external_process;
pub(crate) mod load_clock;
pub(crate) mod stop;
pub(crate) mod unique_rows;
pub(crate) mod vu_counts;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{Exchange, LoadCause, LoadCounts, Recorder, Screenshot, SeriesIndex};
use hyperscale_model::{Abort, Outcome, SplitMix};
use hyperscale_net::{Dialer, Targets, clock};
use hyperscale_plan::credentials::Redactor;
use hyperscale_plan::expr::Value;
use hyperscale_plan::{
    Batch, CheckIndex, Load, LoadKind, LoadSteering, LocalIndex, Plan, Scrape, Slice, StepIndex,
    Supply, Transcript, Workflow,
};
use hyperscale_protocol::{BodyBudget, Context, Notes, PluginRule, Registry, Scraper};
use hyperscale_protocol_http::Protocols;
use tokio::sync::{Notify, mpsc};

use crate::messages::{CoreEvent, CoreMessage, Shared};
use crate::policy::{Lifecycle, Policy};
use crate::progress::Counters;
use crate::record::examples::Examples;
use crate::record::extras::WindowExtras;
use crate::record::iteration_series::IterationSeries;
use crate::record::log::TestLog;
use crate::record::sampler::Sampler;
use crate::record::tally::{Share, Tally};
use crate::run::load_clock::LoadClock;
use crate::run::stop::StopState;
use crate::run::unique_rows::RowDraws;
use crate::run::vu_counts::VuCounts;
use crate::schedule::draws::NoRows;
use crate::schedule::iterations::Iterations;
use crate::schedule::lease::Lease;
use crate::vu::control::Control;
use crate::work::{Stop, Work};

/// Creates the scraper for an endpoint, with the clients of a core.
pub type NewScraper = fn(&Scrape, &Protocols) -> Box<dyn Scraper>;

/// State shared by all attempts on a core.
#[derive(Debug)]
pub(crate) struct CoreState {
    pub(crate) core: u32,
    pub(crate) events: mpsc::Sender<CoreEvent>,
    pub(crate) scratch: Rc<RefCell<Box<[u8]>>>,
    pub(crate) lease: Rc<Lease>,
    pub(crate) stop_limit: Duration,
    pub(crate) targets: Rc<Targets>,
    pub(crate) protocols: Registry,
    pub(crate) scraper: Option<NewScraper>,
    pub(crate) plugins: Rc<[PluginRule]>,
    pub(crate) bodies: Arc<BodyBudget>,
    pub(crate) transcript: Option<Transcript>,
}

/// The state that the VUs of an attempt share on one core.
pub struct Run {
    /// The attempt, with its plan, files, and secrets.
    pub work: Arc<Work>,
    /// This core's share of the load.
    pub slice: Slice,
    pub(crate) policy: Policy,
    pub(crate) lifecycle: Lifecycle,
    shared: Shared,
    core_state: Rc<CoreState>,
    /// The clients of the core, with the settings of the test.
    pub protocols: Protocols,
    /// Each iteration has a cookie jar of its own.
    pub renews_cookies: bool,
    /// Variables that are cleared before each iteration: all but those of the VU's setup.
    pub(crate) iteration_locals: Vec<LocalIndex>,

    /// The job time and the load time.
    pub clock: LoadClock,
    /// The draws of unique rows.
    pub rows: RowDraws,
    /// Counts of active VUs and ended iterations.
    pub vus: VuCounts,
    pub(crate) stop: StopState,
    pub(crate) lease: Rc<Lease>,
    /// Iterations of this core's share that earlier attempts have done.
    pub(crate) iterations_done: u64,
    has_fixed_count: bool,
    pub(crate) iterations: Arc<Iterations>,
    /// VUs of an arrival rate that wait for an iteration.
    pub(crate) idle: RefCell<Vec<Rc<Control>>>,
    /// The load time from which another attempt starts the iterations, and the deadline of this
    /// one.
    pub(crate) handover: Cell<Option<(Duration, Instant)>>,
    /// Wakes the executor after a stop, a pause, a handover, or a change of the rows.
    pub(crate) changed: Notify,

    /// The metrics of the current window.
    pub recorder: RefCell<Recorder>,
    /// Present if an output wants samples.
    pub sampler: Option<Box<Sampler>>,
    pub(crate) extras: WindowExtras,
    pub(crate) tally: RefCell<Tally>,
    pub(crate) series: IterationSeries,
    pub(crate) published: RefCell<BTreeMap<String, Value>>,
    log: TestLog,
}

impl Run {
    pub(crate) fn new(
        work: Arc<Work>,
        slice: Slice,
        policy: Policy,
        shared: Shared,
        core_state: &Rc<CoreState>,
    ) -> Result<Self, String> {
        let plan = &work.plan;
        let workflow = plan.workflow(work.workflow()).ok_or("unknown workflow")?;
        let owner = work.attempt.to_string();
        let dialer = Rc::new(Dialer::new(owner, &plan.net, &work.secrets, &core_state.targets));
        if policy.uses_proxy_variables {
            dialer.use_environment();
        }
        let job = work.attempt.shard.job.as_u128();
        let run = u64::try_from(job & u128::from(u64::MAX)).unwrap_or_default();
        let of_protocols = hyperscale_protocol::Shared {
            dialer,
            scratch: Rc::clone(&core_state.scratch),
            run,
            late: Default::default(),
        };
        let protocols = Protocols::new(of_protocols, &plan.protocols, &work.secrets)?;
        let mut recorder = Recorder::new(plan.steps.len(), plan.checks.len());
        let iterations_done = policy.done_before(&work, &slice, workflow);
        let of = |slice, done| {
            Arc::new(Iterations::new(slice, workflow.load.iterations_of(slice), done))
        };
        let is_shared = matches!(workflow.load, Load::SharedIterations { .. });
        let iterations = if policy.shares_iterations || is_shared {
            Arc::clone(shared.iterations.get_or_init(|| of(&work.slice, work.iterations_done)))
        } else {
            of(&slice, iterations_done)
        };
        let (of_vu, locals) =
            (workflow.vu_locals(), (0..).map(LocalIndex).take(workflow.locals.len()));
        let examples = RefCell::new(Examples::new(plan.run.samples));
        Ok(Self {
            slice,
            policy,
            lifecycle: Lifecycle::default(),
            renews_cookies: protocols.renews_cookies(workflow.load.kind()),
            protocols,
            iteration_locals: locals.filter(|local| !of_vu.contains(local)).collect(),
            clock: LoadClock::new(work.steering.clone()),
            rows: RowDraws::new(shared.draws.clone(), &work),
            vus: VuCounts::default(),
            stop: StopState::default(),
            lease: Rc::clone(&core_state.lease),
            iterations_done,
            has_fixed_count: workflow.load.kind() == LoadKind::Iterations,
            iterations,
            idle: RefCell::default(),
            handover: Cell::new(None),
            changed: Notify::new(),
            series: IterationSeries::new(&work, workflow, &mut recorder),
            recorder: RefCell::new(recorder),
            sampler: None,
            extras: WindowExtras { examples, ..WindowExtras::default() },
            tally: RefCell::default(),
            published: RefCell::default(),
            log: TestLog::default(),
            shared,
            core_state: Rc::clone(core_state),
            work,
        })
    }

    /// State of the runtime that all cores of the attempt share. Only one type can be shared.
    pub fn shared<T: Default + Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        Arc::clone(self.shared.runtime_state.get_or_init(|| Arc::new(T::default()))).downcast().ok()
    }

    /// Receives logs and requests, if a client displays them.
    pub fn transcript(&self) -> Option<&Transcript> {
        self.core_state.transcript.as_ref()
    }

    /// Sends a screenshot to the gate, unless its path has one. False if a job has no room for it.
    pub fn save(&self, screenshot: Screenshot) -> bool {
        self.extras.screenshots.borrow_mut().keep(screenshot)
    }

    /// The worker's memory for large responses.
    pub fn bodies(&self) -> &Arc<BodyBudget> {
        &self.core_state.bodies
    }

    pub(crate) fn registry(&self) -> Registry {
        self.core_state.protocols
    }

    pub(crate) fn scraper(&self) -> Option<NewScraper> {
        self.core_state.scraper
    }

    pub(crate) fn stop_limit(&self) -> Duration {
        self.core_state.stop_limit
    }

    pub(crate) fn progress(&self) -> &Counters {
        &self.shared.progress
    }

    /// Reports that a setup gets more time, so that the leader extends the deadline of the job.
    pub fn extend_setup(&self) {
        self.progress().extend_setup();
    }

    /// The end of the last window in which a request ended.
    pub const fn requested_at(&self) -> Option<Instant> {
        self.extras.requested_at.get()
    }

    /// Takes the next iteration number, for a runtime that numbers iterations as they begin.
    pub fn take_iteration_number(&self) -> Option<u64> {
        self.iterations.take()
    }

    /// Draws the unique rows of an iteration, if it needs any.
    pub(crate) fn draw(&self) -> Result<Option<u64>, NoRows> {
        self.rows.draw(|| self.changed.notify_one())
    }

    /// Requests more rows from the worker, once per shortage.
    pub(crate) fn request_rows(&self) {
        self.rows.report(|| {
            self.core_state.events.try_send(self.event(CoreMessage::RowsWanted)).is_ok()
        });
    }

    pub(crate) fn on_rows(&self, batches: &[Batch], supply: Supply) {
        if self.rows.starved(clock::now()).is_some() {
            self.count_load_until_now();
        }
        self.rows.on_lease(batches, supply);
        self.changed.notify_one();
    }

    pub(crate) fn begin_iteration(&self, vu: u64) {
        if let Some(sampler) = &self.sampler {
            sampler.begin_iteration(vu);
        }
        // Each of a fixed number of iterations is due when it begins.
        if self.has_fixed_count {
            self.tally.borrow_mut().counts.due += 1;
        }
        self.vus.begin_iteration();
    }

    pub(crate) fn end_iteration(&self, vu: u64, was_interrupted: bool) {
        if let Some(sampler) = &self.sampler {
            sampler.end_iteration(vu, was_interrupted);
        }
        self.recorder.borrow_mut().iteration(was_interrupted);
        self.vus.end_iteration(was_interrupted);
    }

    /// Writes a line to the transcript or the worker's log. Lines beyond a rate limit are dropped.
    pub fn log(&self, line: &str) {
        let shows_credentials =
            self.policy.prints_undeclared_credentials && self.transcript().is_some();
        let masked = |bytes_max| match shows_credentials {
            true => self.work.secrets.mask_cut(line.as_bytes(), bytes_max),
            false => self.redactor().mask_cut(line.as_bytes(), bytes_max),
        };
        self.log.write(&self.work, self.transcript(), masked);
    }

    /// Returns whether a stop or an abort has been requested.
    pub fn is_stopping(&self) -> bool {
        self.stop.get().is_some()
    }

    pub(crate) fn set_stopping(&self, stop: Stop, by: Instant) {
        let Lifecycle { has_clean_up, has_close, .. } = self.lifecycle;
        self.stop.tighten(stop, by, has_clean_up || has_close);
        self.changed.notify_one();
    }

    /// Counts the result of a check, and adds it to the VU's transcript notes, if given.
    pub fn count_check(&self, notes: Option<&mut Notes>, check: CheckIndex, passed: bool) {
        self.recorder.borrow_mut().check(check, passed);
        if let Some(sampler) = &self.sampler {
            sampler.check(check, passed);
        }
        if let Some(notes) = notes {
            notes.checks.push((check, passed));
        }
    }

    pub(crate) fn keep_example(&self, example: Exchange, start: Instant) {
        let at = self.clock.job_time(start).unwrap_or_default();
        self.extras.examples.borrow_mut().keep(Exchange { at, ..example });
    }

    fn event(&self, message: CoreMessage) -> CoreEvent {
        CoreEvent { core: self.core_state.core, attempt: self.work.attempt, message }
    }

    /// Runs `count`, and attributes all that it records to the window that contains `due`.
    #[inline]
    pub fn as_due_at<T>(&self, due: Instant, count: impl FnOnce() -> T) -> T {
        let window = self.extras.window.get().filter(|open| !open.contains(due));
        let before =
            self.recorder.borrow_mut().set_due_window(window.map(|open| open.number_of(due)));
        let counted = count();
        self.recorder.borrow_mut().set_due_window(before);
        counted
    }

    /// Records a value, if the test records the metric. Gauges need [`Self::record_now`].
    pub fn record(&self, series: Option<SeriesIndex>, value: f64) {
        if let Some(series) = series {
            self.recorder.borrow_mut().record(series, Duration::ZERO, value);
        }
    }

    /// The plan of the job.
    pub fn plan(&self) -> &Plan {
        &self.work.plan
    }

    /// The context for building requests.
    pub fn context(&self) -> Context<'_> {
        self.protocols.context(
            self.core_state.protocols,
            &self.work.blobs,
            &self.core_state.plugins,
        )
    }

    /// The workflow of the attempt.
    #[expect(clippy::expect_used, reason = "`new` has looked it up, and plans do not change")]
    pub fn workflow(&self) -> &Workflow {
        self.work.plan.workflow(self.work.workflow()).expect("looked up when the run was made")
    }

    /// Derives a seed from the test's seed, the workflow, `number`, and `kind`. It is the same on
    /// every core.
    pub fn seed_of(&self, number: u64, kind: u64) -> u64 {
        let workflow = u64::from(self.work.workflow().0);
        let first = self.plan().run.seed_of(self.work.attempt.shard.job);
        [workflow, number, kind].into_iter().fold(first, |seed, part| {
            SplitMix::new(seed ^ part.wrapping_mul(0x9e37_79b9_7f4a_7c15)).next_u64()
        })
    }

    /// Notes the time at which missing load was due.
    pub(crate) fn miss_since(&self, due: Instant) {
        self.tally.borrow_mut().counts.miss_since(self.clock.job_time(due).unwrap_or_default());
    }

    /// Counts a VU's load since an instant as missing: one iteration, or the elapsed time if VUs
    /// loop.
    pub fn count_as_missing(&self, cause: LoadCause, since: Instant) {
        let load = &self.workflow().load;
        let amount = match load.kind() {
            LoadKind::Looping => {
                let [from, to] =
                    [since, clock::now()].map(|at| self.clock.load_time(at).min(load.duration()));
                u64::try_from(to.saturating_sub(from).as_micros()).unwrap_or(u64::MAX)
            }
            LoadKind::Iterations | LoadKind::Arrivals => 1,
        };
        self.tally.borrow_mut().counts.miss(cause, amount);
        self.miss_since(since);
    }

    pub(crate) fn share(&self) -> Share<'_> {
        Share { load: &self.workflow().load, slice: &self.slice, amount: self.clock.amount() }
    }

    /// Counts the load up to now, and then applies a change that affects only later load.
    pub(crate) fn update_tally(&self, change: impl FnOnce(&mut Tally)) {
        let (now, mut tally) = (clock::now(), self.tally.borrow_mut());
        tally.starved = self.rows.starved(now);
        tally.advance(self.share(), self.clock.load_time(now), self.lease.lapsed(now));
        change(&mut tally);
    }

    /// Brings the tally up to date.
    pub(crate) fn count_load_until_now(&self) {
        self.update_tally(|_| {});
    }

    pub(crate) fn take_counts(&self) -> LoadCounts {
        self.count_load_until_now();
        self.tally.borrow_mut().take()
    }

    pub(crate) fn hand_over(&self, at: Duration, by: Instant) {
        self.handover.set(Some((at, by)));
        self.changed.notify_one();
    }

    /// Records a value of a custom metric or a protocol metric, with the current time and as a
    /// sample.
    pub fn record_now(&self, series: SeriesIndex, value: f64) {
        let job_time = self.clock.job_time(clock::now()).unwrap_or_default();
        self.recorder.borrow_mut().record(series, job_time, value);
        if let Some(sampler) = &self.sampler {
            sampler.value(&self.recorder.borrow(), series, value);
        }
    }

    pub(crate) fn steer(&self, steering: LoadSteering) {
        if steering.version > self.clock.steering.borrow().version {
            self.count_load_until_now();
            *self.clock.steering.borrow_mut() = steering;
            if self.clock.is_paused_at(clock::now()) {
                self.clock.is_paused.set(true); // Pause at once; the executor resumes.
            }
            self.changed.notify_one();
        }
    }

    /// Stores the values that a completed iteration publishes.
    pub(crate) fn publish(&self, locals: &[Option<Value>]) {
        let wanted = &self.workflow().publish;
        if wanted.is_empty() {
            return;
        }
        let mut published = self.published.borrow_mut();
        for publish in wanted {
            let Some(Some(value)) = locals.get(publish.local.get()) else { continue };
            match publish.collect {
                None => drop(published.insert(publish.name.clone(), value.clone())),
                Some(limit) => {
                    let list = published
                        .entry(publish.name.clone())
                        .or_insert_with(|| Value::List(Arc::default()));
                    if let Value::List(list) = list
                        && list.len() < usize::try_from(limit).unwrap_or(usize::MAX)
                    {
                        Arc::make_mut(list).push(value.clone());
                    }
                }
            }
        }
    }

    /// Masks a fetched token from now on. It is added while a request is sent, so a redactor cannot
    /// learn it from that request.
    pub fn mask_authorization(&self, header: &Rc<str>) {
        self.extras.credentials.add_authorization(header);
    }

    /// Returns a redactor for text that leaves this core.
    pub fn redactor(&self) -> Redactor {
        self.extras.credentials.redactor(&self.work)
    }

    /// Aborts the job on behalf of the test. The first abort determines the reason.
    pub fn abort(&self, abort: Abort, message: String, stop: Stop) {
        self.stop
            .aborted
            .borrow_mut()
            .get_or_insert_with(|| (abort, self.redactor().mask(&message)));
        self.set_stopping(stop, clock::now() + self.stop_limit());
    }

    /// Keeps an example of a failure that has no request to show, unless there are enough examples.
    pub fn keep_error(&self, step: StepIndex, outcome: Outcome, error: &str, at: Instant) {
        if self.extras.examples.borrow().wants(step, outcome) {
            let example = Exchange {
                step,
                outcome,
                at: Duration::ZERO,
                latency: Duration::ZERO,
                request: String::new(),
                answer: String::new(),
                error: self.redactor().mask_cut(error.as_bytes(), Exchange::TEXT_BYTES_MAX),
                screenshot: String::new(),
            };
            self.keep_example(example, at);
        }
    }

    /// Returns whether the message queue has room.
    pub(crate) fn can_send(&self) -> bool {
        self.core_state.events.capacity() > 0
    }

    pub(crate) async fn send(&self, message: CoreMessage) {
        if self.stop.get().is_some_and(|stopping| stopping.stop == Stop::Silent) {
            return;
        }
        let event = self.event(message);
        if self.core_state.events.send(event).await.is_err() {
            // The receiver is gone: the process is exiting.
            self.set_stopping(Stop::Silent, clock::now());
        }
    }
}
