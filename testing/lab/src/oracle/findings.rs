//! Compares the incidents of a run with the log, and with the faults that were planted.

use super::latencies::with_tolerance;
use super::limit::TIME_TOLERANCE;
use super::outputs::{Claim, Evidence, Incident};
use super::review::{Review, Rule};
use super::span::{Span, percentile};
use super::stages::may_have_failed;
use crate::case::{Effect, Fault};
use crate::languages::step_name;
use crate::log::Entry;

const SILENT: Rule = Rule::statistical("findings: a healthy target has no incident", 1);
const LARGEST: Rule = Rule::statistical("findings: the largest planted incident comes first", 5);
const STEPS: Rule = Rule::statistical("findings: an incident names only steps in trouble", 1);
const TIMES: Rule = Rule::statistical("findings: an episode begins and ends with its fault", 1);
const OUTAGE: Rule = Rule::statistical("findings: nothing succeeds in an outage or a stall", 1);
const FAILURES: Rule = Rule::statistical("findings: the failed requests are those of the log", 1);
const LATENCY: Rule = Rule::statistical("findings: a slowdown has the level of the log", 1);
const PERIOD: Rule =
    Rule::statistical("findings: a recurring fault is one incident with its period", 1);
const WARMUP: Rule = Rule::strict("findings: a suggested warm-up hides only a slow start");

/// The product and the log differ by this much in the requests at the edges of an episode.
const EDGE_SECONDS: f64 = 1.1;
const LATENCY_FRACTION: f64 = 0.1;

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { case, summary, .. } = evidence;
    let incidents: Vec<&Incident> = (summary.claims.iter())
        .filter_map(
            |claim| if let Claim::Incident(incident) = claim { Some(incident) } else { None },
        )
        .collect();
    let describe = || format!("{incidents:?} for {:?}", case.target.faults);

    if case.is_healthy() {
        return review.expect(SILENT, incidents.is_empty(), describe);
    }
    for incident in &incidents {
        let told = Told::new(evidence, incident);
        told.check_requests(review);
        told.check_against_faults(review);
    }

    // The family plants its largest fault last. Beside a bottleneck, none need be the largest.
    let Some(largest) = case.target.faults.last().filter(|_| case.target.bottleneck.is_none())
    else {
        return;
    };
    let first = incidents.first().map(|incident| Told::new(evidence, incident));
    let start = Span::at(largest.since).widened(TIME_TOLERANCE);
    let is_first =
        first.as_ref().is_some_and(|told| told.episodes.iter().any(|it| start.contains(it.low)));
    review.expect(LARGEST, is_first, describe);

    if let Some(period) = largest.period {
        let reported =
            incidents.first().and_then(|incident| incident.period_ms).unwrap_or(0.0) / 1e3;
        review.expect(
            PERIOD,
            incidents.len() == 1 && (reported - period).abs() <= 0.05 * period + 0.25,
            describe,
        );
    }
}

/// An incident, in the terms of the log.
struct Told<'a> {
    evidence: &'a Evidence<'a>,
    incident: &'a Incident,
    episodes: Vec<Span>,
    paths: Vec<&'a String>,
}

impl<'a> Told<'a> {
    fn new(evidence: &'a Evidence<'a>, incident: &'a Incident) -> Self {
        let case = evidence.case;
        let mut paths = Vec::new();
        for workflow in &case.test.workflows {
            let named = workflow
                .steps
                .iter()
                .filter(|step| incident.steps.contains(&step_name(workflow, step, case.language)));
            paths.extend(named.map(|step| &step.name));
        }

        let episodes = incident
            .episodes
            .iter()
            .map(|it| Span::new(evidence.log_time(it.from_ms), evidence.log_time(it.to_ms)));
        Self { evidence, incident, episodes: episodes.collect(), paths }
    }

