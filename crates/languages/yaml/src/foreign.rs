//! Recognizes the YAML files of other tools, which often share a folder with tests.
//!
//! A suite that skips a broken test passes without having run it. A file therefore counts as
//! foreign only with evidence, and in case of doubt it is compiled, so that its errors are shown.

use std::collections::BTreeSet;

use hyperscale_expr::nearest;

use crate::keys::TEST;
use crate::yaml::{self, Kind};

/// Keys that suggest a test at any depth, including those that users bring from other load testers.
const TEST_WORDS: [&str; 9] =
    ["workflows", "load", "vus", "steps", "get", "post", "scenarios", "thresholds", "iterations"];
/// Top-level keys that suggest a test or an included file, even if they are misspelled.
const TEST_SECTIONS: [&str; 5] = ["workflows", "target", "include", "environments", "thresholds"];
const HELM_MARKERS: [&str; 4] = [".Values", ".Release", "{{- ", "{{ include "];

/// The keys by which a tool's files are recognized.
struct Signature {
    kind: &'static str,
    /// A file has this key at its top level.
    top: &'static str,
    /// It also has one of these, at any depth.
    any: &'static [&'static str],
}

const CI_FILE: &str = "a CI configuration";
const SIGNATURES: [Signature; 12] = [
    Signature { kind: "a Kubernetes manifest", top: "apiVersion", any: &["kind"] },
    Signature { kind: "a Helm chart", top: "apiVersion", any: &["version"] },
    Signature {
        kind: "a Docker Compose file",
        top: "services",
        any: &["image", "build", "ports", "environment", "volumes", "extends"],
    },
    Signature { kind: "an OpenAPI document", top: "openapi", any: &["info", "paths"] },
    Signature { kind: "an OpenAPI document", top: "swagger", any: &["info", "paths"] },
    Signature {
        kind: CI_FILE,
        top: "jobs",
        any: &["runs-on", "uses", "job", "docker", "executor"],
    },
    Signature { kind: CI_FILE, top: "orbs", any: &["jobs"] },
    Signature { kind: CI_FILE, top: "runs", any: &["using"] },
    Signature { kind: CI_FILE, top: "stages", any: &["stage"] },
    Signature { kind: CI_FILE, top: "pipelines", any: &["step"] },
    Signature { kind: CI_FILE, top: "steps", any: &["vmImage", "trigger", "entrypoint"] },
    Signature { kind: CI_FILE, top: "workflow", any: &["rules"] },
];

/// Returns what a file is, such as "a Helm template", or `None` if it may be a test.
pub(crate) fn foreign_kind(bytes: &[u8]) -> Option<&'static str> {
    let decoded = hyperscale_charset::decode(bytes).ok()?;
    let text: &str = &decoded.text;
    let keys = FileKeys::of(text);
    if keys.claim_a_test() {
        return None;
    }

    let is_template = text.contains("{{") && HELM_MARKERS.iter().any(|mark| text.contains(*mark));
    if is_template && (keys.top.contains("apiVersion") || !keys.suggest_a_test()) {
        return Some("a Helm template");
    }
    if let Some(signature) = SIGNATURES.iter().find(|signature| keys.has_signature(signature)) {
        return Some(signature.kind);
    }
    if keys.is_well_formed && !keys.suggest_a_test() {
        return Some("data or another tool's configuration");
    }
    None
}

struct FileKeys<'a> {
    /// The top-level keys of all documents.
    top: BTreeSet<String>,
    /// Every word that precedes a colon.
    all: BTreeSet<&'a str>,
    /// Whether each document is a valid mapping or list.
    is_well_formed: bool,
}

impl<'a> FileKeys<'a> {
    /// Collects the keys of a file, which may have several documents and need not be valid YAML.
    fn of(text: &'a str) -> Self {
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let all = lines.flat_map(|line| line.rsplit(':').skip(1)).filter_map(last_word).collect();
        let mut keys = Self { top: BTreeSet::new(), all, is_well_formed: false };

        let mut has_errors = false;
        for document in text.split("\n---").filter(|document| has_content(document)) {
            // The 0 identifies the file in diagnostics, which are discarded here.
            match yaml::parse(0, document).as_ref().map(|root| &root.kind) {
                Ok(Kind::Map(entries)) if !entries.is_empty() => {
                    let names = entries.iter().filter_map(|(key, _)| key.as_text());
                    keys.top.extend(names.map(str::to_owned));
                }
                Ok(Kind::List(_)) => {}
                // Templates and custom tags do not parse, but their top-level keys start a line.
                _ => {
                    has_errors = true;
                    let lines =
                        document.lines().filter(|line| !line.starts_with([' ', '\t', '#', '-']));
                    let names = lines.filter_map(|line| last_word(line.split_once(':')?.0));
                    keys.top.extend(names.map(str::to_owned));
                }
            }
        }
        keys.is_well_formed = has_content(text) && !has_errors;
        keys
    }

