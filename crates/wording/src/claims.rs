//! The sentences of findings. Each of them can be read on its own.

use hyperscale_model::Outcome;
use hyperscale_results::{
    Claim, Clue, Layer, MainFailure, MetricChange, Phase, TimingChange, bytes, decimal, pluralize,
    share, us,
};

use crate::capacity::exact_rate;
use crate::incidents::incident_text;

/// The text of a claim. Its times count from the job time `load_started_ms`.
#[must_use]
pub fn finding(claim: &Claim, load_started_ms: u64) -> String {
    match claim {
        Claim::Incident(incident) => incident_text(incident, load_started_ms),
        Claim::MoreIncidents { count } => {
            format!("The charts of the steps show {}.", pluralize(*count, "smaller incident"))
        }
        Claim::Clue { clue } => clue_text(clue),
        Claim::Unobserved { layers } => {
            let names: Vec<&str> = layers.iter().copied().map(layer_name).collect();
            format!("No observed server shows a cause. Not observed: {}.", names.join(", "))
        }
        Claim::ServerTime { step, mean_us, timings } => server_time(step, *mean_us, timings),
        Claim::TrialFailures { trial_rate, step, rate, failure } => format!(
            "At {}, {} of the requests of `{step}` failed, {}.",
            exact_rate(*trial_rate),
            share(rate.failed, rate.ended),
            failure_clause(failure)
        ),
        Claim::TrialLatency { trial_rate, step, mean_us, usual_us } => {
            format!("At {}, {}.", exact_rate(*trial_rate), trial_latency(step, *mean_us, *usual_us))
        }
    }
}

pub(crate) fn clue_text(clue: &Clue) -> String {
    match clue {
        Clue::Generator { reason } => {
            format!("These latencies include delays of the load generator: {reason}.")
        }
        Clue::Server { cause } => cause.text.clone(),
        Clue::Timings { timings } => {
            let changes: Vec<String> = timings.iter().map(timing_clause).collect();
            format!("In `Server-Timing`, {} per response.", changes.join(", and "))
        }
        Clue::Metrics { metrics } => {
            let changes: Vec<String> = metrics.iter().map(metric_clause).collect();
            format!("In the target's metrics, {}.", changes.join(", and "))
        }
        Clue::Phase { phase, fraction } => {
            format!(
                "Of the added time, {:.0} % was spent {}.",
                fraction * 100.0,
                phase_name(*phase)
            )
        }
    }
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

/// Says how requests failed, as in "mostly with status 503".
pub(crate) fn failure_clause(failure: &MainFailure) -> String {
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

const fn layer_name(layer: Layer) -> &'static str {
    match layer {
        Layer::Hosts => "the hosts",
        Layer::Processes => "the application's CPU",
        Layer::Workers => "its workers",
        Layer::Pools => "its connection pools",
        Layer::Database => "its SQL statements and locks",
        Layer::Dependencies => "its calls to other services",
    }
}

const fn phase_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Delay => "before sending, or in earlier attempts",
        Phase::Connect => "connecting",
        Phase::Tls => "in the TLS handshake",
        Phase::Receive => "receiving the response",
    }
}

fn timing_clause(TimingChange { name, from_us, to_us }: &TimingChange) -> String {
    format!("`{name}` went from {} to {}", us(*from_us), us(*to_us))
}

fn metric_clause(MetricChange { name, from, to }: &MetricChange) -> String {
    format!("`{name}` went from {} to {}", format_value(name, *from), format_value(name, *to))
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
