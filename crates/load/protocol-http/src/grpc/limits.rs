//! Message size limits of a script's gRPC client.

use serde_json::Value;

use crate::grpc::errors::ResponseError;
use crate::grpc::framing::{PREFIX_BYTES, announced_length, framed_length, starts_with_flag};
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
    pub(super) fn refuses_to_send(self, mut framed: &[u8]) -> Option<Status> {
        while let Some(length) = framed_length(framed) {
            let bytes = length - PREFIX_BYTES;
            if bytes as u64 > self.send {
                return Some(Status::exhausted(format!(
                    "a message has {bytes} bytes, and maxSendSize is {}",
                    self.send
                )));
            }
            framed = &framed[length..];
        }
        None
    }

    /// Checks the size that a received message announces. The message may still be incomplete.
    pub(super) fn check_prefix(self, framed: &[u8]) -> Result<(), ResponseError> {
        // A proxy's error page has no prefix.
        if !starts_with_flag(framed) {
            return Ok(());
        }
        announced_length(framed).map_or(Ok(()), |bytes| self.check_received(bytes))
    }

    pub(super) const fn check_received(self, bytes: usize) -> Result<(), ResponseError> {
        if bytes as u64 > self.receive {
            return Err(ResponseError::OverReceiveLimit {
                bytes: bytes as u64,
                limit: self.receive,
            });
        }
        Ok(())
    }
}
