//! The view of a running job.

pub(crate) mod rates;
pub(crate) mod recent;

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{Exchange, Histogram, Stats};
use hyperscale_model::{JobState, Outcome, Time, WorkflowIndex};
use hyperscale_plan::{LoadKind, Plan, Steering, StepIndex, VuRecord};
use hyperscale_record::{RunRecord, Statistics};
use hyperscale_results::{
    CurrentStats, ErrorSummary, ExampleView, IdleView, Latency, LiveStep, LiveView, MetricSummary,
    ScaleView, ThresholdView, millis,
};
use hyperscale_wire::WorkflowState;

use self::rates::{CurrentRates, RateTracker};
use self::recent::{WindowSummary, just_ended};
use crate::datacenters::datacenter_rows;
use crate::rows::rows_views;
use crate::saturation::GeneratorSaturation;
use crate::timeline::{Clock, Timeline};

/// Period over which the live view assesses generator saturation.
const SATURATION_PERIOD: Duration = Duration::from_secs(10);

/// What holds only at this moment, and so is in no record.
#[derive(Debug)]
pub struct Present<'a> {
    /// The gate's time, by which `rates` notices silent attempts.
    pub now: Time,
    /// The newest windows of each attempt.
    pub rates: &'a RateTracker,
    /// The newest windows of the job.
    pub recent: Vec<WindowSummary>,
    /// The thresholds at their last evaluation.
    pub thresholds: &'a [ThresholdView],
    /// The name of the test.
    pub name: &'a str,
    /// The phase of the job.
    pub state: JobState,
    /// The combined effect of all requests to pause, resume, or scale the job.
    pub steering: Steering,
    /// What its load is waiting for.
    pub waiting_for: Option<String>,
}

/// The current progress and metrics of a job, as the terminal and the web UI show them. It reads
/// only totals and the newest windows, so its cost does not grow with the length of the job.
#[must_use]
pub fn live_view(record: &RunRecord<'_>, present: Present<'_>) -> LiveView {
    let Present { now, rates, steering, .. } = present;
    let RunRecord { plan, statistics, .. } = record;
    let elapsed = record.now;
    let directed = record.commands.vu_records();

    let merged = statistics.merged();
    let latency = merged.latency();
    let outcomes = merged.outcomes();
    let just_ended = just_ended(statistics);
    let timeline = Timeline::live(record);
    let attempts = timeline.running_attempts();
    let current = rates.current_rates(now, attempts.iter().copied());
    let with_arrival_rate = attempts.into_iter().filter(|attempt| {
        let workflow = plan.workflow(attempt.shard.workflow);
        workflow.is_some_and(|workflow| workflow.load.kind() == LoadKind::Arrivals)
    });
    let arrivals = rates.current_rates(now, with_arrival_rate);

    // The load on the generators, in the newest windows that all attempts have reported.
    let newest = statistics.complete_until();
    let last_windows = |period| statistics.series().recent(newest.saturating_sub(period), newest);
    let busiest_permille = last_windows(Duration::from_secs(1))
        .map(|(_, point)| point.busiest_core)
        .max()
        .unwrap_or(0);
    let saturation = GeneratorSaturation::of(
        last_windows(SATURATION_PERIOD).map(|(_, point)| (statistics.series().window(), point)),
    );
    // A bottleneck must last for a fixed minimum time, and for a tenth of the test. The live
    // view sees only the last seconds, so it turns the second condition off.
    let ignored_test_duration = Duration::ZERO;
    let generator_limited = saturation.is_bottleneck(ignored_test_duration) && {
        let mut recent = Stats::<Histogram>::default();
        for (_, point) in last_windows(SATURATION_PERIOD) {
            recent.merge(&point.stats);
        }
        saturation.affects_results(plan, &recent)
    };

    // A gap is planned load that was not sent, for example because a worker was lost.
    let gaps = timeline.gaps(&|worker| record.node_name(worker));
    // For data files whose rows may be used only once, the view shows how many were sent.
    let unique_row_usage = rows_views(plan, &record.rows());

    // The clock gives the test time, which excludes waits and pauses, unlike `elapsed`.
    let clock = timeline.clock();
    LiveView {
        job: record.job,
        name: present.name.to_owned(),
        state: present.state,
        elapsed_ms: millis(elapsed),
        load_started_ms: millis(clock.origin()),
        planned_ms: expected_end(record, clock).map(millis),
        // There is a total only if every workflow has a known number of iterations.
        planned_iterations: plan
            .workflows
            .iter()
            .map(|workflow| workflow.load.iterations())
            .try_fold(0u64, |sum, iterations| sum.checked_add(iterations?)),
        workflows: workflow_states(record),
        vus: statistics.vus(elapsed),
        vus_max: if !directed.is_empty() {
            directed.iter().map(VuRecord::peak_vus).sum()
        } else {
            plan.workflows.iter().map(|workflow| workflow.load.vus_max()).sum()
        },
        planned_rate: if steering.is_paused { 0.0 } else { timeline.planned_rate() },
        // The `sum` of no values would be -0.
        request_rate: current.requests.values().fold(0.0, |sum, rate| sum + rate),
        iteration_rate: current.iterations,
        arrival_iteration_rate: Some(arrivals.iterations),
        no_data: current.lacks_data,
        in_flight: current.in_flight,
        oldest_request_ms: millis(current.oldest),
        requests: outcomes.total(),
        failed: outcomes.failed(),
        iterations: merged.iterations,
        dropped: merged.dropped,
        latency_us: Latency::of(&latency),
        current: CurrentStats::of(&just_ended.outcomes(), &just_ended.latency()),
        recent: present.recent,
        steps: live_steps(plan, &merged, &current, &just_ended),
        metrics: MetricSummary::recorded(plan, &merged, clock.run_time()),
        thresholds: present.thresholds.to_vec(),
        gaps,
        rows: unique_row_usage,
        datacenters: datacenter_rows(record, |part| statistics.of_part(part)),
        lag_p99_us: Latency::of(&merged.lag).p99,
        busy_share: f64::from(busiest_permille) / 1e3,
        generator_limited,
        examples: live_examples(statistics, plan),
        errors: ErrorSummary::live(plan, &merged, statistics.errors.table()),
        idle: IdleView::all(&clock.test),
        warmup_ms: clock
            .warmup
            .map(|span| clock.in_job(span))
            .map(|(from, to)| (millis(from), millis(to))),
        paused: steering.is_paused,
        waiting_for: present.waiting_for,
        scales: plan
            .workflows
            .iter()
            .zip(0..)
            .map(|(workflow, index)| {
                let amount = steering.amounts.get(&WorkflowIndex(index)).copied();
                ScaleView::of(workflow, amount)
            })
            .collect(),
    }
}

