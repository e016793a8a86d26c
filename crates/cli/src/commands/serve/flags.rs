//! Flags of `serve`, `gate`, `manager` and `worker`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use hyperscale_node::{OtlpEndpoint, PluginRule, TargetRule};

use crate::flags::values;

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
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_LISTEN", value_parser = values::socket_address)]
    pub(crate) listen: Option<SocketAddr>,
    /// Address or name at which other nodes reach this one, as HOST:PORT, if it differs from the one to
    /// listen on
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_ADVERTISE")]
    pub(crate) advertise: Option<String>,
    /// Managers to connect to, as HOST:PORT (all addresses of the name) or @FILE with one per line,
    /// which is watched for changes; repeatable
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_JOIN", value_delimiter = ',')]
    pub(crate) join: Vec<String>,
    /// All gates of the cluster (1, 3, or 5), or only the other ones (2 or 4); repeatable
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_GATES", value_delimiter = ',')]
    pub(crate) gates: Vec<String>,
    /// All managers of the datacenter (1, 3, or 5), or only the other ones (2 or 4); repeatable
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_PEERS", value_delimiter = ',')]
    pub(crate) peers: Vec<String>,
    /// Start of a gate or manager without a ledger: a `founder` creates one with the nodes of --gates or
    /// --peers unless they have one; a `spare` only joins, and needs only one of their addresses
    #[arg(long, value_name = "KIND", default_value = "founder", value_parser = ["founder", "spare"],
          env = "HYPERSCALE_START_AS")]
    pub(crate) start_as: String,
    /// Number of voting gates and managers: if `fixed`, this gate refuses `cluster add` and `cluster resize`
    #[arg(long, value_name = "KIND", default_value = "changeable", value_parser = ["changeable", "fixed"],
          env = "HYPERSCALE_VOTERS")]
    pub(crate) voters: String,
    /// Address for the HTTP API [default: 127.0.0.1:7780 for a gate]
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_API")]
    pub(crate) api: Option<SocketAddr>,
    /// Directory with tls.crt and tls.key, to serve the API over TLS; reloaded when they change
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_API_CERTS")]
    pub(crate) api_certs: Option<PathBuf>,
    /// Address that serves only the probes /livez and /readyz, as plain HTTP and without a token
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_HEALTH")]
    pub(crate) health: Option<SocketAddr>,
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
    /// Directory with ca.pem, node.pem and node.key, or with ca.crt, tls.crt and tls.key; reloaded when they
    /// change [default: temporary certificates for development]
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_CERTS")]
    pub(crate) certs: Option<PathBuf>,
    /// Directory for persistent data [default: none, everything is lost at exit]
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Directory in which a worker writes the files of samples that jobs ask for [default: none, such jobs
    /// are refused]
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_SAMPLES_DIR")]
    pub(crate) samples_dir: Option<PathBuf>,
    /// Retention time of results in a gate's data directory, or `forever`
    #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = values::retention,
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
    #[arg(long, value_name = "SIZE", value_parser = values::size, env = "HYPERSCALE_MEMORY")]
    pub(crate) memory: Option<u64>,
    /// Container of a worker on Kubernetes. Managers that may `get` its pod replace it at once if it crashes
    #[arg(long, value_name = "NAMESPACE/POD/CONTAINER", env = "HYPERSCALE_CONTAINER")]
    pub(crate) container: Option<String>,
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
    /// Let a worker run locustfiles. Their code and packages can do all that the worker's user can
    #[arg(long, env = "HYPERSCALE_ALLOW_PYTHON")]
    pub(crate) allow_python: bool,
    #[command(flatten)]
    pub(crate) timers: TimerArgs,
    #[command(flatten)]
    pub(crate) limits: LimitArgs,
    #[command(flatten)]
    pub(crate) quota: QuotaArgs,
    #[command(flatten)]
    pub(crate) sharing: super::sharing::SharingArgs,
}

/// Timeouts and intervals of a node, which are checked together at start.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Timeouts and intervals")]
pub(crate) struct TimerArgs {
    /// Length of a statistics window
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::duration,
          env = "HYPERSCALE_WINDOW")]
    pub(crate) window: Duration,
    /// Maximum time that a worker sends load without contact to its leader
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration,
          env = "HYPERSCALE_EXECUTION_LEASE")]
    pub(crate) execution_lease: Duration,
    /// Interval at which a worker renews that lease
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::duration,
          env = "HYPERSCALE_RENEWAL")]
    pub(crate) renewal: Duration,
    /// Maximum time that a leader acts without contact to a majority
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = values::duration,
          env = "HYPERSCALE_LEADER_LEASE")]
    pub(crate) leader_lease: Duration,
    /// Minimum election timeout, more than twice the round-trip time; the maximum is twice as long
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::duration,
          env = "HYPERSCALE_ELECTION")]
    pub(crate) election: Duration,
    /// Retention time of finished jobs in memory, or `forever`
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = values::retention,
          env = "HYPERSCALE_RETENTION")]
    pub(crate) retention: Duration,
    /// Maximum time for a worker to drain; without a free core elsewhere, its load moves after three quarters of it
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = values::duration,
          env = "HYPERSCALE_DRAIN")]
    pub(crate) drain: Duration,
    /// Maximum time for a job's load to stop, regardless of its test
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = values::duration,
          env = "HYPERSCALE_STOP_LIMIT")]
    pub(crate) stop_limit: Duration,
    /// Time without a heartbeat after which a load thread counts as hung: its load ends, and its core is
    /// no longer used
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration,
          env = "HYPERSCALE_CORE_SILENCE")]
    pub(crate) core_silence: Duration,
    /// Time without progress after which a worker that responds loses that load to another one
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration,
          env = "HYPERSCALE_JOB_SILENCE")]
    pub(crate) job_silence: Duration,
    /// Time after which a missing gate or manager loses its vote to a spare [default: never for gates]
    #[arg(long, value_name = "DURATION", value_parser = values::duration, env = "HYPERSCALE_REAP_VOTERS_AFTER")]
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
    #[arg(long, value_name = "DURATION", value_parser = values::duration, env = "HYPERSCALE_MAX_DURATION")]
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
