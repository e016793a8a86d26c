//! Compiles a locustfile with the flags of any command. [`command`] is `hyperscale locust`.
//!
//! A Python process imports the file and describes its user classes, from which the plan is built.
//! That process stays alive in [`Test::locustfile`], because it later coordinates or runs the
//! users.

pub(crate) mod command;

use hyperscale_locust::{
    FirstProcess, Invocation, LiveControl, Locustfile, Pace, PlanOptions, RunSettings,
};
use hyperscale_plan::{OwnVerdict, Plan, units};
use hyperscale_runner::Test;
use hyperscale_runner::exit::Failure;

use crate::console::print::{log_line, say};
use crate::flags::load::LoadArgs;
use crate::flags::locust::LocustfileMode;
use crate::k6::pairs;

/// A placeholder rate for a capacity search. Each trial sets its own rate, and keeps only the ratio
/// between the user classes.
const SEARCH_RATE: f64 = 10.0;

/// Refuses locustfiles on Windows, even for a cluster, because the client always imports the file.
pub(crate) fn require_supported_system() -> Result<(), Failure> {
    hyperscale_locust::check_system().map_err(Failure::invalid)
}

/// Compiles a locustfile for the commands that take any test. `sets` are `PATH=VALUE` overrides.
pub(crate) fn load_locustfile(
    source: &str,
    args: &LoadArgs,
    sets: &[String],
) -> Result<Test, Failure> {
    require_supported_system()?;
    refuse_unsupported_flags(args)?;
    let pace = choose_pace(args)?;

    let (first, options) = FirstProcess::open(&Invocation {
        arguments: locust_arguments(source, args),
        variables: pairs(&args.script.env, "--env")?.into_iter().collect(),
        log: Some(log_line),
        ..Invocation::default()
    })?;
    if options.processes.is_some() {
        return Err(Failure::invalid("--processes is for `hyperscale locust`; use --cores"));
    }

    let thresholds = args.added_thresholds();
    first.configure(&run_settings(args, pace, sets)?)?;
    let (file, description) = Locustfile::next_run(first)?;
    compile(file, description, pace, &thresholds, sets, &args.script.behavior.not_secret)
}

fn refuse_unsupported_flags(args: &LoadArgs) -> Result<(), Failure> {
    let options = &args.script.options;
    let refused = [
        ("--method", args.method.is_some()),
        ("--body", args.body.is_some()),
        ("--header", !args.headers.is_empty()),
        ("--environment", args.environment.is_some()),
        ("--stage", !args.script.stages.is_empty()),
        ("--user-agent", options.user_agent.is_some()),
        ("--max-redirects", options.max_redirects.is_some()),
    ];
    if let Some((flag, _)) = refused.iter().find(|(_, is_given)| *is_given) {
        return Err(Failure::invalid(format!(
            "{flag} is not for a locustfile; set it in the Python code instead"
        )));
    }
    Ok(())
}

/// Decides when tasks start. Debug runs, smoke runs, and searches ignore the load flags.
fn choose_pace(args: &LoadArgs) -> Result<Pace, Failure> {
    if args.usage == LocustfileMode::Debug || args.smoke {
        return Ok(Pace::Once);
    }
    if args.usage == LocustfileMode::Search {
        return Ok(Pace::Rate(SEARCH_RATE));
    }

    if args.rps.is_some() {
        return Err(Failure::invalid(
            "--rps counts requests, and a task of a locustfile may send any number of them; use \
             --rate for the number of tasks per second",
        ));
    }

    match (args.rate.as_ref(), args.iterations) {
        (Some(_), Some(_)) => {
            Err(Failure::invalid("--iterations and --rate exclude each other; use either"))
        }
        (None, Some(total)) => Ok(Pace::Iterations(total)),
        (rate, None) => pace_of(rate),
    }
}

