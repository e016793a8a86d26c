//! The forms of an HTML page, and the resources that a browser loads for it.

use hyperscale_document::html::{Element, Tree};

use super::form::{Form, base_of, form_of};
use super::parse_html;
use crate::EvalError;
use crate::pattern::kept_css;

/// A page, parsed.
#[derive(Debug)]
pub struct Document(Tree);

/// The link to what a browser loads for an element.
fn resource_of(element: Element<'_>) -> Option<&str> {
    let is = |name, wanted: &str| {
        element.attribute(name).is_some_and(|it| it.eq_ignore_ascii_case(wanted))
    };
    let has_relation = |wanted: &str| {
        let mut relations = element.attribute("rel").unwrap_or_default().split_ascii_whitespace();
        relations.any(|relation| relation.eq_ignore_ascii_case(wanted))
    };
    match element.name() {
        "img" if !is("loading", "lazy") => element.attribute("src"),
        "script" if element.attribute("nomodule").is_none() => element.attribute("src"),
        "input" if is("type", "image") => element.attribute("src"),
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
        parse_html(text).map(Self).map_err(|(_, why)| EvalError(why))
    }

    /// The form that a CSS selector finds first, or whose button it finds.
    ///
    /// # Errors
    ///
    /// If the selector matches no form or submit button, or the form is unsupported.
    pub fn form(&self, selector: &str) -> Result<Form, EvalError> {
        let css = kept_css(selector)?;
        let found = css.search(&self.0, |all| all.next()).map_err(|(_, why)| EvalError(why))?;
        let form =
            found.ok_or_else(|| "it finds nothing".to_owned()).and_then(|it| form_of(&self.0, it));
        form.map_err(EvalError)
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
