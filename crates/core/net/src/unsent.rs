//! Failures caused by the load generator, which say nothing about the target.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use rustix::io::Errno;

/// Reasons why the generator could not send a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unsent {
    /// The worker's rules do not allow the target.
    Denied,
    /// The process or the system has no file descriptor left.
    NoDescriptors,
    /// No local port is free.
    NoPorts,
}

impl Unsent {
    /// The exhausted resource, if any, behind an error in creating a socket or binding it to an
    /// ephemeral port.
    ///
    /// `EADDRNOTAVAIL` does not count here: it means that the machine lacks the local address.
    #[must_use]
    pub fn of_opening(error: &io::Error) -> Option<Self> {
        match Errno::from_io_error(error)? {
            Errno::MFILE | Errno::NFILE => Some(Self::NoDescriptors),
            Errno::ADDRINUSE => Some(Self::NoPorts),
            _ => None,
        }
    }

    /// The shortage behind an error in connecting to an address.
    pub(crate) fn of_connecting(error: &io::Error, to: SocketAddr) -> Option<Self> {
        if Errno::from_io_error(error) != Some(Errno::ADDRNOTAVAIL) {
            return Self::of_opening(error);
        }
        // The error is the same if no local address fits, as for `::1` without IPv6. Connecting a
        // UDP socket selects a local address too, but needs no TCP port, and sends nothing.
        match UdpSocket::bind((any_address(to), 0)).and_then(|socket| socket.connect(to)) {
            Ok(()) => Some(Self::NoPorts),
            Err(error) => Self::of_opening(&error),
        }
    }

    /// The shortage behind a failed lookup. A resolver that cannot open its files or sockets may
    /// only report that the name is unknown.
    pub(crate) fn of_lookup(error: &io::Error) -> Option<Self> {
        let probe = || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).err();
        Self::of_opening(error).or_else(|| Self::of_opening(&probe()?))
    }
}

/// The unspecified local address of the same family as `to`.
pub(crate) fn any_address(to: SocketAddr) -> IpAddr {
    match to {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shortages_of_the_generator_are_unsent() {
        let to = SocketAddr::from((Ipv4Addr::LOCALHOST, 9));
        let (descriptors, ports) = (Some(Unsent::NoDescriptors), Some(Unsent::NoPorts));
        for (errno, opening, connecting) in [
            (Errno::MFILE, descriptors, descriptors),
            (Errno::NFILE, descriptors, descriptors),
            (Errno::ADDRINUSE, ports, ports),
            (Errno::ADDRNOTAVAIL, None, ports),
            (Errno::CONNREFUSED, None, None),
            (Errno::NETUNREACH, None, None),
        ] {
            assert_eq!(Unsent::of_opening(&errno.into()), opening, "{errno}");
            assert_eq!(Unsent::of_connecting(&errno.into(), to), connecting, "{errno}");
        }
        assert_eq!(Unsent::of_lookup(&Errno::MFILE.into()), descriptors);
        assert_eq!(Unsent::of_lookup(&io::Error::other("unknown name")), None);
    }
}