/// The name of each workflow, with its state in the first datacenter that has reported.
fn workflow_states(record: &RunRecord<'_>) -> Vec<(String, String)> {
    let states = record.plan.workflows.iter().enumerate().map(|(index, workflow)| {
        let report = record.workflow_reports(index).next();
        let label = report.map_or("waiting", |report| state_label(&report.state));
        (workflow.name.clone(), label.to_owned())
    });
    states.collect()
}

/// The job time at which the load will end if there are no further waits or pauses.
fn expected_end(record: &RunRecord<'_>, clock: &Clock) -> Option<Duration> {
    if record.plan.is_ended_by_director() {
        return None;
    }

    // Where a workflow runs in several datacenters, the last one decides.
    let end_in_test_time = record.plan.expected_end(|index| {
        let reports = || record.workflow_reports(index);
        let started = reports().filter_map(|workflow| workflow.started).max();
        let is_over = reports().all(|workflow| workflow.ended.is_some());
        let ended =
            if is_over { reports().filter_map(|workflow| workflow.ended).max() } else { None };
        (started.map(|at| clock.test.test_time(at)), ended.map(|at| clock.test.test_time(at)))
    })?;

    let extension = record.reports().map(|report| report.deadline_extension).max();
    let deadline = record.plan.run.deadline + extension.unwrap_or(Duration::ZERO);
    let idle_time = record.now.saturating_sub(clock.now);
    Some((end_in_test_time + idle_time).min(deadline))
}

const fn state_label(state: &WorkflowState) -> &'static str {
    match state {
        WorkflowState::Waiting => "waiting",
        WorkflowState::Ready => "waiting for cores",
        WorkflowState::Placed => "preparing",
        WorkflowState::Running => "running",
        WorkflowState::Ended(status) => status.as_str(),
    }
}

/// An example of each step and outcome that failed: the latest.
fn live_examples(statistics: &Statistics, plan: &Plan) -> Vec<ExampleView> {
    let mut latest: BTreeMap<(StepIndex, &str), &Exchange> = BTreeMap::new();
    for exchange in &statistics.exchanges {
        let key = (exchange.step, exchange.outcome.as_str());
        if latest.get(&key).is_none_or(|known| known.at <= exchange.at) {
            latest.insert(key, exchange);
        }
    }
    let mut latest: Vec<&Exchange> = latest.into_values().collect();
    latest.sort_by_key(|exchange| exchange.at);

    let first_line = |text: &str| text.lines().next().unwrap_or_default().to_owned();
    latest
        .into_iter()
        .map(|exchange| ExampleView {
            step: plan
                .steps
                .get(exchange.step.get())
                .map_or_else(String::new, |step| step.name.clone()),
            outcome: exchange.outcome.as_str().to_owned(),
            at_ms: u64::try_from(exchange.at.as_millis()).unwrap_or(u64::MAX),
            error: match first_line(&exchange.error) {
                error if error.is_empty() => first_line(&exchange.answer),
                error => error,
            },
        })
        .collect()
}

fn live_steps(
    plan: &Plan,
    merged: &Stats<Histogram>,
    current: &CurrentRates,
    just_ended: &Stats<Histogram>,
) -> Vec<LiveStep> {
    let just_ended: BTreeMap<_, _> =
        just_ended.steps_and_parts().map(|(index, part, step)| ((index, part), step)).collect();
    merged
        .steps_and_parts()
        .map(|(index, part, step)| LiveStep {
            name: plan.names().step_or_part(index, part),
            requests: step.outcomes.total(),
            failed: step.outcomes.failed(),
            rate: current.requests.get(&(index, part.map(Into::into))).copied().unwrap_or(0.0),
            latency_us: Latency::of(&step.latency),
            current: just_ended
                .get(&(index, part))
                .and_then(|step| CurrentStats::of(&step.outcomes, &step.latency)),
            failures: step
                .outcomes
                .iter()
                .filter(|(outcome, count)| *count > 0 && *outcome != Outcome::Ok)
                .map(|(outcome, count)| (outcome.as_str().to_owned(), count))
                .collect(),
        })
        .collect()
}
