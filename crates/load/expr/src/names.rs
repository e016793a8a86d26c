//! The names that an expression can use, as the compiler of the test file has collected them.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::expr::Value;
use hyperscale_plan::expr::functions::Ty;

use crate::budget::Budget;
use crate::operators::TimeVariables;

/// Built-in names that need a field, as in `env.HOST`.
pub(crate) const NAMESPACES: [&str; 5] = ["vars", "env", "secrets", "vu", "run"];
/// Built-in names that read the response.
pub(crate) const RESPONSE_NAMES: [&str; 5] = ["status", "latency", "first_byte", "size", "body"];
/// Built-in names that have a value anywhere in a running workflow.
pub(crate) const GLOBAL_NAMES: [&str; 2] = ["datacenter", "now"];
const KEYWORDS: [&str; 4] = ["in", "true", "false", "null"];

/// The names that are in scope for an expression.
#[derive(Debug, Clone, Copy)]
pub struct Names<'a> {
    /// Constants of the test.
    pub vars: &'a BTreeMap<String, Value>,
    /// Environment variables of the test.
    pub env: &'a BTreeMap<String, String>,
    /// Names that have values only at run time; `None` where a constant is required.
    pub runtime: Option<&'a WorkflowNames>,
    /// Names of data sources and variables, for messages where `runtime` is absent.
    pub declared: &'a BTreeSet<String>,
    /// True in checks, where the fields of the response are in scope.
    pub response: bool,
    /// Remaining budget for constants and patterns.
    pub budget: &'a Budget,
}

impl Names<'_> {
    /// Qualifies a bare name: `email` becomes `users.email`. Returns `None` if it is unknown.
    #[must_use]
    pub fn full_name(&self, name: &str) -> Option<String> {
        if let Some(runtime) = self.runtime {
            if runtime.has_variable(name) {
                return Some(name.to_owned());
            }
            if let Some(source) = runtime.data.iter().find(|source| source.has_field(name)) {
                return Some(format!("{}.{name}", source.name));
            }
        }

        let namespace = if self.vars.contains_key(name) {
            "vars"
        } else if self.env.contains_key(name) {
            "env"
        } else if self.runtime?.secrets.iter().any(|secret| secret == name) {
            "secrets"
        } else {
            return None;
        };
        Some(format!("{namespace}.{name}"))
    }
}

/// Names that have values only while a workflow runs.
#[derive(Debug, Default)]
pub struct WorkflowNames {
    /// Names of secrets.
    pub secrets: Vec<String>,
    /// Data sources.
    pub data: Vec<SourceNames>,
    /// Variables of the workflow.
    pub locals: Vec<String>,
    /// The variables that were last set to a time, such as `now`.
    pub times: TimeVariables,
    /// Parameters of the current block, with their positions among the variables.
    pub params: BTreeMap<String, usize>,
    /// Variables published by the workflows that this one waits for.
    pub published: BTreeMap<String, (WorkflowIndex, Vec<String>)>,
    /// Published variables that need no prefix, each with the workflow that publishes it.
    pub shared: BTreeMap<String, WorkflowIndex>,
    /// Workflows that this one does not wait for, and whose values it therefore cannot read.
    pub unawaited_workflows: Vec<String>,
    /// For each variable of any workflow, the first workflow that sets it. Only hints use this.
    pub workflow_by_variable: BTreeMap<String, String>,
}

impl WorkflowNames {
    /// The position of the variable that a name stands for.
    #[must_use]
    pub fn local(&self, name: &str) -> Option<usize> {
        let parameter = self.params.get(name).copied();
        parameter.or_else(|| self.locals.iter().position(|local| local == name))
    }

    /// Returns whether `name` is a parameter or a variable that needs no prefix.
    pub(crate) fn has_variable(&self, name: &str) -> bool {
        self.local(name).is_some() || self.shared.contains_key(name)
    }

    pub(crate) fn is_unawaited_workflow(&self, name: &str) -> bool {
        self.unawaited_workflows.iter().any(|workflow| workflow == name)
    }
}

/// The name and fields of a data source.
#[derive(Debug)]
pub struct SourceNames {
    /// The name by which expressions refer to it.
    pub name: String,
    /// Its fields, if they are known.
    pub fields: Option<Vec<String>>,
    /// The type of its fields.
    pub ty: Ty,
    /// Whether the name stands for a list of rows instead of one row.
    pub is_batch: bool,
}

impl SourceNames {
    pub(crate) fn has_field(&self, name: &str) -> bool {
        self.fields.iter().flatten().any(|field| field == name)
    }
}

/// Returns whether a name is built in, so that no capture, data source or workflow may use it.
pub fn is_reserved(name: &str) -> bool {
    NAMESPACES.contains(&name)
        || RESPONSE_NAMES.contains(&name)
        || GLOBAL_NAMES.contains(&name)
        || KEYWORDS.contains(&name)
}
