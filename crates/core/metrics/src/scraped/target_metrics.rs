//! The metrics of the target's servers, as a result stores them.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{Measure, SeriesName, label_value};
use crate::{Aggregate, Unit, matches_any};

/// The target's own metrics, as stored in a result.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct TargetMetrics {
    /// The time from one value to the next. The first begins with the job.
    pub step_ms: u64,
    /// The mean of each published series in each step; `null` where it was not scraped. If several
    /// servers have a series, the label `instance` names the server.
    pub series: BTreeMap<String, Vec<Option<f64>>>,
    /// Each server, with its measures and its published series. Absent in earlier results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<ObservedServer>,
}

/// A host, a process, or a database whose metrics were read during the test.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ObservedServer {
    /// The name that the test gives it, or its address.
    pub name: String,
    /// What its metrics reveal it to be, such as `Node.js` or `host`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub software: Option<String>,
    /// The Prometheus through which it was read, unless it was scraped directly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The longest time that one successful scrape has covered.
    pub interval_ms: u64,
    /// The time between two samples of Prometheus. Absent for a server that was scraped directly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pace_ms: Option<u64>,
    /// Its measures, followed by the series that it has published.
    pub series: Vec<ServerSeries>,
}

/// One series of a server.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ServerSeries {
    /// Its name with its labels, such as `server_cpu` or `rate(sent_total{path="/"})`.
    pub name: String,
    /// Its name in plain words, if it is a measure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// Unit of its values; empty for plain numbers.
    pub unit: Unit,
    /// True if it is a measure, or if the test has asked for it.
    pub is_chosen: bool,
    /// The mean in each step; `null` where it was not scraped.
    pub values: Vec<Option<f64>>,
    /// The lowest and the highest value in each step, if a step has several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extremes: Vec<Option<[f64; 2]>>,
    /// The very last value, if a step has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<f64>,
}

impl TargetMetrics {
    /// The metrics of some servers.
    #[must_use]
    pub fn of(step_ms: u64, servers: Vec<ObservedServer>) -> Self {
        let mut owners = BTreeMap::<&str, Vec<_>>::new();
        for server in &servers {
            for series in server.series.iter().filter(|series| series.measure().is_none()) {
                owners.entry(&series.name).or_default().push((&server.name, &series.values));
            }
        }

        let mut series = BTreeMap::new();
        for (name, owners) in owners {
            for &(server, values) in &owners {
                let qualified = || SeriesName::of(name).with_label("instance", server);
                let name = if owners.len() == 1 { name.to_owned() } else { qualified() };
                series.insert(name, values.clone());
            }
        }
        Self { step_ms, series, servers }
    }

    /// The steps whose middle lies in a range of job time.
    #[must_use]
    pub fn slots(&self, time_ms: Range<u64>) -> Range<usize> {
        let step_ms = self.step_ms.max(1);
        let nearest = |ms: u64| {
            usize::try_from(ms.saturating_add(step_ms / 2) / step_ms).unwrap_or(usize::MAX)
        };
        nearest(time_ms.start)..nearest(time_ms.end.max(time_ms.start))
    }

    /// The duration of a number of steps.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "milliseconds stay below 2^53")]
    pub fn seconds(&self, slots: usize) -> f64 {
        slots as f64 * self.step_ms as f64 / 1e3
    }
}

impl ObservedServer {
    /// The software of a whole machine.
    pub const HOST: &str = "host";

    /// Whether it is a whole machine, as opposed to a process or a container.
    #[must_use]
    pub fn is_host(&self) -> bool {
        self.software.as_deref() == Some(Self::HOST)
    }

    /// Whether a threshold with these patterns applies to it. Where several targets of Prometheus
    /// share an address, they have names such as `node@web1`, and `web1` selects all of them.
    #[must_use]
    pub fn is_selected_by(&self, patterns: &[String]) -> bool {
        let address = self.name.rsplit_once('@').filter(|_| self.source.is_some());
        matches_any(patterns, &self.name)
            || address.is_some_and(|(_, address)| matches_any(patterns, address))
    }

    /// The series of a measure: one for the whole server, or one for each of its parts.
    pub fn measured(&self, measure: Measure) -> impl Iterator<Item = &ServerSeries> {
        self.series.iter().filter(move |series| series.measure() == Some(measure))
    }
}

