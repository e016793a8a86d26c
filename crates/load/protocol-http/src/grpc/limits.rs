//! Message size limits of a script's gRPC client.

use serde_json::Value;

use crate::grpc::status::Status;

/// The flag and the length before each message.
const PREFIX_BYTES: usize = 5;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    send: u64,
    receive: u64,
}

impl Limits {
    pub(super) fn read(keys: &Value) -> Self {
        let limit = |name: &str| keys.get(name).and_then(Value::as_u64).unwrap_or(u64::MAX);
        Self { send: limit("send_max"), receive: limit("receive_max") }
    }

    /// The status of a call that would send these messages, if one is too large.
    pub(super) fn refuses_to_send(self, framed: &[u8]) -> Option<Status> {
        exceeded(framed, self.send, "maxSendSize")
    }

    pub(super) fn refuses_to_receive(self, framed: &[u8]) -> Option<Status> {
        exceeded(framed, self.receive, "maxReceiveSize")
    }
}

fn exceeded(mut framed: &[u8], most: u64, name: &str) -> Option<Status> {
    while let Some(length) = framed_length(framed) {
        let bytes = length - PREFIX_BYTES;
        if bytes as u64 > most {
            return Some(Status::exhausted(format!(
                "a message has {bytes} bytes, and {name} is {most}"
            )));
        }
        framed = &framed[length..];
    }
    None
}

/// The length of the first message including its prefix; `None` if it is incomplete.
pub(crate) fn framed_length(bytes: &[u8]) -> Option<usize> {
    let length = u32::from_be_bytes(bytes.get(1..5)?.try_into().ok()?);
    Some(5 + usize::try_from(length).ok()?).filter(|length| bytes.len() >= *length)
}
