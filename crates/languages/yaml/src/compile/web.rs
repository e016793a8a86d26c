//! Steps of web applications: forms, the resources of a page, and tokens of OAuth 2.0.

use hyperscale_charset::Encoding;
use hyperscale_expr::PatternKind;
use hyperscale_plan::expr::{Expr, Function, Piece, Template, Value};
use hyperscale_plan::limits::NAME_CHARS_MAX;
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Action, RequestStep, Step};
use hyperscale_protocol_http::{
    Auth, Body, Caching, FromPage, HttpCall, Like, OAuth2, RequestOptions, Submit,
};

use super::steps::StepContext;
use super::{Compiler, Fields, items_or_one};
use crate::capabilities::EXCLUDED_RESOURCES;
use crate::diagnostics::Draft;
use crate::keys::BODIES;
use crate::shape::Consts;
use crate::yaml::{Kind, Node};

/// URL-encodes client credentials for the `authorization` header (RFC 6749, section 2.3.1).
fn url_encoded(template: Template) -> Template {
    let encoded = template.0.into_iter().map(|piece| {
        let value = match piece {
            Piece::Text(text) => Expr::Literal(Value::text(&text)),
            Piece::Placeholder(expr) => expr,
        };
        Piece::Placeholder(Expr::Call(Function::UrlEncode, vec![value]))
    });
    Template(encoded.collect())
}

impl<'n> Compiler<'n> {
    /// Compiles the value of `submit`. `step` has the other keys of the step.
    pub(super) fn submit(&mut self, node: &'n Node, step: Fields<'n>) -> Option<Submit> {
        let others = BODIES.into_iter().filter(|body| !["form", "multipart"].contains(body));
        if let Some((name, key)) =
            others.chain(["events"]).find_map(|it| Some((it, step.entry(it)?.0)))
        {
            let draft =
                Draft::error(key.span, format!("`{name}` cannot be combined with `submit`"));
            self.collector
                .push_once(draft.note("fill in the form with `form` or `multipart`").link("forms"));
        }
        let fields = Fields::of(node);
        let selector = if let Kind::Map(_) = node.kind { fields.get("css")? } else { node };
        if selector.is_null() {
            let draft = Draft::error(selector.span, "the selector of the form is missing");
            let note = "put it in quotes, as in `submit: \"#login\"`: `#` starts a comment";
            self.collector.push_once(draft.note(note).link("forms"));
            return None;
        }
        let css = self.read(Some(selector), Consts::text)?;
        let taken = self.consts.budget.take_pattern(&(0..0), PatternKind::Css, &css);
        self.ok_or_report(
            taken.map_err(|error| Draft::error(selector.span, error.message).link("forms")),
        )?;
        let forms = step
            .get("form")
            .into_iter()
            .flat_map(items_or_one)
            .flat_map(|it| Fields::of(it).iter());
        let given = forms.chain(step.below("multipart").iter());
        let cleared =
            given.filter(|(.., value)| matches!(&value.kind, Kind::List(all) if all.is_empty()));
        let cleared = cleared.map(|(name, ..)| name.to_owned()).collect();
        Some(Submit { css, cleared, added: self.named_templates(fields.get("add")) })
    }

    /// A request, followed by one for the resources of its page if the step asks for them.
    pub(super) fn with_resources(
        &mut self,
        request: RequestStep,
        fields: Fields<'n>,
        context: &StepContext<'n, '_>,
    ) -> Option<Action> {
        let (key, hosts) = match fields.entry("resources") {
            Some((key, node @ Node { kind: Kind::List(_), .. })) => (key, self.hosts(node)),
            Some((key, node)) if self.read(Some(node), Consts::bool)? => (key, Vec::new()),
            Some(_) | None => return Some(Action::Request(Box::new(request))),
        };
        let page = self.steps.get(request.step.get())?.clone();
        let name = page.name.strip_prefix(&context.prefix)?.chars().take(NAME_CHARS_MAX - 12);
        let name = format!("{} (resources)", name.collect::<String>());
        let step = self.register_step(|_| Some(name), key, Fields(&[]), context)?;
        self.steps.get_mut(step.get())?.tags = page.tags;
        let HttpCall { headers, auth, options, .. } = HttpCall::read(&request.call).ok()??;
        let call = HttpCall {
            method: "GET".to_owned(),
            page: Some(FromPage::Resources(hosts)),
            headers,
            auth,
            redirects: self.defaults.redirects,
            options: RequestOptions { cache: None, ..options },
            ..HttpCall::default()
        };
        let (call, checks, captures) = (call.to_call(), Vec::new(), Vec::new());
        let resources =
            RequestStep { step, call, checks, captures, timeout: request.timeout, retry: None };
        let step =
            |request| Step { when: None, name: None, action: Action::Request(Box::new(request)) };
        Some(Action::Group(vec![step(request), step(resources)]))
    }

