//! Sends datagrams to a StatsD or Datadog agent.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use hyperscale_system::socket::take_datagram_error;
use tokio::net::{UdpSocket, lookup_host};
use tokio::time::Instant;

use crate::delivery::failure::Failure;

/// UDP does not reveal that an agent has moved, so its name is resolved again after this time.
const SOCKET_LIFETIME: Duration = Duration::from_secs(10);

/// A socket that is connected to an agent.
pub(super) struct AgentSocket {
    socket: UdpSocket,
    opened: Instant,
}

/// Sends a datagram to `HOST:PORT`, and keeps the socket in `cached`.
pub(super) async fn send(
    cached: &mut Option<AgentSocket>,
    address: &str,
    message: &[u8],
) -> Result<(), Failure> {
    // If `send` fails, the datagram has not left, so a new socket can send it.
    if let Some(agent) = cached.take()
        && agent.opened.elapsed() < SOCKET_LIFETIME
        && agent.socket.send(message).await.is_ok()
    {
        // This error may belong to an earlier datagram, so a retry could count twice.
        check_refusal(&agent.socket).map_err(Failure::permanent)?;
        *cached = Some(agent);
        return Ok(());
    }

    let socket = send_on_new_socket(address, message).await?;
    *cached = Some(AgentSocket { socket, opened: Instant::now() });
    Ok(())
}

/// Sends to the first IP address of `HOST:PORT` that does not refuse the datagram immediately.
async fn send_on_new_socket(address: &str, message: &[u8]) -> Result<UdpSocket, Failure> {
    let mut candidates: Vec<_> = lookup_host(address).await.map_err(Failure::transient)?.collect();
    // Agents usually listen on IPv4, so those addresses come first.
    candidates.sort_by_key(SocketAddr::is_ipv6);

    let mut first_error = None;
    for candidate in candidates {
        match send_to(candidate, message).await {
            Ok(socket) => return Ok(socket),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }

    Err(match first_error {
        // Do not retry: StatsD has no timestamps, so late values would count for the wrong time.
        Some(error) if error.kind() == ErrorKind::ConnectionRefused => Failure::permanent(error),
        Some(error) => Failure::transient(error),
        None => Failure::Transient(format!("`{address}` has no address")),
    })
}

async fn send_to(address: SocketAddr, message: &[u8]) -> io::Result<UdpSocket> {
    let local = if address.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" };
    let socket = UdpSocket::bind(local).await?;
    socket.connect(address).await?;
    socket.send(message).await?;
    check_refusal(&socket)?;
    Ok(socket)
}

/// Only a closed port on this machine is reported right after its datagram.
fn check_refusal(socket: &UdpSocket) -> io::Result<()> {
    take_datagram_error(socket)?.map_or(Ok(()), Err)
}
