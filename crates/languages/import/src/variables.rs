//! Maps each input variable to a VU variable, a data column, a constant, a secret, or an
//! environment variable.
//!
//! In the other tools, a variable keeps its value from one iteration to the next. So one that may be
//! read before the iteration has set it gets its first value in the setup of the VU.

use std::collections::{BTreeMap, BTreeSet};

use crate::Format;
use crate::capture::{Otherwise, Source};
use crate::model::{Test, Workflow};
use crate::names::{identifier, is_jwt, is_secret};
use crate::request::Request;
use crate::step::Step;
use crate::text::{CLOSE, OPEN, quoted};

/// Maximum number of nested variables resolved for one use.
const NESTED_MAX: usize = 50;

struct Resolver<'t, 'a> {
    test: &'t mut Test<'a>,
    /// Maps names in the input to names in the test.
    names: &'t mut BTreeMap<String, String>,
    columns: BTreeMap<String, String>,
    /// The variables that the workflow sets anywhere.
    locals: BTreeSet<String>,
    /// Those that it has certainly set at this point, and the same in their order.
    set: BTreeSet<String>,
    order: Vec<String>,
    /// Those that get a first value, and the steps that give it.
    initialized: BTreeSet<String>,
    first: Vec<Step>,
    nested: usize,
    is_whole_plan: bool,
}

impl Resolver<'_, '_> {
    fn name(&mut self, name: &str) -> String {
        let new = || self.test.names.unique(&identifier(name), '_');
        self.names.entry(name.to_owned()).or_insert_with(new).clone()
    }

    /// The value that the input gives a variable before the test starts.
    fn initial(&mut self, name: &str) -> Option<String> {
        if let Some(expr) = self.columns.get(name).or(self.test.initial.get(name)) {
            return Some(expr.clone());
        }
        self.nested += 1;
        let value = self.test.variables.get(name).filter(|_| self.nested < NESTED_MAX)?.clone();
        Some(match value.as_fixed() {
            Some("") if self.locals.contains(name) => quoted(""),
            Some("") => self.empty(name),
            Some(fixed) if is_secret(name) || is_jwt(fixed) => self.test.secret(name, Some(fixed)),
            Some(fixed) => {
                let hidden = crate::secrets::within(self.test, fixed, false);
                if hidden.as_fixed().is_none() {
                    return Some(hidden.expression());
                }
                let own = self.name(name);
                if self.test.vars.iter().all(|(known, _)| *known != own) {
                    self.test.vars.push((own.clone(), fixed.to_owned()));
                }
                format!("vars.{own}")
            }
            None => self.expression(&value.expression()),
        })
    }

    /// A variable that the user may want to fill in.
    fn empty(&mut self, name: &str) -> String {
        let expr = self.test.environment(name, Some(""));
        let what = "a variable is empty; you can set it in the environment";
        self.test.report.remark(expr.trim_start_matches("env."), what);
        expr
    }

    /// A variable that nothing sets. Unless a part of a plan is missing, JMeter too sends its name.
    fn unset(&mut self, name: &str) -> String {
        if !self.is_whole_plan {
            return self.test.environment(name, None);
        }
        let expr = self.test.environment(name, Some(&self.test.without_value(name)));
        self.test.report.remark(name, "nothing sets a variable, so its name is sent, as in JMeter");
        expr
    }

    /// With `?` before its name, a variable without a value is `null`. With `=`, only its name is
    /// wanted.
    fn variable(&mut self, written: &str) -> String {
        if let Some(name) = written.strip_prefix('=') {
            return self.name(name);
        }
        let (name, is_optional) =
            written.strip_prefix('?').map_or((written, false), |it| (it, true));
        if !self.locals.contains(name) {
            return self.initial(name).unwrap_or_else(|| match is_optional {
                true => format!("({it} == \"\" ? null : {it})", it = self.empty(name)),
                false => self.unset(name),
            });
        }
        let (own, none) = (self.name(name), quoted(&self.test.without_value(name)));
        let is_set = self.set.contains(name);
        if !is_set && self.initialized.insert(name.to_owned()) {
            let first = self.initial(name).unwrap_or_else(|| none.clone());
            self.first.push(Step::Set(own.clone(), first));
        }
        let has_value = is_set || self.test.variables.contains_key(name);
        match is_optional && (!has_value || self.test.removed.contains(name)) {
            true => format!("(string({own}) == {none} ? null : {own})"),
            false => own,
        }
    }

