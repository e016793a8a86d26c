//! Finds the features of a test that this operating system or this build lacks.

use hyperscale_model::built_without;
use hyperscale_plan::{Action, Capabilities, Plan, walk};
use hyperscale_runner::exit::Failure;
use hyperscale_system::{UnixOnly, require_unix};
use hyperscale_yaml::Compiled;

use crate::nodes::local_capabilities;

/// Refuses a test that the worker of a local run cannot run.
pub(crate) fn check_local_worker(test: &Compiled) -> Result<(), Failure> {
    check_system(test).map_err(Failure::invalid)?;

    let supported = local_capabilities();
    let mut missing = test.plan.needs.names().filter(|name| !supported.contains(name));
    match missing.find_map(Capabilities::feature_for) {
        Some(feature) => Err(Failure::invalid(built_without(feature))),
        None => Ok(()),
    }
}

/// Refuses a test that this operating system cannot run, although it can submit it to a cluster.
pub(crate) fn check_system(test: &Compiled) -> Result<(), UnixOnly> {
    if test.plan.needs.contains(Capabilities::BROWSER) {
        hyperscale_protocol_browser::Setup::check_system()?;
    }

    match require_unix("plug-ins") {
        Err(refusal) if has_plugin_steps(&test.plan) || imports_plugin_module(test) => Err(refusal),
        _ => Ok(()),
    }
}

/// The needs of a plan do not list plug-ins, because workers of all releases support them.
fn has_plugin_steps(plan: &Plan) -> bool {
    let mut has_plugin = false;
    for workflow in &plan.workflows {
        walk::steps(workflow, &mut |step| {
            if let Action::Request(request) = &step.action
                && let Some(protocol) = hyperscale_protocols::ALL.find(&request.call.protocol)
            {
                has_plugin |= protocol.spec.runs_programs;
            }
        });
    }
    has_plugin
}

fn imports_plugin_module(test: &Compiled) -> bool {
    let scripts = &test.plan.scripts;
    let mut bundles =
        test.blobs.iter().filter(|(hash, _)| scripts.iter().any(|script| script.bundle == *hash));
    bundles.any(|(_, json)| {
        // The bundler has just written this JSON, so it is valid.
        let bundle: serde_json::Value = serde_json::from_slice(json).unwrap_or_default();
        bundle["modules"].get("hyperscale/plugin").is_some()
    })
}
