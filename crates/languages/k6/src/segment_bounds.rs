//! Parses the bounds of execution segments into exact fractions.

use std::fmt;

use serde_json::Value;

/// The largest common denominator. Products of two such numbers fit into 128 bits.
const DENOMINATOR_MAX: u128 = 1 << 62;

/// Why a value is neither a segment nor a sequence.
#[derive(Debug, thiserror::Error)]
pub enum BoundsError {
    #[error("expected a string, not {0}")]
    NotAString(Value),
    #[error("expected a fraction from 0 to 1, such as 25%, 0.25 or 1/4, not `{0}`")]
    NotAFraction(String),
    #[error("`{0}` has too many digits")]
    TooPrecise(String),
    #[error("expected two or more ascending fractions, not {}", .0.join(","))]
    NotAscending(Vec<String>),
}

/// Ascending points from 0 to 1, as fractions with one denominator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) numerators: Vec<u128>,
    pub(crate) denominator: u128,
}

impl Bounds {
    /// Parses `1/3:2/3`, or `25%` for the first quarter. An empty string means the whole test.
    pub(crate) fn of_segment(value: &Value) -> Result<Self, BoundsError> {
        let text = value.as_str().ok_or_else(|| BoundsError::NotAString(value.clone()))?;
        let end = if text.is_empty() { "1" } else { text };
        let (from, to) = text.split_once(':').unwrap_or(("0", end));
        Self::parse_points(&[from, to])
    }

    /// Parses `0,1/3,1`. Returns `None` if the string is empty.
    pub(crate) fn of_sequence(value: &Value) -> Result<Option<Self>, BoundsError> {
        let text = value.as_str().ok_or_else(|| BoundsError::NotAString(value.clone()))?;
        if text.is_empty() {
            return Ok(None);
        }
        let points: Vec<&str> = text.split(',').collect();
        Self::parse_points(&points).map(Some)
    }

    fn parse_points(points: &[&str]) -> Result<Self, BoundsError> {
        let mut bounds = Self { numerators: Vec::new(), denominator: 1 };
        for &text in points {
            let Fraction { numerator, denominator } = parse_fraction(text.trim())
                .ok_or_else(|| BoundsError::NotAFraction(text.to_owned()))?;

            // Expand all points to the least common multiple of the denominators.
            let factor = denominator / gcd(bounds.denominator, denominator);
            bounds.denominator *= factor;
            if bounds.denominator > DENOMINATOR_MAX {
                return Err(BoundsError::TooPrecise(text.to_owned()));
            }
            for earlier in &mut bounds.numerators {
                *earlier *= factor;
            }
            bounds.numerators.push(numerator * (bounds.denominator / denominator));
        }

        if bounds.numerators.len() < 2 || !bounds.numerators.is_sorted_by(|a, b| a < b) {
            return Err(BoundsError::NotAscending(bounds.points()));
        }
        Ok(bounds)
    }

    /// Each point in lowest terms.
    pub(crate) fn points(&self) -> Vec<String> {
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

struct Fraction {
    numerator: u128,
    denominator: u128,
}

/// Parses `25%`, `1/4` or `0.25` into lowest terms. The value must be from 0 to 1.
fn parse_fraction(text: &str) -> Option<Fraction> {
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
    if denominator == 0 || numerator > denominator {
        return None;
    }

    let divisor = gcd(numerator, denominator);
    Some(Fraction { numerator: numerator / divisor, denominator: denominator / divisor })
}

const fn gcd(mut a: u128, mut b: u128) -> u128 {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}
