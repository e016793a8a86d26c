//! HTTP Archive (HAR) recordings: user actions become groups of steps, with pauses.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::value::RawValue;

use crate::expression::string_literal;
use crate::model::{Test, Workflow};
use crate::names::{is_id_segment, is_secret, looks_random, numbered_word, short_path_name};
use crate::recording::format::{Archive, Entry, PostData};
use crate::recording::select;
use crate::recording::select::Exchange;
use crate::request::{Body, Part, Request};
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;
use crate::{correlate, multipart};

/// Shorter waits are caused by the browser, not the user. Longer ones are capped.
const PAUSES_MS: std::ops::RangeInclusive<u64> = 500..=60_000;

/// Whether a header describes the browser's state rather than the request.
fn is_browser_header(name: &str) -> bool {
    const NAMES: [&str; 14] = [
        "accept-encoding",
        "connection",
        "host",
        "cache-control",
        "pragma",
        "priority",
        "te",
        "dnt",
        "upgrade",
        "upgrade-insecure-requests",
        "if-none-match",
        "if-modified-since",
        "proxy-connection",
        "alt-used",
    ];
    let name = name.to_ascii_lowercase();
    name.starts_with("sec-") || NAMES.contains(&&*name)
}

fn set_body(test: &mut Test<'_>, request: &mut Request, data: &PostData<'_>) {
    let kind =
        request.header("content-type").map_or(&*data.mime_type, Text::literal_prefix).to_owned();
    let is_multipart = kind.starts_with("multipart/form-data");
    let place = &request.place;
    if data.encoding == "base64"
        && let Ok(bytes) = STANDARD.decode(&*data.text)
    {
        request.body = Body::File(test.add_file("body.bin", bytes));
    } else if let Some(parts) =
        is_multipart.then(|| multipart::parts(test, place, &kind, &data.text)).flatten()
    {
        request.body = Body::Multipart(parts);
    } else if !data.text.is_empty() {
        if data.text.contains('\u{fffd}') {
            test.report.note_difference(
                place,
                "the recording has damaged a binary body; replace it with a `file`",
            );
        }
        request.set_body((*data.text).into(), &data.mime_type);
    } else if is_multipart {
        let parts = data.params.iter().map(|it| {
            let part = match &it.file_name {
                Some(name) => {
                    multipart::file_part(test, place, name, it.content_type.as_deref(), &it.value)
                }
                None => Part::Text { text: (*it.value).into(), content_type: None },
            };
            (it.name.to_string(), part)
        });
        request.body = Body::Multipart(parts.collect());
    } else if !data.params.is_empty() {
        request.body = Body::Form(
            data.params.iter().map(|it| (it.name.to_string(), (*it.value).into())).collect(),
        );
    }
}

/// A condition that the final URL has this path, whatever its IDs are.
fn ends_at(url: &str) -> Option<String> {
    let url = url::Url::parse(url).ok()?;
    let segments = url.path().split(';').next()?.split('/');
    let segments = segments.map(|it| match numbered_word(it) {
        _ if is_id_segment(it) => "[^/]+".to_owned(),
        Some((word, _)) => format!("{word}[0-9]+"),
        None => regex::escape(it).replace("\\-", "-"),
    });
    let path = segments.collect::<Vec<_>>().join("/");
    Some(format!(
        "url.matches({})",
        string_literal(&format!("{}{path}($|[?;])", if path == "/" { "//[^/]+" } else { "" }))
    ))
}

fn add_checks(request: &mut Request, exchange: &Exchange<'_>) {
    // The test has no cache, so it gets the whole response.
    let status = if exchange.status() == 304 { 200 } else { exchange.status() };
    request.checks.push(format!("status == {status}").into());
    if exchange.hops.len() > 1 {
        request.redirects = Some((exchange.hops.len() - 1).min(100));
        request.checks.extend(ends_at(exchange.url()).map(Into::into));
    }
    // Some applications report a failure only in the body.
    let keys: BTreeMap<String, &RawValue> =
        serde_json::from_str(&exchange.text).unwrap_or_default();
    for key in ["success", "ok"]
        .into_iter()
        .filter(|it| keys.get(*it).is_some_and(|it| it.get() == "true"))
    {
        request.checks.push(format!("json(\"$.{key}\") == true").into());
    }
}

