//! Decides when a workflow has ended or failed, with which status, and which values it publishes.

use std::collections::BTreeMap;

use hyperscale_model::{Abort, EndStatus, FailureCause, PartId, Time, WorkflowIndex};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Action, Context, Load, OnError, Supply, TestClock};
use hyperscale_wire::{AttemptEnd, LoadCause, enforce_publish_limit};

use super::poison::poison;
use super::workflow_view::WorkflowView;
use crate::placement::has_work;
use crate::refusals::{describe_refusals, is_budget_spent};
use crate::state::{CloseReason, Closed, Entry, Shard};
use crate::{Manager, ManagerConfig};

/// The test's own request to end the job, as reported by an attempt.
#[derive(Clone, Copy)]
pub(super) struct TestAbort<'a> {
    pub(super) message: &'a str,
    pub(super) kind: Option<Abort>,
}

impl<'a> TestAbort<'a> {
    pub(super) fn of(end: &'a AttemptEnd) -> Option<Self> {
        let AttemptEnd::Aborted { message, abort } = end else { return None };
        Some(Self { message, kind: *abort })
    }
}

impl WorkflowView<'_> {
    /// The final status of a workflow that ends without being placed, if it does.
    pub(super) fn end_before_placement(&self, clock: &TestClock) -> Option<EndStatus> {
        if let Some(stop) = self.stop() {
            return Some(stop.status);
        }

        let needs_success = !self.planned.after.any_end || self.is_ruled_out_by_setup();
        if needs_success && let Some(name) = self.unsuccessful_dependency() {
            return Some(EndStatus::Skipped { because: name });
        }
        if !self.needs_workers(clock) {
            return None;
        }
        if needs_success && let Some(name) = self.missing_published_value() {
            return Some(EndStatus::Failed { cause: FailureCause::Context { name } });
        }

        // A load that continues that of another datacenter can be over before it has cores.
        let has_nothing_to_do = !has_work(self.planned, &self.part.slice) || self.is_over();
        (has_nothing_to_do && self.is_ready(clock)).then_some(EndStatus::Completed)
    }

    fn dependencies(&self) -> impl Iterator<Item = Self> {
        self.planned.after.workflows.iter().filter_map(|&index| {
            let workflow = self.part.workflow(index)?;
            let planned = self.plan.workflow(index)?;
            Some(Self { index, workflow, planned, ..*self })
        })
    }

    /// After a failed setup only the teardown runs, even if others accept failed dependencies.
    fn is_ruled_out_by_setup(&self) -> bool {
        !self.planned.is_teardown()
            && self.dependencies().any(|dependency| {
                let end = self.part.end_of(dependency.index);
                dependency.planned.on_error == OnError::FailTest
                    && end.is_some_and(|(status, _)| *status != EndStatus::Completed)
            })
    }

    /// The name of the first dependency that has ended without completing.
    fn unsuccessful_dependency(&self) -> Option<String> {
        let dependency = self.dependencies().find(|dependency| {
            let end = self.part.end_of(dependency.index);
            end.is_some_and(|(status, _)| *status != EndStatus::Completed)
        })?;
        Some(dependency.planned.name.clone())
    }

    /// The name of the first value that a completed dependency declares, but has not published.
    fn missing_published_value(&self) -> Option<String> {
        for Self { index, workflow, planned, .. } in self.dependencies() {
            // In a shared part, the dependency may have run in another datacenter.
            let has_run = self.part.is_shared || workflow.is_placed();
            if !has_run || !matches!(self.part.end_of(index), Some((EndStatus::Completed, _))) {
                continue;
            }

            // A setup promises no values: a condition may have skipped the step that assigns one.
            if planned.on_error == OnError::FailTest {
                continue;
            }

            for value in &planned.publish {
                if self.part.context.get(index, &value.name).is_none() {
                    return Some(format!("{}.{}", planned.name, value.name));
                }
            }
        }
        None
    }

    /// Whether a shard needs no further attempt. `has_failed` is set if the workflow has failed.
    pub(super) fn is_shard_done(&self, manager: &Manager, shard: &Shard, has_failed: bool) -> bool {
        let Some(closed) = shard.attempts.last().and_then(|attempt| attempt.closed.as_ref()) else {
            return false;
        };
        if shard.split_at.is_some() {
            return true; // Other shards continue its load.
        }

        match &closed.why {
            CloseReason::Ended(
                AttemptEnd::Finished | AttemptEnd::Stopped | AttemptEnd::Aborted { .. },
            ) => true,
            // The attempt was interrupted, so the shard continues if there is load left to send.
            CloseReason::Ended(
                AttemptEnd::CoreLost { .. }
                | AttemptEnd::OutOfMemory
                | AttemptEnd::Drained
                | AttemptEnd::Moved
                | AttemptEnd::Stalled,
            )
            | CloseReason::Refused(_)
            | CloseReason::Lost(_) => {
                // `is_over` means that the load's planned duration has passed.
                self.stop().is_some()
                    || has_failed
                    || self.is_over()
                    || manager.has_no_iterations_left(
                        self.part_id,
                        self.index,
                        shard,
                        &self.planned.load,
                    )
            }
        }
    }

    /// The entry that ends a placed workflow, once all of its shards are done.
    pub(super) fn end_entry(&self, failure: Option<FailureCause>) -> Entry {
        // The workflow fails if its values exceed the size limit together with the earlier ones.
        let (status, published) = enforce_publish_limit(
            self.final_status(failure),
            &self.values_published_earlier(),
            self.published_values(),
        );

        Entry::WorkflowEnded {
            part: self.part_id,
            workflow: self.index,
            status,
            at: self.elapsed,
            published,
        }
    }

    fn final_status(&self, failure: Option<FailureCause>) -> EndStatus {
        if let Some(cause) = failure {
            return EndStatus::Failed { cause };
        }

        // A stop does not change the status of a workflow whose shards all finished anyway.
        let was_cut_short = self
            .workflow
            .shards
            .iter()
            .filter(|shard| shard.split_at.is_none())
            .filter_map(|shard| shard.attempts.last()?.closed.as_ref())
            .any(|closed| closed.why != CloseReason::Ended(AttemptEnd::Finished));
        if was_cut_short && let Some(stop) = self.stop() {
            return stop.status;
        }

        match self.committed_abort() {
            Some(TestAbort { message, kind }) => EndStatus::Failed {
                cause: FailureCause::Test { message: message.to_owned(), abort: kind },
            },
            None => EndStatus::Completed,
        }
    }

    /// Merges the values that the attempts of the workflow published for its dependents.
    fn published_values(&self) -> BTreeMap<String, Value> {
        let merged = self.plan.all_published(self.planned).into_iter().filter_map(|publish| {
            let values =
                self.closed_attempts().filter_map(|closed| closed.published.get(&publish.name));
            Some((publish.name.clone(), publish.join(values)?))
        });
        merged.collect()
    }

    /// The values that other workflows have published in this datacenter.
    fn values_published_earlier(&self) -> Context {
        if !self.part.is_shared {
            return self.part.context.clone();
        }

        // The context of a shared part has the values of all datacenters instead.
        let layers = self
            .part
            .indexed_workflows()
            .map(|(index, workflow)| (index, workflow.published.clone()));
        Context { layers: layers.collect() }
    }

    fn closed_attempts(&self) -> impl DoubleEndedIterator<Item = &Closed> {
        let attempts = self.workflow.shards.iter().flat_map(|shard| &shard.attempts);
        attempts.filter_map(|attempt| attempt.closed.as_ref())
    }

    /// The first abort among the closed attempts.
    pub(super) fn committed_abort(&self) -> Option<TestAbort<'_>> {
        self.closed_attempts().find_map(|closed| match &closed.why {
            CloseReason::Ended(end) => TestAbort::of(end),
            CloseReason::Refused(_) | CloseReason::Lost(_) => None,
        })
    }

    /// The reason why the workflow cannot continue, if any.
    pub(super) fn failure(&self, config: &ManagerConfig) -> Option<FailureCause> {
        if self.stop().is_none() && self.has_stuck_script() {
            let message = "a load thread hung while it ran the script; look for a built-in function \
                           that is called with a huge array or string";
            return Some(FailureCause::Test { message: message.to_owned(), abort: None });
        }

        // A shard that keeps taking its workers down must not be given more of them.
        let mut shards = self.workflow.shards.iter();
        if let Some(failure) = shards.find_map(|shard| poison(shard, config.poison_after)) {
            return Some(failure);
        }

        is_budget_spent(self.part, self.workflow, config)
            .then(|| FailureCause::Placement { reasons: describe_refusals(self.workflow) })
    }

    /// Whether a core hung while it ran a script. Another attempt would only cost another core.
    fn has_stuck_script(&self) -> bool {
        if !self.planned.steps.iter().any(|step| matches!(step.action, Action::Script(_))) {
            return false;
        }

        self.workflow.shards.iter().any(|shard| {
            let mut hung = shard.attempts.iter().filter(|attempt| {
                matches!(attempt.gap_cause(), Some(LoadCause::CoreLost | LoadCause::NoProgress))
            });
            let Some(first) = hung.next() else { return false };

            // On a core that other jobs may share, the first hang can be another job's fault.
            first.portion.is_none() || hung.next().is_some()
        })
    }
}

