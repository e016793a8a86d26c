//! The metrics of a run that a comparison reads.

use std::collections::BTreeMap;

use hyperscale_metrics::Histogram;
use hyperscale_results::{JobResult, Latency, Summary};

use crate::compare::step_names;
use crate::compare::step_names::Renames;

/// Number of equal time slices into which a run is divided.
pub(super) const SLICES: usize = 20;

/// One of two runs to compare.
#[derive(Debug, Clone, Copy)]
pub enum ComparedRun<'a> {
    /// Only its summary is known, as `--out json` writes it.
    Summary(&'a Summary),
    /// Its plan and its metrics over time are known too.
    Result(&'a JobResult),
}

impl<'a> ComparedRun<'a> {
    /// The summary, which both kinds have.
    #[must_use]
    pub const fn summary(self) -> &'a Summary {
        match self {
            Self::Summary(summary) => summary,
            Self::Result(result) => &result.summary,
        }
    }
}

/// A run of the baseline and the new run, prepared for their comparison.
pub(super) struct RunPair<'a> {
    pub(super) originals: [ComparedRun<'a>; 2],
    /// The summaries without their warm-ups, and with the step names that both runs share.
    pub(super) summaries: [Summary; 2],
    pub(super) renames: [Renames; 2],
}

impl<'a> RunPair<'a> {
    pub(super) fn of(before: ComparedRun<'a>, after: ComparedRun<'a>) -> Self {
        let originals = [before, after];
        // A step can have another name in each run: it was renamed, or its URL contains an ID.
        let renames = step_names::common_names(originals.map(ComparedRun::summary));

        let mut summaries = originals.map(|run| without_warmup(run.summary()));
        for (summary, names) in summaries.iter_mut().zip(&renames) {
            step_names::rename_steps(summary, names);
        }
        Self { originals, summaries, renames }
    }

    pub(super) fn latencies(&self) -> [RunLatencies<'_>; 2] {
        [0, 1].map(|side: usize| {
            RunLatencies::of(self.originals[side], &self.summaries[side], &self.renames[side])
        })
    }
}

/// The latencies of each step in one time slice.
pub(crate) type TimeSlice = BTreeMap<String, Histogram>;

/// The latencies of a run, in total and by time slice.
#[derive(Debug)]
pub(crate) struct RunLatencies<'a> {
    pub(crate) summary: &'a Summary,
    pub(crate) steps: BTreeMap<String, &'a Latency>,
    /// Empty for a summary.
    pub(crate) slices: Vec<TimeSlice>,
    /// All slices merged.
    pub(crate) whole: TimeSlice,
}

impl<'a> RunLatencies<'a> {
    /// `summary` is the run's summary without its warm-up, in which steps were renamed by `names`.
    pub(crate) fn of(
        side: ComparedRun<'_>,
        summary: &'a Summary,
        names: &BTreeMap<String, String>,
    ) -> Self {
        let slices = match side {
            ComparedRun::Summary(_) => Vec::new(),
            ComparedRun::Result(result) => time_slices(result, names),
        };

        let mut whole = TimeSlice::new();
        for (name, latency) in slices.iter().flatten() {
            whole.entry(name.clone()).or_default().merge_dense(latency);
        }
        Self { summary, steps: step_latencies(summary), slices, whole }
    }

    #[expect(clippy::cast_precision_loss, reason = "a run's length")]
    pub(crate) fn seconds(&self) -> f64 {
        self.summary.duration_ms.max(1) as f64 / 1e3
    }
}

/// The steps that have latencies, by name. Those that share a name are numbered.
pub(crate) fn step_latencies(summary: &Summary) -> BTreeMap<String, &Latency> {
    let mut seen = BTreeMap::<&str, usize>::new();
    let named = summary.steps.iter().map(|step| {
        let number = seen.entry(&step.name).or_default();
        *number += 1;
        let name = match *number {
            1 => step.name.clone(),
            number => format!("{} ({number})", step.name),
        };
        (name, &step.latency_us)
    });
    named.filter(|(_, latency)| latency.count > 0 && latency.p50 > 0.0).collect()
}

/// A summary with the metrics after its warm-up. What happened only before, such as a login, stays.
pub(crate) fn without_warmup(summary: &Summary) -> Summary {
    fn replace<T: Clone>(all: &mut [T], later: &[T], is_same: impl Fn(&T, &T) -> bool) {
        for item in all {
            if let Some(found) = later.iter().find(|candidate| is_same(candidate, item)) {
                item.clone_from(found);
            }
        }
    }

    let mut run = summary.clone();
    if let Some(after) = &summary.after_warmup {
        run.totals.clone_from(&after.totals);
        replace(&mut run.steps, &after.steps, |a, b| a.name == b.name && a.totals.requests > 0);
        replace(&mut run.checks, &after.checks, |a, b| (&a.step, &a.name) == (&b.step, &b.name));
        replace(&mut run.metrics, &after.metrics, |a, b| (&a.name, &a.tags) == (&b.name, &b.tags));
    }
    run
}

/// Divides the time with requests after the warm-up into equal slices. Each point of the series
/// goes into the slice that contains its middle, and steps are renamed by `names`.
fn time_slices(result: &JobResult, names: &BTreeMap<String, String>) -> Vec<TimeSlice> {
    let warmup_end_ms = result.warmup_end_ms();
    let points = || {
        result
            .series
            .iter()
            .filter(|point| point.at_ms >= warmup_end_ms && point.stats.requests() > 0)
    };
    let start = points().map(|point| point.at_ms).min().unwrap_or_default();
    let end = points().map(|point| point.at_ms.saturating_add(point.length_ms)).max();
    let length = u128::from(end.unwrap_or_default() - start).max(1);

    let mut slices = vec![TimeSlice::new(); SLICES];
    for point in points() {
        let middle = u128::from(point.at_ms - start) + u128::from(point.length_ms / 2);
        let slice = usize::try_from(middle * SLICES as u128 / length).unwrap_or(0).min(SLICES - 1);
        for (step, name, stats) in point.stats.steps_and_parts() {
            let name = result.plan.names().step_or_part(step, name);
            let name = names.get(&name).cloned().unwrap_or(name);
            slices[slice].entry(name).or_default().merge(&stats.latency);
        }
    }
    slices
}
