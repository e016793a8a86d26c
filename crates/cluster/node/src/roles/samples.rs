//! Connects the attempts of a worker to the outputs of their samples.
//!
//! A job's outputs travel among its secrets, because they contain credentials. Each attempt has its
//! own writer, whose totals reach the submitter as counters in the attempt's last window. That
//! window waits only briefly for the writer, because the wait adds to the duration of the test.
//!
//! | State of a writer | Events of its attempt | Ends when |
//! |---|---|---|
//! | open | are passed on | the last window arrives |
//! | holding | are held back | the writer is done, or after [`HOLD_MAX`] |
//! | closing | are passed on | the writer is done, or after [`CLOSING_MAX`] |
//!
//! The writer of an attempt that ends without a last window goes directly from open to closing.
//!
//! An *attempt* is one execution of a shard, which is one worker's slice of a workflow's load. A
//! *window* holds the attempt's metrics for one interval.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyperscale_engine::{Targets, Work};
use hyperscale_metrics::{MetricKind, Recorder, SampleSink, SeriesKey, Unit, WindowStats};
use hyperscale_model::{AttemptId, Time};
use hyperscale_worker::EngineEvent;

/// The secret with a job's outputs of samples, as JSON. A test cannot declare a name with a colon.
pub const SAMPLE_OUTPUTS: &str = "samples:outputs";
/// The counter of requests whose attempts had outputs of samples, and closed them.
pub const SAMPLED_REQUESTS: &str = "samples:requests";
/// The counter of lost samples, with the tags `output` and `reason`.
pub const SAMPLES_LOST: &str = "samples:lost";
/// The counter of samples that a worker was still trying to deliver when their attempt ended.
pub const SAMPLES_PENDING: &str = "samples:pending";

/// Maximum time for which the end of an attempt waits for its outputs.
const HOLD_MAX: Duration = Duration::from_millis(100);
/// Time for the outputs to flush after the load has ended.
const CLOSE_WITHIN: Duration = Duration::from_secs(10);
/// A writer that hangs is abandoned after this time.
const CLOSING_MAX: Duration = Duration::from_secs(12);
/// Interval at which writers are checked while events wait for them.
const POLL_EVERY: Duration = Duration::from_millis(5);

/// Destinations of a worker's samples.
#[derive(Debug, Clone, Default)]
pub struct Sampling {
    /// Opens the outputs that jobs ask for. Without it, such jobs are refused.
    pub outputs: Option<Arc<dyn SampleOutputs>>,
    /// Receives the samples of all attempts once it is set, for a test that runs in its own
    /// process.
    pub sink: Arc<OnceLock<Arc<dyn SampleSink>>>,
}

/// The output formats, which the cluster does not know.
pub trait SampleOutputs: std::fmt::Debug + Send + Sync {
    /// Starts the outputs of an attempt. `settings` is the value of the secret [`SAMPLE_OUTPUTS`].
    ///
    /// # Errors
    ///
    /// A message for the submitter, without credentials.
    fn open(
        &self,
        settings: &str,
        attempt: AttemptId,
        targets: &Targets,
    ) -> Result<Box<dyn SampleWriter>, Box<dyn std::error::Error + Send + Sync>>;
}

/// The running outputs of an attempt. Dropping it ends them at once.
pub trait SampleWriter {
    /// The receiver of the cores' batches.
    fn sink(&self) -> Arc<dyn SampleSink>;
    /// Starts flushing the outputs, without blocking.
    fn close(&mut self, within: Duration);
    /// All outputs have ended.
    fn is_done(&self) -> bool;
    /// The samples whose delivery is not confirmed so far.
    fn losses(&self) -> Vec<LostSamples>;
}

/// Samples that an output has not delivered.
#[derive(Debug)]
pub struct LostSamples {
    /// The output, as `KIND=DESTINATION`.
    pub output: String,
    /// Number of samples.
    pub samples: u64,
    /// Human-readable cause.
    pub reason: String,
    /// The output is still trying to deliver them.
    pub is_pending: bool,
}

/// The reason why an attempt cannot have the outputs that its job asks for.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenWriterError {
    #[error("this worker cannot write samples")]
    Unsupported,
    #[error(transparent)]
    Output(#[from] Box<dyn std::error::Error + Send + Sync>),
}

/// The writer of an attempt whose end the worker has not seen yet.
struct OpenWriter {
    writer: Box<dyn SampleWriter>,
    /// The number of requests in the attempt's windows so far.
    requests: u64,
    /// `None` until the last window arrives.
    held: Option<HeldEvents>,
}

/// The last window of an attempt and the events after it, which wait for the writer's totals.
struct HeldEvents {
    events: Vec<EngineEvent>,
    deadline: Time,
}

impl OpenWriter {
    fn is_hold_over(&self, now: Time) -> bool {
        self.held.as_ref().is_some_and(|held| self.writer.is_done() || now >= held.deadline)
    }
}

/// The writer of an attempt that has ended.
struct ClosingWriter {
    attempt: AttemptId,
    writer: Box<dyn SampleWriter>,
    deadline: Time,
}

/// The writers of a worker's attempts.
pub(crate) struct Writers {
    sampling: Sampling,
    targets: Targets,
    open: BTreeMap<AttemptId, OpenWriter>,
    closing: Vec<ClosingWriter>,
    /// Time of the last poll of the writers.
    polled_at: Time,
}

