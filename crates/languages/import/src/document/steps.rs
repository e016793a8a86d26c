//! Renders lists of steps as YAML.
//!
//! A *block* is a named list of steps, which a workflow runs with `use: NAME`. A step that occurs
//! several times becomes a block, so that the user has to edit it only once. So do the parts of a
//! list that is too long for one file, because blocks can move into included files.
//!
//! Throughout, `depth` is the nesting level of a step, which is 1 directly inside a workflow.

use std::collections::BTreeMap;

use hyperscale_plan::limits::WHILE_MAX;

use super::keys::{render_expression, render_json, websocket_steps, with_request, with_sql};
use super::mapping::Mapping;
use crate::masking::masked;
use crate::names::{UsedNames, identifier, label};
use crate::step::{Choice, Step};
use crate::yaml::Yaml;

/// Maximum nesting of groups. Deeper groups are replaced with their steps.
const GROUP_DEPTH_MAX: usize = 4;
/// Maximum nesting of steps. It stays below [`hyperscale_plan::limits::NESTING_MAX`], which leaves
/// room for the levels that blocks add.
pub(crate) const LEVELS_MAX: usize = 12;
/// Maximum [`Yaml::estimated_size`] of the steps in one file, well below a test file's 1 MiB.
pub(super) const FILE_SIZE_MAX: usize = 400 << 10;
/// A request with fewer lines is clearer where it is than in a block.
const SHARED_REQUEST_LINES_MIN: usize = 4;

/// Renders steps, and collects the blocks that they use.
#[derive(Default)]
pub(super) struct StepWriter {
    /// False for a writer that only renders a [`fingerprint`].
    creates_blocks: bool,
    /// How often each step occurs, by its fingerprint.
    occurrences: BTreeMap<String, usize>,
    /// The name of each repeated step's block, by the step's fingerprint.
    shared_blocks: BTreeMap<String, String>,
    block_names: UsedNames,
    pub(super) blocks: Vec<NamedBlock>,
    /// The name of each HTTP request in results, with its location in the input.
    pub(super) places: Vec<(String, String)>,
}

/// An entry of the section `blocks`.
pub(super) struct NamedBlock {
    pub(super) name: String,
    pub(super) steps: Yaml,
}

impl NamedBlock {
    pub(super) fn size(&self) -> usize {
        self.steps.estimated_size()
    }
}

/// A workflow or a group, within which different steps need different names.
#[derive(Default)]
pub(super) struct Scope {
    /// What precedes the names of its steps in results, such as `shop/checkout/`.
    prefix: String,
    /// Number of groups around its steps.
    group_depth: usize,
    names: UsedNames,
    /// Those names that belong to the step of a block, each with the name of that block.
    blocks_by_step_name: BTreeMap<String, String>,
}

impl Scope {
    pub(super) fn of_workflow(name: &str) -> Self {
        Self { prefix: format!("{name}/"), ..Self::default() }
    }

    /// Returns the scope of a group inside this scope.
    fn for_group(&self, name: &str) -> Self {
        let prefix = format!("{}{name}/", self.prefix);
        Self { prefix, group_depth: self.group_depth + 1, ..Self::default() }
    }

    /// Returns a scope at the same position in which all names are free, so that the step of a
    /// block gets the same name wherever it is used.
    fn for_block(&self) -> Self {
        Self { prefix: self.prefix.clone(), group_depth: self.group_depth, ..Self::default() }
    }

    /// Whether the step of a block can have this name here: the name must be free, or belong to an
    /// earlier use of the same block. `block` is `None` if the block does not exist yet.
    fn is_name_available(&self, name: &str, block: Option<&String>) -> bool {
        !self.names.has(name) || (block.is_some() && self.blocks_by_step_name.get(name) == block)
    }

    fn reserve_name_for_block(&mut self, name: &str, block: &str) {
        if self.blocks_by_step_name.insert(name.to_owned(), block.to_owned()).is_none() {
            self.names.unique(name, ' ');
        }
    }
}

impl StepWriter {
    pub(super) fn with_blocks() -> Self {
        Self { creates_blocks: true, ..Self::default() }
    }

    /// Finds the repeated steps. All workflows must be counted before the first is rendered.
    pub(super) fn count_occurrences(&mut self, steps: &[Step]) {
        for step in steps {
            if let Some(fingerprint) = fingerprint(step) {
                let count = self.occurrences.entry(fingerprint).or_default();
                *count += 1;
                // A repeated group is written only once, so the steps in it count only once.
                if *count > 1 {
                    continue;
                }
            }

            for nested in step.nested_lists() {
                self.count_occurrences(nested);
            }
        }
    }

