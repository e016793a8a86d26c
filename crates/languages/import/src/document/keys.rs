//! The keys of a request as YAML.

use hyperscale_plan::CaptureFrom;

use crate::capture::{Capture, Check, Otherwise, Source};
use crate::json_template::Data;
use crate::names::label;
use crate::request::{Auth, Body, Part, Request, is_grouped};
use crate::step::Sql;
use crate::text::{Text, bare};
use crate::yaml::Yaml;

const METHODS: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];

/// Builder for a mapping that keeps insertion order.
#[derive(Default)]
pub(super) struct Keys(pub(super) Vec<(String, Yaml)>);

impl Keys {
    /// Adds a key, unless its value is absent or empty.
    pub(super) fn with(mut self, key: &str, value: impl Into<Option<Yaml>>) -> Self {
        let is_empty = |value: &Yaml| match value {
            Yaml::List(items) => items.is_empty(),
            Yaml::Map(entries) | Yaml::Block(entries) => entries.is_empty(),
            Yaml::Plain(_) | Yaml::Text(_) | Yaml::Path(_) => false,
        };
        self.0.extend(
            value.into().filter(|value| !is_empty(value)).map(|value| (key.to_owned(), value)),
        );
        self
    }

    pub(super) fn with_all(self, keys: &[(&str, Yaml)]) -> Self {
        keys.iter().fold(self, |all, (key, value)| all.with(key, value.clone()))
    }

    pub(super) fn map(self) -> Yaml {
        Yaml::Map(self.0)
    }

    pub(super) fn block(self) -> Yaml {
        Yaml::Block(self.0)
    }
}

pub(super) fn key(name: &str, value: Yaml) -> Keys {
    Keys(vec![(name.to_owned(), value)])
}

pub(super) fn template(text: &Text) -> Yaml {
    Yaml::Text(text.written())
}

fn one_or_list(mut all: Vec<Yaml>) -> Yaml {
    if all.len() == 1 { all.remove(0) } else { Yaml::List(all) }
}

/// A mapping in which a repeated name has a list.
fn grouped<'a>(pairs: impl Iterator<Item = (&'a String, Yaml)>) -> Yaml {
    let (mut all, mut places) =
        (Vec::<(&String, Vec<Yaml>)>::new(), std::collections::BTreeMap::new());
    for (name, value) in pairs {
        let at = *places.entry(name).or_insert(all.len());
        if at == all.len() {
            all.push((name, Vec::new()));
        }
        all[at].1.push(value);
    }
    Yaml::map(all.into_iter().map(|(name, values)| (name, one_or_list(values))))
}

pub(super) fn fields(fields: &[(String, Text)]) -> Yaml {
    grouped(fields.iter().map(|(name, value)| (name, template(value))))
}

pub(super) fn json(data: &Data) -> Yaml {
    match data {
        Data::Plain(written) => Yaml::plain(written),
        Data::Text(text) => template(text),
        Data::Typed(expr) => template(&Text::value(expr.clone())),
        Data::List(items) => Yaml::List(items.iter().map(json).collect()),
        Data::Map(members) => Yaml::map(members.iter().map(|(key, value)| (key, json(value)))),
    }
}

pub(super) fn auth(auth: &Auth) -> Yaml {
    match auth {
        Auth::Bearer(token) => key("bearer", template(token)).map(),
        Auth::Keys(kind, keys) => {
            key(kind, Yaml::map(keys.iter().map(|(name, it)| (*name, template(it))))).map()
        }
    }
}

fn part(part: &Part) -> Yaml {
    match part {
        Part::Text(text, None) => template(text),
        Part::Text(text, Some(kind)) => {
            key("text", template(text)).with("content_type", Yaml::fixed(&label(kind))).map()
        }
        Part::File { path, filename, content_type } => {
            let content = path
                .as_ref()
                .map_or(key("text", Yaml::fixed("")), |path| key("file", Yaml::path(path)));
            let content_type = content_type.as_deref().map(|it| Yaml::fixed(&label(it)));
            content.with("filename", Yaml::fixed(filename)).with("content_type", content_type).map()
        }
    }
}

pub(super) fn expression(expr: &str) -> Yaml {
    Yaml::Text(bare(expr).to_owned())
}

