//! Recorded requests that came from HTML forms.

use serde_json::{Value, json};

use super::check;

const EDITOR: &str = "<title>Editor - Site</title>
    <form id=editor method=post action=/save>
    <input type=hidden name=revision value=2><input name=title value=Old>
    <textarea name=text>one\ntwo</textarea>
    <input type=hidden name=watch value=0><input type=checkbox name=watch value=1 checked>
    <input type=submit name=save value=Save><input type=submit name=draft value=Keep></form>";
const UNCHANGED: &str = "revision=2&title=Old&text=one%0D%0Atwo&watch=0&watch=1&save=Save";

fn get(path: &str, html: &str) -> Value {
    json!({
        "_resourceType": "document",
        "request": { "method": "GET", "url": format!("http://a.example{path}") },
        "response": { "status": 200, "content": { "mimeType": "text/html", "text": html } },
    })
}

fn post(path: &str, fields: &str) -> Value {
    let mut entry = get(path, "<p>Done</p>");
    entry["request"]["method"] = json!("POST");
    entry["request"]["postData"] =
        json!({ "mimeType": "application/x-www-form-urlencoded", "text": fields });
    entry
}

fn by_script(mut entry: Value) -> Value {
    entry["_resourceType"] = json!("xhr");
    entry["request"]["headers"] = json!([
        { "name": "x-requested-with", "value": "XMLHttpRequest" },
        { "name": "origin", "value": "http://a.example" },
        { "name": "referer", "value": "http://a.example/" },
    ]);
    entry
}

fn har(entries: &[Value]) -> String {
    json!({ "log": { "entries": entries } }).to_string()
}

#[test]
fn a_form_has_only_its_changed_cleared_and_added_fields() {
    let fields = "revision=2&title=New&text=one%0D%0Atwo&watch=0&save=Save&zone=UTC";
    let recording = har(&[get("/", EDITOR), post("/save", fields)]);

    let has = ["name: submit save", "#editor", "title:", "watch: []", "add: { zone: UTC }"];
    check(&recording, &has, &["revision:", "text:", "post:", "referer"]);
}

#[test]
fn a_numbered_field_is_not_mistaken_for_a_generated_one() {
    let page = "<form method=post action=/orders><input name=addressLine1><button>Submit</button>";
    let recording = har(&[get("/", page), post("/orders", "addressLine1=Main+Street")]);

    check(&recording, &["submit:", "name: submit orders"], &["post:"]);
}

#[test]
fn another_button_than_the_first_is_selected() {
    let fields = UNCHANGED.replace("save=Save", "draft=Keep");
    let recording = har(&[get("/", EDITOR), post("/save", &fields)]);

    check(&recording, &["name: submit keep", "#editor [name=draft]"], &[" form:"]);
}

#[test]
fn a_hidden_field_that_a_script_overwrote_is_correlated() {
    let page = format!("<meta name=revision content=Kq81mZp0Xw47Lr2b>{EDITOR}");
    let fields = UNCHANGED.replace("revision=2", "revision=Kq81mZp0Xw47Lr2b");
    let recording = har(&[get("/", &page), post("/save", &fields)]);

    check(&recording, &["submit:", "revision: \"${"], &["Kq81"]);
}

#[test]
fn a_request_that_the_engine_would_send_differently_stays_plain() {
    let recording = har(&[get("/", EDITOR), post("/save", &UNCHANGED.replace("%0D", ""))]);

    check(&recording, &["post: /save"], &["submit:"]);
}

#[test]
fn a_form_in_a_fragment_keeps_the_headers_of_its_script() {
    let mut dialog = get("/dialog", EDITOR);
    dialog["_resourceType"] = json!("xhr");
    let recording = har(&[get("/", "<p>Home</p>"), dialog, by_script(post("/save", UNCHANGED))]);

    let has = ["submit:", "x-requested-with", "referer: true"];
    check(&recording, &has, &["origin:", "page: false"]);
}

#[test]
fn a_fragment_does_not_displace_the_page_with_the_form() {
    let preview = by_script(get("/preview", "<p>Preview</p>"));
    let recording = har(&[get("/", EDITOR), preview, post("/save", UNCHANGED)]);

    check(&recording, &["submit:", "page: false"], &[]);
}

#[test]
fn a_search_is_a_form_but_a_link_to_the_same_path_is_not() {
    let page =
        "<form id=f81 action=/find><input type=hidden name=in value=all><input name=q></form>";
    let search = har(&[get("/", page), get("/find?in=all&q=tea", "")]);
    let link = har(&[get("/", page), get("/find?in=all", "")]);

    check(&search, &["form:has([name=q])"], &["query:", "f81"]);
    check(&link, &["get: /find"], &["submit:"]);
}

#[test]
fn a_multipart_form_uploads_its_file() {
    let page = "<form method=post enctype=multipart/form-data>
        <input type=hidden name=album value=inbox><input type=file name=upload></form>";
    let mut upload = post("/", "");
    upload["request"]["postData"] = json!({ "mimeType": "multipart/form-data", "params": [
        { "name": "album", "value": "inbox" },
        { "name": "upload", "value": "hello", "fileName": "a.txt" },
    ] });

    check(&har(&[get("/", page), upload]), &["submit:", "multipart:", "a.txt"], &["inbox"]);
}

#[test]
fn the_form_of_a_listed_item_stays_a_plain_request() {
    let row = |item: &str| {
        format!("<form method=post action=/close/{item}><button name=go>Close</button></form>")
    };

    for (page, path) in [(row("tea") + &row("milk"), "/close/milk"), (row("7"), "/close/7")] {
        check(&har(&[get("/", &page), post(path, "go=")]), &["post:"], &["submit:"]);
    }
}

#[test]
fn a_deletion_stays_visible_to_the_verification() {
    let page = "<form method=post><input type=hidden name=_method value=delete></form>";
    let recording = har(&[get("/", page), post("/", "_method=delete")]);

    check(&recording, &["post:", "_method"], &["submit:"]);
}

#[test]
fn pages_are_named_by_their_titles_without_the_site_or_typed_text() {
    let recording = har(&[
        get("/", EDITOR),
        post("/save", &UNCHANGED.replace("Old", "Green+tea")),
        get("/log", "<title>Site | History: Green tea</title>"),
    ]);

    check(&recording, &["name: open editor\n", "name: open history\n"], &[]);
}
