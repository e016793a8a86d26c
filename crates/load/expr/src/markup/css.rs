//! CSS selectors, with the semantics that they have on a browser's DOM. No tree is built if
//! streaming the tags gives the same result.

use std::cell::Cell;

use hyperscale_document::html::{Element, Extract, Selector, SelectorError, StreamSelector, Tree};
use hyperscale_plan::expr::Value;

use super::{Refusal, media_type, refuse};
use crate::pattern_error::PatternError;
use crate::pattern_length::check_length;
use crate::{EvalError, ResponseFields, Unreadable};

/// Most brackets in a selector: the parser follows them by recursion.
const BRACKETS_MAX: usize = 32;
/// Thousands of steps through a page that a search may take: some tenths of a second, in which the
/// core does nothing else.
const THOUSANDS_MAX: u32 = 16_000;

/// A compiled selector.
pub(crate) struct Css {
    selector: Selector,
    /// The attribute that is wanted instead of the text.
    attribute: Option<String>,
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
        let (text, attribute) = match text.strip_suffix(')').and_then(|t| t.rsplit_once("::attr("))
        {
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
        is_first: bool,
    ) -> Result<Vec<Value>, EvalError> {
        let text = response.text()?;
        let kind = media_type(response);
        if kind.ends_with("xml") && !kind.contains("html") && !text.is_empty() {
            let why = "the body is XML, which `css` would misread as HTML; use `xpath`".to_owned();
            return Err(refuse(response, &(Unreadable::Broken, why)));
        }

        // The stream is tried even if the tree exists. They can differ on misnested tags, and the
        // result must not depend on which other captures the step has.
        let stream = self.stream.as_ref();
        let extract = self.attribute.as_deref().map_or(Extract::Value, Extract::Attribute);
        let limit = if is_first { 1 } else { usize::MAX };
        if let Some(found) = stream.and_then(|stream| stream.find(text, extract, limit)) {
            return Ok(found.iter().map(|text| Value::text(text)).collect());
        }
        let page = response.trees().html(text).map_err(|why| refuse(response, why))?;
        let values = self.search(page, |all| {
            let texts = all.filter_map(|element| extract.from(element));
            texts.take(limit).map(|text| Value::text(&text)).collect()
        });
        values.map_err(|why| refuse(response, &why))
    }

    /// Lets `take` read the elements that match, unless finding them takes too long.
    pub(super) fn search<'t, T>(
        &self,
        page: &'t Tree,
        take: impl FnOnce(&mut dyn Iterator<Item = Element<'t>>) -> T,
    ) -> Result<T, Refusal> {
        let thousands = Cell::new(0);
        let is_in_time = || thousands.get() <= THOUSANDS_MAX;
        let may_continue = || {
            thousands.update(|count: u32| count.saturating_add(1));
            is_in_time()
        };
        let taken = take(&mut page.select(&self.selector, &may_continue));
        let too_large =
            || (Unreadable::TooLarge, "the page is too large for this selector".to_owned());
        is_in_time().then_some(taken).ok_or_else(too_large)
    }
}
