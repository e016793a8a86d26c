//! A model of the load engine of a worker.
//!
//! It follows the plan's own load functions, and randomizes only what depends on the target:
//! iteration times and request outcomes. Its record of sent load is the ground truth for all
//! metrics.

pub(crate) mod draws;
pub(crate) mod open_requests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::{Leftover, LoadCause, LoadCounts, Recorder, Sample, WindowStats};
use hyperscale_model::{AttemptId, Outcome, SplitMix, Time};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Arrivals, LoadKind, LoadSteering, StepIndex, Supply, Workflow};
use hyperscale_wire::{AttemptEnd, StopMode};
use hyperscale_worker::{EngineCommand, EngineEvent, Preparation};

use crate::engine::draws::{Draw, Draws};
use crate::engine::open_requests::OpenRequests;
use crate::sharing::{Quirk, Quirks};
use crate::target::Route;

/// Duration of a stall, unless the attempt is stopped first.
const STALL: Duration = Duration::from_secs(60);
/// Interval at which a running attempt is advanced.
const STEP: Duration = Duration::from_millis(250);

/// Random parameters of the target and the cores, drawn from the seed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Behavior {
    pub(crate) quirks: Quirks,
    /// Iterations per VU per second.
    pub(crate) pace: f64,
    /// Share of requests that fail.
    pub(crate) failures: f64,
    /// Probability per step that an attempt's cores fail.
    pub(crate) core_loss: f64,
    /// Probability per step that the test aborts itself.
    pub(crate) abort: f64,
    /// Probability that preparing an attempt fails.
    pub(crate) unprepared: f64,
    /// Mutation: cores send load without a lease.
    pub(crate) ignores_lease: bool,
    /// Mutation: cores ignore steering changes.
    pub(crate) ignores_pauses: bool,
    /// Mutation: cleanup after a stop has no time limit.
    pub(crate) ignores_stop_limit: bool,
    /// Mutation: cores report metrics only at the end, so that a lost core loses all of them.
    pub(crate) hoards_windows: bool,
}

/// Load that an attempt sent in one step.
#[derive(Debug, Clone)]
pub(crate) struct SentLoad {
    pub(crate) attempt: AttemptId,
    /// The first and last instant, by the worker's clock.
    pub(crate) between: (Time, Time),
    /// The range of load time that this covers.
    pub(crate) load: (Duration, Duration),
    /// The metrics window that counts it.
    pub(crate) window: u64,
    pub(crate) users: u64,
    pub(crate) requests: u64,
    pub(crate) iterations: u64,
    /// Iterations that were interrupted.
    pub(crate) cut: u64,
    /// Iterations that were started or dropped, for an arrival rate.
    pub(crate) starts: u64,
    /// The steering version in effect.
    pub(crate) steered: u64,
    pub(crate) draws: Vec<Draw>,
}

#[derive(Debug)]
enum Phase {
    Preparing {
        until: Time,
    },
    Prepared,
    Waiting {
        until: Time,
    },
    Running,
    Stopping {
        until: Time,
    },
    /// The `finally` steps are running, and would take longer than a stop allows.
    CleaningUp {
        until: Time,
    },
}

#[derive(Debug)]
struct Run {
    preparation: Box<Preparation>,
    steps: Vec<StepIndex>,
    arrivals: Option<Arrivals>,
    phase: Phase,
    /// Start time on the worker's clock. The next two fields are the job time and load time then.
    started: Time,
    job_at_start: Duration,
    load_at_start: Duration,
    steering: LoadSteering,
    /// The load time up to which everything was sent.
    load_done: Duration,
    last_step: Time,
    next_step: Time,
    window: u64,
    recorder: Recorder,
    counts: LoadCounts,
    /// The load time at which another attempt takes over.
    hands_over_at: Option<Duration>,
    carry: f64,
    /// Number of iterations started.
    iterations: u64,
    has_published: bool,
    draws: Option<Draws>,
    /// Since when it has had a free VU and no draw.
    starved_since: Option<Time>,
    quirk: Option<Quirk>,
    /// Requests in flight, if the world has a target.
    flights: Option<OpenRequests>,
    /// The load is over, and the attempt only waits for requests in flight.
    is_finishing: bool,
}

