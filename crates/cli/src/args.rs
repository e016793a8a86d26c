//! Flags of all commands.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::FalseyValueParser;
use clap::{Parser, Subcommand};
use hyperscale_model::NodeId;
use hyperscale_node::{OtlpEndpoint, PluginRule, TargetRule};
use hyperscale_report::{RunOutcome, Tolerance};

use crate::console::Display;
use crate::terminal;

/// The exit codes as the help shows them; `docs/exit-codes.md` says more.
pub(crate) const EXIT_CODES: &str = "Exit codes:
    0  success
   99  a threshold failed, no request succeeded, or something got worse (--baseline)
  100  setup() of a script took too long
  101  teardown() of a script took too long
  102  the job exceeded its deadline
  104  the test, a flag or a setting is invalid
  105  the job was cancelled, or watching it was interrupted
  106  cannot listen on an address
  107  a script failed to load, or its setup() or teardown() threw
  108  the test stopped itself
  110  a script marked the test as failed
  111  the job failed
  112  the gate is unreachable or refused the request
  113  cannot read or write a file
  114  the target does not respond
  115  inconclusive: the test did not take place as written, or could not be compared
  120  internal error: please report it";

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

/// Heading of the flags that every command has.
const GLOBAL: &str = "Global options";

/// Flags for the log.
#[derive(Debug, clap::Args)]
pub(crate) struct LogArgs {
    /// Log level on standard error: error, warn, info, debug, trace, or filters by module
    #[arg(long, global = true, help_heading = GLOBAL, env = "HYPERSCALE_LOG", default_value = "warn")]
    pub(crate) log: String,
    /// Log format: text or json
    #[arg(long, global = true, help_heading = GLOBAL, env = "HYPERSCALE_LOG_FORMAT", default_value = "text",
          value_parser = ["text", "json"])]
    pub(crate) log_format: String,
}

/// Flags for the configuration.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArgs {
    /// TOML configuration file; overridden by environment variables and flags
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "FILE", env = "HYPERSCALE_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Print the effective settings and where each comes from, then exit
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub(crate) print_config: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a test on this machine
    Run(Box<RunArgs>),
    /// Run a demo test against a built-in shop
    Demo(DemoArgs),
    /// Start a fast HTTP server to test against; it counts its requests
    Target(TargetArgs),
    /// Start a gate, a manager and a worker in one process
    Serve(Box<ServeArgs>),
    /// Start a gate: it accepts jobs and distributes them to datacenters
    Gate(Box<NodeArgs>),
    /// Start a manager: it assigns the work of a datacenter to workers
    Manager(Box<NodeArgs>),
    /// Start a worker: it sends the load
    Worker(Box<NodeArgs>),
    /// Create the certificates for a cluster
    #[command(subcommand)]
    Cert(CertCommand),
    /// Submit a test to a gate
    Submit(Box<SubmitArgs>),
    /// List the jobs of a gate
    Jobs(JobsArgs),
    /// Show the status of a job
    Status(JobArgs),
    /// Watch a job as it runs; Ctrl-C stops watching, not the job
    #[command(after_help = "Examples:
  hyperscale watch job_01m8a17v99eebbzvsdzyjrxshv
  hyperscale watch job_01m8a17v99eebbzvsdzyjrxshv --out html=report.html")]
    Watch(WatchArgs),
    /// Cancel a job, or one of its workflows
    Cancel(CancelArgs),
    /// List the tests that ran on this machine, kept for 30 days and up to 10 GiB
    History(HistoryArgs),
    /// Show the results of a finished job, on this machine or on a gate
    #[command(after_help = "Examples:
  hyperscale results job_01m8a17v99eebbzvsdzyjrxshv
  hyperscale results job_01m8a17v99eebbzvsdzyjrxshv --out html=report.html --out junit=report.xml")]
    Results(WatchArgs),
    /// Compare two runs: changes beyond normal run-to-run variation
    Compare(CompareArgs),
    /// Choose the run with which later runs of its test are compared
    Baseline(BaselineArgs),
    /// Check test files without running them
    Validate(ValidateArgs),
    /// List the nodes of a cluster
    #[command(after_help = "Examples:
  hyperscale nodes --gate 10.0.0.5:7780
  hyperscale nodes --output json")]
    Nodes(ListArgs),
    /// Show and change the state of a cluster: gates, datacenters, job owners
    #[command(
        subcommand,
        after_help = "Examples:
  hyperscale cluster status --gate 10.0.0.5:7780,10.0.1.5:7780
  hyperscale cluster status --output json"
    )]
    Cluster(ClusterCommand),
    /// Print the reference of test files, or one topic
    Reference(ReferenceArgs),
    /// Print the JSON Schema of test files
    #[command(after_help = "Examples:
  hyperscale schema > hyperscale.schema.json")]
    Schema,
    /// Create a test file from a template
    New(NewArgs),
    /// Show what a test would do, without running it
    Plan(Box<PlanArgs>),
    /// Send one request and show its response and timings
    Ping(PingArgs),
    /// Start a whole cluster on this machine and inject faults
    Playground(Box<PlaygroundArgs>),
    /// Generate shell completions
    Completions(CompletionsArgs),
}

/// Flags of `run`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale run http://127.0.0.1:8080 --vus 50 --duration 30s
  hyperscale run http://127.0.0.1:8080 --rate 500/s --duration 1m --out html=report.html
  hyperscale run test.yaml --vus 5 --duration 10s
  hyperscale run test.yaml --debug
  hyperscale run test.yaml --baseline=main.json --tolerance 10%
  hyperscale run test.yaml --set workflows.browse.load.max_vus=50")]
