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
    for reply in ["", r#"{"error":"denied"}"#] {
        let report = check(&har(&[write(200, reply, "")]), &[], &[]).report;

        assert!(report.remarks().concat().contains(UNCHECKED), "{report:?}");
        assert!(!report.differences().concat().contains(UNCHECKED), "{report:?}");
    }
}

#[test]
fn the_statuses_201_and_204_are_signs_of_success() {
    check(&har(&[write(201, "", ""), write(204, "", "")]), &[], &[UNCHECKED]);
}

#[test]
fn checks_stay_within_the_limit_on_regular_expressions() {
    let paths =
        ('a'..='z').flat_map(|first| ('a'..='k').map(move |last| format!("/{first}{last}")));
    let entries: Vec<Value> = paths.flat_map(|path| redirected_write(&path)).collect();

    check(&har(&entries), &["leads to /aa"], &["leads to /zk"]);
}
