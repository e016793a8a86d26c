//! The checks `schema` and `openapi`. Each becomes a contract, which workers receive as a blob.

use std::collections::BTreeMap;
use std::rc::Rc;

use hyperscale_data_files::{JoinedDocument, parse_json_or_yaml};
use hyperscale_model::BlobHash;
use hyperscale_plan::limits::DATA_BYTES_MAX;
use hyperscale_schema::{Contract, Operation, OperationError};
use serde_json::{Value, json};

use super::Compiler;
use super::fields::Fields;
use super::names::unknown_name;
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::{Kind, Node};

/// The method and the URL of an HTTP request, with `{}` for each placeholder.
pub(super) struct Route {
    pub(super) method: String,
    pub(super) url: String,
}

/// A compiled `schema` or `openapi`.
#[derive(Clone)]
pub(super) struct SchemaCheck {
    pub(super) contract: BlobHash,
    pub(super) default_name: String,
}

/// What has been compiled so far. Many checks read the same document, and a block or a name from
/// data compiles the same check several times.
#[derive(Default)]
pub(super) struct KnownSchemas {
    documents: BTreeMap<String, Rc<JoinedDocument>>,
    checks: BTreeMap<Span, Option<SchemaCheck>>,
}

impl Compiler<'_> {
    /// Compiles the `schema` or `openapi` of a check, and returns `None` after an error.
    pub(super) fn schema_check(
        &mut self,
        item: &Node,
        route: Option<&Route>,
    ) -> Option<SchemaCheck> {
        let check = Fields::of(item);
        if let Some(document) = check.get("openapi") {
            // An alias can repeat this check in a step with another route.
            return self.openapi_check(document, check.get("operation"), route);
        }

        if let Some(known) = self.known_schemas.checks.get(&item.span) {
            return known.clone();
        }
        let compiled = self.json_schema_check(check.get("schema")?);
        self.known_schemas.checks.insert(item.span, compiled.clone());
        compiled
    }

    fn json_schema_check(&mut self, node: &Node) -> Option<SchemaCheck> {
        let (path, schema) = if let Kind::Map(_) = node.kind {
            (None, self.inline_schema(node)?)
        } else {
            let path = self.read(Some(node), Consts::text)?;
            let schema = match path.split_once('#') {
                // A part of a file is a reference from a schema beside that file.
                Some((file, pointer)) => {
                    let name = file.rsplit(['/', '\\']).next().unwrap_or(file);
                    json!({ "$ref": format!("{name}#{pointer}").replace(' ', "%20") })
                }
                None => self.read_document(node, &path)?,
            };
            (Some(path), schema)
        };
        let subject = path.as_ref().map_or("the schema".to_owned(), |path| format!("`{path}`"));
        let error = |cause: String| Draft::error(node.span, format!("{subject}: {cause}"));

        // Such a file has no keyword of a schema at its top, so every response would match.
        if is_openapi(&schema) {
            let draft = error("it is an OpenAPI document".to_owned());
            self.collector
                .push_once(draft.note("write `openapi` instead of `schema`").link("checks"));
            return None;
        }

        let file = path.as_deref().and_then(|path| path.split('#').next());
        let own_path = self.path_in_test(node, file.unwrap_or("schema"));
        let contract = Contract::of_schema(schema, &mut |other| {
            let bytes = self.read_beside(&own_path, other)?;
            parse_json_or_yaml(&bytes).map_err(|error| error.to_string())
        });
        let contract =
            self.ok_or_report(contract.map_err(|cause| error(cause.to_string()).link("checks")))?;
        let default_name = format!("matches {}", path.as_deref().unwrap_or("the schema"));
        Some(SchemaCheck { contract: self.store_contract(node, &contract)?, default_name })
    }

    fn inline_schema(&mut self, node: &Node) -> Option<Value> {
        let value = self.constant_value(node).and_then(|value| {
            serde_json::from_str(&value.json_text())
                .map_err(|error| Draft::error(node.span, error.to_string()))
        });
        self.ok_or_report(value)
    }

    fn openapi_check(
        &mut self,
        node: &Node,
        named: Option<&Node>,
        route: Option<&Route>,
    ) -> Option<SchemaCheck> {
        let path = self.read(Some(node), Consts::text)?;
        let document = self.openapi_document(node, &path)?;

        let operation = match named {
            Some(named) => {
                named_operation(&document.root, &self.read(Some(named), Consts::text)?, named)
            }
            None => called_operation(&document.root, route, node),
        };
        let operation = self.ok_or_report(operation.map_err(|draft| draft.link("checks")))?;

        let contract = operation.contract().map_err(|error| {
            let draft = Draft::error(node.span, format!("`{path}`: {error}")).link("checks");
            let OperationError::Unresolved(reference) = &error else { return draft };
            match document.unresolved.iter().find(|known| known.reference == *reference) {
                Some(unresolved) => draft.note(unresolved.cause.clone()),
                None => draft,
            }
        });
        let contract = self.ok_or_report(contract)?;
        let default_name =
            format!("matches {}", operation.id().map_or(operation.route(), str::to_owned));
        Some(SchemaCheck { contract: self.store_contract(node, &contract)?, default_name })
    }

    fn openapi_document(&mut self, node: &Node, path: &str) -> Option<Rc<JoinedDocument>> {
        let own_path = self.path_in_test(node, path);
        if let Some(known) = self.known_schemas.documents.get(&own_path) {
            return Some(Rc::clone(known));
        }

        let root = self.read_document(node, path)?;
        if !is_openapi(&root) {
            let draft = Draft::error(node.span, format!("`{path}` is not an OpenAPI document"));
            self.collector
                .push_once(draft.note("for a JSON Schema, write `schema`").link("checks"));
            return None;
        }

        let document = JoinedDocument::new(root, &mut |other| self.read_beside(&own_path, other));
        Some(Rc::clone(self.known_schemas.documents.entry(own_path).or_insert(document.into())))
    }

    fn read_document(&mut self, node: &Node, path: &str) -> Option<Value> {
        let bytes = self.read_file(node, path, DATA_BYTES_MAX)?;
        let document = parse_json_or_yaml(&bytes)
            .map_err(|error| Draft::error(node.span, format!("`{path}`: {error}")).link("checks"));
        self.ok_or_report(document)
    }

    /// Reads a file whose path is relative to another file.
    fn read_beside(&self, own_path: &str, path: &str) -> Result<Vec<u8>, String> {
        let folder = own_path.rfind(['/', '\\']).map_or("", |slash| &own_path[..=slash]);
        let bytes = (self.options.read_file)(&format!("{folder}{path}"), DATA_BYTES_MAX);
        bytes.map_err(|error| error.to_string())
    }

    fn store_contract(&mut self, node: &Node, contract: &Contract) -> Option<BlobHash> {
        let bytes = serde_json::to_vec(contract);
        let bytes =
            self.ok_or_report(bytes.map_err(|error| Draft::error(node.span, error.to_string())))?;
        Some(self.store_blob(node.span, bytes))
    }
}

fn is_openapi(document: &Value) -> bool {
    document.get("openapi").or(document.get("swagger")).is_some()
}

/// Finds an operation by its ID, or by its method and path.
fn named_operation<'d>(
    document: &'d Value,
    name: &str,
    node: &Node,
) -> Result<Operation<'d>, Draft> {
    let operations = Operation::all(document);
    let is_named = |operation: &&Operation<'_>| {
        operation.id() == Some(name) || operation.route().eq_ignore_ascii_case(name)
    };

    operations.iter().find(is_named).copied().ok_or_else(|| {
        let names: Vec<String> = (operations.iter())
            .map(|operation| operation.id().map_or(operation.route(), str::to_owned))
            .collect();
        unknown_name(node.span, "operation", name, names.iter().map(String::as_str))
    })
}

fn called_operation<'d>(
    document: &'d Value,
    route: Option<&Route>,
    node: &Node,
) -> Result<Operation<'d>, Draft> {
    let found = route.and_then(|route| Operation::called_by(document, &route.method, &route.url));
    found.ok_or_else(|| {
        Draft::error(
            node.span,
            "the method and the path of this step, as they are written, match no operation",
        )
        .note("name one, as in `operation: getPet` or `operation: GET /pets/{id}`")
    })
}
