//! Recordings of real applications, judged by their databases.

use std::collections::BTreeSet;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, get_json, outcomes, read_json};
use serde_json::{Value, json};

use super::{read, record_with};
use crate::applications::{Application, PASSWORD};
use crate::pages::script;

fn rows(application: &Application) -> Vec<Value> {
    let address = format!("127.0.0.1:{}", application.process.announced("data on"));
    get_json(&address, "/").unwrap().as_array().unwrap().clone()
}

/// Records and verifies a session, and runs it with 20 VUs. Returns the rows that these have added.
fn added_rows(
    world: &World,
    application: &Application,
    (session, path): (&str, &str),
    flags: &[&str],
) -> Vec<Value> {
    let flags = [&["--verify", "--save", "session.har"], flags].concat();
    let text =
        record_with(world, &format!("http://{}{path}", application.address), session, &flags);
    let before = rows(application).len();
    let settings = ["--set", "workflows.session.load.vus=20", "--set", "defaults.timeout=2m"];

    let ended = world.start([&["run", "test.yaml"], &settings[..]].concat()).end(5 * WITHIN);

    assert!(ended.status.success(), "{ended}\n{text}");
    rows(application).split_off(before)
}

/// Puts a recorded value in the place of its variable. Returns what `--verify` says then.
fn verified_with(world: &World, variable: &str, recorded: &str) -> String {
    let text = read(world, "test.yaml");
    assert!(text.contains(variable), "{text}");
    world.write("test.yaml", text.replace(variable, recorded));
    let ended = world
        .start(["import", "session.har", "-o", "test.yaml", "--verify", "--keep"])
        .end(3 * WITHIN);
    ended.expect(99);
    ended.stderr.clone()
}

#[needs("chromium", "node", "npm:playwright-core", "mariadbd", "php", "system:linux")]
#[test]
fn each_vu_of_a_wordpress_session_publishes_a_post_of_its_own() {
    let world = World::new();
    let wordpress = Application::start(&world, "wordpress.py", &[]);
    let accounts: String =
        (0..20).map(|number| format!("user{number},{PASSWORD}\n")).collect::<Vec<_>>().concat();
    world.write("accounts.csv", format!("user,password\n{accounts}"));

    let posts = added_rows(
        &world,
        &wordpress,
        ("wordpress", "/wp-admin/"),
        &["--accounts", "accounts.csv"],
    );

    assert!(posts.iter().all(|it| it[0] == "More paper" && it[1] == "publish"), "{posts:?}");
    let authors: BTreeSet<_> = posts.iter().map(|it| it[2].to_string()).collect();
    assert_eq!((posts.len(), authors.len()), (20, 20));
    let said = verified_with(&world, "post_ID: ${post_id}", "post_ID: \"4\"");
    assert!(said.contains("the value of `post_ID` is sent as recorded"), "{said}");
}

#[needs("chromium", "node", "npm:playwright-core", "gitea", "system:linux")]
#[test]
fn each_vu_of_a_gitea_session_edits_an_issue_of_its_own() {
    let world = World::new();
    let gitea = Application::start(&world, "gitea.py", &[]);

    let issues = added_rows(&world, &gitea, ("gitea", "/user/login"), &[]);

    assert_eq!(issues, vec![json!(["The printer was on fire", 1]); 20]);
    let said = verified_with(&world, "${issue_id}/title", "1/title");
    assert!(said.contains("post title: the number after `issues` is sent as recorded"), "{said}");
}

#[needs("chromium", "node", "npm:playwright-core", "python:trac", "system:linux")]
#[test]
fn each_vu_of_a_trac_session_closes_a_ticket_of_its_own() {
    let world = World::new();
    let trac = Application::start(&world, "trac_tickets.py", &[]);

    let tickets = added_rows(&world, &trac, ("trac", "/newticket"), &[]);

    assert_eq!(tickets, vec![json!(["The printer is on fire", "closed", "minor"]); 20]);
    let said = verified_with(
        &world,
        "view_time: ${view_time}",
        &format!("view_time: \"{}\"", recorded(&world, "view_time")),
    );
    assert!(said.contains("the value of `view_time` is sent as recorded"), "{said}");
}

/// The last number that a recorded form has sent in a field.
fn recorded(world: &World, field: &str) -> String {
    let har = read(world, "session.har");
    har.rsplit(&format!("&{field}="))
        .next()
        .unwrap()
        .chars()
        .take_while(char::is_ascii_digit)
        .collect()
}

#[needs("firefox-esr", "python:django", "python:uvicorn")]
#[test]
fn a_recording_of_firefox_runs_without_an_edit() {
    let world = World::new();
    let django = Application::django(&world);
    let url = format!("http://{}/admin/", django.address);
    Process::start(world.of("python3").arg(script("firefox.py")).args([
        &url,
        PASSWORD,
        "session.har",
    ]))
    .end(5 * WITHIN)
    .expect(0);

    world.run(["import", "session.har", "-o", "test.yaml", "--verify", "--strict"]).expect(0);
    // Its pauses are those of the recording, so they are long on a busy machine.
    let flags = ["--set", "workflows.session.load.vus=20", "--out", "json=summary.json"];
    let ended = world.start([&["run", "test.yaml"], &flags[..]].concat()).end(5 * WITHIN);
    let summary = read_json(&world.path("summary.json"));

    assert_eq!(outcomes(&summary).into_keys().collect::<Vec<_>>(), ["ok"], "{ended}");
    let groups = django.get("/groups");
    let deleted = groups["changes"].as_array().unwrap().iter().filter(|it| it[0] == 3);
    let deleted: BTreeSet<_> = deleted.map(|it| it[1].to_string()).collect();
    // The recording, two sessions of `--verify`, and the VUs.
    assert_eq!((deleted.len(), &groups["notes"]), (23, &json!(0)), "{}", read(&world, "test.yaml"));
}