impl Run {
    fn is_stalled(&self, now: Time) -> bool {
        let (Some(Quirk::Stalls { after }), Phase::Running) = (self.quirk, &self.phase) else {
            return false;
        };
        (self.started + after..self.started + after + STALL).contains(&now)
    }

    fn draws_made(&self) -> u64 {
        let counted = self.left().map_or(0, |_| self.iterations);
        self.draws.as_ref().map_or(counted, |draws| draws.next - draws.lease.from)
    }

    fn has_drawn_iterations(&self) -> bool {
        self.draws.as_ref().is_some_and(Draws::has_iterations)
    }

    /// Iterations not yet started, if their number is fixed. Drawn ones have no limit of their own.
    fn left(&self) -> Option<u64> {
        if self.has_drawn_iterations() {
            return Some(u64::MAX);
        }
        let assignment = &self.preparation.assignment;
        let all = self.workflow()?.load.iterations_of(&assignment.slice)?;
        Some(all.saturating_sub(assignment.iterations_done.saturating_add(self.iterations)))
    }

    /// Advances the load time to `to`, and returns the load that was planned in between.
    fn pass(&mut self, to: Duration) -> u64 {
        let slice = &self.preparation.assignment.slice;
        let due = self.workflow().map_or(0, |it| it.load.due_between(slice, self.load_done, to));
        self.load_done = self.load_done.max(to);
        self.counts.due += due;
        due
    }

    fn skip(&mut self, to: Duration, cause: LoadCause) {
        let due = self.pass(to);
        self.counts.count_missing(cause, due);
    }

    /// Records the time for which VUs with a fixed number of iterations could not run.
    fn record_stall(&mut self, cause: LoadCause, time: Duration) {
        let load =
            self.workflow().map(|it| &it.load).filter(|it| it.kind() == LoadKind::Iterations);
        let vus = load.map_or(0, |load| load.cores_max(&self.preparation.assignment.slice));
        self.counts.record_pause(cause, vus, time);
    }

    /// Returns how many of the iterations get rows, and their draws.
    fn draw(&mut self, iterations: u64) -> (u64, Vec<Draw>) {
        let Some(draws) = &mut self.draws else { return (iterations, Vec::new()) };
        let made = draws.make(iterations);
        (made.len() as u64, made)
    }

    fn workflow(&self) -> Option<&Workflow> {
        self.preparation.plan.workflow(self.preparation.assignment.attempt.shard.workflow)
    }

    fn job_time(&self, now: Time) -> Duration {
        self.job_at_start + (now - self.started)
    }

    fn load_time(&self, now: Time) -> Duration {
        let zero = self.job_at_start - self.load_at_start;
        self.steering.pauses.load_time(zero, self.job_time(now))
    }

    /// The deadline for requests in flight, if there are any.
    fn waits_until(&self, now: Time) -> Option<Time> {
        self.flights.as_ref().filter(|flights| !flights.is_empty())?;
        Some(now + self.workflow()?.graceful_stop)
    }

    /// Sends iterations to the target, spread evenly over a period, and records responses up to
    /// `now`.
    fn exchange(&mut self, iterations: u64, (from, to): (Time, Time), now: Time) {
        let count = u32::try_from(iterations).unwrap_or(u32::MAX);
        let starts = (0..count).map(|number| from + (to - from) * number / count);
        let starts: Vec<_> = starts.map(|at| (at, self.window_at(at))).collect();
        let Some(flights) = &mut self.flights else { return };
        flights.route().begin(self.started, self.load_at_start);
        for (at, window) in starts {
            flights.start(&mut self.recorder, &self.steps, at, window);
        }
        flights.finish(&mut self.recorder, now);
        self.begin(iterations);
    }

    fn begin(&mut self, iterations: u64) {
        self.counts.due += self.left().map_or(0, |_| iterations);
        self.iterations += iterations;
    }

