//! The keys of a `browser` step.

use std::time::Duration;

use hyperscale_protocol::Keys;
use hyperscale_protocol::spec::Kind::{List, Map, Template};
use hyperscale_protocol::spec::{Kind, Section, key, sub};
use serde_json::{Value, json};

/// Half the default step timeout, because a step that times out gets no screenshot.
const WAIT: Duration = Duration::from_secs(5);

pub(super) static SECTION: Section = Section {
    name: "browser",
    heading: "Browsers",
    anchor: "browsers",
    doc: "Chromium opens a page and acts on it. The steps of an iteration share the page and its cookies. A page with a status from 400 fails. Checks and captures read `status`, and `url`, `title` and the visible `text` as JSON. Each worker needs `hyperscale browser setup`; see the [guide](guides/browser.md).",
    required: &[],
    keys: &[
        key("open", Kind::Url("http"), "the current page", "URL to open first"),
        key("do", List(&sub("browser_action")), "", "Actions, in their order"),
        key(
            "wait",
            Kind::Duration,
            "5s",
            "Maximum time for each action. Keep it below the `timeout` of the step.",
        ),
    ],
};

pub(super) static ACTION: Section = Section {
    name: "browser_action",
    heading: "Browser actions",
    anchor: "browser-actions",
    doc: "Each action waits for its element, and for the page that it loads. A selector is CSS, `text=Log in`, or XPath that begins with `//`; its first element is used.",
    required: &[],
    keys: &[
        key("open", Template, "", "Open a URL, which can be relative to the page"),
        key("click", Template, "", "Click the element of a selector"),
        key("hover", Template, "", "Move the mouse over an element"),
        key("tick", Template, "", "Check a checkbox or a radio button"),
        key("untick", Template, "", "Uncheck a checkbox"),
        key("fill", Map(&Template), "", "Text for each selector, filled in in this order"),
        key("select", Map(&Template), "", "Value or label of the option for each selector"),
        key("press", Map(&Template), "", "Key for each selector, such as `Enter` or `Control+A`"),
        key("wait_for", Template, "", "Wait until an element is visible"),
        key(
            "expect",
            Map(&Template),
            "",
            "Text for each selector: wait until a visible element contains it, in upper or lower case, or fail as `check_failed`",
        ),
    ],
};

pub(crate) struct Step {
    /// The name of each, its selector or URL, and its text.
    actions: Vec<[String; 3]>,
    wait: Duration,
}

impl Step {
    pub(super) fn read(values: &Value) -> Result<Self, String> {
        let keys = Keys(values);
        let open = keys.text("open");
        let is_web = |url: &str| ["http://", "https://"].iter().any(|it| url.starts_with(it));
        if let Some(url) = open.as_ref().filter(|url| !is_web(url)) {
            return Err(format!(
                "cannot open `{url}`: begin it with http:// or https://, or with `/` in a test with a `target`"
            ));
        }
        let mut actions = Vec::from_iter(open.map(|url| ["open".to_owned(), url, String::new()]));
        let listed = match &values["do"] {
            Value::Null => &[],
            Value::Array(listed) => listed.as_slice(),
            one => std::slice::from_ref(one),
        };
        for item in listed {
            let invalid = "each action is a mapping, such as `click: button`";
            for (name, value) in item.as_object().ok_or(invalid)? {
                let known = ACTION.keys.iter().find(|key| key.name == name).ok_or_else(|| {
                    let names: Vec<&str> = ACTION.names().collect();
                    format!("there is no action `{name}`: use {}", names.join(", "))
                })?;
                match (known.kind, value) {
                    (Map(_), Value::Object(_)) => actions.extend(
                        Keys(item).pairs(name).map(|(of, text)| [name.clone(), of.clone(), text]),
                    ),
                    (Map(_), _) => return Err(format!("`{name}` needs `{{ SELECTOR: TEXT }}`")),
                    (_, Value::String(of)) if !of.is_empty() => {
                        actions.push([name.clone(), of.clone(), String::new()]);
                    }
                    _ => return Err(format!("`{name}` needs text")),
                }
            }
        }
        if actions.is_empty() {
            return Err("use `open` or `do`".to_owned());
        }
        match keys.duration("wait")?.unwrap_or(WAIT) {
            wait if wait < Duration::from_millis(1) => Err("`wait` is at least 1ms".to_owned()),
            wait => Ok(Self { actions, wait }),
        }
    }

    /// The driver extracts the page's content only if `reads` is set.
    pub(super) fn for_driver(&self, reads: bool) -> Value {
        json!({ "actions": self.actions, "wait": self.wait.as_secs_f64() * 1e3, "reads": reads })
    }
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
            (json!({ "do": [{ "click": "" }] }), "needs text"),
            (json!({ "do": ["a"] }), "is a mapping"),
            (json!({ "open": "http://a", "wait": "0s" }), "at least 1ms"),
        ];
        for (keys, words) in rows {
            let why = Step::read(&keys).err().unwrap();
            assert!(why.contains(words), "{why}");
        }
    }
}
