//! The requests of one set of options.

use std::collections::BTreeSet;

use super::body::Files;
use super::connection::{millis, share, static_host};
use super::glob;
use super::options::{Given, is_harmless, is_routing};
use crate::multipart;
use crate::names::short_path_name;
use crate::request::{Auth, Body, Part, Request};
use crate::text::{Piece, Text};
use crate::yaml::Yaml;

/// The failures that `--retry` repeats.
const TRANSIENT: [&str; 7] = ["timeout", "408", "429", "500", "502", "503", "504"];

#[derive(Default)]
pub(super) struct Transfer {
    request: Request,
    /// The switches that are on.
    switches: BTreeSet<&'static str>,
    /// The last value of each option that has only one.
    values: std::collections::BTreeMap<&'static str, Text>,
    urls: Vec<Text>,
    data: Vec<Text>,
    query: Vec<Text>,
    cookies: Vec<Text>,
    parts: Vec<(String, Part)>,
    hosts: Vec<(String, u16, Yaml)>,
    /// Headers that `-H` sets or removes, in lower case. curl does not add them.
    named: BTreeSet<String>,
    /// The cookie files that it reads, and the one that it writes.
    pub(super) jars: (Vec<String>, Option<String>),
    /// The keys of `defaults` that it has set.
    pub(super) shared: BTreeSet<&'static str>,
}

impl Transfer {
    fn header(&mut self, line: &Text) -> Result<(), String> {
        let (name, value) = line.split_once(':');
        let name = name.as_literal().ok_or("left out: a header without a fixed name")?;
        let (name, value) = match (name.trim_end().strip_suffix(';'), value.map(|it| it.trimmed()))
        {
            (Some(name), None) => (name, Some(Text::default())),
            (_, None) => return Ok(()),
            (_, value) => (name, value.filter(|it| !it.is_empty())),
        };
        let lower = name.to_lowercase();
        if ["host", "connection"].contains(&&*lower) && self.named.contains(&lower) {
            return Ok(());
        }
        if !self.named.insert(lower) && name.eq_ignore_ascii_case("authorization") {
            return Err("left out: a second header `authorization`".to_owned());
        }
        Ok(value.map_or(Ok(()), |value| self.request.add_header(name, value))?)
    }

    fn data_file(&mut self, files: &mut Files<'_, '_>, name: &str, keeps_lines: bool) {
        match files.text(name) {
            Some(text) if keeps_lines => self.data.push(text),
            Some(text) => {
                self.data.push(text.map_literals(|it| it.replace(['\r', '\n'], "").as_str().into()))
            }
            None => self.request.body = Body::File(files.copy(name)),
        }
    }

    fn take(&mut self, files: &mut Files<'_, '_>, given: Given) -> Result<(), String> {
        let Given { name, value, is_on } = given;
        let (fixed, file) =
            (value.as_literal().unwrap_or_default(), value.literal_prefix().strip_prefix('@'));
        if name == "json" {
            self.switches.insert(name);
        }
        match name {
            _ if is_harmless(name) => {}
            _ if !is_on && name != "alpn" => _ = self.switches.remove(name),
            "get" | "head" | "basic" | "digest" | "location" | "follow" | "compressed"
            | "globoff" | "retry-connrefused" | "path-as-is" => _ = self.switches.insert(name),
            "request" | "user" | "user-agent" | "referer" | "range" | "oauth2-bearer"
            | "aws-sigv4" | "max-redirs" | "max-time" | "retry" | "retry-delay" => {
                drop(self.values.insert(name, value))
            }
            "upload-file" if !self.values.contains_key(name) => {
                drop(self.values.insert(name, value))
            }
            "url" => self.urls.push(value),
            "header" if let Some(file) = file => {
                let lines = files.required_text(file)?.split('\n', usize::MAX);
                lines.iter().try_for_each(|line| self.header(line))?;
            }
            "header" => self.header(&value)?,
            "cookie" if value.as_literal().is_none_or(|it| it.contains('=')) => {
                self.cookies.push(value)
            }
            "cookie" => self.jars.0.push(fixed.to_owned()),
            "cookie-jar" => self.jars.1 = Some(fixed.to_owned()),
            "data" | "data-ascii" | "data-binary" | "json" if let Some(file) = file => {
                self.data_file(files, file, name == "data-binary" || name == "json");
            }
            "data" | "data-ascii" | "data-binary" | "data-raw" | "json" => self.data.push(value),
            "data-urlencode" => self.data.push(files.encoded(&value)?),
            "url-query" if value.literal_prefix().starts_with('+') => {
                self.query.push(value.skip_bytes(1))
            }
            "url-query" => self.query.push(files.encoded(&value)?),
            "form" | "form-string" => self.parts.push(files.part(&value, name == "form-string")?),
            "resolve" if let Some(host) = static_host(fixed) => self.hosts.push(host),
            _ if let Some(key) = share(files, name, &value) => _ = self.shared.insert(key),
            _ if is_routing(name) || name == "resolve" || name == "proxy" => {
                files.test.report.note_target(
                    files.place,
                    &format!("--{name} is not translated, so requests can reach another host"),
                );
            }
            _ => return Err(format!("the option `{name}` is not translated")),
        }
        Ok(())
    }

