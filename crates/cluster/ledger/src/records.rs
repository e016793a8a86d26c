//! The records that a ledger stores, in our own types, so that an openraft update cannot change
//! them.
//!
//! Records are MessagePack with field names. Formats 1 and 2 have the same fields by position, and
//! the decoder reads both forms. Therefore, never rename or reorder a field; add new ones at the
//! end, with a default.

use std::collections::{BTreeMap, BTreeSet};
use std::{fmt, io};

use hyperscale_model::{Format, NewerFormat, RELEASE};
use openraft::impls::leader_id_adv::LeaderId;
use openraft::{EmptyNode, EntryPayload, StoredMembership};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::store::{Recovered, Write};

/// The format of a ledger's file, entries, and snapshots. Raise it when an entry gets a meaning
/// that an earlier release would miss: that release then stops at the entry.
pub const LEDGER_FORMAT: Format = Format { name: "the ledger", version: 3 };

pub(crate) fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    rmp_serde::to_vec_named(value).map_err(io::Error::other)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    rmp_serde::from_slice(bytes).map_err(io::Error::other)
}

/// Format and release of an entry or snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    pub(crate) format: u32,
    pub(crate) written_by: String,
}

impl Stamp {
    pub(crate) fn current() -> Self {
        Self { format: LEDGER_FORMAT.version, written_by: RELEASE.to_owned() }
    }
}

/// Rejects a record of a newer format. A record without a stamp has format 1 or 2, and passes.
pub(crate) fn check_format(stamp: Option<&Stamp>) -> Result<(), NewerFormat> {
    stamp.map_or(Ok(()), |stamp| LEDGER_FORMAT.check(stamp.format, Some(&stamp.written_by)))
}

/// The content of a role's entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Payload {
    /// The node that proposed it, and the seed of that node's process.
    pub(crate) proposer: (u64, u64),
    /// Number of the proposal in that process.
    pub(crate) proposal: u64,
    pub(crate) bytes: Vec<u8>,
    #[serde(default)]
    pub(crate) stamp: Option<Stamp>,
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Leader {
    term: u64,
    node_id: u64,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Vote {
    leader_id: Leader,
    /// A majority has granted it.
    committed: bool,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LogId {
    leader_id: Leader,
    index: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    log_id: LogId,
    payload: Content,
}

#[derive(Debug, Serialize, Deserialize)]
enum Content {
    /// The first entry of a leader.
    Blank,
    Normal(Payload),
    Membership(Members),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Members {
    /// The voters; two sets while they change.
    configs: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    nodes: BTreeMap<u64, Member>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Member {}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct CommittedMembers {
    log_id: Option<LogId>,
    membership: Members,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    last_log_id: Option<LogId>,
    last_membership: CommittedMembers,
    /// Always empty. Formats 1 and 2 have it in the third position.
    #[serde(default)]
    snapshot_id: String,
}

/// The state of a role, which replaces the entries up to `meta`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(crate) meta: SnapshotMeta,
    pub(crate) state: Vec<u8>,
    #[serde(default)]
    pub(crate) stamp: Option<Stamp>,
}

/// The writes that store a log of any earlier format in the current one.
///
/// # Errors
///
/// If a record is damaged.
pub fn migration_writes(log: &Recovered) -> io::Result<Vec<Write>> {
    fn reencode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> io::Result<Vec<u8>> {
        encode(&decode::<T>(bytes)?)
    }

    let Recovered { vote, committed, purged, snapshot, entries } = log;
    let mut batch = Vec::with_capacity(entries.len() + 4);
    if let Some(vote) = vote {
        batch.push(Write::Vote(reencode::<Vote>(vote)?));
    }
    if let Some(committed) = committed {
        batch.push(Write::Committed(reencode::<LogId>(committed)?));
    }
    if let Some(purged) = purged {
        let through: LogId = decode(purged)?;
        batch.push(Write::PurgeThrough(through.index, encode(&through)?));
    }
    if let Some(snapshot) = snapshot {
        batch.push(Write::Snapshot(reencode::<Snapshot>(snapshot)?));
    }
    for (index, entry) in entries {
        batch.push(Write::Append(*index, reencode::<Entry>(entry)?));
    }
    Ok(batch)
}

// Spelled out: with the library's aliases, these impls would conflict with any `From<T>` of other
// crates.
type RaftLeader = LeaderId<u64, u64>;
type RaftVote = openraft::Vote<RaftLeader>;
type RaftLogId = openraft::LogId<RaftLeader>;
type RaftEntry = openraft::Entry<RaftLeader, EntryPayload<Payload, Membership>>;
type RaftSnapshotMeta = openraft::SnapshotMeta<RaftLeader, Membership>;
type Membership = openraft::Membership<u64, EmptyNode>;

impl From<RaftLeader> for Leader {
    fn from(LeaderId { term, node_id }: RaftLeader) -> Self {
        Self { term, node_id }
    }
}

impl From<Leader> for RaftLeader {
    fn from(Leader { term, node_id }: Leader) -> Self {
        Self { term, node_id }
    }
}

impl From<RaftVote> for Vote {
    fn from(vote: RaftVote) -> Self {
        Self { leader_id: vote.leader_id.into(), committed: vote.committed }
    }
}

impl From<Vote> for RaftVote {
    fn from(vote: Vote) -> Self {
        Self { leader_id: vote.leader_id.into(), committed: vote.committed }
    }
}

impl From<RaftLogId> for LogId {
    fn from(id: RaftLogId) -> Self {
        Self { leader_id: id.leader_id.into(), index: id.index }
    }
}

impl From<LogId> for RaftLogId {
    fn from(id: LogId) -> Self {
        Self::new(id.leader_id.into(), id.index)
    }
}

impl From<&Membership> for Members {
    fn from(members: &Membership) -> Self {
        let nodes = members.nodes().map(|(id, _)| (*id, Member {})).collect();
        Self { configs: members.get_joint_config().clone(), nodes }
    }
}

impl From<Members> for Membership {
    fn from(members: Members) -> Self {
        Self::new_with_defaults(members.configs, members.nodes.into_keys())
    }
}

impl From<RaftEntry> for Entry {
    fn from(entry: RaftEntry) -> Self {
        let payload = match entry.payload {
            EntryPayload::Blank => Content::Blank,
            EntryPayload::Normal(payload) => Content::Normal(payload),
            EntryPayload::Membership(members) => Content::Membership((&members).into()),
        };
        Self { log_id: entry.log_id.into(), payload }
    }
}

impl From<Entry> for RaftEntry {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            Content::Blank => EntryPayload::Blank,
            Content::Normal(payload) => EntryPayload::Normal(payload),
            Content::Membership(members) => EntryPayload::Membership(members.into()),
        };
        Self { log_id: entry.log_id.into(), payload }
    }
}

impl From<&RaftSnapshotMeta> for SnapshotMeta {
    fn from(meta: &RaftSnapshotMeta) -> Self {
        let members = &meta.last_membership;
        Self {
            last_log_id: meta.last_log_id.map(LogId::from),
            last_membership: CommittedMembers {
                log_id: members.log_id().map(LogId::from),
                membership: members.membership().into(),
            },
            snapshot_id: String::new(),
        }
    }
}

impl From<SnapshotMeta> for RaftSnapshotMeta {
    fn from(meta: SnapshotMeta) -> Self {
        let CommittedMembers { log_id, membership } = meta.last_membership;
        Self {
            last_log_id: meta.last_log_id.map(Into::into),
            last_membership: StoredMembership::new(log_id.map(Into::into), membership.into()),
        }
    }
}
