//! Requests of other protocols than HTTP, such as `sql: { url: …, query: … }`.
//!
//! Each protocol describes its keys in a [`Spec`]. The compiler turns the keys of a step into a
//! JSON object with placeholders, which a worker renders and hands to the protocol.

use std::sync::Arc;

use hyperscale_plan::expr::{Expr, Piece, Template, Value};
use hyperscale_plan::limits::is_name;
use hyperscale_plan::{Call, JsonTemplate, RequestStep, StepIndex};
use hyperscale_protocol::spec::{Kind, Section, Spec};
use hyperscale_protocol::{Files, Registered, masked_key_value};
use hyperscale_protocol_http::{DEFAULT_AUTH_KEY, FileChoice};

use super::Compiler;
use super::credential_origins::origin_of_template;
use super::expressions::fill_placeholders;
use super::fields::{Fields, items, items_or_one, literal_text};
use super::step_context::{StepContext, WrittenStep};
use super::values::{constant_text, fold_constant};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::validation::has_form;
use crate::yaml;
use crate::yaml::Node;

/// The compiled keys below the name of a protocol.
#[derive(Default)]
struct CallKeys {
    values: Vec<(String, JsonTemplate)>,
    /// The content of the files that the keys name.
    files: Files,
}

impl<'n> Compiler<'n> {
    /// Compiles a step, or returns `None` after an error. `step.value` has the protocol's own keys,
    /// and `step.fields` the options beside the protocol's name, such as `check`.
    pub(super) fn protocol_request(
        &mut self,
        protocol: &Registered,
        step: WrittenStep<'n>,
        context: &mut StepContext<'n>,
    ) -> Option<RequestStep> {
        let spec = protocol.spec;
        let written = Fields::of(step.value);
        let default_name = |_: &mut Self| Some(default_step_name(spec, written));
        // The index identifies the step's name, under which its metrics are recorded.
        let index = self.register_step(default_name, step.key, step.fields, context);
        let timeout = self.request_timeout(step.fields, context);

        let mut keys = self.written_keys(spec.section, written)?;
        self.add_derived_keys(spec, step, &mut keys)?;
        // An object without placeholders becomes constant JSON text, which can be checked in full.
        let mut object = fold_constant(JsonTemplate::Object(keys.values.clone()));
        if let Err(draft) = check_call(protocol, step, &object, &keys.files) {
            self.collector.push_once(draft);
        }

        // A step without an index has an error, so any index will do to validate its checks.
        let checks = self.checks(index.unwrap_or(StepIndex(0)), step.fields.get("check"), None);
        // The credentials come before the captures, so that a login in the test's setup does not
        // inherit credentials that need the token which it is about to capture.
        if let Some(auth) = self.protocol_auth(spec, step, context) {
            keys.values.push(auth);
            if !step.fields.has("auth") {
                self.mark_default_auth(spec, step, &mut keys);
            }
            object = JsonTemplate::Object(keys.values);
        }
        let captures = self.captures(step.fields.below("capture"));
        let retry = step.fields.get("retry").map(|node| self.retry(node, spec.key.name));
        self.add_protocol_tag(spec, written, index);

        let index = index?;
        // The plan has only the hashes of the files. Their content is uploaded beside it.
        let files = keys.files.into_keys().collect();
        let call = Call { protocol: spec.key.name.to_owned(), keys: object, files };
        // The protocol's own metrics join the custom ones, so that thresholds can name them.
        self.register_protocol_metrics(&call);
        Some(RequestStep { step: index, call, checks, captures, timeout, retry })
    }

    /// Tells workers that the credentials of a call are inherited, and so not for every origin.
    fn mark_default_auth(&mut self, spec: &Spec, step: WrittenStep<'n>, keys: &mut CallKeys) {
        let url = spec.auth.and_then(|auth| value_of_key(&keys.values, auth.url));
        let origin = url.and_then(url_template).as_ref().and_then(origin_of_template);
        self.inheriting_steps.add(step.key.span, origin);

        keys.values.push((DEFAULT_AUTH_KEY.to_owned(), JsonTemplate::Constant("true".to_owned())));
    }

