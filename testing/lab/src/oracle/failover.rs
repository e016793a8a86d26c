//! A job survives the loss of any node, and its result says what was lost.

use super::account::ROUNDING;
use super::gaps;
use super::holes::{SILENCE, find_holes, vu_activities};
use super::outputs::{Evidence, Verdict};
use super::review::{Review, Rule};
use super::span::Span;
use super::totals::count_by;
use crate::case::{Hit, Language, Load, Moment, Workflow, paths};
use crate::log::Entry;

const VERDICT: Rule = Rule::strict("failover: only missing load keeps the test from passing");
const PHASES: Rule = Rule::strict("failover: each phase runs, and the teardown is last");
const RECOVERY: Rule = Rule::strict("failover: the load goes on if a node can take over");
const EXCESS: Rule = Rule::strict("failover: the target gets no more than was planned");
const IDENTITY: Rule = Rule::strict("failover: the numbers of VUs and workers stay valid");
const ACCOUNT: Rule = Rule::strict("account: it has the load of the test and of the log");

/// The default of `run.max_missing`.
const MAX_MISSING: f64 = 0.01;
/// Moved VUs finish their iterations before they start elsewhere, so even a drain interrupts them.
const HANDOVER_MAX: f64 = 2.0;
/// A load has resumed if it has sent anything before this last part of its duration.
const LAST_ITERATION: f64 = 0.2;

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    for ((moment, hit), fault) in evidence.case.hits().zip(&evidence.log.performed) {
        check_ending(evidence, *hit, fault.began, review);
        check_identity(evidence, *hit, review);
        gaps::check(evidence, *hit, fault, review);
        for workflow in &evidence.case.test.workflows {
            check_load(evidence, workflow, *hit, review);
        }
        if matches!(moment, Moment::After(_)) && hit.outage.is_none() {
            check_recovery(evidence, *hit, fault.began, review);
        }
    }
}

fn check_ending(evidence: &Evidence<'_>, hit: Hit, hit_at: f64, review: &mut Review) {
    let Evidence { case, log, summary, .. } = evidence;

    // The workflows are so short that a quick failover can make the test inconclusive.
    let lacks_load =
        summary.account.iter().any(|account| account.missing > MAX_MISSING * account.planned);
    let is_excused = summary.verdict == Verdict::Inconclusive && lacks_load;
    review.expect(VERDICT, summary.has_passed() || is_excused, || summary.describe_verdict());

    for path in case.test.step_names() {
        review.expect(PHASES, log.of(&path).next().is_some(), || format!("{path} has not run"));
    }
    for path in [paths::SETUP, paths::TEARDOWN] {
        // The worker may have died before it could report that it had run the phase.
        let may_repeat = hit.kills_worker() && log.of(path).any(|entry| entry.arrival <= hit_at);
        let runs = log.of(path).count();
        review.expect(PHASES, runs == 1 || (runs == 2 && may_repeat), || {
            format!("{path} ran {runs} times")
        });
    }
    let last = log.entries.last().map(|entry| entry.path.as_str());
    review.expect(PHASES, last == Some(paths::TEARDOWN), || format!("the log ends with {last:?}"));
}

/// Reporting a gap does not excuse it, if another node could have kept the load running.
fn check_recovery(evidence: &Evidence<'_>, hit: Hit, hit_at: f64, review: &mut Review) {
    let Evidence { case, log, .. } = evidence;
    let workflow = case.test.main();
    let Some(first) = log.of(&workflow.steps[0].name).next() else { return };

    // On a busy machine, a new Python process can take the rest of the load to start.
    let must_resume = workflow.load.profile().is_some() && case.language != Language::Locust;
    let last_iteration = first.arrival + workflow.load.duration() - LAST_ITERATION;
    let is_wrong = |hole: &Span| {
        let is_needless = !hit.kills_worker() && hole.length() > HANDOVER_MAX;
        is_needless || (must_resume && hole.length() > SILENCE && hole.high > last_iteration)
    };
    let holes = find_holes(workflow, log, hit_at);
    review.expect(RECOVERY, !holes.iter().any(is_wrong), || {
        format!("the log has the holes {holes:?}")
    });
}

fn check_load(evidence: &Evidence<'_>, workflow: &Workflow, hit: Hit, review: &mut Review) {
    let Workflow { name, load, .. } = workflow;
    let entries: Vec<&Entry> = evidence.log.of(&workflow.steps[0].name).collect();
    let requests = entries.len() as f64;
    let activities = vu_activities(&entries);

    // A looping VU sends at once when it starts, so each start can add a request.
    let most = match load {
        Load::Vus { .. } => (load.planned() / workflow.pause).round() + activities.len() as f64,
        _ => load.planned(),
    };
    review.expect(EXCESS, requests <= most, || {
        format!("{name} has sent {requests} instead of {most}")
    });
    if !load.is_rate() {
        let active_at = |at| activities.iter().filter(|it| (it.low..it.high).contains(&at)).count();
        let peak = entries.iter().map(|entry| active_at(entry.arrival)).max().unwrap_or(0);
        review.expect(EXCESS, peak <= load.peak() as usize, || {
            format!("{name} had {peak} VUs at once")
        });
    }

    let Some(account) = evidence.summary.account_of(name) else {
        return review.expect(ACCOUNT, false, || format!("{name} has no account"));
    };
    let planned = Span::at(load.planned()).widened(ROUNDING);
    review.expect_within(ACCOUNT, format_args!("the plan of {name}"), account.planned, planned);

    // An interrupted iteration may not have sent its request. VU-seconds do not count them.
    let totals = &evidence.summary.tables.totals;
    let interrupted = if load.is_looping() { totals.iterations_cut } else { account.cut };
    let logged = Span::new(if hit.kills_worker() { 0.0 } else { requests }, requests + interrupted);
    review.expect_within(
        ACCOUNT,
        format_args!("the iterations of {name}"),
        account.iterations,
        logged,
    );
}

fn check_identity(evidence: &Evidence<'_>, hit: Hit, review: &mut Review) {
    let Evidence { case, log, .. } = evidence;

    if !hit.kills_worker() {
        let steps =
            log.load().filter(|entry| case.test.steps().any(|step| step.name == entry.path));
        let counts = count_by(steps.map(|entry| (&entry.path, &entry.vu, entry.iteration)));
        let repeated = counts.iter().find(|(_, count)| **count > 1);
        review.expect(IDENTITY, repeated.is_none(), || format!("{repeated:?} was repeated"));
    }

    let indexes = log.entries.iter().filter_map(|entry| entry.worker_index);
    let highest = indexes.clone().map(|(index, _)| index).max();
    if let Some((highest, count)) = highest.zip(indexes.map(|(_, count)| count).min()) {
        review.expect(IDENTITY, highest < count, || {
            format!("`worker_index` was {highest} of {count}")
        });
    }
}
