//! Distributes the metrics of one job to its live outputs, and reports how their delivery went.
//!
//! The caller's thread only sums windows and fills queues. A background thread runs one [`Sender`]
//! for each output, which empties that output's queue.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use std::time::Duration;

use hyperscale_results::{ChartPlan, ChartWindow, Summary, job_time, pluralize};
use tokio::sync::{mpsc, watch};
use tokio::task::LocalSet;

use crate::delivery::QUEUED_SECONDS_MAX;
use crate::delivery::stats::DeliveryStats;
use crate::live::batch::Batch;
use crate::live::sender::{Sender, TestEnd};
use crate::live::windows::Windows;
use crate::output::Output;

/// Sends the metrics of one job to its outputs.
pub struct Exporter {
    /// `None` until the plan is known.
    windows: Option<Windows>,
    outputs: Vec<OutputHandle>,
    end: watch::Sender<Option<TestEnd>>,
    thread: JoinHandle<()>,
}

impl fmt::Debug for Exporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exporter").field("outputs", &self.outputs.len()).finish_non_exhaustive()
    }
}

impl Exporter {
    /// Starts the sender thread.
    ///
    /// # Errors
    ///
    /// If the thread or its runtime cannot be created.
    pub fn start(outputs: Vec<Output>) -> std::io::Result<Self> {
        let mut handles = Vec::new();
        let mut tasks = Vec::new();
        for output in outputs {
            let (queue, batches) = mpsc::channel(QUEUED_SECONDS_MAX);
            let stats = Arc::new(DeliveryStats::new(output.name.clone()));
            handles.push(OutputHandle {
                was_failing: false,
                accumulates: output.format.accumulates(),
                queue,
                stats: Arc::clone(&stats),
            });
            tasks.push(OutputTask { output, batches, stats });
        }

        let (end, end_receiver) = watch::channel(None);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = std::thread::Builder::new()
            .name("outputs".to_owned())
            .spawn(move || LocalSet::new().block_on(&runtime, run_senders(tasks, end_receiver)))?;

        Ok(Self { windows: None, outputs: handles, end, thread })
    }

    /// Sets the job's plan. Windows are ignored until then.
    pub fn set_plan(&mut self, plan: &ChartPlan) {
        self.windows.get_or_insert_with(|| Windows::new(plan));
    }

    /// Continues the export of the gate that owned the job before a failover. That gate stopped
    /// sending somewhere within `last_sent`, in job time. Backends that add up values get nothing
    /// from before the end of this range, so that they count nothing twice.
    pub fn resume_after(&mut self, last_sent: Range<Duration>) {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        if let Some(windows) = &mut self.windows {
            windows.resume_after(millis(last_sent.start)..millis(last_sent.end));
        }
    }

    /// Adds a window, and sends the seconds that it completes or updates.
    pub fn add_window(&mut self, window: &ChartWindow) {
        if let Some(windows) = &mut self.windows {
            let batches = windows.add(window);
            self.enqueue(batches);
        }
    }

    fn enqueue(&self, batches: Vec<Batch>) {
        for batch in batches.into_iter().map(Arc::new) {
            for output in &self.outputs {
                if output.queue.try_send(Arc::clone(&batch)).is_err() {
                    output.stats.dropped.fetch_add(1, Relaxed);
                }
            }
        }
    }

    /// Returns a note for each output that has started failing or has recovered since the last
    /// call, or that may have lost metrics in a gate failover.
    pub fn take_notes(&mut self) -> Vec<String> {
        let mut notes = Vec::new();

        if let Some(gap) = self.windows.as_mut().and_then(Windows::take_possible_gap) {
            for output in self.outputs.iter().filter(|output| output.accumulates) {
                notes.push(format!(
                    "{} may lack {} from {} to {}: the gate that was sending them was lost, and \
                     sending them again could count them twice",
                    output.stats.output_name,
                    pluralize(gap.requests, "request"),
                    job_time(gap.times_ms.start),
                    job_time(gap.times_ms.end),
                ));
            }
        }

        notes.extend(self.outputs.iter_mut().filter_map(OutputHandle::take_status_change));
        notes
    }

