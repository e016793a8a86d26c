//! Requests: URL, headers, body.

use hyperscale_expr::Note;
use std::time::Duration;

use base64::Engine as _;
use hyperscale_expr::{compile_condition, compile_each, compile_pieces, compile_template};
use hyperscale_model::{BlobHash, Outcome, WorkflowIndex};
use hyperscale_plan::expr::{Expr, Piece, Template, Var};
use hyperscale_plan::limits::{NAME_CHARS_MAX, NAMED_STEPS_MAX, RETRIES_MAX, is_name};
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Check, JsonTemplate, RequestStep, Retry, StepIndex, StepName};
use hyperscale_protocol::sse::{EventLimit, pointer_of};
use hyperscale_protocol_http::{
    Base, Body, FromPage, HttpCall, Part, PartContent, REDIRECTS_MAX, is_close,
    is_connection_header, is_header_name, is_method,
};

use super::steps::StepContext;
use super::values::BODY_DEPTH_MAX;
use super::{Compiler, DATA_BYTES_MAX, Fields, items_or_one};
use crate::diagnostics::{Draft, Span};
use crate::keys::{BODIES, METHODS};
use crate::shape::{Consts, expected, expr_error};
use crate::suggestions;
use crate::yaml::{Kind, Node};

const BACKOFF_DEFAULT: Duration = Duration::from_millis(100);
/// The longest `Retry-After` that `retry_after: true` follows.
const RETRY_AFTER_DEFAULT: Duration = Duration::from_secs(60);

impl<'n> Compiler<'n> {
    pub(super) fn http_request(
        &mut self,
        action: &str,
        key: &'n Node,
        value: &'n Node,
        fields: Fields<'n>,
        context: &mut StepContext<'n, '_>,
    ) -> Option<RequestStep> {
        let submit = (action == "submit").then(|| self.submit(value, fields));
        let (method, url_node) = match &submit {
            Some(_) => (Template::literal("POST"), value),
            None if METHODS.contains(&action) => (Template::literal(&action.to_uppercase()), value),
            None => {
                let inner = Fields::of(value);
                (self.method(inner.get("method")?)?, inner.get("url")?)
            }
        };
        let url = match &submit {
            Some(submit) => submit.as_ref().map(|_| Template::default()),
            None => self.url(url_node),
        };
        let graphql = fields.get("graphql").map(Fields::of);
        let operation = graphql.and_then(operation_of);
        let name = |compiler: &mut Self| {
            if let Some(submit) = &submit {
                return Some(format!("submit {}", submit.as_ref()?.css));
            }
            let path = path_of(&compiler.template(url_node)?);
            let operation = operation.map_or(String::new(), |name| format!(" {name}"));
            Some(format!("{} {path}{operation}", path_of(&method)))
        };
        let step = self.register_step(name, key, fields, context);
        let timeout =
            (self.read(fields.get("timeout"), Consts::positive)).unwrap_or(self.defaults.timeout);
        *context.longest = timeout.max(*context.longest);
        let redirects = self
            .read(fields.get("redirects"), |consts, node| consts.count_u32(node, 0, REDIRECTS_MAX))
            .unwrap_or(self.defaults.redirects);
        let mut headers = self.headers(fields.get("headers"));
        let query = self.parameters(fields.get("query"));
        let body = self.body(fields, &mut headers).unwrap_or_default();
        let has_own = |header: &str| {
            fields.below("headers").iter().any(|(name, ..)| name.eq_ignore_ascii_case(header))
        };
        // The default `content-type` is usually JSON, under which no server parses a form.
        if matches!(body, Body::Form(_)) && !has_own("content-type") {
            headers.retain(|(name, _)| !name.eq_ignore_ascii_case("content-type"));
        }
        if let Some(kind) = content_type(&body)
            && !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"))
        {
            headers.push(("content-type".to_owned(), Template::literal(kind)));
        }
        // Servers reject two `authorization` headers: the step wins over `defaults`, then `auth`
        // over `headers`.
        let inherited =
            self.defaults.auth.filter(|auth| !has_own("authorization") && !self.awaits_setup(auth));
        let auth = fields.get("auth").or(inherited);
        let is_none = auth.is_some_and(|node| matches!(node.kind, Kind::Scalar(_)));
        let auth = auth.filter(|_| !is_none).and_then(|node| self.auth(node, context));
        if auth.is_some() || (is_none && !has_own("authorization")) {
            headers.retain(|(name, _)| !name.eq_ignore_ascii_case("authorization"));
        }
        let step_index = step.unwrap_or(StepIndex(0));
        let mut checks = self.checks(step_index, fields.get("check"));
        if let Some((key, _)) = fields.entry("graphql")
            && !fields.get("check").is_some_and(reads_errors)
        {
            checks.extend(self.graphql_check(step_index, key, fields.get("events").is_some()));
        }
        let captures = self.captures(fields.get("capture"));
        let retry = fields.get("retry").map(|node| self.retry(node, "http"));
        let mut events = fields.get("events").map(|node| self.events(Fields::of(node)));
        if let Some(events) = events.as_mut().filter(|_| graphql.is_some()) {
            events.having.get_or_insert_with(|| EventLimit::ANY_RESULT.to_owned());
        }
        let call = HttpCall {
            method: method.as_literal().unwrap_or("GET").to_owned(),
            method_from: method.as_literal().is_none().then_some(method),
            base: url.as_ref().and_then(|url| self.base_of(url)),
            url: url?,
            headers,
            query,
            body,
            auth,
            redirects,
            events,
            page: submit.flatten().map(FromPage::Form),
            options: self.request_options(fields),
        }
        .to_call();
        self.register_protocol_metrics(&call);
        Some(RequestStep { step: step?, call, checks, captures, timeout, retry })
    }

