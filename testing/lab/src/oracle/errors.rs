//! Compares the errors table with the requests in the log.

use std::collections::{BTreeMap, BTreeSet};

use super::outputs::{ErrorRow, Evidence};
use super::review::{Review, Rule};
use super::span::Span;
use super::totals::{self, Finished, count_by, finished_requests};
use crate::case::Flaw;
use crate::log::Entry;

const SHAPE: Rule = Rule::strict("errors: the table is sorted and bounded");
const SUMS: Rule = Rule::strict("errors: the rows of a step and an outcome add up");
const COUNTS: Rule = Rule::strict("errors: a row has the count and the status of its cause");
const EXAMPLES: Rule = Rule::strict("errors: the examples of a row are its own");
const TIMES: Rule = Rule::strict("errors: one start of the job fits the times of all rows");

/// Up to this number of causes for a step and an outcome, each cause must have its exact row.
const EXACT_CAUSES_MAX: usize = 20;
const ROWS_PER_GROUP_MAX: u64 = 40;
const TEXT_LENGTH_MAX: usize = 512;
/// The workers' estimates of the job time can differ by this many seconds.
const CLOCK_TOLERANCE: f64 = 0.05;

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let requests = finished_requests(evidence);
    let rows = &evidence.summary.tables.errors;
    totals::check(evidence, &requests, review);
    check_shape(rows, &requests, review);

    // The job's clock has started after the target, and before the first request.
    let mut job_start = Span::new(evidence.log.opened, 0.0);
    for row in rows {
        let name = format!("{} {} `{}`", row.step, row.outcome, row.cause);
        let group = requests.iter().filter(|it| it.step == row.step && it.outcome == row.outcome);
        let cause = cause_of(row);

        // In a crowded group, a request may count in an overflow row, which names no cause.
        let causes: BTreeSet<&str> = group.clone().map(|request| request.cause.as_str()).collect();
        let has_unique_messages = row.outcome == "check_failed" && causes.contains("");
        let is_crowded = causes.len() > EXACT_CAUSES_MAX || has_unique_messages;
        let members: Vec<&Finished<'_>> = group
            .filter(|request| request.cause == cause || (is_crowded && cause.is_empty()))
            .collect();

        let logged = members.len() as f64;
        // A client tells resets of idle connections from others, which the log cannot.
        let may_be_split = is_crowded || row.outcome == "reset";
        let allowed = Span::new(if may_be_split { 1.0 } else { logged }, logged);
        review.expect_within(COUNTS, &name, row.count as f64, allowed);
        let names_status = row.status.is_none() || row.cause.contains(&cause);
        review.expect(COUNTS, names_status, || format!("{name} has the status {:?}", row.status));

        if !members.is_empty() {
            let row = Members { name, row, members };
            row.check_examples(review);
            row.check_times(&mut job_start, review);
        }
    }
}

fn check_shape(rows: &[ErrorRow], requests: &[Finished<'_>], review: &mut Review) {
    review.expect(SHAPE, rows.is_sorted_by(|a, b| a.count >= b.count), || "not sorted".to_owned());
    let sizes = count_by(rows.iter().map(|row| (&row.step, &row.outcome)));
    review.expect(SHAPE, sizes.values().all(|size| *size <= ROWS_PER_GROUP_MAX), || {
        format!("{sizes:?}")
    });
    let distinct = count_by(rows.iter().map(|row| (&row.step, &row.outcome, &row.cause))).len();
    review.expect_equal(SHAPE, "distinct rows", distinct, rows.len());

    let mut listed = BTreeMap::new();
    for row in rows {
        *listed.entry((&row.step, &row.outcome)).or_default() += row.count;

        let is_line =
            |text: &&String| text.chars().count() <= TEXT_LENGTH_MAX && !text.contains('\n');
        let has_lines = [&row.cause, &row.first_example, &row.recent_example].iter().all(is_line);
        review.expect(SHAPE, has_lines && !row.cause.is_empty(), || format!("{row:?}"));

        let of_step = requests.iter().filter(|request| request.step == row.step).count() as f64;
        let fraction = Span::at(row.count as f64 / of_step).widened_by_fraction(1e-6);
        review.expect_within(
            COUNTS,
            format!("the fraction of {}", row.step),
            row.fraction,
            fraction,
        );
    }

    let failed = requests.iter().filter(|request| request.has_failed());
    review.expect_equal(SUMS, "rows", listed, count_by(failed.map(|it| (&it.step, &it.outcome))));
}

fn cause_of(row: &ErrorRow) -> String {
    match row.status {
        Some(status) => status.to_string(),
        None if row.outcome == "check_failed" => first_name_in(&row.cause).unwrap_or("").to_owned(),
        None => String::new(),
    }
}

/// The first of the test's own names and messages in a text. The rest of its wording is free.
fn first_name_in(text: &str) -> Option<&'static str> {
    let names =
        [&Flaw::CHECKED[..], &Flaw::CAPTURED, &[Flaw::COMPLAINTS], &Flaw::MESSAGES].concat();
    // An example may quote a body, which has all names as JSON keys.
    let is_key = |at: usize| text[..at].ends_with("{\"") || text[..at].ends_with(",\"");

    let found =
        names.into_iter().flat_map(|name| text.match_indices(name).map(move |(at, _)| (at, name)));
    found.filter(|(at, _)| !is_key(*at)).min().map(|(_, name)| name)
}

