//! Translates extractors, the post-processors that take values from a response, into captures.
//!
//! This file reads each kind of extractor into a [`Search`], which finds the matches, and an
//! [`Output`], which says which match goes into which variable. [`captures`] combines the two.
//!
//! An extractor that takes all matches fills a *match list*, from which the test computes JMeter's
//! variables `name_1`, `name_matchNr`, and so on.

mod captures;

use hyperscale_plan::CaptureFrom;

use self::captures::{MatchNumber, Output, Search};
use super::Reader;
use super::apply_to::{ApplyTo, ApplyToError};
use super::constant::PropertyError;
use super::match_list::{MatchList, MatchTemplate};
use super::pattern::{PatternError, translate_json_path, translate_regex};
use super::tree::Element;
use crate::capture::{Capture, Otherwise, UnsupportedPattern};
use crate::expression::variable;
use crate::request::Request;
use crate::text::Text;

/// The reason why an extractor is not translated.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExtractorError {
    #[error(transparent)]
    Property(#[from] PropertyError),
    #[error(transparent)]
    ApplyTo(#[from] ApplyToError),
    #[error(transparent)]
    Pattern(#[from] PatternError),
    #[error(transparent)]
    Capture(#[from] UnsupportedPattern),
    #[error("a JSON Extractor that reads a variable is not translated")]
    JsonInVariable,
    #[error("an extractor of HTML or XML in a variable is not translated")]
    MarkupInVariable,
    #[error("a path with variables is not translated")]
    VariablePath,
    #[error("its match number varies")]
    VariableMatchNumber,
    #[error("an extractor of `{field}` is not translated")]
    UnsupportedField { field: String },
    #[error("a Boundary Extractor of all matches outside the body is not translated")]
    BoundaryListOutsideBody,
}

pub(super) fn is_extractor(element: &Element) -> bool {
    element.kind() == "JSONPostProcessor" || TextExtractor::of(element).is_some()
}

/// Any extractor but the JSON Extractor. These set one variable, and have similar properties.
#[derive(Clone, Copy)]
pub(super) struct TextExtractor<'e> {
    element: &'e Element,
    syntax: Syntax,
    /// The start of the names of its properties.
    prefix: &'static str,
}

#[derive(Clone, Copy, PartialEq)]
enum Syntax {
    Regex,
    Boundary,
    Css,
    XPath,
}

impl<'e> TextExtractor<'e> {
    pub(super) fn of(element: &'e Element) -> Option<Self> {
        let (syntax, prefix) = match element.kind() {
            "RegexExtractor" => (Syntax::Regex, "RegexExtractor"),
            "BoundaryExtractor" => (Syntax::Boundary, "BoundaryExtractor"),
            "HtmlExtractor" => (Syntax::Css, "HtmlExtractor"),
            "XPathExtractor" => (Syntax::XPath, "XPathExtractor"),
            "XPath2Extractor" => (Syntax::XPath, "XPathExtractor2"),
            _ => return None,
        };
        Some(Self { element, syntax, prefix })
    }

    fn property_name(self, key: &str) -> String {
        format!("{}.{key}", self.prefix)
    }

    pub(super) fn text(self, key: &str) -> &'e str {
        self.element.text(&self.property_name(key))
    }

    /// Returns an expression for the "Field to check" of a regular expression or of boundaries.
    fn response_field(self) -> Result<&'static str, ExtractorError> {
        match self.text("useHeaders") {
            "" | "false" => Ok("body"),
            "true" => Ok("headers()"),
            "URL" => Ok("url"),
            "code" => Ok("string(status)"),
            "unescaped" => Ok("html_decode(body)"),
            field => Err(ExtractorError::UnsupportedField { field: field.to_owned() }),
        }
    }
}

