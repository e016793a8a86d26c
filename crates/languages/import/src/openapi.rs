//! OpenAPI 2 and 3: one request per operation, ordered so that later ones can use returned IDs.

mod sample;
mod security;

use std::collections::BTreeMap;

use hyperscale_plan::CaptureFrom;
use serde_json::Value;

use self::sample::{as_text, sample};
use crate::capture::{Capture, Source};
use crate::expression::variable;
use crate::json_template::{JsonTemplate, member_path};
use crate::model::{Test, Workflow};
use crate::names::{is_credential, is_distinctive, words};
use crate::request::{Body, Part, Request};
use crate::step::Step;
use crate::text::Text;

/// In the order in which they run for one path.
const METHODS: [&str; 8] = ["post", "get", "head", "options", "trace", "put", "patch", "delete"];
/// Maximum length of a `$ref` chain.
const REFERENCES_MAX: usize = 20;

/// The document root, against which references are resolved.
#[derive(Clone, Copy)]
struct Api<'a>(&'a Value);

impl<'a> Api<'a> {
    /// Follows `$ref`; `null` if it points to another file.
    fn resolve(self, mut value: &'a Value) -> &'a Value {
        for _ in 0..REFERENCES_MAX {
            let Some(reference) = value["$ref"].as_str() else { break };
            let pointer = reference.strip_prefix('#').and_then(crate::text::percent_decoded);
            value = pointer.and_then(|pointer| self.0.pointer(&pointer)).unwrap_or(&Value::Null);
        }
        value
    }

    /// The URL of its first server; only a path if it names no host.
    fn base(self, operation: &Operation<'_>) -> String {
        let root = self.0;
        let holders = [operation.description, self.resolve(&root["paths"][operation.path]), root];
        let server = holders.iter().find_map(|it| it["servers"].get(0)).unwrap_or(&Value::Null);
        let url_of = |server: &Value| {
            let url = server["url"].as_str().unwrap_or_default().to_owned();
            members(&server["variables"]).fold(url, |url, (name, it)| {
                url.replace(&format!("{{{name}}}"), &as_text(&it["default"]))
            })
        };
        let scheme = operation.description.get("schemes").unwrap_or(&root["schemes"])[0].as_str();
        let mut url = match root["host"].as_str() {
            Some(host) => format!("{}://{host}", scheme.unwrap_or("https")),
            None => url_of(server),
        };
        // A path is relative to the document's location, assumed to be its first server.
        if url.starts_with('/')
            && let Ok(whole) =
                url::Url::parse(&url_of(&root["servers"][0])).and_then(|it| it.join(&url))
        {
            url = whole.into();
        }
        url.push_str(root["basePath"].as_str().unwrap_or_default());
        url.trim_end_matches('/').to_owned()
    }

    /// The media type that suits a test best, with its description.
    fn content(self, of: &'a Value) -> Option<(&'a str, &'a Value)> {
        members(&self.resolve(of)["content"])
            .map(|(kind, it)| (kind.as_str(), it))
            .min_by_key(|(kind, _)| rank_of_type(kind))
    }
}

fn rank_of_type(kind: &str) -> usize {
    ["json", "urlencoded", "multipart"].iter().position(|it| kind.contains(it)).unwrap_or(3)
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

struct Operation<'a> {
    path: &'a str,
    method: &'static str,
    description: &'a Value,
    parameters: Vec<&'a Value>,
}

impl<'a> Operation<'a> {
    /// Its first 2xx response, with the status.
    fn success(&self, api: Api<'a>) -> Option<(&'a str, &'a Value)> {
        let found =
            members(&self.description["responses"]).find(|(status, _)| status.starts_with('2'));
        found.map(|(status, response)| (status.as_str(), api.resolve(response)))
    }

    /// An example of what it returns.
    fn returns(&self, api: Api<'a>) -> Value {
        let Some((_, response)) = self.success(api) else { return Value::Null };
        sample(api, api.content(response).map_or(response, |(_, it)| it), false)
    }

