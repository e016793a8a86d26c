//! Follows a path through the text of a JSON value.
//!
//! A path cannot be parsed in advance, because the value decides what a step means: `#` and `0`
//! are keys in an object, but the length and the first item of an array.
//!
//! Besides keys and indexes, a step can be a *query* (`#(price>10)`), a *modifier* (`@reverse`), a
//! *literal* (`!"text"`), or a *multipath*, which builds an array or an object (`{id,name}`). After
//! a step that selects several items, `.` continues in each item, and `|` in the array of results.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::key::KeyStep;
use super::modifier::Modifier;
use super::query::Query;
use super::syntax::{
    SEPARATORS, array_of, children, comma_separated, is_json, quoted, split_enclosed,
    split_unnested, string_of,
};

/// Returns what a path finds, as JSON. An empty `json` stands for a missing value, from which a
/// modifier or a multipath can still build something.
pub(super) fn evaluate<'a>(json: &'a str, path: &str) -> Option<Cow<'a, str>> {
    let json = json.trim_ascii();

    if let Some(modifier) = Modifier::parse(path) {
        return continue_in(modifier.apply(json, evaluate), modifier.rest);
    }
    if let Some((literal, rest)) = split_literal(path) {
        return continue_in(literal.to_owned(), rest);
    }
    if path.starts_with(['[', '{'])
        && let Some((multipath, rest)) = split_enclosed(path)
    {
        return continue_in(build_multipath(json, multipath), rest);
    }
    if path.starts_with("..") {
        // This prefix reads JSON Lines as an array, and a valid body has only one such line.
        return continue_in(array_of([json]), &path[1..]);
    }

    let mut walk = Walk { pipe: None };
    let found = walk.descend(json, path);
    let Some(pipe) = walk.pipe else { return found };
    let piped = evaluate(found.as_deref().unwrap_or_default(), pipe)?.into_owned();
    Some(Cow::Owned(piped))
}

/// Follows the rest of a path, which starts with its separator, in a value that a step has built.
fn continue_in<'a>(built: String, rest: &str) -> Option<Cow<'a, str>> {
    if rest.is_empty() {
        return if built.is_empty() { None } else { Some(Cow::Owned(built)) };
    }
    let found = evaluate(&built, rest.strip_prefix(SEPARATORS)?)?.into_owned();
    Some(Cow::Owned(found))
}

/// A search that follows a path up to its first pipe.
struct Walk<'p> {
    /// The path after the pipe, once the search has reached it. It applies to the whole result.
    pipe: Option<&'p str>,
}

impl<'p> Walk<'p> {
    /// Takes the first step of a path into an object or an array, and follows the rest from there.
    fn descend<'a>(&mut self, json: &'a str, path: &'p str) -> Option<Cow<'a, str>> {
        let is_array = json.starts_with('[');
        if !is_array && !json.starts_with('{') {
            return None;
        }
        if is_array && path.starts_with('#') {
            return match Query::parse(path) {
                Some(query) => self.select_items(json, &query),
                None => self.count_or_map(json, &path[1..]).map(Cow::Owned),
            };
        }

        // The search goes deeper only for an ordinary step after a dot. Any other rest of the path
        // is left to `evaluate`, which applies it even if this step finds nothing.
        let step = KeyStep::parse(path);
        let deeper = step.rest.strip_prefix('.').filter(|next| !builds_value(next));
        if deeper.is_none() {
            self.pipe = step.rest.strip_prefix(SEPARATORS);
        }

        // `children` yields the items or members as JSON text, and `string_of` unquotes a key.
        if is_array {
            return self.enter(children(json).nth(step.index()?)?.value, deeper);
        }
        // Of several matching keys, the first in which the rest of the path is found counts.
        children(json)
            .filter(|member| string_of(member.key).is_some_and(|key| step.matches_key(&key)))
            .find_map(|member| self.enter(member.value, deeper))
    }

    fn enter<'a>(&mut self, child: &'a str, deeper: Option<&'p str>) -> Option<Cow<'a, str>> {
        match deeper {
            Some(path) => self.descend(child, path),
            None => Some(Cow::Borrowed(child)),
        }
    }

