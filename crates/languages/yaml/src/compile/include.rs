//! `include`: reads the files that a test includes, and merges them into one tree.
//!
//! Each file is read once. A file takes precedence over those that it includes, directly or not;
//! no other order counts, so two unrelated files cannot silently replace each other's values.
//!
//! Each file has a number, its source. The span of every node has this number, so the merged tree
//! still tells which file a value comes from.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use hyperscale_plan::units::shorten;
use hyperscale_system::paths::with_slashes;

use super::fields::{Fields, items_or_one};
use super::files::{cannot_read, decode_source};
use super::interface::ReadFile;
use super::merge::{are_equal, mapping_of, merge, remove_entry, value_at};
use super::names::unknown_name;
use super::vars;
use crate::consts::expected;
use crate::diagnostics::{Collector, Draft};
use crate::keys::INCLUDE;
use crate::yaml;
use crate::yaml::{FILE_BYTES_MAX, Kind, Node};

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
    /// The `thresholds` of each of its environments. The merged tree has those of only one file.
    pub(super) environment_thresholds: BTreeMap<String, Node>,
}

/// The included files by their sources.
pub(super) type Includes = BTreeMap<u16, IncludedFile>;

struct Loader<'a> {
    /// The path of the test file.
    test_name: &'a str,
    read_file: ReadFile<'a>,
    collector: &'a mut Collector,
    /// The source of the first included file. Lower numbers belong to the test file and to each
    /// `--set`.
    first_source: u16,
    files: Includes,
    /// The names of the files that are being read, from the test down.
    open_files: Vec<String>,
    /// For each file that has been read, those that it includes, directly or not.
    descendants: BTreeMap<u16, BTreeSet<u16>>,
    /// The result of merging the files so far.
    tree: Node,
    /// The values that later files have replaced, by their path in the tree.
    replaced: BTreeMap<Vec<String>, Vec<Node>>,
}

/// Replaces the tree of a test with the merged tree of all its files. The included files are
/// numbered from `first_source`. Returns the included files, so that diagnostics can show their
/// text, and paths in them can be resolved against their folders.
pub(super) fn resolve(
    root: &mut Node,
    test_name: &str,
    first_source: u16,
    read_file: ReadFile<'_>,
    collector: &mut Collector,
) -> Includes {
    if !Fields::of(root).has("include") {
        return Includes::new();
    }

    let empty = Node { span: root.span, kind: Kind::Map(Vec::new()) };
    let mut loader = Loader {
        test_name,
        read_file,
        collector,
        first_source,
        files: Includes::new(),
        open_files: vec![without_dots(Path::new(test_name))],
        descendants: BTreeMap::new(),
        tree: empty.clone(),
        replaced: BTreeMap::new(),
    };

    // Folders are relative to that of the test, so its own is the empty path.
    loader.merge_file(std::mem::replace(root, empty), Path::new(""));
    loader.report_conflicts();
    *root = loader.tree;
    loader.files
}

