//! `hyperscale cluster connect` and `disconnect`: the default cluster of this machine.

use std::io::ErrorKind;
use std::path::PathBuf;

use hyperscale_certs::join::JoinToken;
use hyperscale_node::{JoinCause, request_ca};
use hyperscale_results::{plain, pluralize};
use hyperscale_runner::exit::{Exit, Failure};

use super::voters::fetch_cluster;
use crate::connection::{self, Connection};
use crate::console::ignored_gate::GATE_VARIABLE;
use crate::console::print::{print, say};

/// Flags of `cluster connect`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale cluster connect 10.0.0.5:7700,10.0.1.5:7700 --api-token hsj1_…")]
pub(crate) struct ConnectArgs {
    /// Addresses at which gates listen for nodes, separated by commas. One is enough
    #[arg(value_name = "ADDRESS", required = true, value_delimiter = ',')]
    addresses: Vec<String>,
    /// Token from `hyperscale cluster token create --client NAME`. Prefer the environment variable:
    /// other users of the machine can see flags
    #[arg(long, value_name = "TOKEN", env = "HYPERSCALE_TOKEN", hide_env_values = true)]
    api_token: Option<String>,
}

fn path() -> Result<PathBuf, Failure> {
    connection::default_path().ok_or_else(|| {
        Failure::new(Exit::Io, "there is no directory for the connection; set XDG_STATE_HOME")
    })
}

pub(super) async fn connect(
    ConnectArgs { addresses, api_token }: ConnectArgs,
) -> Result<Exit, Failure> {
    let path = path()?;
    let text = api_token.ok_or_else(|| {
        Failure::invalid(
            "this command needs --api-token; `hyperscale cluster token create --client NAME` prints \
             the whole command",
        )
    })?;
    let token: JoinToken = text.parse().map_err(Failure::invalid)?;

    let ca = Box::pin(request_ca(&addresses, &token)).await.map_err(|error| {
        let is_malformed = matches!(error.cause, JoinCause::Address(_));
        Failure::new(if is_malformed { Exit::Invalid } else { Exit::Refused }, error.to_string())
    })?;

    // Nothing is stored unless the token works.
    let trial = Connection::new(addresses.clone(), Vec::new(), ca.clone(), token.reveal());
    let view = fetch_cluster(&trial.api(None, None)).await?;
    let members = view.members.iter().filter(|member| member.datacenter.is_none());
    let gates: Vec<String> = members.map(|member| member.address.clone()).collect();
    let aliases = addresses.into_iter().filter(|address| !gates.contains(address)).collect();
    Connection::new(aliases, gates, ca, token.reveal()).write(&path)?;

    print(&plain(&format!(
        "connected to a cluster with {} and {}; the token is in {}",
        pluralize(view.gates.len() as u64, "gate"),
        pluralize(view.datacenters.len() as u64, "datacenter"),
        path.display()
    )))?;
    if std::env::var_os(GATE_VARIABLE).is_some_and(|gate| !gate.is_empty()) {
        say(&format!("note: {GATE_VARIABLE} takes precedence; unset it to use this cluster"));
    }
    Ok(Exit::Passed)
}

pub(super) fn disconnect() -> Result<Exit, Failure> {
    let path = path()?;
    match std::fs::remove_file(&path) {
        Ok(()) => print("disconnected; the token stays valid until it expires or is revoked")?,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            print("this machine is not connected")?
        }
        Err(error) => {
            return Err(Failure::caused(
                Exit::Io,
                &format!("cannot remove {}", path.display()),
                &error,
            ));
        }
    }
    Ok(Exit::Passed)
}
