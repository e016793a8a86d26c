//! Decides which values from outside a test its result may show.
//!
//! Such a value is private, whatever its name. The exceptions are the values that the test or the
//! user has marked as public, and those that are plainly settings.

mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde_json::Value;

use self::settings::{LoadNumbers, is_descriptive_header, is_setting_override};
use crate::credentials::{Redactor, Syntax, is_secret, mask_labeled, words};
use crate::invocation::Argument;
use crate::private_values::{UrlParts, distinctive_parts, is_distinctive};
use crate::{Plan, Secrets, blanks};

/// A longer value is left out like a private one.
const VALUE_BYTES_MAX: usize = 2 << 10;

/// Turns flags and variables into [`Argument`]s without private values, and collects those values.
#[derive(Debug)]
pub struct ArgumentRecorder {
    /// The secrets of the test, and the private values so far.
    secrets: Secrets,
    /// Knows the declared secrets, and the credentials that are written into the test.
    redactor: Redactor,
    /// The names that the test or the user has marked as public.
    public: BTreeSet<String>,
    load: LoadNumbers,
    workflows: Vec<String>,
    /// The variables that already stand for a private value.
    used_names: Vec<String>,
}

impl ArgumentRecorder {
    /// Learns the load, the credentials, and the public names of a compiled test.
    #[must_use]
    pub fn new(plan: &Plan, secrets: &Secrets) -> Self {
        let mut redactor = Redactor::new(&secrets.declared());
        redactor.learn_from_plan(plan);

        let invocation = plan.invocation.as_deref().cloned().unwrap_or_default();
        let variables = invocation.variables.iter().map(|variable| variable.name.clone());
        let command = invocation.command.iter();
        let flags = command.flat_map(|command| command.test.iter().chain(&command.overrides));
        Self {
            secrets: secrets.clone(),
            redactor,
            used_names: variables.chain(flags.filter_map(|flag| flag.secret.clone())).collect(),
            public: invocation.public.unwrap_or_default(),
            load: LoadNumbers::of(plan),
            workflows: plan.workflows.iter().map(|workflow| workflow.name.clone()).collect(),
        }
    }

    /// Records an environment variable. A private one stands for itself.
    pub fn variable(&mut self, name: &str, value: &str) -> Argument {
        let is_private = self.keep_if_private(name, value);
        Argument {
            name: name.to_owned(),
            value: Some(if is_private { String::new() } else { value.to_owned() }),
            secret: is_private.then(|| name.to_owned()),
        }
    }

    /// Notes a variable that a script can reach, but does not name. Most of those have nothing to do
    /// with the test, so only a value that cannot appear by chance is hidden.
    pub fn unnamed_variable(&mut self, name: &str, value: &str) {
        if is_distinctive(value) && !self.is_public(name, value) {
            self.secrets.add_private([value]);
        }
    }

    /// Records a flag, or an operand if `name` is empty. Of a value such as `PATH=VALUE` or
    /// `HEADER: VALUE`, the label stays visible.
    pub fn flag(&mut self, name: &str, value: Option<&str>) -> Argument {
        let plain =
            Argument { name: name.to_owned(), value: value.map(str::to_owned), secret: None };
        let Some(value) = value else { return plain };

        if name == "--secret-source" || (is_secret(name) && name != "--not-secret") {
            return self.hidden(name, "", name);
        }

        let (label, rest) = split_label(value);
        let path = label.trim_end_matches(['=', ':', ' ']);
        let key = path.rsplit('.').next().unwrap_or_default();
        let is_private = match name {
            "--env" if label.is_empty() => false,
            "--env" => self.keep_if_private(path, rest),
            "--header" => !is_descriptive_header(key) && self.keep_if_private(key, rest),
            "--set" | "--against" => self.keep_override_if_private(path, rest),
            // A URL and its body are the test itself, but the shell may have put a key into them.
            "--body" if !value.starts_with('@') && self.keep_distinctive_values(value) => {
                return self.hidden(name, "", name);
            }
            _ => {
                let query = UrlParts::of(value).and_then(|url| url.rest.split_once('?'));
                query.is_some_and(|(_, query)| self.keep_distinctive_values(query))
            }
        };
        let is_marked = self.is_marked_public(key) && !self.is_declared(rest);

        if !is_private && (is_marked || !(self.has_credential(value) || self.has_credential(rest)))
        {
            plain
        } else if key.is_empty() || self.has_credential(label) {
            self.hidden(name, "", name)
        } else {
            self.hidden(name, label, key)
        }
    }

    /// Makes a test hide the private values that were recorded, wherever they reappear.
    pub fn hide_values(self, plan: &mut Plan, secrets: &mut Secrets) {
        *secrets = self.secrets;
        for name in secrets.0.keys().filter(|name| Secrets::is_internal(name)) {
            if !plan.secrets.contains(name) {
                plan.secrets.push(name.clone());
            }
        }

        plan.invocation.get_or_insert_default().public = Some(self.public);
        plan.mask_names(secrets);
    }

    /// Returns the secrets of the test, with the private values that were recorded.
    #[must_use]
    pub fn into_secrets(self) -> Secrets {
        self.secrets
    }

