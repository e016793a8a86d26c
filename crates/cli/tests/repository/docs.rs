//! The documentation refers only to what exists, and its table of contents leads to all of it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use hyperscale_system::paths::canonicalize;

use crate::tree::{files, read, root, rust_files, shown};

/// The lines of a page outside of fenced blocks.
fn prose(page: &str) -> Vec<&str> {
    let mut is_fenced = false;
    let is_prose = |line: &&str| {
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        !is_fenced && !is_fence
    };
    page.lines().filter(is_prose).collect()
}

/// The texts between backticks.
fn code_spans(page: &str) -> Vec<&str> {
    prose(page).into_iter().flat_map(|line| line.split('`').skip(1).step_by(2)).collect()
}

/// The targets of relative links and images.
fn links(page: &str) -> Vec<String> {
    let without_code: String = prose(page).join("\n").split('`').step_by(2).collect();
    let targets = without_code.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
    targets.filter(|target| !target.contains(':')).map(str::to_owned).collect()
}

/// The anchors that GitHub gives to the headings of a page.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for heading in prose(page).into_iter().filter(|line| line.starts_with('#')) {
        let mut name = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        let (mut anchor, mut number) = (name.clone(), 0);
        while !found.insert(anchor) {
            number += 1;
            anchor = format!("{name}-{number}");
        }
    }
    found
}

/// The file that a link of a page leads to, if the file and its anchor exist.
fn resolve(page: &Path, link: &str) -> Option<PathBuf> {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let path = match file {
        "" => page.to_owned(),
        file => canonicalize(page.parent()?.join(file)).ok()?,
    };
    let has_anchor = || path.is_file() && anchors(&read(&path)).contains(anchor);
    (anchor.is_empty() || has_anchor()).then_some(path)
}

/// The paths that a pattern such as `crates/{gate,manager}/src` stands for.
fn expand(pattern: &str) -> Vec<String> {
    let Some((before, rest)) = pattern.split_once('{') else { return vec![pattern.to_owned()] };
    let (choices, after) = rest.split_once('}').unwrap();
    choices.split(',').flat_map(|choice| expand(&format!("{before}{choice}{after}"))).collect()
}

/// Whether the repository has this path. A final `*` stands for the rest of a name.
fn exists(path: &str) -> bool {
    let Some(start) = path.strip_suffix('*') else { return root().join(path).exists() };
    let (directory, start) = start.rsplit_once('/').unwrap();
    fs::read_dir(root().join(directory)).is_ok_and(|mut entries| {
        entries.any(|entry| entry.unwrap().file_name().to_string_lossy().starts_with(start))
    })
}

#[test]
fn relative_links_and_their_anchors_resolve() {
    let (mut broken, mut count) = (Vec::new(), 0);
    // Templates have the links of the pages that are generated from them.
    for page in files(&root(), "md").iter().filter(|page| !page.ends_with("page.md")) {
        for link in links(&read(page)) {
            count += 1;
            if resolve(page, &link).is_none() {
                broken.push(format!("{}: {link}", shown(page)));
            }
        }
    }

    assert!(count > 50, "the links were found");
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn the_table_of_contents_leads_to_every_page() {
    let contents = root().join("docs/SUMMARY.md");
    let links = links(&read(&contents));
    let listed: Vec<PathBuf> = links.iter().filter_map(|link| resolve(&contents, link)).collect();

    let pages = files(&root().join("docs"), "md");
    assert!(pages.len() > 15, "the pages were found");
    let missing = pages.iter().filter(|page| **page != contents && !listed.contains(page));
    let missing: Vec<String> = missing.map(|page| shown(page)).collect();
    assert!(missing.is_empty(), "docs/SUMMARY.md lacks {missing:?}");
}

#[test]
fn pages_for_developers_name_only_code_that_exists() {
    let mut pages = files(&root().join("docs/internals"), "md");
    pages.push(root().join("CONTRIBUTING.md"));
    let (mut missing, mut count) = (Vec::new(), 0);

    for page in pages {
        let text = read(&page);
        let patterns = code_spans(&text)
            .into_iter()
            .filter(|span| span.starts_with("crates/") || span.starts_with("testing/"));
        // A command has arguments after its path.
        let patterns = patterns.filter_map(|span| span.split(' ').next());
        for path in patterns.flat_map(expand) {
            count += 1;
            if !exists(&path) {
                missing.push(format!("{}: {path}", shown(&page)));
            }
        }
    }

    assert!(count > 50, "the paths were found");
    assert!(missing.is_empty(), "missing code:\n{}", missing.join("\n"));
}

#[test]
fn guarantees_name_only_tests_that_exist() {
    let sources: String = rust_files().iter().map(|path| read(path)).collect();
    // Searching all lines for each name would take seconds.
    let code: String = sources.lines().filter(|line| line.contains("fn ")).collect();
    let page = read(&root().join("docs/internals/guarantees.md"));
    // Settings and keys have fewer words than tests. `orp_04_…` abbreviates a name.
    let is_test = |span: &&str| span.ends_with('…') || span.matches('_').count() >= 4;
    let mut names: Vec<&str> = code_spans(&page).into_iter().filter(is_test).collect();
    assert!(names.len() > 30, "the names were found");

    names.retain(|name| match name.strip_suffix('…') {
        Some(start) => !code.contains(&format!("fn {start}")),
        None => !code.contains(&format!("fn {name}(")),
    });

    assert!(names.is_empty(), "missing tests: {names:?}");
}

#[test]
fn code_and_messages_name_only_pages_that_exist() {
    let (mut missing, mut count) = (Vec::new(), 0);

    for source in rust_files() {
        let text = read(&source);
        let lines = text.lines().filter(|line| line.contains("docs/"));
        let words = lines.flat_map(|line| {
            line.split(|c: char| !c.is_ascii_alphanumeric() && !"/-_.".contains(c))
        });
        let paths = words.map(|word| word.trim_end_matches('.'));
        for page in paths.filter(|path| path.starts_with("docs/") && path.ends_with(".md")) {
            count += 1;
            if !exists(page) {
                missing.push(format!("{}: {page}", shown(&source)));
            }
        }
    }

    assert!(count > 5, "the references were found");
    assert!(missing.is_empty(), "missing pages:\n{}", missing.join("\n"));
}

#[test]
fn links_and_anchors_are_read_as_markdown() {
    let page = "# A `b`, c\n[one](a.md#b) `[code](no.md)` ![two](c.png \"title\")\n\
                ```sh\n# comment\n[fenced](no.md)\n```\n## A b c\n[web](https://example.com)";

    assert_eq!(links(page), ["a.md#b", "c.png"]);
    assert_eq!(Vec::from_iter(anchors(page)), ["a-b-c", "a-b-c-1"]);
    assert_eq!(expand("{a,b}/{c,d}*"), ["a/c*", "a/d*", "b/c*", "b/d*"]);
}
