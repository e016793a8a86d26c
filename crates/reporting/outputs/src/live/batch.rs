//! Aggregates windows into per-second batches, and tracks what has already been sent.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{CheckCounts, CoarseHistogram};
use hyperscale_results::{ChartPlan, ChartStep, ChartWindow, PlannedStep};

use crate::live::custom::{SentSeries, SeriesStats, Tags};

/// How long windows are kept, so that late data can update them.
const RETAINED: Duration = Duration::from_secs(120);

/// Metadata of the running test.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) test: String,
    pub(crate) job: String,
    pub(crate) labels: Tags,
    /// Start time in Unix milliseconds.
    pub(crate) started: u64,
    pub(crate) datacenters: Vec<String>,
    /// The planned steps, with their tags.
    pub(crate) steps: BTreeMap<String, Tags>,
    /// The tags that each scenario of a script adds to its requests and metrics.
    workflows: BTreeMap<String, Tags>,
}

impl Run {
    /// Script requests are named at run time, so they get the tags common to their workflow's
    /// steps.
    fn tags_of(&self, step: &str) -> Tags {
        if let Some(tags) = self.steps.get(step) {
            return tags.clone();
        }
        let workflow = step.split_inclusive('/').next().unwrap_or_default();
        let steps = self.steps.iter().filter(|(name, _)| name.starts_with(workflow));
        let shared = steps.map(|(_, tags)| tags.clone()).reduce(|mut shared, tags| {
            shared.retain(|name, value| tags.get(name) == Some(value));
            shared
        });
        shared.unwrap_or_default()
    }
}

/// The metrics of one second.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) run: std::sync::Arc<Run>,
    /// End of the second in Unix milliseconds.
    pub(crate) at: u64,
    pub(crate) steps: Vec<StepStats>,
    pub(crate) tags: Vec<TagStats>,
    pub(crate) loads: Vec<DatacenterStats>,
    pub(crate) metrics: Vec<SeriesStats>,
    pub(crate) sent: AlreadySent,
}

/// How much of a batch the job's previous owner gate has already sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AlreadySent {
    Nothing,
    /// The same batch.
    All,
    /// The same data, second by second. This gate has only the sum: gates merge the windows of long
    /// tests.
    Finer,
}

/// Requests of a step in a datacenter.
#[derive(Debug)]
pub(crate) struct StepStats {
    pub(crate) step: String,
    pub(crate) datacenter: String,
    pub(crate) tags: Tags,
    /// Totals of the second.
    pub(crate) whole: Counts,
    /// The increase since this second was last sent.
    pub(crate) more: Counts,
}

/// Requests of all steps in a datacenter that have one value of a tag.
#[derive(Debug)]
pub(crate) struct TagStats {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) datacenter: String,
    pub(crate) whole: Counts,
    pub(crate) more: Counts,
}

impl TagStats {
    /// Sums the tags that have new requests. Unchanged steps count too, because the totals replace
    /// what was sent.
    fn of(steps: &[StepStats]) -> Vec<Self> {
        let mut all = BTreeMap::<_, (Counts, Counts)>::new();
        for step in steps {
            for tag in &step.tags {
                let (whole, more) = all.entry((tag, &step.datacenter)).or_default();
                whole.add(&step.whole);
                more.add(&step.more);
            }
        }
        let changes = all.into_iter().filter(|(_, (_, more))| more.requests > 0);
        changes
            .map(|(((name, value), datacenter), (whole, more))| {
                let (name, value, datacenter) = (name.clone(), value.clone(), datacenter.clone());
                Self { name, value, datacenter, whole, more }
            })
            .collect()
    }
}

/// Load and utilization of the workers in a datacenter.
#[derive(Debug)]
pub(crate) struct DatacenterStats {
    pub(crate) datacenter: String,
    pub(crate) vus: u32,
    pub(crate) busy_share: f64,
    pub(crate) lag_ms: f64,
    /// Iterations since this second was last sent.
    pub(crate) iterations: u64,
}

/// Request counts and latencies.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Counts {
    pub(crate) requests: u64,
    /// Failed requests by outcome.
    pub(crate) failed: Vec<(String, u64)>,
    /// Sum of all latencies.
    pub(crate) seconds: f64,
    pub(crate) longest_ms: f64,
    /// Latency histogram: counts by bucket index.
    pub(crate) latency: BTreeMap<u16, u64>,
    pub(crate) checks: BTreeMap<String, CheckCounts>,
}

