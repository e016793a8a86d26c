//! What a run has really tested, as opposed to what its file says.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{JobId, ORIGINS_MAX};
use hyperscale_plan::{Argument, Plan, blanks};
use serde::{Deserialize, Serialize};

/// The test as it ran. It has the names of private values, but not the values.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EffectiveTest {
    /// The servers that the load has reached, such as `https://shop.test` or `db.test:5432`. Those of
    /// plug-ins, browsers, and Python's own clients are not included.
    pub targets: Vec<String>,
    /// True if there were too many servers to list them all.
    pub has_more_targets: bool,
    /// The entry of the test's `environments` that was used.
    pub environment: Option<String>,
    /// The flags that have changed the test, with `***` for private values.
    pub overrides: Vec<String>,
    /// The environment variables that the test has read, with `***` for private values.
    pub variables: BTreeMap<String, String>,
    /// The names of its secrets, and of the variables from which `repeat` takes them.
    pub secrets: BTreeSet<String>,
    /// The command for a POSIX shell that repeats the test with the same random values.
    pub repeat: Option<String>,
    /// The variables that the test or the user has marked as public.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public: Option<BTreeSet<String>>,
}

impl EffectiveTest {
    /// `origins` are the servers that the metrics name. Only these are known if the plan does not
    /// record how the test was started.
    #[must_use]
    pub fn of(job: JobId, plan: &Plan, origins: &[String]) -> Self {
        let reached = Self {
            targets: origins.iter().take(ORIGINS_MAX).cloned().collect(),
            has_more_targets: origins.len() > ORIGINS_MAX,
            ..Self::default()
        };
        let Some(invocation) = &plan.invocation else { return reached };

        let variables =
            invocation.variables.iter().filter(|variable| !blanks::is_blank(&variable.name));
        let shown = |variable: &Argument| Some((variable.name.clone(), variable.shown_value()?));
        let test = invocation.command.iter().flat_map(|command| &command.test);
        let arguments = variables.clone().chain(test).chain(invocation.overrides());
        let secrets =
            arguments.filter_map(|argument| argument.secret.as_ref()).chain(&invocation.secrets);

        Self {
            environment: invocation.environment.clone(),
            overrides: invocation.overrides().iter().map(ToString::to_string).collect(),
            variables: variables.filter_map(shown).collect(),
            secrets: secrets.cloned().collect(),
            repeat: repeating_command(job, plan),
            public: invocation.public.clone(),
            ..reached
        }
    }

    /// The targets in a phrase, unless the load has reached none.
    #[must_use]
    pub fn targets_text(&self) -> Option<String> {
        const SHOWN_MAX: usize = 3;

        let shown = self.targets.get(..SHOWN_MAX).unwrap_or(&self.targets).join(", ");
        match self.targets.len().checked_sub(1)?.saturating_sub(SHOWN_MAX - 1) {
            0 => Some(shown),
            more if self.has_more_targets => Some(format!("{shown}, and over {more} more")),
            more => Some(format!("{shown}, and {more} more")),
        }
    }

    /// The variables, followed by the flags, as they would be typed.
    pub fn settings(&self) -> impl Iterator<Item = String> {
        let variables = self.variables.iter().map(|(name, value)| format!("{name}={value}"));
        variables.chain(self.overrides.iter().cloned())
    }
}

/// The command that repeats a job's test, if its plan says how that was started.
pub(crate) fn repeating_command(job: JobId, plan: &Plan) -> Option<String> {
    Some(plan.invocation.as_ref()?.repeating_command(plan.run.seed_of(job)))
}
