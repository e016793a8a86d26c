//! Adds up samples by series since the start, for backends that expect totals. A series is a metric
//! with one set of labels.

use std::collections::BTreeMap;
use std::sync::Arc;

use hyperscale_metrics::{MetricKind, SampleBatch, SampleMetric, SampleValue, Tags};

/// Maximum number of series per output. Each URL without a `name` tag needs nine.
pub(super) const SERIES_MAX: usize = 100_000;
/// Maximum total size of the labels of all series.
const LABEL_BYTES_MAX: usize = 64 << 20;

/// Tags that have a name and a value.
pub(super) type Labels = Arc<BTreeMap<String, String>>;

/// The values of one series. `D` is the backend's representation of a distribution.
pub(super) struct Total<D> {
    pub(super) count: u64,
    pub(super) non_zero: u64,
    pub(super) sum: f64,
    pub(super) min: f64,
    pub(super) max: f64,
    /// The value of the sample with the latest time, which is `last_ns`.
    pub(super) last_value: f64,
    pub(super) last_ns: u64,
    pub(super) first_ns: u64,
    /// Set by each sample. An encoder that sends only changes clears it.
    pub(super) has_changed: bool,
    /// The timestamp with which such an encoder last sent the series.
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
            last_value: value,
            last_ns: at_ns,
            first_ns: at_ns,
            has_changed: true,
            sent_ms: 0,
            distribution: D::default(),
        }
    }

    fn add(&mut self, SampleValue { at_ns, value, .. }: SampleValue) {
        self.count += 1;
        self.non_zero += u64::from(value != 0.0);
        self.sum += value;
        self.min = self.min.min(value);
        self.max = self.max.max(value);
        self.has_changed = true;

        // Batches of different cores overlap in time.
        if at_ns >= self.last_ns {
            self.last_value = value;
            self.last_ns = at_ns;
        }
    }
}

/// Indices into the metrics and the label sets of [`Totals`].
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SeriesId {
    metric: usize,
    labels: usize,
}

/// All series of an output. Each metric and each set of labels is stored only once.
pub(super) struct Totals<D> {
    metrics: Vec<SampleMetric>,
    label_sets: Vec<Labels>,
    /// The index of each entry of `label_sets`.
    label_indices: BTreeMap<Labels, usize>,
    label_bytes: usize,
    series: BTreeMap<SeriesId, Total<D>>,
}

impl<D: Default> Totals<D> {
    pub(super) const fn new() -> Self {
        Self {
            metrics: Vec::new(),
            label_sets: Vec::new(),
            label_indices: BTreeMap::new(),
            label_bytes: 0,
            series: BTreeMap::new(),
        }
    }

    /// Adds a batch. Returns the number of samples that were dropped because they would need a new
    /// series beyond the limits. Existing series continue to be updated. `add_to_distribution`
    /// records a value in the backend's own kind of histogram.
    pub(super) fn add(
        &mut self,
        batch: &SampleBatch,
        add_to_distribution: impl Fn(&mut D, &SampleMetric, f64),
    ) -> u64 {
        // A sample has indices into the lists of its batch. These tables translate them to ours.
        let metric_indices: Vec<usize> =
            batch.metrics.iter().map(|metric| self.intern_metric(metric)).collect();
        let label_indices: Vec<Option<usize>> =
            batch.tags.iter().map(|set| self.intern_labels(&set.tags)).collect();

        let mut dropped = 0;
        for &sample in &batch.values {
            let id = label_indices[sample.tags]
                .map(|labels| SeriesId { metric: metric_indices[sample.metric], labels });
            let Some(id) = id.filter(|id| self.has_room_for(id)) else {
                dropped += 1;
                continue;
            };

            let total = self.series.entry(id).or_insert_with(|| Total::new(sample));
            total.add(sample);
            let metric = &batch.metrics[sample.metric];
            if metric.kind == MetricKind::Distribution {
                add_to_distribution(&mut total.distribution, metric, sample.value);
            }
        }
        dropped
    }

    /// Returns all series, grouped by metric.
    pub(super) fn iter_mut(
        &mut self,
    ) -> impl Iterator<Item = (&SampleMetric, &Labels, &mut Total<D>)> {
        let metrics = &self.metrics;
        let label_sets = &self.label_sets;
        self.series
            .iter_mut()
            .map(move |(id, total)| (&metrics[id.metric], &label_sets[id.labels], total))
    }

    fn has_room_for(&self, id: &SeriesId) -> bool {
        self.series.len() < SERIES_MAX || self.series.contains_key(id)
    }

    fn intern_metric(&mut self, metric: &SampleMetric) -> usize {
        self.metrics.iter().position(|known| known == metric).unwrap_or_else(|| {
            self.metrics.push(metric.clone());
            self.metrics.len() - 1
        })
    }

    /// Returns the index of the label set, or `None` if it is new and a limit has been reached.
    fn intern_labels(&mut self, tags: &Tags) -> Option<usize> {
        let tags = tags.iter().filter(|(name, value)| !name.is_empty() && !value.is_empty());
        let labels: Labels =
            Arc::new(tags.map(|(name, value)| (name.to_owned(), value.to_owned())).collect());

        if let Some(&index) = self.label_indices.get(&labels) {
            return Some(index);
        }
        if self.series.len() >= SERIES_MAX || self.label_bytes >= LABEL_BYTES_MAX {
            return None;
        }

        let index = self.label_sets.len();
        self.label_bytes +=
            labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        self.label_indices.insert(Arc::clone(&labels), index);
        self.label_sets.push(labels);
        Some(index)
    }
}
