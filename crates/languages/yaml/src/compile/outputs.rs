//! `outputs`: the files and metrics backends that receive the results.

use super::Compiler;
use super::fields::{Fields, items};
use super::storage::without_passwords;
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::yaml::{Kind, Node};

/// Each of these result formats has one file. Live metrics may go to several backends of one kind.
const FILE_KINDS: [&str; 8] =
    ["json", "csv", "steps", "stages", "errors", "html", "junit", "markdown"];

impl Compiler<'_> {
    pub(super) fn read_outputs(&mut self, file: Fields<'_>) {
        for node in file.get("outputs").map(items).unwrap_or_default() {
            self.read_output(node);
        }
    }

    /// Reads a mapping with exactly one entry, such as `json: out.json`.
    fn read_output(&mut self, node: &Node) {
        let mut entries = Fields::of(node).iter();
        let (Some((kind, _, value)), None) = (entries.next(), entries.next()) else {
            let draft = Draft::error(node.span, "an output needs one kind and a path")
                .note("write an output as `json: out.json`");
            self.collector.push(draft.link("outputs"));
            return;
        };

        if value.as_text().is_some_and(|text| without_passwords(text) != text) {
            self.warn_of_literal_secret(value, "the password in this address");
        }
        let Some(destination) = self.text_with_secrets(value, |_, secret| secret.to_owned()) else {
            return;
        };

        if FILE_KINDS.contains(&kind) && self.outputs.iter().any(|(known, _)| known == kind) {
            let message = format!("duplicate output of kind `{kind}`");
            self.collector.push(Draft::error(node.span, message).link("outputs"));
        }
        self.outputs.push((kind.to_owned(), destination));
    }

    /// Reads a path or URL, and lets `replacement` choose the text for each secret from its name and
    /// its value. A marker stands for the secret while the other placeholders are evaluated, so that
    /// its value is never parsed as an expression.
    pub(super) fn text_with_secrets(
        &mut self,
        node: &Node,
        replacement: impl Fn(&str, &str) -> String,
    ) -> Option<String> {
        let marker = |name: &str| format!("\0{name}\0");
        let mut node = node.clone();
        if let Kind::Scalar(scalar) = &mut node.kind {
            for name in self.secrets.0.keys() {
                let placeholder = format!("${{secrets.{name}}}");
                scalar.text = scalar.text.replace(&placeholder, &marker(name)).into();
            }
            if scalar.text.contains("${secrets.") {
                let message = "this secret is not declared; add it under `secrets`";
                self.collector.push(Draft::error(node.span, message).link("secrets"));
                return None;
            }
        }

        let mut destination = self.read(Some(&node), Consts::text)?;
        for (name, value) in &self.secrets.0 {
            destination = destination.replace(&marker(name), &replacement(name, value));
        }
        Some(destination)
    }
}