    /// Evaluates `#`, which counts the items, or `#.PATH`, which follows a path in each of them.
    fn count_or_map(&mut self, array: &str, rest: &'p str) -> Option<String> {
        let item_path = self.take_pipe(rest);
        if item_path.is_empty() {
            return Some(children(array).count().to_string());
        }

        let item_path = item_path.strip_prefix('.')?;
        Some(array_of(children(array).filter_map(|item| evaluate(item.value, item_path))))
    }

    fn select_items<'a>(&mut self, array: &'a str, query: &Query<'p>) -> Option<Cow<'a, str>> {
        // As in k6, a pipe that does not follow the query directly applies only after a match.
        self.pipe = query.rest.strip_prefix('|');

        let mut selected: Vec<Cow<'a, str>> = Vec::new();
        for item in children(array).filter(|item| meets_query(item.value, query)) {
            let found = match self.take_pipe(query.rest).strip_prefix('.') {
                Some(item_path) => evaluate(item.value, item_path),
                None => Some(Cow::Borrowed(item.value)),
            };
            if !query.selects_all {
                return found;
            }
            selected.extend(found);
        }
        query.selects_all.then(|| Cow::Owned(array_of(selected)))
    }

    /// Keeps what follows the first pipe of a path for later, and returns what precedes it.
    fn take_pipe(&mut self, path: &'p str) -> &'p str {
        let Some((before, after)) = split_unnested(path, b'|') else { return path };
        self.pipe = Some(after);
        before
    }
}

/// Whether a path starts with a modifier or a multipath. A dot before them acts as a pipe.
fn builds_value(path: &str) -> bool {
    path.starts_with(['[', '{']) || Modifier::parse(path).is_some()
}

fn meets_query(item: &str, query: &Query<'_>) -> bool {
    if item.starts_with(['{', '[']) {
        query.accepts(evaluate(item, query.subject).as_deref())
    } else {
        query.subject.is_empty() && query.accepts(Some(item))
    }
}

/// Splits a path that starts with a constant, such as `!"text"`, into its JSON and the rest.
fn split_literal(path: &str) -> Option<(&str, &str)> {
    let text = path.strip_prefix('!')?;
    let (literal, rest) = split_enclosed(text).unwrap_or((text, ""));
    is_json(literal).then_some((literal, rest))
}

/// Builds the array of `[a,b]` or the object of `{a,"name":b}`, without the missing values.
fn build_multipath(json: &str, multipath: &str) -> String {
    let selectors = comma_separated(&multipath[1..multipath.len() - 1]).map(Selector::parse);
    if multipath.starts_with('[') {
        return array_of(selectors.filter_map(|selector| evaluate(json, selector.path)));
    }

    let mut keys = BTreeSet::new();
    let mut members = Vec::new();
    for selector in selectors {
        let Some(value) = evaluate(json, selector.path) else { continue };
        let key = selector.quoted_key();
        // Of two equal keys, k6 keeps the first, whereas JavaScript would keep the last.
        if keys.insert(key.clone()) {
            members.push(format!("{key}:{value}"));
        }
    }
    format!("{{{}}}", members.join(","))
}

/// One part of a multipath: `PATH` or `NAME:PATH`.
struct Selector<'p> {
    name: &'p str,
    path: &'p str,
}

impl<'p> Selector<'p> {
    fn parse(text: &'p str) -> Self {
        match split_unnested(text, b':') {
            // After a modifier, a colon starts its argument.
            Some((name, path)) if !name.contains(".@") && !name.contains("|@") => {
                Self { name, path }
            }
            Some(_) | None => Self { name: "", path: text },
        }
    }

    /// The key in the result. It defaults to the last step as it is written, with its escapes.
    fn quoted_key(&self) -> String {
        if !self.name.is_empty() {
            return quoted(string_of(self.name).as_deref().unwrap_or(self.name));
        }

        let mut last_step = self.path;
        while let Some(next) = KeyStep::parse(last_step).rest.strip_prefix(SEPARATORS) {
            last_step = next;
        }
        let has_syntax = last_step.contains(['[', ']', '{', '}', '(', ')', '#', '|', '!']);
        quoted(if has_syntax { "_" } else { last_step })
    }
}
