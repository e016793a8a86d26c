//! `--out influxdb=…` and others: streams metrics while a test runs.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_api::Note;
use hyperscale_client::{Api, StreamItem};
use hyperscale_model::JobId;
use hyperscale_outputs::{Exporter, Output};
use hyperscale_results::JobResult;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::console::print::say;
use crate::exit::{Exit, Failure};
use crate::outputs::files::Out;
use crate::outputs::samples;
use crate::system::signals::until_interrupted;

/// Maximum time to flush the outputs at the end of a test.
const FINISH_MAX: Duration = Duration::from_secs(10);

/// After this time, the command prints what it is waiting for.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

/// Interval between attempts to subscribe to a job's metrics.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The running export of a job's metrics.
#[derive(Default)]
pub(crate) struct Streaming {
    export: Option<JoinHandle<Exporter>>,
    /// Whether the job has asked the workers of a cluster for samples.
    has_samples: bool,
    is_gate_lost: Arc<Notify>,
}

impl Streaming {
    /// Starts to export the metrics of a cluster's job, if any output needs them.
    pub(crate) fn start(outs: &[Out], api: &Api, job: JobId) -> Result<Option<Self>, Failure> {
        let started = Self::without_samples(outs, api, job)?;
        let has_samples = Out::sampling(outs).next().is_some();
        let started = started.or_else(|| has_samples.then(Self::default));
        Ok(started.map(|started| Self { has_samples, ..started }))
    }

    /// The same for a job whose samples this process writes.
    pub(crate) fn without_samples(
        outs: &[Out],
        api: &Api,
        job: JobId,
    ) -> Result<Option<Self>, Failure> {
        for page in Out::pages(outs) {
            tokio::spawn(page.serve(api.clone(), job));
        }
        // These were validated earlier, so this only fails if a file has changed since.
        let outputs: Result<Vec<Output>, _> = Out::streaming(outs).collect();
        let outputs = outputs.map_err(|error| Failure::new(Exit::Io, error.to_string()))?;
        if outputs.is_empty() {
            return Ok(None);
        }
        let cannot = |error| Failure::internal("cannot start a thread for outputs", &error);
        let mut exporter = Exporter::start(outputs).map_err(cannot)?;
        let is_gate_lost = Arc::new(Notify::new());
        let (api, lost) = (api.clone(), Arc::clone(&is_gate_lost));
        let export = tokio::spawn(async move {
            tokio::select! {
                () = follow(api, job, &mut exporter) => {}
                () = lost.notified() => {}
            }
            exporter
        });
        Ok(Some(Self { export: Some(export), has_samples: false, is_gate_lost }))
    }

    /// Stops waiting for more metrics from a gate that is lost.
    pub(crate) fn stop_following(&self) {
        self.is_gate_lost.notify_one();
    }

    /// Flushes the outputs of a finished job, and reports what was not delivered.
    pub(crate) async fn finish(self, result: Option<&JobResult>) -> Result<(), Failure> {
        result.filter(|_| self.has_samples).into_iter().for_each(samples::report_worker_losses);
        let Some(export) = self.export else { return Ok(()) };
        let exporter = export.await.map_err(lost)?;
        let summary = result.map(|result| result.summary.clone());
        let (done, mut finishing) = tokio::sync::oneshot::channel();
        // Use a plain thread, so that the process can exit without waiting for it.
        let thread = std::thread::Builder::new().spawn(move || {
            // The receiver is gone after Ctrl-C.
            drop(done.send(exporter.finish(summary.as_ref(), FINISH_MAX)));
        });
        thread.map_err(|error| Failure::internal("cannot start a thread for outputs", &error))?;
        let soon = tokio::time::timeout(NOTICE_AFTER, &mut finishing).await;
        let ended = match soon {
            Ok(ended) => ended,
            Err(_slow) => {
                say("waiting for the receivers of the figures, at most 10 s; Ctrl-C skips that");
                tokio::select! {
                    ended = finishing => ended,
                    () = until_interrupted() => return Ok(()),
                }
            }
        };
        let ended = ended.map_err(lost)?;
        for delivery in ended.iter().filter(|delivery| delivery.is_partial()) {
            say(&delivery.to_string());
        }
        Ok(())
    }
}

fn lost(error: impl std::error::Error + 'static) -> Failure {
    Failure::internal("the outputs failed", &error)
}

/// Feeds a job's metrics to the exporter until the job ends. The exporter ignores windows that are
/// repeated after a reconnect.
async fn follow(api: Api, job: JobId, exporter: &mut Exporter) {
    loop {
        match api.charts(job).await {
            Ok(mut news) => loop {
                match news.next().await {
                    Ok(Some(StreamItem::Plan(plan))) => exporter.plan(&plan),
                    Ok(Some(StreamItem::Window(window))) => {
                        exporter.window(&window);
                        let at_ms = window.at_ms + window.length_ms;
                        for text in exporter.news() {
                            // Record output problems as notes on the run, where users see them.
                            if let Err(error) = api.note(job, &Note { at_ms, text }).await {
                                tracing::debug!(%error, "cannot note the state of an output");
                            }
                        }
                    }
                    Ok(Some(StreamItem::End)) => return,
                    Ok(Some(StreamItem::Event(_) | StreamItem::View(_))) => {}
                    Ok(None) => break,
                    Err(error) if error.is_transient() => break,
                    Err(error) => {
                        say(&format!("the outputs get no more figures: {error}"));
                        return;
                    }
                }
            },
            Err(error) if error.is_transient() || error.is_unknown_job() => {}
            Err(error) => {
                say(&format!("the outputs get no figures: {error}"));
                return;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
