//! Makes the test run the scripts that cannot be translated into expressions.
//!
//! The test gets two files. `sandbox.js` imitates Postman's API, and `scripts.cjs` has a function
//! for each distinct list of scripts. A `script` step calls such a function with everything that
//! the scripts read (`Input` in `sandbox.js`). The function returns `{ variables, headers }`, and
//! further steps copy those values into the variables of the test.

use std::collections::{BTreeMap, BTreeSet};

use super::collection::Phase;
use super::scope::AccessKind;
use super::template::variable_names;
use super::usage::{ApiUsage, HeaderChange};
use crate::capture::{Capture, Otherwise};
use crate::expression::{optional_variable, string_literal, variable};
use crate::json_template::JsonTemplate;
use crate::model::Test;
use crate::names::{UsedNames, identifier};
use crate::origin::note_other_origin;
use crate::request::Request;
use crate::step::Step;
use crate::text::Text;
use crate::yaml::is_valid_key;

/// The variable that carries a response to the `script` step. The line break, which the test file
/// does not show, keeps it apart from a variable of the collection with the same name.
const RESPONSE_VARIABLE: &str = "response\n";
/// The variable that receives the result of a `script` step.
const RESULT_VARIABLE: &str = "result\n";
/// The expression for the response, in the shape of `Received` in `sandbox.js`.
const RESPONSE_EXPRESSION: &str =
    "{ code: status, headers: headers(), body: body, time: double(latency) * 1000 }";

/// The file `scripts.cjs`, while it is being written.
#[derive(Default)]
pub(super) struct Sandbox {
    /// `None` until a script needs the file.
    path: Option<String>,
    code: String,
    function_names: UsedNames,
    /// The name of each function, by its scripts. The requests of a folder often share one.
    functions: BTreeMap<String, String>,
}

impl Sandbox {
    /// Returns a `script` step, followed by the steps that apply its result. The request gets a
    /// capture of its response, or the headers that the scripts add.
    pub(super) fn add_call(
        &mut self,
        test: &mut Test<'_>,
        request: &mut Request,
        call: &SandboxCall<'_>,
    ) -> Vec<Step> {
        if call.usage.sends_requests {
            let message = "`pm.sendRequest` goes to its own URL, whatever the target is";
            // The report shows this as a difference with `--target`, and otherwise as a remark.
            note_other_origin(test, &request.place, message);
        }

        let mut steps = vec![self.script_step(test, request, call)];
        match call.phase {
            Phase::BeforeRequest => {
                for (header, change) in &call.usage.headers {
                    steps.push(add_header_from_result(test, request, header, *change));
                }
            }
            Phase::AfterResponse => {
                let response = RESPONSE_EXPRESSION.to_owned();
                // If the capture has no value, it stores `null` instead of failing the request.
                request.captures.push(Capture::value(RESPONSE_VARIABLE, response, Otherwise::Null));
            }
        }

        for name in call.written_variables() {
            // The script may skip its assignment. A variable without an initial value is then
            // still unset after this step, as if it had been removed.
            if !test.variables.contains_key(name) {
                // Translated scripts that read such a variable then test whether it is unset.
                test.removed_variables.insert(name.to_owned());
            }
            // The sandbox returns every variable that it was given, so this entry always exists.
            let value = result_entry("variables", name);
            steps.push(Step::Set { variable: name.to_owned(), value });
        }
        steps
    }

    /// Stores the finished `scripts.cjs` in the test, if any step uses it.
    pub(super) fn write_scripts(self, test: &mut Test<'_>) {
        if let Some(path) = self.path {
            test.files.insert(path, self.code.into_bytes());
        }
    }

    fn script_step(
        &mut self,
        test: &mut Test<'_>,
        request: &Request,
        call: &SandboxCall<'_>,
    ) -> Step {
        let name = match call.phase {
            Phase::BeforeRequest => format!("before {}", request.name),
            Phase::AfterResponse => format!("after {}", request.name),
        };

        let file = self.ensure_files(test);
        let function = self.ensure_function(&name, &call.scripts);
        let argument = call.input(test, request);
        Step::Script { name, file, function, argument, into: RESULT_VARIABLE.to_owned() }
    }

    /// Adds both files to the test on the first call. Returns the path of `scripts.cjs`.
    fn ensure_files(&mut self, test: &mut Test<'_>) -> String {
        if let Some(path) = &self.path {
            return path.clone();
        }

        let sandbox_path = test.add_file("sandbox.js", include_bytes!("sandbox.js").into());
        let sandbox = sandbox_path.rsplit('/').next().unwrap_or_default();
        self.code = format!(
            "// The scripts of the collection.\nconst {{ run }} = require('./{sandbox}');\n"
        );

        // The sandbox records Postman's tests as checks, which do not fail a request.
        test.thresholds.push("checks > 99%");

        let path = test.add_file("scripts.cjs", Vec::new());
        test.report.remark(&path, "scripts are copied as they are, with any secrets in them");
        self.path = Some(path.clone());
        path
    }

    /// Returns the name of the function that runs the scripts. A new one is named after its step.
    fn ensure_function(&mut self, step_name: &str, scripts: &[String]) -> String {
        let wrapped: Vec<String> =
            scripts.iter().map(|code| format!("function () {{\n{code}\n}}")).collect();
        let arguments = wrapped.join(", ");
        if let Some(name) = self.functions.get(&arguments) {
            return name.clone();
        }

        let name = self.function_names.unique(&identifier(step_name), '_');
        self.code.push_str(&format!("\nexports.{name} = (input) => run(input, {arguments});\n"));
        self.functions.insert(arguments, name.clone());
        name
    }
}

