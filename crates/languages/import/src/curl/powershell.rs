//! Parses a script for PowerShell.
//!
//! `words` splits each statement into words, and this module recognizes the statements that matter:
//! assignments, calls of programs, and what a browser writes for "Copy as PowerShell". That is an
//! `Invoke-WebRequest`, which `web_request` turns into a curl command, after a prelude like this:
//!
//! ```text
//! $session = New-Object Microsoft.PowerShell.Commands.WebRequestSession
//! $session.UserAgent = "Mozilla/5.0"
//! $session.Cookies.Add((New-Object System.Net.Cookie("name", "value", "/", "shop.example")))
//! ```

mod web_request;
mod words;

use self::words::Word;
use super::command::Command;
use super::error::CurlError;
use super::scanner::Scanner;
use crate::text::Text;

/// Adds all commands of the script to the scanner's list.
pub(super) fn read_script(scanner: &mut Scanner<'_, '_>) -> Result<(), CurlError> {
    let mut session_options = Vec::new();

    while !scanner.rest.is_empty() {
        let line = scanner.line;
        let words = words::read_statement(scanner)?;
        add_statement(scanner, line, &words, &mut session_options);
    }
    Ok(())
}

/// Interprets a statement. `session_options` holds the settings of the latest `WebRequestSession`,
/// as arguments for curl.
fn add_statement(
    scanner: &mut Scanner<'_, '_>,
    line: usize,
    words: &[Word],
    session_options: &mut Vec<Text>,
) {
    // The name is in upper case and includes members, as in `SESSION.USERAGENT`.
    let variable = words.first().and_then(|word| word.leading_variable.as_deref()).unwrap_or("");
    let is_assignment =
        !variable.is_empty() && words.get(1).is_some_and(|word| word.literal_prefix() == "=");
    let words = if is_assignment { &words[2..] } else { words };
    let program = words.first().map_or("", Word::literal_prefix).to_lowercase();

    // `bracketed_values` has the strings and variables within a word's `(…)` or `@{…}`, such as the
    // arguments of a cookie. The code in the brackets is not evaluated.
    match (program.as_str(), words) {
        ("new-object", [_, class]) if class.literal_prefix().ends_with("Session") => {
            session_options.clear();
        }
        (_, [agent]) if variable.ends_with(".USERAGENT") => {
            session_options.extend(["--user-agent".into(), agent.text.clone()]);
        }
        (_, [call])
            if variable.ends_with(".COOKIES.ADD")
                && let [name, value, ..] = call.bracketed_values.as_slice() =>
        {
            session_options.extend(["--cookie".into(), name.clone().and("=").and(value.clone())]);
        }
        (_, [value]) if is_assignment && value.bracketed_values.is_empty() => {
            // This adds no step. The parser inserts the value wherever the variable is used.
            scanner.assign(variable, value.text.clone());
        }
        ("invoke-webrequest" | "invoke-restmethod" | "iwr" | "irm", [_, arguments @ ..]) => {
            // The session options apply only if the arguments include `-WebSession`.
            add_web_request(scanner, line, arguments, session_options);
        }
        _ => add_program_call(scanner, line, words),
    }
}

fn add_web_request(
    scanner: &mut Scanner<'_, '_>,
    line: usize,
    arguments: &[Word],
    session_options: &[Text],
) {
    match web_request::to_curl_command(arguments, session_options) {
        Ok(words) => scanner.commands.push(Command::new(line, words)),
        Err(error) => {
            let reason = format!("{error}; copy the request as cURL");
            scanner.test.report.leave_out_request(&format!("line {line}"), &reason);
        }
    }
}

fn add_program_call(scanner: &mut Scanner<'_, '_>, line: usize, words: &[Word]) {
    let has_unsupported_syntax = words
        .iter()
        .any(|word| !word.bracketed_values.is_empty() || word.literal_prefix() == "--%");
    if has_unsupported_syntax {
        scanner.note_untranslated(line, "brackets and `--%` of PowerShell are not translated");
    }

    let words = words.iter().map(|word| unescape_quotes(scanner, line, &word.text)).collect();
    scanner.commands.push(Command::new(line, words));
}

/// Before PowerShell 7.3, each quote in an argument needed a backslash, which the program did not
/// receive. If all quotes of an argument have one, the script is assumed to be for such a version.
fn unescape_quotes(scanner: &mut Scanner<'_, '_>, line: usize, argument: &Text) -> Text {
    const ESCAPED_QUOTE: &str = "\\\"";

    let template = argument.to_template();
    let has_bare_quote = template.replace(ESCAPED_QUOTE, "").contains('"');
    if !template.contains(ESCAPED_QUOTE) || has_bare_quote {
        return argument.clone();
    }

    let message =
        "`\\\"` is read as a quote, as in Windows PowerShell; version 7.3 sends the backslash";
    scanner.note_untranslated(line, message);
    argument.map_literals(|literal| literal.replace(ESCAPED_QUOTE, "\"").as_str().into())
}
