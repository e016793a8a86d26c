//! Execution segments: the share of a test that one of several independent processes runs.
//!
//! VUs, iterations and arrivals are numbered over the whole test and dealt out to the segments in
//! turn, as in k6, so that processes of both tools can share a test. The parts add up to the whole
//! exactly.

use std::cmp::Reverse;
use std::fmt;

use hyperscale_plan::Load;
use serde_json::Value;

use crate::settings::Values;

/// The largest common denominator. Products of two such numbers fit into 128 bits.
const DENOMINATOR_MAX: u128 = 1 << 62;

/// Ascending points from 0 to 1, as fractions with one denominator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Bounds {
    numerators: Vec<u128>,
    denominator: u128,
}

impl Bounds {
    /// `1/3:2/3`, or `25%` for the first quarter.
    pub(crate) fn of_segment(value: &Value) -> Result<Self, String> {
        let text = value.as_str().ok_or_else(|| format!("expected text, not {value}"))?;
        let end = if text.is_empty() { "1" } else { text };
        let (from, to) = text.split_once(':').unwrap_or(("0", end));
        Self::new(&[from, to])
    }

    /// `0,1/3,1`; `None` if it is empty.
    pub(crate) fn of_sequence(value: &Value) -> Result<Option<Self>, String> {
        let text = value.as_str().ok_or_else(|| format!("expected text, not {value}"))?;
        (!text.is_empty()).then(|| Self::new(&text.split(',').collect::<Vec<_>>())).transpose()
    }

    fn new(texts: &[&str]) -> Result<Self, String> {
        let mut bounds = Self { numerators: Vec::new(), denominator: 1 };
        for text in texts {
            let (numerator, denominator) = fraction(text.trim()).ok_or_else(|| {
                format!("expected a share from 0 to 1, such as 25%, 0.25 or 1/4, not `{text}`")
            })?;
            let factor = denominator / gcd(bounds.denominator, denominator);
            bounds.denominator *= factor;
            if bounds.denominator > DENOMINATOR_MAX {
                return Err(format!("`{text}` has too many digits"));
            }
            bounds.numerators.iter_mut().for_each(|known| *known *= factor);
            bounds.numerators.push(numerator * (bounds.denominator / denominator));
        }
        match bounds.numerators.len() > 1 && bounds.numerators.is_sorted_by(|a, b| a < b) {
            true => Ok(bounds),
            false => Err(format!("expected two or more ascending shares, not {bounds}")),
        }
    }

    /// Each point in lowest terms.
    fn points(&self) -> Vec<String> {
        let point = |&numerator: &u128| {
            let divisor = gcd(numerator, self.denominator);
            match self.denominator / divisor {
                1 => (numerator / divisor).to_string(),
                denominator => format!("{}/{denominator}", numerator / divisor),
            }
        };
        self.numerators.iter().map(point).collect()
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.points().join(","))
    }
}

/// A share from 0 to 1, in lowest terms.
fn fraction(text: &str) -> Option<(u128, u128)> {
    let number = |digits: &str| digits.parse::<u64>().ok().map(u128::from);
    let (numerator, denominator) = match (text.strip_suffix('%'), text.split_once('/')) {
        (Some(percent), _) => (number(percent)?, 100),
        (None, Some((numerator, denominator))) => (number(numerator)?, number(denominator)?),
        (None, None) => {
            let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
            let denominator = 10u64.checked_pow(u32::try_from(decimals.len()).ok()?)?;
            (number(&format!("{whole}{decimals}"))?, denominator.into())
        }
    };
    let divisor = gcd(numerator, denominator);
    (denominator > 0 && numerator <= denominator)
        .then(|| (numerator / divisor, denominator / divisor))
}

const fn gcd(mut a: u128, mut b: u128) -> u128 {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}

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
