//! Evaluates simple selectors on the stream of tags, several times as fast as building a tree.
//!
//! The result must equal that of a tree. The scanner does not supply omitted tags or move misplaced
//! elements, so it gives up wherever those could matter, and the caller builds a tree instead.

use std::borrow::Cow;
use std::ops::Range;

use selectors::attr::{AttrSelectorOperator, CaseSensitivity, ParsedCaseSensitivity};
use selectors::parser::{Combinator, Component};

use super::element::Element;
use super::lexer::{Content, Lexer, TextContext, Token, decode};
use super::parse::with_line_feeds;
use super::pseudo::Html;
use super::render::VOID_ELEMENTS;
use super::selector::Selector;
use super::tree::DEPTH_MAX;

/// Elements whose start tag can be left out.
const OPTIONAL_START_TAG: [&str; 6] = ["html", "head", "body", "tbody", "tr", "colgroup"];
/// Elements whose content need not be what lies between their tags: the end tag is optional, or a
/// parser moves, hides, or drops part of the content.
const IRREGULAR_CONTENT: [&str; 24] = [
    "html", "head", "body", "p", "li", "dt", "dd", "option", "optgroup", "rt", "rp", "table",
    "caption", "colgroup", "thead", "tbody", "tfoot", "tr", "td", "th", "template", "pre",
    "textarea", "listing",
];

/// What to take from an element that matches.
#[derive(Debug, Clone, Copy)]
pub enum Extract<'a> {
    /// Its text without surrounding white space, the `value` of `input`, or the `content` of
    /// `meta`.
    Value,
    /// This attribute. Elements without it are skipped.
    Attribute(&'a str),
}

/// Where the value of a particular element comes from.
enum ValueSource<'a> {
    Text,
    /// An element without this attribute has no value.
    Attribute(&'a str),
    /// An element without this attribute has an empty value.
    AttributeOrEmpty(&'a str),
}

impl<'a> Extract<'a> {
    fn source(self, tag_name: &str) -> ValueSource<'a> {
        match (self, tag_name) {
            (Self::Attribute(name), _) => ValueSource::Attribute(name),
            (Self::Value, "input") => ValueSource::AttributeOrEmpty("value"),
            (Self::Value, "meta") => ValueSource::AttributeOrEmpty("content"),
            (Self::Value, _) => ValueSource::Text,
        }
    }

    /// Extracts the value from an element of a tree.
    #[must_use]
    pub fn from(self, element: Element<'_>) -> Option<String> {
        match self.source(element.name()) {
            ValueSource::Text => Some(element.text().trim_ascii().to_owned()),
            ValueSource::Attribute(name) => element.attribute(name).map(str::to_owned),
            ValueSource::AttributeOrEmpty(name) => {
                Some(element.attribute(name).unwrap_or_default().to_owned())
            }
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
    attributes: Vec<AttributeCondition>,
}

struct AttributeCondition {
    name: String,
    /// `None` if the attribute only has to exist.
    test: Option<ValueTest>,
}

/// A comparison with the value of an attribute, such as `^=http`.
struct ValueTest {
    operator: AttrSelectorOperator,
    expected: String,
    case: CaseSensitivity,
}

impl ValueTest {
    fn case_sensitive(operator: AttrSelectorOperator, expected: &str) -> Self {
        Self { operator, expected: expected.to_owned(), case: CaseSensitivity::CaseSensitive }
    }

    /// Whether a page might write the expected value with character references or other line
    /// endings. Such selectors are left to the tree, which handles all of these forms.
    fn may_be_escaped(&self) -> bool {
        !self.expected.chars().all(|c| c.is_ascii_alphanumeric() || "_-$.#[]*^~".contains(c))
    }

    /// Tests the decoded value. Returns `None` if decoding it needs a tree.
    #[inline]
    fn accepts(&self, raw_value: &str) -> Option<bool> {
        if !raw_value.contains('&') {
            return Some(self.operator.eval_str(raw_value, &self.expected, self.case));
        }

        let mut value = String::with_capacity(raw_value.len());
        decode(raw_value, TextContext::Attribute, |piece| value.push_str(piece))?;
        Some(self.operator.eval_str(&value, &self.expected, self.case))
    }
}

impl Compound {
    /// Adds a condition. Returns `None` if evaluating it needs a tree.
    fn add(&mut self, condition: &Component<Html>) -> Option<()> {
        match condition {
            Component::LocalName(name) => self.require_name(name.lower_name.as_ref()),
            Component::ID(id) => {
                let test = ValueTest::case_sensitive(AttrSelectorOperator::Equal, id.as_ref());
                self.require_attribute("id", Some(test))
            }
            Component::Class(name) => {
                let test = ValueTest::case_sensitive(AttrSelectorOperator::Includes, name.as_ref());
                self.require_attribute("class", Some(test))
            }
            Component::AttributeInNoNamespaceExists { local_name_lower, .. } => {
                self.require_attribute(local_name_lower.as_ref(), None)
            }
            Component::AttributeInNoNamespace { local_name, operator, value, case_sensitivity } => {
                let expected = value.as_ref().to_owned();
                let case = case_sensitivity_in_html(*case_sensitivity);
                let test = ValueTest { operator: *operator, expected, case };
                self.require_attribute(local_name.as_ref(), Some(test))
            }
            _ => None,
        }
    }

    fn require_name(&mut self, name: &str) -> Option<()> {
        // Such an element can be in the tree although the page has no tag for it.
        if OPTIONAL_START_TAG.contains(&name) {
            return None;
        }
        self.name = Some(name.to_owned());
        Some(())
    }

    fn require_attribute(&mut self, name: &str, test: Option<ValueTest>) -> Option<()> {
        if test.as_ref().is_some_and(ValueTest::may_be_escaped) {
            return None;
        }
        self.attributes.push(AttributeCondition { name: name.to_owned(), test });
        Some(())
    }

    /// Whether the start tag that the lexer has just read meets all conditions.
    /// Returns `None` if only a tree can tell.
    fn matches(&self, name: &str, lexer: &Lexer<'_>) -> Option<bool> {
        if self.name.as_ref().is_some_and(|wanted| wanted != name) {
            return Some(false);
        }

        for condition in &self.attributes {
            let Some(value) = raw_attribute(lexer, &condition.name) else { return Some(false) };
            if let Some(test) = &condition.test
                && !test.accepts(value)?
            {
                return Some(false);
            }
        }
        Some(true)
    }
}

/// Case is ignored with the flag `i`, and for certain attributes of HTML, such as `type`.
const fn case_sensitivity_in_html(parsed: ParsedCaseSensitivity) -> CaseSensitivity {
    match parsed {
        ParsedCaseSensitivity::CaseSensitive | ParsedCaseSensitivity::ExplicitCaseSensitive => {
            CaseSensitivity::CaseSensitive
        }
        _ => CaseSensitivity::AsciiCaseInsensitive,
    }
}

/// The value of an attribute of the last start tag, without decoding.
fn raw_attribute<'a>(lexer: &Lexer<'a>, name: &str) -> Option<&'a str> {
    let mut attributes = lexer.attributes.iter();
    let found = attributes
        .find(|attribute| lexer.text[attribute.name.clone()].eq_ignore_ascii_case(name))?;
    Some(&lexer.text[found.value.clone()])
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
        let mut scanner = Scanner {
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
        while at < page.len() && (scanner.found.len() < limit || scanner.open_tables > 0) {
            at = scanner.read_token(at)?;
        }

        scanner.found.truncate(limit);
        // If a matching element was never closed, only a tree can tell where its text ends.
        scanner.text.is_none().then_some(scanner.found)
    }
}

