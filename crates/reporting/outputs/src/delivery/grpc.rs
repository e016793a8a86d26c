//! A unary gRPC call, for OTLP: <https://opentelemetry.io/docs/specs/otlp/#otlpgrpc>.

use hyper::body::Bytes;
use hyper::{HeaderMap, Request};
use hyperscale_net::Dialer;
use percent_encoding::percent_decode_str;
use url::Url;

use crate::delivery::endpoint::origin;
use crate::delivery::failure::Failure;
use crate::delivery::response::{ResponseRules, detail};

/// Length of the frame header before each message.
const HEAD_BYTES: usize = 5;
/// A response holds only a count and a short message.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// gRPC status codes that OTLP defines as retryable.
const TRANSIENT: [&str; 7] = ["1", "4", "8", "10", "11", "14", "15"];

pub(crate) async fn call(
    dialer: &Dialer,
    url: &Url,
    headers: &HeaderMap,
    message: &[u8],
) -> Result<(), Failure> {
    let transient = |error: h2::Error| Failure::Transient(error.to_string());
    let permanent = |error: &dyn std::fmt::Display| Failure::Permanent(error.to_string());
    let mut request = Request::post(url.as_str()).body(()).map_err(|error| permanent(&error))?;
    request.headers_mut().extend(headers.clone());
    let length = u32::try_from(message.len()).map_err(|error| permanent(&error))?;
    let frame = Bytes::from([&[0][..], &length.to_be_bytes(), message].concat());
    let opened = dialer.dial(&origin(url), &[b"h2"]).await;
    let (stream, _) = opened.map_err(|failure| Failure::Transient(failure.message))?;
    let (sender, connection) = h2::client::handshake(stream).await.map_err(transient)?;
    let exchange = async {
        let (response, mut body) = sender.ready().await?.send_request(request, false)?;
        body.send_data(frame, true)?;
        let (mut head, mut body) = response.await?.into_parts();
        let mut payload = Vec::new();
        while let Some(data) = body.data().await.transpose()? {
            body.flow_control().release_capacity(data.len())?;
            payload.extend(data.iter().take(RESPONSE_BYTES_MAX - payload.len()));
        }
        head.headers.extend(body.trailers().await?.unwrap_or_default());
        Ok::<_, h2::Error>((head, payload))
    };
    // If the connection fails, the exchange reports the error.
    let carried = async {
        drop(connection.await);
        std::future::pending().await
    };
    let (head, payload) = tokio::select! {
        exchanged = exchange => exchanged.map_err(transient)?,
        () = carried => return Err(Failure::Transient("the connection ended".to_owned())),
    };
    let message = payload.get(HEAD_BYTES..).unwrap_or_default();
    ResponseRules::OtlpProtobuf.classify(head.status, &head.headers, message)?;
    classify(&head.headers)
}

fn classify(headers: &HeaderMap) -> Result<(), Failure> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let message = percent_decode_str(text("grpc-message").unwrap_or_default()).decode_utf8_lossy();
    let why = |status| format!("the receiver answered gRPC status {status}{}", detail(&message));
    match text("grpc-status") {
        Some("0") => Ok(()),
        Some(status) if TRANSIENT.contains(&status) => {
            Err(Failure::Busy { why: why(status), wait: None })
        }
        Some(status) => Err(Failure::Permanent(why(status))),
        None => Err(Failure::Permanent("the response has no gRPC status".to_owned())),
    }
}
