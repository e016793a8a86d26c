//! A model of the load engine of a worker.
//!
//! It follows the plan's own load functions, and randomizes only what depends on the target:
//! iteration times and request outcomes. Its record of sent load is the ground truth for all
//! metrics.
//!
//! This file handles the worker's commands and the phases of an attempt. [`run`] has the state of
//! one attempt, and [`step`] computes the load that it sends. A command that changes an attempt
//! first advances it with [`Engine::step`], so that the change does not apply to the past.

mod draws;
mod open_requests;
mod run;
mod step;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::WindowStats;
use hyperscale_model::{AttemptId, SplitMix, Time};
use hyperscale_wire::{AttemptEnd, StopMode};
use hyperscale_worker::{EngineCommand, EngineEvent, Preparation};

use self::draws::{Draw, Draws};
use self::run::{Phase, Run};
use crate::fleet::WorkerProfile;
use crate::mutation::Mutation;
use crate::sharing::{Quirk, Quirks};
use crate::target::Route;

/// Interval at which a running attempt is advanced.
const STEP: Duration = Duration::from_millis(250);
/// Interval at which a stalled or slowly preparing attempt is visited.
const IDLE_STEP: Duration = Duration::from_secs(1);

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
    /// The world's deliberate bug, which may be one of the engine.
    pub(crate) mutation: Option<Mutation>,
}

impl Behavior {
    /// Whether attempts neither fail nor hang by themselves.
    pub(crate) fn is_reliable(&self) -> bool {
        let Quirks { stalls, silent, .. } = self.quirks;
        self.core_loss + self.abort + self.unprepared + stalls + silent == 0.0
    }

    fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }
}

/// Load that an attempt sent in one step.
#[derive(Debug, Clone)]
pub(crate) struct SentLoad {
    pub(crate) attempt: AttemptId,
    /// The first and last instant, by the worker's clock.
    pub(crate) period: Range<Time>,
    /// The range of load time that this covers.
    pub(crate) load_time: Range<Duration>,
    /// The metrics window that counts it.
    pub(crate) window: u64,
    pub(crate) vus: u64,
    pub(crate) requests: u64,
    pub(crate) iterations: u64,
    /// Iterations that were interrupted.
    pub(crate) interrupted: u64,
    /// Iterations that were started or dropped, for an arrival rate.
    pub(crate) starts: u64,
    /// The steering version in effect.
    pub(crate) steering_version: u64,
    pub(crate) draws: Vec<Draw>,
}

/// A step of an attempt that has started, even if no load was due in it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Activity {
    pub(crate) attempt: AttemptId,
    /// The job time from which the attempt accounts for the load.
    pub(crate) due_at: Duration,
    pub(crate) job_time: Duration,
    /// The attempt could start iterations: it had a lease, and was neither paused nor stopping.
    pub(crate) is_sending: bool,
    /// It leaves out the arrivals that an earlier attempt may have sent.
    pub(crate) is_skipping: bool,
}

/// An attempt that draws its iterations or rows from work pools.
pub(crate) struct PoolReader<'a> {
    pub(crate) preparation: &'a Preparation,
    pub(crate) draws: &'a Draws,
    /// Since when the running attempt has had a free VU and no draw, on the worker's clock.
    pub(crate) starved_since: Option<Time>,
}

/// Whether an attempt ends between iterations or interrupts them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Graceful,
    Abrupt,
}

/// All attempts of one worker.
#[derive(Debug)]
pub(crate) struct Engine {
    behavior: Behavior,
    profile: WorkerProfile,
    random: SplitMix,
    runs: BTreeMap<AttemptId, Run>,
    /// End of the execution lease, exclusive.
    lease_until: Time,
    events: Vec<EngineEvent>,
    sent: Vec<SentLoad>,
    activity: Vec<Activity>,
    /// The attempts whose waiting VUs a renewal has just woken.
    resumed: Vec<AttemptId>,
    /// Access to the modeled target. Without one, each request ends at once.
    route: Option<Route>,
}

