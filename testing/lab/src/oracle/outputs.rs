//! The documented fields of the outputs that the oracle reads.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::Error as _;
use serde_json::Value;

use crate::case::{Case, Threshold};
use crate::languages::threshold_name;
use crate::log::Log;
use crate::observation::{Observation, Outputs};

/// Everything that a rule may look at.
pub(super) struct Evidence<'a> {
    pub(super) case: &'a Case,
    pub(super) log: &'a Log,
    pub(super) outputs: &'a Outputs,
    pub(super) summary: Summary,
    pub(super) series: Vec<SeriesRow>,
}

impl<'a> Evidence<'a> {
    pub(super) fn read(case: &'a Case, observation: &'a Observation) -> serde_json::Result<Self> {
        let Observation { log, outputs } = observation;
        let summary = Summary::deserialize(&outputs.summary)?;
        Ok(Self { case, log, outputs, summary, series: read_series(&outputs.csv)? })
    }

    /// Converts a job time in milliseconds to the clock of the log.
    pub(super) fn log_time(&self, job_ms: f64) -> f64 {
        let job_start_ms = self.series.first().map_or(f64::NAN, |row| row.time_unix_ms - row.at_ms);
        (job_start_ms + job_ms) / 1_000.0 - self.log.unix_origin
    }

