//! Imported collections, compared with Newman, which is Postman's own runner.

use std::collections::BTreeMap;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World};
use serde_json::{Value, json};

use super::{listener, read};
use crate::pages::node;

/// Runs the collection twice and imports it. Returns whether each of its tests has passed.
fn newman(world: &World, collection: &Value, address: &str) -> BTreeMap<String, bool> {
    world.write("c.json", collection.to_string().replace("ADDRESS", address));
    let run = "const all = {};
        require('newman').run({ collection: 'c.json', iterationCount: 2 })
          .on('assertion', (error, { assertion }) => { all[assertion] = !error })
          .on('done', () => console.log(JSON.stringify(all)))";
    let ended = Process::start(node(world).env("no_proxy", "*").args(["-e", run])).end(2 * WITHIN);
    ended.expect(0);
    world.run(["import", "c.json", "-o", "test.yaml"]).expect(0);
    let test = read(world, "test.yaml");
    assert!(!test.contains("# Differs"), "all is translated:\n{test}");
    world.write("test.yaml", test.replace("iterations: 1", "iterations: 2"));
    serde_json::from_str(&ended.stdout).unwrap()
}

fn pairs(all: &[(&str, &str)]) -> Value {
    all.iter().map(|(key, value)| json!({ "key": key, "value": value })).collect()
}

fn get(path: &str, script: &str) -> Value {
    json!({
        "request": { "url": format!("http://ADDRESS{path}") },
        "event": [{ "listen": "test", "script": { "exec": format!("var j = pm.response.json();\n{script}") } }],
    })
}

#[needs("node", "npm:newman")]
#[test]
fn a_collection_sends_what_newman_sends() {
    let world = World::new();
    world.write("a.txt", "a");
    world.write("b.json", "{}");
    let post =
        |body| json!({ "request": { "method": "POST", "url": "http://ADDRESS/", "body": body } });
    let raw = |language, text| {
        post(json!({ "mode": "raw", "raw": text, "options": { "raw": { "language": language } } }))
    };
    let auth = |kind: &str, keys| json!({ "request": { "url": "http://ADDRESS/?k=old", "auth": { "type": kind, kind: pairs(keys) } } });
    let (query, variable) =
        (pairs(&[("a", "x&y"), ("b", "a#b"), ("c=", "1")]), pairs(&[("id", "5")]));
    let items = [
        get("/?mail={{mail}}&more={{more}}&{{more}}", ""),
        get("/?mail={{mail}}&twice={{twice}}", ""),
        json!({ "request": { "url": { "host": ["{{base}}"], "path": [":id.json"], "query": query, "variable": variable } } }),
        raw("json", r#"{"a":"{{escaped}}"}"#),
        raw("json", "{\"a\":\"\\\"//\"/* b */}// c"),
        raw("html", "<a href=//b>"),
        post(json!({ "mode": "urlencoded", "urlencoded": pairs(&[("a", "{{mail}}")]) })),
        post(json!({ "mode": "file", "file": { "src": "b.json" } })),
        post(json!({ "mode": "formdata", "formdata": [
            { "key": "f", "type": "file", "src": ["a.txt", "b.json"] },
            { "key": "t", "value": "{}", "contentType": "application/json" },
        ] })),
        auth("apikey", &[("key", "k"), ("value", "new"), ("in", "query")]),
        auth("oauth2", &[("accessToken", "t"), ("addTokenTo", "queryParams")]),
        auth("oauth2", &[("accessToken", "t"), ("headerPrefix", "Token ")]),
        get(
            "/{{page}}",
            "pm.environment.set('last', pm.variables.get('page')); pm.environment.set('page', j.id)",
        ),
        get("/{{last}}", "pm.environment.unset('v'); pm.environment.set('v', j.text)"),
        get("/{{v}}", "if (pm.variables.get('v') === 'no') pm.environment.set('kept', 'new')"),
        get("/{{kept}}", ""),
        get("/?token={{renewed}}", "pm.environment.set('renewed', j.text)"),
    ];
    let variables = pairs(&[
        ("base", "http://ADDRESS"),
        ("mail", "a%40b"),
        ("more", "a&b=2"),
        ("twice", "1"),
        ("twice", "2"),
        ("escaped", r"a\nb"),
        ("page", "0"),
        ("kept", "old"),
        ("renewed", "first"),
    ]);
    let (address, seen) = listener(items.len() * 4);
    let sent = || -> Vec<_> { seen.try_iter().map(|it| it.replace(", zstd", "")).collect() };
    newman(&world, &json!({ "item": items, "variable": variables }), &address);
    let theirs = sent();

    world.run(["run", "test.yaml"]).expect(0);

    let ours = sent();
    assert_eq!([ours.len(), theirs.len()], [items.len() * 2; 2]);
    let others: Vec<_> = ours.iter().zip(&theirs).filter(|(a, b)| a != b).collect();
    assert!(others.is_empty(), "{others:#?}");
}

#[needs("node", "npm:newman")]
#[test]
fn assertions_pass_and_fail_as_in_newman() {
    let subjects =
        "id digit text none absent absent.a zero empty list list[0] list[5] map map['a-b']";
    let words = "be.null be.undefined exist be.ok be.false be.empty eql(null) eql(7) equal('7') be.above(1) \
                 include('a') include('ab') have.lengthOf(2) be.a('string') be.an('object') be.oneOf([7,null]) \
                 have.property('a-b') have.property('a-b',1) match(/ab/)";
    let item = |of: &str| {
        let chains = words
            .split(' ')
            .flat_map(|it| ["", "not."].map(|not| format!("(j.{of}).to.{not}{it}")));
        let signs =
            ["=== null", "!== undefined", "== null"].map(|it| format!("(j.{of} {it}).to.be.true"));
        let tests =
            chains.chain(signs).map(|it| format!("pm.test(\"{it}\", () => {{ pm.expect{it} }});"));
        get("/", &tests.collect::<Vec<_>>().join("\n"))
    };
    let (world, items) = (World::new(), subjects.split(' ').map(item).collect::<Vec<_>>());
    let (address, _seen) = listener(items.len() * 4);
    let theirs = newman(&world, &json!({ "item": items }), &address);

    let (_, summary) = world.run_test(&world.path("test.yaml"), &[]);

    let is_test = |it: &&Value| it["name"].as_str().unwrap().starts_with("(j.");
    let checks: Vec<_> = summary["checks"].as_array().unwrap().iter().filter(is_test).collect();
    assert_eq!([checks.len(), theirs.len()], [533; 2]);
    let ours = checks.iter().map(|it| (it["name"].as_str().unwrap(), it["failed"] == 0));
    let others: Vec<_> = ours.filter(|(name, passed)| theirs[*name] != *passed).collect();
    assert!(others.is_empty(), "{others:?}");
}
