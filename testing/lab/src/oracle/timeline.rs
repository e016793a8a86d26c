//! Compares each statistic about load and time with the log. The manual allows an error of one window.

use std::collections::{BTreeMap, BTreeSet};

use super::outputs::Evidence;
use super::review::{Review, Rule};
use super::span::{Fact, Span};
use crate::case::{Deed, Load, Metric, Role, Signal, Workflow};
use crate::languages::step_name;
use crate::log::{Entry, Log, Performed};

const TIMES: Rule = Rule::strict("timeline: the start, the pause, and the duration");
const SENT: Rule = Rule::strict("timeline: the requests that were sent until each second");
const IN_FLIGHT: Rule = Rule::strict("timeline: the requests in flight");
const DURING: Rule = Rule::strict("timeline: the requests that `during` selects");
const PLANNED: Rule = Rule::strict("account: the planned load follows the scaling");
const STARTED: Rule = Rule::strict("account: the started iterations are those of the log");
const GAPS: Rule = Rule::strict("timeline: a gap lasts from a worker's loss to its successor");

const WINDOW: f64 = 1.0;
/// A killed worker has not reported its current window, and the previous one may be on its way.
const UNREPORTED: f64 = 2.0 * WINDOW;
/// An election, and the command that has waited for it, take up to this long.
const ELECTION: f64 = 5.0;
/// Each worker rounds its part of the load, before and after a scaling.
const SCALING_ROUNDING: f64 = 4.0;

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let timeline = Timeline::new(evidence);
    timeline.check_times(review);
    timeline.check_in_flight(review);
    timeline.check_during(review);
    for workflow in &evidence.case.test.workflows {
        timeline.check_sent(workflow, review);
        timeline.check_account(workflow, review);
        timeline.check_gaps(workflow, review);
    }
}

struct Timeline<'a> {
    evidence: &'a Evidence<'a>,
    log: &'a Log,
    /// The time in which the first workflow was silent because the job was paused.
    pause: Span,
}

impl<'a> Timeline<'a> {
    /// Finds the pause in the log, without looking at the result.
    fn new(evidence: &'a Evidence<'a>) -> Self {
        let log = evidence.log;
        let arrivals = log.of(&evidence.case.test.main().steps[0].name).map(|entry| entry.arrival);
        let pause = log.action(|deed| *deed == Deed::Resume).map_or(Span::at(0.0), |resume| {
            let paused = arrivals.clone().filter(|at| *at < resume.began).fold(0.0, f64::max);
            Span::new(
                paused,
                arrivals.clone().find(|at| *at >= resume.began).unwrap_or(resume.began),
            )
        });
        Self { evidence, log, pause }
    }

    fn test_time(&self, at: f64) -> f64 {
        if at <= self.pause.low { at } else { at.max(self.pause.high) - self.pause.length() }
    }

    fn entries(&self, workflow: &'a Workflow) -> impl Iterator<Item = &'a Entry> + Clone + use<'a> {
        self.log.of(&workflow.steps[0].name)
    }

    /// The test time of a workflow. One that lacks a leader or cores starts late, and then sends
    /// all of its load.
    fn period(&self, workflow: &'a Workflow) -> Span {
        let last = self.entries(workflow).last().map_or(0.0, |entry| self.test_time(entry.arrival));
        let start = workflow.start_after.max(last - workflow.load.duration());
        Span::new(start, start + workflow.load.duration())
    }

    fn hit(&self, role: Role) -> Option<(&'a Performed, Signal)> {
        self.log.performed.iter().find_map(|action| match action.deed {
            Deed::Hit(hit) if hit.role == role => Some((action, hit.signal)),
            _ => None,
        })
    }

    /// Counts the entries that match even with a window less, and those that do with a window more.
    fn count(
        &self,
        entries: impl Iterator<Item = &'a Entry>,
        matches: impl Fn(&Entry, f64) -> bool,
    ) -> Span {
        Span::count(entries.map(|entry| {
            Fact::new(
                matches(entry, -WINDOW) && !self.may_be_unreported(entry),
                matches(entry, WINDOW),
            )
        }))
    }

