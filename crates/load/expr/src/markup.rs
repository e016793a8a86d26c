//! Values in HTML and XML, by CSS selectors and XPaths.

mod compiled_xpath;
mod css;
mod error;
mod form;
mod nodes;
mod outline;
mod page;
mod paths;
mod search;
#[cfg(test)]
mod tests;
mod xml;
mod xpath;

use std::cell::OnceCell;

pub(crate) use css::Css;
use error::MarkupError;
pub use form::{FieldValue, Form};
use hyperscale_document::html::{self, PageStart, Tree};
use nodes::Nodes;
pub use outline::{ControlKind, ControlOutline, FormOutline};
pub use page::Document;
pub(crate) use xpath::XPath;

use crate::ResponseFields;

/// The matches that a search must find.
#[derive(Clone, Copy)]
pub(crate) enum Matches {
    First,
    All,
}

impl Matches {
    const fn limit(self) -> usize {
        match self {
            Self::First => 1,
            Self::All => usize::MAX,
        }
    }
}

/// The `content-type` of a response, in lower case and without parameters.
fn media_type(response: &dyn ResponseFields) -> String {
    let header = response.header("content-type").unwrap_or_default();
    header.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// The trees of a response, which all checks and captures of its step share.
#[derive(Debug, Default)]
pub struct Trees {
    html: OnceCell<Result<Box<Tree>, MarkupError>>,
    nodes: OnceCell<Result<Nodes, MarkupError>>,
}

impl Trees {
    /// The page as a browser builds it before it runs any script.
    fn html(&self, text: &str) -> Result<&Tree, &MarkupError> {
        self.html.get_or_init(|| parse_html(text).map(Box::new)).as_deref()
    }

    /// As [`Self::html`], but returns `None` if the start of the page is enough for the caller.
    fn html_unless(
        &self,
        text: &str,
        is_enough: &mut dyn FnMut(PageStart<'_>) -> bool,
    ) -> Option<Result<&Tree, &MarkupError>> {
        if let Some(Ok(tree)) = self.html.get() {
            return Some(Ok(tree));
        }

        let mut has_stopped = false;
        let parsed = parse_html_until(text, &mut |start| {
            has_stopped = is_enough(start);
            has_stopped
        });
        (!has_stopped).then(|| self.html.get_or_init(|| parsed.map(Box::new)).as_deref())
    }

    /// The document as XPaths see it.
    fn nodes(&self, text: &str, media_type: &str) -> Result<&Nodes, &MarkupError> {
        self.nodes.get_or_init(|| self.parse_nodes(text, media_type)).as_ref()
    }

    /// Parses a document as XML or as HTML, depending on its media type and its first characters.
    fn parse_nodes(&self, text: &str, media_type: &str) -> Result<Nodes, MarkupError> {
        let trimmed = text.trim_ascii_start();
        let has_xml_declaration = trimmed.starts_with("<?xml");
        let is_labeled_html = media_type.contains("html");

        // If the document is clearly meant as XML, its errors are reported.
        if !is_labeled_html
            && (has_xml_declaration || (media_type.ends_with("xml") && trimmed.starts_with('<')))
        {
            return xml::parse(trimmed);
        }

        // Many servers label every response as HTML, so a declaration overrides the label.
        let may_be_xml = has_xml_declaration || !is_labeled_html;
        if may_be_xml {
            let parsed = xml::parse(trimmed);
            // HTML cannot declare entities, so its parser would take their names for text.
            if parsed.is_ok() || xml::declares_entities(trimmed) {
                return parsed;
            }
        }

        let page = self.html(text).map_err(Clone::clone)?;
        Nodes::of_html(page, text.len())
    }
}

fn parse_html(text: &str) -> Result<Tree, MarkupError> {
    parse_html_until(text, &mut |_| false)
}

fn parse_html_until(
    text: &str,
    is_enough: &mut dyn FnMut(PageStart<'_>) -> bool,
) -> Result<Tree, MarkupError> {
    // A response can be a fragment of a table, whose tags the parser would drop outside of one.
    let first_tag = text
        .trim_ascii_start()
        .strip_prefix('<')
        .and_then(|rest| rest.split([' ', '>', '\n', '\r', '\t']).next());
    let is_table_fragment =
        first_tag.is_some_and(|name| ["tr", "td", "th", "tbody", "thead"].contains(&name));
    let in_table = is_table_fragment.then(|| format!("<table>{text}"));

    let mut fits = true;
    let mut may_continue = |tree: &Tree| {
        fits = fits && html::is_within_limits(tree);
        fits
    };
    let tree = html::parse_until(in_table.as_deref().unwrap_or(text), &mut may_continue, is_enough);
    if fits { Ok(tree) } else { Err(MarkupError::TooManyNodes) }
}