    /// Sign-ups and logins come first, and logouts last.
    fn rank(&self) -> u8 {
        let has =
            |all: &[&str]| words(self.path).last().is_some_and(|last| all.contains(&last.as_str()));
        match () {
            () if self.method == "post" && has(&["register", "signup"]) => 0,
            () if self.method == "post" && has(&["login", "signin", "token"]) => 1,
            () if has(&["logout", "signout"]) => 4,
            () if self.method == "delete" => 3,
            () => 2,
        }
    }
}

/// The path of the first member with one of these names, in the upper levels of an example.
fn path_to(value: &Value, path: &str, names: &[Vec<String>], depth: usize) -> Option<String> {
    if let Some(first) = value.get(0) {
        return path_to(first, &format!("{path}[0]"), names, depth);
    }
    let is_plain = |value: &Value| value.is_string() || value.is_number();
    let own = names
        .iter()
        .find_map(|name| members(value).find(|(key, it)| words(key) == *name && is_plain(it)));
    let mut inner = members(value).filter(|_| depth > 0);
    own.map(|(key, _)| member_path(path, key)).or_else(|| {
        inner.find_map(|(key, it)| path_to(it, &member_path(path, key), names, depth - 1))
    })
}

struct Reader<'t, 'o, 'a> {
    api: Api<'a>,
    test: &'t mut Test<'o>,
    /// The requests so far, each with its operation and an example of its response.
    done: Vec<(&'a Operation<'a>, Value, Request)>,
    /// Their indexes, by their paths and by the IDs of the operations that their links name.
    by_path: BTreeMap<&'a str, Vec<usize>>,
    by_link: BTreeMap<&'a str, Vec<usize>>,
    logins: Vec<usize>,
}

