//! Scores every sentence of the findings, for runs that each have one known incident.

use std::ops::Range;

use hyperscale_model::{JobId, SplitMix};

use crate::claims::Truth;
use crate::draw::{self, Draw as _};
use crate::run::run;
use crate::target::{GeneratorLag, Mechanism, REFUSED, Target, Trouble};
use crate::{Goal, Score, report};

const FALSE: Goal = Goal { name: "findings: a sentence is false", allowed: 0.01 };
const SILENT: Goal = Goal { name: "findings: the incident is not reported first", allowed: 0.05 };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Incident {
    Unavailable,
    RefusedConnections,
    Hang,
    RateLimit,
    FastFailures,
    SlowDependency,
    WorkerLimit,
    ColdStart,
    BusyGenerator,
    /// The generator lags a little while the target takes seconds.
    HarmlessLag,
    Nothing,
}

impl Incident {
    const ALL: [Self; 11] = [
        Self::Unavailable,
        Self::RefusedConnections,
        Self::Hang,
        Self::RateLimit,
        Self::FastFailures,
        Self::SlowDependency,
        Self::WorkerLimit,
        Self::ColdStart,
        Self::BusyGenerator,
        Self::HarmlessLag,
        Self::Nothing,
    ];

    /// Adds the incident to a target that gets `rate` iterations per second for `duration` seconds.
    fn add_to(self, target: &mut Target, random: &mut SplitMix, rate: f64, duration: f64) {
        let step = draw::victim(random, target);
        let step_rate = rate * target.share_of(step);
        let from = duration * random.between(0.25, 0.5);
        let seconds = if random.chance(0.3) { 1_000.0 } else { random.between(5.0, 16.0) };
        let one_or_all = random.chance(0.5).then_some(step);

        let trouble =
            |mechanism, step| Trouble::new(mechanism, ("backend", "backend_load"), step, from);
        let errors = |status, fraction| Mechanism::Errors { status, fraction, seconds };
        let added = match self {
            Self::Unavailable => trouble(errors(503, 1.0), one_or_all),
            Self::RefusedConnections => trouble(errors(REFUSED, 1.0), one_or_all),
            Self::Hang => trouble(Mechanism::Pause { seconds }, one_or_all),
            Self::RateLimit if random.chance(0.5) => trouble(errors(429, 1.0), one_or_all),
            Self::RateLimit => {
                let rate = step_rate * random.between(0.2, 0.7);
                trouble(Mechanism::Limiter { rate, burst: 2.0, tokens: 2.0 }, Some(step))
            }
            Self::FastFailures => trouble(errors(500, random.between(0.3, 0.65)), one_or_all),
            Self::SlowDependency => {
                let extra = target.steps[step].time * random.between(3.0, 15.0);
                trouble(Mechanism::Slow { extra }, Some(step))
            }
            Self::WorkerLimit => {
                let workers = Mechanism::pool(2 + random.below(7), step_rate, f64::INFINITY);
                Trouble::new(workers, ("pool", "pool_waiting"), Some(step), 0.0)
            }
            Self::ColdStart => draw::cold(random, 0, 6.0),
            Self::HarmlessLag => {
                target.generator_lag = Some(GeneratorLag { from, seconds: 0.044 });
                trouble(Mechanism::Slow { extra: random.between(1.5, 3.0) }, Some(0))
            }
            Self::BusyGenerator => {
                target.generator_lag =
                    Some(GeneratorLag { from, seconds: random.between(0.3, 0.8) });
                return;
            }
            Self::Nothing => return,
        };
        target.troubles.push(added);
    }

    fn is_reported_in(self, text: &str) -> bool {
        match self {
            Self::Unavailable | Self::RefusedConnections | Self::Hang => text.starts_with("Outage"),
            Self::RateLimit | Self::FastFailures => text.starts_with("Errors"),
            Self::SlowDependency | Self::WorkerLimit | Self::HarmlessLag => {
                text.starts_with("Latency rose")
            }
            Self::ColdStart => text.starts_with("The start was slow"),
            // The target is healthy. The generator has its own line in a summary.
            Self::BusyGenerator => !text.contains("Latency rose"),
            Self::Nothing => true,
        }
    }
}

/// Counts the false sentences, and the runs that are silent about their incident.
pub(crate) fn score(seeds: Range<u64>) -> Vec<Score> {
    let mut wrong = Score { goal: FALSE, misses: Vec::new(), total: 0 };
    let mut silent = Score { goal: SILENT, misses: Vec::new(), total: 0 };

    for seed in seeds {
        let incident = Incident::ALL[seed as usize % Incident::ALL.len()];
        let (truth, text) = simulate(seed, incident);
        let Target { troubles, generator_lag, .. } = &truth.target;
        let context = format!("{incident:?}, {troubles:.2?}, {generator_lag:.2?}; all: {text}");

        for (sentence, is_true) in truth.evaluate(&text) {
            wrong.total += 1;
            if !is_true {
                wrong.misses.push((seed, format!("\"{sentence}\"; truth: {context}")));
            }
        }

        silent.total += 1;
        if !incident.is_reported_in(&text) {
            silent.misses.push((seed, context));
        }
    }
    vec![wrong, silent]
}

/// Runs a test. Returns what happened, and what the summary says about it.
fn simulate(seed: u64, incident: Incident) -> (Truth, String) {
    let random = &mut SplitMix::new(seed).fork();
    let rate = random.between(20.0, 100.0);
    let duration = random.between(45.0, 90.0).round();
    let rates =
        if incident == Incident::WorkerLimit { (rate * 0.3, rate * 1.8) } else { (rate, rate) };
    let mut target = draw::target(random, 0.2);
    incident.add_to(&mut target, random, rate, duration);

    let plan = report::plan(&target, rates, duration);
    let log = run(&mut target, &plan, |_| false);
    let summary = report::result(&target, plan, &log, JobId::from_parts(1, 1)).summary;

    (Truth { target, log, rates, duration }, summary.findings.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_and_unknown_sentences_are_false() {
        let (truth, _) = simulate(1, Incident::RateLimit);
        let text = "Outage at +00:20: requests of `w0/pay` failed, all with status 429. \
                    The target recovered at +00:30. \
                    Latency rose at +00:30 in `w0/pay`: p95 of successful requests went from \
                    2.00 ms to 5.00 ms. \
                    The load generator was a bottleneck: iterations started late for 9.00 s. \
                    All is well.";

        let verdicts: Vec<_> =
            truth.evaluate(text).into_iter().map(|(_, is_true)| is_true).collect();

        assert_eq!(verdicts, [false; 5]);
    }

    #[test]
    fn silence_about_one_kind_of_incident_misses_the_goal() {
        for incident in Incident::ALL {
            let is_healthy = matches!(incident, Incident::Nothing | Incident::BusyGenerator);
            assert_eq!(incident.is_reported_in(""), is_healthy);
        }

        let runs = 100 * Incident::ALL.len();
        assert!(SILENT.allowed * (runs as f64) < 100.0);
    }
}
