//! Live views and events for clients that watch a job.

use std::time::Duration;

use hyperscale_model::{DatacenterId, JobId, Time, WorkflowIndex};
use hyperscale_plan::{LoadKind, VuRecord};
use hyperscale_results::timeline::Clock;
use hyperscale_results::{
    DatacenterFigures, ErrorSummary, GeneratorSaturation, IdleView, Latency, LiveView,
    MetricSummary, ScaleView,
};
use hyperscale_wire::WorkflowState;

use crate::Gate;
use crate::owner::{OwnedJob, millis};
use crate::state::Job;
use crate::statistics::{Statistics, WindowSummary};
use crate::watching::{JobUpdate, WatchRequest, Watcher, events_after};

/// Period over which the live view assesses generator saturation.
const SATURATION_PERIOD: Duration = Duration::from_secs(10);
/// A watcher whose charts lag by more than this gets the next page without waiting.
const BEHIND: Duration = Duration::from_secs(3);

impl Gate {
    /// Registers a watcher, which gets the next update. False if this gate does not own the job.
    pub(crate) fn watch(&mut self, now: Time, watcher: Watcher, request: WatchRequest) -> bool {
        let WatchRequest { job, after, charts } = request;
        let is_over = self.state.is_over(job);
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
        if self.can_skip_update(now, job) {
            return;
        }

        let elapsed = self.elapsed(now, job);
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        owned.last_push = elapsed;
        let recent = owned.statistics.recent_windows();

        // Each request gets one update, after which its watcher asks again.
        let watchers = std::mem::take(&mut owned.watchers);
        // A gate that reaches neither a majority of gates nor the job's datacenters may have lost
        // the job. Its watchers get an error that sends them to another gate.
        if self.is_cut_off(now, job) {
            for (watcher, _) in watchers {
                self.respond_cut_off(watcher);
            }
            return;
        }

        let view = self.live_view(now, job, recent);
        let state = self.state.jobs.get(&job);
        let is_over = state.is_none_or(|job| job.ended.is_some());
        let Some(owned) = self.owned_jobs.get(&job) else { return };
        let load_started_ms = view.as_ref().map(|view| view.load_started_ms);
        let mut updates = Vec::new();
        // `after` is the last event that a watcher has, and `charts` is its position in the charts,
        // if it wants them.
        for (watcher, WatchRequest { after, charts, .. }) in watchers {
            let charts =
                charts.zip(state).map(|(seen, state)| owned.new_charts(state, elapsed, seen));
            let update = JobUpdate {
                events: events_after(&owned.events, after, load_started_ms),
                view: view.clone().map(Box::new),
                charts: charts.map(Box::new),
                is_over,
            };
            updates.push((watcher, update));
        }

        for (watcher, update) in updates {
            self.respond(watcher, Ok(update));
        }
    }

    /// Whether all watchers only show progress, and already have that of the current period.
    fn can_skip_update(&self, now: Time, job: JobId) -> bool {
        let Some(period) = self.config.progress_period else { return false };
        let Some(state) = self.state.jobs.get(&job) else { return false };
        let Some(owned) = self.owned_jobs.get(&job) else { return false };

        let period_number = |at: Duration| at.as_millis().checked_div(period.as_millis());
        let is_same_period =
            period_number(self.elapsed(now, job)) == period_number(owned.last_push);
        let needs_only_progress = owned
            .watchers
            .iter()
            .all(|(_, request)| request.charts.is_none() && request.after >= owned.last_event);

        is_same_period
            && needs_only_progress
            && state.ended.is_none()
            && self.waiting_for(now, job, state).is_none()
    }

