//! `hyperscale cluster`: shows a cluster's status, and manages its nodes and history.

mod add;
mod autoscale;
mod backup;
mod connect;
mod drain;
mod keys;
mod remove;
mod resize;
mod restore;
mod status;
mod token;
mod voters;

use std::time::Duration;

use clap::Subcommand;
use hyperscale_runner::exit::{Exit, Failure};
pub(crate) use keys::keys;

use crate::flags::gate::ListArgs;

/// Interval at which a subcommand checks whether its change has taken effect.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Subcommands of `cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    #[command(flatten)]
    Remote(RemoteCommand),
    /// Rotate the key that encrypts gossip between nodes, without a restart
    #[command(subcommand)]
    Keys(keys::KeysCommand),
}

/// Subcommands of `cluster` that talk to a gate.
#[derive(Debug, Subcommand)]
pub(crate) enum RemoteCommand {
    /// Show the gates and datacenters, and whether they have a quorum
    Status(ListArgs),
    /// Create, list, and revoke the tokens with which machines and clients join
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Store the gates' addresses, the CA, and a token, so that later commands need no flags
    Connect(connect::ConnectArgs),
    /// Forget what `cluster connect` has stored
    Disconnect,
    /// Promote spare gates or managers to voting members
    Add(add::AddArgs),
    /// Permanently remove a gate or manager; a spare replaces it, if there is one
    Remove(remove::RemoveArgs),
    /// Set the number of voting gates, or of voting managers of a datacenter
    Resize(resize::ResizeArgs),
    /// Move a node's work to other nodes, and wait until the node has left
    Drain(drain::DrainArgs),
    /// Scale a Deployment of workers to match demand. The Helm chart runs this command in a pod
    Autoscale(autoscale::AutoscaleArgs),
    /// Write the results, notes, and baselines of a running cluster to a file
    Backup(backup::BackupArgs),
    /// Restore results, notes, and baselines from a backup into a running cluster
    Restore(restore::RestoreArgs),
}

impl RemoteCommand {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        match self {
            Self::Status(args) => status::status(args).await,
            Self::Token(command) => token::run(command).await,
            Self::Connect(args) => connect::connect(args).await,
            Self::Disconnect => connect::disconnect(),
            Self::Add(args) => add::add(args).await,
            Self::Remove(args) => remove::remove(args).await,
            Self::Resize(args) => resize::resize(args).await,
            Self::Drain(args) => drain::drain(args).await,
            Self::Autoscale(args) => autoscale::autoscale(args).await,
            Self::Backup(args) => backup::backup(args).await,
            Self::Restore(args) => restore::restore(args).await,
        }
    }
}
