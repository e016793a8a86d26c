//! The Response Assertion, which compares a *subject*, such as the body, with a list of patterns.

use super::{ANY_STATUS, AssertionError};
use crate::jmeter::Reader;
use crate::jmeter::apply_to::ApplyTo;
use crate::jmeter::pattern::{PatternError, anchored, translate_regex};
use crate::jmeter::tree::Element;
use crate::request::Request;
use crate::text::Text;

/// The subject for the field "Response Code".
const STATUS_TEXT: &str = "string(status)";

/// The "Pattern Matching Rules" of an assertion.
struct Rules {
    mode: Mode,
    /// Whether each pattern must be absent instead.
    is_negated: bool,
    /// Whether one passing pattern is enough.
    needs_only_one: bool,
}

#[derive(Clone, Copy)]
enum Mode {
    /// A regular expression matches the whole subject.
    Matches,
    /// A regular expression matches a part of the subject.
    Contains,
    /// Plain text is the whole subject.
    Equals,
    /// Plain text is a part of the subject.
    Substring,
}

impl Rules {
    /// Decodes the property `Assertion.test_type`, which is 0 if it is missing.
    const fn from_bits(bits: u64) -> Self {
        const CONTAINS: u64 = 2;
        const NOT: u64 = 4;
        const EQUALS: u64 = 8;
        const SUBSTRING: u64 = 16;
        const OR: u64 = 32;

        let mode = if bits & EQUALS != 0 {
            Mode::Equals
        } else if bits & SUBSTRING != 0 {
            Mode::Substring
        } else if bits & CONTAINS != 0 || bits == 0 {
            Mode::Contains
        } else {
            Mode::Matches
        };
        Self { mode, is_negated: bits & NOT != 0, needs_only_one: bits & OR != 0 }
    }
}

/// The comparison of the subject with one pattern.
struct Comparison {
    condition: String,
    /// Whether the condition may be true for an empty subject.
    may_match_empty: bool,
}

impl Reader<'_, '_, '_> {
    /// Returns the condition under which the assertion passes, or `None` if it always does.
    pub(super) fn response_assertion(
        &mut self,
        assertion: &Element,
        request: &mut Request,
    ) -> Result<Option<String>, AssertionError> {
        let rules = Rules::from_bits(self.unsigned_property(assertion, "Assertion.test_type")?);
        let field = assertion.text("Assertion.test_field");
        // The subject is an expression. JMeter's "Apply to" can replace the response with a
        // variable. The request is passed to report that its redirects and resources are not
        // checked.
        let subject = match self.read_apply_to(assertion, "Assertion.scope", request)? {
            ApplyTo::Variable(text) => text,
            ApplyTo::Response => response_field(field)?.to_owned(),
        };

        let mut comparisons = Vec::new();
        // The misspelling is JMeter's.
        for written in assertion.list("Asserion.test_strings").map(Element::own_text) {
            // A complete status code means equality in every mode.
            comparisons.push(if subject == STATUS_TEXT && is_status_code(written) {
                Comparison { condition: format!("status == {written}"), may_match_empty: false }
            } else {
                compare(&subject, &self.template(written, assertion), rules.mode)?
            });
        }

        if assertion.is_true("Assertion.assume_success") {
            self.remark(assertion, "without a response, a request fails despite \"Ignore Status\"");
            // JMeter marks the sample as successful here, which also undoes earlier assertions.
            // `ANY_STATUS` is a check that accepts every status. Without it, a status of 400 or
            // above would fail the request.
            request.checks = vec![ANY_STATUS.to_owned().into()];
        }
        Ok(combine(&subject, &comparisons, &rules))
    }
}

/// Returns an expression for the "Field to Test".
fn response_field(field: &str) -> Result<&'static str, AssertionError> {
    match field.trim_start_matches("Assertion.") {
        "response_data" => Ok("body"),
        "response_code" => Ok(STATUS_TEXT),
        "response_headers" => Ok("headers()"),
        // This takes the reason phrase from the status line.
        "response_message" => Ok("headers().groups(\"^[^ ]+ [0-9]+ ?(.*)\")[0][1]"),
        "sample_label" | "" => Ok("url"),
        field => Err(AssertionError::UnsupportedField { field: field.to_owned() }),
    }
}

fn is_status_code(text: &str) -> bool {
    text.len() == 3 && matches!(text.parse::<u16>(), Ok(100..))
}

/// Returns the simplest condition that compares a subject with a pattern.
fn compare(subject: &str, pattern: &Text, mode: Mode) -> Result<Comparison, PatternError> {
    let is_whole = matches!(mode, Mode::Matches | Mode::Equals);
    let is_plain_text = matches!(mode, Mode::Equals | Mode::Substring)
        || pattern.as_literal().is_some_and(has_no_regex_syntax);

    // In both cases below, a pattern with variables may turn out to match an empty subject.
    if is_plain_text {
        let text = pattern.string_expression();
        let condition = if is_whole {
            format!("{subject} == {text}")
        } else {
            format!("{subject}.contains({text})")
        };
        let may_match_empty = pattern.as_literal().is_none_or(str::is_empty);
        return Ok(Comparison { condition, may_match_empty });
    }

    let regex = translate_regex(pattern)?;
    let regex = if is_whole { anchored(regex) } else { regex };
    Ok(Comparison {
        condition: format!("{subject}.matches({})", regex.string_expression()),
        may_match_empty: regex.as_literal().is_none_or(matches_empty_text),
    })
}

fn has_no_regex_syntax(pattern: &str) -> bool {
    // `escape` also escapes a `-`, which has no meaning outside a class.
    regex::escape(pattern) == pattern.replace('-', "\\-")
}

fn matches_empty_text(pattern: &str) -> bool {
    regex::Regex::new(pattern).is_ok_and(|regex| regex.is_match(""))
}

/// Joins the comparisons into one condition, or returns `None` if nothing can fail.
///
/// In JMeter, an empty subject passes a negated assertion and fails any other, whatever the
/// patterns are. The condition spells that out only if the comparisons could decide otherwise.
fn combine(subject: &str, comparisons: &[Comparison], rules: &Rules) -> Option<String> {
    if comparisons.is_empty() {
        return if rules.is_negated { None } else { Some(format!("{subject} != \"\"")) };
    }

    let mut operands = Vec::new();
    for Comparison { condition, .. } in comparisons {
        operands.push(if rules.is_negated { format!("!({condition})") } else { condition.clone() });
    }
    let condition = operands.join(if rules.needs_only_one { " || " } else { " && " });

    if !comparisons.iter().any(|comparison| comparison.may_match_empty) {
        Some(condition)
    } else if rules.is_negated {
        Some(format!("{subject} == \"\" || {condition}"))
    } else {
        Some(format!("{subject} != \"\" && ({condition})"))
    }
}
