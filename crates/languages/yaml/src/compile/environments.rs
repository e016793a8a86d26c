//! `environments`: named sets of values, of which a run chooses one.

use hyperscale_plan::units::shorten;

use super::include::Includes;
use super::merge::{are_equal, mapping_of, merge, remove_entry};
use super::{Compiler, Fields, items_or_one};
use crate::diagnostics::{Collector, Draft, Span};
use crate::keys::TEST;
use crate::shape::expected;
use crate::yaml::{Kind, Node};

/// Keys that take effect before an environment or an override could set them.
const EARLY_KEYS: [&str; 2] = ["include", "environments"];

/// The chosen environment.
#[derive(Debug)]
pub(super) struct ChosenEnvironment {
    pub(super) name: String,
    /// Whether it gives the test a name of its own.
    pub(super) names_test: bool,
}

/// Replaces `environments` with the values of the one that the file or an override chooses.
pub(super) fn apply(
    root: &mut Node,
    sets: &[(String, String)],
    includes: &Includes,
    collector: &mut Collector,
) -> Option<ChosenEnvironment> {
    let all = remove_entry(root, "environments").map(|(_, all)| all);
    all.iter().for_each(|all| validate(all, collector));
    let set = (1..).zip(sets).filter(|(_, (path, _))| path == "environment").last();
    let (name, span) = match set {
        Some((source, (_, name))) => (name.clone(), Err(Span { source, ..Span::default() })),
        None => {
            let node = Fields::of(root).get("environment")?;
            (node.as_text()?.to_owned(), Ok(node.span))
        }
    };
    let all = all.as_ref().map_or(Fields(&[]), Fields::of);
    let Some((key, values)) = all.entry(&name) else {
        let known = all.iter().map(|(name, ..)| name);
        let draft = Compiler::unknown(span.unwrap_or_else(|it| it), "environment", &name, known);
        collector.push(if span.is_ok() { draft } else { draft.nowhere() }.link("environments"));
        return None;
    };

    warn_of_replaced_thresholds(root, &name, values, includes, collector);

    let text = |text| Node::text(text, key.span);
    let label = mapping_of(text("labels"), mapping_of(text("environment"), text(&name)));
    for over in [label, values.clone()] {
        merge(root, over, &mut Vec::new(), &mut |_, _, _| {});
    }
    Some(ChosenEnvironment { names_test: Fields::of(values).get("name").is_some(), name })
}

/// Names the thresholds that no longer apply, because the environment `name` has its own. The
/// environment may be in an included file, where the author of the test does not see it.
fn warn_of_replaced_thresholds(
    root: &Node,
    name: &str,
    environment: &Node,
    includes: &Includes,
    collector: &mut Collector,
) {
    let Some((key, kept)) = Fields::of(environment).entry("thresholds") else { return };

    let of_includes = includes.values().filter_map(|file| file.environment_thresholds.get(name));
    let lists = Fields::of(root).get("thresholds").into_iter().chain(of_includes);
    let replaced: Vec<String> = lists
        .flat_map(items_or_one)
        .filter(|old| !old.is_null() && !items_or_one(kept).iter().any(|new| are_equal(old, new)))
        .filter_map(|old| Fields::of(old).get("expect").unwrap_or(old).as_text())
        .map(|expression| format!("`{expression}`"))
        .collect();
    if replaced.is_empty() {
        return;
    }

    let message = format!(
        "the environment `{}` replaces the thresholds, which leaves out {}",
        shorten(name),
        replaced.join(", ")
    );
    let advice = "repeat a threshold here to keep it; to change only a limit, put it in `vars`";
    collector.push(Draft::warning(key.span, message).note(advice).link("environments"));
}

/// Checks only the keys: the values of an environment may need its own variables and files.
fn validate(all: &Node, collector: &mut Collector) {
    let mut refuse = |draft: Draft| collector.push(draft.link("environments"));
    if !matches!(all.kind, Kind::Map(_)) {
        refuse(expected(all, "a mapping").note("write `staging: { target: … }` below it"));
    }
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
                let draft = Compiler::unknown(key.span, "key", name, allowed());
                refuse(
                    draft.note(format!("for a constant, write `vars: {{ {}: … }}`", shorten(name))),
                );
            }
        }
    }
}

/// Refuses overrides that would come too late to have an effect.
pub(super) fn refuse_late_keys(root: &mut Node, collector: &mut Collector) {
    for (name, (key, _)) in
        EARLY_KEYS.into_iter().filter_map(|it| Some((it, remove_entry(root, it)?)))
    {
        let draft = Draft::error(key.span, format!("`{name}` cannot be overridden"));
        collector.push(draft.note("override the value itself, such as `target`").link(name));
    }
}
