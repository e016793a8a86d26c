//! Translates assertions into the checks of a request.
//!
//! The two tools treat the status differently. In JMeter, a status of 400 or above fails a sampler
//! unless an assertion has "Ignore Status". In a test, it fails a request unless any check reads
//! the status. [`Reader::finish_checks`] makes up for that difference.

mod response;

use hyperscale_expr::{InvalidPattern, PatternKind};

use super::apply_to::{ApplyTo, ApplyToError};
use super::constant::PropertyError;
use super::pattern::{PatternError, anchored, translate_json_path, translate_regex};
use super::tree::{Element, UnsupportedElement};
use super::{LAST_SAMPLE_OK, Reader};
use crate::capture::{Capture, Check, Otherwise};
use crate::expression::{
    negated, reads_status, reads_variable, string_literal, without_parentheses,
};
use crate::request::Request;
use crate::text::Text;

/// The check for "Ignore Status". It reads the status, and accepts every response.
const ANY_STATUS: &str = "status > 0";
const SUCCESSFUL_STATUS: &str = "status < 400";

/// The protocol of a sampler, which decides what a successful status is.
#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Http,
    Sql,
}

/// The reason why an assertion is not translated.
#[derive(Debug, thiserror::Error)]
pub(super) enum AssertionError {
    #[error(transparent)]
    Unsupported(#[from] UnsupportedElement),
    #[error(transparent)]
    Property(#[from] PropertyError),
    #[error(transparent)]
    ApplyTo(#[from] ApplyToError),
    #[error(transparent)]
    Pattern(#[from] PatternError),
    #[error(transparent)]
    XPath(InvalidPattern),
    #[error("an assertion on `{field}` is not translated")]
    UnsupportedField { field: String },
    #[error("a {kind} of a variable is not translated")]
    AppliedToVariable { kind: String },
}

impl Reader<'_, '_, '_> {
    /// Adds the check for an assertion to a request, which must already have its captures.
    pub(super) fn add_assertion(
        &mut self,
        assertion: &Element,
        request: &mut Request,
    ) -> Result<(), AssertionError> {
        let Some(condition) = self.assertion_condition(assertion, request)? else { return Ok(()) };

        // JMeter runs extractors before assertions, but checks run before captures by default.
        let is_after_capture =
            request.captures.iter().any(|capture| reads_variable(&condition, &capture.name));
        request.checks.push(Check { name: None, condition, is_after_capture });
        Ok(())
    }

    /// Returns the condition under which an assertion passes, or `None` if it always does. Only a
    /// Response Assertion can be applied to a variable instead of the response.
    fn assertion_condition(
        &mut self,
        assertion: &Element,
        request: &mut Request,
    ) -> Result<Option<String>, AssertionError> {
        let kind = assertion.kind();
        if kind == "ResponseAssertion" {
            return self.response_assertion(assertion, request);
        }
        if self.read_apply_to(assertion, "Assertion.scope", request)? != ApplyTo::Response {
            return Err(AssertionError::AppliedToVariable { kind: kind.to_owned() });
        }

        match kind {
            "JSONPathAssertion" => self.json_assertion(assertion).map(Some),
            "SizeAssertion" => self.size_assertion(assertion).map(Some),
            "XPathAssertion" => self.xpath_assertion(assertion).map(Some),
            "DurationAssertion" => {
                // A duration of 0 means no limit.
                let millis = self.unsigned_property(assertion, "DurationAssertion.duration")?;
                Ok((millis > 0).then(|| format!("latency <= {millis}ms")))
            }
            _ => Err(UnsupportedElement::new(assertion).into()),
        }
    }

    /// Translates a JSON Assertion: a path must exist and, optionally, have a certain value.
    /// Returns the condition of the check, as an expression.
    fn json_assertion(&mut self, assertion: &Element) -> Result<String, AssertionError> {
        // The path must be known during the import, but the expected value may have variables.
        // Reading a property keeps it from being reported as untranslated, so even unneeded ones
        // are read.
        let path = self.constant_property(assertion, "JSON_PATH")?;
        let path = string_literal(&translate_json_path(&path)?);
        let expected = self.template_property(assertion, "EXPECTED_VALUE");
        // A missing property is empty, so a regular expression is the default.
        let is_regex = assertion.text("ISREGEX") != "false";
        let expects_null = assertion.is_true("EXPECT_NULL");
        let asserts_value = assertion.is_true("JSONVALIDATION");

        // `json_has` is true if the path finds the value, or a list that contains it.
        let is_null = format!("json_has({path}, null)");
        let is_expected = if is_regex {
            let pattern = anchored(translate_regex(&expected)?);
            format!("json_matches({path}, {})", pattern.string_expression())
        } else {
            format!("json_has({path}, {})", json_value(&expected))
        };

        let condition = if !asserts_value {
            // The empty pattern matches any value that exists.
            format!("json_matches({path}, \"\")")
        } else if !expects_null {
            is_expected
        } else if expected.is_empty() {
            is_null
        } else {
            format!("({is_null} || {is_expected})")
        };
        if !assertion.is_true("INVERT") {
            return Ok(condition);
        }

        // In JMeter, an inverted assertion passes for a body that is not JSON, unless it is empty.
        let is_not_json = r#"!body.matches("^\\s*[\\[{]")"#;
        Ok(format!("body != \"\" && ({is_not_json} || {})", negated(&condition)))
    }

    /// Translates a Size Assertion, but only if it measures the body.
    fn size_assertion(&mut self, assertion: &Element) -> Result<String, AssertionError> {
        if assertion.text("Assertion.test_field") != "SizeAssertion.response_data" {
            return Err(UnsupportedElement::new(assertion).into());
        }

        let operator = match self.unsigned_property(assertion, "SizeAssertion.operator")? {
            2 => "!=",
            3 => ">",
            4 => "<",
            5 => ">=",
            6 => "<=",
            _ => "==",
        };
        let size = self.unsigned_property(assertion, "SizeAssertion.size")?;
        Ok(format!("size(bytes(body)) {operator} {size}"))
    }

    fn xpath_assertion(&mut self, assertion: &Element) -> Result<String, AssertionError> {
        // The test chooses its parser by the response.
        assertion.mark_read("XPath.tolerant");
        let path = self.constant_property(assertion, "XPath.xpath")?;
        PatternKind::XPath.check(&path).map_err(AssertionError::XPath)?;

        let operator = if assertion.is_true("XPath.negate") { "==" } else { "!=" };
        Ok(format!("xpath({}) {operator} null", string_literal(&path)))
    }

    /// Makes a request fail for the same statuses as in JMeter, once it has all its assertions. If
    /// the plan reads whether the last sampler succeeded, this also captures that result.
    pub(super) fn finish_checks(&self, request: &mut Request, protocol: Protocol) {
        let checks = &mut request.checks;
        let ignores_status = checks.iter().any(|check| check.condition == ANY_STATUS);
        checks.retain(|check| check.condition != ANY_STATUS);

        // `ANY_STATUS` is needed only if no other check turns the default rule off. If a check
        // turns it off without "Ignore Status", the rule is spelled out.
        let has_status_check = checks.iter().any(|check| reads_status(&check.condition));
        if ignores_status && !has_status_check {
            checks.push(ANY_STATUS.to_owned().into());
        }
        if !ignores_status && has_status_check && !checks.iter().any(requires_successful_status) {
            checks.push(SUCCESSFUL_STATUS.to_owned().into());
        }

        if self.read_variables.contains(LAST_SAMPLE_OK) {
            let succeeded = success_condition(checks, protocol);
            request.captures.push(Capture::value(LAST_SAMPLE_OK, succeeded, Otherwise::False));
        }
    }
}

/// Returns an expression for an expected value, which counts as JSON if it looks like JSON.
fn json_value(expected: &Text) -> String {
    match expected.as_literal() {
        Some(json) if serde_json::from_str::<serde_json::Value>(json).is_ok() => {
            json.trim().to_owned()
        }
        Some(text) => string_literal(text.trim()),
        None => {
            let text = expected.string_expression();
            let is_json = format!("{text}.matches(\"^(-?[1-9][0-9]*|0|true|false)$\")");
            format!("{is_json} ? json_decode({text}) : {text}")
        }
    }
}

/// Whether a check accepts just one status, which is below 400.
fn requires_successful_status(check: &Check) -> bool {
    let status = check.condition.strip_prefix("status == ");
    matches!(status.map(str::parse::<u16>), Some(Ok(..400)))
}

/// Returns the condition under which a request with these checks succeeds.
fn success_condition(checks: &[Check], protocol: Protocol) -> String {
    let mut conditions: Vec<String> =
        checks.iter().map(|check| format!("({})", without_parentheses(&check.condition))).collect();

    if !checks.iter().any(|check| reads_status(&check.condition)) {
        let default_rule = match protocol {
            Protocol::Http => SUCCESSFUL_STATUS,
            Protocol::Sql => "status == 0",
        };
        conditions.push(default_rule.to_owned());
    }
    conditions.join(" && ")
}
