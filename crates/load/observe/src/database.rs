//! Reads the statement statistics and the lock waits of PostgreSQL or MySQL.
//!
//! It sends only `SELECT`s, over one connection. A query that the server refuses, for lack of an
//! extension or a privilege, gives advice and is not sent again.

mod dialect;
mod statements;

use std::time::Duration;

use hyperscale_metrics::{Measure, Period, Reading};
use hyperscale_protocol::{
    Answer, Files, KEPT_BYTES_MAX, Keep, KeptResponse, LocalFuture, ScrapeError, Scraper, Trace,
};
use hyperscale_protocol_sql::SQL;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use self::dialect::{Activity, Dialect, Holder, Sessions, State, Totals};
use self::statements::{Locks, Statements, is_monitoring};
use crate::endpoint::Endpoint;

/// The interval grows by a second for each this many statements that the database tracks. Reading
/// them then costs it well under 1% of a core.
const STATEMENTS_PER_SECOND: usize = 400;

/// Samples one database repeatedly.
#[derive(Debug)]
pub(crate) struct DatabaseScraper {
    endpoint: Endpoint,
    statements: Statements,
    /// The queries that the server has refused.
    refused: Vec<&'static str>,
    sample: Sample,
    /// The job time of the last sample that succeeded.
    sampled_at: Option<Duration>,
}

/// The results of the latest queries, until they are turned into readings.
#[derive(Debug, Default)]
struct Sample {
    sessions: Option<Sessions>,
    activity: Option<Vec<Activity>>,
    holders: Vec<Holder>,
    totals: Option<Vec<Totals>>,
    advice: Vec<String>,
}

/// The body in which the `sql` protocol returns a result.
#[derive(Deserialize)]
struct QueryResult<Row> {
    rows: Vec<Row>,
    error: Option<QueryError>,
}

#[derive(Deserialize)]
struct QueryError {
    sqlstate: String,
    message: String,
}

impl QueryError {
    /// Whether the query would fail again: its SQLSTATE says that something is missing or forbidden.
    fn is_lasting(&self) -> bool {
        ["42", "55", "0A"].iter().any(|class| self.sqlstate.starts_with(class))
    }
}

