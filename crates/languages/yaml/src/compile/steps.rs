//! Steps: one action each, with blocks expanded where they are used.

use std::time::Duration;

use hyperscale_expr::{
    Typed, compile_condition, compile_expr, compile_template, compile_whole, one_of,
};
use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{Expr, Piece, Template, Value};
use hyperscale_plan::limits::{
    NAME_CHARS_MAX, NESTING_MAX, REPEAT_MAX, STEPS_MAX, WEIGHT_MAX, WHILE_MAX,
};
use hyperscale_plan::{
    Action, Choice, LocalIndex, MetricIndex, OnMax, Pause, Step, StepIndex, StopScope, Tags,
    VuState, units,
};

use super::default_pause::followed_by_pause;
use super::on_error::stop_test;
use super::{Compiler, Fields, items, items_or_one};
use crate::diagnostics::{Draft, Span};
use crate::keys::{METHODS, STEP, actions, has_key};
use crate::shape::{Consts, expected, expr_error};
use crate::suggestions;
use crate::yaml::{Kind, Node};

/// Default `max` of a `while` step.
const WHILE_DEFAULT: u32 = 1_000;

/// Keys that requests of all protocols have.
const COMMON_REQUEST_KEYS: [&str; 6] = ["name", "tags", "timeout", "check", "capture", "retry"];

fn is_http(action: &str) -> bool {
    METHODS.contains(&action) || ["http", "submit"].contains(&action)
}

/// The position in a workflow at which steps are compiled.
pub(super) struct StepContext<'n, 'p> {
    pub(super) workflow: u16,
    /// The names of the workflow and the enclosing groups, each followed by `/`.
    pub(super) prefix: String,
    depth: usize,
    /// Tags of the file and the workflow.
    pub(super) tags: Tags,
    /// Enclosing blocks, innermost last.
    pub(super) blocks: Vec<&'n str>,
    /// The longest timeout of a request so far.
    pub(super) longest: &'p mut Duration,
}

impl<'n> Compiler<'n> {
    pub(super) fn workflow_steps(
        &mut self,
        entry: Option<(&'n Node, &'n Node)>,
        workflow: u16,
        (name, tags): (&str, &Tags),
        longest: &mut Duration,
    ) -> Vec<Step> {
        let Some((_, list)) = entry else { return Vec::new() };
        let (prefix, tags) = (format!("{name}/"), tags.clone());
        let mut context =
            StepContext { workflow, prefix, depth: 0, tags, blocks: Vec::new(), longest };
        self.steps(list, &mut context)
    }

    /// Registers a step directly under the workflow, outside all groups.
    pub(super) fn register_workflow_step(
        &mut self,
        name: &str,
        key: &Node,
        context: &StepContext<'n, '_>,
    ) -> Option<StepIndex> {
        let prefix = context.prefix.split_inclusive('/').next()?.to_owned();
        let (workflow, tags, longest) =
            (context.workflow, context.tags.clone(), &mut Duration::default());
        let context = StepContext { workflow, prefix, depth: 0, tags, blocks: Vec::new(), longest };
        self.register_step(|_| Some(name.to_owned()), key, Fields(&[]), &context)
    }

    pub(super) fn steps(&mut self, list: &'n Node, context: &mut StepContext<'n, '_>) -> Vec<Step> {
        if context.depth >= NESTING_MAX {
            self.collector.push_once(
                Draft::error(
                    first_byte(list),
                    format!("steps can be nested up to {NESTING_MAX} levels"),
                )
                .link("limits"),
            );
            return Vec::new();
        }
        context.depth += 1;
        let mut steps = Vec::new();
        for (at, node) in items(list).iter().enumerate() {
            self.step_count += 1;
            if self.step_count > STEPS_MAX {
                let message =
                    format!("a test can have up to {STEPS_MAX} steps, with blocks expanded");
                // Report it only once, however deep in blocks it happens.
                if self.step_count == STEPS_MAX + 1 {
                    self.collector.push(Draft::error(first_byte(node), message).link("limits"));
                }
                break;
            }
            let Some(step) = self.step(node, context) else { continue };
            let step = self.with_on_error(step, Fields::of(node));
            match self.default_pause_between(node, items(list).get(at + 1)) {
                Some(pause) => steps.extend(followed_by_pause(step, pause)),
                None => steps.push(step),
            }
        }
        context.depth -= 1;
        steps
    }

