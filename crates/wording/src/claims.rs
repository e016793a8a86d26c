//! The sentences of findings. Each of them can be read on its own.

use hyperscale_model::Outcome;
use hyperscale_results::{
    Blip, Claim, ClaimSubject, ErrorRate, Level, LoadRange, LoadScale, MainFailure, MetricChange,
    OutageEnd, OutageForm, Phase, PhaseGrowth, RampUnit, RiseEvidence, TimingChange, bytes,
    decimal, length, moment, pluralize, rate, share, us,
};

use crate::capacity::exact_rate;

/// Maximum number of steps that a sentence names.
const STEPS_NAMED_MAX: usize = 3;

/// The text of a claim. Its times count from the job time `load_started_ms`.
#[must_use]
pub fn finding(claim: &Claim, load_started_ms: u64) -> String {
    let clock = Clock { load_started_ms };
    match claim {
        Claim::Cause { cause } => cause.text.clone(),
        Claim::Outage { steps, at_ms, form, end } => clock.outage(steps, *at_ms, form, *end),
        Claim::Rise { rise, timings, metrics } => {
            let clue = timings_clause(timings).or_else(|| metrics_clause(metrics));
            clock.rise(rise, clue)
        }
        Claim::AlsoRose { steps, at_ms, is_of_errors } => {
            let metric = if *is_of_errors { "The error rate" } else { "Latency" };
            let at = clock.moment(*at_ms);
            format!("{metric} also rose in {} during the rise at {at}.", names(steps))
        }
        Claim::Phases { step, added_us, phases, is_unexplained } => {
            let remark =
                if *is_unexplained { " No part of `Server-Timing` explains it." } else { "" };
            let phases: Vec<String> = phases.iter().map(phase_clause).collect();
            format!(
                "Requests of {} took {} longer on average; of that, {}.{remark}",
                name(step),
                us(*added_us),
                phases.join(", and "),
            )
        }
        Claim::FailedWhileSlow { step, at_ms, rate, failure } => format!(
            "While {} was slow from {}, {} of its requests failed, {}.",
            name(step),
            clock.moment(*at_ms),
            error_rate(*rate),
            failure_clause(failure)
        ),
        Claim::GeneratorDelay { step, reason } => generator_delay(step, reason),
        Claim::ChangedMetrics { at_ms, metrics } => {
            let clause = metrics_clause(metrics).unwrap_or_default();
            match at_ms {
                Some(at_ms) => format!("At about {}, in {clause}.", clock.moment(*at_ms)),
                None => format!("In {clause}."),
            }
        }
        Claim::Plateau { steps, requests_per_second } => format!(
            "The throughput of {}{} leveled off at {} while the load grew.",
            names(steps),
            if steps.len() > 1 { " together" } else { "" },
            rate(*requests_per_second)
        ),
        Claim::Blip(blip) => clock.blip(blip),
        Claim::SlowStart { step, level, slow_ms, other_steps, warmup_s } => {
            slow_start(step, level, *slow_ms, other_steps) + &warmup_advice(*warmup_s)
        }
        Claim::ServerTime { step, mean_us, timings } => server_time(step, *mean_us, timings),
        Claim::MoreOutages { count } => omission(*count, "more outage"),
        Claim::MoreRises { count } => omission(*count, "more rise"),
        Claim::TrialFailures { trial_rate, step, rate, failure } => format!(
            "At {}, {} of the requests of `{step}` failed, {}.",
            exact_rate(*trial_rate),
            error_rate(*rate),
            failure_clause(failure)
        ),
        Claim::TrialLatency { trial_rate, step, mean_us, usual_us } => {
            format!("At {}, {}.", exact_rate(*trial_rate), trial_latency(step, *mean_us, *usual_us))
        }
        Claim::TrialTimings { timings } => {
            format!("In {}.", timings_clause(timings).unwrap_or_default())
        }
        Claim::TrialServerTime { name, mean_us } => {
            format!("`Server-Timing` reports {} for `{name}`.", us(*mean_us))
        }
    }
}

/// A load of a ramp, with its unit.
#[must_use]
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "VUs are whole")]
pub fn load_text(scale: LoadScale, load: f64) -> String {
    let text = match scale.unit {
        // With several steps, a bare rate could be mistaken for a rate of requests.
        RampUnit::IterationsPerSecond if scale.has_several_steps => {
            rate(load).replace("/s", " iterations/s")
        }
        RampUnit::IterationsPerSecond => rate(load),
        RampUnit::Vus => pluralize(load as u64, "VU"),
    };
    if scale.is_total { format!("{text} in total") } else { text }
}

