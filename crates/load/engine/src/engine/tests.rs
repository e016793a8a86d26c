//! The executors in virtual time. Two cores are tasks of one runtime whose clock jumps from timer
//! to timer, and an iteration is a pause. So all counts and times are exact, however busy the
//! machine is.

mod moves;
mod slow_leases;
mod two_builds;

use std::cell::RefCell;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

use hyperscale_metrics::{LoadCause, LoadCounts, WindowStats};
use hyperscale_model::{AttemptNumber, JobId, PartIndex, ShardId, ShardIndex, WorkflowIndex};
use hyperscale_net::clock;
use hyperscale_plan::{
    Action, Distribution, IterationCounts, Load, LoadSteering, Pause, Plan, Policies, RowLease,
    RuntimeName, Slice, Stage, Step, Workflow,
};
use tokio::runtime::LocalOptions;

use super::*;
use crate::engine::Engine;
use crate::error::RuntimeError;
use crate::merger::AttemptUpdate;
use crate::policy::Lifecycle;
use crate::run::Run;
use crate::runtime::{Program, Runtime};
use crate::vu::behavior::{Behavior, SavedVu};
use crate::vu::lifecycle::Spawner;
use crate::vu::{Flow, Position, Vu};
use crate::work::{RunEnd, Stop, Work};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn pause(time: Duration) -> Vec<Step> {
    vec![Step { name: None, when: None, action: Action::Pause(Pause::Constant(time)) }]
}

fn rate(rate: f64, seconds: u32, max_vus: u32) -> Load {
    let (duration, distribution) = (seconds * SECOND, Distribution::Even);
    Load::ConstantArrivalRate { rate, duration, max_vus, distribution }
}

/// A command that the engine receives during the load.
#[derive(Debug, Clone, Copy)]
enum Event {
    /// With a limit of 2 s.
    Stop(Stop),
    /// At this load time.
    HandOver(Duration),
    Lease,
    /// Extends the lease of iterations by this many.
    MoreIterations(u64),
    /// The whole process is suspended for this long.
    Suspend(Duration),
}

struct Case {
    workflow: Workflow,
    steering: LoadSteering,
    /// Delay of the start.
    late: Duration,
    lease: Duration,
    event: Option<(Duration, Event)>,
    policies: Policies,
    /// Passed to [`Engine::continue_after`] once the attempt is prepared.
    promotion: Option<EarlierLoad>,
    /// The response to each request for rows, with its delay.
    grant: Option<(Duration, Event)>,
}

struct Observed {
    /// One for each second.
    windows: Vec<WindowStats>,
    end: RunEnd,
    took: Duration,
    begun: Vec<Begun>,
    /// The first counts that the attempt has reported.
    counts: Option<Arc<IterationCounts>>,
}

impl Case {
    /// `iteration` is the duration of each iteration in milliseconds.
    fn new(load: Load, iteration: u64) -> Self {
        let steps = pause(millis(iteration));
        let workflow = Workflow { load, steps, ..hyperscale_testkit::workflow("a") };
        let steering = LoadSteering::default();
        Self {
            workflow,
            steering,
            late: Duration::ZERO,
            lease: 24 * HOUR,
            event: None,
            policies: Policies::default(),
            promotion: None,
            grant: None,
        }
    }

    /// Pauses the load from 2 s to 5 s.
    fn paused(mut self) -> Self {
        self.steering.pauses.pause(2 * SECOND);
        self.steering.pauses.resume(5 * SECOND);
        self
    }

    fn work(&self) -> Work {
        let (job, part) = (JobId::from_u128(1), PartIndex(0));
        let shard = ShardId { job, part, workflow: WorkflowIndex(0), shard: ShardIndex(0) };
        Work {
            attempt: AttemptId { shard, number: AttemptNumber(1) },
            plan: Arc::new(Plan {
                policies: self.policies,
                ..hyperscale_testkit::plan(vec![self.workflow.clone()])
            }),
            blobs: BTreeMap::new(),
            slice: Slice::whole(),
            cores: vec![0, 1],
            iterations_done: 0,
            load_sent: Duration::ZERO,
            earlier_counts: None,
            ancestor_attempts: 0,
            home: None,
            rows: RowLease {
                slice: Slice::whole(),
                from: 0,
                until: u64::MAX,
                batches: None,
                supply: Default::default(),
            },
            steering: self.steering.clone(),
            context: Default::default(),
            secrets: Default::default(),
            window: SECOND,
            datacenter: "local".into(),
            samples: None,
        }
    }

