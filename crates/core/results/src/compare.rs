//! Comparison of two runs: changes beyond a tolerance that chance does not explain.
//!
//! Each metric has changed, has not, or is uncertain. The whole comparison is inconclusive if a run
//! is unsound, if all medians are uncertain or one with enough requests is, if a metric is suspect,
//! or if the runs did not do the same.

mod capacity;
mod measured;
mod metrics;
mod mismatches;
mod noise;
mod outliers;
mod percentiles;

mod shares;
#[cfg(test)]
mod tests;
mod tolerance;

use std::collections::{BTreeMap, BTreeSet};

pub use crate::{Change, Comparison, MismatchKind};
use crate::{IDLE_SHOWN_MS, Summary, count, short_percent};
use hyperscale_model::Verdict;

use self::measured::RunLatencies;
pub use self::measured::Side;
use self::noise::{Percentile, REQUESTS_MIN};
use self::percentiles::{PercentileResult, latencies};
pub use self::tolerance::{Tolerance, usual_change};
use self::tolerance::{USUAL_MAX, USUAL_MIN};

/// Reason why a comparison is inconclusive.
enum Uncertainty<'a> {
    Run { which: &'static str, flaw: Flaw<'a> },
    NoCommonStep,
    FewRequests,
    Unanswered(&'a str),
    Noise { change: &'a Change, tolerance: f64 },
    Suspect(&'a Change),
}

/// Reason why the latencies of a run say nothing about its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw<'a> {
    /// It has this status instead of `completed`.
    Incomplete(&'a str),
    /// The test did not run as planned.
    Inconclusive,
    /// The generator was the bottleneck.
    Limited,
    /// No request succeeded.
    OnlyFailures,
    /// More than 1 % of the requests got no response, so their times are only lower bounds.
    Unanswered,
}

impl<'a> Flaw<'a> {
    /// The first flaw of a run, if any.
    #[must_use]
    pub fn of(summary: &'a Summary) -> Option<Self> {
        // A run that is inconclusive only because of its own comparison is sound; otherwise no file
        // could replace a bad baseline.
        let is_inconclusive = match &summary.inconclusive {
            Some(reason) => summary.not_compared.as_ref() != Some(reason),
            None => summary.verdict == Verdict::Inconclusive,
        };
        let flaws = [
            (summary.status != "completed", Self::Incomplete(&summary.status)),
            (is_inconclusive, Self::Inconclusive),
            (summary.generator.limited, Self::Limited),
            (summary.totals.has_only_failures(), Self::OnlyFailures),
            (summary.totals.unanswered * 100 > summary.totals.requests, Self::Unanswered),
        ];
        flaws.into_iter().find_map(|(applies, flaw)| applies.then_some(flaw))
    }

    /// A clause about `run`, such as "the first run".
    #[must_use]
    pub fn in_words(self, run: &str) -> String {
        match self {
            Self::Incomplete(status) => format!("{run} ended as {}", status.replace('_', " ")),
            Self::Inconclusive => format!("{run} is inconclusive"),
            Self::Limited => format!("the load generator was the bottleneck in {run}"),
            Self::Unanswered => format!("requests of {run} went unanswered"),
            Self::OnlyFailures => format!("all requests of {run} failed"),
        }
    }
}

impl Uncertainty<'_> {
    fn in_words(&self) -> String {
        match self {
            Self::Run { which, flaw } => flaw.in_words(which),
            Self::NoCommonStep => "the runs have no step in common".to_owned(),
            Self::Unanswered(step) => format!("no request of {step} ended in the second run"),
            Self::FewRequests => format!(
                "there are too few requests to compare latencies; a step needs {REQUESTS_MIN} in each run"
            ),
            Self::Noise { change, tolerance } => format!(
                "the noise of {} is {}, above the tolerance of {}; run the test longer, or raise \
                 --tolerance",
                change.name,
                short_percent(change.noise),
                short_percent(*tolerance)
            ),
            Self::Suspect(change) => {
                format!("{}, which may be chance; run the test longer", change.in_words())
            }
        }
    }
}

/// Compares two runs. The default tolerance follows the noise within the runs and among `equal`,
/// which are earlier runs of the test, oldest first.
#[must_use]
pub fn compare(
    before: Side<'_>,
    after: Side<'_>,
    tolerance: Option<Tolerance>,
    equal: &[&Summary],
) -> Comparison {
    if let Some(searches) = capacity::compare([before, after].map(Side::summary), tolerance) {
        return searches;
    }
    let names = mismatches::common_names([before, after].map(Side::summary));
    let measured = [(before, 0), (after, 1)].map(|(run, side)| {
        let mut summary = measured::without_warmup(run.summary());
        mismatches::rename(&mut summary, &names[side]);
        summary
    });
    let summaries = measured.each_ref();
    let runs = [(before, 0), (after, 1)]
        .map(|(run, side)| RunLatencies::of(run, summaries[side], &names[side]));
    let equal: Vec<_> = equal.iter().map(|it| measured::without_warmup(it)).collect();
    let latencies = latencies(&runs, tolerance, &equal.iter().collect::<Vec<_>>());
    let medians = || latencies.iter().filter(|judged| judged.percentile == Percentile::P50);
    let least = tolerance.map_or(USUAL_MIN, Tolerance::share);
    let bounds = (least, tolerance.map_or(USUAL_MAX, Tolerance::share));
    let tolerance = medians().map(|judged| judged.tolerance).fold(least, f64::max);

    let mut changes: Vec<Change> = latencies.iter().map(|it| it.change.clone()).collect();
    let mut mismatches = mismatches::other_steps(summaries);
    changes.extend(shares::failures(summaries));
    changes.extend(outliers::unanswered(&runs));
    if !changes.iter().any(|it| it.is_real && it.is_worse) {
        changes.extend(outliers::slow(&runs, tolerance));
    }
    // Iterations with other steps take another time.
    if mismatches.is_empty() {
        changes.extend(metrics::iterations(&runs, (tolerance, bounds.1)));
    }
    let (custom, lacking) = metrics::custom(&runs, bounds);
    changes.extend(custom);
    mismatches.extend(lacking.into_iter().chain(mismatches::other_mix(summaries)));
    mismatches.extend(mismatches::other_load(summaries));
    let size = |change: &Change| match change.is_real {
        true => (change.after.abs().max(1e-9) / change.before.abs().max(1e-9)).ln().abs(),
        false => 0.0,
    };
    changes.sort_by(|a, b| size(b).total_cmp(&size(a)));

    let is_worse = changes.iter().any(|change| change.is_real && change.is_worse);
    let suspect = changes.iter().find(|it| it.is_suspect && !is_worse).map(Uncertainty::Suspect);
    let doubt =
        doubt([before, after].map(Side::summary), &runs, &medians().collect::<Vec<_>>(), is_worse);
    let doubt = doubt.or(suspect).map(|it| it.in_words());
    let renamed = names.iter().flat_map(|it| it.iter().take(3));
    let renamed = renamed.map(|(old, new)| format!("{old} is compared as {new}"));
    let mut comparison = Comparison {
        before: before.summary().job,
        after: after.summary().job,
        headline: String::new(),
        is_worse: is_worse && doubt.is_none(),
        inconclusive: doubt,
        tolerance,
        conditions: renamed.chain(conditions(before, after, &runs)).collect(),
        changes,
        mismatches,
    };
    conclude(&mut comparison);
    comparison
}

/// Accepts that the runs differ in these ways. What they have in common then decides.
pub fn accept(comparison: &mut Comparison, kinds: &[MismatchKind]) {
    if !comparison.mismatches.iter().any(|it| kinds.contains(&it.kind)) {
        return;
    }
    if comparison.inconclusive == open_mismatch(comparison) {
        comparison.inconclusive = None;
    }
    comparison.mismatches.iter_mut().for_each(|it| it.is_accepted |= kinds.contains(&it.kind));
    conclude(comparison);
}

fn open_mismatch(comparison: &Comparison) -> Option<String> {
    let open = || comparison.mismatches.iter().filter(|it| !it.is_accepted);
    let mut kinds: Vec<&str> = open().map(|it| it.kind.as_str()).collect();
    kinds.dedup();
    let texts: Vec<&str> = open().take(2).map(|it| it.text.as_str()).collect();
    let (texts, kinds) = (texts.join(", and "), kinds.join(","));
    open().next().map(|_| format!("{texts}; if that is intended, add --accept {kinds}"))
}

/// Sets the headline, and lets a mismatch decide if nothing else does.
fn conclude(comparison: &mut Comparison) {
    if !comparison.is_worse && comparison.inconclusive.is_none() {
        comparison.inconclusive = open_mismatch(comparison);
    }
    let Comparison { changes, inconclusive, mismatches, .. } = &*comparison;
    let worst = changes.iter().find(|change| change.is_real && change.is_worse);
    let is_apart = |doubt: &String| {
        *doubt == Uncertainty::NoCommonStep.in_words() || *inconclusive == open_mismatch(comparison)
    };
    let accepted = if mismatches.is_empty() { "" } else { ", apart from accepted differences" };
    comparison.headline = match (inconclusive, worst, changes.iter().find(|change| change.is_real))
    {
        (Some(doubt), ..) if is_apart(doubt) => format!("NOT COMPARABLE: {doubt}"),
        (Some(doubt), ..) => format!("NOT CONCLUSIVE: {doubt}"),
        (None, Some(worst), _) => format!("WORSE: {}", worst.in_words()),
        (None, None, Some(best)) => format!("BETTER: {}{accepted}", best.in_words()),
        (None, None, None) => match changes.iter().filter(|change| change.is_uncertain).count() {
            0 => format!("NO CHANGE: all metrics are within the tolerance{accepted}"),
            uncertain => format!(
                "NO CHANGE: {} of {} metrics are within the tolerance{accepted}, and {uncertain} cannot be judged",
                changes.len() - uncertain,
                changes.len()
            ),
        },
    };
}

fn doubt<'a>(
    whole: [&'a Summary; 2],
    runs: &[RunLatencies<'a>; 2],
    medians: &[&'a PercentileResult],
    is_worse: bool,
) -> Option<Uncertainty<'a>> {
    let [first, second] = whole.map(Flaw::of);
    // Failures in the second run count as a regression, not as a flaw.
    let second =
        second.filter(|flaw| !(is_worse && matches!(flaw, Flaw::OnlyFailures | Flaw::Unanswered)));
    let flaws = [("the first run", first), ("the second run", second)];
    let flawed =
        flaws.into_iter().find_map(|(which, flaw)| Some(Uncertainty::Run { which, flaw: flaw? }));
    if flawed.is_some() || is_worse {
        return flawed;
    }
    // A step without any response may be slower than anything that was measured.
    let mut steps =
        runs[1].summary.steps.iter().filter(|step| runs[0].steps.contains_key(&step.name));
    if let Some(step) = steps.find(|step| step.totals.requests > 0 && step.latency_us.count == 0) {
        return Some(Uncertainty::Unanswered(&step.name));
    }
    // A step that runs rarely, such as a login, must not make each comparison of its test
    // inconclusive.
    let mut frequent = medians.iter().filter(|median| median.has_enough_requests);
    match frequent.find(|median| median.change.is_uncertain) {
        Some(PercentileResult { change, tolerance, .. }) => {
            Some(Uncertainty::Noise { change, tolerance: *tolerance })
        }
        None if medians.is_empty() => Some(Uncertainty::NoCommonStep),
        None => medians
            .iter()
            .all(|median| median.change.is_uncertain)
            .then_some(Uncertainty::FewRequests),
    }
}

/// Summaries have no plans, so they are matched by name.
fn is_same_test(before: Side<'_>, after: Side<'_>) -> bool {
    let (Side::Result(before), Side::Result(after)) = (before, after) else {
        return before.summary().name == after.summary().name;
    };
    // Results of earlier releases still have their credentials.
    let old = before.plan.without_credentials();
    let new = after.plan.without_credentials();
    // Another release compiles the same file with other defaults.
    let is_same_file =
        before.written_by != after.written_by && old.source.is_some() && old.source == new.source;
    let has_same_settings = old.net == new.net && old.protocols == new.protocols;
    old.workflows == new.workflows && (is_same_file || has_same_settings)
}

#[expect(clippy::cast_precision_loss, reason = "a ratio")]
fn conditions(before: Side<'_>, after: Side<'_>, [a, b]: &[RunLatencies<'_>; 2]) -> Vec<String> {
    let mut differ = Vec::new();
    if !is_same_test(before, after) {
        differ.push(match (&a.summary.name, &b.summary.name) {
            (first, second) if first == second => "the tests differ".to_owned(),
            (first, second) => format!("the tests differ: {first} and {second}"),
        });
    }
    let (first, second) = (&a.summary.labels, &b.summary.labels);
    let names: BTreeSet<&String> = first.keys().chain(second.keys()).collect();
    for name in names.into_iter().filter(|name| first.get(*name) != second.get(*name)) {
        let value = |labels: &BTreeMap<String, String>| {
            labels.get(name).map_or_else(|| "none".to_owned(), Clone::clone)
        };
        differ.push(format!("{name}: {} and {}", value(first), value(second)));
    }
    let cores = [a, b].map(|run| -> u64 {
        run.summary.datacenters.iter().map(|datacenter| u64::from(datacenter.cores)).sum()
    });
    // Without datacenters, the number is unknown.
    if cores[0] != cores[1] && !cores.contains(&0) {
        differ.push(format!("cores: {} and {}", cores[0], cores[1]));
    }
    if (a.seconds() / b.seconds()).ln().abs() > 0.05 {
        differ.push(format!("duration: {:.0} s and {:.0} s", a.seconds(), b.seconds()));
    }
    let requests = [a, b].map(|run| run.summary.totals.requests);
    if (requests[0].max(1) as f64 / requests[1].max(1) as f64).ln().abs() > 0.05 {
        differ.push(format!("requests: {} and {}", count(requests[0]), count(requests[1])));
    }
    for (run, which) in [(a, "first"), (b, "second")] {
        let idle = run.summary.waited_ms.saturating_add(run.summary.paused_ms);
        if idle >= IDLE_SHOWN_MS {
            differ.push(format!("the {which} run waited or was paused for {} s", idle / 1_000));
        }
        if run.summary.partial {
            differ.push(format!("the result of the {which} run is partial"));
        }
    }
    if a.summary.verdict == Verdict::Broken {
        differ.push("the first run failed".to_owned());
    }
    differ
}
