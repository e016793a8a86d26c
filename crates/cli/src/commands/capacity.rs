//! `hyperscale capacity`: searches for the highest rate at which a test's thresholds pass.
//!
//! A search is a series of trials. Each trial is a job that runs the test at one rate. This file
//! prepares the search and the nodes, and [`Searcher`] runs the trials.

#[cfg(test)]
mod tests;

use std::ffi::OsStr;
use std::time::Duration;

use clap::builder::TypedValueParser;
use clap::parser::ValueSource;
use hyperscale_plan::{
    IterationSteps, Plan, Search, SearchTime, TrialTemplate, UnitError, VuLimit,
};
use hyperscale_results::{duration, plain, pluralize, threshold_label};
use hyperscale_runner::ending::RunOptions;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::outputs::files;
use hyperscale_runner::outputs::files::Out;
use hyperscale_runner::own_nodes::RunLocation;
use hyperscale_runner::reach;
use hyperscale_runner::reach::Checker;
use hyperscale_runner::search::{Searcher, minutes};
use hyperscale_wording::exact_rate;
use hyperscale_yaml::Compiled;

use crate::console::print::say;
use crate::flags::adjust::AdjustArgs;
use crate::flags::gate::GateArgs;
use crate::flags::given::GivenFlags;
use crate::flags::load::{BehaviorArgs, LoadArgs};
use crate::flags::locust::{LocustfileArgs, LocustfileMode};
use crate::flags::observe::ObserveArgs;
use crate::flags::outputs::OutputArgs;
use crate::flags::platform::PlatformArgs;
use crate::flags::values::{self, ValueError};
use crate::gate;
use crate::input::source;
use crate::input::system_support::check_local_worker;

/// The warm-up of each trial, unless the test or a flag has another.
const WARM_UP: Duration = Duration::from_secs(2);
/// The default of `--time-limit`, before it grows.
const TIME_LIMIT: &str = "15m";

/// Flags of `capacity`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale capacity test.yaml --max-rate 500/s --out html=capacity.html
  hyperscale capacity script.js --max-rate 2000/s --gate 10.0.0.5:7780 --baseline=main.json
  hyperscale capacity test.yaml --max-rate 50000/s --on kubernetes --workers 10")]
pub(crate) struct CapacityArgs {
    /// YAML test, k6 script, locustfile, or URL. If the test has no thresholds, add one with
    /// --threshold
    #[arg(value_name = "FILE")]
    source: String,
    /// Highest iteration rate to try, such as 500/s
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    max_rate: f64,
    /// First rate to try [default: the test's rate, or an estimate from its VUs and pauses]
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    start_rate: Option<f64>,
    /// Time limit for the whole search. Unless you set it, it grows if the trials need more time
    #[arg(long, value_name = "DURATION", default_value = TIME_LIMIT, value_parser = TimeLimitParser)]
    time_limit: TimeLimit,
    /// How long to measure the final rate. Most other trials take a third of this time, and the
    /// longest takes four times as long. Trials at low rates run longer to collect enough requests
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = parse_trial_length)]
    trial: Duration,
    /// Warm-up time to exclude from each trial. It is extended for long iterations. If the test
    /// sets `warmup`, that value is the default; also --warmup [default: 2s]
    #[arg(long, alias = "warmup", value_name = "DURATION", value_parser = values::duration)]
    warm_up: Option<Duration>,
    /// Also find the step that limits the target, by repeating an overload with one step left out
    /// at a time. This needs a YAML test
    #[arg(long)]
    find_bottleneck: bool,
    /// Maximum number of VUs per workflow. VUs that need unique rows are also limited by the
    /// number of rows [default: 10,000, or the test's own limit if that is higher]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    vus: Option<u32>,
    /// Number of cores that send load [default: all local cores, or as many as the load needs on a
    /// cluster]
    #[arg(long, value_name = "N", env = "HYPERSCALE_CORES")]
    cores: Option<u32>,
    /// Use this entry from the test file's `environments`, such as staging
    #[arg(long, value_name = "NAME")]
    environment: Option<String>,
    /// Override a value in the test, such as vars.size=50; repeatable
    #[arg(long = "set", value_name = "PATH=VALUE")]
    sets: Vec<String>,
    /// Variable for __ENV of a script, such as BASE_URL=http://localhost; repeatable
    #[arg(long = "env", short = 'e', value_name = "NAME=VALUE")]
    env: Vec<String>,
    #[command(flatten)]
    adjust: AdjustArgs,
    #[command(flatten)]
    behavior: BehaviorArgs,
    #[command(flatten)]
    locust: LocustfileArgs,
    /// Skip TLS certificate verification
    #[arg(long)]
    insecure: bool,
    /// Start even if the target does not respond
    #[arg(long)]
    force: bool,
    /// Show the result in the web UI until you press Ctrl-C
    #[arg(long, conflicts_with_all = ["on", "gate"])]
    open: bool,
    #[command(flatten)]
    observe: ObserveArgs,
    #[command(flatten)]
    outputs: OutputArgs,
    #[command(flatten)]
    gate: GateArgs,
    #[command(flatten)]
    pub(crate) platform: PlatformArgs,

    /// All flags of the command, for the record of the run.
    #[arg(skip)]
    pub(crate) given: GivenFlags,
}

