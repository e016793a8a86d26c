//! Chooses the runs of a baseline that a comparison uses.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_results::Summary;

use crate::compare::measured::{ComparedRun, RunPair};
use crate::compare::uncertainty::Flaw;
use crate::compare::{mismatches, responses};
use crate::statistics::median;

/// One percentage point of errors makes a run as unusual as latencies that differ by about 10 %.
const ERROR_RATE_WEIGHT: f64 = 10.0;

/// The usable runs of a baseline.
pub(super) struct Selection<'a> {
    /// Each usable run, paired with the new run.
    pub(super) pairs: Vec<RunPair<'a>>,
    /// For each other run, a clause that says why it was skipped.
    pub(super) skipped: Vec<String>,
}

impl<'a> Selection<'a> {
    pub(super) fn of(baseline: &[ComparedRun<'a>], after: ComparedRun<'a>) -> Self {
        let mut selection = Self { pairs: Vec::new(), skipped: Vec::new() };
        let mut seen = BTreeSet::new();
        for &run in baseline {
            let summary = run.summary();
            if summary.job == after.summary().job {
                selection.skip(summary, "it is the new run");
            } else if !seen.insert(summary.job) {
                selection.skip(summary, "it is a copy of another run of the baseline");
            } else if let Some(flaw) = Flaw::of(summary) {
                selection.skip(summary, &flaw.in_words("that run"));
            } else {
                selection.pairs.push(RunPair::of(run, after));
            }
        }

        selection.keep_majority();
        selection
    }

    fn skip(&mut self, run: &Summary, reason: &str) {
        self.skipped.push(format!("skipped {}: {reason}", run.job));
    }

    /// Runs that did different work are not samples of the same noise. The majority decides, so
    /// that one broken run in the baseline cannot excuse a new run that is broken in the same way.
    fn keep_majority(&mut self) {
        let differences: Vec<_> = self.pairs.iter().map(first_difference).collect();
        let most_differ = 2 * differences.iter().flatten().count() >= differences.len();

        for (pair, difference) in std::mem::take(&mut self.pairs).into_iter().zip(differences) {
            if difference.is_some() == most_differ {
                self.pairs.push(pair);
            } else {
                let otherwise =
                    "its steps, load, or responses differ from the rest of the baseline";
                self.skip(&pair.summaries[0], difference.as_deref().unwrap_or(otherwise));
            }
        }
    }

    /// The run that is closest to the middle of all runs. It represents the baseline wherever a
    /// single run is needed.
    pub(super) fn typical_run(&self) -> Option<ComparedRun<'a>> {
        let profiles: Vec<_> = self.pairs.iter().map(|pair| profile(&pair.summaries[0])).collect();

        let mut candidates = Vec::new();
        for (pair, own) in self.pairs.iter().zip(&profiles) {
            let mut distance = 0.0;
            for (name, value) in own {
                let middle = median(profiles.iter().filter_map(|other| other.get(name).copied()))?;
                distance += (value - middle).abs();
            }
            candidates.push((pair.originals[0], distance));
        }
        candidates.into_iter().min_by(|(_, a), (_, b)| f64::total_cmp(a, b)).map(|(run, _)| run)
    }
}

fn first_difference(pair: &RunPair<'_>) -> Option<String> {
    let summaries = pair.summaries.each_ref();
    // Capacity searches end at different loads by design.
    if summaries.iter().all(|run| run.capacity.is_some()) {
        return None;
    }

    let mut found = mismatches::different_steps(summaries);
    found.extend(mismatches::different_load(summaries));
    found.extend(
        responses::changed_responses(summaries).into_values().map(|change| change.mismatch),
    );
    found.into_iter().next().map(|mismatch| mismatch.text)
}

/// The metrics by which a run is typical or not, on comparable scales.
fn profile(run: &Summary) -> BTreeMap<String, f64> {
    if let Some(search) = &run.capacity {
        return [("capacity".to_owned(), search.holds.unwrap_or(0.0))].into();
    }

    let mut metrics = BTreeMap::new();
    metrics.insert("error rate".to_owned(), ERROR_RATE_WEIGHT * run.totals.failed_share);
    for step in &run.steps {
        metrics.insert(format!("p50 of {}", step.name), step.latency_us.p50.ln_1p());
        metrics.insert(format!("p95 of {}", step.name), step.latency_us.p95.ln_1p());
    }
    metrics
}
