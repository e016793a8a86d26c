use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use hyperscale_protocols::ALL;

use super::examples::{Excerpts, Scope, has_outer_key};
use super::outline::{self, Topic};
use super::wording::indent;
use super::{ReferenceTopic, reference};
use crate::keys::{keys_of, sections};
use crate::{CompileOptions, ScriptCode, Severity, compile};

/// The second comment tells the manual's test runner to skip the page.
const FOOTER: &str = "\
<!-- Generated from crates/languages/yaml/src/reference: HYPERSCALE_WRITE_DOCS=1 cargo test -p hyperscale-yaml -->
<!-- The examples on this page are tested by the unit tests of hyperscale-yaml. -->
";

/// The secrets that an example can use without declaring them.
const SECRETS: &str = "{ KEY: { env: KEY }, PASSWORD: { env: PASSWORD }, TOKEN: { env: TOKEN } }";

fn add_missing_key(mapping: &mut String, name: &str, value: &str) {
    if !has_outer_key(mapping, name) {
        mapping.extend(["\n", name, ": ", value]);
    }
}

fn test_with_workflow(mut workflow: String) -> String {
    add_missing_key(&mut workflow, "load", "{ vus: 1, duration: 1m }");
    add_missing_key(&mut workflow, "steps", "[ { get: / } ]");
    format!("workflows:\n  main:\n{}", indent(&workflow, 4))
}

/// Adds the parts of a test that an example leaves out.
fn complete_test(example: &str) -> String {
    let mut test = match Scope::of(example) {
        Scope::Steps => test_with_workflow(format!("steps:\n{}", indent(example, 2))),
        Scope::Workflow => test_with_workflow(example.to_owned()),
        Scope::TopLevel if has_outer_key(example, "workflows") => example.to_owned(),
        Scope::TopLevel => format!("{example}\n{}", test_with_workflow(String::new())),
    };

    add_missing_key(&mut test, "target", "http://127.0.0.1:8080");
    add_missing_key(&mut test, "secrets", SECRETS);
    test
}

fn compile_errors(test: &str) -> Vec<String> {
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/reference");
    let script = ScriptCode { functions: vec!["sign".to_owned()], ..ScriptCode::default() };
    let options = CompileOptions {
        protocols: ALL,
        name: "example.yaml",
        sets: &[],
        environment: &|name| (name != "BASE_URL").then(|| "0123456789abcdef".to_owned()),
        read_file: &|path, _| fs::read(files.join(path)).map_err(Into::into),
        read_script: &|_| Ok(script.clone()),
    };

    let Err(diagnostics) = compile(test.as_bytes(), &options) else { return Vec::new() };

    // A build without a protocol refuses its steps, but still checks their keys and expressions.
    let errors = diagnostics.items.iter().filter(|item| item.severity == Severity::Error);
    errors
        .map(ToString::to_string)
        .filter(|error| !error.contains("this build lacks the feature"))
        .collect()
}

fn rendered_topics() -> Vec<ReferenceTopic> {
    reference(ALL).into_iter().flat_map(|page| page.topics).collect()
}

#[test]
fn the_committed_reference_is_up_to_date() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/test-file");
    let pages = reference(ALL);

    for page in &pages {
        let path = folder.join(format!("{}.md", page.name));
        let fresh = format!("{}\n\n{FOOTER}", page.markdown());
        if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
            fs::create_dir_all(&folder).unwrap();
            fs::write(&path, &fresh).unwrap();
        }

        let is_current = fs::read_to_string(&path).is_ok_and(|committed| committed == fresh);
        assert!(is_current, "{} is stale: run this test with HYPERSCALE_WRITE_DOCS=1", page.name);
    }

    let file_count = fs::read_dir(&folder).unwrap().count();
    assert_eq!(file_count, pages.len(), "delete the pages that are no longer generated");
}

#[test]
fn every_key_is_described_once_and_has_an_example() {
    let pages = outline::pages(ALL);
    let excerpts = Excerpts::collect(ALL, &pages);
    let mut problems = Vec::new();

    for section in sections(ALL) {
        for key in keys_of(ALL, section) {
            let topics: Vec<&Topic> = pages
                .iter()
                .flat_map(|page| &page.topics)
                .filter(|topic| topic.describes(section.name))
                .filter(|topic| topic.keys.iter().any(|listed| listed.name == key.name))
                .collect();

            let name = format!("{}.{}", section.name, key.name);
            if topics.len() != 1 {
                problems.push(format!("{name} is in {} topics", topics.len()));
            } else if excerpts.best_for(topics[0], key).is_none() {
                problems.push(format!("{name} has no example in block style"));
            }
        }
    }

    assert!(problems.is_empty(), "update src/reference/pages:\n{}", problems.join("\n"));
}

#[test]
fn every_example_compiles() {
    let pages = outline::pages(ALL);
    let mut problems = Vec::new();

    for topic in pages.iter().flat_map(|page| &page.topics) {
        for example in &topic.examples {
            for error in compile_errors(&complete_test(example)) {
                problems.push(format!("{}: {error}", topic.heading));
            }
        }
    }

    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn a_mistake_in_an_example_is_found_even_if_the_build_lacks_its_protocol() {
    let example = "- kafka:\n    url: kafka://127.0.0.1\n    pubilsh: orders";

    let errors = compile_errors(&complete_test(example));

    assert!(errors.iter().any(|error| error.contains("unknown key `pubilsh`")), "{errors:?}");
}

#[test]
fn keys_of_the_same_name_get_examples_from_their_own_sections() {
    let topics = rendered_topics();
    let cases = [("defaults", "timeout: 5s"), ("requests", "- get: /report\n  timeout: 1m")];

    for (name, example) in cases {
        let topic = topics.iter().find(|topic| topic.name == name).unwrap();

        let block = indent(&format!("```yaml\n{example}\n```"), 2);
        assert!(topic.markdown.contains(&block), "{}", topic.markdown);
    }
}

#[test]
fn messages_lead_to_topics() {
    let topics = rendered_topics();

    let names: BTreeSet<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();

    assert_eq!(names.len(), topics.len(), "two topics have the same heading");
    assert!(["yaml", "values", "expressions", "limits"].iter().all(|name| names.contains(name)));
    for section in sections(ALL) {
        let has_topic = topics.iter().any(|topic| topic.anchor == Some(section.anchor));
        assert!(has_topic, "no topic for {}", section.anchor);
    }
}

#[test]
fn no_directive_is_left_in_a_page() {
    for page in reference(ALL) {
        assert!(!page.markdown().contains("{{"), "{} has an unknown directive", page.name);
    }
}
