//! Checks of the load that engines send: it never exceeds the plan, and no work is done twice.
//!
//! *Steering* is the state of a job's pauses and scaling. *Load time* is the position in a
//! workflow's schedule, which does not advance during a pause. A *slice* is an attempt's share of
//! the workflow's numbered VUs or iterations.

use std::ops::Range;
use std::time::Duration;

use hyperscale_model::{
    AttemptId, AttemptNumber, JobId, PartId, PartIndex, ShardId, ShardIndex, Time, WorkflowIndex,
};
use hyperscale_plan::{Load, LoadKind, Plan, Slice, Split, Steering, Workflow};

use super::{AttemptTruth, Oracle};
use crate::engine::SentLoad;
use crate::invariant::{CheckResult, violation};

/// Maximum time for all workers to apply a committed steering change, without faults.
const STEERED_WITHIN: Duration = Duration::from_secs(2);
/// The same with faults, including drift. A worker's lease is renewed only together with the
/// change, unless the leader does not know the change, and such a leader is no longer confirmed.
const STEERED_DESPITE_FAULTS_WITHIN: Duration = Duration::from_millis(12_500);
/// Maximum overlap of load: an engine stops within this time.
const TOLERANCE: Duration = Duration::from_millis(100);

/// The steerings that the attempts of a part may follow at some time.
struct AllowedSteerings {
    /// The number of the newest change that every attempt must have applied; 0 if there is none.
    required_version: u64,
    /// The steerings of that change and of all later ones, except those that pause the job.
    unpaused: Vec<Steering>,
}

impl Oracle {
    /// Records and checks the load that an attempt sent during `period`, which is in world time.
    /// Until `excused_until`, faults may have kept new steering from reaching the attempt.
    pub(crate) fn on_load(
        &mut self,
        excused_until: Time,
        period: Range<Time>,
        sent: &SentLoad,
    ) -> CheckResult {
        let job = self.jobs.get(&sent.attempt.shard.job);
        let Some(plan) = job.and_then(|truth| truth.plan.clone()) else {
            return Err(violation!(Unnumbered, "{} has no plan", sent.attempt));
        };
        self.record_draws(&plan, sent)?;
        let Some(workflow @ Workflow { load, .. }) = plan.workflow(sent.attempt.shard.workflow)
        else {
            return Err(violation!(Unnumbered, "{} has no load", sent.attempt));
        };

        // No request may be sent long after the part was stopped, whatever the faults.
        if sent.requests > 0 {
            for facts in &self.committed {
                facts.check_stopped(sent.attempt, period.start)?;
            }
        }

        let truth = self.attempts.entry(sent.attempt).or_default();
        let earlier_vus = truth.active.map(|(_, vus)| vus);
        truth.record_load(sent, period.end);
        if sent.vus == 0 {
            return Ok(()); // Interrupted iterations and cleanup are not scheduled load.
        }

        if earlier_vus.is_none() {
            self.find_rivals(sent.attempt);
        }
        let shard = sent.attempt.shard;
        let job = self.jobs.entry(shard.job).or_default();
        let last_vus = job.last_vus.entry(shard.workflow).or_default();
        *last_vus = *last_vus + sent.vus - earlier_vus.unwrap_or(0);
        let vus_max = *last_vus;

        if workflow.is_directed {
            self.check_directed_load(period.start, sent, workflow)?;
        }
        self.check_steering(excused_until, period.start, sent, load)?;
        self.check_no_overlap(period.start, sent, load.kind())?;

        // An arrival rate is limited by its starts, which `check_steering` has checked.
        if load.kind() == LoadKind::Arrivals {
            return Ok(());
        }

        // The exact count visits every attempt, which is too slow for thousands of workers.
        let allowed = self.allowed_vus(excused_until, period.start, shard, load);
        if vus_max <= allowed {
            return Ok(());
        }
        let vus = self.active_vus(period.start, shard, &plan.run.split);
        if vus > allowed {
            let id = sent.attempt;
            return Err(violation!(LoadWithinPlan, "{vus} users for {id}, {allowed} allowed"));
        }
        Ok(())
    }

    /// Links an attempt that sends its first load with those that have sent the same share: the
    /// attempts of the same shard, and of a shard that is related to it by a split.
    fn find_rivals(&mut self, attempt: AttemptId) {
        let shard = attempt.shard;
        let slice = self.attempts[&attempt].slice.clone();

        let mut rivals = Vec::new();
        for (id, other) in &mut self.attempts {
            let is_related = id.shard.part_id() == shard.part_id()
                && id.shard.workflow == shard.workflow
                && (contains_slice(&slice, &other.slice) || contains_slice(&other.slice, &slice));
            if *id != attempt && other.active.is_some() && (id.shard == shard || is_related) {
                other.rivals.push(attempt);
                rivals.push(*id);
            }
        }
        self.attempts.entry(attempt).or_default().rivals = rivals;
    }

