//! The state of one attempt in the modeled engine.
//!
//! There are three time scales. A [`Time`] is on the worker's clock. *Job time* counts from the
//! start of the job, and defines the metrics windows. *Load time* is the position in the workflow's
//! schedule, which does not advance during a pause.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::{LoadCause, LoadCounts, Recorder, Sample, WindowStats};
use hyperscale_model::{AttemptId, Outcome, SplitMix, Time};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Arrivals, Batch, LoadKind, LoadSteering, StepIndex, Supply, Workflow};
use hyperscale_wire::Assignment;
use hyperscale_worker::{EngineEvent, Preparation};

use super::SentLoad;
use super::draws::{Draw, Draws};
use super::open_requests::{OpenRequests, sample};
use crate::sharing::Quirk;
use crate::target::Route;

/// Duration of a stall, unless the attempt is stopped first.
const STALL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) enum Phase {
    Preparing {
        until: Time,
    },
    Prepared,
    /// The start is scheduled.
    Waiting {
        until: Time,
    },
    Running,
    /// No iteration starts, and running ones may finish.
    Stopping {
        until: Time,
    },
    /// The `finally` steps are running, and would take longer than a stop allows.
    CleaningUp {
        until: Time,
    },
}

#[derive(Debug)]
pub(super) struct Run {
    pub(super) preparation: Box<Preparation>,
    pub(super) steps: Vec<StepIndex>,
    /// The schedule, if the load is an arrival rate.
    pub(super) arrivals: Option<Arrivals>,
    pub(super) phase: Phase,
    /// Start time on the worker's clock. The next two fields are the job time and load time then.
    pub(super) started: Time,
    pub(super) job_at_start: Duration,
    pub(super) load_at_start: Duration,
    /// The job time of the committed start, which is earlier if the command came late.
    pub(super) due_at: Duration,
    pub(super) steering: LoadSteering,
    /// The load time up to which everything was sent.
    pub(super) load_done: Duration,
    pub(super) last_step: Time,
    pub(super) next_step: Time,
    /// The index of the metrics window that is being recorded.
    pub(super) window: u64,
    pub(super) recorder: Recorder,
    /// The planned and missing load of that window.
    pub(super) counts: LoadCounts,
    /// The load time at which another attempt takes over.
    pub(super) hands_over_at: Option<Duration>,
    /// The fraction of an iteration that looping VUs carry over to the next step.
    pub(super) carry: f64,
    /// Number of iterations started.
    pub(super) iterations: u64,
    /// An iteration has completed, so the workflow's published values exist.
    pub(super) has_published: bool,
    /// The lease of unique rows or counted iterations, if the workflow needs one.
    pub(super) draws: Option<Draws>,
    /// Since when it has had a free VU and no draw.
    pub(super) starved_since: Option<Time>,
    pub(super) quirk: Option<Quirk>,
    /// Requests in flight, if the world has a target.
    pub(super) open_requests: Option<OpenRequests>,
    /// The load is over, and the attempt only waits for requests in flight.
    pub(super) is_finishing: bool,
}

impl Run {
    /// An attempt whose preparation takes until `ready_at`. [`Run::schedule_start`] sets its times.
    pub(super) fn new(
        now: Time,
        ready_at: Time,
        preparation: Box<Preparation>,
        quirk: Option<Quirk>,
        route: Option<Route>,
    ) -> Self {
        let attempt = preparation.assignment.attempt;
        let plan = Arc::clone(&preparation.plan);
        let steps = plan.steps.iter().zip(0..);
        let steps = steps.filter(|(step, _)| step.workflow == attempt.shard.workflow);

        Self {
            quirk,
            open_requests: route.map(|route| OpenRequests::new(route, attempt.shard)),
            is_finishing: false,
            steps: steps.map(|(_, index)| StepIndex(index)).collect(),
            arrivals: plan
                .workflow(attempt.shard.workflow)
                .and_then(|workflow| workflow.load.arrivals()),
            phase: Phase::Preparing { until: ready_at },
            started: now,
            job_at_start: Duration::ZERO,
            load_at_start: Duration::ZERO,
            due_at: Duration::ZERO,
            steering: preparation.assignment.steering.clone(),
            load_done: Duration::ZERO,
            last_step: now,
            next_step: now,
            window: 0,
            recorder: Recorder::new(plan.steps.len(), 0),
            counts: LoadCounts::default(),
            hands_over_at: None,
            carry: 0.0,
            iterations: 0,
            has_published: false,
            draws: Draws::of(&preparation),
            starved_since: None,
            preparation,
        }
    }

    /// Replaces the provisional assignment of a standby. Steering has its own command.
    pub(super) fn promote(&mut self, assignment: Assignment) {
        self.preparation.assignment = assignment;
        self.draws = Draws::of(&self.preparation);
    }

