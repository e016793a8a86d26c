//! `hyperscale cert`: the certificates of a cluster.

mod kubernetes;
mod secrets;
mod token;

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use hyperscale_certs::{CertError, make_authority, make_node, revoke};
use hyperscale_model::Role;
use hyperscale_node::NodeError;
use hyperscale_runner::exit::{Exit, Failure, exit_of_node};

use crate::nodes::{announce, role};

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// What `cert` makes.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  hyperscale cert init --out ca --cluster blue
  hyperscale cert node --ca ca --out eu-1 --roles manager,worker --datacenter eu --cluster blue
  hyperscale cert revoke --ca ca eu-1/node.pem
  hyperscale cert token create --ca ca")]
pub(crate) enum CertCommand {
    /// Create a certificate authority (CA) for a cluster
    Init {
        /// Directory to write to
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Name of the cluster
        #[arg(long, default_value = "hyperscale", env = "HYPERSCALE_CLUSTER")]
        cluster: String,
    },
    /// Create a certificate for a node
    Node {
        /// Directory of the certificate authority
        #[arg(long, value_name = "DIR")]
        ca: PathBuf,
        /// Directory to write to
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Roles that the node may have: gate, manager, worker
        #[arg(long, value_name = "ROLES", value_delimiter = ',', required = true,
              value_parser = ["gate", "manager", "worker"])]
        roles: Vec<String>,
        /// Datacenter of the node
        #[arg(long, default_value = "local", env = "HYPERSCALE_DATACENTER")]
        datacenter: String,
        /// Name of the cluster
        #[arg(long, default_value = "hyperscale", env = "HYPERSCALE_CLUSTER")]
        cluster: String,
        /// Validity in days
        #[arg(long, default_value_t = 3650, value_parser = clap::value_parser!(u32).range(..=36500))]
        days: u32,
    },
    /// Revoke a node's certificate by adding it to the CA's `revoked` file
    Revoke {
        /// Directory of the certificate authority
        #[arg(long, value_name = "DIR")]
        ca: PathBuf,
        /// The node's certificate file: its `node.pem`, or a file that `cert token list` shows
        #[arg(value_name = "FILE")]
        certificate: PathBuf,
    },
    /// Manage the tokens with which workers join a cluster
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Create missing certificates and tokens as Kubernetes Secrets. The Helm chart runs this
    /// command in a pod
    Kubernetes(Box<kubernetes::KubernetesArgs>),
}

pub(crate) fn cert(command: CertCommand) -> Result<Exit, Failure> {
    let written_path: PathBuf = match command {
        CertCommand::Init { out, cluster } => {
            // Besides the CA, this creates the cluster key and the gossip key.
            make_authority(&out, &cluster)
                .map_err(|error| cert_failure("cannot create the CA", error))?;
            out
        }
        CertCommand::Node { ca, out, roles, datacenter, cluster, days } => {
            let roles: Vec<Role> = roles.iter().filter_map(|name| role(name)).collect();
            let validity = DAY * days;
            // This also copies the CA's certificate and the shared keys that the node needs.
            make_node(&ca, &out, &cluster, &datacenter, &roles, validity)
                .map_err(|error| cert_failure("cannot create the certificate", error))?;
            out
        }
        CertCommand::Revoke { ca, certificate } => {
            // This adds the certificate to the CA's revocation list, and returns the list's path.
            let path = revoke(&ca, &certificate)
                .map_err(|error| cert_failure("cannot revoke the certificate", error))?;
            announce(
                "copy this file beside the certificates of all other nodes; a manager that has this \
                 CA, through --init or --ca, needs no copy",
            );
            path
        }
        CertCommand::Token(command) => return token::run(&command),
        CertCommand::Kubernetes(args) => return super::block_on(kubernetes::create_missing(*args)),
    };

    announce(&format!("written to {}", written_path.display()));
    Ok(Exit::Passed)
}

/// Describes a failed operation, with the exit code that a node has for the same error.
fn cert_failure(what: &str, error: CertError) -> Failure {
    let error = NodeError::from(error);
    Failure::caused(exit_of_node(&error), what, &error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_operation_that_failed() {
        let directory = tempfile::tempdir().unwrap();
        let ca = directory.path().to_owned();
        let certificate = ca.join("missing.pem");

        let failure = cert(CertCommand::Revoke { ca, certificate }).unwrap_err();

        assert!(failure.to_string().contains("cannot revoke the certificate: "), "{failure}");
        assert_eq!(failure.exit(), Exit::Io);
    }
}
