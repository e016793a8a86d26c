//! Finds credentials by the names beside them.
//!
//! Examples are truncated, and error pages quote one format within another. So this scans for names
//! instead of parsing, and decides by the characters around a name where its value ends.

use std::ops::Range;

use super::names::is_masked;
use crate::mask::replace_with_masks;

const NAME_BYTES_MAX: usize = 64;
/// How far to look for the value of a form's part or of an `<input>`, or for the `@` of a URL.
const LOOKAHEAD_BYTES: usize = 300;
/// A shorter word after `Bearer` or `Basic` is probably prose.
const TOKEN_BYTES_MIN: usize = 16;
const SCHEMES: [&str; 6] = ["bearer", "basic", "digest", "token", "negotiate", "ntlm"];
/// These values say that there is no credential, which helps to debug a test.
const ABSENT: [&str; 6] = ["null", "none", "true", "false", "undefined", "off"];

/// The kind of text to search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// A request, a response, or an error. Without quotes, `name: value` counts only as a header, so
    /// that "invalid token: expired" stays readable.
    Message,
    /// Like a message, but placeholders are not credentials.
    StepName,
    /// A test file, whose placeholders are not credentials.
    TestFile,
}

/// Replaces the credentials that have a label or a telling form.
#[must_use]
pub fn mask_labeled(text: &str, syntax: Syntax) -> String {
    replace_with_masks(text, find(text, syntax))
}

/// Masks a line of a test file character by character, so that its columns stay in place.
#[must_use]
pub fn mask_source_line(line: &str) -> String {
    let ranges = find(line, Syntax::TestFile);
    let is_secret = |at: usize| ranges.iter().any(|range| range.contains(&at));
    line.char_indices().map(|(at, character)| if is_secret(at) { '*' } else { character }).collect()
}

/// Returns the positions of the credentials in a text, in order and without overlaps.
pub(super) fn find(text: &str, syntax: Syntax) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut position = 0;
    while let Some(offset) = text[position..].find(is_in_name) {
        let (before, rest) = text.split_at(position + offset);
        let (name, after) = rest.split_at(until(rest, |character| !is_in_name(character)).len());
        position = before.len() + name.len();

        let word = Word { before, name, after };
        let Some((label, value)) = word.credential(syntax) else { continue };
        let start = offset_in(text, value);
        position = position.max(start + value.len());

        if syntax == Syntax::Message || !value.contains("${") {
            found.extend(
                in_field(label, value)
                    .into_iter()
                    .map(|range| start + range.start..start + range.end),
            );
        }
    }
    found
}

/// Returns the secret parts of a field's value. Schemes and the names of cookies are not secret.
pub(super) fn in_field(name: &str, value: &str) -> Vec<Range<usize>> {
    if !is_masked(name) {
        return Vec::new();
    }

    let name = name.to_ascii_lowercase();
    let parts: Vec<&str> = if name.ends_with("cookie") {
        // The other pairs of `Set-Cookie` are attributes.
        let cookies = value.split(';').take(if name == "set-cookie" { 1 } else { usize::MAX });
        cookies.filter_map(|cookie| Some(cookie.split_once('=')?.1)).collect()
    } else {
        match value.split_once(' ') {
            Some((scheme, rest))
                if name.ends_with("authorization") || is_one_of(scheme, &SCHEMES) =>
            {
                vec![rest]
            }
            Some(_) | None => vec![value],
        }
    };

    let secret =
        parts.into_iter().filter(|part| !part.trim().is_empty() && !is_one_of(part, &ABSENT));
    secret.map(|part| offset_in(value, part)..offset_in(value, part) + part.len()).collect()
}

/// A word of the text, which may be a label.
struct Word<'t> {
    before: &'t str,
    name: &'t str,
    after: &'t str,
}

