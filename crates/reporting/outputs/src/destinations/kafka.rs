//! Apache Kafka and compatible brokers: one message per row.

use hyperscale_protocol_brokers::{KafkaAddress, KafkaProducer};
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use crate::delivery::failure::Failure;
use crate::delivery::send::{LocalReceiver, Sending, Transport};
use crate::destinations::json::Json;
use crate::{OutputKind, OutputParts};

pub(crate) const OUTPUT: OutputKind = OutputKind { name: "kafka", open };

/// Well below the brokers' default limit of 1 MiB.
const REQUEST_BYTES_MAX: usize = 500_000;

/// The fields of a row that determine its key and timestamp.
#[derive(Deserialize)]
struct Row<'a> {
    at: i64,
    run: &'a str,
}

/// `HOST:PORT,…/TOPIC`, with `USER:PASSWORD@` before it, and `?tls` and `?sasl=…` after it, if
/// needed.
fn open(destination: &str) -> Result<OutputParts, String> {
    let wrong = || format!("`{destination}` names no topic; write HOST:9092/TOPIC");
    let destination = destination.strip_prefix("kafka://").unwrap_or(destination);
    let (rest, options) = destination.split_once('?').unwrap_or((destination, ""));
    let (hosts, topic) = rest.rsplit_once('/').ok_or_else(wrong)?;
    let (login, hosts) =
        hosts.rsplit_once('@').map_or((None, hosts), |(login, hosts)| (Some(login), hosts));
    if hosts.is_empty() || topic.is_empty() || hosts.contains('/') {
        return Err(wrong());
    }
    let brokers: Vec<_> =
        hosts.split(',').map(|host| Transport::address(host, 9092)).collect::<Result<_, _>>()?;
    let (mut is_tls, mut sasl) = (false, "plain");
    for option in options.split('&').filter(|option| !option.is_empty()) {
        match option.split_once('=').unwrap_or((option, "true")) {
            ("tls", value) => is_tls = value == "true",
            ("sasl", value) => sasl = value,
            (name, _) => {
                return Err(format!("unknown option `{name}`; there are `tls` and `sasl`"));
            }
        }
    }
    let login = login.map(|login| {
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let plain = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        (plain(user), plain(password), sasl)
    });
    let (address, topic) = (KafkaAddress::new(&brokers, is_tls, login)?, topic.to_owned());
    let create = move || Box::new(KafkaProducer::new(&address, &topic)) as Box<dyn LocalReceiver>;
    Ok((Box::new(Json), Transport::Local(Box::new(create))))
}

impl LocalReceiver for KafkaProducer {
    fn send<'a>(&'a mut self, lines: &'a [u8]) -> Sending<'a> {
        Box::pin(async {
            let (mut requests, mut left, mut key) = (Vec::new(), 0, "");
            for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
                let Row { at, run } = serde_json::from_slice(line)
                    .map_err(|error| Failure::Permanent(error.to_string()))?;
                // All rows of a run go to one partition, which keeps their order.
                key = run;
                let bytes = line.len() + run.len();
                match requests.last_mut() {
                    Some(messages) if bytes <= left => Vec::push(messages, (at, line)),
                    _ => {
                        left = REQUEST_BYTES_MAX;
                        requests.push(vec![(at, line)]);
                    }
                }
                left = left.saturating_sub(bytes);
            }
            for messages in requests {
                let sent = Self::send(self, key, &messages).await;
                sent.map_err(|failure| Failure::Transient(failure.message))?;
            }
            Ok(())
        })
    }
}
