//! Finds out which parts of Postman's API a script uses, by searching its text.
//!
//! The *sandbox* is `sandbox.js`, the imitation of that API in which a test runs Postman's scripts.
//! It has only a part of the API, and gets only the variables and cookies that its step passes in.
//! So their names must be string literals in the script.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::scope::{AccessKind, Accessor, Scope, VariableAccess};
use super::template::variable_names;
use crate::yaml::is_valid_key;

/// Matches a [`NameUse`]. It also matches comments, escapes, and strings, without capturing
/// anything, so that no name is found within them.
static NAME_USE: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let comments = r"//[^\n]*|(?s:/\*.*?\*/)|\\.";
    let strings = r#"'(?:[^'\\\n]|\\.)*'|"(?:[^"\\\n]|\\.)*""#;
    let name = r"(?<name>\.?[\w$]+(?:\s*\.[\w$]+)*)";
    let arguments = concat!(
        // The start of a call, optionally followed by `{ key:`.
        r#"\(\s*(?:\{\s*['"]?key['"]?\s*:\s*)?"#,
        // A string without escapes or interpolation.
        r#"['"`](?<key>[^'"`\\\n$]*)['"`]\s*"#,
        // The end of the call, or a further argument, which may be a string with `{{`.
        r#"(?:\)|,\s*(?<template>['"`][^'"`]*\{\{)?)"#,
    );

    Regex::new(&format!("{comments}|{strings}|{name}(?:{arguments})?")).ok()
});

/// The globals and keywords that the sandbox supports only in part, or not at all.
const RESTRICTED_GLOBALS: &str = "pm postman CryptoJS _ require xml2Json tv4 cheerio Buffer \
    responseHeaders responseCookies iteration setTimeout setInterval await async eval";

/// The members of those globals that the sandbox has, each with all its own members. The functions
/// that need a literal name are not listed here.
const SUPPORTED: &str = "pm.test pm.expect pm.sendRequest pm.info.iteration pm.info.requestName \
    pm.response.code pm.response.status pm.response.responseTime pm.response.json pm.response.text \
    pm.response.headers.get pm.response.headers.has pm.response.to pm.request.method \
    pm.request.name pm.request.body.raw pm.request.body.toString pm.request.headers.get \
    pm.request.headers.has pm.request.url.toString pm.request.url.getPath \
    pm.request.url.getPathWithQuery pm.request.url.getQueryString postman.getResponseHeader \
    CryptoJS.enc.Hex CryptoJS.enc.Base64 CryptoJS.enc.Utf8 CryptoJS.MD5 CryptoJS.SHA1 \
    CryptoJS.SHA256 CryptoJS.SHA384 CryptoJS.SHA512 CryptoJS.HmacMD5 CryptoJS.HmacSHA1 \
    CryptoJS.HmacSHA256 CryptoJS.HmacSHA384 CryptoJS.HmacSHA512";

/// Parts of the names of assertions and methods that the sandbox lacks.
const UNSUPPORTED_ASSERTIONS: [&str; 8] = [
    "jsonSchema",
    "jsonBody",
    "cookie",
    "rateLimited",
    "responseTime.",
    "responseSize",
    "formdata",
    "responseBody.has",
];

/// The variables with generated values that the sandbox has.
const DYNAMIC_VARIABLES: [&str; 5] =
    ["$guid", "$randomUUID", "$timestamp", "$isoTimestamp", "$randomInt"];

/// What scripts need from the test, and what they change there.
#[derive(Default)]
pub(super) struct ApiUsage {
    /// The calls of functions such as `pm.environment.get`.
    pub(super) accesses: Vec<VariableAccess>,
    /// The variables that are read without such a call, as in `environment.id` or `{{id}}`.
    pub(super) other_variables: BTreeSet<String>,
    pub(super) cookies: BTreeSet<String>,
    /// The headers that are added to the request.
    pub(super) headers: BTreeMap<String, HeaderChange>,
    pub(super) reads_request: bool,
    pub(super) sends_requests: bool,
    /// The first name whose use keeps the scripts from running in the sandbox.
    pub(super) first_unsupported: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HeaderChange {
    Add,
    /// The header replaces those with the same name.
    Replace,
}

impl ApiUsage {
    pub(super) fn scan(scripts: &[String]) -> Self {
        let mut usage = Self::default();

        for code in scripts {
            let matches = NAME_USE.iter().flat_map(|regex| regex.captures_iter(code));
            for name_use in matches.filter_map(|captures| NameUse::new(code, &captures)) {
                let is_supported = usage.record_name(&name_use);
                if !is_supported {
                    usage.first_unsupported.get_or_insert(name_use.name);
                }
            }

            // The sandbox resolves `{{variables}}` in the argument of `replaceIn`, and in headers.
            if code.contains("replaceIn") || !usage.headers.is_empty() {
                usage.record_template_variables(code);
            }
        }
        usage
    }

