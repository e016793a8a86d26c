//! Finds out whether a permanent cluster lets Locust's runner control a job.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_api::{ClusterView, NodeView};
use hyperscale_client::{Api, ApiError, SubmitError};
use hyperscale_locust::LiveControl;
use hyperscale_model::JobId;
use hyperscale_node::Quota;
use hyperscale_plan::Plan;
use hyperscale_results::{length, millis};
use hyperscale_yaml::Compiled;

use crate::exit::Failure;
use crate::frontend::say;
use crate::gate;

/// Asks the gate for its nodes. If that fails, the submission retries and reports the error.
pub async fn live_control_on(api: &Api) -> LiveControl {
    let Ok(nodes) = api.get::<Vec<NodeView>>("/nodes").await else { return LiveControl::IfNeeded };

    // Optional live control is not worth losing the failover to another datacenter.
    let datacenters: BTreeSet<_> = nodes.iter().flat_map(|node| &node.datacenter).collect();
    if datacenters.len() > 1 { LiveControl::LastResort } else { LiveControl::ForKeyboard }
}

/// Makes the gate's `--max-duration` the deadline of a job whose end is unknown. Shortening the load
/// instead would let a run pass although the limit has cut it off.
///
/// If the gate does not respond, or the job cannot fit, the submission reports the error.
pub async fn fit_deadline_to_gate(api: &Api, plan: &mut Plan) {
    let Ok(cluster) = api.get::<ClusterView>("/cluster").await else { return };
    let Some(limit) = cluster.max_duration_ms.map(Duration::from_millis) else { return };

    let deadline = limit.saturating_sub(Quota::counted_stop_time(plan));
    if !deadline.is_zero() && deadline < plan.planned_duration() {
        plan.run.deadline = deadline;
        say(&format!(
            "this run times out after {}, because of the gate's --max-duration; stop it before then",
            length(millis(deadline))
        ));
    }
}

/// Submits a test. Returns `None` if the gate might accept it with [`LiveControl::Unavailable`].
/// For example, a gate with `--max-duration` needs to know when a shape ends.
pub async fn try_submit(api: &Api, test: Compiled) -> Result<Option<JobId>, Failure> {
    gate::announce_uploads(&test)?;
    let needs_client = test.plan.policies.needs_director;
    let is_directed = test.plan.is_directed();

    match Box::pin(api.submit(test.plan, test.blobs, test.secrets)).await {
        Ok(job) => Ok(Some(job)),
        Err(SubmitError::Refused(ApiError::Refused(problem)))
            if (is_directed && problem.kind == "cannot-steer")
                || (needs_client && problem.kind == "over-quota") =>
        {
            say(&format!(
                "warning: loading the locustfile again to plan its load in advance, because the \
                 gate has refused live control: {}",
                problem.detail
            ));
            Ok(None)
        }
        Err(error) => Err(gate::not_submitted(&error)),
    }
}