    /// Returns whether the file is a test even if it also has the keys of another tool.
    fn claim_a_test(&self) -> bool {
        // CircleCI also has `workflows`, which consist of jobs.
        let is_circleci = self.top.contains("version") && self.all.contains("jobs");
        let has_only_our_keys = !self.top.is_empty() && self.top.iter().all(|key| TEST.has(key));
        let has_load =
            self.all.contains("vus") || (self.all.contains("load") && self.all.contains("steps"));
        // Kubernetes manifests and GitHub workflows can have a test or its settings inside them.
        let can_embed_a_test = self.top.contains("apiVersion") || self.top.contains("on");

        has_only_our_keys
            || (self.top.contains("workflows") && !is_circleci)
            || ["target", "load", "vus", "thresholds"].iter().any(|key| self.top.contains(*key))
            || (has_load && !can_embed_a_test)
    }

    /// Returns whether a file without a known signature could be a test with a mistake.
    fn suggest_a_test(&self) -> bool {
        let our_keys = self.top.iter().filter(|key| TEST.has(key)).count();
        let has_mostly_our_keys = our_keys * 2 > self.top.len();

        has_mostly_our_keys
            || TEST_WORDS.iter().any(|word| self.all.contains(*word))
            || self.top.iter().any(|key| nearest(key, TEST_SECTIONS).is_some())
    }

    fn has_signature(&self, signature: &Signature) -> bool {
        self.top.contains(signature.top) && signature.any.iter().any(|key| self.all.contains(*key))
    }
}

fn last_word(text: &str) -> Option<&str> {
    text.trim_end_matches(['"', '\'', ' ']).rsplit([' ', '\t', '"', '\'', '{', '[', ',']).next()
}

fn has_content(document: &str) -> bool {
    document
        .lines()
        .map(str::trim)
        .any(|line| !matches!(line, "" | "---") && !line.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const VALID_TEST: &str = "workflows:\n  w:\n    load: once\n    steps:\n      - get: /\n";

    #[test]
    fn the_files_of_other_tools_are_named() {
        for (text, expected) in [
            ("name: shop\nservices:\n  load:\n    image: nginx\n", "Compose"),
            ("\u{feff}services:\r\n  web:\r\n    build: .\r\n", "Compose"),
            ("---\napiVersion: v1\nkind: Pod\n---\napiVersion: v1\nkind: Service\n", "Kubernetes"),
            ("apiVersion: v1\nkind: ConfigMap\ndata:\n  a: |\n    workflows: {}\n", "Kubernetes"),
            ("{{- if .Values.on }}\napiVersion: v1\nkind: Pod\n{{- end }}\n", "Helm template"),
            ("apiVersion: v2\nname: shop\nversion: 1.0.0\n", "Helm chart"),
            ("openapi: 3.1.0\npaths:\n  /a:\n    get: {}\n", "OpenAPI"),
            ("name: ci\non: push\njobs:\n  a:\n    runs-on: linux\n    steps: []\n", "CI"),
            ("include: a.yml\nstages: [ a ]\nbuild:\n  stage: a\n  script: !reference [ b ]", "CI"),
            ("version: 2.1\njobs: { a: { docker: [] } }\nworkflows: { w: { jobs: [ a ] } }", "CI"),
            ("replicaCount: 2\nimage:\n  tag: latest\nenv: {}\n", "configuration"),
            ("- hosts: all\n  tasks: []\n", "configuration"),
        ] {
            let kind = foreign_kind(text.as_bytes());

            assert!(kind.is_some_and(|kind| kind.contains(expected)), "{kind:?} for {text}");
        }
    }

    #[test]
    fn a_broken_test_is_not_foreign() {
        for text in [
            "",
            "oops: [",
            "includ: base.yaml",
            "- get: /",
            "steps:\n  - get: /",
            "jobs:\n  w: { executor: constant-vus, vus: 1 }",
            &VALID_TEST.replace("workflows", "scenarios"),
            &format!("apiVersion: v1\nkind: Test\n{VALID_TEST}"),
            &format!("services: {{ web: {{ image: nginx }} }}\n---\n{VALID_TEST}"),
            &VALID_TEST.replace('/', "{{ .Values.path }}"),
        ] {
            assert_eq!(foreign_kind(text.as_bytes()), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_typo_makes_a_test_foreign(
            start in 0..VALID_TEST.len(),
            removed in 0..12_usize,
            inserted in "[ -~\n\t]{0,6}",
        ) {
            let mut text = VALID_TEST.to_owned();
            text.replace_range(start..VALID_TEST.len().min(start + removed), &inserted);

            prop_assert_eq!(foreign_kind(text.as_bytes()), None);
        }
    }
}