    fn window_at(&self, now: Time) -> u64 {
        let window = self.preparation.assignment.window.as_nanos().max(1);
        u64::try_from(self.job_time(now).as_nanos() / window).unwrap_or(u64::MAX)
    }
}

/// All attempts of one worker.
#[derive(Debug)]
pub(crate) struct Engine {
    behavior: Behavior,
    random: SplitMix,
    runs: BTreeMap<AttemptId, Run>,
    /// End of the execution lease, exclusive.
    lease_until: Time,
    events: Vec<EngineEvent>,
    sent: Vec<SentLoad>,
    route: Option<Route>,
}

impl Engine {
    pub(crate) fn new(behavior: Behavior, random: SplitMix, route: Option<Route>) -> Self {
        let (runs, lease_until) = (BTreeMap::new(), Time::ZERO);
        Self { behavior, random, runs, lease_until, events: Vec::new(), sent: Vec::new(), route }
    }

    /// Takes the pending output: sent load and events, to be handled in that order.
    pub(crate) fn drain(&mut self) -> (Vec<SentLoad>, Vec<EngineEvent>) {
        (std::mem::take(&mut self.sent), std::mem::take(&mut self.events))
    }

    /// The preparation of each current attempt.
    pub(crate) fn prepared(&self) -> impl Iterator<Item = &Preparation> {
        self.runs.values().map(|run| &*run.preparation)
    }

    /// Each attempt that draws from stocks, with the time since which it has starved if it runs.
    pub(crate) fn drawing(&self) -> impl Iterator<Item = (&Preparation, &Draws, Option<Time>)> {
        self.runs.values().filter_map(|run| {
            let draws = run.draws.as_ref().filter(|draws| draws.holding.is_some())?;
            let since = run.starved_since.filter(|_| matches!(run.phase, Phase::Running));
            Some((&*run.preparation, draws, since))
        })
    }

    pub(crate) fn stalled(&self, now: Time) -> impl Iterator<Item = AttemptId> {
        self.runs.iter().filter(move |(_, run)| run.is_stalled(now)).map(|(id, _)| *id)
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        let of = |run: &Run| match run.phase {
            Phase::Preparing { until } if run.quirk.is_some() => Some(until.min(run.next_step)),
            Phase::Preparing { until } | Phase::Waiting { until } => Some(until),
            Phase::Prepared => None,
            Phase::Running => Some(run.next_step),
            Phase::Stopping { until } | Phase::CleaningUp { until } => {
                Some(until.min(run.next_step))
            }
        };
        self.runs.values().filter_map(of).min()
    }

