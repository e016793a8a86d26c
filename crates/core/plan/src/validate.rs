//! Validation of plans from untrusted sources.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::Plan;
use crate::expr::{EXPR_DEPTH_MAX, Expr, Function, Value, Var};
use crate::ir::{Action, CaptureFrom, Pause, RequestStep, Step, Workflow};
use crate::limits::{
    CHECKS_MAX, COLLECT_MAX, COLUMNS_MAX, JSON_PATHS_MAX, LOCALS_MAX, METRICS_MAX, NAMED_STEPS_MAX,
    REGEXES_MAX, REPEAT_MAX, RETRIES_MAX, SAMPLES_MAX, SCRIPTS_MAX, SOURCES_MAX, STAGES_MAX,
    STEPS_MAX, VUS_MAX, WEIGHT_MAX, WHILE_MAX, WORKFLOWS_MAX, is_name,
};
use crate::load::Load;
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
    /// A message about the first violated rule.
    pub fn validate(&self) -> Result<(), String> {
        self.check_sizes()?;
        self.check_names()?;
        if self.run.samples > SAMPLES_MAX {
            return Err(format!("it keeps more than {SAMPLES_MAX} examples of a failure"));
        }
        if self.run.max_missing.is_some_and(|share| !(0.0..=1.0).contains(&share)) {
            return Err("its share of load that may be missing is not from 0 to 1".to_owned());
        }
        if !are_bounded(settings_of(self)) {
            return Err("a duration in its settings is longer than 365 days".to_owned());
        }
        self.run.observe.check()?;
        if self.run.searching.as_ref().is_some_and(|it| !it.search.is_sane(&it.order)) {
            return Err("its search for capacity has an invalid rate or time".to_owned());
        }
        match (self.run.cores, self.run.workers) {
            (Some(0), _) | (_, Some(0)) => return Err("it asks for no core or worker".to_owned()),
            (Some(cores), Some(workers)) if cores < workers => {
                return Err(format!("its {cores} cores are too few for {workers} workers"));
            }
            _ => {}
        }
        let mut patterns = Patterns::default();
        for (workflow, index) in self.workflows.iter().zip(0..) {
            if let Some(problem) = self.ceiling_problem(hyperscale_model::WorkflowIndex(index)) {
                return Err(format!("workflow `{}`: {problem}", workflow.name));
            }
            self.check_workflow(workflow, &mut patterns)
                .map_err(|problem| format!("workflow `{}` {problem}", workflow.name))?;
        }
        patterns.check()?;
        check_thresholds(self)?;
        match self.start_order() {
            Some(_) => Ok(()),
            None => Err("its workflows depend on each other in a cycle".to_owned()),
        }
    }

    /// The reason that a workflow's `ceiling` is invalid, if it is.
    #[must_use]
    pub fn ceiling_problem(&self, index: hyperscale_model::WorkflowIndex) -> Option<&'static str> {
        let workflow = self.workflow(index)?;
        let ceiling = workflow.ceiling?;
        Some(match (&workflow.load, workflow.load.kind()) {
            _ if !(100..=crate::CEILING_MAX).contains(&ceiling) => {
                "`ceiling` must be from 100% to 10000%"
            }
            (_, crate::LoadKind::Iterations) => {
                "a fixed number of iterations cannot be scaled, so it takes no `ceiling`"
            }
            (load, _) if load.recording().is_some() => {
                "a replay has no more starts than rows, so it takes no `ceiling`"
            }
            (crate::Load::ExternallyControlled { .. }, _) => {
                "the ceiling of an `externally-controlled` load is its `max_vus`"
            }
            (_, crate::LoadKind::Looping) if self.vus_own_unique_rows(index) => {
                "VUs beyond the plan would have no unique rows of their own; use an \
                 `externally-controlled` load with `max_vus` instead of a `ceiling`"
            }
            _ => return None,
        })
    }

    fn check_sizes(&self) -> Result<(), String> {
        if self.workflows.is_empty() {
            return Err("it has no workflow".to_owned());
        }
        let mut steps = 0;
        for workflow in &self.workflows {
            // Each entry of a file's `set` or `record` becomes a step, so these do not count.
            let is_part =
                |step: &Step| matches!(step.action, Action::Set { .. } | Action::Record { .. });
            walk::steps(workflow, &mut |step| steps += usize::from(!is_part(step)));
        }
        let columns = self.data.iter().map(|data| data.columns.as_ref().map_or(0, Vec::len));
        let rows = [
            ("steps", steps, STEPS_MAX),
            ("workflows", self.workflows.len(), WORKFLOWS_MAX),
            ("named requests", self.steps.len(), NAMED_STEPS_MAX),
            ("checks", self.checks.len(), CHECKS_MAX),
            ("custom metrics", self.metrics.len(), METRICS_MAX),
            ("data sources", self.data.len(), SOURCES_MAX),
            ("scripts", self.scripts.len(), SCRIPTS_MAX),
            ("columns in its data", columns.max().unwrap_or(0), COLUMNS_MAX),
        ];
        match rows.into_iter().find(|(_, count, max)| count > max) {
            Some((what, _, max)) => Err(format!("it has more than {max} {what}")),
            None => Ok(()),
        }
    }

    /// Names reach terminals and reports, so they must not contain control characters.
    fn check_names(&self) -> Result<(), String> {
        let own = [&self.name].into_iter().chain(self.checks.iter().map(|check| &check.name));
        let joined = (self.workflows.iter().map(|workflow| &workflow.name))
            .chain(self.steps.iter().map(|step| &step.name))
            .chain(self.metrics.iter().map(|metric| &metric.name));
        let is_good = own.into_iter().all(|name| is_name(name))
            && joined.into_iter().all(|name| !name.chars().any(char::is_control));
        if is_good { Ok(()) } else { Err("it contains a name that cannot be printed".to_owned()) }
    }

    fn check_workflow<'p>(
        &self,
        workflow: &'p Workflow,
        patterns: &mut Patterns<'p>,
    ) -> Result<(), String> {
        if !are_bounded(times_of(workflow)) {
            return Err("has a duration longer than 365 days".to_owned());
        }
        if let Some(missing) =
            workflow.after.workflows.iter().find(|index| self.workflow(**index).is_none())
        {
            return Err(format!("waits for workflow number {missing}, which does not exist"));
        }
        if !(1..=VUS_MAX).contains(&workflow.load.vus_max()) {
            return Err(format!("must have 1 to {VUS_MAX} VUs"));
        }
        if !is_sane(&workflow.load) {
            return Err("has an invalid rate".to_owned());
        }
        if stages(&workflow.load) > STAGES_MAX {
            return Err(format!("has more than {STAGES_MAX} stages"));
        }
        if workflow.locals.len() > LOCALS_MAX {
            return Err(format!("has more than {LOCALS_MAX} variables"));
        }
        if workflow.publish.iter().any(|publish| publish.collect > Some(COLLECT_MAX)) {
            return Err(format!("collects more than {COLLECT_MAX} values"));
        }
        if !has_valid_references(self, workflow) {
            return Err("contains an invalid reference".to_owned());
        }
        walk::expressions(workflow, &mut |expr| patterns.note_expression(expr));
        let mut problem = None;
        walk::steps(workflow, &mut |step| {
            if let Action::Request(request) = &step.action {
                patterns.note_captures(request);
            }
            if step.name.as_deref().is_some_and(|name| !is_name(name)) {
                problem = Some("contains a name that cannot be printed".to_owned());
            }
            problem = problem.take().or_else(|| problem_of(&step.action));
        });
        problem.map_or(Ok(()), Err)
    }

    /// Indices of the workflows in topological order; `None` if there is a cycle.
    #[must_use]
    pub fn start_order(&self) -> Option<Vec<usize>> {
        let mut order: Vec<usize> = Vec::with_capacity(self.workflows.len());
        let mut placed = vec![false; self.workflows.len()];
        while order.len() < self.workflows.len() {
            let before = order.len();
            for (index, workflow) in self.workflows.iter().enumerate() {
                let is_ready = workflow
                    .after
                    .workflows
                    .iter()
                    .all(|needed| placed.get(usize::from(needed.0)).copied().unwrap_or(false));
                if !placed[index] && is_ready {
                    placed[index] = true;
                    order.push(index);
                }
            }
            if order.len() == before {
                return None;
            }
        }
        Some(order)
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
                CaptureFrom::Regex(regex) => drop(self.regexes.insert(regex)),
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

    fn check(&self) -> Result<(), String> {
        if self.regexes.len() > REGEXES_MAX {
            return Err(format!("it has more than {REGEXES_MAX} regular expressions"));
        }
        let paths = [
            (&self.json_paths, "JSONPaths"),
            (&self.selectors, "CSS selectors"),
            (&self.xpaths, "XPaths"),
        ];
        if let Some((_, what)) = paths.iter().find(|(all, _)| all.len() > JSON_PATHS_MAX) {
            return Err(format!("it has more than {JSON_PATHS_MAX} {what}"));
        }
        Ok(())
    }
}

