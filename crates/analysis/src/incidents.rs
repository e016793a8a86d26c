//! Finds the incidents of a run in one pass over its timeline.
//!
//! 1. `track` counts the failed and the slow requests of each step over time.
//! 2. `segments` divides those counts into normal and degraded periods.
//! 3. `trouble` joins the periods of a step that touch each other, and names their symptom.
//! 4. `grouping` joins the steps that were in trouble together into an *event*, and events that look
//!    alike into an incident.
//! 5. `clue` gives each incident at most one explanation.
//!
//! ```text
//! search  ....####.........####.........####....    one incident, which recurs
//! cart    ....####.........####.........####....
//! pay     ......................................    not affected
//! login   .........................#############    another incident
//! ```
//!
//! Requests count at the time at which they were due, and latency is that of successful requests.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

mod clue;
mod grouping;
mod segments;
pub(crate) mod target_metrics;
#[cfg(test)]
pub(crate) mod tests;
mod track;
mod trouble;

use hyperscale_metrics::{Histogram, Scraped, StepStats};
use hyperscale_model::Outcome;
use hyperscale_results::{
    Cause, Claim, Clue, Incident, IncidentEnd, JobResult, KEY_FINDINGS_MAX, LatencyRise,
    MainFailure, PeriodStats, SeriesPoint, Summary, Symptom, micros,
};
use hyperscale_wording::finding;

use self::grouping::{Recurrence, find_recurrences};
use self::track::{Measure, Track, latency_percentile};
use self::trouble::find_troubles;
use crate::causes::{find_causes, unobserved_layers};
use crate::server_statistics::load_time;

/// The number of incidents that get a claim.
const INCIDENTS_MAX: usize = 3;
/// An incident that ends this close to the last request has lasted until the end of the test.
const END_MARGIN_MS: u64 = 2_000;
/// A warm-up is suggested only if the test then remains normal for this many times as long.
const WARM_FACTOR: u64 = 3;

/// What has happened to the target of a run.
pub(crate) struct Findings {
    /// All incidents, the most costly first. Only those with a claim have a clue.
    pub(crate) incidents: Vec<Incident>,
    pub(crate) causes: Vec<Cause>,
}

impl Findings {
    /// `series` counts each request at the time at which it was due.
    pub(crate) fn of(result: &JobResult, series: &[SeriesPoint], scraped: &Scraped) -> Self {
        let tracks = Track::all(result, series);
        let recurrences = find_recurrences(find_troubles(result, &tracks));

        let mut incidents: Vec<Incident> =
            recurrences.iter().map(|recurrence| describe(result, series, recurrence)).collect();
        let largest = recurrences.first().map(|largest| largest.times(&recurrences, series));
        let causes = find_causes(result, series, scraped, largest);

        // The causes were found by comparing the largest incident with the normal time before it.
        let mut of_largest = &causes[..];
        for (incident, recurrence) in incidents.iter_mut().zip(&recurrences).take(INCIDENTS_MAX) {
            let times = recurrence.times(&recurrences, series);
            let own = if times.normal_ms.is_empty() { &[] } else { of_largest };
            incident.clue = clue::find_clue(result, series, recurrence, &times, own);
            of_largest = &[];
        }
        if let [only] = &mut incidents[..] {
            only.warmup_s = safe_warmup_seconds(result, series, only);
        }
        Self { incidents, causes }
    }

    /// The largest incidents, followed by the causes that belong to none.
    pub(crate) fn claims(&self, result: &JobResult, series: &[SeriesPoint]) -> Vec<Claim> {
        let (told, others) = self.incidents.split_at(self.incidents.len().min(INCIDENTS_MAX));
        let is_told = |cause: &Cause| {
            let mut clues = told.iter().filter_map(|incident| incident.clue.as_ref());
            clues.any(|clue| matches!(clue, Clue::Server { cause: known } if known == cause))
        };

        let mut claims: Vec<Claim> =
            told.iter().map(|incident| Claim::Incident(Box::new(incident.clone()))).collect();
        claims.extend(
            self.causes.iter().filter(|cause| !is_told(cause)).cloned().map(Claim::of_cause),
        );
        claims.extend(self.blind_spots(result));
        if !others.is_empty() {
            claims.push(Claim::MoreIncidents { count: others.len() as u64 });
        }
        if claims.is_empty() {
            claims.extend(clue::steady_server_time(result, series));
        }
        claims
    }

    /// What the test has not observed, if its servers do not explain the largest incident.
    fn blind_spots(&self, result: &JobResult) -> Option<Claim> {
        let clue = &self.incidents.first()?.clue;
        let is_explained = matches!(clue, Some(Clue::Generator { .. } | Clue::Timings { .. }))
            || self.causes.iter().any(Cause::is_bottleneck);
        let layers = unobserved_layers(result.target_metrics.as_ref()?);
        (!is_explained && !layers.is_empty()).then_some(Claim::Unobserved { layers })
    }
}

