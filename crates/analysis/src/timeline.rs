//! The timeline of a job: when its load ran, and what is missing from it.
//!
//! A [`RunRecord`] has only facts. The [`Timeline`] sets them against the [`PlannedLoad`], and every
//! figure about load and time is a view of the result, while the job runs and after it has ended:
//!
//! ```text
//! facts ─┬─ runs ──────────────────── clock ── thresholds' periods, rates
//!        ├─ planned load ──────────────────── charts
//!        └─ interruptions ── accounts ─┬───── gaps
//!                                      └───── evidence for thresholds ── stages
//! ```
//!
//! | Module | Question |
//! |---|---|
//! | `runs` | When did each workflow start and end in each datacenter? |
//! | `clock` | How do those times convert to test time, and which time does a rate cover? |
//! | `planned` | Which load was due, after pauses, scaling, and a director's commands? |
//! | `interruptions` | Which part of that load did no attempt cover? |
//! | `account` | How much was done, interrupted, or missing, and why? |
//! | `gaps` | When did the target receive less load? |
//! | `evidence` | In which period was the missing load due, and which requests may be unreported? |
//! | `stages` | How does all of that divide among the stages of a load? |
//!
//! `docs/internals/architecture.md` defines *part*, *shard*, and *attempt*. Times are job times
//! unless their names say otherwise.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{Account, LoadCause};
use hyperscale_model::{AttemptId, PartIndex, WorkflowIndex};
use hyperscale_plan::{Load, LoadKind, PlannedLoad};
use hyperscale_record::{PartRole, RunRecord};
use hyperscale_results::{
    AccountView, DatacenterSkew, GapView, LoadShape, Schedule, Share, millis,
};

use self::account::Accounts;
pub(crate) use self::clock::Clock;
use self::facts::Facts;
pub(crate) use self::facts::JobProgress;
pub use self::gaps::GapStart;
pub(crate) use self::lifecycle::Lifecycle;
pub(crate) use self::rates::{replace_rates, separate_lifecycle};
use self::runs::Runs;
pub(crate) use self::stages::{StageInput, stages};
use crate::verdict::evidence::DatacenterLoad;
use crate::waits::view::add_stall_times;

mod account;
mod clock;
mod evidence;
mod facts;
mod gaps;
mod interruptions;
mod lifecycle;
mod lost_datacenter;
mod planned;
mod rates;
mod runs;
mod shared_iterations;
mod shortage;
mod skew;
mod stages;

/// A start and an end.
type Span = (Duration, Duration);

/// What follows from the facts of a job at one moment.
#[derive(Debug)]
pub struct Timeline<'a> {
    facts: Facts<'a>,
    runs: Runs<'a>,
    clock: Clock,
    /// Most readers of a running job need only the clock.
    accounts: OnceCell<Accounts<'a>>,
}

impl<'a> Timeline<'a> {
    /// Derives the timeline of a running job. It depends on nothing but the facts, and not on their
    /// order.
    #[must_use]
    pub fn live(record: &'a RunRecord<'a>) -> Self {
        Self::of(record, JobProgress::Running)
    }

    pub(crate) fn of(record: &'a RunRecord<'a>, progress: JobProgress) -> Self {
        let facts = Facts::of(record, progress);
        let mut runs = Runs::of(&facts);
        let accounts = OnceCell::new();
        let mut length = facts.now;

        // Time after the last load would lower all rates, so the end of a job is moved back to it.
        if facts.progress != JobProgress::Running {
            let accounts = accounts.get_or_init(|| Accounts::of(&facts, &runs));
            runs.drop_last_waits(&facts, |workflow| accounts.lacks_only_rows(workflow));
            if facts.progress == JobProgress::Ended {
                length = runs.last_end().unwrap_or(length);
            }
            runs.drop_stop_listeners(&facts);
        }

        let clock = Clock::of(&facts, &runs, length);
        Self { facts, runs, clock, accounts }
    }

    /// The clock at the present, or at the end of the last workflow if the job has ended.
    #[must_use]
    pub const fn clock(&self) -> &Clock {
        &self.clock
    }

    /// The clock at an earlier job time, without the time that workflows have run since.
    #[must_use]
    pub fn clock_at(&self, at: Duration) -> Clock {
        Clock::of(&self.facts, &self.runs, at).without_later_runs()
    }

    /// The job time at which the warm-up ends, as far as that is known at the job time `at`.
    /// Metrics prove that a workflow has run since `running_since`, which may not be reported yet.
    #[must_use]
    pub fn warmup_end(
        &self,
        workflow: WorkflowIndex,
        running_since: Duration,
        at: Duration,
    ) -> Option<Duration> {
        let runs = self.runs.with_start(workflow, running_since);
        let clock = Clock::of(&self.facts, &runs, at);
        clock.warmup.map(|warmup| clock.in_job(warmup).1)
    }

    /// The job time at which a workflow started in its first datacenter.
    #[must_use]
    pub fn start_of(&self, workflow: WorkflowIndex) -> Option<Duration> {
        self.runs.first_start(workflow)
    }

    /// The job time at which the last load ended in its first datacenter.
    #[must_use]
    pub fn load_end(&self) -> Option<Duration> {
        let workflows = self.facts.workflows();
        let loads = workflows.filter(|(_, workflow)| !matches!(workflow.load, Load::Once { .. }));
        loads.filter_map(|(index, _)| self.runs.first_end(index)).max()
    }

    /// The earliest job time from which metrics are still expected, if any are.
    #[must_use]
    pub fn metrics_awaited_from(&self) -> Option<Duration> {
        self.runs.metrics_awaited_from(&self.facts, &self.running_attempts())
    }

