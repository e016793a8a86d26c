//! The header fields of an HTTP/2 or HTTP/3 response.

use std::str::FromStr;

use hyperscale_protocol::Keep;
use percent_encoding::percent_decode;

use crate::http::response::Response;

/// The largest headers of a response, decompressed.
pub(crate) const HEAD_BYTES_MAX: usize = 64 << 10;
/// Replaces a gRPC status that cannot be parsed.
const GRPC_UNKNOWN: u32 = 2;

/// A decoded header block.
#[derive(Debug)]
pub(crate) struct Head {
    pub(crate) response: Response,
    pub(super) content_length: Option<u64>,
    pub(super) grpc_status: Option<u32>,
    pub(super) grpc_message: String,
    /// Decides by the status whether the step stores the response.
    keep: Keep,
    /// The fields as `name: value` lines, if the step stores the response.
    pub(crate) text: Vec<u8>,
    /// The size of all names and values, including those beyond [`HEAD_BYTES_MAX`].
    pub(crate) bytes: usize,
    /// Whether the status and the length are the only fields that the client acts on.
    pub(super) is_simple: bool,
}

impl Head {
    pub(crate) fn new(keep: Keep) -> Self {
        Self {
            response: Response::default(),
            content_length: None,
            grpc_status: None,
            grpc_message: String::new(),
            keep,
            text: Vec::new(),
            bytes: 0,
            is_simple: true,
        }
    }

    /// Records a field. Beyond the size limit, fields are only counted. The HTTP/2 connection
    /// checks `bytes` after the block, and then fails.
    pub(crate) fn add_field(&mut self, name: &[u8], value: &[u8]) {
        self.bytes += name.len() + value.len();
        if self.bytes > HEAD_BYTES_MAX {
            return;
        }

        match name {
            b":status" => {
                self.response.status = parse_number(value).unwrap_or(0);
                return;
            }
            b"content-length" => {
                self.content_length = parse_number(value);
                return self.store_line(name, value);
            }
            b"grpc-status" => self.grpc_status = Some(parse_number(value).unwrap_or(GRPC_UNKNOWN)),
            b"grpc-message" => {
                self.grpc_message = percent_decode(value).decode_utf8_lossy().into_owned()
            }
            // The guard also records the header, if it is one that the client acts on.
            _ if self.response.add_header(name, value) => {}
            _ => return self.store_line(name, value),
        }

        // Only fields that the client acts on, such as cookies, get here. The connection may skip
        // decoding a repeated block only if it is simple, because these fields would be missed.
        self.is_simple = false;
        self.store_line(name, value);
    }

    fn store_line(&mut self, name: &[u8], value: &[u8]) {
        let parts: [&[u8]; 4] = [name, b": ", value, b"\r\n"];
        // The status is the first field, so a block without one contains trailers. The response's
        // status is unknown here, so trailers are stored if the step stores any response.
        let is_trailer = self.response.status == 0 && self.keep != Keep::Nothing;
        if is_trailer || self.keep.limit(self.response.status).is_some() {
            parts.into_iter().for_each(|part| self.text.extend_from_slice(part));
        }
    }
}

fn parse_number<T: FromStr>(value: &[u8]) -> Option<T> {
    str::from_utf8(value).ok()?.parse().ok()
}