    fn events(&mut self, fields: Fields<'n>) -> EventLimit {
        let until = self.read(fields.get("until"), Consts::text).filter(|text| !text.is_empty());
        let count =
            self.read(fields.get("count"), |consts, node| consts.count_u32(node, 1, u32::MAX));
        let having = fields.get("having").and_then(|node| {
            let pointer = pointer_of(&self.read(Some(node), Consts::text)?);
            if pointer.is_none() {
                self.error(
                    node.span,
                    "`having` takes names and indexes, such as `$.choices[0].text`",
                );
            }
            pointer
        });
        EventLimit { until, count: count.map(u64::from), having }
    }

    fn method(&mut self, node: &Node) -> Option<Template> {
        let method = self.template(node)?;
        if method.as_literal().is_some_and(|method| !is_method(method)) {
            self.error(node.span, "invalid method; a method is a word such as `PURGE`");
            return None;
        }
        Some(method)
    }

    pub(super) fn template(&mut self, node: &Node) -> Option<Template> {
        let text = node.as_text().filter(|_| !node.is_null());
        let Some(text) = text else {
            self.collector.push_once(expected(node, "text"));
            return None;
        };
        let template = compile_template(text, &self.names(false)).map_err(|e| expr_error(node, e));
        self.warn_of_foreign_placeholders(node, text);
        self.ok_or_report(template)
    }

    /// Warns about placeholders in the syntax of other tools, which would be sent verbatim.
    pub(super) fn warn_of_foreign_placeholders(&mut self, node: &Node, text: &str) {
        let braces = suggestions::placeholder_in_braces(text)
            .filter(|(written, _)| written.starts_with("{{"))
            .map(|(written, name)| (written.to_owned(), name.to_owned()));
        let found = braces.or_else(|| {
            let mut names = suggestions::names_after_dollar(text);
            let known = self.names(false);
            names.find_map(|name| {
                let guessed =
                    || suggestions::is_variable_in_url(text, name).then(|| name.to_owned());
                Some((format!("${name}"), known.full_name(name).or_else(guessed)?))
            })
        });
        if let Some((written, name)) = found {
            let message =
                format!("`{}` is not a placeholder and is sent unchanged", shorten(&written));
            let draft = Draft::warning(node.span, message).note(format!("write `${{{name}}}`"));
            self.collector.push(draft.link("expressions"));
        }
    }

