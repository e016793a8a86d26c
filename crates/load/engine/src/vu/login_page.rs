//! Recognizes requests that a server has redirected to its login page.
//!
//! Such a response has the status 200, and is fast, but the application has done no work for it. A
//! journey may begin on the login page, so a VU's first visit is not a failure. Any further one is,
//! unless the VU has submitted something in between.

use hyperscale_protocol::{KeptResponse, readable_body};

use crate::vu::in_flight::InFlight;

/// The cause of these requests in the table of errors.
pub(crate) const LOGIN_PAGE: &str = "redirected to a login page";

/// The last segment of a login page's path ends with one of these, apart from punctuation.
const LOGIN_NAMES: [&str; 3] = ["login", "logon", "signin"];
/// These requests normally lead to a login page.
const EXIT_NAMES: [&str; 6] = ["logout", "logoff", "signout", "signup", "register", "password"];

/// The request that a test has made, and the response at the end of its redirects.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Visit<'a> {
    pub(crate) method: &'a str,
    pub(crate) url: &'a str,
    /// Present if at least one redirect was followed.
    pub(crate) after_redirects: Option<&'a KeptResponse>,
}

impl InFlight {
    /// Whether the VU has seen a login page, and has submitted nothing since.
    #[inline]
    pub(crate) fn is_signed_out(&self) -> bool {
        self.waiter.as_ref().is_some_and(|waiter| waiter.is_signed_out().get())
    }

    /// Notes where a successful request has ended, and returns a message if that makes it a failure.
    #[cold]
    pub(crate) fn login_page_failure(&self, visit: Visit<'_>) -> Option<String> {
        let plan = self.run.plan();
        let is_signed_out = self.waiter.as_ref()?.is_signed_out();
        if plan.policies.fails_only_by_thresholds {
            return None;
        }

        let Some(page) = visit.unexpected_login_page() else {
            is_signed_out.update(|is_signed_out| is_signed_out && visit.is_read());
            return None;
        };

        let mut checks = plan.checks.iter().filter(|check| check.step == self.step);
        if checks.any(|check| is_about_login(&check.name)) {
            return None;
        }

        let is_first_visit = !is_signed_out.replace(true);
        (!is_first_visit || !self.may_sign_in())
            .then(|| format!("{LOGIN_PAGE}, {page}; sign in first, or renew the session"))
    }

    /// Whether the workflow has another request that could sign in. A script may have any.
    fn may_sign_in(&self) -> bool {
        let plan = self.run.plan();
        let workflow = self.run.work.workflow();
        plan.policies.records_own_metrics
            || plan.policies.names_requests_at_run_time
            || plan.steps.iter().filter(|step| step.workflow == workflow).count() > 1
    }
}

impl<'a> Visit<'a> {
    fn is_read(self) -> bool {
        matches!(self.method, "GET" | "HEAD" | "OPTIONS")
    }

    /// The path of the login page, if the request has ended there although it asked for another page.
    fn unexpected_login_page(self) -> Option<&'a str> {
        let response = self.after_redirects?;
        let [asked, reached] = [self.url, &response.url].map(path_of);

        let asked_name = letters_of(asked);
        let is_expected = EXIT_NAMES.iter().any(|name| asked_name.contains(name))
            || (self.is_read() && is_login_path(asked));
        // A page that has only moved, for example to `/en/shop`, may have a box for signing in.
        let has_only_moved = reached.contains(asked.trim_end_matches('/'));

        let is_login_page =
            || is_login_path(reached) || (!has_only_moved && has_login_form(response));
        (!is_expected && is_login_page()).then_some(reached)
    }
}

/// The path of an absolute URL.
fn path_of(url: &str) -> &str {
    let without_query = url.split(['?', '#']).next().unwrap_or_default();
    let after_scheme = without_query.split_once("://").map_or(without_query, |(_, rest)| rest);
    after_scheme.find('/').map_or("/", |start| &after_scheme[start..])
}

fn letters_of(text: &str) -> String {
    text.chars()
        .filter(char::is_ascii_alphabetic)
        .map(|letter| letter.to_ascii_lowercase())
        .collect()
}

fn is_login_path(path: &str) -> bool {
    let file = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let name = letters_of(file.split(['.', ';']).next().unwrap_or_default());
    LOGIN_NAMES.iter().any(|login| name.ends_with(login))
}

/// A form for changing a password has several such fields.
fn has_login_form(response: &KeptResponse) -> bool {
    if !response.header("content-type").is_some_and(|kind| kind.contains("html")) {
        return false;
    }

    let (body, _) = readable_body(response);
    let page = String::from_utf8_lossy(&body);
    let is_type = |before: &str| before.trim_end_matches(['"', '\'']).ends_with("type=");
    page.match_indices("password").filter(|(at, _)| is_type(&page[..*at])).count() == 1
}

/// Whether the name of a check, which is its condition by default, shows that it expects such a page.
fn is_about_login(check: &str) -> bool {
    let name = letters_of(check);
    LOGIN_NAMES.iter().chain(&["password", "redirected"]).any(|word| name.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORM: &str = r#"<form><input type="password"></form>"#;

    #[test]
    fn a_login_page_is_known_by_its_path_or_its_form() {
        let rows = [
            ("GET", "/cart", "/login?next=/cart", "", true),
            ("POST", "/cart", "/users/sign_in", "", true),
            ("GET", "/", "/wp-login.php", "", true),
            ("GET", "/cart", "/welcome", FORM, true),
            ("POST", "/login", "/login?error", FORM, true),
            ("GET", "/cart", "/welcome", "<p>Forgot your password?</p>", false),
            ("GET", "/cart", "/en/cart/", FORM, false),
            ("GET", "/", "/en/", FORM, false),
            ("GET", "/login", "/login/", FORM, false),
            ("POST", "/login", "/login/success", "", false),
            ("POST", "/sign-out", "/login", FORM, false),
            ("POST", "/register", "/login", FORM, false),
            ("POST", "/contract", "/signing", "", false),
        ];

        for (method, asked, reached, body, expected) in rows {
            let response = KeptResponse {
                head: b"HTTP/1.1 200 OK\r\ncontent-type: text/html\r\n\r\n".to_vec(),
                body: body.into(),
                url: format!("http://shop.test{reached}"),
                ..KeptResponse::default()
            };
            let url = &format!("http://shop.test{asked}");

            let page =
                Visit { method, url, after_redirects: Some(&response) }.unexpected_login_page();

            assert_eq!(page.is_some(), expected, "{method} {asked} to {reached}");
        }
    }
}
