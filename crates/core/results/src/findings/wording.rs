//! Puts outages, and rises of latency or failures, into sentences.
//!
//! A `group` is a nonempty list of similar rises that began together in different steps. The
//! sentences describe its first rise, which is the largest, and only name the others.
//!
//! A rise has the requests at its `normal` and at its `high` level. Its `grown_timings` are the
//! parts of the `Server-Timing` header that explain the added latency; a rise of failures has none.
//! `Subject::All` marks a rise of all steps together.

use hyperscale_metrics::{Histogram, StepStats};
use hyperscale_model::{Outcome, OutcomeCounts};

use super::outages::{Outage, OutageKind};
use super::plateau::plateau_during;
use super::rises::{LATENCY_FACTOR, Rise, Subject};
use super::target_metrics::{MetricChange, changed_metrics};
use crate::breakdown::{NAMED_FROM, NAMED_MAX, TimingGrowth, mean_request_us, phases_us};
use crate::format::{length, moment, pluralize, rate, share, us};
use crate::load_curve::LoadCurve;
use crate::period::{PeriodStats, known_success_latency};
use crate::result::{JobResult, SeriesPoint};
use crate::saturation::is_lag_significant;
use crate::totals::Latency;

/// The description of each request phase, in the order of `Phases::all`.
const PHASES: [&str; 5] = [
    "was generator lag or earlier attempts",
    "was spent connecting",
    "was spent in the TLS handshake",
    "was the wait for the response",
    "was spent receiving the response",
];

/// A script with this many request names may never repeat one, and then has no steps to compare.
const TOO_MANY_NAMES: usize = 20;
/// An event this close to the first or the last request counts as being at the start or the end.
const EDGE_MS: u64 = 2_000;

/// Writes the findings of one job.
pub(super) struct Wording<'a> {
    pub(super) result: &'a JobResult,
    pub(super) series: &'a [SeriesPoint],
    /// Whether the bottleneck is known. Other metrics that changed with it are then only its symptoms.
    pub(super) has_cause: bool,
}

