//! The conclusions that are drawn from a finished result.

use std::collections::BTreeMap;

use hyperscale_metrics::{
    BuiltIn, Definition, Measure, Scraped, SlowRequest, SparseHistogram, Stats,
};

use crate::breakdown::SlowView;
use crate::capacity::conclude_trial;
use crate::charts::{ChartWindow, metrics_over_time};
use crate::compare::compare_builds;
use crate::findings::Findings;
use crate::load_limit::Ramp;
use crate::number::nine_digits;
use crate::period::PeriodStats;
use crate::result::{JobResult, SeriesPoint};
use crate::servers::ServerSummary;
use crate::summary::AfterWarmup;
use crate::totals::MetricSummary;

impl JobResult {
    /// The chart windows, with the metrics that outputs need, which are stored only in `series`.
    pub fn windows_with_metrics(&self) -> impl Iterator<Item = ChartWindow> + '_ {
        self.charts.windows.iter().map(|window| {
            let found = self.series.binary_search_by_key(&window.at_ms, |point| point.at_ms);
            let metrics = found.map(|at| metrics_over_time(&self.plan, &self.series[at].stats));
            ChartWindow { metrics: metrics.unwrap_or_default(), ..window.clone() }
        })
    }

    /// Adds the latency analysis and the findings about the target's limit. `by_due` is the job's
    /// series with each request counted at the time at which it was due.
    pub fn add_analysis(
        &mut self,
        by_due: &[SeriesPoint],
        slowest: &[SlowRequest],
        scraped: &Scraped,
    ) {
        self.add_slowest_requests(slowest);
        self.add_target_metrics(scraped);
        self.summary.after_warmup = AfterWarmup::of(self, by_due);

        // The order matters: findings depend on the ramp, and a trial can replace the findings.
        let after_warmup = PeriodStats::between(by_due, self.warmup_end_ms(), u64::MAX);
        self.summary.servers = ServerSummary::all(self, after_warmup, scraped);
        self.summary.ramp = Ramp::of(self, after_warmup);
        let Findings { all, key, causes } = Findings::of(self, after_warmup, scraped);
        (self.summary.findings, self.summary.key_findings) = (all, key);
        self.summary.causes = causes;
        conclude_trial(self);
        compare_builds(self, by_due);
        self.summary.withhold_pass(self.plan.policies.own_verdict);
    }

    /// Replaces the metrics after the warm-up, if `by_due` has only coarse histograms for them.
    pub fn refine_after_warmup(&mut self, by_due: &[SeriesPoint], exact: &Stats<SparseHistogram>) {
        let Some(during_ms) = self.summary.after_warmup.as_ref().map(|after| after.during_ms)
        else {
            return;
        };

        let mut after = PeriodStats::in_range(by_due, self.warmup_end_ms(), u64::MAX);
        after.stats = Stats::default();
        after.stats.merge(exact);
        self.summary.after_warmup = AfterWarmup::of_period(self, during_ms, &after);
    }

    fn add_slowest_requests(&mut self, slowest: &[SlowRequest]) {
        for slow in slowest {
            let name = self.plan.names().step_or_part(slow.step, slow.part.as_deref());
            if let Some(step) = self.summary.steps.iter_mut().find(|step| step.name == name) {
                step.slowest.push(SlowView::of(&self.plan, slow));
            }
        }
    }

    fn add_target_metrics(&mut self, scraped: &Scraped) {
        self.target_metrics = scraped.values();
        self.summary.scrape_problems = scraped.problems().cloned().collect();

        let servers = self.target_metrics.iter().flat_map(|metrics| &metrics.servers);
        let mut all = servers.flat_map(|server| &server.series);
        let has_nothing = all.all(|series| series.measure() == Some(Measure::Up))
            && self.summary.scrape_problems.is_empty();
        if has_nothing && !self.plan.run.observe.scrape.is_empty() {
            let problem =
                "the scrapes found no metric that changed; name those to keep with `metrics`";
            self.summary.scrape_problems.push(problem.to_owned());
        }
    }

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