    fn run(self) -> Observed {
        let work = self.work();
        self.run_work(work)
    }

    /// Starts at the load time up to which earlier attempts have sent the load.
    fn run_work(self, work: Work) -> Observed {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().start_paused(true).build_local(LocalOptions::default());
        runtime.unwrap().block_on(self.drive(work))
    }

    async fn drive(mut self, work: Work) -> Observed {
        let (mut engine, mut events) = engine_of_tasks();
        let begin = clock::now();
        let load_sent = self.promotion.as_ref().map_or(work.load_sent, |earlier| earlier.until);
        let elapsed = load_sent + self.late;
        let rows = work.rows.clone();
        let mut lease_end = rows.until;
        let mut counts = None;
        let (attempt, late, mut windows) = (work.attempt, self.late, Vec::new());
        engine.lease(begin + self.lease);
        assert!(engine.prepare(work));
        loop {
            let next = begin + self.event.map_or(HOUR, |(at, _)| at);
            let Ok(event) = tokio::time::timeout_at(next.into(), events.recv()).await else {
                match self.event.take().expect("the load goes on after an hour").1 {
                    Event::Stop(stop) => assert!(engine.stop(attempt, stop, 2 * SECOND)),
                    Event::HandOver(at) => assert!(engine.hand_over(attempt, at, HOUR)),
                    Event::Lease => engine.lease(next + HOUR),
                    Event::MoreIterations(count) => {
                        lease_end += count;
                        assert!(engine.lease_rows(attempt, lease_end));
                    }
                    Event::Suspend(time) => tokio::time::advance(time).await,
                }
                continue;
            };
            for update in engine.merge_event(event.unwrap()) {
                match update {
                    AttemptUpdate::IterationsCounted(reported) => {
                        counts.get_or_insert_with(|| Arc::new(reported));
                    }
                    AttemptUpdate::Prepared => {
                        if let Some(earlier) = self.promotion.take() {
                            assert!(engine.continue_after(attempt, earlier, rows.clone()));
                        }
                        assert!(engine.run(attempt, Duration::ZERO, elapsed, elapsed, late));
                    }
                    AttemptUpdate::Window(_, window) => windows.push(*window),
                    AttemptUpdate::Ended { end, .. } => {
                        return Observed {
                            windows,
                            end,
                            took: clock::now() - begin,
                            begun: BEGUN.take(),
                            counts,
                        };
                    }
                    AttemptUpdate::RowsWanted => {
                        let (delay, grant) = self.grant.expect("no request for rows");
                        self.event.get_or_insert((clock::now() - begin + delay, grant));
                    }
                    AttemptUpdate::Unprepared(_) | AttemptUpdate::CoordinatorMessage { .. } => {
                        panic!("{update:?}")
                    }
                }
            }
        }
    }
}

/// A minimal runtime: each iteration is the pause in the workflow's first step.
#[derive(Debug)]
struct Pauses;

struct Loaded(Lifecycle);

struct Sleeper(Vu);

/// The numbers with which an iteration has begun.
struct Begun {
    lane: usize,
    position: Position,
    /// From the counter for runtimes that number iterations as they begin.
    counted: Option<u64>,
}

thread_local! {
    static BEGUN: RefCell<Vec<Begun>> = const { RefCell::new(Vec::new()) };
}

impl Runtime for Pauses {
    fn name(&self) -> RuntimeName {
        RuntimeName::Yaml
    }

    fn load(&self, run: &Run) -> Result<Rc<dyn Program>, RuntimeError> {
        let Workflow { finally, vu_teardown, .. } = run.workflow();
        let (has_clean_up, has_stop) = (!finally.is_empty(), !vu_teardown.is_empty());
        Ok(Rc::new(Loaded(Lifecycle { has_clean_up, has_stop, ..Lifecycle::default() })))
    }
}

