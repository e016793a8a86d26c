//! The failover world: a small cluster, short jobs with several phases, and a few aimed faults.
//!
//! Random faults seldom hit the short moments between phases, and each one excuses delays. Here, a
//! fault waits for a moment in the life of a job, and the cluster is otherwise healthy, so the
//! bounds on recovery apply almost all the time. A run ends as soon as its results are stored.
//!
//! The worlds [`director`], [`partitions`], and [`sharing`] run other cases in the same way.

pub(crate) mod director;
mod draw;
mod harm;
pub(crate) mod partitions;
pub(crate) mod sharing;

use std::time::Duration;

use hyperscale_manager::state::Workflow;
use hyperscale_model::{NodeId, Time};

use self::harm::Harm;
use crate::Options;
use crate::host::Host;
use crate::invariant::violation;
use crate::scenario::Scenario;
use crate::world::{Failure, RunRecord, World};

/// Interval at which faults look for their moment. It is shorter than any phase.
const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// Within this time, the gates have accepted or refused a test at least once.
const SUBMITTED_WITHIN: Duration = Duration::from_secs(4);
/// This is later than the deadline of any job, plus all waits for lost datacenters.
const OVER_BY: Time = Time::from_secs(900);

/// A step in the life of a workflow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Moment {
    /// The start of the world.
    BeforeSubmission,
    Placed,
    Started,
    Ended,
}

/// A fault that occurs `delay` after a workflow of the first test has reached a moment.
#[derive(Debug, Clone, Copy)]
struct AimedFault {
    workflow: usize,
    moment: Moment,
    delay: Duration,
    /// Selects the shard whose worker, or whose datacenter, is the victim.
    shard: usize,
    harm: Harm,
}

/// A fault whose moment has come.
struct DueFault {
    at: Time,
    worker: NodeId,
    harm: Harm,
}

/// Simulates one seed.
pub(crate) fn run(seed: u64, options: &Options) -> RunRecord {
    let (scenario, faults) = draw::draw_case(seed);
    run_case(scenario, faults, seed, options)
}

fn run_case(
    scenario: Scenario,
    faults: Vec<AimedFault>,
    seed: u64,
    options: &Options,
) -> RunRecord {
    let is_kept = |bit: u32| options.faults && options.skip >> bit & 1 == 0;
    let kept = faults.into_iter().zip(0..).filter(|(_, bit)| is_kept(*bit));
    let mut waiting: Vec<AimedFault> = kept.map(|(fault, _)| fault).collect();
    let mut due: Vec<DueFault> = Vec::new();

    if options.trace {
        crate::trace_line(Time::ZERO, &format!("{scenario:?}"));
    }
    let mut world = World::of(scenario, seed, options);

    while world.violation().is_none() && !world.has_stored_all_results() {
        world.run_until(world.now + POLL_INTERVAL);
        let now = world.now;

        waiting.retain(|fault| {
            let Some(worker) = world.victim_of(fault) else { return true };
            due.push(DueFault { at: now + fault.delay, worker, harm: fault.harm });
            false
        });
        for fault in due.extract_if(.., |fault| fault.at <= now) {
            world.inflict_harm(fault.harm, fault.worker);
        }

        if now > OVER_BY {
            world.fail(violation!(JobsEnd, "not over in time: {}", world.oracle.open_jobs()));
        }
    }

    if let Err(error) = world.oracle.check_reported() {
        world.fail(error);
    }

    let failure = world.violation().map(|what| Failure { at: world.now, what: what.to_owned() });
    RunRecord { failure, ended: world.now, trace: world.trace() }
}

impl Moment {
    fn is_reached_by(self, workflow: &Workflow) -> bool {
        !workflow.shards.is_empty()
            && match self {
                Self::BeforeSubmission | Self::Placed => true,
                Self::Started => workflow.started.is_some(),
                Self::Ended => workflow.ended.is_some(),
            }
    }
}

impl World {
    /// Later tests may find no datacenter after a fault, but the first one must be accepted.
    fn has_stored_all_results(&self) -> bool {
        let submissions = &self.client.submissions;
        let mut accepted = submissions.iter().filter_map(|submission| submission.job);

        self.scenario.tests.iter().all(|test| self.now >= test.submit_at + SUBMITTED_WITHIN)
            && submissions.first().is_some_and(|first| first.job.is_some())
            && self.oracle.is_over()
            && accepted.all(|job| self.histories.stored.contains(&job))
    }

    /// The worker at which a fault aims; `None` until the fault's moment has come.
    fn victim_of(&self, fault: &AimedFault) -> Option<NodeId> {
        if fault.moment == Moment::BeforeSubmission {
            return Some(Self::worker_id(0, 0));
        }

        let job = self.client.submissions.first()?.job?;
        let managers = self.hosts.values().filter_map(Host::manager);
        let workflow = managers
            .flat_map(|manager| &manager.state().parts)
            .filter(|(id, _)| id.job == job)
            .filter_map(|(_, part)| part.workflows.get(fault.workflow))
            .find(|workflow| fault.moment.is_reached_by(workflow))?;

        let shard = &workflow.shards[fault.shard % workflow.shards.len()];
        shard.attempts.last().map(|attempt| attempt.worker)
    }
}
