//! The load of each user class, as a test file would state it.

use hyperscale_plan::limits::STAGES_MAX;
use serde_json::{Value, json};

use crate::description::{Description, LoadSource, Pace, UserClass, UserCount};

/// Writes a duration as a test file has it.
pub(crate) fn duration_text(seconds: f64) -> String {
    format!("{:.0}ms", seconds * 1e3)
}

/// A user class, with the value of its workflow's key `load`.
pub(crate) struct ClassLoad<'a> {
    pub(crate) class: &'a UserClass,
    pub(crate) load: Value,
}

/// Returns the classes that have any load, or may get some from the runner.
pub(crate) fn class_loads(test: &Description, pace: Pace) -> Vec<ClassLoad<'_>> {
    let mut loads = Vec::new();
    for (index, class) in test.classes.iter().enumerate() {
        let load = match pace {
            Pace::Users if test.load_source == LoadSource::Runner => awaiting_users(test, class),
            Pace::Users if class.peak_users() == 0 && test.load_source == LoadSource::Plan => {
                continue;
            }
            Pace::Users if class.peak_users() == 0 => awaiting_users(test, class),
            Pace::Users => ramp(&class.changes, test.seconds),
            Pace::Once => {
                json!({ "executor": "per-vu-iterations", "vus": 1, "iterations": class.tasks })
            }
            Pace::Iterations(total) => match iterations_of_class(&test.classes, index, total) {
                0 => continue,
                iterations => shared_iterations(test, class, iterations),
            },
            Pace::Rate(rate) => arrival_rate(test, class, rate),
        };
        loads.push(ClassLoad { class, load });
    }
    loads
}

/// A load without users until the runner asks for some. `max_vus` only sizes the job.
fn awaiting_users(test: &Description, class: &UserClass) -> Value {
    json!({
        "executor": "externally-controlled",
        "vus": 0,
        "max_vus": class.peak_users().max(1),
        "duration": duration_text(test.seconds),
    })
}

/// Divides `total` iterations in proportion to the peak users, and returns the part of one class.
fn iterations_of_class(classes: &[UserClass], index: usize, total: u64) -> u64 {
    let users = |classes: &[UserClass]| classes.iter().map(UserClass::peak_users).sum::<u64>();
    let all_users = users(classes).max(1);

    // Rounding the running sum, and not each part, makes the parts add up to the total.
    let start = total.saturating_mul(users(&classes[..index])) / all_users;
    let end = total.saturating_mul(users(&classes[..=index])) / all_users;
    end - start
}

fn shared_iterations(test: &Description, class: &UserClass, iterations: u64) -> Value {
    json!({
        "executor": "shared-iterations",
        "vus": class.peak_users().min(iterations),
        "total": iterations,
        "max_duration": duration_text(test.seconds),
    })
}

/// Divides the rate by weight. A class with a `fixed_count` keeps its users, and gets none of it.
fn arrival_rate(test: &Description, class: &UserClass, total_rate: f64) -> Value {
    let duration = duration_text(test.seconds);
    if class.fixed_count > 0 {
        return json!({ "vus": class.fixed_count, "duration": duration });
    }

    let weighted = test.classes.iter().filter(|class| class.fixed_count == 0);
    let total_weight: f64 = weighted.map(|class| class.weight).sum();
    let rate = format!("{}/s", total_rate * class.weight / total_weight);
    let mut load =
        json!({ "executor": "constant-arrival-rate", "rate": rate, "duration": duration });
    // With a rate, `--users` is the limit on concurrency.
    if test.users.is_some() {
        load["max_vus"] = json!(class.peak_users().max(1));
    }
    load
}

/// Returns the load that follows the `changes` in the number of users until `end_seconds`.
///
/// Locust adds users in steps, so the graph of users over time is a staircase. Each line between
/// two of its corners becomes a stage. If those are too many for a plan, slopes replace later steps.
fn ramp(changes: &[UserCount], end_seconds: f64) -> Value {
    let at_start = changes.iter().take_while(|change| change.seconds <= 0.0).last();
    let start_users = at_start.map_or(0, |change| change.users);

    let mut users = start_users;
    let mut corners = vec![UserCount { seconds: 0.0, users }];
    for change in changes.iter().filter(|change| change.seconds > 0.0) {
        // Stages have whole milliseconds. Rounding here keeps their errors from adding up.
        let seconds = (change.seconds * 1e3).round() / 1e3;
        corners.push(UserCount { seconds, users });
        users = change.users;
        corners.push(UserCount { seconds, users });
    }
    if corners.len() == 1 {
        return json!({ "vus": start_users, "duration": duration_text(end_seconds) });
    }
    corners.push(UserCount { seconds: end_seconds, users });

    json!({ "executor": "ramping-vus", "start_vus": start_users, "stages": stages(&corners) })
}

