//! `--out influxdb=…` and others: figures that go out while a test runs.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_gate::{ChartsSeen, Reply, Request};
use hyperscale_model::{ClientId, JobId};
use hyperscale_node::GateHandle;
use hyperscale_outputs::{Exporter, Output};
use hyperscale_report::{JobResult, Remark};
use hyperscale_web::Note;
use tokio::task::JoinHandle;

use crate::api::{Api, News};
use crate::console::say;
use crate::exit::{Exit, Failure};
use crate::output::Out;

/// How long receivers may take at the end of a test.
const FINISH_MAX: Duration = Duration::from_secs(10);
/// Who waits for longer is told why.
const PATIENCE: Duration = Duration::from_secs(1);
/// Between looks for jobs that are new, and between tries to hear of one.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The figures of a job on their way.
pub(crate) struct Streaming(JoinHandle<Exporter>);

impl Streaming {
    /// Starts to send the figures of a job, if some output wants them.
    pub(crate) fn start(outs: &[Out], api: &Api, job: JobId) -> Result<Option<Self>, Failure> {
        // Found out before, unless a file has changed since.
        let outputs: Result<Vec<Output>, String> = Out::streaming(outs).collect();
        let outputs = outputs.map_err(|why| Failure::new(Exit::Io, why))?;
        if outputs.is_empty() {
            return Ok(None);
        }
        let cannot = |error| Failure::internal("cannot start a thread for outputs", &error);
        let exporter = Exporter::start(outputs).map_err(cannot)?;
        Ok(Some(Self(tokio::spawn(follow(api.clone(), job, exporter)))))
    }

    /// Waits until receivers have all of an ended job, and tells what they do not have.
    pub(crate) async fn finish(self, result: Option<&JobResult>) -> Result<(), Failure> {
        let exporter = self.0.await.map_err(lost)?;
        let summary = result.map(|result| result.summary.clone());
        let (done, mut finishing) = tokio::sync::oneshot::channel();
        // A thread of its own: whoever does not wait for it can end the process.
        let thread = std::thread::Builder::new().spawn(move || {
            // Nobody may wait any longer.
            drop(done.send(exporter.finish(summary.as_ref(), FINISH_MAX)));
        });
        thread.map_err(|error| Failure::internal("cannot start a thread for outputs", &error))?;
        let soon = tokio::time::timeout(PATIENCE, &mut finishing).await;
        let ended = match soon {
            Ok(ended) => ended,
            Err(_slow) => {
                say("waiting for the receivers of the figures, at most 10 s; Ctrl-C skips that");
                tokio::select! {
                    ended = finishing => ended,
                    _ = tokio::signal::ctrl_c() => return Ok(()),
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

/// Takes the figures of a job from a gate, until it has ended. What comes again after a lost connection is known.
async fn follow(api: Api, job: JobId, mut exporter: Exporter) -> Exporter {
    loop {
        match api.charts(job).await {
            Ok(mut news) => loop {
                match news.next().await {
                    Ok(Some(News::Plan(plan))) => exporter.plan(&plan),
                    Ok(Some(News::Window(window))) => {
                        exporter.window(&window);
                        let at_ms = window.at_ms + window.length_ms;
                        for text in exporter.news() {
                            // Who looks at the run sees it, if there is still a run.
                            if let Err(error) = api.note(job, &Note { at_ms, text }).await {
                                tracing::debug!(%error, "cannot note the state of an output");
                            }
                        }
                    }
                    Ok(Some(News::End)) => return exporter,
                    Ok(Some(News::Event(_) | News::View(_))) => {}
                    Ok(None) => break,
                    Err(error) if error.is_transient() => break,
                    Err(error) => {
                        say(&format!("the outputs get no more figures: {error}"));
                        return exporter;
                    }
                }
            },
            Err(error) if error.is_transient() || error.is_unheard() => {}
            Err(error) => {
                say(&format!("the outputs get no figures: {error}"));
                return exporter;
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Sends the figures of all jobs that a gate owns, until it stops. Whichever gate takes over a job goes on with it.
pub(crate) async fn all_jobs(gate: GateHandle, outs: Vec<Out>) {
    let mut running = BTreeMap::<JobId, JoinHandle<()>>::new();
    loop {
        // A gate that cannot answer now can soon.
        let answered = gate.ask(ClientId::from("outputs"), Request::Cluster).await;
        if let Ok(Reply::Cluster(view)) = answered {
            let own = view.owners.iter().filter(|owner| owner.gate == view.gate);
            let live: Vec<JobId> = own.flat_map(|owner| owner.live.iter().copied()).collect();
            running.retain(|_, task| !task.is_finished());
            for job in live {
                running.entry(job).or_insert_with(|| {
                    let (outputs, wrong): (Vec<_>, Vec<_>) =
                        Out::streaming(&outs).partition(Result::is_ok);
                    for why in wrong.into_iter().filter_map(Result::err) {
                        tracing::error!(%job, why, "cannot send figures");
                    }
                    let outputs = outputs.into_iter().flatten().collect();
                    tokio::spawn(watch(gate.clone(), job, outputs))
                });
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

async fn watch(gate: GateHandle, job: JobId, outputs: Vec<Output>) {
    let mut exporter = match Exporter::start(outputs) {
        Ok(exporter) => exporter,
        Err(error) => return tracing::error!(%job, %error, "cannot start a thread for outputs"),
    };
    // What goes wrong is for those who look at the run.
    let note = async |at_ms, text: String| {
        tracing::warn!(%job, text, "news of an output");
        let what = Remark::Note { at_ms, text };
        if let Err(error) = gate.ask(ClientId::from("outputs"), Request::Mark { job, what }).await {
            tracing::warn!(%job, %error, "cannot note it");
        }
    };
    let (mut after, mut seen, mut until) = (0, ChartsSeen::WITH_METRICS, 0);
    loop {
        let ask = Request::Watch { job, after, charts: Some(seen) };
        match gate.ask(ClientId::from("outputs"), ask).await {
            Ok(Reply::News { events, charts, is_over, .. }) => {
                after = events.last().map_or(after, |event| event.id);
                if let Some(new) = charts {
                    seen = new.seen;
                    new.plan.iter().for_each(|plan| exporter.plan(plan));
                    exporter.sent_until(new.inherited);
                    new.windows.iter().for_each(|window| exporter.window(window));
                    until =
                        new.windows.last().map_or(until, |window| window.at_ms + window.length_ms);
                }
                for news in exporter.news() {
                    note(until, news).await;
                }
                if is_over {
                    break;
                }
            }
            // Another gate has the job by now, and goes on.
            Ok(_) => break,
            Err(_stopped) => return,
        }
    }
    let result = match gate.ask(ClientId::from("outputs"), Request::Results { job }).await {
        Ok(Reply::Results(result)) => Some(result),
        _ => None,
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

/// Reads what an operator has set for all jobs.
pub(crate) fn parse_all(outs: &[String]) -> Result<Vec<Out>, Failure> {
    let outs = crate::output::parse(outs)?;
    match outs.iter().all(Out::is_streaming) {
        true => Ok(outs),
        false => {
            let kinds = Output::kinds().collect::<Vec<_>>().join(", ");
            let message = format!(
                "a gate sends figures as the tests run, to {kinds}; not to files of results"
            );
            Err(Failure::new(Exit::Invalid, message))
        }
    }
}
