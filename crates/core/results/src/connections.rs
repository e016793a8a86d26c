//! The connections that a job has opened, and whether they were too few to spread its load.

use std::collections::BTreeMap;

use hyperscale_metrics::{Histogram, Stats, StepStats};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Load, LoadKind, Plan, Workflow};
use serde::{Deserialize, Serialize};

use crate::format::pluralize;

/// So few connections miss some replicas of an ordinary service.
const FEW_CONNECTIONS_MAX: u64 = 4;
/// With fewer requests for each connection, the test is too small to say anything about replicas.
const REQUESTS_PER_CONNECTION_MIN: u64 = 10;

/// The connections that a job has opened. Those of plug-ins, browsers, and Python's own
/// clients are not included.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ConnectionSummary {
    /// Number of connections in the whole job.
    pub opened: u64,
    /// The same number for each workflow that has opened any.
    pub by_workflow: BTreeMap<String, u64>,
    /// Sentences that name workflows whose load very few connections have carried.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl ConnectionSummary {
    pub(crate) fn of(plan: &Plan, stats: &Stats<Histogram>) -> Self {
        let mut summary = Self::default();
        for &(index, opened) in &stats.connections {
            let Some(workflow) = plan.workflow(index) else { continue };
            summary.opened += opened;
            summary.by_workflow.insert(workflow.name.clone(), opened);

            let traffic = Traffic::of(plan, stats, index);
            summary.warnings.extend(few_connections_warning(plan, workflow, opened, traffic));
        }
        summary
    }
}

/// The requests of a workflow.
#[derive(Clone, Copy)]
struct Traffic {
    requests: u64,
    /// Responses with a status code come from HTTP or gRPC, for which the test has settings.
    has_statuses: bool,
}

impl Traffic {
    fn of(plan: &Plan, stats: &Stats<Histogram>, workflow: WorkflowIndex) -> Self {
        let steps: Vec<&StepStats<Histogram>> = (stats.steps.iter())
            .filter(|(step, _)| {
                plan.steps.get(step.get()).is_some_and(|step| step.workflow == workflow)
            })
            .map(|(_, stats)| stats)
            .collect();
        Self {
            requests: steps.iter().map(|step| step.outcomes.total()).sum(),
            has_statuses: steps.iter().any(|step| !step.statuses.is_empty()),
        }
    }
}

fn few_connections_warning(
    plan: &Plan,
    workflow: &Workflow,
    opened: u64,
    traffic: Traffic,
) -> Option<String> {
    // A few looping VUs have a few connections, as the test asks for.
    let vus = match workflow.load {
        Load::ExternallyControlled { vus, .. } => vus,
        ref load => load.vus_max(),
    };
    let shares_pool = has_pool(plan) && traffic.has_statuses && u64::from(vus) > opened;
    let is_unexpected = workflow.load.kind() == LoadKind::Arrivals || shares_pool;
    let is_concentrated =
        opened <= FEW_CONNECTIONS_MAX && traffic.requests >= opened * REQUESTS_PER_CONNECTION_MIN;
    if !is_unexpected || !is_concentrated {
        return None;
    }

    Some(format!(
        "{} opened only {} for {}, so a load balancer may have left some replicas untested; {}",
        workflow.name,
        pluralize(opened, "connection"),
        pluralize(traffic.requests, "request"),
        advice(plan, workflow, traffic),
    ))
}

fn has_pool(plan: &Plan) -> bool {
    plan.protocols.get("http").is_some_and(|http| http["connections"]["pool"].is_object())
}

/// Names the change that gives a workflow more connections.
fn advice(plan: &Plan, workflow: &Workflow, traffic: Traffic) -> &'static str {
    let policies = plan.policies;
    let limits = plan.net.bandwidth.as_ref();
    let has_bandwidth = limits.is_some_and(|limits| limits.of_workflow(&workflow.name).is_some());

    if has_pool(plan) && traffic.has_statuses {
        "for more connections, remove `connections: pool`"
    } else if policies.records_own_metrics && !policies.reuses_idle_vus {
        "for more connections, raise `preAllocatedVUs`"
    } else if has_bandwidth || !traffic.has_statuses {
        "for more connections, use a fixed number of VUs instead of a rate"
    } else {
        "for more connections, add `--set defaults.http.min_connections=36`"
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_plan::Distribution;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const RATE: Load = Load::ConstantArrivalRate {
        rate: 10.0,
        duration: MINUTE,
        max_vus: 100,
        distribution: Distribution::Even,
    };

    fn warning(load: Load, opened: u64, requests: u64) -> Option<String> {
        let mut plan = crate::sample::result().plan;
        let pool = serde_json::json!({ "connections": { "pool": { "size": 100 } } });
        plan.protocols.insert("http".to_owned(), pool);
        let workflow = Workflow { load, ..plan.workflows[0].clone() };
        few_connections_warning(&plan, &workflow, opened, Traffic { requests, has_statuses: true })
    }

    #[test]
    fn an_arrival_rate_on_very_few_connections_gets_a_warning() {
        let text = warning(RATE, 2, 600).unwrap();

        assert!(text.contains("opened only 2 connections for 600 requests"), "{text}");
        assert_eq!((warning(RATE, 5, 600), warning(RATE, 2, 19)), (None, None));
    }

    #[test]
    fn looping_vus_get_a_warning_only_if_they_share_connections() {
        let looping = |vus| Load::ConstantVus { vus, duration: MINUTE };

        assert!(warning(looping(50), 2, 600).is_some());
        assert_eq!(warning(looping(2), 2, 600), None);
    }
}
