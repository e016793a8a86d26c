//! The option `rps`, which is one limit for the requests of all scenarios.
//!
//! Workers do not talk to each other. So the scenarios that are planned for a moment own equal parts
//! of the rate, and a worker owns as much of a part as it has of that scenario's load. The worker
//! pools what it owns, and all its VUs draw from that pool. A worker that runs the whole test
//! therefore has the whole rate, however little some of its scenarios use.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use hyperscale_engine::{Run, Work};
use hyperscale_model::{BlobHash, JobId, ShardId, WorkflowIndex};
use hyperscale_net::clock;
use hyperscale_plan::Plan;

/// The time between requests if a worker's part of the rate is too small to compute it.
const INTERVAL_MAX: Duration = Duration::from_secs(3_600);

/// The limits of this process. They outlive attempts, because scenarios can follow each other.
static LIMITS: Mutex<BTreeMap<LimitedScript, KeptLimit>> = Mutex::new(BTreeMap::new());

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LimitedScript {
    job: JobId,
    is_old_build: bool,
    bundle: BlobHash,
}

struct KeptLimit {
    limit: Arc<RateLimit>,
    /// The time by which the job has ended.
    expires: Instant,
}

/// The limit of one script on one worker.
pub(crate) struct RateLimit {
    /// Requests per second of the whole test.
    rate: f64,
    pool: Mutex<Pool>,
}

#[derive(Default)]
struct Pool {
    shards: BTreeMap<ShardId, OwnedShard>,
    next_request: Option<Instant>,
}

struct OwnedShard {
    /// Its fraction of the scenario's load.
    fraction: f64,
    /// A load with a duration counts only while its attempt exists, because it may move to another
    /// worker. `None` for a number of iterations, which leaves its part to the others when it ends.
    attempt: Option<Weak<Work>>,
}

impl RateLimit {
    /// Returns the limit of a script, and adds the part that an attempt brings to this worker.
    pub(crate) fn join(work: &Arc<Work>, bundle: BlobHash, rate: f64) -> Arc<Self> {
        let now = clock::now();
        let mut limits = LIMITS.lock().unwrap_or_else(PoisonError::into_inner);
        limits.retain(|_, kept| kept.expires > now || Arc::strong_count(&kept.limit) > 1);

        let shard = work.attempt.shard;
        let script = LimitedScript { job: shard.job, is_old_build: work.is_old_build(), bundle };
        let kept = limits.entry(script).or_insert_with(|| KeptLimit {
            limit: Arc::new(Self { rate, pool: Mutex::default() }),
            expires: now + work.plan.run.deadline,
        });

        let workflow = work.plan.workflow(shard.workflow);
        let has_duration = workflow.is_some_and(|workflow| workflow.load.iterations().is_none());
        let attempt = has_duration.then(|| Arc::downgrade(work));
        let mut pool = kept.limit.pool.lock().unwrap_or_else(PoisonError::into_inner);
        pool.shards.insert(shard, OwnedShard { fraction: work.slice.share(), attempt });
        Arc::clone(&kept.limit)
    }

    /// Waits until the limit allows another request.
    pub(crate) async fn wait(&self, run: &Run) {
        clock::sleep_until(self.reserve_request(run)).await;
    }

    fn reserve_request(&self, run: &Run) -> Instant {
        let mut pool = self.pool.lock().unwrap_or_else(PoisonError::into_inner);
        let test_time = run.workflow().start_after + run.clock.workflow_time();
        let fraction = owned_fraction(run.plan(), run.work.workflow(), test_time, |workflow| {
            pool.fraction_of(workflow)
        });
        let interval =
            Duration::try_from_secs_f64(1.0 / (self.rate * fraction)).unwrap_or(INTERVAL_MAX);

        let now = clock::now();
        let send_at = pool.next_request.map_or(now, |next| next.max(now));
        pool.next_request = Some(send_at + interval.min(INTERVAL_MAX));
        send_at
    }
}

impl Pool {
    /// The fraction of a scenario's load that this worker has.
    fn fraction_of(&self, workflow: WorkflowIndex) -> f64 {
        let mut fraction = 0.0;
        for (id, shard) in &self.shards {
            let has_left = shard.attempt.as_ref().is_some_and(|work| work.strong_count() == 0);
            if id.workflow == workflow && !has_left {
                fraction += shard.fraction;
            }
        }
        fraction.min(1.0)
    }
}

/// The fraction of the rate that a worker owns when the workflow `sender` has a request.
/// `fraction_of` returns the worker's fraction of a workflow's load.
fn owned_fraction(
    plan: &Plan,
    sender: WorkflowIndex,
    test_time: Duration,
    fraction_of: impl Fn(WorkflowIndex) -> f64,
) -> f64 {
    // Nothing else runs beside `setup()` or `teardown()`.
    if plan.workflow(sender).is_some_and(|workflow| workflow.is_lifecycle()) {
        return 1.0;
    }

    let mut scenarios = 0.0;
    let mut owned = 0.0;
    for (index, workflow) in (0..).map(WorkflowIndex).zip(&plan.workflows) {
        let planned = workflow.start_after..workflow.start_after + workflow.load.duration();
        if index == sender || (planned.contains(&test_time) && !workflow.is_lifecycle()) {
            scenarios += 1.0;
            owned += fraction_of(index);
        }
    }
    owned / scenarios
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::Load;

    use super::*;

    /// Two scenarios run for the first 10 seconds, and a third one follows them.
    fn plan() -> Plan {
        let duration = Duration::from_secs(10);
        let mut plan = Plan::lost("test", 3);
        for workflow in &mut plan.workflows {
            workflow.load = Load::ConstantVus { vus: 4, duration };
        }
        plan.workflows[2].start_after = duration;
        plan
    }

    #[test]
    fn the_scenarios_that_are_running_have_the_whole_rate_and_no_more() {
        let plan = plan();
        let percent = |sender, seconds, fractions: [f64; 3]| {
            let time = Duration::from_secs(seconds);
            let fraction_of = |index: WorkflowIndex| fractions[usize::from(index.0)];
            format!(
                "{:.0}",
                100.0 * owned_fraction(&plan, WorkflowIndex(sender), time, fraction_of)
            )
        };

        assert_eq!(percent(0, 5, [1.0, 1.0, 0.0]), "100");
        assert_eq!(percent(2, 15, [0.0, 0.0, 1.0]), "100");

        // Two workers divide the first scenario, and one of them has all of the second.
        assert_eq!(percent(0, 5, [0.5, 0.0, 0.0]), "25");
        assert_eq!(percent(1, 5, [0.5, 1.0, 0.0]), "75");
    }
}