    fn step(&mut self, node: &'n Node, context: &mut StepContext<'n, '_>) -> Option<Step> {
        let Kind::Map(_) = &node.kind else { return None };
        let fields = Fields::of(node);
        if suggestions::instead_of_step(fields.0).is_some() {
            return None; // Already reported by validation.
        }
        let mut found = fields
            .iter()
            .filter(|(name, ..)| actions(self.options.protocols).any(|known| known == *name));
        let Some((action, key, value)) = found.next() else {
            if fields.iter().any(|(name, ..)| !has_key(self.options.protocols, &STEP, name)) {
                return None; // The unknown key is most likely the action.
            }
            self.collector.push_once(
                Draft::error(first_byte(node), "the step has no action")
                    .note(format!("use one of: {}", one_of(actions(self.options.protocols))))
                    .link("steps"),
            );
            return None;
        };
        if let Some((second, second_key, _)) = found.next() {
            self.collector.push_once(
                Draft::error(
                    second_key.span,
                    format!("a step can have only one action, not both `{action}` and `{second}`"),
                )
                .note(match [action, second].contains(&"assert") {
                    true => "write `check` for a response, such as `check: status == 200`; `assert` is a step of its own",
                    false if [action, second].contains(&"save") => "write `capture` to keep a value of the response, and then a step of its own to write it to a file: `- save: { file: ids.csv, values: [ id ] }`",
                    false if [action, second] == ["stop", "fail"] || [action, second] == ["fail", "stop"] => "write `on_error: abort` or `on_error: end-vu` beside `fail`",
                    false => "write two steps, each with its own `-`",
                })
                .link("steps"),
            );
            return None;
        }
        let is_http = is_http(action);
        let protocol = self.options.protocols.find(action);
        if !is_http {
            for (name, key, _) in fields.iter() {
                let is_of_all = match (protocol, action) {
                    (Some(protocol), _) if name == "auth" => protocol.spec.auth.is_some(),
                    (Some(_), _) if name == "template" => true,
                    (Some(_), _) => COMMON_REQUEST_KEYS.contains(&name),
                    (None, "group") => name == "retry",
                    (None, "record") => name == "tags",
                    (None, "script") => matches!(name, "name" | "tags"),
                    (None, _) => false,
                };
                if name != action
                    && !["when", "with", "on_error"].contains(&name)
                    && !is_of_all
                    && has_key(self.options.protocols, &STEP, name)
                {
                    let draft = Draft::error(
                        key.span,
                        format!("`{name}` cannot be combined with `{action}`"),
                    );
                    self.collector.push_once(
                        draft
                            .note(if protocol.is_some() {
                                "it is only for HTTP requests"
                            } else {
                                "it is only for requests"
                            })
                            .link("steps"),
                    );
                }
            }
        }
        if let Some((key, _)) = fields.entry("with").filter(|_| action != "use") {
            self.collector
                .push_once(Draft::error(key.span, "`with` requires `use`").link("blocks"));
        }
        let when = fields.get("when").and_then(|node| self.condition(node, false));
        let kind = action;
        let action = if is_http {
            let request = self.http_request(action, key, value, fields, context)?;
            self.with_resources(request, fields, context)?
        } else if let Some(protocol) = protocol {
            Action::Request(Box::new(self.protocol_request(
                protocol,
                (key, value),
                fields,
                context,
            )?))
        } else if action == "use" {
            self.block(value, fields, context)?
        } else if action == "script" {
            Action::Script(Box::new(self.script(key, value, fields, context)?))
        } else {
            let tags =
                if action == "record" { self.tags(fields, &context.tags) } else { Tags::default() };
            self.action(action, key, value, context, &tags)?
        };
        let name = self.name_of(kind, value, &action, context);
        let action = match (action, fields.get("retry").filter(|_| kind == "group")) {
            (Action::Group(steps), Some(node)) => {
                let action = Action::Retried { retry: self.retry(node, kind), steps };
                Action::Group(vec![Step { when: None, name: None, action }])
            }
            (action, _) => action,
        };
        Some(Step { when, name, action })
    }

    pub(super) fn is_request(&self, action: &str) -> bool {
        is_http(action) || self.options.protocols.find(action).is_some()
    }

