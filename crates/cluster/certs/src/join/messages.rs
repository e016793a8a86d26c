//! The request of a new worker, and the manager's response. Each is one line of JSON.

use serde::{Deserialize, Serialize};

use super::token::JoinToken;
use crate::keys::GossipKeys;

/// A worker's request for a certificate. Only the public key ends up in the certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The worker's permission to join.
    pub token: JoinToken,
    /// The name that the worker claims, for the manager's records.
    pub name: String,
    /// The worker's public key, in PEM.
    pub public_key: String,
    /// The manager issues no certificate that contradicts these settings.
    pub expected: ExpectedNames,
}

/// A manager's response to a [`JoinRequest`].
pub type JoinResponse = Result<Grant, Refusal>;

/// Everything that a worker needs besides its private key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub(super) names: ClusterNames,
    pub(super) certificate: String,
    pub(super) ca: String,
    pub(super) gossip_keys: Option<GossipKeys>,
    /// The content of the CA's revocation list.
    pub(super) revoked: String,
}

/// The reason why a node issues no certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("the join token is wrong: the manager does not know it; {NEW_TOKEN}")]
    WrongToken,
    #[error("the join token has expired; {NEW_TOKEN}")]
    Expired,
    #[error("the join token was revoked; {NEW_TOKEN}")]
    Revoked,
    #[error("the join token has reached its limit of workers; {NEW_TOKEN}")]
    Exhausted,
    #[error("this node is a gate, not a manager; pass a manager's --listen address to --join")]
    NotManager,
    #[error(
        "this manager does not have the CA, so it cannot accept join tokens; start it with --ca \
         DIR, or join the manager that has the CA"
    )]
    NoCa,
    #[error(
        "the manager's {setting} is `{actual}`, but this worker has --{setting} {expected}; remove \
         that setting, or join another manager"
    )]
    Mismatch { setting: String, expected: String, actual: String },
    #[error("the manager cannot read the request; use the same release on both nodes")]
    BadRequest,
    #[error("the manager cannot use its CA directory; its log has the cause")]
    Unavailable,
}

const NEW_TOKEN: &str =
    "create a new token on the manager with `hyperscale cert token create --ca DATA_DIR/ca`";

/// The settings that a worker must share with its manager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of settings")]
pub struct ClusterNames {
    pub cluster: String,
    pub environment: String,
    pub datacenter: String,
}

/// The [`ClusterNames`] that the user has set on a worker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of settings")]
pub struct ExpectedNames {
    pub cluster: Option<String>,
    pub environment: Option<String>,
    pub datacenter: Option<String>,
}

impl ExpectedNames {
    /// Compares the worker's settings with those of its manager.
    ///
    /// # Errors
    ///
    /// If a setting differs.
    pub fn check(&self, actual: &ClusterNames) -> Result<(), Refusal> {
        let settings = [
            ("cluster", &self.cluster, &actual.cluster),
            ("environment", &self.environment, &actual.environment),
            ("datacenter", &self.datacenter, &actual.datacenter),
        ];
        for (setting, expected, actual) in settings {
            if let Some(expected) = expected
                && expected != actual
            {
                return Err(Refusal::Mismatch {
                    setting: setting.to_owned(),
                    expected: expected.clone(),
                    actual: actual.clone(),
                });
            }
        }
        Ok(())
    }
}
