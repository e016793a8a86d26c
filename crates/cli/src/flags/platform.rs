//! Flags for a run on a platform: `--on kubernetes` or `--on ssh`.

mod datacenters;
mod kubernetes;
mod ssh;

use std::path::PathBuf;
use std::time::Duration;

use hyperscale_provision::kubernetes::{Cpu, Kubernetes, Memory, NamespaceReader, Patch};
use hyperscale_provision::{ClusterSpec, DatacenterSpec, Keys};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::own_nodes::RunLocation;
use hyperscale_runner::platform::PlatformSettings;
use hyperscale_system::{UnixOnly, require_unix};
use hyperscale_yaml::Compiled;

use self::kubernetes::{CommonSettings, KubernetesArgs};
use self::ssh::SshArgs;
use crate::console::print::{print_json, say};
use crate::flags::gate::GateArgs;
use crate::flags::values::{self, ValueError};

const HEADING: &str = "Temporary workers";
const KUBERNETES: &str = "Kubernetes";
/// The port on which pods connect to each other.
const POD_LINK_PORT: u16 = 7700;

/// Flags for where a test runs.
#[derive(Debug, clap::Args)]
pub(crate) struct PlatformArgs {
    /// Run on workers that are started for this test and removed afterwards; needs kubectl or ssh
    #[arg(long, help_heading = HEADING, value_name = "ENGINE", value_parser = ["kubernetes", "ssh"])]
    pub(crate) on: Option<String>,
    /// Number of workers in each datacenter. In commands that use a gate, this flag works as in
    /// `submit`, and the default does not apply [default: 1]
    #[arg(long, help_heading = HEADING, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=5_000))]
    pub(crate) workers: Option<u32>,
    /// Minimum number of workers in each datacenter. The test can run with this many if the other
    /// workers fail to start [default: all]
    #[arg(long, help_heading = HEADING, value_name = "N", requires = "on",
          value_parser = clap::value_parser!(u32).range(1..))]
    min_workers: Option<u32>,
    /// CPU request for each worker, such as 2 or 500m. The CPU limit and the number of cores are
    /// this value, rounded up. With --on ssh, the default is all cores of each host
    #[arg(long, help_heading = HEADING, value_name = "CORES", default_value = "1", requires = "on",
          default_value_if("on", "ssh", None))]
    worker_cpu: Option<Cpu>,
    /// Hyperscale executable to copy to the workers. Repeat the flag to give one for each operating
    /// system and architecture [default: this program]
    #[arg(long = "binary", help_heading = HEADING, value_name = "PATH", requires = "on")]
    binaries: Vec<PathBuf>,
    /// Maximum time to wait for the workers
    #[arg(long, help_heading = HEADING, value_name = "DURATION", default_value = "5m", requires = "on",
          value_parser = values::duration)]
    pub(crate) start_timeout: Duration,
    #[command(flatten)]
    ssh: SshArgs,
    #[command(flatten)]
    kubernetes: KubernetesArgs,
    /// If this command is killed or disconnected for this long, Kubernetes stops the test and
    /// removes its resources
    #[arg(long, help_heading = KUBERNETES, value_name = "DURATION", default_value = "5m", requires = "on",
          default_value_if("on", "ssh", None), value_parser = client_timeout)]
    client_timeout: Option<Duration>,
    /// Print the Kubernetes objects as JSON instead of creating them
    #[arg(long, help_heading = KUBERNETES, requires = "on")]
    pub(crate) dry_run: bool,
}

/// The pods that a manifest asks for. `None` leaves a flag as it is.
pub(crate) struct WantedPods {
    pub(crate) workers: u32,
    pub(crate) cpu: Option<Cpu>,
    pub(crate) memory: Option<Memory>,
    pub(crate) patches: Vec<Patch>,
}

impl PlatformArgs {
    /// Sets the namespace unless `--namespace` does, and returns a reader for it.
    pub(crate) fn enter_namespace(&mut self, namespace: Option<&str>) -> NamespaceReader {
        self.kubernetes.enter_namespace(namespace)
    }

