//! The private values of a test, which workers and gates hide wherever they reappear.
//!
//! They are sent as one more secret, so they are encrypted like the declared ones. The test itself
//! never reads that secret: it has its values from the plan.

use std::collections::BTreeSet;

use crate::context::Secrets;

/// Marks the names of secrets that only exist to be masked. No declared secret has it in its name.
const MARK: char = '$';
/// The secret with the private values.
const LIST_NAME: &str = "$private";
/// No environment variable and no flag can contain this character.
const SEPARATOR: &str = "\0";

/// A shorter value would match by chance all over a report, which would also reveal it.
const CHARS_MIN: usize = 4;
/// Bounds the work for a value that is a whole document.
const PARTS_MAX: usize = 200;

impl Secrets {
    /// Whether the secret of this name only exists to be masked, so that no test may read it.
    #[must_use]
    pub fn is_internal(name: &str) -> bool {
        name.contains(MARK)
    }

    /// The secrets without the private values.
    #[must_use]
    pub fn declared(&self) -> Self {
        let declared = self.0.iter().filter(|(name, _)| !Self::is_internal(name));
        Self(declared.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// The private values without the declared secrets.
    pub(crate) fn private(&self) -> Self {
        let lists = self.0.iter().filter(|(name, _)| is_list(name));
        Self(lists.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// The values that are masked even within a word or an origin.
    pub(crate) fn strict_values(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(name, _)| !is_list(name)).map(|(_, value)| value.as_str())
    }

    /// The private values, including those of a second build.
    pub(crate) fn private_values(&self) -> impl Iterator<Item = &str> {
        let lists = self.0.iter().filter(|(name, _)| is_list(name));
        lists.flat_map(|(_, list)| list.split(SEPARATOR))
    }

    /// Adds private values. Those that are too short to hide are ignored.
    pub(crate) fn add_private<'v>(&mut self, values: impl IntoIterator<Item = &'v str>) {
        let added: Vec<&str> = values.into_iter().filter(|value| can_hide(value)).collect();
        if added.is_empty() {
            return;
        }

        let list = self.0.remove(LIST_NAME).unwrap_or_default();
        let mut all: BTreeSet<&str> = list.split_terminator(SEPARATOR).collect();
        all.extend(added);
        self.0.insert(LIST_NAME.to_owned(), Vec::from_iter(all).join(SEPARATOR));
    }

    /// Adds a password that is too short to be a private value, and is masked like a declared secret.
    pub(crate) fn add_short_password(&mut self, name: &str, value: &str) {
        if !value.is_empty() && !can_hide(value) && !is_switch(value) {
            self.0.insert(format!("{MARK}{name}"), value.to_owned());
        }
    }
}

fn is_list(name: &str) -> bool {
    name.contains(LIST_NAME)
}

fn can_hide(value: &str) -> bool {
    value.trim().chars().nth(CHARS_MIN - 1).is_some() && !is_switch(value)
}

fn is_switch(value: &str) -> bool {
    ["true", "false"].iter().any(|word| word.eq_ignore_ascii_case(value))
}

/// Whether a value is unlikely to appear by chance, unlike `demo` or `8080`.
pub(crate) fn is_distinctive(value: &str) -> bool {
    let is_word = value.bytes().all(|byte| byte.is_ascii_lowercase());
    let length_min = if is_word { 9 } else { 6 };
    value.len() >= length_min
}

/// Returns the parts of a value that may reappear alone, such as the token of `Bearer TOKEN`, an
/// item of a list, or a segment of a URL's path. The names of fields are left out.
pub(crate) fn distinctive_parts(value: &str) -> impl Iterator<Item = &str> {
    let is_separator = |c: char| c.is_whitespace() || "/?&=:@,;#\"'{}[]".contains(c);
    let is_capitalized_word =
        |part: &str| part.len() < 9 && part.bytes().skip(1).all(|byte| byte.is_ascii_lowercase());
    // Base64 ends with `=` too, but no value follows that.
    let is_name = move |part: &str| {
        let after = &value[part.as_ptr().addr() - value.as_ptr().addr() + part.len()..];
        let is_assigned =
            after.strip_prefix('=').is_some_and(|rest| rest.starts_with(|c| !is_separator(c)));
        is_assigned || after.starts_with("\":") || after.starts_with(": ")
    };

    let parts = value.split(is_separator).filter(|part| is_distinctive(part));
    parts.filter(move |part| !is_capitalized_word(part) && !is_name(part)).take(PARTS_MAX)
}

/// A URL, divided into the origin and the parts that may be private.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct UrlParts<'a> {
    /// The user and the password, without their `@`.
    pub(crate) user_info: &'a str,
    /// The host and the port.
    pub(crate) host: &'a str,
    /// The path, the query, and whatever follows the URL in its text.
    pub(crate) rest: &'a str,
}

impl<'a> UrlParts<'a> {
    /// Divides a text that begins with a scheme.
    pub(crate) fn of(text: &'a str) -> Option<Self> {
        let (scheme, after_scheme) = text.split_once("://")?;
        let is_scheme = scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
        (is_scheme && !scheme.is_empty()).then(|| Self::after_scheme(after_scheme))
    }

    /// Divides the text that follows `://`.
    pub(crate) fn after_scheme(text: &'a str) -> Self {
        let is_end = |c: char| c.is_whitespace() || "/?#\"'".contains(c);
        let authority = &text[..text.find(is_end).unwrap_or(text.len())];
        let host_start = authority.rfind('@').map_or(0, |at| at + 1);

        let after_user = &text[host_start..];
        let is_in_host = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
        let (host, rest) =
            after_user.split_at(after_user.find(|c| !is_in_host(c)).unwrap_or(after_user.len()));
        Self { user_info: &text[..host_start.saturating_sub(1)], host, rest }
    }

    /// Whether the URL names nothing but a server.
    pub(crate) fn is_origin(&self) -> bool {
        self.user_info.is_empty() && matches!(self.rest, "" | "/")
    }
}
