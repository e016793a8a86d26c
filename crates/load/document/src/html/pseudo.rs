//! The types that the crate `selectors` leaves to its users: names, values, and pseudo-classes.

use std::fmt;

use cssparser::ToCss;
use html5ever::LocalName;
use precomputed_hash::PrecomputedHash;
use regex::Regex;
use selectors::{SelectorImpl, parser};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Html;

impl SelectorImpl for Html {
    type ExtraMatchingData<'a> = ();
    type AttrValue = Word;
    type Identifier = Word;
    type LocalName = Word;
    type NamespaceUrl = Word;
    type NamespacePrefix = Word;
    type BorrowedNamespaceUrl = Word;
    type BorrowedLocalName = Word;
    type NonTSPseudoClass = Pseudo;
    type PseudoElement = NoElement;
}

/// A name or a value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Word(pub(super) LocalName);

impl From<&str> for Word {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl AsRef<str> for Word {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl ToCss for Word {
    fn to_css<W: fmt::Write>(&self, out: &mut W) -> fmt::Result {
        out.write_str(&self.0)
    }
}

impl PrecomputedHash for Word {
    fn precomputed_hash(&self) -> u32 {
        self.0.precomputed_hash()
    }
}

/// k6's pseudo-classes that do not follow from the structure of a document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Pseudo {
    /// States that only a browser has.
    Never,
    Input,
    Link,
    Checked,
    Selected,
    Enabled,
    Disabled,
    Lang(String),
    /// In lower case.
    Contains {
        text: String,
        is_own: bool,
    },
    Matches {
        pattern: Pattern,
        is_own: bool,
    },
    /// `[name#=pattern]`.
    Attribute(String, Pattern),
}

#[derive(Debug, Clone)]
pub(super) struct Pattern(pub(super) Regex);

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Eq for Pattern {}

impl parser::NonTSPseudoClass for Pseudo {
    fn is_active_or_hover(&self) -> bool {
        false
    }

    fn is_user_action_state(&self) -> bool {
        false
    }
}

impl ToCss for Pseudo {
    fn to_css<W: fmt::Write>(&self, out: &mut W) -> fmt::Result {
        write!(out, ":{self:?}")
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NoElement {}

impl parser::PseudoElement for NoElement {}

impl ToCss for NoElement {
    fn to_css<W: fmt::Write>(&self, _: &mut W) -> fmt::Result {
        match *self {}
    }
}
