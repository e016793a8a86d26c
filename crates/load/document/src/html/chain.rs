//! Matches selectors with the combinator `~` in linear time.
//!
//! A selector is a chain of compounds, such as `h1` and `p.note` in `h1 ~ p.note`, and is matched
//! from right to left. For each `p`, the crate `selectors` would search all earlier siblings again,
//! which takes quadratic time. This module remembers the results of those searches.

use std::collections::HashMap;

use selectors::matching::{
    CompoundSelectorMatchingResult, MatchingContext, matches_compound_selector_from,
    matches_selector,
};
use selectors::parser::{Combinator, Component, Selector};
use selectors::{Element, OpaqueElement};

use super::pseudo::{Atom, Html};

/// The results of searches through earlier siblings or ancestors. The key is the compound that
/// started a search, by address, and an element on the way. The value says whether that element, or
/// one further along, matches the compounds to the left.
pub(super) type Memo = HashMap<(*const Compound, OpaqueElement), bool>;

/// What is known about one selector of a list before it is matched.
#[derive(Debug)]
pub(super) struct Chain {
    /// The tag name that the rightmost compound requires, if any.
    pub(super) tag_name: Option<TagName>,
    /// From left to right; empty if the selector has no `~`.
    compounds: Vec<Compound>,
}

/// A name as it was written, and in lower case.
#[derive(Debug)]
pub(super) struct TagName {
    pub(super) written: Atom,
    pub(super) lower: Atom,
}

/// The conditions for one element.
#[derive(Debug)]
pub(super) struct Compound {
    /// The index of its first component.
    offset: usize,
    /// The combinator to its left.
    combinator: Option<Combinator>,
}

impl Chain {
    pub(super) fn new(selector: &Selector<Html>) -> Self {
        let tag_name = selector.iter().find_map(|component| match component {
            Component::LocalName(tag) => {
                Some(TagName { written: tag.name.clone(), lower: tag.lower_name.clone() })
            }
            _ => None,
        });

        let mut compounds = vec![Compound { offset: 0, combinator: None }];
        for (component, offset) in selector.iter_raw_parse_order_from(0).zip(1..) {
            if let Component::Combinator(combinator) = component {
                compounds.push(Compound { offset, combinator: Some(*combinator) });
            }
        }
        if compounds.iter().all(|compound| compound.combinator != Some(Combinator::LaterSibling)) {
            compounds.clear();
        }
        Self { tag_name, compounds }
    }

    pub(super) fn matches(
        &self,
        selector: &Selector<Html>,
        element: impl Element<Impl = Html>,
        context: &mut MatchingContext<'_, Html>,
        memo: &mut Memo,
    ) -> bool {
        if self.compounds.is_empty() {
            return matches_selector(selector, 0, None, element, context);
        }
        Matcher { selector, context, memo }.matches(&self.compounds, element)
    }
}

/// The state for matching one selector.
struct Matcher<'w, 'c> {
    selector: &'w Selector<Html>,
    context: &'w mut MatchingContext<'c, Html>,
    memo: &'w mut Memo,
}

impl Matcher<'_, '_> {
    /// Whether an element matches the last compound, and its ancestors or siblings match the rest.
    fn matches<E: Element<Impl = Html>>(&mut self, compounds: &[Compound], element: E) -> bool {
        let Some((last, rest)) = compounds.split_last() else { return true };
        let result =
            matches_compound_selector_from(self.selector, last.offset, self.context, element);
        if matches!(result, CompoundSelectorMatchingResult::NotMatched) {
            return false;
        }

        // `>` and `+` have only one candidate: the parent or the previous sibling.
        let Some(combinator) = last.combinator else { return true };
        let step =
            if combinator.is_sibling() { E::prev_sibling_element } else { E::parent_element };
        if matches!(combinator, Combinator::Child | Combinator::NextSibling) {
            return step(&element).is_some_and(|next| self.matches(rest, next));
        }

        // For `~` and the descendant combinator, any element in that direction can match. The
        // result of this search is also the result of a search from each element that it visits.
        let mut visited = Vec::new();
        let mut is_found = false;
        for next in std::iter::successors(step(&element), step) {
            let key = (std::ptr::from_ref(last), next.opaque());
            if let Some(known) = self.memo.get(&key) {
                is_found = *known;
                break;
            }
            visited.push(key);
            is_found = self.matches(rest, next);
            if is_found {
                break;
            }
        }
        self.memo.extend(visited.into_iter().map(|key| (key, is_found)));
        is_found
    }
}