    fn attempts(&self) -> impl Iterator<Item = &'a Entry> + Clone {
        self.evidence.log.load().filter(|entry| self.paths.contains(&&entry.path))
    }

    /// The attempts that arrived during the episodes, widened by a margin.
    fn attempts_within(&self, margin: f64) -> impl Iterator<Item = &'a Entry> + Clone {
        let is_within = move |entry: &&Entry| {
            self.episodes
                .iter()
                .any(|it| it.low - margin <= entry.arrival && entry.arrival <= it.high + margin)
        };
        self.attempts().filter(is_within)
    }

    fn check_requests(&self, review: &mut Review) {
        let Self { incident, evidence, .. } = self;
        let refused =
            self.attempts_within(-EDGE_SECONDS).filter(|entry| entry.is_refused()).count();
        let unsuccessful = self
            .attempts_within(EDGE_SECONDS)
            .filter(|entry| may_have_failed(evidence.case, entry))
            .count();
        let reported = incident.failed + incident.unanswered;
        review.expect_within(
            FAILURES,
            format_args!("{incident:?}"),
            reported,
            Span::new(refused as f64, unsuccessful as f64),
        );

        if let Some(rise) = incident.latency {
            let levels = [-0.25, 0.0, 0.25, EDGE_SECONDS].into_iter().filter_map(|margin| {
                let successes = self.attempts_within(margin).filter(|entry| entry.is_success());
                percentile(successes.map(Entry::seconds), rise.percentile)
            });
            let logged = with_tolerance(
                Span::of(levels).widened_by_fraction(LATENCY_FRACTION),
                evidence.log,
            );
            review.expect_within(LATENCY, format_args!("{incident:?}"), rise.high_us / 1e6, logged);
        }

        // A backlog may follow, so only the start of an episode is sure to have had no success.
        if matches!(&*incident.symptom, "outage" | "stall") {
            let is_silent = self.episodes.iter().all(|episode| {
                let core = episode.low + EDGE_SECONDS..episode.low + episode.length() / 3.0;
                !self.attempts().any(|it| {
                    it.is_success() && core.contains(&it.arrival) && core.contains(&it.end)
                })
            });
            review.expect(OUTAGE, is_silent, || format!("{incident:?}"));
        }
    }

    fn check_against_faults(&self, review: &mut Review) {
        let Self { incident, evidence, .. } = self;
        let target = &evidence.case.target;
        let describe = || format!("{incident:?} for {:?}", target.faults);

        let faulty = target.faults.iter().flat_map(|fault| &fault.paths);
        let troubled: Vec<&String> =
            faulty.chain(target.bottleneck.iter().flat_map(|it| it.paths())).collect();
        review.expect(STEPS, self.paths.iter().all(|path| troubled.contains(path)), describe);

        if let Some(warmup) = incident.warmup_s {
            let is_cold = |fault: &Fault| {
                fault.period.is_none()
                    && matches!(fault.effect, Effect::Slow | Effect::Freeze(200))
                    && fault.until.is_some_and(|until| (until - warmup).abs() <= TIME_TOLERANCE)
            };
            let early = target.faults.iter().filter(|fault| fault.since < warmup);
            review.expect(WARMUP, early.clone().all(is_cold) && early.count() > 0, describe);
        }

        if target.bottleneck.is_none() {
            let is_planted = |(index, episode): (usize, &Span)| {
                let is_open = index + 1 == self.episodes.len() && incident.end != "recovered";
                target.faults.iter().any(|fault| {
                    matches_fault(
                        *episode,
                        is_open,
                        fault,
                        evidence.case.test.main().load.duration(),
                    )
                })
            };
            review.expect(TIMES, self.episodes.iter().enumerate().all(is_planted), describe);
        }
    }
}

/// Whether an episode is one occurrence of a fault, in a test of this `duration`.
fn matches_fault(episode: Span, is_open: bool, fault: &Fault, duration: f64) -> bool {
    let repetitions =
        fault.period.map_or(0.0, |period| ((episode.low - fault.since) / period).round() * period);
    let start = fault.since + repetitions;
    let end = fault.until.map_or(f64::INFINITY, |until| until + repetitions);

    let has_same_end = if is_open {
        end + TIME_TOLERANCE >= duration
    } else {
        (episode.high - end).abs() <= TIME_TOLERANCE
    };
    (episode.low - start).abs() <= TIME_TOLERANCE && has_same_end
}
