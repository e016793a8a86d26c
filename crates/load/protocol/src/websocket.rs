//! WebSocket framing for clients (RFC 6455, section 5) and compression (RFC 7692), without I/O.
#![expect(missing_docs, clippy::missing_errors_doc, reason = "the names are those of the RFCs")]

mod deflate;
mod violation;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Decompress;
use sha1::{Digest as _, Sha1};

use crate::budget::KEPT_BYTES_MAX;
pub use crate::websocket::deflate::Deflate;
use crate::websocket::deflate::{TAIL, decompressed};
pub use crate::websocket::violation::Violation;
use crate::websocket::violation::{INVALID_TEXT, invalid, too_large};

/// The GUID that servers hash with the client's key.
const MAGIC: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// Codes of close frames (RFC 6455, section 7.4.1).
pub const NORMAL: u16 = 1000;

const IS_LAST: u8 = 0x80;
const IS_COMPRESSED: u8 = 0x40;
const IS_RESERVED: u8 = 0x30;
const IS_MASKED: u8 = 0x80;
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
    STANDARD.encode(Sha1::digest(format!("{key}{MAGIC}")))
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
    const fn of(number: u8) -> Option<Self> {
        Some(match number {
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
        memchr::memmem::find(&self.data, text.as_bytes()).is_some()
    }

    /// `None` if it is binary.
    pub fn text(&self) -> Option<&str> {
        str::from_utf8(&self.data).ok().filter(|_| self.kind == Kind::Text)
    }
}

/// Appends a message as one frame, compressed if `deflate` is given.
pub fn write(out: &mut Vec<u8>, kind: Kind, data: &[u8], deflate: Option<&mut Deflate>) {
    let deflate = deflate.filter(|_| kind.is_data());
    let compressed = deflate.map(|deflate| deflate.compressed(data));
    let flag = if compressed.is_some() { IS_COMPRESSED } else { 0 };
    let data = compressed.as_deref().unwrap_or(data);
    out.reserve(data.len() + 14);
    out.push(IS_LAST | flag | kind as u8);
    match (u8::try_from(data.len()), u16::try_from(data.len())) {
        (Ok(length @ ..=125), _) => out.push(IS_MASKED | length),
        (_, Ok(length)) => {
            out.push(IS_MASKED | 126);
            out.extend_from_slice(&length.to_be_bytes());
        }
        _ => {
            out.push(IS_MASKED | 127);
            out.extend_from_slice(&(data.len() as u64).to_be_bytes());
        }
    }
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
    head: u8,
    data: &'a [u8],
}

impl<'a> Frame<'a> {
    /// The first frame, and what follows it; `None` if it is not whole.
    fn parse(bytes: &'a [u8]) -> Result<Option<(Self, &'a [u8])>, Violation> {
        let &[head, length, ref rest @ ..] = bytes else { return Ok(None) };
        if head & IS_RESERVED != 0 {
            return invalid("a frame has reserved bits");
        }
        if length & IS_MASKED != 0 {
            return invalid("the server masks its frames");
        }
        let (length, rest) = match length {
            126 => match rest.split_first_chunk() {
                Some((length, rest)) => (u64::from(u16::from_be_bytes(*length)), rest),
                None => return Ok(None),
            },
            127 => match rest.split_first_chunk() {
                Some((length, rest)) => (u64::from_be_bytes(*length), rest),
                None => return Ok(None),
            },
            length => (u64::from(length), rest),
        };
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
    checked: usize,
}

impl PartialMessage {
    /// Validates a text message incrementally. Only a fragment may end within a character.
    fn check(&mut self, is_whole: bool) -> Result<(), Violation> {
        if self.message.kind != Kind::Text {
            return Ok(());
        }
        match std::str::from_utf8(&self.message.data[self.checked..]) {
            Ok(_) => self.checked = self.message.data.len(),
            Err(error) if error.error_len().is_none() && !is_whole => {
                self.checked += error.valid_up_to();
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
    /// Set if the server uses context takeover.
    pub context: Option<Box<Decompress>>,
}

impl Reader {
    /// A reader for a connection with compression, with or without context takeover.
    #[must_use]
    pub fn compressed(keeps_context: bool) -> Self {
        let context = keeps_context.then(|| Box::new(Decompress::new(false)));
        Self { may_compress: true, context, ..Self::default() }
    }

    /// Parses bytes, and passes each complete message to `hand_out`.
    pub fn take(
        &mut self,
        bytes: &[u8],
        deflate: &mut Deflate,
        hand_out: impl FnMut(Message),
    ) -> Result<(), Violation> {
        self.take_with(bytes, Some(deflate), hand_out)
    }

    /// Like [`Self::take`]. Without `deflate`, a compressed message is a violation.
    pub fn take_with(
        &mut self,
        bytes: &[u8],
        mut deflate: Option<&mut Deflate>,
        mut hand_out: impl FnMut(Message),
    ) -> Result<(), Violation> {
        let mut all = std::mem::take(&mut self.rest);
        let is_continued = !all.is_empty();
        if is_continued {
            all.extend_from_slice(bytes);
        }
        let bytes = if is_continued { &all[..] } else { bytes };
        let mut left = bytes;
        while let Some((frame, rest)) = Frame::parse(left)? {
            left = rest;
            if let Some(message) = self.message(&frame, deflate.as_deref_mut())? {
                hand_out(message);
            }
        }
        self.rest = match (is_continued, bytes.len() - left.len()) {
            // A large frame comes in many pieces.
            (true, 0) => all,
            _ => left.to_vec(),
        };
        Ok(())
    }

    fn message(
        &mut self,
        frame: &Frame<'_>,
        deflate: Option<&mut Deflate>,
    ) -> Result<Option<Message>, Violation> {
        let (is_last, number) = (frame.head & IS_LAST != 0, frame.head & 0x0f);
        let is_compressed = frame.head & IS_COMPRESSED != 0;
        let kind = Kind::of(number);
        if let Some(kind) = kind.filter(|kind| !kind.is_data()) {
            if !is_last || is_compressed || frame.data.len() > CONTROL_BYTES_MAX {
                return invalid(format!("a {} frame is too long", kind.name()));
            }
            return Ok(Some(Message { kind, data: frame.data.to_vec() }));
        }
        if is_compressed && (!self.may_compress || kind.is_none()) {
            return invalid("a frame is compressed, which was not agreed");
        }
        let mut partial = match (kind, self.partial.take()) {
            (Some(kind), None) => PartialMessage {
                message: Message { kind, data: Vec::new() },
                is_compressed,
                checked: 0,
            },
            (None, Some(partial)) if number == 0 => partial,
            (None, None) if number == 0 => return invalid("a message has no beginning"),
            (Some(_), Some(_)) => return invalid("a message begins in another one"),
            (None, _) => return invalid(format!("a frame has the unknown type {number}")),
        };
        let data = &mut partial.message.data;
        if data.len() + frame.data.len() > KEPT_BYTES_MAX {
            return too_large();
        }
        data.extend_from_slice(frame.data);
        if partial.is_compressed && is_last {
            data.extend_from_slice(&TAIL);
            *data = match (&mut self.context, deflate) {
                (Some(context), _) => decompressed(context, data)?,
                (None, None) => return invalid("a frame is compressed, which was not agreed"),
                (None, Some(deflate)) => {
                    deflate.decompress.reset(false);
                    decompressed(&mut deflate.decompress, data)?
                }
            };
        }
        if !partial.is_compressed || is_last {
            partial.check(is_last)?;
        }
        if is_last {
            return Ok(Some(partial.message));
        }
        self.partial = Some(partial);
        Ok(None)
    }
}

/// The code and the reason of a close frame; without a code it has none.
pub fn closing(data: &[u8]) -> Result<Option<(u16, &str)>, Violation> {
    let Some((code, reason)) = data.split_first_chunk() else {
        return if data.is_empty() { Ok(None) } else { invalid("a close frame has half a code") };
    };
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
