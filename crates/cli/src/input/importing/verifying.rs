//! `--verify`: runs an imported test once, or several times if responses can reveal captures.
//!
//! A recording contains values that the server issues anew each time, such as CSRF tokens, which
//! the test must capture. Each run of the test is a *session*. After each session, the recording is
//! imported again with the traffic so far, which may reveal more values to capture.

use hyperscale_import::{Format, Imported, PLACEHOLDER, Replayed, Report};
use hyperscale_plan::{Action, Plan, Step};
use hyperscale_results::plain;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_system::shell;
use hyperscale_yaml::Compiled;

use super::deletions::{HeldBack, hold_back_deletions};
use super::{ImportFlags, Input, directory_of, translate, write};
use crate::console::print::say;
use crate::debug::{self, Verification};
use crate::input::source;

/// Maximum number of sessions. Each can get one request further than the one before.
const SESSIONS_MAX: usize = 10;

/// What to do if a session shows that the test lacks a capture.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// Rewrite the test file, and try again.
    UpdateTest,
    /// Leave the test file as it is, and fail.
    KeepTest,
}

/// Runs the test in the file that `flags` name. `imported` is the translation of `input`.
pub(super) async fn verify(
    input: &Input<'_>,
    flags: &ImportFlags,
    imported: Imported,
    mode: Mode,
) -> Result<Exit, Failure> {
    if imported.report.format == Format::Har {
        return Box::pin(verify_recording(input, flags, imported, mode)).await;
    }
    if imported.report.format == Format::OpenApi {
        return Box::pin(verify_operations(input, flags, imported, mode)).await;
    }

    let (test, held_back) = prepare_test(flags, imported.report.format)?;
    announce(&held_back);
    Ok(Box::pin(debug::verify(test, false)).await?.exit)
}

/// Runs the operations of an OpenAPI document until their responses reveal no further IDs. The ID
/// of a nested object appears only once its parent's ID is captured.
async fn verify_operations(
    input: &Input<'_>,
    flags: &ImportFlags,
    mut imported: Imported,
    mode: Mode,
) -> Result<Exit, Failure> {
    let mut sessions = Vec::new();

    for _ in 0..SESSIONS_MAX {
        // A new capture can change which deletions are safe, so each session announces its own.
        let (test, held_back) = prepare_test(flags, Format::OpenApi)?;
        announce(&held_back);
        let Verification { exit, requests } = Box::pin(debug::verify(test, true)).await?;
        sessions.push(locate_in_input(requests, &imported.places));

        let next = translate(input, flags, &sessions)?;
        if mode == Mode::KeepTest && exit != Exit::Passed {
            for value in &next.report.confirmed_captures {
                say(&format!("the server issues {}; check that it is captured", plain(value)));
            }
        }
        if mode == Mode::KeepTest || !update_test(&imported, &next, flags)? {
            return Ok(exit);
        }
        imported = next;
    }

    say(&format!("✗ the captures still change after {SESSIONS_MAX} sessions"));
    Ok(Exit::ThresholdFailed)
}

/// Runs sessions until two in a row pass without a change to the test, or one fails without showing
/// how to fix the test.
async fn verify_recording(
    input: &Input<'_>,
    flags: &ImportFlags,
    mut imported: Imported,
    mode: Mode,
) -> Result<Exit, Failure> {
    let mut sessions = Vec::new();
    let mut has_previous_passed = false;

    for number in 1..=SESSIONS_MAX {
        let Verification { exit, requests } = run_session(number, flags).await?;
        // `places` maps the name of each step to its location in the recording, such as "entry 3".
        let requests = locate_in_input(requests, &imported.places);
        if exit == Exit::Passed && requests.is_empty() {
            let shown = flags.test_file.display();
            let message = format!("no step of {shown} has the name of one from {}", input.name);
            return Err(Failure::invalid(message));
        }
        sessions.push(requests);

        let next = translate(input, flags, &sessions)?;
        let has_changed = match mode {
            Mode::UpdateTest => update_test(&imported, &next, flags)?,
            Mode::KeepTest => false,
        };

        // A failure does not count if the test has changed, because the change may have fixed it.
        if !has_changed {
            // `replay_failures` lists how the last session has differed from the recording.
            if exit != Exit::Passed || !next.report.replay_failures.is_empty() {
                return Ok(report_failure(&next.report, exit));
            }
            if has_previous_passed {
                return Ok(report_success(&next.report, flags));
            }
        }
        has_previous_passed = !has_changed;
        imported = next;
    }

    say(&format!("✗ the captures still change after {SESSIONS_MAX} sessions"));
    Ok(Exit::ThresholdFailed)
}

async fn run_session(number: usize, flags: &ImportFlags) -> Result<Verification, Failure> {
    let (test, held_back) = prepare_test(flags, Format::Har)?;
    if number == 1 {
        announce(&held_back);
    }

    say(&format!("session {number}:"));
    Box::pin(debug::verify(test, true)).await
}

/// Writes the `new` version of a test if it differs. Returns whether more than its header has
/// changed.
fn update_test(old: &Imported, new: &Imported, flags: &ImportFlags) -> Result<bool, Failure> {
    let has_changed =
        without_header(&new.text) != without_header(&old.text) || new.files != old.files;
    if has_changed || new.text != old.text {
        write(new, flags, Some(old))?;
    }

    if has_changed {
        for value in &new.report.confirmed_captures {
            if !old.report.confirmed_captures.contains(value) {
                say(&format!("the server issues {}; it is now captured", plain(value)));
            }
        }
        say(&format!("changed the captures of {}", flags.test_file.display()));
    }
    Ok(has_changed)
}