impl DatabaseScraper {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        let (statements, sample) = (Statements::default(), Sample::default());
        Self { endpoint, statements, refused: Vec::new(), sample, sampled_at: None }
    }

    fn dialect(&self) -> Result<&'static Dialect, ScrapeError> {
        Dialect::of(&self.endpoint.url()?).ok_or(ScrapeError::NotADatabase)
    }

    async fn take_sample(&mut self) -> Result<(), ScrapeError> {
        self.sample.holders.clear();
        let dialect = self.dialect()?;

        // The totals come first, so that the first sample misses little of the load.
        self.sample.totals = self.query_if_allowed(dialect.totals, dialect.totals_advice).await?;
        let sessions = self.query_if_allowed(dialect.sessions, dialect.privilege_advice).await?;
        self.sample.sessions = sessions.and_then(|rows| rows.into_iter().next());
        self.sample.activity =
            self.query_if_allowed(dialect.activity, dialect.privilege_advice).await?;
        // An exporter that is scraped at the same moment would seem to belong to the application.
        if let Some(activity) = &mut self.sample.activity {
            activity.retain(|some| !some.text.as_deref().is_some_and(is_monitoring));
        }
        if self.sample.activity.iter().flatten().any(|some| some.state == State::Waiting) {
            let holders = self.query_if_allowed(dialect.holders, dialect.totals_advice).await?;
            self.sample.holders = holders.unwrap_or_default();
        }

        if let Some(sessions) = &self.sample.sessions {
            let lacks = [
                (sessions.hidden > 0.0, dialect.privilege_advice),
                (sessions.has_statistics == 0.0, dialect.totals_advice),
                (
                    sessions.uncounted > 0.0,
                    "prepared statements are missing, because MariaDB does not count them",
                ),
            ];
            let advice = lacks.into_iter().filter(|(is_lacking, _)| *is_lacking);
            self.sample.advice.extend(advice.map(|(_, advice)| advice.to_owned()));
        }

        let unknown =
            self.statements.without_text(self.sample.totals.as_deref().unwrap_or_default());
        if !unknown.is_empty() {
            let texts = self.query(&dialect.texts_query(&unknown)).await?;
            self.statements.add_texts(texts.rows, dialect.is_postgres);
        }
        Ok(())
    }

    /// Returns `None` if the server refuses the query, or has done so before.
    async fn query_if_allowed<Row: DeserializeOwned + Send + 'static>(
        &mut self,
        query: &'static str,
        advice: &str,
    ) -> Result<Option<Vec<Row>>, ScrapeError> {
        if self.refused.contains(&query) {
            return Ok(None);
        }

        let result = self.query(query).await?;
        match result.error {
            None => Ok(Some(result.rows)),
            Some(error) if error.is_lasting() => {
                self.refused.push(query);
                self.sample.advice.push(format!("{advice} ({})", error.message));
                Ok(None)
            }
            Some(error) => Err(ScrapeError::Unreadable(error.message)),
        }
    }

    async fn query<Row: DeserializeOwned + Send + 'static>(
        &mut self,
        query: &str,
    ) -> Result<QueryResult<Row>, ScrapeError> {
        let keys = serde_json::json!({ "url": self.endpoint.url()?, "query": query });
        let call = SQL
            .prepare(&keys, &Files::new())
            .map_err(|error| ScrapeError::InvalidRequest(error.to_string().into()))?;

        let trace = Trace::default();
        let mut kept = KeptResponse::default();
        let mut answer = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut kept, None);
        let Endpoint { protocols, sessions, .. } = &mut self.endpoint;
        protocols.call(&*call, sessions, &mut answer).await.map_err(ScrapeError::Failed)?;

        let body = kept.body;
        let parsed = self.endpoint.parse_aside(move || serde_json::from_slice(&body)).await?;
        parsed.map_err(|error| ScrapeError::Unreadable(error.to_string()))
    }

    fn readings(&mut self, during: Period) -> Result<Vec<Reading>, ScrapeError> {
        let dialect = self.dialect()?;
        let Sample { sessions, activity, holders, totals, advice } =
            std::mem::take(&mut self.sample);
        let server = &self.endpoint.server;

        let software = Some(dialect.software.to_owned());
        let mut readings = vec![Reading::Server { server: server.clone(), software, source: None }];
        readings
            .extend(advice.iter().map(|advice| Reading::Problem(format!("{server}: {advice}"))));

        // Without the privilege, PostgreSQL shows other sessions as if they did nothing.
        let is_visible = sessions.as_ref().is_some_and(|sessions| sessions.hidden == 0.0);
        let count = |states: &[State]| {
            let all = activity.as_ref().filter(|_| is_visible)?.iter();
            let counted = all.filter(|some| states.contains(&some.state));
            Some(counted.fold(0.0, |sum, some| sum + some.sessions))
        };
        let measures = [
            (Measure::Connections, sessions.as_ref().map(|sessions| sessions.open)),
            (Measure::ConnectionsUsage, sessions.map(|sessions| sessions.open / sessions.allowed)),
            (Measure::BusySessions, count(&[State::Running, State::Waiting, State::Idle])),
            (Measure::IdleTransactions, count(&[State::Idle])),
            (Measure::LockWaits, count(&[State::Waiting])),
        ];
        for (measure, value) in measures.into_iter().filter(|_| during.0 < during.1) {
            readings.extend(value.map(|value| Reading::of_measure(server, measure, during, value)));
        }

        // The totals also cover the time of any samples that have failed.
        let (_, at) = during;
        let since = self.sampled_at.replace(at).unwrap_or(at);
        let locks = Locks {
            activity: activity.unwrap_or_default(),
            holders,
            seconds: at.saturating_sub(during.0).as_secs_f64(),
        };
        let totals = totals.unwrap_or_default();
        for (text, cost) in self.statements.costs(&totals, &locks, dialect.is_postgres) {
            readings.push(Reading::Statement {
                server: server.clone(),
                text,
                during: (since, at),
                cost,
            });
        }
        Ok(readings)
    }
}

impl Scraper for DatabaseScraper {
    fn fetch(&mut self) -> LocalFuture<'_, Result<(), ScrapeError>> {
        Box::pin(self.take_sample())
    }

    fn read(
        &mut self,
        at: Duration,
        fetched: Result<(), ScrapeError>,
    ) -> LocalFuture<'_, Vec<Reading>> {
        let during = self.endpoint.advance(at);
        let result = fetched.and_then(|()| self.readings(during));
        Box::pin(std::future::ready(self.endpoint.conclude(during, result)))
    }

    fn interval(&self) -> Duration {
        let seconds = self.statements.tracked().div_ceil(STATEMENTS_PER_SECOND);
        self.endpoint.scrape.every.max(Duration::from_secs(seconds as u64))
    }

    fn is_behind(&self, end: Duration) -> bool {
        self.endpoint.succeeded_at().is_some_and(|at| at < end)
    }
}
