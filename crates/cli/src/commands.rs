//! All commands. Each has a file with its flags, and none uses another.

mod baseline;
mod browser;
mod cancel;
mod capacity;
mod cert;
mod cluster;
mod compare;
mod completions;
mod delete;
mod demo;
mod history;
mod import;
mod jobs;
mod new;
mod nodes;
mod ping;
mod plan;
mod playground;
mod reach;
mod record;
mod reference;
mod results;
pub(crate) mod run;
mod schema;
mod serve;
mod ssh_host;
mod status;
mod submit;
mod target;
mod validate;
mod watch;

use std::ffi::OsString;

use clap::{CommandFactory as _, Parser, Subcommand};
use hyperscale_model::Role;
use hyperscale_runner::exit::{EXIT_CODES, Exit, Failure};
use hyperscale_runner::frontend::report;
use hyperscale_system::signals::check_runtime_descriptors;
use hyperscale_system::{UnixOnly, require_unix};

use crate::console::ignored_gate::IgnoredBy;
use crate::flags::gate::{JobArgs, ListArgs, WatchArgs};
use crate::flags::given::GivenFlags;
use crate::flags::global::{ConfigArgs, LogArgs};
use crate::k6::command as k6;
use crate::locust::command as locust;

/// Distributed load testing: the same test on a laptop or across continents.
#[derive(Debug, Parser)]
#[command(name = "hyperscale", version, propagate_version = true, after_long_help = EXIT_CODES)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) log: LogArgs,
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a test on this machine, over SSH, or on Kubernetes
    Run(Box<run::RunArgs>),
    /// Find the highest rate at which a test passes its thresholds
    Capacity(Box<capacity::CapacityArgs>),
    /// Run, inspect or archive a script, using k6's own flags
    K6(k6::K6Args),
    /// Run a locustfile, using Locust's own flags
    Locust(Box<locust::LocustArgs>),
    /// Run a demo test against a built-in shop
    Demo(demo::DemoArgs),
    /// Start a local HTTP server to try tests against
    Target(target::TargetArgs),
    /// Start a gate, a manager and a worker in one process
    Serve(Box<serve::ServeArgs>),
    /// Start a gate, the node that accepts jobs and collects results
    #[command(after_help = "Examples:
  hyperscale gate --listen 0.0.0.0:7700 --join 10.0.0.6:7700 --certs certs --data-dir data")]
    Gate(Box<serve::NodeArgs>),
    /// Start a manager, the node that assigns load to workers
    #[command(after_help = "Examples:
  hyperscale manager --listen 0.0.0.0:7700 --datacenter eu --certs certs --data-dir data")]
    Manager(Box<serve::NodeArgs>),
    /// Start a worker, the node that sends the load
    #[command(after_help = "Examples:
  hyperscale worker --join 10.0.0.6:7700 --datacenter eu --certs certs")]
    Worker(Box<serve::NodeArgs>),
    /// Create the certificates for a cluster
    #[command(subcommand)]
    Cert(cert::CertCommand),
    /// Start a test on a cluster, as a job
    Submit(Box<submit::SubmitArgs>),
    /// List, pause, resume or scale the jobs on a cluster
    Jobs(jobs::JobsArgs),
    /// Show the status of a job
    Status(JobArgs),
    /// Show a job's live progress (Ctrl-C leaves the job running)
    #[command(after_help = "Examples:
  hyperscale watch job_01m8a17v99eebbzvsdzyjrxshv
  hyperscale watch job_01m8a17v99eebbzvsdzyjrxshv --out html=report.html")]
    Watch(WatchArgs),
    /// Cancel a job, or one of its workflows
    Cancel(cancel::CancelArgs),
    /// List earlier runs (this machine keeps 30 days, up to 10 GiB)
    History(history::HistoryArgs),
    /// Show or export the results of a finished run
    #[command(after_help = "Examples:
  hyperscale results job_01m8a17v99eebbzvsdzyjrxshv
  hyperscale results job_01m8a17v99eebbzvsdzyjrxshv --out html=report.html --out junit=report.xml
  hyperscale results last --out record=run.record
  hyperscale results run.record")]
    Results(WatchArgs),
    /// Compare two runs and show the significant changes
    Compare(compare::CompareArgs),
    /// Make a run the baseline that later runs are compared with
    Baseline(baseline::BaselineArgs),
    /// Delete a finished run
    Delete(delete::DeleteArgs),
    /// Check test files without running them
    Validate(validate::ValidateArgs),
    /// List the nodes of a cluster
    #[command(after_help = "Examples:
  hyperscale nodes --gate 10.0.0.5:7780
  hyperscale nodes --output json")]
    Nodes(ListArgs),
    /// Inspect, resize, back up and maintain a cluster
    #[command(
        subcommand,
        after_help = "Examples:
  hyperscale cluster status --gate 10.0.0.5:7780,10.0.1.5:7780
  hyperscale cluster status --output json"
    )]
    Cluster(cluster::ClusterCommand),
    /// Print the test file reference, or one of its topics
    Reference(reference::ReferenceArgs),
    /// Print the JSON Schema for test files
    #[command(after_help = "Examples:
  hyperscale schema > hyperscale.schema.json")]
    Schema,
    /// Create a test file from a template
    New(new::NewArgs),
    /// Create a test file from HAR, curl, OpenAPI, Postman, JMeter or a log
    Import(import::ImportArgs),
    /// Create a test file from what you do in a browser
    Record(record::RecordArgs),
    /// Prepare this machine for browser tests
    #[command(subcommand)]
    Browser(browser::BrowserCommand),
    /// Show what a test would do, without running it
    Plan(Box<plan::PlanArgs>),
    /// Send one request and show its response and timings
    Ping(ping::PingArgs),
    /// Start a whole cluster on this machine and inject faults
    Playground(Box<playground::PlaygroundArgs>),
    /// Generate shell completions
    Completions(completions::CompletionsArgs),
    /// Check the target of a submission on standard input, as `run --on` does beside a worker
    #[command(hide = true, after_help = "Examples:\n  hyperscale reach < submission.json")]
    Reach,
    /// Run a worker for the client on standard input, as `run --on ssh` does on each host
    #[command(hide = true, after_help = "Examples:\n  hyperscale ssh-host")]
    SshHost,
    /// Remove the worker and the files of `ssh-host` at the end of standard input
    #[command(
        hide = true,
        after_help = "Examples:\n  hyperscale ssh-watchdog /tmp/hyperscale-ssh-a1"
    )]
    SshWatchdog(ssh_host::WatchdogArgs),
}

