//! Copies the request of a curl command for each of its URLs, and adds what depends on the URL.

use super::Transfer;
use crate::curl::command::file_name;
use crate::curl::context::{CommandContext, STDIN_NAME};
use crate::curl::glob;
use crate::names::short_path_name;
use crate::request::{Auth, Request};
use crate::text::Text;

impl Transfer {
    /// Returns a request for each URL. `auth` has the credentials from options such as `--user`.
    pub(super) fn requests_for_urls(
        &self,
        context: &mut CommandContext<'_, '_>,
        auth: Option<&Auth>,
    ) -> Vec<Request> {
        // The test rejects this request, so that the report mentions the missing URL.
        if self.urls.is_empty() {
            return vec![self.request.clone()];
        }

        let mut requests = Vec::new();
        for pattern in &self.urls {
            for url in self.expand_url(context, pattern) {
                requests.push(self.request_for_url(context, &url, auth));
            }
        }

        if requests.len() > 1 && self.has_option("upload-file") {
            context.note_difference("the file of --upload-file goes to all URLs");
        }
        requests
    }

    /// Returns the URLs for a pattern such as `/items/[1-3]`.
    fn expand_url(&self, context: &mut CommandContext<'_, '_>, pattern: &Text) -> Vec<Text> {
        if self.has_option("globoff") {
            return vec![pattern.clone()];
        }

        glob::expand(pattern).unwrap_or_else(|| {
            context.note_difference("`[` and `{` in a URL are sent as they are, and not expanded");
            vec![pattern.clone()]
        })
    }

    /// Completes a URL as curl does, and returns the request for it, named after its path.
    fn request_for_url(
        &self,
        context: &mut CommandContext<'_, '_>,
        url: &Text,
        auth: Option<&Auth>,
    ) -> Request {
        let (url, _fragment) = url.split_once('#');
        let (url, own_query) = url.split_once('?');
        let url = with_default_scheme(url);

        let without_variables: String = url.literals().collect();
        if self.has_option("path-as-is") && without_variables.contains("/.") {
            context.note_difference("`.` and `..` are removed from a path, despite --path-as-is");
        }

        // The parameters from options follow those of the URL.
        let own_query = own_query.filter(|query| !query.is_empty());
        let query = Text::joined(own_query.into_iter().chain(self.query.clone()), "&");

        let mut request = self.request.clone();
        // This also moves a `user:password@` from the URL into the request's `auth`. The `?` is
        // dropped if the query is empty.
        request.set_url(&self.with_upload_name(url).and("?").and(query));
        self.choose_credentials(&mut request, auth);
        self.record_host_addresses(context, &request.url);

        let path = path_of(&without_variables).unwrap_or_default();
        request.name = format!("{} {}", request.method.to_lowercase(), short_path_name(path));
        request
    }

    /// Appends the name of the file of `--upload-file` to a URL that has no file name.
    fn with_upload_name(&self, url: Text) -> Text {
        let name = match self.literal_value("upload-file") {
            None | Some(STDIN_NAME) => return url,
            Some(file) => file_name(file),
        };

        if url.as_literal().is_some_and(|literal| path_of(literal).is_none()) {
            url.and("/").and(name)
        } else if url.to_template().ends_with('/') {
            url.and(name)
        } else {
            url
        }
    }

    /// An `authorization` header overrides options such as `--user`. Those override the
    /// `user:password@` of the URL, which the request has at this point.
    fn choose_credentials(&self, request: &mut Request, from_options: Option<&Auth>) {
        if self.explicit_headers.contains("authorization") {
            request.auth.clone_from(&self.request.auth);
        } else if from_options.is_some() {
            request.auth = from_options.cloned();
        } else if let Some(scheme) = self.challenge_scheme()
            && let Some(Auth::Scheme { name, .. }) = &mut request.auth
        {
            *name = scheme;
        }
    }

    /// Records whether the URL's host is looked up in DNS, or has addresses from `--resolve`.
    fn record_host_addresses(&self, context: &mut CommandContext<'_, '_>, url: &Text) {
        if let Ok(url) = url::Url::parse(url.literal_prefix())
            && let Some(host) = url.domain()
        {
            let port = url.port_or_known_default();
            let entry = self.static_hosts.iter().rfind(|entry| entry.applies_to(host, port));
            let addresses = entry.map(|entry| entry.addresses.clone());
            context.test.set_host_addresses(context.place, host.to_owned(), addresses);
        } else if !self.static_hosts.is_empty() {
            let message = "--resolve is not translated for this URL";
            context.test.report.note_target(context.place, message);
        }
    }
}

/// Adds `http://`, unless the URL has a scheme, or starts with a variable that may contain one.
fn with_default_scheme(url: Text) -> Text {
    let start = url.literal_prefix();
    if start.is_empty() || start.contains("://") { url } else { Text::from("http://").and(url) }
}

/// Returns what follows the first slash after the host, if there is such a slash.
fn path_of(url: &str) -> Option<&str> {
    let without_scheme = url.rsplit("://").next()?;
    without_scheme.split_once('/').map(|(_host, path)| path)
}
