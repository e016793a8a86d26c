//! The steps of a path that transform a value, such as `@reverse`.

use std::borrow::Cow;

use hyperscale_document::json::JsonIndex;

use super::syntax::{
    array_of, children, find_unnested, is_json, quoted, split_enclosed, string_of,
};

/// Any other step that starts with `@` is a key, such as `@type`.
const NAMES: [&str; 13] = [
    "@dig", "@flatten", "@fromstr", "@group", "@join", "@keys", "@pretty", "@reverse", "@this",
    "@tostr", "@ugly", "@valid", "@values",
];

/// A function that follows a path in a JSON value.
type Evaluate = for<'a> fn(&'a str, &str) -> Option<Cow<'a, str>>;

/// A step of the form `@NAME` or `@NAME:ARGUMENT`.
pub(super) struct Modifier<'p> {
    name: &'p str,
    argument: &'p str,
    /// The rest of the path, starting with its separator.
    pub(super) rest: &'p str,
}

impl<'p> Modifier<'p> {
    /// Reads the first step of a path, if it is a modifier.
    pub(super) fn parse(path: &'p str) -> Option<Self> {
        let (name, rest) = path.split_at(path.find(['.', '|', ':']).unwrap_or(path.len()));
        if !NAMES.contains(&name) {
            return None;
        }
        let Some(tail) = rest.strip_prefix(':') else {
            return Some(Self { name, argument: "", rest });
        };

        // An argument that is not JSON can contain dots.
        let pipe_start = find_unnested(tail, |byte| byte == b'|').unwrap_or(tail.len());
        let (argument, rest) = split_enclosed(tail).unwrap_or(tail.split_at(pipe_start));
        Some(Self { name, argument, rest })
    }

    /// Transforms a JSON value. An empty text stands for a missing value, also in the result.
    /// `evaluate(json, path)` looks up a path. `@flatten` uses it to read its own argument, such as
    /// `{"deep":true}`.
    pub(super) fn apply(&self, json: &str, evaluate: Evaluate) -> String {
        // The modifiers are those of GJSON, the path syntax of k6's `response.json(path)`. All
        // values are JSON text, so the key of a child still has its quotes.
        let is_scalar = !json.is_empty() && !json.starts_with(['{', '[']);
        match self.name {
            // `@valid` checks nothing here. `json_path::find` has already rejected an invalid body.
            "@this" | "@valid" => json.to_owned(),

            // A scalar counts as a list of one item, and an item without a key gives `null`.
            "@keys" if is_scalar => array_of(["null"]),
            "@keys" if json.starts_with('[') => array_of(children(json).map(|_| "null")),
            "@keys" => array_of(children(json).map(|child| child.key)),
            "@values" if is_scalar => array_of([json]),
            "@values" => array_of(children(json).map(|child| child.value)),

            // These wrap JSON in a string, and unwrap it again.
            "@tostr" => quoted(json),
            "@fromstr" if json == "null" => String::new(),
            "@fromstr" => string_of(json).map_or_else(|| json.to_owned(), Cow::into_owned),

            "@group" if json.starts_with('{') => rows_of_columns(json),
            "@group" => String::new(),

            // These read the text again for each level of nesting. Building an index fails for a
            // text that is nested too deeply, which bounds their cost.
            "@dig" | "@flatten" if JsonIndex::of(json).is_err() => String::new(),
            "@flatten" if json.starts_with('[') => {
                let is_deep = evaluate(self.argument, "deep").as_deref() == Some("true");
                array_of(flattened(json, if is_deep { usize::MAX } else { 1 }))
            }
            // This collects what the path in the argument finds at any depth.
            "@dig" => {
                array_of(descendants(json).filter_map(|value| evaluate(value, self.argument)))
            }

            // The `gjson` crate handles the rest. It expects JSON, but an earlier `@fromstr` can
            // have produced any text.
            _ if !is_json(json) => String::new(),
            name if self.argument.is_empty() => gjson::get(json, name).json().to_owned(),
            name => gjson::get(json, &format!("{name}:{}", self.argument)).json().to_owned(),
        }
    }
}

/// Returns the items of an array, with up to `levels` of inner arrays replaced by their items.
fn flattened(array: &str, levels: usize) -> Vec<&str> {
    let mut items = Vec::new();
    for item in children(array) {
        if levels > 0 && item.value.starts_with('[') {
            items.extend(flattened(item.value, levels - 1));
        } else {
            items.push(item.value);
        }
    }
    items
}

/// Turns `{"a":[1,2],"b":[3]}` into `[{"a":1,"b":3},{"a":2}]`.
fn rows_of_columns(object: &str) -> String {
    let mut rows: Vec<Vec<String>> = Vec::new();
    for column in children(object).filter(|column| column.value.starts_with('[')) {
        for (index, cell) in children(column.value).enumerate() {
            let member = format!("{}:{}", column.key, cell.value);
            match rows.get_mut(index) {
                Some(row) => row.push(member),
                None => rows.push(vec![member]),
            }
        }
    }
    array_of(rows.iter().map(|members| format!("{{{}}}", members.join(","))))
}

/// Iterates over a value and all values within it, in the order of the text.
fn descendants(json: &str) -> impl Iterator<Item = &str> {
    let mut pending = vec![json];
    std::iter::from_fn(move || {
        let value = pending.pop()?;
        let first_child = pending.len();
        pending.extend(children(value).map(|child| child.value));
        pending[first_child..].reverse();
        Some(value)
    })
}
