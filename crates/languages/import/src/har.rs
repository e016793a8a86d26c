//! Imports an HTTP Archive (HAR) recording as one workflow that repeats the user's session.
//!
//! 1. [`select`] picks the entries that the test sends. It joins each request with its redirects
//!    and its final response into an [`Exchange`].
//! 2. [`request`] translates each exchange into a request with checks.
//! 3. [`forms`] turns the requests that came from HTML forms into `submit` steps.
//! 4. [`correlate()`] replaces the values that the server issued, such as tokens, with captures.
//! 5. [`outcome`] adds checks that tell a successful write from a refused one.
//! 6. [`typed`] marks the values that the user typed, which become variables.
//! 7. [`grouping`] makes a group of steps for each action of the user, with pauses in between.

mod forms;
mod grouping;
mod outcome;
mod request;
mod rpc;
mod typed;

use std::collections::BTreeSet;

pub(crate) use self::outcome::require_typed_texts;
use crate::correlate::correlate;
use crate::model::{Test, Workflow};
use crate::recording::exchange::Exchange;
use crate::recording::format::{Archive, Entry, Log};
use crate::recording::select;
use crate::request::Request;
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;

/// Maximum number of messages that a WebSocket step sends.
const MESSAGES_MAX: usize = 20;
/// The opcode of a WebSocket frame with text.
const TEXT_OPCODE: i32 = 1;
/// The name under which Chrome's developer tools export a recording.
const CHROME_CREATOR: &str = "WebInspector";

/// The input is not JSON with the structure of a HAR file.
#[derive(Debug, thiserror::Error)]
#[error("it is not a valid HAR: {0}")]
pub(crate) struct HarError(#[from] serde_json::Error);

/// Adds the session in a recording to a test.
pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), HarError> {
    let Archive { log } = serde_json::from_str(text)?;
    let issued_cookies = issued_cookie_names(&log.entries);

    // The two lists correspond by index.
    let mut exchanges = Vec::new();
    let mut requests = Vec::new();
    // The selection leaves out entries such as static files and requests to other sites. It also
    // proposes the test's target.
    for exchange in select::exchanges(&log.entries, test) {
        let request = request::translate(&exchange, &issued_cookies, test);
        // A request is reported and left out if it is invalid, or if the test has too many.
        if let Some(request) = test.admit_request(request) {
            exchanges.push(exchange);
            requests.push(request);
        }
    }
    note_missing_responses(&exchanges, test);
    note_sanitized_export(&log, &issued_cookies, test);

    if test.options.recognizes_forms {
        forms::recognize(&exchanges, &mut requests, test);
    }
    let mut workflow_steps = correlate(&exchanges, &mut requests, test);
    outcome::check_writes(&exchanges, &mut requests, test);
    typed::mark(&exchanges, &mut requests, test);
    note_shared_cookies(&requests, test);

    let mut steps = Vec::new();
    for (exchange, request) in exchanges.iter().zip(requests) {
        if exchange.is_websocket() {
            steps.push(websocket_step(exchange, request, test));
        } else {
            steps.push(request.into());
        }
    }
    workflow_steps.extend(grouping::group_by_user_action(&exchanges, steps, test.options));
    add_workflow(workflow_steps, test);
    Ok(())
}

/// Returns the names of the cookies that any response of the recording sets.
fn issued_cookie_names<'a>(entries: &'a [Entry<'_>]) -> BTreeSet<&'a str> {
    entries.iter().flat_map(|entry| entry.response.cookies()).map(|(name, _)| name).collect()
}

fn note_missing_responses(exchanges: &[Exchange<'_>], test: &mut Test<'_>) {
    for exchange in exchanges {
        if exchange.text.is_empty() && exchange.last().response.content.size > 0.0 {
            let note = "the recording lacks the response, so no value can be taken from it";
            test.report.note_difference(&exchange.place, note);
        }
    }
}

fn note_sanitized_export(log: &Log<'_>, issued_cookies: &BTreeSet<&str>, test: &mut Test<'_>) {
    let sends_cookies = log.entries.iter().any(|entry| entry.request.header("cookie").is_some());
    if log.creator.name == CHROME_CREATOR && !sends_cookies && issued_cookies.is_empty() {
        let note = "the recording has no cookies; Chrome leaves them and `authorization` out \
                    unless you export with sensitive data";
        test.report.note_difference("", note);
    }
}

/// Notes the cookies that still have their recorded values after correlation.
fn note_shared_cookies(requests: &[Request], test: &mut Test<'_>) {
    let headers = requests.iter().filter_map(|request| request.header("cookie"));
    for cookie in headers.flat_map(|header| header.split(';', usize::MAX)) {
        let (name, value) = cookie.split_once('=');
        if value.as_ref().and_then(Text::as_literal).is_some() {
            let note = "a cookie is older than the recording, so all VUs share it; record from \
                        before the login";
            test.report.note_difference(name.literal_prefix(), note);
        }
    }
}

/// Returns a step that opens a WebSocket, and sends the first text messages that the browser sent.
fn websocket_step(exchange: &Exchange<'_>, handshake: Request, test: &mut Test<'_>) -> Step {
    let sent = exchange.first().messages.iter().filter(|message| message.kind == "send");
    let texts = sent.clone().filter(|message| message.opcode == TEXT_OPCODE);
    let messages: Vec<Text> =
        texts.take(MESSAGES_MAX).map(|message| (*message.data).into()).collect();

    let note = format!(
        "a WebSocket sends its first {MESSAGES_MAX} text messages at once; add `expect` to wait \
         for replies"
    );
    test.report.note_difference(&exchange.place, &note);
    test.report.elements.found += sent.count();
    test.report.elements.translated += messages.len();

    // Applications also pass tokens as subprotocols, so the values are not copied into the test.
    if exchange.first().request.header("sec-websocket-protocol").is_some() {
        let note = "left out: the subprotocols of a WebSocket; add them under `subprotocols`";
        test.report.note_difference(&exchange.place, note);
    }
    Step::WebSocket { request: Box::new(handshake), messages }
}

/// Adds a workflow in which each iteration is a new session, which ends at its first failure.
fn add_workflow(steps: Vec<Step>, test: &mut Test<'_>) {
    let mut workflow = Workflow::single_iteration("session", steps);
    workflow.keys.push(("on_error", Yaml::plain("end-iteration")));
    test.workflows.push(workflow);

    // A redirect that was not recorded, such as to a login, is a failure.
    test.http.extend([("cookies", Yaml::plain("per-iteration")), ("redirects", Yaml::plain(0))]);
}
