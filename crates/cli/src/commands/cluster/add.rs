//! `hyperscale cluster add`: gives spares a vote.

use std::collections::BTreeSet;

use hyperscale_api::Resize;
use hyperscale_model::NodeId;
use hyperscale_runner::exit::{Exit, Failure};

use super::voters::{self, Change, ChangeArgs, Ledger};
use crate::console::print::say;
use crate::gate;

/// Flags of `cluster add`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale cluster add gate-1 gate-2
  hyperscale cluster add node_51f0c2a9be8d7763 node_813a6d548ba6bcc5 --gate 10.0.0.5:7780")]
pub(crate) struct AddArgs {
    /// Names of machines, whose gates and managers all get a vote, or IDs of nodes
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn add(args: AddArgs) -> Result<Exit, Failure> {
    let api = gate::api(&args.change.list.gate)?;
    // The gates share one replicated ledger, and so do the managers of each datacenter. A spare is
    // a member of a ledger that does not vote.
    let ledgers = Ledger::all(&voters::fetch_cluster(&api).await?);

    let mut members = Vec::new();
    for name in &args.nodes {
        members.extend(voters::find_members(&ledgers, name)?);
    }

    let mut changes = Vec::new();
    for ledger in &ledgers {
        let of_ledger = members.iter().filter(|member| member.ledger == ledger);
        let added: BTreeSet<NodeId> = of_ledger.map(|member| member.node).collect();
        if !added.is_empty() {
            changes.push(addition(ledger, added));
        }
    }
    voters::change(&api, &changes, &args.change).await
}

fn addition(ledger: &Ledger, added: BTreeSet<NodeId>) -> Change<'_> {
    if let Some(lost) = ledger.missing.first() {
        say(&format!(
            "warning: the voter {lost} is unreachable; if it is lost for good, run `hyperscale \
             cluster remove {lost}`, and a spare takes its place"
        ));
    }

    let build_request = move |ledger: &Ledger| {
        let nodes = &ledger.voters | &added;
        Resize { datacenter: ledger.datacenter.clone(), voters: nodes.len(), nodes }
    };
    Change { ledger, build_request: Box::new(build_request) }
}
