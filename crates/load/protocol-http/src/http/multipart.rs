//! Multipart bodies (RFC 7578), as browsers send forms with files.

use std::hash::{DefaultHasher, Hasher as _};

use bytes::Bytes;
use hyperscale_expr::{EvalError, Scope};
use hyperscale_model::BlobHash;
use hyperscale_protocol::Files;

use crate::http::call::{Part, PartContent};
use crate::http::render::{header_value, rendered};
use crate::payload::Payload;

pub(super) struct MultipartBody {
    /// The `content-type` header, which names the boundary.
    pub(super) content_type: String,
    pub(super) payload: Payload,
}

struct RenderedPart {
    /// The header lines, without a final line break.
    head: String,
    content: Bytes,
}

/// Fills in the placeholders of the parts, and joins them. The content of `files` is not copied.
pub(super) fn render(
    parts: &[Part],
    files: &Files,
    scope: &mut dyn Scope,
) -> Result<MultipartBody, EvalError> {
    // The boundary is a hash of the content, so the content cannot contain it.
    let mut hasher = DefaultHasher::new();
    let mut rendered_parts = Vec::with_capacity(parts.len());
    for part in parts {
        rendered_parts.push(render_part(part, files, &mut hasher, scope)?);
    }
    let boundary = format!("hyperscale-{:016x}", hasher.finish());

    let mut pieces = Vec::with_capacity(2 * rendered_parts.len() + 1);
    let mut separator = "";
    for RenderedPart { head, content } in rendered_parts {
        pieces.extend([format!("{separator}--{boundary}\r\n{head}\r\n\r\n").into(), content]);
        separator = "\r\n";
    }
    pieces.push(format!("{separator}--{boundary}--\r\n").into());

    Ok(MultipartBody {
        content_type: format!("multipart/form-data; boundary={boundary}"),
        payload: Payload::Parts(pieces.into()),
    })
}

/// Renders one part, and adds its content to the hash for the boundary.
fn render_part(
    part: &Part,
    files: &Files,
    hasher: &mut DefaultHasher,
    scope: &mut dyn Scope,
) -> Result<RenderedPart, EvalError> {
    // For a file with a fixed path, the compiler has already filled in the default name.
    let mut file_name = part.file_name.as_ref().map(|name| rendered(name, scope)).transpose()?;
    let mut type_line = String::new();
    if let Some(content_type) = &part.content_type {
        // `header_value` rejects control characters, which could inject a header.
        let content_type = header_value("content-type", rendered(content_type, scope)?)?;
        type_line = format!("\r\ncontent-type: {content_type}");
    }

    let content = match &part.content {
        PartContent::Text(text) => {
            let text = rendered(text, scope)?;
            hasher.write(text.as_bytes());
            Bytes::from(text)
        }
        PartContent::File(hash) => file_content(part, hash, files, hasher)?,
        PartContent::ChosenFile(choice) => {
            // The path is known only now, and gives the default for the file name.
            let file = choice.choose(scope)?;
            if file_name.is_none() {
                file_name = file.path.rsplit(['/', '\\']).next().map(str::to_owned);
            }
            file_content(part, &file.hash, files, hasher)?
        }
    };

    let name = escape_name(&part.name);
    let file_parameter = match file_name {
        Some(file_name) => format!("; filename=\"{}\"", escape_name(&file_name)),
        None => String::new(),
    };
    let head =
        format!("content-disposition: form-data; name=\"{name}\"{file_parameter}{type_line}");
    Ok(RenderedPart { head, content })
}

/// Looks up the file of a part. The boundary uses the file's hash, to avoid reading its content.
fn file_content(
    part: &Part,
    hash: &BlobHash,
    files: &Files,
    hasher: &mut DefaultHasher,
) -> Result<Bytes, EvalError> {
    hasher.write(&hash.0);
    files.get(hash).cloned().ok_or_else(|| {
        EvalError(format!("the file of part `{}` is missing on this worker", part.name))
    })
}

/// Escapes a field or file name as browsers do (HTML, section 4.10.21.8).
fn escape_name(name: &str) -> String {
    name.replace('"', "%22").replace('\r', "%0D").replace('\n', "%0A")
}
