//! HTTP requests. This module puts together the parts that its sibling modules compile, such as
//! the URL, the headers and the body.

use hyperscale_charset::Encoding;
use hyperscale_plan::expr::Template;
use hyperscale_plan::units::shorten;
use hyperscale_plan::{RequestStep, StepIndex};
use hyperscale_protocol::sse::{EventLimit, pointer_of};
use hyperscale_protocol_http::{
    Caching, ClientRules, FromPage, HttpCall, REDIRECTS_MAX, RequestOptions, Submit, is_method,
};

use super::Compiler;
use super::credential_origins::origin_of_template;
use super::expressions::fill_placeholders;
use super::fields::Fields;
use super::graphql::operation_name;
use super::headers::add_content_type;
use super::schema::Route;
use super::step_context::{StepContext, WrittenStep};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::keys::METHODS;
use crate::yaml::Node;

/// The method and the URL of a request.
struct RequestLine<'n> {
    method: Template,
    /// `None` after an error. The rest of the step is still compiled, to report its errors too.
    url: Option<Template>,
    url_node: &'n Node,
    /// The HTML form that a `submit` step sends.
    form: Option<Submit>,
}

impl<'n> Compiler<'n> {
    /// Compiles a step whose action is a method such as `get`, or `http`, or `submit`.
    pub(super) fn http_request(
        &mut self,
        step: WrittenStep<'n>,
        context: &mut StepContext<'n>,
    ) -> Option<RequestStep> {
        let fields = step.fields;
        let line = self.request_line(step)?;
        let default_name = |compiler: &mut Self| compiler.default_request_name(step, &line);
        // The index identifies the step's name, under which its metrics are recorded.
        let index = self.register_step(default_name, step.key, fields, context);
        let timeout = self.request_timeout(fields, context);
        let redirects = self.own_or_default(fields.get("redirects"), self.defaults.redirects_node);
        let redirects = self.read_integer(redirects, 0, REDIRECTS_MAX);

        // The headers, the credentials, and the timeout include what the step inherits from
        // `defaults`.
        let mut headers = self.headers(fields);
        let query = self.parameters(fields.get("query"));
        let body = self.body(fields, &mut headers).unwrap_or_default();
        add_content_type(&mut headers, &body, fields);
        let auth = self.request_auth(fields, &mut headers, context);
        let private = self.private_parts(fields, &headers, auth.is_some());

        // A step without an index has an error, so any index will do to validate its checks.
        let index_for_checks = index.unwrap_or(StepIndex(0));
        let route = line.url.as_ref().map(|url| Route {
            method: fill_placeholders(&line.method, "{}"),
            url: fill_placeholders(url, "{}"),
        });
        let mut checks = self.checks(index_for_checks, fields.get("check"), route.as_ref());
        // GraphQL reports errors with status 200, so a `graphql` body gets a check for them, unless
        // the step has its own.
        checks.extend(self.implied_graphql_check(index_for_checks, fields));
        let captures = self.captures(fields.below("capture"));
        // The protocol's name decides which error codes `retry.on` accepts.
        let retry = fields.get("retry").map(|node| self.retry(node, "http"));
        let events = self.event_limit(fields);

        let url = line.url?;
        if private.as_ref().is_some_and(|parts| parts.has_defaults()) {
            self.inheriting_steps.add(line.url_node.span, origin_of_template(&url));
        }

        // `to_call` converts the request to the form in which a plan stores calls of all protocols.
        let call = HttpCall {
            // A method with placeholders goes into `method_from`, which takes precedence.
            method: line.method.as_literal().unwrap_or("GET").to_owned(),
            method_from: line.method.as_literal().is_none().then_some(line.method),
            // Only a URL that starts with a placeholder has a base, in case it turns out relative.
            base: self.base_of(&url),
            url,
            headers,
            query,
            body,
            auth,
            private,
            redirects: redirects.unwrap_or(self.defaults.redirects),
            events,
            page: line.form.map(FromPage::Form),
            options: self.request_options(fields),
        }
        .to_call();
        // This adds any metrics of this kind of call to the plan, so that thresholds can use them.
        self.register_protocol_metrics(&call);
        Some(RequestStep { step: index?, call, checks, captures, timeout, retry })
    }

