//! What k6's REST API must know about a script: whether it is served, and what it can change.

use hyperscale_plan::Load;
use hyperscale_script::Dialect;
use serde_json::Value;

use crate::requirements::Requirements;
use crate::scenario::Scenario;
use crate::script::Script;
use crate::table::is_true;

/// The settings `address`, `paused`, and `linger`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteControl {
    /// Where the API listens, if the user has said so. An empty address turns the API off.
    pub address: Option<String>,
    /// Whether the test waits until the API starts it.
    pub is_paused: bool,
    /// Whether the command waits for a signal after the test.
    pub lingers: bool,
}

/// A scenario that has load in this process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Executor {
    /// The name of the scenario, and of its workflow.
    pub name: String,
    /// Such as `constant-vus`.
    pub kind: &'static str,
    /// The initial and the maximum number of VUs, if the API controls them.
    pub controlled_vus: Option<std::ops::RangeInclusive<u32>>,
}

impl Script {
    /// Returns the settings of the REST API, or `None` if the command needs none.
    #[must_use]
    pub fn remote_control(&self) -> Option<RemoteControl> {
        let control = RemoteControl {
            address: self.settings.get("address").and_then(Value::as_str).map(str::to_owned),
            is_paused: is_true(&self.options, "paused"),
            lingers: self.settings.is_on("linger"),
        };
        let is_wanted =
            control.is_paused || control.lingers || self.settings.text("address").is_some();
        (is_wanted && self.settings.dialect == Dialect::K6).then_some(control)
    }

    /// The scenarios in k6's order, which is by start time and then by name.
    #[must_use]
    pub fn executors(&self) -> Vec<Executor> {
        let mut scenarios = Vec::from_iter(&self.scenarios);
        scenarios.sort_by_key(|scenario| (scenario.start, &scenario.name));

        let executor = |Scenario { name, load, .. }: &Scenario| Executor {
            name: name.clone(),
            kind: load.executor(),
            controlled_vus: match load {
                Load::ExternallyControlled { vus, max_vus, .. } => Some(*vus..=*max_vus),
                _ => None,
            },
        };
        scenarios.into_iter().map(executor).collect()
    }

    /// The number of VUs that k6 initializes before the test starts.
    #[must_use]
    pub fn initial_vus(&self) -> u32 {
        let mut scenarios = self.scenarios.clone();
        for Scenario { load, preallocated, .. } in &mut scenarios {
            if let Load::ConstantArrivalRate { max_vus, .. }
            | Load::RampingArrivalRate { max_vus, .. } = load
            {
                *max_vus = preallocated.unwrap_or(*max_vus);
            }
        }
        u32::try_from(Requirements::of(&scenarios).vus).unwrap_or(u32::MAX)
    }
}
