//! Steps of protocols that have keys of their own.

use std::sync::Arc;

use hyperscale_plan::expr::{Expr, Piece, Value};
use hyperscale_plan::limits::is_name;
use hyperscale_plan::{Call, JsonTemplate, Metric, RequestStep, StepIndex};
use hyperscale_protocol::spec::{Kind, Section};
use hyperscale_protocol::{Files, Registered, hidden};
use hyperscale_protocol_http::{FileChoice, metrics_of};

use super::steps::StepContext;
use super::values::{BODY_DEPTH_MAX, constant_text};
use super::{Compiler, Fields, items, items_or_one};
use crate::diagnostics::{Draft, Span};
use crate::shape::{Consts, has_form};
use crate::yaml;
use crate::yaml::Node;

impl<'n> Compiler<'n> {
    /// Compiles a protocol step.
    pub(super) fn protocol_request(
        &mut self,
        protocol: &Registered,
        (key, value): (&'n Node, &'n Node),
        fields: Fields<'n>,
        context: &mut StepContext<'n, '_>,
    ) -> Option<RequestStep> {
        let spec = protocol.spec;
        let name = |_: &mut Self| {
            let given = Fields::of(value);
            let action = spec.actions.iter().copied().find(|name| given.get(name).is_some());
            let title = action.or(spec.title).and_then(|title| given.get(title));
            let title = title.and_then(|node| items_or_one(node).first()?.as_text());
            let title = title.filter(|title| !title.contains("${"));
            let first = || given.iter().next().map(|(name, ..)| name);
            let title = title.or_else(|| first().filter(|_| action.is_none())).unwrap_or_default();
            let title = if title.contains('\n') {
                title.split_whitespace().collect::<Vec<_>>().join(" ")
            } else {
                title.to_owned()
            };
            let words = [spec.key.name, action.unwrap_or_default()].join(" ");
            Some(if action.is_some() && title.is_empty() {
                words
            } else {
                format!("{} {title}", words.trim_end())
            })
        };
        let step = self.register_step(name, key, fields, context);
        let timeout =
            (self.read(fields.get("timeout"), Consts::positive)).unwrap_or(self.defaults.timeout);
        *context.longest = timeout.max(*context.longest);
        let (mut values, mut files) = self.given(spec.section, value)?;
        let given = Fields::of(value);
        if let Some(node) = fields.get("template") {
            values.push(self.template_message(node, spec, given)?);
        }
        if let Some((url, path)) = given.get("url").zip(file_in_url(&values, spec.url_files)) {
            let file = self.attached("url_files", &Node::text(&path, url.span), &mut files)?;
            values.push(("url_files".to_owned(), file));
        }
        if spec.key.name == "grpc" && self.sends_on_streams && given.get("open").is_some() {
            // A later step may send the request, so opening must not send an empty one.
            values.push(("sends_later".to_owned(), JsonTemplate::Constant("true".to_owned())));
        }
        let keys = JsonTemplate::Object(values.clone());
        let keys = constant_text(&keys).map_or(keys, JsonTemplate::Constant);
        // A missing key or a value that is not a mapping has already been reported.
        let is_whole = matches!(value.kind, yaml::Kind::Map(_))
            && spec.section.required.iter().all(|name| given.get(name).is_some());
        let problem = protocol.lack().or_else(|| match &keys {
            JsonTemplate::Constant(text) if is_whole => protocol
                .prepare(&protocol.read_keys(text).unwrap_or_default(), &files)
                .err()
                .map(|error| error.to_string()),
            JsonTemplate::Object(values) => spec.fixed.iter().find_map(|(name, instead)| {
                let (_, value) = values.iter().find(|(known, _)| known == name)?;
                let why = || format!("`{name}` cannot have placeholders; {instead}");
                constant_text(value).is_none().then(why)
            }),
            _ => None,
        });
        if let Some(why) = problem {
            let draft = Draft::error(key.span, format!("invalid `{}` step", spec.key.name));
            self.collector.push_once(draft.note(why).link(spec.section.anchor));
        }
        let checks = self.checks(step.unwrap_or(StepIndex(0)), fields.get("check"));
        // In the setup, the credentials depend on the variables that are assigned before this step.
        let auth = self.protocol_auth(spec, (fields, given), context);
        let captures = self.captures(fields.get("capture"));
        let retry = fields.get("retry").map(|node| self.retry(node, spec.key.name));
        let keys = match auth {
            Some(auth) => JsonTemplate::Object(values.into_iter().chain([auth]).collect()),
            None => keys,
        };
        if let Some(tag) = spec.tag
            && let Some(value) = self.read(given.get(tag), Consts::text).filter(|it| is_name(it))
            && let Some(step) =
                self.steps.get_mut(step?.get()).filter(|it| it.tags.get(tag).is_none())
        {
            step.tags.set(tag, value);
        }
        let call =
            Call { protocol: spec.key.name.to_owned(), keys, files: files.into_keys().collect() };
        let step = step?;
        self.register_protocol_metrics(&call);
        Some(RequestStep { step, call, checks, captures, timeout, retry })
    }