    /// A killed worker takes along what it has not reported, which is more without a leader or a gate.
    fn may_be_unreported(&self, entry: &Entry) -> bool {
        let Some((killed, Signal::Kill)) = self.hit(Role::Worker) else { return false };
        let outages = [Role::Manager, Role::Gate].into_iter().filter_map(|role| self.hit(role));
        let since = outages.map(|(action, _)| action.began).fold(killed.began, f64::min);
        (entry.worker.is_none() || entry.worker == killed.victim) && entry.end > since - UNREPORTED
    }

    fn check_times(&self, review: &mut Review) {
        let Evidence { case, summary, .. } = self.evidence;
        let around = |value| Span::at(value).widened(WINDOW);
        review.expect_within(
            TIMES,
            "the start",
            self.evidence.log_time(summary.load_started_ms),
            around(0.0),
        );
        review.expect_within(
            TIMES,
            "the pause",
            summary.paused_ms / 1_000.0,
            around(self.pause.length()),
        );

        let duration = summary.duration_ms / 1_000.0;
        let ends = case.test.workflows.iter().map(|workflow| self.period(workflow).high);
        let end = Span::of(ends.chain(self.log.load().map(|entry| self.test_time(entry.end)))).high;
        review.expect_within(TIMES, "the duration", duration, around(end));

        let requests =
            summary.metrics.iter().find(|row| row.name == "requests" && row.tags.is_empty());
        let rate = requests.and_then(|row| *row.values.get("rate")?).unwrap_or(f64::NAN);
        let logged = self.count(self.log.load(), |_, _| true);
        review.expect_within(
            TIMES,
            "the throughput times the duration",
            (rate * duration).round(),
            logged,
        );
    }

    fn check_sent(&self, workflow: &'a Workflow, review: &mut Review) {
        let name = step_name(workflow, &workflow.steps[0], self.evidence.case.language);
        let mut sent_by_end_ms: BTreeMap<u64, f64> = BTreeMap::new();
        for row in &self.evidence.series {
            let own = row.sent.filter(|_| row.step == name).unwrap_or(0.0);
            *sent_by_end_ms.entry((row.at_ms + row.length_ms) as u64).or_default() += own;
        }

        let mut sent = 0.0;
        for (end_ms, more) in sent_by_end_ms {
            sent += more;
            let end = self.evidence.log_time(end_ms as f64);
            let logged =
                self.count(self.entries(workflow), |entry, margin| entry.arrival < end + margin);
            review.expect_within(SENT, format_args!("{name} until {end:.1} s"), sent, logged);
        }
        review.expect_within(SENT, name, sent, self.count(self.entries(workflow), |_, _| true));
    }

    fn check_in_flight(&self, review: &mut Review) {
        for row in &self.evidence.series {
            let Some(reported) = row.in_flight else { continue };
            let at = self.evidence.log_time(row.at_ms + row.length_ms);
            let is_open =
                |entry: &Entry, margin| entry.arrival < at + margin && entry.end > at - margin;
            let logged = self.count(self.log.entries.iter(), is_open);
            review.expect_within(IN_FLIGHT, format_args!("at {at:.1} s"), reported, logged);
        }
    }

    fn check_during(&self, review: &mut Review) {
        let test = &self.evidence.case.test;
        for (threshold, result) in self.evidence.thresholds() {
            let Some(range) = &threshold.scope.during else { continue };
            let entries = (test.workflows.iter())
                .filter(|workflow| threshold.scope.selects(workflow, &workflow.steps[0]))
                .flat_map(|workflow| self.entries(workflow))
                .filter(|entry| threshold.metric == Metric::Requests || entry.is_refused());
            let logged = self.count(entries, |entry, margin| {
                (range.start - margin..range.end + margin).contains(&self.test_time(entry.arrival))
            });

            let reported = result.map_or(f64::NAN, |result| result.value.unwrap_or(0.0));
            review.expect_within(DURING, format_args!("{threshold:?}"), reported, logged);
        }
    }

