//! Joins an OpenAPI document with the files that its `$ref`s lead to.
//!
//! Each file is embedded in the document, and all references are rewritten to point within it. So
//! cycles between files need no special care, and readers see a single document.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::yaml::parse_json_or_yaml;

/// The member of the document that has the list of embedded files.
const EMBEDDED: &str = "x-embedded-files";
/// Maximum total size of the embedded files.
const BYTES_MAX: usize = 64 << 20;
/// Maximum length of a chain of references, which can be a cycle.
const REFERENCES_MAX: usize = 20;
/// Documentation, which a test never needs.
const IGNORED_KEYS: [&str; 2] = ["x-codeSamples", "x-code-samples"];

/// Reads a file, given its path relative to the document. An error says why that is impossible.
pub type ReadFile<'a> = &'a mut dyn FnMut(&str) -> Result<Vec<u8>, String>;

/// An OpenAPI document whose references lead only into itself.
#[derive(Debug)]
pub struct JoinedDocument {
    /// The document. A reference that is not resolved does not start with `#`.
    pub root: Value,
    /// The references that lead nowhere.
    pub unresolved: BTreeSet<UnresolvedReference>,
}

/// A `$ref` whose target is not available.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnresolvedReference {
    /// The reference, with a path that is relative to the document.
    pub reference: String,
    /// Why the target is not available.
    pub cause: String,
}

impl JoinedDocument {
    /// Embeds the files that a document refers to. URLs are never downloaded.
    pub fn new(mut root: Value, read: ReadFile<'_>) -> Self {
        let mut files = Files { read, loaded: Vec::new(), bytes: 0, unresolved: BTreeSet::new() };
        files.rewrite_references(&mut root, "");

        // Rewriting a file can load further ones.
        let mut embedded = Vec::new();
        while let Some(file) = files.loaded.get_mut(embedded.len()) {
            let path = file.path.clone();
            let mut content = file.content.as_mut().map(Value::take).unwrap_or_default();
            files.rewrite_references(&mut content, &path);
            embedded.push(content);
        }
        if let Some(members) = root.as_object_mut().filter(|_| !embedded.is_empty()) {
            members.insert(EMBEDDED.to_owned(), embedded.into());
        }

        inline_structure(&mut root);
        files.mark_dangling_references(&mut root);
        Self { root, unresolved: files.unresolved }
    }
}

struct File {
    path: String,
    content: Result<Value, String>,
}

struct Files<'a> {
    read: ReadFile<'a>,
    /// The position of a file is also its position in the list of embedded files.
    loaded: Vec<File>,
    bytes: usize,
    unresolved: BTreeSet<UnresolvedReference>,
}

impl Files<'_> {
    /// `own_path` is that of the file which contains the value, or empty for the document itself.
    fn rewrite_references(&mut self, value: &mut Value, own_path: &str) {
        each_reference(value, &mut |reference| {
            let (file, pointer) = reference.split_once('#').unwrap_or((reference, ""));
            let path = if file.is_empty() { own_path.to_owned() } else { join(own_path, file) };
            if path.is_empty() {
                return;
            }

            *reference = match self.load(&path) {
                Ok(position) => format!("#/{EMBEDDED}/{position}{pointer}"),
                Err(cause) => {
                    self.unresolved.insert(UnresolvedReference { reference: path.clone(), cause });
                    path
                }
            };
        });
    }

    fn load(&mut self, path: &str) -> Result<usize, String> {
        let known = self.loaded.iter().position(|file| file.path == path);
        let position = known.unwrap_or_else(|| {
            let content = self.read_document(path);
            self.loaded.push(File { path: path.to_owned(), content });
            self.loaded.len() - 1
        });
        self.loaded[position].content.as_ref().map(|_| position).map_err(String::clone)
    }

    fn read_document(&mut self, path: &str) -> Result<Value, String> {
        if is_url(path) {
            return Err("it is never downloaded; save the file, and refer to its path".to_owned());
        }
        if self.bytes > BYTES_MAX {
            return Err(format!("the files have more than {} MiB", BYTES_MAX >> 20));
        }

        let bytes = (self.read)(path)?;
        self.bytes += bytes.len();
        parse_json_or_yaml(&bytes).map_err(|error| error.to_string())
    }

    /// Lists the references to missing parts of a file, and gives them their written form again.
    fn mark_dangling_references(&mut self, root: &mut Value) {
        let mut dangling = BTreeSet::new();
        each_reference(root, &mut |reference| {
            dangling.insert(reference.clone());
        });
        dangling
            .retain(|reference| reference.starts_with('#') && target(root, reference).is_none());

        each_reference(root, &mut |reference| {
            if dangling.contains(reference) {
                *reference = self.as_written(reference);
                let cause = "the file has no such part".to_owned();
                self.unresolved.insert(UnresolvedReference { reference: reference.clone(), cause });
            }
        });
    }

    fn as_written(&self, reference: &str) -> String {
        let in_file = reference.strip_prefix(&format!("#/{EMBEDDED}/")).and_then(|rest| {
            let (position, pointer) = rest.split_once('/')?;
            Some(format!("{}#/{pointer}", self.loaded.get(position.parse::<usize>().ok()?)?.path))
        });
        in_file.unwrap_or_else(|| reference.to_owned())
    }
}

