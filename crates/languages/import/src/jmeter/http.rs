//! Translates HTTP samplers into requests, with the defaults and headers of their scope.

mod body;
mod url;

use hyperscale_charset::Encoding;

use self::url::PathKind;
use super::Reader;
use super::assertion::Protocol;
use super::constant::PropertyError;
use super::scope::Scope;
use super::steps::assign;
use super::template::is_volatile;
use super::tree::Element;
use crate::expression::variable;
use crate::request::Request;
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;

/// A timeout of more than a day is treated like a missing one.
const TIMEOUT_MILLIS_MAX: u64 = 86_400_000;

/// The reason why an HTTP sampler is left out.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpError {
    #[error(transparent)]
    Property(#[from] PropertyError),
    #[error("its `{name}` is not known before the test runs")]
    VariableSetting { name: &'static str },
    #[error("its encoding is not known")]
    UnknownEncoding,
    #[error("the name of one of its parts varies")]
    VariablePartName,
    #[error("the name of one of its fields varies, or a value is not UTF-8")]
    UnsupportedFormField,
}

/// An HTTP sampler, merged with the HTTP Request Defaults in its scope.
struct HttpSampler<'e> {
    element: &'e Element,
    /// The sampler itself, followed by its defaults from the nearest to the farthest.
    layers: Vec<&'e Element>,
}

impl<'e> HttpSampler<'e> {
    fn new(element: &'e Element, scope: &Scope<'e>) -> Self {
        let mut layers = vec![element];
        layers.extend(scope.nearest_first("ConfigTestElement"));
        Self { element, layers }
    }

    /// Returns the nearest value of a setting that is not empty.
    fn text(&self, name: &str) -> &'e str {
        // All layers are read, so that an overridden default is not reported as untranslated.
        let property = format!("HTTPSampler.{name}");
        let values: Vec<&str> = self.layers.iter().map(|layer| layer.text(&property)).collect();
        values.into_iter().find(|value| !value.is_empty()).unwrap_or_default()
    }

    fn is_true(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    /// Keeps a setting whose value does not matter from being reported as untranslated.
    fn mark_read(&self, name: &str) {
        self.text(name);
    }

    /// Returns a table from each layer that has it. Their rows add up instead of overriding.
    fn tables(&self, property: &str) -> impl Iterator<Item = &'e Element> {
        self.layers.iter().filter_map(move |layer| layer.property(property))
    }
}

/// A row in a sampler's table of parameters. A raw body is stored as a row without a name.
struct Parameter<'e> {
    name: Text,
    value: Text,
    /// Whether "URL Encode?" is checked. Otherwise, the name and the value are already encoded.
    needs_encoding: bool,
    element: &'e Element,
}

impl Parameter<'_> {
    const fn has_name(&self) -> bool {
        !self.name.is_empty()
    }

    fn encoded_name(&self) -> Text {
        if self.needs_encoding { self.name.encoded() } else { self.name.clone() }
    }

    fn encoded_value(&self) -> Text {
        if self.needs_encoding { self.value.encoded() } else { self.value.clone() }
    }
}

impl<'e> Reader<'_, '_, 'e> {
    /// Returns the steps of an HTTP sampler. There are none if the test refuses the request, which
    /// the test reports itself.
    pub(super) fn http_sampler(
        &mut self,
        element: &'e Element,
        scope: &Scope<'e>,
    ) -> Result<Vec<Step>, HttpError> {
        let mut request = self.build_request(&HttpSampler::new(element, scope), scope)?;
        let preparation = self.apply_managers(&mut request, scope);

        let Some(mut request) = self.test.admit_request(request) else { return Ok(Vec::new()) };
        self.add_captures_and_checks(&mut request, scope, Protocol::Http);
        Ok(preparation.into_iter().chain([request.into()]).collect())
    }

