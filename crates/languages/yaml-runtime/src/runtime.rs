//! Test files as a runtime of the engine.

use std::pin::Pin;
use std::rc::Rc;

use hyperscale_engine::{
    Behavior, Flow, Lifecycle, MoveEffects, Program, Run, Runtime, RuntimeError, SavedVu, Spawner,
    Vu,
};
use hyperscale_plan::RuntimeName;
use hyperscale_runtime_support::{ScriptFunction, ScriptLanguage};

use crate::compile::compile_workflow;
use crate::steps::{CompiledWorkflow, Op, OpKind};
use crate::vu::{StepState, StepVu};

/// The runtime for YAML tests.
#[derive(Debug)]
pub struct StepRuntime {
    /// The language of `script` steps. Without one, a workflow with such a step is refused.
    pub scripts: Option<&'static dyn ScriptLanguage>,
}

impl Runtime for StepRuntime {
    fn name(&self) -> RuntimeName {
        RuntimeName::Yaml
    }

    fn load(&self, run: &Run) -> Result<Rc<dyn Program>, RuntimeError> {
        Ok(Rc::new(compile_workflow(run, self.scripts)?))
    }
}

impl CompiledWorkflow {
    /// The script whose init code runs before the load.
    fn first_script(&self) -> Option<&dyn ScriptFunction> {
        self.setup.iter().chain(&self.steps).find_map(|op| match &op.kind {
            OpKind::Script(script) => Some(&**script),
            _ => None,
        })
    }
}

impl Program for CompiledWorkflow {
    fn spawn(self: Rc<Self>, vu: Vu, saved: Option<SavedVu>, spawner: Spawner<'_>) {
        let mut state = StepState::new(&vu);
        state.script = saved;
        spawner.spawn(StepVu { vu, program: self, state });
    }

    fn lifecycle(&self) -> Lifecycle {
        Lifecycle {
            has_start: !self.setup.is_empty(),
            has_clean_up: !self.finally.is_empty(),
            has_close: false,
            has_stop: !self.teardown.is_empty(),
            has_requests: self.has_requests,
        }
    }

    fn move_effects(&self, run: &Run) -> MoveEffects {
        crate::moves::move_effects(run.plan(), run.workflow())
    }

    fn vus_to_prepare(&self, run: &Run) -> u64 {
        self.first_script().map_or(0, |script| script.initial_vus(run))
    }

    fn prepare_vu(&self, mut vu: Vu) -> Pin<Box<dyn Future<Output = Option<SavedVu>> + '_>> {
        Box::pin(async move { self.first_script()?.instantiate(&mut vu).await })
    }
}

impl StepVu {
    #[expect(clippy::manual_async_fn, reason = "an async function would store its arguments twice")]
    #[inline(always)]
    fn run_phase(
        &mut self,
        steps_of: impl Fn(&CompiledWorkflow) -> &[Op],
    ) -> impl Future<Output = Flow> {
        async move {
            // An interrupted step has not restored this.
            self.iteration.on_error = None;
            let program = Rc::clone(&self.program);
            self.run_steps(steps_of(&program)).await
        }
    }
}

impl Behavior for StepVu {
    fn start(&mut self) -> impl Future<Output = Flow> {
        self.run_phase(|program| &program.setup)
    }

    #[inline(always)] // A call would copy the whole future twice.
    fn iterate(&mut self) -> impl Future<Output = Flow> {
        self.state.captured.update(&self.vu.locals);
        if let Some(visit) = &mut self.state.visit
            && !self.vu.position.continues_session
        {
            visit.begin_iteration(self.vu.run.renews_cookies);
        }
        self.run_phase(|program| &program.steps)
    }

    fn forget_user(&mut self) {
        self.state = StepState::new(&self.vu);
    }

    fn clean_up(&mut self) -> impl Future<Output = Flow> {
        self.run_phase(|program| &program.finally)
    }

    fn stop(&mut self) -> impl Future<Output = Flow> {
        self.run_phase(|program| &program.teardown)
    }
}