pub(crate) struct RunArgs {
    /// Test file (`-` for standard input), or URL to send requests to
    #[arg(value_name = "FILE|URL")]
    pub(crate) source: String,
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    /// Run each workflow once and show every request, response, check and variable
    #[arg(long, alias = "http-debug")]
    pub(crate) debug: bool,
    /// With --debug, show only this step
    #[arg(long, value_name = "NAME", requires = "debug")]
    pub(crate) step: Option<String>,
    /// Start even if the target does not respond
    #[arg(long)]
    pub(crate) force: bool,
    /// Show the test in the browser as it runs, and afterwards until Ctrl-C
    #[arg(long, conflicts_with = "debug")]
    pub(crate) open: bool,
    #[command(flatten)]
    pub(crate) outputs: OutputArgs,
}

/// The load of a test. For a file, these flags override its values.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct LoadArgs {
    /// Number of VUs (virtual users) [default: 10, or as in the file]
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
        value_parser = duration_text,
        env = "HYPERSCALE_DURATION"
    )]
    pub(crate) duration: Option<String>,
    /// Iterations started per second, regardless of response times, such as 500/s
    #[arg(long, short = 'q', short_alias = 'R', value_name = "RATE",
          value_parser = rate_text, env = "HYPERSCALE_RATE")]
    pub(crate) rate: Option<String>,
    /// The same as `rate`, but for scripts a limit for all requests, as in k6.
    #[arg(long, hide = true, value_parser = rate_text)]
    pub(crate) rps: Option<String>,
    /// Total number of iterations, instead of a duration
    #[arg(long, short = 'n', short_alias = 'i', alias = "requests", value_name = "N",
          value_parser = clap::value_parser!(u64).range(1..), env = "HYPERSCALE_ITERATIONS")]
    pub(crate) iterations: Option<u64>,
    /// Request method, for a URL [default: GET, or POST with --body]
    #[arg(long, short = 'm', short_alias = 'X', value_name = "METHOD")]
    pub(crate) method: Option<String>,
    /// Request header, such as 'accept: text/html'; repeatable
    #[arg(long = "header", short = 'H', value_name = "NAME: VALUE")]
    pub(crate) headers: Vec<String>,
    /// Request body, or @FILE to read it from, for a URL
    #[arg(long, short = 'b', alias = "data", value_name = "TEXT|@FILE")]
    pub(crate) body: Option<String>,
    /// Skip TLS certificate verification
    #[arg(long, short_alias = 'k', alias = "insecure-skip-tls-verify")]
    pub(crate) insecure: bool,
    /// Override a value in the test, such as workflows.browse.load.vus=50; repeatable
    #[arg(long = "set", value_name = "PATH=VALUE")]
    pub(crate) sets: Vec<String>,
    /// Number of cores that send load [default: all]
    #[arg(long, alias = "threads", value_name = "N", env = "HYPERSCALE_CORES")]
    pub(crate) cores: Option<u32>,
    /// Share of a workflow's planned load that may be missing before the verdict is inconclusive
    /// (exit code 115) [default: 10%, or as in the file]
    #[arg(long, value_name = "SHARE", value_parser = share, env = "HYPERSCALE_MAX_MISSING")]
    pub(crate) max_missing: Option<f64>,
    #[command(flatten)]
    pub(crate) script: ScriptArgs,
}

impl LoadArgs {
    /// Iterations started per second, for tests that are no scripts.
    pub(crate) const fn rate(&self) -> Option<&String> {
        match &self.rps {
            Some(rps) => Some(rps),
            None => self.rate.as_ref(),
        }
    }
}

/// Heading of the flags that only k6 scripts take. It stands at each: that of a struct goes on to the flags after it.
const SCRIPTS: &str = "k6 scripts";

/// Flags that k6 has for its scripts.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ScriptArgs {
    /// Stage of a ramp, such as 30s:20; repeatable
    #[arg(long = "stage", short = 's', value_name = "DURATION:VUS")]
    pub(crate) stages: Vec<String>,
    /// Tag of all metrics, such as team=shop; repeatable
    #[arg(long = "tag", value_name = "NAME=VALUE")]
    pub(crate) tags: Vec<String>,
    /// Ignore the thresholds
    #[arg(long)]
    pub(crate) no_thresholds: bool,
    /// Variable for __ENV, such as BASE_URL=http://localhost; repeatable
    #[arg(long = "env", short = 'e', help_heading = SCRIPTS, value_name = "NAME=VALUE")]
    pub(crate) env: Vec<String>,
    /// Do not call setup()
    #[arg(long, help_heading = SCRIPTS)]
    pub(crate) no_setup: bool,
    /// Do not call teardown()
    #[arg(long, help_heading = SCRIPTS)]
    pub(crate) no_teardown: bool,
    /// What k6's summary shows: compact, full or disabled [default: K6_SUMMARY_MODE, or compact]
    #[arg(long, help_heading = SCRIPTS, value_name = "MODE", hide_possible_values = true,
          value_parser = ["compact", "full", "legacy", "disabled"])]
    pub(crate) summary_mode: Option<String>,
    /// Do not show k6's summary
    #[arg(long, help_heading = SCRIPTS)]
    pub(crate) no_summary: bool,
    /// Write k6's summary as JSON [default: K6_SUMMARY_EXPORT]
    #[arg(long, help_heading = SCRIPTS, value_name = "PATH")]
    pub(crate) summary_export: Option<String>,
    /// Values of distributions in the summary, such as 'avg,p(99)'
    #[arg(long = "summary-trend-stats", help_heading = SCRIPTS, value_name = "LIST")]
    pub(crate) trend_stats: Option<String>,
    /// Unit of times in the summary: s, ms or us
    #[arg(long = "summary-time-unit", help_heading = SCRIPTS, value_name = "UNIT",
          hide_possible_values = true, value_parser = ["s", "ms", "us"])]
    pub(crate) time_unit: Option<String>,
    /// Secrets for k6/secrets: mock=NAME=VALUE,… or file=PATH
    #[arg(long = "secret-source", help_heading = SCRIPTS, value_name = "SOURCE")]
    pub(crate) secret_sources: Vec<String>,
    /// File for what the script logs.
    #[arg(long, hide = true)]
    pub(crate) console_output: Option<String>,
    /// JSON file with options, which those of the script replace.
    #[arg(long, hide = true)]
    pub(crate) k6_config: Option<PathBuf>,
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true,
          default_missing_value = "true")]
    pub(crate) include_system_env_vars: Option<bool>,
    #[command(flatten)]
    pub(crate) options: ScriptOptionArgs,
}

