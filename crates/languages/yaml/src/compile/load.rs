//! The `load` of a workflow: an executor, such as `constant-vus`, with its parameters.
//!
//! A missing or invalid parameter is reported, and replaced by a harmless value such as 1, so that
//! the rest of the file can be checked.

mod executor;
mod stages;

use std::time::Duration;

use hyperscale_plan::limits::VUS_MAX;
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{Distribution, Load, Rounding};

use super::Compiler;
use super::fields::Fields;
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::keys::Executor;
use crate::yaml::{Kind, Node};

/// Bounds of the default `max_vus` of an arrival rate, before think time is added.
const DEFAULT_VUS_MIN: u32 = 10;
pub(super) const DEFAULT_VUS_MAX: u32 = 10_000;
/// Default `max_duration` of loads with a fixed number of iterations.
const MAX_DURATION_DEFAULT: Duration = Duration::from_secs(600);
const RAMP_DOWN_DEFAULT: Duration = Duration::from_secs(30);
const ITERATIONS_MAX: u64 = 1_000_000_000_000;

/// The parameters that several executors have.
#[derive(Clone, Copy)]
struct SharedParameters {
    vus: u32,
    max_vus: Option<u32>,
    duration: Duration,
    max_duration: Duration,
    distribution: Distribution,
}

impl<'n> Compiler<'n> {
    /// Reads a load. `timeout` is the longest request timeout in the workflow, or the default
    /// timeout if it has no requests. That timeout determines the default `max_vus` of an arrival
    /// rate. Errors about the whole load point at `key`.
    pub(super) fn load(&mut self, key: &Node, node: &'n Node, timeout: Duration) -> Option<Load> {
        // Validation has already reported an empty value, and any other word than `once`.
        if node.is_null() {
            return None;
        }
        if let Kind::Scalar(_) = &node.kind {
            let is_once = self.read_choice(Some(node))? == "once";
            return is_once.then_some(Load::Once { max_duration: MAX_DURATION_DEFAULT });
        }

        let fields = Fields::of(node);
        // Without the key `executor`, it is inferred from the other keys.
        let executor = self.executor(key, fields)?;
        self.check_executor_keys(executor, key, fields);
        let shared = self.shared_parameters(executor, fields);
        let SharedParameters { vus, duration, max_duration, .. } = shared;

        let load = match executor.name {
            "constant-vus" => Load::ConstantVus { vus, duration },
            "ramping-vus" => self.ramping_vus(fields),
            "per-vu-iterations" => {
                let iterations = self.iterations(fields.get("iterations"));
                Load::PerVuIterations { vus, iterations, max_duration }
            }
            "shared-iterations" => {
                let total = self.iterations(fields.get("total"));
                Load::SharedIterations { vus, total, max_duration }
            }
            "constant-arrival-rate" => self.constant_arrival_rate(fields, shared, timeout),
            "ramping-arrival-rate" => self.ramping_arrival_rate(fields, shared, timeout),
            "replay" => self.replay(fields, shared.max_vus, timeout)?,
            "externally-controlled" => self.externally_controlled(fields, shared),
            // The only executor that is left is `once`, which runs one iteration in the whole job.
            _ => Load::Once { max_duration },
        };
        // This reports stages that would never start an iteration, such as those that stay at 0.
        self.refuse_idle_stages(&load, fields);
        Some(load)
    }

    fn shared_parameters(&mut self, executor: &Executor, fields: Fields<'n>) -> SharedParameters {
        // Only a load whose VUs are set while it runs may start with none.
        let vus_min = if executor.name == "externally-controlled" { 0 } else { 1 };
        SharedParameters {
            vus: self.vus(fields.get("vus"), vus_min).unwrap_or(vus_min),
            max_vus: self.vus(fields.get("max_vus"), 1),
            duration: self
                .read(fields.get("duration"), Consts::positive_duration)
                .unwrap_or_default(),
            max_duration: self
                .read(fields.get("max_duration"), Consts::positive_duration)
                .unwrap_or(MAX_DURATION_DEFAULT),
            distribution: match self.read_choice(fields.get("distribution")).as_deref() {
                Some("poisson") => Distribution::Poisson,
                _ => Distribution::Even,
            },
        }
    }

