//! The stored form of a job's metrics: a full checkpoint, and the changes that update it.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::time::Duration;

use hyperscale_metrics::{Batch, Period};
use hyperscale_model::AttemptId;
use hyperscale_record::Statistics;
use hyperscale_results::EventRecord;
use hyperscale_wire::{EncodeError, PartReport, ReplicaPosition, encode_value, join_encoded};
use serde::{Deserialize, Serialize};

use crate::export_progress::Exported;

/// Maximum bytes of changes in one message, unless it has only one.
const CHANGES_BYTES: usize = 512 << 10;

/// Maximum number of events kept per job, for clients that reconnect.
pub(crate) const EVENTS_MAX: usize = 1_000;

/// The state of a job that must survive a restart: metrics, events, and the latest reports.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Checkpoint<'a> {
    pub(crate) mark: ReplicaPosition,
    pub(crate) statistics: Cow<'a, Statistics>,
    pub(crate) events: Cow<'a, VecDeque<EventRecord>>,
    pub(crate) last_event: u64,
    /// Number of load changes that already have an event.
    pub(crate) steers: usize,
    pub(crate) reports: Vec<Option<PartReport>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) exported: Option<Exported>,
}

impl Checkpoint<'_> {
    /// A copy that another thread can encode. It shares the points of the time series.
    pub(crate) fn detached(&self) -> Checkpoint<'static> {
        Checkpoint {
            statistics: Cow::Owned(Statistics::clone(&self.statistics)),
            events: Cow::Owned(VecDeque::clone(&self.events)),
            reports: self.reports.clone(),
            ..*self
        }
    }
}

/// The whole state of a job at one moment, for the driver to store.
#[derive(Debug)]
pub struct CheckpointCopy(pub(super) Box<Checkpoint<'static>>);

impl CheckpointCopy {
    /// Encodes it. For a large job, that takes too long for the thread of the gate.
    ///
    /// # Errors
    ///
    /// If a value cannot be serialized.
    pub fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        encode_value(&self.0)
    }
}

impl Checkpoint<'static> {
    pub(crate) fn empty(window: Duration) -> Self {
        Self {
            mark: ReplicaPosition::default(),
            statistics: Cow::Owned(Statistics::new(window)),
            events: Cow::Owned(VecDeque::new()),
            last_event: 0,
            steers: 0,
            reports: Vec::new(),
            exported: None,
        }
    }

    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Batch(batch) => {
                self.statistics.to_mut().add(&batch);
            }
            Change::Event(event) => {
                if event.id > self.last_event {
                    self.last_event = event.id;
                    keep_event(self.events.to_mut(), event);
                }
            }
            Change::Periods { periods, is_by_part } => {
                self.statistics.to_mut().keep_periods(&periods, is_by_part);
            }
            Change::Exported(exported) => self.exported = Some(exported),
            Change::LastActive { attempt, at } => {
                self.statistics.to_mut().note_last_active(attempt, at);
            }
            Change::Steers(steers) => self.steers = steers,
            Change::Report(report) => self.keep_report(*report),
        }
    }

    fn keep_report(&mut self, report: PartReport) {
        let index = usize::from(report.part.part.0);
        if self.reports.len() <= index {
            self.reports.resize(index + 1, None);
        }
        self.reports[index] = Some(report);
    }
}

/// An incremental update of a [`Checkpoint`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Change {
    Batch(Box<Batch>),
    Event(EventRecord),
    /// New value of [`Checkpoint::steers`].
    Steers(usize),
    Report(Box<PartReport>),
    /// The periods that thresholds evaluate.
    Periods {
        periods: Vec<Period>,
        is_by_part: bool,
    },
    /// The owner's claim of the windows that it may export.
    Exported(Exported),
    /// An attempt was still sending load at this job time.
    LastActive {
        attempt: AttemptId,
        at: Duration,
    },
}

/// Appends an event, and drops the oldest one if the list is full.
pub(crate) fn keep_event(events: &mut VecDeque<EventRecord>, event: EventRecord) {
    if events.len() >= EVENTS_MAX {
        events.pop_front();
    }
    events.push_back(event);
}

/// Encodes changes in order, in updates that fit a message. Returns at least one update.
pub(super) fn pack(changes: &[Change]) -> Result<Vec<Vec<u8>>, EncodeError> {
    let mut updates = Vec::new();
    let mut pending = Vec::new();
    let mut bytes = 0;
    for change in changes {
        let encoded = encode_value(change)?;
        if bytes + encoded.len() > CHANGES_BYTES && !pending.is_empty() {
            updates.push(join_encoded(&std::mem::take(&mut pending)));
            bytes = 0;
        }
        bytes += encoded.len();
        pending.push(encoded);
    }
    updates.push(join_encoded(&pending));
    Ok(updates)
}
