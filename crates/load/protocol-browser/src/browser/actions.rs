//! The keys of a `browser` step.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyperscale_protocol::spec::Kind::{List, Map, OneOf, Template};
use hyperscale_protocol::spec::{Kind, Section, key, sub};
use hyperscale_protocol::{Files, Keys, PrepareError};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

/// Half the default step timeout, because a step that times out gets no screenshot.
const DEFAULT_WAIT: Duration = Duration::from_secs(5);

pub(super) static SECTION: Section = Section {
    name: "browser",
    heading: "Browsers",
    anchor: "browsers",
    doc: "The `browser` step opens a page in Chromium and interacts with it. Run `hyperscale \
          browser setup` on each worker first. For an introduction, see [Browser \
          testing](../../protocols/browser.md).\n\n\
          Checks and captures can read `status`, and a JSON object with the page's `url`, \
          `title`, and visible `text`. A page with a status of 400 or above fails the step. To \
          accept such a page, load it in the last action and check for its status.\n\n\
          The step's latency covers only its actions. However, starting the browser and opening \
          a browser context count toward the step's `timeout`.\n\n\
          The steps of an iteration share one page, unless they run in parallel. Dialogs such \
          as `confirm()` are accepted. Links and forms with `target=\"_blank\"` open in the \
          same page, and windows that JavaScript opens are ignored.",
    required: &[],
    keys: &[
        key("open", Kind::Url("http"), "the current page", "Open this URL before the first action"),
        key("do", List(&sub("browser_action")), "", "Perform these actions in order"),
        key(
            "wait",
            Kind::Duration,
            "5s",
            "Allow this much time for each action. Keep it below the step's `timeout`",
        ),
    ],
};

pub(super) static ACTION: Section = Section {
    name: "browser_action",
    heading: "Browser actions",
    anchor: "browser-actions",
    doc: "Each action waits for its element to appear, and then for any page that the action \
          loads.\n\n\
          A selector can be a CSS selector, a text such as `text=Log in`, or an XPath that \
          begins with `//`. If several elements match, the action uses the first element.",
    required: &[],
    keys: &[
        key("open", Template, "", "Open this URL, which can be relative to the current page"),
        key("click", Template, "", "Click the element that matches this selector"),
        key("hover", Template, "", "Move the mouse over the element that matches this selector"),
        key("tick", Template, "", "Check the checkbox or radio button that matches this selector"),
        key("untick", Template, "", "Uncheck the checkbox that matches this selector"),
        key(
            "fill",
            Map(&Template),
            "",
            "Fill in form fields in order. Map each selector to the text to enter",
        ),
        key(
            "select",
            Map(&Template),
            "",
            "Choose options in drop-down lists. Map each selector to an option's value or label",
        ),
        key(
            "press",
            Map(&Template),
            "",
            "Press keys. Map each selector to a key, such as `Enter` or `Control+A`",
        ),
        key(
            "upload",
            Map(&OneOf(&[Template, List(&Template)])),
            "",
            "Choose files in file inputs. Map each selector to a path, or to a list of paths. A \
             path is relative to the test file, and can use the fields of one data source",
        ),
        key(
            "frame",
            Template,
            "",
            "Perform the following actions of this step inside the `iframe` that matches this \
             selector. `frame: top` and `open` return to the page itself",
        ),
        key(
            "wait_for",
            Template,
            "",
            "Wait until the element that matches this selector is visible",
        ),
        key(
            "expect",
            Map(&Template),
            "",
            "Wait until a visible element contains a text, ignoring case. Map each selector to \
             the text. If the text does not appear, the step fails as `check_failed`",
        ),
    ],
};

/// A prepared `browser` step.
pub(crate) struct Step {
    actions: Vec<Action>,
    /// The content of the files to upload, in Base64, by their paths in the test.
    files: BTreeMap<String, String>,
    /// The time limit for each action.
    wait: Duration,
}

impl Step {
    /// Reads a step whose placeholders are already filled in. `open` becomes its first action.
    pub(super) fn read(values: &Value, files: &Files) -> Result<Self, PrepareError> {
        let keys = Keys(values);
        let mut actions = Vec::new();
        if let Some(url) = keys.text("open") {
            // The YAML compiler has already put the test's `target`, if any, before a leading `/`.
            if !url.starts_with("http://") && !url.starts_with("https://") {
                return Err(ActionError::UnsupportedUrl(url).into());
            }
            actions.push(Action { name: "open", target: url, text: String::new() });
        }

        let entries = match &values["do"] {
            Value::Null => &[],
            Value::Array(entries) => entries.as_slice(),
            single => std::slice::from_ref(single),
        };
        for entry in entries {
            read_actions(entry, &mut actions)?;
        }
        if actions.is_empty() {
            return Err(ActionError::NoActions.into());
        }

        let wait = keys.duration("wait")?.unwrap_or(DEFAULT_WAIT);
        // Playwright takes this limit in milliseconds, and treats 0 as unlimited.
        if wait < Duration::from_millis(1) {
            return Err(PrepareError::must_be("wait", "at least 1ms"));
        }

        // The YAML compiler attaches the files of all `upload` actions under this key.
        let files = keys.files("attachments", files)?.into_iter();
        let files = files.map(|(path, _, bytes)| (path, BASE64_STANDARD.encode(bytes))).collect();
        Ok(Self { actions, files, wait })
    }

