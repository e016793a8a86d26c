//! `hyperscale cluster resize`: sets the number of voters.

use std::collections::BTreeSet;

use hyperscale_api::Resize;
use hyperscale_model::{DatacenterId, NodeId, VOTERS_MAX};
use hyperscale_runner::exit::{Exit, Failure};

use super::voters::{self, Change, ChangeArgs, Ledger};
use crate::gate;

/// Flags of `cluster resize`.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("count").required(true),
    after_help = "Examples:
  hyperscale cluster resize --gates 5 --no-wait
  hyperscale cluster resize --gates 3 --keep gate-0,gate-1,gate-2
  hyperscale cluster resize --managers 1 --datacenter eu --keep eu-0"
)]
pub(crate) struct ResizeArgs {
    // Fields named `gates` and `datacenter` would get their defaults from the configuration file.
    /// Number of voting gates
    #[arg(long = "gates", value_name = "N", group = "count", value_parser = voter_count)]
    voting_gates: Option<usize>,
    /// Number of voting managers
    #[arg(long = "managers", value_name = "N", group = "count", requires = "place", value_parser = voter_count)]
    voting_managers: Option<usize>,
    /// Datacenter to which --managers applies
    #[arg(long = "datacenter", value_name = "NAME", conflicts_with = "voting_gates")]
    place: Option<String>,
    /// IDs or names of the nodes that keep their vote. The other nodes become spares. You need this
    /// flag only when you reduce the number of voters
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    keep: Vec<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Debug, thiserror::Error)]
#[error("expected a number from 1 to {VOTERS_MAX}")]
struct InvalidVoterCount;

fn voter_count(text: &str) -> Result<usize, InvalidVoterCount> {
    match text.parse() {
        Ok(count @ 1..=VOTERS_MAX) => Ok(count),
        _ => Err(InvalidVoterCount),
    }
}

pub(super) async fn resize(args: ResizeArgs) -> Result<Exit, Failure> {
    let api = gate::api(&args.change.list.gate)?;
    let datacenter = args.place.as_deref().map(DatacenterId::from);
    let count = args.voting_gates.or(args.voting_managers).unwrap_or_default();

    let ledgers = Ledger::all(&voters::fetch_cluster(&api).await?);
    let Some(ledger) = ledgers.iter().find(|ledger| ledger.datacenter == datacenter) else {
        let name = args.place.unwrap_or_default();
        let message =
            format!("unknown datacenter `{name}`; `hyperscale cluster status` lists them");
        return Err(Failure::new(Exit::Refused, message));
    };

    let is_shrinking = count < ledger.voters.len();
    let nodes =
        if is_shrinking { voters_to_keep(ledger, count, &args.keep)? } else { BTreeSet::new() };
    let request = Resize { datacenter, voters: count, nodes };
    let change = Change { ledger, build_request: Box::new(|_| request.clone()) };
    voters::change(&api, &[change], &args.change).await
}

/// Resolves the values of `--keep`, which must name exactly `count` nodes.
fn voters_to_keep(
    ledger: &Ledger,
    count: usize,
    names: &[String],
) -> Result<BTreeSet<NodeId>, Failure> {
    let mut nodes = BTreeSet::new();
    for name in names {
        let members = voters::find_members(std::slice::from_ref(ledger), name)?;
        nodes.extend(members.iter().map(|member| member.node));
    }
    if nodes.len() == count {
        return Ok(nodes);
    }

    let voters = ledger.voters.len();
    let message =
        format!("name the {count} of the {voters} voters that keep their vote with --keep");
    Err(Failure::new(Exit::Invalid, message))
}
