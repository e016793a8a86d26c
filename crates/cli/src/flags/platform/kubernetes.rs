//! The flags that only `--on kubernetes` has.

mod image;

use std::path::PathBuf;
use std::time::Duration;

use hyperscale_plan::RunSettings;
use hyperscale_provision::Binaries;
use hyperscale_provision::kubernetes::{
    Context, Cpu, Memory, NamespaceReader, ParseSettingError, Patch, Settings,
};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_yaml::Compiled;

use self::image::{Image, ImageError, ImageOptions};
use super::datacenters::{DatacenterMismatch, required_datacenters, use_all_datacenters};
use crate::console::print::say;
use crate::flags::values::ValueError;

const HEADING: &str = "Kubernetes";
/// Where the images of releases are published, if this build knows it.
const REPOSITORY: Option<&str> = option_env!("HYPERSCALE_IMAGE_REPOSITORY");

const CONTEXT_ADVICE: &str = "give each datacenter a context, as --context DATACENTER=CONTEXT";

/// Flags for the pods of a test.
#[derive(Debug, clap::Args)]
pub(super) struct KubernetesArgs {
    /// Memory of a worker, such as 2Gi
    #[arg(long, help_heading = HEADING, value_name = "SIZE", default_value = "512Mi", requires = "on",
          default_value_if("on", "ssh", None))]
    worker_memory: Option<Memory>,
    /// Kubernetes namespace [default: the context's namespace]
    #[arg(long, help_heading = HEADING, value_name = "NAME", requires = "on", value_parser = namespace)]
    namespace: Option<String>,
    /// Kubeconfig context to use. Repeat the flag to run in several datacenters, with one context
    /// for each [default: the current context]
    #[arg(long = "context", help_heading = HEADING, value_name = "[DATACENTER=]CONTEXT", requires = "on")]
    contexts: Vec<Context>,
    /// Connect to the additional contexts through a LoadBalancer Service, instead of through pod IP
    /// addresses
    #[arg(long, help_heading = HEADING, requires = "contexts")]
    load_balancer: bool,
    /// Container image that contains Hyperscale, for all pods [default: the published image if this
    /// build has one; otherwise, this program is copied into a base image]
    #[arg(long, help_heading = HEADING, value_name = "IMAGE", env = "HYPERSCALE_IMAGE")]
    image: Option<String>,
    /// Container image without Hyperscale, into which this program is copied. It needs a shell and
    /// glibc [default: python:3.13-slim-trixie, or locustio/locust for most locustfiles]
    #[arg(long, help_heading = HEADING, value_name = "IMAGE", env = "HYPERSCALE_BASE_IMAGE")]
    base_image: Option<String>,
    /// Strategic merge patch for all pods, as YAML or JSON; the containers are `control` and `worker`
    #[arg(long, help_heading = HEADING, value_name = "FILE", requires = "on")]
    pod_patch: Option<PathBuf>,
    /// The changes that a manifest asks for. `--pod-patch` applies after them.
    #[arg(skip)]
    adopted_patches: Vec<Patch>,
}

/// The values of the flags that are declared for all platforms.
pub(super) struct CommonSettings<'a> {
    pub(super) workers: u32,
    pub(super) cpu: Cpu,
    pub(super) binaries: &'a [PathBuf],
    pub(super) client_timeout: Duration,
}

impl KubernetesArgs {
    pub(super) fn enter_namespace(&mut self, namespace: Option<&str>) -> NamespaceReader {
        if self.namespace.is_none() {
            self.namespace = namespace.map(str::to_owned);
        }
        let context = self.contexts.first().and_then(|context| context.name.as_deref());
        NamespaceReader::new(context, self.namespace.as_deref())
    }

    pub(super) fn adopt(&mut self, memory: Option<Memory>, patches: Vec<Patch>) {
        self.worker_memory = memory.or(self.worker_memory);
        self.adopted_patches = patches;
    }

    /// Returns a flag that another platform must refuse. An image from an environment variable does
    /// not count, because the variable may be set for all runs.
    pub(super) fn first_given_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--worker-memory", self.worker_memory.is_some()),
            ("--namespace", self.namespace.is_some()),
            ("--context", !self.contexts.is_empty()),
            ("--pod-patch", self.pod_patch.is_some()),
            ("--image", self.image != std::env::var("HYPERSCALE_IMAGE").ok()),
            ("--base-image", self.base_image != std::env::var("HYPERSCALE_BASE_IMAGE").ok()),
        ];
        flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }

    /// Describes the Kubernetes objects for a test. A test that does not choose its datacenters is
    /// changed to use all.
    pub(super) fn settings(
        &self,
        common: &CommonSettings<'_>,
        test: &mut Compiled,
    ) -> Result<Settings, Failure> {
        // Only `--on ssh` removes the default.
        let Some(memory) = self.worker_memory else {
            return Err(Failure::new(Exit::Internal, "--worker-memory has no default"));
        };

        let contexts = choose_contexts(&self.contexts, &mut test.plan.run)?;
        let (image, binaries) = match self.choose_image(common, test)? {
            Image::Complete(name) => (name, None),
            Image::Base(name) => (name, Some(Binaries::open(common.binaries)?)),
        };

        let mut patches = self.adopted_patches.clone();
        patches.extend(self.pod_patch.as_deref().map(Patch::read).transpose()?);

        Ok(Settings {
            contexts,
            namespace: self.namespace.clone(),
            image,
            binaries,
            workers: common.workers,
            cpu: common.cpu,
            memory,
            // Blobs are the test's files. The memory of the gate and the managers grows with them.
            data_bytes: test.blobs.iter().map(|(_, bytes)| bytes.len() as u64).sum(),
            patches,
            has_load_balancers: self.load_balancer,
            client_timeout: common.client_timeout,
        })
    }

    fn choose_image(
        &self,
        common: &CommonSettings<'_>,
        test: &Compiled,
    ) -> Result<Image, KubernetesFlagError> {
        let locust_version = hyperscale_locust::sole_locust_requirement(test);
        let options = ImageOptions {
            image: non_empty(self.image.as_deref()),
            base_image: non_empty(self.base_image.as_deref()),
            repository: non_empty(REPOSITORY),
            has_binary_flag: !common.binaries.is_empty(),
            locust_version: locust_version.as_deref(),
        };

        if options.image.is_some() && options.base_image.is_some() {
            say("warning: the base image is not used, because --image or HYPERSCALE_IMAGE is set");
        }
        Ok(options.choose_image(&test.plan.needs)?)
    }
}