impl Wording<'_> {
    /// Describes the outages that several steps had together, with the times of the first one.
    pub(super) fn outage(&self, group: &[&Outage]) -> String {
        let outage = group[0];
        let names = self.subject_names(group.iter().map(|outage| &outage.subject));
        let at = self.moment(outage.time_ms.start);

        let event = match outage.kind {
            OutageKind::Errors => {
                let mut requests = StepStats::<Histogram>::default();
                for outage in group {
                    requests.merge(&outage.requests.to_sparse());
                }
                let how = main_failure_clause(&requests);
                format!("Outage at {at}: requests of {names} failed, {how}.")
            }
            OutageKind::NoResponse => {
                format!("Outage at {at}: the target stopped responding to {names}.")
            }
            OutageKind::Overload => {
                format!("Overload at {at}: requests of {names} no longer finished in time.")
            }
        };

        let last_request = self.series.iter().rfind(|point| point.stats.requests() > 0);
        let test_end_ms = last_request.map_or(0, |point| point.at_ms);
        match outage.recovered_ms {
            Some(end_ms) if outage.kind == OutageKind::Overload => {
                format!("{event} Requests succeeded again at {}.", self.moment(end_ms))
            }
            Some(end_ms) => format!("{event} The target recovered at {}.", self.moment(end_ms)),
            None if group.iter().any(|outage| outage.time_ms.end + EDGE_MS >= test_end_ms) => {
                format!("{event} The target did not recover before the test ended.")
            }
            // The steps were not tried until the end, so the target may have recovered unseen.
            None => format!("{event} None of these requests succeeded afterwards."),
        }
    }

    /// Says where the throughput leveled off during a rise, for the steps that queued together.
    pub(super) fn plateau(&self, largest: &Rise, rises: &[Rise]) -> Option<String> {
        let mut queueing: Vec<&Rise> = Vec::new();
        let mut throughput = 0.0_f64;
        for rise in rises.iter().filter(|rise| rise.is_lasting() && !rise.is_of_failures()) {
            if rise.overlaps(largest)
                && queueing.iter().all(|known| known.subject != rise.subject)
                && let Some(own) = plateau_during(self.result, rise)
            {
                queueing.push(rise);
                throughput += own;
            }
        }

        let together = if queueing.len() > 1 { " together" } else { "" };
        (!queueing.is_empty()).then(|| {
            let (names, throughput) = (self.names(&queueing), rate(throughput));
            format!("The throughput of {names}{together} leveled off at {throughput} while the load grew.")
        })
    }

    /// Describes a lasting rise, with the server's own explanation if it has one.
    pub(super) fn lasting_rise(&self, rise: &Rise) -> String {
        let headline = self.headline(rise);
        match TimingGrowth::clause(&rise.grown_timings())
            .or_else(|| self.target_metrics_clause(rise))
        {
            Some(clue) => format!("{headline}; in {clue}."),
            None => format!("{headline}."),
        }
    }

    /// Further sentences about a lasting rise. Only the largest rise of a job gets those about its
    /// phases and failures.
    pub(super) fn details_of_rise(&self, group: &[&Rise], is_largest: bool) -> Vec<String> {
        let rise = group[0];
        let name = self.name(&rise.subject);
        let at = self.moment(rise.onset_ms.start);
        let mut sentences = Vec::new();

        if group.len() > 1 {
            let metric = if rise.is_of_failures() { "The error rate" } else { "Latency" };
            let others = self.names(&group[1..]);
            sentences.push(format!("{metric} also rose in {others} during the rise at {at}."));
        }

        // If the generator has added to the latency, the phases would seem to contradict that.
        let generator = self.generator_sentence(rise);
        if is_largest && !rise.is_of_failures() {
            sentences.extend(phases_sentence(rise, &name).filter(|_| generator.is_none()));
            sentences.extend(self.failures_sentence(rise, &name));
        }
        sentences.extend(generator);

        // Without `Server-Timing`, the first sentence already has the target's metrics.
        let clue = self.target_metrics_clause(rise).filter(|_| !rise.grown_timings().is_empty());
        sentences.extend(clue.map(|clue| format!("At about {at}, in {clue}.")));
        sentences
    }

    /// Mentions the failures during a rise of latency if there were at least five, and the error
    /// rate reached twice its normal value plus one percentage point.
    fn failures_sentence(&self, rise: &Rise, name: &str) -> Option<String> {
        let normal = &rise.normal.outcomes;
        let high = &rise.high.outcomes;
        let per_mille =
            |outcomes: &OutcomeCounts| outcomes.failed() * 1_000 / outcomes.ended().max(1);
        if high.failed() < 5 || per_mille(high) < 2 * per_mille(normal) + 10 {
            return None;
        }

        let at = self.moment(rise.onset_ms.start);
        let (rate, how) = (error_rate(high), main_failure_clause(&rise.high));
        Some(format!("While {name} was slow from {at}, {rate} of its requests failed, {how}."))
    }

    /// Describes a short rise, which happened `repetitions` more times.
    pub(super) fn blip(&self, group: &[&Rise], repetitions: u64) -> String {
        let rise = group[0];
        let mut text = self.headline(rise);
        if let Some(clue) = TimingGrowth::clause(&rise.grown_timings()) {
            text += &format!("; in {clue}");
        }
        text.push('.');

        if group.len() > 1 {
            let noun = if group.iter().all(|rise| is_spike(rise)) { "spike" } else { "rise" };
            text += &format!(" The {noun} also affected {}.", self.names(&group[1..]));
        }
        if let Some(sentence) = self.generator_sentence(rise) {
            text += &format!(" {sentence}");
        }
        if repetitions > 0 {
            text += &format!(" The test had {}.", pluralize(repetitions, "similar spike"));
        }
        text
    }

    /// Warns if the generator's delays are a significant part of a rise of latency.
    fn generator_sentence(&self, rise: &Rise) -> Option<String> {
        if rise.is_of_failures() {
            return None;
        }

        let period = self.period_of(rise);
        let reason = period.generator_bottleneck(&self.result.plan)?;

        // Fast steps can make the lag significant for the job, although it is not for this step.
        let lag = &period.stats.lag;
        (lag.is_empty() || is_lag_significant(lag, &rise.high.latency)).then(|| {
            let name = self.name(&rise.subject);
            format!("The latencies of {name} include delays of the load generator: {reason}.")
        })
    }

    /// Describes a slow start, and suggests a warm-up that covers it.
    pub(super) fn cold_start(&self, group: &[&Rise]) -> String {
        // The step that was slow for the longest time shows when the target was warm.
        let mut group = group.to_vec();
        group.sort_by_key(|rise| std::cmp::Reverse(rise.end_ms()));
        let rise = group[0];
        let name = self.name(&rise.subject);
        let Levels { statistic, normal, high } = Levels::of(rise);

        // A warm-up does not cover a step that begins later in the test.
        let first_request = self.series.iter().find(|point| point.stats.requests() > 0);
        let test_start_ms = first_request.map_or(0, |point| point.at_ms);
        let earliest_ms = group.iter().map(|rise| rise.onset_ms.start).min().unwrap_or(0);
        let is_at_test_start = earliest_ms <= test_start_ms + EDGE_MS;
        let slow_ms = if is_at_test_start { rise.end_ms() - test_start_ms } else { rise.length_ms };

        let mut text = format!(
            "The start was slow for {name}: {statistic} was {high} for {}, and then {normal}.",
            length(slow_ms)
        );
        if group.len() > 1 {
            text += &format!(" It was also slow for {}.", self.names(&group[1..]));
        }
        if is_at_test_start {
            let warmup = self.result.plan.run.warmup.as_secs() + slow_ms.div_ceil(1_000);
            text += &format!(" Set `warmup: {warmup}s` to exclude that time.");
        }
        text
    }

    /// For a run in which nothing changed: describes the step with the most wait time among those
    /// with large `Server-Timing` values.
    pub(super) fn steady_server_timing(&self) -> Option<String> {
        let whole_run = PeriodStats::of(self.series);
        let by_wait_time = whole_run.stats.steps_and_parts().filter_map(|(index, part, step)| {
            let mean_us = mean_request_us(&step.spent)?;
            let timings =
                TimingGrowth::explaining(mean_us, TimingGrowth::all(&step.spent, |_| 0.0));
            // The means include failed requests, so there must be few of those.
            if timings.is_empty() || step.outcomes.failed() * 100 > step.outcomes.ended() {
                return None;
            }

            let stated: Vec<_> = timings
                .iter()
                .map(|timing| format!("{} for `{}`", us(timing.to), timing.name))
                .collect();
            let sentence = format!(
                "A request of `{}` took {} on average; `Server-Timing` reports {}.",
                self.result.plan.names().step_or_part(index, part),
                us(mean_us),
                stated.join(", ")
            );
            Some((step.spent.phases.wait, sentence))
        });
        by_wait_time.max().map(|(_, sentence)| sentence)
    }

    /// Says what rose, when, where, and by how much. It has no final period.
    fn headline(&self, rise: &Rise) -> String {
        let name = self.name(&rise.subject);
        let at = self.moment(rise.onset_ms.start);
        let load = self.ramp_load_clause(rise).unwrap_or_default();

        let Levels { statistic, normal, high } = Levels::of(rise);
        let until =
            rise.recovered_ms.map(|at| format!(" until {}", self.moment(at))).unwrap_or_default();
        let verb = if is_spike(rise) { "spiked" } else { "rose" };
        let event = format!("{verb} at {at} in {name}{load}");
        let change = format!("went from {normal} to {high}{until}");

        if rise.is_of_failures() {
            let how = main_failure_clause(&rise.high);
            format!("Errors {event}: the {statistic} {change}, {how}")
        } else {
            format!("Latency {event}: {statistic} of successful requests {change}")
        }
    }

    fn moment(&self, job_ms: u64) -> String {
        moment(job_ms, self.result.summary.load_started_ms)
    }

    fn name(&self, subject: &Subject) -> String {
        match subject {
            Subject::Step(index, part) => {
                format!("`{}`", self.result.plan.names().step_or_part(*index, part.as_deref()))
            }
            Subject::All => "all steps together".to_owned(),
        }
    }

    /// Lists the steps of some rises, as in "`a`, `b`, `c` and 2 more steps".
    fn names(&self, rises: &[&Rise]) -> String {
        self.subject_names(rises.iter().map(|rise| &rise.subject))
    }

    fn subject_names<'s>(&self, subjects: impl ExactSizeIterator<Item = &'s Subject>) -> String {
        let count = subjects.len();
        let mut names: Vec<_> =
            subjects.take(NAMED_MAX).map(|subject| self.name(subject)).collect();
        if count > NAMED_MAX {
            names.push(pluralize((count - NAMED_MAX) as u64, "more step"));
        }

        match names.split_last() {
            Some((last, first)) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
            Some(_) | None => names.concat(),
        }
    }

    /// The loads of the affected workflow during a rise, if that workflow is a ramp and the summary
    /// does not already name a failing load. The rise's latency covers all of these loads.
    fn ramp_load_clause(&self, rise: &Rise) -> Option<String> {
        if self.result.summary.ramp.as_ref().is_some_and(|ramp| ramp.fails.is_some()) {
            return None;
        }

        let curve = LoadCurve::of_workflow(self.result, rise.subject.workflow(&self.result.plan))?;
        let onset = PeriodStats::in_range(self.series, rise.onset_ms.start, rise.onset_ms.end);
        let first = curve.load_after_jumps(&onset);
        let points = PeriodStats::between(self.series, rise.onset_ms.start, rise.high_ms.end);
        let peak = points.iter().map(|point| curve.at(point.middle_ms())).fold(0.0, f64::max);

        let [from, to] = [first, peak].map(|load| curve.format_load(load));
        let range = if peak > first * 1.1 {
            format!("loads from {from} to {to}")
        } else {
            format!("a load of {from}")
        };
        (first > 0.0).then(|| format!(", at {range}"))
    }

    fn target_metrics_clause(&self, rise: &Rise) -> Option<String> {
        let metrics = self.result.target_metrics.as_ref().filter(|_| !self.has_cause)?;
        MetricChange::clause(changed_metrics(metrics, rise, self.series))
    }

    /// The metrics of all steps while a rise lasted.
    fn period_of(&self, rise: &Rise) -> PeriodStats<'_> {
        PeriodStats::in_range(
            self.series,
            rise.onset_ms.start,
            rise.recovered_ms.unwrap_or(u64::MAX),
        )
    }

    /// Whether the overall latency rose mostly because steps that were always slow made up more of
    /// the requests. The target has not changed then.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub(super) fn is_caused_by_mix(&self, rise: &Rise) -> bool {
        if rise.subject != Subject::All || rise.is_of_failures() {
            return false;
        }

        let normal_from = rise.normal_times_ms.first().map_or(0, |time| time.start);
        let before = PeriodStats::in_range(self.series, normal_from, rise.onset_ms.start);
        if before.stats.parts.len() >= TOO_MANY_NAMES {
            return false;
        }

        let during = self.period_of(rise);
        let added_by_steps = during.stats.steps_and_parts().filter_map(|(index, part, step)| {
            let earlier = known_success_latency(before.measured_step(index, part)?);
            let latency = known_success_latency(step);
            let longer = latency.mean().saturating_sub(earlier.mean());
            (!earlier.is_empty()).then(|| longer.as_secs_f64() * latency.len() as f64)
        });
        let added_in_total = rise.size() * during.stats.outcomes()[Outcome::Ok] as f64;
        added_by_steps.sum::<f64>() < added_in_total / 2.0
    }
}

