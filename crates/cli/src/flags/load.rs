//! Flags that set the load of a test, and those that k6 has for its scripts.

use std::ffi::OsString;
use std::path::PathBuf;

use hyperscale_plan::ComparisonTerms;

use crate::flags::address::Against;
use crate::flags::adjust::AdjustArgs;
use crate::flags::given::GivenFlags;
use crate::flags::locust::{LocustfileArgs, LocustfileMode};
use crate::flags::observe::ObserveArgs;
use crate::flags::values;

/// The load of a test. For a file, these flags override its values.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct LoadArgs {
    /// Number of VUs (virtual users), or their maximum under a rate; also -u [default: 10, or as in the file]
    #[arg(long, short = 'c', short_alias = 'u', aliases = ["users", "connections", "concurrency"],
          value_name = "N", value_parser = clap::value_parser!(u32).range(1..), env = "HYPERSCALE_VUS")]
    pub(crate) vus: Option<u32>,
    /// Duration, such as 30s or 5m [default: 10s, or as in the file]
    #[arg(
        long,
        short = 'd',
        short_alias = 'z',
        alias = "run-time",
        value_name = "DURATION",
        value_parser = values::duration_text,
        env = "HYPERSCALE_DURATION"
    )]
    pub(crate) duration: Option<String>,
    /// Iterations started per second, regardless of response times, such as 500/s. Without a value,
    /// -q means --quiet, as in k6
    #[arg(long, short = 'q', short_alias = 'R', value_name = "RATE",
          value_parser = values::rate_text, env = "HYPERSCALE_RATE")]
    pub(crate) rate: Option<String>,
    /// Requests per second. For scripts, it is only a limit, as in k6.
    #[arg(long, hide = true, value_parser = values::rate_text)]
    pub(crate) rps: Option<String>,
    /// Run this many iterations, shared among all VUs, instead of running for a duration; also -i
    #[arg(long, short = 'n', short_alias = 'i', alias = "requests", value_name = "N",
          value_parser = clap::value_parser!(u64).range(1..), env = "HYPERSCALE_ITERATIONS")]
    pub(crate) iterations: Option<u64>,
    /// The spelling of `--iterations`, if it is one that counts requests in other tools.
    #[arg(skip)]
    pub(crate) iterations_alias: Option<&'static str>,
    /// Request method when you test a URL [default: GET, or POST with --body]
    #[arg(long, short = 'm', short_alias = 'X', value_name = "METHOD")]
    pub(crate) method: Option<String>,
    /// Request header, such as 'accept: text/html'; repeatable
    #[arg(long = "header", short = 'H', value_name = "NAME: VALUE")]
    pub(crate) headers: Vec<String>,
    /// Request body when you test a URL. Use @FILE to read the body from a file
    #[arg(long, short = 'b', alias = "data", value_name = "TEXT|@FILE")]
    pub(crate) body: Option<String>,
    /// Credentials for basic authentication when you test a URL. You can also put them in the URL
    #[arg(long, short = 'a', alias = "user", value_name = "USER:PASSWORD")]
    pub(crate) auth: Option<String>,
    /// Run one iteration of each workflow with one VU, and fail on any error. This replaces the
    /// load and the thresholds of the test
    #[arg(long)]
    pub(crate) smoke: bool,
    #[command(flatten)]
    pub(crate) adjust: AdjustArgs,
    /// Skip TLS certificate verification
    #[arg(long, short_alias = 'k', alias = "insecure-skip-tls-verify")]
    pub(crate) insecure: bool,
    /// Use this entry from the test file's `environments`, such as staging
    #[arg(long, value_name = "NAME")]
    pub(crate) environment: Option<String>,
    /// Override a value in the test, such as workflows.browse.load.vus=50; repeatable
    #[arg(long = "set", value_name = "PATH=VALUE")]
    pub(crate) sets: Vec<String>,
    /// Number of cores that send load [default: all local cores, or as many as the load needs on a
    /// cluster]
    #[arg(long, alias = "threads", value_name = "N", env = "HYPERSCALE_CORES")]
    pub(crate) cores: Option<u32>,
    /// Percentage of a workflow's planned load that may go unsent, for example as dropped
    /// iterations. Above this limit, the test is inconclusive and exits with 115 [default: 1%, or
    /// as in the file]
    #[arg(long, value_name = "SHARE", value_parser = values::percentage, env = "HYPERSCALE_MAX_MISSING")]
    pub(crate) max_missing: Option<f64>,
    /// Warm-up time to exclude from thresholds, baseline comparisons and the report's findings
    /// [default: none, or as in the file]
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    pub(crate) warmup: Option<std::time::Duration>,
    /// Send the same load to an old build at the same time, and exit with 99 if the new one is worse.
    /// A URL replaces the target of the test, and NAME=VALUE one of its variables; repeatable
    #[arg(long, value_name = "URL|NAME=VALUE", value_parser = Against::parse, conflicts_with = "smoke")]
    pub(crate) against: Vec<Against>,
    /// The flags for the comparison with that build.
    #[arg(skip)]
    pub(crate) comparison: ComparisonTerms,
    /// Environment variables for a YAML test, which override those of this process.
    #[arg(skip)]
    pub(crate) variables: Vec<(String, String)>,
    #[arg(skip)]
    pub(crate) purpose: hyperscale_loader::Purpose,
    #[command(flatten)]
    pub(crate) observe: ObserveArgs,
    #[command(flatten)]
    pub(crate) script: ScriptArgs,
    #[command(flatten)]
    pub(crate) locust: LocustfileArgs,
    /// All flags of the command, for the record of the run.
    #[arg(skip)]
    pub(crate) given: GivenFlags,
    /// The arguments and variables of a TestRun, which the other flags override.
    #[arg(skip)]
    pub(crate) runner: Option<super::runner::Runner>,

    #[arg(skip)]
    pub(crate) usage: LocustfileMode,
    #[arg(skip)]
    pub(crate) live_control: hyperscale_locust::LiveControl,
}

