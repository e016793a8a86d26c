//! Finds credentials in text, and masks them for display.

use std::sync::LazyLock;

use regex::{Match, Regex};

use crate::names::{is_credential, words};

/// Each alternative has exactly two groups: the name and the value.
static PAIR: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let alternatives = [
        // `://user:value@`, where the colon takes the place of the name.
        r#"://[^/:@\s"]*(:)([^/@\s"]+)@"#,
        // `"name": "value"`
        r#"([\w.-]+)"?\s*:\s*"((?:[^"\\]|\\.)+)""#,
        // `<name>value</`
        r"<(?:\w+:)?([\w.-]+)(?:\s[^<>]*)?>([^<]+)</",
        // `name="value"`
        r#"([\w.-]+)="([^"]+)""#,
        // `name=value`
        r#"([\w.%-]+)=([^&;\s"<]+)"#,
        // A JWT, with an empty name.
        r"()(eyJ[\w-]+\.[\w-]+\.[\w-]*)",
    ];
    Regex::new(&alternatives.join("|")).ok()
});

/// A name and its value, found in unstructured text.
pub(crate) struct NameValuePair<'a> {
    /// The name is `password` for the password in a URL, and empty for a JWT that stands alone.
    pub(crate) name: &'a str,
    pub(crate) value: Match<'a>,
    /// The name, the value, and the syntax around them.
    whole: Match<'a>,
}

/// Finds the name-value pairs in a URL, a query, JSON, or XML, and also JWTs.
pub(crate) fn name_value_pairs(text: &str) -> impl Iterator<Item = NameValuePair<'_>> {
    PAIR.iter().flat_map(|regex| regex.captures_iter(text)).filter_map(|captures| {
        let mut groups = captures.iter().flatten();
        let whole = groups.next()?;
        let name = match groups.next()?.as_str() {
            ":" => "password",
            name => name,
        };
        Some(NameValuePair { name, value: groups.next()?, whole })
    })
}

/// Whether a path or its query contains a credential.
pub(crate) fn has_credential(path: &str) -> bool {
    let is_signature = |name: &str| {
        words(name).last().is_some_and(|word| ["sig", "signature"].contains(&word.as_str()))
    };
    name_value_pairs(path)
        .any(|pair| is_credential(pair.name, pair.value.as_str()) || is_signature(pair.name))
}

/// Masks secrets in a name or location: requests are often named after their URLs.
pub(crate) fn masked(text: &str) -> String {
    let mut masked = String::new();
    let mut copied_until = 0;

    for NameValuePair { name, value, whole } in name_value_pairs(text) {
        if is_credential(name, value.as_str()) {
            masked.push_str(&text[copied_until..whole.start()]);
            masked.push_str(&whole.as_str().replace(value.as_str(), "…"));
            copied_until = whole.end();
        }
    }
    masked + &text[copied_until..]
}