    /// Each threshold of the test, with its result if the summary has one.
    pub(super) fn thresholds(
        &self,
    ) -> impl Iterator<Item = (&Threshold, Option<&ThresholdResult>)> {
        let mut results: Vec<&ThresholdResult> = self.summary.thresholds.iter().collect();
        self.case.test.thresholds.iter().map(move |threshold| {
            let name = threshold_name(threshold, self.case.language);
            let position = results.iter().position(|result| result.expression == name);
            (threshold, position.map(|position| results.remove(position)))
        })
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct Summary {
    pub(super) status: String,
    pub(super) cause: Option<String>,
    pub(super) verdict: Verdict,
    /// Only messages about violations quote it.
    pub(super) inconclusive: Option<String>,
    pub(super) account: Vec<Account>,
    pub(super) gaps: Vec<Gap>,
    pub(super) duration_ms: f64,
    pub(super) load_started_ms: f64,
    pub(super) paused_ms: f64,
    pub(super) metrics: Vec<MetricRow>,
    pub(super) thresholds: Vec<ThresholdResult>,
    #[serde(flatten)]
    pub(super) tables: Tables,
    pub(super) after_warmup: Option<Tables>,
    #[serde(default)]
    pub(super) stages: Vec<StageRow>,
    pub(super) ramp: Option<Ramp>,
    pub(super) spike: Option<Spike>,
    pub(super) soak: Option<Soak>,
    #[serde(default)]
    pub(super) claims: Vec<Claim>,
    pub(super) comparison: Option<Comparison>,
}

impl Summary {
    pub(super) fn has_passed(&self) -> bool {
        matches!(self.verdict, Verdict::Passed | Verdict::NotJudged)
    }

    pub(super) fn account_of(&self, workflow: &str) -> Option<&Account> {
        self.account.iter().find(|account| account.workflow == workflow)
    }

    pub(super) fn describe_verdict(&self) -> String {
        let failed = self.thresholds.iter().filter(|result| !result.passed);
        let failed: Vec<&str> = failed.map(|result| result.expression.as_str()).collect();
        format!(
            "the verdict is {:?}: {failed:?} {}",
            self.verdict,
            self.inconclusive.as_deref().unwrap_or("")
        )
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Passed,
    Broken,
    Inconclusive,
    /// The test has no thresholds.
    NotJudged,
}

/// What a summary has both for the whole test, and for the time after its warm-up.
#[derive(Debug, Deserialize)]
pub(super) struct Tables {
    pub(super) totals: Totals,
    pub(super) steps: Vec<StepRow>,
    #[serde(default)]
    pub(super) errors: Vec<ErrorRow>,
    #[serde(default)]
    pub(super) workers: Vec<WorkerRow>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Totals {
    pub(super) requests: u64,
    pub(super) failed: u64,
    pub(super) retries: u64,
    pub(super) iterations_cut: f64,
    pub(super) outcomes: BTreeMap<String, u64>,
    pub(super) statuses: BTreeMap<String, u64>,
}

#[derive(Debug, Deserialize)]
pub(super) struct StepRow {
    pub(super) name: String,
    pub(super) totals: Totals,
    pub(super) latency_us: Latency,
    pub(super) service_time_us: Latency,
}

#[derive(Debug, Deserialize)]
pub(super) struct Latency {
    pub(super) count: u64,
    pub(super) p50: f64,
    pub(super) p95: f64,
    pub(super) p99: f64,
}

impl Latency {
    /// Each percent with its percentile in seconds.
    pub(super) fn percentiles(&self) -> [(f64, f64); 3] {
        [(50.0, self.p50 / 1e6), (95.0, self.p95 / 1e6), (99.0, self.p99 / 1e6)]
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct ErrorRow {
    pub(super) step: String,
    pub(super) outcome: String,
    pub(super) cause: String,
    pub(super) status: Option<u16>,
    pub(super) count: u64,
    pub(super) fraction: f64,
    pub(super) first_ms: Option<f64>,
    pub(super) last_ms: Option<f64>,
    pub(super) first_example: String,
    pub(super) recent_example: String,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(super) struct WorkerRow {
    pub(super) name: String,
    pub(super) workers: u64,
    pub(super) requests: u64,
    pub(super) failed: u64,
    pub(super) cancelled: u64,
    pub(super) unsent: u64,
}

#[derive(Debug, Deserialize)]
pub(super) struct Account {
    pub(super) workflow: String,
    pub(super) planned: f64,
    pub(super) done: f64,
    pub(super) cut: f64,
    pub(super) missing: f64,
    pub(super) repeated: f64,
    pub(super) iterations: f64,
    pub(super) causes: Vec<Loss>,
}

impl Account {
    pub(super) fn missing_by(&self, cause: &str) -> f64 {
        self.causes.iter().filter(|loss| loss.cause == cause).map(|loss| loss.amount).sum()
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct Loss {
    pub(super) cause: String,
    pub(super) amount: f64,
}

#[derive(Debug, Deserialize)]
pub(super) struct Gap {
    pub(super) workflow: String,
    pub(super) from_ms: f64,
    pub(super) to_ms: f64,
    pub(super) cause: String,
    pub(super) worker: String,
}

#[derive(Debug, Deserialize)]
pub(super) struct MetricRow {
    pub(super) name: String,
    pub(super) tags: BTreeMap<String, String>,
    pub(super) values: BTreeMap<String, Option<f64>>,
}

#[derive(Debug, Deserialize)]
pub(super) struct ThresholdResult {
    pub(super) expression: String,
    pub(super) passed: bool,
    pub(super) not_judged: Option<Value>,
    pub(super) value: Option<f64>,
}

#[derive(Debug, Deserialize)]
pub(super) struct StageRow {
    pub(super) from_ms: f64,
    pub(super) to_ms: f64,
    #[serde(default)]
    pub(super) vus: StageLoad,
    #[serde(default)]
    pub(super) rate: StageLoad,
    pub(super) requests_per_second: f64,
    pub(super) requests: f64,
    pub(super) failed: f64,
    pub(super) latency_us: Latency,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct StageLoad {
    pub(super) planned: f64,
    pub(super) actual: f64,
}

#[derive(Debug, Deserialize)]
pub(super) struct Ramp {
    pub(super) unit: String,
    pub(super) holds: Option<f64>,
    pub(super) fails: Option<f64>,
    pub(super) ended: Option<String>,
    pub(super) users: Option<f64>,
    pub(super) requests_per_second: Option<f64>,
    pub(super) step: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum Claim {
    Incident(Incident),
    #[serde(other)]
    Other,
}

#[derive(Debug, Deserialize)]
pub(super) struct Incident {
    pub(super) symptom: String,
    pub(super) steps: Vec<String>,
    pub(super) episodes: Vec<Episode>,
    pub(super) period_ms: Option<f64>,
    pub(super) end: String,
    pub(super) failed: f64,
    pub(super) unanswered: f64,
    pub(super) latency: Option<LatencyRise>,
    pub(super) warmup_s: Option<f64>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
pub(super) struct Episode {
    pub(super) from_ms: f64,
    pub(super) to_ms: f64,
}

#[derive(Debug, Clone, Copy, Deserialize)]
pub(super) struct LatencyRise {
    pub(super) percentile: f64,
    pub(super) high_us: f64,
}

#[derive(Debug, Deserialize)]
pub(super) struct Spike {
    pub(super) from_ms: f64,
    pub(super) to_ms: f64,
    pub(super) outcome: String,
    pub(super) recovery_ms: Option<f64>,
    pub(super) lost: f64,
}

#[derive(Debug, Deserialize)]
pub(super) struct Soak {
    pub(super) is_worse: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Comparison {
    pub(super) is_worse: bool,
    pub(super) inconclusive: Option<Value>,
}

/// A row of the `csv` output.
#[derive(Debug)]
pub(super) struct SeriesRow {
    pub(super) at_ms: f64,
    pub(super) length_ms: f64,
    time_unix_ms: f64,
    pub(super) step: String,
    pub(super) sent: Option<f64>,
    pub(super) in_flight: Option<f64>,
}

fn read_series(csv: &str) -> serde_json::Result<Vec<SeriesRow>> {
    let mut lines = csv.lines().map(split_fields);
    let header = lines.next().unwrap_or_default();

    let read_row = |fields: Vec<&str>| {
        let field = |name| fields.get(header.iter().position(|column| *column == name)?).copied();
        let number = |name| field(name)?.parse::<f64>().ok();
        Some(SeriesRow {
            at_ms: number("at_ms")?,
            length_ms: number("length_ms")?,
            time_unix_ms: number("time_unix_ms")?,
            step: field("step")?.to_owned(),
            sent: number("sent"),
            in_flight: number("in_flight"),
        })
    };
    let rows: Option<Vec<SeriesRow>> = lines.map(read_row).collect();
    rows.ok_or_else(|| serde_json::Error::custom("a row of the time series lacks a column"))
}

fn split_fields(line: &str) -> Vec<&str> {
    let mut is_quoted = false;
    line.split(|character| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    })
    .collect()
}
