//! WebSocket framing for clients (RFC 6455, section 5) and compression (RFC 7692), without I/O.
#![expect(missing_docs, clippy::missing_errors_doc, reason = "the names are those of the RFCs")]

mod deflate;
mod violation;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Decompress;
use sha1::{Digest as _, Sha1};

use crate::budget::KEPT_BYTES_MAX;
use crate::matching::contains_text;
pub use crate::websocket::deflate::Deflate;
use crate::websocket::deflate::{TAIL, decompress_with};
pub use crate::websocket::violation::Violation;
use crate::websocket::violation::{INVALID_TEXT, invalid, too_large};

/// The GUID that servers hash with the client's key.
const HANDSHAKE_GUID: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The close code for a normal closure (RFC 6455, section 7.4.1).
pub const NORMAL: u16 = 1000;

// The first byte of a frame has these flags and the opcode.
const IS_LAST: u8 = 0x80;
const IS_COMPRESSED: u8 = 0x40;
const IS_RESERVED: u8 = 0x30;
const OPCODE_MASK: u8 = 0x0f;
/// The opcode of all frames of a fragmented message except the first.
const CONTINUATION: u8 = 0;

// The second byte has this flag, and either the payload length or one of two markers.
const IS_MASKED: u8 = 0x80;
const U16_LENGTH_FOLLOWS: u8 = 126;
const U64_LENGTH_FOLLOWS: u8 = 127;

/// Two fixed bytes, a 64-bit length, and a mask.
const HEADER_BYTES_MAX: usize = 2 + 8 + 4;
/// Maximum payload of a control frame.
const CONTROL_BYTES_MAX: usize = 125;

/// A new value for `sec-websocket-key`.
#[must_use]
pub fn new_key() -> String {
    STANDARD.encode(fastrand::u128(..).to_ne_bytes())
}

/// The `sec-websocket-accept` value for a key.
#[must_use]
pub fn accept_of(key: &str) -> String {
    STANDARD.encode(Sha1::digest(format!("{key}{HANDSHAKE_GUID}")))
}

/// The opcode of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Text = 1,
    Binary = 2,
    Close = 8,
    Ping = 9,
    Pong = 10,
}

impl Kind {
    const fn from_opcode(opcode: u8) -> Option<Self> {
        Some(match opcode {
            1 => Self::Text,
            2 => Self::Binary,
            8 => Self::Close,
            9 => Self::Ping,
            10 => Self::Pong,
            _ => return None,
        })
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Binary => "binary",
            Self::Close => "close",
            Self::Ping => "ping",
            Self::Pong => "pong",
        }
    }

    /// False for control frames.
    pub const fn is_data(self) -> bool {
        matches!(self, Self::Text | Self::Binary)
    }
}

/// A whole message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    pub kind: Kind,
    pub data: Vec<u8>,
}

impl Message {
    pub fn contains(&self, text: &str) -> bool {
        contains_text(&self.data, text)
    }

    /// `None` if it is binary.
    pub fn text(&self) -> Option<&str> {
        if self.kind == Kind::Text { str::from_utf8(&self.data).ok() } else { None }
    }
}

/// Appends a message as one frame, compressed if `deflate` is given.
/// Each message is compressed independently, so connections can share one `deflate`.
pub fn write(out: &mut Vec<u8>, kind: Kind, data: &[u8], deflate: Option<&mut Deflate>) {
    // Control frames are never compressed.
    let compressed = match deflate {
        Some(deflate) if kind.is_data() => Some(deflate.compress_message(data)),
        _ => None,
    };
    let flag = if compressed.is_some() { IS_COMPRESSED } else { 0 };
    let data = compressed.as_deref().unwrap_or(data);

    out.reserve(data.len() + HEADER_BYTES_MAX);
    out.push(IS_LAST | flag | kind as u8);
    match (u8::try_from(data.len()), u16::try_from(data.len())) {
        (Ok(length @ ..U16_LENGTH_FOLLOWS), _) => out.push(IS_MASKED | length),
        (_, Ok(length)) => {
            out.push(IS_MASKED | U16_LENGTH_FOLLOWS);
            out.extend_from_slice(&length.to_be_bytes());
        }
        _ => {
            out.push(IS_MASKED | U64_LENGTH_FOLLOWS);
            out.extend_from_slice(&(data.len() as u64).to_be_bytes());
        }
    }

    // A client must XOR its payload with a random mask, which precedes the payload.
    let mask = fastrand::u32(..).to_ne_bytes();
    out.extend_from_slice(&mask);
    let start = out.len();
    out.extend_from_slice(data);
    out[start..].chunks_mut(4).for_each(|bytes| {
        bytes.iter_mut().zip(mask).for_each(|(byte, mask)| *byte ^= mask);
    });
}