    pub(crate) fn command(&mut self, now: Time, command: EngineCommand) {
        match command {
            EngineCommand::Prepare(preparation) => self.prepare(now, preparation),
            EngineCommand::Start { attempt, start_in, job_elapsed, load_elapsed, late } => {
                if let Some(run) = self.runs.get_mut(&attempt) {
                    run.phase = Phase::Waiting { until: now + start_in };
                    run.started = now + start_in;
                    (run.job_at_start, run.load_at_start) = (job_elapsed, load_elapsed);
                    run.window = run.window_at(run.started);
                    let (zero, due) =
                        (job_elapsed - load_elapsed, job_elapsed.saturating_sub(late));
                    run.pass(run.steering.pauses.load_time(zero, due));
                    let assignment = &run.preparation.assignment;
                    let before = run
                        .workflow()
                        .map_or(0, |it| it.load.due_before(&assignment.slice, run.load_done));
                    let begins_at = run.left().map_or(before, |_| assignment.iterations_done);
                    run.counts = LoadCounts { begins_at, ..LoadCounts::default() };
                }
            }
            EngineCommand::Lease { until } => {
                // Account for the load sent under the old lease before extending it.
                let ids: Vec<AttemptId> = self.runs.keys().copied().collect();
                ids.into_iter().for_each(|id| self.step(now, id));
                self.lease_until =
                    if self.behavior.ignores_lease { Time::from_nanos(u64::MAX) } else { until };
            }
            EngineCommand::Steer { attempt, steering } => {
                self.step(now, attempt);
                let obeys = !self.behavior.ignores_pauses;
                if let Some(run) = self.runs.get_mut(&attempt).filter(|_| obeys) {
                    run.steering = steering;
                }
            }
            EngineCommand::LeaseRows { attempt, until } => {
                self.step(now, attempt);
                let run = self.runs.get_mut(&attempt);
                if let Some(draws) = run.and_then(|run| run.draws.as_mut()) {
                    draws.lease.until = draws.lease.until.max(until);
                }
            }
            EngineCommand::Supply { attempt, batches, supply } => {
                self.step(now, attempt);
                if let Some(run) = self.runs.get_mut(&attempt)
                    && let Some(Draws { holding: Some(holding), lease, .. }) = &mut run.draws
                {
                    holding.add(&batches);
                    (lease.until, lease.supply) = (lease.until.max(holding.until()), supply);
                    run.starved_since.take_if(|_| !batches.is_empty());
                }
            }
            EngineCommand::TakeBack { attempt, keep } => {
                let run = self.runs.get_mut(&attempt);
                let draws = run.and_then(|run| Some(run.draws.as_mut()?.take_back(keep)));
                self.events.extend(draws.map(|draws| EngineEvent::TakenBack { attempt, draws }));
            }
            EngineCommand::Stop { attempt, mode, within } => self.stop(now, attempt, mode, within),
            EngineCommand::HandOver { attempt, at, within: _ } => {
                self.wake(now, attempt);
                if let Some(run) = self.runs.get_mut(&attempt) {
                    run.hands_over_at = Some(at);
                }
            }
            EngineCommand::Discard { .. } if self.behavior.ignores_stop_limit => {}
            EngineCommand::Discard { attempt } => {
                self.step(now, attempt);
                self.events.retain(|event| attempt_of(event) != Some(attempt));
                self.runs.remove(&attempt);
            }
        }
    }

    fn prepare(&mut self, now: Time, preparation: Box<Preparation>) {
        let attempt = preparation.assignment.attempt;
        if self.random.chance(self.behavior.unprepared) {
            let message = "the core threads do not come up".to_owned();
            self.events.push(EngineEvent::PreparationFailed { attempt, message });
            return;
        }
        let plan = Arc::clone(&preparation.plan);
        let steps = plan.steps.iter().zip(0..);
        let steps = steps.filter(|(step, _)| step.workflow == attempt.shard.workflow);
        let quirk = self.behavior.quirks.of(attempt);
        let slowness =
            if let Some(Quirk::Slow { takes, .. }) = quirk { takes } else { Duration::ZERO };
        let run = Run {
            quirk,
            flights: self.route.clone().map(|route| OpenRequests::new(route, attempt.shard)),
            is_finishing: false,
            steps: steps.map(|(_, index)| StepIndex(index)).collect(),
            arrivals: plan.workflow(attempt.shard.workflow).and_then(|w| w.load.arrivals()),
            phase: Phase::Preparing {
                until: now + slowness + Duration::from_millis(1 + self.random.below(300)),
            },
            started: now,
            job_at_start: Duration::ZERO,
            load_at_start: Duration::ZERO,
            steering: preparation.assignment.steering.clone(),
            load_done: preparation.assignment.load_sent,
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
        };
        self.runs.insert(attempt, run);
    }

