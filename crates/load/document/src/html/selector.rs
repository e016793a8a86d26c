//! Compiled selectors, in two dialects.

use std::sync::Arc;

use cssparser::{BasicParseErrorKind, ParseErrorKind};
use selectors::SelectorList;
use selectors::parser::{self, Combinator, Component, ParseRelative, SelectorParseErrorKind};

use super::chain::Chain;
use super::k6;
use super::pseudo::Html;

/// A compiled list of selectors.
#[derive(Debug, Clone)]
pub struct Selector {
    pub(super) list: SelectorList<Html>,
    /// One for each selector of the list.
    pub(super) chains: Arc<[Chain]>,
    pub(super) dialect: Dialect,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// As in a browser.
    Css,
    /// As in `k6/html`: names ignore case and namespaces, values are case-sensitive, an element
    /// with only whitespace is `:empty`, and the content of a template is part of the page.
    K6,
}

/// Why a text is not a selector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SelectorError {
    /// The selector is incomplete.
    #[error("it ends too early")]
    EndsEarly,
    /// Any other mistake.
    #[error("it is not valid CSS, or uses a pseudo-class that needs a browser")]
    Invalid,
}

struct CssParser;

impl parser::Parser<'_> for CssParser {
    type Impl = Html;
    type Error = SelectorParseErrorKind;

    fn parse_is_and_where(&self) -> bool {
        true
    }

    fn parse_has(&self) -> bool {
        true
    }
}

impl Selector {
    /// Maximum length of a selector of k6.
    pub const K6_BYTES_MAX: usize = k6::BYTES_MAX;

    fn new(list: SelectorList<Html>, dialect: Dialect) -> Self {
        Self { chains: list.slice().iter().map(Chain::new).collect(), list, dialect }
    }

    /// Compiles standard CSS. The parser follows brackets by recursion: limit their number first.
    ///
    /// # Errors
    ///
    /// If the text is not a selector, or depends on the state of a browser.
    pub fn css(text: &str) -> Result<Self, SelectorError> {
        match SelectorList::parse(&CssParser, &mut cssparser::Parser::new(text), ParseRelative::No)
        {
            Ok(list) => Ok(Self::new(list, Dialect::Css)),
            Err(error) => Err(match error.kind {
                ParseErrorKind::Basic(BasicParseErrorKind::EndOfInput) => SelectorError::EndsEarly,
                _ => SelectorError::Invalid,
            }),
        }
    }

    /// Compiles a selector of `k6/html`; `None` if it is invalid. Unless `is_strict`, this also
    /// accepts what k6 rejects and other tools read, such as `[data-id=7]`.
    #[must_use]
    pub fn k6(text: &str, is_strict: bool) -> Option<Self> {
        let list = k6::parse(text)?;
        if is_strict && !k6::is_valid(text) {
            return None;
        }
        Some(Self::new(list, Dialect::K6))
    }

    /// Whether the names and attributes of an element and its ancestors decide a match. Other
    /// selectors, such as `li:last-child`, can depend on later parts of the page.
    #[must_use]
    pub fn depends_only_on_ancestors(&self) -> bool {
        let mut components = self.list.slice().iter().flat_map(|one| one.iter_raw_match_order());
        components.all(|component| {
            matches!(
                component,
                Component::Combinator(Combinator::Descendant | Combinator::Child)
                    | Component::ExplicitUniversalType
                    | Component::LocalName(_)
                    | Component::ID(_)
                    | Component::Class(_)
                    | Component::AttributeInNoNamespaceExists { .. }
                    | Component::AttributeInNoNamespace { .. }
            )
        })
    }
}