impl Counts {
    fn of(cell: &ChartStep, outcomes: &[String]) -> Self {
        let failed = outcomes.iter().cloned().zip(cell.failed.iter().copied());
        let buckets = cell.latency.chunks_exact(2);
        Self {
            requests: cell.requests,
            failed: failed.filter(|(_, count)| *count > 0).collect(),
            seconds: cell.time_ms / 1e3,
            longest_ms: cell.longest_ms,
            latency: buckets.filter_map(|b| Some((u16::try_from(b[0]).ok()?, b[1]))).collect(),
            checks: cell.checks.clone(),
        }
    }

    pub(crate) fn all_failed(&self) -> u64 {
        self.failed.iter().map(|(_, count)| count).sum()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.requests += other.requests;
        self.seconds += other.seconds;
        self.longest_ms = self.longest_ms.max(other.longest_ms);
        for (outcome, count) in &other.failed {
            match self.failed.iter_mut().find(|(known, _)| known == outcome) {
                Some((_, all)) => *all += count,
                None => self.failed.push((outcome.clone(), *count)),
            }
        }
        for (bucket, count) in &other.latency {
            *self.latency.entry(*bucket).or_default() += count;
        }
        for (check, more) in &other.checks {
            let all = self.checks.entry(check.clone()).or_default();
            (all.passed, all.failed) = (all.passed + more.passed, all.failed + more.failed);
        }
    }

    /// What was added since an earlier state.
    fn since(&self, earlier: &Self) -> Self {
        let before = |outcome: &String| {
            let known = earlier.failed.iter().find(|(known, _)| known == outcome);
            known.map_or(0, |(_, count)| *count)
        };
        let more = |(outcome, count): &(String, u64)| {
            (outcome.clone(), count.saturating_sub(before(outcome)))
        };
        let added = |(bucket, count): (&u16, &u64)| {
            (*bucket, count.saturating_sub(earlier.latency.get(bucket).copied().unwrap_or(0)))
        };
        let new_checks = |(check, all): (&String, &CheckCounts)| {
            let CheckCounts { passed, failed } =
                earlier.checks.get(check).copied().unwrap_or_default();
            let (passed, failed) =
                (all.passed.saturating_sub(passed), all.failed.saturating_sub(failed));
            (passed + failed > 0).then(|| (check.clone(), CheckCounts { passed, failed }))
        };
        Self {
            checks: self.checks.iter().filter_map(new_checks).collect(),
            requests: self.requests.saturating_sub(earlier.requests),
            failed: self.failed.iter().map(more).filter(|(_, count)| *count > 0).collect(),
            seconds: (self.seconds - earlier.seconds).max(0.0),
            longest_ms: self.longest_ms,
            latency: self.latency.iter().map(added).filter(|(_, count)| *count > 0).collect(),
        }
    }

    /// A percentile in milliseconds; `None` without latencies.
    #[expect(clippy::cast_precision_loss, reason = "a percentile of buckets")]
    pub(crate) fn percentile(&self, percent: f64) -> Option<f64> {
        let all: u64 = self.latency.values().sum();
        let mut left = all as f64 * percent / 100.0;
        for (&bucket, &count) in &self.latency {
            left -= count as f64;
            if left <= 0.0 {
                let part = 1.0 + left / count as f64;
                let (low, high) = (lower_edge(bucket), lower_edge(bucket + 1));
                return Some((low + (high - low) * part).min(self.longest_ms));
            }
        }
        None
    }
}

/// Where a bucket begins, in milliseconds.
pub(crate) fn lower_edge(bucket: u16) -> f64 {
    let (octave, part) = (
        bucket / CoarseHistogram::BUCKETS_PER_OCTAVE,
        bucket % CoarseHistogram::BUCKETS_PER_OCTAVE,
    );
    let lowest = CoarseHistogram::LOWEST.as_secs_f64() * 1e3;
    lowest
        * f64::from(octave).exp2()
        * (1.0 + f64::from(part) / f64::from(CoarseHistogram::BUCKETS_PER_OCTAVE))
}

