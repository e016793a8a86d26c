//! Values in HTML and XML, by CSS selectors and XPaths.

mod css;
mod form;
mod nodes;
mod page;
mod paths;
#[cfg(test)]
mod tests;
mod xml;
mod xpath;

use std::cell::OnceCell;

pub(crate) use css::Css;
pub use form::{FieldValue, Form};
use hyperscale_document::html::{self, DEPTH_MAX, NODES_MAX, Tree};
use nodes::Nodes;
pub use page::Document;
pub(crate) use xpath::XPath;

use crate::{EvalError, ResponseFields, Unreadable};

type Refusal = (Unreadable, String);

fn too_large() -> Refusal {
    let why = format!("the document has more than {DEPTH_MAX} levels or {NODES_MAX} nodes");
    (Unreadable::TooLarge, why)
}

/// Records on the response that it could not be searched, so that no `default` hides the failure.
fn refuse(response: &dyn ResponseFields, (cause, why): &Refusal) -> EvalError {
    response.note_unread(*cause, why);
    EvalError(why.clone())
}

/// The `content-type` of a response, in lower case and without parameters.
fn media_type(response: &dyn ResponseFields) -> String {
    let header = response.header("content-type").unwrap_or_default();
    header.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// The trees of a response, which all checks and captures of its step share.
#[derive(Debug, Default)]
pub struct Trees {
    html: OnceCell<Result<Box<Tree>, Refusal>>,
    nodes: OnceCell<Result<Nodes, Refusal>>,
}

impl Trees {
    /// The page as a browser builds it before it runs any script.
    fn html(&self, text: &str) -> Result<&Tree, &Refusal> {
        self.html.get_or_init(|| parse_html(text).map(Box::new)).as_deref()
    }

    /// The nodes of XML, or of HTML.
    fn nodes(&self, text: &str, kind: &str) -> Result<&Nodes, &Refusal> {
        let html = || {
            self.html(text).map_err(Clone::clone).and_then(|page| Nodes::of_html(page, text.len()))
        };
        let read = || {
            let text = text.trim_ascii_start();
            let is_declared = text.starts_with("<?xml");
            if kind.contains("html") {
                // Many servers label every response as HTML.
                let xml = is_declared.then(|| xml::parse(text).ok()).flatten();
                return xml.map_or_else(html, Ok);
            }
            if is_declared || (kind.ends_with("xml") && text.starts_with('<')) {
                return xml::parse(text);
            }
            xml::parse(text).or_else(|_not_xml| html())
        };
        self.nodes.get_or_init(read).as_ref()
    }
}

fn parse_html(text: &str) -> Result<Tree, Refusal> {
    // Pages ask for single rows, whose tags count only within a table.
    let first = text
        .trim_ascii_start()
        .strip_prefix('<')
        .and_then(|rest| rest.split([' ', '>', '\n', '\r', '\t']).next());
    let is_row = first.is_some_and(|name| ["tr", "td", "th", "tbody", "thead"].contains(&name));
    let in_table = is_row.then(|| format!("<table>{text}"));
    let mut fits = true;
    let tree = html::parse(in_table.as_deref().unwrap_or(text), &mut |tree| {
        fits = fits && html::is_within_limits(tree);
        fits
    });
    if fits { Ok(tree) } else { Err(too_large()) }
}