    fn expression(&mut self, expr: &str) -> String {
        let mut parts = expr.split(OPEN);
        let mut out = parts.next().unwrap_or_default().to_owned();
        for (name, rest) in parts.filter_map(|part| part.split_once(CLOSE)) {
            let value = self.variable(name);
            let is_text = ["vars.", "env.", "secrets."].iter().any(|it| value.starts_with(it));
            match (
                out.strip_suffix("string(").filter(|it| !it.ends_with('_')),
                rest.strip_prefix(')').filter(|it| !it.starts_with('.')),
            ) {
                (Some(before), Some(rest)) if is_text => out = format!("{before}{value}{rest}"),
                _ => out.extend([&value, rest]),
            }
        }
        out
    }

    fn resolve(&mut self, expr: &mut String) {
        self.nested = 0;
        *expr = self.expression(expr);
    }

    fn assign(&mut self, name: &mut String, is_certain: bool) {
        if is_certain && self.set.insert(name.clone()) {
            self.order.push(name.clone());
        }
        *name = self.name(name);
    }

    fn response(&mut self, request: &mut Request) {
        let (late, early): (Vec<_>, Vec<_>) = request.checks.iter_mut().partition(|it| it.is_late);
        early.into_iter().for_each(|check| self.resolve(&mut check.condition));
        let known = self.order.len();
        for capture in &mut request.captures {
            if let Source::Value(expr) = &mut capture.from {
                self.resolve(expr);
            }
            self.assign(&mut capture.name, capture.otherwise != Otherwise::Keep);
        }
        late.into_iter().for_each(|check| self.resolve(&mut check.condition));
        if request.keys.iter().any(|(key, _)| *key == "cache") {
            self.forget(known);
        }
    }

    /// Takes back all but the first assignments, because their steps may be skipped.
    fn forget(&mut self, kept: usize) {
        self.order.drain(kept..).for_each(|name| _ = self.set.remove(&name));
    }

    fn steps(&mut self, steps: &mut [Step]) {
        for step in steps {
            step.inputs(&mut |expr| self.resolve(expr));
            let known = self.order.len();
            match step.call() {
                Some(request) => self.response(request),
                None => step.assigned(&mut |name| self.assign(name, true)),
            }
            let is_certain = matches!(step, Step::Group(..));
            for inner in step.inner() {
                self.steps(inner);
                if !is_certain {
                    self.forget(known);
                }
            }
        }
    }
}

fn resolve_workflow(
    test: &mut Test<'_>,
    names: &mut BTreeMap<String, String>,
    workflow: &mut Workflow,
) {
    let mut locals = BTreeSet::new();
    workflow.each_step(&mut |step| step.assigned(&mut |name| _ = locals.insert(name.clone())));
    let is_whole_plan =
        test.report.format == Format::JMeter && test.report.differences().is_empty();
    let mut resolver = Resolver {
        is_whole_plan,
        test,
        names,
        columns: std::mem::take(&mut workflow.columns),
        locals,
        set: BTreeSet::new(),
        order: Vec::new(),
        initialized: BTreeSet::new(),
        first: Vec::new(),
        nested: 0,
    };
    resolver.steps(&mut workflow.setup);
    resolver.steps(&mut workflow.steps);
    workflow.setup.splice(..0, resolver.first);
}

pub(crate) fn resolve(test: &mut Test<'_>) {
    let (mut workflows, mut names) = (std::mem::take(&mut test.workflows), BTreeMap::new());
    workflows.iter_mut().for_each(|workflow| resolve_workflow(test, &mut names, workflow));
    test.workflows = workflows;
}
