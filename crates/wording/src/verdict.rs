//! Words the reasons for which a run has not passed.

use std::time::Duration;

use hyperscale_metrics::{RowBatch, RowBudget};
use hyperscale_plan::ShortRamp;
use hyperscale_results::{
    DatacenterSkew, FailureSubject, Failures, Objection, count, job_time, percent, pluralize,
    share, shortened,
};

/// A longer cause is cut short, because the tables of errors have all of it.
const CAUSE_CHARS_MAX: usize = 100;

/// An objection as a clause, with the key that would allow the run.
#[must_use]
pub fn objection_text(objection: &Objection) -> String {
    match objection {
        Objection::NoRequests { workflow: None } => "no request was sent".to_owned(),
        Objection::NoRequests { workflow: Some(name) } => {
            format!("workflow {name} sent no requests")
        }
        Objection::Unreachable => "no worker could connect: the target is unreachable".to_owned(),
        Objection::NoResponse => "no request was answered before the load ended".to_owned(),
        Objection::UnknownRequestName { name } => {
            format!("no request has the name `{name}`, which a threshold refers to")
        }
        Objection::LostRows { file, rows } => format!(
            "{file} lacks {}, because a test saves up to {} MiB, and up to {} KiB in a row",
            pluralize(*rows, "row"),
            RowBudget::VALUE_BYTES_MAX >> 20,
            RowBatch::BYTES_MAX >> 10,
        ),
        Objection::UnreportedRows { workflow } => {
            format!("a worker was lost before it reported all rows that {workflow} saved")
        }
        Objection::Failures(failures) => failures_text(failures),
        Objection::Outage { step, since_ms, failed, cause } => format!(
            "all {} requests{} from {} to the end failed{}; to allow that, add the threshold `failed <= 100%`",
            count(*failed),
            of(step.as_deref()),
            job_time(*since_ms),
            in_parentheses(cause.as_deref()),
        ),

        Objection::MissingLoad {
            workflow,
            fraction,
            allowed,
            description,
            has_other_causes,
            ..
        } => format!(
            "{} of the load{} is missing{} {description}; `run.max_missing` allows {}",
            percent(*fraction, 1.0),
            of(workflow.as_deref()),
            if *has_other_causes { ", mainly because" } else { ":" },
            percent(*allowed, 1.0),
        ),
        Objection::LimitedIterations { workflow, fraction, limit } => format!(
            "{} of the iterations{} reached a resource limit: {}",
            percent(*fraction, 1.0),
            of(workflow.as_deref()),
            limit.description().sentence,
        ),
        Objection::StuckInSetup { workflow } => {
            format!(
                "no iteration{} started: `each_vu.setup` took the whole duration",
                of(workflow.as_deref())
            )
        }
        Objection::LateDatacenter { workflow, datacenter, late_ms, fraction } => DatacenterSkew {
            workflow: workflow.clone(),
            datacenter: datacenter.clone(),
            by: Duration::from_millis(*late_ms),
            share: *fraction,
        }
        .to_string(),
        Objection::ShortRamp { requested, reached } => {
            ShortRamp { requested: *requested, reached: *reached }.to_string()
        }
        Objection::UnknownRequests { workflow, cause } => {
            format!(
                "no request{} was reported: {}",
                of(workflow.as_deref()),
                cause.description().sentence
            )
        }
        Objection::NeverReached { step } => {
            format!(
                "{step} never ran, because the load ended first; raise the duration or `graceful_stop`"
            )
        }
        Objection::Unanswered { unanswered, requests } => format!(
            "{} of the requests were unanswered when the load ended; raise `graceful_stop`",
            share(*unanswered, *requests)
        ),
        Objection::Silence { since_ms } => {
            format!(
                "no request from {} on was answered; raise `graceful_stop`",
                job_time(*since_ms)
            )
        }
        Objection::Redirected { since_ms } => format!(
            "the target has redirected the load to another page from {} to the end; `run.max_missing: 100%` allows that",
            job_time(*since_ms)
        ),
        Objection::Threshold { label, reason } => format!("`{label}` is inconclusive: {reason}"),
        Objection::RepeatedData => {
            "a Python process was replaced, and has used its part of the data again; \
             `run.max_missing: 100%` allows that"
                .to_owned()
        }
        Objection::DirectorLost { description } => description.clone(),
        Objection::GateLost { at_ms } => {
            format!("the gate was lost, and the metrics end at {}", job_time(*at_ms))
        }
        Objection::EndedEarly { cause } => format!("the test ended early: {cause}"),
    }
}

fn failures_text(Failures { subject, name, failed, total, cause, metric }: &Failures) -> String {
    let noun = match subject {
        FailureSubject::Requests => "request",
        FailureSubject::Checks => "check",
        FailureSubject::Iterations => "iteration",
    };
    let of_name = match (subject, name) {
        (FailureSubject::Checks, Some(name)) => format!(" `{name}`"),
        _ => of(name.as_deref()),
    };
    let amount = match (failed, total) {
        (_, 1) => format!("the only {noun}"),
        _ if failed == total => format!("all {}", pluralize(*total, noun)),
        _ if name.is_some() || failed * 100 < *total => {
            format!("{} of {}", count(*failed), pluralize(*total, noun))
        }
        _ => format!("{} of the {noun}s", share(*failed, *total)),
    };

    let scope = if name.is_some() { " that selects them" } else { "" };
    let cause = in_parentheses(cause.as_deref());
    format!("{amount}{of_name} failed{cause}; to allow that, add a threshold on `{metric}`{scope}")
}

fn of(name: Option<&str>) -> String {
    name.map(|name| format!(" of {name}")).unwrap_or_default()
}

fn in_parentheses(cause: Option<&str>) -> String {
    cause.map(|cause| format!(" ({})", shortened(cause, CAUSE_CHARS_MAX))).unwrap_or_default()
}
