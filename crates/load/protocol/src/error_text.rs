//! Reduces error messages to what all failures with the same cause have in common.
//!
//! Text that will be shown must be masked first, because a changed credential is not recognized.

use std::net::SocketAddr;
use std::time::Duration;

use hyperscale_model::Outcome;

use crate::trace::Trace;

/// Stands for a number, an ID, or an address. An ID can consist of digits by chance, so separate
/// placeholders would divide a cause among several rows.
const PLACEHOLDER: &str = "#";
/// The beginnings of details that do not belong to the cause.
const DETAILS: [&str; 2] = ["; not retried", OS_ERROR];
const OS_ERROR: &str = " (os error ";
/// The cause ends with this remark, which is followed by the time.
const WAS_IDLE: &str = "; the connection had been idle";
/// The beginnings of details about messages that were not the awaited one.
const MISMATCH_DETAILS: [&str; 2] = ["; the last message was", "; no event contained"];
/// A short word after one of these is an error code or a configured limit.
const CODE_LABELS: [&str; 7] =
    ["status", "status_code", "code", "sqlstate", "errno", "http", "within"];
const CODE_BYTES_MAX: usize = 5;
/// The beginnings of technical terms that contain digits.
const TERMS: [&str; 11] = [
    "base64", "http2", "http3", "ipv4", "ipv6", "oauth2", "psycopg2", "sqlite3", "urllib3",
    "utf-8", "x509",
];
/// Shorter words that have only the letters a to f may be English.
const HEX_ID_BYTES_MIN: usize = 8;

/// The status code of a failed call, if it is a part of the cause.
#[must_use]
pub fn causal_status(outcome: Outcome, message: &str, trace: &Trace) -> Option<u16> {
    let status = trace.status.get()?;
    let is_causal = match outcome {
        Outcome::Http4xx | Outcome::Http5xx => status >= 400,
        Outcome::HttpOther => message.is_empty(),
        // A stream can report an error after it was opened with a successful status.
        Outcome::Rejected => !matches!(status, 0 | 100..300) && !trace.has_any_error_code(),
        _ => false,
    };
    is_causal.then_some(status)
}

/// The cause of a failed call: its HTTP status, or its normalized message with the server's code.
#[must_use]
pub fn cause_of(outcome: Outcome, message: &str, trace: &Trace) -> String {
    match causal_status(outcome, message, trace) {
        Some(status) if outcome == Outcome::Rejected => {
            let cause = normalize(message, Some(status));
            if cause.contains(&status.to_string()) {
                cause
            } else {
                format!("{cause} (status {status})")
            }
        }
        Some(status) => format!("HTTP {status}"),
        // The engine words all timeouts alike, but this server was not silent.
        None if outcome == Outcome::Timeout && reports_mismatch(message) => {
            normalize(message, None).replacen("no response", "no matching message", 1)
        }
        None if trace.has_any_error_code() => without_values(message),
        None => normalize(message, None),
    }
}

/// Like [`normalize`], and also replaces quoted values, which a server often repeats from a request.
#[must_use]
pub fn without_values(message: &str) -> String {
    normalize(&without_quoted_values(message), None)
}

/// Adds to the message of a lost connection that the connection had been idle. The server's
/// keep-alive timeout is then a likely cause, so this is a part of the cause, but the time is not.
#[must_use]
pub fn with_idle_time(message: &str, idle: Duration) -> String {
    let (cause, details) = message.split_at(message.find(OS_ERROR).unwrap_or(message.len()));
    let seconds = idle.as_secs_f64();
    format!("{cause}{WAS_IDLE} for {seconds:.2}s{details}")
}

fn reports_mismatch(message: &str) -> bool {
    MISMATCH_DETAILS.into_iter().any(|detail| message.contains(detail))
}

/// Replaces the numbers, IDs, and addresses in a message, but keeps error codes such as `status`.
#[must_use]
pub fn normalize(message: &str, status: Option<u16>) -> String {
    let mut rest = without_details(message);
    let mut normalized = String::with_capacity(rest.len());
    let mut unseen_status = status;
    let mut previous = "";

    while let Some(start) = rest.find(|character: char| character.is_ascii_alphanumeric()) {
        let (separator, from_word) = rest.split_at(start);
        let word = first_word(from_word);
        rest = &from_word[word.len()..];

        let is_status =
            unseen_status.take_if(|status| word.parse::<u16>() == Ok(*status)).is_some();
        let is_kept = is_status || !is_variable(word) || is_code(previous, separator, word, rest);
        normalized.push_str(separator);
        normalized.push_str(if is_kept { word } else { PLACEHOLDER });
        previous = word;
    }

    normalized.push_str(rest);
    normalized
}

/// Replaces quoted values, such as the key in a database's message about a duplicate.
fn without_quoted_values(message: &str) -> String {
    let mut result = String::with_capacity(message.len());
    let mut rest = message;

    while let Some(start) = rest.find(['\'', '"']) {
        let (through_quote, after) = rest.split_at(start + 1);
        let (before, quote) = through_quote.split_at(start);
        result.push_str(through_quote);
        rest = after;

        let is_apostrophe = before.ends_with(char::is_alphanumeric);
        if !is_apostrophe && let Some((_, after_value)) = after.split_once(quote) {
            result.extend([PLACEHOLDER, quote]);
            rest = after_value;
        }
    }

    result.push_str(rest);
    result
}

