//! `hyperscale cluster remove`: permanently removes a gate or manager.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_api::{ClusterView, NodeRef};
use hyperscale_client::Api;
use hyperscale_model::NodeId;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use tokio::time::Instant;

use super::POLL_INTERVAL;
use super::voters::{self, Ledger};
use crate::console::print::{print, print_json, say};
use crate::flags::gate::ListArgs;
use crate::gate;

/// Maximum time to wait for a committed removal to take effect.
const REMOVAL_WITHIN: Duration = Duration::from_secs(30);

/// After this time, the command prints what it is waiting for.
const SLOW_AFTER: Duration = Duration::from_secs(3);

/// Flags of `cluster remove`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hyperscale cluster remove node_51f0c2a9be8d7763
  hyperscale cluster remove gate-4 --gate 10.0.0.5:7780")]
pub(crate) struct RemoveArgs {
    /// Name of a machine, whose gate and manager are both removed, or the ID of a node
    pub(crate) node: String,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// Resolves a name. Refuses a spare while a voter is unreachable: the replacement of a lost node
/// usually has the same name, and is not the one to remove.
fn resolve_name(view: &ClusterView, name: &str) -> Result<Vec<NodeId>, Failure> {
    let ledgers = Ledger::all(view);

    for ledger in &ledgers {
        let spare = ledger.members_named(name).find(|node| !ledger.voters.contains(node));
        if let Some((node, lost)) = spare.zip(ledger.missing.first()) {
            let message = format!(
                "`{name}` is a running spare, and the voter {lost} is unreachable; name by its ID the \
                 one to remove: {lost} if the spare replaces it, or else {node}"
            );
            return Err(Failure::new(Exit::Invalid, message));
        }
    }

    // The gate refuses to remove an only voter. It must do so before the machine's other role, and
    // with it the whole process, is gone. Otherwise, the gate goes last, because it may be the one
    // that responds.
    let mut members = voters::find_members(&ledgers, name)?;
    members
        .sort_by_key(|member| (member.ledger.voters.len() > 1, member.ledger.datacenter.is_none()));
    Ok(members.iter().map(|member| member.node).collect())
}

/// Removes a node, and waits until it has lost its vote. The gates vote on the entries of a
/// replicated log, their ledger, and so do the managers of each datacenter.
pub(super) async fn remove(args: RemoveArgs) -> Result<Exit, Failure> {
    let RemoveArgs { node, list } = args;
    let api = gate::api(&list.gate)?;
    let nodes = match node.parse() {
        Ok(node) => vec![node],
        Err(_name) => resolve_name(&voters::fetch_cluster(&api).await?, &node)?,
    };
    for &node in &nodes {
        let response: Result<NodeRef, _> = api.post("/cluster/remove", &NodeRef { node }).await;
        response.map_err(|error| api_failure(&error))?;
    }

    let node = nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ");
    let view = wait_for_removal(&api, &nodes, &node).await?;
    let is_removed = !has_vote(&view, &nodes);

    if list.output == "json" {
        print_json(&view)?;
    } else if is_removed {
        print(&format!("removed {node}; remaining voters: {}", voter_summary(&view)))?;
        warn_of_two_voters(&view)?;
    } else {
        print(&format!(
            "{node} still votes: it is removed once a majority of the other voters is \
             reachable; see `hyperscale cluster status`"
        ))?;
    }
    Ok(if is_removed { Exit::Passed } else { Exit::Refused })
}

/// Polls until the nodes have lost their votes or the time is up, and returns the last status.
async fn wait_for_removal(
    api: &Api,
    nodes: &[NodeId],
    names: &str,
) -> Result<ClusterView, Failure> {
    let started = Instant::now();
    let mut has_explained_delay = false;
    loop {
        let view = voters::fetch_cluster(api).await?;
        if !has_vote(&view, nodes) {
            return Ok(view);
        }

        if !has_explained_delay && started.elapsed() >= SLOW_AFTER {
            has_explained_delay = true;
            say(&format!(
                "the removal of {names} is committed, and continues even if you stop this command; it \
                 needs a majority of the other voters"
            ));
        }
        if started.elapsed() >= REMOVAL_WITHIN {
            return Ok(view);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// A majority of two voters is both of them, so such a ledger tolerates no failure.
fn warn_of_two_voters(view: &ClusterView) -> Result<(), Failure> {
    let mut counts = voter_counts(view);
    counts.retain(|_, count| *count == 2);
    if counts.is_empty() {
        return Ok(());
    }

    let ledgers: Vec<&str> = counts.into_keys().collect();
    print(&format!(
        "two voters are left, and both are needed ({}): start a replacement or remove another \
         one, and stop no other node until then",
        ledgers.join(", ")
    ))
}

fn has_vote(view: &ClusterView, nodes: &[NodeId]) -> bool {
    voters(view).any(|(_, voter)| nodes.contains(&voter))
}

/// All voters, each with the name of its ledger: `gates`, or a datacenter.
fn voters(view: &ClusterView) -> impl Iterator<Item = (&str, NodeId)> {
    let gates = view.gates.iter().filter(|gate| gate.votes).map(|gate| ("gates", gate.node));
    // A datacenter whose managers were all removed never reports that.
    let datacenters = view.datacenters.iter().filter(|datacenter| {
        datacenter.view.is_fresh
            || datacenter.voters.iter().any(|voter| !view.removed.contains(voter))
    });
    let managers = datacenters.flat_map(|datacenter| {
        let name = datacenter.view.datacenter.as_str();
        datacenter.voters.iter().map(move |manager| (name, *manager))
    });
    gates.chain(managers)
}

/// The number of voters per ledger.
fn voter_counts(view: &ClusterView) -> BTreeMap<&str, usize> {
    let mut all: BTreeMap<&str, usize> = BTreeMap::new();
    for (ledger, _) in voters(view) {
        *all.entry(ledger).or_default() += 1;
    }
    all
}

fn voter_summary(view: &ClusterView) -> String {
    let all: Vec<String> =
        voter_counts(view).iter().map(|(name, count)| format!("{name} {count}")).collect();
    all.join(", ")
}
