//! The body of an HTTP sampler, which JMeter builds from its tables of parameters and files.
//!
//! A `charset` in this file is the sampler's "Content encoding", which is empty if it is not set.

use super::{HttpError, HttpSampler, Parameter, is_ascii, is_generated_ascii};
use crate::expression::stringified;
use crate::fields::Fields;
use crate::jmeter::Reader;
use crate::jmeter::tree::Element;
use crate::request::{Body, Part, Request};
use crate::text::{Piece, Text, percent_decoded};
use crate::yaml::Yaml;

/// The setting with which text parts have no `content-type`.
const BROWSER_COMPATIBLE: &str = "BROWSER_COMPATIBLE_MULTIPART";

enum BodyKind<'e> {
    None,
    /// A part for each parameter and each of these files.
    Multipart(Vec<&'e Element>),
    /// The content of one file.
    File(&'e Element),
    /// The values of the parameters, one after the other.
    Raw,
    Form,
}

impl<'e> BodyKind<'e> {
    /// Chooses the body by JMeter's rules.
    fn of(method: &str, sampler: &HttpSampler<'e>, parameters: &[Parameter<'_>]) -> Self {
        let tables = sampler.tables("HTTPsampler.Files");
        let files: Vec<&Element> =
            tables.flat_map(|table| table.list("HTTPFileArgs.files")).collect();

        // A file or a value without a field name is meant to be the body itself.
        let has_one_unnamed_file = matches!(files[..], [file] if is_unnamed_file(file));
        let has_only_values = !parameters.is_empty() && !parameters.iter().any(Parameter::has_name);

        let is_file = has_one_unnamed_file && parameters.is_empty();
        let is_raw = sampler.is_true("postBodyRaw") || has_only_values;
        let is_multipart =
            sampler.is_true("DO_MULTIPART_POST") || (!files.is_empty() && !has_one_unnamed_file);

        match method {
            "HEAD" | "OPTIONS" | "TRACE" => Self::None,
            "GET" if !is_raw && !is_file => Self::None,
            _ if is_multipart => Self::Multipart(files),
            _ if is_file => Self::File(files[0]),
            _ if is_raw => Self::Raw,
            _ => Self::Form,
        }
    }
}

