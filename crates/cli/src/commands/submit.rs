//! `hyperscale submit`: submits a test to a gate, or runs a suite on its cluster.

use hyperscale_k6::Script;
use hyperscale_locust::{LiveControl, is_locustfile};
use hyperscale_model::JobId;
use hyperscale_plan::RunSettings;
use hyperscale_runner::Test;
use hyperscale_runner::ending::{RunOptions, RunOutcome};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::locust::try_submit;
use hyperscale_runner::outputs::{files, row_files, row_paths, samples};
use hyperscale_runner::series::{JobSeries, STOP_TIMEOUT};
use hyperscale_runner::signals::Signals;
use hyperscale_runner::suite::{NextTest, SuiteLocation, interrupt_before_start};
use hyperscale_runner::watching::{self, ClientCode, Watcher};
use hyperscale_terminal::Interrupt;
use hyperscale_yaml::Compiled;

use crate::console::print::{print, say};
use crate::flags::gate::GateArgs;
use crate::flags::load::LoadArgs;
use crate::flags::locust::LocustfileMode;
use crate::flags::outputs::OutputArgs;
use crate::input::smoke::refuse_comparison;
use crate::input::source;
use crate::suite::{self, SuiteArgs};
use crate::{gate, k6, locust};

/// Flags of `submit`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale submit test.yaml --watch
  hyperscale submit tests/ --out junit=report.xml
  hyperscale submit test.yaml --gate 10.0.0.5:7780 --vus 200 --duration 5m")]
pub(crate) struct SubmitArgs {
    /// URL to send requests to, YAML test, k6 script, or locustfile. Several files, or a folder, run
    /// as a suite, which this command always follows to its end
    #[arg(value_name = "FILE|URL", required = true)]
    pub(crate) sources: Vec<String>,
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
    args.load.comparison = args.outputs.take_terms(&args.load.against)?;
    let Some(source) = suite::single_source(&args.sources) else {
        args.load.usage = LocustfileMode::Attended;
        args.load.live_control = LiveControl::Unavailable;
        return run_suite(&args).await;
    };

    // Only with `--watch` does Locust's coordinating process stay until the test ends.
    // Without that flag, a locustfile that needs a master is refused.
    args.load.usage = if args.watch { LocustfileMode::Attended } else { LocustfileMode::Detached };
    let api = gate::api(&args.gate)?;
    if args.watch && is_locustfile(source) && args.load.live_control != LiveControl::Unavailable {
        locust::require_supported_system()?;

        // Ctrl-C only stops the watching, so the job should not depend on this client.
        args.load.live_control = LiveControl::LastResort;
    }
    let Test { mut compiled, script, locustfile } = source::load_test(source, &args.load)?;
    request_resources(&args, &mut compiled.plan.run)?;
    let outs = row_paths::outputs_for(&args.outputs.outs, &mut compiled, script.as_ref(), source)?;
    check_script_flags(&args, script.as_ref())?;

    let baseline = args.outputs.baseline(Some(&compiled.plan), &outs)?;
    if !args.watch && baseline.is_some() {
        let message = "a comparison with a baseline needs the result of the job; add --watch";
        return Err(Failure::new(Exit::Invalid, message));
    }

    // The workers write raw samples, so those outputs are part of the job. `Persistent` means that
    // the workers and their files outlive the test.
    samples::attach_to_test(&outs, &mut compiled, samples::WorkerLifetime::Persistent)?;
    locust::require_own_verdict(&mut compiled.plan, locustfile.as_ref(), args.load.usage);
    print_notes(&args, &compiled);

    let Some(job) = try_submit(&api, compiled).await? else {
        drop(locustfile);
        args.load.live_control = LiveControl::Unavailable;
        return Box::pin(submit(args)).await;
    };
    if !args.watch {
        warn_of_unwatched_outputs(&outs);
        // This prints the command that fetches any saved values and failed requests later.
        row_files::say_how_to_fetch(&outs, &watching::results_command(&api), job);
        print(&job.to_string())?;
        return Ok(Exit::Passed);
    }

