//! Predicts the range of a metric in the next run from its values in a few earlier runs.
//!
//! For n normal values, the next one lies within `t · s · √(1 + 1/n)` of their mean, where `s` is
//! their standard deviation, and `t` is a quantile of Student's distribution. Unlike a fixed number
//! of standard deviations, this allows for how little a few runs say about `s`.

use statrs::distribution::{ContinuousCDF as _, StudentsT};

use crate::statistics::median;

/// With fewer runs, the interval is too wide to be useful.
pub(super) const RUNS_MIN: usize = 3;
/// A value is an outlier only if the other values make it less likely than this.
const OUTLIER_PROBABILITY: f64 = 0.005;

/// The distribution of a metric in the next run, if nothing changes.
pub(super) struct Prediction {
    pub(super) mean: f64,
    pub(super) standard_error: f64,
    degrees_of_freedom: usize,
}

impl Prediction {
    /// Leaves out at most one outlier, which would widen the interval until it hides regressions.
    /// A few values often lie close together by chance, so an outlier must also be more than
    /// `outlier_distance` from the others. Returns `None` if there are too few values.
    pub(super) fn without_outlier(values: &[f64], outlier_distance: f64) -> Option<Self> {
        let middle = median(values.iter().copied())?;
        let mut sorted = values.to_vec();
        sorted.sort_by(|a, b| (a - middle).abs().total_cmp(&(b - middle).abs()));
        let (farthest, others) = sorted.split_last()?;

        if let Some(rest) = Self::of(others)
            && (farthest - rest.mean).abs() > rest.margin(OUTLIER_PROBABILITY).max(outlier_distance)
        {
            return Some(rest);
        }
        Self::of(values)
    }

    /// Returns `None` if there are too few values.
    pub(super) fn of(values: &[f64]) -> Option<Self> {
        if values.len() < RUNS_MIN {
            return None;
        }

        let count = values.len() as f64;
        let mean = values.iter().sum::<f64>() / count;
        let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
        Some(Self {
            mean,
            standard_error: (squares / (count - 1.0) * (1.0 + 1.0 / count)).sqrt(),
            degrees_of_freedom: values.len() - 1,
        })
    }

    /// The distance above the mean that the next value exceeds with this probability.
    pub(super) fn margin(&self, probability: f64) -> f64 {
        self.standard_error * critical_t(probability, self.degrees_of_freedom)
    }
}

/// The value that Student's t exceeds with this probability, which must be between 0 and 1. Without
/// a degree of freedom, the spread is unknown, so the value is infinite.
pub(super) fn critical_t(probability: f64, degrees_of_freedom: usize) -> f64 {
    let distribution = StudentsT::new(0.0, 1.0, degrees_of_freedom as f64);
    distribution.map_or(f64::INFINITY, |distribution| -distribution.inverse_cdf(probability))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn critical_values_match_the_table_of_students_t() {
        let table = [(0.025, 2, 4.303), (0.005, 3, 5.841), (0.001, 4, 7.173), (0.01, 29, 2.462)];

        for (probability, degrees_of_freedom, expected) in table {
            let found = critical_t(probability, degrees_of_freedom);

            assert!((found - expected).abs() < 1e-3, "{found} instead of {expected}");
        }
    }
}
