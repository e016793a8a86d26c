//! Renews the certificate of a node that has joined with a token, or has created its cluster.
//!
//! A node with the CA signs its own key. Any other manager asks the gates, and a worker asks its
//! managers. The node then reloads the file like one that an operator has replaced.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_certs::join::{OwnCertificate, Request};
use hyperscale_model::Role;

use super::client::{JoinError, Server};
use crate::config::NodeConfig;
use crate::error::{NodeError, chain};
use crate::security::tls::Certificates;
use crate::telemetry::observe::{Component, Observer};

/// A timer does not run while its machine is suspended, so the clock is read at least this often.
const PAUSE_MAX: Duration = Duration::from_secs(600);
const PAUSE_MIN: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
enum RenewalError {
    #[error(transparent)]
    File(#[from] NodeError),
    #[error("{}", .0.cause)]
    Refused(JoinError),
}

/// Runs for as long as the node does.
pub(crate) async fn keep_valid(config: NodeConfig, observer: Arc<Observer>) {
    let Some(certificates) = &config.certificates else { return };
    let Some(directory) = certificates.managed_directory() else { return };

    loop {
        let pause = match OwnCertificate::read(directory) {
            Ok(own) => Box::pin(renew_if_due(&config, certificates, &own, &observer)).await,
            Err(error) => {
                log_failure(&error, &observer);
                PAUSE_MAX
            }
        };
        tokio::time::sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Returns the time until the next attempt.
async fn renew_if_due(
    config: &NodeConfig,
    certificates: &Certificates,
    own: &OwnCertificate,
    observer: &Observer,
) -> Duration {
    let now = observer.clock().wall();
    if now < own.renews_at() {
        return Duration::from_millis(own.renews_at().0 - now.0);
    }

    match renew(config, certificates, own).await {
        Ok(()) => {
            tracing::info!("certificate renewed");
            Duration::ZERO
        }
        Err(error) => {
            log_failure(&error, observer);
            Duration::from_millis(own.expires_at().0.abs_diff(now.0) / 10)
        }
    }
}

async fn renew(
    config: &NodeConfig,
    certificates: &Certificates,
    own: &OwnCertificate,
) -> Result<(), RenewalError> {
    let renewed = match certificates.registry() {
        Some(registry) => registry.renew_own(own).map_err(NodeError::from)?,
        None => {
            let (role, seeds) = issuers(config, certificates);
            let server = Server { ca_fingerprint: &certificates.ca_fingerprint()?, role };
            let request = Request::Renew { renew: own.pem.clone() };
            server.ask(&seeds, &request).await.map_err(RenewalError::Refused)?
        }
    };
    Ok(own.replace(&renewed).map_err(NodeError::from)?)
}

/// The role and the addresses of the nodes to ask.
fn issuers(config: &NodeConfig, certificates: &Certificates) -> (Role, Vec<String>) {
    let book = certificates.address_book().current();
    if config.has_role(Role::Manager) {
        return (Role::Gate, book.gates.iter().map(ToString::to_string).collect());
    }

    let managers = book.managers_of(config.datacenter.as_str()).map(|address| address.to_string());
    (Role::Manager, managers.chain(config.join.iter().cloned()).collect())
}

fn log_failure(error: &dyn std::error::Error, observer: &Observer) {
    if let Some(held_back) = observer.record_error(Component::Link, "renewal", "") {
        tracing::warn!(error = chain(error), held_back, "certificate not renewed, retrying");
    }
}
