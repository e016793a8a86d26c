//! Builds the request that the collected options of a curl command describe, apart from its URL.
//!
//! Options are identified by their long names: `request` is `-X`, `location` is `-L`, and so on. At
//! the start, the transfer's request has only the headers of `--header`, whose names are in
//! `explicit_headers`. It also has a body if `--data` named a file that is not readable text.

use hyperscale_plan::limits::RETRIES_MAX;
use hyperscale_protocol_http::REDIRECTS_MAX;

use super::Transfer;
use crate::curl::context::CommandContext;
use crate::curl::error::OptionError;
use crate::curl::options::seconds_as_millis;
use crate::multipart;
use crate::request::{Auth, Body, Request};
use crate::text::Text;
use crate::yaml::Yaml;

/// curl's default for `--max-redirs`.
const REDIRECTS_DEFAULT: u32 = 50;

/// The failures after which `--retry` repeats a request.
const TRANSIENT_FAILURES: [&str; 7] = ["timeout", "408", "429", "500", "502", "503", "504"];
/// The time that curl waits before the first retry, without `--retry-delay`.
const RETRY_DELAY_DEFAULT_MS: u64 = 1_000;

impl Transfer {
    /// Returns a request for each URL. Problems do not stop the import: `note_difference` lists
    /// them in the report.
    pub(in crate::curl) fn into_requests(
        mut self,
        context: &mut CommandContext<'_, '_>,
    ) -> Vec<Request> {
        // `--get` sends the data as the query, in place of any `--url-query`.
        if self.has_option("get") && !self.data.is_empty() {
            self.query = std::mem::take(&mut self.data);
        }
        self.set_method(context);
        self.set_content_range(context);

        let headers_result = self.add_generated_headers();
        let auth_result = self.credentials(context);
        if let Err(error) = headers_result {
            context.note_difference(&error.to_string());
        }
        let auth = auth_result.unwrap_or_else(|error| {
            context.note_difference(&error.to_string());
            None
        });

        self.set_body(context);
        self.set_redirects(context);
        self.set_retries(context);
        self.request.timeout_ms = self.duration_ms(context, "max-time");

        // This also expands patterns such as `[1-3]`. `auth` is applied there, because it overrides
        // the credentials in each URL.
        self.requests_for_urls(context, auth.as_ref())
    }

    fn has_data_or_form(&self) -> bool {
        !self.data.is_empty() || !self.form_parts.is_empty() || self.request.body != Body::None
    }

    fn joined_data(&self) -> Text {
        Text::joined(self.data.clone(), "&")
    }

    fn set_method(&mut self, context: &mut CommandContext<'_, '_>) {
        let method = match self.literal_value("request") {
            Some(method) => method,
            None if self.has_option("head") => "HEAD",
            None if self.has_option("upload-file") => "PUT",
            None if self.has_data_or_form() => "POST",
            None => "GET",
        };

        let uppercase = method.to_uppercase();
        if method != uppercase {
            context.note_difference("a method is sent in capitals");
        }
        self.request.method = uppercase;

        if ["request", "upload-file", "location"].iter().all(|option| self.has_option(option)) {
            context.note_difference("with --request, an upload is not sent again after 301 or 302");
        }
    }

    /// In a request with a body, `--range` gives a `content-range` instead of a `range`. That
    /// header includes the length of the body, so the body must be known, and no redirect may drop
    /// it.
    fn set_content_range(&mut self, context: &mut CommandContext<'_, '_>) {
        if !self.has_data_or_form() && !self.has_option("upload-file") {
            return;
        }
        let Some(range) = self.values.remove("range") else { return };

        match self.joined_data().as_literal() {
            Some(data) if !data.is_empty() && !self.has_option("location") => {
                let total = format!("/{}", data.len());
                let value = Text::from("bytes ").and(range).and(total.as_str());
                self.request.headers.push(("content-range".to_owned(), value));
            }
            _ => context.note_difference(
                "left out: --range of a file, of a form, or of a body with --location",
            ),
        }
    }