/// What a request is about. Many applications have one script, and choose by a parameter.
fn subject_of(request: &Request, url: &str) -> String {
    let body = if let Body::Form(fields) = &request.body { &fields[..] } else { &[] };
    let path = url::Url::parse(url).map(|it| it.path().to_owned()).unwrap_or_default();
    let value = |(name, value): &(String, Text)| {
        let value = value
            .as_literal()
            .filter(|it| (2..40).contains(&it.len()) && (it.contains('/') || !is_id_segment(it)))?;
        let is_script = path.ends_with('/') || path.contains('.');
        (is_script && ["controller", "action", "rest_route", "route"].contains(&&**name)).then(
            || {
                short_path_name(
                    value.split('?').next().unwrap_or_default().trim_end_matches("Controller"),
                )
            },
        )
    };
    let chosen: Vec<String> = request.query.iter().chain(body).filter_map(value).take(2).collect();
    if chosen.is_empty() { short_path_name(&path) } else { chosen.join(" ") }
}

/// The cookies of a request that no response of the recording sets.
fn earlier_cookies(test: &mut Test<'_>, entry: &Entry<'_>, set: &BTreeSet<&str>) -> String {
    let lines = entry.request.headers.iter().filter(|it| it.name.eq_ignore_ascii_case("cookie"));
    let pairs =
        lines.flat_map(|line| line.value.split(';')).filter_map(|pair| pair.trim().split_once('='));
    let mut kept = Vec::new();
    for (name, value) in pairs.filter(|(name, _)| !set.contains(name)) {
        if is_secret(name)
            || name.to_ascii_lowercase().contains("sess")
            || (looks_random(value) && !name.starts_with('_'))
        {
            kept.push(format!("{name}={value}"));
        } else {
            test.report
                .remark(name, "left out: cookies that no response sets, such as those of scripts");
        }
    }
    kept.join("; ")
}

fn request_of(
    test: &mut Test<'_>,
    exchange: &Exchange<'_>,
    cookies: &BTreeSet<&str>,
) -> Option<Request> {
    let entry = exchange.first();
    let mut request = Request::new(&exchange.place, &entry.request.method);
    let url = entry
        .request
        .url
        .strip_prefix("ws")
        .map_or(entry.request.url.to_string(), |rest| format!("http{rest}"));
    request.set_url(&url.as_str().into());
    // CSRF protection checks `origin`, and falls back to `referer`.
    let needs_referer = request.method != "GET" && entry.request.header("origin").is_none();
    for header in entry.request.headers.iter().filter(|it| !is_browser_header(&it.name)) {
        let value = match &*header.name.to_ascii_lowercase() {
            "referer" if needs_referer => header.value.split('?').next().unwrap_or_default(),
            "referer" | "cookie" => continue,
            _ => &header.value,
        };
        if let Err(why) = request.add_header(&header.name, value.into()) {
            test.report.note_difference(&exchange.place, &why.to_string());
        }
    }
    let earlier = earlier_cookies(test, entry, cookies);
    if !earlier.is_empty()
        && let Err(why) = request.add_header("cookie", earlier.as_str().into())
    {
        test.report.note_difference(&exchange.place, &why.to_string());
    }
    entry.request.post_data.iter().for_each(|data| set_body(test, &mut request, data));
    let has_type = request.method != "GET" && request.header("content-type").is_some();
    if request.body == Body::None
        && entry.request.header("content-length").map_or(has_type, |it| it != "0")
    {
        let hint =
            if exchange.is_redirected() { "; Safari omits it before a redirect" } else { "" };
        test.report.note_difference(
            &exchange.place,
            &format!("the recording lacks the body of a request{hint}"),
        );
    }
    let verb = match (&*request.method, exchange.is_page()) {
        _ if exchange.status() == 101 => "socket".to_owned(),
        ("GET", true) => "open".to_owned(),
        ("POST", true) => "submit".to_owned(),
        (method, _) => method.to_lowercase(),
    };
    request.name = format!("{verb} {}", subject_of(&request, &url));
    request.has_resources = test.options.has_resources && exchange.is_page();
    add_checks(&mut request, exchange);
    test.admit_request(request)
}

