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

/// How an entry of the list matches this node, judging by its text alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SelfMatch {
    No,
    Perhaps,
    ByName,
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

    const fn contains_this_node(self) -> bool {
        !self.entries.len().is_multiple_of(2)
    }

    pub(crate) const fn may_contain_this_node(self) -> bool {
        self.config.is_spare || self.contains_this_node()
    }

    /// Number of voters that create the ledger, this node included; 0 for a spare.
    pub(crate) fn voters(self) -> usize {
        if self.config.is_spare {
            return 0;
        }
        self.entries.len() + usize::from(!self.contains_this_node())
    }

    fn self_match(self) -> SelfMatch {
        let Self { config, entries, .. } = self;
        let self_match = |entry: &String| match (entry.parse::<SocketAddr>(), config.listen) {
            _ if config.advertise.as_ref() == Some(entry) => SelfMatch::ByAddress,
            (Ok(address), Some(listen)) if address == listen => SelfMatch::ByAddress,
            (Ok(address), Some(listen))
                if listen.ip().is_unspecified() && address.port() == listen.port() =>
            {
                SelfMatch::Perhaps
            }
            (Ok(_), _) => SelfMatch::No,
            (Err(_), _) if is_own_name(config, entry) => SelfMatch::ByName,
            (Err(_), _) => SelfMatch::Perhaps,
        };
        entries.iter().map(self_match).max().unwrap_or(SelfMatch::No)
    }

    /// Refuses a list that cannot work.
    pub(crate) fn check(self) -> Result<(), NodeError> {
        let Self { config, role, entries } = self;
        let (flag, whole) = match role {
            Role::Gate => ("`--gates`", "cluster"),
            Role::Manager | Role::Worker => ("`--peers`", "datacenter"),
        };
        let count = entries.len();
        let twice = entries.iter().enumerate().find(|(at, entry)| entries[..*at].contains(entry));
        // A voter may restart at an address that is not in the list.
        let ledger = config.data_dir.as_ref().map(|root| root.join(format!("{role}.redb")));
        let may_have_moved = count > 1 && ledger.is_some_and(|ledger| ledger.exists());
        let even = match (self.contains_this_node(), self.self_match()) {
            _ if may_have_moved || config.is_spare => None,
            (true, SelfMatch::No) => Some(format!("{count} besides this one")),
            (false, SelfMatch::ByAddress) => Some(format!("{count}, including this one")),
            _ => None,
        };
        let lacks_key = config.certificates.as_ref().is_some_and(|it| it.cluster_key().is_none());
        let message = if entries.is_empty() && config.is_spare && config.roles.contains(&role) {
            format!(
                "a {role} with `--start-as spare` needs {flag}, with the address of another {role}"
            )
        } else if entries.is_empty() {
            return Ok(());
        } else if !config.roles.contains(&role) {
            format!(
                "only {role}s accept {flag}; other nodes need `--join` with the addresses of managers"
            )
        } else if config.listen.is_none() {
            format!("a {role} with {flag} also needs `--listen`")
        } else if config.data_dir.is_none() {
            format!(
                "a {role} with {flag} also needs `--data-dir`, to keep its identity after a restart"
            )
        } else if let Some((_, entry)) = twice {
            format!("{flag} lists {entry} twice")
        } else if let Some(listed) = even {
            format!(
                "a {whole} needs an odd number of {role}s, but {flag} lists {listed}; list all 1, \
                 3, or 5 of them, or join a running {whole} with `--start-as spare`"
            )
        } else if role == Role::Gate && lacks_key {
            "several gates need a shared key for secrets: `cluster.key` is missing from the \
             certificate directory; create the directory with `hyperscale cert node`"
                .to_owned()
        } else {
            return Ok(());
        };
        Err(NodeError::Config(message))
    }

    pub(crate) fn founding(self) -> Founding {
        if !self.config.is_spare
            && self.contains_this_node()
            && self.self_match() <= SelfMatch::Perhaps
        {
            Founding::Unlisted { voters: None }
        } else {
            Founding::Allowed { voters: None }
        }
    }
}

/// Permission to create a ledger, with the voters of one that waits to be created.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Founding {
    /// No address of the list has led to this node yet.
    Unlisted {
        voters: Option<Vec<NodeId>>,
    },
    Allowed {
        voters: Option<Vec<NodeId>>,
    },
}

impl Founding {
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
