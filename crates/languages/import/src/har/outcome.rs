//! Derives checks from the recorded outcome of each request.
//!
//! Many applications refuse a login or another write with status 200, so the status proves little.
//! A write must also be redirected as recorded ([`destination`]), leave its form behind, or get the
//! recorded kind of reply ([`reply`]). No check contains a value that can differ between VUs
//! ([`varying`]), and the engine evaluates the conditions on the recording first ([`proof`]).
//!
//! A refusal can also be redirected like a success. Then only the page tells them apart, by its
//! [`messages`] or by the [`typed_text`].

mod destination;
mod messages;
mod proof;
mod refusal;
mod reply;
mod typed_text;
mod varying;

use hyperscale_protocol_http::REDIRECTS_MAX;

use self::destination::Destination;
use self::proof::{Prover, is_false};
use self::reply::Reply;
use self::typed_text::Pages;
pub(crate) use self::typed_text::require_typed_texts;
use self::varying::VaryingValues;
use crate::capture::Check;
use crate::correlate::response::Response;
use crate::expression::string_literal;
use crate::model::Test;
use crate::names::is_token_name;
use crate::recording::exchange::Exchange;
use crate::request::{Body, Request};

const REFUSED_WRITE: &str = "the server refused a write during the recording, so its step passes \
                             when it is refused again; record a successful write, or remove the step";
const IS_REDIRECTED: &str = "redirected()";
const NO_LOGIN_FORM: &str = r#"css("input[type=password]") == null"#;
/// Number of a form's fields that are tried as a sign of the form.
const FIELDS_MAX: usize = 8;

/// Makes the request follow as many redirects as were recorded, and expect the recorded status.
pub(super) fn add_checks(request: &mut Request, exchange: &Exchange<'_>) {
    // The test has no cache, so it gets the whole response.
    let status = if exchange.status() == 304 { 200 } else { exchange.status() };
    request.checks.push(format!("status == {status}").into());

    if exchange.is_redirected() {
        request.redirects = Some((exchange.hops.len() - 1).min(REDIRECTS_MAX as usize));
    }
}

/// Adds the checks that tell success from refusal, and lists the writes that have none. Reads get
/// the few checks that they share with writes.
pub(super) fn check_writes(
    exchanges: &[Exchange<'_>],
    requests: &mut [Request],
    test: &mut Test<'_>,
) {
    let mut session = Session {
        prover: Prover::new(requests),
        varying: VaryingValues::default(),
        pages: Pages::default(),
        login_page: None,
    };
    let mut current_page = None;

    for (index, (exchange, request)) in exchanges.iter().zip(requests).enumerate() {
        session.varying.learn(request, exchange);

        if matches!(request.method.as_str(), "GET" | "HEAD" | "OPTIONS") {
            session.check_read(request, exchange);
        } else if refusal::is_refused(exchange) {
            // A refusal does not show what a success looks like, so only its status is checked.
            if !refusal::is_challenge(exchange, &exchanges[index + 1..]) {
                test.report.note_difference(&exchange.place, REFUSED_WRITE);
                test.report.refused_writes.push(exchange.place.clone());
            }
        } else {
            let form_page = request.submit.as_ref().and_then(|form| exchanges.get(form.page));
            let evidence = session.check_write(request, exchange, form_page.or(current_page));
            // The test still does what was recorded, so `--strict` accepts this.
            if let Some(advice) = evidence.advice() {
                test.report.remark(&exchange.place, advice);
            }
        }

        if exchange.is_page() {
            session.pages.add(request, exchange);
            current_page = Some(exchange);
        }
    }
}

/// How well the checks of a write tell success from refusal, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    Missing,
    /// The write redirects to a page that the user has already seen, as a refusal might.
    RedirectOnly,
    Sufficient,
}

impl Evidence {
    const fn advice(self) -> Option<&'static str> {
        match self {
            Self::Missing => Some(
                "no check tells whether the server accepts or refuses a write; add a `check` for \
                 something that only a success shows",
            ),
            Self::RedirectOnly => Some(
                "a write redirects to an earlier page, and a refusal that does so too would \
                 pass; add a `check` for something that only a success shows",
            ),
            Self::Sufficient => None,
        }
    }
}

