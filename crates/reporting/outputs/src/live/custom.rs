//! Custom metrics, and those of protocols and scripts, as a few numbers for each series and second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::{Aggregate, Fixed, Histogram, MetricKind, SeriesKey, Values};
use hyperscale_results::ChartWindow;

/// The names of all [`Statistic`]s. None contains `_`, so a name with one of them at its end is
/// unambiguous.
pub(crate) const STATISTICS: [&str; 8] =
    ["count", "sum", "last", "min", "p50", "p95", "p99", "max"];

/// A series in one second, over all datacenters.
#[derive(Debug)]
pub(crate) struct SeriesStats {
    pub(crate) name: String,
    pub(crate) kind: MetricKind,
    pub(crate) unit: String,
    pub(crate) tags: Tags,
    pub(crate) statistics: Vec<Statistic>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Statistic {
    pub(crate) name: &'static str,
    /// Of the whole second.
    pub(crate) value: f64,
    /// For additive statistics, the increase since this second was last sent.
    pub(crate) more: Option<f64>,
}

/// The statistics of each series that have been sent for one second.
#[derive(Debug, Default)]
pub(crate) struct SentSeries(BTreeMap<Arc<SeriesKey>, Vec<Statistic>>);

impl SentSeries {
    /// The series that have changed since the last call.
    pub(crate) fn changes<'w>(
        &mut self,
        windows: impl Iterator<Item = &'w ChartWindow>,
    ) -> Vec<SeriesStats> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (key, values) in windows.flat_map(|window| &window.metrics) {
            all.entry(key).or_default().push(values);
        }
        let changes = all.into_iter().filter_map(|(key, parts)| {
            let mut values = Values::<Histogram>::new(parts.first()?.kind());
            parts.into_iter().for_each(|part| values.merge(part));
            let whole = statistics(&values);
            let before = self.0.insert(Arc::clone(key), whole.clone()).unwrap_or_default();
            let since = |now: &Statistic| {
                let sent = before.iter().find(|sent| sent.name == now.name);
                let sent = Fixed::new(sent.map_or(0.0, |sent| sent.value)).billionths();
                let more = |all| Fixed::from_billionths(Fixed::new(all).billionths() - sent).get();
                Statistic { more: now.more.map(more), ..*now }
            };
            (whole != before).then(|| SeriesStats {
                // A script's metric has this suffix if a built-in one has the same name.
                name: key.metric.strip_suffix("{}").unwrap_or(&key.metric).to_owned(),
                kind: values.kind(),
                unit: key.unit.as_str().to_owned(),
                tags: key.tags.iter().map(|(name, value)| (name.into(), value.into())).collect(),
                statistics: whole.iter().map(since).collect(),
            })
        });
        changes.collect()
    }
}

#[expect(clippy::cast_precision_loss, reason = "counts of a second")]
fn statistics(values: &Values<Histogram>) -> Vec<Statistic> {
    use Aggregate::{Last, Max, Min, Percentile};
    let total = |name, value| Statistic { name, value, more: Some(value) };
    let (mut all, levels): (Vec<Statistic>, &[(&str, Aggregate)]) = match values {
        Values::Counter(sum) => (vec![total("sum", sum.get())], &[]),
        Values::Rate { hits, total: count } => {
            (vec![total("count", *count as f64), total("sum", *hits as f64)], &[])
        }
        Values::Gauge(_) => (Vec::new(), &[("last", Last), ("min", Min), ("max", Max)]),
        Values::Distribution(all) => (
            vec![total("count", all.len() as f64), total("sum", all.sum().get())],
            &[
                ("min", Min),
                ("p50", Percentile(50.0)),
                ("p95", Percentile(95.0)),
                ("p99", Percentile(99.0)),
                ("max", Max),
            ],
        ),
    };
    all.extend(levels.iter().filter_map(|&(name, aggregate)| {
        Some(Statistic { name, value: values.aggregate(aggregate, Duration::ZERO)?, more: None })
    }));
    all
}

/// Tags or labels: values by name.
pub(crate) type Tags = BTreeMap<String, String>;
