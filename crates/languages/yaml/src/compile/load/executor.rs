//! Chooses the executor of a load. If the load does not name one, its keys decide.

use crate::compile::Compiler;
use crate::compile::fields::Fields;
use crate::diagnostics::{Draft, Span};
use crate::keys::{EXECUTORS, Executor, LOAD};
use crate::yaml::Node;

/// Maximum number of executors that an error suggests.
const SUGGESTIONS_MAX: usize = 4;

impl Compiler<'_> {
    /// Returns the named executor, or the one that matches the keys. Returns `None` after an error,
    /// which validation has already reported if a name or a key is unknown.
    pub(super) fn executor(&mut self, key: &Node, fields: Fields<'_>) -> Option<&'static Executor> {
        if let Some(node) = fields.get("executor") {
            let name = self.read_choice(Some(node))?;
            return EXECUTORS.iter().find(|executor| executor.name == name);
        }

        // `LOAD` has the keys of all executors.
        let given: Vec<&str> = fields.names().filter(|name| LOAD.has(name)).collect();
        let candidates: Vec<&Executor> =
            EXECUTORS.iter().filter(|executor| matches_keys(executor, &given)).collect();
        match candidates[..] {
            [only] => Some(only),
            // Only the two ramping executors have the same required keys.
            [_, _, ..] => {
                // A stage such as `to: 100/s` ramps a rate, and `to: 100` ramps VUs.
                let name = if self.has_rate_stage(fields) {
                    "ramping-arrival-rate"
                } else {
                    "ramping-vus"
                };
                candidates.into_iter().find(|executor| executor.name == name)
            }
            [] if has_unknown_key(fields) => None,
            [] => {
                self.collector.push_once(no_executor_error(key.span, &given));
                None
            }
        }
    }

    /// Reports the keys that belong to other executors, and the required keys that are missing.
    pub(super) fn check_executor_keys(
        &mut self,
        executor: &Executor,
        load_key: &Node,
        fields: Fields<'_>,
    ) {
        for (name, key, _) in fields.iter() {
            if name != "executor" && !executor.keys.contains(&name) && LOAD.has(name) {
                let message = format!("`{name}` is not a key of `{}`", executor.name);
                let note = format!("keys: {}", executor.keys.join(", "));
                self.collector.push(Draft::error(key.span, message).note(note).link("load"));
            }
        }

        if has_unknown_key(fields) {
            return;
        }
        for required in executor.required.iter().filter(|name| !fields.has(name)) {
            let message = format!("`{}` requires `{required}`", executor.name);
            self.collector.push(Draft::error(load_key.span, message).link("load"));
        }
    }
}

/// Validation reports an unknown key. It may be a misspelling of a key that now appears to be
/// missing, so a second error would only mislead.
fn has_unknown_key(load: Fields<'_>) -> bool {
    load.names().any(|name| !LOAD.has(name))
}

/// An executor without required keys is never inferred, or an empty load would choose it.
fn matches_keys(executor: &Executor, given: &[&str]) -> bool {
    !executor.required.is_empty()
        && given.iter().all(|name| executor.keys.contains(name))
        && executor.required.iter().all(|name| given.contains(name))
}

/// Returns an error that suggests the executors which have most of the given keys.
fn no_executor_error(span: Span, given: &[&str]) -> Draft {
    let mut draft = if given.is_empty() {
        Draft::error(span, "the load is empty")
    } else {
        Draft::error(span, format!("no executor matches the keys {}", given.join(", ")))
    };

    let keys_in_common =
        |executor: &Executor| given.iter().filter(|name| executor.keys.contains(name)).count();
    let most = EXECUTORS.iter().map(keys_in_common).max().unwrap_or(0);
    let closest = EXECUTORS.iter().filter(|executor| keys_in_common(executor) == most);
    for executor in closest.take(SUGGESTIONS_MAX) {
        draft = draft.note(describe_keys(executor));
    }
    draft.link("load")
}

fn describe_keys(executor: &Executor) -> String {
    let required = match executor.required {
        [] => "nothing".to_owned(),
        keys => keys.join(", "),
    };
    let mut description = format!("`{}` requires {required}", executor.name);

    let optional: Vec<&str> =
        executor.keys.iter().copied().filter(|key| !executor.required.contains(key)).collect();
    if !optional.is_empty() {
        description += &format!("; optional: {}", optional.join(", "));
    }
    description
}