impl Writers {
    pub(crate) const fn new(sampling: Sampling, targets: Targets) -> Self {
        Self {
            sampling,
            targets,
            open: BTreeMap::new(),
            closing: Vec::new(),
            polled_at: Time::ZERO,
        }
    }

    /// Sets the sample sink of an attempt, and removes the output settings from the test's secrets.
    pub(crate) fn begin(&mut self, work: &mut Work) -> Result<(), OpenWriterError> {
        let Some(settings) = work.secrets.0.remove(SAMPLE_OUTPUTS) else {
            work.samples = self.sampling.sink.get().cloned();
            return Ok(());
        };

        let outputs = self.sampling.outputs.as_ref().ok_or(OpenWriterError::Unsupported)?;
        let writer = outputs.open(&settings, work.attempt, &self.targets)?;
        work.samples = Some(writer.sink());
        self.open.insert(work.attempt, OpenWriter { writer, requests: 0, held: None });
        Ok(())
    }

    /// Returns an event of the engine, unless it must wait for the attempt's outputs.
    pub(crate) fn pass_or_hold(
        &mut self,
        now: Time,
        attempt: AttemptId,
        event: EngineEvent,
    ) -> Option<EngineEvent> {
        let Some(open) = self.open.get_mut(&attempt) else { return Some(event) };

        if let EngineEvent::Window { figures, .. } = &event {
            open.requests += figures.stats.requests();
            if figures.is_last {
                open.writer.close(CLOSE_WITHIN);
                open.held = Some(HeldEvents { events: Vec::new(), deadline: now + HOLD_MAX });
            }
        }

        if let Some(held) = &mut open.held {
            held.events.push(event);
            return None;
        }

        // The attempt has ended without a last window that could carry the writer's totals.
        if matches!(event, EngineEvent::Ended { .. } | EngineEvent::PreparationFailed { .. }) {
            self.discard(now, attempt);
        }
        Some(event)
    }

    /// Closes the outputs of an attempt without reporting their totals.
    pub(crate) fn discard(&mut self, now: Time, attempt: AttemptId) {
        if let Some(OpenWriter { mut writer, .. }) = self.open.remove(&attempt) {
            writer.close(CLOSE_WITHIN);
            self.closing.push(ClosingWriter { attempt, writer, deadline: now + CLOSING_MAX });
        }
    }

    /// Returns the events whose wait is over, and logs the losses of writers that have ended.
    pub(crate) fn poll(&mut self, now: Time) -> Vec<EngineEvent> {
        self.polled_at = now;
        let events = self.release_held_events(now);
        self.remove_closed_writers(now);
        events
    }

    /// Ends the holds that are over. The last window of each gets the writer's totals so far.
    fn release_held_events(&mut self, now: Time) -> Vec<EngineEvent> {
        let mut events = Vec::new();
        for (attempt, open) in self.open.extract_if(.., |_, open| open.is_hold_over(now)) {
            let OpenWriter { writer, requests, held } = open;
            let mut held = held.map(|held| held.events).unwrap_or_default();
            if let Some(EngineEvent::Window { figures, .. }) = held.first_mut() {
                add_sample_counters(figures, requests, &writer.losses());
            }

            events.append(&mut held);
            self.closing.push(ClosingWriter { attempt, writer, deadline: now + CLOSING_MAX });
        }
        events
    }

    fn remove_closed_writers(&mut self, now: Time) {
        let has_ended =
            |closing: &mut ClosingWriter| closing.writer.is_done() || now >= closing.deadline;
        for ClosingWriter { attempt, writer, .. } in self.closing.extract_if(.., has_ended) {
            let job = attempt.shard.job;
            for LostSamples { output, samples, reason, .. } in writer.losses() {
                tracing::warn!(%job, %attempt, output, samples, reason, "samples lost");
            }
        }
    }

    /// Whether attempts that have ended still have samples to deliver.
    pub(crate) const fn is_closing(&self) -> bool {
        !self.closing.is_empty()
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        let is_holding = self.open.values().any(|open| open.held.is_some());
        is_holding.then(|| self.polled_at + POLL_EVERY)
    }
}

/// Adds the totals of a writer to the last window of its attempt.
fn add_sample_counters(window: &mut WindowStats, requests: u64, losses: &[LostSamples]) {
    let mut recorder = Recorder::new(0, 0);
    record_counter(&mut recorder, SAMPLED_REQUESTS, &[], requests);

    for loss in losses {
        // The tag omits the destination, which for a file differs in each attempt.
        let output = loss.output.split('=').next().unwrap_or_default();
        let metric = if loss.is_pending { SAMPLES_PENDING } else { SAMPLES_LOST };
        let tags = [("output", output), ("reason", loss.reason.as_str())];
        // A counter of zero is not reported, so a failure without lost samples counts as one.
        record_counter(&mut recorder, metric, &tags, loss.samples.max(1));
    }

    // The series of a window are ordered by key and kind.
    let series = &mut window.stats.series;
    series.extend(recorder.take().series);
    series.sort_by(|(a, a_values), (b, b_values)| (a, a_values.kind()).cmp(&(b, b_values.kind())));
}

fn record_counter(recorder: &mut Recorder, metric: &str, tags: &[(&str, &str)], count: u64) {
    let key = SeriesKey {
        metric: metric.to_owned(),
        tags: tags.iter().copied().collect(),
        unit: Unit::NONE,
    };
    let series = recorder.series(key, MetricKind::Counter);
    #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
    recorder.record(series, Duration::ZERO, count as f64);
}
