//! Validation of plans from untrusted sources.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::WorkflowIndex;

use crate::Plan;
use crate::expr::{EXPR_DEPTH_MAX, Expr, Function, Value, Var};
use crate::invalid::{InvalidPlan, WorkflowProblem};
use crate::ir::{Action, CaptureFrom, Pause, RequestStep, Step, Workflow};
use crate::limits::{
    CHECKS_MAX, COLLECT_MAX, COLUMNS_MAX, JSON_PATHS_MAX, LOCALS_MAX, METRICS_MAX, NAMED_STEPS_MAX,
    REGEXES_MAX, REPEAT_MAX, RETRIES_MAX, SAMPLES_MAX, SCRIPTS_MAX, SOURCES_MAX, STAGES_MAX,
    STEPS_MAX, VUS_MAX, WEIGHT_MAX, WHILE_MAX, WORKFLOWS_MAX, is_name,
};
use crate::load::{Load, LoadKind};
use crate::saved_file::SavedFormat;
use crate::threshold_cost::check_thresholds;
use crate::units::DURATION_MAX;
use crate::walk;

impl Plan {
    /// Checks all limits and references of the plan. The compiler, the API and every node that
    /// receives a plan call this, so that no client has to be trusted. The keys of calls are
    /// checked by their protocols.
    ///
    /// # Errors
    ///
    /// The first violated rule.
    pub fn validate(&self) -> Result<(), InvalidPlan> {
        self.check_pairing()?;
        if let Some(pairing) = self.pairing() {
            pairing.plan.validate_build()?;
        }
        self.validate_build()
    }

    fn validate_build(&self) -> Result<(), InvalidPlan> {
        self.check_sizes()?;
        self.check_names()?;
        self.check_settings()?;
        self.check_direction()?;

        let mut patterns = Patterns::default();
        for (workflow, index) in self.workflows.iter().zip(0..) {
            if let Some(problem) = self.ceiling_problem(WorkflowIndex(index)) {
                return Err(InvalidPlan::Ceiling { workflow: workflow.name.clone(), problem });
            }
            if let Err(problem) = self.check_workflow(workflow) {
                return Err(InvalidPlan::Workflow { workflow: workflow.name.clone(), problem });
            }
            patterns.note_workflow(workflow);
        }
        patterns.check()?;

        check_thresholds(self)?;
        match self.start_order() {
            Some(_) => Ok(()),
            None => Err(InvalidPlan::DependencyCycle),
        }
    }

    fn check_settings(&self) -> Result<(), InvalidPlan> {
        // `samples` is the number of failed requests that are kept as examples, and `max_missing`
        // is the fraction of the planned load that may go unsent.
        if self.run.samples > SAMPLES_MAX {
            return Err(InvalidPlan::TooManySamples);
        }
        if self.run.max_missing.is_some_and(|share| !(0.0..=1.0).contains(&share)) {
            return Err(InvalidPlan::MaxMissingOutOfRange);
        }
        if !are_bounded(setting_durations(self)) {
            return Err(InvalidPlan::DurationTooLong);
        }

        // `observe` configures trace links and the target's metrics. `searching` is set if the job
        // is a trial of a capacity search, and `order` has the rate and durations of that trial.
        self.run.observe.check()?;
        if let Some(trial) = &self.run.searching
            && !trial.search.is_plausible(&trial.order)
        {
            return Err(InvalidPlan::ImplausibleSearch);
        }

        match (self.run.cores, self.run.workers) {
            (Some(0), _) | (_, Some(0)) => Err(InvalidPlan::NoCoreOrWorker),
            (Some(cores), Some(workers)) if cores < workers => {
                Err(InvalidPlan::TooFewCores { cores, workers })
            }
            _ => Ok(()),
        }
    }

    /// The reason that a workflow's `ceiling` is invalid, if it is.
    #[must_use]
    pub fn ceiling_problem(&self, index: WorkflowIndex) -> Option<&'static str> {
        let workflow = self.workflow(index)?;
        let ceiling = workflow.ceiling?;
        let load = &workflow.load;