    pub(crate) fn adopt(&mut self, pods: WantedPods) {
        self.workers.get_or_insert(pods.workers);
        self.worker_cpu = pods.cpu.or(self.worker_cpu);
        self.kubernetes.adopt(pods.memory, pods.patches);
    }

    /// The location that the flags select; `None` after `--dry-run` has printed its objects.
    pub(crate) async fn location(
        &self,
        cores: Option<u32>,
        is_forced: bool,
        test: &mut Compiled,
    ) -> Result<Option<RunLocation>, Failure> {
        if self.on.is_none() {
            return Ok(Some(RunLocation::Local { cores }));
        }

        let (settings, wanted) = self.settings(test)?;
        if cores.is_some() {
            say(
                "warning: --cores has no effect with --on; --worker-cpu sets the cores of each worker",
            );
        }

        if self.dry_run
            && let PlatformSettings::Kubernetes(settings) = &settings
        {
            let platform =
                Kubernetes::new(settings, &Keys::new(&wanted.datacenter_names())?, None).await?;
            return print_json(&platform.objects()).map(|()| None);
        }
        Ok(Some(RunLocation::Platform { settings, wanted, is_forced }))
    }

    /// Rejects flags that cannot work where the test runs. The argument parser cannot do that: it
    /// does not see a gate in the configuration file, and waives `requires = "on"` beside `--gate`.
    pub(crate) fn check_location(&self, gate: &GateArgs) -> Result<(), PlatformFlagError> {
        if self.workers.is_some() && self.on.is_none() && gate.gate.is_empty() {
            return Err(PlatformFlagError::WorkersWithoutCluster);
        }
        if self.dry_run && self.on.is_none() {
            return Err(PlatformFlagError::DryRunWithoutKubernetes);
        }
        self.refuse_flags_of_other_platform()
    }

    /// Refuses `--on` where this operating system cannot start the workers.
    pub(crate) fn check_system(&self) -> Result<(), UnixOnly> {
        if self.on.is_none() {
            return Ok(());
        }
        require_unix(if self.is_on_ssh() { "`--on ssh`" } else { "`--on kubernetes`" })
    }

    /// Returns how to start the nodes for a test, and which nodes to wait for. A test that does not
    /// choose its datacenters is changed to use all.
    pub(crate) fn settings(
        &self,
        test: &mut Compiled,
    ) -> Result<(PlatformSettings, ClusterSpec), Failure> {
        self.check_system().map_err(Failure::invalid)?;
        self.refuse_flags_of_other_platform()?;
        if self.is_on_ssh() { self.ssh_settings(test) } else { self.kubernetes_settings(test) }
    }

    pub(crate) fn is_on_ssh(&self) -> bool {
        self.on.as_deref() == Some("ssh")
    }

    fn refuse_flags_of_other_platform(&self) -> Result<(), PlatformFlagError> {
        let error = if !self.is_on_ssh() {
            self.ssh.first_given_flag().map(PlatformFlagError::NeedsSsh)
        } else if self.workers.is_some() {
            Some(PlatformFlagError::WorkersWithSsh)
        } else if self.dry_run {
            Some(PlatformFlagError::DryRunWithoutKubernetes)
        } else if self.client_timeout.is_some() {
            Some(PlatformFlagError::NeedsKubernetes("--client-timeout"))
        } else {
            self.kubernetes.first_given_flag().map(PlatformFlagError::NeedsKubernetes)
        };
        error.map_or(Ok(()), Err)
    }

