//! Compiles lists of steps. A step is a mapping with exactly one action, such as `get` or `repeat`,
//! and options beside it, such as `when`. This module finds the action and dispatches on it.

use hyperscale_expr::list_names;
use hyperscale_plan::limits::{NAME_CHARS_MAX, NESTING_MAX, STEPS_MAX};
use hyperscale_plan::{Action, Step, StopScope, VuState};
use hyperscale_protocol::Registered;

use super::Compiler;
use super::default_pause::followed_by_pause;
use super::expressions::fill_placeholders;
use super::fields::{Fields, first_byte, items, items_or_one};
use super::on_error::stop_test;
use super::step_context::{StepContext, WrittenStep};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::keys::{METHODS, STEP, actions, has_key};
use crate::suggestions;
use crate::yaml::{Kind, Node};

/// Keys that requests of all protocols have.
const COMMON_REQUEST_KEYS: [&str; 7] =
    ["name", "tags", "preparation", "timeout", "check", "capture", "retry"];

impl<'n> Compiler<'n> {
    /// Compiles a list of steps, and leaves out those with errors.
    pub(super) fn steps(&mut self, list: &'n Node, context: &mut StepContext<'n>) -> Vec<Step> {
        if context.depth >= NESTING_MAX {
            let message = format!("steps can be nested up to {NESTING_MAX} levels");
            self.collector.push_once(Draft::error(first_byte(list), message).link("limits"));
            return Vec::new();
        }

        context.depth += 1;
        let nodes = items(list);
        let mut steps = Vec::new();
        for (position, node) in nodes.iter().enumerate() {
            if !self.count_step(node) {
                break;
            }
            let Some(step) = self.step(node, context) else { continue };

            let step = self.with_on_error(step, Fields::of(node));
            match self.default_pause_between(node, nodes.get(position + 1)) {
                Some(pause) => steps.extend(followed_by_pause(step, pause)),
                None => steps.push(step),
            }
        }
        context.depth -= 1;
        steps
    }

    /// Compiles the list of steps under the key `name`, which may be absent.
    pub(super) fn nested_steps(
        &mut self,
        fields: Fields<'n>,
        name: &str,
        context: &mut StepContext<'n>,
    ) -> Vec<Step> {
        fields.get(name).map(|list| self.steps(list, context)).unwrap_or_default()
    }

    /// Counts a step, and returns whether the test is still within its limit.
    pub(super) fn count_step(&mut self, node: &Node) -> bool {
        self.step_count += 1;
        // Only the first step above the limit is reported, however deep in blocks it is.
        if self.step_count == STEPS_MAX + 1 {
            let message = format!("a test can have up to {STEPS_MAX} steps, with blocks expanded");
            self.collector.push(Draft::error(first_byte(node), message).link("limits"));
        }
        self.step_count <= STEPS_MAX
    }

    fn step(&mut self, node: &'n Node, context: &mut StepContext<'n>) -> Option<Step> {
        let step = self.find_action(node)?;
        self.refuse_misplaced_options(step);

        let when = step.fields.get("when").and_then(|node| self.condition(node));
        let action = match step.fields.get("name") {
            Some(name) if self.is_request(step.action) && self.is_runtime_value(name) => {
                self.request_with_chosen_name(step, name, context)?
            }
            _ => self.action(step, context)?,
        };
        let name = self.name_in_metrics(step, &action, context);
        Some(Step { when, name, action })
    }

