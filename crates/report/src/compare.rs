//! Comparison of two runs: changes beyond normal run-to-run variation.
//!
//! Both are cut into the same parts of their time. Whatever load does to a target it does to both, so only the
//! differences between equal parts count: their mean is the change, their spread says how sure it is. Equal
//! runs of the same test say how much its figures change by themselves.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_metrics::{Histogram, Unit};
use hyperscale_model::JobId;
use serde::{Deserialize, Serialize};

use crate::terminal::amount;
use crate::{JobResult, count};

/// Parts into which the time of a run is cut; also half of them, and a quarter, where there are few requests.
const PARTS: usize = 20;
/// Fewer differences say nothing.
const PARTS_MIN: usize = 5;
/// Percentiles of fewer requests say little.
const REQUESTS_MIN: u64 = 20;
/// Changes below this matter to nobody, and below the second only if equal runs say how much is usual.
const CHANGE_MIN: f64 = 0.03;
const CHANGE_USUAL: f64 = 0.05;
/// So few runs say little of what is usual.
const RUNS_MIN: usize = 8;
/// The noise of a figure of which nobody can say how it changes by itself.
const NOISE_UNKNOWN: f64 = 9.99;
/// What the generator's own machine adds or saves from run to run.
const SECONDS_MIN: f64 = 1e-4;
/// How far a mean of so many differences strays from zero by chance, in its standard errors: once in two
/// thousand times, since a test has many figures. From five differences on.
const CHANCE: [f64; 16] = [
    8.61, 6.87, 5.96, 5.41, 5.04, 4.78, 4.59, 4.44, 4.32, 4.22, 4.14, 4.07, 4.01, 3.97, 3.92, 3.88,
];

/// How two runs differ.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// The first run.
    pub before: JobId,
    /// The second run.
    pub after: JobId,
    /// The result in a sentence.
    pub headline: String,
    /// Set if something got worse.
    pub is_worse: bool,
    /// What else differs between the runs.
    pub conditions: Vec<String>,
    /// All figures, the largest real change first.
    pub changes: Vec<Change>,
}

/// How a figure changed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Change {
    /// The figure, such as `p95 of shop/pay`.
    pub name: String,
    /// Its unit.
    pub unit: Unit,
    /// Its value in the first run.
    pub before: f64,
    /// Its value in the second.
    pub after: f64,
    /// The part by which it may change without a reason.
    pub noise: f64,
    /// Set if it changed by more than that.
    pub is_real: bool,
    /// Set if the change is for the worse.
    pub is_worse: bool,
}

/// What was counted in a part of a run's time.
#[derive(Debug, Default)]
struct Part {
    requests: u64,
    failed: u64,
    steps: BTreeMap<String, Histogram>,
}

/// A run, whole and in parts.
#[derive(Debug)]
struct Measured {
    whole: Part,
    /// Its time in parts, from fine to coarse.
    cuts: [Vec<Part>; 3],
    seconds: f64,
}

impl Part {
    fn join(parts: &[Self]) -> Self {
        let mut joined = Self::default();
        for Self { requests, failed, steps } in parts {
            joined.requests += requests;
            joined.failed += failed;
            for (name, latency) in steps {
                joined.steps.entry(name.clone()).or_default().merge_dense(latency);
            }
        }
        joined
    }
}

