//! Matches selectors against the elements of a [`Tree`].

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

use super::chain::{Chain, Memo, Names};
use super::element::Element;
use super::pseudo::{Html, NoElement, Pseudo, Word};
use super::selector::{Dialect, Selector};
use super::tree::{Data, Link, Node, Tree};

/// Steps through a tree between two calls of `may_continue`.
const STEPS: u32 = 1_000;

impl Tree {
    /// The elements that a selector matches, in document order and without those in templates.
    /// Once `may_continue` has returned false, the result is incomplete or wrong.
    pub fn select<'t: 's, 's>(
        &'t self,
        selector: &'s Selector,
        may_continue: &'s dyn Fn() -> bool,
    ) -> impl Iterator<Item = Element<'t>> {
        let (search, mut caches) =
            (Search::<'s>::new(self, selector, may_continue), Caches::default());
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
        let (search, mut caches) = (Search::new(self, selector, may_continue), Caches::default());
        let in_time = nodes.filter(|node| self.is_element(*node)).take_while(|_| search.may_step());
        in_time.filter(|node| search.matches(selector, *node, &mut caches)).collect()
    }
}

#[derive(Default)]
struct Caches {
    library: SelectorCaches,
    chains: Memo,
}

struct Search<'t> {
    tree: &'t Tree,
    dialect: Dialect,
    may_continue: &'t dyn Fn() -> bool,
    steps_left: Cell<u32>,
}

impl<'t> Search<'t> {
    fn new(tree: &'t Tree, selector: &Selector, may_continue: &'t dyn Fn() -> bool) -> Self {
        Self { tree, dialect: selector.dialect, may_continue, steps_left: Cell::new(STEPS) }
    }

    fn may_step(&self) -> bool {
        let left = self.steps_left.get().checked_sub(1);
        let left = left.or_else(|| (self.may_continue)().then_some(STEPS));
        left.inspect(|left| self.steps_left.set(*left)).is_some()
    }

    #[inline(always)]
    fn is_same_name(&self, own: &LocalName, wanted: &Word) -> bool {
        match self.dialect {
            Dialect::Css => *own == wanted.0,
            Dialect::K6 => *own == wanted.0 || str::eq_ignore_ascii_case(own, &wanted.0),
        }
    }

    /// Most elements fail by their name, which is checked before anything is set up.
    #[inline]
    fn matches(&self, selector: &Selector, node: usize, caches: &mut Caches) -> bool {
        let element = Candidate(self, node);
        let Some(QualName { local, .. }) = element.qualified_name() else { return false };
        let has_name = |name: &Option<Names>| match name {
            Some(Names { name, lower }) => *local == name.0 || self.is_same_name(local, lower),
            None => true,
        };
        let mut all = selector.list.slice().iter().zip(selector.chains.iter());
        all.any(|(one, chain)| {
            has_name(&chain.names) && Self::matches_one(one, chain, element, caches)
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
struct Candidate<'t>(&'t Search<'t>, usize);

impl fmt::Debug for Candidate<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.node().fmt(formatter)
    }
}

impl<'t> Candidate<'t> {
    fn node(self) -> &'t Node {
        self.0.tree.node(self.1)
    }

    fn attribute(self, name: &str) -> Option<&'t str> {
        self.0.tree.attribute(self.1, name)
    }

    fn is(self, names: &[&str]) -> bool {
        names.contains(&self.0.tree.name(self.1))
    }

    const fn is_k6(self) -> bool {
        matches!(self.0.dialect, Dialect::K6)
    }

    fn qualified_name(self) -> Option<&'t QualName> {
        self.0.tree.qualified_name(self.1)
    }

    fn first_child(self) -> Link {
        let is_hidden = !self.is_k6() && self.0.tree.is_template(self.1);
        if is_hidden { Link::default() } else { self.node().first }
    }

    /// The first element on a path through the tree.
    fn along(self, start: Link, step: fn(&Node) -> Link) -> Option<Self> {
        let mut nodes = successors(start.get().filter(|_| self.0.may_step()), |node| {
            step(self.0.tree.node(*node)).get()
        });
        nodes.find(|node| self.0.tree.is_element(*node)).map(|node| Self(self.0, node))
    }

    fn and_ancestors(self) -> impl Iterator<Item = Self> {
        successors(Some(self), selectors::Element::parent_element)
    }

    /// The text of an element; empty if the search must end.
    fn text(self, is_own: bool) -> String {
        match is_own {
            _ if !(self.0.may_continue)() => String::new(),
            true => self.0.tree.text_of(self.0.tree.children(self.1)),
            false => self.0.tree.text(self.1),
        }
    }

    fn is_disabled(self) -> bool {
        let is_set = |element: Self| element.attribute("disabled").is_some();
        let around = self.and_ancestors().zip(self.and_ancestors().skip(1));
        let mut around = around.filter(|(inner, _)| !inner.is(&["legend"]));
        is_set(self)
            || (!self.is(&["optgroup", "menuitem", "fieldset"])
                && around.any(|(_, outer)| outer.is(&["fieldset"]) && is_set(outer)))
    }
}

