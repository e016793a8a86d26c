//! Turns recordings, API descriptions, and the tests of other tools into test files.
//!
//! A reader for each format builds the same model (`model.rs`), and notes what it cannot translate.
//! Passes over the model then find the target, move secrets out, and name the variables. Nothing
//! here reads a clock, a disk, or the network, so an input always gives the same file.

mod access_log;
mod accounts;
mod capture;
mod compression;
mod correlate;
mod curl;
mod detection;
mod document;
mod excerpt;
mod har;
mod jmeter;
mod json_template;
mod masking;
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
mod variables;
mod yaml;

use std::collections::BTreeMap;

pub use crate::accounts::Accounts;
use crate::model::Test;
pub use crate::recorder::Recorder;
pub use crate::recording::replayed::Replayed;
pub use crate::report::{Count, Report};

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
    /// Set if each line of an access log is sent at its time.
    pub replay: Option<Replay>,
    /// The JSON of a Postman environment.
    pub environment: Option<&'a str>,
    /// Set if each VU logs in with an account of its own.
    pub accounts: Option<Accounts<'a>>,
    /// The sessions in which a test of this recording has run so far.
    pub sessions: &'a [Vec<Replayed>],
    /// Reads a file that the input names, if that is allowed.
    pub read_file: &'a dyn Fn(&str) -> Option<Vec<u8>>,
}

/// How the lines of an access log are replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replay {
    /// Each on any free VU.
    Lines,
    /// Those of one address, user, and user agent on one VU.
    Sessions,
}

/// A test file with its supporting files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Imported {
    /// YAML text of the test file.
    pub text: String,
    /// The name of each request's step, with its place in the input.
    pub places: Vec<(String, String)>,
    /// Bodies, data, scripts, and included files, by path relative to the test file.
    pub files: BTreeMap<String, Vec<u8>>,
    /// Secret values, by path relative to the test file.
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
}

impl Format {
    /// The format's name for messages, such as "a HAR recording".
    #[must_use]
    pub const fn words(self) -> &'static str {
        match self {
            Self::Har => "a HAR recording",
            Self::Curl => "curl commands",
            Self::OpenApi => "an OpenAPI document",
            Self::Postman => "a Postman collection",
            Self::JMeter => "a JMeter plan",
            Self::AccessLog => "an access log",
        }
    }
}

/// Written into a test in place of a value that the input lacks.
pub const PLACEHOLDER: &str = model::UNKNOWN;

/// Translates a file of any known [`Format`], which may be compressed with gzip.
///
/// # Errors
///
/// Fails if the input is in no known format, malformed, too large, or has no usable request.
pub fn import(bytes: &[u8], options: &Options<'_>) -> Result<Imported, String> {
    let bytes = compression::unpack(bytes, INPUT_BYTES_MAX).map_err(|error| error.to_string())?;
    let decoded = hyperscale_charset::decode_or_guess(&bytes).map_err(|error| error.to_string())?;
    let with_lines = (!decoded.text.contains('\n') && decoded.text.contains('\r'))
        .then(|| decoded.text.replace('\r', "\n"));
    let text = with_lines.as_deref().unwrap_or(&decoded.text);

    let format = detection::format_of(text).map_err(|error| error.to_string())?;
    if text.len() > TREE_BYTES_MAX && !matches!(format, Format::Har | Format::AccessLog) {
        return Err(format!("{} can have up to {} MiB", format.words(), TREE_BYTES_MAX >> 20));
    }
    if options.replay.is_some() && format != Format::AccessLog {
        return Err(format!("it is {}, and only an access log can be replayed", format.words()));
    }

    let mut test = Test::new(format, options);
    match format {
        Format::Har => har::read(text, &mut test),
        Format::Curl => curl::read(text, &mut test),
        Format::OpenApi => openapi::read(text, &mut test),
        Format::Postman => postman::read(text, &mut test),
        Format::JMeter => jmeter::read(text, &mut test),
        Format::AccessLog => access_log::read(text, &mut test).map_err(|error| error.to_string()),
    }?;
    test.workflows.retain_mut(|workflow| workflow.publishes || workflow.has_requests());
    if test.workflows.iter().all(|workflow| workflow.publishes) {
        let lines = ["it has no request that can be sent".to_owned()];
        return Err([&lines[..], &test.report.differences(), &test.report.remarks()]
            .concat()
            .join("\n  "));
    }

    origin::find_target(&mut test);
    if options.replay.is_some() {
        access_log::use_paths_of_rows(&mut test);
    }
    if let Some(accounts) = options.accounts {
        accounts::use_accounts(&mut test, accounts)?;
    }
    secrets::take_out(&mut test);
    test.each_step(|_, step| step.request().into_iter().for_each(|it| it.restore_spelling()));
    variables::resolve(&mut test);
    Ok(document::write(test))
}
