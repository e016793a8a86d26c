//! Changes of shares: failed requests, failed checks, and custom rates.

use crate::{Change, Summary, share_rise};
use hyperscale_metrics::Unit;

/// Standard deviations from which a change of a count is real, and from which it is suspect.
pub(crate) const REAL: f64 = 3.5;
pub(crate) const SUSPECT: f64 = 2.7;
/// A smaller change of a share never counts.
const SHARE_MIN: f64 = 0.001;

/// The change between two parts of a whole, of which less is better. The tolerance does not apply.
#[expect(clippy::cast_precision_loss, reason = "shares")]
pub(crate) fn change(name: String, before: (u64, u64), after: (u64, u64)) -> Option<Change> {
    let share = |(part, all): (u64, u64)| (all > 0).then(|| part as f64 / all as f64);
    let (from, to, rise) = (share(before)?, share(after)?, share_rise(before, after));
    // From none to all is never chance, however few there are.
    let is_total = (to - from).abs() >= 1.0;
    let is_large = (to - from).abs() > SHARE_MIN;
    let is_real = is_total || (is_large && rise.abs() > REAL);
    let is_suspect = !is_real && is_large && rise > SUSPECT;
    let both = f64::midpoint(from, to);
    let error = (both * (1.0 - both) * (1.0 / before.1 as f64 + 1.0 / after.1 as f64)).sqrt();
    Some(Change {
        name,
        unit: Unit::SHARE,
        before: from,
        after: to,
        noise: (REAL * error).max(SHARE_MIN),
        is_real,
        is_worse: to > from,
        is_uncertain: is_suspect,
        is_suspect,
    })
}

/// The failed requests of each step and of all together, and the failures of each check.
pub(crate) fn failures([before, after]: [&Summary; 2]) -> Vec<Change> {
    let of = |totals: &crate::Totals| (totals.failed, totals.ended());
    let steps = after.steps.iter().filter(|_| before.steps.len().max(after.steps.len()) > 1);
    let steps = steps.filter_map(|new| {
        let old = before.steps.iter().find(|it| it.name == new.name)?;
        change(
            format!("share of failed requests of {}", new.name),
            of(&old.totals),
            of(&new.totals),
        )
    });
    let all = change("share of failed requests".to_owned(), of(&before.totals), of(&after.totals));
    // A script has a check once for each set of tags.
    let mut names: Vec<_> = after.checks.iter().map(|it| (&it.step, &it.name)).collect();
    names.sort();
    names.dedup();
    let checks = names.into_iter().filter_map(|(step, name)| {
        let [old, new] = [before, after].map(|run| {
            let same = run.checks.iter().filter(|it| (&it.step, &it.name) == (step, name));
            same.fold((0_u64, 0_u64), |(failed, all), it| {
                (
                    failed.saturating_add(it.failed),
                    all.saturating_add(it.failed).saturating_add(it.passed),
                )
            })
        });
        change(format!("share of failures of the check `{name}` of {step}"), old, new)
    });
    steps.chain(all).chain(checks).collect()
}
