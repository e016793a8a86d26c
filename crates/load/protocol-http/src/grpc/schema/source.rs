//! Compiles `.proto` files from memory.

use std::ops::Range;
use std::path::Path;

use prost_reflect::prost_types::FileDescriptorProto;
use protox::Compiler;
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver};

use crate::grpc::errors::SchemaError;
use crate::grpc::schema::editions::lower_parsed;

/// The compiler recurses for each level, and has no limit of its own. `protoc` allows 32 messages.
const NESTING_MAX: usize = 64;
const EDITIONS: [&str; 2] = ["2023", "2024"];

/// Compiles all files with their imports.
///
/// The first `required` files define the service, and the others may only add types for `Any`. So a
/// later file is left out with a warning if it does not compile, for example because it is another
/// version of the same package.
pub(super) fn compile(
    sources: Vec<ProtoSource>,
    required: usize,
) -> Result<Vec<FileDescriptorProto>, SchemaError> {
    let sources = SourceResolver { sources };
    let names = sources.root_names();

    let mut resolver = ChainFileResolver::new();
    resolver.add(sources);
    resolver.add(GoogleFileResolver::new());
    let mut compiler = Compiler::with_file_resolver(resolver);
    compiler.include_imports(true);

    for (index, name) in names.iter().enumerate() {
        match compiler.open_file(name) {
            Ok(_) => {}
            Err(error) if index >= required => {
                tracing::warn!(name, %error, "a `.proto` file is left out")
            }
            Err(error) if error.is_file_not_found() => {
                return Err(SchemaError::MissingImport(error));
            }
            Err(error) => return Err(SchemaError::Compile(error)),
        }
    }
    Ok(compiler.file_descriptor_set().file)
}

/// A `.proto` file.
pub(super) struct ProtoSource {
    path: String,
    text: String,
}

impl ProtoSource {
    pub(super) fn decode(path: &str, bytes: &[u8]) -> Result<Self, SchemaError> {
        // The plan may come from Windows, but imports always have slashes.
        let path = path.replace('\\', "/");
        match hyperscale_charset::decode(bytes) {
            Ok(text) => Ok(Self { path, text: text.with_line_feeds().into_owned() }),
            Err(cause) => Err(SchemaError::InvalidEncoding { path, cause }),
        }
    }

    /// Imports and the paths in a test file are relative to different directories, so an import
    /// matches the last segments of the path.
    fn matches_import(&self, import: &str) -> bool {
        self.path
            .strip_suffix(import)
            .is_some_and(|folder| folder.is_empty() || folder.ends_with('/'))
    }

    fn parse(&self, name: &str) -> Result<File, protox::Error> {
        let path = self.path.clone();
        if self.nesting() > NESTING_MAX {
            return Err(protox::Error::new(SchemaError::TooDeep { path, max: NESTING_MAX }));
        }
        let Some((statement, edition)) = self.edition() else {
            return File::from_source(name, &self.text);
        };
        if !EDITIONS.contains(&edition) {
            return Err(protox::Error::new(SchemaError::UnknownEdition { path }));
        }

        // Editions have nearly the grammar of proto3.
        let mut text = self.text.clone();
        text.replace_range(statement, "syntax = 'proto3'");
        let parsed = File::from_source(name, &text)
            .map_err(|cause| protox::Error::new(SchemaError::EditionSource { path, cause }))?;

        let mut file = parsed.file_descriptor_proto().clone();
        lower_parsed(&mut file);
        Ok(File::from_file_descriptor_proto(file))
    }

    /// The position of the statement `edition = "…"`, and its value.
    fn edition(&self) -> Option<(Range<usize>, &str)> {
        let mut tokens = Tokens { text: &self.text, position: 0 };
        let keyword = tokens.next().filter(|token| &self.text[token.clone()] == "edition")?;
        let value = tokens.nth(1)?;
        Some((keyword.start..value.end, self.text[value].trim_matches(['"', '\''])))
    }

    /// The largest number of brackets that are open at once, or of dots in one name. Each dot in
    /// the name of an option stands for a nested message.
    fn nesting(&self) -> usize {
        let mut open = 0_usize;
        let mut dots = 0;
        let mut most = 0;

        for token in (Tokens { text: &self.text, position: 0 }) {
            match &self.text[token] {
                "{" | "[" | "<" => open += 1,
                "}" | "]" | ">" => open = open.saturating_sub(1),
                "." => dots += 1,
                ";" | "=" | "," | ":" => dots = 0,
                _ => {}
            }
            most = most.max(open).max(dots);
        }
        most
    }
}

/// The positions of the words, strings, and symbols of a source, without its comments.
struct Tokens<'a> {
    text: &'a str,
    position: usize,
}

impl Iterator for Tokens<'_> {
    type Item = Range<usize>;

    fn next(&mut self) -> Option<Range<usize>> {
        loop {
            let rest = self.text[self.position..].trim_start();
            let start = self.text.len() - rest.len();
            let first = rest.chars().next()?;

            let length = match first {
                '/' if rest.starts_with("//") => rest.find('\n'),
                '/' if rest.starts_with("/*") => rest[2..].find("*/").map(|end| end + 4),
                '"' | '\'' => string_length(rest, first),
                _ if first.is_alphanumeric() => rest.find(|letter: char| !letter.is_alphanumeric()),
                _ => Some(first.len_utf8()),
            };
            self.position = start + length.unwrap_or(rest.len());

            if !rest.starts_with("//") && !rest.starts_with("/*") {
                return Some(start..self.position);
            }
        }
    }
}

/// The length of the string at the start of `text`, with its quotes. A line break ends it too.
fn string_length(text: &str, quote: char) -> Option<usize> {
    let mut is_escaped = false;
    for (index, letter) in text.char_indices().skip(1) {
        if letter == '\n' || (letter == quote && !is_escaped) {
            return Some(index + 1);
        }
        is_escaped = letter == '\\' && !is_escaped;
    }
    None
}

/// Lets the compiler read files from memory.
struct SourceResolver {
    sources: Vec<ProtoSource>,
}

impl SourceResolver {
    fn position_of(&self, name: &str) -> Option<usize> {
        let exact = self.sources.iter().position(|source| source.path == name);
        exact.or_else(|| self.sources.iter().position(|source| source.matches_import(name)))
    }

    /// The name under which to compile each file. An imported file has the name of its import,
    /// because the compiler would otherwise see two files with the same definitions.
    fn root_names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.sources.iter().map(|file| file.path.clone()).collect();

        // The compiler reports the files that cannot be parsed. The first file's imports come last,
        // so that they win.
        let parsed = self.sources.iter().rev().filter_map(|file| file.parse(&file.path).ok());
        for file in parsed {
            for import in &file.file_descriptor_proto().dependency {
                if let Some(position) = self.position_of(import) {
                    names[position].clone_from(import);
                }
            }
        }
        names
    }
}

impl FileResolver for SourceResolver {
    /// Without this, the compiler refuses a path that is absolute or contains `..`.
    fn resolve_path(&self, path: &Path) -> Option<String> {
        path.to_str().map(str::to_owned)
    }

    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match self.position_of(name) {
            Some(position) => self.sources[position].parse(name),
            None => Err(protox::Error::file_not_found(name)),
        }
    }
}
