//! Scripts that expressions cannot replace become `script` steps, which run in `sandbox.js`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;

use super::scope::{Access, scope_of};
use crate::capture::{Capture, Otherwise};
use crate::expression::{optional_variable, string_literal, variable};
use crate::json_template::JsonTemplate;
use crate::model::Test;
use crate::names::{UsedNames, identifier};
use crate::request::Request;
use crate::step::Step;
use crate::text::Text;
use crate::yaml::is_valid_key;

/// A dotted name, with the arguments after it as far as they are literal: a string, or the `key` of
/// an object. Strings match by themselves, so that no name is found within one.
static NAME: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let argument = r#"\(\s*(?:\{\s*['"]?key['"]?\s*:\s*)?['"`]([^'"`\\\n$]*)['"`]\s*(?:\)|,\s*(['"`][^'"`]*\{\{)?)"#;
    let strings = r#"'(?:[^'\\\n]|\\.)*'|"(?:[^"\\\n]|\\.)*""#;
    let comments = r"//[^\n]*|(?s:/\*.*?\*/)|\\.";
    Regex::new(&format!(r"{comments}|{strings}|(\.?[\w$]+(?:\s*\.[\w$]+)*)(?:{argument})?")).ok()
});

/// What `sandbox.js` has, apart from variables. A name stands for all that begin with it.
const PRESENT: &str = "pm.test pm.expect pm.sendRequest pm.info.iteration pm.info.requestName \
    pm.response.code pm.response.status pm.response.responseTime pm.response.json pm.response.text \
    pm.response.headers.get pm.response.headers.has pm.response.to pm.request.method \
    pm.request.name pm.request.body.raw pm.request.body.toString pm.request.headers.get \
    pm.request.headers.has pm.request.url.toString pm.request.url.getPath \
    pm.request.url.getPathWithQuery pm.request.url.getQueryString postman.getResponseHeader \
    CryptoJS.enc.Hex CryptoJS.enc.Base64 CryptoJS.enc.Utf8 CryptoJS.MD5 CryptoJS.SHA1 \
    CryptoJS.SHA256 CryptoJS.SHA384 CryptoJS.SHA512 CryptoJS.HmacMD5 CryptoJS.HmacSHA1 \
    CryptoJS.HmacSHA256 CryptoJS.HmacSHA384 CryptoJS.HmacSHA512";
/// The globals of Postman of which it has only parts, or nothing.
const GLOBALS: &str = "pm postman CryptoJS _ require xml2Json tv4 cheerio Buffer responseHeaders \
    responseCookies iteration setTimeout setInterval await async eval";
/// Assertions and methods that it lacks.
const ABSENT: [&str; 8] = [
    "jsonSchema",
    "jsonBody",
    "cookie",
    "rateLimited",
    "responseTime.",
    "responseSize",
    "formdata",
    "responseBody.has",
];
/// The dynamic variables that it has.
const DYNAMIC: [&str; 5] = ["$guid", "$randomUUID", "$timestamp", "$isoTimestamp", "$randomInt"];

/// What a script needs from outside, and what it changes there.
#[derive(Debug, Default)]
pub(super) struct Uses {
    pub(super) accesses: Vec<(String, Access, usize)>,
    read: BTreeSet<String>,
    cookies: BTreeSet<String>,
    /// Headers that it adds, each with whether it replaces others.
    headers: BTreeMap<String, bool>,
    reads_request: bool,
    sends: bool,
    /// The first thing that the sandbox lacks.
    pub(super) lacks: Option<String>,
}

fn names_in(template: &str) -> impl Iterator<Item = &str> {
    template.split("{{").skip(1).filter_map(|it| Some(it.split_once("}}")?.0))
}

