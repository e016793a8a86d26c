//! Decides when a workflow has ended or failed, with which status, and which values it publishes.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{Abort, EndStatus, FailureCause, PartId, WorkflowIndex};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Action, Load, Plan, Step, Supply, TestClock};
use hyperscale_wire::{AttemptEnd, LoadCause, RefuseAttempt};

use super::workflow_view::WorkflowView;
use crate::Manager;
use crate::placement::has_work;
use crate::state::{Attempt, CloseReason, Shard};

/// A worker that dies after it has run an attempt for this long has not died of that load.
const HARMLESS_AFTER: Duration = Duration::from_secs(15);

impl WorkflowView<'_> {
    /// Whether the shard has nothing left to do.
    pub(super) fn is_shard_done(&self, manager: &Manager, shard: &Shard, has_failed: bool) -> bool {
        if shard.open().is_some() || shard.split_at.is_some() {
            return shard.open().is_none();
        }
        let Some(closed) = shard.attempts.last().and_then(|attempt| attempt.closed.as_ref()) else {
            return false;
        };
        match &closed.why {
            CloseReason::Ended(
                AttemptEnd::Finished | AttemptEnd::Stopped | AttemptEnd::Aborted { .. },
            ) => true,
            CloseReason::Ended(
                AttemptEnd::CoreLost { .. }
                | AttemptEnd::OutOfMemory
                | AttemptEnd::Drained
                | AttemptEnd::Moved
                | AttemptEnd::Stalled,
            )
            | CloseReason::Refused(_)
            | CloseReason::Lost(_) => {
                let has_no_iterations_left = manager.has_no_iterations_left(
                    (self.part_id, self.index),
                    shard,
                    &self.planned.load,
                );
                self.stop().is_some() || has_failed || self.is_over() || has_no_iterations_left
            }
        }
    }

    /// The message and kind of abort, if the test aborted in a closed attempt.
    pub(super) fn aborted(&self) -> Option<(String, Option<Abort>)> {
        let closes = self.workflow.shards.iter().flat_map(|shard| &shard.attempts);
        closes.filter_map(|attempt| attempt.closed.as_ref()).find_map(|closed| match &closed.why {
            CloseReason::Ended(AttemptEnd::Aborted { message, abort }) => {
                Some((message.clone(), *abort))
            }
            CloseReason::Ended(_) | CloseReason::Refused(_) | CloseReason::Lost(_) => None,
        })
    }

    /// The reason why the workflow cannot continue, if any.
    pub(super) fn failure(&self, manager: &Manager) -> Option<FailureCause> {
        if self.stop().is_none() && self.has_stuck_script() {
            let message = "a load thread hung while it ran the script; look for a built-in function \
                           that is called with a huge array or string";
            return Some(FailureCause::Test { message: message.to_owned(), abort: None });
        }
        let (shard_retries, part_retries) = manager.config.retries;
        let mut refusals: Vec<&RefuseAttempt> = Vec::new();
        let mut is_exhausted = false;
        for shard in &self.workflow.shards {
            let losses = shard.losses(HARMLESS_AFTER);
            if losses >= manager.config.poison_after {
                let workers = u32::try_from(losses).unwrap_or(u32::MAX);
                return Some(FailureCause::Poison { workers });
            }
            let before = refusals.len();
            refusals.extend(shard.refusals());
            is_exhausted |= refusals.len() - before > shard_retries;
        }
        let spent: usize =
            self.part.workflows.iter().flat_map(|w| &w.shards).map(|s| s.refusals().count()).sum();
        (is_exhausted || spent > part_retries && !refusals.is_empty())
            .then(|| FailureCause::Placement { reasons: describe_refusals(&refusals) })
    }

    /// Whether a core hung while it ran a script. Another attempt would only cost another core. On
    /// a core that it may have shared, the first time can be another job's fault.
    fn has_stuck_script(&self) -> bool {
        let hung = |attempt: &&Attempt| {
            let cause = attempt.closed.as_ref().and_then(|closed| closed.why.gap_cause());
            matches!(cause, Some(LoadCause::CoreLost | LoadCause::NoProgress))
        };
        let is_stuck = |shard: &Shard| {
            let mut hangs = shard.attempts.iter().filter(hung);
            hangs.next().is_some_and(|first| first.portion.is_none() || hangs.next().is_some())
        };
        let is_script = |step: &Step| matches!(step.action, Action::Script(_));
        self.planned.steps.iter().any(is_script) && self.workflow.shards.iter().any(is_stuck)
    }
}

