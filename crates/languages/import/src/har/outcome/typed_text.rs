//! Requires that a page shows the text which a write has added to it.
//!
//! This is reliable only on a page that the VU has created. On a shared page, other VUs can push
//! the text to another part of a list, overwrite it, or add the same text.

use std::collections::BTreeSet;

use url::Url;

use super::add_named_check;
use super::proof::{is_false, is_true};
use crate::correlate::response::Response;
use crate::expression::string_literal;
use crate::model::Test;
use crate::names::is_secret;
use crate::recording::exchange::Exchange;
use crate::request::Request;
use crate::text::Slot;

/// The pages that the recording has shown so far.
#[derive(Default)]
pub(super) struct Pages {
    urls: BTreeSet<String>,
    paths: BTreeSet<String>,
    created_paths: BTreeSet<String>,
}

impl Pages {
    /// Adds a page. A write has created it if its path is new and has an ID, and if its heading has
    /// the typed text. The request does not change.
    pub(super) fn add(&mut self, request: &mut Request, exchange: &Exchange<'_>) {
        let Ok(url) = Url::parse(exchange.url()) else { return };
        self.urls.insert(exchange.url().to_owned());

        let is_new = self.paths.insert(url.path().to_owned());
        let has_id = url.path().contains(|c: char| c.is_ascii_digit());
        if !(is_new && has_id && exchange.is_mutation() && exchange.is_redirected()) {
            return;
        }

        let response = Response::recorded(exchange);
        for TypedText { literal, .. } in typed_texts(request) {
            let in_heading = format!(r#"css_all("title, h1").join(" ").contains({literal})"#);
            if is_true(&in_heading, &response) {
                self.created_paths.insert(url.path().to_owned());
            }
        }
    }

    pub(super) fn has_url(&self, url: &str) -> bool {
        self.urls.contains(url)
    }

    pub(super) fn is_created(&self, url: &str) -> bool {
        Url::parse(url).is_ok_and(|url| self.created_paths.contains(url.path()))
    }
}

/// Returns a field whose text is in the response, but was not on the page with the form.
pub(super) fn newly_shown_field(
    request: &mut Request,
    page: &Response<'_>,
    response: &Response<'_>,
) -> Option<String> {
    typed_texts(request).into_iter().find_map(|TypedText { field, literal }| {
        let condition = presence(&literal);
        (is_false(&condition, page) && is_true(&condition, response)).then_some(field)
    })
}

/// Adds the check for each [`Request::shown_field`]. The typed values must be variables by now, so
/// that a check follows the user's edits.
pub(crate) fn require_typed_texts(test: &mut Test<'_>) {
    for workflow in &mut test.workflows {
        workflow.each_step(&mut |step| {
            let Some(request) = step.http_request() else { return };
            let Some(field) = request.shown_field.take() else { return };

            let mut conditions = Vec::new();
            request.visit_texts(&mut |slot, name, text| {
                if matches!(slot, Slot::Form) && name == field {
                    conditions.push(presence(&text.string_expression()));
                }
            });
            // The recording may show only one value of a repeated field.
            add_named_check(request, "page must show the typed text", &[conditions.join(" || ")]);
        });
    }
}

struct TypedText {
    field: String,
    /// The text, as a string literal for an expression.
    literal: String,
}

/// Returns the texts of several words that a form sends. One word could be on a page by chance.
fn typed_texts(request: &mut Request) -> Vec<TypedText> {
    let mut texts = Vec::new();
    let Some(form) = request.submit.clone() else { return texts };

    request.visit_texts(&mut |slot, field, text| {
        let is_typed = matches!(slot, Slot::Form) && form.is_typed(field) && !is_secret(field);
        if is_typed && let Some(text) = text.as_literal().filter(|text| text.trim().contains(' ')) {
            texts.push(TypedText { field: field.to_owned(), literal: string_literal(text) });
        }
    });
    texts
}

fn presence(expression: &str) -> String {
    format!("html_decode(body).contains({expression})")
}
