//! The types that the crate `selectors` leaves to its users: names, values, and pseudo-classes.

use std::fmt;

use cssparser::ToCss;
use html5ever::LocalName;
use precomputed_hash::PrecomputedHash;
use regex::Regex;
use selectors::{SelectorImpl, parser};

/// The marker type that configures the crate `selectors` with the types below.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Html;

impl SelectorImpl for Html {
    type ExtraMatchingData<'a> = ();
    type AttrValue = Atom;
    type Identifier = Atom;
    type LocalName = Atom;
    type NamespaceUrl = Atom;
    type NamespacePrefix = Atom;
    type BorrowedNamespaceUrl = Atom;
    type BorrowedLocalName = Atom;
    type NonTSPseudoClass = PseudoClass;
    type PseudoElement = NoPseudoElement;
}

/// An interned name or value in a selector.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Atom(pub(super) LocalName);

impl From<&str> for Atom {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl AsRef<str> for Atom {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl ToCss for Atom {
    fn to_css<W: fmt::Write>(&self, out: &mut W) -> fmt::Result {
        out.write_str(&self.0)
    }
}

impl PrecomputedHash for Atom {
    fn precomputed_hash(&self) -> u32 {
        self.0.precomputed_hash()
    }
}

/// k6's pseudo-classes that do not follow from the structure of a document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PseudoClass {
    /// A state that needs a user, such as `:hover`, and so never matches.
    Never,
    Input,
    Link,
    Checked,
    Selected,
    Enabled,
    Disabled,
    Lang(String),
    /// `:contains()` and `:containsOwn()`, which ignore case. `text` is in lowercase.
    Contains {
        text: String,
        scope: TextScope,
    },
    /// `:matches()` and `:matchesOwn()`.
    Matches {
        pattern: Pattern,
        scope: TextScope,
    },
    /// `[name#=pattern]`.
    Attribute(String, Pattern),
}

/// The text that a pseudo-class searches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TextScope {
    /// Only the text nodes that are direct children of the element.
    Own,
    Descendants,
}

/// A regular expression that can be compared, as the crate `selectors` requires.
#[derive(Debug, Clone)]
pub(super) struct Pattern(pub(super) Regex);

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Eq for Pattern {}

impl parser::NonTSPseudoClass for PseudoClass {
    fn is_active_or_hover(&self) -> bool {
        false
    }

    fn is_user_action_state(&self) -> bool {
        false
    }
}

impl ToCss for PseudoClass {
    fn to_css<W: fmt::Write>(&self, out: &mut W) -> fmt::Result {
        write!(out, ":{self:?}")
    }
}

/// Pseudo-elements, such as `::before`, are not supported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NoPseudoElement {}

impl parser::PseudoElement for NoPseudoElement {}

impl ToCss for NoPseudoElement {
    fn to_css<W: fmt::Write>(&self, _: &mut W) -> fmt::Result {
        match *self {}
    }
}