    pub(super) fn new(files: &mut Files<'_, '_>, options: Vec<Given>) -> Self {
        let mut transfer =
            Self { request: files.test.verbatim_request(files.place, ""), ..Self::default() };
        for given in options {
            let result = transfer.take(files, given);
            files.test.report.count_element(files.place, result);
        }
        transfer
    }

    fn fixed(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(Text::literal_prefix)
    }

    /// Adds the headers that curl derives from its options.
    fn add_own_headers(&mut self) -> Result<(), String> {
        let referer = self.values.remove("referer");
        let follows = referer.as_ref().is_some_and(|it| it.literal_prefix().ends_with(";auto"));
        let on = |switch, value: &str| self.switches.contains(switch).then(|| Text::from(value));
        let all = [
            ("accept", on("json", "application/json")),
            ("content-type", on("json", "application/json")),
            ("accept-encoding", on("compressed", "deflate, gzip, br, zstd")),
            ("user-agent", self.values.remove("user-agent")),
            (
                "referer",
                referer.map(|it| it.map_literals(|it| it.trim_end_matches(";auto").into())),
            ),
            ("range", self.values.remove("range").map(|it| Text::from("bytes=").and(it))),
            ("cookie", Some(Text::joined(std::mem::take(&mut self.cookies), "; "))),
        ];
        for (name, value) in all {
            if let Some(value) = value.filter(|it| !it.is_empty() && !self.named.contains(name)) {
                self.request.add_header(name, value)?;
            }
        }
        match follows && self.switches.contains("location") {
            true => Err("the `referer` does not follow redirects".to_owned()),
            false => Ok(()),
        }
    }

    fn auth(&self, files: &mut Files<'_, '_>) -> Result<Option<Auth>, String> {
        if let Some(token) = self.values.get("oauth2-bearer") {
            return Ok(Some(Auth::Bearer(token.clone())));
        }
        let Some((user, password)) = self.values.get("user").map(|it| it.split_once(':')) else {
            return Ok(None);
        };
        let password = password
            .unwrap_or_else(|| Text::placeholder(files.test.declare_secret("password", None)));
        let Some(provider) = self.values.get("aws-sigv4") else {
            let kind = if self.switches.contains("digest") { "digest" } else { "basic" };
            return Ok(Some(Auth::password(kind, user, password)));
        };
        match &provider.split(':', 4)[..] {
            [first, second, region, service]
                if (first.literal_prefix(), second.literal_prefix()) == ("aws", "amz") =>
            {
                let keys = [
                    ("region", region.clone()),
                    ("service", service.clone()),
                    ("access_key_id", user),
                    ("secret_access_key", password),
                ];
                Ok(Some(Auth::Scheme { name: "aws", keys: keys.into() }))
            }
            _ => Err("--aws-sigv4 is translated only as `aws:amz:REGION:SERVICE`".to_owned()),
        }
    }

