//! Compiles `object.name`. The object can be a built-in namespace (`env.HOST`), another workflow
//! (`login.token`), a data source (`users.email`), or any value that is a map.

use std::ops::Range;

use hyperscale_plan::expr::functions::{Form, SIGNATURES, Ty};
use hyperscale_plan::expr::{Expr, Value, Var};

use super::check;
use super::hints::{not_awaited, not_constant, with_suggestion};
use super::resolve::plan_index;
use super::typed::Typed;
use crate::expr_error::ExprError;
use crate::names::{Names, SourceNames};
use crate::parse::{Ast, AstKind};

/// The syntax of `object.name`.
pub(super) struct MemberAccess<'a> {
    /// The position of the whole expression.
    pub(super) at: &'a Range<usize>,
    pub(super) object: &'a Ast,
    pub(super) name: &'a str,
    pub(super) name_at: &'a Range<usize>,
}

impl MemberAccess<'_> {
    pub(super) fn check(&self, names: &Names<'_>) -> Result<Typed, ExprError> {
        self.reject_json_length()?;

        let AstKind::Name(prefix) = &self.object.kind else {
            return self.map_field(Ty::Any, names);
        };
        // A variable takes precedence over anything else of the same name.
        if names.runtime.is_some_and(|runtime| runtime.has_variable(prefix)) {
            return self.map_field(Ty::Any, names);
        }

        match prefix.as_str() {
            "vars" => self.constant(names),
            "env" => self.env_variable(names),
            "secrets" => self.secret(names),
            "vu" | "run" => self.vu_or_run_field(prefix, names),
            _ => self.workflow_or_data_field(prefix, names),
        }
    }

    /// Rejects `json("$.items").length`, a habit from JavaScript. The type of `json()` is unknown,
    /// so this mistake would otherwise show only while the test runs.
    fn reject_json_length(&self) -> Result<(), ExprError> {
        if let AstKind::Call { receiver: None, name: function, .. } = &self.object.kind
            && function == "json"
            && matches!(self.name, "length" | "size")
        {
            let note = "write `.size()`; to read an object's field, put it in the path: \
                        `json(\"$.box.length\")`";
            return Err(self.error(format!("a list has no field `{}`", self.name)).note(note));
        }
        Ok(())
    }

    fn constant(&self, names: &Names<'_>) -> Result<Typed, ExprError> {
        match names.vars.get(self.name) {
            Some(value) => Ok(Typed::literal(value.clone())),
            None => Err(self.unknown("variable", &as_strs(names.vars.keys()))),
        }
    }

    fn env_variable(&self, names: &Names<'_>) -> Result<Typed, ExprError> {
        let Some(value) = names.env.get(self.name) else {
            let error = self.unknown("environment variable", &as_strs(names.env.keys()));
            return Err(error.note("declare environment variables under `env`"));
        };
        Ok(Typed::literal(Value::text(value)))
    }

    fn secret(&self, names: &Names<'_>) -> Result<Typed, ExprError> {
        let Some(runtime) = names.runtime else { return Err(not_constant(self.at, "secrets")) };
        let Some(position) = runtime.secrets.iter().position(|secret| secret == self.name) else {
            let error = self.unknown("secret", &as_strs(runtime.secrets.iter()));
            return Err(error.note("declare secrets under `secrets`"));
        };
        Ok(Typed::variable(Var::Secret(plan_index(position)), Ty::Text))
    }

    fn vu_or_run_field(&self, prefix: &str, names: &Names<'_>) -> Result<Typed, ExprError> {
        if names.runtime.is_none() {
            return Err(not_constant(self.at, &format!("{prefix}.{}", self.name)));
        }

        match (prefix, self.name) {
            ("vu", "id") => Ok(Typed::variable(Var::VuId, Ty::Int)),
            ("vu", "iteration") => Ok(Typed::variable(Var::VuIteration, Ty::Int)),
            ("run", "id") => Ok(Typed::variable(Var::RunId, Ty::Text)),
            ("vu", _) => Err(self.unknown("field", &["id", "iteration"])),
            _ => Err(self.unknown("field", &["id"])),
        }
    }

    /// Compiles a value that another workflow publishes, or a field of a data source's current row.
    /// Any other prefix is compiled as an ordinary value, which reports it if it is unknown.
    fn workflow_or_data_field(&self, prefix: &str, names: &Names<'_>) -> Result<Typed, ExprError> {
        let Some(runtime) = names.runtime else { return self.map_field(Ty::Any, names) };

        if let Some((workflow, published)) = runtime.published.get(prefix) {
            if !published.iter().any(|known| known == self.name) {
                let note = format!("declare published values under `publish` of `{prefix}`");
                return Err(self.unknown("published value", &as_strs(published.iter())).note(note));
            }
            return Ok(Typed::variable(Var::Published(*workflow, self.name.to_owned()), Ty::Any));
        }

        if let Some(source) = runtime.data.iter().find(|source| source.name == prefix) {
            self.require_field_of(source)?;
            return self.map_field(source.ty, names);
        }

        if runtime.is_unawaited_workflow(prefix) {
            return Err(not_awaited(&self.object.at, prefix));
        }
        self.map_field(Ty::Any, names)
    }

    /// Checks that a data source has this field, if its fields are known at compile time.
    fn require_field_of(&self, source: &SourceNames) -> Result<(), ExprError> {
        let prefix = &source.name;
        let name = self.name;
        if source.is_batch {
            let message = format!("`{prefix}` is a list of rows, because it has `batch`");
            let note = format!("write `{prefix}[0].{name}`, or loop over it with `for_each`");
            return Err(self.error(message).note(note));
        }

        let Some(fields) = &source.fields else { return Ok(()) };
        if source.has_field(name) {
            return Ok(());
        }

        // `users.first-name` is parsed as `users.first - name`, so such a field needs brackets.
        let truncated_field = fields.iter().find(|field| {
            let rest = field.strip_prefix(name).unwrap_or_default();
            rest.starts_with(|c: char| !c.is_alphanumeric() && c != '_')
        });
        let error = self.error(format!("`{prefix}` has no field `{name}`"));
        Err(match truncated_field {
            Some(field) => error.note(format!("write `{prefix}[\"{field}\"]`")),
            None => with_suggestion(error, name, &as_strs(fields.iter()), "known"),
        })
    }

    /// Compiles the object as a value, and a lookup in it that has the type `ty`.
    fn map_field(&self, ty: Ty, names: &Names<'_>) -> Result<Typed, ExprError> {
        let name = self.name;
        let object = check(self.object, names)?;
        if matches!(object.ty, Ty::Any | Ty::Map) {
            return Ok(Typed { expr: Expr::Member(object.expr.into(), name.to_owned()), ty });
        }

        let error = self.error(format!("{} has no field `{name}`", object.ty.description()));
        let method = if name == "length" { "size" } else { name };
        let is_method = SIGNATURES
            .iter()
            .any(|signature| signature.name == method && signature.form != Form::Global);
        Err(if is_method { error.note(format!("write `.{method}()`")) } else { error })
    }

    fn unknown(&self, noun: &str, known: &[&str]) -> ExprError {
        let error = self.error(format!("unknown {noun} `{}`", self.name));
        with_suggestion(error, self.name, known, "known")
    }

    fn error(&self, message: String) -> ExprError {
        ExprError::new(self.name_at.clone(), message)
    }
}

fn as_strs<'a>(names: impl Iterator<Item = &'a String>) -> Vec<&'a str> {
    names.map(String::as_str).collect()
}