impl Measured {
    fn of(result: &JobResult) -> Self {
        let end = result.series.iter().map(|point| point.at_ms + point.length_ms).max();
        let start = result.series.iter().find(|point| point.figures.requests() > 0);
        let start = start.map_or(0, |point| point.at_ms);
        let length = end.unwrap_or_default().saturating_sub(start).max(1);
        let (mut whole, mut parts) = (Part::default(), Vec::new());
        parts.resize_with(PARTS, Part::default);
        for point in result.series.iter().filter(|point| point.at_ms >= start) {
            let middle = point.at_ms + point.length_ms / 2 - start;
            let part = usize::try_from(middle * PARTS as u64 / length).unwrap_or(0).min(PARTS - 1);
            for (step, name, figures) in point.figures.steps_and_parts() {
                let name = result.plan.names().step_or_part(step, name);
                for into in [&mut whole, &mut parts[part]] {
                    into.requests += figures.outcomes.total();
                    into.failed += figures.outcomes.failed();
                    into.steps.entry(name.clone()).or_default().merge(&figures.latency);
                }
            }
        }
        #[expect(clippy::cast_precision_loss, reason = "a run's length")]
        let seconds = length as f64 / 1e3;
        let halves: Vec<Part> = parts.chunks(2).map(Part::join).collect();
        let quarters = halves.chunks(2).map(Part::join).collect();
        Self { whole, cuts: [parts, halves, quarters], seconds }
    }
}

/// Compares two runs. `equal` are earlier runs of the test, which say how much its figures change by
/// themselves.
#[must_use]
pub fn compare(before: &JobResult, after: &JobResult, equal: &[&JobResult]) -> Comparison {
    let equal: Vec<Measured> = equal.iter().map(|result| Measured::of(result)).collect();
    let runs = (Measured::of(before), Measured::of(after));
    let mut changes: Vec<Change> = Vec::new();
    for step in runs.0.whole.steps.keys().filter(|step| runs.1.whole.steps.contains_key(*step)) {
        for percent in [50.0, 95.0, 99.0] {
            let latency = |part: &Part| {
                let latency = part.steps.get(step).filter(|all| all.len() >= REQUESTS_MIN)?;
                Some(latency.percentile(percent).as_secs_f64()).filter(|value| *value > 0.0)
            };
            let name = format!("p{percent} of {step}");
            changes.extend(change(name, &runs, &equal, latency));
        }
    }
    changes.extend(failures(&runs));
    let size = |change: &Change| match change.is_real {
        true => (change.after / change.before.max(1e-9)).ln().abs(),
        false => 0.0,
    };
    changes.sort_by(|a, b| size(b).total_cmp(&size(a)));
    let limited = [before, after].iter().any(|result| result.summary.generator.limited);
    let worst = changes.iter().find(|change| change.is_real && change.is_worse);
    let headline = match (worst, changes.iter().find(|change| change.is_real)) {
        _ if !changes.iter().any(|change| change.unit == Unit::SECONDS) => {
            "NOT COMPARABLE: the runs have no step in common with enough requests".to_owned()
        }
        _ if limited => {
            "NOT CONCLUSIVE: the load generator was the bottleneck in one of the runs".to_owned()
        }
        (Some(worst), _) => format!("WORSE: {}", worst.in_words()),
        (None, Some(best)) => format!("BETTER: {}", best.in_words()),
        _ if !changes.iter().any(Change::is_judged) => {
            "NOT CONCLUSIVE: there are too few requests to compare latencies".to_owned()
        }
        (None, None) => "NO CHANGE: all changes are within normal run-to-run variation".to_owned(),
    };
    let is_worse = worst.is_some() && !limited;
    Comparison {
        before: before.summary.job,
        after: after.summary.job,
        headline,
        is_worse,
        conditions: conditions(before, after, &runs),
        changes,
    }
}

