//! Compiles a workflow's steps for one core: requests without placeholders are encoded in advance,
//! and captures are compiled.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, OnceLock};

use hyperscale_engine::{Run, flow_series};
use hyperscale_expr::CompiledCapture;
use hyperscale_metrics::{Exchange, FlowMetric, SeriesIndex, SeriesKey, Tags};
use hyperscale_model::BlobHash;
use hyperscale_plan::expr::Expr;
use hyperscale_plan::{
    Action, Choice, LocalIndex, MetricIndex, OnMax, Plan, RequestStep, SavedFormat, ScriptStep,
    Step, StepIndex, VuRows, Workflow, walk,
};
use hyperscale_protocol::{KEPT_BYTES_MAX, Keep};
use hyperscale_protocol_http::{
    HttpCall, OAuth2, PageCall, PlannedCall, RequestOptions, metrics_of,
};
use hyperscale_runtime_support::{ScriptFunction, ScriptLanguage, ScriptLoader, SharedScriptState};
use hyperscale_schema::Validator;

use crate::error::{CompileError, DataError};
use crate::partial_setup;
use crate::rows::{LastRows, Rows};
use crate::sequences::Sequences;
use crate::steps::{
    Browsing, Choices, CompiledWorkflow, ComputedPause, FailureRule, ForEachLoop, KeptPage, Op,
    OpKind, Request, WeightedBranch, WhileLoop,
};
use crate::streams::StepSeries;
use crate::tokens::Tokens;

/// How much of a body is kept for the example of a failure. One extra byte reveals that the text is
/// truncated.
const EXAMPLE_BYTES: usize = Exchange::TEXT_BYTES_MAX + 1;

/// State shared by all cores that run this workflow on a worker. The first core fills it.
#[derive(Default)]
struct SharedByCores {
    rows: OnceLock<Result<Arc<Rows>, Arc<DataError>>>,
    sequences: OnceLock<Arc<Sequences>>,
    scripts: SharedScriptState,
}

/// Compiles the workflow of a run, and creates the series of the metrics that its steps record.
pub(crate) fn compile_workflow(
    run: &Run,
    script_language: Option<&dyn ScriptLanguage>,
) -> Result<CompiledWorkflow, CompileError> {
    let work = &run.work;
    let plan = run.plan();
    let workflow = run.workflow();

    // The first core to get here reads the data rows and creates the counters of `sequence()`. The
    // worker's other cores that run this load reuse them.
    // `run.shared()` returns `None` only if a state of another type is already shared.
    let shared: Arc<SharedByCores> = run.shared().unwrap_or_default();
    let rows = shared.rows.get_or_init(|| Ok(Arc::new(Rows::read(plan, &work.blobs)?)));
    let sequences = shared.sequences.get_or_init(|| Arc::new(Sequences::new(workflow, work)));

    // A visit is the browser-like state of a VU: its last HTML page, cache, and OAuth tokens.
    let uses = VisitFeatures::of(workflow);
    let mut compiler = Compiler {
        run,
        plan,
        workflow,
        script_language,
        script_loader: None,
        script_state: &shared.scripts,
        recorded: FlowMetric::ALL.into_iter().filter(|metric| plan.records(*metric)).collect(),
        reads_pages: uses.pages,
    };
    let setup = compiler.compile_steps(&workflow.vu_setup)?;
    let steps = compiler.compile_steps(&workflow.steps)?;
    let teardown = compiler.compile_steps(&workflow.vu_teardown)?;
    let finally = compiler.compile_steps(&workflow.finally)?;

    Ok(CompiledWorkflow {
        // If this is set, the engine counts an iteration that sends no request as idle.
        has_requests: has_requests(&steps),
        setup,
        steps,
        teardown,
        finally,
        validators: compile_contracts(run)?,
        // This says which rows of the data files belong to which VU. If each datacenter runs the
        // whole load, they take rows in turn, and the two slices give this datacenter's position.
        vu_rows: VuRows::of(plan, work.workflow(), (&work.slice, &work.rows.slice)),
        rows: rows.clone()?,
        last_rows: LastRows::default(),
        sequences: Arc::clone(sequences),
        // If this is set, the helper VUs of a `parallel` step get the visit of their VU.
        has_visits: uses.pages || uses.referer || uses.tokens || uses.cache,
        // These hold the OAuth tokens that VUs share, the token endpoints that have throttled this
        // core, and the warnings that it has already reported.
        tokens: Tokens::default(),
        throttled: RefCell::default(),
        warnings: RefCell::default(),
    })
}

