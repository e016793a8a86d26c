//! `hyperscale k6 run`: on this machine, on Kubernetes, or on the cluster of a gate.

use std::path::PathBuf;

use clap::{ArgMatches, Command, FromArgMatches as _};
use hyperscale_k6::{Dialect, Script, Settings};
use hyperscale_runner::ending::{RunOptions, RunOutcome};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::frontend::{ProgressStyle, ViewOptions};
use hyperscale_runner::outputs::{files, row_paths, samples};
use hyperscale_runner::watching::{ClientCode, Watcher};
use hyperscale_runner::{Test, own_nodes, watching};
use hyperscale_terminal::Interrupt;
use hyperscale_yaml::Compiled;

use super::{load, outs, usage};
use crate::console::ignored_gate::IgnoredBy;
use crate::console::k6_log::{Format, K6Log};
use crate::console::print::say;
use crate::flags::gate::GateArgs;
use crate::flags::given::GivenFlags;
use crate::flags::platform::PlatformArgs;
use crate::flags::values;
use crate::input::source::variables::{name_in, refuse_misspelled};
use crate::system::process;
use crate::{gate, k6};

/// Flags that k6 does not have.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Hyperscale")]
pub(super) struct OwnArgs {
    /// Set a key from the YAML test format, such as run.datacenters=all; repeatable
    #[arg(long = "set", value_name = "PATH=VALUE")]
    sets: Vec<String>,
    /// Do not treat this variable as a secret, even if its name looks sensitive; repeatable
    #[arg(long, value_name = "NAME")]
    not_secret: Vec<String>,
    /// Number of cores that send load [default: all]
    #[arg(long, value_name = "N", env = "HYPERSCALE_CORES")]
    cores: Option<u32>,
    /// Percentage of a scenario's planned load that may go unsent, for example as dropped
    /// iterations. Above this limit, the test is inconclusive and exits with 115 [default: 1%]
    #[arg(long, value_name = "SHARE", value_parser = values::percentage, env = "HYPERSCALE_MAX_MISSING")]
    max_missing: Option<f64>,
    #[command(flatten)]
    gate: GateArgs,
    #[command(flatten)]
    platform: PlatformArgs,
}

/// Compiles the script and runs it. `settings` has k6's flags; Hyperscale's are read here.
pub(super) async fn run(
    definition: &Command,
    matches: &ArgMatches,
    mut settings: Settings,
) -> Result<Exit, Failure> {
    let own = OwnArgs::from_arg_matches(matches).map_err(|error| usage(error.to_string()))?;
    own.platform.check_location(&own.gate).map_err(|error| usage(error.to_string()))?;

    // Local VUs get all of the script's environment. On a cluster, VUs get only the variables that
    // the user or the script names.
    settings.is_local = own.gate.gate.is_empty() && own.platform.on.is_none();
    settings.not_secret.clone_from(&own.not_secret);
    // This converts k6's outputs to values of `hyperscale run --out`.
    let out_flags_of =
        |settings: &Settings| outs::translate(settings).map_err(|error| usage(error.to_string()));
    // An unknown output is refused before the script's init code runs.
    out_flags_of(&settings)?;
    let view = view_options(&settings);

    let (mut compiled, script) = k6::compile(load(matches, settings)?, Dialect::K6, &own.sets)?;
    // As in k6, a variable may go unread, because one command often runs many scripts.
    let given: Vec<&str> = script.settings.list("env").into_iter().map(name_in).collect();
    refuse_misspelled(&compiled, &given)?;
    if !script.settings.is_local {
        check_remote_control(&script)?;
    }
    compiled.plan.run.max_missing = own.max_missing.or(compiled.plan.run.max_missing);
    // The script may have loaded a `.env` file that sets `K6_OUT`.
    let out_flags = out_flags_of(&script.settings)?;
    k6::warn(&script.settings.unused_output_warnings(&out_flags));

    let source = matches.get_one::<PathBuf>("file").map(|path| path.to_string_lossy());
    GivenFlags::of_matches("k6 run", definition, matches).record(&mut compiled, source.as_deref());
    let outs = row_paths::outputs_for(
        &out_flags,
        &mut compiled,
        Some(&script),
        &source.unwrap_or_default(),
    )
    .map_err(|failure| usage(failure.to_string()))?;

    process::raise_descriptor_limit();
    // The argument parser rejects `--gate` together with `--on`.
    if !own.gate.gate.is_empty() {
        return Box::pin(run_at_gate(&own, compiled, script, outs, view)).await;
    }
    IgnoredBy::K6Run.warn_of_variable();

    // Like k6, this command starts even if the target does not respond.
    let is_forced = true;
    let location = own.platform.location(own.cores, is_forced, &mut compiled).await?;
    let Some(location) = location else {
        return Ok(Exit::Passed); // `--dry-run` has printed the Kubernetes objects.
    };

    let test = Test { compiled, script: Some(script), locustfile: None };
    let opens_web_ui = false;
    let options = RunOptions::new(&outs, view, None);
    Box::pin(own_nodes::run(location, test, options, opens_web_ui, &mut RunOutcome::default()))
        .await
}

/// Only a local run has k6's REST API. Elsewhere, nothing could start a paused test.
fn check_remote_control(script: &Script) -> Result<(), Failure> {
    const REASON: &str = "only a local run has k6's REST API";
    match script.remote_control() {
        Some(control) if control.is_paused => {
            Err(Failure::invalid(format!("--paused does not work with --gate or --on; {REASON}")))
        }
        Some(_) => {
            say(&format!("warning: --address and --linger have no effect here; {REASON}"));
            Ok(())
        }
        None => Ok(()),
    }
}

fn view_options(settings: &Settings) -> ViewOptions {
    // Progress lines would corrupt the other log formats, which programs parse.
    let is_text = K6Log::started().is_some_and(|log| log.format == Format::Text);
    ViewOptions {
        display: if is_text && !settings.is_on("quiet") {
            ProgressStyle::Lines
        } else {
            ProgressStyle::Quiet
        },
        is_stdout_taken: false,
        // As in k6, even an empty value disables colors.
        is_colorless: std::env::var_os("NO_COLOR").is_some(),
    }
}

/// Submits the script to a cluster, and follows the job to its end.
async fn run_at_gate(
    own: &OwnArgs,
    mut compiled: Compiled,
    script: Script,
    outs: Vec<files::Out>,
    view: ViewOptions,
) -> Result<Exit, Failure> {
    k6::warn_of_gate(&script);
    if own.cores.is_some() {
        say("warning: --cores has no effect with --gate");
    }
    compiled.plan.run.workers = own.platform.workers;
    samples::attach_to_test(&outs, &mut compiled, samples::WorkerLifetime::Persistent)?;

    let api = gate::api(&own.gate)?;
    let job = hyperscale_runner::gate::submit(&api, compiled).await?;
    say(&format!("submitted as {job}; what the script logs is in the logs of the workers"));

    // A pipeline that ends k6 expects the load to end too.
    let code = ClientCode { script: Some(script), locustfile: None };
    let watcher = Watcher::Submitter { code: Box::new(code), interrupt: Interrupt::Stops };
    let options = RunOptions::new(&outs, view, None);
    Box::pin(watching::watch_job(&api, job, watcher, options, &mut RunOutcome::default())).await
}
