//! Pages of runs, with each run's change against its baseline and each test's recent outcomes.

use std::collections::BTreeMap;

use hyperscale_analysis::compare::usual_change;
use hyperscale_api::{Counts, Page, Query, Run, TestRuns};
use hyperscale_model::{JobId, WallTime};
use hyperscale_results::RunOutcome;
use rusqlite::{Connection, OptionalExtension as _, Row, params, params_from_iter};

use crate::History;
use crate::error::Result;
use crate::sql::{as_count, job_at};

/// Runs on a page, unless the query has a limit.
const RUNS_DEFAULT: usize = 50;
/// Maximum runs on a page.
const RUNS_MAX: usize = 200;
/// Number of recent runs scanned for the overview of tests.
const SCANNED_RUNS_MAX: i64 = 2_000;
/// Maximum outcomes of each test in the overview.
const OUTCOMES_MAX: usize = 12;
/// Maximum tests in the overview.
const TESTS_MAX: usize = 20;
/// Maximum words of a search.
const WORDS_MAX: usize = 8;
/// Maximum number of runs from which the noise between runs is estimated.
const NOISE_RUNS_MAX: i64 = 8;

/// The columns that [`run_from_row`] reads.
const COLUMNS: &str = "job, name, outcome, cause, client, started, ended, duration, requests, \
                       failed, p95, is_partial, is_limited, test";

impl History {
    /// The outcome of a run, including the verdicts in its notes.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn outcome(&self, job: JobId) -> Result<Option<RunOutcome>> {
        let query = "SELECT outcome FROM runs WHERE job = ?1";
        Ok(self.db().query_row(query, [job.to_string()], |row| outcome_at(row, 0)).optional()?)
    }

    /// A page of runs.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn list(&self, query: &Query) -> Result<Page> {
        let db = self.db();
        let limit = query.limit.unwrap_or(RUNS_DEFAULT).clamp(1, RUNS_MAX);

        // One additional row tells whether there is another page.
        let mut rows = matching_runs(&db, query, limit + 1)?;
        let has_more = rows.len() > limit;
        rows.truncate(limit);

        Ok(Page {
            runs: with_details(&db, rows)?,
            has_more,
            counts: outcome_counts(&db)?,
            tests: recent_tests(&db)?,
        })
    }

    /// The list entry of a run, without its labels and its comparison with the baseline.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn run(&self, job: JobId) -> Result<Option<Run>> {
        let db = self.db();
        let text = format!("SELECT {COLUMNS} FROM runs WHERE job = ?1");
        Ok(db.query_row(&text, [job.to_string()], run_from_row).optional()?.map(|row| row.run))
    }
}

/// A row of the table `runs`.
struct RunRow {
    run: Run,
    /// Identifies the version of the test, whereas its name stays the same when it is edited.
    test_hash: String,
}

/// The newest runs that match all filters of a query.
fn matching_runs(db: &Connection, query: &Query, limit: usize) -> Result<Vec<RunRow>> {
    // Each filter is a condition and the value for its placeholder.
    let mut filters = Vec::new();
    if let Some(test) = &query.test {
        filters.push((" AND name = ?", test.clone()));
    }
    if let Some(outcome) = query.outcome {
        filters.push((" AND outcome = ?", outcome.as_str().to_owned()));
    }
    if let Some(before) = query.before {
        filters.push((" AND job < ?", before.to_string()));
    }
    for word in query.find.as_deref().unwrap_or_default().split_whitespace().take(WORDS_MAX) {
        filters.push((" AND instr(words, ?) > 0", word.to_lowercase()));
    }

    let (conditions, values): (String, Vec<String>) = filters.into_iter().unzip();
    let mut statement = db.prepare(&format!(
        "SELECT {COLUMNS} FROM runs WHERE TRUE{conditions} ORDER BY job DESC LIMIT {limit}"
    ))?;
    let rows = statement.query_map(params_from_iter(values), run_from_row)?;
    Ok(rows.collect::<rusqlite::Result<_>>()?)
}

/// Adds its labels to each run. If a baseline is set for its test, the run also gets the relative
/// change of its p95, and the change that would still be normal.
fn with_details(db: &Connection, rows: Vec<RunRow>) -> Result<Vec<Run>> {
    let mut baselines_by_name = BTreeMap::new();
    let mut runs = Vec::with_capacity(rows.len());
    for RunRow { mut run, test_hash } in rows {
        if !baselines_by_name.contains_key(&run.name) {
            baselines_by_name.insert(run.name.clone(), Baseline::of(db, &run.name)?);
        }

        if let Some(baseline) = &baselines_by_name[&run.name] {
            run.is_baseline = baseline.job == run.job;
            run.change = run.p95_ms.zip(baseline.p95).map(|(own, usual)| own / usual - 1.0);
            run.noise = Some(noise(db, &test_hash)?.max(baseline.noise));
        }
        run.labels = labels(db, run.job)?;
        runs.push(run);
    }
    Ok(runs)
}