impl Command {
    /// Tells a command with load flags how the command line has spelled them.
    pub(crate) fn note_aliases(&mut self, line: &[OsString]) {
        match self {
            Self::Run(args) => args.load.note_aliases(line),
            Self::Submit(args) => args.load.note_aliases(line),
            Self::Plan(args) => args.load.note_aliases(line),
            _ => {}
        }
    }

    /// The place for the flags of a command that records them with its run.
    pub(crate) const fn given_flags(&mut self) -> Option<&mut GivenFlags> {
        match self {
            Self::Run(args) => Some(&mut args.load.given),
            Self::Submit(args) => Some(&mut args.load.given),
            Self::Capacity(args) => Some(&mut args.given),
            _ => None,
        }
    }

    /// Returns why the command runs a test without the gate that the user may have configured.
    pub(crate) fn gate_ignored_by(&self) -> Option<IgnoredBy> {
        match self {
            Self::Run(_) => Some(IgnoredBy::Run),
            Self::Capacity(args) if args.platform.on.is_some() => Some(IgnoredBy::Platform),
            _ => None,
        }
    }

    /// Refuses a command that this operating system cannot run.
    fn check_system(&self) -> Result<(), UnixOnly> {
        match self {
            Self::Serve(_)
            | Self::Gate(_)
            | Self::Manager(_)
            | Self::Worker(_)
            | Self::SshHost
            | Self::SshWatchdog(_) => require_unix("running the nodes of a cluster"),
            Self::Playground(_) => require_unix("the playground"),
            Self::Browser(_) => hyperscale_protocol_browser::Setup::check_system(),
            Self::Run(args) => args.platform.check_system(),
            Self::Capacity(args) => args.platform.check_system(),
            _ => Ok(()),
        }
    }

