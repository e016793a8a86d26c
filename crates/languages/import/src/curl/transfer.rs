//! Collects the options of a *transfer*: a curl command, or a part of one between two `--next`.
//!
//! Options can come in any order and affect each other, so they are all collected first. Then
//! `request` builds the request that they describe, and `urls` makes a copy of it for each URL.
//! Options are always identified by their long names, without the dashes.

mod request;
mod urls;

use std::collections::{BTreeMap, BTreeSet};

use super::certificates::{ClientCertificate, add_trusted_certificates};
use super::connection::{StaticHost, add_shared_setting};
use super::context::CommandContext;
use super::cookies::CookieFiles;
use super::error::OptionError;
use super::form;
use super::options::{CurlOption, is_harmless, is_routing};
use crate::request::{Body, Part, Request};
use crate::text::Text;

#[derive(Default)]
pub(super) struct Transfer {
    /// What the requests to all URLs have in common.
    request: Request,
    /// The switches that are on. It also has `json` if that option was used.
    switches: BTreeSet<&'static str>,
    /// The options that have a single value.
    values: BTreeMap<&'static str, Text>,
    urls: Vec<Text>,
    /// The pieces of the body, from `--data` and its variants. They are joined with `&`.
    data: Vec<Text>,
    /// Encoded parameters to append to each URL.
    query: Vec<Text>,
    /// The `name=value` pairs of `--cookie`.
    cookies: Vec<Text>,
    form_parts: Vec<(String, Part)>,
    static_hosts: Vec<StaticHost>,
    client_certificate: Option<ClientCertificate>,
    /// The headers that `--header` sets or removes, in lower case. curl does not generate these.
    explicit_headers: BTreeSet<String>,
    pub(super) cookie_files: CookieFiles,
    /// The keys that the transfer has set in the test's `defaults`.
    pub(super) shared_settings: BTreeSet<&'static str>,
}

impl Transfer {
    /// Collects the options, and counts each in the report.
    pub(super) fn new(context: &mut CommandContext<'_, '_>, options: Vec<CurlOption>) -> Self {
        let request = context.test.verbatim_request(context.place, "");
        let client_certificate = ClientCertificate::of(&options);
        let mut transfer = Self { request, client_certificate, ..Self::default() };

        // A switch such as `--insecure` changes the test's defaults, which cannot be undone. It is
        // therefore skipped if a later `--no-…` turns it off.
        let last_negations = last_negations(&options);
        for (index, option) in options.into_iter().enumerate() {
            let is_overridden = last_negations.get(option.name).is_some_and(|last| index < *last);
            let result = if is_overridden { Ok(()) } else { transfer.add_option(context, option) };
            context.test.report.count_element(context.place, result);
        }
        transfer
    }

    /// Whether the transfer has a switch, or an option with a single value.
    fn has_option(&self, name: &str) -> bool {
        self.switches.contains(name) || self.values.contains_key(name)
    }

