//! Which datacenters run a job, and which one takes a part that must leave its own.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_model::{DatacenterHealth, DatacenterId, JobId, PartId, PartIndex, Role, Time};
use hyperscale_plan::{Datacenters, Plan, RunSettings, Slice, Split, Stock};
use hyperscale_wire::{NodeStatus, Revision, is_current};

use crate::router::{
    Candidate, Exclusion, QueuedPart, RankedDatacenter, Requirements, is_too_long, rank, spill,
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
        let ranking = self.datacenters.router.route(now, &candidates, &requirements);
        let refuse =
            |message: String| Err(RequestError { kind: RequestErrorKind::NoDatacenter, message });
        // A named datacenter is never silently replaced by another.
        if let Some((name, why)) = ranking.missing(&requirements).next() {
            return refuse(match why {
                Some(why) => format!("datacenter `{name}` cannot run the job: {why}"),
                None => {
                    let known: Vec<&str> =
                        candidates.iter().map(|c| c.datacenter.as_str()).collect();
                    format!(
                        "unknown datacenter `{name}`; known datacenters: {}",
                        if known.is_empty() { "none".to_owned() } else { known.join(", ") }
                    )
                }
            });
        }
        let order = ranking.order.iter().map(|ranked| &ranked.datacenter);
        let chosen: Vec<&DatacenterId> = match &plan.run.datacenters {
            Datacenters::All | Datacenters::Named(_) => order.collect(),
            Datacenters::Choose(count) => order.take(usize::from(*count)).collect(),
        };
        if chosen.is_empty() {
            return refuse(match ranking.reasons() {
                reasons if reasons.is_empty() => "no datacenter is reachable".to_owned(),
                reasons => format!("no datacenter can run the job: {reasons}"),
            });
        }
        let asks_for_more = match &plan.run.datacenters {
            Datacenters::All => true,
            Datacenters::Choose(count) => chosen.len() < usize::from(*count),
            Datacenters::Named(_) => false,
        };
        let left_out = (ranking.excluded.iter().filter(|_| asks_for_more))
            // The test itself excludes these.
            .filter(|(_, why)| !matches!(why, Exclusion::TooFar { distance: Some(_) }))
            .map(|(name, why)| LeftOut { datacenter: name.clone(), why: why.to_string() })
            .collect();
        let cores: BTreeMap<&DatacenterId, u32> =
            candidates.iter().map(|c| (&c.datacenter, c.cores)).collect();
        let weights: Vec<u32> = (chosen.iter())
            .map(|name| match &plan.run.split {
                Split::Weighted => cores.get(name).copied().unwrap_or(0).max(1),
                Split::Even | Split::Each => 1,
                Split::Shares(shares) => shares.get(name.as_str()).copied().unwrap_or(0),
            })
            .collect();
        let (all, parts) = (vec![Slice::whole(); chosen.len()], Slice::whole().split(&weights));
        // Unique rows are divided also where the load is not.
        let (slices, rows) = match plan.run.split {
            Split::Each => (all, parts),
            Split::Weighted | Split::Even | Split::Shares(_) => (parts, all),
        };
        if let Some(message) = chosen.iter().find_map(|name| self.why_too_old(plan, name)) {
            return refuse(message);
        }
        let stocks = self.stocks(plan, &chosen);
        let shares: Vec<_> = stocks.iter().map(|stock| stock.shares(plan, &slices)).collect();
        let targets = chosen.into_iter().zip(slices).zip(rows).enumerate();
        let target = |(index, ((name, slice), rows)): (usize, ((&DatacenterId, _), _))| Target {
            datacenter: name.clone(),
            slice,
            rows,
            stocks: shares.iter().map(|shares| shares[index].clone()).collect(),
            continues: None,
        };
        Ok((targets.map(target).collect(), left_out))
    }

    /// The work pools of a job; none if its counted work must have fixed shares, or might as well.
    fn stocks(&self, plan: &Plan, datacenters: &[&DatacenterId]) -> Vec<Stock> {
        let mut stocks = Stock::of(plan);
        let revisions = datacenters.iter().map(|name| self.datacenters.revision(name));
        let is_known = revisions.fold(self.peers.revision(), Ord::min) >= Revision::RECOVERY;
        let has_rivals = !self.config.is_local || stocks.iter().any(|it| it.readers.len() > 1);
        stocks.retain(|_| is_known && has_rivals);
        stocks
    }

    /// Why a datacenter cannot run a plan, if its workers would ignore or misread a part of it.
    fn why_too_old(&self, plan: &Plan, datacenter: &DatacenterId) -> Option<String> {
        let nodes = &self.datacenters.status_of(datacenter)?.nodes;
        let revision = self.datacenters.revision(datacenter);
        if let Some(addition) = hyperscale_migrate::unknown_at_revision(plan, revision) {
            return Some(format!(
                "datacenter `{datacenter}` cannot run the job: the test uses {addition}, which the \
                 release of some of its workers or managers does not know; upgrade them"
            ));
        }
        let workers = || nodes.iter().filter(|it| it.role == Role::Worker && !it.load.lost);
        let is_old = |node: &NodeStatus| !is_current(&node.software);
        // Only a leader of this revision keeps the load away from such workers.
        let may_choose = self.datacenters.status_of(datacenter)?.chooses_workers;
        let is_unavoidable = workers().any(is_old) && (!may_choose || workers().all(is_old));
        let addition = is_unavoidable.then(|| hyperscale_migrate::addition_in(plan))??;
        Some(format!(
            "datacenter `{datacenter}` cannot run the job: the test uses {addition}, which its \
             workers of release 0.1.0 do not know; upgrade them"
        ))
    }

    /// The best datacenter for the share of a part that leaves its own. `needs` is the lowest
    /// revision that can take it.
    pub(crate) fn substitute_datacenter(
        &self,
        now: Time,
        job: JobId,
        needs: Revision,
    ) -> Option<DatacenterId> {
        let (state, plan) = (self.state.jobs.get(&job)?, self.owned_jobs.get(&job)?.plan());
        let ranking = rank(now, &self.datacenters.candidates(now), &requirements_of(&plan.run));
        let mut names = ranking.order.into_iter().map(|ranked| ranked.datacenter);
        names.find(|name| {
            !state.has_tried(name)
                && self.datacenters.revision(name) >= needs
                && self.why_too_old(plan, name).is_none()
        })
    }

    /// Moves a part that was not accepted in time to another datacenter, if there is one.
    pub(crate) fn move_part(&mut self, now: Time, job: JobId, part: PartIndex) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some((target, _)) = state.parts.get(usize::from(part.0)) else { return };
        let failed = target.datacenter.clone();
        let fence = state.fence;
        // Fixed shares in one datacenter would overlap the work pools of another.
        let is_shared = target.stocks.iter().any(|share| share.is_shared);
        let needs = if is_shared { Revision::RECOVERY } else { Revision::default() };
        if let Some(record) = self.datacenters.records.get_mut(&failed) {
            record.failed_at = Some(now);
        }
        if let Some(leader) = self.datacenters.leader_of(&failed) {
            self.datacenters.breakers.observe(now, &leader, false);
        }
        let Some(to) = self.substitute_datacenter(now, job, needs) else { return };
        let entry = Entry::PartMoved { job, fence, part, to, returned: None };
        self.propose(now, ProposalSubject::Job(JobChange::Move, job, u64::from(part.0)), &entry);
    }

    /// A datacenter that can start a queued part sooner, if the move is worthwhile. A job with
    /// several parts stays, because the others would be ahead; so does one with named datacenters.
    pub(crate) fn spillover_target(&self, now: Time, part: PartId) -> Option<DatacenterId> {
        let state = self.state.jobs.get(&part.job)?;
        let owned = self.owned_jobs.get(&part.job)?;
        let wait = owned.report(usize::from(part.part.0))?.wait?;
        let run = &owned.plan().run;
        let is_free = matches!(run.datacenters, Datacenters::Choose(_));
        if !is_free || state.current_parts().count() > 1 || !is_too_long(wait) {
            return None;
        }
        let candidates: Vec<Candidate> = (self.datacenters.candidates(now).into_iter())
            .filter(|candidate| {
                let record = self.datacenters.records.get(&candidate.datacenter);
                let spilled_at = record.and_then(|record| record.spilled_at);
                spilled_at.is_none_or(|at| now >= at + SPILL_PAUSE)
            })
            .collect();
        let (from, _) = state.parts.get(usize::from(part.part.0))?;
        let waiting =
            QueuedPart { datacenter: &from.datacenter, wait, cores: cores_at_start(owned.plan()) };
        let been_at = |name: &DatacenterId| state.parts.iter().any(|(t, _)| t.datacenter == *name);
        let ranking = rank(now, &candidates, &requirements_of(run));
        spill(&waiting, &candidates, &ranking)
            .find(|name| !been_at(name) && self.why_too_old(owned.plan(), name).is_none())
            .cloned()
    }

    /// Moves a returned part to the best datacenter, preferably a different one.
    pub(crate) fn place_returned(&mut self, now: Time, job: JobId, part: PartIndex) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some((from, _)) = state.parts.get(usize::from(part.0)) else { return };
        let Some(owned) = self.owned_jobs.get(&job) else { return };
        let ranking =
            rank(now, &self.datacenters.candidates(now), &requirements_of(&owned.plan().run));
        let is_other = |ranked: &&RankedDatacenter| ranked.datacenter != from.datacenter;
        let best = ranking.order.iter().find(is_other).or(ranking.order.first());
        let Some(to) = best.map(|ranked| ranked.datacenter.clone()) else { return };
        let fence = state.fence;
        let returned = Some(self.wall_time(now));
        let entry = Entry::PartMoved { job, fence, part, to, returned };
        self.propose(now, ProposalSubject::Job(JobChange::Move, job, u64::from(part.0)), &entry);
    }
}

/// Lets a job wait for workers if no datacenter has any, or if it names the datacenter: a test may
/// be submitted before its workers are started.
fn await_workers(candidates: &mut [Candidate], requirements: &Requirements) {
    let are_none = candidates.iter().all(|candidate| candidate.cores == 0);
    for candidate in candidates.iter_mut().filter(|candidate| candidate.cores == 0) {
        let is_named =
            requirements.named.as_ref().is_some_and(|n| n.contains(&candidate.datacenter));
        if (are_none || is_named) && candidate.health == DatacenterHealth::Unhealthy {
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
