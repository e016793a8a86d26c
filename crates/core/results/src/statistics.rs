//! Whether chance explains the difference between two counts.

/// One term of the G statistic.
fn term(seen: f64, expected: f64) -> f64 {
    if seen > 0.0 { 2.0 * seen * (seen / expected).ln() } else { 0.0 }
}

/// By how many standard deviations the second share is above the first. Each is a part and a whole.
/// The G-test is used, which stays close to the exact test for few events.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub fn share_rise(first: (u64, u64), second: (u64, u64)) -> f64 {
    let [(a, of_a), (b, of_b)] =
        [first, second].map(|(part, all)| (part.min(all) as f64, all as f64));
    let both = (a + b) / (of_a + of_b).max(1.0);
    let of = |part: f64, all: f64| term(part, all * both) + term(all - part, all * (1.0 - both));
    (of(a, of_a) + of(b, of_b)).max(0.0).sqrt().copysign(b * of_a - a * of_b)
}

/// The same for two numbers of events, each with the number of occasions for them.
#[must_use]
pub fn count_rise((a, of_a): (f64, f64), (b, of_b): (f64, f64)) -> f64 {
    let both = (a + b) / (of_a + of_b);
    (term(a, of_a * both) + term(b, of_b * both)).max(0.0).sqrt().copysign(b * of_a - a * of_b)
}

/// The median, or the upper of the two middle values.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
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
