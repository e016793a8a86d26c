//! `--set path=value`: overrides of values in the file.

use hyperscale_plan::units::shorten;

use super::fields::Fields;
use crate::diagnostics::{Collector, Draft, Span};
use crate::yaml;
use crate::yaml::{Kind, Node};

/// Inserts each value at its path. It is validated later, as if it were in the file.
pub(super) fn apply(root: &mut Node, sets: &[(String, String)], collector: &mut Collector) {
    for (index, (path, text)) in sets.iter().enumerate() {
        // For diagnostics, each `path=value` is a source text. They are numbered from 1.
        let source = u16::try_from(index + 1).unwrap_or(u16::MAX);
        let value = match parse_value(source, path, text) {
            Ok(value) => value,
            Err(drafts) => {
                drafts.into_iter().for_each(|draft| collector.push(draft));
                continue;
            }
        };

        // A later override may fill a workflow that this one has emptied.
        let is_final = !sets[index + 1..].iter().any(|(later, _)| later.starts_with(path.as_str()));
        if is_final && let Err(draft) = refuse_removed_workflow(root, path, &value) {
            collector.push(draft);
            continue;
        }

        match node_at_path(root, source, path) {
            Ok(node) => *node = value,
            Err(draft) => collector.push(draft),
        }
    }
}

/// Whether any part of a value comes from one of these overrides.
pub(super) fn has_override(node: &Node, sets: &[(String, String)]) -> bool {
    (1..=sets.len()).contains(&usize::from(node.span.source))
        || match &node.kind {
            Kind::Scalar(_) => false,
            Kind::List(items) => items.iter().any(|item| has_override(item, sets)),
            Kind::Map(entries) => entries.iter().any(|(_, value)| has_override(value, sets)),
        }
}

/// Parses the value of an override. Its spans point into the text `path=value`.
pub(super) fn parse_value(source: u16, path: &str, value: &str) -> Result<Node, Vec<Draft>> {
    let offset = path.len() + "=".len();
    let start = to_u32(offset);
    if value.trim().is_empty() {
        return Ok(Node::text(value, Span { source, start, end: start + 1 }));
    }

    let padded = format!("{}{value}", " ".repeat(offset));
    let parsed = yaml::parse(source, &padded);
    if is_yaml(path, value, parsed.as_ref().ok()) {
        parsed
    } else {
        Ok(Node::text(value, Span { source, start, end: to_u32(offset + value.len()) }))
    }
}

/// Whether a value is meant as YAML. Other text is taken literally: `#fff`, `*x`, `a #1`.
fn is_yaml(path: &str, value: &str, parsed: Option<&Node>) -> bool {
    // A constant such as `Note: hello` is a string, although YAML would read it as a mapping.
    let is_constant = path.starts_with("vars.");
    value.trim_start().starts_with(['[', '{', '"', '\''])
        || parsed.is_some_and(|node| match &node.kind {
            Kind::Scalar(scalar) => *scalar.text == *value.trim(),
            Kind::List(_) | Kind::Map(_) => !is_constant,
        })
}

/// Follows a path such as `workflows.browse.steps.0`, and creates the keys that are missing.
fn node_at_path<'n>(root: &'n mut Node, source: u16, path: &str) -> Result<&'n mut Node, Draft> {
    if path.split('.').count() > yaml::DEPTH_MAX {
        let span = Span { source, start: 0, end: to_u32(path.len()) };
        return Err(Draft::error(span, "the path is too long"));
    }

    let mut node = root;
    let mut start = 0;
    let mut parent_name = "";
    for segment in path.split('.') {
        let span = Span { source, start: to_u32(start), end: to_u32(start + segment.len().max(1)) };
        if segment.is_empty() {
            let note =
                "write a path as `workflows.browse.load.max_vus`; list items are numbered from 0";
            return Err(Draft::error(span, "the path contains an empty name").note(note));
        }
        // Header names ignore case, so the override must find the file's spelling.
        let headers = if parent_name == "headers" { Fields::of(node) } else { Fields::EMPTY };
        let header = headers.names().find(|name| name.eq_ignore_ascii_case(segment));
        let name = header.unwrap_or(segment).to_owned();

        node = child_node(node, &name, span)?;
        parent_name = segment;
        start += segment.len() + ".".len();
    }
    Ok(node)
}

/// Returns the child that one segment of a path names. A mapping gains a missing key, but a list
/// does not grow.
fn child_node<'n>(parent: &'n mut Node, segment: &str, span: Span) -> Result<&'n mut Node, Draft> {
    if parent.is_null() {
        parent.kind = Kind::Map(Vec::new());
    }

    match &mut parent.kind {
        Kind::Map(entries) => {
            let found = entries.iter().position(|(key, _)| key.as_text() == Some(segment));
            let position = found.unwrap_or(entries.len());
            if found.is_none() {
                // The caller either descends into this mapping, or replaces it with the new value.
                let empty = Node { span, kind: Kind::Map(Vec::new()) };
                entries.push((Node::text(segment, span), empty));
            }
            let (_, value) = &mut entries[position];
            Ok(value)
        }

        Kind::List(items) => {
            let count = items.len();
            segment.parse::<usize>().ok().and_then(|index| items.get_mut(index)).ok_or_else(|| {
                let segment = shorten(segment);
                let message = format!("`{segment}` is not an index of a list with {count} items");
                Draft::error(span, message).note("list items are numbered from 0")
            })
        }

        Kind::Scalar(scalar) => {
            let text = shorten(&scalar.text);
            let message =
                format!("the path leads into `{text}`, which is neither a mapping nor a list");
            Err(Draft::error(span, message))
        }
    }
}

/// Points from `workflows.NAME=null` and the like to the flag that leaves workflows out.
fn refuse_removed_workflow(root: &Node, path: &str, value: &Node) -> Result<(), Draft> {
    let Some(removed) = path.strip_prefix("workflows.") else { return Ok(()) };
    let is_removal = value.is_null() || matches!(value.as_text(), Some("" | "false"));
    if removed.contains('.') || !is_removal {
        return Ok(());
    }

    let workflows = Fields::of(root).below("workflows").iter();
    let others: Vec<&str> =
        workflows.map(|(name, ..)| name).filter(|name| *name != removed).collect();
    let names = if others.is_empty() { "NAME".to_owned() } else { others.join(",") };
    Err(Draft::error(value.span, "--set cannot remove a workflow")
        .note(format!("name the workflows to run instead: --workflow {names}")))
}

fn to_u32(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}
