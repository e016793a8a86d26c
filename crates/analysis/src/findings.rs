//! Claims about each step that got slower or began to fail, and what changed with it. They
//! report correlations. The [`Cause`]s that the metrics of servers reveal come before them.
//!
//! `outages` finds the times in which the target served nothing, and `detection` finds the
//! [`Rise`]s in the rest of the series. This file selects and groups both, and `claims`
//! collects their evidence, with the `target_metrics` that changed at the same time.
//!
//! A *rise* is a time in which the latency or the error rate of a step was above normal. It is a
//! *blip* if it was over soon or began just before the end, a *cold start* if the run began with
//! it, and *lasting* otherwise. Latency is always that of successful requests.

pub(crate) mod claims;
mod detection;
mod outages;
mod plateau;
mod rises;
mod samples;
pub(crate) mod target_metrics;
#[cfg(test)]
pub(crate) mod tests;

use std::ops::Range;

use hyperscale_metrics::Scraped;
use hyperscale_results::{
    Cause, Claim, JobResult, KEY_FINDINGS_MAX, LoadCurve, PeriodStats, SeriesPoint, Summary,
};
use hyperscale_wording::finding;

use self::claims::Witness;
use self::outages::{Outage, OutageKind, find_outages};
use self::rises::{Rise, RiseKind, Subject};
use self::samples::requests_during;
use crate::causes::find_causes;

/// Maximum number of lasting rises that get claims.
const LASTING_MAX: usize = 5;
/// Maximum number of different blips that get a claim.
const BLIPS_MAX: usize = 2;
/// Maximum number of outages that get claims.
const OUTAGES_MAX: usize = 3;
/// The rise that a hang causes in another step begins and ends within this time of the hang.
const HANG_MARGIN_MS: u64 = 5_000;
/// The first requests that count after a hang were due within this time of its end.
const BACKLOG_MARGIN_MS: u64 = 2_500;
/// A rise has led to an outage if it lasted until this time before it.
const COLLAPSE_MARGIN_MS: u64 = 3_000;
/// A generator that waits for a core for more than this part of the time measures noisy latencies.
const NOISY_WAITING_PERMILLE: usize = 20;
/// That noise amounts to a few time slices of the operating system's scheduler.
const NOISE_SECONDS_MAX: f64 = 0.05;

/// The claims about a job: its causes, and then its outages, lasting rises, blips, and slow start, each
/// with the largest first. `series` counts each request at the time at which it was due.
pub(crate) fn find_claims(
    result: &JobResult,
    series: &[SeriesPoint],
    scraped: &Scraped,
) -> Vec<Claim> {
    let outages = find_outages(result, series);
    let mut witness = Witness { result, series, has_cause: false };
    let mut rises = rises_by_size(series, &outages);
    rises.retain(|rise| !witness.is_caused_by_mix(rise));

    let largest = rises.iter().find(|rise| rise.is_lasting()).and_then(Rise::times);
    let causes = find_causes(result, series, scraped, largest);
    witness.has_cause = causes.iter().any(Cause::is_bottleneck);
    let mut claims: Vec<Claim> = causes.into_iter().map(|cause| Claim::Cause { cause }).collect();

    let (overloads, sudden): (Vec<_>, Vec<_>) = simultaneous_outages(&outages)
        .into_iter()
        .partition(|group| group[0].kind == OutageKind::Overload);
    claims.extend(sudden.iter().take(OUTAGES_MAX).map(|group| witness.outage(group)));
    if sudden.len() > OUTAGES_MAX {
        claims.push(Claim::MoreOutages { count: (sudden.len() - OUTAGES_MAX) as u64 });
    }

    let lasting = simultaneous_groups(&rises, RiseKind::Lasting);
    for (rank, group) in lasting.iter().take(LASTING_MAX).enumerate() {
        let is_largest = rank == 0;
        claims.push(witness.lasting_rise(group[0]));
        claims.extend(witness.details_of_rise(group, is_largest));
        claims.extend(witness.plateau(group[0], &rises).filter(|_| is_largest));
    }
    if lasting.len() > LASTING_MAX {
        claims.push(Claim::MoreRises { count: (lasting.len() - LASTING_MAX) as u64 });
    }

    // An overload is the end of a rise of latency, so it follows the claims about that rise.
    claims.extend(overloads.first().map(|group| witness.outage(group)));
    for blip in distinct_blips(&rises).iter().take(BLIPS_MAX) {
        claims.push(witness.blip(&blip.group, blip.repetitions));
    }
    let cold_starts = simultaneous_groups(&rises, RiseKind::ColdStart);
    claims.extend(cold_starts.first().map(|group| witness.cold_start(group)));

    // If nothing rose, say where the target spent its time according to `Server-Timing`.
    if claims.is_empty() {
        claims.extend(witness.steady_server_timing());
    }
    claims
}