        let problem = if !(100..=crate::CEILING_MAX).contains(&ceiling) {
            "`ceiling` must be from 100% to 10000%"
        } else if load.kind() == LoadKind::Iterations {
            "a fixed number of iterations cannot be scaled, so it takes no `ceiling`"
        } else if load.recording().is_some() {
            "a replay has no more starts than rows, so it takes no `ceiling`"
        } else if matches!(load, Load::ExternallyControlled { .. }) {
            "the ceiling of an `externally-controlled` load is its `max_vus`"
        } else if load.kind() == LoadKind::Looping && self.vus_own_unique_rows(index) {
            "VUs beyond the plan would have no unique rows of their own; use an \
             `externally-controlled` load with `max_vus` instead of a `ceiling`"
        } else {
            return None;
        };
        Some(problem)
    }

    fn check_sizes(&self) -> Result<(), InvalidPlan> {
        if self.workflows.is_empty() {
            return Err(InvalidPlan::NoWorkflow);
        }

        let mut steps = 0;
        for workflow in &self.workflows {
            // Each entry of a file's `set` or `record` becomes a step, so these do not count.
            let is_part =
                |step: &Step| matches!(step.action, Action::Set { .. } | Action::Record { .. });
            walk::steps(workflow, &mut |step| steps += usize::from(!is_part(step)));
        }

        let columns = self.data.iter().map(|data| data.columns.as_ref().map_or(0, Vec::len));
        let limits = [
            ("steps", steps, STEPS_MAX),
            ("workflows", self.workflows.len(), WORKFLOWS_MAX),
            ("named requests", self.steps.len(), NAMED_STEPS_MAX),
            ("checks", self.checks.len(), CHECKS_MAX),
            ("custom metrics", self.metrics.len(), METRICS_MAX),
            ("data sources", self.data.len(), SOURCES_MAX),
            ("scripts", self.scripts.len(), SCRIPTS_MAX),
            ("columns in its data", columns.max().unwrap_or(0), COLUMNS_MAX),
        ];
        for (what, count, max) in limits {
            InvalidPlan::check_count(what, count, max)?;
        }
        Ok(())
    }

    /// Names reach terminals and reports, so they must not contain control characters.
    fn check_names(&self) -> Result<(), InvalidPlan> {
        let is_printable = |name: &str| !name.chars().any(char::is_control);

        // Only the names of the test and its checks are limited in length. Others can be composed
        // of several names, as when a step has the prefix of its group.
        let are_valid = is_name(&self.name)
            && self.checks.iter().all(|check| is_name(&check.name))
            && self.workflows.iter().all(|workflow| is_printable(&workflow.name))
            && self.steps.iter().all(|step| is_printable(&step.name))
            && self.metrics.iter().all(|metric| is_printable(&metric.name));
        if are_valid { Ok(()) } else { Err(InvalidPlan::UnprintableName) }
    }

    fn check_workflow(&self, workflow: &Workflow) -> Result<(), WorkflowProblem> {
        if !are_bounded(workflow_durations(workflow)) {
            return Err(WorkflowProblem::DurationTooLong);
        }
        if let Some(missing) =
            workflow.after.workflows.iter().find(|index| self.workflow(**index).is_none())
        {
            return Err(WorkflowProblem::UnknownDependency(*missing));
        }

        if !(1..=VUS_MAX).contains(&workflow.load.vus_max()) {
            return Err(WorkflowProblem::VusOutOfRange);
        }
        if !has_valid_rates(&workflow.load) {
            return Err(WorkflowProblem::InvalidRate);
        }
        if stage_count(&workflow.load) > STAGES_MAX {
            return Err(WorkflowProblem::TooManyStages);
        }

        if workflow.locals.len() > LOCALS_MAX {
            return Err(WorkflowProblem::TooManyVariables);
        }
        // A workflow publishes values to those that depend on it. `collect` is the maximum length
        // of a published list, or `None` if only the last value is published.
        if workflow.publish.iter().any(|publish| publish.collect > Some(COLLECT_MAX)) {
            return Err(WorkflowProblem::TooManyCollectedValues);
        }
        if !has_valid_references(self, workflow) {
            return Err(WorkflowProblem::InvalidReference);
        }

        let mut problem = None;
        walk::steps(workflow, &mut |step| {
            if step.name.as_deref().is_some_and(|name| !is_name(name)) {
                problem = Some(WorkflowProblem::UnprintableName);
            } else if problem.is_none() {
                problem = action_problem(&step.action);
            }
        });
        problem.map_or(Ok(()), Err)
    }
}

