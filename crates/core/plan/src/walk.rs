//! Visitors over the steps and expressions of a plan.

use std::collections::BTreeSet;

use hyperscale_model::BlobHash;

use crate::expr::{Expr, Function, Var};
use crate::ir::{
    Action, CaptureFrom, DataIndex, JsonTemplate, LocalIndex, Plan, RequestStep, Step, Workflow,
};
use crate::saved_file::SavedFile;

/// Visits these steps and all nested ones, in pre-order.
pub fn nested_steps<'p>(steps: &'p [Step], visit: &mut impl FnMut(&'p Step)) {
    for step in steps {
        visit(step);
        match &step.action {
            Action::Group(steps)
            | Action::Parallel(steps)
            | Action::Guarded { steps, .. }
            | Action::Retried { steps, .. }
            | Action::Repeat { steps, .. }
            | Action::ForEach { steps, .. }
            | Action::While { steps, .. } => nested_steps(steps, visit),
            Action::If { then, otherwise, .. } => {
                nested_steps(then, visit);
                nested_steps(otherwise, visit);
            }
            Action::Choose(choices) => {
                choices.iter().for_each(|choice| nested_steps(&choice.steps, visit));
            }
            Action::Request(_)
            | Action::Script(_)
            | Action::Locust(_)
            | Action::Pause(_)
            | Action::PauseFor(_)
            | Action::Log(_)
            | Action::Save(_)
            | Action::Set { .. }
            | Action::Stop(_)
            | Action::Clear(_)
            | Action::Assert(_)
            | Action::Fail(_)
            | Action::Record { .. } => {}
        }
    }
}

/// Visits every step of a workflow, in pre-order.
pub fn steps<'p>(workflow: &'p Workflow, visit: &mut impl FnMut(&'p Step)) {
    let Workflow { steps, vu_setup, vu_teardown, finally, .. } = workflow;
    for steps in [steps, vu_setup, vu_teardown, finally] {
        nested_steps(steps, visit);
    }
}

/// Like [`steps`], for a visitor that changes them.
pub fn steps_mut(workflow: &mut Workflow, visit: &mut dyn FnMut(&mut Step)) {
    let Workflow { steps, vu_setup, vu_teardown, finally, .. } = workflow;
    for steps in [steps, vu_setup, vu_teardown, finally] {
        nested_steps_mut(steps, visit);
    }
}

/// Like [`nested_steps`], for a visitor that changes the steps.
fn nested_steps_mut(steps: &mut [Step], visit: &mut dyn FnMut(&mut Step)) {
    for step in steps {
        visit(step);
        match &mut step.action {
            Action::Group(steps)
            | Action::Parallel(steps)
            | Action::Guarded { steps, .. }
            | Action::Retried { steps, .. }
            | Action::Repeat { steps, .. }
            | Action::ForEach { steps, .. }
            | Action::While { steps, .. } => nested_steps_mut(steps, visit),
            Action::If { then, otherwise, .. } => {
                nested_steps_mut(then, visit);
                nested_steps_mut(otherwise, visit);
            }
            Action::Choose(choices) => {
                choices.iter_mut().for_each(|choice| nested_steps_mut(&mut choice.steps, visit));
            }
            Action::Request(_)
            | Action::Script(_)
            | Action::Locust(_)
            | Action::Pause(_)
            | Action::PauseFor(_)
            | Action::Log(_)
            | Action::Save(_)
            | Action::Set { .. }
            | Action::Stop(_)
            | Action::Clear(_)
            | Action::Assert(_)
            | Action::Fail(_)
            | Action::Record { .. } => {}
        }
    }
}

/// Visits every expression of a workflow, including subexpressions.
pub fn expressions<'p>(workflow: &'p Workflow, visit: &mut impl FnMut(&'p Expr)) {
    roots(workflow, &mut |expr| visit_subexpressions(expr, visit));
}

impl Expr {
    /// Whether it reads the body of a response.
    #[must_use]
    pub fn reads_body(&self) -> bool {
        use Function::{Css, CssAll, GraphqlError, Json, JsonHas, JsonMatches, Xpath, XpathAll};
        let is_reader = matches!(
            self,
            Self::Var(Var::Body)
                | Self::Call(
                    Json | JsonHas | JsonMatches | GraphqlError | Css | CssAll | Xpath | XpathAll,
                    _
                )
        );
        is_reader || self.children().into_iter().any(Self::reads_body)
    }
}

impl RequestStep {
    /// Whether a check or a capture reads the response's body.
    #[must_use]
    pub fn reads_body(&self) -> bool {
        self.captures.iter().any(|capture| capture.from.is_in_body())
            || self
                .checks
                .iter()
                .any(|check| check.contract.is_some() || check.condition.reads_body())
    }

    /// Whether a check decides which statuses pass. Without one, 400 and above fail.
    #[must_use]
    pub fn checks_status(&self) -> bool {
        let mut checks = false;
        for check in self.checks.iter().filter(|check| !check.warn) {
            visit_subexpressions(&check.condition, &mut |expr| {
                checks |= match expr {
                    // The status of an SQL statement is read as `header("sqlstate")`.
                    Expr::Call(Function::Header, name) => {
                        self.call.protocol == "sql" && *name == [Expr::Literal("sqlstate".into())]
                    }
                    _ => matches!(expr, Expr::Var(Var::Status)),
                };
            });
        }
        checks
    }
}

impl Workflow {
    /// The variables that `each_vu.setup` sets. They keep their values between iterations.
    #[must_use]
    pub fn vu_locals(&self) -> BTreeSet<LocalIndex> {
        let mut locals = BTreeSet::new();
        nested_steps(&self.vu_setup, &mut |step| match &step.action {
            Action::Request(request) => {
                locals.extend(request.captures.iter().map(|capture| capture.local));
            }
            Action::Set { local, .. } => drop(locals.insert(*local)),
            Action::ForEach { item, index, .. } => locals.extend(index.iter().chain([item])),
            Action::Script(script) => locals.extend(script.result),
            _ => {}
        });
        locals
    }

