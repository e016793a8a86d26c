//! Builds the section `defaults`, so that the steps need not repeat what all requests share.

use std::collections::BTreeMap;

use hyperscale_protocol_http::is_public_header;

use super::keys::{render_auth, render_fields};
use super::mapping::Mapping;
use crate::fields::{Fields, is_grouped_by_name};
use crate::model::Test;
use crate::report::Report;
use crate::request::{Auth, Body, Request};
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;

/// Returns the section `defaults`, and removes from the requests what they no longer need to say.
pub(super) fn extract(test: &mut Test<'_>) -> Yaml {
    test.each_step(|test, step| {
        if let Step::Request(request) = step {
            remove_implied_content_type(request, &mut test.report);
        }
    });
    // Default credentials go only to the target, so requests to other origins must keep their own.
    let mut has_one_origin = true;
    each_request(test, &mut |request| {
        has_one_origin &= request.url.literal_prefix().starts_with('/')
    });
    let headers = take_common_headers(test, has_one_origin);
    let auth = if has_one_origin { take_common_auth(test) } else { None };

    let static_hosts =
        test.hosts.iter().filter_map(|(host, addresses)| Some((host, addresses.clone()?)));
    let net = Mapping::default().with("resolve", Yaml::map(static_hosts)).with_all(&test.net);

    Mapping::default()
        .with("headers", render_fields(&headers))
        .with("auth", auth.as_ref().map(render_auth))
        .with_all(&test.defaults)
        .with("http", Yaml::map(test.http.clone()))
        .with("net", net.into_map())
        .with("tls", Yaml::map(test.tls.clone()))
        .into_block()
}

/// Removes the header `content-type` if the HTTP client derives it from the kind of body.
fn remove_implied_content_type(request: &mut Request, report: &mut Report) {
    let implied = match &request.body {
        Body::Json(_) => "application/json",
        Body::Form(_) => "application/x-www-form-urlencoded",
        Body::Multipart(parts) => {
            if !is_grouped_by_name(parts) {
                report
                    .note_difference(&request.place, "parts with the same name are sent in a row");
            }
            remove_multipart_content_type(request, report);
            return;
        }
        _ => return,
    };

    request
        .headers
        .retain(|(name, value)| name != "content-type" || value.as_literal() != Some(implied));
}

/// The header of a multipart body never stays, because the HTTP client chooses its own boundary.
fn remove_multipart_content_type(request: &mut Request, report: &mut Report) {
    if let Some(content_type) = request.header("content-type")
        && !content_type.literal_prefix().starts_with("multipart/form-data")
    {
        let message = "parts are sent as `multipart/form-data`, whatever the header says";
        report.note_difference(&request.place, message);
    }
    request.remove_header("content-type");
}

/// Returns the default headers, and removes them from the requests that have the same value. A test
/// with a single request gets no defaults.
fn take_common_headers(test: &mut Test<'_>, has_one_origin: bool) -> Fields {
    let mut headers_by_request = Vec::new();
    each_request(test, &mut |request| headers_by_request.push(request.headers.clone()));
    let [first_headers, _, ..] = headers_by_request.as_slice() else { return Fields::new() };

    let mut common = Fields::new();
    for (name, _) in first_headers {
        // The content type describes a body, so it stays with that body.
        if name != "content-type"
            && let Some(value) = default_value(name, &headers_by_request)
            && (has_one_origin
                || (is_public_header(name) && !value.to_template().contains("secrets.")))
        {
            common.push((name.clone(), value.clone()));
        }
    }

    each_request(test, &mut |request| request.headers.retain(|header| !common.contains(header)));
    common
}

/// Returns the most frequent value of a header, if it can be the default. Every request must have
/// the header exactly once, so that each one either uses the default or overrides it.
fn default_value<'a>(name: &str, headers_by_request: &'a [Fields]) -> Option<&'a Text> {
    let values: Vec<&Text> = headers_by_request
        .iter()
        .map(|headers| sole_value(headers, name))
        .collect::<Option<_>>()?;

    let mut counts = BTreeMap::<String, usize>::new();
    for value in &values {
        *counts.entry(value.to_template()).or_default() += 1;
    }
    // The last maximum wins, so reversing resolves ties in favor of the earliest request.
    let most_frequent = *values.iter().rev().max_by_key(|value| counts[&value.to_template()])?;
    let count = counts[&most_frequent.to_template()];

    // A placeholder must be in all requests: a value from a response may be missing for the first.
    let is_in_all_requests = count == values.len();
    let is_repeated_literal = count > 1 && most_frequent.as_literal().is_some();
    (is_in_all_requests || is_repeated_literal).then_some(most_frequent)
}

/// Returns the value of a header that occurs exactly once.
fn sole_value<'a>(headers: &'a Fields, name: &str) -> Option<&'a Text> {
    let mut matching = headers.iter().filter(|(known, _)| known == name);
    let (_, value) = matching.next()?;
    matching.next().is_none().then_some(value)
}

/// If there are several requests and all have the same `auth`, removes and returns it.
fn take_common_auth(test: &mut Test<'_>) -> Option<Auth> {
    // `defaults.auth` would apply to WebSockets too.
    let mut has_websockets = false;
    test.each_step(|_, step| has_websockets |= matches!(step, Step::WebSocket { .. }));
    if has_websockets {
        return None;
    }

    let mut auth_by_request = Vec::new();
    each_request(test, &mut |request| auth_by_request.push(request.auth.clone()));
    let (first, others) = auth_by_request.split_first()?;
    if others.is_empty() || others.iter().any(|auth| auth != first) {
        return None;
    }

    each_request(test, &mut |request| request.auth = None);
    first.clone()
}

/// Visits the HTTP requests, without the handshakes of WebSockets.
fn each_request(test: &mut Test<'_>, visit: &mut dyn FnMut(&mut Request)) {
    test.each_step(|_, step| {
        if let Step::Request(request) = step {
            visit(request);
        }
    });
}
