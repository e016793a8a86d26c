//! `hyperscale run`: runs a test from start to result.

use hyperscale_runner::ending::{RunOptions, RunOutcome};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::outputs::files::Out;
use hyperscale_runner::outputs::row_paths;
use hyperscale_runner::own_nodes::RunLocation;
use hyperscale_runner::reach::Checker;
use hyperscale_runner::signals::Signals;
use hyperscale_runner::suite::{NextTest, SuiteLocation, interrupt_before_start};
use hyperscale_runner::{Test, own_nodes, reach};

use crate::console::print::say;
use crate::flags::load::LoadArgs;
use crate::flags::locust::LocustfileMode;
use crate::flags::outputs::OutputArgs;
use crate::flags::platform::PlatformArgs;
use crate::input::smoke::refuse_comparison;
use crate::input::source;
use crate::input::system_support::check_local_worker;
use crate::suite::{self, SuiteArgs};
use crate::{k6, test_run};

/// Flags of `run`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("workers", |workers| workers.requires("on")))]
#[command(after_help = "Examples:
  hyperscale run http://127.0.0.1:8080 --vus 50 --duration 30s
  hyperscale run http://127.0.0.1:8080 --rate 500/s --duration 1m --out html=report.html
  hyperscale run http://127.0.0.1:8080/orders -n 100 --body @order.json --auth ann:secret
  hyperscale run test.yaml --smoke
  hyperscale run test.yaml --workflow browse --vus 5 --duration 10s
  hyperscale run script.js --threshold 'latency.p95 < 300ms'
  hyperscale run tests/ --environment staging --out junit=report.xml
  hyperscale run test.yaml --on ssh --hosts load1,load2
  hyperscale run test.yaml --on kubernetes --workers 20
  hyperscale run test.yaml --debug
  hyperscale run locustfile.py --vus 100 --duration 1m --threshold 'failed < 1%'
  hyperscale run test.yaml --baseline=main.json --tolerance 10%
  hyperscale run test.yaml --set workflows.browse.load.max_vus=50")]
pub(crate) struct RunArgs {
    /// URL to send requests to, YAML test, k6 script, locustfile, TestRun of k6-operator, or `-` for
    /// standard input. Several files, or a folder, run as a suite
    #[arg(value_name = "FILE|URL", required = true)]
    pub(crate) sources: Vec<String>,
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    /// Run each workflow once and show every request, response, check and variable. Like --smoke,
    /// this fails on any error
    #[arg(long, alias = "http-debug", conflicts_with_all = ["on", "against"])]
    pub(crate) debug: bool,
    /// With --debug, show only this step
    #[arg(long, value_name = "NAME", requires = "debug")]
    pub(crate) step: Option<String>,
    /// Start even if the target does not respond
    #[arg(long)]
    pub(crate) force: bool,
    /// Open the web UI to watch the test. The UI stays available until you press Ctrl-C
    #[arg(long, conflicts_with = "debug")]
    pub(crate) open: bool,
    #[command(flatten)]
    pub(crate) outputs: OutputArgs,
    #[command(flatten)]
    pub(crate) platform: PlatformArgs,
}

