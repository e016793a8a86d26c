//! CSS selectors, with the semantics that they have on a browser's DOM. No tree is built if
//! streaming the tags gives the same result.

use std::cell::Cell;

use hyperscale_document::html::{Element, Extract, Selector, SelectorError, StreamSelector, Tree};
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
    /// The form of the selector that works without a tree, if it has one.
    stream: Option<StreamSelector>,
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
        Ok(Self { stream: StreamSelector::new(&selector), selector, attribute })
    }

    /// The values of the elements that match, or only the first.
    pub(crate) fn find(
        &self,
        response: &dyn ResponseFields,
        wanted: Matches,
    ) -> Result<Vec<Value>, EvalError> {
        let text = response.text()?;
        let media_type = media_type(response);
        // Selectors always parse the body as HTML, which would misread XML. XHTML is accepted.
        if media_type.ends_with("xml") && !media_type.contains("html") && !text.is_empty() {
            // `record_on` marks the body as unreadable, so that a capture's `default` cannot hide
            // the error.
            return Err(MarkupError::CssOnXml.record_on(response));
        }

        // The stream is tried even if the tree exists. They can differ on misnested tags, and the
        // result must not depend on which other captures the step has.
        let stream = self.stream.as_ref();
        // `Extract::Value` is an element's trimmed text, the `value` of an `input`, or the
        // `content` of a `meta`. With `Attribute`, elements that lack the attribute are skipped.
        let extract = self.attribute.as_deref().map_or(Extract::Value, Extract::Attribute);
        let limit = wanted.limit();
        if let Some(found) = stream.and_then(|stream| stream.find(text, extract, limit)) {
            return Ok(found.iter().map(|text| Value::text(text)).collect());
        }

        // Streaming cannot handle this selector or this page, so the tree is needed. It is parsed
        // once, and shared by all checks and captures of the response.
        let page = response.trees().html(text).map_err(|error| error.record_on(response))?;
        let values = self.search(page, |elements| {
            let texts = elements.filter_map(|element| extract.from(element));
            texts.take(limit).map(|text| Value::text(&text)).collect()
        });
        values.map_err(|error| error.record_on(response))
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
