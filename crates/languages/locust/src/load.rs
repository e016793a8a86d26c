//! The load of each user class, as a test file would state it.

use hyperscale_plan::limits::STAGES_MAX;
use serde_json::{Value, json};

use crate::description::{Description, Pace, UserClass};

/// A duration of a test file.
pub(crate) fn time(seconds: f64) -> String {
    format!("{:.0}ms", seconds * 1e3)
}

/// The classes that have any load, each with its `load`.
pub(crate) fn of_classes(test: &Description, pace: Pace) -> Vec<(&UserClass, Value)> {
    let peak =
        |class: &UserClass| class.changes.iter().map(|it| u64::from(it.1)).max().unwrap_or(0);
    let users: u64 = test.classes.iter().map(peak).sum();
    let weights: f64 =
        test.classes.iter().filter(|it| it.fixed_count == 0).map(|it| it.weight).sum();
    let (duration, mut users_before) = (time(test.seconds), 0);
    let mut load = |class: &UserClass| match pace {
        Pace::Users => (peak(class) > 0).then(|| ramp(&class.changes, test.seconds)),
        Pace::Once => {
            Some(json!({ "executor": "per-vu-iterations", "vus": 1, "iterations": class.tasks }))
        }
        Pace::Iterations(all) => {
            let until = |count: u64| all.saturating_mul(count) / users.max(1);
            let total = until(users_before + peak(class)) - until(users_before);
            users_before += peak(class);
            (total > 0).then(|| {
                json!({
                    "executor": "shared-iterations",
                    "vus": peak(class).min(total),
                    "total": total,
                    "max_duration": duration,
                })
            })
        }
        Pace::Rate(_) if class.fixed_count > 0 => {
            Some(json!({ "vus": class.fixed_count, "duration": duration }))
        }
        Pace::Rate(rate) => {
            let rate = format!("{}/s", rate * class.weight / weights);
            let mut load =
                json!({ "executor": "constant-arrival-rate", "rate": rate, "duration": duration });
            if test.users.is_some() {
                load["max_vus"] = json!(peak(class).max(1));
            }
            Some(load)
        }
    };
    test.classes.iter().filter_map(|class| Some((class, load(class)?))).collect()
}

/// Locust adds users in steps. If those are too many for a plan, lines replace some of them.
fn ramp(changes: &[(f64, u32)], end: f64) -> Value {
    let start = changes.iter().take_while(|it| it.0 <= 0.0).last().map_or(0, |it| it.1);
    let (mut corners, mut users) = (vec![(0.0, start)], start);
    for &(at, to) in changes.iter().filter(|it| it.0 > 0.0) {
        // Whole milliseconds, so that the stages add up.
        let at = (at * 1e3).round() / 1e3;
        corners.extend([(at, std::mem::replace(&mut users, to)), (at, to)]);
    }
    if corners.len() == 1 {
        return json!({ "vus": start, "duration": time(end) });
    }
    corners.push((end, users));
    let (mut kept, mut tolerance) = (corners.clone(), 1.0);
    while kept.len() > STAGES_MAX {
        kept = simplified(&corners, tolerance);
        tolerance *= 2.0;
    }
    let stages =
        kept.windows(2).map(|it| json!({ "to": it[1].1, "over": time(it[1].0 - it[0].0) }));
    json!({ "executor": "ramping-vus", "start_vus": start, "stages": stages.collect::<Value>() })
}

/// The corners of lines that miss no other corner by more than `tolerance` users.
fn simplified(corners: &[(f64, u32)], tolerance: f64) -> Vec<(f64, u32)> {
    let (mut kept, mut from) = (vec![corners[0]], corners[0]);
    let mut slopes = f64::NEG_INFINITY..=f64::INFINITY;
    for pair in corners.windows(2) {
        let slope = |from: (f64, u32), off: f64| {
            (f64::from(pair[1].1) + off - f64::from(from.1)) / (pair[1].0 - from.0).max(1e-9)
        };
        if !slopes.contains(&slope(from, 0.0)) {
            (from, slopes) = (pair[0], f64::NEG_INFINITY..=f64::INFINITY);
            kept.push(from);
        }
        slopes =
            slopes.start().max(slope(from, -tolerance))..=slopes.end().min(slope(from, tolerance));
    }
    kept.extend(corners.last());
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_ramp_fits_into_a_plan_and_keeps_its_spike() {
        let mut changes: Vec<_> = (0..5_000).map(|at| (f64::from(at), at + 1)).collect();
        changes.extend([(6_000.0, 9_000), (6_001.0, 10)]);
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
