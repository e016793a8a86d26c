//! The metrics of protocols, and the results that become known after their calls have ended.

use hyperscale_metrics::{SeriesIndex, SeriesKey, Tags};
use hyperscale_net::clock;
use hyperscale_plan::StepIndex;
use hyperscale_protocol::contract::LateResult;
use hyperscale_protocol::spec::MetricSpec;

use crate::run::Run;

impl Run {
    /// The series of a metric that a protocol records for a step.
    pub fn protocol_series(&self, step: StepIndex, metric: &MetricSpec) -> SeriesIndex {
        let mut tags = Tags::default();
        if !metric.is_balance {
            let planned_step = self.plan().steps.get(step.get());
            tags = planned_step.map(|step| step.tags.clone()).unwrap_or_default();
            tags.set("workflow", &self.workflow().name);
            tags.set("step", planned_step.map_or("", |step| &step.name));
        }
        let key = SeriesKey { metric: metric.name.to_owned(), tags, unit: metric.unit.clone() };
        self.recorder.borrow_mut().series(key, metric.kind)
    }

    /// Whether a threshold needs to know about messages that never arrive.
    pub(crate) fn has_delivery_threshold(&self) -> bool {
        let thresholds = &self.plan().thresholds;
        let metrics = self.registry().specs().flat_map(|spec| spec.metrics);
        metrics
            .filter(|metric| metric.depends_on_delivery)
            .any(|metric| thresholds.iter().any(|threshold| threshold.metric == metric.name))
    }

    /// Counts the failures and metric values that protocols have learned of after a call had ended.
    pub(crate) fn count_late_results(&self) {
        let mut series_cache = std::collections::BTreeMap::new();
        for LateResult { step, failure, values } in self.protocols.late().take() {
            if let Some(failure) = failure {
                let error = format!("refused after the step had ended: {}", failure.message);
                self.count_untimed(step, None, failure.outcome, &error, clock::now());
            }

            for (metric, value) in values {
                let series = series_cache.entry((step, metric.name)).or_insert_with(|| {
                    // Scripts have their own metrics.
                    let is_recorded =
                        self.plan().metrics.iter().any(|declared| declared.name == metric.name);
                    is_recorded.then(|| self.protocol_series(step, metric))
                });
                if let Some(series) = series {
                    self.record_now(*series, value);
                }
            }
        }
    }
}
