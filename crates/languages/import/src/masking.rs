//! Finds credentials in text, and masks them for display.

use std::sync::LazyLock;

use regex::Regex;

use crate::names::is_credential;

/// Matches name-value pairs in URLs, JSON, XML, and queries, and also JWTs.
pub(crate) static NAMED: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let forms = [
        r#"://[^/:@\s"]*(:)([^/@\s"]+)@"#,
        r#"([\w.-]+)"?\s*:\s*"((?:[^"\\]|\\.)+)""#,
        r"<(?:\w+:)?([\w.-]+)(?:\s[^<>]*)?>([^<]+)</",
        r#"([\w.-]+)="([^"]+)""#,
        r#"([\w.%-]+)=([^&;\s"<]+)"#,
        r"()(eyJ[\w-]+\.[\w-]+\.[\w-]*)",
    ];
    Regex::new(&forms.join("|")).ok()
});

/// Masks secrets in a name or location: requests are often named after their URLs.
pub(crate) fn masked(text: &str) -> String {
    let mask = |found: &regex::Captures<'_>| {
        let mut groups = found.iter().skip(1).flatten().map(|it| it.as_str());
        match groups.next().zip(groups.next()) {
            Some((name, value)) if name == ":" || is_credential(name, value) => {
                found[0].replace(value, "…")
            }
            _ => found[0].to_owned(),
        }
    };
    NAMED.as_ref().map_or_else(|| text.to_owned(), |it| it.replace_all(text, mask).into_owned())
}
