//! `hyperscale history`: lists finished runs.

use std::path::PathBuf;
use std::time::Duration;

use hyperscale_api::{Page, Query, Run};
use hyperscale_client::Api;
use hyperscale_history::History;
use hyperscale_results::{RunOutcome, plain, pluralize, share, utc};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use hyperscale_runner::local::LocalCluster;
use hyperscale_runner::outputs::history;
use hyperscale_runner::signals;

use crate::console::print::{print, print_json, say};
use crate::flags::gate::GateArgs;
use crate::gate;

/// Flags of `history`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale history
  hyperscale history --test shop --outcome failed
  hyperscale history --gate 10.0.0.5:7780 --find \"4be19c7 eu-central\"
  hyperscale history --open")]
pub(crate) struct HistoryArgs {
    /// Only runs of tests with this name
    #[arg(long, value_name = "NAME")]
    pub(crate) test: Option<String>,
    /// Only runs with this outcome: passed, failed, finished (without thresholds), stopped, or
    /// inconclusive
    #[arg(long, value_parser = outcome)]
    pub(crate) outcome: Option<RunOutcome>,
    /// Only runs with these words in their name, client, ID, labels, or datacenters
    #[arg(long, value_name = "WORDS")]
    pub(crate) find: Option<String>,
    /// List a cluster's runs, through the gate at this address. Separate several addresses with
    /// commas, or write `connected` for the cluster of `hyperscale cluster connect`
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_GATE")]
    pub(crate) gate: Option<String>,
    /// CA certificate for verifying a gate's HTTPS address. It replaces the system's CAs
    #[arg(long, value_name = "FILE", env = "HYPERSCALE_GATE_CA")]
    pub(crate) gate_ca: Option<PathBuf>,
    /// API token for the gate
    #[arg(long, value_name = "TOKEN", env = "HYPERSCALE_TOKEN", hide_env_values = true)]
    pub(crate) api_token: Option<String>,
    /// List the runs of this machine, even if `HYPERSCALE_GATE` is set
    #[arg(long)]
    pub(crate) local: bool,
    /// Show this machine's runs in the web UI until you press Ctrl-C
    #[arg(long)]
    pub(crate) open: bool,
    /// Number of runs to list, the latest first
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub(crate) last: usize,
    /// Output format: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
}

#[derive(Debug, thiserror::Error)]
#[error("expected one of {}", RunOutcome::ALL.map(RunOutcome::as_str).join(", "))]
struct UnknownOutcome;

fn outcome(text: &str) -> Result<RunOutcome, UnknownOutcome> {
    RunOutcome::named(text).ok_or(UnknownOutcome)
}

pub(crate) async fn history(args: HistoryArgs) -> Result<Exit, Failure> {
    // The flag `--gate` conflicts with these flags, but its variable does not. Clap would reject both.
    // If the variable cannot be read, the address must have come from the flag.
    let has_gate_flag = args.gate.is_some() && args.gate != std::env::var("HYPERSCALE_GATE").ok();
    if has_gate_flag && (args.open || args.local) {
        let flag = if args.open { "--open" } else { "--local" };
        return Err(Failure::new(Exit::Invalid, format!("'{flag}' cannot be used with '--gate'")));
    }
    if args.open {
        return open_web_ui().await;
    }

    let page = list_runs(&args).await?;
    if args.output == "json" {
        print_json(&page.runs)?;
    } else {
        print_runs(&page)?;
    }
    Ok(Exit::Passed)
}

/// Serves this machine's history from a gate within this process, until Ctrl-C.
async fn open_web_ui() -> Result<Exit, Failure> {
    let history = history::open_existing()?
        .ok_or_else(|| Failure::new(Exit::Invalid, "nothing has run here yet"))?;
    let local = LocalCluster::start(1, Some(history), None, None).await?;
    local.open("index.html");

    signals::until_stopped().await?;
    local.stop()?;
    Ok(Exit::Passed)
}

/// The history whose runs are listed.
enum RunSource {
    Gate(Api),
    Local(History),
    /// Nothing has run on this machine.
    Empty,
}

impl RunSource {
    fn open(args: &HistoryArgs) -> Result<Self, Failure> {
        let gates = args.gate.as_deref().unwrap_or_default();
        if args.local || gates.is_empty() {
            return Ok(history::open_existing()?.map_or(Self::Empty, Self::Local));
        }

        Ok(Self::Gate(gate::api(&GateArgs {
            gate: gates.split(',').map(str::to_owned).collect(),
            gate_ca: args.gate_ca.clone(),
            api_token: args.api_token.clone(),
            reconnect_for: Duration::ZERO,
        })?))
    }

    async fn fetch_page(&self, query: &Query) -> Result<Page, Failure> {
        match self {
            Self::Gate(api) => api.history(query).await.map_err(|error| api_failure(&error)),
            Self::Local(history) => {
                history.list(query).map_err(|error| history::unreadable(&error))
            }
            Self::Empty => Ok(Page::default()),
        }
    }
}

/// Returns up to `--last` matching runs. The size of a page is limited, so this may join several.
async fn list_runs(args: &HistoryArgs) -> Result<Page, Failure> {
    let source = RunSource::open(args)?;
    let mut runs: Vec<Run> = Vec::new();
    loop {
        let query = Query {
            test: args.test.clone(),
            outcome: args.outcome,
            find: args.find.clone(),
            before: runs.last().map(|run| run.job),
            limit: Some(args.last - runs.len()),
        };
        let page = source.fetch_page(&query).await?;

        runs.extend(page.runs);
        if !page.has_more || runs.len() >= args.last {
            return Ok(Page { runs, ..page });
        }
    }
}

fn print_runs(page: &Page) -> Result<(), Failure> {
    for run in &page.runs {
        print(&run_line(run))?;
    }

    match page.runs.len() {
        0 if page.counts.total() == 0 => say("nothing has run here yet"),
        0 => say("no runs match"),
        shown if page.has_more => {
            say(&format!("there are older runs: --last {} lists more", shown * 5));
        }
        _ => {}
    }
    Ok(())
}

fn run_line(run: &Run) -> String {
    let timestamp = run.started.map_or_else(|| "-".to_owned(), |at| utc(at.as_millis()));
    let started: String = timestamp.chars().take("YYYY-MM-DD HH:MM".len()).collect();

    let Run { job, name, outcome, .. } = run;
    let requests = pluralize(run.requests, "request");
    let failed = share(run.failed, run.requests);
    let baseline = if run.is_baseline { ", baseline" } else { "" };
    let against = run.labels.get(Run::AGAINST_LABEL).map(|old| format!(", against {old}"));
    let remarks = against.unwrap_or_default() + baseline;
    let outcome = outcome.as_str();
    plain(&format!("{job}  {started}  {outcome:<8}  {name}  {requests}, {failed} failed{remarks}"))
}
