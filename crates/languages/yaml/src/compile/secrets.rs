//! `secrets`: values from environment variables or files. The plan has only their names.

use super::Compiler;
use super::fields::Fields;
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::suggestions::placeholder_in_braces;
use crate::yaml::{FILE_BYTES_MAX, Node};

/// How a secret without a value is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MissingSecret {
    IsError,
    /// The test is only being checked, and will not run.
    IsWarning,
}

impl Compiler<'_> {
    pub(super) fn read_secrets(&mut self, file: Fields<'_>) {
        for (_, key, node) in file.below("secrets").iter() {
            let Some(name) = self.valid_field_name(key, "a secret") else { continue };
            let fields = Fields::of(node);
            let value = match (fields.get("env"), fields.get("file")) {
                (Some(variable), None) => self.secret_from_env(&name, variable),
                (None, Some(path)) => self.secret_from_file(&name, path),
                _ => {
                    let draft = Draft::error(key.span, "a secret needs either `env` or `file`")
                        .note(format!("for example `{name}: {{ env: {name} }}`"));
                    self.collector.push_once(draft.link("secrets"));
                    None
                }
            };
            if value.as_ref().is_some_and(String::is_empty) {
                self.error(key.span, format!("the secret `{name}` is empty"));
            }

            // Declare it even without a value, so that its uses cause no follow-up errors.
            self.declare_secret(&name, value.unwrap_or_default());
        }
    }

    pub(super) fn declare_secret(&mut self, name: &str, value: String) {
        self.secrets.0.insert(name.to_owned(), value);
        self.secret_names.push(name.to_owned());
    }

    fn secret_from_env(&mut self, name: &str, node: &Node) -> Option<String> {
        let variable = self.read(Some(node), Consts::text)?;
        let value = (self.options.environment)(&variable);
        if value.is_none() {
            let message =
                format!("the environment variable `{variable}` of the secret `{name}` is not set");
            self.report_missing_secret(node, message);
        }
        value
    }

    fn secret_from_file(&mut self, name: &str, node: &Node) -> Option<String> {
        if self.missing_secret == MissingSecret::IsWarning && self.is_unreadable(node) {
            let message = format!("the file of the secret `{name}` cannot be read");
            self.report_missing_secret(node, message);
            return None;
        }

        let text = self.read_text_file(node)?;
        let value = without_trailing_blank_lines(&text);
        if value.trim() != value {
            let message = "the secret in this file begins or ends with white space, which is sent";
            let note = "remove it from the file unless it belongs to the secret";
            self.collector.push(Draft::warning(node.span, message).note(note).link("secrets"));
        }
        Some(value.to_owned())
    }

    fn is_unreadable(&self, file: &Node) -> bool {
        let path = self.consts.text(file).map(|path| self.path_in_test(file, &path));
        path.is_ok_and(|path| (self.options.read_file)(&path, FILE_BYTES_MAX).is_err())
    }

    fn report_missing_secret(&mut self, node: &Node, message: String) {
        let draft = match self.missing_secret {
            MissingSecret::IsWarning => {
                Draft::warning(node.span, message).note("the test needs it to run")
            }
            MissingSecret::IsError => Draft::error(node.span, message)
                .note("if it is in a `.env` file, add `--env-file .env`"),
        };
        self.collector.push(draft.link("secrets"));
    }

    pub(super) fn warn_of_literal_secret(&mut self, node: &Node, what: &str) {
        // The placeholder of another tool has its own warning.
        let placeholder = node.as_text().and_then(placeholder_in_braces);
        if placeholder.is_some_and(|found| found.written.starts_with("{{")) {
            return;
        }

        self.collector.push(
            Draft::warning(node.span, format!("{what} looks like a secret in clear text"))
                .masked()
                .note("declare it under `secrets` and write `${secrets.NAME}` to mask it in all outputs")
                .link("secrets"),
        );
    }
}

/// Cuts the text at the end of its last non-blank line, whose trailing spaces are kept.
fn without_trailing_blank_lines(text: &str) -> &str {
    let content_end = text.trim_end().len();
    match text[content_end..].find(['\r', '\n']) {
        Some(spaces) => &text[..content_end + spaces],
        None => text,
    }
}