/// Words the claims that name times.
#[derive(Clone, Copy)]
struct Clock {
    load_started_ms: u64,
}

impl Clock {
    fn moment(self, job_ms: u64) -> String {
        moment(job_ms, self.load_started_ms)
    }

    fn outage(
        self,
        steps: &[ClaimSubject],
        at_ms: u64,
        form: &OutageForm,
        end: OutageEnd,
    ) -> String {
        let names = names(steps);
        let at = self.moment(at_ms);
        let event = match form {
            OutageForm::Errors { failure } => {
                format!("Outage at {at}: requests of {names} failed, {}.", failure_clause(failure))
            }
            OutageForm::NoResponse => {
                format!("Outage at {at}: the target stopped responding to {names}.")
            }
            OutageForm::Overload => {
                format!("Overload at {at}: requests of {names} no longer finished in time.")
            }
        };

        match end {
            OutageEnd::Recovered { at_ms } if *form == OutageForm::Overload => {
                format!("{event} Requests succeeded again at {}.", self.moment(at_ms))
            }
            OutageEnd::Recovered { at_ms } => {
                format!("{event} The target recovered at {}.", self.moment(at_ms))
            }
            OutageEnd::Lasted => {
                format!("{event} The target did not recover before the test ended.")
            }
            OutageEnd::Unknown => format!("{event} None of these requests succeeded afterwards."),
        }
    }

    /// Says what rose, when, where, and by how much. `clue` can follow the word "in".
    fn rise(self, rise: &RiseEvidence, clue: Option<String>) -> String {
        let verb = if rise.is_spike { "spiked" } else { "rose" };
        let load = rise.load.map(load_clause).unwrap_or_default();
        let event = format!("{verb} at {} in {}{load}", self.moment(rise.at_ms), name(&rise.step));

        let Levels { statistic, normal, high } = Levels::of(&rise.level);
        let until = rise.until_ms.map(|at| format!(" until {}", self.moment(at)));
        let change = format!("went from {normal} to {high}{}", until.unwrap_or_default());
        let clue = clue.map(|clue| format!("; in {clue}")).unwrap_or_default();

        match &rise.level {
            Level::Errors { failure, .. } => {
                let how = failure_clause(failure);
                format!("Errors {event}: the {statistic} {change}, {how}{clue}.")
            }
            Level::Latency { .. } => {
                format!("Latency {event}: {statistic} of successful requests {change}{clue}.")
            }
        }
    }

    fn blip(self, blip: &Blip) -> String {
        let mut text = self.rise(&blip.rise, timings_clause(&blip.timings));
        if !blip.other_steps.is_empty() {
            let noun = if blip.are_all_spikes { "spike" } else { "rise" };
            text += &format!(" The {noun} also affected {}.", names(&blip.other_steps));
        }
        if let Some(reason) = &blip.generator_delay {
            text += &format!(" {}", generator_delay(&blip.rise.step, reason));
        }
        if blip.repetitions > 0 {
            text += &format!(" The test had {}.", pluralize(blip.repetitions, "similar spike"));
        }
        text
    }
}

/// The name of a statistic, with its formatted values.
struct Levels {
    statistic: String,
    normal: String,
    high: String,
}

impl Levels {
    fn of(level: &Level) -> Self {
        match *level {
            Level::Latency { percentile, normal_us, high_us } => Self {
                statistic: format!("p{percentile}"),
                normal: us(normal_us),
                high: us(high_us),
            },
            Level::Errors { normal, high, .. } => Self {
                statistic: "error rate".to_owned(),
                normal: error_rate(normal),
                high: error_rate(high),
            },
        }
    }
}

fn slow_start(step: &ClaimSubject, level: &Level, slow_ms: u64, others: &[ClaimSubject]) -> String {
    let Levels { statistic, normal, high } = Levels::of(level);
    let mut text = format!(
        "The start was slow for {}: {statistic} was {high} for {}, and then {normal}.",
        name(step),
        length(slow_ms)
    );
    if !others.is_empty() {
        text += &format!(" It was also slow for {}.", names(others));
    }
    text
}

fn warmup_advice(seconds: Option<u64>) -> String {
    let advice = seconds.map(|seconds| format!(" Set `warmup: {seconds}s` to exclude that time."));
    advice.unwrap_or_default()
}