impl LoadArgs {
    /// Finds the spelling of `--iterations` in the command line, because clap does not report it.
    pub(crate) fn note_aliases(&mut self, line: &[OsString]) {
        let words = line.iter().filter_map(|word| word.to_str());
        self.iterations_alias = words.take_while(|word| *word != "--").find_map(|word| {
            ["--requests", "-n"].into_iter().find(|alias| word.starts_with(*alias))
        });
    }

    /// The values of `--set`, and the one that `--bandwidth` stands for.
    pub(crate) fn overrides(&self) -> Vec<String> {
        let bandwidth = self.adjust.bandwidth.as_ref().map(|flag| flag.to_override());
        self.sets.iter().cloned().chain(bandwidth).collect()
    }

    /// The thresholds of `--threshold`, and the one that gives a smoke run its verdict.
    pub(crate) fn added_thresholds(&self) -> Vec<String> {
        let mut thresholds = self.adjust.thresholds.clone();
        if self.smoke && !self.script.no_thresholds {
            thresholds.push("failed.count == 0".to_owned());
        }
        thresholds
    }

    /// The value of `--rps` or `--rate`. They differ unless an iteration is one request.
    pub(crate) const fn rate(&self) -> Option<&String> {
        match &self.rps {
            Some(rps) => Some(rps),
            None => self.rate.as_ref(),
        }
    }
}

/// Heading of the flags for k6 scripts. It is set on each flag, because a struct's heading would
/// also apply to the flags after that struct.
const SCRIPTS: &str = "k6 scripts";

/// Flags that k6 has for its scripts.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ScriptArgs {
    /// Add a ramp stage. For example, 30s:20 ramps to 20 VUs over 30 seconds; repeatable
    #[arg(long = "stage", short = 's', value_name = "DURATION:VUS")]
    pub(crate) stages: Vec<String>,
    /// Add a tag to all metrics, such as team=shop; repeatable
    #[arg(long = "tag", value_name = "NAME=VALUE")]
    pub(crate) tags: Vec<String>,
    /// Ignore the thresholds of the test
    #[arg(long)]
    pub(crate) no_thresholds: bool,
    /// Environment variable for the test, such as BASE_URL=http://localhost. A script reads it from
    /// __ENV; repeatable
    #[arg(long = "env", short = 'e', value_name = "NAME=VALUE")]
    pub(crate) env: Vec<String>,
    #[command(flatten)]
    pub(crate) behavior: BehaviorArgs,
    /// Do not call setup()
    #[arg(long, help_heading = SCRIPTS)]
    pub(crate) no_setup: bool,
    /// Do not call teardown()
    #[arg(long, help_heading = SCRIPTS)]
    pub(crate) no_teardown: bool,
    /// Also print k6's summary: compact, full or disabled [default: K6_SUMMARY_MODE]
    #[arg(long, help_heading = SCRIPTS, value_name = "MODE", hide_possible_values = true,
          value_parser = ["compact", "full", "legacy", "disabled"])]
    pub(crate) summary_mode: Option<String>,
    /// Do not show k6's summary
    #[arg(long, help_heading = SCRIPTS)]
    pub(crate) no_summary: bool,
    /// Write k6's summary as JSON [default: K6_SUMMARY_EXPORT]
    #[arg(long, help_heading = SCRIPTS, value_name = "PATH")]
    pub(crate) summary_export: Option<String>,
    /// Statistics to show for trend metrics in the summary, such as 'avg,p(99)'
    #[arg(long = "summary-trend-stats", help_heading = SCRIPTS, value_name = "LIST")]
    pub(crate) trend_stats: Option<String>,
    /// Time unit for the summary: s, ms or us
    #[arg(long = "summary-time-unit", help_heading = SCRIPTS, value_name = "UNIT",
          hide_possible_values = true, value_parser = ["s", "ms", "us"])]
    pub(crate) time_unit: Option<String>,
    /// Secrets for k6/secrets: mock=NAME=VALUE,… or file=PATH
    #[arg(long = "secret-source", help_heading = SCRIPTS, value_name = "SOURCE")]
    pub(crate) secret_sources: Vec<String>,
    /// Write the script's console output to this file.
    #[arg(long, hide = true)]
    pub(crate) console_output: Option<String>,
    /// JSON file with options. The script's own options take precedence.
    #[arg(long, hide = true)]
    pub(crate) k6_config: Option<PathBuf>,
    /// Switches of k6 that were given as `--NAME=false`.
    #[arg(long, hide = true)]
    pub(crate) k6_off: Vec<String>,
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true,
          default_missing_value = "true")]
    pub(crate) include_system_env_vars: Option<bool>,
    #[command(flatten)]
    pub(crate) options: ScriptOptionArgs,
}

