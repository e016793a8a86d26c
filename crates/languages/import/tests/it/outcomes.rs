//! The checks that a recorded write gets, and the writes that get none.

use serde_json::{Value, json};

use super::check;

const UNCHECKED: &str = "no check tells whether";

fn write(status: u16, reply: &str, location: &str) -> Value {
    let form = json!({
        "mimeType": "application/x-www-form-urlencoded",
        "text": "user=annika&password=sesame&title=Quarterly+report",
    });
    json!({
        "request": { "method": "POST", "url": "http://a.example/save", "postData": form },
        "response": { "status": status, "redirectURL": location, "content": { "text": reply } },
    })
}

fn redirected_write(path: &str) -> [Value; 2] {
    let url = format!("http://a.example{path}");
    let page = json!({
        "request": { "method": "GET", "url": url },
        "response": { "status": 200, "content": { "mimeType": "text/html", "text": "<p>" } },
    });
    [write(302, "", &url), page]
}

fn har(entries: &[Value]) -> String {
    json!({ "log": { "entries": entries } }).to_string()
}

#[test]
fn a_destination_keeps_its_route_but_no_id_slug_account_or_secret() {
    let path = "/annika/notes/7/quarterly-report?action=view&owner=User:Annika&echo=sesame";

    check(
        &har(&redirected_write(path)),
        &["redirected()", "leads to /*/notes/*/*", "action=view"],
        &["/annika", "quarterly-report", "owner=", "sesame", UNCHECKED],
    );
}

#[test]
fn a_reply_that_repeats_a_secret_is_not_copied() {
    for reply in ["sesame", r#"{"result":"sesame"}"#, r#"{"sesame":1}"#] {
        check(&har(&[write(200, reply, "")]), &[], &["sesame"]);
    }
}

#[test]
fn a_write_without_a_sign_of_success_is_listed_but_is_no_difference() {
    for reply in ["", "Request 17 was handled"] {
        let report = check(&har(&[write(200, reply, "")]), &[], &[]).report;

        assert!(report.remarks().concat().contains(UNCHECKED), "{report:?}");
        assert!(!report.differences().concat().contains(UNCHECKED), "{report:?}");
    }
}

#[test]
fn the_statuses_201_and_204_are_signs_of_success() {
    check(&har(&[write(201, "", ""), write(204, "", "")]), &[], &[UNCHECKED]);
}

#[cfg(feature = "slow-tests")]
#[test]
fn checks_stay_within_the_limit_on_regular_expressions() {
    let paths =
        ('a'..='z').flat_map(|first| ('a'..='k').map(move |last| format!("/{first}{last}")));
    let entries: Vec<Value> = paths.flat_map(|path| redirected_write(&path)).collect();

    check(&har(&entries), &["leads to /aa"], &["leads to /zk"]);
}

const WEAK: &str = "a refusal that does so too would pass";
const FORM: &str = "<form method=post><input name=text><button>Yes, I’m sure</button></form>";

/// A page with some content above [`FORM`].
fn page(path: &str, content: &str) -> Value {
    let headers = json!([{ "name": "content-type", "value": "text/html" }]);
    let content = json!({ "text": format!("{content}{FORM}") });
    json!({
        "request": { "method": "GET", "url": format!("http://a.example{path}") },
        "response": { "status": 200, "headers": headers, "content": content },
        "_resourceType": "document",
    })
}

fn submission(from: &str, text: &str, to: &str) -> Value {
    let mut entry = write(302, "", &format!("http://a.example{to}"));
    entry["request"]["url"] = json!(format!("http://a.example{from}"));
    entry["request"]["postData"]["text"] = json!(format!("text={text}"));
    entry["_resourceType"] = json!("document");
    entry
}

/// A session that posts to a page which all VUs share, and then sees `content` there.
fn post_to_board(content: &str) -> String {
    let post = submission("/board/3", "Good+morning", "/board/3");
    har(&[page("/board/3", ""), post, page("/board/3", content)])
}

#[test]
fn typed_text_is_required_on_a_page_that_the_vu_has_created() {
    let session = har(&[
        page("/new", ""),
        submission("/new", "Lunch+plans", "/topics/7"),
        page("/topics/7", "<h1>Lunch plans</h1>"),
        submission("/topics/7", "Noodles+again", "/topics/7"),
        page("/topics/7", "<h1>Lunch plans</h1><p>Noodles again</p>"),
    ]);

    let found = check(&session, &["html_decode(body).contains("], &[WEAK]);

    assert_eq!(found.text.matches("Noodles again").count(), 1, "{}", found.text);
}

