//! The steps that send no request and contain no other steps, such as `set`, `log`, and `pause`.

use std::cell::OnceCell;
use std::time::Duration;

use hyperscale_engine::Flow;
use hyperscale_expr::{EvalError, Evaluate as _, Render as _};
use hyperscale_metrics::SeriesIndex;
use hyperscale_model::SplitMix;
use hyperscale_plan::expr::{Expr, Template, Value};
use hyperscale_plan::{
    LocalIndex, Pause, SaveStep, SavedFormat, StopScope, VuState, parse_duration,
};

use crate::steps::ComputedPause;
use crate::vu::StepVu;

/// Normal and exponential distributions have no upper bound, so their pauses are limited to a day.
const PAUSE_SECONDS_MAX: f64 = 86_400.0;

impl StepVu {
    pub(crate) fn log_line(&mut self, text: &Template) -> Result<(), EvalError> {
        let mut line = String::new();
        self.evaluate(|scope| text.render(scope, &mut line))?;
        self.run.log(&line);
        Ok(())
    }

    /// Assigns variables in order. All expressions see the same value of `now`.
    #[inline]
    pub(crate) fn set_variables(
        &mut self,
        assignments: &[(LocalIndex, Expr)],
    ) -> Result<(), EvalError> {
        let now = OnceCell::new();
        for (local, value) in assignments {
            let value = self.evaluate_at(&now, |scope| value.eval(scope))?;
            self.set(*local, value);
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn record_value(
        &mut self,
        series: SeriesIndex,
        value: &Expr,
    ) -> Result<(), EvalError> {
        let value = match self.evaluate(|scope| value.eval(scope))?.plain() {
            Value::Bool(value) => f64::from(u8::from(value)),
            #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
            Value::Int(value) => value as f64,
            Value::Float(value) if value.is_finite() => value,
            other => return Err(EvalError(format!("a metric records numbers, found `{other}`"))),
        };
        self.run.record_now(series, value);
        Ok(())
    }

    pub(crate) fn clear_state(&mut self, parts: &[VuState]) {
        for part in parts {
            match part {
                VuState::Cookies => self.net.sessions.clear_cookies(),
                VuState::Cache => {
                    if let Some(visit) = &self.state.visit {
                        visit.cache.take();
                    }
                }
                VuState::Connections => self.net.sessions.close_connections(),
            }
        }
    }

    pub(crate) fn stop_step(&mut self, scope: StopScope) -> Flow {
        match scope {
            StopScope::Iteration => Flow::EndIteration,
            StopScope::Session => {
                self.request_restart();
                Flow::EndIteration
            }
            StopScope::Vu => {
                self.has_stopped = true;
                Flow::EndVu
            }
        }
    }

    pub(crate) fn save_row(
        &mut self,
        save: &SaveStep,
        format: SavedFormat,
    ) -> Result<(), EvalError> {
        let now = OnceCell::new();
        let mut row = Vec::with_capacity(save.values.len());
        for expr in &save.values {
            let value = self.evaluate_at(&now, |scope| expr.eval(scope))?;
            row.push(match format {
                // A cell has the text that a placeholder would give.
                SavedFormat::Csv => Value::text(&value.to_string()),
                SavedFormat::JsonLines => value,
            });
        }

        self.run.save_values(&save.file.name, row);
        Ok(())
    }

    pub(crate) fn computed_pause(&mut self, pause: &ComputedPause) -> Result<Duration, EvalError> {
        let mut text = String::new();
        self.evaluate(|scope| pause.template.render(scope, &mut text))?;
        let time = parse_duration(text.strip_prefix('-').unwrap_or(&text));
        let time = time.map_err(|error| EvalError(format!("`pause`: {error}")))?;

        // What is left of a period is negative once it has passed.
        Ok(if text.starts_with('-') { Duration::ZERO } else { time })
    }

    pub(crate) async fn run_computed_pause(
        &mut self,
        pause: &ComputedPause,
    ) -> Result<(), EvalError> {
        let time = self.computed_pause(pause)?;
        pause.latest.set(Some(time));
        self.pause(time).await;
        Ok(())
    }
}

/// Draws the duration of a pause from its distribution.
pub(crate) fn draw_pause(pause: Pause, random: &mut SplitMix) -> Duration {
    let seconds = |seconds: f64| {
        Duration::try_from_secs_f64(seconds.clamp(0.0, PAUSE_SECONDS_MAX)).unwrap_or_default()
    };
    match pause {
        Pause::Constant(pause) => pause,
        Pause::Uniform { min, max } => min + max.saturating_sub(min).mul_f64(random.unit()),
        Pause::Normal { mean, sd } => {
            // Box and Muller, 1958.
            let radius = (-2.0 * (1.0 - random.unit()).ln()).sqrt();
            let normal = radius * (std::f64::consts::TAU * random.unit()).cos();
            seconds(mean.as_secs_f64() + sd.as_secs_f64() * normal)
        }
        Pause::Exponential { mean } => seconds(-mean.as_secs_f64() * (1.0 - random.unit()).ln()),
    }
}