/// Skips the comments at the top of an imported test, which end at the first blank line.
fn without_header(text: &str) -> Option<&str> {
    text.split_once("\n\n").map(|(_header, rest)| rest)
}

/// Prints how a session has differed from the recording. That fails even a run that has passed.
fn report_failure(report: &Report, run_exit: Exit) -> Exit {
    for failure in &report.replay_failures {
        say(&format!("✗ {}", plain(failure)));
    }
    if run_exit == Exit::Passed { Exit::ThresholdFailed } else { run_exit }
}

/// Prints the conclusion, with the refused writes and the values that may still need a capture.
/// `--strict` accepts neither.
fn report_success(report: &Report, flags: &ImportFlags) -> Exit {
    if report.inconclusive_values.is_empty() && report.refused_writes.is_empty() {
        say("two sessions in a row have passed, and sent no value that the server has replaced");
        return Exit::Passed;
    }

    for value in &report.inconclusive_values {
        say(&format!("? {}", plain(value)));
    }
    if report.refused_writes.is_empty() {
        say("two sessions in a row have passed, but check these values in the target's data");
    } else {
        let places = report.refused_writes.join("; ");
        say(&format!(
            "two sessions in a row have passed, but the test accepts a refused write ({places}); \
             record a successful write, or remove the step"
        ));
    }
    if flags.strict { Exit::ThresholdFailed } else { Exit::Passed }
}

/// Gives each request of a run its place in the input, and drops those that have none. `places`
/// pairs step names with places, such as "entry 3".
///
/// Both lists have the same order, but an edited test can lack steps, have others, or number them
/// differently.
fn locate_in_input(requests: Vec<Replayed>, mut places: &[(String, String)]) -> Vec<Replayed> {
    let unnumbered = |name: &str| name.replace(|c: char| c.is_ascii_digit() || c == ' ', "");

    let mut located = Vec::new();
    for request in requests {
        let exact = places.iter().position(|(name, _)| *name == request.step);
        let similar =
            || places.iter().position(|(name, _)| unnumbered(name) == unnumbered(&request.step));
        let Some(index) = exact.or_else(similar) else { continue };

        let (_, place) = &places[index];
        located.push(Replayed { place: place.clone(), ..request });
        places = &places[index + 1..];
    }
    located
}

pub(super) fn compile_test_file(flags: &ImportFlags) -> Result<Compiled, Failure> {
    let shown = flags.test_file.display().to_string();
    let text = hyperscale_charset::read(&flags.test_file)
        .map_err(|error| Failure::cannot_read(&flags.test_file, &error))?;
    source::compile_text(&text, &shown, directory_of(&flags.test_file))
}

/// Compiles the test file for a quick and safe run. Also returns the deletions that it holds back.
fn prepare_test(flags: &ImportFlags, format: Format) -> Result<(Compiled, HeldBack), Failure> {
    let mut test = compile_test_file(flags)?;

    if has_placeholder(&test) {
        let shown = shell::quote(flags.test_file.display());
        return Err(Failure::invalid(format!(
            "nothing was sent, because the input lacks values; fill in each {PLACEHOLDER}, also in \
             the secrets, and try it with `hyperscale run {shown} --debug`"
        )));
    }

    for workflow in &mut test.plan.workflows {
        shorten(&mut workflow.steps);
    }
    let held_back = if flags.allow_deletes {
        HeldBack::default()
    } else {
        hold_back_deletions(&mut test.plan, format)
    };
    Ok((test, held_back))
}

/// Whether the test could send the marker that the importer writes in place of a missing value.
fn has_placeholder(Compiled { plan, secrets, blobs, .. }: &Compiled) -> bool {
    let contains_marker = |bytes: &[u8]| {
        bytes.windows(PLACEHOLDER.len()).any(|window| window == PLACEHOLDER.as_bytes())
    };

    // The source text is left out, because its comments may mention the marker.
    let plan = Plan { source: None, invocation: None, ..plan.clone() }.to_bytes();
    secrets.0.values().any(|secret| contains_marker(secret.as_bytes()))
        || blobs.iter().any(|(_, bytes)| contains_marker(bytes))
        || contains_marker(&plan)
}

/// Drops pauses, and takes all branches of each `choose` in turn.
fn shorten(steps: &mut Vec<Step>) {
    steps.retain(|step| !matches!(step.action, Action::Pause(_) | Action::PauseFor(_)));
    for step in steps {
        if let Action::Choose(choices) = &mut step.action {
            step.action =
                Action::Group(choices.drain(..).flat_map(|choice| choice.steps).collect());
        }
        match &mut step.action {
            Action::Group(inner)
            | Action::Retried { steps: inner, .. }
            | Action::Guarded { steps: inner, .. }
            | Action::Repeat { steps: inner, .. }
            | Action::ForEach { steps: inner, .. }
            | Action::While { steps: inner, .. } => shorten(inner),
            Action::If { then, otherwise, .. } => [then, otherwise].into_iter().for_each(shorten),
            _ => {}
        }
    }
}

fn announce(HeldBack { skipped, conditional }: &HeldBack) {
    for step in skipped {
        say(&format!("skipping {}, which could delete existing data", plain(step)));
    }
    for step in conditional {
        say(&format!("sending {} only if its object is created with status 201", plain(step)));
    }
    if !(skipped.is_empty() && conditional.is_empty()) {
        say("add --allow-deletes to verify every deletion; `hyperscale run` always sends them");
    }
}
