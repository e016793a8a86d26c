//! The scopes of Postman's variables.
//!
//! Postman can have a different value for a name in each scope, but a test has one variable for the
//! name. This module reports the accesses for which that makes a difference.

use std::collections::BTreeSet;

use crate::model::Test;

/// A variable in a later scope shadows one with the same name in an earlier scope.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Global,
    Collection,
    Environment,
    /// The current row of a data file.
    IterationData,
    /// `pm.variables`. Reading from it falls back to the other scopes.
    Local,
}

impl Scope {
    /// Returns the number under which [`Test::variable_scopes`] records the scope.
    pub(super) const fn precedence(self) -> usize {
        self as usize
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AccessKind {
    Get,
    Set,
    Unset,
}

/// A function with which scripts access variables, such as `pm.environment.set`.
#[derive(Clone, Copy)]
pub(super) struct Accessor {
    pub(super) kind: AccessKind,
    pub(super) scope: Scope,
}

impl Accessor {
    /// Recognizes a function by its dotted name.
    pub(super) fn parse(function: &str) -> Option<Self> {
        let (object, method) = function.rsplit_once('.')?;
        let scope = match object {
            "postman" => return Self::parse_legacy(method),
            "pm.globals" => Scope::Global,
            "pm.collectionVariables" => Scope::Collection,
            "pm.environment" => Scope::Environment,
            "pm.iterationData" => Scope::IterationData,
            "pm.variables" => Scope::Local,
            _ => return None,
        };

        let kind = match method {
            "get" | "has" => AccessKind::Get,
            "set" => AccessKind::Set,
            "unset" => AccessKind::Unset,
            _ => return None,
        };
        Some(Self { kind, scope })
    }

    /// Recognizes a method of the object `postman`, which is the older API.
    fn parse_legacy(method: &str) -> Option<Self> {
        let (kind, scope) = match method {
            "getGlobalVariable" => (AccessKind::Get, Scope::Global),
            "setGlobalVariable" => (AccessKind::Set, Scope::Global),
            "clearGlobalVariable" => (AccessKind::Unset, Scope::Global),
            "getEnvironmentVariable" => (AccessKind::Get, Scope::Environment),
            "setEnvironmentVariable" => (AccessKind::Set, Scope::Environment),
            "clearEnvironmentVariable" => (AccessKind::Unset, Scope::Environment),
            _ => return None,
        };
        Some(Self { kind, scope })
    }

    pub(super) fn access_to(self, name: &str) -> VariableAccess {
        VariableAccess { name: name.to_owned(), kind: self.kind, scope: self.scope }
    }
}

/// A call of an [`Accessor`] for one variable.
pub(super) struct VariableAccess {
    pub(super) name: String,
    pub(super) kind: AccessKind,
    scope: Scope,
}

impl VariableAccess {
    /// Whether the access has another effect if all scopes that define the name share one value.
    fn depends_on_scopes(&self, defining_scopes: &BTreeSet<usize>) -> bool {
        let own = self.scope.precedence();
        let is_shadowed = defining_scopes.iter().any(|other| *other > own);
        let has_outer_value = defining_scopes.iter().any(|other| *other < own);

        match self.kind {
            // This reads the value with the highest precedence, which is the one that the test has.
            AccessKind::Get if self.scope == Scope::Local => false,
            // Postman finds nothing in a scope that lacks the name, but the test finds a value.
            AccessKind::Get => is_shadowed || (has_outer_value && !defining_scopes.contains(&own)),
            AccessKind::Set => is_shadowed,
            // In Postman, the value of any other scope remains.
            AccessKind::Unset => is_shadowed || has_outer_value,
        }
    }
}

/// Records the accesses of a script in the test, and reports those that depend on separate scopes.
pub(super) fn record_accesses(test: &mut Test<'_>, place: &str, accesses: &[VariableAccess]) {
    for access in accesses {
        let name = &access.name;
        let defining_scopes = test.variable_scopes.entry(name.clone()).or_default();
        if access.kind == AccessKind::Set {
            defining_scopes.insert(access.scope.precedence());
        } else if access.kind == AccessKind::Unset {
            test.removed_variables.insert(name.clone());
        }

        if access.depends_on_scopes(defining_scopes) {
            let message = format!(
                "`{name}` is used in several scopes, but the test has one variable for all"
            );
            test.report.note_difference(place, &message);
        }
    }
}
