//! Parses the bounds of execution segments into exact fractions.

use std::fmt;

use serde_json::Value;

/// The largest common denominator. Products of two such numbers fit into 128 bits.
const DENOMINATOR_MAX: u128 = 1 << 62;

/// Ascending points from 0 to 1, as fractions with one denominator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) numerators: Vec<u128>,
    pub(crate) denominator: u128,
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