    /// The name in metrics of a step that is not a request.
    fn name_of(
        &self,
        kind: &str,
        node: &Node,
        action: &Action,
        context: &StepContext<'n, '_>,
    ) -> Option<String> {
        let fields = Fields::of(node);
        let (_, groups) = context.prefix.split_once('/')?;
        let name = match (kind, action) {
            ("group", _) => format!("{groups}{}", self.consts.text(fields.get("name")?).ok()?),
            ("while", _) => format!("while {}", fields.get("condition")?.as_text()?),
            (_, Action::Fail(message)) => {
                let shown = message.0.iter().map(|piece| match piece {
                    Piece::Text(text) => text.as_str(),
                    Piece::Placeholder(_) => "{}",
                });
                shown.collect()
            }
            _ => return None,
        };
        printable(&name)
    }

    fn assertions(&mut self, key: &Node, node: &'n Node) -> Option<Action> {
        let nodes = items_or_one(node);
        if nodes.is_empty() {
            let draft = Draft::error(key.span, "the list of conditions is empty");
            self.collector.push_once(draft.link("failed-iterations"));
        }
        let steps = nodes.iter().filter_map(|node| {
            let fields = Fields::of(node);
            let expect = if let Kind::Map(_) = node.kind { fields.get("expect")? } else { node };
            let action = Action::Assert(self.condition(expect, false)?);
            let name = self.read(fields.get("name"), Consts::text);
            let name = name.or_else(|| Some(format!("assert {}", expect.as_text()?)))?;
            Some(Step { when: None, name: printable(&name), action })
        });
        Some(Action::Group(steps.collect()))
    }

    fn action(
        &mut self,
        action: &str,
        key: &'n Node,
        node: &'n Node,
        context: &mut StepContext<'n, '_>,
        tags: &Tags,
    ) -> Option<Action> {
        let fields = Fields::of(node);
        Some(match action {
            "pause" if Self::is_rendezvous(fields) => self.rendezvous(fields)?,
            "pause" if self.is_runtime_value(node) => Action::PauseFor(self.computed_pause(node)?),
            "pause" => Action::Pause(self.pause(node)?),
            "assert" => self.assertions(key, node)?,
            "save" => self.save_step(key, node)?,
            "log" | "fail" => {
                let text = node.as_text()?;
                let template = compile_template(text, &self.names(false));
                let template = self.ok_or_report(
                    template.map_err(|error| crate::shape::expr_error(node, error)),
                )?;
                if action == "log" { Action::Log(template) } else { Action::Fail(template) }
            }
            "set" => {
                let mut sets = Vec::new();
                for (_, key, node) in fields.iter() {
                    sets.extend(self.assignment(key, node));
                }
                self.one_or_group(key, fields, sets)?
            }
            "record" => {
                let mut records = Vec::new();
                for (name, key, node) in fields.iter() {
                    let value = self.expression(node);
                    let metric = self.metric_index(name, key);
                    if let (Some(metric), Some(value)) = (metric, value) {
                        if !matches!(value.ty, Ty::Any | Ty::Bool)
                            && !value.ty.is_number()
                            && !matches!(value.ty, Ty::Duration | Ty::Bytes)
                        {
                            let message = format!(
                                "a metric records numbers, found {}",
                                value.ty.description()
                            );
                            self.collector.push(Draft::error(node.span, message).link("metrics"));
                        }
                        self.check_recorded_unit(metric, &value, node);
                        let tags = tags.clone();
                        records.push(Action::Record { metric, tags, value: value.expr });
                    }
                }
                self.one_or_group(key, fields, records)?
            }
            "clear" => {
                let part = |node| match self.read_choice(Some(node))?.as_str() {
                    "cookies" => Some(VuState::Cookies),
                    "cache" => Some(VuState::Cache),
                    _ => Some(VuState::Connections),
                };
                Action::Clear(items_or_one(node).iter().filter_map(part).collect())
            }
            "for_each" => self.for_each(node, context)?,
            "group" => {
                let name = self.read(fields.get("name"), Consts::text)?;
                if name.is_empty() || name.chars().count() > 100 {
                    self.error(node.span, "the name of a group must have 1 to 100 characters");
                }
                let outer = context.prefix.len();
                context.prefix.push_str(&name);
                context.prefix.push('/');
                let steps = self.nested_steps(fields, "steps", context);
                context.prefix.truncate(outer);
                Action::Group(steps)
            }
            "repeat" => {
                let times_node = fields.get("times")?;
                let times = self.expression(times_node)?;
                if !times.ty.fits(Ty::Int) {
                    let message =
                        format!("`times` must be a whole number, found {}", times.ty.description());
                    self.collector.push_once(Draft::error(times_node.span, message).link("repeat"));
                }
                if let Expr::Literal(value) = &times.expr
                    && !matches!(value, Value::Int(0..=REPEAT_MAX))
                {
                    let message = format!("`times` must be from 0 to {REPEAT_MAX}, found {value}");
                    self.collector.push_once(Draft::error(times_node.span, message).link("repeat"));
                }
                Action::Repeat {
                    times: times.expr,
                    steps: self.nested_steps(fields, "steps", context),
                }
            }
            "while" => {
                let condition = fields.get("condition").and_then(|c| self.condition(c, false));
                let max = self
                    .read(fields.get("max"), |consts, node| consts.count_u32(node, 1, WHILE_MAX))
                    .unwrap_or(WHILE_DEFAULT);
                let steps = self.nested_steps(fields, "steps", context);
                let on_max = match self.read_choice(fields.get("on_max")).as_deref() {
                    Some("fail") => OnMax::Fail,
                    _ => OnMax::Continue,
                };
                Action::While { condition: condition?, max, on_max, steps }
            }
            "if" => {
                let condition = fields.get("condition").and_then(|c| self.condition(c, false));
                let then = self.nested_steps(fields, "then", context);
                let otherwise = self.nested_steps(fields, "else", context);
                Action::If { condition: condition?, then, otherwise }
            }
            "choose" => self.choose(key, node, context)?,
            "parallel" => self.parallel(key, node, context)?,
            _ => match self.read_choice(Some(node)).as_deref() {
                Some("vu") => Action::Stop(StopScope::Vu),
                Some("session") => Action::Stop(StopScope::Session),
                Some("test") => stop_test(),
                _ => Action::Stop(StopScope::Iteration),
            },
        })
    }

