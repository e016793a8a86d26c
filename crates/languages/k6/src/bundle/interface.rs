//! The names that an ES module imports and exports.

use std::collections::BTreeMap;

use oxc::ast::ast::{
    Declaration, ExportSpecifier, ImportDeclaration, ImportDeclarationSpecifier, Program, Statement,
};
use oxc::semantic::Scoping;
use oxc::span::GetSpan as _;

pub(super) const DEFAULT: &str = "default";

/// A name that a module takes from another one, for itself or to export it again.
#[derive(Clone)]
pub(super) struct ImportedName {
    pub(super) specifier: String,
    pub(super) name: String,
    /// The byte offset of the name in the source.
    pub(super) offset: u32,
    /// Whether the module's own code refers to it.
    pub(super) is_used: bool,
}

pub(super) enum Export {
    /// The module's own variable with this name.
    Local(String),
    Indirect(ImportedName),
}

#[derive(Default)]
pub(super) struct Interface {
    pub(super) imports: Vec<ImportedName>,
    pub(super) exports: BTreeMap<String, Export>,
    /// The specifiers in `export * from`.
    pub(super) star_exports: Vec<String>,
}

impl Interface {
    /// `program` must not contain types.
    pub(super) fn of(program: &Program<'_>, scoping: &Scoping) -> Self {
        let own_exports: Vec<&ExportSpecifier<'_>> = (program.body.iter())
            .filter_map(|statement| match statement {
                Statement::ExportNamedDeclaration(export) => Some(&export.specifiers),
                _ => None,
            })
            .flatten()
            .collect();

        let mut interface = Self::default();
        let mut imported = BTreeMap::new();
        for statement in &program.body {
            match statement {
                Statement::ImportDeclaration(import) => {
                    imported.extend(imported_names(import, scoping, &own_exports));
                }
                other => interface.add_exports(other),
            }
        }

        for export in own_exports {
            let local = export.local.name().to_string();
            let source =
                imported.get(&local).cloned().map_or(Export::Local(local), Export::Indirect);
            interface.exports.insert(export.exported.name().to_string(), source);
        }
        interface.imports.extend(imported.into_values());
        interface.imports.sort_by_key(|import| import.offset);
        interface
    }

    /// Adds the exports of a statement, except for those of `export { a, b }`.
    fn add_exports(&mut self, statement: &Statement<'_>) {
        match statement {
            Statement::ExportDefaultDeclaration(_) => self.add_local(DEFAULT),
            Statement::ExportDeclaration(export) => match &export.declaration {
                Declaration::VariableDeclaration(variables) => {
                    let patterns = variables.declarations.iter().map(|variable| &variable.id);
                    for binding in patterns.flat_map(|pattern| pattern.get_binding_identifiers()) {
                        self.add_local(&binding.name);
                    }
                }
                other => other.id().into_iter().for_each(|binding| self.add_local(&binding.name)),
            },

            Statement::ExportFromDeclaration(export) => {
                for specifier in &export.specifiers {
                    let import = ImportedName {
                        specifier: export.source.value.display().to_string(),
                        name: specifier.local.name().to_string(),
                        offset: specifier.span.start,
                        is_used: false,
                    };
                    self.imports.push(import.clone());
                    self.exports
                        .insert(specifier.exported.name().to_string(), Export::Indirect(import));
                }
            }
            Statement::ExportAllDeclaration(export) => match &export.exported {
                Some(namespace) => self.add_local(&namespace.name()),
                None => self.star_exports.push(export.source.value.display().to_string()),
            },
            _ => {}
        }
    }

    fn add_local(&mut self, name: &str) {
        self.exports.insert(name.to_owned(), Export::Local(name.to_owned()));
    }
}

/// The names of an `import` statement, by their variables. A namespace has no name to check.
fn imported_names(
    import: &ImportDeclaration<'_>,
    scoping: &Scoping,
    own_exports: &[&ExportSpecifier<'_>],
) -> Vec<(String, ImportedName)> {
    let mut names = Vec::new();
    for specifier in import.specifiers.iter().flatten() {
        let name = match specifier {
            ImportDeclarationSpecifier::ImportSpecifier(named) => named.imported.name().to_string(),
            ImportDeclarationSpecifier::ImportDefaultSpecifier(_) => DEFAULT.to_owned(),
            ImportDeclarationSpecifier::ImportNamespaceSpecifier(_) => continue,
        };

        let variable = specifier.local();
        let references = variable
            .symbol_id
            .get()
            .map_or(0, |symbol| scoping.get_resolved_reference_ids(symbol).len());
        let exports = own_exports
            .iter()
            .filter(|export| export.local.name() == variable.name.as_str())
            .count();
        names.push((
            variable.name.to_string(),
            ImportedName {
                specifier: import.source.value.display().to_string(),
                name,
                offset: specifier.span().start,
                is_used: references > exports,
            },
        ));
    }
    names
}
