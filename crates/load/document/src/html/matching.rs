//! Matches selectors against the elements of a [`Tree`].
//!
//! The crate `selectors` does the matching, and inspects elements through [`Candidate`]. That crate
//! cannot be interrupted, so once the caller's `may_continue` returns false, elements appear to
//! have no relatives and no text, and the search ends quickly.

use std::cell::Cell;
use std::fmt;
use std::iter::successors;

use html5ever::{LocalName, QualName, local_name, ns};
use selectors::attr::{AttrSelectorOperation, CaseSensitivity, NamespaceConstraint};
use selectors::bloom::BloomFilter;
use selectors::matching::{
    ElementSelectorFlags, MatchingContext, MatchingForInvalidation, MatchingMode,
    NeedsSelectorFlags, QuirksMode, SelectorCaches,
};
use selectors::{OpaqueElement, parser};

use super::chain::{Chain, Memo, TagName};
use super::element::Element;
use super::pseudo::{Atom, Html, NoPseudoElement, PseudoClass, TextScope};
use super::selector::{Dialect, Selector};
use super::tree::{DOCUMENT, Data, Link, Node, Tree};

/// Steps through a tree between two calls of `may_continue`.
const STEPS_PER_CHECK: u32 = 1_000;

impl Tree {
    /// The elements that a selector matches, in document order and without those in templates.
    /// Once `may_continue` has returned false, the result is incomplete or wrong.
    pub fn select<'t: 's, 's>(
        &'t self,
        selector: &'s Selector,
        may_continue: &'s dyn Fn() -> bool,
    ) -> impl Iterator<Item = Element<'t>> {
        let search = Search::<'s>::new(self, selector, may_continue);
        let mut caches = Caches::default();
        self.elements().filter(move |element| search.matches(selector, element.node, &mut caches))
    }

    /// Those of these nodes that a selector matches. Nested selectors can take exponential time,
    /// so the search ends early if `may_continue` returns false.
    pub fn filter(
        &self,
        selector: &Selector,
        nodes: impl Iterator<Item = usize>,
        may_continue: &dyn Fn() -> bool,
    ) -> Vec<usize> {
        let search = Search::new(self, selector, may_continue);
        let mut caches = Caches::default();
        let elements =
            nodes.filter(|node| self.is_element(*node)).take_while(|_| search.may_step());
        elements.filter(|node| search.matches(selector, *node, &mut caches)).collect()
    }
}

/// Results that are reused between the elements of one search.
#[derive(Default)]
struct Caches {
    library: SelectorCaches,
    chains: Memo,
}

/// One evaluation of a selector on a tree.
struct Search<'t> {
    tree: &'t Tree,
    dialect: Dialect,
    may_continue: &'t dyn Fn() -> bool,
    steps_left: Cell<u32>,
}

impl<'t> Search<'t> {
    fn new(tree: &'t Tree, selector: &Selector, may_continue: &'t dyn Fn() -> bool) -> Self {
        Self {
            tree,
            dialect: selector.dialect,
            may_continue,
            steps_left: Cell::new(STEPS_PER_CHECK),
        }
    }

    /// Counts one step through the tree, and returns false if the search must end.
    fn may_step(&self) -> bool {
        let steps_left = match self.steps_left.get().checked_sub(1) {
            Some(steps_left) => steps_left,
            None if (self.may_continue)() => STEPS_PER_CHECK,
            None => return false,
        };
        self.steps_left.set(steps_left);
        true
    }

    #[inline(always)]
    fn is_same_name(&self, own: &LocalName, wanted: &Atom) -> bool {
        match self.dialect {
            Dialect::Css => *own == wanted.0,
            Dialect::K6 => *own == wanted.0 || str::eq_ignore_ascii_case(own, &wanted.0),
        }
    }

    /// Whether a node matches any selector of the list. Most elements have the wrong tag name, so
    /// that is checked before the matching context is set up.
    #[inline]
    fn matches(&self, selector: &Selector, node: usize, caches: &mut Caches) -> bool {
        let element = Candidate { search: self, index: node };
        let Some(QualName { local, .. }) = element.qualified_name() else { return false };
        let has_name = |name: &Option<TagName>| match name {
            Some(TagName { written, lower }) => {
                *local == written.0 || self.is_same_name(local, lower)
            }
            None => true,
        };

        let mut alternatives = selector.list.slice().iter().zip(selector.chains.iter());
        alternatives.any(|(alternative, chain)| {
            has_name(&chain.tag_name) && Self::matches_one(alternative, chain, element, caches)
        })
    }

    fn matches_one(
        selector: &parser::Selector<Html>,
        chain: &Chain,
        element: Candidate<'_>,
        caches: &mut Caches,
    ) -> bool {
        let mut context = MatchingContext::new(
            MatchingMode::Normal,
            None,
            &mut caches.library,
            QuirksMode::NoQuirks,
            NeedsSelectorFlags::No,
            MatchingForInvalidation::No,
        );
        chain.matches(selector, element, &mut context, &mut caches.chains)
    }
}