impl Reader<'_, '_, '_> {
    /// Adds a JSONPath capture to an earlier request, and returns its variable.
    fn capture(&mut self, at: usize, name: &str, path: String) -> Option<String> {
        let from = CaptureFrom::Json(path);
        if let Some(known) = self.done[at]
            .2
            .captures
            .iter()
            .find(|known| known.from == Source::Response(from.clone()))
        {
            return Some(variable(&known.name));
        }
        let capture = Capture::new(&format!("{name}\n{at}"), from).ok()?;
        let expr = variable(&capture.name);
        self.done[at].2.captures.push(capture);
        Some(expr)
    }

    /// Captures a parameter through an OpenAPI link, or from an operation on the parent path.
    fn produced(&mut self, operation: &Operation<'_>, name: &str) -> Option<String> {
        let api = self.api;
        let linking =
            operation.description["operationId"].as_str().and_then(|it| self.by_link.get(it));
        let linked = linking.into_iter().flatten().find_map(|&at| {
            let earlier = self.done[at].0;
            let mut links =
                members(&earlier.success(api)?.1["links"]).map(|(_, link)| api.resolve(link));
            let link = links.find(|it| {
                it["operationId"].is_string()
                    && it["operationId"] == operation.description["operationId"]
            })?;
            let pointer = link["parameters"][name].as_str()?.strip_prefix("$response.body#/")?;
            let step = |path: String, key: &str| {
                if crate::names::is_number(key) {
                    format!("{path}[{key}]")
                } else {
                    member_path(&path, key)
                }
            };
            Some((at, pointer.split('/').fold("$".to_owned(), step)))
        });
        let by_name = || {
            let list = operation.path.split_once(&format!("/{{{name}}}"))?.0;
            let own = words(name);
            let names =
                [own.clone(), own.last().cloned().into_iter().collect(), vec!["id".to_owned()]];
            let mut earlier = self.by_path.get(list)?.iter().map(|&at| (at, &self.done[at]));
            earlier.find_map(|(at, (_, example, _))| {
                Some((
                    at,
                    path_to(
                        example,
                        "$",
                        &names[..2 + usize::from(crate::names::is_id_name(name))],
                        1,
                    )?,
                ))
            })
        };
        let (at, path) = linked.or_else(by_name)?;
        self.capture(at, name, path)
    }

    /// The token that a login has returned.
    fn token(&mut self) -> Option<String> {
        let names = ["access token", "token", "jwt", "id token"].map(words);
        let mut logins = self.logins.iter().map(|&at| (at, &self.done[at]));
        let (at, path) = logins
            .find_map(|(at, (_, example, _))| Some((at, path_to(example, "$", &names, 1)?)))?;
        self.capture(at, "token", path)
    }

    fn url(&mut self, operation: &Operation<'_>, place: &str) -> Text {
        let mut parts = operation.path.split('{');
        let mut url =
            Text::from(self.api.base(operation).as_str()).and(parts.next().unwrap_or_default());
        for (name, rest) in parts.map(|part| part.split_once('}').unwrap_or((part, ""))) {
            let produced = self.produced(operation, name);
            let why =
                || format!("no response has the parameter `{name}`, so it gets an example value");
            self.test
                .report
                .count_element(place, if produced.is_some() { Ok(()) } else { Err(why()) });
            let described =
                operation.parameters.iter().find(|it| it["in"] == "path" && it["name"] == name);
            let example = || {
                let value = described
                    .map_or_else(|| "1".to_owned(), |it| as_text(&sample(self.api, it, true)));
                if is_credential(name, &value) && is_distinctive(&value) {
                    let secret = self.test.declare_secret(name, Some(&value));
                    return Text::placeholder(format!("url_encode({secret})"));
                }
                url::form_urlencoded::byte_serialize(value.as_bytes())
                    .collect::<String>()
                    .replace('+', "%20")
                    .as_str()
                    .into()
            };
            url = url.and(produced.map_or_else(example, Text::placeholder)).and(rest);
        }
        url
    }

    fn set_body(&mut self, request: &mut Request, kind: &str, example: &Value) {
        let fields = || {
            members(example).flat_map(|(name, it)| match it {
                Value::Array(all) => all.iter().map(|it| (name.clone(), as_text(it))).collect(),
                _ => vec![(name.clone(), as_text(it))],
            })
        };
        if kind.contains("multipart") {
            let part = |(name, value): (String, String)| match value.as_str() {
                sample::FILE => {
                    let path = Some(self.test.copy_file(&request.place, &name));
                    (name.clone(), Part::File { path, filename: name, content_type: None })
                }
                text => {
                    let kind = example[&name].is_object().then(|| "application/json".to_owned());
                    (name, Part::Text { text: text.into(), content_type: kind })
                }
            };
            request.body = Body::Multipart(fields().map(part).collect());
        } else if kind.contains("urlencoded") {
            request.body =
                Body::Form(fields().map(|(name, value)| (name, value.as_str().into())).collect());
        } else if kind.contains("json") || kind == "*/*" {
            let json = Text::from(example.to_string().as_str());
            request.headers.push((
                "content-type".to_owned(),
                if kind.contains('*') { "application/json" } else { kind }.into(),
            ));
            request.body = JsonTemplate::parse(&json).map_or(Body::Text(json), Body::Json);
        } else if example.as_str().is_some_and(|text| text != sample::FILE) {
            request.set_body(as_text(example).as_str().into(), kind);
        } else {
            request
                .headers
                .push(("content-type".to_owned(), crate::names::label(kind).as_str().into()));
            request.body = Body::File(self.test.copy_file(&request.place, "body"));
        }
    }

    fn request(&mut self, operation: &Operation<'_>) -> Request {
        let (api, description) = (self.api, operation.description);
        let place = format!("{} {}", operation.method.to_uppercase(), operation.path);
        let mut request = Request { is_verbatim: true, ..Request::new(&place, operation.method) };
        // FastAPI generates unreadable IDs from the summary, the path, and the method.
        let is_written =
            |id: &&str| !id.ends_with(&format!("_{}", operation.method.to_lowercase()));
        request.name = description["operationId"]
            .as_str()
            .filter(is_written)
            .or(description["summary"].as_str())
            .unwrap_or(&place)
            .to_owned();
        request.set_url(&self.url(operation, &place));
        let consumes = description.get("consumes").unwrap_or(&api.0["consumes"]);
        let mut form = serde_json::Map::new();
        if operation.parameters.iter().any(|it| it["required"] != true && it["in"] != "body") {
            self.test.report.remark(&place, "left out: optional parameters");
        }
        if members(&description["callbacks"]).next().is_some() {
            self.test.report.remark(&place, "left out: requests that the API itself sends");
        }
        for parameter in operation
            .parameters
            .iter()
            .filter(|it| it["required"] == true || it["in"] == "body" || it.is_null())
        {
            let (name, value) =
                (parameter["name"].as_str().unwrap_or_default(), sample(api, parameter, true));
            let texts = value
                .as_array()
                .map_or_else(|| vec![as_text(&value)], |all| all.iter().map(as_text).collect());
            let mut result = Ok(());
            if has_other_style(parameter, &value) {
                let what =
                    format!("the parameter `{name}` is not sent in its style; check its value");
                self.test.report.note_difference(&place, &what);
            }
            match parameter["in"].as_str().unwrap_or_default() {
                "path" => continue,
                "query" => {
                    let query = query_of(parameter, &value, &texts);
                    request.add_query(&query.as_str().into());
                }
                // OpenAPI 3 describes these elsewhere, and says to ignore such a parameter.
                "header" if api.0.get("openapi").is_some() && is_reserved_header(name) => {}
                "header" => {
                    result = request
                        .add_header(name, texts.join(",").as_str().into())
                        .map_err(String::from)
                }
                "cookie" => {
                    result = request
                        .add_header("cookie", format!("{name}={}", texts.join(",")).as_str().into())
                        .map_err(String::from)
                }
                "body" => {
                    let kind =
                        items(consumes).filter_map(Value::as_str).min_by_key(|it| rank_of_type(it));
                    self.set_body(&mut request, kind.unwrap_or("application/json"), &value);
                }
                "formData" => drop(form.insert(name.to_owned(), value)),
                _ => {
                    result =
                        Err("a parameter is described in another file, and is left out".to_owned())
                }
            }
            self.test.report.count_element(&place, result);
        }
        if !form.is_empty() {
            let has_file = form.values().any(|it| it == sample::FILE);
            let is_multipart = has_file || consumes[0] == "multipart/form-data";
            self.set_body(
                &mut request,
                if is_multipart { "multipart" } else { "urlencoded" },
                &form.into(),
            );
        }
        if description.get("requestBody").is_some() {
            if api
                .content(&description["requestBody"])
                .is_some_and(|(_, it)| it.get("encoding").is_some())
            {
                self.test.report.note_difference(&place, "the `encoding` of a body is not applied");
            }
            let found = api
                .content(&description["requestBody"])
                .map(|(kind, it)| (kind, sample(api, it, true)));
            let found =
                found.filter(|(kind, example)| !example.is_null() || !kind.contains("json"));
            found.iter().for_each(|(kind, example)| self.set_body(&mut request, kind, example));
            self.test.report.count_element(
                &place,
                found.map(drop).ok_or_else(|| "the body is not described in this file".to_owned()),
            );
        }
        self.authorize(
            &mut request,
            description.get("security").unwrap_or(&api.0["security"]),
            operation.rank() < 2,
        );
        let statuses =
            members(&description["responses"]).filter_map(|(status, _)| status.parse::<u16>().ok());
        let fine: Vec<String> = statuses
            .filter(|status| (200..300).contains(status))
            .map(|it| it.to_string())
            .collect();
        match &fine[..] {
            [] => {}
            [only] => request.checks.push(format!("status == {only}").into()),
            all => request.checks.push(format!("status in [{}]", all.join(", ")).into()),
        }
        request
    }
}