    /// Returns the scheme that replaces basic authentication. curl prefers digest to NTLM.
    fn challenge_scheme(&self) -> Option<&'static str> {
        ["digest", "ntlm"].into_iter().find(|scheme| self.has_option(scheme))
    }

    /// Returns the value of an option, up to its first variable.
    fn literal_value(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(Text::literal_prefix)
    }

    /// Stores an option in the field for its kind. An error becomes a note in the report, and the
    /// request is still imported.
    fn add_option(
        &mut self,
        context: &mut CommandContext<'_, '_>,
        option: CurlOption,
    ) -> Result<(), OptionError> {
        let CurlOption { name, value, is_negated } = option;
        // Besides adding data, `--json` changes the default headers.
        if name == "json" {
            self.switches.insert(name);
        }

        match name {
            // These options, such as `--silent`, need neither a translation nor a note.
            _ if is_harmless(name) => {}
            // The switch that `--no-…` turns off has been skipped. `--no-alpn` turns off a default
            // instead, so it goes on to the last arm, which reports it.
            _ if is_negated && name != "alpn" => {}
            "get" | "head" | "basic" | "digest" | "ntlm" | "location" | "follow" | "compressed"
            | "globoff" | "retry-connrefused" | "path-as-is" => {
                self.switches.insert(name);
            }

            "request" | "user" | "user-agent" | "referer" | "range" | "oauth2-bearer"
            | "aws-sigv4" | "max-redirs" | "max-time" | "retry" | "retry-delay" => {
                self.values.insert(name, value);
            }
            // A second upload does not replace the first, but belongs to the second URL. That is
            // not supported.
            "upload-file" if !self.has_option(name) => {
                self.values.insert(name, value);
            }

            // The parser also gives this name to a URL that is written without `--url`.
            "url" => self.urls.push(value),
            "url-query" => self.add_query_parameter(context, &value)?,
            "header" => self.add_headers(context, &value)?,
            "cookie" => self.add_cookie(value),
            "cookie-jar" => {
                // A file name with a placeholder becomes empty, which still turns cookies on.
                self.cookie_files.written = Some(value.as_literal().unwrap_or_default().to_owned());
            }

            "data" | "data-ascii" | "data-binary" | "json" => self.add_data(context, name, value),
            "data-raw" => self.data.push(value),
            "data-urlencode" => self.data.push(form::url_encoded_field(context, &value)?),
            "form" => {
                let (field, content) = form::split_field(&value)?;
                self.form_parts.push((field, form::parse_part(context, &content)?));
            }
            "form-string" => {
                let (field, text) = form::split_field(&value)?;
                self.form_parts.push((field, Part::Text { text, content_type: None }));
            }

            "cacert" => {
                add_trusted_certificates(context, &value)?;
                self.shared_settings.insert("ca");
            }
            "cert" => {
                let certificate = self.client_certificate.as_ref();
                certificate
                    .ok_or(OptionError::Unsupported { option: name })?
                    .add_to_test(context)?;
                self.shared_settings.extend(["cert", "key"]);
            }
            // These options are translated with `--cert`. The content of a file shows its type.
            "key" | "pass" | "cert-type" | "key-type" if self.client_certificate.is_some() => {}

            _ => self.add_connection_option(context, name, &value)?,
        }
        Ok(())
    }

    /// Handles the options for connections, and rejects all others.
    fn add_connection_option(
        &mut self,
        context: &mut CommandContext<'_, '_>,
        name: &'static str,
        value: &Text,
    ) -> Result<(), OptionError> {
        if name == "resolve"
            && let Some(host) = value.as_literal().and_then(StaticHost::parse)
        {
            self.static_hosts.push(host);
        } else if let Some(key) = add_shared_setting(context, name, value) {
            self.shared_settings.insert(key);
        } else if is_routing(name) || matches!(name, "resolve" | "proxy") {
            let message = format!("--{name} is not translated, so requests can reach another host");
            context.test.report.note_target(context.place, &message);
        } else {
            return Err(OptionError::Unsupported { option: name });
        }
        Ok(())
    }

    /// Adds the value of `--url-query`. A leading `+` means that it is already encoded.
    fn add_query_parameter(
        &mut self,
        context: &mut CommandContext<'_, '_>,
        value: &Text,
    ) -> Result<(), OptionError> {
        if value.literal_prefix().starts_with('+') {
            self.query.push(value.skip_bytes("+".len()));
        } else {
            self.query.push(form::url_encoded_field(context, value)?);
        }
        Ok(())
    }

    /// Adds the value of `--header`: one header, or `@file` with a header on each line.
    fn add_headers(
        &mut self,
        context: &mut CommandContext<'_, '_>,
        value: &Text,
    ) -> Result<(), OptionError> {
        let Some(file) = value.literal_prefix().strip_prefix('@') else {
            return self.add_header(value);
        };

        // The caller reports one error for the option, so any further ones are reported here.
        let mut result = Ok(());
        for line in context.require_text(file)?.split('\n', usize::MAX) {
            match self.add_header(&line) {
                Ok(()) => {}
                Err(error) if result.is_ok() => result = Err(error),
                Err(error) => context.note_difference(&error.to_string()),
            }
        }
        result
    }

    /// Adds a header in curl's syntax: `Name: value` sets it, `Name;` sends it without a value, and
    /// `Name:` only keeps curl from generating it. Any other line is ignored.
    fn add_header(&mut self, line: &Text) -> Result<(), OptionError> {
        let (name, value) = line.split_once(':');
        let name = name.as_literal().ok_or(OptionError::VariableHeaderName)?;
        let (name, value_to_send) = match value.as_ref().map(Text::trimmed) {
            Some(value) if value.is_empty() => (name, None),
            Some(value) => (name, Some(value)),
            None if let Some(name) = name.trim_end().strip_suffix(';') => {
                (name, Some(Text::default()))
            }
            None => return Ok(()),
        };

        let lowercase_name = name.to_lowercase();
        let is_repeated = !self.explicit_headers.insert(lowercase_name.clone());
        match lowercase_name.as_str() {
            // Other headers can be sent several times, but of these, only the first is used.
            "host" | "connection" if is_repeated => return Ok(()),
            "authorization" if is_repeated => return Err(OptionError::SecondAuthorization),
            _ => {}
        }

        if let Some(value) = value_to_send {
            // This drops headers that the HTTP client writes itself, and turns bearer and basic
            // credentials into the request's `auth`.
            self.request.add_header(name, value)?;
        }
        Ok(())
    }

    /// Adds the value of `--cookie`, which is the name of a file unless it has a `=`.
    fn add_cookie(&mut self, value: Text) {
        match value.as_literal() {
            Some(file) if !file.contains('=') => self.cookie_files.read.push(file.to_owned()),
            _ => self.cookies.push(value),
        }
    }

    /// Adds the value of `--data` or of a similar option, which is either text or `@file`.
    fn add_data(&mut self, context: &mut CommandContext<'_, '_>, option: &str, value: Text) {
        let Some(file) = value.literal_prefix().strip_prefix('@') else {
            self.append_data(option, value);
            return;
        };
        // A binary or missing file cannot be joined with other data, so it becomes the whole body.
        let Some(mut text) = context.read_text(file) else {
            self.request.body = Body::File(context.copy_file(file));
            return;
        };

        let keeps_line_breaks = matches!(option, "data-binary" | "json");
        if !keeps_line_breaks {
            text = text.map_literals(|literal| literal.replace(['\r', '\n'], "").as_str().into());
        }
        self.append_data(option, text);
    }

    /// Adds a piece of the body. `--json` extends the previous piece, so no `&` precedes its value.
    fn append_data(&mut self, option: &str, text: Text) {
        let previous = if option == "json" { self.data.pop() } else { None };
        self.data.push(previous.unwrap_or_default().and(text));
    }
}

/// Returns the position of the last `--no-…` for each switch that has one.
fn last_negations(options: &[CurlOption]) -> BTreeMap<&'static str, usize> {
    options
        .iter()
        .enumerate()
        .filter(|(_, option)| option.is_negated && option.value.is_empty())
        .map(|(index, option)| (option.name, index))
        .collect()
}
