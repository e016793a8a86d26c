//! The plan of a trial: the test with another load.

use std::time::Duration;

use hyperscale_model::WorkflowIndex;

use super::experiment::leave_out;
use super::rate::rounded;
use super::{Order, Search, SearchState};
use crate::vu_rows::{DataUse, is_drawn, owners};
use crate::{
    Aggregate, Comparison, DEADLINE_DEFAULT, Distribution, IterationEstimate, Load, Pick, Plan,
    Split, ThinkTime, Threshold, Workflow,
};

/// Maximum VUs of a workflow in a trial, unless the user or the test allows more.
const VUS_DEFAULT: u32 = 10_000;
/// With fewer iterations, the backlog of an overload of a few percent is too small to detect.
const ITERATIONS_MIN: f64 = 400.0;
/// Values that must lie beyond a percentile.
const TAIL_MIN: f64 = 10.0;
/// Characters kept of the test's name, so that the suffix fits into the limit for names.
const NAME_CHARS_KEPT: usize = 180;
/// The assumed seconds of a request, before any has been measured.
const REQUEST_SECONDS: f64 = 0.1;
/// Without a better guess, a search starts at its highest rate divided by this number.
const START_DIVISOR: f64 = 16.0;
/// The first trial keeps at most this fraction of the VUs in pauses.
const START_PAUSING_MAX: f64 = 0.8;
/// The warm-up allows this fraction of the pauses, and these seconds, for the responses.
const RESPONSES_FRACTION: f64 = 0.2;
const RESPONSES_SECONDS: f64 = 1.0;

/// The rate above which a workflow has too few VUs, even if the target responds at once.
#[derive(Debug, Clone, PartialEq)]
pub struct VuLimit {
    /// The name of the workflow.
    pub workflow: String,
    /// Its maximum number of VUs.
    pub vus: u32,
    /// The data source whose unique rows limit the VUs, if any does.
    pub source: Option<String>,
    /// The time for which an iteration pauses.
    pub pause: Duration,
    /// Iterations per second of the whole test.
    pub rate: f64,
}

/// The VUs that a workflow may use.
struct AvailableVus<'a> {
    count: u32,
    /// The data source that has rows for no more.
    source: Option<&'a str>,
}

/// A test that is prepared for a capacity search.
#[derive(Debug, Clone)]
pub struct TrialTemplate {
    plan: Plan,
    /// The share of the rate that each workflow gets; 0 for those that run once.
    shares: Vec<f64>,
    /// The user's limit for the VUs of each workflow.
    vus: Option<u32>,
    /// Thresholds that are left out, because a low rate or a short trial would fail them.
    pub left_out: Vec<Threshold>,
}

/// The reason that a test does not support a capacity search.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SearchSetupError {
    /// The test has no applicable threshold.
    #[error(
        "the test has no threshold that a higher rate can break; add one, such as \
         `thresholds: [ latency.p95 < 300ms, failed < 1% ]` or --threshold 'latency.p95 < 300ms'"
    )]
    NoThreshold,
    /// There is no load.
    #[error("all workflows of the test run once, so it has no rate to change")]
    NoLoad,
    /// The mix of several workflows is unknown.
    #[error(
        "workflow `{0}` has no arrival rate; give each workflow a `rate`, and the search keeps their ratio"
    )]
    NoRatio(String),
    /// Loads follow each other.
    #[error(
        "workflow `{0}` does not start with the other loads; remove its `after`, `start_after` or `startTime`"
    )]
    Sequence(String),
    /// Datacenters multiply the rate.
    #[error(
        "`run.each` sends the rate from each datacenter; remove it, so that they share the rate"
    )]
    Multiplied,
}

/// Whether the search sets the rate of a workflow. Setups and teardowns run once, and are kept.
const fn is_load(workflow: &Workflow) -> bool {
    !matches!(workflow.load, Load::Once { .. })
}

/// Whether a threshold requires a minimum amount of load.
#[must_use]
pub fn asks_for_load(threshold: &Threshold) -> bool {
    let is_least = matches!(threshold.op, Comparison::Greater | Comparison::GreaterEqual);
    let is_amount = matches!(threshold.aggregate, Aggregate::Count | Aggregate::Rate);
    (is_amount || threshold.metric == "vus")
        && (is_least || threshold.op == Comparison::Equal && threshold.value > 0.0)
}