impl Program for Loaded {
    fn spawn(self: Rc<Self>, vu: Vu, _: Option<SavedVu>, spawner: Spawner<'_>) {
        spawner.spawn(Sleeper(vu));
    }

    fn lifecycle(&self) -> Lifecycle {
        self.0
    }
}

impl Sleeper {
    async fn sleep(&mut self, part: fn(&Workflow) -> &[Step]) -> Flow {
        let Action::Pause(Pause::Constant(time)) = part(self.run.workflow())[0].action else {
            panic!("not a pause")
        };
        self.0.pause(time).await;
        Flow::Next
    }
}

impl Behavior for Sleeper {
    async fn iterate(&mut self) -> Flow {
        let is_fixed = self.run.workflow().load.iterations().is_some();
        let counted = if is_fixed { None } else { self.run.take_iteration_number() };
        let begun = Begun { lane: self.run.lane, position: self.position, counted };
        BEGUN.with_borrow_mut(|all| all.push(begun));

        self.sleep(|workflow| &workflow.steps).await
    }

    async fn clean_up(&mut self) -> Flow {
        self.sleep(|workflow| &workflow.finally).await
    }

    async fn stop(&mut self) -> Flow {
        self.sleep(|workflow| &workflow.vu_teardown).await
    }
}

impl Deref for Sleeper {
    type Target = Vu;

    fn deref(&self) -> &Vu {
        &self.0
    }
}

impl DerefMut for Sleeper {
    fn deref_mut(&mut self) -> &mut Vu {
        &mut self.0
    }
}

fn config(cores: u32) -> EngineConfig {
    EngineConfig { runtimes: &[&Pauses], ..EngineConfig::new(cores) }
}

fn engine_of_tasks() -> (Engine, mpsc::Receiver<CoreEvent>) {
    Engine::start(&EngineConfig { time: CoreTime::Virtual, ..config(2) }).unwrap()
}

impl Observed {
    /// The iterations that ended in each second, up to the last one that has any.
    fn iterations(&self) -> Vec<u64> {
        let mut counts: Vec<_> = self.windows.iter().map(|it| it.stats.iterations).collect();
        counts.truncate(counts.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1));
        counts
    }

    /// Iterations that ended, were interrupted, and were dropped.
    fn totals(&self) -> [u64; 3] {
        let figures = self.windows.iter().map(|it| &it.stats);
        figures.fold([0; 3], |[ended, cut, dropped], it| {
            [ended + it.iterations, cut + it.iterations_cut, dropped + it.dropped]
        })
    }

    fn missing_for(&self, cause: LoadCause) -> u64 {
        let mut sum = LoadCounts::default();
        self.windows.iter().for_each(|window| sum.join(window.load.as_ref().unwrap(), false));
        sum.missing_for(cause)
    }
}

#[test]
fn a_constant_rate_starts_as_often_in_each_second() {
    let observed = Case::new(rate(50.0, 600, 10), 5).run();

    assert_eq!(observed.iterations(), [50; 600]);
    assert_eq!((observed.totals(), observed.end), ([30_000, 0, 0], RunEnd::Finished));
}

#[test]
fn a_ramping_rate_starts_as_often_as_the_area_under_it() {
    let stages = vec![Stage { to: 80.0, over: 4 * SECOND }, Stage { to: 0.0, over: 2 * SECOND }];
    let distribution = Distribution::Even;
    let load = Load::RampingArrivalRate { start_rate: 0.0, stages, max_vus: 10, distribution };

    assert_eq!(Case::new(load, 1).run().iterations(), [10, 30, 50, 70, 60, 20]);
}

#[test]
fn starts_without_a_free_vu_are_dropped_and_iterations_are_cut_after_the_graceful_stop() {
    let observed = Case::new(rate(50.0, 10, 4), 60_000).run();

    assert_eq!((observed.totals(), observed.missing_for(LoadCause::NoFreeVu)), ([0, 4, 496], 496));
    assert_eq!(observed.took, 15 * SECOND);
}

