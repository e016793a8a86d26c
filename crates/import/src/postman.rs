//! Postman collections of version 2: folders become groups, and scripts checks and captures.

mod script;
mod template;
mod value;

use serde_json::Value;

use self::script::Script;
use self::template::template;
use crate::data::Data;
use crate::model::{Step, Test, Workflow};
use crate::request::{Auth, Body, Part, Request};
use crate::text::Text;

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text_of(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// The entries of a list of keys and values that are switched on.
fn entries(list: &Value) -> impl Iterator<Item = (String, &Value)> {
    let on = items(list).filter(|it| it["disabled"] != true && it["enabled"] != false);
    on.map(|it| (text_of(it.get("key").unwrap_or(&it["id"])), it))
        .filter(|(key, _)| !key.is_empty())
}

/// What the collection and the folders around a request give it.
#[derive(Clone, Default)]
struct Around<'a> {
    path: String,
    auth: Option<&'a Value>,
    events: Vec<&'a Value>,
}

struct Reader<'t, 'o> {
    test: &'t mut Test<'o>,
    /// The request that is being read.
    place: String,
}

impl Reader<'_, '_> {
    fn text(&mut self, value: &Value) -> Text {
        template(&text_of(value), &self.place, &mut self.test.report)
    }

    /// A field whose name has no variables.
    fn field(&mut self, name: String, entry: &Value) -> Option<(String, Text)> {
        if name.contains("{{") {
            self.test.report.element(
                &self.place,
                Err("a field or header whose name is a variable is left out".to_owned()),
            );
            return None;
        }
        Some((name, self.text(&entry["value"])))
    }

    fn url(&mut self, url: &Value) -> Text {
        let joined = |parts: &Value, between| {
            parts.as_str().map_or_else(
                || items(parts).map(text_of).collect::<Vec<_>>().join(between),
                str::to_owned,
            )
        };
        let mut raw = url.as_str().or(url["raw"].as_str()).unwrap_or_default().trim().to_owned();
        if url.get("host").is_some() {
            let scheme = url["protocol"].as_str().map(|it| format!("{it}://")).unwrap_or_default();
            let port = url.get("port").map(|it| format!(":{}", text_of(it))).unwrap_or_default();
            let path =
                url.get("path").map(|it| format!("/{}", joined(it, "/"))).unwrap_or_default();
            let pair = |(key, it): (String, &Value)| {
                if it["value"].is_null() { key } else { format!("{key}={}", text_of(&it["value"])) }
            };
            let query: Vec<String> = entries(&url["query"]).map(pair).collect();
            raw = format!("{scheme}{}{port}{path}?{}", joined(&url["host"], "."), query.join("&"));
        }
        let (path, query) = raw.split_once('?').unwrap_or((&raw, ""));
        let segments = path.split('/').map(|segment| {
            match segment.strip_prefix(':').filter(|it| !it.is_empty()) {
                Some(name) => {
                    let given = entries(&url["variable"])
                        .find(|(key, _)| key == name)
                        .map(|(_, it)| text_of(&it["value"]));
                    given
                        .filter(|it| !it.is_empty() && !it.starts_with('<'))
                        .unwrap_or_else(|| format!("{{{{{name}}}}}"))
                }
                None => segment.to_owned(),
            }
        });
        self.text(&format!("{}?{query}", segments.collect::<Vec<_>>().join("/")).into())
    }

