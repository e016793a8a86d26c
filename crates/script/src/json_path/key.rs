//! The steps of a path that name a key or an index, and their wildcards.

use std::borrow::Cow;

/// A step such as `name`, `3`, `@odata\.count` or `user*`.
pub(super) struct KeyStep<'p> {
    /// The step without its escapes.
    name: Cow<'p, str>,
    has_wildcard: bool,
    /// The rest of the path, starting with its separator.
    pub(super) rest: &'p str,
}

impl<'p> KeyStep<'p> {
    /// Reads the first step of a path. Brackets, quotes, `@` and `#` are ordinary characters here.
    pub(super) fn parse(path: &'p str) -> Self {
        let plain_length = path.find(['.', '|', '\\', '*', '?']).unwrap_or(path.len());
        let (plain, rest) = path.split_at(plain_length);
        let mut step = Self { name: Cow::Borrowed(plain), has_wildcard: false, rest };

        let mut characters = rest.chars();
        loop {
            match characters.next() {
                None | Some('.' | '|') => return step,
                Some('\\') => step.name.to_mut().extend(characters.next()),
                Some(character) => {
                    step.has_wildcard |= matches!(character, '*' | '?');
                    step.name.to_mut().push(character);
                }
            }
            step.rest = characters.as_str();
        }
    }

    pub(super) fn matches_key(&self, key: &str) -> bool {
        if self.has_wildcard { matches_pattern(key, &self.name) } else { self.name == key }
    }

    /// The position that the step names in an array. It can have leading zeros, but no sign.
    pub(super) fn index(&self) -> Option<usize> {
        if self.name.starts_with('+') { None } else { self.name.parse().ok() }
    }
}

/// Whether a text fits a pattern in which `?` is any character, and `*` any number of them. The
/// whole text must fit, and a backslash makes the next character literal. The query operators `%`
/// and `!%` use this too.
pub(super) fn matches_pattern(text: &str, pattern: &str) -> bool {
    let mut text = text.chars();
    let mut pattern = pattern.chars();
    // The positions in the text and the pattern from which to try again after a mismatch.
    let mut last_star = None;
    loop {
        let fits = match pattern.next() {
            None if text.as_str().is_empty() => return true,
            None => false,
            Some('*') => {
                last_star = Some((text.clone(), pattern.clone()));
                true
            }
            Some('?') => text.next().is_some(),
            Some('\\') => pattern.next().is_some_and(|escaped| text.next() == Some(escaped)),
            literal => text.next() == literal,
        };
        if fits {
            continue;
        }

        // The last star takes one more character. Earlier stars never need to.
        let Some((text_after_star, pattern_after_star)) = &mut last_star else { return false };
        if text_after_star.next().is_none() {
            return false;
        }
        text = text_after_star.clone();
        pattern = pattern_after_star.clone();
    }
}