/// How a script runs.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct BehaviorArgs {
    /// Behave like k6 wherever Hyperscale normally differs from k6
    #[arg(long, help_heading = SCRIPTS)]
    pub(crate) like_k6: bool,
    /// Let results and logs show the value of this variable, constant, or header; repeatable
    #[arg(long, value_name = "NAME")]
    pub(crate) not_secret: Vec<String>,
    /// Set by a command whose VUs run in its own process.
    #[arg(skip)]
    pub(crate) is_local: bool,
}

/// Options of scripts that k6 also takes as flags.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ScriptOptionArgs {
    /// Value of the User-Agent header
    #[arg(long, value_name = "TEXT")]
    pub(crate) user_agent: Option<String>,
    /// Maximum number of redirects to follow for each request
    #[arg(long, value_name = "N")]
    pub(crate) max_redirects: Option<u32>,
    #[arg(long, hide = true)]
    pub(crate) block_hostnames: Vec<String>,
    #[arg(long, hide = true)]
    pub(crate) blacklist_ip: Vec<String>,
    #[arg(long, hide = true)]
    pub(crate) batch: Option<u32>,
    #[arg(long, hide = true)]
    pub(crate) batch_per_host: Option<u32>,
    #[arg(long, hide = true)]
    pub(crate) min_iteration_duration: Option<String>,
    #[arg(long, hide = true)]
    pub(crate) throw: bool,
    /// Open a new connection for each request
    #[arg(long)]
    pub(crate) no_connection_reuse: bool,
    #[arg(long, hide = true)]
    pub(crate) discard_response_bodies: bool,
    #[arg(long, hide = true)]
    pub(crate) no_vu_connection_reuse: bool,
    #[arg(long, hide = true, value_delimiter = ',')]
    pub(crate) system_tags: Vec<String>,
    /// Such as `ttl=5m,select=random,policy=preferIPv4`.
    #[arg(long, hide = true)]
    pub(crate) dns: Option<String>,
    /// Nothing is reported anyway.
    #[arg(long, hide = true)]
    pub(crate) no_usage_report: bool,
}

impl ScriptOptionArgs {
    /// The options that are set, by their names in scripts.
    pub(crate) fn to_script_options(&self) -> serde_json::Map<String, serde_json::Value> {
        let options = serde_json::json!({
            "userAgent": self.user_agent,
            "maxRedirects": self.max_redirects,
            "blockHostnames": (!self.block_hostnames.is_empty()).then_some(&self.block_hostnames),
            "blacklistIPs": (!self.blacklist_ip.is_empty()).then_some(&self.blacklist_ip),
            "batch": self.batch,
            "batchPerHost": self.batch_per_host,
            "minIterationDuration": self.min_iteration_duration,
            "throw": self.throw.then_some(true),
            "noConnectionReuse": self.no_connection_reuse.then_some(true),
            "discardResponseBodies": self.discard_response_bodies.then_some(true),
            "noVUConnectionReuse": self.no_vu_connection_reuse.then_some(true),
            "systemTags": (!self.system_tags.is_empty()).then_some(&self.system_tags),
        });

        let entries = options.as_object().into_iter().flatten();
        entries
            .filter(|(_, value)| !value.is_null())
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect()
    }
}