/// The distinct regular expressions, paths, and selectors of a plan. They are only counted here;
/// the code that compiles them applies its own limits.
#[derive(Debug, Default)]
struct Patterns<'p> {
    regexes: BTreeSet<&'p str>,
    json_paths: BTreeSet<&'p str>,
    selectors: BTreeSet<&'p str>,
    xpaths: BTreeSet<&'p str>,
}

impl<'p> Patterns<'p> {
    fn note_workflow(&mut self, workflow: &'p Workflow) {
        walk::expressions(workflow, &mut |expr| self.note_expression(expr));
        walk::steps(workflow, &mut |step| {
            if let Action::Request(request) = &step.action {
                self.note_captures(request);
            }
        });
    }

    /// Notes the patterns that a function call has as literal arguments.
    fn note_expression(&mut self, expr: &'p Expr) {
        let Expr::Call(function, args) = expr else { return };
        let text = |at: usize| match args.get(at) {
            Some(Expr::Literal(Value::Text(text))) => Some(&**text),
            _ => None,
        };
        match function {
            Function::Json | Function::JsonHas => self.json_paths.extend(text(0)),
            Function::JsonMatches => {
                self.json_paths.extend(text(0));
                self.regexes.extend(text(1));
            }
            Function::Css | Function::CssAll => self.selectors.extend(text(0)),
            Function::Xpath | Function::XpathAll => self.xpaths.extend(text(0)),
            Function::Matches | Function::Groups | Function::ReplaceMatches => {
                self.regexes.extend(text(1))
            }
            _ => {}
        }
    }

    fn note_captures(&mut self, request: &'p RequestStep) {
        for capture in &request.captures {
            match &capture.from {
                CaptureFrom::Json(path) => drop(self.json_paths.insert(path)),
                CaptureFrom::Css(selector) => drop(self.selectors.insert(selector)),
                CaptureFrom::Xpath(path) => drop(self.xpaths.insert(path)),
                CaptureFrom::Regex(regex) | CaptureFrom::HeaderRegex(_, regex) => {
                    self.regexes.insert(regex);
                }
                CaptureFrom::Header(_)
                | CaptureFrom::Cookie(_)
                | CaptureFrom::Body
                | CaptureFrom::Bytes
                | CaptureFrom::Value(_)
                | CaptureFrom::Status
                | CaptureFrom::Url => {}
            }
        }
    }

    fn check(&self) -> Result<(), InvalidPlan> {
        InvalidPlan::check_count("regular expressions", self.regexes.len(), REGEXES_MAX)?;
        InvalidPlan::check_count("JSONPaths", self.json_paths.len(), JSON_PATHS_MAX)?;
        InvalidPlan::check_count("CSS selectors", self.selectors.len(), JSON_PATHS_MAX)?;
        InvalidPlan::check_count("XPaths", self.xpaths.len(), JSON_PATHS_MAX)
    }
}

