//! Reconstructs the user's actions and think times from the timing of recorded requests.

use crate::Options;
use crate::recording::exchange::Exchange;
use crate::step::Step;
use crate::yaml::Yaml;

/// Shorter waits are caused by the browser, not the user.
const PAUSE_MS_MIN: u64 = 500;
/// Longer waits are shortened to this length.
const PAUSE_MS_MAX: u64 = 60_000;
/// From this length on, a pause is rounded to seconds instead of tenths of a second.
const LONG_PAUSE_MS: u64 = 3_000;

/// Puts the steps into groups, and inserts pauses where the browser was idle. A new group begins
/// with each page and after each pause. `exchanges` has the recorded exchange of each step.
pub(super) fn group_by_user_action(
    exchanges: &[Exchange<'_>],
    steps: Vec<Step>,
    options: &Options<'_>,
) -> Vec<Step> {
    let mut grouped = Vec::new();
    let mut action = Vec::new();
    // Requests overlap, so the browser is idle only once all earlier ones have ended.
    let mut busy_until_ms = None;

    for (exchange, step) in exchanges.iter().zip(steps) {
        let idle_ms = busy_until_ms.map_or(0, |until| exchange.start_ms.saturating_sub(until));
        let is_pause = idle_ms >= PAUSE_MS_MIN;
        if is_pause || exchange.is_page() {
            grouped.extend(into_group(std::mem::take(&mut action)));
        }
        if is_pause {
            grouped.push(pause(idle_ms, options));
        }

        action.push(step);
        busy_until_ms = busy_until_ms.max(Some(exchange.end_ms));
    }

    grouped.extend(into_group(action));
    grouped
}

/// Combines the steps of one action. A single step needs no group.
///
/// A request's name is a verb and a subject, such as `open cart`. The group is named after the
/// subject of its first request, and the requests with that subject keep only their verbs.
fn into_group(mut steps: Vec<Step>) -> Option<Step> {
    if steps.len() < 2 {
        return steps.pop();
    }

    let first_name = steps[0].http_request().and_then(|request| request.name.split_once(' '));
    let name = first_name.map_or("", |(_verb, subject)| subject).to_owned();

    for request in steps.iter_mut().filter_map(Step::http_request) {
        if let Some((verb, subject)) = request.name.split_once(' ')
            && subject == name
        {
            request.name = verb.to_owned();
        }
    }
    Some(Step::Group { name, steps })
}

fn pause(idle_ms: u64, options: &Options<'_>) -> Step {
    let unit_ms = if idle_ms < LONG_PAUSE_MS { 100 } else { 1_000 };
    let rounded_ms = (idle_ms.min(PAUSE_MS_MAX) + unit_ms / 2) / unit_ms * unit_ms;

    // The mean of the range is the recorded time, so a VU sends as much load as the user did.
    let value = if options.varies_pauses {
        Yaml::millis_range(rounded_ms / 2, rounded_ms * 3 / 2)
    } else {
        Yaml::millis(rounded_ms)
    };
    Step::Plain { action: "pause", value }
}