/// The value of `--time-limit`.
#[derive(Debug, Clone, Copy)]
struct TimeLimit {
    duration: Duration,
    is_default: bool,
}

/// Tells the default from an explicit `--time-limit 15m`, which must not grow.
#[derive(Clone)]
struct TimeLimitParser;

impl TypedValueParser for TimeLimitParser {
    type Value = TimeLimit;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<TimeLimit, clap::Error> {
        let duration = values::duration.parse_ref(command, arg, value)?;
        Ok(TimeLimit { duration, is_default: false })
    }

    fn parse_ref_(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> Result<TimeLimit, clap::Error> {
        let limit = self.parse_ref(command, arg, value)?;

        // Values from a configuration file arrive as defaults too.
        let is_default = source == ValueSource::DefaultValue && value == TIME_LIMIT;
        Ok(TimeLimit { is_default, ..limit })
    }
}

/// A rate or a duration is malformed, or outside the range of a search.
#[derive(Debug, thiserror::Error)]
enum SearchFlagError {
    #[error(transparent)]
    Value(#[from] ValueError),
    #[error(transparent)]
    Unit(#[from] UnitError),
    #[error("expected a rate from 0.01/s to 1000000000/s")]
    RateOutOfRange,
    #[error("a trial takes at least 3s")]
    TrialTooShort,
}

fn parse_rate(text: &str) -> Result<f64, SearchFlagError> {
    let rate = hyperscale_plan::units::rate(&values::rate_text(text)?)?;
    if !(Search::RATE_MIN..=1e9).contains(&rate) {
        return Err(SearchFlagError::RateOutOfRange);
    }
    Ok(rate)
}

fn parse_trial_length(text: &str) -> Result<Duration, SearchFlagError> {
    let length = values::duration(text)?;
    if length < Duration::from_secs(3) {
        return Err(SearchFlagError::TrialTooShort);
    }
    Ok(length)
}

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(Exit::Invalid, message)
}

/// Runs a search on the cluster of a gate, on this machine, or on the platform of `--on`.
pub(crate) async fn capacity(mut args: Box<CapacityArgs>) -> Result<Exit, Failure> {
    args.platform.check_location(&args.gate)?;
    let load = args.take_load_args();
    let mut test = source::load_test(&args.source, &load)?.compiled;
    let outs = args.result_outputs(&test)?;

    // Only a job on an existing cluster requests cores. Other nodes are started for this search.
    let uses_gate = !args.gate.gate.is_empty() && args.platform.on.is_none();
    test.plan.run.cores = if uses_gate { args.cores.map(|cores| cores.max(1)) } else { None };
    if uses_gate {
        gate::request_workers(&mut test.plan.run, args.platform.workers, "--cores")?;
    }

    // With `uses_gate`, the location is `Local`, and is not used.
    let Some(location) = args.platform.location(args.cores, args.force, &mut test).await? else {
        return Ok(Exit::Passed); // `--dry-run` has printed the Kubernetes objects.
    };

    if !uses_gate && matches!(location, RunLocation::Local { .. }) {
        check_local_worker(&test)?;
    }

    let searcher = args.searcher(test, load)?;
    // This only builds the first trial's test, so that it can be checked before nodes start.
    let first_trial = searcher.first();
    hyperscale_runner::gate::check_protocols(&first_trial.plan)?;
    // The baseline is the earlier run to compare the result with, if the flags ask for one.
    let baseline = args.outputs.baseline(Some(&first_trial.plan), &outs)?;

    let options = RunOptions::new(&outs, args.outputs.view(), baseline);
    if uses_gate {
        return Box::pin(searcher.run_at_gate(&gate::api(&args.gate)?, options)).await;
    }
    if matches!(location, RunLocation::Local { .. }) && !args.force {
        // This probes the target from this machine, and fails if it does not respond.
        reach::check(
            &first_trial.plan,
            &first_trial.secrets,
            hyperscale_protocols::ALL,
            Checker::Client,
        )
        .await?;
    }
    Box::pin(searcher.run_on_own_nodes(location, options, args.open)).await
}

impl CapacityArgs {
    /// Converts the flags to those of `run`, from which tests are compiled.
    fn take_load_args(&mut self) -> LoadArgs {
        let mut load = LoadArgs {
            sets: self.sets.clone(),
            observe: std::mem::take(&mut self.observe),
            insecure: self.insecure,
            environment: self.environment.clone(),
            adjust: self.adjust.clone(),
            locust: self.locust.clone(),
            usage: LocustfileMode::Search,
            cores: self.cores,
            given: self.given.clone(),
            ..LoadArgs::default()
        };

        let is_local = self.gate.gate.is_empty() && self.platform.on.is_none();
        load.script.env.clone_from(&self.env);
        load.script.behavior = BehaviorArgs { is_local, ..self.behavior.clone() };
        load
    }

