//! `hyperscale cluster status`: the cluster as one gate sees it.
//!
//! The gates decide by a majority of their voters, and so do the managers of each datacenter. A
//! gate or manager without a vote is a spare. The gate that is in charge of a job is its owner.

use hyperscale_api::{
    ClusterView, DatacenterView, GateView, LedDatacenterView, OwnerView, Standing,
};
use hyperscale_model::{DatacenterHealth, Fence, NodeId};
use hyperscale_results::{count, plain, pluralize};
use hyperscale_runner::exit::{Exit, Failure};

use super::voters::fetch_cluster;
use crate::console::print::{print, print_json};
use crate::flags::gate::ListArgs;
use crate::gate;

/// Maximum number of running jobs listed per owner.
const JOBS_SHOWN: usize = 5;

pub(super) async fn status(args: ListArgs) -> Result<Exit, Failure> {
    let view = fetch_cluster(&gate::api(&args.gate)?).await?;
    if args.output == "json" {
        print_json(&view)?;
    } else {
        print(&status_text(&view))?;
    }
    Ok(Exit::Passed)
}

/// Formats the status in order of importance: quorum, gates and datacenters, job owners.
fn status_text(view: &ClusterView) -> String {
    let mut lines = vec![quorum_line(view), String::new()];
    lines.extend(view.gates.iter().map(|gate| gate_line(gate, view)));

    lines.push(String::new());
    lines.extend(view.datacenters.iter().map(|datacenter| datacenter_line(datacenter, view)));
    if view.datacenters.is_empty() {
        lines.push("no datacenter is connected".to_owned());
    }

    if !view.owners.is_empty() {
        lines.push(String::new());
        lines.extend(view.owners.iter().map(|owner| owner_line(owner, view)));
    }
    lines.iter().map(|line| plain(line)).collect::<Vec<_>>().join("\n")
}

fn quorum_line(view: &ClusterView) -> String {
    let quorum = &view.quorum;
    let counts = format!(
        "quorum: {} of {} gates reachable, {} needed",
        quorum.reached, quorum.voters, quorum.needed
    );
    let Some(obstacle) = &quorum.why else {
        return counts + &wanted_suffix(quorum.wanted, quorum.voters);
    };

    // A spare reports that it cannot make decisions even if the voters can.
    let reaches_majority = quorum.voters > 0 && quorum.reached >= quorum.needed;
    if view.is_spare(view.gate) && reaches_majority {
        format!("{counts}; {obstacle}")
    } else {
        format!("NO QUORUM at {}: {obstacle}", node_label(view, view.gate))
    }
}

fn owner_line(owner: &OwnerView, view: &ClusterView) -> String {
    let gate = node_label(view, owner.gate);
    let running = owner.live.len();
    let mut line = format!("{gate}  {running} running, {} ended", owner.ended);

    for job in owner.live.iter().take(JOBS_SHOWN) {
        line += &format!(" {job}");
    }
    if running > JOBS_SHOWN {
        line += &format!(" and {} more", running - JOBS_SHOWN);
    }
    line
}

/// The wanted number of voters, if it differs from the current one.
fn wanted_suffix(wanted: Option<usize>, voters: usize) -> String {
    let other = wanted.filter(|wanted| *wanted != voters);
    other.map_or_else(String::new, |wanted| format!(" ({wanted} shall vote)"))
}

/// A node's ID with its name, if it has one.
fn node_label(view: &ClusterView, node: NodeId) -> String {
    match view.names.get(&node) {
        Some(name) => format!("{node} ({name})"),
        None => node.to_string(),
    }
}

fn gate_line(gate: &GateView, view: &ClusterView) -> String {
    let reachability = if gate.node == view.gate {
        "this gate"
    } else if gate.is_reached {
        "reachable"
    } else {
        "unreachable"
    };

    // Only a gate with a session can own jobs.
    let state = match gate {
        GateView { has_session: true, leads: true, .. } => "active, leader",
        GateView { has_session: true, .. } => "active",
        GateView { votes: true, .. } => "inactive",
        _ => "spare",
    };

    let GateView { node, name, software, .. } = gate;
    let history = if gate.has_history == Some(false) { "  fetching the history" } else { "" };
    format!("{node}  {name:<12} gate  {reachability:<13} {state:<18} {software}{history}")
        .trim_end()
        .to_owned()
}

fn datacenter_line(datacenter: &LedDatacenterView, cluster: &ClusterView) -> String {
    let leader = match (datacenter.leader, datacenter.fence) {
        (Some(leader), Some(Fence(fence))) => {
            format!("led by {}, fence {fence}", node_label(cluster, leader))
        }
        _ => "no leader".to_owned(),
    };
    let last_contact = match datacenter.heard_ms_ago / 1_000 {
        0 => "last contact now".to_owned(),
        seconds => format!("last contact {} s ago", count(seconds)),
    };

    let name = datacenter.view.datacenter.as_str();
    let managers = manager_summary(datacenter);
    let workers = worker_summary(&datacenter.view);
    let problems = problem_suffix(datacenter);
    format!("{name:<16} {leader}  {managers}, {workers}  {last_contact}{problems}")
}

