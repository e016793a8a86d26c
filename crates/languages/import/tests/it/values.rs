//! The values of a recording: typed ones, the account's name, escaped tokens, and short numbers.

use hyperscale_import::{Accounts, Imported, Options, Replayed, import};
use hyperscale_plan::WholeExchange;
use serde_json::{Value, json};

use super::{OPTIONS, check, compiles};

const FORM: &str = "application/x-www-form-urlencoded";

fn get(path: &str, page: &str) -> Value {
    json!({
        "request": { "method": "GET", "url": format!("http://a.example{path}") },
        "response": {
            "status": 200,
            "headers": [{ "name": "content-type", "value": "text/html" }],
            "content": { "text": page },
        },
    })
}

fn post(path: &str, body: &str) -> Value {
    let media_type = if body.starts_with('{') { "application/json" } else { FORM };
    let mut entry = get(path, "<p>Done");
    entry["request"]["method"] = json!("POST");
    entry["request"]["postData"] = json!({ "mimeType": media_type, "text": body });
    entry
}

pub(super) fn har(entries: &[Value]) -> String {
    json!({ "log": { "entries": entries } }).to_string()
}

pub(super) fn with_accounts(entries: &[Value]) -> Imported {
    let accounts = Accounts { path: "accounts.csv", bytes: b"user,password\nann,secret\n" };
    let options = Options { accounts: Some(accounts), ..OPTIONS };

    let mut found = import(har(entries).as_bytes(), &options).unwrap();
    found.files.insert(accounts.path.to_owned(), accounts.bytes.to_vec());
    compiles(&found).unwrap();
    found
}

/// Imports a page and a write, after a replay in which each 2 in the page has become a 4.
fn after_new_revision(page: &str, fields: &str) -> Imported {
    let replayed = |number: usize, request: &str, body: &str| Replayed {
        step: format!("step {number}"),
        place: format!("entry {number}"),
        has_passed: true,
        exchange: WholeExchange {
            request: request.into(),
            url: "http://a.example/".to_owned(),
            head: "HTTP/1.1 200 OK\r\ncontent-type: text/html\r\n\r\n".into(),
            body: body.into(),
        },
    };
    let write = format!("POST /api HTTP/1.1\r\ncontent-type: {FORM}\r\n\r\n{fields}");
    let sessions = [vec![
        replayed(1, "GET / HTTP/1.1\r\n\r\n", &page.replace('2', "4")),
        replayed(2, &write, "<p>Done"),
    ]];

    let recording = har(&[get("/", page), post("/api", fields)]);
    import(recording.as_bytes(), &Options { sessions: &sessions, ..OPTIONS }).unwrap()
}

