//! The decoders behind `TextDecoder`.

use encoding_rs::{DecoderResult, Encoding};
use rquickjs::class::{JsClass, Writable};
use rquickjs::function::Constructor;
use rquickjs::{Class, Ctx, Exception, Result, Value};

use crate::host_object::HostObject;
use crate::native::Opaque;
use crate::values::{check_vu_limits, to_bytes};

struct Decoder {
    encoding: &'static Encoding,
    /// Whether invalid bytes are an error. Otherwise, they become replacement characters.
    is_fatal: bool,
    /// Whether a byte order mark stays in the text.
    keeps_bom: bool,
    /// Present between the chunks of a stream, because a chunk can end within a character.
    stream: Option<encoding_rs::Decoder>,
}

type JsDecoder<'js> = Class<'js, Opaque<Decoder>>;

impl<'js> JsClass<'js> for Opaque<Decoder> {
    const NAME: &'static str = "Decoder";
    type Mutable = Writable;

    fn constructor(_: &Ctx<'js>) -> Result<Option<Constructor<'js>>> {
        Ok(None)
    }
}

impl Decoder {
    /// Decodes the next chunk. Returns `None` if it has invalid bytes, and those are fatal.
    fn decode(&mut self, bytes: &[u8], is_last: bool) -> Option<String> {
        let mut decoder = match self.stream.take() {
            Some(decoder) => decoder,
            None if self.keeps_bom => self.encoding.new_decoder_without_bom_handling(),
            None => self.encoding.new_decoder_with_bom_removal(),
        };

        // With this capacity, the decoder never stops for lack of space.
        let mut text = String::with_capacity(decoder.max_utf8_buffer_length(bytes.len())?);
        if self.is_fatal {
            let (result, _) =
                decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
            if result != DecoderResult::InputEmpty {
                return None;
            }
        } else {
            let (_input_empty, _read, _has_replaced) =
                decoder.decode_to_string(bytes, &mut text, is_last);
        }

        if !is_last {
            self.stream = Some(decoder);
        }
        Some(text)
    }
}

pub(crate) fn register(host: &HostObject<'_, '_>) -> Result<()> {
    host.add("create", create)?;
    host.add("name", encoding_name)?;
    host.add("decode", decode_chunk)
}

fn create(ctx: Ctx<'_>, label: String, is_fatal: bool, keeps_bom: bool) -> Result<JsDecoder<'_>> {
    let Some(encoding) = Encoding::for_label_no_replacement(label.as_bytes()) else {
        return Err(Exception::throw_range(&ctx, &format!("unknown encoding {label:?}")));
    };
    Class::instance(ctx, Opaque { inner: Decoder { encoding, is_fatal, keeps_bom, stream: None } })
}

fn encoding_name(decoder: JsDecoder<'_>) -> String {
    decoder.borrow().inner.encoding.name().to_ascii_lowercase()
}

fn decode_chunk<'js>(
    ctx: Ctx<'js>,
    decoder: JsDecoder<'js>,
    data: Value<'js>,
    is_last: bool,
) -> Result<String> {
    let bytes = to_bytes(&data)?;
    check_vu_limits(&ctx, bytes.len())?;

    let text = decoder.borrow_mut().inner.decode(&bytes, is_last);
    text.ok_or_else(|| Exception::throw_type(&ctx, "the data is not valid in its encoding"))
}