    fn nested_steps(
        &mut self,
        fields: Fields<'n>,
        name: &str,
        context: &mut StepContext<'n, '_>,
    ) -> Vec<Step> {
        fields.get(name).map(|list| self.steps(list, context)).unwrap_or_default()
    }

    /// Groups the actions of one step, so that its `when` is evaluated once for all of them.
    fn one_or_group(
        &mut self,
        key: &Node,
        fields: Fields<'n>,
        mut actions: Vec<Action>,
    ) -> Option<Action> {
        match actions.len() {
            0 => {
                if fields.0.is_empty() {
                    let draft = Draft::error(key.span, "the mapping is empty").link("steps");
                    self.collector.push_once(draft);
                }
                None
            }
            1 => actions.pop(),
            _ => Some(Action::Group(
                actions.into_iter().map(|action| Step { when: None, name: None, action }).collect(),
            )),
        }
    }

    fn for_each(&mut self, node: &'n Node, context: &mut StepContext<'n, '_>) -> Option<Action> {
        let fields = Fields::of(node);
        let list_node = fields.get("in")?;
        let list = match list_node.kind {
            Kind::List(_) => self.value_expr(list_node)?,
            _ => {
                let list = self.expression(list_node)?;
                if !list.ty.fits(Ty::List) {
                    let message = format!("`in` must be a list, found {}", list.ty.description());
                    self.collector
                        .push_once(Draft::error(list_node.span, message).link("for-each"));
                }
                list.expr
            }
        };
        let mut locals = loop_variables(node).map(|name| self.assigned_variable(&name));
        let (item, index) = (locals.next()??, locals.next().flatten());
        drop(locals);
        if let Some(node) = fields.get("index").filter(|_| index == Some(item)) {
            self.error(node.span, "the element and its position need different names");
        }
        self.note_assignment(item, self.is_captured(&list));
        index.into_iter().for_each(|index| self.note_assignment(index, false));
        Some(Action::ForEach {
            list,
            item,
            index,
            steps: self.nested_steps(fields, "steps", context),
        })
    }

