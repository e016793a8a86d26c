//! `hyperscale locust`: the command line of Locust, which Locust itself reads.
//!
//! A locustfile can define flags of its own, so all arguments go to a Python process that imports
//! the file. That process hands back Hyperscale's flags, which are then parsed here.

mod repeated_runs;
mod worker_processes;

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;

use clap::{CommandFactory as _, Parser as _};
use hyperscale_locust::{
    FirstProcess, Invocation, LiveControl, LoadError, Locustfile, Mode, Pace, RunSettings,
};
use hyperscale_runner::ending::{RunOptions, RunOutcome};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::frontend::{ProgressStyle, ViewOptions};
use hyperscale_runner::locust::{LocustCommand, fit_deadline_to_gate, live_control_on, try_submit};
use hyperscale_runner::outputs::{row_paths, samples};
use hyperscale_runner::own_nodes::{self};
use hyperscale_runner::watching::{ClientCode, Watcher};
use hyperscale_runner::{Test, watching};
use hyperscale_terminal::Interrupt;

use crate::console::ignored_gate::IgnoredBy;
use crate::console::print::{print, say};
use crate::console::style::disables_colors;
use crate::flags::gate::GateArgs;
use crate::flags::given::GivenFlags;
use crate::flags::locust::LocustfileMode;
use crate::flags::platform::PlatformArgs;
use crate::flags::values;
use crate::system::process;
use crate::{gate, locust};

/// Run a locustfile, using Locust's own flags
#[derive(Debug, clap::Parser)]
#[command(
    name = "hyperscale locust",
    no_binary_name = true,
    mut_arg("gate", |gate| gate.help("Run on a cluster, through the gate at this address. By default, the test runs on this machine")),
    after_help = "Examples:
  hyperscale locust -f locustfile.py    # serves Locust's web UI
  hyperscale locust -f locustfile.py --headless -u 100 -r 10 -t 5m -H http://127.0.0.1:8080
  hyperscale locust --headless -u 5000 -r 100 -t 10m --gate 10.0.0.5:7780 --csv results
  hyperscale locust --worker --master-host 10.0.0.5
  hyperscale locust --help    # also lists the flags of Locust and of the locustfile"
)]
pub(crate) struct LocustArgs {
    /// Pass/fail criterion, such as 'latency.p95 < 300ms'; repeatable
    #[arg(long = "threshold", value_name = "THRESHOLD")]
    thresholds: Vec<String>,
    /// Tasks started per second, regardless of response and wait times, such as 500/s
    #[arg(long, value_name = "RATE", value_parser = values::rate_text)]
    rate: Option<String>,
    /// Save or stream results as `hyperscale run` does, such as html=report.html; repeatable
    #[arg(long = "out", value_name = "KIND=PATH", value_parser = crate::flags::outputs::out_with_kind)]
    outs: Vec<String>,
    /// Set a key from the YAML test format, such as run.datacenters=all; repeatable
    #[arg(long = "set", value_name = "PATH=VALUE")]
    sets: Vec<String>,
    /// Let results and logs show the value of this variable or option; repeatable
    #[arg(long, value_name = "NAME")]
    not_secret: Vec<String>,
    /// Open the web UI to watch the test. The UI stays available until you press Ctrl-C
    #[arg(long, conflicts_with = "gate")]
    open: bool,
    #[command(flatten)]
    gate: GateArgs,
    #[command(flatten)]
    platform: PlatformArgs,

    /// All arguments, including those for Locust, for the record of the run.
    #[arg(skip)]
    given: GivenFlags,
}

impl LocustArgs {
    fn is_local(&self) -> bool {
        self.gate.gate.is_empty() && self.platform.on.is_none()
    }

    /// `--on` takes precedence over a gate, which may come from `HYPERSCALE_GATE`.
    fn uses_gate(&self) -> bool {
        !self.gate.gate.is_empty() && self.platform.on.is_none()
    }

    /// Refuses the flags that would have no effect.
    fn check_mode(&self, mode: Mode) -> Result<(), Failure> {
        let needs_job =
            !(self.thresholds.is_empty() && self.outs.is_empty() && self.sets.is_empty());
        let problem = match mode {
            Mode::Headless => return Ok(()),
            Mode::Master | Mode::Worker if !self.is_local() => {
                "--gate and --on replace --master and --worker; use one way to distribute the test"
            }
            _ if self.rate.is_some() || self.open => {
                "--rate and --open need --headless, and do not work with --master or --worker"
            }
            Mode::Master if needs_job => {
                "with --master, only the workers have Hyperscale's results; pass --threshold, \
                 --out, and --set to them, or replace --master with --gate or --on"
            }
            Mode::WebUi | Mode::Master | Mode::Worker => return Ok(()),
        };
        Err(Failure::invalid(problem))
    }
}