    /// Resolves a URL that begins with `/` against the target, and moves one that repeats a replaced
    /// target.
    fn resolve_url(&mut self, value: &mut JsonTemplate, scheme: &str, node: &Node) {
        let Some(mut url) = url_template(value) else { return };
        match (url.0.first_mut(), &self.target) {
            (Some(Piece::Text(path)), Some(target)) if path.starts_with('/') => {
                // The target's scheme is `http` or `https`, so this keeps the `s`.
                path.insert_str(0, &format!("{scheme}{}", target.trim_start_matches("http")));
                self.replaced_targets.is_new_one_used = true;
            }
            _ => self.follow_target(&mut url, node.span),
        }

        *value = match url.as_literal() {
            Some(text) => JsonTemplate::Constant(serde_json::Value::from(text).to_string()),
            None => JsonTemplate::Text(url),
        };
    }

    /// Compiles each key for the kind of value that the protocol declares in `section`.
    fn written_keys(&mut self, section: &Section, written: Fields<'n>) -> Option<CallKeys> {
        let mut keys = CallKeys::default();
        for (name, _, node) in written.iter() {
            if literal_text(node).and_then(|text| masked_key_value(name, text)).is_some() {
                self.mask_in_source(node);
            }

            let declared = section.keys.iter().find(|key| key.name == name);
            let kind = declared.map_or(&Kind::Json, |key| &key.kind);
            let mut value = if names_files(kind) {
                self.attach_files(name, node, &mut keys.files)?
            } else {
                self.key_value(kind, node)?
            };
            if let Kind::Url(scheme) = kind {
                self.resolve_url(&mut value, scheme, node);
            }
            keys.values.push((name.to_owned(), value));
        }
        Some(keys)
    }

    /// Adds the keys that the user does not write below the name of the protocol.
    fn add_derived_keys(
        &mut self,
        spec: &Spec,
        step: WrittenStep<'n>,
        keys: &mut CallKeys,
    ) -> Option<()> {
        let written = Fields::of(step.value);
        // A `template` file becomes the value of the protocol's payload key, such as `message`.
        if let Some(node) = step.fields.get("template") {
            keys.values.push(self.template_message(node, spec, written)?);
        }

        // A parameter of the URL may name a file, such as a CA certificate, that workers need.
        if let Some(url) = written.get("url")
            && let Some(path) = file_in_url(&keys.values, spec.url_files)
        {
            let path = Node::text(&path, url.span);
            let file = self.attach_files("url_files", &path, &mut keys.files)?;
            keys.values.push(("url_files".to_owned(), file));
        }

        // The actions of a browser name their files within a list.
        if spec.key.name == "browser" {
            let actions = written.get("do").map(items_or_one).unwrap_or_default();
            let uploads =
                actions.iter().flat_map(|action| Fields::of(action).below("upload").iter());
            let paths: Vec<Node> =
                uploads.flat_map(|(.., paths)| items_or_one(paths)).cloned().collect();
            if !paths.is_empty() {
                let list = Node { kind: yaml::Kind::List(paths), span: step.value.span };
                let files = self.attach_files("attachments", &list, &mut keys.files)?;
                keys.values.push(("attachments".to_owned(), files));
            }
        }

        // `sends_on_streams` is set if any gRPC step of the test has `send`.
        if spec.key.name == "grpc" && self.sends_on_streams && written.has("open") {
            // A later step may send the request, so opening must not send an empty one.
            keys.values.push(("sends_later".to_owned(), JsonTemplate::Constant("true".to_owned())));
        }
        Some(())
    }

    /// Some protocols tag a step's metrics with the value of one key. A tag of the test wins.
    fn add_protocol_tag(&mut self, spec: &Spec, written: Fields<'n>, index: Option<StepIndex>) {
        let Some(tag) = spec.tag else { return };
        let Some(value) = self.read(written.get(tag), Consts::text) else { return };
        let Some(step) = index.and_then(|index| self.steps.get_mut(index.get())) else { return };

        if is_name(&value) && step.tags.get(tag).is_none() {
            step.tags.set(tag, value);
        }
    }

