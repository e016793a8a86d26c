//! The header fields of an HTTP/2 or HTTP/3 response.

use std::str::FromStr;

use hyperscale_protocol::Keep;
use percent_encoding::percent_decode;

use crate::http::response::Response;

/// Replaces a gRPC status that cannot be parsed.
const GRPC_UNKNOWN: u32 = 2;

/// A decoded header block.
#[derive(Debug)]
pub(crate) struct Head {
    pub(crate) response: Response,
    pub(super) length: Option<u64>,
    pub(super) grpc_status: Option<u32>,
    pub(super) grpc_message: String,
    keep: Keep,
    /// Lines such as `name: value`.
    pub(crate) text: Vec<u8>,
    pub(crate) bytes: usize,
    /// Whether the client acts on any field other than the status and the length.
    pub(super) has_more: bool,
}

impl Head {
    pub(crate) fn new(keep: Keep) -> Self {
        Self {
            response: Response::default(),
            length: None,
            grpc_status: None,
            grpc_message: String::new(),
            keep,
            text: Vec::new(),
            bytes: 0,
            has_more: false,
        }
    }

    pub(crate) fn take(&mut self, name: &[u8], value: &[u8]) {
        self.bytes += name.len() + value.len();
        if self.bytes > HEAD_BYTES_MAX {
            return;
        }
        match name {
            b":status" => {
                self.response.status = number(value).unwrap_or(0);
                return;
            }
            b"content-length" => {
                self.length = number(value);
                return self.line(name, value);
            }
            b"grpc-status" => self.grpc_status = Some(number(value).unwrap_or(GRPC_UNKNOWN)),
            b"grpc-message" => {
                self.grpc_message = percent_decode(value).decode_utf8_lossy().into_owned()
            }
            _ if self.response.take(name, value) => {}
            _ => return self.line(name, value),
        }
        self.has_more = true;
        self.line(name, value);
    }

    fn line(&mut self, name: &[u8], value: &[u8]) {
        let parts: [&[u8]; 4] = [name, b": ", value, b"\r\n"];
        // The status comes first. Trailers have none, and belong to what is kept.
        let is_trailer = self.response.status == 0 && self.keep != Keep::Nothing;
        if is_trailer || self.keep.limit(self.response.status).is_some() {
            parts.into_iter().for_each(|part| self.text.extend_from_slice(part));
        }
    }
}

fn number<T: FromStr>(value: &[u8]) -> Option<T> {
    str::from_utf8(value).ok()?.parse().ok()
}

/// The largest headers of a response, decompressed.
pub(crate) const HEAD_BYTES_MAX: usize = 64 << 10;
