//! The requests to a node with the CA, and its responses. Each is one line of JSON.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use hyperscale_model::{AddressBook, Role};
use rcgen::SubjectPublicKeyInfo;
use serde::{Deserialize, Serialize};

use super::token::JoinToken;
use crate::keys::GossipKeys;

/// A request of a caller without a certificate. The response is a `Result` with a [`Refusal`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Request {
    /// Asks for a [`Grant`].
    Join(Box<JoinRequest>),
    /// Asks for a new certificate with the same key and subject, in PEM. The response is useless
    /// without the private key, so the caller needs no proof that it has this key.
    Renew {
        /// The current certificate, in PEM.
        renew: String,
    },
    /// Asks for the certificate of the CA, in PEM.
    Ca {
        /// The fingerprint that the caller expects.
        ca: String,
    },
    /// A request that a manager without the CA passes on to a gate, which passes it on no further.
    Relayed {
        /// The original request.
        relayed: Box<Self>,
    },
}

/// A machine's request for a certificate. Only the public key ends up in the certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The machine's permission to join.
    pub token: JoinToken,
    /// The name that the machine claims, for the cluster's records.
    pub name: String,
    /// The machine's public key, in PEM.
    pub public_key: String,
    /// The cluster issues no certificate that contradicts these settings.
    pub expected: ExpectedNames,
    /// `None` for a machine that runs only a worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<Machine>,
}

impl JoinRequest {
    /// The roles for which the certificate is requested.
    #[must_use]
    pub fn roles(&self) -> BTreeSet<Role> {
        self.machine.as_ref().map_or_else(|| [Role::Worker].into(), |machine| machine.roles.clone())
    }

    /// Checks everything but the token, which allows the roles `allowed` under `names`.
    ///
    /// # Errors
    ///
    /// If the request asks for more or for something else, or has no usable key.
    pub fn check(&self, allowed: &BTreeSet<Role>, names: &ClusterNames) -> Result<(), Refusal> {
        let requested = self.roles();
        if !requested.is_subset(allowed) {
            let (allowed, requested) = (Role::list(allowed), Role::list(&requested));
            return Err(Refusal::OtherRoles { allowed, requested });
        }
        self.expected.check(names)?;

        if requested.is_empty() || SubjectPublicKeyInfo::from_pem(&self.public_key).is_err() {
            return Err(Refusal::BadRequest);
        }
        Ok(())
    }
}

/// A machine with a gate or a manager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// The roles that it runs.
    pub roles: BTreeSet<Role>,
    /// The address at which other nodes reach it.
    pub address: SocketAddr,
    /// Its manager has a ledger from an earlier join.
    pub has_manager_ledger: bool,
}

/// The response to a [`JoinRequest`].
pub type JoinResponse = Result<Grant, Refusal>;

/// Everything that a machine needs besides its private key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub(super) names: ClusterNames,
    pub(super) certificate: String,
    pub(super) ca: String,
    pub(super) gossip_keys: Option<GossipKeys>,
    /// The content of the CA's revocation list.
    pub(super) revoked: String,
    /// The addresses of the other nodes, if the token is in the gates' ledger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address_book: Option<AddressBook>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) gate_keys: Option<GateKeys>,
}

/// The keys that all gates share, so that each can take the place of any other.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct GateKeys {
    /// Signs the certificates of nodes.
    pub(super) ca_key: String,
    /// Encrypts the secrets of jobs.
    pub(super) cluster_key: String,
}

impl std::fmt::Debug for GateKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GateKeys").finish_non_exhaustive()
    }
}

/// The reason why a node issues no certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("the join token is wrong: the cluster does not know it; {NEW_TOKEN}")]
    WrongToken,
    #[error("the join token has expired; {NEW_TOKEN}")]
    Expired,
    #[error("the join token was revoked; {NEW_TOKEN}")]
    Revoked,
    #[error("the join token has reached its limit of workers; {NEW_TOKEN}")]
    Exhausted,
    #[error("the join token works only once, and the machine {by} has used it; {NEW_TOKEN}")]
    Used { by: String },
    #[error(
        "the join token is for {allowed}, not for {requested}; paste the command that came with it"
    )]
    OtherRoles { allowed: String, requested: String },
    #[error("this machine would endanger the quorum: {why}")]
    Unsafe { why: String },
    #[error("{why}")]
    Wait { why: String },
    #[error("this node is a gate, not a manager; pass a manager's --listen address to --join")]
    NotManager,
    #[error(
        "this node does not have the CA, so it cannot issue certificates; start it with --ca DIR, or \
         join a node that has the CA"
    )]
    NoCa,
    #[error(
        "the cluster's {setting} is `{actual}`, but this node has --{setting} {expected}; remove \
         that setting, or use another token"
    )]
    Mismatch { setting: String, expected: String, actual: String },
    #[error("the certificate cannot be renewed, because it {why}; join again with a new token")]
    NotRenewable { why: String },
    #[error("the server cannot read the request; use the same release on both nodes")]
    BadRequest,
    #[error("the server cannot use its CA directory; its log has the cause")]
    Unavailable,
}

const NEW_TOKEN: &str = "create a new token with `hyperscale cluster token create`";

/// The settings that a new node takes from its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of settings")]
pub struct ClusterNames {
    pub cluster: String,
    pub environment: String,
    pub datacenter: String,
}

/// The [`ClusterNames`] that the user has set on a new node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of settings")]
pub struct ExpectedNames {
    pub cluster: Option<String>,
    pub environment: Option<String>,
    pub datacenter: Option<String>,
}

impl ExpectedNames {
    /// Compares the node's settings with those of its cluster.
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
