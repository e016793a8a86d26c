//! What a script sees of a call that has failed: an empty message, and the details of the status.

use base64::Engine as _;
use prost_reflect::prost::Message;
use serde_json::{Value, json};

use crate::grpc::messages::ResponseType;
use crate::grpc::unknown_any::ANY;

/// The part of `google.rpc.Status` that the other trailers do not repeat.
#[derive(Message)]
#[prost(prost_path = "prost_reflect::prost")]
struct RichStatus {
    /// Each is an encoded `Any`.
    #[prost(bytes = "vec", repeated, tag = "3")]
    details: Vec<Vec<u8>>,
}

/// Returns `{ message, details }`. `trailer` is the value of `grpc-status-details-bin`.
pub(super) fn describe_failure(output: &ResponseType, trailer: &str) -> Value {
    let message = output.decode_message(&[]).unwrap_or_else(|_has_no_json_form| json!({}));
    json!({ "message": message, "details": decode_details(output, trailer).unwrap_or_default() })
}

/// `None` if the trailer is malformed. The status stands without it, as in other gRPC clients.
fn decode_details(output: &ResponseType, trailer: &str) -> Option<Vec<Value>> {
    let base64 = base64::engine::general_purpose::STANDARD_NO_PAD;
    let status = RichStatus::decode(&*base64.decode(trailer.trim_end_matches('=')).ok()?).ok()?;

    let descriptor = output.descriptor.parent_pool().get_message_by_name(ANY)?;
    let any = ResponseType { descriptor, ..output.clone() };
    status.details.iter().map(|detail| any.decode_message(detail).ok()).collect()
}
