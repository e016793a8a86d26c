//! Chooses the datacenter for a part, and explains why others were excluded.
//!
//! Datacenters are ranked by health first. Among equally healthy ones, the lowest score wins:
//! latency × load × uncertainty, so a distant datacenter must have much less load to win.
//! Datacenters without a measured latency have no score and come last, ordered by their share of
//! free cores.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use hyperscale_api::Standing;
use hyperscale_model::{DatacenterHealth, DatacenterId, Time};

/// A datacenter, according to its last acknowledgment and the measurements of this gate.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Candidate {
    pub(crate) datacenter: DatacenterId,
    /// Reachability from this gate.
    pub(crate) standing: Standing,
    /// Health, as reported by the datacenter.
    pub(crate) health: DatacenterHealth,
    /// The reported health is outdated.
    pub(crate) is_stale: bool,
    /// Number of its managers that this gate has a link to.
    pub(crate) managers: u32,
    /// Number of those managers whose circuit breaker is open.
    pub(crate) breakers_open: u32,
    /// `None` until it is measured.
    pub(crate) distance: Option<Distance>,
    /// `None` until it has accepted an offer.
    pub(crate) observed: Option<DispatchLatency>,
    pub(crate) cores: u32,
    pub(crate) free_cores: u32,
    /// Number of queued parts and workflows.
    pub(crate) queue: u32,
    /// Time of the last failed offer.
    pub(crate) failed_at: Option<Time>,
}

/// Network latency, estimated from round trips or coordinates.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Distance {
    /// Upper bound of the round-trip time.
    pub(crate) upper_bound: Duration,
    /// Confidence in the estimate, from 0 to 1.
    pub(crate) quality: f64,
}

/// Smoothed time from offer to acceptance. The duration of jobs does not enter it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DispatchLatency {
    pub(crate) latency: Duration,
    pub(crate) samples: u32,
    /// Age of the latest sample.
    pub(crate) age: Duration,
}

/// Requirements of a job for its datacenters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Requirements {
    /// Use only these datacenters; they are never replaced by others.
    pub(crate) named: Option<BTreeSet<DatacenterId>>,
    /// Maximum latency, including the uncertainty of the measurement.
    pub(crate) distance_max: Option<Duration>,
}

/// Reason for excluding a datacenter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exclusion {
    /// The job does not include it.
    NotNamed,
    /// It has never responded.
    Unknown,
    /// It has not responded recently.
    Suspected,
    /// It has not responded within the timeout.
    Unreachable,
    /// Its connection is unstable.
    Flapping,
    /// It reports that it cannot run load.
    Unhealthy,
    /// There is no link to a manager of it.
    NoManager,
    /// The breakers of all its managers are open.
    BreakersOpen,
    /// Its latency exceeds the job's limit, or is unknown.
    TooFar {
        /// `None` if it was not measured.
        distance: Option<Duration>,
    },
}

impl fmt::Display for Exclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotNamed => f.write_str("the job does not include it"),
            Self::Unknown => f.write_str("it has not responded yet"),
            Self::Suspected => f.write_str("it does not respond at the moment"),
            Self::Unreachable => f.write_str("it is unreachable"),
            Self::Flapping => f.write_str("its connection is unstable"),
            Self::Unhealthy => f.write_str("it has no available manager or worker"),
            Self::NoManager => f.write_str("the gate has no link to its managers"),
            Self::BreakersOpen => f.write_str("all its managers failed recently"),
            Self::TooFar { distance: Some(distance) } => {
                write!(f, "its latency of {distance:?} is too high")
            }
            Self::TooFar { distance: None } => f.write_str("its latency is not known yet"),
        }
    }
}

/// A datacenter that can take the part.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct RankedDatacenter {
    pub(crate) datacenter: DatacenterId,
    /// Its health, lowered if its status is stale or its connection is in doubt.
    pub(crate) bucket: DatacenterHealth,
    pub(crate) cost: Cost,
    failed_at: Option<Time>,
}

/// Orders the datacenters within a health bucket.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Cost {
    /// Lower is better.
    Score(f64),
    /// Latency unknown: ranked by capacity, after all measured datacenters.
    Unmeasured {
        /// More is better.
        free_share: f64,
        /// Fewer are better.
        queue: u32,
        /// Fewer are better.
        breakers_open: u32,
    },
}

