//! The parts of plans that 0.2.0 added. A worker of 0.1.0 reads the same format, so it would ignore
//! some of them, and fail on others.
//!
//! This list is frozen. Later additions are capabilities, which the compilers derive.

use hyperscale_plan::expr::{Expr, Function, Value, Var};
use hyperscale_plan::{
    Action, CaptureFrom, DnsFamily, JsonTemplate, OnMax, Per, Plan, ProxyKind, RequestStep, Step,
    walk,
};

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
pub fn addition_in(plan: &Plan) -> Option<String> {
    let (net, proxy) = (&plan.net, plan.net.proxy.as_ref());
    let traces = plan.protocols.get("http").and_then(|settings| settings.get("traces"));
    let settings = [
        // Too much of their API has changed to tell scripts apart.
        (!plan.scripts.is_empty(), "a script"),
        (plan.data.iter().any(|source| source.per != Per::Iteration), "`per: vu`"),
        (plan.workflows.iter().any(|workflow| workflow.ceiling.is_some()), "`ceiling`"),
        (!plan.run.observe.scrape.is_empty() || traces.is_some(), "`observe`"),
        (net.tls.resume, "`tls.resume`"),
        (net.dns.prefer != DnsFamily::default(), "a preferred address family"),
        (net.renews_connections, "new connections for each iteration"),
        (proxy.is_some_and(|it| it.kind != ProxyKind::default()), "a SOCKS proxy"),
        (proxy.is_some_and(|it| it.credentials_secret.is_some()), "a proxy with credentials"),
    ];
    let mut found = settings.iter().find(|(is_used, _)| *is_used).map(|it| it.1.to_owned());
    for workflow in &plan.workflows {
        walk::steps(workflow, &mut |step| found = found.take().or_else(|| of_step(step)));
        walk::expressions(workflow, &mut |expr| found = found.take().or_else(|| of_expr(expr)));
    }
    found
}

fn of_step(step: &Step) -> Option<String> {
    let key = match &step.action {
        Action::Assert(_) => "assert",
        Action::Fail(_) => "fail",
        Action::While { on_max, .. } if *on_max != OnMax::default() => "on_max",
        Action::Request(request) => of_request(request)?,
        _ => return None,
    };
    Some(format!("`{key}`"))
}

fn of_request(RequestStep { call, captures, .. }: &RequestStep) -> Option<&str> {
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

fn of_expr(expr: &Expr) -> Option<String> {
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
