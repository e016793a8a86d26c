//! Twin runs: the same test against the same target, with and without faults. Faults may make a
//! test inconclusive, but must never turn a clear failure into a pass.

pub(crate) mod case;
mod draw;
mod margin;

use std::fmt;

use hyperscale_model::{Time, Verdict};
use hyperscale_plan::{DatacenterFilter, Threshold};
use hyperscale_results::{JobResult, max_missing};

use self::case::{Case, CaseRun};
use self::margin::{fails_clearly, fails_with_less_load, is_healthy};
use crate::Options;
use crate::mutation::verdict_under;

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

/// The first violation, the time that both runs took, and the hash of their traces.
type RunRecord = (Option<(Time, String)>, Time, u64);

pub(crate) fn run(seed: u64, options: &Options) -> (RunRecord, Option<Twins>) {
    let mut case = Case::draw(seed);
    let kept = case.faults.iter().zip(0..).filter(|(_, bit)| options.skip >> bit & 1 == 0);
    case.faults = kept.map(|(fault, _)| *fault).filter(|_| options.faults).collect();
    if options.trace {
        crate::trace_line(Time::ZERO, &format!("{case:?}"));
    }
    let runs = case
        .run(&[], seed, options)
        .and_then(|calm| Ok((calm, case.run(&case.faults, seed, options)?)));
    let (calm, faulty) = match runs {
        Ok(runs) => runs,
        Err((at, what)) => return ((Some((at, what)), at, 0), None),
    };
    let (twins, broken) = compare(&case, &calm, &faulty, options);
    let (elapsed, trace) =
        (calm.ended + (faulty.ended - Time::ZERO), calm.trace ^ faulty.trace.rotate_left(1));
    ((broken.map(|what| (faulty.ended, what)), elapsed, trace), Some(twins))
}

fn compare(
    case: &Case,
    calm: &CaseRun,
    faulty: &CaseRun,
    options: &Options,
) -> (Twins, Option<String>) {
    let verdict = |ran: &CaseRun| verdict_under(options.mutation, &ran.result);
    let thresholds = || case.plan.thresholds.iter();
    let clear: Vec<_> =
        thresholds().filter(|it| fails_with_less_load(case, it, &calm.log)).collect();
    let binding = clear.iter().find(|it| !is_excused(it, &faulty.result));
    let twins = Twins {
        is_clear: !clear.is_empty(),
        is_healthy: is_healthy(&calm.log),
        is_excused: !clear.is_empty() && binding.is_none(),
        verdict: verdict(faulty),
    };
    let passed = [(calm, "without"), (faulty, "with")].into_iter();
    let against_log =
        passed.filter(|(ran, _)| verdict(ran) == Verdict::Passed).find_map(|(ran, which)| {
            let mut binding = thresholds().filter(|it| !is_excused(it, &ran.result));
            let broken = binding.find(|it| fails_clearly(case, it, &ran.log))?;
            Some(format!(
                "VER-2: the run {which} faults passed, but its target's log breaks {}",
                label(broken)
            ))
        });
    let against_twin = binding.filter(|_| twins.verdict == Verdict::Passed).map(|broken| {
        format!("VER-1: the run with faults passed, but its twin clearly breaks {}", label(broken))
    });
    let against_health = (twins.is_healthy && verdict(calm) != Verdict::Passed).then(|| {
        let summary = &calm.result.summary;
        format!("VER-3: a healthy run is {:?}: {:?}", summary.verdict, summary.inconclusive)
    });
    let broken = against_twin.or(against_log).or(against_health);
    (twins, broken.map(|what| format!("{what}\n{case}")))
}

/// Whether the test's own settings allow a threshold to pass without evidence.
fn is_excused(threshold: &Threshold, result: &JobResult) -> bool {
    let is_named = |name: &String| matches!(&threshold.filter.datacenter, DatacenterFilter::Named(names) if names.contains(name));
    let lost: Vec<_> = result.summary.datacenters.iter().filter(|it| it.missing).collect();
    let does_without = !lost.is_empty() && !lost.iter().any(|it| is_named(&it.name));
    max_missing(&result.plan) >= 1.0 || (result.plan.run.best_effort.is_some() && does_without)
}

fn label(threshold: &Threshold) -> String {
    format!("`{}`", hyperscale_results::threshold_label(threshold))
}
