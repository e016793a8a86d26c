//! Final evaluation of thresholds. A threshold passes only if the part of the test that it covers
//! got its load and has known outcomes.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, BuiltIn, Comparison, DatacenterFilter, DatacenterMetrics, Figures, LoadCause,
    Source, SparseHistogram, Threshold, ThresholdResult, Unit, judge, matches_any,
};
use hyperscale_plan::Plan;

use crate::account::{counts, percent};
use crate::format::many;
use crate::verdict::load::{
    ALWAYS, Missing, Profile, Range, SentLoad, lowered_peak, missing_at_peak, missing_in_scope,
    while_running,
};
use crate::verdict::worst_case::{MetricSamples, steps_of};
use crate::verdict::{exceeds, max_missing};

/// The load of a datacenter that the test asked for.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DatacenterLoad {
    /// Name of the datacenter.
    pub datacenter: String,
    /// Set if the datacenter never reported the end of its part.
    pub is_lost: bool,
    /// Set if the datacenter could not run the job.
    pub is_left_out: bool,
    /// The load of each workflow, in the plan's order.
    pub workflows: Vec<SentLoad>,
}

/// The data of a finished job that thresholds are evaluated against.
#[derive(Debug, Clone, Copy)]
pub struct Evidence<'a> {
    /// The plan that the job ran.
    pub plan: &'a Plan,
    /// Metrics over the whole duration and all datacenters.
    pub totals: &'a Figures<SparseHistogram>,
    /// The load that each datacenter sent.
    pub sent: &'a [DatacenterLoad],
}

/// The reason why a threshold cannot be judged.
#[derive(Debug, Clone, PartialEq)]
pub enum Doubt {
    /// This share of the load in its scope is missing.
    Missing(f64, LoadCause),
    /// This share of the load at the peak of its scope, or of the whole test in its time, is
    /// missing.
    MissingPeak(f64, LoadCause),
    /// The generator could not send this share of its requests.
    Unsent(f64),
    /// Its workflows were running during its time range, but none of their requests was due then.
    NoRequests,
    /// It covers this datacenter, which was left out.
    LeftOut(String),
    /// It may have failed only because this datacenter started later than the others.
    Delayed(String),
    /// This number of its requests were overdue when they were cancelled.
    Unanswered(u64),
    /// This number of iterations ended before recording its metric.
    Unfinished(u64),
    /// Up to this number of requests were lost with a worker or a datacenter.
    Unreported(u64),
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |share: &f64| percent(*share, 1.0);
        match self {
            Self::Missing(share, cause) => {
                write!(f, "{} of its load is missing: {}", part(share), cause.words().sentence)
            }
            Self::MissingPeak(share, cause) => {
                write!(f, "{} of its peak load is missing: {}", part(share), cause.words().sentence)
            }
            Self::Unsent(share) => {
                write!(f, "the generator could not send {} of its requests", part(share))
            }
            Self::NoRequests => f.write_str("no request was sent in its time"),
            Self::LeftOut(datacenter) => write!(f, "{datacenter} was left out"),
            Self::Delayed(datacenter) => {
                write!(f, "{datacenter} started late, which alone could break it")
            }
            Self::Unanswered(count) => {
                write!(f, "{} could break it", many(*count, "unanswered request"))
            }
            Self::Unfinished(count) => {
                write!(f, "{} could break it", many(*count, "unfinished iteration"))
            }
            Self::Unreported(count) => {
                write!(
                    f,
                    "up to {} of unknown outcome could break it: their metrics were lost",
                    many(*count, "request")
                )
            }
        }
    }
}

/// The final evaluation of a threshold.
#[derive(Debug, Clone, PartialEq)]
pub struct Assessment {
    /// The measured value, and the result of comparing it with the limit.
    pub judged: ThresholdResult,
    /// Set if the threshold is not judged: it has then neither passed nor failed.
    pub doubt: Option<Doubt>,
    /// Set if it passes only because k6 would pass it.
    pub warning: Option<String>,
}

impl Assessment {
    /// Sort key by severity: passed, not judged, failed; then by value.
    fn rank(&self, op: Comparison) -> (u8, f64) {
        let state = if self.doubt.is_some() { 1 } else { 2 * u8::from(!self.judged.holds) };
        let value = self.judged.value.unwrap_or(0.0);
        (
            state,
            if matches!(op, Comparison::Greater | Comparison::GreaterEqual) {
                -value
            } else {
                value
            },
        )
    }
}