    /// Builds a request from the sampler's own settings, its defaults, and its Header Managers.
    fn build_request(
        &mut self,
        sampler: &HttpSampler<'_>,
        scope: &Scope<'_>,
    ) -> Result<Request, HttpError> {
        let method = self.constant_setting(sampler, "method")?;
        let method = if method.is_empty() { "GET" } else { &method };
        // A verbatim request keeps the exact bytes of its query and body, which may be signed.
        // `--accounts` turns that off, because it needs separate fields to find the login.
        let mut request = self.test.verbatim_request(&sampler.element.place(), method);
        request.name = sampler.element.name().to_owned();
        self.set_charset(&mut request, sampler)?;

        let path_kind = self.set_url(&mut request, sampler);
        let mut parameters = self.read_parameters(sampler);
        if request.method == "DELETE" {
            // JMeter sends the same values in both the query and the body.
            self.evaluate_values_once(&mut parameters);
        }
        // JMeter adds no parameters if the field "Path" holds a whole URL.
        let has_query = matches!(request.method.as_str(), "GET" | "DELETE" | "OPTIONS");
        if has_query && path_kind != PathKind::WholeUrl {
            self.set_query(&mut request, sampler, &parameters);
        }

        // The headers come first, because their `content-type` decides how a body is written.
        self.set_headers(&mut request, sampler, scope);
        self.set_body(&mut request, sampler, &parameters)?;

        self.set_redirects(&mut request, sampler);
        self.set_resources(&mut request, sampler);
        self.set_timeouts(&mut request, sampler)?;
        Ok(request)
    }

    /// Translates a setting that may contain variables and functions.
    fn template_setting(&mut self, sampler: &HttpSampler<'_>, name: &str) -> Text {
        self.template(sampler.text(name), sampler.element)
    }

    /// Returns the trimmed value of a setting that must be known before the test runs.
    fn constant_setting(
        &mut self,
        sampler: &HttpSampler<'_>,
        name: &'static str,
    ) -> Result<String, HttpError> {
        let text = self.template_setting(sampler, name);
        let value = self.constant_value(&text).ok_or(HttpError::VariableSetting { name })?;
        Ok(value.trim().to_owned())
    }

    fn set_charset(
        &mut self,
        request: &mut Request,
        sampler: &HttpSampler<'_>,
    ) -> Result<(), HttpError> {
        let charset = self.constant_setting(sampler, "contentEncoding")?;
        if charset.is_empty() {
            return Ok(());
        }

        let encoding = Encoding::named(&charset).ok_or(HttpError::UnknownEncoding)?;
        if encoding != Encoding::UTF_8 {
            request.keys.push(("charset", Yaml::literal(&charset)));
        }
        Ok(())
    }

