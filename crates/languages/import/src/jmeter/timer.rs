//! Timers as pauses before a sampler.

use super::Reader;
use super::tree::Element;
use crate::expression::variable;
use crate::step::Step;
use crate::yaml::Yaml;

/// A pause for an expression of milliseconds.
pub(super) fn pause(millis: String) -> Option<Step> {
    match millis.parse::<i64>() {
        Ok(..=0) => None,
        Ok(millis) => Some(Step::Plain {
            action: "pause",
            value: Yaml::millis(millis.unsigned_abs().min(i32::MAX as u64)),
        }),
        Err(_) => Some(Step::PauseFor { millis }),
    }
}

fn normal(mean: u64, deviation: u64) -> Step {
    Step::Plain {
        action: "pause",
        value: Yaml::map([("normal", Yaml::millis(mean)), ("sd", Yaml::millis(deviation))]),
    }
}

impl Reader<'_, '_, '_> {
    /// A Constant Throughput Timer: each VU keeps its share of the pace.
    fn pace(&mut self, timer: &Element) -> Result<Vec<Step>, String> {
        let per_minute = self.constant(timer, "throughput")?.trim().parse::<f64>();
        let per_minute =
            per_minute.ok().filter(|it| *it > 0.01).ok_or("its throughput is not a number")?;
        let mode = timer.text("calcMode");
        let sharing = if ["", "0", "calcMode.1"].contains(&mode) { 1 } else { self.group.threads };
        let groups =
            self.plan.children.iter().filter(|it| it.kind() == "ThreadGroup" && !it.is_disabled());
        if ["1", "3", "calcMode.2", "calcMode.4"].contains(&mode) && groups.count() > 1 {
            self.note(timer, "the throughput is that of each thread group, not of all together");
        }
        #[expect(clippy::cast_precision_loss, reason = "threads are few")]
        let period = (60_000.0 * sharing as f64 / per_minute).round();
        let due = self.state(timer.kind(), "due", "0");
        let own = variable(&due);
        Ok(vec![
            Step::Set { variable: due, value: format!("max(now, {own} + {period})") },
            Step::PauseFor { millis: format!("{own} - now") },
        ])
    }

    fn pauses(&mut self, timer: &Element) -> Result<Vec<Step>, String> {
        let kind = timer.kind();
        let [delay, range] =
            ["ConstantTimer.delay", "RandomTimer.range"].map(|it| self.property(timer, it));
        if kind == "ConstantTimer" {
            return Ok(Vec::from_iter(pause(self.whole(&delay))));
        }
        let amounts = self
            .amount(timer, "ConstantTimer.delay")
            .and_then(|it| Ok((it, self.amount(timer, "RandomTimer.range")?)));
        Ok(vec![match (kind, amounts) {
            ("ConstantThroughputTimer", _) => return self.pace(timer),
            (_, Ok((delay, 0))) if kind.ends_with("RandomTimer") => {
                return Ok(Vec::from_iter(pause(delay.to_string())));
            }
            ("UniformRandomTimer", Ok((delay, range))) => Step::Plain {
                action: "pause",
                value: Yaml::plain(format!("{delay}ms..{}ms", delay + range)),
            },
            ("UniformRandomTimer", Err(_)) => Step::PauseFor {
                millis: format!(
                    "{} + random_int(0, max(0, {}))",
                    self.whole(&delay),
                    self.whole(&range)
                ),
            },
            ("GaussianRandomTimer", Ok((delay, range))) => normal(delay, range),
            // The normal distribution with the same mean and variance.
            ("PoissonRandomTimer", Ok((delay, mean))) => normal(delay + mean, mean.isqrt()),
            _ if kind.contains("Throughput") => {
                return Err(format!(
                    "a {kind} is not translated, so nothing limits the rate; use `load: {{ rate: … }}`"
                ));
            }
            _ => return Err(format!("a {kind} is not translated")),
        }])
    }

    /// The steps of a timer; `None` for any other element.
    pub(super) fn timer(&mut self, timer: &Element) -> Option<Result<Vec<Step>, String>> {
        timer.kind().ends_with("Timer").then(|| self.pauses(timer))
    }
}
