//! The functions of `host` for text and bytes.

use std::borrow::Cow;
use std::fmt::Write as _;

use hyperscale_charset::hex;
use rquickjs::{ArrayBuffer, Coerced, Ctx, Exception, Result, Value};

use crate::host_object::{HostObject, refused};
use crate::realm::{bytes_of, checkpoint, state};
use crate::{digests, subtle};

/// Maximum nesting of lists of bytes.
const LISTS_DEEP_MAX: u32 = 4;
/// Maximum number of random bytes per call.
const RANDOM_BYTES_MAX: usize = 64 << 20;

/// Text, in which invalid bytes are replaced. [`String::from_utf8_lossy`] is slow for valid text.
pub(crate) fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    simdutf8::basic::from_utf8(bytes)
        .map_or_else(|_invalid| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// A string, in which lone surrogates are replaced.
pub(crate) fn string(text: &rquickjs::String<'_>) -> Result<String> {
    text.to_string().or_else(|_half| text.to_string_lossy())
}

/// Text, bytes, or a list of both. A list can contain itself, or the same large value many times.
fn add_bytes(value: &Value<'_>, depth: u32, out: &mut Vec<u8>) -> Result<()> {
    let mut add = |bytes: Vec<u8>| match out.is_empty() {
        true => *out = bytes,
        false => out.extend_from_slice(&bytes),
    };
    if let Some(text) = value.as_string() {
        add(string(text)?.into_bytes());
    } else if let Some(list) = value.as_array() {
        let (ctx, list) = (value.ctx(), list.as_object());
        if depth == LISTS_DEEP_MAX {
            let why = "expected a string or bytes, found nested arrays";
            return Err(Exception::throw_type(ctx, why));
        }
        for at in 0..list.get::<_, u32>("length")? {
            add_bytes(&list.get(at)?, depth + 1, out)?;
            check_size(ctx, out.len())?;
        }
    } else if let Some(bytes) = bytes_of(value) {
        add(bytes);
    } else if !value.is_null() && !value.is_undefined() {
        add(value.get::<Coerced<String>>()?.0.into_bytes());
    }
    Ok(())
}

pub(crate) fn all_bytes(value: &Value<'_>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    add_bytes(value, 0, &mut bytes)?;
    Ok(bytes)
}

/// Applies the VU's memory and time limits to a loop that has copied `bytes` out of its script.
pub(crate) fn check_size(ctx: &Ctx<'_>, bytes: usize) -> Result<()> {
    let most = state(ctx)?.held_max;
    if bytes > most {
        let why = format!("out of memory: the arguments have more than {} MiB", most >> 20);
        return Err(Exception::throw_range(ctx, &why));
    }
    checkpoint(ctx)
}

/// URL-encodes alternating names and values, as Go encodes a form.
fn form<'js>(ctx: Ctx<'js>, parts: Vec<Value<'js>>) -> Result<String> {
    let mut form = String::new();
    for (at, part) in parts.iter().enumerate() {
        form.extend((at > 0).then_some(if at % 2 == 1 { '=' } else { '&' }));
        for byte in all_bytes(part)? {
            match byte {
                b' ' => form.push('+'),
                b'-' | b'_' | b'.' | b'~' => form.push(byte.into()),
                _ if byte.is_ascii_alphanumeric() => form.push(byte.into()),
                _ => refused(&ctx, write!(form, "%{byte:02X}").map_err(|why| why.to_string()))?,
            }
        }
        check_size(&ctx, form.len())?;
    }
    Ok(form)
}

pub(crate) fn add<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("form", form)?;
    // Only a copy counts against the memory of the VU.
    let buffer = |ctx: &Ctx<'js>, bytes: Vec<u8>| {
        Ok::<_, rquickjs::Error>(ArrayBuffer::new_copy(ctx.clone(), bytes)?.into_value())
    };
    host.add("bytes", move |ctx: Ctx<'js>, value: Value<'js>| buffer(&ctx, all_bytes(&value)?))?;
    host.add("text", |value: Value<'js>| {
        Ok::<_, rquickjs::Error>(lossy(&all_bytes(&value)?).into_owned())
    })?;
    let random = |ctx: &Ctx<'js>, size: usize| {
        if size > RANDOM_BYTES_MAX {
            let why =
                format!("cannot make more than {} MiB of random bytes", RANDOM_BYTES_MAX >> 20);
            return Err(Exception::throw_range(ctx, &why));
        }
        let mut bytes = vec![0; size];
        refused(ctx, getrandom::fill(&mut bytes).map_err(|error| error.to_string()))?;
        Ok::<_, rquickjs::Error>(bytes)
    };
    host.add("random", move |ctx: Ctx<'js>, size: usize| {
        random(&ctx, size).map(|bytes| hex::encode(&bytes))
    })?;
    host.add("randomBytes", move |ctx: Ctx<'js>, size: usize| buffer(&ctx, random(&ctx, size)?))?;
    host.add("hexEncode", |data: Value<'js>| {
        Ok::<_, rquickjs::Error>(hex::encode(&all_bytes(&data)?))
    })?;
    host.add("b64encode", |data: Value<'js>, kind: String| {
        Ok::<_, rquickjs::Error>(digests::encode(&all_bytes(&data)?, &kind))
    })?;
    host.add("b64decode", move |ctx: Ctx<'js>, text: String, kind: String, as_text: bool| {
        let bytes = refused(&ctx, digests::decode(&text, &kind))?;
        if as_text {
            let text = lossy(&bytes);
            return Ok(rquickjs::String::from_str(ctx, &text)?.into_value());
        }
        buffer(&ctx, bytes)
    })?;
    let hash = move |ctx: Ctx<'js>, name: String, key: Value<'js>, data: Value<'js>, to: String| {
        let key = if key.is_undefined() { None } else { Some(all_bytes(&key)?) };
        let bytes = refused(&ctx, digests::digest(&name, key.as_deref(), &all_bytes(&data)?))?;
        match refused(&ctx, digests::output(&bytes, &to))? {
            Some(text) => Ok(rquickjs::String::from_str(ctx, &text)?.into_value()),
            None => buffer(&ctx, bytes),
        }
    };
    host.add("hash", hash)?;
    let subtle = move |ctx: Ctx<'js>,
                       what: String,
                       of: String,
                       hash: String,
                       size: u32,
                       rounds: u32,
                       parts: Vec<Value<'js>>| {
        let parts = parts.iter().map(all_bytes).collect::<Result<Vec<_>>>()?;
        let call = subtle::Call { what: &what, of: &of, hash: &hash, size, rounds, parts: &parts };
        buffer(&ctx, refused(&ctx, subtle::call(&call))?)
    };
    host.add("subtle", subtle)?;
    host.add("parseUrl", |text: String, base: Option<String>| {
        let url = match base {
            Some(base) => url::Url::parse(&base).and_then(|base| base.join(&text)),
            None => url::Url::parse(&text),
        };
        url.ok().map(|url| {
            let port = url.port().map(|port| port.to_string()).unwrap_or_default();
            let with = |sign: &str, part: Option<&str>| match part {
                Some(part) if !part.is_empty() => format!("{sign}{part}"),
                Some(_) | None => String::new(),
            };
            vec![
                format!("{}:", url.scheme()),
                url.username().to_owned(),
                url.password().unwrap_or_default().to_owned(),
                url.host_str().unwrap_or_default().to_owned(),
                port,
                url.path().to_owned(),
                with("?", url.query()),
                with("#", url.fragment()),
            ]
        })
    })
}
