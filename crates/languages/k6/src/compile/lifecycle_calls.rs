//! Derives the tests through which k6's REST API runs `setup()` or `teardown()` alone, and gives
//! setup data to the scenarios.

use hyperscale_model::BlobHash;
use hyperscale_script::Bundle;
use hyperscale_yaml::Compiled;

use super::workflows::{Lifecycle, add_workflows};
use crate::error::{CompileError, OptionsError};
use crate::scenario::Scenario;
use crate::script::Script;
use crate::table::is_true;

/// A function that runs once, apart from the scenarios.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LifecycleCall {
    /// `setup()`.
    Setup,
    /// `teardown()`.
    Teardown,
}

impl LifecycleCall {
    /// The name of the function.
    #[must_use]
    pub const fn function(self) -> &'static str {
        match self {
            Self::Setup => "setup",
            Self::Teardown => "teardown",
        }
    }
}

impl Script {
    /// Whether the script exports this function.
    #[must_use]
    pub fn exports(&self, call: LifecycleCall) -> bool {
        self.inspected.functions.iter().any(|function| function == call.function())
    }

    /// Whether the script's own test calls this function.
    #[must_use]
    pub fn test_calls(&self, call: LifecycleCall) -> bool {
        let switch = match call {
            LifecycleCall::Setup => "noSetup",
            LifecycleCall::Teardown => "noTeardown",
        };
        self.exports(call) && !is_true(&self.options, switch) && self.bundle.init_failure.is_none()
    }

    /// Turns the script's `test` into one that only makes this call. `teardown()` gets `setup_data`.
    ///
    /// # Errors
    ///
    /// If the options are invalid, which compiling the script has ruled out.
    pub fn test_of_call(
        &self,
        mut test: Compiled,
        call: LifecycleCall,
        setup_data: Option<String>,
    ) -> Result<Compiled, CompileError> {
        let is_teardown = call == LifecycleCall::Teardown;
        let bundle = Bundle {
            has_empty_setup: is_teardown,
            given_setup_data: setup_data.filter(|_| is_teardown),
            ..Bundle::clone(&self.bundle)
        };

        test.plan.thresholds.clear();
        self.rebuild(test, &bundle, &[], Lifecycle { setup: true, teardown: is_teardown })
    }

    /// Gives setup data to the script's `test`, unless that gets its own from `setup()`.
    ///
    /// # Errors
    ///
    /// As [`Self::test_of_call`].
    pub fn test_with_setup_data(
        &self,
        test: Compiled,
        setup_data: Option<String>,
    ) -> Result<Compiled, CompileError> {
        if setup_data.is_none() || self.test_calls(LifecycleCall::Setup) {
            return Ok(test);
        }

        let bundle = Bundle {
            has_empty_setup: true,
            given_setup_data: setup_data,
            ..Bundle::clone(&self.bundle)
        };
        let teardown = self.test_calls(LifecycleCall::Teardown);
        self.rebuild(test, &bundle, &self.scenarios, Lifecycle { setup: true, teardown })
    }

    /// Replaces the bundle and the workflows of a test.
    fn rebuild(
        &self,
        mut test: Compiled,
        bundle: &Bundle,
        scenarios: &[Scenario],
        lifecycle: Lifecycle,
    ) -> Result<Compiled, CompileError> {
        let bytes = serde_json::to_vec(bundle).map_err(OptionsError::SerializeBundle)?;
        let hash = BlobHash::of(&bytes);
        for script in &mut test.plan.scripts {
            test.blobs.retain(|(other, _)| *other != script.bundle);
            script.bundle = hash;
        }
        test.blobs.push((hash, bytes));

        test.plan.workflows.clear();
        test.plan.steps.clear();
        add_workflows(&mut test.plan, scenarios, lifecycle, &self.options, bundle.dialect)?;
        Ok(test)
    }
}
