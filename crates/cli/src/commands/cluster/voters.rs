//! Shared by `cluster add`, `remove`, and `resize`: node lookup, and waiting for voter changes.
//!
//! The gates share a replicated ledger, and so do the managers of each datacenter. The voters of a
//! ledger decide by majority. Its other members are spares, which can be given a vote.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_api::{ClusterView, Resize};
use hyperscale_client::Api;
use hyperscale_model::{DatacenterId, NodeId, Role};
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

        // A gate that has restarted knows a silent datacenter only from the record of its members.
        let mut silent: BTreeMap<&DatacenterId, BTreeSet<NodeId>> = BTreeMap::new();
        for member in &view.members {
            if let Some(datacenter) = &member.datacenter
                && view.datacenters.iter().all(|known| known.view.datacenter != *datacenter)
            {
                silent.entry(datacenter).or_default().insert(member.node);
            }
        }
        ledgers.extend(silent.into_iter().map(|(datacenter, managers)| {
            Self::new(view, Some(datacenter.clone()), &managers, None, &BTreeSet::new())
        }));
        ledgers
    }

    fn new(
        view: &ClusterView,
        datacenter: Option<DatacenterId>,
        voters: &BTreeSet<NodeId>,
        wanted: Option<usize>,
        reachable: &BTreeSet<NodeId>,
    ) -> Self {
        let members = voters.union(reachable).filter(|node| !view.removed.contains(node));
        let members = members.map(|node| (*node, view.names.get(node).cloned()));
        Self {
            datacenter,
            voters: voters.clone(),
            wanted: wanted.unwrap_or(voters.len()),
            missing: voters.difference(reachable).copied().collect(),
            members: members.collect(),
        }
    }

    /// The members that have this ID or name.
    pub(super) fn members_named(&self, word: &str) -> impl Iterator<Item = NodeId> {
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

impl Member<'_> {
    pub(super) fn place(self) -> NamedNode {
        let datacenter = self.ledger.datacenter.clone();
        let role = if datacenter.is_some() { Role::Manager } else { Role::Gate };
        NamedNode {
            node: self.node,
            role,
            datacenter,
            is_reachable: !self.ledger.missing.contains(&self.node),
        }
    }
}

/// A node that has the name which the user has given.
pub(super) struct NamedNode {
    pub(super) node: NodeId,
    pub(super) role: Role,
    pub(super) datacenter: Option<DatacenterId>,
    pub(super) is_reachable: bool,
}

/// Returns the gate or manager with this ID, or those of the machine with this name.
pub(super) fn find_members<'a>(
    ledgers: &'a [Ledger],
    word: &str,
) -> Result<Vec<Member<'a>>, Failure> {
    let mut found = Vec::new();
    for ledger in ledgers {
        found.extend(ledger.members_named(word).map(|node| Member { ledger, node }));
    }
    if found.is_empty() {
        return Err(Failure::invalid(format!(
            "no gate or manager has the ID or name `{word}`; workers do not vote, and `hyperscale \
             cluster status` lists the others"
        )));
    }

    check_one_machine(word, &found.iter().map(|member| member.place()).collect::<Vec<_>>())?;
    Ok(found)
}

/// Refuses a name that several machines have. One machine runs each role at most once.
pub(super) fn check_one_machine(name: &str, nodes: &[NamedNode]) -> Result<(), Failure> {
    let roles: BTreeSet<Role> = nodes.iter().map(|named| named.role).collect();
    let datacenters: BTreeSet<_> =
        nodes.iter().filter_map(|named| named.datacenter.as_ref()).collect();
    if roles.len() == nodes.len() && datacenters.len() <= 1 {
        return Ok(());
    }

    let describe = |NamedNode { node, role, datacenter, is_reachable }: &NamedNode| {
        let place = datacenter.as_ref().map_or_else(String::new, |name| format!(" in {name}"));
        let state = if *is_reachable { "" } else { ", unreachable" };
        format!("{node} ({role}{place}{state})")
    };
    let ids: Vec<String> = nodes.iter().map(describe).collect();
    let message =
        format!("several nodes have the name `{name}`; use one of the IDs {}", ids.join(", "));
    Err(Failure::invalid(plain(&message)))
}

async fn commit(api: &Api, ledger: &Ledger, request: &Resize) -> Result<(), Failure> {
    if !ledger.satisfies(request) {
        let committed: Result<Resize, _> = api.post("/cluster/resize", request).await;
        committed.map_err(|error| api_failure(&error))?;
    }
    Ok(())
}

/// A change of the voters of one ledger. If another change completes meanwhile, `build_request`
/// computes the request again from the new state. `add` needs this, because its request lists all
/// current voters together with the new ones.
pub(super) struct Change<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) build_request: Box<dyn Fn(&Ledger) -> Resize + 'a>,
}

/// Commits the changes that are not in effect yet, waits for all to complete, and prints the outcome.
pub(super) async fn change(
    api: &Api,
    changes: &[Change<'_>],
    args: &ChangeArgs,
) -> Result<Exit, Failure> {
    let deadline = Instant::now() + args.within;
    let mut requests = Vec::new();
    for Change { ledger, build_request } in changes {
        let request = build_request(ledger);
        commit(api, ledger, &request).await?;
        requests.push(request);
    }

    loop {
        let view = fetch_cluster(api).await?;
        let ledgers = Ledger::all(&view);
        for (change, request) in changes.iter().zip(&mut requests) {
            let current = ledgers.iter().find(|current| current.datacenter == request.datacenter);
            if let Some(current) = current.filter(|current| current.is_settled())
                && (change.build_request)(current) != *request
            {
                *request = (change.build_request)(current);
                commit(api, current, request).await?;
            }
        }

        let is_done = |request: &Resize| ledgers.iter().any(|ledger| ledger.satisfies(request));
        let is_accepted = args.no_wait || requests.iter().all(is_done);
        if is_accepted || Instant::now() >= deadline {
            if args.list.output == "json" {
                print_json(&view)?;
            }
            for request in &requests {
                print_outcome(request, is_done(request), &args.list)?;
            }
            return Ok(if is_accepted { Exit::Passed } else { Exit::Refused });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Prints the requested number of voters. Unless `is_done`, the change is committed but has not
/// taken effect yet.
fn print_outcome(request: &Resize, is_done: bool, args: &ListArgs) -> Result<(), Failure> {
    let group = match &request.datacenter {
        Some(datacenter) => format!("managers of {datacenter}"),
        None => "gates".to_owned(),
    };
    let count = request.voters;

    if args.output != "json" {
        let condition = if is_done {
            ""
        } else {
            " once enough of them run and hold the data; see `hyperscale cluster status`"
        };
        // `plain` replaces any control characters in the datacenter's name.
        print(&plain(&format!("voting {group}: {count}{condition}")))?;
    }

    // A majority of 4 is 3, so 4 voters tolerate one failure, as 3 voters do.
    if count.is_multiple_of(2) {
        say(&format!("warning: {count} voters tolerate no more failures than {}", count - 1));
    }
    Ok(())
}