/// The match lists, which must be known before any text that reads them is translated.
impl Reader<'_, '_, '_> {
    /// Records the variables for which an element captures a match list.
    pub(super) fn declare_match_lists(&mut self, element: &Element) {
        if let Some(extractor) = TextExtractor::of(element) {
            self.declare_text_match_list(extractor);
        }
        if element.kind() == "JDBCSampler" {
            // Each variable gets the values of one column.
            for name in element.text("variableNames").split(',') {
                self.match_lists.insert(name.trim().to_owned(), MatchList::default());
            }
        }
        self.declare_json_match_lists(element);
    }

    /// Declares a list if the extractor takes all matches, which a negative match number asks for.
    /// For XPath, that is also the default.
    fn declare_text_match_list(&mut self, extractor: TextExtractor<'_>) {
        let name = extractor.text("refname").trim();
        let takes_all = match extractor.syntax {
            Syntax::XPath => matches!(extractor.text("matchNumber").trim(), "" | "-1"),
            _ => extractor.text("match_number").trim().starts_with('-'),
        };

        // The template turns an item of the list into the value that JMeter would have.
        let template = match extractor.syntax {
            Syntax::Regex if self.needs_groups(extractor, name) => {
                Some(MatchTemplate::of_groups(extractor.text("template").trim()))
            }
            // Without an attribute, the extractor takes the text of an HTML element.
            Syntax::Css if extractor.text("attribute").trim().is_empty() => {
                Some(MatchTemplate::single_spaced())
            }
            _ => None,
        };
        if !takes_all {
            return;
        }

        // The template is applied where the list is read, so a list can have only one.
        let list = MatchList { template };
        let earlier = self.match_lists.insert(name.to_owned(), list.clone());
        if earlier.is_some_and(|earlier| earlier != list) {
            let message = "two extractors set one list, with different templates";
            self.note_difference(extractor.element, message);
        }
    }

    fn declare_json_match_lists(&mut self, element: &Element) {
        let mut numbers = json_setting(element, "match_numbers");
        let mut defaults = json_setting(element, "defaultValues");

        for name in json_setting(element, "referenceNames").map(str::trim) {
            let takes_all = numbers.next().unwrap_or_default().trim().starts_with('-');
            let default = defaults.next().unwrap_or_default();
            // A JSON Extractor also counts its matches when it takes only one of them.
            if takes_all || self.reads_derived_variable(name, "matchNr") {
                let template = MatchTemplate::default_for_null(default);
                self.match_lists.entry(name.to_owned()).or_insert(MatchList { template });
            }
        }
    }

    /// Whether a regular expression needs the function `groups()`. The simpler `regex` capture only
    /// finds the first group of a fixed pattern in the body.
    fn needs_groups(&self, extractor: TextExtractor<'_>, name: &str) -> bool {
        extractor.text("template") != "$1$"
            || extractor.text("regex").contains("${")
            || !matches!(extractor.text("useHeaders"), "" | "false")
            || extractor.element.text("Sample.scope") == "variable"
            || self.reads_derived_variable(name, "g")
    }
}