    fn request_line(&mut self, step: WrittenStep<'n>) -> Option<RequestLine<'n>> {
        if step.action == "submit" {
            // The form on the page supplies the real method and URL while the test runs.
            let form = self.submit(step.value, step.fields);
            let url = form.is_some().then(Template::default);
            let method = Template::literal("POST");
            return Some(RequestLine { method, url, url_node: step.value, form });
        }

        let (method, url_node) = if METHODS.contains(&step.action) {
            (Template::literal(&step.action.to_uppercase()), step.value)
        } else {
            let http = Fields::of(step.value);
            (self.method(http.get("method")?)?, http.get("url")?)
        };
        Some(RequestLine { method, url: self.url(url_node), url_node, form: None })
    }

    fn method(&mut self, node: &Node) -> Option<Template> {
        let method = self.template(node)?;
        if method.as_literal().is_some_and(|method| !is_method(method)) {
            self.error(node.span, "invalid method; a method is a word such as `PURGE`");
            return None;
        }
        Some(method)
    }

    /// Returns a name such as `GET /products/{}`, `POST /graphql Product` or `submit #login`.
    fn default_request_name(
        &mut self,
        step: WrittenStep<'n>,
        line: &RequestLine<'n>,
    ) -> Option<String> {
        if step.action == "submit" {
            return Some(format!("submit {}", line.form.as_ref()?.css));
        }

        // The URL is compiled again, because `line.url` has the target in front of it.
        let url = self.template(line.url_node)?;
        let name = format!("{} {}", shown_in_name(&line.method), shown_in_name(&url));
        Some(match operation_name(step.fields.below("graphql")) {
            Some(operation) => format!("{name} {operation}"),
            None => name,
        })
    }

    /// Reads `events`, which says when to stop reading a stream of server-sent events.
    fn event_limit(&mut self, step: Fields<'n>) -> Option<EventLimit> {
        let fields = Fields::of(step.get("events")?);
        let until = self.read(fields.get("until"), Consts::text).filter(|text| !text.is_empty());
        let count = self.read_integer(fields.get("count"), 1, u32::MAX);

        let mut having = fields.get("having").and_then(|node| self.json_pointer(node));
        // GraphQL ends a stream with an event that has no JSON, and that must not count.
        if having.is_none() && step.has("graphql") {
            having = Some(EventLimit::ANY_RESULT.to_owned());
        }
        Some(EventLimit { until, count: count.map(u64::from), having })
    }

    fn json_pointer(&mut self, having: &Node) -> Option<String> {
        let pointer = pointer_of(&self.read(Some(having), Consts::text)?);
        if pointer.is_none() {
            let message = "`having` takes names and indexes, such as `$.choices[0].text`";
            self.error(having.span, message);
        }
        pointer
    }

    /// Reads which client the request imitates, and how it treats the cache, charsets, cookies and
    /// the current page.
    fn request_options(&mut self, fields: Fields<'n>) -> RequestOptions {
        // Clients differ in their rules for redirects and for the values in requests.
        let like = self.own_or_default(fields.get("like"), self.defaults.like);
        let like = match self.read_choice(like).as_deref() {
            Some("jmeter") => ClientRules::Jmeter,
            Some("postman") => ClientRules::Postman,
            Some("curl") => ClientRules::Curl,
            _ => ClientRules::Browser,
        };

        // `cache` is a boolean, or the word `revalidate`. With `true`, the request is skipped while
        // its response is fresh. With `revalidate`, it is always sent, with the validators of the
        // last response. Only GET requests use the cache, and each VU has its own.
        let cache = fields.get("cache").and_then(|node| match self.consts.bool(node) {
            Ok(is_on) => is_on.then_some(Caching::WhileFresh),
            Err(_) => self.read_choice(Some(node)).map(|_| Caching::Revalidate),
        });

        // The charset encodes the request's query, and its form or text body.
        let charset = fields.get("charset").and_then(|node| {
            let label = self.read(Some(node), Consts::text)?;
            if Encoding::named(&label).is_none() {
                let draft =
                    Draft::error(node.span, format!("unknown charset `{}`", shorten(&label)));
                self.collector
                    .push_once(draft.note("examples: `iso-8859-1`, `shift_jis`").link("steps"));
            }
            Some(label)
        });

        // Such a request neither sends the VU's cookies nor stores new ones.
        let ignores_cookies = self.read(fields.get("cookies"), Consts::bool) == Some(false);

        let referer = self.own_or_default(None, self.defaults.referer);
        let sends_referer = self.read(referer, Consts::bool) == Some(true);
        let stays_on_page = self.read(fields.get("page"), Consts::bool) == Some(false);
        RequestOptions { like, charset, ignores_cookies, cache, sends_referer, stays_on_page }
    }
}

/// Renders a URL without its scheme, or a method, with `{}` for each placeholder.
fn shown_in_name(template: &Template) -> String {
    let text = fill_placeholders(template, "{}");
    match text.split_once("://") {
        Some((_, rest)) if rest.contains('/') => rest.to_owned(),
        Some((_, rest)) => format!("{rest}/"),
        None => text,
    }
}
