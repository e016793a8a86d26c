//! Pages of runs, with each run's change against its baseline and each test's recent outcomes.

use std::collections::BTreeMap;

use hyperscale_api::{Counts, Page, Query, Run, TestRuns};
use hyperscale_model::{JobId, WallTime};
use hyperscale_results::RunOutcome;
use hyperscale_results::compare::usual_change;
use rusqlite::{Connection, OptionalExtension as _, Row, params, params_from_iter};

use crate::{History, Result, as_count, job_at};

/// Maximum runs on a page.
const RUNS_MAX: usize = 200;
/// Number of recent runs scanned for the overview of tests, which shows [`STREAK`] of each.
const COUNTED_MAX: i64 = 2_000;
const STREAK: usize = 12;
/// Maximum tests in the overview.
const TESTS_MAX: usize = 20;
/// Maximum words of a search.
const WORDS_MAX: usize = 8;
/// Maximum number of runs from which the noise between runs is estimated.
const EQUAL_MAX: i64 = 8;

const COLUMNS: &str = "job, name, outcome, cause, client, started, ended, duration, requests, failed, p95, \
                       is_partial, is_limited, test";

impl History {
    /// A page of runs.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn list(&self, query: &Query) -> Result<Page> {
        let db = self.db();
        let limit = query.limit.unwrap_or(50).clamp(1, RUNS_MAX);
        let (mut conditions, mut values) = (vec!["1".to_owned()], Vec::<String>::new());
        let mut add = |condition: &str, value: String| {
            values.push(value);
            conditions.push(condition.replace('?', &format!("?{}", values.len())));
        };
        if let Some(test) = &query.test {
            add("name = ?", test.clone());
        }
        if let Some(outcome) = query.outcome {
            add("outcome = ?", outcome.as_str().to_owned());
        }
        if let Some(before) = query.before {
            add("job < ?", before.to_string());
        }
        for word in query.find.iter().flat_map(|find| find.split_whitespace()).take(WORDS_MAX) {
            add("instr(words, ?) > 0", word.to_lowercase());
        }
        let (conditions, most) = (conditions.join(" AND "), limit + 1);
        let text =
            format!("SELECT {COLUMNS} FROM runs WHERE {conditions} ORDER BY job DESC LIMIT {most}");
        let mut found = db.prepare(&text)?;
        let rows = found.query_map(params_from_iter(values), read)?;
        let mut rows: Vec<(Run, String)> = rows.collect::<std::result::Result<_, _>>()?;
        let has_more = rows.len() > limit;
        rows.truncate(limit);
        let mut baselines = BTreeMap::new();
        let mut runs = Vec::with_capacity(rows.len());
        for (mut run, test) in rows {
            if !baselines.contains_key(&run.name) {
                baselines.insert(run.name.clone(), Baseline::of(&db, &run.name)?);
            }
            if let Some(Some(baseline)) = baselines.get(&run.name) {
                run.is_baseline = baseline.job == run.job;
                run.change = run.p95_ms.zip(baseline.p95).map(|(own, usual)| own / usual - 1.0);
                run.noise = Some(noise(&db, &test)?.max(baseline.noise));
            }
            run.labels = labels(&db, run.job)?;
            runs.push(run);
        }
        let (counts, tests) = overview(&db)?;
        Ok(Page { runs, has_more, counts, tests })
    }

    /// The list entry of a run, without its labels and its comparison with the baseline.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn run(&self, job: JobId) -> Result<Option<Run>> {
        let db = self.db();
        let text = format!("SELECT {COLUMNS} FROM runs WHERE job = ?1");
        Ok(db.query_row(&text, [job.to_string()], read).optional()?.map(|(run, _)| run))
    }
}

struct Baseline {
    job: JobId,
    p95: Option<f64>,
    noise: f64,
}

impl Baseline {
    fn of(db: &Connection, name: &str) -> Result<Option<Self>> {
        let mut query = db.prepare(
            "SELECT job, p95, test FROM baselines LEFT JOIN runs USING (job) WHERE baselines.name = ?1",
        )?;
        let found = query.query_row([name], |row| {
            Ok((job_at(row, 0)?, row.get(1)?, row.get::<_, Option<String>>(2)?))
        });
        let Some((job, p95, test)) = found.optional()? else { return Ok(None) };
        let noise = noise(db, test.as_deref().unwrap_or_default())?;
        Ok(Some(Self { job, p95, noise }))
    }
}

fn read(row: &Row<'_>) -> rusqlite::Result<(Run, String)> {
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
    Ok((run, row.get(13)?))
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
    Ok(labels.collect::<std::result::Result<_, _>>()?)
}

/// Relative change of a test's p95 that is normal between runs.
fn noise(db: &Connection, test: &str) -> Result<f64> {
    let mut query = db.prepare(
        "SELECT p95 FROM runs WHERE test = ?1 AND p95 > 0 AND outcome IN ('passed', 'finished') \
         AND NOT is_limited AND NOT is_partial ORDER BY job DESC LIMIT ?2",
    )?;
    let usual = query.query_map(params![test, EQUAL_MAX], |row| row.get::<_, f64>(0))?;
    let usual: Vec<f64> = usual.collect::<std::result::Result<_, _>>()?;
    Ok(usual_change(&usual).exp_m1())
}

/// All runs by outcome, and the tests that ran last.
fn overview(db: &Connection) -> Result<(Counts, Vec<TestRuns>)> {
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
    let mut tests: Vec<TestRuns> = Vec::new();
    let mut query = db.prepare("SELECT name, outcome FROM runs ORDER BY job DESC LIMIT ?1")?;
    let mut rows = query.query([COUNTED_MAX])?;
    while let Some(row) = rows.next()? {
        let (name, outcome): (String, _) = (row.get(0)?, outcome_at(row, 1)?);
        let index = tests.iter().position(|test| test.name == name);
        match index {
            Some(index) if tests[index].outcomes.len() < STREAK => {
                tests[index].outcomes.push(outcome)
            }
            None if tests.len() < TESTS_MAX => {
                tests.push(TestRuns { name, outcomes: vec![outcome] })
            }
            _ => {}
        }
    }
    tests.iter_mut().for_each(|test| test.outcomes.reverse());
    Ok((counts, tests))
}
