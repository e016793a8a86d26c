use std::collections::BTreeMap;

use hyperscale_expr::EvalError;
use hyperscale_plan::expr::Template;
use hyperscale_protocol::Context;
use proptest::prelude::*;

use super::from_step::EmptyScope;
use super::*;
use crate::http::call::{Auth, Body, HttpCall};

const CONTEXT: Context<'static> = Context {
    protocols: hyperscale_protocol::Registry(&[]),
    blobs: &BTreeMap::new(),
    compression: false,
    plugins: &[],
    credential_origins: &[],
};
const HEADERS: [(&str, &str); 2] = [("x-one", "1"), ("x-two", "2")];

/// A request whose every template renders to the same text.
fn step(text: &str, auth: Auth) -> HttpCall {
    HttpCall {
        method: "GET".to_owned(),
        url: Template::literal(&format!("http://h.example/{text}?{text}")),
        base: None,
        headers: HEADERS.map(|(name, _)| (name.to_owned(), Template::literal(text))).to_vec(),
        query: vec![(text.to_owned(), Template::literal(text))],
        body: Body::Empty,
        auth: Some(auth),
        ..HttpCall::default()
    }
}

fn made(step: &HttpCall) -> Result<PreparedRequest, EvalError> {
    let mut empty = EmptyScope::new();
    PreparedRequest::render(step, CONTEXT, &mut empty)
}

#[test]
fn a_redirect_keeps_default_credentials_for_trusted_origins_and_own_ones_for_their_origin() {
    let trusted = ["h.example", "listed.example"].map(|host| OriginPattern {
        is_tls: false,
        host: host.to_owned(),
        port: 80,
    });
    let mut call = step("a", Auth::Bearer(Template::literal("x")));
    call.headers.push(("x-public".to_owned(), Template::literal("a")));
    call.private = Some(Rc::new(PrivateParts {
        default_headers: vec!["x-one".to_owned()],
        own_headers: vec!["x-two".to_owned()],
        has_default_auth: true,
    }));
    let context = Context { credential_origins: &trusted, ..CONTEXT };
    let request = PreparedRequest::render(&call, context, &mut EmptyScope::new()).unwrap();

    for (location, expected, withheld) in [
        ("/y", "x-one x-two x-public authorization", None),
        ("http://listed.example/", "x-one x-public authorization", Some(Scope::Request)),
        ("https://listed.example/", "x-public", Some(Scope::Test)),
    ] {
        let next = request.redirected(302, location, &trusted, None).unwrap();

        let names: Vec<&str> = next.headers.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!((names.join(" ").as_str(), next.withheld), (expected, withheld), "{location}");
    }
}

#[test]
fn a_large_constant_body_is_never_copied() {
    let text = Template::literal(&"x".repeat(JOINED_BYTES_MAX + 1));
    let mut call = step("a", Auth::Bearer(Template::literal("x")));
    call.body = Body::Text(text);
    call.headers.push(("Content-Type".to_owned(), Template::literal("a/b")));
    let call = call.with_shared_body(CONTEXT);

    let (first, second) = (made(&call).unwrap(), made(&call).unwrap());

    let redirected = second.redirected(307, "/b", &[], None).unwrap();
    let in_http2 = first.http2_with(None, Some(b"a=1"), None);
    let place = first.deferred_body().parts[0].as_ptr();
    assert_eq!(
        [redirected.deferred_body().parts[0].as_ptr(), in_http2.body.parts()[0].as_ptr()],
        [place; 2]
    );
    assert!(first.to_bytes(Some(b"a=1"), None).len() < 1_000);
}

#[test]
fn a_token_with_a_line_break_makes_no_request() {
    let token = Auth::Bearer(Template::literal("a\r\nx-admin: yes"));

    let error = made(&step("plain", token)).unwrap_err();

    assert!(error.0.contains("`authorization` contains a line break"), "{error}");
}

proptest! {
    #[test]
    fn no_plan_can_inject_lines_into_a_request(
        text in "[a-z\r\n\t\0 :/@#?%\u{7f}\u{80}-\u{fff}]{0,12}", is_basic in any::<bool>(),
    ) {
        let template = Template::literal(&text);
        let auth = if is_basic {
            Auth::Basic { user: template.clone(), password: template }
        } else {
            Auth::Bearer(template)
        };
        if let Ok(prepared) = made(&step(&text, auth)) {
            let head = String::from_utf8(prepared.bytes).unwrap();
            let lines: Vec<&str> = head.split("\r\n").collect();
            // The request line, host, user-agent, accept, two headers, authorization, the end.
            prop_assert_eq!(lines.len(), 9, "{:?}", head);
            prop_assert!(lines[0].split(' ').count() == 3, "{:?}", lines[0]);
            let is_clean = |line: &&str| !line.chars().any(|c| c.is_control() && c != '\t' && c.is_ascii());
            prop_assert!(lines.iter().all(is_clean), "{:?}", head);
        }
    }
}

#[test]
fn a_last_request_says_close_instead_of_keep_alive_and_keeps_its_body() {
    let request = "POST / HTTP/1.1\r\nConnection: Keep-Alive\r\nhost: h\r\n\r\n\
                   connection: keep-alive\r\n\r\n";

    let last = with_connection_close(request.as_bytes());

    assert_eq!(
        String::from_utf8(last).unwrap(),
        "POST / HTTP/1.1\r\nhost: h\r\nConnection: close\r\n\r\nconnection: keep-alive\r\n\r\n"
    );
}
