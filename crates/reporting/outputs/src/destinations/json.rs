//! Lines of JSON, into a file or to a URL.

use crate::delivery::endpoint::{EndpointError, parse_http_url};
use crate::delivery::http::HttpEndpoint;
use crate::delivery::transport::Transport;
use crate::destinations::{OutputKind, OutputParts};
use crate::live::batch::Batch;
use crate::live::format::Format;
use crate::live::rows;

pub(crate) const OUTPUT: OutputKind =
    OutputKind { name: "jsonl", open: |destination| Ok(open(destination)?) };

fn open(destination: &str) -> Result<OutputParts, EndpointError> {
    let transport = if destination.starts_with("http://") || destination.starts_with("https://") {
        let headers = [("content-type", "application/x-ndjson")];
        Transport::Http(HttpEndpoint::for_destination(parse_http_url(destination)?, &headers)?)
    } else {
        Transport::file(destination)
    };
    Ok(OutputParts { format: Box::new(JsonLines), transport })
}

/// One JSON line per step, datacenter, and metric. The clients of backends with their own protocol
/// also take these lines as their input.
pub(crate) struct JsonLines;

impl Format for JsonLines {
    fn can_join(&self) -> bool {
        true
    }

    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        let lines: String = rows::from_batch(batch).map(|row| format!("{row}\n")).collect();
        vec![lines.into_bytes()]
    }
}
