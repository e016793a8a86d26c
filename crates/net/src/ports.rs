//! Lets Linux find a local port quickly, however many connections a target has.
//!
//! By default, `connect` tries all ports of one parity before the first of the other. Beyond about
//! 14,000 connections to one address, that search takes a millisecond each time. Since Linux 6.8, a
//! socket with a range of its own takes the next free port instead.

use std::io;
use std::os::fd::AsRawFd as _;

use tokio::net::TcpSocket;

/// From `linux/in.h`; `libc` lacks it.
const IP_LOCAL_PORT_RANGE: libc::c_int = 51;
/// The last port is in the upper half, and the first in the lower. The system's range still applies.
const ALL_PORTS: u32 = 0xffff_0000;

/// Fails before Linux 6.3, which lacks the option.
pub(crate) fn use_both_parities(socket: &TcpSocket) -> io::Result<()> {
    let range = ALL_PORTS;
    let (value, bytes) = ((&raw const range).cast(), u32::BITS / 8);
    #[expect(unsafe_code, reason = "no safe wrapper has this option")]
    // SAFETY: the socket is open, and `value` points to as many bytes as are stated.
    let status = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_IP, IP_LOCAL_PORT_RANGE, value, bytes)
    };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
