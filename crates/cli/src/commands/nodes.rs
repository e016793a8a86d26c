//! `hyperscale nodes`: the nodes of a cluster.

use hyperscale_api::{ClusterView, NodeView};
use hyperscale_results::plain;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use hyperscale_wire::NodeState;

use crate::console::print::{print, print_json};
use crate::flags::gate::ListArgs;
use crate::gate;

pub(crate) async fn nodes(args: ListArgs) -> Result<Exit, Failure> {
    let nodes: Vec<NodeView> =
        gate::api(&args.gate)?.get("/nodes").await.map_err(|error| api_failure(&error))?;
    if args.output == "json" {
        print_json(&nodes)?;
        return Ok(Exit::Passed);
    }

    let cluster: ClusterView =
        gate::api(&args.gate)?.get("/cluster").await.map_err(|error| api_failure(&error))?;
    for view in &nodes {
        print(&plain(node_line(view, &cluster).trim_end()))?;
    }
    Ok(Exit::Passed)
}

fn node_line(view: &NodeView, cluster: &ClusterView) -> String {
    let NodeView { node, software, name, .. } = view;
    let role = view.role.as_str();
    let datacenter = view.datacenter.as_ref().map_or("-", |datacenter| datacenter.as_str());

    let state = state_name(view);
    let cores = match view.cores {
        0 => String::new(),
        cores if view.load.lost => format!("{cores} cores, {} s ago", view.load.silent_ms / 1_000),
        cores => format!("{} of {cores} cores free", view.free_cores),
    };

    let remark = remark(view, cluster);
    let capabilities = view.load.capabilities.as_deref().unwrap_or_default().join(", ");
    format!(
        "{node}  {name:<20} {role:<8} {datacenter:<16} {state:<10} {cores:<20} {software}{remark}  \
         {capabilities}"
    )
}

/// Returns the most important fact about a node that its state does not show.
fn remark(view: &NodeView, cluster: &ClusterView) -> &'static str {
    let signals = view.load.signals;
    if !view.is_fresh {
        " (stale)"
    } else if cluster.is_spare(view.node) {
        " (spare)"
    } else if !signals.alive || view.state == NodeState::Draining {
        // The state already explains why the node takes no work.
        ""
    } else if !signals.progress {
        " (no progress)"
    } else if !signals.ready && view.state != NodeState::Ready {
        " (not ready)"
    } else {
        ""
    }
}

const fn state_name(view: &NodeView) -> &'static str {
    match view.state {
        // A worker is lost if it has disappeared without draining.
        _ if view.load.lost => "lost",
        NodeState::Ready
            if view.is_fresh && view.load.signals.alive && !view.load.signals.ready =>
        {
            "not ready"
        }
        NodeState::Leading => "leading",
        NodeState::Following => "following",
        NodeState::Ready => "ready",
        NodeState::Draining => "draining",
        NodeState::Silent => "silent",
    }
}
