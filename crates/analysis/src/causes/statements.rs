//! Finds the SQL statement that waits for locks, has become slow, or does needless work.

use hyperscale_metrics::{Measure, ObservedServer, ServerSeries, StatementCost};
use hyperscale_results::{StatementSummary, pluralize, statement_in_words, us};

use super::{Cause, CauseKind, Evidence, Times, in_words};

/// Locks are the cause if at least this many sessions wait for them on average.
const WAITING_SESSIONS_MIN: f64 = 1.0;
/// A statement has become slow if it takes this many times as long as before.
const SLOWDOWN_MIN: f64 = 2.0;
/// That matters if it keeps this many sessions busy, or makes up this fraction of the added latency.
const BUSY_SESSIONS_MIN: f64 = 1.5;
const EXPLAINED_LATENCY_MIN: f64 = 0.25;
/// A scan is the limit if it keeps this many sessions busy.
const SCANNING_SESSIONS_MIN: f64 = 0.7;
/// A scan reads at least this many rows per call, and this many for each row of its result.
const SCAN_ROWS_MIN: f64 = 10_000.0;
const SCAN_RATIO_MIN: f64 = 200.0;
/// For those limits, a page of PostgreSQL counts as this many rows. A lookup by index needs about
/// one page for each row, and stays far below the ratio.
const ROWS_PER_PAGE: f64 = 20.0;
/// A rarer statement is probably a background job, and not a part of the test's requests.
const CALLS_PER_ITERATION_MIN: f64 = 0.05;
/// A statement is repeated if it runs this many times for each request of the most frequent step.
const REPETITIONS_MIN: f64 = 8.0;

/// A statement with its cost in the strained time.
struct Strained<'a> {
    server: &'a ObservedServer,
    text: &'a str,
    cost: StatementCost,
}

/// The lock waits of a database in the strained time.
struct LockWaits<'a> {
    server: &'a ObservedServer,
    series: &'a ServerSeries,
    /// The mean number of waiting sessions.
    waiting: f64,
    /// The statement that has waited the longest, if it is known.
    statement: Option<Strained<'a>>,
}

