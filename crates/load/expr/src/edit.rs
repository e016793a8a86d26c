//! Changes to maps and lists. Each returns a copy in which all other parts keep their order:
//! `Value::keep_order` makes maps retain the order of their members when they are written as JSON.

use std::sync::Arc;

use hyperscale_plan::expr::Value;
use hyperscale_plan::units::shorten;

use crate::EvalError;

/// Returns `document` with `new` at a path of names and positions. Only the last name may be new,
/// so that a misspelled path does not silently add a branch.
pub(crate) fn set_at(
    mut document: Value,
    path: &Value,
    mut new: Value,
) -> Result<Value, EvalError> {
    let Some((last, parents)) = keys_in(path).split_last() else { return Ok(new) };
    document.keep_order();
    new.keep_order();

    let mut parent = &mut document;
    for key in parents {
        parent = child(parent, key)?;
    }
    match (parent, last) {
        (Value::Map(members), Value::Text(name)) => {
            Arc::make_mut(members).insert(name.to_string(), new);
        }
        (parent, key) => *child(parent, key)? = new,
    }
    bounded(document)
}

/// Returns `document` with the members of `changes`, which replace those of the same names.
pub(crate) fn merge(mut document: Value, mut changes: Value) -> Result<Value, EvalError> {
    document.keep_order();
    changes.keep_order();
    let Value::Map(mut members) = document else { return Err(not_a_map(&document)) };
    let Value::Map(added) = &changes else { return Err(not_a_map(&changes)) };

    for (name, value) in added.in_order() {
        Arc::make_mut(&mut members).insert(name.clone(), value.clone());
    }
    bounded(Value::Map(members))
}

/// Returns a map without some names, or a list without one position. For a map, `keys` is one name
/// or a list of names. This implements `doc.without(keys)`, and for maps also `doc - keys`.
pub(crate) fn without(mut document: Value, keys: &Value) -> Result<Value, EvalError> {
    document.keep_order();

    match &mut document {
        Value::Map(members) => {
            for key in keys_in(keys) {
                let name = field_name(key)?;

                // Removing an absent name is allowed, but a path such as `meta.id` or `$.id` would
                // silently remove nothing.
                if !members.contains_key(name)
                    && let Some((outer, _)) = name.split_once(['.', '['])
                    && (outer == "$" || members.contains_key(outer))
                {
                    return Err(EvalError(
                        "`without` takes a name, not a path; remove a nested field as in \
                         `set: { doc.meta: doc.meta.without(\"id\") }`"
                            .to_owned(),
                    ));
                }
                Arc::make_mut(members).remove(name);
            }
        }
        Value::List(items) => {
            let at = position(keys, items.len())?;
            Arc::make_mut(items).remove(at);
        }
        other => return Err(not_a_map(other)),
    }
    Ok(document)
}

/// Accepts either a list of keys or a single key.
fn keys_in(keys: &Value) -> &[Value] {
    match keys {
        Value::List(keys) => keys.as_slice(),
        key => std::slice::from_ref(key),
    }
}

fn child<'v>(parent: &'v mut Value, key: &Value) -> Result<&'v mut Value, EvalError> {
    match parent {
        Value::Map(members) => {
            let name = field_name(key)?;
            Arc::make_mut(members).get_mut(name).ok_or_else(|| {
                EvalError(format!("there is no field `{}`; set it to `{{}}` first", shorten(name)))
            })
        }
        Value::List(items) => {
            let at = position(key, items.len())?;
            Ok(&mut Arc::make_mut(items)[at])
        }
        other => Err(not_a_map(other)),
    }
}

fn field_name(key: &Value) -> Result<&str, EvalError> {
    match key {
        Value::Text(name) => Ok(&**name),
        other => Err(EvalError(format!("a field name must be a string, not {}", other.kind()))),
    }
}

fn position(key: &Value, length: usize) -> Result<usize, EvalError> {
    let Value::Int(at) = key.clone().plain() else {
        return Err(EvalError(format!("a list needs a position from 0, not {}", key.kind())));
    };
    usize::try_from(at)
        .ok()
        .filter(|at| *at < length)
        .ok_or_else(|| EvalError(format!("there is no element `{at}` in a list of {length}")))
}

fn not_a_map(value: &Value) -> EvalError {
    let hint = match value {
        Value::Text(_) => "; capture a document with `json: $`, or parse it with `json_decode()`",
        _ => "",
    };
    EvalError(format!("expected a map, found {}{hint}", value.kind()))
}

fn bounded(document: Value) -> Result<Value, EvalError> {
    document.bounded().ok_or_else(EvalError::value_too_large)
}