    fn stop(&mut self, now: Time, attempt: AttemptId, mode: StopMode, within: Duration) {
        self.wake(now, attempt);
        let spread = self.random.below(2_000);
        let ignores_limit = self.behavior.ignores_stop_limit;
        let Some(run) = self.runs.get_mut(&attempt) else { return };
        let cleans_up = run.workflow().is_some_and(|workflow| !workflow.finally.is_empty());
        match (&run.phase, mode) {
            (Phase::CleaningUp { .. }, StopMode::Kill) if ignores_limit => {}
            (Phase::CleaningUp { .. }, StopMode::Graceful | StopMode::Now) => {}
            (Phase::Running, StopMode::Graceful | StopMode::Now) if cleans_up => {
                let limit = if ignores_limit { Duration::from_secs(3_600) } else { within };
                run.phase = Phase::CleaningUp { until: now + limit };
            }
            (Phase::Running, StopMode::Graceful) => {
                let limit = run.workflow().map_or(Duration::ZERO, |w| w.graceful_stop);
                let until = now + Duration::from_millis(spread).min(limit);
                run.phase = Phase::Stopping { until };
            }
            (Phase::Stopping { .. }, StopMode::Graceful) => {}
            _ => self.end(now, attempt, AttemptEnd::Stopped, mode >= StopMode::Now),
        }
    }

    /// Ends an attempt's stall, and advances the attempt.
    fn wake(&mut self, now: Time, attempt: AttemptId) {
        if let Some(run) = self.runs.get_mut(&attempt) {
            run.quirk.take_if(|quirk| matches!(quirk, Quirk::Stalls { .. }));
        }
        self.step(now, attempt);
    }

    /// Advances every attempt to `now`.
    pub(crate) fn tick(&mut self, now: Time) {
        let ids: Vec<AttemptId> = self.runs.keys().copied().collect();
        for id in ids {
            let Some(run) = self.runs.get_mut(&id) else { continue };
            match run.phase {
                Phase::Preparing { until } if now >= until => {
                    run.phase = Phase::Prepared;
                    self.events.push(EngineEvent::Prepared { attempt: id });
                }
                Phase::Preparing { .. } if now >= run.next_step && run.quirk.is_some() => {
                    run.next_step = now + STEP * 4;
                    if let Some(Quirk::Slow { shows_progress: true, .. }) = run.quirk {
                        let (steps, setup_extensions) = (now.as_nanos(), 0);
                        self.events.push(EngineEvent::Progress {
                            attempt: id,
                            steps,
                            setup_extensions,
                        });
                    }
                }
                Phase::Waiting { until } if now >= until => {
                    run.phase = Phase::Running;
                    (run.last_step, run.next_step) = (until, now + STEP);
                    self.step(now, id);
                }
                Phase::Running | Phase::Stopping { .. } | Phase::CleaningUp { .. } => {
                    self.step(now, id);
                }
                Phase::Preparing { .. } | Phase::Waiting { .. } | Phase::Prepared => {}
            }
        }
    }