fn step_of(test: &mut Test<'_>, exchange: &Exchange<'_>, mut request: Request) -> Step {
    if exchange.status() != 101 {
        return request.into();
    }
    let sent = exchange.first().messages.iter().filter(|message| message.kind == "send");
    let (texts, others): (Vec<_>, Vec<_>) = sent.partition(|message| message.opcode == 1);
    test.report.note_difference(
        &exchange.place,
        "a WebSocket sends its first 20 text messages at once; add `expect` to wait for replies",
    );
    test.report.elements.found += texts.len() + others.len();
    test.report.elements.translated += texts.len().min(20);
    request.headers.retain(|(name, _)| name == "origin" || name == "cookie");
    Step::WebSocket {
        request: Box::new(request),
        messages: texts.iter().take(20).map(|message| (*message.data).into()).collect(),
    }
}

/// A group for each page or burst of requests, and the pauses between them.
fn grouped(timed: Vec<(&Exchange<'_>, Step)>) -> Vec<Step> {
    let (mut steps, mut group, mut busy_until) = (Vec::new(), Vec::<Step>::new(), None);
    let close = |group: &mut Vec<Step>, steps: &mut Vec<Step>| match &mut group[..] {
        [first, _, ..] => {
            let name = first
                .http_request()
                .and_then(|it| Some(it.name.split_once(' ')?.1.to_owned()))
                .unwrap_or_default();
            for request in group.iter_mut().filter_map(Step::http_request) {
                if let Some((verb, _)) = request.name.split_once(' ').filter(|it| it.1 == name) {
                    request.name = verb.to_owned();
                }
            }
            steps.push(Step::Group { name, steps: std::mem::take(group) });
        }
        _ => steps.append(group),
    };
    for (exchange, step) in timed {
        let waited = busy_until.map_or(0, |until| exchange.start.saturating_sub(until));
        let is_pause = waited >= *PAUSES_MS.start();
        if is_pause || exchange.is_page() {
            close(&mut group, &mut steps);
        }
        if is_pause {
            let unit = if waited < 3_000 { 100 } else { 1_000 };
            steps.push(Step::Plain {
                action: "pause",
                value: Yaml::millis((waited.min(*PAUSES_MS.end()) + unit / 2) / unit * unit),
            });
        }
        group.push(step);
        busy_until = busy_until.max(Some(exchange.end));
    }
    close(&mut group, &mut steps);
    steps
}

pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), String> {
    let archive: Archive<'_> =
        serde_json::from_str(text).map_err(|error| format!("it is not a valid HAR: {error}"))?;
    let entries = &archive.log.entries;
    let set = entries.iter().flat_map(|entry| entry.response.cookies());
    let cookies: BTreeSet<&str> = set.map(|(name, _)| name).collect();
    let (mut exchanges, mut requests) = (Vec::new(), Vec::new());
    for exchange in select::exchanges(entries, test) {
        if let Some(request) = request_of(test, &exchange, &cookies) {
            exchanges.push(exchange);
            requests.push(request);
        }
    }
    for exchange in
        exchanges.iter().filter(|it| it.text.is_empty() && it.last().response.content.size > 0.0)
    {
        test.report.note_difference(
            &exchange.place,
            "the recording lacks the response, so no value can be taken from it",
        );
    }
    let has_cookies = entries.iter().any(|entry| entry.request.header("cookie").is_some());
    if archive.log.creator.name == "WebInspector" && !has_cookies && cookies.is_empty() {
        test.report.note_difference("", "the recording has no cookies; Chrome leaves them and `authorization` out unless you export with sensitive data");
    }
    correlate::correlate(&exchanges, &mut requests, test);
    let pairs = requests
        .iter()
        .filter_map(|it| it.header("cookie"))
        .flat_map(|it| it.split(';', usize::MAX));
    for (name, _) in pairs
        .map(|it| it.split_once('='))
        .filter(|it| it.1.as_ref().and_then(Text::as_literal).is_some())
    {
        let what = "a cookie is older than the recording, so all VUs share it; record from before the login";
        test.report.note_difference(name.literal_prefix(), what);
    }
    let timed = exchanges
        .iter()
        .zip(requests)
        .map(|(exchange, request)| (exchange, step_of(test, exchange, request)));
    let mut workflow = Workflow::single_iteration("session", grouped(timed.collect()));
    workflow.keys.push(("on_error", Yaml::plain("end-iteration")));
    test.workflows.push(workflow);
    // A redirect that was not recorded, such as to a login, is a failure.
    test.http = vec![("cookies", Yaml::plain("per-iteration")), ("redirects", Yaml::plain(0))];
    Ok(())
}
