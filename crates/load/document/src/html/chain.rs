//! Follows the combinators of a selector that has `~`, in linear time.
//!
//! For each element, the crate `selectors` would look at all siblings before it again.

use std::collections::HashMap;

use selectors::matching::{
    CompoundSelectorMatchingResult, MatchingContext, matches_compound_selector_from,
    matches_selector,
};
use selectors::parser::{Combinator, Component, Selector};
use selectors::{Element, OpaqueElement};

use super::pseudo::{Html, Word};

/// For a compound, by its address, and an element: whether that or one beyond it matches.
pub(super) type Memo = HashMap<(*const Compound, OpaqueElement), bool>;

/// What is known about one selector of a list before it is matched.
#[derive(Debug)]
pub(super) struct Chain {
    /// The name of the elements that it matches, if it has one.
    pub(super) names: Option<Names>,
    /// From left to right; empty if the selector has no `~`.
    compounds: Vec<Compound>,
}

/// A name as it was written, and in lower case.
#[derive(Debug)]
pub(super) struct Names {
    pub(super) name: Word,
    pub(super) lower: Word,
}

/// The conditions for one element.
#[derive(Debug)]
pub(super) struct Compound {
    /// The index of its first component.
    offset: usize,
    /// The combinator to its left.
    after: Option<Combinator>,
}

impl Chain {
    pub(super) fn new(selector: &Selector<Html>) -> Self {
        let names = selector.iter().find_map(|component| match component {
            Component::LocalName(it) => {
                Some(Names { name: it.name.clone(), lower: it.lower_name.clone() })
            }
            _ => None,
        });
        let mut compounds = vec![Compound { offset: 0, after: None }];
        for (component, offset) in selector.iter_raw_parse_order_from(0).zip(1..) {
            if let Component::Combinator(combinator) = component {
                compounds.push(Compound { offset, after: Some(*combinator) });
            }
        }
        if compounds.iter().all(|it| it.after != Some(Combinator::LaterSibling)) {
            compounds.clear();
        }
        Self { names, compounds }
    }

    pub(super) fn matches(
        &self,
        selector: &Selector<Html>,
        element: impl Element<Impl = Html>,
        context: &mut MatchingContext<'_, Html>,
        memo: &mut Memo,
    ) -> bool {
        if self.compounds.is_empty() {
            return matches_selector(selector, 0, None, &element, context);
        }
        Walk { selector, context, memo }.matches(&self.compounds, &element)
    }
}

struct Walk<'w, 'c> {
    selector: &'w Selector<Html>,
    context: &'w mut MatchingContext<'c, Html>,
    memo: &'w mut Memo,
}

impl Walk<'_, '_> {
    /// Whether an element matches the last of these compounds, and its surroundings the others.
    fn matches<E: Element<Impl = Html>>(&mut self, compounds: &[Compound], element: &E) -> bool {
        let Some((last, rest)) = compounds.split_last() else { return true };
        let own = matches_compound_selector_from(self.selector, last.offset, self.context, element);
        if matches!(own, CompoundSelectorMatchingResult::NotMatched) {
            return false;
        }
        let Some(combinator) = last.after else { return true };
        let step =
            if combinator.is_sibling() { E::prev_sibling_element } else { E::parent_element };
        if matches!(combinator, Combinator::Child | Combinator::NextSibling) {
            return step(element).is_some_and(|next| self.matches(rest, &next));
        }
        let (mut passed, mut is_found) = (Vec::new(), false);
        for next in std::iter::successors(step(element), step) {
            let key = (std::ptr::from_ref(last), next.opaque());
            if let Some(known) = self.memo.get(&key) {
                is_found = *known;
                break;
            }
            passed.push(key);
            is_found = self.matches(rest, &next);
            if is_found {
                break;
            }
        }
        self.memo.extend(passed.into_iter().map(|key| (key, is_found)));
        is_found
    }
}
