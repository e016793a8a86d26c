//! Builds the request for an operation, with example values for its required parameters.

use serde_json::{Map, Value};

use super::operation::Operation;
use super::sample::request_example;
use super::spec::{as_text, as_texts, members};
use super::style::{form_encoded, has_unsupported_style, query_string};
use super::{OUTGOING_REQUESTS_REMARK, Reader};
use crate::names::{is_credential, is_distinctive};
use crate::request::{HeaderError, Request};
use crate::text::Text;

/// The reason why a parameter is left out.
#[derive(Debug, thiserror::Error)]
enum ParameterError {
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error("a parameter is left out, because its `$ref` is not resolved")]
    Unresolved,
}

impl Reader<'_, '_, '_> {
    pub(super) fn build_request(&mut self, operation: &Operation<'_>) -> Request {
        let place = operation.place();
        // The request is verbatim, so that its query keeps the encoding of each parameter's style.
        let mut request = Request { is_verbatim: true, ..Request::new(&place, operation.method) };
        request.name = operation.name().unwrap_or(&place).to_owned();
        request.set_url(&self.url(operation, &place));

        if !operation.parameters.iter().all(|parameter| is_sent(parameter)) {
            self.test.report.remark(&place, "left out: optional parameters");
        }
        if members(&operation.definition["callbacks"]).next().is_some() {
            self.test.report.remark(&place, OUTGOING_REQUESTS_REMARK);
        }

        self.add_parameters(&mut request, operation);
        if let Some(body) = operation.definition.get("requestBody") {
            self.set_request_body(&mut request, body);
        }
        self.add_credentials(&mut request, operation);
        if let Some(condition) = status_condition(operation) {
            request.checks.push(condition.into());
        }
        request
    }

    /// Returns the URL of an operation, with a value for each `{parameter}` in its path.
    fn url(&mut self, operation: &Operation<'_>, place: &str) -> Text {
        let mut parts = operation.path.split('{');
        let before_parameters = parts.next().unwrap_or_default();
        let mut url = Text::from(operation.base_url().as_str()).and(before_parameters);

        for part in parts {
            let (name, literal) = part.split_once('}').unwrap_or((part, ""));
            url = url.and(self.path_parameter(operation, name, place)).and(literal);
        }
        url
    }

    /// Returns a path parameter's value from an earlier operation, or else an example.
    fn path_parameter(&mut self, operation: &Operation<'_>, name: &str, place: &str) -> Text {
        if let Some(id) = self.history.chosen_id(operation, name) {
            self.test.report.elements.add(true);
            return id.clone();
        }
        if let Some(captured) = self.history.capture_path_parameter(operation, name) {
            self.test.report.elements.add(true);
            return Text::placeholder(captured);
        }
        let message =
            format!("no response has the parameter `{name}`, so it gets an example value");
        self.test.report.count_untranslated_element(place, &message);

        let example = self.path_example(operation, name);
        self.history.remember_chosen_id(operation, name, &example);
        example
    }

    fn path_example(&mut self, operation: &Operation<'_>, name: &str) -> Text {
        let mut parameters = operation.parameters.iter();
        let declared =
            parameters.find(|parameter| parameter["in"] == "path" && parameter["name"] == name);
        let example = match declared {
            Some(parameter) => as_text(&request_example(self.spec, parameter)),
            None => "1".to_owned(),
        };

        // An example that may be a real credential must not appear in the test file.
        if is_credential(name, &example) && is_distinctive(&example) {
            let secret = self.test.declare_secret(name, Some(&example));
            return Text::placeholder(format!("url_encode({secret})"));
        }
        // In a path, `+` does not mean a space.
        form_encoded(&example).replace('+', "%20").as_str().into()
    }

    /// Adds the required parameters to a request, and counts each of them in the report.
    fn add_parameters(&mut self, request: &mut Request, operation: &Operation<'_>) {
        let mut form = Map::new();

        for &parameter in &operation.parameters {
            // A parameter whose `$ref` is not resolved is `null`. It may be required, so it is reported.
            if !is_sent(parameter) && !parameter.is_null() {
                continue;
            }

            let example = request_example(self.spec, parameter);
            if has_unsupported_style(parameter, &example) {
                let name = parameter["name"].as_str().unwrap_or_default();
                let message =
                    format!("the parameter `{name}` is not sent in its style; check its value");
                self.test.report.note_difference(&request.place, &message);
            }

            // Path parameters were filled in and counted with the URL.
            if parameter["in"] != "path" {
                let result = self.add_parameter(request, operation, parameter, example, &mut form);
                // An error becomes a note in the report, and the request is kept.
                self.test.report.count_element(&request.place, result);
            }
        }

        if !form.is_empty() {
            // The fields become a URL-encoded or multipart body.
            self.set_form_parameters(request, operation, form);
        }
    }

    /// Puts the example of a parameter where its `in` says. Form fields are collected in `form`.
    fn add_parameter(
        &mut self,
        request: &mut Request,
        operation: &Operation<'_>,
        parameter: &Value,
        example: Value,
        form: &mut Map<String, Value>,
    ) -> Result<(), ParameterError> {
        let name = parameter["name"].as_str().unwrap_or_default();
        // `as_texts` returns the items of an array, or else the single value.
        let comma_separated = Text::from(as_texts(&example).join(",").as_str());

        match parameter["in"].as_str().unwrap_or_default() {
            "query" => request.add_query(&query_string(parameter, &example).as_str().into()),
            // OpenAPI 3 describes these headers elsewhere, and says to ignore such a parameter.
            "header" if self.spec.is_version_3() && is_reserved_header(name) => {}
            "header" => request.add_header(name, comma_separated)?,
            "cookie" => {
                // `add_header` appends, so the cookies of earlier parameters stay.
                request.add_header("cookie", Text::from(name).and("=").and(comma_separated))?
            }

            // Only OpenAPI 2 describes the body with parameters.
            "body" => self.set_body_parameter(request, operation, &example),
            "formData" => {
                form.insert(name.to_owned(), example);
            }
            // The caller passes no path parameters. A `$ref` that was not resolved has no `in`.
            _ => return Err(ParameterError::Unresolved),
        }
        Ok(())
    }
}

/// Whether the test sends a parameter. A body is sent even if it is optional.
fn is_sent(parameter: &Value) -> bool {
    parameter["required"] == true || parameter["in"] == "body"
}

fn is_reserved_header(name: &str) -> bool {
    matches!(name.to_ascii_lowercase().as_str(), "accept" | "content-type" | "authorization")
}

/// Returns a condition that accepts the 2xx statuses of an operation, if it lists any by number.
fn status_condition(operation: &Operation<'_>) -> Option<String> {
    let statuses: Vec<String> = members(&operation.definition["responses"])
        .filter_map(|(status, _)| status.parse::<u16>().ok())
        .filter(|status| (200..300).contains(status))
        .map(|status| status.to_string())
        .collect();

    match &statuses[..] {
        [] => None,
        [only] => Some(format!("status == {only}")),
        several => Some(format!("status in [{}]", several.join(", "))),
    }
}
