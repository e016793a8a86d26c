//! CSS selectors, with the semantics that they have on a browser's DOM. A page is parsed only as
//! far as its first match, if the rest cannot change that match.

use std::cell::Cell;

use hyperscale_document::html::{Element, PageStart, Selector, SelectorError, Tree};
use hyperscale_plan::expr::Value;

use super::error::MarkupError;
use super::{Matches, media_type};
use crate::pattern_error::PatternError;
use crate::pattern_length::check_length;
use crate::{EvalError, ResponseFields};

/// Most brackets in a selector: the parser follows them by recursion.
const BRACKETS_MAX: usize = 32;
/// Thousands of steps through a page that a search may take: some tenths of a second, in which the
/// core does nothing else.
const THOUSAND_STEPS_MAX: u32 = 16_000;

/// A compiled selector.
pub(crate) struct Css {
    selector: Selector,
    /// The attribute that is wanted instead of the text.
    attribute: Option<String>,
    /// Whether the start of a page can determine the first match.
    may_stop_early: bool,
    is_ascii: bool,
}

impl Css {
    /// Compiles a selector, which may end with `::attr(NAME)` or `::text`.
    pub(crate) fn new(text: &str) -> Result<Self, PatternError> {
        check_length(text)?;
        if text.matches(['(', '[', '{']).count() > BRACKETS_MAX {
            return Err(PatternError::TooManyBrackets { max: BRACKETS_MAX });
        }

        let text = text.trim();
        let with_attribute = text.strip_suffix(')').and_then(|rest| rest.rsplit_once("::attr("));
        let (text, attribute) = match with_attribute {
            Some((text, name)) => (text, Some(name.trim().to_owned())),
            None => (text.strip_suffix("::text").unwrap_or(text), None),
        };
        if attribute.as_ref().is_some_and(|name| name.is_empty() || name.contains([' ', '"', '\'']))
        {
            return Err(PatternError::InvalidAttributeName);
        }

        let selector = Selector::css(text).map_err(|error| match error {
            SelectorError::Invalid if text.contains(":contains(") => PatternError::TextSearchInCss,
            SelectorError::Invalid if text.starts_with('/') => PatternError::XPathAsCss,
            _ => PatternError::CssSyntax(error),
        })?;
        let may_stop_early = selector.depends_only_on_ancestors();
        Ok(Self { selector, attribute, may_stop_early, is_ascii: text.is_ascii() })
    }

    /// The values of the elements that match, or only the first.
    pub(crate) fn find(
        &self,
        response: &dyn ResponseFields,
        wanted: Matches,
    ) -> Result<Vec<Value>, EvalError> {
        let text = response.text()?;
        if !self.is_ascii {
            response.require_valid_text()?;
        }

        let media_type = media_type(response);
        // Selectors always parse the body as HTML, which would misread XML. XHTML is accepted.
        if media_type.ends_with("xml") && !media_type.contains("html") && !text.is_empty() {
            // `record_on` marks the body as unreadable, so that a capture's `default` cannot hide
            // the error.
            return Err(MarkupError::CssOnXml.record_on(response));
        }

        let mut early_value = None;
        let stops_early = matches!(wanted, Matches::First) && self.may_stop_early;
        // The tree is parsed once, and shared by all checks and captures of the response.
        let page = response.trees().html_unless(text, &mut |start| {
            early_value = if stops_early { self.first_value_in(start) } else { None };
            early_value.is_some()
        });
        let Some(page) = page else { return Ok(Vec::from_iter(early_value)) };

        let page = page.map_err(|error| error.record_on(response))?;
        let values = self.search(page, |elements| {
            elements.filter_map(|element| self.value_of(element)).take(wanted.limit()).collect()
        });
        values.map_err(|error| error.record_on(response))
    }

    /// Returns the first value of the whole page, if the start of the page determines it.
    fn first_value_in(&self, start: PageStart<'_>) -> Option<Value> {
        let first = self.search(start.tree, |elements| {
            elements.filter_map(|element| Some((element, self.value_of(element)?))).next()
        });
        // A search that takes too long is reported when it is repeated on the whole page.
        let (element, value) = first.unwrap_or_default()?;
        start.is_final(element).then_some(value)
    }

    /// Returns the wanted attribute of an element, if it has that. By default, the value is the
    /// trimmed text, the `value` of an `input`, or the `content` of a `meta`.
    fn value_of(&self, element: Element<'_>) -> Option<Value> {
        let attribute_or_empty = |name| Value::text(element.attribute(name).unwrap_or_default());
        match (&self.attribute, element.name()) {
            (Some(name), _) => element.attribute(name).map(Value::text),
            (None, "input") => Some(attribute_or_empty("value")),
            (None, "meta") => Some(attribute_or_empty("content")),
            (None, _) => Some(Value::text(element.text().trim_ascii())),
        }
    }

    /// Lets `take` read the elements that match, unless finding them takes too long.
    pub(super) fn search<'t, T>(
        &self,
        page: &'t Tree,
        take: impl FnOnce(&mut dyn Iterator<Item = Element<'t>>) -> T,
    ) -> Result<T, MarkupError> {
        // The search calls `may_continue` about once per thousand steps.
        let thousand_steps = Cell::new(0);
        let is_in_time = || thousand_steps.get() <= THOUSAND_STEPS_MAX;
        let may_continue = || {
            thousand_steps.update(|count: u32| count.saturating_add(1));
            is_in_time()
        };

        let taken = take(&mut page.select(&self.selector, &may_continue));
        if is_in_time() { Ok(taken) } else { Err(MarkupError::SelectorTooSlow) }
    }
}
