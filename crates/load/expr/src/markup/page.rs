//! The forms of an HTML page, and the resources that a browser loads for it.

use hyperscale_document::html::{Element, Tree};

use super::form::{Form, FormError, base_of, form_of};
use super::outline::{FormOutline, outlines};
use super::parse_html;
use crate::EvalError;
use crate::pattern::cached_css;

/// A page, parsed.
#[derive(Debug)]
pub struct Document(Tree);

/// The link to what a browser loads for an element.
fn resource_of(element: Element<'_>) -> Option<&str> {
    let attribute_is = |name, wanted: &str| {
        element.attribute(name).is_some_and(|value| value.eq_ignore_ascii_case(wanted))
    };
    let has_relation = |wanted: &str| {
        let mut relations = element.attribute("rel").unwrap_or_default().split_ascii_whitespace();
        relations.any(|relation| relation.eq_ignore_ascii_case(wanted))
    };

    match element.name() {
        // A browser loads lazy images only near the viewport, and skips `nomodule` scripts.
        "img" if !attribute_is("loading", "lazy") => element.attribute("src"),
        "script" if element.attribute("nomodule").is_none() => element.attribute("src"),
        "input" if attribute_is("type", "image") => element.attribute("src"),
        "video" => element.attribute("poster"),
        "link"
            if ["stylesheet", "icon", "preload", "modulepreload"].into_iter().any(has_relation) =>
        {
            element.attribute("href")
        }
        _ => None,
    }
}

impl Document {
    /// Parses HTML as a browser does.
    ///
    /// # Errors
    ///
    /// If it has too many nodes or levels.
    pub fn parse(text: &str) -> Result<Self, EvalError> {
        Ok(Self(parse_html(text)?))
    }

    /// The form that a CSS selector finds first, or whose button it finds.
    ///
    /// # Errors
    ///
    /// If the selector matches no form or submit button, or the form is unsupported.
    pub fn form(&self, selector: &str) -> Result<Form, EvalError> {
        let css = cached_css(selector)?;
        let found = css.search(&self.0, |elements| elements.next())?;
        let form = found.ok_or(FormError::NoMatch).and_then(|element| form_of(&self.0, element));
        form.map_err(|error| EvalError(error.to_string()))
    }

    /// Describes all forms, in the order of the page.
    #[must_use]
    pub fn forms(&self) -> Vec<FormOutline> {
        outlines(&self.0)
    }

    /// Counts the elements that a CSS selector matches.
    ///
    /// # Errors
    ///
    /// If the selector is invalid, or the search takes too long.
    pub fn count(&self, selector: &str) -> Result<usize, EvalError> {
        let css = cached_css(selector)?;
        Ok(css.search(&self.0, |elements| elements.count())?)
    }

    /// The text of the first `title` element.
    #[must_use]
    pub fn title(&self) -> Option<String> {
        self.0.elements().find(|element| element.name() == "title").map(Element::text)
    }

    /// The `href` of its `base` element.
    #[must_use]
    pub fn base(&self) -> Option<String> {
        base_of(&self.0)
    }

    /// The links to its scripts, style sheets, and images, as they are written.
    pub fn resources(&self) -> impl Iterator<Item = &str> {
        self.0
            .elements()
            .filter_map(resource_of)
            .map(str::trim_ascii)
            .filter(|link| !link.is_empty())
    }
}
