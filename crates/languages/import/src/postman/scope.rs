//! Postman can define a name in several scopes, but a test has one variable for it. Uses where that
//! matters are reported.

use crate::model::Test;

/// Later scopes shadow earlier ones. The last also reads the others.
const SCOPES: [&str; 5] =
    ["pm.globals", "pm.collectionVariables", "pm.environment", "pm.iterationData", "pm.variables"];
const GLOBAL: usize = 0;
pub(super) const COLLECTION: usize = 1;
pub(super) const ENVIRONMENT: usize = 2;
const LOCAL: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Get,
    Set,
    Unset,
}

/// The scope that a script function accesses, if it performs this kind of access.
pub(super) fn scope_of(function: &str, access: Access) -> Option<usize> {
    let (verbs, old): (&[&str], _) = match access {
        Access::Get => (&["get", "has"], "get"),
        Access::Set => (&["set"], "set"),
        Access::Unset => (&["unset"], "clear"),
    };
    match function.rsplit_once('.')? {
        ("postman", method) => match method.strip_prefix(old)? {
            "GlobalVariable" => Some(GLOBAL),
            "EnvironmentVariable" => Some(ENVIRONMENT),
            _ => None,
        },
        (object, method) => SCOPES.iter().position(|it| *it == object && verbs.contains(&method)),
    }
}

pub(super) fn note_accesses(test: &mut Test<'_>, place: &str, all: &[(String, Access, usize)]) {
    for (name, access, scope) in all {
        let scopes = test.variable_scopes.entry(name.clone()).or_default();
        match access {
            Access::Get if *scope == LOCAL => continue,
            Access::Get => {}
            Access::Set => _ = scopes.insert(*scope),
            Access::Unset => _ = test.removed_variables.insert(name.clone()),
        }
        if scopes.iter().any(|other| {
            other > scope
                || (other < scope
                    && *access != Access::Set
                    && (*access == Access::Unset || !scopes.contains(scope)))
        }) {
            let what = format!(
                "`{name}` is used in several scopes, but the test has one variable for all"
            );
            test.report.note_difference(place, &what);
        }
    }
}