/// An element, as the crate `selectors` sees it.
#[derive(Clone, Copy)]
struct Candidate<'t> {
    search: &'t Search<'t>,
    /// The index of its node in the tree.
    index: usize,
}

impl fmt::Debug for Candidate<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.node().fmt(formatter)
    }
}

impl<'t> Candidate<'t> {
    fn node(self) -> &'t Node {
        self.search.tree.node(self.index)
    }

    fn attribute(self, name: &str) -> Option<&'t str> {
        self.search.tree.attribute(self.index, name)
    }

    fn is_one_of(self, names: &[&str]) -> bool {
        names.contains(&self.search.tree.name(self.index))
    }

    const fn is_k6(self) -> bool {
        matches!(self.search.dialect, Dialect::K6)
    }

    fn qualified_name(self) -> Option<&'t QualName> {
        self.search.tree.qualified_name(self.index)
    }

    /// The first child node. A browser hides the content of a template, but k6 does not.
    fn first_child(self) -> Link {
        let is_hidden = !self.is_k6() && self.search.tree.is_template(self.index);
        if is_hidden { Link::default() } else { self.node().first }
    }

    /// Follows `step` from `start`, and returns the first node that is an element.
    fn first_element_along(self, start: Link, step: fn(&Node) -> Link) -> Option<Self> {
        let mut index = start.get()?;
        if !self.search.may_step() {
            return None;
        }

        let tree = self.search.tree;
        while !tree.is_element(index) {
            index = step(tree.node(index)).get()?;
        }
        Some(Self { index, ..self })
    }

    fn self_and_ancestors(self) -> impl Iterator<Item = Self> {
        successors(Some(self), selectors::Element::parent_element)
    }

    /// The text of the element, or an empty string if the search must end. Collecting text can
    /// visit the whole tree, so `may_continue` is called every time.
    fn text(self, scope: TextScope) -> String {
        if !(self.search.may_continue)() {
            return String::new();
        }

        let tree = self.search.tree;
        match scope {
            TextScope::Own => tree.text_of(tree.children(self.index)),
            TextScope::Descendants => tree.text(self.index),
        }
    }

    fn has_attribute(self, name: &str) -> bool {
        self.attribute(name).is_some()
    }

    fn is_disabled(self) -> bool {
        if self.has_attribute("disabled") {
            return true;
        }
        // These are disabled only by their own attribute.
        if self.is_one_of(&["optgroup", "menuitem", "fieldset"]) {
            return false;
        }

        // A disabled fieldset disables the controls within it, except for those in its legend.
        let parents = self.self_and_ancestors().skip(1);
        self.self_and_ancestors().zip(parents).any(|(child, parent)| {
            !child.is_one_of(&["legend"])
                && parent.is_one_of(&["fieldset"])
                && parent.has_attribute("disabled")
        })
    }

    fn is_checked(self) -> bool {
        if self.is_one_of(&["option"]) {
            return self.has_attribute("selected");
        }

        let input_type = self.attribute("type").unwrap_or_default().to_ascii_lowercase();
        self.is_one_of(&["input", "menuitem"])
            && self.has_attribute("checked")
            && matches!(&*input_type, "checkbox" | "radio")
    }

    /// Whether the element or an ancestor has this language or a variant, such as `en-US` for `en`.
    fn has_language(self, language: &str) -> bool {
        self.self_and_ancestors().any(|element| {
            let suffix = element.attribute("lang").and_then(|lang| lang.strip_prefix(language));
            suffix.is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('-'))
        })
    }
}

/// The elements that `:input` matches.
const INPUTS: &[&str] = &["button", "input", "select", "textarea"];
const CAN_BE_DISABLED: &[&str] =
    &["button", "input", "select", "textarea", "option", "optgroup", "menuitem", "fieldset"];

