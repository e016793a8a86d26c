//! Replaces the recorded user name in the requests after the login, and lists the doubtful uses.

use super::{RecordedAccount, suggests_user};
use crate::json_template::JsonTemplate;
use crate::mentions::{Mention, MentionFinder, is_commonplace, spelled_like};
use crate::model::Test;
use crate::report::Report;
use crate::request::{Body, Request};
use crate::text::Slot;

/// The reason why a mention of the user name stays as it was recorded.
#[derive(Debug, thiserror::Error)]
enum Doubt {
    #[error("before the login")]
    BeforeLogin,
    #[error("in another letter case")]
    OtherCase,
    #[error("within a longer name")]
    Compound,
    #[error("where it may mean something else")]
    Ambiguous,
    #[error("where it cannot be replaced")]
    Irreplaceable,
    #[error("in a key or a selector")]
    InKey,
}

/// Makes each VU send its own user name wherever the recorded one clearly meant the account.
pub(crate) fn replace_later_uses(test: &mut Test<'_>, account: &RecordedAccount) {
    let name = account.login.credentials.user.as_literal().unwrap_or_default();
    let Some(finder) = MentionFinder::new(account.login.credentials.user.as_literal()) else {
        return;
    };

    for workflow in &mut test.workflows {
        let mut session = Session {
            account,
            name,
            report: &mut test.report,
            is_logged_in: false,
            is_ambiguous: is_commonplace(name),
        };
        workflow.each_step(&mut |step| {
            if let Some(request) = step.http_request() {
                session.replace_name(request, &finder);
                session.note_irreplaceable_uses(request);
                session.note_uses_in_keys(request, &finder);
            }
        });
    }
}

/// Walks through the requests of one workflow.
struct Session<'a> {
    account: &'a RecordedAccount,
    name: &'a str,
    report: &'a mut Report,
    is_logged_in: bool,
    /// Whether the name is also a word of the application, as `admin` is in `/admin/`.
    is_ambiguous: bool,
}

impl Session<'_> {
    fn replace_name(&mut self, request: &mut Request, finder: &MentionFinder) {
        let place = request.place.clone();
        finder.replace_in_request(request, &mut |mention| self.replace_or_note(mention, &place));

        // The checks of the login itself already see the URL of a user who is logged in.
        request.visit_texts(&mut |_, _, text| {
            self.is_logged_in |= *text == self.account.columns.password;
        });
        finder.replace_in_checks(request, &mut |mention| self.replace_or_note(mention, &place));
    }

    fn replace_or_note(&mut self, mention: &Mention<'_>, place: &str) -> Option<String> {
        match self.replacement(mention) {
            Ok(expression) => {
                self.report.remark(place, "each VU uses its own user name, not the recorded one");
                Some(expression)
            }
            Err(doubt) => {
                // Before the login, the application did not know the user.
                self.is_ambiguous |= matches!(doubt, Doubt::BeforeLogin) && !is_labeled(mention);
                self.note_doubt(place, &doubt);
                None
            }
        }
    }

    fn replacement(&self, mention: &Mention<'_>) -> Result<String, Doubt> {
        let column = self.account.columns.user.expression();
        let expression = spelled_like(mention, self.name, &column).ok_or(Doubt::OtherCase)?;

        // A login in two steps sends the name first, and the password later.
        let is_login_field = mention.field == self.account.login.user_field || is_labeled(mention);
        if !self.is_logged_in && mention.is_whole_field() && is_login_field {
            Ok(expression)
        } else if mention.is_in_compound() {
            Err(Doubt::Compound)
        } else if !self.is_logged_in {
            Err(Doubt::BeforeLogin)
        } else if self.is_ambiguous && !is_labeled(mention) {
            Err(Doubt::Ambiguous)
        } else {
            Ok(expression)
        }
    }

    /// Lists the uses that are not mentions: a JSON number, or a variable of the input.
    fn note_irreplaceable_uses(&mut self, request: &mut Request) {
        let user = &self.account.login.credentials.user;
        let mut is_used = false;
        request.visit_texts(&mut |slot, _, text| {
            if slot == Slot::JsonNumber || user.as_literal().is_none() {
                is_used |= text.split('/', usize::MAX).contains(user);
            }
        });

        if is_used {
            self.note_doubt(&request.place, &Doubt::Irreplaceable);
        }
    }

    fn note_uses_in_keys(&mut self, request: &mut Request, finder: &MentionFinder) {
        // The login's own field can be called like the account, as `user` is.
        let user_field = &self.account.login.user_field;
        let has_name = |key: &str| key != user_field && finder.is_mentioned_in(key);

        let mut is_used = request.submit.as_ref().is_some_and(|form| has_name(&form.selector))
            || matches!(&request.body, Body::Json(json) if has_key(json, &has_name));
        request.visit_texts(&mut |slot, name, _| {
            is_used |= matches!(slot, Slot::Form | Slot::Query) && has_name(name);
        });

        if is_used {
            self.note_doubt(&request.place, &Doubt::InKey);
        }
    }

    fn note_doubt(&mut self, place: &str, doubt: &Doubt) {
        let own = self.account.columns.user.to_template();
        let note = format!("all VUs use the recorded user's name {doubt}; their own is `{own}`");
        self.report.note_difference(place, &note);
    }
}

fn has_key(json: &JsonTemplate, is_wanted: &dyn Fn(&str) -> bool) -> bool {
    match json {
        JsonTemplate::List(items) => items.iter().any(|item| has_key(item, is_wanted)),
        JsonTemplate::Map(members) => {
            members.iter().any(|(key, value)| is_wanted(key) || has_key(value, is_wanted))
        }
        _ => false,
    }
}

/// Whether the field or the preceding word says that a mention is a user, as in `/users/admin`.
fn is_labeled(mention: &Mention<'_>) -> bool {
    let label = if mention.is_whole_field() {
        mention.field
    } else {
        let mut words = mention.before.rsplit(|c: char| !c.is_alphanumeric());
        words.find(|word| !word.is_empty()).unwrap_or_default()
    };
    suggests_user(label.trim_end_matches('s'))
}