impl Manager {
    /// The failure of a workflow that has waited in vain for any worker to have a usable core.
    pub(super) fn no_cores_failure(
        &self,
        now: Time,
        view: &WorkflowView<'_>,
    ) -> Option<FailureCause> {
        let limit = self.config.no_cores_limit?;
        let is_overdue = self
            .workers
            .values()
            .all(|worker| worker.no_cores_since.is_some_and(|since| now >= since + limit));
        if !is_overdue || self.workers.is_empty() || view.stop().is_some() {
            return None;
        }

        // A worker does not report why it offers no cores, but an interrupted attempt shows it.
        let shards = view.part.workflows.iter().flat_map(|workflow| &workflow.shards);
        let has_hung = shards.flat_map(|shard| &shard.attempts).any(|attempt| {
            matches!(attempt.gap_cause(), Some(LoadCause::CoreLost | LoadCause::NoProgress))
        });
        let reason = if has_hung {
            "load threads failed or hung, and no core is left; check whether other programs \
             overload this machine"
        } else {
            "no core is usable, because memory is short or the load threads hung; use fewer VUs, \
             or a machine that is less busy"
        };
        Some(FailureCause::Placement { reasons: vec![reason.to_owned()] })
    }

    /// Whether a load has a fixed number of iterations, of which none is left for a shard.
    pub(super) fn has_no_iterations_left(
        &self,
        part: PartId,
        workflow: WorkflowIndex,
        shard: &Shard,
        load: &Load,
    ) -> bool {
        let Some(fixed_share) = load.iterations_of(&shard.slice) else { return false };

        let uses_work_pools = shard.attempts.first().is_some_and(|attempt| attempt.held.is_some());
        if uses_work_pools && matches!(load, Load::SharedIterations { .. }) {
            self.supply_of(part, workflow) == Supply::UsedUp
        } else {
            shard.iterations_used(load) >= fixed_share
        }
    }
}