impl ServerSeries {
    /// A series with one value for each step.
    #[must_use]
    pub fn new(name: &str, is_chosen: bool, values: Vec<Option<f64>>) -> Self {
        let parsed = SeriesName::of(name);
        let measure = Measure::named(parsed.metric).filter(|_| is_chosen);
        let title = measure.map(|measure| match label_value(parsed.labels, Measure::PART_LABEL) {
            Some(part) => format!("{} ({part})", measure.title()),
            None => measure.title().to_owned(),
        });

        let unit = measure.map_or_else(|| conventional_unit(parsed), Measure::unit);
        let name = name.to_owned();
        Self { name, title, unit, is_chosen, values, extremes: Vec::new(), last: None }
    }

    /// The measure, unless the server has published this series itself.
    #[must_use]
    pub fn measure(&self) -> Option<Measure> {
        self.title.as_ref().and_then(|_| Measure::named(SeriesName::of(&self.name).metric))
    }

    /// The disk, pool, or container that a measure describes, unless that is the whole server.
    #[must_use]
    pub fn part(&self) -> Option<&str> {
        label_value(SeriesName::of(&self.name).labels, Measure::PART_LABEL)
    }

    /// The known values in some steps, each with the index of its step.
    pub fn known(&self, slots: Range<usize>) -> impl DoubleEndedIterator<Item = (usize, f64)> {
        let slots = slots.start..slots.end.min(self.values.len());
        slots.filter_map(|slot| Some((slot, self.values[slot]?)))
    }

    /// A statistic of some steps; `None` without values, or if series do not have the statistic.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "there are few steps")]
    pub fn aggregate(&self, aggregate: Aggregate, slots: Range<usize>) -> Option<f64> {
        let known: Vec<(usize, f64)> = self.known(slots).collect();
        let &(last_slot, last_mean) = known.last()?;
        let extremes = known.iter().map(|&(slot, mean)| {
            self.extremes.get(slot).copied().flatten().unwrap_or([mean, mean])
        });

        match aggregate {
            Aggregate::Min => extremes.map(|[min, _]| min).reduce(f64::min),
            Aggregate::Max => extremes.map(|[_, max]| max).reduce(f64::max),
            Aggregate::Mean => {
                Some(known.iter().map(|(_, value)| value).sum::<f64>() / known.len() as f64)
            }
            Aggregate::Last => {
                Some(self.last.filter(|_| last_slot + 1 == self.values.len()).unwrap_or(last_mean))
            }
            Aggregate::Growth => growth(&known),
            Aggregate::Percentile(_)
            | Aggregate::Deviation
            | Aggregate::Count
            | Aggregate::Rate
            | Aggregate::Share => None,
        }
    }
}

/// By Prometheus's convention, the name of a metric ends in its unit.
fn conventional_unit(SeriesName { function, metric, .. }: SeriesName<'_>) -> Unit {
    let is_rate = function == "rate";
    if metric.contains("_bytes") && !metric.ends_with("_count") {
        if is_rate { Unit::BYTES.per_second() } else { Unit::BYTES }
    } else if metric.ends_with("_seconds") && !is_rate {
        Unit::SECONDS
    } else {
        Unit::NONE
    }
}

/// The rise of a line through the medians of the first and the last third. A peak or a garbage
/// collection at either end does not move that line. It is at most the range of the values, which a
/// line through both sides of a single jump would exceed.
#[expect(clippy::cast_precision_loss, reason = "there are few steps")]
fn growth(known: &[(usize, f64)]) -> Option<f64> {
    let third = known.len().div_ceil(3);
    let center = |part: &[(usize, f64)]| {
        let mut values: Vec<f64> = part.iter().map(|&(_, value)| value).collect();
        values.sort_by(f64::total_cmp);
        let [low, high] = [(third - 1) / 2, third / 2];
        ((part[low].0 + part[high].0) as f64 / 2.0, f64::midpoint(values[low], values[high]))
    };

    let span = known.last()?.0 - known.first()?.0;
    let (first_slot, first_value) = center(&known[..third]);
    let (last_slot, last_value) = center(&known[known.len() - third..]);
    let rise = (last_value - first_value) / (last_slot - first_slot) * span as f64;

    let values = || known.iter().map(|&(_, value)| value);
    let range = values().reduce(f64::max)? - values().reduce(f64::min)?;
    (span > 0).then(|| rise.abs().min(range).copysign(rise))
}
