//! `include`: reads the files that a test includes, and merges them into one tree.
//!
//! Each file is read once. A file takes precedence over those that it includes, directly or not;
//! no other order counts, so two unrelated files cannot silently replace each other's values.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use hyperscale_plan::units::shorten;

use super::merge::{are_equal, find, mapping_of, merge, remove_entry};
use super::{Compiler, Fields, ReadFile, cannot_read, decode, items_or_one};
use crate::diagnostics::{Collector, Draft};
use crate::keys::INCLUDE;
use crate::shape::expected;
use crate::yaml::{self, FILE_BYTES_MAX, Kind, Node};

const FILES_MAX: usize = 100;
const BYTES_MAX: usize = 16 << 20;

/// A file that the test includes.
#[derive(Debug)]
pub(super) struct IncludedFile {
    /// Its path for messages, which also identifies it.
    pub(super) name: String,
    /// Its folder, relative to that of the test.
    pub(super) folder: PathBuf,
    pub(super) text: String,
    /// The constants that it declares.
    vars: BTreeSet<String>,
    /// The `thresholds` of each of its environments, which another file may replace.
    pub(super) environment_thresholds: BTreeMap<String, Node>,
}

/// The included files by their sources.
pub(super) type Includes = BTreeMap<u16, IncludedFile>;

struct Loader<'a> {
    name: &'a str,
    read_file: ReadFile<'a>,
    collector: &'a mut Collector,
    /// The source of the first included file.
    first: u16,
    files: Includes,
    /// The names of the files that are being read, from the test down.
    open: Vec<String>,
    /// For each file that has been read, those that it includes, directly or not.
    below: BTreeMap<u16, BTreeSet<u16>>,
    tree: Node,
    /// The values that later files have replaced, by path.
    replaced: BTreeMap<Vec<String>, Vec<Node>>,
}

/// Replaces the tree of the test `name` with that of all its files. `first` is the first source
/// that is free.
pub(super) fn resolve(
    root: &mut Node,
    (name, first): (&str, u16),
    read_file: ReadFile<'_>,
    collector: &mut Collector,
) -> Includes {
    if Fields::of(root).get("include").is_none() {
        return Includes::new();
    }
    let empty = Node { span: root.span, kind: Kind::Map(Vec::new()) };
    let mut loader = Loader {
        name,
        read_file,
        collector,
        first,
        files: Includes::new(),
        open: vec![without_dots(Path::new(name))],
        below: BTreeMap::new(),
        tree: empty.clone(),
        replaced: BTreeMap::new(),
    };
    loader.add(std::mem::replace(root, empty), Path::new(""));
    loader.report_conflicts();
    *root = loader.tree;
    loader.files
}

fn thresholds_of_environments(root: &Node) -> impl Iterator<Item = (String, Node)> {
    Fields::of(root).below("environments").iter().filter_map(|(name, _, values)| {
        Some((name.to_owned(), Fields::of(values).get("thresholds")?.clone()))
    })
}

/// A path without `.`, and without `..` where a folder precedes it.
fn without_dots(path: &Path) -> String {
    let mut kept = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir if kept.file_name().is_some() => drop(kept.pop()),
            _ => kept.push(part),
        }
    }
    kept.display().to_string()
}