fn manager_summary(datacenter: &LedDatacenterView) -> String {
    let LedDatacenterView { voters, wanted, reached, .. } = datacenter;
    let mut summary =
        pluralize(voters.len() as u64, "voting manager") + &wanted_suffix(*wanted, voters.len());

    // `reached` includes the leader itself, so an empty set means that the links are unknown.
    let unreachable = voters.difference(reached).count();
    if unreachable > 0 && !reached.is_empty() {
        summary += &format!(", {unreachable} of them unreachable");
    }

    let spares = reached.difference(voters).count();
    if spares > 0 {
        summary += &format!(", {}", pluralize(spares as u64, "spare"));
    }
    summary
}

fn worker_summary(view: &DatacenterView) -> String {
    let workers = pluralize(u64::from(view.workers), "worker");
    let mut summary = format!("{workers}, {} of {} cores free", view.free_cores, view.cores);
    if view.demand.cores_wanted > view.cores {
        summary += &format!(", {} wanted", view.demand.cores_wanted);
    }
    summary
}

/// Describes what is wrong with a datacenter. The text is empty if all is well.
fn problem_suffix(datacenter: &LedDatacenterView) -> String {
    let reachability = match datacenter.standing {
        Standing::Unknown | Standing::Reachable => "",
        Standing::Recovering => "  recovering",
        Standing::Flapping => "  FLAPPING",
        Standing::Suspected => "  NOT RESPONDING",
        Standing::Unreachable => "  UNREACHABLE",
    };

    let view = &datacenter.view;
    let stale = if view.is_fresh { "" } else { "  NO NEW WORK" };
    let health = match (view.health, &view.reason) {
        (DatacenterHealth::Healthy, _) | (_, None) => String::new(),
        (health, Some(reason)) => format!("  {}: {reason}", health.as_str()),
    };
    format!("{reachability}{stale}{health}")
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use hyperscale_api::QuorumView;
    use hyperscale_model::{DatacenterId, JobId, NodeId};

    use super::*;

    fn view(why: Option<&str>) -> ClusterView {
        let gate = |node, is_reached| GateView {
            node: NodeId(node),
            has_session: true,
            votes: true,
            leads: node == 1,
            is_reached,
            software: "0.1.0".to_owned(),
            name: format!("gate-{}", node - 1),
            heard_ms_ago: None,
            certificate_ends: None,
            has_history: Some(true),
        };
        ClusterView {
            gate: NodeId(1),
            max_duration_ms: None,
            members: Vec::new(),
            gates: vec![gate(1, true), gate(2, why.is_none())],
            quorum: QuorumView {
                voters: 3,
                wanted: Some(3),
                needed: 2,
                reached: if why.is_none() { 2 } else { 1 },
                can_decide: why.is_none(),
                why: why.map(str::to_owned),
            },
            datacenters: vec![LedDatacenterView {
                view: DatacenterView {
                    demand: Default::default(),
                    rtt_ms: None,
                    datacenter: DatacenterId::from("eu"),
                    is_fresh: why.is_none(),
                    workers: 2,
                    cores: 4,
                    free_cores: 3,
                    health: DatacenterHealth::Degraded,
                    is_idle: false,
                    reason: Some("2 of 3 workers are silent".to_owned()),
                },
                leader: Some(NodeId(9)),
                fence: Some(Fence(7)),
                standing: Standing::Suspected,
                heard_ms_ago: 12_345,
                voters: BTreeSet::from([NodeId(9)]),
                wanted: Some(1),
                reached: BTreeSet::from([NodeId(9)]),
            }],
            owners: vec![OwnerView {
                gate: NodeId(2),
                live: (0..7).map(|n| JobId::from_parts(n, 0)).collect(),
                ended: 3,
            }],
            names: BTreeMap::from([(NodeId(1), "gate-0".to_owned())]),
            removed: Vec::new(),
        }
    }

    #[test]
    fn the_status_shows_the_quorum_leaders_and_owners() {
        let text = status_text(&view(None));

        assert!(text.starts_with("quorum: 2 of 3 gates reachable, 2 needed\n"), "{text}");
        assert!(
            text.contains("node_0000000000000001  gate-0       gate  this gate     active, leader")
        );
        assert!(text.contains("eu               led by node_0000000000000009, fence 7"), "{text}");
        assert!(text.contains("1 voting manager, 2 workers, 3 of 4 cores free"), "{text}");
        assert!(
            text.contains("3 of 4 cores free  last contact 12 s ago  NOT RESPONDING"),
            "{text}"
        );
        assert!(text.contains("7 running, 3 ended job_") && text.ends_with("and 2 more"), "{text}");
    }

    #[test]
    fn without_a_quorum_the_first_line_says_so_and_why() {
        let text = status_text(&view(Some("2 of 3 gates are out of reach")));

        let first = "NO QUORUM at node_0000000000000001 (gate-0): 2 of 3 gates are out of reach\n";
        assert!(text.starts_with(first), "{text}");
        assert!(text.contains("unreachable   active") && text.contains("NO NEW WORK"), "{text}");
    }

    #[test]
    fn a_spare_that_reaches_enough_voters_sees_a_quorum() {
        let mut view = view(Some("this gate is a spare"));
        view.gates[0].votes = false;
        view.datacenters[0].reached.insert(NodeId(8));
        assert!(status_text(&view).starts_with("NO QUORUM"));

        view.quorum.reached = 3;

        assert!(
            status_text(&view)
                .starts_with("quorum: 3 of 3 gates reachable, 2 needed; this gate is a spare")
        );
        assert_eq!(
            [1, 2, 8, 9].map(|node| view.is_spare(NodeId(node))),
            [true, false, true, false]
        );
    }
}
