//! Advice for steps, stages, data sources, and URLs that are written in the wrong form.

use std::net::Ipv4Addr;

use crate::yaml::Node;

/// An action that contains steps, as in `repeat: { times: 3, steps: [ … ] }`.
struct NestedAction {
    name: &'static str,
    /// Its names in other tools.
    aliases: &'static [&'static str],
    /// The key for the value that users write directly after the action's name.
    value_key: &'static str,
    steps_key: &'static str,
}

const NESTED_ACTIONS: &[NestedAction] = &[
    NestedAction {
        name: "repeat",
        aliases: &["loop", "for"],
        value_key: "times",
        steps_key: "steps",
    },
    NestedAction { name: "for_each", aliases: &["foreach"], value_key: "in", steps_key: "steps" },
    NestedAction { name: "while", aliases: &[], value_key: "condition", steps_key: "steps" },
    NestedAction { name: "if", aliases: &[], value_key: "condition", steps_key: "then" },
    NestedAction { name: "group", aliases: &[], value_key: "name", steps_key: "steps" },
];

/// An action whose steps are written beside it instead of within it: `{ loop: 3, steps: [ … ] }`.
pub(crate) struct FlattenedAction<'n> {
    /// The action's key, such as `loop`.
    pub(crate) key: &'n Node,
    pub(crate) value: &'n Node,
    pub(crate) advice: String,
}

/// Finds a flattened action among the entries of a step.
pub(crate) fn find_flattened_action(step: &[(Node, Node)]) -> Option<FlattenedAction<'_>> {
    step.iter().filter(|(_, value)| !value.is_null()).find_map(|(key, value)| {
        let advice = instead_of_flattened(key.as_text()?, value.as_text()?, step)?;
        Some(FlattenedAction { key, value, advice })
    })
}

fn instead_of_flattened(key: &str, value: &str, step: &[(Node, Node)]) -> Option<String> {
    let NestedAction { name, value_key, steps_key, .. } =
        NESTED_ACTIONS.iter().find(|action| action.name == key || action.aliases.contains(&key))?;

    // Omit a value that would need quotes in the suggestion.
    let value = if value.contains(|c| ",[]{}#:\"'".contains(c)) { "…" } else { value };

    let has_steps =
        step.iter().any(|(key, _)| matches!(key.as_text(), Some("steps" | "then" | "do")));
    if has_steps {
        Some(format!("write `{name}: {{ {value_key}: {value}, {steps_key}: [ … ] }}`"))
    } else if key == "if" && step.len() > 1 {
        // In `{ if: id > 0, get: /a }`, the condition is meant for the step itself.
        Some(format!("write `when: {value}`"))
    } else {
        None
    }
}

/// Returns what to write instead of a k6 stage, such as `{ duration: 30s, target: 20 }`.
pub(crate) fn instead_of_stage(entries: &[(Node, Node)]) -> Option<String> {
    let duration = text_of(entries, "duration")?;
    let target = text_of(entries, "target")?;
    Some(format!("write `{{ to: {target}, over: {duration} }}`; a rate has a unit: `{target}/s`"))
}

/// Returns what to write instead of `data: users.csv`.
pub(crate) fn instead_of_data_path(path: &str) -> Option<String> {
    let file_name = path.rsplit('/').next()?;
    let (stem, extension) = file_name.rsplit_once('.')?;
    if !["csv", "json", "jsonl"].contains(&extension) {
        return None;
    }
    Some(format!("write `data: {{ {stem}: {{ {extension}: {path} }} }}`"))
}

/// Guesses the URL for text without a scheme: `https://example.com/x` for `example.com/x`.
#[must_use]
pub fn url_without_scheme(text: &str) -> Option<String> {
    let authority = text.split(['/', '?']).next()?;
    let host = authority.split(':').next()?;
    if host == "localhost" || host.parse::<Ipv4Addr>().is_ok() {
        return Some(format!("http://{text}"));
    }

    let (_, top_level) = host.rsplit_once('.')?;
    let is_domain = top_level.len() > 1 && top_level.bytes().all(|byte| byte.is_ascii_alphabetic());

    // A file name such as `index.html` also looks like a domain, so more evidence is needed.
    let has_path_or_query = authority.len() < text.len();
    let is_url = is_domain && (has_path_or_query || host.starts_with("www."));
    is_url.then(|| format!("https://{text}"))
}

/// Returns the value of a key in a mapping, if that value is a scalar.
pub(super) fn text_of<'n>(entries: &'n [(Node, Node)], name: &str) -> Option<&'n str> {
    let (_, value) = entries.iter().find(|(key, _)| key.as_text() == Some(name))?;
    value.as_text()
}