    /// Sends the load due since the last step, and emits window and end events.
    fn step(&mut self, now: Time, id: AttemptId) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        if run.is_stalled(now) {
            run.next_step = now + STEP * 4;
            return;
        }
        if now - run.last_step > STEP * 2 {
            if run.flights.is_some() {
                run.counts.missing_since = Some(run.job_time(run.last_step));
                run.record_stall(LoadCause::GeneratorLate, now - run.last_step);
            }
            run.last_step = now; // The node was frozen: nothing was sent.
        }
        let is_stopping = match run.phase {
            Phase::Running => None,
            Phase::Stopping { until } | Phase::CleaningUp { until } => Some(until),
            Phase::Preparing { .. } | Phase::Waiting { .. } | Phase::Prepared => return,
        };
        let Some(workflow) = run.workflow() else { return };
        let (load, duration) = (workflow.load.clone(), workflow.load.duration());
        // Nothing is sent after the lease ends, even if the worker has not noticed the expiry.
        let sent_until = now.min(self.lease_until).max(run.last_step);
        // A pause that arrives late moves load time back; load sent since then is not repeated.
        let from = run.load_time(run.last_step).max(run.load_done);
        let end = run.hands_over_at.map_or(duration, |at| at.min(duration));
        let to = run.load_time(sent_until).min(end);
        let mut due = 0;
        if is_stopping.is_none() {
            run.skip(from.min(end), LoadCause::GeneratorLate);
            due = run.pass(to);
            run.skip(run.load_time(now).min(end), LoadCause::NoLeader);
            if run.flights.is_some() {
                run.counts.without_lease += now - sent_until;
                run.record_stall(LoadCause::NoLeader, now - sent_until);
            }
        }
        let (amount, steered, left) = (run.steering.amount, run.steering.version, run.left());
        let slice = &run.preparation.assignment.slice;
        let mut users = 0;
        let mut count = 0;
        let is_active = is_stopping.is_none() && to > from;
        if is_active {
            match (&run.arrivals, load.kind()) {
                (Some(arrivals), _) => {
                    let due = |at| {
                        let local = slice.count(arrivals.due_before(at));
                        amount.map_or(local, |amount| amount.scale_iterations(slice, local))
                    };
                    count = due(to).saturating_sub(due(from));
                    users = slice.count(u64::from(load.vus_max())).min(count);
                }
                (None, LoadKind::Iterations | LoadKind::Looping | LoadKind::Arrivals) => {
                    // VUs start no more iterations, even if the pause has yet to begin.
                    let is_open = run.steering.pauses.is_open();
                    let planned = load.scaled_vus_at(from, amount).filter(|_| !is_open);
                    let planned = planned.unwrap_or(0);
                    users = slice.count(u64::from(planned));
                    let (wanted, rest) =
                        whole(users, self.behavior.pace * (to - from).as_secs_f64(), run.carry);
                    run.carry = rest;
                    count = wanted.min(left.unwrap_or(u64::MAX));
                }
            }
        }
        let may_drop = run.arrivals.is_some() && run.flights.is_none();
        let dropped = if may_drop && self.random.chance(0.1) { count / 10 } else { 0 };
        let cleans_up = matches!(run.phase, Phase::CleaningUp { .. }) && sent_until > run.last_step;
        if cleans_up && run.arrivals.is_none() {
            self.clean_up(now, id);
        }
        let Some(run) = self.runs.get_mut(&id) else { return };
        let (iterations, draws) = run.draw(count - dropped);
        // Without rows, arrivals are dropped and looping VUs wait.
        run.recorder.count_dropped(if run.arrivals.is_some() { count - iterations } else { 0 });
        match load.kind() {
            LoadKind::Arrivals => {
                run.counts.count_missing(LoadCause::ScaledDown, due.saturating_sub(count));
                run.counts.surplus += count.saturating_sub(due).cast_signed();
                run.counts.count_missing(LoadCause::NoFreeVu, dropped);
                let is_ample = run.draws.as_ref().is_none_or(|it| it.lease.supply == Supply::Ample);
                let cause = if is_ample { LoadCause::RowsLate } else { LoadCause::RowsUsedUp };
                run.counts.count_missing(cause, count - dropped - iterations);
            }
            LoadKind::Looping => {
                let micros = u64::try_from(to.saturating_sub(from).as_micros()).unwrap_or(0);
                let time = match amount {
                    Some(amount) if amount.share() > 1.0 => users * micros,
                    Some(_) => due.min(users * micros),
                    None => due,
                };
                run.counts.vu_time += time;
                run.counts.count_missing(LoadCause::ScaledDown, due.saturating_sub(time));
                run.counts.surplus += time.saturating_sub(due).cast_signed();
            }
            LoadKind::Iterations => {}
        }
        // A real VU asks only when it finds no draw.
        let is_refused = count - dropped > iterations;
        let is_short = is_active
            && run
                .draws
                .as_ref()
                .is_some_and(|it| it.waits() && (is_refused || it.holding.is_none()));
        if is_short {
            // As in the real engine, VUs count as paused once they have waited for long.
            let is_long = now - *run.starved_since.get_or_insert(now) >= Duration::from_secs(1);
            let is_late = run.draws.as_ref().is_some_and(|it| it.lease.supply == Supply::Ample);
            if is_long && is_late && run.flights.is_some() && iterations == 0 {
                run.record_stall(LoadCause::RowsLate, sent_until - run.last_step);
            }
        }
        let between = (run.last_step, sent_until);
        if run.flights.is_some() {
            run.exchange(iterations, between, now);
        } else {
            record(&mut self.random, self.behavior.failures, run, iterations, false);
        }
        let requests = iterations * run.steps.len() as u64;
        if users > 0 || requests > 0 {
            let load = (from, to);
            self.sent.push(SentLoad {
                attempt: id,
                between,
                load,
                window: run.window,
                users,
                requests,
                iterations,
                cut: 0,
                starts: if run.arrivals.is_some() { count } else { 0 },
                steered,
                draws,
            });
        }
        if is_short {
            self.events.push(EngineEvent::RowsWanted { attempt: id, draws_made: run.draws_made() });
        }
        run.last_step = now;
        run.next_step = now + STEP;
        let at = run.window_at(now);
        if run.flights.is_some() {
            // Windows end on time. After a freeze, the last complete window is reported.
            let window = run.preparation.assignment.window;
            let end = window.saturating_mul(u32::try_from(at + 1).unwrap_or(u32::MAX));
            run.next_step = now + STEP.min(end.saturating_sub(run.job_time(now)));
            run.window = run.window.max(at.saturating_sub(1));
        }
        if self.behavior.hoards_windows {
            run.window = at;
        } else if at > run.window {
            let (figures, draws_made) =
                (Box::new(figures(run, now, users, false)), run.draws_made());
            let window = std::mem::replace(&mut run.window, at);
            self.events.push(EngineEvent::Window { attempt: id, window, figures, draws_made });
        }
        let has_rows = run.draws.as_ref().is_none_or(|draws| !draws.are_used_up());
        let is_done = left.is_some_and(|left| left == iterations || !has_rows)
            || run.load_time(now) >= duration;
        if let Some(until) = is_stopping {
            if now >= until || run.flights.as_ref().is_some_and(OpenRequests::is_empty) {
                let end = if run.is_finishing { AttemptEnd::Finished } else { AttemptEnd::Stopped };
                self.end(now, id, end, false);
            }
        } else if run
            .hands_over_at
            .is_some_and(|at| run.load_done >= at.min(duration) || run.steering.pauses.is_open())
        {
            run.phase = Phase::Stopping { until: run.waits_until(now).unwrap_or(now + STEP) };
        } else if is_done {
            let cause = if has_rows { LoadCause::MaxDuration } else { LoadCause::RowsUsedUp };
            if run.has_drawn_iterations() {
                run.counts.leftover = Some(Box::new(Leftover { cause, counters: Vec::new() }));
            } else {
                let left = run.left().unwrap_or(0);
                run.counts.due += left;
                run.counts.count_missing(cause, left);
            }
            match run.waits_until(now) {
                Some(until) => (run.phase, run.is_finishing) = (Phase::Stopping { until }, true),
                None => self.end(now, id, AttemptEnd::Finished, false),
            }
        } else if self.random.chance(self.behavior.core_loss) {
            let message = "a core panicked".to_owned();
            self.end(now, id, AttemptEnd::CoreLost { message }, true);
        } else if self.random.chance(self.behavior.abort) {
            let message = "the test asks to stop".to_owned();
            self.end(now, id, AttemptEnd::Aborted { message, abort: None }, false);
        }
    }

    /// Sends a request of the `finally` steps, which counts as cancelled.
    fn clean_up(&mut self, now: Time, id: AttemptId) {
        if let Some(run) = self.runs.get_mut(&id) {
            self.sent.push(cut(&mut self.random, now, id, run, 1));
        }
    }

    fn end(&mut self, now: Time, id: AttemptId, end: AttemptEnd, is_cut: bool) {
        let Some(mut run) = self.runs.remove(&id) else { return };
        let has_run = matches!(run.phase, Phase::Running | Phase::Stopping { .. });
        if let Some(flights) = &mut run.flights {
            flights.cut(&mut run.recorder, now);
        } else if has_run && is_cut && now < self.lease_until {
            let count = self.random.below(3).min(u64::from(run.arrivals.is_none()));
            self.sent.push(cut(&mut self.random, now, id, &mut run, count));
        }
        let is_hoard_lost =
            self.behavior.hoards_windows && matches!(end, AttemptEnd::CoreLost { .. });
        if (has_run || matches!(run.phase, Phase::CleaningUp { .. })) && !is_hoard_lost {
            let figures = Box::new(figures(&mut run, now, 0, true));
            let (window, draws_made) = (run.window, run.draws_made());
            self.events.push(EngineEvent::Window { attempt: id, window, figures, draws_made });
        }
        let mut published = BTreeMap::new();
        if run.has_published
            && let Some(workflow) = run.workflow()
        {
            for publish in &workflow.publish {
                published.insert(publish.name.clone(), Value::Int(7));
            }
        }
        // A lost core may not have reported its progress.
        let is_known = !matches!(end, AttemptEnd::CoreLost { .. }) || self.random.chance(0.5);
        let draws_made = is_known.then(|| run.draws_made());
        self.events.push(EngineEvent::Ended { attempt: id, end, published, draws_made });
    }
}

