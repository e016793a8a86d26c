//! Twin runs: the same test against the same target, with and without faults. Faults may make a
//! test inconclusive, but must never turn a clear failure into a pass.

pub(crate) mod case;
mod draw;
mod margin;
mod single_rule;

use std::fmt;

use hyperscale_analysis::max_missing;
use hyperscale_model::{Time, Verdict};
use hyperscale_plan::{DatacenterFilter, Threshold};
use hyperscale_results::JobResult;

use self::case::{Case, CaseRun};
use self::margin::{fails_clearly, fails_with_less_load, is_healthy};
use crate::Options;
use crate::invariant::{CheckResult, violation};
use crate::mutation::Mutation;
use crate::mutation::tampering::verdict_under;
use crate::world::RunRecord;

/// How the two runs of a seed ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Twins {
    /// Set if the run without faults failed by a clear margin.
    pub is_clear: bool,
    /// Set if the target handled each request of that run well.
    pub is_healthy: bool,
    /// Set if `max_missing: 100%` or `best_effort` allows the run with faults to pass anyway.
    pub is_excused: bool,
    /// The verdict of the run with faults.
    pub verdict: Verdict,
}

impl fmt::Display for Twins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let without = match self {
            Self { is_clear: true, is_excused: true, .. } => "clear failure, excused",
            Self { is_clear: true, .. } => "clear failure",
            Self { is_healthy: true, .. } => "healthy target",
            Self { .. } => "no clear failure",
        };
        write!(f, "{without}; with faults: {:?}", self.verdict)
    }
}

/// Runs the case of a seed without and with its faults, and compares the verdicts. The record
/// covers both runs. There is no comparison if a run violates another invariant.
pub(crate) fn run(seed: u64, options: &Options) -> (RunRecord, Option<Twins>) {
    // A case is a test with its cluster, a weakness of its target, and a list of faults.
    let mut case = Case::draw(seed);
    // Bit `n` of `options.skip` leaves out fault `n`, which is how a failing seed is shrunk.
    let kept = case
        .faults
        .iter()
        .zip(0..)
        .filter(|(_, bit)| options.faults && options.skip >> bit & 1 == 0);
    case.faults = kept.map(|(fault, _)| *fault).collect();
    if options.trace {
        crate::trace_line(Time::ZERO, &format!("{case:?}"));
    }

    let runs = case
        .run(&[], seed, options)
        .and_then(|calm| Ok((calm, case.run(&case.faults, seed, options)?)));
    let (calm, faulty) = match runs {
        Ok(runs) => runs,
        Err(failure) => {
            return (RunRecord { ended: failure.at, failure: Some(failure), trace: 0 }, None);
        }
    };

    let comparison =
        TwinRuns { case: &case, calm: &calm, faulty: &faulty, mutation: options.mutation };
    let record = RunRecord {
        failure: comparison.check().err().map(|error| case.failure(faulty.ended, &error)),
        // Each run starts at time zero, so this is the total simulated time.
        ended: calm.ended + (faulty.ended - Time::ZERO),
        // The rotation keeps two equal traces from cancelling each other out.
        trace: calm.trace ^ faulty.trace.rotate_left(1),
    };
    (record, Some(comparison.summary()))
}

/// Both runs of a case.
struct TwinRuns<'a> {
    case: &'a Case,
    /// The run without faults.
    calm: &'a CaseRun,
    faulty: &'a CaseRun,
    mutation: Option<Mutation>,
}

impl TwinRuns<'_> {
    /// Checks the invariants of verdicts.
    fn check(&self) -> CheckResult {
        if self.verdict(self.faulty) == Verdict::Passed
            && let Some(failed) = self.unexcused_failure()
        {
            return Err(violation!(
                NoHiddenFailure,
                "the run with faults passed, but its twin clearly fails {}",
                label(failed)
            ));
        }

        self.check_against_log(self.calm, "without")?;
        self.check_against_log(self.faulty, "with")?;

        if is_healthy(&self.calm.log) && self.verdict(self.calm) != Verdict::Passed {
            let summary = &self.calm.result.summary;
            return Err(violation!(
                HealthyRunPasses,
                "a healthy run is {:?}: {:?}",
                summary.verdict,
                summary.inconclusive
            ));
        }
        Ok(())
    }

    /// Checks that a run has not passed although its own target's log shows a clear failure.
    fn check_against_log(&self, run: &CaseRun, which: &str) -> CheckResult {
        if self.verdict(run) != Verdict::Passed {
            return Ok(());
        }
        for threshold in &self.case.plan.thresholds {
            if !is_excused(threshold, &run.result) && fails_clearly(self.case, threshold, &run.log)
            {
                return Err(violation!(
                    VerdictMatchesLog,
                    "the run {which} faults passed, but its target's log fails {}",
                    label(threshold)
                ));
            }
        }
        Ok(())
    }

    fn summary(&self) -> Twins {
        let is_clear = self.clear_failures().next().is_some();
        Twins {
            is_clear,
            is_healthy: is_healthy(&self.calm.log),
            is_excused: is_clear && self.unexcused_failure().is_none(),
            verdict: self.verdict(self.faulty),
        }
    }

    fn verdict(&self, run: &CaseRun) -> Verdict {
        verdict_under(self.mutation, &run.result)
    }

    /// The thresholds that fail by a clear margin in the run without faults.
    fn clear_failures(&self) -> impl Iterator<Item = &Threshold> {
        let thresholds = self.case.plan.thresholds.iter();
        thresholds.filter(|threshold| fails_with_less_load(self.case, threshold, &self.calm.log))
    }

    /// The first clear failure that forbids the run with faults to pass.
    fn unexcused_failure(&self) -> Option<&Threshold> {
        self.clear_failures().find(|threshold| !is_excused(threshold, &self.faulty.result))
    }
}

/// Whether the test's own settings allow a threshold to pass without evidence.
fn is_excused(threshold: &Threshold, result: &JobResult) -> bool {
    let is_named = |name: &String| match &threshold.filter.datacenter {
        DatacenterFilter::Named(names) => names.contains(name),
        DatacenterFilter::All | DatacenterFilter::Each => false,
    };
    let lost: Vec<_> =
        result.summary.datacenters.iter().filter(|datacenter| datacenter.missing).collect();
    let lacks_only_unnamed =
        !lost.is_empty() && !lost.iter().any(|datacenter| is_named(&datacenter.name));
    max_missing(&result.plan) >= 1.0
        || (result.plan.run.best_effort.is_some() && lacks_only_unnamed)
}

fn label(threshold: &Threshold) -> String {
    format!("`{}`", hyperscale_results::threshold_label(threshold))
}
