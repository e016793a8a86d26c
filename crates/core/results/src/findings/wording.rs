//! Puts rises of latency or failures into sentences.
//!
//! A `group` is a nonempty list of similar rises that began together in different steps. The
//! sentences describe its first rise, which is the largest, and only name the others.
//!
//! A rise has the requests at its `normal` and at its `high` level. Its `grown_timings` are the
//! parts of the `Server-Timing` header that explain the added latency; a rise of failures has none.
//! `Subject::All` marks a rise of all steps together.

use hyperscale_metrics::{Histogram, StepStats};
use hyperscale_model::{Outcome, OutcomeCounts};

use super::rises::{LATENCY_FACTOR, Rise, Subject};
use super::target_metrics::{MetricChange, changed_metrics};
use crate::breakdown::{NAMED_FROM, NAMED_MAX, TimingGrowth, mean_request_us, phases_us};
use crate::format::{job_time, length, pluralize, share, us};
use crate::period::PeriodStats;
use crate::ramp::LoadCurve;
use crate::result::{JobResult, SeriesPoint};
use crate::totals::Latency;

/// The description of each request phase, in the order of `Phases::all`.
const PHASES: [&str; 5] = [
    "passed before it was sent, as lag or in earlier tries",
    "went into connecting",
    "went into the TLS handshake",
    "was the wait for the response",
    "went into receiving the response",
];

/// A script with this many request names may never repeat one, and then has no steps to compare.
const TOO_MANY_NAMES: usize = 20;

/// Writes the findings of one job.
pub(super) struct Wording<'a> {
    pub(super) result: &'a JobResult,
    pub(super) series: &'a [SeriesPoint],
}

