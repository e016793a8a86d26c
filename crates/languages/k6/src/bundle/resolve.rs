//! Finds the module that an import specifier, such as `k6/http` or `./lib.js`, refers to.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use hyperscale_protocol::Registry;
use hyperscale_script::{Module, is_built_in};
use oxc_resolver::{ResolveOptions, ResolverGeneric, TsconfigDiscovery};
use url::Url;

use super::error::ImportError;
use super::generated::{extension_module, protocol_module};
use crate::archive::{is_absolute_anywhere, locate};
use crate::file_url;
use crate::files::Files;

/// Built-in libraries that need no network, by URL prefix.
const LIBRARIES: &[(&str, &str)] = &[
    ("https://jslib.k6.io/k6-utils/", "jslib/k6-utils"),
    ("https://jslib.k6.io/k6-summary/", "jslib/k6-summary"),
    ("https://jslib.k6.io/httpx/", "jslib/httpx"),
    ("https://jslib.k6.io/url/", "jslib/url"),
    ("https://jslib.k6.io/formdata/", "jslib/formdata"),
    ("https://jslib.k6.io/k6chaijs/", "jslib/k6chaijs"),
    ("https://jslib.k6.io/k6-testing/", "jslib/k6-testing"),
    ("https://jslib.k6.io/expect/", "jslib/k6-testing"),
    ("https://jslib.k6.io/functional/", "jslib/k6-testing"),
    ("https://jslib.k6.io/papaparse/", "jslib/papaparse"),
    ("https://jslib.k6.io/totp/", "jslib/totp"),
    ("https://jslib.k6.io/http-instrumentation-", "jslib/http-instrumentation"),
    ("https://raw.githubusercontent.com/benc-uk/k6-reporter/", "jslib/k6-reporter"),
    ("https://raw.githubusercontent.com/grafana/k6-jslib-summary/", "jslib/k6-summary"),
];

/// Where the source of a module is.
pub(super) enum Location {
    File(PathBuf),
    Remote(Url),
}

impl Location {
    /// Returns the path, whose extension gives the language of the module.
    pub(super) fn path(&self) -> &Path {
        match self {
            Self::File(path) => path,
            Self::Remote(url) => Path::new(url.path()),
        }
    }

    pub(super) fn is_typescript(&self) -> bool {
        self.path()
            .extension()
            .is_some_and(|extension| ["ts", "mts", "cts"].map(OsStr::new).contains(&extension))
    }

    fn parse_url(text: &str) -> Result<Self, ImportError> {
        let url = Url::parse(text)?;
        match url.scheme() {
            "http" | "https" => Ok(Self::Remote(url)),
            "file" => {
                file_url::path_of(&url).map(Self::File).ok_or(ImportError::FileUrlWithoutPath)
            }
            other => Err(ImportError::UnknownScheme(other.to_owned())),
        }
    }
}

/// What an import refers to.
pub(super) enum Target {
    /// The name of a module that is built into workers.
    BuiltIn(String),
    /// A module that must be read and compiled.
    Source(Location),
    /// A module that the bundler has written.
    Generated(Module),
}

pub(super) struct Resolver {
    /// Finds files and npm packages by the rules of Node.js.
    node: ResolverGeneric<Files>,
    protocols: Registry,
    /// The folder that corresponds to `/`, if the script is in an archive.
    archive_root: Option<PathBuf>,
}

impl Resolver {
    pub(super) fn new(files: &Files, archive_root: Option<&Path>) -> Self {
        let options = ResolveOptions {
            extensions: [".ts", ".js", ".mjs", ".cjs", ".json"].map(str::to_owned).to_vec(),
            extension_alias: vec![(".js".into(), vec![".js".into(), ".ts".into()])],
            condition_names: ["import", "module", "browser", "default", "require"]
                .map(str::to_owned)
                .to_vec(),
            tsconfig: Some(TsconfigDiscovery::Auto),
            main_fields: ["module", "main"].map(str::to_owned).to_vec(),
            ..ResolveOptions::default()
        };
        let node = ResolverGeneric::new_with_file_system(files.clone(), options);
        Self { node, protocols: files.protocols, archive_root: archive_root.map(Path::to_owned) }
    }

    /// Resolves a specifier. Modules that Hyperscale provides take precedence over files and URLs.
    pub(super) fn resolve(
        &self,
        specifier: &str,
        importer: &Location,
    ) -> Result<Target, ImportError> {
        if let Some(module) = extension_module(self.protocols, specifier) {
            return Ok(Target::Generated(module));
        }
        if specifier == "k6" || specifier.starts_with("k6/") {
            if !is_built_in(specifier) {
                return Err(unsupported(specifier));
            }
            return Ok(Target::BuiltIn(specifier.to_owned()));
        }

        if let Some(name) = specifier.strip_prefix("hyperscale/") {
            return protocol_module(self.protocols, name).map(Target::Generated);
        }
        if let Some((_, name)) = LIBRARIES.iter().find(|(prefix, _)| specifier.starts_with(prefix))
        {
            return Ok(Target::BuiltIn((*name).to_owned()));
        }

        self.locate_source(specifier, importer).map(Target::Source)
    }

    fn locate_source(&self, specifier: &str, importer: &Location) -> Result<Location, ImportError> {
        if specifier.contains("://") {
            return match Location::parse_url(specifier)? {
                Location::File(path) => self.redirect_to_archive(&path).map(Location::File),
                remote => Ok(remote),
            };
        }

        let folder = match importer {
            Location::Remote(url) => return Ok(Location::Remote(url.join(specifier)?)),
            Location::File(path) => path.parent().unwrap_or(Path::new("/")),
        };

        let request = self.redirect_to_archive(Path::new(specifier))?;
        match self.node.resolve(folder, &request.to_string_lossy()) {
            Ok(found) => Ok(Location::File(found.full_path())),
            // The script may have been written on Windows.
            Err(_) if specifier.contains('\\') => {
                self.locate_source(&specifier.replace('\\', "/"), importer)
            }
            Err(_) if specifier.starts_with('.') => Err(ImportError::MissingFile),
            Err(cause) => Err(ImportError::MissingPackage(Box::new(cause))),
        }
    }

    /// In an archive, an absolute path means the archived file, and not the file on this machine.
    fn redirect_to_archive(&self, path: &Path) -> Result<PathBuf, ImportError> {
        match &self.archive_root {
            Some(root) if is_absolute_anywhere(path) => {
                locate(root, path).ok_or(ImportError::MissingFile)
            }
            _ => Ok(path.to_owned()),
        }
    }
}

/// Returns the error for an unsupported k6 module, with advice.
fn unsupported(name: &str) -> ImportError {
    let advice = match name {
        "k6/experimental/browser" => "it has become k6/browser",
        "k6/experimental/grpc" => "it has become k6/net/grpc",
        "k6/experimental/tracing" => "use the jslib http-instrumentation-tempo",
        _ if name.starts_with("k6/x/") => {
            "the supported k6 extensions are dotenv, faker, kafka, mqtt, redis, sql (for \
             PostgreSQL and MySQL), sse, and tcp; a plug-in can replace others"
        }
        _ => "it is not supported yet",
    };
    ImportError::UnsupportedK6Module { advice }
}
