//! Execution segments: the share of a test that one of several independent processes runs.
//!
//! VUs, iterations and arrivals are numbered over the whole test and dealt out to the segments in
//! turn, as in k6, so that processes of both tools can share a test. The parts add up to the whole
//! exactly.

use std::cmp::Reverse;

use hyperscale_plan::Load;
use serde_json::Value;

use crate::segment_bounds::Bounds;
use crate::table::Values;

/// One of the segments of a test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Segment {
    /// The sizes of all segments.
    weights: Vec<u128>,
    own: usize,
}

impl Segment {
    /// The segment selected by the options; `None` for the whole test.
    pub(crate) fn of(options: &Values) -> Result<Option<Self>, String> {
        let whole = Value::from("");
        let own = Bounds::of_segment(options.get("executionSegment").unwrap_or(&whole))
            .map_err(|why| format!("executionSegment: {why}"))?;
        let all = Bounds::of_sequence(options.get("executionSegmentSequence").unwrap_or(&whole))
            .map_err(|why| format!("executionSegmentSequence: {why}"))?
            .unwrap_or_else(|| own.clone());
        let at = all.points().windows(2).position(|pair| pair == own.points());
        let at = at.ok_or_else(|| {
            format!("the segment {} is not in the sequence {all}", own.points().join(":"))
        })?;
        // What the sequence leaves out at either end is a segment too.
        let points = [&[0][..], &all.numerators, &[all.denominator]].concat();
        let weights: Vec<u128> = points.windows(2).map(|pair| pair[1] - pair[0]).collect();
        Ok((weights[at + 1] < all.denominator).then_some(Self { weights, own: at + 1 }))
    }

    /// How many of the first `total` numbers each segment gets. A number goes to the largest
    /// segment that is not ahead of its share.
    fn deal(&self, total: u64) -> Vec<u128> {
        let (total, round) = (u128::from(total), self.weights.iter().sum::<u128>().max(1));
        let mut order: Vec<usize> = (0..self.weights.len()).collect();
        order.retain(|&at| self.weights[at] > 0);
        order.sort_by_key(|&at| Reverse(self.weights[at]));
        let mut dealt = vec![0; self.weights.len()];
        for number in 0..total % round {
            let next = order.iter().find(|&&at| dealt[at] * round <= number * self.weights[at]);
            if let Some(&at) = next {
                dealt[at] += 1;
            }
        }
        dealt
            .iter()
            .zip(&self.weights)
            .map(|(rest, weight)| total / round * weight + rest)
            .collect()
    }

    fn count(&self, total: u64) -> u64 {
        u64::try_from(self.deal(total)[self.own]).unwrap_or(total)
    }

    /// This segment's share of a number of VUs.
    pub(crate) fn vus(&self, total: u32) -> u32 {
        u32::try_from(self.count(total.into())).unwrap_or(total)
    }

    /// This segment's share of shared work, in proportion to its VUs.
    fn work(&self, vus: u32, total: u64) -> u64 {
        Self { weights: self.deal(vus.into()), own: self.own }.count(total)
    }

    /// This segment's share of a load; `None` if it is empty.
    pub(crate) fn load(&self, whole: &Load) -> Option<Load> {
        let arrivals = whole.arrivals().map(|arrivals| arrivals.total()).filter(|total| *total > 0);
        #[expect(clippy::cast_precision_loss, reason = "counts are far below 2^53")]
        let share =
            arrivals.map_or(1.0, |total| self.work(whole.vus_max(), total) as f64 / total as f64);
        let mut load = whole.clone();
        match &mut load {
            Load::ConstantVus { vus, .. } | Load::PerVuIterations { vus, .. } => {
                *vus = self.vus(*vus);
            }
            Load::RampingVus { start_vus, stages, .. } => {
                *start_vus = self.vus(*start_vus);
                stages.iter_mut().for_each(|stage| stage.to = self.vus(stage.to));
            }
            Load::SharedIterations { vus, total, .. } => {
                (*vus, *total) = (self.vus(*vus), self.work(*vus, *total));
            }
            Load::ConstantArrivalRate { rate, max_vus, .. } => {
                (*rate, *max_vus) = (*rate * share, self.vus(*max_vus));
            }
            Load::RampingArrivalRate { start_rate, stages, max_vus, .. } => {
                (*start_rate, *max_vus) = (*start_rate * share, self.vus(*max_vus));
                stages.iter_mut().for_each(|stage| stage.to *= share);
            }
            Load::ExternallyControlled { vus, max_vus, .. } => {
                (*vus, *max_vus) = (self.vus(*vus), self.vus(*max_vus));
            }
            Load::Once { .. } => {}
        }
        (load.vus_max() > 0 && share > 0.0).then_some(load)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_plan::{Distribution, Stage};
    use serde_json::json;

    use super::*;

    fn segment(own: &str, all: &str) -> Result<Option<Segment>, String> {
        let options = json!({ "executionSegment": own, "executionSegmentSequence": all });
        Segment::of(options.as_object().unwrap())
    }

    #[test]
    fn the_parts_of_a_sequence_add_up_to_the_whole() {
        let parts = ["0.1", "10%:1/3", "1/3:.5", "0.5:1"]
            .map(|own| segment(own, "0,1/10,1/3,1/2,1").unwrap().unwrap());
        let over = Duration::from_millis(2_500);
        for (vus, size) in (1..25).flat_map(|vus| (0..40).map(move |more| (vus, vus + more))) {
            let shared = Load::SharedIterations { vus, total: size.into(), max_duration: over };
            let ramp = Load::RampingArrivalRate {
                start_rate: 0.3,
                stages: vec![Stage { to: size.into(), over }],
                max_vus: vus,
                distribution: Distribution::Even,
            };
            let work = |load: &Load| load.iterations().or(load.arrivals().map(|it| it.total()));
            for whole in [shared, ramp] {
                let loads = parts.iter().filter_map(|part| part.load(&whole));
                assert_eq!(
                    loads.map(|it| work(&it)).sum::<Option<u64>>(),
                    work(&whole),
                    "{whole:?}"
                );
            }
            assert_eq!(parts.iter().map(|part| part.vus(vus)).sum::<u32>(), vus);
        }
    }

    #[test]
    fn invalid_segments_are_refused_and_the_whole_is_none() {
        for (own, all) in [("2", ""), ("1/2:1/2", ""), ("1/0", ""), ("x", ""), ("1/2", "0,1/3,1")] {
            assert!(segment(own, all).is_err(), "{own} of {all}");
        }
        assert_eq!(segment("100%", ""), Ok(None));
    }
}