/// Validates an action, without its nested steps.
fn action_problem(action: &Action) -> Option<WorkflowProblem> {
    match action {
        Action::Request(request) => {
            let retry = request.retry.as_ref()?;
            (retry.times > RETRIES_MAX).then_some(WorkflowProblem::TooManyRequestRetries)
        }
        Action::Retried { retry, .. } => {
            (retry.times > RETRIES_MAX).then_some(WorkflowProblem::TooManyGroupRetries)
        }
        Action::Repeat { times: Expr::Literal(times), .. }
            if !matches!(times, Value::Int(0..=REPEAT_MAX)) =>
        {
            Some(WorkflowProblem::InvalidRepeatCount(times.clone()))
        }
        Action::While { max, .. } if !(1..=WHILE_MAX).contains(max) => {
            Some(WorkflowProblem::InvalidLoopMaximum)
        }
        Action::Choose(choices) => {
            // Single choices may have a weight of zero, but at least one must be possible.
            let heaviest = choices.iter().map(|choice| choice.weight).max().unwrap_or(0);
            if (1..=WEIGHT_MAX).contains(&heaviest) {
                None
            } else {
                Some(WorkflowProblem::InvalidWeights)
            }
        }
        Action::Repeat { .. }
        | Action::Script(_)
        | Action::Locust(_)
        | Action::While { .. }
        | Action::Pause(_)
        | Action::PauseFor(_)
        | Action::Clear(_)
        | Action::ForEach { .. }
        | Action::Log(_)
        | Action::Save(_)
        | Action::Set { .. }
        | Action::Group(_)
        | Action::Guarded { .. }
        | Action::If { .. }
        | Action::Parallel(_)
        | Action::Stop(_)
        | Action::Assert(_)
        | Action::Fail(_)
        | Action::Record { .. } => None,
    }
}

/// Whether all references of a workflow resolve, and its expressions are well-formed.
fn has_valid_references(plan: &Plan, workflow: &Workflow) -> bool {
    let locals = workflow.locals.len();
    let mut is_valid = workflow.publish.iter().all(|publish| publish.local.get() < locals);

    // The depth is checked first, because the walk below recurses through whole expressions.
    walk::roots(workflow, &mut |expr| is_valid &= expr.is_shallow(EXPR_DEPTH_MAX));
    if !is_valid {
        return false;
    }

    walk::expressions(workflow, &mut |expr| is_valid &= is_valid_expression(plan, locals, expr));
    walk::steps(workflow, &mut |step| is_valid &= has_valid_indices(plan, locals, &step.action));
    is_valid
}

/// Checks one node of an expression, in a workflow that has `locals` variables.
fn is_valid_expression(plan: &Plan, locals: usize, expr: &Expr) -> bool {
    match expr {
        Expr::Var(Var::Secret(at)) => usize::from(*at) < plan.secrets.len(),
        Expr::Var(Var::Row(at)) => at.get() < plan.data.len(),
        Expr::Var(Var::Local(at)) => at.get() < locals,
        Expr::Var(Var::Published(workflow, _)) => plan.workflow(*workflow).is_some(),
        Expr::Call(function, args) => args.len() == function.arity(),
        Expr::Literal(Value::Float(number)) => number.is_finite(),
        _ => true,
    }
}

/// Checks the indices that an action itself contains, in a workflow that has `locals` variables.
fn has_valid_indices(plan: &Plan, locals: usize, action: &Action) -> bool {
    match action {
        Action::Request(request) => {
            request.step.get() < plan.steps.len()
                && request.checks.iter().all(|check| check.check.get() < plan.checks.len())
                && request.captures.iter().all(|capture| capture.local.get() < locals)
        }
        Action::Locust(task) => task.step.get() < plan.steps.len(),
        Action::Script(script) => {
            script.step.get() < plan.steps.len()
                && script.script.get() < plan.scripts.len()
                && script.result.is_none_or(|local| local.get() < locals)
        }
        Action::Set { local, .. } => local.get() < locals,
        Action::ForEach { item, index, .. } => {
            index.iter().chain([item]).all(|local| local.get() < locals)
        }
        Action::Save(save) => {
            save.values.len() == save.file.columns.len() && SavedFormat::of(&save.file.name).is_ok()
        }
        Action::Record { metric, .. } => metric.get() < plan.metrics.len(),
        _ => true,
    }
}

/// Whether the times can be added without overflow: each is within the limit of test files, and the
/// size of a plan bounds their number.
fn are_bounded(mut times: impl Iterator<Item = Duration>) -> bool {
    times.all(|time| time <= DURATION_MAX)
}