    /// Lets the attempt start at `at`, with this job time and load time. The start is `late`
    /// compared to the committed one.
    pub(super) fn schedule_start(
        &mut self,
        at: Time,
        job_time: Duration,
        load_time: Duration,
        late: Duration,
    ) {
        self.phase = Phase::Waiting { until: at };
        self.started = at;
        self.job_at_start = job_time;
        self.load_at_start = load_time;
        self.due_at = job_time.saturating_sub(late);
        self.window = self.window_at(at);

        // As in the real engine, only an arrival rate skips what earlier attempts may have sent.
        if self.arrivals.is_some() {
            self.load_done = self.preparation.assignment.load_sent;
        }

        // The attempt accounts for the load from its committed start on.
        let load_zero = job_time - load_time;
        self.advance_load(self.steering.pauses.load_time(load_zero, self.due_at));

        let assignment = &self.preparation.assignment;
        let begins_at = if self.iterations_left().is_some() {
            assignment.iterations_done
        } else {
            self.workflow()
                .map_or(0, |workflow| workflow.load.due_before(&assignment.slice, self.load_done))
        };
        self.counts = LoadCounts { begins_at, ..LoadCounts::default() };
    }

    pub(super) fn id(&self) -> AttemptId {
        self.preparation.assignment.attempt
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        match self.phase {
            Phase::Preparing { until } if self.quirk.is_some() => Some(until.min(self.next_step)),
            Phase::Preparing { until } | Phase::Waiting { until } => Some(until),
            Phase::Prepared => None,
            Phase::Running => Some(self.next_step),
            Phase::Stopping { until } | Phase::CleaningUp { until } => {
                Some(until.min(self.next_step))
            }
        }
    }

    pub(super) fn is_stalled(&self, now: Time) -> bool {
        let (Some(Quirk::Stalls { after }), Phase::Running) = (self.quirk, &self.phase) else {
            return false;
        };
        (self.started + after..self.started + after + STALL).contains(&now)
    }

    /// The counted work that the attempt has used: its draws, or else its fixed iterations.
    pub(super) fn draws_made(&self) -> u64 {
        let counted = self.iterations_left().map_or(0, |_| self.iterations);
        self.draws.as_ref().map_or(counted, |draws| draws.next - draws.lease.from)
    }

    pub(super) fn has_drawn_iterations(&self) -> bool {
        self.draws.as_ref().is_some_and(Draws::has_iterations)
    }

    /// Iterations not yet started, if their number is fixed. Drawn ones have no limit of their own.
    pub(super) fn iterations_left(&self) -> Option<u64> {
        if self.has_drawn_iterations() {
            return Some(u64::MAX);
        }
        let assignment = &self.preparation.assignment;
        let all = self.workflow()?.load.iterations_of(&assignment.slice)?;
        Some(all.saturating_sub(assignment.iterations_done.saturating_add(self.iterations)))
    }

    /// Advances the load time to `to`, and returns the load that was planned in between.
    pub(super) fn advance_load(&mut self, to: Duration) -> u64 {
        let slice = &self.preparation.assignment.slice;
        let due = self
            .workflow()
            .map_or(0, |workflow| workflow.load.due_between(slice, self.load_done, to));
        self.load_done = self.load_done.max(to);
        self.counts.due += due;
        due
    }

    /// Advances the load time to `to`, and counts the load in between as missing.
    pub(super) fn skip_load(&mut self, to: Duration, cause: LoadCause) {
        let time = to.saturating_sub(self.load_done);
        let due = self.advance_load(to);
        let wanted = self.directed_load(time).unwrap_or(due);

        self.counts.surplus += wanted.cast_signed() - due.cast_signed();
        self.counts.count_missing(cause, wanted);
    }

    /// The VU-microseconds that replace the planned load of a period, if a director has set the VUs.
    pub(super) fn directed_load(&self, time: Duration) -> Option<u64> {
        let vus = self.steering.amount?.directed_vus()?;
        let micros = u64::try_from(time.as_micros()).ok()?;
        Some(self.preparation.assignment.slice.count(vus.into()) * micros)
    }

    /// Records the time for which VUs with a fixed number of iterations could not run.
    pub(super) fn record_stall(&mut self, cause: LoadCause, time: Duration) {
        let load = self
            .workflow()
            .map(|workflow| &workflow.load)
            .filter(|load| load.kind() == LoadKind::Iterations);
        let vus = load.map_or(0, |load| load.cores_max(&self.preparation.assignment.slice));
        self.counts.record_pause(cause, vus, time);
    }

    /// Returns how many of the iterations get rows, and their draws.
    pub(super) fn draw(&mut self, iterations: u64) -> (u64, Vec<Draw>) {
        let Some(draws) = &mut self.draws else { return (iterations, Vec::new()) };
        let made = draws.make(iterations);
        (made.len() as u64, made)
    }

    /// Adds numbers from work pools to the attempt's lease.
    pub(super) fn add_supply(&mut self, batches: &[Batch], supply: Supply) {
        let Some(Draws { pool_work: Some(pool_work), lease, .. }) = &mut self.draws else { return };
        pool_work.add(batches);
        lease.until = lease.until.max(pool_work.until());
        lease.supply = supply;
        if !batches.is_empty() {
            self.starved_since = None;
        }
    }

