use hyperscale_mock_server::MockServer;

use super::*;

const CSV: &str = "target: http://a.invalid\ndata: { users: { csv: data/users.csv } }\nworkflows:\n  \
                   a: { load: once, steps: [ { get: \"/${users.name}\" } ] }\n";

fn upload(name: &str, text: &str, files: &[(&str, &[u8])]) -> Upload {
    let files = files.iter().map(|&(path, bytes)| (path.to_owned(), bytes.to_vec())).collect();
    Upload { name: Some(name.to_owned()), text: text.to_owned(), files, ..Upload::default() }
}

#[track_caller]
fn error_of(upload: Upload) -> Diagnostic {
    upload.compile(Registry::default()).0.unwrap_err().items.remove(0)
}

/// Writes the same files to a folder.
fn on_disk(upload: &Upload) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let own = (upload.name(), upload.text.as_bytes());
    for (path, bytes) in upload.files.iter().map(|(path, it)| (&**path, &**it)).chain([own]) {
        let path = folder.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
    folder
}

#[test]
fn a_test_file_gives_the_same_plan_as_from_the_disk() {
    let utf16: Vec<u8> =
        "\u{feff}name\r\nÅsa\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let text = CSV.replace("steps: [", "steps: [ { script: { file: ../sign.js } },");
    let files: [(&str, &[u8]); 2] =
        [("shop/data/users.csv", &utf16), ("sign.js", b"export default () => 1")];
    let upload = upload("shop/load.yaml", &text, &files);
    let folder = on_disk(&upload);

    let expected = crate::test_file(
        text.as_bytes(),
        "shop/load.yaml",
        &folder.path().join("shop"),
        &[],
        Registry::default(),
        crate::Purpose::Run,
    );
    let (expected, compiled) = (expected.unwrap(), upload.compile(Registry::default()).0.unwrap());

    assert_eq!(compiled.blobs.len(), 2);
    assert_eq!((compiled.plan, compiled.blobs), (expected.plan, expected.blobs));
}

#[test]
fn a_script_gives_the_same_plan_as_from_the_disk() {
    let text = "import { vus } from '../lib/load';\r\nimport pad from 'pad';\r\n\
                const body = open('./body.bin', 'b'), more = require('./' + 'more.json');\r\n\
                export const options = { vus, duration: pad(more.seconds) };\r\n\
                export default () => body;";
    let files: [(&str, &[u8]); 5] = [
        ("lib/load.ts", b"export const vus: number = 7"),
        ("node_modules/pad/package.json", b"{ \"main\": \"pad.js\" }"),
        ("node_modules/pad/pad.js", b"export default n => n + 's'"),
        ("tests/body.bin", &[0, 255, 13, 10]),
        ("tests/more.json", b"{ \"seconds\": 3 }"),
    ];
    let upload = upload("tests/shop.js", text, &files);
    let folder = on_disk(&upload);

    let path = folder.path().join("tests/shop.js");
    let loaded = Loaded::new(&path, None, Settings::default(), &no_fetch).unwrap();
    let expected = hyperscale_k6::compile(loaded, &[]).unwrap().0;
    let compiled = upload.compile(Registry::default()).0.unwrap();

    assert_eq!(compiled.plan.workflows[0].load.vus_max(), 7);
    assert_eq!((compiled.plan, compiled.blobs), (expected.plan, expected.blobs));
}

#[test]
fn no_file_of_this_machine_is_read() {
    let files: [(&str, &[u8]); 2] = [("a.json", b"{}"), ("a.csv", b"name\nann\n")];
    let folder = on_disk(&upload("a.js", "export default () => {}", &files));
    let at = folder.path().display().to_string().replace(std::path::MAIN_SEPARATOR, "/");
    let root = folder.path().ancestors().last().unwrap();
    let without_drive = &at[at.find('/').unwrap()..];
    let scripts = [
        format!("open('{at}/a.csv')"),
        format!("open('../../..{without_drive}/a.csv')"),
        format!("open('file://{at}/a.csv')"),
        format!("import '{at}/a.js'"),
        format!("import '../..{without_drive}/a.js'"),
        format!("import 'file://{at}/a.js'"),
        format!("require('{at}/a' + ['.json'][0])"),
    ];
    for line in scripts {
        let text = format!("{line}; export default () => {{}}");
        let here = Loaded::new(
            &root.join("x.js"),
            Some(text.clone().into()),
            Settings::default(),
            &no_fetch,
        );
        assert!(here.is_ok(), "{line} does not reach the file: {here:?}");
        assert!(upload("x.js", &text, &[]).compile(Registry::default()).0.is_err(), "{line}");
    }
    let own = format!("{{ defaults: {{ tls: {{ ca: '{at}/a.csv' }} }} }}");
    let own = format!(
        "export const options = {{ ext: {{ hyperscale: {own} }} }}; export default () => 1"
    );
    let step = format!("steps: [ {{ script: {{ file: '{at}/a.js' }} }},");
    for (name, text) in [
        ("x.js", own),
        ("x.yaml", CSV.replace("data/users.csv", &format!("{at}/a.csv"))),
        ("x.yaml", CSV.replace("steps: [", &step)),
    ] {
        let errors = upload(name, &text, &[("data/users.csv", b"name\nann\n")])
            .compile(Registry::default())
            .0;
        assert!(errors.unwrap_err().to_string().contains("was not sent with the test"), "{text}");
    }
}

#[test]
fn variables_reach_a_script_and_are_no_settings() {
    let folder = on_disk(&upload("secrets.txt", "key=hidden", &[]));
    let source = format!("file={}/secrets.txt", folder.path().display());
    let text =
        "export const options = { vus: __ENV.N, duration: '1s' };\nexport default () => __ENV.PATH";
    let variables = [("N", "3"), ("K6_SECRET_SOURCE", &source)];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();

    let (compiled, names) = Upload { text: text.to_owned(), variables, ..Upload::default() }
        .compile(Registry::default());

    let Compiled { plan, secrets, .. } = compiled.unwrap();
    assert_eq!(Vec::from_iter(names), ["N", "PATH"]);
    assert_eq!((plan.name.as_str(), plan.workflows[0].load.vus_max()), ("script", 3));
    assert!(!plan.env.contains_key("PATH") && !secrets.0.contains_key("key"));
}

#[test]
fn a_module_is_not_fetched() {
    let mut server = MockServer::raw(|_| Ok(()));
    let text = format!("import '{}/a.js'", server.url());

    let error = error_of(upload("x.js", &text, &[]));

    assert!(error.message.contains("a gate fetches no modules"), "{error}");
    server.stop_accepting();
    assert_eq!(server.connection_count(), 0, "it has connected");
}

#[test]
fn errors_name_their_cause_and_line() {
    let csv: &[u8] = b"name\nann\n";
    let rows = [
        (upload("t.yaml", CSV, &[]), "`data/users.csv`: it was not sent", Some(2)),
        (upload("t.yaml", CSV, &[("users.csv", csv)]), "another path, `users.csv`", Some(2)),
        (upload("t.yaml", CSV, &[("a", csv), ("./a", csv)]), "two files have the path", None),
        (upload("x.js", "\nimport './lib.js'", &[]), "cannot import \"./lib.js\"", Some(2)),
        (upload("x.js", "\n\nopen('a.csv')", &[]), "cannot read \"a.csv\"", Some(3)),
        (upload("x.js", "\nlet = = 1", &[]), "Unexpected token", Some(2)),
        (upload("x.js", "import './ax.js'", &[("ax.js", b"let = =")]), "ax.js:1:", None),
    ];
    for (upload, words, line) in rows {
        let error = error_of(upload);
        assert!(error.message.contains(words), "{error}");
        assert_eq!(error.location.as_ref().map(|place| place.line), line, "{error}");
    }
}

#[test]
fn a_file_beyond_the_limit_is_refused() {
    let large = vec![b'a'; (64 << 20) + 1];

    let error = error_of(upload("t.yaml", CSV, &[("data/users.csv", &large)]));

    let expected = "has 67108865 bytes, but a file cannot have more than 67108864 bytes (64 MiB)";
    assert!(error.message.contains(expected), "{error}");
}

#[test]
fn an_included_file_comes_from_the_upload_and_never_from_the_disk() {
    let folder = tempfile::tempdir().unwrap();
    let on_gate = folder.path().join("shared.yaml");
    std::fs::write(&on_gate, "target: http://a.invalid").unwrap();
    let test = |path: &str| {
        format!("include: {path}\nworkflows: {{ a: {{ load: once, steps: [ {{ get: / }} ] }} }}")
    };

    let sent =
        upload("t.yaml", &test("lib/a.yaml"), &[("lib/a.yaml", b"target: http://a.invalid")]);
    let wrong = upload("t.yaml", &test("lib/a.yaml"), &[("lib/a.yaml", b"\ntargit: 1")]);

    assert!(sent.compile(Registry::default()).0.is_ok());
    let wrong = wrong.compile(Registry::default()).0.unwrap_err().items.pop().unwrap();
    assert_eq!((&*wrong.message, wrong.location), ("lib/a.yaml:2:1: unknown key `targit`", None));
    for path in [
        on_gate.display().to_string(),
        format!("../..{}", on_gate.display()),
        "Cargo.toml".to_owned(),
    ] {
        let error = error_of(upload("t.yaml", &test(&path), &[]));
        assert!(error.message.starts_with("cannot read the file"), "{error}");
    }
}

#[test]
fn a_locustfile_is_refused_with_the_command_that_runs_it() {
    let error = error_of(upload("locustfile.py", "from locust import HttpUser\n", &[]));
    assert!(error.message.contains("`hyperscale submit`"), "{error:?}");
}
