//! Lists of named values, and their conversion from and to URL-encoded queries and forms.

use std::collections::BTreeSet;

use crate::text::Text;
use crate::yaml::is_valid_key;

/// The names and values of headers, query parameters, or form fields. A name may be repeated.
pub(crate) type Fields = Vec<(String, Text)>;

/// Decodes a query or a form. Returns `None` if a YAML mapping cannot express its fields, for
/// example because a name has a placeholder or lacks the `=`.
pub(crate) fn decoded_fields(encoded: &Text) -> Option<Fields> {
    let mut fields = Fields::new();
    for pair in encoded.split('&', usize::MAX) {
        if pair.is_empty() {
            continue;
        }

        let (name, value) = pair.split_once('=');
        let name = name.decoded()?.as_literal()?.to_owned();
        if !is_valid_key(&name) {
            return None;
        }
        fields.push((name, value?.decoded()?));
    }
    is_grouped_by_name(&fields).then_some(fields)
}

/// Encodes fields as a query or a form.
pub(crate) fn encoded_fields(fields: &Fields) -> Text {
    let pairs = fields
        .iter()
        .map(|(name, value)| Text::from(name.as_str()).encoded().and("=").and(value.encoded()));
    Text::joined(pairs, "&")
}

/// Whether fields with the same name are adjacent. Only then does a YAML mapping keep their order,
/// because it has one list with all values of a name.
pub(crate) fn is_grouped_by_name<T>(fields: &[(String, T)]) -> bool {
    let mut names: Vec<&String> = fields.iter().map(|(name, _)| name).collect();
    names.dedup();
    names.iter().collect::<BTreeSet<_>>().len() == names.len()
}

/// Whether a body looks like a form. The media type does not tell, because curl labels any text as
/// a form by default.
pub(crate) fn looks_like_form(body: &Text) -> bool {
    !body.has_any_of(&['\r', '\n']) && body.split('&', usize::MAX).iter().all(looks_like_field)
}

fn looks_like_field(pair: &Text) -> bool {
    let (name, value) = pair.split_once('=');
    let is_usual = |c: char| c.is_alphanumeric() || "_.-[]%+$:*".contains(c);
    let has_base64_padding = value.is_some_and(|value| value.as_literal() == Some("="));
    name.literal_prefix().chars().all(is_usual) && !has_base64_padding
}
