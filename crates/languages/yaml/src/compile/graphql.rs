//! The `graphql` body of an HTTP request, and the check that comes with it.

use hyperscale_expr::compile_condition;
use hyperscale_plan::{Check, JsonTemplate, StepIndex};

use super::Compiler;
use super::fields::Fields;
use crate::consts::{Consts, expr_error};
use crate::yaml::{Kind, Node};

impl Compiler<'_> {
    /// Builds the JSON body of a GraphQL request.
    pub(super) fn graphql_body(&mut self, fields: Fields<'_>) -> Option<JsonTemplate> {
        // In a query, `$id` is a GraphQL variable, and not a mistaken placeholder.
        let query = self.template_without_warnings(fields.get("query")?)?;
        let mut object = vec![("query".to_owned(), JsonTemplate::Text(query))];

        if let Some(node) = fields.get("variables") {
            self.warn_of_foreign_placeholders_in_json(node);
            object.push(("variables".to_owned(), self.json_template(node)?));
        }
        if let Some(name) = self.read(fields.get("operation"), Consts::text) {
            let name = JsonTemplate::Constant(serde_json::Value::from(name).to_string());
            object.push(("operationName".to_owned(), name));
        }
        Some(JsonTemplate::Object(object))
    }

    /// Returns a check for errors in the response, unless the step has its own. GraphQL servers
    /// respond with 200 even if the operation failed.
    pub(super) fn implied_graphql_check(
        &mut self,
        index: StepIndex,
        step: Fields<'_>,
    ) -> Option<Check> {
        let (key, _) = step.entry("graphql")?;
        if step.get("check").is_some_and(reads_errors) {
            return None;
        }

        let condition = compile_condition("graphql_error() == null", &self.names_with_response());
        let condition = self.ok_or_report(condition.map_err(|error| expr_error(key, error)))?;

        let check = self.register_check(index, "no GraphQL errors".to_owned(), key.span)?;
        Some(Check { check, condition, contract: None, warn: false, runs_after_captures: false })
    }
}

/// The operation name: `Product` in `query Product($id: ID!) { … }`.
pub(super) fn operation_name(graphql: Fields<'_>) -> Option<&str> {
    if let Some(name) = graphql.get("operation").and_then(Node::as_text) {
        return Some(name);
    }

    let query = graphql.get("query")?.as_text()?.trim_start();
    let kinds = ["query", "mutation"];
    let rest = kinds.iter().find_map(|kind| query.strip_prefix(kind))?;
    let name = rest.strip_prefix(char::is_whitespace)?.trim_start();
    let end = name.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(name.len());
    Some(&name[..end]).filter(|name| !name.is_empty())
}

/// Whether a check handles GraphQL errors itself.
fn reads_errors(check: &Node) -> bool {
    match &check.kind {
        Kind::Scalar(scalar) => {
            let reads_event_errors = scalar.text.contains("$[") && scalar.text.contains("].errors");
            reads_event_errors
                || scalar.text.contains("$.errors")
                || scalar.text.contains("graphql_error(")
        }
        Kind::List(items) => items.iter().any(reads_errors),
        Kind::Map(entries) => entries.iter().any(|(_, value)| reads_errors(value)),
    }
}