/// The statistic that a sentence quotes for a rise, with its formatted values.
struct Levels {
    statistic: &'static str,
    normal: String,
    high: String,
}

impl Levels {
    fn of(rise: &Rise) -> Self {
        if rise.is_of_failures() {
            return Self {
                statistic: "error rate",
                normal: error_rate(&rise.normal.outcomes),
                high: error_rate(&rise.high.outcomes),
            };
        }

        let normal = Latency::of(&rise.normal.latency);
        let high = Latency::of(&rise.high.latency);
        if high.p95 >= normal.p95 * LATENCY_FACTOR {
            Self { statistic: "p95", normal: us(normal.p95), high: us(high.p95) }
        } else {
            Self { statistic: "p50", normal: us(normal.p50), high: us(high.p50) }
        }
    }
}

/// Whether a rise was short and then over. The end of the test is not a recovery.
fn is_spike(rise: &Rise) -> bool {
    !rise.is_lasting() && rise.recovered_ms.is_some()
}

fn error_rate(outcomes: &OutcomeCounts) -> String {
    share(outcomes.failed(), outcomes.ended())
}

/// The most frequent way in which the requests of a step failed, such as "mostly with status 503".
pub(crate) fn main_failure_clause(step: &StepStats<Histogram>) -> String {
    let failures = step.outcomes.iter().filter(|(outcome, _)| outcome.is_failure());
    let Some((outcome, outcome_count)) = failures.max_by_key(|(_, count)| *count) else {
        return String::new();
    };

    let statuses = step.statuses.iter().filter(|(status, _)| {
        matches!((outcome, status), (Outcome::Http4xx, 400..500) | (Outcome::Http5xx, 500..600))
    });
    let (how, count) = match statuses.max_by_key(|(_, count)| *count) {
        Some((status, count)) => (format!("status {status}"), outcome_count.min(*count)),
        None => (failure_name(outcome).to_owned(), outcome_count),
    };

    let extent = if count == step.outcomes.failed() { "all" } else { "mostly" };
    format!("{extent} with {how}")
}

