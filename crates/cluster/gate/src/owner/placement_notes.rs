//! Tells users what a job is waiting for, and that it has fewer workers than its test asks for.

use hyperscale_analysis::describe_shortfall;
use hyperscale_model::{JobId, PartIndex, Time, WorkflowIndex};
use hyperscale_plan::Plan;
use hyperscale_wire::{
    Lack, PartReport, PartScheduling, WaitDetails, WorkerRefusal, WorkerShortfall, WorkflowState,
};

use super::PartProgress;
use crate::Gate;
use crate::state::Job;

/// The reason for a wait that any free core would end.
const ANY_CORES: &str = "cores";

impl Gate {
    /// What the load of a job is waiting for, according to the reports here or in the replica.
    pub(crate) fn waiting_for(&self, now: Time, job: JobId, state: &Job) -> Option<String> {
        if state.ended.is_some() {
            return None;
        }

        let mut reasons = Vec::new();
        let parts = state.latest_parts().chain(state.cleanup_parts());
        for part in parts.filter(|part| state.is_open(*part)) {
            // The last report of a silent datacenter says nothing about the present.
            if let Some(target) = state.target(part)
                && let Some(silence) = self.datacenters.silence(now, &target.datacenter)
            {
                let name = &target.datacenter;
                let seconds = silence.as_secs();
                reasons
                    .push(format!("the datacenter {name}, which has been silent for {seconds} s"));
                continue;
            }

            let reason =
                self.known_report(job, part).and_then(|report| wait_reason(&report.scheduling));
            reasons.extend(reason.map(|reason| with_datacenter(reason, state, part)));
        }
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    fn known_report(&self, job: JobId, part: PartIndex) -> Option<&PartReport> {
        let index = usize::from(part.0);
        match self.owned_jobs.get(&job) {
            Some(owned) => owned.report(index),
            None => self.replicas.get(job)?.reports.get(index)?.as_ref(),
        }
    }
}

impl PartProgress {
    /// Remembers what the queued workflows of a report are waiting for.
    pub(super) fn record_wait_reasons(&mut self, report: &PartReport) {
        for (index, workflow) in report.workflows.iter().enumerate() {
            if workflow.state == WorkflowState::Placed {
                self.wait_reasons.remove(&index);
            } else if workflow.state == WorkflowState::Ready
                && let Some(reason) = wait_reason(&report.scheduling)
            {
                self.wait_reasons.insert(index, reason);
            }
        }
    }
}

/// Says what a workflow that is ready to start is waiting for, unless it does not have to wait.
pub(super) fn describe_wait(report: &PartReport, name: &str) -> Option<String> {
    let seconds = report.wait.map_or(0, |wait| wait.as_secs());
    match (wait_reason(&report.scheduling).as_deref(), seconds) {
        (None, 0) => None,
        // The estimate assumes that any core will do.
        (None | Some(ANY_CORES), 1..) => {
            Some(format!("{name} is waiting for cores, for about {seconds} s"))
        }
        (Some(reason), _) => Some(format!("{name} is waiting for {reason}")),
    }
}

/// Announces the placed workflows that have begun to wait, or now wait for something else.
pub(super) fn new_interruptions(
    plan: &Plan,
    before: &PartScheduling,
    current: &PartScheduling,
) -> Vec<String> {
    let Some(reason) = wait_reason(current) else { return Vec::new() };
    let is_same_reason = wait_reason(before).as_ref() == Some(&reason);

    interrupted(current)
        .iter()
        .filter(|index| !(is_same_reason && interrupted(before).contains(index)))
        .map(|index| format!("load of {} is waiting for {reason}", workflow_name(plan, *index)))
        .collect()
}

/// Announces the workflows that have fewer workers than ever before.
pub(super) fn new_shortfalls(
    plan: &Plan,
    before: &PartScheduling,
    current: &PartScheduling,
) -> Vec<String> {
    let is_known = |shortfall: &WorkerShortfall| {
        before
            .worker_shortfalls
            .iter()
            .any(|known| known.workflow == shortfall.workflow && known.workers <= shortfall.workers)
    };
    let new = current.worker_shortfalls.iter().filter(|shortfall| !is_known(shortfall));
    new.map(|shortfall| describe_shortfall(plan, shortfall, "runs")).collect()
}

/// The words that follow "waiting for"; `None` if the part is not waiting.
pub(super) fn wait_reason(scheduling: &PartScheduling) -> Option<String> {
    let details = scheduling.wait_details.as_ref();
    let resource = match (scheduling.lacks?, details) {
        (Lack::Allowance, _) => {
            return Some("cores: the client has reached its --max-cores limit".to_owned());
        }
        (Lack::Workers, Some(details)) if details.workers_wanted > 1 => describe_workers(details),
        (Lack::Workers | Lack::Cores, Some(details)) => describe_cores(details),
        (Lack::Workers, None) => "more workers with a free core".to_owned(),
        (Lack::Cores, None) => ANY_CORES.to_owned(),
    };

    Some(match details.and_then(|details| details.refusal.as_ref()) {
        Some(WorkerRefusal { worker, reason }) => {
            format!("{resource}; {worker} refused the load: {reason}")
        }
        None => resource,
    })
}

fn describe_workers(details: &WaitDetails) -> String {
    let WaitDetails { workers_wanted: wanted, workers_available: available, missing, .. } = details;
    let condition = if missing.is_empty() {
        "with a free core".to_owned()
    } else {
        format!("that have a free core and can run {}", missing.in_words())
    };
    format!("{wanted} workers {condition} ({available} of {wanted} available)")
}

fn describe_cores(details: &WaitDetails) -> String {
    let has_capable_worker = details.workers_capable > 0;
    if !details.missing.is_empty() {
        let worker = format!("a worker that can run {}", details.missing.in_words());
        return if has_capable_worker { format!("cores on {worker}") } else { worker };
    }

    if has_capable_worker {
        ANY_CORES.to_owned()
    } else if details.refusal.is_some() {
        "another worker".to_owned()
    } else {
        "cores: no worker is available".to_owned()
    }
}

fn interrupted(scheduling: &PartScheduling) -> &[WorkflowIndex] {
    scheduling.wait_details.as_ref().map_or(&[], |details| &details.interrupted)
}

pub(super) fn workflow_name(plan: &Plan, index: WorkflowIndex) -> &str {
    plan.workflow(index).map_or("", |workflow| workflow.name.as_str())
}

/// Names the datacenter of a part if the job has several.
fn with_datacenter(text: String, state: &Job, part: PartIndex) -> String {
    match state.target(part) {
        Some(target) if state.current_parts().count() > 1 => {
            format!("{text} (in {})", target.datacenter)
        }
        Some(_) | None => text,
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::Capabilities;

    use super::*;

    fn reason(lack: Lack, details: &WaitDetails) -> String {
        let wait_details = Some(details.clone());
        wait_reason(&PartScheduling { lacks: Some(lack), wait_details, ..Default::default() })
            .unwrap()
    }

    #[test]
    fn a_wait_names_the_missing_capability() {
        let missing = Capabilities::from_iter([Capabilities::PYTHON]);
        let absent = WaitDetails { missing, ..WaitDetails::default() };
        let busy = WaitDetails { workers_capable: 1, ..absent.clone() };

        assert_eq!(reason(Lack::Cores, &absent), "a worker that can run Python");
        assert_eq!(reason(Lack::Cores, &busy), "cores on a worker that can run Python");
    }

    #[test]
    fn a_wait_counts_the_workers() {
        let details =
            WaitDetails { workers_wanted: 3, workers_available: 2, ..WaitDetails::default() };

        assert_eq!(
            reason(Lack::Workers, &details),
            "3 workers with a free core (2 of 3 available)"
        );
    }

    #[test]
    fn a_wait_quotes_the_last_refusal() {
        let refusal = WorkerRefusal { worker: "eu-2".to_owned(), reason: "no faker".to_owned() };
        let details = WaitDetails { refusal: Some(refusal), ..WaitDetails::default() };

        assert_eq!(
            reason(Lack::Cores, &details),
            "another worker; eu-2 refused the load: no faker"
        );
    }
}