/// An element whose end tag has not been read.
struct OpenElement<'a> {
    name: Cow<'a, str>,
    /// The number of leading compounds that this element and its ancestors match, which is the
    /// index of the compound to try on its children. The last compound is never counted.
    matched: usize,
    /// Whether the result depends on where the element ends, because it matches an outer compound
    /// or its text is being collected.
    end_matters: bool,
    /// Whether its children are SVG or MathML.
    is_foreign: bool,
}

/// One pass over a page. Its methods return `None` to give up.
struct Scanner<'a> {
    compounds: &'a [Compound],
    extract: Extract<'a>,
    lexer: Lexer<'a>,
    open: Vec<OpenElement<'a>>,
    open_tables: usize,
    /// Whether the position is in a table, but in none of its cells.
    is_between_cells: bool,
    /// The text so far of the element that matched, while it is open.
    text: Option<String>,
    found: Vec<String>,
}

impl<'a> Scanner<'a> {
    /// Processes the token at an offset, and returns the offset at which to continue.
    fn read_token(&mut self, at: usize) -> Option<usize> {
        let (token, end) = self.lexer.token(at)?;
        match token {
            Token::Start { name, is_self_closing } => {
                return self.start_tag(self.lowercase_name(name), is_self_closing, end);
            }
            Token::End(name) => self.end_tag(&self.lowercase_name(name))?,
            Token::Text(text) => self.add_text(text, Content::Escapable)?,
            Token::Comment(_) | Token::Doctype(_) => {}
        }
        Some(end)
    }

