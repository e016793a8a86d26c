//! Postman collections, version 2: folders become groups; scripts become checks and captures.

mod assertion;
mod auth;
mod body;
mod sandbox;
mod scope;
mod script;
mod template;
mod value;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use self::sandbox::{Sandbox, Uses, Written};
use self::scope::Access;
use self::script::Script;
use self::template::template;
use crate::model::{Test, Workflow};
use crate::request::Request;
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;

/// The keys of collections, folders, and requests that are read, or that only describe them.
const KEYS: &str = "_postman_id _postman_isSubFolder _ auth body description event header id info item \
    method name protocolProfileBehavior request response uid url variable variables createdAt updatedAt";
/// Methods whose body Postman does not send, unless a setting says so.
const WITHOUT_BODY: [&str; 5] = ["GET", "HEAD", "COPY", "PURGE", "UNLOCK"];
/// Maximum nesting of variables within a name.
const NESTED_MAX: usize = 19;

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

/// The enabled entries of a key-value list.
fn entries(list: &Value) -> impl Iterator<Item = (String, &Value)> {
    let on = items(list).filter(|it| it["disabled"] != true && it["enabled"] != false);
    on.map(|it| (text_of(it.get("key").unwrap_or(&it["id"])), it))
        .filter(|(key, _)| !key.is_empty())
}

/// The scripts of an item that are on, each with whether it runs before the request.
fn scripts_of(item: &Value) -> Vec<(bool, String)> {
    let script = |event: &Value| {
        let lines = event["script"].get("exec").unwrap_or(&event["script"]);
        let joined = || items(lines).map(text_of).collect::<Vec<_>>().join("\n");
        (event["listen"] == "prerequest", lines.as_str().map_or_else(joined, str::to_owned))
    };
    let on = one_or_all(item, "event").iter().filter(|it| it["disabled"] != true);
    on.map(script).filter(|(_, code)| !code.trim().is_empty()).collect()
}

fn one_or_all<'a>(item: &'a Value, key: &str) -> &'a [Value] {
    let one = item.get(key).filter(|it| !it.is_null()).map_or(&[][..], std::slice::from_ref);
    item[key].as_array().map_or(one, Vec::as_slice)
}

/// The variables that any script of an item changes.
fn add_changed(item: &Value, all: &mut BTreeSet<String>) {
    let scripts: Vec<String> = scripts_of(item).into_iter().map(|(_, code)| code).collect();
    let accesses = Uses::of(&scripts).accesses.into_iter();
    all.extend(accesses.filter(|it| it.1 != Access::Get).map(|it| it.0));
    one_or_all(item, "item").iter().for_each(|inner| add_changed(inner, all));
}

/// Settings that a request inherits from the collection and its folders.
#[derive(Clone, Default)]
struct Inherited<'a> {
    path: String,
    auth: Option<&'a Value>,
    scripts: Vec<(bool, String)>,
    settings: BTreeMap<&'a str, &'a Value>,
}

struct Reader<'t, 'o> {
    test: &'t mut Test<'o>,
    /// Location of the current request, for the report.
    place: String,
    sandbox: Sandbox,
}

impl Reader<'_, '_> {
    /// The text with the values of its variables, if no script changes them.
    fn constant(&self, text: &str) -> Option<String> {
        let mut text = text.to_owned();
        for _ in 0..NESTED_MAX {
            let Some((before, after)) = text.split_once("}}") else { return Some(text) };
            let (before, name) = before.rsplit_once("{{")?;
            let value =
                self.test.variables.get(name).filter(|_| !self.sandbox.changed.contains(name));
            text = format!("{before}{}{after}", value?.as_literal()?);
        }
        None
    }

    fn text(&mut self, value: &Value) -> Text {
        let mut text = text_of(value);
        for (outer, name) in template::nested(&text.clone()) {
            match self.constant(name) {
                Some(name) => text = text.replace(outer, &format!("{{{{{name}}}}}")),
                None => self.test.report.note_difference(
                    &self.place,
                    "the name of a variable depends on one that a script changes",
                ),
            }
        }
        template(&text, &self.place, &mut self.test.report)
    }

    /// A field whose name is known.
    fn field(&mut self, name: &str, entry: &Value) -> Option<(String, Text)> {
        let Some(name) = self.constant(name) else {
            let why = "left out: a field or header whose name a script changes";
            self.test.report.count_element(&self.place, Err(why.to_owned()));
            return None;
        };
        Some((name, self.text(&entry["value"])))
    }

