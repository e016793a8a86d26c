//! The change of a latency that is accepted.

use std::str::FromStr;

use hyperscale_results::Change;
use serde::Deserialize;

/// Unless a tolerance is given, it follows the noise within these bounds.
pub(crate) const USUAL_MIN: f64 = 0.05;
pub(crate) const USUAL_MAX: f64 = 0.1;
/// Minimum number of run-to-run changes for an estimate of the noise.
const STEPS_MIN: usize = 3;
const PERCENT_MAX: f64 = 900.0;
const MILLISECONDS_MAX: f64 = 3_600_000.0;

/// How much a latency may grow: `10%`, `10ms`, or `10%,10ms` for the larger of the two.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(try_from = "String")]
pub struct Tolerance {
    percent: Option<f64>,
    milliseconds: Option<f64>,
}

impl Tolerance {
    /// The default for two builds in one run, whose noise does not widen it.
    pub(super) const OF_BUILDS: Self = Self { percent: Some(10.0), milliseconds: None };

    pub(crate) fn share(self) -> Option<f64> {
        self.percent.map(|percent| percent / 100.0)
    }

    pub(super) fn seconds(self) -> Option<f64> {
        self.milliseconds.map(|milliseconds| milliseconds / 1e3)
    }

    /// A tolerance that the user has given does not adapt to the noise within runs.
    pub(super) fn range(self) -> ToleranceRange {
        let share = self.share().unwrap_or(0.0);
        let seconds = self.seconds().unwrap_or(0.0).max(Change::SECONDS_MIN);
        ToleranceRange { min: share, max: share, seconds }
    }
}

/// The error for a string that is not a valid [`Tolerance`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected a percentage above 0% and up to {PERCENT_MAX}%, such as 10%; a time in ms or s, \
     such as 10ms; or both, such as 10%,10ms"
)]
pub struct InvalidTolerance;

impl FromStr for Tolerance {
    type Err = InvalidTolerance;

    fn from_str(text: &str) -> Result<Self, InvalidTolerance> {
        let mut tolerance = Self { percent: None, milliseconds: None };
        for part in text.split(',').map(str::trim) {
            // A unit is required, because `1` could mean 1 %, 100 %, or a time.
            let previous = if let Some(number) = part.strip_suffix('%') {
                tolerance.percent.replace(positive_number(number, PERCENT_MAX)?)
            } else if let Some(number) = part.strip_suffix("ms") {
                tolerance.milliseconds.replace(positive_number(number, MILLISECONDS_MAX)?)
            } else {
                let number = part.strip_suffix('s').ok_or(InvalidTolerance)?;
                let seconds = positive_number(number, MILLISECONDS_MAX / 1e3)?;
                tolerance.milliseconds.replace(seconds * 1e3)
            };
            if previous.is_some() {
                return Err(InvalidTolerance);
            }
        }
        Ok(tolerance)
    }
}

fn positive_number(text: &str, max: f64) -> Result<f64, InvalidTolerance> {
    match text.trim_end().parse::<f64>() {
        Ok(number) if number > 0.0 && number <= max => Ok(number),
        _ => Err(InvalidTolerance),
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
        let percent = self.percent.map(|percent| format!("{percent}%"));
        let time = self.milliseconds.map(|milliseconds| format!("{milliseconds}ms"));
        let parts: Vec<String> = percent.into_iter().chain(time).collect();
        f.write_str(&parts.join(","))
    }
}

/// The fractions between which the tolerance of a metric grows with its noise.
#[derive(Debug, Clone, Copy)]
pub(super) struct ToleranceRange {
    pub(super) min: f64,
    pub(super) max: f64,
    /// A time may always change by this much, whatever fraction that is.
    pub(super) seconds: f64,
}

impl ToleranceRange {
    pub(super) const DEFAULT: Self =
        Self { min: USUAL_MIN, max: USUAL_MAX, seconds: Change::SECONDS_MIN };

    /// The range for a metric that is not a time. It is the default if only a time was given.
    pub(super) fn without_time(self) -> Self {
        if self.max > 0.0 { Self { seconds: Change::SECONDS_MIN, ..self } } else { Self::DEFAULT }
    }

    /// The range that follows from a metric's values in earlier runs, oldest first.
    pub(super) fn from_history(values: &[f64]) -> Self {
        Self {
            min: noise_between_runs(values).exp_m1().clamp(USUAL_MIN, USUAL_MAX),
            ..Self::DEFAULT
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
