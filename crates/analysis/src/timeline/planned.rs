//! Applies the committed commands of a job to the schedule of a workflow.

use std::borrow::Cow;
use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{LoadLevel, PlannedLoad};
use hyperscale_record::PartRecord;
use hyperscale_wire::{InheritedProgress, WorkflowHistory};

use super::facts::Facts;
use super::runs::Runs;

/// The whole load of a workflow. One that has not started could start now.
pub(super) fn of_job<'a>(
    facts: &Facts<'a>,
    runs: &Runs<'a>,
    workflow: WorkflowIndex,
) -> Option<PlannedLoad<'a>> {
    let started = runs.first_start(workflow).unwrap_or(facts.now);
    let planned = PlannedLoad::new(&facts.plan.workflow(workflow)?.load, started)
        .with_pauses(Cow::Owned(runs.pauses.clone()));
    Some(with_commands(planned, facts, runs, workflow, None))
}

/// A datacenter's share of a workflow.
pub(super) fn of_part<'a>(
    facts: &Facts<'a>,
    runs: &Runs<'a>,
    part: &'a PartRecord<'a>,
    workflow: WorkflowIndex,
) -> Option<PlannedLoad<'a>> {
    let started = start_in_part(facts, runs, part, workflow).unwrap_or(facts.now);
    // A lost datacenter has missed later pauses, so it gets those of the job.
    let pauses = match part.report.as_ref() {
        Some(report) if !part.is_given_up() => Cow::Borrowed(&report.pauses),
        Some(_) | None => Cow::Owned(runs.pauses.clone()),
    };

    let planned = PlannedLoad::new(&facts.plan.workflow(workflow)?.load, started)
        .of_slice(&part.slice)
        .with_pauses(pauses);
    Some(with_commands(planned, facts, runs, workflow, part.is_given_up().then_some(part)))
}

/// The whole load of a workflow, on the clock of a datacenter's history.
pub(super) fn of_history<'a>(
    facts: &Facts<'a>,
    runs: &Runs<'a>,
    history: &'a WorkflowHistory,
    workflow: WorkflowIndex,
) -> Option<PlannedLoad<'a>> {
    let planned = PlannedLoad::new(&facts.plan.workflow(workflow)?.load, history.started)
        .with_pauses(Cow::Borrowed(&history.pauses));
    let mut planned = with_commands(planned, facts, runs, workflow, None);

    if let Some((stopped, end)) = history.stopped.zip(open_end(facts, runs, workflow)) {
        planned.end_at(stopped.min(end));
    } else if let Some(stopped) = history.stopped.filter(|_| facts.plan.is_ended_by_director()) {
        planned.end_at(stopped);
    }
    Some(planned)
}

/// The time at which a datacenter started a workflow. If it has not said so, the workflow was due
/// there when the others started it.
pub(super) fn start_in_part(
    facts: &Facts<'_>,
    runs: &Runs<'_>,
    part: &PartRecord<'_>,
    workflow: WorkflowIndex,
) -> Option<Duration> {
    let handed_over = match facts.successor((part.index, workflow)) {
        Some((_, InheritedProgress::Running { started, .. })) => Some(*started),
        Some(_) | None => None,
    };
    let reported = part.workflow_report(workflow).and_then(|report| report.started);
    reported.or(handed_over).or_else(|| runs.first_start(workflow))
}

/// The time after which no load is planned, if the job's director decides that and the job is over.
pub(super) fn open_end(
    facts: &Facts<'_>,
    runs: &Runs<'_>,
    workflow: WorkflowIndex,
) -> Option<Duration> {
    let last_command = facts.commands.direction.as_ref().map(|direction| direction.last_command);
    if facts.commands.has_finished_job() {
        return last_command;
    }

    let is_over = facts.parts.iter().all(|part| part.outcome.is_some());
    if !is_over || !facts.plan.is_ended_by_director() {
        return None;
    }

    // This is the last time at which the load is known to have been wanted.
    let ends = runs.of_workflow(workflow).iter().filter_map(|run| run.ended);
    Some(ends.chain(last_command).fold(facts.measured.series().newest(), Duration::max))
}

/// Applies the scalings and the director's commands.
///
/// A `lost` datacenter keeps sending at its last level, and the outcomes of those requests are
/// unknown. A command that it has not confirmed can therefore only raise its load.
fn with_commands<'a>(
    mut planned: PlannedLoad<'a>,
    facts: &Facts<'_>,
    runs: &Runs<'_>,
    workflow: WorkflowIndex,
    lost: Option<&PartRecord<'_>>,
) -> PlannedLoad<'a> {
    let mut apply = |at: Duration, level: LoadLevel, is_confirmed: bool| {
        if is_confirmed {
            planned.change_level(at, level);
        } else {
            planned.raise_level(at, level);
        }
    };

    let confirmed_version =
        lost.map(|part| part.report.as_ref().map_or(0, |report| report.steering_version));
    for scaling in facts.commands.scalings.iter().filter(|scaling| scaling.workflow == workflow) {
        let is_confirmed = confirmed_version.is_none_or(|version| version >= scaling.version);
        apply(scaling.at, Some(scaling.level).into(), is_confirmed);
    }
    for (at, level) in
        facts.commands.record_of(workflow).into_iter().flat_map(|record| record.levels())
    {
        apply(at, level, lost.is_none_or(|part| part.directed_until >= Some(at)));
    }

    if let Some(end) = open_end(facts, runs, workflow) {
        planned.end_at(end);
    }
    planned
}
