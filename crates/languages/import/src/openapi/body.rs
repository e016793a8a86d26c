//! Turns an example value into the body of a request.
//!
//! A document has no content for uploads. An example has [`FILE_MARKER`] in their place, and the
//! test gets a file for each, which is empty unless one of that name is beside the document.

use serde_json::{Map, Value};

use super::Reader;
use super::operation::Operation;
use super::sample::{FILE_MARKER, request_example};
use super::spec::{Content, as_texts, items, media_type_rank, members};
use crate::fields::Fields;
use crate::json_template::JsonTemplate;
use crate::names::label;
use crate::request::{Body, Part, Request};
use crate::text::Text;

const JSON: &str = "application/json";

impl Reader<'_, '_, '_> {
    /// Sets the body from the `requestBody` of OpenAPI 3, and counts it in the report.
    pub(super) fn set_request_body(&mut self, request: &mut Request, body: &Value) {
        const UNDESCRIBED: &str = "the body is not described in this file";

        let Some(Content { media_type, definition }) = self.spec.preferred_content(body) else {
            self.test.report.count_untranslated_element(&request.place, UNDESCRIBED);
            return;
        };
        if definition.get("encoding").is_some() {
            let message = "the `encoding` of a body is not applied";
            self.test.report.note_difference(&request.place, message);
        }

        // Other media types, such as images, are often given without a schema.
        let example = request_example(self.spec, definition);
        if example.is_null() && media_type.contains("json") {
            self.test.report.count_untranslated_element(&request.place, UNDESCRIBED);
            return;
        }
        self.set_body(request, media_type, &example);
        self.test.report.elements.add(true);
    }

    /// Sets the body from the `body` parameter of OpenAPI 2.
    pub(super) fn set_body_parameter(
        &mut self,
        request: &mut Request,
        operation: &Operation<'_>,
        example: &Value,
    ) {
        let accepted = items(operation.setting("consumes")).filter_map(Value::as_str);
        let media_type = accepted.min_by_key(|media_type| media_type_rank(media_type));
        self.set_body(request, media_type.unwrap_or(JSON), example);
    }

    /// Sets the body from the `formData` parameters of OpenAPI 2.
    pub(super) fn set_form_parameters(
        &mut self,
        request: &mut Request,
        operation: &Operation<'_>,
        form: Map<String, Value>,
    ) {
        let has_file = form.values().any(|value| value == FILE_MARKER);
        let example = Value::Object(form);
        request.body = if has_file || operation.setting("consumes")[0] == "multipart/form-data" {
            self.multipart_body(&example, &request.place)
        } else {
            form_body(&example)
        };
    }

    fn set_body(&mut self, request: &mut Request, media_type: &str, example: &Value) {
        if media_type.contains("multipart") {
            request.body = self.multipart_body(example, &request.place);
        } else if media_type.contains("urlencoded") {
            request.body = form_body(example);
        } else if media_type.contains("json") || media_type == "*/*" {
            set_json_body(request, media_type, example);
        } else if let Some(text) = example.as_str()
            && text != FILE_MARKER
        {
            request.set_body(text.into(), media_type);
        } else {
            // The importer cannot write other formats, such as XML, so the user supplies a file.
            request.headers.push(("content-type".to_owned(), label(media_type).as_str().into()));
            request.body = Body::File(self.test.copy_file(&request.place, "body"));
        }
    }

    /// Returns a part for each member of an object. An array gives a part for each of its items.
    fn multipart_body(&mut self, example: &Value, place: &str) -> Body {
        let mut parts = Vec::new();
        for (name, value) in members(example) {
            for text in as_texts(value) {
                let part = if text == FILE_MARKER {
                    let path = Some(self.test.copy_file(place, name));
                    Part::File { path, filename: name.clone(), content_type: None }
                } else {
                    let content_type = value.is_object().then(|| JSON.to_owned());
                    Part::Text { text: text.as_str().into(), content_type }
                };
                parts.push((name.clone(), part));
            }
        }
        Body::Multipart(parts)
    }
}

/// Returns a field for each member of an object. An array gives a field for each of its items.
fn form_body(example: &Value) -> Body {
    let mut fields = Fields::new();
    for (name, value) in members(example) {
        for text in as_texts(value) {
            fields.push((name.clone(), text.as_str().into()));
        }
    }
    Body::Form(fields)
}

fn set_json_body(request: &mut Request, media_type: &str, example: &Value) {
    let content_type = if media_type.contains('*') { JSON } else { media_type };
    request.headers.push(("content-type".to_owned(), content_type.into()));

    let json = Text::from(example.to_string().as_str());
    request.body = JsonTemplate::parse(&json).map_or(Body::Text(json), Body::Json);
}
