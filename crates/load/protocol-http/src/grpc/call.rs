//! Determines from the keys of a `grpc` step what the step does.
//!
//! Besides the documented keys, scripts pass `client`, `dial`, `waits`, `stream`, `listen`,
//! `finish`, `late`, `discover`, and `explain`.

use std::rc::Rc;

use hyperscale_protocol::{Files, Keys, PrepareError, listened_connections};
use serde_json::Value;

use crate::grpc::channel::Server;
use crate::grpc::errors::GrpcStepError;
use crate::grpc::method::Method;

/// The ID of the only stream that the steps of a test file use. Scripts choose their own IDs.
pub(super) const TEST_FILE_STREAM: u64 = 0;

/// A validated step.
pub(crate) enum Call {
    /// Opens a connection, as `connect()` in a script does.
    Dial(Rc<Server>),
    /// Like `Dial`, but retries until the server supports HTTP/2, as k6 does.
    AwaitServer(Rc<Server>),
    /// Ends the connection, as `close()` in a script does.
    HangUp(Rc<Server>),
    /// Asks for the schemas of all services, as `connect()` with `reflect` does. The method is only
    /// a template for the queries.
    Discover(Box<Method>),
    /// Describes a failed call of a script, given its `grpc-status-details-bin`. It sends nothing.
    Explain { method: Box<Method>, details: String },
    /// A complete call: sends all messages and reads the response.
    Complete(Box<Method>),
    /// An operation on a stream that stays open between steps.
    Stream { id: u64, operation: StreamOp },
}

pub(crate) enum StreamOp {
    Open(Rc<Method>),

    // The operations of test files.
    /// Sends a message, waits for a message that contains the text `expect`, or does both.
    RoundTrip {
        send: Option<Value>,
        expect: Option<String>,
    },
    /// Stops sending, and waits for the server to end the stream.
    HalfCloseAndWait,

    // The operations of scripts.
    Send(Value),
    /// Tells the server that no more messages follow.
    HalfClose,
    /// Waits until one of these streams receives a message or ends. The call's own ID is ignored.
    Listen(Vec<u64>),
    /// Reports the final status, or cancels a stream that timed out or is no longer needed.
    Close {
        has_timed_out: bool,
    },
}

impl Call {
    pub(super) fn read(keys: &Keys<'_>, files: &Files) -> Result<Self, PrepareError> {
        if let Some(dials) = keys.0.get("dial").and_then(Value::as_bool) {
            let (server, _url) = Server::read(keys)?;
            return Ok(match (dials, keys.flag_or_false("waits")) {
                (true, true) => Self::AwaitServer(server),
                (true, false) => Self::Dial(server),
                (false, _) => Self::HangUp(server),
            });
        }
        if keys.flag_or_false("discover") {
            return Ok(Self::Discover(Box::new(Method::read(keys, files)?)));
        }
        if let Some(details) = keys.text("explain") {
            return Ok(Self::Explain { method: Box::new(Method::read(keys, files)?), details });
        }
        if let Some(ids) = listened_connections(keys.0) {
            return Ok(Self::Stream { id: 0, operation: StreamOp::Listen(ids) });
        }

        match keys.0.get("stream").and_then(Value::as_u64) {
            Some(id) => Ok(Self::Stream { id, operation: read_script_operation(keys, files)? }),
            None => Self::read_without_stream_id(keys, files),
        }
    }

    /// Reads a complete call, or an operation on the stream of a test file.
    fn read_without_stream_id(keys: &Keys<'_>, files: &Files) -> Result<Self, PrepareError> {
        let send = keys.0.get("send").cloned();
        let expect = keys.text("expect");
        let is_round_trip = send.is_some() || expect.is_some();
        let has_method = keys.text("url").is_some() && keys.text("call").is_some();

        let operation = match (has_method, is_round_trip, keys.flag_or_false("close")) {
            (true, false, false) => {
                let method = Box::new(Method::read(keys, files)?);
                if !method.stays_open {
                    return Ok(Self::Complete(method));
                }
                StreamOp::Open(method.into())
            }
            (false, true, false) => StreamOp::RoundTrip { send, expect },
            (false, false, true) => StreamOp::HalfCloseAndWait,
            _ => return Err(GrpcStepError::NotOneAction.into()),
        };
        Ok(Self::Stream { id: TEST_FILE_STREAM, operation })
    }
}

fn read_script_operation(keys: &Keys<'_>, files: &Files) -> Result<StreamOp, PrepareError> {
    Ok(if let Some(message) = keys.0.get("send") {
        StreamOp::Send(message.clone())
    } else if keys.0.get("finish").is_some() {
        StreamOp::HalfClose
    } else if keys.0.get("close").is_some() {
        StreamOp::Close { has_timed_out: keys.flag_or_false("late") }
    } else {
        StreamOp::Open(Rc::new(Method::read(keys, files)?))
    })
}
