//! Sentences about each step that got slower or began to fail, and what changed with it. They report
//! correlations, never causes.

mod rises;
pub(crate) mod target_metrics;
#[cfg(test)]
mod tests;

use hyperscale_metrics::{Histogram, Spent, StepFigures};

use self::rises::{Kind, Rise, Subject};
use crate::breakdown::{Growth, NAMED_FROM, NAMED_MAX, phases_us, server_timing};
use crate::format::{job_time, length, many, share, us};
use crate::period::Stretch;
use crate::ramp::LoadCurve;
use crate::result::{JobResult, SeriesPoint};
use crate::totals::Latency;

/// Maximum number of lasting changes, and of passing ones, that get sentences.
const LASTING_MAX: usize = 5;
const PASSING_MAX: usize = 2;

/// The description of each request phase, in the order of `Phases::all`.
const PHASES: [&str; 5] = [
    "passed before it was sent, as lag or in earlier tries",
    "went into connecting",
    "went into the TLS handshake",
    "was the wait for the response",
    "went into receiving the response",
];

/// The findings of a result, the largest lasting change first. `series` counts each request at the
/// time at which it was due.
pub(crate) fn findings(result: &JobResult, series: &[SeriesPoint]) -> Vec<String> {
    let (mut rises, mut sentences) = (rises::of_steps(series), Vec::new());
    // Steps that are too rare to show a rise can do so together.
    if rises.iter().all(|it| it.kind != Kind::Lasting) {
        let together = rises::of_all(series).into_iter().filter(|it| it.kind == Kind::Lasting);
        rises.extend(together);
    }
    rises.sort_by(|a, b| b.size().total_cmp(&a.size()));
    let teller = Teller { result, series };
    let lasting = groups(&rises, Kind::Lasting);
    for (at, group) in lasting.iter().take(LASTING_MAX).enumerate() {
        sentences.extend(teller.lasting(group, at == 0));
    }
    if let Some(more @ 1..) = lasting.len().checked_sub(LASTING_MAX) {
        sentences.push(format!("The charts of the steps show {}.", many(more as u64, "more rise")));
    }
    let blips = groups(&rises, Kind::Blip);
    let mut blips: Vec<Vec<&Vec<&Rise>>> = blips.iter().fold(Vec::new(), |mut alike, group| {
        match alike.iter_mut().find(|it| it[0][0].is_like(group[0])) {
            Some(known) => known.push(group),
            None => alike.push(vec![group]),
        }
        alike
    });
    blips.truncate(PASSING_MAX);
    sentences.extend(blips.iter().map(|alike| teller.blip(alike[0], alike.len() - 1)));
    sentences.extend(groups(&rises, Kind::ColdStart).first().map(|it| teller.cold_start(it)));
    if sentences.is_empty() {
        sentences.extend(stated_by_server(result, series));
    }
    sentences
}

/// The rises of a kind, joined if they began together and look alike. Both keep their order.
fn groups(rises: &[Rise], kind: Kind) -> Vec<Vec<&Rise>> {
    let mut groups: Vec<Vec<&Rise>> = Vec::new();
    for rise in rises.iter().filter(|it| it.kind == kind) {
        let is_same = |other: &Rise| {
            other.subject != rise.subject && other.begins_with(rise) && other.is_like(rise)
        };
        match groups.iter_mut().find(|group| is_same(group[0])) {
            Some(group) => group.push(rise),
            None => groups.push(vec![rise]),
        }
    }
    groups
}

pub(crate) fn mean_us(spent: &Spent) -> Option<f64> {
    phases_us(spent).map(|phases| phases.all().iter().sum())
}

/// A clause with the most frequent way in which these requests failed.
pub(crate) fn failing_how(step: &StepFigures<Histogram>) -> String {
    use hyperscale_model::Outcome::{Http4xx, Http5xx};
    let failures = step.outcomes.iter().filter(|(outcome, _)| outcome.is_failure());
    let Some((outcome, most)) = failures.max_by_key(|(_, count)| *count) else {
        return String::new();
    };
    let class = [(Http4xx, 4), (Http5xx, 5)].into_iter().find(|it| it.0 == outcome);
    let statuses =
        step.statuses.iter().filter(|it| class.is_some_and(|class| it.0 / 100 == class.1));
    let (how, count) = match statuses.max_by_key(|(_, count)| *count) {
        Some((status, count)) => (format!("status {status}"), most.min(*count)),
        None => (format!("the outcome {}", outcome.as_str()), most),
    };
    format!("{} with {how}", if count == step.outcomes.failed() { "all" } else { "mostly" })
}

