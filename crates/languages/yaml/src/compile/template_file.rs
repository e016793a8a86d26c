//! `template`: a body file with placeholders. It is compiled into the plan, like a `text` body.

use hyperscale_expr::{BodySyntax, ExprError, compile_body, find_placeholder, placeholder_sources};
use hyperscale_plan::JsonTemplate;
use hyperscale_plan::expr::{Expr, Function, Piece, Template};
use hyperscale_plan::limits::NAME_CHARS_MAX;
use hyperscale_plan::units::shorten;
use hyperscale_protocol::spec::{Kind, Spec};
use hyperscale_protocol_http::Body;

use super::Compiler;
use super::fields::{Fields, items, items_or_one};
use super::files::cannot_read;
use super::headers::{Headers, has_own_header};
use super::include::Includes;
use super::interface::CompileOptions;
use super::steps::is_http;
use crate::consts::Consts;
use crate::diagnostics::{Draft, SourceText};
use crate::yaml::Node;

/// A template is part of the plan, and can take half of its size.
const TEMPLATE_BYTES_MAX: usize = hyperscale_plan::PLAN_BYTES_MAX / 2;

const PLAIN_TEXT: &str = "text/plain; charset=utf-8";
const HTML: &str = "text/html; charset=utf-8";

/// The content of a template file.
pub(super) struct TemplateFile {
    /// The path, relative to the test.
    path: String,
    text: String,
}

impl TemplateFile {
    pub(super) fn name(&self) -> &str {
        self.path.rsplit(['/', '\\']).next().unwrap_or_default()
    }

    /// Returns the content type for the last known extension, so `order.json.tmpl` is JSON.
    pub(super) fn content_type(&self) -> &'static str {
        let name = self.name().to_ascii_lowercase();
        let (_, extensions) = name.split_once('.').unwrap_or_default();
        for extension in extensions.rsplit('.') {
            match extension {
                "json" => return "application/json",
                "jsonl" | "ndjson" => return "application/x-ndjson",
                "html" | "htm" => return HTML,
                "xml" | "soap" => return self.xml_content_type(),
                _ => {}
            }
        }
        PLAIN_TEXT
    }

    /// Each version of SOAP has its own namespace, and requires its own content type.
    fn xml_content_type(&self) -> &'static str {
        if self.text.contains("schemas.xmlsoap.org/soap/envelope") {
            "text/xml; charset=utf-8"
        } else if self.text.contains("www.w3.org/2003/05/soap-envelope") {
            "application/soap+xml; charset=utf-8"
        } else {
            "application/xml"
        }
    }

    /// Returns the encoding in the XML declaration, unless it is UTF-8.
    fn other_encoding(&self) -> Option<&str> {
        let (declaration, _) = self.text.strip_prefix("<?xml")?.split_once("?>")?;
        let (_, value) = declaration.split_once("encoding")?;
        value.split(['"', '\'']).nth(1).filter(|name| !name.eq_ignore_ascii_case("utf-8"))
    }
}

