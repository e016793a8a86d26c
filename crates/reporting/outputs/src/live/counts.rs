//! Request counts and latency histograms, which can be added and subtracted.

use std::collections::BTreeMap;

use hyperscale_metrics::{CheckCounts, CoarseHistogram};
use hyperscale_results::ChartStep;

/// The resolution of exponential histograms, which OTLP calls scale and Prometheus calls schema.
pub(crate) const EXPONENTIAL_SCALE: u8 = 3;
/// The number of exponential buckets between two powers of two.
pub(crate) const EXPONENTIAL_BUCKETS_PER_OCTAVE: f64 = (1 << EXPONENTIAL_SCALE) as f64;

/// Request counts and latencies.
#[derive(Clone, Default)]
pub(crate) struct Counts {
    pub(crate) requests: u64,
    /// Failed requests by outcome, such as `timeout`.
    pub(crate) failed: Vec<(String, u64)>,
    pub(crate) latency_sum_seconds: f64,
    pub(crate) longest_ms: f64,
    /// Latency histogram: counts by the bucket index of a [`CoarseHistogram`].
    pub(crate) latency: BTreeMap<u16, u64>,
    pub(crate) checks: BTreeMap<String, CheckCounts>,
}

/// Consecutive buckets of a histogram as Prometheus and OTLP use it. The bucket with index `i`
/// ends at `2^((i + 1) / 8)` seconds.
#[derive(Default)]
pub(crate) struct ExponentialBuckets {
    pub(crate) first_index: i32,
    pub(crate) counts: Vec<u64>,
}

/// A histogram whose bounds never change, for backends that keep a series for each bucket.
pub(crate) struct ExplicitBuckets {
    /// The upper bounds in seconds.
    pub(crate) bounds: Vec<f64>,
    /// There is one more count, for the latencies beyond the last bound.
    pub(crate) counts: Vec<u64>,
}

impl Counts {
    /// Converts the metrics of a step in one window. `outcomes` names its failure counts.
    pub(super) fn from_chart(step: &ChartStep, outcomes: &[String]) -> Self {
        let failed = outcomes.iter().cloned().zip(step.failed.iter().copied());
        // In the window, each bucket index is followed by its count.
        let pairs = step.latency.as_chunks().0.iter();
        let latency = pairs.filter_map(|&[index, count]| Some((u16::try_from(index).ok()?, count)));

        Self {
            requests: step.requests,
            failed: failed.filter(|(_, count)| *count > 0).collect(),
            latency_sum_seconds: step.time_ms / 1e3,
            longest_ms: step.longest_ms,
            latency: latency.collect(),
            checks: step.checks.clone(),
        }
    }

    pub(crate) fn failed_requests(&self) -> u64 {
        self.failed.iter().map(|(_, count)| count).sum()
    }

    fn failed_with(&self, outcome: &str) -> u64 {
        self.failed.iter().find(|(name, _)| name == outcome).map_or(0, |(_, count)| *count)
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.requests += other.requests;
        self.latency_sum_seconds += other.latency_sum_seconds;
        self.longest_ms = self.longest_ms.max(other.longest_ms);

        for (outcome, count) in &other.failed {
            match self.failed.iter_mut().find(|(name, _)| name == outcome) {
                Some((_, sum)) => *sum += count,
                None => self.failed.push((outcome.clone(), *count)),
            }
        }

        for (bucket, count) in &other.latency {
            *self.latency.entry(*bucket).or_default() += count;
        }

        for (check, counts) in &other.checks {
            let sum = self.checks.entry(check.clone()).or_default();
            sum.passed += counts.passed;
            sum.failed += counts.failed;
        }
    }

