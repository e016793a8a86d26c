//! Makes a finished plan safe to send and to store: within its size limit, readable by the nodes of
//! a cluster, and with a copy of its source text in which credentials are masked.

use hyperscale_plan::credentials::Redactor;
use hyperscale_plan::{PLAN_BYTES_MAX, Plan, blanks};

use super::stored_source::SourceMasker;
use super::{Compiler, TEST_FILE_SOURCE};
use crate::diagnostics::{Draft, Span};
use crate::yaml::Node;

/// Room for what is added to a plan after it is compiled, such as the record of its command.
const LATER_ADDITIONS_BYTES: usize = 1 << 20;
/// The longest JSON escape of one byte, such as `\u0000`.
const ESCAPED_BYTES_MAX: usize = 6;
/// Room for the name of the source's field and its punctuation.
const SOURCE_FIELD_BYTES: usize = 64;

impl Compiler<'_> {
    /// Checks that the plan is within the size limit and can be decoded. Embeds the source text if
    /// there is room.
    pub(super) fn prepare_for_storage(&mut self, plan: &mut Plan, text: &str) {
        let mut counter = ByteCounter { bytes: 0 };
        if serde_json::to_writer(&mut counter, plan).is_err() {
            let message = format!("the compiled test has more than {PLAN_BYTES_MAX} bytes");
            let draft = Draft::error(Span::default(), message)
                .note("move large values to `data`; a block counts each time it is used");
            self.collector.push(draft.without_position().link("limits"));
            return;
        }

        plan.source = self.masked_source(plan, text).filter(|source| {
            let source_bytes_max = ESCAPED_BYTES_MAX * source.len() + SOURCE_FIELD_BYTES;
            counter.bytes + source_bytes_max + LATER_ADDITIONS_BYTES <= PLAN_BYTES_MAX
        });

        self.check_round_trip(plan);
    }

    /// Returns the test file, followed by its included files as comments, without credentials.
    fn masked_source(&self, plan: &Plan, text: &str) -> Option<String> {
        let mut redactor = Redactor::new(&self.secrets);
        redactor.learn_from_plan(plan);
        let mut masker = SourceMasker::new(redactor, &self.literal_credentials, text);

        let mut masked = masker.mask(TEST_FILE_SOURCE, text)?;
        for (source, file) in self.includes {
            masked += &format!("\n# Included: {}\n", file.name);
            let included = blanks::as_masks(&masker.mask(*source, &file.text)?);
            masked.extend(included.lines().flat_map(|line| ["# ", line, "\n"]));
        }
        Some(masked)
    }

    /// Reports a plan that cannot be decoded again. Only the decoder limits the nesting of JSON.
    fn check_round_trip(&mut self, plan: &Plan) {
        let message = match Plan::from_bytes(&plan.to_bytes()) {
            Ok(decoded) if decoded == *plan => return,
            Ok(_) => "internal error: the compiled test cannot be read back".to_owned(),
            Err(error) => match std::error::Error::source(&error) {
                Some(source) if source.to_string().contains("recursion limit") => {
                    "steps, bodies and expressions are nested too deeply".to_owned()
                }
                _ => error.to_string(),
            },
        };
        self.collector
            .push(Draft::error(Span::default(), message).without_position().link("limits"));
    }

    /// Keeps a credential out of the source text that results keep.
    pub(super) fn mask_in_source(&mut self, node: &Node) {
        self.literal_credentials.push(node.span);
    }
}

/// Masks the passwords in URLs (`//USER:PASSWORD@HOST`). Placeholders are left as they are.
pub(super) fn without_passwords(text: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find("://") {
        let (before, after) = rest.split_at(at + "://".len());
        kept.push_str(before);

        let end = after.find(|c: char| c.is_whitespace() || "/\"'?#,".contains(c));
        let authority = &after[..end.unwrap_or(after.len())];
        let password = authority.rsplit_once('@').and_then(|(user, _)| user.split_once(':'));
        rest = after;
        if let Some((user, password)) = password.filter(|(_, password)| !password.contains("${")) {
            kept.push_str(user);
            kept.push_str(":***");
            rest = &after[user.len() + 1 + password.len()..];
        }
    }
    kept + rest
}

/// Counts written bytes, and fails above the maximum plan size.
struct ByteCounter {
    bytes: usize,
}

impl std::io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.bytes = self.bytes.saturating_add(bytes.len());
        if self.bytes > PLAN_BYTES_MAX {
            return Err(std::io::ErrorKind::FileTooLarge.into());
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