#[test]
fn typed_text_is_not_required_on_a_shared_page() {
    check(&post_to_board("<p>Good morning</p>"), &[WEAK, ".alert-danger"], &["html_decode"]);
}

#[test]
fn a_recorded_success_message_is_required() {
    let session = post_to_board("<p class='alert-success'>Saved</p>");

    check(&session, &["page must show a success message"], &[WEAK]);
}

#[test]
fn an_error_message_that_the_recorded_page_has_is_allowed() {
    let session = post_to_board("<p class='alert-danger'>This is a test system</p>");

    check(&session, &[".flash-error"], &[".alert-danger"]);
}

#[test]
fn a_write_that_returns_to_an_earlier_page_is_listed() {
    let list = page("/list", "");
    let post = submission("/new", "Good+morning", "/list");

    check(&har(&[list.clone(), page("/new", ""), post, list]), &[WEAK], &[]);
}

#[test]
fn an_apostrophe_does_not_split_a_word_in_a_name() {
    check(&post_to_board(""), &["submit yes im sure"], &[]);
}

fn call(body: &Value, reply: &Value) -> String {
    let mut entry = write(200, &reply.to_string(), "");
    entry["request"]["postData"] =
        json!({ "mimeType": "application/json", "text": body.to_string() });
    har(&[entry])
}

#[test]
fn a_json_rpc_call_is_named_after_its_method_and_must_have_no_error() {
    let body = json!({ "id": 1, "method": "cart.add", "params": [] });

    for result in [json!(null), json!({ "errors": ["an entry of a log"] })] {
        let reply = json!({ "id": 1, "result": result });

        check(&call(&body, &reply), &["name: post cart.add", r#""$.error""#], &[UNCHECKED]);
        check(&call(&json!([body]), &json!([reply])), &["$[?@.error"], &[UNCHECKED]);
    }
}

#[test]
fn a_graphql_request_is_named_after_its_operation() {
    let body = json!({ "operationName": "AddItem", "query": "mutation AddItem { add }" });

    check(&call(&body, &json!({})), &["name: post AddItem"], &[]);
}

#[test]
fn the_status_is_checked_last_so_that_a_failure_names_it() {
    let found = check(&har(&[write(200, r#"{"ok":true}"#, "")]), &["$.error"], &[]);

    assert!(found.text.find("status == 200") > found.text.find("$.error"), "{}", found.text);
}

#[test]
fn a_brief_note_counts_the_places_that_only_the_test_file_lists() {
    let report = check(&har(&vec![write(200, "", ""); 8]), &["entry 7; entry 8)"], &[]).report;

    let brief = format!("{:?}", report.brief_sections());

    assert!(brief.contains("entry 5; and 3 more)"), "{brief}");
}

const REFUSED: &str = "the server refused a write";

#[test]
fn a_refused_write_is_a_difference_and_gets_no_check_for_success() {
    for (status, reply) in [
        (400, r#"{"data":{"id":{"code":"invalid"}},"message":"Failed.","status":400}"#),
        (401, ""),
        (500, "Failed"),
        (200, r#"{"error":"denied"}"#),
        (200, r#"{"success":false}"#),
        (200, r#"{"status":"error"}"#),
    ] {
        let recording = har(&[write(status, reply, "")]);

        let report = check(&recording, &[], &["response must", UNCHECKED]).report;

        assert!(report.differences().concat().contains(REFUSED), "{reply}: {report:?}");
    }
}

#[test]
fn a_blank_error_is_no_refusal() {
    for reply in [r#"{"errors":[]}"#, r#"{"error":0}"#, r#"{"error":{"code":0}}"#] {
        check(&har(&[write(200, reply, "")]), &[], &[REFUSED]);
    }
}

#[test]
fn a_challenge_is_expected_only_if_the_same_call_then_succeeds() {
    let challenge = write(401, r#"{"realm":"shop"}"#, "");
    let mut other = write(204, "", "");
    other["request"]["url"] = json!("http://a.example/other");

    check(&har(&[challenge.clone(), write(204, "", "")]), &[], &[REFUSED, "response must"]);
    check(&har(&[challenge, other]), &[REFUSED], &[]);
}
