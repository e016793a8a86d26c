//! The commands that have changed the amount of load. Each datacenter reports its own pauses.

use std::borrow::Cow;
use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{DIRECTOR_SILENCE_MAX, ScaleLevel, VuRecord};
use hyperscale_wire::StopReason;
use serde::{Deserialize, Serialize};

/// The commands of a job's users and of its director.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Commands<'a> {
    /// In order. A job cannot be scaled once a director has set its VUs.
    pub scalings: Vec<Scaling>,
    /// Set once a director has sent a command, or has fallen silent.
    pub direction: Option<Direction<'a>>,
}

/// A user's request to scale a workflow.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Scaling {
    /// The steering version with which a datacenter confirms it.
    pub version: u64,
    /// The job time of the request.
    pub at: Duration,
    /// The workflow to scale.
    pub workflow: WorkflowIndex,
    /// Its new level.
    pub level: ScaleLevel,
}

/// The commands of a job's director.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Direction<'a> {
    /// The VUs of each workflow; empty if no command has set any.
    pub records: Cow<'a, [VuRecord]>,
    /// The job time of the last command.
    pub last_command: Duration,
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

impl Commands<'_> {
    /// The VUs that a director has set for each workflow. It is empty if the plan decides them.
    #[must_use]
    pub fn vu_records(&self) -> &[VuRecord] {
        self.direction.as_ref().map_or(&[], |direction| &direction.records)
    }

    /// The VUs that a director has set for a workflow.
    #[must_use]
    pub fn record_of(&self, workflow: WorkflowIndex) -> Option<&VuRecord> {
        self.vu_records().get(usize::from(workflow.0))
    }

    /// How a director has stopped the job, if it has.
    #[must_use]
    pub fn direction_end(&self) -> Option<DirectionEnd> {
        self.direction.as_ref()?.end
    }

    /// Whether a director has ended the job normally.
    #[must_use]
    pub fn has_finished_job(&self) -> bool {
        self.direction_end() == Some(DirectionEnd::Finished)
    }

    pub(crate) fn into_owned(self) -> Commands<'static> {
        let direction = self.direction.map(|Direction { records, last_command, end }| Direction {
            records: Cow::Owned(records.into_owned()),
            last_command,
            end,
        });
        Commands { scalings: self.scalings, direction }
    }
}

impl DirectionEnd {
    /// The reason for the stop, as a clause.
    #[must_use]
    pub fn in_words(self) -> String {
        match self {
            Self::Finished => "the test has ended its load".to_owned(),
            Self::Lost => format!(
                "the client that directs the load was silent for {} s; keep it connected until \
                 the test ends",
                DIRECTOR_SILENCE_MAX.as_secs()
            ),
        }
    }

    /// The reason that datacenters get with the stop.
    #[must_use]
    pub fn stop_reason(self) -> StopReason {
        match self {
            Self::Finished => StopReason::Finished,
            Self::Lost => StopReason::Test { message: self.in_words(), abort: None },
        }
    }
}
