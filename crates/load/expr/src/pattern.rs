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
use crate::pattern_error::PatternError;
use crate::pattern_length::check_length;

/// Largest compiled regular expression.
const REGEX_BYTES_MAX: usize = 512 << 10;
/// Largest cache of DFA states that a regular expression builds while it searches.
const REGEX_CACHE_BYTES_MAX: usize = 1 << 20;
const REGEX_NESTING_MAX: u32 = 50;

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
    /// The name of the language in messages.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Json => "JSONPath",
            Self::Regex => "regular expression",
            Self::Css => "CSS selector",
            Self::XPath => "XPath",
        }
    }

    /// The number of distinct patterns of this kind that a test can have.
    pub(crate) const fn max_per_test(self) -> usize {
        match self {
            Self::Regex => REGEXES_MAX,
            Self::Json | Self::Css | Self::XPath => JSON_PATHS_MAX,
        }
    }

    /// Whether a pattern will compile.
    ///
    /// # Errors
    ///
    /// A description of the syntax error or the exceeded limit.
    pub fn check(self, pattern: &str) -> Result<(), InvalidPattern> {
        let checked = match self {
            Self::Regex => return compile_regex(pattern).map(drop).map_err(InvalidPattern::Regex),
            Self::Json => JsonPath::new(pattern).map(drop),
            Self::Css => Css::new(pattern).map(drop),
            Self::XPath => XPath::new(pattern).map(drop),
        };
        checked.map_err(|cause| InvalidPattern::Selector {
            kind: self,
            pattern: shorten(pattern),
            cause,
        })
    }
}

/// A [`PatternError`] with the context that makes it a complete message.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum InvalidPattern {
    #[error("invalid regular expression: {0}")]
    Regex(PatternError),
    #[error("invalid {} `{pattern}`: {cause}", .kind.name())]
    Selector { kind: PatternKind, pattern: String, cause: PatternError },
}

pub(crate) fn compile_regex(pattern: &str) -> Result<Regex, PatternError> {
    check_length(pattern)?;
    RegexBuilder::new(pattern)
        .size_limit(REGEX_BYTES_MAX)
        .dfa_size_limit(REGEX_CACHE_BYTES_MAX)
        .nest_limit(REGEX_NESTING_MAX)
        .build()
        .map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => PatternError::RegexTooLarge,
            other => PatternError::RegexSyntax(Box::new(other)),
        })
}

thread_local! {
    static REGEXES: RefCell<BTreeMap<String, Rc<Regex>>> = RefCell::default();
    static PATHS: RefCell<BTreeMap<String, Rc<JsonPath>>> = RefCell::default();
    static SELECTORS: RefCell<BTreeMap<String, Rc<Css>>> = RefCell::default();
    static XPATHS: RefCell<BTreeMap<String, Rc<XPath>>> = RefCell::default();
}

/// Caches compiled patterns. `max` is the limit per test, so a test never evicts its own.
fn cached<T>(
    map: &RefCell<BTreeMap<String, Rc<T>>>,
    pattern: &str,
    max: usize,
    compile: impl Fn(&str) -> Result<T, PatternError>,
) -> Result<Rc<T>, PatternError> {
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

pub(crate) fn cached_regex(pattern: &str) -> Result<Rc<Regex>, PatternError> {
    REGEXES.with(|map| cached(map, pattern, REGEXES_MAX, compile_regex))
}

pub(crate) fn cached_json_path(path: &str) -> Result<Rc<JsonPath>, PatternError> {
    PATHS.with(|map| cached(map, path, JSON_PATHS_MAX, JsonPath::new))
}

pub(crate) fn cached_css(selector: &str) -> Result<Rc<Css>, PatternError> {
    SELECTORS.with(|map| cached(map, selector, JSON_PATHS_MAX, Css::new))
}

pub(crate) fn cached_xpath(path: &str) -> Result<Rc<XPath>, PatternError> {
    XPATHS.with(|map| cached(map, path, JSON_PATHS_MAX, XPath::new))
}