    /// Renders a list of steps. Consecutive assignments are merged, repeated steps are replaced
    /// with a `use`, and a list that is too large for a file is split into blocks.
    pub(super) fn render_steps(
        &mut self,
        steps: &[Step],
        scope: &mut Scope,
        depth: usize,
    ) -> Vec<Yaml> {
        let mut rendered = Vec::new();
        for step in steps {
            if let Step::Set { variable, value } = step
                && let Some(assignments) = rendered.last_mut().and_then(unconditional_assignments)
                && assignments.iter().all(|(assigned, _)| assigned != variable)
            {
                assignments.push((variable.clone(), render_expression(value)));
            } else if let Some(block) = self.shared_block(step, scope, depth) {
                rendered.push(use_block(block));
            } else {
                rendered.extend(self.render_step(step, scope, depth));
            }
        }

        if self.creates_blocks && total_size(&rendered) > FILE_SIZE_MAX {
            return self.move_into_blocks(rendered);
        }
        rendered
    }

    /// Moves steps into blocks that each fit into a file, and returns the steps that use them.
    pub(super) fn move_into_blocks(&mut self, steps: Vec<Yaml>) -> Vec<Yaml> {
        let parts = split_by_size(steps, Yaml::estimated_size);
        parts.into_iter().map(|part| use_block(self.add_block("part", part))).collect()
    }

    /// Adds a block, and returns its unique name.
    fn add_block(&mut self, name: &str, steps: Vec<Yaml>) -> String {
        let name = self.block_names.unique(&identifier(name), '_');
        self.blocks.push(NamedBlock { name: name.clone(), steps: Yaml::List(steps) });
        name
    }

    /// Returns the name of the block for a repeated step, and creates the block on its first use.
    /// Returns `None` if the step has to be written in place.
    fn shared_block(&mut self, step: &Step, scope: &mut Scope, depth: usize) -> Option<String> {
        // A block adds a level of nesting.
        if !self.creates_blocks || depth + step.control_flow_levels() >= LEVELS_MAX {
            return None;
        }
        if matches!(step, Step::Group { .. }) && scope.group_depth >= GROUP_DEPTH_MAX {
            return None;
        }

        let fingerprint = fingerprint(step)?;
        let name = step_name(step)?;
        let existing_block = self.shared_blocks.get(&fingerprint).cloned();
        let is_repeated = self.occurrences.get(&fingerprint).is_some_and(|count| *count > 1);
        if !is_repeated || !scope.is_name_available(&name, existing_block.as_ref()) {
            return None;
        }

        // The step is rendered even if its block exists, which adds its requests to `places`.
        let rendered = self.render_step(step, &mut scope.for_block(), depth + 1);
        let block = existing_block.unwrap_or_else(|| self.add_block(&name, rendered));
        self.shared_blocks.insert(fingerprint, block.clone());
        scope.reserve_name_for_block(&name, &block);
        Some(block)
    }

    /// Renders a step in place. A WebSocket or a flattened group gives several steps, and a group,
    /// loop, or branch with nothing in it gives none.
    fn render_step(&mut self, step: &Step, scope: &mut Scope, depth: usize) -> Vec<Yaml> {
        let keys = match step {
            Step::Request(request) => Some(with_request(self.name_key(step, scope), request)),
            Step::Sql { request, sql } => Some(with_sql(self.name_key(step, scope), request, sql)),
            Step::WebSocket { request, messages } => {
                return websocket_steps(request, messages, || self.name_key(step, scope));
            }
            Step::Script { file, function, argument, into, .. } => {
                let script = Mapping::of("file", Yaml::path(file))
                    .with("function", Yaml::Text(function.clone()))
                    .with("argument", render_json(argument))
                    .with("into", Yaml::Text(into.clone()));
                Some(self.name_key(step, scope).with("script", script.into_block()))
            }

            Step::Plain { action, value } => Some(Mapping::of(action, value.clone())),
            Step::Verbatim(keys) => Some(Mapping::default().with_all(keys)),
            Step::PauseFor { millis } => {
                // `millis` is an expression, which the test evaluates when it runs.
                Some(Mapping::of("pause", Yaml::Text(format!("${{{millis}}}ms"))))
            }
            Step::Set { variable, value } => {
                Some(Mapping::of("set", Mapping::of(variable, render_expression(value)).into_map()))
            }

            Step::Group { steps, .. } if must_flatten(step, scope, depth) => {
                return self.render_steps(steps, scope, depth);
            }
            Step::Group { name, steps } => {
                // `label` makes the name valid. If it is taken, it gets a space and a number.
                let name = scope.names.unique(&label(name), ' ');
                let steps = self.render_steps(steps, &mut scope.for_group(&name), depth + 1);
                container("group", Mapping::of("name", Yaml::literal(&name)), steps)
            }

            Step::Repeat { times, steps } => {
                let keys = Mapping::of("times", render_expression(times));
                container("repeat", keys, self.render_steps(steps, scope, depth + 1))
            }
            Step::While { condition, steps } => {
                // The original loop has no limit, so it gets the highest that a test allows.
                let keys = Mapping::of("condition", render_expression(condition))
                    .with("max", Yaml::plain(WHILE_MAX));
                container("while", keys, self.render_steps(steps, scope, depth + 1))
            }
            Step::ForEach { variable, list, steps } => {
                let keys = Mapping::of("in", render_expression(list))
                    .with("as", Yaml::Text(variable.clone()));
                container("for_each", keys, self.render_steps(steps, scope, depth + 1))
            }

            Step::If { condition, steps } => {
                conditional(condition, self.render_steps(steps, scope, depth + 1))
            }
            Step::Choose(choices) => self.render_choices(choices, scope, depth),
        };
        // `into_block` means YAML's block style, and does not create a block of steps.
        keys.map(Mapping::into_block).into_iter().collect()
    }

