//! Gives the options of a curl command access to the test, and to the files that they name.

use super::command::{Command, Stream};
use super::error::OptionError;
use crate::model::Test;
use crate::text::Text;

/// The file name with which curl reads its standard input.
pub(super) const STDIN_NAME: &str = "-";

/// The surroundings of the curl command that is being translated.
pub(super) struct CommandContext<'c, 'o> {
    pub(super) test: &'c mut Test<'o>,
    /// The command's location, for the report.
    pub(super) place: &'c str,
    pub(super) stdin: Option<&'c Stream>,
    /// The preceding commands of the script, which may write the files that this one sends.
    pub(super) earlier_commands: &'c [Command],
}

impl CommandContext<'_, '_> {
    /// Reports that the test's request may differ from the command's.
    pub(super) fn note_difference(&mut self, message: &str) {
        self.test.report.note_difference(self.place, message);
    }

    /// Returns the content of a file or of standard input, or `None` if it is missing or binary.
    pub(super) fn read_text(&mut self, name: &str) -> Option<Text> {
        let path = self.resolve_path(name);
        if let Some(text) = self.text_written_by_script(&path) {
            return Some(text);
        }
        if name == STDIN_NAME
            && let Some(Stream::Text(text)) = self.stdin
        {
            return Some(text.clone());
        }

        let bytes = (self.test.options.read_file)(&path)?;
        Some(std::str::from_utf8(&bytes).ok()?.into())
    }

    /// Like [`Self::read_text`], for content that may be binary and has no variables.
    pub(super) fn read_bytes(&mut self, name: &str) -> Option<Vec<u8>> {
        match self.read_text(name) {
            Some(text) => text.as_literal().map(Vec::from),
            None => (self.test.options.read_file)(&self.resolve_path(name)),
        }
    }

    pub(super) fn require_text(&mut self, name: &str) -> Result<Text, OptionError> {
        self.read_text(name).ok_or_else(|| OptionError::UnreadableFile { file: name.to_owned() })
    }

    /// Copies a file or standard input to the test's supporting files, and returns the new path.
    pub(super) fn copy_file(&mut self, name: &str) -> String {
        if let Some(text) = self.read_text(name)
            && let Some(literal) = text.as_literal()
        {
            return self.test.add_file(name, literal.into());
        }

        let path = self.resolve_path(name);
        self.test.copy_file(self.place, &path)
    }

    /// Replaces `-` with the file from which standard input is redirected, if there is one.
    fn resolve_path(&self, name: &str) -> String {
        match self.stdin {
            Some(Stream::File(path)) if name == STDIN_NAME => path.clone(),
            _ => name.to_owned(),
        }
    }

    /// Returns the content of a file that one earlier command fills with known text, as in
    /// `echo … > file`. If the script writes the file in any other way, that is reported.
    fn text_written_by_script(&mut self, path: &str) -> Option<Text> {
        let mut writers = self.earlier_commands.iter().filter(|command| command.may_write(path));
        let first_writer = writers.next()?;
        if writers.next().is_none()
            && let Some(Stream::Text(text)) = first_writer.predicted_output()
        {
            return Some(text);
        }

        self.note_difference(
            "the script writes a file that it sends; the test sends it as it is now",
        );
        None
    }
}
