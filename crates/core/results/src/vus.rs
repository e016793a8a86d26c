//! The statistics of the number of VUs.

use std::collections::BTreeMap;

use hyperscale_metrics::{BuiltIn, Definition};

use crate::number::nine_digits;
use crate::result::JobResult;
use crate::totals::MetricSummary;

impl JobResult {
    /// Fills in the summary's `vus` metric, which can only be derived from the time series.
    #[expect(clippy::cast_precision_loss, reason = "milliseconds stay below 2^53")]
    pub fn count_vus(&mut self) {
        let Some(last) = self.series.last() else { return };

        let vus = || self.series.iter().map(|point| f64::from(point.vus));
        let lengths = || self.series.iter().map(|point| point.length_ms as f64);
        // Points differ in length, so the mean is weighted by time.
        let area: f64 = vus().zip(lengths()).map(|(vus, length)| vus * length).sum();
        let values = [
            ("last", f64::from(last.vus)),
            ("min", vus().fold(f64::INFINITY, f64::min)),
            ("avg", nine_digits(area / lengths().sum::<f64>().max(1.0))),
            ("max", vus().fold(0.0, f64::max)),
        ];

        let Definition { name, kind, .. } = BuiltIn::Vus.definition();
        let metric = MetricSummary {
            name: name.to_owned(),
            kind,
            unit: BuiltIn::Vus.unit(),
            tags: BTreeMap::new(),
            values: values.map(|(name, value)| (name.to_owned(), value)).into(),
        };
        // The summary was built without the number of VUs, so an existing entry is a placeholder.
        match self.summary.metrics.iter_mut().find(|known| known.name == name) {
            Some(known) => *known = metric,
            None => self.summary.metrics.push(metric),
        }
    }
}
