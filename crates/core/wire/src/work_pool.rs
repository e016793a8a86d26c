//! The data with which nodes distribute the items of [work pools](hyperscale_plan::WorkPool).
//!
//! A work pool holds numbered items that must each be used at most once: shared iterations, or
//! unique data rows. A VU makes a *draw* to get the items for an iteration. Items move on two
//! levels:
//!
//! | Between | Report | Command |
//! |---|---|---|
//! | a worker and its leading manager | [`DrawReport`] | [`DrawOrder`] |
//! | a leading manager and the job's owner | [`WorkPoolReport`] | [`WorkPoolOrder`] |

use hyperscale_model::PartIndex;
use hyperscale_plan::{Batch, RangeSet, Supply};
use serde::{Deserialize, Serialize};

/// The draws of an attempt, as its worker last saw them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DrawReport {
    /// All draws before this one are spent or given back.
    pub next: u64,
    /// The range of draws that the attempt returned most recently.
    pub gave_back: Option<(u64, u64)>,
    /// Set if the attempt could start an iteration, but has no draw left.
    pub is_waiting: bool,
    /// The [`DrawOrder::supply`] that the worker received last.
    pub supply: Supply,
}

/// A leader's complete setting for the draws of an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrawOrder {
    /// The committed batches that may have draws left.
    pub batches: Vec<Batch>,
    /// Whether the workflow's work pools have items left.
    pub supply: Supply,
    /// Asks the attempt to return unused draws, because other attempts wait for them. The value is
    /// the end of the last range that it returned, so a repeated order recalls nothing more.
    pub recall: Option<u64>,
}

/// Items that one datacenter has committed as belonging to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Transfer {
    pub from: PartIndex,
    /// The sequence number among the transfers from that part.
    pub number: u32,
    pub to: PartIndex,
    pub numbers: RangeSet,
}

/// How urgently work is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Urgency {
    /// All requests are met.
    #[default]
    Nothing,
    /// An attempt will run out.
    Soon,
    /// A VU waits.
    Now,
}

/// The state of a work pool in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct WorkPoolReport {
    /// Number of items that no attempt holds.
    pub free: u64,
    /// Set if attempts may hold unused items.
    pub is_held: bool,
    /// The most urgent unmet request among the workflows that use this pool. The request may be
    /// unmet because another of their pools is empty.
    #[serde(rename = "want")]
    pub urgency: Urgency,
    /// All transfers from and to the datacenter that it has committed.
    pub transfers: Vec<Transfer>,
}

/// The owner's instructions for a work pool in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct WorkPoolOrder {
    /// Whether the other datacenters have items left.
    pub elsewhere: Supply,
    /// Transfers to this datacenter that it has not committed yet.
    pub arriving: Vec<Transfer>,
    /// Asks this datacenter to transfer items to another.
    #[serde(rename = "cede")]
    pub transfer_request: Option<TransferRequest>,
}

/// A request for items on behalf of another datacenter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct TransferRequest {
    pub to: PartIndex,
    /// The sequence number for the transfer, so that a repeated request transfers nothing more.
    pub number: u32,
    #[serde(rename = "want")]
    pub urgency: Urgency,
}
