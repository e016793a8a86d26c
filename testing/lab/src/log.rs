//! What the target has seen, and what the lab has done meanwhile.

use serde::{Deserialize, Serialize};

use crate::case::{Deed, Flaw, paths};

/// The log of one run. Its times are seconds since the first request of the load.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Log {
    /// All attempts, in the order of their arrival.
    pub entries: Vec<Entry>,
    /// The actions of the case that were performed.
    pub performed: Vec<Performed>,
    /// The time at which the target started, before Hyperscale did.
    pub opened: f64,
    /// The Unix time of the log's time 0, in seconds.
    pub unix_origin: f64,
    /// The longest time for which the machine held up the target; `None` in virtual time.
    pub stall: Option<f64>,
    pub probe: Option<Probe>,
}

impl Log {
    /// The attempts for one path.
    pub fn of<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a Entry> + Clone {
        self.entries.iter().filter(move |entry| entry.path == path)
    }

    /// The attempts outside of the setup and the teardown.
    pub fn load(&self) -> impl Iterator<Item = &Entry> + Clone {
        self.entries.iter().filter(|entry| is_load(&entry.path))
    }

    /// The first performed action that matches.
    pub fn action(&self, matches: impl Fn(&Deed) -> bool) -> Option<&Performed> {
        self.performed.iter().find(|action| matches(&action.deed))
    }

    /// Converts a log whose times count from the start of its target.
    pub(crate) fn counted_from_load(mut self) -> Self {
        let start = self.load().next().map_or(0.0, |entry| entry.arrival);
        // Microseconds are enough, and keep a recording small.
        let shift = |time: &mut f64| *time = ((*time - start) * 1e6).round() / 1e6;

        for entry in &mut self.entries {
            [&mut entry.arrival, &mut entry.end].into_iter().chain(&mut entry.head).for_each(shift);
        }
        for action in &mut self.performed {
            let times = [&mut action.began, &mut action.ended].into_iter();
            times.chain(&mut action.restarted).for_each(shift);
        }
        shift(&mut self.opened);
        self.unix_origin += start;
        self
    }
}

pub(crate) fn is_load(path: &str) -> bool {
    ![paths::SETUP, paths::TEARDOWN].contains(&path)
}

/// One attempt of a request.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// Error responses quote it, so that an example in a report can be traced to the log.
    pub id: u64,
    pub path: String,
    /// The VU and its iteration, as the request has named them.
    pub vu: String,
    pub iteration: Option<u64>,
    /// Locust's `worker_index` and `expect_workers`.
    pub worker_index: Option<(u32, u32)>,
    /// The target's own number for the connection.
    pub connection: usize,
    /// The owner of the connection, which Hyperscale has no way to misreport.
    pub worker: Option<String>,
    pub arrival: f64,
    /// The time at which the head of the response was sent.
    pub head: Option<f64>,
    /// The time of the outcome, or at which the client left.
    pub end: f64,
    /// The status in that head.
    pub status: Option<u16>,
    pub outcome: Outcome,
    pub flaw: Option<Flaw>,
}

impl Entry {
    /// The ID of the first entry. It is large enough not to be taken for another number.
    pub const FIRST_ID: u64 = 7_000_000;

    #[must_use]
    pub fn seconds(&self) -> f64 {
        self.end - self.arrival
    }

    /// The status of a complete response.
    #[must_use]
    pub fn response(&self) -> Option<u16> {
        self.status.filter(|_| self.outcome == Outcome::Answered)
    }

    #[must_use]
    pub fn is_success(&self) -> bool {
        self.response() == Some(200)
    }

    #[must_use]
    pub fn is_unanswered(&self) -> bool {
        self.outcome == Outcome::Unanswered
    }

    /// Whether the target has ended it with anything but a success.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        !self.is_success() && !self.is_unanswered()
    }
}

/// How an attempt has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Answered,
    Reset,
    Truncated,
    /// The client has left.
    #[default]
    Unanswered,
}

/// An action that the lab has performed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Performed {
    pub deed: Deed,
    pub began: f64,
    pub ended: f64,
    /// The node that was hit.
    pub victim: Option<String>,
    /// The time at which that node was started again.
    pub restarted: Option<f64>,
}

/// What a client would have seen that sends at a fixed rate, as each user in turn.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Probe {
    pub latencies: Vec<f64>,
    pub failures: usize,
    /// The sum of the times for which faults have held the test's own requests.
    pub held: f64,
}
