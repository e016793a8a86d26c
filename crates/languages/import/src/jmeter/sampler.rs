//! Samplers, with the defaults, headers, processors, and timers of their scope.

use hyperscale_charset::Encoding;

use super::tree::Element;
use super::{LAST_OK, Reader, Scope, varies};
use crate::expression::{stringified, variable, variables_in};
use crate::fields::{Fields, encoded_fields, is_grouped_by_name};
use crate::request::{Body, Part, Request};
use crate::step::Step;
use crate::text::{Piece, Text, percent_decoded};
use crate::yaml::Yaml;

/// A parameter of an HTTP sampler.
struct Argument<'e> {
    name: Text,
    value: Text,
    /// Whether JMeter encodes it.
    is_plain: bool,
    element: &'e Element,
}

/// Whether a text may have characters other than ASCII.
fn may_be_foreign(text: &Text) -> bool {
    text.pieces().iter().any(|piece| match piece {
        Piece::Literal(text) => !text.is_ascii(),
        Piece::Placeholder(expr) => {
            !["uuid(", "random_", "now", "vu.", "time_format(", "url_encode("]
                .iter()
                .any(|it| expr.starts_with(it))
        }
    })
}

/// JMeter decodes a field of a form that it need not encode, and encodes it again.
fn decoded(text: &Text) -> Option<Text> {
    let pieces = text.pieces().iter().map(|piece| match piece {
        Piece::Literal(text) => percent_decoded(&text.replace('+', " ")).map(Piece::Literal),
        Piece::Placeholder(expr)
            if !may_be_foreign(&Text::placeholder(expr.clone())) && !expr.starts_with("url_") =>
        {
            Some(piece.clone())
        }
        Piece::Placeholder(expr) => Some(Piece::Placeholder(format!(
            "url_decode({}.replace(\"+\", \" \"))",
            stringified(expr)
        ))),
    });
    pieces.collect()
}

/// An HTTP sampler with its defaults, the nearest first.
struct Http<'e> {
    holders: Vec<&'e Element>,
}

impl<'e> Http<'e> {
    fn text(&self, name: &str) -> &'e str {
        let all: Vec<&str> =
            self.holders.iter().map(|it| it.text(&format!("HTTPSampler.{name}"))).collect();
        all.into_iter().find(|it| !it.is_empty()).unwrap_or_default()
    }

    fn is(&self, name: &str) -> bool {
        self.text(name) == "true"
    }
}

impl<'e> Reader<'_, '_, 'e> {
    fn setting(&mut self, http: &Http<'e>, name: &str) -> Text {
        self.text(http.text(name), http.holders[0])
    }

    fn known(&mut self, http: &Http<'e>, name: &str) -> Result<String, String> {
        let text = self.setting(http, name);
        self.value_of(&text)
            .map(|it| it.trim().to_owned())
            .ok_or(format!("its `{name}` is not known before the test runs"))
    }

