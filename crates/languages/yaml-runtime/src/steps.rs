//! The steps of a workflow, as they are compiled for one core.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_expr::CompiledCapture;
use hyperscale_metrics::SeriesIndex;
use hyperscale_model::{BlobHash, SplitMix};
use hyperscale_plan::expr::{Expr, Template};
use hyperscale_plan::{
    LocalIndex, OnError, Pause, RequestStep, Retry, SaveStep, SavedFormat, StepIndex, StopScope,
    VuRows, VuState,
};
use hyperscale_protocol::Keep;
use hyperscale_protocol_http::{Caching, ClientRules, OAuth2, PlannedCall};
use hyperscale_runtime_support::ScriptFunction;
use hyperscale_schema::Validator;

use crate::rows::{LastRows, Rows};
use crate::sequences::Sequences;
use crate::streams::StepSeries;
use crate::tokens::{Cooldown, Tokens};

/// A compiled workflow.
pub(crate) struct CompiledWorkflow {
    pub(crate) setup: Vec<Op>,
    pub(crate) steps: Vec<Op>,
    pub(crate) teardown: Vec<Op>,
    pub(crate) finally: Vec<Op>,
    /// Whether iterations have requests.
    pub(crate) has_requests: bool,
    /// The schemas of checks, by the hashes of their contracts.
    pub(crate) validators: BTreeMap<BlobHash, Validator>,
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
    /// Steps with their own `on_error`.
    Guarded(OnError, Vec<Op>),
    /// A group with `retry`.
    Retried(Retry, Vec<Op>),
    Repeat {
        times: Expr,
        ops: Vec<Op>,
    },
    ForEach(ForEachLoop),
    While(Box<WhileLoop>, Vec<Op>),
    Assert(Expr, FailureRule),
    Fail(Template, FailureRule),
    If {
        condition: Expr,
        then: Vec<Op>,
        otherwise: Vec<Op>,
    },
    Choose(Choices),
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

/// A `for_each`, with the variables that get each element and its index.
#[derive(Debug)]
pub(crate) struct ForEachLoop {
    pub(crate) list: Expr,
    pub(crate) item: LocalIndex,
    pub(crate) index: Option<LocalIndex>,
    pub(crate) ops: Vec<Op>,
}

/// The branches of a `choose`.
#[derive(Debug)]
pub(crate) struct Choices {
    pub(crate) total_weight: u64,
    pub(crate) branches: Vec<WeightedBranch>,
}

#[derive(Debug)]
pub(crate) struct WeightedBranch {
    pub(crate) weight: u64,
    pub(crate) ops: Vec<Op>,
}

impl Choices {
    /// Picks a branch, with a probability in proportion to its weight.
    pub(crate) fn draw(&self, random: &mut SplitMix) -> &[Op] {
        let mut drawn = random.below(self.total_weight);
        for branch in &self.branches {
            if drawn < branch.weight {
                return &branch.ops;
            }
            drawn -= branch.weight;
        }
        &[]
    }
}

/// The head of a `while`.
#[derive(Debug)]
pub(crate) struct WhileLoop {
    pub(crate) condition: Expr,
    pub(crate) max: u32,
    /// Counts the times that the loop reaches `max`.
    pub(crate) at_max: Option<SeriesIndex>,
    /// Present if that fails the iteration.
    pub(crate) failure_at_max: Option<FailureRule>,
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
    pub(crate) call: PlannedCall,
    /// Metrics of its protocol.
    pub(crate) series: Vec<StepSeries>,
    pub(crate) captures: Vec<CompiledCapture>,
    /// Set if the step's checks decide which statuses are successful.
    pub(crate) checks_status: bool,
    /// How much of a response is kept.
    pub(crate) keep: Keep,
    /// Set if its response becomes the VU's current page.
    pub(crate) kept_page: Option<KeptPage>,
    pub(crate) oauth: Option<Rc<OAuth2>>,
    /// The tool whose behavior the request follows, such as JMeter.
    pub(crate) like: ClientRules,
    /// Set if the request depends on the VU's page or cache. Other requests test only this field.
    pub(crate) browsing: Option<Browsing>,
}

/// How much of a page later steps need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeptPage {
    /// The URL, for the `referer` header.
    Url,
    /// The HTML too, for forms and resources.
    Html,
}

/// The ways in which a request depends on the VU's earlier responses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Browsing {
    pub(crate) sends_referer: bool,
    pub(crate) cache: Option<Caching>,
}

impl Op {
    /// The failure of an `assert` or a `fail`. The conditions of one `assert` are a group without a
    /// name.
    pub(crate) fn failure_rule(&self) -> Option<&FailureRule> {
        match &self.kind {
            OpKind::Assert(_, rule) | OpKind::Fail(_, rule) => Some(rule),
            OpKind::Group(None, ops) => match &ops.first()?.kind {
                OpKind::Assert(_, rule) => Some(rule),
                _ => None,
            },
            _ => None,
        }
    }
}