    /// The current progress and metrics of a job, as the terminal and the web UI show them.
    fn live_view(&self, now: Time, job: JobId, recent: Vec<WindowSummary>) -> Option<LiveView> {
        let state = self.state.jobs.get(&job)?;
        let owned = self.owned_jobs.get(&job)?;
        let elapsed = self.elapsed(now, job);
        let statistics = &owned.statistics;
        let plan = &owned.plan;

        let merged = statistics.merged();
        let latency = merged.latency();
        let outcomes = merged.outcomes();
        let just_ended = statistics.just_ended();
        let timeline = owned.live_timeline(state, elapsed);
        let attempts = timeline.running_attempts();
        let current = owned.rates.current_rates(now, attempts.iter().copied());
        let with_arrival_rate = attempts.into_iter().filter(|attempt| {
            let workflow = plan.workflow(attempt.shard.workflow);
            workflow.is_some_and(|workflow| workflow.load.kind() == LoadKind::Arrivals)
        });
        let arrivals = owned.rates.current_rates(now, with_arrival_rate);

        // The load on the generators, in the newest windows that all attempts have reported.
        let newest = statistics.complete_until();
        let last_windows =
            |period| statistics.series().recent(newest.saturating_sub(period), newest);
        let busiest_permille = last_windows(Duration::from_secs(1))
            .map(|(_, point)| point.busiest_core)
            .max()
            .unwrap_or(0);
        let saturation = GeneratorSaturation::of(
            last_windows(SATURATION_PERIOD).map(|(_, point)| (self.config.window, point)),
        );
        // A bottleneck must last for a fixed minimum time, and for a tenth of the test. The live
        // view sees only the last seconds, so it turns the second condition off.
        let ignored_test_duration = Duration::ZERO;
        let generator_limited = saturation.is_bottleneck(ignored_test_duration) && {
            let mut recent = hyperscale_metrics::Stats::<hyperscale_metrics::Histogram>::default();
            for (_, point) in last_windows(SATURATION_PERIOD) {
                recent.merge(&point.stats);
            }
            saturation.affects_results(plan, &recent)
        };

        // A gap is planned load that was not sent, for example because a worker was lost.
        let gaps = timeline.gaps(&|worker| self.datacenters.name_of(worker));
        // For data files whose rows may be used only once, the view shows how many were sent.
        let unique_row_usage = hyperscale_results::rows_views(plan, &owned.rows(state));

        // The steering is the combined effect of all requests to pause, resume, or scale the job.
        let steering = state.steering();
        // The clock gives the test time, which excludes waits and pauses, unlike `elapsed`.
        let clock = timeline.clock();
        Some(LiveView {
            job,
            name: state.name.clone(),
            state: self.job_state(job, state),
            elapsed_ms: millis(elapsed),
            load_started_ms: millis(clock.origin()),
            planned_ms: owned.expected_end(clock, elapsed).map(millis),
            // There is a total only if every workflow has a known number of iterations.
            planned_iterations: plan
                .workflows
                .iter()
                .map(|workflow| workflow.load.iterations())
                .try_fold(0u64, |sum, iterations| sum.checked_add(iterations?)),
            workflows: owned.workflow_states(),
            vus: statistics.vus(elapsed),
            vus_max: if state.direction.has_taken_over() {
                state.direction.records.iter().map(VuRecord::peak_vus).sum()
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
            current: hyperscale_results::CurrentStats::of(
                &just_ended.outcomes(),
                &just_ended.latency(),
            ),
            recent,
            steps: Statistics::live_steps(plan, &merged, &current, &just_ended),
            metrics: MetricSummary::recorded(plan, &merged, clock.run_time()),
            thresholds: owned.thresholds.clone(),
            gaps,
            rows: unique_row_usage,
            datacenters: self.live_datacenters(now, state, owned),
            lag_p99_us: Latency::of(&merged.lag).p99,
            busy_share: f64::from(busiest_permille) / 1e3,
            generator_limited,
            examples: statistics.live_examples(plan),
            errors: ErrorSummary::live(plan, &merged, statistics.errors.table()),
            idle: IdleView::all(&clock.test),
            warmup_ms: clock
                .warmup
                .map(|span| clock.in_job(span))
                .map(|(from, to)| (millis(from), millis(to))),
            paused: steering.is_paused,
            waiting_for: self.waiting_for(now, job, state),
            scales: plan
                .workflows
                .iter()
                .zip(0..)
                .map(|(workflow, index)| {
                    let amount = steering.amounts.get(&WorkflowIndex(index)).copied();
                    ScaleView::of(workflow, amount)
                })
                .collect(),
        })
    }

    /// The metrics of each datacenter, and for how long it has been silent.
    fn live_datacenters(&self, now: Time, state: &Job, owned: &OwnedJob) -> Vec<DatacenterFigures> {
        let mut datacenters = owned.datacenters(state, |part| owned.statistics.of_part(part));
        for datacenter in &mut datacenters {
            let id = DatacenterId::from(datacenter.name.as_str());
            datacenter.silent_for_ms = self.datacenters.silence(now, &id).map(millis);
        }
        datacenters
    }
}

impl OwnedJob {
    /// The name of each workflow, with its state in the first datacenter that has reported.
    fn workflow_states(&self) -> Vec<(String, String)> {
        let states = self.plan.workflows.iter().enumerate().map(|(index, workflow)| {
            let report = self.workflow_reports(index).next();
            let label = report.map_or("waiting", |report| state_label(&report.state));
            (workflow.name.clone(), label.to_owned())
        });
        states.collect()
    }

    /// The job time at which the load will end if there are no further waits or pauses.
    fn expected_end(&self, clock: &Clock, elapsed: Duration) -> Option<Duration> {
        if self.plan.is_ended_by_director() {
            return None;
        }

        // Where a workflow runs in several datacenters, the last one decides.
        let end_in_test_time = self.plan.expected_end(|index| {
            let reports = || self.workflow_reports(index);
            let started = reports().filter_map(|workflow| workflow.started).max();
            let is_over = reports().all(|workflow| workflow.ended.is_some());
            let ended =
                if is_over { reports().filter_map(|workflow| workflow.ended).max() } else { None };
            (started.map(|at| clock.test.test_time(at)), ended.map(|at| clock.test.test_time(at)))
        })?;

        let idle_time = elapsed.saturating_sub(clock.now);
        Some((end_in_test_time + idle_time).min(self.deadline()))
    }

    /// The job's deadline, plus the largest total extension that a datacenter has granted.
    pub(super) fn deadline(&self) -> Duration {
        let granted = self.reports().map(|report| {
            report.scheduling.deadline_extensions.iter().map(|extension| extension.by).sum()
        });
        self.plan.run.deadline + granted.max().unwrap_or(Duration::ZERO)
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
