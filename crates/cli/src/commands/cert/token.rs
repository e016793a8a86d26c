//! `hyperscale cert token`: the join tokens of a CA.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use hyperscale_certs::join::{JoinToken, Registry, TokenId};
use hyperscale_certs::{CertError, revoke};
use hyperscale_model::Role;
use hyperscale_results::utc;
use hyperscale_runner::exit::{Exit, Failure};

use super::cert_failure;
use crate::console::join_command::{join_command, wall_time};
use crate::console::print::{print, say};
use crate::flags::values;

/// Subcommands of `cert token`.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  hyperscale cert token create --ca data/ca --ttl 1h
  hyperscale cert token list --ca data/ca
  hyperscale cert token revoke --ca data/ca 5c1f09ab --workers")]
pub(crate) enum TokenCommand {
    /// Create a join token, and print the command with which a worker joins
    Create(CreateArgs),
    /// List the join tokens, and the workers that have joined with each token
    List(CaArgs),
    /// Revoke a join token, so that no further worker can join with it
    Revoke(RevokeArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct CaArgs {
    /// Directory of the certificate authority. After `serve --init`, this is `ca` in the data
    /// directory
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_CA")]
    ca: PathBuf,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    authority: CaArgs,
    /// How long workers can join with the token, up to a year
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = values::duration)]
    ttl: Duration,
    /// Print only the token, instead of the whole command
    #[arg(long)]
    token_only: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RevokeArgs {
    #[command(flatten)]
    authority: CaArgs,
    /// The token, or its ID
    #[arg(value_name = "TOKEN")]
    token: String,
    /// Also revoke the certificates of all workers that have joined with the token
    #[arg(long)]
    workers: bool,
}

pub(super) fn run(command: &TokenCommand) -> Result<Exit, Failure> {
    let (output, what) = match command {
        TokenCommand::Create(args) => (create_token(args), "cannot create the token"),
        TokenCommand::List(args) => (list_tokens(args), "cannot list the tokens"),
        TokenCommand::Revoke(args) => (revoke_token(args), "cannot revoke the token"),
    };

    print(&output.map_err(|error| cert_failure(what, error))?)?;
    Ok(Exit::Passed)
}

fn create_token(args: &CreateArgs) -> Result<String, CertError> {
    // In kubeadm, 0 means that a token never expires.
    if args.ttl.is_zero() {
        return Err(CertError::Invalid("--ttl must be more than 0; all tokens expire".to_owned()));
    }

    let registry = Registry::open(&args.authority.ca)?;
    let address = registry.join_address()?;
    let now = wall_time();
    let token = registry.create_token(now, args.ttl)?;
    say(&format!("token {} expires at {}", token.id(), utc((now + args.ttl).as_millis())));
    if args.token_only {
        return Ok(token.reveal());
    }

    if address.is_none() {
        say("start a manager with this --ca, and replace HOST:PORT with its address");
    }
    let address = address.as_deref().unwrap_or("HOST:PORT");
    Ok(join_command(&[Role::Worker].into(), address, &token.reveal()))
}

fn list_tokens(args: &CaArgs) -> Result<String, CertError> {
    let registry = Registry::open(&args.ca)?;
    let now = wall_time();

    let mut lines = Vec::new();
    for token in registry.tokens()? {
        let expiry = utc(token.expires_at.as_millis());
        let state = if token.is_revoked {
            "revoked".to_owned()
        } else if now >= token.expires_at {
            format!("expired at {expiry}")
        } else {
            format!("valid until {expiry}")
        };
        lines.push(format!("{}  {state}", token.id));

        for worker in registry.workers(&token.id)? {
            lines.push(format!(
                "  {}  joined from {} at {}{}",
                worker.certificate.display(),
                worker.address,
                utc(worker.joined_at.as_millis()),
                if worker.is_revoked { "  revoked" } else { "" }
            ));
        }
    }
    Ok(if lines.is_empty() { "no join tokens".to_owned() } else { lines.join("\n") })
}

fn revoke_token(args: &RevokeArgs) -> Result<String, CertError> {
    let id = match args.token.parse::<JoinToken>() {
        Ok(token) => token.id().clone(),
        Err(_not_a_token) => TokenId::try_from(args.token.clone())
            .map_err(|error| CertError::Invalid(error.to_string()))?,
    };
    let registry = Registry::open(&args.authority.ca)?;
    registry.revoke_token(&id)?;

    let mut workers = registry.workers(&id)?;
    workers.retain(|worker| !worker.is_revoked);

    let mut lines = vec![format!("revoked token {id}")];
    if args.workers {
        for worker in &workers {
            revoke(registry.directory(), &worker.certificate)?;
            lines.push(format!("revoked {}", worker.certificate.display()));
        }
        say("if the cluster has other managers, copy the CA's file `revoked` to their --certs");
    } else if !workers.is_empty() {
        say("workers that have joined with it keep working; add --workers to revoke them too");
    }
    Ok(lines.join("\n"))
}
