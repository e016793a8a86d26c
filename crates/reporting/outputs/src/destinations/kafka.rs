//! Apache Kafka and compatible brokers: one message per row.

use hyperscale_protocol_brokers::{KafkaAddress, KafkaAddressError, KafkaProducer};
use serde::Deserialize;

use crate::delivery::connection::with_timeout;
use crate::delivery::endpoint::{EndpointError, split_login, with_default_port};
use crate::delivery::failure::Failure;
use crate::delivery::transport::{LocalClient, SendFuture, Transport};
use crate::destinations::json::JsonLines;
use crate::destinations::{OutputKind, OutputParts};

pub(crate) const OUTPUT: OutputKind =
    OutputKind { name: "kafka", open: |destination| Ok(open(destination)?) };

const DEFAULT_PORT: u16 = 9092;
/// Well below the brokers' default limit of 1 MiB.
const REQUEST_BYTES_MAX: usize = 500_000;

#[derive(Debug, thiserror::Error)]
enum KafkaUrlError {
    #[error("`{destination}` names no topic; write HOST:9092/TOPIC")]
    MissingTopic { destination: String },
    #[error("unknown option `{name}`; expected `tls` or `sasl`")]
    UnknownOption { name: String },
    #[error("invalid option `tls={value}`; write `tls=true` or `tls=false`")]
    InvalidTls { value: String },
    #[error(transparent)]
    InvalidBroker(#[from] EndpointError),
    #[error(transparent)]
    RejectedByClient(#[from] KafkaAddressError),
}

/// Parses `[kafka://][USER:PASSWORD@]HOST:PORT,…/TOPIC[?tls&sasl=MECHANISM]`.
fn open(destination: &str) -> Result<OutputParts, KafkaUrlError> {
    let missing_topic = || KafkaUrlError::MissingTopic { destination: destination.to_owned() };

    let rest = destination.strip_prefix("kafka://").unwrap_or(destination);
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, topic) = rest.rsplit_once('/').ok_or_else(missing_topic)?;
    let (login, hosts) = split_login(authority);
    if hosts.is_empty() || topic.is_empty() || hosts.contains('/') {
        return Err(missing_topic());
    }

    let brokers: Vec<_> = hosts
        .split(',')
        .map(|host| with_default_port(host, DEFAULT_PORT))
        .collect::<Result<_, _>>()?;
    let Options { is_tls, sasl_mechanism } = Options::parse(query)?;
    let login = login.map(|login| (login.user, login.password, sasl_mechanism));
    let address = KafkaAddress::new(&brokers, is_tls, login)?;

    let topic = topic.to_owned();
    let create = move || Box::new(KafkaProducer::new(&address, &topic)) as Box<dyn LocalClient>;
    Ok(OutputParts { format: Box::new(JsonLines), transport: Transport::Local(Box::new(create)) })
}

struct Options<'a> {
    is_tls: bool,
    sasl_mechanism: &'a str,
}

impl<'a> Options<'a> {
    fn parse(query: &'a str) -> Result<Self, KafkaUrlError> {
        let mut options = Self { is_tls: false, sasl_mechanism: "plain" };
        for option in query.split('&').filter(|option| !option.is_empty()) {
            match option.split_once('=').unwrap_or((option, "true")) {
                ("tls", value) => options.is_tls = parse_tls(value)?,
                ("sasl", value) => options.sasl_mechanism = value,
                (name, _) => return Err(KafkaUrlError::UnknownOption { name: name.to_owned() }),
            }
        }
        Ok(options)
    }
}

/// Refuses an unknown value, because a wrong guess could send a password in plain text.
fn parse_tls(value: &str) -> Result<bool, KafkaUrlError> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" | "yes" | "y" | "on" => Ok(true),
        "false" | "f" | "0" | "no" | "n" | "off" | "none" | "disable" | "disabled" | "" => {
            Ok(false)
        }
        _ => Err(KafkaUrlError::InvalidTls { value: value.to_owned() }),
    }
}

impl LocalClient for KafkaProducer {
    fn send<'a>(&'a mut self, lines: &'a [u8]) -> SendFuture<'a> {
        Box::pin(async {
            for request in split_into_requests(lines)? {
                // This calls the producer's inherent method.
                let produce = Self::send(self, request.key, &request.messages);
                with_timeout(request.bytes, produce).await??;
            }
            Ok(())
        })
    }
}

/// The fields of a row that determine its key and timestamp.
#[derive(Deserialize)]
struct Row<'a> {
    at: i64,
    run: &'a str,
}

struct ProduceRequest<'a> {
    /// The ID of the run, which all rows share. They go to one partition, and keep their order.
    key: &'a str,
    /// The timestamp and the value of each message.
    messages: Vec<(i64, &'a [u8])>,
    bytes: usize,
}

/// Groups JSON lines into requests. A line that exceeds the limit gets a request of its own.
fn split_into_requests(lines: &[u8]) -> Result<Vec<ProduceRequest<'_>>, Failure> {
    let mut requests: Vec<ProduceRequest<'_>> = Vec::new();

    for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        let Row { at, run } = serde_json::from_slice(line).map_err(Failure::permanent)?;
        let bytes = line.len() + run.len();
        match requests.last_mut() {
            Some(request) if request.bytes + bytes <= REQUEST_BYTES_MAX => {
                request.messages.push((at, line));
                request.bytes += bytes;
            }
            _ => requests.push(ProduceRequest { key: run, messages: vec![(at, line)], bytes }),
        }
    }
    Ok(requests)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_for_tls_never_means_plain_text() {
        for query in ["tls", "tls=true", "tls=True", "tls=1", "tls=yes"] {
            assert!(Options::parse(query).unwrap().is_tls, "{query}");
        }
        for query in ["", "tls=", "tls=false", "tls=0", "tls=no"] {
            assert!(!Options::parse(query).unwrap().is_tls, "{query}");
        }
        assert!(matches!(Options::parse("tls=required"), Err(KafkaUrlError::InvalidTls { .. })));
    }
}
