//! Flags for a run on a platform: `--on kubernetes`.

mod kubernetes;

use std::path::PathBuf;
use std::time::Duration;

use hyperscale_provision::ClusterSpec;
use hyperscale_provision::kubernetes::{Cpu, Settings};
use hyperscale_yaml::Compiled;

use self::kubernetes::{CommonSettings, KubernetesArgs};
use crate::exit::{Exit, Failure};
use crate::flags::gate::GateArgs;
use crate::flags::values::{self, ValueError};

const HEADING: &str = "Kubernetes";

/// Flags for where a test runs.
#[derive(Debug, clap::Args)]
pub(crate) struct PlatformArgs {
    /// Run on workers that are started for this test and removed afterwards; needs kubectl
    #[arg(long, help_heading = HEADING, value_name = "ENGINE", value_parser = ["kubernetes"])]
    pub(crate) on: Option<String>,
    /// Number of workers in each datacenter. In commands that use a gate, this flag works as in
    /// `submit`, and the default does not apply [default: 1]
    #[arg(long, help_heading = HEADING, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=5_000))]
    pub(crate) workers: Option<u32>,
    /// Minimum number of workers in each datacenter. The test can run with this many if the other
    /// pods fail to start [default: all]
    #[arg(long, help_heading = HEADING, value_name = "N", requires = "on",
          value_parser = clap::value_parser!(u32).range(1..))]
    min_workers: Option<u32>,
    /// CPU request for each worker, such as 2 or 500m. The CPU limit and the number of cores are
    /// this value, rounded up
    #[arg(long, help_heading = HEADING, value_name = "CORES", default_value = "1", requires = "on")]
    worker_cpu: Cpu,
    /// Hyperscale executable to copy to the workers. Repeat the flag to give one for each operating
    /// system and architecture [default: this program]
    #[arg(long = "binary", help_heading = HEADING, value_name = "PATH", requires = "on")]
    binaries: Vec<PathBuf>,
    #[command(flatten)]
    kubernetes: KubernetesArgs,
    /// Maximum time to wait for the pods
    #[arg(long, help_heading = HEADING, value_name = "DURATION", default_value = "5m", requires = "on",
          value_parser = values::duration)]
    start_timeout: Duration,
    /// If this command is killed or disconnected for this long, Kubernetes stops the test and
    /// removes its resources
    #[arg(long, help_heading = HEADING, value_name = "DURATION", default_value = "5m", requires = "on",
          value_parser = client_timeout)]
    client_timeout: Duration,
    /// Print the Kubernetes objects as JSON instead of creating them
    #[arg(long, help_heading = HEADING, requires = "on")]
    pub(crate) dry_run: bool,
}

impl PlatformArgs {
    /// Rejects flags that cannot work where the test runs. The argument parser cannot do that: it
    /// does not see a gate in the configuration file, and waives `requires = "on"` beside `--gate`.
    pub(crate) const fn check_location(&self, gate: &GateArgs) -> Result<(), PlatformFlagError> {
        if self.workers.is_some() && self.on.is_none() && gate.gate.is_empty() {
            return Err(PlatformFlagError::WorkersWithoutCluster);
        }
        if self.dry_run && self.on.is_none() {
            return Err(PlatformFlagError::DryRunWithoutKubernetes);
        }
        Ok(())
    }

    /// The nodes to start for a test. A test that does not choose its datacenters is changed to use
    /// all. `Settings` describes the Kubernetes objects, and `ClusterSpec` says which nodes to wait
    /// for.
    pub(crate) fn settings(&self, test: &mut Compiled) -> Result<(Settings, ClusterSpec), Failure> {
        let workers = self.workers.unwrap_or(1);
        let min_workers = self.min_workers.unwrap_or(workers);
        if min_workers > workers {
            return Err(PlatformFlagError::MinWorkersTooHigh { min_workers, workers }.into());
        }

        let common = CommonSettings {
            workers,
            cpu: self.worker_cpu,
            binaries: &self.binaries,
            client_timeout: self.client_timeout,
        };
        let settings = self.kubernetes.settings(&common, test)?;

        let datacenters =
            settings.contexts.iter().map(|context| context.datacenter.clone()).collect();
        let cluster =
            ClusterSpec { datacenters, workers, min_workers, timeout: self.start_timeout };
        Ok((settings, cluster))
    }
}

/// The flags contradict each other, or a necessary flag is missing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlatformFlagError {
    #[error("--workers needs a cluster; add --gate ADDRESS or --on kubernetes")]
    WorkersWithoutCluster,
    #[error("--dry-run needs --on kubernetes; to preview the load, use `hyperscale plan`")]
    DryRunWithoutKubernetes,
    #[error("--min-workers {min_workers} is more than --workers {workers}")]
    MinWorkersTooHigh { min_workers: u32, workers: u32 },
}

impl From<PlatformFlagError> for Failure {
    fn from(error: PlatformFlagError) -> Self {
        Self::new(Exit::Invalid, error.to_string())
    }
}

impl From<hyperscale_provision::Error> for Failure {
    fn from(error: hyperscale_provision::Error) -> Self {
        use hyperscale_provision::Error;
        let exit = match error {
            Error::Invalid(_) => Exit::Invalid,
            Error::Platform(_) | Error::Missing(_) => Exit::NoNodes,
            Error::Keys(_) => Exit::Io,
        };
        Self::new(exit, error.to_string())
    }
}

/// Below 10 s, one slow response from the cluster would end the test.
fn client_timeout(text: &str) -> Result<Duration, ValueError> {
    let timeout = values::duration(text)?;
    if timeout < Duration::from_secs(10) {
        Err(ValueError::Expected("at least 10s"))
    } else {
        Ok(timeout)
    }
}
