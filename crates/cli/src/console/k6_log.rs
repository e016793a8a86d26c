//! The log of `hyperscale k6`, in k6's formats. Once started, it replaces standard error.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use hyperscale_results::{plain, utc};
use hyperscale_system::files::{ClaimError, OutputFile};
use serde_json::{Map, json};

static LOG: OnceLock<K6Log> = OnceLock::new();

/// Severity of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Info,
    Warning,
    Error,
}

impl Level {
    const fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }

    /// Splits a line such as `warning: …` into its level and its message. The default is `Info`.
    pub(crate) fn split_prefix(line: &str) -> (Self, &str) {
        for level in [Self::Info, Self::Warning, Self::Error] {
            if let Some(rest) = line.strip_prefix(level.name())
                && let Some(message) = rest.strip_prefix(": ")
            {
                return (level, message);
            }
        }
        (Self::Info, line)
    }
}

/// The value of `--log-format`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// `time="…" level=info msg=text`.
    Text,
    Json,
    /// The message alone.
    Raw,
}

#[derive(Debug)]
enum Sink {
    Stderr,
    Stdout,
    Nowhere,
    File(LogFile),
}

#[derive(Debug)]
struct LogFile {
    file: File,
    /// It takes entries of at least this level.
    level: Level,
    claim: OutputFile,
    /// Set if the script has turned out to read this file. The log then goes to standard error.
    is_input: AtomicBool,
}

impl Sink {
    /// Opens the destination that the value of `--log-output` names.
    fn open(output: &str) -> Result<Self, LogOutputError> {
        match output {
            "stderr" => Ok(Self::Stderr),
            "stdout" => Ok(Self::Stdout),
            "none" => Ok(Self::Nowhere),
            _ if let Some(argument) = output.strip_prefix("file=") => Self::open_file(argument),
            _ => {
                // The error leaves out the argument, because Loki's can contain credentials.
                let kind = output.split('=').next().unwrap_or_default();
                Err(LogOutputError::Unsupported { kind: kind.to_owned() })
            }
        }
    }

    /// Opens `PATH` or `PATH,level=LEVEL` for appending.
    fn open_file(argument: &str) -> Result<Self, LogOutputError> {
        let (path, level) = argument.split_once(",level=").unwrap_or((argument, "info"));
        let level = match level {
            "trace" | "debug" | "info" => Level::Info,
            "warn" | "warning" => Level::Warning,
            "error" | "fatal" | "panic" => Level::Error,
            other => return Err(LogOutputError::UnknownLevel(other.to_owned())),
        };

        let claim = OutputFile::claim(Path::new(path), "--log-output")?;
        match claim.append() {
            Ok(file) => Ok(Self::File(LogFile { file, level, claim, is_input: false.into() })),
            Err(source) => Err(LogOutputError::Open { path: path.to_owned(), source }),
        }
    }
}

/// Why the value of `--log-output` cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogOutputError {
    #[error("--log-output {kind} is not supported; use stderr, stdout, none or file=PATH")]
    Unsupported { kind: String },
    #[error("unknown log level `{0}`")]
    UnknownLevel(String),
    #[error("cannot write {path}: {source}")]
    Open { path: String, source: io::Error },
    #[error(transparent)]
    Claim(#[from] ClaimError),
}

/// A log in one of k6's formats.
#[derive(Debug)]
pub(crate) struct K6Log {
    pub(crate) format: Format,
    /// Set by `--log-ns-timestamps`.
    pub(crate) has_precise_times: bool,
    sink: Sink,
}

impl K6Log {
    /// The log to use until the flags have been parsed, or if they are invalid.
    pub(crate) const DEFAULT: Self =
        Self { format: Format::Text, has_precise_times: false, sink: Sink::Stderr };

    /// Opens the log that `--log-output` names.
    pub(crate) fn new(format: Format, output: &str) -> Result<Self, LogOutputError> {
        Ok(Self { format, has_precise_times: false, sink: Sink::open(output)? })
    }

    /// Makes this the log of the process, unless it has one.
    pub(crate) fn start(self) {
        LOG.get_or_init(|| self);
    }

    /// The log of the process, if its command is `hyperscale k6`.
    pub(crate) fn started() -> Option<&'static Self> {
        LOG.get()
    }

    /// Refuses a log file that the script has read. The log starts before the script is loaded.
    pub(crate) fn refuse_input() -> Result<(), ClaimError> {
        let Some(Self { sink: Sink::File(log), .. }) = Self::started() else { return Ok(()) };
        log.claim.recheck().inspect_err(|_| log.is_input.store(true, Ordering::Relaxed))
    }

    pub(crate) fn write(&self, level: Level, message: &str, fields: &[(&str, &str)]) {
        let line = self.line(level, message, fields);
        let written = match &self.sink {
            Sink::Stderr => io::stderr().write_all(line.as_bytes()),
            Sink::Stdout => io::stdout().write_all(line.as_bytes()),
            Sink::File(log) if log.is_input.load(Ordering::Relaxed) => {
                io::stderr().write_all(line.as_bytes())
            }
            Sink::File(log) if level >= log.level => (&log.file).write_all(line.as_bytes()),
            Sink::File(..) | Sink::Nowhere => Ok(()),
        };
        if written.is_err() {
            // If standard error is closed too, only the exit code is left.
            drop(io::stderr().write_all(line.as_bytes()));
        }
    }

    /// The current time in the format of RFC 3339.
    fn timestamp(&self) -> String {
        let micros = hyperscale_net::clock::wall_micros();
        let seconds = utc(micros / 1_000).replace(" UTC", "").replace(' ', "T");
        if self.has_precise_times {
            format!("{seconds}.{:06}000Z", micros % 1_000_000)
        } else {
            format!("{seconds}Z")
        }
    }

    /// Formats an entry with the current time and a final line break.
    pub(crate) fn line(&self, level: Level, message: &str, fields: &[(&str, &str)]) -> String {
        let time = self.timestamp();
        let standard_fields = [("time", time.as_str()), ("level", level.name()), ("msg", message)];
        let fields = standard_fields.iter().chain(fields);

        let line = match self.format {
            Format::Raw => message.split('\n').map(plain).collect::<Vec<_>>().join("\n"),
            Format::Json => {
                let mut object: Map<_, _> =
                    fields.map(|&(name, value)| (name.into(), json!(value))).collect();
                object.sort_keys();
                json!(object).to_string()
            }
            Format::Text => {
                fields.map(|(name, value)| text_field(name, value)).collect::<Vec<_>>().join(" ")
            }
        };
        line + "\n"
    }
}

/// Formats `name=value`, with quotes only if the value needs them.
fn text_field(name: &str, value: &str) -> String {
    if value.chars().all(|c| c.is_ascii_alphanumeric() || "-._/@^+".contains(c)) {
        format!("{name}={value}")
    } else {
        format!("{name}={}", plain(&json!(value).to_string()))
    }
}
