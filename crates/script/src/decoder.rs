//! The decoders behind `TextDecoder`.

use encoding_rs::{DecoderResult, Encoding};
use rquickjs::class::{JsClass, Writable};
use rquickjs::function::Constructor;
use rquickjs::{Class, Ctx, Exception, Result, Value};

use crate::data::{all_bytes, check_size};
use crate::host_object::HostObject;
use crate::realm::Host;

struct Decoder {
    encoding: &'static Encoding,
    is_fatal: bool,
    keeps_mark: bool,
    /// Present between the parts of a stream.
    stream: Option<encoding_rs::Decoder>,
}

impl<'js> JsClass<'js> for Host<Decoder> {
    const NAME: &'static str = "Decoder";
    type Mutable = Writable;

    fn constructor(_: &Ctx<'js>) -> Result<Option<Constructor<'js>>> {
        Ok(None)
    }
}

impl Decoder {
    /// `None` if it is fatal, and the bytes are invalid.
    fn decode(&mut self, bytes: &[u8], is_last: bool) -> Option<String> {
        let mut decoder = self.stream.take().unwrap_or_else(|| match self.keeps_mark {
            true => self.encoding.new_decoder_without_bom_handling(),
            false => self.encoding.new_decoder_with_bom_removal(),
        });
        let mut text = String::with_capacity(decoder.max_utf8_buffer_length(bytes.len())?);
        if self.is_fatal {
            let (result, _) =
                decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
            (result == DecoderResult::InputEmpty).then_some(())?;
        } else {
            // With this capacity, it reads all bytes.
            let (_input_empty, _read, _has_replaced) =
                decoder.decode_to_string(bytes, &mut text, is_last);
        }
        self.stream = (!is_last).then_some(decoder);
        Some(text)
    }
}

pub(crate) fn add<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    type Me<'js> = Class<'js, Host<Decoder>>;
    host.add("create", |ctx: Ctx<'js>, label: String, is_fatal: bool, keeps_mark: bool| {
        let Some(encoding) = Encoding::for_label_no_replacement(label.as_bytes()) else {
            return Err(Exception::throw_range(&ctx, &format!("unknown encoding {label:?}")));
        };
        Class::instance(ctx, Host(Decoder { encoding, is_fatal, keeps_mark, stream: None }))
    })?;
    host.add("name", |me: Me<'js>| me.borrow().0.encoding.name().to_ascii_lowercase())?;
    host.add("decode", |ctx: Ctx<'js>, me: Me<'js>, data: Value<'js>, is_last: bool| {
        let bytes = all_bytes(&data)?;
        check_size(&ctx, bytes.len())?;
        let text = me.borrow_mut().0.decode(&bytes, is_last);
        text.ok_or_else(|| Exception::throw_type(&ctx, "the data is not valid in its encoding"))
    })
}
