//! Simple selectors on the stream of tags, which is several times as fast as building a tree.
//!
//! The stream does not know the tags that HTML lets authors leave out, so it gives up wherever
//! those could matter.

use std::borrow::Cow;
use std::ops::Range;

use selectors::attr::{AttrSelectorOperator, CaseSensitivity, ParsedCaseSensitivity};
use selectors::parser::{Combinator, Component};

use super::element::Element;
use super::lexer::{Content, Lexer, Token, decode};
use super::parse::with_line_feeds;
use super::pseudo::Html;
use super::render::VOID;
use super::selector::Selector;
use super::tree::DEPTH_MAX;

/// Elements whose start tag can be left out.
const IMPLIED: [&str; 6] = ["html", "head", "body", "tbody", "tr", "colgroup"];
/// Elements that end without an end tag, and those whose content is not simply what follows.
const LOOSE: [&str; 24] = [
    "html", "head", "body", "p", "li", "dt", "dd", "option", "optgroup", "rt", "rp", "table",
    "caption", "colgroup", "thead", "tbody", "tfoot", "tr", "td", "th", "template", "pre",
    "textarea", "listing",
];

/// What to take from an element that matches.
#[derive(Debug, Clone, Copy)]
pub enum Extract<'a> {
    /// Its text without surrounding white space, the `value` of `input`, or the `content` of `meta`.
    Value,
    /// This attribute. Elements without it are skipped.
    Attribute(&'a str),
}

impl<'a> Extract<'a> {
    /// The attribute to read, and the result if it is missing; `None` for the text.
    fn attribute(self, element: &str) -> Option<(&'a str, Option<String>)> {
        match (self, element) {
            (Self::Attribute(name), _) => Some((name, None)),
            (Self::Value, "input") => Some(("value", Some(String::new()))),
            (Self::Value, "meta") => Some(("content", Some(String::new()))),
            (Self::Value, _) => None,
        }
    }

    /// Takes it from an element of a tree.
    #[must_use]
    pub fn from(self, element: Element<'_>) -> Option<String> {
        match self.attribute(element.name()) {
            Some((name, default)) => element.attribute(name).map(str::to_owned).or(default),
            None => Some(element.text().trim_ascii().to_owned()),
        }
    }
}

/// A selector of elements within elements, such as `form#login input[name=csrf]`.
pub struct StreamSelector {
    /// Outermost first; never empty.
    compounds: Vec<Compound>,
}

/// The conditions for one element.
#[derive(Default)]
struct Compound {
    name: Option<String>,
    attributes: Vec<(String, Option<ValueTest>)>,
}

struct ValueTest(AttrSelectorOperator, String, CaseSensitivity);

impl Compound {
    /// `None` if the condition needs a tree.
    fn add(&mut self, condition: &Component<Html>) -> Option<()> {
        let exact = |operator, value: &str| {
            Some(ValueTest(operator, value.to_owned(), CaseSensitivity::CaseSensitive))
        };
        let (name, test) = match condition {
            Component::LocalName(name) => {
                let name = name.lower_name.as_ref();
                self.name = Some(name.to_owned());
                return (!IMPLIED.contains(&name)).then_some(());
            }
            Component::ID(id) => ("id", exact(AttrSelectorOperator::Equal, id.as_ref())),
            Component::Class(name) => {
                ("class", exact(AttrSelectorOperator::Includes, name.as_ref()))
            }
            Component::AttributeInNoNamespaceExists { local_name_lower, .. } => {
                (local_name_lower.as_ref(), None)
            }
            Component::AttributeInNoNamespace { local_name, operator, value, case_sensitivity } => {
                let case = match case_sensitivity {
                    ParsedCaseSensitivity::CaseSensitive
                    | ParsedCaseSensitivity::ExplicitCaseSensitive => {
                        CaseSensitivity::CaseSensitive
                    }
                    _ => CaseSensitivity::AsciiCaseInsensitive,
                };
                (local_name.as_ref(), Some(ValueTest(*operator, value.as_ref().to_owned(), case)))
            }
            _ => return None,
        };
        // Values are compared without decoding them, which is only right for characters that
        // authors write as themselves.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-$.#[]*^~".contains(c);
        test.as_ref().is_none_or(|test| test.1.chars().all(is_plain)).then(|| {
            self.attributes.push((name.to_owned(), test));
        })
    }

