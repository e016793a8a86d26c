//! The first question of a verdict: was the work done?

use std::collections::BTreeSet;

use hyperscale_metrics::{LoadCause, RowDestination, Side};
use hyperscale_model::{EndStatus, WorkflowIndex};
use hyperscale_plan::{Action, Step, StepIndex};
use hyperscale_results::{
    AccountView, DatacenterSkew, Objection, millis, workflows_without_requests,
};
use hyperscale_wire::WorkflowState;

use super::{EndedRun, exceeds, max_missing};

/// The tag with which a threshold selects the requests of a locustfile.
const NAME_TAG: &str = "name";

/// A way in which a workflow did not run as planned.
struct LoadProblem {
    /// The affected fraction of the workflow, from 0 to 1.
    fraction: f64,
    objection: Objection,
}

/// Objects if more than the fraction `max_missing` of a workflow:
///
/// - was not sent,
/// - did not run in all datacenters at the same time, or
/// - was ended by one of Hyperscale's own limits.
#[must_use]
pub fn load_objection(
    accounts: &[AccountView],
    skew: Option<&DatacenterSkew>,
    max_missing: f64,
) -> Option<Objection> {
    let mut problems = Vec::new();
    for account in accounts {
        // An objection names its workflow only if the test has several.
        let workflow = (accounts.len() > 1).then(|| account.workflow.clone());
        problems.extend(unsent_load(account, workflow.clone(), max_missing));
        problems.extend(limited_iterations(account, workflow.clone()));
        problems.extend(stuck_in_setup(account, workflow));
    }
    problems.extend(skew.cloned().map(|DatacenterSkew { workflow, datacenter, by, share }| {
        LoadProblem {
            fraction: share,
            objection: Objection::LateDatacenter {
                workflow,
                datacenter,
                late_ms: millis(by),
                fraction: share,
            },
        }
    }));

    let worst = problems.into_iter().max_by(|a, b| a.fraction.total_cmp(&b.fraction))?;
    exceeds(worst.fraction, max_missing).then_some(worst.objection)
}

/// The missing load that counts against `max_missing`, if there is any.
fn unsent_load(
    account: &AccountView,
    workflow: Option<String>,
    allowed: f64,
) -> Option<LoadProblem> {
    let losses = || account.causes.iter().filter(|missing| missing.counts);
    // The causes are sorted by amount, the largest first.
    let main_loss = losses().next()?;
    let lost: f64 = losses().map(|missing| missing.amount).sum();

    // Load that was skipped on purpose is left out, or it would make real losses look smaller.
    let skipped = account.causes.iter().filter(|missing| missing.cause.is_intended());
    let expected = account.planned - skipped.map(|missing| missing.amount).sum::<f64>();

    let fraction = lost / expected.max(lost);
    let objection = Objection::MissingLoad {
        workflow,
        fraction,
        allowed,
        cause: main_loss.cause,
        description: main_loss.text.clone(),
        has_other_causes: losses().count() > 1,
    };
    Some(LoadProblem { fraction, objection })
}

/// Detects VUs that spent their whole time in their setup. Setup time counts as load that was done,
/// so [`unsent_load`] does not necessarily notice them.
fn stuck_in_setup(account: &AccountView, workflow: Option<String>) -> Option<LoadProblem> {
    let unfinished_setup: f64 = account
        .causes
        .iter()
        .filter(|missing| missing.cause == LoadCause::SetupUnfinished)
        .map(|missing| missing.amount)
        .sum();
    let spent_in_setup = account.done + unfinished_setup;
    let otherwise_missing = account.missing - unfinished_setup;

    // The setup is to blame only if nothing else, such as a stop, kept the VUs from running.
    let is_stuck = account.iterations == 0
        && account.has_setup
        && otherwise_missing < spent_in_setup / 10.0
        && account.causes.iter().all(|missing| missing.counts);
    is_stuck
        .then_some(LoadProblem { fraction: 1.0, objection: Objection::StuckInSetup { workflow } })
}

