//! Removes what container runtimes, log collectors, and terminals put around a server's lines.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

const ESCAPE_SEQUENCE_START: &str = "\x1b[";

/// JSON pointers to the original line in the objects of collectors.
const LINE_POINTERS: [&str; 11] = [
    "/log",
    "/message",
    "/MESSAGE",
    "/@message",
    "/textPayload",
    "/jsonPayload/message",
    "/_source/message",
    "/_source/log",
    "/event/original",
    "/line",
    "/msg",
];
/// JSON pointers to the values that tell the outputs of containers apart.
const STREAM_POINTERS: [&str; 5] =
    ["/stream", "/source", "/kubernetes/pod_name", "/container_id", "/CONTAINER_ID"];

/// A line of the file, or one element of an export in JSON.
pub(super) struct Record<'a> {
    pub(super) line_number: usize,
    pub(super) text: &'a str,
}

/// Divides a file into records: into JSON values, which can span lines, if the whole file consists
/// of them, and otherwise into lines.
pub(super) fn records(file: &str) -> Box<dyn Iterator<Item = Record<'_>> + '_> {
    let values: Result<Vec<&RawValue>, _> =
        serde_json::Deserializer::from_str(file).into_iter::<&RawValue>().collect();
    let Ok(values) = values else {
        let lines = file.lines().zip(1..);
        return Box::new(lines.map(|(text, line_number)| Record { line_number, text }));
    };

    let mut line_number = 1;
    let mut previous_offset = 0;
    Box::new(values.into_iter().flat_map(elements_of).map(move |value| {
        // Raw values are slices of the file, in their original order.
        let text = value.get();
        let offset = text.as_ptr().addr() - file.as_ptr().addr();
        line_number += file[previous_offset..offset].matches('\n').count();
        previous_offset = offset;
        Record { line_number, text }
    }))
}

/// Returns the elements of a list or of a batch of CloudWatch, or else the value itself.
fn elements_of(value: &RawValue) -> Vec<&RawValue> {
    #[derive(Deserialize)]
    struct Batch<'a> {
        #[serde(borrow, alias = "logEvents")]
        events: Vec<&'a RawValue>,
    }

    if let Ok(elements) = serde_json::from_str::<Vec<&RawValue>>(value.get()) {
        return elements;
    }
    match serde_json::from_str::<Batch<'_>>(value.get()) {
        Ok(batch) if batch.events.iter().any(|event| is_cloudwatch_event(event.get())) => {
            batch.events
        }
        _ => vec![value],
    }
}

fn is_cloudwatch_event(json: &str) -> bool {
    json.contains("\"timestamp\"") && json.contains("\"message\"")
}

/// The text inside a wrapper.
pub(super) struct Payload {
    pub(super) text: String,
    /// Identifies the output that the text was written to.
    pub(super) stream: String,
    /// Whether the next payload of the same stream continues this line.
    pub(super) is_partial: bool,
}

impl Payload {
    /// Unwraps `TIME stdout F TEXT`, as containerd and CRI-O write it. `P` marks a partial line.
    pub(super) fn of_cri(line: &str) -> Option<Self> {
        let (prefix, rest) = line.split_at(find_rare(line, " std")?);
        if prefix.contains('"') {
            return None;
        }

        let mut columns = rest.trim_start().splitn(3, ' ');
        let stream = columns.next().filter(|stream| matches!(*stream, "stdout" | "stderr"))?;
        let tag = columns.next().filter(|tag| matches!(*tag, "F" | "P"))?;
        let text = columns.next().unwrap_or_default();
        Some(Self { text: text.to_owned(), stream: stream.to_owned(), is_partial: tag == "P" })
    }

    /// Unwraps a collector's object. `has_line_ends` is the result of [`has_docker_line_ends`].
    pub(super) fn of_json(object: &Value, has_line_ends: bool) -> Option<Self> {
        let text = LINE_POINTERS.iter().find_map(|pointer| text_of(object.pointer(pointer)?))?;
        let stream: String = STREAM_POINTERS
            .iter()
            .filter_map(|pointer| object.pointer(pointer)?.as_str())
            .collect();

        // A partial line is marked by CRI's tag, by a missing line end in Docker's own files, or by
        // a member that Docker's drivers for Fluentd and journald add.
        let is_partial = match object.get("logtag").or_else(|| object.get("_p")) {
            Some(tag) => tag.as_str() == Some("P"),
            None if has_line_ends && object["stream"].is_string() => !text.ends_with('\n'),
            None => {
                object["partial_last"] == "false" || object["CONTAINER_PARTIAL_MESSAGE"] == "true"
            }
        };
        Some(Self { text, stream, is_partial })
    }
}

/// Returns whether the objects in a file keep their line ends. Docker marks a partial line only by
/// its missing line end, while collectors write the same members and remove all line ends.
pub(super) fn has_docker_line_ends(file: &str) -> bool {
    file.contains(r#"\n","stream""#) || file.contains(r#"\n", "stream""#)
}

/// Like [`str::find`], for a text that few lines have. Only `contains` uses vector instructions.
pub(super) fn find_rare(line: &str, text: &str) -> Option<usize> {
    if line.contains(text) { line.find(text) } else { None }
}

fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        // journald exports a message with control characters as a list of bytes.
        Value::Array(_) => {
            let bytes = Vec::<u8>::deserialize(value).ok()?;
            Some(String::from_utf8_lossy(&bytes).into_owned())
        }
        _ => None,
    }
}

/// Removes ANSI escape sequences, each of which ends with a letter.
pub(super) fn without_colors(line: &str) -> Cow<'_, str> {
    if !line.contains(ESCAPE_SEQUENCE_START) {
        return Cow::Borrowed(line);
    }

    let mut pieces = line.split(ESCAPE_SEQUENCE_START);
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        plain += piece.split_once(|c: char| c.is_ascii_alphabetic()).map_or("", |(_, text)| text);
    }
    Cow::Owned(plain)
}