    /// Returns the outputs for the final result. Live metrics and files of rows follow one job, and
    /// a search has many. As flags they are errors. In the test they only cause warnings, so that
    /// one file serves both `run` and `capacity`.
    fn result_outputs(&self, test: &Compiled) -> Result<Vec<Out>, Failure> {
        let from_flags = files::parse(&self.outputs.outs)?;
        if from_flags.iter().any(|out| out.is_streaming() || out.has_rows()) {
            return Err(invalid(
                "`capacity` writes only the outputs html, json, csv, junit and markdown",
            ));
        }

        let mut outs = files::parse_for_test(
            &self.outputs.outs,
            &test.outputs,
            &test.output_variables,
            &self.source,
        )?;
        if outs.extract_if(.., |out| out.is_streaming()).count() > 0 {
            say("warning: the test's live outputs get no metrics from a search");
        }

        let logs_failures = outs.extract_if(.., |out| out.has_rows()).count() > 0;
        if logs_failures || !test.plan.saved_files().is_empty() {
            say("warning: a search writes neither saved values nor a log of failed requests");
        }
        files::claim(outs, &self.source)
    }

    /// Checks that the test and the flags allow a search, and plans its first trial.
    fn searcher(&self, test: Compiled, load: LoadArgs) -> Result<Searcher, Failure> {
        // The template produces the test's plan for any rate, which it divides among the workflows.
        let template = TrialTemplate::of(test.plan.clone(), self.vus)
            .map_err(|error| invalid(error.to_string()))?;
        let start_rate = self.first_rate(&template)?;
        self.check_vus(&template, start_rate)?;
        print_warnings(&test, &template);

        let test_warm_up = Some(test.plan.run.warmup).filter(|warm_up| !warm_up.is_zero());
        let warm_up = self.warm_up.or(test_warm_up).unwrap_or(WARM_UP);
        let mut search = Search {
            start_rate,
            max_rate: self.max_rate,
            trial_s: self.trial.as_secs_f64(),
            warm_up_s: warm_up.as_secs_f64().max(template.settling_s()),
            // The thresholds' percentiles need this number of samples, such as 1,000 for p99.
            iterations_min: template.iterations_min(),
            left_s: self.time_limit.duration.as_secs_f64(),
            trials: Vec::new(),
            // This will hold the target's statistics from the healthiest trial.
            // The diagnosis compares other trials with them.
            usual: None,
            optional_steps: self.optional_steps(&test.plan)?,
        };
        let time = search.estimated_time();
        if self.time_limit.is_default {
            search.left_s = time.default_limit_s();
        }

        // An order is the rate and the duration of a trial.
        let order = search.next().map_err(|_end| {
            let estimate = estimate_text(time);
            invalid(format!("--time-limit is too short for the first trial, and {estimate}; raise it, or --start-rate"))
        })?;
        if let Some(warning) = time_warning(time, search.left_s) {
            say(&warning);
        } else if !self.outputs.quiet {
            say(&format!("{}; its time limit is {}", estimate_text(time), minutes(search.left_s)));
        }

        let source = self.source.clone();
        let import_locustfile = Box::new(move || {
            if !hyperscale_locust::is_locustfile(&source) {
                return Ok(None);
            }
            Ok(source::load_test(&source, &load)?.locustfile)
        });

        Ok(Searcher {
            test,
            import_locustfile,
            template,
            search,
            order,
            has_default_limit: self.time_limit.is_default,
            is_quiet: self.outputs.quiet,
        })
    }

