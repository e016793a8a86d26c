//! Logic controllers.

use super::condition::Language;
use super::tree::Element;
use super::{INCLUDES_MAX, LAST_OK, Reader, Scope};
use crate::document::LEVELS_MAX;
use crate::expression::{negated, reads_variable, string_literal, variable};
use crate::step::{Choice, Step, each_step};
use crate::yaml::Yaml;

/// Controllers that run their children once, in order.
const PLAIN: [&str; 5] = [
    "GenericController",
    "IncludeController",
    "ModuleController",
    "RecordingController",
    "TransactionController",
];

/// The steps inside a controller.
#[derive(Default)]
pub(super) struct Body<'e> {
    /// At the start of each pass: new rows and counts.
    first: Vec<Step>,
    children: Vec<(&'e Element, Vec<Step>)>,
    /// Steps that make its own Once Only Controllers run again.
    again: Vec<Step>,
    /// Steps that put all controllers below it back to their start.
    reset: Vec<Step>,
}

impl Body<'_> {
    pub(super) fn into_steps(self) -> Vec<Step> {
        self.first.into_iter().chain(self.children.into_iter().flat_map(|it| it.1)).collect()
    }
}

pub(super) fn reads_last_sample(element: &Element) -> bool {
    ["", "last"].contains(&&*element.text("WhileController.condition").trim().to_lowercase())
}

/// Whether an element sends something each time it is reached.
fn is_certain(element: &Element) -> bool {
    let has_certain =
        || element.children.iter().any(|it| it.is_step() && !it.is_disabled() && is_certain(it));
    !element.is_controller()
        || ((PLAIN.contains(&element.kind()) || element.kind() == "LoopController")
            && has_certain())
}

fn set(name: &str, expr: &str) -> Step {
    Step::Set { variable: name.to_owned(), value: expr.to_owned() }
}

/// Whether steps set a variable that an expression reads.
fn changes(steps: &mut [Step], expr: &str) -> bool {
    let mut changes = false;
    each_step(steps, &mut |step| {
        step.visit_assigned_variables(&mut |name| changes |= reads_variable(expr, name))
    });
    changes
}

impl<'e> Reader<'_, '_, 'e> {
    /// Reports an element and its samplers as left out.
    pub(super) fn leave_out(&mut self, element: &Element, why: &str) {
        let mut has_samplers = false;
        element.each_enabled(&mut |it| {
            if it.is_step() && !it.is_controller() {
                has_samplers = true;
                it.ignore();
                self.test.report.leave_out_request(&it.place(), why);
            }
        });
        if !has_samplers {
            self.count(element, Err(format!("left out: {why}")));
        }
        element.ignore();
    }

    pub(super) fn body(&mut self, children: &[&'e Element], outer: &Scope<'e>) -> Body<'e> {
        let (scope, steps) = self.scope(children, outer);
        let mut body = Body::default();
        // Data sets and counters belong to the nearest controller, which starts the last one first.
        let of_sampler = |it: &&'e Element| it.children.iter().filter(|_| !it.is_controller());
        let all = children
            .iter()
            .flat_map(|it| std::iter::once(*it).chain(of_sampler(it).collect::<Vec<_>>()));
        for element in all.filter(|it| !it.is_disabled()).collect::<Vec<_>>().into_iter().rev() {
            match self.advance(element, &scope) {
                Some(Ok(steps)) => body.first.extend(steps),
                Some(Err(why)) => self.count(element, Err(why)),
                None => {}
            }
        }
        if steps.is_empty() {
            children.iter().for_each(|it| it.ignore());
        }
        if let Some(first) = children.first().filter(|_| steps.is_empty() && !body.first.is_empty())
        {
            // JMeter drops an empty controller after its first pass.
            let done = self.state(first.attribute("testname"), "done", "false");
            body.first.push(set(&done, "true"));
            body.first =
                vec![Step::If { condition: format!("!{}", variable(&done)), steps: body.first }];
        }
        for element in steps {
            let mut steps = match element.is_controller() {
                true => self.controller(element, &scope, &mut body),
                false => self.sampler(element, &scope),
            };
            if steps.iter().any(|it| it.control_flow_levels() >= LEVELS_MAX) {
                self.note(
                    element,
                    &format!("left out: more than {LEVELS_MAX} levels of controllers"),
                );
                steps.clear();
            }
            body.children.push((element, steps));
        }
        body
    }

