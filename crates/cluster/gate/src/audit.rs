//! Audit trail entries for the decisions of the gates.
//!
//! A *part* is the share of a job that runs in one datacenter. A gate has a *session* while it is
//! active and can own jobs. The names of the actions appear in the audit trail, so they do not
//! follow the names of the entries.

use hyperscale_model::{DatacenterId, Decision, JobId, Role};
use hyperscale_results::{Annotation, AnnotationContent};

use crate::state::{AdmissionChange, Entry, TokenGrant};

/// Describes an entry that took effect; `None` if it only records an observation.
pub(crate) fn decision(index: u64, entry: &Entry) -> Option<Decision> {
    let about_cluster = |what: &str| Decision::new(index, what);
    let about_job = |what: &str, job: &JobId| Decision { job: Some(*job), ..about_cluster(what) };

    Some(match entry {
        Entry::SessionOpened { gate, .. } => {
            Decision { node: Some(*gate), ..about_cluster("gate_takes_part") }
        }
        Entry::SessionEnded { gate, has_left, .. } => {
            let what = if *has_left { "gate_left" } else { "gate_gone" };
            Decision { node: Some(*gate), ..about_cluster(what) }
        }

        Entry::JobAccepted { job, key, name, parts, .. } => {
            let datacenters: Vec<&str> =
                parts.iter().map(|part| part.datacenter.as_str()).collect();
            let detail = format!("{name} for {}", datacenters.join(", "));
            Decision { by: Some(key.client.to_string()), detail, ..about_job("job_accepted", job) }
        }
        Entry::OwnerMoved { job, to, .. } => {
            Decision { node: Some(*to), ..about_job("job_handed_over", job) }
        }
        Entry::StartAsked { job, .. } => about_job("job_start_asked", job),
        Entry::PartMoved { job, part, to, returned, .. } => {
            // A datacenter returns a part that waits too long for cores. Any other move means that
            // the datacenter did not accept the part in time.
            let why = if returned.is_some() { ", returned" } else { "" };
            let detail = format!("part {} to {to}{why}", part.0);
            Decision { detail, ..about_job("part_moved", job) }
        }
        Entry::PartContinued { job, part, to, .. } => Decision {
            detail: format!("part {} to {to}, given up", part.0),
            ..about_job("part_moved", job)
        },
        Entry::CleanupAssigned { job, to, cleanup, .. } => Decision {
            detail: format!("cleanup of part {} to {to}", cleanup.from.0),
            ..about_job("part_moved", job)
        },
        Entry::JobStarted { job, .. } => about_job("job_started", job),

        Entry::CancelAsked { job, by, mode, .. } => {
            let detail = format!("{mode:?}").to_lowercase();
            Decision { by: Some(by.clone()), detail, ..about_job("cancel_asked", job) }
        }
        Entry::WorkflowCancelAsked { job, workflow, by } => {
            let detail = format!("workflow {}", workflow.0);
            Decision { by: Some(by.clone()), detail, ..about_job("workflow_cancel_asked", job) }
        }
        Entry::Steered { job, steer, .. } => {
            let pause = steer.pause.map(|pause| if pause { "pause" } else { "resume" }.to_owned());
            let amounts = steer.amounts.iter();
            let amounts =
                amounts.map(|(index, amount)| format!("workflow {} to {amount}", index.0));
            let changes: Vec<String> = pause.into_iter().chain(amounts).collect();
            let by = Some(steer.by.clone());
            Decision { by, detail: changes.join(", "), ..about_job("job_steered", job) }
        }

        Entry::ThresholdFailed { job, expression, .. } => {
            Decision { detail: expression.clone(), ..about_job("threshold_broken", job) }
        }
        Entry::Directed { job, command } => {
            let detail = if command.finishes { "finish" } else { "direct" }.to_owned();
            Decision { by: Some(command.by.clone()), detail, ..about_job("job_steered", job) }
        }
        Entry::DirectorLost { job, .. } => {
            Decision { detail: "silent director".to_owned(), ..about_job("limit_reached", job) }
        }
        Entry::LimitReached { job, .. } => about_job("limit_reached", job),
        Entry::PartEnded { job, part, end, .. } => {
            let missing = if end.is_missing { ", never reported" } else { "" };
            let detail = format!("part {}: {}{missing}", part.0, end.status.as_str());
            Decision { detail, ..about_job("part_ended", job) }
        }
        Entry::JobEnded { job, status, .. } => {
            Decision { detail: status.as_str().to_owned(), ..about_job("job_ended", job) }
        }

        Entry::Marked(Annotation { job, by, what, .. }) => {
            let (what, detail) = match what {
                AnnotationContent::Baseline { name } => ("baseline_set", name.clone()),
                AnnotationContent::Note { text, .. } => ("run_noted", text.clone()),
                AnnotationContent::Verdict { verdict, .. } => ("run_noted", verdict.event_text()),
                AnnotationContent::Deletion => ("run_deleted", String::new()),
            };
            Decision { by: Some(by.to_string()), detail, ..about_job(what, job) }
        }
        Entry::JobForgotten { job } => about_job("job_forgotten", job),
        Entry::ReadBarrier { .. } => return None,

        Entry::NodeRemoved { node, by, .. } => {
            Decision { node: Some(*node), by: Some(by.clone()), ..about_cluster("node_removed") }
        }
        Entry::Resized { datacenter, count, by, .. } => {
            Decision { by: Some(by.clone()), ..voters_set(index, datacenter.as_ref(), *count) }
        }
        Entry::Grown { datacenter, count } => voters_set(index, datacenter.as_ref(), *count),
        Entry::Admission { change, .. } => return admission_decision(index, change),
        Entry::HistoryImported { gate, by } => Decision {
            node: Some(*gate),
            by: Some(by.clone()),
            ..about_cluster("history_restored")
        },
    })
}

fn voters_set(index: u64, datacenter: Option<&DatacenterId>, count: usize) -> Decision {
    let detail = match datacenter {
        Some(datacenter) => format!("{count} of the managers of {datacenter}"),
        None => format!("{count} of the gates"),
    };
    Decision { detail, ..Decision::new(index, "voters_set") }
}

fn admission_decision(index: u64, change: &AdmissionChange) -> Option<Decision> {
    let (what, by, detail) = match change {
        AdmissionChange::TokenCreated(token) => {
            let holder = match &token.grant {
                TokenGrant::Machine { roles, datacenter, .. } => {
                    format!("{} in {datacenter}", Role::list(roles))
                }
                TokenGrant::Client { client, access } => format!("{client}, {}", access.as_str()),
            };
            ("token_created", Some(&token.by), format!("{} for {holder}", token.id))
        }
        AdmissionChange::TokenRevoked { id, machines, by } => {
            let suffix = if *machines { " with its machines" } else { "" };
            ("token_revoked", Some(by), format!("{id}{suffix}"))
        }
        AdmissionChange::Joined(join) => {
            let roles = Role::list(&join.roles);
            ("machine_joined", None, format!("{} as {roles} with token {}", join.name, join.token))
        }
        AdmissionChange::MembersSeen { .. } => return None,
    };
    Some(Decision { by: by.cloned(), detail, ..Decision::new(index, what) })
}
