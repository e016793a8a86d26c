//! Finds the workers that did clearly worse than their peers did at the same time.
//!
//! A worker is named only if its difference passes three tests:
//!
//! 1. It is large enough to matter.
//! 2. It rests on enough requests that sampling does not explain it.
//! 3. It appears in more periods than the bad periods of the peers would suggest. Errors and delays
//!    come in bursts, so a large number of requests proves nothing by itself.

use std::collections::BTreeMap;

use hyperscale_model::NodeId;
use hyperscale_record::{Activity, PeerGroup};
use hyperscale_results::{share, us};

use crate::statistics::count_rise;

/// An error rate must be this multiple of the peers' rate, and exceed it by this fraction.
const ERROR_FACTOR: f64 = 3.0;
const ERROR_MARGIN: f64 = 0.01;
/// A latency must be this multiple of the peers' latency, and exceed it by this time.
const LATENCY_FACTOR: f64 = 2.0;
const LATENCY_MARGIN_US: f64 = 5_000.0;
/// A CPU utilization must be this multiple of the peers' utilization, and near the limit.
const CPU_FACTOR: f64 = 1.5;
const CPU_MIN: f64 = 0.8;

/// Latencies are compared only if at most one in this many requests failed. They include those of
/// failures, which can be much faster or slower than responses.
const REQUESTS_PER_FAILURE_MIN: u64 = 20;
const REQUESTS_MIN: f64 = 30.0;
const STANDARD_DEVIATIONS_MIN: f64 = 4.0;
/// A single burst can touch two periods.
const BAD_PERIODS_MIN: u32 = 3;
/// The accepted probability that any worker of a job has its bad periods by chance.
const CHANCE_MAX: f64 = 0.001;

/// A statistic in which workers are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Measure {
    ErrorRate,
    /// Its values are indexes of histogram buckets.
    Latency,
    Cpu,
}

/// A worker that differs from its peers.
pub(super) struct Outlier {
    pub(super) worker: NodeId,
    pub(super) measure: Measure,
    value: f64,
    peer_value: f64,
}

impl Outlier {
    /// Describes the difference, as the predicate of a sentence about the worker.
    pub(super) fn describe(&self, workflow: Option<&str>) -> String {
        let name = match self.measure {
            Measure::ErrorRate => "an error rate",
            Measure::Latency => "a typical latency",
            Measure::Cpu => "a CPU utilization",
        };
        let value = self.measure.format(self.value);
        let peer_value = self.measure.format(self.peer_value);
        let scope = workflow.map(|name| format!(" in workflow {name}")).unwrap_or_default();
        format!(
            "had {name} of {value}{scope}, compared with {peer_value} on other workers at the \
             same time"
        )
    }
}

/// Finds the outliers of a group. `candidates` is the number of workers in all groups of the job,
/// each of which is an opportunity for a false alarm.
pub(super) fn find_outliers(group: &PeerGroup, candidates: usize) -> Vec<Outlier> {
    let periods = group.comparable_periods();

    let mut outliers = Vec::new();
    for measure in [Measure::ErrorRate, Measure::Latency, Measure::Cpu] {
        let mut comparisons = BTreeMap::new();
        for period in &periods {
            compare_period(measure, period, &mut comparisons);
        }

        for (worker, comparison) in comparisons {
            let value = comparison.own.mean();
            let peer_value = comparison.expected.mean();
            if measure.is_clearly_worse(value, peer_value)
                && comparison.exceeds_sampling_error(measure)
                && comparison.is_persistent(candidates)
            {
                outliers.push(Outlier { worker, measure, value, peer_value });
            }
        }
    }
    outliers
}

/// Compares each worker of a period with the sum of all others.
fn compare_period(
    measure: Measure,
    period: &[(NodeId, Activity)],
    comparisons: &mut BTreeMap<NodeId, PeerComparison>,
) {
    let mut workers = Vec::new();
    let mut total = Moments::default();
    for (worker, activity) in period {
        if let Some(moments) = measure.moments(activity) {
            total.add(moments, 1.0);
            workers.push((*worker, moments));
        }
    }
    if workers.len() < 2 {
        return;
    }

    let is_bad = |own: Moments| measure.is_clearly_worse(own.mean(), total.without(own).mean());
    let bad_workers = workers.iter().filter(|(_, own)| is_bad(*own)).count();

    for &(worker, own) in &workers {
        let peers = total.without(own);
        let comparison = comparisons.entry(worker).or_default();
        comparison.own.add(own, 1.0);
        comparison.expected.add(peers, own.count / peers.count);
        comparison.squared_weights += own.count * own.count / peers.count;

        comparison.periods += 1;
        comparison.bad_periods += u32::from(is_bad(own));
        comparison.peer_periods += workers.len() - 1;
        comparison.bad_peer_periods += bad_workers - usize::from(is_bad(own));
    }
}

