//! Masks the credentials that a test has not declared as secrets, so that reports are safe to share.
//!
//! A credential is recognized by its label, as in `password=…` or `"token": "…"`, or by its form, as
//! with a JWT. A server may repeat it without the label, or in another encoding. So a [`Redactor`]
//! first learns the values from a request and its response, and then masks them like declared secrets.

mod in_paths;
mod in_plan;
mod labels;
mod names;
#[cfg(test)]
mod tests;

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
pub use in_paths::CredentialSegments;
pub use labels::{Syntax, mask_labeled, mask_source_line};
pub use names::{is_secret, words};

use crate::context::Secrets;
use crate::mask::{decodings, merged};
use crate::private_values::is_distinctive;

/// The limit bounds the work for a response that is a long list of tokens.
const VALUES_MAX: usize = 2_000;

/// Masks the declared secrets, the credentials that it has learned, and all labeled credentials.
#[derive(Debug, Clone, Default)]
pub struct Redactor {
    known: Secrets,
}

impl Redactor {
    /// Starts with the declared secrets of a test.
    #[must_use]
    pub fn new(declared: &Secrets) -> Self {
        Self { known: declared.clone() }
    }

    /// Learns the labeled credentials of a request, a response, or another text.
    pub fn learn_from(&mut self, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes);
        for range in labels::find(&text, Syntax::Message) {
            self.learn(&text[range]);
        }
    }

    /// Learns the value of a header or a variable, if its name is that of a credential.
    pub fn learn_field(&mut self, name: &str, value: &str) {
        for range in labels::in_field(name, value) {
            self.learn(&value[range]);
        }
    }

    fn learn(&mut self, as_sent: &str) {
        let mut values = decodings(as_sent);
        values.extend(basic_password(as_sent));

        // A value such as `demo` is masked only beside its label: masking it everywhere would garble
        // the report, and so reveal it.
        for value in values.into_iter().filter(|value| is_distinctive(value)) {
            if self.known.0.len() < VALUES_MAX
                && !self.known.0.values().any(|known| *known == value)
            {
                // No declared secret has a space in its name.
                self.known.0.insert(format!("learned {}", self.known.0.len()), value);
            }
        }
    }

    /// The declared and the learned values.
    #[must_use]
    pub const fn known(&self) -> &Secrets {
        &self.known
    }

    /// Returns the places of the credentials in a value of a test file, in order. `field` is its key.
    #[must_use]
    pub fn find_in_test(&self, field: &str, value: &str) -> Vec<Range<usize>> {
        let mut found = self.known.find(value, false);
        found.extend(labels::find(value, Syntax::TestFile));
        if !value.contains("${") {
            found.extend(labels::in_field(field, value));
        }
        merged(value, found)
    }

    /// Replaces every credential in `text`.
    #[must_use]
    pub fn mask(&self, text: &str) -> String {
        mask_labeled(&self.known.mask(text), Syntax::Message)
    }

    /// Like [`Self::mask`], and truncates the text to `max` bytes.
    #[must_use]
    pub fn mask_truncated(&self, bytes: &[u8], max: usize) -> String {
        let mut masked = mask_labeled(&self.known.mask_truncated(bytes, max), Syntax::Message);
        masked.truncate(masked.floor_char_boundary(max));
        masked
    }
}

impl Secrets {
    /// Masks the name of a request or the value of a tag, which may be a URL with credentials.
    #[must_use]
    pub fn mask_name(&self, name: &str) -> String {
        let masked = self.mask(name);
        if masked.contains(['=', '@']) { mask_labeled(&masked, Syntax::Message) } else { masked }
    }
}

/// The password in the value of HTTP's Basic scheme (RFC 7617).
fn basic_password(encoded: &str) -> Option<String> {
    let decoded = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
    Some(decoded.split_once(':')?.1.to_owned())
}
