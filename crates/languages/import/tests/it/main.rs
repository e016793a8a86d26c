//! Each format gives a test that compiles, and so does any damaged input that is not refused.

#![cfg(test)]

mod access_logs;
mod collections;
mod commands;
mod dialects;
mod forms;
mod operations;
mod outcomes;
mod recorder;
mod recordings;
mod scripted;
mod values;
mod workloads;

use hyperscale_import::{ImportError, Imported, Options, import};
use hyperscale_yaml::{CallerError, CompileOptions, ScriptCode, compile};

const HAR: &str = include_str!("inputs/shop.har");
const CURL: &str = include_str!("inputs/curl.txt");
const OPENAPI: &str = include_str!("inputs/shop.yaml");
const POSTMAN: &str = include_str!("inputs/shop.postman.json");
const JMETER: &str = include_str!("inputs/shop.jmx");
const LOG: &str = include_str!("inputs/access.txt");
const ALL: [&str; 6] = [HAR, CURL, OPENAPI, POSTMAN, JMETER, LOG];

const OPTIONS: Options<'_> = Options {
    name: "test",
    target: None,
    hosts: &[],
    has_resources: false,
    deletes_collections: false,
    recognizes_forms: true,
    varies_pauses: true,
    logs_in_once: false,
    replay: None,
    environment: None,
    accounts: None,
    sessions: &[],
    read_file: &|_| None,
};

fn imported(bytes: &[u8]) -> Result<Imported, ImportError> {
    import(bytes, &OPTIONS)
}

fn compiles(imported: &Imported) -> Result<(), String> {
    let read_file = |path: &str, _| {
        let secret = imported.secrets.get(path).map(|it| it.clone().into_bytes());
        secret
            .or_else(|| imported.files.get(path).cloned())
            .ok_or_else(|| CallerError::from(format!("no {path}")))
    };
    let read_script = |path: &str| {
        let bundle = read_file(path, 0)?;
        let code = String::from_utf8_lossy(&bundle).into_owned();
        let functions = code.split("exports.").skip(1).filter_map(|it| it.split(' ').next());
        Ok(ScriptCode {
            functions: functions.map(str::to_owned).collect(),
            bundle,
            ..ScriptCode::default()
        })
    };
    let options = CompileOptions {
        protocols: hyperscale_protocols::ALL,
        name: "test.yaml",
        sets: &[],
        environment: &|_| None,
        read_file: &read_file,
        read_script: &read_script,
    };
    let text = &imported.text;
    compile(text.as_bytes(), &options).map(drop).map_err(|error| format!("{error}\n{text}"))
}

/// Asserts that the imported test compiles, contains all of `has`, and contains none of `lacks`.
fn check(input: &str, has: &[&str], lacks: &[&str]) -> Imported {
    let found = imported(input.as_bytes()).unwrap();
    compiles(&found).unwrap_or_else(|error| panic!("{error}"));
    has.iter().for_each(|words| assert!(found.text.contains(words), "{words}:\n{}", found.text));
    lacks.iter().for_each(|words| assert!(!found.text.contains(words), "{words}:\n{}", found.text));
    found
}

#[test]
fn values_of_a_recording_become_captures_and_its_password_a_secret() {
    let typed = r#"note: '"$" + "{x}"'"#; // The user typed `${x}`, which must stay text.
    let has =
        ["pause: 2s..6s", "$.token", "$.cart.id", "--host ads.test keeps it (1 request)", typed];

    let found = check(HAR, &has, &["Kq81", "Zt93", "4711", "hunter22"]);

    assert_eq!(found.secrets.values().collect::<Vec<_>>(), ["hunter22"]);
    let report = found.report;
    assert_eq!((report.requests.found, report.requests.translated, report.captures), (5, 3, 3));
}

#[test]
fn what_is_typed_into_a_password_field_is_a_secret_under_any_name() {
    let page = r#""response": { "status": 200, "headers": [{ "name": "content-type", "value": "text/html" }],
        "content": { "mimeType": "text/html", "text": "<form><input type=password name=p></form>" } }"#;
    let har = format!(
        r#"{{ "log": {{ "entries": [ {{ "request": {{ "method": "GET", "url": "http://shop.test/?p=2" }}, {page} }},
        {{ "request": {{ "method": "POST", "url": "http://shop.test/", "postData": {{
        "mimeType": "application/x-www-form-urlencoded", "text": "u=ann&p=hunter22" }} }}, {page} }} ] }} }}"#
    );

    let found = check(&har, &["secrets.password"], &["hunter22"]);

    assert_eq!(found.secrets.values().collect::<Vec<_>>(), ["hunter22"]);
}

