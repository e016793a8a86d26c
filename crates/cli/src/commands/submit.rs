//! `hyperscale submit`: submits a test to a gate.

use hyperscale_client::PROPAGATION_TIMEOUT;
use hyperscale_k6::Script;
use hyperscale_loader::Test;
use hyperscale_plan::RunSettings;

use crate::console::print::{print, say};
use crate::exit::{Exit, Failure};
use crate::flags::gate::GateArgs;
use crate::flags::load::LoadArgs;
use crate::flags::locust::LocustfileMode;
use crate::flags::outputs::OutputArgs;
use crate::input::smoke::refuse_comparison;
use crate::input::source;
use crate::outputs::baseline::Baseline;
use crate::outputs::{files, row_files, row_paths, samples};
use crate::running::runner::RunOutcome;
use crate::running::watching;
use crate::{gate, k6};

/// Flags of `submit`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale submit test.yaml --watch
  hyperscale submit test.yaml --gate 10.0.0.5:7780 --vus 200 --duration 5m")]
pub(crate) struct SubmitArgs {
    /// URL to send requests to, YAML test, k6 script, or locustfile
    #[arg(value_name = "FILE|URL")]
    pub(crate) source: String,
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    #[command(flatten)]
    pub(crate) gate: GateArgs,
    /// Number of workers to use in each datacenter. The job waits until that many workers have a
    /// free core [default: any]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=60_000))]
    pub(crate) workers: Option<u32>,
    /// Show the job's live progress (Ctrl-C leaves the job running)
    #[arg(long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) outputs: OutputArgs,
}

/// Compiles a test and submits it. Without `--watch`, standard output gets only the job's ID.
pub(crate) async fn submit(mut args: Box<SubmitArgs>) -> Result<Exit, Failure> {
    // This refuses a comparison only for `--smoke`, which sends too few requests for one.
    refuse_comparison(&args.load, &args.outputs)?;
    // Only with `--watch` does Locust's coordinating process stay until the test ends.
    // Without that flag, a locustfile that needs a master is refused.
    args.load.usage = if args.watch { LocustfileMode::Attended } else { LocustfileMode::Detached };
    let Test { mut compiled, script, locustfile } = source::load_test(&args.source, &args.load)?;
    request_resources(&args, &mut compiled.plan.run)?;
    // This returns all outputs of the test. If one of them logs failed requests, it also changes
    // the plan to record those.
    let outs = row_paths::outputs_for(&args.outputs.outs, &mut compiled, &args.source)?;
    check_script_flags(&args, script.as_ref())?;

    let baseline = Baseline::of(&args.outputs, Some(&compiled.plan))?;
    if !args.watch && baseline.as_ref().is_some_and(Baseline::is_strict) {
        let message = "--baseline=FILE and --tolerance need the result of the job; add --watch";
        return Err(Failure::new(Exit::Invalid, message));
    }

    for warning in &compiled.warnings {
        say(&format!("{warning}\n"));
    }
    // The workers write raw samples, so those outputs are part of the job. `Persistent` means that
    // the workers and their files outlive the test.
    samples::attach_to_test(&outs, &mut compiled, samples::WorkerLifetime::Persistent)?;
    if !args.outputs.quiet {
        // The note points out workflows whose iterations are multiplied by their VUs.
        crate::console::iteration_note::announce(&compiled.plan);
    }

    let api = gate::api(&args.gate);
    let job = gate::submit(&api, compiled).await?;
    if !args.watch {
        warn_of_unwatched_outputs(&outs, baseline.as_ref());
        // This prints the command that fetches any saved values and failed requests later.
        row_files::say_how_to_fetch(&outs, &watching::results_command(&api), job);
        print(&job.to_string())?;
        return Ok(Exit::Passed);
    }

    say(&job.to_string());
    let view = (&args.outputs).into();
    if locustfile.is_some() {
        // Locust's coordinating process runs here until the job ends, and has an exit code too.
        let mut ended = RunOutcome::default();
        let exit =
            watching::watch_locust_job(&api, job, view, outs, baseline, locustfile, &mut ended)
                .await?;
        return Ok(ended.exit(exit));
    }
    // A new job takes a moment to reach all gates, so "unknown job" is retried for this timeout.
    watching::watch_job(&api, job, PROPAGATION_TIMEOUT, view, outs, baseline, script.as_ref()).await
}

/// Writes `--cores` and `--workers` into the plan.
fn request_resources(args: &SubmitArgs, run: &mut RunSettings) -> Result<(), Failure> {
    run.cores = args.load.cores.map(|cores| cores.max(1));
    run.workers = args.workers;

    if let (Some(cores), Some(workers)) = (run.cores, run.workers)
        && cores < workers
    {
        let message = format!("--cores {cores} is too few for --workers {workers}: each needs one");
        return Err(Failure::new(Exit::Invalid, message));
    }
    Ok(())
}

/// Rejects or warns of the settings of a k6 script that have no effect on this job.
fn check_script_flags(args: &SubmitArgs, script: Option<&Script>) -> Result<(), Failure> {
    if args.load.script.console_output.is_some() {
        let message =
            "--console-output is for `run`: what a script logs is in the log of its workers";
        return Err(Failure::new(Exit::Invalid, message));
    }

    if let Some(script) = script {
        k6::warn_of_outs(script, &args.outputs.outs);
        k6::warn_of_gate(script);
    }
    Ok(())
}

/// Says what is left undone without `--watch`. Only raw samples do not need this process.
fn warn_of_unwatched_outputs(outs: &[files::Out], baseline: Option<&Baseline>) {
    if outs.len() > files::Out::sampling(outs).count() {
        say("outputs are written with --watch only; later, `hyperscale results` writes files");
    }
    if baseline.is_some() {
        say("--baseline compares with --watch only; later, `hyperscale compare` does");
    }
}
