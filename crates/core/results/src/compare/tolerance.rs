//! The change of a latency that is accepted.

use std::str::FromStr;

use serde::Deserialize;

/// Unless a tolerance is given, it follows the noise within these bounds.
pub(crate) const USUAL_MIN: f64 = 0.05;
pub(crate) const USUAL_MAX: f64 = 0.1;
/// Minimum number of run-to-run changes for an estimate of the noise.
const STEPS_MIN: usize = 3;
const PERCENT_MAX: f64 = 900.0;

/// The share by which a latency may grow, written as `10%`.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(try_from = "String")]
pub struct Tolerance {
    percent: f64,
}

impl Tolerance {
    pub(crate) fn share(self) -> f64 {
        self.percent / 100.0
    }

    /// A tolerance that the user has given does not adapt to noise.
    pub(super) fn range(self) -> ToleranceRange {
        ToleranceRange { min: self.share(), max: self.share() }
    }
}

/// The error for a string that is not a valid [`Tolerance`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a percentage above 0% and up to {PERCENT_MAX}%, such as 10%")]
pub struct InvalidTolerance;

impl FromStr for Tolerance {
    type Err = InvalidTolerance;

    fn from_str(text: &str) -> Result<Self, InvalidTolerance> {
        // The percent sign is required, because `1` could mean 1 % or 100 %.
        match text.trim().strip_suffix('%').map(|number| number.trim_end().parse::<f64>()) {
            Some(Ok(percent)) if percent > 0.0 && percent <= PERCENT_MAX => Ok(Self { percent }),
            _ => Err(InvalidTolerance),
        }
    }
}

impl TryFrom<String> for Tolerance {
    type Error = InvalidTolerance;

    fn try_from(text: String) -> Result<Self, InvalidTolerance> {
        text.parse()
    }
}

impl std::fmt::Display for Tolerance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}%", self.percent)
    }
}

/// The fractions between which the tolerance of a metric grows with its noise.
#[derive(Debug, Clone, Copy)]
pub(super) struct ToleranceRange {
    pub(super) min: f64,
    pub(super) max: f64,
}

impl ToleranceRange {
    pub(super) const DEFAULT: Self = Self { min: USUAL_MIN, max: USUAL_MAX };

    /// The range that follows from a metric's values in earlier runs, oldest first.
    pub(super) fn from_history(values: &[f64]) -> Self {
        Self {
            min: noise_between_runs(values).exp_m1().clamp(USUAL_MIN, USUAL_MAX),
            max: USUAL_MAX,
        }
    }
}

/// The normal change of a metric between runs, as a logarithm, so that it is equal in both
/// directions.
#[must_use]
pub fn usual_change(values: &[f64]) -> f64 {
    noise_between_runs(values).clamp(USUAL_MIN, USUAL_MAX.ln_1p())
}

/// Noise of a metric between runs, as a logarithm; 0 if it is unknown.
///
/// What counts is the typical step from one run to the next. A step beyond the upper bound is a
/// real change, however often it occurs, and is left out. So is a drift in one direction.
#[expect(clippy::cast_precision_loss, reason = "there are few runs")]
fn noise_between_runs(values: &[f64]) -> f64 {
    let steps = values.windows(2).map(|pair| (pair[1] / pair[0]).ln());
    let steps: Vec<f64> = steps.filter(|step| step.abs() <= USUAL_MAX.ln_1p()).collect();
    if steps.len() < STEPS_MIN {
        return 0.0;
    }

    let drift = steps.iter().sum::<f64>() / steps.len() as f64;
    let mut steps: Vec<f64> =
        steps.iter().map(|step| step.abs().min((step - drift).abs())).collect();
    steps.sort_by(f64::total_cmp);

    // The median step is about two thirds of a standard deviation, so this is three of those.
    4.5 * steps[(steps.len() - 1) / 2]
}
