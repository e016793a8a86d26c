//! The body of a request, in each of Postman's modes.

use serde_json::Value;

use super::{Reader, entries, text_of};
use crate::fields::Fields;
use crate::request::{Body, Part, Request, media_type};
use crate::text::Text;

/// Postman lets JSON have comments, and does not send them.
fn without_comments(mut rest: &str) -> String {
    let (mut json, mut is_in_string, mut is_escaped) = (String::new(), false, false);
    while let Some(c) = rest.chars().next() {
        if !is_in_string && rest.starts_with("//") {
            rest = rest.trim_start_matches(|c| c != '\n');
        } else if !is_in_string && let Some(comment) = rest.strip_prefix("/*") {
            rest = comment.split_once("*/").map_or("", |(_, after)| after);
        } else {
            is_in_string ^= c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            json.push(c);
            rest = &rest[c.len_utf8()..];
        }
    }
    json
}

impl Reader<'_, '_> {
    /// A field of `formdata`, which can have several files.
    fn parts(&mut self, key: &str, field: &Value) -> Vec<(String, Part)> {
        let Some((name, text)) = self.field(key, field) else { return Vec::new() };
        let kind = field["contentType"].as_str().filter(|it| !it.is_empty());
        if field["type"] != "file" {
            return vec![(name, Part::Text { text, content_type: kind.map(str::to_owned) })];
        }
        let sources =
            field["src"].as_array().map_or(std::slice::from_ref(&field["src"]), Vec::as_slice);
        let mut file = |source: String| Part::File {
            path: Some(self.test.copy_file(&self.place, &source)),
            filename: source.rsplit(['/', '\\']).next().unwrap_or_default().to_owned(),
            content_type: Some(kind.unwrap_or_else(|| media_type(&source)).to_owned()),
        };
        let sources = if sources.is_empty() { &[Value::Null] } else { sources };
        sources.iter().map(|source| (name.clone(), file(text_of(source)))).collect()
    }

    pub(super) fn set_body(&mut self, request: &mut Request, body: &Value) {
        match body["mode"].as_str().filter(|_| body["disabled"] != true).unwrap_or_default() {
            "raw" => {
                let default = match body["options"]["raw"]["language"].as_str() {
                    Some("json") => "application/json",
                    Some("xml") => "application/xml",
                    Some("html") => "text/html",
                    Some("javascript") => "application/javascript",
                    _ => "text/plain",
                };
                let has_language = body["options"]["raw"]["language"].is_string();
                let kind = request
                    .header("content-type")
                    .filter(|_| !has_language)
                    .map_or(default, Text::literal_prefix);
                let raw = text_of(&body["raw"]);
                let raw = self
                    .text(&if kind.contains("json") { without_comments(&raw) } else { raw }.into());
                request.set_body(raw, default);
            }
            "urlencoded" => {
                let all: Fields = entries(&body["urlencoded"])
                    .filter_map(|(key, it)| self.field(&key, it))
                    .collect();
                // Postman sends the values of one name in a row.
                let mut grouped = all.clone();
                grouped.sort_by_cached_key(|(name, _)| all.iter().position(|it| it.0 == *name));
                request.body = Body::Form(grouped);
            }
            "formdata" => {
                let parts = entries(&body["formdata"]).flat_map(|(key, it)| self.parts(&key, it));
                request.body = Body::Multipart(parts.collect());
            }
            "file" => {
                let source = text_of(&body["file"]["src"]);
                request.set_default_content_type(media_type(&source));
                request.body = Body::File(self.test.copy_file(&self.place, &source));
            }
            "graphql" => {
                let given = &body["graphql"];
                let member = |key: &str| match &given[key] {
                    Value::Null => None,
                    Value::String(json) if key == "variables" => {
                        (!json.is_empty()).then(|| format!("\"{key}\":{json}"))
                    }
                    value => Some(format!("\"{key}\":{value}")),
                };
                let members =
                    ["query", "operationName", "variables"].into_iter().filter_map(member);
                let members: Vec<Text> = members.map(|it| self.text(&it.into())).collect();
                request.set_body(
                    Text::from("{").and(Text::joined(members, ",")).and("}"),
                    "application/json",
                );
            }
            "" => {}
            other => self
                .test
                .report
                .note_difference(&self.place, &format!("left out: a body of the mode `{other}`")),
        }
    }
}
