//! Everything that a report shows.

use hyperscale_metrics::{
    AllSeries, Exchange, Point, RowBatch, Screenshot, SparseHistogram, Stats, Strain,
    TargetMetrics, TimeSeries,
};
use hyperscale_model::{ClientId, EventRecord, Format, WallTime};
use hyperscale_plan::Plan;
use serde::{Deserialize, Serialize};

use crate::charts::{ChartWindow, Charts, metrics_over_time};
use crate::idle::IdleView;
use crate::number::millis;
use crate::summary::Summary;

/// The format of [`JobResult`]. `hyperscale-migrate` reads earlier ones.
pub const RESULT_FORMAT: Format = Format { name: "the result", version: 2 };

/// Results of commit `1349494` do not state their format.
const fn unstated_format() -> u32 {
    2
}

/// A finished job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct JobResult {
    /// Version of the result format.
    #[serde(default = "unstated_format")]
    pub format: u32,
    /// The release that ran the job, if it is known.
    #[serde(default)]
    pub written_by: Option<String>,
    /// Metrics of the whole job.
    pub summary: Summary,
    /// Client that submitted the job.
    #[serde(default)]
    pub client: Option<ClientId>,
    /// The plan that the job ran.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Object"))]
    pub plan: Plan,
    /// Start of the job, in milliseconds since 1970-01-01 UTC.
    pub started: Option<WallTime>,
    /// The job time at which each of the plan's workflows first started.
    #[serde(default)]
    pub workflow_starts_ms: Vec<Option<u64>>,
    /// Times in which the job waited, ran its setup, or was paused.
    #[serde(default)]
    pub idle: Vec<IdleView>,
    /// Metrics over time; each request counts at its end.
    pub series: Vec<SeriesPoint>,
    /// The exact sum of a script's own metrics. It is present only if the test was so large that
    /// `series` has coarse histograms.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Array"))]
    pub script_totals: AllSeries<SparseHistogram>,
    /// A sample of failed requests with their responses.
    pub exchanges: Vec<Exchange>,
    /// Events, in order.
    pub events: Vec<EventRecord>,
    /// Metrics over time by datacenter, for charts.
    #[serde(default)]
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Object"))]
    pub charts: Charts,
    /// The target's own metrics, if the test has scraped any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_metrics: Option<TargetMetrics>,
    /// Images that a script has saved with `screenshot({ path })` on a cluster. Each has a `path`,
    /// and its `content` in Base64.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Object>"))]
    pub screenshots: Vec<Screenshot>,
    /// The rows of `save` steps and the logged failed requests. Each entry has a `destination`, and
    /// its rows as JSON in `lines`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Object>"))]
    pub saved_rows: Vec<RowBatch>,
    /// The file of the run's record in Base64, from which the run can be judged again. Results before
    /// 0.4.0 have none, and neither have the largest runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<String>,
    /// For a search for capacity, the trial at the lowest rate that failed. Only the client that ran
    /// the search has it; a gate has it as a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schemars(skip))]
    pub failing_trial: Option<Box<JobResult>>,
}

impl JobResult {
    /// A result that has only its metrics, and nothing else that a job records.
    pub fn of_series(summary: Summary, plan: &Plan, series: Vec<SeriesPoint>) -> Self {
        Self {
            format: RESULT_FORMAT.version,
            written_by: None,
            summary,
            client: None,
            plan: plan.clone(),
            started: None,
            workflow_starts_ms: Vec::new(),
            idle: Vec::new(),
            series,
            script_totals: Vec::new(),
            exchanges: Vec::new(),
            events: Vec::new(),
            charts: Charts::default(),
            target_metrics: None,
            screenshots: Vec::new(),
            saved_rows: Vec::new(),
            record: None,
            failing_trial: None,
        }
    }

    /// The chart windows, with the metrics that outputs need, which are stored only in `series`.
    pub fn windows_with_metrics(&self) -> impl Iterator<Item = ChartWindow> + '_ {
        self.charts.windows.iter().map(|window| {
            let found = self.series.binary_search_by_key(&window.at_ms, |point| point.at_ms);
            let metrics = found.map(|at| metrics_over_time(&self.plan, &self.series[at].stats));
            ChartWindow { metrics: metrics.unwrap_or_default(), ..window.clone() }
        })
    }

    /// The job time at which the job began to stop, or `u64::MAX` if it has no such event.
    pub fn stop_ms(&self) -> u64 {
        let stop = self.events.iter().find(|event| event.kind == "stopping");
        stop.map_or(u64::MAX, |event| event.at_ms)
    }

    /// The job time at which the warm-up ended, or 0 if the summary has none.
    pub fn warmup_end_ms(&self) -> u64 {
        let Some(after_warmup) = &self.summary.after_warmup else { return 0 };
        let (_, end_ms) = after_warmup.during_ms;
        end_ms
    }
}

/// Metrics of a time range.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct SeriesPoint {
    /// Start, in milliseconds since the start of the job.
    pub at_ms: u64,
    /// Length in milliseconds.
    pub length_ms: u64,
    /// Active VUs.
    pub vus: u32,
    /// Utilization of the busiest core, in thousandths.
    pub busiest_core: u16,
    /// Counts and sparse histograms by step.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Object"))]
    #[serde(rename = "figures")]
    pub stats: Stats<SparseHistogram>,
    /// The causes of delay on the most strained core.
    #[serde(default)]
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Object"))]
    pub strain: Strain,
}

impl SeriesPoint {
    /// Converts a time series to points in time order; `stats_of` selects the metrics of each point.
    #[must_use]
    pub fn all(
        series: &TimeSeries,
        stats_of: impl Fn(&Point) -> Stats<SparseHistogram>,
    ) -> Vec<Self> {
        series
            .iter()
            .map(|(at, length, point)| Self {
                at_ms: millis(at),
                length_ms: millis(length),
                vus: point.vus,
                busiest_core: point.busiest_core,
                stats: stats_of(point),
                strain: point.strain,
            })
            .collect()
    }

    /// A copy without metrics.
    pub fn without_stats(&self) -> Self {
        Self { stats: Stats::default(), ..*self }
    }

    /// The job time of its middle.
    pub const fn middle_ms(&self) -> u64 {
        self.at_ms + self.length_ms / 2
    }

    /// The job time of its end.
    pub const fn end_ms(&self) -> u64 {
        self.at_ms + self.length_ms
    }
}
