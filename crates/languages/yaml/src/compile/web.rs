//! Requests that depend on an HTML page: `submit` sends one of its forms, and `resources` loads
//! its images, scripts and style sheets.

use hyperscale_expr::PatternKind;
use hyperscale_plan::limits::NAME_CHARS_MAX;
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Action, Call, RequestStep, Step, StepIndex};
use hyperscale_protocol_http::{FromPage, HttpCall, RequestOptions, Submit};

use super::Compiler;
use super::fields::{Fields, items_or_one};
use super::step_context::StepContext;
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::keys::BODIES;
use crate::yaml::{Kind, Node};

/// Appended to the name of a page's step, to name the step that loads its resources.
const RESOURCES_SUFFIX: &str = " (resources)";

impl<'n> Compiler<'n> {
    /// Compiles the value of `submit`, which is a CSS selector, or a mapping with `css` and `add`.
    /// `step` has the other keys of the step.
    pub(super) fn submit(&mut self, node: &'n Node, step: Fields<'n>) -> Option<Submit> {
        self.refuse_keys_beside_submit(step);

        let fields = Fields::of(node);
        let selector = if let Kind::Map(_) = node.kind { fields.get("css")? } else { node };
        if selector.is_null() {
            let draft = Draft::error(selector.span, "the selector of the form is missing");
            let note = "put it in quotes, as in `submit: \"#login\"`: `#` starts a comment";
            self.collector.push_once(draft.note(note).link("forms"));
            return None;
        }

        let css = self.read(Some(selector), Consts::text)?;
        let css = self.valid_pattern(PatternKind::Css, css, selector);
        let css = self.ok_or_report(css.map_err(|draft| draft.link("forms")))?;
        let added = self.named_templates(fields.get("add"));
        Some(Submit { css, cleared: cleared_fields(step), added })
    }

    /// Reports the first key that does not apply to an HTML form.
    fn refuse_keys_beside_submit(&mut self, step: Fields<'n>) {
        let other_bodies = BODIES.into_iter().filter(|body| !["form", "multipart"].contains(body));
        for name in other_bodies.chain(["events"]) {
            if let Some((key, _)) = step.entry(name) {
                let message = format!("`{name}` cannot be combined with `submit`");
                let note = "fill in the form with `form` or `multipart`";
                self.collector.push_once(Draft::error(key.span, message).note(note).link("forms"));
                return;
            }
        }
    }

    /// Returns a request, followed by one for the resources of its page if the step asks for them.
    pub(super) fn with_resources(
        &mut self,
        page: RequestStep,
        fields: Fields<'n>,
        context: &StepContext<'n>,
    ) -> Option<Action> {
        let (key, hosts) = match fields.entry("resources") {
            Some((key, node @ Node { kind: Kind::List(_), .. })) => (key, self.hosts(node)),
            Some((key, node)) if self.read(Some(node), Consts::bool)? => (key, Vec::new()),
            Some(_) | None => return Some(Action::Request(Box::new(page))),
        };

        if self.read(fields.get("page"), Consts::bool) == Some(false) {
            let message = "`resources` cannot be combined with `page: false`";
            let note = "resources are loaded only for the current page; remove one of the two keys";
            self.collector.push_once(Draft::error(key.span, message).note(note).link("steps"));
        }

        let resources = RequestStep {
            step: self.register_resources_step(page.step, key, context)?,
            call: self.resources_call(&page.call, hosts)?,
            checks: Vec::new(),
            captures: Vec::new(),
            timeout: page.timeout,
            retry: None,
        };
        let to_step =
            |request| Step { when: None, name: None, action: Action::Request(Box::new(request)) };
        Some(Action::Group(vec![to_step(page), to_step(resources)]))
    }

    /// Gives the resources metrics of their own, with the name and the tags of their page.
    fn register_resources_step(
        &mut self,
        page: StepIndex,
        key: &Node,
        context: &StepContext<'n>,
    ) -> Option<StepIndex> {
        let page = self.steps.get(page.get())?.clone();
        let page_name = page.name.strip_prefix(&context.prefix)?;
        let mut name: String =
            page_name.chars().take(NAME_CHARS_MAX - RESOURCES_SUFFIX.len()).collect();
        name.push_str(RESOURCES_SUFFIX);

        let index = self.register_step(|_| Some(name), key, Fields::EMPTY, context)?;
        self.steps.get_mut(index.get())?.tags = page.tags;
        Some(index)
    }

    /// Builds the call that loads the resources, with the headers and credentials of their page.
    fn resources_call(&self, page: &Call, hosts: Vec<String>) -> Option<Call> {
        let HttpCall { headers, auth, private, options, .. } = HttpCall::read(page).ok()??;
        let call = HttpCall {
            method: "GET".to_owned(),
            page: Some(FromPage::Resources(hosts)),
            headers,
            auth,
            private,
            redirects: self.defaults.redirects,
            options: RequestOptions { cache: None, ..options },
            ..HttpCall::default()
        };
        Some(call.to_call())
    }

    /// Reads a list of hosts to load resources from. An entry that starts with `!` excludes URLs.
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
}

/// Returns the form fields that a step sets to `[]`, which means that they are not sent.
fn cleared_fields(step: Fields<'_>) -> Vec<String> {
    let forms = step.get("form").map(items_or_one).unwrap_or_default();
    let mut cleared = Vec::new();
    for fields in forms.iter().map(Fields::of).chain([step.below("multipart")]) {
        for (name, _, value) in fields.iter() {
            if matches!(&value.kind, Kind::List(values) if values.is_empty()) {
                cleared.push(name.to_owned());
            }
        }
    }
    cleared
}