const FIELDS: &[&str] =
    &["button", "input", "select", "textarea", "option", "optgroup", "menuitem", "fieldset"];

impl selectors::Element for Candidate<'_> {
    type Impl = Html;

    fn opaque(&self) -> OpaqueElement {
        OpaqueElement::new(self.node())
    }

    fn parent_element(&self) -> Option<Self> {
        self.along(self.node().parent, |_| Link::default())
    }

    fn prev_sibling_element(&self) -> Option<Self> {
        self.along(self.node().previous, |node| node.previous)
    }

    fn next_sibling_element(&self) -> Option<Self> {
        self.along(self.node().next, |node| node.next)
    }

    fn first_element_child(&self) -> Option<Self> {
        self.along(self.first_child(), |node| node.next)
    }

    /// If so, the values of attributes such as `type` ignore case.
    fn is_html_element_in_html_document(&self) -> bool {
        !self.is_k6() && self.qualified_name().is_some_and(|name| name.ns == ns!(html))
    }

    fn has_local_name(&self, name: &Word) -> bool {
        self.qualified_name().is_some_and(|own| self.0.is_same_name(&own.local, name))
    }

    fn has_namespace(&self, namespace: &Word) -> bool {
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
        namespace: &NamespaceConstraint<&Word>,
        name: &Word,
        operation: &AttrSelectorOperation<&Word>,
    ) -> bool {
        let is_in_namespace = |own: &QualName| match namespace {
            NamespaceConstraint::Specific(wanted) if !self.is_k6() => *own.ns == *wanted.0,
            _ => true,
        };
        self.0.tree.attributes(self.1).any(|it| {
            self.0.is_same_name(&it.name.local, name)
                && is_in_namespace(it.name)
                && operation.eval_str(it.value)
        })
    }

    fn match_non_ts_pseudo_class(
        &self,
        pseudo: &Pseudo,
        _: &mut MatchingContext<'_, Html>,
    ) -> bool {
        let has = |name: &str| self.attribute(name).is_some();
        match pseudo {
            Pseudo::Never => false,
            Pseudo::Input => self.is(&FIELDS[..4]),
            Pseudo::Link => self.is_link(),
            Pseudo::Checked if self.is(&["option"]) => has("selected"),
            Pseudo::Checked => {
                let kind = self.attribute("type").unwrap_or_default().to_ascii_lowercase();
                self.is(&["input", "menuitem"])
                    && has("checked")
                    && matches!(&*kind, "checkbox" | "radio")
            }
            Pseudo::Selected => has("selected"),
            Pseudo::Enabled => self.is_link() || (self.is(FIELDS) && !self.is_disabled()),
            Pseudo::Disabled => self.is(FIELDS) && self.is_disabled(),
            Pseudo::Lang(wanted) => self.and_ancestors().any(|element| {
                let rest = element.attribute("lang").and_then(|lang| lang.strip_prefix(&**wanted));
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
            }),
            Pseudo::Contains { text, is_own } => self.text(*is_own).to_lowercase().contains(text),
            Pseudo::Matches { pattern, is_own } => pattern.0.is_match(&self.text(*is_own)),
            Pseudo::Attribute(name, pattern) => {
                self.attribute(name).is_some_and(|value| pattern.0.is_match(value))
            }
        }
    }

    fn match_pseudo_element(&self, element: &NoElement, _: &mut MatchingContext<'_, Html>) -> bool {
        match *element {}
    }

    fn is_link(&self) -> bool {
        let may_be = |it: &QualName| {
            matches!(it.local, local_name!("a") | local_name!("area") | local_name!("link"))
        };
        self.qualified_name().is_some_and(may_be) && self.attribute("href").is_some()
    }

    fn has_id(&self, id: &Word, _: CaseSensitivity) -> bool {
        self.attribute("id") == Some(id.as_ref())
    }

    fn has_class(&self, name: &Word, _: CaseSensitivity) -> bool {
        let classes = self.attribute("class").unwrap_or_default();
        classes.split_ascii_whitespace().any(|class| class == name.as_ref())
    }

    fn is_empty(&self) -> bool {
        let tree = self.0.tree;
        let mut children =
            successors(self.first_child().get(), |child| tree.node(*child).next.get());
        children.all(|child| match tree.data(child) {
            Data::Text(text) => self.is_k6() && text.trim().is_empty(),
            data => !matches!(data, Data::Element(..)),
        })
    }

    fn is_root(&self) -> bool {
        self.node().parent.get() == Some(0)
    }

    // What only a browser has.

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

    fn has_custom_state(&self, _: &Word) -> bool {
        false
    }

    fn imported_part(&self, _: &Word) -> Option<Word> {
        None
    }

    fn is_part(&self, _: &Word) -> bool {
        false
    }

    fn add_element_unique_hashes(&self, _: &mut BloomFilter) -> bool {
        false
    }
}