/// Builds the command line for Locust's own parser.
fn locust_arguments(source: &str, args: &LoadArgs) -> Vec<String> {
    let mut arguments = vec![format!("--locustfile={source}")];
    if let Some(host) = &args.locust.host {
        arguments.push(format!("--host={host}"));
    }
    if let Some(users) = args.vus {
        arguments.push(format!("--users={users}"));
    }
    if let Some(rate) = &args.locust.spawn_rate {
        arguments.push(format!("--spawn-rate={rate}"));
    }

    // Locust takes the names of user classes as positional arguments.
    arguments.extend_from_slice(&args.adjust.workflows);
    arguments.extend_from_slice(&args.locust.for_locust);
    arguments
}

/// Returns the settings that tell the Python process how the test will run.
fn run_settings(args: &LoadArgs, pace: Pace, sets: &[String]) -> Result<RunSettings, Failure> {
    let duration =
        args.duration.as_deref().map(units::duration).transpose().map_err(Failure::invalid)?;

    let is_detached = args.usage == LocustfileMode::Detached;
    let live_control = if is_detached { LiveControl::Unavailable } else { args.live_control };

    Ok(RunSettings {
        processes: args.script.behavior.is_local.then(|| args.cores.unwrap_or_else(all_cores)),
        may_use_one_process: args.cores.is_none() && args.usage != LocustfileMode::Search,
        has_coordinator: !is_detached,
        has_two_builds: !args.against.is_empty(),
        lists_files: args.usage == LocustfileMode::Plan,
        seconds: duration.map(|duration| duration.as_secs_f64()),
        pace,
        live_control: live_control_despite(sets, live_control),
        requested_spread: None,
    })
}

/// Overrides of when and how much load runs apply to a plan, so the runner must not replace it.
pub(crate) fn live_control_despite(sets: &[String], wanted: LiveControl) -> LiveControl {
    let changes_load = |set: &String| {
        let path = set.split_once('=').map_or("", |(path, _)| path);
        path.split('.').any(|key| ["load", "after", "start_after", "split", "data"].contains(&key))
    };
    if sets.iter().any(changes_load) { LiveControl::Unavailable } else { wanted }
}

/// Returns the pace for `--rate`. Without a rate, users wait between tasks, as in Locust.
pub(crate) fn pace_of(rate: Option<&String>) -> Result<Pace, Failure> {
    rate.map_or(Ok(Pace::Users), |rate| units::rate(rate).map(Pace::Rate).map_err(Failure::invalid))
}

/// Keeps a job on a permanent cluster from passing without the verdict of its locustfile. Others
/// can read the job's result, even if this command exits or is killed.
pub(crate) fn require_own_verdict(
    plan: &mut Plan,
    file: Option<&Locustfile>,
    mode: LocustfileMode,
) {
    if !file.is_some_and(Locustfile::has_own_verdict) {
        return;
    }

    let own_verdict = if mode == LocustfileMode::Detached {
        say("warning: the locustfile sets its own exit code, so it cannot pass without --watch");
        OwnVerdict::Unavailable
    } else {
        OwnVerdict::Awaited
    };
    plan.policies.own_verdict = Some(own_verdict);
}

pub(crate) fn all_cores() -> u32 {
    std::thread::available_parallelism().map_or(1, |cores| u32::try_from(cores.get()).unwrap_or(1))
}

/// Builds the plan from the Python process's description of the file, and prints its warnings.
pub(crate) fn compile(
    mut file: Locustfile,
    description: hyperscale_locust::Description,
    pace: Pace,
    thresholds: &[String],
    sets: &[String],
    public: &[String],
) -> Result<Test, Failure> {
    for warning in &description.warnings {
        say(&format!("warning: {warning}"));
    }
    if let Some(ramp) = description.short_ramp {
        say(&format!("warning: {ramp}"));
    }

    let sets = pairs(sets, "--set")?;
    let options = PlanOptions { pace, thresholds, sets: &sets, public };
    let compiled = hyperscale_locust::compile(description, options).map_err(Failure::invalid)?;
    file.set_plan(&compiled.plan, &compiled.secrets);
    Ok(Test { compiled, script: None, locustfile: Some(file) })
}
