//! Writes the parts of commands that users paste into their shell.
//!
//! The text is only for messages. It is not safe as the input of a shell that this program starts.

use std::fmt::Display;

use hyperscale_model::posix_shell;

/// Advice on how to discard the standard output of a command.
pub const DISCARD_OUTPUT: &str =
    if cfg!(windows) { "add `> $null`, or `> NUL` in cmd" } else { "add `> /dev/null`" };

/// What to write before a command to give it an environment variable.
pub const SET_VARIABLE: &str = if cfg!(windows) { "$env:NAME='VALUE';" } else { "NAME=VALUE" };

/// Returns an argument with the quotes that the shells of this system need, if any.
#[must_use]
pub fn quote(argument: impl Display) -> String {
    let argument = argument.to_string();
    if cfg!(windows) { quote_for_windows(&argument) } else { posix_shell::quote(&argument).into() }
}

/// Both cmd and PowerShell accept double quotes. Where they disagree, the result is for PowerShell.
fn quote_for_windows(argument: &str) -> String {
    let is_allowed = |c: char| c.is_alphanumeric() || r"-_./:=+\~".contains(c);
    if !argument.is_empty() && argument.chars().all(is_allowed) {
        return argument.to_owned();
    }
    if argument.contains(['$', '`', '"']) {
        return format!("'{}'", argument.replace('\'', "''"));
    }

    // Backslashes at the end would escape the closing quote unless they are doubled.
    let final_backslashes = &argument[argument.trim_end_matches('\\').len()..];
    format!("\"{argument}{final_backslashes}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_argument_has_quotes_only_where_a_shell_would_change_it() {
        for (argument, on_unix, on_windows) in [
            ("tests/a.yaml", "tests/a.yaml", "tests/a.yaml"),
            (r"C:\a.yaml", r#""C:\\a.yaml""#, r"C:\a.yaml"),
            (r"my tests\", r#""my tests\\""#, r#""my tests\\""#),
            ("[::1]:7700", "'[::1]:7700'", r#""[::1]:7700""#),
            ("ann's $5", r#""ann's "'$5'"#, "'ann''s $5'"),
            ("", "''", r#""""#),
        ] {
            assert_eq!(posix_shell::quote(argument), on_unix);
            assert_eq!(quote_for_windows(argument), on_windows);
        }
    }
}
