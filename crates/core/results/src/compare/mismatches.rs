//! Whether two runs did the same: pairs their steps, and lists what is left over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{
    AccountUnit, AccountView, Latency, LoadShape, Mismatch, MismatchKind, StepSummary, Summary,
    count_rise, decimal, length, many, us,
};
use hyperscale_metrics::{FlowMetric, SparseHistogram};

use crate::compare::shares::REAL;

/// A step behind a condition can miss a run by chance if the other has at most this many requests.
const BY_CHANCE_MAX: u64 = 6;
/// The requests of a step in an iteration may differ by this share.
const MIX_WITHIN: f64 = 0.2;
/// Planned loads may differ by this share, and those that were sent by twice as much.
const LOAD_WITHIN: f64 = 0.05;

pub(crate) const fn mismatch(kind: MismatchKind, text: String) -> Mismatch {
    Mismatch { kind, text, is_accepted: false }
}

/// The steps of a run that the other lacks.
fn unmatched<'a>(run: &'a Summary, other: &Summary) -> Vec<&'a StepSummary> {
    let known: BTreeSet<&str> = other.steps.iter().map(|it| it.name.as_str()).collect();
    run.steps.iter().filter(|it| !known.contains(it.name.as_str())).collect()
}

/// A name with `*` for each part of its path that has a digit, as IDs do.
fn pattern(name: &str) -> Option<String> {
    let (workflow, step) = name.split_once('/')?;
    let is_path = step.contains('/');
    let has_digit = |it: &str| it.contains(|it: char| it.is_ascii_digit());
    let pieces = step.split_inclusive(['/', '?', '&', '=']).map(|it| match has_digit(it) {
        true => format!("*{}", it.trim_start_matches(|it| !"/?&=".contains(it))),
        false => it.to_owned(),
    });
    (is_path && has_digit(step)).then(|| format!("{workflow}/{}", pieces.collect::<String>()))
}

/// The workflow, the method, and the path of a step, if all its known requests have the same.
fn request_of(step: &StepSummary) -> Option<(&str, &str, &str)> {
    let (first, rest) = step.slowest.split_first()?;
    let (method, url) = first.request.split_once(' ')?;
    let path = url.split_once("://")?.1.split_once('/').map_or("", |it| it.1);
    let workflow = step.name.split('/').next()?;
    rest.iter().all(|it| it.request == first.request).then_some((workflow, method, path))
}

/// For each run, new names for those of its steps that the other has under another name: because
/// one of them was renamed, or because they are named after URLs with IDs.
pub(crate) fn common_names(runs: [&Summary; 2]) -> [BTreeMap<String, String>; 2] {
    let own = [unmatched(runs[0], runs[1]), unmatched(runs[1], runs[0])];
    let patterns =
        own.each_ref().map(|it| BTreeSet::from_iter(it.iter().filter_map(|it| pattern(&it.name))));
    let mut names = own.each_ref().map(|steps| {
        let named = steps.iter().filter_map(|it| Some((it.name.clone(), pattern(&it.name)?)));
        BTreeMap::from_iter(named.filter(|(_, name)| patterns.iter().all(|it| it.contains(name))))
    });
    let only = |side: usize, request| {
        let mut alike = own[side].iter().filter(|it| request_of(it) == Some(request));
        alike.next().filter(|it| alike.next().is_none() && !names[side].contains_key(&it.name))
    };
    let renamed = own[0].iter().filter_map(|old| {
        let request = request_of(old)?;
        Some((only(0, request)?.name.clone(), only(1, request)?.name.clone()))
    });
    let renamed: Vec<_> = renamed.collect();
    names[0].extend(renamed);
    names
}

/// Renames the steps of a run, and merges those that then share a name.
pub(crate) fn rename(run: &mut Summary, names: &BTreeMap<String, String>) {
    let mut renamed = BTreeMap::<&String, Vec<StepSummary>>::new();
    for step in run.steps.extract_if(.., |it| names.contains_key(&it.name)) {
        renamed.entry(&names[&step.name]).or_default().push(step);
    }
    run.steps.extend(renamed.into_iter().filter_map(|(name, steps)| merged(name, steps)));
    for check in &mut run.checks {
        check.step = names.get(&check.step).unwrap_or(&check.step).clone();
    }
}

/// A summary has no histograms, so a few percentiles of each step stand for its requests.
fn merged(name: &str, mut steps: Vec<StepSummary>) -> Option<StepSummary> {
    let mut latency = SparseHistogram::default();
    for Latency { count, p50, p95, max, .. } in steps.iter().map(|it| it.latency_us) {
        let (slow, slowest) = (count / 10, count.min(1));
        for (us, times) in [(p50, count - slow - slowest), (p95, slow), (max, slowest)] {
            let time = Duration::try_from_secs_f64(us / 1e6).ok().filter(|_| times > 0);
            time.into_iter().for_each(|it| latency.record_many(it.into(), times));
        }
    }
    let mut all = StepSummary { name: name.to_owned(), ..steps.pop()? };
    for step in &steps {
        all.totals.requests = all.totals.requests.saturating_add(step.totals.ended());
        all.totals.failed = all.totals.failed.saturating_add(step.totals.failed);
        all.latency_us = Latency::of(&latency.to_dense());
    }
    Some(all)
}

