//! Turns a request of a collection, with its settings and its scripts, into steps.

use serde_json::Value;

use super::collection::{Phase, enabled_entries, own_auth, text_of};
use super::sandbox::{RawRequest, SandboxCall};
use super::scope::record_accesses;
use super::url::{take_credentials, url_text};
use super::usage::ApiUsage;
use super::{Inherited, Reader, script};
use crate::expression::{reads_status, variable};
use crate::request::{Auth, Request};
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;

/// Methods whose body Postman sends only with the setting `disableBodyPruning`.
const METHODS_WITHOUT_BODY: [&str; 5] = ["GET", "HEAD", "COPY", "PURGE", "UNLOCK"];
/// The most redirects that a test can follow.
const REDIRECTS_MAX: usize = hyperscale_protocol_http::REDIRECTS_MAX as usize;
/// Pieces of code which show that a script tests the status of the response.
const STATUS_TESTS: [&str; 3] = ["to.have.status", "response.code", "responseCode"];

impl Reader<'_, '_> {
    /// Returns the request's step between the steps for its scripts, or nothing if a test cannot
    /// send the request. `inherited` has the scripts and settings of the item and of its folders.
    pub(super) fn read_request(&mut self, item: &Value, inherited: &Inherited<'_>) -> Vec<Step> {
        let definition = &item["request"];
        self.note_unknown_keys(definition);

        let raw = raw_request(definition);
        let mut url = self.translate_text(&raw.url);
        let url_credentials = self.take_url_credentials(&mut url);
        let mut request = self.build_request(definition, &url, inherited);
        request.name = item["name"].as_str().unwrap_or("request").to_owned();
        // This counts the request in the report, and rejects it if it is invalid or the test
        // already has the maximum number of requests.
        let Some(mut request) = self.test.admit_request(request) else { return Vec::new() };

        let mut steps = self.add_scripts(&mut request, &raw, inherited, Phase::BeforeRequest);
        let steps_after = self.add_scripts(&mut request, &raw, inherited, Phase::AfterResponse);

        // Authentication follows the scripts, because it replaces a header that they may have set.
        if let Some(auth) = own_auth(definition).or(inherited.auth) {
            let result = self.set_auth(&mut request, auth);
            // An error becomes a note in the report, and the request is kept.
            self.test.report.count_element(&self.place, result);
        }
        // Postman uses the credentials in a URL only if nothing else has set the header.
        if request.auth.is_none() && request.header("authorization").is_none() {
            request.auth = url_credentials;
        }

        // A request fails with a status of 400 or more, unless one of its checks reads the status.
        // That rule must be off if JavaScript tests the status, and must stay on if all such checks
        // may be skipped.
        let runs_javascript = steps_after.iter().any(|step| matches!(step, Step::Script { .. }));
        if runs_javascript && scripts_test_status(inherited) {
            request.checks.push("status >= 100".to_owned().into());
        } else if has_only_conditional_status_checks(&request) {
            request.checks.push("status < 400".to_owned().into());
        }

        steps.push(request.into());
        steps.extend(steps_after);
        steps
    }

    /// Removes the credentials from a URL, even if they are within a variable such as `baseUrl`.
    fn take_url_credentials(&self, url: &mut Text) -> Option<Auth> {
        let changed = self.changed_variables.iter().map(|name| variable(name)).collect();
        let mut resolved = self.test.substitute_in_origin(url.clone(), &changed);

        let credentials = take_credentials(&mut resolved)?;
        *url = resolved;
        Some(credentials)
    }

    /// Translates the method, the URL, the headers, the settings, and the body.
    fn build_request(
        &mut self,
        definition: &Value,
        url: &Text,
        inherited: &Inherited<'_>,
    ) -> Request {
        let method = definition["method"].as_str().unwrap_or("GET");
        let mut request = self.test.verbatim_request(&self.place, method);
        request.set_url(url);
        self.add_headers(&mut request, &definition["header"]);

        let mut sends_body = !METHODS_WITHOUT_BODY.contains(&request.method.as_str());
        for (&name, &value) in &inherited.settings {
            if name == "disableBodyPruning" {
                sends_body |= value == true;
            } else {
                self.apply_setting(&mut request, name, value);
            }
        }

        if sends_body {
            self.set_body(&mut request, &definition["body"]);
        }
        request
    }

    fn add_headers(&mut self, request: &mut Request, headers: &Value) {
        if headers.as_str().is_some_and(|text| !text.is_empty()) {
            self.note_difference("left out: headers that are one text");
        }

        for (name, entry) in enabled_entries(headers) {
            if let Some((name, value)) = self.translate_field(&name, entry)
                && let Err(error) = request.add_header(&name, value)
            {
                self.note_difference(&error.to_string());
            }
        }

        // Postman adds this header by default.
        if request.header("cache-control").is_none() {
            request.headers.push(("cache-control".to_owned(), "no-cache".into()));
        }
    }

