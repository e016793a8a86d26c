//! Worlds in which cores are allocated on demand: their random settings and their invariants.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use hyperscale_manager::Sizing;
use hyperscale_manager::state::{Attempt, Part, State};
use hyperscale_model::{AttemptId, JobId, NodeId, OverloadState, PartId, SlowWork, SplitMix, Time};
use hyperscale_plan::{Load, LoadKind, Plan};

use crate::host::{Host, Node};
use crate::scenario::{SteerRequest, Test};

type CheckResult = Result<(), String>;

/// Time to recover fully from a fault.
const RECOVERY: Duration = Duration::from_secs(25);
/// Maximum time that an attempt may stall while another worker has a free core.
const STALLED_MAX: Duration = Duration::from_secs(30);
/// Maximum time that a job may wait for the cores of a paused job, whose attempts may take the full
/// stop limit to end.
const LENT_WITHIN: Duration = Duration::from_secs(45);

/// The core-sharing settings of a world.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sharing {
    pub(crate) sizing: Sizing,
    /// The client's core limit.
    pub(crate) cores_max: Option<u32>,
    /// The start, end, and level of an overload of all managers.
    pub(crate) overload: Option<(Time, Time, OverloadState)>,
}

/// The probability of each quirk per attempt.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Quirks {
    pub(crate) seed: u64,
    pub(crate) strained: f64,
    pub(crate) stalls: f64,
    pub(crate) slow: f64,
    pub(crate) silent: f64,
}

/// Unusual behavior of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quirk {
    /// Its cores are near their limit.
    Strained,
    /// After some time, it does nothing until it is stopped, or for a minute.
    Stalls { after: Duration },
    /// Its preparation takes long.
    Slow { takes: Duration, shows_progress: bool },
}

impl Quirks {
    pub(crate) fn of(&self, attempt: AttemptId) -> Option<Quirk> {
        let mut hasher = DefaultHasher::new();
        (self.seed, attempt).hash(&mut hasher);
        let mut random = SplitMix::new(hasher.finish());
        let seconds = Duration::from_secs(random.below(10));
        let slow = |shows_progress| Quirk::Slow {
            takes: Duration::from_secs(7) + seconds,
            shows_progress,
        };
        let all = [
            (self.stalls, Quirk::Stalls { after: seconds / 2 }),
            (self.slow, slow(true)),
            (self.silent, slow(false)),
            (self.strained, Quirk::Strained),
        ];
        all.into_iter().find(|(chance, _)| random.chance(*chance)).map(|(_, quirk)| quirk)
    }
}

impl Sharing {
    /// Each job takes all free cores, and nothing is overloaded.
    pub(crate) const NONE: Self = Self { sizing: Sizing::All, cores_max: None, overload: None };

    /// Enables sharing in half of all worlds. Uses a separate stream, so that it does not change
    /// what a seed draws elsewhere.
    pub(crate) fn draw(seed: u64, with_faults: bool, tests: &mut [Test]) -> (Self, Quirks) {
        let mut random = SplitMix::new(seed.rotate_left(56) ^ 0x5a);
        if random.chance(0.5) {
            return (Self::NONE, Quirks::default());
        }
        let cores_max = random.chance(0.3).then(|| count(&mut random, 4));
        let from = Time::from_secs(random.below(120));
        let state = OverloadState::ALL[usize::try_from(1 + random.below(3)).unwrap_or(1)];
        let overload = (with_faults && random.chance(0.3))
            .then(|| (from, from + Duration::from_secs(10 + random.below(40)), state));
        let is_crowd = random.chance(0.5);
        for test in tests {
            if is_crowd {
                test.submit_at = Time::from_millis(1_500 + random.below(30_000));
            }
            vary(&mut random, test, cores_max.unwrap_or(u32::MAX));
        }
        let mut chance = |of_worlds, of_attempts| match with_faults && random.chance(of_worlds) {
            true => of_attempts,
            false => 0.0,
        };
        let (strained, stalls) = (chance(0.7, 0.6), chance(0.3, 0.15));
        let quirks =
            Quirks { seed, strained, stalls, slow: chance(0.3, 0.2), silent: chance(0.2, 0.1) };
        (Self { sizing: Sizing::Need, cores_max, overload }, quirks)
    }