/// Gives a summary its claims, and the fields that show them as sentences.
pub(crate) fn set_claims(summary: &mut Summary, claims: Vec<Claim>) {
    let origin_ms = summary.load_started_ms;
    let events = claims.iter().filter(|claim| claim.is_event()).take(KEY_FINDINGS_MAX);

    summary.key_findings = events.map(|claim| finding(claim, origin_ms)).collect();
    summary.findings = claims.iter().map(|claim| finding(claim, origin_ms)).collect();
    summary.claims = claims;
}

/// The job times in which the target was down, and not just overloaded by a ramp.
pub(crate) fn outage_times(
    result: &JobResult,
    series: &[SeriesPoint],
    curve: &LoadCurve<'_>,
) -> Vec<Range<u64>> {
    let outages = find_outages(result, series);
    let rises = detection::rises_of_steps(series, &outages);

    let groups = simultaneous_outages(&outages);
    let sudden = groups
        .iter()
        .filter(|group| !group.iter().any(|outage| is_collapse(outage, &rises, curve)));
    sudden.flatten().map(|outage| outage.affected_ms()).collect()
}

/// Whether the load has caused an outage: the step had been getting worse until then, and did not
/// recover while the load stayed as high.
fn is_collapse(outage: &Outage, rises: &[Rise], curve: &LoadCurve<'_>) -> bool {
    let start_ms = outage.time_ms.start;
    let follows_rise = rises.iter().any(|rise| {
        (outage.subject == Subject::All || rise.subject == outage.subject) && leads_to(rise, outage)
    });
    let has_recovered_under_load =
        outage.recovered_ms.is_some_and(|at| curve.at(at) >= curve.at(start_ms));

    outage.kind == OutageKind::Overload || (follows_rise && !has_recovered_under_load)
}

/// Whether a rise has lasted until an outage began.
const fn leads_to(rise: &Rise, outage: &Outage) -> bool {
    let start_ms = outage.time_ms.start;
    rise.onset_ms.start < start_ms && rise.end_ms() + COLLAPSE_MARGIN_MS >= start_ms
}

/// Groups the outages of different steps that are one event. The first one dates the group.
fn simultaneous_outages(outages: &[Outage]) -> Vec<Vec<&Outage>> {
    let mut groups: Vec<Vec<&Outage>> = Vec::new();
    for outage in outages {
        if let Some(group) = groups.iter_mut().find(|group| group[0].includes(outage)) {
            group.push(outage);
        } else if let Some(group) = groups.iter_mut().find(|group| outage.includes(group[0])) {
            // A later step notices a hang only after the step before it has timed out.
            group.insert(0, outage);
        } else {
            groups.push(vec![outage]);
        }
    }
    groups
}

/// Lets a rise of latency last through the overload that it led to. No request succeeded in that
/// time, so the rise would otherwise seem to end where it was worst.
fn extend_through_overload(rise: &mut Rise, outages: &[Outage], series: &[SeriesPoint]) {
    if rise.is_of_failures() {
        return;
    }

    for outage in outages.iter().filter(|outage| outage.kind == OutageKind::Overload) {
        if outage.subject != rise.subject || outage.time_ms.end <= rise.end_ms() {
            continue;
        }

        if rise.recovered_ms.is_none() {
            rise.kind = RiseKind::Lasting;
            rise.length_ms = outage.time_ms.end - rise.onset_ms.start;
        } else if leads_to(rise, outage) && outage.recovered_ms.is_some() {
            let end_ms = outage.affected_ms().end;
            if rise.high_ms.end == rise.end_ms() {
                rise.high_ms.end = end_ms;
                rise.high = requests_during(series, &rise.subject, &rise.high_ms);
            }
            rise.recovered_ms = Some(end_ms);
            rise.length_ms = end_ms - rise.onset_ms.start;
        }
    }
}