    /// Returns what was added since an earlier state, without the entries that have not grown. A
    /// maximum cannot be subtracted, so `longest_ms` keeps its current value.
    pub(super) fn increase_since(&self, earlier: &Self) -> Self {
        let mut increase = self.clone();
        increase.requests = self.requests.saturating_sub(earlier.requests);
        increase.latency_sum_seconds =
            (self.latency_sum_seconds - earlier.latency_sum_seconds).max(0.0);

        increase.failed.retain_mut(|(outcome, count)| {
            *count = count.saturating_sub(earlier.failed_with(outcome));
            *count > 0
        });

        increase.latency.retain(|bucket, count| {
            *count = count.saturating_sub(earlier.latency.get(bucket).copied().unwrap_or(0));
            *count > 0
        });

        increase.checks.retain(|check, counts| {
            let before = earlier.checks.get(check).copied().unwrap_or_default();
            counts.passed = counts.passed.saturating_sub(before.passed);
            counts.failed = counts.failed.saturating_sub(before.failed);
            counts.passed + counts.failed > 0
        });
        increase
    }

    /// Interpolates a latency percentile within its bucket. Returns `None` without latencies.
    #[expect(clippy::cast_precision_loss, reason = "a percentile of buckets")]
    pub(crate) fn percentile_ms(&self, percent: f64) -> Option<f64> {
        let total: u64 = self.latency.values().sum();
        let mut remaining_rank = total as f64 * percent / 100.0;

        for (&bucket, &count) in &self.latency {
            remaining_rank -= count as f64;
            if remaining_rank <= 0.0 {
                let fraction_of_bucket = 1.0 + remaining_rank / count as f64;
                let low = lower_edge_ms(bucket);
                let high = lower_edge_ms(bucket + 1);
                return Some((low + (high - low) * fraction_of_bucket).min(self.longest_ms));
            }
        }
        None
    }

    /// Like [`Self::percentile_ms`], rounded to whole microseconds.
    pub(crate) fn rounded_percentile_ms(&self, percent: f64) -> Option<f64> {
        self.percentile_ms(percent).map(|ms| (ms * 1e3).round() / 1e3)
    }

    /// Converts the latency histogram. Each of its buckets goes to the exponential bucket that
    /// contains its middle.
    pub(crate) fn exponential_buckets(&self) -> ExponentialBuckets {
        let mut buckets = BTreeMap::<i32, u64>::new();
        for (&bucket, &count) in &self.latency {
            let middle_ms = (lower_edge_ms(bucket) + lower_edge_ms(bucket + 1)) / 2.0;
            #[expect(clippy::cast_possible_truncation, reason = "from nanoseconds to days")]
            let index = ((middle_ms / 1e3).log2() * EXPONENTIAL_BUCKETS_PER_OCTAVE).floor() as i32;
            *buckets.entry(index).or_default() += count;
        }

        let Some((&first, &last)) = buckets.keys().min().zip(buckets.keys().max()) else {
            return ExponentialBuckets::default();
        };
        let counts = (first..=last).map(|index| buckets.get(&index).copied().unwrap_or(0));
        ExponentialBuckets { first_index: first, counts: counts.collect() }
    }

    /// Converts the latency histogram to two buckets per octave, from a quarter of a millisecond to two
    /// minutes.
    pub(crate) fn explicit_buckets(&self) -> ExplicitBuckets {
        let bounds: Vec<f64> = (-24..=14).map(|step| (f64::from(step) / 2.0).exp2()).collect();

        let mut counts = vec![0; bounds.len() + 1];
        for (&bucket, &count) in &self.latency {
            let middle_ms = (lower_edge_ms(bucket) + lower_edge_ms(bucket + 1)) / 2.0;
            counts[bounds.partition_point(|bound| bound * 1e3 < middle_ms)] += count;
        }
        ExplicitBuckets { bounds, counts }
    }
}

/// Returns where a bucket of a [`CoarseHistogram`] begins. Each octave, which is a doubling of the
/// latency, is divided into buckets of equal width.
pub(crate) fn lower_edge_ms(bucket: u16) -> f64 {
    const PER_OCTAVE: u16 = CoarseHistogram::BUCKETS_PER_OCTAVE;

    let lowest_ms = CoarseHistogram::LOWEST.as_secs_f64() * 1e3;
    let octave_start_ms = lowest_ms * f64::from(bucket / PER_OCTAVE).exp2();
    let fraction_of_octave = f64::from(bucket % PER_OCTAVE) / f64::from(PER_OCTAVE);
    octave_start_ms * (1.0 + fraction_of_octave)
}