    fn authorize(&mut self, request: &mut Request, auth: &Value) -> Result<(), String> {
        let kind = auth["type"].as_str().unwrap_or("noauth");
        let given = |key: &str| {
            entries(&auth[kind])
                .find(|(known, _)| known == key)
                .map_or(&auth[kind][key], |(_, it)| &it["value"])
        };
        let mut setting = |key: &str| self.text(given(key));
        request.auth = Some(match (kind, given("grant_type").as_str()) {
            ("noauth", _) => return Ok(()),
            ("bearer", _) => Auth::Bearer(setting("token")),
            ("basic", _) => Auth::password("basic", setting("username"), setting("password")),
            ("digest", _) => Auth::password("digest", setting("username"), setting("password")),
            ("oauth2", Some(grant @ ("client_credentials" | "password_credentials"))) => {
                let mut keys = vec![
                    ("token_url", setting("accessTokenUrl")),
                    ("client_id", setting("clientId")),
                ];
                keys.extend([
                    ("client_secret", setting("clientSecret")),
                    ("scope", setting("scope")),
                ]);
                keys.retain(|(key, value)| {
                    !value.is_empty() || (*key != "scope" && grant == "client_credentials")
                });
                if grant == "password_credentials" {
                    keys.extend([("user", setting("username")), ("password", setting("password"))]);
                }
                keys.extend(
                    (given("client_authentication") == "body")
                        .then(|| ("client_auth", "body".into())),
                );
                Auth::Keys("oauth2", keys)
            }
            ("oauth2", _) => Auth::Bearer(
                Some(setting("accessToken"))
                    .filter(|it| !it.is_empty())
                    .unwrap_or(crate::model::UNKNOWN.into()),
            ),
            ("apikey", _) => {
                let (name, mut value) = (text_of(given("key")), setting("value"));
                if let Some(fixed) = value.as_fixed() {
                    value = Text::value(
                        self.test.secret(&name, Some(fixed).filter(|it| !it.is_empty())),
                    );
                }
                if given("in") != "query" {
                    return request.add_header(&name, value);
                }
                request.query.push((name, value));
                return Ok(());
            }
            _ => return Err(format!("authentication of the type `{kind}` is not translated")),
        });
        Ok(())
    }

    fn set_body(&mut self, request: &mut Request, body: &Value) {
        match body["mode"].as_str().filter(|_| body["disabled"] != true).unwrap_or_default() {
            "raw" => {
                let default = match body["options"]["raw"]["language"].as_str() {
                    Some("json") => "application/json",
                    Some("xml") => "application/xml",
                    _ => "text/plain",
                };
                request.set_body(self.text(&body["raw"]), default);
            }
            "urlencoded" => {
                request.body = Body::Form(
                    entries(&body["urlencoded"])
                        .filter_map(|(key, it)| self.field(key, it))
                        .collect(),
                )
            }
            "formdata" => {
                let parts = entries(&body["formdata"]).filter_map(|(key, it)| {
                    let (name, text) = self.field(key, it)?;
                    let source = text_of(it["src"].get(0).unwrap_or(&it["src"]));
                    let mut file = || Part::File {
                        path: Some(self.test.copy_file(&self.place, &source)),
                        filename: source.rsplit(['/', '\\']).next().unwrap_or_default().to_owned(),
                        content_type: it["contentType"].as_str().map(str::to_owned),
                    };
                    Some((name, if it["type"] == "file" { file() } else { Part::Text(text) }))
                });
                request.body = Body::Multipart(parts.collect());
            }
            "file" => {
                request.body =
                    Body::File(self.test.copy_file(&self.place, &text_of(&body["file"]["src"])))
            }
            "graphql" => {
                let variables =
                    Some(self.text(&body["graphql"]["variables"])).filter(|it| !it.is_empty());
                let query = self.text(&body["graphql"]["query"].to_string().into());
                let json = Text::from("{\"query\":")
                    .and(query)
                    .and(",\"variables\":")
                    .and(variables.unwrap_or("{}".into()))
                    .and("}");
                request.body = Data::parse(&json).map_or(Body::Text(json), Body::Json);
                request.remove_header("content-type");
                request.headers.push(("content-type".to_owned(), "application/json".into()));
            }
            _ => {}
        }
    }

