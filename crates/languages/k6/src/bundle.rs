//! Bundles a script and its imports: each module becomes a plain function that instantiates it for
//! one VU.
//!
//! Types and unused imports are stripped, and `import` and `export` become calls. Modules built
//! into workers (`k6/…`) are referenced by name.
//!
//! A module that cannot be read, compiled, or linked prevents the test only if `import` statements
//! lead to it. Otherwise, it throws when the script requires it.

mod analysis;
mod error;
mod generated;
mod interface;
mod link;
mod resolve;
#[cfg(test)]
mod tests;
mod transform;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use hyperscale_script::{Bundle, Dialect};
use hyperscale_system::paths::with_slashes;

use self::analysis::{Import, ImportKind, ModuleAnalysis};
pub(crate) use self::error::BundleError;
use self::error::Position;
use self::link::{Linkable, Linker};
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
    let bundled = bundle(path, Origin::File, Dialect::Own, files, fetch, &ComputedImports::new());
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
    dialect: Dialect,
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
        dialect,
        pending: vec![Location::File(entry)],
        sources: BTreeMap::new(),
        static_imports: BTreeMap::new(),
        broken: BTreeMap::new(),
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
    dialect: Dialect,
    /// Imported modules that may not be in the bundle yet.
    pending: Vec<Location>,
    sources: BTreeMap<String, Linkable>,
    /// The modules that the `import` statements of each module name.
    static_imports: BTreeMap<String, Vec<String>>,
    /// The error of each module that cannot run.
    broken: BTreeMap<String, BundleError>,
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
            if self.output.bundle.modules.contains_key(&name) || self.broken.contains_key(&name) {
                continue;
            }
            if self.output.bundle.modules.len() + self.broken.len() >= MODULES_MAX {
                return Err(BundleError::TooManyModules { max: MODULES_MAX });
            }

            let added = self
                .read_source(&name, &location)
                .and_then(|text| self.add_module(Source { name: name.clone(), location, text }));
            if let Err(error) = added {
                self.broken.insert(name, error);
            }
        }
        self.link_names();
        self.refuse_or_defer_errors()?;

        // If one module computes the names of variables, any module may supply those names.
        if self.output.usage.reads_any {
            for module in self.output.bundle.modules.values() {
                self.output.usage.add_words(&module.code);
            }
        }
        Ok(self.output)
    }

    fn link_names(&mut self) {
        let Self { sources, broken, dialect, .. } = &*self;
        let linker =
            Linker { modules: &self.output.bundle.modules, sources, broken, dialect: *dialect };
        let linked: Vec<_> = sources.keys().map(|name| (name.clone(), linker.link(name))).collect();

        for (name, required) in linked {
            match (required, self.output.bundle.modules.get_mut(&name)) {
                (Ok(required), Some(module)) => module.required_exports = required,
                (Ok(_), None) => {}
                (Err(error), _) => drop(self.broken.insert(name, error)),
            }
        }
    }

    /// Returns the first error that `import` statements lead to. The other broken modules throw theirs.
    fn refuse_or_defer_errors(&mut self) -> Result<(), BundleError> {
        let mut visited = BTreeSet::new();
        let mut pending = vec![&self.output.bundle.entry];
        while let Some(name) = pending.pop() {
            if let Some(error) = self.broken.remove(name) {
                return Err(error);
            }
            if visited.insert(name) {
                pending.extend(self.static_imports.get(name).into_iter().flatten().rev());
            }
        }

        for (name, error) in &self.broken {
            let module = generated::throwing_module(&error.to_string());
            self.output.bundle.modules.insert(name.clone(), module);
        }
        Ok(())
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
            (Location::File(path), _) => (self.files.read(path))
                .and_then(|bytes| hyperscale_charset::read_from(bytes.as_slice()))
                .map_err(|cause| BundleError::Read { module: name.to_owned(), cause }),
        }
    }

    /// Compiles a module into the bundle, and queues the modules that it imports.
    fn add_module(&mut self, source: Source) -> Result<(), BundleError> {
        let (mut module, mut analysis) =
            compile_module(&source.name, source.location.path(), &source.text)?;

        for computed in self.computed.iter().filter(|import| import.importer == source.name) {
            // The position of the call is unknown, so errors point to the start of the file.
            let specifier = computed.specifier.clone();
            analysis.imports.push(Import { specifier, offset: 0, kind: ImportKind::Call });
        }

        let mut static_imports = Vec::new();
        analysis.imports.sort_by_key(|import| (import.kind, import.offset));
        for import in &analysis.imports {
            if module.imports.contains_key(&import.specifier) {
                continue;
            }
            let Some(target) = self.link_import(&source, import)? else { continue };
            if import.kind == ImportKind::Static {
                static_imports.push(target.clone());
            }
            module.imports.insert(import.specifier.clone(), target);
        }
        self.static_imports.insert(source.name.clone(), static_imports);

        // The init code's `open()` resolves relative paths from the folder of its module.
        if let Location::File(path) = &source.location {
            let folder = path.parent().unwrap_or(&self.root).to_owned();
            self.output.folders.insert(source.name.clone(), folder);
        }
        // Workers compute `import.meta.url` from the script's folder and the module's name.
        if analysis.reads_import_meta {
            self.output.bundle.folder = file_url::of_folder(&self.root);
        }

        let has_types = source.location.is_typescript();
        let linkable =
            Linkable { interface: analysis.interface.take(), text: source.text, has_types };
        self.sources.insert(source.name.clone(), linkable);
        self.add_variable_usage(analysis, &module.code);
        self.output.bundle.modules.insert(source.name, module);
        Ok(())
    }

    /// Returns the name of the module that an import refers to, and makes sure that workers have
    /// it. Returns `None` if only running the code can show that the module is needed.
    fn link_import(
        &mut self,
        importer: &Source,
        import: &Import,
    ) -> Result<Option<String>, BundleError> {
        let specifier = &import.specifier;
        match self.resolver.resolve(specifier, &importer.location) {
            Ok(Target::BuiltIn(name)) => Ok(Some(name)),
            Ok(Target::Source(Location::Remote(_))) if import.kind == ImportKind::ShadowedCall => {
                Ok(None)
            }
            Ok(Target::Source(location)) => {
                let name = self.module_name(&location);
                self.pending.push(location);
                Ok(Some(name))
            }
            // The resolver has written this module itself, such as one for `hyperscale/PROTOCOL`.
            Ok(Target::Generated(module)) => {
                self.output.bundle.modules.insert(specifier.clone(), module);
                Ok(Some(specifier.clone()))
            }
            Err(cause) => {
                let position = Position::new(&importer.name, &importer.text, import.offset);
                let error = BundleError::Import { position, specifier: specifier.clone(), cause };
                if import.kind == ImportKind::Static {
                    return Err(error);
                }

                // The script may never reach this `require()` or `import()`, or may catch its
                // exception, so the error is deferred until the call.
                let name = format!("{MISSING}{}:{specifier}", importer.name);
                let module = generated::throwing_module(&error.to_string());
                self.output.bundle.modules.insert(name.clone(), module);
                Ok(Some(name))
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
