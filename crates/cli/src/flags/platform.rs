//! Flags for a run on a platform: `--on kubernetes`.

use std::path::PathBuf;
use std::time::Duration;

use hyperscale_plan::{Capabilities, Datacenters, RunSettings, Split};
use hyperscale_provision::ClusterSpec;
use hyperscale_provision::kubernetes::{Context, Cpu, Memory, Patch, Settings};
use hyperscale_yaml::Compiled;

use crate::exit::{Exit, Failure};
use crate::flags::values;

const HEADING: &str = "Kubernetes";
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Where the images of releases are published, if this build knows it.
const REPOSITORY: Option<&str> = option_env!("HYPERSCALE_IMAGE_REPOSITORY");

/// Flags for where a test runs.
#[derive(Debug, clap::Args)]
pub(crate) struct PlatformArgs {
    /// Run on workers that are started for this test and removed afterwards; needs kubectl
    #[arg(long, help_heading = HEADING, value_name = "ENGINE", value_parser = ["kubernetes"])]
    pub(crate) on: Option<String>,
    /// Number of workers in each datacenter [default: 1]
    #[arg(long, help_heading = HEADING, value_name = "N", requires = "on",
          value_parser = clap::value_parser!(u32).range(1..=5_000))]
    workers: Option<u32>,
    /// Minimum number of workers in each datacenter. The test can run with this many if the other
    /// pods fail to start [default: all]
    #[arg(long, help_heading = HEADING, value_name = "N", requires = "on",
          value_parser = clap::value_parser!(u32).range(1..))]
    min_workers: Option<u32>,
    /// CPU request for each worker, such as 2 or 500m. The CPU limit and the number of cores are
    /// this value, rounded up
    #[arg(long, help_heading = HEADING, value_name = "CORES", default_value = "1", requires = "on")]
    worker_cpu: Cpu,
    /// Memory of a worker, such as 2Gi
    #[arg(long, help_heading = HEADING, value_name = "SIZE", default_value = "512Mi", requires = "on")]
    worker_memory: Memory,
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
    /// Container image for all pods. Build the image with `packaging/build image`, and push it to
    /// your registry. This flag is required unless your binary was built with a default image
    #[arg(long, help_heading = HEADING, value_name = "IMAGE", env = "HYPERSCALE_IMAGE")]
    image: Option<String>,
    /// Strategic merge patch for all pods, as YAML or JSON; the containers are `control` and `worker`
    #[arg(long, help_heading = HEADING, value_name = "FILE", requires = "on")]
    pod_patch: Option<PathBuf>,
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
    /// The nodes to start for a test. A test that does not choose its datacenters is changed to use
    /// all.
    pub(crate) fn settings(&self, test: &mut Compiled) -> Result<(Settings, ClusterSpec), Failure> {
        let invalid = |message| Failure::new(Exit::Invalid, message);
        let workers = self.workers.unwrap_or(1);
        let min_workers = self.min_workers.unwrap_or(workers);
        if min_workers > workers {
            return Err(invalid(format!(
                "--min-workers {min_workers} is more than --workers {workers}"
            )));
        }
        let contexts = contexts(&self.contexts, &mut test.plan.run).map_err(invalid)?;
        let datacenters = contexts.iter().map(|context| context.datacenter.clone()).collect();
        let settings = Settings {
            contexts,
            namespace: self.namespace.clone(),
            image: image(
                self.image.as_deref(),
                REPOSITORY,
                test.plan.needs.contains(Capabilities::PYTHON),
            )
            .map_err(invalid)?,
            workers,
            cpu: self.worker_cpu,
            memory: self.worker_memory,
            data_bytes: test.blobs.iter().map(|(_, bytes)| bytes.len() as u64).sum(),
            patch: self.pod_patch.as_deref().map(Patch::read).transpose()?,
            has_load_balancers: self.load_balancer,
            client_timeout: self.client_timeout,
        };
        Ok((
            settings,
            ClusterSpec { datacenters, workers, min_workers, timeout: self.start_timeout },
        ))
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

/// The contexts to use. They must match the test's datacenters, so that no worker stays idle.
fn contexts(given: &[Context], run: &mut RunSettings) -> Result<Vec<Context>, String> {
    let mut named = match (&run.datacenters, &run.split) {
        (Datacenters::Named(names), _) => names.clone(),
        (_, Split::Shares(shares)) => shares.keys().cloned().collect(),
        _ => Vec::new(),
    };
    let contexts = match (given, &named[..]) {
        ([], [only]) => vec![Context {
            name: None,
            ..format!("{only}=-").parse::<Context>().map_err(|error| error.to_string())?
        }],
        ([], _) => vec![Context { name: None, datacenter: "kubernetes".to_owned() }],
        _ => given.to_vec(),
    };
    let mut names: Vec<&str> = contexts.iter().map(|context| context.datacenter.as_str()).collect();
    names.sort_unstable();
    named.sort_unstable();
    let fix = "give each datacenter a context, as --context DATACENTER=CONTEXT";
    if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(format!("two contexts would be the datacenter {}; {fix}", pair[0]));
    }
    let here = names.join(", ");
    if !named.is_empty() && named != names {
        return Err(format!(
            "the test runs in {}, but the datacenters are {here}; {fix}",
            named.join(", ")
        ));
    }
    match run.datacenters {
        Datacenters::Choose(1) if names.len() > 1 => run.datacenters = Datacenters::All,
        Datacenters::Choose(count) if usize::from(count) != names.len() => {
            return Err(format!(
                "the test runs in {count} datacenters, but these are {here}; {fix}"
            ));
        }
        Datacenters::Choose(_) | Datacenters::All | Datacenters::Named(_) => {}
    }
    Ok(contexts)
}

