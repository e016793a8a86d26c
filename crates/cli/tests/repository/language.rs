//! Keeps phrases that are hard to understand out of the documentation, the comments, and everything
//! that the programs print. Only phrases that are never right are listed.

use std::fs;
use std::path::Path;

use crate::tree::{files, root, rust_files};

/// A phrase in lower case, and what to write instead.
const PHRASES: &[(&str, &str)] = &[
    ("nobody", "the actor that is missing: \"no node\", \"no client\", or \"unknown\""),
    ("whoever", "the actor: \"the node that\", \"the client that\""),
    ("whether or not", "\"even if\""),
    ("is no", "\"is not a\", or \"invalid\" before the value"),
    ("stands in", "\"is in\""),
    ("stands before", "\"precedes\", or the term, such as \"base URL\""),
    ("stands still", "\"is paused\""),
    ("stand still", "\"pause\""),
    ("text with holes", "\"template string\""),
    ("so many", "\"number of\""),
    ("so often", "\"number of times\""),
    ("for ever", "\"sustained\", or \"permanently\""),
    ("one of both", "\"either … or …\""),
    ("is told", "the actor: \"the error includes\", \"the log shows\""),
    ("are told", "the actor: \"the gate notifies\""),
    ("heard of", "\"known\", or \"received a message from\""),
    ("leads no more", "\"lost leadership\""),
    ("at hand", "\"available\", or \"recent\""),
    ("earlier life", "\"before the restart\""),
    ("of itself", "\"about itself\", or the name of the data, such as \"metadata\""),
    ("comes and goes", "\"is unstable\""),
    ("what became of", "\"outcome of\""),
    ("must hold", "\"threshold\""),
    ("at times", "the number, such as \"1 of 3 checks had failures\""),
    ("divided by itself", "\"divided automatically\""),
    ("colour", "\"color\" (American spelling)"),
    ("behaviour", "\"behavior\" (American spelling)"),
    ("data center", "\"datacenter\""),
];

/// Uses of "is no" that are right, and the name of a Unix user.
const FINE: [&str; 3] = ["there is no ", "is no longer", "\"nobody\""];

/// The first listed phrase in a line, with what to write instead.
fn phrase_in(line: &str) -> Option<&'static (&'static str, &'static str)> {
    if line.is_empty() {
        return None;
    }

    let line = FINE.iter().fold(line.to_lowercase(), |line, fine| line.replace(fine, ""));
    let is_in_word = |c: char| c.is_alphanumeric() || c == '_';
    PHRASES.iter().find(|(phrase, _)| {
        line.match_indices(phrase).any(|(at, _)| {
            let after = line[at + phrase.len()..].chars().next();
            !line[..at].ends_with(is_in_word) && !after.is_some_and(is_in_word)
        })
    })
}

fn without_comment(line: &str) -> &str {
    let is_comment = line.trim_start().starts_with("//");
    if is_comment { "" } else { line.split(" // ").next().unwrap_or_default() }
}

fn complain(path: &Path, shown: fn(&str) -> &str, complaints: &mut Vec<String>) {
    let text = fs::read_to_string(path).unwrap();
    let text = text.split("\nmod tests {").next().unwrap_or_default();
    for (line, number) in text.lines().zip(1..) {
        if let Some((phrase, instead)) = phrase_in(shown(line)) {
            let path = path.strip_prefix(root()).unwrap_or(path).display();
            complaints.push(format!("{path}:{number}: instead of \"{phrase}\", write {instead}"));
        }
    }
}

#[test]
fn texts_for_people_use_no_phrase_that_puzzles_them() {
    let mut complaints = Vec::new();

    let mut pages = files(&root().join("docs"), "md");
    pages.extend(["README.md", "CHANGELOG.md", "CONTRIBUTING.md"].map(|page| root().join(page)));
    assert!(pages.len() > 15, "the pages were found");
    for page in pages {
        complain(&page, |line| line, &mut complaints);
    }

    // Doc comments of flags are their help.
    let cli = root().join("crates/cli/src");
    let with_flags = [files(&cli.join("flags"), "rs"), files(&cli.join("commands"), "rs")].concat();
    for source in with_flags.iter().chain([&cli.join("commands.rs")]) {
        complain(
            source,
            |line| if line.starts_with("    /// ") { line } else { "" },
            &mut complaints,
        );
    }
    let mut sources = files(&root().join("crates"), "rs");
    // Only developers read what tests and build scripts print.
    let is_internal = |path: &Path| {
        let path = path.strip_prefix(root()).unwrap().to_string_lossy();
        ["tests", "build.rs"].iter().any(|part| path.contains(part))
    };
    sources.retain(|path| !is_internal(path));
    for source in sources {
        complain(&source, without_comment, &mut complaints);
    }

    let pages = root().join("crates/page/files");
    let scripts = files(&pages, "js");
    assert!(scripts.len() > 20, "the scripts of the web page were found");
    for source in scripts.into_iter().chain(files(&pages, "html")) {
        complain(&source, without_comment, &mut complaints);
    }

    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

#[test]
fn comments_use_no_such_phrase_either() {
    let (mut complaints, mut sources) = (Vec::new(), rust_files());
    sources.retain(|path| !path.ends_with("language.rs"));

    for source in sources {
        complain(&source, |line| &line[without_comment(line).len()..], &mut complaints);
    }

    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

#[test]
fn phrases_are_found_as_whole_words() {
    let found = |line| phrase_in(line).map(|(phrase, _)| *phrase);

    assert_eq!(found("`x` is no job ID"), Some("is no"));
    assert_eq!(found("Whoever has it"), Some("whoever"));
    assert_eq!(found("There is no leader, and it is no longer needed"), None);
    assert_eq!(found("`which_nobody_reads`, this notation"), None);
}
