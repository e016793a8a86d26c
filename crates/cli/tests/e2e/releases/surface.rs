//! Everything that programs can depend on, as lines in `tests/surface`: a file for each release
//! with the lines that it added. A line may never disappear.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use hyperscale_testkit::{World, read_json};
use serde_json::Value;

use super::{commands, outputs};

/// Lines of earlier releases that were withdrawn, each below its reason.
const WITHDRAWN: &str = "withdrawn.txt";

/// Lines that were added since the latest release. A release renames this file after its commit.
const UNRELEASED: &str = "unreleased.txt";

/// The default build writes no Parquet files, so a test in `testing/e2e` checks these lines.
const PARQUET_COLUMN: &str = "output parquet ";

/// Prints the names that script modules export. `IMPORTS` is replaced by their imports.
const EXPORTS: &str = "IMPORTS
export default function () {
  for (const [module, exports] of Object.entries(modules)) {
    for (const name of Object.keys(exports)) console.log(`<script ${module} ${name}: ${typeof exports[name]}>`);
  }
}";
const MODULES: &str = "k6 k6/http k6/metrics k6/execution k6/data k6/encoding k6/crypto k6/timers \
    k6/secrets k6/html k6/ws k6/websockets k6/net/grpc k6/experimental/websockets \
    k6/experimental/timers k6/experimental/webcrypto k6/experimental/fs k6/experimental/csv";

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/surface")
}

fn lines(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(str::to_owned)
        .collect()
}

/// The lines of all releases.
fn promised() -> BTreeSet<String> {
    let files = fs::read_dir(directory()).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| !path.ends_with(WITHDRAWN)).flat_map(|path| lines(&path)).collect()
}

/// The lines of a binary. `docs` has the pages that its tests generate from its code.
fn surface(binary: &Path, docs: &Path) -> BTreeSet<String> {
    let (world, mut found) = (World::new(), BTreeSet::new());
    commands::surface(&world, binary, &mut found);
    outputs::surface(&world, binary, &mut found);
    // This field appears only on systems that lack a measurement, so it is not in the recordings.
    found.remove("output json .generator.unmeasured: string");

    let rows = |page: &str| -> Vec<Vec<String>> {
        let page = fs::read_to_string(reference_page(docs, page)).unwrap();
        let rows = page.lines().filter(|line| line.starts_with("| "));
        rows.map(|row| row.split('|').map(|cell| cell.trim().replace('`', "")).collect()).collect()
    };
    for row in rows("exit-codes.md").iter().filter(|row| row[1].parse::<u8>().is_ok()) {
        found.insert(format!("exit {}", row[1]));
    }
    for row in rows("configuration.md").iter().skip(1) {
        found.insert(format!("setting {}: {}", row[1], recorded_type(&row[2])));
    }
    for row in rows("node-metrics.md").iter().filter(|row| row[1].starts_with("hyperscale_")) {
        found.insert(format!("metric {}: {}", row[1], row[2]));
    }
    let keys: Value = serde_json::from_str(&commands::output(&world, binary, &["schema"])).unwrap();
    for (name, schema) in keys["$defs"].as_object().unwrap() {
        shape(schema, &format!("key {name}"), &mut found);
    }
    routes(&read_json(&docs.join("openapi.json")), &mut found);
    if reference_page(docs, "k6.md").exists() {
        scripts(&world, binary, &mut found);
    }
    found
}

/// Finds a reference page. Releases before 0.3.0 have these pages directly in `docs`.
fn reference_page(docs: &Path, name: &str) -> PathBuf {
    let reference = docs.join("reference");
    if reference.is_dir() {
        return reference.join(name);
    }

    docs.join(if name == "node-metrics.md" { "metrics.md" } else { name })
}

/// Returns the name that a setting's type has in `tests/surface`, whose lines never change.
fn recorded_type(documented: &str) -> &str {
    match documented {
        "string" => "text",
        "integer" => "whole number",
        "list of strings" => "list of texts",
        other => other,
    }
}

