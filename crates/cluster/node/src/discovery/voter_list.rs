//! The list of `--peers` or `--gates`, which says how many voters create a ledger.
//!
//! The number of voters is odd. So an even list names the other voters, and an odd list names all
//! of them. That needs no name server, which may not know the names yet. A node with an odd list
//! creates a ledger only after it has found itself in the list: two nodes that each list the other
//! one would otherwise create two. A node that starts as a spare creates none, so any list serves
//! it.

use std::net::SocketAddr;

use hyperscale_model::{NodeId, Role};

use crate::NodeConfig;
use crate::error::NodeError;

/// The configured voters of a role.
#[derive(Debug, Clone, Copy)]
pub(crate) struct VoterList<'a> {
    config: &'a NodeConfig,
    role: Role,
    pub(crate) entries: &'a [String],
}

/// How certainly an entry of the list means this node, by its text alone; least certain first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SelfMatch {
    No,
    /// Only a dial can tell: the entry is some host name, or this node listens on all interfaces.
    Perhaps,
    /// The entry begins with the name of this node, and has its port.
    ByName,
    /// The entry is the address that this node listens on or advertises.
    ByAddress,
}

/// Whether an address is a host name that begins with the name of the node, as that of a pod does.
pub(crate) fn is_own_name(config: &NodeConfig, address: &str) -> bool {
    let is_named = address.split(['.', ':']).next() == Some(config.name.as_str());
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    is_named && port.is_some() && port == config.listen.map(|listen| listen.port())
}

impl<'a> VoterList<'a> {
    pub(crate) fn of(config: &'a NodeConfig, role: Role) -> Self {
        let entries = match role {
            Role::Gate => &config.gates,
            Role::Manager | Role::Worker => &config.peers,
        };
        Self { config, role, entries }
    }

    /// Whether the list should include this node, which follows from its length.
    const fn contains_this_node(self) -> bool {
        !self.entries.len().is_multiple_of(2)
    }

    fn is_spare(self) -> bool {
        self.config.spares.contains(&self.role)
    }

    pub(crate) fn may_contain_this_node(self) -> bool {
        self.is_spare() || self.contains_this_node()
    }

    /// Number of voters that create the ledger, this node included; 0 for a spare.
    pub(crate) fn voters(self) -> usize {
        if self.is_spare() {
            return 0;
        }
        self.entries.len() + usize::from(!self.contains_this_node())
    }

    /// The best match of this node among all entries.
    fn self_match(self) -> SelfMatch {
        self.entries.iter().map(|entry| self.match_entry(entry)).max().unwrap_or(SelfMatch::No)
    }

    fn match_entry(self, entry: &str) -> SelfMatch {
        let config = self.config;
        if config.advertise.as_deref() == Some(entry) {
            return SelfMatch::ByAddress;
        }

        let Ok(address) = entry.parse::<SocketAddr>() else {
            return if is_own_name(config, entry) { SelfMatch::ByName } else { SelfMatch::Perhaps };
        };
        let Some(listen) = config.listen else { return SelfMatch::No };

        if address == listen {
            SelfMatch::ByAddress
        } else if listen.ip().is_unspecified() && address.port() == listen.port() {
            SelfMatch::Perhaps
        } else {
            SelfMatch::No
        }
    }

    /// The flag that sets this list, quoted for a message.
    const fn flag(self) -> &'static str {
        match self.role {
            Role::Gate => "`--gates`",
            Role::Manager | Role::Worker => "`--peers`",
        }
    }

    /// Refuses a list that cannot work.
    pub(crate) fn check(self) -> Result<(), NodeError> {
        let Self { config, role, entries } = self;
        let flag = self.flag();

        if entries.is_empty() {
            if self.is_spare() && config.has_role(role) {
                return Err(NodeError::Config(format!(
                    "a {role} with `--start-as spare` needs {flag}, with the address of another \
                     {role}"
                )));
            }
            return Ok(());
        }

        self.check_required_settings()?;
        for (index, entry) in entries.iter().enumerate() {
            if entries[..index].contains(entry) {
                return Err(NodeError::Config(format!("{flag} lists {entry} twice")));
            }
        }
        self.check_odd_voters()?;
        self.check_cluster_key()
    }

    /// Checks the other settings that a node with peers needs.
    fn check_required_settings(self) -> Result<(), NodeError> {
        let Self { config, role, .. } = self;
        let flag = self.flag();

        let message = if !config.has_role(role) {
            format!(
                "only {role}s accept {flag}; other nodes need `--join` with the addresses of managers"
            )
        } else if config.listen.is_none() {
            format!("a {role} with {flag} also needs `--listen`")
        } else if config.data_dir.is_none() {
            format!(
                "a {role} with {flag} also needs `--data-dir`, to keep its identity after a restart"
            )
        } else {
            return Ok(());
        };
        Err(NodeError::Config(message))
    }

    /// Refuses a list whose text shows that it makes the number of voters even.
    fn check_odd_voters(self) -> Result<(), NodeError> {
        let Self { config, role, entries } = self;
        let count = entries.len();

        // A voter may restart at an address that is not in the list.
        let ledger = config.data_dir.as_ref().map(|root| root.join(format!("{role}.redb")));
        let may_have_moved = count > 1 && ledger.is_some_and(|ledger| ledger.exists());
        if may_have_moved || self.is_spare() {
            return Ok(());
        }

        let listed = match self.self_match() {
            SelfMatch::No if self.contains_this_node() => format!("{count} besides this one"),
            SelfMatch::ByAddress if !self.contains_this_node() => {
                format!("{count}, including this one")
            }
            // The list is consistent, or the match is too uncertain to refuse the start.
            _ => return Ok(()),
        };

        let flag = self.flag();
        let scope = if role == Role::Gate { "cluster" } else { "datacenter" };
        Err(NodeError::Config(format!(
            "a {scope} needs an odd number of {role}s, but {flag} lists {listed}; list all 1, \
             3, or 5 of them, or join a running {scope} with `--start-as spare`"
        )))
    }

    /// Any gate may take over a job, so all gates must be able to decrypt its secrets.
    fn check_cluster_key(self) -> Result<(), NodeError> {
        if self.role == Role::Gate
            && let Some(certificates) = &self.config.certificates
            && certificates.cluster_key().is_none()
        {
            let message = "several gates need a shared key for secrets: `cluster.key` is missing \
                           from the certificate directory; create the directory with `hyperscale \
                           cert node`";
            return Err(NodeError::Config(message.to_owned()));
        }
        Ok(())
    }

    /// Whether this node may create a ledger at once, or must first find itself in the list.
    pub(crate) fn founding(self) -> Founding {
        if !self.is_spare() && self.contains_this_node() && self.self_match() <= SelfMatch::Perhaps
        {
            Founding::Unlisted { voters: None }
        } else {
            Founding::Allowed { voters: None }
        }
    }
}

