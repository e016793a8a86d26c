//! Flags of commands that talk to a gate.

use std::path::PathBuf;
use std::time::Duration;

use crate::flags::outputs::OutputArgs;
use crate::flags::values;

/// Flags for the gate to talk to.
#[derive(Debug, clap::Args)]
pub(crate) struct GateArgs {
    /// Address of a gate, the cluster node that accepts jobs. Use HOST:PORT, `https://HOST:PORT`,
    /// `kubernetes://NAMESPACE/SERVICE`, or `connected`, which becomes the default after `hyperscale
    /// cluster connect`. Repeat the flag to fail over between gates [default: 127.0.0.1:7780]
    #[arg(long, value_name = "ADDRESS", env = "HYPERSCALE_GATE", value_delimiter = ',')]
    pub(crate) gate: Vec<String>,
    /// CA certificate for verifying a gate's HTTPS address. It replaces the system's CAs
    #[arg(long, value_name = "FILE", env = "HYPERSCALE_GATE_CA")]
    pub(crate) gate_ca: Option<PathBuf>,
    /// API token. Prefer the environment variable: other users of the machine can see flags
    #[arg(long, value_name = "TOKEN", env = "HYPERSCALE_TOKEN", hide_env_values = true)]
    pub(crate) api_token: Option<String>,
    /// Time for which a command that follows a job tries to reach a gate again. Suites and
    /// capacity searches also wait this long for the cluster to accept their next job
    #[arg(long, value_name = "DURATION", env = "HYPERSCALE_RECONNECT_FOR", default_value = "5m",
          value_parser = values::duration, hide_short_help = true)]
    pub(crate) reconnect_for: Duration,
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