#[test]
fn an_option_of_curl_that_is_not_translated_is_listed() {
    check(CURL, &["--proxy is not translated", "/ab", "$${x}"], &["hunter22"]);
}

#[test]
fn an_operation_uses_the_id_that_another_has_created() {
    let text = check(OPENAPI, &["$.id", "status == 201", "owner: ann", "bearer:"], &[]).text;

    assert!(text.find("post:").unwrap() < text.find(" get:").unwrap(), "{text}");
}

#[test]
fn reserved_headers_of_an_operation_are_ignored_and_only_commas_within_a_value_are_encoded() {
    check(include_str!("inputs/openapi.json"), &["/comma?c=x%2Cy,z"], &["accept", "content-type"]);
}

#[test]
fn the_bytes_that_a_log_escapes_are_percent_encoded() {
    let line = r#"1.2.3.4 - - [02/Jan/2026:03:04:05 +0000] "GET /k\xC3\xB6ln HTTP/1.1" 200 1"#;

    check(line, &["/k%C3%B6ln"], &[]);
}

#[test]
fn scripts_of_postman_become_checks_and_captures_or_are_listed() {
    check(
        POSTMAN,
        &["status == 201", "$.cart.id", "/cart/${cart}", "(log in, line 4)"],
        &["hunter22"],
    );
}

#[test]
fn a_thread_group_keeps_its_load_and_its_script_is_listed() {
    check(JMETER, &["vus: 7", "iterations: 3", r"id=(\d+)", "/cart/${cart}", "JSR223Sampler"], &[]);
}

#[test]
fn a_log_gives_its_mix_at_its_rate() {
    let found = check(LOG, &["rate: 3/m", "weight: 2", "weight: 1", "(line 3)"], &["/login"]);

    assert_eq!((found.report.requests.found, found.report.requests.translated), (4, 3));
}

#[test]
fn secrets_in_pairs_and_in_checks_leave_the_test() {
    let curl = r#"curl http://a.example --json '[{"name":"user","value":"ann"},{"value":"hunter22","name":"password"}]'"#;
    check(curl, &["ann", "secrets.password"], &["hunter22"]);
    let curl = r#"curl http://a.example --json '{"tokens":["hunter22","word",4711]}'"#;
    check(curl, &["word", "4711", "secrets.token"], &["hunter22"]);

    let expected =
        "pm.expect(body.token).to.eql('t0ps3cret'); pm.expect(body.state).to.eql('open');";
    let postman = POSTMAN.replace("postman.setNextRequest('read');", expected);
    let found = check(&postman, &["open"], &["t0ps3cret"]);
    assert!(found.secrets.values().any(|it| it == "t0ps3cret"));
}

#[test]
fn credentials_leave_the_test_through_whichever_variables_they_come() {
    let postman = r#"{ "info": { "name": "a", "schema": "https://schema.getpostman.com/json/collection/v2.1.0/collection.json" },
      "variable": [ { "key": "a", "value": "ZZ1" }, { "key": "b", "value": "ZZ2" }, { "key": "c", "value": "ZZ3" },
        { "key": "d", "value": "{\"user\":\"ann\",\"password\":\"ZZ4\"}" }, { "key": "e", "value": "ZZ5" },
        { "key": "api_token", "value": "{{e}}" }, { "key": "base", "value": "http://a.example" } ],
      "item": [
        { "request": { "method": "POST", "url": "{{base}}/{{api_token}}", "body": { "mode": "raw", "raw": "<Password>{{b}}</Password>" },
          "auth": { "type": "apikey", "apikey": [ { "key": "key", "value": "X-Acme" }, { "key": "value", "value": "{{a}}" } ] } } },
        { "event": [ { "listen": "prerequest", "script": { "exec": [ "pm.variables.set('t', pm.variables.get('c'));" ] } } ],
          "request": { "method": "POST", "url": "{{base}}/", "header": [ { "key": "X-Auth-Key", "value": "{{t}}" } ],
          "body": { "mode": "raw", "raw": "{{d}}" } } },
        { "request": { "url": "{{base}}/", "auth": { "type": "oauth2", "oauth2": [
          { "key": "grant_type", "value": "client_credentials" }, { "key": "accessTokenUrl", "value": "{{base}}/t" },
          { "key": "clientId", "value": "me" }, { "key": "clientSecret", "value": "ZZ6" },
          { "key": "client_authentication", "value": "body" } ] } } } ] }"#;

    let found = check(postman, &["ann", "client_auth: body", "token_url: /t"], &["ZZ"]);

    assert_eq!(found.secrets.len(), 6, "{:?}", found.secrets);
}

