//! Resolves the values that a script has built or made up, which no response has as a whole.

use std::collections::BTreeSet;

use hyperscale_plan::CaptureFrom;

use super::captures::Replacement;
use super::encoded::{Encoded, is_separator};
use super::extraction::{Extraction, Source};
use super::value::RequestValue;
use super::{Correlator, Resolution};
use crate::expression::{string_literal, stringified, variable};
use crate::names::{is_id_name, is_number, is_secret, words};
use crate::step::Step;
use crate::text::Slot;

/// More variables would use up those that captures need.
const NEW_IDS_MAX: usize = 50;
/// The number of different characters, with the dash, that practically every random UUID has.
const UUID_CHARACTERS_MIN: usize = 6;

impl Correlator<'_, '_> {
    /// Rebuilds a Base64 value that has a credential or a captured value among its parts.
    pub(super) fn rebuild_encoded(
        &mut self,
        whole: &RequestValue,
        request_index: usize,
    ) -> Option<Replacement> {
        let Encoded { function, pieces } = Encoded::parse(whole, &self.credentials)?;

        let mut issuer = None;
        let mut tokens = Vec::new();
        for piece in &pieces {
            if piece.is_distinctive() && !self.credentials.contains(&piece.value) {
                let resolution = self.resolve(piece, request_index);
                issuer = issuer.or(resolution.sources.first().map(|source| source.response_index));
                tokens.push(resolution.replacement);
            } else {
                tokens.push(None);
            }
        }
        let has_credential = pieces.iter().any(|piece| self.credentials.contains(&piece.value));
        if !has_credential && tokens.iter().all(Option::is_none) {
            return None;
        }

        let mut operands = Vec::new();
        for (position, (piece, token)) in pieces.iter().zip(tokens).enumerate() {
            let next = pieces.get(position + 1).map_or("", |next| next.value.as_str());
            let is_key = next.starts_with('=') || next.starts_with("\":");

            let operand = if let Some(token) = token {
                stringified(&token.expression)
            } else if is_key || piece.value.chars().all(is_separator) {
                string_literal(&piece.value)
            } else if self.credentials.contains(&piece.value) {
                stringified(&self.credential_reference(&piece.value))
            } else if let Some(found) = issuer.and_then(|issuer| self.capture_from(issuer, piece)) {
                stringified(&found.expression)
            } else {
                self.keep_part(whole, piece, request_index)
            };
            operands.push(operand);
        }
        let expression = format!("{function}({})", operands.join(" + "));
        Some(Replacement { expression, is_number: false })
    }

    /// Returns a variable that later becomes a column of the accounts, a secret, or a literal.
    fn credential_reference(&mut self, value: &str) -> String {
        let name = format!("encoded\n{}", self.test.encoded_credentials.len());
        variable(self.test.encoded_credentials.entry(value.to_owned()).or_insert(name))
    }

    /// Captures a part from the response that issued the token next to it, if only one place fits.
    fn capture_from(&mut self, response_index: usize, part: &RequestValue) -> Option<Replacement> {
        let mut leaves: Vec<_> = self.index.leaves(part, response_index).iter().collect();
        if leaves.len() > 1 {
            leaves.retain(|leaf| is_id_name(&leaf.key));
        }
        let [leaf] = leaves[..] else { return None };

        let extraction = Extraction::new(CaptureFrom::Json(leaf.path.clone()), &leaf.key);
        self.captures.add(&Source { response_index, extraction })
    }

    /// Reports a part of unknown origin, and returns the expression for its recorded value.
    fn keep_part(
        &mut self,
        whole: &RequestValue,
        part: &RequestValue,
        request_index: usize,
    ) -> String {
        let note =
            format!("{} is Base64, and a part of it is sent as recorded", whole.description());
        self.test.report.note_difference(&self.exchanges[request_index].place, &note);

        let may_be_secret = is_secret(&whole.name) || whole.slot == Slot::Header;
        if may_be_secret && !is_number(&part.value) {
            self.test.declare_secret(&whole.name, Some(&part.value))
        } else {
            string_literal(&part.value)
        }
    }

    /// Gives each iteration its own UUID in place of one that the client made up for a write.
    pub(super) fn generate_if_new(&mut self, sent: &RequestValue, request_index: usize) {
        if !is_random_uuid(&sent.value)
            || self.new_ids.len() == NEW_IDS_MAX
            || self.known.contains_key(&sent.key())
            || !self.index.candidate_responses(sent, request_index).is_empty()
            || !self.names_new_object(sent, request_index)
        {
            return;
        }

        let name = format!("new_id\n{}", self.new_ids.len());
        let replacement = Some(Replacement { expression: variable(&name), is_number: false });
        self.known.insert(sent.key(), Resolution { sources: Vec::new(), replacement });
        self.new_ids.push(Step::Set { variable: name, value: "uuid()".to_owned() });

        let note = format!("{} is a new UUID in each iteration", sent.description());
        self.test.report.remark(&self.exchanges[request_index].place, &note);
    }

    /// A UUID under any other name, such as `tenantId`, may be a constant of the page's script.
    fn names_new_object(&self, sent: &RequestValue, request_index: usize) -> bool {
        let exchange = &self.exchanges[request_index];
        let is_created = exchange.status() == 201;
        if sent.slot == Slot::Url {
            // The path may end with a slash or an extension, as for a calendar and its events.
            let url = exchange.first_url();
            let path = url.split('?').next().unwrap_or_default().trim_end_matches('/');
            let last_segment = path.rsplit('/').next().unwrap_or_default();
            return is_created && last_segment.starts_with(&sent.value);
        }

        let name = words(&sent.name).concat();
        let is_returned = !self.index.candidate_responses(sent, self.exchanges.len()).is_empty();
        let is_own_id = ["id", "uid", "uuid", "guid"].contains(&name.as_str());
        exchange.is_mutation()
            && (name.contains("idempotency") || (is_own_id && (is_created || is_returned)))
    }
}

/// Whether a text has the shape of a UUID. Pages make them up in many ways, and often ignore the bits
/// for the version. One with few different digits, such as the nil UUID, is a constant.
pub(super) fn is_random_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
        && text.bytes().collect::<BTreeSet<u8>>().len() >= UUID_CHARACTERS_MIN
}
