//! Generates and compiles the test for `hyperscale run URL`, which repeats a single request, and the
//! one for a file of URLs, which sends them in turn.

use std::path::Path;

use hyperscale_import::UrlList;
use hyperscale_plan::limits::DATA_BYTES_MAX;
use hyperscale_plan::redact_credentials;
use hyperscale_protocol_http::{CREDENTIAL_ORIGINS_KEY, is_public_header};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_yaml::{Compiled, Diagnostic, Diagnostics, Severity};
use serde_json::{Value, json};
use url::Url;

use super::load_flags::load_for_url;
use super::settings::{TestKind, parse_headers, settings_from_flags};
use super::test_file::{AUTH_VARIABLE, TestFile};
use crate::flags::load::LoadArgs;
use crate::input::basic_auth::AuthenticatedUrl;

/// The name of the table that is generated from a file of URLs.
const URL_TABLE: &str = "list of URLs";
/// The beginning of the override that is generated from `--header`.
const HEADERS_OVERRIDE: &str = "defaults.headers=";

/// Generates a test with one request from a URL and flags, and compiles it.
pub(super) fn compile_url(source: &str, args: &LoadArgs) -> Result<Compiled, Failure> {
    let authenticated =
        AuthenticatedUrl::of(source, args.auth.as_deref()).map_err(Failure::invalid)?;
    let source = authenticated.url.as_str();

    let test = generate_test(source, args)?;
    compile_generated(test, source, authenticated.token, Vec::new(), args)
}

/// Whether a file is meant as a list of URLs, even if some of its lines are invalid.
pub(super) fn is_url_list(source: &str, file: &TestFile) -> bool {
    // The text may have been cut off within a character.
    let text = hyperscale_charset::decode_lossy(&file.text).with_line_feeds();
    UrlList::recognizes(&text)
        || (source.ends_with(".txt") && !text.contains(": ") && !text.contains('{'))
}

/// Generates a test whose iterations send the URLs of a file in turn, and compiles it.
pub(super) fn compile_url_list(
    source: &str,
    file: &TestFile,
    args: &LoadArgs,
) -> Result<Compiled, Failure> {
    if args.environment.is_some() || !args.adjust.env_files.is_empty() {
        return Err(Failure::invalid(
            "--environment and --env-file are for test files, not for URLs",
        ));
    }
    let invalid = |error: &dyn std::error::Error| Failure::caused(Exit::Invalid, source, error);
    let bytes = file.read_whole(source, DATA_BYTES_MAX)?;
    let text = hyperscale_charset::decode(&bytes).map_err(|error| invalid(&error))?;
    let mut list = UrlList::parse(&text.with_line_feeds()).map_err(|error| invalid(&error))?;

    let mut step = json!({ "name": "${urls.name}", "http": { "method": "${urls.method}", "url": "${urls.url}" } });
    if let Some(body) = &args.body {
        add_body(&mut step, body, &args.headers)?;
    }
    let mut test = settings_from_flags(TestKind::Url, args)?;
    test["name"] = json!(
        Path::new(source)
            .file_stem()
            .filter(|_| source != "-")
            .map_or("urls".into(), |stem| stem.to_string_lossy())
    );
    test["data"] = json!({ "urls": { "csv": URL_TABLE, "delimiter": "," } });
    test["workflows"] = json!({ "main": { "load": load_for_url(args)?, "steps": [step] } });
    settle_target(source, &mut list, args)?;
    if let Some(target) = &list.target {
        test["target"] = json!(target);
    }

    let token =
        AuthenticatedUrl::of("http://host", args.auth.as_deref()).map_err(Failure::invalid)?.token;
    let table = (URL_TABLE.to_owned(), list.to_table(&method_of(args)).into_bytes());
    compile_generated(test, source, token, vec![table], args)
}

/// The last value of `--set target=`.
fn new_target(args: &LoadArgs) -> Option<&str> {
    args.sets.iter().rev().find_map(|set| set.strip_prefix("target="))
}