/// Options of scripts that k6 also takes as flags.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ScriptOptionArgs {
    #[arg(long, hide = true)]
    pub(crate) user_agent: Option<String>,
    #[arg(long, hide = true)]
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
    #[arg(long, hide = true)]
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
    /// Those that are given, by the names that scripts have for them.
    pub(crate) fn given(&self) -> serde_json::Map<String, serde_json::Value> {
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
        let all = options.as_object().into_iter().flatten();
        all.filter(|(_, value)| !value.is_null()).map(|(n, v)| (n.clone(), v.clone())).collect()
    }
}

/// Flags for results.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct OutputArgs {
    /// Write results to a file: html=PATH, json=PATH, csv=PATH or junit=PATH, `-` for standard output; or send figures
    /// as the test runs, such as influxdb=http://HOST:8086/write?db=load; repeatable
    #[arg(long = "out", short = 'o', value_name = "KIND=PATH")]
    pub(crate) outs: Vec<String>,
    /// Compare the result with the baseline of this test, or with a file that --out json wrote; end with exit code
    /// 99 if something got worse. With a file, end with 115 if the comparison cannot tell
    #[arg(long, value_name = "FILE", num_args = 0..=1, require_equals = true)]
    baseline: Option<Option<PathBuf>>,
    /// Share by which a latency may grow, such as 10%; implies --baseline, and exit code 115 if the comparison
    /// cannot tell [default: 5% to 10%, depending on the noise]
    #[arg(long, value_name = "SHARE")]
    pub(crate) tolerance: Option<Tolerance>,
    /// Show only the summary
    #[arg(long, alias = "no-tui", env = "HYPERSCALE_QUIET", value_parser = FalseyValueParser::new())]
    pub(crate) quiet: bool,
    /// Disable colors, as NO_COLOR does
    #[arg(long, env = "HYPERSCALE_NO_COLOR", value_parser = FalseyValueParser::new())]
    pub(crate) no_color: bool,
}

impl OutputArgs {
    /// Whether the result is compared with a baseline.
    pub(crate) const fn compares(&self) -> bool {
        self.baseline.is_some() || self.tolerance.is_some()
    }

    pub(crate) fn baseline_file(&self) -> Option<&Path> {
        self.baseline.as_ref()?.as_deref()
    }

    /// How a job is shown as it runs.
    pub(crate) fn display(&self) -> Display {
        if self.quiet {
            Display::Quiet
        } else if terminal::is_there() {
            Display::Screen { has_colors: !self.is_colorless() }
        } else {
            Display::Lines
        }
    }

    /// Whether colors are unwanted, by <https://no-color.org>.
    pub(crate) fn is_colorless(&self) -> bool {
        self.no_color || std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
    }
}

/// Flags of `demo`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale demo
  hyperscale demo --duration 5s --out html=demo.html
  hyperscale demo --print > shop.yaml")]
pub(crate) struct DemoArgs {
    /// Duration of the test
    #[arg(long, short = 'd', value_name = "DURATION", default_value = "20s", value_parser = duration_text)]
    pub(crate) duration: String,
    /// Print the demo's test file instead of running it
    #[arg(long, conflicts_with_all = ["duration", "outs", "baseline", "tolerance"])]
    pub(crate) print: bool,
    #[command(flatten)]
    pub(crate) outputs: OutputArgs,
}

/// Flags of `target`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale target
  hyperscale target --listen 127.0.0.1:8443 --tls --tls-ca ca.pem")]
pub(crate) struct TargetArgs {
    /// Address to listen on
    #[arg(long, alias = "port", value_name = "ADDRESS", default_value = "127.0.0.1:8080",
          value_parser = local_address, env = "HYPERSCALE_TARGET_LISTEN")]
    pub(crate) listen: SocketAddr,
    /// Serve HTTPS with a new self-signed certificate
    #[arg(long)]
    pub(crate) tls: bool,
    /// Write the certificate to this file, for clients to trust
    #[arg(long, value_name = "PATH", requires = "tls")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Answer unknown paths with JSON instead of 404
    #[arg(long)]
    pub(crate) any_path: bool,
    /// Number of server threads [default: one per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,
}

/// Flags of `validate`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale validate test.yaml
  hyperscale validate test.yaml --set workflows.browse.load.vus=50")]
pub(crate) struct ValidateArgs {
    /// Test files; `-` for standard input
    #[arg(value_name = "FILE", required = true)]
    pub(crate) files: Vec<String>,
    /// Override a value in the test; repeatable
    #[arg(long = "set", value_name = "PATH=VALUE")]
    pub(crate) sets: Vec<String>,
}

/// Flags of `serve`.
#[derive(Debug, clap::Args)]
#[command(after_help = NODE_EXAMPLES)]
pub(crate) struct ServeArgs {
    /// Roles of this process: gate, manager, worker [default: all]
    #[arg(long, value_name = "ROLES", value_delimiter = ',', env = "HYPERSCALE_ROLES",
          value_parser = ["gate", "manager", "worker"])]
    pub(crate) roles: Vec<String>,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
}