/// A latency in both runs.
#[expect(clippy::cast_precision_loss, reason = "there are few parts and runs")]
fn change(
    name: String,
    (before, after): &(Measured, Measured),
    equal: &[Measured],
    value: impl Fn(&Part) -> Option<f64>,
) -> Option<Change> {
    let (from, to) = (value(&before.whole)?, value(&after.whole)?);
    let cuts = before.cuts.iter().zip(&after.cuts).map(|(before, after)| -> Vec<f64> {
        let both = before.iter().zip(after);
        both.filter_map(|(a, b)| Some((value(b)? / value(a)?).ln())).collect()
    });
    let differences = cuts.max_by_key(Vec::len).unwrap_or_default();
    let (mean, spread) = mean_and_spread(&differences);
    let chance = differences.len().checked_sub(PARTS_MIN).and_then(|more| CHANCE.get(more));
    let by_chance = chance.map(|chance| chance * spread / (differences.len() as f64).sqrt());
    let usual: Vec<f64> = equal.iter().filter_map(|run| value(&run.whole)).collect();
    let usual = usual_change(&usual);
    let change = (to / from).ln();
    // The parts must say it together, and the whole run by more than is usual.
    let is_sure = by_chance.is_some_and(|by_chance| mean.abs() > by_chance && change * mean > 0.0);
    let is_real = is_sure && change.abs() > usual && (to - from).abs() > SECONDS_MIN;
    let noise = by_chance.map_or(f64::INFINITY, |by_chance| by_chance.max(usual));
    Some(Change {
        name,
        unit: Unit::SECONDS,
        before: from,
        after: to,
        noise: noise.exp_m1().min(NOISE_UNKNOWN),
        is_real,
        is_worse: to > from,
    })
}

/// By how much a figure changes by itself, from its values in runs of a test in their order; as a logarithm, so that it
/// is the same in both directions.
///
/// What counts is the typical step from one run to the next. Runs that a regression has made slower are among them: it
/// is one large step, which must not make the regression usual.
#[must_use]
pub fn usual_change(values: &[f64]) -> f64 {
    let mut steps: Vec<f64> =
        values.windows(2).map(|pair| (pair[1] / pair[0]).ln().abs()).collect();
    steps.sort_by(f64::total_cmp);
    let least = if values.len() < RUNS_MIN { CHANGE_USUAL } else { CHANGE_MIN };
    match steps.len() {
        0..2 => least,
        // The smaller one of two. Three times the standard deviation, and a half for what few values leave open.
        n => (4.5 * steps[(n - 1) / 2]).max(least),
    }
}

#[expect(clippy::cast_precision_loss, reason = "there are few values")]
fn mean_and_spread(values: &[f64]) -> (f64, f64) {
    let n = values.len().max(1) as f64;
    let mean = values.iter().sum::<f64>() / n;
    let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
    (mean, (squares / (n - 1.0).max(1.0)).sqrt())
}

/// The share of failed requests: a change is real if that many more would hardly fail by chance.
#[expect(clippy::cast_precision_loss, reason = "shares")]
fn failures((before, after): &(Measured, Measured)) -> Option<Change> {
    let share = |run: &Measured| {
        let Part { requests, failed, .. } = run.whole;
        (requests > 0).then(|| (failed as f64 / requests as f64, 1.0 / requests as f64))
    };
    let ((from, a), (to, b)) = (share(before)?, share(after)?);
    let both = (from + to) / 2.0;
    let noise = 4.0 * (both * (1.0 - both) * (a + b)).sqrt() + 0.001;
    Some(Change {
        name: "share of failed requests".to_owned(),
        unit: Unit::SHARE,
        before: from,
        after: to,
        noise,
        is_real: (to - from).abs() > noise,
        is_worse: to > from,
    })
}

