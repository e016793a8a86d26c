//! Makes the workflows of a script's plan: `setup()`, then the scenarios, then `teardown()`.
//!
//! Each workflow has a single step, which calls a function of the script.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{StepIndex, StepName, Tags};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::{
    Action, After, JsonTemplate, Load, LocalIndex, OnError, Plan, Publish, ScriptIndex, ScriptPart,
    ScriptStep, Step, Workflow,
};
use hyperscale_script::Dialect;

use crate::duration::parse_duration_option;
use crate::error::OptionsError;
use crate::scenario::{DEFAULT_GRACE, Scenario};
use crate::table::{Values, string_entries};

/// The workflow of `setup()` is the first, if there is one.
const SETUP: WorkflowIndex = WorkflowIndex(0);
/// The name under which `setup()` publishes what it returns.
const SETUP_DATA: &str = "data";
/// Added to the planned duration for the job's deadline.
const DEADLINE_MARGIN: Duration = Duration::from_secs(300);
/// `setup()` and `teardown()` enforce their own timeouts; this margin covers a worker that fails
/// to.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(10);
/// The default of `setupTimeout` and `teardownTimeout`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// Which of `setup()` and `teardown()` run.
#[derive(Clone, Copy)]
pub(super) struct Lifecycle {
    pub(super) setup: bool,
    pub(super) teardown: bool,
}

/// Adds all workflows to a plan that has none, and sets its deadline.
pub(super) fn add_workflows(
    plan: &mut Plan,
    scenarios: &[Scenario],
    lifecycle: Lifecycle,
    options: &Values,
    dialect: Dialect,
) -> Result<(), OptionsError> {
    let tags = string_entries(options, "tags");
    let mut builder = Builder { plan, options, tags, dialect, has_setup: false };
    if lifecycle.setup {
        builder.add_setup(&unused_name("setup", scenarios))?;
    }
    for scenario in scenarios {
        builder.add_scenario(scenario);
    }
    if scenarios.is_empty() {
        builder.add_idle();
    }
    if lifecycle.teardown {
        builder.add_teardown(&unused_name("teardown", scenarios))?;
    }

    // The planned duration is capped by the deadline, so the earlier deadline is lifted first.
    plan.run.deadline = Duration::MAX;
    let grace: Duration = plan.workflows.iter().map(|workflow| workflow.graceful_stop).sum();
    plan.run.deadline = plan.planned_duration() + grace + DEADLINE_MARGIN;
    Ok(())
}

struct Builder<'a> {
    plan: &'a mut Plan,
    options: &'a Values,
    /// The option `tags`, which applies to all workflows.
    tags: Vec<(String, String)>,
    dialect: Dialect,
    /// Set once `setup()` is added. Later workflows wait for it, and get its result as an argument.
    has_setup: bool,
}