    pub(super) fn workflow(&self) -> Option<&Workflow> {
        self.preparation.plan.workflow(self.preparation.assignment.attempt.shard.workflow)
    }

    pub(super) fn job_time(&self, now: Time) -> Duration {
        self.job_at_start + (now - self.started)
    }

    pub(super) fn load_time(&self, now: Time) -> Duration {
        let zero = self.job_at_start - self.load_at_start;
        self.steering.pauses.load_time(zero, self.job_time(now))
    }

    /// The deadline for requests in flight, if there are any.
    pub(super) fn drain_deadline(&self, now: Time) -> Option<Time> {
        self.open_requests.as_ref().filter(|open_requests| !open_requests.is_empty())?;
        Some(now + self.workflow()?.graceful_stop)
    }

    /// Sends iterations to the target, spread evenly over a period, and records responses up to
    /// `now`.
    pub(super) fn send_to_target(&mut self, iterations: u64, period: Range<Time>, now: Time) {
        let Range { start: from, end: to } = period;
        let count = u32::try_from(iterations).unwrap_or(u32::MAX);
        let starts = (0..count).map(|number| from + (to - from) * number / count);
        let starts: Vec<_> = starts.map(|at| (at, self.window_at(at))).collect();

        let Some(open_requests) = &mut self.open_requests else { return };
        open_requests.route().begin(self.started, self.load_at_start);
        for (at, window) in starts {
            open_requests.start(&mut self.recorder, &self.steps, at, window);
        }
        open_requests.finish(&mut self.recorder, now);
        self.count_started(iterations);
    }

    /// Records iterations in a world without a target. Their requests end at once, and the fraction
    /// `failures` of them fails.
    pub(super) fn send_instantly(&mut self, random: &mut SplitMix, failures: f64, iterations: u64) {
        for _ in 0..iterations {
            for &step in &self.steps {
                let latency = draw_latency(random);
                let response = if random.chance(failures) {
                    Sample { status: Some(503), ..sample(Outcome::Http5xx, latency) }
                } else {
                    sample(Outcome::Ok, latency)
                };
                self.recorder.request(step, &response);
            }
            self.recorder.iteration(false);
        }

        self.count_started(iterations);
        self.has_published |= iterations > 0;
    }

    /// Records up to `count` interrupted iterations, which count as neither successes nor failures.
    pub(super) fn send_interrupted(
        &mut self,
        random: &mut SplitMix,
        now: Time,
        count: u64,
    ) -> SentLoad {
        let (count, draws) = self.draw(count.min(self.iterations_left().unwrap_or(count)));
        for _ in 0..count {
            for &step in &self.steps {
                self.recorder.request(step, &sample(Outcome::Cancelled, draw_latency(random)));
            }
            self.recorder.iteration(true);
        }
        self.count_started(count);

        SentLoad {
            attempt: self.id(),
            period: now..now,
            load_time: self.load_time(now)..self.load_time(now),
            window: self.window,
            vus: 0,
            requests: count * self.steps.len() as u64,
            iterations: 0,
            interrupted: count,
            starts: 0,
            steering_version: self.steering.version,
            draws,
        }
    }

    pub(super) fn count_started(&mut self, iterations: u64) {
        // A fixed number of iterations has no schedule, so each one is due when it starts.
        if self.iterations_left().is_some() {
            self.counts.due += iterations;
        }
        self.iterations += iterations;
    }

    pub(super) fn window_at(&self, now: Time) -> u64 {
        let window = self.preparation.assignment.window.as_nanos().max(1);
        u64::try_from(self.job_time(now).as_nanos() / window).unwrap_or(u64::MAX)
    }

    /// Takes the metrics of the current window.
    pub(super) fn take_stats(&mut self, now: Time, vus: u64) -> WindowStats {
        let next = LoadCounts { begins_at: self.counts.begins_at, ..LoadCounts::default() };
        let (in_flight, oldest) =
            self.open_requests.as_ref().map(|requests| requests.open(now)).unwrap_or_default();
        WindowStats {
            in_flight,
            oldest,
            vus: u32::try_from(vus).unwrap_or(u32::MAX),
            // In thousandths of a core.
            busiest_core: if self.quirk == Some(Quirk::Strained) { 1_000 } else { 100 },
            load: Some(std::mem::replace(&mut self.counts, next)),
            is_last: false,
            ..self.recorder.take_window(self.window, self.window)
        }
    }

    pub(super) fn window_event(&self, stats: WindowStats) -> EngineEvent {
        EngineEvent::Window {
            attempt: self.id(),
            window: self.window,
            figures: Box::new(stats),
            draws_made: self.draws_made(),
        }
    }

    /// An arbitrary value for each name that the workflow publishes to later workflows.
    pub(super) fn published_values(&self) -> BTreeMap<String, Value> {
        let mut published = BTreeMap::new();
        if self.has_published
            && let Some(workflow) = self.workflow()
        {
            for publish in &workflow.publish {
                published.insert(publish.name.clone(), Value::Int(7));
            }
        }
        published
    }
}

fn draw_latency(random: &mut SplitMix) -> Duration {
    Duration::from_micros(500 + random.below(40_000))
}
