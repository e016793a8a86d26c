//! Which datacenters run a job, and which one takes a part that must leave its own.
//!
//! A *part* is the share of a job that runs in one datacenter. A *spillover* moves a part that is
//! still waiting for cores. A *work pool* holds shared iterations or unique data rows, which are
//! handed out on demand.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_model::{DatacenterHealth, DatacenterId, JobId, PartId, PartIndex, Time};
use hyperscale_plan::{Datacenters, Plan, RunSettings, Slice, Split, WorkPool};

use crate::router::{
    Candidate, Exclusion, QueuedPart, Ranking, Requirements, is_too_long, rank, spill,
};
use crate::state::{Entry, LeftOut, Target};
use crate::{Gate, JobChange, ProposalSubject};

/// Pause between spillovers to one datacenter, whose free cores are reported with a delay.
const SPILL_PAUSE: Duration = Duration::from_secs(10);

impl Gate {
    /// Chooses the datacenters of a job and their shares. Also returns those that were left out.
    pub(crate) fn choose_datacenters(
        &mut self,
        now: Time,
        plan: &Plan,
    ) -> Result<(Vec<Target>, Vec<LeftOut>), RequestError> {
        let requirements = requirements_of(&plan.run);
        let mut candidates = self.datacenters.candidates(now);
        await_workers(&mut candidates, &requirements);
        // The ranking lists the eligible datacenters, best first. If the test names its
        // datacenters, all others are excluded.
        let ranking = self.datacenters.router.route(now, &candidates, &requirements);
        let ranking = self.datacenters.prefer_capable(ranking, plan);

        // A named datacenter is never silently replaced by another.
        if let Some((name, exclusion)) = ranking.missing(&requirements).next() {
            return Err(no_datacenter(describe_unavailable(name, exclusion, &candidates)));
        }

        let order = ranking.order.iter().map(|ranked| &ranked.datacenter);
        let chosen: Vec<&DatacenterId> = match &plan.run.datacenters {
            Datacenters::All | Datacenters::Named(_) => order.collect(),
            Datacenters::Choose(count) => order.take(usize::from(*count)).collect(),
        };
        if chosen.is_empty() {
            return Err(no_datacenter(match ranking.reasons() {
                reasons if reasons.is_empty() => "no datacenter is reachable".to_owned(),
                reasons => format!("no datacenter can run the job: {reasons}"),
            }));
        }

        let targets = self.divide_load(plan, &chosen, &candidates);
        Ok((targets, left_out_of(&ranking, &plan.run.datacenters, chosen.len())))
    }

    /// Gives each chosen datacenter its share of the load, of the unique rows, and of the work
    /// pools.
    fn divide_load(
        &self,
        plan: &Plan,
        chosen: &[&DatacenterId],
        candidates: &[Candidate],
    ) -> Vec<Target> {
        let cores: BTreeMap<&DatacenterId, u32> =
            candidates.iter().map(|candidate| (&candidate.datacenter, candidate.cores)).collect();
        let weights: Vec<u32> = chosen
            .iter()
            .map(|name| match &plan.run.split {
                // A datacenter that is still waiting for its workers has no cores, but needs a
                // share too.
                Split::Weighted => cores.get(name).copied().unwrap_or(0).max(1),
                Split::Even | Split::Each => 1,
                Split::Shares(shares) => shares.get(name.as_str()).copied().unwrap_or(0),
            })
            .collect();

        // A share of the load implies the same share of the unique rows. If each datacenter runs
        // the whole load, the rows must be divided instead.
        let whole = vec![Slice::whole(); chosen.len()];
        let divided = Slice::whole().split(&weights);
        let (slices, rows) = match plan.run.split {
            Split::Each => (whole, divided),
            Split::Weighted | Split::Even | Split::Shares(_) => (divided, whole),
        };
        let pool_shares: Vec<_> =
            self.work_pools(plan).iter().map(|pool| pool.shares(plan, &slices)).collect();

        let mut targets = Vec::new();
        for (index, (slice, rows)) in slices.into_iter().zip(rows).enumerate() {
            targets.push(Target {
                datacenter: chosen[index].clone(),
                slice,
                rows,
                work_pools: pool_shares.iter().map(|shares| shares[index].clone()).collect(),
                // Only a part that takes over from a lost datacenter has a predecessor.
                continues: None,
                cleanup: None,
            });
        }
        targets
    }

