//! Flags that choose what runs and what must pass, for every kind of test.

use crate::flags::bandwidth::BandwidthFlag;

/// Flags that select workflows, add thresholds, limit the bandwidth, and supply variables.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct AdjustArgs {
    /// Run only this workflow, k6 scenario or Locust user class, with its dependencies, setup and
    /// teardown; repeatable
    #[arg(long = "workflow", alias = "scenario", value_name = "NAME", value_delimiter = ',')]
    pub(crate) workflows: Vec<String>,
    /// Add a pass/fail criterion to those of the test, such as 'latency.p95 < 300ms' or
    /// 'failed < 1%'; repeatable
    #[arg(long = "threshold", value_name = "THRESHOLD")]
    pub(crate) thresholds: Vec<String>,
    /// Limit the bandwidth of each VU, as in 1.5Mbps, 200KB/s, or download=10Mbps,upload=1Mbps. A
    /// workflow with its own limit keeps it
    #[arg(long, alias = "limit-rate", value_name = "RATE")]
    pub(crate) bandwidth: Option<BandwidthFlag>,
    /// Read the test's environment variables and secrets from this file, such as .env. Variables of
    /// the shell take precedence; repeatable
    #[arg(long = "env-file", value_name = "FILE")]
    pub(crate) env_files: Vec<std::path::PathBuf>,
}