#[test]
fn a_typed_field_becomes_a_variable_wherever_it_recurs() {
    let form = "<form method=post action=/save><input name=topic><input type=password name=p>";
    let recording = har(&[
        get("/", form),
        post("/save", "topic=More+paper&p=hunter22"),
        get("/topics/More%20paper?q=More+paper", "<p>"),
    ]);

    let has = [r#"topic: '"More paper"'"#, "/topics/${url_encode(topic)}", "${secrets.password}"];
    let found = check(&recording, &has, &["hunter22"]);

    assert_eq!(found.text.matches("${topic}").count(), 2, "{}", found.text);
}

#[test]
fn only_new_free_text_of_a_script_is_typed_and_the_advised_edit_compiles() {
    let body = r#"{"note":"Buy milk","list":"Home & garden","action":"add"}"#;
    let recording = har(&[get("/", "<p>Home &amp; garden"), post("/api", body)]);
    let advice = r#"note: '"Text " + uuid()'"#;

    let mut found = check(&recording, &["${note}", advice], &["${list", "${action"]);
    found.text = found.text.replace(r#"note: '"Buy milk"'"#, advice);

    assert!(!found.text.contains("Buy milk"), "{}", found.text);
    compiles(&found).unwrap();
}

#[test]
fn later_uses_of_the_account_are_replaced() {
    let found = with_accounts(&[
        post("/login", "user=Recorder&password=hunter22"),
        get("/wiki/User%3ARecorder?title=User:Recorder", "<p>"),
        post("/api", r#"{"owner":"Recorder","kind":"Recorders"}"#),
    ]);

    for part in ["User%3A${url_encode(accounts.user)}", "User:${accounts.user}", "Recorders"] {
        assert!(found.text.contains(part), "{part}:\n{}", found.text);
    }
    assert!(!found.text.contains("owner: Recorder"), "{}", found.text);
}

#[test]
fn doubtful_uses_of_the_account_stay_and_are_listed() {
    let found = with_accounts(&[
        get("/shop/", "<p>"),
        post("/login", "user=shop&password=hunter22"),
        get("/shop/users/shop", "<p>"),
        get("/users/Shop", "<p>"),
    ]);

    let differences = found.report.differences().join("\n");
    assert!(found.text.contains("/shop/users/${url_encode(accounts.user)}"), "{}", found.text);
    assert!(differences.contains("may mean something else"), "{differences}");
    assert!(differences.contains("in another letter case"), "{differences}");
}

#[test]
fn a_redirect_to_the_page_of_the_account_is_checked_for_any_account() {
    let mut login = post("/login", "user=Recorder&password=hunter22");
    login["response"] = json!({ "status": 302, "redirectURL": "/users/Recorder" });

    let found = with_accounts(&[login, get("/users/Recorder", "<p>")]);

    assert!(found.text.contains("/users/[^/?]+"), "{}", found.text);
}

#[test]
fn an_escaped_token_is_captured_and_decoded() {
    for (page, function) in [
        (r#"<script>set({"csrf":"c4a1f09b7e2d+\\"})</script>"#, "json_decode("),
        (r"<script>csrf = 'c4a1f09b7e2d\x2b\\'</script>", "json_decode("),
        (r#"<p data-csrf="c4a1f09b7e2d&plus;&#92;">"#, "html_decode("),
        (r#"<a href="/out?csrf=c4a1f09b7e2d%2b%5c">"#, "url_decode("),
        (r#"<p data-x="{&#34;csrf&#34;:&#34;c4a1f09b7e2d&#43;\\&#34;}">"#, "+ html_decode("),
    ] {
        let recording = har(&[get("/", page), post("/api", "token=c4a1f09b7e2d%2B%5C")]);

        let found = check(&recording, &[function], &["c4a1"]);

        assert!(found.secrets.is_empty(), "{}", found.text);
    }
}

#[test]
fn a_short_number_follows_a_value_of_the_page_with_a_related_name() {
    for page in ["<input type=hidden name=editRevId value=2>", "<script>editRevId = 2</script>"] {
        let found = after_new_revision(page, "baserevid=2&format=2&qty=2");

        assert_eq!(found.report.confirmed_captures, ["the value of `baserevid` (entry 2)"]);
        assert_eq!(found.report.inconclusive_values.len(), 1, "{}", found.text);
    }
}

#[test]
fn an_id_that_equals_a_changed_field_fails_unless_the_user_chose_it() {
    let page = "<input type=hidden name=current value=2><select name=state_id></select>";

    let found = after_new_revision(page, "parentid=2&state_id=2");

    let failures = found.report.replay_failures;
    assert_eq!(failures.len(), 1, "{failures:?}");
    assert!(failures[0].contains("`parentid` is sent as recorded"), "{failures:?}");
}

/// Imports a session with an API after one replay. Each entry comes with its recorded reply, and
/// with the reply in the replay.
fn after_replay(exchanges: &[(Value, &str, &str)]) -> Imported {
    let mut entries = Vec::new();
    let mut replay = Vec::new();
    for (number, (entry, recorded, replayed)) in (1..).zip(exchanges) {
        let mut entry = entry.clone();
        entry["response"]["headers"][0]["value"] = json!("application/json");
        entry["response"]["content"]["text"] = json!(recorded);
        entries.push(entry);
        replay.push(Replayed {
            step: format!("step {number}"),
            place: format!("entry {number}"),
            has_passed: true,
            exchange: WholeExchange {
                request: "GET / HTTP/1.1\r\n\r\n".into(),
                url: "http://a.example/".to_owned(),
                head: "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n\r\n".into(),
                body: (*replayed).into(),
            },
        });
    }
    import(har(&entries).as_bytes(), &Options { sessions: &[replay], ..OPTIONS }).unwrap()
}

#[test]
fn a_created_item_is_preferred_to_an_equal_id_of_another_kind() {
    let found = after_replay(&[
        (get("/user", ""), r#"{"user_id":1}"#, r#"{"user_id":2}"#),
        (post("/tasks", "{}"), r#"[{"id":1}]"#, r#"[{"id":3}]"#),
        (post("/tasks/1", "{}"), "{}", "{}"),
    ]);

    assert!(found.text.contains("/tasks/${task_id}"), "{}", found.text);
}

#[test]
fn a_text_that_the_user_entered_is_not_captured_from_a_list() {
    let found = after_replay(&[
        (post("/login", r#"{"username":"alice"}"#), "{}", "{}"),
        (get("/tasks", ""), r#"[{"created_by":"alice"}]"#, r#"[{"created_by":"bruno"}]"#),
        (post("/save", r#"{"created_by":"alice"}"#), "{}", "{}"),
    ]);

    assert!(!found.text.contains("capture:"), "{}", found.text);
}
