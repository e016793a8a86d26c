//! Messages between the nodes of a ledger, in types of our own.

use openraft::alias::LogIdOf;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use crate::records::{Entry, LogId, SnapshotMeta, Stamp, Vote};
use crate::types::Types;

/// A request, or the response with the same number.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Rpc {
    Append { number: u64, request: Append },
    Appended { number: u64, response: Appended },
    Vote { number: u64, request: Candidacy, is_pre_vote: bool },
    Voted { number: u64, response: Ballot },
    Snapshot { number: u64, vote: Vote, meta: SnapshotMeta, state: Vec<u8>, stamp: Option<Stamp> },
    Snapshotted { number: u64, response: Installed },
    HandOver { number: u64, request: HandOver },
    HandedOver { number: u64, response: Result<(), HandOverError> },
}

/// Raft's `AppendEntries` request. Without entries, it is a heartbeat.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Append {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
}

/// The response to [`Append`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Appended {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

/// Raft's `RequestVote` request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Candidacy {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// The vote of a leader that has asked the candidate to take over. Without it, a voter waits
    /// until its leader's lease has expired.
    transfer_from: Option<Vote>,
}

/// The response to [`Candidacy`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Ballot {
    vote: Vote,
    vote_granted: bool,
    last_log_id: Option<LogId>,
}

/// The response to a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Installed {
    pub(crate) vote: Vote,
}

/// A leader's request that `to_node_id` take over.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HandOver {
    from_leader: Vote,
    to_node_id: u64,
    last_log_id: Option<LogId>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum HandOverError {
    VoteChanged { expected: Vote, actual: Vote },
    LogNotFlushed { expected: Option<LogId>, actual: Option<LogId> },
}

impl From<AppendEntriesRequest<Types>> for Append {
    fn from(request: AppendEntriesRequest<Types>) -> Self {
        Self {
            vote: request.vote.into(),
            prev_log_id: request.prev_log_id.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            leader_commit: request.leader_commit.map(Into::into),
        }
    }
}

impl From<Append> for AppendEntriesRequest<Types> {
    fn from(Append { vote, prev_log_id, entries, leader_commit }: Append) -> Self {
        Self {
            vote: vote.into(),
            prev_log_id: prev_log_id.map(Into::into),
            entries: entries.into_iter().map(Into::into).collect(),
            leader_commit: leader_commit.map(Into::into),
        }
    }
}

impl From<AppendResult<Types>> for Appended {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            // A follower accepts all entries of a request, or none.
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl Appended {
    /// Completes the response with its request's `previous` and `last` entries. Returns `None` for a
    /// conflict without a previous entry, which no follower can have.
    pub(crate) fn into_result(
        self,
        previous: Option<LogIdOf<Types>>,
        last: Option<LogIdOf<Types>>,
    ) -> Option<AppendResult<Types>> {
        Some(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(id) => Ok(id.map(Into::into)),
            Self::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
        })
    }
}

impl From<VoteRequest<Types>> for Candidacy {
    fn from(request: VoteRequest<Types>) -> Self {
        Self {
            vote: request.vote.into(),
            last_log_id: request.last_log_id.map(Into::into),
            transfer_from: request.leadership_transfer_from.map(Into::into),
        }
    }
}

impl From<Candidacy> for VoteRequest<Types> {
    fn from(candidacy: Candidacy) -> Self {
        Self {
            vote: candidacy.vote.into(),
            last_log_id: candidacy.last_log_id.map(Into::into),
            leadership_transfer_from: candidacy.transfer_from.map(Into::into),
        }
    }
}

impl From<VoteResponse<Types>> for Ballot {
    fn from(VoteResponse { vote, vote_granted, last_log_id }: VoteResponse<Types>) -> Self {
        Self { vote: vote.into(), vote_granted, last_log_id: last_log_id.map(Into::into) }
    }
}

impl From<Ballot> for VoteResponse<Types> {
    fn from(Ballot { vote, vote_granted, last_log_id }: Ballot) -> Self {
        Self { vote: vote.into(), vote_granted, last_log_id: last_log_id.map(Into::into) }
    }
}

impl From<TransferLeaderRequest<Types>> for HandOver {
    fn from(request: TransferLeaderRequest<Types>) -> Self {
        Self {
            from_leader: (*request.from_leader()).into(),
            to_node_id: *request.to_node_id(),
            last_log_id: request.last_log_id().copied().map(Into::into),
        }
    }
}

impl From<HandOver> for TransferLeaderRequest<Types> {
    fn from(HandOver { from_leader, to_node_id, last_log_id }: HandOver) -> Self {
        Self::new(from_leader.into(), to_node_id, last_log_id.map(Into::into))
    }
}

impl From<TransferLeaderError<Types>> for HandOverError {
    fn from(error: TransferLeaderError<Types>) -> Self {
        match error {
            TransferLeaderError::VoteChanged { expected, actual } => {
                Self::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => Self::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        }
    }
}

impl From<HandOverError> for TransferLeaderError<Types> {
    fn from(error: HandOverError) -> Self {
        match error {
            HandOverError::VoteChanged { expected, actual } => {
                Self::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            HandOverError::LogNotFlushed { expected, actual } => Self::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        }
    }
}