    pub(crate) fn overload_at(&self, now: Time) -> OverloadState {
        let now = self.overload.filter(|(from, until, _)| (*from..*until).contains(&now));
        now.map_or(OverloadState::Healthy, |(.., state)| state)
    }
}

fn count(random: &mut SplitMix, most: u64) -> u32 {
    u32::try_from(1 + random.below(most)).unwrap_or(1)
}

/// Makes a test request cores, workers, or neither, and scales some of its loads up.
fn vary(random: &mut SplitMix, test: &mut Test, cores_max: u32) {
    let plan = &mut test.plan;
    let asks = random.below(6);
    plan.run.cores = (asks == 0).then(|| count(random, 5).min(cores_max));
    plan.run.workers = (asks == 1).then(|| count(random, 3).min(cores_max));
    for workflow in &mut plan.workflows {
        workflow.cores = workflow.cores.filter(|_| asks < 3).map(|cores| cores.min(cores_max));
        if let Load::ConstantVus { duration, .. } | Load::ConstantArrivalRate { duration, .. } =
            &mut workflow.load
        {
            *duration *= count(random, 3);
            if random.chance(0.3) {
                workflow.ceiling = Some(300);
                let after = test.steers.last().map_or(Duration::ZERO, |last| last.after);
                test.steers.push(SteerRequest {
                    after: after + Duration::from_millis(random.below(9_000)),
                    pause: None,
                    scale: vec![(workflow.name.clone(), format!("{}%", 100 + random.below(201)))],
                });
            }
        }
    }
}

/// Checks the core-sharing invariants of one datacenter.
#[derive(Debug, Default)]
pub(crate) struct SharingChecker {
    /// The start of each stall of an attempt that could move.
    stalled: BTreeMap<AttemptId, Time>,
    /// The time since which each part has waited for the cores of paused parts.
    waiting: BTreeMap<PartId, Time>,
    /// Number of time extensions already checked.
    grants: BTreeMap<PartId, usize>,
}

/// The inputs of a check.
pub(crate) struct CheckContext<'a> {
    pub(crate) now: Time,
    /// The time until which faults excuse delays.
    pub(crate) trouble: Time,
    pub(crate) sharing: &'a Sharing,
    pub(crate) quirks: &'a Quirks,
    pub(crate) state: &'a State,
    pub(crate) workers: Vec<&'a Host>,
    pub(crate) plans: &'a dyn Fn(JobId) -> Option<&'a Plan>,
}

impl CheckContext<'_> {
    fn is_calm(&self) -> bool {
        self.now > self.trouble + RECOVERY
    }

    fn load_of(&self, id: AttemptId) -> Option<&Load> {
        Some(&(self.plans)(id.shard.job)?.workflow(id.shard.workflow)?.load)
    }

    fn may_move(&self, id: AttemptId) -> bool {
        let is_current =
            self.state.parts.get(&id.shard.part_id()).is_some_and(|it| it.tenant.gates_are_current);
        is_current && self.load_of(id).is_some_and(|load| !matches!(load, Load::Once { .. }))
    }
}

/// The cores of these attempts, without those that hand over.
fn cores<'a>(attempts: impl Iterator<Item = (AttemptId, &'a Attempt)>) -> u32 {
    let staying = attempts.filter(|(_, attempt)| attempt.handed_over_at.is_none());
    staying.map(|(_, it)| (it.allocation, it.cores)).collect::<BTreeMap<_, _>>().values().sum()
}

impl SharingChecker {
    pub(crate) fn check(&mut self, context: &CheckContext<'_>) -> CheckResult {
        let held = cores(context.state.open_attempts());
        if let Some(max) = context.sharing.cores_max.filter(|max| held > *max) {
            return Err(format!("SHR-2: the client holds {held} cores, and may hold {max}"));
        }
        for (&id, part) in &context.state.parts {
            let held = cores(context.state.open_attempts_of(id));
            if let Some(max) =
                (context.plans)(id.job).and_then(|it| it.run.cores).filter(|max| held > *max)
            {
                return Err(format!("SHR-2: {id} holds {held} cores, and asked for {max}"));
            }
            self.check_grants(context, id, part)?;
        }
        self.check_paused(context)?;
        self.check_workers(context)
    }