    /// The data sources whose rows it reads.
    #[must_use]
    pub fn data(&self) -> BTreeSet<DataIndex> {
        let mut read = BTreeSet::new();
        expressions(self, &mut |expr| {
            if let Expr::Var(Var::Row(source)) = expr {
                read.insert(*source);
            }
        });
        read
    }
}

/// Visits every expression of one step, including subexpressions, but not its nested steps.
pub fn step_expressions<'p>(step: &'p Step, visit: &mut impl FnMut(&'p Expr)) {
    visit_step_roots(step, &mut |expr| visit_subexpressions(expr, visit));
}

/// Visits every top-level expression of a workflow.
pub fn roots<'p>(workflow: &'p Workflow, visit: &mut impl FnMut(&'p Expr)) {
    steps(workflow, &mut |step| visit_step_roots(step, visit));
}

/// The data sources whose rows some steps read.
pub(crate) fn data_of(steps: &[Step]) -> BTreeSet<DataIndex> {
    let mut read = BTreeSet::new();
    let mut note = |expr: &Expr| {
        if let Expr::Var(Var::Row(source)) = expr {
            read.insert(*source);
        }
    };
    nested_steps(steps, &mut |step| {
        visit_step_roots(step, &mut |root| visit_subexpressions(root, &mut note))
    });
    read
}

/// Visits the top-level expressions of one step, but not those of its nested steps.
fn visit_step_roots<'p>(step: &'p Step, visit: &mut impl FnMut(&'p Expr)) {
    step.when.iter().for_each(&mut *visit);

    match &step.action {
        Action::Request(request) => visit_request_roots(request, visit),
        Action::Script(script) => {
            script.argument.iter().for_each(|argument| visit_placeholders(argument, visit));
        }
        Action::Save(save) => save.values.iter().for_each(&mut *visit),
        Action::Log(template) | Action::Fail(template) | Action::PauseFor(template) => {
            template.placeholders().for_each(&mut *visit)
        }
        Action::Set { local: _, value: expr }
        | Action::Record { metric: _, tags: _, value: expr }
        | Action::Assert(expr)
        | Action::Repeat { times: expr, .. }
        | Action::ForEach { list: expr, .. }
        | Action::While { condition: expr, .. }
        | Action::If { condition: expr, .. } => visit(expr),
        Action::Pause(_)
        | Action::Stop(_)
        | Action::Locust(_)
        | Action::Clear(_)
        | Action::Group(_)
        | Action::Guarded { .. }
        | Action::Retried { .. }
        | Action::Parallel(_)
        | Action::Choose(_) => {}
    }
}

fn visit_request_roots<'p>(request: &'p RequestStep, visit: &mut impl FnMut(&'p Expr)) {
    visit_placeholders(&request.call.keys, visit);
    request.checks.iter().for_each(|check| visit(&check.condition));
    for capture in &request.captures {
        if let CaptureFrom::Value(expr) = &capture.from {
            visit(expr);
        }
    }
}

fn visit_placeholders<'p>(json: &'p JsonTemplate, visit: &mut impl FnMut(&'p Expr)) {
    match json {
        JsonTemplate::Constant(_) => {}
        JsonTemplate::Text(template) => template.placeholders().for_each(&mut *visit),
        JsonTemplate::Placeholder(expr) => visit(expr),
        JsonTemplate::List(items) => items.iter().for_each(|item| visit_placeholders(item, visit)),
        JsonTemplate::Object(entries) => {
            entries.iter().for_each(|(_, value)| visit_placeholders(value, visit));
        }
    }
}

fn visit_subexpressions<'p>(expr: &'p Expr, visit: &mut impl FnMut(&'p Expr)) {
    visit(expr);
    expr.children().into_iter().for_each(|child| visit_subexpressions(child, visit));
}

impl Workflow {
    /// Whether it has a `save` step.
    #[must_use]
    pub fn saves_rows(&self) -> bool {
        let mut has_save = false;
        steps(self, &mut |step| has_save |= matches!(step.action, Action::Save(_)));
        has_save
    }
}

impl Plan {
    /// The files to which steps save rows, each listed once.
    #[must_use]
    pub fn saved_files(&self) -> Vec<&SavedFile> {
        let mut files: Vec<&SavedFile> = Vec::new();
        for workflow in &self.workflows {
            steps(workflow, &mut |step| {
                if let Action::Save(save) = &step.action
                    && files.iter().all(|known| known.name != save.file.name)
                {
                    files.push(&save.file);
                }
            });
        }
        files
    }

    /// The blobs that the plan names: data, bodies and scripts.
    #[must_use]
    pub fn blobs(&self) -> BTreeSet<BlobHash> {
        let mut found: BTreeSet<BlobHash> = self.data.iter().map(|source| source.blob).collect();
        found.extend(self.scripts.iter().flat_map(|script| &script.files));
        found.extend(self.scripts.iter().map(|script| script.bundle));
        found.extend(self.pairing().into_iter().flat_map(|pairing| pairing.plan.blobs()));

        for workflow in &self.workflows {
            if let Some(task) = workflow.locust() {
                found.extend(task.archive);
                found.insert(task.launch);
            }
            found.extend(workflow.load.recording().map(|recording| recording.starts));
            steps(workflow, &mut |step| {
                if let Action::Request(request) = &step.action {
                    found.extend(&request.call.files);
                    found.extend(request.checks.iter().filter_map(|check| check.contract));
                }
            });
        }
        found
    }
}