/// What the recording has shown before the request that is being checked.
struct Session<'a> {
    prover: Prover,
    varying: VaryingValues,
    pages: Pages,
    /// The first page with a password field from which a write was sent.
    login_page: Option<Response<'a>>,
}

impl<'a> Session<'a> {
    fn check_read(&self, request: &mut Request, exchange: &Exchange<'_>) {
        let mut conditions = Vec::new();
        if exchange.is_redirected()
            && let Some(destination) = Destination::new(exchange.url(), &self.varying)
        {
            conditions.push(destination.path_condition());
        }
        conditions.extend(reply::success_flags(&exchange.text));

        let proven = self.prover.admit_all(conditions, &Response::recorded(exchange));
        for condition in proven {
            add_check(request, condition.into());
        }
    }

    /// `page` is the page from which the write was sent. It serves as an example of a refusal.
    fn check_write(
        &mut self,
        request: &mut Request,
        exchange: &Exchange<'_>,
        page: Option<&'a Exchange<'a>>,
    ) -> Evidence {
        let response = Response::recorded(exchange);
        // A refusal does not come with a status such as 201 or 204.
        let has_telling_status = matches!(exchange.status(), 201..=205);
        let mut evidence =
            if has_telling_status { Evidence::Sufficient } else { Evidence::Missing };

        if exchange.is_redirected() {
            evidence = evidence.max(self.check_redirect(request, exchange, page));
        }

        // Scripts also get JSON and plain words under the media type of HTML.
        let is_html = exchange.media_type().contains("html")
            && exchange.text.contains('<')
            && !exchange.text.trim_start().starts_with(['{', '[']);
        if !is_html {
            return evidence.max(self.check_reply(request, exchange, &response));
        }

        let page_url = page.map(Exchange::url);
        let Some(page) = page.map(Response::recorded) else { return evidence };
        if let Some(condition) = self.form_absence(request, &page, &response) {
            add_named_check(request, "form is gone", &[condition]);
            // A fragment for a script may lack the form after a refusal too.
            if exchange.is_page() {
                evidence = Evidence::Sufficient;
            }
        }

        // A refused login shows its form again, and the page after a login may have messages that
        // concern only one account.
        let has_login = is_false(NO_LOGIN_FORM, &page) != is_false(NO_LOGIN_FORM, &response);
        if exchange.is_redirected() && !has_login {
            if self.check_content(request, exchange, &page, &response) {
                evidence = Evidence::Sufficient;
            } else if self.pages.has_url(exchange.url()) && page_url != Some(exchange.url()) {
                // The form would be gone after a refusal too.
                evidence = Evidence::RedirectOnly;
            }
        }

        if self.login_page.is_none() && is_false(NO_LOGIN_FORM, &page) {
            self.login_page = Some(page);
        }
        self.exclude_login_page(request, &response);
        evidence
    }

    /// Adds checks on the page to which a write has led. Returns whether one of them requires a
    /// sign of success. The lack of an error message is not enough, because its markup is a guess.
    fn check_content(
        &self,
        request: &mut Request,
        exchange: &Exchange<'_>,
        page: &Response<'_>,
        response: &Response<'_>,
    ) -> bool {
        // A message that the form's page has too may be permanent.
        let success = messages::success_conditions()
            .find(|condition| is_false(condition, page) && self.prover.admit(condition, response));
        add_named_check(request, "page must show a success message", success.as_slice());
        if success.is_some() {
            return true;
        }

        if self.pages.is_created(exchange.url()) {
            request.shown_field = typed_text::newly_shown_field(request, page, response);
        }
        if request.shown_field.is_some() {
            return true;
        }

        let no_error = messages::no_error_condition(response);
        if self.prover.admit(&no_error, response) {
            add_named_check(request, "page must show no error message", &[no_error]);
        }
        false
    }

