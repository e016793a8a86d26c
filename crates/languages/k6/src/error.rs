//! The errors of loading and compiling a script.

use std::io;
use std::net::AddrParseError;
use std::path::PathBuf;

use hyperscale_net::tls_files::TlsFileError;
use hyperscale_plan::{InvalidPlan, ParseAddressError, ParseTargetRuleError};
use hyperscale_protocol_http::HttpSettingsError;
use hyperscale_yaml::Diagnostics;
use serde_json::Value;

use crate::attachments::AttachError;
use crate::bundle::BundleError;
use crate::duration::InvalidDurationOption;
use crate::inspect::{InitError, RunError};
use crate::scenario::ScenariosError;
use crate::secrets::SecretSourceError;
use crate::segment::SegmentError;
use crate::selection::SelectionError;
use crate::threshold::InvalidThreshold;

/// An error in loading or compiling a script. The variant decides the exit code.
#[derive(Debug, thiserror::Error)]
pub enum CompileError {
    /// The script or one of its imports is missing, or has a syntax error.
    #[error(transparent)]
    Unreadable(#[from] SourceError),
    /// The init code throws.
    #[error(transparent)]
    Code(RunError),
    /// The init code called `exec.test.abort()` with this message.
    #[error("{0}")]
    Aborted(String),
    /// The script exports no function at all.
    #[error(transparent)]
    Empty(MissingFunction),
    /// The options are invalid, or the test exceeds a limit.
    #[error(transparent)]
    Options(#[from] OptionsError),
}

impl From<InitError> for CompileError {
    fn from(error: InitError) -> Self {
        match error {
            InitError::Failed(cause) => Self::Code(cause),
            InitError::Aborted(message) => Self::Aborted(message),
            InitError::FileLimit(cause) => Self::Options(OptionsError::Attach(cause.into())),
        }
    }
}

/// Why the source files of a script cannot be read, bundled or archived.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    #[error("in a .env file: {0}")]
    Dotenv(#[source] crate::settings::SettingsError),
    #[error("{path}: {cause}")]
    Read { path: PathBuf, cause: io::Error },
    #[error("{path}: invalid archive: {cause}")]
    InvalidArchive { path: PathBuf, cause: io::Error },
    #[error(transparent)]
    Bundle(BundleError),
    #[error("the script requires more than {max} modules by computed names")]
    TooManyComputedImports { max: usize },
    #[error("an archive cannot contain the package {0:?}; bundle the script first")]
    PackageInArchive(String),
    #[error("cannot pack it: {0}")]
    Pack(io::Error),
}

/// A scenario names a function that the script does not export.
#[derive(Debug, thiserror::Error)]
#[error(
    "scenario {scenario}: the script exports no function `{function}`; write `{} {{ … }}`",
    export_declaration(.function)
)]
pub struct MissingFunction {
    pub(crate) scenario: String,
    pub(crate) function: String,
}

fn export_declaration(function: &str) -> String {
    match function {
        "default" => "export default function ()".to_owned(),
        name => format!("export function {name}()"),
    }
}

/// Why a script with its options does not make a valid plan.
#[derive(Debug, thiserror::Error)]
pub enum OptionsError {
    #[error("`options` must be an object, not {0}")]
    NotAnObject(Value),
    #[error(transparent)]
    Selection(SelectionError),
    #[error(transparent)]
    Segment(SegmentError),
    #[error(transparent)]
    Scenarios(ScenariosError),
    #[error("too many scenarios")]
    TooManyScenarios,
    #[error(transparent)]
    MissingFunction(MissingFunction),
    #[error(transparent)]
    Duration(#[from] InvalidDurationOption),
    #[error(transparent)]
    Threshold(#[from] InvalidThreshold),

    #[error("`ext.hyperscale.{name}`: {cause}")]
    ExtensionOption { name: &'static str, cause: serde_json::Error },
    /// A setting of `ext.hyperscale` or `--set` would be invalid in a test file.
    #[error(transparent)]
    TestFileSettings(Diagnostics),
    #[error(
        "`ext.hyperscale`: options are stored with the test, so the proxy cannot have a \
         password there; use HTTP_PROXY and HTTPS_PROXY, or --set defaults.net.proxy=URL"
    )]
    ProxyPassword,

    #[error(transparent)]
    Http(#[from] HttpSettingsError),
    #[error("`hosts`: {name}: {cause}")]
    Host { name: String, cause: ParseAddressError },
    #[error("{setting} has no effect on a script; {advice}")]
    UnusedSetting { setting: String, advice: &'static str },
    #[error("--set {path} has no effect beside the script's option `{option}`; change that option")]
    CompetingOption { path: &'static str, option: &'static str },
    /// The text of a [`Notice::Error`](crate::Notice::Error).
    #[error("{0}")]
    Refused(String),
    #[error("`{option}`: {cause}")]
    BlockedTarget { option: &'static str, cause: ParseTargetRuleError },
    #[error("`dns.{key}`: unknown value `{value}`")]
    Dns { key: &'static str, value: String },
    #[error("{address}: {cause}")]
    LocalAddress { address: String, cause: AddrParseError },
    #[error("cannot use `tlsAuth[{index}].{field}`: {cause}")]
    TlsAuthContent { index: usize, field: &'static str, cause: TlsFileError },
    #[error("`tlsAuth[{index}].{field}` must be the text of a PEM file, as from `open('FILE')`")]
    TlsAuthNotText { index: usize, field: &'static str },
    #[error("`tlsAuth[{index}]`: the key does not belong to the certificate")]
    TlsAuthMismatch { index: usize },
    #[error("`tlsCipherSuites`: {0} is not a name such as `TLS_RSA_WITH_AES_128_GCM_SHA256`")]
    CipherSuite(String),

    #[error(transparent)]
    SecretSource(#[from] SecretSourceError),
    #[error(transparent)]
    Attach(#[from] AttachError),
    #[error(transparent)]
    SerializeBundle(serde_json::Error),
    #[error(transparent)]
    Plan(#[from] InvalidPlan),
}
