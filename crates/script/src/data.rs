//! The host functions that encode, hash, and generate data.

use std::collections::BTreeMap;

use hyperscale_charset::dotenv;
use percent_encoding::percent_encode_byte;
use rquickjs::{Ctx, Exception, Result, Value};
use url::Url;

use crate::host_object::{HostObject, or_throw};
use crate::values::{check_vu_limits, new_buffer, new_string, to_bytes, utf8_lossy};
use crate::{digests, subtle};

/// Maximum number of random bytes per call.
const RANDOM_BYTES_MAX: usize = 64 << 20;

pub(crate) fn register<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("form", encode_form)?;
    host.add("parseUrl", parse_url)?;
    host.add("parseDotenv", parse_dotenv)?;

    host.add("bytes", |ctx: Ctx<'js>, data: Value<'js>| new_buffer(ctx, &to_bytes(&data)?))?;
    host.add("text", decode_utf8)?;
    host.add("hexEncode", encode_hex)?;
    host.add("b64encode", encode_base64)?;
    host.add("b64decode", decode_base64)?;

    host.add("random", random_hex)?;
    host.add("randomBytes", random_buffer)?;
    host.add("hash", hash)?;
    host.add("subtle", web_crypto)
}

/// URL-encodes alternating names and values, as Go encodes a form.
fn encode_form<'js>(ctx: Ctx<'js>, parts: Vec<Value<'js>>) -> Result<String> {
    let mut form = String::new();
    for (index, part) in parts.iter().enumerate() {
        if index > 0 {
            let is_value = index % 2 == 1;
            form.push(if is_value { '=' } else { '&' });
        }

        for byte in to_bytes(part)? {
            match byte {
                b' ' => form.push('+'),
                b'-' | b'_' | b'.' | b'~' => form.push(byte.into()),
                _ if byte.is_ascii_alphanumeric() => form.push(byte.into()),
                _ => form.push_str(percent_encode_byte(byte)),
            }
        }
        check_vu_limits(&ctx, form.len())?;
    }
    Ok(form)
}

/// Returns the parts of a URL as JavaScript's `URL` class shows them, or `None` if it is invalid.
fn parse_url(text: String, base: Option<String>) -> Option<Vec<String>> {
    let url = match base {
        Some(base) => Url::parse(&base).ok()?.join(&text).ok()?,
        None => Url::parse(&text).ok()?,
    };

    let with_prefix = |prefix: &str, part: Option<&str>| match part {
        None | Some("") => String::new(),
        Some(part) => format!("{prefix}{part}"),
    };
    Some(vec![
        format!("{}:", url.scheme()),
        url.username().to_owned(),
        url.password().unwrap_or_default().to_owned(),
        url.host_str().unwrap_or_default().to_owned(),
        url.port().map(|port| port.to_string()).unwrap_or_default(),
        url.path().to_owned(),
        with_prefix("?", url.query()),
        with_prefix("#", url.fragment()),
    ])
}

fn parse_dotenv(ctx: Ctx<'_>, text: String) -> Result<BTreeMap<String, String>> {
    // The script may run on a worker, whose environment it must not see.
    let mut variables = dotenv::Variables::default();
    or_throw(&ctx, variables.read(&text, &|_| None))?;
    Ok(variables.values)
}

fn decode_utf8(data: Value<'_>) -> Result<String> {
    Ok(utf8_lossy(&to_bytes(&data)?).into_owned())
}

fn encode_hex(data: Value<'_>) -> Result<String> {
    Ok(const_hex::encode(to_bytes(&data)?))
}

fn encode_base64(data: Value<'_>, variant: String) -> Result<String> {
    Ok(digests::encode_base64(&to_bytes(&data)?, &variant))
}

fn decode_base64(ctx: Ctx<'_>, text: String, variant: String, as_text: bool) -> Result<Value<'_>> {
    let bytes = or_throw(&ctx, digests::decode_base64(&text, &variant))?;
    if as_text { new_string(ctx, &utf8_lossy(&bytes)) } else { new_buffer(ctx, &bytes) }
}

fn random_hex(ctx: Ctx<'_>, size: usize) -> Result<String> {
    Ok(const_hex::encode(random_bytes(&ctx, size)?))
}

fn random_buffer(ctx: Ctx<'_>, size: usize) -> Result<Value<'_>> {
    let bytes = random_bytes(&ctx, size)?;
    new_buffer(ctx, &bytes)
}

fn random_bytes(ctx: &Ctx<'_>, size: usize) -> Result<Vec<u8>> {
    if size > RANDOM_BYTES_MAX {
        let message =
            format!("cannot make more than {} MiB of random bytes", RANDOM_BYTES_MAX >> 20);
        return Err(Exception::throw_range(ctx, &message));
    }

    let mut bytes = vec![0; size];
    or_throw(ctx, getrandom::fill(&mut bytes))?;
    Ok(bytes)
}

/// The hash of `data`, or its HMAC if `key` is defined.
fn hash<'js>(
    ctx: Ctx<'js>,
    algorithm: String,
    key: Value<'js>,
    data: Value<'js>,
    encoding: String,
) -> Result<Value<'js>> {
    let key = if key.is_undefined() { None } else { Some(to_bytes(&key)?) };
    let digest = or_throw(&ctx, digests::digest(&algorithm, key.as_deref(), &to_bytes(&data)?))?;

    match or_throw(&ctx, digests::encode_digest(&digest, &encoding))? {
        Some(text) => new_string(ctx, &text),
        None => new_buffer(ctx, &digest),
    }
}

/// Runs an operation of `crypto.subtle`. [`subtle::Call`] describes the arguments.
fn web_crypto<'js>(
    ctx: Ctx<'js>,
    operation: String,
    algorithm: String,
    hash: String,
    size: u32,
    rounds: u32,
    inputs: Vec<Value<'js>>,
) -> Result<Value<'js>> {
    let inputs = inputs.iter().map(to_bytes).collect::<Result<Vec<_>>>()?;
    let call = subtle::Call {
        operation: &operation,
        algorithm: &algorithm,
        hash: &hash,
        size,
        rounds,
        inputs: &inputs,
    };

    let output = or_throw(&ctx, subtle::run(&call))?;
    new_buffer(ctx, &output)
}