    /// Notes whether the value of a variable now comes from a response.
    pub(super) fn note_assignment(&mut self, local: LocalIndex, is_captured: bool) {
        self.runtime.times.locals.remove(&local);
        self.duration_units.remove(&local);
        let Some(name) = self.runtime.locals.get(local.get()) else { return };
        if is_captured {
            self.uncaptured_locals.remove(name);
        } else {
            self.uncaptured_locals.insert(name.clone());
        }
    }

    fn choose(
        &mut self,
        key: &Node,
        node: &'n Node,
        context: &mut StepContext<'n, '_>,
    ) -> Option<Action> {
        let Kind::List(_) = &node.kind else { return None };
        let mut choices = Vec::new();
        let mut sum = 0u64;
        for choice in items(node) {
            let fields = Fields::of(choice);
            let weight = self
                .read(fields.get("weight"), |consts, node| consts.count_u32(node, 0, WEIGHT_MAX))
                .unwrap_or(1);
            sum += u64::from(weight);
            choices.push(Choice { weight, steps: self.nested_steps(fields, "steps", context) });
        }
        if sum == 0 {
            self.collector.push_once(
                Draft::error(key.span, "at least one choice needs a weight above 0").link("choose"),
            );
            return None;
        }
        Some(Action::Choose(choices))
    }

    fn parallel(
        &mut self,
        key: &Node,
        node: &'n Node,
        context: &mut StepContext<'n, '_>,
    ) -> Option<Action> {
        for step in items(node) {
            let other = Fields::of(step).iter().find(|(name, ..)| {
                actions(self.options.protocols).any(|known| known == *name)
                    && !self.is_request(name)
            });
            if let Some((name, key, _)) = other {
                let message = format!("`{name}` cannot be used in `parallel`");
                let draft =
                    Draft::error(key.span, message).note("only requests can run in parallel");
                self.collector.push_once(draft.link("steps"));
            }
        }
        // The default pause follows the whole step, not each of its requests.
        let pause = self.defaults.pause.take();
        let steps = self.steps(node, context);
        self.defaults.pause = pause;
        if items(node).is_empty() {
            self.collector
                .push_once(Draft::error(key.span, "the list of steps is empty").link("steps"));
        }
        Some(Action::Parallel(steps))
    }

    /// A pause whose length is known only while the test runs.
    fn computed_pause(&mut self, node: &Node) -> Option<Template> {
        let mut template = self.template(node)?;
        let whole = compile_whole(node.as_text()?, &self.names(false)).ok().flatten();
        let sample = template.0.iter().map(|piece| match piece {
            Piece::Text(text) => text.as_str(),
            Piece::Placeholder(_) => "1",
        });
        let is_valid = match (whole.map(|typed| typed.ty), template.0.last()) {
            (Some(Ty::Duration), _) => {
                // A duration is rendered as its seconds.
                template.0.push(Piece::Text("s".to_owned()));
                true
            }
            (Some(ty), _) => ty.fits(Ty::Text),
            (None, Some(Piece::Text(_))) => units::duration(&sample.collect::<String>()).is_ok(),
            (None, _) => true,
        };
        if !is_valid {
            let draft =
                Draft::error(node.span, "a pause with placeholders needs one number and its unit");
            let note = "for example `${wait}s`, or `${random_int(low, high)}ms` for a range";
            self.collector.push_once(draft.note(note).link("pauses"));
        }
        Some(template)
    }