/// Returns the arguments for Locust, if a command line is Locust's. A link or a copy of this program
/// named `locust` accepts them too.
pub(crate) fn arguments_of(line: &[OsString]) -> Option<&[OsString]> {
    match line {
        // This comes first, because such a copy starts its worker processes with the word.
        [_, first, words @ ..] if first == "locust" => Some(words),
        [program, words @ ..] if Path::new(program).file_name()? == "locust" => Some(words),
        _ => None,
    }
}

/// Runs the arguments after `hyperscale locust`, and returns the exit code that Locust would have.
pub(crate) async fn locust(words: &[OsString]) -> Result<u8, Failure> {
    load_and_run(words, LiveControl::ForKeyboard).await
}

/// Responds to `--help` on a machine where Locust cannot start.
fn print_help_without_locust(cause: &dyn std::error::Error) -> Result<u8, Failure> {
    let own_help = LocustArgs::command().render_help();
    print(&format!("{own_help}\nLocust's flags are not shown: {cause}"))?;
    Ok(0)
}

async fn load_and_run(words: &[OsString], mut live_control: LiveControl) -> Result<u8, Failure> {
    let mut command = LocustArgs::command();
    let invocation = invocation(&command, words);

    // `-h` lists only Hyperscale's flags. With `--help`, they follow those of Locust.
    let wants_full_help = words.iter().any(|word| word == "--help");
    let own_help = command.render_help();
    if !wants_full_help && words.iter().any(|word| word == "-h") {
        print(&own_help.to_string())?;
        return Ok(0);
    }

    if let Err(error) = hyperscale_locust::check_system() {
        return if wants_full_help {
            print_help_without_locust(&error)
        } else {
            Err(Failure::invalid(error))
        };
    }

    // This saves an import. Options from a file or a variable are known only after one.
    if let Some(count @ 2..) = cores_for(worker_processes::on_command_line(&invocation), true)
        && !wants_full_help
    {
        return worker_processes::run(words, count).await;
    }

    process::raise_descriptor_limit();
    // This starts the Python process, which imports the file and parses the arguments.
    let (first, options) = match FirstProcess::open(&invocation) {
        Err(LoadError::Ended(code)) if wants_full_help => {
            print(&format!("\n{own_help}"))?;
            return Ok(code);
        }
        // Locust has printed its own message, such as its version, and has exited.
        Err(LoadError::Ended(code)) => return Ok(code),
        Err(error) if wants_full_help => return print_help_without_locust(&error),
        opened => opened?,
    };

    let mut args = LocustArgs::try_parse_from(options.hyperscale_flags)
        .map_err(|error| Failure::new(Exit::Invalid, error.to_string()))?;
    args.given = GivenFlags::of_words("locust", words);
    args.platform.check_location(&args.gate)?;
    args.check_mode(options.mode)?;

    let cores = cores_for(options.processes, args.is_local());
    if let (Mode::Worker, Some(count @ 2..)) = (options.mode, cores) {
        drop(first);
        return worker_processes::run(words, count).await;
    }

    if args.uses_gate() && live_control != LiveControl::Unavailable {
        live_control = live_control_on(&gate::api(&args.gate)?).await;
    }
    let settings = run_settings(&args, cores, live_control)?;
    first.configure(&settings)?;
    if options.mode != Mode::Headless {
        return Box::pin(repeated_runs::serve(first, &args, cores, options.mode)).await;
    }

    match Box::pin(run_headless(first, &args, cores, settings.pace)).await? {
        Some(code) => Ok(code),
        None => Box::pin(load_and_run(words, LiveControl::Unavailable)).await,
    }
}

/// Returns the arguments for Locust, with the flags that it must hand back to Hyperscale.
fn invocation(command: &clap::Command, words: &[OsString]) -> Invocation {
    let own_flags = command.get_arguments().filter_map(|flag| {
        Some((format!("--{}", flag.get_long()?), flag.get_action().takes_values()))
    });
    Invocation {
        arguments: words.iter().map(|word| word.to_string_lossy().into_owned()).collect(),
        own_flags: own_flags.collect(),
        ..Invocation::default()
    }
}

fn run_settings(
    args: &LocustArgs,
    cores: Option<u32>,
    live_control: LiveControl,
) -> Result<RunSettings, Failure> {
    // With `--rate`, tasks start at that rate. Otherwise, users wait between tasks, as in Locust.
    let pace = locust::pace_of(args.rate.as_ref())?;

    // The run time and the exit code of failures are left to Locust's own flags.
    Ok(RunSettings {
        // `None` tells the Python process that the test runs on a cluster.
        processes: if args.is_local() { cores } else { None },
        // The process that has imported the file stays to the end, like Locust's master.
        has_coordinator: true,
        // The number of processes is not reduced for a file that needs a single one.
        may_use_one_process: false,
        has_two_builds: false,
        // This affects only local tests. For a cluster, the files to upload are always listed.
        lists_files: false,
        seconds: None,
        pace,
        live_control: locust::live_control_despite(&args.sets, live_control),
        requested_spread: cores.max(args.platform.workers),
    })
}