    fn joined_data(&self) -> Text {
        Text::joined(self.data.clone(), if self.switches.contains("json") { "" } else { "&" })
    }

    fn set_body(&mut self, files: &mut Files<'_, '_>) {
        let (data, request) = (self.joined_data(), &mut self.request);
        if let Some(name) = self.values.get("upload-file") {
            request.body = Body::File(files.copy(name.literal_prefix()));
            return;
        }
        if !self.parts.is_empty() {
            request.body = Body::Multipart(std::mem::take(&mut self.parts));
            return;
        }
        if self.data.is_empty() && request.body == Body::None {
            return;
        }
        if !self.named.contains("content-type") {
            request.set_default_content_type("application/x-www-form-urlencoded");
        }
        let kind = request.header("content-type").map(|it| it.literal_prefix().to_owned());
        match (kind, data.as_literal()) {
            _ if request.body != Body::None && !data.is_empty() => {
                files.test.report.note_difference(
                    files.place,
                    "left out: the data that follow or precede a binary file",
                );
            }
            (None, Some(text)) if !text.is_empty() => {
                request.body = Body::File(files.test.add_file("body", text.into()))
            }
            (None, None) => {
                files
                    .test
                    .report
                    .note_difference(files.place, "a body with variables has a `content-type`");
                request.set_body(data, "");
            }
            (Some(kind), Some(text))
                if let Some(parts) = multipart::parts(files.test, files.place, &kind, text) =>
            {
                request.body = Body::Multipart(parts);
            }
            _ => request.set_body(data, ""),
        }
    }

    /// Sets the keys for redirects, timeouts, and retries.
    fn set_limits(&mut self) {
        if self.switches.contains("location") || self.switches.contains("follow") {
            let most = self.fixed("max-redirs").map_or(Ok(50), str::parse::<usize>);
            self.request.redirects = Some(most.unwrap_or(100).min(100));
            if self.values.contains_key("request") && !self.switches.contains("follow") {
                self.request.keys.push(("like", Yaml::plain("curl")));
            }
        }
        self.request.timeout_ms = self.fixed("max-time").and_then(millis).filter(|it| *it > 0);
        if let Some(times) =
            self.fixed("retry").and_then(|it| it.parse::<u8>().ok()).filter(|it| *it > 0)
        {
            let refused = self.switches.contains("retry-connrefused").then_some("connect");
            let on = TRANSIENT.into_iter().chain(refused).map(|it| Yaml::Text(it.to_owned()));
            let delay = self.fixed("retry-delay").and_then(millis).filter(|it| *it > 0);
            let keys = [
                ("times", Yaml::plain(times.min(10))),
                ("on", Yaml::List(on.collect())),
                ("backoff", Yaml::millis(delay.unwrap_or(1_000))),
            ];
            self.request.keys.push(("retry", Yaml::map(keys)));
        }
    }