    fn check_grants(&mut self, context: &CheckContext<'_>, id: PartId, part: &Part) -> CheckResult {
        let known = self.grants.entry(id).or_default();
        let new = part.grants.iter().skip(*known);
        *known = part.grants.len().max(*known);
        for grant in new.filter(|grant| grant.work == SlowWork::Vus && context.is_calm()) {
            let mut own = context
                .state
                .open_attempts_of(id)
                .filter(|(it, _)| it.shard.workflow == grant.workflow)
                .peekable();
            let is_silent = |(it, _)| {
                matches!(context.quirks.of(it), Some(Quirk::Slow { shows_progress: false, .. }))
            };
            if own.peek().is_some() && own.all(is_silent) {
                return Err(format!("SHR-5: {id} got more time for work without progress"));
            }
        }
        Ok(())
    }

    /// Checks that no job waits for long while all allocated cores belong to paused jobs.
    fn check_paused(&mut self, context: &CheckContext<'_>) -> CheckResult {
        let rests = |(id, attempt): (AttemptId, &Attempt)| {
            let part = context.state.parts.get(&id.shard.part_id());
            let is_paused = part.is_some_and(|it| it.steering.is_paused && it.stop.is_none());
            let is_stalled = matches!(context.quirks.of(id), Some(Quirk::Stalls { .. }));
            is_paused && attempt.started.is_some() && context.may_move(id) && !is_stalled
        };
        let mut open = context.state.open_attempts().peekable();
        let is_lent = context.is_calm() && open.peek().is_some() && open.all(rests);
        let waits = |id: &PartId, part: &Part| {
            let plan = (context.plans)(id.job).filter(|plan| plan.run.workers.is_none());
            let first = plan.and_then(|plan| plan.workflows.first());
            let is_unplaced =
                part.workflows.iter().all(|it| it.shards.is_empty() && it.ended.is_none());
            let is_due = part.started.is_some() && part.stop.is_none() && !part.steering.is_paused;
            is_lent && is_unplaced && is_due && first.is_some_and(|it| it.after.is_nothing())
        };
        self.waiting
            .retain(|id, _| context.state.parts.get(id).is_some_and(|part| waits(id, part)));
        for (id, _) in context.state.parts.iter().filter(|(id, part)| waits(id, part)) {
            let since = *self.waiting.entry(*id).or_insert(context.now);
            if context.now > since + LENT_WITHIN {
                return Err(format!(
                    "SHR-3: {id} has waited since {since} for the cores of paused jobs"
                ));
            }
        }
        Ok(())
    }

    fn check_workers(&mut self, context: &CheckContext<'_>) -> CheckResult {
        let workers = context.workers.iter().filter_map(|host| match &host.node {
            Some(Node::Worker { worker, engine }) => Some((*host, worker, engine)),
            Some(Node::Gate { .. } | Node::Manager { .. }) | None => None,
        });
        let has_room = |but: NodeId| {
            let mut others = workers.clone().filter(|(host, ..)| host.id != but);
            others.any(|(_, worker, _)| worker.free_cores() > 0 && !worker.is_draining())
        };
        let mut stalled = BTreeMap::new();
        for (host, worker, engine) in workers.clone().filter(|_| context.is_calm()) {
            let now = host.clock.local(context.now);
            if context.sharing.overload_at(context.now) > OverloadState::Healthy
                && worker.active().next().is_some()
                && !worker.holds_lease(now)
            {
                return Err(format!(
                    "SHR-6: an overloaded leader has let the lease of {} end",
                    host.id
                ));
            }
            for id in engine.stalled(now).filter(|id| context.may_move(*id) && has_room(host.id)) {
                let since = self.stalled.get(&id).copied().unwrap_or(context.now);
                if context.now > since + STALLED_MAX {
                    return Err(format!(
                        "SHR-4: {id} has made no progress since {since}, and stays"
                    ));
                }
                stalled.insert(id, since);
            }
        }
        self.stalled = stalled;
        Ok(())
    }
}

/// A workflow's maximum load, as a multiple of its planned load.
pub(crate) fn ceiling(workflow: &hyperscale_plan::Workflow) -> f64 {
    let ceiling = workflow.ceiling.filter(|_| workflow.load.kind() != LoadKind::Iterations);
    f64::from(ceiling.unwrap_or(100)) / 100.0
}
