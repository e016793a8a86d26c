//! User settings for the pods of a run.

use std::str::FromStr;
use std::time::Duration;

use super::Patch;
use crate::Binaries;

/// The Kubernetes settings of a run.
#[derive(Debug)]
pub struct Settings {
    /// One for each datacenter.
    pub contexts: Vec<Context>,
    /// Defaults to the namespace of each context.
    pub namespace: Option<String>,
    /// Container image of all pods.
    pub image: String,
    /// The executables to copy into the pods, or `None` if the image contains Hyperscale.
    pub binaries: Option<Binaries>,
    /// Number of workers per datacenter.
    pub workers: u32,
    /// CPU request of each worker.
    pub cpu: Cpu,
    /// Memory request and limit of each worker.
    pub memory: Memory,
    /// The size of the test's files, which gate and managers hold in memory.
    pub data_bytes: u64,
    /// Applied to the pods in this order.
    pub patches: Vec<Patch>,
    /// Whether the gate reaches the managers of other contexts through load balancers.
    pub has_load_balancers: bool,
    /// Time for which the nodes outlive this process.
    pub client_timeout: Duration,
}

/// An invalid value for a setting. The caller adds the name of the flag and the value.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseSettingError {
    /// The value is not a [`Context`].
    #[error(
        "expected CONTEXT, or DATACENTER=CONTEXT with only letters, digits, `-`, `_` and `.` in \
         DATACENTER"
    )]
    Context,
    /// The value is not a [`Cpu`] request.
    #[error("expected cores such as 2, or thousandths of a core such as 500m")]
    Cpu,
    /// The value is not a [`Memory`] limit.
    #[error("expected a size of at least 8Mi, such as 512Mi or 2Gi")]
    Memory,
}

/// A kubeconfig context, and the datacenter that it represents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Context {
    /// Defaults to the current context.
    pub name: Option<String>,
    /// Name of the datacenter in tests and reports.
    pub datacenter: String,
}

impl FromStr for Context {
    type Err = ParseSettingError;

    /// `CONTEXT` or `DATACENTER=CONTEXT`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        let (datacenter, name) = match text.split_once('=') {
            Some((datacenter, name)) => (datacenter.to_owned(), name),
            // Amazon's names end in `:cluster/NAME`, and kubeadm's in `@NAME`.
            None => {
                let last = text.rsplit(['/', '@']).find(|part| !part.is_empty());
                (last.unwrap_or_default().replace(|c| !is_plain(c), "-"), text)
            }
        };

        if name.is_empty() || datacenter.is_empty() || !datacenter.chars().all(is_plain) {
            return Err(ParseSettingError::Context);
        }
        Ok(Self { name: Some(name.to_owned()), datacenter })
    }
}

/// A CPU request, in thousandths of a core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cpu(pub(super) u32);

impl Cpu {
    /// The number of load threads, which is also the CPU limit: throttling below whole cores would
    /// distort latencies.
    pub const fn cores(self) -> u32 {
        self.0.div_ceil(1_000)
    }
}

impl FromStr for Cpu {
    type Err = ParseSettingError;

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "in the range")]
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (number, factor) = text.strip_suffix('m').map_or((text, 1e3), |number| (number, 1.0));
        match number.parse::<f64>().map(|number| (number * factor).round()) {
            Ok(millis) if (1.0..=1e7).contains(&millis) => Ok(Self(millis as u32)),
            _ => Err(ParseSettingError::Cpu),
        }
    }
}

/// A memory limit, in MiB.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Memory(pub(super) u64);

impl FromStr for Memory {
    type Err = ParseSettingError;

    /// Accepts the notation of Kubernetes and that of test files.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // Kubernetes writes `2Gi` where a test file has `2GiB`.
        let bytes = if text.ends_with(['i', 'M', 'G', 'T']) {
            hyperscale_plan::parse_size(&format!("{text}B"))
        } else {
            hyperscale_plan::parse_size(text)
        };
        match bytes.map(|bytes| bytes.div_ceil(1 << 20)) {
            // The container runtime needs this much to start a container.
            Ok(mib) if mib >= 8 => Ok(Self(mib)),
            _ => Err(ParseSettingError::Memory),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_of_clouds_give_plain_datacenters() {
        let datacenter = |text: &str| text.parse::<Context>().map(|context| context.datacenter);

        assert_eq!(datacenter("arn:aws:eks:eu-west-1:1:cluster/shop").unwrap(), "shop");
        assert_eq!(datacenter("kubernetes-admin@lab").unwrap(), "lab");
        assert_eq!(datacenter("my $(HOME) one").unwrap(), "my---HOME--one");
        let named: Context = "eu=a=b".parse().unwrap();
        assert_eq!((named.datacenter.as_str(), named.name.as_deref()), ("eu", Some("a=b")));
        for wrong in ["", "=x", "eu=", "$(X)=c", "/"] {
            assert!(datacenter(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn quantities_are_read_as_kubernetes_writes_them() {
        let cpu = |text: &str| text.parse::<Cpu>().ok().map(|cpu| (cpu.0, cpu.cores()));
        let memory = |text: &str| text.parse::<Memory>().ok().map(|memory| memory.0);

        assert_eq!(["2", "1.5", "50m"].map(cpu), [(2_000, 2), (1_500, 2), (50, 1)].map(Some));
        assert_eq!(["0", "-1", "NaN", "inf", "2 cores", ""].map(cpu), [None; 6]);
        assert_eq!(
            ["512Mi", "1.5Gi", "2GiB", "1G"].map(memory),
            [512, 1_536, 2_048, 954].map(Some)
        );
        // `512m` is half a byte to Kubernetes, and `512` is 512 bytes.
        assert_eq!(["512m", "512", "0", "1Ki"].map(memory), [None; 4]);
    }
}
