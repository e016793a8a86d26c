//! Drops what included files define and the test does not use, so that a test needs neither the
//! secrets nor the data of blocks that it never runs.

use std::collections::{BTreeMap, BTreeSet};

use super::Fields;
use super::include::Includes;
use crate::yaml::{Kind, Node};

const DEFINITIONS: [&str; 6] = ["blocks", "data", "secrets", "env", "vars", "metrics"];

/// A definition counts as used if its name is a word in the test, or in a used definition.
pub(super) fn drop_unused(root: &mut Node, includes: &Includes) {
    let mut spare: BTreeMap<&str, Vec<&Node>> = BTreeMap::new();
    let mut unread = Vec::new();
    for (section, _, node) in Fields::of(root).iter() {
        if !DEFINITIONS.contains(&section) {
            unread.push(node);
            continue;
        }
        for (name, key, value) in Fields::of(node).iter() {
            match includes.contains_key(&key.span.source) {
                true => spare.entry(name).or_default().push(value),
                false => unread.push(value),
            }
        }
    }
    while !spare.is_empty()
        && let Some(node) = unread.pop()
    {
        match &node.kind {
            Kind::List(items) => unread.extend(items),
            Kind::Map(entries) => unread.extend(entries.iter().flat_map(|(a, b)| [a, b])),
            Kind::Scalar(scalar) => {
                let words = scalar.text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
                let words = words.chain([&*scalar.text]);
                unread.extend(words.filter_map(|word| spare.remove(word)).flatten());
            }
        }
    }
    let spare: BTreeSet<String> = spare.into_keys().map(str::to_owned).collect();
    let is_spare = |key: &Node| {
        includes.contains_key(&key.span.source)
            && key.as_text().is_some_and(|it| spare.contains(it))
    };
    let Kind::Map(sections) = &mut root.kind else { return };
    for (section, node) in sections {
        let Kind::Map(entries) = &mut node.kind else { continue };
        match section.as_text().unwrap_or_default() {
            // Their names stay, as suggestions for a misspelled one.
            "blocks" => (entries.iter_mut().filter(|(key, _)| is_spare(key)))
                .for_each(|(_, steps)| steps.kind = Kind::List(Vec::new())),
            name if DEFINITIONS.contains(&name) => entries.retain(|(key, _)| !is_spare(key)),
            _ => {}
        }
    }
}
