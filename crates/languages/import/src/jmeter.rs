//! JMeter plans: thread groups become workflows, and controllers become nested steps.
//!
//! The rules are those of JMeter 5.5. Reading a property marks it, and each one that is neither
//! read nor at its default is listed at the end.

mod assertion;
mod condition;
mod controller;
mod data;
mod extractor;
mod function;
mod jdbc;
mod load;
mod pattern;
mod sampler;
mod script;
mod session;
mod template;
mod timer;
mod tree;
mod unread;

use std::collections::{BTreeMap, BTreeSet};

use self::tree::Element;
use crate::expression::{variable, variable_name, variables_in};
use crate::model::{Test, Workflow};
use crate::step::Step;
use crate::text::{Piece, Text};
use crate::yaml::Yaml;

/// The variable in which JMeter keeps the result of the last sampler.
const LAST_OK: &str = "JMeterThread.last_sample_ok";
/// Maximum nesting of Include and Module Controllers.
const INCLUDES_MAX: usize = 8;

/// Listeners and other elements that a test does not need.
fn is_needless(kind: &str) -> bool {
    const KINDS: [&str; 7] = [
        "BackendListener",
        "DebugPostProcessor",
        "HttpMirrorControl",
        "ResultSaver",
        "Summariser",
        "TestFragmentController",
        "WorkBench",
    ];
    KINDS.contains(&kind) || kind.ends_with("ProxyControl") || kind.ends_with("ResultCollector")
}

/// Whether a text can have another value each time that it is computed.
fn varies(text: &Text) -> bool {
    let calls = ["uuid(", "random_", "now", "pick(", "sequence("];
    text.pieces().iter().any(
        |it| matches!(it, Piece::Placeholder(expr) if calls.iter().any(|call| expr.contains(call))),
    )
}

/// The variables that an element sets while the plan runs. A data set also counts for its file,
/// after a line break.
fn variables_set(element: &Element) -> Vec<String> {
    let key = match element.kind() {
        "CSVDataSet" | "RandomCSVDataSetConfig" | "JDBCSampler" => "variableNames".to_owned(),
        "CounterConfig" => "CounterConfig.name".to_owned(),
        "RandomVariableConfig" => "variableName".to_owned(),
        "ForeachController" => "ForeachController.returnVal".to_owned(),
        kind => extractor::prefix(kind)
            .map_or("JSONPostProcessor.referenceNames".to_owned(), |it| format!("{it}.refname")),
    };
    let named = element.text(&key).split([',', ';']);
    let mut all: Vec<&str> =
        named.chain(element.list("UserParameters.names").map(Element::own_text)).collect();
    all.extend(script::variables_set(element));
    for text in element.templates() {
        let calls = text.match_indices("${__").filter_map(|(at, _)| template::call(&text[at..]));
        all.extend(
            calls.filter_map(|(name, arguments, _)| function::result_variable(name, &arguments)),
        );
    }
    let file =
        element.kind().contains("CSVDataSet").then(|| format!("\n{}", element.text("filename")));
    all.into_iter().map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()).chain(file).collect()
}

/// What is known of the thread group that is being read.
#[derive(Default)]
struct Group<'e> {
    name: String,
    threads: u64,
    /// Of each thread, if they are certain.
    iterations: Option<u64>,
    is_new_user: bool,
    /// Whether a schedule ends its threads.
    has_duration: bool,
    /// Whether an iteration can end early.
    restarts: bool,
    /// Steps at the start of each iteration.
    first: Vec<Step>,
    columns: BTreeMap<String, String>,
    /// How many of its elements set each variable.
    writers: BTreeMap<String, usize>,
    /// The lists that each iteration has extracted by now.
    certain: BTreeSet<String>,
    /// The Cookie and Cache Managers that its samplers use.
    managers: Vec<&'e Element>,
    /// How often an iteration advances each shared position; `None` if that varies.
    draws: BTreeMap<String, Option<u64>>,
}

