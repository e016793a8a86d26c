//! Responds to the join request of a new worker.

use std::io;
use std::net::IpAddr;

use hyperscale_certs::GossipKeys;
use hyperscale_certs::join::{ClusterNames, JoinRequest, JoinResponse, Refusal, safe_name};
use hyperscale_model::Role;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;

use super::{EXCHANGE_TIMEOUT, read_line, send};
use crate::JOINED_LOG_TARGET;
use crate::config::NodeConfig;
use crate::error::chain;
use crate::security::tls::Certificates;
use crate::telemetry::observe::{Component, Count, Observer};

/// A real request has about 500 bytes.
pub(super) const REQUEST_BYTES_MAX: u64 = 4 << 10;

/// Limits the threads that strangers can keep busy with the CA's directory.
static ADMISSION_SLOTS: Semaphore = Semaphore::const_new(4);

/// Serves one request, and counts and logs its outcome.
pub(crate) async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    from: IpAddr,
    config: &NodeConfig,
    observer: &Observer,
) {
    let exchange = async {
        let line = read_line(&mut stream, REQUEST_BYTES_MAX).await?;
        let response = match serde_json::from_slice::<JoinRequest>(&line) {
            Ok(request) => respond(request, from, config, observer).await?,
            // The decoder's message could quote a secret.
            Err(_undecodable) => Err(Refusal::BadRequest),
        };

        record_outcome(&response, from, observer);
        send(&mut stream, &response).await
    };

    let outcome = tokio::time::timeout(EXCHANGE_TIMEOUT, exchange).await;
    if let Err(error) = outcome.unwrap_or_else(|elapsed| Err(elapsed.into()))
        && let Some(held_back) = observer.record_error(Component::Link, "join failed", from)
    {
        tracing::warn!(%from, %error, held_back, "join request not completed");
    }
}

async fn respond(
    request: JoinRequest,
    from: IpAddr,
    config: &NodeConfig,
    observer: &Observer,
) -> io::Result<JoinResponse> {
    if !config.has_role(Role::Manager) {
        return Ok(Err(Refusal::NotManager));
    }
    let certificates = config.certificates.as_ref();
    let Some(registry) = certificates.and_then(Certificates::registry).cloned() else {
        return Ok(Err(Refusal::NoCa));
    };

    let names = ClusterNames {
        cluster: config.cluster.clone(),
        environment: config.environment.clone(),
        datacenter: config.datacenter.to_string(),
    };
    let key_directory =
        certificates.and_then(Certificates::gossip).map(|(directory, _)| directory.to_owned());
    let token_id = request.token.id().clone();
    let worker = safe_name(&request.name);
    let now = observer.clock().wall();

    // Syncing a file would block the roles, which run on this thread.
    let slot = ADMISSION_SLOTS.acquire().await.map_err(io::Error::other)?;
    let admission = tokio::task::spawn_blocking(move || {
        let _slot = slot;
        // The keys may have been rotated since the start.
        let gossip_keys = key_directory.as_deref().map(GossipKeys::read).transpose()?.flatten();
        registry.admit(&request, from, names, gossip_keys, now)
    });

    let response = admission.await?.unwrap_or_else(|error| {
        if let Some(held_back) = observer.record_error(Component::Link, "CA directory", "") {
            tracing::error!(error = chain(&error), held_back, "cannot use the CA directory");
        }
        Err(Refusal::Unavailable)
    });
    if response.is_ok() {
        tracing::info!(target: JOINED_LOG_TARGET, %from, %worker, %token_id, "certificate issued");
    }
    Ok(response)
}

fn record_outcome(response: &JoinResponse, from: IpAddr, observer: &Observer) {
    let outcome = match response {
        Ok(_) => Count::JoinAccepted,
        Err(Refusal::WrongToken) => Count::JoinWrongToken,
        Err(Refusal::Expired) => Count::JoinExpired,
        Err(Refusal::Revoked) => Count::JoinRevoked,
        Err(_) => Count::JoinRefused,
    };
    observer.count(outcome);

    let subject = format!("{from} {outcome:?}");
    if let Err(refusal) = response
        && let Some(held_back) = observer.record_error(Component::Link, "join refused", subject)
    {
        tracing::warn!(%from, reason = refusal.to_string(), held_back, "join request refused");
    }
}
