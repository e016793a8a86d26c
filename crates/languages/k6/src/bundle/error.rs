//! The errors of the bundler.

use std::{fmt, io};

use oxc::diagnostics::OxcDiagnostic;
use oxc_resolver::ResolveError;

use crate::standalone_http::FetchError;

/// Why a script cannot be bundled.
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    #[error("{module}: {cause}")]
    Read { module: String, cause: io::Error },
    #[error(transparent)]
    Fetch(FetchError),
    #[error("{module}: {cause}")]
    Json { module: String, cause: serde_json::Error },
    #[error("{}", one_per_line(.0))]
    Syntax(Vec<SyntaxError>),
    #[error("{position}: cannot import {specifier:?}: {cause}")]
    Import { position: Position, specifier: String, cause: ImportError },
    #[error("{position}: cannot import `{name}` from {specifier:?}: {cause}")]
    Link { position: Position, specifier: String, name: String, cause: LinkError },
    #[error("the script has more than {max} modules")]
    TooManyModules { max: usize },
}

impl BundleError {
    /// Locates the diagnostics of the parser or the transformer in the source of a module.
    pub(super) fn syntax(module: &str, source: &str, diagnostics: Vec<OxcDiagnostic>) -> Self {
        let errors = diagnostics.into_iter().map(|cause| {
            let offset = cause.labels.first().map_or(0, |label| label.offset());
            SyntaxError { position: Position::new(module, source, offset), cause }
        });
        Self::Syntax(errors.collect())
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{position}: {cause}")]
pub struct SyntaxError {
    position: Position,
    cause: OxcDiagnostic,
}

fn one_per_line(errors: &[SyntaxError]) -> String {
    errors.iter().map(SyntaxError::to_string).collect::<Vec<_>>().join("\n")
}

/// Why a specifier does not refer to a module.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error("{advice}; see docs/reference/k6.md")]
    UnsupportedK6Module { advice: &'static str },
    #[error("there is no such protocol; there are {}", .known.join(", "))]
    UnknownProtocol { known: Vec<&'static str> },
    #[error(transparent)]
    Url(#[from] url::ParseError),
    #[error("no path")]
    FileUrlWithoutPath,
    #[error("unknown scheme {0}")]
    UnknownScheme(String),
    #[error("there is no such file")]
    MissingFile,
    #[error("{0}; is it installed (npm install)?")]
    MissingPackage(Box<ResolveError>),
}

/// Why a name cannot be imported from a module.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error("it has no such export{}", exports_clause(.exports))]
    Missing { exports: Vec<String> },
    #[error("several of its `export *` statements provide that name")]
    Ambiguous,
    #[error("Hyperscale's version of it has no such export; see docs/reference/k6.md")]
    NotBuiltIn,
}

fn exports_clause(exports: &[String]) -> String {
    const LISTED_MAX: usize = 12;

    match exports.len() {
        1..=LISTED_MAX => format!("; its exports are {}", exports.join(", ")),
        _ => String::new(),
    }
}

/// A position in a module. Lines and columns count from 1.
#[derive(Debug)]
pub struct Position {
    module: String,
    line: usize,
    column: usize,
}

impl Position {
    pub(super) fn new(module: &str, source: &str, byte_offset: u32) -> Self {
        let before = source.get(..usize::try_from(byte_offset).unwrap_or(0)).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        Self { module: module.to_owned(), line, column }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.module, self.line, self.column)
    }
}
