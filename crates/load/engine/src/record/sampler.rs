//! The samples of one attempt on one core. A run has a sampler only if an output wants samples.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{
    MetricKind, Recorder, SampleBuffer, SampleMetric, SampleUnit, SampledTest, SeriesIndex,
    TagWriter, Unit,
};
use hyperscale_net::clock;
use hyperscale_plan::{Build, CheckIndex, StepIndex};

use crate::policy::Policy;
use crate::work::Work;

const CHECKS: SampleMetric<&str> = metric("checks", MetricKind::Rate, SampleUnit::None);
const ITERATION_DURATION: SampleMetric<&str> =
    metric("iteration_duration", MetricKind::Distribution, SampleUnit::Milliseconds);
const ITERATIONS: SampleMetric<&str> = metric("iterations", MetricKind::Counter, SampleUnit::None);
const DROPPED_ITERATIONS: SampleMetric<&str> =
    metric("dropped_iterations", MetricKind::Counter, SampleUnit::None);

/// Requests that have no response and no latency.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Unmeasured {
    Cancelled,
    Unsent,
}

/// Position of a try among the tries of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Try {
    /// No further try follows.
    Last,
    /// The request is retried.
    Repeated,
}

/// Collects the samples of a core, and hands them to the outputs.
pub struct Sampler {
    buffer: RefCell<SampleBuffer>,
    /// The tags and thresholds of the whole test.
    pub test: Arc<SampledTest>,
    work: Arc<Work>,
    policy: Policy,
    created_at: Instant,
    /// The wall-clock time at `created_at`, from which the timestamps of samples are derived.
    created_at_unix_ns: u64,
    /// The number of active VUs that was last reported to the sink.
    vus: Cell<i64>,
    /// Start times of the running iterations, by VU. Empty if the runtime records its own samples.
    iterations: RefCell<BTreeMap<u64, Instant>>,
}

/// Converts a duration to milliseconds, the time unit of samples.
#[expect(clippy::cast_precision_loss, reason = "exact up to 104 days")]
pub fn milliseconds(time: Duration) -> f64 {
    time.as_nanos() as f64 / 1e6
}

/// Converts a value of a series, where times are in seconds, to the unit of its samples.
pub fn in_sample_unit(unit: SampleUnit, value: f64) -> f64 {
    match unit {
        SampleUnit::Milliseconds => (value * 1e9).round() / 1e6,
        SampleUnit::None | SampleUnit::Bytes => value,
    }
}

/// The unit of the samples of a series that has this unit.
pub fn sample_unit(unit: &Unit) -> SampleUnit {
    match unit {
        _ if *unit == Unit::SECONDS => SampleUnit::Milliseconds,
        _ if *unit == Unit::BYTES => SampleUnit::Bytes,
        _ => SampleUnit::None,
    }
}

const fn metric(
    name: &'static str,
    kind: MetricKind,
    unit: SampleUnit,
) -> SampleMetric<&'static str> {
    SampleMetric { name, kind, unit }
}

impl Sampler {
    /// Returns `None` if no output wants samples. `describe` adds the runtime's settings.
    pub(crate) fn for_attempt(
        work: &Arc<Work>,
        policy: Policy,
        describe: impl FnOnce(&mut SampledTest),
    ) -> Option<Box<Self>> {
        let sink = Arc::clone(work.samples.as_ref()?);
        let mut test = SampledTest::default();
        for (name, value) in &work.plan.labels {
            test.tags.set(work.secrets.mask(name), work.secrets.mask(value));
        }
        describe(&mut test);
        if let Some(build) = work.plan.build() {
            test.tags.set(Build::TAG, build.as_str());
        }

        let test = Arc::new(test);
        Some(Box::new(Self {
            buffer: RefCell::new(SampleBuffer::new(sink, Arc::clone(&test))),
            test,
            work: Arc::clone(work),
            policy,
            created_at: clock::now(),
            created_at_unix_ns: clock::wall_millis().saturating_mul(1_000_000),
            vus: Cell::new(0),
            iterations: RefCell::default(),
        }))
    }

    /// Passes the samples of a window to the sink.
    pub(crate) fn end_window(&self, vus: u64, vus_max: u64) {
        let vus = vus.cast_signed();
        self.buffer.borrow_mut().flush(vus - self.vus.replace(vus), vus_max);
    }

