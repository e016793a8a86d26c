//! The differences between the workers of a world: capabilities, releases, and preparation times.
//!
//! Every worker runs the current code. One of an earlier release only reports what that release
//! would, which is all that its leader knows about it.

use std::time::Duration;

use hyperscale_model::{NodeId, SplitMix};
use hyperscale_plan::{Capabilities, Plan};
use hyperscale_wire::{ManagerToWorker, Message, Revision, WorkerReport, WorkerToManager};

use crate::random::{between, one_of};

/// Capabilities that depend on a worker's build or setup, in any release.
const OPTIONAL: [&str; 3] = [Capabilities::PYTHON, Capabilities::BROWSER, "step.kafka"];
/// A capability that only workers which advertise their capabilities can have.
const RECENT: &str = Capabilities::LONG_GRACEFUL_STOP;
const EARLIER_REVISIONS: [Revision; 4] =
    [Revision::LANGUAGE, Revision::PYTHON, Revision::CAPABILITIES, Revision::SAVED_ROWS];

/// The distribution of a world's workers. By default, they are all alike.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Fleet {
    seed: u64,
    /// Probability that a worker has any one capability.
    capable: f64,
    /// Probability that a worker has an earlier release.
    outdated: f64,
    preparation_max_ms: u64,
    runs_directed_loads: bool,
}

/// What one worker can do.
#[derive(Debug, Clone)]
pub(crate) struct WorkerProfile {
    pub(crate) capabilities: Capabilities,
    pub(crate) revision: Revision,
    /// Extra time to prepare an attempt, such as that for starting Python.
    pub(crate) preparation: Duration,
}

impl Fleet {
    pub(crate) fn draw(random: &mut SplitMix) -> Self {
        Self {
            seed: random.next_u64(),
            capable: one_of(random, &[0.6, 0.8, 1.0]),
            outdated: one_of(random, &[0.0, 0.0, 0.5]),
            preparation_max_ms: one_of(random, &[0, 2_000, 6_000]),
            runs_directed_loads: false,
        }
    }

    /// Upgrades all workers, because gates refuse a directed job while old ones are present.
    pub(crate) const fn with_directed_loads(self) -> Self {
        Self { outdated: 0.0, runs_directed_loads: true, ..self }
    }

    /// The profile of a worker. It depends only on its ID, so workers that join later have one too.
    pub(crate) fn profile_of(&self, worker: NodeId) -> WorkerProfile {
        let mut random = SplitMix::new(self.seed ^ worker.0);
        let is_outdated = random.chance(self.outdated);
        let revision =
            if is_outdated { one_of(&mut random, &EARLIER_REVISIONS) } else { Revision::CURRENT };

        let known = OPTIONAL.into_iter().chain((!is_outdated).then_some(RECENT));
        let directed = self.runs_directed_loads.then_some(Capabilities::DIRECTED);
        let capabilities = known.filter(|_| random.chance(self.capable)).chain(directed).collect();
        let preparation_ms =
            between(&mut random, self.preparation_max_ms / 3, self.preparation_max_ms);

        WorkerProfile { capabilities, revision, preparation: Duration::from_millis(preparation_ms) }
    }

    /// Draws up to two capabilities for a test to need.
    pub(crate) fn draw_needs(&self, random: &mut SplitMix) -> Capabilities {
        // Gates do not accept a test with a recent capability while old workers are present.
        let mut choices = OPTIONAL.to_vec();
        if self.outdated == 0.0 {
            choices.push(RECENT);
        }

        let count = one_of(random, &[0, 1, 1, 1, 2]);
        (0..count).map(|_| one_of(random, &choices)).collect()
    }
}

impl WorkerProfile {
    pub(crate) fn can_run(&self, plan: &Plan) -> bool {
        plan.needs.names().all(|name| self.capabilities.contains(name))
    }

    pub(crate) fn advertises_capabilities(&self) -> bool {
        self.revision >= Revision::CAPABILITIES
    }

    /// Whether this worker's release can send or read a message.
    pub(crate) fn knows_message(&self, message: &Message) -> bool {
        let is_recent = matches!(
            message,
            Message::ManagerToWorker(ManagerToWorker::PrepareStandby(_))
                | Message::WorkerToManager(
                    WorkerToManager::LastActive { .. } | WorkerToManager::IterationsCounted { .. }
                )
        );
        !is_recent || self.revision >= Revision::FAILOVER
    }

    /// Turns a report of the current release into one of this worker's release.
    pub(crate) fn downgrade_report(&self, report: &mut WorkerReport) {
        report.revision = self.revision;
        if self.revision < Revision::FAILOVER {
            for attempt in &mut report.attempts {
                attempt.steered_at = None;
            }
        }
        if !self.advertises_capabilities() {
            report.capabilities = None;
        }
    }
}