fn image(
    given: Option<&str>,
    repository: Option<&str>,
    needs_python: bool,
) -> Result<String, String> {
    let (package, suffix) = if needs_python { ("python-image", "-python") } else { ("image", "") };
    let (given, repository) =
        (given.filter(|it| !it.is_empty()), repository.filter(|it| !it.is_empty()));
    match (given, repository) {
        (Some(image), _) => Ok(image.to_owned()),
        (None, Some(repository)) => Ok(format!("{repository}:v{VERSION}{suffix}")),
        (None, None) => Err(format!(
            "this build has no published image. Build one in the source directory, push it to a registry that \
             your cluster can pull from, and name it:\n  \
             packaging/build {package}\n  \
             skopeo copy oci-archive:ARCHIVE docker://REGISTRY/hyperscale:v{VERSION}{suffix}\n  \
             hyperscale run … --image REGISTRY/hyperscale:v{VERSION}{suffix}"
        )),
    }
}

/// Rejects an empty name, as from an unset variable: kubectl would use the context's namespace.
fn namespace(text: &str) -> Result<String, String> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    match !text.is_empty() && text.chars().all(is_plain) {
        true => Ok(text.to_owned()),
        false => Err("expected a name of lowercase letters, digits and `-`".to_owned()),
    }
}

/// Below 10 s, one slow response from the cluster would end the test.
fn client_timeout(text: &str) -> Result<Duration, String> {
    let timeout = values::duration(text)?;
    if timeout < Duration::from_secs(10) {
        Err("expected at least 10s".to_owned())
    } else {
        Ok(timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placed(given: &[&str], datacenters: Datacenters) -> Result<(String, Datacenters), String> {
        let given: Vec<Context> = given.iter().map(|text| text.parse().unwrap()).collect();
        let mut run = RunSettings { datacenters, ..RunSettings::default() };
        let names = contexts(&given, &mut run)?.into_iter().map(|context| context.datacenter);
        Ok((names.collect::<Vec<_>>().join(" "), run.datacenters))
    }

    #[test]
    fn the_contexts_are_the_datacenters_of_the_test() {
        let named =
            |names: &[&str]| Datacenters::Named(names.iter().map(|name| (*name).into()).collect());
        let usual = Datacenters::Choose(1);

        assert_eq!(placed(&[], usual.clone()), Ok(("kubernetes".into(), usual.clone())));
        assert_eq!(placed(&["b", "a"], usual.clone()), Ok(("b a".into(), Datacenters::All)));
        assert_eq!(placed(&[], named(&["eu"])).unwrap().0, "eu");
        assert_eq!(placed(&["us=x", "eu=y"], named(&["eu", "us"])).unwrap().0, "us eu");
        assert!(placed(&["eu=x"], named(&["eu", "us"])).unwrap_err().contains("runs in eu, us"));
        assert!(placed(&["eu", "us"], named(&["eu"])).is_err(), "the workers in us would be idle");
        assert!(placed(&["a"], Datacenters::Choose(2)).unwrap_err().contains("2 datacenters"));
        assert!(placed(&["a/x", "b/x"], usual).unwrap_err().contains("two contexts"));
    }

    #[test]
    fn the_default_image_is_that_of_this_version() {
        assert_eq!(
            image(None, Some("example.com/h"), false),
            Ok(format!("example.com/h:v{VERSION}"))
        );
        assert_eq!(image(Some("own:1"), Some("example.com/h"), true), Ok("own:1".to_owned()));
        assert!(image(Some(""), Some(""), false).unwrap_err().contains("packaging/build image"));
    }
}