impl Engine {
    pub(crate) fn new(
        behavior: Behavior,
        profile: WorkerProfile,
        random: SplitMix,
        route: Option<Route>,
    ) -> Self {
        Self {
            behavior,
            profile,
            random,
            runs: BTreeMap::new(),
            lease_until: Time::ZERO,
            events: Vec::new(),
            sent: Vec::new(),
            activity: Vec::new(),
            resumed: Vec::new(),
            route,
        }
    }

    /// Takes the pending output: sent load and events, to be handled in that order.
    pub(crate) fn drain(&mut self) -> (Vec<SentLoad>, Vec<EngineEvent>) {
        (std::mem::take(&mut self.sent), std::mem::take(&mut self.events))
    }

    pub(crate) fn has(&self, mutation: Mutation) -> bool {
        self.behavior.has(mutation)
    }

    pub(crate) fn take_activity(&mut self) -> Vec<Activity> {
        std::mem::take(&mut self.activity)
    }

    pub(crate) fn take_resumed(&mut self) -> Vec<AttemptId> {
        std::mem::take(&mut self.resumed)
    }

    /// The preparation of each current attempt.
    pub(crate) fn prepared(&self) -> impl Iterator<Item = &Preparation> {
        self.runs.values().map(|run| &*run.preparation)
    }