    pub(super) fn request_options(&mut self, fields: Fields<'n>) -> RequestOptions {
        let like = match self.read_choice(fields.get("like").or(self.defaults.like)).as_deref() {
            Some("jmeter") => Like::Jmeter,
            Some("postman") => Like::Postman,
            Some("curl") => Like::Curl,
            _ => Like::Browser,
        };
        let cache = fields.get("cache").and_then(|node| match self.consts.bool(node) {
            Ok(is_on) => is_on.then_some(Caching::WhileFresh),
            Err(_) => self.read_choice(Some(node)).map(|_| Caching::Revalidate),
        });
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
        let ignores_cookies = self.read(fields.get("cookies"), Consts::bool) == Some(false);
        RequestOptions { like, charset, ignores_cookies, cache }
    }

    fn hosts(&mut self, list: &'n Node) -> Vec<String> {
        let hosts = self.read(Some(list), Consts::texts).unwrap_or_default();
        for (host, node) in &hosts {
            if let Some(pattern) = host.strip_prefix('!') {
                self.resource_exclusion(pattern, node);
            } else if host.contains(['/', ':', '*', ' ']) {
                let draft =
                    Draft::error(node.span, format!("`{}` is not a host name", shorten(host)))
                        .note("write only the name, such as `cdn.example.com`")
                        .note("to exclude URLs, write a pattern such as `\"!*/ads/*\"`");
                self.collector.push_once(draft.link("steps"));
            }
        }
        hosts.into_iter().map(|(host, _)| host).collect()
    }

    /// Refuses a pattern that would silently exclude nothing.
    fn resource_exclusion(&mut self, pattern: &str, node: &Node) {
        self.needs.insert(EXCLUDED_RESOURCES);

        let starts = ["*", "/", "http://", "https://"];
        let can_match = starts.iter().any(|start| pattern.starts_with(*start));
        let is_regex =
            pattern.contains(['\\', '|']) || pattern.contains("/.*") || pattern.ends_with('$');
        if !can_match || is_regex {
            let message = format!("`{}` is not a pattern for a URL or a path", shorten(pattern));
            let note = "use `*` for any text, as in `\"!*/ads/*\"` or `\"!*.png\"`";
            self.collector.push_once(Draft::error(node.span, message).note(note).link("steps"));
        }
    }

    pub(super) fn oauth2(
        &mut self,
        key: &Node,
        node: &'n Node,
        context: &StepContext<'n, '_>,
    ) -> Option<Auth> {
        let fields = Fields::of(node);
        let has = |name| fields.get(name).is_some();
        let (grant, problem) = match (has("user"), has("password"), has("refresh_token")) {
            (true, true, false) => ("password", None),
            (false, false, true) => ("refresh_token", None),
            (false, false, false) if has("client_id") && has("client_secret") => {
                ("client_credentials", None)
            }
            _ => (
                "",
                Some(
                    "specify `client_id` and `client_secret`, `user` and `password`, or `refresh_token`",
                ),
            ),
        };
        let lacks_id = has("client_secret") && !has("client_id");
        if let Some(problem) =
            problem.or(lacks_id.then_some("`client_secret` requires `client_id`"))
        {
            self.collector.push_once(Draft::error(key.span, problem).link("oauth"));
            return None;
        }
        for name in ["client_secret", "password", "refresh_token"] {
            let is_written = |node: &&Node| node.as_text().is_some_and(|text| !text.contains("${"));
            if let Some(node) = fields.get(name).filter(is_written) {
                self.warn_of_literal_secret(node.span, &format!("`{name}`"));
            }
        }
        let is_basic = has("client_secret")
            && self.read_choice(fields.get("client_auth")).as_deref() != Some("body");
        let mut form = vec![("grant_type".to_owned(), Template::literal(grant))];
        let mut auth = None;
        let mut names = vec!["user", "password", "refresh_token", "scope"];
        if is_basic {
            let user = url_encoded(self.template(fields.get("client_id")?)?);
            let password = url_encoded(self.template(fields.get("client_secret")?)?);
            auth = Some(Auth::Basic { user, password });
        } else {
            names.extend(["client_id", "client_secret"]);
        }
        for (name, node) in names.into_iter().filter_map(|name| Some((name, fields.get(name)?))) {
            form.push((
                if name == "user" { "username" } else { name }.to_owned(),
                self.template(node)?,
            ));
        }
        form.extend(self.named_templates(fields.get("params")));
        let url = self.url(fields.get("token_url")?)?;
        let grant = HttpCall {
            method: "POST".to_owned(),
            base: self.base_of(&url),
            url,
            headers: vec![("accept".to_owned(), Template::literal("application/json"))],
            body: Body::Form(form),
            auth,
            redirects: self.defaults.redirects,
            ..HttpCall::default()
        };
        let is_shared = self.read(fields.get("shared"), Consts::bool).unwrap_or(false);
        let step = self.register_workflow_step("oauth2 token", key, context)?;
        Some(Auth::OAuth2(Box::new(OAuth2 { step, is_shared, grant })))
    }
}
