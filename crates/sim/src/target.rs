//! A modelled target that all workers share. Its responses depend on the load and the time, and its log
//! is the truth that twin runs hold verdicts against.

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
/// The load is the number of requests in one second that ended this long ago. Engines send in batches,
/// so a later second would lack those of some workers.
const REACTS_AFTER: Duration = Duration::from_millis(250);

/// The requests that a target handles badly. Times count from the start of the load.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Weakness {
    None,
    /// All, above so many requests per second.
    Above(f64),
    During(Range<Duration>),
    /// Those of the VUs that a worker has run, also after another worker has taken them over.
    OfWorker(NodeId, Range<Duration>),
    OfDatacenter(usize, Range<Duration>),
}

/// What happens to those requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Symptom {
    Slow,
    Error,
    SlowError,
    Hang,
}

/// A line of the target's log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Logged {
    /// From the start of the load.
    pub(crate) at: Duration,
    pub(crate) step: StepIndex,
    pub(crate) place: usize,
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
    arrivals: BTreeMap<Duration, u32>,
    /// The worker that each shard started on.
    homes: BTreeMap<ShardId, NodeId>,
    pub(crate) log: Vec<Logged>,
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

    fn respond(&mut self, now: Time, worker: NodeId, place: usize, step: StepIndex) -> Logged {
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
            Weakness::OfDatacenter(of, range) => *of == place && range.contains(&at),
        };
        let (outcome, millis) = match is_bad.then_some(self.symptom) {
            None => (Outcome::Ok, 5),
            Some(Symptom::Slow) => (Outcome::Ok, 900),
            Some(Symptom::Error) => (Outcome::Http5xx, 5),
            Some(Symptom::SlowError) => (Outcome::Http5xx, 3_000),
            Some(Symptom::Hang) => (Outcome::Timeout, u64::MAX / 2),
        };
        let jitter = self.log.len() as u64 * 7 % 40;
        let latency = Duration::from_millis(millis + jitter).min(TIMEOUT);
        let logged = Logged { at, step, place, load, outcome, latency };
        self.log.push(logged);
        logged
    }
}

/// The way from one worker to the target. Times are those of the worker's clock.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    pub(crate) target: Rc<RefCell<Target>>,
    pub(crate) worker: NodeId,
    pub(crate) place: usize,
    pub(crate) clock: Clock,
}

impl Route {
    /// Notes an attempt that started so far into its load. The first one sets the target's time.
    pub(crate) fn begin(&self, started: Time, load_time: Duration) {
        let since_zero = (self.clock.world(started) - Time::ZERO).saturating_sub(load_time);
        self.target.borrow_mut().zero.get_or_insert(Time::ZERO + since_zero);
    }

    pub(crate) fn send(&self, at: Time, shard: ShardId, step: StepIndex) -> Logged {
        let mut target = self.target.borrow_mut();
        let home = *target.homes.entry(shard).or_insert(self.worker);
        target.respond(self.clock.world(at), home, self.place, step)
    }
}