impl Evidence<'_> {
    /// Evaluates a threshold for the final verdict. `scopes` are the settled metrics of its time
    /// range, whose length is `over`.
    #[must_use]
    pub fn assess(
        &self,
        threshold: &Threshold,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
        over: Duration,
    ) -> Assessment {
        let within = |is_chosen: &dyn Fn(&str) -> bool| {
            let scopes: Vec<_> =
                scopes.iter().filter(|it| is_chosen(it.datacenter)).copied().collect();
            let sent: Vec<_> = self.sent.iter().filter(|it| is_chosen(&it.datacenter)).collect();
            self.together(threshold, &scopes, &sent, over)
        };
        let each = match &threshold.filter.datacenter {
            DatacenterFilter::All => return within(&|_| true),
            DatacenterFilter::Named(names) => return within(&|name| matches_any(names, name)),
            DatacenterFilter::Each => {
                self.sent.iter().map(|one| (one, within(&|name| name == one.datacenter)))
            }
        };
        // `best_effort` tolerates a missing datacenter, but not a failure that was measured there.
        let is_excused = |one: &DatacenterLoad, it: &Assessment| {
            self.plan.run.best_effort.is_some()
                && (one.is_lost || one.is_left_out)
                && (it.judged.holds || it.judged.value.is_none() || one.is_left_out)
        };
        let is_waived = |one: &DatacenterLoad| one.is_left_out && max_missing(self.plan) >= 1.0;
        let each = each.filter(|(one, it)| !is_excused(one, it) && !is_waived(one));
        let worst = each.map(|(_, it)| it).max_by(|one, other| {
            let [one, other] = [one, other].map(|it| it.rank(threshold.op));
            one.0.cmp(&other.0).then(one.1.total_cmp(&other.1))
        });
        worst.unwrap_or_else(|| within(&|_| false))
    }

    fn together(
        &self,
        threshold: &Threshold,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
        sent: &[&DatacenterLoad],
        over: Duration,
    ) -> Assessment {
        let judged = judge(threshold, self.plan.names(), scopes, over, true);
        let workflows = self.workflows_of(threshold);
        let steps = steps_of(threshold, self.plan, scopes, |index| workflows.contains(&index));
        let sampled = MetricSamples::new(threshold, self.plan, scopes, &steps);
        let is_left_out = !sent.is_empty() && sent.iter().all(|it| it.is_left_out);
        // Missing load does not excuse a measured failure.
        let has_failed = !judged.holds && judged.value.is_some() && !is_left_out;
        let policies = self.plan.policies();
        let mut assessment = Assessment { judged, doubt: None, warning: None };
        if has_failed {
            assessment.doubt = self.delayed(threshold, (scopes, sent), &workflows, over);
            return assessment;
        }
        let is_unanswered = sampled.could_break((0.0, 0), true, over);
        if policies.passes_without_data && !sampled.has_data() && threshold.unit == Unit::SHARE {
            assessment.warning = Some("it has no data, and passes as in k6".to_owned());
        } else if policies.ignores_unanswered && is_unanswered {
            let doubt = Doubt::Unanswered(sampled.unknown());
            assessment.warning = Some(format!("{doubt}, but it passes as in k6"));
        }
        let allowed = max_missing(self.plan);
        if allowed >= 1.0 {
            return assessment;
        }
        let source = BuiltIn::named(&threshold.metric).map(|it| it.definition().source);
        let profiles = self.profiles(workflows.iter().copied(), sent);
        let unsent = || {
            let share = unsent_share(&steps);
            (!policies.excuses_generator_limits && exceeds(share, allowed))
                .then_some(Doubt::Unsent(share))
        };
        let unanswered = || {
            let has_no_data = judged.value.is_none() && sampled.unknown() > 0;
            let doubt = if source.is_some() { Doubt::Unanswered } else { Doubt::Unfinished };
            (!policies.ignores_unanswered && (has_no_data || is_unanswered))
                .then(|| doubt(sampled.unknown()))
        };
        let unreported = || {
            let (range, counts) = (during(threshold).unwrap_or(ALWAYS), self.counts_for(threshold));
            let lost: f64 = profiles.iter().flatten().map(|it| it.unreported(range, &counts)).sum();
            let reported = self.requests_of(&workflows, scopes);
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count")]
            let doubt = Doubt::Unreported(lost.ceil() as u64);
            let is_of_requests = source != Some(Source::Load);
            (is_of_requests
                && sampled.could_break((lost, reported), !policies.ignores_unanswered, over))
            .then_some(doubt)
        };
        // A count of zero would pass, but it may only mean that all VUs hang.
        let silent = || {
            let runs =
                during(threshold).and_then(|range| while_running(&profiles, range)).is_some();
            let is_of_requests = matches!(source, Some(Source::Request | Source::Check));
            let is_silent = runs && is_of_requests && self.requests_of(&workflows, scopes) == 0;
            (is_silent && judged.holds).then_some(Doubt::NoRequests)
        };
        let missing = self.missing_load(threshold, &profiles, sent);
        assessment.doubt =
            missing.or_else(unsent).or_else(unanswered).or_else(unreported).or_else(silent);
        assessment
    }

    /// The late datacenter, if a lower limit on a rate or a count would hold without its delay.
    fn delayed(
        &self,
        threshold: &Threshold,
        (scopes, sent): (&[DatacenterMetrics<'_, SparseHistogram>], &[&DatacenterLoad]),
        workflows: &BTreeSet<usize>,
        over: Duration,
    ) -> Option<Doubt> {
        let loads = sent.iter().flat_map(|one| {
            workflows.iter().filter_map(move |index| Some((one, one.workflows.get(*index)?)))
        });
        let (late, load) = loads.max_by_key(|(_, load)| load.behind)?;
        let is_floor = matches!(threshold.op, Comparison::Greater | Comparison::GreaterEqual);
        (is_floor && !load.behind.is_zero() && max_missing(self.plan) < 1.0).then_some(())?;
        let could_hold = match (threshold.aggregate, threshold.during) {
            (Aggregate::Rate, None) => {
                let over = over.saturating_sub(load.behind);
                judge(threshold, self.plan.names(), scopes, over, true).holds
            }
            (Aggregate::Rate | Aggregate::Count, Some((from, _))) => {
                from < load.running.0 + load.behind
            }
            _ => false,
        };
        could_hold.then(|| Doubt::Delayed(late.datacenter.clone()))
    }

    /// The load that a threshold needs and did not get. `own` has the profiles of its workflows in
    /// its datacenters.
    fn missing_load(
        &self,
        threshold: &Threshold,
        own: &[Vec<Profile<'_>>],
        sent: &[&DatacenterLoad],
    ) -> Option<Doubt> {
        if let Some(left_out) = sent.iter().find(|it| it.is_left_out)
            && threshold.filter.datacenter != DatacenterFilter::All
        {
            return Some(Doubt::LeftOut(left_out.datacenter.clone()));
        }
        // All workflows and datacenters share the target: one may measure the effect of another's
        // spike.
        let all =
            self.profiles(0..self.plan.workflows.len(), &self.sent.iter().collect::<Vec<_>>());
        let late = || {
            let [own_on_time, all_on_time] = [own, &all].map(|workflows| {
                let of = |one: &Vec<_>| one.iter().map(Profile::on_time).collect();
                workflows.iter().map(of).collect::<Vec<Vec<_>>>()
            });
            if threshold.during.is_some() {
                return self.missing_of(threshold, &own_on_time, &all_on_time);
            }
            // Without a `during`, the threshold also covers a peak that came late.
            let ranges = while_running(&own_on_time, ALWAYS).zip(while_running(own, ALWAYS))?;
            let lowered = lowered_peak(&all, ranges).filter(|it| self.is_too_much(it));
            lowered.map(|it| Doubt::MissingPeak(it.share, it.cause))
        };
        self.missing_of(threshold, own, &all).or_else(late)
    }

    /// Load that is missing in a threshold's scope, at its peak, or at the peak of `all` load in
    /// its time range.
    fn missing_of(
        &self,
        threshold: &Threshold,
        own: &[Vec<Profile<'_>>],
        all: &[Vec<Profile<'_>>],
    ) -> Option<Doubt> {
        let is_too_much = |missing: &Missing| self.is_too_much(missing);
        let (during, counts_here) = (during(threshold), self.counts_for(threshold));
        if let Some(it) = missing_in_scope(own, during, &counts_here).filter(is_too_much) {
            return Some(Doubt::Missing(it.share, it.cause));
        }
        let range = while_running(own, during.unwrap_or(ALWAYS))?;
        let of_all =
            || missing_at_peak(all, range, &|cause| counts(self.plan, cause)).filter(is_too_much);
        let at_peak = missing_at_peak(own, range, &counts_here).filter(is_too_much).or_else(of_all);
        at_peak.map(|it| Doubt::MissingPeak(it.share, it.cause))
    }

    fn is_too_much(&self, missing: &Missing) -> bool {
        exceeds(missing.share, max_missing(self.plan))
    }

    /// The causes of missing load that count for a threshold. A threshold that names a datacenter
    /// needs it, even with `best_effort`.
    fn counts_for(&self, threshold: &Threshold) -> impl Fn(LoadCause) -> bool {
        let is_named = matches!(threshold.filter.datacenter, DatacenterFilter::Named(_));
        move |cause| counts(self.plan, cause) || (is_named && cause == LoadCause::BestEffort)
    }

    /// The load of each of these workflows in each of these datacenters.
    fn profiles<'s>(
        &self,
        workflows: impl Iterator<Item = usize>,
        sent: &[&'s DatacenterLoad],
    ) -> Vec<Vec<Profile<'s>>> {
        let of = |index: usize| {
            let load = &self.plan.workflows.get(index)?.load;
            Some(
                sent.iter()
                    .filter_map(|it| Some(Profile::new(load, it.workflows.get(index)?)))
                    .collect(),
            )
        };
        workflows.filter_map(of).collect()
    }

    /// The indices of the workflows whose load a threshold is about.
    fn workflows_of(&self, threshold: &Threshold) -> BTreeSet<usize> {
        let (plan, filter) = (self.plan, &threshold.filter);
        let of_step = |step: &hyperscale_metrics::StepName| {
            filter.chooses(step).then_some(usize::from(step.workflow.0))
        };
        let series = self.totals.series.iter().map(|(key, _)| key);
        let series =
            series.filter(|key| key.metric == threshold.metric && filter.chooses_series(key));
        let of_series = series.filter_map(|key| {
            plan.workflows.iter().position(|it| Some(it.name.as_str()) == key.tags.get("workflow"))
        });
        let known: BTreeSet<usize> = match BuiltIn::named(&threshold.metric)
            .map(|it| it.definition().source)
        {
            Some(Source::Request) => plan.steps.iter().filter_map(of_step).collect(),
            Some(Source::Check) => {
                let checks = plan.checks.iter().filter(|it| matches_any(&filter.check, &it.name));
                checks
                    .filter_map(|it| of_step(plan.steps.get(it.step.get())?))
                    .chain(of_series)
                    .collect()
            }
            Some(Source::Load) | None => of_series.collect(),
        };
        let all = plan
            .workflows
            .iter()
            .enumerate()
            .filter(|(_, it)| matches_any(&filter.workflow, &it.name));
        if known.is_empty() { all.map(|(index, _)| index).collect() } else { known }
    }

    fn requests_of(
        &self,
        workflows: &BTreeSet<usize>,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
    ) -> u64 {
        let steps = scopes.iter().flat_map(|scope| &scope.figures.steps).filter(|(index, _)| {
            self.plan
                .steps
                .get(index.get())
                .is_some_and(|it| workflows.contains(&usize::from(it.workflow.0)))
        });
        steps.map(|(_, step)| step.outcomes.total()).sum()
    }
}

fn during(threshold: &Threshold) -> Option<Range> {
    threshold.during.map(|(from, to)| (from.as_secs_f64(), to.as_secs_f64()))
}

#[expect(clippy::cast_precision_loss, reason = "a share")]
fn unsent_share(steps: &[&hyperscale_metrics::StepFigures<SparseHistogram>]) -> f64 {
    let unsent: u64 = steps.iter().map(|step| step.unsent).sum();
    let sent: u64 = steps.iter().map(|step| step.outcomes.total()).sum();
    unsent as f64 / (unsent + sent).max(1) as f64
}

/// Whether the unanswered requests in these metrics could make a threshold fail.
pub(crate) fn is_undecided(
    threshold: &Threshold,
    plan: &Plan,
    scopes: &[DatacenterMetrics<'_, SparseHistogram>],
    over: Duration,
) -> bool {
    let steps = steps_of(threshold, plan, scopes, |_| true);
    MetricSamples::new(threshold, plan, scopes, &steps).could_break((0.0, 0), true, over)
}
