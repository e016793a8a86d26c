//! Bundles a script and its imports: each module becomes a plain function that instantiates it for
//! one VU.
//!
//! Types and unused imports are stripped, and `import` and `export` become calls. Modules built
//! into workers (`k6/…`) are referenced by name.

mod analysis;
mod error;
mod generated;
mod resolve;
mod transform;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use hyperscale_script::Bundle;
use hyperscale_system::paths::with_slashes;

use self::analysis::{Import, ModuleAnalysis};
pub(crate) use self::error::BundleError;
use self::error::Position;
use self::resolve::{Location, Resolver, Target};
use self::transform::compile_module;
use crate::environment::Usage;
use crate::file_url;
use crate::files::Files;
use crate::standalone_http::Fetch;

/// Name prefix of stub modules that throw because the target of a `require()` is missing.
pub(crate) const MISSING: &str = "missing:";
const MODULES_MAX: usize = 10_000;

/// A bundle, with the results of static analysis.
#[derive(Default)]
pub(crate) struct Bundled {
    pub(crate) bundle: Bundle,
    /// How the modules use `__ENV`.
    pub(crate) usage: Usage,
    /// The folder of each module that is a file.
    pub(crate) folders: BTreeMap<String, PathBuf>,
}

/// A `require()` whose argument is computed, so that only running the code reveals it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ComputedImport {
    /// The name of the module that calls `require()`.
    pub(crate) importer: String,
    pub(crate) specifier: String,
}

pub(crate) type ComputedImports = BTreeSet<ComputedImport>;

/// Returns the names of the variables that a script reads, without running it. A script that cannot
/// be read has none; loading it gives the reason.
#[must_use]
pub fn variable_names(path: &Path, files: &Files, fetch: Fetch<'_>) -> BTreeSet<String> {
    let bundled = bundle(path, Origin::File, files, fetch, &ComputedImports::new());
    bundled.map_or_else(|_unreadable| BTreeSet::new(), |bundled| bundled.usage.names)
}

/// Where a script comes from.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    File,
    /// Standard input, with this code.
    Pipe(&'a str),
    /// An archive that is unpacked in this folder.
    Archive(&'a Path),
}

/// Compiles the script at `entry` and every module that it imports, directly or not. `fetch` gets
/// the modules that are imported by URL, and `computed` has the imports that earlier runs of the
/// init code have revealed.
pub(crate) fn bundle(
    entry: &Path,
    origin: Origin<'_>,
    files: &Files,
    fetch: Fetch<'_>,
    computed: &ComputedImports,
) -> Result<Bundled, BundleError> {
    let (piped_source, archive_root) = match origin {
        Origin::File => (None, None),
        Origin::Pipe(code) => (Some(code), None),
        Origin::Archive(root) => (None, Some(root)),
    };

    let entry = match piped_source {
        // A script from standard input is treated as a file in the current folder.
        Some(_) => std::env::current_dir().unwrap_or_default().join(entry),
        None => files
            .canonical(entry)
            .map_err(|cause| BundleError::Read { module: entry.display().to_string(), cause })?,
    };
    let root = entry.parent().unwrap_or(Path::new("/")).to_owned();

    let mut output = Bundled::default();
    output.bundle.entry = relative_path(&root, &entry);
    let bundler = Bundler {
        root,
        piped_source,
        files,
        fetch,
        computed,
        resolver: Resolver::new(files, archive_root),
        pending: vec![Location::File(entry)],
        output,
    };
    bundler.run()
}

/// The state of a walk through the import graph.
struct Bundler<'a> {
    /// The folder of the script. Local modules are named by their paths from here.
    root: PathBuf,
    piped_source: Option<&'a str>,
    files: &'a Files,
    fetch: Fetch<'a>,
    computed: &'a ComputedImports,
    resolver: Resolver,
    /// Imported modules that may not be in the bundle yet.
    pending: Vec<Location>,
    output: Bundled,
}

/// A module before it is compiled.
struct Source {
    name: String,
    location: Location,
    text: String,
}