const NODE_EXAMPLES: &str = "Examples:
  hyperscale serve --listen 0.0.0.0:7700 --api 127.0.0.1:7780 --data-dir /var/lib/hyperscale
  hyperscale worker --join 10.0.0.5:7700 --certs /etc/hyperscale/certs
  hyperscale serve --config hyperscale.toml --print-config";

/// Flags of `serve`, `gate`, `manager` and `worker`.
#[derive(Debug, clap::Args)]
#[command(after_help = NODE_EXAMPLES)]
pub(crate) struct NodeArgs {
    /// Name of this node, shown instead of its ID [default: host name]
    #[arg(long, value_name = "NAME", env = "HYPERSCALE_NAME")]
    pub(crate) name: Option<String>,
    /// Address to listen on for other nodes; workers receive only gossip there
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_LISTEN")]
    pub(crate) listen: Option<SocketAddr>,
    /// Address at which other nodes reach this one, if it differs from the one to listen on
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_ADVERTISE")]
    pub(crate) advertise: Option<SocketAddr>,
    /// Managers to connect to, as HOST:PORT (all addresses of the name) or @FILE with one per line,
    /// which is watched for changes; repeatable
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_JOIN", value_delimiter = ',')]
    pub(crate) join: Vec<String>,
    /// The other gates of the cluster, 2 or 4; repeatable
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_GATES", value_delimiter = ',')]
    pub(crate) gates: Vec<String>,
    /// The other managers of the datacenter, 2 or 4; repeatable
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_PEERS", value_delimiter = ',')]
    pub(crate) peers: Vec<String>,
    /// Address for the HTTP API [default: 127.0.0.1:7780 for a gate]
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_API")]
    pub(crate) api: Option<SocketAddr>,
    /// Address for Prometheus metrics, for a node without a gate; a gate serves them at /metrics of its
    /// API
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_METRICS")]
    pub(crate) metrics: Option<SocketAddr>,
    /// OpenTelemetry collector for traces of jobs (OTLP over HTTP), such as http://localhost:4318
    #[arg(long, value_name = "URL", env = "HYPERSCALE_OTLP_ENDPOINT")]
    pub(crate) otlp_endpoint: Option<OtlpEndpoint>,
    /// Send the figures of all jobs as they run, if this is a gate, such as influxdb=http://HOST:8086/write?db=load;
    /// repeatable
    #[arg(
        long = "out",
        value_name = "KIND=ADDRESS",
        env = "HYPERSCALE_OUT",
        value_delimiter = ','
    )]
    pub(crate) out: Vec<String>,
    /// API token, as NAME:ROLE:TOKEN with the roles view, run and admin; repeatable. Prefer the
    /// environment variable or a file: other users of the machine can see flags
    #[arg(
        long = "token",
        value_name = "NAME:ROLE:TOKEN",
        env = "HYPERSCALE_TOKENS",
        value_delimiter = ',',
        hide_env_values = true
    )]
    pub(crate) tokens: Vec<String>,
    /// Directory with ca.pem, node.pem and node.key [default: temporary certificates for development]
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_CERTS")]
    pub(crate) certs: Option<PathBuf>,
    /// Directory for persistent data [default: none, everything is lost at exit]
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Retention time of results in a gate's data directory, or `forever`
    #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = retention,
          env = "HYPERSCALE_HISTORY")]
    pub(crate) history: Duration,
    /// Disk space for these results, in MiB; the oldest are removed first
    #[arg(long, value_name = "MIB", default_value_t = 10_240, env = "HYPERSCALE_HISTORY_MIB")]
    pub(crate) history_mib: u32,
    /// Name of the cluster
    #[arg(long, default_value = "hyperscale", env = "HYPERSCALE_CLUSTER")]
    pub(crate) cluster: String,
    /// Environment within the cluster; nodes of different environments refuse each other
    #[arg(long, default_value = "default", env = "HYPERSCALE_ENVIRONMENT")]
    pub(crate) environment: String,
    /// Datacenter of this node
    #[arg(long, default_value = "local", env = "HYPERSCALE_DATACENTER")]
    pub(crate) datacenter: String,
    /// Number of cores for load on a worker [default: all]
    #[arg(long, value_name = "N", env = "HYPERSCALE_CORES")]
    pub(crate) cores: Option<u32>,
    /// Maximum memory of a worker, such as 2GiB: it refuses new work at 85 % and stops its largest work
    /// at 95 % [default: the limit of the container, or all]
    #[arg(long, value_name = "SIZE", value_parser = size, env = "HYPERSCALE_MEMORY")]
    pub(crate) memory: Option<u64>,
    /// Targets that a worker may connect to: names, IP addresses or networks, with or without a port,
    /// such as *.example.com or 10.0.0.0/8:443; repeatable [default: all except link-local addresses and
    /// the cluster itself]
    #[arg(long, value_name = "TARGET", env = "HYPERSCALE_ALLOW_TARGET", value_delimiter = ',')]
    pub(crate) allow_target: Vec<TargetRule>,
    /// Targets that a worker must not connect to; repeatable
    #[arg(long, value_name = "TARGET", env = "HYPERSCALE_DENY_TARGET", value_delimiter = ',')]
    pub(crate) deny_target: Vec<TargetRule>,
    /// Plug-ins that a worker may run: the SHA-256 of each of their files, or `all`; repeatable [default:
    /// none]
    #[arg(long, value_name = "SHA256", env = "HYPERSCALE_ALLOW_PLUGIN", value_delimiter = ',')]
    pub(crate) allow_plugin: Vec<PluginRule>,
    #[command(flatten)]
    pub(crate) timers: TimerArgs,
    #[command(flatten)]
    pub(crate) limits: LimitArgs,
    #[command(flatten)]
    pub(crate) quota: QuotaArgs,
}

