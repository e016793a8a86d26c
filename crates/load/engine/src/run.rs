//! The state of an attempt on one core.
//!
//! A [`Run`] is shared by the executor, the reporter, and the VUs of one thread, so it uses cells
//! instead of locks. Its methods for metrics and logs are in `recording`, and those that count due
//! and missing load are in `accounting`.

mod accounting;
mod external_process;
mod lease_waits;
pub(crate) mod load_clock;
mod recording;
mod saving;
pub(crate) mod stop;
pub(crate) mod unique_rows;
pub(crate) mod vu_counts;
mod waiting_vus;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_metrics::Recorder;
use hyperscale_model::{Abort, SplitMix};
use hyperscale_net::{Dialer, Targets, clock};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{
    Batch, Load, LoadKind, LoadSteering, LocalIndex, Plan, Scrape, Slice, Supply, Transcript,
    Workflow,
};
use hyperscale_protocol::{BodyBudget, Context, PluginRule, Registry, Scraper};
use hyperscale_protocol_http::{Protocols, Sessions};
use tokio::sync::{Notify, mpsc};

use crate::core_time::CoreTime;
use crate::error::PrepareError;
use crate::messages::{CoreEvent, CoreMessage, Shared};
use crate::policy::{Lifecycle, Policy};
use crate::progress::Counters;
use crate::record::examples::Examples;
use crate::record::extras::WindowExtras;
use crate::record::iteration_series::IterationSeries;
use crate::record::log::TestLog;
use crate::record::sampler::Sampler;
use crate::record::tally::Tally;
use crate::record::waits::EndedWaits;
use crate::run::load_clock::LoadClock;
use crate::run::stop::StopState;
use crate::run::unique_rows::RowDraws;
use crate::run::vu_counts::VuCounts;
use crate::schedule::draws::NoRows;
use crate::schedule::iterations::Iterations;
use crate::schedule::lease::Lease;
use crate::schedule::numbering::Numbering;
use crate::schedule::running_cores::RunningCores;
use crate::schedule::wake_ups::Patience;
use crate::vu::control::Control;
use crate::vu::setup_cookies;
use crate::work::{EarlierLoad, Lane, Stop, Work};

/// Creates the scraper for an endpoint and the name of its server, with the clients of a core.
pub type NewScraper = fn(&Scrape, &str, &Protocols) -> Box<dyn Scraper>;

/// 2^64 divided by the golden ratio. Multiplying by it spreads small numbers over all 64 bits.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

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
    pub(crate) time: CoreTime,
}

/// The transfer of an arrival rate's remaining load to another attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Handover {
    /// The load time from which the other attempt starts the iterations.
    pub(crate) at: Duration,
    /// The instant by which this attempt must have ended.
    pub(crate) deadline: Instant,
}

