//! Checks that each imported name exists, as the linking of ES modules does.
//!
//! The names of an ES module are known from its source. Those of a built-in module are known only
//! once it is loaded, so they become a [`RequiredExport`], which the first VU checks. `CommonJS` can
//! export anything, so its names are not checked, as in k6.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_script::{Dialect, Module, RequiredExport};

use super::error::{BundleError, LinkError, Position};
use super::interface::{DEFAULT, Export, ImportedName, Interface};

/// What linking needs to know about a module that has a source.
pub(super) struct Linkable {
    /// `None` for `CommonJS` and JSON.
    pub(super) interface: Option<Interface>,
    pub(super) text: String,
    /// TypeScript may export a type again, which no longer exists after compilation.
    pub(super) has_types: bool,
}

/// Where an exported name leads.
#[derive(PartialEq, Eq)]
enum Binding<'a> {
    Variable {
        module: &'a str,
        name: &'a str,
    },
    BuiltIn {
        module: &'a str,
        name: &'a str,
    },
    /// Only running the code can tell.
    Unknown,
    Missing,
    Ambiguous,
}

pub(super) struct Linker<'a> {
    pub(super) modules: &'a BTreeMap<String, Module>,
    pub(super) sources: &'a BTreeMap<String, Linkable>,
    /// The modules that have failed, whose names are unknown.
    pub(super) broken: &'a BTreeMap<String, BundleError>,
    pub(super) dialect: Dialect,
}

impl<'a> Linker<'a> {
    /// Returns the names that a module needs from built-in modules.
    pub(super) fn link(&self, module: &'a str) -> Result<Vec<RequiredExport>, BundleError> {
        let Some(Linkable { interface: Some(interface), text, has_types }) =
            self.sources.get(module)
        else {
            return Ok(Vec::new());
        };
        // k6 also refuses a name that is never used. Otherwise, such a name does no harm.
        let refuses_unused = self.dialect == Dialect::K6 && !has_types;

        let mut required = Vec::new();
        for import in interface.imports.iter().filter(|import| import.is_used || refuses_unused) {
            let error = |cause| BundleError::Link {
                position: Position::new(module, text, import.offset),
                specifier: import.specifier.clone(),
                name: import.name.clone(),
                cause,
            };
            match self.resolve_import(module, import, &mut BTreeSet::new()) {
                Binding::Missing => return Err(error(self.missing(module, import))),
                Binding::Ambiguous => return Err(error(LinkError::Ambiguous)),
                Binding::BuiltIn { module, name } if import.is_used && self.is_checked(module) => {
                    required.push(RequiredExport {
                        module: module.to_owned(),
                        name: name.to_owned(),
                        error: error(LinkError::NotBuiltIn).to_string(),
                    });
                }
                Binding::BuiltIn { .. } | Binding::Variable { .. } | Binding::Unknown => {}
            }
        }
        Ok(required)
    }

    /// In k6, a name that one of its own modules lacks is `undefined`. A library or an extension may
    /// lack a name only here, so the script must not run.
    fn is_checked(&self, built_in: &str) -> bool {
        let is_part_of_k6 =
            built_in == "k6" || (built_in.starts_with("k6/") && !built_in.starts_with("k6/x/"));
        self.dialect != Dialect::K6 || !is_part_of_k6
    }

    fn target(&self, importer: &str, specifier: &str) -> Option<&'a str> {
        self.modules.get(importer)?.imports.get(specifier).map(String::as_str)
    }

    fn missing(&self, importer: &str, import: &ImportedName) -> LinkError {
        let source =
            self.target(importer, &import.specifier).and_then(|target| self.sources.get(target));
        let exports =
            source.and_then(|source| source.interface.as_ref()).map(|interface| &interface.exports);
        LinkError::Missing {
            exports: exports.into_iter().flat_map(BTreeMap::keys).cloned().collect(),
        }
    }

    fn resolve_import(
        &self,
        importer: &str,
        import: &'a ImportedName,
        visited: &mut BTreeSet<(&'a str, &'a str)>,
    ) -> Binding<'a> {
        let target = self.target(importer, &import.specifier);
        target.map_or(Binding::Unknown, |target| self.resolve(target, &import.name, visited))
    }

    /// This is `ResolveExport` of the ECMAScript specification.
    fn resolve(
        &self,
        module: &'a str,
        name: &'a str,
        visited: &mut BTreeSet<(&'a str, &'a str)>,
    ) -> Binding<'a> {
        if self.broken.contains_key(module) {
            return Binding::Unknown;
        }
        let Some(source) = self.sources.get(module) else {
            return Binding::BuiltIn { module, name };
        };
        let Some(interface) = &source.interface else { return Binding::Unknown };
        if !visited.insert((module, name)) {
            return Binding::Missing;
        }

        match interface.exports.get(name) {
            Some(Export::Local(variable)) => return Binding::Variable { module, name: variable },
            Some(Export::Indirect(import)) => return self.resolve_import(module, import, visited),
            None if name == DEFAULT => return Binding::Missing,
            None => {}
        }

        let targets =
            interface.star_exports.iter().filter_map(|specifier| self.target(module, specifier));
        targets
            .map(|target| self.resolve(target, name, visited))
            .fold(Binding::Missing, Binding::or)
    }
}

impl Binding<'_> {
    /// Combines the results of two `export *` statements.
    fn or(self, other: Self) -> Self {
        match (self, other) {
            (Self::Missing, only) | (only, Self::Missing) => only,
            (first, second) if first == second => first,
            (Self::Ambiguous, _)
            | (_, Self::Ambiguous)
            | (Self::Variable { .. }, Self::Variable { .. }) => Self::Ambiguous,
            (variable @ Self::Variable { .. }, _) | (_, variable @ Self::Variable { .. }) => {
                variable
            }
            _ => Self::Unknown,
        }
    }
}
