//! Assertions as checks.

use super::pattern::{json_path, regex, whole};
use super::tree::Element;
use super::{LAST_OK, Reader};
use crate::capture::{Capture, Check, Otherwise};
use crate::expression::{
    negated, reads_status, reads_variable, string_literal, without_parentheses,
};
use crate::request::Request;
use crate::text::Text;

/// Bits of the type of a Response Assertion.
const CONTAINS: u64 = 2;
const NOT: u64 = 4;
const EQUALS: u64 = 8;
const SUBSTRING: u64 = 16;
const OR: u64 = 32;

/// A check on the status replaces the rule that 400 and above fail.
const ANY_STATUS: &str = "status > 0";
const GOOD_STATUS: &str = "status < 400";

impl Reader<'_, '_, '_> {
    fn response_assertion(
        &mut self,
        element: &Element,
        request: &mut Request,
    ) -> Result<String, String> {
        let kind = Some(self.amount(element, "Assertion.test_type")?)
            .filter(|it| *it > 0)
            .unwrap_or(CONTAINS);
        let field = element.text("Assertion.test_field").trim_start_matches("Assertion.");
        let subject = match (self.scoped(element, "Assertion.scope", request)?, field) {
            (Some(variable), _) => variable,
            (None, "response_data") => "body".to_owned(),
            (None, "response_code") => "string(status)".to_owned(),
            (None, "response_headers") => "headers()".to_owned(),
            (None, "response_message") => {
                "headers().groups(\"^[^ ]+ [0-9]+ ?(.*)\")[0][1]".to_owned()
            }
            (None, "sample_label" | "") => "url".to_owned(),
            (None, other) => return Err(format!("an assertion on `{other}` is not translated")),
        };
        let (mut all, mut accepts_nothing) = (Vec::new(), false);
        // The misspelling is JMeter's.
        for written in element.list("Asserion.test_strings").map(Element::own_text) {
            let text = self.text(written, element);
            let is_literal =
                text.as_literal().is_some_and(|it| regex::escape(it) == it.replace('-', "\\-"));
            let is_whole = kind & (CONTAINS | SUBSTRING) == 0;
            let (condition, pattern) = match () {
                () if subject == "string(status)"
                    && written.len() == 3
                    && written.parse::<u16>().is_ok_and(|it| it > 99) =>
                {
                    (format!("status == {written}"), None)
                }
                () if kind & EQUALS != 0 || (is_whole && is_literal) => {
                    (format!("{subject} == {}", text.string_expression()), None)
                }
                () if kind & SUBSTRING != 0 || is_literal => {
                    (format!("{subject}.contains({})", text.string_expression()), None)
                }
                () => {
                    let pattern = if is_whole { whole(regex(&text)?) } else { regex(&text)? };
                    (format!("{subject}.matches({})", pattern.string_expression()), Some(pattern))
                }
            };
            accepts_nothing |= match pattern.as_ref().map_or(text.as_literal(), Text::as_literal) {
                Some(it) if pattern.is_some() => {
                    regex::Regex::new(it).is_ok_and(|it| it.is_match(""))
                }
                Some(it) => it.is_empty(),
                None => true,
            };
            all.push(if kind & NOT != 0 { format!("!({condition})") } else { condition });
        }
        if element.is("Assertion.assume_success") {
            self.test.report.remark(
                &element.place(),
                "without a response, a request fails despite \"Ignore Status\"",
            );
            // This also takes back the failures of earlier assertions.
            request.checks = vec![ANY_STATUS.to_owned().into()];
        }
        let condition = all.join(if kind & OR != 0 { " || " } else { " && " });
        // An empty text fails any assertion but a negated one.
        Ok(match (kind & NOT != 0, condition.is_empty()) {
            (true, true) => condition,
            (false, true) => format!("{subject} != \"\""),
            _ if !accepts_nothing => condition,
            (true, false) => format!("{subject} == \"\" || {condition}"),
            (false, false) => format!("{subject} != \"\" && ({condition})"),
        })
    }

    fn json_assertion(&mut self, element: &Element) -> Result<String, String> {
        let path = string_literal(&json_path(&self.constant(element, "JSON_PATH")?)?);
        let expected = self.property(element, "EXPECTED_VALUE");
        let (is_regex, expects_null) =
            (element.text("ISREGEX") != "false", element.is("EXPECT_NULL"));
        let has = |value: &str| format!("json_has({path}, {value})");
        let equal = match expected.as_literal() {
            _ if is_regex => {
                format!("json_matches({path}, {})", whole(regex(&expected)?).string_expression())
            }
            Some(text) if serde_json::from_str::<serde_json::Value>(text).is_ok() => {
                has(text.trim())
            }
            Some(text) => has(&string_literal(text.trim())),
            None => {
                let text = expected.string_expression();
                has(&format!(
                    "{text}.matches(\"^(-?[1-9][0-9]*|0|true|false)$\") ? json_decode({text}) : {text}"
                ))
            }
        };
        let condition = match () {
            () if !element.is("JSONVALIDATION") => format!("json_matches({path}, \"\")"),
            () if expects_null && expected.is_empty() => has("null"),
            () if expects_null => format!("({} || {equal})", has("null")),
            () => equal,
        };
        // A body that is not JSON has no such value.
        let is_other = "!body.matches(\"^\\\\s*[\\\\[{]\")";
        Ok(if element.is("INVERT") {
            format!("body != \"\" && ({is_other} || {})", negated(&condition))
        } else {
            condition
        })
    }

    fn condition_of(&mut self, element: &Element, request: &mut Request) -> Result<String, String> {
        if element.kind() == "ResponseAssertion" {
            return self.response_assertion(element, request);
        }
        if self.scoped(element, "Assertion.scope", request)?.is_some() {
            return Err(format!("a {} of a variable is not translated", element.kind()));
        }
        Ok(match element.kind() {
            "JSONPathAssertion" => self.json_assertion(element)?,
            "DurationAssertion" => match self.amount(element, "DurationAssertion.duration")? {
                0 => String::new(),
                millis => format!("latency <= {millis}ms"),
            },
            "SizeAssertion"
                if element.text("Assertion.test_field") == "SizeAssertion.response_data" =>
            {
                let signs = ["==", "==", "!=", ">", "<", ">=", "<="];
                let at =
                    usize::try_from(self.amount(element, "SizeAssertion.operator")?).unwrap_or(0);
                format!(
                    "size(bytes(body)) {} {}",
                    signs.get(at).unwrap_or(&"=="),
                    self.amount(element, "SizeAssertion.size")?
                )
            }
            "XPathAssertion" => {
                element.text("XPath.tolerant");
                let path = self.constant(element, "XPath.xpath")?;
                hyperscale_expr::PatternKind::XPath
                    .check(&path)
                    .map_err(|error| error.to_string())?;
                format!(
                    "xpath({}) {} null",
                    string_literal(&path),
                    if element.is("XPath.negate") { "==" } else { "!=" }
                )
            }
            kind => return Err(format!("a {kind} is not translated")),
        })
    }

    /// Adds the check of an assertion to a request; `None` for any other element.
    pub(super) fn assertion(
        &mut self,
        element: &Element,
        request: &mut Request,
    ) -> Option<Result<(), String>> {
        element.kind().ends_with("Assertion").then(|| {
            let condition = self.condition_of(element, request)?;
            // Extractors run before assertions.
            let is_after_capture =
                request.captures.iter().any(|it| reads_variable(&condition, &it.name));
            request.checks.extend(
                (!condition.is_empty()).then(|| Check { is_after_capture, ..condition.into() }),
            );
            Ok(())
        })
    }

    /// Makes the checks of a request fail for the statuses that fail in JMeter, and records the
    /// result if the plan reads it.
    pub(super) fn conclude(&self, request: &mut Request, is_http: bool) {
        let ignores_status = request.checks.iter().any(|it| it.condition == ANY_STATUS);
        request.checks.retain(|it| it.condition != ANY_STATUS);
        let is_good = |it: &Check| {
            it.condition
                .strip_prefix("status == ")
                .and_then(|it| it.parse::<u16>().ok())
                .is_some_and(|it| it < 400)
        };
        let reads = request.checks.iter().any(|it| reads_status(&it.condition));
        let is_decided = request.checks.iter().any(is_good);
        match (ignores_status, reads) {
            (true, false) => request.checks.push(ANY_STATUS.to_owned().into()),
            (false, true) if !is_decided => request.checks.push(GOOD_STATUS.to_owned().into()),
            _ => {}
        }
        if self.mentioned.contains(LAST_OK) {
            let status = (!ignores_status && !reads)
                .then(|| if is_http { GOOD_STATUS } else { "status == 0" }.to_owned());
            let all: Vec<String> = request
                .checks
                .iter()
                .map(|it| format!("({})", without_parentheses(&it.condition)))
                .chain(status)
                .collect();
            request.captures.push(Capture::value(LAST_OK, all.join(" && "), Otherwise::False));
        }
    }
}
