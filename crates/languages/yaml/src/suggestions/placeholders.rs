//! Finds placeholders in the syntax of other tools, such as `{{id}}` or `$id` instead of `${id}`.

/// Words that follow a `$` in the paths of OData services, as in `/Products/$count`.
const ODATA_KEYWORDS: [&str; 6] = ["batch", "count", "entity", "metadata", "ref", "value"];

/// A placeholder such as `{{users.email}}` or `{id}`.
pub(crate) struct BracedPlaceholder<'a> {
    /// The whole placeholder, with its braces.
    pub(crate) written: &'a str,
    pub(crate) name: &'a str,
}

/// Finds the first name in braces that does not follow a `$`.
pub(crate) fn placeholder_in_braces(text: &str) -> Option<BracedPlaceholder<'_>> {
    let mut search_from = 0;
    while let Some(distance) = text[search_from..].find('{') {
        let start = search_from + distance;
        let braces = count_leading(&text[start..], b'{');
        let name_start = start + braces;
        search_from = name_start;
        if text[..start].ends_with('$') {
            continue;
        }

        let name_end = name_start + text[name_start..].find('}')?;
        let name = text[name_start..name_end].trim();
        // Further closing braces may belong to JSON around the placeholder.
        let is_closed = count_leading(&text[name_end..], b'}') >= braces;
        if is_variable_name(name) && is_closed {
            return Some(BracedPlaceholder { written: &text[start..name_end + braces], name });
        }
    }
    None
}

fn count_leading(text: &str, brace: u8) -> usize {
    text.bytes().take_while(|byte| *byte == brace).count()
}

fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.".contains(c))
}

/// The names after a `$` without braces: `$email`.
pub(crate) fn names_after_dollar(text: &str) -> impl Iterator<Item = &str> {
    text.split('$').skip(1).filter_map(|rest| {
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
        // `$filter=` is a parameter of OData.
        (end > 0 && !rest[end..].starts_with('=')).then(|| &rest[..end])
    })
}

/// Whether `$name` is a path segment or a parameter value, and not an OData keyword.
pub(crate) fn is_variable_in_url(text: &str, name: &str) -> bool {
    let is_url = text.starts_with('/') || text.starts_with("http");
    is_url
        && name.starts_with(|c: char| c.is_ascii_alphabetic())
        && !ODATA_KEYWORDS.contains(&name)
        && text.split(['/', '?', '&', '=']).any(|part| part.strip_prefix('$') == Some(name))
}
