//! The conclusions that are drawn from a finished result.

use hyperscale_metrics::{Measure, Scraped, SlowRequest, SparseHistogram, Stats};
use hyperscale_results::{Incident, JobResult, PeriodStats, SeriesPoint};

use crate::capacity::conclude_trial;
use crate::compare::compare_builds;
use crate::incidents::{Findings, set_claims};
use crate::ramp::find_ramp_limit;
use crate::server_statistics::server_summaries;
use crate::soak::find_soak;
use crate::spike::find_spike;
use crate::timings::slow_view;
use crate::warmup::after_warmup_of_period;

/// Adds the latency analysis and the findings about the target's limit. `by_due` is the job's
/// series with each request counted at the time at which it was due.
pub fn add_analysis(
    result: &mut JobResult,
    by_due: &[SeriesPoint],
    slowest: &[SlowRequest],
    scraped: &Scraped,
) {
    add_slowest_requests(result, slowest);
    add_target_metrics(result, scraped);
    result.summary.after_warmup = crate::warmup::after_warmup(result, by_due);

    // The order matters: the answers depend on the incidents, and a trial can replace the findings.
    let after_warmup = PeriodStats::between(by_due, result.warmup_end_ms(), u64::MAX);
    result.summary.servers = server_summaries(result, after_warmup, scraped);
    let findings = Findings::of(result, after_warmup, scraped);
    add_answers(result, after_warmup, &findings.incidents);

    let claims = findings.claims(result, after_warmup);
    result.summary.causes = findings.causes;
    set_claims(&mut result.summary, claims);
    conclude_trial(result);
    compare_builds(result, by_due);
    result.summary.withhold_pass(result.plan.policies.own_verdict);
}

/// Answers the question that the shape of the planned load asks.
fn add_answers(result: &mut JobResult, series: &[SeriesPoint], incidents: &[Incident]) {
    let spike = find_spike(result, series, incidents);
    let is_other_shape = spike.is_none() && result.plan.run.searching.is_none();

    result.summary.ramp = find_ramp_limit(result, series, incidents).filter(|_| spike.is_none());
    result.summary.soak = find_soak(result, series).filter(|_| is_other_shape);
    result.summary.spike = spike;
}

/// Replaces the metrics after the warm-up, if `by_due` has only coarse histograms for them.
pub(crate) fn refine_after_warmup(
    result: &mut JobResult,
    by_due: &[SeriesPoint],
    exact: &Stats<SparseHistogram>,
) {
    let Some(during_ms) = result.summary.after_warmup.as_ref().map(|after| after.during_ms) else {
        return;
    };

    let mut after = PeriodStats::in_range(by_due, result.warmup_end_ms(), u64::MAX);
    after.stats = Stats::default();
    after.stats.merge(exact);
    result.summary.after_warmup = after_warmup_of_period(result, during_ms, &after);
}

fn add_slowest_requests(result: &mut JobResult, slowest: &[SlowRequest]) {
    for slow in slowest {
        let name = result.plan.names().step_or_part(slow.step, slow.part.as_deref());
        if let Some(step) = result.summary.steps.iter_mut().find(|step| step.name == name) {
            step.slowest.push(slow_view(&result.plan, slow));
        }
    }
}

fn add_target_metrics(result: &mut JobResult, scraped: &Scraped) {
    result.target_metrics = scraped.values();
    result.summary.scrape_problems = scraped.problems().cloned().collect();

    let servers = result.target_metrics.iter().flat_map(|metrics| &metrics.servers);
    let mut all = servers.flat_map(|server| &server.series);
    let has_nothing = all.all(|series| series.measure() == Some(Measure::Up))
        && result.summary.scrape_problems.is_empty();
    if has_nothing && !result.plan.run.observe.scrape.is_empty() {
        let problem = "the scrapes found no metric that changed; name those to keep with `metrics`";
        result.summary.scrape_problems.push(problem.to_owned());
    }
}
