//! Live views and events for clients that watch a job.

use std::time::Duration;

use hyperscale_metrics::{Histogram, SparseHistogram, TargetMetrics, Values};
use hyperscale_model::{DatacenterId, JobId, Time, WorkflowIndex};
use hyperscale_results::{
    ChartPlan, ChartWindow, Charts, DatacenterFigures, IdleView, Latency, Limited, LiveView,
    MetricSummary, ScaleView, Schedule, Share, metrics_over_time,
};
use hyperscale_wire::WorkflowState;

use crate::Gate;
use crate::chart_update::{ChartCursor, ChartUpdate};
use crate::owner::clock::pauses;
use crate::owner::{OwnedJob, RECENT_WINDOWS, millis};
use crate::state::Job;
use crate::statistics::Statistics;
use crate::watching::{JobUpdate, WatchRequest, Watcher};

/// Period over which the live view assesses generator saturation.
const SATURATION_PERIOD: Duration = Duration::from_secs(10);
/// A watcher whose charts lag by more than this gets the next page without waiting.
const BEHIND: Duration = Duration::from_secs(3);
/// Maximum cells (step × datacenter × window) in one response, which must fit in a message between
/// The target's metrics are sent whole, with one in this many windows.
const TARGET_EVERY: u64 = 8;
/// gates.
const CHART_CELLS_MAX: usize = 2_000;

