//! Regular expressions, paths and selectors: checked once, compiled once per thread, under limits,
//! since they come from test files and from other nodes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use hyperscale_plan::limits::{JSON_PATHS_MAX, REGEXES_MAX};
use hyperscale_plan::units::shorten;
use regex::{Regex, RegexBuilder};

use crate::json::JsonPath;
use crate::markup::{Css, XPath};
use crate::pattern_length::check_length;

/// Largest compiled regular expression.
const REGEX_BYTES_MAX: usize = 512 << 10;

/// The language of a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PatternKind {
    /// A JSONPath.
    Json,
    /// A regular expression.
    Regex,
    /// A CSS selector.
    Css,
    /// An XPath.
    XPath,
}

impl PatternKind {
    /// Its name, and how many a test can have.
    pub(crate) const fn name_and_max(self) -> (&'static str, usize) {
        match self {
            Self::Json => ("JSONPath", JSON_PATHS_MAX),
            Self::Regex => ("regular expression", REGEXES_MAX),
            Self::Css => ("CSS selector", JSON_PATHS_MAX),
            Self::XPath => ("XPath", JSON_PATHS_MAX),
        }
    }

    /// Whether a pattern will compile.
    ///
    /// # Errors
    ///
    /// A description of the syntax error or the exceeded limit.
    pub fn check(self, pattern: &str) -> Result<(), String> {
        let checked = match self {
            Self::Regex => {
                let invalid = |error| format!("invalid regular expression: {error}");
                return compile_regex(pattern).map(drop).map_err(invalid);
            }
            Self::Json => JsonPath::new(pattern).map(drop),
            Self::Css => Css::new(pattern).map(drop),
            Self::XPath => XPath::new(pattern).map(drop),
        };
        let (name, _) = self.name_and_max();
        checked.map_err(|error| format!("invalid {name} `{}`: {error}", shorten(pattern)))
    }
}

pub(crate) fn compile_regex(pattern: &str) -> Result<Regex, String> {
    check_length(pattern)?;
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

thread_local! {
    static REGEXES: RefCell<BTreeMap<String, Rc<Regex>>> = RefCell::default();
    static PATHS: RefCell<BTreeMap<String, Rc<JsonPath>>> = RefCell::default();
    static SELECTORS: RefCell<BTreeMap<String, Rc<Css>>> = RefCell::default();
    static XPATHS: RefCell<BTreeMap<String, Rc<XPath>>> = RefCell::default();
}

/// Caches compiled patterns. `max` is the limit per test, so a test never evicts its own.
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

pub(crate) fn kept_path(path: &str) -> Result<Rc<JsonPath>, String> {
    PATHS.with(|map| kept(map, path, JSON_PATHS_MAX, JsonPath::new))
}

pub(crate) fn kept_css(selector: &str) -> Result<Rc<Css>, String> {
    SELECTORS.with(|map| kept(map, selector, JSON_PATHS_MAX, Css::new))
}

pub(crate) fn kept_xpath(path: &str) -> Result<Rc<XPath>, String> {
    XPATHS.with(|map| kept(map, path, JSON_PATHS_MAX, XPath::new))
}
