//! Resolves a bare name, such as `status` or `token`, to a variable.

use std::ops::Range;

use hyperscale_plan::expr::Var;
use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::{DataIndex, LocalIndex};

use super::hints::{CAPTURE_HINT, not_awaited, not_constant, only_in_checks, unknown_name};
use super::typed::Typed;
use crate::expr_error::ExprError;
use crate::names::{GLOBAL_NAMES, NAMESPACES, Names, RESPONSE_NAMES, WorkflowNames};

/// Looks a name up among the fields of the response, which only checks have, and then among the
/// run-time variables, which are absent where the test file requires a constant.
pub(super) fn resolve_name(
    name: &str,
    at: &Range<usize>,
    names: &Names<'_>,
) -> Result<Typed, ExprError> {
    if names.response
        && let Some(field) = response_field(name)
    {
        return Ok(field);
    }
    if let Some(variable) = names.runtime.and_then(|runtime| runtime_variable(name, runtime)) {
        return Ok(variable);
    }
    if let Some(error) = misused_name(name, at, names) {
        return Err(error);
    }

    // `url` comes last because it is not reserved: tests have their own variables of this name.
    if name == "url" && names.response {
        return Ok(Typed::variable(Var::Url, Ty::Text));
    }
    Err(unknown_name(name, at, names))
}

/// Converts a position to the 16 bits that a plan has for it, saturating.
pub(super) fn plan_index(position: usize) -> u16 {
    u16::try_from(position).unwrap_or(u16::MAX)
}

fn response_field(name: &str) -> Option<Typed> {
    Some(match name {
        "status" => Typed::variable(Var::Status, Ty::Int),
        "latency" => Typed::variable(Var::Latency, Ty::Duration),
        "first_byte" => Typed::variable(Var::FirstByte, Ty::Duration),
        "size" => Typed::variable(Var::Size, Ty::Bytes),
        "body" => Typed::variable(Var::Body, Ty::Text),
        _ => return None,
    })
}

fn runtime_variable(name: &str, runtime: &WorkflowNames) -> Option<Typed> {
    match name {
        "datacenter" => return Some(Typed::variable(Var::Datacenter, Ty::Text)),
        "now" => return Some(Typed::variable(Var::Now, Ty::Int)),
        _ => {}
    }

    if let Some(position) = runtime.local(name) {
        return Some(Typed::variable(Var::Local(LocalIndex(plan_index(position))), Ty::Any));
    }
    if let Some(publisher) = runtime.shared.get(name) {
        return Some(Typed::variable(Var::Published(*publisher, name.to_owned()), Ty::Any));
    }

    let position = runtime.data.iter().position(|source| source.name == name)?;
    let ty = if runtime.data[position].is_batch { Ty::List } else { Ty::Any };
    Some(Typed::variable(Var::Row(DataIndex(plan_index(position))), ty))
}

/// Explains why a name that exists did not resolve here. Returns `None` if it does not exist.
fn misused_name(name: &str, at: &Range<usize>, names: &Names<'_>) -> Option<ExprError> {
    // `runtime` is absent where only a constant is allowed. `declared` still lists the data sources
    // and variables there.
    let needs_constant = names.runtime.is_none();
    // The global names are the built-in `now` and `datacenter`.
    let is_set_at_run_time = GLOBAL_NAMES.contains(&name) || names.declared.contains(name);
    if needs_constant && is_set_at_run_time {
        return Some(not_constant(at, name));
    }

    // A namespace is a prefix such as `env` or `vu`.
    if NAMESPACES.contains(&name) {
        let error = ExprError::new(at.clone(), format!("`{name}` is not a value"));
        return Some(error.note(format!("specify a field: `{name}.…`")));
    }
    // Within a check, the caller would already have resolved this name.
    if RESPONSE_NAMES.contains(&name) {
        let note = match name {
            "status" => "keep it with `capture: { code: { status: true } }`, and use `code`",
            _ => CAPTURE_HINT,
        };
        return Some(only_in_checks(at, name).note(note));
    }

    // A workflow can read the values that others publish, but only if it waits for them.
    // `published` has the names of the workflows that it waits for with `after`.
    let runtime = names.runtime?;
    if runtime.published.contains_key(name) {
        let error = ExprError::new(at.clone(), format!("`{name}` is a workflow, not a value"));
        return Some(error.note(format!("specify a published value: `{name}.…`")));
    }
    runtime.is_unawaited_workflow(name).then(|| not_awaited(at, name))
}
