//! The top-level `setup` and `teardown`, which become the first and the last workflow.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_expr::compile_template;
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::{Action, After, LocalIndex, Publish, Step, Workflow, walk};
use hyperscale_protocol_http::Sessions;

use super::Compiler;
use super::fields::{Fields, items};
use super::merge::{mapping_of, remove_entry};
use crate::diagnostics::{Collector, Draft};
use crate::keys::LIFECYCLE;
use crate::yaml::{Kind, Node};

const SETUP_INDEX: WorkflowIndex = WorkflowIndex(0);

/// The setup and the teardown of a test, each rewritten as an entry of `workflows`.
#[derive(Debug)]
pub(super) struct LifecycleEntries {
    setup: Option<(Node, Node)>,
    teardown: Option<(Node, Node)>,
}

impl LifecycleEntries {
    pub(super) fn of(root: &Node, collector: &mut Collector) -> Self {
        let file = Fields::of(root);
        Self {
            setup: workflow_entry(file, Workflow::SETUP, collector),
            teardown: workflow_entry(file, Workflow::TEARDOWN, collector),
        }
    }

    /// Returns the entries of all workflows, in the order of the plan.
    pub(super) fn around<'n>(
        &'n self,
        workflows: Fields<'n>,
    ) -> Vec<(&'n str, &'n Node, &'n Node)> {
        let parts = [Fields(self.setup.as_slice()), workflows, Fields(self.teardown.as_slice())];
        parts.into_iter().flat_map(Fields::iter).collect()
    }

    pub(super) fn is_setup(&self, name: &str) -> bool {
        self.setup.is_some() && name == Workflow::SETUP
    }

    /// Makes the teardown wait for all workflows before it, and other workflows for the setup.
    pub(super) fn add_dependencies(&self, name: &str, index: WorkflowIndex, after: &mut After) {
        if self.teardown.is_some() && name == Workflow::TEARDOWN {
            *after = After { workflows: (0..index.0).map(WorkflowIndex).collect(), any_end: true };
            return;
        }

        if self.setup.is_some() && index != SETUP_INDEX && !after.workflows.contains(&SETUP_INDEX) {
            // An empty `any` must not turn a load into a cleanup, which would ignore a stop.
            after.any_end &= !after.is_nothing();
            after.workflows.insert(0, SETUP_INDEX);
        }
    }

    /// Publishes the cookies of the setup, and the variables that other workflows read. The remaining
    /// variables may be large or confidential, and stay on their worker.
    pub(super) fn publish_used_variables(&self, workflows: &mut [Workflow]) {
        let (Some(_), [setup, others @ ..]) = (&self.setup, workflows) else { return };

        let mut used: BTreeSet<String> = BTreeSet::new();
        for workflow in others.iter() {
            walk::expressions(workflow, &mut |expr| {
                if let Expr::Var(Var::Published(publisher, name)) = expr
                    && *publisher == SETUP_INDEX
                {
                    used.insert(name.clone());
                }
            });
        }

        for (name, local) in setup.locals.iter().zip((0..).map(LocalIndex)) {
            if used.contains(name) {
                setup.publish.push(Publish { name: name.clone(), local, collect: None });
            }
        }
        publish_cookies(setup);
    }
}

/// Adds the variable into which the engine writes the cookies of a setup that sends requests.
fn publish_cookies(setup: &mut Workflow) {
    let mut sends_requests = false;
    walk::steps(setup, &mut |step| {
        sends_requests |= matches!(step.action, Action::Request(_) | Action::Script(_));
    });

    if sends_requests && let Some(local) = (0..).map(LocalIndex).nth(setup.locals.len()) {
        let name = Sessions::PUBLISHED_COOKIES.to_owned();
        setup.locals.push(name.clone());
        setup.publish.push(Publish { name, local, collect: None });
    }
}

