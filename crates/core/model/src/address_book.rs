//! What the gates tell all other nodes about the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{DatacenterId, WallTime};

/// The addresses of a cluster's gates and managers, and the nodes that they lock out.
///
/// A machine that has joined with a token is not configured with any of this. It keeps the latest
/// copy, so that it finds the cluster again after the machines that it has joined are gone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressBook {
    /// Increases with each change. It is 0 in a cluster that has never had a token.
    pub changed_at: WallTime,
    /// The addresses at which gates listen for nodes.
    pub gates: BTreeSet<SocketAddr>,
    /// The same for the managers of each datacenter.
    pub managers: BTreeMap<DatacenterId, BTreeSet<SocketAddr>>,
    /// The IDs of the tokens whose certificates are revoked.
    pub revoked_tokens: BTreeSet<String>,
}

impl AddressBook {
    /// The addresses of a datacenter's managers.
    pub fn managers_of(&self, datacenter: &str) -> impl Iterator<Item = SocketAddr> + use<'_> {
        self.managers.get(&DatacenterId::from(datacenter)).into_iter().flatten().copied()
    }
}