impl Gate {
    /// Registers a watcher, which gets the next update. False if this gate does not own the job.
    pub(crate) fn watch(&mut self, now: Time, watcher: Watcher, request: WatchRequest) -> bool {
        let WatchRequest { job, after, charts } = request;
        let is_over = self.state.jobs.get(&job).is_none_or(|job| job.ended.is_some());
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return false };
        owned.watchers.push((watcher, request));
        // New and lagging watchers get the next page at once.
        let complete = owned.statistics.complete_until();
        let is_behind = charts.is_some_and(|seen| seen.until + BEHIND < complete);
        if owned.last_event > after || is_over || is_behind {
            owned.next_push = now;
            self.update_watchers(now, job);
        }
        true
    }

    /// Sends an update to all watchers, if one is due.
    pub(super) fn update_watchers(&mut self, now: Time, job: JobId) {
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        if now < owned.next_push || owned.watchers.is_empty() {
            return;
        }
        owned.next_push = now + self.config.push;
        let watchers = std::mem::take(&mut owned.watchers);
        if self.is_cut_off(now, job) {
            return watchers.into_iter().for_each(|(watcher, _)| self.respond_cut_off(watcher));
        }
        let view = self.live_view(now, job);
        let state = self.state.jobs.get(&job);
        let is_over = state.is_none_or(|job| job.ended.is_some());
        let Some(owned) = self.owned_jobs.get(&job) else { return };
        let updates: Vec<(Watcher, JobUpdate)> = (watchers.into_iter())
            .map(|(watcher, WatchRequest { after, charts, .. })| {
                let events = owned.events.iter().filter(|event| event.id > after).cloned();
                let view = view.clone().map(Box::new);
                let new = charts.zip(state).map(|(seen, state)| owned.new_charts(job, state, seen));
                (
                    watcher,
                    JobUpdate {
                        events: events.collect(),
                        view,
                        charts: new.map(Box::new),
                        is_over,
                    },
                )
            })
            .collect();
        updates.into_iter().for_each(|(watcher, update)| self.respond(watcher, Ok(update)));
    }

    fn live_view(&self, now: Time, job: JobId) -> Option<LiveView> {
        let state = self.state.jobs.get(&job)?;
        let owned = self.owned_jobs.get(&job)?;
        let elapsed = self.elapsed(now, job);
        let (statistics, plan) = (&owned.statistics, &owned.plan);
        let merged = statistics.merged();
        let mut latency = Histogram::new();
        merged.steps.iter().for_each(|(_, step)| latency.merge_dense(&step.latency));
        let second = Duration::from_secs(1);
        let newest = statistics.complete_until();
        let current = owned.rates.current_rates(now, owned.running_attempts(state).into_iter());
        let from = newest.saturating_sub(self.config.window * 60);
        let recent = statistics.series().recent(from, newest).map(|(_, point)| {
            let mut latency = Histogram::new();
            point.figures.steps.iter().for_each(|(_, step)| latency.merge(&step.latency));
            let outcomes = point.figures.outcomes();
            (outcomes.total(), outcomes.failed(), Latency::of(&latency).p95)
        });
        let mut recent: Vec<(u64, u64, f64)> = recent.rev().take(RECENT_WINDOWS).collect();
        recent.reverse();
        let busiest = statistics
            .series()
            .recent(newest.saturating_sub(second), newest)
            .map(|(_, point)| point.busiest_core)
            .max()
            .unwrap_or(0);
        let lately = statistics.series().recent(newest.saturating_sub(SATURATION_PERIOD), newest);
        let limited = Limited::of(lately.map(|(_, point)| (self.config.window, point)));
        let reports = || owned.parts.iter().map(|part| part.report.as_ref());
        let steering = state.steering();
        let pauses = pauses(&reports().flatten().collect::<Vec<_>>());
        let workflows = plan.workflows.iter().enumerate().map(|(index, workflow)| {
            let state = reports().flatten().find_map(|report| report.workflows.get(index));
            (workflow.name.clone(), state.map_or("waiting", |s| state_label(&s.state)).to_owned())
        });
        let planned_rate = plan.workflows.iter().enumerate().filter_map(|(index, workflow)| {
            let started =
                reports().flatten().find_map(|report| report.workflows.get(index)?.started)?;
            let index = WorkflowIndex(u16::try_from(index).unwrap_or(u16::MAX));
            let share = steering.amounts.get(&index).map_or(1.0, |amount| amount.share());
            let share = if steering.is_paused { 0.0 } else { share };
            Some(workflow.load.arrivals()?.rate_at(pauses.load_time(started, elapsed)) * share)
        });
        let clock = owned.clock(elapsed);
        // Where a workflow runs in several datacenters, the last decides.
        let expected_end = plan.expected_end(|index| {
            let all = || reports().flatten().filter_map(|report| report.workflows.get(index));
            let is_over = all().all(|workflow| workflow.ended.is_some());
            let ended = all().filter_map(|workflow| workflow.ended).max();
            let started = all().filter_map(|workflow| workflow.started).max();
            [started, ended.filter(|_| is_over)].map(|at| Some(clock.test.at(at?))).into()
        });
        let expected_end = expected_end.map(|end| end + elapsed.saturating_sub(clock.now));
        let outcomes = merged.outcomes();
        Some(LiveView {
            job,
            name: state.name.clone(),
            state: self.job_state(job, state),
            elapsed_ms: millis(elapsed),
            planned_ms: expected_end.map(|end| millis(end.min(owned.deadline()))),
            planned_iterations: (plan.workflows.iter())
                .map(|workflow| workflow.load.iterations())
                .try_fold(0u64, |sum, iterations| sum.checked_add(iterations?)),
            workflows: workflows.collect(),
            vus: statistics.vus(elapsed),
            vus_max: plan.workflows.iter().map(|workflow| workflow.load.vus_max()).sum(),
            planned_rate: planned_rate.fold(0.0, |sum, rate| sum + rate), // `sum` of none is -0.
            request_rate: current.requests.values().fold(0.0, |sum, rate| sum + rate),
            iteration_rate: current.iterations,
            no_data: current.lacks_data,
            in_flight: current.in_flight,
            oldest_request_ms: millis(current.oldest),
            requests: outcomes.total(),
            failed: outcomes.failed(),
            iterations: merged.iterations,
            dropped: merged.dropped,
            latency_us: Latency::of(&latency),
            recent,
            steps: Statistics::live_steps(plan, &merged, &current),
            metrics: MetricSummary::recorded(plan, &merged, clock.now),
            thresholds: owned.thresholds.clone(),
            gaps: owned.live_gaps(state, &|worker| self.datacenters.name_of(worker)),
            rows: hyperscale_results::rows_views(plan, &owned.rows(state)),
            datacenters: (owned.datacenters(state, |part| statistics.of_part(part)).into_iter())
                .map(|figures| {
                    let datacenter = DatacenterId::from(figures.name.as_str());
                    let silent = self.datacenters.silence(now, &datacenter);
                    DatacenterFigures { silent_for_ms: silent.map(millis), ..figures }
                })
                .collect(),
            lag_p99_us: Latency::of(&merged.lag).p99,
            busy_share: f64::from(busiest) / 1e3,
            generator_limited: limited.is_bottleneck(Duration::ZERO),
            examples: statistics.live_examples(plan),
            idle: IdleView::all(&clock.test),
            warmup_ms: clock.warmup.map(|it| <[_; 2]>::from(clock.in_job(it)).map(millis).into()),
            paused: steering.is_paused,
            scales: (plan.workflows.iter().zip(0..))
                .map(|(workflow, index)| {
                    let amount = steering.amounts.get(&WorkflowIndex(index)).copied();
                    ScaleView::of(workflow, amount)
                })
                .collect(),
        })
    }
}

impl OwnedJob {
    /// The job's deadline, plus the largest total extension that a datacenter has granted.
    pub(super) fn deadline(&self) -> Duration {
        let reports = self.parts.iter().filter_map(|part| part.report.as_ref());
        let granted = reports.map(|it| it.share.deadline_extensions.iter().map(|it| it.by).sum());
        self.plan.run.deadline + granted.max().unwrap_or(Duration::ZERO)
    }