impl Manager {
    /// Whether a load has a fixed number of iterations, of which none is left for a shard.
    pub(super) fn has_no_iterations_left(
        &self,
        (id, index): (PartId, WorkflowIndex),
        shard: &Shard,
        load: &Load,
    ) -> bool {
        let is_drawn = shard.attempts.first().is_some_and(|it| it.held.is_some());
        match load.iterations_of(&shard.slice) {
            Some(_) if is_drawn && matches!(load, Load::SharedIterations { .. }) => {
                self.supply_of(id, index) == Supply::UsedUp
            }
            count => count.is_some_and(|count| shard.iterations_used(load) >= count),
        }
    }
}

/// The final status of a workflow that ends without being placed, if it does.
pub(super) fn end_before_start(
    subject: &WorkflowView<'_>,
    plan: &Plan,
    clock: &TestClock,
) -> Option<EndStatus> {
    if let Some((status, _)) = subject.stop() {
        return Some(status);
    }
    let predecessors = || {
        subject.planned.after.workflows.iter().filter_map(|index| {
            let workflow = subject.part.workflows.get(usize::from(index.0))?;
            Some((plan.workflow(*index)?, *index, workflow))
        })
    };
    if !subject.planned.after.any_end {
        for (planned, index, _) in predecessors() {
            if let Some((status, _)) = subject.part.end_of(index)
                && *status != EndStatus::Completed
            {
                return Some(EndStatus::Skipped { because: planned.name.clone() });
            }
        }
    }
    if !subject.is_ready(clock) {
        return None;
    }
    for (planned, index, workflow) in predecessors() {
        // In a shared part, it may have run in another datacenter.
        let has_run = subject.part.is_shared || !workflow.shards.is_empty();
        let has_completed =
            has_run && matches!(subject.part.end_of(index), Some((EndStatus::Completed, _)));
        let missing = planned
            .publish
            .iter()
            .find(|publish| subject.part.context.get(index, &publish.name).is_none());
        if let Some(missing) = missing.filter(|_| has_completed && !subject.planned.after.any_end) {
            let name = format!("{}.{}", planned.name, missing.name);
            return Some(EndStatus::Failed { cause: FailureCause::Context { name } });
        }
    }
    // A load that continues that of another datacenter can be over before it has cores.
    (!has_work(&subject.planned.load, &subject.part.slice) || subject.is_over())
        .then_some(EndStatus::Completed)
}

/// Merges the values that the attempts of a workflow published for its dependents.
pub(super) fn published(subject: &WorkflowView<'_>) -> BTreeMap<String, Value> {
    let publish = subject.planned.publish.iter().filter_map(|publish| {
        let values = (subject.workflow.shards.iter())
            .flat_map(|shard| &shard.attempts)
            .filter_map(|attempt| attempt.closed.as_ref()?.published.get(&publish.name));
        Some((publish.name.clone(), publish.join(values)?))
    });
    publish.collect()
}

/// Refusals for lack of memory differ only in their numbers, so only the last one is listed.
fn describe_refusals(refusals: &[&RefuseAttempt]) -> Vec<String> {
    let is_memory = |why: &RefuseAttempt| matches!(why, RefuseAttempt::NoMemory { .. });
    let others = refusals.iter().filter(|why| !is_memory(why));
    let last = refusals.iter().rfind(|why| is_memory(why));
    others.chain(last).map(|why| describe_refusal(why)).collect()
}

fn describe_refusal(why: &RefuseAttempt) -> String {
    match why {
        RefuseAttempt::NoCores { free } => format!("a worker had only {free} free cores"),
        RefuseAttempt::Draining => "a worker was draining".to_owned(),
        RefuseAttempt::NoMemory { message }
        | RefuseAttempt::TooLarge { message }
        | RefuseAttempt::BadPlan { message } => message.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_memory_is_reported_once() {
        let short = |free: u32| RefuseAttempt::NoMemory { message: format!("{free} MiB are free") };

        let words = describe_refusals(&[&short(9), &RefuseAttempt::Draining, &short(8)]);

        assert_eq!(words, ["a worker was draining", "8 MiB are free"]);
    }
}
