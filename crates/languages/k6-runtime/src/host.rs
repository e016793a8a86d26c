//! The services that a script uses without waiting: metrics, logs, files, and its position in the
//! test.

use std::borrow::Cow;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyperscale_engine::{Run, Stop, in_sample_unit};
use hyperscale_metrics::{MetricKind, SCRIPT_WARNINGS, Screenshot};
use hyperscale_model::{Abort, BlobHash};
use hyperscale_net::clock;
use hyperscale_plan::Load;
use hyperscale_runtime_support::K6Metric;
use hyperscale_script::{
    Difference, Differences, Host, HostError, InstanceInfo, Kind, Level, ScenarioInfo, Tags,
    Thrown, Vu as JsVu, VuPosition,
};

use crate::error::HostCallError;
use crate::source::Source;

/// Metric that counts exceptions.
/// Metric that counts calls of `exec.test.fail()`.
const TEST_FAILED_METRIC: &str = "test_failed";

/// A VU's instance of a script.
pub(crate) struct ScriptVu {
    pub(crate) js: JsVu,
    pub(crate) host: Rc<VuHost>,
    pub(crate) source: Rc<Source>,
}

/// The script's view of its VU and of the load.
pub(crate) struct VuHost {
    pub(crate) run: Rc<Run>,
    pub(crate) position: Cell<VuPosition>,
    pub(crate) source: Rc<Source>,
    pub(crate) tags: Vec<(String, String)>,
    /// The differences from k6 that have affected requests. The script takes them with its next
    /// response, and warns about them.
    pub(crate) differences: Cell<Differences>,
}

impl VuHost {
    /// Returns whether a value has a tag, from its own tags, its group, or the scenario.
    fn has_tag(&self, tags: &Tags<'_>, name: &str, wanted: &str) -> bool {
        if let Some(value) = tags.given(name) {
            return value == wanted;
        }
        match name {
            "group" | "scenario" if !self.has_system_tag(name) => false,
            "group" => tags.group == wanted,
            "scenario" => self.run.workflow().name == wanted,
            // A missing tag equals an empty one.
            _ => wanted.is_empty(),
        }
    }

    fn now(&self) -> Duration {
        self.run.clock.now()
    }

    /// Records values that have the same tags, in the metrics and as samples. Each value comes with
    /// the index of its metric, and times are in seconds. `system_tag` looks up a system tag.
    pub(crate) fn count<'a>(
        &self,
        values: &[(usize, f64)],
        tags: &Tags<'_>,
        system_tag: impl Fn(&str) -> Option<Cow<'a, str>>,
    ) {
        self.aggregate(values, tags, &system_tag);
        if let Some(sampler) = &self.run.sampler {
            let meters = self.source.meters.borrow();
            let values = values.iter().filter_map(|&(metric, value)| {
                Some((metric, in_sample_unit(meters.sampled(metric)?.unit, value)))
            });
            self.sample(sampler, values, tags, &system_tag);
        }
    }

    /// Adds values to their metrics, and to the submetrics whose tags they have.
    fn aggregate<'a>(
        &self,
        values: &[(usize, f64)],
        tags: &Tags<'_>,
        system_tag: impl Fn(&str) -> Option<Cow<'a, str>>,
    ) {
        let mut recorder = self.run.recorder.borrow_mut();
        let meters = self.source.meters.borrow();

        let matches_tag = |name: &str, wanted: &str| {
            // A tag of the script overrides the system tag of the same name.
            if tags.get(name).is_none()
                && self.source.settings.has_tag(name)
                && let Some(value) = system_tag(name)
            {
                return value == wanted;
            }
            self.has_tag(tags, name, wanted)
        };
        for &value in values {
            meters.record(&mut recorder, value, || self.now(), matches_tag);
        }
    }

    pub(crate) fn count_one(&self, metric: K6Metric, value: f64, tags: &Tags<'_>) {
        self.count(&[(metric as usize, value)], tags, |_| None);
    }

    /// Whether `hyperscale k6` prints the log, in k6's format.
    fn is_k6_log(&self) -> bool {
        self.source.is_k6 && !self.source.bundle.has_plain_log && self.run.transcript().is_some()
    }

    /// Notes that k6 would have treated a request differently, if `applies` says so. That check can
    /// be expensive, so it runs only if the warning is wanted and has not been given yet.
    pub(crate) fn note_difference(&self, difference: Difference, applies: impl FnOnce() -> bool) {
        let needs_warning =
            self.source.bundle.warns_of_differences && !self.source.warned.get().has(difference);
        if needs_warning && applies() {
            self.differences.update(|differences| differences.with(difference));
        }
    }

    /// The fraction of the scenario that is done: of this worker's iterations if their number is
    /// fixed, and otherwise of the time.
    #[expect(clippy::cast_precision_loss, reason = "the result is a fraction")]
    fn progress(&self, elapsed: Duration) -> f64 {
        let load = &self.run.workflow().load;
        let work = &self.run.work;
        let fraction = match load.iterations_of(&work.slice) {
            Some(total) => {
                let done = self.source.shared.iterations.load(Ordering::Relaxed);
                (self.run.earlier_load().iterations + done) as f64 / total.max(1) as f64
            }
            None => elapsed.as_secs_f64() / load.duration().as_secs_f64().max(1e-9),
        };
        fraction.min(1.0)
    }

    /// Counts a message in a metric, and returns whether the message is new on this core.
    fn count_message(&self, metric: &str, text: &str) -> bool {
        let mut recorder = self.run.recorder.borrow_mut();
        self.source.meters.borrow_mut().count_message(&mut recorder, metric, text, self.now())
    }

    /// Logs each line of a text.
    fn log_lines(&self, text: &str) {
        if !text.contains('\n') || self.is_k6_log() {
            return self.run.log(text);
        }
        // Mask before splitting, because a secret may span several lines.
        self.run.work.secrets.mask(text).split('\n').for_each(|line| self.run.log(line));
    }

    /// Counts an exception, and logs the first one of its kind.
    pub(crate) fn count_error(&self, thrown: &Thrown) {
        let location = thrown.stack.first().map_or(String::new(), |call| format!(" at {call}"));
        let text = self.run.redactor().mask(&format!("{}{location}", thrown.message));
        if self.count_message(hyperscale_plan::SCRIPT_ERRORS, &text) {
            self.run.log(&self.run.redactor().mask(&format!("error: {thrown}")));
        }
    }
}

