//! The samples of one attempt on one core. A run has a sampler only if an output wants samples.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{
    MetricKind, SampleBuffer, SampleMetric, SampleUnit, SampledTest, SeriesIndex, TagWriter, Unit,
};
use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::{CheckIndex, Secrets, StepIndex};
use hyperscale_protocols::Ready;

use crate::Work;
use crate::flight::Flight;
use crate::program::Program;
use crate::run::Run;
use crate::script::{Known, SampledVus, is_scenario, is_whole_script, sampled_test};

const LATENCY: SampleMetric<&str> = SampleMetric {
    name: "latency",
    kind: MetricKind::Distribution,
    unit: SampleUnit::Milliseconds,
};

/// Requests that have no response and no latency.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Unmeasured {
    Cancelled,
    Unsent,
}

/// Whether a try is the last one of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Try {
    Last,
    Repeated,
}

pub(crate) struct Sampler {
    buffer: RefCell<SampleBuffer>,
    pub(crate) test: Arc<SampledTest>,
    secrets: Secrets,
    /// An instant with its time in nanoseconds since the Unix epoch.
    zero: (Instant, u64),
    /// Active VUs as the sink knows them.
    vus: Cell<i64>,
    /// Starts of the running iterations of a test file, by VU.
    iterations: RefCell<BTreeMap<u64, Instant>>,
    pub(crate) of_vus: RefCell<SampledVus>,
}

/// A time as samples have it.
#[expect(clippy::cast_precision_loss, reason = "exact up to 104 days")]
pub(crate) fn milliseconds(time: Duration) -> f64 {
    time.as_nanos() as f64 / 1e6
}

/// A value of a series, which has times in seconds, as samples have it.
pub(crate) fn in_sample_unit(unit: SampleUnit, value: f64) -> f64 {
    match unit {
        SampleUnit::Milliseconds => (value * 1e9).round() / 1e6,
        SampleUnit::None | SampleUnit::Bytes => value,
    }
}

pub(crate) fn sample_unit(unit: &Unit) -> SampleUnit {
    match unit {
        _ if *unit == Unit::SECONDS => SampleUnit::Milliseconds,
        _ if *unit == Unit::BYTES => SampleUnit::Bytes,
        _ => SampleUnit::None,
    }
}

impl Sampler {
    pub(crate) fn of(work: &Work, program: &Program) -> Option<Box<Self>> {
        let sink = Arc::clone(work.samples.as_ref()?);
        let test = Arc::new(sampled_test(work, program));
        let sampler = Self {
            buffer: RefCell::new(SampleBuffer::new(sink, Arc::clone(&test))),
            test,
            secrets: work.secrets.clone(),
            zero: (clock::now(), clock::wall_millis().saturating_mul(1_000_000)),
            vus: Cell::new(0),
            iterations: RefCell::default(),
            of_vus: RefCell::default(),
        };
        Some(Box::new(sampler))
    }

