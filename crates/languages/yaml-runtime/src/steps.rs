//! Compiles a workflow's steps for one core: requests without placeholders are encoded in advance,
//! and captures are compiled.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyperscale_engine::{Run, flow_series};
use hyperscale_expr::{CompiledCapture, EvalError};
use hyperscale_metrics::{Exchange, FlowMetric, SeriesIndex, SeriesKey};
use hyperscale_plan::expr::{Expr, Template};
use hyperscale_plan::{
    Action, LocalIndex, OnError, OnMax, Pause, Plan, RequestStep, Retry, SaveStep, SavedFormat,
    Step, StepIndex, StopScope, VuRows, VuState, Workflow, walk,
};
use hyperscale_protocol::spec::MetricSpec;
use hyperscale_protocol::{KEPT_BYTES_MAX, Keep};
use hyperscale_protocol_http::{Caching, HttpCall, Like, OAuth2, PageCall, Planned, metrics_of};
use hyperscale_runtime_support::{ScriptFunction, ScriptLanguage, ScriptLoader, SharedScriptState};

use crate::rows::{LastRows, Rows};
use crate::sequences::Sequences;
use crate::streams::StepSeries;
use crate::tokens::{Cooldown, Tokens};

/// State shared by all cores of an attempt.
#[derive(Default)]
struct Shared {
    /// Read by the first core that needs them.
    rows: OnceLock<Result<Arc<Rows>, String>>,
    sequences: OnceLock<Arc<Sequences>>,
    of_scripts: SharedScriptState,
}

/// A compiled workflow.
pub(crate) struct Steps {
    pub(crate) setup: Vec<Op>,
    pub(crate) steps: Vec<Op>,
    pub(crate) teardown: Vec<Op>,
    pub(crate) finally: Vec<Op>,
    /// Whether iterations have requests.
    pub(crate) has_requests: bool,
    /// The rows that belong to VUs.
    pub(crate) vu_rows: VuRows,
    pub(crate) rows: Arc<Rows>,
    pub(crate) last_rows: LastRows,
    pub(crate) sequences: Arc<Sequences>,
    /// Whether VUs have pages, a cache, or tokens.
    pub(crate) has_visits: bool,
    /// The tokens that VUs share.
    pub(crate) tokens: Tokens,
    /// The token endpoints that have throttled this core, by their steps.
    pub(crate) throttled: RefCell<BTreeMap<StepIndex, Cooldown>>,
    /// The warnings that this core has reported.
    pub(crate) warnings: RefCell<BTreeSet<&'static str>>,
}

/// A compiled step.
#[derive(Debug)]
pub(crate) struct Op {
    pub(crate) when: Option<Expr>,
    pub(crate) kind: OpKind,
    /// The reason with which an iteration fails if this step cannot be evaluated.
    pub(crate) error_reason: Box<str>,
    /// Whether this core has logged such an error.
    pub(crate) is_error_logged: Cell<bool>,
}

#[derive(Debug)]
pub(crate) enum OpKind {
    Request(Box<Request>),
    Pause(Pause),
    PauseFor(ComputedPause),
    Log(Template),
    Save(Box<SaveStep>, SavedFormat),
    /// The assignments of one step, in their order.
    Set(Vec<(LocalIndex, Expr)>),
    /// With the series of its duration, if it has a name.
    Group(Option<SeriesIndex>, Vec<Op>),
    Guarded(OnError, Vec<Op>),
    Retried(Retry, Vec<Op>),
    Repeat {
        times: Expr,
        ops: Vec<Op>,
    },
    ForEach {
        list: Expr,
        item: LocalIndex,
        index: Option<LocalIndex>,
        ops: Vec<Op>,
    },
    While(Box<Loop>, Vec<Op>),
    Assert(Expr, FailureRule),
    Fail(Template, FailureRule),
    If {
        condition: Expr,
        then: Vec<Op>,
        otherwise: Vec<Op>,
    },
    Choose {
        total: u64,
        choices: Vec<(u64, Vec<Op>)>,
    },
    Parallel(Vec<Op>),
    Script(Box<dyn ScriptFunction>),
    Stop(StopScope),
    Clear(Vec<VuState>),
    Record {
        series: SeriesIndex,
        value: Expr,
    },
}

/// A `pause` with placeholders.
#[derive(Debug)]
pub(crate) struct ComputedPause {
    pub(crate) template: Template,
    /// Its latest value on this core, which applies when a failure leaves it without one.
    pub(crate) latest: Cell<Option<Duration>>,
}