struct Reader<'t, 'o, 'e> {
    test: &'t mut Test<'o>,
    plan: &'e Element,
    /// Set if the plan has no enabled sampler, so the disabled ones are all there is to import.
    keeps_disabled: bool,
    /// The variables that the plan reads, and those that its elements set while it runs.
    mentioned: BTreeSet<String>,
    assigned: BTreeSet<String>,
    /// The variables of extractors that take all matches. One whose list holds the groups of each
    /// match has the template for an element.
    lists: BTreeMap<String, Option<String>>,
    /// Steps that the text read last needs before it.
    before: Vec<Step>,
    /// Variables that hold the state of elements and functions, by the address of their text.
    states: BTreeMap<usize, String>,
    /// The data source and its fields, by file and order.
    files: BTreeMap<String, (String, Vec<String>)>,
    /// Where earlier thread groups have left each shared position, if that is known.
    positions: BTreeMap<String, Option<u64>>,
    has_cookies: bool,
    group: Group<'e>,
}

/// The elements that apply to all samplers in a subtree of the plan.
#[derive(Clone, Default)]
struct Scope<'e> {
    /// By level, outermost first.
    levels: Vec<Vec<&'e Element>>,
    /// Whether an iteration may run the subtree other than once.
    is_irregular: bool,
    modules: usize,
}

impl<'e> Scope<'e> {
    /// Configuration of a kind, in the order in which JMeter merges it: the nearest first.
    fn nearest(&self, kind: &'static str) -> impl Iterator<Item = &'e Element> {
        self.levels.iter().rev().flatten().copied().filter(move |it| it.kind() == kind)
    }

    /// Processors, assertions, and timers, in the order in which they run.
    fn in_order(&self) -> impl Iterator<Item = &'e Element> {
        self.levels.iter().flatten().copied()
    }
}

impl<'e> Reader<'_, '_, 'e> {
    /// Counts an element once, however often its scope is read.
    fn count(&mut self, element: &Element, result: Result<(), String>) {
        if result.is_err() {
            element.ignore();
        }
        match (element.visit(), result) {
            (true, result) => self.test.report.count_element(&element.place(), result),
            (false, Err(why)) => self.note(element, &why),
            (false, Ok(())) => {}
        }
    }

    fn note(&mut self, element: &Element, what: &str) {
        self.test.report.note_difference(&element.place(), what);
    }

    /// A variable for the state of the element or function that has this text.
    fn state(&mut self, text: &str, name: &str, initial: &str) -> String {
        let number = self.states.len();
        let own = self.states.entry(text.as_ptr().addr()).or_insert_with(|| format!("\n{number}"));
        let own = format!("{name}{own}");
        self.test.initial_expressions.insert(own.clone(), initial.to_owned());
        own
    }

