//! `environments`: named sets of values, of which a run chooses one.

use hyperscale_plan::units::shorten;

use super::fields::Fields;
use super::include::Includes;
use super::merge::{mapping_of, merge, remove_entry};
use super::names::unknown_name;
use super::threshold_layers::ThresholdLayers;
use crate::consts::expected;
use crate::diagnostics::{Collector, Draft, Span};
use crate::keys::TEST;
use crate::yaml::{Kind, Node};

/// Keys that take effect before an environment or an override could set them.
const EARLY_KEYS: [&str; 2] = ["include", "environments"];

/// The chosen environment.
#[derive(Debug)]
pub(super) struct ChosenEnvironment {
    pub(super) name: String,
    /// Whether it gives the test a name of its own. Unless it or `--set name` does, the name of the
    /// environment is appended, so that the history and baselines do not mix environments.
    pub(super) names_test: bool,
    pub(super) thresholds: ThresholdLayers,
}

/// Removes `environments` from the tree, and merges in the values of the chosen one. Returns `None`
/// if no environment is chosen, or after reporting an unknown one. `sets` has the overrides from
/// the command line, each as a path and a value. They only choose the environment here. The caller
/// applies them afterward, so they take precedence over its values.
pub(super) fn apply(
    root: &mut Node,
    sets: &[(String, String)],
    includes: &Includes,
    collector: &mut Collector,
) -> Option<ChosenEnvironment> {
    let section = remove_entry(root, "environments").map(|(_, section)| section);
    if let Some(section) = &section {
        validate(section, collector);
    }
    let environments = section.as_ref().map_or(Fields::EMPTY, Fields::of);

    let Requested { name, span } = requested_environment(root, sets)?;
    let Some((key, values)) = environments.entry(&name) else {
        let mut draft =
            unknown_name(span.unwrap_or_default(), "environment", &name, environments.names());
        if span.is_none() {
            draft = draft.without_position();
        }
        collector.push(draft.link("environments"));
        return None;
    };
    let mut values = values.clone();
    let thresholds = ThresholdLayers::join(root, &name, &mut values, includes);
    let names_test = Fields::of(&values).has("name");

    // The test gets the label `environment: NAME`, which the environment's own labels may replace.
    let text = |text| Node::text(text, key.span);
    let label = mapping_of(text("labels"), mapping_of(text("environment"), text(&name)));
    for overlay in [label, values] {
        // The empty path stands for the top level. An environment is meant to replace values, so
        // the callback for replaced values does nothing.
        merge(root, overlay, &mut Vec::new(), &mut |_, _, _| {});
    }
    Some(ChosenEnvironment { name, names_test, thresholds })
}

/// The name of the environment that a run asks for.
struct Requested {
    name: String,
    /// `None` if the name comes from the command line.
    span: Option<Span>,
}

/// The last override of `environment` wins over the key in the file.
fn requested_environment(root: &Node, sets: &[(String, String)]) -> Option<Requested> {
    if let Some((_, name)) = sets.iter().rfind(|(path, _)| path == "environment") {
        return Some(Requested { name: name.clone(), span: None });
    }
    let node = Fields::of(root).get("environment")?;
    Some(Requested { name: node.as_text()?.to_owned(), span: Some(node.span) })
}

/// Checks only the keys: the values of an environment may need its own variables and files. `all`
/// is the whole `environments` section, including the environments that are not chosen.
fn validate(all: &Node, collector: &mut Collector) {
    let mut refuse = |draft: Draft| collector.push(draft.link("environments"));
    if !matches!(all.kind, Kind::Map(_)) {
        refuse(expected(all, "a mapping").note("write `staging: { target: … }` below it"));
    }

    // An environment can have the top-level keys of a test, except those that lead to its choice.
    let allowed = || {
        let names = TEST.keys.iter().map(|key| key.name);
        names.filter(|name| !EARLY_KEYS.contains(name) && *name != "environment")
    };
    for (_, _, values) in Fields::of(all).iter() {
        if !matches!(values.kind, Kind::Map(_)) && !values.is_null() {
            refuse(expected(values, "a mapping").note("for example `{ target: … }`"));
        }
        for (name, key, _) in Fields::of(values).iter() {
            if TEST.has(name) && allowed().all(|known| known != name) {
                refuse(Draft::error(key.span, format!("an environment cannot have `{name}`")));
            } else if !TEST.has(name) {
                let draft = unknown_name(key.span, "key", name, allowed());
                refuse(
                    draft.note(format!("for a constant, write `vars: {{ {}: … }}`", shorten(name))),
                );
            }
        }
    }
}

/// Refuses overrides that would come too late to have an effect. The file's own [`EARLY_KEYS`] have
/// been removed by now, so any that are in the tree come from an override.
pub(super) fn refuse_late_keys(root: &mut Node, collector: &mut Collector) {
    for name in EARLY_KEYS {
        let Some((key, _)) = remove_entry(root, name) else { continue };
        let draft = Draft::error(key.span, format!("`{name}` cannot be overridden"));
        collector.push(draft.note("override the value itself, such as `target`").link(name));
    }
}
