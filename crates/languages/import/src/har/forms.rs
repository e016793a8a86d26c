//! Turns the requests that came from HTML forms into `submit` steps.
//!
//! Such a step reads the form from the VU's current page, so its hidden fields need no correlation.
//! A request is converted only if [`selector`] can name the form in any session, and [`changes`]
//! shows that the engine would send the recorded fields. Any other request stays as it is.

mod changes;
mod current_page;
mod naming;
mod selector;

use std::collections::BTreeMap;

use hyperscale_expr::{ControlKind, ControlOutline, Document, FormOutline};
use url::Url;

use self::changes::{Changes, RecordedForm};
use self::naming::{Titles, UserText};
use crate::model::Test;
use crate::recording::exchange::Exchange;
use crate::request::{Body, Request, Submission};

/// Maximum number of responses in which a request's form is looked for.
const SOURCES_MAX: usize = 5;
/// Maximum number of forms with the same action that are considered for a request.
const CANDIDATES_MAX: usize = 32;
/// Each attempt searches the whole page, so this limit per page keeps the import's time linear.
const ATTEMPTS_MAX: usize = 100;

/// Converts the requests that came from forms, names steps after buttons and page titles, and
/// decides which responses become the VU's page. `requests` and `exchanges` correspond by index.
pub(super) fn recognize(exchanges: &[Exchange<'_>], requests: &mut [Request], test: &mut Test<'_>) {
    let titles = Titles::of(exchanges);
    let mut user_text = UserText::default();
    // The VU's current page, and the fragments that scripts have fetched since.
    let mut sources = Vec::new();

    for (index, (exchange, request)) in exchanges.iter().zip(requests.iter_mut()).enumerate() {
        if let Some(found) = find_form(&mut sources, exchange, request, &user_text) {
            // A VU has only one page, so using a fragment gives up the responses before it.
            sources.retain(|source| source.index >= found.submission.page);
            found.apply_to(request);
        }

        user_text.add_values_of(request);
        if request.submit.is_none()
            && let Some(subject) = titles.subject(index, &user_text)
        {
            request.name = format!("open {subject}");
        }

        if current_page::must_replace_page(exchange, request) {
            sources.clear();
        }
        sources.extend(FormSource::parse(index, exchange));
        if sources.len() > SOURCES_MAX {
            // The page itself outlasts its oldest fragment.
            sources.remove(1);
        }
    }

    current_page::follow_browser(exchanges, requests, test);
}

/// Looks for a request's form, starting with the latest response.
fn find_form(
    sources: &mut [FormSource],
    exchange: &Exchange<'_>,
    request: &Request,
    user_text: &UserText,
) -> Option<FoundForm> {
    if sources.is_empty() || exchange.is_websocket() {
        return None;
    }
    let recorded = RecordedForm::of(exchange, request)?;
    sources.iter_mut().rev().find_map(|source| source.best_form(&recorded, user_text))
}

/// A `submit` step that reproduces a request.
struct FoundForm {
    submission: Submission,
    body: Body,
    change_count: usize,
    button_name: Option<String>,
}

impl FoundForm {
    fn apply_to(self, request: &mut Request) {
        request.submit = Some(self.submission);
        request.body = self.body;
        for header in ["content-type", "origin", "referer"] {
            request.remove_header(header);
        }

        let path_name = request.name.split_once(' ').map_or("form", |(_verb, subject)| subject);
        request.name = format!("submit {}", self.button_name.as_deref().unwrap_or(path_name));
    }
}

/// An HTML response with forms.
struct FormSource {
    /// The index of the exchange.
    index: usize,
    url: Url,
    /// The URL against which actions are resolved.
    base: Url,
    document: Document,
    forms: Vec<FormOutline>,
    /// The indexes of the forms that can be sent to each path.
    forms_by_path: BTreeMap<String, Vec<usize>>,
    attempts: usize,
}

impl FormSource {
    /// Returns `None` unless the response has forms that a `submit` step can read.
    fn parse(index: usize, exchange: &Exchange<'_>) -> Option<Self> {
        let is_html = exchange.media_type().contains("html");
        if !is_html || !exchange.text.to_ascii_lowercase().contains("<form") {
            return None;
        }

        let url = Url::parse(exchange.url()).ok()?;
        let document = Document::parse(&exchange.text).ok()?;
        let base = document.base().and_then(|base| url.join(&base).ok());
        let mut source = Self {
            index,
            base: base.unwrap_or_else(|| url.clone()),
            url,
            forms: document.forms(),
            document,
            forms_by_path: BTreeMap::new(),
            attempts: 0,
        };
        source.forms_by_path = source.index_by_path();
        Some(source)
    }

    fn index_by_path(&self) -> BTreeMap<String, Vec<usize>> {
        let mut by_path = BTreeMap::<String, Vec<usize>>::new();
        for (index, form) in self.forms.iter().enumerate() {
            let actions = form.buttons().map(|button| action_of(form, button));
            for target in actions.chain([&*form.action]).filter_map(|action| self.target(action)) {
                let indexes = by_path.entry(target.path().to_owned()).or_default();
                if indexes.last() != Some(&index) && indexes.len() < CANDIDATES_MAX {
                    indexes.push(index);
                }
            }
        }
        by_path
    }

    /// Returns the URL to which a `submit` step sends a form with this action.
    fn target(&self, action: &str) -> Option<Url> {
        match action.trim_ascii() {
            "" => Some(self.url.clone()),
            action => self.base.join(action).ok(),
        }
    }

    /// Returns the form that gives the recorded request with the fewest changes.
    fn best_form(&mut self, recorded: &RecordedForm, user_text: &UserText) -> Option<FoundForm> {
        // A `submit` step withholds credentials from other origins.
        if recorded.may_have_credentials && recorded.url.origin() != self.url.origin() {
            return None;
        }

        let mut found = Vec::new();
        for index in self.forms_by_path.get(recorded.url.path())? {
            let outline = &self.forms[*index];
            if self.attempts < ATTEMPTS_MAX && recorded.resembles(outline) {
                self.attempts += 1;
                found.extend(self.try_form(outline, recorded, user_text));
            }
        }
        found.into_iter().min_by_key(|form| form.change_count)
    }

    fn try_form(
        &self,
        outline: &FormOutline,
        recorded: &RecordedForm,
        user_text: &UserText,
    ) -> Option<FoundForm> {
        let pressed = self.possible_buttons(outline, recorded);
        let button = pressed.first().copied();
        let selector =
            selector::choose(&self.document, &self.url, &self.forms, outline, button, user_text)?;

        let form = self.document.form(&selector).ok()?;
        if !recorded.is_sent_to(&self.target(&form.action)?) {
            return None;
        }
        let changes = Changes::between(&form, recorded)?;

        // The recording does not tell which of several buttons without a name was pressed.
        let button_name = button
            .filter(|button| pressed.iter().all(|other| other.label == button.label))
            .and_then(|button| user_text.short_name(&button.label))
            // The step's name already begins with this word.
            .filter(|label| label != "submit")
            .map(|label| label.trim_start_matches("submit ").to_owned());
        let typed = outline.controls.iter().filter(|control| control.kind == ControlKind::Text);
        Some(FoundForm {
            body: changes.body(recorded),
            change_count: changes.count(),
            button_name,
            submission: Submission {
                selector,
                page: self.index,
                added: changes.added_fields(),
                cleared: changes.cleared,
                text_controls: typed.map(|control| control.name.clone()).collect(),
            },
        })
    }

    /// Returns the buttons that the request names, or else those that leave no trace in it.
    fn possible_buttons<'f>(
        &self,
        form: &'f FormOutline,
        recorded: &RecordedForm,
    ) -> Vec<&'f ControlOutline> {
        let (unnamed, mut named): (Vec<_>, Vec<_>) = form
            .buttons()
            .filter(|button| {
                self.target(action_of(form, button)).is_some_and(|url| recorded.is_sent_to(&url))
            })
            .partition(|button| button.name.is_empty());

        named.retain(|button| recorded.has_button(button));
        if named.is_empty() { unnamed } else { named }
    }
}

fn action_of<'f>(form: &'f FormOutline, button: &'f ControlOutline) -> &'f str {
    if button.action.is_empty() { &form.action } else { &button.action }
}