/// Runs the only job, and returns the exit code, or `None` if the gate has refused live control.
async fn run_headless(
    first: Arc<FirstProcess>,
    args: &LocustArgs,
    cores: Option<u32>,
    pace: Pace,
) -> Result<Option<u8>, Failure> {
    // This runs the file's `init` listeners, and reads its user classes and their load. `Ended`
    // means that the Python process has exited instead.
    let (file, description) = match Locustfile::next_run(first) {
        Err(LoadError::Ended(code)) => return Ok(Some(code)),
        described => described?,
    };
    let test =
        locust::compile(file, description, pace, &args.thresholds, &args.sets, &args.not_secret)?;

    let mut ended = RunOutcome::default();
    let exit = run(args, test, cores, &mut ended).await?;
    Ok(exit.map(|exit| exit_code(exit, &ended)))
}

/// Returns the exit code of the command, and corrects Locust's log if that has announced another.
fn exit_code(exit: Exit, ended: &RunOutcome) -> u8 {
    let code = exit.code_in_locust();
    if let Some(logged) = ended.locust.and_then(|end| end.code).filter(|logged| *logged != code) {
        say(&format!("exiting with {code} because of this result, and not with Locust's {logged}"));
    }
    code
}

/// Converts Locust's `--processes`, where -1 means all cores, to a number of cores. `None` leaves
/// the choice to the cluster.
fn cores_for(processes: Option<i32>, is_local: bool) -> Option<u32> {
    match processes {
        Some(count @ 1..) => Some(count.unsigned_abs()),
        _ if !is_local => None,
        None | Some(0) => Some(1),
        Some(_) => Some(locust::all_cores()),
    }
}

/// Runs the test on new nodes, or on the cluster of `--gate`. `ended` receives the job's result and
/// the exit code of Locust's process. Returns `None` if the gate has refused live control of a
/// headless test.
async fn run(
    args: &LocustArgs,
    mut test: Test,
    cores: Option<u32>,
    ended: &mut RunOutcome,
) -> Result<Option<Exit>, Failure> {
    args.given.record(&mut test.compiled, None);
    test.compiled.plan.policies.fails_only_by_thresholds = true;

    // With an empty test path, files are relative to the working directory.
    let outs = row_paths::outputs_for(&args.outs, &mut test.compiled, None, "")?;

    // Locust prints the progress itself.
    let is_colorless = disables_colors(std::env::var_os("NO_COLOR").as_deref());
    let view = ViewOptions { display: ProgressStyle::Quiet, is_stdout_taken: true, is_colorless };
    let options =
        RunOptions { command: LocustCommand::Locust, ..RunOptions::new(&outs, view, None) };

    if !args.uses_gate() {
        IgnoredBy::Platform.warn_of_variable();

        // Like Locust, this command starts even if the target does not respond.
        let is_forced = true;
        let location = args.platform.location(cores, is_forced, &mut test.compiled).await?;
        // There is no location after `--dry-run`, which only prints the Kubernetes objects.
        let Some(location) = location else { return Ok(Some(Exit::Passed)) };
        return Box::pin(own_nodes::run(location, test, options, args.open, ended)).await.map(Some);
    }

    let Test { mut compiled, locustfile, .. } = test;
    locust::require_own_verdict(&mut compiled.plan, locustfile.as_ref(), LocustfileMode::Attended);
    compiled.plan.run.cores = cores;
    gate::request_workers(&mut compiled.plan.run, args.platform.workers, "--processes")?;

    // The workers write raw samples, so the settings of those outputs are sent with the job.
    // `Persistent` means that the workers and their files outlive the test.
    samples::attach_to_test(&outs, &mut compiled, samples::WorkerLifetime::Persistent)?;

    let api = gate::api(&args.gate)?;
    let job = if locustfile.as_ref().is_some_and(Locustfile::outlives_job) {
        fit_deadline_to_gate(&api, &mut compiled.plan).await;
        Some(hyperscale_runner::gate::submit(&api, compiled).await?)
    } else {
        try_submit(&api, compiled).await?
    };
    let Some(job) = job else { return Ok(None) };
    say(&format!("submitted as {job}; what users print is in the logs of the workers"));
    let code = ClientCode { script: None, locustfile };
    let watcher = Watcher::Submitter { code: Box::new(code), interrupt: Interrupt::Stops };
    Box::pin(watching::watch_job(&api, job, watcher, options, ended)).await.map(Some)
}