    /// Records what the use of a name needs, and returns whether the sandbox supports that use.
    fn record_name(&mut self, name_use: &NameUse<'_>) -> bool {
        // An assignment such as `pm.request.url = …` would not reach the test.
        let name = name_use.name.as_str();
        if name.starts_with("pm.") && name_use.is_assigned {
            return false;
        }

        self.reads_request |= name.starts_with("pm.request") || name == "pm.info.requestName";
        self.sends_requests |= name == "pm.sendRequest";

        if let Some(key) = name_use.key
            && let Some(is_supported) = self.record_call_with_key(name_use, key)
        {
            return is_supported;
        }

        // The older API has variables as members, as in `environment.id`.
        let (global, members) = name.split_once('.').unwrap_or((name, ""));
        if matches!(global, "environment" | "globals") {
            self.other_variables.extend(members.split('.').next().map(str::to_owned));
            return !members.is_empty();
        }
        is_available(name)
    }

    /// Records a call whose `key` names a variable, a cookie, or a header, and returns whether the
    /// sandbox supports it. Returns `None` for any other function.
    fn record_call_with_key(&mut self, call: &NameUse<'_>, key: &str) -> Option<bool> {
        // An accessor is a function for variables, such as `pm.environment.set`. Those of
        // `pm.iterationData` read a row of a data file, and the caller finds them unsupported.
        if let Some(accessor) = Accessor::parse(&call.name)
            && accessor.scope != Scope::IterationData
        {
            self.accesses.push(accessor.access_to(key));
            // Postman resolves the `{{variables}}` in a stored value each time that it is sent, but
            // the sandbox resolves them only once.
            let stores_template = accessor.kind == AccessKind::Set && call.has_template_value;
            return Some(!stores_template);
        }

        let change = match call.name.as_str() {
            "pm.cookies.get" | "pm.cookies.has" => {
                self.cookies.insert(key.to_owned());
                return Some(true);
            }
            "pm.request.headers.add" => HeaderChange::Add,
            "pm.request.headers.upsert" => HeaderChange::Replace,
            _ => return None,
        };

        // The test always sends the header, and sends it once. So the call must not be repeated,
        // and must not be conditional, which an indented call may be.
        if !call.starts_line {
            return Some(false);
        }
        let is_repeated = self.headers.insert(key.to_owned(), change).is_some();
        Some(!is_repeated)
    }

    fn record_template_variables(&mut self, code: &str) {
        for name in variable_names(code) {
            if !name.starts_with('$') {
                self.other_variables.insert(name.to_owned());
            } else if !DYNAMIC_VARIABLES.contains(&name) {
                self.first_unsupported.get_or_insert_with(|| name.to_owned());
            }
        }
    }
}

/// An occurrence of a dotted name in a script, such as `pm.environment.set`.
struct NameUse<'c> {
    /// The name without white space. It starts with a dot if it follows a call, as `.to.eql` does.
    name: String,
    /// The string in `name("key")` or `name({ key: "key", …`, if a test file allows it as a key.
    key: Option<&'c str>,
    /// Whether the second argument is a string with a `{{variable}}`.
    has_template_value: bool,
    /// Whether the name is in the first column.
    starts_line: bool,
    /// Whether `=` or `+=` follows.
    is_assigned: bool,
}

impl<'c> NameUse<'c> {
    /// Returns `None` if [`NAME_USE`] has matched a comment or a string.
    fn new(code: &str, captures: &Captures<'c>) -> Option<Self> {
        let name = captures.name("name")?;
        let before = &code[..name.start()];
        let after = code[name.end()..].trim_start().trim_start_matches('+');

        Some(Self {
            name: name.as_str().split_whitespace().collect(),
            key: captures.name("key").map(|key| key.as_str()).filter(|key| is_valid_key(key)),
            has_template_value: captures.name("template").is_some(),
            starts_line: before.is_empty() || before.ends_with('\n'),
            is_assigned: after.starts_with('=') && !after.starts_with("=="),
        })
    }
}

/// Whether a name works in the sandbox with any arguments. A name that is not known to be Postman's
/// is assumed to belong to the script or to JavaScript.
fn is_available(name: &str) -> bool {
    if matches!(name, "pm.variables.replaceIn" | "pm.environment.replaceIn") {
        return true;
    }

    // With these members, `request` is a global of the older API, and not a variable of the script.
    let (global, members) = name.split_once('.').unwrap_or((name, ""));
    if global == "request" {
        return !matches!(members, "url" | "data" | "headers" | "method" | "name");
    }

    let is_assertion = name.contains(".to.") || global == "responseBody";
    if is_assertion && UNSUPPORTED_ASSERTIONS.iter().any(|part| name.contains(part)) {
        return false;
    }
    if RESTRICTED_GLOBALS.split(' ').any(|restricted| restricted == global) {
        return SUPPORTED.split(' ').any(|supported| is_same_or_member(name, supported));
    }

    // This key gives `pm.sendRequest` a multipart body, which the sandbox cannot send.
    name != "formdata"
}

fn is_same_or_member(name: &str, object: &str) -> bool {
    name.strip_prefix(object).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}
