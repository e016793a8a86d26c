//! Regular expressions and JSONPaths: checked once, compiled once per thread, under limits, since
//! they come from test files and from other nodes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use hyperscale_plan::limits::{JSON_PATHS_MAX, REGEXES_MAX};
use regex::{Regex, RegexBuilder};
use serde_json_path::JsonPath;

use super::{EvalError, Value};

/// Longest pattern.
const PATTERN_BYTES_MAX: usize = 4 << 10;
/// Largest compiled regular expression.
const REGEX_BYTES_MAX: usize = 512 << 10;
/// Deepest nesting in a path: the library's parser tries alternatives at each level.
const PATH_NESTING_MAX: usize = 6;

/// Most `..` in a path: each looks at all of what the one before found.
const DESCENTS_MAX: usize = 2;
/// Values that a path with two `..` may have to visit: some tenths of a second, in which the core does
/// nothing else.
const VISITS_MAX: usize = 4_000_000;
/// How many times the same place can be found by several selectors in brackets: they multiply.
const SELECTORS_MAX: usize = 64;

/// A path and whether it can match one place only.
pub(crate) struct Path {
    path: JsonPath,
    is_singular: bool,
    /// With two `..`: how many times its selectors repeat the work.
    repeats: Option<usize>,
}

pub(crate) fn compile_regex(pattern: &str) -> Result<Regex, String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("it has more than {PATTERN_BYTES_MAX} bytes"));
    }
    RegexBuilder::new(pattern)
        .size_limit(REGEX_BYTES_MAX)
        .dfa_size_limit(1 << 20)
        .nest_limit(50)
        .build()
        .map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => "it needs too much memory".to_owned(),
            other => {
                let text = other.to_string();
                text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
            }
        })
}

/// A regular expression that will compile, else why not.
///
/// # Errors
///
/// What is wrong with the pattern, in words.
pub fn check_regex(pattern: &str) -> Result<(), String> {
    compile_regex(pattern).map(drop)
}

pub(crate) fn compile_path(path: &str) -> Result<Path, String> {
    if path.len() > PATTERN_BYTES_MAX {
        return Err(format!("it has more than {PATTERN_BYTES_MAX} bytes"));
    }
    let mut quote = None;
    let mut bare = String::new();
    // Selectors of each bracket that is open; none for parentheses.
    let mut open: Vec<usize> = Vec::new();
    let (mut selectors, mut negations) = (1usize, 0);
    for c in path.chars() {
        match (quote, c) {
            (Some(end), c) if c == end => quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => quote = Some(c),
            (None, c) => {
                bare.push(c);
                match (c, open.last_mut()) {
                    ('[', _) => open.push(1),
                    ('(', _) => open.push(0),
                    ('!', _) => negations += 1,
                    (',', Some(count)) if *count > 0 => *count += 1,
                    (']' | ')', Some(count)) => {
                        selectors = selectors.saturating_mul((*count).max(1));
                        open.pop();
                        negations = 0;
                    }
                    _ => {}
                }
            }
        }
        if open.len() + negations > PATH_NESTING_MAX {
            return Err("it is nested too deeply".to_owned());
        }
    }
    let descents = bare.matches("..").count();
    if descents > DESCENTS_MAX {
        return Err(format!("it can contain `..` at most {DESCENTS_MAX} times"));
    }
    if selectors > SELECTORS_MAX {
        return Err(format!("its selectors can multiply the matches by at most {SELECTORS_MAX}"));
    }
    // Within a filter such a path would be followed again for each value that is looked at.
    let is_costly = |path: &str| {
        let end = path.find([' ', ')', '&', '|', '=', '<', '>']).unwrap_or(path.len());
        path[..end].contains(['*', ':', '?']) || path[..end].contains("..")
    };
    if bare.split('$').skip(2).any(is_costly) {
        return Err("in a filter, a path from `$` must match at most one value".to_owned());
    }
    let is_singular = !bare.contains(['*', '?', ':', ',']) && !bare.contains("..");
    match JsonPath::parse(path) {
        Ok(path) => Ok(Path { path, is_singular, repeats: (descents > 1).then_some(selectors) }),
        Err(_) if !path.starts_with('$') => Err("a JSONPath starts with `$`".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// A path that will compile, else why not.
///
/// # Errors
///
/// What is wrong with the pattern, in words.
pub fn check_json_path(path: &str) -> Result<(), String> {
    compile_path(path).map(drop)
}

impl Path {
    /// What the path finds: the value or null, or a list if it can match several.
    pub(crate) fn find(&self, json: &serde_json::Value) -> Result<Value, EvalError> {
        let found = self.all(json)?;
        if self.is_singular {
            Ok(found.first().copied().map_or(Value::Null, Value::from_json))
        } else {
            let is_too_much = || EvalError("the JSONPath finds too many values".to_owned());
            Value::list_from_json(&found).ok_or_else(is_too_much)
        }
    }

    /// All places that match.
    pub(crate) fn all<'j>(
        &self,
        json: &'j serde_json::Value,
    ) -> Result<Vec<&'j serde_json::Value>, EvalError> {
        if self.repeats.is_some_and(|repeats| visits(json, 1).saturating_mul(repeats) > VISITS_MAX)
        {
            let message = "the JSON is too large or too deep for a JSONPath with two `..`";
            return Err(EvalError(message.to_owned()));
        }
        Ok(self.path.query(json).all())
    }
}

/// Two `..` visit each value at most once for each value around it.
fn visits(json: &serde_json::Value, depth: usize) -> usize {
    let below = |value| visits(value, depth + 1);
    depth
        + match json {
            serde_json::Value::Array(items) => items.iter().map(below).sum(),
            serde_json::Value::Object(fields) => fields.values().map(below).sum(),
            _ => 0,
        }
}

/// The rows that a path selects: the elements of a list, or all matches.
///
/// # Errors
///
/// What is wrong with the pattern, in words.
pub fn select(path: &str, json: &serde_json::Value) -> Result<Vec<serde_json::Value>, String> {
    let path = compile_path(path)?;
    Ok(match path.all(json).map_err(|EvalError(why)| why)?.as_slice() {
        [serde_json::Value::Array(items)] if path.is_singular => items.clone(),
        matches => matches.iter().map(|&value| value.clone()).collect(),
    })
}

thread_local! {
    static REGEXES: RefCell<BTreeMap<String, Rc<Regex>>> = RefCell::default();
    static PATHS: RefCell<BTreeMap<String, Rc<Path>>> = RefCell::default();
}

/// Keeps what was compiled, as much as a test can have: its patterns never push each other out.
fn kept<T>(
    map: &RefCell<BTreeMap<String, Rc<T>>>,
    pattern: &str,
    max: usize,
    compile: impl Fn(&str) -> Result<T, String>,
) -> Result<Rc<T>, String> {
    if let Some(known) = map.borrow().get(pattern) {
        return Ok(Rc::clone(known));
    }
    let compiled = Rc::new(compile(pattern)?);
    let mut map = map.borrow_mut();
    if map.len() >= max {
        map.clear();
    }
    map.insert(pattern.to_owned(), Rc::clone(&compiled));
    Ok(compiled)
}

pub(crate) fn kept_regex(pattern: &str) -> Result<Rc<Regex>, String> {
    REGEXES.with(|map| kept(map, pattern, REGEXES_MAX, compile_regex))
}

pub(crate) fn kept_path(path: &str) -> Result<Rc<Path>, String> {
    PATHS.with(|map| kept(map, path, JSON_PATHS_MAX, compile_path))
}
