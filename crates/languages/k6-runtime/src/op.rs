//! A call of a script, prepared for a core.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use hyperscale_engine::Run;
use hyperscale_expr::EvalError;
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::{Action, JsonTemplate, Load, LoadKind, ScriptPart, ScriptStep, Workflow};
use hyperscale_runtime_support::K6Metric;

use crate::source::{Source, Sources};
use crate::vu_numbers::{Numbers, Vus};

/// A call of a script function, with its loaded source and its argument.
pub(crate) struct ScriptOp {
    /// The call in the plan.
    pub(crate) step: ScriptStep,
    pub(crate) source: Rc<Source>,
    argument: Argument,
    numbers: OnceCell<Numbers>,
}

enum Argument {
    /// JSON, if there is an argument. A value that another workflow has published is constant too.
    Constant(Option<Arc<str>>),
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
    ) -> Result<Self, EvalError> {
        let argument = match &step.argument {
            None => Argument::Constant(None),
            Some(JsonTemplate::Constant(json)) => Argument::Constant(Some(json.as_str().into())),
            Some(JsonTemplate::Placeholder(Expr::Var(Var::Published(workflow, name)))) => {
                let published = run.work.context.get(*workflow, name);
                Argument::Constant(published.map(|value| value.json_text().into()))
            }
            Some(template) => Argument::Variable(template.clone()),
        };
        let source = sources.of(step, run)?;
        Ok(Self { step: step.clone(), source, argument, numbers: OnceCell::new() })
    }

    /// The argument of the next call, as JSON. `render` fills in its placeholders, if it has any.
    ///
    /// # Errors
    ///
    /// If `render` fails.
    pub(crate) fn argument(
        &self,
        render: impl FnOnce(&JsonTemplate) -> Result<String, EvalError>,
    ) -> Result<Option<Arc<str>>, EvalError> {
        match &self.argument {
            Argument::Constant(json) => Ok(json.clone()),
            Argument::Variable(template) => render(template).map(|json| Some(json.into())),
        }
    }

    /// The number of VUs of a core that exist from the start, and so run their init code before the
    /// load.
    pub(crate) fn first_vus(&self, run: &Run) -> u64 {
        match &run.workflow().load {
            Load::ExternallyControlled { vus, .. } => run.slice.count(u64::from(*vus)),
            load if load.kind() == LoadKind::Arrivals => {
                run.slice.count(self.first_vus_of(run.workflow()).unwrap_or(1))
            }
            load => load.cores_max(&run.slice),
        }
    }

    fn first_vus_of(&self, workflow: &Workflow) -> Option<u64> {
        let first = &self.source.settings.scenarios[&workflow.name]["preAllocatedVUs"];
        let first = first.as_u64().or_else(|| first.as_str()?.parse().ok());
        first.map(|first| first.min(u64::from(workflow.load.vus_max())))
    }

    /// The numbering of its VUs. The first call also records `vus_max`.
    pub(crate) fn numbers(&self, run: &Run) -> &Numbers {
        self.numbers.get_or_init(|| {
            let is_load = |known: &&Workflow| match known.steps.first().map(|step| &step.action) {
                Some(Action::Script(step)) => step.part == ScriptPart::Iteration,
                _ => true,
            };
            let vus = |workflow| Vus::of(workflow, self.first_vus_of(workflow));
            let loads = || run.plan().workflows.iter().filter(is_load);
            let numbers = Numbers::of_all(&loads().map(vus).collect::<Vec<_>>());
            if self.step.part != ScriptPart::Step {
                record_vus_max(run, &self.source, numbers.first().map_or(0, |it| it.vus_max));
            }
            let own = loads().position(|known| known.name == run.workflow().name);
            own.and_then(|own| numbers.into_iter().nth(own)).unwrap_or_default()
        })
    }
}

pub(crate) fn record_vus_max(run: &Run, source: &Source, vus: u64) {
    #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
    let value = (K6Metric::VusMax as usize, vus as f64);
    let at = run.clock.now();
    source.meters.borrow().record(&mut run.recorder.borrow_mut(), value, || at, |_, _| false);
}