    /// The element that a Module Controller runs.
    fn module(&self, element: &Element) -> Option<&'e Element> {
        let path: Vec<&str> =
            element.list("ModuleController.node_path").map(Element::own_text).collect();
        let named = |of: &'e Element, name: &&str| {
            of.children.iter().find(|it| it.attribute("testname") == *name)
        };
        path.get(2..)?.iter().try_fold(self.plan, named).filter(|_| path.len() > 2)
    }

    fn controller(
        &mut self,
        element: &'e Element,
        outer: &Scope<'e>,
        around: &mut Body<'e>,
    ) -> Vec<Step> {
        let (kind, mut scope) = (element.kind(), outer.clone());
        scope.is_irregular |= !PLAIN.contains(&kind);
        if kind == "ModuleController" {
            scope.modules += 1;
            let Some(module) = self.module(element).filter(|_| scope.modules <= INCLUDES_MAX)
            else {
                self.count(element, Err("left out: a module that is not in the plan".to_owned()));
                return Vec::new();
            };
            self.count(element, Ok(()));
            let (scope, _) = self.enabled_scope(element, &scope);
            return self.controller(module, &scope, around);
        }
        let children = self.enabled(&element.children);
        let mut body = self.body(&children, &scope);
        around.reset.extend_from_slice(&body.reset);
        let steps = self.course(element, &mut body, around);
        let mut before = std::mem::take(&mut self.before);
        self.count(
            element,
            steps
                .as_ref()
                .map(drop)
                .map_err(|why| format!("{why}; its steps stand under the condition \"false\"")),
        );
        before.extend(steps.unwrap_or_else(|_listed| {
            vec![Step::If { condition: "false".to_owned(), steps: body.into_steps() }]
        }));
        before
    }

    pub(super) fn enabled_scope(
        &mut self,
        element: &'e Element,
        outer: &Scope<'e>,
    ) -> (Scope<'e>, Vec<&'e Element>) {
        let children = self.enabled(&element.children);
        self.scope(&children, outer)
    }

    /// The steps of a controller. It takes its body unless it fails.
    fn course(
        &mut self,
        element: &Element,
        body: &mut Body<'e>,
        around: &mut Body<'e>,
    ) -> Result<Vec<Step>, String> {
        let (kind, name) = (element.kind(), element.attribute("testname"));
        let inner = |body: &mut Body<'e>| std::mem::take(body).into_steps();
        Ok(match kind {
            _ if PLAIN.contains(&kind) || kind == "TestFragmentController" => {
                vec![Step::Group { name: name.to_owned(), steps: inner(body) }]
            }
            "OnceOnlyController" => {
                let done = self.state(kind, &format!("{name} done"), "false");
                around.again.push(set(&done, "false"));
                around.reset.push(set(&done, "false"));
                vec![Step::If {
                    condition: format!("!{}", variable(&done)),
                    steps: [inner(body), vec![set(&done, "true")]].concat(),
                }]
            }
            "LoopController" | "WhileController" | "ForeachController" => {
                self.repeated(element, body)?
            }
            "IfController" => self.conditional(element, body)?,
            "SwitchController" => self.switch(element, body),
            "ThroughputController" => {
                let is_shared = !element.is("ThroughputController.perThread");
                let condition = self.share(element, is_shared, around)?;
                vec![Step::If { condition, steps: inner(body) }]
            }
            "RandomController" | "InterleaveControl" => self.alternating(element, body, around),
            "RandomOrderController" | "CriticalSectionController" => {
                element.ignore_own();
                self.note(
                    element,
                    &format!("the steps of a {kind} run in order, and in all VUs at once"),
                );
                vec![Step::Group { name: name.to_owned(), steps: inner(body) }]
            }
            "RunTime" => {
                let (end, millis) = (
                    self.state(kind, "end", "0"),
                    self.amount(element, "RunTime.seconds")? * 1_000,
                );
                self.note(element, "a Runtime Controller finishes its last pass");
                vec![
                    set(&end, &format!("now + {millis}")),
                    Step::While {
                        condition: format!("now < {}", variable(&end)),
                        steps: inner(body),
                    },
                ]
            }
            _ => return Err(format!("a {kind} is not translated")),
        })
    }

    /// The condition of a Throughput Controller, which runs a number of passes, or an even share.
    fn share(
        &mut self,
        element: &Element,
        is_shared: bool,
        around: &mut Body<'e>,
    ) -> Result<String, String> {
        let [most, percent] = ["maxThroughput", "percentThroughput"]
            .map(|it| self.constant(element, &format!("ThroughputController.{it}")));
        let is_percent = element.text("ThroughputController.style") == "1";
        let amount = if is_percent { percent } else { most }?.trim().parse::<f64>();
        let amount = amount
            .ok()
            .filter(|it| (0.0..1e9).contains(it))
            .ok_or("its throughput is not a number")?;
        let pass = self.position(element.kind(), "pass", is_shared, element);
        around.first.append(&mut self.before);
        let part = (amount.min(100.0) * 100.0).round();
        Ok(match is_percent {
            true => format!("({pass} * {part} + 4999) % 10000 >= {}", 10_000.0 - part),
            false => format!("{pass} < {amount}"),
        })
    }

    fn repeated(&mut self, element: &Element, body: &mut Body<'e>) -> Result<Vec<Step>, String> {
        let (kind, mut last) = (element.kind(), Vec::new());
        let mut steps = if kind == "ForeachController" { Vec::new() } else { body.again.clone() };
        let index = format!("__jm__{}__idx", element.attribute("testname"));
        if self.mentioned.contains(&index) {
            steps.push(set(&index, "0"));
            last.push(set(&index, &format!("{} + 1", variable(&index))));
        }
        let inner = |body: &mut Body<'e>, last| [std::mem::take(body).into_steps(), last].concat();
        let repeating = match kind {
            "LoopController" => {
                let times = self.property(element, "LoopController.loops");
                let times = self.whole(&times);
                let mut inner = inner(body, last);
                if changes(&mut inner, &times) {
                    self.note(element, "a loop reads its count once, although its steps change it");
                }
                match times.parse::<i64>() {
                    Ok(..0 | 1_000_000_000..) => {
                        Step::While { condition: "true".to_owned(), steps: inner }
                    }
                    _ => Step::Repeat { times, steps: inner },
                }
            }
            "WhileController" if reads_last_sample(element) => {
                let more = self.state(kind, "more", "true");
                let is_blank = element.text("WhileController.condition").trim().is_empty();
                steps.push(set(
                    &more,
                    &if is_blank { "true".to_owned() } else { variable(LAST_OK) },
                ));
                last.push(set(&more, &variable(LAST_OK)));
                Step::While { condition: variable(&more), steps: inner(body, last) }
            }
            "WhileController" => {
                let ends = self.condition(element, "WhileController.condition", None, false);
                let ends = ends
                    .filter(|_| self.before.is_empty())
                    .ok_or("a condition is not translated")?;
                Step::While { condition: negated(&format!("({ends})")), steps: inner(body, last) }
            }
            _ => {
                let (list, item) = (self.elements(element)?, self.state(kind, "item", "null"));
                let name = self.constant(element, "ForeachController.returnVal")?;
                let input = element.text("ForeachController.inputVal");
                let mut inner = inner(body, last);
                if changes(&mut inner, &list) {
                    self.note(element, "a loop reads its list once, although its steps change it");
                }
                inner.insert(0, set(&name, &self.element_of(input, &variable(&item))));
                Step::ForEach { variable: item, list, steps: inner }
            }
        };
        steps.push(repeating);
        steps.extend(self.mentioned.contains(&index).then(|| set(&index, "0")));
        Ok(steps)
    }

    /// The list of a ForEach Controller.
    fn elements(&mut self, element: &Element) -> Result<String, String> {
        let input = self.constant(element, "ForeachController.inputVal")?;
        let between =
            if element.text("ForeachController.useSeparator") == "false" { "" } else { "_" };
        let from = self.amount(element, "ForeachController.startIndex")?;
        let to = match element.text("ForeachController.endIndex") {
            "" => None,
            _ => Some(self.amount(element, "ForeachController.endIndex")?),
        };
        let list = match self.list(&input).filter(|_| between == "_") {
            Some(list) => list,
            None => {
                let names = (1..).map(|number: usize| format!("{input}{between}{number}"));
                let all: Vec<String> = names
                    .take_while(|it| self.test.variables.contains_key(it))
                    .map(|it| variable(&it))
                    .collect();
                let unknown = format!("no element sets the list `{input}`");
                (!all.is_empty()).then(|| format!("[{}]", all.join(", "))).ok_or(unknown)?
            }
        };
        Ok(match (from, to) {
            (0, None) => list,
            _ => format!("{list}.slice({from}, {})", to.unwrap_or(u32::MAX.into())),
        })
    }

    fn conditional(&mut self, element: &Element, body: &mut Body<'e>) -> Result<Vec<Step>, String> {
        let language = (!element.is("IfController.useExpression")).then_some(Language::JavaScript);
        let is_each = element.is("IfController.evaluateAll");
        let condition = self.condition(element, "IfController.condition", language, true);
        let condition = condition.ok_or("a condition is not translated")?;
        let (mut body, mut steps) = (std::mem::take(body), Vec::new());
        let mut last = Vec::new();
        if self.group.restarts && !body.reset.is_empty() {
            // An iteration that ends below it puts the controllers there back to their start.
            let inside = self.state(element.kind(), "inside", "false");
            last.push(set(&inside, "false"));
            self.group.first.push(Step::If {
                condition: variable(&inside),
                steps: [&body.reset[..], &last].concat(),
            });
            body.first.insert(0, set(&inside, "true"));
        }
        // A false condition puts the controllers below it back to their start.
        let otherwise = Step::If {
            condition: negated(&format!("({condition})")),
            steps: std::mem::take(&mut body.reset),
        };
        let changing = is_each && body.children.iter_mut().any(|it| changes(&mut it.1, &condition));
        if changing || (is_each && changes(&mut body.first, &condition)) {
            if body.first.len() > last.len() || body.children.iter().any(|it| it.0.is_controller())
            {
                self.note(
                    element,
                    "a condition is evaluated before each child, not before each sampler",
                );
            }
            steps.push(Step::If { condition: condition.clone(), steps: body.first });
            steps.extend(
                body.children
                    .into_iter()
                    .map(|it| Step::If { condition: condition.clone(), steps: it.1 }),
            );
            steps.push(otherwise);
            steps.extend(last);
            return Ok(steps);
        }
        Ok(vec![otherwise, Step::If { condition, steps: [body.into_steps(), last].concat() }])
    }

    fn switch(&mut self, element: &Element, body: &mut Body<'e>) -> Vec<Step> {
        let Body { first, children, .. } = std::mem::take(body);
        if children.iter().any(|it| {
            it.0.kind() == "ThroughputController" && it.0.text("ThroughputController.style") != "1"
        }) {
            self.note(
                element,
                "a Throughput Controller that has finished keeps its number in a switch",
            );
        }
        let value = self.property(element, "SwitchController.value").string_expression();
        let names: Vec<&str> = children.iter().map(|it| it.0.attribute("testname")).collect();
        let mut cases: Vec<(String, usize)> =
            (0..names.len()).map(|at| (at.to_string(), at)).collect();
        for (at, name) in
            names.iter().enumerate().filter(|it| !it.1.bytes().all(|it| it.is_ascii_digit()))
        {
            cases.extend(cases.iter().all(|it| it.0 != *name).then(|| ((*name).to_owned(), at)));
        }
        let cases: Vec<String> =
            cases.iter().map(|(key, at)| format!("{}: {at}", string_literal(key))).collect();
        let otherwise =
            names.iter().rposition(|it| it.eq_ignore_ascii_case("default")).unwrap_or(names.len());
        let chosen = self.state(element.kind(), "case", "0");
        let (cases, own) = (format!("{{ {} }}", cases.join(", ")), variable(&chosen));
        let by_key = format!(
            "{own} in {cases} ? {cases}[{own}] : {own}.matches(\"^[0-9]{{0,9}}$\") ? 0 : {otherwise}"
        );
        let mut steps =
            [first, vec![set(&chosen, &format!("{value}.trim()")), set(&chosen, &by_key)]].concat();
        steps.extend(
            children
                .into_iter()
                .enumerate()
                .map(|(at, it)| Step::If { condition: format!("{own} == {at}"), steps: it.1 }),
        );
        steps
    }

    /// A Random or an Interleave Controller: each pass runs one child.
    fn alternating(
        &mut self,
        element: &Element,
        body: &mut Body<'e>,
        around: &mut Body<'e>,
    ) -> Vec<Step> {
        let Body { first: mut steps, mut children, .. } = std::mem::take(body);
        let ignores_controllers = element.text("InterleaveControl.style") != "1";
        if ignores_controllers && children.iter().any(|it| it.0.is_controller()) {
            self.note(
                element,
                "a controller that ignores sub-controllers takes their steps in turn",
            );
            for (child, steps) in &mut children {
                if let [Step::Group { steps: inner, .. }] = &mut steps[..]
                    && inner.iter().all(|it| matches!(it, Step::Request(_)))
                {
                    let each = inner.drain(..).map(|it| (false, vec![it])).collect();
                    *steps = self.in_turn(child, each, around);
                }
            }
        } else if !children.iter().all(|it| is_certain(it.0)) {
            self.note(
                element,
                "if the chosen child sends nothing, JMeter takes another, and the test does not",
            );
        }
        if element.kind() == "RandomController" {
            steps.push(Step::Choose(
                children.into_iter().map(|it| Choice { weight: 1, steps: it.1 }).collect(),
            ));
        } else {
            let each = children.into_iter().map(|it| (it.0.is_controller(), it.1)).collect();
            steps.extend(self.in_turn(element, each, around));
        }
        steps
    }

    /// Runs one of several lists in each pass. A controller's turn ends only when it has finished.
    fn in_turn(
        &mut self,
        element: &Element,
        all: Vec<(bool, Vec<Step>)>,
        around: &mut Body<'e>,
    ) -> Vec<Step> {
        let [turn, next] = ["turn", "next turn"].map(|it| self.state(element.kind(), it, "0"));
        let count = all.len().max(1);
        let mut steps = vec![match element.is("InterleaveControl.accrossThreads") {
            true => set(&turn, &format!("sequence({}) % {count}", string_literal(&turn))),
            false => set(&turn, &variable(&next)),
        }];
        around.reset.push(set(&next, "0"));
        steps.extend(all.into_iter().enumerate().map(|(at, (is_controller, mut inner))| {
            inner.insert(
                if is_controller { inner.len() } else { 0 },
                set(&next, &((at + 1) % count).to_string()),
            );
            Step::If { condition: format!("{} == {at}", variable(&turn)), steps: inner }
        }));
        steps
    }

    /// A Flow Control Action.
    pub(super) fn action(&mut self, element: &Element) -> Result<Option<Step>, String> {
        let time = self.property(element, "ActionProcessor.duration");
        let stop = |what: &str| Ok(Some(Step::Plain { action: "stop", value: Yaml::plain(what) }));
        match (element.text("ActionProcessor.action"), element.text("ActionProcessor.target")) {
            ("1", _) => Ok(super::timer::pause(self.whole(&time))),
            ("" | "0" | "2", "" | "0") => stop("vu"),
            ("3", _) => stop("iteration"),
            _ => Err("an action that stops the test or leaves a loop is not translated".to_owned()),
        }
    }
}
