//! Recordings of real applications, judged by their databases.

use std::collections::BTreeSet;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, WITHIN, World, get_json, http, outcomes, read_json};
use regex::Regex;
use serde_json::{Value, json};

use super::{read, record_with};
use crate::applications::{Application, PASSWORD};
use crate::pages::script;

/// The applications have an account for each VU, from `user0` on.
const VUS: usize = 20;

fn data_address(application: &Application) -> String {
    format!("127.0.0.1:{}", application.process.announced("data on"))
}

fn rows(application: &Application) -> Vec<Value> {
    get_json(&data_address(application), "/").unwrap().as_array().unwrap().clone()
}

/// Writes the table of accounts, and returns the flags that use it.
fn write_accounts(world: &World, prefix: &str) -> [&'static str; 2] {
    let accounts: Vec<_> =
        (0..VUS).map(|number| format!("{prefix}{number},{PASSWORD}\n")).collect();
    world.write("accounts.csv", format!("user,password\n{}", accounts.concat()));
    ["--accounts", "accounts.csv"]
}

fn run_session(world: &World, vus: usize) -> Ended {
    let load = format!("workflows.session.load.vus={vus}");
    world
        .start(["run", "test.yaml", "--set", &load, "--set", "defaults.timeout=2m"])
        .end(5 * WITHIN)
}

/// Records and verifies a session, and runs it with all VUs. Returns the rows that these have added.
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

    let ended = run_session(world, VUS);

    assert!(ended.status.success(), "{ended}\n{text}");
    rows(application).split_off(before)
}

/// Asserts that there is one row for each account, in any order.
#[track_caller]
fn assert_row_per_account(mut rows: Vec<Value>, prefix: &str, row_of: impl Fn(&str) -> Value) {
    let mut expected: Vec<_> =
        (0..VUS).map(|number| row_of(&format!("{prefix}{number}"))).collect();
    expected.sort_by_key(Value::to_string);
    rows.sort_by_key(Value::to_string);
    assert_eq!(rows, expected);
}

/// Makes the application refuse writes, and asserts that the imported test notices.
#[track_caller]
fn assert_refusal_fails_the_run(world: &World, application: &Application) {
    let before = rows(application);
    assert_eq!(http(&data_address(application), "POST", "/refuse", &[], "").0, 200);

    let ended = run_session(world, 2);

    assert_eq!(rows(application), before, "the application has stored a write");
    assert_eq!(ended.status.code(), Some(99), "{ended}\n{}", read(world, "test.yaml"));
}

/// Returns the imported test with a recorded value in place of the variable that `pattern` matches.
fn with_recorded_value(world: &World, pattern: &str, replacement: &str) -> String {
    let text = read(world, "test.yaml");
    let pattern = Regex::new(pattern).unwrap();
    assert!(pattern.is_match(&text), "{text}");
    pattern.replace_all(&text, replacement).into_owned()
}

/// Returns the imported test with another field in the last form that sets `neighbor`.
fn with_form_field(world: &World, neighbor: &str, field: &str) -> String {
    let text = read(world, "test.yaml");
    let (before, after) = text.split_at(text.rfind(&format!("{neighbor}: ")).unwrap());
    let line_start = before.rsplit('\n').next().unwrap();

    let is_block_style = line_start.trim().is_empty();
    if is_block_style {
        format!("{before}{field}\n{line_start}{after}")
    } else {
        format!("{before}{field}, {after}")
    }
}

/// Returns what `--verify` says as it rejects an edited test. Restores the imported test afterward.
fn failed_verification(world: &World, edited: &str) -> String {
    let imported = read(world, "test.yaml");
    world.write("test.yaml", edited);

    let ended = world
        .start(["import", "session.har", "-o", "test.yaml", "--verify", "--keep"])
        .end(3 * WITHIN);
    world.write("test.yaml", imported);

    ended.expect(99);
    ended.stderr.clone()
}