    fn request(&mut self, item: &Value, around: &Around<'_>) -> Vec<Step> {
        let described = &item["request"];
        let mut request = Request::new(&self.place, described["method"].as_str().unwrap_or("GET"));
        request.name = item["name"].as_str().unwrap_or("request").to_owned();
        request.set_url(&self.url(described.get("url").unwrap_or(described)), false);
        for (name, value) in entries(&described["header"])
            .filter_map(|(key, it)| self.field(key, it))
            .collect::<Vec<_>>()
        {
            if let Err(why) = request.add_header(&name, value) {
                self.test.report.note(&self.place, &why);
            }
        }
        if let Some(auth) = described.get("auth").filter(|it| it.is_object()).or(around.auth) {
            let result = self.authorize(&mut request, auth);
            self.test.report.element(&self.place, result);
        }
        // Postman sends no body with these, unless it is told to.
        if !["GET", "HEAD"].contains(&&*request.method)
            || item["protocolProfileBehavior"]["disableBodyPruning"] == true
        {
            self.set_body(&mut request, &described["body"]);
        }
        request.redirects =
            (item["protocolProfileBehavior"]["followRedirects"] == false).then_some(0);
        let Some(mut request) = self.test.admit(request) else { return Vec::new() };
        let (mut before, mut after) = (Vec::new(), Vec::new());
        for event in &around.events {
            let lines = event["script"].get("exec").unwrap_or(&event["script"]);
            let code = lines.as_str().map_or_else(
                || items(lines).map(text_of).collect::<Vec<_>>().join("\n"),
                str::to_owned,
            );
            let is_before = event["listen"] == "prerequest";
            let steps = if is_before { &mut before } else { &mut after };
            Script::new(self.test, &mut request, steps, is_before).translate(&code);
        }
        script::guard_status(&mut request);
        before.into_iter().chain([request.into()]).chain(after).collect()
    }

    fn item<'a>(&mut self, item: &'a Value, around: &Around<'a>) -> Vec<Step> {
        let mut around = around.clone();
        around.events.extend(
            item["event"]
                .as_array()
                .map_or_else(
                    || item.get("event").into_iter().collect(),
                    |all| all.iter().collect::<Vec<_>>(),
                )
                .into_iter()
                .filter(|it| it["disabled"] != true),
        );
        for (name, entry) in entries(&item["variable"]) {
            let value = self.text(&entry["value"]);
            self.test.variables.entry(name).or_insert(value);
        }
        self.place.clone_from(&around.path);
        if item.get("request").is_some() {
            return self.request(item, &around);
        }
        around.auth = item.get("auth").filter(|it| it.is_object()).or(around.auth);
        let mut steps = Vec::new();
        for inner in item["item"].as_array().map_or_else(
            || item.get("item").into_iter().collect(),
            |all| all.iter().collect::<Vec<_>>(),
        ) {
            let name = text_of(&inner["name"]);
            let path = if around.path.is_empty() {
                name.clone()
            } else {
                format!("{} / {name}", around.path)
            };
            let found = self.item(inner, &Around { path, ..around.clone() });
            steps.extend(if inner.get("request").is_some() {
                found
            } else {
                vec![Step::Group(name, found)]
            });
        }
        steps
    }
}

pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), String> {
    let root: Value =
        serde_json::from_str(text).map_err(|error| format!("its JSON is broken: {error}"))?;
    let environment = test.options.environment.map(serde_json::from_str::<Value>).transpose();
    let environment =
        environment.map_err(|error| format!("the JSON of the environment is broken: {error}"))?;
    let mut reader = Reader { test, place: "the environment".to_owned() };
    if let Some(environment) = environment {
        let values = environment.get("values").or(environment["environment"].get("values"));
        for (name, entry) in
            entries(values.ok_or("the environment has no `values`; export it from Postman")?)
        {
            let mut value = reader.text(&entry["value"]);
            if let Some(fixed) =
                value.as_fixed().filter(|it| entry["type"] == "secret" && !it.is_empty())
            {
                value = Text::value(reader.test.secret(&name, Some(fixed)));
            }
            reader.test.variables.insert(name, value);
        }
    }
    let steps = reader.item(root.get("collection").unwrap_or(&root), &Around::default());
    test.workflows.push(Workflow::single("collection", steps));
    Ok(())
}