fn conditions(before: &JobResult, after: &JobResult, (a, b): &(Measured, Measured)) -> Vec<String> {
    let cores = |result: &JobResult| -> u32 {
        result.summary.datacenters.iter().map(|place| place.cores).sum()
    };
    let mut differ = Vec::new();
    let (old, new) = (&before.plan, &after.plan);
    // Results of format 1 have no datacenters, and the settings that were the defaults then.
    let is_converted = [before, after].iter().any(|run| run.summary.datacenters.is_empty());
    let has_same_settings = match is_converted {
        true => old.source == new.source,
        false => old.net == new.net && old.protocols == new.protocols,
    };
    let is_same = old.workflows == new.workflows && has_same_settings;
    if !is_same {
        differ.push("the tests differ".to_owned());
    }
    let (first, second) = (&before.summary.labels, &after.summary.labels);
    let names: BTreeSet<&String> = first.keys().chain(second.keys()).collect();
    for name in names.into_iter().filter(|name| first.get(*name) != second.get(*name)) {
        let value = |labels: &BTreeMap<String, String>| {
            labels.get(name).map_or_else(|| "none".to_owned(), Clone::clone)
        };
        differ.push(format!("{name}: {} and {}", value(first), value(second)));
    }
    if !is_converted && cores(before) != cores(after) {
        differ.push(format!("cores: {} and {}", cores(before), cores(after)));
    }
    if (a.seconds / b.seconds).ln().abs() > 0.05 {
        differ.push(format!("duration: {:.0} s and {:.0} s", a.seconds, b.seconds));
    }
    if (a.whole.requests.max(1) as f64 / b.whole.requests.max(1) as f64).ln().abs() > 0.05 {
        let (a, b) = (count(a.whole.requests), count(b.whole.requests));
        differ.push(format!("requests: {a} and {b}"));
    }
    for (result, which) in [(before, "first"), (after, "second")] {
        if result.summary.partial {
            differ.push(format!("the result of the {which} run is partial"));
        }
    }
    differ
}

impl Change {
    /// Whether there are enough requests to say something of a latency.
    fn is_judged(&self) -> bool {
        self.unit == Unit::SECONDS && self.noise < NOISE_UNKNOWN
    }

    /// What changed, from what to what, and by how much.
    #[must_use]
    pub fn in_words(&self) -> String {
        let Self { name, unit, before, after, .. } = self;
        let verb = if after > before { "rose" } else { "fell" };
        let (from, to) = (amount(*before, unit), amount(*after, unit));
        format!("{name} {verb} from {from} to {to}{}", self.ratio())
    }

    fn ratio(&self) -> String {
        if self.unit == Unit::SHARE || self.before <= 0.0 {
            return String::new();
        }
        format!(" ({:+.0} %)", 100.0 * (self.after / self.before - 1.0))
    }
}

impl Comparison {
    /// The headline without its verdict.
    #[must_use]
    pub fn reason(&self) -> &str {
        self.headline.split_once(": ").map_or(&self.headline, |(_, reason)| reason)
    }

