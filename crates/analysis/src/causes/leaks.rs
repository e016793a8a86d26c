//! Finds memory that keeps growing under a steady load.
//!
//! A healthy process grows too, but it levels off, or a garbage collection takes the growth back. So
//! the *lowest* value must rise by a similar amount from each quarter of the time to the next.

use std::ops::Range;

use hyperscale_metrics::{Aggregate, Measure, ObservedServer, ServerSeries, Unit};
use hyperscale_results::{amount, length};

use super::{Cause, CauseKind, Evidence, place_in_words};
use crate::soak::steady_time;

const PARTS: usize = 4;
const VALUES_MIN: usize = 3 * PARTS;
/// Each rise is at least this fraction of the mean rise.
const EVENNESS_MIN: f64 = 0.5;
/// The growth is at least this fraction of the initial memory.
const FRACTION_MIN: f64 = 0.1;
/// Runtimes enlarge their heaps for a while, so a short time needs more growth than a long one.
const SHORT_MS: u64 = 120_000;
const SHORT_BYTES_MIN: f64 = 50e6;
const LONG_BYTES_MIN: f64 = 20e6;
const LEAKS_MAX: usize = 2;

impl Evidence<'_> {
    /// The servers whose memory has grown the most. A host is named only if no process is.
    pub(super) fn leaks(&self, load_ms: &Range<u64>) -> Vec<Cause> {
        let Some(steady_ms) = steady_time(&self.result.summary, load_ms) else { return Vec::new() };

        let mut leaks = Vec::new();
        for server in &self.metrics.servers {
            // A JVM takes more memory until its young generation is full for the first time.
            let has_old_heap = server.measured(Measure::OldHeap).next().is_some();
            let measure = if has_old_heap { Measure::OldHeap } else { Measure::Memory };
            leaks.extend(
                server.measured(measure).filter_map(|series| self.leak(server, series, &steady_ms)),
            );
        }

        if leaks.iter().any(|leak| !leak.is_host) {
            leaks.retain(|leak| !leak.is_host);
        }
        leaks.sort_by(|a, b| b.bytes.total_cmp(&a.bytes));
        leaks.into_iter().take(LEAKS_MAX).map(|leak| leak.cause).collect()
    }

    fn leak(
        &self,
        server: &ObservedServer,
        series: &ServerSeries,
        time_ms: &Range<u64>,
    ) -> Option<Leak> {
        let slots = self.metrics.slots(time_ms.clone());
        let values: Vec<f64> = series.known(slots.clone()).map(|(_, value)| value).collect();
        if values.len() < VALUES_MIN {
            return None;
        }

        let floors: [f64; PARTS] = std::array::from_fn(|part| {
            let own = &values[values.len() * part / PARTS..values.len() * (part + 1) / PARTS];
            own.iter().copied().fold(f64::INFINITY, f64::min)
        });
        let mean_rise = (floors[PARTS - 1] - floors[0]) / (PARTS - 1) as f64;
        let is_even = floors.windows(2).all(|pair| pair[1] - pair[0] >= EVENNESS_MIN * mean_rise);

        let length_ms = time_ms.end - time_ms.start;
        let bytes = series.aggregate(Aggregate::Growth, slots)?;
        let bytes_min = if length_ms < SHORT_MS { SHORT_BYTES_MIN } else { LONG_BYTES_MIN };
        if !is_even || mean_rise <= 0.0 || bytes < bytes_min.max(FRACTION_MIN * floors[0]) {
            return None;
        }

        let memory =
            if series.measure() == Some(Measure::OldHeap) { "long-lived heap" } else { "memory" };
        let text = format!(
            "The {memory} of {} kept growing under a steady load: by {} in {}, to {}.",
            place_in_words(server, series),
            amount(bytes, &Unit::BYTES),
            length(length_ms),
            amount(values[values.len() - 1], &Unit::BYTES)
        );
        let cause = Cause::new(CauseKind::Leak, server, &series.name, text);
        Some(Leak { cause, bytes, is_host: server.is_host() })
    }
}

struct Leak {
    cause: Cause,
    bytes: f64,
    is_host: bool,
}
