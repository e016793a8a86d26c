use std::process::Command;

use hyperscale_metrics::CoarseHistogram;
use hyperscale_test_requires::needs;

use super::*;

#[test]
fn every_referenced_file_is_embedded() {
    for (name, text) in FILES {
        let imported = text.split("from \"./").skip(1).chain(text.split("src=\"").skip(1));
        for named in imported.chain(text.split("stylesheet\" href=\"").skip(1)) {
            let named = named.split('"').next().unwrap();
            assert!(file(named).is_some(), "{name} needs {named}");
        }
    }
}

#[test]
fn no_file_refers_to_an_external_url() {
    for (name, text) in FILES {
        let text = text.replace("http://www.w3.org/", "");
        assert!(!text.contains("http://") && !text.contains("https://"), "{name}");
    }
}

/// A report drops the imports, and with them a new name.
#[test]
fn no_module_of_a_report_renames_an_import() {
    for module in MODULES {
        let text = if module == "report.js" { REPORT } else { file(module).unwrap() };
        let imports = text.split("\nimport ").skip(1).filter_map(|it| it.split(';').next());
        assert!(imports.into_iter().all(|it| !it.contains(" as ")), "{module}");
    }
}

/// A report joins all modules into one script.
#[test]
fn top_level_names_of_report_modules_are_unique() {
    let mut names = std::collections::BTreeMap::new();
    for module in MODULES {
        let text = without_module_syntax(if module == "report.js" {
            REPORT
        } else {
            file(module).unwrap()
        });
        let starts = ["const ", "let ", "function ", "async function ", "class "];
        for line in text.lines() {
            let Some(rest) = starts.iter().find_map(|start| line.strip_prefix(start)) else {
                continue;
            };
            let name: String =
                rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
            let before = names.insert(name.clone(), module).filter(|_| !name.is_empty());
            assert_eq!(before, None, "`{name}` is in {module}, too");
        }
        for line in text.lines().filter(|line| line.starts_with("  ") && !line.starts_with("   ")) {
            // Further names declared by a multi-line `const`.
            let name = line.trim().split(" = ").next().filter(|_| line.contains(" = "));
            let name = name.filter(|name| name.chars().all(|c| c.is_ascii_uppercase() || c == '_'));
            let before = name.and_then(|name| names.insert(name.to_owned(), module));
            assert_eq!(before, None, "{name:?} is in {module}, too");
        }
    }
}

#[needs("node")]
#[test]
fn javascript_unit_tests_pass() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests-js/");
    // Pass each file, because Node.js versions treat a directory argument differently.
    let files = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
    let output = Command::new("node").arg("--test").args(files).output().expect("node starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

/// The gate and the pages must use the same latency buckets.
#[needs("node")]
#[test]
fn the_pages_know_the_buckets_that_gates_send() {
    let program = format!(
        "import {{ BUCKETS }} from '{}/files/shaper.js'; console.log(JSON.stringify(BUCKETS));",
        env!("CARGO_MANIFEST_DIR"),
    );
    let node = Command::new("node").args(["--input-type=module", "-e", &program]).output();
    let output = node.expect("node starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let known: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let lowest = known["lowest"].as_f64().unwrap() * 1e6;
    assert!((lowest - CoarseHistogram::LOWEST.as_nanos() as f64).abs() < 1e-6, "{lowest} ns");
    assert_eq!(known["parts"], CoarseHistogram::PARTS);
    assert_eq!(known["count"], CoarseHistogram::COUNT);
}