impl<'t> Word<'t> {
    /// Returns the label and the value, if this word is a credential or introduces one.
    fn credential(&self, syntax: Syntax) -> Option<(&'t str, &'t str)> {
        if let Some(value) = self.unlabeled_credential() {
            // The value has no label, so it gets one that is always masked.
            return Some(("secret", value));
        }

        // Elsewhere, a bare `key` is mostly that of a record, as in a message for Kafka.
        if self.name == "key" && self.before.ends_with(['?', '&']) {
            return Some(("secret", form_value(self.after.strip_prefix('=')?)));
        }

        // A backslash or `&` can begin an escaped quote, as in `\"` and `&quot;`.
        let precedes_delimiter = self.name.len() <= NAME_BYTES_MAX
            && self
                .after
                .trim_start_matches(' ')
                .starts_with(['=', ':', '"', '\'', '\\', '&', ']', '>']);
        // The name of an XML element follows `<` or a namespace prefix, and may have any length.
        let is_label = precedes_delimiter || self.before.ends_with(['<', ':']);
        // Forms write `user[password]` as `user%5Bpassword%5D`.
        let label = self.name.trim_end_matches("%5D").trim_end_matches("%5d");
        // A parser's message quotes a piece of syntax, as in `unexpected token: '<'`.
        if label == "token" && self.before.ends_with("nexpected ") {
            return None;
        }
        // `is_masked` accepts the names of credentials, except for those that grant no access, such
        // as CSRF tokens.
        if !(is_label && is_masked(label)) {
            return None;
        }

        let value = self
            .element_text()
            .or_else(|| self.form_control_value())
            .or_else(|| self.sibling_value())
            .or_else(|| self.assigned_value(syntax))?;
        Some((label, value))
    }

    /// A JWT, the password of a URL, the token after a scheme, or the body of a private key.
    fn unlabeled_credential(&self) -> Option<&'t str> {
        // A JWT has at least three parts, and `eyJ` is how a JSON object begins in base64.
        if self.name.starts_with("eyJ") && self.name.matches('.').count() >= 2 {
            return Some(self.name);
        }

        if let Some(rest) = self.after.strip_prefix("://") {
            let authority = until(lookahead(rest), |character| {
                character.is_whitespace() || "/?#\"'".contains(character)
            });
            let (user_info, _host) = authority.rsplit_once('@')?;
            let (_user, password) = user_info.split_once(':')?;
            return Some(password);
        }

        if self.name == "KEY-----" && self.before.ends_with("PRIVATE ") {
            let is_start =
                self.before.rsplit("-----").next().is_some_and(|line| line.starts_with("BEGIN"));
            if !is_start {
                return None;
            }
            return self.after.split("-----END").next().map(str::trim);
        }

