//! Data with which the numbers of [stocks](hyperscale_plan::Stock) move: between a leader and its
//! workers, and through the job's owner between datacenters.

use hyperscale_model::PartIndex;
use hyperscale_plan::{Batch, Numbers, Supply};
use serde::{Deserialize, Serialize};

/// The draws of an attempt, as its worker last saw them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DrawReport {
    /// All draws before this one are spent or given back.
    pub next: u64,
    /// The last draws that it gave back.
    pub gave_back: Option<(u64, u64)>,
    /// Set if it could start an iteration, and has no draw left.
    pub is_waiting: bool,
    /// As last received.
    pub supply: Supply,
}

/// A leader's complete setting for the draws of an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrawOrder {
    /// The committed batches that may have draws left.
    pub batches: Vec<Batch>,
    /// What is left of the workflow's stocks.
    pub supply: Supply,
    /// Asks for unused draws, which others wait for. It is the end of the last draws that came back,
    /// so a repeated order takes nothing more.
    pub recall: Option<u64>,
}

/// Numbers that one datacenter has committed as belonging to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Transfer {
    pub from: PartIndex,
    /// Counts the transfers from that part.
    pub number: u32,
    pub to: PartIndex,
    pub numbers: Numbers,
}

/// How urgently work is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Want {
    /// All requests are met.
    #[default]
    Nothing,
    /// An attempt will run out.
    Soon,
    /// A VU waits.
    Now,
}

/// A stock in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StockReport {
    /// Numbers that no attempt holds.
    pub free: u64,
    /// Set if attempts may hold unused numbers.
    pub is_held: bool,
    /// The most urgent request of its readers that cannot be met, for lack of any of their stocks.
    pub want: Want,
    /// All transfers from and to the datacenter that it has committed.
    pub transfers: Vec<Transfer>,
}

/// The owner's instructions for a stock in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StockOrder {
    /// What the other datacenters have left.
    pub elsewhere: Supply,
    /// Transfers to this datacenter that it has not committed yet.
    pub arriving: Vec<Transfer>,
    /// A request to pass numbers on.
    pub cede: Option<Cession>,
}

/// A request for numbers on behalf of another datacenter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Cession {
    pub to: PartIndex,
    /// The number that the transfer gets, so a repeated request takes nothing more.
    pub number: u32,
    pub want: Want,
}