fn each_reference(value: &mut Value, visit: &mut dyn FnMut(&mut String)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| each_reference(item, visit)),
        Value::Object(members) => {
            for (key, member) in members {
                match member {
                    Value::String(reference) if key == "$ref" => visit(reference),
                    _ if IGNORED_KEYS.contains(&key.as_str()) => {}
                    _ => each_reference(member, visit),
                }
            }
        }
        _ => {}
    }
}

fn is_url(reference: &str) -> bool {
    reference.contains("://") || reference.starts_with("//")
}

/// Returns the path of a file that another one refers to, without `.` and needless `..`.
fn join(own_path: &str, reference: &str) -> String {
    if is_url(reference) || reference.starts_with('/') {
        return reference.to_owned();
    }

    let mut parts: Vec<&str> = own_path.split('/').collect();
    parts.pop();
    let reference = percent_decode_str(reference).decode_utf8_lossy();
    for part in reference.split(['/', '\\']) {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

fn target<'d>(root: &'d Value, reference: &str) -> Option<&'d Value> {
    root.pointer(&percent_decode_str(reference.strip_prefix('#')?).decode_utf8_lossy())
}

/// Replaces the references that stand for whole sections, paths, operations, or their members. The
/// specification allows none in most of these places, but bundlers do, so documents have them.
fn inline_structure(root: &mut Value) {
    for (section, levels) in [
        ("components", 1),
        ("definitions", 0),
        ("parameters", 0),
        ("responses", 0),
        ("security", 0),
        ("securityDefinitions", 0),
        ("servers", 0),
        ("paths", 3),
    ] {
        inline(root, &format!("/{section}"), levels);
    }
}

/// Replaces the reference at a JSON pointer with its target, and those in some levels below it.
fn inline(root: &mut Value, pointer: &str, levels: usize) {
    for _ in 0..REFERENCES_MAX {
        let reference = root.pointer(pointer).and_then(|value| value["$ref"].as_str());
        let Some(mut content) = reference.and_then(|it| target(root, it)).cloned() else { break };
        let Some(value) = root.pointer_mut(pointer) else { break };

        // Members beside the reference take precedence.
        if let (Value::Object(own), Value::Object(members)) = (value.take(), &mut content) {
            members.extend(own.into_iter().filter(|(key, _)| key != "$ref"));
        }
        *value = content;
    }

    let members = root.pointer(pointer).and_then(Value::as_object).filter(|_| levels > 0);
    let keys: Vec<String> =
        members.into_iter().flat_map(|members| members.keys()).cloned().collect();
    for key in keys {
        let token = key.replace('~', "~0").replace('/', "~1");
        inline(root, &format!("{pointer}/{token}"), levels - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn join_files(root: &str, files: &[(&str, &str)]) -> JoinedDocument {
        JoinedDocument::new(parse_json_or_yaml(root.as_bytes()).unwrap(), &mut |path| {
            let found = files.iter().find(|(name, _)| *name == path);
            found.map(|(_, text)| text.as_bytes().to_vec()).ok_or_else(|| "no such file".to_owned())
        })
    }

    #[test]
    fn references_are_relative_to_their_file_and_can_form_cycles() {
        let files = [
            ("paths/pets.yaml", "get: { $ref: './list%20all.yaml' }"),
            ("paths/list all.yaml", "responses: { 200: { schema: { $ref: '../pet.json#/Pet' } } }"),
            ("pet.json", r##"{ "Pet": { "title": "pet", "items": { "$ref": "#/Pet" } } }"##),
        ];

        let joined =
            join_files("paths: { /pets: { $ref: paths/pets.yaml, summary: own } }", &files);

        let follow = |value: &Value| target(&joined.root, value["$ref"].as_str().unwrap()).unwrap();
        let pets = &joined.root["paths"]["/pets"];
        let pet = follow(&pets["get"]["responses"]["200"]["schema"]);
        assert_eq!(follow(&pet["items"])["title"], "pet");
        assert_eq!(pets["summary"], "own");
        assert!(joined.unresolved.is_empty(), "{:?}", joined.unresolved);
    }

    #[test]
    fn each_reference_that_leads_nowhere_is_listed() {
        let root = "
a: { $ref: gone.yaml }
b: { $ref: 'http://127.0.0.1:9/b.yaml' }
c: { $ref: 'there.yaml#/Gone' }
d: { $ref: '#/gone' }
e: { $ref: broken.yaml }
paths: { /loop: { $ref: '#/paths/~1loop' } }
";

        let joined = join_files(root, &[("there.yaml", "Here: 1"), ("broken.yaml", "a: [")]);

        let listed: Vec<&str> = joined.unresolved.iter().map(|it| it.reference.as_str()).collect();
        assert_eq!(
            listed,
            ["#/gone", "broken.yaml", "gone.yaml", "http://127.0.0.1:9/b.yaml", "there.yaml#/Gone"]
        );
    }
}