    fn check_redirect(
        &self,
        request: &mut Request,
        exchange: &Exchange<'_>,
        page: Option<&Exchange<'_>>,
    ) -> Evidence {
        add_named_check(request, "is redirected", &[IS_REDIRECTED.to_owned()]);
        let Some(destination) = Destination::new(exchange.url(), &self.varying) else {
            return Evidence::Missing;
        };

        let origin = page.and_then(|page| Destination::new(page.url(), &self.varying));
        let conditions = destination.conditions(origin.as_ref());
        let conditions = self.prover.admit_all(conditions, &Response::recorded(exchange));
        add_named_check(request, &format!("leads to {}", destination.label), &conditions);

        let accepts_origin = page
            .map(Response::recorded)
            .is_some_and(|page| !conditions.iter().any(|condition| is_false(condition, &page)));
        if accepts_origin { Evidence::RedirectOnly } else { Evidence::Sufficient }
    }

    fn check_reply(
        &self,
        request: &mut Request,
        exchange: &Exchange<'_>,
        response: &Response<'_>,
    ) -> Evidence {
        let reply = Reply::new(&exchange.text, &self.varying);
        let success = self.prover.admit_all(reply.success, response);
        let mut no_error = self.prover.admit_all(reply.no_error, response);

        let rpc_condition = super::rpc::no_error_condition(exchange)
            .filter(|condition| self.prover.admit(condition, response));
        if let Some(condition) = rpc_condition
            && !no_error.iter().any(|known| known == condition)
        {
            no_error.push(condition.to_owned());
        }
        add_named_check(request, "response must confirm success", &success);
        add_named_check(request, "response must have no error", &no_error);

        // A refusal can have any shape, so the lack of the usual error members is not enough.
        let has_error_check = reply.has_blank_error && !no_error.is_empty();
        if has_error_check || rpc_condition.is_some() || !success.is_empty() {
            Evidence::Sufficient
        } else {
            Evidence::Missing
        }
    }

    /// Returns a condition that is false on the page with the form, and true after the write.
    fn form_absence(
        &self,
        request: &Request,
        page: &Response<'_>,
        response: &Response<'_>,
    ) -> Option<String> {
        let mut fields: Vec<&str> = match &request.body {
            Body::Form(fields) => fields.iter().map(|(name, _)| name.as_str()).collect(),
            Body::Multipart(parts) => parts.iter().map(|(name, _)| name.as_str()).collect(),
            _ => Vec::new(),
        };
        // Other forms, which another account may see, have the same token field.
        fields.sort_by_key(|name| is_token_name(name));

        // Fields come first, because the form's selector is unique only on the form's own page.
        fields
            .into_iter()
            .filter(|name| !name.contains(['\'', '\\']))
            .take(FIELDS_MAX)
            .map(|name| format!("form [name='{name}']"))
            .chain(request.submit.iter().map(|form| form.selector.clone()))
            .map(|selector| format!("css({}) == null", string_literal(&selector)))
            .find(|absence| is_false(absence, page) && self.prover.admit(absence, response))
    }

    /// Adds a check against the login page, which a VU without a session gets, unless another
    /// check already fails on that page.
    fn exclude_login_page(&self, request: &mut Request, response: &Response<'_>) {
        let Some(login_page) = &self.login_page else { return };

        // A VU can reach the login page by a redirect, even if the user did not.
        let mut others = request.checks.iter().filter(|check| check.condition != IS_REDIRECTED);
        let is_excluded = others.any(|check| is_false(&check.condition, login_page));
        if !is_excluded && self.prover.admit(NO_LOGIN_FORM, response) {
            add_named_check(request, "asks for no login", &[NO_LOGIN_FORM.to_owned()]);
        }
    }
}

/// Adds one check that requires all of the conditions, if there are any.
fn add_named_check(request: &mut Request, name: &str, conditions: &[String]) {
    if !conditions.is_empty() {
        let check = Check::from(conditions.join(" && "));
        add_check(request, Check { name: Some(name.to_owned()), ..check });
    }
}

/// Adds a check before that of the status. A run reports the last check that fails, and a wrong
/// status explains the failures of all others.
fn add_check(request: &mut Request, check: Check) {
    let position = request.checks.len().saturating_sub(1);
    request.checks.insert(position, check);
}
