//! The reasons for which the metrics of two runs allow no conclusion.

use hyperscale_model::Verdict;
use hyperscale_results::{Change, RunStatus, Summary, Totals, short_percent};
use hyperscale_wording::change_text;

use crate::compare::measured::RunLatencies;
use crate::compare::noise::REQUESTS_MIN;
use crate::compare::percentiles::PercentileResult;

/// Ends the reason for a suspect change.
const SUSPECT_ADVICE: &str = "which may be chance; run the test longer";

/// Reason why a comparison is inconclusive.
pub(super) enum Uncertainty<'a> {
    /// One of the runs says nothing about its target.
    Run {
        which: &'static str,
        flaw: Flaw,
    },
    NoCommonStep,
    FewRequests,
    /// The step with this name got no response in the second run.
    Unanswered(&'a str),
    /// A median is too noisy, although it has enough requests.
    Noise {
        change: &'a Change,
        tolerance: f64,
    },
    /// A metric got worse, but not by enough to rule out chance.
    Suspect(&'a Change),
}

/// Reason why the latencies of a run say nothing about its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    /// It has this status instead of `completed`.
    Incomplete(RunStatus),
    /// The test did not run as planned.
    Inconclusive,
    /// The generator was the bottleneck.
    Limited,
    /// No request succeeded.
    OnlyFailures,
    /// More than 1 % of the requests got no response, so their times are only lower bounds.
    Unanswered,
}

impl Flaw {
    /// The first flaw of a run, if any.
    #[must_use]
    pub fn of(summary: &Summary) -> Option<Self> {
        // A run that is inconclusive only because of its own comparison is sound; otherwise no file
        // could replace a bad baseline.
        let is_inconclusive = !summary.is_inconclusive_by_baseline()
            && (summary.inconclusive.is_some() || summary.verdict == Verdict::Inconclusive);

        let flaws = [
            (summary.status != RunStatus::Completed, Self::Incomplete(summary.status)),
            (is_inconclusive, Self::Inconclusive),
            (summary.generator.limited, Self::Limited),
        ];
        let of_run = flaws.into_iter().find_map(|(applies, flaw)| applies.then_some(flaw));
        of_run.or_else(|| Self::of_requests(&summary.totals))
    }

    pub(super) fn of_requests(totals: &Totals) -> Option<Self> {
        if totals.has_only_failures() {
            return Some(Self::OnlyFailures);
        }
        (totals.unanswered * 100 > totals.requests).then_some(Self::Unanswered)
    }

    /// A clause about `run`, such as "the first run".
    #[must_use]
    pub fn in_words(self, run: &str) -> String {
        match self {
            Self::Incomplete(status) => {
                format!("{run} ended as {}", status.as_str().replace('_', " "))
            }
            Self::Inconclusive => format!("{run} is inconclusive"),
            Self::Limited => format!("the load generator was the bottleneck in {run}"),
            Self::Unanswered => format!("requests of {run} went unanswered"),
            Self::OnlyFailures => format!("all requests of {run} failed"),
        }
    }
}