impl Measure {
    /// The values of a period, or `None` if it has none that can be compared.
    fn moments(self, activity: &Activity) -> Option<Moments> {
        let Activity { cpu, completed, failed, timed, bucket_sum, bucket_squares } = *activity;
        let moments = match self {
            Self::ErrorRate => {
                Moments { count: completed as f64, sum: failed as f64, squares: 0.0 }
            }
            Self::Latency if failed > completed / REQUESTS_PER_FAILURE_MIN => return None,
            Self::Latency => Moments {
                count: timed as f64,
                sum: bucket_sum as f64,
                squares: bucket_squares as f64,
            },
            Self::Cpu => {
                Moments { count: cpu.windows as f64, sum: cpu.busy as f64 / 1_000.0, squares: 0.0 }
            }
        };
        (moments.count > 0.0).then_some(moments)
    }

    fn is_clearly_worse(self, own: f64, peers: f64) -> bool {
        match self {
            Self::ErrorRate => own >= (peers * ERROR_FACTOR).max(peers + ERROR_MARGIN),
            Self::Latency => {
                let peers_us = bucket_micros(peers);
                bucket_micros(own) >= (peers_us * LATENCY_FACTOR).max(peers_us + LATENCY_MARGIN_US)
            }
            Self::Cpu => own >= (peers * CPU_FACTOR).max(CPU_MIN),
        }
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a fraction is between 0 and 1"
    )]
    fn format(self, value: f64) -> String {
        match self {
            Self::ErrorRate | Self::Cpu => share((value * 1e9).round() as u64, 1_000_000_000),
            Self::Latency => us(bucket_micros(value)),
        }
    }
}

/// The latency in the middle of a histogram bucket. Each power of two has 256 buckets of equal
/// width, and bucket 256 is 256 ns.
fn bucket_micros(bucket: f64) -> f64 {
    let octaves = (bucket + 0.5) / 256.0;
    0.128 * octaves.floor().exp2() * (1.0 + octaves.fract())
}

/// The sums from which the mean and the variance of some values follow.
#[derive(Clone, Copy, Default)]
struct Moments {
    count: f64,
    sum: f64,
    /// Only latencies need the sum of squares.
    squares: f64,
}

impl Moments {
    fn add(&mut self, other: Self, weight: f64) {
        self.count += other.count * weight;
        self.sum += other.sum * weight;
        self.squares += other.squares * weight;
    }

    fn without(mut self, subset: Self) -> Self {
        self.add(subset, -1.0);
        self
    }

    fn mean(self) -> f64 {
        self.sum / self.count
    }

    fn variance(self) -> f64 {
        (self.squares / self.count - self.mean().powi(2)).max(0.0)
    }
}

/// A worker and its peers, in the periods that they have in common.
#[derive(Default)]
struct PeerComparison {
    own: Moments,
    /// The peers' values, weighted so that each period counts as much as it does in `own`.
    expected: Moments,
    /// The sum of the squared weights of the peers' values.
    squared_weights: f64,
    periods: u32,
    /// The periods in which the worker was clearly worse than the others.
    bad_periods: u32,
    /// The same two numbers, added up over the peers.
    peer_periods: usize,
    bad_peer_periods: usize,
}

impl PeerComparison {
    fn exceeds_sampling_error(&self, measure: Measure) -> bool {
        let Self { own, expected, .. } = *self;
        // Unequal weights make a sample as uncertain as an unweighted sample of this size.
        let peer_count = own.count * own.count / self.squared_weights;

        let deviations = match measure {
            Measure::ErrorRate => {
                count_rise((expected.mean() * peer_count, peer_count), (own.sum, own.count))
            }
            Measure::Latency => {
                // No latency is known more exactly than to a bucket.
                let variance = own.variance().max(expected.variance()).max(1.0);
                let standard_error = (variance / own.count + variance / peer_count).sqrt();
                (own.mean() - expected.mean()) / standard_error
            }
            // The utilization is measured, not sampled.
            Measure::Cpu => return true,
        };
        own.count.min(peer_count) >= REQUESTS_MIN && deviations >= STANDARD_DEVIATIONS_MIN
    }

    fn is_persistent(&self, candidates: usize) -> bool {
        // The half keeps a few good periods of the peers from proving that bad ones never happen.
        let bad_fraction = (self.bad_peer_periods as f64 + 0.5) / (self.peer_periods as f64 + 1.0);

        // This is an upper bound of the binomial tail: the number of ways to choose the bad
        // periods, times the probability that all chosen periods are bad.
        let mut chance = 1.0_f64;
        for chosen in 0..self.bad_periods {
            chance *= bad_fraction * f64::from(self.periods - chosen) / f64::from(chosen + 1);
        }
        self.bad_periods >= BAD_PERIODS_MIN && chance * candidates as f64 <= CHANCE_MAX
    }
}