    /// Returns whether a named value is private, and if so, adds it to the values to hide.
    fn keep_if_private(&mut self, name: &str, value: &str) -> bool {
        if self.is_declared(value) {
            return true;
        }
        if self.is_public(name, value) {
            return value.len() > VALUE_BYTES_MAX;
        }

        match UrlParts::of(value) {
            // A base URL begins the URL of every request, whose origin must stay visible.
            Some(UrlParts { user_info, rest, .. }) => {
                let password =
                    user_info.split_once(':').map_or(user_info, |(_, password)| password);
                let query = rest.split_once('?').map_or("", |(_, query)| query);
                self.secrets.add_private(distinctive_parts(rest).chain([password, query]));
            }
            // Reports and outputs are divided by workflow, and so always show the names.
            None if self.workflows.iter().any(|workflow| workflow == value) => {}
            None => self.secrets.add_private(distinctive_parts(value).chain([value.trim()])),
        }
        if is_secret(name) {
            self.secrets.add_short_password(name, value);
        }
        true
    }

    /// Like [`Self::keep_if_private`], for `--set PATH=VALUE`. Each member of a mapping counts alone.
    fn keep_override_if_private(&mut self, path: &str, value: &str) -> bool {
        if is_setting_override(path, value) {
            return false;
        }
        let Ok(Value::Object(members)) = serde_json::from_slice(value.as_bytes()) else {
            let key = path.rsplit('.').next().unwrap_or_default();
            return self.keep_if_private(key, &unquoted(value));
        };

        let mut is_private = false;
        for (key, member) in members {
            is_private |=
                self.keep_override_if_private(&format!("{path}.{key}"), &member.to_string());
        }
        is_private
    }

    /// Returns whether a query or a body has values that may be credentials, and if so, hides them.
    fn keep_distinctive_values(&mut self, text: &str) -> bool {
        let is_expression =
            |part: &str| text.contains(&format!("${{{part}")) || part.ends_with(')');

        let values: Vec<&str> =
            distinctive_parts(text).filter(|part| !is_expression(part)).collect();
        self.secrets.add_private(values.iter().copied());
        !values.is_empty()
    }

    fn is_public(&self, name: &str, value: &str) -> bool {
        let is_setting = value.is_empty()
            || UrlParts::of(value).is_some_and(|url| url.is_origin())
            || (self.load.includes(value) && !is_secret(name));
        self.is_marked_public(name) || (is_setting && !blanks::is_blank(name))
    }

    fn is_marked_public(&self, name: &str) -> bool {
        self.public.iter().any(|public| public.eq_ignore_ascii_case(name))
    }

    fn is_declared(&self, value: &str) -> bool {
        let mut declared = self.secrets.0.iter().filter(|(name, _)| !Secrets::is_internal(name));
        !value.is_empty() && declared.any(|(_, secret)| secret == value)
    }

    /// Whether the value of a setting repeats a private value, or has a credential all the same.
    fn has_credential(&self, value: &str) -> bool {
        let is_repeated = |private: &str| {
            private == value || (is_distinctive(private) && value.contains(private))
        };
        value.len() > VALUE_BYTES_MAX
            || UrlParts::of(value).is_some_and(|url| !url.user_info.is_empty())
            || (self.secrets.private_values().any(is_repeated) && self.secrets.mask(value) != value)
            || self.redactor.mask(value) != value
            || mask_labeled(value, Syntax::TestFile) != value
    }

    /// An argument whose private part comes from a variable that is named after `subject`.
    fn hidden(&mut self, name: &str, label: &str, subject: &str) -> Argument {
        let mut stem = words(subject).join("_").to_ascii_uppercase();
        stem.retain(|c| c.is_ascii_alphanumeric() || c == '_');
        // The suffix keeps the name from being one that is set anyway, such as `USER` or `PATH`.
        let stem = if stem.starts_with(char::is_alphabetic) { stem } else { "TEST".to_owned() };

        let mut variable = format!("{stem}_VALUE");
        for number in 2.. {
            if !self.used_names.contains(&variable) {
                break;
            }
            variable = format!("{stem}_VALUE_{number}");
        }
        self.used_names.push(variable.clone());
        Argument { name: name.to_owned(), value: Some(label.to_owned()), secret: Some(variable) }
    }
}

/// Splits `PATH=VALUE` or `HEADER: VALUE` after the separator. Any other text has an empty label.
fn split_label(text: &str) -> (&str, &str) {
    let rest = text.trim_start_matches(|c: char| c.is_alphanumeric() || "._-".contains(c));
    let value = match rest.strip_prefix(['=', ':']) {
        Some(value) if !rest.starts_with("://") && rest.len() < text.len() => value.trim_start(),
        Some(_) | None => text,
    };
    text.split_at(text.len() - value.len())
}

/// The value of an override without the quotes of YAML.
fn unquoted(value: &str) -> String {
    match value.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        Some(text) => text.replace("''", "'"),
        None => serde_json::from_slice(value.as_bytes()).unwrap_or_else(|_plain| value.to_owned()),
    }
}
