//! Detects an application that has been replaced by another page, such as one about maintenance. Its
//! requests are redirected, so they still succeed.

use std::collections::BTreeMap;

use hyperscale_metrics::{SparseHistogram, StepStats};
use hyperscale_model::Outcome;
use hyperscale_results::Objection;

use super::EndedRun;
use super::ending::REQUESTS_MIN;

/// The requests of one step.
#[derive(Debug, Default)]
struct Course {
    /// Those that were answered without a redirect, with the job times of the first and the last.
    direct: u64,
    first_direct_ms: u64,
    last_direct_ms: u64,
    /// Those that were redirected, up to the last direct one and after it.
    redirected_before: u64,
    redirected_after: u64,
}

impl EndedRun<'_> {
    /// Objects if all steps that the target used to answer are redirected from some time on.
    pub(super) fn final_redirects(&self) -> Option<Objection> {
        let mut courses = BTreeMap::<_, Course>::new();
        for point in self.by_due {
            for (index, part, step) in
                point.stats.steps_and_parts().filter(|(index, ..)| self.is_load(*index))
            {
                let course = courses.entry((index, part)).or_default();
                let redirected = redirects_of(step);
                course.redirected_after += redirected;

                let direct = step.outcomes[Outcome::Ok].saturating_sub(redirected);
                if direct > 0 {
                    if course.direct == 0 {
                        course.first_direct_ms = point.at_ms;
                    }
                    course.direct += direct;
                    course.last_direct_ms = point.at_ms;
                    course.redirected_before += std::mem::take(&mut course.redirected_after);
                }
            }
        }

        // A page such as a login form is rightly redirected after each VU's first visit.
        let vus = self.by_due.iter().map(|point| u64::from(point.vus)).max()?;
        let has_turned = |course: &&Course| {
            course.redirected_after >= REQUESTS_MIN
                && course.direct > vus.max(course.redirected_before)
        };
        let turned = || courses.values().filter(has_turned).map(|course| course.last_direct_ms);
        let (first_ms, last_ms) = (turned().min()?, turned().max()?);

        // In a script, the page at the end of the redirects is a new step.
        let has_survived = |course: &Course| {
            course.direct > 0
                && course.first_direct_ms < first_ms
                && course.last_direct_ms > last_ms
                && course.redirected_after == 0
        };
        let since_ms = last_ms.saturating_sub(self.load_started_ms);
        (!courses.values().any(has_survived)).then_some(Objection::Redirected { since_ms })
    }
}

/// A test file counts a request with its redirects, and a script counts each response.
fn redirects_of(step: &StepStats<SparseHistogram>) -> u64 {
    let responses =
        step.statuses.iter().filter(|(status, _)| matches!(status, 301..=303 | 307 | 308));
    step.redirected.max(responses.map(|(_, count)| count).sum())
}