/// All rises outside of outages, the largest first.
fn rises_by_size(series: &[SeriesPoint], outages: &[Outage]) -> Vec<Rise> {
    let mut rises = detection::rises_of_steps(series, outages);
    for rise in &mut rises {
        extend_through_overload(rise, outages, series);
    }

    // A warm-up does not help with a slow time that an outage preceded or ended.
    rises.retain(|rise| {
        rise.kind != RiseKind::ColdStart
            || outages.iter().all(|outage| outage.time_ms.start > rise.end_ms())
    });

    // Steps that are too rare to show a rise can do so together.
    // Failures change the mix of successful requests, and with it their overall latency.
    let has_failures = !outages.is_empty() || rises.iter().any(Rise::is_of_failures);
    if !has_failures && !rises.iter().any(Rise::is_lasting) {
        let joint = detection::rises_of_all_requests(series, &rises);
        rises.extend(joint.into_iter().filter(Rise::is_lasting));
    }

    rises.retain(|rise| {
        let is_echo_of_hang = outages.iter().any(|outage| is_part_of_hang(rise, outage));
        !(is_echo_of_hang || is_generator_lag(rise, series) || may_be_generator_noise(rise, series))
    });
    rises.sort_by(|a, b| b.size().total_cmp(&a.size()));
    rises
}

/// While the VUs hang in one step, later steps get too few requests to date the hang, or to measure
/// it. Afterward, the target works off its backlog. Neither is an event of its own.
fn is_part_of_hang(rise: &Rise, outage: &Outage) -> bool {
    let hang = &outage.time_ms;
    let is_echo = rise.onset_ms.start.abs_diff(hang.start) <= HANG_MARGIN_MS
        && rise.end_ms() <= hang.end + HANG_MARGIN_MS;
    let is_backlog = rise.recovered_ms.is_some()
        && (hang.start..=hang.end + BACKLOG_MARGIN_MS).contains(&rise.onset_ms.start);

    outage.kind == OutageKind::NoResponse && !rise.is_of_failures() && (is_echo || is_backlog)
}

/// Whether latency rose only because iterations started late, while the target stayed as fast.
fn is_generator_lag(rise: &Rise, series: &[SeriesPoint]) -> bool {
    let added = rise.high.latency.mean().saturating_sub(rise.normal.latency.mean());
    let added_by_target =
        rise.high.service_time.mean().saturating_sub(rise.normal.service_time.mean());
    if rise.is_of_failures() || added_by_target > added / 3 {
        return false;
    }

    // Retries and waits for a token add latency outside of the service time too, but no lag.
    let during = PeriodStats::in_range(series, rise.onset_ms.start, rise.end_ms());
    during.stats.lag.mean() > added / 2
}

/// Whether a rise of latency is small enough that the load generator's busy machine explains it.
fn may_be_generator_noise(rise: &Rise, series: &[SeriesPoint]) -> bool {
    let added_seconds = rise.statistic.of(&rise.high) - rise.statistic.of(&rise.normal);
    if rise.is_of_failures() || added_seconds > NOISE_SECONDS_MAX {
        return false;
    }

    let points = PeriodStats::between(series, rise.onset_ms.start, rise.end_ms());
    let waiting: usize = points.iter().map(|point| usize::from(point.strain.waiting)).sum();
    waiting > points.len() * NOISY_WAITING_PERMILLE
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
        let is_part_of_known = blips.iter().any(|blip| {
            blip.group[0].overlaps(group[0])
                && blip
                    .group
                    .iter()
                    .any(|rise| rise.subject == group[0].subject && rise.resembles(group[0]))
        });
        if is_part_of_known {
            continue;
        }

        let is_repetition = |known: &Rise| {
            known.resembles(group[0]) && group.iter().any(|rise| rise.subject == known.subject)
        };
        match blips.iter_mut().find(|blip| is_repetition(blip.group[0])) {
            Some(blip) => blip.repetitions += 1,
            None => blips.push(RecurringBlip { group, repetitions: 0 }),
        }
    }
    blips
}