    fn arguments(&mut self, http: &Http<'e>) -> Vec<Argument<'e>> {
        let lists = http.holders.iter().filter_map(|it| it.property("HTTPsampler.Arguments"));
        let each = lists.flat_map(Element::arguments).map(|(name, element)| {
            let [name, value] =
                [name, element.text("Argument.value")].map(|it| self.text(it, http.holders[0]));
            let name = self.value_of(&name).map_or(name, |it| it.as_str().into());
            Argument { name, value, is_plain: element.is("HTTPArgument.always_encode"), element }
        });
        each.collect()
    }

    /// Returns whether the path is a whole URL, to which JMeter adds no parameters.
    fn set_url(&mut self, request: &mut Request, http: &Http<'e>) -> bool {
        let [scheme, host, port, mut path] =
            ["protocol", "domain", "port", "path"].map(|it| self.setting(http, it));
        // The start of a path may be a whole URL.
        while let Some((first @ Piece::Placeholder(_), rest)) = path.pieces().split_first()
            && let Some(value) = self.value_of(&[first.clone()].into_iter().collect())
        {
            path = Text::from(value.as_str()).and(rest.iter().cloned().collect::<Text>());
        }
        // JMeter encodes the spaces of a path with its own query, but not those of parameters.
        let (path, query) = path.split_once('?');
        let query = query.map(|mut query| {
            let plain = query
                .placeholders_mut()
                .filter(|it| may_be_foreign(&Text::placeholder((**it).clone())));
            plain.for_each(|expr| *expr = format!("{}.replace(\" \", \"%20\")", stringified(expr)));
            query.map_literals(|it| it.replace(' ', "%20").as_str().into())
        });
        let path = query.into_iter().fold(path, |path, query| path.and("?").and(query));
        let scheme = if scheme.is_empty() {
            "http".into()
        } else {
            scheme.map_literals(|it| it.to_lowercase().as_str().into())
        };
        let has_port =
            self.value_of(&port).is_none_or(|it| it.trim().parse::<u16>().is_ok_and(|it| it > 0));
        let origin = scheme.and("://").and(host.trimmed()).and(if has_port {
            Text::from(":").and(port.trimmed())
        } else {
            Text::default()
        });
        let start = path.literal_prefix();
        let is_whole = start.starts_with("http://") || start.starts_with("https://");
        // A variable that nothing sets stands for the origin.
        let first = path
            .pieces()
            .first()
            .and_then(|it| if let Piece::Placeholder(it) = it { Some(it) } else { None });
        let is_unknown = first.is_some_and(|expr| {
            variables_in(expr).any(|it| {
                *expr == variable(&it)
                    && !self.assigned.contains(&it)
                    && !self.test.variables.contains_key(&it)
            })
        });
        let url = match () {
            () if is_whole => path.clone(),
            () if start.is_empty() && is_unknown => path.clone(),
            () if start.is_empty() && !path.is_empty() => {
                request.fallback_origin = Some(origin);
                path.clone()
            }
            () => origin.and(if start.starts_with('/') { "" } else { "/" }).and(path.clone()),
        };
        request.set_url(&url);
        self.note_refused(&path, http);
        is_whole
    }

    fn note_refused(&mut self, part: &Text, http: &Http<'e>) {
        if part.has_any_of(&['"', '<', '>', '\\', '^', '`', '{', '|', '}']) {
            self.note(
                http.holders[0],
                "JMeter refuses a character in the URL, which the test encodes",
            );
        }
    }

    fn set_query(&mut self, request: &mut Request, http: &Http<'e>, arguments: &[Argument<'_>]) {
        let named: Vec<&Argument<'_>> = arguments.iter().filter(|it| !it.name.is_empty()).collect();
        if named.iter().any(|it| it.element.property("Argument.metadata").is_none()) {
            self.note(
                http.holders[0],
                "a parameter gets its `=`, which the plan lacks and JMeter leaves out",
            );
        }
        let field = |it: &&Argument<'_>| {
            Some((it.name.as_literal().filter(|_| it.is_plain)?.to_owned(), it.value.clone()))
        };
        let start = request
            .url
            .pieces()
            .first()
            .filter(|_| request.fallback_origin.is_some() && !named.is_empty())
            .cloned();
        if let Some(fields) = named.iter().map(field).collect::<Option<Fields>>()
            && start.is_none()
            && is_grouped_by_name(&[&request.query[..], &fields].concat())
        {
            return request.query.extend(fields);
        }
        let pairs = named.iter().map(|it| {
            let between = it.element.property("Argument.metadata").map_or("=", Element::own_text);
            let [name, value] = [&it.name, &it.value]
                .map(|text| if it.is_plain { text.encoded() } else { text.clone() });
            name.and(between).and(value)
        });
        let query = Text::joined(pairs, "&");
        self.note_refused(&query.map_literals(|it| it.replace(' ', "|").as_str().into()), http);
        if request.has_charset() && may_be_foreign(&query) {
            self.note(http.holders[0], "a query is encoded as UTF-8");
        }
        let Some(Piece::Placeholder(start)) = start else { return request.add_query(&query) };
        // A variable can hold a whole URL.
        let own = std::mem::take(&mut request.query);
        let url = if own.is_empty() {
            request.url.clone()
        } else {
            request.url.clone().and("?").and(encoded_fields(&own))
        };
        let between = format!("({}.contains(\"?\") ? \"&\" : \"?\")", url.string_expression());
        let added = format!(
            "{}.matches(\"^https?://\") ? \"\" : {between} + {}",
            stringified(&start),
            query.string_expression()
        );
        request.url = url.and(Text::placeholder(added));
    }

    fn multipart(
        &mut self,
        request: &Request,
        http: &Http<'e>,
        arguments: &[Argument<'_>],
        files: &[&Element],
    ) -> Result<Body, String> {
        let (charset, is_lax) =
            (self.known(http, "contentEncoding")?, http.is("BROWSER_COMPATIBLE_MULTIPART"));
        let mut parts = Vec::new();
        for Argument { name, value, element, .. } in
            arguments.iter().filter(|it| !it.name.is_empty())
        {
            let name = name.as_literal().ok_or("the name of one of its parts varies")?;
            let kind = Some(element.text("HTTPArgument.content_type"))
                .filter(|it| !it.is_empty())
                .unwrap_or("text/plain");
            let is_other = !charset.eq_ignore_ascii_case("utf-8") && may_be_foreign(value);
            if is_other {
                self.note(http.holders[0], "the text of a part is sent as UTF-8");
            }
            let charset = if is_other {
                "UTF-8"
            } else if charset.is_empty() {
                "US-ASCII"
            } else {
                &charset
            };
            let kind = if kind.contains(';') {
                kind.to_owned()
            } else {
                format!("{kind}; charset={charset}")
            };
            parts.push((
                name.to_owned(),
                Part::Text { text: value.clone(), content_type: (!is_lax).then_some(kind) },
            ));
        }
        for file in files {
            let [source, name, kind] = ["path", "paramname", "mimetype"]
                .map(|it| self.constant(file, &format!("File.{it}")));
            let (source, content_type) = (source?, Some(kind?).filter(|it| !it.is_empty()));
            let filename = source.rsplit(['/', '\\']).next().unwrap_or_default().to_owned();
            let path = Some(self.test.copy_file(&request.place, &source));
            parts.push((name?, Part::File { path, filename, content_type }));
        }
        Ok(Body::Multipart(parts))
    }

    fn set_content(
        &mut self,
        request: &mut Request,
        http: &Http<'e>,
        arguments: &[Argument<'_>],
    ) -> Result<(), String> {
        let lists = http.holders.iter().filter_map(|it| it.property("HTTPsampler.Files"));
        let files: Vec<&Element> = lists.flat_map(|it| it.list("HTTPFileArgs.files")).collect();
        let is_file = matches!(files[..], [only] if only.text("File.paramname").is_empty() && !only.text("File.path").is_empty());
        let is_raw = http.is("postBodyRaw")
            || (!arguments.is_empty() && arguments.iter().all(|it| it.name.is_empty()));
        let is_multipart = http.is("DO_MULTIPART_POST") || (!files.is_empty() && !is_file);
        let charset = self.known(http, "contentEncoding")?;
        http.text("BROWSER_COMPATIBLE_MULTIPART");
        match &*request.method {
            "HEAD" | "OPTIONS" | "TRACE" => {}
            "GET" if !(is_raw || (is_file && arguments.is_empty())) => {}
            _ if is_multipart => request.body = self.multipart(request, http, arguments, &files)?,
            _ if is_file && arguments.is_empty() => {
                let path = self.constant(files[0], "File.path")?;
                request.body = Body::File(self.test.copy_file(&request.place, &path));
                request.set_default_content_type(files[0].text("File.mimetype"));
            }
            _ if is_raw => {
                let body = Text::joined(
                    arguments
                        .iter()
                        .map(|it| if it.is_plain { it.value.encoded() } else { it.value.clone() }),
                    "",
                );
                if charset.is_empty() && may_be_foreign(&body) && self.plan.is_before_utf8() {
                    request.keys.push(("charset", Yaml::plain("iso-8859-1")));
                    // The query stays in UTF-8.
                    request.add_query(&Text::default());
                }
                let label =
                    if charset.is_empty() { String::new() } else { format!("; charset={charset}") };
                request.set_default_content_type(&format!("text/plain{label}"));
                request.set_body(body, "");
            }
            _ => {
                let field = |it: &Argument<'_>| match it.is_plain {
                    true => Some((it.name.as_literal()?.to_owned(), it.value.clone())),
                    false => {
                        Some((decoded(&it.name)?.as_literal()?.to_owned(), decoded(&it.value)?))
                    }
                };
                let fields: Option<Fields> =
                    arguments.iter().filter(|it| !it.name.is_empty()).map(field).collect();
                let fields = fields
                    .ok_or("the name of one of its fields varies, or a value is not UTF-8")?;
                let charset = if charset.is_empty() { "UTF-8" } else { &charset };
                request.set_default_content_type(&format!(
                    "application/x-www-form-urlencoded; charset={charset}"
                ));
                request.body = if fields.is_empty() { Body::None } else { Body::Form(fields) };
            }
        }
        Ok(())
    }

    fn set_headers(&mut self, request: &mut Request, http: &Http<'e>, scope: &Scope<'e>) {
        let mut nearer: Vec<String> = Vec::new();
        for (at, manager) in scope.nearest("HeaderManager").enumerate() {
            for header in manager.list("HeaderManager.headers") {
                let [name, value] = ["name", "value"]
                    .map(|it| self.text(header.text(&format!("Header.{it}")), manager));
                let Some(name) = self.value_of(&name).map(|it| it.to_lowercase()) else {
                    self.note(manager, "left out: a header whose name varies");
                    continue;
                };
                // Only the nearest manager can repeat a name.
                let is_replaced = at > 0 && nearer.contains(&name);
                // A `host` header that repeats the URL is dropped, so that it follows the target.
                let is_own_host = name == "host"
                    && request.url.to_template().contains(&format!("://{}", value.to_template()));
                if !is_replaced
                    && !is_own_host
                    && let Err(why) = request.add_header(&name, value)
                {
                    self.note(manager, &why.to_string());
                }
                nearer.push(name);
            }
        }
        if !http.is("use_keepalive") && request.header("connection").is_none() {
            request.headers.push(("connection".to_owned(), "close".into()));
        }
    }

    fn request(&mut self, sampler: &'e Element, scope: &Scope<'e>) -> Result<Request, String> {
        let defaults = scope.nearest("ConfigTestElement");
        let http = &Http { holders: std::iter::once(sampler).chain(defaults).collect() };
        let method = Some(self.known(http, "method")?).filter(|it| !it.is_empty());
        let mut request =
            self.test.verbatim_request(&sampler.place(), method.as_deref().unwrap_or("GET"));
        let charset = self.known(http, "contentEncoding")?;
        if !charset.is_empty()
            && Encoding::named(&charset).ok_or("its encoding is not known")? != Encoding::UTF_8
        {
            request.keys.push(("charset", Yaml::literal(&charset)));
        }
        let is_whole = self.set_url(&mut request, http);
        let mut arguments = self.arguments(http);
        // These are in both the query and the body.
        for Argument { value, element, .. } in
            arguments.iter_mut().filter(|_| request.method == "DELETE")
        {
            if varies(value) {
                let own = self.state(element.text("Argument.value"), "value", "null");
                self.before.push(Step::Set { variable: own.clone(), value: value.expression() });
                *value = Text::placeholder(variable(&own));
            }
        }
        if ["GET", "DELETE", "OPTIONS"].contains(&&*request.method) && !is_whole {
            self.set_query(&mut request, http, &arguments);
        }
        self.set_headers(&mut request, http, scope);
        self.set_content(&mut request, http, &arguments)?;
        let (follows, is_automatic) = (http.is("follow_redirects"), http.is("auto_redirects"));
        if is_automatic && !["GET", "HEAD"].contains(&&*request.method) {
            self.note(sampler, "redirects follow the rules of \"Follow Redirects\", not of \"Redirect Automatically\"");
        }
        request.redirects = (!follows && !is_automatic).then_some(0);
        request.has_resources = http.is("image_parser");
        let filters =
            ["embedded_url_re", "embedded_url_exclude_re", "concurrentDwn"].map(|it| http.text(it));
        if request.has_resources {
            let filtered = if filters[..2] == ["", ""] { "" } else { ", and without the filter" };
            self.note(sampler, &format!("resources are loaded only from the page's own origin, without frames or imports{filtered}"));
        }
        let [response, connect] =
            ["response", "connect"].map(|it| self.known(http, &format!("{it}_timeout")));
        let millis = |text: String| text.parse().ok().filter(|it| (1..=86_400_000).contains(it));
        request.timeout_ms = millis(response?);
        if let Some(millis) = millis(connect?) {
            self.test.share_setting(
                &request.place,
                "connect_timeout",
                Yaml::millis(millis),
                |it| &mut it.http,
            );
        }
        Ok(request)
    }

    /// Whether an element in a scope can be applied to samplers.
    pub(super) fn try_processor(&mut self, element: &Element) -> Result<(), String> {
        let (kind, request) = (element.kind(), &mut Request::default());
        let is_empty_script = element.has_only_comments();
        let result = match kind {
            "UserParameters" => Some(Ok(())),
            _ if self.assignments(element).is_some() => Some(Ok(())),
            _ if is_empty_script => {
                element.ignore();
                Some(Ok(()))
            }
            _ => (self.extractor(element, request).or_else(|| self.assertion(element, request)))
                .or_else(|| self.timer(element).map(|it| it.map(drop))),
        };
        self.before.clear();
        result.unwrap_or_else(|| Err(format!("a {kind} is not translated")))
    }

    /// The steps before a sampler: its pre-processors, then its timers.
    fn preparation(&mut self, scope: &Scope<'e>) -> Vec<Step> {
        let mut steps = Vec::new();
        for element in scope.in_order() {
            match element.kind() == "UserParameters" && !element.is("UserParameters.per_iteration")
            {
                true => steps.extend(self.parameters(element)),
                false => steps.extend(self.assignments(element).into_iter().flatten()),
            }
        }
        for timer in scope.in_order() {
            // Errors were reported when the scope was built.
            let pauses = self.timer(timer).and_then(Result::ok);
            steps.append(&mut self.before);
            steps.extend(pauses.into_iter().flatten());
        }
        steps
    }

    /// Adds the extractors and assertions of a scope to a request.
    pub(super) fn process(&mut self, request: &mut Request, scope: &Scope<'e>, is_http: bool) {
        // Errors were reported when the scope was built.
        scope.in_order().for_each(|it| drop(self.extractor(it, request)));
        scope.in_order().for_each(|it| drop(self.assertion(it, request)));
        self.conclude(request, is_http);
        if !scope.is_irregular && request.keys.iter().all(|it| it.0 != "cache") {
            self.note_certain(request);
        }
    }

    fn http(&mut self, sampler: &'e Element, scope: &Scope<'e>) -> Result<Vec<Step>, String> {
        let mut request = self.request(sampler, scope)?;
        sampler.attribute("testname").clone_into(&mut request.name);
        let clearing = self.use_managers(&mut request, scope);
        let Some(mut request) = self.test.admit_request(request) else { return Ok(Vec::new()) };
        self.process(&mut request, scope, true);
        Ok(clearing.into_iter().chain([request.into()]).collect())
    }

    pub(super) fn sampler(&mut self, sampler: &'e Element, outer: &Scope<'e>) -> Vec<Step> {
        let (kind, (scope, nested)) = (sampler.kind(), self.enabled_scope(sampler, outer));
        nested.into_iter().for_each(|it| self.leave_out(it, "a sampler cannot contain others"));
        let mut steps = self.preparation(&scope);
        sampler.visit();
        let own =
            match kind {
                _ if sampler.is_http() => self.http(sampler, &scope),
                "JDBCSampler" => self.query(sampler, &scope),
                "TestAction" => self.action(sampler).map(Vec::from_iter),
                "DebugSampler" => {
                    sampler.ignore_own();
                    if scope.in_order().any(|it| {
                        it.kind().ends_with("Assertion")
                            || it.kind().ends_with("Extractor")
                            || it.kind() == "JSONPostProcessor"
                    }) {
                        self.note(
                            sampler,
                            "extractors and assertions do not run on the text of a Debug Sampler",
                        );
                    }
                    Ok(Vec::from_iter(self.mentioned.contains(LAST_OK).then(|| Step::Set {
                        variable: LAST_OK.to_owned(),
                        value: "true".to_owned(),
                    })))
                }
                _ => Err(format!("a {kind} is not translated")),
            };
        steps.append(&mut self.before);
        match own {
            Ok(own) => steps.extend(own),
            Err(why) => self.leave_out(sampler, &why),
        }
        if sampler.is_disabled() {
            self.note(sampler, "switched off in the plan; it stands under the condition \"false\"");
            return vec![Step::If { condition: "false".to_owned(), steps }];
        }
        steps
    }
}