    say(&job.to_string());
    let code = ClientCode { script, locustfile };
    let watcher = Watcher::Submitter { code: Box::new(code), interrupt: Interrupt::Detaches };
    let options = RunOptions::new(&outs, args.outputs.view(), baseline);
    Box::pin(watching::watch_job(&api, job, watcher, options, &mut RunOutcome::default())).await
}

async fn run_suite(args: &SubmitArgs) -> Result<Exit, Failure> {
    let suite_args = SuiteArgs {
        sources: &args.sources,
        load: &args.load,
        outputs: &args.outputs,
        single_test_flags: &[],
    };
    let series = JobSeries::new(gate::api(&args.gate)?);
    suite::run(&suite_args, PermanentCluster { args, series, unfinished_job: None }).await
}

/// Runs each test of a suite as a job.
struct PermanentCluster<'a> {
    args: &'a SubmitArgs,
    series: JobSeries,
    /// The latest job, unless it is known to have ended.
    unfinished_job: Option<JobId>,
}

impl SuiteLocation for PermanentCluster<'_> {
    fn prepare_test(&self, test: &mut Test, outs: &[files::Out]) -> Result<(), Failure> {
        request_resources(self.args, &mut test.compiled.plan.run)?;
        check_script_flags(self.args, test.script.as_ref())?;
        samples::attach_to_test(outs, &mut test.compiled, samples::WorkerLifetime::Persistent)
    }

    async fn run_test(
        &mut self,
        NextTest { test, outs, baseline, view }: NextTest,
        signals: &mut Signals,
        ended: &mut RunOutcome,
    ) -> Result<Exit, Failure> {
        if let Some(earlier) = self.unfinished_job {
            tokio::select! {
                ended = Box::pin(self.series.until_job_ended(earlier)) => ended?,
                failure = interrupt_before_start(signals) => return Err(failure),
            }
            self.unfinished_job = None;
        }

        let Test { mut compiled, script, locustfile } = test;
        locust::require_own_verdict(&mut compiled.plan, locustfile.as_ref(), self.args.load.usage);
        print_notes(self.args, &compiled);
        hyperscale_runner::gate::announce_uploads(&compiled)?;
        let job = self.series.submit(compiled, interrupt_before_start(signals)).await?;
        say(&job.to_string());

        let api = self.series.api();
        let code = ClientCode { script, locustfile };
        let watcher = Watcher::Submitter { code: Box::new(code), interrupt: Interrupt::Stops };
        let watch =
            watching::watch_job(api, job, watcher, RunOptions::new(&outs, view, baseline), ended);
        // The suite's own listener must keep its signal, so that the remaining tests do not start.
        let exit = tokio::select! {
            exit = Box::pin(watch) => exit,
            () = until_stop_is_overdue(Signals::new()?) => {
                let message = format!("interrupted, but {job} has not ended and may continue");
                Err(Failure::new(Exit::Interrupted, message))
            }
        };

        self.unfinished_job = ended.result.is_none().then_some(job);
        exit
    }
}

/// The second signal stops a job at once. If that has no effect, the cluster is down, and the user
/// should not have to kill this process and lose the suite's results.
async fn until_stop_is_overdue(mut signals: Signals) {
    signals.next().await;
    signals.next().await;
    tokio::time::sleep(STOP_TIMEOUT).await;
}

fn print_notes(args: &SubmitArgs, compiled: &Compiled) {
    for warning in &compiled.warnings {
        say(&format!("{warning}\n"));
    }
    if !args.outputs.quiet {
        // The note points out workflows whose iterations are multiplied by their VUs.
        crate::console::iteration_note::announce(&compiled.plan);
    }
}

/// Writes `--cores` and `--workers` into the plan.
fn request_resources(args: &SubmitArgs, run: &mut RunSettings) -> Result<(), Failure> {
    run.cores = args.load.cores.map(|cores| cores.max(1));
    gate::request_workers(run, args.workers, "--cores")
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
fn warn_of_unwatched_outputs(outs: &[files::Out]) {
    if outs.len() > files::Out::sampling(outs).count() {
        say("outputs are written with --watch only; later, `hyperscale results` writes files");
    }
}
