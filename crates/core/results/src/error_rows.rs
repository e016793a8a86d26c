//! Builds the rows of the errors table.
//!
//! The outcomes of a step say how many requests failed, and the signatures say why. Failures
//! without a recorded signature get rows from the step's status codes, or a row without a specific
//! cause. The rows of a step and outcome therefore always add up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_metrics::{ErrorRow, ErrorTable, Exchange, Histogram, PartKey, Stats};
use hyperscale_model::Outcome;
use hyperscale_plan::Plan;

use crate::errors::ErrorSummary;
use crate::format::{plain, shortened};
use crate::number::millis;
use crate::result::{JobResult, SeriesPoint};
use crate::step_summary::StepSummary;
use crate::totals::Totals;

/// Maximum number of causes for a step and outcome. Rarer causes share one row.
const CAUSES_SHOWN: usize = 30;
/// Maximum number of messages for a cause. Rarer messages share one row.
const MESSAGES_SHOWN: usize = 5;
/// A live view is sent several times per second, and must fit into one frame.
const LIVE_ROWS_MAX: usize = 100;
const EXAMPLE_WIDTH: usize = 240;

impl JobResult {
    /// Fills in the errors of the whole job. Call it before the analysis, because the
    /// findings read them.
    pub fn add_errors(&mut self, table: &ErrorTable) {
        self.summary.errors = self.errors_of(&self.summary.steps, table, 0);
    }

    /// Fills in the errors after the warm-up. Call it after the analysis, with the same
    /// `by_due`. `window` is the length of the job's windows.
    pub fn add_errors_after_warmup(
        &mut self,
        table: &ErrorTable,
        by_due: &[SeriesPoint],
        window: Duration,
    ) {
        if let Some(mut after_warmup) = self.summary.after_warmup.take() {
            // The steps after the warm-up consist of whole points, which can span many windows.
            let (_, end_ms) = after_warmup.during_ms;
            let first_point = by_due.iter().find(|point| point.at_ms >= end_ms);
            let from_ms = first_point.map_or(end_ms, |point| point.at_ms);
            let first_window = from_ms.div_ceil(millis(window).max(1));

            after_warmup.errors = self.errors_of(&after_warmup.steps, table, first_window);
            self.summary.after_warmup = Some(after_warmup);
        }
    }

    /// The errors that reports show, the most frequent first. They exclude the warm-up. If the result
    /// has none, they are derived from the outcomes and status codes of its steps.
    #[must_use]
    pub fn reported_errors(&self) -> Vec<ErrorSummary> {
        let (errors, steps) = match &self.summary.after_warmup {
            Some(after_warmup) => (&after_warmup.errors, &after_warmup.steps),
            None => (&self.summary.errors, &self.summary.steps),
        };
        if errors.is_empty() {
            self.errors_of(steps, &ErrorTable::default(), 0)
        } else {
            errors.clone()
        }
    }

    fn errors_of(
        &self,
        steps: &[StepSummary],
        table: &ErrorTable,
        first_window: u64,
    ) -> Vec<ErrorSummary> {
        let steps: Vec<_> =
            steps.iter().map(|step| (step.name.clone(), step.totals.clone())).collect();
        let mut rows = all_rows(&self.plan, &steps, table, first_window);

        for row in &mut rows {
            if row.first_ms.is_none() && row.first_example.is_empty() {
                self.add_examples_without_cause(row);
            }
        }
        rows
    }

    fn add_examples_without_cause(&self, row: &mut ErrorSummary) {
        let mut examples: Vec<&Exchange> = self
            .exchanges
            .iter()
            .filter(|exchange| {
                exchange.cause.is_empty()
                    && exchange.outcome.as_str() == row.outcome
                    && (row.status.is_none() || row.status == response_status(exchange))
                    && self.plan.names().step_or_part(exchange.step, None) == row.step
            })
            .collect();
        examples.sort_by_key(|exchange| exchange.at);

        row.first_example = examples.first().copied().map(example_line).unwrap_or_default();
        row.recent_example = examples.last().copied().map(example_line).unwrap_or_default();
    }
}

