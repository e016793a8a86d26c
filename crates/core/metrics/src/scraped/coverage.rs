//! Finds the part of a time in which a server's series was not measured.

use std::ops::Range;

use super::{Measure, ObservedServer, SeriesName, ServerSeries, TargetMetrics};

/// The last scrape of an exporter can be this long before the end of the load.
const END_SECONDS: f64 = 2.0;

/// The steps of a time in which something was not measured.
#[derive(Debug, Default)]
struct Gaps {
    /// A scrape has failed. In a long step, that can be a fraction.
    failed: f64,
    /// Nothing is known, not even a failure.
    absent: usize,
}

impl TargetMetrics {
    /// The fraction of a time for which the scrapes of a server are missing.
    pub(super) fn missing_scrapes(&self, server: &ObservedServer, slots: &Range<usize>) -> f64 {
        let mut gaps = Gaps::default();
        for slot in slots.clone() {
            match success_in(server, slot) {
                Some(success) => gaps.failed += 1.0 - success,
                // The targets of Prometheus come and go.
                None => gaps.absent += usize::from(server.source.is_none()),
            }
        }
        self.fraction_of(&gaps, slots)
    }

    /// The fraction of a time for which a series is missing although its server was scraped.
    pub(super) fn missing_values(
        &self,
        server: &ObservedServer,
        series: &ServerSeries,
        slots: &Range<usize>,
    ) -> f64 {
        let name = SeriesName::of(&series.name);
        let is_mean =
            matches!(series.measure(), Some(Measure::RequestTime | Measure::DependencyTime));
        if is_mean || name.function == "mean" {
            return 0.0; // A mean has no value while nothing happens.
        }

        let of_metric: Vec<&ServerSeries> = (server.series.iter())
            .filter(|other| SeriesName::of(&other.name).metric == name.metric)
            .collect();
        let first = series.known(0..usize::MAX).next().map_or(usize::MAX, |(slot, _)| slot);
        let is_accounted_for = |slot: usize| {
            let has_sibling = || of_metric.iter().any(|other| value_in(other, slot).is_some());
            if slot < first {
                // Counters and labels appear with their first event.
                name.function == "rate" || has_sibling()
            } else {
                // Containers come and go, and only the fullest ones have a measure.
                series.measure().is_some() && has_sibling()
            }
        };

        let mut gaps = Gaps::default();
        for slot in slots.clone() {
            let Some(success) = success_in(server, slot) else { continue };
            if value_in(series, slot).is_some() || is_accounted_for(slot) || success < 1.0 {
                gaps.failed += 1.0 - success;
            } else {
                gaps.absent += 1;
            }
        }
        self.fraction_of(&gaps, slots)
    }

    /// The fraction of a time in which none of these servers existed.
    pub(super) fn missing_servers(&self, servers: &[&ObservedServer], slots: &Range<usize>) -> f64 {
        let is_empty = |slot: &usize| servers.iter().all(|one| success_in(one, *slot).is_none());
        let absent = slots.clone().filter(is_empty).count();
        self.fraction_of(&Gaps { failed: 0.0, absent }, slots)
    }

    fn fraction_of(&self, gaps: &Gaps, slots: &Range<usize>) -> f64 {
        let absent = (self.seconds(gaps.absent) - END_SECONDS.max(self.seconds(1))).max(0.0);
        (absent + gaps.failed * self.seconds(1)) / self.seconds(slots.len().max(1))
    }

    /// The steps of a time whose values owe nothing to the time around it. Prometheus samples at its
    /// own pace, so its first and last rates also cover the idle time before and after the load.
    /// The result is `None` if the time need not contain two samples.
    pub(super) fn inner_slots(
        &self,
        server: &ObservedServer,
        slots: &Range<usize>,
    ) -> Option<Range<usize>> {
        let edge = self.slots(0..server.pace_ms.unwrap_or(0)).len();
        if slots.len() < 2 * edge {
            return None;
        }

        let edge = edge.min(slots.len().saturating_sub(1) / 2);
        Some(slots.start + edge..slots.end - edge)
    }
}

fn value_in(series: &ServerSeries, slot: usize) -> Option<f64> {
    *series.values.get(slot)?
}

/// The fraction of a server's scrapes that have succeeded in a step.
fn success_in(server: &ObservedServer, slot: usize) -> Option<f64> {
    value_in(server.measured(Measure::Up).next()?, slot)
}
