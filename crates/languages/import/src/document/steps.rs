//! Lists of steps as YAML. Steps that occur several times become blocks, and so do the parts of a
//! list that is too long for one file.

use std::collections::BTreeMap;

use super::keys::{Keys, expression, json, key, socket, with_request, with_sql};
use crate::names::{UsedNames, identifier, label};
use crate::step::Step;
use crate::yaml::Yaml;

/// Number of nested groups from which further ones are flattened.
const GROUPS_MAX: usize = 4;
/// Levels of steps that are used. A test has a few more, which blocks need.
pub(crate) const LEVELS_MAX: usize = 12;
/// The most that one file gets, by [`Yaml::weight`].
pub(super) const PART_WEIGHT_MAX: usize = 400 << 10;
/// A shorter request is clearer where it is than in a block.
const SHARED_LINES_MIN: usize = 4;

/// The position of a list of steps.
#[derive(Default)]
pub(super) struct Scope {
    /// The start of the names of its steps in results.
    prefix: String,
    groups: usize,
    names: UsedNames,
    /// The names that blocks have taken, each with its block.
    shared: BTreeMap<String, String>,
}

impl Scope {
    pub(super) fn of_workflow(name: &str) -> Self {
        Self { prefix: format!("{name}/"), ..Self::default() }
    }
}

#[derive(Default)]
pub(super) struct Writer {
    /// How often each step occurs, by its text.
    counts: BTreeMap<String, usize>,
    block_names: UsedNames,
    /// The blocks of shared steps, by their text.
    known: BTreeMap<String, String>,
    pub(super) blocks: Vec<(String, Yaml)>,
    /// The name of each request in results, with its place in the input.
    pub(super) places: Vec<(String, String)>,
    /// Unset for a writer that only compares steps.
    has_blocks: bool,
}

fn name_of(step: &Step) -> Option<String> {
    match step {
        Step::Group(name, _) | Step::Script { name, .. } => Some(label(name)),
        Step::Request(request) | Step::Socket(request, _) | Step::Sql(request, _) => {
            Some(label(&crate::masking::masked(&request.name)))
        }
        _ => None,
    }
}

/// The text of a step that can be shared.
fn text_of(step: &mut Step) -> Option<String> {
    let lines = match step {
        Step::Group(..) => 0,
        Step::Request(_) => SHARED_LINES_MIN,
        _ => return None,
    };
    let written = Writer::default().step(step, &mut Scope::default(), 0);
    Some(Yaml::List(written).document()).filter(|text| text.lines().count() >= lines)
}

impl Writer {
    pub(super) fn with_blocks() -> Self {
        Self { has_blocks: true, ..Self::default() }
    }

    pub(super) fn count(&mut self, steps: &mut [Step]) {
        for step in steps {
            if let Some(text) = text_of(step) {
                let count = self.counts.entry(text).or_default();
                *count += 1;
                if *count > 1 {
                    continue;
                }
            }
            step.inner().into_iter().for_each(|inner| self.count(inner));
        }
    }

    /// Adds a block, and returns its name.
    fn block(&mut self, name: &str, steps: Vec<Yaml>) -> String {
        let name = self.block_names.unique(&identifier(name), '_');
        self.blocks.push((name.clone(), Yaml::List(steps)));
        name
    }

    /// Replaces steps with blocks that each fit into a file.
    pub(super) fn in_parts(&mut self, steps: Vec<Yaml>) -> Vec<Yaml> {
        let parts = chunks(steps, Yaml::weight).into_iter();
        parts.map(|part| key("use", Yaml::Text(self.block("part", part))).block()).collect()
    }

    /// The `use` of a step that occurs several times.
    fn shared(&mut self, step: &mut Step, scope: &mut Scope, depth: usize) -> Option<Yaml> {
        let text =
            (self.has_blocks && depth + step.height() < LEVELS_MAX).then(|| text_of(step))??;
        let name = name_of(step).filter(|_| self.counts.get(&text).is_some_and(|it| *it > 1))?;
        let known = self.known.get(&text).cloned();
        let is_taken = scope.names.has(&name) && scope.shared.get(&name) != Some(known.as_ref()?);
        if is_taken || (matches!(step, Step::Group(..)) && scope.groups >= GROUPS_MAX) {
            return None;
        }
        let own =
            &mut Scope { prefix: scope.prefix.clone(), groups: scope.groups, ..Scope::default() };
        let written = self.step(step, own, depth + 1);
        let block = known.unwrap_or_else(|| self.block(&name, written));
        self.known.insert(text, block.clone());
        if scope.shared.insert(name.clone(), block.clone()).is_none() {
            scope.names.unique(&name, ' ');
        }
        Some(key("use", Yaml::Text(block)).block())
    }

    fn named(&mut self, step: &mut Step, scope: &mut Scope) -> Keys {
        let name = scope.names.unique(&name_of(step).unwrap_or_default(), ' ');
        if let Step::Request(request) = step {
            self.places.push((format!("{}{name}", scope.prefix), request.place.clone()));
        }
        key("name", Yaml::fixed(&name))
    }