#[test]
fn constant_vus_finish_the_iteration_that_outlasts_their_time() {
    let observed = Case::new(Load::ConstantVus { vus: 5, duration: 3 * SECOND }, 450).run();

    assert_eq!((observed.iterations(), observed.took), (vec![10, 10, 10, 5], millis(3_150)));
}

#[test]
fn vus_follow_a_ramp() {
    let stages = vec![Stage { to: 40, over: 4 * SECOND }, Stage { to: 0, over: 4 * SECOND }];
    let load = Load::RampingVus {
        start_vus: 0,
        stages,
        graceful_ramp_down: SECOND,
        rounding: hyperscale_plan::Rounding::Nearest,
    };

    let observed = Case::new(load, 10).run();

    // The mean number of VUs in each second. Each does 100 iterations in it.
    let vus: Vec<u64> = observed.iterations().iter().map(|count| count / 100).collect();
    let planned = [5, 15, 25, 35, 35, 25, 15, 5];
    assert!(planned.iter().zip(&vus).all(|(plan, vus)| vus.abs_diff(*plan) <= 1), "{vus:?}");
    assert!(
        vus.len() >= planned.len() && observed.took <= millis(8_010),
        "{vus:?} {:?}",
        observed.took
    );
}

#[test]
fn fixed_iterations_end_with_the_last_one_or_at_their_maximum_duration() {
    let shared = |max_duration| Load::SharedIterations { vus: 4, total: 40, max_duration };
    let per_vu = |max_duration| Load::PerVuIterations { vus: 4, iterations: 10, max_duration };

    for (whole, short) in [(shared(HOUR), shared(SECOND)), (per_vu(HOUR), per_vu(SECOND))] {
        let [whole, short] = [whole, short].map(|load| Case::new(load, 300).run());

        assert_eq!((whole.totals()[0], whole.took), (40, 3 * SECOND));
        assert_eq!((short.totals()[0], short.took), (16, millis(1_200)));
    }
}

#[test]
fn a_vu_counts_as_active_although_its_iterations_are_short() {
    let observed = Case::new(rate(10.0, 5, 4), 1).run();

    assert!(observed.windows[..4].iter().all(|window| window.vus > 0));
}

#[test]
fn dsp_13_iterations_that_were_due_before_a_late_start_are_dropped_and_counted() {
    let late = |late| Case { late, ..Case::new(rate(20.0, 3, 60), 1) }.run();

    let observed = late(millis(1_990));

    // Of the 40 that were due, those of the last half second follow at once.
    assert_eq!((observed.totals(), observed.missing_for(LoadCause::LateStart)), ([30, 0, 30], 30));
    assert!(observed.windows.iter().all(|it| it.stats.dropped_late == 0), "not this core's fault");
    assert_eq!(late(millis(100)).totals(), [60, 0, 0], "a short delay shifts the load");
}

#[test]
fn a_plan_can_catch_up_after_a_short_pause_of_the_generator() {
    let dropped = |tolerates_generator_pauses, pause| {
        let policies = Policies { tolerates_generator_pauses, ..Policies::default() };
        let event = Some((millis(2_200), Event::Suspend(pause)));
        let observed = Case { policies, event, ..Case::new(rate(60.0, 8, 400), 1) }.run();
        observed.missing_for(LoadCause::GeneratorLate)
    };

    assert!(dropped(false, millis(600)) >= 20);
    assert_eq!(dropped(true, millis(600)), 0);
    assert!(dropped(true, 4 * SECOND) >= 50, "a long pause is still missing load");
}

#[test]
fn dat_02_a_paused_arrival_rate_starts_its_remaining_iterations_after_the_pause() {
    let observed = Case::new(rate(50.0, 4, 10), 5).paused().run();

    assert_eq!(
        (observed.iterations(), observed.totals()),
        (vec![50, 50, 0, 0, 0, 50, 50], [200, 0, 0])
    );
}

#[test]
fn dat_02_paused_vus_end_their_iterations_and_start_no_other() {
    let observed =
        Case::new(Load::ConstantVus { vus: 5, duration: 3 * SECOND }, 450).paused().run();

    assert_eq!((observed.iterations(), observed.totals()[1]), (vec![10, 10, 5, 0, 0, 10, 5], 0));
}

