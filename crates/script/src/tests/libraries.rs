//! The built-in libraries: collation, hashes, encodings, and jslib.

use super::*;

#[test]
fn text_is_sorted_by_language() {
    assert_eq!(
        value("return ['b', 'ä', 'a', 'B', 'z', 'A'].sort((a, b) => a.localeCompare(b)).join('')"),
        r#""aAäbBz""#
    );
}

#[test]
fn hashes_and_encodings_match_known_values() {
    let rows = [
        ("md5('a', 'hex')", "0cc175b9c0f1b6a831c399e269772661"),
        ("sha256('a', 'base64')", "ypeBEsobvcr6wjGzmiPcTaeG7/gUfE5yuYB3ha/uSLs="),
        ("md4('', 'hex')", "31d6cfe0d16ae931b73c59d7e0c089c0"),
        ("ripemd160('', 'hex')", "9c1185a5c5e9fc54612808977ee8f548b2258d31"),
    ];
    for (code, expected) in rows {
        assert_eq!(
            value(&format!("return require('k6/crypto').{code}")),
            format!("\"{expected}\""),
            "{code}"
        );
    }
    let encoding = "const { b64encode, b64decode } = require('k6/encoding');";
    assert_eq!(
        value(&format!(
            "{encoding} return b64decode(b64encode('hé?'), 'std', 's') + b64encode('??>', 'rawurl')"
        )),
        "\"hé?Pz8-\""
    );
}

#[test]
fn assertions_of_chai_are_checks_named_as_k6_does() {
    let code = "const { describe, expect } = require('jslib/k6chaijs'); \
        const one = describe('a', () => { expect([1, 2], 'list').to.have.lengthOf.at.least(1); \
          expect({ a: { b: [1] } }).to.have.nested.property('a.b[0]'); expect(5, 'status').to.equal(6); expect(1).to.exist }); \
        return [one, describe('b', () => null.x), describe('c', () => expect(() => { throw new Error('x') }).to.throw('x'))]";
    let (result, lines) = run(code);

    assert_eq!(result.unwrap().unwrap(), "[false,false,true]");
    assert_eq!(
        lines,
        [
            "::a::expected list to have property 'length' true",
            "::a::expected list to have a length at least 1 got ${actual} true",
            "::a::expected ${this} to have nested property 'a.b[0]' true",
            "::a::expected status to equal 6 false",
            "end of ::a",
            "describe(\"b\") ended early and counts as failed: TypeError: cannot read property 'x' of null",
            "::b::Exception raised \"TypeError: cannot read property 'x' of null\" false",
            "end of ::b",
            "::c::expected ${this} to be a function true",
            "::c::expected ${this} to throw an error true",
            "end of ::c",
        ]
    );
    let (result, _) = run("require('jslib/k6chaijs').expect(1).to.equal(2)");
    assert_eq!(result.unwrap_err().message, "AssertionError: expected 1 to equal 2");
}

