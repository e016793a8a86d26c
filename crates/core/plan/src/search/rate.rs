//! Rounds the rates of trials, so that reports show numbers such as 140/s instead of 141.42/s.

/// Returns the geometric mean, with as few digits as keep it near the middle.
pub(super) fn midpoint(low: f64, high: f64) -> f64 {
    let middle = (low * high).sqrt();

    // On a logarithmic scale, rounding may move the rate by less than an eighth of the range.
    let is_near = |rate: &f64| (rate / middle).ln().abs() < (high / low).ln() / 8.0;
    [2, 3].into_iter().map(|digits| rounded(middle, digits)).find(is_near).unwrap_or(middle)
}

/// Rounds to a number of significant digits.
pub(super) fn rounded(number: f64, digits: usize) -> f64 {
    format!("{number:.*e}", digits - 1).parse().unwrap_or(number)
}