impl ErrorSummary {
    /// The most frequent errors of a running job, whose metrics so far are `stats`.
    #[must_use]
    pub fn live(plan: &Plan, stats: &Stats<Histogram>, table: &ErrorTable) -> Vec<Self> {
        let mut steps = Vec::new();
        for (index, part, step) in stats.steps_and_parts() {
            if step.outcomes.failed() > 0 {
                let mut totals = Totals::default();
                totals.add(step);
                steps.push((plan.names().step_or_part(index, part), totals));
            }
        }

        let mut rows = all_rows(plan, &steps, table, 0);
        rows.truncate(LIVE_ROWS_MAX);
        rows
    }

    /// Adds the requests of another row. The times are known only if both rows know them.
    fn absorb(&mut self, other: Self) {
        if other.first_ms < self.first_ms && !other.first_example.is_empty() {
            self.first_example = other.first_example;
        }
        if other.last_ms > self.last_ms && !other.recent_example.is_empty() {
            self.recent_example = other.recent_example;
        }

        self.count += other.count;
        self.first_ms = self.first_ms.zip(other.first_ms).map(|(own, added)| own.min(added));
        self.last_ms = self.last_ms.zip(other.last_ms).map(|(own, added)| own.max(added));
    }
}

/// The rows for the requests that were due in `first_window` or later. `steps` has the name and the
/// totals of each step for the same requests.
fn all_rows(
    plan: &Plan,
    steps: &[(String, Totals)],
    table: &ErrorTable,
    first_window: u64,
) -> Vec<ErrorSummary> {
    let names: BTreeSet<&str> = steps.iter().map(|(name, _)| name.as_str()).collect();
    let mut groups = BTreeMap::<(String, Outcome), GroupRows>::new();
    for row in table.rows() {
        let step = row.group.step;
        let mut name = plan.names().step_or_part(step, row.group.part.as_deref());
        // Together, the workers can have more parts than a step may list.
        if row.group.part.is_some() && !names.contains(name.as_str()) {
            name = plan.names().step_or_part(step, Some(&*PartKey::others(step).name));
        }
        groups.entry((name, row.group.outcome)).or_default().add(summarize(row, first_window));
    }

    let mut rows = Vec::new();
    for (name, totals) in steps {
        for outcome in Outcome::ALL.into_iter().filter(|outcome| outcome.is_failure()) {
            let failed = totals.outcomes.get(outcome.as_str()).copied().unwrap_or(0);
            if failed > 0 {
                let mut group = groups.remove(&(name.clone(), outcome)).unwrap_or_default();
                group.reconcile(failed, outcome, totals);
                rows.extend(group.into_rows(name, outcome, totals));
            }
        }
    }
    rows.sort_by_key(|row| Reverse(row.count));
    rows
}

fn summarize(row: &ErrorRow, first_window: u64) -> ErrorSummary {
    let occurrences = row.occurrences_since(first_window);
    let recent = row.examples().next_back();
    // An example from the warm-up is shown only if there is no later one.
    let first = row.examples().find(|example| example.at_ms >= occurrences.first_ms).or(recent);

    ErrorSummary {
        cause: row.cause.as_ref().map(|cause| cause.text.to_string()).unwrap_or_default(),
        message: row
            .cause
            .as_ref()
            .and_then(|cause| cause.message.as_deref())
            .unwrap_or_default()
            .to_owned(),
        status: row.cause.as_ref().and_then(|cause| cause.status),
        count: occurrences.count,
        first_ms: Some(occurrences.first_ms),
        last_ms: Some(occurrences.last_ms),
        first_example: first.map(|example| example.text.to_string()).unwrap_or_default(),
        recent_example: recent.map(|example| example.text.to_string()).unwrap_or_default(),
        ..ErrorSummary::default()
    }
}

/// The rows of one step and outcome. The row without a specific cause has an empty one for now.
#[derive(Default)]
struct GroupRows {
    rows: Vec<ErrorSummary>,
}

impl GroupRows {
    fn add(&mut self, row: ErrorSummary) {
        if row.count == 0 {
            return;
        }
        match self
            .rows
            .iter_mut()
            .find(|known| known.cause == row.cause && known.message == row.message)
        {
            Some(known) => known.absorb(row),
            None => self.rows.push(row),
        }
    }

