//! Character references in text outside of a page.

use hyperscale_charset::markup::Escaping;

use super::lexer::{TextContext, decode};
use super::parse::parse;

/// Escapes a text for HTML and XML, in content and in attributes.
#[must_use]
pub fn escape(text: &str) -> String {
    Escaping::NamedEntities.escape(text)
}

/// Decodes character references as in the value of an attribute, where `&copy=1` stays as it is.
#[must_use]
pub fn unescape(text: &str) -> String {
    let mut decoded = String::with_capacity(text.len());
    if decode(text, TextContext::Attribute, |piece| decoded.push_str(piece)).is_some() {
        return decoded;
    }

    // The parser knows the unusual references, but would change NUL and carriage returns.
    let decode_with_parser = |part: &str| {
        let part = part.replace('"', "&quot;").replace('\r', "&#13;");
        let tree = parse(&format!("<a b=\"{part}\">"), &mut |_| true);
        tree.elements().find_map(|element| element.attribute("b")).unwrap_or_default().to_owned()
    };
    text.split('\0').map(decode_with_parser).collect::<Vec<_>>().join("\0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_references_change() {
        let text = "a=1&copy=2&amp;&uuml &#128;&nvlt;&no; \"'<\r\n\0";

        assert_eq!(unescape(text), "a=1&copy=2&ü €<\u{20d2}&no; \"'<\r\n\0");
        assert_eq!(unescape(&escape(text)), text);
    }
}