/// The state that the VUs of an attempt share on one core.
pub struct Run {
    /// The attempt, with its plan, files, and secrets.
    pub work: Arc<Work>,
    /// This core's share of the load.
    pub slice: Slice,
    /// The position of this core among those of the attempt, or of its [home](Work::home).
    pub lane: usize,
    pub(crate) policy: Policy,
    pub(crate) lifecycle: Lifecycle,
    shared: Shared,
    core_state: Rc<CoreState>,
    /// The clients of the core, with the settings of the test.
    pub protocols: Protocols,
    /// Each iteration has a cookie jar of its own.
    pub renews_cookies: bool,
    /// The cookies with which each VU begins, if the setup of the test has received any.
    pub(crate) setup_cookies: Option<Sessions>,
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
    earlier_load: RefCell<EarlierLoad>,
    has_fixed_count: bool,
    pub(crate) iterations: Arc<Iterations>,
    pub(crate) numbering: Cell<Numbering>,
    /// VUs of an arrival rate that wait for an iteration. The first one has waited longest.
    pub(crate) idle: RefCell<VecDeque<Rc<Control>>>,
    pub(crate) patience: Rc<Patience>,
    pub(crate) handover: Cell<Option<Handover>>,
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
    /// Creates the state for the core that runs `lane`. The caller sets `lifecycle` and `sampler`
    /// afterward, because they depend on the program, which needs a run to be loaded.
    pub(crate) fn new(
        work: Arc<Work>,
        lane: Lane,
        policy: Policy,
        shared: Shared,
        core_state: &Rc<CoreState>,
    ) -> Result<Self, PrepareError> {
        let Lane { number: lane, slice } = lane;
        let plan = &work.plan;
        let workflow = plan.workflow(work.workflow()).ok_or(PrepareError::UnknownWorkflow)?;
        let protocols = new_protocols(&work, &slice, policy, core_state)?;
        let mut recorder = Recorder::new(plan.steps.len(), plan.checks.len());
        // `samples` is the number of failure examples to keep for each step and cause.
        let examples = RefCell::new(Examples::new(plan.run.samples));
        let waits = RefCell::new(EndedWaits::new(plan));

        // Iteration numbers come from a counter of the whole attempt, or from one of this core.
        // Either counter skips its share of the iterations that earlier attempts have done.
        let iterations_done = policy.done_before(&work, &slice, workflow, work.iterations_done);
        let new_counter = |slice, done| {
            Arc::new(Iterations::new(slice, workflow.load.iterations_of(slice), done))
        };
        let is_shared = matches!(workflow.load, Load::SharedIterations { .. });
        let iterations = if policy.shares_iterations || is_shared {
            Arc::clone(
                shared.iterations.get_or_init(|| new_counter(&work.slice, work.iterations_done)),
            )
        } else {
            new_counter(&slice, iterations_done)
        };

        Ok(Self {
            slice,
            lane,
            policy,
            lifecycle: Lifecycle::default(),
            renews_cookies: protocols.renews_cookies(workflow.load.kind()),
            setup_cookies: setup_cookies::of_setup(&work)?,
            protocols,
            iteration_locals: iteration_locals(workflow),

            clock: LoadClock::new(work.steering.clone()),
            rows: RowDraws::new(shared.draws.clone(), &work),
            vus: VuCounts::default(),
            stop: StopState::default(),
            lease: Rc::clone(&core_state.lease),
            earlier_load: RefCell::new(EarlierLoad {
                iterations: work.iterations_done,
                until: work.load_sent,
                counts: work.earlier_counts.clone(),
            }),
            has_fixed_count: workflow.load.kind() == LoadKind::Iterations,
            iterations,
            numbering: Cell::default(),
            idle: RefCell::default(),
            handover: Cell::new(None),
            changed: Notify::new(),

            series: IterationSeries::new(&work, workflow, &mut recorder),
            recorder: RefCell::new(recorder),
            sampler: None,
            extras: WindowExtras { examples, waits, ..WindowExtras::default() },
            patience: Rc::default(),
            tally: RefCell::default(),
            published: RefCell::default(),
            log: TestLog::default(),
            shared,
            core_state: Rc::clone(core_state),
            work,
        })
    }

    /// The load that earlier attempts of the shard have sent. It is final once this attempt starts.
    pub fn earlier_load(&self) -> EarlierLoad {
        self.earlier_load.borrow().clone()
    }

    /// The iterations of this core's share that earlier attempts have done.
    pub(crate) fn earlier_iterations_of_core(&self) -> u64 {
        let done = self.earlier_load().iterations;
        self.policy.done_before(&self.work, &self.slice, self.workflow(), done)
    }

    /// Skips the load that earlier attempts have sent since this one was prepared.
    pub(crate) fn continue_after(&self, earlier: &EarlierLoad) {
        self.earlier_load.replace(earlier.clone());

        let done = if self.shares_counter() {
            earlier.iterations
        } else {
            self.earlier_iterations_of_core()
        };
        self.iterations.skip_first(done);
    }

    /// Whether all lanes of the attempt take their iteration numbers from one counter.
    pub(crate) fn shares_counter(&self) -> bool {
        self.shared.iterations.get().is_some()
    }