/// Timeouts and intervals of a node, which are checked together at start.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Timeouts and intervals")]
pub(crate) struct TimerArgs {
    /// Length of a statistics window
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration,
          env = "HYPERSCALE_WINDOW")]
    pub(crate) window: Duration,
    /// Maximum time that a worker sends load without contact to its leader
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration,
          env = "HYPERSCALE_EXECUTION_LEASE")]
    pub(crate) execution_lease: Duration,
    /// Interval at which a worker renews that lease
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration,
          env = "HYPERSCALE_RENEWAL")]
    pub(crate) renewal: Duration,
    /// Maximum time that a leader acts without contact to a majority
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration,
          env = "HYPERSCALE_LEADER_LEASE")]
    pub(crate) leader_lease: Duration,
    /// Minimum election timeout, more than twice the round-trip time; the maximum is twice as long
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration,
          env = "HYPERSCALE_ELECTION")]
    pub(crate) election: Duration,
    /// Retention time of finished jobs in memory, or `forever`
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = retention,
          env = "HYPERSCALE_RETENTION")]
    pub(crate) retention: Duration,
    /// Maximum time for a worker to drain; without a free core elsewhere, its load moves after three quarters of it
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration,
          env = "HYPERSCALE_DRAIN")]
    pub(crate) drain: Duration,
    /// Maximum time for a job's load to stop, regardless of its test
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration,
          env = "HYPERSCALE_STOP_LIMIT")]
    pub(crate) stop_limit: Duration,
    /// Time without a heartbeat after which a load thread counts as hung: its load ends, and its core is
    /// no longer used
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration,
          env = "HYPERSCALE_CORE_SILENCE")]
    pub(crate) core_silence: Duration,
    /// Time after which a missing gate or manager loses its vote to a spare [default: never for gates]
    #[arg(long, value_name = "DURATION", value_parser = duration, env = "HYPERSCALE_REAP_VOTERS_AFTER")]
    pub(crate) reap_voters_after: Option<Duration>,
}

/// Quotas for jobs.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Job limits per client")]
pub(crate) struct QuotaArgs {
    /// Maximum number of VUs of a job [default: no limit]
    #[arg(long, value_name = "N", env = "HYPERSCALE_MAX_VUS")]
    pub(crate) max_vus: Option<u64>,
    /// Maximum arrival rate of a job, in iterations per second [default: no limit]
    #[arg(long, value_name = "N", env = "HYPERSCALE_MAX_RATE")]
    pub(crate) max_rate: Option<f64>,
    /// Maximum duration of a job's load [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = duration, env = "HYPERSCALE_MAX_DURATION")]
    pub(crate) max_duration: Option<Duration>,
    /// Maximum number of running jobs [default: no limit]
    #[arg(long, value_name = "N", env = "HYPERSCALE_MAX_JOBS")]
    pub(crate) max_jobs: Option<usize>,
    /// Maximum size of the data submitted within 10 minutes, in MiB
    #[arg(long, value_name = "MIB", default_value_t = 2_048, env = "HYPERSCALE_MAX_DATA")]
    pub(crate) max_data: u64,
}

/// Rate limits of the API.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "API limits")]
pub(crate) struct LimitArgs {
    /// Sustained requests per second, per client and operation
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..),
          env = "HYPERSCALE_API_RATE")]
    pub(crate) api_rate: u32,
    /// Maximum burst of requests, per client and operation
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..),
          env = "HYPERSCALE_API_BURST")]
    pub(crate) api_burst: u32,
    /// Maximum number of client connections
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..),
          env = "HYPERSCALE_API_CONNECTIONS")]
    pub(crate) api_connections: u32,
}

/// An address; a port alone is one of this machine.
fn local_address(text: &str) -> Result<SocketAddr, String> {
    match text.trim_start_matches(':').parse::<u16>() {
        Ok(port) => Ok(SocketAddr::from(([127, 0, 0, 1], port))),
        Err(_) => text.parse().map_err(|_error| "expected an address such as 0.0.0.0:8080".into()),
    }
}

/// A duration for a test file, checked; a number alone is seconds.
fn duration_text(text: &str) -> Result<String, String> {
    if text.starts_with(['{', '[', '@']) || text.contains('=') {
        return Err("unlike in curl, -d is the duration; use --body for a body".to_owned());
    }
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let text = if is_number { format!("{text}s") } else { text.to_owned() };
    duration(&text).map(|_checked| text)
}

/// A rate for a test file; a number alone is per second.
pub(crate) fn rate_text(text: &str) -> Result<String, String> {
    let number = text.split('/').next().unwrap_or_default();
    match number.parse::<f64>() {
        Ok(rate) if rate > 0.0 && text.contains('/') => Ok(text.to_owned()),
        Ok(rate) if rate > 0.0 => Ok(format!("{text}/s")),
        _ => Err("expected a rate such as 500/s".to_owned()),
    }
}

/// A percentage, as a share from 0 to 1. The sign is required, because `1` could mean either.
fn share(text: &str) -> Result<f64, String> {
    let number = text.trim().strip_suffix('%').or((text == "0").then_some(text));
    match number.map(|number| number.trim_end().parse::<f64>()) {
        Some(Ok(percent)) if (0.0..=100.0).contains(&percent) => Ok(percent / 100.0),
        _ => Err("expected a percentage from 0% to 100%, such as 10%".to_owned()),
    }
}

/// A duration as test files have them.
fn duration(text: &str) -> Result<Duration, String> {
    hyperscale_plan::parse_duration(text).map_err(|error| match error.hint() {
        Some(hint) => format!("{error}; {hint}"),
        None => error.to_string(),
    })
}