    /// The attempts that have reported and are not known to be over, in order.
    #[must_use]
    pub fn running_attempts(&self) -> Vec<AttemptId> {
        let closed = self.facts.early_ends();
        let is_running = |id: &AttemptId| {
            let part = self.facts.part(id.shard.part);
            part.is_some_and(|part| part.may_run(id.shard.workflow)) && !closed.contains_key(id)
        };
        self.facts.measured.unfinished().filter(is_running).collect()
    }

    /// The workflows with an attempt that was lost before its last window. If only its last
    /// iterations were running, this leaves no gap.
    #[must_use]
    pub fn workflows_with_lost_metrics(&self) -> BTreeSet<WorkflowIndex> {
        use LoadCause::{CoreLost, NoProgress, WorkerLost};

        let closed = self.facts.early_ends();
        let unfinished = self.facts.measured.unfinished();
        let lost = unfinished
            .filter(|id| matches!(closed.get(id), Some(WorkerLost | CoreLost | NoProgress)));
        lost.map(|id| id.shard.workflow).collect()
    }

    /// The workflow with the least overlap in time between its datacenters.
    #[must_use]
    pub fn largest_skew(&self) -> Option<DatacenterSkew> {
        skew::largest_skew(&self.facts, &self.runs)
    }

    /// The whole load of a workflow, once it has started.
    #[must_use]
    pub fn planned_load(&self, workflow: WorkflowIndex) -> Option<PlannedLoad<'a>> {
        self.runs.first_start(workflow)?;
        planned::of_job(&self.facts, &self.runs, workflow)
    }

    /// The iterations per second that all arrival rates should start now.
    #[must_use]
    pub fn planned_rate(&self) -> f64 {
        let loads = self.facts.workflows().filter_map(|(index, _)| self.planned_load(index));
        let rates = loads.filter(|planned| planned.schedule().kind() == LoadKind::Arrivals);
        // The `sum` of no values would be -0.
        rates.fold(0.0, |total, planned| total + planned.intensity(self.facts.now))
    }

    /// The planned load for the windows of charts.
    #[must_use]
    pub fn schedule(&self) -> Schedule<'a> {
        let loads = self.facts.workflows().map(|(index, _)| self.planned_load(index));
        let datacenters = self.facts.parts.iter().map(|part| Share {
            name: part.datacenter.to_string(),
            share: if part.role == PartRole::Cleanup { 0.0 } else { part.slice.share() },
        });
        Schedule::new(self.facts.plan, loads.collect(), datacenters.collect())
    }

    /// The periods in which the target did not receive part of the load, in order. `name_of` names
    /// a worker that has not reported its name.
    #[must_use]
    pub fn gaps(&self, name_of: &dyn Fn(hyperscale_model::NodeId) -> String) -> Vec<GapView> {
        gaps::gap_views(&self.facts, self.accounts(), name_of)
    }

    /// The start of each interruption in a datacenter, even if no load is missing yet.
    #[must_use]
    pub fn gap_starts(&self, part: PartIndex) -> Vec<GapStart> {
        gaps::gap_starts(&self.facts, &self.runs, part, self.clock.origin())
    }

    /// The sent and missing load of each datacenter that the test asked for, over test time.
    #[must_use]
    pub fn sent_load(&self) -> Vec<DatacenterLoad> {
        evidence::sent_load(&self.facts, &self.runs, self.accounts(), &self.clock)
    }

    /// The account of each workflow. `sent` is the result of [`Self::sent_load`], which adds the
    /// causes that only the whole course of a run shows.
    #[must_use]
    pub fn account_views(&self, sent: &[DatacenterLoad]) -> Vec<AccountView> {
        let mut views = Vec::new();
        for (index, workflow) in self.facts.workflows() {
            let datacenters = sent.iter().filter(|datacenter| !datacenter.is_left_out);
            let loads =
                datacenters.filter_map(|datacenter| datacenter.workflows.get(usize::from(index.0)));

            let mut total: Account = account::of_left_out(&self.facts, workflow);
            loads.clone().for_each(|load| total.add(&load.account));

            let mut view = AccountView::new(self.facts.plan, workflow, &total);
            add_stall_times(&mut view, loads);
            view.shape = self.directed_shape(index).or(view.shape);
            views.push(view);
        }
        views
    }

    /// The shared iterations of a part that no attempt has drawn, with the counters that they raise.
    pub fn dropped_iterations(
        &self,
        part: PartIndex,
    ) -> impl Iterator<Item = (&[hyperscale_metrics::SeriesKey], u64)> {
        let runs = self.accounts().runs().filter(move |run| run.part == part);
        let dropped = runs.filter_map(|run| run.dropped.as_ref());
        dropped.map(|dropped| (dropped.counters.as_slice(), dropped.count))
    }

    fn accounts(&self) -> &Accounts<'a> {
        self.accounts.get_or_init(|| Accounts::of(&self.facts, &self.runs))
    }

    /// The peak and the duration that a director has given a workflow, which baselines compare.
    fn directed_shape(&self, workflow: WorkflowIndex) -> Option<LoadShape> {
        let record = self.facts.commands.record_of(workflow)?;
        let planned = self.planned_load(workflow)?;
        let load = planned.schedule();

        let (takeover, _) = record.levels().next()?;
        let vus_at_takeover = load.vus_at(planned.load_time(takeover)).unwrap_or(0);
        let end = planned::open_end(&self.facts, &self.runs, workflow);
        let duration = end.map_or(Duration::MAX, |end| planned.load_time(end)).min(load.duration());

        Some(LoadShape {
            peak: record.peak_vus().max(vus_at_takeover).into(),
            is_rate: false,
            duration_ms: Some(millis(duration)),
        })
    }
}
