//! A VU that runs steps.

use std::cell::OnceCell;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

use hyperscale_engine::{Flow, SavedVu, Vu};
use hyperscale_expr::{EvalError, Render as _, Scope};
use hyperscale_runtime_support::ScriptFunction;

use crate::captured::CapturedMemory;
use crate::scope::VuScope;
use crate::steps::CompiledWorkflow;
use crate::visit::Visit;

/// The engine's VU, to which this type dereferences, with the workflow that it runs.
pub(crate) struct StepVu {
    pub(crate) vu: Vu,
    pub(crate) program: Rc<CompiledWorkflow>,
    pub(crate) state: StepState,
}

/// The state that a step VU has in addition to the engine's.
pub(crate) struct StepState {
    pub(crate) captured: CapturedMemory,
    /// Its page, cache, and tokens; allocated on first use.
    pub(crate) visit: Option<Box<Visit>>,
    /// Its script instances, from the first call on.
    pub(crate) script: Option<SavedVu>,
    /// The states of its helpers.
    helpers: Box<[Self]>,
}

impl StepState {
    pub(crate) fn new(vu: &Vu) -> Self {
        Self {
            captured: CapturedMemory::new(vu.run.bodies()),
            visit: None,
            script: None,
            helpers: Box::default(),
        }
    }
}

impl StepVu {
    /// Evaluates expressions with the VU's variables, and without a response.
    pub(crate) fn evaluate<T>(
        &mut self,
        work: impl FnOnce(&mut dyn Scope) -> Result<T, EvalError>,
    ) -> Result<T, EvalError> {
        self.evaluate_at(&OnceCell::new(), work)
    }

    /// Like [`Self::evaluate`], with a value of `now` that several evaluations share.
    pub(crate) fn evaluate_at<T>(
        &mut self,
        now: &OnceCell<u64>,
        work: impl FnOnce(&mut dyn Scope) -> Result<T, EvalError>,
    ) -> Result<T, EvalError> {
        let Self { vu: Vu { run, position, locals, random, net, .. }, program, .. } = self;
        let sessions = &net.sessions;
        work(&mut VuScope {
            run,
            program,
            position: *position,
            locals,
            random,
            sessions,
            response: None,
            now,
        })
    }

    /// Calls the function of a `script` step. Returns an error if its argument cannot be evaluated.
    pub(crate) async fn call_script(
        &mut self,
        function: &dyn ScriptFunction,
    ) -> Result<Flow, EvalError> {
        let argument = function.next_argument(&mut |template| {
            let mut json = String::new();
            self.evaluate(|scope| template.render(scope, &mut json)).map(|()| json)
        })?;

        match function.call(&mut self.vu, &mut self.state.script, argument).await {
            Ok(flow) => Ok(flow),
            Err(error) => {
                // A script may or may not send requests, so its own step stands for them.
                self.count_unsent(function.step_index(), &[], error.0).await;
                Ok(self.on_failed(function.step_index(), false))
            }
        }
    }

    /// Lends the helpers: further VUs that run steps concurrently on behalf of this one. The first
    /// `count` of them get its state (see [`Vu::lend_helpers`]), and its page, cache, and tokens.
    pub(crate) fn lend_helpers(&mut self, count: usize) -> Vec<Self> {
        let mut states = std::mem::take(&mut self.state.helpers).into_iter();
        let wrap = |vu: Vu| {
            let state = states.next().unwrap_or_else(|| StepState::new(&vu));
            Self { vu, program: Rc::clone(&self.program), state }
        };
        let mut helpers: Vec<Self> = self.vu.lend_helpers(count).into_iter().map(wrap).collect();

        for helper in &mut helpers[..count] {
            helper.iteration.on_error = self.iteration.on_error;
            if self.program.has_visits {
                helper.state.visit = Some(self.state.visit.get_or_insert_default().clone());
            }
        }
        helpers
    }

    /// Takes back the helpers of [`Self::lend_helpers`].
    pub(crate) fn take_helpers(&mut self, helpers: Vec<Self>, count: usize) {
        let (vus, states): (_, Vec<_>) =
            helpers.into_iter().map(|helper| (helper.vu, helper.state)).unzip();
        self.state.helpers = states.into();
        self.vu.take_helpers(vus, count);
    }
}

impl Deref for StepVu {
    type Target = Vu;

    fn deref(&self) -> &Vu {
        &self.vu
    }
}

impl DerefMut for StepVu {
    fn deref_mut(&mut self) -> &mut Vu {
        &mut self.vu
    }
}

impl AsMut<Vu> for StepVu {
    fn as_mut(&mut self) -> &mut Vu {
        &mut self.vu
    }
}