fn routes(api: &Value, found: &mut BTreeSet<String>) {
    for (path, methods) in api["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let route = format!("route {method} {path}");
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                let name = parameter["name"].as_str().unwrap();
                shape(&parameter["schema"], &format!("{route} parameter {name}"), found);
            }
            let responses = operation["responses"].as_object().unwrap().iter();
            let successes = responses.filter(|(status, _)| status.starts_with('2'));
            let request = ("request".to_owned(), &operation["requestBody"]);
            for (name, body) in
                successes.map(|(status, body)| (status.clone(), body)).chain([request])
            {
                for (kind, content) in body["content"].as_object().into_iter().flatten() {
                    shape(&content["schema"], &format!("{route} {name} {kind}"), found);
                }
            }
            found.insert(route);
        }
    }
    for (name, schema) in api["components"]["schemas"].as_object().unwrap() {
        shape(schema, &format!("api {name}"), found);
    }
}

/// A line for each type and each constant that a JSON Schema allows, at each path in it.
fn shape(schema: &Value, at: &str, found: &mut BTreeSet<String>) {
    let all = |key: &str| match &schema[key] {
        Value::Null => Vec::new(),
        Value::Array(items) => items.clone(),
        one => vec![one.clone()],
    };
    let kinds = all("type").into_iter().chain(all("$ref"));
    let kinds = kinds.map(|kind| kind.as_str().unwrap().rsplit('/').next().unwrap().to_owned());
    let words = all("enum").into_iter().chain(all("const")).map(|word| word.to_string());
    found.extend(kinds.chain(words).map(|kind| format!("{at}: {kind}")));
    for (name, schema) in schema["properties"].as_object().into_iter().flatten() {
        shape(schema, &format!("{at}.{name}"), found);
    }
    for (key, suffix) in [
        ("items", "[]"),
        ("prefixItems", "[]"),
        ("additionalProperties", ".*"),
        ("oneOf", ""),
        ("anyOf", ""),
        ("allOf", ""),
    ] {
        all(key).iter().for_each(|schema| shape(schema, &format!("{at}{suffix}"), found));
    }
}

fn scripts(world: &World, binary: &Path, found: &mut BTreeSet<String>) {
    let imports = MODULES.split_whitespace().enumerate();
    let imports = imports
        .map(|(n, name)| format!("import * as m{n} from '{name}'; modules['{name}'] = m{n};\n"));
    let imports = format!("const modules = {{}};\n{}", imports.collect::<String>());
    world.write("exports.js", EXPORTS.replace("IMPORTS", &imports));
    commands::output(world, binary, &["run", "exports.js", "--console-output", "exports.log"]);
    let log = fs::read_to_string(world.path("exports.log")).unwrap();
    let exports = log.split('<').filter_map(|part| Some(part.split_once('>')?.0.to_owned()));
    found.extend(exports);
}

/// The lines that a release promised and `current` lacks.
fn broken(current: &BTreeSet<String>) -> Vec<String> {
    let withdrawn = lines(&directory().join(WITHDRAWN));
    promised()
        .into_iter()
        .filter(|line| !line.starts_with(PARQUET_COLUMN))
        .filter(|line| !current.contains(line) && !withdrawn.contains(line))
        .collect()
}

/// `HYPERSCALE_SURFACE_OF=BINARY:DOCS` examines another binary instead.
#[test]
fn nothing_that_a_release_offered_disappears_or_changes_its_type() {
    let other = std::env::var("HYPERSCALE_SURFACE_OF");
    let (binary, docs) = match &other {
        Ok(paths) => paths.split_once(':').unwrap(),
        Err(_) => {
            (env!("CARGO_BIN_EXE_hyperscale"), concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs"))
        }
    };

    let mut current = surface(Path::new(binary), Path::new(docs));

    if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
        let path = directory().join(UNRELEASED);
        let all: BTreeSet<String> =
            (&current - &promised()).into_iter().chain(lines(&path)).collect();
        fs::write(path, all.into_iter().map(|line| line + "\n").collect::<String>()).unwrap();
    }
    assert!(
        broken(&current).is_empty(),
        "programs depend on these:\n{}",
        broken(&current).join("\n")
    );
    let new = Vec::from_iter(&current - &promised()).join("\n");
    assert!(new.is_empty(), "to promise these, run this test with HYPERSCALE_WRITE_DOCS=1:\n{new}");
    for line in ["flag hyperscale run --vus: value", "output json .steps[].connect_us.p50: number"]
    {
        assert!(current.remove(line));
        assert!(broken(&current).contains(&line.to_owned()), "the loss of `{line}` goes unnoticed");
    }
}