    /// JSON in quotes is sent as a string, not as an object.
    fn warn_json_text(&mut self, node: &Node) {
        let text = node.as_text().unwrap_or_default().trim();
        let is_object = text.starts_with('{') && text.ends_with('}');
        if is_object || text.starts_with('[') && text.ends_with(']') {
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

    fn warn_placeholders_in_json(&mut self, node: &Node) {
        match &node.kind {
            Kind::Scalar(scalar) => self.warn_of_foreign_placeholders(node, &scalar.text),
            Kind::List(items) => {
                items.iter().for_each(|item| self.warn_placeholders_in_json(item));
            }
            Kind::Map(entries) => {
                entries.iter().for_each(|(_, value)| self.warn_placeholders_in_json(value));
            }
        }
    }

    pub(super) fn named_templates(&mut self, node: Option<&'n Node>) -> Vec<(String, Template)> {
        self.pairs(node, Self::template)
    }

    /// The values of a query or a form, of which `${each(list)}` stands for several.
    fn parameters(&mut self, node: Option<&'n Node>) -> Vec<(String, Template)> {
        self.pairs(node, |compiler, node| {
            let each = compile_each(node.as_text().unwrap_or_default(), &compiler.names(false));
            let each = compiler.ok_or_report(each.map_err(|error| expr_error(node, error)))?;
            each.or_else(|| compiler.template(node))
        })
    }

    fn pairs(
        &mut self,
        node: Option<&'n Node>,
        value: fn(&mut Self, &Node) -> Option<Template>,
    ) -> Vec<(String, Template)> {
        let mut found = Vec::new();
        for (name, key, node) in node.map(Fields::of).into_iter().flat_map(Fields::iter) {
            self.refuse_placeholder_in_key(key, name);
            let values = items_or_one(node).iter().filter_map(|item| value(self, item));
            found.extend(values.map(|template| (name.to_owned(), template)));
        }
        found
    }

    pub(super) fn refuse_placeholder_in_key(&mut self, key: &Node, name: &str) {
        if name.contains("${") {
            self.collector.push_once(
                Draft::error(key.span, "keys cannot contain placeholders")
                    .note("use placeholders only in values")
                    .link("expressions"),
            );
        }
    }

    /// The base for a URL that starts with a placeholder and so may be relative.
    pub(super) fn base_of(&self, url: &Template) -> Option<Base> {
        let Some(Piece::Placeholder(expr)) = url.0.first() else { return None };
        self.target.clone().map(if self.is_captured(expr) { Base::Link } else { Base::Target })
    }

    /// Whether a value comes from a response.
    pub(super) fn is_captured(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Var(Var::Local(local)) => self
                .runtime
                .locals
                .get(local.get())
                .is_some_and(|name| !self.uncaptured_locals.contains(name)),
            Expr::Var(Var::Published(..)) => true,
            _ => expr.children().into_iter().any(|child| self.is_captured(child)),
        }
    }

    pub(super) fn url(&mut self, node: &Node) -> Option<Template> {
        self.template(node)?;
        // A constant in the path or query stays a placeholder if it needs run-time escaping or
        // checks.
        let is_relative = node.as_text()?.starts_with('/');
        let stays = |before: &str, value: &str| {
            let is_odd = value.contains(|c| " #?\\\"<>^`{}|".contains(c))
                || value.split('/').any(|part| part == "..");
            let after_scheme = before.split_once("://").map_or(before, |(_, rest)| rest);
            is_odd && (is_relative || after_scheme.contains(['/', '?', '&']))
        };
        let template = compile_pieces(node.as_text()?, &self.names(false), stays);
        let mut template = self.ok_or_report(template.map_err(|error| expr_error(node, error)))?;
        let in_braces = template.0.iter().find_map(|piece| match piece {
            Piece::Text(text) => suggestions::placeholder_in_braces(text),
            Piece::Placeholder(_) => None,
        });
        if let Some((written, name)) = in_braces {
            let message = format!("`{}` is not a placeholder", shorten(written));
            let draft = Draft::error(node.span, message).note(format!("write `${{{name}}}`"));
            self.collector.push_once(draft.link("expressions"));
            return None;
        }
        let refuse = |problem: &str| Draft::error(node.span, format!("the URL {problem}"));
        let is_whole = template.0.len() == 1;
        let problem = match template.0.first_mut() {
            None => Some(refuse("is empty").note("write `/` for the root path")),
            Some(Piece::Placeholder(_)) => None,
            Some(Piece::Text(text)) if text.starts_with('/') => match &self.target {
                Some(target) => {
                    text.insert_str(0, target);
                    check_url_text(text).err().map(|problem| refuse(&problem))
                }
                None if self.collector.has_errors() => None,
                None => Some(refuse("is relative, but there is no `target`").note(
                    "write `target: http://…` at the top of the file, or use an absolute URL",
                )),
            },
            // The host is only known at run time.
            Some(Piece::Text(text)) if !is_whole && ["http://", "https://"].contains(&&**text) => {
                None
            }
            Some(Piece::Text(text)) => {
                if text.contains("://") {
                    check_url(text).err().map(|problem| problem.draft(node.span, "the URL"))
                } else {
                    let meant =
                        suggestions::url_without_scheme(text).unwrap_or_else(|| format!("/{text}"));
                    Some(
                        refuse("is neither absolute nor starts with `/`")
                            .note(Note::meant(shorten(&meant))),
                    )
                }
            }
        };
        if let Some(draft) = problem {
            self.collector.push_once(draft.link("steps"));
            return None;
        }
        for piece in template.0.iter().skip(1) {
            if let Piece::Text(text) = piece
                && let Err(problem) = check_url_text(text)
            {
                self.collector.push_once(refuse(&problem).link("steps"));
            }
        }
        Some(template)
    }

    /// Registers a step under its `name` key, or else under the default that `name` returns.
    pub(super) fn register_step(
        &mut self,
        name: impl FnOnce(&mut Self) -> Option<String>,
        key: &Node,
        fields: Fields<'n>,
        context: &StepContext<'n, '_>,
    ) -> Option<StepIndex> {
        let name_node = fields.get("name");
        let name = match name_node {
            Some(node) => self.read(Some(node), Consts::text)?,
            None => name(self)?.chars().take(NAME_CHARS_MAX).collect(),
        };
        let span = name_node.map_or(key.span, |node| node.span);
        if !is_name(&name) {
            let message =
                format!("the name of a step must have 1 to {NAME_CHARS_MAX} printable characters");
            self.collector.push_once(Draft::error(span, message).link("steps"));
            return None;
        }
        let full = format!("{}{name}", context.prefix);
        let known = (context.workflow, full);
        if let Some((index, first)) = self.step_indexes.get(&known) {
            let index = *index;
            if *first != span && name_node.is_some() {
                self.collector.push(
                    Draft::warning(span, format!("two steps have the name `{}`", known.1))
                        .note("their metrics are merged")
                        .link("steps"),
                );
            }
            return Some(index);
        }
        if self.steps.len() >= NAMED_STEPS_MAX {
            let message = format!("a test can have up to {NAMED_STEPS_MAX} named requests");
            self.collector.push_once(Draft::error(span, message).link("limits"));
            return None;
        }
        let index = StepIndex(u16::try_from(self.steps.len()).unwrap_or(u16::MAX));
        let workflow = WorkflowIndex(context.workflow);
        let tags = self.tags(fields, &context.tags);
        self.steps.push(StepName { workflow, name: known.1.clone(), tags });
        self.step_indexes.insert(known, (index, span));
        Some(index)
    }

    /// The step's headers, plus those of `defaults` that it does not override.
    fn headers(&mut self, own: Option<&'n Node>) -> Vec<(String, Template)> {
        let of = |node: Option<&'n Node>| node.map_or(Fields(&[]), Fields::of);
        let own = of(own);
        let mut headers: Vec<(String, Template)> = Vec::new();
        let inherited = of(self.defaults.headers)
            .iter()
            .filter(|(_, _, value)| !self.awaits_setup(value))
            .filter(|(name, ..)| !own.iter().any(|(other, ..)| other.eq_ignore_ascii_case(name)));
        let all: Vec<_> = inherited.chain(own.iter()).collect();
        for (name, key, node) in all {
            if !is_header_name(name) {
                let message = format!("`{}` is not a valid header name", shorten(name));
                self.collector.push_once(Draft::error(key.span, message).link("steps"));
                continue;
            }
            if is_connection_header(name) && !is_close(name, node.as_text()) {
                let message = format!("the header `{name}` is set by the connection itself");
                let draft = Draft::error(key.span, message);
                self.collector.push_once(if name.eq_ignore_ascii_case("connection") {
                    draft
                        .note("only `connection: close` is allowed; connections are kept alive without a header")
                        .link("http")
                } else {
                    draft.link("steps")
                });
                continue;
            }
            if headers.iter().any(|(other, _)| other.eq_ignore_ascii_case(name)) {
                let draft = Draft::error(key.span, format!("duplicate header `{name}`"));
                self.collector
                    .push_once(draft.note("write a list for several values").link("steps"));
                continue;
            }
            let mut values: Vec<Template> = items_or_one(node)
                .iter()
                .filter_map(|item| self.header_value(name, item))
                .collect();
            // RFC 6265, section 5.4, allows only one line.
            if name.eq_ignore_ascii_case("cookie") && values.len() > 1 {
                let values_pieces: Vec<Vec<Piece>> =
                    values.into_iter().map(|value| value.0).collect();
                values = vec![Template(values_pieces.join(&Piece::Text("; ".to_owned())))];
            }
            headers.extend(values.into_iter().map(|value| (name.to_owned(), value)));
        }
        headers
    }

    fn header_value(&mut self, name: &str, node: &Node) -> Option<Template> {
        let template = self.template(node)?;
        let is_broken = template.0.iter().any(|piece| {
            matches!(piece, Piece::Text(text) if text.chars().any(|c| c.is_control() && c != '\t'))
        });
        if is_broken {
            let message = "header values cannot contain line breaks";
            self.collector.push_once(Draft::error(node.span, message).link("steps"));
        }
        let is_secret = ["authorization", "cookie", "x-api-key", "proxy-authorization"]
            .iter()
            .any(|secret| secret.eq_ignore_ascii_case(name));
        let is_written = node.as_text().is_some_and(|text| !text.contains("${"));
        if is_secret && is_written {
            self.warn_of_literal_secret(node.span, &format!("the header `{name}`"));
        }
        Some(template)
    }

    fn body(&mut self, fields: Fields<'n>, headers: &mut Vec<(String, Template)>) -> Option<Body> {
        let mut bodies = BODIES.iter().filter_map(|name| fields.entry(name));
        let (key, node) = bodies.next()?;
        let kind = key.as_text().unwrap_or_default();
        if let Some((second, _)) = bodies.next() {
            let message = format!(
                "a request can have only one body, not both `{kind}` and `{}`",
                second.as_text().unwrap_or_default()
            );
            let mut draft = Draft::error(second.span, message);
            if kind == "file" && second.as_text() == Some("template") {
                let path = node.as_text().unwrap_or_default();
                draft = draft.note(format!("write only `template: {path}`"));
            }
            self.collector.push_once(draft.link("steps"));
            return None;
        }
        match kind {
            "json" => {
                self.warn_placeholders_in_json(node);
                self.warn_json_text(node);
                self.json_template(node, BODY_DEPTH_MAX).map(Body::Json)
            }
            "graphql" => self.graphql(Fields::of(node)).map(Body::Json),
            "form" => Some(Body::Form(
                items_or_one(node).iter().flat_map(|it| self.parameters(Some(it))).collect(),
            )),
            "multipart" => Some(Body::Multipart(self.parts(node))),
            "text" => self.template(node).map(Body::Text),
            "file" if self.is_runtime_value(node) => self.chosen_file(node).map(Body::ChosenFile),
            "template" => self.template_body(node, fields, headers),
            "file" => self.sent_file(node).map(|(_, hash)| Body::File(hash)),
            "base64" => {
                let template = self.template(node)?;
                let Some(text) = template.as_literal() else { return Some(Body::Base64(template)) };
                let text: String = text.chars().filter(|c| !c.is_whitespace()).collect();
                let bytes = base64::engine::general_purpose::STANDARD
                    .decode(text)
                    .map_err(|_where| Draft::error(node.span, "invalid base64").link("steps"));
                self.ok_or_report(bytes).map(|bytes| Body::Bytes(bytes.into()))
            }
            _ => None,
        }
    }

    /// Builds the JSON body of a GraphQL request.
    fn graphql(&mut self, fields: Fields<'n>) -> Option<JsonTemplate> {
        let node = fields.get("query")?;
        // No placeholder warnings: `$id` is a GraphQL variable here.
        let text = node.as_text()?;
        let query = compile_template(text, &self.names(false)).map_err(|e| expr_error(node, e));
        let mut object = vec![("query".to_owned(), JsonTemplate::Text(self.ok_or_report(query)?))];
        if let Some(node) = fields.get("variables") {
            self.warn_placeholders_in_json(node);
            object.push(("variables".to_owned(), self.json_template(node, BODY_DEPTH_MAX)?));
        }
        if let Some(name) = self.read(fields.get("operation"), Consts::text) {
            let name = JsonTemplate::Constant(serde_json::Value::from(name).to_string());
            object.push(("operationName".to_owned(), name));
        }
        Some(JsonTemplate::Object(object))
    }

    /// GraphQL servers respond with 200 even if the operation failed.
    fn graphql_check(&mut self, step: StepIndex, key: &Node, has_events: bool) -> Option<Check> {
        let no_errors = match has_events {
            true => "graphql_error() == null",
            // The same for one result, in a form that earlier releases know.
            false => "json(\"$.data\") != null && json(\"$.errors\").size() == 0",
        };
        let condition =
            compile_condition(no_errors, &self.names(true)).map_err(|e| expr_error(key, e));
        let condition = self.ok_or_report(condition)?;
        let check = self.register_check(step, "no GraphQL errors".to_owned(), key.span)?;
        Some(Check { check, condition, warn: false, runs_after_captures: false })
    }

    /// Stores a file to send as a blob, and returns its path and hash.
    pub(super) fn body_file(&mut self, node: &Node) -> Option<(String, BlobHash)> {
        let path = self.read(Some(node), Consts::text)?;
        let bytes = self.read_file(node, &path, DATA_BYTES_MAX)?;
        Some((path, self.store_blob(node.span, bytes)))
    }

    /// Like [`Self::body_file`], for a file in whose place a `template` could be sent.
    pub(super) fn sent_file(&mut self, node: &Node) -> Option<(String, BlobHash)> {
        let path = self.read(Some(node), Consts::text)?;
        let bytes = self.read_file(node, &path, DATA_BYTES_MAX)?;
        self.warn_of_placeholder_in_file(node, &path, &bytes);
        Some((path, self.store_blob(node.span, bytes)))
    }

    fn parts(&mut self, node: &'n Node) -> Vec<Part> {
        let mut parts = Vec::new();
        for (name, key, node) in Fields::of(node).iter() {
            self.refuse_placeholder_in_key(key, name);
            parts.extend(items_or_one(node).iter().filter_map(|item| self.part(name, item)));
        }
        parts
    }

    fn part(&mut self, name: &str, node: &'n Node) -> Option<Part> {
        let name = name.to_owned();
        let Kind::Map(_) = &node.kind else {
            let content = PartContent::Text(self.template(node)?);
            return Some(Part { name, file_name: None, content_type: None, content });
        };
        let fields = Fields::of(node);
        let file_name = fields.get("filename").and_then(|node| self.template(node));
        let content_type = fields.get("content_type").and_then(|node| self.template(node));
        match (fields.get("file"), fields.get("text"), fields.get("template")) {
            (Some(file), None, None) => {
                let (last, content) = if self.is_runtime_value(file) {
                    (None, PartContent::ChosenFile(self.chosen_file(file)?))
                } else {
                    let (path, hash) = self.sent_file(file)?;
                    (
                        path.rsplit(['/', '\\']).next().map(Template::literal),
                        PartContent::File(hash),
                    )
                };
                Some(Part {
                    name,
                    file_name: file_name.or(last),
                    content_type: content_type
                        .or_else(|| Some(Template::literal("application/octet-stream"))),
                    content,
                })
            }
            (None, None, Some(path)) => {
                let file = self.read_template(path, None)?;
                let text = self.compile_template_file(path, &file, content_type.as_ref())?;
                Some(Part {
                    name,
                    file_name: file_name.or_else(|| Some(Template::literal(file.name()))),
                    content_type: content_type
                        .or_else(|| Some(Template::literal(file.content_type()))),
                    content: PartContent::Text(text),
                })
            }
            (None, Some(text), None) => {
                let content = PartContent::Text(self.template(text)?);
                Some(Part { name, file_name, content_type, content })
            }
            _ => {
                let message = "a part needs either `file` or `text`, or a `template`";
                let draft = Draft::error(super::steps::first_byte(node), message)
                    .note("for example `photo: { file: cat.png, content_type: image/png }`");
                self.collector.push_once(draft.link("parts"));
                None
            }
        }
    }

    pub(super) fn retry(&mut self, node: &Node, action: &str) -> Retry {
        let fields = Fields::of(node);
        let times = self
            .read(fields.get("times"), |consts, node| consts.count_u32(node, 1, RETRIES_MAX))
            .unwrap_or(1);
        let failures = || Outcome::ALL.into_iter().filter(|outcome| outcome.is_failure());
        let any = || failures().map(|outcome| outcome.as_str().to_owned());
        let mut on: Vec<String> = Vec::new();
        for (name, node) in self.read(fields.get("on"), Consts::texts).unwrap_or_default() {
            let is_status = name.parse::<u16>().is_ok_and(|status| (100..=599).contains(&status));
            if name == "any" {
                on.extend(any());
            } else if is_status
                || is_error_code(&name, action)
                || failures().any(|outcome| outcome.as_str() == name)
            {
                on.push(name);
            } else {
                let known = failures().map(Outcome::as_str).chain(["any"]);
                let draft = Self::unknown(node.span, "outcome", &name, known);
                let note = match action {
                    "sql" | "group" => "or use a status, or an SQLSTATE such as 40001",
                    "redis" => "or use the first word of an error, such as TRYAGAIN",
                    _ => "or use a status such as 503",
                };
                self.collector.push_once(draft.note(note).link("retries"));
            }
        }
        if on.is_empty() {
            on = any().collect();
        }
        let mut seen = std::collections::BTreeSet::new();
        on.retain(|name| seen.insert(name.clone()));
        let backoff =
            (self.read(fields.get("backoff"), Consts::duration)).unwrap_or(BACKOFF_DEFAULT);
        let retry_after = fields.get("retry_after").and_then(|node| match self.consts.bool(node) {
            Ok(follows) => follows.then_some(RETRY_AFTER_DEFAULT),
            Err(_) => self.read(Some(node), Consts::positive),
        });
        Retry { times, on, backoff, retry_after }
    }
}

/// Whether the servers of such a step name their errors like this.
fn is_error_code(name: &str, action: &str) -> bool {
    let is_upper = name.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    // An SQLSTATE, or the number of an error of MySQL.
    let of_sql = is_upper && (name.len() == 5 || name.parse::<u16>().is_ok_and(|it| it >= 1_000));
    let of_redis = name.len() > 2 && name.bytes().all(|byte| byte.is_ascii_uppercase());
    match action {
        "sql" => of_sql,
        "redis" => of_redis,
        "group" => of_sql || of_redis,
        _ => false,
    }
}

/// The default `content-type` of a body. Raw bytes and files have none.
const fn content_type(body: &Body) -> Option<&'static str> {
    match body {
        Body::Json(_) => Some("application/json"),
        Body::Form(_) => Some("application/x-www-form-urlencoded"),
        Body::Text(_) => Some("text/plain; charset=utf-8"),
        // The engine adds the boundary of a multipart body.
        Body::Empty
        | Body::Multipart(_)
        | Body::Bytes(_)
        | Body::Base64(_)
        | Body::File(_)
        | Body::ChosenFile(_) => None,
    }
}

