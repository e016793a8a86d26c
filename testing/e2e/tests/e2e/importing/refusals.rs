//! An imported write fails when the server refuses it with status 200.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::World;
use serde_json::{Value, json};

use self::Outcome::{Body, Redirect};

const FORM_PATH: &str = "/index.php?action=edit";
const FORM: &str = "<form method=post><input name=title><button>Save</button></form>";

/// How the server responds to the write.
#[derive(Clone, Copy)]
enum Outcome {
    Body(&'static str),
    Redirect(&'static str),
}

fn page_at(path: &str) -> &'static str {
    match path {
        FORM_PATH => FORM,
        "/notes?1" => "<p class='alert alert-danger'> </p>",
        "/notes?2" => "<p class='alert alert-danger'>Not saved</p>",
        _ => "<p>A page",
    }
}

fn media_type(body: &str) -> &'static str {
    if body.starts_with(['{', '[']) { "application/json" } else { "text/html" }
}

fn entry(url: &str, body: &str) -> Value {
    let headers = json!([{ "name": "content-type", "value": media_type(body) }]);
    json!({
        "request": { "method": "GET", "url": url },
        "response": { "status": 200, "headers": headers, "content": { "text": body } },
        "_resourceType": "document",
    })
}

/// A session that opens the form and submits it.
fn recording(origin: &str, outcome: Outcome) -> String {
    let form_url = format!("{origin}{FORM_PATH}");
    let mut entries = vec![entry(&form_url, FORM)];

    match outcome {
        Body(body) => entries.push(entry(&form_url, body)),
        Redirect(path) => {
            let url = format!("{origin}{path}");
            entries.extend([entry(&form_url, ""), entry(&url, page_at(path))]);
            entries[1]["response"] = json!({ "status": 302, "redirectURL": url });
        }
    }
    entries[1]["request"]["method"] = json!("POST");
    entries[1]["request"]["postData"] =
        json!({ "mimeType": "application/x-www-form-urlencoded", "text": "title=Hello+world" });
    json!({ "log": { "entries": entries } }).to_string()
}

/// Imports a write with the `recorded` outcome, and runs it once for each of the other outcomes.
fn assert_told_apart(recorded: Outcome, accepted: Outcome, refusals: &[Outcome]) {
    let outcomes: Vec<Outcome> =
        std::iter::once(accepted).chain(refusals.iter().copied()).collect();
    let current = Arc::new(AtomicUsize::new(0));
    let served = Arc::clone(&current);
    let server = MockServer::http(move |request| {
        let outcome = match request.method.as_str() {
            "POST" => outcomes[served.load(Ordering::SeqCst)],
            _ => Body(page_at(&request.target)),
        };
        match outcome {
            Body(body) => Response::ok().header("content-type", media_type(body)).body(body),
            Redirect(path) => Response::status("302 Found").header("location", path),
        }
    });
    let world = World::new();
    world.write("save.har", recording(&format!("http://{}", server.address()), recorded));

    world.run(["import", "save.har", "-o", "test.yaml"]).expect(0);

    let text = super::read(&world, "test.yaml");
    super::run(&world, &text, "once").0.expect(0);
    for number in 1..=refusals.len() {
        current.store(number, Ordering::SeqCst);
        let (ended, _summary) = super::run(&world, &text, "once");
        assert!(ended.to_string().contains("check failed"), "refusal {number}: {ended}\n{text}");
        ended.expect(99);
    }
}

#[test]
fn a_write_must_be_redirected_to_the_recorded_kind_of_page() {
    assert_told_apart(
        Redirect("/notes/7/hello-world"),
        Redirect("/notes/12/another-title"),
        &[Body(FORM), Redirect(FORM_PATH), Redirect("/login?next=/notes/7/hello-world")],
    );
}

#[test]
fn a_refusal_is_noticed_although_all_pages_have_one_path() {
    let saved = Redirect("/index.php?action=view");

    assert_told_apart(saved, saved, &[Body("<p>Not saved"), Redirect("/index.php?action=login")]);
}

#[test]
fn a_form_that_redirects_to_itself_must_still_redirect() {
    assert_told_apart(Redirect(FORM_PATH), Redirect(FORM_PATH), &[Body(FORM)]);
}

#[test]
fn a_refusal_that_is_redirected_like_a_success_is_noticed_by_its_message() {
    assert_told_apart(Redirect("/notes"), Redirect("/notes?1"), &[Redirect("/notes?2")]);
}

#[test]
fn a_form_that_was_gone_must_not_come_back() {
    assert_told_apart(Body("<p>Thanks, Ann"), Body("<p>Thanks, Bob"), &[Body(FORM)]);
}

#[test]
fn a_reply_must_have_the_recorded_shape() {
    for (recorded, accepted, refused) in [
        (r#"{"watch":[]}"#, r#"{"watch":[1]}"#, r#"{"error":{"code":"badtoken"}}"#),
        (
            r#"{"edit":{"result":"Success","new":true}}"#,
            r#"{"edit":{"result":"Success"}}"#,
            r#"{"edit":{"result":"Failure"}}"#,
        ),
        (
            r#"{"data":{"add":{"userErrors":[]}}}"#,
            r#"{"data":{"add":{"userErrors":null}}}"#,
            r#"{"data":{"add":{"userErrors":["taken"]}}}"#,
        ),
        (
            r#"[{"jsonrpc":"2.0","id":1,"result":1}]"#,
            r#"[{"jsonrpc":"2.0","id":1,"result":2}]"#,
            r#"[{"jsonrpc":"2.0","id":1,"error":{}}]"#,
        ),
        ("Saved", "Saved\n", "Denied"),
    ] {
        assert_told_apart(Body(recorded), Body(accepted), &[Body(refused)]);
    }
}

#[test]
fn a_kept_test_is_verified_although_its_steps_are_named_after_urls() {
    let server = MockServer::http(|request| {
        let body = if request.method == "POST" { "<p>Thanks" } else { FORM };
        Response::ok().header("content-type", "text/html").body(body)
    });
    let world = World::new();
    let session = recording(&format!("http://{}", server.address()), Body("<p>Thanks"));
    world.write("save.har", session.replace("<form", "<title>New note</title><form"));
    world.run(["import", "save.har", "-o", "test.yaml", "--no-forms"]).expect(0);

    let ended = world.run(["import", "save.har", "-o", "test.yaml", "--verify", "--keep"]);

    ended.expect(0);
    assert!(!super::read(&world, "test.yaml").contains("submit:"));
}
