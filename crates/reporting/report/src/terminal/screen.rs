//! Collects lines of text for a terminal.

use textwrap::{Options, WordSeparator, WordSplitter, WrapAlgorithm};

/// The number of columns that a text takes. For example, a Chinese character takes two.
pub(super) use textwrap::core::display_width as width;

/// The width of a small terminal.
pub(super) const COLUMNS: usize = 80;
/// Continued lines begin with this.
const INDENT: &str = "   ";

/// Whether long sentences continue on further lines.
#[derive(Clone, Copy)]
pub(super) enum Wrapping {
    On,
    Off,
}

pub(super) struct Screen {
    text: String,
    wrapping: Wrapping,
}

impl Screen {
    pub(super) const fn new(wrapping: Wrapping) -> Self {
        Self { text: String::new(), wrapping }
    }

    pub(super) fn into_text(self) -> String {
        self.text
    }

    pub(super) fn line(&mut self, line: &str) {
        self.text.extend([line.trim_end(), "\n"]);
    }

    pub(super) fn heading(&mut self, title: &str) {
        self.line("");
        self.line(title);
    }

    pub(super) fn sentence(&mut self, prefix: &str, sentence: &str) {
        if let Wrapping::Off = self.wrapping {
            return self.line(&format!("{prefix}{sentence}"));
        }

        // Lines break only at spaces, so that names and URLs can be copied.
        let options = Options::new(COLUMNS)
            .word_separator(WordSeparator::AsciiSpace)
            .word_splitter(WordSplitter::NoHyphenation)
            .wrap_algorithm(WrapAlgorithm::FirstFit)
            .initial_indent(prefix)
            .subsequent_indent(INDENT);
        for line in textwrap::wrap(sentence, options) {
            self.line(&line);
        }
    }

    /// Writes values that are separated by commas. Lines break only between the values.
    pub(super) fn enumeration(&mut self, prefix: &str, values: &str) {
        let mut line = prefix.to_owned();
        for (index, value) in values.split_inclusive(", ").enumerate() {
            if index > 0 && width(&line) + width(value) > COLUMNS {
                self.line(&line);
                line = " ".repeat(width(prefix).max(INDENT.len()));
            }
            line += value;
        }
        self.line(&line);
    }

    /// Writes a section of sentences, unless there are none.
    pub(super) fn list(&mut self, title: &str, prefix: &str, sentences: &[String]) {
        if !sentences.is_empty() {
            self.heading(title);
        }
        for sentence in sentences {
            self.sentence(prefix, sentence);
        }
    }

    /// Says how many rows a section leaves out, if any.
    pub(super) fn omission(&mut self, rows: usize) {
        if rows > 0 {
            self.line(&format!(" … and {rows} more in the HTML report and the JSON summary"));
        }
    }
}

/// Appends spaces to a text until it takes at least `columns`.
pub(super) fn padded(text: &str, columns: usize) -> String {
    text.to_owned() + &" ".repeat(columns.saturating_sub(width(text)))
}
