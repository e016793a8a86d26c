//! Significance tests, which tell whether chance explains the difference between two counts.
//!
//! They use the G-test, which stays close to the exact test for few events. The square root of the
//! G statistic can be read as a number of standard deviations.

/// One term of the G statistic.
fn g_term(observed: f64, expected: f64) -> f64 {
    if observed > 0.0 { 2.0 * observed * (observed / expected).ln() } else { 0.0 }
}

/// The number of standard deviations by which the second fraction is above the first; negative if
/// it is below. Each fraction is given as a part and a total, such as failed and all requests.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub(crate) fn share_rise(first: (u64, u64), second: (u64, u64)) -> f64 {
    let as_floats = |(part, total): (u64, u64)| (part.min(total) as f64, total as f64);
    let (first_part, first_total) = as_floats(first);
    let (second_part, second_total) = as_floats(second);

    // If nothing has changed, both samples are expected to have the pooled fraction.
    let pooled = (first_part + second_part) / (first_total + second_total).max(1.0);
    let terms = |part: f64, total: f64| {
        g_term(part, total * pooled) + g_term(total - part, total * (1.0 - pooled))
    };
    let g = terms(first_part, first_total) + terms(second_part, second_total);

    let direction = second_part * first_total - first_part * second_total;
    g.max(0.0).sqrt().copysign(direction)
}

/// Like [`share_rise`], for events that can happen several times on one occasion, such as requests
/// in an iteration.
#[must_use]
pub(crate) fn count_rise(
    (first_events, first_occasions): (f64, f64),
    (second_events, second_occasions): (f64, f64),
) -> f64 {
    let pooled = (first_events + second_events) / (first_occasions + second_occasions);
    let g = g_term(first_events, first_occasions * pooled)
        + g_term(second_events, second_occasions * pooled);

    let direction = second_events * first_occasions - first_events * second_occasions;
    g.max(0.0).sqrt().copysign(direction)
}

/// An upper bound of the probability that at least `bad` of `total` independent events are bad, if each
/// is with the probability `rate`. It is the Chernoff bound, which is exact if all are bad.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub(crate) fn chance_of_at_least(bad: u64, total: u64, rate: f64) -> f64 {
    let bad = bad as f64;
    let total = total as f64;
    if bad <= total * rate {
        return 1.0;
    }

    let g = g_term(bad, total * rate) + g_term(total - bad, total * (1.0 - rate));
    (-g / 2.0).exp()
}

/// The median, or the upper of the two middle values.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

/// The mean of some values without a fifth of them at each end.
pub(crate) struct TrimmedMean {
    pub(crate) mean: f64,
    pub(crate) standard_error: f64,
    /// The number of values that remain.
    pub(crate) kept: usize,
}

impl TrimmedMean {
    /// Returns `None` for fewer than two values.
    #[expect(clippy::cast_precision_loss, reason = "there are few values")]
    pub(crate) fn of(values: &[f64]) -> Option<Self> {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let trimmed = sorted.len() / 5;
        let kept = &sorted[trimmed..sorted.len() - trimmed];
        let &[lowest, .., highest] = kept else { return None };
        let kept_count = kept.len() as f64;

        // Yuen's standard error clamps the extreme values instead of dropping them.
        let clamped = || sorted.iter().map(|value| value.clamp(lowest, highest));
        let clamped_mean = clamped().sum::<f64>() / sorted.len() as f64;
        let squares: f64 = clamped().map(|value| (value - clamped_mean).powi(2)).sum();
        Some(Self {
            mean: kept.iter().sum::<f64>() / kept_count,
            standard_error: (squares / (kept_count * (kept_count - 1.0))).sqrt(),
            kept: kept.len(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_counts_agree_with_the_normal_distribution() {
        // The standard error of the difference is 0.707 points, and that of the counts is 141.
        assert!((share_rise((4_900, 10_000), (5_100, 10_000)) - 2.828).abs() < 0.01);
        assert!((count_rise((10_200.0, 1.0), (9_800.0, 1.0)) + 2.828).abs() < 0.01);
        assert!(share_rise((0, 0), (0, 9)).abs() < 1e-9);
    }
}
