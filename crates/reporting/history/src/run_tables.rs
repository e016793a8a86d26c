//! How a run is stored.
//!
//! The table `results` has the whole result as JSON, with a checksum. The other tables repeat parts
//! of it for the list of runs and for users' own queries. Their times are in milliseconds, and a
//! latency is `NULL` if none was measured. `schema.sql` gives the order of the columns.

use std::collections::BTreeMap;

use hyperscale_api::Run;
use hyperscale_migrate::ReadError;
use hyperscale_model::{BlobHash, JobId, WallTime};
use hyperscale_results::{
    JobResult, Latency, RunOutcome, SeriesPoint, StepSummary, Summary, ThresholdView,
};
use rusqlite::{Transaction, params};

use crate::deletion::is_deleted;
use crate::error::{HistoryError, Result};
use crate::sql::as_int;

/// The tables whose rows are derived from the result of one run.
const RESULT_TABLES: [&str; 6] = ["runs", "labels", "steps", "thresholds", "series", "results"];

/// Adds or replaces a run, and keeps its notes. `test` is its [`test_hash`], and `json` is the
/// serialized result. A deleted run is ignored.
pub(crate) fn insert_run(
    transaction: &Transaction<'_>,
    result: &JobResult,
    test: &str,
    json: &str,
) -> Result<()> {
    let summary = &result.summary;
    if is_deleted(transaction, summary.job)? {
        return Ok(());
    }
    let job = summary.job.to_string();
    remove_result(transaction, &job)?;

    insert_overview(transaction, result, test, json.len())?;
    insert_source(transaction, &job, test, result.plan.source.as_deref())?;
    insert_labels(transaction, &job, result)?;
    insert_steps(transaction, &job, &summary.steps)?;
    insert_thresholds(transaction, &job, &summary.thresholds)?;
    insert_series(transaction, &job, &result.series)?;

    let sha256 = checksum(json);
    transaction.execute("INSERT INTO results VALUES (?1, ?2, ?3)", params![job, sha256, json])?;
    Ok(())
}

/// Records that a run came from a file of data format 1, which exempts it from the age limit. The
/// record outlives the run, so that the file is not imported again.
pub(crate) fn record_import(transaction: &Transaction<'_>, job: &str) -> Result<()> {
    transaction.execute("INSERT OR IGNORE INTO imported VALUES (?1)", [job])?;
    Ok(())
}

/// Removes a run with its notes.
pub(crate) fn remove_run(transaction: &Transaction<'_>, job: &str) -> Result<()> {
    remove_result(transaction, job)?;
    transaction.execute("DELETE FROM notes WHERE job = ?1", [job])?;
    transaction.execute("DELETE FROM verdicts WHERE job = ?1", [job])?;
    Ok(())
}

pub(crate) fn remove_unused_tests(transaction: &Transaction<'_>) -> Result<()> {
    transaction.execute("DELETE FROM tests WHERE test NOT IN (SELECT test FROM runs)", [])?;
    Ok(())
}

/// Parses a result that this or an earlier release has stored.
pub(crate) fn parse_result(job: JobId, json: &str) -> Result<JobResult> {
    match hyperscale_migrate::result_from_json(json.as_bytes()) {
        Ok(result) => Ok(result),
        Err(ReadError::Newer(newer)) => Err(newer.into()),
        Err(_) => Err(HistoryError::Damaged(job)),
    }
}

pub(crate) fn checksum(json: &str) -> String {
    BlobHash::of(json.as_bytes()).to_string()
}

/// A hash that is equal for runs with the same name, workflows, and network and protocol settings.
pub(crate) fn test_hash(JobResult { summary, plan, .. }: &JobResult) -> Result<String> {
    let identity = (&summary.name, &plan.workflows, &plan.net, &plan.protocols);
    Ok(BlobHash::of(&serde_json::to_vec(&identity)?).to_string())
}

/// The time at which a run ended. A job that never started counts from its creation.
pub(crate) fn end_time(result: &JobResult) -> WallTime {
    let Summary { job, waited_ms, paused_ms, .. } = result.summary;
    let started = result.started.unwrap_or(job.created());
    let elapsed_ms = waited_ms.saturating_add(result.summary.run_ms()).saturating_add(paused_ms);
    WallTime(started.as_millis().saturating_add(elapsed_ms))
}

fn remove_result(transaction: &Transaction<'_>, job: &str) -> Result<()> {
    for table in RESULT_TABLES {
        transaction.execute(&format!("DELETE FROM {table} WHERE job = ?1"), [job])?;
    }
    Ok(())
}