/// The iterations that reached one of Hyperscale's own limits, if any did.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn limited_iterations(account: &AccountView, workflow: Option<String>) -> Option<LoadProblem> {
    let limit = account.limits.iter().max_by_key(|limit| limit.iterations)?.limit;
    let limited: u64 = account.limits.iter().map(|limit| limit.iterations).sum();

    let fraction = limited as f64 / account.iterations.max(limited).max(1) as f64;
    Some(LoadProblem {
        fraction,
        objection: Objection::LimitedIterations { workflow, fraction, limit },
    })
}

impl EndedRun<'_> {
    pub(super) fn missing_load(&self) -> Option<Objection> {
        // With best effort, the test accepts that its datacenters do not run at the same time.
        let skew = self.skew.filter(|_| self.plan.run.best_effort.is_none());
        load_objection(self.accounts, skew, max_missing(self.plan))
    }

    /// Objects if a process that has its own part of the data was replaced by one that starts again.
    pub(super) fn repeated_data(&self) -> Option<Objection> {
        use LoadCause::{CoreLost, WorkerDrained, WorkerLost, WorkerRestarted};

        let was_replaced = self.gaps.iter().any(|gap| {
            matches!(gap.cause, CoreLost | WorkerDrained | WorkerLost | WorkerRestarted)
        });
        (self.plan.policies.keeps_processes && was_replaced && max_missing(self.plan) < 1.0)
            .then_some(Objection::RepeatedData)
    }

    /// Objects to a ramp that cannot start all its users, unless a director has replaced it.
    pub(super) fn short_ramp(&self) -> Option<Objection> {
        let ramp = self
            .plan
            .policies
            .short_ramp
            .filter(|_| self.record.commands.vu_records().is_empty())?;
        exceeds(ramp.missing_fraction(), max_missing(self.plan))
            .then_some(Objection::ShortRamp { requested: ramp.requested, reached: ramp.reached })
    }

    /// Objects to a test, a workflow, or a name without requests. A script is exempt, because it can
    /// do work other than requests.
    pub(super) fn absent_requests(&self) -> Vec<Objection> {
        let policies = self.plan.policies;
        if self.plan.steps.is_empty() || policies.records_own_metrics {
            return Vec::new();
        }

        let outcomes = self.totals.outcomes();
        let is_unreachable = self.record.statistics.has_shortfall(LoadCause::NoRoute);
        let own_loss = self.accounts.iter().find_map(own_loss).filter(|_| outcomes.ended() == 0);
        let has_sent = self.totals.steps.iter().any(|(_, step)| step.bytes_out > 0);

        let objection = match own_loss {
            // If no worker at all has a route, the target's address is the likely mistake.
            Some(LoadCause::NoRoute) | None if outcomes.total() == 0 && is_unreachable => {
                Objection::Unreachable
            }
            Some(cause) => Objection::UnknownRequests { workflow: None, cause },
            None if policies.fails_only_by_thresholds => return self.unknown_names(),
            None if outcomes.total() == 0 => Objection::NoRequests { workflow: None },
            None if outcomes.ended() == 0 => Objection::NoResponse,
            // Thresholds may accept failures, but not those of a test that has not sent a single byte.
            None if outcomes.failed() == outcomes.ended()
                && !has_sent
                && self.failures().is_none()
                && !self.has_too_many_errors() =>
            {
                Objection::Unreachable
            }
            None => return self.idle_workflows().chain(self.unknown_names()).collect(),
        };
        vec![objection]
    }

    /// The workflows that have run to their end without a request.
    fn idle_workflows(&self) -> impl Iterator<Item = Objection> {
        let has_completed = |workflow: &WorkflowIndex| {
            let mut reports = self.record.workflow_reports(usize::from(workflow.0));
            reports.all(|report| report.state == WorkflowState::Ended(EndStatus::Completed))
        };

        let idle = workflows_without_requests(self.plan, self.totals).filter(has_completed);
        idle.filter_map(|index| self.plan.workflow(index)).map(|idle| {
            let workflow = Some(idle.name.clone());
            match self.account_of(&idle.name).and_then(own_loss) {
                Some(cause) => Objection::UnknownRequests { workflow, cause },
                None => Objection::NoRequests { workflow },
            }
        })
    }

    /// The names that thresholds select or exclude, and that no request of a locustfile has. The plan
    /// has a step for each such name.
    fn unknown_names(&self) -> Vec<Objection> {
        let may_be_lost = self.accounts.iter().any(|account| own_loss(account).is_some());
        if !self.plan.policies.names_requests_at_run_time || may_be_lost {
            return Vec::new();
        }

        let name_of = |step: StepIndex| self.plan.steps.get(step.get())?.tags.get(NAME_TAG);
        let used: BTreeSet<&str> =
            self.totals.steps.iter().filter_map(|(step, _)| name_of(*step)).collect();
        let selected: BTreeSet<&str> =
            self.plan.steps.iter().filter_map(|step| step.tags.get(NAME_TAG)).collect();
        selected
            .difference(&used)
            .map(|name| Objection::UnknownRequestName { name: (*name).to_owned() })
            .collect()
    }

    /// Objects to a step that every iteration has, if the end of the load has interrupted all of
    /// them before it.
    pub(super) fn unreached_step(&self) -> Option<Objection> {
        let may_be_lost =
            self.accounts.iter().any(|account| cause_of_lost_metrics(account).is_some());
        if self.totals.iterations_cut == 0 || may_be_lost {
            return None;
        }

        let mut steps =
            self.plan.workflows.iter().flat_map(|workflow| unconditional_requests(&workflow.steps));
        let unreached =
            steps.find(|step| self.totals.step(*step).is_none() && self.is_load(*step))?;
        Some(Objection::NeverReached { step: self.plan.names().step_or_part(unreached, None) })
    }

    /// Objects to lost rows of `save` steps, which may be the only record of what a test has created
    /// on its target. Rows travel with metrics, so they are lost with them.
    pub(super) fn lost_rows(&self) -> Vec<Objection> {
        let mut objections = Vec::new();
        for batch in self.record.statistics.saved_rows.batches() {
            if let RowDestination::Values(file) = &batch.destination
                && batch.left_out > 0
            {
                objections
                    .push(Objection::LostRows { file: file.to_string(), rows: batch.left_out });
            }
        }

        for (workflow, index) in self.plan.workflows.iter().zip((0..).map(WorkflowIndex)) {
            let has_lost_metrics = self.unreported.contains(&index)
                || self.account_of(&workflow.name).and_then(cause_of_lost_metrics).is_some();
            if has_lost_metrics && workflow.saves_rows() {
                objections.push(Objection::UnreportedRows { workflow: workflow.name.clone() });
            }
        }
        objections
    }

    pub(super) fn account_of(&self, workflow: &str) -> Option<&AccountView> {
        self.accounts.iter().find(|account| account.workflow == workflow)
    }
}

fn unconditional_requests(steps: &[Step]) -> Vec<StepIndex> {
    let mut requests = Vec::new();
    for step in steps.iter().filter(|step| step.when.is_none()) {
        match &step.action {
            Action::Request(request) => requests.push(request.step),
            Action::Group(steps) => requests.extend(unconditional_requests(steps)),
            _ => {}
        }
    }
    requests
}

/// The reason why a workflow may have sent requests that were never reported.
pub(crate) fn cause_of_lost_metrics(account: &AccountView) -> Option<LoadCause> {
    account.causes.iter().map(|missing| missing.cause).find(|cause| cause.hides_requests())
}

/// The reason, if Hyperscale itself may be why a workflow has no requests: it has lost their metrics,
/// or has failed to send most of the load.
fn own_loss(account: &AccountView) -> Option<LoadCause> {
    let own = || {
        account
            .causes
            .iter()
            .filter(|missing| matches!(missing.side, Side::Generator | Side::Cluster))
    };
    let is_most = own().map(|missing| missing.amount).sum::<f64>() > account.planned / 2.0;
    cause_of_lost_metrics(account).or_else(|| Some(own().next().filter(|_| is_most)?.cause))
}