    /// Registers the metrics that a call's protocol records.
    pub(super) fn register_protocol_metrics(&mut self, call: &Call) {
        for metric in metrics_of(self.options.protocols, call) {
            if self.metrics.iter().all(|known| known.name != metric.name) {
                let (name, unit) = (metric.name.to_owned(), metric.unit.clone());
                self.metrics.push(Metric { name, kind: metric.kind, unit });
            }
        }
    }

    /// Replaces a value in the source text that results keep.
    pub(super) fn mask_in_source(&mut self, node: &Node, shown: String) {
        self.hidden.insert(node.span, shown);
    }

    /// The text of a source with the credentials of calls masked.
    pub(super) fn without_credentials(&self, text: &str, source: u16) -> String {
        let (mut kept, mut done) = (String::new(), 0);
        for (&Span { start, end, .. }, shown) in
            self.hidden.iter().filter(|(it, _)| it.source == source)
        {
            kept += text.get(done..start as usize).unwrap_or_default();
            hyperscale_plan::expr::quote(shown, &mut kept);
            done = end as usize;
        }
        kept + text.get(done..).unwrap_or_default()
    }

    /// The values of a call's keys, and the files among them.
    fn given(
        &mut self,
        section: &Section,
        node: &'n Node,
    ) -> Option<(Vec<(String, JsonTemplate)>, Files)> {
        let (mut values, mut files) = (Vec::new(), Files::new());
        for (name, _, node) in Fields::of(node).iter() {
            let written = node.as_text().filter(|text| !text.contains("${"));
            if let Some(shown) = written.and_then(|text| hidden(name, text)) {
                self.mask_in_source(node, shown);
            }
            let is_file = section.keys.iter().any(|key| key.name == name && names_files(&key.kind));
            let value = if is_file {
                self.attached(name, node, &mut files)?
            } else {
                let known = section.keys.iter().find(|key| key.name == name).map(|key| &key.kind);
                let mut value = self.key_value(known.unwrap_or(&Kind::Json), node)?;
                if let (Some(Kind::Url(scheme)), Some(target)) = (known, &self.target) {
                    complete(&mut value, scheme, target);
                }
                value
            };
            values.push((name.to_owned(), value));
        }
        Some((values, files))
    }

    /// The path and the hash of each file of a key, which are added to `files`.
    fn attached(&mut self, name: &str, node: &Node, files: &mut Files) -> Option<JsonTemplate> {
        let mut named = Vec::new();
        for item in items_or_one(node) {
            // Rows choose only what is uploaded: no schema, and no program.
            let hashes = if ["file", "attachments"].contains(&name) && self.is_runtime_value(item) {
                let FileChoice { path, files } = self.chosen_file(item)?;
                let all =
                    files.iter().map(|(path, hash)| (path.clone(), Value::text(&hash.to_string())));
                let all = Expr::Literal(Value::Map(Arc::new(all.collect())));
                let hash =
                    JsonTemplate::Placeholder(Expr::Index(all.into(), path.to_expr().into()));
                named.push(JsonTemplate::List(vec![JsonTemplate::Text(path), hash]));
                files.into_values().collect()
            } else {
                let (path, hash) =
                    if name == "file" { self.sent_file(item)? } else { self.body_file(item)? };
                named.push(JsonTemplate::Constant(
                    serde_json::json!([path, hash.to_string()]).to_string(),
                ));
                vec![hash]
            };
            for hash in hashes {
                files.insert(hash, self.blobs.get(&hash)?.clone().into());
            }
        }
        let named = JsonTemplate::List(named);
        Some(constant_text(&named).map_or(named, JsonTemplate::Constant))
    }

