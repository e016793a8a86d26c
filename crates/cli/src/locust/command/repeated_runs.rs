//! Runs a job whenever Locust's web UI or master starts a test, until Locust exits.

use std::sync::Arc;

use hyperscale_locust::{Description, FirstProcess, LoadError, Locustfile, Mode, Pace, ShapeEnd};
use hyperscale_results::RunStatus;
use hyperscale_runner::ending::{RunOutcome, add_verdict_of_master};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::frontend::report;
use hyperscale_runner::locust::{LocustCommand, MasterEnd, exit_code_of};
use hyperscale_runner::outputs::history::HistoryLocation;
use hyperscale_runner::signals::ForwardedSignals;
use hyperscale_system::process::Signal;
use tokio::task::spawn_blocking;

use super::{LocustArgs, exit_code, run};
use crate::console::print::say;
use crate::{gate, locust};

struct EndedRun {
    exit: Exit,
    outcome: RunOutcome,
}

/// Returns the exit code of the command. As in Locust, only the last run affects it.
pub(super) async fn serve(
    first: Arc<FirstProcess>,
    args: &LocustArgs,
    cores: Option<u32>,
    mode: Mode,
) -> Result<u8, Failure> {
    let mut signals = ForwardedSignals::new()?;
    let mut is_quitting = false;
    let mut last_run = None;

    let locust_code = loop {
        let waiting = Arc::clone(&first);
        let mut next_run = spawn_blocking(|| Locustfile::next_run(waiting));
        let next_run = loop {
            tokio::select! {
                next_run = &mut next_run => break next_run,
                signal = signals.next() => {
                    first.process().signal(if is_quitting { Signal::Kill } else { signal });
                    is_quitting = true;
                }
            }
        };

        match next_run.map_err(|error| Failure::internal("cannot wait for Locust", &error))? {
            Ok(_) if is_quitting => {}
            Ok((file, description)) => {
                let running = Box::pin(run_once(file, description, args, cores));
                let (ended, signal) = stop_on_signal(running, &first, &mut signals).await;

                // A master must not keep counting on a worker that has lost its job.
                if signal.is_some() || (mode == Mode::Worker && !ended.is_completed()) {
                    first.process().signal(signal.unwrap_or(Signal::Terminate));
                    is_quitting = true;
                }
                last_run = Some(ended);
            }
            Err(LoadError::Ended(code)) => break code,
            Err(LoadError::Crashed { location, status }) => {
                if status.code().is_none() {
                    say(&format!("Python ended{location} ({status})"));
                }
                break exit_code_of(status);
            }
            Err(error) => return Err(error.into()),
        }
    };

    match last_run {
        Some(run) => Ok(run.conclude(locust_code, args, mode).await),
        None => Ok(locust_code),
    }
}

/// Holds back a signal until the run has ended, so that Locust quits with complete statistics.
async fn stop_on_signal(
    mut running: impl Future<Output = EndedRun> + Unpin,
    first: &FirstProcess,
    signals: &mut ForwardedSignals,
) -> (EndedRun, Option<Signal>) {
    let signal = tokio::select! {
        ended = &mut running => return (ended, None),
        signal = signals.next() => signal,
    };

    // A job that is not submitted yet would miss the signal. On SIGHUP, the runner cancels it.
    first.process().signal(Signal::Hangup);
    loop {
        tokio::select! {
            ended = &mut running => return (ended, Some(signal)),
            // The job handles further signals itself, by stopping at once.
            _ = signals.next() => {}
        }
    }
}

/// A failure is only reported, so that the user can start another run.
async fn run_once(
    file: Locustfile,
    description: Description,
    args: &LocustArgs,
    cores: Option<u32>,
) -> EndedRun {
    let mut outcome = RunOutcome::default();
    let exit = match locust::compile(
        file,
        description,
        Pace::Users,
        &args.thresholds,
        &args.sets,
        &args.not_secret,
    ) {
        Ok(test) => run(args, test, cores, &mut outcome).await,
        Err(failure) => Err(failure),
    };

    let exit = exit.map_or_else(|failure| report(&failure), |exit| exit.unwrap_or(Exit::Refused));
    EndedRun { exit, outcome }
}

impl EndedRun {
    fn is_completed(&self) -> bool {
        self.outcome
            .result
            .as_ref()
            .is_some_and(|result| result.summary.status == RunStatus::Completed)
    }

    /// Applies the final exit code of Locust, which the listeners of `quitting` may have changed.
    async fn conclude(mut self, locust_code: u8, args: &LocustArgs, mode: Mode) -> u8 {
        if locust_code == 0 {
            return exit_code(self.exit, &self.outcome);
        }

        // A worker's exit code depends on which statistics it has not reported yet.
        if let Some(result) = &mut self.outcome.result
            && self.outcome.locust.and_then(|end| end.code) != Some(locust_code)
            && mode == Mode::WebUi
        {
            say(&format!("failed: the locustfile ended with exit code {locust_code}"));
            let api = match args.uses_gate().then(|| gate::api(&args.gate)).transpose() {
                Ok(api) => api,
                Err(failure) => {
                    report(&failure);
                    return locust_code;
                }
            };
            let history = api.as_ref().map_or(HistoryLocation::Local, HistoryLocation::Gate);
            let master =
                MasterEnd { code: Some(locust_code), gap: None, shape: ShapeEnd::default() };
            let known_verdicts = result.summary.client_verdicts().to_vec();
            add_verdict_of_master(result, &master, LocustCommand::Locust);
            history.amend(result, &known_verdicts).await;
        }
        locust_code
    }
}
