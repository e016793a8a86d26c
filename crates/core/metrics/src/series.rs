//! Metrics with tags, and their values.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Aggregate, Fixed, Histogram, Merge, MetricKind, SparseHistogram, Unit};

/// Maximum number of distinct series per metric. Further ones are merged into [`Tags::others`].
pub const SERIES_MAX: usize = 1_000;

/// The key-value pairs that distinguish the series of a metric, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(from = "Vec<(String, String)>")]
pub struct Tags(Vec<(String, String)>);

impl Tags {
    /// The tags of the overflow series.
    #[must_use]
    pub fn others() -> Self {
        Self(vec![("series".to_owned(), "others".to_owned())])
    }

    /// The value of a tag.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Sets a tag.
    pub fn set(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let name = name.into();
        let value = value.into();
        match self.0.binary_search_by(|(known, _)| known.cmp(&name)) {
            Ok(at) => self.0[at].1 = value,
            Err(at) => self.0.insert(at, (name, value)),
        }
    }

    /// Names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> + '_ {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<Vec<(String, String)>> for Tags {
    fn from(tags: Vec<(String, String)>) -> Self {
        tags.into_iter().collect()
    }
}

impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for Tags {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(tags: I) -> Self {
        let mut all = Self::default();
        tags.into_iter().for_each(|(name, value)| all.set(name, value));
        all
    }
}

/// A series: a metric with one set of tags.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SeriesKey {
    /// The metric's name.
    pub metric: String,
    /// The tags that identify the series.
    #[serde(default)]
    pub tags: Tags,
    /// The unit of the values.
    #[serde(default)]
    pub unit: Unit,
}

/// Values of a metric, in a form that merges in any order.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Values<H> {
    /// Their sum.
    Counter(Fixed),
    /// The last value, with minimum, mean, and maximum.
    Gauge(Gauge),
    /// The fraction of values that are true.
    Rate {
        /// True values.
        hits: u64,
        /// All values.
        total: u64,
    },
    /// Their distribution.
    Distribution(H),
}

/// The last value of a gauge, with statistics of all its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Gauge {
    /// Job time and value of the latest sample. Among samples with the same time, the largest
    /// value wins, so that the order of merging does not matter.
    last: (Duration, Fixed),
    min: Fixed,
    max: Fixed,
    sum: Fixed,
    count: u64,
}

impl Gauge {
    /// A gauge with one value, recorded at job time `at`.
    #[must_use]
    pub const fn of(at: Duration, value: Fixed) -> Self {
        Self { last: (at, value), min: value, max: value, sum: value, count: 1 }
    }

    /// A gauge of values whose order is unknown. Their mean serves as the last value.
    #[must_use]
    pub fn of_window(at: Duration, count: u64, sum: Fixed, min: Fixed, max: Fixed) -> Self {
        let mean = Fixed::from_billionths(sum.billionths() / i128::from(count.max(1)));
        Self { last: (at, mean), min, max, sum, count }
    }

    fn merge(&mut self, other: &Self) {
        if self.count == 0 {
            *self = *other;
        } else if other.count > 0 {
            self.last = self.last.max(other.last);
            self.min = self.min.min(other.min);
            self.max = self.max.max(other.max);
            self.sum += other.sum;
            self.count += other.count;
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "people look at a few digits")]
    fn aggregate(&self, aggregate: Aggregate) -> Option<f64> {
        let (_, last) = self.last;
        let value = match aggregate {
            Aggregate::Last => last.get(),
            Aggregate::Min => self.min.get(),
            Aggregate::Mean => self.sum.get() / self.count.max(1) as f64,
            Aggregate::Max => self.max.get(),
            Aggregate::Percentile(_)
            | Aggregate::Deviation
            | Aggregate::Growth
            | Aggregate::Count
            | Aggregate::Rate
            | Aggregate::Share => return None,
        };
        (self.count > 0).then_some(value)
    }
}

impl<H: Default> Values<H> {
    /// No values of that kind.
    #[must_use]
    pub fn new(kind: MetricKind) -> Self {
        match kind {
            MetricKind::Counter => Self::Counter(Fixed::default()),
            MetricKind::Gauge => Self::Gauge(Gauge::default()),
            MetricKind::Rate => Self::Rate { hits: 0, total: 0 },
            MetricKind::Distribution => Self::Distribution(H::default()),
        }
    }
}

impl<H> Values<H> {
    /// Their kind.
    #[must_use]
    pub const fn kind(&self) -> MetricKind {
        match self {
            Self::Counter(_) => MetricKind::Counter,
            Self::Gauge(_) => MetricKind::Gauge,
            Self::Rate { .. } => MetricKind::Rate,
            Self::Distribution(_) => MetricKind::Distribution,
        }
    }
}

impl<H: Merge> Values<H> {
    /// Counts one value, at a time of the job.
    #[inline(always)]
    pub fn record(&mut self, at: Duration, value: f64) {
        let value = Fixed::new(value);
        match self {
            Self::Counter(sum) => *sum += value,
            Self::Gauge(gauge) => gauge.merge(&Gauge::of(at, value)),
            Self::Rate { hits, total } => {
                *hits += u64::from(value != Fixed::default());
                *total += 1;
            }
            Self::Distribution(histogram) => histogram.record_value(value),
        }
    }

