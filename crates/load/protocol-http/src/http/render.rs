//! Renders the templates of a request.

use hyperscale_expr::{EvalError, Evaluate as _, Render as _, Scope};
use hyperscale_model::BlobHash;
use hyperscale_plan::expr::{Template, Value};

use crate::http::call::FileChoice;

/// Rejects control characters in a header value: a line break would inject a header or a request.
pub(crate) fn header_value(name: &str, value: String) -> Result<String, EvalError> {
    if value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
        return Err(EvalError(format!("the header `{name}` contains a line break")));
    }
    Ok(value)
}

pub(crate) fn rendered(template: &Template, scope: &mut dyn Scope) -> Result<String, EvalError> {
    let mut text = String::new();
    template.render(scope, &mut text)?;
    Ok(text)
}

/// Calls `on_value` with the rendered value of a parameter or field. For `${each(list)}`, calls it
/// once per item.
pub(crate) fn each_rendered(
    template: &Template,
    scope: &mut dyn Scope,
    mut on_value: impl FnMut(&str),
) -> Result<(), EvalError> {
    match template.as_each().map(|list| list.eval(scope)).transpose()? {
        None => on_value(&rendered(template, scope)?),
        Some(Value::List(items)) => items.iter().for_each(|item| on_value(&item.to_string())),
        Some(other) => {
            return Err(EvalError(format!("`each` needs a list, found {}", other.kind())));
        }
    }
    Ok(())
}

pub(crate) struct ChosenFile {
    pub(crate) path: String,
    pub(crate) hash: BlobHash,
}

impl FileChoice {
    /// Renders the path, and finds it among the files that were uploaded with the test.
    pub(crate) fn choose(&self, scope: &mut dyn Scope) -> Result<ChosenFile, EvalError> {
        let path = rendered(&self.path, scope)?;
        match self.files.get(&path) {
            Some(hash) => Ok(ChosenFile { path, hash: *hash }),
            None => Err(EvalError(format!("the file `{path}` was not sent with the test"))),
        }
    }
}