/// Returns the fraction of a trial's rate that each workflow gets.
fn rate_shares(plan: &Plan) -> Result<Vec<f64>, SearchSetupError> {
    let loads: Vec<(WorkflowIndex, &Workflow)> = (0..)
        .map(WorkflowIndex)
        .zip(&plan.workflows)
        .filter(|(_, workflow)| is_load(workflow))
        .collect();
    let (_, first) = loads.first().ok_or(SearchSetupError::NoLoad)?;
    if loads.len() == 1 {
        let share = |workflow| if is_load(workflow) { 1.0 } else { 0.0 };
        return Ok(plan.workflows.iter().map(share).collect());
    }

    // Several loads add up to one rate only if each has a rate, and all run at the same time.
    for &(index, workflow) in &loads {
        if workflow.load.peak_rate().is_none_or(|rate| rate <= 0.0) {
            return Err(SearchSetupError::NoRatio(workflow.name.clone()));
        }

        let dependencies = plan.dependencies_of(index);
        let follows_a_load = loads.iter().any(|(other, _)| dependencies.contains(other));
        if workflow.start_after != first.start_after || follows_a_load {
            return Err(SearchSetupError::Sequence(workflow.name.clone()));
        }
    }

    // Only arrival rates have a peak rate, so a workflow that runs once gets a fraction of zero.
    let rates = plan.workflows.iter().map(|workflow| workflow.load.peak_rate().unwrap_or_default());
    let total_rate: f64 = rates.clone().sum();
    Ok(rates.map(|rate| rate / total_rate).collect())
}

/// Returns the spacing of iteration starts in a trial that replaces this load.
const fn trial_distribution(load: &Load) -> Distribution {
    // A replay sends its rows in their order, but at the trial's rate instead of at their times.
    if load.recording().is_some() {
        return Distribution::Poisson;
    }

    match load {
        Load::ConstantArrivalRate { distribution, .. }
        | Load::RampingArrivalRate { distribution, .. } => *distribution,
        _ => Distribution::Even,
    }
}

/// Estimates the mean seconds of an iteration on a healthy target.
fn iteration_seconds(workflow: &Workflow) -> f64 {
    let estimate = IterationEstimate::of(&workflow.steps);
    estimate.pause_s + estimate.requests().max(1.0) * REQUEST_SECONDS
}

/// Estimates the seconds in which most VUs finish their first iteration; 0 if it has no pauses.
fn journey_seconds(workflow: &Workflow) -> f64 {
    let mut seconds = 0.0;
    for steps in [&workflow.vu_setup, &workflow.steps, &workflow.finally] {
        // Random pauses can be very long, but seldom add up to more than twice their mean.
        let mean = IterationEstimate::of(steps).pause_s;
        let long = ThinkTime::of(steps).longest.as_secs_f64().min(2.0 * mean);
        seconds += long.max(mean * (1.0 + RESPONSES_FRACTION));
    }

    if seconds > 0.0 { (seconds + RESPONSES_SECONDS).ceil() } else { 0.0 }
}

impl TrialTemplate {
    /// Prepares a test; `vus` limits the VUs of each workflow.
    ///
    /// # Errors
    ///
    /// If it has no single rate, or no applicable threshold.
    pub fn of(mut plan: Plan, vus: Option<u32>) -> Result<Self, SearchSetupError> {
        let shares = rate_shares(&plan)?;
        if plan.run.split == Split::Each {
            return Err(SearchSetupError::Multiplied);
        }

        let left_out =
            plan.thresholds.extract_if(.., |threshold| asks_for_load(threshold)).collect();
        if plan.thresholds.is_empty() {
            return Err(SearchSetupError::NoThreshold);
        }

        // The test's times refer to its own load. A trial starts now and counts as a whole.
        for threshold in &mut plan.thresholds {
            threshold.abort = false;
            threshold.after = Duration::ZERO;
            threshold.during = None;
        }
        plan.run.start_at = None;

        Ok(Self { plan, shares, vus, left_out })
    }

    /// Returns the default rate of the first trial: the test's own load, as far as it is known.
    #[must_use]
    pub fn start_rate(&self, max_rate: f64) -> f64 {
        let fraction = max_rate / START_DIVISOR;
        let guess = if fraction > 1.0 { fraction.ceil() } else { rounded(fraction, 2) };
        let arrival_rate: f64 = self.loads().filter_map(|workflow| workflow.load.peak_rate()).sum();

        let mut rate = if self.plan.policies.iterations_are_tasks {
            // Such a plan has only a placeholder load.
            guess
        } else if arrival_rate > 0.0 {
            arrival_rate
        } else if self.settling_s() > 0.0 {
            self.rate_of_vus()
        } else {
            // Without known pauses, iterations may take far longer than assumed.
            self.rate_of_vus().min(guess)
        };

        if let Some(limit) = self.vu_limit() {
            rate = rate.min(rounded(limit.rate * START_PAUSING_MAX, 2));
        }
        rate.max(Search::RATE_MIN).min(max_rate)
    }

    /// Estimates the rate that the test's own VUs reach.
    fn rate_of_vus(&self) -> f64 {
        let rates = self
            .loads()
            .map(|workflow| f64::from(workflow.load.vus_max()) / iteration_seconds(workflow));
        rounded(rates.sum(), 2)
    }

    fn loads(&self) -> impl Iterator<Item = &Workflow> {
        self.plan.workflows.iter().filter(|workflow| is_load(workflow))
    }

    /// Returns the seconds of warm-up that the test's pauses need, until all steps have their load.
    #[must_use]
    pub fn settling_s(&self) -> f64 {
        self.loads().map(journey_seconds).fold(0.0, f64::max)
    }