    fn lowercase_name(&self, range: Range<usize>) -> Cow<'a, str> {
        let name = &self.lexer.text[range];
        let has_capitals = name.bytes().any(|byte| byte.is_ascii_uppercase());
        if has_capitals { name.to_ascii_lowercase().into() } else { name.into() }
    }

    /// Matches the start tag that ends at offset `end` against the selector, and opens its element.
    /// Returns the offset at which to continue.
    fn start_tag(
        &mut self,
        name: Cow<'a, str>,
        is_self_closing: bool,
        end: usize,
    ) -> Option<usize> {
        // A tree drops a line feed at the start of these, and hides the content of templates.
        let alters_text = self.text.is_some() && matches!(&*name, "pre" | "listing" | "textarea");
        // `DEPTH_MAX` is the nesting limit of trees, and also bounds the search in `end_tag`.
        if alters_text || name == "template" || self.open.len() == DEPTH_MAX {
            return None;
        }
        if self.open_tables > 0 || name == "table" {
            self.start_in_table(&name)?;
        }

        let parent = self.open.last();
        let mut matched = parent.map_or(0, |parent| parent.matched);
        let is_foreign =
            parent.is_some_and(|parent| parent.is_foreign) || matches!(&*name, "svg" | "math");
        // `/>` closes an element only in SVG and MathML. In HTML, the name decides.
        let is_empty = if is_foreign { is_self_closing } else { VOID_ELEMENTS.contains(&&*name) };

        // A match of the last compound is a result. A match of an outer compound lets the
        // descendants of this element try the next compound.
        let is_match = self.compounds[matched].matches(&name, &self.lexer)?;
        let end_matters = if is_match && matched + 1 == self.compounds.len() {
            self.extract_value(&name, is_empty)?;
            self.text.is_some()
        } else {
            matched += usize::from(is_match);
            is_match
        };
        if end_matters && IRREGULAR_CONTENT.contains(&&*name) {
            return None;
        }
        if is_empty {
            return Some(end);
        }

        // `Content` says whether an element contains tags or only text. It is `None` for
        // `plaintext`, which never ends.
        let content = if is_foreign { Content::Markup } else { Content::of(&name)? };
        let is_foreign = is_foreign && !has_html_children(&name);
        if content == Content::Markup {
            self.open.push(OpenElement { name, matched, end_matters, is_foreign });
            return Some(end);
        }

        // An element such as `script` contains only text, so it is read and closed at once.
        let (text, end) = self.lexer.text_content(&name, end)?;
        self.open.push(OpenElement { name: name.clone(), matched, end_matters, is_foreign });
        self.add_text(text, content)?;
        self.end_tag(&name)?;
        Some(end)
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

    /// Records the value of an element that matches the selector, or starts to collect its text.
    fn extract_value(&mut self, tag_name: &str, is_empty: bool) -> Option<()> {
        // A match within a match would be recorded first, which is the wrong order.
        if self.text.is_some() {
            return None;
        }

        let raw_value = match self.extract.source(tag_name) {
            ValueSource::Attribute(name) => raw_attribute(&self.lexer, name),
            ValueSource::AttributeOrEmpty(name) => raw_attribute(&self.lexer, name).or(Some("")),
            ValueSource::Text if is_empty => Some(""),
            ValueSource::Text => {
                self.text = Some(String::new());
                return Some(());
            }
        };

        let Some(raw_value) = raw_value else { return Some(()) };
        let mut value = String::with_capacity(raw_value.len());
        if !raw_value.is_empty() {
            decode(&normalized(raw_value)?, TextContext::Attribute, |piece| value.push_str(piece))?;
        }
        self.found.push(value);
        Some(())
    }

    /// Closes the innermost element with this name, and all elements within it. Ignores a stray
    /// tag.
    fn end_tag(&mut self, name: &str) -> Option<()> {
        if self.open_tables > 0 {
            self.end_in_table(name);
        }

        let Some(at) = self.open.iter().rposition(|open| open.name == name) else {
            return Some(());
        };
        // An inner element lacks its end tag, so only a tree can tell where it ends.
        if self.open[at + 1..].iter().any(|inner| inner.end_matters) {
            return None;
        }

        // While text is collected, the innermost element whose end matters is the match.
        if self.open[at].end_matters
            && let Some(text) = self.text.take()
        {
            self.found.push(text.trim_ascii().to_owned());
        }
        self.open.truncate(at);
        Some(())
    }

    /// Adds to the text of the matching element, if one is open.
    fn add_text(&mut self, range: Range<usize>, content: Content) -> Option<()> {
        let Some(text) = &mut self.text else { return Some(()) };
        let written = normalized(&self.lexer.text[range])?;
        if content == Content::Raw {
            text.push_str(&written);
            return Some(());
        }
        decode(&written, TextContext::Element, |piece| text.push_str(piece))
    }
}

/// Whether the children of an SVG or MathML element are HTML again.
#[inline]
fn has_html_children(name: &str) -> bool {
    matches!(name, "foreignobject" | "desc" | "title" | "mi" | "mo" | "mn" | "ms" | "mtext")
}

/// Normalizes line endings as a parser does. Returns `None` if the text has a NUL, which a parser
/// drops or replaces depending on its context.
fn normalized(text: &str) -> Option<Cow<'_, str>> {
    (!text.contains('\0')).then(|| with_line_feeds(text))
}
