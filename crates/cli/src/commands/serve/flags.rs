//! Flags of `serve`, `gate`, `manager` and `worker`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use hyperscale_node::{OtlpEndpoint, PluginRule, TargetRule};

use crate::flags::values;

/// Flags of `serve`.
#[derive(Debug, clap::Args)]
#[command(after_help = SERVE_EXAMPLES)]
pub(crate) struct ServeArgs {
    /// Roles of this process: gate, manager, worker [default: all]
    #[arg(long, value_name = "ROLES", value_delimiter = ',', env = "HYPERSCALE_ROLES",
          value_parser = ["gate", "manager", "worker"])]
    pub(crate) roles: Vec<String>,
    /// Be the first node of a cluster: create a CA in --data-dir, listen on 0.0.0.0:7700 by
    /// default, and admit other machines with tokens. Keep this flag for restarts
    #[arg(long, env = "HYPERSCALE_INIT")]
    pub(crate) init: bool,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
}

const SERVE_EXAMPLES: &str = "Examples:
  hyperscale serve --init --data-dir data
  hyperscale serve --listen 0.0.0.0:7700 --api 127.0.0.1:7780 --data-dir /var/lib/hyperscale
  hyperscale worker --join 10.0.0.5:7700 --certs /etc/hyperscale/certs
  hyperscale serve --config hyperscale.toml --print-config";

/// Flags of `serve`, `gate`, `manager` and `worker`.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeArgs {
    /// Name of this node, shown instead of its ID [default: host name]
    #[arg(long, value_name = "NAME", env = "HYPERSCALE_NAME")]
    pub(crate) name: Option<String>,
    /// Address to listen on for other nodes. A worker uses this address only for failure detection
    /// (gossip)
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_LISTEN", value_parser = values::socket_address)]
    pub(crate) listen: Option<SocketAddr>,
    /// Address that other nodes use to reach this node, as HOST:PORT. Set this flag if the address
    /// differs from --listen
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_ADVERTISE")]
    pub(crate) advertise: Option<String>,
    /// Managers to connect to, as HOST:PORT; repeatable. If a name resolves to several addresses,
    /// all are used. With @FILE, the node reads one address per line and reloads the file when it
    /// changes. A gate or manager with a join token lists gates here
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_JOIN", value_delimiter = ',')]
    pub(crate) join: Vec<String>,
    /// Addresses of the cluster's 1, 3, or 5 gates; repeatable. You may leave out this node's own
    /// address
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_GATES", value_delimiter = ',')]
    pub(crate) gates: Vec<String>,
    /// Addresses of the datacenter's 1, 3, or 5 managers; repeatable. You may leave out this node's
    /// own address
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_PEERS", value_delimiter = ',')]
    pub(crate) peers: Vec<String>,
    /// How a gate or manager starts when it has no stored state. A `founder` forms a new group with
    /// the nodes in --gates or --peers, unless that group already exists. A `spare` only joins an
    /// existing group, and needs the address of just one member
    #[arg(long, value_name = "KIND", default_value = "founder", value_parser = ["founder", "spare"],
          env = "HYPERSCALE_START_AS")]
    pub(crate) start_as: String,
    /// Whether the number of voting gates and managers can change. With `fixed`, this gate refuses
    /// `cluster add` and `cluster resize`
    #[arg(long, value_name = "KIND", default_value = "changeable", value_parser = ["changeable", "fixed"],
          env = "HYPERSCALE_VOTERS")]
    pub(crate) voters: String,
    /// Address for the HTTP API [default: 127.0.0.1:7780 for a gate]
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_API")]
    pub(crate) api: Option<SocketAddr>,
    /// Directory with tls.crt and tls.key, to serve the API over TLS; reloaded when they change
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_API_CERTS")]
    pub(crate) api_certs: Option<PathBuf>,
    /// Serve the API as plain HTTP on an address beyond loopback, because a proxy in front of the
    /// gate provides TLS
    #[arg(long, env = "HYPERSCALE_API_BEHIND_PROXY")]
    pub(crate) api_behind_proxy: bool,
    /// Address that serves only the probes /livez and /readyz, as plain HTTP and without a token
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_HEALTH")]
    pub(crate) health: Option<SocketAddr>,
    /// Address on which a manager or worker serves Prometheus metrics. A gate serves its metrics at
    /// /metrics on its API address
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_METRICS")]
    pub(crate) metrics: Option<SocketAddr>,
    /// OpenTelemetry collector for traces of jobs (OTLP over HTTP), such as http://localhost:4318
    #[arg(long, value_name = "URL", env = "HYPERSCALE_OTLP_ENDPOINT")]
    pub(crate) otlp_endpoint: Option<OtlpEndpoint>,
    /// On a gate, stream the live metrics of all jobs to a backend, such as
    /// influxdb=http://HOST:8086/write?db=load; repeatable
    #[arg(
        long = "out",
        value_name = "KIND=ADDRESS",
        env = "HYPERSCALE_OUT",
        value_delimiter = ','
    )]
    pub(crate) out: Vec<String>,
    /// API token, as NAME:ROLE:TOKEN with the roles view, run and admin; repeatable. Prefer the
    /// environment variable or a file: other users of the machine can see flags [default: a new token
    /// in a private file, which your commands on this machine find]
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
    /// Directory of the certificate authority, with which a gate or manager admits machines that
    /// have a join token
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_CA")]
    pub(crate) ca: Option<PathBuf>,
    /// File in which a manager with the CA keeps a valid join token, instead of printing a token
    #[arg(long, value_name = "FILE", env = "HYPERSCALE_WRITE_JOIN_TOKEN")]
    pub(crate) write_join_token: Option<PathBuf>,
    /// Token with which this node gets its certificate from the cluster. Prefer the environment
    /// variable or a file: other users of the machine can see flags
    #[arg(long, value_name = "TOKEN", env = "HYPERSCALE_JOIN_TOKEN", hide_env_values = true)]
    pub(crate) join_token: Option<String>,
    /// File with a join token. The node waits for the file to appear
    #[arg(long, value_name = "FILE", env = "HYPERSCALE_JOIN_TOKEN_FILE")]
    pub(crate) join_token_file: Option<PathBuf>,
    /// Directory for persistent data [default: none, everything is lost at exit]
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Directory in which a worker writes raw samples, for jobs that request them [default: none,
    /// such jobs are refused]
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_SAMPLES_DIR")]
    pub(crate) samples_dir: Option<PathBuf>,
    /// How long a gate keeps results on disk, or `forever`
    #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = values::retention,
          env = "HYPERSCALE_HISTORY")]
    pub(crate) history: Duration,
    /// Disk space for stored results, in MiB. The oldest results are removed first
    #[arg(long, value_name = "MIB", default_value_t = 10_240, env = "HYPERSCALE_HISTORY_MIB")]
    pub(crate) history_mib: u32,
    /// Name of the cluster
    #[arg(long, default_value = "hyperscale", env = "HYPERSCALE_CLUSTER")]
    pub(crate) cluster: String,
    /// Environment name, such as staging. Only nodes in the same environment can connect to each
    /// other
    #[arg(long, default_value = "default", env = "HYPERSCALE_ENVIRONMENT")]
    pub(crate) environment: String,
    /// Datacenter of this node
    #[arg(long, default_value = "local", env = "HYPERSCALE_DATACENTER")]
    pub(crate) datacenter: String,
    /// Number of cores that a worker uses to send load [default: all]
    #[arg(long, value_name = "N", env = "HYPERSCALE_CORES")]
    pub(crate) cores: Option<u32>,
    /// Memory limit for a worker, such as 2GiB. At 85% of the limit, the worker refuses new load.
    /// At 95%, it stops its largest workload [default: the container's limit, or all memory]
    #[arg(long, value_name = "SIZE", value_parser = values::size, env = "HYPERSCALE_MEMORY")]
    pub(crate) memory: Option<u64>,
    /// Kubernetes container in which this worker runs. If managers have `get` permission on the
    /// pod, they replace a crashed worker immediately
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
    /// Let a worker run the plug-in file with this SHA-256 hash, or use `all` for any plug-in;
    /// repeatable [default: none]
    #[arg(long, value_name = "SHA256", env = "HYPERSCALE_ALLOW_PLUGIN", value_delimiter = ',')]
    pub(crate) allow_plugin: Vec<PluginRule>,
    /// Let a worker run locustfiles. Their Python code runs with all the permissions of the worker
    /// process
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
    /// The keys of the settings that come from a flag, a variable, or the configuration file.
    #[arg(skip)]
    pub(crate) explicit_settings: Vec<&'static str>,
}

