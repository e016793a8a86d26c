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
        let mut supported = Capabilities::all();
        supported.remove(Capabilities::PYTHON);
        for protocol in hyperscale_protocols::ALL.0 {
            if protocol.unavailable_reason().is_some() {
                supported.remove(&format!("step.{}", protocol.name()));
            }
        }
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
}
