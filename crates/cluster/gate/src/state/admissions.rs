//! Who belongs to the cluster, and who may join it: the tokens, and the gates and managers with
//! their names and addresses.
//!
//! A *group* is the set of nodes that share a ledger: the gates, or the managers of a datacenter.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use hyperscale_api::{Access, TokenState, TokenView};
use hyperscale_model::{AddressBook, ClientId, DatacenterId, NodeId, Role, WallTime};
use serde::{Deserialize, Serialize};

/// At this number, a new token displaces the one that has expired first.
const TOKENS_MAX: usize = 5_000;

/// The datacenter of a group of managers; `None` stands for the gates.
pub(crate) type GroupId = Option<DatacenterId>;

/// What the gates store about a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The public name.
    pub id: String,
    /// The hash of the whole token.
    pub sha256: String,
    /// What it allows.
    pub grant: TokenGrant,
    /// The client that has created it.
    pub by: String,
    /// It is invalid from this time on.
    pub expires_at: WallTime,
}

/// What a token allows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub enum TokenGrant {
    /// Machines get certificates for these roles, or for some of them.
    Machine { roles: BTreeSet<Role>, datacenter: DatacenterId, certificate_validity: Duration },
    /// A client uses the API.
    Client { client: ClientId, access: Access },
}

impl TokenGrant {
    /// Whether it admits a gate or manager. Such a token works only once.
    #[must_use]
    pub fn admits_voters(&self) -> bool {
        match self {
            Self::Machine { roles, .. } => roles.iter().any(|role| *role != Role::Worker),
            Self::Client { .. } => false,
        }
    }
}

/// A machine's request to join, after its token's secret has been checked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Join {
    /// The ID of the token.
    pub token: String,
    /// The hash of the machine's public key, by which a repeated request is recognized.
    pub key: String,
    /// The name of the machine.
    pub name: String,
    /// The roles that it runs.
    pub roles: BTreeSet<Role>,
    /// The datacenter in its token.
    pub datacenter: DatacenterId,
    /// The address of a gate or manager.
    pub address: Option<SocketAddr>,
    /// Its manager has a ledger from an earlier join, so it cannot create a second one.
    pub has_manager_ledger: bool,
}

impl Join {
    /// The groups in which the machine may get a vote.
    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.roles.iter().filter_map(|role| match role {
            Role::Gate => Some(None),
            Role::Manager => Some(Some(self.datacenter.clone())),
            Role::Worker => None,
        })
    }
}

/// The reason why the gates do not admit a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinRefusal {
    /// The token is unknown, or its secret is wrong.
    WrongToken,
    /// The token's lifetime has ended.
    Expired,
    /// An administrator has revoked the token.
    Revoked,
    /// The machine with this name has used the token.
    Used(String),
    /// The join would endanger a quorum, for this reason.
    Unsafe(String),
    /// The same request will succeed soon. The text says what it waits for.
    Wait(String),
}

/// A gate or manager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The name of its machine.
    pub name: String,
    /// The address at which it listens for nodes.
    pub address: SocketAddr,
}

impl Member {
    pub(crate) fn is_among(&self, members: &BTreeMap<NodeId, Self>) -> bool {
        members.values().any(|member| member.address == self.address)
    }
}

/// A change of the [`Admissions`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub enum AdmissionChange {
    /// An administrator has created a token.
    TokenCreated(Token),
    /// An administrator has revoked a token, and perhaps the certificates of its machines.
    TokenRevoked { id: String, machines: bool, by: String },
    /// A machine uses a token.
    Joined(Join),
    /// The leader of the gates has found these voters and reachable spares in a group.
    MembersSeen { group: GroupId, members: BTreeMap<NodeId, Member> },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct TokenRecord {
    token: Token,
    is_revoked: bool,
    are_machines_revoked: bool,
    machines: u32,
    last_join: Option<Join>,
}

impl TokenRecord {
    fn state(&self, at: WallTime) -> TokenState {
        if self.is_revoked {
            TokenState::Revoked
        } else if self.machines > 0 && self.token.grant.admits_voters() {
            TokenState::Used
        } else if at >= self.token.expires_at {
            TokenState::Expired
        } else {
            TokenState::Valid
        }
    }

    /// `key` is that of the machine that asks. Its response may be lost, so it may ask again.
    fn check(&self, key: Option<&str>, at: WallTime) -> Result<(), JoinRefusal> {
        let last_join = self.last_join.as_ref();
        let is_repeated = last_join.is_some_and(|join| Some(join.key.as_str()) == key);
        match self.state(at) {
            TokenState::Valid => Ok(()),
            TokenState::Used if is_repeated && at < self.token.expires_at => Ok(()),
            TokenState::Used => {
                Err(JoinRefusal::Used(last_join.map(|join| join.name.clone()).unwrap_or_default()))
            }
            TokenState::Expired => Err(JoinRefusal::Expired),
            TokenState::Revoked => Err(JoinRefusal::Revoked),
        }
    }