impl Uses {
    /// Returns false if the sandbox lacks the name. `is_statement` is set at the start of a line.
    fn add(&mut self, name: &str, literal: Option<&str>, is_statement: bool) -> bool {
        let access = [Access::Get, Access::Set, Access::Unset]
            .into_iter()
            .find_map(|it| Some((it, scope_of(name, it)?)));
        let (first, rest) = name.split_once('.').unwrap_or((name, ""));
        self.reads_request |= name.starts_with("pm.request") || name == "pm.info.requestName";
        self.sends |= name == "pm.sendRequest";
        match (name, literal.filter(|it| is_valid_key(it))) {
            (_, Some(key))
                if let Some((access, scope)) =
                    access.filter(|_| !name.contains("iterationData")) =>
            {
                self.accesses.push((key.to_owned(), access, scope));
            }
            ("pm.cookies.get" | "pm.cookies.has", Some(key)) => {
                _ = self.cookies.insert(key.to_owned())
            }
            ("pm.request.headers.add" | "pm.request.headers.upsert", Some(key)) if is_statement => {
                return self.headers.insert(key.to_owned(), name.ends_with("upsert")).is_none();
            }
            ("pm.variables.replaceIn" | "pm.environment.replaceIn", _) => {}
            _ if first == "environment" || first == "globals" => {
                self.read.extend(rest.split('.').next().map(str::to_owned));
                return !rest.is_empty();
            }
            _ if first == "request" => {
                return rest.is_empty()
                    || !["url", "data", "headers", "method", "name"].contains(&rest);
            }
            _ if (name.contains(".to.") || first == "responseBody")
                && ABSENT.iter().any(|it| name.contains(it)) =>
            {
                return false;
            }
            _ if GLOBALS.split(' ').any(|it| it == first) => {
                let is_below = |known: &str| {
                    name.strip_prefix(known).is_some_and(|it| it.is_empty() || it.starts_with('.'))
                };
                return PRESENT.split(' ').any(is_below);
            }
            _ => return name != "formdata",
        }
        true
    }

    pub(super) fn of(scripts: &[String]) -> Self {
        let mut uses = Self::default();
        for code in scripts {
            for found in NAME.iter().flat_map(|it| it.captures_iter(code)) {
                let Some(dotted) = found.get(1) else { continue };
                let name: String = dotted.as_str().split_whitespace().collect();
                let is_statement =
                    code[..dotted.start()].chars().next_back().is_none_or(|c| c == '\n');
                // Postman resolves a variable within a value each time that it is sent.
                let holds_variable =
                    found.get(3).is_some() && scope_of(&name, Access::Set).is_some();
                let after = code[dotted.end()..].trim_start().trim_start_matches('+');
                let is_assigned =
                    name.starts_with("pm.") && after.starts_with('=') && !after.starts_with("==");
                if is_assigned
                    || !uses.add(&name, found.get(2).map(|it| it.as_str()), is_statement)
                    || holds_variable
                {
                    uses.lacks.get_or_insert(name);
                }
            }
            for name in
                names_in(code).filter(|_| code.contains("replaceIn") || !uses.headers.is_empty())
            {
                match name.starts_with('$') {
                    true if DYNAMIC.contains(&name) => {}
                    true => _ = uses.lacks.get_or_insert_with(|| name.to_owned()),
                    false => _ = uses.read.insert(name.to_owned()),
                }
            }
        }
        uses
    }
}

/// The request as the collection has it, with its `{{variables}}`.
pub(super) struct Written {
    pub(super) url: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Option<String>,
}

/// The file with the scripts of a collection.
#[derive(Default)]
pub(super) struct Sandbox {
    /// The variables that any script changes.
    pub(super) changed: BTreeSet<String>,
    path: Option<String>,
    code: String,
    names: UsedNames,
    /// The functions that are written already, by their code.
    known: BTreeMap<String, String>,
}

impl Sandbox {
    /// The path of the file, and the name of the function that runs the scripts.
    fn function(
        &mut self,
        test: &mut Test<'_>,
        name: &str,
        scripts: &[String],
    ) -> (String, String) {
        let path = self.path.get_or_insert_with(|| {
            let sandbox = test.add_file("sandbox.js", include_bytes!("sandbox.js").into());
            let sandbox = sandbox.rsplit('/').next().unwrap_or_default();
            self.code = format!(
                "// The scripts of the collection.\nconst {{ run }} = require('./{sandbox}');\n"
            );
            test.thresholds.push("checks > 99%");
            let path = test.add_file("scripts.cjs", Vec::new());
            test.report.remark(&path, "scripts are copied as they are, with any secrets in them");
            path
        });
        let all: Vec<String> =
            scripts.iter().map(|code| format!("function () {{\n{code}\n}}")).collect();
        let function = self.known.entry(all.join(", ")).or_insert_with_key(|all| {
            let name = self.names.unique(&identifier(name), '_');
            self.code.push_str(&format!("\nexports.{name} = (input) => run(input, {all});\n"));
            name
        });
        (path.clone(), function.clone())
    }