/// Durations end at a year, which is too short for an archive.
fn retention(text: &str) -> Result<Duration, String> {
    const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);
    if text == "forever" { Ok(CENTURY) } else { duration(text) }
}

/// A size as test files have them.
fn size(text: &str) -> Result<u64, String> {
    hyperscale_plan::parse_size(text).map_err(|error| match error.hint() {
        Some(hint) => format!("{error}; {hint}"),
        None => error.to_string(),
    })
}

/// What `cert` makes.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  hyperscale cert init --out ca --cluster blue
  hyperscale cert node --ca ca --out eu-1 --roles manager,worker --datacenter eu --cluster blue
  hyperscale cert revoke --ca ca eu-1/node.pem")]
pub(crate) enum CertCommand {
    /// Create the certificate authority of a cluster
    Init {
        /// Directory to write to
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Name of the cluster
        #[arg(long, default_value = "hyperscale", env = "HYPERSCALE_CLUSTER")]
        cluster: String,
    },
    /// Create a certificate for a node
    Node {
        /// Directory of the certificate authority
        #[arg(long, value_name = "DIR")]
        ca: PathBuf,
        /// Directory to write to
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Roles that the node may have: gate, manager, worker
        #[arg(long, value_name = "ROLES", value_delimiter = ',', required = true,
              value_parser = ["gate", "manager", "worker"])]
        roles: Vec<String>,
        /// Datacenter of the node
        #[arg(long, default_value = "local", env = "HYPERSCALE_DATACENTER")]
        datacenter: String,
        /// Name of the cluster
        #[arg(long, default_value = "hyperscale", env = "HYPERSCALE_CLUSTER")]
        cluster: String,
        /// Validity in days
        #[arg(long, default_value_t = 3650, value_parser = clap::value_parser!(u32).range(..=36500))]
        days: u32,
    },
    /// Revoke a node's certificate: add it to the file `revoked` of the authority
    Revoke {
        /// Directory of the certificate authority
        #[arg(long, value_name = "DIR")]
        ca: PathBuf,
        /// The certificate: `node.pem` of a node
        #[arg(value_name = "FILE")]
        certificate: PathBuf,
    },
}

/// Flags for the gate to talk to.
#[derive(Debug, clap::Args)]
pub(crate) struct GateArgs {
    /// API address of a gate, or `https://HOST` of a TLS proxy in front of it; with several gates of a cluster, any
    /// that responds is used; repeatable [default: 127.0.0.1:7780]
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_GATE", value_delimiter = ',')]
    pub(crate) gate: Vec<String>,
    /// API token. Prefer the environment variable: other users of the machine can see flags
    #[arg(long, value_name = "TOKEN", env = "HYPERSCALE_TOKEN", hide_env_values = true)]
    pub(crate) api_token: Option<String>,
}

/// Flags of `submit`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale submit test.yaml --watch
  hyperscale submit test.yaml --gate 10.0.0.5:7780 --vus 200 --duration 5m")]
pub(crate) struct SubmitArgs {
    /// A test file, or a URL to send GET requests to
    #[arg(value_name = "FILE|URL")]
    pub(crate) source: String,
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    #[command(flatten)]
    pub(crate) gate: GateArgs,
    /// Watch the job as it runs; Ctrl-C stops watching, not the job
    #[arg(long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) outputs: OutputArgs,
}

/// Flags of commands that show something of a gate.
#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    pub(crate) gate: GateArgs,
    /// Output format: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
}

/// Subcommands of `cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the gates and datacenters, and whether they have a quorum
    Status(ListArgs),
    /// Remove a permanently lost gate or manager from the voters, so that a spare replaces it
    Remove(RemoveArgs),
    /// Drain a node: it hands over its work and leaves; waits until it is gone
    Drain(DrainArgs),
    /// Rotate the gossip key in certificate directories, while nodes run
    #[command(subcommand)]
    Keys(KeysCommand),
}

/// Subcommands of `cluster keys`.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
EXAMPLES:
  hyperscale cluster keys list ca certs-*
  hyperscale cluster keys next ca certs-*     then wait until all nodes know the next key
  hyperscale cluster keys use ca certs-*      then wait until all nodes use it
  hyperscale cluster keys drop ca certs-*

Name the directories of all nodes, and that of the authority, from which new nodes get theirs. Each \
step must reach all nodes before the next one; docs/operations/gossip-key.md explains what to check in between.")]
pub(crate) enum KeysCommand {
    /// List the key names in each directory
    List {
        #[command(flatten)]
        of: KeyDirectories,
        /// Output format: text or json
        #[arg(long, default_value = "text", value_parser = ["text", "json"])]
        output: String,
    },
    /// Write a new random key, to be used once all nodes have it
    Next {
        #[command(flatten)]
        of: KeyDirectories,
        /// Replace a next key that is not used yet
        #[arg(long)]
        force: bool,
    },
    /// Switch to the next key, and keep the old one as the previous key
    Use(KeyDirectories),
    /// Remove the previous key
    Drop(KeyDirectories),
}

/// Directories with gossip keys.
#[derive(Debug, clap::Args)]
pub(crate) struct KeyDirectories {
    /// Directories created by `cert`, of nodes and of the authority
    #[arg(value_name = "DIR", required = true)]
    pub(crate) directories: Vec<PathBuf>,
}

/// Flags of `cluster drain`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
EXAMPLES:
  hyperscale cluster drain node_51f0c2a9be8d7763
  hyperscale cluster drain node_51f0c2a9be8d7763 --within 5m --gate 10.0.0.5:7780")]
pub(crate) struct DrainArgs {
    /// Node ID, as `hyperscale nodes` shows it
    pub(crate) node: NodeId,
    /// Maximum time to wait
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = duration)]
    pub(crate) within: Duration,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// Flags of `cluster remove`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