    pub(super) fn pause(&mut self, node: &Node) -> Option<Pause> {
        if let Kind::Map(_) = node.kind {
            let fields = Fields::of(node);
            let mean = self.read(fields.get("normal"), Consts::duration);
            let sd = self.read(fields.get("sd"), Consts::duration);
            let exponential = self.read(fields.get("exponential"), Consts::duration);
            return match (mean, sd, exponential) {
                (Some(mean), Some(sd), None) => Some(Pause::Normal { mean, sd }),
                (None, None, Some(mean)) => Some(Pause::Exponential { mean }),
                _ => {
                    self.collector.push_once(
                        Draft::error(
                            first_byte(node),
                            "a pause needs either `normal` and `sd`, or `exponential`",
                        )
                        .note("for example `{ normal: 2s, sd: 500ms }`")
                        .link("pauses"),
                    );
                    None
                }
            };
        }
        let text = self.read(Some(node), Consts::text)?;
        let (low, high) = match text.split_once("..") {
            Some((low, high)) => (low, high),
            None => (text.as_str(), text.as_str()),
        };
        match (units::duration(low), units::duration(high)) {
            (Ok(min), Ok(max)) if min == max => Some(Pause::Constant(min)),
            (Ok(min), Ok(max)) if min < max => Some(Pause::Uniform { min, max }),
            (Ok(_), Ok(_)) => {
                let draft = Draft::error(node.span, format!("{low} is longer than {high}"));
                self.collector.push(draft.link("pauses"));
                None
            }
            (Err(error), _) | (_, Err(error)) => {
                let draft = Draft::error(node.span, error.to_string()).link("pauses");
                self.collector.push_once(
                    draft.note("write a pause as `2s`, `1s..3s`, `{ normal: 2s, sd: 500ms }` or `{ exponential: 2s }`"),
                );
                None
            }
        }
    }

    pub(super) fn condition(&mut self, node: &Node, response: bool) -> Option<Expr> {
        let Some(text) = node.as_text() else {
            self.collector.push_once(expected(node, "a condition").link("expressions"));
            return None;
        };
        let condition =
            compile_condition(text, &self.names(response)).map_err(|e| expr_error(node, e));
        self.ok_or_report(condition)
    }

    fn expression(&mut self, node: &Node) -> Option<Typed> {
        self.expression_in(node, false)
    }

    pub(super) fn expression_in(&mut self, node: &Node, response: bool) -> Option<Typed> {
        let Some(text) = node.as_text() else {
            self.collector.push_once(expected(node, "an expression").link("expressions"));
            return None;
        };
        let typed = compile_expr(text, &self.names(response)).map_err(|error| {
            let draft = expr_error(node, error);
            if text.chars().all(|c| c.is_ascii_alphanumeric() || " -_".contains(c)) {
                draft.note(format!("text in expressions needs its own quotes: `'\"{text}\"'`"))
            } else {
                draft
            }
        });
        self.ok_or_report(typed)
    }

    /// The variable that a step assigns.
    pub(super) fn assigned_variable(&mut self, name: &Node) -> Option<LocalIndex> {
        let text = name.as_text()?;
        if self.runtime.params.contains_key(text) {
            let draft = Draft::error(name.span, format!("`{text}` is a parameter of the block"));
            let note = "choose another name: steps after the block could not read this one";
            self.collector.push_once(draft.note(note).link("blocks"));
        }
        self.unassigned_in_setup.remove(text);
        self.local_index(text)
    }

    pub(super) fn local_index(&self, name: &str) -> Option<LocalIndex> {
        u16::try_from(self.runtime.local(name)?).ok().map(LocalIndex)
    }

    fn metric_index(&mut self, name: &str, key: &Node) -> Option<MetricIndex> {
        let found = hyperscale_plan::Metric::find(&self.metrics, name);
        if found.is_none() {
            let known: Vec<String> = self.metrics.iter().map(|m| m.name.clone()).collect();
            let draft = Self::unknown(key.span, "metric", name, known.iter().map(String::as_str));
            self.collector.push_once(draft.note("declare it under `metrics`").link("metrics"));
        }
        found.and_then(|at| u16::try_from(at).ok()).map(MetricIndex)
    }
}

/// The names of the variables of a `for_each`: that of the element, then that of its position.
pub(super) fn loop_variables(node: &Node) -> impl Iterator<Item = Node> {
    let fields = Fields::of(node);
    let item = fields.get("as").cloned().unwrap_or_else(|| Node::text("item", first_byte(node)));
    [item].into_iter().chain(fields.get("index").cloned())
}

/// Turns text into a valid name: one line of limited length.
fn printable(text: &str) -> Option<String> {
    let words = text.split(char::is_control).map(str::trim).filter(|part| !part.is_empty());
    let name: String = words.collect::<Vec<_>>().join(" ").chars().take(NAME_CHARS_MAX).collect();
    (!name.is_empty()).then_some(name)
}

/// The span of a node's first byte, so that errors do not underline a whole collection.
pub(super) fn first_byte(node: &Node) -> Span {
    Span { end: node.span.start.saturating_add(1), ..node.span }
}