impl Loader<'_> {
    fn refuse(&mut self, draft: Draft) {
        self.collector.push(draft.link("include"));
    }

    /// Merges a file, after those that it includes.
    fn add(&mut self, mut root: Node, folder: &Path) {
        let (mut below, mut given) = (BTreeSet::new(), Vec::new());
        let list = remove_entry(&mut root, "include");
        for item in list.iter().flat_map(|(_, list)| items_or_one(list)) {
            let Some(source) = self.path_in(item).and_then(|path| self.read(path, folder)) else {
                continue;
            };
            let mut all = self.below.get(&source).cloned().unwrap_or_default();
            all.insert(source);
            given.extend(Fields::of(item).get("with").and_then(|it| self.arguments(it, &all)));
            below.extend(all);
        }
        self.below.insert(root.span.source, below);
        for tree in given.into_iter().chain([root]) {
            self.merge(tree);
        }
    }

    /// The node with the path of an item of `include`.
    fn path_in<'n>(&mut self, item: &'n Node) -> Option<&'n Node> {
        let fields = Fields::of(item);
        if let Some((name, key, _)) = fields.iter().find(|(name, ..)| !INCLUDE.has(name)) {
            self.refuse(Compiler::unknown(key.span, "key", name, ["file", "with"]));
            return None;
        }
        let node = fields.get("file").unwrap_or(item);
        match node.as_text().filter(|_| !node.is_null()) {
            Some(text) if text.contains("${") => self.refuse(
                Draft::error(node.span, "the path of an included file cannot have placeholders")
                    .note("put what differs between runs under `environments`"),
            ),
            Some(_) => return Some(node),
            None => self.refuse(expected(node, "a path, or `{ file: PATH, with: { … } }`")),
        }
        None
    }

    /// Reads and merges a file unless that has been done, and returns its source.
    fn read(&mut self, node: &Node, folder: &Path) -> Option<u16> {
        let path = folder.join(node.as_text()?);
        let name = without_dots(&Path::new(self.name).parent()?.join(&path));
        if let Some(at) = self.open.iter().position(|open| *open == name) {
            let way = self.open[at..].join(" → ");
            let draft = Draft::error(node.span, format!("{} includes itself", shorten(&name)));
            self.refuse(draft.note(format!("cycle: {way} → {name}")));
            return None;
        }
        if let Some((source, _)) = self.files.iter().find(|(_, known)| known.name == name) {
            return Some(*source);
        }
        let bytes: usize = self.files.values().map(|file| file.text.len()).sum();
        if self.files.len() >= FILES_MAX || bytes > BYTES_MAX {
            let message = format!(
                "a test can include up to {FILES_MAX} files, with {BYTES_MAX} bytes in all"
            );
            self.collector.push(Draft::error(node.span, message).link("limits"));
            return None;
        }
        let written = path.display().to_string();
        let read = (self.read_file)(&written, FILE_BYTES_MAX);
        let bytes = read.map_err(|why| self.refuse(cannot_read(node, &written, why))).ok()?;
        let source = self.first.checked_add(u16::try_from(self.files.len()).ok()?)?;
        let text = decode(&bytes, (&name, source), self.collector).into_owned();
        let parsed = yaml::parse(source, &text);
        let vars = parsed.iter().flat_map(|root| Fields::of(root).below("vars").iter());
        let vars = vars.map(|(name, ..)| name.to_owned()).collect();
        let folder = path.parent().unwrap_or(folder);
        let environment_thresholds = parsed.iter().flat_map(thresholds_of_environments).collect();
        let file = IncludedFile {
            name: name.clone(),
            folder: folder.to_owned(),
            text,
            vars,
            environment_thresholds,
        };
        self.files.insert(source, file);
        match parsed {
            Ok(mut root @ Node { kind: Kind::Map(_), .. }) => {
                // They describe that file, not the test.
                remove_entry(&mut root, "name");
                remove_entry(&mut root, "description");
                self.open.push(name);
                self.add(root, folder);
                self.open.pop();
                return Some(source);
            }
            Ok(other) => self.refuse(
                expected(&other, "a mapping").note("put shared steps under `blocks: { NAME: … }`"),
            ),
            Err(drafts) => drafts.into_iter().for_each(|draft| self.collector.push(draft)),
        }
        None
    }

    /// The values of `with`, as a file that has only `vars`.
    fn arguments(&mut self, with: &Node, readers: &BTreeSet<u16>) -> Option<Node> {
        let Kind::Map(entries) = &with.kind else {
            self.refuse(expected(with, "a mapping"));
            return None;
        };
        let files = || readers.iter().filter_map(|source| self.files.get(source));
        let mut known: BTreeSet<&str> = files().flat_map(|it| &it.vars).map(|it| &**it).collect();
        known.extend(files().flat_map(|file| super::vars::mentioned(&file.text)));
        let mut kept = Vec::new();
        for (key, value) in entries {
            let name = key.as_text().unwrap_or_default();
            if !known.contains(name) {
                let draft = Compiler::unknown(key.span, "parameter", name, known.iter().copied());
                let note = "the parameters of a file are its `vars`";
                self.collector.push(draft.note(note).link("include"));
            } else if value.as_text() != Some(&format!("${{vars.{name}}}")) {
                // All files share their `vars`, so one of the same name needs no passing on.
                kept.push((key.clone(), value.clone()));
            }
        }
        let vars = Node { span: with.span, kind: Kind::Map(kept) };
        Some(mapping_of(Node::text("vars", with.span), vars))
    }

    fn merge(&mut self, over: Node) {
        merge(&mut self.tree, over, &mut Vec::new(), &mut |path, old, new| {
            if path == ["thresholds"] {
                new.kind = Kind::List([items_or_one(new), items_or_one(old)].concat());
            } else {
                self.replaced.entry(path.to_vec()).or_default().push(old.clone());
            }
        });
    }

    /// Reports each replaced value that differs from the last one, unless a file above its own has
    /// a value too.
    fn report_conflicts(&mut self) {
        let file = |node: &Node| self.files.get(&node.span.source);
        let folder = |node: &Node| file(node).map_or(Path::new(""), |it| &it.folder);
        let is_above = |a: &Node, b: &Node| {
            self.below.get(&a.span.source).is_some_and(|below| below.contains(&b.span.source))
        };
        for (path, replaced) in &self.replaced {
            let Some(last) = find(&self.tree, path) else { continue };
            let names_file =
                path.iter().any(|it| it == "data") || Fields::of(last).get("file").is_some();
            let is_settled = |old: &&Node| {
                (are_equal(old, last) && (!names_file || folder(old) == folder(last)))
                    || replaced.iter().chain([last]).any(|other| is_above(other, old))
            };
            let Some(old) = replaced.iter().find(|old| !is_settled(old)) else { continue };
            let other = file(old).map_or(self.name, |file| &file.name);
            let message = format!("`{}` has another value in {other}", shorten(&path.join(".")));
            let note = match old.span.source == last.span.source {
                true => "a constant has one value in a test; for several, give a block `params`",
                false => "rename one, or give the value in a file that includes both",
            };
            // Either value may be a secret.
            self.collector
                .push(Draft::error(last.span, message).note(note).hidden().link("include"));
        }
    }
}