    /// Checks that no unique row and no shared iteration is drawn twice.
    /// A draw has what one iteration takes: a row of each unique source, and its shared number.
    fn record_draws(&mut self, plan: &Plan, sent: &SentLoad) -> CheckResult {
        let attempt = sent.attempt;
        let shard = attempt.shard;
        let truth = self.jobs.entry(shard.job).or_default();

        for &(source, row) in sent.draws.iter().flat_map(|draw| &draw.rows) {
            // Draws list only sources with `on_end: stop`, so no row may be recycled.
            let Some(row) = row.filter(|row| *row < plan.data[source.get()].rows) else {
                return Err(violation!(UniqueRows, "a draw of {attempt} finds no row"));
            };
            if !truth.rows.entry(source).or_default().insert(row) {
                return Err(violation!(UniqueRows, "row {row} is sent twice, now by {attempt}"));
            }
        }

        let total = plan.workflow(shard.workflow).and_then(|workflow| workflow.load.iterations());
        // With `Split::Each`, every part runs its own copy of all iterations.
        let copy = (plan.run.split == Split::Each).then_some(shard.part);
        for number in sent.draws.iter().filter_map(|draw| draw.iteration) {
            if Some(number) >= total || !truth.iterations.insert((copy, shard.workflow, number)) {
                return Err(violation!(
                    IterationsOnce,
                    "{attempt} runs iteration {number} of {total:?} again"
                ));
            }
        }
        Ok(())
    }

    /// Checks that load follows the newest committed steering, also after takeovers.
    fn check_steering(
        &mut self,
        excused_until: Time,
        at: Time,
        sent: &SentLoad,
        load: &Load,
    ) -> CheckResult {
        let id = sent.attempt;
        let AllowedSteerings { required_version, unpaused } =
            self.allowed_steerings(excused_until, at, id.shard.part_id());
        let truth = self.attempts.entry(id).or_default();

        // These versions are the datacenter's `load_version`, not the gates' `Steering::version`.
        if sent.steering_version < truth.steering_version.max(required_version) {
            return Err(violation!(
                LoadWithinPlan,
                "{id} has steering version {} at {at}; it needs {required_version} and had {}",
                sent.steering_version,
                truth.steering_version
            ));
        }
        truth.steering_version = sent.steering_version;

        if unpaused.is_empty() {
            return Err(violation!(LoadWithinPlan, "{id} sends at {at}, and the job is paused"));
        }

        let Some(arrivals) = load.arrivals() else { return Ok(()) };
        // This is the number of the attempt's own unscaled starts before a load time.
        let due_before = |load_time| truth.slice.count(arrivals.due_before(load_time));
        let planned =
            due_before(sent.load_time.end).saturating_sub(due_before(sent.load_time.start));
        // An amount is the level to which a workflow is scaled; `share()` is 1 for the planned
        // load.
        let amounts = unpaused.iter().map(|steering| steering.amounts.get(&id.shard.workflow));
        #[expect(clippy::cast_precision_loss, reason = "starts are few")]
        let most = amounts
            .map(|amount| amount.map_or(1.0, |amount| amount.share()) * planned as f64)
            .fold(0.0, f64::max);

        // Scaled starts are rounded, so a step may have one more.
        #[expect(clippy::cast_precision_loss, reason = "starts are few")]
        if sent.starts as f64 > most + 1.0 {
            let starts = sent.starts;
            return Err(violation!(
                LoadWithinPlan,
                "{id} starts {starts} iterations at {at}, but the limit is {most:.1}"
            ));
        }
        Ok(())
    }

    fn allowed_steerings(&self, excused_until: Time, at: Time, part: PartId) -> AllowedSteerings {
        let changes = self
            .committed
            .iter()
            .find_map(|facts| facts.steering_changes(part))
            .unwrap_or_default();
        let overdue = changes.iter().filter(|change| {
            at > change.at + STEERED_DESPITE_FAULTS_WITHIN
                || at > change.at.max(excused_until) + STEERED_WITHIN
        });
        let required_version = overdue.map(|change| change.number).max().unwrap_or(0);

        let allowed = changes.iter().filter(|change| change.number >= required_version);
        let mut steerings: Vec<Steering> = allowed.map(|change| change.steering.clone()).collect();
        if required_version == 0 {
            steerings.push(Steering::default());
        }
        steerings.retain(|steering| !steering.is_paused);
        AllowedSteerings { required_version, unpaused: steerings }
    }

