//! Merges one YAML tree into another, for `include` and `environments`.

use std::collections::BTreeMap;

use crate::yaml::{Kind, Node};

/// Called with the path of a value that is replaced, the old value, and the new one.
pub(super) type OnReplace<'a> = &'a mut dyn FnMut(&[String], &Node, &mut Node);

/// Whether the mapping at a path is merged key by key. Others, such as a `load`, a data source, or
/// `auth`, only make sense as a whole.
fn is_merged(path: &[&str]) -> bool {
    match path {
        [] | [_] | ["workflows", _] | ["workflows", _, "tags"] => true,
        ["defaults", "headers" | "http" | "net" | "tls"] => true,
        ["defaults", "net", "dns" | "resolve"] => true,
        ["environments", _, rest @ ..] => is_merged(rest),
        _ => false,
    }
}

/// Normalizes a key for comparison. Header names ignore case.
fn normalized_key(path: &[String], key: &Node) -> String {
    let name = key.as_text().unwrap_or_default();
    match path {
        [.., last] if last == "headers" => name.to_ascii_lowercase(),
        _ => name.to_owned(),
    }
}

/// Adds the entries of the mapping `overlay` to the mapping `base`, which is at `path` in its tree.
/// If both have a key, the value of `overlay` wins. `on_replace` may still change that value.
/// `include` uses it to join lists of thresholds, and to find conflicts between files.
pub(super) fn merge(
    base: &mut Node,
    overlay: Node,
    path: &mut Vec<String>,
    on_replace: OnReplace<'_>,
) {
    let Kind::Map(entries) = &mut base.kind else { return };
    let Kind::Map(new_entries) = overlay.kind else { return };
    // Only the original keys of `base` are indexed. The parser rejects a key that is repeated with
    // the same spelling in `overlay`.
    let positions: BTreeMap<String, usize> =
        entries.iter().map(|(key, _)| normalized_key(path, key)).zip(0..).collect();

    for (key, mut value) in new_entries {
        let name = normalized_key(path, &key);
        let Some(&position) = positions.get(&name) else {
            entries.push((key, value));
            continue;
        };
        let (old_key, old_value) = &mut entries[position];

        path.push(name);
        let are_mappings = matches!((&old_value.kind, &value.kind), (Kind::Map(_), Kind::Map(_)));
        if are_mappings && is_merged(&path.iter().map(String::as_str).collect::<Vec<_>>()) {
            merge(old_value, value, path, on_replace);
        } else {
            on_replace(path, old_value, &mut value);
            // The key is replaced too, because its span tells which file defines the entry.
            *old_key = key;
            *old_value = value;
        }
        path.pop();
    }
}

/// Returns the value at a path that [`merge`] reported.
pub(super) fn value_at<'n>(root: &'n Node, path: &[String]) -> Option<&'n Node> {
    let mut node = root;
    for (depth, name) in path.iter().enumerate() {
        let Kind::Map(entries) = &node.kind else { return None };
        let (_, value) =
            entries.iter().find(|(key, _)| normalized_key(&path[..depth], key) == *name)?;
        node = value;
    }
    Some(node)
}

/// Removes an entry from a mapping.
pub(super) fn remove_entry(node: &mut Node, name: &str) -> Option<(Node, Node)> {
    let Kind::Map(entries) = &mut node.kind else { return None };
    let at = entries.iter().position(|(key, _)| key.as_text() == Some(name))?;
    Some(entries.remove(at))
}

/// A mapping with one entry, at the position of its key.
pub(super) fn mapping_of(key: Node, value: Node) -> Node {
    Node { span: key.span, kind: Kind::Map(vec![(key, value)]) }
}

/// Whether two values are written alike.
pub(super) fn are_equal(a: &Node, b: &Node) -> bool {
    match (&a.kind, &b.kind) {
        (Kind::Scalar(a), Kind::Scalar(b)) => a.typed_value() == b.typed_value(),
        (Kind::List(a), Kind::List(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| are_equal(a, b))
        }
        (Kind::Map(a), Kind::Map(b)) => {
            a.len() == b.len()
                && a.iter().zip(b).all(|((a_key, a_value), (b_key, b_value))| {
                    are_equal(a_key, b_key) && are_equal(a_value, b_value)
                })
        }
        _ => false,
    }
}
