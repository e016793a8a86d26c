//! The parts of plans that 0.2.0 added. A worker of 0.1.0 reads the same format, so it would ignore
//! some of them, and fail on others.
//!
//! This list is frozen. Later additions are capabilities, which the compilers derive.

use hyperscale_plan::expr::{Expr, Function, Value, Var};
use hyperscale_plan::{
    Action, CaptureFrom, DnsFamily, JsonTemplate, OnMax, Per, Plan, ProxyKind, RequestStep, Step,
};

use crate::first_match::first_match;

/// The protocols of 0.1.0, each with the keys that 0.2.0 added to it.
const PROTOCOLS: [(&str, &[&str]); 8] = [
    ("http", &["oauth2", "submit", "resources", "having"]),
    ("graphql", &[]),
    ("grpc", &[]),
    ("websocket", &["redirects"]),
    ("tcp", &[]),
    ("udp", &["psk"]),
    ("redis", &[]),
    ("plugin", &[]),
];

/// Names a part of the test that workers of 0.1.0 do not know, if it has one.
#[must_use]
pub fn feature_added_in_0_2(plan: &Plan) -> Option<String> {
    if let Some(setting) = addition_in_settings(plan) {
        return Some(setting.to_owned());
    }
    plan.workflows
        .iter()
        .find_map(|workflow| first_match(workflow, addition_in_step, addition_in_expr))
}

fn addition_in_settings(plan: &Plan) -> Option<&'static str> {
    let net = &plan.net;
    let proxy = net.proxy.as_ref();
    let traces = plan.protocols.get("http").and_then(|settings| settings.get("traces"));

    let settings = [
        // The API for scripts has changed so much that every script counts as new.
        (!plan.scripts.is_empty(), "a script"),
        (plan.data.iter().any(|source| source.per != Per::Iteration), "`per: vu`"),
        (plan.workflows.iter().any(|workflow| workflow.ceiling.is_some()), "`ceiling`"),
        (!plan.run.observe.scrape.is_empty() || traces.is_some(), "`observe`"),
        (net.tls.resume, "`tls.resume`"),
        (net.dns.prefer != DnsFamily::default(), "a preferred address family"),
        (net.renews_connections, "new connections for each iteration"),
        (proxy.is_some_and(|proxy| proxy.kind != ProxyKind::default()), "a SOCKS proxy"),
        (proxy.is_some_and(|proxy| proxy.credentials_secret.is_some()), "a proxy with credentials"),
    ];
    settings.into_iter().find(|(is_used, _)| *is_used).map(|(_, name)| name)
}

fn addition_in_step(step: &Step) -> Option<String> {
    let key = match &step.action {
        Action::Assert(_) => "assert",
        Action::Fail(_) => "fail",
        Action::While { on_max, .. } if *on_max != OnMax::default() => "on_max",
        Action::Request(request) => addition_in_request(request)?,
        _ => return None,
    };
    Some(format!("`{key}`"))
}

/// Names the request's protocol if it is new, or else its first new key or kind of capture.
fn addition_in_request(RequestStep { call, captures, .. }: &RequestStep) -> Option<&str> {
    let Some((_, added)) = PROTOCOLS.iter().find(|(name, _)| *name == call.protocol) else {
        return Some(&call.protocol);
    };

    let JsonTemplate::Object(keys) = &call.keys else { return None };
    let key = keys.iter().map(|(key, _)| key.as_str()).find(|key| added.contains(key));
    key.or_else(|| {
        captures.iter().find_map(|capture| match capture.from {
            CaptureFrom::Css(_) => Some("css"),
            CaptureFrom::Xpath(_) => Some("xpath"),
            CaptureFrom::Url => Some("url"),
            _ => None,
        })
    })
}

fn addition_in_expr(expr: &Expr) -> Option<String> {
    use Function::{
        Base64Decode, Cookie, Css, CssAll, Fake, HtmlDecode, HtmlEncode, JwtDecode, Replace, Split,
        UrlDecode, Xpath, XpathAll,
    };
    match expr {
        Expr::Var(Var::Url) => Some("`url`".to_owned()),
        Expr::Literal(Value::Written(_)) => Some("a number with more than 15 digits".to_owned()),
        Expr::Call(
            function @ (Base64Decode | Cookie | Css | CssAll | Fake | HtmlDecode | HtmlEncode
            | JwtDecode | Replace | Split | UrlDecode | Xpath | XpathAll),
            _,
        ) => serde_json::json!(function).as_str().map(|name| format!("`{name}()`")),
        _ => None,
    }
}
