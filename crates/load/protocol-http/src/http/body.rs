//! Renders the body of a step's request.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_charset::Encoding;
use hyperscale_expr::{EvalError, Render as _, Scope};
use hyperscale_model::BlobHash;
use hyperscale_plan::expr::Template;
use hyperscale_protocol::Files;

use crate::http::call::Body;
use crate::http::multipart;
use crate::http::options::encoded;
use crate::http::render::{each_rendered, rendered};
use crate::payload::Payload;

pub(super) struct RenderedBody {
    /// The content type, if the kind of body implies one.
    pub(super) content_type: Option<Cow<'static, str>>,
    pub(super) payload: Payload,
}

/// Fills in the placeholders of a body. Text, JSON, and URL-encoded forms use `encoding`, or UTF-8
/// without one. `files` are those that were uploaded with the test.
pub(super) fn render_body(
    body: &Body,
    encoding: Option<Encoding>,
    files: &Files,
    scope: &mut dyn Scope,
) -> Result<RenderedBody, EvalError> {
    let (content_type, payload) = match body {
        Body::Empty => (None, Payload::default()),
        Body::Text(text) => (None, encode_text(rendered(text, scope)?, encoding)),
        Body::Bytes(bytes) => (None, Payload::Whole(bytes.clone())),
        Body::Json(json) => {
            let mut text = String::new();
            json.render(scope, &mut text)?;
            (Some("application/json".into()), encode_text(text, encoding))
        }
        Body::Form(fields) => {
            let payload = render_form(fields, encoding, scope)?;
            (Some("application/x-www-form-urlencoded".into()), payload)
        }
        Body::Multipart(parts) => {
            let multipart = multipart::render(parts, files, scope)?;
            (Some(multipart.content_type.into()), multipart.payload)
        }
        Body::Base64(text) => (None, decode_base64(rendered(text, scope)?)?),
        Body::File(hash) => (None, file_content(hash, files)?),
        // `choose` renders a path with placeholders, which must name one of the uploaded files.
        Body::ChosenFile(choice) => (None, file_content(&choice.choose(scope)?.hash, files)?),
    };

    Ok(RenderedBody { content_type, payload })
}

#[inline]
fn encode_text(text: String, encoding: Option<Encoding>) -> Payload {
    match encoding {
        Some(encoding) => encoding.encode(&text).into(),
        None => text.into_bytes().into(),
    }
}

fn render_form(
    fields: &[(String, Template)],
    encoding: Option<Encoding>,
    scope: &mut dyn Scope,
) -> Result<Payload, EvalError> {
    let mut form = url::form_urlencoded::Serializer::new(String::new());
    let encode: &dyn Fn(&str) -> Cow<'_, [u8]> = &|text| encoded(text, encoding);
    form.encoding_override(encoding.and(Some(encode)));

    for (name, value) in fields {
        each_rendered(value, scope, |value| {
            form.append_pair(name, value);
        })?;
    }
    Ok(form.finish().into_bytes().into())
}

fn decode_base64(mut text: String) -> Result<Payload, EvalError> {
    text.retain(|c| !c.is_whitespace());
    let bytes =
        STANDARD.decode(text).map_err(|error| EvalError(format!("invalid `base64`: {error}")))?;
    Ok(bytes.into())
}

#[inline]
fn file_content(hash: &BlobHash, files: &Files) -> Result<Payload, EvalError> {
    let missing = || EvalError("the file of the body is missing on this worker".to_owned());
    files.get(hash).cloned().map(Payload::Whole).ok_or_else(missing)
}
