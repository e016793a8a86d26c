//! Parses HTML as a browser does before it runs any script, and finds elements by CSS selector.
//!
//! `lexer` splits a page into tokens. `direct` builds a [`Tree`] from them, unless the page needs
//! the repairs of html5ever, which builds it through `builder`. `page_start` lets a search end
//! the parsing early. `selector` and `k6` compile selectors, and `matching` evaluates them on a tree.
//!
//! ```
//! use hyperscale_document::html::{Selector, parse};
//!
//! let page = parse("<ul><li>a<li class=on>b</ul>", &mut |_| true);
//! let selector = Selector::css("ul > .on").unwrap();
//!
//! assert_eq!(page.select(&selector, &|| true).next().unwrap().text(), "b");
//! ```

mod builder;
mod chain;
mod direct;
mod element;
mod k6;
mod lexer;
mod matching;
mod names;
mod page_start;
mod parse;
mod pseudo;
mod references;
mod render;
mod selector;
#[cfg(test)]
mod tests;
mod tree;

pub use element::Element;
pub use page_start::PageStart;
#[cfg(any(test, fuzzing))]
pub use parse::compare_with_html5ever;
pub use parse::{is_within_limits, parse, parse_until, with_line_feeds};
pub use references::{escape, unescape};
pub use selector::{Selector, SelectorError};
pub use tree::{Attribute, DEPTH_MAX, Data, Link, NODES_MAX, Node, Tree};