/// What people call the failures with an outcome.
const fn failure_name(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::CheckFailed => "failed checks",
        Outcome::Http4xx => "a 4xx status",
        Outcome::Http5xx => "a 5xx status",
        Outcome::HttpOther => "an unexpected status",
        Outcome::Timeout => "timeouts",
        Outcome::Connect => "connection errors",
        Outcome::Dns => "DNS errors",
        Outcome::Tls => "TLS errors",
        Outcome::Reset => "closed connections",
        Outcome::Protocol => "protocol errors",
        Outcome::Rejected => "error responses",
        Outcome::Ok | Outcome::Cancelled => "no error",
    }
}

/// Says in which phases of the requests the added time was spent.
fn phases_sentence(rise: &Rise, name: &str) -> Option<String> {
    let added_us = rise.added_us()?;
    // Phases include failed requests, so they are quoted only if those hardly change the mean.
    if (added_us - rise.size() * 1e6).abs() > added_us / 10.0 {
        return None;
    }

    let normal = phases_us(&rise.normal.spent)?.all();
    let high = phases_us(&rise.high.spent)?.all();

    let mut clauses = Vec::new();
    for (phase, description) in PHASES.iter().enumerate() {
        let fraction = (high[phase] - normal[phase]) / added_us;
        if fraction >= NAMED_FROM {
            // A phase can add more than the total if another one got shorter.
            clauses.push(format!("{:.0} % {description}", (fraction * 100.0).min(100.0)));
        }
    }

    let is_unexplained = rise.has_reliable_timings() && rise.grown_timings().is_empty();
    Some(format!(
        "Requests of {name} took {} longer on average; of that, {}.{}",
        us(added_us),
        clauses.join(", and "),
        if is_unexplained { " No part of `Server-Timing` explains it." } else { "" }
    ))
}
