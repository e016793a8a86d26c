//! The metrics of one user class on one core.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_engine::{Run, flow_series};
use hyperscale_locust::NAME_TAG;
use hyperscale_metrics::{
    FlowMetric, LOCUST_REQUESTS, LoadCause, MetricKind, PartKey, PathPatterns, SCRIPT_WARNINGS,
    STUCK_TASKS, SeriesIndex, SeriesKey, StepPartIndex, TIMED_IN_PYTHON, USERS_ENDED, Unit,
};
use hyperscale_net::clock;
use hyperscale_plan::limits::NAME_CHARS_MAX;
use hyperscale_plan::{LoadKind, LocustStep, StepIndex};

/// The number of labels that are remembered. Names default to URLs, which may never repeat.
const LABELS_MAX: usize = 4 * PartKey::MAX;

/// The way that a request took.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RequestPath {
    /// The engine sent it, and it skipped the preparation by the library `requests`.
    Direct,
    /// The engine sent it after that preparation.
    Prepared,
    /// Python sent and timed it.
    Python,
}

pub(crate) struct UserClass {
    pub(crate) run: Rc<Run>,
    pub(crate) name: String,
    /// Its users that have not ended in Python.
    pub(crate) users: Cell<u64>,
    /// Set once its VUs have ended.
    pub(crate) is_closing: Cell<bool>,
    step: StepIndex,
    /// The steps of the names that thresholds select.
    named: Vec<(String, StepIndex)>,
    labels: RefCell<HashMap<Vec<u8>, (StepIndex, StepPartIndex)>>,
    patterns: RefCell<PathPatterns>,
    /// The request counters, in the order of [`RequestPath`].
    paths: [SeriesIndex; 3],
    /// By the index of a part.
    timed_in_python: RefCell<HashMap<usize, SeriesIndex>>,
}

impl UserClass {
    pub(crate) fn new(run: &Rc<Run>, task: &LocustStep) -> Self {
        let steps = run.plan().steps.iter().zip((0..).map(StepIndex));
        let named = (steps.filter(|(step, _)| step.workflow == run.work.workflow()))
            .filter_map(|(step, index)| Some((step.tags.get(NAME_TAG)?.to_owned(), index)));
        Self {
            run: Rc::clone(run),
            name: task.class.clone(),
            users: Cell::new(0),
            is_closing: Cell::new(false),
            step: task.step,
            named: named.collect(),
            labels: RefCell::default(),
            patterns: RefCell::default(),
            paths: ["direct", "prepared", "python"]
                .map(|path| counter(run, LOCUST_REQUESTS, ("path", path))),
            timed_in_python: RefCell::default(),
        }
    }

    /// The step and the part under which the requests of a label count. A label is a request's type
    /// and name in Locust, with a zero byte between them.
    pub(crate) fn part(&self, label: &[u8]) -> (StepIndex, StepPartIndex) {
        let mut labels = self.labels.borrow_mut();
        if let Some(known) = labels.get(label) {
            return *known;
        }

        let text = String::from_utf8_lossy(label);
        let name = text.split_once('\0').map_or("", |(_, name)| name);
        let named_step = self.named.iter().find(|(known, _)| known == name);
        let step = named_step.map_or(self.step, |(_, step)| *step);
        let folded = self.patterns.borrow_mut().fold(&self.printable(&text));
        let part = self.run.recorder.borrow_mut().part(step, &folded);

        if labels.len() < LABELS_MAX {
            labels.insert(label.to_vec(), (step, part));
        }
        (step, part)
    }

    fn printable(&self, text: &str) -> String {
        let masked = self.run.work.secrets.mask_name(text);
        masked.chars().map(|c| if c.is_control() { ' ' } else { c }).take(NAME_CHARS_MAX).collect()
    }

    pub(crate) fn count_path(&self, path: RequestPath) {
        self.run.record(Some(self.paths[path as usize]), 1.0);
    }

    pub(crate) fn count_timed_in_python(&self, part: StepPartIndex) {
        let series = *self.timed_in_python.borrow_mut().entry(part.get()).or_insert_with(|| {
            let name = self.run.recorder.borrow().part_name(part);
            counter(&self.run, TIMED_IN_PYTHON, ("request", &name))
        });
        self.run.record(Some(series), 1.0);
        self.count_path(RequestPath::Python);
    }

    pub(crate) fn count_exception(&self, text: &str) {
        let run = &self.run;
        let metric = FlowMetric::IterationFailures;
        let text = self.printable(text);
        let series =
            flow_series(&run.work, run.workflow(), &mut run.recorder.borrow_mut(), metric, &text);
        run.record(Some(series), 1.0);
    }

    /// Counts a task that had waited for `time`, outside any request, when its user was stopped.
    pub(crate) fn count_stuck(&self, time: Duration, warning: &str) {
        let run = &self.run;
        run.record(Some(counter(run, STUCK_TASKS, ("workflow", &run.workflow().name))), 1.0);
        self.count_delay(time, warning);
    }

    /// Counts the time for which a task has just waited outside of any request as missing load.
    pub(crate) fn count_delay(&self, time: Duration, warning: &str) {
        let run = &self.run;
        if run.workflow().load.kind() == LoadKind::Looping
            && let Some(since) = clock::now().checked_sub(time)
        {
            run.count_as_missing(LoadCause::TaskStuck, since);
        }
        self.warn(warning);
    }

    /// Marks the end of its load. The attempt goes on until the process has ended.
    pub(crate) fn note_end(&self) {
        let run = &self.run;
        let Some(now) = run.clock.job_time(clock::now()) else { return };
        let key = series_key(USERS_ENDED, ("workflow", &run.workflow().name));
        let series = run.recorder.borrow_mut().series(key, MetricKind::Gauge);
        run.record(Some(series), now.as_secs_f64());
    }

    /// Adds a warning to the report.
    pub(crate) fn warn(&self, text: &str) {
        let text = self.run.work.secrets.mask(text);
        self.run.record(Some(counter(&self.run, SCRIPT_WARNINGS, ("error", &text))), 1.0);
    }
}

fn counter(run: &Run, metric: &str, tag: (&str, &str)) -> SeriesIndex {
    run.recorder.borrow_mut().series(series_key(metric, tag), MetricKind::Counter)
}

fn series_key(metric: &str, tag: (&str, &str)) -> SeriesKey {
    SeriesKey {
        metric: metric.to_owned(),
        tags: [tag].into_iter().collect(),
        unit: Unit::default(),
    }
}
