//! The first frame on a link, in both directions.

use std::cmp::Ordering;
use std::fmt;
use std::net::SocketAddr;

use hyperscale_model::{DatacenterId, Incarnation, NodeId, Role};
use serde::{Deserialize, Serialize};

use crate::decode_value;

/// The lowest protocol version that this node supports.
pub const PROTOCOL_MIN: u32 = 5;
/// The highest protocol version that this node supports.
pub const PROTOCOL_MAX: u32 = 5;

/// The identity of a node. Cluster and environment are checked before anything else.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The cluster's name.
    pub cluster: String,
    /// The environment within it, such as `production`.
    pub environment: String,
    /// The lowest protocol version that the node supports.
    pub protocol_min: u32,
    /// The highest protocol version that the node supports.
    pub protocol_max: u32,
    /// The sender's ID.
    pub node: NodeId,
    /// The sender's role on this link. Processes have one link for each pair of roles.
    pub role: Role,
    /// The receiver's role on this link.
    pub to: Role,
    /// The sender's datacenter.
    pub datacenter: DatacenterId,
    /// Distinguishes restarts of the sender.
    pub incarnation: Incarnation,
    /// Its advertised address, if it is a manager or a gate.
    pub address: Option<SocketAddr>,
    /// Ports on which its process listens.
    pub ports: Vec<u16>,
    /// The sender's process, which the link adds when it sends the hello.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<ProcessStamp>,
}

/// Tells two processes apart that have the same node ID, because a data directory was copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessStamp {
    /// A random number that the process draws when it starts.
    pub token: u64,
    /// The time since its start. Unlike a date, this does not depend on the machines' clocks.
    pub uptime: std::time::Duration,
}

impl ProcessStamp {
    /// Whether this is another process that started later. The token breaks a tie.
    #[must_use]
    pub fn is_younger_than(self, other: Self) -> bool {
        self.token != other.token && (self.uptime, self.token) < (other.uptime, other.token)
    }
}

/// The reason that a link is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HelloError {
    /// The other node belongs to another cluster.
    #[error("expected a node of the cluster `{ours}`, found `{theirs}`")]
    Cluster {
        /// The other node's cluster.
        theirs: String,
        /// This node's cluster.
        ours: String,
    },
    /// The other node belongs to another environment.
    #[error("expected a node of the environment `{ours}`, found `{theirs}`")]
    Environment {
        /// The other node's environment.
        theirs: String,
        /// This node's environment.
        ours: String,
    },
    /// No version in common.
    #[error(
        "no common protocol version: the other node runs {} release, which supports {}, and this \
         node supports {}",
        if *.max < PROTOCOL_MIN { "an earlier" } else { "a later" },
        ProtocolRange { protocol_min: *.min, protocol_max: *.max },
        ProtocolRange::OURS
    )]
    Protocol {
        /// The other node's lowest version.
        min: u32,
        /// The other node's highest version.
        max: u32,
    },
    /// These roles must not connect.
    #[error("a {from} must not connect to a {to}")]
    Roles {
        /// The other node's role.
        from: Role,
        /// This node's role.
        to: Role,
    },
    /// Managers and workers connect only within their datacenter.
    #[error("expected a node of the datacenter `{ours}`, found `{theirs}`")]
    Datacenter {
        /// The other node's datacenter.
        theirs: String,
        /// This node's datacenter.
        ours: String,
    },
    /// Between peers, only the node with the higher ID connects, so that they have one link.
    #[error("the node with the higher ID opens the connection")]
    Callback,
    /// A node connected to itself.
    #[error("the node connected to itself")]
    Itself,
    /// An older process has the same node ID.
    #[error("another running process has the same node ID, because its data directory was copied")]
    Cloned,
    /// The address was that of another node.
    #[error("expected {expected} at this address, found {found}")]
    Expected {
        /// The intended node.
        expected: NodeId,
        /// The node that accepted the connection.
        found: NodeId,
    },
    /// The handshake contradicts the certificate.
    #[error("it claims to be a {claimed}, but its certificate is for a {certified}")]
    Certificate {
        /// The identity in the handshake.
        claimed: String,
        /// The identity in the certificate.
        certified: String,
    },
}

impl HelloError {
    /// Explains a frame that cannot be decoded as a [`Hello`], if another protocol is the reason.
    #[must_use]
    pub fn of_unreadable_hello(frame: &[u8]) -> Option<Self> {
        decode_value::<ProtocolRange>(frame).ok()?.check().err()
    }
}