        if is_one_of(self.name, &["bearer", "basic"]) {
            let token = until(self.after.strip_prefix(' ')?, |character| {
                !is_in_name(character) && !"+/~=".contains(character)
            });
            // `Bearer error_description="…"` is a challenge.
            let is_words =
                token.bytes().all(|byte| byte.is_ascii_lowercase() || b"_=".contains(&byte));
            return (token.len() >= TOKEN_BYTES_MIN && !is_words).then_some(token);
        }
        None
    }

    /// The text of `<password>…</password>`, also with a namespace or attributes.
    fn element_text(&self) -> Option<&'t str> {
        let before = self
            .before
            .strip_suffix(':')
            .map_or(self.before, |prefix| prefix.trim_end_matches(is_in_name));
        let tag_end = before.ends_with('<').then(|| lookahead(self.after).find('>')).flatten()?;

        let content = &self.after[tag_end + 1..];
        if let Some(data) = content.strip_prefix("<![CDATA[") {
            return data.split("]]>").next();
        }
        let text = until(content, |character| character == '<');
        // Without an end tag, it is prose such as "expected Bearer <token> here".
        content[text.len()..].starts_with("</").then_some(text)
    }

    /// The value that follows `name="password"` in a multipart body or in an `<input>`.
    fn form_control_value(&self) -> Option<&'t str> {
        let attribute = self
            .before
            .strip_suffix('[')
            .map_or(self.before, |outer| outer.trim_end_matches(is_in_name));
        let attribute = attribute.strip_suffix(" name=\"")?;

        // After `form-data; name="…"`, the value lies between an empty line and the next boundary.
        if attribute.ends_with(';') {
            let start = lookahead(self.after).find("\r\n\r\n")? + 4;
            return self.after[start..].split("\r\n--").next();
        }
        let tag = until(lookahead(self.after), |character| character == '>');
        quoted(&self.after[tag.find(" value=")? + " value=".len()..])
    }

    /// The value in `{"type": "password", "value": "…"}`.
    fn sibling_value(&self) -> Option<&'t str> {
        let next_member = self.after.strip_prefix("\",")?.trim_start();
        quoted(next_member.strip_prefix("\"value\":")?.trim_start())
    }

    /// The value of `name=value`, `"name": "value"`, or a header.
    fn assigned_value(&self, syntax: Syntax) -> Option<&'t str> {
        // Skip what closes the name, as in `user[password]` or `"password"`.
        let after = self.after.strip_prefix(']').unwrap_or(self.after);
        let quote = opening_quote(after).unwrap_or_default();
        let after = &after[quote.len()..];

        let assignment = after.trim_start_matches(' ');
        let rest = assignment.strip_prefix("=>").or_else(|| assignment.strip_prefix(['=', ':']))?;
        let value = rest.trim_start_matches(' ');

        let is_pair = after.starts_with('=');
        // In `"/login?token="`, the quote ends the URL.
        if is_pair && self.before.ends_with(['?', '&']) {
            // A parameter called `cookie` asks the server to set one, and is not the client's session.
            return (self.name != "cookie").then(|| form_value(rest));
        }

        // Echo services list the values of a header or a field, as in `"token": ["…"]`.
        let listed = match syntax {
            Syntax::Message => value.strip_prefix('[').map(str::trim_start),
            Syntax::StepName | Syntax::TestFile => None,
        };
        if let Some(text) = quoted(listed.unwrap_or(value)) {
            // Frameworks also list what is wrong with a field, such as "This field is required."
            let is_complaint =
                listed.is_some() && text.matches(' ').count() >= 2 && !text.contains('=');
            return (!is_complaint).then_some(text);
        }

        if value.starts_with(['=', '{', '[', '|', '>']) {
            // This is a comparison, a nested structure, or a YAML block.
            None
        } else if is_pair {
            Some(form_value(rest))
        } else if !assignment.starts_with(':') {
            // After ` => ` or ` = `, only a quoted value counts.
            None
        } else if syntax == Syntax::TestFile {
            self.plain_yaml_value(rest)
        } else if !quote.is_empty() {
            // In JSON, only a number can be a credential without quotes.
            Some(until(value, |character| !character.is_ascii_digit()))
        } else if self.before.ends_with('\n') {
            // A header's value extends to the end of its line.
            Some(until(value, |character| "\r\n".contains(character)))
        } else {
            None
        }
    }

    /// Returns the unquoted value of a YAML key, given the text after the colon.
    fn plain_yaml_value(&self, after_colon: &'t str) -> Option<&'t str> {
        let value = after_colon.strip_prefix(' ')?.trim_start_matches(' ');
        let is_flow = self.before.trim_end().ends_with(['{', ',']);
        let line = until(value, |character| {
            "\r\n".contains(character) || (is_flow && ",}".contains(character))
        });
        Some(line.trim_end())
    }
}

fn form_value(text: &str) -> &str {
    until(text, |character| character.is_whitespace() || "&\"'`<>\\".contains(character))
}

/// The quote with which a text begins. It may be escaped for a JSON string or for HTML.
fn opening_quote(text: &str) -> Option<&'static str> {
    ["\"", "'", "\\\"", "&quot;", "&#34;", "&#39;", "&#x27;"]
        .into_iter()
        .find(|quote| text.starts_with(quote))
}

/// The content of the string with which a text begins. A truncated string ends with its line.
fn quoted(text: &str) -> Option<&str> {
    let quote = opening_quote(text)?;
    let content = &text[quote.len()..];

    let mut characters = content.char_indices();
    while let Some((at, character)) = characters.next() {
        if content[at..].starts_with(quote) || matches!(character, '\r' | '\n') {
            return Some(&content[..at]);
        }
        if character == '\\' {
            // Within an escaped string, an inner quote has three backslashes.
            let is_inner_quote = quote == "\\\"" && content[at..].starts_with(r#"\\\""#);
            characters.nth(if is_inner_quote { 2 } else { 0 });
        }
    }
    Some(content)
}

const fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '-' | '.' | '%')
}

fn is_one_of(word: &str, list: &[&str]) -> bool {
    list.iter().any(|known| known.eq_ignore_ascii_case(word))
}

fn until(text: &str, is_end: impl Fn(char) -> bool) -> &str {
    &text[..text.find(is_end).unwrap_or(text.len())]
}

fn lookahead(text: &str) -> &str {
    &text[..text.floor_char_boundary(LOOKAHEAD_BYTES)]
}

/// The position of `part`, which must be a slice of `whole`.
fn offset_in(whole: &str, part: &str) -> usize {
    part.as_ptr().addr() - whole.as_ptr().addr()
}