    fn kubernetes_settings(
        &self,
        test: &mut Compiled,
    ) -> Result<(PlatformSettings, ClusterSpec), Failure> {
        let workers = self.workers.unwrap_or(1);
        let min_workers = self.min_workers.unwrap_or(workers);
        if min_workers > workers {
            return Err(PlatformFlagError::MinWorkersTooHigh { min_workers, workers }.into());
        }

        // Only `--on ssh` removes the defaults of these flags.
        let Some((cpu, client_timeout)) = self.worker_cpu.zip(self.client_timeout) else {
            return Err(Failure::new(Exit::Internal, "a Kubernetes flag has no default"));
        };
        let common = CommonSettings { workers, cpu, binaries: &self.binaries, client_timeout };
        let settings = self.kubernetes.settings(&common, test)?;

        let names = settings.contexts.iter().map(|context| context.datacenter.clone());
        let cluster = ClusterSpec {
            datacenters: names.map(|name| DatacenterSpec { name, workers, min_workers }).collect(),
            timeout: self.start_timeout,
            link_port: Some(POD_LINK_PORT),
        };
        Ok((PlatformSettings::Kubernetes(Box::new(settings)), cluster))
    }

    fn ssh_settings(
        &self,
        test: &mut Compiled,
    ) -> Result<(PlatformSettings, ClusterSpec), Failure> {
        let cores = self.worker_cpu.map(Cpu::cores);
        let settings = self.ssh.settings(cores, &self.binaries, &mut test.plan)?;

        let mut datacenters = Vec::new();
        for datacenter in &settings.datacenters {
            let name = datacenter.name.clone();
            let workers = u32::try_from(datacenter.hosts.len()).unwrap_or(u32::MAX);
            let min_workers = self.min_workers.unwrap_or(workers);
            if min_workers > workers {
                return Err(PlatformFlagError::TooFewHosts { min_workers, datacenter: name }.into());
            }
            datacenters.push(DatacenterSpec { name, workers, min_workers });
        }

        let cluster = ClusterSpec { datacenters, timeout: self.start_timeout, link_port: None };
        Ok((PlatformSettings::Ssh(Box::new(settings)), cluster))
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
    #[error("--min-workers {min_workers} is more than the hosts in the datacenter {datacenter}")]
    TooFewHosts { min_workers: u32, datacenter: String },
    #[error("--workers does not work with --on ssh, which starts one worker on each of --hosts")]
    WorkersWithSsh,
    #[error("{0} needs --on ssh")]
    NeedsSsh(&'static str),
    #[error("{0} needs --on kubernetes")]
    NeedsKubernetes(&'static str),
}

impl From<PlatformFlagError> for Failure {
    fn from(error: PlatformFlagError) -> Self {
        Self::new(Exit::Invalid, error.to_string())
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

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    fn parse(flags: &str) -> PlatformArgs {
        let command = PlatformArgs::augment_args(clap::Command::new("run").no_binary_name(true));
        let matches = command.try_get_matches_from(flags.split(' ')).unwrap();
        PlatformArgs::from_arg_matches(&matches).unwrap()
    }

    #[test]
    fn only_kubernetes_limits_a_worker_to_one_core_by_default() {
        let cores = |flags| parse(flags).worker_cpu.map(Cpu::cores);

        assert_eq!(cores("--on kubernetes"), Some(1));
        assert_eq!(cores("--on ssh"), None);
        assert_eq!(cores("--on ssh --worker-cpu 1"), Some(1));
    }

    #[test]
    fn flags_of_the_other_platform_are_refused() {
        parse("--on ssh --hosts a").refuse_flags_of_other_platform().unwrap();

        for (flags, refused) in [
            ("--on kubernetes --hosts a", "--hosts"),
            ("--on ssh --workers 2", "--workers"),
            ("--on ssh --dry-run", "--dry-run"),
            ("--on ssh --client-timeout 5m", "--client-timeout"),
            ("--on ssh --worker-memory 512Mi", "--worker-memory"),
            ("--on ssh --namespace load", "--namespace"),
        ] {
            let error = parse(flags).refuse_flags_of_other_platform().unwrap_err();

            assert!(error.to_string().starts_with(refused), "{error}");
        }
    }
}
