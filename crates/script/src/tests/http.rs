//! Requests, responses, and cookies of `k6/http`.

use super::*;

/// The first `Ask` of a function body.
fn first_ask(code: &str) -> Ask {
    let imports = "const http = require('k6/http'); let jar = http.cookieJar();";
    let code = format!("{imports} exports.default = () => {{ {code} }}");
    let program = program(&code, Limits::default()).unwrap();
    let mut vu = vu(&program, 1, &Rc::default());
    vu.call("default", None, false).unwrap();
    next_ask(&mut vu).unwrap_or_else(|result| panic!("{code} asks for nothing: {result:?}"))
}

#[test]
fn bodies_are_encoded_as_k6_does() {
    let rows = [
        ("http.post('/', 'raw').body", r#""raw""#),
        (
            r#"http.post('/', { b: "x y&é!'()*~", a: [1, 2], n: null, o: { q: 1 } }).body"#,
            r#""a=1&a=2&b=x+y%26%C3%A9%21%27%28%29%2A~&n=%3Cnil%3E&o=map%5Bq%3A1%5D""#,
        ),
        (
            "http.post('/', { a: 1 }).request.headers['Content-Type'][0]",
            r#""application/x-www-form-urlencoded""#,
        ),
        (
            "http.post('/', { a: 1 }, { headers: { 'content-type': 'x' } }).request.headers['Content-Type'][0]",
            r#""x""#,
        ),
        ("http.post('/', new Uint8Array([104, 105]).buffer).body", r#""hi""#),
        (
            "http.post('/', { f: http.file('data', 'a.txt') }).body.includes('filename=\"a.txt\"')",
            "true",
        ),
        ("http.post('/', '{\"a\":{\"b\":[1,{\"c\":2}]}}').json('a.b.1.c')", "2"),
        ("http.post('/', 'no json').json('a') === undefined", "true"),
        ("http.get('/').headers", r#"{"X-Two":"1, 2","Set-Cookie":"s=\"1\"; Path=/; Secure"}"#),
        ("http.get('/').cookies.s[0].secure", "true"),
        ("http.get('/').cookies.s[0].value", r#""1""#),
        ("http.post('/', '{\"b\":{\"x\":1,\"y\":[2]},\"a\":3}').json('@keys')", r#"["b","a"]"#),
        ("http.post('/', '{\"b\":{\"x\":1,\"y\":[2]}}').json('b.@values|1.0')", "2"),
        ("http.post('/', '{\"b\":1}').json('none.@keys')", "[]"),
        ("http.batch({ x: '/1', y: ['POST', '/2', 'b'] }).y.body", r#""b""#),
        ("http.url`/u/${1}`.name", r#""/u/${}""#),
        ("JSON.parse(JSON.stringify(http.get('/'))).status_text", r#""200 OK""#),
        ("data.a + __VU + __ITER + __ENV.A", r#""2b""#),
    ];
    for (code, expected) in rows {
        assert_eq!(value(&format!("return {code}")), expected, "{code}");
    }
}

#[test]
fn the_last_header_of_a_name_counts_however_it_is_written() {
    let code = "http.get('/', { headers: { 'x-a': '1', b: '2', 'X-A': '3' } })";
    let Ask::Http(requests) = first_ask(code) else { panic!("no request") };

    let headers = &requests[0].options.as_ref().unwrap().headers;

    assert_eq!(*headers, [("b", "2"), ("X-A", "3")].map(|(n, v)| (n.to_owned(), v.to_owned())));
}

#[test]
fn the_request_of_a_promise_starts_at_the_call() {
    let code = "http.asyncRequest('GET', '/first'); http.get('/second')";

    let Ask::Start(_, operation) = first_ask(code) else { panic!("nothing was started") };

    assert!(matches!(*operation, crate::Operation::Http(request) if request.url == "/first"));
}

#[test]
fn cookies_of_scripts_have_dates_that_every_jar_reads() {
    let date = "Mon, 02 Jan 2006 15:04:05 MST";
    let Ask::Cookies { operation: what, .. } =
        first_ask(&format!("jar.set('http://h/', 'a', 'b', {{ expires: '{date}', max_age: -1 }})"))
    else {
        panic!("no cookie")
    };

    let text = format!("{what:?}");

    assert!(text.contains("; Expires=Mon, 02 Jan 2006 ") && text.contains(" GMT; "), "{text}");
    assert!(text.contains("Max-Age=-1"), "{text}");
    let (wrong, _) = run("http.cookieJar().set('http://h/', 'a', 'b', { expires: 'soon' })");
    assert!(wrong.unwrap_err().message.contains("invalid \"expires\""));
}

#[test]
fn unknown_compressions_are_refused() {
    assert_eq!(value("return http.post('/', 'x', { compression: 'gzip, br' }).body"), r#""x""#);
    let (result, lines) = run("return http.post('/', 'x', { compression: 'lzma' }).status");
    assert_eq!(result.unwrap().unwrap(), "0");
    assert!(lines[0].contains("not sent: unknown compression \"lzma\""), "{lines:?}");
}

#[test]
fn a_compressed_request_has_one_content_encoding() {
    let rows = [
        ("{ compression: 'gzip' }", "gzip"),
        ("{ compression: ' gzip,br ' }", "gzip, br"),
        ("{ compression: 'gzip', headers: { 'Content-Encoding': 'gzip' } }", "gzip"),
        ("{ headers: { 'content-encoding': 'x-gzip' }, compression: 'gzip' }", "x-gzip"),
        ("{ compression: 'gzip', headers: { 'Content-Encoding': '' } }", "gzip"),
    ];
    for (params, expected) in rows {
        let call = format!("http.post('/', 'text', {params})");

        let shown = value(&format!("return {call}.request.headers['Content-Encoding']"));
        let Ask::Http(requests) = first_ask(&call) else { panic!("no request") };

        assert_eq!(shown, format!(r#"["{expected}"]"#), "{params}");
        let headers = &requests[0].options.as_ref().unwrap().headers;
        let sent: Vec<&str> = headers.iter().map(|(_, value)| value.as_str()).collect();
        assert_eq!(sent, [expected], "{params}");
    }
}

#[test]
fn a_cookie_with_an_invalid_date_has_no_expiry() {
    let code = "exports.default = () => require('k6/http').get('http://h/').cookies.a[0].expires";
    let program = program(code, Limits::default()).unwrap();
    let mut vu = vu(&program, 1, &Rc::default());
    vu.call("default", None, true).unwrap();
    let Ok(Ask::Http(requests)) = next_ask(&mut vu) else { panic!("expected a request") };
    let mut response = echo_response(requests.into_iter().next().unwrap());
    response.head = b"HTTP/1.1 200 OK\r\nset-cookie: a=b; Expires=soon".to_vec();

    let expiry = match vu.step(Reply::Http(vec![response])) {
        Next::Finished(result) => result,
        Next::Asks(_) => finish(&mut vu),
    };

    assert_eq!(expiry.unwrap().as_deref(), Some("-6795364578871"));
}
