//! Turns the argument `KIND=DESTINATION` into a live output.

use std::fmt;

use hyperscale_plan::redact_credentials;

use crate::delivery::transport::Transport;
use crate::destinations::{ALL, OpenError, OutputParts, template};
use crate::live::format::Format;

/// A configured destination for live metrics.
pub struct Output {
    /// `KIND=DESTINATION`, with credentials redacted.
    pub(crate) name: String,
    pub(crate) format: Box<dyn Format>,
    pub(crate) transport: Transport,
}

impl fmt::Debug for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Output").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Output {
    /// The names of all kinds.
    pub fn kinds() -> impl Iterator<Item = &'static str> {
        ALL.iter().map(|known| known.name)
    }

    /// Whether the argument of this kind is a file with a user-written request template.
    #[must_use]
    pub fn reads_file(kind: &str) -> bool {
        [template::HTTP.name, template::WEBHOOK.name].contains(&kind)
    }

    /// Whether the output writes to a file or to standard output.
    #[must_use]
    pub fn is_file(&self) -> bool {
        match &self.transport {
            Transport::Custom(client) => client.is_file(),
            transport => matches!(transport, Transport::File(_) | Transport::Stdout),
        }
    }

    /// Parses `KIND=DESTINATION`. Returns `None` for an unknown kind.
    ///
    /// # Errors
    ///
    /// If the destination is invalid.
    pub fn parse(kind: &str, destination: &str) -> Option<Result<Self, InvalidDestination>> {
        let known = ALL.iter().find(|known| known.name == kind)?;

        Some(match (known.open)(destination) {
            Ok(OutputParts { format, transport }) => {
                let name = format!("{kind}={}", redact_credentials(destination));
                Ok(Self { name, format, transport })
            }
            Err(cause) => Err(InvalidDestination { destination: destination.to_owned(), cause }),
        })
    }
}

/// A live output cannot use its destination. The message contains no credentials.
#[derive(thiserror::Error)]
#[error("{}", self.redacted_message())]
pub struct InvalidDestination {
    destination: String,
    /// The cause may quote the destination with its password, so neither `source` nor `Debug`
    /// exposes it.
    cause: OpenError,
}

impl InvalidDestination {
    fn redacted_message(&self) -> String {
        self.cause.to_string().replace(&self.destination, &redact_credentials(&self.destination))
    }
}

impl fmt::Debug for InvalidDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("InvalidDestination").field(&self.redacted_message()).finish()
    }
}
