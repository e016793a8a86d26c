//! Lays one file's keys over those of another, for `include` and `environments`.

use std::collections::BTreeMap;

use crate::yaml::{Kind, Node};

/// Called with the path of a value that is replaced, the old value, and the new one.
pub(super) type Replaced<'a> = &'a mut dyn FnMut(&[String], &Node, &mut Node);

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

/// The name under which a key meets its namesake.
fn identity(path: &[String], key: &Node) -> String {
    let name = key.as_text().unwrap_or_default();
    match path {
        [.., last] if last == "headers" => name.to_ascii_lowercase(),
        _ => name.to_owned(),
    }
}

/// Adds the entries of the mapping `over` to the mapping `base`.
pub(super) fn merge(base: &mut Node, over: Node, path: &mut Vec<String>, replaced: Replaced<'_>) {
    let (Kind::Map(entries), Kind::Map(others)) = (&mut base.kind, over.kind) else { return };
    let places: BTreeMap<String, usize> =
        entries.iter().enumerate().map(|(at, (key, _))| (identity(path, key), at)).collect();
    for (key, mut value) in others {
        let name = identity(path, &key);
        let Some(old) = places.get(&name).and_then(|at| entries.get_mut(*at)) else {
            entries.push((key, value));
            continue;
        };
        path.push(name);
        let are_maps = matches!((&old.1.kind, &value.kind), (Kind::Map(_), Kind::Map(_)));
        if are_maps && is_merged(&path.iter().map(String::as_str).collect::<Vec<_>>()) {
            merge(&mut old.1, value, path, replaced);
        } else {
            replaced(path, &old.1, &mut value);
            *old = (key, value);
        }
        path.pop();
    }
}

/// The value at a path that [`merge`] reported.
pub(super) fn find<'n>(root: &'n Node, path: &[String]) -> Option<&'n Node> {
    (0..path.len()).try_fold(root, |node, depth| {
        let Kind::Map(entries) = &node.kind else { return None };
        let is_it = |key: &Node| identity(&path[..depth], key) == path[depth];
        entries.iter().find(|(key, _)| is_it(key)).map(|(_, value)| value)
    })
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
        (Kind::Scalar(a), Kind::Scalar(b)) => a.meaning() == b.meaning(),
        (Kind::List(a), Kind::List(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| are_equal(a, b))
        }
        (Kind::Map(a), Kind::Map(b)) => {
            let is_same = |(a, b): (&(Node, Node), &(Node, Node))| {
                are_equal(&a.0, &b.0) && are_equal(&a.1, &b.1)
            };
            a.len() == b.len() && a.iter().zip(b).all(is_same)
        }
        _ => false,
    }
}
