//! A unary gRPC call, for OTLP: <https://opentelemetry.io/docs/specs/otlp/#otlpgrpc>.

use h2::client::SendRequest;
use hyper::body::Bytes;
use hyper::{HeaderMap, Request, Response};
use hyperscale_net::Dialer;
use url::Url;

use crate::delivery::endpoint::{origin, percent_decode};
use crate::delivery::failure::Failure;
use crate::delivery::idle::IdleSlot;
use crate::delivery::response::{ResponseRules, detail_suffix};

/// Each message is preceded by a compression flag of one byte and a length of four bytes.
const PREFIX_BYTES: usize = 5;
const UNCOMPRESSED: u8 = 0;
/// A response holds only a count and a short message.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
const STATUS_OK: &str = "0";
/// gRPC status codes that OTLP defines as retryable.
const RETRYABLE_STATUSES: [&str; 7] = ["1", "4", "8", "10", "11", "14", "15"];

/// An HTTP/2 connection, which closes when its last handle is dropped.
pub(super) type Channel = SendRequest<Bytes>;

/// Sends one message, on the connection in `slot` if there is one. The caller retries a transient
/// or busy failure, but not a permanent one. `headers` already include gRPC's content type, and the
/// path of `url` names the method.
pub(super) async fn call(
    dialer: &Dialer,
    slot: &mut IdleSlot<Channel>,
    url: &Url,
    headers: &HeaderMap,
    message: &[u8],
) -> Result<(), Failure> {
    let mut request = Request::post(url.as_str()).body(()).map_err(Failure::permanent)?;
    request.headers_mut().extend(headers.clone());
    let length = u32::try_from(message.len()).map_err(Failure::permanent)?;
    let body = Bytes::from([&[UNCOMPRESSED][..], &length.to_be_bytes(), message].concat());

    let idle = slot.take();
    slot.is_reused = idle.is_some();
    let channel = match idle {
        Some(channel) => channel,
        None => connect(dialer, url).await?,
    };
    let response = exchange(channel.clone(), request, body).await.map_err(Failure::transient)?;

    let reply = response.body().get(PREFIX_BYTES..).unwrap_or_default();
    // This fails on an HTTP error, and on a successful reply that reports rejected data.
    ResponseRules::OtlpProtobuf.classify(response.status(), response.headers(), reply)?;
    check_grpc_status(response.headers())?;

    slot.put(channel);
    Ok(())
}

async fn connect(dialer: &Dialer, url: &Url) -> Result<Channel, Failure> {
    // `h2` is the ALPN protocol to offer if the URL uses TLS.
    let (stream, _) = dialer.dial(&origin(url), &[b"h2"]).await?;
    let (channel, connection) = h2::client::handshake(stream).await.map_err(Failure::transient)?;

    // The task also responds to pings between calls. If it fails, the next call reports the error.
    tokio::spawn(connection);
    Ok(channel)
}

/// Sends the request and reads its response. The trailers are merged into the headers, because the
/// gRPC status can be in either.
async fn exchange(
    sender: Channel,
    request: Request<()>,
    body: Bytes,
) -> Result<Response<Vec<u8>>, h2::Error> {
    let (response, mut outgoing) = sender.ready().await?.send_request(request, false)?;
    outgoing.send_data(body, true)?;

    let (mut head, mut incoming) = response.await?.into_parts();
    let mut payload = Vec::new();
    while let Some(data) = incoming.data().await.transpose()? {
        incoming.flow_control().release_capacity(data.len())?;
        payload.extend(data.iter().take(RESPONSE_BYTES_MAX - payload.len()));
    }

    head.headers.extend(incoming.trailers().await?.unwrap_or_default());
    Ok(Response::from_parts(head, payload))
}

fn check_grpc_status(headers: &HeaderMap) -> Result<(), Failure> {
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let status = match header("grpc-status") {
        Some(STATUS_OK) => return Ok(()),
        Some(status) => status,
        None => return Err(Failure::permanent("the response has no gRPC status")),
    };

    let message = percent_decode(header("grpc-message").unwrap_or_default());
    let reason = format!("the receiver answered gRPC status {status}{}", detail_suffix(&message));
    if RETRYABLE_STATUSES.contains(&status) {
        Err(Failure::Busy { reason, wait: None })
    } else {
        Err(Failure::Permanent(reason))
    }
}
