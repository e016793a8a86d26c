//! Tests of the queue of series values.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::Unit;

const KINDS: [MetricKind; 4] =
    [MetricKind::Counter, MetricKind::Gauge, MetricKind::Rate, MetricKind::Distribution];

proptest! {
    #[test]
    fn each_window_has_its_values_as_if_they_were_counted_at_once(
        windows in vec(vec((0..KINDS.len(), 0..9u64, -3..99i32), 0..3 * QUEUED_VALUES_MAX), 2),
    ) {
        let metric = "sold".to_owned();
        let key = Arc::new(SeriesKey { metric, tags: Tags::default(), unit: Unit::NONE });
        let mut recorder = Recorder::new(0, 0);
        let series = KINDS.map(|kind| recorder.series(SeriesKey::clone(&key), kind));

        for values in windows {
            let mut expected: AllSeries<SparseHistogram> = Vec::new();
            for (kind, seconds, value) in values {
                let at = Duration::from_secs(seconds);
                recorder.record(series[kind], at, f64::from(value));
                series_entry(&mut expected, &key, KINDS[kind]).record(at, f64::from(value));
            }

            prop_assert_eq!(recorder.take().series, expected);
        }
    }
}