/// Whether a parameter has a serialization style that the import does not implement.
fn has_other_style(parameter: &Value, value: &Value) -> bool {
    parameter.get("content").is_some()
        || match parameter["in"].as_str() {
            Some("path") => {
                value.is_array()
                    || value.is_object()
                    || parameter.get("style").is_some_and(|it| it != "simple")
            }
            Some("header" | "cookie") => {
                value.is_object() || parameter.get("collectionFormat").is_some_and(|it| it != "csv")
            }
            Some("query") => parameter["allowReserved"] == true,
            Some("formData") => value.is_array() && parameter["collectionFormat"] != "multi",
            _ => false,
        }
}

fn operations(api: Api<'_>) -> Vec<Operation<'_>> {
    let mut all = Vec::new();
    for (path, item) in members(&api.0["paths"]).filter(|(path, _)| path.starts_with('/')) {
        let item = api.resolve(item);
        for (method, description) in
            METHODS.into_iter().filter_map(|method| Some((method, item.get(method)?)))
        {
            let mut parameters: Vec<&Value> =
                items(&description["parameters"]).map(|it| api.resolve(it)).collect();
            let is_new = |it: &&Value| {
                parameters.iter().all(|own| (&own["name"], &own["in"]) != (&it["name"], &it["in"]))
            };
            let inherited: Vec<&Value> =
                items(&item["parameters"]).map(|it| api.resolve(it)).filter(is_new).collect();
            parameters.extend(inherited);
            all.push(Operation { path, method, description, parameters });
        }
    }
    let mut groups = BTreeMap::new();
    for (at, operation) in all.iter().enumerate() {
        groups.entry(group_of(operation)).or_insert(at);
    }
    // Operations with fewer path parameters run earlier, and their resources are deleted later.
    all.sort_by_cached_key(|it| {
        let depth = it.path.matches('{').count();
        (
            it.rank(),
            if it.rank() == 3 { 0 } else { groups[&group_of(it)] },
            if it.rank() == 3 { usize::MAX - it.path.len() } else { depth },
        )
    });
    all
}

fn group_of(operation: &Operation<'_>) -> String {
    let is_named = |it: &&str| {
        !it.is_empty()
            && *it != "api"
            && !crate::names::is_number(
                it.trim_start_matches('v').split('.').next().unwrap_or_default(),
            )
    };
    operation.path.split('/').find(is_named).unwrap_or("home").to_owned()
}

fn is_reserved_header(name: &str) -> bool {
    ["accept", "content-type", "authorization"].iter().any(|it| it.eq_ignore_ascii_case(name))
}

/// A query parameter by its `style` and `explode`, or in version 2 its `collectionFormat`. The commas
/// between values are not encoded, so that a server can tell them from those in a value.
fn query_of(parameter: &Value, value: &Value, texts: &[String]) -> String {
    let encoded =
        |text: &str| url::form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let pair = |name: &str, value: &str| format!("{}={}", encoded(name), encoded(value));
    let name = parameter["name"].as_str().unwrap_or_default();
    let default = if parameter["type"] == "array" { "csv" } else { "form" };
    let style = parameter["style"].as_str().or(parameter["collectionFormat"].as_str());
    let style = style.unwrap_or(default);
    let explodes = parameter["explode"].as_bool().unwrap_or(["form", "multi"].contains(&style));
    let object = value.as_object().filter(|_| parameter.get("content").is_none());
    let members = || object.into_iter().flatten().map(|(key, it)| (key.clone(), as_text(it)));
    let between = match style {
        "spaceDelimited" | "ssv" => "%20",
        "pipeDelimited" | "pipes" => "%7C",
        "tsv" => "%09",
        _ => ",",
    };
    let joined = |all: &[String]| {
        let all: Vec<String> = all.iter().map(|it| encoded(it)).collect();
        vec![format!("{}={}", encoded(name), all.join(between))]
    };
    let pairs: Vec<String> = match object {
        Some(_) if style == "deepObject" => {
            members().map(|(key, it)| pair(&format!("{name}[{key}]"), &it)).collect()
        }
        Some(_) if explodes => members().map(|(key, it)| pair(&key, &it)).collect(),
        Some(_) => joined(&members().flat_map(<[String; 2]>::from).collect::<Vec<_>>()),
        None if explodes => texts.iter().map(|it| pair(name, it)).collect(),
        None => joined(texts),
    };
    pairs.join("&")
}

pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), String> {
    let root: Value = match text.trim_start().starts_with('{') {
        true => {
            serde_json::from_str(text).map_err(|error| format!("its JSON is broken: {error}"))?
        }
        false => crate::yaml::read::parse(text)?,
    };
    let api = Api(&root);
    for (path, _) in members(&root["paths"]).filter(|(_, item)| api.resolve(item).is_null()) {
        test.report
            .leave_out_request(path, "it is described in another file; bundle the document first");
    }
    let operations = operations(api);
    let (by_path, by_link) = (BTreeMap::new(), BTreeMap::new());
    let mut reader = Reader { api, test, done: Vec::new(), by_path, by_link, logins: Vec::new() };
    if members(&root["webhooks"]).next().is_some() {
        reader.test.report.remark("webhooks", "left out: requests that the API itself sends");
    }
    for operation in &operations {
        if security::gives_tokens(&root, operation.path) {
            reader.test.report.skip_request("the endpoint that `auth` asks for tokens");
            continue;
        }
        let is_full = reader.done.len() >= crate::model::REQUESTS_MAX;
        let request = if is_full {
            Request::new(operation.path, operation.method)
        } else {
            reader.request(operation)
        };
        if let Some(request) = reader.test.admit_request(request) {
            let at = reader.done.len();
            reader.by_path.entry(operation.path.trim_end_matches('/')).or_default().push(at);
            reader.logins.extend((operation.rank() == 1).then_some(at));
            let links = operation.success(api).into_iter().flat_map(|it| members(&it.1["links"]));
            for id in links.filter_map(|(_, link)| api.resolve(link)["operationId"].as_str()) {
                reader.by_link.entry(id).or_default().push(at);
            }
            reader.done.push((operation, operation.returns(api), request));
        }
    }
    let mut steps: Vec<Step> = Vec::new();
    for (operation, _, request) in reader.done {
        let name = if operation.rank() == 3 { "delete".to_owned() } else { group_of(operation) };
        match steps.last_mut() {
            Some(Step::Group { name: last, steps: inner }) if *last == name => {
                inner.push(request.into())
            }
            _ => steps.push(Step::Group { name, steps: vec![request.into()] }),
        }
    }
    test.report.remark("", "values are examples, and operations that change or delete data are included; keep what your users do");
    test.workflows.push(Workflow::single_iteration("api", steps));
    Ok(())
}