    fn step(&mut self, step: &mut Step, scope: &mut Scope, depth: usize) -> Vec<Yaml> {
        let has_room = scope.groups < GROUPS_MAX && depth + step.height() + 1 < LEVELS_MAX;
        let mut around = |action: &str, head: Keys, inner: &mut [Step], scope: &mut Scope| {
            let inner = self.steps(inner, scope, depth + 1);
            (!inner.is_empty()).then(|| key(action, head.with("steps", Yaml::List(inner)).block()))
        };
        let one = match step {
            Step::Group(name, inner) if has_room => {
                let name = scope.names.unique(&label(name), ' ');
                let (prefix, groups) = (format!("{}{name}/", scope.prefix), scope.groups + 1);
                let own = &mut Scope { prefix, groups, ..Scope::default() };
                around("group", key("name", Yaml::fixed(&name)), inner, own)
            }
            Step::Group(_, inner) => return self.steps(inner, scope, depth),
            Step::Repeat(times, inner) => {
                around("repeat", key("times", expression(times)), inner, scope)
            }
            Step::While(condition, inner) => {
                let most = Yaml::plain(hyperscale_plan::limits::WHILE_MAX);
                around(
                    "while",
                    key("condition", expression(condition)).with("max", most),
                    inner,
                    scope,
                )
            }
            Step::ForEach(name, list, inner) => {
                let head = key("in", expression(list)).with("as", Yaml::Text(name.clone()));
                around("for_each", head, inner, scope)
            }
            Step::If(condition, inner) => match &self.steps(inner, scope, depth + 1)[..] {
                [] => None,
                [Yaml::Block(keys)] if keys.iter().all(|(key, _)| key != "when") => {
                    Some(Keys(keys.clone()).with("when", expression(condition)))
                }
                all => {
                    let head = key("condition", expression(condition));
                    Some(key("if", head.with("then", Yaml::List(all.to_vec())).block()))
                }
            },
            Step::Choose(choices) => {
                let choice = |(weight, inner): &mut (usize, Vec<Step>)| {
                    let mut keys = key("weight", Yaml::plain(weight));
                    keys.0.push((
                        "steps".to_owned(),
                        Yaml::List(self.steps(inner, scope, depth + 1)),
                    ));
                    keys.block()
                };
                let all: Vec<Yaml> = choices.iter_mut().map(choice).collect();
                (!all.is_empty()).then(|| key("choose", Yaml::List(all)))
            }
            Step::Plain(action, value) => Some(key(action, value.clone())),
            Step::PauseFor(millis) => Some(key("pause", Yaml::Text(format!("${{{millis}}}ms")))),
            Step::Set(name, expr) => Some(key("set", key(name, expression(expr)).map())),
            Step::Socket(request, messages) => {
                let actions = socket(request, messages).into_iter();
                return actions
                    .map(|it| self.named(step, scope).with("websocket", it).block())
                    .collect();
            }
            Step::Request(_) | Step::Sql(..) | Step::Script { .. } => {
                let named = self.named(step, scope);
                Some(match step {
                    Step::Request(request) => with_request(named, request),
                    Step::Sql(request, sql) => with_sql(named, request, sql),
                    Step::Script { file, function, argument, into, .. } => {
                        let keys = key("file", Yaml::path(file))
                            .with("function", Yaml::Text(function.clone()))
                            .with("argument", json(argument))
                            .with("into", Yaml::Text(into.clone()));
                        named.with("script", keys.block())
                    }
                    _ => named,
                })
            }
        };
        one.map(Keys::block).into_iter().collect()
    }

    pub(super) fn steps(
        &mut self,
        steps: &mut [Step],
        scope: &mut Scope,
        depth: usize,
    ) -> Vec<Yaml> {
        let mut all: Vec<Yaml> = Vec::new();
        for step in steps {
            if let Step::Set(name, expr) = step
                && let Some(Yaml::Block(last)) = all.last_mut()
                && let [(action, Yaml::Map(variables))] = &mut last[..]
                && action == "set"
                && variables.iter().all(|(known, _)| known != name)
            {
                variables.push((name.clone(), expression(expr)));
            } else if let Some(shared) = self.shared(step, scope, depth) {
                all.push(shared);
            } else {
                all.extend(self.step(step, scope, depth));
            }
        }
        match self.has_blocks && all.iter().map(Yaml::weight).sum::<usize>() > PART_WEIGHT_MAX {
            true => self.in_parts(all),
            false => all,
        }
    }
}

/// Divides items, in their order, into lists that each fit into a file.
pub(super) fn chunks<T>(items: Vec<T>, weight: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut all, mut used) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        let own = weight(&item);
        match all.last_mut().filter(|_| used + own <= PART_WEIGHT_MAX) {
            Some(last) => {
                used += own;
                last.push(item);
            }
            None => {
                used = own;
                all.push(vec![item]);
            }
        }
    }
    all
}
