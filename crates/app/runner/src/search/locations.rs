//! Runs a search on a cluster or on nodes of its own, and concludes it.

use hyperscale_client::Api;
use hyperscale_history::History;

use super::findings::{SearchFindings, SearchReport};
use super::{Searcher, TrialNodes};
use crate::ending::{Ending, RunOptions, RunOutcome};
use crate::exit::{Exit, Failure};
use crate::frontend::{ProgressStyle, frontend, report, say};
use crate::local::LocalCluster;
use crate::outputs::history::{self, HistoryLocation};
use crate::own_nodes::RunLocation;
use crate::platform::prepare_cluster;
use crate::series::JobSeries;
use crate::{cores, signals, watching};

impl Searcher {
    /// Runs the search on the cluster of a gate.
    pub async fn run_at_gate(&self, api: &Api, options: RunOptions<'_>) -> Result<Exit, Failure> {
        let found = self.run_trials(TrialNodes::Cluster(JobSeries::new(api.clone()))).await?;
        let results_command = watching::results_command(api);
        conclude(found, options, HistoryLocation::Gate(api), Some(&results_command)).await
    }

    /// Starts nodes, runs the search on them, and removes them. With `opens_browser`, a local search
    /// shows its result in the web UI until Ctrl-C.
    pub async fn run_on_own_nodes(
        &self,
        location: RunLocation,
        options: RunOptions<'_>,
        opens_browser: bool,
    ) -> Result<Exit, Failure> {
        let history = history::open_or_create();
        match location {
            RunLocation::Local { cores } => {
                Box::pin(self.run_locally(cores, options, history.as_ref(), opens_browser)).await
            }
            RunLocation::Platform { settings, wanted, is_forced } => {
                // With `None`, the test's log is not shown.
                let mut remote =
                    Box::pin(prepare_cluster(settings, wanted, is_forced, None)).await?;

                let search = async {
                    let mut findings = SearchFindings::default();
                    let api = remote.start_for(&self.first(), options.viewing.display).await?;
                    let trials = self.run(TrialNodes::Cluster(JobSeries::new(api)), &mut findings);
                    let end = remote.until_result(Box::pin(trials)).await;
                    Box::pin(store_and_conclude(findings.report(end)?, options, history.as_ref()))
                        .await
                };
                // The nodes must be removed even if the search fails.
                let exit = Box::pin(search).await.unwrap_or_else(|failure| report(&failure));
                remote.remove().await;
                Ok(exit)
            }
        }
    }

    async fn run_locally(
        &self,
        cores: Option<u32>,
        options: RunOptions<'_>,
        history: Option<&History>,
        opens_browser: bool,
    ) -> Result<Exit, Failure> {
        if options.viewing.display != ProgressStyle::Quiet {
            frontend().announce_local_load();
        }

        // The local gate does not get the history, because it would store every trial there.
        let local = LocalCluster::start(cores::of(cores), None, None, None).await?;
        let found = self.run_trials(TrialNodes::Local(&local)).await?;
        let page = format!("run.html?run={}", found.result.summary.job);
        let exit = Box::pin(store_and_conclude(found, options, history)).await?;

        if opens_browser {
            local.open(&page);
            signals::until_stopped().await?;
        }
        local.stop()?;
        Ok(exit)
    }

    async fn run_trials(&self, nodes: TrialNodes<'_>) -> Result<SearchReport, Failure> {
        let mut findings = SearchFindings::default();
        let end = Box::pin(self.run(nodes, &mut findings)).await;
        findings.report(end)
    }
}

/// Stores the failing trial and the result in this machine's history, and concludes the search.
async fn store_and_conclude(
    found: SearchReport,
    options: RunOptions<'_>,
    history: Option<&History>,
) -> Result<Exit, Failure> {
    if let Some(history) = history {
        if let Some(failing_trial) = &found.result.failing_trial {
            history::store(history, failing_trial);
        }
        history::store(history, &found.result);
    }

    let results_command = history.map(|_| "hyperscale results");
    conclude(found, options, HistoryLocation::Local, results_command).await
}

async fn conclude(
    SearchReport { result, failure }: SearchReport,
    RunOptions { baseline, viewing, outs, .. }: RunOptions<'_>,
    history: HistoryLocation<'_>,
    results_command: Option<&str>,
) -> Result<Exit, Failure> {
    let error_exit = failure.map(|failure| report(&failure));
    let failing_trial = result.failing_trial.as_ref().map(|trial| trial.summary.job);

    // A search that was cut short has no capacity to compare, and its gate may be gone.
    let ending = Ending {
        baseline: baseline.filter(|_| error_exit.is_none()),
        ..Ending::new(outs, viewing, history, results_command)
    };
    let exit = Box::pin(ending.conclude(result, &mut RunOutcome::default())).await?;

    if let Some((command, job)) = results_command.zip(failing_trial) {
        say(&format!("the trial that failed: {command} {job}"));
    }
    Ok(error_exit.unwrap_or(exit))
}
