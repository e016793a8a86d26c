//! Finds holes: the periods in which the log lacks some or all of a workflow's steady load.
//!
//! A hole lasts from the last request of the interrupted load to its next request. The other
//! workers keep sending, and may take the load over, so the log does not have to fall silent.

use std::collections::BTreeMap;

use super::span::Span;
use crate::case::{Load, Workflow, paths};
use crate::log::{Entry, Log};

/// A VU that is silent for longer than this has stopped.
pub(super) const SILENCE: f64 = 1.0;
/// Even the smallest part of an arrival rate sends more often than this.
const ARRIVAL_SPACING: f64 = 0.45;
/// The last request of a steady load is due about this long before its end.
const LAST_ARRIVAL_MARGIN: f64 = 0.05;

pub(super) fn find_holes(workflow: &Workflow, log: &Log, fault_at: f64) -> Vec<Span> {
    let entries: Vec<&Entry> = log.of(&workflow.steps[0].name).collect();
    let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Vec::new() };
    if matches!(workflow.load, Load::Iterations { .. }) {
        return vu_holes(workflow, &entries, first.arrival, None);
    }

    // A load that is too short in the log may have lost its beginning, but not before the fault.
    let seconds = workflow.load.duration();
    let start_by_end = last.arrival + LAST_ARRIVAL_MARGIN - seconds;
    let start = first.arrival.min(fault_at.max(start_by_end));

    // While logins are held, the schedule runs, but even a healthy worker cannot send its load.
    let first_login = log.of(paths::LOGIN).next().map(|login| login.arrival);
    let held_since = first_login.filter(|at| *at < fault_at && fault_at <= first.arrival);
    let schedule_start = held_since.map_or(start, |since| start.min(since.max(start_by_end)));
    let schedule = Span::new(schedule_start, schedule_start + seconds);

    if workflow.load.is_looping() {
        return vu_holes(workflow, &entries, start, Some(schedule.high));
    }
    let holes = arrival_holes(&entries, schedule, workflow.load.peak().into()).into_iter();
    holes
        .filter(|hole| hole.high > start)
        .map(|hole| Span::new(hole.low.max(start), hole.high))
        .collect()
}

fn arrival_holes(entries: &[&Entry], schedule: Span, rate: f64) -> Vec<Span> {
    let missed = missed_arrivals(entries, schedule, rate);
    let widen = |period: Span| {
        let count = missed.iter().filter(|at| period.contains(**at)).count();
        let hole = period.widened(period.length() / (count.max(2) - 1) as f64);
        Span::new(hole.low.max(schedule.low), hole.high.min(schedule.high))
    };
    Span::merge(missed.iter().copied().map(Span::at), ARRIVAL_SPACING)
        .into_iter()
        .map(widen)
        .collect()
}

/// The times at which the arrivals were due that never came.
///
/// The backlog at a request is the number of arrivals that were due before it, less those that
/// came. Late arrivals raise the backlog for a moment, and missed ones permanently. So the lowest
/// backlog from a request onward is the number of arrivals that were missed before it.
fn missed_arrivals(entries: &[&Entry], schedule: Span, rate: f64) -> Vec<f64> {
    let times = entries.iter().map(|entry| entry.arrival).chain([schedule.high]);
    let backlog =
        |(arrived, at): (usize, f64)| ((at - schedule.low) * rate).round() - arrived as f64;
    let mut backlogs: Vec<f64> = times.enumerate().map(backlog).collect();
    for position in (1..backlogs.len()).rev() {
        backlogs[position - 1] = backlogs[position - 1].min(backlogs[position]);
    }

    let mut missed = Vec::new();
    for (arrived, backlog) in backlogs.into_iter().enumerate() {
        while (missed.len() as f64) < backlog {
            missed.push(schedule.low + (arrived + missed.len()) as f64 / rate);
        }
    }
    missed
}

/// Each VU that starts fills the oldest vacancy. Without an `end`, a VU that stops may be done.
fn vu_holes(workflow: &Workflow, entries: &[&Entry], start: f64, end: Option<f64>) -> Vec<Span> {
    let vus = workflow.load.peak() as usize;
    let activities = vu_activities(entries);
    let sorted = |edge: fn(&Span) -> f64| {
        let mut times: Vec<f64> = activities.iter().map(edge).collect();
        times.sort_by(f64::total_cmp);
        times
    };

    let vacancies = std::iter::repeat_n(start, vus).chain(sorted(|activity| activity.high));
    let unfilled = end.into_iter().flat_map(|end| std::iter::repeat_n(end, vus));
    let starts = sorted(|activity| activity.low).into_iter().chain(unfilled);
    let waits = vacancies.zip(starts).map(|(vacant, filled)| Span::new(vacant, filled));
    Span::merge(waits.filter(|wait| wait.length() > workflow.pause), 0.0)
}

/// The periods in which single VUs were sending. A VU is known by its connection.
pub(super) fn vu_activities(entries: &[&Entry]) -> Vec<Span> {
    let mut by_connection: BTreeMap<usize, Vec<Span>> = BTreeMap::new();
    for entry in entries {
        by_connection.entry(entry.connection).or_default().push(Span::at(entry.arrival));
    }
    by_connection.into_values().flat_map(|arrivals| Span::merge(arrivals, SILENCE)).collect()
}
