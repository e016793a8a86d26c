//! Streams the metrics of all jobs of a gate to the outputs in its configuration.
//!
//! Metrics arrive in windows, each of which covers a short interval of a job. Only the gate that
//! owns a job exports them. A fence is a number that identifies one period of such an ownership.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_gate::{ChartCursor, Export, Reply, Request};
use hyperscale_model::{ClientId, Fence, JobId};
use hyperscale_node::{GateHandle, NodeError};
use hyperscale_outputs::{Exporter, Output};
use hyperscale_results::{AnnotationContent, JobResult};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::outputs::files::{self, Out};

/// Maximum time to flush the outputs at the end of a test.
const FINISH_MAX: Duration = Duration::from_secs(10);
/// Interval between checks for new jobs and new windows.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Parses the outputs that apply to all jobs of a gate.
pub(super) fn parse_outputs(flags: &[String]) -> Result<Vec<Out>, Failure> {
    let outs = files::parse(flags)?;
    if Out::streaming(&outs).count() != outs.len() {
        let kinds = Output::kinds().collect::<Vec<_>>().join(", ");
        let message = format!(
            "a gate sends only live metrics, to {kinds}; for result files or raw samples, pass \
             --out to `hyperscale submit --watch`"
        );
        return Err(Failure::new(Exit::Invalid, message));
    }
    files::claim(outs, "")
}

/// Exports the metrics of all jobs that the gate owns, until it stops. After a takeover, the new
/// owner continues the export.
pub(super) async fn export_all_jobs(gate: GateHandle, outs: Vec<Out>) {
    let mut started = BTreeSet::new();
    loop {
        // Errors are transient: the next poll retries.
        if let Ok(Reply::Owned(owned)) = ask_gate(&gate, Request::Owned).await {
            started.retain(|ownership| owned.contains(ownership));

            for (job, fence) in owned {
                // Once for each ownership: a second export would start from the first window again.
                if started.insert((job, fence)) {
                    let export = JobExport { gate: gate.clone(), job, fence, exported_until_ms: 0 };
                    tokio::spawn(export.run(create_outputs(&outs, job)));
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Creates the outputs of one job. An invalid output is logged, and does not stop the others.
fn create_outputs(outs: &[Out], job: JobId) -> Vec<Output> {
    let mut outputs = Vec::new();
    for output in Out::streaming(outs) {
        match output {
            Ok(output) => outputs.push(output),
            Err(error) => tracing::error!(%job, why = error.to_string(), "cannot send metrics"),
        }
    }
    outputs
}

/// The export of one job, for as long as this gate owns it.
struct JobExport {
    gate: GateHandle,
    job: JobId,
    fence: Fence,
    /// End of the latest live window, in the job's time. Notes are placed at this time.
    exported_until_ms: u64,
}

impl JobExport {
    /// Exports the live windows, then the final result, and reports what was not delivered.
    async fn run(mut self, outputs: Vec<Output>) {
        let job = self.job;
        let mut exporter = match Exporter::start(outputs) {
            Ok(exporter) => exporter,
            Err(error) => return tracing::error!(%job, %error, "cannot start a thread for outputs"),
        };

        // The last windows of a job are only in its result. The exporter ignores windows that it
        // has received before.
        let result = self.export_live_windows(&mut exporter).await;
        if let Some(result) = &result {
            for window in result.windows_with_metrics() {
                exporter.add_window(&window);
            }
        }

        // `finish` blocks while it sends the queued metrics, and returns one delivery report for
        // each output. A partial delivery has lost some data.
        let flush =
            move || exporter.finish(result.as_ref().map(|result| &result.summary), FINISH_MAX);
        match tokio::task::spawn_blocking(flush).await {
            Ok(deliveries) => {
                for delivery in deliveries.iter().filter(|delivery| delivery.is_partial()) {
                    self.add_note(delivery.to_string()).await;
                }
            }
            Err(error) => tracing::error!(%job, %error, "the outputs failed"),
        }
    }

    /// Passes new windows to the exporter until the job ends, and returns its result. Returns
    /// `None` if the gate refuses, as it does once another gate has taken over the job.
    async fn export_live_windows(&mut self, exporter: &mut Exporter) -> Option<Arc<JobResult>> {
        // The cursor starts before the first window. It also requests the full metrics of each
        // window, which outputs need and charts do not.
        let mut cursor = ChartCursor::WITH_METRICS;
        loop {
            let request = Request::Export { job: self.job, fence: self.fence, after: cursor };
            let Ok(Reply::Export(export)) = ask_gate(&self.gate, request).await else {
                return None;
            };
            let Export { update, inherited, is_over } = *export;

            if let Some(update) = &update {
                cursor = update.seen;
                if let Some(plan) = &update.plan {
                    // The exporter ignores windows and `resume_after` until it has the plan.
                    exporter.set_plan(plan);
                }
                // Earlier owners stopped sending within this range of the job's time. Backends that
                // add up values get nothing from before its end, so that they count nothing twice.
                exporter.resume_after(inherited.certainly..inherited.at_most);
                for window in &update.windows {
                    exporter.add_window(window);
                    self.exported_until_ms = window.at_ms + window.length_ms;
                }
            }
            // A note says that an output is failing, has recovered, or may lack metrics.
            for note in exporter.take_notes() {
                self.add_note(note).await;
            }

            if is_over {
                return self.fetch_result().await;
            }
            // There are no new windows, or the gate has not yet stored its claim to send them. The
            // claim tells a later owner which windows may have been sent.
            if update.is_none() {
                self.wait_for_update().await;
            }
        }
    }

    async fn fetch_result(&self) -> Option<Arc<JobResult>> {
        match ask_gate(&self.gate, Request::Results { job: self.job }).await {
            Ok(Reply::Results(result)) => Some(result),
            _ => None,
        }
    }

    async fn wait_for_update(&self) {
        // No event has a higher ID, so the gate responds with its next update, or when the job ends.
        let request = Request::Watch { job: self.job, after: u64::MAX, charts: None };
        if !matches!(ask_gate(&self.gate, request).await, Ok(Reply::JobUpdate { .. })) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Logs the failure or recovery of an output, and notes it on the run, where users see it.
    async fn add_note(&self, text: String) {
        let job = self.job;
        tracing::warn!(%job, text, "the state of an output changed");

        let what = AnnotationContent::Note { at_ms: self.exported_until_ms, text };
        if let Err(error) = ask_gate(&self.gate, Request::Mark { job, what }).await {
            tracing::warn!(%job, %error, "cannot note the state of an output");
        }
    }
}

async fn ask_gate(gate: &GateHandle, request: Request) -> Result<Reply, NodeError> {
    gate.ask(ClientId::from("outputs"), request).await
}