impl Bundler<'_> {
    fn run(mut self) -> Result<Bundled, BundleError> {
        while let Some(location) = self.pending.pop() {
            let name = self.module_name(&location);
            if self.output.bundle.modules.contains_key(&name) {
                continue;
            }
            if self.output.bundle.modules.len() >= MODULES_MAX {
                return Err(BundleError::TooManyModules { max: MODULES_MAX });
            }

            let text = self.read_source(&name, &location)?;
            self.add_module(Source { name, location, text })?;
        }

        // If one module computes the names of variables, any module may supply those names.
        if self.output.usage.reads_any {
            for module in self.output.bundle.modules.values() {
                self.output.usage.add_words(&module.code);
            }
        }
        Ok(self.output)
    }

    fn module_name(&self, location: &Location) -> String {
        match location {
            Location::File(path) => relative_path(&self.root, path),
            Location::Remote(url) => url.to_string(),
        }
    }

    fn read_source(&self, name: &str, location: &Location) -> Result<String, BundleError> {
        match (location, self.piped_source) {
            (Location::Remote(url), _) => (self.fetch)(url.as_str()).map_err(BundleError::Fetch),
            (Location::File(_), Some(text)) if name == self.output.bundle.entry => {
                Ok(text.to_owned())
            }
            (Location::File(path), _) => match self.files.read(path) {
                Ok(bytes) => Ok(decode_source(&bytes)),
                Err(cause) => Err(BundleError::Read { module: name.to_owned(), cause }),
            },
        }
    }

    /// Compiles a module into the bundle, and queues the modules that it imports.
    fn add_module(&mut self, source: Source) -> Result<(), BundleError> {
        let (mut module, mut analysis) =
            compile_module(&source.name, source.location.path(), &source.text)?;

        for computed in self.computed.iter().filter(|import| import.importer == source.name) {
            // The position of the call is unknown, so errors point to the start of the file.
            analysis.imports.push(Import { specifier: computed.specifier.clone(), offset: 0 });
            analysis.optional.insert(computed.specifier.clone());
        }
        for import in &analysis.imports {
            // An optional import is resolved only at run time, so its target may be missing.
            let is_optional = analysis.optional.contains(&import.specifier);
            let target = self.link_import(&source, import, is_optional)?;
            module.imports.insert(import.specifier.clone(), target);
        }

        // The init code's `open()` resolves relative paths from the folder of its module.
        if let Location::File(path) = &source.location {
            let folder = path.parent().unwrap_or(&self.root).to_owned();
            self.output.folders.insert(source.name.clone(), folder);
        }
        // Workers compute `import.meta.url` from the script's folder and the module's name.
        if analysis.reads_import_meta {
            self.output.bundle.folder = file_url::of_folder(&self.root);
        }
        self.add_variable_usage(analysis, &module.code);
        self.output.bundle.modules.insert(source.name, module);
        Ok(())
    }

    /// Returns the name of the module that an import refers to, and makes sure that workers have
    /// it.
    fn link_import(
        &mut self,
        importer: &Source,
        import: &Import,
        is_optional: bool,
    ) -> Result<String, BundleError> {
        let specifier = &import.specifier;
        match self.resolver.resolve(specifier, &importer.location) {
            Ok(Target::BuiltIn(name)) => Ok(name),
            Ok(Target::Source(location)) => {
                let name = self.module_name(&location);
                self.pending.push(location);
                Ok(name)
            }
            // The resolver has written this module itself, such as one for `hyperscale/PROTOCOL`.
            Ok(Target::Generated(module)) => {
                self.output.bundle.modules.insert(specifier.clone(), module);
                Ok(specifier.clone())
            }
            Err(cause) => {
                let position = Position::new(&importer.name, &importer.text, import.offset);
                let error = BundleError::Import { position, specifier: specifier.clone(), cause };
                if !is_optional {
                    return Err(error);
                }

                // The script may never reach this `require()` or `import()`, or may catch its
                // exception, so the error is deferred until the call.
                let name = format!("{MISSING}{}:{specifier}", importer.name);
                let module = generated::throwing_module(&error.to_string());
                self.output.bundle.modules.insert(name.clone(), module);
                Ok(name)
            }
        }
    }

    fn add_variable_usage(&mut self, analysis: ModuleAnalysis, code: &str) {
        let usage = &mut self.output.usage;
        usage.names.extend(analysis.variables);
        usage.writes |= analysis.writes_variable;
        // Counting in the text also finds `globalThis.__ENV`, and code for `eval()`.
        usage.reads_any |= code.matches("__ENV").count() > analysis.named_accesses;
    }
}

/// Returns the path relative to `root`, with `/` on every platform.
fn relative_path(root: &Path, path: &Path) -> String {
    let common = root.components().zip(path.components()).take_while(|(a, b)| a == b).count();

    // No relative path leads to another drive or share. A name such as `/D:/lib.js` replaces the
    // drive when it is joined to the URL of `root`.
    if common == 0 && path.has_root() {
        let name = with_slashes(path);
        return if name.starts_with('/') { name } else { format!("/{name}") };
    }

    let parents = root.components().skip(common).map(|_| Component::ParentDir);
    let relative: PathBuf = parents.chain(path.components().skip(common)).collect();
    with_slashes(&relative)
}

/// Decodes a module. As in k6, invalid bytes, for example in a comment, are tolerated.
fn decode_source(bytes: &[u8]) -> String {
    match hyperscale_charset::decode_or_guess(bytes) {
        Ok(text) => text.with_line_feeds().into_owned(),
        Err(_not_unicode) => String::from_utf8_lossy(bytes).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_module_leads_from_the_folder_of_the_script_to_its_url() {
        let mut cases = vec![("/shop/tests", "/shop/lib/a.js", "file:///shop/lib/a.js")];
        if cfg!(windows) {
            cases.extend([
                (r"C:\tests", r"c:\lib\a.js", "file:///C:/lib/a.js"),
                (r"C:\tests", r"D:\lib\a.js", "file:///D:/lib/a.js"),
                (r"C:\tests", r"\\host\share\a.js", "file://host/share/a.js"),
            ]);
        }

        for (root, path, expected) in cases {
            let name = relative_path(Path::new(root), Path::new(path));

            let folder: url::Url = file_url::of_folder(Path::new(root)).unwrap().parse().unwrap();
            assert_eq!(folder.join(&name).unwrap().as_str(), expected);
        }
    }
}
