//! Turns recordings, API descriptions, and the tests of other tools into test files.
//!
//! [`import`] takes the bytes of an input and the user's [`Options`], and returns an [`Imported`]
//! test with its supporting files. It works in four stages:
//!
//! 1. `compression` unpacks the input, and `detection` recognizes its [`Format`].
//! 2. The *reader* for that format (`har`, `curl`, `openapi`, `postman`, `jmeter`, `access_log`, or
//!    `url_list`) fills a `model::Test` with workflows, steps, and requests.
//! 3. Passes that all formats share rewrite that model. `origin` finds the target, `accounts` gives
//!    each VU its own login, `secrets` moves credentials into files, `typed_values` collects what
//!    the user typed, and `variables` decides what each variable of the input becomes.
//! 4. `document` renders the model as YAML.
//!
//! A part of the input that cannot be translated is left out, and listed in the [`Report`]. Only an
//! input that gives no usable test is an [`ImportError`].
//!
//! [`Recorder`] produces an input: it builds a HAR recording from the events of a browser.
//!
//! Nothing here reads a clock, a disk, or the network, so an input always gives the same files.

mod access_log;
mod accounts;
mod capture;
mod compression;
mod correlate;
mod curl;
mod decoding;
mod detection;
mod document;
mod error;
mod excerpt;
mod expression;
mod fields;
mod har;
mod jmeter;
mod json_template;
mod login_once;
mod masking;
mod mentions;
mod model;
mod multipart;
mod names;
mod openapi;
mod origin;
mod postman;
mod recorder;
mod recording;
mod report;
mod request;
mod secrets;
mod step;
mod text;
mod typed_values;
mod url_list;
mod variables;
mod yaml;

use std::borrow::Cow;
use std::collections::BTreeMap;

pub use crate::accounts::Accounts;
pub use crate::error::ImportError;
use crate::error::ImportErrorKind;
use crate::model::Test;
pub use crate::recorder::{BrowserSetupError, Recorder};
pub use crate::recording::replayed::Replayed;
pub use crate::report::{Count, Report};
pub use crate::url_list::{UrlList, UrlListError};

/// Maximum input size.
pub const INPUT_BYTES_MAX: usize = 1 << 30;
/// Maximum size of an input that is parsed into a tree: any format but recordings and logs.
const TREE_BYTES_MAX: usize = 64 << 20;
/// Stack size that [`import`] needs in the worst case, a script that consists of brackets.
pub const STACK_BYTES: usize = 512 << 20;
/// Name of the JSON Schema file that an imported test references for editors.
pub const SCHEMA_FILE: &str = "hyperscale.schema.json";

/// Settings of an import.
#[expect(missing_debug_implementations, reason = "it holds a function")]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub struct Options<'a> {
    /// Name of the test file without its extension. Its files go into `NAME.files` and
    /// `NAME.secrets`.
    pub name: &'a str,
    /// Base URL in place of the input's main origin.
    pub target: Option<&'a str>,
    /// Additional hosts whose recorded requests are kept. For a log, the only hosts that are kept.
    pub hosts: &'a [String],
    /// Whether recorded pages load their resources.
    pub has_resources: bool,
    /// Whether the OpenAPI operations that delete a whole collection are imported.
    pub deletes_collections: bool,
    /// Whether recorded forms become `submit` steps, and steps are named after buttons and pages.
    pub recognizes_forms: bool,
    /// Whether recorded pauses get a random length, so that VUs do not move in step.
    pub varies_pauses: bool,
    /// Whether each VU of a recording logs in once, instead of in each iteration.
    pub logs_in_once: bool,
    /// Set if each line of an access log is sent at its time.
    pub replay: Option<Replay>,
    /// The JSON of a Postman environment.
    pub environment: Option<&'a str>,
    /// Set if each VU logs in with an account of its own.
    pub accounts: Option<Accounts<'a>>,
    /// The requests and responses of each verification run of this input so far. They show
    /// which values change between sessions, and so need a capture.
    pub sessions: &'a [Vec<Replayed>],
    /// Reads a file that the input names, if that is allowed.
    pub read_file: &'a dyn Fn(&str) -> Option<Vec<u8>>,
}

/// How the lines of an access log are replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replay {
    /// Each line is sent by any free VU.
    Lines,
    /// Lines with the same address, user, and user agent are sent by the same VU.
    Sessions,
}

/// A test file with its supporting files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Imported {
    /// YAML text of the test file.
    pub text: String,
    /// The name of each request's step, with its location in the input, such as "entry 3".
    pub places: Vec<(String, String)>,
    /// Bodies, data, scripts, and included files, by path relative to the test file.
    pub files: BTreeMap<String, Vec<u8>>,
    /// Secret values, and tables with credentials, by path relative to the test file.
    pub secrets: BTreeMap<String, String>,
    /// What was translated, and what was not.
    pub report: Report,
}

/// Input format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// HTTP Archive 1.2.
    Har,
    /// curl commands.
    Curl,
    /// OpenAPI 2 or 3.
    OpenApi,
    /// A Postman collection, version 2.
    Postman,
    /// A JMeter plan.
    JMeter,
    /// The access log of a web server, a proxy, a load balancer, or a CDN.
    AccessLog,
    /// A URL in each line.
    UrlList,
}

