//! The slowest requests of each step.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::Outcome;
use serde::{Deserialize, Serialize};

use crate::{Phases, StepIndex};

/// One of the slowest requests of a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowRequest {
    /// The step that sent it.
    pub step: StepIndex,
    /// Name of the part, if the step has parts.
    pub part: Option<Arc<str>>,
    /// Planned start, relative to the job's start.
    pub at: Duration,
    /// From the start to the end.
    pub latency: Duration,
    /// Breakdown of the latency.
    pub phases: Phases<Duration>,
    /// The result of the request.
    pub outcome: Outcome,
    /// The status of its response.
    pub status: Option<u16>,
    /// Its method and URL without the query, if its protocol has them.
    pub request: String,
    /// Its trace ID and sampled flag.
    pub trace: Option<(String, bool)>,
    /// Timings that the server reported.
    pub server: Vec<(String, Duration)>,
}

impl SlowRequest {
    /// Maximum number of requests per step.
    pub const PER_STEP: usize = 5;
    /// Maximum number of requests per delta.
    pub const PER_DELTA_MAX: usize = 200;
    /// Maximum number of requests per job.
    pub const PER_JOB_MAX: usize = 1_000;
    /// Maximum size of [`Self::request`].
    pub const REQUEST_BYTES_MAX: usize = 200;

    /// Keeps the slowest requests of each step or part, and at most `total_max` in all. The result
    /// is sorted by step, and then by descending latency.
    pub fn trim_to_limits(requests: &mut Vec<Self>, total_max: usize) {
        requests.sort_by(|a, b| a.group().cmp(&b.group()).then(b.latency.cmp(&a.latency)));

        // Each request gets its rank within its group, where 0 is the slowest.
        let groups = requests.chunk_by(|a, b| a.group() == b.group());
        let ranks: Vec<usize> = groups.flat_map(|group| 0..group.len()).collect();

        // All groups shrink to the same size, so that a slow step cannot displace a fast one.
        let mut per_group = Self::PER_STEP;
        while per_group > 1 && ranks.iter().filter(|rank| **rank < per_group).count() > total_max {
            per_group -= 1;
        }

        let mut ranks = ranks.iter();
        requests.retain(|_| ranks.next().is_some_and(|rank| *rank < per_group));
        requests.truncate(total_max);
    }

    /// The step and part within which the request is ranked.
    fn group(&self) -> (StepIndex, Option<&str>) {
        (self.step, self.part.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(most: usize) -> Vec<(u16, u64)> {
        let slow = |(step, seconds)| SlowRequest {
            step: StepIndex(step),
            part: None,
            at: Duration::ZERO,
            latency: Duration::from_secs(seconds),
            phases: Phases::default(),
            outcome: Outcome::Ok,
            status: None,
            request: String::new(),
            trace: None,
            server: Vec::new(),
        };
        let mut all = (1..=7).map(|seconds| (1, seconds)).chain([(0, 2)]).map(slow).collect();
        SlowRequest::trim_to_limits(&mut all, most);
        all.iter().map(|slow| (slow.step.0, slow.latency.as_secs())).collect()
    }

    #[test]
    fn a_slow_step_does_not_displace_a_fast_one() {
        assert_eq!(kept(100), [(0, 2), (1, 7), (1, 6), (1, 5), (1, 4), (1, 3)]);
        assert_eq!(kept(3), [(0, 2), (1, 7), (1, 6)]);
    }
}