/// The operation name: `Product` in `query Product($id: ID!) { … }`.
fn operation_of(graphql: Fields<'_>) -> Option<&str> {
    if let Some(name) = graphql.get("operation").and_then(Node::as_text) {
        return Some(name);
    }
    let query = graphql.get("query")?.as_text()?.trim_start();
    let kinds = ["query", "mutation"];
    let rest = kinds.iter().find_map(|kind| query.strip_prefix(kind))?;
    let name = rest.strip_prefix(char::is_whitespace)?.trim_start();
    let end = name.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(name.len());
    Some(&name[..end]).filter(|name| !name.is_empty())
}

/// Whether a check handles GraphQL errors itself.
fn reads_errors(check: &Node) -> bool {
    match &check.kind {
        Kind::Scalar(scalar) => {
            let of_events = scalar.text.contains("$[") && scalar.text.contains("].errors");
            of_events || ["$.errors", "graphql_error("].iter().any(|it| scalar.text.contains(it))
        }
        Kind::List(items) => items.iter().any(reads_errors),
        Kind::Map(entries) => entries.iter().any(|(_, value)| reads_errors(value)),
    }
}

/// The URL without its scheme, with `{}` for placeholders.
fn path_of(template: &Template) -> String {
    let mut text = String::new();
    for piece in &template.0 {
        match piece {
            Piece::Text(piece) => text.push_str(piece),
            Piece::Placeholder(_) => text.push_str("{}"),
        }
    }
    match text.split_once("://") {
        Some((_, rest)) if rest.contains('/') => rest.to_owned(),
        Some((_, rest)) => format!("{rest}/"),
        None => text,
    }
}