    /// Adds samples that share their tags and have the current time.
    pub fn record<'a>(
        &self,
        values: impl IntoIterator<Item = (SampleMetric<&'a str>, f64)>,
        tags: impl Fn(&mut TagWriter<'_>),
    ) {
        let since = clock::now().saturating_duration_since(self.created_at).as_nanos();
        let at_ns =
            self.created_at_unix_ns.saturating_add(u64::try_from(since).unwrap_or(u64::MAX));
        self.buffer
            .borrow_mut()
            .record(at_ns, values, tags, |text| self.work.secrets.mask_name(text));
    }

    /// Returns whether the test enables this built-in tag on its samples.
    pub fn has_system_tag(&self, name: &str) -> bool {
        self.test.system_tags.iter().any(|tag| tag == name)
    }

    fn workflow_tags(&self, tags: &mut TagWriter<'_>) {
        let workflow = self.work.plan.workflow(self.work.workflow());
        if let Some(workflow) = workflow
            && self.has_system_tag("scenario")
        {
            tags.tag("scenario", &workflow.name);
        }
        self.test.tags.iter().for_each(|(name, value)| tags.tag(name, value));
    }

    /// Writes the tags of a step, of its workflow, and of the test.
    pub fn step_tags(&self, step: StepIndex, tags: &mut TagWriter<'_>) {
        if let Some(step) = self.work.plan.steps.get(step.get()) {
            tags.tag("name", &step.name);
            step.tags.iter().for_each(|(name, value)| tags.tag(name, value));
        }
        self.workflow_tags(tags);
    }

    /// As [`Self::step_tags`], with the name of a part instead of the step's, if there is one.
    pub fn request_tags(&self, step: StepIndex, part: Option<&str>, tags: &mut TagWriter<'_>) {
        let Some(part) = part else { return self.step_tags(step, tags) };
        tags.tag("name", part);
        self.workflow_tags(tags);
    }

    pub(crate) fn unmeasured(&self, step: StepIndex, why: Unmeasured) {
        if self.policy.records_own_samples {
            return;
        }
        let name = match why {
            Unmeasured::Cancelled => "cancelled_requests",
            Unmeasured::Unsent => "unsent_requests",
        };
        self.record([(metric(name, MetricKind::Counter, SampleUnit::None), 1.0)], |tags| {
            self.step_tags(step, tags)
        });
    }

    pub(crate) fn check(&self, check: CheckIndex, passed: bool) {
        let Some(check) = self.work.plan.checks.get(check.get()) else { return };
        self.record([(CHECKS, f64::from(u8::from(passed)))], |tags| {
            tags.tag("check", &check.name);
            self.step_tags(check.step, tags);
        });
    }

    /// Adds a sample of a custom metric or a protocol metric.
    pub(crate) fn value(&self, recorder: &Recorder, series: SeriesIndex, value: f64) {
        let (key, kind) = recorder.key(series);
        let unit = sample_unit(&key.unit);
        let metric = SampleMetric { name: key.metric.as_str(), kind, unit };
        self.record([(metric, in_sample_unit(unit, value))], |tags| {
            for (name, value) in key.tags.iter().filter(|(name, _)| *name != "workflow") {
                tags.tag(name, value);
            }
            self.workflow_tags(tags);
        });
    }

    pub(crate) fn begin_iteration(&self, vu: u64) {
        if !self.policy.records_own_samples {
            self.iterations.borrow_mut().insert(vu, clock::now());
        }
    }

    pub(crate) fn end_iteration(&self, vu: u64, was_interrupted: bool) {
        let Some(start) = self.iterations.borrow_mut().remove(&vu) else { return };
        if was_interrupted {
            return;
        }

        let took = milliseconds(clock::now().saturating_duration_since(start));
        let values = [(ITERATION_DURATION, took), (ITERATIONS, 1.0)];
        self.record(values, |tags| self.workflow_tags(tags));
    }

    pub(crate) fn drop_iterations(&self, iterations: u64) {
        #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
        let value = (DROPPED_ITERATIONS, iterations as f64);
        self.record([value], |tags| self.workflow_tags(tags));
    }
}