/// Decides whether the most frequent origin of a list is its target, which gets the credentials and
/// which a new target replaces. Refuses the flags that would depend on a guess.
fn settle_target(source: &str, list: &mut UrlList, args: &LoadArgs) -> Result<(), Failure> {
    let origins = Vec::from_iter(list.origins().into_keys());
    if origins.is_empty() && new_target(args).is_none() {
        return Err(Failure::invalid(format!("{source} has only paths; add --set target=URL")));
    }
    if origins.len() < 2 {
        return Ok(());
    }

    let several = format!("{source} has several origins ({})", origins.join(", "));
    if new_target(args).is_some() {
        return Err(Failure::invalid(format!(
            "{several}, and a new target would replace only one of them; split the file"
        )));
    }

    // If the list does not begin with that origin, it may be a CDN, which must get no credentials.
    let sets = |path: &str| args.sets.iter().any(|set| set.starts_with(path));
    let has_credentials = args.auth.is_some()
        || parse_headers(&args.headers)?.iter().any(|(name, _)| !is_public_header(name))
        || ["defaults.auth", "defaults.headers", "defaults="].into_iter().any(sets);
    if !has_credentials || list.begins_with_target() {
        return Ok(());
    }
    if !sets(CREDENTIAL_ORIGINS_KEY) {
        return Err(Failure::invalid(format!(
            "{several}; name the one that gets the credentials with --set {CREDENTIAL_ORIGINS_KEY}=ORIGIN"
        )));
    }
    if list.has_paths() {
        return Err(Failure::invalid(format!(
            "{several}, so it is not clear where its paths go; write them as whole URLs"
        )));
    }
    list.target = None;
    Ok(())
}

/// `auth_token` has the credentials for basic authentication, and `files` the generated data.
fn compile_generated(
    mut test: Value,
    source: &str,
    auth_token: Option<String>,
    files: Vec<(String, Vec<u8>)>,
    args: &LoadArgs,
) -> Result<Compiled, Failure> {
    if auth_token.is_some() {
        add_basic_auth(&mut test)?;
    }

    // The headers become an override, so that the compiler knows that they come from outside.
    let headers =
        test.pointer_mut("/defaults/headers").map(|headers| std::mem::replace(headers, json!({})));
    let mut sets = Vec::from_iter(headers.map(|headers| format!("{HEADERS_OVERRIDE}{headers}")));
    sets.extend(args.overrides());

    // JSON is valid YAML, so the usual compiler can read it.
    let mut file = TestFile::of_text(&test.to_string(), source, Path::new("."));
    file.auth_token = auth_token;
    file.generated_files = files;
    let mut compiled = file.compile_with(&sets, args, flag_errors)?;

    hide_generated_file(&mut compiled, source);
    compiled.warnings.extend(untyped_body_warning(args));
    Ok(compiled)
}

fn generate_test(source: &str, args: &LoadArgs) -> Result<Value, Failure> {
    let url = Url::parse(source).map_err(|error| {
        let shown = redact_credentials(source);
        Failure::caused(Exit::Invalid, &format!("invalid URL `{shown}`"), &error)
    })?;
    let load = load_for_url(args)?;
    let step = request_step(source, url.path(), args)?;

    // The name includes the port, so that the history keeps the servers on one host apart.
    let tested = new_target(args).and_then(|target| Url::parse(target).ok());
    let tested = tested.as_ref().unwrap_or(&url);
    let port = tested.port().map_or_else(String::new, |port| format!(":{port}"));
    let name = format!("{}{port}", tested.host_str().unwrap_or("target"));

    let mut test = settings_from_flags(TestKind::Url, args)?;
    test["name"] = json!(name);
    test["workflows"] = json!({ "main": { "load": load, "steps": [step] } });
    // A new target then moves the URL, as it does in a test file.
    if new_target(args).is_some() {
        test["target"] = json!(url.origin().ascii_serialization());
    }
    Ok(test)
}

/// As in curl, a body makes `POST` the default method.
fn method_of(args: &LoadArgs) -> String {
    let default_method = if args.body.is_some() { "POST" } else { "GET" };
    args.method.as_deref().unwrap_or(default_method).to_ascii_uppercase()
}