    /// The work pools of a job. There are none, and counted work has fixed shares, if a local run
    /// has no workflows that compete for the same work.
    fn work_pools(&self, plan: &Plan) -> Vec<WorkPool> {
        let pools = WorkPool::of(plan);
        let is_contended =
            !self.config.has_only_local_worker || pools.iter().any(|pool| pool.readers.len() > 1);
        if is_contended { pools } else { Vec::new() }
    }

    /// The best datacenter for the share of a part that leaves its own.
    pub(crate) fn substitute_datacenter(&self, now: Time, job: JobId) -> Option<DatacenterId> {
        let state = self.state.jobs.get(&job)?;
        let plan = self.owned_jobs.get(&job)?.plan();
        let ranking = rank(now, &self.datacenters.candidates(now), &requirements_of(&plan.run));
        let ranking = self.datacenters.prefer_capable(ranking, plan);
        let mut names = ranking.order.into_iter().map(|ranked| ranked.datacenter);
        names.find(|name| !state.has_tried(name))
    }

    /// The datacenters that the test allows, and that could take over its workflows now, best first.
    pub(crate) fn ready_datacenters(&self, now: Time, plan: &Plan) -> Vec<DatacenterId> {
        let mut candidates = self.datacenters.candidates(now);
        candidates.retain(|Candidate { datacenter, .. }| {
            self.datacenters.silence(now, datacenter).is_none()
                && self.datacenters.status_of(datacenter).is_some_and(|status| status.workers > 0)
                && self.datacenters.can_run(datacenter, plan)
        });

        let ranking = rank(now, &candidates, &requirements_of(&plan.run));
        ranking.order.into_iter().map(|ranked| ranked.datacenter).collect()
    }

    /// Moves a part that was not accepted in time to another datacenter, if there is one.
    pub(crate) fn move_part(&mut self, now: Time, job: JobId, part: PartIndex) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some((target, _)) = state.parts.get(usize::from(part.0)) else { return };
        let failed = target.datacenter.clone();
        let fence = state.fence;

        // The failure lowers the datacenter's rank for later jobs too.
        if let Some(record) = self.datacenters.records.get_mut(&failed) {
            record.failed_at = Some(now);
        }
        if let Some(leader) = self.datacenters.leader_of(&failed) {
            self.datacenters.breakers.observe(now, &leader, false);
        }

        let Some(to) = self.substitute_datacenter(now, job) else { return };
        let entry = Entry::PartMoved { job, fence, part, to, returned: None };
        self.propose(now, ProposalSubject::Job(JobChange::Move, job, u64::from(part.0)), &entry);
    }

    /// A datacenter that can start a queued part sooner, if the move is worthwhile. A job with
    /// several parts stays, because the others would be ahead; so does one with named datacenters.
    pub(crate) fn spillover_target(&self, now: Time, part: PartId) -> Option<DatacenterId> {
        let state = self.state.jobs.get(&part.job)?;
        let owned = self.owned_jobs.get(&part.job)?;
        // The datacenter reports this estimate only while the part waits for its first cores.
        let wait = owned.report(usize::from(part.part.0))?.wait?;
        let run = &owned.plan().run;
        let may_choose =
            matches!(run.datacenters, Datacenters::Choose(_)) && !state.is_cleaning_up();
        if !may_choose || state.current_parts().count() > 1 || !is_too_long(wait) {
            return None;
        }

        let candidates: Vec<Candidate> = self
            .datacenters
            .candidates(now)
            .into_iter()
            .filter(|candidate| {
                let record = self.datacenters.records.get(&candidate.datacenter);
                let spilled_at = record.and_then(|record| record.spilled_at);
                spilled_at.is_none_or(|at| now >= at + SPILL_PAUSE)
            })
            .collect();

        let (from, _) = state.parts.get(usize::from(part.part.0))?;
        let waiting =
            QueuedPart { datacenter: &from.datacenter, wait, cores: cores_at_start(owned.plan()) };
        // Unlike `has_tried`, this includes the datacenters that have returned the part. They
        // remain a fallback for a part that must move, but do not justify another spillover.
        let has_had_part =
            |name: &DatacenterId| state.parts.iter().any(|(target, _)| target.datacenter == *name);
        let ranking = rank(now, &candidates, &requirements_of(run));
        // A move is worthwhile if the other datacenter is healthy, has enough free cores and no
        // queue, is not much farther away, and at least halves the wait.
        spill(&waiting, &candidates, &ranking)
            .filter(|name| self.datacenters.has_capable_cores(name, owned.plan(), waiting.cores))
            .find(|name| !has_had_part(name))
            .cloned()
    }

    /// Moves a returned part to the best datacenter, preferably a different one.
    pub(crate) fn place_returned(&mut self, now: Time, job: JobId, part: PartIndex) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some((from, _)) = state.parts.get(usize::from(part.0)) else { return };
        let Some(owned) = self.owned_jobs.get(&job) else { return };

        let ranking =
            rank(now, &self.datacenters.candidates(now), &requirements_of(&owned.plan().run));
        let ranking = self.datacenters.prefer_capable(ranking, owned.plan());
        let eligible = || ranking.order.iter().map(|ranked| &ranked.datacenter);
        let other = eligible().find(|name| **name != from.datacenter);
        let previous = eligible().find(|name| **name == from.datacenter);
        let capable = other.filter(|name| self.datacenters.can_run(name, owned.plan()));
        let Some(to) = capable.or(previous).or(other).cloned() else { return };

        let fence = state.fence;
        let returned = Some(self.wall_time(now));
        let entry = Entry::PartMoved { job, fence, part, to, returned };
        self.propose(now, ProposalSubject::Job(JobChange::Move, job, u64::from(part.0)), &entry);
    }
}

