//! Makes a finished plan safe to send and to store: within its size limit, readable by the nodes of
//! a cluster, and with a copy of its source text in which credentials are masked.

use hyperscale_plan::credentials::{Redactor, Syntax, mask_labeled};
use hyperscale_plan::expr::quote;
use hyperscale_plan::{PLAN_BYTES_MAX, Plan};

use super::{Compiler, TEST_FILE_SOURCE};
use crate::diagnostics::{Draft, Span};
use crate::yaml::Node;

/// Largest plan that carries its source text. Earlier releases accept no larger one.
const WITH_SOURCE_BYTES_MAX: usize = 1 << 20;
/// The longest JSON escape of one byte, such as `\u0000`.
const ESCAPED_BYTES_MAX: usize = 6;
/// Room for the name of the source's field and its punctuation.
const SOURCE_FIELD_BYTES: usize = 64;

impl Compiler<'_> {
    /// Checks that the plan is within the size limit and can be decoded. Embeds the source text if
    /// there is room.
    pub(super) fn prepare_for_storage(&mut self, plan: &mut Plan, text: &str) {
        plan.mask_step_names();

        let mut counter = ByteCounter { bytes: 0 };
        if serde_json::to_writer(&mut counter, plan).is_err() {
            let message = format!("the compiled test has more than {PLAN_BYTES_MAX} bytes");
            let draft = Draft::error(Span::default(), message)
                .note("move large values to `data`; a block counts each time it is used");
            self.collector.push(draft.without_position().link("limits"));
            return;
        }

        let source = self.masked_source(plan, text);
        let source_bytes_max = ESCAPED_BYTES_MAX * source.len() + SOURCE_FIELD_BYTES;
        if counter.bytes + source_bytes_max <= WITH_SOURCE_BYTES_MAX {
            plan.source = Some(source);
        }

        self.check_round_trip(plan);
    }

    /// Returns the test file, followed by its included files as comments, without credentials.
    fn masked_source(&self, plan: &Plan, text: &str) -> String {
        let mut text = self.replace_masked_values(text, TEST_FILE_SOURCE);
        for (source, file) in self.includes {
            text += &format!("\n# Included: {}\n", file.name);
            let included = self.replace_masked_values(&file.text, *source);
            text.extend(included.lines().flat_map(|line| ["# ", line, "\n"]));
        }

        let mut redactor = Redactor::new(&self.secrets);
        redactor.learn_from_plan(plan);
        mask_labeled(&redactor.known().mask(&without_passwords(&text)), Syntax::TestFile)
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

    /// Replaces a value in the source text that results keep.
    pub(super) fn mask_in_source(&mut self, node: &Node, shown: String) {
        self.masked_values.insert(node.span, shown);
    }

    /// Applies the replacements of [`Self::mask_in_source`] to the text of one source.
    fn replace_masked_values(&self, text: &str, source: u16) -> String {
        let mut masked = String::new();
        let mut copied_until = 0;
        for (span, replacement) in &self.masked_values {
            if span.source == source {
                masked += text.get(copied_until..span.start as usize).unwrap_or_default();
                quote(replacement, &mut masked);
                copied_until = span.end as usize;
            }
        }
        masked + text.get(copied_until..).unwrap_or_default()
    }
}

/// Masks the passwords in URLs (`//USER:PASSWORD@HOST`), because the text is stored with the
/// results. Placeholders are left as they are.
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