    fn view(&self, at: WallTime) -> TokenView {
        let Token { id, grant, by, expires_at, .. } = self.token.clone();
        let mut view = TokenView {
            id,
            state: self.state(at),
            roles: BTreeSet::new(),
            datacenter: None,
            client: None,
            access: None,
            created_by: by,
            expires_at,
            machines: self.machines,
            last_machine: self.last_join.as_ref().map(|join| join.name.clone()),
            are_machines_revoked: self.are_machines_revoked,
        };
        match grant {
            TokenGrant::Machine { roles, datacenter, .. } => {
                view.roles = roles;
                view.datacenter = Some(datacenter);
            }
            TokenGrant::Client { client, access } => {
                view.client = Some(client);
                view.access = Some(access);
            }
        }
        view
    }
}

/// The nodes that share a ledger.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) members: BTreeMap<NodeId, Member>,
    /// Machines that were admitted and have not been seen yet, by the ID of their token.
    pub(crate) awaited: BTreeMap<String, Member>,
    /// A machine has joined since an operator last set the number of voters.
    pub(crate) may_grow: bool,
}

impl Group {
    fn addresses(&self) -> BTreeSet<SocketAddr> {
        self.members.values().chain(self.awaited.values()).map(|member| member.address).collect()
    }
}

/// The tokens and the members of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admissions {
    tokens: BTreeMap<String, TokenRecord>,
    gates: Group,
    datacenters: BTreeMap<DatacenterId, Group>,
    book: AddressBook,
}

impl Admissions {
    /// What the gates tell the other nodes. It stays empty until the cluster has a token, because
    /// other clusters find their nodes through their configuration.
    #[must_use]
    pub const fn address_book(&self) -> &AddressBook {
        &self.book
    }

    /// Returns what a token allows at a time. `key` is the hash of a machine's public key.
    ///
    /// # Errors
    ///
    /// If the token cannot be used.
    pub fn check(
        &self,
        id: &str,
        sha256: &str,
        key: Option<&str>,
        at: WallTime,
    ) -> Result<&TokenGrant, JoinRefusal> {
        // The time of this comparison can reveal only a part of a hash, which is of no use.
        let record = self.tokens.get(id).filter(|record| record.token.sha256 == sha256);
        let record = record.ok_or(JoinRefusal::WrongToken)?;
        record.check(key, at)?;
        Ok(&record.token.grant)
    }

    /// A token as it is at a time.
    #[must_use]
    pub fn token(&self, id: &str, at: WallTime) -> Option<TokenView> {
        self.tokens.get(id).map(|record| record.view(at))
    }

    /// All tokens, in the order of their expiry.
    #[must_use]
    pub fn tokens(&self, at: WallTime) -> Vec<TokenView> {
        let mut views: Vec<TokenView> = self.tokens.values().map(|token| token.view(at)).collect();
        views.sort_by_key(|view| view.expires_at);
        views
    }

    /// The addresses of the gates, or of a datacenter's managers.
    #[must_use]
    pub fn addresses_of(&self, datacenter: Option<&DatacenterId>) -> BTreeSet<SocketAddr> {
        self.group(datacenter).map(Group::addresses).unwrap_or_default()
    }

    pub(crate) fn group(&self, id: Option<&DatacenterId>) -> Option<&Group> {
        id.map_or(Some(&self.gates), |datacenter| self.datacenters.get(datacenter))
    }

    fn group_mut(&mut self, id: GroupId) -> &mut Group {
        match id {
            None => &mut self.gates,
            Some(datacenter) => self.datacenters.entry(datacenter).or_default(),
        }
    }

    /// All gates and managers, each with the datacenter of a manager.
    pub(crate) fn members(&self) -> impl Iterator<Item = (NodeId, Option<&DatacenterId>, &Member)> {
        let managers = self.datacenters.iter().map(|(datacenter, group)| (Some(datacenter), group));
        std::iter::once((None, &self.gates)).chain(managers).flat_map(|(datacenter, group)| {
            group.members.iter().map(move |(node, member)| (*node, datacenter, member))
        })
    }

    /// Whether this join is the last one that its token has allowed.
    pub(crate) fn has_admitted(&self, join: &Join) -> bool {
        self.tokens.get(&join.token).is_some_and(|record| record.last_join.as_ref() == Some(join))
    }

