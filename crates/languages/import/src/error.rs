//! The failure of a whole import.
//!
//! A part of the input that cannot be translated does not fail the import. Its error becomes a
//! note in the [`Report`](crate::Report), and the reader continues with the next part.

use hyperscale_charset::DecodeError;

use crate::Format;
use crate::access_log::ReplayTooLarge;
use crate::accounts::AccountsError;
use crate::compression::UnpackError;
use crate::detection::FormatError;

/// The reason why an input cannot be imported at all.
///
/// The message is written to follow "cannot import FILE: ", so "it" means the input. The message
/// includes all causes, which is why the error reports no source.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ImportError(pub(crate) ImportErrorKind);

/// The errors of all stages of an import, in the order in which the stages run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportErrorKind {
    #[error(transparent)]
    Unpack(#[from] UnpackError),

    #[error(transparent)]
    Decode(#[from] DecodeError),

    #[error(transparent)]
    Format(#[from] FormatError),

    #[error("{} can have up to {mebibytes} MiB", format.description())]
    TooLarge { format: Format, mebibytes: usize },

    #[error("it is {}, and only an access log can be replayed", format.description())]
    NotReplayable { format: Format },

    #[error("it is {}, and --login-once is for recordings", format.description())]
    NoRecording { format: Format },

    #[error(transparent)]
    Har(crate::har::HarError),

    #[error(transparent)]
    Curl(crate::curl::CurlError),

    #[error(transparent)]
    OpenApi(hyperscale_data_files::DocumentError),

    #[error(transparent)]
    Postman(crate::postman::PostmanError),

    #[error(transparent)]
    JMeter(crate::jmeter::JMeterError),

    #[error(transparent)]
    AccessLog(ReplayTooLarge),

    #[error(transparent)]
    UrlList(crate::UrlListError),

    /// The notes are those of the report, and explain why the requests were left out.
    #[error("it has no request that can be sent{}", indented_lines(notes))]
    NoRequests { notes: Vec<String> },

    #[error(transparent)]
    Accounts(#[from] AccountsError),

    #[error(transparent)]
    LoginOnce(#[from] crate::login_once::LoginOnceError),
}

fn indented_lines(lines: &[String]) -> String {
    lines.iter().flat_map(|line| ["\n  ", line]).collect()
}