    /// Adds the files of the key `name` to `files`, and returns a list with `[path, hash]` for
    /// each. The files are also stored in `self.blobs`, which is uploaded to the workers. The
    /// copies in `files` let `check_call` prepare the call.
    fn attach_files(&mut self, name: &str, node: &Node, files: &mut Files) -> Option<JsonTemplate> {
        // The rows of a data source may choose a payload, but not a schema or a program.
        let is_payload = ["file", "attachments"].contains(&name);

        let mut references = Vec::new();
        for item in items_or_one(node) {
            let hashes = if is_payload && self.is_runtime_value(item) {
                // This stores every file that a row can name.
                let choice = self.chosen_file(item)?;
                references.push(chosen_file_reference(&choice));
                choice.files.into_values().collect()
            } else {
                // Only `file` could be a `template` instead, so only it warns of placeholders.
                let file = if name == "file" {
                    self.store_body_file(item)?
                } else {
                    self.store_file(item)?
                };
                let reference = serde_json::json!([file.path, file.hash.to_string()]);
                references.push(JsonTemplate::Constant(reference.to_string()));
                vec![file.hash]
            };

            for hash in hashes {
                files.insert(hash, self.blobs.get(&hash)?.clone().into());
            }
        }
        Some(fold_constant(JsonTemplate::List(references)))
    }

    /// Compiles a value for the `kind` that the protocol declares, so that a string stays a string
    /// even if YAML reads it as a number. Kinds without a rule of their own are compiled as JSON.
    fn key_value(&mut self, kind: &Kind, node: &Node) -> Option<JsonTemplate> {
        match (kind, &node.kind) {
            (Kind::Template | Kind::Url(_) | Kind::Text, yaml::Kind::Scalar(scalar)) => {
                // Many protocols give `$name` a meaning, such as a variable in GraphQL. So it is
                // only suspect beside our own placeholders.
                if scalar.text.contains("${") {
                    self.warn_of_foreign_placeholders(node, &scalar.text);
                } else {
                    self.warn_of_double_braces(node, &scalar.text);
                }
                self.json_string(node)
            }
            (Kind::Count, _) => self
                .read(Some(node), Consts::count)
                .map(|count| JsonTemplate::Constant(count.to_string())),

            (Kind::List(kind), yaml::Kind::List(items)) => {
                let items = items.iter().map(|item| self.key_value(kind, item));
                items.collect::<Option<_>>().map(JsonTemplate::List)
            }
            // The user chooses the keys of a map, and all values have the same kind.
            (Kind::Map(kind), yaml::Kind::Map(_)) => {
                let entries = Fields::of(node).iter().map(|(name, key, value)| {
                    self.refuse_placeholder_in_key(key, name);
                    Some((name.to_owned(), self.key_value(kind, value)?))
                });
                entries.collect::<Option<_>>().map(JsonTemplate::Object)
            }
            // A section has fixed keys, each with its own kind.
            (Kind::Section(section), yaml::Kind::Map(_)) => {
                let known = crate::keys::section_named(self.options.protocols, section).keys;
                let entries = Fields::of(node).iter().map(|(name, _, value)| {
                    let key = known.iter().find(|key| key.name == name)?;
                    Some((name.to_owned(), self.key_value(&key.kind, value)?))
                });
                entries.collect::<Option<_>>().map(JsonTemplate::Object)
            }

            (Kind::OneOf(kinds), _) => {
                // The first alternative with the node's form (scalar, list, or mapping) applies.
                let kind = kinds.iter().find(|kind| has_form(kind, node));
                self.key_value(kind.unwrap_or(&Kind::Json), node)
            }
            (Kind::Json, _) => {
                self.warn_of_foreign_placeholders_in_json(node);
                self.json_template(node)
            }
            _ => self.json_template(node),
        }
    }
}

/// Names a step after its protocol and its main key.
///
/// Some protocols have several operations, each with its own key. The name then has that key and
/// its value. Otherwise, it has the value of the protocol's title key, or the name of the first
/// key. A value with placeholders is left out, because the name must be the same for all requests.
fn default_step_name(spec: &Spec, written: Fields<'_>) -> String {
    let protocol = spec.key.name;
    let operation = spec.actions.iter().copied().find(|name| written.has(name));
    let title_node = operation.or(spec.title).and_then(|key| written.get(key));
    let title = title_node.and_then(|node| literal_text(items_or_one(node).first()?));

    let Some(operation) = operation else {
        let title = title.or_else(|| written.names().next()).unwrap_or_default();
        return format!("{protocol} {}", on_one_line(title));
    };
    match on_one_line(title.unwrap_or_default()).as_str() {
        "" => format!("{protocol} {operation}"),
        title => format!("{protocol} {operation} {title}"),
    }
}