    /// Compiles the value of a key. Text keys stay text even if YAML reads a number.
    fn key_value(&mut self, kind: &Kind, node: &Node) -> Option<JsonTemplate> {
        match (kind, &node.kind) {
            (Kind::Template | Kind::Url(_) | Kind::Text, yaml::Kind::Scalar(scalar)) => {
                if scalar.text.contains("${") {
                    self.warn_of_foreign_placeholders(node, &scalar.text);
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
            (Kind::Map(kind), yaml::Kind::Map(_)) => {
                let entries = Fields::of(node).iter().map(|(name, key, value)| {
                    self.refuse_placeholder_in_key(key, name);
                    Some((name.to_owned(), self.key_value(kind, value)?))
                });
                entries.collect::<Option<_>>().map(JsonTemplate::Object)
            }
            (Kind::Section(section), yaml::Kind::Map(_)) => {
                let known = crate::shape::section(self.options.protocols, section).keys;
                let entries = Fields::of(node).iter().map(|(name, _, value)| {
                    let key = known.iter().find(|key| key.name == name)?;
                    Some((name.to_owned(), self.key_value(&key.kind, value)?))
                });
                entries.collect::<Option<_>>().map(JsonTemplate::Object)
            }
            (Kind::OneOf(kinds), _) => {
                let kind = kinds.iter().find(|kind| has_form(kind, node));
                self.key_value(kind.unwrap_or(&Kind::Json), node)
            }
            _ => self.json_template(node, BODY_DEPTH_MAX),
        }
    }
}

/// Whether a step below a node sends on an open gRPC stream.
pub(super) fn sends_on_streams(node: &Node) -> bool {
    let fields = Fields::of(node);
    let mut below = fields.iter().map(|(.., value)| value).chain(items(node));
    fields.below("grpc").get("send").is_some() || below.any(sends_on_streams)
}

/// The path that one of these parameters of the key `url` names, if it is known before the test runs.
fn file_in_url(values: &[(String, JsonTemplate)], parameters: &[&str]) -> Option<String> {
    let url: String = match &values.iter().find(|(name, _)| name == "url")?.1 {
        JsonTemplate::Constant(json) => serde_json::from_str(json).ok()?,
        JsonTemplate::Text(template) => (template.0.iter())
            .map(|piece| if let Piece::Text(text) = piece { text.as_str() } else { "\0" })
            .collect(),
        _ => return None,
    };
    let mut pairs = url::form_urlencoded::parse(url.rsplit_once('?')?.1.as_bytes());
    let (_, path) = pairs.find(|(name, _)| parameters.contains(&&**name))?;
    // In libpq, `system` stands for the authorities of the system.
    (!path.is_empty() && path != "system" && !path.contains('\0')).then(|| path.into_owned())
}

/// Resolves a URL that begins with `/` against the target.
fn complete(url: &mut JsonTemplate, scheme: &str, target: &str) {
    // The target's scheme is `http` or `https`, so this keeps the `s`.
    let base = format!("{scheme}{}", target.trim_start_matches("http"));
    match url {
        JsonTemplate::Constant(json) if json.starts_with("\"/") => json.insert_str(1, &base),
        JsonTemplate::Text(template) => {
            if let Some(Piece::Text(text)) = template.0.first_mut()
                && text.starts_with('/')
            {
                text.insert_str(0, &base);
            }
        }
        _ => {}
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