    /// Adds values of the same kind; ignores those of another kind.
    pub fn merge(&mut self, other: &Values<SparseHistogram>) {
        match (self, other) {
            (Self::Counter(sum), Values::Counter(other)) => *sum += *other,
            (Self::Gauge(gauge), Values::Gauge(other)) => gauge.merge(other),
            (Self::Rate { hits, total }, Values::Rate { hits: other_hits, total: other_total }) => {
                *hits += other_hits;
                *total += other_total;
            }
            (Self::Distribution(all), Values::Distribution(other)) => all.merge_sparse(other),
            (
                Self::Counter(_) | Self::Gauge(_) | Self::Rate { .. } | Self::Distribution(_),
                Values::Counter(_)
                | Values::Gauge(_)
                | Values::Rate { .. }
                | Values::Distribution(_),
            ) => {}
        }
    }
}

impl Values<Histogram> {
    /// Whether there are no values.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Counter(sum) => *sum == Fixed::default(),
            Self::Gauge(gauge) => gauge.count == 0,
            Self::Rate { total, .. } => *total == 0,
            Self::Distribution(histogram) => histogram.is_empty(),
        }
    }

    /// A copy with a sparse histogram, for sending.
    #[must_use]
    pub fn to_sparse(&self) -> Values<SparseHistogram> {
        match self {
            Self::Counter(sum) => Values::Counter(*sum),
            Self::Gauge(gauge) => Values::Gauge(*gauge),
            Self::Rate { hits, total } => Values::Rate { hits: *hits, total: *total },
            Self::Distribution(histogram) => Values::Distribution(histogram.to_sparse()),
        }
    }

    /// Returns the values and resets them.
    pub fn take_sparse(&mut self) -> Values<SparseHistogram> {
        if let Self::Distribution(histogram) = self {
            // The histogram is reset in place, so that its pages stay allocated.
            return Values::Distribution(histogram.take_sparse());
        }
        std::mem::replace(self, Self::new(self.kind())).to_sparse()
    }

    /// The sample size; `None` for counters and gauges, whose reliability does not depend on it.
    #[must_use]
    pub const fn samples(&self) -> Option<u64> {
        match self {
            Self::Counter(_) | Self::Gauge(_) => None,
            Self::Rate { total, .. } => Some(*total),
            Self::Distribution(histogram) => Some(histogram.len()),
        }
    }

    /// Like [`Self::aggregate`], but interpolates percentiles as k6 does.
    #[must_use]
    pub fn aggregate_as_k6(&self, aggregate: Aggregate, over: Duration) -> Option<f64> {
        match (aggregate, self) {
            (Aggregate::Percentile(percent), Self::Distribution(all)) => all.interpolated(percent),
            _ => self.aggregate(aggregate, over),
        }
    }

    /// An aggregate of the values, which were collected over some time. `None` if there are no
    /// values, or if this kind of metric does not have it.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "people look at a few digits")]
    pub fn aggregate(&self, aggregate: Aggregate, over: Duration) -> Option<f64> {
        let sum = match self {
            Self::Counter(sum) => sum.get(),
            Self::Rate { hits, .. } => *hits as f64,
            Self::Distribution(histogram) => histogram.len() as f64,
            Self::Gauge(gauge) => return gauge.aggregate(aggregate),
        };

        match (aggregate, self) {
            (Aggregate::Count, _) => Some(sum),
            (Aggregate::Rate, _) if sum == 0.0 => Some(0.0),
            // The rate over zero time is infinite, which JSON cannot represent.
            (Aggregate::Rate, _) => (!over.is_zero()).then(|| sum / over.as_secs_f64()),
            (Aggregate::Share, Self::Rate { total, .. }) if *total > 0 => Some(sum / *total as f64),
            (_, Self::Distribution(histogram)) => histogram.aggregate(aggregate),
            _ => None,
        }
    }
}

/// Series in ascending order of key and kind. The same key can occur once for each kind.
pub type AllSeries<H> = Vec<(Arc<SeriesKey>, Values<H>)>;

pub(crate) fn merge_series<H: Merge>(all: &mut AllSeries<H>, other: &AllSeries<SparseHistogram>) {
    for (key, values) in other {
        entry(all, key, values.kind()).merge(values);
    }
}

pub(crate) fn sparse_series(all: &AllSeries<Histogram>) -> AllSeries<SparseHistogram> {
    all.iter().map(|(key, values)| (Arc::clone(key), values.to_sparse())).collect()
}

/// Removes a subset of the values. Gauges are unchanged.
pub(crate) fn subtract_series(
    all: &mut AllSeries<SparseHistogram>,
    subset: &AllSeries<SparseHistogram>,
) {
    for (key, removed) in subset {
        let Ok(index) = search(all, key, removed.kind()) else { continue };
        let (_, values) = &mut all[index];

        match (values, removed) {
            (Values::Counter(sum), Values::Counter(removed)) => *sum -= *removed,
            (Values::Rate { hits, total }, Values::Rate { hits: removed_hits, total: removed }) => {
                *hits = hits.saturating_sub(*removed_hits);
                *total = total.saturating_sub(*removed);
            }
            (Values::Distribution(all), Values::Distribution(removed)) => all.subtract(removed),
            (_, Values::Counter(_) | Values::Gauge(_) | Values::Rate { .. })
            | (_, Values::Distribution(_)) => {}
        }
    }
}