fn on_one_line(text: &str) -> String {
    if text.contains('\n') {
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    } else {
        text.to_owned()
    }
}

/// Finds the errors in a call that are already certain before the test runs.
fn check_call(
    protocol: &Registered,
    step: WrittenStep<'_>,
    keys: &JsonTemplate,
    files: &Files,
) -> Result<(), Draft> {
    let spec = protocol.spec;
    let invalid = |reason: String| {
        let message = format!("invalid `{}` step", spec.key.name);
        Draft::error(step.key.span, message).note(reason).link(spec.section.anchor)
    };
    if let Some(missing_from_build) = protocol.unavailable_reason() {
        return Err(invalid(missing_from_build));
    }

    // A missing key or a value that is not a mapping has already been reported.
    let is_complete = matches!(step.value.kind, yaml::Kind::Map(_))
        && spec.section.required.iter().all(|name| Fields::of(step.value).has(name));
    match keys {
        // Without placeholders, the protocol can prepare the call just as it will on a worker.
        JsonTemplate::Constant(json) if is_complete => {
            let values = protocol.read_keys(json).unwrap_or_default();
            if let Err(error) = protocol.prepare(&values, files) {
                return Err(invalid(error.to_string()));
            }
        }
        // The call has placeholders. `spec.fixed` lists the keys that must not have any.
        JsonTemplate::Object(values) => {
            for (name, advice) in spec.fixed {
                if value_of_key(values, name).is_some_and(|value| constant_text(value).is_none()) {
                    return Err(invalid(format!("`{name}` cannot have placeholders; {advice}")));
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn value_of_key<'v>(values: &'v [(String, JsonTemplate)], key: &str) -> Option<&'v JsonTemplate> {
    values.iter().find(|(name, _)| name == key).map(|(_, value)| value)
}

/// Returns `[path, hash]`, where the hash is looked up by the rendered path while the test runs.
fn chosen_file_reference(choice: &FileChoice) -> JsonTemplate {
    let hashes =
        choice.files.iter().map(|(path, hash)| (path.clone(), Value::text(&hash.to_string())));
    let hashes_by_path = Expr::Literal(Value::Map(Arc::new(hashes.collect())));
    let hash = Expr::Index(hashes_by_path.into(), choice.path.to_expr().into());
    JsonTemplate::List(vec![
        JsonTemplate::Text(choice.path.clone()),
        JsonTemplate::Placeholder(hash),
    ])
}

/// Whether a step below a node sends on an open gRPC stream.
pub(super) fn sends_on_streams(node: &Node) -> bool {
    let fields = Fields::of(node);
    let mut below = fields.iter().map(|(.., value)| value).chain(items(node));
    fields.below("grpc").get("send").is_some() || below.any(sends_on_streams)
}

/// Returns the path in one of these query parameters of the key `url`, if it has no placeholder.
fn file_in_url(values: &[(String, JsonTemplate)], parameters: &[&str]) -> Option<String> {
    const PLACEHOLDER_MARK: &str = "\0";
    let url: String = match value_of_key(values, "url")? {
        JsonTemplate::Constant(json) => serde_json::from_str(json).ok()?,
        JsonTemplate::Text(template) => fill_placeholders(template, PLACEHOLDER_MARK),
        _ => return None,
    };

    let (_, query) = url.rsplit_once('?')?;
    let mut pairs = url::form_urlencoded::parse(query.as_bytes());
    let (_, path) = pairs.find(|(name, _)| parameters.contains(&&**name))?;

    // In libpq, `system` stands for the CAs of the operating system.
    let is_file = !path.is_empty() && path != "system" && !path.contains(PLACEHOLDER_MARK);
    is_file.then(|| path.into_owned())
}

/// Returns the value of a key as a template, if it is a string.
fn url_template(value: &JsonTemplate) -> Option<Template> {
    match value {
        JsonTemplate::Constant(json) => {
            Some(Template::literal(&serde_json::from_str::<String>(json).ok()?))
        }
        JsonTemplate::Text(template) => Some(template.clone()),
        _ => None,
    }
}

fn names_files(kind: &Kind) -> bool {
    match kind {
        Kind::File => true,
        Kind::OneOf(kinds) => kinds.iter().any(names_files),
        Kind::List(inner) => names_files(inner),
        _ => false,
    }
}
