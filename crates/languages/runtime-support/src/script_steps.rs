//! The interface through which a step of a YAML test calls a function of a script.

use std::any::Any;
use std::fmt::Debug;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use hyperscale_engine::{Flow, Run, RuntimeError, SavedVu, Vu};
use hyperscale_expr::EvalError;
use hyperscale_plan::{JsonTemplate, ScriptStep, StepIndex};

/// A future that stays on its core.
pub type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Fills in the placeholders of a template with the variables of a VU, and returns JSON.
pub type RenderJson<'a> = &'a mut dyn FnMut(&JsonTemplate) -> Result<String, EvalError>;

/// A place for what the scripts of an attempt share between cores. The first core fills it.
pub type SharedScriptState = OnceLock<Arc<dyn Any + Send + Sync>>;

/// A language whose functions steps can call.
pub trait ScriptLanguage: Debug + Sync {
    /// Creates the loader for one workflow on one core, and adds the language's metrics to the run.
    fn loader(&self, run: &Run, shared: &SharedScriptState) -> Box<dyn ScriptLoader>;
}

/// Loads the functions that a workflow calls, and reads each script only once.
pub trait ScriptLoader {
    /// Prepares the call that a step makes.
    ///
    /// # Errors
    ///
    /// If the script is missing or invalid.
    fn load(
        &mut self,
        step: &ScriptStep,
        run: &Run,
    ) -> Result<Box<dyn ScriptFunction>, RuntimeError>;
}

/// A function of a script, prepared for one step on one core.
pub trait ScriptFunction: Debug {
    /// Returns the step that counts the function's requests.
    fn step_index(&self) -> StepIndex;

    /// Returns the number of VUs of this core that run their init code before the load starts.
    fn initial_vus(&self, run: &Run) -> u64;

    /// Runs the init code for a VU, and returns its instance of the script unless that code fails.
    fn instantiate<'a>(&'a self, vu: &'a mut Vu) -> LocalFuture<'a, Option<SavedVu>>;

    /// Returns the argument for the next call as JSON, if the step passes one.
    ///
    /// # Errors
    ///
    /// If `render` fails.
    fn next_argument(&self, render: RenderJson<'_>) -> Result<Option<Arc<str>>, EvalError>;

    /// Calls the function. The VU keeps `instance` between calls; the first call creates it.
    fn call<'a>(
        &'a self,
        vu: &'a mut Vu,
        instance: &'a mut Option<SavedVu>,
        argument: Option<Arc<str>>,
    ) -> LocalFuture<'a, Result<Flow, EvalError>>;
}
