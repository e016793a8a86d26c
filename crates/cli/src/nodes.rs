//! Shared by the commands that start nodes or create their certificates.

use std::io::Write as _;
use std::sync::LazyLock;

use hyperscale_k6_runtime::K6Runtime;
use hyperscale_locust_runtime::PythonRuntime;
use hyperscale_model::Role;
use hyperscale_node::{NodeError, Runtimes};
use hyperscale_plan::Capabilities;
use hyperscale_runner::exit::{Failure, exit_of_node};
use hyperscale_yaml_runtime::StepRuntime;

const YAML_RUNTIME: StepRuntime = StepRuntime { scripts: Some(&K6Runtime) };

/// The test languages.
pub(crate) const RUNTIMES: Runtimes =
    &[&K6Runtime, &PythonRuntime { is_allowed: true }, &YAML_RUNTIME];
/// The same for a worker without `--allow-python`.
pub(crate) const CONFINED_RUNTIMES: Runtimes =
    &[&K6Runtime, &PythonRuntime { is_allowed: false }, &YAML_RUNTIME];

/// Returns what a worker with [`RUNTIMES`] can run at this moment.
pub(crate) fn capabilities() -> Capabilities {
    let mut capabilities = confined_capabilities();
    if hyperscale_locust::has_interpreter() {
        capabilities.insert(Capabilities::PYTHON);
    }
    capabilities
}

/// Returns what the worker of a local run can run. It uses the Python that has read the test.
///
/// No other worker can join, so this one also takes a test that may need a browser. A script can
/// import `k6/browser` without using it, and the first use says how to set up browsers.
pub(crate) fn local_capabilities() -> Capabilities {
    let mut capabilities = confined_capabilities();
    capabilities.insert(Capabilities::PYTHON);
    capabilities.insert(Capabilities::BROWSER);
    capabilities
}

/// Returns what a worker with [`CONFINED_RUNTIMES`] can run at this moment.
pub(crate) fn confined_capabilities() -> Capabilities {
    static OF_BUILD: LazyLock<Capabilities> = LazyLock::new(|| {
        let mut supported = hyperscale_yaml::supported_capabilities(hyperscale_protocols::ALL);
        supported.merge(&hyperscale_k6::supported_capabilities());
        if !cfg!(feature = "http3") {
            supported.remove_feature("http3");
        }
        if !cfg!(feature = "ntlm") {
            supported.remove_feature("ntlm");
        }
        if !hyperscale_net::HAS_OPENSSL {
            supported.remove_feature("openssl");
        }
        supported
    });

    let mut capabilities = OF_BUILD.clone();
    if !hyperscale_protocol_browser::Setup::exists() {
        capabilities.remove(Capabilities::BROWSER);
    }
    capabilities
}

/// Converts an error that has stopped a running node.
pub(crate) fn run_failure(error: &NodeError) -> Failure {
    Failure::caused(exit_of_node(error), "the node has stopped", error)
}

/// Prints a line that scripts may wait for.
pub(crate) fn announce(line: &str) {
    drop(writeln!(std::io::stdout(), "{line}"));
}

pub(crate) fn role(name: &str) -> Option<Role> {
    match name {
        "gate" => Some(Role::Gate),
        "manager" => Some(Role::Manager),
        "worker" => Some(Role::Worker),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_can_name_the_feature_of_each_protocol_that_it_lacks() {
        for protocol in hyperscale_protocols::ALL.0 {
            let Some(reason) = protocol.unavailable_reason() else { continue };

            let feature = Capabilities::feature_for(&format!("step.{}", protocol.name()));

            assert_eq!(feature.map(hyperscale_model::built_without), Some(reason));
        }
    }

    #[test]
    fn only_entries_that_earlier_releases_lack_keep_tests_from_their_workers() {
        let supported = capabilities();

        // A new key, choice, function, or module appears here by itself. Add its name.
        let mut added = vec![
            #[cfg(feature = "ntlm")]
            "auth.ntlm",
            "bandwidth.download",
            "bandwidth.upload",
            "browser_action.frame",
            "browser_action.upload",
            "capture.header=regex",
            "certificate.cert",
            "certificate.hosts",
            "certificate.key",
            "certificate.password",
            "check.openapi",
            "check.operation",
            "check.schema",
            "data.batch",
            "data.lines",
            "defaults.pause",
            "defaults.send_credentials_to",
            "env.public",
            "function.escape",
            "function.merge",
            "function.pad_left",
            "function.random_string=alphabet",
            "function.redirected",
            "function.set_at",
            "function.shuffle",
            "function.time_add",
            "function.time_millis",
            "function.time_parse",
            "function.without",
            "http.min_connections",
            "http.referer",
            "lifecycle.max_duration",
            "lifecycle.steps",
            "lifecycle.tags",
            "load.directed",
            "mcp.revision",
            "mcp.revision=2025-11-25",
            "mcp.revision=2026-07-28",
            "module.k6/x/dotenv",
            "module.k6/x/faker",
            "nats.servers",
            "net.bandwidth",
            "net.no_proxy",
            "net.origins",
            "observe.database",
            "observe.prometheus",
            "observed_database.every",
            "observed_database.name",
            "observed_database.url",
            "observed_prometheus.bearer",
            "observed_prometheus.every",
            "observed_prometheus.name",
            "observed_prometheus.queries",
            "observed_prometheus.select",
            "observed_prometheus.tenant",
            "observed_prometheus.url",
            "output.errors",
            "output.failures",
            "output.stages",
            "output.steps",
            "part.template",
            "pause.every",
            "pause.until",
            "save.file",
            "save.values",
            "scrape.name",
            "step.on_error",
            "step.on_error=abort",
            "step.on_error=continue",
            "step.on_error=end-iteration",
            "step.on_error=end-vu",
            "step.page",
            "step.resources=exclude",
            "step.save",
            "step.stop=session",
            "step.stop=test",
            "step.template",
            "test.setup",
            "test.teardown",
            "threshold.server",
            "tls.certs",
            "tls.ciphers",
            "tls.max=1.0",
            "tls.max=1.1",
            "tls.min=1.0",
            "tls.min=1.1",
            "tls.password",
            "workflow.bandwidth",
            "workflow.graceful_stop=long",
        ];
        if !hyperscale_net::HAS_OPENSSL {
            added.retain(|name| !name.starts_with("tls.min=") && !name.starts_with("tls.max="));
        }
        assert_eq!(Vec::from_iter(supported.newer_than_baseline()), added);
    }
}