impl Wording<'_> {
    /// Describes a lasting rise. The first sentence has the step, and the best clue to the cause.
    /// Only the largest rise of a job gets details about its phases and failures.
    pub(super) fn lasting_rise(&self, group: &[&Rise], is_largest: bool) -> Vec<String> {
        let rise = group[0];
        let headline = self.headline(rise);
        // The overall latency also rises if slow steps merely make up more of the requests. The
        // target has not changed then, so clues to a cause would mislead.
        if rise.subject == Subject::All && !rise.is_of_failures() && self.is_caused_by_mix(rise) {
            let mix = "The mix of requests changed then; the steps themselves got little slower.";
            return vec![headline + ".", mix.to_owned()];
        }

        let server_timing = TimingGrowth::clause(&rise.grown_timings());
        let mut clues = server_timing.into_iter().chain(self.target_metrics_clause(rise));
        let mut sentences = vec![match clues.next() {
            Some(clue) => format!("{headline}; in {clue}."),
            None => format!("{headline}."),
        }];

        if group.len() > 1 {
            sentences.push(format!("The same happened in {} then.", self.names(&group[1..])));
        }
        if let Some(why) = self.period_of(rise).generator_limit() {
            sentences.push(format!(
                "The generator was at its limit then, so its own delays are part of that: {why}."
            ));
        }
        if is_largest && !rise.is_of_failures() {
            sentences.extend(phases_sentence(rise));
            sentences.extend(failures_sentence(rise));
        }
        sentences.extend(clues.map(|clue| format!("In {clue}.")));
        sentences
    }

    /// Describes a short rise, which happened `repetitions` more times.
    pub(super) fn blip(&self, group: &[&Rise], repetitions: u64) -> String {
        let rise = group[0];
        let names = self.names(group);
        let Levels { statistic, normal, high } = Levels::of(rise);
        let at = job_time(rise.onset_ms.start);
        let time = length(rise.length_ms);
        let end =
            if rise.recovered_ms.is_some() { "and then recovered" } else { "as the test ended" };

        let mut text = format!("A blip at {at}: ");
        if rise.is_of_failures() {
            let how = main_failure_clause(&rise.high);
            text += &format!("{high} of the requests of {names} failed for {time}, {how}, {end}");
        } else {
            text += &format!(
                "{names} had a {statistic} of {high} instead of {normal} for {time}, {end}"
            );
            if let Some(clue) = TimingGrowth::clause(&rise.grown_timings()) {
                text += &format!("; in {clue}");
            }
        }
        text.push('.');

        if repetitions > 0 {
            text += &format!(" It happened {}.", pluralize(repetitions, "more time"));
        }
        text
    }

    /// Describes a slow start, and suggests a warm-up that covers it.
    pub(super) fn cold_start(&self, group: &[&Rise]) -> String {
        let rise = group[0];
        let names = self.names(group);
        let Levels { statistic, normal, high } = Levels::of(rise);
        let warmup = self.result.plan.run.warmup.as_secs() + rise.length_ms.div_ceil(1_000);

        format!(
            "The start was slow for {names}: {statistic} was {high} for {}, and then {normal}. \
             `warmup: {warmup}s` leaves that out.",
            length(rise.length_ms)
        )
    }

    /// For a run in which nothing changed: describes the step with the most wait time among those
    /// with large `Server-Timing` values.
    pub(super) fn steady_server_timing(&self) -> Option<String> {
        let whole_run = PeriodStats::of(self.series);
        let by_wait_time = whole_run.stats.steps_and_parts().filter_map(|(index, part, step)| {
            let mean_us = mean_request_us(&step.spent)?;
            let timings =
                TimingGrowth::explaining(mean_us, TimingGrowth::all(&step.spent, |_| 0.0));
            if timings.is_empty() {
                return None;
            }

            let stated: Vec<_> = timings
                .iter()
                .map(|timing| format!("{} for `{}`", us(timing.to), timing.name))
                .collect();
            let sentence = format!(
                "A request of `{}` took {} on average; `Server-Timing` states {}.",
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
        let name = self.name(rise);
        let at = job_time(rise.onset_ms.start);
        let load = self.ramp_load_clause(rise).unwrap_or_default();

        let Levels { statistic, normal, high } = Levels::of(rise);
        let until =
            rise.recovered_ms.map(|at| format!(" until {}", job_time(at))).unwrap_or_default();
        let change = format!("{normal} before, and {high} from then on{until}");

        if rise.is_of_failures() {
            let how = main_failure_clause(&rise.high);
            format!("Failures rose at {at} in {name}{load}: {change}, {how}")
        } else {
            format!("Latency rose at {at} in {name}{load}: {statistic} was {change}")
        }
    }

    fn name(&self, rise: &Rise) -> String {
        match &rise.subject {
            Subject::Step(index, part) => {
                format!("`{}`", self.result.plan.names().step_or_part(*index, part.as_deref()))
            }
            Subject::All => "all steps together".to_owned(),
        }
    }

    /// Lists the steps of some rises, as in "`a`, `b`, `c` and 2 more steps".
    fn names(&self, rises: &[&Rise]) -> String {
        let mut names: Vec<_> = rises.iter().take(NAMED_MAX).map(|rise| self.name(rise)).collect();
        if rises.len() > NAMED_MAX {
            names.push(pluralize((rises.len() - NAMED_MAX) as u64, "more step"));
        }

        match names.split_last() {
            Some((last, first)) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
            Some(_) | None => names.concat(),
        }
    }

    /// The load of a ramp at the start of a rise, unless the summary already names a failing load.
    fn ramp_load_clause(&self, rise: &Rise) -> Option<String> {
        if self.result.summary.ramp.as_ref().is_some_and(|ramp| ramp.fails.is_some()) {
            return None;
        }

        let curve = LoadCurve::of(self.result)?;
        let onset = PeriodStats::in_range(self.series, rise.onset_ms.start, rise.onset_ms.end);
        let load = curve.mean_load(&onset, 0);
        (load > 0.0).then(|| format!(", at a load of {}", curve.format_load(load)))
    }

    fn target_metrics_clause(&self, rise: &Rise) -> Option<String> {
        let metrics = self.result.target_metrics.as_ref()?;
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

    /// Whether most of the added time comes from a larger share of steps that were always slow, and
    /// not from steps that got slower.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn is_caused_by_mix(&self, rise: &Rise) -> bool {
        let normal_from = rise.normal_times_ms.first().map_or(0, |time| time.start);
        let before = PeriodStats::in_range(self.series, normal_from, rise.onset_ms.start);
        if before.stats.parts.len() >= TOO_MANY_NAMES {
            return false;
        }

        let during = self.period_of(rise);
        let added_by_steps = during.stats.steps_and_parts().filter_map(|(index, part, step)| {
            let earlier = before.measured_step(index, part)?;
            let longer = step.latency.mean().saturating_sub(earlier.latency.mean());
            Some(longer.as_secs_f64() * step.latency.len() as f64)
        });
        let added_in_total = rise.size() * during.latency.len() as f64;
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
                statistic: "failed",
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
        None => (format!("the outcome {}", outcome.as_str()), outcome_count),
    };

    let extent = if count == step.outcomes.failed() { "all" } else { "mostly" };
    format!("{extent} with {how}")
}

/// Says in which phases of the requests the added time was spent.
fn phases_sentence(rise: &Rise) -> Option<String> {
    let added_us = rise.added_us()?;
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

    let is_unexplained = !rise.high.spent.server.is_empty() && rise.grown_timings().is_empty();
    Some(format!(
        "Its requests took {} longer on average; of that, {}.{}",
        us(added_us),
        clauses.join(", and "),
        if is_unexplained { " No part of `Server-Timing` explains it." } else { "" }
    ))
}

/// Mentions the failures during a rise of latency if there were at least five, and the error rate
/// reached twice its normal value plus one percentage point.
fn failures_sentence(rise: &Rise) -> Option<String> {
    let normal = &rise.normal.outcomes;
    let high = &rise.high.outcomes;
    let per_mille = |outcomes: &OutcomeCounts| outcomes.failed() * 1_000 / outcomes.ended().max(1);
    if high.failed() < 5 || per_mille(high) < 2 * per_mille(normal) + 10 {
        return None;
    }

    let how = main_failure_clause(&rise.high);
    Some(format!(
        "Failed requests went from {} to {}, {how}.",
        error_rate(normal),
        error_rate(high)
    ))
}