impl Cost {
    fn compare(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Score(a), Self::Score(b)) => a.total_cmp(b),
            (Self::Score(_), Self::Unmeasured { .. }) => Ordering::Less,
            (Self::Unmeasured { .. }, Self::Score(_)) => Ordering::Greater,
            (
                Self::Unmeasured { free_share: a, queue: a_queue, breakers_open: a_open },
                Self::Unmeasured { free_share: b, queue: b_queue, breakers_open: b_open },
            ) => b.total_cmp(a).then(a_queue.cmp(b_queue)).then(a_open.cmp(b_open)),
        }
    }

    /// Whether this is enough of an improvement over `held` to switch.
    fn gains_on(&self, held: &Self) -> bool {
        match (self, held) {
            (Self::Score(a), Self::Score(b)) => *a <= b * (1.0 - GAIN_MIN),
            (Self::Unmeasured { free_share: a, .. }, Self::Unmeasured { free_share: b, .. }) => {
                *a >= b * (1.0 + GAIN_MIN)
            }
            (Self::Score(_), Self::Unmeasured { .. })
            | (Self::Unmeasured { .. }, Self::Score(_)) => true,
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Ranking {
    /// Eligible datacenters, best first; also the fallback order.
    pub(crate) order: Vec<RankedDatacenter>,
    /// The others, each with the reason.
    pub(crate) excluded: Vec<(DatacenterId, Exclusion)>,
}

impl Ranking {
    /// The named datacenters of a job that are not eligible, each with the reason unless it is
    /// unknown. Any one of them is enough to refuse the job.
    pub(crate) fn missing<'a>(
        &'a self,
        requirements: &'a Requirements,
    ) -> impl Iterator<Item = (&'a DatacenterId, Option<Exclusion>)> {
        let is_there = |name: &DatacenterId| self.order.iter().any(|r| r.datacenter == *name);
        requirements
            .named
            .iter()
            .flatten()
            .filter(move |name| !is_there(name))
            .map(|name| (name, self.exclusion(name)))
    }

    /// All exclusions, as one line for an error message.
    #[must_use]
    pub(crate) fn reasons(&self) -> String {
        let one = |(name, why): &(DatacenterId, Exclusion)| format!("`{name}`: {why}");
        self.excluded.iter().map(one).collect::<Vec<_>>().join("; ")
    }

    /// Why a datacenter is not in the order; `None` if it is, or was no candidate.
    #[must_use]
    pub(crate) fn exclusion(&self, datacenter: &DatacenterId) -> Option<Exclusion> {
        self.excluded.iter().find(|(name, _)| name == datacenter).map(|(_, why)| *why)
    }
}

/// Expected wait for cores above which a part moves to another datacenter.
const SPILL_WAIT: Duration = Duration::from_secs(60);
/// Maximum additional round-trip time of that datacenter.
const SPILL_EXTRA_LATENCY: Duration = Duration::from_millis(100);
/// Minimum time for which a choice is kept.
const HOLD: Duration = Duration::from_secs(30);
/// Relative improvement that replaces a choice after [`HOLD`].
const GAIN_MIN: f64 = 0.2;
/// Duration of the penalty after a failed offer.
const FAILED_FOR: Duration = Duration::from_secs(60);
/// Factor on the score during that penalty.
const FAILED_FACTOR: f64 = 2.0;

/// Age at which the weight of an observed latency reaches zero.
const OBSERVED_AGE_MAX: Duration = Duration::from_secs(300);
/// Number of samples at which an observed latency has its full weight.
const OBSERVED_SAMPLES: u32 = 10;

/// Ranks the candidates for a job.
#[must_use]
pub(crate) fn rank(now: Time, candidates: &[Candidate], requirements: &Requirements) -> Ranking {
    let mut ranking = Ranking { order: Vec::new(), excluded: Vec::new() };
    let fallback = fallback(candidates, requirements);
    for candidate in candidates {
        match exclusion(candidate, requirements, fallback) {
            Some(why) => ranking.excluded.push((candidate.datacenter.clone(), why)),
            None => ranking.order.push(RankedDatacenter {
                datacenter: candidate.datacenter.clone(),
                bucket: bucket(candidate),
                cost: cost(now, candidate),
                failed_at: candidate.failed_at,
            }),
        }
    }
    ranking.order.sort_by(|a, b| {
        let by_cost = a.bucket.cmp(&b.bucket).then_with(|| a.cost.compare(&b.cost));
        by_cost.then_with(|| a.datacenter.cmp(&b.datacenter))
    });
    ranking
}

/// A part that waits for cores.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueuedPart<'a> {
    pub(crate) datacenter: &'a DatacenterId,
    /// Expected remaining wait.
    pub(crate) wait: Duration,
    pub(crate) cores: u32,
}

