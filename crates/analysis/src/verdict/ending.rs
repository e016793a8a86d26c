//! The third question of a verdict: was the application still there at the end?
//!
//! A spike or a ramp sends little load at its end, and the last minutes of a soak are a small part of
//! it. So a target that dies and stays dead hardly moves the error rate.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{SparseHistogram, StepIndex, StepStats};
use hyperscale_model::Outcome;
use hyperscale_results::Objection;

use super::EndedRun;
use super::allowance::refused_requests;
use super::expected::ExpectedFailures;
use crate::statistics::chance_of_at_least;

/// Fewer requests are no outage, however healthy the target was before.
pub(super) const REQUESTS_MIN: u64 = 3;
/// The earlier error rate must make the last failures less likely than this.
const CHANCE_MAX: f64 = 0.001;

/// The requests that were due in some time.
#[derive(Debug, Clone, Copy, Default)]
struct Requests {
    served: u64,
    failed: u64,
    unanswered: u64,
}

impl Requests {
    fn of(step: &StepStats<SparseHistogram>, expected: &ExpectedFailures) -> Self {
        let harmless = refused_requests(step).max(expected.count_in(step));
        Self {
            served: step.outcomes[Outcome::Ok] + harmless,
            failed: step.outcomes.failed() - harmless,
            unanswered: step.unanswered(),
        }
    }

    const fn add(&mut self, other: Self) {
        self.served += other.served;
        self.failed += other.failed;
        self.unanswered += other.unanswered;
    }
}

/// The requests of a step, or of the whole load, before and after its last success. It is filled in
/// reverse order.
#[derive(Debug, Default)]
struct Course {
    before: Requests,
    after: Requests,
    /// The job times of the first and the last point that `after` covers.
    from_ms: u64,
    to_ms: u64,
}

impl Course {
    const fn add_earlier(&mut self, requests: Requests, at_ms: u64) {
        if self.before.served + requests.served > 0 {
            self.before.add(requests);
        } else if requests.failed + requests.unanswered > 0 {
            self.after.add(requests);
            self.from_ms = at_ms;
            if self.to_ms < at_ms {
                self.to_ms = at_ms;
            }
        }
    }

    /// Whether chance does not explain this many requests without a success, in one of `courses`.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn is_outage(&self, requests: u64, courses: usize) -> bool {
        let Requests { served, failed, .. } = self.before;
        let usual_rate = (failed + 1) as f64 / (served + failed + 1) as f64;
        requests >= REQUESTS_MIN
            && courses as f64 * chance_of_at_least(requests, requests, usual_rate) < CHANCE_MAX
    }
}

/// A step, with the name of its part if it has any.
type StepKey<'a> = (StepIndex, Option<&'a str>);

#[derive(Debug, Default)]
struct Courses<'a> {
    all: Course,
    steps: BTreeMap<StepKey<'a>, Course>,
    /// The job times of the points in which any request was served.
    served_ms: Vec<u64>,
}

impl<'a> EndedRun<'a> {
    /// Objects if all requests, or all of one step, have failed from some time on.
    pub(super) fn final_outage(&self) -> Option<Objection> {
        let Courses { all, mut steps, served_ms } = self.courses();
        let step_count = steps.len();
        steps.retain(|step, course| course.after.failed > 0 && !self.allows_outage(*step, course));

        let (step, course) = if all.is_outage(all.after.failed, 1) && !steps.is_empty() {
            (None, &all)
        } else {
            // The last requests of a step can also fall into an outage of all that has ended since.
            let fails_alone = |course: &Course| {
                served_ms.iter().any(|at| (course.from_ms + 1..course.to_ms).contains(at))
            };
            let failing = steps.iter().filter(|(_, course)| {
                course.is_outage(course.after.failed, step_count) && fails_alone(course)
            });
            let ((index, part), course) = failing.max_by_key(|(_, course)| course.after.failed)?;
            (Some(self.plan.names().step_or_part(*index, *part)), course)
        };

        let cause = self.main_cause(step.as_deref());
        Some(Objection::Outage {
            step,
            since_ms: self.start_ms(course),
            failed: course.after.failed,
            cause,
        })
    }

    /// Objects if the last requests of the load were never answered. They may have been about to.
    pub(super) fn final_silence(&self) -> Option<Objection> {
        let Courses { all, steps, .. } = self.courses();
        let is_allowed = steps.iter().all(|(step, course)| {
            course.after.unanswered == 0 || self.allows_outage(*step, course)
        });
        (all.is_outage(all.after.failed + all.after.unanswered, 1) && !is_allowed)
            .then(|| Objection::Silence { since_ms: self.start_ms(&all) })
    }

    fn courses(&self) -> Courses<'a> {
        let mut courses = Courses::default();
        for point in self.by_due.iter().rev() {
            let mut all = Requests::default();
            for (index, part, step) in
                point.stats.steps_and_parts().filter(|(index, ..)| self.is_load(*index))
            {
                let requests = Requests::of(step, &self.expected);
                courses.steps.entry((index, part)).or_default().add_earlier(requests, point.at_ms);
                all.add(requests);
            }

            courses.all.add_earlier(all, point.at_ms);
            courses.served_ms.extend((all.served > 0).then_some(point.at_ms));
        }
        courses
    }

    /// Whether a threshold lets all of the last requests of a step fail.
    fn allows_outage(&self, (index, part): StepKey<'_>, course: &Course) -> bool {
        let end = Duration::from_millis(course.to_ms.saturating_sub(self.load_started_ms));
        let mut allowances = self.allowances.iter().filter(|allowance| allowance.accepts(1.0));
        allowances.any(|allowance| {
            allowance.lasts_until(end)
                && allowance.selected_in(index, part) * 2 >= course.after.failed
        })
    }

    const fn start_ms(&self, course: &Course) -> u64 {
        course.from_ms.saturating_sub(self.load_started_ms)
    }
}