#[test]
fn libraries_of_jslib_give_what_those_of_k6_do() {
    let rows = [
        (
            "papaparse",
            "lib.parse('a;b\\n1;true\\n', { header: true, dynamicTyping: true, skipEmptyLines: true }).data",
            r#"[{"a":1,"b":true}]"#,
        ),
        (
            "papaparse",
            "lib.parse('#x\\n A ,b\\n1,2\\n3,4', { comments: '#', header: true, preview: 1, transformHeader: (h) => h.trim() }).data",
            r#"[{"A":"1","b":"2"}]"#,
        ),
        ("papaparse", "lib.unparse([{ a: 1, b: 'x,y' }])", r#""a,b\r\n1,\"x,y\"""#),
        (
            "k6-utils",
            "lib.normalDistributionStages(10, 60, 3).map((s) => s.duration + s.target)",
            r#"["10s2","14s10","14s10","14s2","10s0"]"#,
        ),
        (
            "k6-summary",
            "[0, 0.0005, 0.5, 12.345, 1500, 61e3, 3661e3].map((ms) => lib.humanizeValue(ms, { contains: 'time' })).join()",
            r#""0s,500ns,500µs,12.35ms,1.5s,1m1s,1h1m1s""#,
        ),
        (
            "k6-summary",
            "[5, 999, 1500, 15e6].map((n) => lib.humanizeValue(n, { contains: 'data' })).join()",
            r#""5 B,999 B,1.5 kB,15 MB""#,
        ),
        (
            "k6-summary",
            "[0.586, 0.349, 0.99999].map((part) => lib.humanizeValue(part, { type: 'rate' })).join()",
            r#""58.60%,34.90%,99.99%""#,
        ),
        (
            "http-instrumentation",
            "[new lib.Client().del('/', 'x'), new lib.Client().head('/', { headers: { A: 'b' } })].map(({ request: r }) => [r.method, r.body, r.headers.A])",
            r#"[["DELETE","x",null],["HEAD","",["b"]]]"#,
        ),
        ("totp", "new lib.TOTP('GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ').gen(0)", r#""755224""#),
        (
            "httpx",
            "new lib.Httpx({ baseURL: 'http://h' }).asyncPost('/a', 'x').then((r) => [r.url, r.body])",
            r#"["http://h/a","x"]"#,
        ),
        (
            "httpx",
            "new lib.Httpx({ headers: { A: 'b' } }).batch([new lib.Trace('http://h/')]).map(({ request }) => [request.method, request.headers.A])",
            r#"[["TRACE",["b"]]]"#,
        ),
        (
            "http-instrumentation",
            "(lib.instrumentHTTP(), http.get('/').request.headers.Baggage)",
            r#"["k6.test_run_id=undefined, k6.scenario=default, k6.name=/"]"#,
        ),
        (
            "http-instrumentation",
            "/^00-dc0718[0-9a-f]{26}-[0-9a-f]{16}-01$/.test(new lib.Client({ propagator: 'w3c' }).request('GET', '/').request.headers.Traceparent)",
            "true",
        ),
        (
            "k6-testing",
            "lib.describe('d', (t) => t.expect(1).as('one').toEqual(1).and(2).toBeGreaterThan(3))",
            "false",
        ),
    ];
    for (name, code, expected) in rows {
        let code = format!("const lib = require('jslib/{name}'); return {code}");
        assert_eq!(value(&code), expected, "{code}");
    }
}

#[test]
fn libraries_accept_what_the_originals_accept() {
    let url =
        "const url = new URL('http://h:1'); url.pathname = 'b'; url.search = 'q=1'; return url";
    assert_eq!(value(url), "\"http://h:1/b?q=1\"");
    let form = value(
        "const form = new (require('jslib/formdata').FormData)(); form.append('a', { data: 'x' }); \
         form.append('b', 'y'); return new TextDecoder().decode(form.body())",
    );
    assert!(form.contains(r#"a\"\r\nContent-Type: application/octet-stream\r\n\r\nx"#), "{form}");
    assert!(form.contains(r#"b\"\r\nContent-Type: text/plain\r\n\r\ny"#), "{form}");
}

#[test]
fn a_failed_expectation_ends_the_test_unless_it_is_soft() {
    let expect = "const { expect } = require('jslib/k6-testing');";
    let (result, lines) = run(&format!("{expect} expect.soft(1).toBe(2); return 'after'"));
    assert_eq!(result.unwrap().unwrap(), "\"after\"");
    assert_eq!(lines, ["fail: expected 1 to be 2"]);

    let (result, lines) =
        run(&format!("{expect} try {{ expect(1).toBe(2) }} catch {{ console.log('caught') }}"));
    assert_eq!(result.unwrap_err().cause, crate::ThrownCause::Stopped);
    assert_eq!(lines, ["abort: test aborted: expected 1 to be 2"]);
}