/// Adds the row in `runs`, with which runs are listed, searched, and expired without parsing their
/// results. `json_bytes` is what the run counts against the history's size limit.
/// `test` is the hash that runs of the same test share.
fn insert_overview(
    transaction: &Transaction<'_>,
    result: &JobResult,
    test: &str,
    json_bytes: usize,
) -> Result<()> {
    // `cause` is the reason for an early end. `partial` means that load or metrics are missing, and
    // `generator.limited` that the load generator was the bottleneck.
    let summary = &result.summary;
    // This is the client that submitted the job.
    let client = result.client.as_ref().map_or("", |client| client.as_str());
    let [p50, p95, p99, _max] = latency_columns(&summary.latency_us);
    let mut insert = transaction.prepare(
        "INSERT INTO runs VALUES \
         (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16, ?17, ?18)",
    )?;

    insert.execute(params![
        summary.job.to_string(),
        summary.name,
        RunOutcome::of(summary).as_str(),
        summary.cause,
        client,
        result.started.map(|started| as_int(started.as_millis())),
        as_int(end_time(result).as_millis()),
        as_int(summary.duration_ms),
        as_int(summary.totals.requests),
        as_int(summary.totals.failed),
        p50,
        p95,
        p99,
        summary.partial,
        summary.generator.limited,
        test,
        search_words(result, client),
        as_int(json_bytes as u64),
    ])?;
    Ok(())
}

/// The text in which a search for runs looks. It is in lowercase, because a search ignores case.
fn search_words(result: &JobResult, client: &str) -> String {
    let summary = &result.summary;
    let job = summary.job.to_string();
    let labels = labels(result);

    let mut words = vec![summary.name.as_str(), client, &job];
    words.extend(labels.values().map(String::as_str));
    words.extend(summary.datacenters.iter().map(|datacenter| datacenter.name.as_str()));
    words.join(" ").to_lowercase()
}

/// Stores the source of a test. Some edits do not change the [`test_hash`], so the source of the
/// newest run wins, even if older runs are imported later.
fn insert_source(
    transaction: &Transaction<'_>,
    job: &str,
    test: &str,
    source: Option<&str>,
) -> Result<()> {
    transaction.execute(
        "INSERT INTO tests VALUES (?1, ?2) ON CONFLICT (test) DO UPDATE SET file = ?2 \
         WHERE ?2 IS NOT NULL AND NOT EXISTS (SELECT 1 FROM runs WHERE test = ?1 AND job > ?3)",
        params![test, source, job],
    )?;
    Ok(())
}

/// The labels of the test. A run with two builds also gets one that names the old build.
fn labels(result: &JobResult) -> BTreeMap<String, String> {
    let mut labels = result.summary.labels.clone();
    if let Some(pairing) = result.plan.pairing() {
        let servers = pairing.terms.servers.join(", ");
        let old_build = if servers.is_empty() { "an old build".to_owned() } else { servers };
        labels.entry(Run::AGAINST_LABEL.to_owned()).or_insert(old_build);
    }
    labels
}

fn insert_labels(transaction: &Transaction<'_>, job: &str, result: &JobResult) -> Result<()> {
    let mut insert = transaction.prepare("INSERT INTO labels VALUES (?1, ?2, ?3)")?;
    for (name, value) in labels(result) {
        insert.execute(params![job, name, value])?;
    }
    Ok(())
}

fn insert_steps(transaction: &Transaction<'_>, job: &str, steps: &[StepSummary]) -> Result<()> {
    let mut insert = transaction
        .prepare("INSERT OR REPLACE INTO steps VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)")?;
    for step in steps {
        let requests = as_int(step.totals.requests);
        let failed = as_int(step.totals.failed);
        let [p50, p95, p99, max] = latency_columns(&step.latency_us);
        insert.execute(params![job, step.name, requests, failed, p50, p95, p99, max])?;
    }
    Ok(())
}

fn insert_thresholds(
    transaction: &Transaction<'_>,
    job: &str,
    thresholds: &[ThresholdView],
) -> Result<()> {
    let mut insert =
        transaction.prepare("INSERT OR REPLACE INTO thresholds VALUES (?1, ?2, ?3, ?4, ?5)")?;
    for ThresholdView { expression, scope, value, passed, .. } in thresholds {
        insert.execute(params![job, expression, scope, value, passed])?;
    }
    Ok(())
}

fn insert_series(transaction: &Transaction<'_>, job: &str, series: &[SeriesPoint]) -> Result<()> {
    let mut insert = transaction
        .prepare("INSERT OR REPLACE INTO series VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)")?;

    for point in series {
        let outcomes = point.stats.outcomes();
        let latency = point.stats.latency();
        let [p50, p95, p99] = [50.0, 95.0, 99.0].map(|percentile| {
            (!latency.is_empty()).then(|| latency.percentile(percentile).as_secs_f64() * 1e3)
        });

        insert.execute(params![
            job,
            as_int(point.at_ms),
            as_int(point.length_ms),
            point.vus,
            as_int(outcomes.total()),
            as_int(outcomes.failed()),
            p50,
            p95,
            p99,
        ])?;
    }
    Ok(())
}

/// The p50, p95, p99, and maximum in milliseconds.
fn latency_columns(latency_us: &Latency) -> [Option<f64>; 4] {
    let Latency { count, p50, p95, p99, max, .. } = *latency_us;
    if count == 0 {
        return [None; 4];
    }
    [p50, p95, p99, max].map(|micros| Some(micros / 1e3))
}
