//! `env` and `vars`: the constants of a test. The `vars` may read each other in any order.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_expr::{Note, nearest};
use hyperscale_plan::credentials::is_secret;
use hyperscale_plan::expr::Value;
use hyperscale_system::paths::with_slashes;

use super::Compiler;
use super::fields::Fields;
use super::include::Includes;
use super::interface::CompileOptions;
use super::overrides::has_override;
use super::template_file::template_expressions;
use crate::consts::Consts;
use crate::diagnostics::{Collector, Draft};
use crate::yaml::{Kind, Node};

/// The names after `vars.` in a text.
pub(super) fn mentioned(text: &str) -> impl Iterator<Item = &str> {
    let is_end = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    text.split("vars.").skip(1).filter_map(move |rest| rest.split(is_end).next())
}

fn collect_mentioned<'n>(node: &'n Node, found: &mut Vec<&'n str>) {
    match &node.kind {
        Kind::Scalar(scalar) => found.extend(mentioned(&scalar.text)),
        Kind::List(items) => items.iter().for_each(|item| collect_mentioned(item, found)),
        Kind::Map(entries) => entries.iter().for_each(|(_, value)| collect_mentioned(value, found)),
    }
}

/// The names of the constants of a test.
pub(super) fn names(root: &Node) -> BTreeSet<String> {
    Fields::of(root).below("vars").iter().map(|(name, ..)| name.to_owned()).collect()
}

/// Refuses the constants that nothing reads, if an override has set them, or if an environment has
/// added them to those `declared`: they were meant to replace one.
pub(super) fn refuse_unread(
    root: &Node,
    declared: &BTreeSet<String>,
    includes: &Includes,
    options: &CompileOptions<'_>,
    collector: &mut Collector,
) {
    let Some(in_templates) = template_expressions(root, includes, options) else { return };
    let mut read: Vec<&str> = mentioned(&in_templates).collect();
    collect_mentioned(root, &mut read);
    let read: BTreeSet<&str> = read.into_iter().collect();

    for (name, key, value) in Fields::of(root).below("vars").iter() {
        let is_overridden = has_override(value, options.sets);
        if read.contains(name) || (declared.contains(name) && !is_overridden) {
            continue;
        }

        let draft = Draft::error(key.span, format!("nothing reads `vars.{name}`"));
        let known = declared.iter().map(String::as_str).chain(read.iter().copied());
        match nearest(name, known.filter(|known| *known != name)) {
            Some(near) => collector.push(draft.note(Note::did_you_mean(near))),
            // Other tests may read it.
            None if includes.contains_key(&key.span.source) && !is_overridden => {}
            None => collector.push(draft),
        }
    }
}

/// Returns the entries in the order of the file, except that each follows those that it reads. An
/// entry in a cycle then reads a name that is not known yet, which is an error.
///
/// This is a depth-first search with its own stack, as a chain can be as long as the file.
fn in_dependency_order(vars: Fields<'_>) -> Vec<&(Node, Node)> {
    let mut unvisited: BTreeMap<&str, &(Node, Node)> = vars.names().zip(vars.0).collect();
    let mut to_visit: Vec<&str> = vars.names().collect();
    to_visit.reverse();

    // An entry waits with the height that `to_visit` had before its dependencies were pushed. When
    // the stack is back at that height, they have all been visited.
    let mut waiting = Vec::new();
    let mut ordered = Vec::new();
    while let Some(name) = to_visit.pop() {
        if let Some(entry @ (_, value)) = unvisited.remove(name) {
            waiting.push((to_visit.len(), entry));
            collect_mentioned(value, &mut to_visit);
        }
        while let Some((_, entry)) = waiting.pop_if(|(height, _)| *height == to_visit.len()) {
            ordered.push(entry);
        }
    }
    ordered
}

impl<'n> Compiler<'n> {
    /// Looks up the environment variables that `env` declares.
    pub(super) fn read_env(&mut self, file: Fields<'n>) {
        for (name, key, node) in file.below("env").iter() {
            if self.valid_field_name(key, "an environment variable").is_none() {
                continue;
            }

            let default = self.read(Fields::of(node).get("default"), Consts::text);
            if self.read(Fields::of(node).get("public"), Consts::bool) == Some(true) {
                self.public_variables.push(name.to_owned());
            }

            let value = (self.options.environment)(name).or(default);
            if value.is_none() {
                self.collector.push(
                    Draft::error(key.span, format!("the environment variable `{name}` is not set"))
                        .note(format!("set it, or specify a default: `{name}: {{ default: … }}`"))
                        .link("environment"),
                );
                self.unset_env.push(format!("env.{name}"));
            }
            self.consts.env.insert(name.to_owned(), value.unwrap_or_default());
        }
    }

    pub(super) fn read_vars(&mut self, file: Fields<'n>) {
        for (key, node) in in_dependency_order(file.below("vars")) {
            let Some(name) = self.valid_field_name(key, "a constant") else { continue };
            self.warn_of_missing_value(key, node);
            let value = self.constant_value(node);
            if let Some(value) = self.ok_or_report(value) {
                let is_literal = node.as_text().is_some_and(|text| !text.contains("${"));
                if is_secret(&name)
                    && is_literal
                    && matches!(&value, Value::Text(text) if !text.is_empty())
                {
                    self.warn_of_literal_secret(node, &format!("`{name}`"));
                }
                self.var_origins.insert(name.clone(), self.origin(node));
                self.consts.vars.insert(name, value);
            }
        }
    }

    /// Returns the source in which the beginning of a value is written. For `${vars.folder}/a.csv`,
    /// that is the file that defines `folder`.
    fn origin(&self, node: &Node) -> u16 {
        let text = node.as_text().filter(|text| text.starts_with("${vars."));
        let origin = text.and_then(|text| self.var_origins.get(mentioned(text).next()?));
        origin.copied().unwrap_or(node.span.source)
    }

    /// Makes a path, which is relative to the file that has it, relative to the test.
    pub(super) fn path_in_test(&self, node: &Node, path: &str) -> String {
        match self.includes.get(&self.origin(node)) {
            Some(file) => with_slashes(&file.folder.join(path)),
            None => path.to_owned(),
        }
    }
}
