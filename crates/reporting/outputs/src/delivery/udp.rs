//! Sends datagrams to a StatsD or Datadog agent.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use tokio::net::{UdpSocket, lookup_host};

use crate::delivery::failure::Failure;

/// Sends to the first IP address of `HOST:PORT` that does not refuse the datagram immediately.
pub(super) async fn send(address: &str, message: &[u8]) -> Result<(), Failure> {
    let mut candidates: Vec<_> = lookup_host(address).await.map_err(Failure::transient)?.collect();
    // Agents usually listen on IPv4, so those addresses come first.
    candidates.sort_by_key(SocketAddr::is_ipv6);

    let mut first_error = None;
    for candidate in candidates {
        match send_to(candidate, message).await {
            Ok(()) => return Ok(()),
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

async fn send_to(address: SocketAddr, message: &[u8]) -> io::Result<()> {
    let local = if address.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" };
    let socket = UdpSocket::bind(local).await?;
    socket.connect(address).await?;
    socket.send(message).await?;

    // Only a closed port on this machine is reported quickly enough to show up here.
    socket.take_error()?.map_or(Ok(()), Err)
}