fn capture(capture: &Capture) -> Yaml {
    let (source, value) = match &capture.from {
        Source::Value(expr) => ("value", expression(expr)),
        Source::Response(CaptureFrom::Json(path)) => ("json", Yaml::fixed(path)),
        Source::Response(CaptureFrom::Css(selector)) => ("css", Yaml::fixed(selector)),
        Source::Response(CaptureFrom::Xpath(path)) => ("xpath", Yaml::fixed(path)),
        Source::Response(CaptureFrom::Regex(regex)) => ("regex", Yaml::fixed(regex)),
        Source::Response(CaptureFrom::Header(name)) => ("header", Yaml::fixed(name)),
        Source::Response(CaptureFrom::Cookie(name)) => ("cookie", Yaml::fixed(name)),
        Source::Response(CaptureFrom::Status) => ("status", Yaml::plain(true)),
        Source::Response(CaptureFrom::Url) => ("url", Yaml::plain(true)),
        Source::Response(_) => ("body", Yaml::plain(true)),
    };
    let keys = key(source, value).with("index", capture.index.map(Yaml::plain));
    match &capture.otherwise {
        Otherwise::Fail => keys,
        Otherwise::Text(text) => keys.with("default", Yaml::fixed(text)),
        Otherwise::Null => keys.with("default", Yaml::plain("null")),
        Otherwise::False => keys.with("default", Yaml::plain(false)),
        Otherwise::EmptyList => keys.with("default", Yaml::plain("[]")),
        Otherwise::Keep => keys.with("keep", Yaml::plain(true)),
    }
    .map()
}

fn check(Check { name, condition, is_late }: &Check) -> Yaml {
    if name.is_none() && !is_late {
        return expression(condition);
    }
    let name = name.as_deref().map(|name| Yaml::fixed(&label(name)));
    let keys = Keys::default().with("name", name).with("expect", expression(condition));
    keys.with("after_capture", is_late.then(|| Yaml::plain(true))).map()
}

/// Adds the keys that the requests of all protocols have.
fn with_response(step: Keys, request: &Request) -> Keys {
    step.with("timeout", request.timeout_ms.map(Yaml::millis))
        .with_all(&request.keys)
        .with("check", one_or_list(request.checks.iter().map(check).collect()))
        .with("capture", Yaml::map(request.captures.iter().map(|it| (&it.name, capture(it)))))
}

/// Adds a request to the keys of its step.
pub(super) fn with_request(step: Keys, request: &Request) -> Keys {
    let url = template(&request.url);
    let step = match METHODS.contains(&&*request.method) {
        true => step.with(&request.method.to_lowercase(), url),
        false => {
            step.with("http", key("method", Yaml::fixed(&request.method)).with("url", url).map())
        }
    };
    let mut step = step
        .with("query", fields(&request.query))
        .with("headers", fields(&request.headers))
        .with("auth", request.auth.as_ref().map(auth));
    let body = match &request.body {
        Body::None => None,
        Body::Json(data) => Some(("json", json(data))),
        Body::Form(all) if is_grouped(all) => Some(("form", fields(all))),
        Body::Form(all) => Some(("form", Yaml::List(all.chunks(1).map(fields).collect()))),
        Body::Multipart(parts) => {
            Some(("multipart", grouped(parts.iter().map(|(name, it)| (name, part(it))))))
        }
        Body::Text(text) => Some(("text", template(text))),
        Body::File(path) => Some(("file", Yaml::path(path))),
    };
    step.0.extend(body.map(|(kind, body)| (kind.to_owned(), body)));
    let step = step
        .with("redirects", request.redirects.map(Yaml::plain))
        .with("resources", request.has_resources.then(|| Yaml::plain(true)));
    with_response(step, request)
}

pub(super) fn with_sql(step: Keys, request: &Request, sql: &Sql) -> Keys {
    let keys =
        sql.connection.iter().fold(Keys::default(), |all, (name, it)| all.with(name, template(it)));
    let keys = keys
        .with("query", Yaml::fixed(&sql.query))
        .with("params", Yaml::List(sql.params.iter().map(json).collect()));
    with_response(step.with("sql", keys.block()), request)
}

/// The values of `websocket` in the steps of a connection.
pub(super) fn socket(request: &Request, messages: &[Text]) -> Vec<Yaml> {
    let pairs = request.query.iter().enumerate().map(|(at, (name, value))| {
        let name: String = url::form_urlencoded::byte_serialize(name.as_bytes()).collect();
        let encoded = Text::value(format!("url_encode({})", value.expression()));
        Text::from(if at == 0 { "?" } else { "&" }).and(name.as_str()).and("=").and(encoded)
    });
    let connect = key("connect", template(&pairs.fold(request.url.clone(), Text::and)));
    let mut actions = vec![connect.with("headers", fields(&request.headers))];
    actions.extend(messages.iter().map(|message| key("send", template(message))));
    actions.push(key("close", Yaml::plain(true)));
    actions.into_iter().map(Keys::map).collect()
}