/// What is wrong with a URL.
pub(super) enum UrlError {
    /// It has a user or a password, so the diagnostic must not show its line.
    Credentials,
    Other(String),
}

impl UrlError {
    pub(super) fn draft(&self, span: Span, subject: &str) -> Draft {
        match self {
            Self::Credentials => {
                Draft::error(span, format!("{subject} contains credentials; use `auth`")).hidden()
            }
            Self::Other(problem) => Draft::error(span, format!("{subject} {problem}")),
        }
    }
}

/// Validates the beginning of an absolute URL.
pub(super) fn check_url(text: &str) -> Result<(), UrlError> {
    let Some((scheme, rest)) = text.split_once("://") else {
        return Err(UrlError::Other("does not start with `http://` or `https://`".to_owned()));
    };
    if !["http", "https"].contains(&scheme) {
        return Err(UrlError::Other(format!(
            "has the unsupported scheme `{}`; use http or https",
            shorten(scheme)
        )));
    }
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let authority = &rest[..end];
    if authority.contains('@') {
        return Err(UrlError::Credentials);
    }
    let port = match authority.rsplit_once(']') {
        Some((_, after)) => after.strip_prefix(':'),
        None => authority.rsplit_once(':').map(|(_, port)| port),
    };
    if authority.is_empty() || authority.starts_with(':') {
        return Err(UrlError::Other("has no host".to_owned()));
    }
    if port.is_some_and(|port| port.parse::<u16>().is_err()) && end < rest.len() {
        return Err(UrlError::Other(format!(
            "has the invalid port `{}`",
            shorten(port.unwrap_or_default())
        )));
    }
    check_url_text(text).map_err(UrlError::Other)
}

/// Rejects characters that must be percent-encoded in a URL.
fn check_url_text(text: &str) -> Result<(), String> {
    let refused =
        text.chars().find(|c| c.is_whitespace() || c.is_control() || "\"<>\\^`{}|".contains(*c));
    match refused {
        Some(c) if c.is_ascii_graphic() || c == ' ' => {
            Err(format!("contains `{c}`, which must be written as `%{:02X}`", u32::from(c)))
        }
        Some(c) => Err(format!("contains {c:?}, which must be URL-encoded")),
        None if text.contains('#') => Err("contains `#`; fragments are never sent".to_owned()),
        None => Ok(()),
    }
}