impl Loader<'_> {
    fn refuse(&mut self, draft: Draft) {
        self.collector.push(draft.link("include"));
    }

    /// Merges the files that a file includes, then the `with` that it gives them, and then the file
    /// itself. Later values replace earlier ones.
    fn merge_file(&mut self, mut root: Node, folder: &Path) {
        let mut descendants = BTreeSet::new();
        let mut arguments = Vec::new();
        let entry = remove_entry(&mut root, "include");

        for item in entry.iter().flat_map(|(_, list)| items_or_one(list)) {
            let Some(path) = self.path_in(item) else { continue };
            let Some(source) = self.include_once(path, folder) else { continue };

            let mut included = self.descendants.get(&source).cloned().unwrap_or_default();
            included.insert(source);
            if let Some(with) = Fields::of(item).get("with") {
                arguments.extend(self.arguments(with, &included));
            }
            descendants.extend(included);
        }

        self.descendants.insert(root.span.source, descendants);
        for tree in arguments.into_iter().chain([root]) {
            self.merge_tree(tree);
        }
    }

    /// The node with the path of an item of `include`.
    fn path_in<'n>(&mut self, item: &'n Node) -> Option<&'n Node> {
        let fields = Fields::of(item);
        if let Some((name, key, _)) = fields.iter().find(|(name, ..)| !INCLUDE.has(name)) {
            self.refuse(unknown_name(key.span, "key", name, ["file", "with"]));
            return None;
        }

        let node = fields.get("file").unwrap_or(item);
        match node.as_text() {
            Some(text) if text.contains("${") => self.refuse(
                Draft::error(node.span, "the path of an included file cannot have placeholders")
                    .note("put what differs between runs under `environments`"),
            ),
            Some(_) if !node.is_null() => return Some(node),
            _ => self.refuse(expected(node, "a path, or `{ file: PATH, with: { … } }`")),
        }
        None
    }

    /// Reads and merges the file that `node` names, unless that has been done. Returns its source.
    /// `folder` is that of the including file, relative to the test's folder.
    fn include_once(&mut self, node: &Node, folder: &Path) -> Option<u16> {
        // `read_file` takes `path`, which is relative to the test's folder. `name` also has that
        // folder, and identifies the file.
        let path = folder.join(node.as_text()?);
        let name = without_dots(&Path::new(self.test_name).parent()?.join(&path));

        if let Some(start) = self.open_files.iter().position(|open| *open == name) {
            let chain = self.open_files[start..].join(" → ");
            let draft = Draft::error(node.span, format!("{} includes itself", shorten(&name)));
            self.refuse(draft.note(format!("cycle: {chain} → {name}")));
            return None;
        }
        if let Some((source, _)) = self.files.iter().find(|(_, known)| known.name == name) {
            return Some(*source);
        }

        let bytes =
            self.read_within_limits(node, &path).map_err(|draft| self.refuse(draft)).ok()?;
        let source = self.first_source.checked_add(u16::try_from(self.files.len()).ok()?)?;
        let folder = path.parent().unwrap_or(folder);
        let mut root = self.parse_file(&bytes, &name, source, folder)?;

        // These keys describe the included file, not the test.
        remove_entry(&mut root, "name");
        remove_entry(&mut root, "description");

        self.open_files.push(name);
        self.merge_file(root, folder);
        self.open_files.pop();
        Some(source)
    }

    fn read_within_limits(&self, node: &Node, path: &Path) -> Result<Vec<u8>, Draft> {
        let bytes_so_far: usize = self.files.values().map(|file| file.text.len()).sum();
        if self.files.len() >= FILES_MAX || bytes_so_far > BYTES_MAX {
            let message = format!(
                "a test can include up to {FILES_MAX} files, with {BYTES_MAX} bytes in all"
            );
            return Err(Draft::error(node.span, message).link("limits"));
        }

        let path = with_slashes(path);
        (self.read_file)(&path, FILE_BYTES_MAX).map_err(|error| cannot_read(node, &path, error))
    }

    /// Parses a file, which must be a mapping. Even an invalid file is added to `files`, because
    /// its errors show its text.
    fn parse_file(&mut self, bytes: &[u8], name: &str, source: u16, folder: &Path) -> Option<Node> {
        let text = decode_source(bytes, name, source, self.collector).into_owned();
        let parsed = yaml::parse(source, &text);
        let file = IncludedFile {
            name: name.to_owned(),
            folder: folder.to_owned(),
            text,
            vars: parsed.as_ref().map(vars::names).unwrap_or_default(),
            environment_thresholds: parsed.iter().flat_map(thresholds_of_environments).collect(),
        };
        self.files.insert(source, file);

        match parsed {
            Ok(root @ Node { kind: Kind::Map(_), .. }) => return Some(root),
            Ok(other) => self.refuse(
                expected(&other, "a mapping").note("put shared steps under `blocks: { NAME: … }`"),
            ),
            Err(drafts) => drafts.into_iter().for_each(|draft| self.collector.push(draft)),
        }
        None
    }

    /// Returns the values of `with` as a tree that has only `vars`. Each of them must be a constant
    /// that one of the `included` files declares or reads.
    fn arguments(&mut self, with: &Node, included: &BTreeSet<u16>) -> Option<Node> {
        if !matches!(with.kind, Kind::Map(_)) {
            self.refuse(expected(with, "a mapping"));
            return None;
        }

        let mut known: BTreeSet<&str> = BTreeSet::new();
        for file in included.iter().filter_map(|source| self.files.get(source)) {
            known.extend(file.vars.iter().map(String::as_str));
            // `mentioned` finds each name that follows `vars.` anywhere in the text.
            known.extend(vars::mentioned(&file.text));
        }

        let mut entries = Vec::new();
        for (name, key, value) in Fields::of(with).iter() {
            // All files share their `vars`, so `size: ${vars.size}` would refer to itself.
            let is_redundant = value.as_text() == Some(&format!("${{vars.{name}}}"));
            if !known.contains(name) {
                let draft = unknown_name(key.span, "parameter", name, known.iter().copied());
                let note = "the parameters of a file are its `vars`";
                self.collector.push(draft.note(note).link("include"));
            } else if !is_redundant {
                entries.push((key.clone(), value.clone()));
            }
        }

        let vars = Node { span: with.span, kind: Kind::Map(entries) };
        Some(mapping_of(Node::text("vars", with.span), vars))
    }

    /// Merges a tree, and remembers the values that it replaces. The thresholds of all files apply,
    /// so their lists are joined instead.
    fn merge_tree(&mut self, overlay: Node) {
        merge(&mut self.tree, overlay, &mut Vec::new(), &mut |path, old, new| {
            if path == ["thresholds"] {
                new.kind = Kind::List([items_or_one(new), items_or_one(old)].concat());
            } else {
                self.replaced.entry(path.to_vec()).or_default().push(old.clone());
            }
        });
    }

    /// Reports each replaced value that differs from the final one, unless a file that includes its
    /// file has a value too, and so overrides it on purpose.
    fn report_conflicts(&mut self) {
        for (path, replaced) in &self.replaced {
            let Some(last) = value_at(&self.tree, path) else { continue };
            let conflict = replaced.iter().find(|old| {
                !self.are_equivalent(path, old, last)
                    && !replaced.iter().chain([last]).any(|other| self.takes_precedence(other, old))
            });
            let Some(old) = conflict else { continue };

            let other = self.files.get(&old.span.source).map_or(self.test_name, |file| &file.name);
            let message = format!("`{}` has another value in {other}", shorten(&path.join(".")));
            // Two values from one file mean that it sets a constant twice, through `with`.
            let note = if old.span.source == last.span.source {
                "a constant has one value in a test; for several, give a block `params`"
            } else {
                "rename one, or give the value in a file that includes both"
            };

            // The excerpt is masked, because either value may be a secret.
            let draft = Draft::error(last.span, message).note(note).masked();
            self.collector.push(draft.link("include"));
        }
    }

    /// Whether two values mean the same. Equal file names in different folders do not.
    fn are_equivalent(&self, path: &[String], old: &Node, new: &Node) -> bool {
        let names_file = path.iter().any(|key| key == "data") || Fields::of(new).has("file");
        are_equal(old, new) && (!names_file || self.folder_of(old) == self.folder_of(new))
    }

    fn folder_of(&self, node: &Node) -> &Path {
        self.files.get(&node.span.source).map_or(Path::new(""), |file| &file.folder)
    }

    /// Whether the file of `value` includes that of `other`, directly or not.
    fn takes_precedence(&self, value: &Node, other: &Node) -> bool {
        let descendants = self.descendants.get(&value.span.source);
        descendants.is_some_and(|sources| sources.contains(&other.span.source))
    }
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
    with_slashes(&kept)
}