    /// Adds the headers that curl derives from options other than `--header`.
    fn add_generated_headers(&mut self) -> Result<(), OptionError> {
        // An invalid value is an error, which also skips the remaining headers.
        if self.has_option("json") {
            self.add_generated_header("accept", "application/json".into())?;
            self.add_generated_header("content-type", "application/json".into())?;
        }
        if self.has_option("compressed") {
            self.add_generated_header("accept-encoding", "deflate, gzip, br, zstd".into())?;
        }
        if let Some(agent) = self.values.remove("user-agent") {
            self.add_generated_header("user-agent", agent)?;
        }

        // The suffix `;auto` makes curl update the header at each redirect, which a test cannot do.
        let referer = self.values.remove("referer").unwrap_or_default();
        let is_referer_automatic = referer.literal_prefix().ends_with(";auto");
        let referer = referer.map_literals(|literal| literal.trim_end_matches(";auto").into());
        self.add_generated_header("referer", referer)?;

        if let Some(range) = self.values.remove("range") {
            self.add_generated_header("range", Text::from("bytes=").and(range))?;
        }
        let cookies = std::mem::take(&mut self.cookies);
        self.add_generated_header("cookie", Text::joined(cookies, "; "))?;

        if is_referer_automatic && self.has_option("location") {
            return Err(OptionError::AutomaticReferer);
        }
        Ok(())
    }

    /// Adds a header, unless it is empty or `--header` overrides it.
    fn add_generated_header(&mut self, name: &str, value: Text) -> Result<(), OptionError> {
        if !value.is_empty() && !self.explicit_headers.contains(name) {
            self.request.add_header(name, value)?;
        }
        Ok(())
    }

    /// Returns the credentials of `--oauth2-bearer` or `--user`.
    fn credentials(
        &self,
        context: &mut CommandContext<'_, '_>,
    ) -> Result<Option<Auth>, OptionError> {
        if let Some(token) = self.values.get("oauth2-bearer") {
            return Ok(Some(Auth::Bearer(token.clone())));
        }
        let Some(credentials) = self.values.get("user") else { return Ok(None) };

        // curl prompts for a missing password. The test gets a secret that the user must fill in.
        let (user, password) = credentials.split_once(':');
        let password = password
            .unwrap_or_else(|| Text::placeholder(context.test.declare_secret("password", None)));

        if let Some(provider) = self.values.get("aws-sigv4") {
            return aws_credentials(provider, user, password).map(Some);
        }
        let scheme = self.challenge_scheme().unwrap_or("basic");
        Ok(Some(Auth::password(scheme, user, password)))
    }

    fn set_body(&mut self, context: &mut CommandContext<'_, '_>) {
        if let Some(file) = self.literal_value("upload-file") {
            self.request.body = Body::File(context.copy_file(file));
        } else if !self.form_parts.is_empty() {
            self.request.body = Body::Multipart(std::mem::take(&mut self.form_parts));
        } else if self.has_data_or_form() {
            self.set_data_body(context);
        }
    }

    /// Sets the body from `--data` and its variants.
    fn set_data_body(&mut self, context: &mut CommandContext<'_, '_>) {
        let data = self.joined_data();
        let request = &mut self.request;
        if !self.explicit_headers.contains("content-type") {
            request.set_default_content_type("application/x-www-form-urlencoded");
        }
        if request.body != Body::None && !data.is_empty() {
            context.note_difference("left out: the data that follow or precede a binary file");
            return;
        }

        // `Request::set_body` parses the data as JSON or as a form if this header says so. Its
        // second argument is a default for the header, which is not needed here.
        let content_type = request.header("content-type").map(Text::literal_prefix);
        match (content_type, data.as_literal()) {
            // The command has removed the header. A test can send only a file without it, and a
            // file cannot have variables.
            (None, Some(literal)) if !literal.is_empty() => {
                request.body = Body::File(context.test.add_file("body", literal.into()));
            }
            (None, None) => {
                context.note_difference("a body with variables has a `content-type`");
                request.set_body(data, "");
            }
            // Browsers copy a multipart body as raw data, with its boundaries. `parts` returns
            // `None` for any other body, and adds the uploaded files to the test.
            (Some(content_type), Some(literal))
                if let Some(parts) =
                    multipart::parts(context.test, context.place, content_type, literal) =>
            {
                request.body = Body::Multipart(parts);
            }
            // Empty data leaves the body unchanged, so a binary file stays in place.
            _ => request.set_body(data, ""),
        }
    }

