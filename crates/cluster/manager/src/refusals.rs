//! What a part learns from workers that cannot run its load.
//!
//! Capabilities do not cover everything: a worker may lack a Python package, or the memory for a
//! shard. Such a refusal is a fact about that worker, so it must not fail a job that other workers
//! can run. But if the test itself is at fault, every worker refuses it, and the job must fail soon.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{Incarnation, NodeId};
use hyperscale_wire::RefuseAttempt;

use crate::ManagerConfig;
use crate::state::{Attempt, CloseReason, Part, Workflow};

/// A job that has never run fails once this many workers could not run one of its shards.
const WORKERS_TRIED_MAX: usize = 16;

/// One run of a worker's process. A restart gives a worker a new chance, because its operator may
/// have installed what was missing.
pub(crate) type WorkerProcess = (NodeId, Incarnation);

/// The workers that have never run any load of a part, with the number of times that each has
/// refused it for lack of the means.
pub(crate) fn unfit_workers(part: &Part) -> BTreeMap<WorkerProcess, usize> {
    count_unfit_refusals(attempts_on_unproven_workers(part))
}

/// The attempts of a part whose workers have never run any of its load.
pub(crate) fn attempts_on_unproven_workers(part: &Part) -> impl Iterator<Item = &Attempt> {
    let started = attempts_of(part).filter(|attempt| attempt.started.is_some());
    let proven: BTreeSet<WorkerProcess> = started.map(worker_process).collect();

    attempts_of(part).filter(move |attempt| !proven.contains(&worker_process(attempt)))
}

pub(crate) const fn worker_process(attempt: &Attempt) -> WorkerProcess {
    (attempt.worker, attempt.incarnation)
}

/// Whether a part has had a worker that did not refuse it. If only unfit workers are left, such a
/// part waits for a replacement instead of failing.
pub(crate) fn has_had_fit_worker(part: &Part) -> bool {
    part.workflows.iter().any(|workflow| workflow.started.is_some())
        || attempts_of(part).any(|attempt| attempt.gap_cause().is_some())
}

/// Whether workers have refused a workflow too many times, which fails it.
pub(crate) fn is_budget_spent(part: &Part, workflow: &Workflow, config: &ManagerConfig) -> bool {
    if workflow.shards.iter().all(|shard| shard.refusals().next().is_none()) {
        return false;
    }
    if count_temporary(attempts_of(part).filter_map(refusal_of)) > config.part_refusals_max {
        return true;
    }

    // A job that has run waits instead of failing, unless the refusals come from a worker that has
    // run its other load.
    let may_wait = has_had_fit_worker(part);
    let excused = if may_wait { unfit_workers(part) } else { BTreeMap::new() };

    workflow.shards.iter().any(|shard| {
        let unfit = count_unfit_refusals(shard.attempts.iter());
        let has_tried_enough_workers = !may_wait && unfit.len() >= WORKERS_TRIED_MAX;

        // A worker is asked again only if there is no better one. From then on, all refusals count.
        let is_hopeless =
            unfit.iter().any(|(worker, &refusals)| refusals > 1 && !excused.contains_key(worker));
        let counted =
            if is_hopeless { shard.refusals().count() } else { count_temporary(shard.refusals()) };

        has_tried_enough_workers || counted > config.shard_refusals_max
    })
}

fn count_temporary<'a>(refusals: impl Iterator<Item = &'a RefuseAttempt>) -> usize {
    refusals.filter(|why| !is_unfit(why)).count()
}

/// The reasons for which workers have refused a workflow. Each reason names its workers.
pub(crate) fn describe_refusals(workflow: &Workflow) -> Vec<String> {
    let attempts = workflow.shards.iter().flat_map(|shard| &shard.attempts);
    let refusals: Vec<Refusal<'_>> = attempts
        .filter_map(|attempt| {
            Some(Refusal { worker_name: &attempt.worker_name, why: refusal_of(attempt)? })
        })
        .collect();
    describe_all(&refusals)
}

struct Refusal<'a> {
    /// Empty if the worker has not reported a name.
    worker_name: &'a str,
    why: &'a RefuseAttempt,
}

fn describe_all(refusals: &[Refusal<'_>]) -> Vec<String> {
    // Refusals for lack of memory differ only in their numbers, so only the last one is listed.
    let is_memory = |refusal: &&Refusal<'_>| is_lack_of_memory(refusal.why);
    let others = refusals.iter().filter(|refusal| !is_memory(refusal));
    let listed = others.chain(refusals.iter().rfind(is_memory));

    let mut descriptions = Vec::new();
    for Refusal { why, .. } in listed {
        let names: BTreeSet<&str> = refusals
            .iter()
            .filter(|other| other.why == *why && !other.worker_name.is_empty())
            .map(|other| other.worker_name)
            .collect();

        let reason = describe_reason(why);
        descriptions.push(if names.is_empty() {
            reason
        } else {
            format!("{reason} (on {})", Vec::from_iter(names).join(", "))
        });
    }
    descriptions
}

pub(crate) fn describe_reason(why: &RefuseAttempt) -> String {
    match why {
        RefuseAttempt::NoCores { free } => format!("a worker had only {free} free cores"),
        RefuseAttempt::Draining => "a worker was draining".to_owned(),
        RefuseAttempt::NoMemory { message }
        | RefuseAttempt::TooLarge { message }
        | RefuseAttempt::BadPlan { message } => message.clone(),
    }
}

/// Whether the worker lacks the means for this load, and is not just busy or leaving.
pub(crate) const fn is_unfit(why: &RefuseAttempt) -> bool {
    matches!(why, RefuseAttempt::BadPlan { .. } | RefuseAttempt::TooLarge { .. })
}

pub(crate) const fn is_lack_of_memory(why: &RefuseAttempt) -> bool {
    matches!(why, RefuseAttempt::NoMemory { .. })
}

fn count_unfit_refusals<'a>(
    attempts: impl Iterator<Item = &'a Attempt>,
) -> BTreeMap<WorkerProcess, usize> {
    let mut counts = BTreeMap::new();
    for attempt in attempts.filter(|attempt| refusal_of(attempt).is_some_and(is_unfit)) {
        *counts.entry(worker_process(attempt)).or_default() += 1;
    }
    counts
}

pub(crate) fn refusal_of(attempt: &Attempt) -> Option<&RefuseAttempt> {
    let CloseReason::Refused(why) = &attempt.closed.as_ref()?.why else { return None };
    Some(why)
}

/// All attempts that a part has ever had.
pub(crate) fn attempts_of(part: &Part) -> impl Iterator<Item = &Attempt> {
    let shards = part.workflows.iter().flat_map(|workflow| &workflow.shards);
    shards.flat_map(|shard| &shard.attempts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_memory_is_reported_once() {
        let short = |free: u32| RefuseAttempt::NoMemory { message: format!("{free} MiB are free") };
        let reasons = [short(9), RefuseAttempt::Draining, short(8)];

        let described =
            describe_all(&reasons.each_ref().map(|why| Refusal { worker_name: "", why }));

        assert_eq!(described, ["a worker was draining", "8 MiB are free"]);
    }

    #[test]
    fn a_reason_names_all_workers_that_gave_it() {
        let why = &RefuseAttempt::BadPlan { message: "no Python".to_owned() };

        let described =
            describe_all(&["b", "a", "b"].map(|worker_name| Refusal { worker_name, why }));

        assert_eq!(described[0], "no Python (on a, b)");
    }
}
