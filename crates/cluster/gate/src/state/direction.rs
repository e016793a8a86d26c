//! The commands of a job's director, as the ledger records them.

use std::time::Duration;

use hyperscale_model::WallTime;
use hyperscale_plan::{DIRECTOR_SILENCE_MAX, VuRecord};
use hyperscale_wire::StopReason;
use serde::{Deserialize, Serialize};

/// A validated command of a director.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectorCommand {
    /// The director's own number, which orders commands that arrive late or twice.
    pub sequence: u64,
    /// Client that sent the command.
    pub by: String,
    /// Time of the request.
    pub at: WallTime,
    /// The same as a job time; zero before the start.
    pub job_time: Duration,
    /// The VUs of each workflow; empty if they stay as they are.
    pub vus: Vec<u32>,
    /// Set if the command ends the job.
    pub finishes: bool,
}

/// The combined effect of a director's commands. Its size does not depend on their number.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Direction {
    /// Sequence number of the last command; 0 if there is none.
    pub sequence: u64,
    /// Job time of the last command.
    pub job_time: Duration,
    /// Index of the last entry that changed the VUs.
    pub version: u64,
    /// The VUs of each workflow over time; empty until a command sets them.
    pub records: Vec<VuRecord>,
    /// Set if the job stops because of its director.
    pub end: Option<DirectionEnd>,
}

/// How a director has stopped its job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DirectionEnd {
    /// It has ended the job normally.
    Finished,
    /// It has fallen silent.
    Lost,
}

impl Direction {
    pub(crate) const fn is_unused(&self) -> bool {
        self.sequence == 0 && self.end.is_none()
    }

    /// Whether commands have replaced the planned VUs.
    pub(crate) const fn has_taken_over(&self) -> bool {
        !self.records.is_empty()
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.end == Some(DirectionEnd::Finished)
    }

    /// Applies the command in the entry with this index.
    pub(super) fn apply(&mut self, index: u64, command: &DirectorCommand) {
        self.sequence = command.sequence;
        self.job_time = self.job_time.max(command.job_time);
        if command.finishes {
            self.end = Some(DirectionEnd::Finished);
            return;
        }

        if self.records.is_empty() {
            self.records.resize_with(command.vus.len(), VuRecord::default);
        }
        for (record, &vus) in self.records.iter_mut().zip(&command.vus) {
            if record.current_vus() != Some(vus) {
                record.push(self.job_time, vus, &[]);
                self.version = index;
            }
        }
    }
}

impl DirectionEnd {
    pub(crate) fn in_words(self) -> String {
        match self {
            Self::Finished => "the test has ended its load".to_owned(),
            Self::Lost => format!(
                "the client that directs the load was silent for {} s; keep it connected until \
                 the test ends",
                DIRECTOR_SILENCE_MAX.as_secs()
            ),
        }
    }

    pub(super) fn stop_reason(self) -> StopReason {
        match self {
            Self::Finished => StopReason::Finished,
            Self::Lost => StopReason::Test { message: self.in_words(), abort: None },
        }
    }
}
