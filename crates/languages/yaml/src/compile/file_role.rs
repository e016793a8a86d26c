//! Tells the tests in a folder from the files that they include.
//!
//! A suite is a run of several test files. The CLI runs those with the role `Test`, and says why it
//! leaves out the others.

use super::fields::Fields;
use super::files::decode_source;
use super::interface::ReadFile;
use super::{TEST_FILE_SOURCE, include};
use crate::diagnostics::Collector;
use crate::foreign::foreign_kind;
use crate::keys::TEST;
use crate::yaml;
use crate::yaml::{Kind, Node};

/// What a YAML file is to a suite.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileRole {
    /// It has workflows. A file with a mistake also counts as a test, so that it is reported.
    Test,
    /// It has workflows only in these environments, none of which is chosen.
    TestOfOtherEnvironments(Vec<String>),
    /// It has no workflows, and is only meant to be included.
    Library,
    /// It belongs to another tool. The text names its kind, such as "a Docker Compose file".
    Foreign(&'static str),
}

/// Returns the role of a file. `environment` is the one that the command line chooses.
/// `name` is the file's path, and `read_file` takes paths relative to its folder.
#[must_use]
pub fn file_role(
    text: &[u8],
    name: &str,
    environment: Option<&str>,
    read_file: ReadFile<'_>,
) -> FileRole {
    if let Some(kind) = foreign_kind(text) {
        return FileRole::Foreign(kind);
    }

    let mut collector = Collector::default();
    let text = decode_source(text, name, TEST_FILE_SOURCE, &mut collector);
    let Ok(mut root) = yaml::parse(TEST_FILE_SOURCE, &text) else {
        return FileRole::Test;
    };
    // This merges the included files into `root`, so their workflows count too. The number is the
    // ID of the first included file in diagnostics.
    include::resolve(&mut root, name, TEST_FILE_SOURCE + 1, read_file, &mut collector);

    let file = Fields::of(&root);
    let is_broken =
        !matches!(root.kind, Kind::Map(_)) || has_unknown_key(file) || collector.has_errors();
    if is_broken || file.get("workflows").is_some() {
        return FileRole::Test;
    }

    let chosen = environment.or_else(|| file.get("environment").and_then(Node::as_text));
    let mut others = Vec::new();
    for (name, _, values) in file.below("environments").iter() {
        let values = Fields::of(values);
        if has_unknown_key(values) || (defines_workflow(values) && chosen == Some(name)) {
            return FileRole::Test;
        }
        if defines_workflow(values) {
            others.push(name.to_owned());
        }
    }
    if others.is_empty() { FileRole::Library } else { FileRole::TestOfOtherEnvironments(others) }
}

fn has_unknown_key(fields: Fields<'_>) -> bool {
    fields.iter().any(|(name, ..)| !TEST.has(name))
}

/// A workflow without steps does not count. It only adjusts the workflow of the same name in the
/// including file, for example its load.
fn defines_workflow(environment: Fields<'_>) -> bool {
    let mut workflows = environment.below("workflows").iter();
    workflows.any(|(_, _, workflow)| Fields::of(workflow).get("steps").is_some())
}