    /// The conditions of a join that all gates evaluate alike.
    pub(crate) fn check_join(&self, join: &Join, at: WallTime) -> Result<(), JoinRefusal> {
        let record = self.tokens.get(&join.token).ok_or(JoinRefusal::WrongToken)?;
        record.check(Some(&join.key), at)?;

        // A manager without peers creates the ledger of its datacenter, and all others wait for it.
        if join.roles.contains(&Role::Manager)
            && let Some(group) = self.datacenters.get(&join.datacenter)
            && group.members.is_empty()
            && let Some((token, first)) = group.awaited.iter().find(|(id, _)| **id != join.token)
        {
            return Err(JoinRefusal::Wait(format!(
                "the gates have not reached {} at {} yet, the first manager of the datacenter `{}`; \
                 check that they can reach that port, or give that machine up with `hyperscale \
                 cluster token revoke {token}`",
                first.name, first.address, join.datacenter
            )));
        }
        Ok(())
    }

    /// Returns `None` if the change conflicts with the state, or has been applied before.
    pub(super) fn apply(&mut self, change: &AdmissionChange, at: WallTime) -> Option<()> {
        match change {
            AdmissionChange::TokenCreated(token) => self.add_token(token, at)?,
            AdmissionChange::TokenRevoked { id, machines, .. } => self.revoke(id, *machines)?,
            AdmissionChange::Joined(join) => self.admit(join, at)?,
            AdmissionChange::MembersSeen { group, members } => {
                let group = self.group_mut(group.clone());
                group.members.clone_from(members);
                group.awaited.retain(|_, awaited| !awaited.is_among(members));
            }
        }
        self.update_book(at);
        Some(())
    }

    fn add_token(&mut self, token: &Token, at: WallTime) -> Option<()> {
        if self.tokens.contains_key(&token.id) {
            return None;
        }
        if self.tokens.len() >= TOKENS_MAX {
            // A record that locks machines out must stay.
            let unneeded = self.tokens.values().filter(|record| {
                !record.are_machines_revoked && record.state(at) != TokenState::Valid
            });
            let oldest = unneeded.min_by_key(|record| record.token.expires_at)?.token.id.clone();
            self.tokens.remove(&oldest);
        }

        let record = TokenRecord {
            token: token.clone(),
            is_revoked: false,
            are_machines_revoked: false,
            machines: 0,
            last_join: None,
        };
        self.tokens.insert(token.id.clone(), record);
        Some(())
    }

    fn revoke(&mut self, id: &str, machines: bool) -> Option<()> {
        let record = self.tokens.get_mut(id)?;
        if record.is_revoked && (record.are_machines_revoked || !machines) {
            return None;
        }
        record.is_revoked = true;
        record.are_machines_revoked = machines;

        for group in self.datacenters.values_mut().chain([&mut self.gates]) {
            group.awaited.remove(id);
        }
        Some(())
    }

    fn admit(&mut self, join: &Join, at: WallTime) -> Option<()> {
        if self.has_admitted(join) || self.check_join(join, at).is_err() {
            return None;
        }
        let record = self.tokens.get_mut(&join.token)?;
        record.machines = record.machines.saturating_add(1);
        record.last_join = Some(join.clone());

        for id in join.groups() {
            let group = self.group_mut(id);
            group.may_grow = true;
            if let Some(address) = join.address {
                let member = Member { name: join.name.clone(), address };
                group.awaited.insert(join.token.clone(), member);
            }
        }
        Some(())
    }

    /// Keeps the number of voters that an operator has set, until another machine joins.
    pub(super) fn stop_growing(&mut self, group: GroupId) {
        self.group_mut(group).may_grow = false;
    }

    pub(super) fn remove_member(&mut self, node: NodeId, group: GroupId) {
        self.group_mut(group).members.remove(&node);
        self.update_book(WallTime::default());
    }

    /// `at` comes from the clock of some gate, so it may be earlier than the last change.
    fn update_book(&mut self, at: WallTime) {
        self.datacenters.retain(|_, group| !group.members.is_empty() || !group.awaited.is_empty());
        if self.tokens.is_empty() {
            return;
        }

        let revoked = self.tokens.values().filter(|record| record.are_machines_revoked);
        let managers = self.datacenters.iter();
        let book = AddressBook {
            changed_at: self.book.changed_at,
            gates: self.gates.addresses(),
            managers: managers.map(|(name, group)| (name.clone(), group.addresses())).collect(),
            revoked_tokens: revoked.map(|record| record.token.id.clone()).collect(),
        };
        if book != self.book {
            let changed_at = at.max(self.book.changed_at + Duration::from_millis(1));
            self.book = AddressBook { changed_at, ..book };
        }
    }
}

#[cfg(test)]
mod tests;