    fn request_for(&self, files: &mut Files<'_, '_>, url: &Text, auth: Option<&Auth>) -> Request {
        let mut request = self.request.clone();
        let (mut url, query) = url.split_once('#').0.split_once('?');
        if !url.literal_prefix().is_empty() && !url.literal_prefix().contains("://") {
            url = Text::from("http://").and(url);
        }
        let fixed =
            |it: &Piece| if let Piece::Literal(it) = it { it.clone() } else { String::new() };
        let whole: String = url.pieces().iter().map(fixed).collect();
        let path = whole.rsplit("://").next().and_then(|it| it.split_once('/')).map(|it| it.1);
        if let Some(name) = self.fixed("upload-file").filter(|it| *it != "-") {
            let name = name.rsplit(['/', '\\']).next().unwrap_or_default();
            match path {
                None if url.as_literal().is_some() => url = url.and("/").and(name),
                _ if url.to_template().ends_with('/') => url.push_str(name),
                _ => {}
            }
        }
        if self.switches.contains("path-as-is") && whole.contains("/.") {
            files.test.report.note_difference(
                files.place,
                "`.` and `..` are removed from a path, despite --path-as-is",
            );
        }
        let query = Text::joined(
            query.into_iter().filter(|it| !it.is_empty()).chain(self.query.clone()),
            "&",
        );
        request.set_url(&url.and("?").and(query));
        if self.named.contains("authorization") {
            request.auth.clone_from(&self.request.auth);
        } else if auth.is_some() {
            request.auth = auth.cloned();
        } else if let Some(Auth::Scheme { name: kind, .. }) =
            request.auth.as_mut().filter(|_| self.switches.contains("digest"))
        {
            *kind = "digest";
        }
        if let Ok(url) = url::Url::parse(request.url.literal_prefix())
            && let Some(host) = url.domain()
        {
            let is_it = |it: &&(String, u16, Yaml)| {
                (it.0 == host || it.0 == "*") && Some(it.1) == url.port_or_known_default()
            };
            files.test.set_host_addresses(
                files.place,
                host.to_owned(),
                self.hosts.iter().rfind(is_it).map(|it| it.2.clone()),
            );
        } else if !self.hosts.is_empty() {
            files.test.report.note_target(files.place, "--resolve is not translated for this URL");
        }
        request.name = format!(
            "{} {}",
            request.method.to_lowercase(),
            short_path_name(path.unwrap_or_default())
        );
        request
    }

    pub(super) fn requests(&mut self, files: &mut Files<'_, '_>) -> Vec<Request> {
        if self.switches.contains("get") && !self.data.is_empty() {
            self.query = std::mem::take(&mut self.data);
        }
        let has_body =
            !self.data.is_empty() || !self.parts.is_empty() || self.request.body != Body::None;
        let method = self.fixed("request").unwrap_or(match () {
            () if self.switches.contains("head") => "HEAD",
            () if self.values.contains_key("upload-file") => "PUT",
            () if has_body => "POST",
            () => "GET",
        });
        if method != method.to_uppercase() {
            files.test.report.note_difference(files.place, "a method is sent in capitals");
        }
        self.request.method = method.to_uppercase();
        if ["request", "upload-file"].iter().all(|it| self.values.contains_key(it))
            && self.switches.contains("location")
        {
            files.test.report.note_difference(
                files.place,
                "with --request, an upload is not sent again after 301 or 302",
            );
        }
        let has_upload = has_body || self.values.contains_key("upload-file");
        if let Some(range) = has_upload.then(|| self.values.remove("range")).flatten() {
            let is_followed = self.switches.contains("location");
            match self.joined_data().as_literal().filter(|it| !it.is_empty() && !is_followed) {
                Some(data) => self.request.headers.push((
                    "content-range".to_owned(),
                    Text::from("bytes ").and(range).and(&*format!("/{}", data.len())),
                )),
                None => files.test.report.note_difference(
                    files.place,
                    "left out: --range of a file, of a form, or of a body with --location",
                ),
            }
        }
        let (headers, auth) = (self.add_own_headers(), self.auth(files));
        for why in [headers.as_ref().err(), auth.as_ref().err()].into_iter().flatten() {
            files.test.report.note_difference(files.place, why);
        }
        self.set_body(files);
        self.set_limits();
        if self.urls.is_empty() {
            return vec![self.request.clone()];
        }
        let (auth, mut all) = (auth.ok().flatten(), Vec::new());
        for url in &self.urls {
            let urls = if self.switches.contains("globoff") {
                Some(vec![url.clone()])
            } else {
                glob::expand(url)
            };
            if urls.is_none() {
                files.test.report.note_difference(
                    files.place,
                    "`[` and `{` in a URL are sent as they are, and not expanded",
                );
            }
            let urls = urls.unwrap_or_else(|| vec![url.clone()]);
            all.extend(urls.iter().map(|url| self.request_for(files, url, auth.as_ref())));
        }
        if all.len() > 1 && self.values.contains_key("upload-file") {
            files
                .test
                .report
                .note_difference(files.place, "the file of --upload-file goes to all URLs");
        }
        all
    }
}