/// Validates an action, without its nested steps.
fn problem_of(action: &Action) -> Option<String> {
    match action {
        Action::Request(request) => (request.retry.as_ref())
            .filter(|retry| retry.times > RETRIES_MAX)
            .map(|_| format!("retries a request more than {RETRIES_MAX} times")),
        Action::Retried { retry, .. } => (retry.times > RETRIES_MAX)
            .then(|| format!("retries a group more than {RETRIES_MAX} times")),
        Action::Repeat { times: Expr::Literal(times), .. }
            if !matches!(times, Value::Int(0..=REPEAT_MAX)) =>
        {
            Some(format!("repeats steps {times} times, not 0 to {REPEAT_MAX}"))
        }
        Action::While { max, .. } if !(1..=WHILE_MAX).contains(max) => {
            Some(format!("has a `while` loop whose maximum is not 1 to {WHILE_MAX}"))
        }
        Action::Choose(choices) => {
            let weights = || choices.iter().map(|choice| choice.weight);
            let is_good = weights().any(|weight| weight > 0) && weights().all(|w| w <= WEIGHT_MAX);
            (!is_good).then(|| format!("has a choice without weights from 1 to {WEIGHT_MAX}"))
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
        | Action::Set { .. }
        | Action::Group(_)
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
    walk::roots(workflow, &mut |expr| is_valid &= expr.is_shallow(EXPR_DEPTH_MAX));
    if !is_valid {
        return false;
    }
    walk::expressions(workflow, &mut |expr| {
        is_valid &= match expr {
            Expr::Var(Var::Secret(at)) => usize::from(*at) < plan.secrets.len(),
            Expr::Var(Var::Row(at)) => at.get() < plan.data.len(),
            Expr::Var(Var::Local(at)) => at.get() < locals,
            Expr::Var(Var::Published(workflow, _)) => plan.workflow(*workflow).is_some(),
            Expr::Call(function, args) => args.len() == function.arity(),
            Expr::Literal(Value::Float(number)) => number.is_finite(),
            _ => true,
        };
    });
    walk::steps(workflow, &mut |step| {
        is_valid &= match &step.action {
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
            Action::Record { metric, .. } => metric.get() < plan.metrics.len(),
            _ => true,
        };
    });
    is_valid
}

/// Whether the times can be added without overflow: each is within the limit of test files, and the
/// size of a plan bounds their number.
fn are_bounded(mut times: impl Iterator<Item = Duration>) -> bool {
    times.all(|time| time <= DURATION_MAX)
}

fn settings_of(plan: &Plan) -> impl Iterator<Item = Duration> {
    let net = &plan.net;
    let always = [plan.run.deadline, plan.run.warmup, net.connect_timeout, net.tls_timeout];
    let maybe = [
        net.first_byte_timeout,
        net.dns.ttl,
        plan.run.max_latency,
        plan.run.best_effort.map(|effort| effort.deadline),
    ];
    let thresholds = plan.thresholds.iter().flat_map(|threshold| {
        let during = threshold.during.unwrap_or_default();
        [threshold.after, threshold.for_at_least, during.0, during.1]
    });
    always.into_iter().chain(maybe.into_iter().flatten()).chain(thresholds)
}

fn times_of(workflow: &Workflow) -> impl Iterator<Item = Duration> {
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
        | Action::PauseFor(_)
        | Action::Clear(_)
        | Action::ForEach { .. }
        | Action::Script(_)
        | Action::Locust(_)
        | Action::Set { .. }
        | Action::Group(_)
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

const fn stages(load: &Load) -> usize {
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

fn is_sane(load: &Load) -> bool {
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