/// Whether an expected wait justifies a move.
#[must_use]
pub(crate) fn is_too_long(wait: Duration) -> bool {
    wait > SPILL_WAIT
}

/// Datacenters that should take over a queued part, best first: they have a fresh status and enough
/// free cores, are not much farther away, and start it in at most half the time.
pub(crate) fn spill<'a>(
    waiting: &QueuedPart<'_>,
    candidates: &[Candidate],
    ranking: &'a Ranking,
) -> impl Iterator<Item = &'a DatacenterId> {
    let find =
        |name: &DatacenterId| candidates.iter().find(|candidate| candidate.datacenter == *name);
    let here = find(waiting.datacenter).and_then(|here| here.distance);

    let is_worth_it = move |there: &Candidate| {
        let is_near_enough = there.distance.zip(here).map(|(there, here)| {
            there.upper_bound.saturating_sub(here.upper_bound) <= SPILL_EXTRA_LATENCY
        });
        // The other datacenter must have free cores, so the only wait there is the time to reach
        // it. An unknown latency rules it out.
        let wait_there =
            latency_ms(there).map_or(Duration::MAX, |ms| Duration::from_secs_f64(ms / 1e3));
        is_too_long(waiting.wait)
            && there.datacenter != *waiting.datacenter
            && bucket(there) == DatacenterHealth::Healthy
            && there.queue == 0
            && there.free_cores >= waiting.cores.max(1)
            && is_near_enough == Some(true)
            && wait_there <= waiting.wait / 2
    };

    let worthy: BTreeSet<DatacenterId> = candidates
        .iter()
        .filter(|there| is_worth_it(there))
        .map(|there| there.datacenter.clone())
        .collect();
    let order = ranking.order.iter().map(|ranked| &ranked.datacenter);
    order.filter(move |name| worthy.contains(*name))
}

/// Ranks datacenters with hysteresis.
#[derive(Debug, Clone, Default)]
pub(crate) struct Router {
    held: Option<Choice>,
}

#[derive(Debug, Clone)]
struct Choice {
    datacenter: DatacenterId,
    since: Time,
}

impl Router {
    /// As [`rank`], but a recently chosen datacenter stays first in its bucket unless another is
    /// clearly better. A job with its own requirements neither follows that choice nor changes it.
    pub(crate) fn route(
        &mut self,
        now: Time,
        candidates: &[Candidate],
        requirements: &Requirements,
    ) -> Ranking {
        let mut ranking = rank(now, candidates, requirements);
        if *requirements != Requirements::default() {
            return ranking;
        }
        match self.index_of_held(now, &ranking) {
            Some(index) => ranking.order[..=index].rotate_right(1),
            None => {
                let first = ranking.order.first();
                self.held =
                    first.map(|first| Choice { datacenter: first.datacenter.clone(), since: now });
            }
        }
        ranking
    }

    /// Index of the previous choice in the ranking, if it is to stay first.
    fn index_of_held(&self, now: Time, ranking: &Ranking) -> Option<usize> {
        let held = self.held.as_ref()?;
        let first = ranking.order.first()?;
        let index = ranking.order.iter().position(|r| r.datacenter == held.datacenter)?;
        let ranked = ranking.order.get(index)?;
        let has_failed = ranked.failed_at.is_some_and(|failed| failed >= held.since);
        let is_kept = now < held.since + HOLD || !first.cost.gains_on(&ranked.cost);
        (ranked.bucket == first.bucket && !has_failed && is_kept).then_some(index)
    }
}

/// Unreliable datacenters that are eligible for lack of better ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fallback {
    Nothing,
    /// No datacenter is stable, or the job names its datacenters.
    Flapping,
    /// No datacenter responds.
    Suspected,
}

fn fallback(candidates: &[Candidate], requirements: &Requirements) -> Fallback {
    let is_any = |wanted: &[Standing]| candidates.iter().any(|c| wanted.contains(&c.standing));
    if !is_any(&[Standing::Reachable, Standing::Recovering, Standing::Flapping]) {
        Fallback::Suspected
    } else if requirements.named.is_some() || !is_any(&[Standing::Reachable, Standing::Recovering])
    {
        Fallback::Flapping
    } else {
        Fallback::Nothing
    }
}