impl<'a> Uncertainty<'a> {
    /// The first reason that applies. `originals` are the summaries including their warm-ups.
    pub(super) fn find(
        originals: [&'a Summary; 2],
        runs: &[RunLatencies<'a>; 2],
        medians: &[&'a PercentileResult],
        changes: &'a [Change],
    ) -> Option<Self> {
        let has_regression = changes.iter().any(Change::is_regression);
        // Flaws come first, because they put even a regression in doubt.
        match originals.map(Flaw::of) {
            [Some(flaw), _] => return Some(Self::Run { which: "the first run", flaw }),
            // Failures in the second run count as a regression, not as a flaw.
            [None, Some(Flaw::OnlyFailures | Flaw::Unanswered)] if has_regression => {}
            [None, Some(flaw)] => return Some(Self::Run { which: "the second run", flaw }),
            [None, None] => {}
        }

        // One regression decides, however uncertain the other metrics are.
        if has_regression {
            return None;
        }
        Self::of_metrics(runs, medians, changes)
    }

    /// The reason why the metrics of two sound runs without a regression do not rule one out.
    pub(super) fn of_metrics(
        [before, after]: &[RunLatencies<'a>; 2],
        medians: &[&'a PercentileResult],
        changes: &'a [Change],
    ) -> Option<Self> {
        // A step without any response may be slower than anything that was measured.
        for step in &after.summary.steps {
            // `before.steps` has only the steps with measured latencies.
            let has_no_response = step.totals.requests > 0 && step.latency_us.count == 0;
            if has_no_response && before.steps.contains_key(&step.name) {
                return Some(Self::Unanswered(&step.name));
            }
        }

        let suspect = || changes.iter().find(|change| change.is_suspect).map(Self::Suspect);
        match Self::of_medians(medians).or_else(suspect)? {
            Self::Suspect(first) => Some(Self::Suspect(largest_suspect(changes, first))),
            Self::Noise { change, tolerance } => {
                let largest = largest_suspect(changes, change);
                Some(if largest.is_suspect {
                    Self::Suspect(largest)
                } else {
                    Self::Noise { change, tolerance }
                })
            }
            other => Some(other),
        }
    }

    fn of_medians(medians: &[&'a PercentileResult]) -> Option<Self> {
        if medians.is_empty() {
            return Some(Self::NoCommonStep);
        }

        // A step that runs rarely, such as a login, must not make each comparison of its test
        // inconclusive.
        let mut frequent = medians.iter().filter(|median| median.has_enough_requests);
        if let Some(noisy) = frequent.find(|median| median.change.is_uncertain) {
            if noisy.change.is_suspect {
                return Some(Self::Suspect(&noisy.change));
            }
            return Some(Self::Noise { change: &noisy.change, tolerance: noisy.tolerance });
        }
        medians.iter().all(|median| median.change.is_uncertain).then_some(Self::FewRequests)
    }

    /// The reason in a comparison of two builds, which are not two runs.
    pub(super) fn about_builds(&self) -> String {
        match self {
            Self::NoCommonStep => "no step has succeeded in both builds".to_owned(),
            Self::Unanswered(step) => format!("no request of {step} ended in the new build"),
            Self::FewRequests => format!(
                "there are too few requests to compare latencies; a step needs {REQUESTS_MIN} for each build"
            ),
            Self::Run { .. } | Self::Noise { .. } | Self::Suspect(_) => self.in_words(),
        }
    }

    pub(super) fn in_words(&self) -> String {
        match self {
            Self::Run { which, flaw } => flaw.in_words(which),
            Self::NoCommonStep => "the runs have no step in common".to_owned(),
            Self::Unanswered(step) => format!("no request of {step} ended in the second run"),
            Self::FewRequests => format!(
                "there are too few requests to compare latencies; a step needs {REQUESTS_MIN} in each run"
            ),
            Self::Noise { change, .. } if change.noise >= Change::NOISE_UNKNOWN => {
                format!("the noise of {} could hide any change; run the test longer", change.name)
            }
            Self::Noise { change, tolerance } => format!(
                "the noise of {} is {}, above the tolerance of {}; run the test longer, or raise \
                 --tolerance",
                change.name,
                short_percent(change.noise),
                short_percent(*tolerance)
            ),
            Self::Suspect(change) => {
                format!("{}, {SUSPECT_ADVICE}", change_text(change))
            }
        }
    }
}

/// The undecided change for the worse that a reader should look at first. A median that has too few
/// requests to count as suspect may still have risen the most.
fn largest_suspect<'a>(changes: &'a [Change], first: &'a Change) -> &'a Change {
    let rise = |change: &Change| change.percent().unwrap_or(0.0);
    let candidates = changes.iter().filter(|change| {
        change.is_suspect || (change.is_uncertain && change.is_worse && super::is_median(change))
    });
    candidates
        .filter(|change| rise(change) > rise(first))
        .max_by(|a, b| rise(a).total_cmp(&rise(b)))
        .unwrap_or(first)
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::Unit;

    use super::*;

    fn undecided(name: &str, after: f64, is_suspect: bool) -> Change {
        Change {
            name: name.to_owned(),
            unit: Unit::SECONDS,
            before: 1.0,
            after,
            noise: Change::NOISE_UNKNOWN,
            is_real: false,
            is_worse: true,
            is_uncertain: true,
            is_suspect,
            interval: None,
        }
    }

    #[test]
    fn the_median_that_rose_most_leads_even_with_few_requests() {
        let changes = [
            undecided("p50 of history", 1.32, true),
            undecided("p50 of order", 2.1, false),
            undecided("p99 of list", 5.0, false),
        ];

        assert_eq!(largest_suspect(&changes, &changes[0]).name, "p50 of order");
    }
}