    /// The URL with its path variables, and with `{{variables}}` as they are.
    fn url(url: &Value) -> String {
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
                let key = key.replace('=', "%3D");
                let pair = if it["value"].is_null() {
                    key
                } else {
                    format!("{key}={}", text_of(&it["value"]))
                };
                pair.replace('&', "%26").replace('#', "%23")
            };
            let on = items(&url["query"]).filter(|it| it["disabled"] != true);
            let query: Vec<String> = on.map(|it| pair((text_of(&it["key"]), it))).collect();
            raw = format!("{scheme}{}{port}{path}?{}", joined(&url["host"], "."), query.join("&"));
        }
        let (path, query) = raw.split_once('?').unwrap_or((&raw, ""));
        let segments = path.split('/').map(|segment| {
            match segment.strip_prefix(':').filter(|it| !it.is_empty()) {
                Some(name) => {
                    let (name, extension) = name.split_at(name.find('.').unwrap_or(name.len()));
                    let given = entries(&url["variable"])
                        .find(|(key, _)| key == name)
                        .map(|(_, it)| text_of(&it["value"]));
                    given
                        .filter(|it| !it.is_empty() && !it.starts_with('<'))
                        .unwrap_or_else(|| format!("{{{{{name}}}}}"))
                        + extension
                }
                None => segment.to_owned(),
            }
        });
        let mark = if query.is_empty() { "" } else { "?" };
        format!("{}{mark}{query}", segments.collect::<Vec<_>>().join("/"))
    }

    fn note_unknown_keys(&mut self, of: &Value) {
        let all = of.as_object().into_iter().flatten().filter(|(_, it)| !it.is_null());
        for (key, _) in all.filter(|(key, _)| KEYS.split(' ').all(|known| known != *key)) {
            let what = format!("`{key}` is not translated");
            match &**key {
                "proxy" => self.test.report.note_target(&self.place, &what),
                _ => self.test.report.note_difference(&self.place, &what),
            }
        }
    }

    /// Returns whether the request has its body.
    fn apply_settings(&mut self, request: &mut Request, settings: &BTreeMap<&str, &Value>) -> bool {
        let mut has_body = !WITHOUT_BODY.contains(&&*request.method);
        for (&name, &value) in settings {
            match (name, value) {
                ("disableBodyPruning", _) => has_body |= value == true,
                ("followRedirects", _) => request.redirects = (value == false).then_some(0),
                ("maxRedirects", _)
                    if let Some(most) = value.as_u64().and_then(|it| usize::try_from(it).ok()) =>
                {
                    request.redirects.get_or_insert(most.min(100));
                }
                ("disableCookies", Value::Bool(true)) => {
                    request.keys.push(("cookies", Yaml::plain(false)))
                }
                ("strictSSL", Value::Bool(false)) => {
                    self.test.share_setting(&self.place, "insecure", Yaml::plain(true), |it| {
                        &mut it.tls
                    });
                    self.test.report.note_difference(
                        &self.place,
                        "no request of the test verifies certificates",
                    );
                }
                (_, Value::Bool(is_on)) if *is_on == (name == "strictSSL") => {}
                (_, Value::Object(all)) if all.values().all(|it| it == false) => {}
                _ => self.test.report.count_element(
                    &self.place,
                    Err(format!("the setting `{name}` is not translated")),
                ),
            }
        }
        has_body
    }

    /// The steps for the scripts before or after a request. Expressions are faster and easier to
    /// read than `script` steps, so these are only for what expressions cannot do.
    fn scripts(
        &mut self,
        (request, written): (&mut Request, &Written),
        scripts: &[String],
        is_before: bool,
    ) -> Vec<Step> {
        let mut script = Script::new(self.test, &self.sandbox.changed, request.clone(), is_before);
        scripts.iter().for_each(|code| script.translate(code));
        let uses = Uses::of(scripts);
        if script.is_whole() || !script.is_valid || uses.lacks.is_some() {
            if let Some(name) = uses.lacks.filter(|_| !script.is_whole()) {
                script.test.report.note_difference(
                    &self.place,
                    &format!("a script is translated only in part, because it uses `{name}`"),
                );
            }
            let steps;
            (*request, steps) = script.finish();
            return steps;
        }
        scope::note_accesses(self.test, &self.place, &uses.accesses);
        self.test.report.elements.add(true);
        self.sandbox.steps(self.test, (request, written), (scripts, uses), is_before)
    }

    fn request(&mut self, item: &Value, inherited: &Inherited<'_>) -> Vec<Step> {
        let described = &item["request"];
        self.note_unknown_keys(described);
        let mut request =
            self.test.verbatim_request(&self.place, described["method"].as_str().unwrap_or("GET"));
        request.name = item["name"].as_str().unwrap_or("request").to_owned();
        let written = Written {
            url: Self::url(described.get("url").unwrap_or(described)),
            headers: entries(&described["header"])
                .map(|(name, it)| (name, text_of(&it["value"])))
                .collect(),
            body: described["body"]["raw"].as_str().map(str::to_owned),
        };
        request.set_url(&self.text(&written.url.as_str().into()));
        if described["header"].as_str().is_some_and(|it| !it.is_empty()) {
            self.test.report.note_difference(&self.place, "left out: headers that are one text");
        }
        for (name, entry) in entries(&described["header"]) {
            if let Some(Err(why)) =
                self.field(&name, entry).map(|(name, it)| request.add_header(&name, it))
            {
                self.test.report.note_difference(&self.place, &why.to_string());
            }
        }
        if request.header("cache-control").is_none() {
            request.headers.push(("cache-control".to_owned(), "no-cache".into()));
        }
        if self.apply_settings(&mut request, &inherited.settings) {
            self.set_body(&mut request, &described["body"]);
        }
        let Some(mut request) = self.test.admit_request(request) else { return Vec::new() };
        let [mut before, after] = [true, false].map(|is_before| {
            let own = inherited.scripts.iter().filter(|it| it.0 == is_before);
            let own: Vec<String> = own.map(|it| it.1.clone()).collect();
            self.scripts((&mut request, &written), &own, is_before)
        });
        if let Some(auth) = described
            .get("auth")
            .filter(|it| it.is_object() && it["type"] != "inherit")
            .or(inherited.auth)
        {
            let result = self.authorize(&mut request, auth);
            self.test.report.count_element(&self.place, result);
        }
        let has_script = |it: &Step| matches!(it, Step::Script { .. });
        let tests_status = |it: &(bool, String)| {
            !it.0
                && ["to.have.status", "response.code", "responseCode"]
                    .iter()
                    .any(|words| it.1.contains(words))
        };
        script::guard_status(
            &mut request,
            after.iter().any(has_script) && inherited.scripts.iter().any(tests_status),
        );
        before.push(request.into());
        before.extend(after);
        before
    }

    fn item<'a>(&mut self, item: &'a Value, inherited: &Inherited<'a>) -> Vec<Step> {
        let mut inherited = inherited.clone();
        self.place.clone_from(&inherited.path);
        self.note_unknown_keys(item);
        inherited.scripts.extend(scripts_of(item));
        let settings = item["protocolProfileBehavior"].as_object().into_iter().flatten();
        inherited.settings.extend(settings.map(|(name, value)| (name.as_str(), value)));
        for (name, entry) in entries(&item["variable"]).collect::<BTreeMap<_, _>>() {
            self.define(&name, entry, scope::COLLECTION);
        }
        if item.get("request").is_some() {
            return self.request(item, &inherited);
        }
        inherited.auth = item.get("auth").filter(|it| it.is_object()).or(inherited.auth);
        let mut steps = Vec::new();
        for inner in one_or_all(item, "item") {
            let name = text_of(&inner["name"]);
            let path = if inherited.path.is_empty() {
                name.clone()
            } else {
                format!("{} / {name}", inherited.path)
            };
            let found = self.item(inner, &Inherited { path, ..inherited.clone() });
            steps.extend(if inner.get("request").is_some() {
                found
            } else {
                vec![Step::Group { name, steps: found }]
            });
        }
        steps
    }

    /// Gives a variable its value, unless it has one.
    fn define(&mut self, name: &str, entry: &Value, scope: usize) {
        self.test.variable_scopes.entry(name.to_owned()).or_default().insert(scope);
        if self.test.variables.contains_key(name) {
            return;
        }
        let mut value = self.text(&entry["value"]);
        match value.as_literal().filter(|it| !it.is_empty()) {
            Some(fixed) if entry["type"] == "secret" => {
                value = Text::placeholder(self.test.declare_secret(name, Some(fixed)))
            }
            Some(fixed)
                if (entry["value"].is_i64() || entry["value"].is_boolean())
                    && entry["type"] != "string" =>
            {
                self.test.initial_expressions.insert(name.to_owned(), fixed.to_owned());
            }
            _ => {}
        }
        self.test.variables.insert(name.to_owned(), value);
    }
}

pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), String> {
    let root: Value =
        serde_json::from_str(text).map_err(|error| format!("its JSON is broken: {error}"))?;
    let environment = test.options.environment.map(serde_json::from_str::<Value>).transpose();
    let environment =
        environment.map_err(|error| format!("the JSON of the environment is broken: {error}"))?;
    let (collection, mut sandbox) = (root.get("collection").unwrap_or(&root), Sandbox::default());
    add_changed(collection, &mut sandbox.changed);
    let mut reader = Reader { test, place: "the environment".to_owned(), sandbox };
    if let Some(environment) = environment {
        let values = environment.get("values").or(environment["environment"].get("values"));
        let values = values.ok_or("the environment has no `values`; export it from Postman")?;
        for (name, entry) in entries(values).collect::<BTreeMap<_, _>>() {
            reader.define(&name, entry, scope::ENVIRONMENT);
        }
    }
    let steps = reader.item(collection, &Inherited::default());
    reader.sandbox.write(test);
    test.workflows.push(Workflow::single_iteration("collection", steps));
    test.http.extend([
        ("like", Yaml::plain("postman")),
        ("version", Yaml::Text("1.1".to_owned())),
        ("redirects", Yaml::plain(10)),
    ]);
    Ok(())
}