impl Host for VuHost {
    fn position(&self) -> VuPosition {
        self.position.get()
    }

    fn scenario(&self) -> ScenarioInfo {
        let workflow = self.run.workflow();
        let elapsed = self.run.clock.load_time(clock::now());
        let started = Duration::from_millis(clock::wall_millis()).saturating_sub(elapsed);
        let executor = match workflow.load {
            Load::Once { .. } => "shared-iterations", // k6's name for a single iteration.
            _ => workflow.load.executor(),
        };
        ScenarioInfo {
            name: workflow.name.clone(),
            executor: executor.to_owned(),
            started: (started.as_secs_f64() * 1e3).floor(),
            progress: self.progress(elapsed),
        }
    }

    fn tags(&self) -> Vec<(String, String)> {
        self.tags.clone()
    }

    fn has_system_tag(&self, name: &str) -> bool {
        !self.source.is_k6 || self.source.settings.has_tag(name)
    }

    fn set_metadata(&self, name: String, value: Option<String>) -> Result<(), HostError> {
        if self.run.sampler.is_none() {
            return Ok(());
        }
        Ok(self.source.sampled_vus.borrow_mut().set_metadata(
            self.position.get().vu,
            name,
            value,
        )?)
    }

    fn instance(&self) -> InstanceInfo {
        InstanceInfo {
            completed: self.run.vus.completed(),
            interrupted: self.run.vus.interrupted(),
            active: self.run.vus.active(),
            initialized: u64::from(self.run.workflow().load.vus_max()),
            milliseconds: self.now().as_secs_f64() * 1e3,
        }
    }

    fn metric(&self, name: &str, kind: Kind, is_time: bool) -> Result<usize, HostError> {
        // Counters and rates are never times, whatever the script says.
        let is_time = is_time && matches!(kind, Kind::Gauge | Kind::Trend);
        let kind = match kind {
            Kind::Counter => MetricKind::Counter,
            Kind::Gauge => MetricKind::Gauge,
            Kind::Rate => MetricKind::Rate,
            Kind::Trend => MetricKind::Distribution,
        };
        let mut recorder = self.run.recorder.borrow_mut();
        Ok(self.source.meters.borrow_mut().find_or_add(name, kind, is_time, &mut recorder)?)
    }

    fn record(&self, metric: usize, value: f64, tags: &Tags<'_>) {
        // Scripts give times in milliseconds.
        let is_time = self.source.meters.borrow().is_time(metric);
        self.aggregate(&[(metric, if is_time { value / 1e3 } else { value })], tags, |_| None);
        if let Some(sampler) = &self.run.sampler {
            self.sample(sampler, [(metric, value)].into_iter(), tags, |_| None);
        }
    }