/// Runs one test, with `--debug` or under load. Several files or a folder run as a suite.
pub(crate) async fn run(mut args: Box<RunArgs>) -> Result<Exit, Failure> {
    // This refuses a comparison only for `--smoke`, which sends too few requests for one.
    refuse_comparison(&args.load, &args.outputs)?;
    // A debug run is a smoke run that shows its traffic, so both have the same exit code.
    args.load.smoke |= args.debug;
    args.load.comparison = args.outputs.take_terms(&args.load.against)?;
    // In a local run, a script's VUs get all environment variables, not only those that are named.
    args.load.script.behavior.is_local = args.platform.on.is_none();
    // `Attended` means that this command stays with a locustfile's test until it ends.
    args.load.usage = if args.debug { LocustfileMode::Debug } else { LocustfileMode::Attended };

    let Some(source) = suite::single_source(&args.sources) else { return run_suite(&args).await };
    let source = &source.to_owned();
    let mut test = match test_run::read_manifest(source, &args.platform) {
        Some(manifest) => {
            let RunArgs { load, platform, outputs, .. } = &mut *args;
            Box::pin(test_run::load(source, &manifest, load, platform, &mut outputs.outs)).await?
        }
        None => source::load_test(source, &args.load)?,
    };
    let outs = row_paths::outputs_for(
        &args.outputs.outs,
        &mut test.compiled,
        test.script.as_ref(),
        source,
    )?;
    if let Some(script) = &test.script {
        // Outputs such as `--out json` have aggregated metrics here, but raw samples in k6.
        k6::warn_of_outs(script, &args.outputs.outs);
    }

    if args.debug {
        check_debug_run(&args, &test, &outs)?;
        return Box::pin(crate::debug::debug(test, args.step.as_deref(), &args.outputs)).await;
    }

    let baseline = args.outputs.baseline(Some(&test.compiled.plan), &outs)?;
    // There is no location after `--dry-run`, which only prints the Kubernetes objects.
    let Some(location) = prepare_location(&args, &mut test).await? else {
        return Ok(Exit::Passed);
    };
    let options = RunOptions::new(&outs, args.outputs.view(), baseline);
    Box::pin(own_nodes::run(location, test, options, args.open, &mut RunOutcome::default())).await
}

async fn run_suite(args: &RunArgs) -> Result<Exit, Failure> {
    let suite_args = SuiteArgs {
        sources: &args.sources,
        load: &args.load,
        outputs: &args.outputs,
        single_test_flags: &[
            ("--debug", args.debug),
            ("--open", args.open),
            ("--dry-run", args.platform.dry_run),
        ],
    };
    suite::run(&suite_args, OwnNodes { args }).await
}

/// Runs each test of a suite on nodes that are started for it.
struct OwnNodes<'a> {
    args: &'a RunArgs,
}

impl SuiteLocation for OwnNodes<'_> {
    async fn run_test(
        &mut self,
        NextTest { mut test, outs, baseline, view }: NextTest,
        signals: &mut Signals,
        ended: &mut RunOutcome,
    ) -> Result<Exit, Failure> {
        // For a local run without `--force`, this also checks that the target responds, which can
        // take a while.
        let location = tokio::select! {
            location = prepare_location(self.args, &mut test) => location?,
            failure = interrupt_before_start(signals) => return Err(failure),
        };
        // Only `--dry-run` yields no location, and the suite has rejected that flag.
        let Some(location) = location else { return Ok(Exit::Passed) };

        let opens_web_ui = false;
        let options = RunOptions::new(&outs, view, baseline);
        Box::pin(own_nodes::run(location, test, options, opens_web_ui, ended)).await
    }
}

/// Rejects the flags that need a result, and says what `--debug` leaves out.
fn check_debug_run(args: &RunArgs, test: &Test, outs: &[Out]) -> Result<(), Failure> {
    if !args.outputs.outs.is_empty() || args.outputs.compares() {
        let message = "--debug has no results: leave out --out and --baseline";
        return Err(Failure::new(Exit::Invalid, message));
    }

    if test.script.is_some() {
        say(
            "hint: this runs each scenario once, without the script's thresholds; `hyperscale k6 run --http-debug` runs the whole test",
        );
    }
    if outs.iter().any(Out::is_saved_file) {
        say("hint: --debug does not write the files of `save` steps; --smoke does");
    }
    Ok(())
}

/// Chooses where a test runs. For a local run, it also checks that the target responds; with `--on`,
/// a worker's machine does that. Returns `None` after `--dry-run`.
async fn prepare_location(
    args: &RunArgs,
    Test { compiled, .. }: &mut Test,
) -> Result<Option<RunLocation>, Failure> {
    let location = args.platform.location(args.load.cores, args.force, compiled).await?;
    let Some(location) = location else { return Ok(None) };

    let is_local = matches!(location, RunLocation::Local { .. });
    if is_local {
        check_local_worker(compiled)?;
    }

    if is_local && !args.force {
        reach::check(&compiled.plan, &compiled.secrets, hyperscale_protocols::ALL, Checker::Client)
            .await?;
    }
    Ok(Some(location))
}