fn compile_contracts(run: &Run) -> Result<BTreeMap<BlobHash, Validator>, CompileError> {
    let mut hashes = BTreeSet::new();
    walk::steps(run.workflow(), &mut |step| {
        if let Action::Request(request) = &step.action {
            hashes.extend(request.checks.iter().filter_map(|check| check.contract));
        }
    });

    let mut validators = BTreeMap::new();
    for hash in hashes {
        let blob = run.work.blobs.get(&hash).ok_or(CompileError::MissingSchema)?;
        let contract = serde_json::from_slice(blob).map_err(CompileError::MalformedSchema)?;
        validators.insert(hash, Validator::new(&contract)?);
    }
    Ok(validators)
}

/// The browser-like state that a workflow's VUs need: the last page, OAuth tokens, an HTTP cache.
#[derive(Default)]
struct VisitFeatures {
    pages: bool,
    referer: bool,
    tokens: bool,
    cache: bool,
}

impl VisitFeatures {
    fn of(workflow: &Workflow) -> Self {
        let mut uses = Self::default();
        walk::steps(workflow, &mut |step| {
            if let Action::Request(request) = &step.action {
                uses.pages |= PageCall::of(&request.call).is_some();
                uses.tokens |= OAuth2::of(&request.call).is_some();
                // An invalid call is reported when its step is compiled.
                let http = HttpCall::read(&request.call).unwrap_or_default();
                let options = http.map(|call| call.options).unwrap_or_default();
                uses.cache |= options.cache.is_some();
                uses.referer |= options.sends_referer;
            }
        });
        uses
    }
}

struct Compiler<'a> {
    run: &'a Run,
    plan: &'a Plan,
    workflow: &'a Workflow,
    script_language: Option<&'a dyn ScriptLanguage>,
    /// Present once a step calls a script.
    script_loader: Option<Box<dyn ScriptLoader>>,
    script_state: &'a SharedScriptState,
    /// The metrics of control flow, such as the duration of groups, that the test records.
    recorded: Vec<FlowMetric>,
    /// Whether any step takes its requests from the last page.
    reads_pages: bool,
}