    /// Waits at most `within` for queued metrics to be sent. Some outputs also send the `summary`.
    #[must_use]
    pub fn finish(mut self, summary: Option<&Summary>, within: Duration) -> Vec<Delivery> {
        if let Some(windows) = &mut self.windows {
            let batches = windows.flush();
            self.enqueue(batches);
        }

        let summary = summary.map(serde_json::to_value).transpose().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot write the summary for outputs");
            None
        });
        self.end.send_replace(Some(TestEnd { time_limit: within, summary: summary.map(Arc::new) }));

        // Dropping the handles closes their queues, which lets the senders finish.
        let all_stats: Vec<_> = self.outputs.into_iter().map(|output| output.stats).collect();
        if self.thread.join().is_err() {
            tracing::error!("the thread of the outputs failed");
        }

        all_stats.iter().map(|stats| Delivery::from_stats(stats)).collect()
    }
}

/// The part of a running output that the exporter keeps.
struct OutputHandle {
    /// Whether the output was failing when notes were last taken.
    was_failing: bool,
    /// Whether the backend adds up the values that it gets.
    accumulates: bool,
    queue: mpsc::Sender<Arc<Batch>>,
    stats: Arc<DeliveryStats>,
}

impl OutputHandle {
    /// Returns a note if the output has started failing or has recovered since the last call.
    fn take_status_change(&mut self) -> Option<String> {
        let is_failing = self.stats.is_failing.load(Relaxed);
        if is_failing == self.was_failing {
            return None;
        }
        self.was_failing = is_failing;

        let name = &self.stats.output_name;
        Some(match self.stats.last_error() {
            Some(error) if is_failing => format!("{name} is not receiving metrics: {error}"),
            _ => format!("{name} is receiving metrics again"),
        })
    }
}

/// The part of an output that moves to the sender thread.
struct OutputTask {
    output: Output,
    batches: mpsc::Receiver<Arc<Batch>>,
    stats: Arc<DeliveryStats>,
}

/// Runs each output in a separate task, so that a panic in one does not stop the others.
async fn run_senders(tasks: Vec<OutputTask>, end: watch::Receiver<Option<TestEnd>>) {
    let mut running = Vec::new();
    for OutputTask { output, batches, stats } in tasks {
        let end = end.clone();
        running.push(tokio::task::spawn_local(async move {
            Sender::new(output.format, output.transport, stats).run(batches, end).await;
        }));
    }

    for task in running {
        if let Err(error) = task.await {
            tracing::error!(%error, "an output failed");
        }
    }
}

/// Delivery statistics of one output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// `KIND=DESTINATION`, with credentials redacted.
    pub name: String,
    /// Number of one-second batches delivered.
    pub sent: u64,
    /// Number of one-second batches lost.
    pub dropped: u64,
    /// Whether its end-of-test message was lost.
    pub has_lost_end: bool,
    /// The last error, if any.
    pub error: Option<String>,
}

impl Delivery {
    fn from_stats(stats: &DeliveryStats) -> Self {
        Self {
            name: stats.output_name.clone(),
            sent: stats.sent.load(Relaxed),
            dropped: stats.dropped.load(Relaxed),
            has_lost_end: stats.has_lost_end.load(Relaxed),
            error: stats.last_error(),
        }
    }

    /// Whether something is missing.
    #[must_use]
    pub const fn is_partial(&self) -> bool {
        self.dropped > 0 || self.has_lost_end
    }
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, sent, dropped, has_lost_end, error } = self;
        if *has_lost_end && *dropped == 0 {
            write!(f, "{name} did not receive the end-of-test message")?;
        } else {
            write!(
                f,
                "{name} did not get the metrics for {dropped} of {} seconds",
                sent + dropped
            )?;
        }

        if let Some(error) = error {
            write!(f, ": {error}")?;
        }
        Ok(())
    }
}
