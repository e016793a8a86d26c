//! Keeps credentials out of the record of how a test was started.

#[cfg(test)]
mod tests;

use crate::credentials::{Redactor, Syntax, is_secret, mask_labeled, words};
use crate::invocation::Argument;
use crate::{Plan, Secrets, blanks, redact_credentials};

/// A longer value, such as the body of a request, is left out like a secret.
const VALUE_BYTES_MAX: usize = 2 << 10;

/// Turns flags and variables into [`Argument`]s without credentials.
#[derive(Debug)]
pub struct ArgumentRecorder<'a> {
    secrets: &'a Secrets,
    redactor: Redactor,
    /// The variables that already stand for a secret.
    used_names: Vec<String>,
}

impl<'a> ArgumentRecorder<'a> {
    /// Learns the credentials of a compiled test.
    #[must_use]
    pub fn new(plan: &Plan, secrets: &'a Secrets) -> Self {
        let mut redactor = Redactor::new(secrets);
        redactor.learn_from_plan(plan);

        let variables = plan.invocation.iter().flat_map(|invocation| &invocation.variables);
        let used_names = variables.map(|variable| variable.name.clone()).collect();
        Self { secrets, redactor, used_names }
    }

    /// Records an environment variable. A secret one stands for itself.
    #[must_use]
    pub fn variable(&self, name: &str, value: &str) -> Argument {
        let is_hidden = is_secret(name) || blanks::is_blank(name) || self.must_hide(value);
        Argument {
            name: name.to_owned(),
            value: Some(if is_hidden { String::new() } else { value.to_owned() }),
            secret: is_hidden.then(|| name.to_owned()),
        }
    }

    /// Records a flag, or an operand if `name` is empty. Of a value such as `PATH=VALUE` or
    /// `HEADER: VALUE`, the label stays visible.
    pub fn flag(&mut self, name: &str, value: Option<&str>) -> Argument {
        let plain =
            Argument { name: name.to_owned(), value: value.map(str::to_owned), secret: None };
        let Some(value) = value else { return plain };

        if is_secret(name) || words(name).iter().any(|word| word == "auth" || word == "secret") {
            return self.hidden(name, "", name);
        }

        let (label, rest) = split_label(value);
        let key = label.trim_end_matches(['=', ':', ' ']).rsplit('.').next().unwrap_or_default();
        if !is_secret(key) && !self.must_hide(value) && !self.must_hide(rest) {
            plain
        } else if key.is_empty() || self.must_hide(label) {
            self.hidden(name, "", name)
        } else {
            self.hidden(name, label, key)
        }
    }

    fn must_hide(&self, value: &str) -> bool {
        value.len() > VALUE_BYTES_MAX
            || (!value.is_empty() && self.secrets.0.values().any(|secret| secret == value))
            || self.redactor.mask(value) != value
            || mask_labeled(value, Syntax::TestFile) != value
            || (value.contains("://") && redact_credentials(value) != value)
    }

    /// An argument whose secret comes from a variable that is named after `subject`.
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