    /// Picks out the action of a step, and reports a step with none or with several.
    fn find_action(&mut self, node: &'n Node) -> Option<WrittenStep<'n>> {
        let Kind::Map(entries) = &node.kind else { return None };
        // Validation has already reported a step in the syntax of another tool.
        if suggestions::find_flattened_action(entries).is_some() {
            return None;
        }

        let fields = Fields::of(node);
        let protocols = self.options.protocols;
        let found: Vec<_> = fields.iter().filter(|(name, ..)| self.is_action(name)).collect();
        let draft = match found[..] {
            [(action, key, value)] => return Some(WrittenStep { action, key, value, fields }),
            // An unknown key has already been reported, and is most likely the misspelled action.
            [] if fields.names().any(|name| !has_key(protocols, &STEP, name)) => return None,
            [] => Draft::error(first_byte(node), "the step has no action")
                .note(format!("use one of: {}", list_names(actions(protocols)))),
            [(first, ..), (second, key, _), ..] => {
                let message =
                    format!("a step can have only one action, not both `{first}` and `{second}`");
                Draft::error(key.span, message).note(advice_for_two_actions(first, second))
            }
        };
        self.collector.push_once(draft.link("steps"));
        None
    }

    pub(super) fn is_action(&self, name: &str) -> bool {
        actions(self.options.protocols).any(|action| action == name)
    }

    pub(super) fn is_request(&self, action: &str) -> bool {
        is_http(action) || self.options.protocols.find(action).is_some()
    }

    /// Reports the options that the step's action does not take. Validation cannot find them,
    /// because it has one table of keys for all steps.
    fn refuse_misplaced_options(&mut self, step: WrittenStep<'n>) {
        let action = step.action;
        let protocol = self.options.protocols.find(action);
        let note = match protocol {
            Some(_) => "it is only for HTTP requests",
            None => "it is only for requests",
        };

        for (name, key, _) in step.fields.iter() {
            // `with` has its own message below.
            let is_accepted =
                name == action || name == "with" || takes_option(action, protocol, name);
            if !is_accepted && has_key(self.options.protocols, &STEP, name) {
                let message = format!("`{name}` cannot be combined with `{action}`");
                self.collector.push_once(Draft::error(key.span, message).note(note).link("steps"));
            }
        }

        if action != "use"
            && let Some((key, _)) = step.fields.entry("with")
        {
            self.collector
                .push_once(Draft::error(key.span, "`with` requires `use`").link("blocks"));
        }
    }

    /// Compiles the action of a step. `step.action` is its name, `step.value` is what follows that
    /// name, and `step.fields` also has the options beside it. Returns `None` after an error.
    pub(super) fn action(
        &mut self,
        step: WrittenStep<'n>,
        context: &mut StepContext<'n>,
    ) -> Option<Action> {
        if is_http(step.action) {
            let request = self.http_request(step, context)?;
            // If the step has `resources`, a second request step loads the page's images and the
            // like.
            return self.with_resources(request, step.fields, context);
        }
        // The registry has all protocols except HTTP.
        if let Some(protocol) = self.options.protocols.find(step.action) {
            let request = self.protocol_request(protocol, step, context)?;
            return Some(Action::Request(Box::new(request)));
        }

        let WrittenStep { key, value, .. } = step;
        match step.action {
            // `use` inserts the steps of a named block.
            "use" => self.use_block(step, context),
            "script" => Some(Action::Script(Box::new(self.script_step(step, context)?))),
            "pause" => self.pause_step(value),
            "assert" => Some(self.assert_step(key, value)),
            "save" => self.save_step(key, value),
            // These messages get no warning about other tools' placeholders, such as `{{name}}`.
            "log" => self.template_without_warnings(value).map(Action::Log),
            "fail" => self.template_without_warnings(value).map(Action::Fail),
            "set" => self.set_step(step),
            "record" => self.record_step(step, context),
            "clear" => Some(self.clear_step(value)),
            "for_each" => self.for_each_step(value, context),
            "group" => self.group_step(step, context),
            "repeat" => self.repeat_step(Fields::of(value), context),
            "while" => self.while_step(Fields::of(value), context),
            "if" => self.if_step(Fields::of(value), context),
            "choose" => self.choose_step(key, value, context),
            "parallel" => Some(self.parallel_step(key, value, context)),
            // The only action that is left is `stop`.
            _ => Some(self.stop_step(value)),
        }
    }

    /// Returns the name under which a group, a `while` loop or a `fail` appears in the metrics.
    fn name_in_metrics(
        &self,
        step: WrittenStep<'n>,
        action: &Action,
        context: &StepContext<'n>,
    ) -> Option<String> {
        let fields = Fields::of(step.value);
        let (_workflow, groups) = context.prefix.split_once('/')?;
        let name = match (step.action, action) {
            ("group", _) => format!("{groups}{}", self.consts.text(fields.get("name")?).ok()?),
            ("while", _) => format!("while {}", fields.get("condition")?.as_text()?),
            (_, Action::Fail(message)) => fill_placeholders(message, "{}"),
            _ => return None,
        };
        printable(&name)
    }

    fn assert_step(&mut self, key: &Node, node: &'n Node) -> Action {
        let conditions = items_or_one(node);
        if conditions.is_empty() {
            let draft = Draft::error(key.span, "the list of conditions is empty");
            self.collector.push_once(draft.link("failed-iterations"));
        }
        Action::Group(conditions.iter().filter_map(|node| self.assertion(node)).collect())
    }

    /// Compiles a condition, or a mapping with `expect` and `name`.
    fn assertion(&mut self, node: &'n Node) -> Option<Step> {
        let fields = Fields::of(node);
        let expect = if let Kind::Map(_) = node.kind { fields.get("expect")? } else { node };
        let action = Action::Assert(self.condition(expect)?);

        let name = match self.read(fields.get("name"), Consts::text) {
            Some(name) => name,
            None => format!("assert {}", expect.as_text()?),
        };
        Some(Step { when: None, name: printable(&name), action })
    }

    fn set_step(&mut self, step: WrittenStep<'n>) -> Option<Action> {
        let entries = Fields::of(step.value);
        let assignments =
            entries.iter().filter_map(|(_, key, value)| self.assignment(key, value)).collect();
        self.one_or_group(step.key, entries, assignments)
    }

    fn record_step(&mut self, step: WrittenStep<'n>, context: &StepContext<'n>) -> Option<Action> {
        let tags = self.tags(step.fields, &context.tags);
        let entries = Fields::of(step.value);
        let records = self.records(entries, &tags);
        self.one_or_group(step.key, entries, records)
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
                if fields.is_empty() {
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

    fn clear_step(&mut self, node: &Node) -> Action {
        let states = items_or_one(node).iter().filter_map(|item| {
            match self.read_choice(Some(item))?.as_str() {
                "cookies" => Some(VuState::Cookies),
                "cache" => Some(VuState::Cache),
                _ => Some(VuState::Connections),
            }
        });
        Action::Clear(states.collect())
    }

    fn stop_step(&mut self, node: &Node) -> Action {
        match self.read_choice(Some(node)).as_deref() {
            Some("vu") => Action::Stop(StopScope::Vu),
            Some("session") => Action::Stop(StopScope::Session),
            Some("test") => stop_test(),
            _ => Action::Stop(StopScope::Iteration),
        }
    }
}

pub(super) fn is_http(action: &str) -> bool {
    METHODS.contains(&action) || ["http", "submit"].contains(&action)
}

/// Whether an option may be written beside an action. `protocol` is set if the action is a request
/// of another protocol than HTTP.
fn takes_option(action: &str, protocol: Option<&Registered>, option: &str) -> bool {
    if is_http(action) || matches!(option, "when" | "on_error") {
        return true;
    }

    match protocol {
        Some(protocol) if option == "auth" => protocol.spec.auth.is_some(),
        Some(_) => option == "template" || COMMON_REQUEST_KEYS.contains(&option),
        None => matches!(
            (action, option),
            ("group", "retry") | ("record", "tags") | ("script", "name" | "tags" | "preparation")
        ),
    }
}

/// Some actions are easily mistaken for options, so the advice names the option that was meant.
fn advice_for_two_actions(first: &str, second: &str) -> &'static str {
    let has = |action: &str| first == action || second == action;
    if has("assert") {
        "write `check` for a response, such as `check: status == 200`; \
         `assert` is a step of its own"
    } else if has("save") {
        "write `capture` to keep a value of the response, and then a step of its own to write it \
         to a file: `- save: { file: ids.csv, values: [ id ] }`"
    } else if has("stop") && has("fail") {
        "write `on_error: abort` or `on_error: end-vu` beside `fail`"
    } else {
        "write two steps, each with its own `-`"
    }
}

/// Turns text into a valid name: one line of limited length.
fn printable(text: &str) -> Option<String> {
    let words = text.split(char::is_control).map(str::trim).filter(|part| !part.is_empty());
    let name: String = words.collect::<Vec<_>>().join(" ").chars().take(NAME_CHARS_MAX).collect();
    (!name.is_empty()).then_some(name)
}