impl Hello {
    /// Checks that another node's handshake is compatible with this node.
    ///
    /// # Errors
    ///
    /// The first mismatch.
    pub fn check(&self, theirs: &Self) -> Result<(), HelloError> {
        if theirs.cluster != self.cluster {
            return Err(HelloError::Cluster {
                theirs: theirs.cluster.clone(),
                ours: self.cluster.clone(),
            });
        }
        if theirs.environment != self.environment {
            return Err(HelloError::Environment {
                theirs: theirs.environment.clone(),
                ours: self.environment.clone(),
            });
        }

        let Self { protocol_min, protocol_max, .. } = *theirs;
        ProtocolRange { protocol_min, protocol_max }.check()?;
        if !theirs.role.may_link(self.role) {
            return Err(HelloError::Roles { from: theirs.role, to: self.role });
        }

        // Only links to gates may cross the boundary of a datacenter.
        let is_local = |role| matches!(role, Role::Manager | Role::Worker);
        if is_local(theirs.role) && is_local(self.role) && theirs.datacenter != self.datacenter {
            return Err(HelloError::Datacenter {
                theirs: theirs.datacenter.to_string(),
                ours: self.datacenter.to_string(),
            });
        }

        Ok(())
    }

    /// Checks the direction of an incoming connection. Two gates, or two managers, know each
    /// other's address, so only the one with the higher ID connects.
    ///
    /// # Errors
    ///
    /// If the other node is a peer with a lower ID, or is this node.
    pub fn check_caller(&self, theirs: &Self) -> Result<(), HelloError> {
        let are_peers = self.role == theirs.role;
        if !are_peers || !matches!(self.role, Role::Manager | Role::Gate) {
            return Ok(());
        }

        match theirs.node.cmp(&self.node) {
            Ordering::Greater => Ok(()),
            Ordering::Equal => Err(HelloError::Itself),
            Ordering::Less => Err(HelloError::Callback),
        }
    }
}

impl fmt::Display for Hello {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} in {}", self.role, self.node, self.datacenter)
    }
}

/// The fields that the [`Hello`] of every protocol version has.
#[derive(Debug, Clone, Copy, Deserialize)]
struct ProtocolRange {
    protocol_min: u32,
    protocol_max: u32,
}

impl ProtocolRange {
    const OURS: Self = Self { protocol_min: PROTOCOL_MIN, protocol_max: PROTOCOL_MAX };

    /// Checks that this node supports one of the versions.
    const fn check(self) -> Result<(), HelloError> {
        let Self { protocol_min: min, protocol_max: max } = self;
        if max < PROTOCOL_MIN || min > PROTOCOL_MAX {
            return Err(HelloError::Protocol { min, max });
        }
        Ok(())
    }
}

impl fmt::Display for ProtocolRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { protocol_min: min, protocol_max: max } = self;
        if min == max { write!(f, "version {min}") } else { write!(f, "versions {min} to {max}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(role: Role) -> Hello {
        Hello {
            cluster: "prod".to_owned(),
            environment: "live".to_owned(),
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            node: NodeId(1),
            role,
            to: Role::Manager,
            datacenter: DatacenterId::from("eu"),
            incarnation: Incarnation(1),
            address: None,
            ports: Vec::new(),
            process: None,
        }
    }

    #[test]
    fn sec_01_each_mismatch_is_refused_and_named() {
        let ours = hello(Role::Manager);
        type Change = fn(&mut Hello);
        let rows: [(Change, &str); 4] = [
            (|h| h.cluster = "test".to_owned(), "found `test`"),
            (|h| h.environment = "dev".to_owned(), "found `dev`"),
            (|h| h.protocol_min = 9, "a later release, which supports version 9"),
            (|h| h.datacenter = DatacenterId::from("us"), "found `us`"),
        ];
        for (change, expected) in rows {
            let mut theirs = hello(Role::Worker);
            change(&mut theirs);
            theirs.protocol_max = theirs.protocol_max.max(theirs.protocol_min);
            let error = ours.check(&theirs).unwrap_err().to_string();
            assert!(error.contains(expected), "`{error}` does not name {expected}");
        }
        assert_eq!(ours.check(&hello(Role::Worker)), Ok(()));
        let error = hello(Role::Gate).check(&hello(Role::Worker)).unwrap_err().to_string();
        assert!(error.contains("a worker must not connect to a gate"), "{error}");
    }

    #[test]
    fn only_the_manager_with_the_higher_id_connects() {
        let (low, high) = (hello(Role::Manager), Hello { node: NodeId(2), ..hello(Role::Manager) });

        assert_eq!(low.check_caller(&high), Ok(()));
        assert_eq!(high.check_caller(&low), Err(HelloError::Callback));
        assert_eq!(low.check_caller(&low), Err(HelloError::Itself));
        assert_eq!(high.check_caller(&hello(Role::Worker)), Ok(()));
    }

    #[test]
    fn sec_01_a_gate_elsewhere_is_welcome() {
        let mut gate = hello(Role::Gate);
        gate.datacenter = DatacenterId::from("us");

        assert_eq!(hello(Role::Manager).check(&gate), Ok(()));
    }
}
