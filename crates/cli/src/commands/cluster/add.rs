//! `hyperscale cluster add`: gives spares a vote.

use hyperscale_api::Resize;
use hyperscale_runner::exit::{Exit, Failure};

use super::voters::{self, ChangeArgs, Ledger, Member};
use crate::console::print::say;
use crate::gate;

/// Flags of `cluster add`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale cluster add gate-1 gate-2
  hyperscale cluster add node_51f0c2a9be8d7763 node_813a6d548ba6bcc5 --gate 10.0.0.5:7780")]
pub(crate) struct AddArgs {
    /// IDs or names of gates, or of managers of one datacenter
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn add(args: AddArgs) -> Result<Exit, Failure> {
    let api = gate::api(&args.change.list.gate);
    // The gates share one replicated ledger, and so do the managers of each datacenter. A spare is
    // a member of a ledger that does not vote.
    let ledgers = Ledger::all(&voters::fetch_cluster(&api).await?);

    let mut members = Vec::new();
    for name in &args.nodes {
        members.push(voters::find_member(&ledgers, name)?);
    }
    let Some(ledger) = common_ledger(&members) else {
        let message = "add the gates, and the managers of each datacenter, in separate commands";
        return Err(Failure::new(Exit::Invalid, message));
    };

    if let Some(lost) = ledger.missing.first() {
        say(&format!(
            "warning: the voter {lost} is unreachable; if it is lost for good, run `hyperscale \
             cluster remove {lost}`, and a spare takes its place"
        ));
    }

    // The request lists all voters, so it is built again if another change completes first.
    let build_request = |ledger: &Ledger| {
        // This is a set, so a node that already votes is not counted twice.
        let mut nodes = ledger.voters.clone();
        nodes.extend(members.iter().map(|member| member.node));
        Resize { datacenter: ledger.datacenter.clone(), voters: nodes.len(), nodes }
    };
    // This sends the request, waits for the change unless `--no-wait` is given, and prints the
    // outcome.
    voters::change(&api, ledger, &build_request, &args.change).await
}

/// Returns the ledger of the members, if they all belong to the same one.
fn common_ledger<'a>(members: &[Member<'a>]) -> Option<&'a Ledger> {
    let ledger = members.first()?.ledger;
    members.iter().all(|member| member.ledger == ledger).then_some(ledger)
}
