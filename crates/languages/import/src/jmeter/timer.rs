//! Translates timers into pauses before a sampler. All times are in milliseconds.

use super::Reader;
use super::constant::PropertyError;
use super::steps::assign;
use super::tree::{Element, UnsupportedElement};
use crate::expression::variable;
use crate::step::Step;
use crate::yaml::Yaml;

/// The property with the fixed part of a pause. Random timers use it too.
const DELAY: &str = "ConstantTimer.delay";
/// The property with the size of the random part.
const RANGE: &str = "RandomTimer.range";

/// The reason why a timer is not translated.
#[derive(Debug, thiserror::Error)]
pub(super) enum TimerError {
    #[error(transparent)]
    Unsupported(#[from] UnsupportedElement),
    #[error("{0}, so nothing limits the rate; use `load: {{ rate: … }}`")]
    UnsupportedRateLimit(#[source] UnsupportedElement),
    #[error(transparent)]
    Property(#[from] PropertyError),
    #[error("its throughput is not a number")]
    InvalidThroughput,
}

/// The settings of a random timer, if they are known before the test runs.
struct RandomPause {
    delay: u64,
    /// The maximum of a uniform, the deviation of a Gaussian, or the mean of a Poisson timer.
    range: u64,
}

impl Reader<'_, '_, '_> {
    /// Returns the steps of a timer. Only constant and uniform timers can have settings that change
    /// while the test runs. The caller reports an error as a difference, and goes on without the
    /// timer.
    pub(super) fn timer_steps(&mut self, timer: &Element) -> Result<Vec<Step>, TimerError> {
        let kind = timer.kind();
        let delay = self.template_property(timer, DELAY);
        let range = self.template_property(timer, RANGE);
        if kind == "ConstantTimer" {
            // As in JMeter, a delay that is not an integer counts as 0.
            return Ok(pause_steps(self.integer_expression(&delay)));
        }

        // Reading the settings fails if one of them is not a constant number.
        if let Ok(settings) = self.read_random_pause(timer)
            && let Some(steps) = random_pause_steps(kind, settings)
        {
            return Ok(steps);
        }

        match kind {
            // Its settings are not constant, so the test computes each pause.
            "UniformRandomTimer" => {
                let delay = self.integer_expression(&delay);
                let range = self.integer_expression(&range);
                let millis = format!("{delay} + random_int(0, max(0, {range}))");
                Ok(vec![Step::PauseFor { millis }])
            }
            "ConstantThroughputTimer" => self.pacing_steps(timer),
            _ if kind.contains("Throughput") => {
                Err(TimerError::UnsupportedRateLimit(UnsupportedElement::new(timer)))
            }
            _ => Err(UnsupportedElement::new(timer).into()),
        }
    }

    fn read_random_pause(&mut self, timer: &Element) -> Result<RandomPause, PropertyError> {
        let delay = self.unsigned_property(timer, DELAY)?;
        let range = self.unsigned_property(timer, RANGE)?;
        Ok(RandomPause { delay, range })
    }

    /// Translates a Constant Throughput Timer. Each VU waits until its next sample is due, one
    /// period after the last. A VU that is late does not try to catch up.
    fn pacing_steps(&mut self, timer: &Element) -> Result<Vec<Step>, TimerError> {
        let per_minute = match self.constant_property(timer, "throughput")?.trim().parse::<f64>() {
            Ok(per_minute) if per_minute > 0.01 => per_minute,
            _ => return Err(TimerError::InvalidThroughput),
        };
        let threads = self.threads_sharing_throughput(timer);
        #[expect(clippy::cast_precision_loss, reason = "threads are few")]
        let period = (60_000.0 * threads as f64 / per_minute).round();

        let due = self.state_variable(timer, "due", "0");
        Ok(vec![
            assign(&due, &format!("max(now, {} + {period})", variable(&due))),
            Step::PauseFor { millis: format!("{} - now", variable(&due)) },
        ])
    }

    /// Returns the number of threads that must reach a timer's throughput together.
    fn threads_sharing_throughput(&mut self, timer: &Element) -> u64 {
        // A plan has the mode either as an index from 0, or as a name that counts from 1.
        let mode = timer.text("calcMode");
        let is_per_thread = matches!(mode, "" | "0" | "calcMode.1");
        let spans_all_groups = matches!(mode, "1" | "3" | "calcMode.2" | "calcMode.4");

        let is_group = |child: &&Element| child.kind() == "ThreadGroup" && !child.is_disabled();
        if spans_all_groups && self.plan.children.iter().filter(is_group).count() > 1 {
            let message = "the throughput is that of each thread group, not of all together";
            self.note_difference(timer, message);
        }

        if is_per_thread { 1 } else { self.group.threads }
    }
}

/// Returns a pause whose length is an expression, or no step if the length is 0 or less.
pub(super) fn pause_steps(millis: String) -> Vec<Step> {
    match millis.parse::<i64>() {
        Ok(..=0) => Vec::new(),
        Ok(constant) => vec![pause(Yaml::millis(constant.unsigned_abs().min(i32::MAX as u64)))],
        Err(_) => vec![Step::PauseFor { millis }],
    }
}

/// Returns the steps of a random timer, or `None` for any other kind of timer.
fn random_pause_steps(kind: &str, RandomPause { delay, range }: RandomPause) -> Option<Vec<Step>> {
    if range == 0 && kind.ends_with("RandomTimer") {
        return Some(pause_steps(delay.to_string()));
    }

    let length = match kind {
        "UniformRandomTimer" => Yaml::plain(format!("{delay}ms..{}ms", delay + range)),
        "GaussianRandomTimer" => normal_distribution(delay, range),
        // This approximation has the same mean and variance as the Poisson distribution.
        "PoissonRandomTimer" => normal_distribution(delay + range, range.isqrt()),
        _ => return None,
    };
    Some(vec![pause(length)])
}

fn normal_distribution(mean: u64, deviation: u64) -> Yaml {
    Yaml::map([("normal", Yaml::millis(mean)), ("sd", Yaml::millis(deviation))])
}

const fn pause(length: Yaml) -> Step {
    Step::Plain { action: "pause", value: length }
}