/// Permission to create a ledger, with the voters of one that waits to be created.
///
/// The permission and the role's request can arrive in either order:
///
/// | State | `request` | `allow` | `take` |
/// |---|---|---|---|
/// | `Unlisted` | stores the voters | changes to `Allowed` | returns `None` |
/// | `Allowed` | stores the voters | has no effect | returns the stored voters once |
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Founding {
    /// No address of the list has led to this node yet.
    Unlisted { voters: Option<Vec<NodeId>> },
    /// This node has found itself in the list, or does not need to.
    Allowed { voters: Option<Vec<NodeId>> },
}

impl Founding {
    /// Records that the role wants to create a ledger with these voters.
    pub(crate) fn request(&mut self, all: Vec<NodeId>) {
        let (Self::Unlisted { voters } | Self::Allowed { voters }) = self;
        *voters = Some(all);
    }

    /// An address of the list has led to this node.
    pub(crate) fn allow(&mut self) {
        if let Self::Unlisted { voters } = self {
            *self = Self::Allowed { voters: voters.take() };
        }
    }

    /// Returns the initial voters once, as soon as creating the ledger is allowed.
    pub(crate) const fn take(&mut self) -> Option<Vec<NodeId>> {
        match self {
            Self::Unlisted { .. } => None,
            Self::Allowed { voters } => voters.take(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manager(listen: &str, peers: &str) -> NodeConfig {
        NodeConfig {
            name: "m-0".to_owned(),
            listen: Some(listen.parse().unwrap()),
            peers: peers.split_terminator(',').map(str::to_owned).collect(),
            data_dir: Some("data".into()),
            ..NodeConfig::local(1)
        }
    }

    #[test]
    fn a_list_names_all_voters_or_the_others() {
        // The list, the number of voters, and whether the node may create a ledger at once.
        let rows = [
            ("127.0.0.1:7700", "", 1, true),
            ("127.0.0.1:7700", "127.0.0.1:7700", 1, true),
            ("127.0.0.1:7700", "m-0.m:7700", 1, true),
            ("127.0.0.1:7700", "m-1.m:7700", 1, false),
            ("127.0.0.1:7700", "m-0.m:7701", 1, false),
            ("127.0.0.1:7700", "m-1.m:7700,m-2.m:7700", 3, true),
            ("0.0.0.0:7700", "m-0.m:7700,m-1.m:7700,m-2.m:7700", 3, true),
            ("0.0.0.0:7700", "127.0.0.1:7700,127.0.0.2:7700,127.0.0.3:7700", 3, false),
        ];
        for (listen, peers, voters, may_found) in rows {
            let config = manager(listen, peers);
            let list = VoterList::of(&config, Role::Manager);

            list.check().unwrap();
            let mut founding = list.founding();
            founding.request(vec![NodeId(1)]);

            assert_eq!((list.voters(), founding.take().is_some()), (voters, may_found), "{peers}");
            founding.allow();
            assert_eq!(founding.take().is_some(), !may_found, "{peers}: once, and not never");
        }
    }

    #[test]
    fn a_voter_with_a_ledger_may_be_missing_from_its_list() {
        let data = tempfile::tempdir().unwrap();
        let mut config = manager("127.0.0.9:7700", "127.0.0.1:7700,127.0.0.2:7700,127.0.0.3:7700");
        config.data_dir = Some(data.path().to_owned());
        assert!(VoterList::of(&config, Role::Manager).check().is_err());

        std::fs::write(data.path().join("manager.redb"), "").unwrap();

        VoterList::of(&config, Role::Manager).check().unwrap();
    }

    #[test]
    fn a_list_that_cannot_work_is_refused() {
        let rows = [
            ("127.0.0.2:7700", "lists 1 besides this one"),
            ("127.0.0.1:7700,127.0.0.2:7700", "lists 2, including this one"),
            ("a:1,b:1,a:1", "lists a:1 twice"),
        ];
        for (peers, expected) in rows {
            let config = manager("127.0.0.1:7700", peers);

            let error = VoterList::of(&config, Role::Manager).check().unwrap_err().to_string();

            assert!(error.contains(expected), "{peers}: {error}");
        }
    }
}