impl Compiler<'_> {
    /// Compiles the `template` of an HTTP request, and gives the request a fitting content type.
    pub(super) fn template_body(
        &mut self,
        node: &Node,
        step: Fields<'_>,
        headers: &mut Headers,
    ) -> Option<Body> {
        let file = self.read_template(node, step.get("charset"))?;
        let is_type = |name: &str| name.eq_ignore_ascii_case("content-type");

        // A type from `defaults` is usually JSON, under which no server parses an XML file.
        let implied = Template::literal(file.content_type());
        let has_own_type = has_own_header(step, "content-type");
        if !has_own_type && let Some(syntax) = syntax_of(&implied) {
            headers.retain(|(name, value)| {
                !is_type(name) || syntax_of(value).is_none_or(|inherited| inherited == syntax)
            });
        }
        if !headers.iter().any(|(name, _)| is_type(name)) {
            headers.push(("content-type".to_owned(), implied));
        }

        let content_type = headers.iter().find(|(name, _)| is_type(name)).map(|(_, value)| value);
        self.compile_template_file(node, &file, content_type).map(Body::Text)
    }

    /// Compiles the `template` beside the action of a protocol to the key that holds its message.
    /// `spec` describes the protocol's keys, and `given` has those that the step has written.
    pub(super) fn template_message(
        &mut self,
        node: &Node,
        spec: &Spec,
        given: Fields<'_>,
    ) -> Option<(String, JsonTemplate)> {
        // Only HTTP requests have a `charset`.
        let file = self.read_template(node, None)?;

        // Protocols name their payload differently, so the first of these keys that exists is used.
        // SMTP has both `html` and `text`, for the two kinds of mail body.
        let text_key = if file.content_type() == HTML { "html" } else { "text" };
        let key = ["message", "send", text_key]
            .into_iter()
            .find_map(|name| spec.section.keys.iter().find(|key| key.name == name));
        let Some(key) = key else {
            self.error(
                node.span,
                format!("`template` cannot be combined with `{}`", spec.key.name),
            );
            return None;
        };
        if let Some((other, _)) = given.entry(key.name) {
            self.error(other.span, format!("`template` takes the place of `{}`", key.name));
            return None;
        }

        // A key that takes JSON needs a value, so the rendered text is parsed for each request.
        let message = if matches!(key.kind, Kind::Json) {
            let json = Template::literal("application/json");
            let text = self.compile_template_file(node, &file, Some(&json))?.to_expr();
            JsonTemplate::Placeholder(Expr::Call(Function::JsonDecode, vec![text]))
        } else {
            // Without a content type, the file's extension decides how values are escaped.
            JsonTemplate::Text(self.compile_template_file(node, &file, None)?)
        };
        Some((key.name.to_owned(), message))
    }

    /// Reads a template. `charset` is the key that sends it in another encoding than UTF-8.
    pub(super) fn read_template(
        &mut self,
        node: &Node,
        charset: Option<&Node>,
    ) -> Option<TemplateFile> {
        let written = self.read(Some(node), Consts::text)?;
        if written.trim_start().starts_with(['{', '<']) {
            let draft = Draft::error(node.span, "`template` takes the path of a file")
                .note("write the body itself under `json` or `text`");
            self.collector.push_once(draft.link("steps"));
            return None;
        }

        let bytes = self.read_file(node, &written, TEMPLATE_BYTES_MAX)?;
        // A path in an included file is relative to that file. Messages show it relative to the
        // test.
        let path = self.path_in_test(node, &written);
        let decoded =
            hyperscale_charset::decode(&bytes).map_err(|error| cannot_read(node, &path, error));
        let file = TemplateFile { path, text: self.ok_or_report(decoded)?.text.into_owned() };

        if let Some(encoding) = file.other_encoding()
            && charset.is_none()
        {
            let message = format!(
                "`{}` declares the encoding {}, but is sent as UTF-8",
                file.path,
                shorten(encoding)
            );
            let note =
                "write `encoding=\"UTF-8\"` in its first line, or set the request's `charset`";
            self.collector.push_once(Draft::error(node.span, message).note(note).link("steps"));
        }
        Some(file)
    }

    /// Compiles a template for the syntax that the content type, or else its extension, stands for.
    /// The syntax decides how the values of placeholders are escaped, for example in a JSON string.
    pub(super) fn compile_template_file(
        &mut self,
        node: &Node,
        file: &TemplateFile,
        content_type: Option<&Template>,
    ) -> Option<Template> {
        let syntax = content_type
            .and_then(syntax_of)
            .or_else(|| syntax_of(&Template::literal(file.content_type())))
            .unwrap_or(BodySyntax::Text);
        // The line break at the end of the file would become part of a form's last value.
        let text =
            if syntax == BodySyntax::Form { file.text.trim_end() } else { file.text.as_str() };

        // Diagnostics point into the template file instead of the step.
        let source = SourceText::new(&file.path, text);
        let located = |draft: Draft, problem: ExprError| {
            let draft = draft.shown_in(&source, problem.at).link("expressions");
            problem.notes.into_iter().fold(draft, Draft::note)
        };
        // The file can use the same variables, constants and data as its step.
        let body = compile_body(text, syntax, &self.names()).map_err(|error| {
            located(Draft::error(node.span, error.message.clone()), error)
                .note("to send `${` as it is, write `$${`")
        });
        let body = self.ok_or_report(body)?;

        if let Some(error) = self.foreign_placeholder(text) {
            self.collector.push(located(Draft::error(node.span, error.message.clone()), error));
        }
        for warning in body.warnings {
            self.collector
                .push(located(Draft::warning(node.span, warning.message.clone()), warning));
        }
        Some(body.template)
    }

    /// Finds a known name in the syntax of another tool: `{{name}}`, or Gatling's `#{name}`.
    fn foreign_placeholder(&self, text: &str) -> Option<ExprError> {
        let names = self.names();
        text.match_indices("{{").chain(text.match_indices("#{")).find_map(|(start, opening)| {
            let rest = &text[start + opening.len()..];
            let (name, _) = rest[..rest.floor_char_boundary(NAME_CHARS_MAX)].split_once('}')?;
            let known = format!("${{{}}}", names.full_name(name.trim()).as_deref().unwrap_or(name));
            find_placeholder(&known, &names)?;

            let message = format!("`{opening}` does not start a placeholder");
            Some(
                ExprError::new(start..start + opening.len(), message)
                    .note(format!("write `{known}`"))
                    .note("to send it as it is, write `${'{'}` in place of its first brace"),
            )
        })
    }

    /// Warns if a file that is sent unchanged has a placeholder.
    pub(super) fn warn_of_placeholder_in_file(&mut self, node: &Node, path: &str, bytes: &[u8]) {
        // A larger file cannot be a template, so the advice below would not work for it.
        if bytes.len() > TEMPLATE_BYTES_MAX || !bytes.contains(&b'$') {
            return;
        }

        let text: &str = &hyperscale_charset::decode_lossy(bytes).text;
        // Only a placeholder that would have a value here counts, so a shell script's `${1}` does
        // not.
        let Some(at) = find_placeholder(text, &self.names()) else { return };
        // A file that contains a NUL is binary.
        if text.contains('\0') {
            return;
        }

        let line = text[..at.start].matches('\n').count() + 1;
        let mut draft = Draft::warning(
            node.span,
            "the placeholders in this file are sent unchanged",
        )
        .note(format!("line {line} of `{path}` has `{}`", shorten(&text[at])))
        .note(format!(
            "to fill them in, give the step or the part `template: {path}` instead of `file`"
        ));
        // The path itself has a placeholder, which the rows of a data source fill in.
        if self.is_runtime_value(node) {
            draft =
                draft.note("a row cannot choose a template, so give each one a step with `when`");
        }
        self.collector.push(draft.link("steps"));
    }
}

