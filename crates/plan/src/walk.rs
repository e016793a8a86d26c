//! Every expression of a plan's parts, for those who check or count what they name.

use std::collections::BTreeSet;

use crate::expr::{Expr, Function, Var};
use crate::ir::{Action, DataIndex, JsonTemplate, LocalIndex, RequestStep, Step, Workflow};

/// Looks at these steps and at all within them, inner ones after those around them.
pub fn below<'p>(steps: &'p [Step], look: &mut impl FnMut(&'p Step)) {
    for step in steps {
        look(step);
        match &step.action {
            Action::Group(steps)
            | Action::Parallel(steps)
            | Action::Repeat { steps, .. }
            | Action::While { steps, .. } => below(steps, look),
            Action::If { then, otherwise, .. } => {
                below(then, look);
                below(otherwise, look);
            }
            Action::Choose(choices) => {
                choices.iter().for_each(|choice| below(&choice.steps, look));
            }
            Action::Request(_)
            | Action::Script(_)
            | Action::Pause(_)
            | Action::Log(_)
            | Action::Set { .. }
            | Action::Stop(_)
            | Action::Assert(_)
            | Action::Fail(_)
            | Action::Record { .. } => {}
        }
    }
}

/// Looks at every step of a workflow, inner ones after those around them.
pub fn steps<'p>(workflow: &'p Workflow, look: &mut impl FnMut(&'p Step)) {
    let Workflow { steps, vu_setup, vu_teardown, finally, .. } = workflow;
    for steps in [steps, vu_setup, vu_teardown, finally] {
        below(steps, look);
    }
}

/// Looks at every expression of a workflow and at every part of it.
pub fn expressions<'p>(workflow: &'p Workflow, look: &mut impl FnMut(&'p Expr)) {
    roots(workflow, &mut |expr| of_expr(expr, look));
}

impl RequestStep {
    /// Whether a check or a capture looks at the response's body.
    #[must_use]
    pub fn reads_body(&self) -> bool {
        use Function::{Css, CssAll, Json, Xpath, XpathAll};
        let mut reads = self.captures.iter().any(|capture| capture.from.is_in_body());
        for check in &self.checks {
            of_expr(&check.condition, &mut |expr| {
                reads |= matches!(
                    expr,
                    Expr::Var(Var::Body) | Expr::Call(Json | Css | CssAll | Xpath | XpathAll, _)
                );
            });
        }
        reads
    }

    /// Whether a check decides which statuses are fine. Without one, 400 and above fail.
    #[must_use]
    pub fn checks_status(&self) -> bool {
        let mut checks = false;
        for check in self.checks.iter().filter(|check| !check.warn) {
            of_expr(&check.condition, &mut |expr| checks |= matches!(expr, Expr::Var(Var::Status)));
        }
        checks
    }
}

impl Workflow {
    /// The variables that `each_vu.setup` sets. They belong to the VU and keep their values between
    /// iterations.
    #[must_use]
    pub fn vu_locals(&self) -> BTreeSet<LocalIndex> {
        let mut locals = BTreeSet::new();
        below(&self.vu_setup, &mut |step| match &step.action {
            Action::Request(request) => {
                locals.extend(request.captures.iter().map(|capture| capture.local));
            }
            Action::Set { local, .. } => drop(locals.insert(*local)),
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

/// Looks at every whole expression of a workflow.
pub fn roots<'p>(workflow: &'p Workflow, look: &mut impl FnMut(&'p Expr)) {
    steps(workflow, &mut |step| roots_of(step, look));
}

/// The data sources whose rows some steps read.
pub(crate) fn data_of(steps: &[Step]) -> BTreeSet<DataIndex> {
    let mut read = BTreeSet::new();
    let mut note = |expr: &Expr| {
        if let Expr::Var(Var::Row(source)) = expr {
            read.insert(*source);
        }
    };
    below(steps, &mut |step| roots_of(step, &mut |root| of_expr(root, &mut note)));
    read
}

fn roots_of<'p>(step: &'p Step, look: &mut impl FnMut(&'p Expr)) {
    step.when.iter().for_each(&mut *look);
    match &step.action {
        Action::Request(request) => of_request(request, look),
        Action::Script(script) => {
            script.argument.iter().for_each(|argument| of_json(argument, look));
        }
        Action::Log(template) | Action::Fail(template) => {
            template.placeholders().for_each(&mut *look)
        }
        Action::Set { local: _, value: expr }
        | Action::Record { metric: _, tags: _, value: expr }
        | Action::Assert(expr)
        | Action::Repeat { times: expr, .. }
        | Action::While { condition: expr, .. }
        | Action::If { condition: expr, .. } => look(expr),
        Action::Pause(_)
        | Action::Stop(_)
        | Action::Group(_)
        | Action::Parallel(_)
        | Action::Choose(_) => {}
    }
}

fn of_request<'p>(request: &'p RequestStep, look: &mut impl FnMut(&'p Expr)) {
    of_json(&request.call.keys, look);
    request.checks.iter().for_each(|check| look(&check.condition));
}

fn of_json<'p>(json: &'p JsonTemplate, look: &mut impl FnMut(&'p Expr)) {
    match json {
        JsonTemplate::Constant(_) => {}
        JsonTemplate::Text(template) => template.placeholders().for_each(&mut *look),
        JsonTemplate::Placeholder(expr) => look(expr),
        JsonTemplate::List(items) => items.iter().for_each(|item| of_json(item, look)),
        JsonTemplate::Object(entries) => {
            entries.iter().for_each(|(_, value)| of_json(value, look));
        }
    }
}

fn of_expr<'p>(expr: &'p Expr, look: &mut impl FnMut(&'p Expr)) {
    look(expr);
    expr.children().into_iter().for_each(|child| of_expr(child, look));
}
