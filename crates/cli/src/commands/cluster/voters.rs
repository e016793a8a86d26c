//! Shared by `cluster add`, `remove`, and `resize`: node lookup, and waiting for voter changes.
//!
//! The gates share a replicated ledger, and so do the managers of each datacenter. The voters of a
//! ledger decide by majority. Its other members are spares, which can be given a vote.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_api::{ClusterView, Resize};
use hyperscale_client::Api;
use hyperscale_model::{DatacenterId, NodeId};
use hyperscale_results::plain;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use tokio::time::Instant;

use super::POLL_INTERVAL;
use crate::console::print::{print, print_json, say};
use crate::flags::gate::ListArgs;
use crate::flags::values;

/// Flags of commands that change the number of voters.
#[derive(Debug, clap::Args)]
pub(super) struct ChangeArgs {
    /// How long to wait for the change. If this time runs out, the change continues in the
    /// background
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = values::duration)]
    within: Duration,
    /// Return once the change is committed, for example before the new nodes are started
    #[arg(long, conflicts_with = "within")]
    no_wait: bool,
    #[command(flatten)]
    pub(super) list: ListArgs,
}

/// The gates, or the managers of a datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Ledger {
    /// `None` for the gates.
    pub(super) datacenter: Option<DatacenterId>,
    pub(super) voters: BTreeSet<NodeId>,
    /// The requested number of voters. It differs from `voters` while a change is in progress.
    pub(super) wanted: usize,
    /// Voters that are unreachable.
    pub(super) missing: BTreeSet<NodeId>,
    /// Voters and spares, with their names if they are known.
    members: BTreeMap<NodeId, Option<String>>,
}

impl Ledger {
    /// Returns the ledger of the gates, followed by that of each datacenter.
    pub(super) fn all(view: &ClusterView) -> Vec<Self> {
        let voters = view.gates.iter().filter(|gate| gate.votes).map(|gate| gate.node).collect();
        let reachable =
            view.gates.iter().filter(|gate| gate.is_reached).map(|gate| gate.node).collect();
        let mut ledgers = vec![Self::new(view, None, &voters, view.quorum.wanted, &reachable)];

        for managers in &view.datacenters {
            let datacenter = Some(managers.view.datacenter.clone());
            ledgers.push(Self::new(
                view,
                datacenter,
                &managers.voters,
                managers.wanted,
                &managers.reached,
            ));
        }
        ledgers
    }

    fn new(
        view: &ClusterView,
        datacenter: Option<DatacenterId>,
        voters: &BTreeSet<NodeId>,
        wanted: Option<usize>,
        reachable: &BTreeSet<NodeId>,
    ) -> Self {
        let members = voters.union(reachable).map(|node| (*node, view.names.get(node).cloned()));
        Self {
            datacenter,
            voters: voters.clone(),
            wanted: wanted.unwrap_or(voters.len()),
            missing: voters.difference(reachable).copied().collect(),
            members: members.collect(),
        }
    }

    /// The members that have this ID or name.
    fn members_named(&self, word: &str) -> impl Iterator<Item = NodeId> {
        // A word that is not an ID can still be a name.
        let id = word.parse::<NodeId>().ok();
        let members = self.members.iter();
        let found =
            members.filter(move |(node, name)| id == Some(**node) || name.as_deref() == Some(word));
        found.map(|(node, _)| *node)
    }

    /// Whether no change of the number of voters is in progress.
    fn is_settled(&self) -> bool {
        self.voters.len() == self.wanted
    }

    fn satisfies(&self, request: &Resize) -> bool {
        self.datacenter == request.datacenter
            && self.voters.len() == request.voters
            && self.wanted == request.voters
            && request.nodes.is_subset(&self.voters)
    }
}

pub(super) async fn fetch_cluster(api: &Api) -> Result<ClusterView, Failure> {
    api.get("/cluster").await.map_err(|error| api_failure(&error))
}

/// A gate or manager, with the ledger that it belongs to.
#[derive(Clone, Copy)]
pub(super) struct Member<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) node: NodeId,
}

/// Returns the one gate or manager that has this ID or name.
pub(super) fn find_member<'a>(ledgers: &'a [Ledger], word: &str) -> Result<Member<'a>, Failure> {
    let mut found = Vec::new();
    for ledger in ledgers {
        found.extend(ledger.members_named(word).map(|node| Member { ledger, node }));
    }

    let message = match found.as_slice() {
        [one] => return Ok(*one),
        [] => format!(
            "no running gate or manager has the ID or name `{word}`; workers do not vote, and \
             `hyperscale cluster status` has the IDs of unreachable gates"
        ),
        several => ambiguous_name_message(word, several.iter().map(|member| member.node)),
    };
    Err(Failure::new(Exit::Invalid, message))
}

pub(super) fn ambiguous_name_message(name: &str, nodes: impl Iterator<Item = NodeId>) -> String {
    let ids: Vec<String> = nodes.map(|node| node.to_string()).collect();
    format!("several nodes have the name `{name}`; use one of the IDs {}", ids.join(", "))
}

async fn commit(api: &Api, ledger: &Ledger, request: &Resize) -> Result<(), Failure> {
    if !ledger.satisfies(request) {
        let committed: Result<Resize, _> = api.post("/cluster/resize", request).await;
        committed.map_err(|error| api_failure(&error))?;
    }
    Ok(())
}

/// Commits a voter change unless it is already in effect, and waits for it to complete. If another
/// change completes meanwhile, `build_request` computes the request again from the new state. `add`
/// needs this, because its request lists all current voters together with the new ones.
pub(super) async fn change(
    api: &Api,
    ledger: &Ledger,
    build_request: &dyn Fn(&Ledger) -> Resize,
    args: &ChangeArgs,
) -> Result<Exit, Failure> {
    let deadline = Instant::now() + args.within;
    let mut request = build_request(ledger);
    commit(api, ledger, &request).await?;

    loop {
        let view = fetch_cluster(api).await?;
        let ledgers = Ledger::all(&view);
        let current = ledgers.iter().find(|current| current.datacenter == ledger.datacenter);

        if let Some(current) = current
            && current.is_settled()
            && build_request(current) != request
        {
            request = build_request(current);
            commit(api, current, &request).await?;
        }

        let is_done = current.is_some_and(|current| current.satisfies(&request));
        if is_done || args.no_wait || Instant::now() >= deadline {
            print_outcome(&view, &request, is_done, &args.list)?;
            return Ok(if is_done || args.no_wait { Exit::Passed } else { Exit::Refused });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Prints the requested number of voters, or the whole cluster status as JSON. Unless `is_done`,
/// the change is committed but has not taken effect yet.
fn print_outcome(
    view: &ClusterView,
    request: &Resize,
    is_done: bool,
    args: &ListArgs,
) -> Result<(), Failure> {
    let group = match &request.datacenter {
        Some(datacenter) => format!("managers of {datacenter}"),
        None => "gates".to_owned(),
    };
    let count = request.voters;

    if args.output == "json" {
        print_json(view)?;
    } else if is_done {
        // `plain` replaces any control characters in the datacenter's name.
        print(&plain(&format!("voting {group}: {count}")))?;
    } else {
        print(&plain(&format!(
            "voting {group}: {count} once enough of them run and hold the data; see `hyperscale \
             cluster status`"
        )))?;
    }

    // A majority of 4 is 3, so 4 voters tolerate one failure, as 3 voters do.
    if count.is_multiple_of(2) {
        say(&format!("warning: {count} voters tolerate no more failures than {}", count - 1));
    }
    Ok(())
}
