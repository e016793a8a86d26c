//! Minimal plans, which tests modify as needed.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::BlobHash;
use hyperscale_plan::{
    Action, Load, PLAN_FORMAT, Plan, Script, ScriptIndex, ScriptPart, ScriptStep, Step, StepIndex,
    StepName, Workflow,
};

/// Four VUs without steps for 20 s, with a graceful stop of 5 s.
pub fn workflow(name: &str) -> Workflow {
    Workflow {
        name: name.to_owned(),
        after: Default::default(),
        load: Load::ConstantVus { vus: 4, duration: Duration::from_secs(20) },
        steps: Vec::new(),
        locals: Vec::new(),
        publish: Vec::new(),
        start_after: Duration::ZERO,
        graceful_stop: Duration::from_secs(5),
        cores: None,
        on_error: Default::default(),
        vu_setup: Vec::new(),
        vu_teardown: Vec::new(),
        finally: Vec::new(),
        ceiling: None,
        is_directed: false,
    }
}

/// A plan of these workflows with the default settings. It names one step, `a/get`.
pub fn plan(workflows: Vec<Workflow>) -> Plan {
    let name = "a/get".to_owned();
    Plan {
        format: PLAN_FORMAT,
        name: "test".to_owned(),
        description: None,
        labels: BTreeMap::new(),
        vars: BTreeMap::new(),
        env: BTreeMap::new(),
        secrets: Vec::new(),
        net: Default::default(),
        protocols: BTreeMap::new(),
        data: Vec::new(),
        workflows,
        steps: vec![StepName {
            workflow: Default::default(),
            name,
            tags: Default::default(),
            is_preparation: false,
        }],
        checks: Vec::new(),
        metrics: Vec::new(),
        scripts: Vec::new(),
        thresholds: Vec::new(),
        run: Default::default(),
        policies: Default::default(),
        needs: Default::default(),
        source: None,
        invocation: None,
    }
}

/// The blob of the script in a [`script_plan`]. No engine can run it.
pub const SCRIPT_BUNDLE: &[u8] = b"a script";

/// A plan whose workflows are the scenarios of a script.
pub fn script_plan(mut workflows: Vec<Workflow>) -> Plan {
    let call = ScriptStep {
        step: StepIndex(0),
        script: ScriptIndex(0),
        is_interrupted_on_cancel: false,
        function: "default".to_owned(),
        argument: None,
        result: None,
        part: ScriptPart::Iteration,
        env: BTreeMap::new(),
        tags: Default::default(),
    };
    for workflow in &mut workflows {
        let action = Action::Script(Box::new(call.clone()));
        workflow.steps = vec![Step { when: None, name: None, action }];
    }

    let script = Script { bundle: BlobHash::of(SCRIPT_BUNDLE), files: Vec::new() };
    Plan { scripts: vec![script], ..plan(workflows) }
}
