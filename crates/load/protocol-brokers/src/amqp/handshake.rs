//! Logs in on a new connection, and opens its only channel.

use std::time::Duration;

use amq_protocol::frame::{AMQPFrame, ProtocolVersion};
use amq_protocol::protocol::{AMQPClass, channel, confirm, connection};
use amq_protocol::types::{AMQPValue, FieldTable};
use bytes::BytesMut;
use hyperscale_net::Failure;
use hyperscale_protocol::Trace;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::wire::{Wire, protocol_violation};

use crate::amqp::frames::{
    self, BrokerClose, CHANNEL, FRAME_OVERHEAD_BYTES, HEARTBEAT_FRAME, channel_frame,
    connection_frame,
};
use crate::broker::link::Heartbeat;

/// Every AMQP peer must accept frames of this size.
const FRAME_BYTES_MIN: u32 = 4_096;
const FRAME_BYTES_MAX: u32 = 128 << 10;

/// The settings that the client and the broker have agreed on.
pub(super) struct Tuning {
    pub(super) frame_payload_max: usize,
    pub(super) heartbeat: Option<Heartbeat>,
}

/// Authenticates, negotiates the limits, and opens the virtual host that the URL's path names.
pub(super) async fn log_in(
    wire: &mut Wire,
    url: &ServerUrl,
    trace: &Trace,
) -> Result<Tuning, Failure> {
    use connection::AMQPMethod as Method;

    // The response lists the broker's login mechanisms. It is ignored, because only PLAIN is used.
    round_trip(wire, &[AMQPFrame::ProtocolHeader(ProtocolVersion::amqp_0_9_1())], trace).await?;
    let AMQPClass::Connection(Method::Tune(offer)) =
        round_trip(wire, &[credentials_frame(url)], trace).await?
    else {
        return Err(protocol_violation("the broker asks for a login other than by password"));
    };

    let frame_max = match offer.frame_max {
        // The broker has no limit.
        0 => FRAME_BYTES_MAX,
        limit => limit.clamp(FRAME_BYTES_MIN, FRAME_BYTES_MAX),
    };
    // `CHANNEL` is 1, the number of the only channel, and therefore also the highest number.
    let accept = connection::TuneOk { channel_max: CHANNEL, frame_max, heartbeat: offer.heartbeat };
    // The path is already percent-decoded, and does not include its first `/`.
    let virtual_host = if url.path.is_empty() { "/" } else { &url.path };
    let open = connection::Open { virtual_host: virtual_host.into() };
    round_trip(wire, &[Method::TuneOk(accept), Method::Open(open)].map(connection_frame), trace)
        .await?;

    // The broker names a timeout, within which two heartbeats are sent. 0 turns them off.
    let heartbeat = (offer.heartbeat > 0).then(|| Heartbeat {
        interval: Duration::from_secs(offer.heartbeat.into()) / 2,
        frame: HEARTBEAT_FRAME,
    });
    Ok(Tuning { frame_payload_max: frame_max as usize - FRAME_OVERHEAD_BYTES, heartbeat })
}

pub(super) async fn open_channel(
    wire: &mut Wire,
    uses_confirms: bool,
    trace: &Trace,
) -> Result<(), Failure> {
    round_trip(wire, &[channel_frame(channel::AMQPMethod::Open(channel::Open {}))], trace).await?;

    if uses_confirms {
        let select = AMQPClass::Confirm(confirm::AMQPMethod::Select(confirm::Select::default()));
        round_trip(wire, &[AMQPFrame::Method(CHANNEL, select)], trace).await?;
    }
    Ok(())
}

fn credentials_frame(url: &ServerUrl) -> AMQPFrame {
    // These extensions let RabbitMQ report failures explicitly.
    let mut capabilities = FieldTable::default();
    for name in ["authentication_failure_close", "basic.nack", "consumer_cancel_notify"] {
        capabilities.insert(name.into(), true.into());
    }
    let mut client_properties = FieldTable::default();
    client_properties.insert("capabilities".into(), capabilities.into());
    client_properties.insert("product".into(), AMQPValue::LongString("hyperscale".into()));

    let user = url.user.as_deref().unwrap_or("guest");
    let password = url.password.as_deref().unwrap_or("guest");
    connection_frame(connection::AMQPMethod::StartOk(connection::StartOk {
        client_properties,
        mechanism: "PLAIN".into(),
        response: format!("\0{user}\0{password}").into(),
        locale: "en_US".into(),
    }))
}

/// Sends frames, and returns the broker's next method. It fails if that method is a close.
async fn round_trip(
    wire: &mut Wire,
    request: &[AMQPFrame],
    trace: &Trace,
) -> Result<AMQPClass, Failure> {
    let mut out = BytesMut::new();
    for frame in request {
        frames::write(frame, &mut out)?;
    }
    wire.send(&out, trace).await?;

    loop {
        match frames::next(&mut wire.input)? {
            Some(AMQPFrame::Method(_, method)) => {
                return match BrokerClose::from_method(&method) {
                    Some(close) => Err(close.failure()),
                    None => Ok(method),
                };
            }
            Some(_) => {}
            None => wire.fill(trace).await?,
        }
    }
}
