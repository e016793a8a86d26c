//! The local ports of outgoing connections.

use std::io;
#[cfg(target_os = "linux")]
use std::os::fd::AsRawFd as _;

use tokio::net::TcpSocket;

use crate::proc_file;

/// The first and the last port that outgoing connections get. If the system does not report them,
/// the range covers the defaults of Linux, macOS, and Windows.
#[must_use]
pub fn ephemeral_ports() -> (u16, u16) {
    let text = proc_file::read("/proc/sys/net/ipv4/ip_local_port_range");
    let read = text.and_then(|text| {
        let mut ports = text.split_whitespace().map(str::parse);
        Some((ports.next()?.ok()?, ports.next()?.ok()?))
    });
    read.unwrap_or((32_768, u16::MAX))
}

/// Lets the system find a local port quickly, however many connections a target has.
///
/// By default, Linux tries all ports of one parity before the first of the other. Beyond about
/// 14,000 connections to one address, each `connect` searches all of those. Since Linux 6.8, a
/// socket with a range of its own takes the next free port instead.
///
/// # Errors
///
/// Before Linux 6.3, which added the option.
#[cfg(target_os = "linux")]
pub fn take_next_free_port(socket: &TcpSocket) -> io::Result<()> {
    /// From `linux/in.h`; `libc` lacks it.
    const IP_LOCAL_PORT_RANGE: libc::c_int = 51;

    // The upper half is the last port, and the lower the first. The system's range still applies.
    let range: u32 = 0xffff_0000;
    let value = (&raw const range).cast();
    let bytes = u32::BITS / 8;
    #[expect(unsafe_code, reason = "no safe wrapper has this option")]
    // SAFETY: the socket is open, and `value` points to as many bytes as are stated.
    let status = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_IP, IP_LOCAL_PORT_RANGE, value, bytes)
    };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Asks the system to find a local port quickly.
///
/// # Errors
///
/// Always, because only Linux has the option.
#[cfg(not(target_os = "linux"))]
pub fn take_next_free_port(_socket: &TcpSocket) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
