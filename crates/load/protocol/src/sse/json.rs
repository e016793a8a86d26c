//! Reads the data of server-sent events as JSON.

use serde_json::Value;

/// Whether data is JSON with a value at a pointer that is neither empty nor `null`.
pub(super) fn has_value_at(data: &[u8], pointer: &str) -> bool {
    serde_json::from_slice::<Value>(data).is_ok_and(|json| match json.pointer(pointer) {
        None | Some(Value::Null) => false,
        Some(Value::String(text)) => !text.is_empty(),
        Some(Value::Array(items)) => !items.is_empty(),
        Some(Value::Object(fields)) => !fields.is_empty(),
        Some(Value::Bool(_) | Value::Number(_)) => true,
    })
}

/// The JSON pointer of a path such as `$.choices[0].text`; `None` if it has more than names and
/// indexes.
#[must_use]
pub fn pointer_of(path: &str) -> Option<String> {
    let pointer = path.strip_prefix('$')?.replace(['.', '['], "/").replace(']', "");
    let is_name = |part: &str| {
        !part.is_empty()
            && !part.starts_with('-')
            && part.chars().all(|c| c.is_alphanumeric() || "_-".contains(c))
    };
    pointer.strip_prefix('/')?.split('/').all(is_name).then_some(pointer)
}

/// The data of all complete events as a JSON array. Data that is not JSON becomes a string.
#[must_use]
pub fn as_json(stream: &str) -> String {
    let stream = stream.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");

    let mut events = Vec::new();
    let mut data = Vec::new();
    for line in stream.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
        match line.split_once(':').unwrap_or((line, "")) {
            ("data", text) => data.push(text.strip_prefix(' ').unwrap_or(text)),
            _ if line.is_empty() && !data.is_empty() => {
                let text = std::mem::take(&mut data).join("\n");
                let is_json = serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok();
                events.push(if is_json { text } else { Value::from(text).to_string() });
            }
            _ => {}
        }
    }

    format!("[{}]", events.join(","))
}
