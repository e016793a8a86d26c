//! A modeled target that all workers share. Its responses depend on load and time, and its log is
//! the ground truth for the verdicts of twin runs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::{NodeId, Outcome, ShardId, Time};
use hyperscale_plan::StepIndex;

use crate::clock::Clock;

/// The timeout of each request.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// The load is the number of requests in one second that ended this long ago. Engines send in
/// batches, so a later second would lack those of some workers.
const REACTS_AFTER: Duration = Duration::from_millis(250);

/// The requests that a target handles badly. Times count from the start of the load.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Weakness {
    None,
    /// All requests while the load exceeds this number of requests per second.
    Above(f64),
    During(Range<Duration>),
    /// Requests of the VUs that started on a worker, even after another worker has taken them over.
    OfWorker(NodeId, Range<Duration>),
    OfDatacenter(usize, Range<Duration>),
}

/// The effect of a weakness on a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Symptom {
    Slow,
    Error,
    SlowError,
    Hang,
}

/// An entry in the target's log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LoggedRequest {
    /// From the start of the load.
    pub(crate) at: Duration,
    pub(crate) step: StepIndex,
    pub(crate) dc_index: usize,
    /// Requests per second from all workers.
    pub(crate) load: u32,
    pub(crate) outcome: Outcome,
    pub(crate) latency: Duration,
}

#[derive(Debug)]
pub(crate) struct Target {
    weakness: Weakness,
    symptom: Symptom,
    /// The start of the first load.
    pub(crate) zero: Option<Time>,
    /// Number of requests at each time since the start of the load.
    arrivals: BTreeMap<Duration, u32>,
    /// The worker that each shard started on.
    homes: BTreeMap<ShardId, NodeId>,
    pub(crate) log: Vec<LoggedRequest>,
}

impl Target {
    pub(crate) const fn new(weakness: Weakness, symptom: Symptom) -> Self {
        Self {
            weakness,
            symptom,
            zero: None,
            arrivals: BTreeMap::new(),
            homes: BTreeMap::new(),
            log: Vec::new(),
        }
    }

    /// Decides the outcome and latency of a request, and logs it. `worker` is the worker on which
    /// the request's shard started.
    ///
    /// A shard is one share of a workflow's load, which can move between workers. `now` is the
    /// world's time, and calls from different workers need not be in order of time.
    fn respond(
        &mut self,
        now: Time,
        worker: NodeId,
        dc_index: usize,
        step: StepIndex,
    ) -> LoggedRequest {
        let at = now - self.zero.unwrap_or(now);
        *self.arrivals.entry(at).or_default() += 1;
        let until = at.saturating_sub(REACTS_AFTER);
        let second = self.arrivals.range(until.saturating_sub(Duration::from_secs(1))..until);
        let load = second.map(|(_, count)| count).sum();

        let is_bad = match &self.weakness {
            Weakness::None => false,
            Weakness::Above(limit) => f64::from(load) > *limit,
            Weakness::During(range) => range.contains(&at),
            Weakness::OfWorker(node, range) => *node == worker && range.contains(&at),
            Weakness::OfDatacenter(of, range) => *of == dc_index && range.contains(&at),
        };
        let (outcome, millis) = match is_bad.then_some(self.symptom) {
            None => (Outcome::Ok, 5),
            Some(Symptom::Slow) => (Outcome::Ok, 900),
            Some(Symptom::Error) => (Outcome::Http5xx, 5),
            Some(Symptom::SlowError) => (Outcome::Http5xx, 3_000),
            Some(Symptom::Hang) => (Outcome::Timeout, u64::MAX / 2),
        };

        // Latencies vary by up to 39 ms, without a random draw.
        let jitter = self.log.len() as u64 * 7 % 40;
        let latency = Duration::from_millis(millis + jitter).min(TIMEOUT);
        let logged = LoggedRequest { at, step, dc_index, load, outcome, latency };
        self.log.push(logged);
        logged
    }
}

/// One worker's access to the target. Times are on the worker's clock.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    pub(crate) target: Rc<RefCell<Target>>,
    pub(crate) worker: NodeId,
    pub(crate) dc_index: usize,
    pub(crate) clock: Clock,
}

impl Route {
    /// Records that an attempt started at `load_time`. The first attempt sets the target's time
    /// zero.
    pub(crate) fn begin(&self, started: Time, load_time: Duration) {
        let since_zero = (self.clock.world(started) - Time::ZERO).saturating_sub(load_time);
        self.target.borrow_mut().zero.get_or_insert(Time::ZERO + since_zero);
    }

    pub(crate) fn send(&self, at: Time, shard: ShardId, step: StepIndex) -> LoggedRequest {
        let mut target = self.target.borrow_mut();
        let home = *target.homes.entry(shard).or_insert(self.worker);
        target.respond(self.clock.world(at), home, self.dc_index, step)
    }
}