    fn set_redirects(&mut self, context: &mut CommandContext<'_, '_>) {
        if !self.has_option("location") && !self.has_option("follow") {
            return;
        }

        let is_unlimited = self.literal_value("max-redirs") == Some("-1");
        let limit = if is_unlimited {
            REDIRECTS_MAX
        } else {
            self.capped_count(context, "max-redirs", REDIRECTS_MAX).unwrap_or(REDIRECTS_DEFAULT)
        };
        self.request.redirects = Some(limit as usize);

        // `--location` keeps the method of `--request` after a redirect, as `like: curl` does.
        // `--follow` changes the method as a browser would.
        if self.has_option("request") && !self.has_option("follow") {
            self.request.keys.push(("like", Yaml::plain("curl")));
        }
    }

    fn set_retries(&mut self, context: &mut CommandContext<'_, '_>) {
        let times = self.capped_count(context, "retry", RETRIES_MAX);
        let Some(times @ 1..) = times else { return };

        let mut failures = TRANSIENT_FAILURES.to_vec();
        if self.has_option("retry-connrefused") {
            failures.push("connect");
        }
        let failures = failures.into_iter().map(|failure| Yaml::Text(failure.to_owned()));
        let delay_ms = self.duration_ms(context, "retry-delay");

        let retry = Yaml::map([
            ("times", Yaml::plain(times)),
            ("on", Yaml::List(failures.collect())),
            ("backoff", Yaml::millis(delay_ms.unwrap_or(RETRY_DELAY_DEFAULT_MS))),
        ]);
        self.request.keys.push(("retry", retry));
    }

    /// Returns the value of an option as a count of at most `max`. A larger or unusable value is
    /// reported.
    fn capped_count(
        &self,
        context: &mut CommandContext<'_, '_>,
        option: &str,
        max: u32,
    ) -> Option<u32> {
        let literal = self.values.get(option)?.as_literal();
        let Some(count) = literal.and_then(|text| text.parse::<u64>().ok()) else {
            context.note_difference(&format!("left out: --{option}, which is not a fixed count"));
            return None;
        };

        match u32::try_from(count) {
            Ok(count) if count <= max => Some(count),
            _ => {
                context.note_difference(&format!("--{option} is reduced to the limit of {max}"));
                Some(max)
            }
        }
    }

    /// Returns the value of a timeout or a delay, unless it is 0, which selects curl's default. An
    /// unusable value is reported.
    fn duration_ms(&self, context: &mut CommandContext<'_, '_>, option: &str) -> Option<u64> {
        let millis = self.values.get(option)?.as_literal().and_then(seconds_as_millis);
        if millis.is_none() {
            let message = format!("left out: --{option}, which is not a fixed time of up to a day");
            context.note_difference(&message);
        }
        millis.filter(|millis| *millis > 0)
    }
}

/// Returns the credentials for `--aws-sigv4 aws:amz:REGION:SERVICE`.
fn aws_credentials(provider: &Text, key_id: Text, secret_key: Text) -> Result<Auth, OptionError> {
    match provider.split(':', 4).as_slice() {
        [first, second, region, service]
            if first.literal_prefix() == "aws" && second.literal_prefix() == "amz" =>
        {
            let keys = vec![
                ("region", region.clone()),
                ("service", service.clone()),
                ("access_key_id", key_id),
                ("secret_access_key", secret_key),
            ];
            Ok(Auth::Scheme { name: "aws", keys })
        }
        _ => Err(OptionError::UnsupportedAwsProvider),
    }
}