    /// The steps that run scripts before or after a request.
    pub(super) fn steps(
        &mut self,
        test: &mut Test<'_>,
        (request, written): (&mut Request, &Written),
        (scripts, mut uses): (&[String], Uses),
        is_before: bool,
    ) -> Vec<Step> {
        let (typed, fixed) = (JsonTemplate::Typed, |text: &str| JsonTemplate::Text(text.into()));
        let map = |all: Vec<(&str, JsonTemplate)>| {
            JsonTemplate::Map(all.into_iter().map(|(key, it)| (key.to_owned(), it)).collect())
        };
        let mut argument = vec![("iteration", typed("vu.iteration".to_owned()))];
        if uses.reads_request {
            let texts =
                written.headers.iter().map(|(_, it)| it).chain([&written.url]).chain(&written.body);
            uses.read.extend(
                texts
                    .flat_map(|it| names_in(it))
                    .filter(|it| !it.starts_with('$'))
                    .map(str::to_owned),
            );
            let headers: BTreeMap<&str, JsonTemplate> = written
                .headers
                .iter()
                .filter(|it| is_valid_key(&it.0))
                .map(|(name, it)| (&**name, fixed(it)))
                .collect();
            let mut keys = vec![
                ("name", fixed(&request.name)),
                ("method", fixed(&request.method)),
                ("url", fixed(&written.url)),
            ];
            keys.push(("headers", map(headers.into_iter().collect())));
            keys.extend(written.body.as_deref().map(|it| ("body", fixed(it))));
            argument.push(("request", map(keys)));
        }
        let mut variables: BTreeMap<&str, bool> =
            uses.read.iter().filter(|it| is_valid_key(it)).map(|it| (&**it, false)).collect();
        for (name, access, _) in &uses.accesses {
            *variables.entry(name).or_default() |= *access != Access::Get;
        }
        // The script may leave them without a value.
        let unknown = variables
            .iter()
            .filter(|(name, is_set)| **is_set && !test.variables.contains_key(**name));
        test.removed_variables.extend(unknown.map(|(name, _)| (*name).to_owned()));
        let value =
            |name: &str| match test.variables.contains_key(name) || self.changed.contains(name) {
                true => typed(variable(name)),
                false => {
                    let (own, none) =
                        (optional_variable(name), string_literal(&test.unset_variable_text(name)));
                    typed(format!("{own} == null ? {none} : {own}"))
                }
            };
        argument
            .push(("variables", map(variables.keys().map(|name| (*name, value(name))).collect())));
        if !uses.cookies.is_empty() {
            argument.push((
                "cookies",
                map(uses
                    .cookies
                    .iter()
                    .map(|it| (&**it, typed(format!("cookie({})", string_literal(it)))))
                    .collect()),
            ));
        }
        let (response, result) = ("response\n", "result\n");
        if !is_before {
            let all =
                "{ code: status, headers: headers(), body: body, time: double(latency) * 1000 }";
            request.captures.push(Capture::value(response, all.to_owned(), Otherwise::Null));
            argument.push(("response", typed(variable(response))));
        }
        if uses.sends {
            crate::origin::note_other_origin(
                test,
                &request.place,
                "`pm.sendRequest` goes to its own URL, whatever the target is",
            );
        }
        let name = format!("{} {}", if is_before { "before" } else { "after" }, request.name);
        let (file, function) = self.function(test, &name, scripts);
        let member =
            |of: &str, name: &str| format!("{}.{of}[{}]", variable(result), string_literal(name));
        let mut steps = vec![Step::Script {
            name,
            file,
            function,
            argument: map(argument),
            into: result.to_owned(),
        }];
        for (header, replaces) in uses.headers.iter().filter(|_| is_before) {
            if *replaces {
                request.remove_header(header);
            }
            // A request reads a map as JavaScript's text of it.
            let (own, all) = (format!("{header}\n"), variable(result));
            steps.push(Step::Set {
                variable: own.clone(),
                value: format!(
                    "{} in {all}.headers ? {} : \"\"",
                    string_literal(header),
                    member("headers", header)
                ),
            });
            let added = request.add_header(header, Text::placeholder(variable(&own)));
            test.report.count_element(&request.place, added);
        }
        let sets = variables.iter().filter(|(_, is_set)| **is_set).map(|(name, _)| Step::Set {
            variable: (*name).to_owned(),
            value: member("variables", name),
        });
        steps.extend(sets);
        steps
    }

    pub(super) fn write(self, test: &mut Test<'_>) {
        test.files.extend(self.path.map(|path| (path, self.code.into_bytes())));
    }
}
