//! The answers to a ramp, a spike, and a soak.

use hyperscale_metrics::LoadCause;
use hyperscale_results::{
    LoadScale, RampUnit, Soak, SoakPeriod, Spike, SpikeOutcome, count, moment, pluralize, rate,
    share, us,
};

use crate::incidents::about;

/// What a ramp has shown.
#[derive(Debug, Clone)]
pub enum RampStory {
    /// The target has sustained `holds`, and above that, something has gone wrong.
    Sustained {
        /// The highest load that passed.
        holds: f64,
        /// What went wrong; `None` if the ramp has ended first.
        above: Option<RampTrouble>,
        /// The load by which it had gone wrong, if that is much higher.
        upper_bound: Option<f64>,
    },
    /// No load is known to pass.
    Unconfirmed {
        /// The lowest load with trouble, and that trouble.
        trouble: Option<(f64, RampTrouble)>,
    },
    /// The target has failed for another reason than its load.
    Unrelated {
        /// The job time of the failure.
        at_ms: u64,
        /// The load at that time.
        load: f64,
        /// The time for which that load had been constant.
        steady_ms: u64,
        /// What went wrong.
        trouble: RampTrouble,
    },
}

/// The reason why a period of a ramp did not pass.
#[derive(Debug, Clone)]
pub enum RampTrouble {
    /// The threshold on this `metric` failed, first in a `step`.
    Threshold {
        /// The metric with its statistic, such as `latency.p95`.
        metric: String,
        /// The step, if the test has several.
        step: Option<String>,
    },
    /// The requests without a response could have made a threshold fail.
    Unanswered,
    /// Iterations found no free VU.
    BusyVus,
    /// The thresholds passed, but the target completed less work than it got.
    Backlog,
    /// The thresholds passed, but the target refused the additional work.
    Refusals,
    /// The target was down.
    Outage,
    /// The load generator was at its limit.
    Generator,
    /// The cluster did not send the load.
    Missing(LoadCause),
}

/// The result of a ramp as a sentence without its period.
#[must_use]
pub fn ramp_text(story: &RampStory, scale: LoadScale, load_started_ms: u64) -> String {
    let load_text = |load: &f64| load_text(scale, *load);
    match story {
        RampStory::Sustained { holds, above, upper_bound } => {
            let sustained = format!("The target sustained {}", load_text(holds));
            match (above.as_ref().map(trouble_clause), upper_bound.as_ref().map(load_text)) {
                (None, _) => format!("{sustained}, and the ramp went no higher"),
                (Some(trouble), None) => format!("{sustained}; above that, {trouble}"),
                (Some(trouble), Some(bound)) => {
                    format!("{sustained}; somewhere between that and {bound}, {trouble}")
                }
            }
        }
        RampStory::Unconfirmed { trouble: None } => {
            "Iterations took too long for the ramp to confirm any load".to_owned()
        }
        RampStory::Unconfirmed { trouble: Some((load, trouble)) } => {
            format!(
                "The ramp confirmed no load; at {}, {}",
                load_text(load),
                trouble_clause(trouble)
            )
        }
        RampStory::Unrelated { at_ms, load, steady_ms, trouble } => {
            let steady = if *steady_ms > 0 {
                format!("after {} ", about(*steady_ms))
            } else {
                String::new()
            };
            format!(
                "At {}, {steady}at {}, {}. The ramp does not show whether the load caused that",
                moment(*at_ms, load_started_ms),
                load_text(load),
                trouble_clause(trouble)
            )
        }
    }
}

fn trouble_clause(trouble: &RampTrouble) -> String {
    match trouble {
        RampTrouble::Threshold { metric, step: None } => format!("{metric} failed"),
        RampTrouble::Threshold { metric, step: Some(step) } => {
            format!("{metric} failed, first in `{step}`")
        }
        RampTrouble::Unanswered => "requests got no response".to_owned(),
        RampTrouble::BusyVus => "all VUs were busy".to_owned(),
        RampTrouble::Backlog => "the target fell behind, and a queue grew".to_owned(),
        RampTrouble::Refusals => "more and more requests failed".to_owned(),
        RampTrouble::Outage => "the target had an outage".to_owned(),
        RampTrouble::Generator => "the load generator was the limit".to_owned(),
        RampTrouble::Missing(cause) => format!("load is missing: {}", cause.description().sentence),
    }
}

/// A planned load, with its unit.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "VUs are whole")]
fn load_text(scale: LoadScale, load: f64) -> String {
    let text = match scale.unit {
        // With several steps, a bare rate could be mistaken for a rate of requests.
        RampUnit::IterationsPerSecond if scale.has_several_steps => {
            rate(load).replace("/s", " iterations/s")
        }
        RampUnit::IterationsPerSecond => rate(load),
        RampUnit::Vus => pluralize(load.round() as u64, "VU"),
    };
    if scale.is_total { format!("{text} in total") } else { text }
}

/// The heading of the answer to a spike test.
#[must_use]
pub fn spike_title(spike: &Spike) -> String {
    let outcome = match (spike.outcome, spike.recovery_ms) {
        (SpikeOutcome::NoIncident, _) if spike.dropped > 0 => "not all of it was sent".to_owned(),
        (SpikeOutcome::NoIncident, _) => "the target had no incident".to_owned(),
        (SpikeOutcome::Recovered, Some(recovery_ms @ 1_000..)) => {
            format!("the target recovered {} after the load fell", about(recovery_ms))
        }
        (SpikeOutcome::Recovered, _) => "the target had recovered when the load fell".to_owned(),
        (SpikeOutcome::NotRecovered, _) => "the target did not recover".to_owned(),
    };
    format!("Spike: {outcome}")
}

/// The sentences below that heading.
#[must_use]
pub fn spike_details(spike: &Spike, load_started_ms: u64) -> Vec<String> {
    let [from, to] = [spike.from_ms, spike.to_ms].map(|ms| moment(ms + 500, load_started_ms));
    let mut sentences = vec![format!(
        "The spike lasted from {from} to {to}. At its peak of {}, the target served {}.",
        load_text(spike.scale, spike.peak),
        rate(spike.requests_per_second).replace("/s", " requests/s")
    )];

    let mut losses = Vec::new();
    if spike.lost > 0 {
        let requests = pluralize(spike.requests, "request");
        losses.push(format!("{} of {requests} failed or got no response", count(spike.lost)));
    }
    if spike.dropped > 0 {
        losses.push(format!("{} could not start", pluralize(spike.dropped, "iteration")));
    }
    sentences.push(if losses.is_empty() {
        "No request was lost.".to_owned()
    } else {
        format!("{}.", losses.join(", and "))
    });
    sentences
}

/// The heading of the answer to a soak test.
#[must_use]
pub const fn soak_title(soak: &Soak) -> &'static str {
    if soak.is_worse { "Steady load: worse at the end" } else { "Steady load: no worse at the end" }
}

/// One line for each period of a soak test.
#[must_use]
pub fn soak_details(soak: &Soak, load_started_ms: u64) -> Vec<String> {
    let line = |period: &SoakPeriod| {
        let [from, to] = [period.from_ms, period.to_ms].map(|ms| moment(ms + 500, load_started_ms));
        let latency = if period.latency_us.count > 0 {
            us(period.latency_us.p95)
        } else {
            "unknown".to_owned()
        };
        let requests = pluralize(period.requests, "request");
        format!(
            "{from} to {to}: {requests}, {} failed, p95 {latency}.",
            share(period.failed, period.requests)
        )
    };
    vec![line(&soak.first), line(&soak.last)]
}