impl Format {
    /// The format's name for messages, such as "a HAR recording".
    #[must_use]
    pub const fn description(self) -> &'static str {
        match self {
            Self::Har => "a HAR recording",
            Self::Curl => "curl commands",
            Self::OpenApi => "an OpenAPI document",
            Self::Postman => "a Postman collection",
            Self::JMeter => "a JMeter plan",
            Self::AccessLog => "an access log",
            Self::UrlList => "a list of URLs",
        }
    }
}

/// Written into a test in place of a value that the input lacks.
pub const PLACEHOLDER: &str = model::UNKNOWN_VALUE;

/// Translates a file of any known [`Format`], which may be compressed with gzip.
///
/// # Errors
///
/// Fails if the input is in no known format, malformed, too large, or has no usable request.
pub fn import(bytes: &[u8], options: &Options<'_>) -> Result<Imported, ImportError> {
    let mut test = read_input(bytes, options).map_err(ImportError)?;
    // The only step of a list reads everything from a table, so there is nothing to rewrite.
    if test.report.format != Format::UrlList {
        run_passes(&mut test).map_err(ImportError)?;
    }
    Ok(document::write(test))
}

/// Decodes an input, and lets the reader for its format build the model.
fn read_input<'a>(bytes: &[u8], options: &'a Options<'a>) -> Result<Test<'a>, ImportErrorKind> {
    let bytes = compression::unpack(bytes, INPUT_BYTES_MAX)?;
    let decoded = hyperscale_charset::decode_as(&bytes, jmeter::declared_encoding(&bytes))?;
    let text = with_line_feeds(&decoded.text);

    let format = detection::format_of(&text)?;
    if text.len() > TREE_BYTES_MAX && !matches!(format, Format::Har | Format::AccessLog) {
        return Err(ImportErrorKind::TooLarge { format, mebibytes: TREE_BYTES_MAX >> 20 });
    }
    if options.replay.is_some() && format != Format::AccessLog {
        return Err(ImportErrorKind::NotReplayable { format });
    }
    if options.logs_in_once && format != Format::Har {
        return Err(ImportErrorKind::NoRecording { format });
    }

    let mut test = Test::new(format, options);
    match format {
        Format::Har => har::read(&text, &mut test).map_err(ImportErrorKind::Har),
        Format::Curl => curl::read(&text, &mut test).map_err(ImportErrorKind::Curl),
        Format::OpenApi => openapi::read(&text, &mut test).map_err(ImportErrorKind::OpenApi),
        Format::Postman => postman::read(&text, &mut test).map_err(ImportErrorKind::Postman),
        Format::JMeter => jmeter::read(&text, &mut test).map_err(ImportErrorKind::JMeter),
        Format::AccessLog => access_log::read(&text, &mut test).map_err(ImportErrorKind::AccessLog),
        Format::UrlList => url_list::read(&text, &mut test).map_err(ImportErrorKind::UrlList),
    }?;
    Ok(test)
}

/// Converts a text whose lines all end with a lone carriage return, which `str::lines` ignores.
fn with_line_feeds(text: &str) -> Cow<'_, str> {
    if !text.contains('\n') && text.contains('\r') {
        Cow::Owned(text.replace('\r', "\n"))
    } else {
        Cow::Borrowed(text)
    }
}

/// Rewrites the model that a reader has built until it is ready to be rendered.
fn run_passes(test: &mut Test<'_>) -> Result<(), ImportErrorKind> {
    remove_empty_workflows(test)?;

    origin::find_target(test);
    if test.options.replay.is_some() {
        access_log::use_paths_of_rows(test);
    }

    // The login is replaced first, so that its password does not become a secret. Both passes find
    // values by their JSON keys, so verbatim bodies turn back into text only afterward.
    let table = test.options.accounts;
    let account = table.map(|table| accounts::use_accounts(test, table)).transpose()?;
    secrets::extract_all(test);
    accounts::define_encoded_credentials(test, account.as_ref());

    // These passes follow the secrets, because a credential with a placeholder is not recognized.
    if let Some(account) = account {
        accounts::replace_later_uses(test, &account);
    }
    typed_values::declare(test);
    har::require_typed_texts(test);
    if test.options.logs_in_once {
        login_once::move_login_to_setup(test)?;
    }

    test.each_step(|_, step| {
        if let Some(request) = step.http_request() {
            request.restore_json_formatting();
        }
    });

    // This pass is last, because the others know variables by their names in the input.
    variables::resolve(test);
    Ok(())
}

/// Removes the workflows without requests, and fails if nothing is left to send.
fn remove_empty_workflows(test: &mut Test<'_>) -> Result<(), ImportErrorKind> {
    // A workflow that publishes variables sends nothing, but computes values for the others.
    test.workflows.retain_mut(|workflow| workflow.publishes || workflow.has_requests());
    if test.workflows.iter().all(|workflow| workflow.publishes) {
        let notes = [test.report.differences(), test.report.remarks()].concat();
        return Err(ImportErrorKind::NoRequests { notes });
    }
    Ok(())
}
