//! Escapes text for its place in a JSON or XML document.

use hyperscale_charset::markup::Escaping;
use hyperscale_plan::expr::{Value, quote};
use hyperscale_plan::units::shorten;

use crate::EvalError;

/// Ends a CDATA section and starts the next one, which adds nothing to the text.
const CDATA_BREAK: &str = "]]><![CDATA[";

/// Evaluates `escape(text, syntax)`.
pub(crate) fn escape(text: &str, syntax: &str) -> Result<Value, EvalError> {
    match syntax {
        "json" => {
            let mut quoted = String::with_capacity(text.len() + 2);
            quote(text, &mut quoted);
            Ok(Value::text(&quoted[1..quoted.len() - 1]))
        }
        "xml" => {
            check_xml_characters(text)?;
            Ok(Value::text(&Escaping::XmlAttribute.escape(text)))
        }
        "cdata" => check_xml_characters(text).map(|()| Value::text(&for_cdata(text))),
        other => Err(EvalError(format!(
            "unknown syntax `{}`; use `json`, `xml` or `cdata`",
            shorten(other)
        ))),
    }
}

/// XML 1.0 (section 2.2) cannot carry most control characters, not even as references.
fn check_xml_characters(text: &str) -> Result<(), EvalError> {
    let is_allowed = |c: char| matches!(c, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
    match text.chars().find(|c| !is_allowed(*c)) {
        Some(c) => {
            Err(EvalError(format!("XML cannot contain the character U+{:04X}", u32::from(c))))
        }
        None => Ok(()),
    }
}

fn for_cdata(text: &str) -> String {
    // The ends of the value could form `]]>` together with the text around them.
    let before = if text.starts_with([']', '>']) { CDATA_BREAK } else { "" };
    let after = if text.ends_with(']') { CDATA_BREAK } else { "" };

    // Parsers turn a literal carriage return into a line feed.
    let inner = text.replace("]]>", "]]]]><![CDATA[>").replace('\r', "]]>&#13;<![CDATA[");
    format!("{before}{inner}{after}")
}