/// Finds or inserts the values of a series. If the metric already has [`SERIES_MAX`] other series,
/// returns the values of its overflow series instead.
pub(crate) fn entry<'a, H: Default>(
    all: &'a mut AllSeries<H>,
    key: &Arc<SeriesKey>,
    kind: MetricKind,
) -> &'a mut Values<H> {
    let index = match search(all, key, kind) {
        Ok(index) => index,
        Err(index) if count_series_around(all, index, &key.metric) < SERIES_MAX => {
            all.insert(index, (Arc::clone(key), Values::new(kind)));
            index
        }
        Err(_) => {
            let overflow = SeriesKey { tags: Tags::others(), ..SeriesKey::clone(key) };
            search(all, &overflow, kind).unwrap_or_else(|index| {
                all.insert(index, (Arc::new(overflow), Values::new(kind)));
                index
            })
        }
    };

    let (_, values) = &mut all[index];
    values
}

/// Returns the index of a series, or as an error the index at which to insert it.
fn search<H>(all: &AllSeries<H>, key: &SeriesKey, kind: MetricKind) -> Result<usize, usize> {
    all.binary_search_by(|(known, values)| {
        // Equal keys take longest to compare, and are often the same allocation.
        if std::ptr::eq(Arc::as_ptr(known), key) {
            return values.kind().cmp(&kind);
        }
        (&**known, values.kind()).cmp(&(key, kind))
    })
}

/// Counts the series of a metric on both sides of `index`. Sorting keeps them adjacent.
fn count_series_around<H>(all: &AllSeries<H>, index: usize, metric: &str) -> usize {
    let before = all[..index].iter().rev().take_while(|(key, _)| key.metric == metric);
    let after = all[index..].iter().take_while(|(key, _)| key.metric == metric);
    before.count() + after.count()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn of(kind: MetricKind, values: &[f64]) -> Values<Histogram> {
        let mut all = Values::new(kind);
        values.iter().zip(1..).for_each(|(&value, at)| all.record(SECOND * at, value));
        all
    }

    #[test]
    fn aggregates_are_correct_for_fractions_and_negative_values() {
        let rows = [
            (MetricKind::Counter, Aggregate::Count, 0.0),
            (MetricKind::Counter, Aggregate::Rate, 0.0),
            (MetricKind::Gauge, Aggregate::Last, 0.3),
            (MetricKind::Gauge, Aggregate::Min, -0.5),
            (MetricKind::Gauge, Aggregate::Max, 0.3),
            (MetricKind::Rate, Aggregate::Share, 1.0),
            (MetricKind::Distribution, Aggregate::Min, -0.5),
            (MetricKind::Distribution, Aggregate::Max, 0.3),
            (MetricKind::Distribution, Aggregate::Percentile(50.0), 0.2),
        ];
        for (kind, aggregate, expected) in rows {
            let found = of(kind, &[0.2, -0.5, 0.3]).aggregate(aggregate, SECOND * 2).unwrap();
            assert!((found - expected).abs() < 1e-3, "{kind:?} {aggregate:?}: {found}");
        }
        let in_no_time =
            of(MetricKind::Counter, &[50.0]).aggregate(Aggregate::Rate, Duration::ZERO);
        assert_eq!(in_no_time, None);
        assert_eq!(of(MetricKind::Gauge, &[]).aggregate(Aggregate::Last, SECOND), None);
    }

    #[test]
    fn the_last_value_of_a_gauge_is_that_of_the_latest_time_in_any_order() {
        let (early, late) = (of(MetricKind::Gauge, &[7.0]), of(MetricKind::Gauge, &[9.0, 3.0]));
        for (mut one, other) in [(early.clone(), &late), (late.clone(), &early)] {
            one.merge(&other.to_sparse());
            assert_eq!(one.aggregate(Aggregate::Last, SECOND), Some(3.0));
        }
    }

    #[test]
    fn series_beyond_the_limit_are_counted_in_one() {
        let mut all: AllSeries<Histogram> = Vec::new();
        for number in 0..SERIES_MAX + 50 {
            let tags = [("user", number.to_string())].into_iter().collect();
            let key = SeriesKey { metric: "sold".to_owned(), tags, unit: Unit::NONE };
            entry(&mut all, &Arc::new(key), MetricKind::Counter).record(SECOND, 1.0);
        }

        assert_eq!(all.len(), SERIES_MAX + 1);
        assert!(all.is_sorted_by(|(a, _), (b, _)| a < b));
        let others = all.iter().find(|(key, _)| key.tags == Tags::others()).unwrap();
        assert_eq!(others.1.aggregate(Aggregate::Count, SECOND), Some(50.0));
    }
}