impl Builder<'_> {
    fn add_setup(&mut self, name: &str) -> Result<(), OptionsError> {
        let mut max_duration = self.timeout("setupTimeout")? + TIMEOUT_MARGIN;
        if !self.options.contains_key("setupTimeout") {
            // The engine extends the default limit of a setup() that makes progress.
            max_duration += hyperscale_model::extensions_max();
        }

        // The result goes into the workflow's only variable, which is published to the others.
        let local = LocalIndex(0);
        let call = ScriptStep { result: Some(local), ..self.call("setup", ScriptPart::Setup) };
        let workflow = self.add_workflow(name, Load::Once { max_duration }, Some(call));
        workflow.locals = vec![SETUP_DATA.to_owned()];
        workflow.publish = vec![Publish { name: SETUP_DATA.to_owned(), local, collect: None }];
        self.has_setup = true;
        Ok(())
    }

    fn add_scenario(&mut self, scenario: &Scenario) {
        let mut call = self.call(&scenario.function, ScriptPart::Iteration);
        call.env = scenario.env.iter().cloned().collect();
        call.tags = self.tags.iter().chain(&scenario.tags).cloned().collect();

        let workflow = self.add_workflow(&scenario.name, scenario.load.clone(), Some(call));
        workflow.start_after = scenario.start;
        workflow.graceful_stop = scenario.graceful_stop;
    }

    /// Adds a workflow without steps, so that an execution segment without load still has its
    /// `setup()`, `teardown()`, thresholds and summary.
    fn add_idle(&mut self) {
        self.add_workflow("idle", Load::Once { max_duration: TIMEOUT_MARGIN }, None);
    }

    fn add_teardown(&mut self, name: &str) -> Result<(), OptionsError> {
        let max_duration = self.timeout("teardownTimeout")? + TIMEOUT_MARGIN;
        let first_scenario = u16::from(self.has_setup);
        let count = u16::try_from(self.plan.workflows.len())
            .map_err(|_overflow| OptionsError::TooManyScenarios)?;

        let call = self.call("teardown", ScriptPart::Teardown);
        let workflow = self.add_workflow(name, Load::Once { max_duration }, Some(call));
        // teardown() runs after all scenarios, even if they fail.
        workflow.after = After {
            workflows: (first_scenario..count).map(WorkflowIndex).collect(),
            any_end: true,
        };
        Ok(())
    }

    fn timeout(&self, option: &'static str) -> Result<Duration, OptionsError> {
        match self.options.get(option) {
            Some(value) => Ok(parse_duration_option(option, value)?),
            None => Ok(DEFAULT_TIMEOUT),
        }
    }

    /// Returns the step for the next workflow that is added.
    fn call(&self, function: &str, part: ScriptPart) -> ScriptStep {
        let setup_data = Expr::Var(Var::Published(SETUP, SETUP_DATA.into()));
        ScriptStep {
            step: StepIndex(next_index(self.plan.steps.len())),
            script: ScriptIndex(0),
            function: function.to_owned(),
            argument: self.has_setup.then_some(JsonTemplate::Placeholder(setup_data)),
            result: None,
            part,
            env: BTreeMap::new(),
            is_interrupted_on_cancel: self.dialect == Dialect::K6,
            tags: self.tags.iter().cloned().collect(),
        }
    }

    /// Adds a workflow with default settings, and the name under which its requests are counted.
    /// `call` is its only step, or `None` for a workflow that does nothing.
    fn add_workflow(&mut self, name: &str, load: Load, call: Option<ScriptStep>) -> &mut Workflow {
        self.plan.steps.push(StepName {
            workflow: WorkflowIndex(next_index(self.plan.workflows.len())),
            name: format!("{name}/requests"),
            tags: Tags::default(),
            is_preparation: false,
        });

        let step = call.map(|call| Step {
            name: None,
            when: None,
            action: Action::Script(Box::new(call)),
        });
        let mut after = After::default();
        if self.has_setup {
            after.workflows.push(SETUP);
        }

        self.plan.workflows.push_mut(Workflow {
            name: name.to_owned(),
            after,
            load,
            steps: step.into_iter().collect(),
            locals: Vec::new(),
            publish: Vec::new(),
            start_after: Duration::ZERO,
            graceful_stop: DEFAULT_GRACE,
            // The workflow gets as many cores as its load needs.
            cores: None,
            on_error: OnError::Continue,
            vu_setup: Vec::new(),
            vu_teardown: Vec::new(),
            finally: Vec::new(),
            // Its load cannot be scaled above 100% of the plan.
            ceiling: None,
            is_directed: false,
        })
    }
}

/// Returns the index after `count` items. It can saturate, because so large a plan fails
/// validation.
fn next_index(count: usize) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX)
}

/// Appends `_` to a name until no scenario has it.
fn unused_name(preferred: &str, scenarios: &[Scenario]) -> String {
    let mut name = preferred.to_owned();
    while scenarios.iter().any(|scenario| scenario.name == name) {
        name.push('_');
    }
    name
}