/// A frame that borrows its payload.
struct Frame<'a> {
    /// The first byte, with the flags and the opcode.
    head: u8,
    data: &'a [u8],
}

impl<'a> Frame<'a> {
    const fn opcode(&self) -> u8 {
        self.head & OPCODE_MASK
    }

    const fn is_last(&self) -> bool {
        self.head & IS_LAST != 0
    }

    const fn is_compressed(&self) -> bool {
        self.head & IS_COMPRESSED != 0
    }

    /// Returns the first frame and the bytes after it, or `None` if the frame is incomplete.
    fn parse(bytes: &'a [u8]) -> Result<Option<(Self, &'a [u8])>, Violation> {
        let &[head, length, ref rest @ ..] = bytes else { return Ok(None) };
        if head & IS_RESERVED != 0 {
            return invalid("a frame has reserved bits");
        }
        if length & IS_MASKED != 0 {
            return invalid("the server masks its frames");
        }

        let (length, rest) = match length {
            U16_LENGTH_FOLLOWS => match rest.split_first_chunk() {
                Some((length, rest)) => (u64::from(u16::from_be_bytes(*length)), rest),
                None => return Ok(None),
            },
            U64_LENGTH_FOLLOWS => match rest.split_first_chunk() {
                Some((length, rest)) => (u64::from_be_bytes(*length), rest),
                None => return Ok(None),
            },
            length => (u64::from(length), rest),
        };

        // An oversized frame is rejected by its header, before its payload is buffered.
        match usize::try_from(length) {
            Ok(length) if length <= KEPT_BYTES_MAX => {
                Ok(rest.split_at_checked(length).map(|(data, rest)| (Self { head, data }, rest)))
            }
            _ => too_large(),
        }
    }
}

/// A fragmented message that is not complete yet.
#[derive(Debug)]
struct PartialMessage {
    message: Message,
    is_compressed: bool,
    /// Bytes that have been validated as UTF-8.
    validated_bytes: usize,
}

impl PartialMessage {
    /// Validates a text message incrementally. Only a fragment may end within a character.
    fn validate_text(&mut self, is_complete: bool) -> Result<(), Violation> {
        if self.message.kind != Kind::Text {
            return Ok(());
        }

        match std::str::from_utf8(&self.message.data[self.validated_bytes..]) {
            Ok(_) => self.validated_bytes = self.message.data.len(),
            Err(error) if error.error_len().is_none() && !is_complete => {
                self.validated_bytes += error.valid_up_to();
            }
            Err(_) => return Err(Violation(INVALID_TEXT, "a text is not UTF-8".to_owned())),
        }
        Ok(())
    }
}

/// Assembles messages from received bytes.
#[derive(Debug, Default)]
pub struct Reader {
    /// An incomplete frame.
    rest: Vec<u8>,
    partial: Option<PartialMessage>,
    /// Whether the two sides have agreed to compress.
    pub may_compress: bool,
    /// The connection's own decompressor. It is set if the server uses context takeover, which lets
    /// a message refer to the data of earlier messages.
    pub context: Option<Box<Decompress>>,
}

impl Reader {
    /// A reader for a connection with compression, with or without context takeover.
    #[must_use]
    pub fn compressed(keeps_context: bool) -> Self {
        let context = keeps_context.then(|| Box::new(Decompress::new(false)));
        Self { may_compress: true, context, ..Self::default() }
    }

    /// Parses bytes, and passes each complete message to `on_message`.
    pub fn take(
        &mut self,
        bytes: &[u8],
        deflate: &mut Deflate,
        on_message: impl FnMut(Message),
    ) -> Result<(), Violation> {
        self.take_with(bytes, Some(deflate), on_message)
    }

    /// Like [`Self::take`]. `deflate` is the decompressor that all connections of a core share.
    /// With neither it nor the reader's own `context`, a compressed message is a violation.
    /// The tunnel for MQTT over WebSocket passes `None`.
    pub fn take_with(
        &mut self,
        bytes: &[u8],
        mut deflate: Option<&mut Deflate>,
        mut on_message: impl FnMut(Message),
    ) -> Result<(), Violation> {
        // Frames are parsed in place, unless the previous chunk ended within a frame.
        let mut buffered = std::mem::take(&mut self.rest);
        let is_continued = !buffered.is_empty();
        if is_continued {
            buffered.extend_from_slice(bytes);
        }
        let input = if is_continued { &buffered[..] } else { bytes };

        let mut unparsed = input;
        while let Some((frame, rest)) = Frame::parse(unparsed)? {
            unparsed = rest;
            if let Some(message) = self.on_frame(&frame, deflate.as_deref_mut())? {
                on_message(message);
            }
        }

        // A large frame arrives in many chunks, and must not be copied for each. Otherwise, the
        // buffer is replaced, so that an idle connection holds no memory.
        let is_same_frame = is_continued && unparsed.len() == input.len();
        self.rest = if is_same_frame { buffered } else { unparsed.to_vec() };
        Ok(())
    }

