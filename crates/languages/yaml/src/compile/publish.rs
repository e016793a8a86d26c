//! `publish`: the variables of a workflow that later workflows can read as `${workflow.name}`.

use hyperscale_expr::is_reserved;
use hyperscale_plan::limits::COLLECT_MAX;
use hyperscale_plan::{LocalIndex, Publish};

use super::Compiler;
use super::fields::Fields;
use super::names::unknown_name;
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::{Kind, Node};

/// The default `limit` of `collect`.
const COLLECT_DEFAULT: u32 = 1_000;

/// An entry of `publish`, before its variable is looked up.
struct Publication {
    /// The name under which other workflows read the value.
    name: String,
    variable: String,
    /// The position of the variable's name.
    span: Span,
    /// If it is set, a list of up to this many values is published instead of one value.
    collect: Option<u32>,
}

impl<'n> Compiler<'n> {
    /// Reads the `publish` of a workflow whose variables are `locals`. Each result has the public
    /// name and the index of its variable. A VU passes the value on when it completes an iteration.
    /// Without `collect`, the values replace each other, so later workflows see only one VU's.
    pub(super) fn publish(
        &mut self,
        workflow_key: &Node,
        fields: Fields<'n>,
        locals: &[String],
    ) -> Vec<Publish> {
        let Some((key, node)) = fields.entry("publish") else { return Vec::new() };
        let publications = self.publications(node);
        self.check_publisher_name(workflow_key, key);

        let mut published: Vec<Publish> = Vec::new();
        for Publication { name, variable, span, collect } in publications {
            let Some(position) = locals.iter().position(|known| *known == variable) else {
                let known = locals.iter().map(String::as_str);
                let draft = unknown_name(span, "capture or variable", &variable, known);
                self.collector.push(draft.link("publish"));
                continue;
            };
            if published.iter().any(|other| other.name == name) {
                self.error(span, format!("`{name}` is published twice"));
                continue;
            }

            let local = LocalIndex(u16::try_from(position).unwrap_or(u16::MAX));
            published.push(Publish { name, local, collect });
        }
        published
    }

    /// Reads a mapping from published names to variables, or variables that keep their names.
    fn publications(&mut self, node: &'n Node) -> Vec<Publication> {
        if let Kind::Map(entries) = &node.kind {
            return entries
                .iter()
                .filter_map(|(key, value)| self.publication(key, value))
                .collect();
        }

        let mut publications = Vec::new();
        for (variable, node) in self.read(Some(node), Consts::texts).unwrap_or_default() {
            let name = variable.clone();
            publications.push(Publication { name, variable, span: node.span, collect: None });
        }
        publications
    }

    /// Reads `name: variable` or `name: { collect: variable, limit: 100 }`.
    fn publication(&mut self, key: &Node, value: &'n Node) -> Option<Publication> {
        let name = self.valid_field_name(key, "a published value")?;
        let (variable_node, collect) = if let Kind::Map(_) = value.kind {
            let fields = Fields::of(value);
            let limit = self.read_integer(fields.get("limit"), 1, COLLECT_MAX);
            (fields.get("collect")?, Some(limit.unwrap_or(COLLECT_DEFAULT)))
        } else {
            (value, None)
        };

        let variable = self.read(Some(variable_node), Consts::text)?;
        Some(Publication { name, variable, span: variable_node.span, collect })
    }

    /// A workflow that publishes needs a name that expressions can refer to.
    fn check_publisher_name(&mut self, workflow_key: &Node, publish_key: &Node) {
        let name = workflow_key.as_text().unwrap_or_default();
        if name.contains('-') {
            let message = format!("values that `{name}` publishes cannot be read");
            let note = "rename the workflow: in `${…}`, `-` is a subtraction";
            self.collector.push(Draft::error(publish_key.span, message).note(note).link("publish"));
        }

        if self.data.iter().any(|source| source.name == name) || is_reserved(name) {
            let message = format!("`{name}` has another meaning in expressions");
            let draft = Draft::error(workflow_key.span, message);
            self.collector.push(draft.note("rename the workflow that publishes").link("publish"));
        }
    }
}