    /// Runs the command to its end. Asynchronous commands get a runtime on the current thread.
    pub(crate) fn run(self) -> Result<Exit, Failure> {
        self.check_system().map_err(Failure::invalid)?;

        match self {
            Self::Run(run) => block_on(run::run(run)),
            Self::Capacity(args) => block_on(capacity::capacity(args)),
            // `run_as_k6` and `run_as_locust` handle these two, unless a flag precedes the name.
            Self::K6(_) => {
                Err(Failure::new(Exit::Invalid, "write `k6` directly after `hyperscale`"))
            }
            Self::Locust(_) => {
                Err(Failure::new(Exit::Invalid, "write `locust` directly after `hyperscale`"))
            }
            Self::Demo(demo) => block_on(demo::demo(demo)),
            Self::Serve(args) => block_on(serve::serve(args)),
            Self::Gate(args) => block_on(serve::node(args, &[Role::Gate])),
            Self::Manager(args) => block_on(serve::node(args, &[Role::Manager])),
            Self::Worker(args) => block_on(serve::node(args, &[Role::Worker])),
            Self::Cert(args) => cert::cert(args),
            Self::Submit(args) => block_on(submit::submit(args)),
            Self::Jobs(args) => block_on(jobs::jobs(args)),
            Self::Status(args) => block_on(status::status(args)),
            Self::Watch(args) => block_on(watch::watch(args)),
            Self::Cluster(cluster::ClusterCommand::Keys(command)) => cluster::keys(command),
            Self::Cluster(cluster::ClusterCommand::Remote(command)) => block_on(command.run()),
            Self::Nodes(args) => block_on(nodes::nodes(args)),
            Self::Cancel(args) => block_on(cancel::cancel(args)),
            Self::History(args) => block_on(history::history(args)),
            Self::Baseline(args) => block_on(baseline::baseline(args)),
            Self::Delete(args) => block_on(delete::delete(args)),
            Self::Results(args) => block_on(results::results(args)),
            Self::Compare(args) => block_on(compare::compare(args)),
            Self::Target(target) => target::serve(target),
            Self::Validate(validate) => validate::validate(&validate),
            Self::Reach => block_on(reach::reach()),
            Self::SshHost => block_on(ssh_host::supervise()),
            Self::SshWatchdog(args) => ssh_host::watchdog(&args),
            Self::Schema => schema::schema(),
            Self::Reference(args) => reference::reference(&args),
            Self::New(args) => new::new(&args),
            Self::Browser(command) => block_on(browser::browser(command)),
            Self::Record(args) => block_on(record::record(args)),
            Self::Import(args) => block_on(import::import(args)),
            Self::Plan(mut args) => plan::plan(&mut args),
            Self::Ping(args) => block_on(ping::ping(args)),
            Self::Playground(args) => block_on(playground::playground(*args)),
            Self::Completions(args) => completions::completions(&args, Args::command()),
        }
    }
}

/// Runs the command line if it is k6's, which has its own global flags, settings, and exit codes.
pub(crate) fn run_as_k6(line: &[OsString]) -> Option<Result<Exit, Failure>> {
    k6::split_command_line(line).map(|(name, words)| block_on(k6::k6(name, words)))
}

/// Runs the command line if it is Locust's, which has its own flags and exit codes.
pub(crate) fn run_as_locust(line: &[OsString]) -> Option<std::process::ExitCode> {
    let words = locust::arguments_of(line)?;
    let outcome = block_on(Box::pin(locust::locust(words)));
    let code = outcome.unwrap_or_else(|failure| report(&failure).code_in_locust());
    Some(code.into())
}

fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime =
        start_runtime().map_err(|error| Failure::internal("cannot start the runtime", &error))?;
    runtime.block_on(work)
}

fn start_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    check_runtime_descriptors()?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}
