//! Drops what included files define and the test does not use, so that a test needs neither the
//! secrets nor the data of blocks that it never runs.

use std::collections::{BTreeMap, BTreeSet};

use super::fields::Fields;
use super::include::Includes;
use super::interface::CompileOptions;
use super::template_file::template_expressions;
use crate::yaml::{Kind, Node};

/// The top-level sections whose entries only matter if something refers to them by name.
const DEFINITIONS: [&str; 6] = ["blocks", "data", "secrets", "env", "vars", "metrics"];

pub(super) fn drop_unused(root: &mut Node, includes: &Includes, options: &CompileOptions<'_>) {
    let Some(unused) = unused_names(root, includes, options) else { return };
    let is_unused = |key: &Node| {
        includes.contains_key(&key.span.source)
            && key.as_text().is_some_and(|name| unused.contains(name))
    };

    let Kind::Map(sections) = &mut root.kind else { return };
    for (section, node) in sections {
        let Kind::Map(entries) = &mut node.kind else { continue };
        let section = section.as_text().unwrap_or_default();
        if section == "blocks" {
            // Blocks are only emptied, so that their names can be suggested for a misspelled one.
            for (_, steps) in entries.iter_mut().filter(|(key, _)| is_unused(key)) {
                steps.kind = Kind::List(Vec::new());
            }
        } else if DEFINITIONS.contains(&section) {
            entries.retain(|(key, _)| !is_unused(key));
        }
    }
}

/// Returns the names of the included definitions that the test does not use.
///
/// A definition counts as used if its name is a word in the test, in a used definition, or in a
/// placeholder of one of their template files. Returns `None` if the path of such a file is not
/// known yet, because the file might use any definition.
fn unused_names(
    root: &Node,
    includes: &Includes,
    options: &CompileOptions<'_>,
) -> Option<BTreeSet<String>> {
    // At first, all included definitions are unused, and everything else is to be searched.
    let mut unused: BTreeMap<&str, Vec<&Node>> = BTreeMap::new();
    let mut to_search = Vec::new();
    for (section, _, node) in Fields::of(root).iter() {
        if !DEFINITIONS.contains(&section) {
            to_search.push(node);
            continue;
        }
        for (name, key, value) in Fields::of(node).iter() {
            // `root` is the merged tree of all files, and `span.source` identifies a key's file.
            // `includes` has only the included files, so the test keeps all of its own definitions.
            if includes.contains_key(&key.span.source) {
                unused.entry(name).or_default().push(value);
            } else {
                to_search.push(value);
            }
        }
    }

    while !unused.is_empty()
        && let Some(node) = to_search.pop()
    {
        let in_templates = template_expressions(node, includes, options)?;
        let mut texts = vec![in_templates.as_str()];
        collect_texts(node, &mut texts);

        for text in texts {
            // The whole text counts too, because the name of a block may have several words.
            let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            for name in words.chain([text]) {
                to_search.extend(unused.remove(name).unwrap_or_default());
            }
        }
    }
    Some(unused.into_keys().map(str::to_owned).collect())
}

/// Collects all keys and values below a node.
pub(super) fn collect_texts<'n>(node: &'n Node, texts: &mut Vec<&'n str>) {
    match &node.kind {
        Kind::Scalar(scalar) => texts.push(&scalar.text),
        Kind::List(items) => items.iter().for_each(|item| collect_texts(item, texts)),
        Kind::Map(entries) => {
            for (key, value) in entries {
                collect_texts(key, texts);
                collect_texts(value, texts);
            }
        }
    }
}