EXAMPLES:
  hyperscale cluster remove node_51f0c2a9be8d7763
  hyperscale cluster remove node_51f0c2a9be8d7763 --gate 10.0.0.5:7780")]
pub(crate) struct RemoveArgs {
    /// Node ID, as `hyperscale nodes` shows it
    pub(crate) node: NodeId,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// Flags of `jobs`.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  hyperscale jobs --gate 10.0.0.5:7780
  hyperscale jobs --all --output json"
)]
pub(crate) struct JobsArgs {
    #[command(subcommand)]
    pub(crate) command: Option<JobsCommand>,
    /// List all jobs, not only running ones and the last 20 that ended; JSON output always has all
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// Subcommands of `jobs`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum JobsCommand {
    /// Pause a job: running iterations finish, no new ones start, the timer stops
    Pause(JobArgs),
    /// Resume a paused job
    Resume(JobArgs),
    /// Scale the load of a running job, up to the maximum in its test
    Scale(ScaleArgs),
}

/// Flags of `jobs scale`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale jobs scale job_01m8a17v99eebbzvsdzyjrxshv browse=50
  hyperscale jobs scale job_01m8a17v99eebbzvsdzyjrxshv browse=200/s buy=40%")]
pub(crate) struct ScaleArgs {
    /// Job ID
    pub(crate) job: String,
    /// Load for each workflow: VUs such as 50, a rate such as 200/s, or a share such as 40%
    #[arg(required = true, value_name = "WORKFLOW=AMOUNT")]
    pub(crate) scales: Vec<String>,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// Flags of `status`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale status job_01m8a17v99eebbzvsdzyjrxshv --output json")]
pub(crate) struct JobArgs {
    /// Job ID
    pub(crate) job: String,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// Flags of `watch` and `results`.
#[derive(Debug, clap::Args)]
pub(crate) struct WatchArgs {
    /// Job ID
    pub(crate) job: String,
    #[command(flatten)]
    pub(crate) gate: GateArgs,
    #[command(flatten)]
    pub(crate) outputs: OutputArgs,
}

/// Flags of `reference`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale reference | less
  hyperscale reference load")]
pub(crate) struct ReferenceArgs {
    /// Topic such as load, checks or thresholds; everything if absent
    pub(crate) topic: Option<String>,
}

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
    /// Only runs that ended like this: passed, failed, finished (without thresholds), stopped, or inconclusive
    #[arg(long, value_parser = outcome)]
    pub(crate) outcome: Option<RunOutcome>,
    /// Only runs with these words in their name, client, ID, labels, or datacenters
    #[arg(long, value_name = "WORDS")]
    pub(crate) find: Option<String>,
    /// List the runs of a cluster instead of those of this machine: API address of a gate
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) gate: Option<String>,
    /// API token for that gate
    #[arg(long, value_name = "TOKEN", env = "HYPERSCALE_TOKEN", hide_env_values = true)]
    pub(crate) api_token: Option<String>,
    /// Show the runs of this machine in the browser, until Ctrl-C
    #[arg(long, conflicts_with = "gate")]
    pub(crate) open: bool,
    /// Number of runs to list, the latest first
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub(crate) last: usize,
    /// Output format: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
}

fn outcome(text: &str) -> Result<RunOutcome, String> {
    RunOutcome::named(text).ok_or_else(|| {
        let known = RunOutcome::ALL.map(RunOutcome::as_str).join(", ");
        format!("expected one of {known}")
    })
}

/// Flags of `baseline`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale baseline last
  hyperscale run test.yaml --baseline")]
pub(crate) struct BaselineArgs {
    /// Job ID, or `last` for the last run on this machine
    pub(crate) job: String,
    #[command(flatten)]
    pub(crate) gate: GateArgs,
}

/// Flags of `compare`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale compare
  hyperscale compare job_01m8a17v99eebbzvsdzyjrxshv last --check
  hyperscale compare main.json branch.json --tolerance 10% --check")]
pub(crate) struct CompareArgs {
    /// Job ID or result file of the first run [default: the baseline of the second one's test, or the run before it]
    pub(crate) before: Option<String>,
    /// Job ID or result file of the second run [default: the last run on this machine]
    pub(crate) after: Option<String>,
    /// End with exit code 99 if something got worse
    #[arg(long)]
    pub(crate) check: bool,
    /// Share by which a latency may grow, such as 10%. With it or a file, end with exit code 115 if the comparison
    /// cannot tell [default: 5% to 10%, depending on the noise]
    #[arg(long, value_name = "SHARE")]
    pub(crate) tolerance: Option<Tolerance>,
    /// Output format: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
    #[command(flatten)]
    pub(crate) gate: GateArgs,
}

/// Flags of `new`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale new                                   lists the templates
  hyperscale new test.yaml                         creates a first test
  hyperscale new api-with-login --out shop.yaml")]
pub(crate) struct NewArgs {
    /// Template name, or a new file such as test.yaml; without it, templates are listed
    #[arg(value_name = "TEMPLATE")]
    pub(crate) template: Option<String>,
    /// File to create; existing files are never overwritten [default: standard output]
    #[arg(long = "out", value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Format of the list: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
}

/// Flags of `plan`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale plan test.yaml
  hyperscale plan test.yaml --vus 500 --latency 20ms --cores 8
  hyperscale plan test.yaml --output json")]
pub(crate) struct PlanArgs {
    /// A test file, or a URL to send GET requests to
    #[arg(value_name = "FILE|URL")]
    pub(crate) source: String,
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    /// Assumed latency of a request
    #[arg(long, value_name = "DURATION", default_value = "100ms", value_parser = duration)]
    pub(crate) latency: Duration,
    /// Output format: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
}

