//! Streams the metrics of all jobs of a gate to the outputs in its configuration.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_gate::{ChartCursor, Export, Reply, Request};
use hyperscale_model::{ClientId, Fence, JobId};
use hyperscale_node::GateHandle;
use hyperscale_outputs::{Exporter, InvalidDestination, Output};
use hyperscale_results::AnnotationContent;

/// Maximum time to flush the outputs at the end of a test.
const FINISH_MAX: Duration = Duration::from_secs(10);
/// Interval between checks for new jobs and new windows.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Exports the metrics of all jobs that the gate owns, until it stops. After a takeover, the new
/// owner continues the export. `outputs` creates the outputs of each job.
pub(super) async fn export_all_jobs(
    gate: GateHandle,
    outputs: impl Fn() -> Vec<Result<Output, InvalidDestination>>,
) {
    let mut known = BTreeSet::new();
    loop {
        // Errors are transient: the next poll retries.
        if let Ok(Reply::Owned(owned)) = gate.ask(ClientId::from("outputs"), Request::Owned).await {
            known.retain(|it| owned.contains(it));
            // Once for each ownership: a second export would start from the first window again.
            for (job, fence) in owned.into_iter().filter(|it| known.insert(*it)) {
                let (outputs, wrong): (Vec<_>, Vec<_>) =
                    outputs().into_iter().partition(Result::is_ok);
                for why in wrong.into_iter().filter_map(Result::err) {
                    tracing::error!(%job, why = why.to_string(), "cannot send metrics");
                }
                let outputs = outputs.into_iter().flatten().collect();
                tokio::spawn(export(gate.clone(), (job, fence), outputs));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn export(gate: GateHandle, (job, fence): (JobId, Fence), outputs: Vec<Output>) {
    let mut exporter = match Exporter::start(outputs) {
        Ok(exporter) => exporter,
        Err(error) => return tracing::error!(%job, %error, "cannot start a thread for outputs"),
    };
    // Output problems become notes on the run, where users see them.
    let note = async |at_ms, text: String| {
        tracing::warn!(%job, text, "news of an output");
        let what = AnnotationContent::Note { at_ms, text };
        if let Err(error) = gate.ask(ClientId::from("outputs"), Request::Mark { job, what }).await {
            tracing::warn!(%job, %error, "cannot note it");
        }
    };
    let (mut after, mut until) = (ChartCursor::WITH_METRICS, 0);
    let result = loop {
        let ask = Request::Export { job, fence, after };
        // Otherwise another gate has taken over the job and its export.
        let Ok(Reply::Export(export)) = gate.ask(ClientId::from("outputs"), ask).await else {
            break None;
        };
        let Export { update, inherited, is_over } = *export;
        if let Some(new) = &update {
            after = new.seen;
            new.plan.iter().for_each(|plan| exporter.plan(plan));
            exporter.inherit(inherited.certainly..inherited.at_most);
            new.windows.iter().for_each(|window| exporter.window(window));
            until = new.windows.last().map_or(until, |window| window.at_ms + window.length_ms);
        }
        for news in exporter.news() {
            note(until, news).await;
        }
        if is_over {
            break match gate.ask(ClientId::from("outputs"), Request::Results { job }).await {
                Ok(Reply::Results(result)) => Some(result),
                _ => None,
            };
        }
        if update.is_none() {
            // The gate responds with its next update, and at once when the job ends.
            let next = Request::Watch { job, after: u64::MAX, charts: None };
            if !matches!(
                gate.ask(ClientId::from("outputs"), next).await,
                Ok(Reply::JobUpdate { .. })
            ) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    };
    let windows = result.iter().flat_map(|result| result.windows_with_metrics());
    windows.for_each(|window| exporter.window(&window));
    let finish = move || exporter.finish(result.as_ref().map(|result| &result.summary), FINISH_MAX);
    match tokio::task::spawn_blocking(finish).await {
        Ok(deliveries) => {
            for delivery in deliveries.iter().filter(|delivery| delivery.is_partial()) {
                note(until, delivery.to_string()).await;
            }
        }
        Err(error) => tracing::error!(%job, %error, "the outputs failed"),
    }
}
