//! An OTLP collector that keeps the last export, which has all totals.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use hyper::{HeaderMap, Response};
use hyperscale_testkit::Receiver;

use super::is_exact;

/// The header `x-team` and the message.
type Export = (String, Vec<u8>);

pub(crate) enum Collector {
    Http(Receiver),
    Grpc { address: String, last: Arc<Mutex<Option<Export>>>, _runtime: tokio::runtime::Runtime },
}

impl Collector {
    pub(crate) fn start(protocol: &str) -> Self {
        if protocol == "http" {
            return Self::Http(Receiver::start());
        }
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let (address, last) = (listener.local_addr().unwrap().to_string(), Arc::default());
        let kept = Arc::clone(&last);
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut connection = h2::server::handshake(stream).await.unwrap();
                while let Some(Ok((request, respond))) = connection.accept().await {
                    tokio::spawn(answer(request, respond, Arc::clone(&kept)));
                }
            }
        });
        Self::Grpc { address, last, _runtime: runtime }
    }

    pub(crate) fn address(&self) -> &str {
        match self {
            Self::Http(receiver) => &receiver.address,
            Self::Grpc { address, .. } => address,
        }
    }

    /// The `ResourceMetrics` of the last request.
    fn last_message(&self) -> Option<Vec<u8>> {
        let (team, message) = match self {
            Self::Grpc { last, .. } => last.lock().unwrap().clone()?,
            Self::Http(receiver) => {
                let request = receiver.received().pop()?;
                assert_eq!(request.line, "POST /v1/metrics");
                (request.headers["x-team"].clone(), request.body)
            }
        };
        assert_eq!(team, "a b");
        Some(one(&message, 1))
    }

    /// The largest value in the points of a histogram.
    pub(crate) fn maximum_of(&self, name: &str) -> Option<f64> {
        let metrics = field(&one(&self.last_message()?, 2), 2);
        let histogram = one(metrics.iter().find(|metric| text(metric, 1) == name)?, 9);
        let maximum = |point: Vec<u8>| f64::from_le_bytes(one(&point, 12).try_into().unwrap());
        field(&histogram, 1).into_iter().map(maximum).reduce(f64::max)
    }

    /// The data points by instrument and attributes, with those of their fields that must be equal.
    pub(crate) fn last(&self) -> Option<BTreeMap<String, Vec<Vec<u8>>>> {
        let all = self.last_message()?;
        let mut resource = attributes(&one(&all, 1), 1);
        resource.retain(|name, _| name.starts_with("service."));
        let mut points = BTreeMap::from([(format!("{resource:?}"), Vec::new())]);
        for metric in field(&one(&all, 2), 2) {
            let [name, unit] = [1, 3].map(|number| text(&metric, number));
            let kind =
                [5, 7, 9].into_iter().find(|kind| !field(&metric, *kind).is_empty()).unwrap();
            let data = one(&metric, kind);
            let compared: &[u64] = match (kind, is_exact(&name)) {
                (9, true) => &[4, 5, 6, 7, 11, 12],
                (9, false) => &[4, 7],
                (_, true) => &[4, 6],
                (_, false) => &[],
            };
            for point in field(&data, 1) {
                let attributes = attributes(&point, if kind == 9 { 9 } else { 7 });
                let values = compared.iter().map(|number| one(&point, *number));
                let values = values.chain([one(&data, 2), one(&data, 3)]).collect();
                points.insert(format!("{name} {unit} {kind} {attributes:?}"), values);
            }
        }
        Some(points)
    }
}

async fn answer(
    request: hyper::Request<h2::RecvStream>,
    mut respond: h2::server::SendResponse<Bytes>,
    last: Arc<Mutex<Option<Export>>>,
) {
    let ((head, mut body), mut frame) = (request.into_parts(), Vec::new());
    while let Some(data) = body.data().await.transpose().unwrap() {
        body.flow_control().release_capacity(data.len()).unwrap();
        frame.extend(data);
    }
    assert_eq!(head.uri.path(), "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export");
    let team = head.headers["x-team"].to_str().unwrap().to_owned();
    *last.lock().unwrap() = Some((team, frame.split_off(5)));
    let response = Response::builder().header("content-type", "application/grpc").body(());
    let mut stream = respond.send_response(response.unwrap(), false).unwrap();
    stream.send_data(Bytes::from_static(&[0; 5]), false).unwrap();
    let status = ("grpc-status".parse().unwrap(), "0".parse().unwrap());
    stream.send_trailers(HeaderMap::from_iter([status])).unwrap();
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let length = bytes.iter().position(|byte| *byte < 0x80).unwrap() + 1;
    let number = bytes.split_off(..length).unwrap();
    number.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f))
}

/// The values of a field of Protocol Buffers.
fn field(mut bytes: &[u8], number: u64) -> Vec<Vec<u8>> {
    let mut values = Vec::new();
    while !bytes.is_empty() {
        let key = varint(&mut bytes);
        let value = match key & 7 {
            0 => varint(&mut bytes).to_le_bytes().to_vec(),
            1 => bytes.split_off(..8).unwrap().to_vec(),
            _ => {
                let length = usize::try_from(varint(&mut bytes)).unwrap();
                bytes.split_off(..length).unwrap().to_vec()
            }
        };
        values.extend((key >> 3 == number).then_some(value));
    }
    values
}

fn one(bytes: &[u8], number: u64) -> Vec<u8> {
    field(bytes, number).pop().unwrap_or_default()
}

fn text(bytes: &[u8], number: u64) -> String {
    String::from_utf8(one(bytes, number)).unwrap()
}

fn attributes(bytes: &[u8], number: u64) -> BTreeMap<String, String> {
    field(bytes, number).iter().map(|pair| (text(pair, 1), text(&one(pair, 2), 1))).collect()
}