fn setting_durations(plan: &Plan) -> impl Iterator<Item = Duration> {
    let net = &plan.net;
    let always = [plan.run.deadline, plan.run.warmup, net.connect_timeout, net.tls_timeout];
    let maybe = [
        net.first_byte_timeout,
        net.dns.ttl,
        plan.run.max_latency,
        plan.run.best_effort.map(|effort| effort.deadline),
    ];
    let thresholds = plan.thresholds.iter().flat_map(|threshold| {
        let (from, to) = threshold.during.unwrap_or_default();
        [threshold.after, threshold.for_at_least, from, to, threshold.every.unwrap_or_default()]
    });
    always.into_iter().chain(maybe.into_iter().flatten()).chain(thresholds)
}

/// Lists every duration in a workflow's load and steps. Stages are listed one by one, because their
/// sum could overflow before they are checked.
fn workflow_durations(workflow: &Workflow) -> impl Iterator<Item = Duration> {
    let mut times = vec![workflow.start_after, workflow.graceful_stop];
    match &workflow.load {
        Load::ConstantVus { duration, .. }
        | Load::ConstantArrivalRate { duration, .. }
        | Load::ExternallyControlled { duration, .. } => times.push(*duration),
        Load::PerVuIterations { max_duration, .. }
        | Load::SharedIterations { max_duration, .. }
        | Load::Once { max_duration } => times.push(*max_duration),
        Load::RampingVus { stages, graceful_ramp_down, .. } => {
            times.push(*graceful_ramp_down);
            times.extend(stages.iter().map(|stage| stage.over));
        }
        Load::RampingArrivalRate { stages, .. } => {
            times.extend(stages.iter().map(|stage| stage.over));
        }
    }

    walk::steps(workflow, &mut |step| match &step.action {
        Action::Request(request) => {
            times.push(request.timeout);
            times.extend(request.retry.as_ref().map(|retry| retry.backoff));
            times.extend(request.retry.as_ref().and_then(|retry| retry.retry_after));
        }
        Action::Retried { retry, .. } => {
            times.extend(retry.retry_after.iter().chain([&retry.backoff]))
        }
        Action::Pause(Pause::Constant(time) | Pause::Exponential { mean: time }) => {
            times.push(*time);
        }
        Action::Pause(Pause::Uniform { min: a, max: b } | Pause::Normal { mean: a, sd: b }) => {
            times.extend([*a, *b]);
        }
        Action::Log(_)
        | Action::Save(_)
        | Action::PauseFor(_)
        | Action::Clear(_)
        | Action::ForEach { .. }
        | Action::Script(_)
        | Action::Locust(_)
        | Action::Set { .. }
        | Action::Group(_)
        | Action::Guarded { .. }
        | Action::Repeat { .. }
        | Action::While { .. }
        | Action::If { .. }
        | Action::Choose(_)
        | Action::Parallel(_)
        | Action::Assert(_)
        | Action::Fail(_)
        | Action::Stop(_)
        | Action::Record { .. } => {}
    });
    times.into_iter()
}

const fn stage_count(load: &Load) -> usize {
    match load {
        Load::RampingVus { stages, .. } => stages.len(),
        Load::RampingArrivalRate { stages, .. } => stages.len(),
        Load::ConstantVus { .. }
        | Load::PerVuIterations { .. }
        | Load::SharedIterations { .. }
        | Load::ConstantArrivalRate { .. }
        | Load::ExternallyControlled { .. }
        | Load::Once { .. } => 0,
    }
}

fn has_valid_rates(load: &Load) -> bool {
    let is_rate = |rate: f64| rate.is_finite() && (0.0..=1e9).contains(&rate);
    match load {
        Load::ConstantArrivalRate { rate, .. } => is_rate(*rate) && *rate > 0.0,
        Load::RampingArrivalRate { start_rate, stages, .. } => {
            is_rate(*start_rate) && stages.iter().all(|stage| is_rate(stage.to))
        }
        Load::ConstantVus { .. }
        | Load::RampingVus { .. }
        | Load::PerVuIterations { .. }
        | Load::SharedIterations { .. }
        | Load::ExternallyControlled { .. }
        | Load::Once { .. } => true,
    }
}