    /// The enabled elements of a list that have an effect.
    fn enabled(&mut self, elements: &'e [Element]) -> Vec<&'e Element> {
        let mut all = Vec::new();
        for element in elements.iter().filter(|it| !is_needless(it.kind())) {
            if element.is_disabled() && !(self.keeps_disabled && element.is_http()) {
                self.test.report.remark(&element.place(), "left out: switched off in the plan");
            } else {
                all.push(element);
            }
        }
        all
    }

    /// The scope inside a list of elements, and those of them that are steps.
    fn scope(&mut self, all: &[&'e Element], outer: &Scope<'e>) -> (Scope<'e>, Vec<&'e Element>) {
        const CONFIGURATION: [&str; 11] = [
            "Arguments",
            "AuthManager",
            "CSVDataSet",
            "CacheManager",
            "CookieManager",
            "CounterConfig",
            "DNSCacheManager",
            "HeaderManager",
            "JDBCDataSource",
            "RandomCSVDataSetConfig",
            "RandomVariableConfig",
        ];
        let (steps, others): (Vec<&Element>, Vec<_>) = all.iter().partition(|it| it.is_step());
        let mut level = Vec::new();
        for element in others {
            let kind = element.kind();
            let result = match kind {
                _ if CONFIGURATION.contains(&kind) || element.is_http_defaults() => Ok(()),
                _ => self.try_processor(element),
            };
            level.extend(result.is_ok().then_some(element));
            self.count(element, result);
        }
        let mut scope = outer.clone();
        scope.levels.push(level);
        (scope, steps)
    }

    /// Defines the variables of the plan, which JMeter does once, before any thread starts. Returns
    /// the steps that compute those with a function.
    fn define_variables(&mut self) -> Vec<Step> {
        let (plan, mut computed) = (self.plan, Vec::new());
        let mut holders = Vec::from_iter(plan.property("TestPlan.user_defined_variables"));
        plan.each_enabled(&mut |it| holders.extend((it.kind() == "Arguments").then_some(it)));
        let mut left = BTreeMap::<&str, usize>::new();
        holders
            .iter()
            .flat_map(|it| it.arguments())
            .for_each(|it| *left.entry(it.0).or_default() += 1);
        let workflow = self.test.names.unique("start", '_');
        for holder in holders {
            let mut defined = BTreeMap::new();
            for (name, argument) in holder.arguments() {
                let value = self.text(argument.text("Argument.value"), holder);
                // A variable that changes later counts with its value of now.
                let value = value.pieces().iter().map(|piece| match piece {
                    Piece::Placeholder(expr) => (variables_in(expr).next())
                        .filter(|it| *expr == variable(it))
                        .filter(|it| left.get(&**it) > Some(&0) || self.assigned.contains(it))
                        .and_then(|it| self.test.variables.get(&it).cloned())
                        .unwrap_or_else(|| Text::placeholder(expr.clone())),
                    Piece::Literal(text) => text.as_str().into(),
                });
                let mut value = value.fold(Text::default(), Text::and);
                if variables_in(&value.expression()).any(|it| defined.contains_key(&it)) {
                    let what = "a variable uses another of the same element; JMeter does not \
                                replace that one, but the test does";
                    self.note(if holder.kind() == "Arguments" { holder } else { plan }, what);
                }
                if !self.before.is_empty() || varies(&value) {
                    let own = format!("{name}\n{}", computed.len());
                    computed.append(&mut self.before);
                    computed.push(Step::Set { variable: own.clone(), value: value.expression() });
                    value = Text::placeholder(format!("{workflow}.{}", variable_name(&own)));
                }
                defined.entry(name.to_owned()).or_insert(value);
            }
            holder.arguments().for_each(|it| *left.entry(it.0).or_default() -= 1);
            self.test.variables.extend(defined);
        }
        // Within their own workflow, these values are plain variables.
        for step in &mut computed {
            step.visit_expressions(&mut |expr| {
                for name in variables_in(&expr.clone()) {
                    let value = self.test.variables.get(&name).map(Text::expression);
                    let own =
                        value.as_ref().and_then(|it| it.strip_prefix(&format!("{workflow}.")));
                    *expr = own.map_or(expr.clone(), |own| {
                        expr.replace(&variable(&name), &own.replacen('=', "", 1))
                    });
                }
            });
        }
        computed
    }

    fn workflow(&mut self, group: &'e Element, of_plan: &[&'e Element]) -> Option<Workflow> {
        let name = group.attribute("testname");
        let is_new_user = group.text("ThreadGroup.same_user_on_next_iteration") == "false";
        self.group = Group { name: name.to_owned(), is_new_user, ..Group::default() };
        let mut workflow = Workflow::single_iteration(name, Vec::new());
        let on_error = match group.text("ThreadGroup.on_sample_error") {
            "startnextloop" => Some("end-iteration"),
            "stopthread" => Some("end-vu"),
            "stoptest" | "stoptestnow" => Some("abort"),
            _ => None,
        };
        workflow.keys.extend(on_error.map(|it| ("on_error", Yaml::plain(it))));
        let load = self.load(group, &mut workflow);
        self.count(group, load);
        if self.group.threads == 0 {
            self.test.report.remark(&group.place(), "left out: a thread group without threads");
            group.ignore();
            return None;
        }
        self.group.iterations.take_if(|_| matches!(on_error, Some("end-vu" | "abort")));
        // JMeter adds the elements of the plan to those of each group.
        let children = [&self.enabled(&group.children), of_plan].concat();
        self.group.restarts = on_error == Some("end-iteration");
        let mut count = |it: &Element| {
            self.group.restarts |=
                it.kind() == "TestAction" && it.text("ActionProcessor.action") == "3";
            variables_set(it)
                .into_iter()
                .for_each(|it| *self.group.writers.entry(it).or_default() += 1);
        };
        children.iter().for_each(|it| it.each_enabled(&mut count));
        let body = self.body(&children, &Scope::default());
        workflow.steps = self.clearing().into_iter().collect();
        if on_error == Some("end-iteration") && self.mentioned.contains(LAST_OK) {
            workflow
                .steps
                .push(Step::Set { variable: LAST_OK.to_owned(), value: "true".to_owned() });
        }
        workflow.steps.append(&mut self.group.first);
        workflow.steps.extend(body.into_steps());
        if self.group.has_duration {
            load::stop_loops_on_time(&mut workflow);
        }
        workflow.columns = std::mem::take(&mut self.group.columns);
        for (position, draws) in std::mem::take(&mut self.group.draws) {
            let all = draws.zip(self.group.iterations).map(|it| it.0 * it.1 * self.group.threads);
            let before = self.positions.entry(position).or_insert(Some(0));
            *before = before.zip(all).map(|(before, all)| before + all);
        }
        Some(workflow)
    }
}

/// Gives each Include Controller the elements of its file.
fn include(element: &mut Element, test: &mut Test<'_>, depth: usize) {
    if element.kind() != "IncludeController" || element.is_disabled() {
        return element.children.iter_mut().for_each(|child| include(child, test, depth));
    }
    let path = element.text("IncludeController.includepath");
    let bytes = (test.options.read_file)(path).filter(|_| depth < INCLUDES_MAX);
    let text = bytes.as_deref().and_then(|it| hyperscale_charset::decode_or_guess(it).ok());
    let plans = text.ok_or("its file is not beside the plan".to_owned());
    match plans.and_then(|it| tree::parse(&it.text)) {
        Ok(plans) => {
            let mut all = plans.into_iter().flat_map(|plan| plan.children);
            let fragment = all.find(|it| it.kind() == "TestFragmentController");
            element.children = fragment.map(|it| it.children).unwrap_or_default();
            element.children.iter_mut().for_each(|child| include(child, test, depth + 1));
        }
        Err(why) => test
            .report
            .note_difference(&element.place(), &format!("left out: an include, as {why}")),
    }
}

pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), String> {
    let mut root = tree::parse(text)?;
    let plan = root.iter_mut().find(|it| it.kind() == "TestPlan").ok_or("it has no test plan")?;
    include(plan, test, 0);
    let mut reader = Reader {
        test,
        plan,
        keeps_disabled: !plan.sends(),
        mentioned: plan.mentioned(),
        assigned: BTreeSet::new(),
        lists: BTreeMap::new(),
        before: Vec::new(),
        states: BTreeMap::new(),
        files: BTreeMap::new(),
        positions: BTreeMap::new(),
        has_cookies: false,
        group: Group::default(),
    };
    let plan = reader.plan;
    plan.each_enabled(&mut |it| {
        reader.assigned.extend(variables_set(it));
        reader.has_cookies |= it.kind() == "CookieManager";
        if it.kind() == "WhileController" && controller::reads_last_sample(it) {
            reader.mentioned.insert(LAST_OK.to_owned());
        }
        reader.find_lists(it);
    });
    reader.test.initial_expressions.insert(LAST_OK.to_owned(), "true".to_owned());
    reader.set_defaults();
    let computed = reader.define_variables();
    if !computed.is_empty() {
        let start = Workflow::single_iteration("start", computed);
        reader.test.workflows.push(Workflow {
            load: Yaml::plain("once"),
            publishes: true,
            ..start
        });
    }
    let is_group = |it: &&Element| it.kind().ends_with("ThreadGroup");
    let (mut groups, others): (Vec<_>, Vec<_>) =
        reader.enabled(&plan.children).into_iter().partition(is_group);
    let (stray, of_plan): (Vec<_>, Vec<_>) = others.into_iter().partition(|it| it.is_step());
    for element in stray {
        reader.leave_out(element, "an element outside all thread groups does not run");
    }
    let phase = |group: &Element| match group.kind() {
        "SetupThreadGroup" => 1,
        "PostThreadGroup" => 3,
        _ => 2,
    };
    groups.sort_by_key(|it| phase(it));
    let is_serial = plan.is("TestPlan.serialize_threadgroups");
    for (group, number) in groups.into_iter().zip(1..) {
        let stage = if is_serial { number } else { phase(group) };
        let workflow = reader.workflow(group, &of_plan);
        reader.test.workflows.extend(workflow.map(|it| Workflow { stage, ..it }));
    }
    plan.visit();
    unread::list(plan, &mut test.report);
    Ok(())
}