    fn matches(&self, name: &str, lexer: &Lexer<'_>) -> bool {
        self.name.as_ref().is_none_or(|wanted| wanted == name)
            && self.attributes.iter().all(|(name, test)| {
                attribute(lexer, name).is_some_and(|value| {
                    test.as_ref().is_none_or(|test| test.0.eval_str(value, &test.1, test.2))
                })
            })
    }
}

/// The value of an attribute of the last start tag, as it is written.
fn attribute<'a>(lexer: &Lexer<'a>, wanted: &str) -> Option<&'a str> {
    let mut all = lexer.attributes.iter().cloned();
    let found = all.find(|(name, _)| lexer.text[name.clone()].eq_ignore_ascii_case(wanted));
    found.map(|(_, value)| &lexer.text[value])
}

impl StreamSelector {
    /// `None` if the selector needs a tree.
    #[must_use]
    pub fn new(selector: &Selector) -> Option<Self> {
        let [selector] = selector.list.slice() else { return None };
        let mut compounds = vec![Compound::default()];
        for component in selector.iter_raw_parse_order_from(0) {
            match component {
                Component::Combinator(Combinator::Descendant) => {
                    compounds.push(Compound::default())
                }
                condition => compounds.last_mut()?.add(condition)?,
            }
        }
        Some(Self { compounds })
    }

    /// The values of the first `limit` elements that match; `None` if only a tree can tell.
    #[must_use]
    pub fn find(&self, page: &str, extract: Extract<'_>, limit: usize) -> Option<Vec<String>> {
        let mut scan = Scan {
            compounds: &self.compounds,
            extract,
            lexer: Lexer::new(page),
            open: Vec::new(),
            open_tables: 0,
            is_between_cells: false,
            text: None,
            found: Vec::new(),
        };
        let mut at = 0;
        // A table is read to its end, because a misplaced element in it can become the first match.
        while at < page.len() && (scan.found.len() < limit || scan.open_tables > 0) {
            at = scan.token(at)?;
        }
        scan.found.truncate(limit);
        scan.text.is_none().then_some(scan.found)
    }
}

/// An element whose end tag has not been read.
struct Open<'a> {
    name: Cow<'a, str>,
    /// How many compounds it and its ancestors match.
    matched: usize,
    /// Whether the result depends on where it ends.
    is_watched: bool,
    /// Whether its children are SVG or MathML.
    is_foreign: bool,
}

/// Its methods return `None` to give up.
struct Scan<'a> {
    compounds: &'a [Compound],
    extract: Extract<'a>,
    lexer: Lexer<'a>,
    open: Vec<Open<'a>>,
    open_tables: usize,
    /// Whether the position is in a table, but in none of its cells.
    is_between_cells: bool,
    /// The text so far of the element that matched, while it is open.
    text: Option<String>,
    found: Vec<String>,
}

impl<'a> Scan<'a> {
    fn token(&mut self, at: usize) -> Option<usize> {
        let (token, end) = self.lexer.token(at)?;
        match token {
            Token::Start { name, is_self_closing } => {
                return self.start(self.name(name), is_self_closing, end);
            }
            Token::End(name) => self.end(&self.name(name))?,
            Token::Text(text) => self.add_text(text, Content::Escapable)?,
            Token::Comment(_) | Token::Doctype(_) => {}
        }
        Some(end)
    }