    fn ramping_vus(&mut self, fields: Fields<'n>) -> Load {
        let start_vus = self.vus(fields.get("start_vus"), 0).unwrap_or(0);
        let stages = self.vu_stages(fields, start_vus);
        let graceful_ramp_down = self
            .read(fields.get("graceful_ramp_down"), Consts::duration)
            .unwrap_or(RAMP_DOWN_DEFAULT);
        Load::RampingVus { start_vus, stages, graceful_ramp_down, rounding: Rounding::Nearest }
    }

    fn constant_arrival_rate(
        &mut self,
        fields: Fields<'n>,
        shared: SharedParameters,
        timeout: Duration,
    ) -> Load {
        let rate = self.read(fields.get("rate"), Consts::rate).unwrap_or(1.0);
        let is_positive = rate > 0.0;
        if !is_positive && let Some(node) = fields.get("rate") {
            self.error(node.span, "the rate must be above 0");
        }

        let max_vus = self.arrival_vus(fields, shared.max_vus, rate, timeout);
        Load::ConstantArrivalRate {
            rate,
            duration: shared.duration,
            max_vus,
            distribution: shared.distribution,
        }
    }

    fn ramping_arrival_rate(
        &mut self,
        fields: Fields<'n>,
        shared: SharedParameters,
        timeout: Duration,
    ) -> Load {
        let start_rate = self.read(fields.get("start_rate"), Consts::rate).unwrap_or(0.0);
        let stages = self.rate_stages(fields, start_rate);
        let peak = stages.iter().map(|stage| stage.to).fold(start_rate, f64::max);
        let max_vus = self.arrival_vus(fields, shared.max_vus, peak, timeout);
        Load::RampingArrivalRate { start_rate, stages, max_vus, distribution: shared.distribution }
    }

    fn externally_controlled(&mut self, fields: Fields<'n>, shared: SharedParameters) -> Load {
        let max_vus = shared.max_vus.unwrap_or(1);
        if shared.vus > max_vus
            && let Some(node) = fields.get("vus")
        {
            let message = format!("`vus` cannot be higher than `max_vus`, which is {max_vus}");
            self.error(node.span, message);
        }
        Load::ExternallyControlled { vus: shared.vus, max_vus, duration: shared.duration }
    }

    fn vus(&mut self, node: Option<&Node>, min: u32) -> Option<u32> {
        self.read_integer(node, min, VUS_MAX)
    }

    fn iterations(&mut self, node: Option<&Node>) -> u64 {
        self.read(node, |consts, node| consts.count_within(node, 1, ITERATIONS_MAX)).unwrap_or(1)
    }

    /// Returns the `max_vus` of an arrival rate, and warns if the `given` one may be too low.
    fn arrival_vus(
        &mut self,
        fields: Fields<'n>,
        given: Option<u32>,
        peak: f64,
        timeout: Duration,
    ) -> u32 {
        let Some(given) = given else { return default_max_vus(peak, timeout) };
        self.sets_max_vus = true;

        let needed = vus_for_slow_target(peak, timeout);
        if given < needed
            && let Some((key, _)) = fields.entry("max_vus")
        {
            let message = format!(
                "{given} VUs are too few: iterations will be dropped if the target becomes slow"
            );
            let timeout = show_duration(timeout);
            let note = format!("{peak}/s with a timeout of {timeout} needs up to {needed} VUs");
            self.collector.push(Draft::warning(key.span, message).note(note).link("load"));
        }
        given
    }
}

pub(super) fn default_max_vus(peak_rate: f64, timeout: Duration) -> u32 {
    vus_for_slow_target(peak_rate, timeout).clamp(DEFAULT_VUS_MIN, DEFAULT_VUS_MAX)
}

/// Returns the VUs that are busy at the peak rate if every iteration takes `timeout`.
fn vus_for_slow_target(peak_rate: f64, timeout: Duration) -> u32 {
    ceil_u32(peak_rate * timeout.as_secs_f64())
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the value is clamped to the range"
)]
pub(super) fn ceil_u32(number: f64) -> u32 {
    number.ceil().clamp(0.0, f64::from(u32::MAX)) as u32
}