/// The scripts that run together before or after one request.
pub(super) struct SandboxCall<'a> {
    pub(super) scripts: Vec<String>,
    pub(super) phase: Phase,
    pub(super) usage: ApiUsage,
    pub(super) raw_request: &'a RawRequest,
    /// The variables that any script of the collection changes.
    pub(super) changed_variables: &'a BTreeSet<String>,
}

impl SandboxCall<'_> {
    /// Returns the argument of the `script` step.
    fn input(&self, test: &Test<'_>, request: &Request) -> JsonTemplate {
        let mut input = vec![("iteration", JsonTemplate::Typed("vu.iteration".to_owned()))];
        if self.usage.reads_request {
            input.push(("request", self.raw_request.to_json(request)));
        }

        let names = self.used_variables().into_iter();
        let variables = names.map(|name| (name, self.variable_value(test, name)));
        input.push(("variables", object(variables.collect())));

        if !self.usage.cookies.is_empty() {
            let cookies = self.usage.cookies.iter().map(|name| {
                (name.as_str(), JsonTemplate::Typed(format!("cookie({})", string_literal(name))))
            });
            input.push(("cookies", object(cookies.collect())));
        }
        if self.phase == Phase::AfterResponse {
            input.push(("response", JsonTemplate::Typed(variable(RESPONSE_VARIABLE))));
        }
        object(input)
    }

    /// Returns the variables that the scripts read or write, also indirectly through the request.
    fn used_variables(&self) -> BTreeSet<&str> {
        let mut names: BTreeSet<&str> =
            self.usage.other_variables.iter().map(String::as_str).collect();
        if self.usage.reads_request {
            names.extend(self.raw_request.variables());
        }
        names.retain(|name| is_valid_key(name));

        names.extend(self.usage.accesses.iter().map(|access| access.name.as_str()));
        names
    }

    fn written_variables(&self) -> BTreeSet<&str> {
        let writes = self.usage.accesses.iter().filter(|access| access.kind != AccessKind::Get);
        writes.map(|access| access.name.as_str()).collect()
    }

    fn variable_value(&self, test: &Test<'_>, name: &str) -> JsonTemplate {
        if test.variables.contains_key(name) || self.changed_variables.contains(name) {
            return JsonTemplate::Typed(variable(name));
        }

        // Only the user can give this variable a value. The sandbox takes `{{name}}` to mean unset.
        let value = optional_variable(name);
        let unset = string_literal(&test.unset_variable_text(name));
        JsonTemplate::Typed(format!("{value} == null ? {unset} : {value}"))
    }
}

/// A request as the collection has it, with its `{{variables}}`. Scripts see it as `pm.request`.
pub(super) struct RawRequest {
    pub(super) url: String,
    /// The name and the value of each header.
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Option<String>,
}

impl RawRequest {
    /// Returns the names of its variables, except for generated ones such as `$guid`.
    fn variables(&self) -> impl Iterator<Item = &str> {
        let header_values = self.headers.iter().map(|(_, value)| value);
        let texts = header_values.chain([&self.url]).chain(&self.body);
        texts.flat_map(|text| variable_names(text)).filter(|name| !name.starts_with('$'))
    }

    /// Returns the request in the shape of `Sent` in `sandbox.js`.
    fn to_json(&self, translated: &Request) -> JsonTemplate {
        let mut headers = BTreeMap::new();
        for (name, value) in &self.headers {
            if is_valid_key(name) {
                headers.insert(name.as_str(), string(value));
            }
        }

        let mut members = vec![
            ("name", string(&translated.name)),
            ("method", string(&translated.method)),
            ("url", string(&self.url)),
            ("headers", object(headers.into_iter().collect())),
        ];
        if let Some(body) = &self.body {
            members.push(("body", string(body)));
        }
        object(members)
    }
}

/// Makes the request send a header that a script adds. The header reads a variable of its own, and
/// the returned step sets that variable from the script's result.
fn add_header_from_result(
    test: &mut Test<'_>,
    request: &mut Request,
    header: &str,
    change: HeaderChange,
) -> Step {
    if change == HeaderChange::Replace {
        request.remove_header(header);
    }
    let header_variable = format!("{header}\n");
    let added = request.add_header(header, Text::placeholder(variable(&header_variable)));
    test.report.count_element(&request.place, added);

    // The result lacks the header if the script has thrown before adding it.
    let is_present = format!("{} in {}.headers", string_literal(header), variable(RESULT_VARIABLE));
    let value = format!("{is_present} ? {} : \"\"", result_entry("headers", header));
    Step::Set { variable: header_variable, value }
}

/// Returns the expression for an entry of the result's `variables` or `headers`.
fn result_entry(map: &str, name: &str) -> String {
    format!("{}.{map}[{}]", variable(RESULT_VARIABLE), string_literal(name))
}

fn string(literal: &str) -> JsonTemplate {
    JsonTemplate::Text(literal.into())
}

fn object(members: Vec<(&str, JsonTemplate)>) -> JsonTemplate {
    JsonTemplate::Map(members.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
}