/// Converts latencies to an exponential histogram with growth factor 2^(1/8), as Prometheus and
/// OTLP use: the first index, and the counts from there on. Bucket `i` ends at `2^((i + 1) / 8)`
/// seconds.
pub(crate) fn exponential(latency: &BTreeMap<u16, u64>) -> (i32, Vec<u64>) {
    let mut buckets = BTreeMap::<i32, u64>::new();
    for (&bucket, &count) in latency {
        let middle = (lower_edge(bucket) + lower_edge(bucket + 1)) / 2e3;
        #[expect(clippy::cast_possible_truncation, reason = "from nanoseconds to days")]
        let index = (middle.log2() * 8.0).floor() as i32;
        *buckets.entry(index).or_default() += count;
    }
    let (Some((&first, _)), Some((&last, _))) =
        (buckets.first_key_value(), buckets.last_key_value())
    else {
        return (0, Vec::new());
    };
    (first, (first..=last).map(|index| buckets.get(&index).copied().unwrap_or(0)).collect())
}

/// The data of one second, or of one window if that is longer.
#[derive(Debug, Default)]
struct Second {
    /// Its windows, by start and length.
    windows: BTreeMap<(u64, u64), ChartWindow>,
    until_ms: u64,
    /// Whether it has changed since it was last sent.
    is_new: bool,
    /// What has been sent so far, by step and datacenter index.
    sent: BTreeMap<(String, u16), Counts>,
    iterations: BTreeMap<usize, u64>,
    metrics: SentSeries,
}

/// The most recent seconds of a job.
#[derive(Debug)]
pub(crate) struct Windows {
    run: std::sync::Arc<Run>,
    outcomes: Vec<String>,
    /// The end of the newest window, in the job's time.
    until_ms: u64,
    /// Job time up to which a previous owner gate has sent the metrics.
    pub(crate) sent_until_ms: u64,
    /// From here on, it may have been lost before it could send them.
    pub(crate) doubtful_from_ms: u64,
    /// The requests between these times that have not been mentioned yet.
    doubtful_requests: u64,
    seconds: BTreeMap<u64, Second>,
}

impl Windows {
    pub(crate) fn of(plan: &ChartPlan) -> Self {
        let tags = |step: &PlannedStep| {
            let workflow = plan.workflows.get(usize::from(step.workflow));
            let all = workflow.into_iter().flat_map(|workflow| &workflow.tags).chain(&step.tags);
            all.map(|(name, value)| (name.clone(), value.clone())).collect()
        };
        let run = Run {
            workflows: plan.workflows.iter().map(|it| (it.name.clone(), it.tags.clone())).collect(),
            test: plan.name.clone(),
            job: plan.job.to_string(),
            labels: plan.labels.clone(),
            started: plan.started.unwrap_or_else(|| plan.job.created()).as_millis(),
            datacenters: plan
                .datacenters
                .iter()
                .map(|datacenter| datacenter.name.clone())
                .collect(),
            steps: plan.steps.iter().map(|step| (step.name.clone(), tags(step))).collect(),
        };
        Self {
            run: std::sync::Arc::new(run),
            outcomes: plan.outcomes.clone(),
            until_ms: 0,
            sent_until_ms: 0,
            doubtful_from_ms: 0,
            doubtful_requests: 0,
            seconds: BTreeMap::new(),
        }
    }

    /// Adds a window, and returns a batch for each complete second that has changed.
    pub(crate) fn take(&mut self, window: &ChartWindow) -> Vec<Batch> {
        let (key, end) = ((window.at_ms, window.length_ms), window.at_ms + window.length_ms);
        let number = window.at_ms / 1_000;
        let known = self.seconds.get(&number).and_then(|second| second.windows.get(&key));
        // Old windows are delivered again later, merged into longer ones.
        if known == Some(window) || known.is_none() && window.at_ms < self.until_ms {
            return Vec::new();
        }
        let second = self.seconds.entry(number).or_default();
        second.windows.insert(key, window.clone());
        second.until_ms = second.until_ms.max(end).max((number + 1) * 1_000);
        second.is_new = true;
        self.until_ms = self.until_ms.max(end);
        let remembered = u64::try_from(RETAINED.as_millis()).unwrap_or(u64::MAX);
        let oldest = self.until_ms.saturating_sub(remembered) / 1_000;
        self.seconds.retain(|number, _| *number >= oldest);
        self.changes(self.until_ms)
    }