impl selectors::Element for Candidate<'_> {
    type Impl = Html;

    fn opaque(&self) -> OpaqueElement {
        OpaqueElement::new(self.node())
    }

    fn parent_element(&self) -> Option<Self> {
        self.first_element_along(self.node().parent, |_| Link::default())
    }

    fn prev_sibling_element(&self) -> Option<Self> {
        self.first_element_along(self.node().previous, |node| node.previous)
    }

    fn next_sibling_element(&self) -> Option<Self> {
        self.first_element_along(self.node().next, |node| node.next)
    }

    fn first_element_child(&self) -> Option<Self> {
        self.first_element_along(self.first_child(), |node| node.next)
    }

    fn first_element_child_in_shadow_tree(&self) -> Option<Self> {
        None
    }

    /// If so, the values of attributes such as `type` ignore case.
    fn is_html_element_in_html_document(&self) -> bool {
        !self.is_k6() && self.qualified_name().is_some_and(|name| name.ns == ns!(html))
    }

    fn has_local_name(&self, name: &Atom) -> bool {
        self.qualified_name().is_some_and(|own| self.search.is_same_name(&own.local, name))
    }

    fn has_namespace(&self, namespace: &Atom) -> bool {
        self.is_k6() || self.qualified_name().is_some_and(|own| *own.ns == *namespace.0)
    }

    fn is_same_type(&self, other: &Self) -> bool {
        let names = self.qualified_name().zip(other.qualified_name());
        names.is_some_and(|(own, other)| {
            own.local == other.local && (self.is_k6() || own.ns == other.ns)
        })
    }

    fn attr_matches(
        &self,
        namespace: &NamespaceConstraint<&Atom>,
        name: &Atom,
        operation: &AttrSelectorOperation<&Atom>,
    ) -> bool {
        let is_in_namespace = |own: &QualName| match namespace {
            NamespaceConstraint::Specific(wanted) if !self.is_k6() => *own.ns == *wanted.0,
            _ => true,
        };
        self.search.tree.attributes(self.index).any(|attribute| {
            self.search.is_same_name(&attribute.name.local, name)
                && is_in_namespace(attribute.name)
                && operation.eval_str(attribute.value)
        })
    }

    /// Evaluates k6's pseudo-classes. The library handles structural ones, such as `:first-child`.
    fn match_non_ts_pseudo_class(
        &self,
        pseudo: &PseudoClass,
        _: &mut MatchingContext<'_, Html>,
    ) -> bool {
        // Only the k6 dialect gets here, because the parser for CSS knows none of these.
        match pseudo {
            // This is a state that needs a user, such as `:hover`.
            PseudoClass::Never => false,
            PseudoClass::Input => self.is_one_of(INPUTS),
            PseudoClass::Link => self.is_link(),
            PseudoClass::Checked => self.is_checked(),
            PseudoClass::Selected => self.has_attribute("selected"),
            PseudoClass::Enabled => {
                self.is_link() || (self.is_one_of(CAN_BE_DISABLED) && !self.is_disabled())
            }
            PseudoClass::Disabled => self.is_one_of(CAN_BE_DISABLED) && self.is_disabled(),
            PseudoClass::Lang(language) => self.has_language(language),

            // The parser has lowercased `text`. `scope` says whether the text of descendants
            // counts.
            PseudoClass::Contains { text, scope } => {
                self.text(*scope).to_lowercase().contains(text)
            }
            PseudoClass::Matches { pattern, scope } => pattern.0.is_match(&self.text(*scope)),
            // This is `[name#=regex]`, which the parser rewrites as a pseudo-class.
            PseudoClass::Attribute(name, pattern) => {
                self.attribute(name).is_some_and(|value| pattern.0.is_match(value))
            }
        }
    }

    fn match_pseudo_element(
        &self,
        element: &NoPseudoElement,
        _: &mut MatchingContext<'_, Html>,
    ) -> bool {
        match *element {}
    }

    fn is_link(&self) -> bool {
        let can_be_link = |name: &QualName| {
            matches!(name.local, local_name!("a") | local_name!("area") | local_name!("link"))
        };
        self.qualified_name().is_some_and(can_be_link) && self.attribute("href").is_some()
    }

    fn has_id(&self, id: &Atom, _: CaseSensitivity) -> bool {
        self.attribute("id") == Some(id.as_ref())
    }

    fn has_class(&self, name: &Atom, _: CaseSensitivity) -> bool {
        let classes = self.attribute("class").unwrap_or_default();
        classes.split_ascii_whitespace().any(|class| class == name.as_ref())
    }

    /// Comments never count as content. In k6, neither does whitespace.
    fn is_empty(&self) -> bool {
        let tree = self.search.tree;
        let mut children =
            successors(self.first_child().get(), |child| tree.node(*child).next.get());
        children.all(|child| match tree.data(child) {
            Data::Text(text) => self.is_k6() && text.trim().is_empty(),
            data => !matches!(data, Data::Element(..)),
        })
    }

    fn is_root(&self) -> bool {
        self.node().parent.get() == Some(DOCUMENT)
    }

    // The remaining methods concern shadow trees and styling, which only a browser has.

    fn parent_node_is_shadow_root(&self) -> bool {
        false
    }

    fn containing_shadow_host(&self) -> Option<Self> {
        None
    }

    fn is_pseudo_element(&self) -> bool {
        false
    }

    fn apply_selector_flags(&self, _: ElementSelectorFlags) {}

    fn is_html_slot_element(&self) -> bool {
        false
    }

    fn has_custom_state(&self, _: &Atom) -> bool {
        false
    }

    fn imported_part(&self, _: &Atom) -> Option<Atom> {
        None
    }

    fn is_part(&self, _: &Atom) -> bool {
        false
    }

    fn add_element_unique_hashes(&self, _: &mut BloomFilter) -> bool {
        false
    }
}
