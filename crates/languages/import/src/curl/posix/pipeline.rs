//! Parses commands that are joined by pipes, with their redirections and here-documents.

use super::Nesting;
use super::word::{Quoting, ends_word};
use crate::curl::command::{Command, Stream};
use crate::curl::error::CurlError;
use crate::curl::scanner::{Scanner, is_name_char, split_name};
use crate::text::Text;

/// The characters that select streams before a redirection, as in `2>` and `&>`.
const STREAM_SELECTORS: [char; 3] = ['1', '2', '&'];

/// A pipeline that is being parsed.
#[derive(Default)]
struct Pipeline {
    finished: Vec<Command>,
    current: Command,
    here_document: Option<HereDocument>,
}

/// A `<<DELIMITER`, whose text starts on the line after the pipeline.
struct HereDocument {
    /// The position of its command in the pipeline.
    command_index: usize,
    delimiter: String,
    /// Whether the delimiter is quoted, which turns off expansions in the text.
    is_literal: bool,
    /// Whether the operator is `<<-`, which removes the tabs at the start of each line.
    strips_tabs: bool,
}

impl Scanner<'_, '_> {
    /// Reads the commands of a pipeline, and stops before the character that ends it. The result
    /// has at least one command, which may have no words. `nesting.closer` is the `)` or backtick
    /// that closes an enclosing subshell or substitution.
    pub(super) fn read_pipeline(&mut self, nesting: Nesting) -> Result<Vec<Command>, CurlError> {
        let mut pipeline = Pipeline::default();

        loop {
            self.skip_blanks();
            // A command is reported under the line of its first word.
            if pipeline.current.words.is_empty() {
                pipeline.current.line = self.line;
            }

            let Some(c) = self.peek() else { break };
            if c == '#' {
                self.take_while(|c| c != '\n');
            } else if self.rest.trim_start_matches(STREAM_SELECTORS).starts_with(['<', '>']) {
                self.read_redirection(&mut pipeline, nesting)?;
            } else if let Some(elements) = self.read_array_expansion() {
                pipeline.current.words.extend(elements);
            } else if self.rest.trim_start_matches(is_name_char).starts_with("=(") {
                self.read_array_assignment(nesting)?;
            } else if c == '|' && !self.rest.starts_with("||") {
                self.take_char();
                self.take_while(char::is_whitespace);
                pipeline.finished.push(std::mem::take(&mut pipeline.current));
            } else if "\n;&|".contains(c) || Some(c) == nesting.closer {
                break;
            } else {
                // This also consumes a backslash with its line break, which alone gives no word.
                pipeline.current.words.extend(self.read_word(nesting)?);
            }
        }

        self.finish_pipeline(pipeline, nesting)
    }

    /// Reads the pipeline's here-document, if it has one, and returns all its commands.
    fn finish_pipeline(
        &mut self,
        pipeline: Pipeline,
        nesting: Nesting,
    ) -> Result<Vec<Command>, CurlError> {
        let mut commands = pipeline.finished;
        commands.push(pipeline.current);

        if let Some(document) = pipeline.here_document
            && self.consume("\n")
        {
            let text = self.read_here_document(&document, nesting)?;
            commands[document.command_index].stdin = Some(Stream::Text(text));

            // In `$(cat <<EOF …)`, the parenthesis is on the line after the delimiter.
            if nesting.closer == Some(')') {
                self.take_while(char::is_whitespace);
            }
        }
        Ok(commands)
    }

    /// Reads a redirection with its target, and applies it to the current command.
    fn read_redirection(
        &mut self,
        pipeline: &mut Pipeline,
        nesting: Nesting,
    ) -> Result<(), CurlError> {
        let is_stderr = self.take_while(|c| STREAM_SELECTORS.contains(&c)) == "2";
        let operator = self.take_while(|c| "<>&-".contains(c));
        self.take_while(|c| c == ' ');

        let is_quoted = self.rest.starts_with(['\'', '"', '\\']);
        // An unquoted variable can expand to several words. A name ends before the first value that
        // is not known until the test runs.
        let target = Text::joined(self.read_word(nesting)?, " ");
        let name = target.literal_prefix().to_owned();

        match operator {
            "<" => pipeline.current.stdin = Some(Stream::File(name)),
            // A later curl command that sends this file looks for the command that has written it.
            ">" | ">>" if !is_stderr => pipeline.current.output_file = Some(name),
            "<<<" => pipeline.current.stdin = Some(Stream::Text(target.and("\n"))),
            "<<" | "<<-" => {
                pipeline.here_document = Some(HereDocument {
                    command_index: pipeline.finished.len(),
                    delimiter: name,
                    is_literal: is_quoted,
                    strips_tabs: operator == "<<-",
                });
            }
            // Other redirections, such as `2>&1`, do not affect a request.
            _ => {}
        }
        Ok(())
    }

    /// Reads the text of a here-document and the delimiter after it.
    fn read_here_document(
        &mut self,
        document: &HereDocument,
        nesting: Nesting,
    ) -> Result<Text, CurlError> {
        let lines = self.rest.split_inclusive('\n');
        let length = lines.take_while(|line| line.trim() != document.delimiter).map(str::len).sum();
        let content = self.take(length);
        self.take_while(|c| c != '\n');

        if document.is_literal && document.strips_tabs {
            let lines = content.split('\n').map(|line| Text::from(line.trim_start_matches('\t')));
            return Ok(Text::joined(lines, "\n"));
        }
        if document.is_literal {
            return Ok(content.into());
        }

        // The scanner is pointed at the content alone, so that no expansion can read beyond it.
        let line_after = self.line;
        let text_after = std::mem::replace(&mut self.rest, content);
        let quoting = Quoting::HereDocument { strips_tabs: document.strips_tabs };
        let expanded = self.read_expanded_text(quoting, nesting);
        self.rest = text_after;
        self.line = line_after;
        expanded
    }

    /// Reads `"${NAME[@]}"` if it comes next and the array is known. Returns the elements.
    fn read_array_expansion(&mut self) -> Option<Vec<Text>> {
        let (name, after_name) = split_name(self.rest.strip_prefix("\"${")?);
        let after_expansion = after_name.strip_prefix("[@]}\"")?;
        let elements = self.arrays.get(name)?.clone();

        self.take(self.rest.len() - after_expansion.len());
        Some(elements)
    }

    /// Reads `NAME=(…)`, and stores the array.
    fn read_array_assignment(&mut self, nesting: Nesting) -> Result<(), CurlError> {
        let line = self.line;
        let name = self.take_while(is_name_char);
        self.consume("=(");

        let mut elements = Vec::new();
        while !self.consume(")") {
            if self.peek().is_none_or(ends_word) {
                self.require_char(line)?;
            } else {
                elements.extend(self.read_word(Nesting { closer: Some(')'), ..nesting })?);
            }
        }

        self.arrays.insert(name.to_owned(), elements);
        Ok(())
    }
}
