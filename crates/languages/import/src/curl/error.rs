//! The reasons why a script, a command, or an option cannot be translated.

use hyperscale_net::tls_files::TlsFileError;

use crate::capture::UnsupportedPattern;
use crate::request::HeaderError;

/// A script cannot be split into commands, so the whole import fails.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CurlError {
    #[error("the quote in line {line} is not closed")]
    UnclosedQuote { line: usize },
    #[error("line {line} nests `$(…)` more than {limit} times")]
    NestedTooDeeply { line: usize, limit: usize },
    #[error("line {line} has binary data; put it into a file, and use --data-binary @FILE")]
    BinaryData { line: usize },
}

/// The reason why a curl command is reported as left out.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    #[error("curl has no option --{name}")]
    UnknownLongOption { name: String },
    #[error("curl has no option -{letter}")]
    UnknownShortOption { letter: char },
    #[error("--{option} lacks its value")]
    MissingValue { option: &'static str },
    /// An option such as `--expand-url`, whose value uses curl's own variables.
    #[error("--{option} is not translated")]
    ExpandsVariables { option: String },
    #[error("--{option} sends nothing over the network")]
    NoNetworkRequest { option: &'static str },
    #[error(transparent)]
    OutputPath(#[from] UnsupportedPattern),
}

/// The reason why an option lacks its effect in the test. The request is still sent.
#[derive(Debug, thiserror::Error)]
pub(super) enum OptionError {
    #[error("the option `{option}` is not translated")]
    Unsupported { option: &'static str },
    #[error("left out: {file}, which is not a text file beside the input")]
    UnreadableFile { file: String },
    #[error("left out: {file}, because {cause}")]
    UnusableTlsFile { file: String, cause: TlsFileError },

    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error("left out: a header without a fixed name")]
    VariableHeaderName,
    #[error("left out: a second header `authorization`")]
    SecondAuthorization,
    #[error("the `referer` does not follow redirects")]
    AutomaticReferer,
    #[error("--aws-sigv4 is translated only as `aws:amz:REGION:SERVICE`")]
    UnsupportedAwsProvider,

    #[error("left out: a field of --form without a fixed name")]
    UnnamedFormField,
    #[error("left out: nested parts of --form")]
    NestedFormParts,
    #[error("left out: several files in one --form")]
    SeveralFormFiles,
}