/// For a run in which nothing changed: describes the step with the most wait time among those with
/// large `Server-Timing` values.
fn stated_by_server(result: &JobResult, series: &[SeriesPoint]) -> Option<String> {
    let all = Stretch::of(series);
    let sentences = all.figures.steps_and_parts().filter_map(|(index, part, step)| {
        let mean = mean_us(&step.spent)?;
        let large = Growth::explaining(mean, Growth::of(&step.spent, |_| 0.0));
        let named: Vec<_> =
            large.iter().map(|it| format!("{} for `{}`", us(it.to), it.name)).collect();
        let (name, mean, stated) =
            (result.plan.names().step_or_part(index, part), us(mean), named.join(", "));
        let sentence = format!(
            "A request of `{name}` took {mean} on average; `Server-Timing` states {stated}."
        );
        (!named.is_empty()).then_some((step.spent.phases.wait, sentence))
    });
    sentences.max().map(|(_, sentence)| sentence)
}

fn percent(part: f64) -> String {
    format!("{:.0} %", (part * 100.0).min(100.0))
}

/// Puts rises into words.
struct Teller<'a> {
    result: &'a JobResult,
    series: &'a [SeriesPoint],
}

impl Teller<'_> {
    fn name(&self, rise: &Rise) -> String {
        match &rise.subject {
            Subject::Step(index, part) => {
                format!("`{}`", self.result.plan.names().step_or_part(*index, part.as_deref()))
            }
            Subject::All => "all steps together".to_owned(),
        }
    }

    fn names(&self, rises: &[&Rise]) -> String {
        let mut names: Vec<_> = rises.iter().take(NAMED_MAX).map(|it| self.name(it)).collect();
        if let Some(more @ 1..) = rises.len().checked_sub(NAMED_MAX) {
            names.push(many(more as u64, "more step"));
        }
        match names.split_last() {
            Some((last, first)) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
            Some(_) | None => names.concat(),
        }
    }

    /// The load of a ramp at the start of a rise, unless the result has a limit of its own.
    fn load(&self, rise: &Rise) -> String {
        let has_limit = self.result.summary.ramp.as_ref().is_some_and(|it| it.fails.is_some());
        let onset = Stretch::of(Stretch::between(self.series, rise.onset.0, rise.onset.1));
        let curve = LoadCurve::of(self.result).filter(|_| !has_limit);
        let load = curve.map(|curve| (curve.during(&onset, 0), curve)).filter(|it| it.0 > 0.0);
        load.map(|(load, it)| format!(", at a load of {}", it.format_load(load)))
            .unwrap_or_default()
    }

    /// The first sentence has the step, and what changed with it. Only the main rise has details.
    fn lasting(&self, group: &[&Rise], is_main: bool) -> Vec<String> {
        let (rise, name) = (group[0], self.name(group[0]));
        let (at, load) = (job_time(rise.onset.0), self.load(rise));
        let until = rise.ended.map(|at| format!(" until {}", job_time(at))).unwrap_or_default();
        let (what, from, to) = rise.values();
        let change = format!("{from} before, and {to} from then on{until}");
        let mut first = match rise.is_of_failures {
            true => format!(
                "Failures rose at {at} in {name}{load}: {change}, {}",
                failing_how(&rise.after)
            ),
            false => format!("Latency rose at {at} in {name}{load}: {what} was {change}"),
        };
        if rise.subject == Subject::All && !rise.is_of_failures && self.is_caused_by_mix(rise) {
            let mix = "The mix of requests changed then; the steps themselves got little slower.";
            return vec![first + ".", mix.to_owned()];
        }
        let metrics = self.result.target_metrics.as_ref();
        let metrics = metrics
            .and_then(|it| target_metrics::clause(&target_metrics::moved(it, rise, self.series)));
        let mut causes = Growth::clause(&rise.grown()).into_iter().chain(metrics);
        first += &causes.next().map(|it| format!("; in {it}")).unwrap_or_default();
        let mut sentences = vec![first + "."];
        if group.len() > 1 {
            sentences.push(format!("The same happened in {} then.", self.names(&group[1..])));
        }
        let after = Stretch::between(self.series, rise.onset.0, rise.ended.unwrap_or(u64::MAX));
        sentences.extend(Stretch::of(after).generator_limit().map(|why| {
            format!(
                "The generator was at its limit then, so its own delays are part of that: {why}."
            )
        }));
        if is_main && !rise.is_of_failures {
            sentences.extend([phases(rise), failures(rise)].into_iter().flatten());
        }
        sentences.extend(causes.map(|it| format!("In {it}.")));
        sentences
    }

    fn blip(&self, group: &[&Rise], more: usize) -> String {
        let (rise, names) = (group[0], self.names(group));
        let (what, from, to) = rise.values();
        let (at, time) = (job_time(rise.onset.0), length(rise.length_ms));
        let again = match more {
            0 => String::new(),
            more => format!(" It happened {}.", many(more as u64, "more time")),
        };
        let end = if rise.ended.is_some() { "and then recovered" } else { "as the test ended" };
        let cause =
            Growth::clause(&rise.grown()).map(|it| format!("; in {it}")).unwrap_or_default();
        match rise.is_of_failures {
            true => format!(
                "A blip at {at}: {to} of the requests of {names} failed for {time}, {}, {end}.{again}",
                failing_how(&rise.after)
            ),
            false => format!(
                "A blip at {at}: {names} had a {what} of {to} instead of {from} for {time}, {end}{cause}.{again}"
            ),
        }
    }

    fn cold_start(&self, group: &[&Rise]) -> String {
        let (rise, names) = (group[0], self.names(group));
        let (what, then, first) = rise.values();
        let warmup = self.result.plan.run.warmup.as_secs() + rise.length_ms.div_ceil(1_000);
        format!(
            "The start was slow for {names}: {what} was {first} for {}, and then {then}. \
             `warmup: {warmup}s` leaves that out.",
            length(rise.length_ms)
        )
    }

    /// Whether most of the added time comes from a larger share of steps that were always slow.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn is_caused_by_mix(&self, rise: &Rise) -> bool {
        let during = |from, to| Stretch::of(Stretch::between(self.series, from, to));
        let before = during(rise.normal.first().map_or(0, |it| it.0), rise.onset.0);
        let after = during(rise.onset.0, rise.ended.unwrap_or(u64::MAX));
        let added = after.figures.steps_and_parts().filter_map(|(index, part, after)| {
            let mut earlier = before.figures.steps_and_parts();
            let (.., before) =
                earlier.find(|it| (it.0, it.1) == (index, part) && !it.2.latency.is_empty())?;
            let longer = after.latency.mean().saturating_sub(before.latency.mean());
            Some(longer.as_secs_f64() * after.latency.len() as f64)
        });
        // A script whose names never repeat has no steps to compare.
        let has_names = before.figures.parts.len() < 20;
        has_names && added.sum::<f64>() < rise.size() * after.latency.len() as f64 / 2.0
    }
}