    fn check(&self, name: &str, passed: bool, tags: &Tags<'_>) {
        let has_submetrics = {
            let mut recorder = self.run.recorder.borrow_mut();
            let mut meters = self.source.meters.borrow_mut();
            meters.record_check(&mut recorder, tags.group, name, passed);
            meters.has_submetrics(K6Metric::Checks as usize)
        };
        if has_submetrics || self.run.sampler.is_some() {
            let value = f64::from(u8::from(passed));
            let system = |tag: &str| (tag == "check").then_some(Cow::Borrowed(name));
            self.count(&[(K6Metric::Checks as usize, value)], tags, system);
        }
    }

    fn group_ended(&self, milliseconds: f64, tags: &Tags<'_>) {
        let seconds = milliseconds / 1e3;
        {
            let mut recorder = self.run.recorder.borrow_mut();
            let mut meters = self.source.meters.borrow_mut();
            meters.record_group(&mut recorder, tags.group, seconds);
        }
        self.run.note_urgent_response();
        self.count_one(K6Metric::GroupDuration, seconds, tags);
    }

    fn log(&self, level: Level, text: &str) {
        match level {
            Level::Debug => {}
            // The log of `hyperscale k6` takes the level from the first word.
            Level::Info if self.is_k6_log() => self.log_lines(&format!("info: {text}")),
            Level::Info => self.log_lines(text),
            Level::Warn => self.log_lines(&format!("warning: {text}")),
            Level::Error => self.log_lines(&format!("error: {text}")),
        }
    }

    fn warn(&self, text: &str) {
        let text = self.run.work.secrets.mask(text);
        if self.count_message(SCRIPT_WARNINGS, &text) {
            match self.run.transcript() {
                Some(transcript) => transcript.warn(self.run.work.workflow(), text),
                None => self.run.log(&format!("warning: {text}")),
            }
        }
    }

    fn take_differences(&self) -> Differences {
        let differences = self.differences.take();
        self.source.warned.update(|warned| warned.and(differences));
        differences
    }

    fn on_building(&self, is_building: bool) {
        if is_building {
            self.warn(
                "a SharedArray was not uploaded with the test, so each scenario and worker builds \
                 its own",
            );
        }
    }

    fn scenario_environment(&self) -> Option<String> {
        self.source.scenario_environment.clone()
    }

    fn open(&self, module: &str, path: &str) -> Result<Vec<u8>, HostError> {
        // The same relative path can mean a different file in each module, so the key of a file
        // may begin with the module that opens it.
        let bundle = &self.source.bundle;
        let hashes = [format!("{module}\n{path}"), path.to_owned()].iter().find_map(|name| {
            let whole = bundle.files.get(name).map(std::slice::from_ref);
            whole.or_else(|| bundle.large_files.get(name).map(Vec::as_slice))
        });
        let not_uploaded = || HostCallError::FileNotUploaded { path: path.into() };

        let mut chunks: Vec<&[u8]> = Vec::new();
        for hash in hashes.ok_or_else(not_uploaded)? {
            let blob =
                hash.parse::<BlobHash>().ok().and_then(|hash| self.run.work.blobs.get(&hash));
            chunks.push(&blob.ok_or_else(not_uploaded)?[..]);
        }
        Ok(chunks.concat())
    }

    fn save(&self, path: String, content: Vec<u8>) -> Result<(), HostError> {
        if let Some(transcript) = self.run.transcript()
            && transcript.takes_files
        {
            return Ok(transcript.file(path, content)?);
        }

        if path.len() > Screenshot::PATH_BYTES_MAX {
            return Err(HostCallError::ScreenshotPathTooLong.into());
        }
        let path = self.run.work.secrets.mask(&path);
        if !self.run.save_screenshot(Screenshot { path, content: BASE64_STANDARD.encode(content) })
        {
            self.warn(Screenshot::OVER_LIMIT);
        }
        Ok(())
    }

    fn secret(&self, name: &str) -> Option<String> {
        self.run.work.secrets.0.get(name).cloned()
    }

    fn options(&self) -> String {
        let bundle = &self.source.bundle;
        bundle.shown_options.as_ref().unwrap_or(&bundle.options).to_string()
    }

    fn abort(&self, reason: &str) {
        self.run.abort(Abort::Script, reason.to_owned(), Stop::Now);
    }

    fn fail(&self, reason: &str) {
        if self.count_message(TEST_FAILED_METRIC, reason) {
            self.run.log(&format!("error: the script marked the test as failed: {reason}"));
        }
    }
}
