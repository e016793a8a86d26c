//! `hyperscale cluster token`: the tokens with which machines and clients join a cluster.

use std::time::Duration;

use clap::Subcommand;
use hyperscale_api::{Access, CreatedToken, NewToken, TokenRevocation, TokenState, TokenView};
use hyperscale_certs::join::JoinToken;
use hyperscale_model::{ClientId, DatacenterId, Role};
use hyperscale_results::{millis, plain, pluralize, utc};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;

use crate::console::join_command::{connect_command, join_command};
use crate::console::print::{print, print_json, say};
use crate::flags::gate::ListArgs;
use crate::flags::values;
use crate::gate;
use crate::nodes::role;

/// Subcommands of `cluster token`.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  hyperscale cluster token create --roles gate
  hyperscale cluster token create --roles manager,worker --datacenter us
  hyperscale cluster token create --client ci
  hyperscale cluster token revoke 5c1f09ab --machines")]
pub(crate) enum TokenCommand {
    /// Create a token, and print the command with which a machine or a client joins
    Create(CreateArgs),
    /// List the tokens, and what has joined with each one
    List(ListArgs),
    /// Revoke a token, so that nothing can use it any more
    Revoke(RevokeArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct CreateArgs {
    // Fields named `roles` and `datacenter` would get their defaults from the configuration file.
    /// Roles of the new machine: gate, manager, worker. A token for a gate or manager works once,
    /// and any number of workers can share one [default: worker]
    #[arg(long = "roles", value_name = "ROLES", value_delimiter = ',', value_parser = ["gate", "manager", "worker"])]
    machine_roles: Vec<String>,
    /// Datacenter of the new machine. The first manager of a new name creates that datacenter
    /// [default: that of the gate]
    #[arg(long = "datacenter", value_name = "NAME")]
    place: Option<String>,
    /// How long the machine's certificate is valid. The machine renews it after two thirds of this
    /// time [default: 365d]
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    certificate_validity: Option<Duration>,
    /// Create a token for a person or a CI job with this name, instead of one for a machine
    #[arg(long, value_name = "NAME", conflicts_with_all = ["machine_roles", "place", "certificate_validity"])]
    client: Option<String>,
    /// What the client may do [default: run]
    #[arg(long, value_name = "ROLE", requires = "client", value_parser = Access::ALL.map(Access::as_str))]
    access: Option<String>,
    /// How long the token works [default: 1h for a gate or manager, 24h for workers, and 90d for a
    /// client]
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    ttl: Option<Duration>,
    /// Print only the token, instead of the whole command
    #[arg(long)]
    token_only: bool,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RevokeArgs {
    /// The token, or its ID
    #[arg(value_name = "TOKEN")]
    token: String,
    /// Also lock out the machines that have joined with the token
    #[arg(long)]
    machines: bool,
    #[command(flatten)]
    list: ListArgs,
}

pub(super) async fn run(command: TokenCommand) -> Result<Exit, Failure> {
    match command {
        TokenCommand::Create(args) => create(args).await?,
        TokenCommand::List(args) => list(args).await?,
        TokenCommand::Revoke(args) => revoke(args).await?,
    }
    Ok(Exit::Passed)
}

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let request = NewToken {
        roles: args.machine_roles.iter().filter_map(|name| role(name)).collect(),
        datacenter: args.place.as_deref().map(DatacenterId::from),
        certificate_validity_ms: args.certificate_validity.map(millis),
        client: args.client.as_deref().map(ClientId::from),
        access: args.access.as_deref().and_then(Access::named),
        ttl_ms: args.ttl.map(millis),
    };
    let created = gate::api(&args.list.gate)?.post("/cluster/tokens", &request).await;
    let created: CreatedToken = created.map_err(|error| api_failure(&error))?;
    if args.list.output == "json" {
        return print_json(&created);
    }

    let CreatedToken { token, addresses, details } = created;
    let expiry = utc(details.expires_at.as_millis());
    say(&plain(&format!("token {} for {} expires at {expiry}", details.id, holder(&details))));

    let addresses = addresses.join(",");
    print(&plain(&match details.client {
        _ if args.token_only => token,
        Some(_) => connect_command(&addresses, &token),
        None => join_command(&details.roles, &addresses, &token),
    }))
}

async fn list(args: ListArgs) -> Result<(), Failure> {
    let tokens = gate::api(&args.gate)?.get("/cluster/tokens").await;
    let tokens: Vec<TokenView> = tokens.map_err(|error| api_failure(&error))?;
    if args.output == "json" {
        return print_json(&tokens);
    }

    if tokens.is_empty() {
        print("no tokens")?;
    }
    tokens.iter().try_for_each(|token| print(&token_line(token)))
}

async fn revoke(RevokeArgs { token, machines, list }: RevokeArgs) -> Result<(), Failure> {
    // A secret is not sent just to name its token.
    let id = token.parse::<JoinToken>().map_or(token, |token| token.id().to_string());
    let request = TokenRevocation { id, machines };
    let revoked = gate::api(&list.gate)?.post("/cluster/tokens/revoke", &request).await;
    let revoked: TokenView = revoked.map_err(|error| api_failure(&error))?;
    if list.output == "json" {
        return print_json(&revoked);
    }

    print(&token_line(&revoked))?;
    if revoked.machines > 0 && !revoked.are_machines_revoked {
        say("machines that have joined with it keep working; add --machines to lock them out");
    }
    Ok(())
}

fn holder(token: &TokenView) -> String {
    match (&token.client, &token.datacenter) {
        (Some(client), _) => {
            format!("client {client} ({})", token.access.map_or("", Access::as_str))
        }
        // Gates serve all datacenters.
        (None, Some(datacenter)) if !token.roles.iter().eq([&Role::Gate]) => {
            format!("{} in {datacenter}", Role::list(&token.roles))
        }
        (None, _) => Role::list(&token.roles),
    }
}

fn token_line(token: &TokenView) -> String {
    let expiry = utc(token.expires_at.as_millis());
    let state = match token.state {
        TokenState::Valid => format!("valid until {expiry}"),
        TokenState::Used => "used".to_owned(),
        TokenState::Expired => format!("expired at {expiry}"),
        TokenState::Revoked if token.are_machines_revoked => "revoked with its machines".to_owned(),
        TokenState::Revoked => "revoked".to_owned(),
    };
    let joined = match (&token.last_machine, token.machines) {
        (None, _) => String::new(),
        (Some(name), 1) => name.clone(),
        (Some(name), count) => format!("{}, last {name}", pluralize(count.into(), "machine")),
    };
    plain(format!("{}  {:<28} {state:<36} {joined}", token.id, holder(token)).trim_end())
}