#[test]
fn an_operation_has_its_own_media_type_and_server_and_sends_its_key_once() {
    let old = "swagger: '2.0'
host: a.example
schemes: [ http ]
consumes: [ application/vnd.x+json ]
securityDefinitions: { k: { type: apiKey, in: header, name: X-Acme } }
security: [ k: [] ]
paths:
  /a:
    post:
      schemes: [ https ]
      parameters:
        - { in: body, name: b, schema: { example: { n: 1 } } }
        - { in: header, name: X-Acme, required: true, type: string, default: ZZ }";
    check(old, &["https://a.example", "application/vnd.x+json"], &["ZZ"]);

    let new = "openapi: 3.0.0
servers: [ url: 'http://a.example/v1' ]
paths: { /a: { get: { servers: [ url: /v2 ] } } }";
    check(new, &["http://a.example", "/v2/a"], &["127.0.0.1"]);
}

#[test]
fn a_server_variable_with_its_own_scheme_replaces_that_of_the_url() {
    let document = "openapi: 3.0.0
servers: [ { url: 'https://{host}/v1', variables: { host: { default: 'http://a.example' } } } ]
paths: { /a: { get: {} } }";

    check(document, &["http://a.example", "/a"], &["https"]);
}

#[test]
fn what_would_be_sent_differently_is_translated_or_listed() {
    let har = HAR.replace("/cart/4711", "/pay?basket=4711");
    check(&har, &["equals an ID of another name"], &[]);

    let curl = "curl -T a.txt 'http://a.example/[1-2]/' -H 'X: postgres://ann:hunter22@db/x'";
    check(curl, &["/a.txt", "/2/a.txt", "cookies: false", "compression: false"], &["hunter22"]);

    let twice = "if (body.ok) pm.environment.set('cart', body.id); pm.globals.set('cart', 1);";
    let postman = POSTMAN.replace("postman.setNextRequest('read');", twice);
    check(&postman, &["several scopes"], &[]);

    let filter = r#"<JSONPathAssertion><stringProp name="JSON_PATH">$.a[?(@.id==9)]</stringProp></JSONPathAssertion><hashTree/><RegexExtractor "#;
    let plan = JMETER.replace("<RegexExtractor ", filter).replace("${cart}", "${__counter(TRUE,)}");
    check(&plan, &["json_matches(", "counter + 1"], &[]);

    let list = "{ name: t, in: query, required: true, explode: false, example: [ a, b ] }";
    let map = "{ name: f, in: query, required: true, style: deepObject, example: { a: 1 } }";
    let api = OPENAPI.replace("parameters: [ ", &format!("parameters: [ {list}, {map}, "));
    check(&api, &["a,b", "f[a]"], &[]);
}

#[test]
fn what_postman_does_in_another_order_or_scope_is_translated_or_listed() {
    let with = |script| POSTMAN.replace("postman.setNextRequest('read');", script);
    let set = "pm.environment.set('v', body.id);";
    let stale = format!("var old = pm.environment.get('v'); {set} pm.environment.set('w', old);");
    check(&with(&stale), &["script:"], &["Differs"]);
    check(&with("pm.request.body.raw = 'new';"), &["because it uses `pm.request.body.raw`"], &[]);
    let other = format!("{set} pm.expect(pm.globals.get('v')).to.exist;");
    check(&with(&other), &["several scopes"], &[]);

    let settings =
        r#"{ "protocolProfileBehavior": { "followRedirects": false, "disableCookies": true },"#;
    check(&POSTMAN.replacen('{', settings, 1), &["redirects: 0", "cookies: false"], &[]);
}