/// Flags of `ping`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale ping https://127.0.0.1:8443/ --insecure
  hyperscale ping http://127.0.0.1:8080/orders -m POST -b '{\"id\":1}' -H 'content-type: application/json'
  hyperscale ping http://127.0.0.1:8080/ --follow --output json
  hyperscale ping redis://127.0.0.1:6379 (also ws://, grpc://, tcp://, udp://)")]
pub(crate) struct PingArgs {
    /// URL to send the request to
    pub(crate) url: String,
    /// Request method
    #[arg(long, short = 'm', value_name = "METHOD", default_value = "GET")]
    pub(crate) method: String,
    /// Request header, such as 'accept: text/html'; repeatable
    #[arg(long = "header", short = 'H', value_name = "NAME: VALUE")]
    pub(crate) headers: Vec<String>,
    /// Request body, or @FILE to read it from
    #[arg(long, short = 'b', value_name = "TEXT|@FILE")]
    pub(crate) body: Option<String>,
    /// Skip TLS certificate verification
    #[arg(long, short_alias = 'k')]
    pub(crate) insecure: bool,
    /// Follow up to 10 redirects
    #[arg(long)]
    pub(crate) follow: bool,
    /// Timeout of each phase
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub(crate) timeout: Duration,
    /// Output format: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
}

/// Flags of `completions`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale completions bash > ~/.local/share/bash-completion/completions/hyperscale
  hyperscale completions zsh > ~/.zfunc/_hyperscale
  hyperscale completions fish > ~/.config/fish/completions/hyperscale.fish")]
pub(crate) struct CompletionsArgs {
    /// The shell
    pub(crate) shell: clap_complete::Shell,
}

/// Flags of `cancel`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale cancel job_01m8a17v99eebbzvsdzyjrxshv
  hyperscale cancel job_01m8a17v99eebbzvsdzyjrxshv --workflow browse --now")]
pub(crate) struct CancelArgs {
    /// Job ID
    pub(crate) job: String,
    #[command(flatten)]
    pub(crate) list: ListArgs,
    /// Cancel only this workflow
    #[arg(long, value_name = "NAME")]
    pub(crate) workflow: Option<String>,
    /// Abort running requests instead of letting them finish
    #[arg(long)]
    pub(crate) now: bool,
}

/// Flags of `playground`.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  hyperscale playground
  hyperscale playground --gates 3 --datacenters 2 --managers 3 --workers 4
  hyperscale playground list
  hyperscale playground kill gate-0
  hyperscale playground cut dc-1"
)]
pub(crate) struct PlaygroundArgs {
    /// Number of gates: 1, 3 or 5
    #[arg(long = "gates", id = "gate_count", value_name = "N", default_value_t = 3,
          value_parser = clap::builder::ValueParser::new(odd))]
    pub(crate) gates: u16,
    /// Number of datacenters
    #[arg(long, value_name = "N", default_value_t = 1,
          value_parser = clap::value_parser!(u16).range(1..=20))]
    pub(crate) datacenters: u16,
    /// Managers per datacenter: 1, 3 or 5
    #[arg(long, value_name = "N", default_value_t = 1,
          value_parser = clap::builder::ValueParser::new(odd))]
    pub(crate) managers: u16,
    /// Workers per datacenter
    #[arg(long, value_name = "N", default_value_t = 2,
          value_parser = clap::value_parser!(u16).range(1..=100))]
    pub(crate) workers: u16,
    /// Cores per worker
    #[arg(long = "cores", id = "core_count", value_name = "N", default_value_t = 1,
          value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) cores: u32,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    #[command(subcommand)]
    pub(crate) command: Option<PlaygroundCommand>,
}

/// Directory of a playground.
#[derive(Debug, clap::Args)]
pub(crate) struct PlaceArgs {
    /// Directory of the playground, which is kept [default: a temporary one]
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_PLAYGROUND")]
    pub(crate) dir: Option<PathBuf>,
}

/// Subcommands for a running playground.
#[derive(Debug, Subcommand)]
pub(crate) enum PlaygroundCommand {
    /// List the nodes and injected faults
    List {
        #[command(flatten)]
        place: PlaceArgs,
        /// Output format: text or json
        #[arg(long, default_value = "text", value_parser = ["text", "json"])]
        output: String,
    },
    /// Kill a node, like a crash
    Kill {
        /// Node name
        #[arg(id = "node")]
        name: String,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Suspend a node; its connections stay open
    Freeze {
        /// Node name
        #[arg(id = "node")]
        name: String,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Resume a suspended node
    Thaw {
        /// Node name
        #[arg(id = "node")]
        name: String,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Restart a node with its data; a running one is killed first
    Restart {
        /// Node name
        #[arg(id = "node")]
        name: String,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Cut the network between two nodes, or between a node or datacenter and all others
    Cut {
        /// Two nodes, one node, or a datacenter
        #[arg(value_name = "NAME", required = true, num_args = 1..=2)]
        names: Vec<String>,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Delay the traffic of a node or datacenter
    Slow {
        /// Node or datacenter name
        #[arg(id = "node")]
        name: String,
        /// Delay in each direction
        #[arg(value_parser = duration)]
        delay: Duration,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Drop some gossip packets of a node or datacenter
    Lose {
        /// Node or datacenter name
        #[arg(id = "node")]
        name: String,
        /// Percentage of packets to drop
        #[arg(value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(0..=100))]
        loss: u8,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Remove all cuts, delays and packet loss
    Heal {
        #[command(flatten)]
        place: PlaceArgs,
    },
}

/// A number of voters.
fn odd(text: &str) -> Result<u16, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err("expected 1, 3 or 5".to_owned()),
    }
}