/// The flags contradict each other or the test.
#[derive(Debug, thiserror::Error)]
enum KubernetesFlagError {
    #[error(transparent)]
    DatacenterName(#[from] ParseSettingError),
    #[error("two contexts would be the datacenter {0}; {CONTEXT_ADVICE}")]
    DuplicateDatacenter(String),
    #[error("{0}; {CONTEXT_ADVICE}")]
    Datacenters(#[from] DatacenterMismatch),
    #[error(transparent)]
    Image(#[from] ImageError),
}

impl From<KubernetesFlagError> for Failure {
    fn from(error: KubernetesFlagError) -> Self {
        Self::new(Exit::Invalid, error.to_string())
    }
}

/// Returns the kubeconfig contexts to use, one for each datacenter. They must match the test's
/// datacenters, so that no worker stays idle.
fn choose_contexts(
    given: &[Context],
    run: &mut RunSettings,
) -> Result<Vec<Context>, KubernetesFlagError> {
    let required = required_datacenters(run);
    let contexts =
        if given.is_empty() { vec![current_context(&required)?] } else { given.to_vec() };

    let mut available: Vec<String> =
        contexts.iter().map(|context| context.datacenter.clone()).collect();
    available.sort_unstable();
    if let Some(pair) = available.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(KubernetesFlagError::DuplicateDatacenter(pair[0].clone()));
    }

    use_all_datacenters(available, run)?;
    Ok(contexts)
}

/// Returns kubectl's current context. If the test names one datacenter, the context stands for it.
fn current_context(required_datacenters: &[String]) -> Result<Context, ParseSettingError> {
    let datacenter = match required_datacenters {
        // The parser of `--context` validates the name. The context `-` is only a placeholder.
        [only] => format!("{only}=-").parse::<Context>()?.datacenter,
        _ => "kubernetes".to_owned(),
    };
    Ok(Context { name: None, datacenter })
}

/// An environment variable that is empty counts as unset.
fn non_empty(value: Option<&str>) -> Option<&str> {
    value.filter(|value| !value.is_empty())
}

/// Rejects an empty name, as from an unset variable: kubectl would use the context's namespace.
fn namespace(text: &str) -> Result<String, ValueError> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if text.is_empty() || !text.chars().all(is_allowed) {
        return Err(ValueError::Expected("a name of lowercase letters, digits and `-`"));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::Datacenters;

    use super::*;

    fn placed(
        given: &[&str],
        datacenters: Datacenters,
    ) -> Result<(String, Datacenters), KubernetesFlagError> {
        let given: Vec<Context> = given.iter().map(|text| text.parse().unwrap()).collect();
        let mut run = RunSettings { datacenters, ..RunSettings::default() };
        let names =
            choose_contexts(&given, &mut run)?.into_iter().map(|context| context.datacenter);
        Ok((names.collect::<Vec<_>>().join(" "), run.datacenters))
    }

    #[test]
    fn the_contexts_are_the_datacenters_of_the_test() {
        let named =
            |names: &[&str]| Datacenters::Named(names.iter().map(|name| (*name).into()).collect());
        let usual = Datacenters::Choose(1);

        assert_eq!(placed(&[], usual.clone()).unwrap(), ("kubernetes".into(), usual.clone()));
        assert_eq!(placed(&["b", "a"], usual.clone()).unwrap(), ("b a".into(), Datacenters::All));
        assert_eq!(placed(&[], named(&["eu"])).unwrap().0, "eu");
        assert_eq!(placed(&["us=x", "eu=y"], named(&["eu", "us"])).unwrap().0, "us eu");
        assert!(
            placed(&["eu=x"], named(&["eu", "us"]))
                .unwrap_err()
                .to_string()
                .contains("runs in eu, us")
        );
        assert!(placed(&["eu", "us"], named(&["eu"])).is_err(), "the workers in us would be idle");
        assert!(
            placed(&["a"], Datacenters::Choose(2))
                .unwrap_err()
                .to_string()
                .contains("2 datacenters")
        );
        assert!(placed(&["a/x", "b/x"], usual).unwrap_err().to_string().contains("two contexts"));
    }
}