/// Records interrupted iterations, which count as neither successes nor failures.
fn cut(
    random: &mut SplitMix,
    now: Time,
    attempt: AttemptId,
    run: &mut Run,
    count: u64,
) -> SentLoad {
    let (count, draws) = run.draw(count.min(run.left().unwrap_or(count)));
    record(random, 0.0, run, count, true);
    SentLoad {
        attempt,
        between: (now, now),
        load: (run.load_time(now), run.load_time(now)),
        window: run.window,
        users: 0,
        requests: count * run.steps.len() as u64,
        iterations: 0,
        cut: count,
        starts: 0,
        steered: run.steering.version,
        draws,
    }
}

fn attempt_of(event: &EngineEvent) -> Option<AttemptId> {
    match event {
        EngineEvent::Prepared { attempt }
        | EngineEvent::PreparationFailed { attempt, .. }
        | EngineEvent::Window { attempt, .. }
        | EngineEvent::RowsWanted { attempt, .. }
        | EngineEvent::TakenBack { attempt, .. }
        | EngineEvent::Progress { attempt, .. }
        | EngineEvent::Ended { attempt, .. } => Some(*attempt),
        EngineEvent::CoreLost { .. } => None,
    }
}

/// Returns the whole iterations that `users` VUs complete, and the fraction to carry over.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "small and positive")]
#[expect(clippy::cast_precision_loss, reason = "users are few")]
fn whole(users: u64, each: f64, carry: f64) -> (u64, f64) {
    let wanted = users as f64 * each + carry;
    (wanted as u64, wanted.fract())
}