/// The first reason for which a datacenter cannot take the job, if there is one.
fn exclusion(
    candidate: &Candidate,
    requirements: &Requirements,
    fallback: Fallback,
) -> Option<Exclusion> {
    if requirements.named.as_ref().is_some_and(|named| !named.contains(&candidate.datacenter)) {
        return Some(Exclusion::NotNamed);
    }

    match candidate.standing {
        Standing::Unknown => return Some(Exclusion::Unknown),
        Standing::Unreachable => return Some(Exclusion::Unreachable),
        Standing::Flapping if fallback != Fallback::Flapping => {
            return Some(Exclusion::Flapping);
        }
        Standing::Suspected if fallback != Fallback::Suspected => {
            return Some(Exclusion::Suspected);
        }
        Standing::Flapping | Standing::Suspected | Standing::Reachable | Standing::Recovering => {}
    }

    if candidate.health == DatacenterHealth::Unhealthy {
        return Some(Exclusion::Unhealthy);
    }
    if candidate.managers == 0 {
        return Some(Exclusion::NoManager);
    }
    if candidate.breakers_open >= candidate.managers {
        return Some(Exclusion::BreakersOpen);
    }

    let distance = candidate.distance.map(|distance| distance.upper_bound);
    let is_too_far = |max: Duration| distance.is_none_or(|distance| distance > max);
    requirements.distance_max.is_some_and(is_too_far).then_some(Exclusion::TooFar { distance })
}

fn bucket(candidate: &Candidate) -> DatacenterHealth {
    let is_doubtful = candidate.is_stale
        || matches!(
            candidate.standing,
            Standing::Recovering | Standing::Flapping | Standing::Suspected
        );
    if is_doubtful { candidate.health.max(DatacenterHealth::Degraded) } else { candidate.health }
}

fn cost(now: Time, candidate: &Candidate) -> Cost {
    let Some(latency) = latency_ms(candidate) else {
        return Cost::Unmeasured {
            free_share: 1.0 - utilization(candidate),
            queue: candidate.queue,
            breakers_open: candidate.breakers_open,
        };
    };
    let has_failed = candidate.failed_at.is_some_and(|failed| now < failed + FAILED_FOR);
    let failed = if has_failed { FAILED_FACTOR } else { 1.0 };
    Cost::Score(latency * load(candidate) * doubt(candidate) * failed)
}

/// Round-trip time, blended with the observed dispatch latency. At least 1 ms, because a factor
/// near zero would hide the load in the score.
fn latency_ms(candidate: &Candidate) -> Option<f64> {
    let ms = |duration: Duration| duration.as_secs_f64() * 1_000.0;
    let predicted = candidate.distance.map(|distance| ms(distance.upper_bound));
    let observed = candidate.observed.map(|observed| (ms(observed.latency), weight(&observed)));
    let blended = match (predicted, observed) {
        (Some(predicted), Some((observed, weight))) => {
            predicted * (1.0 - weight) + observed * weight
        }
        (Some(predicted), None) => predicted,
        (None, Some((observed, weight))) if weight > 0.0 => observed,
        (None, Some(_) | None) => return None,
    };
    Some(blended.max(1.0))
}

/// Weight of the observed latency against the round-trip time, from 0 to 1.
fn weight(observed: &DispatchLatency) -> f64 {
    let by_samples =
        f64::from(observed.samples.min(OBSERVED_SAMPLES)) / f64::from(OBSERVED_SAMPLES);
    by_samples * (1.0 - observed.age.div_duration_f64(OBSERVED_AGE_MAX)).max(0.0)
}

/// The score's factor for load: 1 for an idle datacenter, and more for busy cores, a queue, and
/// open breakers, in that order of weight. A queue of 10 has half of its full effect.
fn load(candidate: &Candidate) -> f64 {
    let queue = f64::from(candidate.queue);
    let open = f64::from(candidate.breakers_open) / f64::from(candidate.managers.max(1));
    let load = 1.0 + 0.5 * utilization(candidate) + 0.3 * queue / (queue + 10.0) + 0.2 * open;
    load.min(5.0)
}

/// Share of the cores in use.
fn utilization(candidate: &Candidate) -> f64 {
    let free = f64::from(candidate.free_cores.min(candidate.cores));
    if candidate.cores == 0 { 1.0 } else { 1.0 - free / f64::from(candidate.cores) }
}

/// The score's factor for uncertainty: from 1 for a reliable latency to 1.5 for an unmeasured one.
fn doubt(candidate: &Candidate) -> f64 {
    let quality = candidate.distance.map_or(0.0, |distance| distance.quality);
    (1.0 + 0.5 * (1.0 - quality)).min(2.0)
}

#[cfg(test)]
mod tests;