#[test]
fn a_plan_keeps_cookies_and_encodes_values_only_if_it_says_so() {
    let argument = |name: &str, encodes: bool| {
        format!(
            r#"<elementProp name="{name}"><stringProp name="Argument.name">{name}</stringProp>
            <stringProp name="Argument.value">${{cart}}</stringProp>
            <boolProp name="HTTPArgument.always_encode">{encodes}</boolProp></elementProp>"#
        )
    };
    let arguments = format!(
        r#"testname="read"><elementProp name="HTTPsampler.Arguments"><collectionProp name="Arguments.arguments">
        {}{}</collectionProp></elementProp>"#,
        argument("a", false),
        argument("b", true)
    );
    let plan = JMETER.replace(r#"testname="read">"#, &arguments);
    check(&plan, &["cookies: false", "?a=${cart}&b=${url_encode(cart)}"], &[]);
}

#[test]
fn a_credential_is_a_secret_in_a_variable_a_name_and_among_cookies() {
    let postman = POSTMAN
        .replace("hunter22", "{{p}}{{q}}")
        .replace(
            r#""variable":["#,
            r#""variable":[{"key":"p","value":"{{r}}"},{"key":"r","value":"hunter22"},"#,
        )
        .replace("const body", "pm.variables.set('q', 'hunter23'); const body")
        .replace("log in", "/login?api_key=hunter24");
    for postman in [postman.replace(r#":"json""#, r#":"text""#), postman] {
        check(&postman, &["secrets.r", "secrets.q"], &["hunter"]);
    }
    check(r#"curl http://a.example -H "Cookie: s=hunter22; l=$L""#, &["secrets.s"], &["hunter"]);
}

#[test]
fn an_operation_goes_to_its_own_server_and_an_unknown_style_is_listed() {
    let api = OPENAPI
        .replace("    post:", "    servers: [ { url: 'http://shop.example/v2' } ]\n    post:")
        .replace("in: path,", "in: path, style: matrix,");
    check(&api, &["post: /v2/carts", "get: /v1/carts", "not sent in its style"], &[]);
}

#[test]
fn a_file_gives_the_same_test_however_it_was_saved() {
    for input in ALL {
        let utf16 = format!("\u{feff}{input}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let others = [
            format!("\u{feff}{input}").into(),
            input.replace('\n', "\r\n").into(),
            input.replace('\n', "\r").into(),
            utf16,
        ];
        for other in others {
            assert_eq!(
                imported(&Vec::into_boxed_slice(other)).unwrap(),
                imported(input.as_bytes()).unwrap()
            );
        }
    }
}

#[test]
fn a_sampler_that_is_switched_off_is_left_out_unless_all_are() {
    let off = |name: &str| JMETER.replace(name, &format!("{name} enabled=\"false\""));

    let one = imported(off("testname=\"read\"").as_bytes()).unwrap();
    let all = imported(off("<HTTPSamplerProxy").as_bytes()).unwrap();

    assert_eq!(one.text.matches("/cart").count(), 1, "{}", one.text);
    assert_eq!(all.text.matches("/cart").count(), 2, "{}", all.text);
    assert_eq!(all.text.matches("when: \"false\"\n").count(), 2, "{}", all.text);
    compiles(&all).unwrap();
}

#[test]
fn invalid_input_is_rejected_with_the_reason() {
    for (input, words) in [
        (&b""[..], "empty"),
        (b"\x1f\x8b\x08", "compressed"),
        (&HAR.as_bytes()[..200], "cut off"),
        (b"{\"values\":[]}", "--postman-env"),
        (b"{\"log\":{\"entries\":[]}}", "no request"),
        (b"hello", "none of"),
    ] {
        assert!(imported(input).unwrap_err().to_string().contains(words), "{words}");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_damaged_input_is_refused_or_gives_a_test_that_compiles() {
    const PIECES: [&str; 16] =
        ["${", "{{", "}}", "$", "'", " #", ": ", "\\\\", "ü", "%", "\\n", "0", "-", "[", "/", ""];
    let (mut random, mut failures) =
        (hyperscale_model::SplitMix::new(7), std::collections::BTreeMap::new());
    let mut below = |end: usize| usize::try_from(random.next_u64() % end as u64).unwrap();
    for input in ALL.iter().cycle().take(1_500) {
        let (at, piece) = (below(input.len()), PIECES[below(PIECES.len())]);
        let damaged = [&input[..at], piece, &input[(at + below(3)).min(input.len())..]].concat();
        if let Ok(Err(error)) = imported(damaged.as_bytes()).map(|it| compiles(&it)) {
            let kind: String = error.chars().take(30).collect();
            failures.insert(kind, error.lines().take(7).collect::<Vec<_>>().join("\n"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.into_values().collect::<Vec<_>>().join("\n\n"));
}

#[test]
fn keys_in_a_query_and_tokens_in_a_path_are_secrets() {
    let key = "Zq7Lm2Xv9Rt4Kp8Wd3Hs";
    let curl = format!("curl 'http://a.example/map?key={key}'\ncurl 'http://a.example/?key=color'");
    check(&curl, &["secrets.key", "color"], &[key]);
    check(&format!("curl http://a.example -e 'http://a.example/?key={key}'"), &[], &[key]);

    let api = format!(
        "openapi: 3.0.0
servers: [ url: 'http://a.example' ]
paths:
  /hooks/{{token}}: {{ get: {{ parameters: [ {{ in: path, name: token, example: {key} }} ] }} }}"
    );
    check(&api, &["url_encode(secrets.token)"], &[key]);
}

#[test]
fn a_json_key_that_equals_a_secret_is_kept() {
    let body = r#"{"password" : "password"}"#;
    let command = format!("curl http://a.example/ -H 'content-type: application/json' -d '{body}'");

    check(&command, &[r#"{"password" : "${secrets.password}"}"#], &[]);
}