impl Rise {
    /// The name of the figure that rose, with its normal and its high value.
    fn values(&self) -> (&'static str, String, String) {
        let steps = [&self.before, &self.after];
        if self.is_of_failures {
            let [from, to] = steps.map(|it| share(it.outcomes.failed(), it.outcomes.ended()));
            return ("failed", from, to);
        }
        let [from, to] = steps.map(|it| Latency::of(&it.latency));
        match to.p95 >= from.p95 * rises::FACTOR {
            true => ("p95", us(from.p95), us(to.p95)),
            false => ("p50", us(from.p50), us(to.p50)),
        }
    }

    /// The mean extra latency per request, in microseconds. Unanswered requests have no phases, so
    /// this is `None` if there are enough of them to determine the p95.
    fn added_us(&self) -> Option<f64> {
        let added = mean_us(&self.after.spent)? - mean_us(&self.before.spent)?;
        (added > 0.0 && self.after.unanswered() * 20 <= self.after.latency.len()).then_some(added)
    }

    /// The parts of `Server-Timing` that explain it.
    fn grown(&self) -> Vec<Growth> {
        let Some(added) = self.added_us().filter(|_| !self.is_of_failures) else {
            return Vec::new();
        };
        let before = server_timing(&self.before.spent);
        let before =
            |name: &str| before.iter().find(|it| it.name == name).map_or(0.0, |it| it.mean_us);
        let spent = &self.after.spent;
        Growth::of_responses(added, spent, Growth::of(spent, before).collect())
    }

    fn is_like(&self, other: &Self) -> bool {
        let cause = |it: &Self| it.grown().into_iter().next().map(|it| it.name);
        self.is_of_failures == other.is_of_failures && cause(self) == cause(other)
    }
}

fn phases(rise: &Rise) -> Option<String> {
    let [before, after] = [&rise.before, &rise.after].map(|it| phases_us(&it.spent));
    let added = rise.added_us()?;
    let parts = before?.all().into_iter().zip(after?.all()).map(|(from, to)| (to - from) / added);
    let large = parts.zip(PHASES).filter(|(part, _)| *part >= NAMED_FROM);
    let clauses: Vec<_> = large.map(|(part, what)| format!("{} {what}", percent(part))).collect();
    let is_unexplained = !rise.after.spent.server.is_empty() && rise.grown().is_empty();
    Some(format!(
        "Its requests took {} longer on average; of that, {}.{}",
        us(added),
        clauses.join(", and "),
        if is_unexplained { " No part of `Server-Timing` explains it." } else { "" }
    ))
}

fn failures(rise: &Rise) -> Option<String> {
    let [before, after] = [&rise.before, &rise.after].map(|it| it.outcomes);
    let per_mille = |it: &hyperscale_model::OutcomeCounts| it.failed() * 1_000 / it.ended().max(1);
    let [from, to] = [&before, &after].map(|it| share(it.failed(), it.ended()));
    let has_risen = after.failed() >= 5 && per_mille(&after) >= 2 * per_mille(&before) + 10;
    has_risen
        .then(|| format!("Failed requests went from {from} to {to}, {}.", failing_how(&rise.after)))
}