/// Returns the syntax of a content type, if values need to be escaped for it.
fn syntax_of(content_type: &Template) -> Option<BodySyntax> {
    let Piece::Text(text) = content_type.0.first()? else { return None };
    let media_type = text.split(';').next()?.trim().to_ascii_lowercase();

    if media_type.contains("json") {
        Some(BodySyntax::Json)
    } else if media_type.ends_with("xml") || media_type == "text/html" {
        Some(BodySyntax::Xml)
    } else {
        (media_type == "application/x-www-form-urlencoded").then_some(BodySyntax::Form)
    }
}

/// Returns the expressions in the templates of all steps below a node, for the passes that look
/// for unused names. Returns `None` if a path has placeholders, which have no values yet.
pub(super) fn template_expressions(
    node: &Node,
    includes: &Includes,
    options: &CompileOptions<'_>,
) -> Option<String> {
    let mut paths = Vec::new();
    find_template_paths(node, options, &mut paths);

    let mut expressions = String::new();
    for node in paths {
        let written = node.as_text().filter(|path| !path.contains("${"))?;
        let path = match includes.get(&node.span.source) {
            Some(file) => file.folder.join(written).display().to_string(),
            None => written.to_owned(),
        };
        // An unreadable file is reported when its step is compiled.
        if let Ok(bytes) = (options.read_file)(&path, TEMPLATE_BYTES_MAX)
            && let Ok(decoded) = hyperscale_charset::decode(&bytes)
        {
            expressions.extend(placeholder_sources(&decoded.text));
        }
    }
    Some(expressions)
}

/// Collects the `template` of each request and multipart part below a node. It skips `vars`, `with`
/// and the bodies of requests, in which a key of that name is only the user's data.
fn find_template_paths<'n>(
    node: &'n Node,
    options: &CompileOptions<'_>,
    paths: &mut Vec<&'n Node>,
) {
    for (name, _, value) in Fields::of(node).iter() {
        if !["vars", "with"].contains(&name) {
            find_template_paths(value, options, paths);
        }
    }

    for item in items(node) {
        let step = Fields::of(item);
        let is_request =
            step.iter().any(|(name, ..)| is_http(name) || options.protocols.find(name).is_some());
        if is_request {
            let parts = step.below("multipart").iter().flat_map(|(.., parts)| items_or_one(parts));
            paths.extend(parts.chain([item]).filter_map(|owner| Fields::of(owner).get("template")));
        } else {
            find_template_paths(item, options, paths);
        }
    }
}