    /// Limits the number of rows, and makes their counts add up to `failed`.
    fn reconcile(&mut self, failed: u64, outcome: Outcome, totals: &Totals) {
        self.join_rare_messages();
        let mut reported = std::mem::take(&mut self.rows);
        reported.sort_by_key(|row| (row.cause.is_empty(), Reverse(row.count), row.first_ms));

        let mut unexplained = failed;
        for (position, mut row) in reported.into_iter().enumerate() {
            // The signatures of a large window can arrive before the rest of its metrics.
            row.count = row.count.min(unexplained);
            unexplained -= row.count;
            if position >= CAUSES_SHOWN {
                row.cause.clear();
                row.message.clear();
                row.status = None;
            }
            self.add(row);
        }

        for (status, count) in self.statuses_of_unexplained(unexplained, outcome, totals) {
            let cause = format!("HTTP {status}");
            self.add(ErrorSummary {
                cause,
                status: Some(status),
                count,
                ..ErrorSummary::default()
            });
            unexplained -= count;
        }
        self.add(ErrorSummary { count: unexplained, ..ErrorSummary::default() });
    }

    fn join_rare_messages(&mut self) {
        let mut rows = std::mem::take(&mut self.rows);
        rows.sort_by_key(|row| (Reverse(row.count), row.first_ms));

        for mut row in rows {
            let shown = self
                .rows
                .iter()
                .filter(|known| known.cause == row.cause && !known.message.is_empty());
            if shown.count() >= MESSAGES_SHOWN {
                row.message.clear();
            }
            self.add(row);
        }
    }

    /// Divides the failures that have no row by status code, if there is only one way to do so. The
    /// step's status codes also count responses that a check has allowed.
    fn statuses_of_unexplained(
        &self,
        unexplained: u64,
        outcome: Outcome,
        totals: &Totals,
    ) -> Vec<(u16, u64)> {
        let class = match outcome {
            Outcome::Http4xx => 400..500_u16,
            Outcome::Http5xx => 500..600_u16,
            _ => return Vec::new(),
        };

        let mut candidates = Vec::new();
        for (&status, &responses) in totals.statuses.range(class) {
            let rows = self.rows.iter().filter(|row| row.status == Some(status));
            let explained: u64 = rows.map(|row| row.count).sum();
            if responses > explained {
                candidates.push((status, responses - explained));
            }
        }

        if let [(status, responses)] = candidates[..] {
            return vec![(status, responses.min(unexplained))];
        }
        let responses: u64 = candidates.iter().map(|(_, responses)| *responses).sum();
        if responses == unexplained { candidates } else { Vec::new() }
    }

    fn into_rows(mut self, step: &str, outcome: Outcome, totals: &Totals) -> Vec<ErrorSummary> {
        let remark = if self.rows.len() > 1 { " (other causes)" } else { "" };
        for row in &mut self.rows {
            step.clone_into(&mut row.step);
            outcome.as_str().clone_into(&mut row.outcome);
            row.fraction = row.count as f64 / totals.ended().max(row.count) as f64;
            if row.cause.is_empty() {
                row.cause = format!("{}{remark}", general_cause(outcome));
            }
        }
        self.rows
    }
}

const fn general_cause(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::CheckFailed => "check failed",
        Outcome::Http4xx => "HTTP 4xx",
        Outcome::Http5xx => "HTTP 5xx",
        Outcome::HttpOther => "unexpected HTTP response",
        Outcome::Connect => "connection failed",
        Outcome::Dns => "DNS lookup failed",
        Outcome::Tls => "TLS handshake failed",
        Outcome::Reset => "connection closed or reset",
        Outcome::Protocol => "protocol error",
        Outcome::Rejected => "rejected by the server",
        Outcome::Timeout | Outcome::Ok | Outcome::Cancelled => outcome.as_str(),
    }
}

/// The status in a response such as `HTTP/1.1 503 Service Unavailable`.
fn response_status(exchange: &Exchange) -> Option<u16> {
    exchange.answer.split_whitespace().nth(1)?.parse().ok()
}

fn example_line(exchange: &Exchange) -> String {
    let text = if exchange.error.is_empty() { &exchange.answer } else { &exchange.error };
    shortened(&plain(text.lines().next().unwrap_or_default()), EXAMPLE_WIDTH)
}

#[cfg(test)]
mod tests;