    /// Returns the lowest limit that VUs put on the rate; `None` if no iteration is sure to pause.
    #[must_use]
    pub fn vu_limit(&self) -> Option<VuLimit> {
        let limits = self.plan.workflows.iter().enumerate().filter_map(|(index, workflow)| {
            let pause = ThinkTime::of(&workflow.steps).mean_min;
            if !is_load(workflow) || pause.is_zero() {
                return None;
            }

            let vus = self.available_vus(index);
            Some(VuLimit {
                workflow: workflow.name.clone(),
                vus: vus.count,
                source: vus.source.map(str::to_owned),
                pause,
                rate: f64::from(vus.count) / (pause.as_secs_f64() * self.shares[index]),
            })
        });
        limits.min_by(|a, b| a.rate.total_cmp(&b.rate))
    }

    /// Iterations that a long trial needs, such as 1,000 for a threshold on p99.
    #[must_use]
    pub fn iterations_min(&self) -> f64 {
        let needed = |threshold: &Threshold| match threshold.aggregate {
            Aggregate::Percentile(percent) if percent < 100.0 => {
                (TAIL_MIN * 100.0 / (100.0 - percent)).round()
            }
            _ => 0.0,
        };
        self.plan.thresholds.iter().map(needed).fold(ITERATIONS_MIN, f64::max)
    }

    /// The plan of a trial. Its name sets it apart from the ordinary runs of the test.
    #[must_use]
    pub fn plan(&self, search: &Search, order: Order) -> Plan {
        let mut plan = self.plan.clone();
        let seconds = order.total_s();
        let duration = Duration::from_secs_f64(seconds);
        let journey = Duration::from_secs_f64(self.settling_s());

        for ((workflow, share), index) in plan.workflows.iter_mut().zip(&self.shares).zip(0..) {
            if !is_load(workflow) {
                continue;
            }

            let rate = order.rate * share;
            let max_vus = self.max_vus(index, rate * seconds);
            let distribution = trial_distribution(&workflow.load);
            workflow.load = Load::ConstantArrivalRate { rate, duration, max_vus, distribution };
            workflow.start_after = Duration::ZERO;
            workflow.ceiling = None;

            // The last iterations must finish: a recovery trial would otherwise miss their last
            // steps, and interrupted requests would count against the target.
            workflow.graceful_stop = workflow.graceful_stop.max(journey);
        }

        plan.run.warmup = Duration::from_secs_f64(order.warm_up_s);
        plan.run.deadline = plan.run.deadline.max(DEADLINE_DEFAULT + duration + journey);
        plan.name = plan.name.chars().take(NAME_CHARS_KEPT).collect::<String>() + Self::SUFFIX;

        let state = SearchState { search: search.clone(), order };
        if let Some(step) = state.left_out_step() {
            leave_out(&mut plan, step);
        }
        plan.run.searching = Some(Box::new(state));
        plan
    }

    /// Returns a workflow's VU limit in a trial, which is at most one VU for each iteration.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    fn max_vus(&self, workflow: usize, iterations: f64) -> u32 {
        self.available_vus(workflow).count.min((iterations.ceil() as u32).max(1))
    }

    /// Returns the VUs that the user allows a workflow, and for which there are unique rows.
    fn available_vus(&self, workflow: usize) -> AvailableVus<'_> {
        let own = self.plan.workflows[workflow].load.vus_max();
        let mut vus =
            AvailableVus { count: self.vus.unwrap_or(own.max(VUS_DEFAULT)), source: None };

        let uses = DataUse::of_all(&self.plan);
        for (index, source) in self.plan.sources() {
            if source.pick != Pick::Unique || !uses[workflow].of_vus.contains(&index) {
                continue;
            }

            if is_drawn(&uses, index) {
                // More VUs would take rows away from the iterations, so only the user can add any.
                vus.count = vus.count.min(self.vus.unwrap_or(own));
                continue;
            }

            let sharing: Vec<usize> =
                owners(&self.plan, &uses, index).map(|(owner, _)| owner).collect();
            let count = own.saturating_add(self.spare_rows(workflow, &sharing, source.rows));
            if count <= vus.count {
                vus = AvailableVus { count, source: Some(&source.name) };
            }
        }
        vus
    }

    /// Returns a workflow's part of the rows that the test's own VUs leave over. The workflows that
    /// share a source get them in proportion to the VUs that they keep busy.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    fn spare_rows(&self, workflow: usize, sharing: &[usize], rows: u64) -> u32 {
        let workflows = &self.plan.workflows;
        let owned: u64 =
            sharing.iter().map(|&owner| u64::from(workflows[owner].load.vus_max())).sum();
        let spare = u32::try_from(rows.saturating_sub(owned)).unwrap_or(u32::MAX);

        let busy_vus = |owner: usize| self.shares[owner] * iteration_seconds(&workflows[owner]);
        let fraction = busy_vus(workflow) / sharing.iter().copied().map(busy_vus).sum::<f64>();
        (f64::from(spare) * fraction) as u32
    }

    /// Appended to the test's name to name a search.
    pub const SUFFIX: &str = " (capacity)";
}