    /// The job's datacenters with their shares of the load.
    fn shares(state: &Job) -> Vec<Share> {
        let parts = state.parts.iter().map(|(target, _)| Share {
            name: target.datacenter.to_string(),
            share: target.slice.share(),
        });
        parts.collect()
    }

    /// The planned load so far, including all load changes.
    fn schedule<'a>(&'a self, state: &Job, datacenters: &'a [Share]) -> Schedule<'a> {
        let reports = || self.parts.iter().filter_map(|part| part.report.as_ref());
        let started = |index: usize| {
            reports().filter_map(|report| report.workflows.get(index)?.started).min()
        };
        let starts = (0..self.plan.workflows.len()).map(started).collect();
        let pauses = pauses(&reports().collect::<Vec<_>>());
        let turns = state.steers.iter().flat_map(|(_, steer)| {
            let from = state.started.unwrap_or(steer.at);
            let at = Duration::from_millis(steer.at.0.saturating_sub(from.0));
            steer.amounts.iter().map(move |&(workflow, amount)| (at, workflow, amount))
        });
        let turns = turns.map(|(at, index, amount)| {
            let users = self.plan.workflow(index).map_or(0, |workflow| workflow.load.vus_max());
            let scale_vus = f64::from(amount.scale_vus(users)) / f64::from(users.max(1));
            let is_rate = self.plan.workflow(index).is_some_and(|w| w.load.arrivals().is_some());
            (at, index, if is_rate { amount.share() } else { scale_vus })
        });
        Schedule::new(&self.plan, starts, pauses, turns.collect(), datacenters)
    }

    /// All charts of a job, for its result.
    pub(super) fn all_charts(&self, state: &Job) -> Charts {
        let datacenters = Self::shares(state);
        let schedule = self.schedule(state, &datacenters);
        let points = self.statistics.charts().iter();
        let windows =
            points.map(|(at, length, point)| schedule.window(at, length, point)).collect();
        Charts { windows, datacenters }
    }

    /// The chart windows that are new or changed since `seen`, up to [`CHART_CELLS_MAX`].
    pub(super) fn new_charts(&self, job: JobId, state: &Job, seen: ChartCursor) -> ChartUpdate {
        let datacenters = Self::shares(state);
        let schedule = self.schedule(state, &datacenters);
        let complete = self.statistics.complete_until();
        let (mut windows, mut left) = (Vec::new(), CHART_CELLS_MAX);
        let mut now = ChartCursor { changed: complete, ..seen };
        // Both timelines have the same windows, in the same order.
        let mut series = self.statistics.series().iter().filter(|_| seen.has_metrics).peekable();
        for (at, length, point) in self.statistics.charts().iter() {
            let is_new = at >= seen.until || point.changed() >= seen.changed;
            if !is_new || at + length > complete {
                continue;
            }
            while series.next_if(|(start, ..)| *start < at).is_some() {}
            let same = series.next_if(|(start, ..)| *start == at);
            let metrics = same.map(|(.., same)| metrics_over_time(&self.plan, &same.figures));
            let metrics = metrics.unwrap_or_default();
            let checks = point.sources.iter().map(|source| source.checks.len()).sum::<usize>();
            let cells = point.cells.len() + checks + metrics.iter().map(cells_of).sum::<usize>();
            // At least one window, however large, so that each request makes progress.
            if cells > left && !windows.is_empty() {
                now.changed = seen.changed; // Remaining changes come with the next page.
                break;
            }
            left = left.saturating_sub(cells + 1);
            now.until = now.until.max(at + length);
            windows.push(ChartWindow { metrics, ..schedule.window(at, length, point) });
        }
        let is_first = seen.is_nothing();
        let plan =
            is_first.then(|| ChartPlan::of(job, &self.plan, state.started, datacenters.clone()));
        let has_turn =
            |it: &ChartWindow| (it.at_ms / it.length_ms.max(1)).is_multiple_of(TARGET_EVERY);
        let is_due = !seen.has_metrics && (is_first || windows.iter().any(has_turn));
        let target = is_due.then(|| self.statistics.scraped.values()).flatten().map(rounded);
        ChartUpdate {
            plan,
            windows,
            target,
            seen: now,
            inherited: self.exporting.inherited.at_most,
        }
    }
}

/// The target's metrics with as many digits as a chart shows, which makes them smaller.
fn rounded(mut metrics: TargetMetrics) -> TargetMetrics {
    for value in metrics.series.values_mut().flatten().flatten() {
        *value = format!("{value:.3e}").parse().unwrap_or(*value);
    }
    metrics
}

/// Size of a series in a response, in cells of a few hundred bytes.
fn cells_of<K>((_, values): &(K, Values<SparseHistogram>)) -> usize {
    match values {
        Values::Distribution(histogram) => 1 + histogram.buckets().len() / 64,
        Values::Counter(_) | Values::Gauge(_) | Values::Rate { .. } => 1,
    }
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