    /// Builds the request for the driver, which extracts the page's text only with `needs_body`.
    pub(super) fn for_driver(&self, needs_body: bool) -> Value {
        let wait_millis = self.wait.as_secs_f64() * 1e3;
        json!({ "actions": self.actions, "files": self.files, "wait": wait_millis, "reads": needs_body })
    }
}

/// One interaction with a page.
struct Action {
    /// A key of [`ACTION`].
    name: &'static str,
    /// A selector, or the URL to open.
    target: String,
    /// The argument, such as the text to enter. It is empty for actions that take none. For `upload`,
    /// it has a path in each line.
    text: String,
}

/// The driver expects an action as an array.
impl Serialize for Action {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        [self.name, &self.target, &self.text].serialize(serializer)
    }
}

/// Appends the actions of one entry in `do`. A key such as `fill` gives one action per selector.
fn read_actions(entry: &Value, actions: &mut Vec<Action>) -> Result<(), ActionError> {
    for (name, value) in entry.as_object().ok_or(ActionError::NotAMapping)? {
        let Some(key) = ACTION.keys.iter().find(|key| key.name == name) else {
            return Err(ActionError::UnknownAction(name.clone()));
        };

        match (key.kind, value) {
            (Map(_), Value::Object(paths_by_selector)) if name == "upload" => {
                for (selector, paths) in paths_by_selector {
                    let paths = paths.as_array().map_or(std::slice::from_ref(paths), Vec::as_slice);
                    let paths: Vec<&str> = paths.iter().filter_map(Value::as_str).collect();
                    actions.push(Action {
                        name: key.name,
                        target: selector.clone(),
                        text: paths.join("\n"),
                    });
                }
            }
            (Map(_), Value::Object(_)) => {
                for (selector, text) in Keys(entry).pairs(name) {
                    actions.push(Action { name: key.name, target: selector.clone(), text });
                }
            }
            (Map(_), _) => return Err(ActionError::NeedsMapping(key.name)),
            (_, Value::String(target)) if !target.is_empty() => {
                actions.push(Action {
                    name: key.name,
                    target: target.clone(),
                    text: String::new(),
                });
            }
            _ => return Err(ActionError::NeedsString(key.name)),
        }
    }
    Ok(())
}

/// A mistake in the keys `open` and `do`.
#[derive(Debug, thiserror::Error)]
enum ActionError {
    #[error(
        "cannot open `{0}`: begin it with http:// or https://, or with `/` in a test with a `target`"
    )]
    UnsupportedUrl(String),
    #[error("use `open` or `do`")]
    NoActions,
    #[error("each action is a mapping, such as `click: button`")]
    NotAMapping,
    #[error("there is no action `{0}`: use {names}", names = action_names())]
    UnknownAction(String),
    #[error("`{0}` needs `{{ SELECTOR: TEXT }}`")]
    NeedsMapping(&'static str),
    #[error("`{0}` needs a non-empty string")]
    NeedsString(&'static str),
}

impl From<ActionError> for PrepareError {
    fn from(error: ActionError) -> Self {
        Self::protocol(error)
    }
}

fn action_names() -> String {
    ACTION.names().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_named() {
        let rows = [
            (json!({}), "use `open` or `do`"),
            (json!({ "open": "file:///etc/hostname" }), "cannot open"),
            (json!({ "do": [{ "klick": "a" }] }), "no action `klick`"),
            (json!({ "do": [{ "fill": "a" }] }), "SELECTOR: TEXT"),
            (json!({ "do": [{ "click": "" }] }), "needs a non-empty string"),
            (json!({ "do": ["a"] }), "is a mapping"),
            (json!({ "open": "http://a", "wait": "0s" }), "at least 1ms"),
        ];
        for (keys, words) in rows {
            let message = Step::read(&keys, &Files::default()).err().unwrap().to_string();
            assert!(message.contains(words), "{message}");
        }
    }
}