/// Joins the lines of a text. If it is longer than `bytes_max`, its middle or its end is left out:
/// `tail_bytes` is the length of the end that stays.
#[must_use]
pub fn one_line(text: &str, bytes_max: usize, tail_bytes: usize) -> String {
    let words = text.split(|character: char| character.is_whitespace() || character.is_control());
    let line = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    if line.len() <= bytes_max {
        return line;
    }

    let head = &line[..line.floor_char_boundary(bytes_max - tail_bytes)];
    let tail = &line[line.ceil_char_boundary(line.len() - tail_bytes)..];
    format!("{head}…{tail}")
}

fn without_details(message: &str) -> &str {
    let message = match message.split_once(": ") {
        Some((address, reason)) if address.parse::<SocketAddr>().is_ok() => reason,
        // A named status, as in gRPC, needs no further explanation.
        Some((status, _)) if status.starts_with("status ") && status.ends_with(')') => status,
        Some(_) | None => message,
    };
    let end =
        DETAILS.into_iter().chain(MISMATCH_DETAILS).filter_map(|detail| message.find(detail)).min();
    let end_of_idle_remark = message.find(WAS_IDLE).map(|start| start + WAS_IDLE.len());
    &message[..end.into_iter().chain(end_of_idle_remark).min().unwrap_or(message.len())]
}

/// The word or URL at the start of a text, without the punctuation after it.
fn first_word(text: &str) -> &str {
    let is_in_word =
        |character: char| character.is_ascii_alphanumeric() || "_-.:@%+".contains(character);
    let mut end = text.find(|character: char| !is_in_word(character)).unwrap_or(text.len());
    if text[..end].ends_with(':') && text[end..].starts_with("//") {
        end = text.find([' ', '\n', '\'', '"', '`', ')']).unwrap_or(text.len());
    }
    text[..end].trim_end_matches(['.', ':', ',', ';'])
}

fn is_variable(word: &str) -> bool {
    if word.contains(['@', '/']) {
        return true;
    }
    if word.bytes().any(|byte| byte.is_ascii_digit()) {
        let begins_with = |term: &str| {
            word.get(..term.len()).is_some_and(|start| start.eq_ignore_ascii_case(term))
        };
        return !TERMS.into_iter().any(begins_with);
    }
    word.len() >= HEX_ID_BYTES_MIN && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether the text around a word shows that the word is an error code.
fn is_code(previous: &str, separator: &str, word: &str, rest: &str) -> bool {
    if word.len() > CODE_BYTES_MAX {
        return false;
    }
    match previous {
        // Replies of SMTP and FTP begin with their code.
        "" => matches!(word.parse::<u16>(), Ok(400..600)),
        // Protocols write `(error 1062)` or `error -32601`. Other numbers after this word may be IDs.
        "error" => rest.starts_with(')') || separator.ends_with('-'),
        _ => CODE_LABELS.into_iter().any(|label| previous.eq_ignore_ascii_case(label)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varying_values_are_replaced() {
        for (message, expected) in [
            ("127.0.0.1:81: Connection refused (os error 111)", "Connection refused"),
            ("[::1]:81: no connection within 10s", "no connection within 10s"),
            ("order 17 of ann@shop.test took 1.5s.", "order # of # took #."),
            ("no cart 3f2a-11ee-b962, trace=deadbeef", "no cart #, trace=#"),
            ("cannot get https://shop.test/a?b=c: gone", "cannot get #: gone"),
            ("status 14 (UNAVAILABLE): ask Ann", "status 14 (UNAVAILABLE)"),
            ("no response within 5ms; the last message was `a`", "no response within 5ms"),
            ("订单17不存在", "订单#不存在"),
        ] {
            assert_eq!(normalize(message, None), expected);
        }
    }

    #[test]
    fn a_timeout_after_other_messages_is_not_silence() {
        let cause = |message| cause_of(Outcome::Timeout, message, &Trace::default());

        assert_eq!(
            cause("no response within 5ms; the last message was `a`"),
            "no matching message within 5ms"
        );
        assert_eq!(cause("no response within 5ms"), "no response within 5ms");
    }

    #[test]
    fn error_codes_and_technical_terms_stay() {
        for message in [
            "deadlock detected (SQLSTATE 40P01)",
            "Lock wait timeout exceeded (error 1205)",
            "error -32601: Method not found",
            "response code 3: Non-Existent Domain",
            "535 wrong password",
            "invalid UTF-8 in an HTTP/2 header",
        ] {
            assert_eq!(normalize(message, None), message);
        }
        assert_eq!(normalize("RCPT: 550 no user 550", Some(550)), "RCPT: 550 no user #");
    }

    #[test]
    fn quoted_values_are_replaced_but_apostrophes_stay() {
        assert_eq!(without_quoted_values("can't add 'ann' to \"a\""), "can't add '#' to \"#\"");
    }

    #[test]
    fn a_long_line_is_shortened_between_characters() {
        assert_eq!(one_line("a\r\n ääääää (code 7)", 13, 8), "a ä…(code 7)");
    }
}
