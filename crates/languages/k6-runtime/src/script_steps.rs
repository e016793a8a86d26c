//! Lets the steps of YAML tests call JavaScript functions.

use std::rc::Rc;
use std::sync::Arc;

use hyperscale_engine::{Flow, Run, RuntimeError, SavedVu, Vu};
use hyperscale_expr::EvalError;
use hyperscale_plan::{ScriptStep, StepIndex};
use hyperscale_runtime_support::{
    LocalFuture, RenderJson, ScriptFunction, ScriptLanguage, ScriptLoader, SharedScriptState,
};

use crate::call::call_script;
use crate::host::ScriptVu;
use crate::init::prepare_script;
use crate::op::ScriptOp;
use crate::runtime::K6Runtime;
use crate::source::{SharedByCores, Sources};

/// What a VU keeps between calls: one instance of each script whose init code it has run.
type Instances = Vec<Box<ScriptVu>>;

impl ScriptLanguage for K6Runtime {
    fn loader(&self, run: &Run, shared: &SharedScriptState) -> Box<dyn ScriptLoader> {
        let shared = shared.get_or_init(|| Arc::new(SharedByCores::default()));
        // Only this function fills `shared`, so the downcast succeeds.
        let shared = Arc::clone(shared).downcast().unwrap_or_default();
        Box::new(Sources::new(run, shared))
    }
}

impl ScriptLoader for Sources {
    fn load(
        &mut self,
        step: &ScriptStep,
        run: &Run,
    ) -> Result<Box<dyn ScriptFunction>, RuntimeError> {
        Ok(Box::new(ScriptOp::new(step, run, self)?))
    }
}

impl ScriptFunction for ScriptOp {
    fn step_index(&self) -> StepIndex {
        self.step.step
    }

    fn initial_vus(&self, run: &Run) -> u64 {
        self.initial_vus_of_core(run)
    }

    fn instantiate<'a>(&'a self, vu: &'a mut Vu) -> LocalFuture<'a, Option<SavedVu>> {
        Box::pin(async move {
            let instances: Instances = vec![prepare_script(vu, self).await?];
            Some(Box::new(instances) as SavedVu)
        })
    }

    fn next_argument(&self, render: RenderJson<'_>) -> Result<Option<Arc<str>>, EvalError> {
        self.argument(render)
    }

    fn call<'a>(
        &'a self,
        vu: &'a mut Vu,
        instance: &'a mut Option<SavedVu>,
        argument: Option<Arc<str>>,
    ) -> LocalFuture<'a, Result<Flow, EvalError>> {
        Box::pin(async move {
            let saved = instance.get_or_insert_with(|| Box::new(Instances::new()));
            let Some(instances) = saved.downcast_mut::<Instances>() else {
                return Err(EvalError("the VU has the state of another language".to_owned()));
            };

            let index =
                instances.iter().position(|script| Rc::ptr_eq(&script.source, &self.source));
            let mut script = index.map(|index| instances.swap_remove(index));
            let flow = call_script(vu, &mut script, self, argument).await;
            instances.extend(script);
            flow
        })
    }
}