/// The head of a `while`.
#[derive(Debug)]
pub(crate) struct Loop {
    pub(crate) condition: Expr,
    pub(crate) max: u32,
    /// Counts the times that the loop reaches `max`.
    pub(crate) at_max: Option<SeriesIndex>,
    /// Present if that fails the iteration.
    pub(crate) failing: Option<FailureRule>,
}

/// A way in which a step fails an iteration.
#[derive(Debug)]
pub(crate) struct FailureRule {
    pub(crate) reason: String,
    pub(crate) series: Option<SeriesIndex>,
    pub(crate) is_logged: Cell<bool>,
}

/// A compiled request step, with its checks and captures.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) step: RequestStep,
    pub(crate) call: Planned,
    /// Metrics of its protocol.
    pub(crate) series: Vec<StepSeries>,
    pub(crate) captures: Vec<CompiledCapture>,
    /// Set if the step's checks decide which statuses are successful.
    pub(crate) checks_status: bool,
    pub(crate) keep: Keep,
    /// Whether its response becomes the VU's last page.
    pub(crate) keeps_page: bool,
    pub(crate) oauth: Option<Box<OAuth2>>,
    pub(crate) like: Like,
    pub(crate) cache: Option<Caching>,
}

impl Steps {
    pub(crate) fn new(
        run: &Run,
        script_language: Option<&dyn ScriptLanguage>,
    ) -> Result<Self, String> {
        let (work, plan, workflow) = (&run.work, run.plan(), run.workflow());
        let shared: Arc<Shared> = run.shared().unwrap_or_default();
        let shows_failures = plan.run.samples > 0 || plan.run.logs_failures;
        // One extra byte reveals that the text is truncated.
        let sample_bytes = if shows_failures { Exchange::TEXT_BYTES_MAX + 1 } else { 0 };
        let recorded = FlowMetric::ALL.into_iter().filter(|metric| plan.records(*metric)).collect();
        let (mut reads_pages, mut has_tokens, mut has_cache) = (false, false, false);
        walk::steps(workflow, &mut |step| {
            if let Action::Request(request) = &step.action {
                reads_pages |= PageCall::of(&request.call).is_some();
                has_tokens |= OAuth2::of(&request.call).is_some();
                let http = HttpCall::read(&request.call).unwrap_or_default();
                has_cache |= http.is_some_and(|it| it.options.cache.is_some());
            }
        });
        let mut compiler = Compiler {
            run,
            of_scripts: &shared.of_scripts,
            plan,
            workflow,
            sample_bytes,
            script_language,
            script_loader: None,
            recorded,
            reads_pages,
        };
        let rows = shared.rows.get_or_init(|| Rows::read(plan, &work.blobs).map(Arc::new));
        let sequences = shared.sequences.get_or_init(|| Arc::new(Sequences::new(workflow, work)));
        let mut all = |steps: &[Step]| compiler.ops(steps);
        let mut program = || -> Result<Self, EvalError> {
            let mut program = Self {
                setup: all(&workflow.vu_setup)?,
                steps: all(&workflow.steps)?,
                teardown: all(&workflow.vu_teardown)?,
                finally: all(&workflow.finally)?,
                has_requests: false,
                vu_rows: VuRows::of(plan, work.workflow(), (&work.slice, &work.rows.slice)),
                rows: rows.clone().map_err(EvalError)?,
                last_rows: LastRows::default(),
                sequences: Arc::clone(sequences),
                has_visits: reads_pages || has_tokens || has_cache,
                tokens: Tokens::default(),
                throttled: RefCell::default(),
                warnings: RefCell::default(),
            };
            program.has_requests = has_requests(&program.steps);
            Ok(program)
        };
        program().map_err(|error| error.to_string())
    }
}

impl Op {
    /// The failure of an `assert` or a `fail`. The conditions of one `assert` are a group without a
    /// name.
    pub(crate) fn failing(&self) -> Option<&FailureRule> {
        match &self.kind {
            OpKind::Assert(_, failing) | OpKind::Fail(_, failing) => Some(failing),
            OpKind::Group(None, ops) => match &ops.first()?.kind {
                OpKind::Assert(_, failing) => Some(failing),
                _ => None,
            },
            _ => None,
        }
    }
}

struct Compiler<'a> {
    run: &'a Run,
    of_scripts: &'a SharedScriptState,
    plan: &'a Plan,
    workflow: &'a Workflow,
    sample_bytes: usize,
    script_language: Option<&'a dyn ScriptLanguage>,
    /// Present once a step calls a script.
    script_loader: Option<Box<dyn ScriptLoader>>,
    recorded: Vec<FlowMetric>,
    /// Whether any step takes its requests from the last page.
    reads_pages: bool,
}

