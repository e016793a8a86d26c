//! The rules for text. `testing/e2e/tests/kubernetes/test_run.rs` tests whole manifests.

use super::arguments::words;
use super::manifest::Manifest;
use super::variables::{Expanded, Variables};

fn variables() -> Variables {
    let mut variables = Variables::default();
    variables.set("HOST".into(), Expanded { text: "shop".into(), has_secret: false });
    variables.set("KEY".into(), Expanded { text: "a b".into(), has_secret: true });
    variables
}

fn words_of(script: &str, arguments: &str) -> Result<Vec<String>, String> {
    let text = format!(
        "{{ kind: TestRun, metadata: {{ name: a }}, \
         spec: {{ parallelism: 1, script: {script}, arguments: {arguments:?} }} }}"
    );
    let words = words(&Manifest::parse(text.as_bytes()).unwrap(), &variables());
    Ok(words.map_err(|error| error.to_string())?.into_iter().map(|word| word.text).collect())
}

#[test]
fn a_test_that_sends_a_manifest_is_none() {
    let manifest = "apiVersion: k6.io/v1alpha1\nkind: TestRun";
    let test = "workflows:\n  a:\n    steps:\n      - post: /\n        json:\n          apiVersion: k6.io/v1";

    assert!(super::is_test_run(manifest.as_bytes()));
    assert!(!super::is_test_run(test.as_bytes()));
}

#[test]
fn only_a_manifest_that_runs_alone_implies_kubernetes() {
    let folder = tempfile::tempdir().unwrap();
    let [manifest, test] = ["run.yaml", "test.yaml"].map(|name| folder.path().join(name));
    std::fs::write(&manifest, "apiVersion: k6.io/v1alpha1").unwrap();
    std::fs::write(&test, "workflows: {}").unwrap();
    let [manifest, test] = [&manifest, &test].map(|path| path.to_str().unwrap());
    let is_implied = |words: &[&str]| {
        let line = ["hyperscale", "run"].iter().chain(words).map(Into::into).collect();
        super::imply_kubernetes(line).contains(&"--on=kubernetes".into())
    };

    assert!(is_implied(&["--quiet", manifest, "--pod-patch", test]));
    assert!(!is_implied(&[manifest, test]));
    assert!(!is_implied(&["http://shop", "--body", manifest]));
    assert!(!is_implied(&[manifest, "--on", "ssh"]));
}

#[test]
fn references_expand_as_in_kubernetes() {
    let variables = variables();

    for (template, expected) in [
        ("http://$(HOST)/$(HOST)", "http://shop/shop"),
        ("$$(HOST) $$$(HOST)", "$(HOST) $shop"),
        ("$(MISSING) $HOST ${HOST} $(HOST $", "$(MISSING) $HOST ${HOST} $(HOST $"),
    ] {
        assert_eq!(
            variables.expand(template),
            Expanded { text: expected.into(), has_secret: false }
        );
    }
    assert!(variables.expand("Bearer $(KEY)").has_secret);
}

#[test]
fn only_the_arguments_of_a_local_file_pass_through_a_shell() {
    let arguments = r#"-e A="$HOST x" -e 'B=${HOST}' -e C=$(KEY)"#;

    let of_config_map = words_of("{ configMap: { name: a } }", arguments).unwrap();
    let of_local_file = words_of("{ localFile: a.js }", arguments).unwrap();

    assert_eq!(of_config_map, ["-e", "A=\"$HOST", "x\"", "-e", "'B=${HOST}'", "-e", "C=a b"]);
    assert_eq!(of_local_file, ["-e", "A=shop x", "-e", "B=${HOST}", "-e", "C=a b"]);
}

#[test]
fn commands_of_a_shell_are_refused() {
    for arguments in ["--tag id=$(date +%s)", "--tag id=$(hostname)", "-q; rm a", "-e 'A", "`id`"] {
        let error = words_of("{ localFile: a.js }", arguments).unwrap_err();

        assert!(error.contains("spec.args"), "{arguments}: {error}");
    }
}