/// The captures.
impl Reader<'_, '_, '_> {
    /// Adds the captures of an element to a request. The element must pass [`is_extractor`].
    pub(super) fn add_extractor(
        &mut self,
        element: &Element,
        request: &mut Request,
    ) -> Result<(), ExtractorError> {
        let Some(extractor) = TextExtractor::of(element) else {
            return self.add_json_extractor(element, request);
        };

        let output = self.read_output(extractor)?;
        let apply_to = self.read_apply_to(element, "Sample.scope", request)?;
        let captures = &mut request.captures;
        let search = match extractor.syntax {
            Syntax::Regex => self.regex_search(extractor, &output, apply_to)?,
            Syntax::Boundary => self.boundary_search(extractor, &output, apply_to)?,
            Syntax::Css | Syntax::XPath if apply_to != ApplyTo::Response => {
                return Err(ExtractorError::MarkupInVariable);
            }
            Syntax::Css => return self.add_css_extractor(extractor, output, captures),
            Syntax::XPath => return self.add_xpath_extractor(extractor, output, captures),
        };
        self.add_captures(&search, &output, captures);
        Ok(())
    }

    /// Adds a JSON Extractor, which can set several variables, each from its own path.
    fn add_json_extractor(
        &mut self,
        element: &Element,
        request: &mut Request,
    ) -> Result<(), ExtractorError> {
        // JMeter's setting "Apply to" selects the response or a variable as the input. The request
        // is passed to report that its redirects and resources are not searched.
        if self.read_apply_to(element, "Sample.scope", request)? != ApplyTo::Response {
            return Err(ExtractorError::JsonInVariable);
        }
        // This option enables `name_ALL`, which the test computes wherever it is read.
        element.mark_read("JSONPostProcessor.compute_concat");

        let names = json_setting(element, "referenceNames");
        let paths = json_setting(element, "jsonPathExprs");
        let mut numbers = json_setting(element, "match_numbers");
        let mut defaults = json_setting(element, "defaultValues");
        if defaults.clone().count() != names.clone().count() {
            let message =
                "JMeter extracts nothing unless each variable has a default; the test does";
            self.note_difference(element, message);
        }

        for (name, path) in names.zip(paths) {
            // The path and the match number must be known before the test runs.
            let path = self.template(path, element);
            let number = self.template(numbers.next().unwrap_or_default(), element);
            let path = self.constant_value(&path).ok_or(ExtractorError::VariablePath)?;
            let path = translate_json_path(&path)?;
            // The expression is a plain integer only if the text is constant. 0, which an empty
            // text also gives, selects a random match, and a negative number selects all.
            let Ok(number) = self.integer_expression(&number).parse() else {
                return Err(ExtractorError::VariableMatchNumber);
            };

            let output = Output {
                name: name.trim().to_owned(),
                number: MatchNumber::new(number),
                default: Some(self.template(defaults.next().unwrap_or_default(), element)),
            };
            let search = Search::in_response(CaptureFrom::Json(path))?;
            self.add_captures(&search, &output, &mut request.captures);
        }
        Ok(())
    }

    /// Returns a property of an extractor that must be known before the test runs.
    fn extractor_constant(
        &mut self,
        extractor: TextExtractor<'_>,
        key: &str,
    ) -> Result<String, PropertyError> {
        self.constant_property(extractor.element, &extractor.property_name(key))
    }

    fn read_output(&mut self, extractor: TextExtractor<'_>) -> Result<Output, PropertyError> {
        let element = extractor.element;
        let name = self.extractor_constant(extractor, "refname")?.trim().to_owned();

        // XPath extractors have other defaults in JMeter: they take all matches, and always set
        // their variable. The others use an empty default only with "Use empty default value".
        let is_xpath = extractor.syntax == Syntax::XPath;
        let number_key = if is_xpath { "matchNumber" } else { "match_number" };
        let number = if is_xpath && extractor.text(number_key).is_empty() {
            MatchNumber::All
        } else {
            MatchNumber::new(self.integer_property(element, &extractor.property_name(number_key))?)
        };

        let uses_empty_default = extractor.text("default_empty_value") == "true" || is_xpath;
        let default = self.template(extractor.text("default"), element);
        let has_default = uses_empty_default || !default.is_empty();
        Ok(Output { name, number, default: has_default.then_some(default) })
    }

    fn regex_search(
        &mut self,
        extractor: TextExtractor<'_>,
        output: &Output,
        apply_to: ApplyTo,
    ) -> Result<Search, ExtractorError> {
        let template = self.extractor_constant(extractor, "template")?;
        let pattern = translate_regex(&self.template(extractor.text("regex"), extractor.element))?;
        let subject = self.searched_text(extractor, apply_to)?;

        if !self.needs_groups(extractor, &output.name)
            && let Some(pattern) = pattern.as_literal()
        {
            return Ok(Search::in_response(CaptureFrom::Regex(pattern.to_owned()))?);
        }
        Ok(Search::with_groups(&subject, &pattern, &template))
    }

    /// Searches for the text between two boundaries with a regular expression.
    fn boundary_search(
        &mut self,
        extractor: TextExtractor<'_>,
        output: &Output,
        apply_to: ApplyTo,
    ) -> Result<Search, ExtractorError> {
        let left = self.extractor_constant(extractor, "lboundary");
        let right = self.extractor_constant(extractor, "rboundary");
        let pattern = pattern_between(&left?, &right?);

        let subject = self.searched_text(extractor, apply_to)?;
        if subject == "body" {
            return Ok(Search::in_response(CaptureFrom::Regex(pattern))?);
        }
        // The match list is declared without a template, so its items cannot be lists of groups.
        if output.number == MatchNumber::All {
            return Err(ExtractorError::BoundaryListOutsideBody);
        }
        Ok(Search::with_groups(&subject, &pattern.as_str().into(), "$1$"))
    }

    /// Returns an expression for the text that a regular expression or boundaries are applied to.
    fn searched_text(
        &mut self,
        extractor: TextExtractor<'_>,
        apply_to: ApplyTo,
    ) -> Result<String, ExtractorError> {
        let field = extractor.response_field()?;
        if field == "url" {
            let message = "without a response, an extractor of the URL gives its default";
            self.remark(extractor.element, message);
        }

        Ok(match apply_to {
            ApplyTo::Response => field.to_owned(),
            ApplyTo::Variable(text) => text,
        })
    }

    /// Adds a CSS Selector Extractor, which takes an attribute or else the text of an element.
    fn add_css_extractor(
        &mut self,
        extractor: TextExtractor<'_>,
        output: Output,
        captures: &mut Vec<Capture>,
    ) -> Result<(), ExtractorError> {
        let attribute = self.extractor_constant(extractor, "attribute")?;
        let mut selector = self.extractor_constant(extractor, "expr")?;
        if !attribute.is_empty() {
            selector = format!("{selector}::attr({attribute})");
        }
        let search = Search::in_response(CaptureFrom::Css(selector))?;

        // JMeter collapses the white space in a text. For a match list, its template does that.
        if attribute.is_empty() && output.number != MatchNumber::All {
            self.add_single_spaced_text(&search, output, captures);
        } else {
            self.add_captures(&search, &output, captures);
        }
        Ok(())
    }

    /// Captures a match into a temporary variable, and from there with its white space collapsed.
    fn add_single_spaced_text(
        &mut self,
        search: &Search,
        output: Output,
        captures: &mut Vec<Capture>,
    ) {
        let raw = Output {
            name: format!("{} text\n", output.name),
            number: output.number,
            default: Some(Text::default()),
        };
        self.add_captures(search, &raw, captures);
        // Without a match, `null` makes the next capture find nothing, so the default applies.
        if let Some(raw_capture) = captures.last_mut() {
            raw_capture.otherwise = Otherwise::Null;
        }

        let collapsed = MatchTemplate::single_spaced().apply(&variable(&raw.name));
        let only_match = Search::in_list(format!("[{collapsed}]"));
        self.add_captures(&only_match, &Output { number: MatchNumber::FIRST, ..output }, captures);
    }

    fn add_xpath_extractor(
        &mut self,
        extractor: TextExtractor<'_>,
        mut output: Output,
        captures: &mut Vec<Capture>,
    ) -> Result<(), ExtractorError> {
        // The value of "Use Tidy" is not needed: the test chooses its parser by the response.
        self.extractor_constant(extractor, "tolerant")?;
        let query = self.extractor_constant(extractor, "xpathQuery")?;
        let search = Search::in_response(CaptureFrom::Xpath(query))?;

        // Besides the list, this extractor sets the variable itself to the first match.
        if output.number == MatchNumber::All {
            let list = Output { name: output.name.clone(), number: output.number, default: None };
            self.add_captures(&search, &list, captures);
            output.number = MatchNumber::FIRST;
        }
        self.add_captures(&search, &output, captures);
        Ok(())
    }
}

/// Returns a setting of a JSON Extractor, which has one value for each variable.
fn json_setting<'e>(element: &'e Element, key: &str) -> std::str::Split<'e, char> {
    element.text(&format!("JSONPostProcessor.{key}")).split(';')
}

/// An empty boundary means the start or the end of the text.
fn pattern_between(left: &str, right: &str) -> String {
    let left = if left.is_empty() { "^".to_owned() } else { regex::escape(left) };
    let right = if right.is_empty() { "$".to_owned() } else { regex::escape(right) };
    format!("(?s){left}(.*?){right}")
}
