//! Derives the outcome of each request from the log, and compares the counts of a summary with them.

use std::collections::{BTreeMap, BTreeSet};

use super::outputs::{Evidence, Tables, Totals, WorkerRow};
use super::requests::{Repeats, requests_of};
use super::review::{Review, Rule};
use super::span::Span;
use crate::case::{Flaw, Language};
use crate::languages::step_name;
use crate::log::{Entry, Outcome};

const COUNTS: Rule = Rule::strict("totals: outcomes, statuses, and retries are exact");
const WORKERS: Rule = Rule::strict("totals: each worker has its own requests");
const WARMUP: Rule = Rule::strict("totals: the tables after the warm-up add up");

const OK: &str = "ok";

/// A request that was not interrupted, with the result of its last attempt.
#[derive(Debug)]
pub(super) struct Finished<'a> {
    /// The names that a summary has for its step and its outcome.
    pub(super) step: String,
    pub(super) outcome: String,
    /// The status, check, capture, or message that its row of errors must name.
    pub(super) cause: String,
    pub(super) attempt: &'a Entry,
    /// The client has seen the result in this period, however busy the machine was.
    pub(super) seen: Span,
}

impl Finished<'_> {
    pub(super) fn has_failed(&self) -> bool {
        self.outcome != OK
    }
}

pub(super) fn finished_requests<'a>(evidence: &Evidence<'a>) -> Vec<Finished<'a>> {
    let language = evidence.case.language;
    let mut next_arrivals: BTreeMap<&str, f64> = BTreeMap::new();
    let mut finished = Vec::new();

    for request in requests_of(evidence.case, evidence.log, Repeats::Joined).iter().rev() {
        let next_arrival = next_arrivals.insert(&request.first.vu, request.first.arrival);
        let (outcome, cause) = outcome_of(request.last, language);
        finished.push(Finished {
            step: step_name(request.workflow, &request.step, language),
            outcome,
            cause,
            attempt: request.last,
            seen: Span::new(request.last.arrival, next_arrival.unwrap_or(f64::INFINITY)),
        });
    }
    finished
}

fn outcome_of(attempt: &Entry, language: Language) -> (String, String) {
    let (outcome, cause) = match (attempt.response(), &attempt.flaw) {
        (None, _) if attempt.outcome == Outcome::Unanswered => ("timeout", ""),
        (None, _) => ("reset", ""),
        (Some(status @ 400..), _) => {
            return (format!("http_{}xx", status / 100), status.to_string());
        }
        (_, None) => (OK, ""),
        // In k6, a failed check does not fail its request.
        _ if language == Language::K6 => (OK, ""),
        (_, Some(Flaw::WrongField(name) | Flaw::MissingField(name))) => {
            ("check_failed", name.as_str())
        }
        // A YAML test notices a complaint with a check, and a locustfile reports its message.
        _ if language == Language::Yaml => ("check_failed", Flaw::COMPLAINTS),
        (_, Some(Flaw::Complaint(message))) => ("check_failed", message.as_str()),
        (_, Some(Flaw::UniqueComplaint)) => ("check_failed", ""),
    };
    (outcome.to_owned(), cause.to_owned())
}

pub(super) fn count_by<K: Ord>(keys: impl IntoIterator<Item = K>) -> BTreeMap<K, u64> {
    let mut counts = BTreeMap::new();
    for key in keys {
        *counts.entry(key).or_default() += 1;
    }
    counts
}

pub(super) fn check(evidence: &Evidence<'_>, requests: &[Finished<'_>], review: &mut Review) {
    let tables = &evidence.summary.tables;
    check_counts("all steps", &tables.totals, &Vec::from_iter(requests), review);
    let retries = evidence.log.entries.len() - requests.len();
    review.expect_equal(COUNTS, "retries", tables.totals.retries, retries as u64);

    let steps = || tables.steps.iter().filter(|step| step.totals.requests > 0);
    let logged: BTreeSet<&String> = requests.iter().map(|request| &request.step).collect();
    review.expect_equal(COUNTS, "steps", steps().map(|step| &step.name).collect(), logged);
    for step in steps() {
        let own: Vec<_> = requests.iter().filter(|request| request.step == step.name).collect();
        check_counts(&step.name, &step.totals, &own, review);
    }

    check_workers(evidence, requests, review);
    if let Some(after_warmup) = &evidence.summary.after_warmup {
        check_warmup(after_warmup, !tables.workers.is_empty(), review);
    }
}

fn check_counts(subject: &str, totals: &Totals, requests: &[&Finished<'_>], review: &mut Review) {
    let outcomes = count_by(requests.iter().map(|request| request.outcome.clone()));
    review.expect_equal(COUNTS, subject, without_zeros(totals.outcomes.clone()), outcomes);

    let statuses = requests.iter().filter_map(|request| request.attempt.response());
    review.expect_equal(
        COUNTS,
        subject,
        &totals.statuses,
        &count_by(statuses.map(|it| it.to_string())),
    );
}

fn without_zeros(mut counts: BTreeMap<String, u64>) -> BTreeMap<String, u64> {
    counts.retain(|_, count| *count > 0);
    counts
}

fn check_workers(evidence: &Evidence<'_>, requests: &[Finished<'_>], review: &mut Review) {
    let cluster = &evidence.case.cluster;
    let rows = &evidence.summary.tables.workers;
    // A local run does not have to list its only worker.
    if cluster.is_local && rows.is_empty() {
        return;
    }
    review.expect_equal(WORKERS, "workers", rows.len(), cluster.workers.len());

    // The owner of a brief connection can be unknown, but a VU stays on its worker.
    let known =
        evidence.log.entries.iter().filter_map(|entry| Some((&entry.vu, entry.worker.as_ref()?)));
    let worker_of_vu: BTreeMap<&String, &String> = known.collect();
    for row in rows {
        let is_own = |request: &&Finished<'_>| {
            cluster.is_local || worker_of_vu.get(&request.attempt.vu) == Some(&&row.name)
        };
        let logged = WorkerRow {
            name: row.name.clone(),
            workers: 1,
            requests: requests.iter().filter(is_own).count() as u64,
            failed: requests.iter().filter(is_own).filter(|request| request.has_failed()).count()
                as u64,
            cancelled: 0,
            unsent: 0,
        };
        review.expect_equal(WORKERS, &row.name, row, &logged);
    }
}

/// The log cannot tell exactly when the warm-up ended, so its tables are compared with its totals.
fn check_warmup(tables: &Tables, has_workers: bool, review: &mut Review) {
    for step in &tables.steps {
        let mut listed = step.totals.outcomes.clone();
        listed.retain(|outcome, _| outcome == OK);
        for row in tables.errors.iter().filter(|row| row.step == step.name) {
            *listed.entry(row.outcome.clone()).or_default() += row.count;
        }
        let outcomes = without_zeros(step.totals.outcomes.clone());
        review.expect_equal(WARMUP, &step.name, without_zeros(listed), outcomes);
    }

    if has_workers {
        let requests = tables.workers.iter().map(|row| row.requests).sum();
        let failed = tables.workers.iter().map(|row| row.failed).sum();
        review.expect_equal(
            WARMUP,
            "workers",
            [requests, failed],
            [tables.totals.requests, tables.totals.failed],
        );
    }
}
