//! Live views and events for clients that watch a job.

use std::time::Duration;

use hyperscale_analysis::{Present, WindowSummary};
use hyperscale_model::{DatacenterId, JobId, Time};
use hyperscale_results::LiveView;

use crate::Gate;
use crate::owner::millis;
use crate::watching::{JobUpdate, WatchRequest, Watcher, events_after};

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
        let recent = owned.recent.summarize(&owned.statistics);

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

        let record =
            owned.record_with_names(state, self.elapsed(now, job), self.datacenters.names());
        let present = Present {
            now,
            rates: &owned.rates,
            recent,
            thresholds: &owned.thresholds,
            name: &state.name,
            state: self.job_state(job, state),
            steering: state.steering(),
            waiting_for: self.waiting_for(now, job, state),
        };
        let mut view = hyperscale_analysis::live_view(&record, present);

        for datacenter in &mut view.datacenters {
            let id = DatacenterId::from(datacenter.name.as_str());
            datacenter.silent_for_ms = self.datacenters.silence(now, &id).map(millis);
        }
        Some(view)
    }
}