/// The steps and checks that only one run has.
pub(crate) fn other_steps([before, after]: [&Summary; 2]) -> Vec<Mismatch> {
    let mut texts = Vec::new();
    for (run, other, verb) in [(before, after, "is gone"), (after, before, "is new")] {
        let own = unmatched(run, other);
        for step in &own {
            let is_chance = step.totals.requests <= BY_CHANCE_MAX;
            let (name, p50) = (&step.name, us(step.latency_us.p50));
            texts.extend(match (other.never_ran.contains(name), std::ptr::eq(run, before)) {
                (true, _) if is_chance => None,
                (true, true) => Some(format!("the step {name} no longer ran")),
                (true, false) => Some(format!("the step {name} did not run before")),
                (false, _) => Some(format!("the step {name} {verb} (p50 {p50})")),
            });
        }
        let checks = run.checks.iter().filter(|check| {
            !own.iter().any(|it| it.name == check.step)
                && check.passed.saturating_add(check.failed) > BY_CHANCE_MAX
                && !other.checks.iter().any(|it| (&it.step, &it.name) == (&check.step, &check.name))
        });
        texts.extend(checks.map(|it| format!("the check `{}` of {} {verb}", it.name, it.step)));
    }
    texts.into_iter().map(|text| mismatch(MismatchKind::Steps, text)).collect()
}

/// The iterations of a step's workflow.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn iterations_of(run: &Summary, step: &str) -> f64 {
    let workflow = step.split('/').next();
    let own = run.metrics.iter().find(|it| {
        it.name == FlowMetric::IterationDuration.name()
            && it.tags.get("workflow").map(String::as_str) == workflow
    });
    own.and_then(|it| it.values.get("count").copied()).unwrap_or(run.totals.iterations as f64)
}

/// The steps that ran more or less often in an iteration, as when a condition no longer holds.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub(crate) fn other_mix([before, after]: [&Summary; 2]) -> Vec<Mismatch> {
    let differ = |a: f64, b: f64| (a - b).abs() > MIX_WITHIN * a.max(b);
    let texts = after.steps.iter().filter_map(|new| {
        let old = before.steps.iter().find(|it| it.name == new.name)?;
        let [a, b] = [old, new].map(|it| it.totals.requests as f64);
        let [of_a, of_b] = [before, after].map(|run| iterations_of(run, &new.name));
        // A login of each VU has as many requests, however many iterations follow.
        let is_other = of_a.min(of_b) > 0.0 && differ(a, b) && differ(a / of_a, b / of_b);
        (is_other && count_rise((a, of_a), (b, of_b)).abs() > REAL).then(|| {
            let [from, to] = [a / of_a, b / of_b].map(|it| decimal((100.0 * it).round()));
            format!("in 100 iterations, the step {} ran {from} times, and now {to}", new.name)
        })
    });
    texts.map(|text| mismatch(MismatchKind::Steps, text)).collect()
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "VUs are whole")]
fn described(account: &AccountView, shape: LoadShape) -> String {
    let peak = match shape.is_rate {
        true => format!("{}/s", decimal(shape.peak)),
        false => many(shape.peak as u64, "VU"),
    };
    match shape.duration_ms {
        Some(ms) => format!("{peak} for {}", length(ms)),
        None => format!("{peak} for {}", many(account.planned as u64, "iteration")),
    }
}

/// The differences of the load and of the warm-up.
#[expect(clippy::cast_precision_loss, reason = "ratios")]
pub(crate) fn other_load([before, after]: [&Summary; 2]) -> Vec<Mismatch> {
    let differ = |a: f64, b: f64, within: f64| (a - b).abs() > within * a.max(b);
    let loads = after.account.iter().filter_map(|new| {
        let old = before.account.iter().find(|it| it.workflow == new.workflow)?;
        let shapes = old.shape.zip(new.shape).filter(|(a, b)| {
            let [short, long] = [a, b].map(|it| it.duration_ms.unwrap_or(0) as f64);
            a.is_rate != b.is_rate
                || differ(a.peak, b.peak, LOAD_WITHIN)
                || differ(short, long, LOAD_WITHIN)
        });
        let amount = |it: &AccountView, amount| match it.unit {
            AccountUnit::Iterations => format!("{} iterations", decimal(amount)),
            AccountUnit::VuSeconds => format!("{} VU-seconds", decimal(amount)),
        };
        let sent = |it: &AccountView| it.planned - it.missing;
        let (from, to) = match shapes {
            Some((a, b)) => (described(old, a), described(new, b)),
            None if old.unit != new.unit || differ(old.planned, new.planned, LOAD_WITHIN) => {
                (amount(old, old.planned), amount(new, new.planned))
            }
            None if differ(sent(old), sent(new), 2.0 * LOAD_WITHIN) => {
                (amount(old, sent(old)), amount(new, sent(new)))
            }
            None => return None,
        };
        Some(format!("the load of {} was {from}, and is now {to}", new.workflow))
    });
    let mut texts: Vec<String> = loads.collect();
    // Results before 0.2.0 have no account. With equal latencies, the counts show the load.
    let [from, to] = [before, after].map(|it| it.totals.iterations);
    if [before, after].iter().any(|it| it.account.is_empty())
        && differ(from as f64, to as f64, 0.25)
        && !differ(before.latency_us.mean, after.latency_us.mean, 0.25)
    {
        texts.push(format!("the load was {}, and is now {to}", many(from, "iteration")));
    }
    let [from, to] = [before, after].map(|it| it.after_warmup.as_ref().map(|it| it.warmup_ms));
    let shown = |ms: Option<u64>| ms.map_or("none".to_owned(), length);
    texts.extend(
        (from != to).then(|| format!("the warm-up was {}, and is now {}", shown(from), shown(to))),
    );
    texts.into_iter().map(|text| mismatch(MismatchKind::Load, text)).collect()
}