impl Compiler<'_> {
    fn compile_steps(&mut self, steps: &[Step]) -> Result<Vec<Op>, CompileError> {
        steps.iter().map(|step| self.compile_step(step)).collect()
    }

    fn compile_step(&mut self, step: &Step) -> Result<Op, CompileError> {
        let replacement = partial_setup::replacement(self.run, step);
        let step = replacement.as_ref().unwrap_or(step);

        let kind = self.compile_action(step)?;
        let name = step.name.clone().unwrap_or_else(|| self.default_name(&kind));
        Ok(Op {
            when: step.when.clone(),
            kind,
            error_reason: format!("step `{name}` could not be evaluated").into(),
            is_error_logged: Cell::new(false),
        })
    }

    /// Returns the words by which a user finds a step that has no `name`.
    fn default_name(&self, kind: &OpKind) -> String {
        let name_of = |step: StepIndex| self.plan.steps.get(step.get()).map(|step| &*step.name);

        let name = match kind {
            OpKind::Request(request) => name_of(request.step.step).unwrap_or("request"),
            OpKind::Script(function) => name_of(function.step_index()).unwrap_or("script"),
            OpKind::Set(assignments) => {
                let variables: Vec<&str> = assignments
                    .iter()
                    .filter_map(|(local, _)| Some(self.workflow.locals.get(local.get())?.as_str()))
                    .collect();
                return format!("set {}", variables.join(", "));
            }
            OpKind::Save(save, _) => return format!("save {}", save.file.name),

            OpKind::Pause(_) | OpKind::PauseFor(_) => "pause",
            OpKind::Log(_) => "log",
            OpKind::Group(..) | OpKind::Retried(..) => "group",
            // This only wraps the step on which the user has set `on_error`.
            OpKind::Guarded(_, ops) => match ops.first() {
                Some(op) => return self.default_name(&op.kind),
                None => "group",
            },
            OpKind::Repeat { .. } => "repeat",
            OpKind::ForEach(_) => "for_each",
            OpKind::While(..) => "while",
            OpKind::Assert(..) => "assert",
            OpKind::Fail(..) => "fail",
            OpKind::If { .. } => "if",
            OpKind::Choose(_) => "choose",
            OpKind::Parallel(_) => "parallel",
            OpKind::Stop(_) => "stop",
            OpKind::Clear(_) => "clear",
            OpKind::Record { .. } => "record",
        };
        name.to_owned()
    }

    /// The series of a metric in this workflow, if the test records it; `name` is the value of its
    /// own tag.
    fn flow_series(&mut self, metric: FlowMetric, name: &str) -> Option<SeriesIndex> {
        if !self.recorded.contains(&metric) {
            return None;
        }
        let mut recorder = self.run.recorder.borrow_mut();
        Some(flow_series(&self.run.work, self.workflow, &mut recorder, metric, name))
    }

    /// The series of a metric that a step records, if it does.
    fn step_series(&mut self, metric: FlowMetric, step: &Step) -> Option<SeriesIndex> {
        self.flow_series(metric, &step.flow_tag(metric)?)
    }

    fn failure_rule(&mut self, step: &Step) -> FailureRule {
        let reason = step.flow_tag(FlowMetric::IterationFailures).unwrap_or_default();
        let series = self.flow_series(FlowMetric::IterationFailures, &reason);
        FailureRule { reason, series, is_logged: Cell::new(false) }
    }

    /// Compiles what a step does, including the steps that it contains.
    fn compile_action(&mut self, step: &Step) -> Result<OpKind, CompileError> {
        Ok(match &step.action {
            Action::Request(request) => OpKind::Request(Box::new(self.compile_request(request)?)),
            Action::Script(script) => OpKind::Script(self.load_script(script)?),
            // The workflows of a locustfile run in the Locust runtime instead.
            Action::Locust(_) => return Err(CompileError::LocustTask),

            Action::Pause(pause) => OpKind::Pause(*pause),
            Action::PauseFor(time) => {
                // A VU still waits for the pauses that a failure skips. If the template cannot be
                // evaluated then, the VU uses `latest`, the most recent length of this pause.
                OpKind::PauseFor(ComputedPause { template: time.clone(), latest: Cell::new(None) })
            }
            Action::Log(text) => OpKind::Log(text.clone()),
            Action::Save(save) => OpKind::Save(save.clone(), SavedFormat::of(&save.file.name)?),
            Action::Set { local, value } => OpKind::Set(vec![(*local, value.clone())]),
            Action::Record { metric, tags, value } => {
                OpKind::Record { series: self.custom_series(*metric, tags)?, value: value.clone() }
            }
            Action::Clear(parts) => OpKind::Clear(parts.clone()),
            Action::Stop(scope) => OpKind::Stop(*scope),
            Action::Assert(condition) => OpKind::Assert(condition.clone(), self.failure_rule(step)),
            Action::Fail(message) => OpKind::Fail(message.clone(), self.failure_rule(step)),

            Action::Group(steps) => self.compile_group(step, steps)?,
            // This wraps a step on which the user has set `on_error`.
            Action::Guarded { on_error, steps } => {
                OpKind::Guarded(*on_error, self.compile_steps(steps)?)
            }
            Action::Retried { retry, steps } => {
                OpKind::Retried(retry.clone(), self.compile_steps(steps)?)
            }
            Action::Parallel(steps) => OpKind::Parallel(self.compile_steps(steps)?),
            Action::Choose(choices) => OpKind::Choose(self.compile_choices(choices)?),
            Action::If { condition, then, otherwise } => OpKind::If {
                condition: condition.clone(),
                then: self.compile_steps(then)?,
                otherwise: self.compile_steps(otherwise)?,
            },

            Action::Repeat { times, steps } => {
                OpKind::Repeat { times: times.clone(), ops: self.compile_steps(steps)? }
            }
            Action::ForEach { list, item, index, steps } => {
                let ops = self.compile_steps(steps)?;
                OpKind::ForEach(ForEachLoop { list: list.clone(), item: *item, index: *index, ops })
            }
            Action::While { condition, max, on_max, steps } => {
                let head = WhileLoop {
                    condition: condition.clone(),
                    max: *max,
                    failure_at_max: (*on_max == OnMax::Fail).then(|| self.failure_rule(step)),
                    at_max: self.step_series(FlowMetric::LoopsAtMax, step),
                };
                OpKind::While(Box::new(head), self.compile_steps(steps)?)
            }
        })
    }

    fn load_script(&mut self, step: &ScriptStep) -> Result<Box<dyn ScriptFunction>, CompileError> {
        let language = self.script_language.ok_or(CompileError::NoScriptLanguage)?;
        let loader =
            self.script_loader.get_or_insert_with(|| language.loader(self.run, self.script_state));
        loader.load(step, self.run).map_err(CompileError::Script)
    }

    fn compile_group(&mut self, group: &Step, steps: &[Step]) -> Result<OpKind, CompileError> {
        // In a plan, a `set` of several variables is an unnamed group. It becomes one step again, so
        // that all of its expressions see the same time.
        if group.name.is_none()
            && let Some(assignments) = steps.iter().map(assignment).collect()
        {
            return Ok(OpKind::Set(assignments));
        }

        let duration = self.step_series(FlowMetric::GroupDuration, group);
        Ok(OpKind::Group(duration, self.compile_steps(steps)?))
    }

    fn compile_choices(&mut self, choices: &[Choice]) -> Result<Choices, CompileError> {
        let mut branches = Vec::new();
        for choice in choices {
            let ops = self.compile_steps(&choice.steps)?;
            branches.push(WeightedBranch { weight: u64::from(choice.weight), ops });
        }
        Ok(Choices { total_weight: branches.iter().map(|branch| branch.weight).sum(), branches })
    }

    /// The series to which a `record` step writes.
    fn custom_series(&self, metric: MetricIndex, tags: &Tags) -> Result<SeriesIndex, CompileError> {
        let metric = self.plan.metrics.get(metric.get()).ok_or(CompileError::UnknownMetric)?;
        let mut tags = tags.clone();
        tags.set("workflow", &self.workflow.name);

        let key = SeriesKey { metric: metric.name.clone(), tags, unit: metric.unit.clone() };
        Ok(self.run.recorder.borrow_mut().series(key, metric.kind))
    }

    fn compile_request(&mut self, step: &RequestStep) -> Result<Request, CompileError> {
        let captures = (step.captures.iter())
            .map(|capture| CompiledCapture::new(&capture.from))
            .collect::<Result<Vec<_>, _>>()?;
        let call = PlannedCall::new(&step.call, self.run.context())?;

        // Token requests are counted under a step of their own.
        let oauth = OAuth2::of(&step.call);
        if oauth.as_ref().is_some_and(|oauth| oauth.step.get() >= self.plan.steps.len()) {
            return Err(CompileError::UnknownTokenStep);
        }

        let http = HttpCall::read(&step.call)?;
        let is_http = http.is_some();
        // `like` is the client that the request imitates, such as a browser or JMeter.
        let RequestOptions { like, cache, sends_referer, stays_on_page, .. } =
            http.map(|http| http.options).unwrap_or_default();

        // The resources of a page, such as its images, are cached, and never replace the page.
        let is_resource = matches!(&call, PlannedCall::FromPage(call) if call.is_for_resources());
        let kept_page = if is_resource || stays_on_page {
            None
        } else if self.reads_pages {
            Some(KeptPage::Html)
        } else {
            sends_referer.then_some(KeptPage::Url)
        };

        let keep = if step.reads_body() || kept_page == Some(KeptPage::Html) {
            Keep::All(KEPT_BYTES_MAX)
        } else {
            let needs_headers = is_resource || cache.is_some() || kept_page.is_some();
            self.keep_without_body(step, is_http, needs_headers)
        };

        Ok(Request {
            call,
            series: self.protocol_series(step),
            // A check without `warn` that reads the status replaces the rule that 400 and above
            // fail.
            checks_status: step.checks_status(),
            step: step.clone(),
            captures,
            keep,
            kept_page,
            oauth: oauth.map(Rc::from),
            like,
            browsing: (sends_referer || cache.is_some())
                .then_some(Browsing { sends_referer, cache }),
        })
    }

    /// Decides which responses to keep for a step that reads no body. A kept response has its
    /// headers, and the given number of bytes of its body.
    fn keep_without_body(&self, step: &RequestStep, is_http: bool, needs_headers: bool) -> Keep {
        let shows_failures = self.plan.run.samples > 0 || self.plan.run.logs_failures;
        let example_bytes = if shows_failures { EXAMPLE_BYTES } else { 0 };

        if step.retry.as_ref().is_some_and(|retry| retry.retry_after.is_some()) {
            // Protocols on top of HTTP keep headers only with some of the body.
            Keep::All(example_bytes.max(1))
        } else if !step.checks.is_empty() || !step.captures.is_empty() || needs_headers {
            // These read only the headers. If one fails, the example shows the start of the body.
            Keep::All(example_bytes)
        } else if self.plan.run.logs_failures && is_http {
            // A response with a good status can still fail while its body arrives.
            Keep::All(EXAMPLE_BYTES)
        } else if shows_failures {
            Keep::Failed(EXAMPLE_BYTES)
        } else {
            Keep::Nothing
        }
    }

    /// The series of the metrics that a step's protocol records.
    fn protocol_series(&self, step: &RequestStep) -> Vec<StepSeries> {
        metrics_of(self.run.context().protocols, &step.call)
            .iter()
            .map(|metric| StepSeries::new(self.run.protocol_series(step.step, metric), metric))
            .collect()
    }
}

