//! Refuses the overrides that would have no effect, because the user relies on each of them.

use hyperscale_plan::Metric;

use super::Compiler;
use super::fields::Fields;
use super::overrides::{has_override, parse_value};
use super::template_file::template_expressions;
use super::unused::collect_texts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::{Kind, Node};

impl<'n> Compiler<'n> {
    /// Whether any part of a value comes from the command line.
    pub(super) fn is_overridden(&self, node: &Node) -> bool {
        has_override(node, self.options.sets)
    }

    /// Returns a step's own value, or else the default, which then counts as used.
    pub(super) fn own_or_default(
        &mut self,
        own: Option<&'n Node>,
        default: Option<&'n Node>,
    ) -> Option<&'n Node> {
        own.or_else(|| default.inspect(|node| _ = self.used_values.insert(node.span)))
    }

    /// Reports a definition that nothing uses. That is an error if an override has changed it.
    pub(super) fn report_unused(
        &mut self,
        key: &Node,
        value: &Node,
        message: String,
        topic: &'static str,
    ) {
        if self.is_overridden(value) {
            let message = format!("the override has no effect: {message}");
            self.collector.push(Draft::error(key.span, message).link(topic));
        } else if !self.includes.contains_key(&key.span.source) {
            // Other tests may use a definition from an included file.
            self.collector.push(Draft::warning(key.span, message).link(topic));
        }
    }

    /// Refuses the overridden defaults that no step inherits.
    pub(super) fn refuse_unused_defaults(&mut self, file: Fields<'n>) {
        // A step with an error may not have reached its defaults.
        if self.collector.has_errors() {
            return;
        }

        let defaults = file.below("defaults");
        let http = defaults.below("http");
        let options = [
            (defaults, "auth"),
            (defaults, "timeout"),
            (defaults, "pause"),
            (http, "redirects"),
            (http, "like"),
            (http, "referer"),
        ];
        for (section, name) in options {
            if let Some(node) = section.get(name) {
                self.refuse_if_unused(node, &format!("no step inherits `{name}`"));
            }
        }
        for (name, _, node) in defaults.below("headers").iter() {
            self.refuse_if_unused(node, &format!("no HTTP step inherits the header `{name}`"));
        }

        // A script can record a metric by its name.
        for (name, _, node) in file.below("metrics").iter() {
            let position = Metric::find(&self.metrics, name);
            if self.scripts.is_empty()
                && position.is_none_or(|it| !self.recorded_metrics.contains(&it))
            {
                self.refuse_if_unused(node, &format!("no step records the metric `{name}`"));
            }
        }

        for (name, _, node) in file.below("env").iter() {
            if let Some(default) = Fields::of(node).get("default")
                && (self.options.environment)(name).is_some()
            {
                self.refuse_if_unused(default, &format!("the variable `{name}` is set"));
            }
        }
    }

    /// Refuses an overridden entry of `env` or `secrets` that no placeholder reads.
    pub(super) fn refuse_unread_declarations(&mut self, root: &'n Node) {
        let mut overridden = Vec::new();
        for section in ["env", "secrets"] {
            let entries = Fields::of(root).below(section).iter();
            let entries = entries.filter(|(.., node)| self.is_overridden(node));
            overridden.extend(entries.map(|(name, _, node)| (format!("{section}.{name}"), node)));
        }
        // A script can read these values without a placeholder.
        if overridden.is_empty() || !self.scripts.is_empty() {
            return;
        }

        let Some(in_templates) = template_expressions(root, self.includes, self.options) else {
            return;
        };
        let mut texts = vec![in_templates.as_str()];
        collect_texts(root, &mut texts);

        for (path, node) in overridden {
            let continues_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
            let reads = |text: &&str| {
                text.split(&path).skip(1).any(|rest| !rest.starts_with(continues_name))
            };
            if !texts.iter().any(reads) {
                self.refuse_if_unused(node, &format!("nothing reads `{path}`"));
            }
        }
    }

    fn refuse_if_unused(&mut self, node: &Node, reason: &str) {
        if self.is_overridden(node) && !self.used_values.contains(&node.span) {
            let draft = Draft::error(node.span, format!("the override has no effect: {reason}"))
                .note("leave it out, or override the value where the test sets it");
            self.collector.push(draft.link("defaults"));
        }
    }
}

/// Returns the path of the first overridden value that is not below one of the `supported` paths.
/// This is for the languages that take only some of their settings from a test file.
#[must_use]
pub fn unsupported_override(sets: &[(String, String)], supported: &[&str]) -> Option<String> {
    sets.iter().find_map(|(path, text)| {
        // The compiler reports an invalid value later.
        let value =
            parse_value(0, path, text).unwrap_or_else(|_| Node::text(text, Span::default()));
        unsupported_leaf(path.clone(), &value, supported)
    })
}

fn unsupported_leaf(path: String, value: &Node, supported: &[&str]) -> Option<String> {
    let is_below = |path: &str, parent: &str| {
        path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    if supported.iter().any(|known| is_below(&path, known)) {
        return None;
    }

    let may_have_supported_keys =
        matches!(value.kind, Kind::Map(_)) && supported.iter().any(|known| is_below(known, &path));
    if !may_have_supported_keys {
        return Some(path);
    }
    let mut entries = Fields::of(value).iter();
    entries
        .find_map(|(name, _, value)| unsupported_leaf(format!("{path}.{name}"), value, supported))
}
