//! Data files in common encodings and dialects.

use hyperscale_testkit::{Recorder, World};
use serde_json::Value;

fn utf_16(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn test(target: &Recorder, source: &str, iterations: u32, path: &str) -> String {
    format!(
        "target: {}\ndata: {{ rows: {{ {source} }} }}\nworkflows:\n  w:\n    load: {{ vus: 1, iterations: \
         {iterations} }}\n    steps: [ {{ name: get, get: '{path}' }} ]\n",
        target.url
    )
}

#[test]
fn files_as_powershell_saves_them_give_the_same_requests() {
    let (world, target) = (World::new(), Recorder::start());
    world.write("users.csv", utf_16("sep=;\nTest users;\n;\nuser;pw\nann;007\n;\n"));
    world.write("items.json", utf_16("[\n  { \"id\": \"a\" }\n]\n"));
    world.write("lines.jsonl", utf_16("{ \"id\": \"b\" }\n"));
    world.write("token.txt", "\u{feff}not-a-real-token\r\n \r\n");
    let sources = "csv: users.csv }, items: { json: items.json }, lines: { jsonl: lines.jsonl";
    let path = "/${rows.user}/${rows.pw}/${items.id}/${lines.id}/${secrets.TOKEN}";
    let secrets = "secrets: { TOKEN: { file: token.txt } }\n";
    world.write("test.yaml", utf_16(&(test(&target, sources, 1, path) + secrets)));

    let debug = world.run(["run", "test.yaml", "--debug"]);
    let plan = world.run(["plan", "test.yaml"]);
    let json = world.run(["plan", "test.yaml", "--output", "json"]);

    debug.expect(0);
    assert_eq!(target.paths(), ["/ann/007/a/b/not-a-real-token"]);
    let detected = "CSV in UTF-16LE, delimiter \";\", header in line 4, 1 title row skipped, 1 empty row skipped";
    assert!(debug.stderr.contains(&format!("data rows: 1 row; {detected}\n")), "{debug}");
    assert!(plan.stdout.contains(detected), "{plan}");
    let json: Value = serde_json::from_str(&json.stdout).unwrap();
    assert_eq!(json["data"][0]["detected"], detected);
}

#[test]
fn a_script_and_its_files_can_be_utf_16() {
    let (world, target) = (World::new(), Recorder::start());
    world.write("name.js", utf_16("// A name\nexport const name = 'ann';\n"));
    world.write("id.json", utf_16("{ \"id\": 7 }\n"));
    let script = format!(
        "import http from 'k6/http';\nimport {{ name }} from './name.js';\nconst id = \
         JSON.parse(open('id.json')).id;\nexport default () => {{ http.get(`{}/${{name}}/${{id}}`); }};\n",
        target.url
    );
    world.write("test.js", utf_16(&script));

    world.run(["run", "test.js"]).expect(0);

    assert_eq!(target.paths(), ["/ann/7"]);
}

#[cfg(unix)]
#[test]
fn the_configuration_of_a_node_can_be_utf_16() {
    let world = World::new();
    world.write("node.toml", utf_16("# Ours\nnot_a_setting = 1\n"));

    let node = world.run(["serve", "--config", "node.toml"]);

    assert!(node.stderr.contains("not_a_setting") && node.stderr.contains("node.toml:2"), "{node}");
}

#[test]
fn a_proto_file_can_have_a_byte_order_mark() {
    let world = World::new();
    let proto =
        "// Shop\nsyntax = \"proto3\";\nmessage M {}\nservice S { rpc Call(M) returns (M); }\n";
    let step = "grpc: { url: 'http://127.0.0.1:1', call: S/Call, proto: shop.proto }";
    world.write(
        "test.yaml",
        format!("workflows: {{ w: {{ load: once, steps: [ {{ {step} }} ] }} }}"),
    );

    for bytes in [format!("\u{feff}{proto}").into_bytes(), utf_16(proto)] {
        world.write("shop.proto", bytes);

        world.run(["validate", "test.yaml"]).expect(0);
    }
}

#[test]
fn a_file_is_refused_with_its_cause_and_a_guessed_encoding_is_reported() {
    let (world, target) = (World::new(), Recorder::start());
    world.write("test.yaml", test(&target, "csv: users.csv", 1, "/${rows.user}"));
    let validate = |bytes: &[u8], more: &[&str]| {
        world.write("users.csv", bytes);
        let ended = world.run(["validate", "test.yaml"].iter().chain(more));
        format!("{}{}", ended.stdout, ended.stderr)
    };

    let stray = validate(b"user,pw\nann,\"x9k\nbob,two\n", &[]);
    assert!(
        stray.contains("error: `users.csv`: line 2 has a quote that is never closed"),
        "{stray}"
    );
    let unnamed = validate(b"user\nzo\xeb\n", &[]);
    assert!(unnamed.contains("error: `users.csv`: line 2 is not valid UTF-8"), "{unnamed}");
    assert!(unnamed.contains("`encoding: windows-1252`"), "{unnamed}");
    let named = validate(b"user\nzo\xeb\n", &["--set", "data.rows.encoding=windows-1252"]);
    assert!(!named.contains("warning") && !named.contains("error"), "{named}");
    let large = validate(&vec![b'a'; (64 << 20) + 1], &[]);
    assert!(large.contains("more than 67108864 bytes") && !large.contains("relative"), "{large}");
}

#[test]
fn a_row_that_is_probably_not_data_is_refused_unless_the_test_accepts_it() {
    let (world, target) = (World::new(), Recorder::start());
    world.write("test.yaml", test(&target, "csv: rows.csv", 2, "/${rows.id}"));

    for rows in ["id,n\na,1\nTotal,1\n", "id,n\n,kg\na,1\nb,2\n", "id,n\na,\"1\nb,2\"\n"] {
        world.write("rows.csv", rows);

        world.run(["validate", "test.yaml"]).refuses(104, &["set `all_rows: true`"]);
        world.run(["validate", "test.yaml", "--set", "data.rows.all_rows=true"]).expect(0);
    }
}
