//! Finds the features of a test that this operating system or this build lacks.

use hyperscale_model::built_without;
use hyperscale_plan::{Action, Capabilities, Plan, Step, walk};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_system::{UnixOnly, require_unix};
use hyperscale_yaml::Compiled;
use serde_json::Value;

use crate::nodes::local_capabilities;

/// Refuses a test that the worker of a local run cannot run. Once its `setup` has run, a job would
/// wait for another worker, and none can come.
pub(crate) fn check_local_worker(test: &Compiled) -> Result<(), Failure> {
    check_system(test).map_err(Failure::invalid)?;

    if let Some(feature) = local_capabilities().missing_feature(&test.plan.needs) {
        return Err(Failure::invalid(built_without(feature)));
    }

    if let Some(exit) = exit_without_browser(test)
        && let Err(error) = hyperscale_protocol_browser::Setup::read()
    {
        return Err(Failure::new(exit, error.to_string()));
    }
    Ok(())
}

/// The exit code with which a test would end without a browser, if it is sure to use one. A test
/// that only may use a browser still runs, and each use fails with the same advice.
fn exit_without_browser(test: &Compiled) -> Option<Exit> {
    if !test.plan.needs.contains(Capabilities::BROWSER) {
        return None;
    }

    let workflows = &test.plan.workflows;
    let has_browser_scenario = |bundle: Value| {
        let scenarios = &bundle["options"]["scenarios"];
        workflows.iter().any(|workflow| !scenarios[&workflow.name]["options"]["browser"].is_null())
    };
    if bundles(test).any(has_browser_scenario) {
        return Some(Exit::Aborted);
    }

    // A step does not abort its test. It fails, and so does a test in which all steps fail.
    let has_step = workflows.iter().any(|workflow| has_unconditional_browser_step(&workflow.steps));
    has_step.then_some(Exit::ThresholdFailed)
}

fn has_unconditional_browser_step(steps: &[Step]) -> bool {
    steps.iter().filter(|step| step.when.is_none()).any(|step| match &step.action {
        Action::Request(request) => request.call.protocol == "browser",
        Action::Group(steps)
        | Action::Parallel(steps)
        | Action::Guarded { steps, .. }
        | Action::Retried { steps, .. } => has_unconditional_browser_step(steps),
        _ => false,
    })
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
    bundles(test).any(|bundle| bundle["modules"].get("hyperscale/plugin").is_some())
}

/// Returns the bundle of each script in a test.
fn bundles(test: &Compiled) -> impl Iterator<Item = Value> {
    let scripts = &test.plan.scripts;
    let blobs =
        test.blobs.iter().filter(|(hash, _)| scripts.iter().any(|script| script.bundle == *hash));
    // The bundler has just written this JSON, so it is valid.
    blobs.map(|(_, json)| serde_json::from_slice(json).unwrap_or_default())
}