impl Compiler<'_> {
    fn ops(&mut self, steps: &[Step]) -> Result<Vec<Op>, EvalError> {
        steps.iter().map(|step| self.op(step)).collect()
    }

    fn op(&mut self, step: &Step) -> Result<Op, EvalError> {
        let replacement = crate::partial_setup::replacement(self.run, step);
        let step = replacement.as_ref().unwrap_or(step);

        let kind = self.kind(step)?;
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
            OpKind::Pause(_) | OpKind::PauseFor(_) => "pause",
            OpKind::Log(_) => "log",
            OpKind::Save(save, _) => return format!("save {}", save.file.name),
            OpKind::Group(..) | OpKind::Retried(..) => "group",
            OpKind::Guarded(_, ops) => match ops.first() {
                Some(op) => return self.default_name(&op.kind),
                None => "group",
            },
            OpKind::Repeat { .. } => "repeat",
            OpKind::ForEach { .. } => "for_each",
            OpKind::While(..) => "while",
            OpKind::Assert(..) => "assert",
            OpKind::Fail(..) => "fail",
            OpKind::If { .. } => "if",
            OpKind::Choose { .. } => "choose",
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
        let (work, recorder) = (&self.run.work, &mut self.run.recorder.borrow_mut());
        self.recorded
            .contains(&metric)
            .then(|| flow_series(work, self.workflow, recorder, metric, name))
    }

    /// The series of a metric that a step records, if it does.
    fn step_series(&mut self, metric: FlowMetric, step: &Step) -> Option<SeriesIndex> {
        self.flow_series(metric, &step.flow_tag(metric)?)
    }

    fn failing(&mut self, step: &Step) -> FailureRule {
        let reason = step.flow_tag(FlowMetric::IterationFailures).unwrap_or_default();
        let series = self.flow_series(FlowMetric::IterationFailures, &reason);
        FailureRule { reason, series, is_logged: Cell::new(false) }
    }

    fn kind(&mut self, step: &Step) -> Result<OpKind, EvalError> {
        Ok(match &step.action {
            Action::Request(request) => OpKind::Request(Box::new(self.request(request)?)),
            Action::Locust(_) => {
                return Err(EvalError(
                    "a task of a locustfile cannot be among other steps".to_owned(),
                ));
            }
            Action::Script(step) => {
                let language = self
                    .script_language
                    .ok_or_else(|| EvalError("this worker cannot run scripts".to_owned()))?;
                let loader = self
                    .script_loader
                    .get_or_insert_with(|| language.loader(self.run, self.of_scripts));
                OpKind::Script(loader.load(step, self.run)?)
            }
            Action::Pause(pause) => OpKind::Pause(*pause),
            Action::Log(text) => OpKind::Log(text.clone()),
            Action::Save(save) => {
                let format = SavedFormat::of(&save.file.name)
                    .map_err(|error| EvalError(error.to_string()))?;
                OpKind::Save(save.clone(), format)
            }
            Action::PauseFor(time) => {
                OpKind::PauseFor(ComputedPause { template: time.clone(), latest: Cell::new(None) })
            }
            Action::Set { local, value } => OpKind::Set(vec![(*local, value.clone())]),
            Action::Group(steps)
                if step.name.is_none()
                    && let Some(all) = steps.iter().map(assignment).collect() =>
            {
                OpKind::Set(all)
            }
            Action::ForEach { list, item, index, steps } => OpKind::ForEach {
                list: list.clone(),
                item: *item,
                index: *index,
                ops: self.ops(steps)?,
            },
            Action::Group(steps) => {
                let duration = self.step_series(FlowMetric::GroupDuration, step);
                OpKind::Group(duration, self.ops(steps)?)
            }
            Action::Guarded { on_error, steps } => OpKind::Guarded(*on_error, self.ops(steps)?),
            Action::Retried { retry, steps } => OpKind::Retried(retry.clone(), self.ops(steps)?),
            Action::Assert(condition) => OpKind::Assert(condition.clone(), self.failing(step)),
            Action::Fail(message) => OpKind::Fail(message.clone(), self.failing(step)),
            Action::Repeat { times, steps } => {
                OpKind::Repeat { times: times.clone(), ops: self.ops(steps)? }
            }
            Action::While { condition, max, on_max, steps } => {
                let failing = (*on_max == OnMax::Fail).then(|| self.failing(step));
                let at_max = self.step_series(FlowMetric::LoopsAtMax, step);
                let it = Loop { condition: condition.clone(), max: *max, at_max, failing };
                OpKind::While(Box::new(it), self.ops(steps)?)
            }
            Action::If { condition, then, otherwise } => OpKind::If {
                condition: condition.clone(),
                then: self.ops(then)?,
                otherwise: self.ops(otherwise)?,
            },
            Action::Choose(choices) => {
                let choices = (choices.iter())
                    .map(|choice| Ok((u64::from(choice.weight), self.ops(&choice.steps)?)))
                    .collect::<Result<Vec<_>, EvalError>>()?;
                let total = choices.iter().map(|(weight, _)| weight).sum();
                OpKind::Choose { total, choices }
            }
            Action::Parallel(steps) => OpKind::Parallel(self.ops(steps)?),
            Action::Clear(parts) => OpKind::Clear(parts.clone()),
            Action::Stop(scope) => OpKind::Stop(*scope),
            Action::Record { metric, tags, value } => {
                let metric = (self.plan.metrics.get(metric.get()))
                    .ok_or_else(|| EvalError("unknown metric".to_owned()))?;
                let mut tags = tags.clone();
                tags.set("workflow", &self.workflow.name);
                let (name, unit) = (metric.name.clone(), metric.unit.clone());
                let key = SeriesKey { metric: name, tags, unit };
                let series = self.run.recorder.borrow_mut().series(key, metric.kind);
                OpKind::Record { series, value: value.clone() }
            }
        })
    }

    fn request(&mut self, step: &RequestStep) -> Result<Request, EvalError> {
        let captures = (step.captures.iter())
            .map(|capture| CompiledCapture::new(&capture.from))
            .collect::<Result<Vec<_>, _>>()?;
        let call = Planned::new(&step.call, self.run.context())?;
        let is_resource = matches!(&call, Planned::FromPage(call) if call.is_for_resources());
        let keeps_page = self.reads_pages && !is_resource;
        let oauth = OAuth2::of(&step.call);
        if oauth.as_ref().is_some_and(|oauth| oauth.step.get() >= self.plan.steps.len()) {
            return Err(EvalError("unknown step for tokens".to_owned()));
        }
        let http = HttpCall::read(&step.call).map_err(|error| EvalError(error.to_string()))?;
        let is_logged = self.plan.run.logs_failures && http.is_some();
        let (like, cache) = http.map(|it| (it.options.like, it.options.cache)).unwrap_or_default();
        let keep = if step.reads_body() || keeps_page {
            Keep::All(KEPT_BYTES_MAX)
        } else if step.retry.as_ref().is_some_and(|retry| retry.retry_after.is_some()) {
            // Protocols on top of HTTP keep headers only with some of the body.
            Keep::All(self.sample_bytes.max(1))
        } else if !step.checks.is_empty() || !captures.is_empty() || is_resource || cache.is_some()
        {
            // They read only the headers. If one fails, the example shows the start of the body.
            Keep::All(self.sample_bytes)
        } else if is_logged {
            // A response with a good status can still fail while its body arrives.
            Keep::All(Exchange::TEXT_BYTES_MAX + 1)
        } else if self.sample_bytes > 0 {
            Keep::Failed(self.sample_bytes)
        } else {
            Keep::Nothing
        };
        let series =
            self.series_of(step.step, metrics_of(self.run.context().protocols, &step.call));
        Ok(Request {
            call,
            series,
            checks_status: step.checks_status(),
            step: step.clone(),
            captures,
            keep,
            keeps_page,
            oauth,
            like,
            cache,
        })
    }

    /// The metrics that a protocol records for a step.
    fn series_of(&self, step: StepIndex, metrics: &[MetricSpec]) -> Vec<StepSeries> {
        metrics
            .iter()
            .map(|metric| StepSeries::new(self.run.protocol_series(step, metric), metric))
            .collect()
    }
}

/// The variable and the value of a step that always sets one.
fn assignment(step: &Step) -> Option<(LocalIndex, Expr)> {
    let (Action::Set { local, value }, None) = (&step.action, &step.when) else { return None };
    Some((*local, value.clone()))
}

fn has_requests(ops: &[Op]) -> bool {
    ops.iter().any(|op| match &op.kind {
        OpKind::Request(_) => true,
        OpKind::Group(_, ops)
        | OpKind::Guarded(_, ops)
        | OpKind::Retried(_, ops)
        | OpKind::Parallel(ops)
        | OpKind::Repeat { ops, .. }
        | OpKind::ForEach { ops, .. }
        | OpKind::While(_, ops) => has_requests(ops),
        OpKind::If { then, otherwise, .. } => has_requests(then) || has_requests(otherwise),
        OpKind::Choose { choices, .. } => choices.iter().any(|(_, ops)| has_requests(ops)),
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
