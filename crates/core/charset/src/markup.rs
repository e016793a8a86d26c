//! Escapes text for HTML and XML.

/// A set of escaping rules. All of them escape `&`, `<`, `>` and `"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Escaping {
    /// For HTML content, and for attributes in double quotes.
    Html,
    /// The five entities that XML predefines, which are also valid in HTML.
    NamedEntities,
    /// Numeric references for quotes and carriage returns, as in the HTML that k6 renders.
    NumericQuotes,
    /// For an attribute of XML 1.0, which normalizes white space and forbids most control
    /// characters. Forbidden characters become U+FFFD.
    XmlAttribute,
}

impl Escaping {
    /// Returns the escaped text.
    #[must_use]
    #[inline]
    pub fn escape(self, text: &str) -> String {
        let mut escaped = String::with_capacity(text.len());
        self.escape_into(text, &mut escaped);
        escaped
    }

    /// Appends the escaped text to `output`.
    #[inline]
    pub fn escape_into(self, text: &str, output: &mut String) {
        for character in text.chars() {
            match self.replacement(character) {
                Some(replacement) => output.push_str(replacement),
                None => output.push(character),
            }
        }
    }

    #[inline]
    const fn replacement(self, character: char) -> Option<&'static str> {
        match (character, self) {
            ('&', _) => Some("&amp;"),
            ('<', _) => Some("&lt;"),
            ('>', _) => Some("&gt;"),
            ('"', Self::NumericQuotes) => Some("&#34;"),
            ('"', _) => Some("&quot;"),
            ('\'', Self::NamedEntities) => Some("&apos;"),
            ('\'', Self::NumericQuotes | Self::XmlAttribute) => Some("&#39;"),
            ('\r', Self::NumericQuotes | Self::XmlAttribute) => Some("&#13;"),
            ('\n', Self::XmlAttribute) => Some("&#10;"),
            ('\t', Self::XmlAttribute) => Some("&#9;"),
            ('\0'..='\u{1f}' | '\u{fffe}' | '\u{ffff}', Self::XmlAttribute) => Some("\u{fffd}"),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_differ_only_in_quotes_and_control_characters() {
        let cases = [
            (Escaping::Html, "&quot;'\r\n\t\0\u{ffff}"),
            (Escaping::NamedEntities, "&quot;&apos;\r\n\t\0\u{ffff}"),
            (Escaping::NumericQuotes, "&#34;&#39;&#13;\n\t\0\u{ffff}"),
            (Escaping::XmlAttribute, "&quot;&#39;&#13;&#10;&#9;\u{fffd}\u{fffd}"),
        ];

        for (rules, expected) in cases {
            assert_eq!(rules.escape("<é&>"), "&lt;é&amp;&gt;", "{rules:?}");
            assert_eq!(rules.escape("\"'\r\n\t\0\u{ffff}"), expected, "{rules:?}");
        }
    }
}
