//! A call of a script, prepared for a core.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use hyperscale_engine::Run;
use hyperscale_expr::EvalError;
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::{Action, JsonTemplate, Load, LoadKind, ScriptPart, ScriptStep, Workflow};
use hyperscale_runtime_support::K6Metric;

use crate::error::SourceError;
use crate::setup_data::CallArgument;
use crate::source::{Source, Sources};
use crate::vu_numbers::{PlannedVus, VuNumbers};

/// A call of a script function, with its loaded source and its argument.
pub(crate) struct ScriptOp {
    /// The call in the plan.
    pub(crate) step: ScriptStep,
    pub(crate) source: Rc<Source>,
    argument: Argument,
    numbers: OnceCell<VuNumbers>,
}

enum Argument {
    /// A value that another workflow has published is constant too. It is `None` if that has failed.
    Constant(Option<CallArgument>),
    Variable(JsonTemplate),
}

impl std::fmt::Debug for ScriptOp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScriptOp").field("step", &self.step).finish_non_exhaustive()
    }
}

impl ScriptOp {
    /// Prepares a call, and reads its script unless an earlier call has.
    ///
    /// # Errors
    ///
    /// If the script is missing or invalid.
    pub(crate) fn new(
        step: &ScriptStep,
        run: &Run,
        sources: &mut Sources,
    ) -> Result<Self, SourceError> {
        let source = sources.get_or_read(step, run)?;
        let constant = |json: &str| Argument::Constant(Some(CallArgument::Json(json.into())));
        let argument = match &step.argument {
            None => Argument::Constant(Some(CallArgument::Undefined)),
            Some(JsonTemplate::Constant(json)) => constant(json),
            Some(JsonTemplate::Placeholder(Expr::Var(Var::Published(workflow, name)))) => {
                match run.work.context.get(*workflow, name) {
                    None => Argument::Constant(None),
                    Some(value) if step.part == ScriptPart::Step => constant(&value.json_text()),
                    Some(value) => {
                        Argument::Constant(Some(source.shared.setup_data(value, &run.work)?))
                    }
                }
            }
            Some(template) => Argument::Variable(template.clone()),
        };
        Ok(Self { step: step.clone(), source, argument, numbers: OnceCell::new() })
    }

    /// The argument of the next call as JSON, if it has placeholders, which `render` fills in.
    ///
    /// # Errors
    ///
    /// If `render` fails.
    pub(crate) fn argument(
        &self,
        render: impl FnOnce(&JsonTemplate) -> Result<String, EvalError>,
    ) -> Result<Option<Arc<str>>, EvalError> {
        match &self.argument {
            Argument::Constant(_) => Ok(None),
            Argument::Variable(template) => render(template).map(|json| Some(json.into())),
        }
    }

    /// The argument of all calls, unless it has placeholders or its workflow has failed.
    pub(crate) fn constant_argument(&self) -> Option<CallArgument> {
        match &self.argument {
            Argument::Constant(argument) => argument.clone(),
            Argument::Variable(_) => None,
        }
    }

    /// The number of VUs of a core that exist from the start, and so run their init code before the
    /// load.
    pub(crate) fn initial_vus_of_core(&self, run: &Run) -> u64 {
        match &run.workflow().load {
            Load::ExternallyControlled { vus, .. } => run.slice.count(u64::from(*vus)),
            load if load.kind() == LoadKind::Arrivals => {
                run.slice.count(self.preallocated_vus(run.workflow()).unwrap_or(1))
            }
            load => load.cores_max(&run.slice),
        }
    }

    /// The option `preAllocatedVUs` of a scenario, which a script can give as a number or a string.
    pub(crate) fn preallocated_vus(&self, workflow: &Workflow) -> Option<u64> {
        let option = &self.source.settings.scenarios[&workflow.name]["preAllocatedVUs"];
        let count = option.as_u64().or_else(|| option.as_str()?.parse().ok())?;
        Some(count.min(u64::from(workflow.load.vus_max())))
    }

    /// The numbering of the workflow's VUs. The first call also records the metric `vus_max`.
    pub(crate) fn numbers(&self, run: &Run) -> &VuNumbers {
        self.numbers.get_or_init(|| self.assign_numbers(run))
    }

    fn assign_numbers(&self, run: &Run) -> VuNumbers {
        let mut workflows = run.plan().workflows.iter().filter(|workflow| is_numbered(workflow));
        let planned: Vec<PlannedVus> = workflows
            .clone()
            .map(|workflow| PlannedVus::of(workflow, self.preallocated_vus(workflow)))
            .collect();
        let mut numberings = VuNumbers::of_all(&planned);

        if self.step.part != ScriptPart::Step {
            let vus_max = numberings.first().map_or(0, |numbers| numbers.vus_max);
            record_vus_max(run, &self.source, vus_max);
        }

        match workflows.position(|workflow| workflow.name == run.workflow().name) {
            Some(index) => numberings.swap_remove(index),
            None => VuNumbers::default(),
        }
    }
}

/// Whether a workflow's VUs take part in the numbering of the whole test. Of the workflows that
/// begin with a script call, only scenarios do, and not `setup()` or `teardown()`.
fn is_numbered(workflow: &Workflow) -> bool {
    match workflow.steps.first().map(|step| &step.action) {
        Some(Action::Script(step)) => step.part == ScriptPart::Iteration,
        _ => true,
    }
}

/// Records the gauge `vus_max`, which has no tags.
pub(crate) fn record_vus_max(run: &Run, source: &Source, vus: u64) {
    #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
    let value = (K6Metric::VusMax as usize, vus as f64);
    let at = run.clock.now();
    source.meters.borrow().record(&mut run.recorder.borrow_mut(), value, || at, |_, _| false);
}