/// Timeouts and intervals of a node, which are checked together at start.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Timeouts and intervals")]
pub(crate) struct TimerArgs {
    /// Interval over which metrics are aggregated
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::duration,
          env = "HYPERSCALE_WINDOW")]
    pub(crate) window: Duration,
    /// How long a worker keeps sending load after it loses contact with the leading manager
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration,
          env = "HYPERSCALE_EXECUTION_LEASE")]
    pub(crate) execution_lease: Duration,
    /// Interval at which a worker renews its execution lease
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::duration,
          env = "HYPERSCALE_RENEWAL")]
    pub(crate) renewal: Duration,
    /// How long a leader stays in charge after it loses contact with the majority of voting nodes
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = values::duration,
          env = "HYPERSCALE_LEADER_LEASE")]
    pub(crate) leader_lease: Duration,
    /// Minimum timeout for leader elections. Set it to more than twice the round-trip time between
    /// nodes. The actual timeout is up to twice this value
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::duration,
          env = "HYPERSCALE_ELECTION")]
    pub(crate) election: Duration,
    /// How long finished jobs stay in memory, or `forever`
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = values::retention,
          env = "HYPERSCALE_RETENTION")]
    pub(crate) retention: Duration,
    /// Time limit for a worker to hand over its load before it stops. After three quarters of this
    /// time, the load moves even if no other worker has a free core
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = values::duration,
          env = "HYPERSCALE_DRAIN")]
    pub(crate) drain: Duration,
    /// Time limit for stopping a job's load, even if the test allows more time
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = values::duration,
          env = "HYPERSCALE_STOP_LIMIT")]
    pub(crate) stop_limit: Duration,
    /// How long a load thread may be unresponsive. After this time, the worker ends the thread's
    /// load and stops using its core
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration,
          env = "HYPERSCALE_CORE_SILENCE")]
    pub(crate) core_silence: Duration,
    /// How long a reachable worker may make no progress on a job before that load moves to another
    /// worker
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration,
          env = "HYPERSCALE_JOB_SILENCE")]
    pub(crate) job_silence: Duration,
    /// How long a gate may be unreachable before a spare gate takes over its vote
    /// [default: never]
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

impl NodeArgs {
    /// `--name`, or else the host's name without its domain.
    pub(super) fn node_name(&self) -> String {
        self.name.clone().unwrap_or_else(|| {
            hyperscale_system::host_name().split('.').next().unwrap_or_default().to_owned()
        })
    }
}