    fn check_account(&self, workflow: &'a Workflow, review: &mut Review) {
        let name = &workflow.name;
        let Some(account) = self.evidence.summary.account_of(name) else {
            return review.expect(PLANNED, false, || format!("{name} has no account"));
        };
        let wanted = account.planned - account.missing_by("scaled_down");
        review.expect_within(PLANNED, name, wanted, self.wanted_load(workflow));

        if workflow.load.is_rate() {
            let logged = self.count(self.entries(workflow), |_, _| true);
            let started = account.done + account.cut + account.repeated;
            review.expect_within(STARTED, name, started, logged);
            review.expect(STARTED, logged.high <= wanted + 1.0, || {
                format!(
                    "{name}: the target got {} requests, but {wanted} were planned",
                    logged.high
                )
            });
        }
    }

    /// The planned load, if a scaling has taken effect as early or as late as is possible.
    fn wanted_load(&self, workflow: &'a Workflow) -> Span {
        let unscaled = workflow.load.planned();
        let scaling = self.log.performed.iter().find_map(|action| match &action.deed {
            Deed::Scale { workflow: name, factor } if *name == workflow.name => {
                Some((action, factor))
            }
            _ => None,
        });
        let (Some((action, factor)), Some(profile)) = (scaling, workflow.load.profile()) else {
            return Span::at(unscaled).widened(1.0);
        };

        let delay = WINDOW + self.hit(Role::Manager).map_or(0.0, |_| ELECTION);
        let times = [self.test_time(action.began), self.test_time(action.ended) + delay];
        let remaining =
            times.map(|at| unscaled - profile.area_until(at - self.period(workflow).low));
        Span::of(remaining.map(|load| unscaled + (factor - 1.0) * load)).widened(SCALING_ROUNDING)
    }

    /// Gaps are compared in test time, because one may begin or end on either side of a pause.
    fn check_gaps(&self, workflow: &'a Workflow, review: &mut Review) {
        let name = &workflow.name;
        let gaps = self.evidence.summary.gaps.iter().filter(|gap| gap.workflow == *name);
        let edges = gaps.flat_map(|gap| [gap.from_ms, gap.to_ms]);
        let edges: Vec<f64> =
            edges.map(|job_ms| self.test_time(self.evidence.log_time(job_ms))).collect();
        let gap = Span::of(edges.iter().copied());

        match self.hole(workflow) {
            None => {
                review.expect(GAPS, edges.is_empty(), || format!("{name} has a gap from {gap}"))
            }
            Some(hole) if edges.is_empty() => {
                review.expect(GAPS, hole.length() <= WINDOW, || {
                    format!("{name} has no gap from {hole}")
                });
            }
            Some(hole) => {
                let start = Span::at(hole.low).widened(WINDOW);
                let end = Span::at(hole.high).widened(WINDOW);
                review.expect_within(GAPS, format_args!("its start in {name}"), gap.low, start);
                review.expect_within(GAPS, format_args!("its end in {name}"), gap.high, end);
            }
        }
    }

    /// The test time from the victim's last request of a workflow to the first of its successor.
    fn hole(&self, workflow: &'a Workflow) -> Option<Span> {
        let (fault, signal) = self.hit(Role::Worker)?;
        let known = self.entries(workflow).filter(|entry| entry.worker.is_some());
        let (own, others): (Vec<&Entry>, Vec<&Entry>) =
            known.clone().partition(|entry| entry.worker == fault.victim);

        // A workflow that had not started may have been meant for the victim.
        let before = known.filter(|entry| entry.arrival < fault.began);
        let senders: BTreeSet<_> = before.map(|entry| &entry.worker).collect();
        if !senders.is_empty() && own.is_empty() {
            return None;
        }

        // A looping VU is busy until its response arrives, but a rate only needs its requests to start.
        let busy_until = |entry: &&Entry| match workflow.load {
            _ if signal == Signal::Kill => fault.began,
            Load::Vus { .. } => entry.end,
            _ => entry.arrival,
        };
        let stopped = own.iter().map(busy_until).fold(fault.began, f64::max);

        // A successor on a worker that already runs the workflow is known by the numbers of its VUs.
        let vus: BTreeSet<&String> = own.iter().map(|entry| &entry.vu).collect();
        let successor =
            others.iter().find(|it| !senders.contains(&it.worker) || vus.contains(&it.vu));
        let resumed = successor.map_or(f64::INFINITY, |entry| self.test_time(entry.arrival));

        let period = self.period(workflow);
        let start = self.test_time(stopped).clamp(period.low, period.high);
        Some(Span::new(start, resumed.clamp(start, period.high)))
    }
}
