//! `--out influxdb=…` and others: streams metrics while a test runs.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_api::Note;
use hyperscale_client::{Api, StreamItem};
use hyperscale_model::JobId;
use hyperscale_outputs::{Exporter, Output};
use hyperscale_results::{JobResult, Summary};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::exit::{Exit, Failure};
use crate::frontend::say;
use crate::outputs::files::Out;
use crate::outputs::samples;
use crate::signals::until_interrupted;

/// Maximum time to flush the outputs at the end of a test.
const FINISH_MAX: Duration = Duration::from_secs(10);

/// After this time, the command prints what it is waiting for.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

/// Interval between attempts to subscribe to a job's metrics.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The running export of a job's metrics.
#[derive(Default)]
pub(crate) struct Streaming {
    /// The task that feeds the exporter, and returns it at the end of the job.
    export: Option<JoinHandle<Exporter>>,
    /// Whether the job has asked the workers of a cluster for samples.
    has_samples: bool,
    gate_lost: Arc<Notify>,
}

impl Streaming {
    /// Starts to export the metrics of a cluster's job, if any output needs them.
    pub(crate) fn start(outs: &[Out], api: &Api, job: JobId) -> Result<Option<Self>, Failure> {
        let mut streaming = Self::without_samples(outs, api, job)?;

        // Workers write samples themselves, but `finish` must report their losses even without an
        // export.
        if Out::sampling(outs).next().is_some() {
            streaming.get_or_insert_default().has_samples = true;
        }
        Ok(streaming)
    }

    /// Starts the web dashboards, each on its own port, and the export of aggregated metrics.
    /// Returns `None` if there is no export to finish. Samples, which are single measurements, are
    /// not handled here. A local run calls this directly, because it reports lost samples itself.
    pub(crate) fn without_samples(
        outs: &[Out],
        api: &Api,
        job: JobId,
    ) -> Result<Option<Self>, Failure> {
        for page in Out::pages(outs) {
            tokio::spawn(page.serve(api.clone(), job));
        }

        // These were validated earlier, so this only fails if a file has changed since.
        // For example, `http` and `webhook` read their request templates from files.
        let outputs: Result<Vec<Output>, _> = Out::streaming(outs).collect();
        let outputs = outputs.map_err(|error| Failure::new(Exit::Io, error.to_string()))?;
        if outputs.is_empty() {
            return Ok(None);
        }

        let mut exporter = Exporter::start(outputs).map_err(thread_failure)?;
        let gate_lost = Arc::new(Notify::new());
        let lost = Arc::clone(&gate_lost);
        let api = api.clone();
        let export = tokio::spawn(async move {
            tokio::select! {
                () = follow(api, job, &mut exporter) => {}
                () = lost.notified() => {}
            }
            exporter
        });
        Ok(Some(Self { export: Some(export), has_samples: false, gate_lost }))
    }

    /// Stops waiting for more metrics from a gate that is lost.
    pub(crate) fn stop_following(&self) {
        self.gate_lost.notify_one();
    }

    /// Flushes the outputs of a finished job, and reports what was not delivered. Lost metrics also
    /// become warnings of the result, so that its files show them. Returns whether any were lost.
    pub(crate) async fn finish(self, result: Option<&mut JobResult>) -> Result<bool, Failure> {
        let has_lost_samples =
            self.has_samples && result.as_deref().is_some_and(samples::report_worker_losses);

        let Some(export) = self.export else { return Ok(has_lost_samples) };
        let exporter = export.await.map_err(|error| export_failure(&error))?;
        let losses = flush(exporter, result.as_ref().map(|result| result.summary.clone())).await?;

        for loss in &losses {
            say(loss);
        }
        let has_lost_metrics = has_lost_samples || !losses.is_empty();
        if let Some(result) = result {
            result.summary.script_warnings.extend(losses);
        }
        Ok(has_lost_metrics)
    }
}

/// Sends the remaining metrics and the summary, and returns what each output has lost. If that is
/// slow, the user can skip it. `summary` is `None` if the job's result could not be fetched.
async fn flush(exporter: Exporter, summary: Option<Summary>) -> Result<Vec<String>, Failure> {
    // Use a plain thread, so that the process can exit without waiting for it.
    let (sender, mut receiver) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().spawn(move || {
        // The receiver is gone after Ctrl-C.
        drop(sender.send(exporter.finish(summary.as_ref(), FINISH_MAX)));
    });
    thread.map_err(thread_failure)?;

    let deliveries = match tokio::time::timeout(NOTICE_AFTER, &mut receiver).await {
        Ok(deliveries) => deliveries,
        Err(_elapsed) => {
            say("waiting for the metrics backends, at most 10 s; Ctrl-C skips that");
            tokio::select! {
                deliveries = receiver => deliveries,
                () = until_interrupted() => return Ok(Vec::new()),
            }
        }
    };

    let deliveries = deliveries.map_err(|error| export_failure(&error))?;
    // Each output has one delivery, which is partial if the output has lost any data.
    let partial = deliveries.iter().filter(|delivery| delivery.is_partial());
    Ok(partial.map(ToString::to_string).collect())
}

fn thread_failure(error: std::io::Error) -> Failure {
    Failure::internal("cannot start a thread for outputs", &error)
}

fn export_failure(error: &dyn std::error::Error) -> Failure {
    Failure::internal("the outputs failed", error)
}

/// Feeds a job's metrics to the exporter until the job ends. The exporter ignores windows that are
/// repeated after a reconnect.
async fn follow(api: Api, job: JobId, exporter: &mut Exporter) {
    while follow_connection(&api, job, exporter).await == Next::Reconnect {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[derive(PartialEq, Eq)]
enum Next {
    Reconnect,
    Stop,
}

/// Subscribes to a job's metrics, and feeds them to the exporter for as long as the connection
/// lasts.
async fn follow_connection(api: &Api, job: JobId, exporter: &mut Exporter) -> Next {
    // `charts` opens the job's event stream from its start, with the metrics included.
    let mut stream = match api.charts(job).await {
        Ok(stream) => stream,
        // A new job takes a moment to reach all gates.
        Err(error) if error.is_transient() || error.is_unknown_job() => return Next::Reconnect,
        Err(error) => {
            say(&format!("the outputs get no metrics: {error}"));
            return Next::Stop;
        }
    };

    loop {
        match stream.next().await {
            // The exporter ignores all metrics until it has the planned load.
            Ok(Some(StreamItem::Plan(plan))) => exporter.set_plan(&plan),
            Ok(Some(StreamItem::Window(window))) => {
                // A window has the metrics of one time interval. The exporter's notes say which
                // outputs have started failing or have recovered.
                exporter.add_window(&window);
                add_notes(api, job, window.at_ms + window.length_ms, exporter.take_notes()).await;
            }
            Ok(Some(StreamItem::Event(_) | StreamItem::View(_))) => {}
            Ok(Some(StreamItem::End)) => return Next::Stop,
            // The connection has closed before the end of the job.
            Ok(None) => return Next::Reconnect,
            Err(error) if error.is_transient() => return Next::Reconnect,
            Err(error) => {
                say(&format!("the outputs get no more metrics: {error}"));
                return Next::Stop;
            }
        }
    }
}

/// Records the problems of outputs as notes on the run, where users see them.
async fn add_notes(api: &Api, job: JobId, at_ms: u64, texts: Vec<String>) {
    for text in texts {
        if let Err(error) = api.note(job, &Note { at_ms, text }).await {
            tracing::debug!(%error, "cannot note the state of an output");
        }
    }
}
