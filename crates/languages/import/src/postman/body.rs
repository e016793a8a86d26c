//! Translates the body of a request. Its `mode` names the key that has the content.

use serde_json::Value;

use super::Reader;
use super::collection::{enabled_entries, one_or_many, text_of};
use crate::fields::Fields;
use crate::request::{Body, Part, Request, media_type};
use crate::text::Text;

impl Reader<'_, '_> {
    pub(super) fn set_body(&mut self, request: &mut Request, body: &Value) {
        if body["disabled"] == true {
            return;
        }

        match body["mode"].as_str().unwrap_or_default() {
            "" => {}
            "raw" => self.set_raw_body(request, body),
            "urlencoded" => request.body = Body::Form(self.form_fields(&body["urlencoded"])),
            "formdata" => request.body = Body::Multipart(self.form_parts(&body["formdata"])),
            "file" => {
                let file = text_of(&body["file"]["src"]);
                request.set_default_content_type(media_type(&file));
                request.body = Body::File(self.test.copy_file(&self.place, &file));
            }
            "graphql" => request.set_body(self.graphql_json(&body["graphql"]), "application/json"),
            mode => self.note_difference(&format!("left out: a body of the mode `{mode}`")),
        }
    }

    fn set_raw_body(&mut self, request: &mut Request, body: &Value) {
        let language = body["options"]["raw"]["language"].as_str();
        let default_type = match language {
            Some("json") => "application/json",
            Some("xml") => "application/xml",
            Some("html") => "text/html",
            Some("javascript") => "application/javascript",
            _ => "text/plain",
        };

        let content_type = request.header("content-type").map_or("", Text::literal_prefix);
        let is_json = match language {
            Some(language) => language == "json",
            None => content_type.contains("json"),
        };

        let raw = text_of(&body["raw"]);
        let text = if is_json { without_comments(&raw) } else { raw };
        request.set_body(self.translate_text(&text), default_type);
    }

    fn form_fields(&mut self, list: &Value) -> Fields {
        let mut fields: Fields = enabled_entries(list)
            .filter_map(|(name, entry)| self.translate_field(&name, entry))
            .collect();

        // Postman sends all values of a name together, where the name first occurs.
        let names: Vec<String> = fields.iter().map(|(name, _)| name.clone()).collect();
        fields.sort_by_cached_key(|(name, _)| names.iter().position(|other| other == name));
        fields
    }

    /// Returns the parts of a multipart body. A field with several files has a part for each.
    fn form_parts(&mut self, list: &Value) -> Vec<(String, Part)> {
        let mut parts = Vec::new();
        for (name, entry) in enabled_entries(list) {
            let Some((name, text)) = self.translate_field(&name, entry) else { continue };
            let content_type = entry["contentType"].as_str().filter(|given| !given.is_empty());
            if entry["type"] != "file" {
                let content_type = content_type.map(str::to_owned);
                parts.push((name, Part::Text { text, content_type }));
                continue;
            }

            // If no file is chosen, the test gets an empty one, which the user is asked to replace.
            let files = one_or_many(&entry["src"]);
            if files.is_empty() {
                parts.push((name.clone(), self.file_part("", content_type)));
            }
            for file in files {
                parts.push((name.clone(), self.file_part(&text_of(file), content_type)));
            }
        }
        parts
    }

    fn file_part(&mut self, file: &str, content_type: Option<&str>) -> Part {
        Part::File {
            path: Some(self.test.copy_file(&self.place, file)),
            filename: file.rsplit(['/', '\\']).next().unwrap_or_default().to_owned(),
            content_type: Some(content_type.unwrap_or_else(|| media_type(file)).to_owned()),
        }
    }

    /// Returns the JSON object that Postman sends for a GraphQL query.
    fn graphql_json(&mut self, graphql: &Value) -> Text {
        let mut members = Vec::new();
        for key in ["query", "operationName", "variables"] {
            let json = match &graphql[key] {
                Value::Null => continue,
                // The collection has the variables as a string that contains JSON.
                Value::String(json) if key == "variables" => json.clone(),
                value => value.to_string(),
            };
            if !json.is_empty() {
                members.push(self.translate_text(&format!("\"{key}\":{json}")));
            }
        }

        Text::from("{").and(Text::joined(members, ",")).and("}")
    }
}

/// Removes the comments that Postman allows in JSON, and does not send.
fn without_comments(mut rest: &str) -> String {
    let mut json = String::new();
    let mut is_in_string = false;
    let mut is_escaped = false;

    while let Some(c) = rest.chars().next() {
        if !is_in_string && rest.starts_with("//") {
            rest = rest.trim_start_matches(|c| c != '\n');
        } else if !is_in_string && let Some(comment) = rest.strip_prefix("/*") {
            rest = comment.split_once("*/").map_or("", |(_, after)| after);
        } else {
            if c == '"' && !is_escaped {
                is_in_string = !is_in_string;
            }
            is_escaped = c == '\\' && !is_escaped;

            json.push(c);
            rest = &rest[c.len_utf8()..];
        }
    }
    json
}