    /// The requests that a previous owner may not have sent, with their times, once all are known.
    pub(crate) fn take_doubt(&mut self) -> Option<(Range<u64>, u64)> {
        let is_due = self.until_ms >= self.sent_until_ms && self.doubtful_requests > 0;
        let times = self.doubtful_from_ms..self.sent_until_ms;
        is_due.then(|| (times, std::mem::take(&mut self.doubtful_requests)))
    }

    /// The remaining batches at the end of the job; the last second may be partial.
    pub(crate) fn rest(&mut self) -> Vec<Batch> {
        self.changes(u64::MAX)
    }

    fn changes(&mut self, until_ms: u64) -> Vec<Batch> {
        let Self {
            run, outcomes, sent_until_ms, doubtful_from_ms, doubtful_requests, seconds, ..
        } = self;
        let is_due = |second: &&mut Second| second.is_new && second.until_ms <= until_ms;
        let batches = seconds.values_mut().filter(is_due).filter_map(|second| {
            second.is_new = false;
            // Later updates of this second were not sent by the previous owner either.
            let is_sent = second.until_ms <= *sent_until_ms && second.sent.is_empty();
            let sent = match second.windows.keys().any(|(_, length_ms)| *length_ms > 1_000) {
                _ if !is_sent => AlreadySent::Nothing,
                true => AlreadySent::Finer,
                false => AlreadySent::All,
            };
            let (mut steps, loads) = (second.steps(run, outcomes), second.loads(&run.datacenters));
            if is_sent && second.until_ms > *doubtful_from_ms {
                *doubtful_requests += steps.iter().map(|step| step.more.requests).sum::<u64>();
            }
            let tags = TagStats::of(&steps);
            steps.retain(|step| step.more.requests > 0 || !step.more.checks.is_empty());
            let mut metrics = second.metrics.changes(second.windows.values());
            for SeriesStats { tags, .. } in &mut metrics {
                let shared = tags.get("workflow").and_then(|name| run.workflows.get(name));
                for (name, value) in shared.into_iter().flatten() {
                    tags.entry(name.clone()).or_insert_with(|| value.clone());
                }
            }
            let has_changes = !steps.is_empty() || !loads.is_empty() || !metrics.is_empty();
            let (run, at) = (std::sync::Arc::clone(run), run.started + second.until_ms);
            has_changes.then_some(Batch { run, at, steps, tags, loads, metrics, sent })
        });
        batches.collect()
    }
}

impl Second {
    /// All steps, with their totals and their increase since the last call.
    fn steps(&mut self, run: &Run, outcomes: &[String]) -> Vec<StepStats> {
        let mut all = BTreeMap::<(&str, u16), Counts>::new();
        for cell in self.windows.values().flat_map(|window| &window.cells) {
            all.entry((&cell.step, cell.datacenter)).or_default().add(&Counts::of(cell, outcomes));
        }
        let mut steps = Vec::new();
        for ((step, index), whole) in all {
            let before = self.sent.insert((step.to_owned(), index), whole.clone());
            let more = before.map_or_else(|| whole.clone(), |before| whole.since(&before));
            let datacenter = run.datacenters.get(usize::from(index)).cloned();
            let (datacenter, tags) = (datacenter.unwrap_or_default(), run.tags_of(step));
            steps.push(StepStats { step: step.to_owned(), datacenter, tags, whole, more });
        }
        steps
    }

    /// The datacenters that are new in this second, or have more iterations.
    fn loads(&mut self, datacenters: &[String]) -> Vec<DatacenterStats> {
        let mut loads = Vec::new();
        for (index, name) in datacenters.iter().enumerate() {
            let parts =
                self.windows.values().filter_map(|window| window.datacenters.get(index)?.as_ref());
            let parts: Vec<_> = parts.collect();
            let Some(last) = parts.last() else { continue };
            let all = parts.iter().map(|part| part.iterations).sum::<u64>();
            let before = self.iterations.insert(index, all);
            let iterations = all.saturating_sub(before.unwrap_or(0));
            if before.is_none() || iterations > 0 {
                loads.push(DatacenterStats {
                    datacenter: name.clone(),
                    vus: last.vus,
                    busy_share: parts.iter().map(|part| part.busy_share).fold(0.0, f64::max),
                    lag_ms: parts.iter().map(|part| part.lag_ms).fold(0.0, f64::max),
                    iterations,
                });
            }
        }
        loads
    }
}
