//! A command of a script, in a form that is the same for all shells.

use crate::text::Text;

/// The program name of the commands from [`Command::assignment`].
pub(super) const ASSIGNMENT_PROGRAM: &str = "=";

/// A command with its redirections.
#[derive(Debug, Default)]
pub(super) struct Command {
    pub(super) line: usize,
    /// The program and its arguments. A value that is known only at run time is a placeholder.
    pub(super) words: Vec<Text>,
    pub(super) stdin: Option<Stream>,
    /// The file to which its output is redirected.
    pub(super) output_file: Option<String>,
    pub(super) output_variable: Option<OutputVariable>,
}

/// The content of a command's standard input or output.
#[derive(Debug, Clone)]
pub(super) enum Stream {
    Text(Text),
    /// The content of the file with this path.
    File(String),
}

/// The variable of the test that receives the output of a command.
#[derive(Debug)]
pub(super) struct OutputVariable {
    pub(super) name: String,
    /// The part of the output that `jq` selects. `None` means the whole output.
    pub(super) json_path: Option<String>,
}

impl Command {
    pub(super) fn new(line: usize, words: Vec<Text>) -> Self {
        Self { line, words, ..Self::default() }
    }

    /// Returns a pseudo-command that makes the test compute a value and store it in a variable.
    pub(super) fn assignment(line: usize, variable: &str, value: Text) -> Self {
        Self {
            output_variable: Some(OutputVariable { name: variable.to_owned(), json_path: None }),
            ..Self::new(line, vec![ASSIGNMENT_PROGRAM.into(), value])
        }
    }

    /// Returns the name of the program, without a directory or `.exe`.
    pub(super) fn program(&self) -> &str {
        let path = self.words.first().map_or("", Text::literal_prefix);
        file_name(path).trim_end_matches(".exe")
    }

    /// Whether the file is the target of a redirection, or of an option such as `-o` or `-sSo`.
    pub(super) fn may_write(&self, file: &str) -> bool {
        let follows_output_option = self.words.windows(2).any(|pair| {
            is_output_option(pair[0].literal_prefix()) && pair[1].literal_prefix() == file
        });
        self.output_file.as_deref() == Some(file) || follows_output_option
    }

    /// Returns what the command prints, if that is known without running it.
    pub(super) fn predicted_output(&self) -> Option<Stream> {
        let arguments = self.words.get(1..)?;
        let first_argument = arguments.first().map(Text::literal_prefix);

        let text = match (self.program(), first_argument) {
            ("cat", None) => return self.stdin.clone(),
            ("cat", Some(file)) if arguments.len() == 1 => {
                return Some(Stream::File(file.to_owned()));
            }
            ("echo", Some("-n")) => Text::joined(arguments[1..].to_vec(), " "),
            ("echo", Some(first)) if !first.starts_with('-') => {
                Text::joined(arguments.to_vec(), " ").and("\n")
            }
            ("uuidgen", None) => Text::placeholder("uuid()".to_owned()),
            ("date", Some("+%s")) if arguments.len() == 1 => {
                Text::placeholder("(now / 1000)".to_owned())
            }
            _ => return None,
        };
        Some(Stream::Text(text))
    }
}

/// Returns the last segment of a Unix or Windows path.
pub(super) fn file_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or_default()
}

fn is_output_option(word: &str) -> bool {
    word == "--output" || (word.starts_with('-') && word.ends_with('o'))
}
