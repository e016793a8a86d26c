//! Execution segments: the share of a test that one of several independent processes runs.
//!
//! VUs, iterations and arrivals are numbered over the whole test and dealt out to the segments in
//! turn, as in k6, so that processes of both tools can share a test. The parts add up to the whole
//! exactly.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hyperscale_plan::Load;
use hyperscale_script::{OwnNumbers, SegmentNumbering};
use serde_json::Value;

use crate::scenario::Scenario;
use crate::segment_bounds::{Bounds, BoundsError};
use crate::table::Values;

/// Bounds with many digits have a longer round, which is cut here. Numbers beyond this one are then
/// still unique among Hyperscale's segments, but differ from k6's.
const NUMBERED_ROUND_MAX: u128 = 1 << 20;

/// Why the options do not select a segment.
#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    #[error("executionSegment: {0}")]
    Segment(BoundsError),
    #[error("executionSegmentSequence: {0}")]
    Sequence(BoundsError),
    #[error("the segment {segment} is not in the sequence {sequence}")]
    NotInSequence { segment: String, sequence: String },
}

/// One of the segments of a test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Segment {
    /// The relative sizes of all segments.
    weights: Vec<u128>,
    /// The position of this segment in `weights`.
    index: usize,
}

impl Segment {
    /// Returns the segment that the options select, or `None` for the whole test.
    pub(crate) fn from_options(options: &Values) -> Result<Option<Self>, SegmentError> {
        let unset = Value::from("");
        let option = |key: &str| options.get(key).unwrap_or(&unset);
        let segment =
            Bounds::of_segment(option("executionSegment")).map_err(SegmentError::Segment)?;
        let sequence = Bounds::of_sequence(option("executionSegmentSequence"))
            .map_err(SegmentError::Sequence)?
            .unwrap_or_else(|| segment.clone());

        let ends = segment.points();
        let Some(position) = sequence.points().windows(2).position(|pair| pair == ends) else {
            return Err(SegmentError::NotInSequence {
                segment: ends.join(":"),
                sequence: sequence.to_string(),
            });
        };

        // What the sequence leaves out at either end is a segment too, which may be empty.
        let points = [&[0][..], &sequence.numerators, &[sequence.denominator]].concat();
        let weights: Vec<u128> = points.windows(2).map(|pair| pair[1] - pair[0]).collect();
        let index = position + 1;
        let is_partial = weights[index] < sequence.denominator;
        Ok(is_partial.then_some(Self { weights, index }))
    }

    /// Returns how many of the first `total` numbers each segment gets.
    fn deal(&self, total: u64) -> Vec<u128> {
        // A full round gives each segment exactly its weight, so only the numbers of the last,
        // partial round are dealt one by one.
        let total = u128::from(total);
        let full_rounds = total / self.round();
        let mut dealt: Vec<u128> = self.weights.iter().map(|weight| full_rounds * weight).collect();
        for index in self.owners(total % self.round()) {
            dealt[index] += 1;
        }
        dealt
    }

    /// The count of numbers after which the order of the segments repeats.
    fn round(&self) -> u128 {
        self.weights.iter().sum::<u128>().max(1)
    }

    /// Yields the segment of each of the first `count` numbers of a round. A number goes to the
    /// largest segment that is not ahead of its share.
    fn owners(&self, count: u128) -> impl Iterator<Item = usize> {
        let mut largest_first: Vec<usize> = (0..self.weights.len()).collect();
        largest_first.retain(|&index| self.weights[index] > 0);
        largest_first.sort_by_key(|&index| Reverse(self.weights[index]));

        let round = self.round();
        let mut dealt = vec![0; self.weights.len()];
        (0..count).filter_map(move |number| {
            let is_due = |&index: &usize| dealt[index] * round <= number * self.weights[index];
            let owner = largest_first.iter().copied().find(is_due)?;
            dealt[owner] += 1;
            Some(owner)
        })
    }