impl Reader<'_, '_, '_> {
    /// Sets the body of a request and, unless a header has done so, its `content-type`. A multipart
    /// body gets that header from the HTTP client, which chooses the boundary.
    pub(super) fn set_body(
        &mut self,
        request: &mut Request,
        sampler: &HttpSampler<'_>,
        parameters: &[Parameter<'_>],
    ) -> Result<(), HttpError> {
        let kind = BodyKind::of(&request.method, sampler, parameters);
        let charset = self.constant_setting(sampler, "contentEncoding")?;
        // Only a multipart body uses this setting. For others, it is not reported as untranslated.
        sampler.mark_read(BROWSER_COMPATIBLE);

        match kind {
            BodyKind::None => {}
            BodyKind::Multipart(files) => {
                let mut parts = self.text_parts(sampler, parameters, &charset)?;
                for file in files {
                    parts.push(self.file_part(file, &request.place)?);
                }
                request.body = Body::Multipart(parts);
            }
            BodyKind::File(file) => {
                let path = self.constant_property(file, "File.path")?;
                // The file is copied into the test. A missing one is reported, and its copy is
                // empty.
                request.body = Body::File(self.test.copy_file(&request.place, &path));
                request.set_default_content_type(file.text("File.mimetype"));
            }
            BodyKind::Raw => self.set_raw_body(request, parameters, &charset),
            BodyKind::Form => set_form(request, parameters, &charset)?,
        }
        Ok(())
    }

    /// Returns the parameters as parts of a multipart body, each with its field name.
    fn text_parts(
        &mut self,
        sampler: &HttpSampler<'_>,
        parameters: &[Parameter<'_>],
        charset: &str,
    ) -> Result<Vec<(String, Part)>, HttpError> {
        let has_content_types = !sampler.is_true(BROWSER_COMPATIBLE);
        let mut parts = Vec::new();

        for parameter in parameters.iter().filter(|parameter| parameter.has_name()) {
            let name = parameter.name.as_literal().ok_or(HttpError::VariablePartName)?;

            // The test always sends parts as UTF-8, so only ASCII text can keep another label.
            let mut label = if charset.is_empty() { "US-ASCII" } else { charset };
            if !charset.eq_ignore_ascii_case("utf-8") && !is_ascii(&parameter.value) {
                self.note_difference(sampler.element, "the text of a part is sent as UTF-8");
                label = "UTF-8";
            }

            let content_type = has_content_types.then_some(part_content_type(parameter, label));
            let part = Part::Text { text: parameter.value.clone(), content_type };
            parts.push((name.to_owned(), part));
        }
        Ok(parts)
    }

    /// Copies an uploaded file into the test, and returns its field name and its part.
    fn file_part(&mut self, file: &Element, place: &str) -> Result<(String, Part), HttpError> {
        let [original_path, field_name, media_type] =
            ["File.path", "File.paramname", "File.mimetype"]
                .map(|property| self.constant_property(file, property));
        let original_path = original_path?;
        let content_type = Some(media_type?).filter(|media_type| !media_type.is_empty());

        let filename = original_path.rsplit(['/', '\\']).next().unwrap_or_default().to_owned();
        let path = Some(self.test.copy_file(place, &original_path));
        Ok((field_name?, Part::File { path, filename, content_type }))
    }

    fn set_raw_body(&self, request: &mut Request, parameters: &[Parameter<'_>], charset: &str) {
        let body = Text::joined(parameters.iter().map(Parameter::encoded_value), "");

        if charset.is_empty() && !is_ascii(&body) && self.plan.defaults_to_latin1() {
            request.keys.push(("charset", Yaml::plain("iso-8859-1")));
            // The query must stay in UTF-8. Now that the request has a charset, this call moves
            // the fields of the query into the URL, already encoded.
            request.add_query(&Text::default());
        }

        if charset.is_empty() {
            request.set_default_content_type("text/plain");
        } else {
            request.set_default_content_type(&format!("text/plain; charset={charset}"));
        }
        request.set_body(body, "");
    }
}

fn is_unnamed_file(file: &Element) -> bool {
    file.text("File.paramname").is_empty() && !file.text("File.path").is_empty()
}

fn part_content_type(parameter: &Parameter<'_>, charset: &str) -> String {
    match parameter.element.text("HTTPArgument.content_type") {
        "" => format!("text/plain; charset={charset}"),
        complete if complete.contains(';') => complete.to_owned(),
        media_type => format!("{media_type}; charset={charset}"),
    }
}

fn set_form(
    request: &mut Request,
    parameters: &[Parameter<'_>],
    charset: &str,
) -> Result<(), HttpError> {
    let mut fields = Fields::new();
    for parameter in parameters.iter().filter(|parameter| parameter.has_name()) {
        fields.push(form_field(parameter).ok_or(HttpError::UnsupportedFormField)?);
    }

    let charset = if charset.is_empty() { "UTF-8" } else { charset };
    let content_type = format!("application/x-www-form-urlencoded; charset={charset}");
    request.set_default_content_type(&content_type);
    request.body = if fields.is_empty() { Body::None } else { Body::Form(fields) };
    Ok(())
}

/// Returns the decoded name and value of a field. JMeter, too, decodes a parameter that is already
/// encoded, and then encodes the whole form.
fn form_field(parameter: &Parameter<'_>) -> Option<(String, Text)> {
    let Parameter { name, value, .. } = parameter;
    if parameter.needs_encoding {
        Some((name.as_literal()?.to_owned(), value.clone()))
    } else {
        Some((form_decoded(name)?.as_literal()?.to_owned(), form_decoded(value)?))
    }
}

/// Decodes literal text now, and placeholders when the test runs. Returns `None` if the decoded
/// text is not UTF-8.
fn form_decoded(text: &Text) -> Option<Text> {
    let pieces = text.pieces().iter().map(|piece| match piece {
        Piece::Literal(literal) => percent_decoded(&literal.replace('+', " ")).map(Piece::Literal),
        // Among the generated values, only that of `url_encode` has escapes.
        Piece::Placeholder(expr) if is_generated_ascii(expr) && !expr.starts_with("url_") => {
            Some(piece.clone())
        }
        Piece::Placeholder(expr) => {
            let decoded = format!("url_decode({}.replace(\"+\", \" \"))", stringified(expr));
            Some(Piece::Placeholder(decoded))
        }
    });
    pieces.collect()
}