    fn render_choices(
        &mut self,
        choices: &[Choice],
        scope: &mut Scope,
        depth: usize,
    ) -> Option<Mapping> {
        if choices.is_empty() {
            return None;
        }

        // A choice without steps stays, because its weight affects how often the others run.
        let mut rendered = Vec::new();
        for choice in choices {
            let steps = self.render_steps(&choice.steps, scope, depth + 1);
            let keys = Mapping::of("weight", Yaml::plain(choice.weight))
                .with_required("steps", Yaml::List(steps));
            rendered.push(keys.into_block());
        }
        Some(Mapping::of("choose", Yaml::List(rendered)))
    }

    /// Starts the keys of a step with a unique name, and adds an HTTP request to `places`.
    fn name_key(&mut self, step: &Step, scope: &mut Scope) -> Mapping {
        let name = scope.names.unique(&step_name(step).unwrap_or_default(), ' ');
        if let Step::Request(request) = step {
            self.places.push((format!("{}{name}", scope.prefix), request.place.clone()));
        }
        Mapping::of("name", Yaml::literal(&name))
    }
}

fn step_name(step: &Step) -> Option<String> {
    match step {
        Step::Group { name, .. } | Step::Script { name, .. } => Some(label(name)),
        Step::Request(request) | Step::WebSocket { request, .. } | Step::Sql { request, .. } => {
            Some(label(&masked(&request.name)))
        }
        _ => None,
    }
}

/// Returns the YAML text of a step on its own, by which equal steps are recognized. Returns `None`
/// for a step that is not worth a block.
fn fingerprint(step: &Step) -> Option<String> {
    let lines_min = match step {
        Step::Group { .. } => 0,
        Step::Request(_) => SHARED_REQUEST_LINES_MIN,
        _ => return None,
    };

    let rendered = StepWriter::default().render_step(step, &mut Scope::default(), 0);
    let text = Yaml::List(rendered).to_document();
    (text.lines().count() >= lines_min).then_some(text)
}

/// Whether a group is nested too deeply, or would take a level that the loops and branches in it
/// need. Unlike those, a group can be dropped without changing what is sent.
fn must_flatten(group: &Step, scope: &Scope, depth: usize) -> bool {
    scope.group_depth >= GROUP_DEPTH_MAX || depth + group.control_flow_levels() + 1 >= LEVELS_MAX
}

/// Returns a group or a loop around rendered steps, or `None` if there are no steps.
fn container(action: &str, keys: Mapping, steps: Vec<Yaml>) -> Option<Mapping> {
    if steps.is_empty() {
        return None;
    }
    Some(Mapping::of(action, keys.with("steps", Yaml::List(steps)).into_block()))
}

/// Puts rendered steps under a condition. A single step gets the shorter `when` instead of an `if`.
fn conditional(condition: &str, steps: Vec<Yaml>) -> Option<Mapping> {
    let condition = render_expression(condition);
    match steps.as_slice() {
        [] => None,
        [Yaml::Block(keys)] if keys.iter().all(|(key, _)| key != "when") => {
            Some(Mapping(keys.clone()).with("when", condition))
        }
        _ => {
            let keys = Mapping::of("condition", condition).with("then", Yaml::List(steps));
            Some(Mapping::of("if", keys.into_block()))
        }
    }
}

/// Returns the assignments of a rendered step whose only key is `set`.
fn unconditional_assignments(step: &mut Yaml) -> Option<&mut Vec<(String, Yaml)>> {
    let Yaml::Block(keys) = step else { return None };
    let [(action, Yaml::Map(assignments))] = keys.as_mut_slice() else { return None };
    (action == "set").then_some(assignments)
}

fn use_block(name: String) -> Yaml {
    Mapping::of("use", Yaml::Text(name)).into_block()
}

pub(super) fn total_size(steps: &[Yaml]) -> usize {
    steps.iter().map(Yaml::estimated_size).sum()
}

/// Divides items, in their order, into lists that each fit into a file. An item that is too large
/// by itself gets a list of its own.
pub(super) fn split_by_size<T>(items: Vec<T>, size_of_item: fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut parts: Vec<Vec<T>> = Vec::new();
    let mut last_part_size = 0;

    for item in items {
        let size = size_of_item(&item);
        match parts.last_mut() {
            Some(last_part) if last_part_size + size <= FILE_SIZE_MAX => {
                last_part.push(item);
                last_part_size += size;
            }
            _ => {
                parts.push(vec![item]);
                last_part_size = size;
            }
        }
    }
    parts
}
