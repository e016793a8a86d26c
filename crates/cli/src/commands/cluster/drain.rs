//! `hyperscale cluster drain`: asks a node to hand over its work and leave.

use std::time::Duration;

use hyperscale_api::{NodeRef, NodeView};
use hyperscale_client::{Api, ApiError};
use hyperscale_model::{NodeId, Role};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use hyperscale_wire::NodeState;
use tokio::time::Instant;

use super::POLL_INTERVAL;
use super::voters::{NamedNode, check_one_machine, fetch_cluster};
use crate::console::print::print;
use crate::flags::gate::ListArgs;
use crate::flags::values;
use crate::gate;

/// The drain request can be lost, so it is repeated until the node has left.
const RESEND_INTERVAL: Duration = Duration::from_secs(5);

/// Flags of `cluster drain`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hyperscale cluster drain worker-3
  hyperscale cluster drain node_51f0c2a9be8d7763 --within 5m --gate 10.0.0.5:7780")]
pub(crate) struct DrainArgs {
    /// Name of a machine, whose roles all leave, or the ID of a node
    pub(crate) node: String,
    /// Maximum time to wait
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = values::duration)]
    pub(crate) within: Duration,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// The roles of a machine in the order in which they leave: each may report through the next one.
async fn resolve_name(api: &Api, name: &str) -> Result<Vec<NodeId>, Failure> {
    let nodes: Vec<NodeView> = api.get("/nodes").await.map_err(|error| api_failure(&error))?;
    let mut found: Vec<NamedNode> = nodes
        .into_iter()
        .filter(|view| view.name == name && !view.load.lost)
        .map(|NodeView { node, role, datacenter, is_fresh, .. }| NamedNode {
            node,
            role,
            datacenter,
            is_reachable: is_fresh,
        })
        .collect();
    if found.is_empty() {
        let message = format!("no node has the ID or name `{name}`; `hyperscale nodes` lists them");
        return Err(Failure::invalid(message));
    }

    check_one_machine(name, &found)?;
    found.sort_by_key(|named| std::cmp::Reverse(named.role));
    Ok(found.iter().map(|named| named.node).collect())
}

/// Asks a node or all roles of a machine to leave, and waits until they have left.
pub(super) async fn drain(args: DrainArgs) -> Result<Exit, Failure> {
    let DrainArgs { node: name, within, list } = args;
    let api = gate::api(&list.gate)?;
    let nodes = match name.parse() {
        Ok(node) => vec![node],
        Err(_not_an_id) => resolve_name(&api, &name).await?,
    };

    let deadline = Instant::now() + within;
    for node in nodes {
        if !drain_node(&api, node, &name, deadline).await? {
            print(&format!("{name} has not left yet"))?;
            return Ok(Exit::Refused);
        }
    }
    print(&format!("{name} has left"))?;
    Ok(Exit::Passed)
}

/// Returns whether the node has left before the deadline.
async fn drain_node(
    api: &Api,
    node: NodeId,
    name: &str,
    deadline: Instant,
) -> Result<bool, Failure> {
    // The node to drain may be the same gate that serves this command's requests.
    let is_responding_gate = fetch_cluster(api).await?.gate == node;

    let mut next_request = Instant::now();
    // Once the gate has accepted a request, its errors are tolerated until the deadline.
    let mut is_accepted = false;
    loop {
        let now = Instant::now();
        let nodes: Result<Vec<NodeView>, _> = api.get("/nodes").await;
        let may_be_present = match &nodes {
            Ok(nodes) => is_present(nodes, node),
            Err(error) if is_accepted => !shows_departure(error, is_responding_gate),
            Err(error) => return Err(api_failure(error)),
        };

        if is_accepted && !may_be_present {
            return Ok(true);
        }
        if is_accepted && now >= deadline {
            if let Err(error) = &nodes {
                let context = format!("cannot confirm that {name} is gone");
                return Err(Failure::caused(Exit::Refused, &context, error));
            }
            return Ok(false);
        }

        if now >= next_request {
            let response: Result<NodeRef, _> = api.post("/cluster/drain", &NodeRef { node }).await;
            if !is_accepted {
                response.map_err(|error| api_failure(&error))?;
                is_accepted = true;
            }
            next_request = now + RESEND_INTERVAL;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether the gate's list shows a node as present.
fn is_present(nodes: &[NodeView], node: NodeId) -> bool {
    let Some(drained) = nodes.iter().find(|view| view.node == node) else { return false };

    // The only manager of a datacenter stays listed, because no other can report that it has left.
    // Its silence alone could mean that it was cut off before it received the request.
    let has_announced_leaving =
        drained.role == Role::Manager && drained.load.leaves_in_ms.is_some();
    !(has_announced_leaving && drained.state == NodeState::Silent)
}

/// Whether an error means that the drained node has left. A gate cannot report its own departure,
/// so a lost connection is the only sign of it. No error says anything about another node.
const fn shows_departure(error: &ApiError, is_responding_gate: bool) -> bool {
    is_responding_gate && matches!(error, ApiError::Unreachable { .. } | ApiError::Broken(_))
}

#[cfg(test)]
mod tests {
    use hyperscale_wire::NodeLoad;

    use super::*;

    fn silent_manager(leaves_in_ms: Option<u64>) -> NodeView {
        NodeView {
            node: NodeId(1),
            role: Role::Manager,
            datacenter: Some("eu".into()),
            state: NodeState::Silent,
            is_fresh: false,
            cores: 0,
            free_cores: 0,
            software: String::new(),
            name: String::new(),
            load: NodeLoad { leaves_in_ms, ..NodeLoad::default() },
        }
    }

    #[test]
    fn a_silent_manager_has_left_only_if_it_has_announced_that() {
        let cut_off = silent_manager(None);
        let departed = silent_manager(Some(0));

        assert!(is_present(&[cut_off], NodeId(1)));
        assert!(!is_present(&[departed], NodeId(1)));
    }

    #[test]
    fn only_a_lost_connection_to_the_drained_gate_shows_that_it_has_left() {
        let unreachable = ApiError::Unreachable {
            address: "127.0.0.1:7780".to_owned(),
            source: hyperscale_client::UnreachableCause::NotListening,
        };

        assert!(shows_departure(&unreachable, true));
        assert!(!shows_departure(&unreachable, false));
        assert!(!shows_departure(&ApiError::Silent, true));
    }
}