/// Rewrites a top-level key as a workflow that runs once. Returns `None` if it has no steps.
fn workflow_entry(file: Fields<'_>, name: &str, collector: &mut Collector) -> Option<(Node, Node)> {
    let (key, written) = file.entry(name)?;
    let text = |text: &str| Node::text(text, key.span);
    let mut mapping = match &written.kind {
        Kind::Map(_) => written.clone(),
        Kind::List(_) | Kind::Scalar(_) => mapping_of(text("steps"), written.clone()),
    };
    let steps =
        remove_entry(&mut mapping, "steps").filter(|(_, steps)| !items(steps).is_empty())?;

    if let Some((workflow_key, _)) = file.below("workflows").entry(name) {
        let message = format!("the test has both a top-level `{name}` and a workflow of that name");
        let advice = format!("rename this workflow, or move its steps to the top-level `{name}`");
        collector
            .push(Draft::error(workflow_key.span, message).note(advice).link(LIFECYCLE.anchor));
        return None;
    }

    let mut load = vec![(text("executor"), text("once"))];
    load.extend(remove_entry(&mut mapping, "max_duration"));
    let mut entries = vec![steps, (text("load"), Node { span: key.span, kind: Kind::Map(load) })];
    entries.extend(remove_entry(&mut mapping, "tags"));
    Some((key.clone(), Node { span: written.span, kind: Kind::Map(entries) }))
}

/// Returns the variables that outlast the setup: all but loop variables and block parameters.
pub(super) fn shared_variables(setup: &Workflow) -> BTreeMap<String, WorkflowIndex> {
    let mut only_in_loops: BTreeSet<LocalIndex> = BTreeSet::new();
    let mut assigned: BTreeSet<LocalIndex> = BTreeSet::new();
    walk::steps(setup, &mut |step| match &step.action {
        Action::ForEach { item, index, .. } => {
            only_in_loops.extend(index.iter().chain([item]).copied());
        }
        Action::Request(request) => {
            assigned.extend(request.captures.iter().map(|capture| capture.local));
        }
        Action::Set { local, .. } => assigned.extend([*local]),
        Action::Script(script) => assigned.extend(script.result),
        _ => {}
    });
    only_in_loops.retain(|local| !assigned.contains(local));

    // The variables of a step with an error are kept, so that their uses cause no further errors.
    let variables = setup.locals.iter().zip((0..).map(LocalIndex));
    variables
        .filter(|(name, local)| !name.contains('.') && !only_in_loops.contains(local))
        .map(|(name, _)| (name.clone(), SETUP_INDEX))
        .collect()
}

impl Compiler<'_> {
    /// Lets the current workflow also write `setup.token` for `token`.
    pub(super) fn allow_qualified_setup_names(&mut self) {
        if let Some((_, names)) = self.runtime.published.get_mut(Workflow::SETUP) {
            names.extend(self.runtime.shared.keys().cloned());
        }
    }

    /// Returns the steps that give a VU its own copy of each variable of the setup that the current
    /// workflow also assigns, such as a token that it renews.
    pub(super) fn copies_of_shared_variables(&self) -> Vec<Step> {
        let mut copies = Vec::new();
        for (name, publisher) in &self.runtime.shared {
            let Some(local) = self.local_index(name) else { continue };
            let value = Expr::Var(Var::Published(*publisher, name.clone()));
            copies.push(Step { when: None, name: None, action: Action::Set { local, value } });
        }
        copies
    }

    /// Whether a default header or credential needs a variable that the setup assigns only later.
    /// The login that fetches a token must be sent without it.
    pub(super) fn awaits_setup(&self, default: &Node) -> bool {
        if self.unassigned_in_setup.is_empty() {
            return false;
        }

        match &default.kind {
            Kind::List(values) => values.iter().any(|value| self.awaits_setup(value)),
            Kind::Map(entries) => entries.iter().any(|(_, value)| self.awaits_setup(value)),
            // The request reports an invalid template when it inherits it.
            Kind::Scalar(scalar) => compile_template(&scalar.text, &self.names())
                .is_ok_and(|text| text.placeholders().any(|expr| self.reads_unassigned(expr))),
        }
    }

    fn reads_unassigned(&self, expr: &Expr) -> bool {
        if let Expr::Var(Var::Local(local)) = expr {
            let name = self.runtime.locals.get(local.get());
            return name.is_some_and(|name| self.unassigned_in_setup.contains(name));
        }
        expr.children().into_iter().any(|child| self.reads_unassigned(child))
    }
}
