//! Finds options that are well-formed, but will not do what their author expects.

use crate::scenario::Scenario;
use crate::settings::Notice;
use crate::table::{Values, entries};

/// Returns a refusal for each scenario without a duration, or with a browser other than Chromium.
pub(super) fn scenario_refusals(scenarios: &[Scenario], options: &Values) -> Vec<Notice> {
    let mut refusals = Vec::new();
    for Scenario { name, load, .. } in scenarios {
        if load.duration().is_zero() {
            let text = format!("scenario {name} sends no load: its duration is 0");
            refusals.push(Notice::Refusal(text));
        }
    }

    for (name, scenario) in entries(options, "scenarios") {
        let browser = &scenario["options"]["browser"];
        if !browser.is_null() && browser["type"] != "chromium" {
            let text = format!("the `type` of the browser of scenario {name} must be `chromium`");
            refusals.push(Notice::Refusal(text));
        }
    }
    refusals
}