/// Gives a summary its claims, and the fields that show them as sentences.
pub(crate) fn set_claims(summary: &mut Summary, claims: Vec<Claim>) {
    let origin_ms = summary.load_started_ms;
    summary.findings = claims.iter().map(|claim| finding(claim, origin_ms)).collect();
    summary.key_findings = summary.findings.iter().take(KEY_FINDINGS_MAX).cloned().collect();
    summary.claims = claims;
}

fn describe(result: &JobResult, series: &[SeriesPoint], recurrence: &Recurrence<'_>) -> Incident {
    let tracks = recurrence.tracks();
    let mut episodes = recurrence.episodes();
    // The first point of the load can begin before the load does.
    let start_ms = result.summary.load_started_ms;
    if let Some(first) = episodes.first_mut().filter(|first| first.to_ms > start_ms) {
        first.from_ms = first.from_ms.max(start_ms);
    }
    let samples = || {
        let all =
            tracks.iter().flat_map(|track| episodes.iter().map(move |episode| (track, episode)));
        all.flat_map(|(track, episode)| track.samples_during(episode.from_ms..episode.to_ms))
    };
    let mut requests = StepStats::<Histogram>::default();
    samples().for_each(|sample| requests.merge(sample.stats));

    let last_ms = episodes.last().map_or(0, |episode| episode.to_ms);
    let end = if recurrence.has_recovered() {
        IncidentEnd::Recovered
    } else if last_ms + END_MARGIN_MS >= load_time(result, series).end {
        IncidentEnd::Lasted
    } else {
        IncidentEnd::Unknown
    };

    let symptom = recurrence.symptom();
    let has_failures = recurrence.has(Measure::Failures) && requests.outcomes.failed() > 0;
    Incident {
        symptom,
        steps: tracks.iter().map(|track| track.name.clone()).collect(),
        period_ms: recurrence.period_ms(),
        end,
        is_at_start: recurrence.is_at_start(),
        requests: samples().map(|sample| sample.tally(Measure::Failures).total).sum(),
        slow: samples().map(|sample| sample.tally(Measure::Slowness).bad).sum(),
        failed: requests.outcomes.failed(),
        unanswered: requests.unanswered(),
        latency: recurrence.has(Measure::Slowness).then(|| {
            latency_rise(symptom, &recurrence.normal_latency(), &requests.success_latency())
        }),
        failure: has_failures.then(|| main_failure(&requests)),
        clue: None,
        warmup_s: None,
        episodes,
    }
}

fn latency_rise(symptom: Symptom, normal: &Histogram, high: &Histogram) -> LatencyRise {
    let risen = latency_percentile(normal, high).filter(|_| symptom != Symptom::Stall);
    let percentile = risen.unwrap_or(100);
    let [normal_us, high_us] =
        [normal, high].map(|times| micros(times.percentile(percentile.into())));
    LatencyRise { percentile, normal_us, high_us }
}

/// The warm-up that covers the only incident of a run, if that is a short, slow start without errors.
fn safe_warmup_seconds(
    result: &JobResult,
    series: &[SeriesPoint],
    incident: &Incident,
) -> Option<u64> {
    let [episode] = incident.episodes[..] else { return None };
    let load_ms = load_time(result, series);
    let slow_ms = episode.to_ms.saturating_sub(load_ms.start);
    let covered = PeriodStats::in_range(series, 0, episode.to_ms);

    // A warm-up would also hide the steps that run only early in the test.
    let later = PeriodStats::in_range(series, episode.to_ms, u64::MAX);
    let mut steps = covered.stats.steps_and_parts();
    let are_all_steps_repeated = steps.all(|(step, part, _)| {
        result.plan.names().is_preparation(step) || later.measured_step(step, part).is_some()
    });

    let is_safe = incident.is_at_start
        && episode.from_ms <= load_ms.start + END_MARGIN_MS
        && incident.end == IncidentEnd::Recovered
        && covered.stats.outcomes().failed() == 0
        && are_all_steps_repeated
        && load_ms.end.saturating_sub(episode.to_ms) >= WARM_FACTOR * slow_ms
        && result.summary.objections.is_empty();
    is_safe.then(|| result.plan.run.warmup.as_secs() + slow_ms.div_ceil(1_000))
}

/// The most frequent way in which some requests failed.
pub(crate) fn main_failure(requests: &StepStats<Histogram>) -> MainFailure {
    let failures = requests.outcomes.iter().filter(|(outcome, _)| outcome.is_failure());
    let (outcome, count) = failures.max_by_key(|(_, count)| *count).unwrap_or((Outcome::Ok, 0));

    let statuses = requests.statuses.iter().filter(|(status, _)| {
        matches!((outcome, status), (Outcome::Http4xx, 400..500) | (Outcome::Http5xx, 500..600))
    });
    // Among many different statuses, none describes the failures.
    let main_status =
        statuses.max_by_key(|(_, count)| *count).filter(|(_, with_status)| with_status * 2 > count);
    let count = main_status.map_or(count, |(_, with_status)| count.min(*with_status));

    MainFailure {
        outcome,
        status: main_status.map(|(status, _)| *status),
        is_only: count == requests.outcomes.failed(),
    }
}
