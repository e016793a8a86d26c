//! Connects the attempts of a worker to the outputs of their samples.
//!
//! A job's outputs travel among its secrets, because they contain credentials. Each attempt has its
//! own writer, whose totals reach the submitter as counters in the attempt's last window. That
//! window waits only briefly for the writer, because the wait adds to the duration of the test.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyperscale_engine::{Targets, Work};
use hyperscale_metrics::{MetricKind, Recorder, SampleSink, SeriesKey, Unit, WindowFigures};
use hyperscale_model::{AttemptId, Time};
use hyperscale_worker::EngineEvent;

/// The secret with a job's outputs of samples, as JSON. A test cannot declare a name with a colon.
pub const SAMPLE_OUTPUTS: &str = "samples:outputs";
/// The counter of requests whose attempts had outputs of samples, and closed them.
pub const SAMPLED_REQUESTS: &str = "samples:requests";
/// The counter of lost samples, with the tags `output` and `reason`.
pub const SAMPLES_LOST: &str = "samples:lost";
/// The same for samples that a worker was still trying to deliver when their attempt ended.
pub const SAMPLES_PENDING: &str = "samples:pending";

/// Maximum time for which the end of an attempt waits for its outputs.
const HOLD_MAX: Duration = Duration::from_millis(100);
/// Time for the outputs to flush after the load has ended.
const CLOSE_WITHIN: Duration = Duration::from_secs(10);
/// A writer that hangs is abandoned after this time.
const CLOSING_MAX: Duration = Duration::from_secs(12);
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
    ) -> Result<Box<dyn SampleWriter>, String>;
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

struct OpenWriter {
    writer: Box<dyn SampleWriter>,
    requests: u64,
    /// After the load: the delayed last window and end event, and the deadline for releasing them.
    held: Option<(Vec<EngineEvent>, Time)>,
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
    pub(crate) fn begin(&mut self, work: &mut Work) -> Result<(), String> {
        let Some(outputs) = work.secrets.0.remove(SAMPLE_OUTPUTS) else {
            work.samples = self.sampling.sink.get().cloned();
            return Ok(());
        };
        let writers = self.sampling.outputs.as_ref().ok_or("this worker cannot write samples")?;
        let writer = writers.open(&outputs, work.attempt, &self.targets)?;
        work.samples = Some(writer.sink());
        self.open.insert(work.attempt, OpenWriter { writer, requests: 0, held: None });
        Ok(())
    }

    /// Returns an event of the engine, unless it must wait for the attempt's outputs.
    pub(crate) fn pass(
        &mut self,
        now: Time,
        attempt: AttemptId,
        event: EngineEvent,
    ) -> Option<EngineEvent> {
        let Some(open) = self.open.get_mut(&attempt) else { return Some(event) };
        if let EngineEvent::Window { figures, .. } = &event {
            open.requests += figures.figures.requests();
            if figures.is_last {
                open.writer.close(CLOSE_WITHIN);
                open.held = Some((Vec::new(), now + HOLD_MAX));
            }
        }
        if let Some((held, _)) = &mut open.held {
            held.push(event);
            return None;
        }
        if matches!(event, EngineEvent::Ended { .. } | EngineEvent::Unprepared { .. }) {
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
    pub(crate) fn due(&mut self, now: Time) -> Vec<EngineEvent> {
        self.polled_at = now;
        let is_due = |_: &AttemptId, open: &mut OpenWriter| {
            open.held
                .as_ref()
                .is_some_and(|(_, deadline)| open.writer.is_done() || now >= *deadline)
        };
        let mut events = Vec::new();
        for (attempt, OpenWriter { writer, requests, held }) in self.open.extract_if(.., is_due) {
            let mut held = held.map(|(held, _)| held).unwrap_or_default();
            if let Some(EngineEvent::Window { figures, .. }) = held.first_mut() {
                add_sample_counters(figures, requests, &writer.losses());
            }
            events.append(&mut held);
            self.closing.push(ClosingWriter { attempt, writer, deadline: now + CLOSING_MAX });
        }
        let has_ended =
            |closing: &mut ClosingWriter| closing.writer.is_done() || now >= closing.deadline;
        for ClosingWriter { attempt, writer, .. } in self.closing.extract_if(.., has_ended) {
            for loss in writer.losses() {
                let (job, output, reason) = (attempt.shard.job, &loss.output, &loss.reason);
                tracing::warn!(%job, %attempt, output, samples = loss.samples, reason, "samples lost");
            }
        }
        events
    }

    /// Whether attempts that have ended still have samples to deliver.
    pub(crate) const fn is_closing(&self) -> bool {
        !self.closing.is_empty()
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.open.values().any(|open| open.held.is_some()).then(|| self.polled_at + POLL_EVERY)
    }
}

fn add_sample_counters(window: &mut WindowFigures, requests: u64, losses: &[LostSamples]) {
    let mut recorder = Recorder::new(0, 0);
    let mut count = |metric: &str, tags: &[(&str, &str)], count: u64| {
        let (metric, tags) = (metric.to_owned(), tags.iter().copied().collect());
        let series =
            recorder.series(SeriesKey { metric, tags, unit: Unit::NONE }, MetricKind::Counter);
        #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
        recorder.record(series, Duration::ZERO, count as f64);
    };
    count(SAMPLED_REQUESTS, &[], requests);
    for loss in losses {
        // Without the destination, which for a file differs in each attempt.
        let output = loss.output.split('=').next().unwrap_or_default();
        let metric = if loss.is_pending { SAMPLES_PENDING } else { SAMPLES_LOST };
        // A counter of zero is not reported, so a missing end counts as one sample.
        count(metric, &[("output", output), ("reason", &loss.reason)], loss.samples.max(1));
    }
    let series = &mut window.figures.series;
    series.extend(recorder.take().series);
    series.sort_by(|(a, a_values), (b, b_values)| (a, a_values.kind()).cmp(&(b, b_values.kind())));
}