/// Builds the only step of the test.
fn request_step(url: &str, url_path: &str, args: &LoadArgs) -> Result<Value, Failure> {
    let method = method_of(args);
    let mut step = json!({ "http": { "method": method, "url": url } });

    // The name omits the host, which is in the test's name. A URL with placeholders keeps the
    // default name, because parsing has percent-encoded them in `url_path`.
    if !url.contains("${") {
        step["name"] = json!(format!("{method} {url_path}"));
    }
    if let Some(body) = &args.body {
        add_body(&mut step, body, &args.headers)?;
    }
    Ok(step)
}

/// Adds the value of `--body`, which is either `@FILE` or text. JSON text gets its content type.
fn add_body(step: &mut Value, body: &str, headers: &[String]) -> Result<(), Failure> {
    if let Some(path) = body.strip_prefix('@') {
        std::fs::File::open(path).map_err(|error| {
            Failure::caused(Exit::Invalid, &format!("cannot read the body from {path}"), &error)
        })?;
        step["file"] = json!(path);
        return Ok(());
    }

    step["text"] = json!(body);
    let is_json = matches!(serde_json::from_str(body), Ok(Value::Object(_) | Value::Array(_)));
    let has_type =
        headers.iter().any(|header| header.to_ascii_lowercase().starts_with("content-type"));
    if is_json && !has_type {
        step["headers"] = json!({ "content-type": "application/json" });
    }
    Ok(())
}

/// Sends the credentials as a secret, which keeps them out of the plan and of all results.
fn add_basic_auth(test: &mut Value) -> Result<(), Failure> {
    let header = &mut test["defaults"]["headers"]["authorization"];
    if !header.is_null() {
        let message =
            "basic authentication and an `authorization` header exclude each other; use either";
        return Err(Failure::invalid(message));
    }

    *header = json!("Basic ${secrets.basic_auth}");
    test["secrets"] = json!({ "basic_auth": { "env": AUTH_VARIABLE } });
    Ok(())
}

/// Removes all references to the generated test file, which the user has never seen.
fn hide_generated_file(compiled: &mut Compiled, name: &str) {
    compiled.plan.source = None;
    // The URL or `--auth` has the credentials, and the user knows no variable for them.
    if let Some(invocation) = &mut compiled.plan.invocation {
        **invocation =
            hyperscale_plan::Invocation { public: invocation.public.take(), ..Default::default() };
    }
    compiled.files.remove(name);

    // There is no file that could declare secrets.
    compiled.warnings.retain(|warning| warning.link != Some("secrets"));
    for warning in compiled.warnings.iter_mut().filter(|warning| !points_at_flag(warning)) {
        warning.location = None;
        warning.link = None;
    }
}

/// Returns a warning if the body comes from a file, and no flag sets its content type.
fn untyped_body_warning(args: &LoadArgs) -> Option<Diagnostic> {
    let path = args.body.as_deref()?.strip_prefix('@')?;
    let mut flags = args.headers.iter().chain(&args.sets);
    let has_type = flags.any(|flag| flag.to_ascii_lowercase().contains("content-type"));

    (!has_type).then(|| Diagnostic {
        severity: Severity::Warning,
        message: format!(
            "{path} is sent without a content type; add one, such as \
             -H 'content-type: application/json'"
        ),
        location: None,
        notes: Vec::new(),
        link: None,
    })
}

/// Reports the errors of a test built from flags, without excerpts of its generated source.
fn flag_errors(errors: &Diagnostics) -> Failure {
    let messages: Vec<String> = errors
        .items
        .iter()
        .map(|error| if points_at_flag(error) { error.to_string() } else { error.one_line() })
        .collect();
    Failure::invalid(messages.join("\n"))
}

/// Whether the diagnostic points at the value of a `--set` or `--threshold` that the user has typed.
fn points_at_flag(diagnostic: &Diagnostic) -> bool {
    diagnostic.location.as_ref().is_some_and(|place| {
        place.file.starts_with("--") && !place.text.starts_with(HEADERS_OVERRIDE)
    })
}
