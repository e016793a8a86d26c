//! A result without its bulk, for when the whole one cannot be kept.

use hyperscale_metrics::RowBatch;

use crate::charts::Charts;
use crate::period::PeriodStats;
use crate::result::{JobResult, SeriesPoint};

impl JobResult {
    /// A copy that has the verdict, the totals, and the findings, and that names what it lacks.
    /// `cause` completes the sentence "The result has only the totals, because …".
    #[must_use]
    pub fn without_details(&self, cause: &str) -> Self {
        let mut summary = self.summary.clone();
        let mut lost = "the metrics over time, the examples of errors".to_owned();
        lost += if self.saved_rows.is_empty() { "" } else { ", the saved rows" };
        summary.script_warnings.push(format!(
            "The result has only the totals, because {cause}. It lacks {lost}, and any screenshots."
        ));

        // Programs add up the series, with or without the warm-up.
        let warmup_end_ms = self.warmup_end_ms();
        let periods = [(0, warmup_end_ms), (warmup_end_ms, u64::MAX)];
        let series = periods
            .into_iter()
            .filter_map(|(from, to)| one_point(&PeriodStats::in_range(&self.series, from, to)));

        let saved_values = self.saved_rows.iter().filter(|batch| batch.has_values());
        Self {
            format: self.format,
            written_by: self.written_by.clone(),
            summary,
            client: self.client.clone(),
            plan: self.plan.clone(),
            started: self.started,
            workflow_starts_ms: self.workflow_starts_ms.clone(),
            idle: self.idle.clone(),
            series: series.collect(),
            script_totals: self.script_totals.clone(),
            exchanges: Vec::new(),
            events: self.events.clone(),
            charts: Charts { datacenters: self.charts.datacenters.clone(), windows: Vec::new() },
            target_metrics: None,
            screenshots: Vec::new(),
            saved_rows: saved_values.map(RowBatch::without_rows).collect(),
            record: None,
            failing_trial: None,
        }
    }
}

fn one_point(period: &PeriodStats<'_>) -> Option<SeriesPoint> {
    let points = period.points.iter();
    Some(SeriesPoint {
        at_ms: period.start_ms(),
        length_ms: period.end_ms() - period.start_ms(),
        vus: points.clone().map(|point| point.vus).max()?,
        busiest_core: points.map(|point| point.busiest_core).max()?,
        stats: period.stats.to_sparse(),
        strain: Default::default(),
    })
}