    /// Processes a frame, and returns the message that it completes, if any.
    fn on_frame(
        &mut self,
        frame: &Frame<'_>,
        deflate: Option<&mut Deflate>,
    ) -> Result<Option<Message>, Violation> {
        // A control frame is a complete message, and may arrive between the fragments of another.
        let kind = Kind::from_opcode(frame.opcode());
        if let Some(kind) = kind
            && !kind.is_data()
        {
            if !frame.is_last() {
                return invalid(format!("a {} frame is fragmented", kind.name()));
            }
            if frame.is_compressed() {
                return invalid(format!("a {} frame is compressed", kind.name()));
            }
            if frame.data.len() > CONTROL_BYTES_MAX {
                return invalid(format!("a {} frame is too long", kind.name()));
            }
            return Ok(Some(Message { kind, data: frame.data.to_vec() }));
        }

        let mut partial = self.begin_or_continue(frame, kind)?;
        let data = &mut partial.message.data;
        if data.len() + frame.data.len() > KEPT_BYTES_MAX {
            return too_large();
        }
        data.extend_from_slice(frame.data);

        // Plain text is validated as it arrives, but compressed text only when it is complete.
        if partial.is_compressed && frame.is_last() {
            // Every compressed message ends with these four bytes, so the sender omits them.
            data.extend_from_slice(&TAIL);
            // The decompressor applies `KEPT_BYTES_MAX` to its output too.
            *data = self.decompress(data, deflate)?;
        }
        if !partial.is_compressed || frame.is_last() {
            partial.validate_text(frame.is_last())?;
        }

        if frame.is_last() {
            return Ok(Some(partial.message));
        }
        self.partial = Some(partial);
        Ok(None)
    }

    /// Returns the message to which a data frame belongs. `kind` is `None` for a continuation frame
    /// or an unknown opcode.
    fn begin_or_continue(
        &mut self,
        frame: &Frame<'_>,
        kind: Option<Kind>,
    ) -> Result<PartialMessage, Violation> {
        // Only the first frame of a message may have the compression flag.
        let is_compressed = frame.is_compressed();
        if is_compressed && (!self.may_compress || kind.is_none()) {
            return invalid("a frame is compressed, which was not agreed");
        }

        let opcode = frame.opcode();
        match (kind, self.partial.take()) {
            (Some(kind), None) => {
                let message = Message { kind, data: Vec::new() };
                Ok(PartialMessage { message, is_compressed, validated_bytes: 0 })
            }
            (None, Some(partial)) if opcode == CONTINUATION => Ok(partial),
            (None, None) if opcode == CONTINUATION => invalid("a message has no beginning"),
            (Some(_), Some(_)) => invalid("a message begins in another one"),
            (None, _) => invalid(format!("a frame has the unknown type {opcode}")),
        }
    }

    /// Decompresses a message with the connection's own decompressor, or else with the shared one.
    fn decompress(
        &mut self,
        data: &[u8],
        shared: Option<&mut Deflate>,
    ) -> Result<Vec<u8>, Violation> {
        match (&mut self.context, shared) {
            (Some(context), _) => decompress_with(context, data),
            (None, Some(shared)) => shared.decompress_message(data),
            (None, None) => invalid("a frame is compressed, which was not agreed"),
        }
    }
}

/// Returns the code and the reason of a close frame, or `None` if its payload is empty.
pub fn parse_close(data: &[u8]) -> Result<Option<(u16, &str)>, Violation> {
    let Some((code, reason)) = data.split_first_chunk() else {
        return if data.is_empty() { Ok(None) } else { invalid("a close frame has half a code") };
    };

    // Codes from 3000 belong to libraries and applications. The gaps are reserved, or are only for
    // local use.
    let code = u16::from_be_bytes(*code);
    if !matches!(code, 1000..=1003 | 1007..=1014 | 3000..=4999) {
        return invalid(format!("a close frame has the invalid code {code}"));
    }

    match std::str::from_utf8(reason) {
        Ok(reason) => Ok(Some((code, reason))),
        Err(_) => Err(Violation(INVALID_TEXT, "the reason for closing is not UTF-8".to_owned())),
    }
}

#[cfg(test)]
mod tests;
