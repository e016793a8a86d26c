//! The compiled form of a contract.

use boon::{CompileError, Compiler, SchemaIndex, Schemas, SchemeUrlLoader};

use crate::contract::{ANY_STATUS, AllowedResponse, ROOT_URL};
use crate::{Contract, Mismatch, SchemaError};

/// Maximum length of a media type in a message.
const MEDIA_TYPE_CHARS_MAX: usize = 100;

/// Checks responses against a [`Contract`].
#[expect(missing_debug_implementations, reason = "the compiled schemas have none")]
pub struct Validator {
    schemas: Schemas,
    responses: Vec<(AllowedResponse, Option<SchemaIndex>)>,
}

impl Validator {
    /// Compiles the schemas of a contract.
    ///
    /// # Errors
    ///
    /// If a schema is invalid, or refers to one that the contract lacks.
    pub fn new(contract: &Contract) -> Result<Self, SchemaError> {
        let mut compiler = Compiler::new();
        // The default loader would read files, also on a worker.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.enable_format_assertions();
        for (url, document) in &contract.documents {
            compiler.add_resource(url, document.clone()).map_err(schema_error)?;
        }

        let mut schemas = Schemas::new();
        let mut responses = Vec::new();
        for response in &contract.responses {
            let index = response.schema.as_ref().map(|url| compiler.compile(url, &mut schemas));
            responses.push((response.clone(), index.transpose().map_err(schema_error)?));
        }
        Ok(Self { schemas, responses })
    }

    /// Checks a response.
    ///
    /// # Errors
    ///
    /// If the contract does not allow its status or its body.
    pub fn validate(&self, status: u16, content_type: &str, body: &str) -> Result<(), Mismatch> {
        let media_type = content_type.split(';').next().unwrap_or_default().trim();
        let (response, schema) = self.response_for(status, media_type)?;
        let Some(schema) = *schema else {
            return check_without_schema(response, status, media_type, body);
        };

        let value = serde_json::from_str(body.trim_start_matches('\u{feff}'));
        let value = value.map_err(Mismatch::NotJson)?;
        self.schemas.validate(&value, schema).map_err(|error| Mismatch::of(&error))
    }

    fn response_for(
        &self,
        status: u16,
        media_type: &str,
    ) -> Result<&(AllowedResponse, Option<SchemaIndex>), Mismatch> {
        // A response with an unlisted media type gets a schema if its status has one, so that an
        // HTML error page cannot pass for JSON.
        let candidates = self.responses.iter().filter_map(|candidate| {
            let (response, schema) = candidate;
            let specificity = status_specificity(&response.status, status)?;
            let has_type = response.media_type.eq_ignore_ascii_case(media_type);
            let is_in_range = covers(&response.media_type, media_type);
            Some(((specificity, has_type, is_in_range, schema.is_some()), candidate))
        });
        let best = candidates.rev().max_by_key(|(rank, _)| *rank);
        best.map(|(_, candidate)| candidate).ok_or(Mismatch::UnlistedStatus(status))
    }
}

/// Checks a body that no schema describes. Documents often omit the bodies of their errors.
fn check_without_schema(
    listed: &AllowedResponse,
    status: u16,
    media_type: &str,
    body: &str,
) -> Result<(), Mismatch> {
    let is_success = (200..300).contains(&status);
    match listed.media_type.as_str() {
        "" if is_success && !body.trim().is_empty() => Err(Mismatch::UndescribedBody(status)),
        "" => Ok(()),
        range if covers(range, media_type) => Ok(()),
        _ => Err(Mismatch::UnlistedMediaType(
            media_type.chars().take(MEDIA_TYPE_CHARS_MAX).collect(),
        )),
    }
}

/// Whether a media type, or a range such as `image/*`, includes the media type of a response.
fn covers(range: &str, media_type: &str) -> bool {
    let main_type = media_type.split('/').next().unwrap_or_default();
    match range.strip_suffix("/*") {
        Some(allowed) => allowed == "*" || allowed.eq_ignore_ascii_case(main_type),
        None => range.eq_ignore_ascii_case(media_type),
    }
}

/// Returns how closely the key of a response describes a status, or `None` if it does not apply.
fn status_specificity(key: &str, status: u16) -> Option<u8> {
    match key.as_bytes() {
        _ if key == ANY_STATUS => Some(0),
        [class, b'X' | b'x', b'X' | b'x'] => {
            (u16::from(*class) == u16::from(b'0') + status / 100).then_some(1)
        }
        _ => (key.parse() == Ok(status)).then_some(2),
    }
}

fn schema_error(error: CompileError) -> SchemaError {
    let message = match error {
        CompileError::LoadUrlError { url, .. } => return SchemaError::Remote(url),
        CompileError::ValidationError { src, .. } => Mismatch::of(&src).to_string(),
        CompileError::InvalidRegex { regex, .. } => format!(
            "the pattern `{regex}` is invalid, or has a lookaround or a backreference, which are \
             not supported"
        ),
        other => format!("{other:#}"),
    };

    // The user has never seen these URLs.
    let folder = ROOT_URL.trim_end_matches("schema");
    SchemaError::Invalid(message.replace(&format!("{ROOT_URL}#"), "#").replace(folder, ""))
}
