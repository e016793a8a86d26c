//! Multipart bodies (RFC 7578), as browsers send forms with files.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};

use hyperscale_expr::{EvalError, Scope};
use hyperscale_model::BlobHash;

use crate::http::call::{Part, PartContent};
use crate::http::render::{header_value, rendered};
use crate::payload::Payload;

/// The `content-type` of the body, and its bytes.
pub(crate) fn render(
    parts: &[Part],
    blobs: &BTreeMap<BlobHash, bytes::Bytes>,
    scope: &mut dyn Scope,
) -> Result<(String, Payload), EvalError> {
    let mut contents = Vec::with_capacity(parts.len());
    // The boundary is a hash of the content, so the content cannot contain it.
    let mut hasher = DefaultHasher::new();
    for part in parts {
        let mut attached = |hash: BlobHash| {
            hasher.write(&hash.0);
            let missing =
                || EvalError(format!("the file of part `{}` is missing on this worker", part.name));
            blobs.get(&hash).cloned().ok_or_else(missing)
        };
        let mut file_name = part.file_name.as_ref().map(|it| rendered(it, scope)).transpose()?;
        let mut kind = String::new();
        if let Some(content_type) = &part.content_type {
            let content_type = header_value("content-type", rendered(content_type, scope)?)?;
            kind = format!("\r\ncontent-type: {content_type}");
        }
        let content = match &part.content {
            PartContent::Text(text) => {
                let text = rendered(text, scope)?;
                hasher.write(text.as_bytes());
                bytes::Bytes::from(text)
            }
            PartContent::File(hash) => attached(*hash)?,
            PartContent::ChosenFile(choice) => {
                let (path, hash) = choice.choose(scope)?;
                file_name =
                    file_name.or_else(|| path.rsplit(['/', '\\']).next().map(str::to_owned));
                attached(hash)?
            }
        };
        let file_name = file_name.map(|it| format!("; filename=\"{}\"", quoted(&it)));
        let (name, file_name) = (quoted(&part.name), file_name.unwrap_or_default());
        let head = format!("content-disposition: form-data; name=\"{name}\"{file_name}{kind}");
        contents.push((head, content));
    }
    let boundary = format!("hyperscale-{:016x}", hasher.finish());
    let (mut body, mut between) = (Vec::with_capacity(2 * contents.len() + 1), "");
    for (head, content) in contents {
        body.extend([format!("{between}--{boundary}\r\n{head}\r\n\r\n").into(), content]);
        between = "\r\n";
    }
    body.push(format!("{between}--{boundary}--\r\n").into());
    Ok((format!("multipart/form-data; boundary={boundary}"), Payload::Parts(body.into())))
}

/// Names as browsers write them (HTML, section 4.10.21.8).
fn quoted(name: &str) -> String {
    name.replace('"', "%22").replace('\r', "%0D").replace('\n', "%0A")
}