    /// Returns the steps that `--find-bottleneck` leaves out in turn.
    fn optional_steps(&self, plan: &Plan) -> Result<Vec<String>, Failure> {
        if !self.find_bottleneck {
            return Ok(Vec::new());
        }

        let IterationSteps { optional, required } = IterationSteps::of(plan);
        if optional.len() + required.len() < 2 {
            return Err(invalid(
                "--find-bottleneck needs a YAML test with at least two request steps; it cannot leave out the requests of a script or a locustfile",
            ));
        }
        if optional.is_empty() {
            return Err(invalid(
                "--find-bottleneck can leave out no step, because all steps capture values; remove the captures that no later step needs",
            ));
        }
        Ok(optional)
    }

    /// Returns `--start-rate`, or else the rate of the test's own load.
    fn first_rate(&self, template: &TrialTemplate) -> Result<f64, Failure> {
        let start_rate = self.start_rate.unwrap_or_else(|| template.start_rate(self.max_rate));
        if start_rate > self.max_rate {
            let start = exact_rate(start_rate);
            let max = exact_rate(self.max_rate);
            return Err(invalid(format!("--start-rate {start} is above --max-rate {max}")));
        }
        Ok(start_rate)
    }

    /// Fails if there are too few VUs for the first rate, and warns if for the highest.
    fn check_vus(&self, template: &TrialTemplate, start_rate: f64) -> Result<(), Failure> {
        let Some(limit) = template.vu_limit() else { return Ok(()) };

        if limit.rate < start_rate {
            return Err(invalid(vu_shortage_text(&limit, start_rate)));
        }
        if limit.rate < self.max_rate {
            say(&format!("warning: {}", vu_shortage_text(&limit, self.max_rate)));
        }
        Ok(())
    }
}

fn vu_shortage_text(limit: &VuLimit, wanted_rate: f64) -> String {
    let advice = match &limit.source {
        Some(source) => format!("add rows to `{source}`, since each VU needs its own"),
        None => "raise --vus".to_owned(),
    };
    plain(&format!(
        "each iteration of `{}` pauses for {}, so {} can reach at most {}; to try {}, {advice}",
        limit.workflow,
        duration(limit.pause),
        pluralize(limit.vus.into(), "VU"),
        exact_rate(limit.rate),
        exact_rate(wanted_rate),
    ))
}

fn estimate_text(time: SearchTime) -> String {
    let shortest = minutes(time.shortest_s);
    let longest = minutes(time.longest_s);
    if shortest == longest {
        return format!("the search needs about {longest}");
    }
    format!("the search needs about {shortest} to {longest}, depending on the capacity")
}

/// Returns a warning if the time limit could end the search before it has a confirmed answer.
fn time_warning(time: SearchTime, limit_s: f64) -> Option<String> {
    let verb = if limit_s < time.shortest_s { "is" } else { "may be" };
    (limit_s < time.longest_s)
        .then(|| format!("warning: --time-limit {verb} too short: {}", estimate_text(time)))
}

fn print_warnings(test: &Compiled, template: &TrialTemplate) {
    for warning in &test.warnings {
        say(&format!("{warning}\n"));
    }
    for threshold in &template.left_out {
        let label = threshold_label(threshold);
        say(&format!("warning: `{label}` asks for an amount of load, so the search leaves it out"));
    }
}
