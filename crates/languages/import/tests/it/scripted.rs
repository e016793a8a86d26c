//! Recordings of single-page applications, whose scripts build the requests.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::check;
use super::values::{har, with_accounts};

const TOKEN: &str = "411bec6d43b7137c8ce93334";
const UUID: &str = "e303b7eb-2af9-472f-a749-1da863453ac1";

fn post(path: &str, body: &str, reply: &str) -> Value {
    json!({
        "request": {
            "method": "POST",
            "url": format!("http://a.example{path}"),
            "postData": { "mimeType": "application/json", "text": body },
        },
        "response": {
            "status": 200,
            "headers": [{ "name": "content-type", "value": "application/json" }],
            "content": { "text": reply },
        },
    })
}

fn call(method: &str, params: &str, result: &str) -> Value {
    let body = format!(r#"{{"id":1,"method":"{method}","params":{params}}}"#);
    post("/rpc", &body, &format!(r#"{{"id":1,"result":{result}}}"#))
}

fn login_and_header(name: &str, prefix: &str, plain: &str) -> [Value; 2] {
    let login = call("login", r#"["alice",{"password":"hun&ter22"}]"#, &format!("[2,{TOKEN:?}]"));
    let mut read = call("news.list", "[]", "[]");
    let value = format!("{prefix}{}", STANDARD.encode(plain));
    read["request"]["headers"] = json!([{ "name": name, "value": value }]);
    [login, read]
}

#[test]
fn a_base64_value_is_rebuilt_from_the_account_and_captures() {
    for (header, prefix) in [("authorization", "Session "), ("cookie", "session=")] {
        let entries = login_and_header(header, prefix, &format!("alice:2:{TOKEN}"));

        let text = with_accounts(&entries).text;

        for expected in ["base64(string(accounts.user) + ", "$.result[0]", "$.result[1]"] {
            assert!(text.contains(expected), "{expected}:\n{text}");
        }
    }
}

#[test]
fn a_password_within_base64_stays_out_of_the_test_file() {
    let entries = login_and_header("x-identity", "", "alice:hun&ter22");

    check(&har(&entries), &["base64(", "+ secrets.password)"], &["ter22"]);
    assert!(with_accounts(&entries).text.contains("string(accounts.password)"));
}

#[test]
fn a_created_id_is_captured_for_its_own_kind_and_listed_elsewhere() {
    let recording = har(&[
        call("shop.order.create", "[{}]", "[1]"),
        call("shop.order.read", "[[1]]", "[]"),
        call("shop.lock.take", r#"[{"shop.order,1":true}]"#, "null"),
        call("shop.country.read", "[[1]]", "[]"),
    ]);

    let has = ["$.result[0]", "${order_id}", "string(order_id)", "sent as recorded (entry 4)"];
    check(&recording, &has, &["shop.order,1"]);
}

#[test]
fn the_number_of_a_call_is_not_captured() {
    let recording = har(&[call("news.list", "[]", r#"[{"id":1}]"#), call("ping", "[]", "true")]);

    check(&recording, &["id: 1"], &["capture:"]);
}

#[test]
fn both_steps_of_a_login_use_the_account() {
    for second in [r#"{"email":"alice","password":"hunter22"}"#, r#"{"password":"hunter22"}"#] {
        let entries = [post("/who", r#"{"email":"alice"}"#, "{}"), post("/login", second, "{}")];

        let text = with_accounts(&entries).text;

        assert!(text.contains("accounts.password") && !text.contains("alice"), "{text}");
    }
}

#[test]
fn an_account_name_in_a_key_is_listed() {
    let login = post("/login", r#"{"user":"alice","password":"hunter22"}"#, "{}");

    let text = with_accounts(&[login, post("/roles", r#"{"alice":true}"#, "{}")]).text;

    assert!(text.contains("in a key or a selector"), "{text}");
}

#[test]
fn the_uuid_of_a_new_object_is_generated_but_that_of_a_tenant_is_not() {
    let recording = |field: &str| {
        let note = format!(r#"{{"{field}":"{UUID}"}}"#);
        har(&[post("/notes", &note, &note), post(&format!("/share/{UUID}"), "{}", "{}")])
    };

    check(&recording("id"), &["uuid()", "/share/${new_id}"], &[UUID]);
    check(&recording("tenantId"), &[UUID], &["uuid()"]);
}

#[test]
fn equal_etags_are_taken_from_their_own_resources() {
    let mut entries = ["/a", "/b", "/a", "/b"].map(|path| post(path, "{}", "{}"));
    for read in &mut entries[..2] {
        read["response"]["headers"] = json!([{ "name": "etag", "value": "\"1\"" }]);
    }
    for write in &mut entries[2..] {
        write["request"]["headers"] = json!([{ "name": "if-match", "value": "\"1\"" }]);
    }

    check(&har(&entries), &["${etag}", "${etag_2}"], &[]);
}

#[test]
fn an_argument_that_an_earlier_call_returned_is_listed_unless_that_was_a_read() {
    let note = "equals a result of an earlier call";
    let recording =
        |method, result| har(&[call(method, "[]", result), call("mail.send", "[[7]]", "true")]);

    check(&recording("order.place", "7"), &[note], &[]);
    check(&recording("order.create", "[6,7]"), &[note], &[]);
    check(&recording("order.search", "[6,7]"), &[], &[note]);
}

#[test]
fn a_captured_first_argument_is_noted_as_a_guess() {
    let recording = har(&[call("order.create", "[{}]", "1"), call("order.list", "[1]", "[]")]);

    check(&recording, &["${order_id}", "is captured as a guess"], &[]);
}

#[test]
fn a_note_locates_a_generated_word_without_showing_it() {
    let body = format!(r#"{{"trace":"{UUID} {UUID}"}}"#);
    let mut plain = post("/log", TOKEN, "{}");
    plain["request"]["postData"]["mimeType"] = json!("text/plain");

    let report = check(&har(&[post("/log", &body, "{}"), plain]), &[], &[]).report;

    let notes = report.differences().concat();
    assert!(notes.contains("a part of `trace` looks generated"), "{notes}");
    assert!(notes.contains("a part of the body looks generated"), "{notes}");
    assert!(!notes.contains(TOKEN) && !notes.contains(UUID), "{notes}");
}

#[test]
fn a_web_manifest_is_a_static_file() {
    let mut manifest = post("/", "", "{}");
    manifest["request"] = json!({ "method": "GET", "url": "http://a.example/site.webmanifest" });

    check(&har(&[post("/save", "{}", "{}"), manifest]), &["static files"], &["webmanifest"]);
}