    /// Returns the numbers that this segment's VUs and iterations have in the whole test.
    pub(crate) fn numbering(&self, whole_test: &[Scenario]) -> SegmentNumbering {
        let mut iterations = BTreeMap::new();
        for Scenario { name, load, .. } in whole_test {
            // Work that VUs share is divided in proportion to the VUs of each segment.
            if matches!(load, Load::SharedIterations { .. }) || load.arrivals().is_some() {
                iterations.insert(name.clone(), self.by_vus(load.vus_max()).own_numbers());
            }
        }
        SegmentNumbering { common: self.own_numbers(), iterations }
    }

    fn own_numbers(&self) -> OwnNumbers {
        let round = self.round().min(NUMBERED_ROUND_MAX);
        let owners = (0..).zip(self.owners(round));
        let own = owners.filter_map(|(number, owner)| (owner == self.index).then_some(number));
        OwnNumbers { round: u64::try_from(round).unwrap_or(u64::MAX), first_round: own.collect() }
    }

    /// The same segment, but weighted by the VUs that each segment has of this number.
    fn by_vus(&self, vus: u32) -> Self {
        Self { weights: self.deal(vus.into()), index: self.index }
    }

    /// This segment's share of `total` numbers.
    fn count(&self, total: u64) -> u64 {
        u64::try_from(self.deal(total)[self.index]).unwrap_or(total)
    }

    /// This segment's share of a number of VUs.
    pub(crate) fn vus(&self, total: u32) -> u32 {
        u32::try_from(self.count(total.into())).unwrap_or(total)
    }

    /// This segment's share of shared work, in proportion to its VUs.
    fn work(&self, vus: u32, total: u64) -> u64 {
        self.by_vus(vus).count(total)
    }

    /// Scales the VUs, iterations and rates of a load to this segment. Returns `None` if nothing of
    /// the load is left.
    pub(crate) fn load(&self, whole: &Load) -> Option<Load> {
        // Rates are scaled so that this segment gets a whole number of the arrivals. An arrival is
        // a start of an iteration, which only loads with a rate plan in advance.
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
                *total = self.work(*vus, *total);
                *vus = self.vus(*vus);
            }

            Load::ConstantArrivalRate { rate, max_vus, .. } => {
                *rate *= share;
                *max_vus = self.vus(*max_vus);
            }
            Load::RampingArrivalRate { start_rate, stages, max_vus, .. } => {
                *start_rate *= share;
                *max_vus = self.vus(*max_vus);
                stages.iter_mut().for_each(|stage| stage.to *= share);
            }
            Load::ExternallyControlled { vus, max_vus, .. } => {
                *vus = self.vus(*vus);
                *max_vus = self.vus(*max_vus);
            }
            // Scenarios never have this load, which is for workflows such as that of `setup()`.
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

    fn segment(own: &str, all: &str) -> Result<Option<Segment>, SegmentError> {
        let options = json!({ "executionSegment": own, "executionSegmentSequence": all });
        Segment::from_options(options.as_object().unwrap())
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
    fn the_segments_of_a_sequence_have_each_number_once() {
        let parts = ["0.1", "10%:1/3", "1/3:.5", "0.5:1"]
            .map(|own| segment(own, "0,1/10,1/3,1/2,1").unwrap().unwrap());

        let mut numbers = Vec::new();
        for part in parts {
            let own = part.own_numbers();
            numbers.extend((0..part.count(100)).map(|index| own.nth(index)));
        }

        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..100));
    }

    #[test]
    fn invalid_segments_are_refused_and_the_whole_is_none() {
        for (own, all) in [("2", ""), ("1/2:1/2", ""), ("1/0", ""), ("x", ""), ("1/2", "0,1/3,1")] {
            assert!(segment(own, all).is_err(), "{own} of {all}");
        }
        assert_eq!(segment("100%", "").unwrap(), None);
    }
}