/// The IDs of attempts that a text quotes.
fn quoted_ids(text: &str) -> impl Iterator<Item = u64> {
    let digits = Entry::FIRST_ID.to_string().len();
    text.split("order ").skip(1).filter_map(move |rest| rest.get(..digits)?.parse().ok())
}

/// A row, with the requests that may count in it.
struct Members<'a> {
    name: String,
    row: &'a ErrorRow,
    members: Vec<&'a Finished<'a>>,
}

impl Members<'_> {
    fn is_complete(&self) -> bool {
        self.row.count == self.members.len() as u64
    }

    fn member(&self, id: u64) -> Option<&Finished<'_>> {
        self.members.iter().copied().find(|member| member.attempt.id == id)
    }

    fn check_examples(&self, review: &mut Review) {
        let Self { name, row, members } = self;
        let own_url = format!("/{}?vu=", members[0].attempt.path);

        for example in [&row.first_example, &row.recent_example] {
            let cause = first_name_in(example).filter(|_| row.outcome == "check_failed");
            let is_own = quoted_ids(example).all(|id| self.member(id).is_some())
                && example.matches("?vu=").count() == example.matches(&own_url).count()
                && cause.is_none_or(|cause| members.iter().any(|member| member.cause == cause))
                && !(example.is_empty() && self.is_complete());
            review.expect(EXAMPLES, is_own, || format!("{name} has the example `{example}`"));
        }

        let shown = quoted_ids(&row.first_example).next().and_then(|id| self.member(id));
        if let Some(shown) = shown.filter(|_| self.is_complete()) {
            let first_seen_by = Span::of(members.iter().map(|member| member.seen.high)).low;
            let is_first = shown.seen.low <= first_seen_by + 2.0 * CLOCK_TOLERANCE;
            review.expect(EXAMPLES, is_first, || {
                format!("{name} has an earlier failure than its first")
            });
        }
    }

    /// Each reported time narrows the period in which the job's clock can have started, and is
    /// wrong if it leaves none. A busy machine widens the bounds of requests by itself.
    fn check_times(&self, job_start: &mut Span, review: &mut Review) {
        let Self { name, row, members } = self;
        let earliest = Span::of(members.iter().map(|member| member.seen.low));
        let latest = Span::of(members.iter().map(|member| member.seen.high));
        let any_time = Span::new(earliest.low, latest.high);
        let (first, last) = if self.is_complete() {
            (Span::new(earliest.low, latest.low), Span::new(earliest.high, latest.high))
        } else {
            (any_time, any_time)
        };

        review
            .expect(TIMES, row.first_ms <= row.last_ms, || format!("{name} ends before it begins"));
        for (reported_ms, logged) in [(row.first_ms, first), (row.last_ms, last)] {
            let reported = reported_ms.map_or(f64::NAN, |millis| millis / 1_000.0);
            let logged = logged.widened(CLOCK_TOLERANCE);
            let allowed = Span::new(logged.low - job_start.high, logged.high - job_start.low);
            review.expect_within(TIMES, name, reported, allowed);

            if allowed.contains(reported) {
                job_start.low = job_start.low.max(logged.low - reported);
                job_start.high = job_start.high.min(logged.high - reported);
            }
        }
    }
}