/// The variable and the value of a step that always sets one.
fn assignment(step: &Step) -> Option<(LocalIndex, Expr)> {
    match &step.action {
        Action::Set { local, value } if step.when.is_none() => Some((*local, value.clone())),
        _ => None,
    }
}

/// Whether any step, at any depth, is a request. A script may or may not send one.
fn has_requests(ops: &[Op]) -> bool {
    ops.iter().any(|op| match &op.kind {
        OpKind::Request(_) => true,
        OpKind::Group(_, ops)
        | OpKind::Guarded(_, ops)
        | OpKind::Retried(_, ops)
        | OpKind::Parallel(ops)
        | OpKind::Repeat { ops, .. }
        | OpKind::ForEach(ForEachLoop { ops, .. })
        | OpKind::While(_, ops) => has_requests(ops),
        OpKind::If { then, otherwise, .. } => has_requests(then) || has_requests(otherwise),
        OpKind::Choose(choices) => choices.branches.iter().any(|branch| has_requests(&branch.ops)),
        OpKind::Script(_)
        | OpKind::Pause(_)
        | OpKind::PauseFor(_)
        | OpKind::Log(_)
        | OpKind::Save(..)
        | OpKind::Set(_)
        | OpKind::Stop(_)
        | OpKind::Clear(_)
        | OpKind::Assert(..)
        | OpKind::Fail(..)
        | OpKind::Record { .. } => false,
    })
}