    /// The comparison for a terminal.
    #[must_use]
    pub fn in_words(&self) -> String {
        let mut text = format!("{}\n", self.headline);
        for condition in &self.conditions {
            text.push_str(&format!(" ! {condition}\n"));
        }
        for change in self.changes.iter().filter(|change| change.is_real).take(12) {
            let sign = if change.is_worse { "✗" } else { "✓" };
            text.push_str(&format!(" {sign} {}\n", change.in_words()));
        }
        let same = self.changes.iter().filter(|change| !change.is_real).count();
        text.push_str(&format!(" {same} of {} metrics did not change\n", self.changes.len()));
        text
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::{Figures, SparseHistogram, StepFigures, StepIndex};
    use hyperscale_model::{Outcome, SplitMix};

    use super::*;
    use crate::{SeriesPoint, sample};

    /// A run of 40 s with two steps. `slow` is by how much the second one is slower; a run as a whole is up to
    /// 1.5 % faster or slower, as on real machines.
    fn run(random: &mut SplitMix, slow: f64) -> JobResult {
        let mut result = sample::result();
        result.summary.partial = false;
        let mood = 1.0 + (random.unit() - 0.5) * 0.03;
        let point = |second: u64, random: &mut SplitMix| {
            let busy = 1.0 + second as f64 / 40.0;
            let mut step = |slow: f64| {
                let mut latency = Histogram::new();
                let mut figures = StepFigures::<SparseHistogram>::default();
                for _ in 0..200 {
                    let tail = if random.below(20) == 0 { 3.0 } else { 1.0 };
                    let ms = 8.0 * busy * mood * slow * tail * (0.8 + 0.4 * random.unit());
                    latency.record(std::time::Duration::from_secs_f64(ms / 1e3));
                    figures.outcomes[Outcome::Ok] += 1;
                }
                StepFigures { latency: latency.to_sparse(), ..figures }
            };
            let steps = vec![(StepIndex(0), step(1.0)), (StepIndex(1), step(slow))];
            let figures = Figures { steps, ..Figures::default() };
            SeriesPoint {
                at_ms: second * 1_000,
                length_ms: 1_000,
                vus: 5,
                busiest_core: 100,
                figures,
            }
        };
        result.series = (0..40).map(|second| point(second, random)).collect();
        result
    }

    #[test]
    fn equal_runs_are_called_equal_and_a_tenth_is_found() {
        let mut random = SplitMix::new(11);
        let pairs = |random: &mut SplitMix, slow: f64, n: usize| {
            let found = (0..n).filter(|_| {
                let (before, after) = (run(random, 1.0), run(random, slow));
                compare(&before, &after, &[]).changes.iter().any(|change| change.is_real)
            });
            found.count()
        };

        assert!(pairs(&mut random, 1.0, 40) <= 2, "equal runs differ");
        assert!(pairs(&mut random, 1.1, 20) >= 18, "a change of a tenth is missed");
    }

    #[test]
    fn a_regression_never_becomes_usual() {
        let values = |runs: &[f64]| -> Vec<f64> {
            runs.iter().enumerate().map(|(n, ms)| ms * (1.0 + 0.01 * (n % 3) as f64)).collect()
        };
        let good_then_bad = |good: usize, bad: usize| {
            let runs = [vec![12.0; good], vec![100.0; bad]].concat();
            usual_change(&values(&runs))
        };

        for (good, bad) in [(1, 2), (1, 7), (8, 1), (8, 3), (2, 2)] {
            assert!(good_then_bad(good, bad) < 0.2, "{good} good and {bad} bad runs");
        }
        // A test that really is that restless.
        assert!(usual_change(&[10.0, 20.0, 9.0, 22.0, 11.0, 19.0]) > 1.0);
    }

    #[test]
    fn few_requests_show_a_large_change_and_too_few_none() {
        let mut random = SplitMix::new(3);
        // Each second has five requests of each step.
        let short = |slow: f64, seconds: usize, random: &mut SplitMix| {
            let mut result = run(random, slow);
            for point in &mut result.series {
                for (_, step) in &mut point.figures.steps {
                    let mut latency = Histogram::new();
                    for _ in 0..5 {
                        let ms = 8.0 * slow * (0.8 + 0.4 * random.unit());
                        latency.record(std::time::Duration::from_secs_f64(ms / 1e3));
                    }
                    step.latency = latency.to_sparse();
                }
            }
            result.series.truncate(seconds);
            result
        };

        let (before, after) = (short(1.0, 40, &mut random), short(8.0, 40, &mut random));
        let comparison = compare(&before, &after, &[]);
        assert!(comparison.is_worse, "{comparison:?}");

        let (before, after) = (short(1.0, 6, &mut random), short(8.0, 6, &mut random));
        let comparison = compare(&before, &after, &[]);
        assert!(comparison.headline.contains("too few requests"), "{comparison:?}");
    }

    #[test]
    fn what_got_worse_is_said_first() {
        let mut random = SplitMix::new(5);
        let (before, mut after) = (run(&mut random, 1.0), run(&mut random, 1.5));

        let comparison = compare(&before, &after, &[]);
        after.summary.generator.limited = true;
        let doubtful = compare(&before, &after, &[]);

        assert!(comparison.is_worse, "{comparison:?}");
        let headline = &comparison.headline;
        assert!(headline.starts_with("WORSE: p") && headline.contains(" of browse/pay rose from "));
        assert!(!doubtful.is_worse && doubtful.headline.starts_with("NOT CONCLUSIVE"));
    }
}
