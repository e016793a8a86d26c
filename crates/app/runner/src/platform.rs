//! Creates a temporary cluster on the platform that `--on` selects.

use hyperscale_client::Api;
use hyperscale_plan::Transcript;
use hyperscale_provision::kubernetes::{Kubernetes, Settings as KubernetesSettings};
use hyperscale_provision::ssh::{SILENCE_LIMIT, Settings as SshSettings, Ssh};
use hyperscale_provision::transcript::Reader;
use hyperscale_provision::{ClusterSpec, Error, Keys, Platform, UploadProgress, Wait};

use crate::control_nodes::ControlNodes;
use crate::exit::Failure;
use crate::frontend::log_line;
use crate::remote::TemporaryCluster;

/// The settings of the platform that `--on` selects.
pub enum PlatformSettings {
    /// Pods in a Kubernetes cluster.
    Kubernetes(Box<KubernetesSettings>),
    /// Processes on machines that SSH reaches.
    Ssh(Box<SshSettings>),
}

/// One of the platforms. [`Platform`] has asynchronous methods, so it cannot be a trait object.
pub(crate) enum AnyPlatform {
    /// Pods in a Kubernetes cluster.
    Kubernetes(Box<Kubernetes>),
    /// Processes on machines that SSH reaches.
    Ssh {
        /// The workers.
        hosts: Box<Ssh>,
        /// The gate and the managers, which run in this process.
        _control: ControlNodes,
    },
}

/// Creates the keys and the platform of a cluster. The workers send the test's log to `transcript`.
pub(crate) async fn prepare_cluster(
    settings: PlatformSettings,
    wanted: ClusterSpec,
    is_forced: bool,
    transcript: Option<Transcript>,
) -> Result<TemporaryCluster<AnyPlatform>, Failure> {
    let datacenters = wanted.datacenter_names();
    let keys = Keys::new(&datacenters)?;
    let log_reader = transcript.map(|transcript| Reader::new(&keys, transcript));

    match settings {
        PlatformSettings::Kubernetes(settings) => {
            let kubernetes = Kubernetes::new(&settings, &keys, log_reader).await?;
            let platform = AnyPlatform::Kubernetes(Box::new(kubernetes));
            let client_timeout = settings.client_timeout;
            Ok(TemporaryCluster { platform, wanted, client_timeout, token: keys.token, is_forced })
        }
        PlatformSettings::Ssh(settings) => {
            let (control, addresses) = ControlNodes::start(&keys, &datacenters).await?;
            let token = control.token.clone();
            let hosts = Ssh::start(*settings, &keys, addresses, log_reader, log_line)?;
            let platform = AnyPlatform::Ssh { hosts: Box::new(hosts), _control: control };
            Ok(TemporaryCluster {
                platform,
                wanted,
                client_timeout: SILENCE_LIMIT,
                token,
                is_forced,
            })
        }
    }
}

impl Platform for AnyPlatform {
    async fn advance(&mut self) -> Result<Vec<Wait>, Error> {
        match self {
            Self::Kubernetes(pods) => pods.advance().await,
            Self::Ssh { hosts, .. } => hosts.advance().await,
        }
    }

    fn gate(&self) -> Option<Api> {
        match self {
            Self::Kubernetes(pods) => pods.gate(),
            Self::Ssh { hosts, .. } => hosts.gate(),
        }
    }

    fn upload_progress(&self) -> UploadProgress {
        match self {
            Self::Kubernetes(pods) => pods.upload_progress(),
            Self::Ssh { hosts, .. } => hosts.upload_progress(),
        }
    }

    async fn execute(
        &self,
        datacenter: &str,
        command: &str,
        input: Vec<u8>,
    ) -> Result<(i32, String), Error> {
        match self {
            Self::Kubernetes(pods) => pods.execute(datacenter, command, input).await,
            Self::Ssh { hosts, .. } => hosts.execute(datacenter, command, input).await,
        }
    }

    async fn remove_workers(&mut self) -> Result<(), Error> {
        match self {
            Self::Kubernetes(pods) => pods.remove_workers().await,
            Self::Ssh { hosts, .. } => hosts.remove_workers().await,
        }
    }

    async fn remove(&mut self) -> Result<(), Error> {
        match self {
            Self::Kubernetes(pods) => pods.remove().await,
            Self::Ssh { hosts, .. } => hosts.remove().await,
        }
    }
}