    /// State of the runtime that all cores of the attempt share. Only one type can be shared.
    pub fn shared<T: Default + Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        Arc::clone(self.shared.runtime_state.get_or_init(|| Arc::new(T::default()))).downcast().ok()
    }

    /// Receives logs and requests, if a client displays them.
    pub fn transcript(&self) -> Option<&Transcript> {
        self.core_state.transcript.as_ref()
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

    pub(crate) fn core_time(&self) -> CoreTime {
        self.core_state.time
    }

    pub(crate) fn progress(&self) -> &Counters {
        &self.shared.progress
    }

    pub(crate) const fn running_cores(&self) -> &RunningCores {
        &self.shared.running_cores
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
            // If this wait turns out to count, the time before it must not.
            self.count_load_until_now();
            self.core_state.events.try_send(self.event(CoreMessage::RowsWanted)).is_ok()
        });
    }

    /// Adds newly leased rows. The wait for them is counted first, because the lease ends it.
    pub(crate) fn on_rows(&self, batches: &[Batch], supply: Supply) {
        if self.rows.are_awaited() || self.rows.starved(clock::now()).is_some() {
            self.count_load_until_now();
        }
        self.rows.on_lease(batches, supply);
        self.changed.notify_one();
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

    fn event(&self, message: CoreMessage) -> CoreEvent {
        CoreEvent {
            core: self.core_state.core,
            lane: self.work.lane_id(self.lane),
            attempt: self.work.attempt,
            message,
        }
    }

    /// The delay by which this lane shifts its load, if it has started with a delay of `own`.
    pub(crate) fn agree_on_start_delay(&self, own: Duration) -> Duration {
        self.shared.start_delay.as_ref().map_or(own, |first| *first.get_or_init(|| own))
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
        let job_seed = self.plan().run.seed_of(self.work.attempt.shard.job);
        [workflow, number, kind].into_iter().fold(job_seed, |seed, part| {
            SplitMix::new(seed ^ part.wrapping_mul(GOLDEN_RATIO)).next_u64()
        })
    }

    pub(crate) fn hand_over(&self, at: Duration, by: Instant) {
        self.handover.set(Some(Handover { at, deadline: by }));
        self.changed.notify_one();
    }

    /// Applies the user's pauses and scaling, unless this version of them is outdated.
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

    /// Stores the values that a completed iteration publishes for other workflows: the latest value
    /// of a variable, or with `collect` a list of its first values.
    pub(crate) fn publish(&self, locals: &[Option<Value>]) {
        let wanted = &self.workflow().publish;
        if wanted.is_empty() {
            return;
        }

        let mut published = self.published.borrow_mut();
        for (publish, collected) in wanted.iter().zip(&self.series.collected) {
            let Some(Some(value)) = locals.get(publish.local.get()) else { continue };
            match publish.collect {
                None => drop(published.insert(publish.name.clone(), value.clone())),
                Some(limit) => {
                    // Only the gate can tell whether all cores together exceed the limit.
                    self.record(*collected, 1.0);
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

    /// Aborts the job on behalf of the test. The first abort determines the reason.
    pub fn abort(&self, abort: Abort, message: String, stop: Stop) {
        self.stop
            .aborted
            .borrow_mut()
            .get_or_insert_with(|| (abort, self.redactor().mask(&message)));
        self.set_stopping(stop, clock::now() + self.stop_limit());
    }

    /// Returns whether the message queue has room.
    pub(crate) fn can_send(&self) -> bool {
        self.core_state.events.capacity() > 0
    }

    /// Sends a message to the engine, unless the attempt was discarded.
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

/// Creates the protocol clients of a run, with the network settings of its test.
fn new_protocols(
    work: &Work,
    slice: &Slice,
    policy: Policy,
    core_state: &CoreState,
) -> Result<Protocols, PrepareError> {
    let owner = work.attempt.to_string();
    let dialer = Rc::new(Dialer::new(owner, &work.plan.net, &work.secrets, &core_state.targets));
    if !policy.has_external_vus {
        dialer.use_environment();
    }
    // No other core of the job has the same first VU.
    let first_vu = slice.global(0).unwrap_or(0);
    let job_seed = work.plan.run.seed_of(work.attempt.shard.job);
    dialer.start_choices_at(first_vu, job_seed ^ first_vu.wrapping_mul(GOLDEN_RATIO));

    // The engine may still be reading the CAs, and no request must wait for that.
    hyperscale_net::load_trust_store(dialer.tls_settings());

    // Protocols identify the run by the lower half of the job ID, which is the same on all workers.
    // The two builds of a job must not be taken for one client, for example by a broker.
    let job = work.attempt.shard.job.as_u128() ^ u128::from(work.is_old_build());
    let shared = hyperscale_protocol::Shared {
        dialer,
        scratch: Rc::clone(&core_state.scratch),
        run: u64::try_from(job & u128::from(u64::MAX)).unwrap_or_default(),
        late: Default::default(),
    };
    Protocols::new(shared, &work.plan.protocols, &work.secrets)
        .map_err(|error| PrepareError::ProtocolSettings(error.into()))
}

/// Returns the variables of a workflow that do not belong to the setup of its VUs.
fn iteration_locals(workflow: &Workflow) -> Vec<LocalIndex> {
    let vu_locals = workflow.vu_locals();
    let locals = (0..).map(LocalIndex).take(workflow.locals.len());
    locals.filter(|local| !vu_locals.contains(local)).collect()
}
