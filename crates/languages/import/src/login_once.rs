//! Lets each VU of a recording log in once, and keep its session for all of its iterations.
//!
//! The steps up to the login move into the VU's setup. A logout would end the session, so it is
//! left out, with all that follows it.

use std::collections::BTreeSet;

use hyperscale_plan::CaptureFrom;

use crate::accounts::is_password_field;
use crate::capture::{Capture, Otherwise, Source};
use crate::expression::{variable, variables_in};
use crate::model::{Test, Workflow};
use crate::names::words;
use crate::request::Request;
use crate::step::{Step, each_step};
use crate::text::{Slot, Text};

/// The variable with the URL of the page at which the login ends. See `names::identifier`.
const FIRST_PAGE: &str = "first_page\nlogin";

#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginOnceError {
    #[error("--login-once needs a login, but no request has a password")]
    NoLogin,
    #[error("--login-once needs one session, but the recording logs in again after its logout")]
    SeveralSessions,
    #[error("--login-once leaves nothing to repeat, because the recording ends after its login")]
    NothingAfterLogin,
}

pub(crate) fn move_login_to_setup(test: &mut Test<'_>) -> Result<(), LoginOnceError> {
    // A recording has one workflow.
    let Some(mut workflow) = test.workflows.pop() else { return Ok(()) };

    let mut repeated =
        split_after_login(&mut workflow.steps, test).ok_or(LoginOnceError::NoLogin)?;
    leave_out_logout(&mut repeated, test)?;
    if request_count(&mut repeated) == 0 {
        return Err(LoginOnceError::NothingAfterLogin);
    }
    let page_of_form = first_page_of_a_form(&mut repeated)
        .filter(|page| *page < request_count(&mut workflow.steps));

    let (mut setup, mut steps) = split_assignments(std::mem::take(&mut workflow.steps));
    steps.extend(page_of_form.map(|page| return_to_page(&mut setup, page)));
    steps.append(&mut repeated);

    test.workflows.push(Workflow { setup, steps, ..workflow });
    test.http.retain(|(key, _)| *key != "cookies");
    Ok(())
}

fn sends_password(test: &Test<'_>, step: &mut Step) -> bool {
    let mut found = false;
    each_step(std::slice::from_mut(step), &mut |step| {
        step.visit_texts(&mut |slot, name, text| {
            let is_field = matches!(slot, Slot::Form | Slot::JsonText) && !text.is_empty();
            found |= is_field && is_password_field(test, name);
        });
    });
    found
}

/// Removes and returns the steps after the first one that sends a password, even within its group.
fn split_after_login(steps: &mut Vec<Step>, test: &Test<'_>) -> Option<Vec<Step>> {
    let login = steps.iter_mut().position(|step| sends_password(test, step))?;
    let mut later = steps.split_off(login + 1);

    if let Some(Step::Group { name, steps: grouped }) = steps.last_mut() {
        let rest = split_after_login(grouped, test)?;
        later.insert(0, Step::Group { name: format!("after {name}"), steps: rest });
    }
    Some(later)
}

fn request_count(steps: &mut [Step]) -> usize {
    let mut count = 0;
    each_step(steps, &mut |step| count += usize::from(step.http_request().is_some()));
    count
}

/// Returns the index of the request that has loaded the form of the first `submit` step.
fn first_page_of_a_form(steps: &mut [Step]) -> Option<usize> {
    let mut page = None;
    each_step(steps, &mut |step| {
        page = page.or_else(|| Some(step.http_request()?.submit.as_ref()?.page));
    });
    page
}

/// Divides the steps up to the login into those of the setup, and the assignments that only later
/// steps read. Those stay in the iteration, so that a generated ID is new each time.
fn split_assignments(mut steps: Vec<Step>) -> (Vec<Step>, Vec<Step>) {
    let mut read = BTreeSet::new();
    each_step(&mut steps, &mut |step| {
        step.visit_expressions(&mut |expr| read.extend(variables_in(expr)));
    });

    steps.into_iter().partition(|step| match step {
        Step::Set { variable, .. } => read.contains(variable),
        _ => true,
    })
}

/// Returns a step that opens the page which the setup's request with the index `page` has loaded. A
/// form on that page is out of reach once an iteration has gone elsewhere.
fn return_to_page(setup: &mut [Step], page: usize) -> Step {
    let mut indexes = 0..;
    each_step(setup, &mut |step| {
        if let Some(request) = step.http_request()
            && indexes.next() == Some(page)
        {
            let url = Source::Response(CaptureFrom::Url);
            request.captures.push(Capture::unchecked(FIRST_PAGE, url, Otherwise::Fail));
        }
    });

    let mut request = Request::new("the page after the login", "GET");
    "open first page".clone_into(&mut request.name);
    request.url = Text::placeholder(variable(FIRST_PAGE));
    request.checks.push("status == 200".to_owned().into());
    request.into()
}

fn leave_out_logout(steps: &mut Vec<Step>, test: &mut Test<'_>) -> Result<(), LoginOnceError> {
    let mut removed = split_at_logout(steps);
    if removed.iter_mut().any(|step| sends_password(test, step)) {
        return Err(LoginOnceError::SeveralSessions);
    }

    each_step(&mut removed, &mut |step| {
        if let Some(request) = step.http_request() {
            test.report.requests.translated -= 1;
            let note = "left out: the logout and what follows it, because each VU stays logged in";
            test.report.remark(&request.place, note);
        }
    });
    Ok(())
}

/// Removes and returns the steps from the first logout on.
fn split_at_logout(steps: &mut Vec<Step>) -> Vec<Step> {
    for position in 0..steps.len() {
        if steps[position].http_request().is_some_and(|request| is_logout(request)) {
            return steps.split_off(position);
        }

        let Step::Group { steps: grouped, .. } = &mut steps[position] else { continue };
        let mut removed = split_at_logout(grouped);
        if !removed.is_empty() {
            let end = position + usize::from(!grouped.is_empty());
            removed.extend(steps.split_off(end));
            return removed;
        }
    }
    Vec::new()
}

fn is_logout(request: &Request) -> bool {
    let parameters = request.query.iter().flat_map(|(_, value)| value.as_literal());
    let mut parts =
        request.url.literals().chain(parameters).flat_map(|text| text.split(['/', '.']));
    parts.any(|part| {
        let name = words(part).concat();
        let is_session = request.method == "DELETE" && ["session", "sessions"].contains(&&*name);
        is_session || ["logout", "logoff", "signout"].iter().any(|word| name.ends_with(word))
    })
}
