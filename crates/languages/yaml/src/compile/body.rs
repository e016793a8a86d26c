//! The body of an HTTP request.

use base64::Engine as _;
use hyperscale_plan::expr::Template;
use hyperscale_protocol_http::{Body, Part, PartContent};

use super::Compiler;
use super::fields::{Fields, first_byte, items_or_one};
use super::headers::Headers;
use crate::diagnostics::Draft;
use crate::keys::BODIES;
use crate::yaml::{Kind, Node};

impl<'n> Compiler<'n> {
    /// Compiles the body of a step. Returns `None` if it has none, or after an error. A `template`
    /// also adds the content type of its file to `headers`, unless the step sets a type or inherits
    /// a compatible one.
    pub(super) fn body(&mut self, step: Fields<'n>, headers: &mut Headers) -> Option<Body> {
        // `BODIES` lists the keys that the `match` below handles.
        let mut bodies = BODIES.iter().filter_map(|name| step.entry(name));
        let (key, node) = bodies.next()?;
        let kind = key.as_text().unwrap_or_default();
        if let Some((second_key, _)) = bodies.next() {
            self.collector.push_once(second_body_error(kind, node, second_key));
            return None;
        }

        match kind {
            "json" => {
                // Placeholders of other tools, such as `{{name}}`, would be sent unchanged.
                self.warn_of_foreign_placeholders_in_json(node);
                self.warn_of_json_in_string(node);
                self.json_template(node).map(Body::Json)
            }
            "graphql" => self.graphql_body(Fields::of(node)).map(Body::Json),
            "form" => {
                // A form is one mapping of fields, or a list of mappings whose fields are joined.
                let mappings = items_or_one(node).iter();
                Some(Body::Form(mappings.flat_map(|form| self.parameters(Some(form))).collect()))
            }
            "multipart" => Some(Body::Multipart(self.parts(node))),
            "text" => self.template(node).map(Body::Text),
            "template" => self.template_body(node, step, headers),
            // With a path such as `${users.photo}`, every file that a row can name is uploaded to
            // the workers. A fixed path uploads one file, which the plan refers to by hash.
            "file" if self.is_runtime_value(node) => self.chosen_file(node).map(Body::ChosenFile),
            "file" => self.store_body_file(node).map(|file| Body::File(file.hash)),
            "base64" => self.base64_body(node),
            _ => None,
        }
    }

    /// JSON in quotes is sent as a string, not as an object.
    fn warn_of_json_in_string(&mut self, node: &Node) {
        let text = node.as_text().unwrap_or_default().trim();
        let is_object = text.starts_with('{') && text.ends_with('}');
        let is_array = text.starts_with('[') && text.ends_with(']');

        if is_object || is_array {
            let is_block = matches!(&node.kind, Kind::Scalar(scalar) if scalar.is_block);
            let draft = if is_block {
                Draft::warning(
                    node.span,
                    "this JSON is sent as a string, because it is a block of text",
                )
                .note("remove the `|` or `>` after `json:`, and put each placeholder in quotes")
                .note("or move the JSON to a file, and write `template: body.json`")
            } else {
                Draft::warning(node.span, "this JSON is sent as a string, because it is in quotes")
                    .note("remove the quotes, or use `text` with a `content-type` header")
            };
            self.collector.push(draft.link("steps"));
        }
    }

    /// Decodes the body now, unless it has placeholders.
    fn base64_body(&mut self, node: &Node) -> Option<Body> {
        let template = self.template(node)?;
        let Some(text) = template.as_literal() else { return Some(Body::Base64(template)) };

        let text: String = text.chars().filter(|c| !c.is_whitespace()).collect();
        let Ok(bytes) = base64::engine::general_purpose::STANDARD.decode(text) else {
            self.collector.push_once(Draft::error(node.span, "invalid base64").link("steps"));
            return None;
        };
        Some(Body::Bytes(bytes.into()))
    }

    fn parts(&mut self, node: &'n Node) -> Vec<Part> {
        let mut parts = Vec::new();
        for (name, key, node) in Fields::of(node).iter() {
            self.refuse_placeholder_in_key(key, name);
            parts.extend(items_or_one(node).iter().filter_map(|item| self.part(name, item)));
        }
        parts
    }

    /// Compiles one part of a multipart body: a string, or a mapping with its content and options.
    fn part(&mut self, name: &str, node: &'n Node) -> Option<Part> {
        let Kind::Map(_) = &node.kind else { return self.text_part(name, node) };
        let fields = Fields::of(node);
        let file_name = fields.get("filename").and_then(|node| self.template(node));
        let content_type = fields.get("content_type").and_then(|node| self.template(node));

        let mut part = match (fields.get("file"), fields.get("text"), fields.get("template")) {
            (Some(path), None, None) => self.file_part(name, path)?,
            (None, Some(text), None) => self.text_part(name, text)?,
            (None, None, Some(path)) => self.template_part(name, path, content_type.as_ref())?,
            _ => {
                let message = "a part needs either `file` or `text`, or a `template`";
                let draft = Draft::error(first_byte(node), message)
                    .note("for example `photo: { file: cat.png, content_type: image/png }`");
                self.collector.push_once(draft.link("parts"));
                return None;
            }
        };

        // The written options override those that the content implies.
        part.file_name = file_name.or(part.file_name);
        part.content_type = content_type.or(part.content_type);
        Some(part)
    }

    fn text_part(&mut self, name: &str, text: &Node) -> Option<Part> {
        let content = PartContent::Text(self.template(text)?);
        Some(Part { name: name.to_owned(), file_name: None, content_type: None, content })
    }

    fn file_part(&mut self, name: &str, path: &Node) -> Option<Part> {
        let name = name.to_owned();
        let content_type = Some(Template::literal("application/octet-stream"));
        if self.is_runtime_value(path) {
            // The name of the file is not known until a row of a data source chooses it.
            let content = PartContent::ChosenFile(self.chosen_file(path)?);
            return Some(Part { name, file_name: None, content_type, content });
        }

        let file = self.store_body_file(path)?;
        let file_name = file.path.rsplit(['/', '\\']).next().map(Template::literal);
        Some(Part { name, file_name, content_type, content: PartContent::File(file.hash) })
    }

    /// `content_type` decides how the values of the template's placeholders are escaped.
    fn template_part(
        &mut self,
        name: &str,
        path: &Node,
        content_type: Option<&Template>,
    ) -> Option<Part> {
        let file = self.read_template(path, None)?;
        let text = self.compile_template_file(path, &file, content_type)?;
        Some(Part {
            name: name.to_owned(),
            file_name: Some(Template::literal(file.name())),
            content_type: Some(Template::literal(file.content_type())),
            content: PartContent::Text(text),
        })
    }
}

fn second_body_error(first: &str, first_value: &Node, second_key: &Node) -> Draft {
    let second = second_key.as_text().unwrap_or_default();
    let message = format!("a request can have only one body, not both `{first}` and `{second}`");
    let draft = Draft::error(second_key.span, message).link("steps");

    // The user most likely took `template` for an option of `file`.
    if first == "file" && second == "template" {
        let path = first_value.as_text().unwrap_or_default();
        return draft.note(format!("write only `template: {path}`"));
    }
    draft
}