    /// Checks that no other attempt sends the same share of the load at the same time.
    fn check_no_overlap(&self, at: Time, sent: &SentLoad, kind: LoadKind) -> CheckResult {
        for id in &self.attempts[&sent.attempt].rivals {
            let other = &self.attempts[id];
            let Some((until, _)) = other.active else { continue };

            if kind == LoadKind::Arrivals {
                check_handover(sent, *id, other)?;
            } else if until > at + TOLERANCE {
                return Err(violation!(
                    LoadWithinPlan,
                    "{} sends from {at}, {id} until {until}",
                    sent.attempt
                ));
            }
        }
        Ok(())
    }

    /// The VUs that run a shard's workflow at time `at`, in all parts that share its load.
    fn active_vus(&self, at: Time, shard: ShardId, split: &Split) -> u64 {
        let mut total = 0;
        for (id, truth) in self.attempts_of(shard.job) {
            let Some((until, vus)) = truth.active else { continue };
            let shares_load = id.shard.part == shard.part || *split != Split::Each;
            if shares_load && id.shard.workflow == shard.workflow && until > at + TOLERANCE {
                total += vus;
            }
        }
        total
    }

    /// Maximum number of VUs that a shard's workflow may have at time `at`.
    fn allowed_vus(&self, excused_until: Time, at: Time, shard: ShardId, load: &Load) -> u64 {
        let steerings = self
            .parts_with_attempts(shard.job)
            .flat_map(|part| self.allowed_steerings(excused_until, at, part).unpaused);
        let vus = steerings.map(|steering| match (load, steering.amounts.get(&shard.workflow)) {
            (Load::ExternallyControlled { vus, .. }, None) => *vus,
            (_, None) => load.vus_max(),
            (_, Some(amount)) => amount.scale_vus(load.vus_max()),
        });
        vus.max().map_or(0, u64::from)
    }

    /// Skips from the first attempt of one part to that of the next.
    fn parts_with_attempts(&self, job: JobId) -> impl Iterator<Item = PartId> {
        let first_from = move |part: PartIndex| {
            let shard = ShardId { job, part, workflow: WorkflowIndex(0), shard: ShardIndex(0) };
            let first = AttemptId { shard, number: AttemptNumber(0) };
            let (id, _) = self.attempts.range(first..).next()?;
            (id.shard.job == job).then(|| id.shard.part_id())
        };
        std::iter::successors(first_from(PartIndex(0)), move |id| {
            first_from(PartIndex(id.part.0 + 1))
        })
    }
}

impl AttemptTruth {
    #[expect(clippy::cast_precision_loss, reason = "VUs are few")]
    fn record_load(&mut self, sent: &SentLoad, until: Time) {
        self.requests += sent.requests;
        self.iterations += sent.iterations;
        self.interrupted_iterations += sent.interrupted;

        if self.last_window != sent.window {
            self.last_window = sent.window;
            self.requests_in_last_window = 0;
        }
        self.requests_in_last_window += sent.requests;

        if sent.vus > 0 {
            self.active = Some((until, sent.vus));
            let Range { start, end } = sent.load_time;
            self.vu_seconds += sent.vus as f64 * end.saturating_sub(start).as_secs_f64();
            let (_, last) = self.load.get_or_insert((start, end));
            *last = end.max(*last);
        }
    }
}

/// An arrival rate is handed over at a point in load time, while both attempts run. So the attempts
/// may overlap in world time, but not in load time.
fn check_handover(sent: &SentLoad, id: AttemptId, other: &AttemptTruth) -> CheckResult {
    let (first, last) = other.load.unwrap_or_default();
    let is_successor = id < sent.attempt;
    let ends = if is_successor { last } else { sent.load_time.end };
    let begins = if is_successor { sent.load_time.start } else { first };

    if ends > begins + TOLERANCE {
        return Err(violation!(
            LoadWithinPlan,
            "{} and {id} overlap in load time: one ends at {ends:?}, the next starts at {begins:?}",
            sent.attempt
        ));
    }
    Ok(())
}

/// A slice that has the first number of another slice contains that slice.
fn contains_slice(outer: &Slice, inner: &Slice) -> bool {
    inner.global(0).is_some_and(|first| outer.count(first + 1) > outer.count(first))
}