    /// Applies a key of `protocolProfileBehavior`. The keys come in alphabetical order, so
    /// `maxRedirects` can see that `followRedirects` has turned redirects off.
    fn apply_setting(&mut self, request: &mut Request, name: &str, value: &Value) {
        match name {
            "followRedirects" => request.redirects = (value == false).then_some(0),
            "maxRedirects" if let Some(Ok(limit)) = value.as_u64().map(usize::try_from) => {
                request.redirects.get_or_insert(limit.min(REDIRECTS_MAX));
            }
            "disableCookies" if value == true => request.keys.push(("cookies", Yaml::plain(false))),
            "strictSSL" if value == false => {
                let insecure = Yaml::plain(true);
                self.test.share_setting(&self.place, "insecure", insecure, |test| &mut test.tls);
                self.note_difference("no request of the test verifies certificates");
            }
            _ if is_default_setting(name, value) => {}
            _ => {
                let message = format!("the setting `{name}` is not translated");
                self.test.report.count_untranslated_element(&self.place, &message);
            }
        }
    }

    /// Translates the scripts of one phase. Adds checks, captures, and headers to the request, and
    /// returns any further steps.
    ///
    /// Expressions are faster and easier to read than JavaScript, so they are tried first. If some
    /// statement has no expression, all scripts of the phase run as JavaScript in the sandbox, an
    /// imitation of Postman's API. If the sandbox cannot run them, the partial translation is used.
    fn add_scripts(
        &mut self,
        request: &mut Request,
        raw_request: &RawRequest,
        inherited: &Inherited<'_>,
        phase: Phase,
    ) -> Vec<Step> {
        let in_phase = inherited.scripts.iter().filter(|script| script.phase == phase);
        let scripts: Vec<String> = in_phase.map(|script| script.code.clone()).collect();
        if scripts.is_empty() {
            return Vec::new();
        }
        let changed_variables = &self.changed_variables;

        let before_translation = self.test.checkpoint();
        // The request changes only in `apply`, which also reports untranslated statements.
        let translation = script::translate(self.test, changed_variables, request, &scripts, phase);
        // A statement whose expression can give another result than in Postman also makes the
        // translation incomplete.
        if translation.is_complete() {
            return translation.apply(self.test, request);
        }

        let usage = ApiUsage::scan(&scripts);
        if let Some(name) = &usage.first_unsupported {
            let message = format!("a script is translated only in part, because it uses `{name}`");
            self.test.report.note_difference(&self.place, &message);
        }
        if usage.first_unsupported.is_some() || translation.has_unparsable_script() {
            return translation.apply(self.test, request);
        }

        // The discarded translation has added notes and secrets, which are removed again. The
        // scripts then count as one translated element.
        self.test.roll_back(before_translation);
        // This also reports variables that rely on Postman's separate scopes, which a test merges.
        record_accesses(self.test, &self.place, &usage.accesses);
        self.test.report.elements.add(true);
        let call = SandboxCall { scripts, phase, usage, raw_request, changed_variables };
        self.sandbox.add_call(self.test, request, &call)
    }
}

fn raw_request(definition: &Value) -> RawRequest {
    let headers = enabled_entries(&definition["header"]);
    RawRequest {
        // A request can consist of just its URL.
        url: url_text(definition.get("url").unwrap_or(definition)),
        headers: headers.map(|(name, entry)| (name, text_of(&entry["value"]))).collect(),
        body: definition["body"]["raw"].as_str().map(str::to_owned),
    }
}

/// Whether a setting asks for what a test does anyway.
fn is_default_setting(name: &str, value: &Value) -> bool {
    match value {
        Value::Bool(is_on) if name == "strictSSL" => *is_on,
        Value::Bool(is_on) => !is_on,
        // A setting such as `disabledSystemHeaders` is a set of switches.
        Value::Object(switches) => switches.values().all(|is_on| is_on == false),
        _ => false,
    }
}

fn scripts_test_status(inherited: &Inherited<'_>) -> bool {
    inherited.scripts.iter().any(|script| {
        script.phase == Phase::AfterResponse
            && STATUS_TESTS.iter().any(|piece| script.code.contains(piece))
    })
}

/// Whether checks read the status, and all of them come from within an `if` of a script. Such a
/// check has the form `!(condition) || assertion`.
fn has_only_conditional_status_checks(request: &Request) -> bool {
    let conditions = request.checks.iter().map(|check| check.condition.as_str());
    let on_status: Vec<&str> = conditions.filter(|condition| reads_status(condition)).collect();

    !on_status.is_empty()
        && on_status.iter().all(|condition| condition.starts_with("!(") && condition.contains("||"))
}