fn server_time(step: &str, mean_us: f64, timings: &[TimingChange]) -> String {
    let parts: Vec<String> =
        timings.iter().map(|part| format!("{} for `{}`", us(part.to_us), part.name)).collect();
    format!(
        "A request of `{step}` took {} on average; `Server-Timing` reports {}.",
        us(mean_us),
        parts.join(", ")
    )
}

fn trial_latency(step: &str, mean_us: Option<f64>, usual_us: Option<f64>) -> String {
    let Some(mean_us) = mean_us else { return format!("requests of `{step}` stopped succeeding") };
    let up_from = usual_us.map(|usual| format!(", up from {}", us(usual))).unwrap_or_default();
    format!("successful requests of `{step}` took {} on average{up_from}", us(mean_us))
}

fn generator_delay(step: &ClaimSubject, reason: &str) -> String {
    format!("The latencies of {} include delays of the load generator: {reason}.", name(step))
}

fn omission(count: u64, noun: &str) -> String {
    format!("The charts of the steps show {}.", pluralize(count, noun))
}

fn name(step: &ClaimSubject) -> String {
    step.as_ref().map_or_else(|| "all steps together".to_owned(), |step| format!("`{step}`"))
}

/// Lists some steps, as in "`a`, `b`, `c` and 2 more steps".
fn names(steps: &[ClaimSubject]) -> String {
    let mut names: Vec<String> = steps.iter().take(STEPS_NAMED_MAX).map(name).collect();
    if steps.len() > STEPS_NAMED_MAX {
        names.push(pluralize((steps.len() - STEPS_NAMED_MAX) as u64, "more step"));
    }

    match names.split_last() {
        Some((last, first)) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        Some(_) | None => names.concat(),
    }
}

fn load_clause(LoadRange { scale, from, to }: LoadRange) -> String {
    let from = load_text(scale, from);
    match to {
        Some(to) => format!(", at loads from {from} to {}", load_text(scale, to)),
        None => format!(", at a load of {from}"),
    }
}

fn error_rate(rate: ErrorRate) -> String {
    share(rate.failed, rate.ended)
}

/// Says how requests failed, as in "mostly with status 503".
fn failure_clause(failure: &MainFailure) -> String {
    let extent = if failure.is_only { "all" } else { "mostly" };
    match failure.status {
        Some(status) => format!("{extent} with status {status}"),
        None => format!("{extent} with {}", failure_name(failure.outcome)),
    }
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

fn phase_clause(growth: &PhaseGrowth) -> String {
    let predicate = match growth.phase {
        Phase::Delay => "was generator lag or earlier attempts",
        Phase::Connect => "was spent connecting",
        Phase::Tls => "was spent in the TLS handshake",
        Phase::Wait => "was the wait for the response",
        Phase::Receive => "was spent receiving the response",
    };
    format!("{:.0} % {predicate}", growth.fraction * 100.0)
}

/// A clause that can follow the word "in", or `None` if there are no parts.
fn timings_clause(parts: &[TimingChange]) -> Option<String> {
    let describe = |TimingChange { name, from_us, to_us }: &TimingChange| {
        format!("`{name}` went from {} to {}", us(*from_us), us(*to_us))
    };
    let clauses: Vec<String> = parts.iter().map(describe).collect();
    (!parts.is_empty()).then(|| format!("`Server-Timing`, {} per response", clauses.join(", and ")))
}

/// A clause that can follow the word "in", or `None` if there are no changes.
fn metrics_clause(changes: &[MetricChange]) -> Option<String> {
    let describe = |MetricChange { name, from, to }: &MetricChange| {
        format!("`{name}` went from {} to {}", format_value(name, *from), format_value(name, *to))
    };
    let clauses: Vec<String> = changes.iter().map(describe).collect();
    (!changes.is_empty()).then(|| format!("the target's metrics, {}", clauses.join(", and ")))
}

/// Formats a value with three digits. By Prometheus's convention, the metric's name has the unit.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
fn format_value(name: &str, value: f64) -> String {
    let without_labels = name.split('{').next().unwrap_or_default();
    if without_labels.contains("_bytes") && value >= 0.0 {
        return bytes(value as u64);
    }

    let rounded: f64 = format!("{value:.2e}").parse().unwrap_or(value);
    if rounded.abs() >= 1.0 { decimal(rounded) } else { rounded.to_string() }
}
