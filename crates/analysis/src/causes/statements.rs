//! Finds the SQL statement that has become slow, or does needless work that costs time.

use hyperscale_metrics::{ObservedServer, StatementCost};
use hyperscale_results::{StatementSummary, statement_in_words, us};

use super::{Cause, CauseKind, Evidence, Times, count_of, in_words};

/// A statement has become slow if it takes this many times as long as before.
const SLOWDOWN_MIN: f64 = 2.0;
/// That matters if it keeps this many sessions busy, or makes up this fraction of the added latency.
const BUSY_SESSIONS_MIN: f64 = 1.5;
const EXPLAINED_LATENCY_MIN: f64 = 0.25;
/// A scan is the limit if it keeps this many sessions busy.
const SCANNING_SESSIONS_MIN: f64 = 0.7;
/// A scan reads at least this many rows per call, and this many for each row of its result. Both are
/// low, because one text can stand for fast and slow searches. Its cost decides whether it matters.
const SCAN_ROWS_MIN: f64 = 1_000.0;
const SCAN_RATIO_MIN: f64 = 100.0;
/// For those limits, a page of PostgreSQL counts as this many rows. A lookup by index needs about
/// one page for each row, and stays far below the ratio.
const ROWS_PER_PAGE: f64 = 20.0;
/// A rarer statement is probably a background job, and not a part of the test's requests.
const CALLS_PER_ITERATION_MIN: f64 = 0.05;
/// A statement is repeated if it runs this many times for each request of the most frequent step.
const REPETITIONS_MIN: f64 = 8.0;
/// It must also run this many times for each request of any step. Frameworks send some statements a
/// few times for every request.
const CALLS_PER_REQUEST_MIN: f64 = 4.0;
/// Needless work is a finding only if it takes this fraction of the requests' usual time.
const WASTED_LATENCY_MIN: f64 = 0.05;
/// A database does not count the round trip of a statement, or the work of its client. This is a low
/// estimate of both.
const ROUND_TRIP_SECONDS: f64 = 0.000_25;

/// A statement with its cost in the strained time.
pub(super) struct Strained<'a> {
    pub(super) server: &'a ObservedServer,
    pub(super) text: &'a str,
    pub(super) cost: StatementCost,
}

impl<'a> Evidence<'a> {
    pub(super) fn strained_statements(&self) -> impl Iterator<Item = Strained<'a>> {
        self.metrics.servers.iter().flat_map(|server| {
            let all = self.scraped.statements(&server.name, self.strained.slots.clone());
            all.map(move |(text, cost)| Strained { server, text, cost })
        })
    }

    /// The mean number of sessions that a total time corresponds to.
    fn sessions(&self, seconds: f64) -> f64 {
        seconds / self.metrics.seconds(self.strained.slots.len().max(1))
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

    /// The most expensive scan and the most expensive repeated statement of each database, over the
    /// whole load. The one that has cost the most time comes first.
    pub(super) fn wasteful_statements(&self) -> Vec<Cause> {
        let summary = &self.result.summary;
        let requests = summary.totals.requests as f64;
        // In a rise, most of the latency is spent in queues, and would dwarf its own cause.
        let usual_seconds = self.normal.as_ref().unwrap_or(&self.strained).latency_seconds;
        let seconds_min = WASTED_LATENCY_MIN * usual_seconds * requests;

        let most_requests =
            summary.steps.iter().map(|step| step.totals.requests).max().unwrap_or(0);
        let calls_min =
            (REPETITIONS_MIN * most_requests as f64).max(CALLS_PER_REQUEST_MIN * requests);

        let mut wastes = Vec::new();
        for (server, observed) in summary.servers.iter().zip(&self.metrics.servers) {
            let mut costly: Vec<&StatementSummary> = (server.statements.iter())
                .filter(|statement| is_of_test(statement) && cost_seconds(statement) >= seconds_min)
                .collect();
            costly.sort_by(|a, b| cost_seconds(b).total_cmp(&cost_seconds(a)));

            let scans = costly.iter().filter_map(|&one| Some((one, scan(observed, one)?)));
            let frequent = costly.iter().filter(|statement| statement.calls >= calls_min);
            let repetitions = frequent.filter_map(|&one| Some((one, repetition(observed, one)?)));
            wastes.extend(scans.take(1).chain(repetitions.take(1)));
        }

        wastes.sort_by(|(a, _), (b, _)| cost_seconds(b).total_cmp(&cost_seconds(a)));
        wastes.into_iter().map(|(_, cause)| cause).collect()
    }
}

fn is_of_test(statement: &StatementSummary) -> bool {
    statement.calls_per_iteration.is_some_and(|calls| calls >= CALLS_PER_ITERATION_MIN)
}

/// The time that its clients have spent on a statement, without the waits for locks of others.
fn cost_seconds(statement: &StatementSummary) -> f64 {
    (statement.total_seconds - statement.waiting_seconds).max(0.0)
        + statement.calls * ROUND_TRIP_SECONDS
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
    let verb = statement.text.split(' ').next().unwrap_or_default().to_lowercase();
    if ["begin", "start", "commit", "rollback", "savepoint", "release"].contains(&verb.as_str()) {
        return None;
    }

    let calls = statement.calls_per_iteration?;
    let text = format!(
        "{} ran {} per iteration in {}, which took the database {} per iteration. A loop may be sending it (N+1 queries).",
        statement_in_words(&statement.text),
        count_of(calls, "time"),
        in_words(server),
        us(calls * statement.mean_seconds() * 1e6)
    );
    Some(Cause::new(CauseKind::RepeatedStatement, server, &statement.text, text))
}