fn figures(run: &mut Run, now: Time, users: u64, is_last: bool) -> WindowStats {
    let next = LoadCounts { begins_at: run.counts.begins_at, ..LoadCounts::default() };
    let vus = u32::try_from(users).unwrap_or(u32::MAX);
    let (in_flight, oldest) = run.flights.as_ref().map(|it| it.open(now)).unwrap_or_default();
    WindowStats {
        in_flight,
        oldest,
        vus,
        busiest_core: if run.quirk == Some(Quirk::Strained) { 1_000 } else { 100 },
        load: Some(std::mem::replace(&mut run.counts, next)),
        is_last,
        ..run.recorder.take_window(run.window, run.window)
    }
}

fn record(random: &mut SplitMix, failures: f64, run: &mut Run, iterations: u64, is_cut: bool) {
    for _ in 0..iterations {
        for &step in &run.steps {
            let latency = Duration::from_micros(500 + random.below(40_000));
            let (outcome, status) = if is_cut {
                (Outcome::Cancelled, None)
            } else if random.chance(failures) {
                (Outcome::Http5xx, Some(503))
            } else {
                (Outcome::Ok, Some(200))
            };
            let sample = Sample {
                outcome,
                status,
                latency,
                service_time: latency,
                first_byte: None,
                connect: None,
                tls: None,
                bytes_in: 10,
                bytes_out: 20,
            };
            run.recorder.request(step, &sample);
        }
        run.recorder.iteration(is_cut);
    }
    run.begin(iterations);
    run.has_published |= !is_cut && iterations > 0;
}
