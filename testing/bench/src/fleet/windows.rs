//! Realistic metrics, which are made in advance so that they cost little during a measurement.

use std::f64::consts::TAU;
use std::time::Duration;

use hyperscale_metrics::{Sample, SparseHistogram, Stats, StepIndex, StepStats};
use hyperscale_model::{Outcome, SplitMix};
use hyperscale_wire::{decode_value, encode_value};

/// A merged histogram is only as wide as a real one if its workers have different samples.
const VARIANTS_MIN: u64 = 64;
/// The standard deviation of the latency's logarithm. The p99 is then three times the median.
const SPREAD: f64 = 0.5;
/// The factor by which a spike raises all latencies.
const SPIKE: f64 = 10.0;

/// The load that each worker pretends to send.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Traffic {
    pub(crate) steps: u16,
    pub(crate) iterations_per_window: u64,
    /// The number of a window in which the target is much slower.
    pub(crate) spike: Option<u64>,
}

pub(super) struct Windows {
    variants: Vec<Stats<SparseHistogram>>,
    spike: Option<(u64, Stats<SparseHistogram>)>,
}

impl Windows {
    pub(super) fn new(traffic: Traffic, workers: u64) -> Self {
        let variants = (0..workers.max(VARIANTS_MIN)).map(|seed| draw(traffic, seed, 1.0));
        let spike = traffic.spike.map(|window| (window, draw(traffic, 0, SPIKE)));
        Self { variants: variants.collect(), spike }
    }

    pub(super) fn of(&self, worker: u64, window: u64) -> Stats<SparseHistogram> {
        if let Some((_, stats)) = self.spike.as_ref().filter(|(spike, _)| *spike == window) {
            return stats.clone();
        }
        let index = usize::try_from(worker + window).unwrap_or(0) % self.variants.len();
        self.variants[index].clone()
    }
}

/// A window whose steps have log-normal latencies, with medians from 5 to 200 ms.
fn draw(traffic: Traffic, seed: u64, slowdown: f64) -> Stats<SparseHistogram> {
    let mut random = SplitMix::new(seed);
    let mut uniform = || (random.below(1 << 30) + 1) as f64 / f64::from(1 << 30);

    let mut stats = Stats { iterations: traffic.iterations_per_window, ..Stats::default() };
    for index in 0..traffic.steps {
        let median = 0.005 * f64::from(1 + index % 40) * slowdown;
        let mut step = StepStats { started: traffic.iterations_per_window, ..StepStats::default() };
        for _ in 0..traffic.iterations_per_window {
            let normal = (-2.0 * uniform().ln()).sqrt() * (TAU * uniform()).cos();
            step.record(&request(Duration::from_secs_f64(median * (SPREAD * normal).exp())));
        }
        stats.steps.push((StepIndex(index), step));
    }

    // Decoded histograms share their buckets with their copies.
    let decoded = encode_value(&stats).ok().and_then(|bytes| decode_value(&bytes).ok());
    decoded.unwrap_or(stats)
}

fn request(latency: Duration) -> Sample {
    Sample {
        outcome: Outcome::Ok,
        status: Some(200),
        latency,
        service_time: latency,
        first_byte: Some(latency.mul_f64(0.9)),
        connect: None,
        tls: None,
        bytes_in: 2_000,
        bytes_out: 200,
    }
}