    pub(crate) fn pool_readers(&self) -> impl Iterator<Item = PoolReader<'_>> {
        self.runs.values().filter_map(|run| {
            let draws = run.draws.as_ref().filter(|draws| draws.pool_work.is_some())?;
            let starved_since =
                if matches!(run.phase, Phase::Running) { run.starved_since } else { None };
            Some(PoolReader { preparation: &run.preparation, draws, starved_since })
        })
    }

    pub(crate) fn stalled(&self, now: Time) -> impl Iterator<Item = AttemptId> {
        self.runs.iter().filter(move |(_, run)| run.is_stalled(now)).map(|(id, _)| *id)
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.runs.values().filter_map(Run::next_deadline).min()
    }

    /// Carries out a command of the worker. Commands for unknown attempts are ignored.
    pub(crate) fn command(&mut self, now: Time, command: EngineCommand) {
        match command {
            EngineCommand::Prepare(preparation) => self.prepare(now, preparation),
            // A standby was prepared while its predecessor ran, and now learns where to continue.
            EngineCommand::Promote(assignment) => {
                if let Some(run) = self.runs.get_mut(&assignment.attempt) {
                    run.promote(*assignment);
                }
            }
            // The two elapsed times are the job's age and the position in the schedule at the
            // start. `late` is the delay after the committed start, whose load is skipped.
            EngineCommand::Start { attempt, start_in, job_elapsed, load_elapsed, late } => {
                if let Some(run) = self.runs.get_mut(&attempt) {
                    run.schedule_start(now + start_in, job_elapsed, load_elapsed, late);
                }
            }
            // The execution lease is the leader's permission for the whole worker to send load.
            EngineCommand::Lease { until } => self.renew_lease(now, until),
            // Steering is the state of the job's pauses and scaling.
            EngineCommand::Steer { attempt, steering } => {
                self.step(now, attempt);
                if let Some(run) = self.runs.get_mut(&attempt)
                    && !self.behavior.has(Mutation::ForgetSteering)
                {
                    run.steering = steering;
                }
            }

            // These commands change the unique rows and shared iterations that an attempt may use.
            // A draw takes the rows or the iteration number for one iteration. Here, `until` is the
            // end of the leased draws, and not a time.
            EngineCommand::LeaseRows { attempt, until } => {
                self.step(now, attempt);
                let run = self.runs.get_mut(&attempt);
                if let Some(draws) = run.and_then(|run| run.draws.as_mut()) {
                    draws.lease.until = draws.lease.until.max(until);
                }
            }
            EngineCommand::Supply { attempt, batches, supply } => {
                self.step(now, attempt);
                if let Some(run) = self.runs.get_mut(&attempt) {
                    // `supply` says whether the work pools have more to give after these batches.
                    run.add_supply(&batches, supply);
                }
            }
            EngineCommand::TakeBack { attempt, keep } => {
                // The attempt gives up half of its unused draws for other attempts, but keeps at
                // least `keep`. The event reports the range that it gave up, which may be empty.
                let run = self.runs.get_mut(&attempt);
                let draws = run.and_then(|run| Some(run.draws.as_mut()?.take_back(keep)));
                self.events.extend(draws.map(|draws| EngineEvent::TakenBack { attempt, draws }));
            }

            EngineCommand::Stop { attempt, mode, within } => self.stop(now, attempt, mode, within),
            // The attempt starts iterations up to the time `at` of its schedule, and then stops.
            // Another attempt continues the load from there.
            // The model ignores `within`: `end_if_due` chooses how long the attempt takes to stop.
            EngineCommand::HandOver { attempt, at, within: _ } => {
                self.end_stall(now, attempt);
                if let Some(run) = self.runs.get_mut(&attempt) {
                    run.hands_over_at = Some(at);
                    // The model has no individual VUs, so its counts are empty.
                    let counts = hyperscale_plan::IterationCounts::default();
                    self.events.push(EngineEvent::IterationsCounted { attempt, counts });
                }
            }
            // Unlike a stop, a discard reports nothing, and drops the attempt's pending events.
            EngineCommand::Discard { .. } if self.behavior.has(Mutation::OutliveStops) => {}
            EngineCommand::Discard { attempt } => {
                self.step(now, attempt);
                self.events.retain(|event| attempt_of(event) != Some(attempt));
                self.runs.remove(&attempt);
            }
        }
    }

    fn renew_lease(&mut self, now: Time, until: Time) {
        // Account for the load sent under the old lease before extending it.
        let ids: Vec<AttemptId> = self.runs.keys().copied().collect();
        ids.into_iter().for_each(|id| self.step(now, id));

        // Real VUs wait for the lease in the middle of an iteration or of its `finally` steps, and
        // all send their next request at once, before the engine reads another command.
        if (self.lease_until..until).contains(&now) {
            let started = self.runs.iter().filter(|(_, run)| {
                matches!(
                    run.phase,
                    Phase::Running | Phase::Stopping { .. } | Phase::CleaningUp { .. }
                )
            });
            self.resumed.extend(started.map(|(&id, _)| id));
        }

        self.lease_until = if self.behavior.has(Mutation::IgnoreLease) {
            Time::from_nanos(u64::MAX)
        } else {
            until
        };
    }

    /// Begins to prepare an attempt, which may fail at once or take a random time.
    fn prepare(&mut self, now: Time, preparation: Box<Preparation>) {
        let attempt = preparation.assignment.attempt;
        if !self.profile.can_run(&preparation.plan) {
            let message = "the worker lacks a runtime or protocol of the test".to_owned();
            self.events.push(EngineEvent::PreparationFailed { attempt, message });
            return;
        }
        if self.random.chance(self.behavior.unprepared) {
            let message = "the core threads do not come up".to_owned();
            self.events.push(EngineEvent::PreparationFailed { attempt, message });
            return;
        }

        let quirk = self.behavior.quirks.of(attempt);
        let slowness = if let Some(Quirk::Slow { takes, .. }) = quirk {
            takes
        } else {
            self.profile.preparation
        };
        let ready_at = now + slowness + Duration::from_millis(1 + self.random.below(300));
        self.runs.insert(attempt, Run::new(now, ready_at, preparation, quirk, self.route.clone()));
    }

    /// Stops an attempt. `finally` steps get the time `within`, unless the mode is `Kill`. Without
    /// them, a graceful stop takes up to two seconds, and any other stop is immediate. With a
    /// modeled target, the attempt ends earlier once it has no requests in flight.
    fn stop(&mut self, now: Time, attempt: AttemptId, mode: StopMode, within: Duration) {
        self.end_stall(now, attempt);
        let drain_ms = self.random.below(2_000);
        // This deliberate bug lets the `finally` steps run on, which the oracle must detect.
        let ignores_limit = self.behavior.has(Mutation::OutliveStops);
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
                let limit =
                    run.workflow().map_or(Duration::ZERO, |workflow| workflow.graceful_stop);
                let until = now + Duration::from_millis(drain_ms).min(limit);
                run.phase = Phase::Stopping { until };
            }
            (Phase::Stopping { .. }, StopMode::Graceful) => {}
            _ => {
                // The modes are ordered by urgency: `Graceful`, `Now`, and `Kill` after a timeout.
                let ending = if mode >= StopMode::Now { Ending::Abrupt } else { Ending::Graceful };
                self.end(now, attempt, AttemptEnd::Stopped, ending);
            }
        }
    }

    /// Ends an attempt's stall, and advances the attempt.
    fn end_stall(&mut self, now: Time, attempt: AttemptId) {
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
                // A quirk is unusual behavior that the simulator gives to an attempt. A slow
                // preparation that shows progress lets the worker request more time.
                Phase::Preparing { .. } if now >= run.next_step && run.quirk.is_some() => {
                    run.next_step = now + IDLE_STEP;
                    if let Some(Quirk::Slow { shows_progress: true, .. }) = run.quirk {
                        // Any number that keeps growing shows progress.
                        self.events.push(EngineEvent::Progress {
                            attempt: id,
                            steps: now.as_nanos(),
                            // The model runs no `setup()` whose time limit could be extended.
                            setup_extensions: 0,
                        });
                    }
                }
                Phase::Waiting { until } if now >= until => {
                    run.phase = Phase::Running;
                    // The first step covers the time since the scheduled start.
                    run.last_step = until;
                    run.next_step = now + STEP;
                    self.step(now, id);
                }
                Phase::Running | Phase::Stopping { .. } | Phase::CleaningUp { .. } => {
                    self.step(now, id);
                }
                Phase::Preparing { .. } | Phase::Waiting { .. } | Phase::Prepared => {}
            }
        }
    }

    /// Removes an attempt, and reports its last window and its end.
    fn end(&mut self, now: Time, id: AttemptId, end: AttemptEnd, ending: Ending) {
        let Some(mut run) = self.runs.remove(&id) else { return };
        let has_run = matches!(run.phase, Phase::Running | Phase::Stopping { .. });
        let is_core_lost = matches!(end, AttemptEnd::CoreLost { .. });

        if let Some(open_requests) = &mut run.open_requests {
            // This records the responses that are due, and all other requests as cancelled.
            open_requests.cut(&mut run.recorder, now);
        } else if has_run && ending == Ending::Abrupt && now < self.lease_until {
            // Without a target, nothing is in flight, so an interrupted iteration is made up in two
            // of three cases. An arrival rate gets none, because its schedule fixes its starts.
            let count = self.random.below(3).min(u64::from(run.arrivals.is_none()));
            self.sent.push(run.send_interrupted(&mut self.random, now, count));
        }

        // With this deliberate bug, no earlier window was reported either, so all are lost.
        let are_metrics_lost = is_core_lost && self.behavior.has(Mutation::HoardWindows);
        if (has_run || matches!(run.phase, Phase::CleaningUp { .. })) && !are_metrics_lost {
            // The last window reports zero active VUs.
            let stats = WindowStats { is_last: true, ..run.take_stats(now, 0) };
            self.events.push(run.window_event(stats));
        }

        // A lost core may not have reported its progress.
        // Without `draws_made`, the leader counts all draws that the attempt holds as used.
        let is_known = !is_core_lost || self.random.chance(0.5);
        let draws_made = is_known.then(|| run.draws_made());
        // These are placeholders for the values that the workflow passes on to later workflows.
        let published = run.published_values();
        self.events.push(EngineEvent::Ended { attempt: id, end, published, draws_made });
    }
}

fn attempt_of(event: &EngineEvent) -> Option<AttemptId> {
    match event {
        EngineEvent::Prepared { attempt }
        | EngineEvent::PreparationFailed { attempt, .. }
        | EngineEvent::Window { attempt, .. }
        | EngineEvent::RowsWanted { attempt, .. }
        | EngineEvent::TakenBack { attempt, .. }
        | EngineEvent::IterationsCounted { attempt, .. }
        | EngineEvent::Progress { attempt, .. }
        | EngineEvent::Ended { attempt, .. } => Some(*attempt),
        EngineEvent::CoreLost { .. } | EngineEvent::CoreRestored { .. } => None,
    }
}