    fn read_parameters<'s>(&mut self, sampler: &HttpSampler<'s>) -> Vec<Parameter<'s>> {
        let tables = sampler.tables("HTTPsampler.Arguments");
        let mut parameters = Vec::new();
        for (name, element) in tables.flat_map(Element::arguments) {
            let mut name = self.template(name, sampler.element);
            let value = self.template(element.text("Argument.value"), sampler.element);
            // Only a literal name can be a key in the test file.
            if let Some(constant) = self.constant_value(&name) {
                name = constant.as_str().into();
            }

            let needs_encoding = element.is_true("HTTPArgument.always_encode");
            parameters.push(Parameter { name, value, needs_encoding, element });
        }
        parameters
    }

    /// Moves values such as random numbers into variables, which are set before the request.
    fn evaluate_values_once(&mut self, parameters: &mut [Parameter<'_>]) {
        for parameter in parameters.iter_mut().filter(|parameter| is_volatile(&parameter.value)) {
            let written = parameter.element.text("Argument.value");
            let stored = self.state_variable_at(written, "value", "null");
            self.pending_steps.push(assign(&stored, &parameter.value.expression()));
            parameter.value = Text::placeholder(variable(&stored));
        }
    }

    /// Merges the Header Managers of a scope. As in JMeter, the nearest manager sends all of its
    /// headers, even repeated ones, and the others add only names that are still missing.
    fn set_headers(&mut self, request: &mut Request, sampler: &HttpSampler<'_>, scope: &Scope<'_>) {
        let mut seen_names = Vec::new();
        for (distance, manager) in scope.nearest_first("HeaderManager").enumerate() {
            for header in manager.list("HeaderManager.headers") {
                let name = self.template(header.text("Header.name"), manager);
                let value = self.template(header.text("Header.value"), manager);
                let Some(name) = self.constant_value(&name).map(|name| name.to_lowercase()) else {
                    self.note_difference(manager, "left out: a header whose name varies");
                    continue;
                };

                let is_overridden = distance > 0 && seen_names.contains(&name);
                // A `host` header that repeats the URL would be wrong for any other target.
                let is_redundant_host = name == "host"
                    && request.url.to_template().contains(&format!("://{}", value.to_template()));
                // `add_header` drops headers that the HTTP client writes itself, and turns bearer
                // and basic credentials into the request's `auth`.
                if !is_overridden
                    && !is_redundant_host
                    && let Err(error) = request.add_header(&name, value)
                {
                    self.note_difference(manager, &error.to_string());
                }
                seen_names.push(name);
            }
        }

        if !sampler.is_true("use_keepalive") && request.header("connection").is_none() {
            request.headers.push(("connection".to_owned(), "close".into()));
        }
    }

    fn set_redirects(&mut self, request: &mut Request, sampler: &HttpSampler<'_>) {
        let follows = sampler.is_true("follow_redirects");
        let is_automatic = sampler.is_true("auto_redirects");

        if is_automatic && !matches!(request.method.as_str(), "GET" | "HEAD") {
            let message = "redirects follow the rules of \"Follow Redirects\", not of \
                           \"Redirect Automatically\"";
            self.note_difference(sampler.element, message);
        }
        if !follows && !is_automatic {
            request.redirects = Some(0);
        }
    }

    /// Translates "Retrieve All Embedded Resources".
    fn set_resources(&mut self, request: &mut Request, sampler: &HttpSampler<'_>) {
        request.has_resources = sampler.is_true("image_parser");
        let included = sampler.text("embedded_url_re");
        let excluded = sampler.text("embedded_url_exclude_re");
        sampler.mark_read("concurrentDwn");
        if !request.has_resources {
            return;
        }

        let mut message = String::from(
            "resources are loaded only from the page's own origin, without frames or imports",
        );
        if !included.is_empty() || !excluded.is_empty() {
            message.push_str(", and without the filter");
        }
        self.note_difference(sampler.element, &message);
    }

    fn set_timeouts(
        &mut self,
        request: &mut Request,
        sampler: &HttpSampler<'_>,
    ) -> Result<(), HttpError> {
        // Both are read before either can fail, so that a default is not reported as untranslated.
        let response = self.constant_setting(sampler, "response_timeout");
        let connect = self.constant_setting(sampler, "connect_timeout");

        request.timeout_ms = parse_timeout(&response?);
        if let Some(timeout) = parse_timeout(&connect?).map(Yaml::millis) {
            self.test
                .share_setting(&request.place, "connect_timeout", timeout, |test| &mut test.http);
        }
        Ok(())
    }
}

fn parse_timeout(millis: &str) -> Option<u64> {
    millis.parse().ok().filter(|millis| (1..=TIMEOUT_MILLIS_MAX).contains(millis))
}

/// Whether a text is known to have only ASCII characters, so that its charset does not matter.
fn is_ascii(text: &Text) -> bool {
    text.literals().all(str::is_ascii) && text.placeholders().all(is_generated_ascii)
}

/// Whether an expression generates an ASCII value, such as a number, and not arbitrary text.
fn is_generated_ascii(expr: &str) -> bool {
    const GENERATORS: [&str; 6] = ["uuid(", "random_", "now", "vu.", "time_format(", "url_encode("];
    GENERATORS.iter().any(|start| expr.starts_with(start))
}
