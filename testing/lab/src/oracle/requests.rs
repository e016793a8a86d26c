//! Joins the attempts in the log to requests, and says what the client may have seen of each.

use std::collections::BTreeMap;

use super::span::{Fact, Span};
use crate::case::{Case, Check, Step, Workflow, paths};
use crate::log::{Entry, Log, Outcome};

/// The seconds by which a time in the log may differ from the client's, besides measured stalls.
const SLACK: f64 = 0.4;
/// A client that leaves this close to its timeout counts as having reached it.
const CLOSE: f64 = 0.05;

/// The seconds by which the times of a log may be off.
pub(super) fn slack_of(log: &Log) -> f64 {
    SLACK + log.stall.unwrap_or(0.0)
}

/// How the attempts that the retry of a group repeats are counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeats {
    /// A step is one request in each iteration, as in the error rate.
    Joined,
    /// Each success ends a request.
    Separate,
}

/// All attempts of one step in one iteration. A retried request has its last outcome.
#[derive(Debug)]
pub(super) struct Request<'a> {
    pub(super) workflow: &'a Workflow,
    pub(super) step: Step,
    pub(super) attempts: Vec<&'a Entry>,
    pub(super) first: &'a Entry,
    pub(super) last: &'a Entry,
    slack: f64,
    /// The time of the slowest success of its step.
    usual: f64,
}

/// The requests of the load, in the order of their first attempts.
pub(super) fn requests_of<'a>(case: &'a Case, log: &'a Log, repeats: Repeats) -> Vec<Request<'a>> {
    let mut slowest: BTreeMap<&str, f64> = BTreeMap::new();
    for entry in log.load().filter(|entry| entry.is_success()) {
        let time = slowest.entry(&entry.path).or_default();
        *time = time.max(entry.seconds());
    }

    let mut requests: Vec<Request<'a>> = Vec::new();
    let mut positions = BTreeMap::new();
    for entry in log.entries.iter().filter(|entry| entry.path != paths::DELIVERY) {
        let Some(workflow) = case.test.workflow_of(&entry.path) else { continue };
        let step = workflow.steps.iter().find(|step| step.name == entry.path);
        let key = (&entry.path, &entry.vu, entry.iteration);

        let earlier = positions.get(&key).filter(|_| step.is_some()).map(|at| &mut requests[*at]);
        let earlier: Option<&mut Request<'a>> = earlier;
        if let Some(request) = earlier
            && (repeats == Repeats::Joined || !request.last.is_success())
        {
            request.attempts.push(entry);
            request.last = entry;
            continue;
        }

        positions.insert(key, requests.len());
        requests.push(Request {
            workflow,
            step: step.cloned().unwrap_or_else(|| Step::post(&entry.path)),
            attempts: vec![entry],
            first: entry,
            last: entry,
            slack: slack_of(log),
            usual: (slowest.get(entry.path.as_str()).copied())
                .unwrap_or_else(|| case.target.latency_for(&entry.path).usual.median()),
        });
    }
    requests
}

impl Request<'_> {
    /// A response just before the stop may not have been read.
    fn is_read(&self) -> bool {
        self.last.end < self.workflow.stop() - self.slack
    }

    /// Whether the client has seen its end.
    pub(super) fn is_whole(&self) -> bool {
        self.is_read() && !self.last.is_unanswered()
    }

    /// Whether it has reached its timeout, or waited clearly longer than twice any success.
    fn is_overdue(&self) -> bool {
        let limit = (2.0 * (self.usual + self.slack)).min(self.step.timeout - CLOSE);
        self.last.is_unanswered() && self.last.seconds() > limit
    }

    /// Whether the client has counted an outcome that `is_bad` selects, or a timeout.
    fn has_outcome(&self, is_bad: fn(&Entry) -> bool) -> Fact {
        let waited = self.last.seconds();
        let is_young = self.last.is_unanswered() && !self.is_overdue();
        let is_unusual = is_young && waited > self.usual + self.slack;
        let may_time_out = waited > self.step.timeout - self.slack;
        let is_retry_cut = self.attempts.len() > 1 && !self.is_read();
        let doubt = Fact::possible_if(is_unusual || may_time_out || is_retry_cut);

        let outcome = match self.attempts[..] {
            // A retry that was interrupted young leaves the outcome of the attempt before it.
            [.., previous, _] if is_young => {
                Fact::new(self.workflow.retry.is_none(), is_bad(previous))
            }
            _ if is_young => Fact::No,
            _ => Fact::new(self.is_read() || self.is_overdue(), is_bad(self.last)),
        };
        outcome.or(doubt)
    }

    pub(super) fn has_failed(&self) -> Fact {
        let has_failed = self.has_outcome(|entry| !entry.is_success());
        // After a refused refresh, the credentials can still make the request a success.
        let is_refresh = self.step.name == paths::TOKEN && self.last.status == Some(400);
        if is_refresh { has_failed.and(Fact::Maybe) } else { has_failed }
    }

    pub(super) fn lacks_response(&self) -> Fact {
        self.has_outcome(|entry| entry.outcome != Outcome::Answered)
    }

    pub(super) fn fails_check(&self, check: &Check) -> Fact {
        if *check != Check::Latency {
            return self.has_failed();
        }
        let time = Span::new(self.service_time().low, self.latency().high);
        self.lacks_response().or(time.is_above(Check::LATENCY_LIMIT))
    }

    /// Whether it counts in `requests.count`.
    pub(super) fn is_counted(&self) -> Fact {
        // A connection also closes without its step, and a refresh may be part of the next request.
        let is_uncertain = self.step.name == paths::CLOSE
            || (self.step.name == paths::TOKEN && self.last.is_refused());
        Fact::new(!is_uncertain && (self.is_whole() || self.is_overdue()), true)
    }

    /// Whether the client has seen the end of one of its attempts.
    pub(super) fn has_seen(&self, attempt: &Entry) -> Fact {
        let is_read = attempt.id != self.last.id || self.is_whole();
        Fact::new(is_read && attempt.seconds() <= self.step.timeout - self.slack, true)
    }

    /// The log does not show how long a request has waited for a retry that was never sent.
    pub(super) fn may_wait(&self) -> bool {
        self.step.retry.is_some() && self.has_failed() != Fact::No
    }

    pub(super) fn latency(&self) -> Span {
        // Only the retry of a step is part of its latency.
        let start = if self.step.retry.is_some() { self.first } else { self.last };
        self.time_of_at_least(self.last.end - start.arrival)
    }

    /// The manual leaves open whether this and the next time include earlier attempts.
    pub(super) fn service_time(&self) -> Span {
        self.time_of_at_least(self.last.seconds())
    }

    pub(super) fn first_byte(&self) -> Span {
        let silent_until = self.last.head.or(self.last.is_unanswered().then_some(self.last.end));
        self.time_of_at_least(silent_until.map_or(0.0, |until| until - self.last.arrival))
    }

    /// A client that waits for the end takes at least as long as the target. One that gives up may
    /// close its connection late.
    fn time_of_at_least(&self, logged: f64) -> Span {
        let waited = self.last.seconds();
        let is_abandoned = self.last.is_unanswered() && waited < self.step.timeout - CLOSE;
        let delay =
            if !self.is_read() || is_abandoned { self.slack } else { self.slack - SLACK + CLOSE };
        let shortest = logged - delay - (waited - self.step.timeout).max(0.0);

        let longest = self.last.end - self.first.arrival + self.slack;
        Span::new(shortest, if self.may_wait() { f64::INFINITY } else { longest })
    }
}
