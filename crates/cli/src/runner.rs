//! Runs a test on nodes that exist for it alone, and shows its result.

use std::fs::File;
use std::io::Write as _;
use std::sync::mpsc::sync_channel;
use std::thread::JoinHandle;

use hyperscale_k6::Script;
use hyperscale_launch::kubernetes::{Kubernetes, Settings};
use hyperscale_launch::transcript::Reader;
use hyperscale_launch::{Keys, Wanted};
use hyperscale_loader::Test;
use hyperscale_node::{Transcript, TranscriptEntry};
use hyperscale_plan::Plan;
use hyperscale_report::{JobResult, plain};
use hyperscale_terminal::Log;
use serde_json::Value;

use crate::baseline::{Baseline, Compared, Kept};
use crate::console::{Display, say};
use crate::exit::{Exit, Failure};
use crate::flags::load::LoadArgs;
use crate::flags::outputs::OutputArgs;
use crate::local::Local;
use crate::output::Out;
use crate::remote::Remote;
use crate::{baseline, cores, history, k6, output, signals, source};

/// Lines of `log` steps that may wait for the terminal; more are dropped.
const LOG_LINES_MAX: usize = 1_000;

/// Where the nodes of a test are.
pub(crate) enum Place {
    /// Within this process.
    Here,
    Kubernetes {
        settings: Box<Settings>,
        wanted: Wanted,
        is_forced: bool,
    },
}

/// Starts nodes, runs a test on them, and removes them.
pub(crate) async fn run(
    place: Place,
    baseline: Option<Baseline>,
    test: Test,
    load: &LoadArgs,
    outputs: &OutputArgs,
    outs: &[Out],
    opens: bool,
) -> Result<Exit, Failure> {
    let Test { compiled, mut script } = test;
    for warning in &compiled.warnings {
        say(&format!("{warning}\n"));
    }
    let display = outputs.display();
    let history = history::usable();
    let again = history.is_some().then(|| "hyperscale results".to_owned());
    let (log, logging) = match display {
        Display::Quiet if script.is_none() => (None, None),
        // What a script says belongs to its results, as in k6.
        Display::Quiet | Display::Lines | Display::Screen { .. } => {
            let console = script.as_ref().map(|_| k6::console(&load.script)).transpose()?;
            let (log, logging) = log_steps(&compiled.plan, console.flatten());
            (Some(log), Some(logging))
        }
    };
    let conclude = async |mut result: JobResult| -> Result<_, Failure> {
        let compared = baseline::judge(baseline, &mut result, Kept::Here).await?;
        Ok((result, compared))
    };
    // The result comes first: it must not depend on how the page is closed.
    let keep_page = async || if opens { signals::until_stopped().await } else { Ok(()) };
    let show = |(result, compared): (JobResult, Compared)| {
        log.iter().for_each(Transcript::end);
        match logging.map(JoinHandle::join) {
            Some(Err(_panic)) => {
                return Err(Failure::new(
                    Exit::Internal,
                    "the thread that shows `log` steps panicked",
                ));
            }
            Some(Ok(setup_data)) => {
                script
                    .as_mut()
                    .into_iter()
                    .for_each(|script| script.setup_data = setup_data.clone());
            }
            None => {}
        }
        let is_taken = script.as_ref().is_some_and(Script::has_summary);
        let no_color = outputs.is_colorless();
        let exit = output::finish_beside(is_taken, outs, &result, no_color, again.as_deref());
        let exit = match &script {
            Some(script) => k6::finish(script, &result, &load.script, no_color, exit?)?,
            None => exit?,
        };
        compared.show().map(|()| exit)
    };
    match place {
        Place::Here => {
            let local = Local::start(cores::of(load.cores), history, log.clone()).await?;
            let exit = show(conclude(local.run(compiled, display, outs, opens).await?).await?)?;
            keep_page().await?;
            local.stop().map(|()| exit)
        }
        Place::Kubernetes { settings, wanted, is_forced } => {
            source::check_protocols(&compiled.plan)?;
            let keys = Keys::new(&wanted.datacenters)?;
            let reader = log.clone().map(|log| Reader::new(&keys, log));
            let engine = Kubernetes::new(&settings, &keys, reader).await?;
            let (client_timeout, token) = (settings.client_timeout, keys.token);
            let mut remote = Remote { engine, wanted, client_timeout, token, is_forced };
            let ran = async {
                let result = remote.run(compiled, display, outs, opens).await?;
                history.iter().for_each(|history| history::keep(history, &result));
                let exit = show(conclude(result).await?)?;
                keep_page().await.map(|()| exit)
            };
            let exit = Box::pin(ran).await.unwrap_or_else(|failure| failure.tell());
            remote.remove().await;
            Ok(exit)
        }
    }
}

/// Shows the lines of `log` steps, or writes them to a file; a screen holds them back until it closes.
/// Gives what `setup()` of a script returned, which is kept nowhere else.
fn log_steps(plan: &Plan, mut file: Option<File>) -> (Transcript, JoinHandle<Option<Value>>) {
    let names: Vec<String> = plan.workflows.iter().map(|workflow| workflow.name.clone()).collect();
    let (entries, receiver) = sync_channel(LOG_LINES_MAX);
    let logging = std::thread::spawn(move || {
        let mut setup_data = None;
        for entry in receiver {
            match entry {
                TranscriptEntry::Log { workflow, text } => {
                    let (name, text) = (names.get(usize::from(workflow.0)), plain(&text));
                    // A file that is full is not written any more.
                    file = file.filter(|mut file| writeln!(file, "{text}").is_ok());
                    if file.is_none() {
                        let name = name.map_or("", String::as_str);
                        // If standard error is closed, nobody wants to read it.
                        // In one piece, as others write there too.
                        drop(Log.write_all(format!("log {name}: {text}\n").as_bytes()));
                    }
                }
                TranscriptEntry::SetupData(json) => setup_data = serde_json::from_str(&json).ok(),
                TranscriptEntry::Request(_) => {} // Not asked for.
                TranscriptEntry::End => break,
            }
        }
        setup_data
    });
    (Transcript { entries, has_requests: false }, logging)
}
