//! Custom metrics, and those of protocols and scripts, as a few numbers for each series and second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, Fixed, Histogram, MetricKind, SeriesKey, SparseHistogram, Values,
};
use hyperscale_results::ChartWindow;

/// The names of all [`Statistic`]s. None contains `_`, so a name with one of them at its end is
/// unambiguous.
pub(crate) const STATISTICS: [&str; 8] =
    ["count", "sum", "last", "min", "p50", "p95", "p99", "max"];

/// Tags or labels: values by name.
pub(crate) type Tags = BTreeMap<String, String>;

/// A series in one second, over all datacenters.
pub(crate) struct SeriesStats {
    pub(crate) name: String,
    pub(crate) kind: MetricKind,
    pub(crate) unit: String,
    pub(crate) tags: Tags,
    pub(crate) statistics: Vec<Statistic>,
    /// The values that the statistics describe.
    pub(super) values: Values<SparseHistogram>,
}

impl SeriesStats {
    /// The same series with the same increases, but with the statistics of other values.
    pub(super) fn with_values<'a>(
        &self,
        all: impl Iterator<Item = &'a Values<SparseHistogram>>,
    ) -> Self {
        let mut merged = Values::new(self.kind);
        all.for_each(|values| merged.merge(values));

        let mut statistics = compute_statistics(&merged);
        for statistic in &mut statistics {
            let own = self.statistics.iter().find(|own| own.name == statistic.name);
            statistic.increase = own.and_then(|own| own.increase);
        }

        Self {
            name: self.name.clone(),
            kind: self.kind,
            unit: self.unit.clone(),
            tags: self.tags.clone(),
            statistics,
            values: merged.to_sparse(),
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Statistic {
    pub(crate) name: &'static str,
    /// The value for the whole second.
    pub(crate) value: f64,
    /// The increase since this second was last sent. Only `count` and `sum` have one, because the
    /// other statistics cannot be added up.
    pub(crate) increase: Option<f64>,
}

impl Statistic {
    const fn additive(name: &'static str, value: f64) -> Self {
        Self { name, value, increase: Some(value) }
    }

    /// Reduces the increase by what has been sent of this statistic.
    fn subtract_sent(&mut self, sent: &[Self]) {
        let Some(increase) = &mut self.increase else { return };
        let sent = sent.iter().find(|sent| sent.name == self.name).map_or(0.0, |sent| sent.value);

        // Fixed-point arithmetic keeps decimal differences, such as 0.3 - 0.1, exact.
        let billionths = Fixed::new(*increase).billionths() - Fixed::new(sent).billionths();
        *increase = Fixed::from_billionths(billionths).get();
    }
}

/// The statistics of each series that have been sent for one second.
#[derive(Default)]
pub(crate) struct SentSeries(BTreeMap<Arc<SeriesKey>, Vec<Statistic>>);

impl SentSeries {
    /// Merges all windows of the second, and returns the series that have changed since the last
    /// call, for example because a worker reported late. A window has a job's metrics for a span of
    /// time, and a series is a metric with one set of tags. The returned series count as sent, even
    /// if their delivery fails later.
    pub(crate) fn take_changes<'w>(
        &mut self,
        windows: impl Iterator<Item = &'w ChartWindow>,
    ) -> Vec<SeriesStats> {
        let mut merged = BTreeMap::<_, Values<Histogram>>::new();
        for (key, values) in windows.flat_map(|window| &window.metrics) {
            merged.entry(key).or_insert_with(|| Values::new(values.kind())).merge(values);
        }

        let mut changes = Vec::new();
        for (key, values) in merged {
            let mut statistics = compute_statistics(&values);
            let sent = self.0.insert(Arc::clone(key), statistics.clone()).unwrap_or_default();
            if statistics == sent {
                continue;
            }

            for statistic in &mut statistics {
                statistic.subtract_sent(&sent);
            }
            changes.push(SeriesStats {
                // A script's metric has this suffix if a built-in one has the same name.
                name: key.metric.strip_suffix("{}").unwrap_or(&key.metric).to_owned(),
                kind: values.kind(),
                unit: key.unit.as_str().to_owned(),
                tags: key.tags.iter().map(|(name, value)| (name.into(), value.into())).collect(),
                statistics,
                values: values.to_sparse(),
            });
        }
        changes
    }
}

/// Returns the statistics that outputs send for this kind of metric.
#[expect(clippy::cast_precision_loss, reason = "counts of a second")]
fn compute_statistics(values: &Values<Histogram>) -> Vec<Statistic> {
    let mut statistics = match values {
        Values::Counter(sum) => vec![Statistic::additive("sum", sum.get())],
        Values::Rate { hits, total } => vec![
            Statistic::additive("count", *total as f64),
            Statistic::additive("sum", *hits as f64),
        ],
        Values::Gauge(_) => Vec::new(),
        Values::Distribution(histogram) => vec![
            Statistic::additive("count", histogram.len() as f64),
            Statistic::additive("sum", histogram.sum().get()),
        ],
    };

    for &(name, aggregate) in non_additive_aggregates(values.kind()) {
        // None of these aggregates is per second, so the duration does not matter.
        if let Some(value) = values.aggregate(aggregate, Duration::ZERO) {
            statistics.push(Statistic { name, value, increase: None });
        }
    }
    statistics
}

const fn non_additive_aggregates(kind: MetricKind) -> &'static [(&'static str, Aggregate)] {
    use Aggregate::{Last, Max, Min, Percentile};

    match kind {
        MetricKind::Counter | MetricKind::Rate => &[],
        MetricKind::Gauge => &[("last", Last), ("min", Min), ("max", Max)],
        MetricKind::Distribution => &[
            ("min", Min),
            ("p50", Percentile(50.0)),
            ("p95", Percentile(95.0)),
            ("p99", Percentile(99.0)),
            ("max", Max),
        ],
    }
}
