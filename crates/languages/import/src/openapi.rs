//! Reads OpenAPI 2 and 3 documents into one workflow, with one request for each operation.
//!
//! A document says what an API offers, but not how it is used, so the importer has to guess:
//!
//! - [`operation`] puts the operations into a plausible order, from the login to the logout.
//! - [`history`] finds IDs and tokens in the responses of earlier operations.
//! - [`sample`] makes up all other values from examples and schemas.

mod body;
mod history;
mod operation;
mod request;
mod sample;
mod security;
mod spec;
mod style;

use hyperscale_data_files::{
    DocumentError, JoinedDocument, UnresolvedReference, parse_json_or_yaml,
};

use self::history::{History, RealResponse};
use self::operation::{Operation, collection_patterns, ordered_operations, path_pattern};
use self::security::TokenEndpoints;
use self::spec::{Spec, members};
use crate::model::{REQUESTS_MAX, Test, Workflow};
use crate::request::Request;

/// The remark for webhooks and callbacks.
const OUTGOING_REQUESTS_REMARK: &str = "left out: requests that the API itself sends";
const UNREADABLE_FILE: &str = "its file is missing, hidden, or outside the folder of the document";
const COLLECTION_DELETION_REMARK: &str =
    "left out: deleting a whole collection; --allow-deletes keeps it";

/// Adds the workflow for a document in JSON or YAML to a test.
pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), DocumentError> {
    let document = JoinedDocument::new(parse_json_or_yaml(text.as_bytes())?, &mut |path| {
        (test.options.read_file)(path).ok_or_else(|| UNREADABLE_FILE.to_owned())
    });
    for UnresolvedReference { reference, cause } in &document.unresolved {
        test.report.note_difference(reference, &format!("a `$ref` is not resolved: {cause}"));
    }

    let spec = Spec { root: &document.root };
    let operations = ordered_operations(spec);
    let token_endpoints = TokenEndpoints::new(spec, &operations);
    let collections = collection_patterns(&operations);

    let mut reader = Reader { spec, test, history: History::default(), token_endpoints };
    reader.report_omissions();
    for operation in operations {
        let deletes_collection =
            operation.method == "delete" && collections.contains(&path_pattern(operation.path));
        if deletes_collection && !reader.test.options.deletes_collections {
            reader.test.report.requests.add(false);
            reader.test.report.remark(&operation.place(), COLLECTION_DELETION_REMARK);
        } else {
            reader.add_operation(operation);
        }
    }
    reader.test.report.confirmed_captures.append(&mut reader.history.learned_captures);
    let steps = reader.history.into_steps();

    let advice = "values are examples, and operations that change or delete data are included; \
                  keep what your users do";
    test.report.remark("", advice);
    test.workflows.push(Workflow::single_iteration("api", steps));
    Ok(())
}

/// The state of a translation.
///
/// The lifetimes are those of the test, of its options, and of the document.
struct Reader<'t, 'o, 'd> {
    spec: Spec<'d>,
    test: &'t mut Test<'o>,
    history: History<'d>,
    token_endpoints: TokenEndpoints<'d>,
}

impl<'d> Reader<'_, '_, 'd> {
    /// Reports the parts of the document that give no operations.
    fn report_omissions(&mut self) {
        for (path, path_item) in members(&self.spec.root["paths"]) {
            if self.spec.resolve(path_item).is_null() {
                let reason = "its `$ref` is not resolved";
                self.test.report.leave_out_request(path, reason);
            }
        }
        if members(&self.spec.root["webhooks"]).next().is_some() {
            self.test.report.remark("webhooks", OUTGOING_REQUESTS_REMARK);
        }
    }

    fn add_operation(&mut self, operation: Operation<'d>) {
        if self.token_endpoints.contains(&operation) {
            self.test.report.skip_request("the endpoint that `auth` asks for tokens");
            return;
        }

        // A full test only counts further requests, so they must not add files or captures.
        let request = if self.history.request_count() >= REQUESTS_MAX {
            Request::new(operation.path, operation.method)
        } else {
            self.build_request(&operation)
        };
        if let Some(request) = self.test.admit_request(request) {
            let real_response = self.real_response(&request.place);
            self.history.push(operation, request, real_response);
        }
    }

    /// Returns the first JSON body and `Location` that `--verify` has received for an operation
    /// with a 2xx status. Taking the first keeps a capture in place even if a later run fails.
    fn real_response(&self, place: &str) -> RealResponse {
        let mut real = RealResponse::default();
        for request in self.test.options.sessions.iter().flatten() {
            if request.place == place && (200..300).contains(&request.status()) {
                let location =
                    request.headers().find(|(name, _)| name.eq_ignore_ascii_case("location"));
                real.location = real.location.or_else(|| location.map(|(_, url)| url.to_owned()));
                real.body = real.body.or_else(|| serde_json::from_str(&request.text()).ok());
            }
        }
        real
    }
}