impl<'a> Evidence<'a> {
    fn strained_statements(&self) -> impl Iterator<Item = Strained<'a>> {
        self.metrics.servers.iter().flat_map(|server| {
            let all = self.scraped.statements(&server.name, self.strained.slots.clone());
            all.map(move |(text, cost)| Strained { server, text, cost })
        })
    }

    /// The mean number of sessions that a total time corresponds to.
    fn sessions(&self, seconds: f64) -> f64 {
        seconds / self.metrics.seconds(self.strained.slots.len().max(1))
    }

    /// The database in which the most sessions have waited for locks, with their main statement.
    pub(super) fn lock_waits(&self) -> Option<Cause> {
        let waits = self.measured(Measure::LockWaits).filter_map(|(server, series)| {
            let waiting =
                self.strained.mean(series).filter(|waiting| *waiting >= WAITING_SESSIONS_MIN)?;
            let of_server =
                self.strained_statements().filter(|statement| statement.server.name == server.name);
            let statement =
                of_server.max_by(|a, b| a.cost.waiting_seconds.total_cmp(&b.cost.waiting_seconds));

            // A job that is always blocked, whatever the load, has nothing to do with the rise.
            let normal = self.normal.as_ref().and_then(|normal| normal.mean(series));
            let is_old = normal.is_some_and(|normal| waiting < 1.5 * normal);
            let statement = statement.filter(|main| main.cost.waiting_seconds > 0.0);
            (!is_old).then_some(LockWaits { server, series, waiting, statement })
        });
        // An exporter may see the same waits as the connection that also knows their statement.
        let LockWaits { server, series, waiting, statement } = waits.max_by(|a, b| {
            a.statement.is_some().cmp(&b.statement.is_some()).then(a.waiting.total_cmp(&b.waiting))
        })?;

        let place =
            statement.as_ref().map(|main| format!(", mostly in {}", statement_in_words(main.text)));
        let text = format!(
            "{}, {} of {} waited for locks on average{}.",
            self.since(series, WAITING_SESSIONS_MIN),
            count_of(waiting, "session"),
            in_words(server),
            place.unwrap_or_default()
        );
        Some(Cause::new(
            CauseKind::Lock,
            server,
            statement.map_or(&series.name, |main| main.text),
            text,
        ))
    }

    /// A scan that keeps its database busy, or else the statement that has slowed down the most.
    pub(super) fn heavy_statement(&self) -> Option<Cause> {
        let is_busy = |scan: &Cause| {
            let own = self.strained_statements().find(|statement| statement.text == scan.subject);
            own.is_some_and(|own| self.sessions(own.cost.seconds) >= SCANNING_SESSIONS_MIN)
        };
        let mut scans =
            self.wasteful_statements().into_iter().filter(|cause| cause.kind == CauseKind::Scan);
        scans.find(is_busy).or_else(|| self.slowed_statement(self.normal.as_ref()?))
    }

    fn slowed_statement(&self, normal: &Times) -> Option<Cause> {
        let mean_seconds =
            |cost: StatementCost| (cost.calls >= 1.0).then(|| cost.seconds / cost.calls);
        let slowed = self.strained_statements().filter_map(|statement| {
            let mut earlier = self.scraped.statements(&statement.server.name, normal.slots.clone());
            let before = mean_seconds(earlier.find(|(text, _)| *text == statement.text)?.1)?;
            let during =
                mean_seconds(statement.cost).filter(|during| *during >= SLOWDOWN_MIN * before)?;
            let added_sessions = self.sessions((during - before) * statement.cost.calls);
            Some((statement, before, during, added_sessions))
        });
        let (statement, before, during, added_sessions) =
            slowed.max_by(|a, b| a.3.total_cmp(&b.3))?;

        // By Little's law, the added latency corresponds to a number of waiting requests.
        let added_requests = self.added_seconds()? * self.strained.throughput;
        if added_sessions < BUSY_SESSIONS_MIN.min(EXPLAINED_LATENCY_MIN * added_requests)
            || added_requests <= 0.0
        {
            return None;
        }

        let text = format!(
            "{}, {} was slow in {}: its mean went from {} to {}.",
            self.meanwhile(),
            statement_in_words(statement.text),
            in_words(statement.server),
            us(before * 1e6),
            us(during * 1e6)
        );
        Some(Cause::new(CauseKind::SlowStatement, statement.server, statement.text, text))
    }

    /// The most expensive scan and the most repeated statement of each database, over the whole load.
    pub(super) fn wasteful_statements(&self) -> Vec<Cause> {
        let summary = &self.result.summary;
        let most_requests =
            summary.steps.iter().map(|step| step.totals.requests).max().unwrap_or(0);

        let mut causes = Vec::new();
        for (server, observed) in summary.servers.iter().zip(&self.metrics.servers) {
            let is_of_test = |statement: &&StatementSummary| {
                statement.calls_per_iteration.is_some_and(|calls| calls >= CALLS_PER_ITERATION_MIN)
            };
            let statements = || server.statements.iter().filter(is_of_test);
            causes.extend(statements().find_map(|statement| scan(observed, statement)));

            let is_repeated = |statement: &&StatementSummary| {
                let verb = statement.text.split(' ').next().unwrap_or_default().to_lowercase();
                ["select", "insert", "update", "delete", "with"].contains(&verb.as_str())
                    && statement.calls >= REPETITIONS_MIN * most_requests as f64
                    && statement.calls >= 2.0 * summary.totals.requests as f64
            };
            let repeated =
                statements().filter(is_repeated).max_by(|a, b| a.calls.total_cmp(&b.calls));
            causes.extend(repeated.and_then(|statement| repetition(observed, statement)));
        }
        causes
    }
}

fn scan(server: &ObservedServer, statement: &StatementSummary) -> Option<Cause> {
    let rows_read =
        (statement.rows_read + statement.pages_read * ROWS_PER_PAGE) / statement.calls.max(1.0);
    let rows = statement.rows / statement.calls.max(1.0);
    if rows_read < SCAN_ROWS_MIN || rows_read < SCAN_RATIO_MIN * rows {
        return None;
    }

    let (read, unit) = statement.read_per_call();
    let text = format!(
        "{} read {} per call in {}, for a result of {}, and took {} on average. An index may be missing.",
        statement_in_words(&statement.text),
        count_of(read, unit),
        in_words(server),
        count_of(rows, "row"),
        us(statement.mean_seconds() * 1e6)
    );
    Some(Cause::new(CauseKind::Scan, server, &statement.text, text))
}

fn repetition(server: &ObservedServer, statement: &StatementSummary) -> Option<Cause> {
    let calls = statement.calls_per_iteration?;
    let text = format!(
        "{} ran {} per iteration in {}, which took {} in total. A loop may be sending it (N+1 queries).",
        statement_in_words(&statement.text),
        count_of(calls, "time"),
        in_words(server),
        us(calls * statement.mean_seconds() * 1e6)
    );
    Some(Cause::new(CauseKind::RepeatedStatement, server, &statement.text, text))
}

/// A mean as a whole number of things.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
fn count_of(mean: f64, thing: &str) -> String {
    pluralize(mean.round() as u64, thing)
}