#[test]
fn dat_02_paused_iterations_are_all_done_in_the_end() {
    let load = Load::SharedIterations { vus: 4, total: 28, max_duration: 4 * SECOND };

    let observed = Case::new(load, 450).paused().run();

    assert_eq!((observed.iterations(), observed.end), (vec![8, 8, 4, 0, 0, 8], RunEnd::Finished));
}

#[test]
fn dat_02_a_paused_load_can_be_stopped() {
    let mut case = Case::new(Load::ConstantVus { vus: 5, duration: HOUR }, 10);
    // The core's clock may lag slightly behind that of the node that paused the load.
    case.steering.pauses.pause(millis(50));
    case.event = Some((10 * SECOND, Event::Stop(Stop::Graceful)));

    let observed = case.run();

    assert_eq!(
        (observed.totals(), observed.took, observed.end),
        ([0; 3], 10 * SECOND, RunEnd::Stopped)
    );
}

#[test]
fn the_limit_of_a_stop_does_not_apply_to_the_planned_end() {
    let mut case = Case::new(Load::ConstantVus { vus: 2, duration: SECOND }, 60_000);
    case.workflow.graceful_stop = 120 * SECOND;

    assert_eq!(case.run().totals(), [2, 0, 0]);
}

#[test]
fn a_stop_ends_the_load_within_its_limit_whatever_the_plan_says() {
    let endless = || {
        let mut case = Case::new(Load::ConstantVus { vus: 2, duration: HOUR }, 600_000);
        case.workflow.graceful_stop = HOUR;
        case
    };
    let [mut cleaning, mut leaving] = [endless(), endless()];
    cleaning.workflow.finally = pause(HOUR);
    leaving.workflow.vu_teardown = pause(HOUR);
    let rows = [
        (endless(), Stop::Now, 10),
        (endless(), Stop::Graceful, 12),
        (cleaning, Stop::Now, 12),
        (leaving, Stop::Graceful, 12),
    ];

    for (case, stop, end) in rows {
        let observed = Case { event: Some((10 * SECOND, Event::Stop(stop))), ..case }.run();

        assert_eq!((observed.totals(), observed.end), ([0, 2, 0], RunEnd::Stopped), "{stop:?}");
        assert_eq!(observed.took, end * SECOND, "{stop:?}");
    }
}

#[test]
fn without_a_lease_nothing_starts_and_the_load_time_keeps_running() {
    let event = Some((millis(4_995), Event::Lease));

    let observed = Case { lease: millis(1_995), event, ..Case::new(rate(50.0, 7, 10), 1) }.run();

    assert_eq!(observed.iterations(), [50, 50, 0, 0, 0, 50, 50]);
    assert_eq!(observed.missing_for(LoadCause::NoLeader), 150);
}

#[test]
fn the_first_vus_of_directed_workflows_run_on_different_cores() {
    let policy = crate::policy::Policy { assigns_vus_round_robin: true, ..Default::default() };
    for max_vus in [1, 40] {
        let case = Case::new(Load::ExternallyControlled { vus: 0, max_vus, duration: HOUR }, 1);
        let workflow = Workflow { is_directed: true, ..case.workflow.clone() };
        let plan = Arc::new(hyperscale_testkit::plan(vec![workflow; 4]));

        // The job has two workers with two cores each.
        let mut workers_and_lanes = Vec::new();
        for index in (0..4).map(WorkflowIndex) {
            let first_core = plan.first_core(index, &Slice::whole(), 4);
            let mut slices = Slice::whole().split_from(&[2, 2], first_core);
            let worker = slices.iter().position(|slice| slice.contains(0)).unwrap();
            let mut work =
                Work { plan: Arc::clone(&plan), slice: slices.remove(worker), ..case.work() };
            work.attempt.shard.workflow = index;
            workers_and_lanes.push((worker, policy.lanes_in_order(&work)[0]));
        }

        assert_eq!(workers_and_lanes, [(0, 0), (1, 0), (0, 1), (1, 1)]);
    }
}
