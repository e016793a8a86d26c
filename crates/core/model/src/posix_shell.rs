//! Quotes the arguments of commands for a POSIX shell.

use std::borrow::Cow;

use shlex::Quoter;

/// Returns an argument with the quotes that a POSIX shell needs, if any.
#[must_use]
pub fn quote(argument: &str) -> Cow<'_, str> {
    if is_plain(argument) {
        return argument.into();
    }
    // A NUL is the only reason for an error.
    Quoter::new().allow_nul(true).quote(argument).unwrap_or_default()
}

/// `shlex` also quotes `=`, `,`, and `%`, which would clutter `--set a=b` and lists of addresses.
/// They are harmless in an argument, except that zsh expands a leading `=`.
fn is_plain(argument: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "%+,-./:=@_".contains(c);
    !argument.is_empty() && !argument.starts_with('=') && argument.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn settings_and_addresses_stay_readable() {
        for argument in ["a=b", "a:7700,b:7700", "https://shop.test/a%20b"] {
            assert_eq!(quote(argument), argument);
        }
        for argument in ["", "=ls", "~/a", "a b", "$HOME", "[::1]:7700", "a\0b"] {
            assert_eq!(quote(argument), format!("'{argument}'"));
        }
    }

    proptest! {
        #[test]
        fn a_quoted_argument_is_read_back_as_one_word(argument in "[a=,% '\"\\\\$#\né]{0,8}") {
            prop_assert_eq!(shlex::split(&quote(&argument)), Some(vec![argument.clone()]));
        }
    }
}
