//! Sentences about each step that got slower or began to fail, and what changed with it. They
//! report correlations, never causes.
//!
//! `detection` finds the [`Rise`]s in a series, this file selects and groups them, and `wording`
//! puts them into sentences, with the `target_metrics` that changed at the same time.
//!
//! A *rise* is a time in which the latency or the error rate of a step was above normal. It is a
//! *blip* if it was over soon or began just before the end, a *cold start* if the run began with
//! it, and *lasting* otherwise.

mod detection;
mod rises;
pub(crate) mod target_metrics;
#[cfg(test)]
mod tests;
pub(crate) mod wording;

use self::rises::{Rise, RiseKind};
use self::wording::Wording;
use crate::format::pluralize;
use crate::result::{JobResult, SeriesPoint};

/// Maximum number of lasting rises that get sentences.
const LASTING_MAX: usize = 5;
/// Maximum number of different blips that get a sentence.
const BLIPS_MAX: usize = 2;

/// The findings of a result: lasting rises, then blips, then a slow start, each with the largest
/// first. `series` counts each request at the time at which it was due.
pub(crate) fn findings(result: &JobResult, series: &[SeriesPoint]) -> Vec<String> {
    let rises = rises_by_size(series);
    let wording = Wording { result, series };
    let mut sentences = Vec::new();

    let lasting = simultaneous_groups(&rises, RiseKind::Lasting);
    for (rank, group) in lasting.iter().take(LASTING_MAX).enumerate() {
        let is_largest = rank == 0;
        sentences.extend(wording.lasting_rise(group, is_largest));
    }
    if lasting.len() > LASTING_MAX {
        let omitted = (lasting.len() - LASTING_MAX) as u64;
        sentences
            .push(format!("The charts of the steps show {}.", pluralize(omitted, "more rise")));
    }

    for blip in distinct_blips(&rises).iter().take(BLIPS_MAX) {
        sentences.push(wording.blip(&blip.group, blip.repetitions));
    }
    if let Some(group) = simultaneous_groups(&rises, RiseKind::ColdStart).first() {
        sentences.push(wording.cold_start(group));
    }

    // If nothing rose, say where the target spent its time according to `Server-Timing`.
    if sentences.is_empty() {
        sentences.extend(wording.steady_server_timing());
    }
    sentences
}

/// All rises in a series, the largest first.
fn rises_by_size(series: &[SeriesPoint]) -> Vec<Rise> {
    let mut rises = detection::rises_of_steps(series);

    // Steps that are too rare to show a rise can do so together.
    if !rises.iter().any(Rise::is_lasting) {
        rises.extend(detection::rises_of_all_requests(series).into_iter().filter(Rise::is_lasting));
    }

    rises.sort_by(|a, b| b.size().total_cmp(&a.size()));
    rises
}

/// Groups the rises of one kind that began together in different steps, and look alike. The order
/// is kept, so each group begins with its largest rise.
fn simultaneous_groups(rises: &[Rise], kind: RiseKind) -> Vec<Vec<&Rise>> {
    let mut groups: Vec<Vec<&Rise>> = Vec::new();
    for rise in rises.iter().filter(|rise| rise.kind == kind) {
        let is_same_event = |other: &Rise| {
            other.subject != rise.subject && other.begins_with(rise) && other.resembles(rise)
        };
        match groups.iter_mut().find(|group| is_same_event(group[0])) {
            Some(group) => group.push(rise),
            None => groups.push(vec![rise]),
        }
    }
    groups
}

/// The largest of several blips that look alike.
struct RecurringBlip<'a> {
    group: Vec<&'a Rise>,
    /// The number of other times that it happened.
    repetitions: u64,
}

fn distinct_blips(rises: &[Rise]) -> Vec<RecurringBlip<'_>> {
    let mut blips: Vec<RecurringBlip<'_>> = Vec::new();
    for group in simultaneous_groups(rises, RiseKind::Blip) {
        match blips.iter_mut().find(|blip| blip.group[0].resembles(group[0])) {
            Some(blip) => blip.repetitions += 1,
            None => blips.push(RecurringBlip { group, repetitions: 0 }),
        }
    }
    blips
}