/// Lets a job wait for workers if no datacenter has any, or if it names the datacenter: a test may
/// be submitted before its workers are started.
fn await_workers(candidates: &mut [Candidate], requirements: &Requirements) {
    let are_all_empty = candidates.iter().all(|candidate| candidate.cores == 0);
    for candidate in candidates.iter_mut().filter(|candidate| candidate.cores == 0) {
        let is_named =
            requirements.named.as_ref().is_some_and(|names| names.contains(&candidate.datacenter));
        if (are_all_empty || is_named) && candidate.health == DatacenterHealth::Unhealthy {
            candidate.health = DatacenterHealth::Busy;
        }
    }
}

/// The cores that a plan needs at its start; one for each workflow that specifies none.
fn cores_at_start(plan: &Plan) -> u32 {
    let first = plan.workflows.iter().filter(|workflow| workflow.after.is_nothing());
    let of_workflows = first.map(|workflow| workflow.cores.unwrap_or(1)).sum();
    plan.run.cores.or(plan.run.workers).unwrap_or(of_workflows)
}

fn requirements_of(run: &RunSettings) -> Requirements {
    let named = match &run.datacenters {
        Datacenters::Named(names) => {
            Some(names.iter().map(|name| DatacenterId::from(name.as_str())).collect())
        }
        Datacenters::All | Datacenters::Choose(_) => None,
    };
    Requirements { named, distance_max: run.max_latency }
}

const fn no_datacenter(message: String) -> RequestError {
    RequestError { kind: RequestErrorKind::NoDatacenter, message }
}

/// Says why a datacenter that the test names cannot be used. Without an exclusion, it is unknown.
fn describe_unavailable(
    name: &DatacenterId,
    exclusion: Option<Exclusion>,
    candidates: &[Candidate],
) -> String {
    if let Some(why) = exclusion {
        return format!("datacenter `{name}` cannot run the job: {why}");
    }
    let known: Vec<&str> =
        candidates.iter().map(|candidate| candidate.datacenter.as_str()).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    format!("unknown datacenter `{name}`; known datacenters: {known}")
}

/// The excluded datacenters, if the test wanted more datacenters than were chosen.
fn left_out_of(ranking: &Ranking, wanted: &Datacenters, chosen: usize) -> Vec<LeftOut> {
    let wants_more = match wanted {
        Datacenters::All => true,
        Datacenters::Choose(count) => chosen < usize::from(*count),
        Datacenters::Named(_) => false,
    };
    if !wants_more {
        return Vec::new();
    }

    // The test itself excludes the datacenters that are known to be too far away.
    ranking
        .excluded
        .iter()
        .filter(|(_, why)| !matches!(why, Exclusion::TooFar { distance: Some(_) }))
        .map(|(name, why)| LeftOut { datacenter: name.clone(), why: why.to_string() })
        .collect()
}