/// Connects the corners with stages, and simplifies the graph until they fit into a plan.
fn stages(corners: &[UserCount]) -> Vec<Value> {
    let mut kept = corners.to_vec();
    let mut tolerance = 1.0;
    while kept.len() > STAGES_MAX {
        // A shape without an end has thousands of steps, but only its first ones usually run.
        let (early, late) = corners.split_at(STAGES_MAX / 2);
        kept = [early, &simplify(late, tolerance)].concat();
        tolerance *= 2.0;
    }

    let mut stages = Vec::new();
    for (from, to) in kept.iter().zip(&kept[1..]) {
        stages.push(json!({ "to": to.users, "over": duration_text(to.seconds - from.seconds) }));
    }
    stages
}

/// Returns the corners of lines that miss no other corner by more than `tolerance` users.
///
/// Each corner that a line skips narrows the range of slopes that the line can have. When the next
/// corner is outside of that range, the line ends at the previous corner, and a new one starts.
fn simplify(corners: &[UserCount], tolerance: f64) -> Vec<UserCount> {
    let mut line_start = corners[0];
    let mut kept = vec![line_start];
    let mut min_slope = f64::NEG_INFINITY;
    let mut max_slope = f64::INFINITY;

    for (&previous, &corner) in corners.iter().zip(&corners[1..]) {
        if !(min_slope..=max_slope).contains(&slope(line_start, corner, 0.0)) {
            kept.push(previous);
            line_start = previous;
            min_slope = f64::NEG_INFINITY;
            max_slope = f64::INFINITY;
        }
        min_slope = min_slope.max(slope(line_start, corner, -tolerance));
        max_slope = max_slope.min(slope(line_start, corner, tolerance));
    }

    kept.extend(corners.last());
    kept
}

/// Returns the users per second of the line that ends `offset` users above `to`.
fn slope(from: UserCount, to: UserCount, offset: f64) -> f64 {
    // The two corners of a step have the same time.
    let seconds = (to.seconds - from.seconds).max(1e-9);
    (f64::from(to.users) + offset - f64::from(from.users)) / seconds
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_staircase_keeps_its_first_steps() {
        let step =
            |number: u32| UserCount { seconds: f64::from(number * 30), users: 2 + number * 10 };
        let changes: Vec<_> = (0..20_000).map(step).collect();

        let load = ramp(&changes, 600_000.0);

        assert_eq!(load["stages"][0], json!({ "to": 2, "over": "30000ms" }));
        assert_eq!(load["stages"][1], json!({ "to": 12, "over": "0ms" }));
    }

    #[test]
    fn a_long_ramp_fits_into_a_plan_and_keeps_its_spike() {
        let mut changes: Vec<_> = (0..5_000).map(|at| (f64::from(at), at + 1)).collect();
        changes.extend([(6_000.0, 9_000), (6_001.0, 10)]);
        let changes: Vec<UserCount> = serde_json::from_value(json!(changes)).unwrap();

        let load = ramp(&changes, 7_000.0);

        let stages = load["stages"].as_array().unwrap();
        assert!(stages.len() <= STAGES_MAX);
        let (mut total, mut area, mut users) = (0.0, 0.0, 1.0);
        for stage in stages {
            let ms: f64 = stage["over"].as_str().unwrap().trim_end_matches("ms").parse().unwrap();
            let to = stage["to"].as_f64().unwrap();
            (total, area, users) = (total + ms, area + (users + to) / 2.0 * ms / 1e3, to);
        }
        assert!((total - 7e6).abs() < 1.0, "{total}");
        let exact = 5_000.0 * 5_001.0 / 2.0 + 5e6 + 9_000.0 + 9_990.0;
        assert!((area / exact - 1.0).abs() < 1e-3, "{area}");
        assert!(stages.contains(&json!({ "to": 9_000, "over": "1000ms" })), "{load}");
    }
}