/// The run that a user has set as the baseline of a test.
struct Baseline {
    job: JobId,
    /// In milliseconds. `None` if the run has no latencies, or is not in this history.
    p95: Option<f64>,
    /// The [`noise`] of the test that the baseline ran.
    noise: f64,
}

impl Baseline {
    fn of(db: &Connection, name: &str) -> Result<Option<Self>> {
        let mut query = db.prepare(
            "SELECT job, p95, test FROM baselines LEFT JOIN runs USING (job) \
             WHERE baselines.name = ?1",
        )?;
        let found = query.query_row([name], |row| {
            Ok((job_at(row, 0)?, row.get(1)?, row.get::<_, Option<String>>(2)?))
        });
        let Some((job, p95, test)) = found.optional()? else { return Ok(None) };
        let noise = noise(db, test.as_deref().unwrap_or_default())?;
        Ok(Some(Self { job, p95, noise }))
    }
}

fn run_from_row(row: &Row<'_>) -> rusqlite::Result<RunRow> {
    let count = |column| row.get(column).map(as_count);
    let run = Run {
        job: job_at(row, 0)?,
        name: row.get(1)?,
        outcome: outcome_at(row, 2)?,
        cause: row.get(3)?,
        client: row.get::<_, String>(4)?.as_str().into(),
        started: row.get::<_, Option<i64>>(5)?.map(|at| WallTime(as_count(at))),
        ended: WallTime(count(6)?),
        duration_ms: count(7)?,
        requests: count(8)?,
        failed: count(9)?,
        p95_ms: row.get(10)?,
        partial: row.get(11)?,
        limited: row.get(12)?,
        labels: BTreeMap::new(),
        is_baseline: false,
        change: None,
        noise: None,
    };
    Ok(RunRow { run, test_hash: row.get(13)? })
}

fn outcome_at(row: &Row<'_>, column: usize) -> rusqlite::Result<RunOutcome> {
    let text: String = row.get(column)?;
    RunOutcome::named(&text).ok_or_else(|| {
        let kind = rusqlite::types::Type::Text;
        rusqlite::Error::FromSqlConversionFailure(column, kind, format!("outcome `{text}`").into())
    })
}

fn labels(db: &Connection, job: JobId) -> Result<BTreeMap<String, String>> {
    let mut query = db.prepare("SELECT name, value FROM labels WHERE job = ?1")?;
    let labels = query.query_map([job.to_string()], |row| Ok((row.get(0)?, row.get(1)?)))?;
    Ok(labels.collect::<rusqlite::Result<_>>()?)
}

/// Relative change of a test's p95 that is normal between runs.
fn noise(db: &Connection, test: &str) -> Result<f64> {
    let mut query = db.prepare(
        "SELECT p95 FROM runs WHERE test = ?1 AND p95 > 0 AND outcome IN ('passed', 'finished') \
         AND NOT is_limited AND NOT is_partial ORDER BY job DESC LIMIT ?2",
    )?;
    let rows = query.query_map(params![test, NOISE_RUNS_MAX], |row| row.get::<_, f64>(0))?;
    let p95_values: Vec<f64> = rows.collect::<rusqlite::Result<_>>()?;

    // The usual change is the logarithm of a ratio.
    Ok(usual_change(&p95_values).exp_m1())
}

/// Counts all runs by outcome.
fn outcome_counts(db: &Connection) -> Result<Counts> {
    let mut counts = Counts::default();
    let mut query = db.prepare("SELECT outcome, count(*) FROM runs GROUP BY outcome")?;
    let mut rows = query.query([])?;
    while let Some(row) = rows.next()? {
        let count = as_count(row.get(1)?);
        match outcome_at(row, 0)? {
            RunOutcome::Passed => counts.passed = count,
            RunOutcome::Failed => counts.failed = count,
            RunOutcome::Finished => counts.finished = count,
            RunOutcome::Stopped => counts.stopped = count,
            RunOutcome::Inconclusive => counts.inconclusive = count,
        }
    }
    Ok(counts)
}

/// The tests that ran last, newest first. Each has its latest outcomes, oldest first.
fn recent_tests(db: &Connection) -> Result<Vec<TestRuns>> {
    let mut query = db.prepare("SELECT name, outcome FROM runs ORDER BY job DESC LIMIT ?1")?;
    let mut rows = query.query([SCANNED_RUNS_MAX])?;

    let mut tests: Vec<TestRuns> = Vec::new();
    while let Some(row) = rows.next()? {
        let name: String = row.get(0)?;
        let outcome = outcome_at(row, 1)?;
        if let Some(test) = tests.iter_mut().find(|test| test.name == name) {
            test.outcomes.push(outcome);
        } else if tests.len() < TESTS_MAX {
            tests.push(TestRuns { name, outcomes: vec![outcome] });
        }
    }

    for test in &mut tests {
        test.outcomes.truncate(OUTCOMES_MAX);
        test.outcomes.reverse();
    }
    Ok(tests)
}
