//! Samples added up by series since the start, for receivers that want totals.

use std::collections::BTreeMap;
use std::sync::Arc;

use hyperscale_metrics::{MetricKind, SampleBatch, SampleMetric, SampleValue};

/// Maximum number of series per output. Each URL without a `name` tag needs nine.
pub(super) const SERIES_MAX: usize = 100_000;
/// Maximum total size of the labels of all series.
const LABEL_BYTES_MAX: usize = 64 << 20;

/// Tags that have a name and a value.
pub(super) type Labels = Arc<BTreeMap<String, String>>;

/// The values of one series. `D` is what a receiver needs to know of a distribution.
pub(super) struct Total<D> {
    pub(super) count: u64,
    pub(super) non_zero: u64,
    pub(super) sum: f64,
    pub(super) min: f64,
    pub(super) max: f64,
    /// The latest value with its time.
    pub(super) last: (f64, u64),
    pub(super) first_ns: u64,
    /// Whether it has changed since the last message.
    pub(super) is_new: bool,
    /// The timestamp of its last message.
    pub(super) sent_ms: u64,
    pub(super) distribution: D,
}

impl<D: Default> Total<D> {
    fn new(SampleValue { at_ns, value, .. }: SampleValue) -> Self {
        Self {
            count: 0,
            non_zero: 0,
            sum: 0.0,
            min: value,
            max: value,
            last: (value, at_ns),
            first_ns: at_ns,
            is_new: true,
            sent_ms: 0,
            distribution: D::default(),
        }
    }

    fn add(&mut self, SampleValue { at_ns, value, .. }: SampleValue) {
        self.count += 1;
        self.non_zero += u64::from(value != 0.0);
        self.sum += value;
        (self.min, self.max) = (self.min.min(value), self.max.max(value));
        // Batches of different cores overlap in time.
        if at_ns >= self.last.1 {
            self.last = (value, at_ns);
        }
        self.is_new = true;
    }
}

/// All series of an output.
pub(super) struct Totals<D> {
    metrics: Vec<SampleMetric>,
    labels: Vec<Labels>,
    indices: BTreeMap<Labels, usize>,
    label_bytes: usize,
    /// By the indices of metric and labels.
    series: BTreeMap<(usize, usize), Total<D>>,
}

impl<D: Default> Totals<D> {
    pub(super) const fn new() -> Self {
        Self {
            metrics: Vec::new(),
            labels: Vec::new(),
            indices: BTreeMap::new(),
            label_bytes: 0,
            series: BTreeMap::new(),
        }
    }

    /// Adds a batch; `spread` gets the values of distributions. Returns the number of samples that
    /// would need a series for which there is no room.
    pub(super) fn add(
        &mut self,
        batch: &SampleBatch,
        spread: impl Fn(&mut D, &SampleMetric, f64),
    ) -> u64 {
        let metrics: Vec<usize> = batch.metrics.iter().map(|it| self.metric(it)).collect();
        let labels: Vec<_> = batch.tags.iter().map(|set| self.labels(set.tags.iter())).collect();
        let mut refused = 0;
        for &sample in &batch.values {
            let key = labels[sample.tags].map(|labels| (metrics[sample.metric], labels));
            let has_room =
                |key: &_| self.series.len() < SERIES_MAX || self.series.contains_key(key);
            let Some(key) = key.filter(has_room) else {
                refused += 1;
                continue;
            };
            let total = self.series.entry(key).or_insert_with(|| Total::new(sample));
            total.add(sample);
            let metric = &batch.metrics[sample.metric];
            if metric.kind == MetricKind::Distribution {
                spread(&mut total.distribution, metric, sample.value);
            }
        }
        refused
    }

    /// All series, those of a metric together.
    pub(super) fn all(&mut self) -> impl Iterator<Item = (&SampleMetric, &Labels, &mut Total<D>)> {
        let Self { metrics, labels, series, .. } = self;
        let (metrics, labels) = (&*metrics, &*labels);
        series.iter_mut().map(move |(key, total)| (&metrics[key.0], &labels[key.1], total))
    }

    fn metric(&mut self, metric: &SampleMetric) -> usize {
        self.metrics.iter().position(|known| known == metric).unwrap_or_else(|| {
            self.metrics.push(metric.clone());
            self.metrics.len() - 1
        })
    }

    fn labels<'a>(&mut self, tags: impl Iterator<Item = (&'a str, &'a str)>) -> Option<usize> {
        let tags = tags.filter(|(name, value)| !name.is_empty() && !value.is_empty());
        let labels: Labels =
            Arc::new(tags.map(|(name, value)| (name.to_owned(), value.to_owned())).collect());
        if let Some(known) = self.indices.get(&labels) {
            return Some(*known);
        }
        if self.series.len() >= SERIES_MAX || self.label_bytes >= LABEL_BYTES_MAX {
            return None;
        }
        self.label_bytes += labels.iter().map(|(name, it)| name.len() + it.len()).sum::<usize>();
        self.indices.insert(Arc::clone(&labels), self.labels.len());
        self.labels.push(labels);
        Some(self.labels.len() - 1)
    }
}