    fn name(&self, range: Range<usize>) -> Cow<'a, str> {
        let name = &self.lexer.text[range];
        let has_capitals = name.bytes().any(|byte| byte.is_ascii_uppercase());
        if has_capitals { name.to_ascii_lowercase().into() } else { name.into() }
    }

    fn start(&mut self, name: Cow<'a, str>, is_self_closing: bool, end: usize) -> Option<usize> {
        // The parser drops a line break at the start of these.
        let alters_text = self.text.is_some() && matches!(&*name, "pre" | "listing" | "textarea");
        if alters_text || name == "template" || self.open.len() == DEPTH_MAX {
            return None;
        }
        if self.open_tables > 0 || name == "table" {
            self.start_in_table(&name)?;
        }

        let parent = self.open.last();
        let mut matched = parent.map_or(0, |parent| parent.matched);
        let is_foreign = parent.is_some_and(|it| it.is_foreign) || matches!(&*name, "svg" | "math");
        let is_empty = if is_foreign { is_self_closing } else { VOID.contains(&&*name) };
        let mut is_watched = self.compounds[matched].matches(&name, &self.lexer);
        if is_watched && matched + 1 == self.compounds.len() {
            is_watched = self.take(&name, is_empty)?;
        } else {
            matched += usize::from(is_watched);
        }
        if is_watched && LOOSE.contains(&&*name) {
            return None;
        }
        if is_empty {
            return Some(end);
        }
        let content = if is_foreign { Content::Markup } else { Content::of(&name)? };
        // These contain HTML again.
        let is_foreign = is_foreign
            && !matches!(
                &*name,
                "foreignobject" | "desc" | "title" | "mi" | "mo" | "mn" | "ms" | "mtext"
            );
        if content == Content::Markup {
            self.open.push(Open { name, matched, is_watched, is_foreign });
            return Some(end);
        }
        let (text, end) = self.lexer.text_content(&name, end)?;
        self.open.push(Open { name: name.clone(), matched, is_watched, is_foreign });
        self.add_text(text, content)?;
        self.end(&name).map(|()| end)
    }

    /// Gives up at an element between cells, which a browser may move in front of its table.
    fn start_in_table(&mut self, name: &str) -> Option<()> {
        match name {
            "td" | "th" | "caption" => self.is_between_cells = false,
            "tr" | "tbody" | "thead" | "tfoot" | "colgroup" | "col" => self.is_between_cells = true,
            _ if self.is_between_cells => return None,
            "table" => {
                self.open_tables += 1;
                self.is_between_cells = true;
            }
            _ => {}
        }
        Some(())
    }

    fn end_in_table(&mut self, name: &str) {
        match name {
            "td" | "th" | "caption" | "tr" | "tbody" | "thead" | "tfoot" => {
                self.is_between_cells = true;
            }
            "table" => {
                self.open_tables -= 1;
                self.is_between_cells = false;
            }
            _ => {}
        }
    }

    /// Takes the value of an element that matches, or starts to collect its text and returns true.
    fn take(&mut self, name: &str, is_empty: bool) -> Option<bool> {
        if self.text.is_some() {
            return None;
        }
        match self.extract.attribute(name) {
            Some((name, default)) => match attribute(&self.lexer, name) {
                Some(written) => {
                    let mut value = String::with_capacity(written.len());
                    decode(&normalized(written)?, true, |piece| value.push_str(piece))?;
                    self.found.push(value);
                }
                None => self.found.extend(default),
            },
            None if is_empty => self.found.push(String::new()),
            None => self.text = Some(String::new()),
        }
        Some(self.text.is_some())
    }

    fn end(&mut self, name: &str) -> Option<()> {
        if self.open_tables > 0 {
            self.end_in_table(name);
        }

        let Some(at) = self.open.iter().rposition(|open| open.name == name) else {
            return Some(());
        };
        if self.open[at + 1..].iter().any(|inner| inner.is_watched) {
            return None;
        }
        // While text is collected, the innermost watched element is the one that matched.
        if self.open[at].is_watched
            && let Some(text) = self.text.take()
        {
            self.found.push(text.trim_ascii().to_owned());
        }
        self.open.truncate(at);
        Some(())
    }

    fn add_text(&mut self, range: Range<usize>, content: Content) -> Option<()> {
        let Some(text) = &mut self.text else { return Some(()) };
        let written = normalized(&self.lexer.text[range])?;
        if content == Content::Raw {
            text.push_str(&written);
            return Some(());
        }
        decode(&written, false, |piece| text.push_str(piece))
    }
}

/// With line ends as the parser leaves them; `None` if it has a NUL, whose fate depends on its place.
fn normalized(text: &str) -> Option<Cow<'_, str>> {
    (!text.contains('\0')).then(|| with_line_feeds(text))
}
