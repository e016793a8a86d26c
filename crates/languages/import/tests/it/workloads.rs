//! What makes an import behave like many people: their logins, pauses, and new IDs.

use hyperscale_import::{Options, import};
use serde_json::{Value, json};

use super::values::har;
use super::{OPTIONS, check, compiles};

const LOGIN_PAGE: &str = "<form id=login method=post action=/login><input name=user>\
    <input type=password name=password><button>Log in</button></form>";
const HOME_PAGE: &str =
    "<form id=note method=post action=/notes><input name=title><button>Save</button></form>";

fn page(second: u32, path: &str, fields: &str, html: &str) -> Value {
    let mut entry = json!({
        "_resourceType": "document",
        "startedDateTime": format!("2026-05-01T12:00:{second:02}.000+0000"),
        "request": { "method": "GET", "url": format!("http://a.example{path}") },
        "response": { "status": 200, "content": { "mimeType": "text/html", "text": html } },
    });
    if !fields.is_empty() {
        entry["request"]["method"] = json!("POST");
        entry["request"]["postData"] =
            json!({ "mimeType": "application/x-www-form-urlencoded", "text": fields });
    }
    entry
}

fn session() -> Vec<Value> {
    vec![
        page(0, "/", "", LOGIN_PAGE),
        page(2, "/login", "user=annika&password=hunter22", HOME_PAGE),
        page(6, "/notes", "title=More+paper", "<p>Done"),
        page(7, "/accounts/logout/", "", "<p>Bye"),
    ]
}

#[test]
fn pauses_vary_around_their_recorded_length_unless_they_must_be_exact() {
    let recording = har(&session());

    let exact = import(recording.as_bytes(), &Options { varies_pauses: false, ..OPTIONS }).unwrap();

    check(&recording, &["pause: 1s..3s", "pause: 2s..6s", "pause: 500ms..1500ms"], &[]);
    assert!(exact.text.contains("pause: 4s\n"), "{}", exact.text);
}

#[test]
fn a_vu_that_logs_in_once_keeps_its_session_and_returns_to_its_first_page() {
    let options = Options { logs_in_once: true, ..OPTIONS };

    let found = import(har(&session()).as_bytes(), &options).unwrap();

    compiles(&found).unwrap();
    let (_, workflow) = found.text.split_once("each_vu:").unwrap();
    let (setup, steps) = workflow.split_once("\n    steps:").unwrap();
    assert!(setup.contains("annika") && setup.contains("${secrets.password}"), "{setup}");
    assert!(steps.contains("More paper") && steps.contains("get: ${first_page}"), "{steps}");
    assert!(
        !workflow.contains("logout") && !found.text.contains("per-iteration"),
        "{}",
        found.text
    );
}

#[test]
fn requests_that_follow_the_login_without_a_pause_are_repeated() {
    let mut entries = session();
    entries[2] = page(2, "/api/notes", "title=More+paper", "<p>Done");
    entries[2]["_resourceType"] = json!("xhr");

    let found =
        import(har(&entries).as_bytes(), &Options { logs_in_once: true, ..OPTIONS }).unwrap();

    compiles(&found).unwrap();
    assert!(
        found.text.split_once("\n    steps:").unwrap().1.contains("/api/notes"),
        "{}",
        found.text
    );
}

#[test]
fn one_login_is_refused_if_it_would_change_what_the_recording_does() {
    let options = Options { logs_in_once: true, ..OPTIONS };
    let again = page(9, "/login", "user=ben&password=hunter23", HOME_PAGE);

    for (entries, words) in [
        (session()[2..].to_vec(), "no request has a password"),
        (session()[..2].to_vec(), "nothing to repeat"),
        ([session(), vec![again]].concat(), "logs in again"),
    ] {
        let error = import(har(&entries).as_bytes(), &options).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn an_id_that_the_page_made_up_is_generated_whatever_its_version() {
    for id in ["0190f3c2-7b1e-7a44-9c1d-3e5f6a7b8c9d", "c81d2f6e-93ab-0e57-d1c4-58f0b7a26e39"] {
        for end in ["", "/", ".ics"] {
            let mut entry = page(0, &format!("/calendars/{id}{end}"), "", "");
            entry["request"]["method"] = json!("PUT");
            entry["response"]["status"] = json!(201);

            check(&har(&[entry]), &["new_id: uuid()"], &[id]);
        }
    }
}

#[test]
fn an_openapi_document_is_imported_with_the_files_that_it_refers_to() {
    let document = "openapi: 3.0.0\npaths: { /pets: { post: { $ref: pets/create.yaml } } }";
    let create = "requestBody: { content: { application/json: { schema: \
        { required: [name], properties: { name: { $ref: '../schemas.yaml#/Name' } } } } } }";
    let without_schemas = |path: &str| (path == "pets/create.yaml").then(|| create.into());
    let with_schemas = |path: &str| match path {
        "schemas.yaml" => Some(b"Name: { type: string, example: Rex }".to_vec()),
        other => without_schemas(other),
    };

    let whole =
        import(document.as_bytes(), &Options { read_file: &with_schemas, ..OPTIONS }).unwrap();
    let partial =
        import(document.as_bytes(), &Options { read_file: &without_schemas, ..OPTIONS }).unwrap();

    assert!(whole.text.contains("name: Rex"), "{}", whole.text);
    assert!(whole.report.differences().iter().all(|note| !note.contains("$ref")));
    assert!(partial.report.differences().iter().any(|note| note.ends_with("(schemas.yaml)")));
}