    /// Adds values of this moment that have the same tags.
    pub(crate) fn record<'a>(
        &self,
        values: impl IntoIterator<Item = (SampleMetric<&'a str>, f64)>,
        tags: impl Fn(&mut TagWriter<'_>),
    ) {
        let since = clock::now().saturating_duration_since(self.zero.0).as_nanos();
        let at_ns = self.zero.1.saturating_add(u64::try_from(since).unwrap_or(u64::MAX));
        self.buffer.borrow_mut().record(at_ns, values, tags, |text| self.secrets.mask(text));
    }

    pub(crate) fn has_system_tag(&self, name: &str) -> bool {
        self.test.system_tags.iter().any(|tag| tag == name)
    }

    /// Hands over what a window has collected.
    pub(crate) fn end_window(&self, run: &Run, is_last: bool) {
        if is_last {
            self.end_script(run);
        }
        let (is_script, is_scenario) =
            (is_whole_script(run.workflow()), is_scenario(run.workflow()));
        let (.., busy) = run.so_far();
        // `setup()` and `teardown()` run in no VU.
        let vus = if is_last || (is_script && !is_scenario) { 0 } else { busy.cast_signed() };
        let vus_max = match is_script {
            true => run.meters.borrow().vus_max(),
            false => run.plan().workflows.iter().map(|it| u64::from(it.load.vus_max())).sum(),
        };
        self.buffer.borrow_mut().hand_over(vus - self.vus.replace(vus), vus_max);
    }

    fn workflow_tags(&self, run: &Run, tags: &mut TagWriter<'_>) {
        if self.has_system_tag("scenario") {
            tags.tag("scenario", &run.workflow().name);
        }
        self.test.tags.iter().for_each(|(name, value)| tags.tag(name, value));
    }

    fn step_tags(&self, run: &Run, step: StepIndex, tags: &mut TagWriter<'_>) {
        if let Some(step) = run.plan().steps.get(step.get()) {
            tags.tag("name", &step.name);
            step.tags.iter().for_each(|(name, value)| tags.tag(name, value));
        }
        self.workflow_tags(run, tags);
    }

    /// A try of a test file's request has ended.
    pub(crate) fn request(
        &self,
        flight: &Flight,
        ready: &Ready,
        (outcome, end): (Outcome, Instant),
        which: Try,
    ) {
        let trace = &flight.trace;
        #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
        let whole = [
            (LATENCY, milliseconds(end.saturating_duration_since(flight.from))),
            (Known::DataSent.sampled(), trace.bytes_out.get() as f64),
            (Known::DataReceived.sampled(), trace.bytes_in.get() as f64),
        ];
        let whole = whole.into_iter().filter(|_| which == Try::Last);
        let method = ready.method_and_url().map(|(method, _)| method);
        let of_try = method.map(|_| Known::of_step(flight, end, outcome)).into_iter().flatten();
        let status = trace.status.get().unwrap_or(0).to_string();
        self.record(of_try.chain(whole), |tags| {
            method.iter().for_each(|method| tags.tag("method", method));
            tags.tag("status", &status);
            tags.tag("outcome", outcome.as_str());
            tags.tag("expected_response", if outcome == Outcome::Ok { "true" } else { "false" });
            self.step_tags(&flight.run, flight.step, tags);
        });
    }

    pub(crate) fn unmeasured(&self, run: &Run, step: StepIndex, why: Unmeasured) {
        if is_whole_script(run.workflow()) {
            return; // k6 has no such metrics.
        }
        let name = match why {
            Unmeasured::Cancelled => "cancelled_requests",
            Unmeasured::Unsent => "unsent_requests",
        };
        let metric = SampleMetric { name, kind: MetricKind::Counter, unit: SampleUnit::None };
        self.record([(metric, 1.0)], |tags| self.step_tags(run, step, tags));
    }

    pub(crate) fn check(&self, run: &Run, check: CheckIndex, passed: bool) {
        let Some(check) = run.plan().checks.get(check.get()) else { return };
        self.record([(Known::Checks.sampled(), f64::from(u8::from(passed)))], |tags| {
            tags.tag("check", &check.name);
            self.step_tags(run, check.step, tags);
        });
    }

    /// A value of a test file's custom metric, or of a protocol's.
    pub(crate) fn value(&self, run: &Run, series: SeriesIndex, value: f64) {
        let recorder = run.recorder.borrow();
        let (key, kind) = recorder.key(series);
        let unit = sample_unit(&key.unit);
        let metric = SampleMetric { name: key.metric.as_str(), kind, unit };
        self.record([(metric, in_sample_unit(unit, value))], |tags| {
            for (name, value) in key.tags.iter().filter(|(name, _)| *name != "workflow") {
                tags.tag(name, value);
            }
            self.workflow_tags(run, tags);
        });
    }

    pub(crate) fn begin_iteration(&self, run: &Run, vu: u64) {
        // A script counts its iterations with its own tags.
        if !is_whole_script(run.workflow()) {
            self.iterations.borrow_mut().insert(vu, clock::now());
        }
    }

    pub(crate) fn end_iteration(&self, run: &Run, vu: u64, was_cut: bool) {
        let Some(start) = self.iterations.borrow_mut().remove(&vu).filter(|_| !was_cut) else {
            return;
        };
        let took = milliseconds(clock::now().saturating_duration_since(start));
        let values =
            [(Known::IterationDuration.sampled(), took), (Known::Iterations.sampled(), 1.0)];
        self.record(values, |tags| self.workflow_tags(run, tags));
    }

    pub(crate) fn drop_iterations(&self, run: &Run, iterations: u64) {
        #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
        let value = (Known::DroppedIterations.sampled(), iterations as f64);
        self.record([value], |tags| self.workflow_tags(run, tags));
    }
}
