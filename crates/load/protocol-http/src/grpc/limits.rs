//! Message size limits of a script's gRPC client.

use serde_json::Value;

use crate::grpc::framing::{PREFIX_BYTES, framed_length};
use crate::grpc::status::Status;

/// The maximum size of a single message in each direction, in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    send: u64,
    receive: u64,
}

impl Limits {
    pub(super) const NONE: Self = Self { send: u64::MAX, receive: u64::MAX };

    pub(super) fn read(keys: &Value) -> Self {
        let limit = |name: &str| keys.get(name).and_then(Value::as_u64).unwrap_or(u64::MAX);
        Self { send: limit("send_max"), receive: limit("receive_max") }
    }

    /// The status of a call that would send these messages, if one is too large.
    pub(super) fn refuses_to_send(self, framed: &[u8]) -> Option<Status> {
        oversize_status(framed, self.send, "maxSendSize")
    }

    /// The status of a call that has received these messages, if one is too large.
    pub(super) fn refuses_to_receive(self, framed: &[u8]) -> Option<Status> {
        oversize_status(framed, self.receive, "maxReceiveSize")
    }
}

fn oversize_status(mut framed: &[u8], limit: u64, option: &str) -> Option<Status> {
    while let Some(length) = framed_length(framed) {
        let bytes = length - PREFIX_BYTES;
        if bytes as u64 > limit {
            return Some(Status::exhausted(format!(
                "a message has {bytes} bytes, and {option} is {limit}"
            )));
        }
        framed = &framed[length..];
    }
    None
}