#[needs("chromium", "node", "npm:playwright-core", "mariadbd", "php", "system:linux")]
#[test]
fn each_vu_of_a_wordpress_session_publishes_a_post_of_its_own() {
    let world = World::new();
    let wordpress = Application::start(&world, "wordpress.py", &[]);
    let accounts = write_accounts(&world, "user");

    let posts = added_rows(&world, &wordpress, ("wordpress", "/wp-admin/"), &accounts);

    assert!(posts.iter().all(|it| it[0] == "More paper" && it[1] == "publish"), "{posts:?}");
    let authors: BTreeSet<_> = posts.iter().map(|it| it[2].to_string()).collect();
    assert_eq!((posts.len(), authors.len()), (VUS, VUS));

    // The editor sends the ID in JSON, without a form. WordPress accepts the recorded ID, and
    // overwrites the recorded post.
    let stale = with_recorded_value(&world, r#"\bid: "?\$\{int\(\w+\)\}"?"#, "id: 4");
    let said = failed_verification(&world, &stale);
    assert!(said.contains("the value of `id` is sent as recorded"), "{said}");

    assert_refusal_fails_the_run(&world, &wordpress);
}

#[needs("chromium", "node", "npm:playwright-core", "gitea", "system:linux")]
#[test]
fn each_vu_of_a_gitea_session_edits_an_issue_of_its_own() {
    let world = World::new();
    let gitea = Application::start(&world, "gitea.py", &[]);
    let accounts = write_accounts(&world, "user");

    let issues = added_rows(&world, &gitea, ("gitea", "/user/login"), &accounts);

    assert_row_per_account(issues, "user", |user| json!(["The printer was on fire", 1, user]));

    let stale = with_recorded_value(&world, r"\$\{issue_id\}/title", "1/title");
    let said = failed_verification(&world, &stale);
    assert!(said.contains("post title: the number after `issues` is sent as recorded"), "{said}");

    assert_refusal_fails_the_run(&world, &gitea);
}

#[needs("chromium", "node", "npm:playwright-core", "php", "system:linux")]
#[test]
fn each_vu_of_a_mediawiki_session_edits_its_own_user_page() {
    let world = World::new();
    let wiki = Application::start(&world, "mediawiki.py", &[]);
    let accounts = write_accounts(&world, "User");

    let revisions =
        added_rows(&world, &wiki, ("mediawiki", "/index.php?title=Special:UserLogin"), &accounts);

    assert_row_per_account(revisions, "User", |user| json!([user, user, "Buy paper."]));
    assert_refusal_fails_the_run(&world, &wiki);
}

#[needs("chromium", "node", "npm:playwright-core", "ruby", "system:linux")]
#[test]
fn each_vu_of_a_redmine_session_comments_on_an_issue_of_its_own() {
    let world = World::new();
    let redmine = Application::start(&world, "redmine.py", &[]);
    let accounts = write_accounts(&world, "user");

    let issues = added_rows(&world, &redmine, ("redmine", "/projects/shop/issues"), &accounts);

    assert_row_per_account(issues, "user", |user| {
        json!(["The printer is on fire", "Put out.", user, user])
    });
    assert_refusal_fails_the_run(&world, &redmine);
}

#[needs("chromium", "node", "npm:playwright-core", "python:trac", "system:linux")]
#[test]
fn each_vu_of_a_trac_session_closes_a_ticket_of_its_own() {
    let world = World::new();
    let trac = Application::start(&world, "trac_tickets.py", &[]);

    let tickets = added_rows(&world, &trac, ("trac", "/newticket"), &[]);

    assert_eq!(tickets, vec![json!(["The printer is on fire", "closed", "minor"]); VUS]);

    // `submit` takes this hidden field from the page, so it is stale only if the test sets it.
    // Trac then refuses the change with status 200.
    let field = format!("view_time: \"{}\"", recorded(&world, "view_time"));
    let said = failed_verification(&world, &with_form_field(&world, "field_priority", &field));
    let unchanged = json!(["The printer is on fire", "new", "major"]);
    assert_eq!(rows(&trac).last(), Some(&unchanged), "{said}");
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
